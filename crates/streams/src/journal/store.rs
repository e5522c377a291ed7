//! `JournalStore`: reads, writes and deletes the journal objects of one namespace. All methods block on the bucket.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use chunk_store::{Created, Place, Store};
use versioned::DecodeError;

use crate::error::Error;
use crate::journal::image::{Extent, JournalPosition};
use crate::journal::object::{Checkpoint, Entry, MAGIC, ObjectName, decode_extent};
use crate::metadata::claim::Claims;
use crate::threads::parallel_map;

/// A bucket request that makes no progress for this long is retried. It has to be well below the failover timeout, so
/// that one hung request does not make a standby take over.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// A sanity limit for reads: Loghold writes no larger object.
const OBJECT_BYTES_MAX: u64 = 1 << 30;

#[derive(Clone, Debug)]
pub(crate) struct JournalStore {
    /// The namespace's claims, and the client with the journal's short timeout.
    pub(crate) claims: Claims,
    /// The concurrency limit for transfers of large objects.
    pub(crate) large_concurrency: usize,
    /// The concurrency limit for transfers of small objects.
    pub(crate) small_concurrency: usize,
    requests_in_flight: Arc<AtomicUsize>,
}

/// The names of a journal's objects in the bucket.
#[derive(Debug, Default)]
pub(crate) struct Listing(BTreeSet<ObjectName>);

impl Listing {
    pub(crate) fn contains(&self, name: ObjectName) -> bool {
        self.0.contains(&name)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = ObjectName> {
        self.0.iter().copied()
    }

    /// Returns the objects from which recovery can start, newest first: checkpoints, their copies, and handovers.
    pub(crate) fn bases(&self) -> impl Iterator<Item = ObjectName> {
        let mut bases: Vec<ObjectName> = self.names().filter(|name| name.is_base()).collect();
        bases.sort_by_key(|name| Reverse(name.position()));
        bases.into_iter()
    }

    /// Returns the newest of the [`Listing::bases`]. Recovery ignores the entries of later claims.
    pub(crate) fn base(&self) -> Option<ObjectName> {
        self.bases().next()
    }

    /// Returns the claim that wrote [`Listing::base`], or 0 if there is none.
    pub(crate) fn base_claim(&self) -> u64 {
        self.base().map_or(0, |base| base.position().claim)
    }

    pub(crate) fn claims(&self) -> BTreeSet<u64> {
        self.names().map(|name| name.position().claim).collect()
    }

    /// Returns the position of the last journal entry written under `claim`. The position's entry number is 0 if there
    /// is none.
    pub(crate) fn last_position_of(&self, claim: u64) -> JournalPosition {
        self.names()
            .filter(|name| !matches!(name, ObjectName::Handover(_) | ObjectName::Part(_)))
            .map(ObjectName::position)
            .filter(|position| position.claim == claim)
            .max()
            .unwrap_or(JournalPosition { claim, number: 0 })
    }

    pub(crate) fn first_entry_of(&self, claim: u64) -> Option<u64> {
        self.names().find_map(|name| match name {
            ObjectName::Entry(position) if position.claim == claim => Some(position.number),
            _ => None,
        })
    }
}

impl JournalStore {
    pub(crate) fn new(store: &Store, namespace: &str, transfers: usize) -> Result<JournalStore, Error> {
        Ok(JournalStore {
            claims: Claims::new(&store.with_patience(REQUEST_TIMEOUT)?, namespace),
            large_concurrency: transfers,
            small_concurrency: (8 * transfers).max(1),
            requests_in_flight: Arc::default(),
        })
    }

    pub(crate) fn namespace(&self) -> &str {
        &self.claims.namespace
    }

    /// Returns whether a request is in flight. The client ends a request that makes no progress. Does not block.
    pub(super) fn is_busy(&self) -> bool {
        self.requests_in_flight.load(Ordering::Relaxed) > 0
    }

    fn request<T>(&self, send: impl FnOnce(&dyn Place) -> Result<T, sealer::Error>) -> Result<T, Error> {
        self.requests_in_flight.fetch_add(1, Ordering::Relaxed);
        let result = send(self.claims.store.place());
        self.requests_in_flight.fetch_sub(1, Ordering::Relaxed);
        Ok(result?)
    }

    /// Creates an object with a conditional write. Idempotent: succeeds if an earlier attempt has stored the same
    /// bytes.
    pub(crate) fn put(&self, name: ObjectName, bytes: &Bytes) -> Result<(), Error> {
        let path = name.path(self.namespace());
        if self.request(|objects| objects.put_new(&path, bytes.clone()))? == Created::Now {
            return Ok(());
        }
        match self.request(|objects| objects.get(&path, OBJECT_BYTES_MAX))? {
            Some(stored) if stored == *bytes => Ok(()),
            Some(_) => Err(self.damage_error(name, "another writer created it")),
            None => {
                Err(Error::unavailable(format!("the store reported that {path} exists, but it is missing")))
            }
        }
    }

    /// Writes a checkpoint and its copy. Without a checkpoint no stream can be restored, so it is stored twice.
    pub(super) fn put_checkpoint(&self, checkpoint: &Checkpoint) -> Result<(), Error> {
        let bytes = checkpoint.encode();
        let names = ObjectName::of_checkpoint(checkpoint.position());
        parallel_map(self.small_concurrency, &names, |name| self.put(*name, &bytes))?;
        Ok(())
    }

    pub(crate) fn exists(&self, name: ObjectName) -> Result<bool, Error> {
        let path = name.path(self.namespace());
        match self.request(|objects| objects.get_part(&path, 0..MAGIC.len() as u64)) {
            Ok(bytes) => Ok(bytes.is_some()),
            // The object is truncated.
            Err(Error::Tables(sealer::Error::Damaged { .. })) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Returns those of `names` that the bucket lacks. A listing may lag, so each one is confirmed by a request.
    pub(super) fn missing(
        &self,
        listing: &Listing,
        names: impl IntoIterator<Item = ObjectName>,
    ) -> Result<BTreeSet<ObjectName>, Error> {
        let unlisted: Vec<ObjectName> = names.into_iter().filter(|name| !listing.contains(*name)).collect();
        let missing = parallel_map(self.small_concurrency, &unlisted, |name| {
            Ok((!self.exists(*name)?).then_some(*name))
        })?;
        Ok(missing.into_iter().flatten().collect())
    }

    pub(super) fn get(&self, name: ObjectName) -> Result<Bytes, Error> {
        let object = self.request(|objects| objects.get(&name.path(self.namespace()), OBJECT_BYTES_MAX))?;
        object.ok_or_else(|| self.damage_error(name, "it is missing"))
    }

    /// Downloads an entry, and returns it together with all bytes of its object.
    pub(super) fn get_entry(&self, position: JournalPosition) -> Result<(Entry, Bytes), Error> {
        let name = ObjectName::Entry(position);
        let bytes = self.get(name)?;
        let entry = Entry::decode(&bytes).map_err(|error| self.decode_error(name, error))?;
        if entry.position() != position {
            return Err(self.damage_error(name, "it identifies itself as a different entry"));
        }
        Ok((entry, bytes))
    }

    /// Downloads a checkpoint, its copy, or a handover.
    pub(super) fn get_checkpoint(&self, name: ObjectName) -> Result<Checkpoint, Error> {
        let checkpoint =
            Checkpoint::decode(&self.get(name)?).map_err(|error| self.decode_error(name, error))?;
        if name != ObjectName::Handover(checkpoint.claim) && name.position() != checkpoint.position() {
            return Err(self.damage_error(name, "it identifies itself as a different checkpoint"));
        }
        Ok(checkpoint)
    }

    /// Downloads one extent (a byte range of a log's data file, stored inside a journal object) with a range request,
    /// decompresses it, and verifies its checksum.
    pub(super) fn get_extent(&self, extent: Extent) -> Result<Bytes, Error> {
        let name = ObjectName::from_id(extent.source);
        let path = name.path(self.namespace());
        let stored = self.request(|objects| objects.get_part(&path, extent.range_in_object()))?;
        let stored = stored.ok_or_else(|| self.damage_error(name, "it is missing"))?;
        decode_extent(extent, stored).ok_or_else(|| self.damage_error(name, "it does not match its checksum"))
    }

    fn decode_error(&self, name: ObjectName, error: DecodeError) -> Error {
        sealer::Error::undecodable(name.path(self.namespace()), error).into()
    }

    fn damage_error(&self, name: ObjectName, reason: &str) -> Error {
        sealer::Error::damaged(name.path(self.namespace()), reason).into()
    }

    /// Lists everything but the parts, which may be many.
    pub(crate) fn list(&self) -> Result<Listing, Error> {
        self.list_folders(&[ObjectName::JOURNAL_FOLDER])
    }

    pub(super) fn list_with_parts(&self) -> Result<Listing, Error> {
        self.list_folders(&[ObjectName::JOURNAL_FOLDER, ObjectName::PARTS_FOLDER])
    }

    fn list_folders(&self, folders: &[&str]) -> Result<Listing, Error> {
        let names = parallel_map(self.small_concurrency, folders, |folder| {
            self.request(|objects| objects.list(&format!("{folder}/{}", self.namespace()), ""))
        })?;
        Ok(Listing(names.iter().flatten().filter_map(|name| ObjectName::parse(name)).collect()))
    }

    pub(super) fn delete(&self, names: &[ObjectName]) -> Result<(), Error> {
        parallel_map(self.small_concurrency, names, |name| {
            self.request(|objects| objects.remove(&name.path(self.namespace())))
        })?;
        Ok(())
    }
}
