//! Identifies an input file by its decompressed content, so that it is recognised after it was renamed, compressed or
//! appended to.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead, BufReader, Cursor, Read};

use intake::Compression;
use rtrans::{SourceKey, SourceProgress};

use crate::reports::sources::{SourcesReport, decode_key};

/// How many of a file's first bytes select the known files that it may have grown from.
const HEAD_BYTES: u64 = 1024;

/// How many bytes of a digest do not depend on the partition. The others do.
const SHARED_DIGEST_BYTES: usize = 8;

const BUFFER_BYTES: usize = 256 << 10;

/// The decompressed bytes of a file, and the values that its directories add to its records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Content {
    digest: [u8; 16],
    bytes: u64,
    /// A digest of the first `HEAD_BYTES`, or 0 if there are fewer.
    head: u32,
}

/// What a stream stores a file's progress under.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FileKey {
    pub(super) content: Content,
    /// A digest of the options that split the content into records.
    pub(super) options: u16,
    pub(super) records: u64,
    /// How many equal files precede this one in its command.
    pub(super) copy: u16,
}

/// The files that a stream remembers.
#[derive(Debug, Default)]
pub(super) struct KnownFiles {
    by_content: BTreeMap<Content, Vec<(FileKey, SourceProgress)>>,
    lengths_by_head: BTreeMap<u32, BTreeSet<u64>>,
    pub(super) is_incomplete: bool,
}

/// The result of hashing a file.
#[derive(Debug)]
pub(super) struct Fingerprint {
    pub(super) content: Content,
    /// The known files with which this one begins, shortest first.
    pub(super) prefixes: Vec<Prefix>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Prefix {
    pub(super) content: Content,
    /// The bytes on both sides of its end.
    last_byte: u8,
    next_byte: u8,
}

struct HashingReader<R> {
    reader: R,
    hasher: blake3::Hasher,
    bytes: u64,
    /// The last byte that is not zero, so that it is the last character in UTF-16 too.
    last_byte: u8,
}

impl Content {
    /// Returns the content with the partition's part of its digest set to `byte`, which bounds all its partitions.
    fn partition_bound(mut self, byte: u8) -> Content {
        self.digest.split_at_mut(SHARED_DIGEST_BYTES).1.fill(byte);
        self
    }

    fn in_partition(mut self, partition: &str) -> Content {
        let mut mixed =
            blake3::Hasher::new().update(&self.digest).update(partition.as_bytes()).finalize_xof();
        mixed.fill(self.digest.split_at_mut(SHARED_DIGEST_BYTES).1);
        self
    }
}

impl FileKey {
    pub(super) fn encode(self) -> SourceKey {
        let Content { digest, bytes, head } = self.content;
        let fields: [&[u8]; 6] = [
            &digest,
            &bytes.to_le_bytes(),
            &head.to_le_bytes(),
            &self.options.to_le_bytes(),
            &self.records.to_le_bytes(),
            &self.copy.to_le_bytes(),
        ];
        SourceKey(fields.concat().try_into().expect("the fields have 40 bytes"))
    }

    fn decode(key: &SourceKey) -> Option<FileKey> {
        let (digest, rest) = key.0.split_first_chunk()?;
        let (bytes, rest) = rest.split_first_chunk()?;
        let (head, rest) = rest.split_first_chunk()?;
        let (options, rest) = rest.split_first_chunk()?;
        let (records, rest) = rest.split_first_chunk()?;
        Some(FileKey {
            content: Content {
                digest: *digest,
                bytes: u64::from_le_bytes(*bytes),
                head: u32::from_le_bytes(*head),
            },
            options: u16::from_le_bytes(*options),
            records: u64::from_le_bytes(*records),
            copy: u16::from_le_bytes(*rest.first_chunk()?),
        })
    }
}

impl From<SourcesReport> for KnownFiles {
    fn from(report: SourcesReport) -> KnownFiles {
        let mut known = KnownFiles { is_incomplete: report.is_incomplete, ..KnownFiles::default() };
        for source in report.sources {
            let Some(key) = decode_key(&source.key).as_ref().and_then(FileKey::decode) else { continue };
            let progress = SourceProgress { records: source.records, is_doubtful: source.is_doubtful };
            known.by_content.entry(key.content).or_default().push((key, progress));
            known.lengths_by_head.entry(key.content.head).or_default().insert(key.content.bytes);
        }
        known
    }
}

impl KnownFiles {
    pub(super) fn len(&self) -> usize {
        self.by_content.values().map(Vec::len).sum()
    }

    pub(super) fn with_content(&self, content: &Content) -> &[(FileKey, SourceProgress)] {
        self.by_content.get(content).map_or(&[], Vec::as_slice)
    }

    pub(super) fn progress(&self, key: &FileKey) -> Option<SourceProgress> {
        self.with_content(&key.content).iter().find(|(known, _)| known == key).map(|(_, progress)| *progress)
    }

    /// Returns the known files that have the same bytes, but other partition values.
    pub(super) fn in_other_partitions(&self, content: Content) -> impl Iterator<Item = &FileKey> {
        let similar = self.by_content.range(content.partition_bound(0)..=content.partition_bound(u8::MAX));
        let others = similar.filter(move |(other, _)| other.bytes == content.bytes && **other != content);
        others.flat_map(|(_, files)| files).map(|(key, _)| key)
    }

    /// Returns whether a known file has the same first `HEAD_BYTES`.
    pub(super) fn has_head_of(&self, content: &Content) -> bool {
        content.head != 0 && self.lengths_by_head.contains_key(&content.head)
    }

    /// Hashes a file in one pass. `partition` has the values that its directories add to its records, if any.
    pub(super) fn fingerprint(&self, file: impl Read, partition: &str) -> io::Result<Fingerprint> {
        let mut file = BufReader::new(file);
        let mut plain: Box<dyn Read + '_> = match Compression::detect(file.fill_buf()?) {
            Some(compression) => compression.reader(file).map_err(io::Error::other)?,
            None => Box::new(file),
        };
        let mut hasher = blake3::Hasher::new();
        // Stored keys depend on this prefix.
        hasher.update(blake3::hash(b"").as_bytes());
        let mut start = Vec::new();
        let head = if plain.by_ref().take(HEAD_BYTES).read_to_end(&mut start)? as u64 == HEAD_BYTES {
            u32::from_le_bytes(digest_of(hasher.clone().update(&start))).max(1)
        } else {
            0
        };
        let reader = BufReader::with_capacity(BUFFER_BYTES, Cursor::new(start).chain(plain));
        let mut reader = HashingReader { reader, hasher, bytes: 0, last_byte: 0 };
        let heads = BTreeSet::from([0, head]);
        let lengths: BTreeSet<u64> =
            heads.iter().filter_map(|head| self.lengths_by_head.get(head)).flatten().copied().collect();
        let mut prefixes = Vec::new();
        for length in lengths {
            let Some(next_byte) = reader.hash_up_to(length)? else { break };
            let shorter = reader.content(head);
            if self.by_content.contains_key(&shorter) {
                prefixes.push(Prefix { content: shorter, last_byte: reader.last_byte, next_byte });
            }
        }
        reader.hash_up_to(u64::MAX)?;
        let content = reader.content(head);
        if partition.is_empty() {
            return Ok(Fingerprint { content, prefixes });
        }
        // Only Parquet files have partition values, and they do not grow.
        Ok(Fingerprint { content: content.in_partition(partition), prefixes: Vec::new() })
    }
}

impl Prefix {
    /// Returns whether the shorter file ended within a line, which the longer one continues.
    pub(super) fn splits_line(&self) -> bool {
        self.last_byte != b'\n' && !b"\r\n".contains(&self.next_byte) && self.last_byte != b'\r'
    }
}

impl<R: BufRead> HashingReader<R> {
    /// Hashes the bytes before the offset `end`, and returns the one at it. Returns `None` if the file has no such byte.
    fn hash_up_to(&mut self, end: u64) -> io::Result<Option<u8>> {
        loop {
            let buffer = self.reader.fill_buf()?;
            let wanted = usize::try_from(end - self.bytes).unwrap_or(usize::MAX);
            if buffer.is_empty() || wanted == 0 {
                return Ok(buffer.first().copied());
            }
            let bytes = buffer.get(..wanted).unwrap_or(buffer);
            self.hasher.update(bytes);
            self.last_byte = bytes.iter().rev().copied().find(|byte| *byte != 0).unwrap_or(self.last_byte);
            let len = bytes.len();
            self.bytes += len as u64;
            self.reader.consume(len);
        }
    }

    fn content(&self, head: u32) -> Content {
        let head = if self.bytes < HEAD_BYTES { 0 } else { head };
        Content { digest: digest_of(&self.hasher), bytes: self.bytes, head }
    }
}

pub(super) fn options_digest(options: &str) -> u16 {
    u16::from_le_bytes(digest_of(blake3::Hasher::new().update(options.as_bytes())))
}

fn digest_of<const N: usize>(hasher: &blake3::Hasher) -> [u8; N] {
    let mut digest = [0; N];
    hasher.finalize_xof().fill(&mut digest);
    digest
}

#[cfg(test)]
mod tests {
    use streams::SourceList;

    use super::*;

    fn key_of(file: &[u8]) -> FileKey {
        let content = KnownFiles::default().fingerprint(file, "").unwrap().content;
        FileKey { content, options: options_digest("Json"), records: 2, copy: 1 }
    }

    /// Streams store these bytes. A change would make every file look new.
    #[test]
    fn the_key_of_a_file_is_stable() {
        let file = [b'x'; 2000];
        let hashed = [blake3::hash(b"").as_bytes().as_slice(), &file].concat();
        let [whole, head, options] = [&hashed[..], &hashed[..32 + 1024], &b"Json"[..]].map(blake3::hash);
        let fields: [&[u8]; 6] = [
            &whole.as_bytes()[..16],
            &2000_u64.to_le_bytes(),
            &head.as_bytes()[..4],
            &options.as_bytes()[..2],
            &2_u64.to_le_bytes(),
            &[1, 0],
        ];
        assert_eq!(key_of(&file).encode().0.as_slice(), fields.concat());
        assert_eq!(FileKey::decode(&key_of(&file).encode()), Some(key_of(&file)));
    }

    #[test]
    fn known_prefixes_of_any_length_are_found_also_in_a_compressed_file() {
        let file = "line\n".repeat(100_000);
        let lengths = [5, 7, 1023, 1024, 1025, 300_000];
        let sources = lengths.iter().map(|length| key_of(&file.as_bytes()[..*length]));
        let sources = sources.chain([key_of(b"other\n"), key_of(file.as_bytes())]);
        let sources = sources.map(|key| (key.encode(), SourceProgress::default())).collect();
        let known = KnownFiles::from(SourcesReport::from(SourceList { sources, is_incomplete: false }));
        let packed = zstd::encode_all(file.as_bytes(), 1).unwrap();
        let found = known.fingerprint(packed.as_slice(), "").unwrap();
        assert_eq!(found.content, key_of(file.as_bytes()).content);
        let prefixes: Vec<_> =
            found.prefixes.iter().map(|prefix| (prefix.content.bytes, prefix.splits_line())).collect();
        assert_eq!(
            prefixes,
            [(5, false), (7, true), (1023, true), (1024, false), (1025, false), (300_000, false)]
        );
        assert!(known.fingerprint(file.as_bytes(), "day=1").unwrap().prefixes.is_empty());
    }
}
