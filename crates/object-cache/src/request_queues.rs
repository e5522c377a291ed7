//! `RequestQueues`: lets one request at a time *revalidate* an object, that is, request its current version from the
//! store. The others wait in a queue, and then usually find the response recorded, so that they need no request of
//! their own.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

use host::locked;
use object_store::path::Path;
use tokio::sync::OwnedMutexGuard;

/// At this many queues, the empty ones are removed.
const QUEUES_MAX: usize = 1_000;

/// Each object has one queue in each lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Lane {
    Normal,
    /// For requests that have waited too long in the normal lane.
    Bypass,
}

/// A queue is a fair async mutex, and exists while a request holds or awaits it. Its flag says that responses cannot
/// be shared, and is set by [`QueueGuard::release_all`].
type Queue = tokio::sync::Mutex<bool>;

#[derive(Debug, Default)]
pub(crate) struct RequestQueues(Mutex<HashMap<(Path, Lane), Weak<Queue>>>);

/// Held by the request at the front of a queue. Dropping it lets the next request proceed.
#[derive(Debug)]
pub(crate) struct QueueGuard(OwnedMutexGuard<bool>);

impl RequestQueues {
    /// Joins an object's queue, and waits until this request is at its front.
    pub(crate) async fn enter(&self, location: &Path, lane: Lane) -> QueueGuard {
        let queue = {
            let mut queues = locked(&self.0);
            if queues.len() >= QUEUES_MAX {
                queues.retain(|_, queue| queue.strong_count() > 0);
            }
            let slot = queues.entry((location.clone(), lane)).or_default();
            slot.upgrade().unwrap_or_else(|| {
                let queue = Arc::default();
                *slot = Arc::downgrade(&queue);
                queue
            })
        };
        QueueGuard(queue.lock_owned().await)
    }
}

impl QueueGuard {
    /// Tells the waiting requests that responses cannot be shared, so that they send their own requests concurrently.
    pub(crate) fn release_all(mut self) {
        *self.0 = true;
    }

    /// Returns false after [`QueueGuard::release_all`].
    pub(crate) fn is_shareable(&self) -> bool {
        !*self.0
    }
}
