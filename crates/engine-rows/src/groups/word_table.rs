//! `WordTable`: numbers keys of up to four words in the order of their first appearance. A slot holds its key, so a lookup
//! misses the cache at most once.

use std::hash::{BuildHasher, RandomState};
use std::hint::black_box;

use crate::groups::{CACHED_TABLE_BYTES, PREFETCHED_KEYS, UNKNOWN};

pub(super) const WORDS_MAX: usize = 4;

const FIRST_SLOTS: usize = 256;

/// Up to this size, a table grows fourfold, because rehashing costs more than its memory.
const SMALL_SLOTS: usize = 1 << 18;

/// The keys of some rows.
pub(super) struct Words<'w> {
    /// A word of each key. It is zero for NULL.
    pub(super) columns: Vec<&'w [u64]>,
    /// For each row, a bit for each word that is NULL. It is empty if none is.
    pub(super) nulls: &'w [u8],
}

pub(super) trait WordTable: Send {
    /// Appends the number of each row's key.
    fn intern(&mut self, words: &Words<'_>, numbers: &mut Vec<u32>);
    fn len(&self) -> usize;
    fn bytes(&self) -> usize;
    /// Returns the columns and the NULLs of all keys, by their numbers.
    fn into_words(self: Box<Self>) -> (Vec<Vec<u64>>, Vec<u8>);
}

pub(super) fn word_table(words: usize) -> Box<dyn WordTable> {
    match words {
        1 => Box::new(Table::<1>::new()),
        2 => Box::new(Table::<2>::new()),
        3 => Box::new(Table::<3>::new()),
        _ => Box::new(Table::<WORDS_MAX>::new()),
    }
}

#[derive(Clone, Copy)]
struct Slot<const N: usize> {
    words: [u64; N],
    nulls: u32,
    number: u32,
}

/// Has linear probing, and is at most half full before a batch of lookups.
struct Table<const N: usize> {
    /// Their number is a power of two.
    slots: Vec<Slot<N>>,
    len: u32,
    /// Random, so that no choice of keys can make all of them collide.
    seeds: [u64; 2],
}

impl<const N: usize> Table<N> {
    const VACANT: Slot<N> = Slot { words: [0; N], nulls: 0, number: UNKNOWN };

    fn new() -> Table<N> {
        let random = RandomState::new();
        Table {
            slots: vec![Self::VACANT; FIRST_SLOTS],
            len: 0,
            seeds: [random.hash_one(0), random.hash_one(1) | 1],
        }
    }

    /// Takes the high bits of the hash, so that growing moves the keys in their order.
    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "it takes parts of a hash")]
    fn first_slot(&self, words: [u64; N]) -> usize {
        let fold = |hash: u64, word: &u64| {
            let product = u128::from(hash ^ word).wrapping_mul(u128::from(self.seeds[1]));
            product as u64 ^ (product >> 64) as u64
        };
        let hash = words.iter().fold(self.seeds[0], fold).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        hash.wrapping_shr(64_u32.wrapping_sub(self.slots.len().trailing_zeros())) as usize
    }

    #[inline]
    #[expect(clippy::indexing_slicing, reason = "slots are masked, and all columns have the same rows")]
    fn find_or_insert(&mut self, mut index: usize, words: [u64; N], nulls: u32) -> u32 {
        let mask = self.slots.len().wrapping_sub(1);
        loop {
            let slot = &mut self.slots[index];
            if slot.number == UNKNOWN {
                *slot = Slot { words, nulls, number: self.len };
                self.len += 1;
                return slot.number;
            }
            if slot.words == words && slot.nulls == nulls {
                return slot.number;
            }
            index = index.wrapping_add(1) & mask;
        }
    }

    #[cold]
    #[expect(clippy::indexing_slicing, reason = "slots are masked, and all columns have the same rows")]
    fn grow(&mut self) {
        let size = self.slots.len() * if self.slots.len() < SMALL_SLOTS { 4 } else { 2 };
        let old = std::mem::replace(&mut self.slots, vec![Self::VACANT; size]);
        for slot in old.into_iter().filter(|slot| slot.number != UNKNOWN) {
            let mut index = self.first_slot(slot.words);
            while self.slots[index].number != UNKNOWN {
                index = index.wrapping_add(1) & (size - 1);
            }
            self.slots[index] = slot;
        }
    }
}

impl<const N: usize> WordTable for Table<N> {
    #[expect(clippy::indexing_slicing, reason = "slots are masked, and all columns have the same rows")]
    fn intern(&mut self, words: &Words<'_>, numbers: &mut Vec<u32>) {
        let rows = words.columns[0].len();
        let columns: [&[u64]; N] = std::array::from_fn(|column| &words.columns[column][..rows]);
        let key = |row: usize| columns.map(|column| column[row]);
        let first = numbers.len();
        numbers.resize(first + rows, 0);

        let mut starts = [0; PREFETCHED_KEYS];
        for (numbers, first_row) in
            numbers[first..].chunks_mut(PREFETCHED_KEYS).zip((0..).step_by(PREFETCHED_KEYS))
        {
            if 2 * self.len as usize > self.slots.len() {
                self.grow();
            }
            let starts = &mut starts[..numbers.len()];
            for (start, row) in starts.iter_mut().zip(first_row..rows) {
                *start = self.first_slot(key(row));
            }
            if self.bytes() > CACHED_TABLE_BYTES {
                black_box(starts.iter().fold(0, |all, start| all ^ self.slots[*start].number));
            }
            for ((number, start), row) in numbers.iter_mut().zip(starts).zip(first_row..rows) {
                *number = self.find_or_insert(
                    *start,
                    key(row),
                    words.nulls.get(row).map_or(0, |it| u32::from(*it)),
                );
            }
        }
    }

    fn len(&self) -> usize {
        self.len as usize
    }

    fn bytes(&self) -> usize {
        size_of_val(&self.slots[..])
    }

    #[expect(clippy::cast_possible_truncation, reason = "a slot has at most four bits of NULLs")]
    #[expect(clippy::indexing_slicing, reason = "slots are masked, and all columns have the same rows")]
    fn into_words(self: Box<Self>) -> (Vec<Vec<u64>>, Vec<u8>) {
        // The vacant slots go to a spare row, which saves a branch that no processor could predict.
        let spare = self.len as usize;
        let mut columns: [Vec<u64>; N] = std::array::from_fn(|_| vec![0; spare + 1]);
        let mut nulls = vec![0; spare + 1];
        for slot in &self.slots {
            let row = spare.min(slot.number as usize);
            columns.iter_mut().zip(slot.words).for_each(|(column, word)| column[row] = word);
            if slot.nulls != 0 {
                nulls[row] = slot.nulls as u8;
            }
        }
        for column in &mut columns {
            column.truncate(spare);
        }
        nulls.truncate(spare);
        (columns.into(), nulls)
    }
}
