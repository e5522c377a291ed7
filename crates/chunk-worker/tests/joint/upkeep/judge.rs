//! `Judge`: the test oracle. It keeps the true manifest chain, and knows which rows the table must have.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::time::Duration;

use arrow_array::cast::AsArray;
use arrow_array::types::Int64Type;
use bytes::Bytes;
use chunk_store::{Manifest, ManifestChain, Store, chunk_folder};
use host::sim::SimDisk;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;

use crate::bucket::FILE;

#[derive(Debug)]
pub(super) struct Judge {
    /// The manifests that were first with their numbers, in a store that removes nothing.
    pub(super) truth: ManifestChain,
    /// The records in each chunk that was ever live, by its directory.
    rows: HashMap<String, Vec<u64>>,
    /// When each record was appended.
    pub(super) appended_at: Vec<Duration>,
    /// A row may leave the table at this age.
    pub(super) age_max: Duration,
    /// The records that somebody has begun to erase, and those whose erasure has returned.
    pub(super) asked: BTreeSet<u64>,
    pub(super) erased: BTreeSet<u64>,
    pub(super) is_calm: bool,
    /// Whether the store was damaged on purpose.
    is_stopped: bool,
    /// How much harm it could do if the process stalled before the request that it waits with, from 0 to 100.
    pub(super) danger: u64,
    listings: u64,
    pub(super) counts: BTreeMap<&'static str, u64>,
}

impl Default for Judge {
    fn default() -> Judge {
        let truth = ManifestChain::of(&Store::on_disk("file:///truth", &SimDisk::new(0).disk()).unwrap());
        let (rows, appended_at, asked, erased, counts) = Default::default();
        Judge {
            truth,
            rows,
            appended_at,
            age_max: Duration::MAX,
            asked,
            erased,
            is_calm: false,
            is_stopped: false,
            danger: 0,
            listings: 0,
            counts,
        }
    }
}

impl Judge {
    pub(super) fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    pub(super) fn stop(&mut self) {
        self.is_stopped = true;
    }

    pub(super) fn cuts_listing(&mut self) -> bool {
        self.listings += 1;
        !self.is_calm && self.listings.is_multiple_of(7)
    }

    pub(super) fn sealed(&self) -> u64 {
        self.truth.head().map_or(0, |head| head.last_transid)
    }

    pub(super) fn written(&mut self, name: &str, objects: &BTreeMap<String, Bytes>, now: Duration) {
        if self.is_stopped || !name.starts_with("manifests/0") {
            return;
        }
        if name != format!("manifests/{:020}.json", self.truth.next_sequence()) {
            return self.count("numbers won again");
        }
        let before = self.truth.live().len();
        self.truth.store().place().put(name, objects[name].clone()).unwrap();
        self.truth.refresh().unwrap_or_else(|error| panic!("the store is ruined: {error}"));
        if let Ok(chunk) = Manifest::decode(name, &objects[name]) {
            let is_there = chunk.files.keys().all(|file| objects.contains_key(&chunk.object_name(file)));
            assert!(is_there, "a live file is missing: {}", chunk.path);
            self.rows.insert(chunk.path.clone(), records_in(objects[&chunk.object_name(FILE)].clone()));
            self.count(["chunks", "rewrites", "merges"][chunk.replaces.len().min(2)]);
        } else {
            self.count("epochs");
            (self.truth.live().len()..before).for_each(|_| self.count("expired chunks"));
        }
        let rows: Vec<u64> =
            self.truth.live().iter().flat_map(|chunk| self.rows[&chunk.path].clone()).collect();
        self.expect_rows(&rows, self.sealed(), &self.erased, now);
    }

    pub(super) fn removed(&mut self, name: &str) {
        let Some(folder) = chunk_folder(name).filter(|_| !self.is_stopped) else { return };
        assert!(self.truth.live().iter().all(|chunk| chunk.path != folder), "a live file is removed: {name}");
        self.count(if self.rows.contains_key(folder) { "removed files" } else { "removed orphans" });
    }

    /// Checks the rows of a table that was asked for when these records were sealed and erased.
    pub(super) fn expect_rows(&self, rows: &[u64], sealed: u64, erased: &BTreeSet<u64>, now: Duration) {
        assert!(rows.is_sorted_by(|one, next| one < next), "rows are doubled: {rows:?}");
        assert!(rows.iter().all(|row| !erased.contains(row)), "an erased row is back: {rows:?}");
        let there: HashSet<&u64> = rows.iter().collect();
        for (record, at) in (1..=sealed).zip(&self.appended_at) {
            let has_expired = now.saturating_sub(*at) >= self.age_max;
            assert!(
                there.contains(&record) || self.asked.contains(&record) || has_expired,
                "row {record} is lost: {rows:?}"
            );
        }
    }
}

/// Returns the numbers of the records in a table's file.
pub(super) fn records_in(file: Bytes) -> Vec<u64> {
    let mut records = Vec::new();
    for batch in ParquetRecordBatchReaderBuilder::try_new(file).unwrap().build().unwrap() {
        let batch = batch.unwrap();
        let column = batch.column_by_name("_record").or(batch.column_by_name("transid")).unwrap();
        records.extend(column.as_primitive::<Int64Type>().values().iter().map(|id| id.cast_unsigned()));
    }
    records
}
