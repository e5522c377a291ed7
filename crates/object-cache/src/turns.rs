//! `Turns`: the queues of requests that wait for the store's answer about an object.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

use host::locked;
use object_store::path::Path;
use tokio::sync::OwnedMutexGuard;

/// With this many queues, the empty ones are removed.
const QUEUES_MAX: usize = 1_000;

/// Each object has one queue in each lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Lane {
    Usual,
    /// For requests that have waited long in the other lane.
    Overtaking,
}

/// Its value says whether all in it were released. It lives while a request is in it.
type Queue = tokio::sync::Mutex<bool>;

#[derive(Debug, Default)]
pub(crate) struct Turns(Mutex<HashMap<(Path, Lane), Weak<Queue>>>);

/// The next request has its turn when this is dropped.
#[derive(Debug)]
pub(crate) struct Turn(OwnedMutexGuard<bool>);

impl Turns {
    pub(crate) async fn take(&self, location: &Path, lane: Lane) -> Turn {
        let queue = {
            let mut queues = locked(&self.0);
            if queues.len() >= QUEUES_MAX {
                queues.retain(|_, queue| queue.strong_count() > 0);
            }
            let known = queues.entry((location.clone(), lane)).or_default();
            known.upgrade().unwrap_or_else(|| {
                let queue = Arc::default();
                *known = Arc::downgrade(&queue);
                queue
            })
        };
        Turn(queue.lock_owned().await)
    }
}

impl Turn {
    /// Tells all who wait that an answer serves only its own request, so that they ask at the same time.
    pub(crate) fn release_all(mut self) {
        *self.0 = true;
    }

    /// Returns false after [`Turn::release_all`].
    pub(crate) fn is_worth_it(&self) -> bool {
        !*self.0
    }
}
