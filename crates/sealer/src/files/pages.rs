//! A Parquet reader for tables with an inferred schema, which may have a thousand columns. The `parquet` crate would
//! create a Zstandard decompressor of 100 KiB for each column. This module implements the crate's traits for row groups
//! and pages, so that all columns share one decompressor.

use std::ops::Range;
use std::sync::{Arc, Mutex};

use host::locked;
use parquet::arrow::arrow_reader::{ParquetRecordBatchReader, RowGroups, RowSelection};
use parquet::arrow::{ProjectionMask, parquet_to_arrow_field_levels};
use parquet::basic::Compression;
use parquet::column::page::{Page, PageIterator, PageMetadata, PageReader};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{ParquetMetaData, RowGroupMetaData};
use parquet::file::reader::ChunkReader;
use parquet::file::serialized_reader::SerializedPageReader;
use zstd::bulk::Decompressor;
use zstd::zstd_safe::get_frame_content_size;

/// The maximum size of a decompressed page. Loghold writes no larger ones.
const PAGE_BYTES_MAX: u64 = 1 << 31;

/// The row groups to read from one file.
struct SelectedGroups<R> {
    file: Arc<R>,
    footer: Arc<ParquetMetaData>,
    group_indexes: Range<usize>,
    decompressor: Arc<Mutex<Decompressor<'static>>>,
}

/// An iterator over the selected row groups, which yields a page reader for the column at `index` in each.
struct ColumnPages<R> {
    groups: SelectedGroups<R>,
    index: usize,
}

/// The pages of one column in one row group. The inner reader is told that they are uncompressed, and this wrapper
/// decompresses them.
struct DecompressedPages<R: ChunkReader> {
    inner: SerializedPageReader<R>,
    decompressor: Arc<Mutex<Decompressor<'static>>>,
}

/// Returns a reader for some row groups of a table with an inferred schema.
pub(crate) fn reader<R: ChunkReader + 'static>(
    file: R,
    footer: Arc<ParquetMetaData>,
    group_indexes: Range<usize>,
    rows_at_a_time: usize,
    selection: Option<RowSelection>,
) -> Result<ParquetRecordBatchReader> {
    let levels =
        parquet_to_arrow_field_levels(footer.file_metadata().schema_descr(), ProjectionMask::all(), None)?;
    let decompressor = Arc::new(Mutex::new(Decompressor::new()?));
    let groups = SelectedGroups { file: Arc::new(file), footer, group_indexes, decompressor };
    // The `parquet` crate allocates a full batch, however few rows there are.
    let rows_at_a_time = rows_at_a_time.min(groups.num_rows()).max(1);
    ParquetRecordBatchReader::try_new_with_row_groups(&levels, &groups, rows_at_a_time, selection)
}

impl<R: ChunkReader + 'static> RowGroups for SelectedGroups<R> {
    fn num_rows(&self) -> usize {
        self.row_groups().map(|group| usize::try_from(group.num_rows()).unwrap_or(0)).sum()
    }

    fn column_chunks(&self, index: usize) -> Result<Box<dyn PageIterator>> {
        let groups = SelectedGroups {
            file: Arc::clone(&self.file),
            footer: Arc::clone(&self.footer),
            group_indexes: self.group_indexes.clone(),
            decompressor: Arc::clone(&self.decompressor),
        };
        Ok(Box::new(ColumnPages { groups, index }))
    }

    fn row_groups(&self) -> Box<dyn Iterator<Item = &RowGroupMetaData> + '_> {
        Box::new(self.group_indexes.clone().map(|number| self.footer.row_group(number)))
    }

    fn metadata(&self) -> &ParquetMetaData {
        &self.footer
    }
}

impl<R: ChunkReader + 'static> ColumnPages<R> {
    /// Returns a reader for this column's pages in one row group.
    fn pages_in(&self, group: &RowGroupMetaData) -> Result<Box<dyn PageReader>> {
        let ColumnPages { groups, index } = self;
        let rows = usize::try_from(group.num_rows())?;
        let file = Arc::clone(&groups.file);
        let column = group.column(*index);
        if !matches!(column.compression(), Compression::ZSTD(_)) {
            return Ok(Box::new(SerializedPageReader::new(file, column, rows, None)?));
        }
        let as_uncompressed =
            column.clone().into_builder().set_compression(Compression::UNCOMPRESSED).build()?;
        Ok(Box::new(DecompressedPages {
            inner: SerializedPageReader::new(file, &as_uncompressed, rows, None)?,
            decompressor: Arc::clone(&groups.decompressor),
        }))
    }
}

impl<R: ChunkReader + 'static> Iterator for ColumnPages<R> {
    type Item = Result<Box<dyn PageReader>>;

    fn next(&mut self) -> Option<Self::Item> {
        let number = self.groups.group_indexes.next()?;
        Some(self.pages_in(self.groups.footer.row_group(number)))
    }
}

impl<R: ChunkReader + 'static> PageIterator for ColumnPages<R> {}

impl<R: ChunkReader> PageReader for DecompressedPages<R> {
    fn get_next_page(&mut self) -> Result<Option<Page>> {
        let Some(mut page) = self.inner.get_next_page()? else { return Ok(None) };
        let foreign_page_error = || ParquetError::General("a page was not written by Loghold".to_owned());
        let (Page::DataPage { buf, .. } | Page::DictionaryPage { buf, .. }) = &mut page else {
            return Err(foreign_page_error());
        };
        if !buf.is_empty() {
            let len = get_frame_content_size(buf)
                .ok()
                .flatten()
                .filter(|len| *len <= PAGE_BYTES_MAX)
                .ok_or_else(foreign_page_error)?;
            *buf = locked(&self.decompressor).decompress(buf, usize::try_from(len)?)?.into();
        }
        Ok(Some(page))
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>> {
        self.inner.peek_next_page()
    }

    fn skip_next_page(&mut self) -> Result<()> {
        self.inner.skip_next_page()
    }

    fn at_record_boundary(&mut self) -> Result<bool> {
        self.inner.at_record_boundary()
    }
}

impl<R: ChunkReader> Iterator for DecompressedPages<R> {
    type Item = Result<Page>;

    fn next(&mut self) -> Option<Result<Page>> {
        self.get_next_page().transpose()
    }
}
