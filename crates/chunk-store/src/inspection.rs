//! Checks and repairs a store's manifest chain, for an operator.
//!
//! [`inspect`] reads every manifest, and reports all problems, whereas a normal reader stops at the first. [`repair`]
//! fixes the one kind of damage that earlier releases could cause: the manifest of a compaction that lost a race.

use std::collections::{BTreeSet, HashSet};

use crate::chain::ManifestChain;
use crate::entry::Entry;
use crate::epoch::EPOCHS;
use crate::error::Error;
use crate::manifest::{MANIFEST_BYTES_MAX, MANIFESTS, Manifest, manifest_name, sequence_of};
use crate::origin::Origin;
use crate::place::Created;
use crate::salvage::Salvage;
use crate::store::Store;
use crate::timeline_note::TimelineNote;

/// An object of a store that is missing or corrupt.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Problem {
    /// The name of the object.
    pub name: String,
    /// What is wrong with it.
    pub what: String,
}

/// The problems that were found so far, at most one for each object.
#[derive(Debug, Default)]
pub struct Problems {
    found: Vec<Problem>,
    names: HashSet<String>,
}

impl Problems {
    /// Records an [`Error::Damaged`] as a problem, and returns `None` for it.
    ///
    /// # Errors
    /// Every other error, because it says nothing about what the store contains.
    pub fn note<T>(&mut self, result: Result<T, Error>) -> Result<Option<T>, Error> {
        match result {
            Err(Error::Damaged { name, what }) => {
                if self.names.insert(name.clone()) {
                    self.found.push(Problem { name, what });
                }
                Ok(None)
            }
            other => other.map(Some),
        }
    }

    /// Returns the problems in the order in which they were found.
    pub fn into_vec(self) -> Vec<Problem> {
        self.found
    }

    /// Keeps only the problems of the objects whose names `should_keep` accepts.
    pub fn retain(&mut self, should_keep: impl Fn(&str) -> bool) {
        self.found.retain(|problem| should_keep(&problem.name));
    }

    fn add(&mut self, name: String, what: String) {
        drop(self.note::<()>(Err(Error::damaged(name, what))));
    }
}

/// The contents of a store's manifests, as far as they are readable.
#[derive(Debug)]
pub struct Inspection {
    /// The manifests up to the first one that is missing or invalid.
    pub chain: ManifestChain,
    /// How many manifests the store should have.
    pub manifests: u64,
    /// The chunks that no manifest replaces, also those after a break in the chain.
    pub chunks: Vec<Manifest>,
}

/// Reads every manifest from its own object, and not from a checkpoint. Continues after each problem.
///
/// # Errors
/// [`Error::Store`].
pub fn inspect(store: &Store, problems: &mut Problems) -> Result<Inspection, Error> {
    // The listing comes first, so that the chain has all listed manifests even while a sealer adds some.
    let names = store.place().list(MANIFESTS, "")?;
    let mut chain = ManifestChain::of(store);
    let refreshed = chain.refresh_whole();
    if matches!(&refreshed, Err(Error::Damaged { name, .. }) if name.starts_with(EPOCHS)) {
        // An epoch's object is damaged. Without it, every manifest that garbage collection has deleted would be
        // reported as lost. So the manifests are not checked, and the chunks come from what is still readable.
        problems.note(refreshed)?;
        let salvage = problems.note(Salvage::of(store))?.unwrap_or_default();
        let manifests = names.iter().filter_map(|name| sequence_of(name)).max().unwrap_or(0);
        return Ok(Inspection { chain, manifests, chunks: salvage.chunks().cloned().collect() });
    }

    let first_unread = chain.next_sequence();
    // The manifests before the current epoch may have been deleted.
    let first_required = chain.mark().max(1);
    let listed_numbers =
        names.iter().filter_map(|name| sequence_of(name)).filter(|number| *number >= first_required);
    let numbers: BTreeSet<u64> = listed_numbers.chain(first_required..first_unread).collect();

    let mut chunks_after_break = Vec::new();
    let mut previous_number = first_required - 1;
    for number in numbers {
        if number > previous_number + 1 {
            let more = number - previous_number - 2;
            let more = if more > 0 { format!(", and so are the {more} after it") } else { String::new() };
            problems.add(manifest_name(previous_number + 1), format!("it is missing{more}"));
        }
        previous_number = number;

        let name = manifest_name(number);
        let stored = store.place().get(&name, MANIFEST_BYTES_MAX);
        let stored = stored.and_then(|bytes| bytes.map(|bytes| Entry::decode(&name, &bytes)).transpose());
        // The outer `Option` is `None` for a corrupt manifest, which `note` records. The inner one is `None` for a
        // missing one.
        match (problems.note(stored)?, chain.numbered(number)) {
            (Some(None), _) => problems.add(name, "it is missing".to_owned()),
            (Some(Some(stored)), _) if stored.sequence() != number => {
                problems.add(name, format!("it identifies itself as manifest {}", stored.sequence()));
            }
            (Some(Some(Entry::Chunk(stored, _))), Some(in_chain)) if *stored != *in_chain => {
                problems.add(
                    name,
                    "it differs from its copy in checkpoints/, so one of the two is corrupt".to_owned(),
                );
            }
            (Some(Some(Entry::Chunk(stored, _))), None) if number > first_unread => {
                chunks_after_break.push(*stored);
            }
            _ => {}
        }
    }

    // If the chain itself is intact, the files in `timelines/` may still show that its newest manifests are lost.
    if problems.note(refreshed)?.is_some() {
        problems.note(Origin::of(&mut chain).and_then(|origin| origin.ensure_complete()))?;
        if let Some(head) = chain.head() {
            problems.note(TimelineNote::ensure_intact(store, head))?;
        }
    }

    let replaced_ids: HashSet<&String> =
        chunks_after_break.iter().flat_map(|chunk| &chunk.replaces).collect();
    let chunks = chain
        .live()
        .into_iter()
        .chain(&chunks_after_break)
        .filter(|chunk| !replaced_ids.contains(&chunk.chunk));
    let chunks = chunks.cloned().collect();
    Ok(Inspection { manifests: previous_number.max(chain.next_sequence() - 1), chain, chunks })
}

/// What to do about an unfinished repair of another process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnfinishedRepair {
    /// Fail, because the other process may still be running.
    Refuse,
    /// Finish it. The operator has made sure that the other process has ended.
    Finish,
}

/// Repairs a store whose last manifest is a compaction of chunks that another compaction had replaced. Earlier
/// versions wrote such a manifest when they lost a race. No reader accepts it, so nothing depends on it.
///
/// The manifest is moved to `set-aside/`, and its new name is returned. Returns `None` if the chain is intact.
///
/// # Errors
/// [`Error::Damaged`] for any other damage, which is left as it is; [`Error::Store`].
pub fn repair(store: &Store, unfinished: UnfinishedRepair) -> Result<Option<String>, Error> {
    let mut chain = ManifestChain::of(store);
    let damage = match chain.refresh() {
        Err(damage @ Error::Damaged { .. }) => damage,
        intact => return intact.map(|()| None),
    };

    let sequence = chain.next_sequence();
    let lost_race =
        store.manifest(sequence)?.filter(|manifest| chain.state.is_lost_compaction_race(manifest));
    let later_names = store.place().list(MANIFESTS, &format!("{sequence:020}.json"))?;
    let is_last = !later_names.iter().any(|name| sequence_of(name).is_some());
    let Some(manifest) = lost_race.filter(|_| is_last) else { return Err(damage) };

    let name = manifest_name(sequence);
    let bytes = manifest.encode();
    let aside = format!("set-aside/{sequence:020}-{}.json", manifest.digest());
    // Only one repair may delete the manifest. A second one could delete a new manifest with the same number.
    if store.place().put_new(&aside, bytes.clone().into())? == Created::Before
        && unfinished == UnfinishedRepair::Refuse
    {
        let what = format!("{aside} shows that another repair is running, or was interrupted");
        return Err(Error::Store { what, is_transient: true });
    }
    if store.place().get(&name, MANIFEST_BYTES_MAX)?.is_some_and(|stored| stored == bytes) {
        store.place().remove(&name)?;
    }
    Ok(Some(aside))
}
