//! What a stream stores about a file, so that it is recognized after it has grown, or was renamed or compressed.
//! `docs/formats/streams.md` specifies the bytes.

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

use cli::process::input::open;
use intake::{BatchPath, Compression, FieldSplitter, Format};
use rtrans::SourceKey;
use xxhash_rust::xxh3::xxh3_64;

use crate::load::cells::{Cells, RowSamples};

/// How many of a file's first bytes select the known files that it may have grown from.
const HEAD_BYTES: u64 = 1024;

/// How many bytes of a digest do not depend on the partition. In keys of version 0.1.5, the others do.
const SHARED_DIGEST_BYTES: usize = 8;

const BUFFER_BYTES: usize = 256 << 10;

/// How many records of a file are remembered to recognize an edit, and from how many they are chosen.
const SAMPLES_MAX: usize = 6;
const SAMPLE_CANDIDATES_MAX: usize = 16;

/// After so many first records, the digest is remembered, to recognize a file that is being written again.
const START_LENGTHS: [u64; 4] = [1, 4, 16, 64];

/// Each beginning of a record is hashed anew.
const BEGINNINGS_MAX: usize = 2000;

/// The end of an encoded [`FileState`]: the layout, the time, the lengths of two rows, and a byte that makes the size odd.
const TRAILER_BYTES: usize = 15;

/// The size limit of an encoded [`FileState`] without its rows.
pub(super) const STATE_BYTES_MAX: usize =
    size_of::<SourceKey>() + (3 + SAMPLES_MAX) * size_of::<u64>() + TRAILER_BYTES;

/// The decompressed bytes of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Content {
    digest: [u8; 16],
    pub(super) bytes: u64,
    /// A digest of the first `HEAD_BYTES`, or 0 if there are fewer.
    pub(super) head: u32,
}

/// One version of a file. A file's first version is the key of its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Version {
    pub(super) content: Content,
    /// A digest of the [`Split`].
    pub(super) split: u16,
    pub(super) records: u64,
    /// Tells apart the keys of files that began equal.
    pub(super) copy: u16,
}

/// How content was split into records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Split {
    /// `None` for Parquet.
    pub(super) format: Option<Format>,
    pub(super) is_multiline: bool,
    /// Whether the last record was left out, because it was still being written.
    pub(super) has_open_record: bool,
}

/// What a label has besides its path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FileState {
    pub(super) version: Version,
    pub(super) inode: Inode,
    /// A digest of all records as the file has them.
    pub(super) records_digest: u64,
    pub(super) starts: Starts,
    /// The hashes of some records that occur only once.
    pub(super) samples: Vec<u64>,
    /// Where the file was, if it is followed or its last record waits.
    pub(super) directory: Option<Directory>,
    /// Empty in a label of version 0.1.7 or earlier, like the time.
    pub(super) rows: RowSamples,
    /// When the label was stored, in milliseconds since the Unix epoch.
    pub(super) labelled_ms: u64,
}

/// A digest of the [`Inode`] of a file's directory. It tells a file that has vanished from one on another host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Directory(u32);

/// 16 bits of the records' digest at each of [`START_LENGTHS`] that a file reaches, the first in the lowest bits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Starts(u64);

/// A digest of a file's inode number and creation time. Its lowest bit says that the time is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Inode(u64);

/// Hashes the records of a file one by one.
#[derive(Clone, Debug, Default)]
pub(super) struct RecordHasher {
    pub(super) digest: u64,
    pub(super) starts: Starts,
    pub(super) records: u64,
    /// The lowest hashes, each with whether it has occurred again. Every version of a file chooses similar ones.
    lowest: BTreeMap<u64, bool>,
    /// No higher hash is among them.
    threshold: Option<u64>,
    /// The record with the lowest hash, and the last one.
    lowest_record: Vec<u8>,
    last_record: Vec<u8>,
    /// [`RowSamples::layout`], which the caller sets.
    pub(super) layout: u32,
}

/// A beginning of a file, or all of it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Prefix {
    pub(super) content: Content,
    /// Whether it ends within a line that the file continues.
    pub(super) splits_line: bool,
}

/// Hashes a file in one pass, and can stop at each length at which an earlier version may have ended.
pub(super) struct ContentHasher<'a> {
    reader: BufReader<Box<dyn Read + 'a>>,
    pub(super) state: HashState,
}

/// What a [`ContentHasher`] has learned from the bytes so far.
#[derive(Clone, Debug)]
pub(super) struct HashState {
    hasher: blake3::Hasher,
    pub(super) head: u32,
    pub(super) bytes: u64,
    /// The last byte that is not zero, so that it is the last character in UTF-16 too.
    last_byte: u8,
    pub(super) is_compressed: bool,
}

impl Content {
    /// Returns the bounds of this content in all partitions, as version 0.1.5 stored Parquet files.
    pub(super) fn in_any_partition(self) -> std::ops::RangeInclusive<Content> {
        let [low, high] = [0, u8::MAX].map(|byte| {
            let mut bound = self;
            bound.digest.split_at_mut(SHARED_DIGEST_BYTES).1.fill(byte);
            bound
        });
        low..=high
    }

    pub(super) fn in_partition(mut self, partition: &str) -> Content {
        let mut mixed =
            blake3::Hasher::new().update(&self.digest).update(partition.as_bytes()).finalize_xof();
        mixed.fill(self.digest.split_at_mut(SHARED_DIGEST_BYTES).1);
        self
    }
}

impl Version {
    pub(super) fn encode(self) -> SourceKey {
        let Content { digest, bytes, head } = self.content;
        let fields: [&[u8]; 6] = [
            &digest,
            &bytes.to_le_bytes(),
            &head.to_le_bytes(),
            &self.split.to_le_bytes(),
            &self.records.to_le_bytes(),
            &self.copy.to_le_bytes(),
        ];
        SourceKey(fields.concat().try_into().expect("the fields have 40 bytes"))
    }

    pub(super) fn decode(key: &SourceKey) -> Option<Version> {
        let (digest, rest) = key.0.split_first_chunk()?;
        let (bytes, rest) = rest.split_first_chunk()?;
        let (head, rest) = rest.split_first_chunk()?;
        let (split, rest) = rest.split_first_chunk()?;
        let (records, rest) = rest.split_first_chunk()?;
        Some(Version {
            content: Content {
                digest: *digest,
                bytes: u64::from_le_bytes(*bytes),
                head: u32::from_le_bytes(*head),
            },
            split: u16::from_le_bytes(*split),
            records: u64::from_le_bytes(*records),
            copy: u16::from_le_bytes(*rest.first_chunk()?),
        })
    }
}

impl Split {
    pub(super) fn format_name(self) -> &'static str {
        match self.format {
            Some(Format::Json) => "Json",
            Some(Format::Csv) => "Csv",
            Some(_) => "Lines",
            None => "Parquet",
        }
    }

    pub(super) fn digest(self, each: Option<&BatchPath>) -> u16 {
        let each = each.map_or_default(|each| format!(" {each}"));
        let multiline = if self.is_multiline { " multiline" } else { "" };
        let text = format!(
            "{}{multiline}{each}{}",
            self.format_name(),
            if self.has_open_record { "\n" } else { "" }
        );
        u16::from_le_bytes(digest_of(blake3::Hasher::new().update(text.as_bytes())))
    }

    /// Returns all splits by their digest.
    pub(super) fn all(each: Option<&BatchPath>) -> BTreeMap<u16, Split> {
        let formats = [Some(Format::Json), Some(Format::Csv), Some(Format::Lines), None];
        let kinds = formats.map(|format| (format, false)).into_iter().chain([(Some(Format::Lines), true)]);
        let splits = kinds.flat_map(|(format, is_multiline)| {
            [true, false].map(|has_open_record| Split { format, is_multiline, has_open_record })
        });
        splits.map(|split| (split.digest(each), split)).collect()
    }
}

impl FileState {
    pub(super) fn encode(&self) -> Vec<u8> {
        // The directory takes the place of the last sample, so that the size limit holds.
        let samples = self.samples.iter().copied().take(SAMPLES_MAX - usize::from(self.directory.is_some()));
        let numbers = [self.inode.0, self.records_digest, self.starts.0].into_iter().chain(samples);
        let mut bytes: Vec<u8> =
            self.version.encode().0.into_iter().chain(numbers.flat_map(u64::to_le_bytes)).collect();
        if let Some(Directory(digest)) = self.directory {
            bytes.extend(digest.to_le_bytes());
        }

        let RowSamples { layout, inner, last } = &self.rows;
        bytes.extend(inner.0.iter().chain(&last.0).chain([layout]).flat_map(|number| number.to_le_bytes()));
        bytes.extend(self.labelled_ms.to_le_bytes());
        bytes.extend(
            [inner.0.len(), last.0.len(), 0].map(|count| u8::try_from(count).expect("few cells are stored")),
        );
        bytes
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<FileState> {
        let (bytes, rows, labelled_ms) = if bytes.len().is_multiple_of(2) {
            (bytes, RowSamples::default(), 0)
        } else {
            split_trailer(bytes)?
        };
        let (key, numbers) = bytes.split_first_chunk()?;
        let (numbers, directory) = numbers.as_chunks();
        let mut numbers = numbers.iter().copied().map(u64::from_le_bytes);
        Some(FileState {
            version: Version::decode(&SourceKey(*key))?,
            inode: Inode(numbers.next()?),
            records_digest: numbers.next()?,
            starts: Starts(numbers.next()?),
            samples: numbers.collect(),
            directory: directory.first_chunk().map(|digest| Directory(u32::from_le_bytes(*digest))),
            rows,
            labelled_ms,
        })
    }

    /// Returns whether this is the state of a file that is gone, and that no load needs to look for.
    pub(super) fn is_closed(&self) -> bool {
        self.directory == Some(Directory::CLOSED)
    }
}

fn split_trailer(bytes: &[u8]) -> Option<(&[u8], RowSamples, u64)> {
    let (bytes, &[inner_len, last_len, _]) = bytes.split_last_chunk()?;
    let (bytes, labelled_ms) = bytes.split_last_chunk()?;
    let (bytes, layout) = bytes.split_last_chunk()?;
    let split_cells = |bytes: &'_ [u8], count: u8| {
        let start = bytes.len().checked_sub(usize::from(count) * size_of::<u32>())?;
        Some((
            start,
            Cells(bytes.split_at(start).1.as_chunks().0.iter().copied().map(u32::from_le_bytes).collect()),
        ))
    };
    let (end, last) = split_cells(bytes, last_len)?;
    let (end, inner) = split_cells(bytes.split_at(end).0, inner_len)?;
    let rows = RowSamples { layout: u32::from_le_bytes(*layout), inner, last };
    Some((bytes.split_at(end).0, rows, u64::from_le_bytes(*labelled_ms)))
}

impl Starts {
    /// Returns the digests of the first record and of the first four.
    pub(super) fn of_first_records(self) -> u64 {
        self.0 & u64::from(u32::MAX)
    }
}

impl Directory {
    /// Stands for the directory once a load has seen that the file is gone.
    pub(super) const CLOSED: Directory = Directory(0);

    /// Returns the directory that has a label's `path` on this host.
    pub(super) fn of(path: &str) -> Option<Directory> {
        let inode = Inode::of(&Path::new(path).parent()?.metadata().ok()?);
        u32::try_from(inode.0 >> u32::BITS).ok().map(|digest| Directory(digest.max(1)))
    }
}

impl Inode {
    pub(super) fn of(metadata: &Metadata) -> Inode {
        let created = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let nanos = created.map_or(0, |since| since.as_nanos());
        let hash = xxh3_64(&[metadata.ino().to_le_bytes().as_slice(), &nanos.to_le_bytes()].concat());
        Inode(hash << 1 | u64::from(nanos > 0))
    }

    /// Returns whether no other file can have had it. File systems reuse the number of a deleted file.
    pub(super) fn is_unique(self) -> bool {
        self.0 & 1 == 1
    }
}

impl RecordHasher {
    /// Returns the hash of the record.
    pub(super) fn add(&mut self, record: &[u8]) -> u64 {
        let hash = xxh3_64(record);
        self.digest = self.digest_with(hash);
        self.records += 1;
        if let Some(index) = START_LENGTHS.iter().position(|length| *length == self.records) {
            self.starts.0 |= (self.digest & 0xffff) << (16 * index);
        }
        record.clone_into(&mut self.last_record);
        if self.threshold.is_none_or(|threshold| hash < threshold) {
            if self.lowest.first_key_value().is_none_or(|(lowest, _)| hash < *lowest) {
                record.clone_into(&mut self.lowest_record);
            }
            self.lowest.entry(hash).and_modify(|is_repeated| *is_repeated = true).or_default();
            if self.lowest.len() > SAMPLE_CANDIDATES_MAX {
                self.threshold = self.lowest.pop_last().map(|(highest, _)| highest);
            }
        }
        hash
    }

    /// Returns the digests that the next record would give if it ended at one of its first line breaks.
    pub(super) fn digests_of_beginnings(&self, record: &[u8]) -> Vec<u64> {
        let ends = record.iter().enumerate().filter(|(_, byte)| **byte == b'\n').take(BEGINNINGS_MAX);
        let beginnings = ends.map(|(end, _)| record.split_at(end).0);
        beginnings.map(|lines| self.digest_with(xxh3_64(lines.trim_ascii_end()))).collect()
    }

    fn digest_with(&self, hash: u64) -> u64 {
        let mut pair = [0; 16];
        let (before, own) = pair.split_at_mut(size_of::<u64>());
        before.copy_from_slice(&self.digest.to_le_bytes());
        own.copy_from_slice(&hash.to_le_bytes());
        xxh3_64(&pair)
    }

    /// Returns whether these records may be the first ones of a longer file.
    pub(super) fn may_begin(&self, longer: &FileState) -> bool {
        let reached = START_LENGTHS.iter().filter(|length| **length <= self.records).count();
        let equal_bits = (self.starts.0 ^ longer.starts.0).trailing_zeros() as usize;
        self.records < longer.version.records && equal_bits >= 16 * reached
    }

    /// A line that a file repeats may be in any other log too, so it is no sample.
    pub(super) fn samples(&self) -> Vec<u64> {
        let single = self.lowest.iter().filter(|(_, is_repeated)| !**is_repeated);
        single.map(|(hash, _)| *hash).take(SAMPLES_MAX).collect()
    }

    pub(super) fn rows(&self, splitter: &mut FieldSplitter) -> RowSamples {
        let has_repeats = self.lowest.values().any(|is_repeated| *is_repeated);
        RowSamples::new(
            splitter,
            self.layout,
            (!has_repeats).then_some(&self.lowest_record),
            &self.last_record,
        )
    }
}

impl<'a> ContentHasher<'a> {
    pub(super) fn new(file: impl Read + 'a) -> io::Result<ContentHasher<'a>> {
        let mut file = BufReader::new(file);
        let compression = Compression::detect(file.fill_buf()?);
        let mut plain: Box<dyn Read + 'a> = match compression {
            Some(compression) => compression.reader(file).map_err(io::Error::other)?,
            None => Box::new(file),
        };
        let mut hasher = blake3::Hasher::new();
        // Stored keys depend on this prefix.
        hasher.update(blake3::hash(b"").as_bytes());
        let mut start = Vec::new();
        let has_head = plain.by_ref().take(HEAD_BYTES).read_to_end(&mut start)? as u64 == HEAD_BYTES;
        let head =
            if has_head { u32::from_le_bytes(digest_of(hasher.clone().update(&start))).max(1) } else { 0 };
        let capacity = if has_head { BUFFER_BYTES } else { start.len() + 1 };
        let reader =
            BufReader::with_capacity(capacity, Box::new(Cursor::new(start).chain(plain)) as Box<dyn Read>);
        let state = HashState { hasher, head, bytes: 0, last_byte: 0, is_compressed: compression.is_some() };
        Ok(ContentHasher { reader, state })
    }

    /// Continues with the bytes that an uncompressed file has gained. It must have had its head before.
    pub(super) fn resume(state: HashState, rest: impl Read + 'a) -> ContentHasher<'a> {
        ContentHasher { reader: BufReader::with_capacity(BUFFER_BYTES, Box::new(rest)), state }
    }

    /// Hashes the bytes before the offset `end`, or all if there are fewer. `end` must not decrease.
    pub(super) fn prefix(&mut self, end: u64) -> io::Result<Prefix> {
        let state = &mut self.state;
        let next_byte = loop {
            let buffer = self.reader.fill_buf()?;
            let wanted = usize::try_from(end - state.bytes).unwrap_or(usize::MAX);
            if buffer.is_empty() || wanted == 0 {
                break buffer.iter().copied().take(2).find(|byte| *byte != 0);
            }
            let bytes = buffer.get(..wanted).unwrap_or(buffer);
            state.hasher.update(bytes);
            state.last_byte = bytes.iter().rev().copied().find(|byte| *byte != 0).unwrap_or(state.last_byte);
            let len = bytes.len();
            state.bytes += len as u64;
            self.reader.consume(len);
        };
        let head = if state.bytes < HEAD_BYTES { 0 } else { state.head };
        let is_line_end = |byte: u8| b"\r\n".contains(&byte);
        Ok(Prefix {
            content: Content { digest: digest_of(&state.hasher), bytes: state.bytes, head },
            splits_line: !is_line_end(state.last_byte) && next_byte.is_some_and(|next| !is_line_end(next)),
        })
    }
}

/// Returns whether the file at a path begins with `content` now.
pub(super) fn has_content(path: impl AsRef<Path>, content: &Content) -> bool {
    // Opening a named pipe would block.
    path.as_ref().is_file() && open(path.as_ref()).is_ok_and(|file| starts_with(file, content))
}

/// Like [`has_content`], but compares only the head.
pub(super) fn has_head(path: &Path, content: &Content) -> bool {
    let head = || Some(ContentHasher::new(open(path).ok()?).ok()?.state.head);
    if content.head == 0 {
        has_content(path, content)
    } else {
        path.is_file() && head() == Some(content.head)
    }
}

fn starts_with(file: impl Read, content: &Content) -> bool {
    let Ok(mut hasher) = ContentHasher::new(file) else { return false };
    [0, hasher.state.head].contains(&content.head)
        && hasher.prefix(content.bytes).is_ok_and(|prefix| prefix.content == *content)
}

fn digest_of<const N: usize>(hasher: &blake3::Hasher) -> [u8; N] {
    let mut digest = [0; N];
    hasher.finalize_xof().fill(&mut digest);
    digest
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version_of(file: &[u8]) -> Version {
        let content = ContentHasher::new(file).unwrap().prefix(u64::MAX).unwrap().content;
        let split =
            Split { format: Some(Format::Json), is_multiline: false, has_open_record: false }.digest(None);
        Version { content, split, records: 2, copy: 1 }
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
        assert_eq!(version_of(&file).encode().0.as_slice(), fields.concat());
        assert_eq!(Version::decode(&version_of(&file).encode()), Some(version_of(&file)));
        assert_eq!(Split::all(None).len(), 10);
    }

    #[test]
    fn prefixes_of_any_length_are_found_also_in_a_compressed_file() {
        let file = "line\n".repeat(100_000);
        let packed = zstd::encode_all(file.as_bytes(), 1).unwrap();
        let mut hasher = ContentHasher::new(packed.as_slice()).unwrap();
        for (length, splits_line) in
            [(5, false), (7, true), (1023, true), (1024, false), (1025, false), (300_000, false)]
        {
            let prefix = hasher.prefix(length as u64).unwrap();
            assert_eq!(
                (prefix.content, prefix.splits_line),
                (version_of(&file.as_bytes()[..length]).content, splits_line)
            );
            assert!(starts_with(packed.as_slice(), &prefix.content));
        }
        assert!(!starts_with(packed.as_slice(), &version_of(b"other\n").content));
    }

    #[test]
    fn a_state_is_read_back_with_and_without_its_rows() {
        let mut state = FileState {
            version: version_of(b"a"),
            inode: Inode(1),
            records_digest: 2,
            starts: Starts(3),
            samples: vec![4, 5],
            directory: Some(Directory(6)),
            rows: RowSamples { layout: 7, inner: Cells(vec![8]), last: Cells(vec![9, 10]) },
            labelled_ms: 11,
        };
        let bytes = state.encode();
        assert_eq!(FileState::decode(&bytes).as_ref(), Some(&state));
        (state.rows, state.labelled_ms) = Default::default();
        assert_eq!(FileState::decode(&bytes[..bytes.len() - TRAILER_BYTES - 12]), Some(state));
    }

    #[test]
    fn a_repeated_line_is_no_sample() {
        let mut hasher = RecordHasher::default();
        let all = ["a", "b", "a", "c"].map(|record| hasher.add(record.as_bytes()));
        let mut expected = [all[1], all[3]];
        expected.sort_unstable();
        assert_eq!(hasher.samples(), expected);
    }
}
