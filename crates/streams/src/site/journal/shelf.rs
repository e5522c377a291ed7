//! `JournalStore`: reads, writes and deletes the journal objects of one namespace. All methods block on the bucket.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use chunk_store::{Created, Store};
use serde::de::DeserializeOwned;

use crate::error::Error;
use crate::site::claim;
use crate::site::journal::image::{Extent, Image, JournalPosition, Source};
use crate::site::journal::object::{Entry, List, MAGIC, Name, bytes_of, decode, unpack};
use crate::threads::map_in;

/// A slower request is retried. The timeout has to be well below the failover timeout.
const ANSWER_MAX: Duration = Duration::from_secs(4);

/// A sanity limit for reads: Loghold writes no larger object.
const OBJECT_BYTES_MAX: u64 = 1 << 30;

/// How many bytes of replayed entries stay in memory, so that a restore need not download them again.
const KEPT_BYTES_MAX: usize = 32 << 20;

#[derive(Clone, Debug)]
pub(super) struct Shelf {
    pub(super) store: Store,
    pub(super) namespace: String,
    /// The concurrency limit for transfers of large objects.
    pub(super) large: usize,
    /// The concurrency limit for transfers of small objects.
    pub(super) small: usize,
}

/// The journal as its last owner left it: the last checkpoint with all later entries applied.
#[derive(Debug, Default)]
pub(super) struct Found {
    /// The position of the last entry.
    pub(super) end: JournalPosition,
    pub(super) image: Image,
    /// Entries that were downloaded for the replay, up to [`CACHED_BYTES_MAX`].
    pub(super) kept: BTreeMap<Source, Bytes>,
}

/// The names of all entries, checkpoints and handover objects.
#[derive(Debug)]
pub(super) struct Listing(BTreeSet<Name>);

impl Listing {
    /// Returns the newest checkpoint or handover object, where recovery starts. Recovery ignores earlier ones, and the
    /// entries of claims that have neither.
    pub(super) fn base(&self) -> Option<Name> {
        self.0
            .iter()
            .copied()
            .filter(|name| matches!(name, Name::List(_) | Name::Farewell(_)))
            .max_by_key(|name| name.place())
    }

    /// Returns the claim that wrote [`Listing::base`], or 0 if there is none.
    pub(super) fn base_claim(&self) -> u64 {
        self.base().map_or(0, |base| base.place().claim)
    }

    /// Returns the position of a claim's last entry. Its number is 0 if the claim has no entries.
    pub(super) fn last_of(&self, claim: u64) -> JournalPosition {
        self.0
            .iter()
            .filter(|name| !matches!(name, Name::Farewell(_)))
            .map(|name| name.place())
            .filter(|position| position.claim == claim)
            .max()
            .unwrap_or(JournalPosition { claim, number: 0 })
    }
}

impl Shelf {
    pub(super) fn new(store: &Store, namespace: &str, transfers: usize) -> Result<Shelf, Error> {
        Ok(Shelf {
            store: store.with_patience(ANSWER_MAX)?,
            namespace: namespace.to_owned(),
            large: transfers,
            small: (8 * transfers).max(1),
        })
    }

    /// Creates an object with a conditional write. Idempotent: succeeds if an earlier attempt has stored the same
    /// bytes.
    pub(super) fn put(&self, name: Name, bytes: &Bytes) -> Result<(), Error> {
        let path = name.path(&self.namespace);
        let objects = self.store.place();
        if objects.put_new(&path, bytes.clone())? == Created::Now {
            return Ok(());
        }
        match objects.get(&path, OBJECT_BYTES_MAX)? {
            Some(stored) if stored == *bytes => Ok(()),
            Some(_) => Err(self.damaged(name, "another writer has put it there")),
            None => Err(Error::Later(format!("the store has said that it has {path}, and does not have it"))),
        }
    }

    pub(super) fn has(&self, name: Name) -> Result<bool, Error> {
        Ok(self.store.place().get_part(&name.path(&self.namespace), 0..MAGIC.len() as u64)?.is_some())
    }

    pub(super) fn get(&self, name: Name) -> Result<Bytes, Error> {
        let object = self.store.place().get(&name.path(&self.namespace), OBJECT_BYTES_MAX)?;
        object.ok_or_else(|| self.damaged(name, "it is missing"))
    }

    /// Returns a whole object, from the loaded journal's cache if possible.
    pub(super) fn get_cached(&self, journal: &Found, id: Source) -> Result<Bytes, Error> {
        match journal.kept.get(&id) {
            Some(object) => Ok(object.clone()),
            None => self.get(Name::of(id)),
        }
    }

    /// Downloads one extent with a range request, decompresses it, and verifies its checksum.
    pub(super) fn get_extent(&self, extent: Extent) -> Result<Bytes, Error> {
        let name = Name::of(extent.source);
        let stored = self.store.place().get_part(&name.path(&self.namespace), extent.stored())?;
        let stored = stored.ok_or_else(|| self.damaged(name, "it is missing"))?;
        unpack(extent, stored).ok_or_else(|| self.mismatch(name))
    }

    pub(super) fn mismatch(&self, name: Name) -> Error {
        self.damaged(name, "it does not match its checksum")
    }

    fn damaged(&self, name: Name, reason: &str) -> Error {
        sealer::Error::damaged(name.path(&self.namespace), reason).into()
    }

    pub(super) fn list(&self) -> Result<Listing, Error> {
        self.names_in(Name::JOURNAL_FOLDER).map(Listing)
    }

    fn names_in(&self, folder: &str) -> Result<BTreeSet<Name>, Error> {
        let names = self.store.place().list(&format!("{folder}/{}", self.namespace), "")?;
        Ok(names.iter().filter_map(|name| Name::parse(name)).collect())
    }

    /// Loads the last checkpoint, and replays the entries after it. `own_claim` must be written already: fencing then
    /// guarantees that the previous owner commits nothing that this read misses.
    ///
    /// Returns `None` if there is no journal, or if a server without a journal has owned the namespace since.
    pub(super) fn read(&self, own_claim: u64, heartbeat: &dyn Fn()) -> Result<Option<Found>, Error> {
        let listing = self.list()?;
        let Some(base) = listing.base() else { return Ok(None) };
        let base_claim = base.place().claim;
        if base_claim >= own_claim {
            return Err(self.damaged(base, "it is of a later claim than the last one in _claims"));
        }
        for number in base_claim + 1..own_claim {
            if let Some(later) = claim::read(&self.store, &self.namespace, number)?
                && later.journal.is_none()
            {
                return Ok(None);
            }
        }
        if let Some(later) = self.last_listed(&listing, own_claim)?
            && later > base_claim
        {
            return Err(self.damaged(Name::Entry(listing.last_of(later)), "the list before it is missing"));
        }

        let (checkpoint, _) = self.decoded::<List>(base)?;
        let has_wrong_number = matches!(base, Name::List(position) if position.number != checkpoint.number);
        if checkpoint.claim != base_claim || has_wrong_number {
            return Err(self.damaged(base, "it says that it is another list"));
        }
        let mut end = listing.last_of(base_claim).max(checkpoint.position());
        // Listings of a clustered store may be stale, so probe for more entries. None can follow a handover.
        if base != Name::Farewell(base_claim) {
            while self.has(Name::Entry(end.next()))? {
                end = end.next();
            }
        }
        self.replay(checkpoint, end, heartbeat).map(Some)
    }

    /// Applies the entries after a checkpoint in order, up to and including `end`. Downloads them in parallel batches.
    fn replay(&self, checkpoint: List, end: JournalPosition, heartbeat: &dyn Fn()) -> Result<Found, Error> {
        let positions: Vec<JournalPosition> = (checkpoint.number + 1..=end.number)
            .map(|number| JournalPosition { claim: end.claim, number })
            .collect();
        let mut journal = Found { end, image: checkpoint.image, kept: BTreeMap::new() };
        let mut cache_bytes_left = KEPT_BYTES_MAX;
        for batch in positions.chunks(self.small) {
            heartbeat();
            let entries =
                map_in(self.small, batch, |position| self.decoded::<Entry>(Name::Entry(*position)))?;
            for (&position, (entry, bytes)) in batch.iter().zip(entries) {
                if entry.position() != position {
                    return Err(self.damaged(Name::Entry(position), "it says that it is another entry"));
                }
                for edit in entry.edits {
                    journal.image.apply(edit);
                }
                if bytes.len() <= cache_bytes_left {
                    cache_bytes_left -= bytes.len();
                    journal.kept.insert(Source { position, part: Source::ENTRY_PART }, bytes);
                }
            }
        }
        Ok(journal)
    }

    /// Returns the last claim that wrote a checkpoint, even if that checkpoint has been lost: later entries record that
    /// it existed.
    pub(super) fn last_listed(&self, listing: &Listing, own_claim: u64) -> Result<Option<u64>, Error> {
        let Some(base) = listing.base() else { return Ok(None) };
        let base_claim = base.place().claim;
        for claim in (base_claim + 1..own_claim).rev() {
            let last_entry = Name::Entry(listing.last_of(claim));
            if !listing.0.contains(&last_entry) {
                continue;
            }
            let (entry, _) = self.decoded::<Entry>(last_entry)?;
            if entry.is_listed {
                return Ok(Some(claim));
            }
        }
        Ok(Some(base_claim))
    }

    /// Verifies the checksum of every extent that a restore into an empty directory would download.
    pub(super) fn verify(&self, journal: &Found, heartbeat: &(dyn Fn() + Sync)) -> Result<(), Error> {
        let mut extents_by_object: BTreeMap<Source, Vec<Extent>> = BTreeMap::new();
        for log in journal.image.0.values().filter_map(|folder| folder.log.as_ref()) {
            for (number, file) in &log.files {
                if log.may_lack(*number, file) {
                    continue;
                }
                for extent in &file.extents {
                    extents_by_object.entry(extent.source).or_default().push(*extent);
                }
            }
        }
        let objects: Vec<_> = extents_by_object.into_iter().collect();
        map_in(2 * self.large, &objects, |(id, extents)| {
            heartbeat();
            let object = self.get_cached(journal, *id)?;
            for extent in extents {
                if bytes_of(*extent, &object).is_none() {
                    return Err(self.mismatch(Name::of(*id)));
                }
            }
            Ok(())
        })?;
        Ok(())
    }

    /// Downloads an object, and returns its decoded JSON together with all its bytes.
    fn decoded<T: DeserializeOwned>(&self, name: Name) -> Result<(T, Bytes), Error> {
        let bytes = self.get(name)?;
        let value = decode(&bytes).map_err(|reason| self.damaged(name, &reason))?;
        Ok((value, bytes))
    }

    /// Deletes the objects that a checkpoint has made obsolete. The checkpoint must be committed: its writer has passed
    /// a fencing check after writing it.
    ///
    /// Objects after the checkpoint are never deleted. So a delayed delete request is harmless, even after a failover.
    pub(super) fn sweep(&self, checkpoint: &List) -> Result<(), Error> {
        let mut live: BTreeSet<Name> = checkpoint.image.sources().into_iter().map(Name::of).collect();
        live.insert(Name::List(checkpoint.position()));
        let is_obsolete = |name: &Name| name.place() <= checkpoint.position() && !live.contains(name);
        for folder in [Name::JOURNAL_FOLDER, Name::PARTS_FOLDER] {
            let obsolete: Vec<Name> = self.names_in(folder)?.into_iter().filter(is_obsolete).collect();
            map_in(self.small, &obsolete, |name| {
                Ok(self.store.place().remove(&name.path(&self.namespace))?)
            })?;
        }
        Ok(())
    }
}
