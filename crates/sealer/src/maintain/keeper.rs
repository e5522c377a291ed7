//! `Keeper`: the compactor. It runs a store's compaction, retention, erasure and garbage collection.
//!
//! Files are deleted by *epochs*. The keeper starts an epoch by publishing a *mark*, a special manifest that also drops
//! the expired chunks. Every file that is obsolete at that moment is deleted after a grace period, so that running
//! queries can finish. That deletion is a *sweep*. An unfinished pin (a type override) blocks new epochs and
//! compaction.
//!
//! A chunk is *live* until it is replaced or expires. *Erasure* deletes the rows of given records, by rewriting their
//! chunks.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use chunk_store::{Error, Manifest, ManifestChain, Origin, Store, Summary};
use host::Clock;

use crate::files::scratch::Scratch;
use crate::files::stored_shape::{generation, is_pin_under_way};
use crate::maintain::append_times::AppendTimes;
use crate::maintain::expiry::{Expirer, rows_beyond};
use crate::maintain::grace_periods::GracePeriods;
use crate::maintain::indexing::next_to_index;
use crate::maintain::limits::{Limits, RETENTION_DIVISOR};
use crate::maintain::repair_marker::RepairMarker;
use crate::maintain::rewrite::{Exclude, RewriteOutcome, Run, are_mergeable, rows_in};
use crate::maintain::tiers::{ChunkInfo, LAST_TIER, Merge, next_merge};
use crate::plan::Plan;
use crate::plan::upkeep::Upkeep;
use crate::seal::pinning::{abandon, revert_pin};
use crate::seal::publishing::RACES_MAX;
use crate::seal::resume_point::ensure_same_dataset;
use crate::sharing::{SharedChain, Sharing};

/// The largest total size of the chunks in one merge.
const CHUNK_BYTES_MAX: u64 = 128 << 20;

/// The shortest and the longest time between two epochs. No epoch starts unless manifests were added or chunks have
/// expired.
const EPOCH_INTERVAL_MIN: Duration = Duration::from_secs(1);
const EPOCH_INTERVAL_MAX: Duration = Duration::from_hours(1);

/// An epoch ends early when it has this many manifests, because a new reader has to request each of them.
const MANIFESTS_MAX: u64 = 256;

/// How often the keeper checks whether a pin has finished.
const PIN_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The keeper undoes a pin that has made no progress for this long.
const PIN_STALL_MAX: Duration = Duration::from_mins(30);

/// The compactor of a store, which also runs retention, erasure and garbage collection. Sealers, readers and other
/// keepers may run concurrently, and it may be killed at any moment.
///
/// The first step converts the store to the format with epochs, which versions without that format reject. The methods
/// wait for the store, and block the thread.
#[derive(Debug)]
#[doc(alias("compactor", "compaction", "retention"))]
pub struct Keeper {
    plan: Plan,
    upkeep: Upkeep,
    chain: ManifestChain,
    sharing: Sharing,
    clock: Clock,
    scratch: Scratch,
    /// Whether the store was verified to have the plan's dataset and all its manifests.
    is_checked: bool,
    grace_periods: GracePeriods,
    expirer: Expirer,
    /// When retention last ran, on the monotonic clock. `None` if it is due now.
    retention_ran_at: Option<Duration>,
    append_times: AppendTimes,
    /// The first records of the chunks in which a column has another type than in the previous chunk. No merge
    /// crosses them.
    type_change_starts: HashSet<u64>,
    pin_progress: Option<PinProgress>,
    /// By chunk id, the records of an unfinished erasure that the chunk is known not to contain. A retry skips those
    /// chunks, so that the erasure finishes even on a store that fails now and then.
    confirmed_erased: HashMap<String, Vec<u64>>,
    /// How many bytes merges and erasures may still write.
    write_budget: u64,
    /// The size of the rewrite that did not fit into the budget.
    deferred_bytes: Option<u64>,
}

/// The last observed progress of an unfinished pin.
#[derive(Clone, Copy, Debug)]
struct PinProgress {
    /// The sequence number of the last chunk that the pin has rewritten.
    sequence: Option<u64>,
    /// When that chunk was first seen, on the monotonic clock.
    seen_at: Duration,
}

/// The result of a [`Keeper::step`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Kept {
    /// The chunk that a merge has produced.
    pub merged: Option<Manifest>,
    /// How many rows have expired.
    pub expired: u64,
    /// Whether garbage collection has deleted the obsolete files of an epoch.
    pub has_swept: bool,
    /// When the next step is due. `None` if there is nothing to do until a chunk is sealed.
    pub next_in: Option<Duration>,
}

/// The result of an erasure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Erased {
    /// The number of rows that this call has removed from the tables.
    pub rows: u64,
    /// The files with these rows are deleted when the grace period of this epoch ends.
    pub epoch: u64,
}

impl Keeper {
    /// Returns the keeper of a plan's store. Nothing is read yet.
    pub fn new(plan: Plan, upkeep: Upkeep, store: &Store, clock: &Clock) -> Keeper {
        let mut grace_periods = GracePeriods::default();
        grace_periods.publisher.configure(&upkeep);
        Keeper {
            plan,
            upkeep,
            chain: ManifestChain::of(store),
            sharing: Sharing::default(),
            clock: clock.clone(),
            scratch: Scratch::default(),
            is_checked: false,
            grace_periods,
            expirer: Expirer::default(),
            retention_ran_at: None,
            append_times: AppendTimes::default(),
            type_change_starts: HashSet::new(),
            pin_progress: None,
            confirmed_erased: HashMap::new(),
            write_budget: u64::MAX,
            deferred_bytes: None,
        }
    }

    /// Reserves memory from `scratch`. A large merged file of a table with an inferred schema spills to its disk.
    #[must_use]
    pub fn with_scratch(self, scratch: &Scratch) -> Keeper {
        Keeper { scratch: scratch.clone(), ..self }
    }

    /// Shares its manifests with the other users of `shared`, and learns of theirs there. See [`Keeper::skip_step`].
    #[must_use]
    pub fn sharing(self, shared: &SharedChain) -> Keeper {
        Keeper { sharing: Sharing::new(shared), ..self }
    }

    /// Changes the grace period and the retention limits.
    pub fn configure(&mut self, upkeep: &Upkeep) {
        if self.upkeep != *upkeep {
            self.upkeep = upkeep.clone();
            self.grace_periods.publisher.configure(upkeep);
            self.retention_ran_at = None;
        }
    }

    /// Lets merges and erasures write about this many more bytes. By default there is no limit.
    ///
    /// A merge that does not fit is left for a later step. An erasure fails before the first chunk that does not fit,
    /// and its next call continues there.
    pub fn limit_writes(&mut self, bytes: u64) {
        self.write_budget = bytes;
        self.deferred_bytes = None;
    }

    /// Returns the size of the rewrite that the last [limit](Keeper::limit_writes) has stopped, if any.
    pub fn deferred_bytes(&self) -> Option<u64> {
        self.deferred_bytes
    }

    /// Deletes the replaced and expired files without waiting for the grace period. Queries that are reading them fail.
    ///
    /// # Errors
    /// Those of [`Keeper::step`].
    pub fn delete_dead_files(&mut self) -> Result<(), Error> {
        self.with_fresh_chain(|keeper| {
            // If manifests follow the last mark, a new epoch is needed to cover the files that they have made obsolete.
            if keeper.chain.next_sequence() - 1 > keeper.chain.mark() {
                keeper.begin_epoch(&[])?;
            }
            keeper.grace_periods.start_current(&mut keeper.chain, &keeper.clock, Duration::ZERO)?;
            keeper.grace_periods.sweep(&keeper.chain, &keeper.clock, Duration::ZERO).map(drop)
        })
    }

    /// Runs the maintenance that is due, with one merge at most. Garbage collection, retention and compaction are
    /// each attempted, even if another of them fails.
    ///
    /// # Errors
    /// [`Error::Damaged`] when a part of the store is missing or damaged; [`Error::Store`]. After any error the step
    /// can be repeated.
    pub fn step(&mut self) -> Result<Kept, Error> {
        self.with_fresh_chain(Keeper::try_step)
    }

    /// Skips a step, and its requests to the store, if the [`SharedChain`] shows that nothing is due. Returns the
    /// result that the step would have had. If this returns `None`, call [`Keeper::step`]. Never writes to the store,
    /// and reads at most whether its Iceberg tables are turned on.
    pub fn skip_step(&mut self) -> Option<Kept> {
        let is_idle = self.is_checked
            && self.sharing.catch_up(&mut self.chain)
            && self.grace_periods.has_started(self.chain.epoch())
            && self.pin_progress.is_none()
            && !is_pin_under_way(&self.chain)
            && matches!(self.due_merge(), Ok(None));
        if is_idle {
            self.grace_periods.publisher.skip_if_off(&self.chain, &self.clock);
        }
        let next_at = self
            .next_epoch_at()
            .into_iter()
            .chain(self.grace_periods.deadline_of(0, self.upkeep.grace))
            .chain(self.iceberg_due_at())
            .min();
        let next_in = next_at.map(|due_at| due_at.saturating_sub(self.clock.monotonic()));
        (is_idle && next_in != Some(Duration::ZERO)).then(|| Kept { next_in, ..Kept::default() })
    }

    /// Deletes the rows of sealed records from all tables, and starts an epoch. `records` must be sorted.
    ///
    /// # Errors
    /// [`Error::Plan`] if a record is not sealed; those of [`Keeper::step`]. The call can be repeated.
    pub fn erase(&mut self, records: &[u64]) -> Result<Erased, Error> {
        self.with_fresh_chain(|keeper| keeper.try_erase(records))
    }

    /// Brings the store's [Iceberg tables](crate::write_iceberg) up to date now, if they are turned on. Otherwise
    /// [`Keeper::step`] does that within a minute of a change.
    ///
    /// # Errors
    /// Those of [`Keeper::step`].
    pub fn publish_iceberg(&mut self) -> Result<(), Error> {
        self.with_fresh_chain(|keeper| {
            keeper.grace_periods.publisher.publish(&keeper.chain, &keeper.clock).map(drop)
        })
    }

    /// Returns whether [`Keeper::publish_iceberg`] may have work, as far as the [`SharedChain`] shows. Makes no request.
    pub fn has_unpublished_changes(&mut self) -> bool {
        !self.sharing.catch_up(&mut self.chain) || self.iceberg_due_at().is_some()
    }

    /// Rewrites the first chunk after the record `after` that lacks the n-gram filter for searches. Chunks from
    /// before version 0.1.6 have none. Returns the new chunk, or `None` if no such chunk is left.
    ///
    /// # Errors
    /// Those of [`Keeper::step`]. The call can be repeated.
    pub fn index_next(&mut self, after: u64) -> Result<Option<Manifest>, Error> {
        self.with_fresh_chain(|keeper| keeper.try_index_next(after))
    }

    /// Returns how many sealed rows exceed the retention limits of `upkeep` now, and changes nothing. All rows of a
    /// chunk count if its first row is too old.
    ///
    /// # Errors
    /// Those of [`Keeper::step`].
    pub fn rows_beyond(&mut self, upkeep: &Upkeep) -> Result<u64, Error> {
        self.with_fresh_chain(|keeper| {
            rows_beyond(&keeper.chain, upkeep, &keeper.clock, &mut keeper.append_times)
        })
    }

    /// Returns the time until the files that were obsolete at the start of `epoch` are deleted. `None` once they are.
    pub fn files_stay_for(&self, epoch: u64) -> Option<Duration> {
        let time_until = |end: Duration| end.saturating_sub(self.clock.monotonic());
        (self.grace_periods.swept_epoch < epoch).then(|| {
            self.grace_periods.deadline_of(epoch, self.upkeep.grace).map_or(self.upkeep.grace, time_until)
        })
    }

    /// Returns the [version](crate::Dataset::version) of the store, as far as the keeper has read it.
    pub fn version(&self) -> u64 {
        self.chain.next_sequence()
    }

    /// Reads the store, and returns the number of its last sealed record, or 0.
    ///
    /// # Errors
    /// Those of [`Keeper::step`].
    pub fn last_sealed(&mut self) -> Result<u64, Error> {
        self.with_fresh_chain(|keeper| Ok(keeper.chain.head().map_or(0, |head| head.last_transid)))
    }

    /// Returns how far the wall clock has jumped ahead, if retention therefore keeps rows that are too old by that
    /// clock. See [`accept_clock`](crate::accept_clock).
    pub fn expires_late_by(&self) -> Option<Duration> {
        self.expirer.late_by
    }

    /// Refreshes the chain, and runs `work`. If the store turns out to be damaged or replaced, resets all cached state.
    fn with_fresh_chain<T>(
        &mut self,
        work: impl FnOnce(&mut Keeper) -> Result<T, Error>,
    ) -> Result<T, Error> {
        // Always read the store, even if the shared chain is current, because the work may delete files.
        self.sharing.begin(&mut self.chain);
        let result = self.catch_up().and_then(|()| work(self));
        self.sharing.finish(&self.chain, result.is_ok());

        if matches!(result, Err(Error::Damaged { .. })) && !self.chain.is_intact().unwrap_or(true) {
            let fresh_keeper =
                Keeper::new(self.plan.clone(), self.upkeep.clone(), self.chain.store(), &self.clock);
            let sharing = std::mem::take(&mut self.sharing);
            *self = Keeper {
                sharing,
                scratch: self.scratch.clone(),
                write_budget: self.write_budget,
                ..fresh_keeper
            };
        }
        result
    }

    fn catch_up(&mut self) -> Result<(), Error> {
        self.chain.refresh()?;
        if !self.is_checked && self.chain.last().is_some() {
            ensure_same_dataset(&self.plan, &self.chain)?;
            // Stop if manifests are missing, because a new manifest would take the sequence number of a lost one.
            Origin::of(&mut self.chain)?.ensure_complete()?;
            self.is_checked = true;
        }
        Ok(())
    }

    fn try_step(&mut self) -> Result<Kept, Error> {
        let mut kept = Kept::default();
        let grace = self.upkeep.grace;
        // An empty store is not checked yet, and needs no maintenance.
        if !self.is_checked {
            return Ok(kept);
        }

        self.grace_periods.start_current(&mut self.chain, &self.clock, grace)?;
        // The next errors are propagated late, so that one failing kind of work does not block the others.
        let sweep_result = self.grace_periods.sweep(&self.chain, &self.clock, grace);

        let mut next_at = Some(self.clock.monotonic() + PIN_POLL_INTERVAL);
        let mut merge_result = Ok(None);
        if !self.waits_for_pin()? {
            let retention_result = self.end_epoch_if_due();
            merge_result = self.merge();
            kept.expired = retention_result?;
            next_at = self.next_epoch_at();
            if let Ok(Some(merged)) = &mut merge_result {
                kept.merged = merged.take();
                next_at = Some(Duration::ZERO);
            }
        }

        let mut publish_result = Ok(false);
        if self.iceberg_due_at().is_some_and(|due_at| due_at <= self.clock.monotonic()) {
            publish_result = self.grace_periods.publisher.publish(&self.chain, &self.clock);
        }
        merge_result?;
        // An error would delay the next merge. The step after the last one meets it again.
        if kept.merged.is_some() && self.grace_periods.publisher.is_failing() {
            return Ok(Kept { next_in: Some(Duration::ZERO), ..kept });
        }
        publish_result?;

        let next_at = next_at
            .into_iter()
            .chain(self.grace_periods.deadline_of(0, grace))
            .chain(self.iceberg_due_at())
            .min();
        Ok(Kept {
            has_swept: sweep_result?,
            next_in: next_at.map(|due_at| due_at.saturating_sub(self.clock.monotonic())),
            ..kept
        })
    }

    fn iceberg_due_at(&self) -> Option<Duration> {
        self.grace_periods.publisher.due_at(&self.chain)
    }

    /// Returns whether a pin is in progress. Undoes a pin that has stalled, because it would block maintenance forever.
    fn waits_for_pin(&mut self) -> Result<bool, Error> {
        let now = self.clock.monotonic();
        let previous = self.pin_progress.take();
        if !is_pin_under_way(&self.chain) {
            return Ok(false);
        }

        // A pin writes its chunks in the highest generation, so the newest of those shows its progress.
        let last_rewritten =
            self.chain.live().into_iter().map(|chunk| (generation(chunk), chunk.sequence)).max();
        let sequence = last_rewritten.map(|(_, sequence)| sequence);
        let progress = match previous {
            Some(previous) if previous.sequence == sequence => previous,
            _ => PinProgress { sequence, seen_at: now },
        };
        self.pin_progress = Some(progress);

        if now.saturating_sub(progress.seen_at) >= PIN_STALL_MAX && !abandon(&mut self.chain, &self.clock)? {
            revert_pin(&self.plan, &mut self.chain, &self.scratch)?;
        }
        Ok(is_pin_under_way(&self.chain))
    }

    /// Returns the time between two epochs: the grace period, or a tenth of the retention age if that is shorter.
    fn epoch_interval(&self) -> Duration {
        let age_fraction = self.upkeep.age_max().map_or(Duration::MAX, |age| age / RETENTION_DIVISOR);
        self.upkeep.grace.min(age_fraction).clamp(EPOCH_INTERVAL_MIN, EPOCH_INTERVAL_MAX)
    }

    /// Returns when the next epoch may be due, on the monotonic clock: either to apply retention, or because
    /// manifests were added.
    fn next_epoch_at(&self) -> Option<Duration> {
        let retention_due_at = match self.retention_ran_at {
            Some(ran_at) => {
                self.expirer.next_check_at.map(|check_at| check_at.max(ran_at + self.epoch_interval()))
            }
            None => Some(Duration::ZERO),
        };
        // The number of manifests since the last mark decides.
        let manifests_due_at = match self.chain.next_sequence() - 1 - self.chain.mark() {
            0 => None,
            MANIFESTS_MAX.. => Some(Duration::ZERO),
            _ => Some(self.grace_periods.reaches(self.epoch_interval())),
        };
        retention_due_at.into_iter().chain(manifests_due_at).min()
    }

    /// Applies retention and starts a new epoch, if that is due. Returns the number of expired rows.
    fn end_epoch_if_due(&mut self) -> Result<u64, Error> {
        let now = self.clock.monotonic();
        if self.next_epoch_at().is_none_or(|due_at| due_at > now) {
            return Ok(0);
        }

        let expired_count =
            self.expirer.count(&self.chain, &self.upkeep, &self.clock, &mut self.append_times)?;
        let mut expired: Vec<Manifest> = self.chain.live().into_iter().take(expired_count).cloned().collect();
        let mut rows = 0;
        // The last chunk carries the table's schema, so it is emptied instead of dropped.
        if let Some(last) = expired.pop_if(|chunk| Some(&*chunk) == self.chain.last_live()) {
            rows += self.rewrite(last, Exclude::Everything)?.unwrap_or(0);
        }

        let has_new_manifests = self.chain.next_sequence() - 1 > self.chain.mark();
        if !expired.is_empty() || has_new_manifests {
            rows += self.begin_epoch(&expired)?.unwrap_or(0);
        }
        self.retention_ran_at = Some(now);
        Ok(rows)
    }

    /// Starts a new epoch that drops those of the `expired` chunks that are still live. If there is nothing to drop,
    /// an epoch that another writer has just started is enough. Returns the number of dropped rows, or `None` if a
    /// pin is in progress.
    fn begin_epoch(&mut self, expired: &[Manifest]) -> Result<Option<u64>, Error> {
        // The epoch makes the chain forget changes. After a failure here, only the history of the Iceberg tables is lost.
        let _repeated = self.grace_periods.publisher.publish(&self.chain, &self.clock);
        let epoch_before = self.chain.epoch();
        for _ in 0..RACES_MAX {
            if is_pin_under_way(&self.chain) {
                return Ok(None);
            }
            let drops: Vec<&Manifest> = expired.iter().filter(|chunk| self.chain.is_live(chunk)).collect();
            if (drops.is_empty() && self.chain.epoch() > epoch_before)
                || self
                    .chain
                    .begin_epoch(drops.iter().map(|chunk| chunk.chunk.clone()).collect(), &self.clock)?
            {
                self.append_times.forget_dead(&self.chain);
                self.grace_periods.start_current(&mut self.chain, &self.clock, self.upkeep.grace)?;
                return Ok(Some(rows_in(drops)));
            }
        }
        Err(too_many_conflicts("starting an epoch"))
    }

    /// Returns the merge that the compaction policy selects, if any.
    fn due_merge(&mut self) -> Result<Option<Merge>, Error> {
        let limits = Limits::of(&self.upkeep).at_most(CHUNK_BYTES_MAX);
        let chain = &self.chain;
        let finished = chain.live_chunks().take_while(|chunk| chunk.tier() >= LAST_TIER).count();

        // The iterator is lazy, because append times may cost a request. An error ends it early.
        let mut failure = None;
        let mut previous = None;
        let chunks = chain.live_chunks().skip(finished).map_while(|chunk| {
            let predecessor = previous.replace(chunk);
            let times =
                if limits.span_ms_max < u64::MAX { self.append_times.of(chain, chunk) } else { Ok(None) };
            Some(ChunkInfo {
                bytes: chunk.bytes(),
                tier: chunk.tier(),
                appended_ms: times.map_err(|error| failure = Some(error)).ok()?.unwrap_or([0; 2]),
                can_join_previous: predecessor.is_some_and(|predecessor| are_mergeable(predecessor, chunk))
                    && !self.type_change_starts.contains(&chunk.first_transid),
            })
        });

        let merge = next_merge(chunks, limits);
        match failure {
            Some(error) => Err(error),
            // Before the first epoch, manifests cannot store the tier of the result.
            None if chain.epoch() == 0 => Ok(None),
            None => Ok(merge.map(|merge| Merge {
                indices: merge.indices.start + finished..merge.indices.end + finished,
                ..merge
            })),
        }
    }

    /// Runs the next merge. Returns `None` if none is due or it exceeds the write budget, and `Some(None)` if it was
    /// abandoned because of a type change or a conflict with another writer.
    #[expect(
        clippy::option_option,
        reason = "the two mean different things, and one caller takes them apart"
    )]
    fn merge(&mut self) -> Result<Option<Option<Manifest>>, Error> {
        // Checked even if no merge is due, because nothing else reports an interrupted repair.
        RepairMarker::of(self.chain.store()).ensure_mergeable(&self.chain.live())?;
        let Some(merge) = self.due_merge()? else { return Ok(None) };
        let live = self.chain.live();
        let chunks: Vec<_> =
            live.into_iter().take(merge.indices.end).skip(merge.indices.start).cloned().collect();
        if !self.take_from_budget(chunks.iter().map(Manifest::bytes).sum()) {
            return Ok(None);
        }

        let mut runs = Run::split(&self.chain, chunks)?;
        // Several runs mean that a column changes its type. Remember where, so that the next merge stops there.
        let [run] = runs.as_mut_slice() else {
            self.type_change_starts
                .extend(runs.iter().skip(1).filter_map(|run| Some(run.chunks.first()?.first_transid)));
            return Ok(Some(None));
        };

        let mut is_final = merge.is_final;
        run.limits_footer_size = true;
        loop {
            let summary = self.append_times.merged_summary(&self.chain, &run.chunks)?;
            let summary = summary
                .map(|summary| Summary { tier: if is_final { LAST_TIER } else { summary.tier }, ..summary });
            match run.rewrite(&self.plan, &self.scratch, &mut self.chain, Exclude::Nothing, summary)? {
                RewriteOutcome::Published(merged) => return Ok(Some(Some(*merged))),
                RewriteOutcome::Unchanged | RewriteOutcome::Conflict => return Ok(Some(None)),
                RewriteOutcome::FooterFull(fitting_chunks) => {
                    // The Parquet footer would get too large. Merge only the chunks that fit, into the last tier.
                    run.chunks.truncate(fitting_chunks);
                    is_final = true;
                }
            }
        }
    }

    fn try_erase(&mut self, records: &[u64]) -> Result<Erased, Error> {
        let last_sealed = self.chain.head().map_or(0, |head| head.last_transid);
        if let Some(last) = records.last().filter(|last| **last > last_sealed) {
            return Err(Error::plan("records", format!("record {last} is not sealed")));
        }

        let mut remaining_records = records;
        let mut rows = 0;
        let mut races = 0;
        while let Some(chunk) =
            remaining_records.first().and_then(|first| self.chain.live_from(*first, 0)).cloned()
        {
            let (chunk_records, later_records) = remaining_records
                .split_at(remaining_records.partition_point(|record| *record <= chunk.last_transid));
            let is_erased = self
                .confirmed_erased
                .get(&chunk.chunk)
                .is_some_and(|confirmed_records| confirmed_records == chunk_records);
            let needs_rewrite = chunk_records.last() >= Some(&chunk.first_transid) && !is_erased;
            let erased_rows = if needs_rewrite {
                self.ensure_budget_for(&chunk)?;
                self.rewrite(chunk, Exclude::Records(chunk_records))?
            } else {
                Some(0)
            };
            match erased_rows {
                Some(erased_rows) => {
                    remaining_records = later_records;
                    rows += erased_rows;
                }
                None if races == RACES_MAX => return Err(too_many_conflicts("erasing rows")),
                None => races += 1,
            }
        }

        let what = "a pin is being applied, and the rows will be erased when it finishes".to_owned();
        self.begin_epoch(&[])?.ok_or(Error::Store { what, is_transient: true })?;
        self.confirmed_erased.clear();
        Ok(Erased { rows, epoch: self.chain.epoch() })
    }

    fn try_index_next(&mut self, after: u64) -> Result<Option<Manifest>, Error> {
        for _ in 0..RACES_MAX {
            if is_pin_under_way(&self.chain) {
                let what = "a pin is being applied, which indexes the rows too".to_owned();
                return Err(Error::Store { what, is_transient: true });
            }
            let Some(chunk) = next_to_index(&self.chain, after)? else { return Ok(None) };
            self.ensure_budget_for(&chunk)?;

            let chunks = vec![chunk];
            let summary = self.append_times.merged_summary(&self.chain, &chunks)?;
            for run in Run::split(&self.chain, chunks)? {
                if let RewriteOutcome::Published(indexed) = run.rewrite(
                    &self.plan,
                    &self.scratch,
                    &mut self.chain,
                    Exclude::Nothing,
                    summary.clone(),
                )? {
                    return Ok(Some(*indexed));
                }
            }
        }
        Err(too_many_conflicts("indexing a chunk"))
    }

    /// Charges the rewrite of a chunk to the write budget, or fails if the budget is too small.
    fn ensure_budget_for(&mut self, chunk: &Manifest) -> Result<(), Error> {
        if self.take_from_budget(chunk.bytes()) {
            return Ok(());
        }
        let size = quantity::show_bytes(chunk.bytes());
        let what = format!("the store's disk has no space to rewrite a chunk of {size}: free that much");
        Err(Error::Store { what, is_transient: true })
    }

    fn take_from_budget(&mut self, bytes: u64) -> bool {
        if bytes > self.write_budget {
            self.deferred_bytes = Some(bytes);
            return false;
        }
        self.write_budget -= bytes;
        true
    }

    /// Rewrites a chunk without some rows, and returns how many it has removed. `None` if another writer came first.
    fn rewrite(&mut self, chunk: Manifest, exclude: Exclude<'_>) -> Result<Option<u64>, Error> {
        let id = chunk.chunk.clone();
        let rows = rows_in([&chunk]);
        let chunks = vec![chunk];
        let summary = self.append_times.merged_summary(&self.chain, &chunks)?;
        let Some(run) = Run::split(&self.chain, chunks)?.pop() else { return Ok(None) };

        let (id, removed_rows) =
            match run.rewrite(&self.plan, &self.scratch, &mut self.chain, exclude, summary)? {
                RewriteOutcome::Published(new_chunk) => {
                    (new_chunk.chunk.clone(), rows.saturating_sub(rows_in([&*new_chunk])))
                }
                RewriteOutcome::Unchanged => (id, 0),
                RewriteOutcome::Conflict | RewriteOutcome::FooterFull(_) => return Ok(None),
            };
        if let Exclude::Records(records) = exclude {
            self.confirmed_erased.insert(id, records.to_vec());
        }
        Ok(Some(removed_rows))
    }
}

fn too_many_conflicts(work: &str) -> Error {
    Error::Store {
        what: format!("{work} failed after {RACES_MAX} conflicts with other writers"),
        is_transient: true,
    }
}
