//! `JournalStore`: reads, writes and deletes the journal objects of one namespace. All methods block on the bucket.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use chunk_store::{Created, Store};
use serde::de::DeserializeOwned;

use crate::error::Error;
use crate::journal::image::{Extent, Image, JournalPosition, ObjectId};
use crate::journal::object::{
    Checkpoint, Entry, MAGIC, ObjectName, decode_extent, decode_footer, extract_extent,
};
use crate::metadata::ownership;
use crate::threads::parallel_map;

/// A bucket request that takes longer than this is retried. It has to be well below the failover timeout, so that one
/// slow request does not make a standby take over.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// A sanity limit for reads: Loghold writes no larger object.
const OBJECT_BYTES_MAX: u64 = 1 << 30;

/// How many bytes of downloaded journal entries stay in memory after the journal is loaded, so that restoring the logs
/// need not download them again.
const CACHED_BYTES_MAX: usize = 32 << 20;

#[derive(Clone, Debug)]
pub(crate) struct JournalStore {
    pub(crate) bucket: Store,
    pub(crate) namespace: String,
    /// The concurrency limit for transfers of large objects.
    pub(crate) large_concurrency: usize,
    /// The concurrency limit for transfers of small objects.
    pub(crate) small_concurrency: usize,
}

/// The journal as its last owner left it: the last checkpoint with all later entries applied.
#[derive(Debug, Default)]
pub(crate) struct LoadedJournal {
    /// The position of the last entry.
    pub(crate) end: JournalPosition,
    pub(crate) image: Image,
    /// Entries that were downloaded to replay them onto the checkpoint, up to [`CACHED_BYTES_MAX`]. A restore reuses
    /// them.
    pub(crate) cached_entries: BTreeMap<ObjectId, Bytes>,
}

/// The names of a journal's objects in the bucket: entries, checkpoints, and handovers, which an owner writes when it
/// gives up the namespace.
#[derive(Debug)]
pub(crate) struct Listing(BTreeSet<ObjectName>);

impl Listing {
    /// Returns the newest checkpoint or handover object, where recovery starts. Recovery ignores earlier ones, and the
    /// entries of claims that have neither.
    pub(crate) fn base(&self) -> Option<ObjectName> {
        self.0
            .iter()
            .copied()
            .filter(|name| matches!(name, ObjectName::Checkpoint(_) | ObjectName::Handover(_)))
            .max_by_key(|name| name.position())
    }

    /// Returns the claim that wrote [`Listing::base`], or 0 if there is none.
    pub(crate) fn base_claim(&self) -> u64 {
        self.base().map_or(0, |base| base.position().claim)
    }

    /// Returns the position of the last journal entry written under `claim`. The position's entry number is 0 if there
    /// is none.
    pub(crate) fn last_position_of(&self, claim: u64) -> JournalPosition {
        self.0
            .iter()
            .filter(|name| !matches!(name, ObjectName::Handover(_)))
            .map(|name| name.position())
            .filter(|position| position.claim == claim)
            .max()
            .unwrap_or(JournalPosition { claim, number: 0 })
    }
}

impl JournalStore {
    pub(crate) fn new(store: &Store, namespace: &str, transfers: usize) -> Result<JournalStore, Error> {
        Ok(JournalStore {
            bucket: store.with_patience(REQUEST_TIMEOUT)?,
            namespace: namespace.to_owned(),
            large_concurrency: transfers,
            small_concurrency: (8 * transfers).max(1),
        })
    }

    /// Creates an object with a conditional write. Idempotent: succeeds if an earlier attempt has stored the same
    /// bytes.
    pub(crate) fn put(&self, name: ObjectName, bytes: &Bytes) -> Result<(), Error> {
        let path = name.path(&self.namespace);
        let objects = self.bucket.place();
        if objects.put_new(&path, bytes.clone())? == Created::Now {
            return Ok(());
        }
        match objects.get(&path, OBJECT_BYTES_MAX)? {
            Some(stored) if stored == *bytes => Ok(()),
            Some(_) => Err(self.damage_error(name, "another writer has put it there")),
            None => Err(Error::unavailable(format!(
                "the store has said that it has {path}, and does not have it"
            ))),
        }
    }

    pub(crate) fn exists(&self, name: ObjectName) -> Result<bool, Error> {
        Ok(self.bucket.place().get_part(&name.path(&self.namespace), 0..MAGIC.len() as u64)?.is_some())
    }

    pub(crate) fn get(&self, name: ObjectName) -> Result<Bytes, Error> {
        let object = self.bucket.place().get(&name.path(&self.namespace), OBJECT_BYTES_MAX)?;
        object.ok_or_else(|| self.damage_error(name, "it is missing"))
    }

    /// Returns a whole journal object. Downloads it unless it was kept in memory when `journal` was loaded.
    pub(crate) fn get_cached(&self, journal: &LoadedJournal, id: ObjectId) -> Result<Bytes, Error> {
        match journal.cached_entries.get(&id) {
            Some(object) => Ok(object.clone()),
            None => self.get(ObjectName::from_id(id)),
        }
    }

    /// Downloads one extent (a byte range of a log's data file, stored inside a journal object) with a range request,
    /// decompresses it, and verifies its checksum.
    pub(crate) fn get_extent(&self, extent: Extent) -> Result<Bytes, Error> {
        let name = ObjectName::from_id(extent.source);
        let stored = self.bucket.place().get_part(&name.path(&self.namespace), extent.range_in_object())?;
        let stored = stored.ok_or_else(|| self.damage_error(name, "it is missing"))?;
        decode_extent(extent, stored).ok_or_else(|| self.checksum_error(name))
    }

    pub(crate) fn checksum_error(&self, name: ObjectName) -> Error {
        self.damage_error(name, "it does not match its checksum")
    }

    fn damage_error(&self, name: ObjectName, reason: &str) -> Error {
        sealer::Error::damaged(name.path(&self.namespace), reason).into()
    }

    pub(crate) fn list(&self) -> Result<Listing, Error> {
        self.names_in(ObjectName::JOURNAL_FOLDER).map(Listing)
    }

    fn names_in(&self, folder: &str) -> Result<BTreeSet<ObjectName>, Error> {
        let names = self.bucket.place().list(&format!("{folder}/{}", self.namespace), "")?;
        Ok(names.iter().filter_map(|name| ObjectName::parse(name)).collect())
    }

    /// Loads the last checkpoint, and replays the entries after it. `own_claim` must be written already: fencing then
    /// guarantees that the previous owner commits nothing that this read misses.
    ///
    /// Returns `None` if there is no journal, or if a server without a journal has owned the namespace since.
    pub(crate) fn load(&self, own_claim: u64, heartbeat: &dyn Fn()) -> Result<Option<LoadedJournal>, Error> {
        let listing = self.list()?;
        let Some(base) = listing.base() else { return Ok(None) };
        let base_claim = base.position().claim;
        if base_claim >= own_claim {
            return Err(self.damage_error(base, "it is of a later claim than the last one in _claims"));
        }
        for number in base_claim + 1..own_claim {
            if let Some(later) = ownership::read_claim(&self.bucket, &self.namespace, number)?
                && later.journal.is_none()
            {
                return Ok(None);
            }
        }
        if let Some(later) = self.last_checkpointed_claim(&listing, own_claim)?
            && later > base_claim
        {
            return Err(self.damage_error(
                ObjectName::Entry(listing.last_position_of(later)),
                "the list before it is missing",
            ));
        }

        let (checkpoint, _) = self.get_decoded::<Checkpoint>(base)?;
        let has_wrong_number =
            matches!(base, ObjectName::Checkpoint(position) if position.number != checkpoint.number);
        if checkpoint.claim != base_claim || has_wrong_number {
            return Err(self.damage_error(base, "it says that it is another list"));
        }
        let mut end = listing.last_position_of(base_claim).max(checkpoint.position());
        // A clustered object store may omit the newest entries from a listing, so probe for them by name. A claim that
        // ended with a handover has no later entries.
        if base != ObjectName::Handover(base_claim) {
            while self.exists(ObjectName::Entry(end.next()))? {
                end = end.next();
            }
        }
        self.replay(checkpoint, end, heartbeat).map(Some)
    }

    /// Applies the entries after a checkpoint in order, up to and including `end`. Downloads them in parallel batches.
    fn replay(
        &self,
        checkpoint: Checkpoint,
        end: JournalPosition,
        heartbeat: &dyn Fn(),
    ) -> Result<LoadedJournal, Error> {
        let positions: Vec<JournalPosition> = (checkpoint.number + 1..=end.number)
            .map(|number| JournalPosition { claim: end.claim, number })
            .collect();
        let mut journal = LoadedJournal { end, image: checkpoint.image, cached_entries: BTreeMap::new() };
        let mut cache_bytes_left = CACHED_BYTES_MAX;
        for batch in positions.chunks(self.small_concurrency) {
            heartbeat();
            let entries = parallel_map(self.small_concurrency, batch, |position| {
                self.get_decoded::<Entry>(ObjectName::Entry(*position))
            })?;
            for (&position, (entry, bytes)) in batch.iter().zip(entries) {
                if entry.position() != position {
                    return Err(
                        self.damage_error(ObjectName::Entry(position), "it says that it is another entry")
                    );
                }
                for edit in entry.edits {
                    journal.image.apply(edit);
                }
                if bytes.len() <= cache_bytes_left {
                    cache_bytes_left -= bytes.len();
                    journal.cached_entries.insert(ObjectId { position, part: ObjectId::ENTRY_PART }, bytes);
                }
            }
        }
        Ok(journal)
    }

    /// Returns the last claim that wrote a checkpoint, even if that checkpoint has been lost: later entries record that
    /// it existed.
    pub(crate) fn last_checkpointed_claim(
        &self,
        listing: &Listing,
        own_claim: u64,
    ) -> Result<Option<u64>, Error> {
        let Some(base) = listing.base() else { return Ok(None) };
        let base_claim = base.position().claim;
        for claim in (base_claim + 1..own_claim).rev() {
            let last_entry = ObjectName::Entry(listing.last_position_of(claim));
            if !listing.0.contains(&last_entry) {
                continue;
            }
            let (entry, _) = self.get_decoded::<Entry>(last_entry)?;
            if entry.is_listed {
                return Ok(Some(claim));
            }
        }
        Ok(Some(base_claim))
    }

    /// Verifies the checksum of every extent (replicated byte range of a log's data file) that a restore into an empty
    /// directory would download.
    pub(crate) fn verify(&self, journal: &LoadedJournal, heartbeat: &(dyn Fn() + Sync)) -> Result<(), Error> {
        let mut extents_by_object: BTreeMap<ObjectId, Vec<Extent>> = BTreeMap::new();
        for log in journal.image.0.values().filter_map(|folder| folder.log.as_ref()) {
            for (number, file) in &log.files {
                if log.can_fetch_lazily(*number, file) {
                    continue;
                }
                for extent in &file.extents {
                    extents_by_object.entry(extent.source).or_default().push(*extent);
                }
            }
        }
        let objects: Vec<_> = extents_by_object.into_iter().collect();
        parallel_map(2 * self.large_concurrency, &objects, |(id, extents)| {
            heartbeat();
            let object = self.get_cached(journal, *id)?;
            for extent in extents {
                if extract_extent(*extent, &object).is_none() {
                    return Err(self.checksum_error(ObjectName::from_id(*id)));
                }
            }
            Ok(())
        })?;
        Ok(())
    }

    /// Downloads an object, and returns its decoded JSON together with all its bytes.
    fn get_decoded<T: DeserializeOwned>(&self, name: ObjectName) -> Result<(T, Bytes), Error> {
        let bytes = self.get(name)?;
        let value = decode_footer(&bytes).map_err(|reason| self.damage_error(name, &reason))?;
        Ok((value, bytes))
    }

    /// Deletes the objects that a checkpoint has made obsolete. The checkpoint must be committed: its writer has passed
    /// a fencing check after writing it.
    ///
    /// Objects after the checkpoint are never deleted. So a delayed delete request is harmless, even after a failover.
    pub(crate) fn delete_obsolete(&self, checkpoint: &Checkpoint) -> Result<(), Error> {
        let mut live: BTreeSet<ObjectName> =
            checkpoint.image.referenced_objects().into_iter().map(ObjectName::from_id).collect();
        live.insert(ObjectName::Checkpoint(checkpoint.position()));
        let is_obsolete =
            |name: &ObjectName| name.position() <= checkpoint.position() && !live.contains(name);
        for folder in [ObjectName::JOURNAL_FOLDER, ObjectName::PARTS_FOLDER] {
            let obsolete: Vec<ObjectName> = self.names_in(folder)?.into_iter().filter(is_obsolete).collect();
            parallel_map(self.small_concurrency, &obsolete, |name| {
                Ok(self.bucket.place().remove(&name.path(&self.namespace))?)
            })?;
        }
        Ok(())
    }
}
