//! `StringTable`: numbers strings or binary values in the order of their first appearance. NULL is a value.

use std::hash::{BuildHasher, Hasher};
use std::hint::black_box;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayBuilder, ArrayRef, AsArray, GenericByteArray, GenericByteBuilder,
};
use datafusion::arrow::datatypes::{BinaryType, ByteArrayType, DataType, Utf8Type};
use datafusion::common::resources_err;
use datafusion::error::Result;
use foldhash::fast::RandomState;

use crate::groups::{CACHED_TABLE_BYTES, PREFETCHED_KEYS, UNKNOWN};

const FIRST_SLOTS: usize = 256;

pub(super) trait StringTable: Send {
    /// Appends the number of each value, or of those at `rows`.
    fn intern(&mut self, values: &dyn Array, rows: Option<&[u32]>, numbers: &mut Vec<u32>) -> Result<()>;
    fn len(&self) -> usize;
    fn bytes(&self) -> usize;
    /// Returns the values by their numbers.
    fn finish(&mut self) -> ArrayRef;
}

pub(super) fn string_table(data_type: &DataType) -> Option<Box<dyn StringTable>> {
    match data_type {
        DataType::Utf8 => Some(Box::new(Table::<Utf8Type>::new())),
        DataType::Binary => Some(Box::new(Table::<BinaryType>::new())),
        _ => None,
    }
}

#[derive(Clone, Copy)]
struct Slot {
    /// Its high bits are the first slot to try, so growing needs no value.
    hash: u32,
    number: u32,
}

const VACANT: Slot = Slot { hash: 0, number: UNKNOWN };

/// Has linear probing, and is at most half full before a batch of lookups.
struct Table<T: ByteArrayType> {
    /// Their number is a power of two.
    slots: Vec<Slot>,
    values: GenericByteBuilder<T>,
    null_number: u32,
    hasher: RandomState,
}

impl<T: ByteArrayType<Offset = i32>> Table<T> {
    fn new() -> Table<T> {
        let values = GenericByteBuilder::with_capacity(FIRST_SLOTS, FIRST_SLOTS);
        Table {
            slots: vec![VACANT; FIRST_SLOTS],
            values,
            null_number: UNKNOWN,
            hasher: RandomState::default(),
        }
    }

    #[inline]
    fn hash(&self, value: &[u8]) -> u32 {
        let mut hasher = self.hasher.build_hasher();
        hasher.write(value);
        (hasher.finish().wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as u32
    }

    #[inline]
    fn first_slot(&self, hash: u32) -> usize {
        hash.wrapping_shr(32_u32.wrapping_sub(self.slots.len().trailing_zeros())) as usize
    }

    #[expect(clippy::cast_possible_truncation, reason = "the offsets of the values have 31 bits")]
    fn next_number(&self) -> u32 {
        self.values.len() as u32
    }

    #[inline]
    #[expect(
        clippy::indexing_slicing,
        reason = "slots are masked, and hold only the numbers of stored values"
    )]
    fn stored(&self, number: u32) -> &[u8] {
        let offsets = &self.values.offsets_slice()[number as usize..];
        &self.values.values_slice()[offsets[0].cast_unsigned() as usize..offsets[1].cast_unsigned() as usize]
    }

    #[inline]
    #[expect(
        clippy::indexing_slicing,
        reason = "slots are masked, and hold only the numbers of stored values"
    )]
    fn find_or_insert(&mut self, hash: u32, value: &T::Native) -> u32 {
        let mask = self.slots.len().wrapping_sub(1);
        let mut index = self.first_slot(hash);
        loop {
            let slot = self.slots[index];
            if slot.number == UNKNOWN {
                let number = self.next_number();
                self.slots[index] = Slot { hash, number };
                self.values.append_value(value);
                return number;
            }
            if slot.hash == hash && self.stored(slot.number) == AsRef::<[u8]>::as_ref(value) {
                return slot.number;
            }
            index = index.wrapping_add(1) & mask;
        }
    }

    fn null(&mut self) -> u32 {
        if self.null_number == UNKNOWN {
            self.null_number = self.next_number();
            self.values.append_null();
        }
        self.null_number
    }

    #[cold]
    #[expect(
        clippy::indexing_slicing,
        reason = "slots are masked, and hold only the numbers of stored values"
    )]
    fn grow(&mut self) {
        let size = self.slots.len() * 4;
        let old = std::mem::replace(&mut self.slots, vec![VACANT; size]);
        for slot in old.into_iter().filter(|slot| slot.number != UNKNOWN) {
            let mut index = self.first_slot(slot.hash);
            while self.slots[index].number != UNKNOWN {
                index = index.wrapping_add(1) & (size - 1);
            }
            self.slots[index] = slot;
        }
    }

    /// Loads the first slots, and then the values that they point to.
    #[expect(
        clippy::indexing_slicing,
        reason = "slots are masked, and hold only the numbers of stored values"
    )]
    fn prefetch(&self, hashes: &[u32]) {
        let mut numbers = [0; PREFETCHED_KEYS];
        for (number, hash) in numbers.iter_mut().zip(hashes) {
            let slot = self.slots[self.first_slot(*hash)];
            *number = if slot.hash == *hash { slot.number as usize } else { 0 };
        }
        let (offsets, bytes) = (self.values.offsets_slice(), self.values.values_slice());
        let first_byte = |number: usize| bytes.get(offsets.get(number)?.cast_unsigned() as usize);
        black_box(numbers.into_iter().filter_map(first_byte).fold(0, |all, byte| all ^ byte));
    }

    #[expect(
        clippy::indexing_slicing,
        reason = "slots are masked, and hold only the numbers of stored values"
    )]
    fn intern_rows(&mut self, values: &GenericByteArray<T>, rows: &[usize], numbers: &mut Vec<u32>) {
        if 2 * self.values.len() > self.slots.len() {
            self.grow();
        }
        let mut hashes = [0; PREFETCHED_KEYS];
        for (hash, row) in hashes.iter_mut().zip(rows) {
            *hash = self.hash(values.value(*row).as_ref());
        }
        if self.bytes() > CACHED_TABLE_BYTES {
            self.prefetch(&hashes[..rows.len()]);
        }
        for (hash, row) in hashes.into_iter().zip(rows) {
            numbers.push(if values.is_null(*row) {
                self.null()
            } else {
                self.find_or_insert(hash, values.value(*row))
            });
        }
    }
}

impl<T: ByteArrayType<Offset = i32>> StringTable for Table<T> {
    #[expect(
        clippy::indexing_slicing,
        reason = "slots are masked, and hold only the numbers of stored values"
    )]
    fn intern(&mut self, values: &dyn Array, rows: Option<&[u32]>, numbers: &mut Vec<u32>) -> Result<()> {
        let values = values.as_bytes::<T>();
        if self.values.values_slice().len() + values.value_data().len() > i32::MAX as usize {
            return resources_err!("the keys of an aggregate exceed 2 GiB");
        }

        let count = rows.map_or(values.len(), <[u32]>::len);
        numbers.reserve(count);
        let mut chunk = [0; PREFETCHED_KEYS];
        for start in (0..count).step_by(PREFETCHED_KEYS) {
            let chunk = &mut chunk[..PREFETCHED_KEYS.min(count - start)];
            for (row, index) in chunk.iter_mut().zip(start..count) {
                *row = rows.map_or(index, |rows| rows[index] as usize);
            }
            self.intern_rows(values, chunk, numbers);
        }
        Ok(())
    }

    fn len(&self) -> usize {
        self.values.len()
    }

    fn bytes(&self) -> usize {
        size_of_val(&self.slots[..]) + self.values.values_capacity() + 4 * self.values.offsets_capacity()
    }

    fn finish(&mut self) -> ArrayRef {
        self.slots = Vec::new();
        Arc::new(self.values.finish())
    }
}
