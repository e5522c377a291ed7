//! Lets a reader in another process fsync the records of format 1 that their writer has not confirmed in `tail`. See
//! [`ReadLimit`].

use super::doubtful::first_doubtful;
use super::files::{Dirs, list_files};
use super::geometry::{FileKind, Key, dir_path};
use super::segments::SegmentSet;
use crate::error::Error;
use crate::horizon::{Horizon, as_reader};
use crate::tail_page::Report;

impl SegmentSet {
    /// Returns the id after the last record that may be read, at most `found`, and the result of any fsync that this
    /// needed.
    pub(super) fn reach(&self, horizon: &mut Horizon, dirs: &Dirs, found: u64) -> (u64, Result<(), Error>) {
        let report = Report::read(&self.files.disk);
        let durable = report.tail.map_or(0, |tail| tail.durable_next);
        match horizon.reach(report, found, |synced| self.sync_records(dirs, synced.max(durable), found)) {
            Ok(next) => (next, Ok(())),
            Err(error) => (report.confirmed().min(found), Err(error)),
        }
    }

    /// Makes the records `from..next` durable: their data files, index files and directories.
    fn sync_records(&self, dirs: &Dirs, from: u64, next: u64) -> Result<(), Error> {
        let SegmentSet { files, form, .. } = self;
        let first = first_doubtful(form, from.max(1), next.saturating_sub(1));
        let Some(slot) = form.geometry.slot_of(first) else { return Ok(()) };
        // If the record cannot be located, all data files of its directory are synced.
        let file = form.find(files, first).map_or(0, |located| located.entry.file_no);
        for dir in dirs.numbers.iter().filter(|dir| **dir >= slot.dir) {
            for from in [Key { dir: slot.dir, kind: FileKind::Data, file }, slot.key()] {
                for key in list_files(files, *dir, from.kind)?.into_iter().filter(|key| *key >= from) {
                    as_reader(files.disk.open_file(&key.path()).and_then(|file| file.sync()))?;
                }
            }
            as_reader(files.disk.sync_dir(&dir_path(*dir)))?;
        }
        Ok(())
    }
}
