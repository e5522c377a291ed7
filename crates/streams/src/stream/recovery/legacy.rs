//! Completes the recoveries that version 0.1.5 or an earlier one has left half done.
//!
//! Those versions let a log continue its table under other ids, and then replaced it with a renumbered copy.

use chunk_store::{ManifestChain, Origin, is_sealer};
use rtrans::{Log, Reader, TransId};
use sealer::{Continuation, continue_store};
use sha2::{Digest, Sha256};

use crate::error::Error;
use crate::id_set::IdSet;
use crate::stream::NamedStream;
use crate::stream::deletion::requests::ErasureRequest;
use crate::stream::recovery::history::{Prefix, TableHistory, sealer_position};

impl NamedStream {
    /// If a renumbered copy has just replaced the log, adopts its erasures and offsets, and registers it in the store.
    /// Deletes a copy that has not.
    pub(super) fn finish_log_replacement(&self) -> Result<(), Error> {
        let NamedStream { state, output, .. } = self;
        let (dir, table) = (&state.node.dir, &state.table);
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
            Origin::of(&mut chain)?.expect_whole()?;
            let mut continuation = Continuation::default();
            continuation.from = Some(sealer_position(&log)?.max(log.first_id()));
            // The ids before the copy's first record look as if they were trimmed before being sealed.
            continuation.accepts_loss = true;
            Ok::<_, Error>(continue_store(&plan, &log, &store, continuation)?)
        })?;
        dir.finish_log_replacement(table)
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
