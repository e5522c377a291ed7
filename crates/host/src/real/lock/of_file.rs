//! `FileLock`: the lock of a single file, held through a descriptor or, when idle, through a memory map.

use std::path::PathBuf;
use std::{io, process};

use rustix::fs::{FlockOperation, Mode, OFlags, flock, open};
use rustix::io::{Errno, retry_on_intr};

use super::{BUSY_TIMEOUT, Flocked, RealLock, retry_for, text_of};
use crate::lock::HeldLock;
use crate::mapped::Mapped;

/// The lock of a single file.
#[derive(Debug)]
pub(crate) enum FileLock {
    Open { lock: RealLock, path: PathBuf },
    Resting { _lock: MappedLock },
}

/// A file lock whose descriptor is closed.
#[derive(Debug)]
pub(crate) struct MappedLock {
    /// Keeps the file open, and so locked. It is never read.
    map: Option<Mapped>,
    path: PathBuf,
    signature: String,
    /// The process that has taken the lock. A fork that drops its copy does not wait for the end of the lock.
    pid: Option<u32>,
}

impl HeldLock for FileLock {
    fn rest(&mut self) {
        if let FileLock::Open { lock, path } = self
            && let Some(map) = lock.file.map()
        {
            let path = path.clone();
            let signature = lock.signature.clone();
            let pid = lock.file.pid.take();
            *self = FileLock::Resting { _lock: MappedLock { map: Some(map), path, signature, pid } };
        }
    }
}

impl Drop for MappedLock {
    /// Releases the lock, and waits until the release has taken effect. There is no descriptor to unlock, and a child
    /// that another thread is spawning may briefly have a copy of the former descriptor or of the map.
    fn drop(&mut self) {
        self.map = None;
        if self.pid != Some(process::id()) {
            return;
        }
        let how = OFlags::RDWR | OFlags::CLOEXEC | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY;
        let Ok(file) = open(&self.path, how, Mode::empty()).map(Flocked::new) else { return };
        let has_ended = || {
            text_of(&file).as_ref() != Some(&self.signature)
                || retry_on_intr(|| flock(&file, FlockOperation::NonBlockingLockExclusive))
                    != Err(Errno::WOULDBLOCK)
        };
        drop(retry_for(BUSY_TIMEOUT, || io::Result::Ok(has_ended().then_some(()))));
    }
}
