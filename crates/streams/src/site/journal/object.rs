//! The names and the bytes of the journal's objects. Pure. `docs/formats/journal.md` has the format.

use std::ops::Range;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::site::journal::image::{Edit, Extent, Image, Source};

/// Each object begins with this. Its last letter is the version.
pub(super) const MAGIC: &[u8; 8] = b"LOGHJRN1";

/// The most bytes of one data file in an object.
pub(super) const EXTENT_BYTES_MAX: u64 = 16 << 20;

/// Shorter extents are not worth compressing.
const PACKED_BYTES_MIN: usize = 4 << 10;

/// At this level, compressing JSON takes less time than hashing and sending the bytes that it saves.
const LEVEL: i32 = 1;

/// The name of an object. Its first number is that of its owner's claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Name {
    /// What has changed since the entry before.
    Entry(u64, u64),
    /// The image after an entry.
    List(u64, u64),
    /// The image at a clean stop.
    Farewell(u64),
    /// Bytes of data files.
    Part(Source),
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Entry {
    pub(super) claim: u64,
    pub(super) number: u64,
    /// Whether its claim had put a list before it, so that the loss of that list shows.
    #[serde(default)]
    pub(super) is_listed: bool,
    pub(super) edits: Vec<Edit>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct List {
    pub(super) claim: u64,
    pub(super) number: u64,
    pub(super) image: Image,
}

/// An object that gets its bytes of data files.
#[derive(Debug)]
pub(super) struct Draft(Vec<u8>);

impl Name {
    /// The folders of all journals. No namespace has such a name.
    pub(super) const FOLDERS: [&str; 2] = ["_journal", "_logs"];

    pub(super) fn of(source: Source) -> Name {
        if source.2 == 0 { Name::Entry(source.0, source.1) } else { Name::Part(source) }
    }

    pub(super) fn path(self, namespace: &str) -> String {
        let [journal, logs] = Name::FOLDERS;
        match self {
            Name::Entry(claim, number) => format!("{journal}/{namespace}/{claim:020}-{number:020}"),
            Name::List(claim, number) => format!("{journal}/{namespace}/{claim:020}-{number:020}-list"),
            Name::Farewell(claim) => format!("{journal}/{namespace}/{claim:020}-farewell"),
            Name::Part(Source(claim, number, part)) => {
                format!("{logs}/{namespace}/{claim:020}-{number:020}-{part}")
            }
        }
    }

    /// Reads a name without its folder. `None` for an object that is not ours.
    pub(super) fn parse(name: &str) -> Option<Name> {
        Some(match name.split('-').collect::<Vec<_>>()[..] {
            [claim, "farewell"] => Name::Farewell(claim.parse().ok()?),
            [claim, number] => Name::Entry(claim.parse().ok()?, number.parse().ok()?),
            [claim, number, "list"] => Name::List(claim.parse().ok()?, number.parse().ok()?),
            [claim, number, part] => {
                Name::Part(Source(claim.parse().ok()?, number.parse().ok()?, part.parse().ok()?))
            }
            _ => return None,
        })
    }

    /// Returns where it stands in the journal. A farewell comes after all entries of its claim.
    pub(super) fn place(self) -> (u64, u64) {
        match self {
            Name::Entry(claim, number) | Name::List(claim, number) | Name::Part(Source(claim, number, _)) => {
                (claim, number)
            }
            Name::Farewell(claim) => (claim, u64::MAX),
        }
    }
}

impl Draft {
    pub(super) fn new(bytes: u64) -> Draft {
        let mut all = Vec::with_capacity(usize::try_from(bytes).unwrap_or(0) + 1024);
        all.extend(MAGIC);
        Draft(all)
    }

    /// Lets a function write so many more bytes, and returns where they will be.
    pub(super) fn add(
        &mut self,
        (source, shared): (Source, bool),
        len: u64,
        fill: impl FnOnce(&mut [u8]) -> Result<(), Error>,
    ) -> Result<Extent, Error> {
        let at = self.0.len();
        self.0.resize(at + usize::try_from(len).unwrap_or(0), 0);
        let bytes = self.0.split_at_mut(at).1;
        fill(bytes)?;
        let (crc, packed) = (crc32fast::hash(bytes), pack(bytes));
        if let Some(packed) = &packed {
            self.0.truncate(at);
            self.0.extend(packed);
        }
        let packed = packed.map(|packed| packed.len() as u64);
        Ok(Extent { source, at: at as u64, len, crc, packed, shared })
    }

    pub(super) fn finish(mut self, head: &impl Serialize) -> Bytes {
        let head = serde_json::to_vec(head).expect("numbers, texts and lists become JSON");
        self.0.reserve_exact(head.len() + 12);
        self.0.extend(&head);
        self.0.extend((head.len() as u64).to_le_bytes());
        self.0.extend(crc32fast::hash(&head).to_le_bytes());
        // The room of the bytes before they were compressed is not needed while the object is under way.
        self.0.shrink_to_fit();
        self.0.into()
    }
}

/// Compresses bytes, if that halves them. The bound also limits the memory that it takes.
fn pack(bytes: &[u8]) -> Option<Vec<u8>> {
    if bytes.len() < PACKED_BYTES_MIN {
        return None;
    }
    let mut packed = Vec::with_capacity(bytes.len() / 2);
    zstd::bulk::Compressor::new(LEVEL)
        .and_then(|mut zstd| zstd.compress_to_buffer(bytes, &mut packed))
        .ok()?;
    Some(packed)
}

/// Reads what an object says. Its bytes of data files have checksums of their own.
pub(super) fn decode<T: DeserializeOwned>(object: &[u8]) -> Result<T, String> {
    let Some(rest) = object.strip_prefix(MAGIC) else {
        return Err("it is not of version 1 of the journal".to_owned());
    };
    let head = rest.split_last_chunk().and_then(|(rest, crc)| {
        let (rest, len) = rest.split_last_chunk()?;
        let head = rest.get(rest.len().checked_sub(usize::try_from(u64::from_le_bytes(*len)).ok()?)?..)?;
        (crc32fast::hash(head) == u32::from_le_bytes(*crc)).then_some(head)
    });
    serde_json::from_slice(head.ok_or("it does not match its checksum")?).map_err(|error| error.to_string())
}

/// Returns the bytes of an extent in its whole object, if they are as they were written.
pub(super) fn bytes_of(extent: Extent, object: &Bytes) -> Option<Bytes> {
    let Range { start, end } = extent.stored();
    let stored = object.get(usize::try_from(start).ok()?..usize::try_from(end).ok()?)?;
    unpack(extent, object.slice_ref(stored))
}

/// Like [`bytes_of`], for just the part of the object that has the extent.
pub(super) fn unpack(extent: Extent, stored: Bytes) -> Option<Bytes> {
    let len = usize::try_from(extent.len.min(EXTENT_BYTES_MAX)).ok()?;
    let bytes =
        if extent.packed.is_some() { zstd::bulk::decompress(&stored, len).ok()?.into() } else { stored };
    (bytes.len() as u64 == extent.len && crc32fast::hash(&bytes) == extent.crc).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use sha2::{Digest, Sha256};

    use super::*;

    /// Returns an entry with these extents, and where they are.
    fn entry_of(all: &[&[u8]]) -> (Bytes, Vec<Extent>) {
        let mut draft = Draft::new(0);
        let add = |own: &&[u8]| {
            let fill = |bytes: &mut [u8]| {
                bytes.copy_from_slice(own);
                Ok(())
            };
            draft.add((Source(1, 2, 0), true), own.len() as u64, fill).unwrap()
        };
        let extents = all.iter().map(add).collect();
        (draft.finish(&Entry { claim: 1, number: 2, is_listed: true, edits: Vec::new() }), extents)
    }

    fn lines() -> Vec<u8> {
        (0..1000).flat_map(|number| format!("{{\"number\":{number}}}\n").into_bytes()).collect()
    }

    #[test]
    fn no_changed_or_missing_byte_of_an_object_goes_unseen() {
        let (object, extents) = entry_of(&[b"hello"]);
        let is_read =
            |object: Bytes| decode::<Entry>(&object).is_ok() && bytes_of(extents[0], &object).is_some();
        assert!(is_read(object.clone()));
        for place in 0..object.len() {
            let mut changed = object.to_vec();
            changed[place] ^= 4;
            assert!(!is_read(changed.into()) && !is_read(object.slice(..place)), "{place}");
        }
    }

    #[test]
    fn only_long_extents_that_shrink_are_compressed_and_all_come_back() {
        let noise: Vec<u8> = (0..500_u32).flat_map(|number| Sha256::digest(number.to_le_bytes())).collect();
        let all: [&[u8]; 5] = [&lines(), &[0; 100], &noise, &lines(), b"hello"];
        let (object, extents) = entry_of(&all);
        let packed: Vec<bool> = extents.iter().map(|extent| extent.packed.is_some()).collect();
        assert_eq!(packed, [true, false, false, true, false]);
        assert!(object.len() < noise.len() + lines().len() && decode::<Entry>(&object).is_ok());
        for (own, extent) in all.into_iter().zip(extents) {
            assert_eq!(bytes_of(extent, &object).as_deref(), Some(own));
        }
    }

    #[test]
    fn a_damaged_compressed_extent_never_gives_other_bytes() {
        let (own, (object, extents)) = (lines(), entry_of(&[&lines()]));
        for place in 0..object.len() {
            let mut changed = object.to_vec();
            changed[place] ^= 4;
            assert!(bytes_of(extents[0], &changed.into()).is_none_or(|bytes| bytes == own), "{place}");
        }
        for len in [0, extents[0].len - 1, extents[0].len + 1, u64::MAX] {
            assert_eq!(bytes_of(Extent { len, ..extents[0] }, &object), None);
        }
    }
}
