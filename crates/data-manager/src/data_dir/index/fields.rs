//! Encodes and decodes the fields that the two files of a data directory's index, snapshot and journal, have in common.
//!
//! A *name set* is a chunk's file names, joined by `/`. For a *foreign* chunk, which another program wrote in its own
//! directory layout, a zero byte and the chunk's path follow.

use crate::data_chunk::BlockRange;
use crate::file_name::check_file_names;
use crate::on_disk::record::Record;

/// The size limit of an encoded name set. It fits 64 names of 128 bytes and a path of 4,096 bytes.
pub(crate) const NAME_SET_BYTES_MAX: usize = 16 << 10;
pub(super) const PATH_BYTES_MAX: usize = 4096;

/// The file names of a chunk, and its path if it is foreign. Chunks with the same names and no path share one set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NameSet<'a> {
    pub(crate) names: &'a str,
    pub(crate) foreign_path: Option<&'a str>,
}

/// Parses the result of [`encode_name_set`]. Returns `None` if the names or the path are unsafe to use on disk. The names
/// must pass the same checks as in a download request.
///
/// Names equal to `valid_names` skip validation, because a million chunks may have the same names.
pub(crate) fn decode_name_set<'a>(text: &'a [u8], valid_names: Option<&str>) -> Option<NameSet<'a>> {
    if text.len() > NAME_SET_BYTES_MAX {
        return None;
    }
    let text = std::str::from_utf8(text).ok()?;
    let (names, foreign_path) = match text.split_once('\0') {
        None => (text, None),
        Some((names, path)) => (names, Some(path)),
    };
    let are_names_valid = valid_names == Some(names)
        || (check_file_names(names.split('/')).is_ok() && names.split('/').is_sorted());
    (are_names_valid && foreign_path.is_none_or(is_safe_relative_path))
        .then_some(NameSet { names, foreign_path })
}

fn is_safe_relative_path(path: &str) -> bool {
    let is_name = |part: &str| !part.is_empty() && part != "." && part != "..";
    path.len() <= PATH_BYTES_MAX && !path.contains('\0') && path.split('/').all(is_name)
}

/// Returns the range of `blocks` blocks from `first`, or `None` if it is empty or overflows.
pub(crate) fn block_range(first: u64, blocks: u64) -> Option<BlockRange> {
    let end = first.checked_add(blocks)?;
    (first < end).then_some(first..end)
}

/// A reader for fixed-width little-endian numbers.
pub(crate) struct Fields<'a>(pub(crate) &'a [u8]);

impl Fields<'_> {
    #[inline]
    pub(crate) fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.0.split_first_chunk::<N>()?;
        self.0 = rest;
        Some(*taken)
    }

    #[inline]
    pub(crate) fn u32(&mut self) -> Option<u32> {
        self.take().map(u32::from_le_bytes)
    }

    #[inline]
    pub(super) fn u48(&mut self) -> Option<u64> {
        let low = self.u32()?;
        let high = self.take().map(u16::from_le_bytes)?;
        Some(u64::from(high) << 32 | u64::from(low))
    }

    #[inline]
    pub(crate) fn u64(&mut self) -> Option<u64> {
        self.take().map(u64::from_le_bytes)
    }
}

/// Encodes a name set: the file names, followed by a zero byte and the path if the chunk is in another program's
/// layout.
pub(crate) fn encode_name_set(record: &Record) -> String {
    match &record.foreign_path {
        None => record.names.to_string(),
        Some(path) => format!("{}\0{path}", record.names),
    }
}

/// Converts a count or a length. If it does not fit, the result is a number that no reader accepts.
pub(crate) fn to_u32(len: usize) -> u32 {
    u32::try_from(len).unwrap_or(u32::MAX)
}
