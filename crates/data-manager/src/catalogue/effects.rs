//! `Effects`: the side effects of a state change, which are deferred until the lock is released. Pure.

use std::sync::Arc;
use std::time::Duration;

use crate::cancel::CancelToken;
use crate::catalogue::chunk_ref::ReadyChunk;
use crate::event::Event;

/// Collected while the state changes, and carried out after the lock is released.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    /// The time of the change, since the data manager was opened.
    pub(crate) now: Duration,
    pub(crate) events: Vec<Event>,
    /// Downloads to stop.
    pub(crate) cancels: Vec<CancelToken>,
    /// The catalogue's own references to chunks that were hidden. They are dropped without the lock, because the drop
    /// of the last reference wakes the task loop.
    pub(crate) released: Vec<Arc<ReadyChunk>>,
    /// Whether the task loop has new work.
    pub(crate) wakes: bool,
    /// Whether waiting callers must be notified although there is no event.
    pub(crate) notifies_waiters: bool,
}
