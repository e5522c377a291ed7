//! Locks, atomics and `ArcSwap`, as the hold uses them. The `interleavings` tests replace them by versions
//! that a test scheduler controls. The code that uses them is the same.

#[cfg(not(all(test, feature = "interleavings")))]
pub(crate) use std::sync::{Condvar, Mutex, MutexGuard, atomic};

#[cfg(not(all(test, feature = "interleavings")))]
pub(crate) use arc_swap::ArcSwap;
#[cfg(all(test, feature = "interleavings"))]
pub(crate) use shuttle::sync::{Condvar, Mutex, MutexGuard, atomic};

#[cfg(all(test, feature = "interleavings"))]
pub(crate) use self::scheduled::ArcSwap;
pub(crate) use self::uncontrolled::{PlainMutex, lock};

/// For locks that the `interleavings` tests do not control.
mod uncontrolled {
    use std::sync::{Mutex, MutexGuard, PoisonError};

    pub(crate) type PlainMutex<T> = Mutex<T>;

    /// Locks data that is usable even if a thread has panicked while it held the lock.
    pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
        mutex.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The scheduler runs all threads of a test on one thread, and chooses at each operation of these types which
/// of them continues. These types panic outside the `interleavings` tests.
#[cfg(all(test, feature = "interleavings"))]
mod scheduled {
    use std::sync::Arc;

    use super::Mutex;

    /// Does the same as `arc_swap`, with each call as a single step.
    #[derive(Debug, Default)]
    pub(crate) struct ArcSwap<T>(Mutex<Arc<T>>);

    impl<T> ArcSwap<T> {
        pub(crate) fn from_pointee(value: T) -> ArcSwap<T> {
            ArcSwap(Mutex::new(Arc::new(value)))
        }

        pub(crate) fn load(&self) -> Arc<T> {
            Arc::clone(&self.0.lock().expect("no test panics in it"))
        }

        pub(crate) fn load_full(&self) -> Arc<T> {
            self.load()
        }

        pub(crate) fn store(&self, value: Arc<T>) {
            *self.0.lock().expect("no test panics in it") = value;
        }
    }
}
