//! `Ending`: why a log has ended, by a close or by a failure.
//!
//! To callers, the end and the unlocking of the directory are one step. Whoever learns of the end can open the log
//! again, and whoever finds no end after a read knows that no later writer has changed the bytes.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::error::Error;

/// The end of a log, once it has come.
#[derive(Debug, Default)]
pub(crate) struct Ending {
    /// Set before the directory is unlocked.
    has_begun: AtomicBool,
    /// Set after that.
    why: OnceLock<Error>,
}

impl Ending {
    /// Ends the log, unless it has ended. Callers that ask meanwhile wait for `unlock`, so it must be quick.
    pub(super) fn end(&self, why: &Error, unlock: impl FnOnce()) {
        self.why.get_or_init(|| {
            self.has_begun.store(true, Ordering::SeqCst);
            unlock();
            why.clone()
        });
    }

    /// Returns why the log has ended. While it has not, this costs one load.
    #[inline]
    pub(super) fn get(&self) -> Option<&Error> {
        self.has_begun.load(Ordering::Acquire).then(|| self.why.wait())
    }

    /// Waits for an end that is under way.
    pub(crate) fn wait(&self) -> &Error {
        self.why.wait()
    }
}
