//! Mutexes, and the condition variables that wait with them.

use std::ops::{Deref, DerefMut};
use std::sync::{self as real, LockResult, PoisonError};
use std::time::Duration;

use shuttle::sync as scheduled;

use crate::Either::{self, Real, Scheduled};

#[derive(Debug)]
pub struct Mutex<T>(Either<real::Mutex<T>, scheduled::Mutex<T>>);

#[derive(Debug)]
pub struct MutexGuard<'a, T>(Either<real::MutexGuard<'a, T>, scheduled::MutexGuard<'a, T>>);

#[derive(Debug)]
pub struct Condvar(Either<real::Condvar, scheduled::Condvar>);

#[derive(Debug)]
pub struct WaitTimeoutResult(bool);

impl<T> Mutex<T> {
    pub fn new(value: T) -> Mutex<T> {
        Mutex(Either::make(value, real::Mutex::new, scheduled::Mutex::new))
    }

    pub fn lock(&self) -> LockResult<MutexGuard<'_, T>> {
        match &self.0 {
            Real(mutex) => map(mutex.lock(), |guard| MutexGuard(Real(guard))),
            Scheduled(mutex) => map(mutex.lock(), |guard| MutexGuard(Scheduled(guard))),
        }
    }
}

impl<T: Default> Default for Mutex<T> {
    fn default() -> Mutex<T> {
        Mutex::new(T::default())
    }
}

impl<T> Deref for MutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        either!(&self.0, guard => guard)
    }
}

impl<T> DerefMut for MutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        either!(&mut self.0, guard => guard)
    }
}

/// Waits with a guard of the same kind. `$wrap` makes the result, with `$guard_of` for the guard in it.
macro_rules! wait {
    ($condvar:expr, $guard:expr, $wait:ident($($argument:expr),*), $guard_of:ident => $wrap:expr) => {
        match (&$condvar.0, $guard.0) {
            (Real(condvar), Real(guard)) => {
                let $guard_of = |guard| MutexGuard(Real(guard));
                map(condvar.$wait(guard, $($argument),*), $wrap)
            }
            (Scheduled(condvar), Scheduled(guard)) => {
                let $guard_of = |guard| MutexGuard(Scheduled(guard));
                map(condvar.$wait(guard, $($argument),*), $wrap)
            }
            _ => unreachable!("nothing that is made under the scheduler outlives it"),
        }
    };
}

impl Condvar {
    pub fn new() -> Condvar {
        Condvar(Either::make((), |()| real::Condvar::new(), |()| scheduled::Condvar::new()))
    }

    pub fn wait<'a, T>(&self, guard: MutexGuard<'a, T>) -> LockResult<MutexGuard<'a, T>> {
        wait!(self, guard, wait(), guard_of => guard_of)
    }

    pub fn wait_timeout<'a, T>(
        &self,
        guard: MutexGuard<'a, T>,
        time: Duration,
    ) -> LockResult<(MutexGuard<'a, T>, WaitTimeoutResult)> {
        wait!(self, guard, wait_timeout(time), guard_of => |(guard, end)| {
            (guard_of(guard), WaitTimeoutResult(end.timed_out()))
        })
    }

    pub fn wait_timeout_while<'a, T>(
        &self,
        guard: MutexGuard<'a, T>,
        time: Duration,
        condition: impl FnMut(&mut T) -> bool,
    ) -> LockResult<(MutexGuard<'a, T>, WaitTimeoutResult)> {
        wait!(self, guard, wait_timeout_while(time, condition), guard_of => |(guard, end)| {
            (guard_of(guard), WaitTimeoutResult(end.timed_out()))
        })
    }

    pub fn notify_one(&self) {
        either!(&self.0, condvar => condvar.notify_one());
    }

    pub fn notify_all(&self) {
        either!(&self.0, condvar => condvar.notify_all());
    }
}

impl Default for Condvar {
    fn default() -> Condvar {
        Condvar::new()
    }
}

impl WaitTimeoutResult {
    pub fn timed_out(&self) -> bool {
        self.0
    }
}

/// Changes the value of a result, whether its lock is poisoned or not.
fn map<A, B>(result: LockResult<A>, change: impl FnOnce(A) -> B) -> LockResult<B> {
    match result {
        Ok(value) => Ok(change(value)),
        Err(poisoned) => Err(PoisonError::new(change(poisoned.into_inner()))),
    }
}
