//! The listener for Kafka's clients. It translates their requests into calls of the named streams: a topic is a stream with
//! one partition, and an offset is the id of a record less one.

mod broker;
mod connection;
mod fetch;
mod groups;
mod membership;
mod produce;
mod session;
mod topics;

use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::process::stop_signal::end_of;
use crate::server::daemon::Daemon;
use crate::server::kafka::broker::Broker;

/// The most connections at the same time, if the process may have enough files.
const CONNECTIONS_MAX: usize = 4096;

/// The pause before the next connection is accepted, if the process had no room for one.
const PAUSE: Duration = Duration::from_millis(50);

/// How long the responses to records that are being written may take after the daemon was told to stop.
const DRAIN_MAX: Duration = Duration::from_secs(5);

/// Answers Kafka's clients until the daemon stops.
pub(super) async fn serve(daemon: &Arc<Daemon>, listener: Option<TcpListener>) {
    let Some(listener) = listener.filter(|_| daemon.streams.site().is_some()) else { return };
    let (broker, mut connections) = (Arc::new(Broker::new(daemon)), JoinSet::new());
    let connections_max = host::spare_handles().saturating_mul(2).clamp(1, CONNECTIONS_MAX);
    loop {
        let accepted = tokio::select! {
            () = end_of(daemon.running()) => break,
            Some(_ended) = connections.join_next() => continue,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok(_) if connections.len() >= connections_max => {
                broker.say(format!(
                    "a Kafka client was turned away, because {connections_max} are connected already"
                ));
            }
            Ok((socket, _)) => drop(connections.spawn(connection::serve(Arc::clone(&broker), socket))),
            Err(_) => sleep(PAUSE).await,
        }
    }
    drop(listener);
    let _too_slow = timeout(DRAIN_MAX, async { while connections.join_next().await.is_some() {} }).await;
}
