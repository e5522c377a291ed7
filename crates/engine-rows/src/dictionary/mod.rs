//! Work that is done once for each distinct value of a column, and not for each row.
//!
//! No plan gets Arrow's dictionary types, because a column can have a dictionary in one file and none in the next.
//! Instead, values get ids while the query runs. That is fast for string views from a Parquet dictionary: equal strings
//! have identical views there, so their bytes are neither hashed nor compared.

mod cached_expr;
mod few_groups;
mod id_table;

use datafusion::arrow::array::{Array, AsArray, StringViewArray, UInt64Array};
use datafusion::arrow::buffer::{Buffer, NullBuffer};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::HashMap;

pub use crate::dictionary::cached_expr::ExprCacher;
pub use crate::dictionary::few_groups::FewGroups;
use crate::dictionary::id_table::{IDS_MAX, IdTable};

/// The most bytes of strings that a dictionary keeps.
const BYTES_MAX: usize = 1 << 20;

/// Numbers the distinct values of a column from zero, in the order in which they first appear. NULL is a value.
#[derive(Default)]
struct Dictionary {
    /// The ids of fixed-width values. For string views, it is a cache in front of `values.strings`.
    by_bits: IdTable,
    /// What the views in `by_bits` point into. Holding the buffers keeps their addresses from being reused.
    buffers: Vec<Buffer>,
    values: Values,
}

#[derive(Default)]
struct Values {
    count: u16,
    null_id: Option<u16>,
    strings: HashMap<Box<str>, u16>,
    string_bytes: usize,
    new_rows: Vec<u64>,
}

/// A batch of values as ids.
struct Encoded {
    ids: Vec<u16>,
    /// For each id that earlier batches lacked, in ascending order, the first row that has it.
    new_rows: UInt64Array,
}

impl Dictionary {
    fn supports(data_type: &DataType) -> bool {
        matches!(data_type, DataType::Utf8 | DataType::Utf8View | DataType::Boolean)
            || matches!(data_type.primitive_width(), Some(4 | 8))
    }

    /// Returns `None` if the values do not fit. The dictionary must then be dropped.
    fn encode(&mut self, array: &dyn Array) -> Option<Encoded> {
        let nulls = array.nulls();
        match array.data_type() {
            DataType::Utf8View => self.encode_views(array.as_string_view()),
            DataType::Utf8 => {
                let strings = array.as_string::<i32>();
                self.values.encode(0..array.len(), nulls, |values, row, _| values.id(strings.value(row), row))
            }
            DataType::Boolean => self.encode_bits(array.as_boolean().values().iter().map(u128::from), nulls),
            other => {
                let data = array.to_data();
                let width = other.primitive_width()?;
                let bytes =
                    data.buffers().first()?.get(data.offset() * width..)?.get(..data.len() * width)?;
                match width {
                    4 => self.encode_bits(
                        bytes.as_chunks().0.iter().map(|it| u32::from_ne_bytes(*it).into()),
                        nulls,
                    ),
                    8 => self.encode_bits(
                        bytes.as_chunks().0.iter().map(|it| u64::from_ne_bytes(*it).into()),
                        nulls,
                    ),
                    _ => None,
                }
            }
        }
    }

    fn encode_bits(
        &mut self,
        bits: impl ExactSizeIterator<Item = u128>,
        nulls: Option<&NullBuffer>,
    ) -> Option<Encoded> {
        self.values
            .encode(bits, nulls, |values, row, bits| self.by_bits.get_or_insert(bits, || values.add(row)))
    }

    fn encode_views(&mut self, array: &StringViewArray) -> Option<Encoded> {
        if !self.buffers.iter().zip(array.data_buffers().iter()).all(|(known, buffer)| known.ptr_eq(buffer)) {
            self.by_bits.clear();
            self.buffers.clear();
        }
        self.buffers.extend(array.data_buffers().iter().skip(self.buffers.len()).cloned());
        self.values.encode(array.views().iter(), array.nulls(), |values, row, view| {
            self.by_bits.get_or_insert(*view, || values.id(array.value(row), row))
        })
    }
}

impl Values {
    fn encode<T>(
        &mut self,
        items: impl ExactSizeIterator<Item = T>,
        nulls: Option<&NullBuffer>,
        mut id_of: impl FnMut(&mut Values, usize, T) -> Option<u16>,
    ) -> Option<Encoded> {
        let nulls = nulls.filter(|nulls| nulls.null_count() > 0);
        let mut ids = vec![0; items.len()];
        for (row, (id, item)) in ids.iter_mut().zip(items).enumerate() {
            let is_null = nulls.is_some_and(|nulls| nulls.is_null(row));
            *id = if is_null { self.null_id(row)? } else { id_of(self, row, item)? };
        }
        Some(Encoded { ids, new_rows: std::mem::take(&mut self.new_rows).into() })
    }

    fn null_id(&mut self, row: usize) -> Option<u16> {
        if self.null_id.is_none() {
            self.null_id = self.add(row);
        }
        self.null_id
    }

    fn id(&mut self, string: &str, row: usize) -> Option<u16> {
        if let Some(id) = self.strings.get(string) {
            return Some(*id);
        }
        self.string_bytes += string.len();
        if self.string_bytes > BYTES_MAX {
            return None;
        }
        let id = self.add(row)?;
        self.strings.insert(string.into(), id);
        Some(id)
    }

    #[cold]
    fn add(&mut self, row: usize) -> Option<u16> {
        let id = self.count;
        if usize::from(id) == IDS_MAX {
            return None;
        }
        self.count += 1;
        self.new_rows.push(row as u64);
        Some(id)
    }
}
