//! A hash table of fixed size from 128 bits to an id. It has so many slots that a lookup rarely needs a second one.

use std::hash::{BuildHasher, RandomState};

/// The most entries of a table.
pub(super) const IDS_MAX: usize = 8192;

const SLOTS: usize = 4 * IDS_MAX;

/// Is no index of an entry.
const VACANT: u16 = u16::MAX;

pub(super) struct IdTable {
    /// Indexes into `entries`, with linear probing.
    slots: Box<[u16; SLOTS]>,
    entries: Vec<(u128, u16)>,
    /// Random, so that no choice of values can make all of them collide.
    seed: u128,
}

impl Default for IdTable {
    #[expect(clippy::large_stack_arrays, reason = "a known length spares each lookup a bounds check")]
    fn default() -> IdTable {
        let random = RandomState::new();
        let seed = u128::from(random.hash_one(0)) << 64 | u128::from(random.hash_one(1));
        IdTable { slots: Box::new([VACANT; SLOTS]), entries: Vec::new(), seed }
    }
}

impl IdTable {
    pub(super) fn clear(&mut self) {
        self.slots.fill(VACANT);
        self.entries.clear();
    }

    /// Returns the key's id, or else stores the result of `find_id`, unless the table is full.
    #[inline]
    pub(super) fn get_or_insert(&mut self, key: u128, find_id: impl FnOnce() -> Option<u16>) -> Option<u16> {
        let mut slot = self.hash(key) % SLOTS;
        while let Some((stored, id)) = self.entries.get(usize::from(*self.slots.get(slot)?)) {
            if *stored == key {
                return Some(*id);
            }
            slot = (slot + 1) % SLOTS;
        }
        self.insert(slot, key, find_id)
    }

    #[cold]
    #[inline(never)]
    fn insert(&mut self, slot: usize, key: u128, find_id: impl FnOnce() -> Option<u16>) -> Option<u16> {
        let id = find_id()?;
        if self.entries.len() < IDS_MAX {
            *self.slots.get_mut(slot)? = u16::try_from(self.entries.len()).ok()?;
            self.entries.push((key, id));
        }
        Some(id)
    }

    /// Multiplies the halves of the key, and folds the product.
    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "it takes parts of a hash")]
    fn hash(&self, key: u128) -> usize {
        let mixed = key ^ self.seed;
        let product = u128::from(mixed as u64).wrapping_mul(mixed >> 64);
        (product ^ product >> 64) as usize
    }
}
