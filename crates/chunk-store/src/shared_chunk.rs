//! `SharedChunk`: a chunk's manifest and summary, of which a process keeps one copy.
//!
//! A server has several chains and snapshots of each store, and each lists every chunk. With shared chunks, such a list
//! costs a pointer per chunk, both to keep and to copy.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Deref;
use std::sync::{Arc, LazyLock, Mutex, OnceLock, Weak};

use host::locked;

use crate::manifest::Manifest;
use crate::summary::{ColumnRange, PackedSummary, Summary};

/// The chunks of this process by [`key_of`], so that chains which read a store independently share them too.
static KNOWN: LazyLock<Mutex<HashMap<u64, Weak<Chunk>>>> = LazyLock::new(Mutex::default);

/// A chunk of a [`ManifestChain`](crate::ManifestChain), which dereferences to its manifest. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct SharedChunk(Arc<Chunk>);

#[derive(Debug)]
struct Chunk {
    manifest: Manifest,
    summary: Option<PackedSummary>,
    /// Each seal asks all chunks for these two.
    bytes: u64,
    generation: Option<u32>,
    /// Takes six times the memory, so only [`SharedChunk::summary`] fills it.
    unpacked: OnceLock<Arc<Summary>>,
}

fn key_of(manifest: &Manifest) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one((&manifest.path, &manifest.previous))
}

impl SharedChunk {
    pub(crate) fn new(manifest: Manifest, summary: Option<PackedSummary>) -> SharedChunk {
        // No chunk may be dropped under the lock.
        let key = key_of(&manifest);
        let known = locked(&KNOWN).get(&key).and_then(Weak::upgrade);
        if let Some(known) = known.filter(|known| known.manifest == manifest && known.summary == summary) {
            return SharedChunk(known);
        }
        let (bytes, generation) = (manifest.bytes(), manifest.generation());
        let chunk = Arc::new(Chunk { manifest, summary, bytes, generation, unpacked: OnceLock::new() });
        locked(&KNOWN).insert(key, Arc::downgrade(&chunk));
        SharedChunk(chunk)
    }

    /// Returns its manifest.
    pub fn manifest(&self) -> &Manifest {
        &self.0.manifest
    }

    /// Returns [`Manifest::bytes`].
    pub fn bytes(&self) -> u64 {
        self.0.bytes
    }

    /// Returns [`Manifest::generation`].
    pub fn generation(&self) -> Option<u32> {
        self.0.generation
    }

    /// Returns [`Summary::appended_ms`], if it has a summary.
    pub fn appended_ms(&self) -> Option<[u64; 2]> {
        Some(self.packed()?.appended_ms)
    }

    /// Returns [`Summary::tier`], or 0 without a summary.
    pub fn tier(&self) -> u8 {
        self.packed().map_or(0, |summary| summary.tier)
    }

    /// Returns the bounds of the wanted columns in one of its files, if its summary lists that file.
    pub fn ranges(&self, file: &str, is_wanted: impl Fn(u32) -> bool) -> Option<Vec<ColumnRange>> {
        Some(self.packed()?.of_file(file)?.unpack(is_wanted))
    }

    /// Returns the number of columns with bounds in one of its files, if its summary lists that file.
    pub fn range_count(&self, file: &str) -> Option<usize> {
        Some(self.packed()?.of_file(file)?.count)
    }

    /// Returns a copy of its summary.
    pub fn to_summary(&self) -> Option<Summary> {
        self.packed().cloned().map(Summary::from)
    }

    pub(crate) fn summary(&self) -> Option<&Arc<Summary>> {
        let packed = self.packed()?;
        Some(self.0.unpacked.get_or_init(|| Arc::new(packed.clone().into())))
    }

    pub(crate) fn packed(&self) -> Option<&PackedSummary> {
        self.0.summary.as_ref()
    }
}

impl From<Manifest> for SharedChunk {
    fn from(manifest: Manifest) -> SharedChunk {
        SharedChunk::new(manifest, None)
    }
}

impl Deref for SharedChunk {
    type Target = Manifest;

    fn deref(&self) -> &Manifest {
        self.manifest()
    }
}

impl PartialEq for SharedChunk {
    fn eq(&self, other: &SharedChunk) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
            || (self.manifest() == other.manifest() && self.packed() == other.packed())
    }
}

impl Drop for Chunk {
    fn drop(&mut self) {
        let key = key_of(&self.manifest);
        let mut known = locked(&KNOWN);
        if known.get(&key).is_some_and(|chunk| chunk.strong_count() == 0) {
            known.remove(&key);
        }
    }
}
