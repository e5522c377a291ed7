//! Asks the owner again and again whether it is there, and routes the clients by its answers.

use std::sync::Arc;
use std::time::Duration;

use streams::{Door, Owner};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::server::chosen::Chosen;
use crate::server::to_owner::{Port, Ports, Route};

/// A rolling update pauses for half of this, besides the take-over itself.
const PROBE_EVERY: Duration = Duration::from_millis(100);
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// What the last probe has shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reach {
    Unknown,
    Answers,
    Silent,
}

/// The probes of one owner. Dropping it ends the connections to that owner.
struct Probed(Arc<Ports>);

impl Drop for Probed {
    fn drop(&mut self) {
        self.0.give_up();
    }
}

/// It never ends.
pub(super) async fn probe(
    owner: Owner,
    (chosen, own): (Arc<Chosen>, Door),
    route: watch::Sender<Route>,
    reach: watch::Sender<Reach>,
) {
    let door = owner.door.unwrap_or_default();
    let (Probed(ports), place) = (&Probed(Arc::new(Ports::of(&door, &chosen))), &owner.place);
    let hold = |why: String| {
        route.send_modify(|route| {
            let since = match route {
                Route::To(_) => Some(Instant::now()),
                Route::Held(_, since) => *since,
            };
            *route = Route::Held(why, since);
        });
    };
    hold(format!("the daemon of {place} has not answered yet"));
    let Some(peer) = ports.get(Port::Operators) else {
        reach.send_replace(Reach::Silent);
        return;
    };
    loop {
        let answer =
            timeout(ANSWER_MAX, peer.expect_owner(&owner.id)).await.unwrap_or_else(|late| Err(late.into()));
        match (&answer, why_unfit(&own, &door)) {
            (Ok(()), None) => drop(route.send_replace(Route::To(Arc::clone(ports)))),
            (Ok(()), Some(why)) => {
                hold(format!("nothing is passed on to the daemon of {place}, because {why}"));
            }
            (Err(error), _) => {
                hold(format!("the daemon of {place} does not answer at {}: {error}", peer.address));
            }
        }
        let now = if answer.is_ok() { Reach::Answers } else { Reach::Silent };
        reach.send_if_modified(|known| std::mem::replace(known, now) != now);
        sleep(PROBE_EVERY).await;
    }
}

/// Only the owner checks tokens and keys, and two ports are passed on with the client's own TLS.
pub(super) fn why_unfit(own: &Door, owner: &Door) -> Option<&'static str> {
    if own.has_tokens && !owner.has_tokens {
        Some("it asks for no token, and this one has --http-token")
    } else if own.has_keys && !owner.has_keys {
        Some("it asks for no key, and this one has --keys")
    } else {
        (own.certificate.is_some() != owner.certificate.is_some())
            .then_some("only one of the two has --tls-cert")
    }
}
