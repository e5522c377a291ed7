//! `Shelf`: the objects of one namespace's journal in the bucket. Its methods wait for the bucket.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use chunk_store::{Created, Store};
use serde::de::DeserializeOwned;

use crate::error::Error;
use crate::site::claim;
use crate::site::journal::image::{Extent, Image, Source};
use crate::site::journal::object::{Entry, List, MAGIC, Name, bytes_of, decode, unpack};
use crate::threads::map_in;

/// A request that takes longer is sent again. It has to be well below the silence after which a standby takes over.
const ANSWER_MAX: Duration = Duration::from_secs(4);

/// A longer object is none of ours.
const OBJECT_BYTES_MAX: u64 = 1 << 30;

/// So many bytes of the entries that a start has read stay in memory, so that it need not fetch them again.
const KEPT_BYTES_MAX: usize = 32 << 20;

#[derive(Clone, Debug)]
pub(super) struct Shelf {
    pub(super) store: Store,
    pub(super) namespace: String,
    /// How many large objects may be under way at a time, and how many small ones.
    pub(super) large: usize,
    pub(super) small: usize,
}

/// The journal as its last owner has left it.
#[derive(Debug, Default)]
pub(super) struct Found {
    /// The number of that owner's claim, and that of its last entry.
    pub(super) end: (u64, u64),
    pub(super) image: Image,
    pub(super) kept: BTreeMap<Source, Bytes>,
}

/// The names of the entries, lists and farewells.
#[derive(Debug)]
pub(super) struct Listing(BTreeSet<Name>);

impl Listing {
    /// Returns the newest list or farewell. Earlier ones, and entries of a claim without one, do not count.
    pub(super) fn base(&self) -> Option<Name> {
        self.0
            .iter()
            .copied()
            .filter(|name| matches!(name, Name::List(..) | Name::Farewell(_)))
            .max_by_key(|name| name.place())
    }

    /// Returns the number of the last entry of a claim, or 0.
    pub(super) fn last_of(&self, claim: u64) -> u64 {
        let places = self.0.iter().filter(|name| !matches!(name, Name::Farewell(_))).map(|name| name.place());
        places.filter(|place| place.0 == claim).map(|place| place.1).max().unwrap_or(0)
    }
}

impl Shelf {
    pub(super) fn new(store: &Store, namespace: &str, transfers: usize) -> Result<Shelf, Error> {
        let (store, namespace) = (store.with_patience(ANSWER_MAX)?, namespace.to_owned());
        Ok(Shelf { store, namespace, large: transfers, small: (8 * transfers).max(1) })
    }

    /// Writes an object. It may be repeated with the same bytes, because an earlier try may have arrived.
    pub(super) fn put(&self, name: Name, bytes: &Bytes) -> Result<(), Error> {
        let (path, place) = (name.path(&self.namespace), self.store.place());
        if place.put_new(&path, bytes.clone())? == Created::Now {
            return Ok(());
        }
        match place.get(&path, OBJECT_BYTES_MAX)? {
            Some(stored) if stored == *bytes => Ok(()),
            Some(_) => Err(self.damaged(name, "another writer has put it there")),
            None => Err(Error::Later(format!("the store has said that it has {path}, and does not have it"))),
        }
    }

    pub(super) fn has(&self, name: Name) -> Result<bool, Error> {
        Ok(self.store.place().get_part(&name.path(&self.namespace), 0..MAGIC.len() as u64)?.is_some())
    }

    pub(super) fn get(&self, name: Name) -> Result<Bytes, Error> {
        let found = self.store.place().get(&name.path(&self.namespace), OBJECT_BYTES_MAX)?;
        found.ok_or_else(|| self.damaged(name, "it is missing"))
    }

    pub(super) fn get_extent(&self, extent: Extent) -> Result<Bytes, Error> {
        let name = Name::of(extent.source);
        let found = self.store.place().get_part(&name.path(&self.namespace), extent.stored())?;
        let stored = found.ok_or_else(|| self.damaged(name, "it is missing"))?;
        unpack(extent, stored).ok_or_else(|| self.mismatch(name))
    }

    pub(super) fn mismatch(&self, name: Name) -> Error {
        self.damaged(name, "it does not match its checksum")
    }

    fn damaged(&self, name: Name, why: &str) -> Error {
        sealer::Error::damaged(name.path(&self.namespace), why).into()
    }

    pub(super) fn list(&self) -> Result<Listing, Error> {
        self.names_in(Name::FOLDERS[0]).map(Listing)
    }

    fn names_in(&self, folder: &str) -> Result<BTreeSet<Name>, Error> {
        let names = self.store.place().list(&format!("{folder}/{}", self.namespace), "")?;
        Ok(names.iter().filter_map(|name| Name::parse(name)).collect())
    }

    /// Reads the journal for the owner of a claim, which is written, so that nothing can be acknowledged after this read.
    /// `None` if there is none, or if a program without a journal has had the namespace since. `pulse` is called now and then.
    pub(super) fn read(&self, own: u64, pulse: &dyn Fn()) -> Result<Option<Found>, Error> {
        let listing = self.list()?;
        let Some(base) = listing.base() else { return Ok(None) };
        let claim = base.place().0;
        if claim >= own {
            return Err(self.damaged(base, "it is of a later claim than the last one in _claims"));
        }
        for later in claim + 1..own {
            if claim::read(&self.store, &self.namespace, later)?.is_some_and(|later| later.journal.is_none())
            {
                return Ok(None);
            }
        }
        if let Some(later) = self.last_listed(&listing, own)?.filter(|later| *later > claim) {
            return Err(
                self.damaged(Name::Entry(later, listing.last_of(later)), "the list before it is missing")
            );
        }
        let (list, _): (List, _) = self.decoded(base)?;
        if list.claim != claim || base == Name::List(claim, base.place().1) && list.number != base.place().1 {
            return Err(self.damaged(base, "it says that it is another list"));
        }
        let mut end = listing.last_of(claim).max(list.number);
        // A list of a cluster may lag behind its objects.
        while base != Name::Farewell(claim) && self.has(Name::Entry(claim, end + 1))? {
            end += 1;
        }
        let (mut found, mut room) =
            (Found { end: (claim, end), image: list.image, kept: BTreeMap::new() }, KEPT_BYTES_MAX);
        for numbers in (list.number + 1..=end).collect::<Vec<_>>().chunks(self.small) {
            pulse();
            let entries =
                map_in(self.small, numbers, |number| self.decoded::<Entry>(Name::Entry(claim, *number)))?;
            for (number, (entry, bytes)) in numbers.iter().zip(entries) {
                if (entry.claim, entry.number) != (claim, *number) {
                    return Err(self.damaged(Name::Entry(claim, *number), "it says that it is another entry"));
                }
                entry.edits.into_iter().for_each(|edit| found.image.apply(edit));
                if let Some(less) = room.checked_sub(bytes.len()) {
                    room = less;
                    found.kept.insert(Source(claim, *number, 0), bytes);
                }
            }
        }
        Ok(Some(found))
    }

    /// Returns the last claim that has put a list, whether or not that is still there.
    pub(super) fn last_listed(&self, listing: &Listing, own: u64) -> Result<Option<u64>, Error> {
        let Some(first) = listing.base().map(|base| base.place().0) else { return Ok(None) };
        for claim in (first + 1..own)
            .rev()
            .filter(|claim| listing.0.contains(&Name::Entry(*claim, listing.last_of(*claim))))
        {
            if self.decoded::<Entry>(Name::Entry(claim, listing.last_of(claim)))?.0.is_listed {
                return Ok(Some(claim));
            }
        }
        Ok(Some(first))
    }

    /// Fails if an empty directory could not begin with this journal.
    pub(super) fn verify(&self, found: &Found, pulse: &(dyn Fn() + Sync)) -> Result<(), Error> {
        let mut needed: BTreeMap<Source, Vec<Extent>> = BTreeMap::new();
        for log in found.image.0.values().filter_map(|folder| folder.log.as_ref()) {
            let files = log.files.iter().filter(|(number, file)| !log.may_lack(**number, file));
            files
                .flat_map(|(_, file)| &file.extents)
                .for_each(|extent| needed.entry(extent.source).or_default().push(*extent));
        }
        let verify = |(source, extents): &(Source, Vec<Extent>)| {
            pulse();
            let name = Name::of(*source);
            let object = found.kept.get(source).cloned().map_or_else(|| self.get(name), Ok)?;
            extents.iter().try_for_each(|extent| {
                bytes_of(*extent, &object).map(drop).ok_or_else(|| self.mismatch(name))
            })
        };
        map_in(2 * self.large, &needed.into_iter().collect::<Vec<_>>(), verify).map(drop)
    }

    fn decoded<T: DeserializeOwned>(&self, name: Name) -> Result<(T, Bytes), Error> {
        let bytes = self.get(name)?;
        Ok((decode(&bytes).map_err(|why| self.damaged(name, &why))?, bytes))
    }

    /// Removes all that a list has outlived. The list must count: its owner has found no later claim after it was written.
    ///
    /// Later objects stay. So a request that arrives late, even after a take-over, removes nothing that anybody needs.
    pub(super) fn sweep(&self, list: &List) -> Result<(), Error> {
        let mut kept: BTreeSet<Name> = list.image.sources().into_iter().map(Name::of).collect();
        kept.insert(Name::List(list.claim, list.number));
        for folder in Name::FOLDERS {
            let is_dead = |name: &Name| name.place() <= (list.claim, list.number) && !kept.contains(name);
            let dead: Vec<Name> = self.names_in(folder)?.into_iter().filter(is_dead).collect();
            map_in(self.small, &dead, |name| Ok(self.store.place().remove(&name.path(&self.namespace))?))?;
        }
        Ok(())
    }
}
