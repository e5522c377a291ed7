//! The format of the snapshot in a data directory's index: all visible chunks in one compact file, which startup
//! reads instead of scanning the directories. It has a header, tables (datasets, name sets and page checksums), and
//! pages of fixed-width records.
//!
//! A *name set* is a chunk's file names. For a *foreign* chunk, which another program wrote in its own layout, it
//! also has the path. A chunk's *sequence* is its number in the order of publication. The *generation* numbers the
//! snapshots.

use std::ops::Range;
use std::sync::Arc;
use std::{io, iter};

use hashbrown::HashMap;

use crate::data_chunk::DatasetId;
use crate::data_dir::index::fields::{
    Fields, NameSet, block_range, decode_name_set, encode_name_set, to_u32,
};
use crate::on_disk::record::Record;

const SNAPSHOT_MAGIC: [u8; 8] = *b"LHCAT\0\0\x01";
const HEADER_BYTES: usize = 64;
const DATASET_BYTES: usize = 40;
const RECORD_BYTES: usize = 64;
/// The number of records in a page of 1 MiB. Corruption to the file costs one page, not all records.
const PAGE_RECORDS: usize = 16_384;
/// The largest number that fits into six bytes.
const SIX_BYTES_MAX: u64 = (1 << 48) - 1;

/// Writes bytes at an offset of the snapshot file.
type Write<'a> = &'a mut dyn FnMut(&[u8], u64) -> io::Result<()>;

/// Writes a snapshot with the chunks that `push_all` adds.
///
/// The file is streamed, because the paths of foreign chunks can make the tables larger than all chunks in memory.
/// `push_all` is called twice: the first pass measures the tables, since the records begin where the tables end.
///
/// Each snapshot must have a higher generation than the previous one.
pub(crate) fn write_snapshot(
    generation: u64,
    push_all: impl Fn(&mut SnapshotWriter<'_>) -> io::Result<()>,
    write: Write<'_>,
) -> io::Result<()> {
    let mut first_pass = SnapshotWriter::default();
    push_all(&mut first_pass)?;
    first_pass.write_names()?;
    first_pass.write_page()?;
    let names_len = first_pass.names_offset;
    let names_offset = to_u64(HEADER_BYTES + first_pass.datasets.len() * DATASET_BYTES);
    let sums_offset = names_offset + names_len;
    let records_offset =
        (sums_offset + to_u64(first_pass.page_sums.len())).next_multiple_of(to_u64(RECORD_BYTES));

    let mut writer = SnapshotWriter {
        write: Some(write),
        names_offset,
        page_offset: records_offset,
        ..SnapshotWriter::default()
    };
    push_all(&mut writer)?;
    writer.write_names()?;
    writer.write_page()?;

    let mut sums = writer.page_sums;
    sums.resize(usize::try_from(records_offset - sums_offset).unwrap_or_default(), 0);
    let mut datasets = Vec::new();
    for (dataset_id, records) in &writer.datasets {
        datasets.extend_from_slice(dataset_id);
        datasets.extend_from_slice(&records.to_le_bytes());
    }
    let mut tables_sum = crc32fast::Hasher::new();
    tables_sum.update(&datasets);
    tables_sum.combine(&writer.names_sum);
    tables_sum.update(&sums);

    let mut header_and_datasets = Vec::with_capacity(HEADER_BYTES + datasets.len());
    header_and_datasets.extend_from_slice(&SNAPSHOT_MAGIC);
    header_and_datasets.extend_from_slice(&generation.to_le_bytes());
    header_and_datasets
        .extend_from_slice(&writer.datasets.iter().map(|(_, records)| records).sum::<u64>().to_le_bytes());
    header_and_datasets.extend_from_slice(&to_u32(writer.datasets.len()).to_le_bytes());
    header_and_datasets.extend_from_slice(&writer.name_set_count.to_le_bytes());
    header_and_datasets.extend_from_slice(&names_len.to_le_bytes());
    header_and_datasets.extend_from_slice(&tables_sum.finalize().to_le_bytes());
    header_and_datasets.resize(HEADER_BYTES - 4, 0);
    header_and_datasets.extend_from_slice(&crc32fast::hash(&header_and_datasets).to_le_bytes());
    header_and_datasets.extend_from_slice(&datasets);
    put(&mut writer.write, &sums, sums_offset)?;
    put(&mut writer.write, &header_and_datasets, 0)
}

fn put(write: &mut Option<Write<'_>>, bytes: &[u8], offset: u64) -> io::Result<()> {
    if let Some(write) = write {
        write(bytes, offset)?;
    }
    Ok(())
}

/// Encodes the chunks in one pass of [`write_snapshot`], and writes the name sets and the pages as they fill.
#[derive(Default)]
pub(crate) struct SnapshotWriter<'a> {
    /// `None` while the tables are only measured.
    write: Option<Write<'a>>,
    /// Each dataset so far, with its number of records.
    datasets: Vec<(DatasetId, u64)>,
    /// The name sets that several chunks may share, with their numbers. A set with a path belongs to a single chunk,
    /// and is not included.
    name_sets: HashMap<Arc<str>, u32>,
    name_set_count: u32,
    /// The buffered name sets, each prefixed by its length, to be written at offset `names_offset`. `names_sum` is the
    /// checksum of those already written.
    names: Vec<u8>,
    names_offset: u64,
    names_sum: crc32fast::Hasher,
    /// The records of the current page, which begins at `page_offset`.
    page: Vec<u8>,
    page_offset: u64,
    page_sums: Vec<u8>,
}

impl SnapshotWriter<'_> {
    /// Adds a chunk. Chunks must be sorted by dataset id, first block and sequence: a reader treats a chunk that is out
    /// of order as corrupt. Size and sequence are capped at 2^48 - 1.
    pub(crate) fn push(&mut self, record: &Record) -> io::Result<()> {
        let name_set = self.name_set(record);
        match self.datasets.last_mut() {
            Some((dataset_id, count)) if *dataset_id == record.dataset_id => *count += 1,
            _ => self.datasets.push((record.dataset_id, 1)),
        }

        let blocks = record.block_range.end.saturating_sub(record.block_range.start);
        self.page.extend_from_slice(&record.id);
        self.page.extend_from_slice(&record.block_range.start.to_le_bytes());
        self.page.extend_from_slice(&blocks.to_le_bytes());
        for number in [record.bytes, record.sequence] {
            let [low_bytes @ .., _, _] = number.min(SIX_BYTES_MAX).to_le_bytes();
            self.page.extend_from_slice(&low_bytes);
        }
        self.page.extend_from_slice(&name_set.to_le_bytes());

        if self.names.len() >= PAGE_RECORDS * RECORD_BYTES {
            self.write_names()?;
        }
        if self.page.len() == PAGE_RECORDS * RECORD_BYTES { self.write_page() } else { Ok(()) }
    }

    /// Returns the number of the record's name set, and adds the set to the table if it is new.
    fn name_set(&mut self, record: &Record) -> u32 {
        let is_shared = record.foreign_path.is_none();
        if let Some(number) = self.name_sets.get(&record.names).filter(|_| is_shared) {
            return *number;
        }
        let text = encode_name_set(record);
        self.names.extend_from_slice(&to_u32(text.len()).to_le_bytes());
        self.names.extend_from_slice(text.as_bytes());
        let number = self.name_set_count;
        self.name_set_count += 1;
        if is_shared {
            self.name_sets.insert(Arc::clone(&record.names), number);
        }
        number
    }

    fn write_names(&mut self) -> io::Result<()> {
        put(&mut self.write, &self.names, self.names_offset)?;
        self.names_sum.update(&self.names);
        self.names_offset += to_u64(self.names.len());
        self.names.clear();
        Ok(())
    }

    fn write_page(&mut self) -> io::Result<()> {
        if self.page.is_empty() {
            return Ok(());
        }
        put(&mut self.write, &self.page, self.page_offset)?;
        self.page_sums.extend_from_slice(&crc32fast::hash(&self.page).to_le_bytes());
        self.page_offset += to_u64(self.page.len());
        self.page.clear();
        Ok(())
    }
}

/// A snapshot with a valid header and valid tables. Its records are checked when they are read.
#[derive(Debug)]
pub(crate) struct IndexSnapshot<'a> {
    /// Higher than that of every earlier snapshot.
    pub(crate) generation: u64,
    /// The number of records, including corrupt ones.
    pub(crate) count: usize,
    /// The number of records of each dataset, in order. Each number is positive, and their sum is `count`.
    datasets: Vec<(DatasetId, usize)>,
    name_sets: Vec<NameSet<'a>>,
    page_sums: &'a [[u8; 4]],
    body: &'a [u8],
}

impl<'a> IndexSnapshot<'a> {
    /// Reads the header and the tables. The error describes the corruption in them. Corruption in the records is
    /// reported by [`IndexSnapshot::for_each`].
    pub(crate) fn decode(file: &'a [u8]) -> Result<IndexSnapshot<'a>, String> {
        let (header, rest) = file.split_first_chunk::<HEADER_BYTES>().ok_or("its header is truncated")?;
        let (checksummed, sum) = header.split_last_chunk::<4>().ok_or("it has no header")?;
        let mut fields = Fields(checksummed);
        if fields.take() != Some(SNAPSHOT_MAGIC) {
            return Err("it is not a catalog snapshot of format 1".to_string());
        }
        if crc32fast::hash(checksummed).to_le_bytes() != *sum {
            return Err("its header is corrupt".to_string());
        }

        let header = Header::read(&mut fields)
            .ok_or("its header has sizes that exceed this machine's address space")?;
        let too_short = "its tables are truncated";
        let tables_len = header.tables_len().ok_or(too_short)?;
        let (tables, body) = rest.split_at_checked(tables_len).ok_or(too_short)?;
        if crc32fast::hash(tables) != header.tables_sum {
            return Err("its tables are corrupt".to_string());
        }

        if body.len().div_ceil(RECORD_BYTES) > header.count {
            return Err("it continues after its last record".to_string());
        }
        header.read_tables(tables, body).ok_or_else(|| "its tables do not fit its header".to_string())
    }

    /// Calls `visit` with each record, sorted by dataset id, first block and sequence. For corrupt records it passes
    /// the range of their positions instead. The directories must then be scanned for the lost chunks.
    ///
    /// `dir` is the position of the data directory, which the file does not store.
    pub(crate) fn for_each(&self, dir: u16, mut visit: impl FnMut(Result<&Record, Range<usize>>)) {
        // Yields the dataset id of each record in turn.
        let mut datasets = self.datasets.iter().flat_map(|(id, records)| iter::repeat_n(*id, *records));
        let mut previous = None;
        for page_start in (0..self.count).step_by(PAGE_RECORDS) {
            let Some(page) = self.page(page_start) else {
                let end = self.count.min(page_start + PAGE_RECORDS);
                // Skips the dataset ids of the corrupt page.
                datasets.nth(end - page_start - 1);
                previous = None;
                visit(Err(page_start..end));
                continue;
            };
            for ((number, bytes), dataset_id) in (page_start..).zip(page).zip(&mut datasets) {
                previous = self.record(bytes, dataset_id, dir, previous.as_ref());
                visit(previous.as_ref().ok_or(number..number + 1));
            }
        }
    }

    /// Decodes a record. Returns `None` if it is corrupt, or does not sort after `previous`.
    fn record(
        &self,
        bytes: &[u8; RECORD_BYTES],
        dataset_id: DatasetId,
        dir: u16,
        previous: Option<&Record>,
    ) -> Option<Record> {
        let mut fields = Fields(bytes);
        let id = fields.take()?;
        let block_range = block_range(fields.u64()?, fields.u64()?)?;
        let bytes = fields.u48()?;
        let sequence = fields.u48()?;
        let NameSet { names, foreign_path } = *self.name_sets.get(usize::try_from(fields.u32()?).ok()?)?;
        let order = (dataset_id, block_range.start, sequence);
        if previous.is_some_and(|previous| {
            (previous.dataset_id, previous.block_range.start, previous.sequence) >= order
        }) {
            return None;
        }
        // There may be a million records with the same names.
        let names = match previous {
            Some(previous) if *previous.names == *names => Arc::clone(&previous.names),
            _ => names.into(),
        };
        let foreign_path = foreign_path.map(Into::into);
        Some(Record { id, dataset_id, block_range, bytes, names, dir, sequence, foreign_path })
    }

    /// Returns the records of a page, or `None` if the page is corrupt or cut off.
    fn page(&self, page_start: usize) -> Option<&'a [[u8; RECORD_BYTES]]> {
        let sum = self.page_sums.get(page_start / PAGE_RECORDS)?;
        let end = self.count.min(page_start + PAGE_RECORDS);
        let page = self.body.get(page_start * RECORD_BYTES..end * RECORD_BYTES)?;
        (crc32fast::hash(page).to_le_bytes() == *sum).then_some(page.as_chunks().0)
    }
}

struct Header {
    generation: u64,
    count: usize,
    datasets: usize,
    name_sets: usize,
    names_len: usize,
    tables_sum: u32,
}

impl Header {
    /// Reads the fields after the magic bytes. Returns `None` if a number is too large for this machine.
    fn read(fields: &mut Fields<'_>) -> Option<Header> {
        Some(Header {
            generation: fields.u64()?,
            count: usize::try_from(fields.u64()?).ok()?,
            datasets: usize::try_from(fields.u32()?).ok()?,
            name_sets: usize::try_from(fields.u32()?).ok()?,
            names_len: usize::try_from(fields.u64()?).ok()?,
            tables_sum: fields.u32()?,
        })
    }

    /// Returns the length of the tables, or `None` if no file can be that long.
    fn tables_len(&self) -> Option<usize> {
        // This also checks the length of all records, so that later arithmetic on record numbers cannot
        // overflow.
        self.count.checked_add(PAGE_RECORDS)?.checked_mul(RECORD_BYTES)?;
        let sums_len = self.count.div_ceil(PAGE_RECORDS).checked_mul(4)?;
        let datasets_len = self.datasets.checked_mul(DATASET_BYTES)?;
        datasets_len
            .checked_add(self.names_len)?
            .checked_add(sums_len)?
            .checked_next_multiple_of(RECORD_BYTES)
    }

    fn read_tables<'a>(&self, tables: &'a [u8], body: &'a [u8]) -> Option<IndexSnapshot<'a>> {
        let (datasets, rest) = tables.split_at_checked(self.datasets * DATASET_BYTES)?;
        let (names, sums) = rest.split_at_checked(self.names_len)?;
        let (sums, _) = sums.split_at_checked(self.count.div_ceil(PAGE_RECORDS) * 4)?;
        let datasets = read_datasets(datasets)?;
        let records = datasets.iter().try_fold(0usize, |sum, (_, records)| sum.checked_add(*records))?;
        let name_sets = read_name_sets(names)?;
        let matches_header = records == self.count && name_sets.len() == self.name_sets;
        let generation = self.generation;
        let count = self.count;
        let page_sums = sums.as_chunks().0;
        matches_header.then_some(IndexSnapshot { generation, count, datasets, name_sets, page_sums, body })
    }
}

fn read_datasets(table: &[u8]) -> Option<Vec<(DatasetId, usize)>> {
    let mut datasets = Vec::with_capacity(table.len() / DATASET_BYTES);
    for entry in table.as_chunks::<DATASET_BYTES>().0 {
        let mut fields = Fields(entry);
        let dataset_id = fields.take()?;
        let records = usize::try_from(fields.u64()?).ok()?;
        let is_in_order = datasets.last().is_none_or(|(last, _)| *last < dataset_id);
        if records == 0 || !is_in_order {
            return None;
        }
        datasets.push((dataset_id, records));
    }
    Some(datasets)
}

fn read_name_sets(table: &[u8]) -> Option<Vec<NameSet<'_>>> {
    let mut name_sets: Vec<NameSet<'_>> = Vec::new();
    let mut rest = Fields(table);
    while !rest.0.is_empty() {
        let len = usize::try_from(rest.u32()?).ok()?;
        let (text, remaining_bytes) = rest.0.split_at_checked(len)?;
        let valid_names = name_sets.last().map(|last| last.names);
        name_sets.push(decode_name_set(text, valid_names)?);
        rest = Fields(remaining_bytes);
    }
    Some(name_sets)
}

/// Converts a length. A length in memory always fits.
fn to_u64(len: usize) -> u64 {
    u64::try_from(len).unwrap_or(u64::MAX)
}

#[cfg(test)]
#[path = "../../../tests/unit/index_file.rs"]
mod tests;
