//! `Identities`: finds the records of a diverged log in a stream.
//!
//! A record is identified by the id and the timeline of its first append. Damage to the start of a timeline makes a log
//! count its records to an earlier one, so two logs can disagree about that. A record that seems to be missing is
//! therefore also searched by its id and the microsecond of its append, which rows and copies keep. The same
//! time shows whether a record that seems to be common is.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::SystemTime;

use rtrans::{Place, Reader, Record, TransId};

use crate::error::Error;
use crate::id_set::IdSet;
use crate::log::damage::append_time;
use crate::metadata::recovered::{Presence, RecoveredRun};
use crate::stream::recovery::history::{TableHistory, timelines_of};
use crate::stream::rows;

pub(super) struct Identities {
    /// The last record of each timeline in the stream's log or table.
    timelines: BTreeMap<u64, u64>,
    recovered: Vec<RecoveredRun>,
    /// The timeline whose end a comparison of records has shown.
    ended: Option<u64>,
    /// By timeline, the originals that may be erased under another one.
    doubtful: BTreeMap<u64, IdSet>,
}

/// The intact records of one timeline that the stream seems to lack, by the ids of their first append.
struct Missing {
    first: Record,
    /// Whether neither log has the record before them on this timeline.
    follows_loss: bool,
    /// By the first id of each append, its end and its time.
    appends: BTreeMap<u64, (u64, SystemTime)>,
}

enum Match {
    /// The record `last` is the same one. So are the others of its writer up to the record `before`, which differs, even if
    /// they are erased or corrupt.
    Same { last: u64, before: u64 },
    /// The records up to `before`, which differs, could not be compared.
    Unknown { before: u64 },
}

impl Identities {
    pub(super) fn new(log: &Reader, table: &TableHistory, recovered: Vec<RecoveredRun>) -> Identities {
        let mut timelines = table.origin.sealed_timelines();
        for (timeline, last) in timelines_of(log) {
            timelines.insert(timeline, last.max(timelines.get(&timeline).copied().unwrap_or(0)));
        }
        Identities { timelines, recovered, ended: None, doubtful: BTreeMap::new() }
    }

    /// Takes the stream's records from `place` on for those of another timeline.
    pub(super) fn end_timeline_before(&mut self, place: Place) {
        self.timelines.insert(place.timeline(), place.id.get() - 1);
        self.ended = Some(place.timeline());
    }

    /// Returns the stream's last id on a timeline, or 0.
    pub(super) fn last_of(&self, timeline: u64) -> u64 {
        self.timelines.get(&timeline).copied().unwrap_or(0)
    }

    /// Returns the place of the first append of the record at `place`.
    pub(super) fn original_of(&self, place: Place) -> Place {
        self.recovered.iter().find_map(|run| run.original_of(place)).unwrap_or(place)
    }

    /// Returns whether a recovery has appended the stream's record `id`.
    pub(super) fn is_copy(&self, id: u64) -> bool {
        self.recovered.iter().any(|run| self.copies_of(run).contains(&id))
    }

    fn copies_of(&self, run: &RecoveredRun) -> Range<u64> {
        // The records of a later timeline that has lost its start count to `onto` too.
        run.after + 1..self.last_of(run.onto).min(run.after + run.copied.len()) + 1
    }

    /// Finds a record of another log in the stream.
    pub(super) fn find(&self, place: Place) -> Presence {
        let last_of = |timeline| self.last_of(timeline);
        let original = self.original_of(place);
        if original.id.get() <= last_of(original.timeline()) {
            return Presence::At(original.id.get());
        }
        self.recovered.iter().map(|run| run.find(original, last_of)).max().unwrap_or(Presence::Missing)
    }

    /// Returns whether the stream has erased a record that may be this original, and nothing is left to compare.
    pub(super) fn may_be_erased(&self, original: Place) -> bool {
        self.doubtful.get(&original.timeline()).is_some_and(|ids| ids.contains(original.id.get()))
    }

    /// Lets `find` recognize the records of `old` from `first` on that the stream has on another timeline.
    pub(super) fn match_by_time(
        &mut self,
        old: &Reader,
        first: TransId,
        log: &Reader,
        table: &TableHistory,
        erased: &IdSet,
    ) -> Result<(), Error> {
        let mut in_place = BTreeMap::new();
        let mut aliases = Vec::new();
        for (timeline, missing) in self.missing_in(old, first)? {
            let ids = missing.ids();
            let mut doubtful = IdSet::default();

            // One of the logs may have lost the first record of a timeline.
            let may_be_common =
                missing.follows_loss || (!erased.contains(ids.start) && self.ended != Some(timeline));
            let stored = intact_records(log, table, ids.clone());
            match missing.compare(stored, |id| (!self.is_copy(id)).then_some(id))? {
                Match::Same { last, before } => {
                    let end = self.timelines.values().copied().filter(|end| *end >= last).min();
                    in_place.insert(timeline, end.unwrap_or(last).min(before - 1));
                }
                Match::Unknown { before } if may_be_common => {
                    doubtful = erased.within(ids.start..ids.end.min(before));
                }
                Match::Unknown { .. } => {}
            }

            let overlaps = |run: &&RecoveredRun| {
                run.timeline != timeline && run.first < ids.end && ids.start <= run.last
            };
            for run in self.recovered.iter().filter(overlaps) {
                let original = |id| Some(run.original_of(Place::new(TransId::new(id)?, run.onto))?.id.get());
                match missing.compare(intact_records(log, table, self.copies_of(run)), original)? {
                    Match::Same { before, .. } => {
                        aliases.push(RecoveredRun {
                            timeline,
                            last: run.last.min(before - 1),
                            ..run.clone()
                        });
                    }
                    Match::Unknown { before } if run.timeline == 0 => {
                        let erased_copies = erased.within(self.copies_of(run));
                        let originals = erased_copies.iter().filter_map(original).filter(|id| *id < before);
                        doubtful = doubtful.union(&originals.collect());
                    }
                    Match::Unknown { .. } => {}
                }
            }
            self.doubtful.insert(timeline, doubtful);
        }

        self.timelines.extend(in_place);
        self.recovered.extend(aliases);
        Ok(())
    }

    /// Returns the records of `old` that the stream lacks by their timelines, for each of those.
    fn missing_in(&self, old: &Reader, first: TransId) -> Result<BTreeMap<u64, Missing>, Error> {
        let mut timelines = BTreeMap::new();
        if first >= old.next_id() {
            return Ok(timelines);
        }
        for batch in old.batches(first..old.next_id()).in_passing() {
            let batch = match batch {
                Err(rtrans::Error::Corrupt(_)) => continue,
                batch => batch?,
            };
            for record in batch.records() {
                let place = old.place(record.id);
                let Some(time) = record.appended_at.filter(|_| self.find(place) == Presence::Missing) else {
                    continue;
                };
                let original = self.original_of(place);
                let missing = timelines.entry(original.timeline()).or_insert_with(|| {
                    // A log that has lost all its timelines counts its records to timeline 0.
                    let known = self.last_of(original.timeline());
                    let follows_loss =
                        original.id.get() > known + 1 && (known > 0 || original.timeline() == 0);
                    let mut first = record.to_record();
                    first.id = original.id;
                    Missing { first, follows_loss, appends: BTreeMap::new() }
                });
                missing.add(original.id.get(), time);
            }
        }
        Ok(timelines)
    }
}

impl Missing {
    fn add(&mut self, id: u64, time: SystemTime) {
        match self.appends.range_mut(..id).next_back() {
            Some((_, (end, last_time))) if (*end, *last_time) == (id, time) => *end += 1,
            _ => _ = self.appends.insert(id, (id + 1, time)),
        }
    }

    fn ids(&self) -> Range<u64> {
        let ends = self.appends.first_key_value().zip(self.appends.last_key_value());
        ends.map_or(0..0, |((first, _), (_, (end, _)))| *first..*end)
    }

    /// Compares the stream's records up to the first that differs. `original` returns the id of a record's first append, if
    /// it can be one of these.
    fn compare(
        &self,
        stored: impl Iterator<Item = Result<Record, Error>>,
        original: impl Fn(u64) -> Option<u64>,
    ) -> Result<Match, Error> {
        let mut same = None;
        let mut before = u64::MAX;
        for record in stored {
            let record = record?;
            let id = original(record.id.get());
            match id.map_or(Some(false), |id| self.is_same(id, &record)) {
                Some(true) => same = id,
                Some(false) => {
                    before = id.unwrap_or(record.id.get());
                    break;
                }
                None => {}
            }
        }
        Ok(same.map_or(Match::Unknown { before }, |last| Match::Same { last, before }))
    }

    /// Returns whether `record` is the one that was first appended as `id`, or `None` if its time proves nothing.
    fn is_same(&self, id: u64, record: &Record) -> Option<bool> {
        let (_, &(_, time)) = self.appends.range(..=id).next_back().filter(|(_, (end, _))| id < *end)?;
        let has_same_time = record.appended_at? == time;
        if !has_same_time || Some(time) != self.first.appended_at {
            return Some(has_same_time);
        }
        // Times stand still after a clock was set back, so two histories can both begin with the time of their last common
        // batch.
        let is_first = self.follows_loss && id == self.first.id.get();
        (is_first && rows::has_same_content(&self.first, record)).then_some(true)
    }
}

/// Where a diverged log differs from the stream although their timelines agree.
#[derive(Default)]
pub(super) struct HiddenDivergence {
    /// The first record that the stream lacks.
    pub(super) first: Option<TransId>,
    /// The records that cannot be compared, because the stream has erased or lost those with their ids. They count as
    /// common, so that none is revived.
    uncertain: Range<u64>,
}

impl HiddenDivergence {
    /// Returns why the diverged log has to be kept. Its directory has erased the records `erased`.
    pub(super) fn doubt(&self, erased: &IdSet) -> Option<Error> {
        let Range { start, end } = self.uncertain;
        let reason = || {
            format!(
                "the stream has erased or lost the ids {start} to {}, which may be other records here",
                end - 1
            )
        };
        (erased.first_absent(start) < end).then(|| Error::data_dir(reason()))
    }
}

/// Compares the records before `shared`, where the timelines of `old` and the stream part. A log that has lost the start of
/// a timeline counts that writer's records to its predecessor, who may have had others.
pub(super) fn hidden_divergence(
    old: &Reader,
    shared: TransId,
    log: &Reader,
    table: &TableHistory,
    erased: &IdSet,
) -> Result<HiddenDivergence, Error> {
    let is_same = |record: &Record| {
        let time = if old.is_absent(record.id) { None } else { append_time(old, record.id) };
        Some(time? == record.appended_at?)
    };
    let last = (old.first_id().get()..shared.get()).rfind(|id| !erased.contains(*id));
    let Some(last) = last.and_then(TransId::new) else { return Ok(HiddenDivergence::default()) };
    let stored = intact_records(log, table, last.get()..last.next().get()).next().transpose()?;
    if stored.is_none()
        && matches!(log.read(last), Err(rtrans::Error::Corrupt(_)))
        && append_time(old, last).is_some()
    {
        return Ok(HiddenDivergence { first: None, uncertain: last.get()..shared.get() });
    }
    if stored.as_ref().and_then(is_same) != Some(false) {
        return Ok(HiddenDivergence::default());
    }

    let start = old.timelines().into_iter().rfind(|start| start.id <= last).map(|start| start.id);
    let mut first = start.unwrap_or(TransId::FIRST).max(old.first_id());
    for record in intact_records(log, table, first.get()..shared.get()) {
        let record = record?;
        match is_same(&record) {
            Some(true) => first = record.id.next(),
            Some(false) => break,
            None => {}
        }
    }
    let end = erased.first_absent(first.get());
    Ok(HiddenDivergence { first: TransId::new(end), uncertain: first.get()..end })
}

/// Reads the intact records among `ids`. Sealed ones come from the table, because the log may have skipped or lost them.
pub(super) fn intact_records<'a>(
    log: &Reader,
    table: &'a TableHistory,
    ids: Range<u64>,
) -> impl Iterator<Item = Result<Record, Error>> + use<'a> {
    let sealed_end = ids.end.min(table.end.get());
    let mut unread = ids.start;
    let mut rows = rows::records(table.chain.store(), unread..sealed_end);
    let sealed = std::iter::from_fn(move || {
        loop {
            match rows.next()? {
                Err(Error::Tables(sealer::Error::Damaged { .. })) => {
                    unread = table.chain.live_from(unread, 0)?.last_transid + 1;
                    rows = rows::records(table.chain.store(), unread..sealed_end);
                }
                row => return Some(row.inspect(|row| unread = row.id.get() + 1)),
            }
        }
    });

    let [start, end] = [ids.start, ids.end].map(|id| TransId::new(id).unwrap_or(TransId::FIRST));
    let unsealed = start.max(table.end).max(log.first_id())..end.min(log.next_id());
    let unsealed = (!unsealed.is_empty()).then(|| log.scan(unsealed)).into_iter().flatten();
    let intact = unsealed.filter(|record| !matches!(record, Err(rtrans::Error::Corrupt(_))));
    sealed.chain(intact.map(|record| Ok(record?)))
}
