//! Finds the keys whose latest record an erasure would remove, so that an older value becomes current.

use std::collections::HashMap;
use std::ops::Range;

use rtrans::TransId;
use sealer::{Dataset, Envelope, KeyedRow};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::error::Error;
use crate::stream::NamedStream;
use crate::task::blocking;

#[derive(Default)]
struct KeyState {
    is_latest_erased: bool,
    has_other_value: bool,
}

impl NamedStream {
    /// Counts the keys that would revert to an older value if `records` were erased. Reads no chunk of a stream that
    /// has never had a Kafka record.
    ///
    /// # Errors
    /// Those of the log and of the table's store.
    pub async fn keys_reverted_by(&self, mut records: Vec<u64>) -> Result<u64, Error> {
        if records.is_empty() {
            return Ok(0);
        }
        let table = self.snapshot().await?;
        let stream = self.clone();
        blocking(move || {
            records.sort_unstable();
            stream.count_reverted_keys(&table, &records)
        })
        .await
    }

    fn count_reverted_keys(&self, table: &Dataset, sorted_ids: &[u64]) -> Result<u64, Error> {
        let (Some(first), Some(last)) = (sorted_ids.first(), sorted_ids.last()) else { return Ok(0) };
        let is_chosen = |id: TransId| sorted_ids.binary_search(&id.get()).is_ok();
        let mut keys = HashMap::new();
        self.scan_keys(table, *first..last.saturating_add(1), &mut |row| {
            if is_chosen(row.id) {
                keys.insert(key_digest(row.key), KeyState::default());
            }
        })?;
        if keys.is_empty() {
            return Ok(0);
        }
        let already_erased = self.unreadable_records()?;
        self.scan_keys(table, 0..u64::MAX, &mut |row| {
            if !already_erased.is_erased(row.id)
                && let Some(key) = keys.get_mut(&key_digest(row.key))
            {
                key.is_latest_erased = is_chosen(row.id);
                if !key.is_latest_erased {
                    key.has_other_value = !row.is_tombstone;
                }
            }
        })?;
        Ok(keys.values().filter(|key| key.is_latest_erased && key.has_other_value).count() as u64)
    }

    /// Visits the keyed records among `ids` in order. A compacted topic's log takes precedence over its table, because
    /// its consumers also get the records whose rows have expired.
    fn scan_keys(
        &self,
        table: &Dataset,
        ids: Range<u64>,
        visit: &mut dyn FnMut(KeyedRow<'_>),
    ) -> Result<(), Error> {
        let store = self.state.table_store();
        if !self.is_compacted() {
            return Ok(table.scan_keys(&self.0.scratch, &store, ids, visit)?);
        }
        let log = self.reader()?;
        let first = TransId::new(ids.start).unwrap_or(TransId::FIRST).max(log.first_id());
        let end = TransId::new(ids.end).unwrap_or(TransId::FIRST).min(log.next_id());
        table.scan_keys(&self.0.scratch, &store, ids.start..ids.end.min(first.get()), visit)?;
        // Corrupt batches are skipped, because consumers cannot read them either.
        for batch in log.batches(first..end.max(first)).flatten() {
            for record in batch.records() {
                if let Some(Envelope { key: Some(key), decoded_key, value, .. }) =
                    Envelope::read(record.type_no, record.bytes)
                {
                    visit(KeyedRow::new(record.id, &Envelope::text_of(decoded_key.unwrap_or(key)), value));
                }
            }
        }
        Ok(())
    }
}

/// Identifies a key as a view of the latest rows does. Keys can be long, so only their digests are kept in memory.
fn key_digest(key: &str) -> [u8; 32] {
    // Kafka Connect's JSON converter sends the schema with each key, and that changes when a column is widened.
    if key.starts_with(r#"{"schema":"#)
        && let Ok(Value::Object(fields)) = serde_json::from_str(key)
        && let Some(payload) = fields.get("payload")
    {
        return Sha256::digest(payload.to_string()).into();
    }
    Sha256::digest(key).into()
}
