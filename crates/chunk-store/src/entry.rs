//! `Entry`: the encoding of one object in `manifests/`. Pure.
//!
//! An entry is either a chunk's manifest, optionally with a *summary* (its row statistics), or a *marker*, which
//! starts an epoch. A marker is stored as a manifest without files, whose path names the epoch.

use std::collections::BTreeMap;

use serde::Deserialize;
use versioned::DecodeError;

use crate::checksum;
use crate::error::Error;
use crate::manifest::{FORMAT, Manifest, split_epoch};
use crate::summary::Summary;

/// The format version of a marker. It has exactly the keys of a version 1 manifest.
const MARKER_VERSION: u32 = 3;
/// The version of a marker that reverts chunks.
const REVERT_MARKER_VERSION: u32 = 4;
const MARKER_PATH_PREFIX: &str = "epochs/";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Entry {
    Chunk(Box<Manifest>, Option<Summary>),
    Marker(EpochMarker),
}

/// Starts an epoch. After it, the chain only accepts chunks whose directory names have this epoch's number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EpochMarker {
    pub(crate) dataset: String,
    pub(crate) epoch: u64,
    /// The ids of the chunks that leave the dataset, because they have expired or are lost.
    pub(crate) drops: Vec<String>,
    /// Whether the dropped chunks are reverted, so that the chunks which they replaced become live again.
    pub(crate) is_revert: bool,
    /// The digest of the previous entry.
    pub(crate) previous: Option<String>,
    pub(crate) sequence: u64,
}

/// The keys of an entry. Unknown ones are found by the check for the canonical form.
#[derive(Deserialize)]
struct StoredEntry {
    #[serde(flatten)]
    manifest: Manifest,
    summary: Option<Summary>,
}

impl Entry {
    /// Parses an entry, and checks that it is consistent.
    pub(crate) fn decode(name: &str, stored: &[u8]) -> Result<Entry, Error> {
        Entry::try_decode(stored).map_err(|error| Error::undecodable(name, error))
    }

    /// Like [`Entry::decode`], with a typed cause.
    pub(crate) fn try_decode(stored: &[u8]) -> Result<Entry, DecodeError> {
        let bytes = &*checksum::strip(stored)?;
        let StoredEntry { manifest, summary } = FORMAT.decode(bytes)?;

        let epoch = manifest.path.strip_prefix(MARKER_PATH_PREFIX).and_then(|number| number.parse().ok());
        let entry = if let Some(epoch) = epoch
            && is_marker_version(manifest.version)
        {
            let Manifest { dataset, replaces, previous, sequence, version, .. } = manifest;
            let is_revert = version == REVERT_MARKER_VERSION;
            Entry::Marker(EpochMarker { dataset, epoch, drops: replaces, is_revert, previous, sequence })
        } else {
            manifest.validate()?;
            Entry::Chunk(Box::new(manifest), summary)
        };

        // Digests cover the stored bytes, so only the canonical encoding is accepted. A checksum may be missing, but
        // is not allowed on an entry that should have none.
        if entry.encode_without_checksum() == bytes && (entry.has_checksum() || bytes.len() == stored.len()) {
            Ok(entry)
        } else {
            Err(DecodeError::Corrupt("it is not in canonical form".to_owned()))
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let bytes = self.encode_without_checksum();
        if self.has_checksum() { checksum::add(&bytes) } else { bytes }
    }

    /// Only chunks after the first marker get a checksum, because earlier releases read up to that marker, and reject
    /// unknown keys. A marker needs none, because the chain validates each of its values.
    fn has_checksum(&self) -> bool {
        matches!(self, Entry::Chunk(chunk, _) if split_epoch(&chunk.path).is_some_and(|(_, epoch)| epoch > 0))
    }

    fn encode_without_checksum(&self) -> Vec<u8> {
        match self {
            Entry::Marker(marker) => marker.as_manifest().encode(),
            Entry::Chunk(manifest, None) => manifest.encode(),
            Entry::Chunk(manifest, Some(summary)) => {
                // The keys are sorted, so the summary comes just before the last one.
                let mut bytes = manifest.encode();
                let version_suffix = format!(",\"version\":{}}}\n", manifest.version);
                bytes.truncate(bytes.len() - version_suffix.len());
                bytes.extend(b",\"summary\":");
                serde_json::to_writer(&mut bytes, summary).expect("numbers, texts and lists become JSON");
                bytes.extend(version_suffix.as_bytes());
                bytes
            }
        }
    }

    pub(crate) fn sequence(&self) -> u64 {
        match self {
            Entry::Chunk(chunk, _) => chunk.sequence,
            Entry::Marker(marker) => marker.sequence,
        }
    }

    /// Returns the digest of the previous entry.
    pub(crate) fn previous(&self) -> Option<&str> {
        match self {
            Entry::Chunk(chunk, _) => chunk.previous.as_deref(),
            Entry::Marker(marker) => marker.previous.as_deref(),
        }
    }

    pub(crate) fn dataset(&self) -> &str {
        match self {
            Entry::Chunk(chunk, _) => &chunk.dataset,
            Entry::Marker(marker) => &marker.dataset,
        }
    }
}

impl EpochMarker {
    fn as_manifest(&self) -> Manifest {
        Manifest {
            chunk: String::new(),
            dataset: self.dataset.clone(),
            files: BTreeMap::new(),
            first_block: 0,
            first_transid: 0,
            gaps: Vec::new(),
            last_block: 0,
            last_hash: None,
            last_record: String::new(),
            last_transid: 0,
            path: format!("{MARKER_PATH_PREFIX}{}", self.epoch),
            previous: self.previous.clone(),
            replaces: self.drops.clone(),
            sequence: self.sequence,
            version: if self.is_revert { REVERT_MARKER_VERSION } else { MARKER_VERSION },
        }
    }
}

fn is_marker_version(version: u32) -> bool {
    version == MARKER_VERSION || version == REVERT_MARKER_VERSION
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::tests::manifest;
    use crate::summary::ColumnRange;

    #[test]
    fn a_summary_keeps_the_keys_sorted_and_the_manifest_as_it_is() {
        let range = ColumnRange { column: 1, greatest: vec![255], least: Vec::new(), nulls: 2 };
        let ranges = BTreeMap::from([("records.parquet".to_owned(), vec![range])]);
        let entry = Entry::Chunk(
            Box::new(manifest(None, 5, 9)),
            Some(Summary { appended_ms: [1, 2], ranges, tier: 3 }),
        );
        let bytes = entry.encode();
        assert_eq!(Entry::decode("m", &bytes).unwrap(), entry);
        assert_eq!(Manifest::decode("m", &bytes).unwrap(), manifest(None, 5, 9));
        let value: serde_json::Value = serde_json::from_slice(&bytes).unwrap();
        assert_eq!(format!("{value}\n").as_bytes(), bytes);
        assert_eq!(value["summary"]["ranges"]["records.parquet"][0]["greatest"], "ff");
        for cut in 0..bytes.len() {
            assert!(Entry::decode("m", &bytes[..cut]).is_err(), "cut at {cut}");
        }
    }

    #[test]
    fn a_mark_has_the_keys_of_a_manifest_and_is_no_chunk() {
        let previous = Some("0".repeat(64));
        let marker = Entry::Marker(EpochMarker {
            dataset: "d".to_owned(),
            epoch: 7,
            drops: Vec::new(),
            is_revert: false,
            previous,
            sequence: 2,
        });
        assert_eq!(Entry::decode("m", &marker.encode()).unwrap(), marker);
        assert_eq!(serde_json::from_slice::<Manifest>(&marker.encode()).unwrap().version, 3);
        assert!(Manifest::decode("m", &marker.encode()).unwrap_err().to_string().contains("starts epoch 7"));
    }
}
