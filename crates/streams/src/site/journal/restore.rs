//! Makes a directory what its journal says. The streams are then opened as after a power cut.
//!
//! Each folder is built aside and moved into place. The directory's standing changes only afterwards, so a start after a crash
//! does all of it again.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use host::{Disk, OwnNames, if_there};
use rtrans::{Reader, TransId};

use crate::error::Error;
use crate::site::dir::{GROUPS, LOG, MEMBERS, REMOVED, STREAMS, StreamsDir};
use crate::site::journal::image::{Extent, Image, LogImage, Source};
use crate::site::journal::local;
use crate::site::journal::object::{Name, bytes_of};
use crate::site::journal::shelf::{Found, Shelf};
use crate::site::own_files::MEMBER_FILES;
use crate::threads::map_in;

const STAGING: &str = "restoring";

/// With more files than this, one sync of the file system is quicker than one for each.
const SYNCS_MAX: usize = 512;

/// The last bytes of a file, which a start compares with the journal, have no more records than this.
const EDGE_RECORDS: u64 = 1024;

/// Returns the tables of an image whose logs the directory has lost or damaged, or has only in an older state.
///
/// A directory that the journal covers has nothing to lose, so any difference counts. Another one may have trimmed or replaced a log
/// since its last entry.
pub(super) fn lacking(dir: &StreamsDir, image: &Image, is_covered: bool) -> Result<Vec<String>, Error> {
    let removed = dir.removals()?;
    let is_behind = |table: &str, folder: &str, log: &LogImage| {
        let last = log.files.values().next_back();
        if is_covered {
            return !last.is_some_and(|last| local::has_all(dir.disk(), folder, last));
        }
        let is_whole = |own: Reader| {
            let first = TransId::new(log.next.saturating_sub(EDGE_RECORDS))
                .map_or(own.first_id(), |near| near.max(own.first_id()));
            own.next_id().get() >= log.next && own.scan(first..).all(|record| record.is_ok())
        };
        !last.is_some_and(|last| local::continues(dir.disk(), folder, last))
            && !dir.home_of(table, table).reader().is_ok_and(is_whole)
    };
    let lacking = tables_of(image).filter(|(table, folder)| {
        !removed.iter().any(|gone| gone == table)
            && image.log(folder).is_some_and(|log| is_behind(table, folder, log))
    });
    Ok(lacking.map(|(table, _)| table.to_owned()).collect())
}

/// Returns each table of an image that has a stream, with its folder.
pub(super) fn tables_of(image: &Image) -> impl Iterator<Item = (&str, &str)> {
    image
        .0
        .keys()
        .filter_map(|folder| Some((folder.strip_prefix(STREAMS)?.strip_prefix('/')?, folder.as_str())))
}

/// Removes all records of a directory that the journal covers. A stream that cannot be read may never have reached the
/// journal, so it is only set aside.
pub(super) fn empty(dir: &StreamsDir) -> Result<(), Error> {
    for table in dir.tables()? {
        if matches!(dir.card(&table), Ok(Some(_))) && dir.home_of(&table, &table).reader().is_ok() {
            dir.begin_removal(&table).and_then(|()| dir.end_removal(&table))?;
        } else {
            tracing::warn!(table, "it cannot be read, and has moved to {}", dir.set_aside(&table)?.display());
        }
    }
    delete_staging(dir)
}

fn delete_staging(dir: &StreamsDir) -> Result<(), Error> {
    for parent in [STREAMS, REMOVED].map(|name| Path::new(STAGING).join(name)) {
        for entry in if_there(dir.disk().list(&parent))?.unwrap_or_default() {
            dir.delete_stream_folder(&parent.join(entry.name))?;
        }
        dir.delete(&parent, OwnNames(&[]))?;
    }
    dir.delete(Path::new(STAGING), OwnNames(&[]))
}

/// Gives a directory all that the journal has. The streams that it had become strays.
pub(super) fn restore_all(
    dir: &StreamsDir,
    shelf: &Shelf,
    found: &Found,
    pulse: &(dyn Fn() + Sync),
) -> Result<(), Error> {
    let removed = found.image.0.keys().filter(|folder| folder.starts_with(REMOVED));
    let folders: Vec<&str> =
        tables_of(&found.image).map(|(_, folder)| folder).chain(removed.map(String::as_str)).collect();
    restore(dir, shelf, (found, &folders), pulse)?;
    match found.image.0.get("").and_then(|root| root.files.get(GROUPS)) {
        Some(groups) => dir.disk().publish_file(Path::new(GROUPS), &groups.0)?,
        None => drop(if_there(dir.disk().remove_file(Path::new(GROUPS)))?),
    }
    dir.disk().remove_own(Path::new(MEMBERS), MEMBER_FILES)?;
    let files = found.image.0.get("").into_iter().flat_map(|root| &root.files);
    for (place, (name, members)) in files.filter(|(name, _)| name.starts_with(MEMBERS)).enumerate() {
        if place == 0 {
            dir.make_folder(MEMBERS)?;
        }
        pulse();
        dir.disk().publish_file(Path::new(name), &members.0)?;
    }
    Ok(())
}

/// Gives a directory some folders of the journal.
pub(super) fn restore(
    dir: &StreamsDir,
    shelf: &Shelf,
    (found, folders): (&Found, &[&str]),
    pulse: &(dyn Fn() + Sync),
) -> Result<(), Error> {
    if folders.is_empty() {
        return Ok(());
    }
    delete_staging(dir)?;
    dir.make_folder(STAGING)?;
    let mut staging =
        Staging { disk: dir.disk(), dirs: BTreeSet::new(), files: Vec::new(), wanted: BTreeMap::new() };
    for (name, folder) in found.image.0.iter().filter(|(name, _)| folders.contains(&name.as_str())) {
        pulse();
        let place = Path::new(STAGING).join(name);
        for (file, content) in &folder.files {
            staging.create(place.join(file))?.write_all_at(&content.0, 0)?;
        }
        folder.log.iter().try_for_each(|log| staging.lay_out(&place.join(LOG), log))?;
    }
    staging.fetch(shelf, found, pulse)?;
    staging.sync(shelf.small, pulse)?;
    folders
        .iter()
        .filter_map(|folder| folder.split_once('/'))
        .try_for_each(|(_, table)| dir.make_stray(table))?;
    for folder in folders {
        dir.disk().rename(&Path::new(STAGING).join(folder), Path::new(folder))?;
    }
    delete_staging(dir)?;
    Ok([STREAMS, REMOVED].into_iter().try_for_each(|name| dir.disk().sync_dir(Path::new(name)))?)
}

struct Staging<'a> {
    disk: &'a Disk,
    dirs: BTreeSet<PathBuf>,
    files: Vec<PathBuf>,
    /// The extents of each object, with their files and their places there.
    wanted: BTreeMap<Source, Vec<(PathBuf, u64, Extent)>>,
}

impl Staging<'_> {
    fn create(&mut self, path: PathBuf) -> Result<host::File, Error> {
        let parents: Vec<&Path> =
            path.ancestors().skip(1).take_while(|above| *above != Path::new(STAGING)).collect();
        for parent in parents.into_iter().rev() {
            if self.dirs.insert(parent.to_owned()) {
                self.disk.create_dir(parent)?;
            }
        }
        let file = self.disk.create_file(&path)?;
        self.files.push(path);
        Ok(file)
    }

    /// Old files get only a stand-in, so the time of a take-over does not grow with the records that are kept.
    fn lay_out(&mut self, place: &Path, log: &LogImage) -> Result<(), Error> {
        self.create(place.join("tail"))?.write_all_at(&log.tail.0, 0)?;
        for (number, file) in &log.files {
            let path = place.join(&file.path);
            let created = self.create(path.clone())?;
            if log.may_lack(*number, file) {
                created.write_all_at(&rtrans::stand_in(&file.head.0, file.len), 0)?;
                continue;
            }
            created.overwrite_in_place();
            created.preallocate(file.len)?;
            for (at, extent) in file.placed() {
                self.wanted.entry(extent.source).or_default().push((path.clone(), at, extent));
            }
        }
        Ok(())
    }

    fn fetch(&self, bucket: &Shelf, found: &Found, pulse: &(dyn Fn() + Sync)) -> Result<(), Error> {
        let is_small = |(_, extents): &(&Source, &Vec<(PathBuf, u64, Extent)>)| {
            extents.iter().map(|(.., extent)| extent.len).sum::<u64>() < 2 << 20
        };
        let (small, large): (Vec<_>, Vec<_>) = self.wanted.iter().partition(is_small);
        for (threads, sources) in [(bucket.small, small), (2 * bucket.large, large)] {
            map_in(threads, &sources, |(source, extents)| {
                pulse();
                let name = Name::of(**source);
                let object = found.kept.get(*source).cloned().map_or_else(|| bucket.get(name), Ok)?;
                extents.iter().try_for_each(|(path, at, extent)| {
                    let bytes = bytes_of(*extent, &object).ok_or_else(|| bucket.mismatch(name))?;
                    Ok(self.disk.edit_file(path)?.write_all_at(&bytes, *at)?)
                })
            })?;
        }
        Ok(())
    }

    fn sync(&self, threads: usize, pulse: &(dyn Fn() + Sync)) -> Result<(), Error> {
        if self.files.len() > SYNCS_MAX {
            return Ok(self.disk.sync_all()?);
        }
        map_in(threads, &self.files, |path| {
            pulse();
            Ok(self.disk.edit_file(path)?.sync()?)
        })?;
        Ok(self.dirs.iter().try_for_each(|dir| self.disk.sync_dir(dir))?)
    }
}
