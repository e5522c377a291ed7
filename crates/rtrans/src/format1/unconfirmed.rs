//! Lets a reader in another process fsync the records of format 1 that their writer has not confirmed in `tail`. See
//! [`ReadLimit`].

use super::files::{Dirs, list_files};
use super::geometry::{FileKey, FileKind, dir_path};
use super::segments::SegmentSet;
use super::torn_tail::first_maybe_torn;
use crate::error::Error;
use crate::read_limit::{ReadLimit, reader_sync_result};
use crate::tail_file::TailStatus;

impl SegmentSet {
    /// Returns the id after the last record that may be read, at most `found`, and the result of any fsync that this
    /// needed.
    pub(super) fn readable_end(
        &self,
        read_limit: &mut ReadLimit,
        dirs: &Dirs,
        found: u64,
    ) -> (u64, Result<(), Error>) {
        let status = TailStatus::read(&self.files.disk);
        let durable = status.tail.map_or(0, |tail| tail.durable_next);
        match read_limit
            .readable_end(status, found, |synced| self.sync_records(dirs, synced.max(durable), found))
        {
            Ok(next) => (next, Ok(())),
            Err(error) => (status.confirmed().min(found), Err(error)),
        }
    }

    /// Makes the records `from..next` durable: their data files, index files and directories.
    fn sync_records(&self, dirs: &Dirs, from: u64, next: u64) -> Result<(), Error> {
        let SegmentSet { files, format, .. } = self;
        let first = first_maybe_torn(format, from.max(1), next.saturating_sub(1));
        let Some(slot) = format.geometry.slot_of(first) else { return Ok(()) };
        // If the record cannot be located, all data files of its directory are synced.
        let file = format.find(files, first).map_or(0, |located| located.entry.file_no);
        for dir in dirs.numbers.iter().filter(|dir| **dir >= slot.dir) {
            for from in [FileKey { dir: slot.dir, kind: FileKind::Data, file }, slot.key()] {
                for key in list_files(files, *dir, from.kind)?.into_iter().filter(|key| *key >= from) {
                    reader_sync_result(files.disk.open_file(&key.path()).and_then(|file| file.sync()))?;
                }
            }
            reader_sync_result(files.disk.sync_dir(&dir_path(*dir)))?;
        }
        Ok(())
    }
}
