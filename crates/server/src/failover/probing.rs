//! A standby's liveness probes of the owner. Their results decide whether the proxy forwards clients or keeps them
//! waiting.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hyper::header::HeaderValue;
use streams::{Endpoints, Owner, Unanswered};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::config::ServerConfig;
use crate::proxy::client::Upstream;
use crate::proxy::peer::{self, Message, PROMISE_HEADER};
use crate::proxy::{OwnerPorts, Port, ProxyRoute};

/// The probe interval. On average, half of it is added to the failover time of a rolling update.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);
/// A probe that takes longer counts as unanswered until its response arrives. A lost machine refuses no connection.
const PROBE_LATENCY_MAX: Duration = Duration::from_millis(200);
/// The timeout of one probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The delay before a failed step is repeated if it needs the store, where every request costs money.
const STORE_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Whether the owner responded to the last probe, and uses this standby's store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reachability {
    Unknown,
    Reachable,
    Unreachable,
}

/// The last response of the owner, or the start of the probes.
#[derive(Clone, Copy, Debug)]
pub(super) struct LastResponse {
    at: Instant,
    has_promise: bool,
}

impl LastResponse {
    pub(super) fn unanswered(self) -> Unanswered {
        Unanswered { duration: self.at.elapsed(), has_promise: self.has_promise }
    }
}

/// Closes all proxy connections to an owner when dropped.
struct DisconnectGuard(Arc<OwnerPorts>);

impl Drop for DisconnectGuard {
    fn drop(&mut self) {
        self.0.disconnect();
    }
}

/// The probes of one owner.
pub(super) struct Probes {
    pub(super) owner: Owner,
    pub(super) config: Arc<ServerConfig>,
    /// This standby's own endpoints.
    pub(super) local: Endpoints,
    pub(super) route: watch::Sender<ProxyRoute>,
    pub(super) reachability: watch::Sender<Reachability>,
    /// Set while the owner does not respond.
    pub(super) unanswered_since: watch::Sender<Option<LastResponse>>,
    /// The disk space that this standby offers for a takeover.
    pub(super) spare_bytes: watch::Receiver<Option<u64>>,
    /// The error of the last poll of the bucket, if it failed.
    pub(super) bucket_error: watch::Receiver<Option<String>>,
}

impl Probes {
    /// Returns the message for an owner that uses the same store. If responses get lost, it must miss this standby too.
    fn message(&self, id: u64) -> Option<HeaderValue> {
        if self.bucket_error.borrow().is_some() {
            return Message::StandbyFailing.encode(&self.owner);
        }
        let spare_bytes = self.spare_bytes.borrow().filter(|_| self.unanswered_since.borrow().is_none())?;
        Message::StandbyReady { id, spare_bytes }.encode(&self.owner)
    }

    /// Sends one probe, and updates `last` and `unanswered_since`.
    async fn send(
        &self,
        peer: &Upstream,
        message: Option<HeaderValue>,
        last: &mut LastResponse,
    ) -> io::Result<()> {
        let publish = |since: Option<LastResponse>| {
            self.unanswered_since
                .send_if_modified(|known| std::mem::replace(known, since).is_some() != since.is_some());
        };
        let mut response = pin!(timeout(PROBE_TIMEOUT, peer.probe_owner(&self.owner.id, message)));
        let response = if let Ok(response) = timeout(PROBE_LATENCY_MAX, &mut response).await {
            response
        } else {
            publish(Some(*last));
            response.await
        };

        let headers =
            response.unwrap_or_else(|elapsed| Err(elapsed.into())).inspect_err(|_| publish(Some(*last)))?;
        *last = LastResponse { at: Instant::now(), has_promise: headers.contains_key(PROMISE_HEADER) };
        publish(None);
        Ok(())
    }

    /// Fails unless the owner uses this standby's store. Requests for a copy must not reach the original's owner.
    async fn ensure_same_store(&self, peer: &Upstream) -> io::Result<()> {
        let namespace = self.config.location.as_ref().map_or("", |location| &location.namespace);
        peer::ensure_same_store(&self.owner, peer, namespace).await
    }
}

/// Probes the owner until cancelled, and publishes each result to `route` and `reachability`. Returns at once if the
/// owner advertises no HTTP API port.
pub(super) async fn probe(probes: Probes) {
    let Probes { owner, config, local, route, reachability, .. } = &probes;
    let endpoints = owner.endpoints.clone().unwrap_or_default();
    let guard = DisconnectGuard(Arc::new(OwnerPorts::new(&endpoints, config)));
    let ports = &guard.0;
    let location = &owner.location;

    let pause = |reason: String, probe_error: Option<String>| {
        route.send_modify(|route| {
            let since = match route {
                ProxyRoute::Forward(_) => Some(Instant::now()),
                ProxyRoute::Wait { since, .. } => *since,
            };
            *route = ProxyRoute::Wait { reason, probe_error, since };
        });
    };
    pause(format!("the server at {location} has not responded yet"), None);
    let Some(peer) = ports.get(Port::Http) else {
        reachability.send_replace(Reachability::Unreachable);
        return;
    };

    let mut uses_same_store = false;
    let mut certificate_read_at: Option<Instant> = None;
    let id = RandomState::new().hash_one(0);
    let mut last_response = LastResponse { at: Instant::now(), has_promise: false };
    loop {
        let message = probes.message(id).filter(|_| uses_same_store);
        let mut result = probes.send(peer, message, &mut last_response).await;
        let is_certificate_rejected =
            result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::InvalidData);
        if is_certificate_rejected
            && certificate_read_at.is_none_or(|at| at.elapsed() >= STORE_RETRY_INTERVAL)
        {
            peer::load_renewed_certificate(owner, peer).await;
            certificate_read_at = Some(Instant::now());
            continue;
        }

        let mut interval = PROBE_INTERVAL;
        if result.is_ok() && !uses_same_store {
            result = probes.ensure_same_store(peer).await;
            uses_same_store = result.is_ok();
            // The first message follows at once, so that the short timeout applies as soon as clients are served.
            if uses_same_store {
                continue;
            }
            interval = STORE_RETRY_INTERVAL;
        }
        match (&result, proxy_incompatibility(local, &endpoints)) {
            (Ok(()), None) => drop(route.send_replace(ProxyRoute::Forward(Arc::clone(ports)))),
            (Ok(()), Some(reason)) => {
                pause(
                    format!("requests are not proxied to the server at {location}, because {reason}"),
                    None,
                );
            }
            (Err(error), _) => {
                let probe_error = format!("{}: {error}", peer.address);
                pause(
                    format!("the server at {location} does not respond on {probe_error}"),
                    Some(probe_error),
                );
            }
        }

        let current = if result.is_ok() { Reachability::Reachable } else { Reachability::Unreachable };
        reachability.send_if_modified(|previous| std::mem::replace(previous, current) != current);
        sleep(interval).await;
    }
}

/// Returns why this standby must not proxy to the owner, if so. Only the owner performs authentication, so it must be
/// at least as strict. All ports but the HTTP API pass TLS through, so both servers must use TLS or neither.
pub(super) fn proxy_incompatibility(local: &Endpoints, owner: &Endpoints) -> Option<&'static str> {
    if local.has_tokens && !owner.has_tokens {
        Some("the owner requires no token, and this server has --http-token")
    } else if local.has_keys && !owner.has_keys {
        Some("the owner requires no access key, and this server has --keys")
    } else {
        (local.certificate.is_some() != owner.certificate.is_some())
            .then_some("only one of the two servers has --tls-cert")
    }
}
