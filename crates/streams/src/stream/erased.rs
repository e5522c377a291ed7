//! The erased records that are still physically in a log. Every reader skips them, so they are unreadable even before
//! their bytes are deleted.

use std::collections::HashMap;
use std::sync::Arc;

use chunk_store::ManifestChain;
use rtrans::TransId;
use sealer::Envelope;
use sha2::{Digest, Sha256};

use crate::error::Error;
use crate::stream::{NamedStream, refill};

/// A snapshot of the ids of erased records. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct ErasedRecords(Arc<[u64]>);

impl ErasedRecords {
    fn new(mut ids: Vec<u64>) -> ErasedRecords {
        ids.sort_unstable();
        ids.dedup();
        ErasedRecords(ids.into())
    }

    /// Returns whether readers must skip this record.
    pub fn contains(&self, id: TransId) -> bool {
        self.0.binary_search(&id.get()).is_ok()
    }
}

impl NamedStream {
    /// Returns the erased records that are still in the log. The result is cached until the erasures change.
    pub(super) fn erased_in_log(&self) -> Result<ErasedRecords, Error> {
        let state = &self.state;
        let slot = state.erasures.erased_cache();
        if let Some(cached) = slot.get() {
            return Ok(ErasedRecords(Arc::clone(cached)));
        }
        let erased = state.erasures.erased_ids_in_current_log()?;
        let mut ids = erased.ids;
        if erased.unknown_upto > 0 {
            ids.extend(self.ids_without_rows(erased.unknown_upto)?);
        }
        Ok(ErasedRecords(Arc::clone(slot.get_or_init(|| ErasedRecords::new(ids).0))))
    }

    /// Returns the sealed record ids up to `last` that have no row in the table. This recovers the erased ids for a
    /// data directory that was restored from a backup older than the erasure.
    fn ids_without_rows(&self, last: u64) -> Result<Vec<u64>, Error> {
        let store = self.state.table_store();
        let first = self.reader()?.first_id().get();
        let mut chain = ManifestChain::of(&store);
        chain.refresh()?;
        let mut missing = Vec::new();
        for chunk in chain.live().into_iter().filter(|chunk| !refill::has_all_records(chunk)) {
            let mut unchecked = chunk.first_transid.max(first)..chunk.last_transid.min(last) + 1;
            if unchecked.is_empty() {
                continue;
            }
            for record in refill::records(&store, unchecked.clone()) {
                let id = record?.id.get();
                missing.extend(unchecked.start..id);
                unchecked.start = id + 1;
            }
            missing.extend(unchecked);
        }
        Ok(missing)
    }

    /// Counts the keys of a compacted topic that would revert to an older value if `records` were erased.
    ///
    /// # Errors
    /// Those of the log.
    pub fn keys_reverted_by(&self, records: &[u64]) -> Result<u64, Error> {
        #[derive(Default)]
        struct Key {
            is_latest_erased: bool,
            has_other_value: bool,
        }

        if !self.is_compacted() || records.is_empty() {
            return Ok(0);
        }
        let log = self.reader()?;
        let already_erased = self.erased_records()?;
        let chosen = ErasedRecords::new(records.to_vec());
        // Only the digests of record keys are kept in memory, because keys can be long.
        let mut keys = HashMap::new();
        for id in records.iter().filter_map(|id| TransId::new(*id)) {
            if let Ok(Some(record)) = log.read(id)
                && let Some(Envelope { key: Some(key), .. }) = Envelope::read(record.type_no, &record.bytes)
            {
                keys.insert(Sha256::digest(key), Key::default());
            }
        }
        // The scan for each key's latest value skips corrupt batches, because consumers cannot read them either.
        for batch in log.batches(log.first_id()..log.next_id()).flatten() {
            for record in batch.records().filter(|record| !already_erased.contains(record.id)) {
                let Some(Envelope { key: Some(key), value, .. }) =
                    Envelope::read(record.type_no, record.bytes)
                else {
                    continue;
                };
                let Some(key) = keys.get_mut(&Sha256::digest(key)) else { continue };
                key.is_latest_erased = chosen.contains(record.id);
                if !key.is_latest_erased {
                    key.has_other_value = value.is_some();
                }
            }
        }
        Ok(keys.values().filter(|key| key.is_latest_erased && key.has_other_value).count() as u64)
    }
}
