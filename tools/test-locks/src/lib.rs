//! Locks, atomics and threads for the unit tests of the log and the data manager. Within [`scheduled`] they are
//! `shuttle`'s, whose scheduler chooses at each operation which thread continues. Elsewhere they are the standard
//! library's. So one build of a crate runs both its ordinary tests and its tests of thread interleavings.
//!
//! Each item does what its namesake in the standard library does, and only those exist that the crates use.

use std::cell::Cell;

/// Does the same with both kinds of a value.
macro_rules! either {
    ($value:expr, $inner:ident => $work:expr) => {
        match $value {
            $crate::Either::Real($inner) => $work,
            $crate::Either::Scheduled($inner) => $work,
        }
    };
}

#[expect(missing_docs, reason = "the standard library documents each item")]
pub mod atomic;
#[expect(missing_docs, reason = "the standard library documents each item")]
mod mutex;
#[expect(missing_docs, reason = "the standard library documents each item")]
pub mod thread;

pub use mutex::{Condvar, Mutex, MutexGuard, WaitTimeoutResult};

thread_local! {
    /// The scheduler runs all threads of a test on the thread that has called it, so all of them see this.
    static IS_SCHEDULED: Cell<bool> = const { Cell::new(false) };
}

/// Runs calls of `shuttle`, such as `check_random` or `replay`. Locks and threads created meanwhile belong to its
/// scheduler.
pub fn scheduled(calls: impl FnOnce()) {
    struct Ending;
    impl Drop for Ending {
        fn drop(&mut self) {
            IS_SCHEDULED.set(false);
        }
    }
    IS_SCHEDULED.set(true);
    let _ending = Ending;
    calls();
}

/// The standard library's version of a value, or `shuttle`'s. It is chosen when the value is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Either<R, S> {
    Real(R),
    Scheduled(S),
}

impl<R, S> Either<R, S> {
    fn make<T>(from: T, real: impl FnOnce(T) -> R, scheduled: impl FnOnce(T) -> S) -> Either<R, S> {
        if IS_SCHEDULED.get() { Either::Scheduled(scheduled(from)) } else { Either::Real(real(from)) }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::atomic::{AtomicUsize, Ordering};
    use super::*;

    /// Each of two threads counts once. `count` returns the sum so far.
    fn count_twice<T: Default + Send + Sync + 'static>(count: fn(&T) -> usize) {
        let shared = Arc::new(T::default());
        let other = Arc::clone(&shared);
        let counting = thread::spawn(move || count(&other));
        assert_eq!(count(&shared) + counting.join().unwrap(), 1 + 2, "a count was lost");
    }

    #[test]
    #[should_panic(expected = "a count was lost")]
    fn the_scheduler_comes_between_two_calls_of_an_atomic() {
        let count = |number: &AtomicUsize| {
            let sum = number.load(Ordering::SeqCst) + 1;
            number.store(sum, Ordering::SeqCst);
            sum
        };
        scheduled(|| shuttle::check_dfs(move || count_twice(count), None));
    }

    #[test]
    #[should_panic(expected = "a count was lost")]
    fn the_scheduler_comes_between_two_locks() {
        let count = |number: &Mutex<usize>| {
            let sum = *number.lock().unwrap() + 1;
            *number.lock().unwrap() = sum;
            sum
        };
        scheduled(|| shuttle::check_dfs(move || count_twice(count), None));
    }

    #[test]
    fn the_same_code_runs_with_the_scheduler_and_after_it() {
        let count = |number: &AtomicUsize| number.fetch_add(1, Ordering::SeqCst) + 1;
        scheduled(|| shuttle::check_dfs(move || count_twice(count), None));
        count_twice(count);
    }
}
