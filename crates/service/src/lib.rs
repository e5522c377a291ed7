//! Long-running work around a hold, for programs that print what happens, and for daemons that log it.
//!
//! | Where | What |
//! |---|---|
//! | [`Waiting`] | waits until each chunk of a set is ready or given up |
//! | [`Follower`] | fetches what is sealed into a store, and lets the log remove it |
//! | [`FleetWorker`] | keeps the chunks that a fleet gives to a hold |
//! | [`HeldCopies`] | gives readers of a store the chunks that a hold has |
//! | [`Listener`], [`Notice`] | receives what they report |
//! | [`look`], [`sound_chunk`] | check that chunks are sound before they are used |
//! | [`Error`] | why a loop has failed |
//!
//! A loop is a future, and stops when it is dropped. What was fetched stays, and the next loop continues with
//! it.

mod covers;
mod error;
mod fleet_worker;
mod follower;
mod held_copies;
mod hot_copy;
mod known_chunks;
mod notice;
mod obstacles;
mod sealed_chunk;
#[cfg(any(test, feature = "sim"))]
mod simulated_fleet;
mod soundness;
mod waiting;

pub use error::Error;
pub use fleet_worker::{FleetWorker, Membership, ShareProgress};
pub use follower::{Follower, Following};
pub use held_copies::HeldCopies;
pub use hot_copy::HotCopy;
pub use notice::{Lag, Listener, Notice, Overall};
pub use obstacles::Stuck;
#[cfg(any(test, feature = "sim"))]
pub use simulated_fleet::SimulatedFleet;
pub use soundness::{chunks_of, look, sound_chunk};
pub use waiting::{End, PATIENCE, Patience, Settling, Waiting, Wanted};

/// The programs of the README, compiled with the examples of these pages.
#[cfg(doctest)]
#[doc = include_str!("../../../README.md")]
struct Readme;

#[cfg(doctest)]
#[doc = include_str!("../../rtrans/README.md")]
struct ReadmeOfLog;
