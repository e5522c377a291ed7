//! `Shutdown`: why a log was shut down, by a close or by a failure.
//!
//! To callers, the shutdown and the unlocking of the directory are atomic. A caller that sees the shutdown can reopen
//! the log. A caller that sees no shutdown after a read knows that no later writer has changed the bytes that it read.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::error::Error;

/// The shutdown state of a log, which is set once.
#[derive(Debug, Default)]
pub(crate) struct Shutdown {
    /// Set before the directory is unlocked.
    has_begun: AtomicBool,
    /// Set after the directory is unlocked.
    why: OnceLock<Error>,
}

impl Shutdown {
    /// Shuts the log down, unless it already is. `unlock` releases the directory lock. It must be quick, because
    /// concurrent callers of `get` block meanwhile.
    pub(super) fn end(&self, why: &Error, unlock: impl FnOnce()) {
        self.why.get_or_init(|| {
            self.has_begun.store(true, Ordering::SeqCst);
            unlock();
            why.clone()
        });
    }

    /// Returns why the log was shut down. While the log is open, this costs one atomic load.
    #[inline]
    pub(super) fn get(&self) -> Option<&Error> {
        self.has_begun.load(Ordering::Acquire).then(|| self.why.wait())
    }

    /// Waits for a shutdown that is in progress, and returns its reason.
    pub(crate) fn wait(&self) -> &Error {
        self.why.wait()
    }
}
