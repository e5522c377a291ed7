//! Copies a log to other machines. Its records are sent to a stream of NATS JetStream, which keeps them on
//! several servers. From there they get into a log on each machine that wants them. A record has the same id
//! everywhere.
//!
//! | Where | What |
//! |---|---|
//! | [`Cluster`] | the servers and the stream, and the checks that records are safe there |
//! | [`Relay`] | sends the records of a log to the stream, in order and each once |
//! | [`Replica`] | keeps another log equal to the stream |
//! | [`Error`] | why they ended |
//!
//! A program that appends only waits for its own disk, and never for an election. The relay is a consumer of
//! the log, and its position says which records the servers have.

mod cluster;
mod error;
mod message;
mod replica;
mod sender;

pub(crate) use cluster::Cluster;
pub(crate) use error::Error;
pub(crate) use replica::Replica;
pub(crate) use sender::Relay;

use std::time::Duration;

/// The shortest and the longest pause after a temporary failure. It gets longer with each attempt.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(5);
