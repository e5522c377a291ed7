//! Reconciles the data directory with the journal, when a server starts as the owner or as a standby.
//!
//! | Lineage | The directory |
//! |---|---|
//! | the directory has all of the journal | stays, and replication continues |
//! | the journal has all that the directory had committed | is restored; changes that were never committed are appended again, if they were acknowledged |
//! | neither, as after a restore of the store | is set aside, and then restored; with `--take-over` its records are appended again |

use std::collections::BTreeSet;

use crate::error::{Error, NotOwner};
use crate::journal::history::LocalHistory;
use crate::journal::image::{ExtentState, Image};
use crate::journal::load::{LoadedJournal, catch_damage, lineage_of, load, read_base};
use crate::journal::local_position::LocalPosition;
use crate::journal::object::ObjectName;
use crate::journal::restore::{self, Replaced, Restore};
use crate::journal::store::JournalStore;
use crate::journal::{JournalContext, local, stand_ins};
use crate::metadata::dir::{STREAMS, StreamsDir};
use crate::metadata::ownership::fenced;

/// What to do if the journal has data that the local data directory lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IfBehind {
    Restore,
    /// Like `Restore`, but the records of an unrelated directory are appended again instead of being set aside.
    Merge,
    /// Give up ownership of the namespace. The missing data cannot be restored from the journal, because the streams
    /// are open already.
    GiveUp,
}

/// The state of a data directory that contains everything in the journal.
#[derive(Debug)]
pub(super) struct Reconciled {
    /// What the bucket has of the directory.
    pub(super) image: Image,
    pub(super) history: LocalHistory,
    /// Whether the journal has every change that was acknowledged in the directory.
    pub(super) is_covered: bool,
    pub(super) outcome: Outcome,
}

/// What the rest of the startup has to know about a reconciliation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Outcome {
    /// Whether logs were restored from the journal.
    pub(crate) was_restored: bool,
    /// Whether the journal had lost objects.
    pub(crate) was_damaged: bool,
}

/// Loads the journal, and ensures that the data directory contains everything in it. `claim` must be written already.
pub(super) fn reconcile(
    shared: &JournalContext,
    claim: u64,
    if_behind: IfBehind,
    heartbeat: &(dyn Fn() + Sync),
) -> Result<Reconciled, Error> {
    let JournalContext { dir, store, position_at_open: position, .. } = shared;
    let history = LocalHistory::read(dir, *position, &store.claims)?;
    let listing = store.list()?;
    if listing.base_claim() >= claim {
        shared.ensure_owner()?;
        let owner = format!("the writer of its journal, whose claim {} is lost", listing.base_claim());
        let reason = fenced(store.namespace(), &store.claims.store, owner);
        return Err(shared.ownership.fence_self(reason));
    }
    let Some(journal) = load(store, &listing, claim)? else {
        let mut image = Image::default();
        stand_ins::add_missing(dir, store, &mut image)?;
        let outcome = Outcome { was_restored: false, was_damaged: !image.0.is_empty() };
        return Ok(Reconciled { image, is_covered: *position == LocalPosition::EMPTY, history, outcome });
    };
    let was_damaged = !journal.gaps.is_empty() || !journal.recovered.is_empty();
    if was_damaged {
        // A successor's checkpoint may have deleted objects during the load, which looks like damage.
        shared.ensure_owner()?;
    }
    for damage in journal.gaps.iter().chain(&journal.recovered).take(10) {
        tracing::warn!("the journal is corrupt: {}: {}", damage.name, damage.what);
    }

    let restore = Restore { dir, store, clock: &shared.clock, heartbeat };
    let mut reconciled = if history.includes(&journal) {
        keep_directory(shared, &restore, journal, &history, if_behind)?
    } else {
        replace_directory(shared, &restore, journal, &history, if_behind)?
    };
    reconciled.outcome.was_damaged |= was_damaged || reconciled.image.has_lost_extents();
    Ok(reconciled)
}

/// Handles a directory that has all of the journal's changes. Individual logs in it may still be lost or damaged.
fn keep_directory(
    shared: &JournalContext,
    restore: &Restore<'_>,
    mut journal: LoadedJournal,
    history: &LocalHistory,
    if_behind: IfBehind,
) -> Result<Reconciled, Error> {
    let dir = restore.dir;
    let is_replicated =
        journal.gaps.is_empty() && history.is_included_in(&journal.lineage, &restore.store.claims)?;
    let is_covered = shared.position_at_open.is_covered && is_replicated;
    let can_restore = if_behind != IfBehind::GiveUp;

    let mut tables = restore::tables_to_restore(dir, &journal.image, is_covered && can_restore)?;
    if !tables.is_empty() && !can_restore {
        return Err(give_up_ownership(shared));
    }
    if can_restore {
        tables.extend(tables_with_objects_put_back(restore, &journal.image)?);
    }

    if !tables.is_empty() {
        let names = tables.iter().map(String::as_str).collect::<Vec<_>>().join(" ");
        tracing::warn!(
            tables = names,
            "the logs of these tables are missing, corrupt or outdated, and are being restored from the journal"
        );
        let folders = tables.iter().map(|table| format!("{STREAMS}/{table}")).collect();
        restore.folders(&mut journal, &folders, Replaced::Diverged)?;
    }

    if !journal.gaps.is_empty() {
        stand_ins::retain_stand_ins(dir, &mut journal.image);
    }
    stand_ins::add_missing(dir, restore.store, &mut journal.image)?;

    let lineage = journal.lineage.with_all(&history.lineage);
    Ok(Reconciled {
        image: journal.image,
        history: LocalHistory { lineage, committed: history.committed.clone() },
        is_covered,
        outcome: Outcome { was_restored: !tables.is_empty(), was_damaged: !is_replicated },
    })
}

/// Returns the tables whose logs were restored without some lost bytes, which the bucket has again.
fn tables_with_objects_put_back(restore: &Restore<'_>, image: &Image) -> Result<BTreeSet<String>, Error> {
    let disk = restore.dir.disk();
    let mut tables = BTreeSet::new();
    for (folder, _, file) in image.data_files() {
        for placed in file.placed_extents().filter(|placed| placed.extent.state == ExtentState::Lost) {
            if let Some((_, table)) = folder.split_once('/')
                && !local::is_stand_in(disk, folder, file)
                && local::read_extent(disk, folder, file, placed).is_none()
                && catch_damage(restore.store.get_extent(placed.extent))?.is_ok()
            {
                tables.insert(table.to_owned());
            }
        }
    }
    Ok(tables)
}

/// Handles a directory that lacks changes of the journal: it is new or an old copy, or another server has owned the
/// namespace since it was last used.
fn replace_directory(
    shared: &JournalContext,
    restore: &Restore<'_>,
    mut journal: LoadedJournal,
    history: &LocalHistory,
    if_behind: IfBehind,
) -> Result<Reconciled, Error> {
    let Restore { dir, store, .. } = *restore;
    if if_behind == IfBehind::GiveUp {
        return Err(give_up_ownership(shared));
    }
    journal.ensure_no_gaps()?;
    let is_related = history.is_included_in(&journal.lineage, &store.claims)?;
    let mut is_covered = shared.position_at_open.is_covered && is_related;
    for table in dir.pending_removals()? {
        dir.end_removal(&table)?;
    }
    if !is_related && if_behind != IfBehind::Merge {
        set_directory_aside(dir, history)?;
        is_covered = true;
    }
    if !dir.tables()?.is_empty() {
        // The local logs are about to be replaced, and may be the only copy of what the bucket has lost.
        mark_missing(store, &mut journal.image)?;
    }
    restore.all(&mut journal, if is_covered { Replaced::Deleted } else { Replaced::Diverged })?;
    if !is_covered {
        // Local streams that the journal lacks have stayed in place.
        stand_ins::add_missing(dir, store, &mut journal.image)?;
    }
    let lineage = journal.lineage;
    Ok(Reconciled {
        image: journal.image,
        history: LocalHistory { committed: lineage.last().cloned(), lineage },
        is_covered,
        outcome: Outcome { was_restored: true, was_damaged: false },
    })
}

/// Empties the directory of a standby, because erasures on the owner would not reach its records. They are deleted if
/// the journal provably has them, and set aside otherwise.
///
/// Fails with a retryable error until the owner with the claim `owner_claim` has written a checkpoint.
pub(crate) fn empty_directory(dir: &StreamsDir, store: &JournalStore, owner_claim: u64) -> Result<(), Error> {
    restore::resolve_replacements(dir)?;
    if !dir.tables()?.is_empty() {
        let position = LocalPosition::read(dir)?;
        let history = LocalHistory::read(dir, position, &store.claims)?;
        if !position.is_covered || !has_everything(store, owner_claim, dir, &history)? {
            set_directory_aside(dir, &history)?;
        }
    }
    LocalPosition::EMPTY.save(dir.disk())?;
    for table in dir.pending_removals()? {
        dir.end_removal(&table)?;
    }
    restore::delete_local_streams(dir, &BTreeSet::new())?;
    restore::delete_staging(dir)
}

/// Returns whether the running owner's checkpoint continues the directory's history, and has lost none of its bytes.
fn has_everything(
    store: &JournalStore,
    owner_claim: u64,
    dir: &StreamsDir,
    history: &LocalHistory,
) -> Result<bool, Error> {
    let not_yet = || Error::unavailable("the owner has no readable checkpoint yet");
    let base = read_base(store, &store.list()?, &mut Vec::new())?;
    let (name, mut checkpoint) = base.filter(|(_, base)| base.claim >= owner_claim).ok_or_else(not_yet)?;
    if !history.is_included_in(&lineage_of(store, &checkpoint)?, &store.claims)? {
        return Ok(false);
    }
    mark_missing(store, &mut checkpoint.image)?;
    // A later checkpoint deletes objects that this one refers to.
    if checkpoint.image.has_lost_extents() && store.list()?.base() != Some(name) {
        return Err(not_yet());
    }
    let has_only_copy = checkpoint.image.data_files().any(|(folder, _, file)| {
        let mut lost = file.placed_extents().filter(|placed| placed.extent.state == ExtentState::Lost);
        lost.any(|placed| local::read_extent(dir.disk(), folder, file, placed).is_some())
    });
    Ok(!has_only_copy)
}

/// Marks the extents as lost whose objects the bucket lacks.
fn mark_missing(store: &JournalStore, image: &mut Image) -> Result<(), Error> {
    let referenced: BTreeSet<ObjectName> = image.referenced_objects().map(ObjectName::from_id).collect();
    let missing = store.missing(&store.list_with_parts()?, referenced)?;
    image.mark_lost(|extent| missing.contains(&ObjectName::from_id(extent.source)));
    Ok(())
}

fn set_directory_aside(dir: &StreamsDir, history: &LocalHistory) -> Result<(), Error> {
    dir.set_history_aside(history.lineage.last().map_or("", |last| &last.owner))
}

fn give_up_ownership(shared: &JournalContext) -> Error {
    shared.ownership.fence_self(NotOwner::BehindJournal {
        store: shared.store.claims.store.url().to_owned(),
        dir: shared.dir.root().to_owned(),
    })
}
