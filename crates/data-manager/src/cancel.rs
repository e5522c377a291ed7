//! `CancelToken`: a shared flag that tells a running task to stop.

use std::sync::Arc;

use tokio::sync::SetOnce;

/// A flag that tells a running task to stop. Each of its clones can set it, and none can reset it.
#[derive(Debug, Clone, Default)]
pub(crate) struct CancelToken(Arc<SetOnce<()>>);

impl CancelToken {
    pub(crate) fn cancel(&self) {
        // An error means that the flag was set before.
        drop(self.0.set(()));
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        self.0.initialized()
    }

    /// Waits until the flag is set.
    pub(crate) async fn cancelled(&self) {
        self.0.wait().await;
    }
}
