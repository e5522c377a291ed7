//! Checks the journals of a store from outside, and accepts their gaps. An owner may be running.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use chunk_store::Store;
use sealer::Depth;

use crate::error::{Damage, Error};
use crate::journal::image::{Extent, ExtentState, JournalPosition, ObjectId};
use crate::journal::load::{LoadedJournal, catch_damage, load};
use crate::journal::object::{MAGIC, ObjectName, extract_extent};
use crate::journal::store::{JournalStore, Listing};
use crate::threads::parallel_map;

/// How many large objects are in memory at once.
const TRANSFERS: usize = 2;

/// How often a check starts over because a running owner has written a checkpoint meanwhile.
const ATTEMPTS_MAX: usize = 4;

/// Lost objects of a journal whose changes are unknown. No server restores the journal until they are accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JournalGaps {
    /// The namespace of the journal.
    pub namespace: String,
    /// The lost objects.
    pub objects: Vec<Damage>,
    end: JournalPosition,
}

/// Returns the missing and damaged objects of all journals in a store. With [`Depth::Footers`], the objects that only
/// hold records are not read.
///
/// # Errors
/// Store errors.
pub fn check_journals(store: &Store, depth: Depth) -> Result<Vec<Damage>, Error> {
    let mut problems = Vec::new();
    for store in journals(store)? {
        problems.extend(stable(&store, |listing, journal| check_journal(&store, listing, journal, depth))?);
    }
    Ok(problems)
}

/// Returns the gaps of all journals in a store that nobody has accepted yet.
///
/// # Errors
/// Store errors.
pub fn journal_gaps(store: &Store) -> Result<Vec<JournalGaps>, Error> {
    let mut all = Vec::new();
    for store in journals(store)? {
        all.extend(stable(&store, |_, journal| {
            let has_gaps = journal.ensure_no_gaps().is_err();
            let namespace = store.namespace().to_owned();
            let objects = journal.gaps.clone();
            Ok(Vec::from_iter(has_gaps.then(|| JournalGaps { namespace, objects, end: journal.end() })))
        })?);
    }
    Ok(all)
}

impl JournalGaps {
    /// Lets the next owner restore whatever is readable. Deletes nothing, and has no effect once the journal grows.
    ///
    /// # Errors
    /// Store errors.
    pub fn accept(&self, store: &Store) -> Result<(), Error> {
        let store = JournalStore::new(store, &self.namespace, TRANSFERS)?;
        store.put(ObjectName::AcceptedLoss(self.end), &Bytes::from_static(MAGIC))
    }
}

fn journals(store: &Store) -> Result<Vec<JournalStore>, Error> {
    let namespaces = store.place().folders(ObjectName::JOURNAL_FOLDER)?;
    namespaces.iter().map(|namespace| JournalStore::new(store, namespace, TRANSFERS)).collect()
}

/// Examines a journal. Findings count only if no checkpoint has deleted objects meanwhile.
fn stable<T>(
    store: &JournalStore,
    examine: impl Fn(&Listing, &LoadedJournal) -> Result<Vec<T>, Error>,
) -> Result<Vec<T>, Error> {
    for _ in 0..ATTEMPTS_MAX {
        let listing = store.list_with_parts()?;
        let next_claim = listing.claims().last().map_or(1, |last| last + 1);
        let Some(journal) = load(store, &listing, next_claim)? else { return Ok(Vec::new()) };
        let findings = examine(&listing, &journal)?;
        if findings.is_empty() || store.list()?.base() == listing.base() {
            return Ok(findings);
        }
    }
    Err(Error::unavailable(format!(
        "the journal of {} changes faster than it can be checked",
        store.namespace()
    )))
}

fn check_journal(
    store: &JournalStore,
    listing: &Listing,
    journal: &LoadedJournal,
    depth: Depth,
) -> Result<Vec<Damage>, Error> {
    let mut problems: BTreeMap<String, String> = BTreeMap::new();
    for Damage { name, what } in &journal.recovered {
        problems.insert(name.clone(), format!("{what}; another object has its changes"));
    }
    if store.claims.read(journal.last.claim)?.is_none() {
        let what = "it is missing or corrupt, so only the server that wrote it can start without --take-over";
        problems.insert(store.claims.path(journal.last.claim), what.to_owned());
    }

    let mut by_object: BTreeMap<ObjectId, Vec<(&str, Extent)>> = BTreeMap::new();
    for (folder, _, file) in journal.image.data_files() {
        for extent in file.extents.iter().filter(|extent| extent.state != ExtentState::GivenUp) {
            by_object.entry(extent.source).or_default().push((folder, *extent));
        }
    }
    let missing = store.missing(listing, by_object.keys().copied().map(ObjectName::from_id))?;
    let objects: Vec<_> = by_object.into_iter().collect();
    let findings = parallel_map(2 * store.large_concurrency, &objects, |(id, extents)| {
        let name = ObjectName::from_id(*id);
        let mut lost = extents.clone();
        let mut what = "it is missing";
        if !missing.contains(&name) {
            what = "it does not match its checksum";
            if depth == Depth::Footers {
                lost.retain(|(_, extent)| extent.state == ExtentState::Lost);
            } else if let Ok(object) = catch_damage(store.get(name))? {
                lost.retain(|(_, extent)| extract_extent(*extent, &object).is_none());
            }
        }
        let folders: BTreeSet<&str> = lost.iter().map(|(folder, _)| *folder).collect();
        let folders = Vec::from_iter(folders).join(", ");
        Ok((!lost.is_empty())
            .then(|| (name.path(store.namespace()), format!("{what}, and contained records of {folders}"))))
    })?;
    problems.extend(findings.into_iter().flatten());
    problems.extend(journal.gaps.iter().map(|gap| (gap.name.clone(), gap.what.clone())));
    Ok(problems.into_iter().map(|(name, what)| Damage { name, what }).collect())
}
