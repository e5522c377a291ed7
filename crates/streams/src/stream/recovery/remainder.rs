//! Appends the records that only a diverged log has. They get new ids and offsets, and keep their idempotency keys,
//! producer sequences and sources, by which a request that was retried elsewhere is left out.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::time::SystemTime;

use quantity::counted;
use rtrans::{AppendKey, Batch, KeyedAppend, Log, Place, Reader, Record, RecordRef, TransId};
use sealer::{Drops, Envelope, Stamp};
use sha2::{Digest, Sha256};

use crate::error::{Error, Superseded};
use crate::id_set::IdSet;
use crate::log::damage::{DamageCheck, append_time};
use crate::log::journal_link::first_present;
use crate::log::producers::BatchSequence;
use crate::metadata::diverged::DivergedLog;
use crate::metadata::recovered::{Presence, RecoveredRun};
use crate::stream::deletion::requests::ErasureRequest;
use crate::stream::recovery::catch_up::APPEND_BYTES;
use crate::stream::recovery::history::{Prefix, TableHistory, sealer_position, timelines_of};
use crate::stream::recovery::legacy;
use crate::stream::recovery::loss::corrupt_ranges;
use crate::stream::recovery::sources::{DivergedSources, SourceRuns};
use crate::stream::{NamedStream, rows};

/// Retries are searched in this many records after the divergence, which may have to be fetched from the bucket.
const RETRY_WINDOW: u64 = 10_000_000;

struct Remainder<'a> {
    stream: &'a NamedStream,
    log: &'a Log,
    table: &'a TableHistory,
    old: &'a Reader,
    prefix: Prefix,
    /// The last record of each timeline in the stream's log or table.
    timelines: BTreeMap<u64, u64>,
    recovered: Vec<RecoveredRun>,
    /// The ids in the old log that its directory has erased.
    erased: IdSet,
    /// The ids that the stream has for such records.
    to_erase: IdSet,
    /// How many records of a compacted topic are left out, because their keys were written since.
    stale: u64,
}

/// Consecutive records of the old log that become one append.
#[derive(Debug)]
struct PlannedAppend {
    ids: Range<TransId>,
    keyed: Option<KeyedAppend>,
    time: Option<SystemTime>,
    bytes: usize,
    /// How many of them are copied.
    count: usize,
    sources: SourceRuns,
}

type PlannedRun = (RecoveredRun, Vec<PlannedAppend>);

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
        let (old, own) = (&diverged.log, &diverged.metadata.deletions);
        let sealer = sealer_position(old)?;
        let (prefix, mut incomplete) = common_prefix(&diverged, log, table)?;
        // Its erased ids become requests, because the table may still have their rows.
        let mut shared = own.without_ids(prefix.end.get(), u64::MAX - 1);
        (shared.erased, shared.applied, shared.listed_upto) = Default::default();
        merged.deletions = current.deletions.union(&shared);
        let mut drops = current.deletions.drops_missed_by(own, prefix.end.get());
        drops.extend(own.past_drops().iter().map(|drop| drop.until(sealer.get() - 1)));
        state.update_metadata(|metadata, _| *metadata = merged)?;

        let has_lost_sealed = prefix.unsealed < old.first_id().min(sealer);
        if has_lost_sealed {
            let (first, last) = (prefix.unsealed, old.first_id().get() - 1);
            tracing::warn!(
                stream = state.name,
                "records {first} to {last} of this directory are in neither its log nor the table: they are lost, \
                 unless they were erased or had expired"
            );
        }
        let wanted = prefix.unsealed.max(old.first_id());
        let first = first_present(old, wanted);
        if first > wanted {
            let reason = format!("its records {wanted} to {} were only in the bucket", first.get() - 1);
            incomplete = Some(Error::data_dir(reason));
        } else if let Some(ids) = corrupt_ranges(old, first)?.first() {
            incomplete =
                Some(Error::data_dir(format!("its records {} to {} are corrupt", ids.start(), ids.end())));
        }

        let mut remainder = Remainder::new(self, log, table, &diverged, prefix)?;
        let mut sources = DivergedSources::new(old.sources()?, &log.reader().sources()?, prefix.end);
        let runs = remainder.plan(first, &mut sources)?;
        let to_erase =
            remainder.to_erase.without(&current.deletions.erased).without(&state.erasures.pending()?);
        if let Some(last) = to_erase.last().and_then(TransId::new) {
            log.finalize(last)?;
            state.erasures.add(ErasureRequest::new(to_erase, log.reader()))?;
        }
        remainder.append(runs, &Drops::new(&drops))?;
        sources.finish(log, incomplete.is_some() || has_lost_sealed)?;
        legacy::move_shifted_consumers(old, log, table, prefix)?;
        if current.deletions.purged_upto != own.purged_upto {
            self.purge_log_upto(log.last().map(TransId::get))?;
        }
        let stale = counted(remainder.stale, "record");
        let stale =
            format!("{stale} of this directory would have replaced newer values of a compacted topic");
        Ok(incomplete.or((remainder.stale > 0).then(|| Error::data_dir(stale))))
    }
}

/// Returns what a diverged log has in common with the stream's log and table, and the reason if that is uncertain.
fn common_prefix(
    diverged: &DivergedLog<ErasureRequest>,
    log: &Log,
    table: &TableHistory,
) -> Result<(Prefix, Option<Error>), Error> {
    let old = &diverged.log;
    let current = timelines_of(log.reader());
    let shared =
        timelines_of(old).into_iter().filter_map(|(timeline, last)| Some(last.min(*current.get(&timeline)?)));
    let shared = TransId::after(shared.max().and_then(TransId::new));
    let sealer = sealer_position(old)?.max(shared);
    Ok(match table.prefix_of(old)? {
        Some(prefix) if diverged.is_unregistered && prefix.unsealed < sealer => {
            (Prefix { end: sealer, unsealed: sealer, is_source: false }, None)
        }
        Some(prefix) if prefix.unsealed >= shared => (Prefix { end: prefix.end.max(shared), ..prefix }, None),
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
    fn new(
        stream: &'a NamedStream,
        log: &'a Log,
        table: &'a TableHistory,
        diverged: &'a DivergedLog<ErasureRequest>,
        prefix: Prefix,
    ) -> Result<Remainder<'a>, Error> {
        let old = &diverged.log;
        let mut timelines = table.origin.sealed_timelines();
        for (timeline, last) in timelines_of(log.reader()) {
            timelines.insert(timeline, last.max(timelines.get(&timeline).copied().unwrap_or(0)));
        }
        let mut erased = diverged.metadata.deletions.erased.within(0..sealer_position(old)?.get());
        for request in
            diverged.erasures.iter().filter(|request| !legacy::has_table_ids(request, table, prefix))
        {
            let check = DamageCheck { log: old, found_damage: false };
            erased = erased.union(&request.clone().migrated().records_in(check)?);
        }
        let recovered = stream.state.metadata().recovered.clone();
        let to_erase = erased.within(0..prefix.end.get());
        Ok(Remainder { stream, log, table, old, prefix, timelines, recovered, erased, to_erase, stale: 0 })
    }

    /// Returns the place of the first append of a record of the old log.
    fn original_of(&self, id: TransId) -> Place {
        let place = self.old.place(id);
        self.recovered.iter().find_map(|run| run.original_of(place)).unwrap_or(place)
    }

    /// Finds a record after the prefix of the old log in the stream.
    fn find(&self, id: TransId) -> Presence {
        if id < self.prefix.unsealed {
            return self.table.shifted(self.prefix, id.get()).map_or(Presence::LeftOut, Presence::At);
        }
        let last_of = |timeline| self.timelines.get(&timeline).copied().unwrap_or(0);
        let original = self.original_of(id);
        if original.id.get() <= last_of(original.timeline()) {
            return Presence::At(original.id.get());
        }
        self.recovered.iter().map(|run| run.find(original, last_of)).max().unwrap_or(Presence::Missing)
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
        let written_keys = self.keys_written_since(&own)?;
        let mut keyed = self.old.keyed_appends_with(first..self.old.next_id())?;
        keyed.retain(|append| append.count > 0 && append.first.get() + u64::from(append.count) > first.get());
        let retries = self.find_retries(&keyed)?;
        for batch in self.old.batches(first..self.old.next_id()).in_passing() {
            let batch = match batch {
                Err(rtrans::Error::Corrupt(_)) => continue,
                batch => batch?,
            };
            for record in batch.records() {
                if self.find(record.id) != Presence::Missing {
                    continue;
                }
                let keyed = append_of(&keyed, record.id);
                let retry = keyed
                    .and_then(|keyed| Some(retries.get(&keyed.first)? + record.id.get() - keyed.first.get()));
                let is_erased = self.erased.contains(record.id.get());
                let is_stale =
                    !written_keys.is_empty() && key_of(record).is_some_and(|key| written_keys.contains(&key));
                let is_kept = !is_erased && !is_stale;
                let original = self.original_of(record.id);
                let (run, append) =
                    extend_plan(&mut runs, record, original, keyed.filter(|_| retry.is_none()));
                let indexes = append.count..append.count + usize::from(is_kept);
                let is_new = retry.is_none() && sources.take(record.id, indexes, &mut append.sources);
                if is_erased {
                    run.erased.insert(original.id.get());
                    if let Some(retry) = retry {
                        self.to_erase.insert(retry);
                    }
                } else if is_new && is_stale {
                    self.stale += 1;
                } else if is_new {
                    run.copied.insert(original.id.get());
                    append.count += 1;
                }
            }
        }
        Ok(runs)
    }

    /// Finds the `keyed` appends that the stream has too. Maps their first id in the old log to that in the stream.
    fn find_retries(&self, keyed: &[KeyedAppend]) -> Result<HashMap<TransId, u64>, Error> {
        if keyed.is_empty() {
            return Ok(HashMap::new());
        }
        let identity = |append: &KeyedAppend| (append.key.key, append.key.digest, append.count);
        let old: HashMap<_, _> = keyed.iter().map(|append| (identity(append), append.first)).collect();
        let start = self.prefix.end.max(self.log.first_id());
        let window = start..TransId::after(TransId::new(start.get() + RETRY_WINDOW));
        let mut current = self.log.reader().keyed_appends_with(window)?;
        // The old log had the earlier ones when it accepted their keys again.
        current.retain(|append| append.first >= self.prefix.end);
        Ok(current
            .iter()
            .filter_map(|append| Some((*old.get(&identity(append))?, append.first.get())))
            .collect())
    }

    /// Returns the keys that a compacted topic has got since the divergence, except by the `own` records of the old log.
    fn keys_written_since(&self, own: &IdSet) -> Result<HashSet<[u8; 32]>, Error> {
        let mut keys = HashSet::new();
        if !self.stream.is_compacted() {
            return Ok(keys);
        }
        let in_log = self.prefix.end.max(self.log.first_id());
        let trimmed = rows::records(self.table.chain.store(), self.prefix.end.get()..in_log.get());
        let present =
            self.log.scan(in_log..).filter(|record| !matches!(record, Err(rtrans::Error::Corrupt(_))));
        for record in trimmed.chain(present.map(|record| Ok(record?))) {
            let Record { id, type_no, appended_at, bytes } = record?;
            if !own.contains(id.get()) {
                keys.extend(key_of(RecordRef { id, type_no, appended_at, bytes: &bytes }));
            }
        }
        Ok(keys)
    }

    fn append(&self, runs: Vec<PlannedRun>, drops: &Drops) -> Result<(), Error> {
        let Remainder { stream, log, .. } = *self;
        if runs.is_empty() {
            return Ok(());
        }
        let count: u64 = runs.iter().map(|(run, _)| run.copied.len()).sum();
        let mut offsets = stream.end_offsets(log.reader())?;
        let known_keys = log.keyed_appends()?;
        // Retention goes by the last record of a chunk, so times must not go back among unsealed records.
        let mut time = log
            .last()
            .filter(|last| *last >= self.table.end)
            .and_then(|last| append_time(log.reader(), last));
        for (mut run, appends) in runs {
            run.after = log.next_id().get() - 1;
            run.after_timeline =
                log.next_id().previous().map_or(0, |last| log.reader().place(last).timeline());
            run.onto = stream.new_timeline(log);
            stream.state.update_metadata(|metadata, _| metadata.recovered.push(run.clone()))?;
            for append in appends {
                let mut records = Vec::new();
                for record in self.old.scan(append.ids.clone()) {
                    let record = record?;
                    if run.copied.contains(self.original_of(record.id).id.get()) {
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
                if let Some(key) = append.key(&known_keys) {
                    batch = batch.key(key);
                }
                for (source, numbers, indexes) in append.sources {
                    batch = batch.source(source, numbers, indexes);
                }
                time = time.max(append.time);
                log.append_copy(&batch, time.unwrap_or_else(|| stream.log().clock.wall()))?;
            }
            log.sync()?;
        }
        if count > 0 {
            tracing::warn!(
                stream = stream.name(),
                "the store lacked {} of this directory, which were appended again with new record numbers, after any \
                 newer records with the same keys",
                counted(count, "record")
            );
        }
        Ok(())
    }
}

impl PlannedAppend {
    /// Returns the key for the copy, unless that would displace one of the `known` keys of the stream.
    fn key(&self, known: &[KeyedAppend]) -> Option<AppendKey> {
        let keyed = self.keyed?;
        let Some(sequence) = BatchSequence::from_key(keyed.key) else {
            return known.iter().all(|append| append.key.key != keyed.key.key).then_some(keyed.key);
        };
        let mut batches = known.iter().filter_map(|append| BatchSequence::from_key(append.key));
        let last = batches.rfind(|batch| batch.producer == sequence.producer);
        // The copy ends with the same sequence number, so that the producer's next batch follows it.
        let copy = sequence.after(u64::from(keyed.count) - self.count as u64);
        last.is_none_or(|last| last.is_before(copy) || last == copy).then(|| copy.to_key())
    }
}

/// Adds a record to the last run and its last append, or to new ones, and returns both.
fn extend_plan<'p>(
    runs: &'p mut Vec<PlannedRun>,
    record: RecordRef<'_>,
    original: Place,
    keyed: Option<KeyedAppend>,
) -> (&'p mut RecoveredRun, &'p mut PlannedAppend) {
    let (timeline, id) = (original.timeline(), original.id.get());
    let continues_run = runs.last().is_some_and(|(run, appends)| {
        run.timeline == timeline
            && run.last < id
            && appends.last().is_some_and(|last| last.ids.end == record.id)
    });
    if !continues_run {
        runs.push((RecoveredRun { timeline, first: id, ..RecoveredRun::default() }, Vec::new()));
    }
    let (run, appends) = runs.last_mut().expect("there is a run now");
    let time = record.appended_at;
    let continues_append = appends.last().is_some_and(|last| {
        last.keyed == keyed && (keyed.is_some() || (last.time == time && last.bytes < APPEND_BYTES))
    });
    if !continues_append {
        appends.push(PlannedAppend {
            ids: record.id..record.id,
            keyed,
            time,
            count: 0,
            bytes: 0,
            sources: Vec::new(),
        });
    }
    let append = appends.last_mut().expect("there is an append now");
    run.last = id;
    append.ids.end = record.id.next();
    append.bytes += record.bytes.len() + size_of::<Record>();
    (run, append)
}

/// Returns the one of the sorted `appends` that has a record.
fn append_of(appends: &[KeyedAppend], id: TransId) -> Option<KeyedAppend> {
    let append = appends.get(appends.partition_point(|append| append.first <= id).checked_sub(1)?)?;
    (id.get() - append.first.get() < u64::from(append.count)).then_some(*append)
}

/// Returns the digest of a record's Kafka key, which may be long.
fn key_of(record: RecordRef<'_>) -> Option<[u8; 32]> {
    Some(Sha256::digest(Envelope::read(record.type_no, record.bytes)?.key?).into())
}
