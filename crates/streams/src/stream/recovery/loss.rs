//! Recovery from data loss (`loghold stream accept-loss`): rebuilds lost chunks from the log where possible, and gives
//! up the rest.

use std::ops::RangeInclusive;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chunk_store::{ManifestChain, Origin, Store, is_given_up};
use rtrans::{Reader, TransId};
use sealer::Error::{Damaged, Halted};
use sealer::{
    Continuation, Halt, Loss, RepairMarker, TableRepair, abandon_pin, accept_loss, continue_store,
    skip_lost_numbers,
};

use crate::error::Error;
use crate::journal::Journal;
use crate::metadata::name::SEALER;
use crate::stream::NamedStream;
use crate::stream::recovery::history::TableHistory;
use crate::stream::recovery::lost_timeline::Evidence;
use crate::task::blocking;

/// The data that a stream has lost.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Losses {
    /// What is missing from the store.
    pub store: Loss,
    /// For each lost chunk, the number of rows that can be rebuilt from the log.
    pub rows_in_log: Vec<u64>,
    /// The corrupt records in the log whose loss has not been accepted yet.
    pub damaged: Vec<RangeInclusive<TransId>>,
    /// The journal objects with bytes of the log that are missing or damaged. Their records are among `damaged`.
    pub journal_objects: Vec<String>,
}

impl NamedStream {
    /// Scans the whole log and examines the store for lost data. Gives up nothing.
    ///
    /// # Errors
    /// Those of the log and the store.
    pub async fn losses(&self) -> Result<Losses, Error> {
        let stream = self.clone();
        blocking(move || stream.unless_removed(NamedStream::find_losses)).await
    }

    /// Fails if a repair of lost manifests is unfinished. Queries then miss records that only the log has.
    pub(crate) fn ensure_no_unfinished_repair(&self) -> Result<(), Error> {
        if RepairMarker::of(&self.state.table_store()).is_set()? {
            return Err(Error::Invalid(format!(
                "the repair of lost manifests is unfinished: run `loghold stream accept-loss {}` again",
                self.name()
            )));
        }
        Ok(())
    }

    fn find_losses(&self) -> Result<Losses, Error> {
        self.state.merge_with_store()?;
        let journal = self.state.node.journal.as_ref().map(Journal::remote_files);
        // Only a log that has all of its files can say which records are damaged.
        let _salvage = journal.map(|files| files.salvage(&self.state.table));
        let mut loss = self.loss_in_store()?;
        let (plan, store, log) = self.output.plan_store_and_log()?;
        if loss.broken_chain.is_none() && RepairMarker::of(&store).is_set()? {
            loss.broken_chain = Some("an interrupted repair has not sealed their records again".to_owned());
        }

        let mut rows_in_log = vec![0; loss.chunks.len()];
        if !loss.chunks.is_empty()
            && let Some(table_repair) = TableRepair::open(&plan, &log, &store)?
        {
            let erased = self.erased_in(&log)?;
            let table_repair = table_repair.without(&erased, self.unlisted_upto()?);
            rows_in_log = loss
                .chunks
                .iter()
                .map(|(chunk, _)| table_repair.rows_for(chunk))
                .collect::<Result<_, _>>()?;
        }
        let damaged = corrupt_ranges(&log, log.first_id())?;
        let journal_objects = journal.and_then(|files| files.lost_objects().remove(&self.state.table));
        Ok(Losses {
            store: loss,
            rows_in_log,
            damaged,
            journal_objects: journal_objects.into_iter().flatten().collect(),
        })
    }

    fn loss_in_store(&self) -> Result<Loss, Error> {
        let NamedStream { state, output, .. } = self;
        // Read the sealer's position before examining the store. In the other order, a chunk that is published in
        // between would put the position ahead of the manifests that were read, which looks like a loss.
        let sealed = self.reader()?.consumer_status(SEALER)?.and_then(|sealer| sealer.position);
        let mut loss = Loss::of(&state.table_store())?;
        if loss.broken_chain.is_some() || state.node.dir.has_unfinished_replacement(&state.table) {
            return Ok(loss);
        }

        loss.broken_chain = match output.refresh() {
            Err(
                error @ (Damaged { .. } | Halted(Halt::StoreBehind { .. } | Halt::TrimmedUnsealed { .. })),
            ) => {
                // Lost chunks also make reloading the table fail. Report a broken chain of manifests only if no chunk
                // is lost.
                loss.chunks.is_empty().then(|| error.to_string())
            }

            // Damage has destroyed the log's timeline, which `accept_loss` repairs.
            Err(Halted(Halt::LogDiffers { .. }))
                if self.compare_with_table().is_ok_and(|found| found != Some(Evidence::Differs)) =>
            {
                None
            }
            Err(Halted(Halt::LogDiffers { .. })) if loss.is_empty() => {
                state.alignment.ensure_no_failure(&state.name)?;
                let advice = "start the server once with --take-over, which keeps the records of both";
                return Err(Error::Invalid(format!(
                    "the log of {} does not continue its table: {advice}",
                    state.name
                )));
            }

            // Corruption in the log does not mean that the store has lost data. `find_losses` reports it separately, in
            // `Losses::damaged`.
            Err(sealer::Error::Log(rtrans::Error::Corrupt(_))) => None,
            Err(error) => return Err(error.into()),
            Ok(()) => {
                let unsealed = output.table_status().and_then(|table_status| table_status.first_unsealed);
                unsealed
                    .filter(|first| Some(*first) <= sealed)
                    .map(|first| format!("those from record {first} on are missing"))
            }
        };
        Ok(loss)
    }

    /// Repairs what the log can rebuild and gives up the rest, so that the table can be queried again. Returns what was
    /// lost, and how many rows of each chunk were recovered.
    pub(crate) fn accept_loss(&self) -> Result<Losses, Error> {
        let NamedStream { state, output, .. } = self;
        let alignment_guard = state.alignment.invalidate();
        let mut losses = self.find_losses()?;

        for ids in &losses.damaged {
            self.log().writer()?.give_up(*ids.start(), *ids.end())?;
        }
        state.erasures.invalidate_unreadable();
        if let Some(journal) = &state.node.journal {
            journal.accept_loss(&state.table);
        }

        if !state.node.dir.has_unfinished_replacement(&state.table)
            && let Err(error) = self.rejoin_table()
            && losses.store.is_empty()
        {
            // The rows of a store that has lost files may be unreadable, which must not prevent its repair.
            return Err(error);
        }

        if !losses.store.is_empty() {
            self.doubt_sources_of(&losses.store)?;
            state.invalidate_stored();
            losses.rows_in_log = output.without_sealer(|| self.repair_store(&losses.store))?;
            output.invalidate_tables();
            // A chunk file that was rebuilt from the log may have the same name as the damaged one, so evict the
            // table's files from the bucket cache.
            let _checked_by_the_cache = state.node.cache.evict(&state.metadata().folder(), Duration::MAX);
            state.node.cache.close_files();
        }
        drop(alignment_guard);

        output.wake();
        self.prepare_sealing()?;
        if !losses.store.is_empty() || output.refresh().is_err() {
            // The sealer applies the pins and drops that only lost chunks had, and redoes an interrupted rewrite.
            output.seal()?;
            output.refresh()?;
            let _aligned = self.lock_aligned()?;
            if state.erasures.ensure_no_row_reappeared().is_err() {
                self.erase_from_table()?;
            }
        }

        output.poll();
        if !losses.damaged.is_empty() {
            self.save_offset_index();
            if let Err(error) = self.move_groups_past_lost_records() {
                tracing::warn!(stream = state.name, %error, "the stream's Kafka groups will skip the lost records at \
                    their next commit");
            }
        }
        Ok(losses)
    }

    /// Marks the files whose rows may be among the lost ones, so that a resumed load does not take them for complete.
    /// Records that are still in the log are sealed again.
    fn doubt_sources_of(&self, loss: &Loss) -> Result<(), Error> {
        let log = self.log().writer()?;
        let Some(last_trimmed) = log.first_id().previous() else { return Ok(()) };
        if log.reader().sources()?.all().next().is_none() {
            return Ok(());
        }
        if loss.broken_chain.is_some() {
            return Ok(log.doubt_sources(TransId::FIRST, last_trimmed)?);
        }
        for (chunk, _) in &loss.chunks {
            if let Some(first) = TransId::new(chunk.first_transid).filter(|first| *first <= last_trimmed)
                && let Some(last) = TransId::new(chunk.last_transid)
            {
                log.doubt_sources(first, last.min(last_trimmed))?;
            }
        }
        Ok(())
    }

    fn repair_store(&self, loss: &Loss) -> Result<Vec<u64>, Error> {
        let NamedStream { state, output, .. } = self;
        let (plan, store, log) = output.plan_store_and_log()?;
        let clock = &state.node.clock;
        let erased = self.erased_in(&log)?;
        let unlisted_upto = self.unlisted_upto()?;
        let open_repair = || -> Result<_, Error> {
            let table_repair = TableRepair::open(&plan, &log, &store)?;
            Ok(table_repair.map(|table_repair| {
                table_repair.without(&erased, unlisted_upto).with_scratch(output.scratch())
            }))
        };

        match abandon_pin(&store, clock) {
            Ok(_) | Err(Damaged { .. }) => {}
            Err(error) => return Err(error.into()),
        }

        let mut recovered_rows = vec![0; loss.chunks.len()];
        if let Some(mut table_repair) = open_repair()? {
            // Abandoning an unfinished rewrite for a pin (a type override) may have changed which chunks are live, so
            // the lost chunks are listed again.
            for (chunk, _) in Loss::of(&store)?.chunks {
                let rows = table_repair.rebuild(&chunk)?;
                if let Some(index) = loss.chunks.iter().position(|(lost, _)| *lost == chunk)
                    && let Some(count) = recovered_rows.get_mut(index)
                {
                    *count = rows;
                }
            }
        }

        if loss.broken_chain.is_some() {
            RepairMarker::of(&store).set()?;
        }
        accept_loss(&store, clock)?;
        if loss.broken_chain.is_some() {
            self.warn_of_gaps(&log, &store)?;
        }
        // A renumbered copy of the log that is not registered in the store yet is left to the alignment.
        if !state.node.dir.has_unfinished_replacement(&state.table) {
            self.continue_after_loss()?;
        }
        // Seals the records that no chunk covers from the log again: those of lost manifests, and those of chunks that
        // could not be rebuilt without these manifests.
        if loss.broken_chain.is_some() {
            if let Some(mut table_repair) = open_repair()? {
                table_repair.fill_gaps()?;
            }
            RepairMarker::of(&store).clear()?;
        }
        Ok(recovered_rows)
    }

    /// Names the records that the log has lost or skipped, and that no chunk covers. Lost manifests may have had their rows.
    fn warn_of_gaps(&self, log: &Reader, store: &Store) -> Result<(), Error> {
        let mut chain = ManifestChain::of(store);
        chain.refresh()?;
        for (first, last) in log.gaps()? {
            let mut first = first.get();
            while first <= last.get() {
                let chunk = chain.live_from(first, 0);
                let end = chunk.map_or(u64::MAX, |chunk| chunk.first_transid).min(last.get() + 1);
                if first < end {
                    tracing::warn!(
                        stream = self.state.name,
                        "records {first} to {} are in neither the log nor the table: they are lost, unless they were erased \
                         or had expired",
                        end - 1
                    );
                }
                first = chunk.map_or(u64::MAX, |chunk| chunk.last_transid + 1);
            }
        }
        Ok(())
    }

    /// Lets the log continue the table after the loss of its newest manifests.
    fn continue_after_loss(&self) -> Result<(), Error> {
        let (plan, store, log) = self.output.plan_store_and_log()?;
        let mut chain = ManifestChain::of(&store);
        chain.refresh()?;
        Origin::of(&mut chain)?.forget_missing(&store)?;
        let mut continuation = Continuation::default();
        continuation.accepts_loss = true;
        // `rejoin_table` cannot compare a log with a table that has lost files, so it is compared here.
        if let Some(Evidence::Continues(next)) = self.compare_with_table()? {
            continuation.from = Some(next);
        } else if !TableHistory::read(&store)?.prefix_of(&log)?.is_some_and(|prefix| prefix.is_source) {
            self.state.alignment.may_join.store(true, Ordering::Relaxed);
            return Ok(());
        }
        let continued = continue_store(&plan, &log, &store, continuation)?;
        if continued.lost.is_some_and(|(first, _)| first == continued.first_in_store) {
            skip_lost_numbers(&plan, &log, &store, &self.state.node.clock)?;
        }
        Ok(())
    }

    /// Returns the sorted ids of the log's records that must get no row.
    fn erased_in(&self, log: &Reader) -> Result<Vec<u64>, Error> {
        let erased = self.state.erasures.pending()?.union(&self.state.deletions().erased);
        Ok(erased.within(log.first_id().get()..u64::MAX).iter().collect())
    }
}

/// Returns the corrupt records from `from` on that have not been given up.
pub(super) fn corrupt_ranges(log: &Reader, from: TransId) -> Result<Vec<RangeInclusive<TransId>>, Error> {
    let end = log.next_id();
    let mut damaged = Vec::new();
    // Each error must begin at the position before it, and not after a skip.
    let mut batches = log.batches(from..end).in_passing().reporting_skips();
    while let Some(first) = batches.position()
        && let Some(batch) = batches.next()
    {
        match batch {
            Ok(_) | Err(rtrans::Error::Trimmed { .. }) => {}
            Err(rtrans::Error::Corrupt(_)) => {
                let last = batches.position().unwrap_or(end).min(end).previous().unwrap_or(first).max(first);
                if !is_given_up(log, first..=last) {
                    damaged.push(first..=last);
                }
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(damaged)
}
