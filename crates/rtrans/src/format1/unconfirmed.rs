//! Decides how far a reader in another process may read a log of format 1. The writer *confirms* records in the file
//! `tail` once they are committed. If it has exited without confirming the last ones, the reader fsyncs them itself
//! before it returns them. [`ReadLimit`] has the rule for both formats, and this module finds the files to fsync.

use super::files::{Dirs, list_files};
use super::geometry::{FileKey, FileKind, dir_path};
use super::segments::SegmentSet;
use super::torn_tail::first_maybe_torn;
use crate::error::Error;
use crate::read_limit::{ReadLimit, reader_sync_result};
use crate::tail_file::TailStatus;

impl SegmentSet {
    /// Returns the id after the last record that may be read, and the result of any fsync that this needed.
    /// `written_end` is the id after the last record in the files. If the fsync fails, only confirmed records count.
    pub(super) fn readable_end(
        &self,
        read_limit: &mut ReadLimit,
        dirs: &Dirs,
        written_end: u64,
    ) -> (u64, Result<(), Error>) {
        let status = TailStatus::read(&self.files.disk);
        let durable_end = status.tail.map_or(0, |tail| tail.durable_next);
        match read_limit.readable_end(status, written_end, |synced_end| {
            self.sync_records(dirs, synced_end.max(durable_end), written_end)
        }) {
            Ok(next) => (next, Ok(())),
            Err(error) => (status.confirmed().min(written_end), Err(error)),
        }
    }

    /// Makes the records `from..next` durable: their data files, index files and directories.
    fn sync_records(&self, dirs: &Dirs, from: u64, next: u64) -> Result<(), Error> {
        let SegmentSet { files, format, .. } = self;
        let first_to_sync = first_maybe_torn(format, from.max(1), next.saturating_sub(1));
        let Some(slot) = format.geometry.slot_of(first_to_sync) else { return Ok(()) };
        // If the record cannot be located, all data files of its directory are synced.
        let file = format.find(files, first_to_sync).map_or(0, |located| located.entry.file_no);
        for dir in dirs.numbers.iter().filter(|dir| **dir >= slot.dir) {
            // The data files come first, and then the index files. Keys of one kind sort by directory and file number.
            for first_file in [FileKey { dir: slot.dir, kind: FileKind::Data, file }, slot.key()] {
                for key in
                    list_files(files, *dir, first_file.kind)?.into_iter().filter(|key| *key >= first_file)
                {
                    reader_sync_result(files.disk.open_file(&key.path()).and_then(|file| file.sync()))?;
                }
            }
            reader_sync_result(files.disk.sync_dir(&dir_path(*dir)))?;
        }
        Ok(())
    }
}
