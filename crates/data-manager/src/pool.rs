//! Runs blocking work without stalling the other tasks of a Tokio runtime.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs work that may block on a disk or use the CPU for milliseconds. Called from the data manager's own tasks.
///
/// On a multi-threaded runtime, other threads take over this thread's tasks. On a single-threaded runtime the work runs
/// inline, as simulations require.
pub(crate) fn blocking<R>(work: impl FnOnce() -> R) -> R {
    let runtime = Handle::try_current();
    if runtime.is_ok_and(|runtime| runtime.runtime_flavor() != RuntimeFlavor::CurrentThread) {
        tokio::task::block_in_place(work)
    } else {
        work()
    }
}

/// Like [`blocking`], but safe on any thread of the embedding program. That thread may run a `LocalSet`, where
/// `block_in_place` panics, because no other thread can take over its tasks.
pub(crate) fn blocking_anywhere<R>(work: impl FnOnce() -> R) -> R {
    if runs_spawned_tasks() { blocking(work) } else { work() }
}

/// Returns whether this thread is currently running tasks of `tokio::spawn`. It is false on a thread of
/// `spawn_blocking`, and in `block_on` of a multi-threaded runtime, with or without a `LocalSet`.
///
/// Tokio has no stable API for this, so the function polls `yield_now` once. On a thread that runs tasks, `yield_now`
/// keeps a clone of the waker for later, which shows in the reference count. Elsewhere it wakes immediately.
pub(crate) fn runs_spawned_tasks() -> bool {
    struct Probe;
    #[expect(clippy::manual_noop_waker, reason = "the clones of this waker are counted")]
    impl Wake for Probe {
        fn wake(self: Arc<Probe>) {}
    }
    let probe = Arc::new(Probe);
    let waker = Waker::from(Arc::clone(&probe));
    let _pending = pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(&waker));
    drop(waker);
    Arc::strong_count(&probe) > 1
}
