//! Recovers the records of a diverged log: the local log that was set aside when its stream was restored from the
//! journal.
//!
//! A server that acknowledges from its disk may have records that never reached the bucket, while its successor has
//! written other records under the same ids. Both sets are kept: the local records are appended again, with new ids.

use std::borrow::Cow;

use chunk_store::{ManifestChain, Origin};
use quantity::counted;
use rtrans::{AppendKey, Batch, Likeness, Reader, RecordRef, TransId, TypeNo};
use sealer::Stamp;
use sha2::{Digest, Sha256};

use crate::error::{Error, Superseded};
use crate::log::index_entry::IndexEntry;
use crate::log::journal_link::first_present;
use crate::metadata::name::SEALER;
use crate::stream::NamedStream;
use crate::stream::diverged_sources::DivergedSources;
use crate::stream::erasure_requests::ErasureRequest;

impl NamedStream {
    /// Appends the records that only the diverged log has, and carries over its metadata and erasures. Safe to retry
    /// after a crash, because each append has an idempotency key.
    ///
    /// Fails after it has appended what it can, if the diverged log may have further records. The caller then keeps it.
    pub(crate) fn recover_diverged_log(&self) -> Result<(), Error> {
        let state = &self.state;
        let (metadata, erasures, location) = state.node.dir.open_diverged::<ErasureRequest>(&state.table)?;
        state.merge_with_store()?;
        let merged = metadata
            .merge(Some(&state.metadata()))
            .filter(|merged| merged.id == state.metadata().id)
            .ok_or(Superseded::DivergedLog)?;
        state.update_metadata(|current, _| *current = merged)?;
        let old = location.open_reader()?;
        let log = self.log().writer()?;
        let diverged_at = first_diverged(&old, log.reader())?;
        let mut erased: Vec<u64> = erasures.iter().flat_map(ErasureRequest::record_ids).collect();
        erased.sort_unstable();
        let mut chain = ManifestChain::of(&state.table_store());
        chain.refresh()?;
        let sealer = TransId::after(old.consumer_status(SEALER)?.and_then(|sealer| sealer.position));
        // The sealer's position does not count against an empty table, which a restore of the store may have emptied.
        let unsealed = match chain.head() {
            Some(_) => Origin::of(&mut chain)?.first_unsealed(&old),
            None => Some(TransId::FIRST),
        };
        let mut has_lost_sealed = false;
        if let Some(lacking) = unsealed.map(|unsealed| unsealed.max(diverged_at))
            && lacking < old.first_id().min(sealer)
        {
            has_lost_sealed = true;
            let last = old.first_id().get() - 1;
            tracing::warn!(
                stream = state.name,
                "records {lacking} to {last} of this directory are in neither its log nor the table: they are \
                 lost, unless they were erased or had expired"
            );
        }
        let first = diverged_at.max(unsealed.unwrap_or(sealer)).max(old.first_id());
        let first_on_disk = first_present(&old, first);
        let mut incomplete = None;
        if first_on_disk > first {
            let last = first_on_disk.get() - 1;
            incomplete =
                Some(Error::data_dir(format!("its records {first} to {last} were only in the bucket")));
        } else if unsealed.is_none() && sealer > diverged_at.max(old.first_id()) {
            // The store may have been restored to a state before these records were sealed.
            incomplete = Some(Error::data_dir(format!(
                "its table cannot confirm that it has the records before {sealer}"
            )));
        }
        let keyed_appends = log.keyed_appends()?;
        let mut sources = DivergedSources::new(old.sources()?, &log.reader().sources()?, diverged_at);
        let mut count = 0;
        let mut end = None;
        for batch in old.batches(first_on_disk..old.next_id()) {
            let batch = match batch {
                Err(damage @ rtrans::Error::Corrupt(_)) => {
                    incomplete = Some(damage.into());
                    continue;
                }
                batch => batch?,
            };
            let key = recovery_key(&old, batch.first());
            if keyed_appends.iter().any(|append| append.key == key) {
                continue;
            }
            let mut records = Vec::new();
            for record in batch.records() {
                let is_kept = erased.binary_search(&record.id.get()).is_err();
                if sources.take(record.id, records.len()..records.len() + usize::from(is_kept)) && is_kept {
                    records.push(self.reassign_offset(record, &mut end)?);
                }
            }
            let mut copy = Batch::new().key(key);
            for (type_no, bytes) in &records {
                copy = copy.push(*type_no, bytes);
            }
            count += log.append_batch(&sources.add_progress(copy))?.count;
        }
        sources.finish(&log, incomplete.is_some() || has_lost_sealed)?;
        if count > 0 {
            let records = counted(count, "record");
            tracing::warn!(
                stream = state.name,
                "the journal lacked {records} of this directory, which were appended again with new record numbers"
            );
        }
        // Erasure requests of the diverged log may not have reached the journal either. They are repeated for the
        // records before the divergence, which have the same ids in both logs.
        erased.retain(|record| *record < diverged_at.get());
        state.erasures.add(erased, log.reader())?;
        incomplete.map_or(Ok(()), Err)
    }

    /// Gives a recovered record the next Kafka offset of its partition, because another record may have taken its
    /// original offset. `end` caches the next offsets between calls.
    fn reassign_offset<'r>(
        &self,
        record: RecordRef<'r>,
        end: &mut Option<IndexEntry>,
    ) -> Result<(TypeNo, Cow<'r, [u8]>), Error> {
        let Some(Stamp { partition, .. }) = Stamp::of(record.type_no, record.bytes) else {
            return Ok((record.type_no, record.bytes.into()));
        };
        let end = match end {
            Some(end) => end,
            none => {
                let topic = self.topic()?;
                none.insert(topic.entry_at(topic.ids().end)?)
            }
        };
        let stamp = end.next_stamp(partition);
        let mut bytes = record.bytes.to_vec();
        stamp.put_on(&mut bytes);
        end.set_offset(partition, stamp.count + 1);
        Ok((record.type_no, bytes.into()))
    }
}

/// Finds by binary search the first record of `old` that `new` does not have under the same id. Returns the very first
/// id if the logs share no record.
fn first_diverged(old: &Reader, new: &Reader) -> Result<TransId, Error> {
    let mut low = old.first_id().get();
    let mut high = old.next_id().min(new.next_id()).get();
    if low >= high {
        // The id ranges of the two logs do not overlap, so no record can be compared. Instead, the timeline (rollback
        // history) at the end of the lower range decides whether the logs share a history.
        if let Some(last) = TransId::new(high - 1)
            && new.look(old.place(last))? == Likeness::Same
        {
            return Ok(last.next());
        }
        return Ok(TransId::FIRST);
    }
    let first = low;
    while low < high
        && let Some(middle) = TransId::new(low.midpoint(high))
    {
        if new.look(old.place(middle))? == Likeness::Same {
            low = middle.get() + 1;
        } else {
            high = middle.get();
        }
    }
    match TransId::new(low) {
        Some(id) if low > first => Ok(id),
        _ => Ok(TransId::FIRST),
    }
}

fn recovery_key(old: &Reader, first: TransId) -> AppendKey {
    let digest = Sha256::digest(format!("stray {}", old.place(first)));
    AppendKey { key: digest.first_chunk().copied().unwrap_or_default(), digest: 0 }
}
