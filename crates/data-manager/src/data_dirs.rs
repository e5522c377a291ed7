//! `DataDirs`: all data directories of a hold, opened together, with their combined contents.

use std::collections::{BTreeMap, HashSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::{Disk, mount_point};

use crate::catalogue::chunk_ref::Places;
use crate::catalogue::{Found, Room, Wakeup};
use crate::data_chunk::ChunkId;
use crate::data_dir::index::journal::JournalEntry;
use crate::data_dir::index::{CatalogueFile, Hidden, Record};
use crate::data_dir::{Access, OpenDir, layout, read_text};
use crate::download::staging;
use crate::error::{Error, ErrorKind, Result};
use crate::options::Options;

/// The opened data directories.
pub(crate) struct DataDirs {
    /// Each directory with its catalogue file, or without one if it was opened for reading only.
    pub(crate) dirs: Vec<(OpenDir, Option<CatalogueFile>)>,
    pub(crate) rooms: Vec<Room>,
    pub(crate) found: Found,
    pub(crate) places: Places,
}

/// Opens the disks at the paths in the options. Missing directories are created, except for reading only.
fn open_disks(options: &Options, access: Access) -> Result<Vec<Disk>> {
    if access == Access::Own {
        expect_mounted(options)?;
    }
    let open = |path: &Path| {
        let disk = if access == Access::Own { Disk::open(path) } else { Disk::open_existing(path) };
        disk.map_err(|error| Error::io(format!("opening the data directory {}", path.display()), error))
    };
    options.data_dirs.iter().map(|data_dir| open(&data_dir.path)).collect()
}

impl DataDirs {
    /// Opens the directories on the given disks or, if there are none, at the paths in the options, and
    /// collects what they contain. `wakeup` is rung when the last pin of a hidden chunk is dropped.
    ///
    /// # Errors
    /// As [`OpenDir::open`].
    pub(crate) fn open(
        options: &Options,
        mut disks: Vec<Disk>,
        wakeup: Arc<Wakeup>,
        access: Access,
    ) -> Result<DataDirs> {
        if options.data_dirs.is_empty() {
            let message = "Options::data_dirs is empty: name at least one directory";
            return Err(Error::new(ErrorKind::Invalid, message));
        }
        let are_named = disks.is_empty();
        if are_named {
            disks = open_disks(options, access)?;
        }
        let roots = disks.iter().map(|disk| Arc::from(disk.root())).collect();
        let places = Places::new(roots, wakeup);
        let mut opened = DataDirs { dirs: Vec::new(), rooms: Vec::new(), found: Found::default(), places };
        for (position, disk) in disks.iter().enumerate() {
            let dir = u16::try_from(position)
                .map_err(|_| Error::new(ErrorKind::Invalid, "more than 65,536 data directories"))?;
            let bytes_max = options.data_dirs.get(position).and_then(|data_dir| data_dir.bytes_max);
            let space = disk.space().map_err(|error| Error::io("asking for free space", error))?;
            opened.rooms.push(Room::new(disk.root().to_path_buf(), bytes_max, space.free, space.total));
            let (data_dir, file, found) = OpenDir::open(disk.clone(), dir, access, &mut opened.places)?;
            opened.dirs.push((data_dir, file));
            opened.found.ready.extend(found.ready);
            opened.found.hidden.extend(found.hidden);
            opened.found.unseen.extend(found.unseen);
            opened.found.absent.extend(found.absent);
            opened.found.staged.extend(found.staged);
            opened.found.leases.extend(found.leases);
        }
        if opened.dirs.len() > 1 {
            opened.found.ready.sort_by_key(|ready_chunk| ready_chunk.order());
            // If a chunk was copied from one directory to another, only the first copy counts. Copies of
            // chunks that are to be removed are ignored. A chunk that is away in one directory may be present
            // in another.
            let is_over = |(_, why): &&(Record, Hidden)| *why != Hidden::Away;
            let hidden = opened.found.hidden.iter().filter(is_over);
            let mut seen: HashSet<ChunkId> = hidden.map(|(record, _)| record.id).collect();
            opened.found.ready.retain(|ready_chunk| seen.insert(ready_chunk.id));
            opened.tell_apart().map_err(|error| {
                Error::io("renumbering the chunks of data directories that were used apart", error)
            })?;
            opened.drop_repeated_parts(seen);
        }
        if are_named && access == Access::Own {
            note_mounts(&disks);
        }
        Ok(opened)
    }

    /// Gives new sequence numbers to chunks that have the same one.
    ///
    /// If directories were used separately, or a catalogue was rebuilt, two chunks of a dataset with the same
    /// first block may have the same number. The index would then confuse them, and a deletion could hide the
    /// wrong one.
    ///
    /// The order in which the two were published is not known, so the chunk in the later directory counts as
    /// published now. Its new number is stored durably. Otherwise every start would sort it before chunks
    /// that were published in the meantime.
    fn tell_apart(&mut self) -> io::Result<()> {
        let mut last = self.found.last_sequence();
        let mut anew: BTreeMap<u16, Vec<Record>> = BTreeMap::new();
        let mut before = None;
        for ready_chunk in &mut self.found.ready {
            let order = ready_chunk.order();
            if before.replace(order) != Some(order) {
                continue;
            }
            last += 1;
            let record = Record { sequence: last, ..ready_chunk.record() };
            if let Some(numbered) = self.places.ready_chunk(&record) {
                *ready_chunk = numbered;
                anew.entry(record.dir).or_default().push(record);
            }
        }
        for (dir, records) in anew {
            if let Some((_, Some(file))) = self.dirs.get_mut(usize::from(dir)) {
                file.append(records.into_iter().map(JournalEntry::Publishing))?;
                // This sync is the commit point of the new numbers.
                file.journal.sync()?;
            }
        }
        Ok(())
    }

    /// Discards staged parts that exist in more than one directory. This happens when a sync fails in one
    /// directory and the download moves to another. A ready chunk takes precedence, then the parts that were
    /// found first.
    fn drop_repeated_parts(&mut self, mut seen: HashSet<ChunkId>) {
        for (id, staged) in std::mem::take(&mut self.found.staged) {
            if seen.insert(id) {
                self.found.staged.push((id, staged));
            } else if let Some((data_dir, Some(_))) = self.dirs.get(usize::from(staged.dir))
                && let Err(error) = staging::discard(&data_dir.disk, &id)
            {
                tracing::warn!(%error, "parts of a chunk that is elsewhere stay; the next start tries again");
            }
        }
    }
}

/// A longer file was not written by the hold.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// A data directory whose disk is not mounted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AwayDir {
    /// The data directory.
    pub dir: PathBuf,
    /// The mount point of its disk.
    pub mount: PathBuf,
}

/// The mount point of each data directory.
type Mounts = BTreeMap<PathBuf, PathBuf>;

/// Returns the data directories in the options whose disks are not mounted.
pub fn away_dirs(options: &Options) -> Vec<AwayDir> {
    let dirs = || options.data_dirs.iter().filter_map(|dir| std::path::absolute(&dir.path).ok());
    let noted = dirs().filter_map(|dir| Disk::open_existing(&dir).ok()).map(|disk| read_mounts(&disk));
    let noted: Mounts = noted.flatten().collect();
    let has_catalogue = |dir: &Path| {
        let disk = Disk::open_existing(dir);
        disk.is_ok_and(|disk| disk.stat(Path::new(layout::CATALOGUE)).is_ok())
    };
    let away = dirs().filter_map(|dir| Some(AwayDir { mount: noted.get(&dir)?.clone(), dir }));
    let is_mounted = |mount: &Path| mount_point(mount).is_ok_and(|point| point == mount);
    away.filter(|away| !has_catalogue(&away.dir) && !is_mounted(&away.mount)).collect()
}

/// Records the mount points of all the hold's directories in each of them.
fn note_mounts(disks: &[Disk]) {
    let root = Path::new("/");
    let here = disks.iter().filter_map(|disk| Some((disk.root().to_owned(), mount_point(disk.root()).ok()?)));
    let here: Mounts = here.collect();
    for disk in disks.iter().filter(|_| disks.len() > 1) {
        let before = read_mounts(disk);
        let mut after = before.clone();
        after.extend(here.clone());
        after.retain(|_, mount| mount != root);
        if after != before {
            // If this fails, the next start tries again.
            let _unwritten = disk.publish_file(Path::new(layout::MOUNTS), mounts_text(&after).as_bytes());
        }
    }
}

fn read_mounts(disk: &Disk) -> Mounts {
    let text = read_text(disk, Path::new(layout::MOUNTS), FILE_BYTES_MAX);
    let pairs = text.lines().filter_map(|line| line.split_once('\t'));
    pairs.map(|(dir, mount)| (dir.into(), mount.into())).collect()
}

/// Returns one line for each directory. A path with a tab or a newline is left out, so that directory is not
/// protected.
fn mounts_text(mounts: &Mounts) -> String {
    let plain = |path: &Path| path.to_str().filter(|path| !path.contains(['\t', '\n'])).map(str::to_owned);
    let lines =
        mounts.iter().filter_map(|(dir, mount)| Some(format!("{}\t{}\n", plain(dir)?, plain(mount)?)));
    lines.collect()
}

/// Checks that all disks are mounted, because opening a directory writes to it.
///
/// # Errors
/// Returns `Missing` with the first directory that is not mounted.
fn expect_mounted(options: &Options) -> Result<()> {
    match away_dirs(options).first() {
        None => Ok(()),
        Some(AwayDir { dir, mount }) => {
            let (dir, mount) = (dir.display(), mount.display());
            Err(Error::new(
                ErrorKind::Missing,
                format!(
                    "the disk of the data directory {dir} is not mounted at {mount}: mount it; to begin anew without it, make the \
                     directory {dir}/{}",
                    layout::CATALOGUE
                ),
            ))
        }
    }
}
