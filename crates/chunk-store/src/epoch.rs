//! `Epoch`: the state of a chain when an epoch began. Readers begin with the newest one, so that everything before it
//! can be removed.
//!
//! Its object is written once, and before the next epoch begins. It is emptied later, but never removed: a process
//! learns from the next epoch's object that the manifests which it has read or written may not count.

use std::time::UNIX_EPOCH;

use bytes::Bytes;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::checksum;
use crate::decode_error::{DecodeError, VersionProbe};
use crate::error::Error;
use crate::manifest::{Manifest, ensure_chunk_version};
use crate::store::Store;
use crate::summary::Summary;

pub(crate) const EPOCHS: &str = "epochs";

/// Has the number of a recent epoch. It only saves requests, and may be behind.
pub(crate) const HINT: &str = "epochs/recent";
const HINT_BYTES_MAX: u64 = 64;

/// A second copy of a recent epoch, without the values of rows. It is read only after a loss.
pub(crate) const SPARE: &str = "upkeep/epoch.json";

/// Room for some hundred thousand chunks.
pub(crate) const BYTES_MAX: u64 = 1 << 30;

pub(crate) const VERSION: u32 = 1;

/// The state of a chain right after the mark that began an epoch. The fields are sorted by name, because the JSON is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Epoch {
    /// The live chunks in order.
    pub(crate) chunks: Vec<(Manifest, Option<Summary>)>,
    /// The BLAKE3 of the mark.
    pub(crate) digest: String,
    /// The number of the first mark of the store. It and all manifests before it stay, so that an earlier program
    /// wins no number, and stops there.
    pub(crate) first_mark: u64,
    /// The last sealed chunk, whose files may be gone.
    pub(crate) head: Manifest,
    /// The number of the mark.
    pub(crate) mark: u64,
    pub(crate) number: u64,
    pub(crate) version: u32,
    /// When the object was written, by its writer's clock.
    pub(crate) written_ms: u64,
}

pub(crate) fn epoch_name(number: u64) -> String {
    format!("{EPOCHS}/{number:020}.json")
}

impl Epoch {
    /// Reads the object of an epoch. `None` if it is not there, or was emptied.
    ///
    /// # Errors
    /// [`Error::Damaged`]; [`Error::Store`].
    pub fn read(store: &Store, number: u64) -> Result<Option<Epoch>, Error> {
        let bytes = store.place().get(&epoch_name(number), BYTES_MAX)?;
        bytes.filter(|bytes| !bytes.is_empty()).map(|bytes| Epoch::decode(number, &bytes)).transpose()
    }

    /// Returns whether the object of an epoch was emptied. That is the last step in the removal of a later epoch's dead files.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub fn is_emptied(store: &Store, number: u64) -> Result<bool, Error> {
        Ok(store.place().get(&epoch_name(number), BYTES_MAX)?.is_some_and(|bytes| bytes.is_empty()))
    }

    /// Reads the newest epoch, if it is a later one than `known`.
    pub(crate) fn newest(store: &Store, known: u64) -> Result<Option<Epoch>, Error> {
        let get = |number: u64| store.place().get(&epoch_name(number), BYTES_MAX);
        let Some(mut bytes) = get(known + 1)? else { return Ok(None) };
        let mut number = known + 1;
        if bytes.is_empty()
            && let Some(recent) = Epoch::hint(store)?.filter(|recent| *recent > number)
        {
            number = recent - 1;
            bytes = Bytes::new();
        }
        while let Some(newer) = get(number + 1)? {
            number += 1;
            bytes = newer;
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

    /// Returns the number of a recent epoch. `None` if the store names none.
    pub(crate) fn hint(store: &Store) -> Result<Option<u64>, Error> {
        let bytes = match store.place().get(HINT, HINT_BYTES_MAX) {
            // Credentials for a store without epochs need not cover it. A chain finds the epochs without it too.
            Err(error) if !error.is_transient() => None,
            read => read?,
        };
        let number = bytes.and_then(|bytes| str::from_utf8(&bytes).ok()?.trim().parse().ok());
        Ok(number.filter(|number| (1..u64::MAX / 2).contains(number)))
    }

    /// Writes its object, unless somebody else has.
    pub(crate) fn write(mut self, store: &Store, clock: &host::Clock) -> Result<(), Error> {
        let since = clock.wall().duration_since(UNIX_EPOCH).unwrap_or_default();
        self.written_ms = u64::try_from(since.as_millis()).unwrap_or(u64::MAX);
        let bytes = self.encode();
        assert_eq!(Epoch::decode(self.number, &bytes)?, self, "an epoch decodes to itself");
        store.place().put_new(&epoch_name(self.number), bytes.into())?;
        self.write_hint(store)
    }

    pub(crate) fn write_hint(&self, store: &Store) -> Result<(), Error> {
        if Epoch::hint(store)? >= Some(self.number) {
            return Ok(());
        }
        store.place().put(HINT, format!("{}\n", self.number).into())
    }

    /// Writes the spare copy. Call it before manifests are removed, so that no single object has all that is known
    /// about a chunk. A process that has stalled may write an old one, so it must not have the values of rows.
    pub(crate) fn write_spare(&self, store: &Store) -> Result<(), Error> {
        let mut spare = self.clone();
        spare.chunks.iter_mut().flat_map(|(_, summary)| summary).for_each(|summary| summary.ranges.clear());
        store.place().put(SPARE, spare.encode().into())
    }

    /// Returns when it began, in milliseconds since 1970 by the clock of some process.
    pub fn began_ms(&self) -> u64 {
        self.written_ms
    }

    /// Returns the sequence number of the mark that began it.
    pub fn mark(&self) -> u64 {
        self.mark
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = serde_json::to_vec(self).expect("numbers, texts and lists become JSON");
        bytes.push(b'\n');
        checksum::add(&bytes)
    }

    fn decode(number: u64, bytes: &[u8]) -> Result<Epoch, Error> {
        Epoch::try_decode(number, bytes).map_err(|error| error.into_error(&epoch_name(number)))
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
        let bytes = &*checksum::try_strip(stored)?;
        serde_json::from_slice(bytes).or_else(|error| {
            // A later version may have other keys, so only the versions can tell whether this is corruption.
            ensure_known_versions(bytes)?;
            Err(DecodeError::Corrupt(format!("not a valid epoch: {error}")))
        })
    }

    fn validate(&self, number: u64) -> Result<(), DecodeError> {
        // The versions come first, because a later version may have other rules.
        let live = || self.chunks.iter().map(|(chunk, _)| chunk);
        ensure_epoch_version(self.version)?;
        live().chain([&self.head]).try_for_each(|chunk| ensure_chunk_version(chunk.version))?;

        if self.number != number {
            return Err(DecodeError::Corrupt(format!("it identifies itself as epoch {}", self.number)));
        }

        let is_before = |(one, next): (&Manifest, &Manifest)| {
            one.last_transid < next.first_transid && one.last_block < next.first_block
        };
        let fits =
            |chunk: &Manifest| chunk.sequence < self.mark && chunk.last_transid <= self.head.last_transid;
        if !(live().zip(live().skip(1)).all(is_before) && live().chain([&self.head]).all(fits)) {
            return Err(DecodeError::Corrupt("its chunks are not consecutive".to_owned()));
        }
        live().chain([&self.head]).try_for_each(Manifest::validate)
    }
}

/// Checks the versions of an epoch object and of its manifests, as far as they can be read. All other keys are ignored.
fn ensure_known_versions(json: &[u8]) -> Result<(), DecodeError> {
    #[derive(Deserialize)]
    struct ManifestVersions {
        chunks: Vec<(VersionProbe, IgnoredAny)>,
        head: VersionProbe,
    }

    if let Ok(VersionProbe { version }) = serde_json::from_slice(json) {
        ensure_epoch_version(version)?;
    }
    if let Ok(ManifestVersions { chunks, head }) = serde_json::from_slice(json) {
        for (chunk, _) in chunks {
            ensure_chunk_version(chunk.version)?;
        }
        ensure_chunk_version(head.version)?;
    }
    Ok(())
}

fn ensure_epoch_version(version: u32) -> Result<(), DecodeError> {
    if version == VERSION {
        return Ok(());
    }
    Err(DecodeError::UnknownVersion(format!("version {version} is not known; this program reads {VERSION}")))
}

impl Store {
    /// Returns true if manifests may have been removed from the store. Then only a
    /// [`ManifestChain`](crate::ManifestChain) can say which ones count.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub fn has_epochs(&self) -> Result<bool, Error> {
        Ok(Epoch::hint(self)?.is_some())
    }
}
