//! Locks, atomics and `ArcSwap`, as the hold uses them. In this crate's unit tests, a scheduler can take
//! them over to try interleavings. The code that uses them is the same.

#[cfg(not(test))]
pub(crate) use std::sync::{Condvar, Mutex, MutexGuard, atomic};

#[cfg(not(test))]
pub(crate) use arc_swap::ArcSwap;
#[cfg(test)]
pub(crate) use test_locks::{Condvar, Mutex, MutexGuard, atomic};

#[cfg(test)]
pub(crate) use self::scheduled::ArcSwap;
pub(crate) use self::uncontrolled::{PlainMutex, lock};

/// For locks that the scheduler does not control.
mod uncontrolled {
    use std::sync::{Mutex, MutexGuard, PoisonError};

    pub(crate) type PlainMutex<T> = Mutex<T>;

    /// Locks data that is usable even if a thread has panicked while it held the lock.
    pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
        mutex.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The scheduler knows no `ArcSwap`, so this one is made of a lock that it knows.
#[cfg(test)]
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
