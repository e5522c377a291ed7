//! Measures dead chunks: those that compaction or retention has made obsolete, and that await deletion after the grace
//! period.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use host::locked;

use crate::metadata::own_files::TABLE_FILES;
use crate::stream::NamedStream;

/// The size of each dead chunk directory. Chunks are immutable, so each is measured once.
#[derive(Debug, Default)]
pub(crate) struct DeadFiles(Mutex<Option<Measured>>);

#[derive(Clone, Debug, Default)]
struct Measured {
    /// How many of the store's manifests had no live chunk. Sealing does not change that.
    other_manifests: u64,
    bytes: HashMap<PathBuf, u64>,
}

impl DeadFiles {
    /// Returns the total size of the dead chunks. Returns `None` before the first measurement, and for a store in a
    /// bucket, where measuring would cost requests.
    pub(crate) fn bytes(&self) -> Option<u64> {
        Some(locked(&self.0).as_ref()?.bytes.values().sum())
    }
}

impl NamedStream {
    pub(crate) fn measure_dead_files(&self) {
        let NamedStream { state, output, .. } = self;
        let (Some(disk), Some(table_status)) = (state.node.store_disk(), output.table_status()) else {
            return;
        };
        let table = Path::new(&state.node.config.namespace).join(state.metadata().folder());
        let chunks = table_status.dataset.shared_chunks();
        let other_manifests = table_status.dataset.version().saturating_sub(chunks.len() as u64);
        let mut measured = locked(&state.dead_files.0).clone().unwrap_or_default();
        if measured.other_manifests == other_manifests {
            measured.bytes.retain(|path, _| disk.stat(path).is_ok());
            *locked(&state.dead_files.0) = Some(measured);
            return;
        }

        let live: HashSet<&str> = chunks.iter().map(|chunk| chunk.path.as_str()).collect();
        let last_block = chunks.last().map(|chunk| chunk.last_block);
        let mut dead = HashMap::new();
        for entry in disk.list(&table.join("chunks")).unwrap_or_default() {
            let name = entry.name.to_string_lossy();
            let chunk = format!("chunks/{name}");
            let is_being_sealed = name.split('-').next().and_then(|first| first.parse().ok()) > last_block;
            if is_being_sealed || live.contains(chunk.as_str()) || !TABLE_FILES.has_tree(&chunk) {
                continue;
            }
            let path = table.join(chunk);
            let measure = || disk.measure(&path).unwrap_or_default().iter().map(|(_, stat)| stat.len).sum();
            let bytes = measured.bytes.get(&path).copied().unwrap_or_else(measure);
            dead.insert(path, bytes);
        }
        *locked(&state.dead_files.0) = Some(Measured { other_manifests, bytes: dead });
    }
}
