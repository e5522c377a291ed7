//! `Wakeup`: tells the data manager's task loop, which starts downloads and removals, that there may be work.

use tokio::sync::Notify;

use crate::sync::atomic::{AtomicBool, Ordering};

/// Wakes the task loop. Dropped pins use it, on any thread.
#[derive(Debug, Default)]
pub(crate) struct Wakeup {
    notified: Notify,
    /// Whether the last pin of a chunk that is no longer visible was dropped, so that there may be files to remove.
    is_unpinned: AtomicBool,
}

impl Wakeup {
    /// Wakes the task loop to collect unpinned chunks. Never blocks or fails, because `drop` calls it, on any thread.
    pub(crate) fn unpinned(&self) {
        self.is_unpinned.store(true, Ordering::Release);
        self.notify();
    }

    /// Returns whether `unpinned` was called, and resets the flag.
    pub(super) fn take_unpinned(&self) -> bool {
        self.is_unpinned.swap(false, Ordering::AcqRel)
    }

    /// Wakes the task loop.
    pub(crate) fn notify(&self) {
        self.notified.notify_one();
    }

    /// Waits for a call of `notify` or `unpinned`.
    pub(crate) async fn notified(&self) {
        self.notified.notified().await;
    }
}
