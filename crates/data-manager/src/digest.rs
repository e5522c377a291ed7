//! File checksums for downloads and verification. A file's segments arrive in any order, so each is hashed
//! separately, and `file_sum` combines their checksums without reading the file again.
//!
//! The algorithm is BLAKE3 if the chunk's descriptor has such a digest, and otherwise XXH3, which takes a fraction of
//! the time and detects accidental changes just as well. BLAKE3 is a Merkle tree, and calls the hash of an inner node
//! a *chaining value*.

use std::fmt;
use std::ops::Range;

use blake3::hazmat::{HasherExt, Mode, merge_subtrees_non_root, merge_subtrees_root};
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

/// The size of a segment, the unit in which files are downloaded, resumed and hashed. The last segment may be
/// shorter.
///
/// It is a power of two and a multiple of BLAKE3's chunks of 1,024 bytes, so that each segment is a subtree
/// of the file's hash tree.
pub(crate) const SEGMENT_BYTES: u64 = 1 << 20;

/// A checksum algorithm, ordered from weaker to stronger.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Algorithm {
    Xxh3,
    Blake3,
}

impl Algorithm {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Algorithm::Xxh3 => "XXH3",
            Algorithm::Blake3 => "BLAKE3",
        }
    }
}

/// The checksum of a file or of a segment. For a file with a single segment the two are equal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Checksum {
    /// 128-bit XXH3 in its canonical form. For a file with several segments it is the XXH3 of their checksums.
    Xxh3([u8; 16]),
    /// The digest of the file, or the chaining value of a segment in the file's hash tree.
    Blake3([u8; 32]),
}

impl Checksum {
    pub(crate) fn algorithm(&self) -> Algorithm {
        match self {
            Checksum::Xxh3(_) => Algorithm::Xxh3,
            Checksum::Blake3(_) => Algorithm::Blake3,
        }
    }

    fn bytes(&self) -> &[u8] {
        match self {
            Checksum::Xxh3(bytes) => bytes,
            Checksum::Blake3(bytes) => bytes,
        }
    }
}

impl fmt::Display for Checksum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.bytes()))
    }
}

/// Parses hex digits in upper or lower case, two for each byte.
pub(crate) fn parse_hex_digest<const BYTES: usize>(text: &str) -> Option<[u8; BYTES]> {
    let mut digest = [0; BYTES];
    hex::decode_to_slice(text, &mut digest).ok().map(|()| digest)
}

/// Returns the number of segments of a file. An empty file has none.
pub(crate) fn segment_count(file_len: u64) -> u64 {
    file_len.div_ceil(SEGMENT_BYTES)
}

/// Returns the length of a segment in bytes, or 0 after the end of the file.
pub(crate) fn segment_len(index: u64, file_len: u64) -> u64 {
    segment_len_of(index, file_len, SEGMENT_BYTES)
}

/// Returns the byte range of a segment in its file.
pub(crate) fn segment_range(index: u64, file_len: u64) -> Range<u64> {
    let start = index * SEGMENT_BYTES;
    start..start + segment_len(index, file_len)
}

/// Returns the checksum of a file, given the checksums of all its segments in order. Returns `None` if their number is
/// wrong, or if one uses another algorithm.
pub(crate) fn file_sum(algorithm: Algorithm, file_len: u64, segments: &[Checksum]) -> Option<Checksum> {
    let is_whole = u64::try_from(segments.len()).ok()? == segment_count(file_len);
    if !is_whole || segments.iter().any(|sum| sum.algorithm() != algorithm) {
        return None;
    }
    match (algorithm, segments) {
        (_, [only]) => Some(*only),
        (Algorithm::Xxh3, _) => {
            let sums: Vec<u8> = segments.iter().flat_map(Checksum::bytes).copied().collect();
            Some(Checksum::Xxh3(xxh3_128(&sums).to_be_bytes()))
        }
        (Algorithm::Blake3, _) => {
            let values = segments.iter().filter_map(|sum| sum.bytes().try_into().ok());
            Some(Checksum::Blake3(root(&values.collect::<Vec<_>>())))
        }
    }
}

/// Hashes one segment of a file while its bytes arrive.
#[derive(Clone)]
pub(crate) struct SegmentHasher {
    hasher: Hasher,
    /// The bytes that the segment still lacks. Excess bytes from a server never reach the hasher.
    missing_bytes: u64,
    /// Whether the segment got too many bytes, or begins after the end of the file.
    is_overrun: bool,
    /// Whether the segment is the whole file. Its hash is then the root of the file's hash tree.
    is_whole: bool,
}

/// Both hashers are large. They are boxed to make moves cheap.
#[derive(Clone)]
enum Hasher {
    Xxh3(Box<Xxh3>),
    Blake3(Box<blake3::Hasher>),
}

impl SegmentHasher {
    /// Returns a hasher for segment `index` of a file of `file_len` bytes.
    pub(crate) fn new(algorithm: Algorithm, index: u64, file_len: u64) -> SegmentHasher {
        SegmentHasher::with_segment_bytes(algorithm, index, file_len, SEGMENT_BYTES)
    }

    fn with_segment_bytes(
        algorithm: Algorithm,
        index: u64,
        file_len: u64,
        segment_bytes: u64,
    ) -> SegmentHasher {
        let hasher = match algorithm {
            Algorithm::Xxh3 => Hasher::Xxh3(Box::default()),
            Algorithm::Blake3 => {
                let mut hasher = Box::new(blake3::Hasher::new());
                hasher.set_input_offset(index.checked_mul(segment_bytes).unwrap_or_default());
                Hasher::Blake3(hasher)
            }
        };
        let missing_bytes = segment_len_of(index, file_len, segment_bytes);
        let is_whole = index == 0 && file_len <= segment_bytes;
        SegmentHasher { hasher, missing_bytes, is_overrun: missing_bytes == 0 && !is_whole, is_whole }
    }

    /// Adds the next bytes of the segment.
    pub(crate) fn update(&mut self, bytes: &[u8]) {
        let missing_len = usize::try_from(self.missing_bytes).unwrap_or(usize::MAX);
        let accepted_bytes = bytes.get(..missing_len).unwrap_or(bytes);
        self.is_overrun |= accepted_bytes.len() < bytes.len();
        self.missing_bytes -= accepted_bytes.len() as u64;
        match &mut self.hasher {
            Hasher::Xxh3(hasher) => hasher.update(accepted_bytes),
            Hasher::Blake3(hasher) => _ = hasher.update(accepted_bytes),
        }
    }

    /// Returns the segment's checksum, or `None` if it received too many or too few bytes.
    pub(crate) fn finish(&self) -> Option<Checksum> {
        if self.missing_bytes > 0 || self.is_overrun {
            return None;
        }
        Some(match &self.hasher {
            Hasher::Xxh3(hasher) => Checksum::Xxh3(hasher.digest128().to_be_bytes()),
            Hasher::Blake3(hasher) if self.is_whole => Checksum::Blake3(*hasher.finalize().as_bytes()),
            Hasher::Blake3(hasher) => Checksum::Blake3(hasher.finalize_non_root()),
        })
    }
}

fn segment_len_of(index: u64, file_len: u64, segment_bytes: u64) -> u64 {
    let offset = index.saturating_mul(segment_bytes);
    file_len.saturating_sub(offset).min(segment_bytes)
}

/// Returns a file's BLAKE3 digest, given the checksums of its segments.
fn root(segments: &[[u8; 32]]) -> [u8; 32] {
    match segments {
        [] => *blake3::hash(&[]).as_bytes(),
        [only] => *only,
        _ => {
            let (left, right) = segments.split_at(left_subtree_len(segments.len()));
            *merge_subtrees_root(&subtree_value(left), &subtree_value(right), Mode::Hash).as_bytes()
        }
    }
}

/// Returns how many segments belong to the left subtree: in BLAKE3, the largest power of two below `segment_count`.
fn left_subtree_len(segment_count: usize) -> usize {
    segment_count.next_power_of_two() / 2
}

/// Returns the chaining value of the subtree that covers these segments.
fn subtree_value(segments: &[[u8; 32]]) -> [u8; 32] {
    if let [only] = segments {
        return *only;
    }
    let (left, right) = segments.split_at(left_subtree_len(segments.len()));
    merge_subtrees_non_root(&subtree_value(left), &subtree_value(right), Mode::Hash)
}

#[cfg(test)]
#[path = "../tests/unit/digest.rs"]
mod tests;
