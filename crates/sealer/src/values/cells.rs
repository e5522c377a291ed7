//! `Cells`: buffers the values of one column while records are converted to rows, and then becomes an Arrow array. A
//! *cell* is the column's value in one row.
//!
//! Unlike Arrow's builders it can be truncated. So a record's values go straight into their columns, and are rolled
//! back if a later one does not fit.

use std::mem;

use arrow_array::StringArray;
use arrow_buffer::{ArrowNativeType, Buffer, NullBuffer, OffsetBuffer};
use arrow_data::ArrayData;
use arrow_schema::{ArrowError, DataType};

use crate::values::value::Cell;

/// The maximum capacity of the byte buffer that is preallocated for the next batch.
const PREALLOCATED_BYTES_MAX: usize = 4 << 20;

/// Buffers the cells (values) of one column of any type, and converts them to an Arrow array.
#[derive(Debug, Default)]
pub(crate) struct Cells {
    /// For each cell: its integer value, the bits of its float, or its length in bytes or items.
    numbers: Vec<i128>,
    /// For each cell, whether it is not null.
    is_valid: Vec<bool>,
    /// The contents of all strings or binary values, concatenated.
    bytes: Vec<u8>,
    /// The items of all lists.
    items: Option<Box<Cells>>,
}

impl Cells {
    #[expect(clippy::inline_always, reason = "most callers know which kind of cell they have")]
    #[inline(always)]
    pub(crate) fn push(&mut self, cell: Cell<'_>) {
        self.is_valid.push(!matches!(cell, Cell::Null));
        let number = match cell {
            Cell::Null => 0,
            Cell::Bool(is_true) => is_true.into(),
            Cell::Integer(number) => number,
            Cell::F64(number) => number.to_bits().into(),
            Cell::Text(text) => self.add_bytes(text.as_bytes()),
            Cell::Bytes(bytes) => self.add_bytes(&bytes),
            Cell::List(list) => self.add_items(list),
        };
        self.numbers.push(number);
    }

    /// Appends an integer, or the bits of a float, as the cell at `index`. Missing cells before it become null.
    #[expect(clippy::inline_always, reason = "a call would take as long as its two pushes")]
    #[inline(always)]
    pub(crate) fn put_number(&mut self, index: usize, number: i128) {
        self.pad_to(index);
        self.numbers.push(number);
        self.is_valid.push(true);
    }

    /// Like [`Cells::put_number`], for a string.
    #[inline]
    pub(crate) fn put_text(&mut self, index: usize, text: &str) {
        let len = self.add_bytes(text.as_bytes());
        self.put_number(index, len);
    }

    /// Returns the sum of `numbers` from `first_cell` on. For a list column, that is the number of items in those
    /// cells.
    pub(crate) fn sum_from(&self, first_cell: usize) -> usize {
        narrow(self.numbers.iter().skip(first_cell).sum())
    }

    /// Like [`Cells::truncate`], but does nothing if there are at most `len` cells.
    pub(crate) fn truncate_if_longer(&mut self, len: usize) {
        if self.numbers.len() > len {
            self.truncate(len);
        }
    }

    /// Appends the content of a string or binary cell, and returns its length.
    #[inline]
    fn add_bytes(&mut self, bytes: &[u8]) -> i128 {
        self.bytes.extend_from_slice(bytes);
        bytes.len() as i128
    }

    /// Appends the items of a list cell, and returns their number.
    fn add_items(&mut self, list: Vec<Cell<'_>>) -> i128 {
        let items = self.items.get_or_insert_default();
        let len = list.len();
        for item in list {
            items.push(item);
        }
        len as i128
    }

    /// Appends nulls until there are `len` cells.
    #[inline]
    pub(crate) fn pad_to(&mut self, len: usize) {
        if self.numbers.len() < len {
            self.add_nulls_until(len);
        }
    }

    #[inline(never)]
    fn add_nulls_until(&mut self, len: usize) {
        self.numbers.resize(len, 0);
        self.is_valid.resize(len, false);
    }

    /// Converts all integers to doubles. None may have more than 53 bits.
    #[expect(clippy::cast_precision_loss, reason = "a float has 53 bits")]
    pub(crate) fn widen(&mut self) {
        self.numbers.iter_mut().for_each(|number| *number = (*number as f64).to_bits().into());
    }

    /// Finishes a struct or list column, given its finished children. Each cell of a list is the number of its items.
    pub(crate) fn take_nested(
        &mut self,
        data_type: &DataType,
        children: Vec<ArrayData>,
    ) -> Result<ArrayData, ArrowError> {
        let nulls = NullBuffer::from(self.is_valid.as_slice());
        let column = ArrayData::builder(data_type.clone())
            .len(self.numbers.len())
            .nulls(Some(nulls))
            .child_data(children);
        let column =
            if let DataType::List(_) = data_type { column.add_buffer(self.offsets::<i32>()) } else { column };
        *self = Cells::default();
        column.build()
    }

    /// Removes the cells after the first `len`.
    pub(crate) fn truncate(&mut self, len: usize) {
        self.is_valid.truncate(len);
        let removed_numbers = self.numbers.split_off(len);
        // In a list, string or binary column the numbers are lengths, so their sum is the content to remove.
        let removed_len = || narrow::<usize>(removed_numbers.iter().sum());
        if let Some(items) = &mut self.items {
            items.truncate(items.numbers.len() - removed_len());
        } else if !self.bytes.is_empty() {
            self.bytes.truncate(self.bytes.len() - removed_len());
        }
    }

    /// Like [`Cells::take`], and first pads the column with nulls to `len` cells.
    pub(crate) fn take_padded(&mut self, data_type: &DataType, len: usize) -> Result<ArrayData, ArrowError> {
        if self.numbers.is_empty() {
            *self = Cells::default();
            return Ok(ArrayData::new_null(data_type, len));
        }
        self.pad_to(len);
        self.take(data_type)
    }

    /// Finishes the column as an array of type `of`, and leaves the buffer empty.
    pub(crate) fn take(&mut self, data_type: &DataType) -> Result<ArrayData, ArrowError> {
        let column = ArrayData::builder(data_type.clone()).len(self.numbers.len());
        let next_batch_bytes = Vec::with_capacity(self.bytes.len().min(PREALLOCATED_BYTES_MAX));
        let bytes = Buffer::from_vec(mem::replace(&mut self.bytes, next_batch_bytes));

        let column = match data_type {
            DataType::Boolean => column.add_buffer(self.numbers.iter().map(|number| *number != 0).collect()),
            DataType::Utf8 => {
                // This validates the UTF-8 of all cells at once, which is faster than `ArrayData`'s check of each cell.
                let offsets = OffsetBuffer::new(self.offsets::<i32>().into());
                let texts = StringArray::try_new(offsets, bytes, self.nulls());
                self.clear();
                return texts.map(ArrayData::from);
            }
            DataType::Binary => column.buffers(vec![self.offsets::<i32>(), bytes]),
            DataType::LargeBinary => column.buffers(vec![self.offsets::<i64>(), bytes]),
            DataType::List(field) => {
                let items = self.items.get_or_insert_default().take(field.data_type())?;
                column.add_buffer(self.offsets::<i32>()).add_child_data(items)
            }
            DataType::Decimal128(..) => column.add_buffer(self.values::<i128>()),
            DataType::Date32 => column.add_buffer(self.values::<i32>()),
            DataType::UInt32 => column.add_buffer(self.values::<u32>()),
            DataType::UInt64 | DataType::Float64 => column.add_buffer(self.values::<u64>()),
            _ => column.add_buffer(self.values::<i64>()),
        };

        let column = column.nulls(self.nulls());
        self.clear();
        column.build()
    }

    /// Empties the buffers, and keeps their capacity up to twice this batch's length. Otherwise every column would
    /// keep the memory of its largest batch.
    fn clear(&mut self) {
        self.numbers.shrink_to(2 * self.numbers.len());
        self.is_valid.shrink_to(2 * self.is_valid.len());
        self.numbers.clear();
        self.is_valid.clear();
    }

    /// Returns the validity bitmap, or `None` if no cell is null.
    fn nulls(&self) -> Option<NullBuffer> {
        // Unlike `contains`, a fold has no early exit, so the compiler can vectorize it.
        let (are_all_valid, is_any_valid) =
            self.is_valid.iter().fold((true, false), |(are_all_valid, is_any_valid), is_valid| {
                (are_all_valid & is_valid, is_any_valid | is_valid)
            });
        (!are_all_valid).then(|| {
            if is_any_valid {
                self.is_valid.as_slice().into()
            } else {
                NullBuffer::new_null(self.is_valid.len())
            }
        })
    }

    fn values<T: ArrowNativeType + TryFrom<i128>>(&self) -> Buffer {
        Buffer::from_vec(self.numbers.iter().map(|number| narrow::<T>(*number)).collect())
    }

    /// Returns where each cell begins, and where the last one ends.
    fn offsets<T: ArrowNativeType + TryFrom<i128>>(&self) -> Buffer {
        let mut end = 0;
        let offsets = [0].iter().chain(&self.numbers).map(|len| {
            end += len;
            narrow::<T>(end)
        });
        Buffer::from_vec(offsets.collect())
    }
}

/// Converts a number to its column's narrower type. Panics if it is out of range.
fn narrow<T: TryFrom<i128>>(number: i128) -> T {
    T::try_from(number).ok().expect("a cell fits its column")
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow_array::builder::{ListBuilder, StringBuilder};
    use arrow_array::{Array, Float64Array};
    use arrow_schema::Field;

    use super::*;

    /// Adds the cells, and after each one a `misfit` that is rolled back.
    fn column(of: &DataType, kept: &[Cell<'_>], misfit: &Cell<'_>) -> ArrayData {
        let mut cells = Cells::default();
        for (before, cell) in kept.iter().enumerate() {
            cells.push(cell.clone());
            cells.push(misfit.clone());
            cells.truncate(before + 1);
        }
        let column = cells.take(of).unwrap();
        assert!(cells.take(of).unwrap().is_empty());
        column
    }

    #[test]
    fn a_row_that_is_taken_back_leaves_nothing() {
        let text = |text: &'static str| Cell::Text(text.into());
        let numbers = column(&DataType::Float64, &[Cell::F64(-1.5), Cell::Null], &Cell::F64(-2.0));
        assert_eq!(numbers, Float64Array::from(vec![Some(-1.5), None]).into_data());
        let texts = column(&DataType::Utf8, &[text(""), text("é"), Cell::Null, text("b")], &text("gone"));
        assert_eq!(texts, StringArray::from(vec![Some(""), Some("é"), None, Some("b")]).into_data());

        let of = DataType::List(Arc::new(Field::new_list_field(DataType::Utf8, true)));
        let kept = [Cell::Null, Cell::List(vec![text("a"), Cell::Null]), Cell::List(vec![text("bc")])];
        let mut expected = ListBuilder::new(StringBuilder::new());
        expected.extend([None, Some(vec![Some("a"), None]), Some(vec![Some("bc")])]);
        assert_eq!(
            column(&of, &kept, &Cell::List(vec![text("x"), text("yz")])),
            expected.finish().into_data()
        );
    }
}
