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
use sealer::Shape;

use crate::error::Error;
use crate::id_set::IdSet;
use crate::metadata::recovered::{Presence, RecoveredRun};
use crate::stream::recovery::content::{has_same_content, is_alike};
use crate::stream::recovery::history::{TableHistory, timelines_of};
use crate::stream::rows;

/// A diverged log, and the log and the table of the stream that it is compared with.
#[derive(Clone, Copy)]
pub(super) struct Histories<'a> {
    pub(super) old: &'a Reader,
    pub(super) log: &'a Reader,
    pub(super) table: &'a TableHistory,
    pub(super) schema: Option<&'a Shape>,
}

pub(super) struct Identities {
    /// The last record of each timeline in the stream's log or table.
    timelines: BTreeMap<u64, u64>,
    recovered: Vec<RecoveredRun>,
    /// The timeline whose end a comparison of records has shown.
    ended: Option<u64>,
    /// By timeline, the originals that may be erased under another one.
    doubtful: BTreeMap<u64, IdSet>,
    /// By timeline, the originals that may be stored under another one.
    alike: BTreeMap<u64, IdSet>,
}

/// The intact records of one timeline that the stream seems to lack, by the ids of their first append.
struct Missing {
    first: Record,
    /// Whether neither log has the record before them on this timeline.
    follows_loss: bool,
    start: Start,
    /// By their first ids.
    appends: BTreeMap<u64, MissingAppend>,
}

/// What precedes the missing records of a timeline in the diverged log.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Start {
    SameTimeline,
    /// A record of this other timeline.
    After(u64),
    /// A recovery has appended them, so their place says nothing.
    Copied,
}

struct MissingAppend {
    end: u64,
    time: SystemTime,
    /// The id of its first record in the diverged log.
    in_old: u64,
}

/// Whether a record of the stream is a missing one.
enum Verdict {
    Same,
    Different,
    /// It has the same content, but its time proves nothing.
    Alike,
    Unknown,
}

enum Match {
    /// The record `last` is the same one. So are the others of its writer up to the record `before`, which differs, even if
    /// they are erased or corrupt.
    Same { last: u64, before: u64 },
    /// The records up to `before`, which differs, could not be compared. Those in `alike` have the same content.
    Unknown { before: u64, alike: IdSet },
}

impl Identities {
    pub(super) fn new(log: &Reader, table: &TableHistory, recovered: Vec<RecoveredRun>) -> Identities {
        let mut timelines = table.origin.sealed_timelines();
        for (timeline, last) in timelines_of(log) {
            timelines.insert(timeline, last.max(timelines.get(&timeline).copied().unwrap_or(0)));
        }
        Identities { timelines, recovered, ended: None, doubtful: BTreeMap::new(), alike: BTreeMap::new() }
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

    /// Returns whether the stream has a record that may be this original, without proof.
    pub(super) fn may_be_stored(&self, original: Place) -> bool {
        self.alike.get(&original.timeline()).is_some_and(|ids| ids.contains(original.id.get()))
    }

    /// Lets `find` recognize the diverged log's records from `first` on that the stream has on another timeline.
    pub(super) fn match_by_time(
        &mut self,
        histories: Histories<'_>,
        first: TransId,
        erased: &IdSet,
    ) -> Result<(), Error> {
        let mut in_place = BTreeMap::new();
        let mut aliases = Vec::new();
        for (timeline, missing) in self.missing_in(histories.old, first)? {
            let ids = missing.ids();
            let mut doubtful = IdSet::default();
            let mut all_alike = IdSet::default();

            // One of the logs may have lost the first record of a timeline.
            let may_be_common =
                missing.follows_loss || (!erased.contains(ids.start) && self.ended != Some(timeline));
            let predecessor_last =
                if let Start::After(other) = missing.start { self.last_of(other) } else { 0 };
            let on_predecessor = predecessor_last >= ids.start;
            let original = |id| (!self.is_copy(id)).then_some(id);
            match missing.compare(histories, ids.clone(), on_predecessor, original)? {
                Match::Same { last, before } => {
                    let end = self.timelines.values().copied().filter(|end| *end >= last).min();
                    in_place.insert(timeline, end.unwrap_or(last).min(before - 1));
                }
                Match::Unknown { before, alike } => {
                    // A corrupt header loses only the start. A differing record shows that the ids are the predecessor's.
                    let may_lack_start = !alike.is_empty() || (on_predecessor && before > predecessor_last);
                    if may_be_common || may_lack_start {
                        doubtful = erased.within(ids.start..ids.end.min(before));
                    }
                    all_alike = alike;
                }
            }

            let overlaps = |run: &&RecoveredRun| {
                run.timeline != timeline && run.first < ids.end && ids.start <= run.last
            };
            for run in self.recovered.iter().filter(overlaps) {
                let original = |id| Some(run.original_of(Place::new(TransId::new(id)?, run.onto))?.id.get());
                let on_predecessor = missing.start == Start::After(run.timeline);
                match missing.compare(histories, self.copies_of(run), on_predecessor, original)? {
                    Match::Same { before, .. } => {
                        aliases.push(RecoveredRun {
                            timeline,
                            last: run.last.min(before - 1),
                            ..run.clone()
                        });
                    }
                    Match::Unknown { before, alike } => {
                        if run.timeline == 0 || !alike.is_empty() {
                            let erased_copies = erased.within(self.copies_of(run));
                            let originals =
                                erased_copies.iter().filter_map(original).filter(|id| *id < before);
                            doubtful = doubtful.union(&originals.collect());
                        }
                        all_alike = all_alike.union(&alike);
                    }
                }
            }
            self.doubtful.insert(timeline, doubtful);
            self.alike.insert(timeline, all_alike);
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
                    let previous = record.id.previous().map_or(0, |id| old.place(id).timeline());
                    let start = if original != place {
                        Start::Copied
                    } else if previous == place.timeline() {
                        Start::SameTimeline
                    } else {
                        Start::After(previous)
                    };
                    let mut first = record.to_record();
                    first.id = original.id;
                    Missing { first, follows_loss, start, appends: BTreeMap::new() }
                });
                missing.add(original.id.get(), time, record.id.get());
            }
        }
        Ok(timelines)
    }
}

impl Missing {
    fn add(&mut self, id: u64, time: SystemTime, in_old: u64) {
        if let Some((first, last)) = self.appends.range_mut(..id).next_back()
            && (last.end, last.time, last.in_old + (id - first)) == (id, time, in_old)
        {
            last.end += 1;
        } else {
            self.appends.insert(id, MissingAppend { end: id + 1, time, in_old });
        }
    }

    fn ids(&self) -> Range<u64> {
        let ends = self.appends.first_key_value().zip(self.appends.last_key_value());
        ends.map_or(0..0, |((first, _), (_, last))| *first..last.end)
    }

    /// Compares the stream's records `stored` up to the first that differs. `on_predecessor` says that the stream counts them
    /// to the timeline before these. `original` returns the id of a record's first append, if it can be one of these.
    fn compare(
        &self,
        histories: Histories<'_>,
        stored: Range<u64>,
        on_predecessor: bool,
        original: impl Fn(u64) -> Option<u64>,
    ) -> Result<Match, Error> {
        let mut same = None;
        let mut alike = IdSet::default();
        let mut before = u64::MAX;
        for record in intact_records(histories.log, histories.table, stored) {
            let record = record?;
            let Some(id) = original(record.id.get()) else {
                before = record.id.get();
                break;
            };
            match self.judge(histories, id, &record, on_predecessor) {
                Verdict::Same => same = Some(id),
                Verdict::Alike => alike.insert(id),
                Verdict::Unknown => {}
                Verdict::Different => {
                    before = id;
                    break;
                }
            }
        }
        Ok(same.map_or(Match::Unknown { before, alike }, |last| Match::Same { last, before }))
    }

    /// Decides whether `record` is the one that was first appended as `id`.
    fn judge(&self, histories: Histories<'_>, id: u64, record: &Record, on_predecessor: bool) -> Verdict {
        let append = self.appends.range(..=id).next_back().filter(|(_, append)| id < append.end);
        let (Some((first, append)), Some(time)) = (append, record.appended_at) else {
            return Verdict::Unknown;
        };
        let is_alike = || {
            let in_old = TransId::new(append.in_old + (id - first));
            in_old.is_some_and(|in_old| is_alike(histories.old, in_old, record, histories.schema))
        };

        if time != append.time {
            // A corrupt batch header makes a time later, and loses the start of a timeline. Without that loss, the later of
            // two equal records is a retry.
            let has_lost_start =
                if time > append.time { on_predecessor } else { self.start == Start::SameTimeline };
            return if has_lost_start && is_alike() { Verdict::Alike } else { Verdict::Different };
        }

        // Times stand still after a clock was set back, so two histories can both begin with the time of their last common
        // batch.
        let is_first_after_loss = self.follows_loss && id == self.first.id.get();
        if Some(time) != self.first.appended_at
            || (is_first_after_loss && has_same_content(&self.first, record))
        {
            Verdict::Same
        } else if is_alike() {
            Verdict::Alike
        } else {
            Verdict::Unknown
        }
    }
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
