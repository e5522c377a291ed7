//! Runs blocking work so that the other tasks of a runtime can continue.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs work of one of the hold's tasks that may block on a disk or use a core for milliseconds.
///
/// If the runtime has several threads, the others take over the remaining tasks. A single thread runs everything
/// in turn, as simulations need it.
pub(crate) fn blocking<R>(work: impl FnOnce() -> R) -> R {
    let runtime = Handle::try_current();
    if runtime.is_ok_and(|runtime| runtime.runtime_flavor() != RuntimeFlavor::CurrentThread) {
        tokio::task::block_in_place(work)
    } else {
        work()
    }
}

/// Like [`blocking`], on a thread of the caller. That thread may run a `LocalSet`, whose tasks no other thread
/// can take over, and where tokio panics at the attempt.
pub(crate) fn blocking_anywhere<R>(work: impl FnOnce() -> R) -> R {
    if runs_spawned_tasks() { blocking(work) } else { work() }
}

/// Returns whether this thread runs the tasks of `tokio::spawn` at the moment. A thread of `spawn_blocking`
/// does not, and neither does one in `block_on` of a multi-threaded runtime, with or without a `LocalSet`.
///
/// Tokio has no stable call for this question. But only on such a thread does `yield_now` keep the waker for
/// later. Everywhere else it wakes at once.
pub(crate) fn runs_spawned_tasks() -> bool {
    struct Probe;
    impl Wake for Probe {
        fn wake(self: Arc<Probe>) {}
    }
    let probe = Arc::new(Probe);
    let waker = Waker::from(Arc::clone(&probe));
    let _pending = pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(&waker));
    drop(waker);
    Arc::strong_count(&probe) > 1
}
