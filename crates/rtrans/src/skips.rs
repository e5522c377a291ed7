//! `Skips`: the ids that [`Log::skip_to`](crate::Log::skip_to) has left without a record, as when a log catches up with
//! a table that is ahead of it. Subtracting two ids therefore does not count the records between them: use
//! [`Skips::count`].

use std::ops::Range;

/// The skipped ids of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Skips {
    /// In order. No range is empty, and none touches another.
    ranges: Vec<Range<u64>>,
}

impl Skips {
    /// Adds skipped ids. Adding known ones changes nothing.
    pub(crate) fn add(&mut self, ids: Range<u64>) {
        if ids.is_empty() {
            return;
        }
        let merged = self.end_before(ids.start)..self.first_from(ids.end);
        let from = self.ranges.partition_point(|range| range.start < merged.start);
        let upto = self.ranges.partition_point(|range| range.start < merged.end);
        self.ranges.splice(from..upto, [merged]);
    }

    /// Forgets the ids from `next` on, because they will be reused.
    pub(crate) fn truncate(&mut self, next: u64) {
        self.ranges.retain(|range| range.start < next);
        if let Some(last) = self.ranges.last_mut() {
            last.end = last.end.min(next);
        }
    }

    /// Returns the skipped range that contains `id`.
    pub(crate) fn containing(&self, id: u64) -> Option<&Range<u64>> {
        self.ending_after(id).first().filter(|range| range.start <= id)
    }

    /// Returns the first id from `id` on that is not skipped.
    pub(crate) fn first_from(&self, id: u64) -> u64 {
        self.containing(id).map_or(id, |range| range.end)
    }

    /// Lowers the exclusive bound `end` past any skipped ids directly before it.
    pub(crate) fn end_before(&self, end: u64) -> u64 {
        self.containing(end.saturating_sub(1)).map_or(end, |range| range.start)
    }

    /// Splits `ids` at the skips. Returns the runs of consecutive ids that have records, intact or lost.
    pub(crate) fn runs(&self, mut ids: Range<u64>) -> impl Iterator<Item = Range<u64>> {
        std::iter::from_fn(move || {
            let start = self.first_from(ids.start);
            let end = self.ending_after(start).first().map_or(ids.end, |range| range.start.min(ids.end));
            ids.start = end;
            (start < end).then_some(start..end)
        })
    }

    /// Counts the records with these ids, intact or lost.
    pub(crate) fn count(&self, ids: Range<u64>) -> u64 {
        self.runs(ids).map(|run| run.end - run.start).sum()
    }

    /// Returns the id at which the last `count` records among `ids` begin, or `ids.start` if there are fewer.
    pub(crate) fn start_of_last(&self, ids: Range<u64>, count: u64) -> u64 {
        let Some(mut records_to_skip) = self.count(ids.clone()).checked_sub(count) else { return ids.start };
        for run in self.runs(ids.clone()) {
            match records_to_skip.checked_sub(run.end - run.start) {
                Some(remainder) => records_to_skip = remainder,
                None => return run.start + records_to_skip,
            }
        }
        ids.end.max(ids.start)
    }

    fn ending_after(&self, id: u64) -> &[Range<u64>] {
        self.ranges.split_at(self.ranges.partition_point(|range| range.end <= id)).1
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::proptest;

    use super::*;

    proptest! {
        #[test]
        fn ranges_behave_like_the_set_of_their_ids(added in vec((1..40_u64, 0..6_u64), 0..8), next in 1..50_u64) {
            let mut skips = Skips::default();
            let mut kept: Vec<u64> = (1..50).collect();
            for (start, len) in added {
                skips.add(start..start + len);
                kept.retain(|id| *id >= next || !(start..start + len).contains(id));
            }
            skips.truncate(next);

            assert!(skips.runs(1..50).flatten().eq(kept.iter().copied()));
            assert!(skips.ranges.windows(2).all(|pair| pair[0].end < pair[1].start));
            for (count, id) in (1..).zip(kept.iter().rev()) {
                assert_eq!(skips.count(*id..50), count);
                assert_eq!(skips.start_of_last(1..50, count), *id);
            }
        }
    }
}
