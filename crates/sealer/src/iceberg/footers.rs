//! `Footers`: a cache of column ranges (minimum and maximum) from Parquet footers, for the chunks whose manifests do
//! not have them. Engines use the ranges to skip files.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use chunk_store::{ColumnRange, Error, Manifest, SharedChunk, Store};

use crate::files::checked_file::footer;

use crate::files::ranges::{column_ranges, numbered_columns};
use crate::iceberg::dataset::Dataset;

/// The most footers that are read at once, newest first. Without its footer, engines can skip a file only by its
/// block and record numbers.
const FILES_MAX: usize = 1 << 20;

/// The ranges of a table's columns, for all files whose footers were read.
#[derive(Debug, Default)]
pub struct Footers {
    /// The ranges, by chunk directory.
    ranges: HashMap<String, Vec<ColumnRange>>,
    /// Increases with each [`Footers::add`], so that cached Iceberg manifests are generated again.
    pub(crate) version: u64,
    /// The chunks of the last dataset that was passed to [`Footers::finish`]. None of their footers is missing.
    complete_for: Option<Arc<Vec<SharedChunk>>>,
}

/// Footers that were just read, by the paths of their chunks.
#[derive(Debug)]
pub struct ReadFooters(Vec<(String, Vec<ColumnRange>)>);

impl Footers {
    /// Returns the ranges of the wanted columns in a file, from its chunk's manifest or else from its footer. `None` if
    /// they are unknown.
    pub(crate) fn ranges(
        &self,
        dataset: &Dataset,
        chunk: &Manifest,
        file: &str,
        is_wanted: impl Fn(u32) -> bool,
    ) -> Option<Vec<ColumnRange>> {
        dataset.shared(chunk).and_then(|shared| shared.ranges(file, &is_wanted)).or_else(|| {
            Some(
                self.ranges
                    .get(&chunk.path)?
                    .iter()
                    .filter(|range| is_wanted(range.column))
                    .cloned()
                    .collect(),
            )
        })
    }

    /// Likewise, returns the number of all its ranges.
    pub(crate) fn range_count(&self, dataset: &Dataset, chunk: &Manifest, file: &str) -> Option<usize> {
        let in_manifest = dataset.shared(chunk).and_then(|shared| shared.range_count(file));
        in_manifest.or_else(|| self.ranges.get(&chunk.path).map(Vec::len))
    }

    /// Returns the chunks whose footers are still to be read, as indices into the dataset, the newest first.
    pub fn missing(&self, table: &str, dataset: &Dataset) -> Vec<usize> {
        if self.complete_for.as_ref().is_some_and(|complete_for| Arc::ptr_eq(complete_for, &dataset.chunks)) {
            return Vec::new();
        }
        let file = format!("{table}.parquet");
        let is_missing = |chunk: &SharedChunk| {
            chunk.files.get(&file).is_some_and(|entry| entry.rows > 0)
                && !self.ranges.contains_key(&chunk.path)
                && chunk.range_count(&file).is_none()
        };
        let chunks = dataset.chunks.iter().enumerate().rev();
        chunks.filter(|(_, chunk)| is_missing(chunk)).map(|(index, _)| index).take(FILES_MAX).collect()
    }

    /// Adds footers that were read.
    pub fn add(&mut self, read: ReadFooters) {
        self.ranges.extend(read.0);
        self.version += 1;
    }

    /// Records that no footer is missing for this dataset, and evicts the footers of replaced chunks.
    pub fn finish(&mut self, dataset: &Dataset) {
        if self.ranges.len() > dataset.chunks.len() {
            let live: HashSet<&str> = dataset.chunks.iter().map(|chunk| chunk.path.as_str()).collect();
            self.ranges.retain(|path, _| live.contains(path.as_str()));
        }
        self.complete_for = Some(Arc::clone(&dataset.chunks));
    }
}

impl Dataset {
    /// Reads the footers of a table in the chunks with these indices. Blocks the thread.
    ///
    /// # Errors
    /// [`Error::Store`]; [`Error::Damaged`] for a file that differs from what was sealed.
    pub fn footers(&self, table: &str, store: &Store, indices: &[usize]) -> Result<ReadFooters, Error> {
        let file = format!("{table}.parquet");
        let columns = self.tables.get(&file).map_or_default(Vec::as_slice);
        let chunks = indices.iter().filter_map(|index| self.chunks.get(*index));
        let ranges_by_chunk = chunks.map(|chunk| {
            let footer = footer(store, chunk, &file)?;
            // With an inferred schema, each file has its own set of columns, which its footer lists.
            let file_columns = self.stored_shape.as_ref().map(|_| numbered_columns(&footer));
            Ok((chunk.path.clone(), column_ranges(&footer, file_columns.as_deref().unwrap_or(columns))))
        });
        ranges_by_chunk.collect::<Result<_, Error>>().map(ReadFooters)
    }
}
