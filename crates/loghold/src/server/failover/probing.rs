//! A standby's liveness probes of the owner. Their results decide whether the proxy forwards clients or keeps them
//! waiting.

use std::sync::Arc;
use std::time::Duration;

use streams::{Endpoints, Owner};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::server::config::ServerConfig;
use crate::server::proxy::{OwnerPorts, Port, ProxyRoute};

/// The probe interval. On average, half of it is added to the failover time of a rolling update.
const PROBE_INTERVAL: Duration = Duration::from_millis(100);
/// The timeout of one probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether the owner responded to the last probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reachability {
    Unknown,
    Reachable,
    Unreachable,
}

/// Closes all proxy connections to an owner when dropped.
struct DisconnectGuard(Arc<OwnerPorts>);

impl Drop for DisconnectGuard {
    fn drop(&mut self) {
        self.0.disconnect();
    }
}

/// Probes `owner` until cancelled, and publishes each result to `route` and `reachability`. Returns at once if the
/// owner advertises no HTTP API port.
pub(super) async fn probe(
    owner: Owner,
    config: Arc<ServerConfig>,
    local: Endpoints,
    route: watch::Sender<ProxyRoute>,
    reachability: watch::Sender<Reachability>,
) {
    let endpoints = owner.endpoints.unwrap_or_default();
    let guard = DisconnectGuard(Arc::new(OwnerPorts::new(&endpoints, &config)));
    let ports = &guard.0;
    let location = &owner.location;
    let pause = |reason: String| {
        route.send_modify(|route| {
            let since = match route {
                ProxyRoute::Forward(_) => Some(Instant::now()),
                ProxyRoute::Wait { since, .. } => *since,
            };
            *route = ProxyRoute::Wait { reason, since };
        });
    };
    pause(format!("the daemon of {location} has not answered yet"));
    let Some(peer) = ports.get(Port::Http) else {
        reachability.send_replace(Reachability::Unreachable);
        return;
    };
    loop {
        let result = timeout(PROBE_TIMEOUT, peer.probe_owner(&owner.id))
            .await
            .unwrap_or_else(|elapsed| Err(elapsed.into()));
        match (&result, proxy_incompatibility(&local, &endpoints)) {
            (Ok(()), None) => drop(route.send_replace(ProxyRoute::Forward(Arc::clone(ports)))),
            (Ok(()), Some(reason)) => {
                pause(format!("nothing is passed on to the daemon of {location}, because {reason}"));
            }
            (Err(error), _) => {
                pause(format!("the daemon of {location} does not answer at {}: {error}", peer.address));
            }
        }
        let current = if result.is_ok() { Reachability::Reachable } else { Reachability::Unreachable };
        reachability.send_if_modified(|previous| std::mem::replace(previous, current) != current);
        sleep(PROBE_INTERVAL).await;
    }
}

/// Returns why this standby must not proxy to the owner, if so. Only the owner performs authentication, so it must be
/// at least as strict. The S3 and Kafka ports pass TLS through, so both servers must use TLS or neither.
pub(super) fn proxy_incompatibility(local: &Endpoints, owner: &Endpoints) -> Option<&'static str> {
    if local.has_tokens && !owner.has_tokens {
        Some("it asks for no token, and this one has --http-token")
    } else if local.has_keys && !owner.has_keys {
        Some("it asks for no key, and this one has --keys")
    } else {
        (local.certificate.is_some() != owner.certificate.is_some())
            .then_some("only one of the two has --tls-cert")
    }
}
