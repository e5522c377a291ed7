//! Threads.

use std::time::Duration;
use std::{io, thread as real};

use shuttle::thread as scheduled;

use crate::Either::{self, Real, Scheduled};

#[derive(Debug, Default)]
pub struct Builder {
    name: String,
}

#[derive(Debug)]
pub struct JoinHandle<T> {
    handle: Either<real::JoinHandle<T>, scheduled::JoinHandle<T>>,
    thread: Thread,
}

#[derive(Clone, Debug)]
pub struct Thread(Either<real::Thread, scheduled::Thread>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ThreadId(Either<real::ThreadId, scheduled::ThreadId>);

impl Builder {
    pub fn new() -> Builder {
        Builder::default()
    }

    #[must_use]
    pub fn name(mut self, name: String) -> Builder {
        self.name = name;
        self
    }

    pub fn spawn<T: Send + 'static>(
        self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<JoinHandle<T>> {
        let started = Either::make(
            (self.name, work),
            |(name, work)| real::Builder::new().name(name).spawn(work),
            |(name, work)| scheduled::Builder::new().name(name).spawn(work),
        );
        match started {
            Real(handle) => handle.map(|handle| JoinHandle {
                thread: Thread(Real(handle.thread().clone())),
                handle: Real(handle),
            }),
            Scheduled(handle) => handle.map(|handle| JoinHandle {
                thread: Thread(Scheduled(handle.thread().clone())),
                handle: Scheduled(handle),
            }),
        }
    }
}

impl<T> JoinHandle<T> {
    pub fn join(self) -> real::Result<T> {
        either!(self.handle, handle => handle.join())
    }

    pub fn thread(&self) -> &Thread {
        &self.thread
    }
}

impl Thread {
    pub fn id(&self) -> ThreadId {
        match &self.0 {
            Real(thread) => ThreadId(Real(thread.id())),
            Scheduled(thread) => ThreadId(Scheduled(thread.id())),
        }
    }

    pub fn unpark(&self) {
        either!(&self.0, thread => thread.unpark());
    }
}

/// # Panics
/// If the system has no thread to give.
pub fn spawn<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    Builder::new().spawn(work).expect("a test gets its few threads")
}

pub fn current() -> Thread {
    Thread(Either::make((), |()| real::current(), |()| scheduled::current()))
}

pub fn park() {
    Either::make((), |()| real::park(), |()| scheduled::park());
}

pub fn park_timeout(time: Duration) {
    Either::make(time, real::park_timeout, scheduled::park_timeout);
}

pub fn yield_now() {
    Either::make((), |()| real::yield_now(), |()| scheduled::yield_now());
}
