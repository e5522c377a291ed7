//! The standby's proxy: where clients are currently routed, and the TCP passthrough for the S3 and Kafka ports.

use std::sync::Arc;
use std::time::Duration;

use streams::Door;
use tokio::io::copy_bidirectional;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use crate::process::stop_signal::end_of;
use crate::server::access::PerPort;
use crate::server::chosen::Chosen;
use crate::server::forward::Peer;

/// The timeout for a client that waits while no owner is reachable. A failover takes less time.
const HOLD_MAX: Duration = Duration::from_secs(20);

/// The delay before retrying to connect to the owner, or to accept a client.
const PAUSE: Duration = Duration::from_millis(50);

/// The proxy clients for an owner's ports.
#[derive(Debug)]
pub(super) struct Ports(PerPort<Peer>);

#[derive(Clone, Copy, Debug)]
pub(super) enum Port {
    Engines,
    Operators,
    Kafka,
}

#[derive(Clone, Debug)]
pub(super) enum Route {
    /// The owner is reachable, so clients are proxied to it.
    To(Arc<Ports>),
    /// No owner is reachable, so clients wait.
    Held {
        reason: String,
        /// When the owner became unreachable. `None` if no owner has been reachable yet.
        since: Option<Instant>,
    },
}

impl Ports {
    pub(super) fn of(endpoints: &Door, config: &Chosen) -> Ports {
        let peer = |address: &Option<String>| {
            Some(Peer::new(address.as_ref()?, endpoints, config.arguments.tls_cert.clone()))
        };
        Ports(PerPort {
            s3: peer(&endpoints.engines),
            http: peer(&endpoints.http),
            kafka: peer(&endpoints.kafka),
        })
    }

    pub(super) fn get(&self, port: Port) -> Option<&Peer> {
        match port {
            Port::Engines => self.0.s3.as_ref(),
            Port::Operators => self.0.http.as_ref(),
            Port::Kafka => self.0.kafka.as_ref(),
        }
    }

    /// Closes all proxy connections to this owner. Otherwise a hung owner would block their clients forever.
    pub(super) fn give_up(&self) {
        for peer in [&self.0.s3, &self.0.http, &self.0.kafka].into_iter().flatten() {
            peer.give_up();
        }
    }
}

impl Route {
    /// Returns why the standby's readiness check fails, if it does. A standby stays ready during a failover, because it
    /// keeps its clients waiting.
    pub(super) fn why_not_ready(&self) -> Option<&str> {
        match self {
            Route::Held { reason, since } if since.is_none_or(|since| since.elapsed() > HOLD_MAX) => {
                Some(reason)
            }
            _ => None,
        }
    }
}

/// Connects to the owner, and retries across a failover. Fails with the reason on timeout, or at once if there is no
/// owner and the standby is shutting down (the sender of `running` was dropped).
pub(super) async fn connect<T>(
    (mut route, running): (watch::Receiver<Route>, watch::Receiver<()>),
    port: Port,
    dial: impl AsyncFn(&Peer) -> std::io::Result<T>,
) -> Result<(T, Arc<Ports>), String> {
    let deadline = Instant::now() + HOLD_MAX;
    loop {
        let is_stopping = running.has_changed().is_err();
        let current = route.borrow_and_update().clone();
        let reason = match current {
            Route::To(ports) => match dial(ports.get(port).ok_or("the owner has no such port")?).await {
                Ok(connection) => return Ok((connection, ports)),
                Err(error) => format!("the owner does not answer: {error}"),
            },
            Route::Held { reason, .. } if is_stopping => return Err(reason),
            Route::Held { reason, .. } => reason,
        };
        if timeout_at(deadline, sleep(PAUSE)).await.is_err() {
            return Err(reason);
        }
    }
}

/// Runs a TCP proxy to the owner's `port`. Stops accepting when the sender of `running` is dropped, but leaves
/// established connections open.
pub(super) async fn pass_bytes(
    listener: Option<TcpListener>,
    port: Port,
    route: watch::Receiver<Route>,
    running: watch::Receiver<()>,
    connections_max: usize,
) {
    let Some(listener) = listener else { return };
    let slots = Arc::new(tokio::sync::Semaphore::new(connections_max));
    loop {
        let accepted = tokio::select! {
            () = end_of(running.clone()) => return,
            accepted = listener.accept() => accepted,
        };
        // No idle timeout is needed here: the owner closes idle connections, which frees their slots.
        let (Ok((mut client, _)), Ok(slot)) = (accepted, Arc::clone(&slots).try_acquire_owned()) else {
            sleep(PAUSE).await;
            continue;
        };
        let routing = (route.clone(), running.clone());
        tokio::spawn(async move {
            let Ok((mut owner, ports)) = connect(routing, port, Peer::dial).await else { return };
            // The task holds the slot for as long as the connection is open.
            let _slot = slot;
            let _only_affects_latency = client.set_nodelay(true);
            let Some(disconnected) = ports.get(port).map(Peer::until_given_up) else { return };
            tokio::select! {
                _ended = copy_bidirectional(&mut client, &mut owner) => {}
                () = disconnected => {}
            }
        });
    }
}
