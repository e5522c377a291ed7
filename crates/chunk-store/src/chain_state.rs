//! `ChainState`: the in-memory state behind a [`ManifestChain`](crate::ManifestChain), which does the I/O. It applies
//! *entries* in order, validates each against the earlier ones, and tracks which chunks are *live*, that is, make up
//! the dataset now. Pure.
//!
//! An entry is a chunk's manifest, or a *marker* (also called a mark), which starts an epoch and may drop chunks. A
//! chunk is either *sealed* from the log, or a compaction that replaces other chunks. The *head* is the last sealed
//! one.

use std::collections::{BTreeSet, HashSet};
use std::ops::Range;
use std::sync::OnceLock;

use crate::entry::{Entry, EpochMarker};
use crate::epoch::{Epoch, FORMAT};
use crate::manifest::{Manifest, manifest_name, split_epoch};
use crate::shared_chunk::SharedChunk;
use crate::summary::PackedSummary;

#[derive(Clone, Debug, Default)]
pub(crate) struct ChainState {
    /// The manifests of the loaded epoch and all later ones, ordered by sequence number.
    pub(crate) manifests: Vec<SharedChunk>,
    copies: Copies,
    /// The sequence number of the last entry.
    pub(crate) length: u64,
    /// The digest of the last entry.
    pub(crate) digest: Option<String>,
    /// The indices in `manifests` of the sealed chunks. The others are compactions.
    pub(crate) sealed: Vec<usize>,
    /// The indices of the chunks that make up the dataset, in the order of their blocks and records.
    pub(crate) live: Vec<usize>,
    /// `None` before the first epoch.
    pub(crate) start: Option<EpochStart>,
}

/// The manifests as one slice, once a caller has asked for that. A clone starts without them.
#[derive(Debug, Default)]
struct Copies(OnceLock<Vec<Manifest>>);

impl Clone for Copies {
    fn clone(&self) -> Copies {
        Copies::default()
    }
}

/// The state right after the last epoch marker. `head` and `live` are indices in `manifests`.
#[derive(Clone, Debug)]
pub(crate) struct EpochStart {
    pub(crate) epoch: u64,
    /// The sequence number of the marker.
    pub(crate) mark: u64,
    /// The sequence number of the store's first marker.
    pub(crate) first_mark: u64,
    /// The digest of the marker.
    pub(crate) digest: String,
    head: usize,
    live: Vec<usize>,
}

impl ChainState {
    /// Returns the state at the start of an epoch.
    pub(crate) fn at(epoch: Epoch) -> ChainState {
        let Epoch { chunks, digest, first_mark, head, mark, number, .. } = epoch;
        let live_sequences: Vec<u64> = chunks.iter().map(|(chunk, _)| chunk.sequence).collect();
        let head_sequence = head.sequence;
        let mut manifests: Vec<_> =
            chunks.into_iter().map(|(chunk, summary)| SharedChunk::new(chunk, summary)).collect();
        if !live_sequences.contains(&head_sequence) {
            manifests.push(head.into());
        }
        manifests.sort_by_key(|chunk| chunk.sequence);

        let index_of = |sequence: u64| manifests.partition_point(|chunk| chunk.sequence < sequence);
        let head = index_of(head_sequence);
        let live: Vec<usize> = live_sequences.into_iter().map(index_of).collect();
        let start =
            EpochStart { epoch: number, mark, first_mark, digest: digest.clone(), head, live: live.clone() };
        ChainState {
            manifests,
            copies: Copies::default(),
            length: mark,
            digest: Some(digest),
            sealed: vec![head],
            live,
            start: Some(start),
        }
    }

    /// Returns the snapshot of the state at the start of the current epoch.
    pub(crate) fn epoch_start(&self) -> Option<Epoch> {
        let EpochStart { epoch, mark, first_mark, digest, head, live } = self.start.clone()?;
        let chunks = live.into_iter().filter_map(|index| self.manifests.get(index));
        let chunks = chunks.map(|chunk| (chunk.manifest().clone(), chunk.packed().cloned())).collect();
        let head = self.manifest_at(head)?.clone();
        Some(Epoch {
            chunks,
            digest,
            first_mark,
            head,
            mark,
            number: epoch,
            version: FORMAT.newest,
            written_ms: 0,
        })
    }

    pub(crate) fn epoch(&self) -> u64 {
        self.start.as_ref().map_or(0, |start| start.epoch)
    }

    pub(crate) fn head(&self) -> Option<&Manifest> {
        // A compaction contains old records only, so it is never the head, even if its manifest is the last.
        self.manifest_at(*self.sealed.last()?)
    }

    pub(crate) fn manifest_at(&self, index: usize) -> Option<&Manifest> {
        self.manifests.get(index).map(SharedChunk::manifest)
    }

    pub(crate) fn copies(&self) -> &[Manifest] {
        self.copies.0.get_or_init(|| self.manifests.iter().map(SharedChunk::manifest).cloned().collect())
    }

    pub(crate) fn numbered(&self, sequence: u64) -> Option<&SharedChunk> {
        self.manifests.get(self.manifests.binary_search_by_key(&sequence, |chunk| chunk.sequence).ok()?)
    }

    /// Appends an entry with this digest, or returns which rule it breaks.
    pub(crate) fn apply(&mut self, entry: Entry, digest: String) -> Result<(), String> {
        let replaced_range = self.validate(&entry)?;
        match entry {
            Entry::Chunk(manifest, summary) => {
                let index = self.manifests.len();
                if manifest.replaces.is_empty() {
                    self.sealed.push(index);
                }
                self.live.splice(replaced_range, [index]);
                if let Some(copies) = self.copies.0.get_mut() {
                    copies.push(Manifest::clone(&manifest));
                }
                self.manifests.push(SharedChunk::new(*manifest, summary.map(PackedSummary::from)));
            }
            Entry::Marker(marker) => {
                let EpochMarker { epoch, sequence, .. } = marker;
                self.live = self.live_after(&marker)?;
                let first_mark = self.start.as_ref().map_or(sequence, |start| start.first_mark);
                let head = self.sealed.last().copied().unwrap_or(0);
                let live = self.live.clone();
                self.start = Some(EpochStart {
                    epoch,
                    mark: sequence,
                    first_mark,
                    digest: digest.clone(),
                    head,
                    live,
                });
            }
        }

        self.length += 1;
        self.digest = Some(digest);
        Ok(())
    }

    /// Returns the range of `live` that an entry replaces, or which rule it breaks.
    pub(crate) fn validate(&self, entry: &Entry) -> Result<Range<usize>, String> {
        let sequence = entry.sequence();
        let dataset = entry.dataset();
        let next = self.length + 1;
        if sequence != next {
            return Err(format!("its sequence number is {sequence}, but {next} was expected"));
        }
        if entry.previous() != self.digest.as_deref() {
            return Err(format!(
                "it does not follow {}: one of the two was replaced",
                manifest_name(self.length)
            ));
        }
        if let Some(last) = self.manifests.last().filter(|last| last.dataset != dataset) {
            return Err(format!(
                "it belongs to the dataset {dataset:?}, but the other manifests to {:?}",
                last.dataset
            ));
        }

        match entry {
            Entry::Chunk(_, Some(_)) if self.start.is_none() => {
                Err("it has a summary before the first epoch".to_owned())
            }
            Entry::Chunk(manifest, _) => self.validate_chunk(manifest),
            Entry::Marker(marker) => self.validate_marker(marker).map(|()| 0..0),
        }
    }

    /// Returns the range of `live` that a chunk replaces, which is empty for a sealed chunk, or which rule it breaks.
    fn validate_chunk(&self, manifest: &Manifest) -> Result<Range<usize>, String> {
        if let Some(last) = self.manifests.last().filter(|last| last.version != manifest.version) {
            return Err(format!("it has version {}, but the others have {}", manifest.version, last.version));
        }
        if split_epoch(&manifest.path).map_or(0, |(_, epoch)| epoch) != self.epoch() {
            return Err(format!("its directory does not belong to epoch {}", self.epoch()));
        }
        if !manifest.replaces.is_empty() {
            return self
                .compacted_range(manifest)
                .ok_or_else(|| "its contents differ from those of the chunks that it replaces".to_owned());
        }

        let follows = |head: &Manifest| {
            manifest.first_transid == head.last_transid.saturating_add(1)
                && manifest.first_block > head.last_block
        };
        match self.head() {
            Some(head) if !follows(head) => {
                Err(format!("it does not start after record {}", head.last_transid))
            }
            _ => Ok(self.live.len()..self.live.len()),
        }
    }

    fn validate_marker(&self, marker: &EpochMarker) -> Result<(), String> {
        if marker.epoch != self.epoch() + 1 {
            Err(format!("it starts epoch {}, but {} was expected", marker.epoch, self.epoch() + 1))
        } else if self.head().is_none_or(|head| split_epoch(&head.path).is_none()) {
            Err("an epoch needs a sealed chunk in Loghold's layout".to_owned())
        } else {
            self.live_after(marker).map(drop)
        }
    }

    /// Returns the live chunks after a marker, or which rule it breaks.
    fn live_after(&self, marker: &EpochMarker) -> Result<Vec<usize>, String> {
        if marker.is_revert {
            let reverted = marker.drops.iter().try_fold(self.live.clone(), |live, id| self.revert(live, id));
            return reverted
                .ok_or_else(|| "it reverts a chunk that replaced no chunk in this epoch".to_owned());
        }
        let mut unmatched_drops: HashSet<&String> = marker.drops.iter().collect();
        let stays_live = |index: &usize| {
            self.manifests.get(*index).is_some_and(|chunk| !unmatched_drops.remove(&chunk.chunk))
        };
        let live = self.live.iter().copied().filter(stays_live).collect();
        if unmatched_drops.is_empty() {
            Ok(live)
        } else {
            Err("it drops a chunk that is not live".to_owned())
        }
    }

    /// Returns `live` with the chunk `id` swapped for the chunks that it has replaced. Returns `None` unless that
    /// chunk is live, and has replaced others in this epoch: the files of chunks that were replaced earlier may have
    /// been deleted.
    fn revert(&self, mut live: Vec<usize>, id: &str) -> Option<Vec<usize>> {
        let live_position = live
            .iter()
            .rposition(|index| self.manifests.get(*index).is_some_and(|chunk| chunk.chunk == id))?;
        let (earlier_manifests, manifests_from_chunk) =
            self.manifests.split_at_checked(*live.get(live_position)?)?;
        let marker_sequence = self.start.as_ref().map_or(0, |start| start.mark);
        let chunk = manifests_from_chunk
            .first()
            .filter(|chunk| chunk.sequence > marker_sequence && !chunk.replaces.is_empty())?;
        let replaced_indices = chunk
            .replaces
            .iter()
            .map(|replaced_id| earlier_manifests.iter().rposition(|chunk| chunk.chunk == *replaced_id));
        let mut replaced_indices: Vec<usize> = replaced_indices.collect::<Option<_>>()?;
        replaced_indices.sort_by_key(|index| earlier_manifests.get(*index).map(|chunk| chunk.first_transid));
        live.splice(live_position..=live_position, replaced_indices);
        Some(live)
    }

    /// Returns true if a manifest links to the end of the chain, but compacts a chunk that was already replaced.
    /// Earlier releases wrote such a manifest when two compactions raced.
    pub(crate) fn is_lost_compaction_race(&self, manifest: &Manifest) -> bool {
        let replaced_ids: BTreeSet<&String> =
            self.manifests.iter().flat_map(|chunk| &chunk.replaces).collect();
        manifest.previous == self.digest && manifest.replaces.iter().any(|id| replaced_ids.contains(id))
    }

    /// Returns the range of `live` that a compaction replaces. `None` unless it covers exactly the records
    /// of these chunks.
    pub(crate) fn compacted_range(&self, manifest: &Manifest) -> Option<Range<usize>> {
        let chunk_at = |index: &usize| self.manifest_at(*index);
        let is_before =
            |index: &usize| chunk_at(index).is_some_and(|chunk| chunk.first_block < manifest.first_block);
        let start = self.live.partition_point(is_before);
        let indices = start..start.checked_add(manifest.replaces.len())?;
        let replaced: Vec<&Manifest> = self.live.get(indices.clone())?.iter().filter_map(chunk_at).collect();
        let replaced_ids: BTreeSet<&String> = manifest.replaces.iter().collect();
        let first = replaced.first()?;
        let last = replaced.last()?;
        let matches_exactly = replaced.iter().all(|chunk| replaced_ids.contains(&chunk.chunk))
            && (first.first_block, first.first_transid) == (manifest.first_block, manifest.first_transid)
            && (last.last_block, last.last_transid) == (manifest.last_block, manifest.last_transid);
        matches_exactly.then_some(indices)
    }
}
