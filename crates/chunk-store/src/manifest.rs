//! `Manifest`: what one chunk contains, and which manifest came before it. A store's manifests form a hash chain that
//! lists its chunks. Each is stored as canonical JSON, so that equal manifests have equal digests.
//!
//! A chunk covers a range of log records, whose ids are called *transids*, and a range of *blocks*, the numbers that
//! order the dataset. [`ChunkId`] is the digest of its content.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use versioned::{DecodeError, Format};

use crate::entry::Entry;
use crate::error::Error;

/// The directory of manifests in a store.
pub(crate) const MANIFESTS: &str = "manifests";
/// The directory of the chunks in Loghold's layout. A plan can select another layout, which has no epochs.
pub(crate) const CHUNKS: &str = "chunks";
/// Large enough for a chunk with many small gaps, and small enough that a foreign object cannot exhaust memory.
pub(crate) const MANIFEST_BYTES_MAX: u64 = 64 << 20;
/// Versions 3 and 4 are the markers of epochs.
pub(crate) const FORMAT: Format = Format::new("manifest", 4);
/// Version 2 has the same keys as version 1. Its chunks have a file with the table's inferred schema.
const CHUNK_VERSIONS: std::ops::RangeInclusive<u32> = 1..=2;
const FILES_MAX: usize = 64;
/// No file has this many bytes or rows. The limit keeps a corrupt count from overflowing a sum.
const COUNT_MAX: u64 = 1 << 48;

/// The description of one chunk, and a link in the manifest chain. The fields are sorted by name, because the JSON is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    /// The chunk's id: 64 hexadecimal digits.
    pub chunk: String,
    /// The name of the dataset.
    pub dataset: String,
    /// The files, by name.
    pub files: BTreeMap<String, FileEntry>,
    /// The first block.
    pub first_block: u64,
    /// The id of the first record.
    pub first_transid: u64,
    /// Block numbers within the chunk that no record has: the first and the last of each gap.
    pub gaps: Vec<[u64; 2]>,
    /// The last block, which is part of the chunk.
    pub last_block: u64,
    /// The hash of the last block, if each block names its parent's hash, as in a blockchain.
    pub last_hash: Option<String>,
    /// The BLAKE3 of the last record: its id and type (little-endian) and its bytes. A sealer that continues
    /// here recognizes the log by it.
    pub last_record: String,
    /// The id of the last record, which is part of the chunk.
    pub last_transid: u64,
    /// The directory of the files, relative to the store's URL.
    pub path: String,
    /// The BLAKE3 of the previous manifest; `None` for the first.
    pub previous: Option<String>,
    /// The ids of the chunks that this one replaces.
    pub replaces: Vec<String>,
    /// The number of this manifest in its dataset, from 1 on.
    pub sequence: u64,
    /// The version of this format: 1, or 2 for a table with an inferred schema.
    pub version: u32,
}

/// A file of a chunk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FileEntry {
    /// Its BLAKE3.
    pub blake3: String,
    /// Its length.
    pub bytes: u64,
    /// The kind of its rows.
    pub kind: FileKind,
    /// The number of rows.
    pub rows: u64,
    /// Its SHA-256.
    pub sha256: String,
}

/// The kind of rows in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FileKind {
    /// Every record of the chunk, as it was appended.
    Raw,
    /// Records of one type as they were appended, or columns extracted from the payloads.
    Table,
    /// Records that matched no table.
    Rejected,
}

/// Returns the name of the manifest with this sequence number.
pub(crate) fn manifest_name(sequence: u64) -> String {
    format!("{MANIFESTS}/{sequence:020}.json")
}

/// Returns the sequence number in a manifest's file name; `None` for any other name.
pub(crate) fn sequence_of(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".json")?;
    let is_sequence = digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit());
    if is_sequence { digits.parse().ok() } else { None }
}

/// Splits the directory of a chunk, `chunks/FIRST-LAST-ID` or `chunks/FIRST-LAST-ID-eEPOCH`, into the path without
/// the suffix and the epoch, which is 0 if there is no suffix. Returns `None` for any other name.
pub(crate) fn split_epoch(path: &str) -> Option<(&str, u64)> {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_id = |text: &str| text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let parts: Vec<&str> = path.strip_prefix(CHUNKS)?.strip_prefix('/')?.split('-').collect();
    match parts.as_slice() {
        [first, last, id, ..] if !(is_number(first) && is_number(last) && is_id(id)) => None,
        [_, _, _] => Some((path, 0)),
        [_, _, _, epoch] => {
            let epoch = epoch.strip_prefix('e').filter(|digits| is_number(digits))?.parse().ok()?;
            Some((path.rsplit_once('-')?.0, epoch))
        }
        _ => None,
    }
}

/// Returns the chunk directory of an object, or `None` if its key does not end like that of a sealed file.
pub fn chunk_folder(key: &str) -> Option<&str> {
    let (folder, _) = key.rsplit_once('/')?;
    split_epoch(folder.get(folder.rfind(CHUNKS)?..)?).map(|_| folder)
}

impl Manifest {
    /// Returns the generation of its inferred schema, which a rewrite for a pin raises. `None` if its columns come from a plan.
    pub fn generation(&self) -> Option<u32> {
        self.files.keys().find_map(|name| name.strip_circumfix("_shape-", ".json")?.parse().ok())
    }

    /// Parses a manifest, and checks that it is consistent.
    ///
    /// # Errors
    /// [`Error::Damaged`]; [`Error::NewerFormat`].
    pub fn decode(name: &str, bytes: &[u8]) -> Result<Manifest, Error> {
        match Entry::decode(name, bytes)? {
            Entry::Chunk(manifest, _) => Ok(*manifest),
            Entry::Marker(mark) => {
                let what = format!(
                    "it starts epoch {} and has no chunk: read this store through its manifest chain",
                    mark.epoch
                );
                Err(Error::damaged(name, what))
            }
        }
    }

    /// Returns the canonical encoding: JSON without whitespace, with sorted keys and a final line feed.
    #[expect(clippy::missing_panics_doc, reason = "a struct of numbers, texts and lists becomes JSON")]
    pub fn encode(&self) -> Vec<u8> {
        // Most manifests fit. A growing buffer would fragment the heap between the manifests that a chain keeps.
        let mut bytes = Vec::with_capacity(1024);
        serde_json::to_writer(&mut bytes, self).expect("numbers, texts and lists become JSON");
        bytes.push(b'\n');
        bytes
    }

    /// Returns the BLAKE3 of the encoded manifest, which the next manifest has in `previous`. In a store with epochs,
    /// the stored bytes have additional keys and so another digest: use
    /// [`ManifestChain::link`](crate::ManifestChain::link) there.
    pub fn digest(&self) -> String {
        digest_of(&self.encode())
    }

    /// Returns the name of a file of the chunk, relative to the store's URL.
    pub fn object_name(&self, file: &str) -> String {
        format!("{}/{file}", self.path)
    }

    /// Returns the total size of the files.
    pub fn bytes(&self) -> u64 {
        self.files.values().fold(0, |sum, file| sum.saturating_add(file.bytes))
    }

    /// Returns the file with every record as it was appended, if the chunk has one.
    pub fn raw_file(&self) -> Option<(&str, &FileEntry)> {
        let mut files = self.files.iter();
        files.find(|(_, file)| file.kind == FileKind::Raw).map(|(name, file)| (name.as_str(), file))
    }

    /// Computes the chunk's id from its dataset, blocks and files. Returns `None` if a digest is malformed.
    pub fn computed_id(&self) -> Option<ChunkId> {
        let digests =
            self.files.iter().map(|(name, file)| Some((name.as_str(), digest_of_hex(&file.blake3)?)));
        let digests = digests.collect::<Option<BTreeMap<_, _>>>()?;
        Some(ChunkId::of(&self.dataset, self.first_block, self.last_block, &digests))
    }

    /// Checks everything that can be checked without other manifests.
    pub(crate) fn validate(&self) -> Result<(), DecodeError> {
        let is_plain =
            |part: &str| !part.is_empty() && !part.starts_with('.') && !part.contains(['\\', '\0']);
        let are_ranges_valid = self.first_block <= self.last_block
            && self.last_block < u64::MAX
            && (1..=self.last_transid).contains(&self.first_transid);
        let mut after_previous_gap = self.first_block;
        let are_gaps_valid = self.gaps.iter().all(|[first, last]| {
            let is_between_blocks = after_previous_gap < *first && first <= last && *last < self.last_block;
            after_previous_gap = last.saturating_add(1);
            is_between_blocks
        });

        let checks = [
            (CHUNK_VERSIONS.contains(&self.version), "its version is not that of a chunk"),
            (self.sequence > 0, "its sequence number is 0"),
            (are_ranges_valid, "its block range or record range is invalid"),
            (are_gaps_valid, "its gaps do not lie between its blocks"),
            ((1..=FILES_MAX).contains(&self.files.len()), "it has no files, or too many"),
            (
                self.files.keys().all(|name| is_plain(name) && !name.contains('/')),
                "a file name is not a plain name",
            ),
            (
                self.files.values().all(|file| file.bytes.max(file.rows) < COUNT_MAX),
                "a file is impossibly large",
            ),
            (self.files.values().all(|file| is_digest(&file.sha256)), "a SHA-256 digest is malformed"),
            (self.path.split('/').all(is_plain), "its path is not plain"),
            (self.replaces.iter().all(|id| is_digest(id)), "the id of a replaced chunk is malformed"),
            (is_digest(&self.last_record), "the digest of its last record is malformed"),
            (
                self.previous.as_deref().is_none_or(is_digest),
                "the digest of the previous manifest is malformed",
            ),
            (
                self.previous.is_none() == (self.sequence == 1),
                "every manifest except the first must have the digest of the previous one",
            ),
        ];
        if let Some((_, what)) = checks.into_iter().find(|(has_passed, _)| !has_passed) {
            return Err(DecodeError::Corrupt(what.to_owned()));
        }

        match self.computed_id() {
            None => Err(DecodeError::Corrupt("a BLAKE3 digest is malformed".to_owned())),
            Some(id) if id.to_hex() != self.chunk => {
                Err(DecodeError::Corrupt(format!("the chunk's id should be {}", id.to_hex())))
            }
            Some(_) => Ok(()),
        }
    }
}

/// The content address of a chunk: BLAKE3 over the dataset, the blocks, and the names and digests of its files. It does
/// not depend on time, location or sequence number, so the same records always produce the same chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChunkId(pub [u8; 32]);

impl ChunkId {
    /// Returns the id of the chunk with these files, given as names with BLAKE3 digests. `last_block` is part
    /// of the chunk.
    pub fn of(dataset: &str, first_block: u64, last_block: u64, files: &BTreeMap<&str, [u8; 32]>) -> ChunkId {
        let mut hasher = blake3::Hasher::new();
        let hash_text = |hasher: &mut blake3::Hasher, text: &str| {
            hasher.update(&(text.len() as u64).to_le_bytes());
            hasher.update(text.as_bytes());
        };
        hash_text(&mut hasher, "loghold chunk 1");
        hash_text(&mut hasher, dataset);
        hasher.update(&first_block.to_le_bytes());
        hasher.update(&last_block.to_le_bytes());
        hasher.update(&(files.len() as u64).to_le_bytes());
        for (name, digest) in files {
            hash_text(&mut hasher, name);
            hasher.update(digest);
        }
        ChunkId(*hasher.finalize().as_bytes())
    }

    /// Returns the id as 64 lower-case hexadecimal digits.
    pub fn to_hex(self) -> String {
        blake3::Hash::from(self.0).to_hex().as_str().to_owned()
    }

    /// Returns the first 16 digits, which are part of object names.
    pub fn short(self) -> String {
        self.to_hex().chars().take(16).collect()
    }
}

/// Returns true for 64 lower-case hexadecimal digits, the only valid spelling of a digest.
fn is_digest(text: &str) -> bool {
    // Branch-free, because the random mix of digits and letters would defeat branch prediction.
    let is_digit = |byte: u8| byte.is_ascii_digit() | (b'a'..=b'f').contains(&byte);
    text.len() == 64 && text.bytes().fold(true, |are_digits, byte| are_digits & is_digit(byte))
}

/// Parses a digest as manifests write it.
fn digest_of_hex(text: &str) -> Option<[u8; 32]> {
    let mut bytes = [0; 32];
    hex::decode_to_slice(text, &mut bytes).ok()?;
    is_digest(text).then_some(bytes)
}

/// Returns the BLAKE3 of some bytes in hexadecimal.
pub(crate) fn digest_of(bytes: &[u8]) -> String {
    blake3::hash(bytes).to_hex().as_str().to_owned()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns a manifest with one file, which follows another manifest.
    pub(crate) fn manifest(before: Option<&Manifest>, first: u64, last: u64) -> Manifest {
        let file = FileEntry {
            blake3: hex::encode([1; 32]),
            bytes: 10,
            kind: FileKind::Raw,
            rows: 1,
            sha256: hex::encode([2; 32]),
        };
        let mut manifest = Manifest {
            chunk: String::new(),
            dataset: "d".to_owned(),
            files: BTreeMap::from([("records.parquet".to_owned(), file)]),
            first_block: first,
            first_transid: first + 1,
            gaps: Vec::new(),
            last_block: last,
            last_hash: None,
            last_record: hex::encode([3; 32]),
            last_transid: last + 1,
            path: format!("chunks/{first}-{last}-0123456789abcdef"),
            previous: before.map(Manifest::digest),
            replaces: Vec::new(),
            sequence: before.map_or(1, |before| before.sequence + 1),
            version: 1,
        };
        manifest.chunk = manifest.computed_id().unwrap().to_hex();
        manifest
    }

    #[test]
    fn a_manifest_survives_the_way_there_and_back() {
        let manifest = manifest(None, 5, 9);
        assert_eq!(Manifest::decode("m", &manifest.encode()).unwrap(), manifest);
        assert_eq!(manifest_name(7), "manifests/00000000000000000007.json");
        assert_eq!(sequence_of("00000000000000000007.json"), Some(7));
        assert_eq!(sequence_of("7.json"), None);
    }

    #[test]
    fn only_our_own_directories_have_an_epoch() {
        let plain = "chunks/1-20-e123456789012345";
        assert_eq!(split_epoch(plain), Some((plain, 0)));
        assert_eq!(split_epoch(&format!("{plain}-e12")), Some((plain, 12)));
        for end in ["-head", "-e", "-e+1", "-e1-copy", "0", "/below", ".bak"] {
            assert_eq!(split_epoch(&format!("{plain}{end}")), None, "{end}");
        }
        assert_eq!(split_epoch("0000000000/0000000001-0000000020-e1234567"), None);
        assert_eq!(chunk_folder(&format!("chunks/{plain}/a.parquet")), Some(&*format!("chunks/{plain}")));
        assert_eq!(chunk_folder("chunks/a.parquet"), None);
    }

    #[test]
    fn keys_are_sorted_so_that_other_programs_make_the_same_bytes() {
        let bytes = manifest(None, 5, 9).encode();
        let value: serde_json::Value = serde_json::from_slice(&bytes).unwrap();
        let text = String::from_utf8(bytes.clone()).unwrap();
        let order: Vec<_> =
            ["\"chunk\"", "\"dataset\"", "\"files\"", "\"first_block\"", "\"gaps\"", "\"version\""]
                .iter()
                .map(|key| text.find(key).unwrap())
                .collect();
        assert!(order.is_sorted());
        let mut again = serde_json::to_vec(&value).unwrap();
        again.push(b'\n');
        assert_eq!(again, bytes);
    }

    #[test]
    fn any_other_spelling_or_content_is_refused() {
        let good = manifest(None, 5, 9);
        let mut spaced = good.encode();
        spaced.insert(1, b' ');
        assert!(Manifest::decode("m", &spaced).is_err());
        let changes: [fn(&mut Manifest); 11] = [
            |m| m.files.values_mut().for_each(|file| file.bytes = u64::MAX),
            |m| m.version = 4,
            |m| m.first_block = 6,
            |m| m.last_block = 4,
            |m| m.gaps = vec![[5, 5]],
            |m| m.path = "chunks/../other".to_owned(),
            |m| m.path = "/chunks".to_owned(),
            |m| m.previous = Some(hex::encode([0; 32])),
            |m| m.first_transid = 0,
            |m| m.files.clear(),
            |m| m.replaces = vec!["x".to_owned()],
        ];
        for (number, change) in changes.into_iter().enumerate() {
            let mut bad = good.clone();
            change(&mut bad);
            assert!(Manifest::decode("m", &bad.encode()).is_err(), "change {number}");
        }
        for cut in 0..good.encode().len() {
            assert!(Manifest::decode("m", &good.encode()[..cut]).is_err(), "cut at {cut}");
        }
    }

    #[test]
    fn the_id_changes_with_each_part_and_with_nothing_else() {
        let files = BTreeMap::from([("a.parquet", [1; 32]), ("b.parquet", [2; 32])]);
        let id = ChunkId::of("d", 1, 2, &files);
        assert_eq!(id, ChunkId::of("d", 1, 2, &files));
        assert_ne!(id, ChunkId::of("e", 1, 2, &files));
        assert_ne!(id, ChunkId::of("d", 0, 2, &files));
        assert_ne!(id, ChunkId::of("d", 1, 3, &files));
        assert_ne!(id, ChunkId::of("d", 1, 2, &BTreeMap::from([("a.parquet", [1; 32])])));
        assert_ne!(
            id,
            ChunkId::of("d", 1, 2, &BTreeMap::from([("a.parquet", [1; 32]), ("b.parquet", [3; 32])]))
        );
        assert_eq!(id.short(), id.to_hex()[..16]);
    }

    #[test]
    fn digests_survive_the_way_there_and_back() {
        let digest: [u8; 32] = std::array::from_fn(|index| u8::try_from(index * 8).unwrap());
        assert_eq!(digest_of_hex(&hex::encode(digest)), Some(digest));
        for text in ["", &"A".repeat(64), &"0".repeat(63), &"0".repeat(66), &"é".repeat(32)] {
            assert_eq!((digest_of_hex(text), is_digest(text)), (None, false), "{text}");
        }
        for last in '\0'..='\x7f' {
            assert_eq!(is_digest(&format!("{last:0>64}")), "0123456789abcdef".contains(last), "{last:?}");
        }
    }
}
