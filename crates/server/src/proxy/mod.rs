//! The standby's proxy: where clients are currently routed, and the TCP passthrough for all ports but the HTTP API.

pub(crate) mod client;
pub(crate) mod endpoints;
pub(crate) mod peer;

use std::sync::Arc;
use std::time::Duration;

use cli::process::stop_signal::wait_closed;
use streams::Endpoints;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use crate::config::ServerConfig;
use crate::limits::timeouts::enable_keepalive;
use crate::listeners::PerPort;
use crate::proxy::client::Upstream;

/// The timeout for a client that waits while no owner is reachable. A failover takes less time.
const OWNER_WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// The delay before retrying to connect to the owner, or to accept a client.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The clients with which a standby forwards traffic to each of the owner's ports.
#[derive(Debug)]
pub(crate) struct OwnerPorts(PerPort<Upstream>);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Port {
    S3,
    Http,
    Kafka,
    Postgres,
}

#[derive(Clone, Debug)]
pub(crate) enum ProxyRoute {
    /// The owner is reachable, so clients are proxied to it.
    Forward(Arc<OwnerPorts>),
    /// No owner is reachable, so clients wait.
    Wait {
        reason: String,
        /// The address and the error of the last probe, if it failed.
        probe_error: Option<String>,
        /// When the owner became unreachable. `None` if no owner has been reachable yet.
        since: Option<Instant>,
    },
}

impl OwnerPorts {
    pub(crate) fn new(endpoints: &Endpoints, config: &ServerConfig) -> OwnerPorts {
        let peer = |address: &Option<String>| {
            Some(Upstream::new(address.as_ref()?, endpoints, config.auth.tls_cert.clone()))
        };
        OwnerPorts(PerPort {
            s3: peer(&endpoints.engines),
            http: peer(&endpoints.http),
            kafka: peer(&endpoints.kafka),
            postgres: peer(&endpoints.postgres),
        })
    }

    pub(crate) fn get(&self, port: Port) -> Option<&Upstream> {
        match port {
            Port::S3 => self.0.s3.as_ref(),
            Port::Http => self.0.http.as_ref(),
            Port::Kafka => self.0.kafka.as_ref(),
            Port::Postgres => self.0.postgres.as_ref(),
        }
    }

    /// Closes all proxy connections to this owner. Otherwise a hung owner would block their clients forever.
    pub(crate) fn disconnect(&self) {
        for peer in [&self.0.s3, &self.0.http, &self.0.kafka, &self.0.postgres].into_iter().flatten() {
            peer.disconnect();
        }
    }
}

impl ProxyRoute {
    /// Returns why the standby's readiness check fails, if it does. A standby stays ready during a failover, because it
    /// keeps its clients waiting.
    pub(crate) fn not_ready_reason(&self) -> Option<&str> {
        match self {
            ProxyRoute::Wait { reason, since, .. }
                if since.is_none_or(|since| since.elapsed() > OWNER_WAIT_TIMEOUT) =>
            {
                Some(reason)
            }
            _ => None,
        }
    }
}

/// Connects to the owner, and retries across a failover. Fails with the reason on timeout, or at once if there is no
/// owner and the standby is shutting down (the sender of `running` was dropped).
pub(crate) async fn connect_to_owner<T>(
    mut route: watch::Receiver<ProxyRoute>,
    running: watch::Receiver<()>,
    port: Port,
    dial: impl AsyncFn(&Upstream) -> std::io::Result<T>,
) -> Result<(T, Arc<OwnerPorts>), String> {
    let deadline = Instant::now() + OWNER_WAIT_TIMEOUT;
    loop {
        let is_stopping = running.has_changed().is_err();
        let current = route.borrow_and_update().clone();
        let reason = match current {
            ProxyRoute::Forward(ports) => {
                match dial(ports.get(port).ok_or("the owner has no such port")?).await {
                    Ok(connection) => return Ok((connection, ports)),
                    Err(error) => format!("the owner does not respond: {error}"),
                }
            }
            ProxyRoute::Wait { reason, .. } if is_stopping => return Err(reason),
            ProxyRoute::Wait { reason, .. } => reason,
        };
        if timeout_at(deadline, sleep(RETRY_DELAY)).await.is_err() {
            return Err(reason);
        }
    }
}

/// Runs a TCP proxy to the owner's `port`. Stops accepting when the sender of `running` is dropped, but leaves
/// established connections open. `reject` gets each client for which the owner cannot be reached, and the reason.
pub(crate) async fn proxy_tcp<F: Future<Output = ()> + Send>(
    listener: Option<TcpListener>,
    port: Port,
    route: watch::Receiver<ProxyRoute>,
    running: watch::Receiver<()>,
    connections_max: usize,
    reject: impl FnOnce(TcpStream, String) -> F + Clone + Send + 'static,
) {
    let Some(listener) = listener else { return };
    let slots = Arc::new(tokio::sync::Semaphore::new(connections_max));

    loop {
        let accepted = tokio::select! {
            () = wait_closed(running.clone()) => return,
            accepted = listener.accept() => accepted,
        };
        // `slots` limits the number of proxied connections. They need no idle timeout here: the owner closes idle
        // connections, or else TCP keepalive finds dead clients.
        let (Ok((mut client, _)), Ok(slot)) = (accepted, Arc::clone(&slots).try_acquire_owned()) else {
            sleep(RETRY_DELAY).await;
            continue;
        };

        let route = route.clone();
        let running = running.clone();
        let reject = reject.clone();
        tokio::spawn(async move {
            // Keep the semaphore permit, so that the connection counts against the limit for as long as it is open.
            let _slot = slot;
            let (mut owner, ports) = match connect_to_owner(route, running, port, Upstream::dial).await {
                Ok(connected) => connected,
                Err(reason) => return reject(client, reason).await,
            };
            enable_keepalive(&client);
            let _only_affects_latency = client.set_nodelay(true);
            let Some(disconnected) = ports.get(port).map(Upstream::until_disconnected) else { return };
            tokio::select! {
                _ended = copy_bidirectional(&mut client, &mut owner) => {}
                () = disconnected => {}
            }
        });
    }
}
