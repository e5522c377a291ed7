//! Replicates a single log to other machines through NATS JetStream. A relay publishes the records to a JetStream
//! stream, which keeps them on several servers. A replica copies that stream into a log on another machine. A record
//! has the same id everywhere.
//!
//! | Type | Role |
//! |---|---|
//! | [`Cluster`] | connects to the servers and the stream, and checks their durability settings |
//! | [`Relay`] | publishes the records of a log, in order and exactly once |
//! | [`Replica`] | keeps a follower log identical to the stream |
//! | [`Error`] | the errors of all three |
//!
//! Replication is asynchronous: an append waits only for the local disk, and never for a leader election. The relay is
//! a consumer of the log, and its committed position says which records the servers have.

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

/// The limits of the exponential backoff after a transient error.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(5);
