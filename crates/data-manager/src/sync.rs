//! The locks, atomics and `ArcSwap` of this crate. Unit tests replace them with versions that the deterministic
//! thread scheduler of `test_locks` controls, to explore thread interleavings of the same code.

#[cfg(not(test))]
pub(crate) use std::sync::{Condvar, Mutex, MutexGuard, atomic};

#[cfg(not(test))]
pub(crate) use arc_swap::ArcSwap;
#[cfg(test)]
pub(crate) use test_locks::{Condvar, Mutex, MutexGuard, atomic};

#[cfg(test)]
pub(crate) use self::scheduled::ArcSwap;
pub(crate) use self::uncontrolled::{PlainMutex, lock};

/// The standard library's mutex, in tests too. It is for locks whose interleavings the tests do not explore.
mod uncontrolled {
    use std::sync::{Mutex, MutexGuard, PoisonError};

    pub(crate) type PlainMutex<T> = Mutex<T>;

    /// Locks a mutex and ignores poisoning. The data must stay usable if a thread panics while it holds the lock.
    pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
        mutex.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The test scheduler cannot control `arc_swap`, so this replacement is built on a lock that it does control.
#[cfg(test)]
mod scheduled {
    use std::sync::Arc;

    use super::Mutex;

    /// Has the methods of `arc_swap::ArcSwap` that this crate uses. Each call is one step for the test scheduler.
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
