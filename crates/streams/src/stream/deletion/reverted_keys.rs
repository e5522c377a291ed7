//! Finds the keys for which an erasure makes an older record current.

use std::collections::HashMap;

use rtrans::TransId;
use sealer::Envelope;
use sha2::{Digest, Sha256};

use crate::error::Error;
use crate::id_set::IdSet;
use crate::stream::NamedStream;

impl NamedStream {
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
        let already_erased = self.unreadable_records()?;
        let chosen: IdSet = records.iter().copied().collect();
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
            for record in batch.records().filter(|record| !already_erased.is_erased(record.id)) {
                let Some(Envelope { key: Some(key), value, .. }) =
                    Envelope::read(record.type_no, record.bytes)
                else {
                    continue;
                };
                let Some(key) = keys.get_mut(&Sha256::digest(key)) else { continue };
                key.is_latest_erased = chosen.contains(record.id.get());
                if !key.is_latest_erased {
                    key.has_other_value = value.is_some();
                }
            }
        }
        Ok(keys.values().filter(|key| key.is_latest_erased && key.has_other_value).count() as u64)
    }
}
