//! The journal's maintenance, which runs beside the replication rounds. An *audit* compares a listing of the bucket
//! with what the journal needs, and reads some objects back. A checkpoint follows if one is due or something is missing, and obsolete objects are
//! deleted.

use std::collections::BTreeSet;

use host::locked;

use crate::error::Error;
use crate::journal::image::{Extent, ExtentState, Image, JournalPosition, ObjectId};
use crate::journal::load::catch_damage;
use crate::journal::object::{Checkpoint, ObjectName};
use crate::journal::store::Listing;
use crate::journal::{JournalContext, checkpoint};

/// How much an audit reads back, to find damaged objects. It stops at whichever limit it reaches first.
const VERIFIED_BYTES_MAX: u64 = 4 << 20;
const VERIFIED_OBJECTS_MAX: usize = 8;

/// Why maintenance runs. Each reason includes the work of the previous one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reason {
    Audit,
    /// The journal has grown long.
    Checkpoint,
    /// Erased or removed records have to leave the bucket.
    Purge,
}

/// The last checkpoint of this process that is known to be in the bucket.
#[derive(Clone, Debug, Default)]
pub(super) struct WrittenCheckpoint {
    position: JournalPosition,
    /// The objects that it refers to.
    referenced: BTreeSet<ObjectName>,
    lost: Vec<Extent>,
}

impl WrittenCheckpoint {
    pub(super) fn new(checkpoint: &Checkpoint) -> WrittenCheckpoint {
        WrittenCheckpoint {
            position: checkpoint.position(),
            referenced: checkpoint.image.referenced_objects().map(ObjectName::from_id).collect(),
            lost: lost_extents(&checkpoint.image),
        }
    }

    /// Returns the objects that this checkpoint has made obsolete. Objects after it never are, so a delayed delete
    /// request is harmless, even after a failover.
    fn obsolete(&self, listing: &Listing) -> Vec<ObjectName> {
        let own = ObjectName::of_checkpoint(self.position);
        let is_needed = |name: &ObjectName| self.referenced.contains(name) || own.contains(name);
        listing.names().filter(|name| name.position() <= self.position && !is_needed(name)).collect()
    }
}

/// Audits the journal as of `snapshot`, which a committed round has taken.
pub(super) fn run(shared: &JournalContext, snapshot: Checkpoint, reason: Reason) -> Result<(), Error> {
    let listing = shared.store.list_with_parts()?;
    let mut written = locked(&shared.written_checkpoint).clone();
    let mut missing = missing_objects(shared, &listing, &written, &snapshot)?;
    if reason == Reason::Audit {
        missing.extend(next_damaged_objects(shared, &snapshot.image)?);
    }
    if let Some(first) = missing.first() {
        // A successor's checkpoint deletes this server's objects too, so rule that out before blaming the bucket.
        shared.ensure_owner()?;
        shared.progress.update(|state| state.has_lost_objects = true);
        tracing::warn!(
            "the journal has lost {}, such as {}; the data that is still on this disk is being uploaded again",
            quantity::counted(missing.len(), "object"),
            first.path(shared.store.namespace())
        );
    }

    let needs_checkpoint = reason > Reason::Audit
        || !missing.is_empty()
        || lost_extents(&snapshot.image) != written.lost
        || checkpoint::can_repair(shared, &listing, &snapshot.image)?;
    if needs_checkpoint {
        let checkpoint = checkpoint::write(shared, snapshot, &listing, &missing)?;
        written = WrittenCheckpoint::new(&checkpoint);
        locked(&shared.written_checkpoint).clone_from(&written);
        if reason == Reason::Purge {
            // A damaged object that several logs share cannot be rewritten, and may contain the purged records.
            for extent in written.lost.iter().filter(|extent| extent.shared) {
                written.referenced.remove(&ObjectName::from_id(extent.source));
            }
        }
    }
    shared.store.delete(&written.obsolete(&listing))
}

/// Returns the objects that a recovery would need and not find, except those whose loss is known.
fn missing_objects(
    shared: &JournalContext,
    listing: &Listing,
    written: &WrittenCheckpoint,
    snapshot: &Checkpoint,
) -> Result<BTreeSet<ObjectName>, Error> {
    let entries = (written.position.number + 1..=snapshot.number)
        .map(|number| ObjectName::Entry(JournalPosition { claim: snapshot.claim, number }));
    let mut needed: BTreeSet<ObjectName> =
        entries.chain(ObjectName::of_checkpoint(written.position)).collect();
    let intact = snapshot.image.extents().filter(|extent| extent.state == ExtentState::Intact);
    needed.extend(intact.map(|extent| ObjectName::from_id(extent.source)));
    shared.store.missing(listing, needed)
}

/// Reads back the next few objects that this process has not verified yet, and returns the damaged ones. Shared objects
/// are skipped, because the next checkpoint replaces them from the disk.
fn next_damaged_objects(shared: &JournalContext, image: &Image) -> Result<Vec<ObjectName>, Error> {
    let verified: Option<ObjectId> = *locked(&shared.last_verified);
    let is_pending = |extent: &&Extent| {
        !extent.shared && extent.state == ExtentState::Intact && Some(extent.source) > verified
    };
    let mut pending: Vec<Extent> = image.extents().filter(is_pending).copied().collect();
    pending.sort_unstable_by_key(|extent| extent.source);
    let mut damaged = Vec::new();
    let mut bytes = 0;
    for extent in pending.into_iter().take(VERIFIED_OBJECTS_MAX) {
        if catch_damage(shared.store.get_extent(extent))?.is_err() {
            damaged.push(ObjectName::from_id(extent.source));
        } else if damaged.is_empty() {
            *locked(&shared.last_verified) = Some(extent.source);
        }
        bytes += extent.len;
        if bytes >= VERIFIED_BYTES_MAX {
            break;
        }
    }
    Ok(damaged)
}

fn lost_extents(image: &Image) -> Vec<Extent> {
    image.extents().filter(|extent| extent.state == ExtentState::Lost).copied().collect()
}
