//! `HiddenMarkers`: the files in `.hidden/`, which mark chunks that were deleted or replaced while their files are
//! still in use. Query engines that list a data directory skip the marked chunks.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use host::Disk;

use crate::data_chunk::{ChunkId, hex_id};
use crate::on_disk::layout;

/// The markers of one data directory. Only its publisher, the task that writes the directory's index, changes them.
///
/// A marker is an empty file named by the chunk's id. It is created before the deletion is recorded, and removed after
/// the chunk's directory. Markers are never synced, because each startup reconciles them with the index.
#[derive(Debug)]
pub(crate) struct HiddenMarkers {
    disk: Disk,
    /// The chunks that should have a marker.
    hidden: BTreeSet<ChunkId>,
    /// Markers that could not be created or removed yet, for instance because the disk is full.
    failed: BTreeSet<ChunkId>,
}

impl HiddenMarkers {
    /// Creates and removes markers until exactly the chunks in `hidden` have one.
    pub(crate) fn begin(disk: &Disk, hidden: BTreeSet<ChunkId>) -> HiddenMarkers {
        let entries = disk.list(Path::new(layout::HIDDEN)).unwrap_or_default();
        let existing = entries.iter().filter_map(|entry| layout::parse_id(entry.name.to_str()?));
        // The markers that are missing or surplus start as failed, so that the retry corrects them.
        let failed = existing.collect::<BTreeSet<_>>().symmetric_difference(&hidden).copied().collect();
        let mut markers = HiddenMarkers { disk: disk.clone(), hidden, failed };
        markers.retry_failed();
        markers
    }

    /// Makes query engines skip a chunk from now on, or read it again.
    pub(crate) fn set(&mut self, id: ChunkId, is_hidden: bool) {
        let is_changed = if is_hidden { self.hidden.insert(id) } else { self.hidden.remove(&id) };
        if is_changed {
            self.write(id);
        }
    }

    /// Retries the failed creations and removals.
    pub(crate) fn retry_failed(&mut self) {
        for id in std::mem::take(&mut self.failed) {
            self.write(id);
        }
    }

    /// Creates or removes a chunk's marker, so that it agrees with `hidden`.
    fn write(&mut self, id: ChunkId) {
        let path = Path::new(layout::HIDDEN).join(hex_id(&id));
        let (result, already_done_error) = if self.hidden.contains(&id) {
            (self.disk.create_file(&path).map(drop), io::ErrorKind::AlreadyExists)
        } else {
            (self.disk.remove_file(&path), io::ErrorKind::NotFound)
        };
        self.failed.remove(&id);
        if let Err(error) = result
            && error.kind() != already_done_error
        {
            tracing::warn!(chunk = hex_id(&id), %error, "cannot yet update whether query engines see a chunk");
            self.failed.insert(id);
        }
    }
}
