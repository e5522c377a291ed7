//! `Watch`: waits until another process changes a file, without polling it. It says only that there was a
//! write, and the reader then reads the file.

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

use crate::errors::failed;
use crate::platform::{WatchEvents, file_calls};

/// The buffer size for one read of inotify events. They contain no names, because only files are watched.
const EVENT_BYTES: usize = 1024;

/// Reports writes to a file, from [`Disk::watch`](crate::Disk::watch).
#[derive(Debug)]
pub struct Watch {
    pub(crate) path: Arc<Path>,
    pub(crate) events: Events,
}

/// What reports the writes.
#[derive(Debug)]
pub(crate) enum Events {
    /// An inotify queue. Several writes since the last read are coalesced into one event.
    Queue(OwnedFd),
    /// inotify is unavailable, or the user's limit is reached. Each wait runs to its timeout.
    Missing,
    /// No other process writes to a simulated disk, and its time stands still. So each wait ends at once, and the
    /// caller checks the file.
    #[cfg(feature = "sim")]
    Simulated,
}

impl Events {
    /// Begins to watch a file on a real disk.
    pub(crate) fn of(path: &Path) -> io::Result<Events> {
        let Ok(queue) = file_calls().watch_queue() else {
            return path.symlink_metadata().map(|_| Events::Missing);
        };
        let watched = file_calls().add_watch(&queue, path, WatchEvents::Writes).map(|_| queue);
        match watched {
            Err(errno @ (Errno::NOENT | Errno::NOTDIR)) => Err(errno.into()),
            watched => Ok(watched.map_or(Events::Missing, Events::Queue)),
        }
    }

    fn wait(&self, timeout: Duration) -> io::Result<bool> {
        let queue = match self {
            Events::Queue(queue) => Some(queue),
            Events::Missing => None,
            #[cfg(feature = "sim")]
            Events::Simulated => return Ok(false),
        };

        let timeout = Timespec::try_from(timeout).ok();
        let mut events: Vec<_> = queue.iter().map(|queue| PollFd::new(queue, PollFlags::IN)).collect();
        match poll(&mut events, timeout.as_ref()) {
            Ok(0) | Err(Errno::INTR) => return Ok(false),
            Ok(_) => {}
            Err(errno) => return Err(errno.into()),
        }

        // One read takes all events, because consecutive writes are one event until it is read.
        let Some(queue) = queue else { return Ok(false) };
        match rustix::io::read(queue, &mut [MaybeUninit::uninit(); EVENT_BYTES][..]) {
            Ok(_) | Err(Errno::INTR | Errno::AGAIN) => Ok(true),
            Err(errno) => Err(errno.into()),
        }
    }
}

impl Watch {
    /// Waits until the file is written, for at most `timeout`. A write since the last call, or since the
    /// watch began, counts too.
    ///
    /// Returns true if there was a write. Writes before the watch began are not reported, so check the file
    /// once after creating the watch.
    pub fn wait(&mut self, timeout: Duration) -> io::Result<bool> {
        self.events.wait(timeout).map_err(|cause| failed("watch", &self.path, cause))
    }
}
