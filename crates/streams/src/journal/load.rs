//! Loads a journal: finds its newest checkpoint, and replays the entries after it.
//!
//! No single object is essential. Each checkpoint has a copy, and each entry repeats the edits of its predecessor. If
//! more is lost, the changes in a *gap* are unknown, and the result is only what could be salvaged.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::error::{Damage, Error};
use crate::journal::image::{Edit, Image, JournalPosition, ObjectId};
use crate::journal::lineage::{Lineage, Point};
use crate::journal::object::{Checkpoint, Entry, ObjectName};
use crate::journal::store::{JournalStore, Listing};
use crate::metadata::claim::Claim;
use crate::threads::parallel_map;

/// How many bytes of downloaded journal entries stay in memory after the journal is loaded, so that restoring the logs
/// need not download them again.
const CACHED_BYTES_MAX: usize = 32 << 20;

/// The journal as its last owner left it.
#[derive(Debug)]
pub(crate) struct LoadedJournal {
    pub(super) image: Image,
    /// The newest entry, whether or not it is readable.
    pub(super) last: Point,
    /// The entries whose changes `image` has. It ends before the first gap.
    pub(super) lineage: Lineage,
    /// Whether the journal's last writer recorded no lineage.
    pub(super) predates_lineage: bool,
    /// Lost objects whose changes are unknown, so they may concern any stream.
    pub(super) gaps: Vec<Damage>,
    /// Lost objects whose changes another object has too.
    pub(super) recovered: Vec<Damage>,
    /// Whether an operator has accepted the gaps.
    pub(super) is_loss_accepted: bool,
    /// Entries that were downloaded for the replay, up to [`CACHED_BYTES_MAX`].
    pub(super) cached_entries: BTreeMap<ObjectId, Bytes>,
}

/// The state of a replay.
struct Replay<'a> {
    store: &'a JournalStore,
    journal: LoadedJournal,
    /// The unreadable entries since the last readable one.
    unreadable: Vec<(JournalPosition, Damage)>,
    /// The last object whose changes are unknown.
    last_gap: Option<JournalPosition>,
    cache_bytes_left: usize,
}

/// Returns the id of a claim. A lost claim gets an id that only the same lost claim has.
pub(super) fn owner_id(number: u64, claim: Option<&Claim>) -> String {
    claim.map_or_else(|| format!("claim {number}"), |claim| claim.owner.clone())
}

/// Separates damage from the errors that a retry may fix.
pub(super) fn catch_damage<T>(result: Result<T, Error>) -> Result<Result<T, Damage>, Error> {
    match result {
        Ok(value) => Ok(Ok(value)),
        Err(Error::Tables(sealer::Error::Damaged { name, what })) => Ok(Err(Damage { name, what })),
        Err(error) => Err(error),
    }
}

/// Loads the journal that the claims below `own_claim` have written. If the caller has written `own_claim`, fencing
/// guarantees that the previous owner commits nothing that this read misses.
///
/// Returns `None` if there is no journal, or if a server without a journal has owned the namespace since.
pub(super) fn load(
    store: &JournalStore,
    listing: &Listing,
    own_claim: u64,
) -> Result<Option<LoadedJournal>, Error> {
    let mut unreadable_bases = Vec::new();
    let base = read_base(store, listing, &mut unreadable_bases)?;
    let base_claim = base.as_ref().map_or(0, |(_, checkpoint)| checkpoint.claim);
    let later_claims = claims_with_lost_checkpoint(store, listing, base_claim + 1..own_claim)?;
    let last_claim = later_claims.last().copied().unwrap_or(base_claim);
    if last_claim == 0 {
        return Ok(None);
    }
    for number in last_claim + 1..own_claim {
        if store.claims.read(number)?.is_some_and(|later| later.journal.is_none()) {
            return Ok(None);
        }
    }

    let mut replay = Replay::new(store, base.as_ref().map(|(_, checkpoint)| checkpoint))?;
    replay.journal.recovered = unreadable_bases;
    if let Some((name, checkpoint)) = base {
        let first = checkpoint.number + 1;
        replay.journal.image = checkpoint.image;
        // A claim that ended with a handover has no later entries.
        if !matches!(name, ObjectName::Handover(_)) {
            replay.apply_entries(listing, base_claim, first)?;
        }
    }
    for claim in later_claims {
        let position = listing.last_position_of(claim);
        let name = ObjectName::Entry(position).path(store.namespace());
        let what = "the checkpoint before it is missing or corrupt".to_owned();
        let first = listing.first_entry_of(claim).unwrap_or(position.number + 1);
        replay.add_gap(JournalPosition { claim, number: first.saturating_sub(1) }, Damage { name, what });
        replay.journal.last = Point::new(position, &owner_id(claim, store.claims.read(claim)?.as_ref()));
        replay.apply_entries(listing, claim, first)?;
    }
    let mut journal = replay.journal;
    journal.is_loss_accepted = listing.contains(ObjectName::AcceptedLoss(journal.end()));
    Ok(Some(journal))
}

/// Returns the newest readable checkpoint or handover. The newer ones are added to `unreadable`.
pub(crate) fn read_base(
    store: &JournalStore,
    listing: &Listing,
    unreadable: &mut Vec<Damage>,
) -> Result<Option<(ObjectName, Checkpoint)>, Error> {
    for name in listing.bases() {
        match catch_damage(store.get_checkpoint(name))? {
            Ok(checkpoint) => return Ok(Some((name, checkpoint))),
            Err(damage) => unreadable.push(damage),
        }
    }
    Ok(None)
}

/// Returns the lineage of a checkpoint.
pub(super) fn lineage_of(store: &JournalStore, checkpoint: &Checkpoint) -> Result<Lineage, Error> {
    if let Some(lineage) = &checkpoint.lineage {
        return Ok(lineage.clone());
    }
    let id = owner_id(checkpoint.claim, store.claims.read(checkpoint.claim)?.as_ref());
    Ok(Lineage::unrecorded(Point::new(checkpoint.position(), &id)))
}

/// Returns those of `claims` that had written a checkpoint. The entries of other claims were never committed.
fn claims_with_lost_checkpoint(
    store: &JournalStore,
    listing: &Listing,
    claims: std::ops::Range<u64>,
) -> Result<Vec<u64>, Error> {
    let mut found = Vec::new();
    for claim in listing.claims().into_iter().filter(|claim| claims.contains(claim)) {
        let mut had_checkpoint = listing.bases().any(|base| base.position().claim == claim);
        if !had_checkpoint {
            let last = store.get_entry(listing.last_position_of(claim));
            had_checkpoint = catch_damage(last)?.is_ok_and(|(entry, _)| entry.is_listed);
        }
        if had_checkpoint {
            found.push(claim);
        }
    }
    Ok(found)
}

impl LoadedJournal {
    /// Returns the position of the newest entry.
    pub(super) fn end(&self) -> JournalPosition {
        JournalPosition { claim: self.last.claim, number: self.last.entry }
    }

    /// Fails if changes are unknown, unless an operator has accepted that.
    pub(super) fn ensure_no_gaps(&self) -> Result<(), Error> {
        match self.gaps.first() {
            Some(Damage { name, what }) if !self.is_loss_accepted => {
                Err(sealer::Error::damaged(name, what).into())
            }
            _ => Ok(()),
        }
    }
}

impl<'a> Replay<'a> {
    fn new(store: &'a JournalStore, base: Option<&Checkpoint>) -> Result<Replay<'a>, Error> {
        let lineage = match base {
            Some(checkpoint) => lineage_of(store, checkpoint)?,
            None => Lineage::default(),
        };
        let journal = LoadedJournal {
            image: Image::default(),
            last: lineage.last().cloned().unwrap_or_else(|| Point::new(JournalPosition::ZERO, "")),
            lineage,
            predates_lineage: base.is_some_and(|checkpoint| checkpoint.lineage.is_none()),
            gaps: Vec::new(),
            recovered: Vec::new(),
            is_loss_accepted: false,
            cached_entries: BTreeMap::new(),
        };
        Ok(Replay {
            store,
            journal,
            unreadable: Vec::new(),
            last_gap: None,
            cache_bytes_left: CACHED_BYTES_MAX,
        })
    }

    /// Applies the entries of a claim from the number `first` on. Downloads them in parallel batches.
    fn apply_entries(&mut self, listing: &Listing, claim: u64, first: u64) -> Result<(), Error> {
        let store = self.store;
        let mut end = listing.last_position_of(claim);
        // A clustered object store may omit the newest entries from a listing, so probe for them by name.
        while store.exists(ObjectName::Entry(end.next()))? {
            end = end.next();
        }
        let positions: Vec<JournalPosition> =
            (first..=end.number).map(|number| JournalPosition { claim, number }).collect();
        for batch in positions.chunks(store.small_concurrency) {
            let entries = parallel_map(store.small_concurrency, batch, |position| {
                catch_damage(store.get_entry(*position))
            })?;
            for (&position, entry) in batch.iter().zip(entries) {
                match entry {
                    Ok((entry, bytes)) => self.apply_entry(entry, bytes),
                    Err(damage) => self.unreadable.push((position, damage)),
                }
            }
        }
        self.give_up_unreadable();
        self.journal.last.entry = end.number;
        Ok(())
    }

    fn apply_entry(&mut self, entry: Entry, bytes: Bytes) {
        let position = entry.position();
        // In an entry of an earlier version, what looks like the previous edits is the end of a record.
        if let Some(edits) = entry.previous_edits.filter(|_| !self.journal.predates_lineage)
            && let Some((_, damage)) = self.unreadable.pop()
        {
            self.give_up_unreadable();
            self.journal.recovered.push(damage);
            self.apply_edits(edits);
        }
        self.give_up_unreadable();
        self.apply_edits(entry.edits);
        if self.last_gap.is_none() {
            let point = Point { entry: position.number, ..self.journal.last.clone() };
            self.journal.lineage = std::mem::take(&mut self.journal.lineage).with(point);
        }
        if bytes.len() <= self.cache_bytes_left {
            self.cache_bytes_left -= bytes.len();
            self.journal.cached_entries.insert(ObjectId { position, part: ObjectId::ENTRY_PART }, bytes);
        }
    }

    fn apply_edits(&mut self, edits: Vec<Edit>) {
        for edit in edits {
            if let Some(position) = self.last_gap {
                self.journal.image.align_with(&edit, ObjectId { position, part: ObjectId::ENTRY_PART });
            }
            self.journal.image.apply(edit);
        }
    }

    fn give_up_unreadable(&mut self) {
        for (position, damage) in std::mem::take(&mut self.unreadable) {
            self.add_gap(position, damage);
        }
    }

    fn add_gap(&mut self, position: JournalPosition, Damage { name, what }: Damage) {
        self.last_gap = Some(position);
        self.journal
            .gaps
            .push(Damage { name, what: format!("{what}, so changes to any stream may be lost") });
    }
}
