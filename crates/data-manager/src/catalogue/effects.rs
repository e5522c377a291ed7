//! `Effects`: the side effects of a change to the catalogue's `State`. The state changes under a lock and notifies
//! nobody itself, so it collects events and wakeups here. `DataCatalogue::change` carries them out after unlocking.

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
    /// The catalogue's own references to chunks that readers no longer find. They are dropped without the lock,
    /// because the drop of the last reference wakes the task loop.
    pub(crate) released: Vec<Arc<ReadyChunk>>,
    /// Whether the task loop has new work.
    pub(crate) wakes: bool,
    /// Whether waiting callers must be notified although there is no event.
    pub(crate) notifies_waiters: bool,
}
