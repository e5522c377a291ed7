//! `Footers`: a cache of column ranges (minimum and maximum) from Parquet footers, for the chunks whose manifests do
//! not
//! have them. Engines use the ranges to skip files.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use chunk_store::{ColumnRange, Error, Manifest, Store};

use crate::files::parquet_file::footer;
use crate::files::ranges::{column_ranges, numbered_columns};
use crate::iceberg::dataset::Dataset;

/// The most footers that are read, newest first. Engines can skip older files only by their block and record numbers.
const FILES_MAX: usize = 1 << 20;

/// The ranges of a table's columns, for all files whose footers were read.
#[derive(Debug, Default)]
pub struct Footers {
    /// The ranges, by chunk directory.
    known: HashMap<String, Vec<ColumnRange>>,
    /// Grows with each addition.
    pub(crate) version: u64,
    /// The list of chunks for which no footer is missing.
    asked: Option<Arc<Vec<Manifest>>>,
}

/// Footers that were just read, by the paths of their chunks.
#[derive(Debug)]
pub struct ReadFooters(Vec<(String, Vec<ColumnRange>)>);

impl Footers {
    /// Returns the ranges for a chunk's file; `None` if its footer was not read.
    pub(crate) fn of(&self, chunk: &Manifest) -> Option<&[ColumnRange]> {
        self.known.get(&chunk.path).map(Vec::as_slice)
    }

    /// Returns the chunks whose footers are still to be read, as indices into the dataset, the newest first.
    pub fn missing(&self, table: &str, dataset: &Dataset) -> Vec<usize> {
        if self.asked.as_ref().is_some_and(|asked| Arc::ptr_eq(asked, &dataset.chunks)) {
            return Vec::new();
        }
        let file = format!("{table}.parquet");
        let is_missing = |chunk: &Manifest| {
            chunk.files.get(&file).is_some_and(|entry| entry.rows > 0)
                && !self.known.contains_key(&chunk.path)
                && dataset.ranges(chunk, &file).is_none()
        };
        let chunks = dataset.chunks.iter().enumerate().rev();
        chunks.filter(|(_, chunk)| is_missing(chunk)).map(|(place, _)| place).take(FILES_MAX).collect()
    }

    /// Adds footers that were read.
    pub fn add(&mut self, read: ReadFooters) {
        self.known.extend(read.0);
        self.version += 1;
    }

    /// Records that no footer is missing for this dataset, and evicts the footers of replaced chunks.
    pub fn finish(&mut self, dataset: &Dataset) {
        if self.known.len() > dataset.chunks.len() {
            let counted: HashSet<&str> = dataset.chunks.iter().map(|chunk| chunk.path.as_str()).collect();
            self.known.retain(|path, _| counted.contains(path.as_str()));
        }
        self.asked = Some(Arc::clone(&dataset.chunks));
    }
}

impl Dataset {
    /// Reads the footers of a table in the chunks with these indices. Blocks the thread.
    ///
    /// # Errors
    /// [`Error::Store`]; [`Error::Damaged`] for a file that differs from what was sealed.
    pub fn footers(&self, table: &str, store: &Store, places: &[usize]) -> Result<ReadFooters, Error> {
        let file = format!("{table}.parquet");
        let columns = self.tables.get(&file).map(Vec::as_slice).unwrap_or_default();
        let chunks = places.iter().filter_map(|place| self.chunks.get(*place));
        let read = chunks.map(|chunk| {
            let footer = footer(store, chunk, &file)?;
            let own = self.shaped.as_ref().map(|_| numbered_columns(&footer));
            Ok((chunk.path.clone(), column_ranges(&footer, own.as_deref().unwrap_or(columns))))
        });
        read.collect::<Result<_, Error>>().map(ReadFooters)
    }
}
