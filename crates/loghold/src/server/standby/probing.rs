//! A standby's liveness probes of the owner. Their results decide whether the proxy forwards clients or keeps them
//! waiting.

use std::sync::Arc;
use std::time::Duration;

use streams::{Door, Owner};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::server::chosen::Chosen;
use crate::server::to_owner::{Port, Ports, Route};

/// The probe interval. On average, half of it is added to the failover time of a rolling update.
const PROBE_EVERY: Duration = Duration::from_millis(100);
/// The timeout of one probe.
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// Whether the owner responded to the last probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reach {
    Unknown,
    Answers,
    Silent,
}

/// Closes all proxy connections to an owner when dropped.
struct Probed(Arc<Ports>);

impl Drop for Probed {
    fn drop(&mut self) {
        self.0.give_up();
    }
}

/// Probes `owner` until cancelled, and publishes each result to `route` and `reachability`. Returns at once if the
/// owner advertises no HTTP API port.
pub(super) async fn probe(
    owner: Owner,
    config: Arc<Chosen>,
    local: Door,
    route: watch::Sender<Route>,
    reachability: watch::Sender<Reach>,
) {
    let endpoints = owner.door.unwrap_or_default();
    let guard = Probed(Arc::new(Ports::of(&endpoints, &config)));
    let ports = &guard.0;
    let location = &owner.place;
    let pause = |reason: String| {
        route.send_modify(|route| {
            let since = match route {
                Route::To(_) => Some(Instant::now()),
                Route::Held { since, .. } => *since,
            };
            *route = Route::Held { reason, since };
        });
    };
    pause(format!("the daemon of {location} has not answered yet"));
    let Some(peer) = ports.get(Port::Operators) else {
        reachability.send_replace(Reach::Silent);
        return;
    };
    loop {
        let result = timeout(ANSWER_MAX, peer.expect_owner(&owner.id))
            .await
            .unwrap_or_else(|elapsed| Err(elapsed.into()));
        match (&result, why_unfit(&local, &endpoints)) {
            (Ok(()), None) => drop(route.send_replace(Route::To(Arc::clone(ports)))),
            (Ok(()), Some(reason)) => {
                pause(format!("nothing is passed on to the daemon of {location}, because {reason}"));
            }
            (Err(error), _) => {
                pause(format!("the daemon of {location} does not answer at {}: {error}", peer.address));
            }
        }
        let current = if result.is_ok() { Reach::Answers } else { Reach::Silent };
        reachability.send_if_modified(|previous| std::mem::replace(previous, current) != current);
        sleep(PROBE_EVERY).await;
    }
}

/// Returns why this standby must not proxy to the owner, if so. Only the owner performs authentication, so it must be
/// at least as strict. The S3 and Kafka ports pass TLS through, so both servers must use TLS or neither.
pub(super) fn why_unfit(local: &Door, owner: &Door) -> Option<&'static str> {
    if local.has_tokens && !owner.has_tokens {
        Some("it asks for no token, and this one has --http-token")
    } else if local.has_keys && !owner.has_keys {
        Some("it asks for no key, and this one has --keys")
    } else {
        (local.certificate.is_some() != owner.certificate.is_some())
            .then_some("only one of the two has --tls-cert")
    }
}
