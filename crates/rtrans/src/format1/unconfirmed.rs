//! What a reader in another process does about records of format 1 that their writer has not confirmed.

use super::doubtful::first_doubtful;
use super::files::{Dirs, list_files};
use super::geometry::{FileKind, Key, dir_path};
use super::segments::SegmentSet;
use crate::error::Error;
use crate::horizon::{Horizon, as_reader};
use crate::tail_page::Report;

impl SegmentSet {
    /// Returns the id after the last record that may be read, of those before `found`, and whether a sync has failed.
    pub(super) fn reach(&self, horizon: &mut Horizon, dirs: &Dirs, found: u64) -> (u64, Result<(), Error>) {
        let report = Report::read(&self.files.disk);
        let durable = report.tail.map_or(0, |tail| tail.durable_next);
        match horizon.reach(report, found, |synced| self.sync_records(dirs, synced.max(durable), found)) {
            Ok(next) => (next, Ok(())),
            Err(error) => (report.confirmed().min(found), Err(error)),
        }
    }

    /// Makes the records from `from` to before `next` durable: their data, their entries, and the names of their files.
    fn sync_records(&self, dirs: &Dirs, from: u64, next: u64) -> Result<(), Error> {
        let SegmentSet { files, form, .. } = self;
        let first = first_doubtful(form, from.max(1), next.saturating_sub(1));
        let Some(slot) = form.geometry.slot_of(first) else { return Ok(()) };
        // If the record cannot be found, any data file of its directory may be in doubt.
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
