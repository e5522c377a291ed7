//! `OutputSettings`: where the plan of an output comes from, and whether it is sealed here.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use sealer::{Manifest, Misfits, PinGuard, Plan, Store, Untaken, Upkeep};

/// The source of a plan, which also hears of its sealing. The methods may block the thread.
pub trait PlanSource: fmt::Debug + Send + Sync {
    /// Returns the plan as it is now.
    ///
    /// # Errors
    /// [`sealer::Error::Plan`].
    fn plan(&self) -> Result<Plan, sealer::Error>;

    /// Returns a number that changes when the plan or the upkeep does, so that they are read again. It waits for nothing.
    fn revision(&self) -> u64 {
        0
    }

    /// Is asked before the store is read. The plan may have changed afterwards.
    ///
    /// # Errors
    /// Says why nobody knows whether the plan is right.
    fn expect_current(&self) -> Result<(), sealer::Error> {
        Ok(())
    }

    /// Is asked before and after each snapshot.
    ///
    /// # Errors
    /// Says why the tables must not be shown now.
    fn expect_may_show(&self) -> Result<(), sealer::Error> {
        Ok(())
    }

    /// Returns the free space of the store, if it is a directory whose disk maintenance must not fill.
    fn store_space(&self) -> Option<StoreSpace> {
        None
    }

    /// Closes the files of the store that this process keeps open, so that deleted ones free their space.
    fn close_files(&self) {}

    /// Returns who may stop a pin.
    fn pin_guard(&self) -> Option<Arc<dyn PinGuard>> {
        None
    }

    /// Returns how the store of the plan is looked after, if it is.
    ///
    /// # Errors
    /// [`sealer::Error::Plan`].
    fn upkeep(&self) -> Result<Option<Upkeep>, sealer::Error> {
        Ok(None)
    }

    /// Opens the store of the plan.
    ///
    /// # Errors
    /// Those of [`Store::open`].
    fn store(&self, plan: &Plan) -> Result<Store, sealer::Error>;

    /// Returns whether the store is known to refuse a second write of a name. Otherwise the sealer tries that
    /// before the first chunk.
    fn is_store_trusted(&self) -> bool {
        false
    }

    /// Is asked before each step of the sealer or the keeper that may write to the store.
    ///
    /// # Errors
    /// Says why this process must not.
    fn expect_may_seal(&self) -> Result<(), sealer::Error> {
        Ok(())
    }

    /// Hears what the sealer has done.
    fn report(&self, event: Event<'_>);
}

/// Something that a sealer or its keeper has done.
#[derive(Clone, Copy, Debug)]
pub enum Event<'a> {
    /// It has begun, with this plan.
    Began(&'a Plan),
    /// It has sealed a chunk, and rejected some of its records.
    Sealed(&'a Manifest, Option<&'a Misfits>),
    /// No column of the chunk that it has just sealed took these values.
    Untaken(&'a Untaken),
    /// Another sealer has published a chunk first.
    Overtaken,
    /// Unsealed records name no block.
    Unplaced(&'a Misfits),
    /// A step has failed for a new reason that may pass, and is repeated.
    Retrying(&'a sealer::Error),
    /// It has failed, and begins again after this time.
    Failed(&'a sealer::Error, Duration),
    /// The keeper has failed for a new reason, and tries again.
    UpkeepFailed(&'a sealer::Error),
}

/// Whether a dataset is sealed in this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sealing {
    /// Another process seals it, or none does.
    Elsewhere,
    /// It is sealed here. A first chunk with mostly rejected records is refused.
    Here,
    /// It is sealed here, whatever the first chunk looks like.
    Forced,
}

/// How a stream becomes a dataset.
#[derive(Clone, Debug)]
pub struct OutputSettings {
    /// The name of the plan, such as the path of its file. An output with the same name stays the same one.
    pub name: String,
    /// The source of the plan.
    pub source: Arc<dyn PlanSource>,
    /// Whether it is sealed here.
    pub sealing: Sealing,
}

/// The free space on the disk of a store.
#[derive(Clone, Copy, Debug)]
pub struct StoreSpace {
    /// The bytes that can be written before appends are rejected.
    pub(crate) spare: u64,
    /// The bytes that an erasure may take for one chunk. They include half of the reserve, so it works on a full disk.
    pub(crate) usable: u64,
    /// Whether dead files should go before their grace period ends.
    pub(crate) is_short: bool,
}
