//! `PartBounds`: the offsets of the *parts* of a Parquet file, which here means its column chunks, pages, indexes,
//! Bloom filters and footer.
//!
//! When an object is replaced during a query, the cache must tell which version a range request is meant for. Engines
//! read whole parts, so the version whose part boundaries match the range is the one that the reader expects.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use parquet::errors::ParquetError;
use parquet::file::metadata::{PageIndexPolicy, ParquetMetaData, ParquetMetaDataReader};

/// How much of the end of a file is read first.
const TAIL_BYTES: u64 = 64 << 10;
/// A file with a longer footer is treated as not being Parquet.
const FOOTER_BYTES_MAX: u64 = 32 << 20;

/// The offsets at which parts begin and end. Empty if the file is not Parquet.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct PartBounds {
    starts: BTreeSet<u64>,
    ends: BTreeSet<u64>,
}

/// Which ends of a byte range lie on part boundaries.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Alignment {
    pub(crate) start: bool,
    pub(crate) end: bool,
}

impl PartBounds {
    /// Parses the footer of a file of `size` bytes. `read_tail(n)` returns the last `n` bytes of the file, if they
    /// are available. Returns empty bounds if the file is not Parquet, and `None` if too few bytes are available to
    /// tell.
    pub(crate) async fn read<E, F>(size: u64, read_tail: impl Fn(u64) -> F) -> Result<Option<PartBounds>, E>
    where
        F: Future<Output = Result<Option<Bytes>, E>>,
    {
        let mut reader = ParquetMetaDataReader::new().with_offset_index_policy(PageIndexPolicy::Optional);
        let Some(mut tail) = read_tail(size.min(TAIL_BYTES)).await? else { return Ok(None) };
        let mut lacks_bytes = false;
        // Read a longer tail while the parser needs one, unless it would exceed the file or the footer limit.
        while let Err(ParquetError::NeedMoreData(needed_bytes)) = reader.try_parse_sized(&tail, size)
            && (tail.len() as u64 + 1..=FOOTER_BYTES_MAX.min(size)).contains(&(needed_bytes as u64))
        {
            // Without these bytes the column chunks may be known, but the pages are not.
            let Some(longer_tail) = read_tail(needed_bytes as u64).await? else {
                lacks_bytes = true;
                break;
            };
            tail = longer_tail;
        }

        let mut bounds = reader.finish().map_or_default(|metadata| PartBounds::of(&metadata));
        // The footer itself is a part too. The last 8 bytes of the file follow it: its length and the magic number.
        let footer_len = tail
            .len()
            .checked_sub(8)
            .and_then(|len_offset| tail.get(len_offset..len_offset + 4)?.try_into().ok());
        if let Some(footer_len) = footer_len.filter(|_| !bounds.starts.is_empty()) {
            let footer_end = size.saturating_sub(8);
            bounds.starts.insert(footer_end.saturating_sub(u32::from_le_bytes(footer_len).into()));
            bounds.ends.insert(footer_end);
        }
        Ok((bounds.is_parquet() || !lacks_bytes).then_some(bounds))
    }

    fn of(metadata: &ParquetMetaData) -> PartBounds {
        let mut bounds = PartBounds::default();
        let mut add = |start: i64, len: i64| {
            if let (Ok(start), Ok(len)) = (u64::try_from(start), u64::try_from(len)) {
                bounds.starts.insert(start);
                bounds.ends.insert(start.saturating_add(len));
            }
        };

        for (number, group) in metadata.row_groups().iter().enumerate() {
            let pages = metadata.page_index_for_row_group(number);
            for (column, chunk) in group.columns().iter().enumerate() {
                // Some writers store 0 if there is no dictionary.
                let dictionary_offset = chunk.dictionary_page_offset().filter(|offset| *offset > 0);
                let data_offset = chunk.data_page_offset();
                add(
                    dictionary_offset.map_or(data_offset, |offset| offset.min(data_offset)),
                    chunk.compressed_size(),
                );
                let column_index = chunk.column_index_offset().zip(chunk.column_index_length());
                let offset_index = chunk.offset_index_offset().zip(chunk.offset_index_length());
                let filter = chunk.bloom_filter_offset().zip(chunk.bloom_filter_length());
                if let Some(start) = dictionary_offset.filter(|start| *start < data_offset) {
                    add(start, data_offset - start);
                }
                for (start, len) in column_index.into_iter().chain(offset_index).chain(filter) {
                    add(start, len.into());
                }
                for page in pages.page_locations(column).into_iter().flatten() {
                    add(page.offset, page.compressed_page_size.into());
                }
            }
        }
        bounds
    }

    pub(crate) fn is_parquet(&self) -> bool {
        !self.starts.is_empty()
    }

    pub(crate) fn alignment(&self, range: &Range<u64>) -> Alignment {
        Alignment { start: self.starts.contains(&range.start), end: self.ends.contains(&range.end) }
    }

    /// Returns true if some range starts and ends on part boundaries in both files.
    pub(crate) fn shares_a_range(&self, other: &PartBounds) -> bool {
        let start = self.starts.intersection(&other.starts).next();
        start.is_some_and(|start| self.ends.intersection(&other.ends).any(|end| end > start))
    }

    #[cfg(test)]
    pub(crate) fn with(parts: &[Range<u64>]) -> PartBounds {
        let (starts, ends) = parts.iter().map(|part| (part.start, part.end)).unzip();
        PartBounds { starts, ends }
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::sync::Arc;

    use futures_util::FutureExt;
    use parquet::data_type::Int64Type;
    use parquet::file::properties::WriterProperties;
    use parquet::file::writer::SerializedFileWriter;
    use parquet::schema::parser::parse_message_type;

    use super::*;

    fn file(groups: i64) -> Bytes {
        let schema = parse_message_type("message rows { REQUIRED INT64 a; REQUIRED INT64 b; }").unwrap();
        let properties = WriterProperties::builder().set_data_page_row_count_limit(100).build();
        let mut writer =
            SerializedFileWriter::new(Vec::new(), Arc::new(schema), Arc::new(properties)).unwrap();
        for group in 0..groups {
            let mut rows = writer.next_row_group().unwrap();
            while let Some(mut column) = rows.next_column().unwrap() {
                let values: Vec<i64> = (0..1_000).map(|row| row * group).collect();
                column.typed::<Int64Type>().write_batch(&values, None, None).unwrap();
                column.close().unwrap();
            }
            rows.close().unwrap();
        }
        writer.into_inner().unwrap().into()
    }

    /// Reads the bounds of a file, if its bytes are there.
    fn bounds(file: Option<&Bytes>, size: usize) -> Option<PartBounds> {
        let last = |len: u64| {
            ready(Ok::<_, ()>(file.map(|file| file.slice(size - usize::try_from(len).unwrap()..))))
        };
        PartBounds::read(size as u64, last).now_or_never().unwrap().unwrap()
    }

    #[test]
    fn a_file_says_where_its_column_chunks_and_pages_are() {
        let [two, three] = [file(2), file(3)].map(|file| bounds(Some(&file), file.len()).unwrap());
        assert!(three.starts.len() >= 6 && three.ends.contains(&(file(3).len() as u64 - 8)), "{three:?}");
        let end = *three.starts.iter().nth(1).unwrap();
        let fits = [4..end, end..end + 1, 5..end + 1].map(|range| three.alignment(&range));
        assert_eq!(
            fits.map(|aligned| (aligned.start, aligned.end)),
            [(true, true), (true, false), (false, false)]
        );
        assert!(two.shares_a_range(&three), "one has a row group more");
        assert!(!two.shares_a_range(&PartBounds::with(&[4..end + 1, end + 1..end + 2])));
    }

    #[test]
    fn what_is_no_parquet_or_is_not_here_has_no_parts() {
        assert!(!bounds(Some(&Bytes::from_static(b"a,b\n1,2\n\n")), 9).unwrap().is_parquet());
        assert_eq!(bounds(None, 9), None);
        let mut damaged = file(2).to_vec();
        let footer = damaged.len() - 200;
        for at in footer..damaged.len() - 4 {
            damaged[at] ^= 0xff;
            // Damaged bytes may yield some parts or none, but the call has to return.
            bounds(Some(&Bytes::from(damaged.clone())), damaged.len());
        }
    }
}
