//! Distributes the chunks of a store among many workers. Workers and planners elect no leader, and do not
//! talk to each other: plans and signs of life are objects next to the chunks, below `fleet/`.
//!
//! | Where | What |
//! |---|---|
//! | [`FleetStore`] | the objects of a fleet |
//! | [`Heartbeat`] | a worker's sign of life: its state, and the chunks that it has |
//! | [`PlannerStatus`] | what a planner saw when it last looked |
//! | [`FleetHealth`] | whether a planner still looks |
//! | [`Plan`], [`Share`] | which worker should have which chunks; a plan has a number, and is written once |
//! | [`ChunkLocator`] | which workers have a chunk |
//! | [`Planner`] | writes the next plan when one is needed; there may be several planners, or none |
//! | [`FailureDetector`] | decides which workers are silent or lost |
//! | [`copies_missing`] | how many copies are out of reach |
//! | [`Ranges`] | numbers of manifests |
//! | [`placement`] | decides which worker should have which chunk, without IO |
//!
//! ```
//! use fleet::{FleetStore, Planner, ReplicaRange, ReplicationRule, Timeouts};
//!
//! let dir = tempfile::tempdir()?;
//! let store = chunk_store::Store::open(&format!("file://{}", dir.path().display()))?;
//! let rules = vec![ReplicationRule { dataset: None, range: ReplicaRange::all(2) }];
//! let times = (Timeouts::default(), host::Clock::system());
//! let mut planner = Planner::new(FleetStore::new(&store), &[store], rules, times);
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
