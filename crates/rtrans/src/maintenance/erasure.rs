//! Makes the bytes of trimmed records leave the disk. A trim alone only hides them: their file stays until all its
//! records are trimmed, and may then be used again with its old bytes in it.

use crate::error::Error;
use crate::format2::Writer;
use crate::ids::TransId;
use crate::log::Log;
use crate::store::Store;

impl Log {
    /// Lets this writer remove each file that a trim frees, and use none again. Call it before the first append.
    ///
    /// # Errors
    /// Those of [`Log::failure`].
    pub fn never_reuse_files(&self) -> Result<(), Error> {
        self.inner.commit.ask(|store| {
            if let Store::Format2(writer) = store {
                writer.pool.never_reuse();
            }
        })
    }

    /// Returns the first record after the file that has this one. If that file is being written, the log continues in a
    /// new one. A trim before the result frees the file.
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1, and those of [`Log::append`].
    pub fn end_file_of(&self, id: TransId) -> Result<TransId, Error> {
        let first = self.inner.commit.with_store(|store| writer_of(store)?.end_file_of(id.get()))?;
        Ok(TransId::new(first).unwrap_or(TransId::FIRST))
    }

    /// Returns what [`Log::end_file_of`] would return now, and changes nothing.
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1, and that of [`Log::failure`].
    pub fn file_end_of(&self, id: TransId) -> Result<TransId, Error> {
        let first = self.inner.commit.with_store(|store| Ok(writer_of(store)?.file_end_of(id.get())))?;
        Ok(TransId::new(first).unwrap_or(TransId::FIRST))
    }

    /// Removes all files that trims have freed, also those that earlier writers have left. When this returns, they are
    /// gone durably.
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1, and those of the disk.
    pub fn remove_freed_files(&self) -> Result<(), Error> {
        self.inner.commit.with_store(|store| writer_of(store)?.remove_freed_files())
    }
}

pub(super) fn writer_of(store: &mut Store) -> Result<&mut Writer, Error> {
    match store {
        Store::Format2(writer) => Ok(writer),
        Store::Format1(_) => Err(Error::Unsupported {
            what: "format 1 removes whole directories only",
            instead: "import the log into a new log of format 2",
        }),
    }
}
