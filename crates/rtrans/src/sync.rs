//! The locks, atomics and threads of group commit. They are those of the standard library, except in this
//! crate's unit tests, where a scheduler can take them over to try interleavings.

#[cfg(not(test))]
pub(crate) use std::sync::{Condvar, Mutex, MutexGuard, atomic};
#[cfg(not(test))]
pub(crate) use std::thread;

#[cfg(test)]
pub(crate) use test_locks::{Condvar, Mutex, MutexGuard, atomic, thread};
