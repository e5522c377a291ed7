//! `Identities`: finds the records of a diverged log in a stream.
//!
//! A record is identified by the id and the timeline of its first append. Damage to the start of a timeline makes a log
//! count its records to an earlier one, so two logs can disagree about that. A record that seems to be missing is
//! therefore also searched by its id and the microsecond of its append, which rows and copies keep.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::time::SystemTime;

use rtrans::{Place, Reader, Record, TransId};

use crate::error::Error;
use crate::id_set::IdSet;
use crate::log::damage::append_time;
use crate::log::journal_link::first_present;
use crate::metadata::recovered::{Presence, RecoveredRun};
use crate::stream::recovery::history::{TableHistory, timelines_of};
use crate::stream::rows;

pub(super) struct Identities {
    /// The last record of each timeline in the stream's log or table.
    timelines: BTreeMap<u64, u64>,
    recovered: Vec<RecoveredRun>,
}

/// The records that a stream lacks by their timelines.
#[derive(Default)]
struct Missing {
    /// The timeline and the ids of their first append, by its time.
    appends: HashMap<SystemTime, Vec<(u64, Range<u64>)>>,
    ids: IdSet,
}

impl Identities {
    pub(super) fn new(log: &Reader, table: &TableHistory, recovered: Vec<RecoveredRun>) -> Identities {
        let mut timelines = table.origin.sealed_timelines();
        for (timeline, last) in timelines_of(log) {
            timelines.insert(timeline, last.max(timelines.get(&timeline).copied().unwrap_or(0)));
        }
        Identities { timelines, recovered }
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
        run.after + 1..self.last_of(run.onto) + 1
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

    /// Lets `find` recognize the records of `old` from `first` on that the stream has on another timeline. A match also
    /// counts for the earlier records of that timeline, which may be erased or corrupt.
    pub(super) fn match_by_time(
        &mut self,
        old: &Reader,
        first: TransId,
        log: &Reader,
        table: &TableHistory,
    ) -> Result<(), Error> {
        let missing = self.missing_in(old, first, log, table)?;

        // By the timeline that `old` gives them, the last records that the stream has under their first ids.
        let mut in_place = BTreeMap::new();
        for_each_record(log, table, missing.ids.span(), |record| {
            let id = record.id.get();
            if let Some(timeline) = missing.timeline_of(id, record).filter(|_| !self.is_copy(id)) {
                in_place.insert(timeline, id.max(in_place.get(&timeline).copied().unwrap_or(0)));
            }
        })?;

        let mut aliases = Vec::new();
        for run in self.recovered.iter().filter(|run| missing.ids.count_in(run.first..run.last + 1) > 0) {
            let mut copied = BTreeMap::new();
            for_each_record(log, table, self.copies_of(run), |copy| {
                if let Some(id) = run.original_of(Place::new(copy.id, run.onto)).map(|place| place.id.get())
                    && let Some(timeline) = missing.timeline_of(id, copy)
                {
                    copied.insert(timeline, id.max(copied.get(&timeline).copied().unwrap_or(0)));
                }
            })?;
            aliases.extend(copied.into_iter().map(|(timeline, last)| RecoveredRun {
                timeline,
                last,
                ..run.clone()
            }));
        }

        self.timelines.extend(in_place);
        self.recovered.extend(aliases);
        Ok(())
    }

    fn missing_in(
        &self,
        old: &Reader,
        first: TransId,
        log: &Reader,
        table: &TableHistory,
    ) -> Result<Missing, Error> {
        let mut missing = Missing::default();
        if first >= old.next_id() {
            return Ok(missing);
        }

        // Times stand still after a clock was set back, so two histories can both continue with their last common time.
        let mut common_time = first.previous().and_then(|last| append_time(old, last));
        if common_time.is_none() {
            for_each_record(log, table, first.get() - 1..first.get(), |last| common_time = last.appended_at)?;
        }

        for batch in old.batches(first..old.next_id()).in_passing() {
            let batch = match batch {
                Err(rtrans::Error::Corrupt(_)) => continue,
                batch => batch?,
            };
            for record in batch.records() {
                let place = old.place(record.id);
                if self.find(place) != Presence::Missing {
                    common_time = record.appended_at;
                } else if let Some(time) = record.appended_at.filter(|time| Some(*time) != common_time) {
                    missing.add(self.original_of(place), time);
                }
            }
        }
        Ok(missing)
    }
}

impl Missing {
    fn add(&mut self, original: Place, time: SystemTime) {
        let id = original.id.get();
        let appends = self.appends.entry(time).or_default();
        match appends.last_mut() {
            Some((timeline, ids)) if *timeline == original.timeline() && ids.end == id => ids.end += 1,
            _ => appends.push((original.timeline(), id..id + 1)),
        }
        self.ids.insert(id);
    }

    /// Returns the timeline of the missing record that was first appended as `id`, at the same time as `record`.
    fn timeline_of(&self, id: u64, record: &Record) -> Option<u64> {
        let appends = self.appends.get(&record.appended_at?)?;
        appends.iter().find(|(_, ids)| ids.contains(&id)).map(|(timeline, _)| *timeline)
    }
}

/// Visits the intact records among `ids`. The log comes first, because it also has the times of erased and expired rows.
fn for_each_record(
    log: &Reader,
    table: &TableHistory,
    ids: Range<u64>,
    mut visit: impl FnMut(&Record),
) -> Result<(), Error> {
    let [start, end] = [ids.start, ids.end].map(|id| TransId::new(id).unwrap_or(TransId::FIRST));
    // A row is cheaper than a data file that is only in the bucket.
    let in_log = first_present(log, start.max(log.first_id())).min(table.end).max(start).max(log.first_id());
    let mut read = IdSet::default();
    for record in (in_log < end.min(log.next_id())).then(|| log.scan(in_log..end)).into_iter().flatten() {
        let record = match record {
            Err(rtrans::Error::Corrupt(_)) => continue,
            record => record?,
        };
        read.insert(record.id.get());
        visit(&record);
    }

    let mut sealed = IdSet::default();
    sealed.insert_range(start.get()..end.min(table.end).get());
    for row in rows::records(table.chain.store(), sealed.without(&read).span()) {
        match row {
            Err(Error::Tables(sealer::Error::Damaged { .. })) => break,
            row => visit(&row?),
        }
    }
    Ok(())
}
