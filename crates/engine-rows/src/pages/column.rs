//! `ColumnReader`: reads rows of one column chunk, from the cache or from the bytes that its caller has fetched.

use std::ops::Range;
use std::sync::Arc;

use bytes::buf::Reader;
use bytes::{Buf, Bytes};
use datafusion::arrow::array::{Array, ArrayRef, new_null_array};
use datafusion::arrow::compute::{CastOptions, cast_with_options, concat};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::internal_datafusion_err;
use datafusion::error::Result;
use datafusion::parquet::basic::Encoding;
use datafusion::parquet::column::page::PageReader;
use datafusion::parquet::errors::ParquetError;
use datafusion::parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData};
use datafusion::parquet::file::page_index::offset_index::PageLocation;
use datafusion::parquet::file::reader::{ChunkReader, Length};
use datafusion::parquet::file::serialized_reader::SerializedPageReader;

use crate::pages::cache::{Chunk, ChunkKey, PageCache};
use crate::pages::decoder::{Ids, Page, PageDecoder, corrupt};
use crate::pages::hybrid::Word;
use crate::pages::rows::{Rows, Selection};
use crate::vectors::{Vector, take_rows};

/// Where a column chunk is.
#[derive(Clone, Debug)]
pub struct ColumnSource {
    /// Its name in the cache.
    pub key: ChunkKey,
    /// With a page index, only the needed pages are fetched.
    pub footer: Arc<ParquetMetaData>,
    /// The cache of its pages.
    pub cache: Arc<PageCache>,
}

/// Reads a column of a row group, with the type that it has in the table.
#[derive(Debug)]
pub struct ColumnReader {
    data_type: DataType,
    /// `None` if the file lacks the column.
    stored: Option<StoredColumn>,
    /// The dictionary with that type.
    entries: Option<ArrayRef>,
}

struct StoredColumn {
    source: ColumnSource,
    decoder: PageDecoder,
    chunk: Chunk,
    fetched: Fetched,
    /// A reader of `fetched`, and the index of its next data page.
    cursor: Option<(SerializedPageReader<Fetched>, usize)>,
    /// The last page for which the cache had no room.
    uncached: Option<(usize, Arc<Page>)>,
}

impl ColumnReader {
    /// Without a `source`, all values are NULL.
    pub fn new(source: Option<ColumnSource>, data_type: DataType) -> Result<ColumnReader> {
        let entries = source.is_none().then(|| new_null_array(&data_type, 1));
        Ok(ColumnReader { data_type, stored: source.map(StoredColumn::new).transpose()?, entries })
    }

    /// Returns the bytes of the file that must be added before these rows can be read.
    pub fn missing_ranges(&self, rows: &Selection) -> Vec<Range<u64>> {
        self.stored.as_ref().map_or_default(|stored| stored.missing_ranges(rows))
    }

    /// Adds the bytes of the file from `start` on.
    pub fn add_bytes(&mut self, start: u64, bytes: Bytes) {
        if let Some(stored) = &mut self.stored {
            stored.fetched.0.push((start, bytes));
            stored.cursor = None;
        }
    }

    /// Returns the dictionary, if it has the values of all rows.
    pub(super) fn complete_entries(&mut self) -> Result<Option<ArrayRef>> {
        let is_complete = self.stored.as_ref().is_none_or(|stored| {
            let encodings = stored.metadata().page_encoding_stats_mask();
            encodings.is_some_and(|encodings| encodings.is_only(Encoding::RLE_DICTIONARY))
        });
        if is_complete { self.entries().map(Some) } else { Ok(None) }
    }

    fn entries(&mut self) -> Result<ArrayRef> {
        if let (None, Some(stored)) = (&self.entries, &mut self.stored) {
            let entries = stored.dictionary()?.ok_or_else(|| corrupt("it has no dictionary"))?;
            self.entries = Some(converted(entries, &self.data_type)?);
        }
        self.entries.clone().ok_or_else(|| internal_datafusion_err!("a column has no dictionary"))
    }

    /// Returns the row after the page that has `row`, and whether that page has values instead of ids.
    pub(super) fn page_at(&mut self, row: usize) -> Result<(usize, bool)> {
        let Some(stored) = &mut self.stored else { return Ok((usize::MAX, false)) };
        let (page, rows) = stored.page_at(row)?;
        Ok((rows.end, matches!(*page, Page::Values(_))))
    }

    /// Calls `visit` with the page of ids that has `row`, and with its first row. Returns `None` for another page.
    pub(super) fn with_ids<T>(
        &mut self,
        row: usize,
        visit: impl FnOnce(&Ids, usize) -> T,
    ) -> Result<Option<T>> {
        let Some(stored) = &mut self.stored else { return Ok(None) };
        let (page, rows) = stored.page_at(row)?;
        Ok(if let Page::Ids(ids) = &*page { Some(visit(ids, rows.start)) } else { None })
    }

    pub(super) fn read(&mut self, rows: &Rows) -> Result<Vector> {
        let Some(stored) = &mut self.stored else {
            return Ok(Vector::Encoded { entries: self.entries()?, ids: vec![0; rows.len()].into() });
        };

        let mut ids = Vec::new();
        let mut parts = Vec::new();
        let mut rest = Some(rows.clone());
        while let Some(next) = rest {
            let (page, page_rows) = stored.page_at(next.span().start)?;
            let own;
            (own, rest) = next.split_at_row(page_rows.end);
            match &*page {
                Page::Ids(page) => {
                    ids.reserve(rows.len() - ids.len());
                    match page {
                        Ids::U8(page) => append_ids(page, page_rows.start, &own, &mut ids),
                        Ids::U16(page) => append_ids(page, page_rows.start, &own, &mut ids),
                        Ids::U32(page) => append_ids(page, page_rows.start, &own, &mut ids),
                    }
                }
                Page::Values(values) => {
                    parts.extend(stored.expand(&mut ids)?);
                    parts.push(values_at(values, page_rows.start, &own)?);
                }
            }
        }
        if parts.is_empty() {
            return Ok(Vector::Encoded { entries: self.entries()?, ids: ids.into() });
        }

        // A writer can give up its dictionary within a chunk.
        parts.extend(stored.expand(&mut ids)?);
        let values = match <[ArrayRef; 1]>::try_from(parts) {
            Ok([only]) => only,
            Err(parts) => concat(&parts.iter().map(AsRef::as_ref).collect::<Vec<_>>())?,
        };
        converted(values, &self.data_type).map(Vector::Flat)
    }
}

/// A file can have a long where its table has a double, or a decimal where the `PostgreSQL` port shows a long.
fn converted(values: ArrayRef, data_type: &DataType) -> Result<ArrayRef> {
    if values.data_type() == data_type {
        return Ok(values);
    }
    Ok(cast_with_options(&values, data_type, &CastOptions { safe: false, ..CastOptions::default() })?)
}

#[expect(clippy::indexing_slicing, reason = "the page has the rows")]
fn append_ids<W: Word>(page: &[W], first_row: usize, rows: &Rows, ids: &mut Vec<u32>) {
    match rows {
        Rows::Range(rows) => {
            ids.extend(page[rows.start - first_row..rows.end - first_row].iter().map(|id| (*id).into()));
        }
        Rows::List(rows) => ids.extend(rows.iter().map(|row| page[*row as usize - first_row].into())),
    }
}

#[expect(clippy::cast_possible_truncation, reason = "the first row of a page is not after its selected ones")]
fn values_at(page: &ArrayRef, first_row: usize, rows: &Rows) -> Result<ArrayRef> {
    match rows {
        Rows::Range(rows) => Ok(page.slice(rows.start - first_row, rows.len())),
        Rows::List(rows) => take_rows(page, rows.iter().map(|row| row - first_row as u32).collect()),
    }
}

impl StoredColumn {
    fn new(source: ColumnSource) -> Result<StoredColumn> {
        let metadata = source.footer.row_group(source.key.group).column(source.key.column);
        let decoder = PageDecoder::new(metadata)
            .ok_or_else(|| internal_datafusion_err!("a column needs another reader"))?;
        let chunk = source.cache.get(&source.key).unwrap_or_default();
        let mut column = StoredColumn {
            source,
            decoder,
            chunk,
            fetched: Fetched::default(),
            cursor: None,
            uncached: None,
        };

        if let Some(locations) = column.locations().filter(|_| column.chunk.page_ends.is_empty()) {
            let starts =
                locations.iter().skip(1).map(|page| usize::try_from(page.first_row_index).unwrap_or(0));
            column.set_page_ends(starts.chain([column.rows()]).collect())?;
        }
        Ok(column)
    }

    fn metadata(&self) -> &ColumnChunkMetaData {
        self.source.footer.row_group(self.source.key.group).column(self.source.key.column)
    }

    fn rows(&self) -> usize {
        usize::try_from(self.source.footer.row_group(self.source.key.group).num_rows()).unwrap_or(0)
    }

    fn locations(&self) -> Option<&Vec<PageLocation>> {
        let ChunkKey { group, column, .. } = self.source.key;
        self.source.footer.page_index()?.page_locations(group, column).filter(|pages| !pages.is_empty())
    }

    fn set_page_ends(&mut self, ends: Vec<usize>) -> Result<()> {
        if !ends.is_sorted() || ends.last() != Some(&self.rows()) {
            return Err(corrupt("the pages of its column have other rows than their group"));
        }
        self.chunk.pages = vec![None; ends.len()];
        self.chunk.page_ends = ends.into();
        Ok(())
    }

    fn missing_ranges(&self, selection: &Selection) -> Vec<Range<u64>> {
        let ends = &self.chunk.page_ends;
        let mut needed = Vec::new();
        for rows in selection.0.iter().filter(|_| !ends.is_empty()) {
            let mut rest = Some(rows.clone());
            while let Some(rows) = rest {
                let index = ends.partition_point(|end| *end <= rows.span().start);
                needed.push(index);
                (_, rest) = rows.split_at_row(ends.get(index).copied().unwrap_or(usize::MAX));
            }
        }
        needed.dedup();
        needed.retain(|index| self.chunk.pages.get(*index).is_some_and(Option::is_none));
        if selection.is_empty() || (needed.is_empty() && !ends.is_empty()) {
            return Vec::new();
        }

        let (start, length) = self.metadata().byte_range();
        let mut ranges = Vec::new();
        if let Some(pages) = self.locations() {
            let bytes = |page: &PageLocation| {
                page.offset.cast_unsigned()
                    ..page.offset.cast_unsigned() + u64::from(page.compressed_page_size.cast_unsigned())
            };
            let first_page = pages.first().map_or(start, |page| bytes(page).start);
            ranges.extend(self.chunk.dictionary.is_none().then_some(start..first_page));
            ranges.extend(needed.into_iter().filter_map(|index| pages.get(index)).map(bytes));
        } else {
            ranges.push(start..start + length);
        }
        ranges.retain(|range| !range.is_empty() && self.fetched.find(range.clone()).is_none());
        ranges
    }

    /// Returns a reader that is before the dictionary.
    fn open(&self) -> Result<SerializedPageReader<Fetched>> {
        let bytes = Arc::new(self.fetched.clone());
        Ok(SerializedPageReader::new(bytes, self.metadata(), self.rows(), self.locations().cloned())?)
    }

    /// Without a page index, the whole chunk is there, and its page headers tell.
    fn find_pages(&mut self) -> Result<()> {
        if !self.chunk.page_ends.is_empty() {
            return Ok(());
        }
        let mut reader = self.open()?;
        let mut ends = Vec::new();
        while let Some(page) = reader.peek_next_page()? {
            if !page.is_dict {
                ends.push(ends.last().unwrap_or(&0) + page.num_rows.or(page.num_levels).unwrap_or(0));
            }
            reader.skip_next_page()?;
        }
        self.set_page_ends(ends)
    }

    fn dictionary(&mut self) -> Result<Option<ArrayRef>> {
        if self.chunk.dictionary.is_none() {
            self.find_pages()?;
            let mut reader = self.open()?;
            if reader.peek_next_page()?.is_some_and(|page| page.is_dict)
                && let Some(page) = reader.get_next_page()?
            {
                self.chunk.dictionary = Some(self.decoder.dictionary(&page)?);
                self.source.cache.add(&self.source.key, &self.chunk, None);
                self.cursor = Some((reader, 0));
            }
        }
        Ok(self.chunk.dictionary.clone())
    }

    /// Returns the values of `ids`, if there are any, and clears them.
    fn expand(&mut self, ids: &mut Vec<u32>) -> Result<Option<ArrayRef>> {
        let Some(entries) = self.chunk.dictionary.as_ref().filter(|_| !ids.is_empty()) else {
            return Ok(None);
        };
        take_rows(entries, std::mem::take(ids).into()).map(Some)
    }

    /// Returns the page that has `row`, and all of its rows.
    fn page_at(&mut self, row: usize) -> Result<(Arc<Page>, Range<usize>)> {
        self.find_pages()?;
        let ends = &self.chunk.page_ends;
        let index = ends.partition_point(|end| *end <= row);
        let start = index.checked_sub(1).and_then(|before| ends.get(before)).copied().unwrap_or(0);
        let rows =
            start..*ends.get(index).ok_or_else(|| internal_datafusion_err!("no page has the row {row}"))?;

        let uncached = self.uncached.as_ref().filter(|(own, _)| *own == index).map(|(_, page)| page);
        if let Some(page) = self.chunk.pages.get(index).and_then(Option::as_ref).or(uncached) {
            return Ok((Arc::clone(page), rows));
        }

        let page = Arc::new(self.decode(index, rows.len())?);
        if self.source.cache.add(&self.source.key, &self.chunk, Some((index, &page)))
            && let Some(slot) = self.chunk.pages.get_mut(index)
        {
            *slot = Some(Arc::clone(&page));
        } else {
            self.uncached = Some((index, Arc::clone(&page)));
        }
        Ok((page, rows))
    }

    fn decode(&mut self, index: usize, rows: usize) -> Result<Page> {
        if self.cursor.is_none() {
            self.dictionary()?;
        }
        let (mut reader, mut next) = match self.cursor.take() {
            Some((reader, next)) if next <= index => (reader, next),
            _ => (self.open()?, 0),
        };
        while let Some(page) = reader.peek_next_page()?.filter(|page| page.is_dict || next < index) {
            next += usize::from(!page.is_dict);
            reader.skip_next_page()?;
        }

        let page = reader.get_next_page()?.ok_or_else(|| corrupt("its column ends early"))?;
        self.cursor = Some((reader, index + 1));
        self.decoder.data(&page, rows, self.chunk.dictionary.as_ref())
    }
}

impl std::fmt::Debug for StoredColumn {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.source.key.fmt(f)
    }
}

/// Some parts of a file, each with its position.
#[derive(Clone, Default)]
struct Fetched(Vec<(u64, Bytes)>);

impl Fetched {
    /// Returns the bytes from the start of `range` to the end of the part that has all of it.
    fn find(&self, range: Range<u64>) -> Option<Bytes> {
        let (start, bytes) = self
            .0
            .iter()
            .find(|(start, bytes)| *start <= range.start && range.end <= start + bytes.len() as u64)?;
        Some(bytes.slice(usize::try_from(range.start - start).ok()?..))
    }

    fn from(&self, start: u64, length: usize) -> Result<Bytes, ParquetError> {
        let bytes = self.find(start..start.saturating_add(length as u64));
        bytes.ok_or_else(|| ParquetError::EOF(format!("a page at {start} is outside its column")))
    }
}

impl Length for Fetched {
    fn len(&self) -> u64 {
        self.0.iter().map(|(start, bytes)| start + bytes.len() as u64).max().unwrap_or(0)
    }
}

impl ChunkReader for Fetched {
    type T = Reader<Bytes>;

    fn get_read(&self, start: u64) -> Result<Reader<Bytes>, ParquetError> {
        self.from(start, 1).map(Buf::reader)
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes, ParquetError> {
        Ok(self.from(start, length)?.slice(..length))
    }
}
