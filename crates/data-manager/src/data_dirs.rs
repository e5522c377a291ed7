//! `DataDirs`: opens all data directories at startup, and merges their contents into the catalogue's initial state.
//!
//! Directories may have been used separately or copied by hand, so the merge resolves duplicates. A *ready* chunk is
//! one
//! that lookups find. A *hidden* one is still recorded, but deleted, corrupt or unavailable (`Away`). A chunk's
//! *sequence number* gives the order of publication.

use std::collections::{BTreeMap, HashSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use host::Disk;

use crate::catalogue::chunk_ref::Locations;
use crate::catalogue::{DirSpace, StartupContents, Wakeup};
use crate::data_chunk::ChunkId;
use crate::data_dir::index::CatalogueFile;
use crate::data_dir::index::journal::JournalEntry;
use crate::data_dir::{Access, OpenDir};
use crate::download::staging;
use crate::error::{Error, ErrorKind, Result};
use crate::mounts::{ensure_mounted, record_mounts};
use crate::on_disk::record::{HideReason, Record};
use crate::options::Options;

/// The opened data directories.
pub(crate) struct DataDirs {
    /// Each directory with its index. A directory that was opened read-only has none.
    pub(crate) dirs: Vec<(OpenDir, Option<CatalogueFile>)>,
    /// The size limit and free space of each directory.
    pub(crate) spaces: Vec<DirSpace>,
    /// The chunks, partial downloads and leases of all directories.
    pub(crate) found: StartupContents,
    pub(crate) locations: Locations,
}

/// Opens the disks at the paths in the options. Missing directories are created, unless the access is read-only.
fn open_disks(options: &Options, access: Access) -> Result<Vec<Disk>> {
    if access == Access::ReadWrite {
        ensure_mounted(options)?;
    }
    let open = |path: &Path| {
        let disk = if access == Access::ReadWrite { Disk::open(path) } else { Disk::open_existing(path) };
        disk.map_err(|error| Error::io(format!("opening the data directory {}", path.display()), error))
    };
    options.data_dirs.iter().map(|data_dir| open(&data_dir.path)).collect()
}

impl DataDirs {
    /// Opens the data directories and collects their contents. They are on `disks` or, if that is empty, at the paths
    /// in the options. `wakeup` is notified when the last pin of a hidden chunk is dropped.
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

        let are_from_options = disks.is_empty();
        if are_from_options {
            disks = open_disks(options, access)?;
        }

        let roots = disks.iter().map(|disk| Arc::from(disk.root())).collect();
        let locations = Locations::new(roots, wakeup);
        let mut opened =
            DataDirs { dirs: Vec::new(), spaces: Vec::new(), found: StartupContents::default(), locations };
        for (position, disk) in disks.iter().enumerate() {
            let dir = u16::try_from(position)
                .map_err(|_| Error::new(ErrorKind::Invalid, "more than 65,536 data directories"))?;
            let bytes_max = options.data_dirs.get(position).and_then(|data_dir| data_dir.bytes_max);
            let space = disk.space().map_err(|error| Error::io("reading the free disk space", error))?;
            opened.spaces.push(DirSpace::new(disk.root().to_path_buf(), bytes_max, space.free, space.total));
            let (data_dir, index, contents) =
                OpenDir::open(disk.clone(), dir, access, &mut opened.locations)?;
            opened.dirs.push((data_dir, index));
            opened.found.ready.extend(contents.ready);
            opened.found.hidden.extend(contents.hidden);
            opened.found.unverified.extend(contents.unverified);
            opened.found.absent.extend(contents.absent);
            opened.found.staged.extend(contents.staged);
            opened.found.leases.extend(contents.leases);
        }

        if opened.dirs.len() > 1 {
            opened.found.ready.sort_by_key(|ready_chunk| ready_chunk.order());
            // If a chunk was copied from one directory to another, only the first copy counts. Copies of chunks that
            // are to be removed are ignored. A chunk that is unavailable in one directory may be ready in another.
            let is_to_be_removed = |(_, why): &&(Record, HideReason)| *why != HideReason::Away;
            let hidden = opened.found.hidden.iter().filter(is_to_be_removed);
            let mut known_ids: HashSet<ChunkId> = hidden.map(|(record, _)| record.id).collect();
            opened.found.ready.retain(|ready_chunk| known_ids.insert(ready_chunk.id));
            opened.renumber_collisions().map_err(|error| {
                Error::io("renumbering the chunks of data directories that were used separately", error)
            })?;
            opened.discard_duplicate_staging(known_ids);
        }

        if are_from_options && access == Access::ReadWrite {
            record_mounts(&disks);
        }
        Ok(opened)
    }

    /// Assigns new sequence numbers to chunks whose index keys (dataset, first block and sequence number) collide.
    ///
    /// This can happen if directories were used separately, or a catalogue was rebuilt. The index would then confuse
    /// the two chunks, and a deletion could hide the wrong one.
    ///
    /// The order in which the two were published is not known, so the chunk in the later directory counts as
    /// published now. Its new number is stored durably. Otherwise every startup would renumber it again, and change
    /// its order relative to chunks that were published in the meantime.
    fn renumber_collisions(&mut self) -> io::Result<()> {
        let mut last_sequence = self.found.last_sequence();
        let mut renumbered: BTreeMap<u16, Vec<Record>> = BTreeMap::new();
        let mut previous_key = None;
        for ready_chunk in &mut self.found.ready {
            let key = ready_chunk.order();
            // The chunks are sorted by key, so colliding ones are neighbours.
            if previous_key.replace(key) != Some(key) {
                continue;
            }
            last_sequence += 1;
            let record = Record { sequence: last_sequence, ..ready_chunk.record() };
            if let Some(renumbered_chunk) = self.locations.ready_chunk(&record) {
                *ready_chunk = renumbered_chunk;
                renumbered.entry(record.dir).or_default().push(record);
            }
        }

        for (dir, records) in renumbered {
            if let Some((_, Some(index))) = self.dirs.get_mut(usize::from(dir)) {
                index.append(records.into_iter().map(JournalEntry::Publishing))?;
                // This sync is the commit point of the new numbers.
                index.journal.sync()?;
            }
        }
        Ok(())
    }

    /// Discards the partial download of a chunk that is in `known_ids` (ready or to be removed), or that is also
    /// staged in an earlier directory. Such duplicates arise when an fsync fails in one directory, and the download
    /// moves to another.
    fn discard_duplicate_staging(&mut self, mut known_ids: HashSet<ChunkId>) {
        for (id, staged) in std::mem::take(&mut self.found.staged) {
            if known_ids.insert(id) {
                self.found.staged.push((id, staged));
            } else if let Some((data_dir, Some(_))) = self.dirs.get(usize::from(staged.dir))
                && let Err(error) = staging::discard(&data_dir.disk, &id)
            {
                tracing::warn!(%error, "cannot remove the partial download of a chunk that is in another directory; \
                     retrying at the next start");
            }
        }
    }
}
