//! The log's own thread, which leads the rounds that only tickets wait for. A ticket starts it, and it ends when
//! none has come for a while.
//!
//! It ends only under the queue's lock, and only if the queue has no tickets. So every ticket finds it, or starts it.

use std::io;
use std::time::Duration;

use host::Clock;

use super::Commit;
use super::queue::Queue;
use crate::options::{Level, Threads};
use crate::sync::{MutexGuard, thread};
use crate::worker::IDLE_MAX;

impl Commit {
    /// Runs the thread once when the log is opened. That shows whether the system has one, and how it is scheduled.
    pub(crate) fn try_thread(&self) -> io::Result<()> {
        self.start(self.queue(), Duration::ZERO)
    }

    /// Starts the thread for the tickets in the queue. If the system has none, the caller leads their round.
    pub(super) fn start_for_tickets(&self, queue: MutexGuard<'_, Queue>) {
        if self.start(queue, IDLE_MAX).is_err() {
            // The tickets report a failure.
            drop(self.flush(Level::Os));
        }
    }

    /// Ends the thread, and waits for it.
    pub(super) fn end_thread(&self) {
        let mut queue = self.queue();
        queue.is_closed = true;
        let commit_thread = queue.commit_thread.take();
        let started = queue.started.take();
        drop(queue);
        if let Some(commit_thread) = commit_thread {
            commit_thread.unpark();
        }
        // A future that is woken by this thread may drop the last handle of the log there.
        if let Some(started) = started.filter(|started| started.thread().id() != thread::current().id()) {
            // A thread that panicked has done no harm that is not found at the next start.
            drop(started.join());
        }
    }

    /// Leads the rounds of tickets in this thread, until the log is closed or has been idle for so long.
    pub(crate) fn serve(&self, idle_max: Duration) {
        let scheduling = self.options.scheduling.apply_here();
        // The log's own clock may stand still.
        let clock = Clock::system();
        let mut idle_max = idle_max;
        let mut slept = Duration::ZERO;
        loop {
            let mut queue = self.queue();
            queue.metrics.scheduling = scheduling;
            if queue.has_tickets() {
                idle_max = idle_max.max(IDLE_MAX);
                slept = Duration::ZERO;
                if queue.is_free() {
                    self.lead(queue);
                    continue;
                }
            } else if queue.is_closed || slept >= idle_max && self.options.threads == Threads::Own {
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

    fn start(&self, mut queue: MutexGuard<'_, Queue>, idle_max: Duration) -> io::Result<()> {
        queue.has_thread = true;
        self.join(queue);
        let this = self.this.upgrade().expect("the caller has a handle of the group commit");
        let builder = thread::Builder::new().name("rtrans-commit".to_owned());
        match builder.spawn(move || this.serve(idle_max)) {
            Ok(started) => self.queue().started = Some(started),
            Err(error) => {
                self.queue().has_thread = false;
                self.wake_room_waiters();
                return Err(error);
            }
        }
        Ok(())
    }
}
