//! `Cells`: one column of a table while it is filled. Unlike Arrow's builders, it can take rows back, so the
//! values of a record go straight into their columns before it is known that all of them fit.

use std::mem;

use arrow_array::StringArray;
use arrow_buffer::{ArrowNativeType, Buffer, NullBuffer, OffsetBuffer};
use arrow_data::ArrayData;
use arrow_schema::{ArrowError, DataType};

use crate::values::value::Cell;

/// After a batch, a column has room for as many bytes as it had, up to this.
const KEPT_BYTES_MAX: usize = 4 << 20;

/// The cells of a column of any type.
#[derive(Debug, Default)]
pub(crate) struct Cells {
    /// For each cell its number, the bits of its float, or how many bytes or items it has.
    numbers: Vec<i128>,
    is_there: Vec<bool>,
    /// All texts or bytes, one after the other.
    bytes: Vec<u8>,
    /// The items of all lists.
    items: Option<Box<Cells>>,
}

impl Cells {
    #[expect(clippy::inline_always, reason = "most callers know which kind of cell they have")]
    #[inline(always)]
    pub(crate) fn push(&mut self, cell: Cell<'_>) {
        self.is_there.push(!matches!(cell, Cell::Null));
        let number = match cell {
            Cell::Null => 0,
            Cell::Bool(is_true) => is_true.into(),
            Cell::Whole(number) => number,
            Cell::F64(number) => number.to_bits().into(),
            Cell::Text(text) => self.add_bytes(text.as_bytes()),
            Cell::Bytes(bytes) => self.add_bytes(&bytes),
            Cell::List(list) => self.add_items(list),
        };
        self.numbers.push(number);
    }

    /// Adds the cell with the number `at`, after nulls for those before it. It is a whole number, or the bits of a float.
    #[inline]
    pub(crate) fn put_number(&mut self, at: usize, number: i128) {
        self.fill_up(at);
        self.numbers.push(number);
        self.is_there.push(true);
    }

    /// The same for a text.
    #[inline]
    pub(crate) fn put_text(&mut self, at: usize, text: &str) {
        let len = self.add_bytes(text.as_bytes());
        self.put_number(at, len);
    }

    /// Returns the sum of the numbers from this cell on.
    pub(crate) fn sum_from(&self, first: usize) -> usize {
        narrow(self.numbers.iter().skip(first).sum())
    }

    /// Removes the cells after the first `len`, if there are more.
    pub(crate) fn keep_first(&mut self, len: usize) {
        if self.numbers.len() > len {
            self.truncate(len);
        }
    }

    #[inline]
    fn add_bytes(&mut self, bytes: &[u8]) -> i128 {
        self.bytes.extend_from_slice(bytes);
        bytes.len() as i128
    }

    fn add_items(&mut self, list: Vec<Cell<'_>>) -> i128 {
        let items = self.items.get_or_insert_default();
        let len = list.len();
        for item in list {
            items.push(item);
        }
        len as i128
    }

    /// Adds nulls until there are so many cells.
    #[inline]
    pub(crate) fn fill_up(&mut self, len: usize) {
        if self.numbers.len() < len {
            self.numbers.resize(len, 0);
            self.is_there.resize(len, false);
        }
    }

    /// Turns whole numbers into floats. All of them must have 53 bits at most.
    #[expect(clippy::cast_precision_loss, reason = "a float has 53 bits")]
    pub(crate) fn widen(&mut self) {
        self.numbers.iter_mut().for_each(|number| *number = (*number as f64).to_bits().into());
    }

    /// Takes all cells out, as a struct or a list whose content is kept elsewhere. Each cell of a list is the number
    /// of its items.
    pub(crate) fn take_around(
        &mut self,
        of: &DataType,
        content: Vec<ArrayData>,
    ) -> Result<ArrayData, ArrowError> {
        let nulls = NullBuffer::from(self.is_there.as_slice());
        let column =
            ArrayData::builder(of.clone()).len(self.numbers.len()).nulls(Some(nulls)).child_data(content);
        let column =
            if let DataType::List(_) = of { column.add_buffer(self.offsets::<i32>()) } else { column };
        *self = Cells::default();
        column.build()
    }

    /// Removes the cells after the first `len`.
    pub(crate) fn truncate(&mut self, len: usize) {
        self.is_there.truncate(len);
        let removed = self.numbers.split_off(len);
        let parts = || narrow::<usize>(removed.iter().sum());
        if let Some(items) = &mut self.items {
            items.truncate(items.numbers.len() - parts());
        } else if !self.bytes.is_empty() {
            self.bytes.truncate(self.bytes.len() - parts());
        }
    }

    /// Takes all cells out, as a column of this type and length. The cells that it lacks are null.
    pub(crate) fn take_filled(&mut self, of: &DataType, len: usize) -> Result<ArrayData, ArrowError> {
        if self.numbers.is_empty() {
            *self = Cells::default();
            return Ok(ArrayData::new_null(of, len));
        }
        self.fill_up(len);
        self.take(of)
    }

    /// Takes all cells out, as a column of this type.
    pub(crate) fn take(&mut self, of: &DataType) -> Result<ArrayData, ArrowError> {
        let column = ArrayData::builder(of.clone()).len(self.numbers.len());
        let room = Vec::with_capacity(self.bytes.len().min(KEPT_BYTES_MAX));
        let bytes = Buffer::from_vec(mem::replace(&mut self.bytes, room));
        let column = match of {
            DataType::Boolean => column.add_buffer(self.numbers.iter().map(|number| *number != 0).collect()),
            DataType::Utf8 => {
                // This checks the text as a whole, where the builder would check each cell.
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

    /// The next cells get the same memory, but not that of a batch before, in which this column may have been the longest.
    fn clear(&mut self) {
        self.numbers.shrink_to(2 * self.numbers.len());
        self.is_there.shrink_to(2 * self.is_there.len());
        self.numbers.clear();
        self.is_there.clear();
    }

    fn nulls(&self) -> Option<NullBuffer> {
        // Unlike `contains`, this does not stop early, and so looks at many cells at a time.
        let (all, any) =
            self.is_there.iter().fold((true, false), |(all, any), is_there| (all & is_there, any | is_there));
        (!all).then(|| {
            if any { self.is_there.as_slice().into() } else { NullBuffer::new_null(self.is_there.len()) }
        })
    }

    fn values<T: ArrowNativeType + TryFrom<i128>>(&self) -> Buffer {
        Buffer::from_vec(self.numbers.iter().map(|number| narrow::<T>(*number)).collect())
    }

    /// Returns where each cell begins, and where the last one ends.
    fn offsets<T: ArrowNativeType + TryFrom<i128>>(&self) -> Buffer {
        let mut end = 0;
        let ends = [0].iter().chain(&self.numbers).map(|len| {
            end += len;
            narrow::<T>(end)
        });
        Buffer::from_vec(ends.collect())
    }
}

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

    /// Adds the cells, with a row that is taken back after each of them.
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
