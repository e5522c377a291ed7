//! Assigns the chunks of a store to a fleet of workers.
//!
//! Workers and planners elect no leader, and have no control protocol. They coordinate through objects next to the
//! chunks, under `fleet/`: each worker writes heartbeats, and a planner writes numbered plans. A *plan* (the manual's
//! *placement*) says which worker should have which chunks, and a worker's part of a plan is its *share*. A chunk is
//! identified by its store and the number of its manifest.
//!
//! | Where | What |
//! |---|---|
//! | [`FleetStore`] | reads and writes the objects under `fleet/` |
//! | [`Heartbeat`] | a worker's state, and the chunks that it has |
//! | [`Plan`], [`Share`] | which worker should have which chunks; a plan is numbered and immutable |
//! | [`Planner`] | writes the next plan when one is needed; a fleet may have several planners, or none |
//! | [`PlannerStatus`] | the summary that a planner publishes after each poll |
//! | [`FleetHealth`] | that summary, and whether a planner is still running |
//! | [`FailureDetector`] | decides which workers are silent or lost |
//! | [`ChunkLocator`] | finds the workers that have a chunk |
//! | [`copies_missing`] | counts the chunk copies that no reachable worker has |
//! | [`Ranges`] | a compact set of manifest numbers |
//! | [`placement`] | the placement algorithm, which does no IO |
//!
//! ```
//! use fleet::{FleetStore, Planner, ReplicaRange, ReplicationRule, Timeouts};
//!
//! let dir = tempfile::tempdir()?;
//! let store = chunk_store::Store::open(&format!("file://{}", dir.path().display()))?;
//! let rules = vec![ReplicationRule { dataset: None, range: ReplicaRange::all(2) }];
//! let clock = host::Clock::system();
//! let mut planner = Planner::new(FleetStore::new(&store), &[store], rules, Timeouts::default(), clock);
//! assert!(planner.round()?.plan.is_none(), "nobody is here, and nothing is sealed");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod chunk_locator;
mod documents;
mod failure_detector;
mod fleet_health;
mod fleet_store;
pub mod placement;
mod planner;
mod ranges;

pub use chunk_locator::ChunkLocator;
pub use documents::{
    Heartbeat, Plan, PlannedStore, PlannedWorker, PlannerStatus, ReplicaRange, ReplicationRule,
    ReplicationRules, Share, ShareId, WorkerState,
};
pub use failure_detector::{FailureDetector, Liveness, Timeouts};
pub use fleet_health::FleetHealth;
pub use fleet_store::{FleetStore, OperatorRequest, WorkerStatus, map_concurrently};
pub use planner::{Planner, Round, copies_missing};
pub use ranges::Ranges;
