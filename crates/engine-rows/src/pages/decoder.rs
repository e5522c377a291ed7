//! `PageDecoder`: decodes the pages of a column that is in no list. Any bytes give either values or an error.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayData, ArrayRef, BinaryArray, BooleanArray, Decimal128Array, StringArray, make_array,
};
use datafusion::arrow::buffer::{BooleanBuffer, Buffer, NullBuffer, OffsetBuffer};
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::error::{DataFusionError, Result};
use datafusion::parquet::basic::{self, ConvertedType, Encoding, LogicalType, Type};
use datafusion::parquet::column::page;
use datafusion::parquet::errors::ParquetError;
use datafusion::parquet::file::metadata::ColumnChunkMetaData;
use datafusion::parquet::file::statistics::Statistics;
use datafusion::parquet::schema::types::ColumnDescPtr;

use crate::pages::deltas;
use crate::pages::hybrid::{self, Word};
use crate::vectors::take_rows;

/// A decoded data page.
#[derive(Debug)]
pub(super) enum Page {
    Ids(Ids),
    Values(ArrayRef),
}

/// An id for each row, in the narrowest type. Each is less than the number of entries.
#[derive(Debug)]
pub(super) enum Ids {
    U8(Vec<u8>),
    U16(Vec<u16>),
    U32(Vec<u32>),
}

impl Page {
    pub(super) fn bytes(&self) -> usize {
        match self {
            Page::Ids(Ids::U8(ids)) => ids.capacity(),
            Page::Ids(Ids::U16(ids)) => 2 * ids.capacity(),
            Page::Ids(Ids::U32(ids)) => 4 * ids.capacity(),
            Page::Values(values) => values.get_array_memory_size(),
        }
    }
}

/// Returns the type to which a column chunk is decoded, or `None` if it needs another reader.
pub fn stored_type(chunk: &ColumnChunkMetaData) -> Option<DataType> {
    use Encoding::{DELTA_BINARY_PACKED, PLAIN, PLAIN_DICTIONARY, RLE, RLE_DICTIONARY};
    let column = chunk.column_descr();
    let is_known = |encoding| {
        matches!(encoding, PLAIN | PLAIN_DICTIONARY | RLE | RLE_DICTIONARY)
            || (encoding == DELTA_BINARY_PACKED && column.physical_type() == Type::INT64)
    };
    if column.max_rep_level() > 0 || column.max_def_level() > 255 || !chunk.encodings().all(is_known) {
        return None;
    }

    let is_plain = column.converted_type() == ConvertedType::NONE;
    Some(match (column.physical_type(), column.logical_type_ref()) {
        (Type::BOOLEAN, None) => DataType::Boolean,
        (Type::INT32, Some(LogicalType::Date)) => DataType::Date32,
        (Type::INT64, None) if is_plain => DataType::Int64,
        (Type::INT64, Some(LogicalType::Timestamp(time))) if time.unit == basic::TimeUnit::MICROS => {
            DataType::Timestamp(TimeUnit::Microsecond, time.is_adjusted_to_u_t_c.then(|| "UTC".into()))
        }
        (Type::DOUBLE, None) => DataType::Float64,
        (Type::BYTE_ARRAY, Some(LogicalType::String)) => DataType::Utf8,
        (Type::BYTE_ARRAY, None) if is_plain => DataType::Binary,
        (Type::FIXED_LEN_BYTE_ARRAY, Some(LogicalType::Decimal(_)))
            if (1..=16).contains(&column.type_length()) =>
        {
            DataType::Decimal128(
                column.type_precision().try_into().ok()?,
                column.type_scale().try_into().ok()?,
            )
        }
        _ => return None,
    })
}

pub(super) fn corrupt(what: &str) -> DataFusionError {
    ParquetError::General(format!("a page is corrupt: {what}")).into()
}

/// Decodes the pages of one column chunk.
#[derive(Debug)]
pub struct PageDecoder {
    column: ColumnDescPtr,
    data_type: DataType,
    /// Whether the dictionary gets a last entry for NULL.
    may_have_nulls: bool,
}

impl PageDecoder {
    /// Returns `None` if the chunk needs another reader.
    pub fn new(chunk: &ColumnChunkMetaData) -> Option<PageDecoder> {
        let nulls = chunk.statistics().and_then(Statistics::null_count_opt);
        Some(PageDecoder {
            column: chunk.column_descr_ptr(),
            data_type: stored_type(chunk)?,
            may_have_nulls: chunk.column_descr().max_def_level() > 0 && nulls != Some(0),
        })
    }

    /// Decodes a dictionary page.
    pub fn dictionary(&self, page: &page::Page) -> Result<ArrayRef> {
        let page::Page::DictionaryPage {
            buf,
            num_values,
            encoding: Encoding::PLAIN | Encoding::PLAIN_DICTIONARY,
            ..
        } = page
        else {
            return Err(corrupt("it is no plain dictionary"));
        };
        let count = *num_values as usize;
        if count > 8 * buf.len() {
            return Err(corrupt("its values end early"));
        }
        let nulls =
            self.may_have_nulls.then(|| BooleanBuffer::collect_bool(count + 1, |entry| entry < count).into());
        self.plain(buf, count + usize::from(self.may_have_nulls), nulls)
    }

    /// Decodes a data page of `rows` rows into its values. `entries` is the chunk's dictionary.
    pub fn values(&self, page: &page::Page, rows: usize, entries: Option<&ArrayRef>) -> Result<ArrayRef> {
        match (self.data(page, rows, entries)?, entries) {
            (Page::Values(values), _) => Ok(values),
            (Page::Ids(ids), Some(entries)) => {
                let ids: Vec<u32> = match ids {
                    Ids::U8(ids) => ids.into_iter().map(u32::from).collect(),
                    Ids::U16(ids) => ids.into_iter().map(u32::from).collect(),
                    Ids::U32(ids) => ids,
                };
                take_rows(entries, ids.into())
            }
            (Page::Ids(_), None) => Err(corrupt("it has no dictionary")),
        }
    }

    pub(super) fn data(&self, page: &page::Page, rows: usize, entries: Option<&ArrayRef>) -> Result<Page> {
        if page.num_values() as usize != rows {
            return Err(corrupt("it has another number of rows than its index"));
        }
        let (levels, values) = self.split(page).ok_or_else(|| corrupt("its levels end early"))?;
        let nulls = self.nulls(levels, rows).ok_or_else(|| corrupt("its levels are invalid"))?;

        match page.encoding() {
            Encoding::PLAIN => self.plain(values, rows, nulls).map(Page::Values),
            Encoding::PLAIN_DICTIONARY | Encoding::RLE_DICTIONARY => {
                let ids = entries.and_then(|entries| self.ids(values, rows, nulls.as_ref(), entries.len()));
                ids.map(Page::Ids).ok_or_else(|| corrupt("its ids do not match its dictionary"))
            }
            Encoding::RLE if self.data_type == DataType::Boolean => {
                let bits = values
                    .get(4..)
                    .and_then(|runs| hybrid::decode::<u8>(runs, 1, present(rows, nulls.as_ref())));
                let bits = spread(bits.ok_or_else(|| corrupt("its values end early"))?, nulls.as_ref(), 0);
                Ok(Page::Values(Arc::new(BooleanArray::new(
                    bits.iter().map(|bit| *bit != 0).collect(),
                    nulls,
                ))))
            }
            Encoding::DELTA_BINARY_PACKED if self.column.physical_type() == Type::INT64 => {
                let values = deltas::decode(values, present(rows, nulls.as_ref()));
                let values = values.ok_or_else(|| corrupt("its differences are invalid"))?;
                self.primitives(spread(values, nulls.as_ref(), 0).into(), rows, nulls).map(Page::Values)
            }
            _ => Err(corrupt("its column does not list its encoding")),
        }
    }

    /// Returns the bytes of the definition levels, and those of the values.
    fn split<'p>(&self, page: &'p page::Page) -> Option<(&'p [u8], &'p [u8])> {
        match page {
            page::Page::DataPage { buf, .. } if self.column.max_def_level() == 0 => Some((&[], buf)),
            page::Page::DataPage { buf, def_level_encoding: Encoding::RLE, .. } => {
                let (length, rest) = buf.split_first_chunk()?;
                rest.split_at_checked(u32::from_le_bytes(*length) as usize)
            }
            page::Page::DataPageV2 { buf, def_levels_byte_len, rep_levels_byte_len, .. } => {
                buf.get(*rep_levels_byte_len as usize..)?.split_at_checked(*def_levels_byte_len as usize)
            }
            _ => None,
        }
    }

    /// A field is NULL too if a struct around it is.
    #[expect(clippy::option_option, reason = "the inner one is how Arrow says that there is no NULL")]
    fn nulls(&self, levels: &[u8], rows: usize) -> Option<Option<NullBuffer>> {
        let defined = u8::try_from(self.column.max_def_level()).ok()?;
        if defined == 0 || hybrid::is_one_run(levels, defined, rows) {
            return Some(None);
        }
        let levels = hybrid::decode::<u8>(levels, defined.ilog2() as usize + 1, rows)?;
        let nulls =
            NullBuffer::new(BooleanBuffer::collect_bool(rows, |row| levels.get(row) == Some(&defined)));
        Some(Some(nulls).filter(|nulls| nulls.null_count() > 0))
    }

    fn ids(&self, bytes: &[u8], rows: usize, nulls: Option<&NullBuffer>, entries: usize) -> Option<Ids> {
        fn checked<W: Word>(
            runs: &[u8],
            width: usize,
            rows: usize,
            nulls: Option<&NullBuffer>,
            values: usize,
        ) -> Option<Vec<W>> {
            let ids = hybrid::decode::<W>(runs, width, present(rows, nulls))?;
            let is_valid = ids.iter().copied().max().is_none_or(|id| (id.into() as usize) < values);
            is_valid.then(|| spread(ids, nulls, W::truncated(values as u64)))
        }

        if nulls.is_some() && !self.may_have_nulls {
            return None;
        }
        let values = entries.checked_sub(usize::from(self.may_have_nulls))?;
        // A page of only NULLs may lack the width.
        let (width, runs) =
            bytes.split_first().map_or((0, bytes), |(width, runs)| (usize::from(*width), runs));
        match width.max(entries.next_power_of_two().ilog2() as usize) {
            0..=8 => checked(runs, width, rows, nulls, values).map(Ids::U8),
            9..=16 => checked(runs, width, rows, nulls, values).map(Ids::U16),
            _ => checked(runs, width, rows, nulls, values).map(Ids::U32),
        }
    }

    fn plain(&self, bytes: &[u8], rows: usize, nulls: Option<NullBuffer>) -> Result<ArrayRef> {
        let count = present(rows, nulls.as_ref());
        let exactly = |length: usize| bytes.get(..length).ok_or_else(|| corrupt("its values end early"));
        match &self.data_type {
            DataType::Utf8 | DataType::Binary => self.byte_arrays(bytes, rows, nulls),
            DataType::Boolean => {
                let bits = BooleanBuffer::new(Buffer::from(exactly(count.div_ceil(8))?), 0, count);
                let bits = spread(bits.iter().collect(), nulls.as_ref(), false);
                Ok(Arc::new(BooleanArray::new(bits.into(), nulls)))
            }
            DataType::Decimal128(..) => {
                let width = self.column.type_length().cast_unsigned() as usize;
                let values = exactly(count * width)?.chunks_exact(width).map(big_endian).collect();
                let values = Decimal128Array::new(spread(values, nulls.as_ref(), 0).into(), nulls);
                Ok(Arc::new(values.with_data_type(self.data_type.clone())))
            }
            DataType::Date32 => {
                let values =
                    exactly(count * 4)?.as_chunks().0.iter().map(|it| i32::from_le_bytes(*it)).collect();
                self.primitives(spread(values, nulls.as_ref(), 0).into(), rows, nulls)
            }
            _ => {
                let values =
                    exactly(count * 8)?.as_chunks().0.iter().map(|it| i64::from_le_bytes(*it)).collect();
                self.primitives(spread(values, nulls.as_ref(), 0).into(), rows, nulls)
            }
        }
    }

    fn primitives(&self, values: Buffer, rows: usize, nulls: Option<NullBuffer>) -> Result<ArrayRef> {
        Ok(make_array(
            ArrayData::builder(self.data_type.clone()).len(rows).add_buffer(values).nulls(nulls).build()?,
        ))
    }

    /// Each value follows its length. Without the lengths, a search needs only one pass over all values.
    fn byte_arrays(&self, mut bytes: &[u8], rows: usize, nulls: Option<NullBuffer>) -> Result<ArrayRef> {
        let too_short = || corrupt("its values end early");
        let size = bytes.len().checked_sub(4 * present(rows, nulls.as_ref())).ok_or_else(too_short)?;
        let mut data = Vec::with_capacity(size);
        let mut offsets = Vec::with_capacity(rows + 1);
        let mut splits_character = false;
        offsets.push(0);
        for row in 0..rows {
            if nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row)) {
                let (length, rest) = bytes.split_first_chunk().ok_or_else(too_short)?;
                let (value, rest) =
                    rest.split_at_checked(u32::from_le_bytes(*length) as usize).ok_or_else(too_short)?;
                splits_character |= value.first().is_some_and(|byte| byte & 0xc0 == 0x80);
                data.extend_from_slice(value);
                bytes = rest;
            }
            offsets.push(i32::try_from(data.len()).map_err(|_| corrupt("it is too large"))?);
        }

        let offsets = OffsetBuffer::new(offsets.into());
        if self.data_type == DataType::Binary {
            return Ok(Arc::new(BinaryArray::try_new(offsets, data.into(), nulls)?));
        }
        if splits_character || simdutf8::basic::from_utf8(&data).is_err() {
            return Err(corrupt("a string is not UTF-8"));
        }
        // SAFETY: there is an offset for each row and one more, and the last is the length of `data`. `nulls` has a bit for
        // each row. `data` is UTF-8 and no value begins with a continuation byte, so each offset is between characters.
        #[expect(unsafe_code, reason = "Arrow's validation takes longer than all of the decoding")]
        Ok(Arc::new(unsafe { StringArray::new_unchecked(offsets, data.into(), nulls) }))
    }
}

fn present(rows: usize, nulls: Option<&NullBuffer>) -> usize {
    rows - nulls.map_or(0, NullBuffer::null_count)
}

/// Moves the values to the rows that are not NULL. There must be one for each of those.
fn spread<T: Copy>(values: Vec<T>, nulls: Option<&NullBuffer>, filler: T) -> Vec<T> {
    let Some(nulls) = nulls else { return values };
    let mut all = vec![filler; nulls.len()];
    for (row, value) in nulls.valid_indices().zip(values) {
        if let Some(slot) = all.get_mut(row) {
            *slot = value;
        }
    }
    all
}

fn big_endian(bytes: &[u8]) -> i128 {
    let sign = if bytes.first().is_some_and(|byte| *byte >= 0x80) { -1 } else { 0 };
    bytes.iter().fold(sign, |value, byte| value << 8 | i128::from(*byte))
}
