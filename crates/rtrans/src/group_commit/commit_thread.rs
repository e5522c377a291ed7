//! The commit thread. Normally a waiting caller *leads* a round of the group commit: it writes and fsyncs the queued
//! records. Nobody has to wait for a *ticket* (an asynchronous append), so this thread leads the rounds that contain
//! only tickets. A ticket starts the thread, and it exits after an idle timeout.
//!
//! The thread decides to exit only under the queue's lock, and only if the queue has no tickets. So every ticket either
//! finds the thread running, or starts it.

use std::io;
use std::time::Duration;

use host::Clock;

use super::GroupCommit;
use super::queue::Queue;
use crate::options::{Level, Threads};
use crate::sync::{MutexGuard, thread};
use crate::worker::IDLE_MAX;

impl GroupCommit {
    /// Starts the thread once when the log is opened, to check that it can be spawned and to learn its scheduling
    /// policy.
    pub(crate) fn try_thread(&self) -> io::Result<()> {
        self.spawn_thread(self.queue(), Duration::ZERO)
    }

    /// Starts the thread for the queued tickets. If it cannot be spawned, the caller leads their round.
    pub(super) fn start_for_tickets(&self, queue: MutexGuard<'_, Queue>) {
        if self.spawn_thread(queue, IDLE_MAX).is_err() {
            // An error is dropped here, because the tickets return it.
            drop(self.flush(Level::Os));
        }
    }

    /// Stops the thread, and joins it.
    pub(super) fn end_thread(&self) {
        let mut queue = self.queue();
        queue.must_thread_exit = true;
        let commit_thread = queue.commit_thread.take();
        let join_handle = queue.join_handle.take();
        drop(queue);

        if let Some(commit_thread) = commit_thread {
            commit_thread.unpark();
        }
        // A future that the commit thread wakes may drop the last `Log` on that thread, which must not join itself.
        if let Some(join_handle) =
            join_handle.filter(|join_handle| join_handle.thread().id() != thread::current().id())
        {
            // A panic is ignored: recovery at the next open finds whatever it has left.
            drop(join_handle.join());
        }
    }

    /// The body of the commit thread: leads the rounds of tickets until the log is closed, or is idle for `idle_max`.
    pub(crate) fn serve(&self, idle_max: Duration) {
        let scheduling = self.options.scheduling.apply_here();
        // The log's clock may be simulated, and stand still.
        let clock = Clock::system();
        let mut idle_max = idle_max;
        let mut slept = Duration::ZERO;
        loop {
            let mut queue = self.queue();
            queue.metrics.scheduling = scheduling;
            if queue.has_tickets() {
                // A thread that `try_thread` has started would exit at once. Now that there are tickets, it stays.
                idle_max = idle_max.max(IDLE_MAX);
                slept = Duration::ZERO;
                if queue.is_free() {
                    self.lead(queue);
                    continue;
                }
            } else if queue.must_thread_exit || slept >= idle_max && self.options.threads == Threads::Own {
                queue.has_thread = false;
                queue.commit_thread = None;
                return;
            }

            queue.has_thread = true;
            queue.commit_thread.get_or_insert_with(thread::current);
            drop(queue);
            let began = clock.monotonic();
            thread::park_timeout(IDLE_MAX);
            slept = clock.monotonic().saturating_sub(began);
        }
    }

    /// Spawns the thread. Unlocks the queue first, so that other callers do not wait for the spawn.
    fn spawn_thread(&self, mut queue: MutexGuard<'_, Queue>, idle_max: Duration) -> io::Result<()> {
        queue.has_thread = true;
        self.join(queue);
        let this = self.this.upgrade().expect("the caller has a handle of the group commit");
        let builder = thread::Builder::new().name("rtrans-commit".to_owned());
        match builder.spawn(move || this.serve(idle_max)) {
            Ok(join_handle) => self.queue().join_handle = Some(join_handle),
            Err(error) => {
                self.queue().has_thread = false;
                self.wake_admission_waiters();
                return Err(error);
            }
        }
        Ok(())
    }
}
