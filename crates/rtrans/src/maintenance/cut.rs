//! What a program needs to keep a copy of a log's bytes elsewhere, such as in a bucket.
//!
//! Data files only grow, and each begins with all that the log remembers. So the parameters, the durable bytes of the data files
//! and a `tail` are the log as a power cut would have left it.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::if_there;

use crate::error::Error;
use crate::format2::SegmentSet;
use crate::format2::absent::{AbsentFiles, FETCHED};
use crate::ids::TransId;
use crate::log::Log;
use crate::read::reader::Reader;
use crate::store::{Segments, Store};
use crate::tail_page::Tail;

/// The durable bytes of a log at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Cut {
    /// The id after its last record.
    pub next: TransId,
    /// What [`Log::batches_written`] was at that moment.
    pub batches: u64,
    /// The content of the file `tail` for a copy.
    pub tail: Vec<u8>,
    /// Its data files, in order.
    pub files: Vec<CutFile>,
}

/// One data file of a [`Cut`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CutFile {
    /// Its number in the log.
    pub number: u64,
    /// Its first bytes. No other file of any log begins with them.
    pub head: Vec<u8>,
    /// Its path in the log's directory.
    pub path: PathBuf,
    /// Where its durable bytes end, and its whole length. `None` if it is absent, or was not asked for.
    pub written: Option<(u64, u64)>,
}

impl Log {
    /// Makes everything durable that was written, and says which bytes that is. Files with a lower number than `from` are only
    /// named, because measuring a file opens it. A resting log goes on resting.
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1, and those of [`Log::sync`].
    pub fn cut(&self, from: u64) -> Result<Cut, Error> {
        let (set, commit) = (files_of(self.reader())?, &self.inner.commit);
        let durable = |store: &Store| {
            let tail = store.tail();
            (tail.durable_seq == set.batches_written()).then(|| (tail, set.line()))
        };
        let (tail, line) = match commit.ask(durable)? {
            Some(durable) => durable,
            None => commit.with_store(|store| store.sync().map(|()| (store.tail(), set.line())))?,
        };
        let tail = Tail { next: tail.durable_next, pid: 0, is_clean: true, ..tail };
        let mut files = Vec::with_capacity(line.len());
        for (index, slot) in line.iter().enumerate() {
            let written = match line.get(index + 1) {
                None => Some((tail.position, set.bytes_of(slot)?)),
                Some(_) if slot.head.number < from => None,
                Some(later) => set.written(slot, later.head.first)?,
            };
            let (number, head) = (slot.head.number, slot.head.encode().to_vec());
            files.push(CutFile { number, head, path: set.path_of(slot), written });
        }
        let next = TransId::new(tail.next).unwrap_or(TransId::FIRST);
        Ok(Cut { next, batches: tail.durable_seq, tail: tail.encode().to_vec(), files })
    }

    /// Returns a number that grows with each change of the data files. It waits for nothing.
    pub fn batches_written(&self) -> u64 {
        files_of(self.reader()).map_or(0, SegmentSet::batches_written)
    }

    /// Hides the records from this one on from all readers of this log, until the next call. `None` hides none. Readers that
    /// were opened by the directory are not concerned, and neither is format 1.
    ///
    /// The bound must not go back behind a record that was read.
    pub fn hide_from(&self, first: Option<TransId>) {
        if let Ok(set) = files_of(self.reader()) {
            set.hide_from(first.map_or(u64::MAX, TransId::get));
            self.inner.commit.moved.notify_all();
        }
    }

    /// Lets the readers of this log fetch each file that has only a [stand-in](crate::stand_in). The first call counts.
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1; those of the disk.
    pub fn fetch_from(&self, source: Arc<dyn AbsentFiles>) -> Result<(), Error> {
        // A crash may have left this, and no trim would remove its records.
        if_there(self.disk().remove_file(Path::new(FETCHED)))?;
        files_of(self.reader()).map(|set| set.fetch_from(source))
    }

    /// Fetches all absent files now.
    ///
    /// # Errors
    /// Those of [`AbsentFiles::fetch`] and of the disk.
    pub fn fetch_all(&self) -> Result<(), Error> {
        let set = files_of(self.reader())?;
        set.line().iter().try_for_each(|slot| set.fetch(slot))
    }
}

impl Reader {
    /// Returns whether a record is in an absent file, so that reading it would wait for the file.
    pub fn is_absent(&self, id: TransId) -> bool {
        files_of(self).is_ok_and(|set| set.is_absent(id.get()))
    }

    /// Returns whether any of its files is absent.
    pub fn has_absent_files(&self) -> bool {
        files_of(self).is_ok_and(|set| set.line().iter().any(|slot| set.lacks(slot)))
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
