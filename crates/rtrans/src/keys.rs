//! `Keys`: the most recent appends that had an idempotency key, so that a caller can recognise a retry. They are part
//! of a log's state, and this module does no I/O.
//!
//! A key either stands alone or belongs to a *series*, the numbered appends of one producer. Each series has a capacity
//! of its own, so that a busy producer evicts no other keys.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::append_key::KeyedAppend;

/// How many keys outside a series are retained: enough for the appends that were in flight when a server stopped.
const KEYS_MAX: usize = 1024;

/// How many series are retained. The series whose last append is the oldest is evicted first.
const SERIES_MAX: usize = 4096;

/// How many appends of one series are retained. Kafka clients have at most five in flight.
const APPENDS_PER_SERIES_MAX: usize = 8;

/// The retained keyed appends. Each list has the oldest append first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Keys {
    /// The appends whose keys belong to no series.
    standalone: VecDeque<KeyedAppend>,
    /// The appends of each series. Behind an `Arc`, because readers clone the state of a log without needing its keys.
    in_series: Arc<BTreeMap<u64, VecDeque<KeyedAppend>>>,
}

impl Keys {
    pub(crate) fn add(&mut self, append: KeyedAppend) {
        let Some((series, _)) = append.key.series() else {
            if self.standalone.len() == KEYS_MAX {
                self.standalone.pop_front();
            }
            return self.standalone.push_back(append);
        };

        let in_series = Arc::make_mut(&mut self.in_series);
        if in_series.len() == SERIES_MAX
            && !in_series.contains_key(&series)
            && let Some((&oldest_series, _)) =
                in_series.iter().min_by_key(|(_, appends)| appends.back().map(|last| last.first))
        {
            in_series.remove(&oldest_series);
        }

        let appends = in_series.entry(series).or_default();
        if appends.len() == APPENDS_PER_SERIES_MAX {
            appends.pop_front();
        }
        appends.push_back(append);
    }

    /// Forgets each append that has a record after `last_kept`. Its retry must append that record again, instead of
    /// being acknowledged as a duplicate.
    pub(crate) fn roll_back(&mut self, last_kept: u64) {
        let is_kept = |append: &KeyedAppend| {
            append.first.get().saturating_add(append.count.saturating_sub(1).into()) <= last_kept
        };
        self.standalone.retain(is_kept);
        Arc::make_mut(&mut self.in_series).retain(|_, appends| {
            appends.retain(is_kept);
            !appends.is_empty()
        });
    }

    /// Returns all appends in the order of their records.
    pub(crate) fn all(&self) -> Vec<KeyedAppend> {
        let series_appends = self.in_series.values().flatten();
        let mut all: Vec<KeyedAppend> = self.standalone.iter().chain(series_appends).copied().collect();
        all.sort_by_key(|append| append.first);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::append_key::AppendKey;
    use crate::ids::TransId;

    #[test]
    fn a_busy_series_pushes_out_neither_a_single_key_nor_a_quiet_series() {
        let append = |key, id| KeyedAppend { key, first: TransId::new(id).unwrap(), count: 1 };
        let mut keys = Keys::default();
        keys.add(append(AppendKey { key: [1; 16], digest: 2 }, 1));
        keys.add(append(AppendKey::in_series(7, [0; 6]), 2));
        (3..3000).for_each(|id| keys.add(append(AppendKey::in_series(8, [0; 6]), id)));
        let firsts = |keys: &Keys| keys.all().iter().map(|append| append.first.get()).collect::<Vec<_>>();
        assert_eq!(firsts(&keys), [1, 2].into_iter().chain(2992..3000).collect::<Vec<_>>());
        (3000..8000).for_each(|id| keys.add(append(AppendKey::in_series(id, [0; 6]), id)));
        assert_eq!(firsts(&keys), [1].into_iter().chain(3904..8000).collect::<Vec<_>>());
    }
}
