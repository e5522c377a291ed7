//! The format of the journal in a data directory's index: the changes since the index's snapshot, as a sequence of
//! checksummed records. A journal belongs to the snapshot with the same *generation* number.
//!
//! A record has a length (4 bytes), a kind (1 byte), a payload, and a checksum (4 bytes).
//!
//! A record only says which directory to check. The directory is the source of truth.

use crate::data_chunk::ChunkId;
use crate::data_dir::index::fields::{
    Fields, NAME_SET_BYTES_MAX, NameSet, block_range, decode_name_set, encode_name_set, to_u32,
};
use crate::on_disk::record::{HideReason, Record};

const MAGIC: [u8; 8] = *b"LHJNL\0\0\x01";
const HEADER_BYTES: usize = 24;
/// The size limit of a record: the longest name set, plus an upper bound for the fixed-width fields.
const RECORD_BYTES_MAX: usize = NAME_SET_BYTES_MAX + 128;

const PUBLISHING: u8 = 1;
const DELETING: u8 = 2;
const GONE: u8 = 3;
const DAMAGED: u8 = 4;
const AWAY: u8 = 5;

/// The kinds of records that hide a chunk.
const HIDING: [(HideReason, u8); 3] =
    [(HideReason::Unwanted, DELETING), (HideReason::Damaged, DAMAGED), (HideReason::Away, AWAY)];

/// One record of the journal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum JournalEntry {
    /// Announces a chunk, before the rename that publishes it. The record is void if the directory does not exist.
    Publishing(Record),
    /// Written when the chunk is hidden from readers, before its directory is moved to the trash or to quarantine.
    /// After a crash, startup completes the move. An unavailable chunk (`Away`) is not moved.
    Hiding(HideReason, ChunkId),
    /// Written after the chunk's directory was moved away.
    Gone(ChunkId),
}

/// Returns the header of a journal. Records of the same generation follow it.
pub(crate) fn journal_header(generation: u64) -> Vec<u8> {
    let mut header = [&MAGIC[..], &generation.to_le_bytes(), &[0; 4]].concat();
    header.extend_from_slice(&crc32fast::hash(&header).to_le_bytes());
    header
}

/// Returns one record for the journal of this generation.
pub(crate) fn journal_record(generation: u64, entry: &JournalEntry) -> Vec<u8> {
    // The first four bytes become the length.
    let mut record = vec![0; 4];
    match entry {
        JournalEntry::Publishing(chunk) => {
            let blocks = chunk.block_range.end.saturating_sub(chunk.block_range.start);
            record.push(PUBLISHING);
            record.extend_from_slice(&chunk.id);
            record.extend_from_slice(&chunk.dataset_id);
            for number in [chunk.block_range.start, blocks, chunk.bytes, chunk.sequence] {
                record.extend_from_slice(&number.to_le_bytes());
            }
            record.extend_from_slice(encode_name_set(chunk).as_bytes());
        }
        JournalEntry::Hiding(why, id) => {
            record.extend(HIDING.iter().filter(|(reason, _)| reason == why).map(|(_, kind)| kind));
            record.extend_from_slice(id);
        }
        JournalEntry::Gone(id) => {
            record.push(GONE);
            record.extend_from_slice(id);
        }
    }

    let len = to_u32(record.len() - 4).to_le_bytes();
    record.splice(..4, len);
    let sum = journal_sum(generation, &record);
    record.extend_from_slice(&sum);
    record
}

/// Returns the generation of a journal, if its header is valid.
pub(crate) fn journal_generation(file: &[u8]) -> Option<u64> {
    let (header, _) = file.split_first_chunk::<HEADER_BYTES>()?;
    let generation = Fields(header.get(MAGIC.len()..)?).u64()?;
    (*header == *journal_header(generation)).then_some(generation)
}

/// Returns the records of a journal up to the first that is incomplete, corrupt or of another generation. The journal
/// does not store the data directory, so `Record::dir` is 0.
///
/// Also returns the length of the valid prefix, including the header. Truncate the file to this length before
/// appending. If the length is 0, the file needs a new header too.
pub(crate) fn decode_journal(file: &[u8], generation: u64) -> (Vec<JournalEntry>, usize) {
    let mut entries = Vec::new();
    if journal_generation(file) != Some(generation) {
        return (entries, 0);
    }
    let mut valid_len = HEADER_BYTES;
    while let Some((entry, len)) = file.get(valid_len..).and_then(|rest| read_record(rest, generation)) {
        entries.push(entry);
        valid_len += len;
    }
    (entries, valid_len)
}

/// Returns how many leading records look like the journal's *preamble*: the pairs of a `Publishing` and a `Hiding`
/// record with which a new journal lists the hidden chunks. Later pairs look the same, so this is an upper bound.
pub(crate) fn preamble_len(entries: &[JournalEntry]) -> usize {
    let is_pair = |pair: &&[JournalEntry]| matches!(pair, [JournalEntry::Publishing(entry), JournalEntry::Hiding(_, id)] if entry.id == *id);
    entries.chunks(2).take_while(is_pair).count() * 2
}

/// Decodes the record at the start of `bytes`, and returns it with its total length.
fn read_record(bytes: &[u8], generation: u64) -> Option<(JournalEntry, usize)> {
    let len = usize::try_from(Fields(bytes).u32()?).ok()?;
    if len > RECORD_BYTES_MAX {
        return None;
    }
    let (checksummed, rest) = bytes.split_at_checked(len + 4)?;
    if rest.first_chunk() != Some(&journal_sum(generation, checksummed)) {
        return None;
    }

    let (kind, payload) = checksummed.get(4..)?.split_first()?;
    let entry = match *kind {
        PUBLISHING => JournalEntry::Publishing(read_publishing(payload)?),
        GONE => JournalEntry::Gone(payload.try_into().ok()?),
        kind => {
            let (why, _) = HIDING.iter().find(|(_, code)| *code == kind)?;
            JournalEntry::Hiding(*why, payload.try_into().ok()?)
        }
    };
    Some((entry, len + 8))
}

fn read_publishing(payload: &[u8]) -> Option<Record> {
    let mut fields = Fields(payload);
    let id = fields.take()?;
    let dataset_id = fields.take()?;
    let block_range = block_range(fields.u64()?, fields.u64()?)?;
    let bytes = fields.u64()?;
    let sequence = fields.u64()?;
    let NameSet { names, foreign_path } = decode_name_set(fields.0, None)?;
    let names = names.into();
    let foreign_path = foreign_path.map(Into::into);
    Some(Record { id, dataset_id, block_range, bytes, names, dir: 0, sequence, foreign_path })
}

/// The checksum includes the generation, so that a record of an earlier journal is never accepted in this
/// one.
fn journal_sum(generation: u64, record: &[u8]) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&generation.to_le_bytes());
    hasher.update(record);
    hasher.finalize().to_le_bytes()
}

#[cfg(test)]
#[path = "../../../tests/unit/journal.rs"]
mod tests;
