//! `IdSet`: a compressed set of record ids. Pure.

use std::ops::Range;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use roaring::RoaringTreemap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A set up to this size is stored as a list that people can read. A larger one is a Roaring bitmap in Base64.
const LISTED_MAX: u64 = 1024;

/// A set of record ids. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct IdSet(Arc<RoaringTreemap>);

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Stored {
    List(Vec<u64>),
    Bitmap(String),
}

impl IdSet {
    pub(crate) fn len(&self) -> u64 {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.serialized_size()
    }

    pub(crate) fn contains(&self, id: u64) -> bool {
        self.0.contains(id)
    }

    pub(crate) fn last(&self) -> Option<u64> {
        self.0.max()
    }

    /// Returns the id that has `index` lower ones.
    pub(crate) fn nth(&self, index: u64) -> Option<u64> {
        self.0.select(index)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = u64> {
        self.0.iter()
    }

    /// Returns the maximal ranges of consecutive ids, in order.
    pub(crate) fn runs(&self) -> impl Iterator<Item = Range<u64>> {
        let mut passed = 0;
        std::iter::from_fn(move || {
            let start = self.nth(passed)?;
            let end = self.first_absent(start);
            passed += end - start;
            Some(start..end)
        })
    }

    pub(crate) fn count_in(&self, ids: Range<u64>) -> u64 {
        let before = |end: u64| end.checked_sub(1).map_or(0, |last| self.0.rank(last));
        before(ids.end).saturating_sub(before(ids.start))
    }

    /// Returns the first id from `from` on that is not in the set.
    pub(crate) fn first_absent(&self, from: u64) -> u64 {
        let mut next = from;
        let mut step = 1;
        while self.contains(next) {
            if step == 1 || self.count_in(next..next + step) == step {
                next += step;
                step *= 2;
            } else {
                step /= 2;
            }
        }
        next
    }

    pub(crate) fn insert(&mut self, id: u64) {
        Arc::make_mut(&mut self.0).insert(id);
    }

    pub(crate) fn insert_range(&mut self, ids: Range<u64>) {
        if !ids.is_empty() {
            Arc::make_mut(&mut self.0).insert_range(ids);
        }
    }

    pub(crate) fn union(&self, other: &IdSet) -> IdSet {
        if self.is_empty() {
            return other.clone();
        }
        if other.is_empty() || self == other {
            return self.clone();
        }
        IdSet(Arc::new(&*self.0 | &*other.0))
    }

    pub(crate) fn without(&self, other: &IdSet) -> IdSet {
        if other.is_empty() {
            return self.clone();
        }
        IdSet(Arc::new(&*self.0 - &*other.0))
    }

    pub(crate) fn within(&self, ids: Range<u64>) -> IdSet {
        let mut kept = RoaringTreemap::clone(&self.0);
        kept.remove_range(..ids.start);
        kept.remove_range(ids.end..);
        IdSet(Arc::new(kept))
    }
}

impl PartialEq for IdSet {
    fn eq(&self, other: &IdSet) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || (self.len() == other.len() && self.0.is_subset(&other.0))
    }
}

impl Eq for IdSet {}

impl FromIterator<u64> for IdSet {
    fn from_iter<I: IntoIterator<Item = u64>>(ids: I) -> IdSet {
        IdSet(Arc::new(ids.into_iter().collect()))
    }
}

impl Serialize for IdSet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.len() <= LISTED_MAX {
            return Stored::List(self.iter().collect()).serialize(serializer);
        }
        let mut with_runs = RoaringTreemap::clone(&self.0);
        with_runs.optimize();
        let mut bytes = Vec::new();
        with_runs.serialize_into(&mut bytes).map_err(serde::ser::Error::custom)?;
        Stored::Bitmap(BASE64_STANDARD.encode(bytes)).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for IdSet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<IdSet, D::Error> {
        match Stored::deserialize(deserializer)? {
            Stored::List(ids) => Ok(ids.into_iter().collect()),
            Stored::Bitmap(text) => {
                let bytes = BASE64_STANDARD.decode(text).map_err(serde::de::Error::custom)?;
                let ids = RoaringTreemap::deserialize_from(&bytes[..]).map_err(serde::de::Error::custom)?;
                Ok(IdSet(Arc::new(ids)))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_is_read_back_from_a_list_and_from_a_bitmap() {
        let few: IdSet = [3, 1 << 40].into_iter().collect();
        let mut many = few.clone();
        many.insert_range(100..5_000_100);
        for set in [few, many] {
            let json = serde_json::to_string(&set).unwrap();
            assert!(json.len() < 2000, "{}", json.len());
            assert_eq!(serde_json::from_str::<IdSet>(&json).unwrap(), set);
        }
    }

    #[test]
    fn ranges_are_counted_and_passed_across_the_blocks_of_the_bitmap() {
        let edge = 1 << 32;
        let mut set: IdSet = [5, 7].into_iter().collect();
        set.insert_range(edge - 70_000..edge + 3);
        assert_eq!([4, 5, edge - 70_000, edge].map(|id| set.first_absent(id)), [4, 6, edge + 3, edge + 3]);
        for (ids, count) in [(0..5, 0), (0..6, 1), (7..edge + 1, 70_002), (edge + 2..u64::MAX, 1), (9..9, 0)]
        {
            assert_eq!((set.count_in(ids.clone()), set.within(ids).len()), (count, count));
        }
    }
}
