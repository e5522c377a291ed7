//! `StreamMetadata`: a stream's identity, pins (type overrides), settings and deletions. The directory and the store
//! each have a copy.
//!
//! The copies can differ after a restored backup or a failover, and are merged by last-writer-wins. Each update gets a
//! timestamp after all updates that its server knew of, so the order is right even if a clock is wrong.
//! `docs/formats/streams.md` specifies the format.

pub(crate) mod ballast;
pub(crate) mod claim;
pub(crate) mod defaults;
pub(crate) mod definitions;
pub(crate) mod deletions;
pub(crate) mod dir;
pub(crate) mod diverged;
pub(crate) mod identity;
pub(crate) mod kafka_files;
pub(crate) mod name;
pub(crate) mod own_files;
pub(crate) mod owner;
pub(crate) mod ownership;
mod pins;
pub(crate) mod recovered;
mod set_aside;
pub(crate) mod settings;
pub(crate) mod start_offsets;
pub(crate) mod store;

use std::collections::{BTreeMap, BTreeSet};

use chunk_store::checksum;
use sealer::Pin;
use serde::{Deserialize, Serialize};
use versioned::{DecodeError, Format};

use crate::metadata::deletions::Deletions;
use crate::metadata::name::{ensure_stream_name, folder_with_id, random_id, table_of};
use crate::metadata::recovered::RecoveredRun;
use crate::metadata::start_offsets::StartOffsets;

const FORMAT: Format = Format::new("stream metadata", 6);

/// How many ids of earlier streams with the same name are kept. Beyond this limit, creation timestamps decide the
/// order.
const EARLIER_IDS_MAX: usize = 256;

/// How many declared schemas are remembered. Declaring one again changes nothing.
const SCHEMAS_MAX: usize = 1000;

/// The lowest timestamp of an update. Version 1 of the metadata format had a list of pins (type overrides) without
/// timestamps. Each of those uses its list index instead, and so sorts before every update.
const TIMESTAMP_MIN_MS: u64 = 1 << 32;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StreamMetadata {
    version: u32,
    pub(crate) name: String,
    /// The stream's random id. `None` for metadata of format version 1, until it has been merged with the store's copy.
    pub(crate) id: Option<String>,
    /// The table's folder in the namespace. `None` until the metadata has been merged with the store's.
    folder: Option<String>,
    pub(crate) made_ms: u64,
    /// The ids of the removed streams that had the same table name, oldest first.
    earlier: Vec<String>,
    pub(crate) is_removed: bool,
    /// The pins (type overrides) that people have set, keyed by column path.
    pins: BTreeMap<String, Timestamped<Pin>>,
    /// The types that producers have declared, likewise.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    declared: BTreeMap<String, Timestamped<Pin>>,
    /// The dropped columns whose values do not reach the log either, by path.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    purged: BTreeMap<String, Timestamped<bool>>,
    settings: BTreeMap<String, Timestamped<String>>,
    /// The highest record id that an earlier version has erased. Those versions did not list the ids.
    pub(crate) erased_upto: u64,
    #[serde(default, skip_serializing_if = "Deletions::is_empty")]
    pub(crate) deletions: Deletions,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) recovered: Vec<RecoveredRun>,
    /// The digests of the schemas whose columns are declared. The log has decoded records only if there are any.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) schemas: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) start_offsets: Option<StartOffsets>,
    /// The name of the token that uses each consumer. Like the consumers, these follow the directory and not the store.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) owners: BTreeMap<String, String>,
}

/// A value with the timestamp of its last update, for last-writer-wins merging.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Timestamped<T> {
    at_ms: u64,
    /// `None` if the update has unset the value.
    value: Option<T>,
}

fn take_newer<T: Clone>(
    target: &mut BTreeMap<String, Timestamped<T>>,
    source: &BTreeMap<String, Timestamped<T>>,
) {
    for (key, update) in source {
        if target.get(key).is_none_or(|existing| existing.at_ms < update.at_ms) {
            target.insert(key.clone(), update.clone());
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MetadataV1 {
    name: String,
    pins: Vec<Pin>,
}

impl StreamMetadata {
    /// Returns the metadata of a new stream, with a random id.
    pub(crate) fn new(name: &str, now_ms: u64) -> StreamMetadata {
        StreamMetadata { id: Some(random_id()), made_ms: now_ms, ..StreamMetadata::with_name(name) }
    }

    /// Returns metadata with only a name, as for a stream that an older version of Loghold created.
    pub(crate) fn with_name(name: &str) -> StreamMetadata {
        StreamMetadata {
            version: FORMAT.newest,
            name: name.to_owned(),
            id: None,
            folder: None,
            made_ms: 0,
            earlier: Vec::new(),
            is_removed: false,
            pins: BTreeMap::new(),
            declared: BTreeMap::new(),
            purged: BTreeMap::new(),
            settings: BTreeMap::new(),
            erased_upto: 0,
            deletions: Deletions::default(),
            recovered: Vec::new(),
            schemas: BTreeSet::new(),
            start_offsets: None,
            owners: BTreeMap::new(),
        }
    }

    /// Reconstructs the metadata of the stream `name` from the name of its table's folder in the store, which may
    /// contain the stream id. Returns `None` if the folder name is not valid for that stream.
    pub(crate) fn from_folder(name: &str, folder: &str) -> Option<StreamMetadata> {
        let mut metadata = StreamMetadata::with_name(name);
        if let Some((_, id)) = folder.split_once('-') {
            metadata.id = Some(id.to_owned());
            metadata.folder = Some(folder.to_owned());
        }
        metadata.validate().ok()?;
        Some(metadata)
    }

    /// Returns whether the metadata was reconstructed after the stream's creation, so that it may lack pins or
    /// settings.
    pub(crate) fn is_reconstructed(&self) -> bool {
        self.made_ms == 0
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<StreamMetadata, DecodeError> {
        let bytes = checksum::strip(bytes)?;
        let mut metadata = if FORMAT.version_of(&bytes)? > 1 {
            StreamMetadata { version: FORMAT.newest, ..FORMAT.parse(&bytes)? }
        } else {
            let MetadataV1 { name, pins } = FORMAT.parse(&bytes)?;
            let pins =
                (0..).zip(pins).map(|(at_ms, pin)| (pin.path(), Timestamped { at_ms, value: Some(pin) }));
            StreamMetadata { pins: pins.collect(), ..StreamMetadata::with_name(&name) }
        };
        metadata.validate()?;
        metadata.move_guesses_out_of_pins();
        Ok(metadata)
    }

    /// Validates the name, the folder and the settings. A removal deletes the folder's contents, so the folder must not
    /// be that of another table.
    fn validate(&self) -> Result<(), String> {
        ensure_stream_name(&self.name).map_err(|error| error.to_string())?;
        let table = table_of(&self.name);
        let id = self.id.as_deref().unwrap_or_default();
        if !id.bytes().all(|byte| byte.is_ascii_hexdigit())
            || ![folder_with_id(&table, id), table].contains(&self.folder())
        {
            return Err("its directory does not belong to its table".to_owned());
        }
        for (name, setting) in &self.settings {
            if let Some(text) = &setting.value {
                settings::validate_setting(name, text)
                    .map_err(|reason| format!("its setting {name}: {reason}"))?;
            }
        }
        Ok(())
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        checksum::add(&serde_json::to_vec(self).expect("metadata is always serializable"))
    }

    /// Returns the folder of the stream's table. Until the metadata has been merged with the store's, this is a guess.
    pub(crate) fn folder(&self) -> String {
        self.folder.clone().unwrap_or_else(|| table_of(&self.name))
    }

    /// Returns whether this metadata equals `other` with its table folder filled in by `folder()`. In that case nothing
    /// is lost if only `other` is saved.
    pub(crate) fn is_implied_by(&self, other: &StreamMetadata) -> bool {
        *self == StreamMetadata { folder: Some(other.folder()), ..other.clone() }
    }

    /// Merges this local metadata with the store's, if the store has any. Returns `None` if this stream has been
    /// removed.
    ///
    /// The result has only the local deletions. They are merged once the log is known to have the table's ids.
    pub(crate) fn merge(&self, stored: Option<&StreamMetadata>) -> Option<StreamMetadata> {
        let id = self.id.clone().unwrap_or_else(random_id);
        let completed =
            || StreamMetadata { id: Some(id.clone()), folder: Some(self.folder()), ..self.clone() };
        let Some(stored) = stored else { return Some(completed()) };

        // The local and the stored metadata describe the same stream. Local metadata without an id belongs to the first
        // stream that had this name.
        if stored.id == self.id || (self.id.is_none() && stored.earlier.is_empty()) {
            if stored.is_removed {
                return None;
            }
            return Some(stored.with_updates_from(self));
        }

        // If the stored metadata belongs to a later stream of the same name, the local stream has been removed.
        let predates_history = stored.earlier.len() >= EARLIER_IDS_MAX && self.made_ms < stored.made_ms;
        if self.id.is_none() || stored.earlier.contains(&id) || predates_history {
            return None;
        }
        if stored.id.as_ref().is_some_and(|stored_id| self.earlier.contains(stored_id)) {
            // The store has an earlier stream of this name, so the store was restored from a backup.
            return Some(completed());
        }
        if !stored.is_removed {
            // This stream was created locally while the store had a live stream of the same name. Producers address a
            // stream by name, so adopt the stored one.
            return Some(stored.with_updates_from(self));
        }

        // The store has the tombstone of a removed stream of the same name. The local stream is its successor, and gets
        // a new table folder.
        let mut earlier: Vec<String> = stored.earlier.iter().chain(&stored.id).cloned().collect();
        earlier.drain(..earlier.len().saturating_sub(EARLIER_IDS_MAX));
        let folder = Some(folder_with_id(&table_of(&self.name), &id));
        let made_ms = self.made_ms.max(stored.made_ms + 1);
        Some(StreamMetadata { folder, made_ms, earlier, ..completed() })
    }

    /// Returns this metadata with those pins and settings of `other` that are newer, and with its deletions and owners.
    fn with_updates_from(&self, other: &StreamMetadata) -> StreamMetadata {
        let mut merged =
            StreamMetadata { erased_upto: self.erased_upto.max(other.erased_upto), ..self.clone() };
        merged.deletions = other.deletions.clone();
        merged.owners = other.owners.clone();
        take_newer(&mut merged.purged, &other.purged);
        let is_new = |run: &&RecoveredRun| !self.recovered.contains(run);
        merged.recovered.extend(other.recovered.iter().filter(is_new).cloned());
        take_newer(&mut merged.settings, &other.settings);
        other.schemas.iter().for_each(|digest| merged.add_schema(digest));
        merged.merge_pins(other);
        let starts = self.start_offsets.iter().chain(&other.start_offsets);
        merged.start_offsets = starts.max_by_key(|starts| starts.at_ms).cloned();
        merged
    }

    pub(crate) fn add_schema(&mut self, digest: &str) {
        if self.schemas.len() >= SCHEMAS_MAX && !self.schemas.contains(digest) {
            self.schemas.pop_first();
        }
        self.schemas.insert(digest.to_owned());
    }

    /// Returns the tombstone that the store keeps after a removal. It has no pins, whose paths may contain personal
    /// data.
    pub(crate) fn into_tombstone(self) -> StreamMetadata {
        StreamMetadata {
            is_removed: true,
            pins: BTreeMap::new(),
            declared: BTreeMap::new(),
            purged: BTreeMap::new(),
            settings: BTreeMap::new(),
            erased_upto: 0,
            deletions: Deletions::default(),
            recovered: Vec::new(),
            schemas: BTreeSet::new(),
            start_offsets: None,
            owners: BTreeMap::new(),
            ..self
        }
    }

    pub(crate) fn setting(&self, name: &str) -> Option<&str> {
        self.settings.get(name)?.value.as_deref()
    }

    /// Returns when a setting was last changed, or 0.
    pub(crate) fn set_at_ms(&self, name: &str) -> u64 {
        self.settings.get(name).map_or(0, |setting| setting.at_ms)
    }

    pub(crate) fn set(&mut self, name: &str, value: Option<String>, now_ms: u64) {
        let at_ms = self.next_timestamp(now_ms);
        self.settings.insert(name.to_owned(), Timestamped { at_ms, value });
    }

    /// Returns a timestamp after all updates so far, even if the clock is behind.
    pub(crate) fn next_timestamp(&self, now_ms: u64) -> u64 {
        let pin_times = self.pins.values().chain(self.declared.values()).map(|pin| pin.at_ms);
        let setting_times = self.settings.values().map(|setting| setting.at_ms);
        pin_times
            .chain(setting_times)
            .chain(self.purged.values().map(|purge| purge.at_ms))
            .map(|time| time.saturating_add(1))
            .fold(now_ms.max(TIMESTAMP_MIN_MS), u64::max)
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const NOW: u64 = 1 << 40;

    fn stored(name: &str) -> StreamMetadata {
        StreamMetadata::new(name, NOW).merge(None).unwrap()
    }

    #[test]
    fn the_later_decision_wins_even_if_its_clock_was_behind() {
        let mut backup = stored("o");
        let pin = |kind| Pin::new("zip", kind).unwrap();
        backup.pin(pin("long"), NOW);
        let mut later = backup.clone();
        later.pin(pin("text"), 5);
        backup.set("keep", Some("1d".to_owned()), NOW);
        let merged = backup.merge(Some(&later)).unwrap();
        assert_eq!((merged.pins(), merged.setting("keep")), (vec![pin("text")], Some("1d")));
        assert_eq!(later.merge(Some(&backup)), Some(merged));
    }

    #[test]
    fn a_recreated_stream_has_another_folder_and_supersedes_all_earlier_metadata() {
        let mut history = vec![StreamMetadata::with_name("o"), stored("o")];
        for _ in 0..EARLIER_IDS_MAX + 3 {
            let tombstone = history.last().unwrap().clone().into_tombstone();
            assert!(history.iter().all(|metadata| metadata.merge(Some(&tombstone)).is_none()));
            let next = StreamMetadata::new("O", tombstone.made_ms + 1).merge(Some(&tombstone)).unwrap();
            assert!(
                history
                    .iter()
                    .all(|metadata| metadata.merge(Some(&next)).is_none()
                        && metadata.folder() != next.folder())
            );
            assert_eq!(next.merge(Some(&tombstone)).as_ref(), Some(&next), "the store is behind");
            history.push(StreamMetadata::decode(&next.encode()).unwrap());
        }
    }

    #[test]
    fn metadata_without_a_history_joins_the_stream_that_the_store_has() {
        let existing = stored("o");
        for metadata in [StreamMetadata::with_name("o"), StreamMetadata::new("o", NOW + 1)] {
            assert_eq!(metadata.merge(Some(&existing)).as_ref(), Some(&existing));
        }
    }

    #[test]
    fn metadata_cannot_name_the_folder_of_another_table() {
        for folder in ["other", "", "o/..", "o-1"] {
            assert!(
                StreamMetadata::decode(
                    &StreamMetadata { folder: Some(folder.to_owned()), ..stored("o") }.encode()
                )
                .is_err(),
                "{folder}"
            );
        }
        assert_matches!(StreamMetadata::decode(br#"{"version":7}"#), Err(DecodeError::Newer(_)));
    }

    #[test]
    fn every_kind_of_pin_is_read_back() {
        let pins = ["text", "date(%d.%m.%Y)", "fields(json)", "auto"].map(|kind| Pin::new("a", kind));
        for pin in pins.into_iter().chain([Pin::dropped("a")]) {
            let mut metadata = stored("o");
            metadata.pin(pin.unwrap(), NOW);
            assert_eq!(StreamMetadata::decode(&metadata.encode()).unwrap(), metadata);
        }
    }
}
