//! `Epoch`: a snapshot of the manifest chain, taken at a *marker* (or mark), the manifest that starts an epoch. The
//! snapshot is stored as the epoch's *object* in `epochs/`. Readers start from the newest one, so the manifests
//! before it and the chunks that it does not list can be deleted.
//!
//! An epoch's object is written once, before the next epoch starts. Later it is emptied, but never deleted, because it
//! acts as a fence: its existence tells a process in the previous epoch that the manifests which it has read or written
//! may be invalid.

use bytes::Bytes;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use versioned::{DecodeError, Format};

use crate::checksum;
use crate::error::Error;
use crate::manifest::{self, Manifest};
use crate::store::Store;
use crate::summary::PackedSummary;

pub(crate) const EPOCHS: &str = "epochs";

/// The *hint*: an object with the number of a recent epoch. It saves requests, and may be outdated.
pub(crate) const HINT: &str = "epochs/recent";
const HINT_BYTES_MAX: u64 = 64;

/// The *spare*: a second copy of a recent epoch, without the minimum and maximum values of columns. Only the recovery
/// of a damaged store ([`Salvage`](crate::Salvage)) reads it.
pub(crate) const SPARE: &str = "upkeep/epoch.json";

/// Enough for several hundred thousand chunks.
pub(crate) const BYTES_MAX: u64 = 1 << 30;

pub(crate) const FORMAT: Format = Format::new("epoch", 1);

/// The state of a chain right after an epoch marker. The fields are sorted by name, because the JSON is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Epoch {
    /// The live chunks in order.
    pub(crate) chunks: Vec<(Manifest, Option<PackedSummary>)>,
    /// The BLAKE3 of the marker.
    pub(crate) digest: String,
    /// The sequence number of the store's first marker. That marker and all manifests before it are never deleted, so a
    /// release without epochs stops there, and cannot reuse a sequence number.
    pub(crate) first_mark: u64,
    /// The last sealed chunk, whose files may be gone.
    pub(crate) head: Manifest,
    /// The sequence number of the marker.
    pub(crate) mark: u64,
    pub(crate) number: u64,
    pub(crate) version: u32,
    /// When the object was written, by its writer's clock.
    pub(crate) written_ms: u64,
}

/// The versions of the manifests in an epoch, whatever their other keys are.
#[derive(Deserialize)]
struct ManifestVersions {
    chunks: Vec<(ManifestVersion, IgnoredAny)>,
    head: ManifestVersion,
}

#[derive(Deserialize)]
struct ManifestVersion {
    version: u32,
}

pub(crate) fn epoch_name(number: u64) -> String {
    format!("{EPOCHS}/{number:020}.json")
}

impl Epoch {
    /// Reads the object of an epoch. Returns `None` if it is missing or was emptied.
    ///
    /// # Errors
    /// [`Error::Damaged`]; [`Error::Store`].
    pub fn read(store: &Store, number: u64) -> Result<Option<Epoch>, Error> {
        let bytes = store.place().get(&epoch_name(number), BYTES_MAX)?;
        bytes.filter(|bytes| !bytes.is_empty()).map(|bytes| Epoch::decode(number, &bytes)).transpose()
    }

    /// Returns whether the object of an epoch was emptied, which is the last step of a later epoch's garbage
    /// collection.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub fn is_emptied(store: &Store, number: u64) -> Result<bool, Error> {
        Ok(store.place().get(&epoch_name(number), BYTES_MAX)?.is_some_and(|bytes| bytes.is_empty()))
    }

    /// Reads the newest epoch, if it is later than `known_epoch`.
    pub(crate) fn newest(store: &Store, known_epoch: u64) -> Result<Option<Epoch>, Error> {
        let read_object = |number: u64| store.place().get(&epoch_name(number), BYTES_MAX);
        let Some(mut bytes) = read_object(known_epoch + 1)? else { return Ok(None) };
        let mut number = known_epoch + 1;
        // An emptied epoch means that there are later ones. The hint skips those in between.
        if bytes.is_empty()
            && let Some(hinted_epoch) = Epoch::hint(store)?.filter(|hinted_epoch| *hinted_epoch > number)
        {
            number = hinted_epoch - 1;
            bytes = Bytes::new();
        }
        while let Some(newer_bytes) = read_object(number + 1)? {
            number += 1;
            bytes = newer_bytes;
        }

        if bytes.is_empty() {
            return Err(Error::damaged(
                epoch_name(number + 1),
                format!(
                    "it is missing, although {HINT} or the empty epoch before it shows that it was started"
                ),
            ));
        }
        Epoch::decode(number, &bytes).map(Some)
    }

    /// Returns the number of a recent epoch, or `None` if the store has no usable hint.
    pub(crate) fn hint(store: &Store) -> Result<Option<u64>, Error> {
        let bytes = match store.place().get(HINT, HINT_BYTES_MAX) {
            // Credentials for a store without epochs may not permit this read. A chain also finds the epochs without
            // it.
            Err(error) if !error.is_transient() => None,
            read => read?,
        };
        let number = bytes.and_then(|bytes| str::from_utf8(&bytes).ok()?.trim().parse().ok());
        // The upper limit keeps arithmetic on a corrupt number from overflowing.
        Ok(number.filter(|number| (1..u64::MAX / 2).contains(number)))
    }

    /// Writes the epoch's object unless it exists, and updates the hint.
    pub(crate) fn write(mut self, store: &Store, clock: &host::Clock) -> Result<(), Error> {
        self.written_ms = host::unix_ms(clock.wall());
        let bytes = self.encode();
        assert_eq!(Epoch::decode(self.number, &bytes)?, self, "an epoch decodes to itself");
        store.place().put_new(&epoch_name(self.number), bytes.into())?;
        self.write_hint(store)
    }

    /// Sets the hint to this epoch, unless it already names this or a later one.
    pub(crate) fn write_hint(&self, store: &Store) -> Result<(), Error> {
        if Epoch::hint(store)? >= Some(self.number) {
            return Ok(());
        }
        store.place().put(HINT, format!("{}\n", self.number).into())
    }

    /// Writes the spare copy. Call it before manifests are deleted, so that the epoch's object is never the only record
    /// of a chunk. It omits the column ranges: they contain row values, and a stalled process could write them back
    /// after an erasure.
    pub(crate) fn write_spare(&self, store: &Store) -> Result<(), Error> {
        let mut spare = self.clone();
        for (_, summary) in &mut spare.chunks {
            if let Some(summary) = summary {
                summary.ranges.clear();
            }
        }
        store.place().put(SPARE, spare.encode().into())
    }

    /// Returns when the epoch started, in Unix milliseconds by its writer's clock.
    pub fn began_ms(&self) -> u64 {
        self.written_ms
    }

    /// Returns the sequence number of the epoch's marker.
    pub fn mark(&self) -> u64 {
        self.mark
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = serde_json::to_vec(self).expect("numbers, texts and lists become JSON");
        bytes.push(b'\n');
        checksum::add(&bytes)
    }

    fn decode(number: u64, bytes: &[u8]) -> Result<Epoch, Error> {
        Epoch::try_decode(number, bytes).map_err(|error| Error::undecodable(epoch_name(number), error))
    }

    /// Parses and validates the object of the epoch with this number.
    pub(crate) fn try_decode(number: u64, stored: &[u8]) -> Result<Epoch, DecodeError> {
        let epoch = Epoch::parse(stored)?;
        epoch.validate(number)?;
        Ok(epoch)
    }

    /// Parses and validates the spare copy, which may be of any epoch.
    pub(crate) fn try_decode_spare(stored: &[u8]) -> Result<Epoch, DecodeError> {
        let spare = Epoch::parse(stored)?;
        spare.validate(spare.number)?;
        Ok(spare)
    }

    fn parse(stored: &[u8]) -> Result<Epoch, DecodeError> {
        let bytes = &*checksum::strip(stored)?;
        FORMAT.version_of(bytes)?;
        if let Ok(ManifestVersions { chunks, head }) = serde_json::from_slice(bytes) {
            for chunk in chunks.into_iter().map(|(chunk, _)| chunk).chain([head]) {
                manifest::FORMAT.ensure_not_newer(chunk.version)?;
            }
        }
        FORMAT.parse(bytes)
    }

    fn validate(&self, number: u64) -> Result<(), DecodeError> {
        let live_chunks = || self.chunks.iter().map(|(chunk, _)| chunk);
        if self.number != number {
            return Err(DecodeError::Corrupt(format!("it identifies itself as epoch {}", self.number)));
        }

        let are_in_order = |(chunk, next_chunk): (&Manifest, &Manifest)| {
            chunk.last_transid < next_chunk.first_transid && chunk.last_block < next_chunk.first_block
        };
        let is_within_snapshot =
            |chunk: &Manifest| chunk.sequence < self.mark && chunk.last_transid <= self.head.last_transid;
        if !(live_chunks().zip(live_chunks().skip(1)).all(are_in_order)
            && live_chunks().chain([&self.head]).all(is_within_snapshot))
        {
            return Err(DecodeError::Corrupt("its chunks are not consecutive".to_owned()));
        }
        live_chunks().chain([&self.head]).try_for_each(Manifest::validate)
    }
}

impl Store {
    /// Returns true if the store has epochs, so that manifests may have been deleted. Then only a
    /// [`ManifestChain`](crate::ManifestChain) can tell which manifests are valid.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub fn has_epochs(&self) -> Result<bool, Error> {
        Ok(Epoch::hint(self)?.is_some())
    }
}
