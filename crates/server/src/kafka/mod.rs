//! The Kafka listener, which translates Kafka requests into operations on named streams. A topic is a stream, and all
//! of its partitions share the stream's log.

mod broker;
mod configs;
mod connection;
mod consumer_group;
mod consumer_heartbeat;
mod coordinator;
mod decoding;
mod delete_records;
mod external_registry;
mod fetch;
mod fetch_cache;
mod group;
mod groups;
mod list_offsets;
mod membership;
mod offsets;
mod produce;
mod scan;
mod schema_cache;
mod session;
mod topics;

use std::sync::Arc;
use std::time::Duration;

use cli::process::stop_signal::wait_closed;
use http_server::{ConnectionLimit, Slot};
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

use crate::kafka::broker::Broker;
use crate::state::ServerState;

/// The maximum number of concurrent connections, unless the file descriptor limit is lower.
const CONNECTIONS_MAX: usize = 4096;

/// At the connection limit, a connection that has been idle this long can be evicted. Consumers send heartbeats more
/// often.
const EVICTION_IDLE_MIN: Duration = Duration::from_secs(5);

/// The backoff after a failed `accept`, such as when the process is out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// How long shutdown waits for the responses to in-flight produce requests.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Serves Kafka clients until the server shuts down.
pub(crate) async fn serve(server: &Arc<ServerState>, listener: Option<TcpListener>) {
    let Some(listener) = listener else { return };
    if server.streams.node_config().is_none() {
        return;
    }
    let broker = Arc::new(Broker::new(server));
    // Kafka connections have smaller buffers than HTTP connections, so the memory budget allows twice as many.
    let mut connections = ConnectionLimit::new(CONNECTIONS_MAX.min(2 * server.budget.connections));
    coordinator::load_groups(&broker).await;
    tokio::select! {
        () = wait_closed(server.shutdown_signal()) => {}
        () = accept(&broker, &listener, &mut connections) => {}
        () = coordinator::run_background_task(&broker) => {}
    }
    drop(listener);
    let _timed_out = timeout(DRAIN_TIMEOUT, connections.join_all()).await;
}

async fn accept(broker: &Arc<Broker>, listener: &TcpListener, connections: &mut ConnectionLimit) {
    let connections_max = connections.count_max();
    loop {
        match listener.accept().await {
            Ok(_) if !connections.try_free_slot(EVICTION_IDLE_MIN) => {
                broker.log_rate_limited(format!(
                    "a Kafka client was rejected, because {connections_max} clients are already connected"
                ));
            }
            Ok((socket, _)) => {
                let slot = Slot::default();
                connections.spawn(slot.clone(), connection::serve(Arc::clone(broker), socket, slot));
            }
            Err(_) => sleep(ACCEPT_BACKOFF).await,
        }
    }
}
