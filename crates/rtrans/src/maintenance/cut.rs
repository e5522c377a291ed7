//! Support for physical replication: keeping a copy of a log's files elsewhere, such as in a bucket.
//!
//! Data files are append-only, and each begins with a snapshot of the log's state. So the parameters, the durable bytes
//! of the data files and the file `tail`, which says where the log ends, form a crash-consistent copy of the log. A
//! *cut* describes these at one point in time.
//!
//! A restored log may have *absent* data files, which have only a stub on the local disk until they are read.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::if_exists;

use crate::error::Error;
use crate::format2::SegmentSet;
use crate::format2::absent::{AbsentFiles, FETCHED};
use crate::ids::TransId;
use crate::log::Log;
use crate::read::reader::Reader;
use crate::store::{Segments, Store};
use crate::tail_file::Tail;

/// A snapshot manifest: describes the durable contents of a log's files at one point in time.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[doc(alias("snapshot", "manifest"))]
pub struct Cut {
    /// The id after the last record in the snapshot.
    pub next: TransId,
    /// The value of [`Log::batches_written`] when the snapshot was taken.
    pub batches: u64,
    /// The contents of the file `tail` for a copy of the log.
    pub tail: Vec<u8>,
    /// The data files (segments), in order.
    pub files: Vec<CutFile>,
}

/// One data file of a [`Cut`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CutFile {
    /// The file's sequence number in the log.
    pub number: u64,
    /// The file's header, which is unique across all files of all logs.
    pub head: Vec<u8>,
    /// The file's path in the log's directory.
    pub path: PathBuf,
    /// The end offset of the durable bytes, and the file's total length. `None` if the file is absent, or its size was
    /// not requested.
    pub written: Option<(u64, u64)>,
}

/// # Replication: copying files
impl Log {
    /// Makes all writes durable, and returns a snapshot manifest. Files numbered below `from` are listed without sizes,
    /// because measuring a file opens it. A log suspended by `Log::rest` stays suspended.
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1, and the errors of [`Log::sync`].
    pub fn cut(&self, from: u64) -> Result<Cut, Error> {
        let set = files_of(self.reader())?;
        let commit = &self.inner.commit;
        let snapshot_if_durable = |store: &Store| {
            let tail = store.tail();
            (tail.durable_seq == set.batches_written()).then(|| (tail, set.slots()))
        };
        let (tail, slots) = match commit.inspect_store(|store| snapshot_if_durable(store))? {
            Some(snapshot) => snapshot,
            None => commit.with_store(|store| store.sync().map(|()| (store.tail(), set.slots())))?,
        };
        let tail = Tail { next: tail.durable_next, pid: 0, is_clean: true, ..tail };

        let mut files = Vec::with_capacity(slots.len());
        for (index, slot) in slots.iter().enumerate() {
            let written = match slots.get(index + 1) {
                None => Some((tail.position, set.bytes_of(slot)?)),
                Some(_) if slot.header.number < from => None,
                Some(next_slot) => set.written(slot, next_slot.header.first)?,
            };
            let number = slot.header.number;
            let head = slot.header.encode().to_vec();
            files.push(CutFile { number, head, path: set.path_of(slot), written });
        }
        let next = TransId::new(tail.next).unwrap_or(TransId::FIRST);
        Ok(Cut { next, batches: tail.durable_seq, tail: tail.encode().to_vec(), files })
    }

    /// Returns a counter that increases with each change to the data files. Never blocks.
    pub fn batches_written(&self) -> u64 {
        files_of(self.reader()).map_or(0, SegmentSet::batches_written)
    }

    /// Sets a visibility limit, like a high watermark: hides the records from `first` on from this log's readers, until
    /// the next call. `None` hides nothing. Has no effect on readers opened by directory, or in format 1.
    ///
    /// The limit must not move back over a record that was already read.
    pub fn hide_from(&self, first: Option<TransId>) {
        if let Ok(set) = files_of(self.reader()) {
            set.hide_from(first.map_or(u64::MAX, TransId::get));
            self.inner.commit.changed.notify_all();
        }
    }

    /// Sets the storage from which this log's readers fetch each file that has only a local [stub](crate::stand_in).
    /// Only the first call takes effect.
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1; I/O errors.
    pub fn fetch_from(&self, source: Arc<dyn AbsentFiles>) -> Result<(), Error> {
        // A crash may have left this temporary file, and no trim would ever delete the records in it.
        if_exists(self.disk().remove_file(Path::new(FETCHED)))?;
        files_of(self.reader()).map(|set| set.fetch_from(source))
    }

    /// Fetches all absent files now.
    ///
    /// # Errors
    /// The errors of [`AbsentFiles::fetch`], and I/O errors.
    pub fn fetch_all(&self) -> Result<(), Error> {
        let set = files_of(self.reader())?;
        set.slots().iter().try_for_each(|slot| set.fetch(slot))
    }
}

impl Reader {
    /// Returns whether a record is in an absent file, so that a read would block until the file is fetched.
    pub fn is_absent(&self, id: TransId) -> bool {
        files_of(self).is_ok_and(|set| set.is_absent(id.get()))
    }

    /// Returns whether any data file of the log is absent, with only a stub on the local disk.
    pub fn has_absent_files(&self) -> bool {
        files_of(self).is_ok_and(|set| set.slots().iter().any(|slot| set.is_slot_absent(slot)))
    }
}

pub(super) fn files_of(log: &Reader) -> Result<&SegmentSet, Error> {
    match &log.segments {
        Segments::Format2(set) => Ok(set),
        Segments::Format1(_) => Err(Error::Unsupported {
            what: "the files of format 1 are not append-only",
            instead: "import the log into a new log of format 2",
        }),
    }
}
