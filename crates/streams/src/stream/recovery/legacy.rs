//! Completes the recoveries that version 0.1.5 or an earlier one has left half done.
//!
//! Those versions let a log continue its table under other ids, and then replaced it with a renumbered copy.

use std::ops::Range;

use chunk_store::{ManifestChain, Origin, is_sealer};
use rtrans::{Log, Reader, TransId};
use sealer::{Continuation, continue_store};
use sha2::{Digest, Sha256};

use crate::error::Error;
use crate::id_set::IdSet;
use crate::log::damage::append_time;
use crate::stream::deletion::requests::ErasureRequest;
use crate::stream::recovery::history::{Prefix, TableHistory, sealer_position};
use crate::stream::{NamedStream, rows};

/// How many of a log's last sealed records must match their rows to show that both have the same ids.
const COMPARED: u64 = 4096;

impl NamedStream {
    /// If a renumbered copy has just replaced the log, adopts its erasures and offsets, and registers it in the store.
    /// Deletes a copy that has not.
    pub(super) fn finish_log_replacement(&self) -> Result<(), Error> {
        let NamedStream { state, output, .. } = self;
        let dir = &state.node.dir;
        let table = &state.table;
        let Some(erasures) = dir.replacement_erasures(table)? else { return dir.remove_next_log(table) };
        state.erasures.update(|requests| {
            *requests = erasures.into_iter().map(ErasureRequest::migrated).collect();
            Ok(())
        })?;
        for consumer in dir.consumers_with_offsets(table)? {
            if let Some(renumbered) = dir.offsets(table, &consumer)?.and_then(|stored| stored.renumbered) {
                dir.save_offsets(table, &consumer, Some(&renumbered))?;
            }
        }
        state.node.ownership.ensure_owner()?;
        state.merge_with_store()?;
        output.without_sealer(|| {
            let (plan, store, log) = output.plan_store_and_log()?;
            let mut chain = ManifestChain::of(&store);
            chain.refresh()?;
            Origin::of(&mut chain)?.ensure_complete()?;
            let mut continuation = Continuation::default();
            continuation.from = Some(sealer_position(&log)?.max(log.first_id()));
            // The ids before the copy's first record look as if they were trimmed before being sealed.
            continuation.accepts_loss = true;
            Ok::<_, Error>(continue_store(&plan, &log, &store, continuation)?)
        })?;
        dir.finish_log_replacement(table)
    }
}

impl TableHistory {
    /// Returns the table's id for a record that an earlier version has sealed, or was about to, under another id.
    pub(super) fn shifted(&self, prefix: Prefix, id: u64) -> Option<u64> {
        let is_shifted = prefix.is_source && prefix.unsealed != self.end && id >= prefix.end.get();
        is_shifted.then(|| (id + self.end.get()).saturating_sub(prefix.unsealed.get()))
    }

    /// Returns the first record before `end` that is sealed under another id, or else `end`.
    pub(super) fn first_with_other_id(&self, log: &Reader, end: TransId) -> Result<TransId, Error> {
        let first = log.first_id().get();
        if self.first_mismatch(log, end.get().saturating_sub(COMPARED).max(first)..end.get())?.is_none() {
            return Ok(end);
        }
        Ok(self.first_mismatch(log, first..end.get())?.unwrap_or(end))
    }

    /// Compares records with their rows by the microsecond of their append.
    fn first_mismatch(&self, log: &Reader, ids: Range<u64>) -> Result<Option<TransId>, Error> {
        for row in rows::records(self.chain.store(), ids) {
            let row = match row {
                Err(Error::Tables(sealer::Error::Damaged { .. })) => break,
                row => row?,
            };
            if !log.is_absent(row.id)
                && append_time(log, row.id).is_some_and(|at| Some(at) != row.appended_at)
            {
                return Ok(Some(row.id));
            }
        }
        Ok(None)
    }
}

/// Returns whether a request has the ids of the table, while its log has others.
pub(super) fn has_table_ids(request: &ErasureRequest, table: &TableHistory, prefix: Prefix) -> bool {
    request.timeline.is_none() && table.shifted(prefix, prefix.end.get()).is_some()
}

/// Moves the consumers of a log that had other ids than its table to the same sealed record again.
pub(super) fn move_shifted_consumers(
    old: &Reader,
    log: &Log,
    table: &TableHistory,
    prefix: Prefix,
) -> Result<(), Error> {
    for consumer in old.consumers()?.iter().filter(|consumer| !is_sealer(log.reader(), &consumer.name)) {
        if let Some(next) =
            table.shifted(prefix, TransId::after(consumer.position).min(prefix.unsealed).get())
        {
            log.reader().consumer(&consumer.name)?.reset(TransId::new(next.saturating_sub(1)))?;
        }
    }
    Ok(())
}

/// Skips the batches of a diverged log from `first` on that were appended again, each with a key made of its place.
/// Returns the record after them, and the ids of their copies.
pub(super) fn skip_recovered(old: &Reader, log: &Log, mut first: TransId) -> Result<(TransId, IdSet), Error> {
    let mut appends = log.keyed_appends()?;
    appends.retain(|append| append.key.digest == 0);
    let mut copies = IdSet::default();
    if appends.is_empty() {
        return Ok((first, copies));
    }
    for batch in old.batches(first..old.next_id()).flatten() {
        let digest = Sha256::digest(format!("stray {}", old.place(batch.first())));
        if let Some(append) = appends.iter().find(|append| digest.starts_with(&append.key.key)) {
            copies.insert_range(append.first.get()..append.first.get() + u64::from(append.count));
            first = batch.records().last().map_or(first, |last| last.id.next());
        }
    }
    Ok((first, copies))
}
