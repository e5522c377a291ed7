//! Finds the changes that a store's manifest chain has made since the published version. Pure.
//!
//! A chain forgets dead chunks when an epoch starts. If the changes cannot be told any more, the history starts again: an
//! incremental reader must then fail, and never skip rows.

use std::collections::HashMap;

use chunk_store::{Manifest, ManifestChain};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::files::stored_shape::generation;
use crate::iceberg::dataset::Dataset;
use crate::iceberg::metadata::{Operation, TableMetadata};

/// The table property that has the [`Position`] as JSON. Metadata without it is another program's, or that of an
/// earlier version.
const POSITION: &str = "loghold.position";

/// The state of the chain that a version of the table shows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    /// The sequence number of the last manifest.
    pub(super) sequence: u64,
    /// Is added to that for Iceberg's sequence numbers. It grows when the chain goes back, as after a restore.
    pub(super) offset: u64,
    last_sealed: u64,
    /// The generation of the chunks, which a pin's rewrite raises.
    generation: Option<u32>,
    /// A digest of the live chunks.
    chunks: String,
}

/// One manifest of the chain.
#[derive(Clone, Copy, Debug)]
pub(super) struct Change<'a> {
    pub(super) sequence: u64,
    pub(super) operation: Operation,
    /// The chunk that it adds.
    pub(super) chunk: Option<&'a Manifest>,
}

#[derive(Debug)]
pub(super) enum History<'a> {
    /// These changes lead from `chunks` to the dataset.
    Known {
        chunks: Vec<&'a Manifest>,
        changes: Vec<Change<'a>>,
    },
    /// The dataset has no new records, but other files.
    Rewritten,
    Unknown,
}

impl TableMetadata {
    /// Returns `None` unless it has a [`Position`].
    pub(super) fn decode(bytes: &[u8]) -> Option<TableMetadata> {
        serde_json::from_slice::<TableMetadata>(bytes).ok().filter(|metadata| metadata.position().is_some())
    }

    pub(super) fn position(&self) -> Option<Position> {
        serde_json::from_str(self.properties.get(POSITION)?).ok()
    }

    pub(super) fn set_position(&mut self, position: &Position) {
        self.properties.insert(POSITION.to_owned(), json!(position).to_string());
        // No engine may delete a file, even with credentials that allow it.
        self.properties.insert("gc.enabled".to_owned(), "false".to_owned());
    }
}

impl Position {
    pub(super) fn of(dataset: &Dataset, offset: u64) -> Position {
        Position {
            sequence: dataset.sequence - 1,
            offset,
            last_sealed: dataset.sealed,
            generation: dataset.sealed_manifests().next_back().and_then(generation),
            chunks: digest_of(dataset.sealed_manifests()),
        }
    }
}

impl<'a> Change<'a> {
    /// Applies the change to the live chunks before it.
    pub(super) fn apply(&self, chunks: &mut Vec<&'a Manifest>) {
        let Some(chunk) = self.chunk else { return };
        let first = chunks.partition_point(|earlier| earlier.first_transid < chunk.first_transid);
        chunks.splice(first..chunks.len().min(first + chunk.replaces.len()), [chunk]);
    }
}

impl<'a> History<'a> {
    /// `dataset` must be a snapshot of `chain`.
    pub(super) fn since(published: &Position, chain: &'a ManifestChain, dataset: &'a Dataset) -> History<'a> {
        let current = Position::of(dataset, published.offset);
        if current.sequence < published.sequence {
            return History::Unknown;
        }
        if current.chunks == published.chunks {
            return History::Known { chunks: dataset.sealed_manifests().collect(), changes: Vec::new() };
        }
        let known =
            (current.generation == published.generation).then(|| undo(published, chain, dataset)).flatten();
        known.unwrap_or(if current.last_sealed == published.last_sealed {
            History::Rewritten
        } else {
            History::Unknown
        })
    }
}

/// Takes the new manifests back one by one. Returns `None` if that does not lead to the published state.
fn undo<'a>(published: &Position, chain: &'a ManifestChain, dataset: &'a Dataset) -> Option<History<'a>> {
    let by_id: HashMap<&str, &Manifest> =
        chain.chunks().iter().map(|chunk| (chunk.chunk.as_str(), chunk.manifest())).collect();
    let mut chunks: Vec<&Manifest> = dataset.sealed_manifests().collect();
    let mut last_sealed = dataset.sealed;
    let mut changes = Vec::new();
    for sequence in
        (published.sequence + 1..dataset.sequence).rev().filter(|sequence| *sequence != chain.mark())
    {
        let chunk = chain.numbered(sequence)?;
        let index = chunks.iter().rposition(|live| live.sequence == sequence)?;
        let replaced = chunk.replaces.iter().map(|id| by_id.get(id.as_str()).copied());
        let mut replaced: Vec<&Manifest> = replaced.collect::<Option<_>>()?;
        replaced.sort_by_key(|chunk| chunk.first_transid);

        let operation = if replaced.is_empty() {
            last_sealed = chunk.first_transid - 1;
            Operation::Append
        } else if replaced.iter().map(|chunk| rows_of(chunk)).sum::<u64>() == rows_of(chunk) {
            Operation::Replace
        } else {
            Operation::Overwrite
        };
        changes.push(Change { sequence, operation, chunk: Some(chunk) });
        chunks.splice(index..=index, replaced);
    }

    // Only the marker can have removed the chunks that are missing now.
    if digest_of(chunks.iter().copied()) != published.chunks {
        if chain.mark() <= published.sequence || last_sealed != published.last_sealed {
            return None;
        }
        changes.push(Change { sequence: chain.mark(), operation: Operation::Delete, chunk: None });
    }
    changes.sort_by_key(|change| change.sequence);
    Some(History::Known { chunks, changes })
}

fn rows_of(chunk: &Manifest) -> u64 {
    chunk.files.values().map(|file| file.rows).sum()
}

fn digest_of<'a>(chunks: impl Iterator<Item = &'a Manifest>) -> String {
    let mut hasher = blake3::Hasher::new();
    for chunk in chunks {
        hasher.update(chunk.path.as_bytes()).update(b"\n");
    }
    hasher.finalize().to_hex().chars().take(32).collect()
}
