//! `PackedRows`: the form in which `WideWriter` buffers rows until their row group ends. In a table with many columns
//! most values are null. Arrow arrays allocate a slot for each null, and this form spends at most a bit on it. Other
//! columns can be compressed. Pure.

use std::cell::Cell;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::{Array, ArrayRef, ListArray, RecordBatch, StructArray, make_array, new_null_array};
use arrow_buffer::{ArrowNativeType, Buffer, MutableBuffer, NullBuffer, OffsetBuffer};
use arrow_data::ArrayData;
use arrow_data::transform::MutableArrayData;
use arrow_schema::{ArrowError, DataType, Field, Fields};
use zstd::bulk::{Compressor, Decompressor};

use crate::inference::{converted, id_of};

/// The memory of a packed column, besides its buffers.
const COLUMN_BYTES: usize = 400;

/// A smaller column is not compressed.
const COMPRESSED_BYTES_MIN: usize = 2 << 10;

thread_local! {
    /// Creating one takes as long as decompressing a small column.
    static DECOMPRESSOR: Cell<Option<Decompressor<'static>>> = const { Cell::new(None) };
}

/// A batch of rows. Columns that are entirely null are left out.
pub(super) struct PackedRows {
    pub(super) rows: usize,
    /// The estimated memory. It depends only on the values, so row group boundaries are deterministic.
    pub(super) bytes: usize,
    columns: Columns,
}

/// Columns, sorted by field id.
struct Columns(Vec<(Option<u32>, Column)>);

enum Column {
    /// A column that is kept as its Arrow array.
    Dense(ArrayRef),
    Compressed(Box<Compressed>),
    /// A mostly null column: its validity bitmap, and only its non-null values.
    Sparse(NullBuffer, Box<ArrayData>),
    /// The validity bitmap, and the struct's fields.
    Struct(Option<NullBuffer>, Columns),
    /// The validity bitmap, the offsets, and the items unless all of them are null.
    List(Option<NullBuffer>, OffsetBuffer<i32>, Option<Box<Column>>),
}

/// An array without children.
struct Compressed {
    data_type: DataType,
    rows: usize,
    nulls: Option<NullBuffer>,
    /// Each has its original size.
    buffers: Vec<(Box<[u8]>, usize)>,
}

impl PackedRows {
    pub(super) fn of(rows: &RecordBatch) -> Result<PackedRows, ArrowError> {
        let mut bytes = 0;
        let columns = Columns::of(rows.schema_ref().fields(), rows.columns(), &mut bytes)?;
        Ok(PackedRows { rows: rows.num_rows(), bytes, columns })
    }

    /// Compresses the dense columns, and lowers `bytes` by what that saves.
    pub(super) fn compress(&mut self, compressor: &mut Compressor<'_>) -> Result<(), ArrowError> {
        self.bytes -= self.columns.compress(compressor)?;
        Ok(())
    }

    /// Returns a column as an array. `field` may come from a later schema, and may select only some struct fields.
    pub(super) fn column(&self, field: &Field) -> Result<ArrayRef, ArrowError> {
        to_array(self.columns.find(field), field.data_type(), self.rows)
    }
}

impl Columns {
    fn of(fields: &Fields, arrays: &[ArrayRef], total_bytes: &mut usize) -> Result<Columns, ArrowError> {
        let mut columns = Vec::new();
        for (field, array) in fields.iter().zip(arrays) {
            columns.extend(Column::of(array, total_bytes)?.map(|column| (id_of(field), column)));
        }
        columns.sort_by_key(|(id, _)| *id);
        columns.shrink_to_fit();
        Ok(Columns(columns))
    }

    /// Returns the saved bytes.
    fn compress(&mut self, compressor: &mut Compressor<'_>) -> Result<usize, ArrowError> {
        self.0.iter_mut().map(|(_, column)| column.compress(compressor)).sum()
    }

    fn find(&self, field: &Field) -> Option<&Column> {
        let index = self.0.binary_search_by_key(&id_of(field), |(id, _)| *id).ok()?;
        self.0.get(index).map(|(_, column)| column)
    }
}

impl Column {
    /// Returns the saved bytes.
    fn compress(&mut self, compressor: &mut Compressor<'_>) -> Result<usize, ArrowError> {
        let data = match self {
            Column::Dense(array) => array.to_data(),
            Column::Struct(_, columns) => return columns.compress(compressor),
            Column::List(_, _, Some(items)) => return items.compress(compressor),
            _ => return Ok(0),
        };
        let bytes = data.get_slice_memory_size()?;
        if bytes < COMPRESSED_BYTES_MIN {
            return Ok(0);
        }

        // A copy has only the bytes of its own rows, so the result does not depend on how batches were sliced.
        let mut copy = MutableArrayData::try_new(vec![&data], false, data.len())?;
        copy.try_extend(0, 0, data.len())?;
        let copy = copy.freeze();
        let mut buffers = Vec::new();
        for buffer in copy.buffers() {
            buffers.push((compressor.compress(buffer)?.into_boxed_slice(), buffer.len()));
        }

        let compressed_bytes: usize = buffers.iter().map(|(compressed, _)| compressed.len()).sum();
        *self = Column::Compressed(Box::new(Compressed {
            data_type: copy.data_type().clone(),
            rows: copy.len(),
            nulls: copy.nulls().cloned(),
            buffers,
        }));
        Ok(bytes.saturating_sub(compressed_bytes))
    }

    /// Packs an array, and adds its estimated memory to `total_bytes`. Returns `None` if all its values are null.
    fn of(array: &ArrayRef, total_bytes: &mut usize) -> Result<Option<Column>, ArrowError> {
        if array.null_count() == array.len() {
            return Ok(None);
        }

        let nulls = array.nulls().cloned();
        *total_bytes += COLUMN_BYTES + array.len() / 8;
        Ok(Some(match (array.data_type(), nulls) {
            (DataType::Struct(fields), nulls) => {
                Column::Struct(nulls, Columns::of(fields, array.as_struct().columns(), total_bytes)?)
            }
            (DataType::List(_), nulls) => {
                let list = array.as_list::<i32>();
                *total_bytes += list.len() * size_of::<i32>();
                Column::List(
                    nulls,
                    list.offsets().clone(),
                    Column::of(list.values(), total_bytes)?.map(Box::new),
                )
            }
            // More than three quarters of the values are null.
            (_, Some(nulls)) if nulls.null_count() > nulls.len() / 4 * 3 => {
                let array_data = array.to_data();
                let mut values =
                    MutableArrayData::try_new(vec![&array_data], false, nulls.len() - nulls.null_count())?;
                nulls.valid_slices().try_for_each(|(start, end)| values.try_extend(0, start, end))?;
                let values = values.freeze();
                *total_bytes += values.get_slice_memory_size()?;
                Column::Sparse(nulls, Box::new(values))
            }
            _ => {
                *total_bytes += array.to_data().get_slice_memory_size()?;
                Column::Dense(ArrayRef::clone(array))
            }
        }))
    }
}

impl Compressed {
    fn to_array(&self) -> Result<ArrayRef, ArrowError> {
        let mut decompressor = DECOMPRESSOR.take().map_or_else(Decompressor::new, Ok)?;
        let mut buffers = Vec::new();
        for (compressed, size) in &self.buffers {
            let mut buffer = MutableBuffer::from_len_zeroed(*size);
            decompressor.decompress_to_buffer(compressed, buffer.as_slice_mut())?;
            buffers.push(Buffer::from(buffer));
        }
        DECOMPRESSOR.set(Some(decompressor));
        let builder = ArrayData::builder(self.data_type.clone()).len(self.rows).nulls(self.nulls.clone());
        Ok(make_array(builder.buffers(buffers).build()?))
    }
}

/// Unpacks a column to an array of `len` values, converted to `data_type`. A missing column gives nulls.
fn to_array(column: Option<&Column>, data_type: &DataType, len: usize) -> Result<ArrayRef, ArrowError> {
    match (column, data_type) {
        (None, _) => Ok(new_null_array(data_type, len)),
        (Some(Column::Dense(array)), _) => converted(array, data_type),
        (Some(Column::Compressed(array)), _) => converted(&array.to_array()?, data_type),
        (Some(Column::Sparse(nulls, values)), _) => {
            let mut expanded = MutableArrayData::try_new(vec![values], true, len)?;
            let mut copied_count = 0;

            for (start, end) in nulls.valid_slices() {
                expanded.try_extend_nulls(start - expanded.len())?;
                expanded.try_extend(0, copied_count, copied_count + end - start)?;
                copied_count += end - start;
            }

            expanded.try_extend_nulls(len - expanded.len())?;
            converted(&make_array(expanded.freeze()), data_type)
        }
        (Some(Column::Struct(nulls, columns)), DataType::Struct(fields)) => {
            let arrays = fields.iter().map(|field| to_array(columns.find(field), field.data_type(), len));
            Ok(Arc::new(StructArray::try_new(
                fields.clone(),
                arrays.collect::<Result<_, _>>()?,
                nulls.clone(),
            )?))
        }
        (Some(Column::List(nulls, offsets, items)), DataType::List(field)) => {
            let item_count = offsets.iter().next_back().map_or(0, |end| end.as_usize());
            let items = to_array(items.as_deref(), field.data_type(), item_count)?;
            Ok(Arc::new(ListArray::try_new(Arc::clone(field), offsets.clone(), items, nulls.clone())?))
        }
        _ => Err(ArrowError::SchemaError(format!("a column is not {data_type}"))),
    }
}
