//! The `PostgreSQL` listener, which runs the statements of its clients on the pool of query engines. The protocol's
//! state machine is the crate `postgres_wire`.

mod connection;
mod memory;
mod port;
mod results;
mod session;
mod shared_socket;

use std::sync::Arc;
use std::time::Duration;

use cli::process::stop_signal::wait_closed;
use http_server::{ConnectionLimit, Slot, Tls};
use postgres_wire::CancelKey;
use query_wire::{QueryError, QueryErrorKind};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use crate::postgres::connection::{Connection, Greeting};
use crate::postgres::port::Port;
use crate::state::ServerState;

/// The maximum number of concurrent connections, unless the file descriptor limit is lower.
const CONNECTIONS_MAX: usize = 4096;

/// The backoff after a failed `accept`, such as when the process is out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// How long shutdown waits for clients to take its error message.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Serves `PostgreSQL` clients until the server shuts down.
pub(crate) async fn serve(server: &Arc<ServerState>, listener: Option<TcpListener>) {
    let Some(listener) = listener else { return };
    // These connections have smaller buffers than HTTP connections, so the memory budget allows twice as many.
    let mut connections = ConnectionLimit::new(CONNECTIONS_MAX.min(2 * server.budget.connections));
    let port = Arc::new(Port::new(server, connections.count_max()));
    tokio::select! {
        () = wait_closed(server.shutdown_signal()) => {}
        () = accept(&port, &listener, &mut connections) => {}
    }
    drop(listener);
    let _timed_out = timeout(DRAIN_TIMEOUT, connections.join_all()).await;
}

async fn accept(port: &Arc<Port>, listener: &TcpListener, connections: &mut ConnectionLimit) {
    loop {
        match listener.accept().await {
            // Only a connection that has not logged in is ever evicted.
            Ok(_) if !connections.try_free_slot(Duration::MAX) => {
                port.log("a PostgreSQL client was rejected: too many are connecting at once".to_owned());
            }
            Ok((socket, peer)) => {
                let slot = Slot::default();
                slot.set_idle(true);
                let peer = peer.ip().to_canonical();
                connections.spawn(slot.clone(), session::serve(Arc::clone(port), socket, peer, slot));
            }
            Err(_) => sleep(ACCEPT_BACKOFF).await,
        }
    }
}

/// Tells a standby's client why it cannot be passed on to the owner. Clients show no error that precedes the TLS
/// negotiation, so this completes it first.
pub(crate) async fn reject_on_standby(socket: TcpStream, tls: Option<Tls>, reason: String) {
    let mut connection = Connection::new(socket, tls, false, CancelKey { process_id: 0, secret: 0 });
    let message = format!("this server is a standby, and cannot proxy the connection: {reason}");
    let error = QueryError::new(QueryErrorKind::Busy, message)
        .hint("check that the owner is up, and that it runs with --postgres")
        .sql_state("57P03");
    let is_login = matches!(connection.greet().await, Some(Greeting::Login { .. }));
    connection.close(is_login.then_some(error)).await;
}
