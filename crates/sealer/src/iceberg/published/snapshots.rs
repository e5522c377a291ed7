//! `SnapshotWriter`: writes the manifests and the manifest lists of new snapshots into the store.
//!
//! A manifest follows from its chunks alone, so snapshots share it. Only the snapshot that adds a file lists it as added,
//! in a manifest of its own. All other manifests list their files as existing, so no incremental scan reads a file twice.

use std::collections::{HashMap, HashSet};

use chunk_store::{Error, Manifest};

use crate::iceberg::manifests::{
    ListedManifest, ManifestWriter, Provenance, groups, list_name, manifest_list, sequence_of, snapshot_id,
};
use crate::iceberg::metadata::Snapshot;
use crate::iceberg::published::folder::Folder;

/// Up to this many sealed chunks at the end keep their own manifests, because compaction replaces them soon.
const SINGLES_MAX: usize = 32;

/// The manifests of a table's current snapshot, which are in the store.
#[derive(Debug, Default)]
pub(super) struct StoredManifests {
    /// By the digest of their inputs.
    known: HashMap<String, ListedManifest>,
    /// The names in the list that another process has written.
    listed: HashSet<String>,
}

pub(super) struct SnapshotWriter<'a> {
    pub(super) folder: &'a Folder,
    pub(super) manifests: ManifestWriter<'a>,
    pub(super) stored: &'a mut StoredManifests,
    /// What is added to the chain's sequence numbers.
    pub(super) offset: u64,
}

impl StoredManifests {
    pub(super) fn of_list(listed: HashSet<String>) -> StoredManifests {
        StoredManifests { known: HashMap::new(), listed }
    }
}

impl SnapshotWriter<'_> {
    /// Writes a snapshot that adds all its files. Returns the URL of its list.
    pub(super) fn write_whole(
        &mut self,
        id: u64,
        parent: Option<u64>,
        chunks: &[&Manifest],
    ) -> Result<String, Error> {
        let provenance = Provenance::Added { offset: self.offset, snapshot: id };
        self.write(id, parent, groups(chunks).map(|group| (group, provenance)).collect())
    }

    /// Writes a snapshot that follows `earlier`, each of which but the first has added at most the chunk with its number.
    /// Returns the URL of its list.
    pub(super) fn write_change(
        &mut self,
        id: u64,
        parent: Option<u64>,
        earlier: &[Snapshot],
        chunks: &[&Manifest],
    ) -> Result<String, Error> {
        let offset = self.offset;
        // ClickHouse reads a file with the schema of the snapshot that its entry names. In an earlier one, a widened
        // column has another field id, and would be NULL.
        let outdated = earlier.partition_point(|snapshot| snapshot.schema_id < self.manifests.schema.id);
        let snapshot_min = if outdated == 0 { 0 } else { earlier.get(outdated).map_or(id, |first| first.id) };
        let first = earlier
            .first()
            .map_or(sequence_of(id), |oldest| oldest.sequence_number + 1)
            .max(sequence_of(snapshot_min));

        // An incremental scan reads each manifest of its snapshots once. So a file must never be added by a second one.
        let added_by = |chunk: &Manifest| Provenance::Added {
            offset,
            snapshot: snapshot_id(chunk.sequence + offset, [chunk]),
        };
        let is_recent = |chunk: &&&Manifest| {
            let sequence = chunk.sequence + offset;
            let has_manifest = || self.stored.known.contains_key(&self.key_of(&[**chunk], added_by(chunk)));
            chunk.replaces.is_empty() && sequence >= first && (sequence == sequence_of(id) || has_manifest())
        };
        let recent = chunks.iter().rev().take_while(is_recent).count();
        let (settled, recent) =
            chunks.split_at(chunks.len() - if recent <= SINGLES_MAX { recent } else { 0 });
        let (added, existing): (Vec<&Manifest>, Vec<_>) =
            settled.iter().partition(|chunk| chunk.sequence + offset == sequence_of(id));

        let mut parts: Vec<_> =
            groups(&existing).map(|group| (group, Provenance::Existing { offset, snapshot_min })).collect();
        for chunk in added.iter().chain(recent) {
            parts.push((std::slice::from_ref(chunk), added_by(chunk)));
        }
        self.write(id, parent, parts)
    }

    fn write(
        &mut self,
        id: u64,
        parent: Option<u64>,
        parts: Vec<(&[&Manifest], Provenance)>,
    ) -> Result<String, Error> {
        let mut known = HashMap::new();
        let mut listed = Vec::new();
        for (chunks, provenance) in parts {
            if self.manifests.totals(chunks.iter().copied()).files == 0 {
                continue;
            }
            let key = self.key_of(chunks, provenance);
            let manifest = match self.stored.known.remove(&key) {
                Some(manifest) => manifest,
                None => self.write_manifest(chunks, provenance)?,
            };
            listed.push(manifest.clone());
            known.insert(key, manifest);
        }
        // One that this snapshot lacks may be deleted before a later snapshot needs it again.
        *self.stored = StoredManifests { known, listed: HashSet::new() };

        let list = manifest_list(&listed, id.cast_signed(), parent.map(u64::cast_signed), sequence_of(id));
        let name = list_name(id, &list);
        self.folder.put(&name, list.into())?;
        Ok(self.folder.url_of(&name))
    }

    fn key_of(&self, chunks: &[&Manifest], provenance: Provenance) -> String {
        format!("{} {provenance:?}", self.manifests.digest(chunks))
    }

    fn write_manifest(&self, chunks: &[&Manifest], provenance: Provenance) -> Result<ListedManifest, Error> {
        let encoded = self.manifests.manifest(chunks, String::new(), provenance);
        let name = format!("m-{:.32}.avro", blake3::hash(&encoded.bytes).to_hex().as_str());
        let bytes = encoded.bytes.len() as u64;
        if !self.stored.listed.contains(&name) {
            self.folder.put(&name, encoded.bytes)?;
        }

        let sequences = || chunks.iter().map(|chunk| chunk.sequence + self.offset);
        let newest = chunks.iter().max_by_key(|chunk| chunk.sequence);
        let newest = newest.map_or(0, |chunk| snapshot_id(chunk.sequence + self.offset, [*chunk]));
        let (snapshot, is_added) = match provenance {
            Provenance::Added { snapshot, .. } => (snapshot, true),
            Provenance::Existing { snapshot_min, .. } => (newest.max(snapshot_min), false),
            Provenance::Inherited => (newest, false),
        };
        Ok(ListedManifest {
            url: self.folder.url_of(&name),
            bytes,
            snapshot: snapshot.cast_signed(),
            sequence: sequence_of(snapshot),
            sequence_min: sequences().min().unwrap_or(0),
            is_added,
            files: encoded.totals.files,
            rows: encoded.totals.rows,
        })
    }
}
