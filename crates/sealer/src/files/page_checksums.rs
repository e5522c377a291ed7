//! Gives each page Parquet's own CRC-32, for the engines that verify it. The `parquet` crate reads that field of the page
//! header, but never writes it.

use std::sync::Arc;

use bytes::Bytes;
use parquet::arrow::arrow_writer::ArrowColumnChunk;
use parquet::column::writer::ColumnCloseResult;
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::types::TypePtr;

/// In Thrift's compact protocol, the header of a 32-bit field that directly follows the previous one.
const NEXT_I32: u8 = 0x15;
/// What that protocol adds to a field's header for each id by which it follows the previous one.
const ID_STEP: u8 = 0x10;

/// Appends column chunks to a row group, with checksums. `schema` has just those columns.
pub(super) fn append_columns(
    chunks: Vec<ArrowColumnChunk>,
    schema: TypePtr,
    group: &mut SerializedRowGroupWriter<'_, Vec<u8>>,
) -> Result<()> {
    // The crate hands out the pages of a chunk only by writing them to a file.
    let bytes: i64 = chunks.iter().map(|chunk| chunk.close().metadata.compressed_size()).sum();
    let buffer = Vec::with_capacity(usize::try_from(bytes)? + size_of::<u32>());
    let mut scratch = SerializedFileWriter::new(buffer, schema, Arc::default())?;
    let mut scratch_group = scratch.next_row_group()?;
    let mut results = Vec::new();
    for mut chunk in chunks {
        let result = chunk.close_mut();
        let (bloom_filter, column_index) = (result.bloom_filter.take(), result.column_index.take());
        results.push(ColumnCloseResult { bloom_filter, column_index, ..result.clone() });
        chunk.append_to_row_group(&mut scratch_group)?;
    }
    let layout = scratch_group.close()?;
    scratch.flush()?;

    for (mut result, column) in results.into_iter().zip(layout.columns()) {
        let unexpected = || ParquetError::General("a page has an unexpected format".to_owned());
        let pages = copy_chunk(scratch.inner(), column, &mut result).ok_or_else(unexpected)?;
        group.append_column(&Bytes::from(pages), result)?;
    }
    Ok(())
}

/// Returns the pages that `file` has of a column, with checksums, and gives `result` their offsets and sizes.
fn copy_chunk(file: &[u8], column: &ColumnChunkMetaData, result: &mut ColumnCloseResult) -> Option<Vec<u8>> {
    let (start, len) = column.byte_range();
    let mut rest = file.get(usize::try_from(start).ok()?..usize::try_from(start + len).ok()?)?;
    let locations = &mut result.offset_index.as_mut()?.page_locations;
    let mut pages = Vec::with_capacity(rest.len() + 6 * (locations.len() + 1));
    let mut copy = |bytes: i64| {
        copy_page(rest.split_off(..usize::try_from(bytes).ok()?)?, &mut pages)?;
        i64::try_from(pages.len()).ok()
    };

    let dictionary = column.dictionary_page_offset();
    let data_offset = dictionary.map_or(Some(0), |offset| copy(column.data_page_offset() - offset))?;
    let mut end = data_offset;
    for location in locations {
        location.offset = end;
        end = copy(location.compressed_page_size.into())?;
        location.compressed_page_size = i32::try_from(end - location.offset).ok()?;
    }

    let metadata = result.metadata.clone().into_builder();
    result.metadata = metadata
        .set_dictionary_page_offset(dictionary.map(|_| 0))
        .set_data_page_offset(data_offset)
        .set_total_compressed_size(end)
        .set_total_uncompressed_size(column.uncompressed_size() + end - column.compressed_size())
        .build()
        .ok()?;
    result.bytes_written = end.cast_unsigned();
    rest.is_empty().then_some(pages)
}

/// A page header begins with three numbers: its type, and the size of its data without and with compression. The checksum is
/// the fourth field.
fn copy_page(page: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let mut rest = page;
    let mut data_bytes = 0;
    for _ in 0..3 {
        rest = rest.strip_prefix(&[NEXT_I32])?;
        let digits = rest.split_off(..=rest.iter().position(|digit| *digit < 0x80)?)?;
        data_bytes = digits.iter().rev().fold(0, |number, digit| number << 7 | usize::from(digit & 0x7f)) / 2;
    }
    let checksum = crc32fast::hash(rest.get(rest.len().checked_sub(data_bytes)?..)?).cast_signed();

    out.extend_from_slice(page.get(..page.len() - rest.len())?);
    out.push(NEXT_I32);
    let mut zigzag = (checksum << 1 ^ checksum >> 31).cast_unsigned();
    while zigzag >= 0x80 {
        out.push(zigzag.to_le_bytes()[0] | 0x80);
        zigzag >>= 7;
    }
    out.push(zigzag.to_le_bytes()[0]);
    let (next_field, rest) = rest.split_first()?;
    out.push(next_field.checked_sub(ID_STEP).filter(|header| *header >= ID_STEP)?);
    out.extend_from_slice(rest);
    Some(())
}
