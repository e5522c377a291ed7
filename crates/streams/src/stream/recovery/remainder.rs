//! Appends the records that only a diverged log has. They get new ids and offsets, and keep their idempotency keys,
//! producer sequences and sources, by which a request that was retried elsewhere is left out.

use std::ops::RangeInclusive;
use std::time::{Duration, UNIX_EPOCH};

use quantity::counted;
use rtrans::{Batch, KeyedAppend, Log, Reader, Record, RecordRef, TransId};
use sealer::{Drops, Stamp};

use crate::error::{Error, Superseded};
use crate::id_set::IdSet;
use crate::log::damage::{DamageCheck, append_time};
use crate::log::journal_link::first_present;
use crate::metadata::deletions::Deletions;
use crate::metadata::diverged::DivergedLog;
use crate::metadata::recovered::Presence;
use crate::metadata::settings::PARTITIONS;
use crate::stream::deletion::requests::ErasureRequest;
use crate::stream::recovery::conflicts::{Conflicts, Retry};
use crate::stream::recovery::divergence::hidden_divergence;
use crate::stream::recovery::history::{Prefix, TableHistory, first_not_in, sealer_position, timelines_of};
use crate::stream::recovery::identity::{Histories, Identities};
use crate::stream::recovery::legacy;
use crate::stream::recovery::loss::corrupt_ranges;
use crate::stream::recovery::planned::{PlannedRun, extend_plan, key_of_copy};
use crate::stream::recovery::shortened::ShortenedRequests;
use crate::stream::recovery::sources::DivergedSources;
use crate::stream::{NamedStream, rows};

/// A remainder up to this size is appended even to a disk that rejects appends, so that the stream can be read.
const UNRESERVED_BYTES_MAX: usize = 16 << 20;

struct Remainder<'a> {
    stream: &'a NamedStream,
    log: &'a Log,
    table: &'a TableHistory,
    old: &'a Reader,
    prefix: Prefix,
    has_missed_partitions: bool,
    identities: Identities,
    /// The ids in the old log that its directory has erased.
    erased: IdSet,
    /// The ids that the stream has for such records.
    to_erase: IdSet,
    shortened: ShortenedRequests,
    /// The keys that the stream lacks for records which another copy of the old log has recovered.
    missing_keys: Vec<KeyedAppend>,
    /// How many records of a compacted topic are left out, because their keys were written since.
    stale: u64,
    /// How many records may have been retried.
    uncertain: u64,
    /// How many have the first id and the content of a record that the stream has, which may be the same one.
    alike: u64,
    /// How many are left out because the stream may have erased or superseded them.
    withheld: u64,
}

impl NamedStream {
    /// Recovers the records, metadata and deletions of the diverged log `name`. Returns why that log has to be kept, if it
    /// may have the only copy of further records.
    pub(super) fn append_remainder(
        &self,
        log: &Log,
        table: &TableHistory,
        name: &str,
    ) -> Result<Option<Error>, Error> {
        let state = &self.state;
        let diverged: DivergedLog<ErasureRequest> = match state.node.dir.open_diverged(name) {
            Ok(diverged) => diverged,
            Err(reason) => return Ok(Some(reason)),
        };
        let current = state.metadata();
        let Some(mut merged) =
            diverged.metadata.merge(Some(&current)).filter(|merged| merged.id == current.id)
        else {
            return Ok(Some(Superseded::DivergedLog.into()));
        };
        let old = &diverged.log;
        let own = &diverged.metadata.deletions;
        let sealer = sealer_position(old)?;
        let shared = first_not_in(old, &timelines_of(log.reader()));
        // Without the schema of a damaged table, records that have lost dropped values count as different.
        let schema = match self.sealed_schema() {
            Err(Error::Tables(sealer::Error::Damaged { .. })) => None,
            schema => schema?,
        };
        let histories = Histories { old, log: log.reader(), table, schema: schema.as_ref() };
        let hidden = hidden_divergence(histories, shared, &current.deletions.erased)?;
        let (prefix, doubt) = match hidden.first {
            Some(end) => (Prefix { end, unsealed: end, is_source: false }, None),
            None => common_prefix(&diverged, shared, table)?,
        };
        let mut hidden_doubt = hidden.doubt(&own.erased);
        let has_deleted_values = current.deletions.purged_upto > own.purged_upto
            || current.deletions.erased.without(&own.erased).count_in(1..shared.get()) > 0;
        if let Some(reason) = hidden_doubt.take_if(|_| hidden.is_only_lost && has_deleted_values) {
            tracing::warn!(
                stream = self.name(),
                "{reason}, but the log is not kept for them: it may have erased values"
            );
        }
        let mut incomplete = doubt.or(hidden_doubt);
        // Its erased ids become requests, because the table may still have their rows.
        let Deletions { purged_upto, drops, .. } = own.without_ids(prefix.end.get(), u64::MAX - 1);
        merged.deletions = current.deletions.union(&Deletions { purged_upto, drops, ..Deletions::default() });
        let mut drops = current.deletions.drops_missed_by(own, old, prefix.end);
        drops.extend(own.past_drops().iter().map(|drop| drop.until(sealer.get() - 1)));
        state.update_metadata(|metadata, _| *metadata = merged)?;

        let wanted = prefix.unsealed.max(old.first_id());
        let first = first_present(old, wanted);
        let mut remainder = Remainder::new(self, log, table, &diverged, prefix, hidden.first)?;
        remainder.identities.match_by_time(histories, first, &state.deletions().erased)?;
        let has_lost_sealed = remainder.warn_of_lost_rows(sealer)?;
        if first > wanted {
            let reason = format!("its records {wanted} to {} were only in the bucket", first.get() - 1);
            incomplete = Some(Error::data_dir(reason));
        } else if let Some(ids) = corrupt_ranges(old, first)?.iter().find(|ids| remainder.lacks_any(ids)) {
            incomplete =
                Some(Error::data_dir(format!("its records {} to {} are corrupt", ids.start(), ids.end())));
        }

        let mut sources = DivergedSources::new(old.sources()?, &log.reader().sources()?, prefix.end);
        let runs = remainder.plan(first, &mut sources)?;
        let to_erase =
            remainder.to_erase.without(&current.deletions.erased).without(&state.erasures.pending()?);
        if let Some(last) = to_erase.last().and_then(TransId::new) {
            log.finalize(last)?;
            state.erasures.add(ErasureRequest::new(to_erase, log.reader()))?;
        }
        remainder.append(runs, &Drops::new(&drops).and_current(&self.settings().purging_pins))?;
        sources.finish(log, incomplete.is_some() || has_lost_sealed)?;
        legacy::move_shifted_consumers(old, log, table, prefix)?;
        if current.deletions.purged_upto != own.purged_upto {
            self.purge_log_upto(log.reader().last_id().map(TransId::get))?;
        }
        Ok(incomplete.or(remainder.report()))
    }
}

/// Returns what a diverged log has in common with the stream's table, and the reason if that is uncertain. The stream's log
/// has its records before `shared`.
fn common_prefix(
    diverged: &DivergedLog<ErasureRequest>,
    shared: TransId,
    table: &TableHistory,
) -> Result<(Prefix, Option<Error>), Error> {
    let old = &diverged.log;
    let sealer = sealer_position(old)?.max(shared);
    Ok(match table.prefix_of(old)? {
        Some(prefix) if diverged.is_unregistered && prefix.unsealed < sealer => {
            (Prefix { end: sealer, unsealed: sealer, is_source: false }, None)
        }
        Some(prefix) if prefix.unsealed >= shared => {
            // Either an earlier version has sealed these records under other ids, or a log that had lost the start of its
            // timeline has sealed its own records as these.
            let end = prefix.end.max(shared);
            let last = prefix.unsealed.min(table.end).get() - 1;
            let reason = format!("its records {end} to {last} differ from the table's rows with these ids");
            let doubt = (!prefix.is_source && end.get() <= last).then(|| Error::data_dir(reason));
            (Prefix { end, ..prefix }, doubt)
        }
        Some(_) => (Prefix { end: shared, unsealed: shared, is_source: false }, None),
        None => {
            // The store may have been restored to a state before these records were sealed.
            let reason = format!("its table cannot confirm that it has the records before {sealer}");
            let doubt = (sealer > shared.max(old.first_id())).then(|| Error::data_dir(reason));
            (Prefix { end: shared, unsealed: sealer, is_source: false }, doubt)
        }
    })
}

impl<'a> Remainder<'a> {
    /// From the record `hidden` on, the old log differs from the stream, whatever their timelines say.
    fn new(
        stream: &'a NamedStream,
        log: &'a Log,
        table: &'a TableHistory,
        diverged: &'a DivergedLog<ErasureRequest>,
        prefix: Prefix,
        hidden: Option<TransId>,
    ) -> Result<Remainder<'a>, Error> {
        let old = &diverged.log;
        let mut erased = diverged.metadata.deletions.erased.within(0..sealer_position(old)?.get());
        for request in
            diverged.erasures.iter().filter(|request| !legacy::has_table_ids(request, table, prefix))
        {
            let check = DamageCheck { log: old, found_damage: false };
            erased = erased.union(&request.clone().migrated().records_in(check)?);
        }
        let metadata = stream.state.metadata();
        let deletions = &metadata.deletions;
        let mut identities = Identities::new(log.reader(), table, metadata.recovered.clone());
        let mut reached = first_not_in(old, &deletions.erased_on);
        if let Some(hidden) = hidden {
            identities.end_timeline_before(old.place(hidden));
            reached = reached.min(hidden);
        }
        let erased = erased.union(&deletions.erased.within(0..reached.get()));
        let to_erase = erased.within(0..prefix.end.get());

        Ok(Remainder {
            stream,
            log,
            table,
            old,
            prefix,
            identities,
            erased,
            to_erase,
            shortened: ShortenedRequests::default(),
            has_missed_partitions: metadata.setting(PARTITIONS) != diverged.metadata.setting(PARTITIONS),
            missing_keys: Vec::new(),
            stale: 0,
            uncertain: 0,
            alike: 0,
            withheld: 0,
        })
    }

    /// Finds a record after the prefix of the old log in the stream.
    fn find(&self, id: TransId) -> Presence {
        if id < self.prefix.unsealed {
            return self.table.shifted(self.prefix, id.get()).map_or(Presence::LeftOut, Presence::At);
        }
        self.identities.find(self.old.place(id))
    }

    fn lacks_any(&self, ids: &RangeInclusive<TransId>) -> bool {
        let ids = ids.start().get()..=ids.end().get();
        ids.filter_map(TransId::new).any(|id| self.find(id) == Presence::Missing)
    }

    /// Names the records before `sealer` that were only rows of a table which the store no longer has, because the old log
    /// has trimmed, skipped or lost them. Returns whether there are any.
    fn warn_of_lost_rows(&self, sealer: TransId) -> Result<bool, Error> {
        let unsealed = self.prefix.unsealed;
        let Some(last_sealed) = sealer.previous().filter(|last| *last >= unsealed) else { return Ok(false) };
        let trimmed =
            self.old.first_id().previous().filter(|last| *last >= unsealed).map(|last| unsealed..=last);
        let gaps =
            self.old.gaps()?.into_iter().map(|(first, last)| first.max(unsealed)..=last.min(last_sealed));
        let lost: Vec<_> = trimmed.into_iter().chain(gaps.filter(|ids| self.lacks_any(ids))).collect();
        for ids in &lost {
            tracing::warn!(
                stream = self.stream.name(),
                "records {} to {} of this directory are in neither its log nor the table: they are lost, unless they were \
                 erased or had expired",
                ids.start(),
                ids.end()
            );
        }
        Ok(!lost.is_empty())
    }

    /// Decides what becomes of each record from `first` on. Changes nothing.
    fn plan(&mut self, first: TransId, sources: &mut DivergedSources) -> Result<Vec<PlannedRun>, Error> {
        let (first, mut own) = legacy::skip_recovered(self.old, self.log, first)?;
        for id in (self.prefix.end.get()..self.old.next_id().get()).filter_map(TransId::new) {
            if let Presence::At(found) = self.find(id) {
                own.insert(found);
                if self.erased.contains(id.get()) {
                    self.to_erase.insert(found);
                }
            }
        }
        let mut runs = Vec::new();
        if first >= self.old.next_id() {
            return Ok(runs);
        }
        sources.find_resent(self.stream, self.old, self.log.reader(), self.prefix.end)?;
        let conflicts = self.find_conflicts(first, &own)?;
        self.missing_keys = self.find_missing_keys(first, &conflicts)?;
        for batch in self.old.batches(first..self.old.next_id()).in_passing() {
            let batch = match batch {
                Err(rtrans::Error::Corrupt(_)) => continue,
                batch => batch?,
            };
            for record in batch.records() {
                if self.find(record.id) == Presence::Missing {
                    self.plan_record(record, &mut runs, &conflicts, sources);
                }
            }
        }

        let copies = self.shortened.find_erased(self.stream, self.log.reader(), self.table)?;
        self.to_erase = self.to_erase.union(&copies);
        Ok(runs)
    }

    /// Finds the keyed appends from `first` on that need no recovery, but whose keys the stream lacks. Without a journal,
    /// their records have come from the table, which has no keys.
    fn find_missing_keys(&self, first: TransId, conflicts: &Conflicts) -> Result<Vec<KeyedAppend>, Error> {
        let known = self.log.keyed_appends()?;
        let mut missing = Vec::new();
        // The ids of the last copy. A key without records gets their end, which keeps a producer's batches in order.
        let mut copy = self.prefix.end.get()..self.prefix.end.get();
        for keyed in self.old.keyed_appends_with(first..first)? {
            let ids = keyed.first.max(first).get()..keyed.first.get() + u64::from(keyed.count);
            let found: Vec<_> = ids.filter_map(TransId::new).map(|id| self.find(id)).collect();
            let is_unknown =
                matches!(conflicts.retry_of(keyed.first.max(first)), Some((_, Retry::No | Retry::Unknown)));
            if found.is_empty() || found.contains(&Presence::Missing) || !is_unknown {
                continue;
            }

            copy.start = copy.end;
            for presence in found {
                // An interrupted recovery may have split the append. A key covers only consecutive records.
                if let Presence::At(id) = presence {
                    copy = (if id == copy.end { copy.start } else { id })..id + 1;
                }
            }

            let count = copy.clone().count();
            // Records that were left out without an erasure may be withheld, and their retry has to be stored.
            if (count > 0 || self.erased.contains(keyed.first.max(first).get()))
                && let Some(key) = key_of_copy(keyed, count, &known)
                && let (Some(first), Ok(count)) = (TransId::new(copy.start), u32::try_from(count))
                && !known.contains(&KeyedAppend { key, first, count })
            {
                missing.push(KeyedAppend { key, first, count });
            }
        }
        Ok(missing)
    }

    fn plan_record(
        &mut self,
        record: RecordRef<'_>,
        runs: &mut Vec<PlannedRun>,
        conflicts: &Conflicts,
        sources: &mut DivergedSources,
    ) {
        let (keyed, retry) = conflicts.retry_of(record.id).unzip();
        let retried = if let Some(Retry::At(id)) = retry { Some(id) } else { None };
        let original = self.identities.original_of(self.old.place(record.id));
        let is_erased = self.erased.contains(record.id.get());
        let is_stale = conflicts.is_stale(record, self.identities.last_of(original.timeline()) > 0);
        let is_withheld = matches!(retry, Some(Retry::MaybeErased | Retry::Shortened(_)))
            || self.identities.may_be_erased(original);
        let is_kept = !is_erased && !is_stale && !is_withheld;
        let (run, append) =
            extend_plan(runs, record, original, keyed.filter(|_| retried.is_none() && !is_withheld));
        let indexes = append.count..append.count + usize::from(is_kept);
        let is_taken = retried.is_none() && sources.take(record.id, indexes, &mut append.sources);
        let resent = sources.resent_as(record.id);
        let is_new = is_taken && resent.is_none();

        let inexact = conflicts.inexact_retry_of(record.id, original != self.old.place(record.id));
        if let Some(ids) = inexact.clone() {
            // The copy of a file's record is found by its number instead.
            self.shortened.add(ids, record.to_record(), is_erased && resent.is_none());
        }
        if is_erased {
            run.erased.insert(original.id.get());
            if let Some(id) = retried.filter(|_| inexact.is_none()).or(resent) {
                self.to_erase.insert(id);
            }
        } else if is_new && is_kept {
            run.copied.insert(original.id.get());
            append.count += 1;
            self.uncertain += u64::from(retry == Some(Retry::Unknown));
            self.alike += u64::from(self.identities.may_be_stored(original));
        } else if is_new && is_stale {
            self.stale += 1;
        } else if is_new {
            self.withheld += 1;
        }
    }

    /// `own` has the stream's ids for the records that it shares with the old log.
    fn find_conflicts(&self, first: TransId, own: &IdSet) -> Result<Conflicts, Error> {
        let Remainder { stream, log, old, .. } = *self;
        let since = self.prefix.end;
        let mut conflicts =
            Conflicts::new(old, first..old.next_id(), log, since, &stream.state.deletions().erased, own)?;
        if !stream.is_compacted() {
            return Ok(conflicts);
        }
        // More partitions move keys to other ones. Otherwise each partition has keys of its own.
        let set_at = UNIX_EPOCH + Duration::from_millis(stream.state.metadata().set_at_ms(PARTITIONS));
        conflicts.has_moved_keys = self.has_missed_partitions || append_time(old, first) <= Some(set_at);
        let mut add = |record: &Record| {
            let id = record.id.get();
            if !own.contains(id) {
                conflicts.add_write(record, self.identities.is_copy(id));
            }
        };
        for record in rows::from_log_or_table(log.reader(), self.table.chain.store(), since..log.next_id()) {
            add(&record?);
        }
        // The base also has the records whose rows have expired.
        if let Some(base) = stream.load_base()?.filter(|_| !stream.settings().maintenance.expire.is_empty()) {
            for segment in base.segments().iter().filter(|segment| segment.ids().end > since.get()) {
                for kept in base.read(segment)?.iter().filter(|kept| kept.record.id >= since) {
                    add(&kept.record.to_record());
                }
            }
        }
        Ok(conflicts)
    }

    /// Warns of possible duplicates, and returns why records were left out that only the old log has.
    fn report(&self) -> Option<Error> {
        if self.uncertain > 0 {
            let records = counted(self.uncertain, "recovered record");
            tracing::warn!(
                stream = self.stream.name(),
                "{records} may have been retried on another server, whose keys of that time are trimmed: check the table for duplicates"
            );
        }
        if self.alike > 0 {
            let records = counted(self.alike, "recovered record");
            tracing::warn!(
                stream = self.stream.name(),
                "{records} had the same id and value as a row, and the append times do not tell them apart: check the table \
                 for duplicates"
            );
        }

        let (count, reason) = match (self.withheld, self.stale) {
            (0, 0) => return None,
            (0, stale) => (stale, "would have replaced newer values of a compacted topic"),
            (withheld, _) => {
                (withheld, "may have been stored on another server too, and erased or superseded there")
            }
        };
        Some(Error::data_dir(format!("the recovery left out {} that {reason}", counted(count, "record"))))
    }

    fn append(&self, runs: Vec<PlannedRun>, drops: &Drops) -> Result<(), Error> {
        let Remainder { stream, log, .. } = *self;
        log.adopt_keys(self.missing_keys.clone())?;
        if runs.is_empty() {
            return Ok(());
        }

        let count: u64 = runs.iter().map(|(run, _)| run.copied.len()).sum();
        let mut offsets = stream.end_offsets(log.reader())?;
        let known_keys = log.keyed_appends()?;
        let bytes = runs.iter().flat_map(|(_, appends)| appends).map(|append| append.bytes).sum();
        if bytes > UNRESERVED_BYTES_MAX {
            stream.state.node.reserve_disk_space(bytes)?;
        }

        for (mut run, appends) in runs {
            run.after = log.next_id().get() - 1;
            run.after_timeline =
                log.next_id().previous().map_or(0, |last| log.reader().place(last).timeline());
            run.onto = log.new_timeline()?;
            stream.state.update_metadata(|metadata, _| metadata.recovered.push(run.clone()))?;

            for append in appends {
                let mut records = Vec::new();
                for record in self.old.scan(append.ids.clone()) {
                    let record = record?;
                    if run.copied.contains(self.identities.original_of(self.old.place(record.id)).id.get()) {
                        records.push(drops.strip(&record).unwrap_or(record));
                    }
                }

                let mut batch = Batch::new().timeline(run.onto);
                for record in &mut records {
                    if let Some(Stamp { partition, .. }) = Stamp::of(record.type_no, &record.bytes) {
                        let stamp = offsets.next_stamp(partition);
                        stamp.put_on(&mut record.bytes);
                        offsets.set_offset(partition, stamp.count + 1);
                    }
                    batch = batch.push(record.type_no, &record.bytes);
                }
                if let Some(key) =
                    append.keyed.and_then(|keyed| key_of_copy(keyed, append.count, &known_keys))
                {
                    batch = batch.key(key);
                }
                for (source, numbers, indexes) in append.sources {
                    batch = batch.source(source, numbers, indexes);
                }
                log.append_copy(&batch, append.time.unwrap_or_else(|| stream.log().clock.wall()))?;
            }
            log.sync()?;
        }

        if count > 0 {
            tracing::warn!(
                stream = stream.name(),
                "recovered {} that only this directory had: such records get new record numbers, follow newer ones even \
                 of the same key, and were not reached by the erasures of other servers",
                counted(count, "record")
            );
        }
        Ok(())
    }
}
