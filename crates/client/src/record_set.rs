//! `RecordSet`: the ids of the records to erase. It stores runs of consecutive ids, so that a year of history is small.

/// A set of record ids.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RecordSet {
    /// The first and the last id of each run. After `normalize` they are sorted, and neither overlap nor touch.
    runs: Vec<(u64, u64)>,
}

/// Collects a [`RecordSet`] from ids in any order, in bounded memory.
#[derive(Debug, Default)]
pub(crate) struct RecordSetBuilder(RecordSet);

/// The set has too many runs. The field is an id before which it has `RUNS_MAX` of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TooScattered(pub(super) u64);

/// The limit on the runs of a set. Each takes 16 bytes.
pub(crate) const RUNS_MAX: usize = 5_000_000;

impl RecordSetBuilder {
    pub(crate) fn extend(&mut self, ids: &[u64]) -> Result<(), TooScattered> {
        for &id in ids {
            match self.0.runs.last_mut() {
                Some((_, last)) if last.checked_add(1) == Some(id) => *last = id,
                _ => self.0.runs.push((id, id)),
            }
        }
        if self.0.runs.len() > RUNS_MAX + RUNS_MAX / 2 { self.normalize() } else { Ok(()) }
    }

    pub(crate) fn finish(mut self) -> Result<RecordSet, TooScattered> {
        self.normalize()?;
        Ok(self.0)
    }

    fn normalize(&mut self) -> Result<(), TooScattered> {
        let runs = &mut self.0.runs;
        runs.sort_unstable();
        runs.dedup_by(|(first, last), (_, earlier_last)| {
            let is_joined = *first <= earlier_last.saturating_add(1);
            if is_joined {
                *earlier_last = (*last).max(*earlier_last);
            }
            is_joined
        });
        runs.get(RUNS_MAX).map_or(Ok(()), |(first, _)| Err(TooScattered(*first)))
    }
}

impl RecordSet {
    pub(crate) fn len(&self) -> u64 {
        self.runs.iter().map(|(first, last)| last - first + 1).sum()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    pub(crate) fn contains(&self, id: u64) -> bool {
        self.runs.iter().any(|(first, last)| (*first..=*last).contains(&id))
    }

    pub(crate) fn last(&self) -> Option<u64> {
        self.runs.last().map(|(_, last)| *last)
    }

    /// Returns the id that has `position` lower ones before it.
    pub(crate) fn get(&self, mut position: u64) -> Option<u64> {
        for (first, last) in &self.runs {
            if position <= last - first {
                return Some(first + position);
            }
            position -= last - first + 1;
        }
        None
    }

    /// Returns the lowest id that is 0 or above `last_valid`.
    pub(crate) fn first_outside(&self, last_valid: u64) -> Option<u64> {
        let (first, _) = self.runs.iter().find(|(first, last)| *first == 0 || *last > last_valid)?;
        Some(if *first == 0 { 0 } else { (*first).max(last_valid + 1) })
    }

    /// Returns the ids in order, in batches of at most `size`.
    pub(crate) fn batches(&self, size: usize) -> impl Iterator<Item = Vec<u64>> {
        let mut ids = self.runs.iter().flat_map(|(first, last)| *first..=*last);
        std::iter::from_fn(move || {
            let batch: Vec<u64> = ids.by_ref().take(size).collect();
            (!batch.is_empty()).then_some(batch)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_in_any_order_come_back_sorted_and_once() {
        let mut builder = RecordSetBuilder::default();
        for ids in [&[7, 8, 9][..], &[2, 3], &[8, 12], &[4]] {
            builder.extend(ids).unwrap();
        }
        let set = builder.finish().unwrap();
        assert_eq!(set.runs, [(2, 4), (7, 9), (12, 12)]);
        assert_eq!(set.batches(4).collect::<Vec<_>>(), [vec![2, 3, 4, 7], vec![8, 9, 12]]);
        assert_eq!((set.len(), set.last()), (7, Some(12)));
        assert_eq!([0, 3, 6, 7].map(|position| set.get(position)), [Some(2), Some(7), Some(12), None]);
        assert_eq!([4, 7, 12].map(|last| set.first_outside(last)), [Some(7), Some(8), None]);
    }
}
