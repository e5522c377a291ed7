//! The names and the encoding of journal objects. Pure. `docs/formats/journal.md` specifies the format.

use std::ops::Range;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use versioned::{DecodeError, Format};

use crate::error::Error;
use crate::journal::image::{Edit, Extent, ExtentState, Image, JournalPosition, ObjectId};
use crate::journal::lineage::Lineage;
use crate::metadata::claim::JOURNAL_FOLDER;

/// The first bytes of every journal object. The last character is the format version.
pub(crate) const MAGIC: &[u8; 8] = b"LOGHJRN1";
const FORMAT: Format = Format::new("journal", 1);

/// The size limit of an extent: one byte range of a log data file, stored in a journal object.
pub(crate) const EXTENT_BYTES_MAX: u64 = 16 << 20;

/// Shorter byte ranges of log data files are not worth compressing.
const COMPRESS_BYTES_MIN: usize = 4 << 10;

/// At this Zstandard level, compressing JSON takes less time than hashing and sending the bytes that it saves.
const ZSTD_LEVEL: i32 = 1;

/// The name of a journal object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ObjectName {
    /// The changes since the previous entry. An entry without changes is a heartbeat.
    Entry(JournalPosition),
    /// A checkpoint: the whole replicated state as of one journal entry. The stored name ends in `list`.
    Checkpoint(JournalPosition),
    /// A second object with the same checkpoint.
    CheckpointCopy(JournalPosition),
    /// A handover: the whole replicated state at the clean shutdown of the owner with this claim. The stored name ends
    /// in `farewell`.
    Handover(u64),
    /// An object with only extents (bytes of data files), which an entry or a checkpoint refers to.
    Part(ObjectId),
    /// Says that an operator has accepted the gaps of the journal that ends with this entry.
    AcceptedLoss(JournalPosition),
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Entry {
    pub(crate) claim: u64,
    pub(crate) number: u64,
    /// Whether this entry's writer had already written a checkpoint under the same claim. Recovery detects a lost
    /// checkpoint by this flag.
    #[serde(default)]
    pub(crate) is_listed: bool,
    pub(crate) edits: Vec<Edit>,
    /// The edits of the preceding entry, in case that one is lost. Stored in the object's extension.
    #[serde(skip)]
    pub(crate) previous_edits: Option<Vec<Edit>>,
}

/// The whole replicated state (`Image`) as of one journal entry. The handover object of a clean shutdown has the same
/// contents.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Checkpoint {
    pub(crate) claim: u64,
    pub(crate) number: u64,
    pub(crate) image: Image,
    /// Whose changes the image has. Stored in the object's extension. `None` if the writer predates lineage.
    #[serde(skip)]
    pub(crate) lineage: Option<Lineage>,
}

/// Builds a journal object: the magic number, any number of extents (byte ranges of log data files), and a JSON footer.
///
/// An *extension* is a second JSON value before the footer. Objects of version 0.1.4 have none.
#[derive(Debug)]
pub(crate) struct ObjectBuilder(Vec<u8>);

/// Whether a journal object may contain bytes of several log data files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sharing {
    Shared,
    Dedicated,
}

impl Entry {
    /// Appends this entry to the extents in `builder`.
    pub(crate) fn encode(&self, mut builder: ObjectBuilder) -> Bytes {
        builder.add_json(&self.previous_edits);
        builder.finish(self)
    }

    pub(crate) fn decode(object: &[u8]) -> Result<Entry, DecodeError> {
        let (entry, rest) = decode_footer::<Entry>(object)?;
        Ok(Entry { previous_edits: decode_json(rest).ok().and_then(|(edits, _)| edits), ..entry })
    }

    pub(crate) fn position(&self) -> JournalPosition {
        JournalPosition { claim: self.claim, number: self.number }
    }
}

impl Checkpoint {
    pub(crate) fn encode(&self) -> Bytes {
        let mut builder = ObjectBuilder::new(0);
        builder.add_json(&self.lineage);
        builder.finish(self)
    }

    pub(crate) fn decode(object: &[u8]) -> Result<Checkpoint, DecodeError> {
        let (checkpoint, rest) = decode_footer::<Checkpoint>(object)?;
        let lineage = if rest.is_empty() { None } else { decode_json(rest)?.0 };
        Ok(Checkpoint { lineage, ..checkpoint })
    }

    pub(crate) fn position(&self) -> JournalPosition {
        JournalPosition { claim: self.claim, number: self.number }
    }
}

impl ObjectName {
    /// The store's folder for entries, checkpoints and handover objects. No namespace can have this name.
    pub(crate) const JOURNAL_FOLDER: &str = JOURNAL_FOLDER;

    /// The store's folder for parts (objects with only bytes of data files). No namespace can have this name.
    pub(crate) const PARTS_FOLDER: &str = "_logs";

    pub(crate) fn from_id(id: ObjectId) -> ObjectName {
        if id.part == ObjectId::ENTRY_PART { ObjectName::Entry(id.position) } else { ObjectName::Part(id) }
    }

    /// Returns the names of a checkpoint and of its copy.
    pub(crate) fn of_checkpoint(position: JournalPosition) -> [ObjectName; 2] {
        [ObjectName::Checkpoint(position), ObjectName::CheckpointCopy(position)]
    }

    /// Returns whether the object has the whole replicated state, so that a recovery can start from it.
    pub(crate) fn is_base(self) -> bool {
        matches!(self, ObjectName::Checkpoint(_) | ObjectName::CheckpointCopy(_) | ObjectName::Handover(_))
    }

    pub(crate) fn path(self, namespace: &str) -> String {
        let journal = ObjectName::JOURNAL_FOLDER;
        let parts = ObjectName::PARTS_FOLDER;
        let JournalPosition { claim, number } = self.position();
        match self {
            ObjectName::Entry(_) => format!("{journal}/{namespace}/{claim:020}-{number:020}"),
            ObjectName::Checkpoint(_) => format!("{journal}/{namespace}/{claim:020}-{number:020}-list"),
            ObjectName::CheckpointCopy(_) => format!("{journal}/{namespace}/{claim:020}-{number:020}-copy"),
            ObjectName::AcceptedLoss(_) => format!("{journal}/{namespace}/{claim:020}-{number:020}-accepted"),
            ObjectName::Handover(_) => format!("{journal}/{namespace}/{claim:020}-farewell"),
            ObjectName::Part(ObjectId { part, .. }) => {
                format!("{parts}/{namespace}/{claim:020}-{number:020}-{part}")
            }
        }
    }

    /// Parses an object name without its folder. Returns `None` if it is not the name of a journal object.
    pub(crate) fn parse(name: &str) -> Option<ObjectName> {
        let parse_position = |claim: &str, number: &str| {
            Some(JournalPosition { claim: claim.parse().ok()?, number: number.parse().ok()? })
        };
        Some(match name.split('-').collect::<Vec<_>>()[..] {
            [claim, "farewell"] => ObjectName::Handover(claim.parse().ok()?),
            [claim, number] => ObjectName::Entry(parse_position(claim, number)?),
            [claim, number, "list"] => ObjectName::Checkpoint(parse_position(claim, number)?),
            [claim, number, "copy"] => ObjectName::CheckpointCopy(parse_position(claim, number)?),
            [claim, number, "accepted"] => ObjectName::AcceptedLoss(parse_position(claim, number)?),
            [claim, number, part] => ObjectName::Part(ObjectId {
                position: parse_position(claim, number)?,
                part: part.parse().ok()?,
            }),
            _ => return None,
        })
    }

    /// Returns the object's position in the journal. A handover object sorts after all entries of its claim.
    pub(crate) fn position(self) -> JournalPosition {
        match self {
            ObjectName::Entry(position)
            | ObjectName::Checkpoint(position)
            | ObjectName::CheckpointCopy(position)
            | ObjectName::AcceptedLoss(position)
            | ObjectName::Part(ObjectId { position, .. }) => position,
            ObjectName::Handover(claim) => JournalPosition { claim, number: u64::MAX },
        }
    }
}

impl ObjectBuilder {
    /// Starts a journal object, with capacity for `extent_bytes` of log data.
    pub(crate) fn new(extent_bytes: u64) -> ObjectBuilder {
        let mut buffer = Vec::with_capacity(usize::try_from(extent_bytes).unwrap_or(0) + 1024);
        buffer.extend(MAGIC);
        ObjectBuilder(buffer)
    }

    /// Appends an extent (a byte range of a log data file) of `len` bytes, which `fill` has to write, and compresses it
    /// if that pays off. `id` is the id under which the object will be stored.
    pub(crate) fn add_extent(
        &mut self,
        id: ObjectId,
        sharing: Sharing,
        len: u64,
        fill: impl FnOnce(&mut [u8]) -> Result<(), Error>,
    ) -> Result<Extent, Error> {
        let offset = self.0.len();
        self.0.resize(offset + usize::try_from(len).unwrap_or(0), 0);
        let (_, bytes) = self.0.split_at_mut(offset);
        fill(bytes)?;
        let crc = crc32fast::hash(bytes);
        let mut compressed_len = None;
        if let Some(compressed) = compress(bytes) {
            self.0.truncate(offset);
            self.0.extend(&compressed);
            compressed_len = Some(compressed.len() as u64);
        }
        Ok(Extent {
            source: id,
            at: offset as u64,
            len,
            crc,
            packed: compressed_len,
            shared: sharing == Sharing::Shared,
            state: ExtentState::Intact,
        })
    }

    /// Appends a value as JSON, followed by its length and CRC.
    fn add_json(&mut self, value: &impl Serialize) {
        let json = serde_json::to_vec(value).expect("a footer is always serializable");
        self.0.reserve_exact(json.len() + 12);
        self.0.extend(&json);
        self.0.extend((json.len() as u64).to_le_bytes());
        self.0.extend(crc32fast::hash(&json).to_le_bytes());
    }

    /// Appends the footer.
    pub(crate) fn finish(mut self, footer: &impl Serialize) -> Bytes {
        self.add_json(footer);
        // Free the capacity that the log data needed before compression, so that it is not held during the upload.
        self.0.shrink_to_fit();
        self.0.into()
    }
}

/// Compresses bytes, or returns `None` if that does not halve them. The fixed output buffer also limits memory use.
fn compress(bytes: &[u8]) -> Option<Vec<u8>> {
    if bytes.len() < COMPRESS_BYTES_MIN {
        return None;
    }
    let mut compressed = Vec::with_capacity(bytes.len() / 2);
    let mut compressor = zstd::bulk::Compressor::new(ZSTD_LEVEL).ok()?;
    compressor.compress_to_buffer(bytes, &mut compressed).ok()?;
    Some(compressed)
}

/// Verifies and decodes the JSON footer of a journal object. Also returns the bytes between the magic number and the
/// footer. The log data among them has its own checksums, and is not verified here.
fn decode_footer<T: DeserializeOwned>(object: &[u8]) -> Result<(T, &[u8]), DecodeError> {
    // The checksum of version 1 does not cover the magic number, and that of a later version must. So another digit
    // before a footer that verifies is a flipped bit.
    if let Some([digit @ b'2'..=b'9', rest @ ..]) = object.strip_prefix(b"LOGHJRN")
        && split_verified_json(rest).is_none()
    {
        FORMAT.ensure_not_newer(u32::from(digit - b'0'))?;
    }
    Ok(decode_json(object.strip_prefix(MAGIC).ok_or("it does not begin like a journal object")?)?)
}

/// Verifies and decodes the JSON at the end of `bytes`. Also returns the bytes before it.
fn decode_json<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, &[u8]), String> {
    let (rest, json) = split_verified_json(bytes).ok_or("it does not match its checksum")?;
    Ok((serde_json::from_slice(json).map_err(|error| error.to_string())?, rest))
}

/// Splits off the JSON at the end of `bytes`. Returns `None` if it is truncated or fails its checksum.
fn split_verified_json(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (rest, crc) = bytes.split_last_chunk()?;
    let (rest, len) = rest.split_last_chunk()?;
    let len = usize::try_from(u64::from_le_bytes(*len)).ok()?;
    let (rest, json) = rest.split_at_checked(rest.len().checked_sub(len)?)?;
    (crc32fast::hash(json) == u32::from_le_bytes(*crc)).then_some((rest, json))
}

/// Extracts an extent (a byte range of a log data file) from the whole journal object that stores it. Returns `None` if
/// the extent is damaged.
pub(crate) fn extract_extent(extent: Extent, object: &Bytes) -> Option<Bytes> {
    let Range { start, end } = extent.range_in_object();
    let stored = object.get(usize::try_from(start).ok()?..usize::try_from(end).ok()?)?;
    decode_extent(extent, object.slice_ref(stored))
}

/// Decompresses the stored bytes of an extent (a byte range of a log data file) if necessary, and verifies them.
/// Returns `None` if they are damaged.
pub(crate) fn decode_extent(extent: Extent, stored: Bytes) -> Option<Bytes> {
    let len = usize::try_from(extent.len.min(EXTENT_BYTES_MAX)).ok()?;
    let bytes =
        if extent.packed.is_some() { zstd::bulk::decompress(&stored, len).ok()?.into() } else { stored };
    (bytes.len() as u64 == extent.len && crc32fast::hash(&bytes) == extent.crc).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use sha2::{Digest, Sha256};

    use super::*;

    /// Returns an encoded journal entry that contains these byte strings, and the location of each in it.
    fn entry_of(contents: &[&[u8]]) -> (Bytes, Vec<Extent>) {
        let mut builder = ObjectBuilder::new(0);
        let mut extents = Vec::new();
        for content in contents {
            let fill = |bytes: &mut [u8]| {
                bytes.copy_from_slice(content);
                Ok(())
            };
            extents.push(
                builder
                    .add_extent(ObjectId::from([1, 2, 0]), Sharing::Shared, content.len() as u64, fill)
                    .unwrap(),
            );
        }
        (
            builder.finish(&Entry {
                claim: 1,
                number: 2,
                is_listed: true,
                edits: Vec::new(),
                previous_edits: None,
            }),
            extents,
        )
    }

    fn lines() -> Vec<u8> {
        (0..1000).flat_map(|number| format!("{{\"number\":{number}}}\n").into_bytes()).collect()
    }

    #[test]
    fn a_flipped_bit_in_the_magic_number_is_corruption_and_a_later_footer_is_newer() {
        let (object, _) = entry_of(&[b"hello"]);
        for bit in 0..MAGIC.len() * 8 {
            let mut flipped = object.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_matches!(Entry::decode(&flipped), Err(DecodeError::Corrupt(_)), "bit {bit}");
        }
        assert_matches!(Entry::decode(b"LOGHJRN2 and another footer"), Err(DecodeError::Newer(_)));
    }

    #[test]
    fn no_changed_or_missing_byte_of_an_object_goes_unseen() {
        let (object, extents) = entry_of(&[b"hello"]);
        let is_read = |object: Bytes| {
            decode_footer::<Entry>(&object).is_ok() && extract_extent(extents[0], &object).is_some()
        };
        assert!(is_read(object.clone()));
        for offset in 0..object.len() {
            let mut changed = object.to_vec();
            changed[offset] ^= 4;
            assert!(!is_read(changed.into()) && !is_read(object.slice(..offset)), "{offset}");
        }
    }

    #[test]
    fn only_long_extents_that_shrink_are_compressed_and_all_come_back() {
        let noise: Vec<u8> = (0..500_u32).flat_map(|number| Sha256::digest(number.to_le_bytes())).collect();
        let contents: [&[u8]; 5] = [&lines(), &[0; 100], &noise, &lines(), b"hello"];
        let (object, extents) = entry_of(&contents);
        let is_compressed: Vec<bool> = extents.iter().map(|extent| extent.packed.is_some()).collect();
        assert_eq!(is_compressed, [true, false, false, true, false]);
        assert!(object.len() < noise.len() + lines().len() && decode_footer::<Entry>(&object).is_ok());
        for (content, extent) in contents.into_iter().zip(extents) {
            assert_eq!(extract_extent(extent, &object).as_deref(), Some(content));
        }
    }

    #[test]
    fn a_damaged_compressed_extent_never_gives_other_bytes() {
        let content = lines();
        let (object, extents) = entry_of(&[&content]);
        for offset in 0..object.len() {
            let mut changed = object.to_vec();
            changed[offset] ^= 4;
            assert!(
                extract_extent(extents[0], &changed.into()).is_none_or(|bytes| bytes == content),
                "{offset}"
            );
        }
        for len in [0, extents[0].len - 1, extents[0].len + 1, u64::MAX] {
            assert_eq!(extract_extent(Extent { len, ..extents[0] }, &object), None);
        }
    }
}
