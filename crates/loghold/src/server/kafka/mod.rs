//! The Kafka listener, which translates Kafka requests into operations on named streams. A topic is a stream, and all
//! of its partitions share the stream's log.

mod broker;
mod configs;
mod connection;
mod fetch;
mod groups;
mod meetings;
mod membership;
mod offsets;
mod positions;
mod produce;
mod scan;
mod session;
mod topics;
mod watch;

use std::sync::Arc;
use std::time::Duration;

use http_server::{Places, Seat};
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

use crate::process::stop_signal::end_of;
use crate::server::daemon::Daemon;
use crate::server::kafka::broker::Broker;

/// The maximum number of concurrent connections, unless the file descriptor limit is lower.
const CONNECTIONS_MAX: usize = 4096;

/// At the connection limit, a connection that has been idle this long can be evicted. Consumers send heartbeats more
/// often.
const SILENCE_MIN: Duration = Duration::from_secs(5);

/// The backoff after a failed `accept`, such as when the process is out of file descriptors.
const PAUSE: Duration = Duration::from_millis(50);

/// How long shutdown waits for the responses to in-flight produce requests.
const DRAIN_MAX: Duration = Duration::from_secs(5);

/// Serves Kafka clients until the server shuts down.
pub(super) async fn serve(server: &Arc<Daemon>, listener: Option<TcpListener>) {
    let Some(listener) = listener else { return };
    if server.streams.site().is_none() {
        return;
    }
    let broker = Arc::new(Broker::new(server));
    // Kafka connections have smaller buffers than HTTP connections, so twice as many fit the budget.
    let mut connections = Places::new(CONNECTIONS_MAX.min(2 * server.budget.connections));
    meetings::load(&broker).await;
    tokio::select! {
        () = end_of(server.running()) => {}
        () = accept(&broker, &listener, &mut connections) => {}
        () = meetings::tend(&broker) => {}
    }
    drop(listener);
    let _timed_out = timeout(DRAIN_MAX, connections.until_empty()).await;
}

async fn accept(broker: &Arc<Broker>, listener: &TcpListener, connections: &mut Places) {
    let connections_max = connections.count_max();
    loop {
        match listener.accept().await {
            Ok(_) if !connections.make_room(SILENCE_MIN) => {
                broker.say(format!(
                    "a Kafka client was turned away, because {connections_max} are connected already"
                ));
            }
            Ok((socket, _)) => {
                let slot = Seat::default();
                connections.spawn(slot.clone(), connection::serve(Arc::clone(broker), socket, slot));
            }
            Err(_) => sleep(PAUSE).await,
        }
    }
}
