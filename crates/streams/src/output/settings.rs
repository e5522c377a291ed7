//! `OutputSettings`: the source of an output's plan, and whether this process seals the dataset.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use sealer::{Manifest, Misfits, PinGuard, Plan, Store, UnmappedValues};

use crate::id_set::IdSet;

/// Supplies the plan of an output, and receives the events of its sealer. The methods may block the thread.
pub trait PlanSource: fmt::Debug + Send + Sync {
    /// Returns the current plan.
    ///
    /// # Errors
    /// [`sealer::Error::Plan`].
    fn plan(&self) -> Result<Plan, sealer::Error>;

    /// Returns a number that changes whenever the plan or the maintenance settings do, which triggers a reload. Must
    /// not block.
    fn revision(&self) -> u64 {
        0
    }

    /// Called before an output reads its store, to confirm that its sealing plan is up to date. The call may change the
    /// plan.
    ///
    /// # Errors
    /// Fails if the plan cannot be confirmed.
    fn ensure_current(&self) -> Result<(), sealer::Error> {
        Ok(())
    }

    /// Called before and after an output takes a snapshot of its tables for a query.
    ///
    /// # Errors
    /// Fails if the tables must not be served at the moment.
    fn ensure_readable(&self) -> Result<(), sealer::Error> {
        Ok(())
    }

    /// Returns the erased records whose rows must be in no snapshot that is taken after this call.
    ///
    /// # Errors
    /// Fails if they are unknown.
    fn erased_records(&self) -> Result<IdSet, sealer::Error> {
        Ok(IdSet::default())
    }

    /// Returns the free space of the store's disk, so that maintenance does not fill it. `None` if there is no such
    /// limit, as for a bucket.
    fn store_space(&self) -> Option<StoreSpace> {
        None
    }

    /// Closes the files of the store that this process keeps open, so that deleted ones free their space.
    fn close_files(&self) {}

    /// Returns whether the sealer's task promotes the columns whose values call for that.
    fn promotes_columns(&self) -> bool {
        false
    }

    /// Returns the guard that can abort a table rewrite for a pin (a type override).
    fn pin_guard(&self) -> Option<Arc<dyn PinGuard>> {
        None
    }

    /// Opens the store of the plan.
    ///
    /// # Errors
    /// Those of [`Store::open`].
    fn store(&self, plan: &Plan) -> Result<Store, sealer::Error>;

    /// Returns whether the store is known to support conditional writes (put-if-absent). Otherwise the sealer probes
    /// for that before the first chunk.
    fn is_store_trusted(&self) -> bool {
        false
    }

    /// Returns whether this process is the store's only regular writer. Its sealer, keeper and tables then share what
    /// they write, and a bucket is polled only rarely.
    fn owns_store(&self) -> bool {
        false
    }

    /// Called before each step of the sealer or the keeper (the compactor) that may write to the store.
    ///
    /// # Errors
    /// Fails if this process must not write to the store.
    fn ensure_writable(&self) -> Result<(), sealer::Error> {
        Ok(())
    }

    /// Waits until the journal, if there is one, has all changes so far. Only replicated records are sealed.
    ///
    /// # Errors
    /// Those of the bucket.
    fn replicate(&self) -> Result<(), sealer::Error> {
        Ok(())
    }

    /// Receives an event of the sealer or the keeper.
    fn report(&self, event: OutputEvent<'_>);
}

/// An event of an output's sealer or keeper (the compactor).
#[derive(Clone, Copy, Debug)]
pub enum OutputEvent<'a> {
    /// The sealer has started with this plan.
    Started(&'a Plan),
    /// The sealer has sealed a chunk. The second field describes the records that it rejected, if any.
    Sealed(&'a Manifest, Option<&'a Misfits>),
    /// Reports the values that fit no column of the chunk that was just sealed.
    UnmappedValues(&'a UnmappedValues),
    /// Another sealer has published a chunk first.
    LostRace,
    /// Some unsealed records have no block number, so they cannot be assigned to a chunk.
    Unplaced(&'a Misfits),
    /// A sealer step failed with a transient error that differs from the last one reported, and will be retried.
    Retrying(&'a sealer::Error),
    /// The sealer has failed, and restarts after this backoff.
    Failed(&'a sealer::Error, Duration),
    /// Maintenance failed with an error that differs from the last one reported, and will be retried.
    MaintenanceFailed(&'a sealer::Error),
}

/// Whether a dataset is sealed in this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SealingMode {
    /// Another process seals the dataset, or none does.
    External,
    /// This process seals the dataset, but fails if most records of the first chunk are rejected.
    Local,
    /// This process seals the dataset, even if most records of the first chunk are rejected.
    Forced,
}

/// The configuration of an output, which seals a stream's records into one dataset as a plan specifies.
#[derive(Clone, Debug)]
pub struct OutputSettings {
    /// The name of the plan, such as its file path. The name identifies the output across reloads.
    pub name: String,
    /// Supplies the output's sealing plan, and receives its sealer's events.
    pub source: Arc<dyn PlanSource>,
    /// Whether this process seals the dataset.
    pub sealing: SealingMode,
}

/// The free space on the disk of a store.
#[derive(Clone, Copy, Debug)]
pub struct StoreSpace {
    /// The bytes that can be written to the store's disk before appends are rejected for lack of space.
    pub(crate) spare: u64,
    /// The bytes that an erasure may use to rewrite one chunk. Includes half of the disk space that appends must leave
    /// free, so that erasure works on a full disk.
    pub(crate) usable: u64,
    /// Whether disk space is so low that dead files should be deleted before their grace period ends.
    pub(crate) is_low: bool,
}
