//! `Marks`: leads from the offsets of a topic's partitions to the records of its log.
//!
//! The stamps of the records are the truth. Marks only spare a search from the beginning, so any of them may be lost.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use rtrans::{Error, Likeness, Place, Reader, RecordBatch, TransId};
use serde::{Deserialize, Serialize};

use crate::log::mark::Mark;

/// A new mark is made after so many bytes of records.
const SPACING_BYTES: usize = 256 << 10;

/// The marks of a log have about so many offsets together, in memory and in their file, and there are at least the third number.
const OFFSETS_MAX: usize = 16 << 10;
const STORED_OFFSETS_MAX: usize = 2 << 10;
const MARKS_MIN: usize = 32;
const MARKS_MAX: usize = 1024;

/// How many places are remembered at which readers have stopped.
const CURSORS_MAX: usize = 64;

#[derive(Clone, Debug)]
pub(crate) struct Marks {
    /// Before the first record of the log, and after the last one.
    pub(crate) start: Arc<Mark>,
    pub(crate) end: Arc<Mark>,
    /// Those between, in order.
    spaced: Vec<Arc<Mark>>,
    /// The bytes of the records after the last of these.
    unmarked_bytes: usize,
    cursors: VecDeque<Arc<Mark>>,
}

/// Marks as their file has them.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Stored {
    marks: Vec<StoredMark>,
}

#[derive(Debug, Serialize, Deserialize)]
struct StoredMark {
    id: u64,
    /// That of the record before it, which shows whether the log is still the same up to here.
    timeline: u64,
    others: Vec<u64>,
}

impl Marks {
    /// Returns marks that know only the beginning of a log.
    pub(crate) fn from(start: Mark) -> Marks {
        let start = Arc::new(start);
        Marks {
            end: Arc::clone(&start),
            start,
            spaced: Vec::new(),
            unmarked_bytes: 0,
            cursors: VecDeque::new(),
        }
    }

    /// Returns the marks of a log whose records are all in partition 0.
    pub(crate) fn of_one(ids: Range<TransId>) -> Marks {
        Marks {
            end: Arc::new(Mark::new(ids.end, Vec::new())),
            ..Marks::from(Mark::new(ids.start, Vec::new()))
        }
    }

    /// Returns those of some stored marks that are still true, unless there is none.
    pub(crate) fn restored(Stored { marks }: Stored, log: &Reader) -> Option<Marks> {
        let is_true = |id: TransId, timeline| {
            id <= log.next_id()
                && id.previous().is_none_or(|last| {
                    log.look(Place::new(last, timeline)).is_ok_and(|is| is == Likeness::Same)
                })
        };
        let true_ones = marks.into_iter().map_while(|mark| {
            Some(Arc::new(Mark::new(
                TransId::new(mark.id).filter(|id| is_true(*id, mark.timeline))?,
                mark.others,
            )))
        });
        let mut spaced: Vec<_> = true_ones.collect();
        let (start, end) = (Arc::clone(spaced.first()?), spaced.pop()?);
        Some(Marks { start, end, spaced, unmarked_bytes: 0, cursors: VecDeque::new() })
    }

    pub(crate) fn stored(&self, log: &Reader) -> Stored {
        let step = self.spaced.len().div_ceil(self.count_within(STORED_OFFSETS_MAX)).max(1);
        let chosen = [&self.start].into_iter().chain(self.spaced.iter().step_by(step)).chain([&self.end]);
        let stored = |mark: &Arc<Mark>| StoredMark {
            id: mark.id().get(),
            timeline: mark.id().previous().map_or(0, |last| log.place(last).timeline()),
            others: mark.others().to_vec(),
        };
        Stored { marks: chosen.map(stored).collect() }
    }

    pub(crate) fn ids(&self) -> Range<TransId> {
        self.start.id()..self.end.id()
    }

    /// Follows the log to its present records. Its end must not have been trimmed.
    pub(crate) fn follow(&mut self, log: &Reader, ids: Range<TransId>) -> Result<(), Error> {
        let mut end = Mark::clone(&self.end);
        for batch in undamaged(log, end.id()..ids.end) {
            for record in batch?.records() {
                end.pass(record.id, end.place_of(record));
                self.unmarked_bytes += record.bytes.len();
            }
            if self.unmarked_bytes >= SPACING_BYTES {
                self.add_spaced(end.clone());
            }
        }
        end.move_to(ids.end.max(end.id()));
        self.end = Arc::new(end);
        if ids.start > self.start.id() {
            self.start = Arc::new(self.at(log, ids.start)?);
            self.spaced.retain(|mark| mark.id() > ids.start);
            self.cursors.retain(|mark| mark.id() > ids.start);
        }
        Ok(())
    }

    fn add_spaced(&mut self, mark: Mark) {
        self.unmarked_bytes = 0;
        self.spaced.push(Arc::new(mark));
        // The newest marks stay, because most readers are there. Of the others, the one goes that leaves the smallest gap.
        if self.spaced.len() > self.count_within(OFFSETS_MAX) {
            let gaps =
                self.spaced.array_windows().map(|[before, _, after]| after.id().get() - before.id().get());
            let smallest = (1..).zip(gaps.take(self.spaced.len() / 4 * 3)).min_by_key(|(_, gap)| *gap);
            self.spaced.remove(smallest.map_or(0, |(place, _)| place));
        }
    }

    fn count_within(&self, offsets: usize) -> usize {
        (offsets / (1 + self.end.others().len())).clamp(MARKS_MIN, MARKS_MAX)
    }

    pub(crate) fn remember(&mut self, cursor: Mark) {
        if self.ids().contains(&cursor.id()) && self.cursors.iter().all(|known| known.id() != cursor.id()) {
            let is_full = self.cursors.len() == CURSORS_MAX;
            self.cursors.pop_front_if(|_| is_full);
            self.cursors.push_back(Arc::new(cursor));
        }
    }

    /// Returns the last known marks that pass a test and the first that does not. The test passes up to some place only.
    fn around(&self, passes: impl Fn(&Mark) -> bool) -> (&Arc<Mark>, &Arc<Mark>) {
        let at = self.spaced.partition_point(|mark| passes(mark));
        let near = || {
            self.spaced
                .iter()
                .skip(at.saturating_sub(1))
                .take(2)
                .chain(&self.cursors)
                .chain([&self.start, &self.end])
        };
        let before = near().filter(|mark| passes(mark)).max_by_key(|mark| mark.id());
        let after = near().filter(|mark| !passes(mark)).min_by_key(|mark| mark.id());
        (before.unwrap_or(&self.start), after.unwrap_or(&self.end))
    }

    /// Returns a mark from which a reader finds the record of a partition with this offset, or else a later one.
    pub(crate) fn before(&self, partition: u32, offset: u64) -> Arc<Mark> {
        let (before, after) = self.around(|mark| mark.offset(partition) <= offset);
        let ahead = offset.saturating_sub(before.offset(partition));
        if partition > 0 || ahead == 0 || before.in_others() != after.in_others() {
            return Arc::clone(before);
        }
        let id =
            TransId::new(before.id().get().saturating_add(ahead)).map_or(after.id(), |id| id.min(after.id()));
        Arc::new(Mark::new(id, before.others().to_vec()))
    }

    /// Returns the mark before a record of the log.
    pub(crate) fn at(&self, log: &Reader, id: TransId) -> Result<Mark, Error> {
        let (before, after) = self.around(|mark| mark.id() <= id);
        let after = if before.id() == id { before } else { after };
        traced_back(log, id..after.id(), after, Some(before))
    }
}

/// Returns the mark before some records, given the one after them. An earlier mark shows which partitions have no record among them.
pub(crate) fn traced_back(
    log: &Reader,
    ids: Range<TransId>,
    after: &Mark,
    earlier: Option<&Mark>,
) -> Result<Mark, Error> {
    let mut mark = Mark::new(ids.start, after.others().to_vec());
    let may_have =
        |(partition, next): (u32, &u64)| *next > earlier.map_or(0, |earlier| earlier.offset(partition));
    let mut unseen: Vec<bool> = (1..).zip(after.others()).map(may_have).collect();
    let mut batches = undamaged(log, ids);
    while let Some(batch) = unseen.contains(&true).then(|| batches.next()).flatten() {
        for (partition, offset) in batch?.records().map(|record| after.place_of(record)) {
            if (partition as usize)
                .checked_sub(1)
                .and_then(|place| unseen.get_mut(place))
                .is_some_and(std::mem::take)
            {
                mark.set(partition, offset);
            }
        }
    }
    Ok(mark)
}

/// Damage is reported to those who read it. It must not keep all others from finding their offsets.
fn undamaged(log: &Reader, ids: Range<TransId>) -> impl Iterator<Item = Result<RecordBatch, Error>> {
    let batches = (!ids.is_empty()).then(|| log.batches(ids).in_passing());
    batches.into_iter().flatten().filter(|batch| !matches!(batch, Err(Error::Corrupt(_))))
}
