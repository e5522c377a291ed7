//! `EarlierFiles`: an index of the samples of the files that a stream has, and of those that a load sends first. While
//! a new file is parsed, it notes which of them its records are.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::hash::Hash;

use intake::FieldSplitter;

use crate::load::cells::Cells;
use crate::load::identity::{FileState, RecordHasher};
use crate::load::known::{EntryId, KnownFiles};
use crate::load::step::Alignment;

/// A value that many files have leads only to so many of the newest, so that a load takes linear time.
const FILES_PER_VALUE_MAX: usize = 16;

/// A row is found by its first two cells, because a new file may lack one of their columns.
const INDEXED_CELLS: usize = 2;

#[derive(Debug)]
pub(super) struct EarlierFile {
    pub(super) path: Option<String>,
    /// `None` for a file of this load.
    pub(super) entry: Option<EntryId>,
    pub(super) state: FileState,
}

#[derive(Debug, Default)]
pub(super) struct EarlierFiles {
    files: Vec<EarlierFile>,
    by_sample: Index<u64>,
    by_digest: Index<u64>,
    by_start: Index<u64>,
    by_cell: Index<u32>,
    /// The record counts and the layouts that occur.
    lengths: BTreeSet<u64>,
    layouts: BTreeSet<u32>,
}

#[derive(Debug, Default)]
struct Index<K>(HashMap<K, VecDeque<usize>>);

/// What a new file has of each earlier one.
#[derive(Debug, Default)]
pub(super) struct Sightings {
    by_file: BTreeMap<usize, Sighting>,
    cells: Cells,
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent findings")]
pub(super) struct Sighting {
    /// Its samples that the new file has byte for byte.
    pub(super) samples: BTreeSet<u64>,
    /// Whether the new file begins with all its records.
    pub(super) has_all: bool,
    /// Whether the new file has the values of its sampled rows, and those of the last one at the same position.
    pub(super) has_inner_row: bool,
    pub(super) has_last_row: bool,
    pub(super) ends_in_place: bool,
    /// The position of the last record of the new file that was found in it, from 1.
    pub(super) last_position: u64,
}

impl Sighting {
    pub(super) fn alignment(&self) -> Alignment {
        match (self.has_all, self.ends_in_place) {
            (true, _) => Alignment::Same,
            (false, true) => Alignment::EndsInPlace,
            (false, false) => Alignment::Shifted,
        }
    }
}

impl<K: Eq + Hash> Index<K> {
    fn add(&mut self, key: K, file: usize) {
        let files = self.0.entry(key).or_default();
        if files.back() != Some(&file) {
            files.push_back(file);
            files.retain_back(FILES_PER_VALUE_MAX);
        }
    }

    fn get(&self, key: &K) -> impl Iterator<Item = usize> {
        self.0.get(key).into_iter().flatten().copied()
    }
}

impl EarlierFiles {
    pub(super) fn of(known: &KnownFiles) -> EarlierFiles {
        let mut earlier = EarlierFiles::default();
        for (id, entry) in known.oldest_first().filter(|(_, entry)| entry.progress.records > 0) {
            if let Some(state) = entry.state.clone() {
                earlier.add(EarlierFile { path: entry.path().map(str::to_owned), entry: Some(id), state });
            }
        }
        earlier
    }

    pub(super) fn add(&mut self, file: EarlierFile) {
        let index = self.files.len();
        let FileState { version, records_digest, starts, samples, rows, .. } = &file.state;
        for sample in samples {
            self.by_sample.add(*sample, index);
        }
        for cell in [&rows.inner, &rows.last].into_iter().flat_map(|row| row.0.iter().take(INDEXED_CELLS)) {
            self.by_cell.add(*cell, index);
        }
        self.by_digest.add(*records_digest, index);
        self.by_start.add(starts.of_first_records(), index);
        self.lengths.insert(version.records);
        self.layouts.extend((!rows.inner.0.is_empty()).then_some(rows.layout));
        self.files.push(file);
    }

    /// Looks for the record at `position` of a new file, which `hasher` has just got, with its `hash`.
    pub(super) fn look_for(
        &self,
        (record, hash, position): (&[u8], u64, u64),
        hasher: &RecordHasher,
        splitter: &mut FieldSplitter,
        Sightings { by_file, cells }: &mut Sightings,
    ) {
        if self.files.is_empty() {
            return;
        }
        for index in self.by_sample.get(&hash) {
            let sighting = by_file.entry(index).or_default();
            if sighting.samples.insert(hash) {
                sighting.last_position = position;
            }
        }

        let may_be_end = self.lengths.contains(&position);
        for index in may_be_end.then(|| self.by_digest.get(&hasher.digest)).into_iter().flatten() {
            let sighting = by_file.entry(index).or_default();
            (sighting.has_all, sighting.ends_in_place, sighting.last_position) = (true, true, position);
        }

        // Splitting each record takes time, and only a file with another layout makes it necessary.
        if !may_be_end && self.layouts.iter().all(|layout| *layout == hasher.layout) {
            return;
        }
        cells.replace(splitter, record);
        for index in cells.0.iter().flat_map(|cell| self.by_cell.get(cell)) {
            let Some(FileState { rows, version, .. }) = self.files.get(index).map(|file| &file.state) else {
                continue;
            };
            let [is_inner, is_last] = [&rows.inner, &rows.last].map(|row| row.may_be(cells));
            if is_inner || is_last {
                let sighting = by_file.entry(index).or_default();
                sighting.has_inner_row |= is_inner;
                sighting.has_last_row |= is_last;
                sighting.ends_in_place |= is_last && position == version.records;
                sighting.last_position = position;
            }
        }
    }

    /// Returns the files of which a new one has a sample.
    pub(super) fn sighted<'a>(
        &'a self,
        sightings: &'a Sightings,
    ) -> impl Iterator<Item = (&'a EarlierFile, &'a Sighting)> {
        sightings.by_file.iter().filter_map(|(index, sighting)| Some((self.files.get(*index)?, sighting)))
    }

    /// Returns the longer files whose first records may be all those of a new one.
    pub(super) fn beginning_with<'a>(
        &'a self,
        hasher: &'a RecordHasher,
    ) -> impl Iterator<Item = &'a EarlierFile> {
        let similar: Vec<usize> = self.by_start.get(&hasher.starts.of_first_records()).collect();
        similar
            .into_iter()
            .filter_map(|index| self.files.get(index))
            .filter(|file| hasher.may_begin(&file.state))
    }
}
