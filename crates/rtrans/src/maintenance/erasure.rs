//! Physical deletion of trimmed records, and limits on disk usage. A trim alone only hides records: their file stays
//! until all its records are trimmed, and may then be recycled with its old bytes in it.

use crate::error::Error;
use crate::format2::Writer;
use crate::ids::TransId;
use crate::log::Log;
use crate::store::Store;

/// # Deleting files
impl Log {
    /// Disables file recycling: this writer deletes each file that a trim frees. Call this before the first append.
    ///
    /// # Errors
    /// The error from [`Log::failure`].
    pub fn never_reuse_files(&self) -> Result<(), Error> {
        self.inner.commit.inspect_store(|store| {
            if let Store::Format2(writer) = store {
                writer.pool.never_reuse();
            }
        })
    }

    /// Returns the first id after the data file that contains record `id`. If that file is still being written, the log
    /// rolls over to a new one. Trimming before the returned id frees the file.
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1, and the errors of [`Log::append`].
    pub fn end_file_of(&self, id: TransId) -> Result<TransId, Error> {
        let first = self.inner.commit.with_store(|store| writer_of(store)?.end_file_of(id.get()))?;
        Ok(TransId::new(first).unwrap_or(TransId::FIRST))
    }

    /// Returns what [`Log::end_file_of`] would return now, without rolling over to a new file.
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1, and the error from [`Log::failure`].
    pub fn file_end_of(&self, id: TransId) -> Result<TransId, Error> {
        let first = self.inner.commit.with_store(|store| Ok(writer_of(store)?.file_end_of(id.get())))?;
        Ok(TransId::new(first).unwrap_or(TransId::FIRST))
    }

    /// Deletes all files that trims have freed, including those left by earlier writers. The deletion is durable when
    /// this returns.
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1, and I/O errors.
    pub fn remove_freed_files(&self) -> Result<(), Error> {
        self.inner.commit.with_store(|store| writer_of(store)?.remove_freed_files())
    }

    /// Measures the disk again, after it was resized. Opening a log limits its new files to a 64th of the disk, so that
    /// preallocation cannot fill a small one. Does nothing in format 1, or if the size of the disk is unknown.
    ///
    /// # Errors
    /// The error from [`Log::failure`].
    pub fn fit_files_to_disk(&self) -> Result<(), Error> {
        self.inner.commit.with_store(|store| {
            if let Store::Format2(writer) = store {
                writer.fit_files_to_disk();
            }
            Ok(())
        })
    }

    /// Frees the disk space of a log whose records are all trimmed, by replacing its preallocated files with one short
    /// file. Later files grow again with their use. Does nothing if the log has records.
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1, and the errors of [`Log::append`].
    pub fn shrink_if_empty(&self) -> Result<(), Error> {
        self.inner.commit.with_store(|store| writer_of(store)?.shrink_if_empty())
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
