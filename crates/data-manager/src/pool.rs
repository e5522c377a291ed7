//! Runs the blocking work of a task, so that other tasks of its runtime can continue.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs work that may block on a disk or use a core for milliseconds.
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
