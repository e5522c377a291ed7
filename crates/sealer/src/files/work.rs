//! Keeps the *jobs* that write Parquet files, such as a seal or a compaction, within the memory budget.
//!
//! A job's memory is not known in advance, so the job grows its reservation as it goes. If the pool cannot grant more,
//! the job releases everything, waits for a larger reservation, and restarts. So no job waits while it holds memory,
//! and the memory budget never affects a file's bytes.

use std::fmt;

use budget::Reservation;
use chunk_store::Error;

use crate::files::scratch::Scratch;

/// A job's initial reservation, and the minimum reservation after a restart.
const INITIAL_BYTES: usize = 1 << 20;
const RESTART_BYTES_MIN: usize = 48 << 20;

/// From this reservation on, a job is *heavy*. A smaller job is unlikely to make the process run out of memory.
const HEAVY_BYTES: usize = 16 << 20;

/// Observes the jobs that write the files of one table, and can reject them. A server uses it to stop a job that keeps
/// crashing the process. A job keeps its name when it is retried, even by the next process.
pub trait WorkGuard: fmt::Debug + Send + Sync {
    /// Called before each job. Returns whether the job must run alone. It then reserves the whole memory pool.
    ///
    /// # Errors
    /// The job must not run.
    fn admit(&self, job: &str) -> Result<bool, Error>;

    /// Called once when a job becomes *heavy*: it has reserved 16 MiB or more, and is about to use them.
    fn note_heavy(&self, job: &str);

    /// Called when a heavy job has ended, whether or not it succeeded.
    fn note_end(&self, job: &str);
}

/// A kind of job. The number is the id of the first record in its file.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Job {
    /// Encodes a part of the unsealed records, for queries.
    Part(u64),
    /// Seals a new chunk.
    Seal(u64),
    /// Compacts chunks, or rewrites a chunk without some of its rows.
    Merge(u64),
    /// Rewrites a chunk for a pin.
    Pin(u64),
    /// Repairs a lost file.
    Repair(u64),
    /// Reads the newest rows, for display.
    Peek,
}

impl Job {
    /// Returns whether its file goes to a store.
    pub(crate) fn is_stored(self) -> bool {
        !matches!(self, Job::Part(_) | Job::Peek)
    }

    /// Crash markers store these names.
    fn name(self) -> String {
        match self {
            Job::Part(first_record) => format!("part-{first_record}"),
            Job::Seal(first_record) => format!("seal-{first_record}"),
            Job::Merge(first_record) => format!("merge-{first_record}"),
            Job::Pin(first_record) => format!("pin-{first_record}"),
            Job::Repair(first_record) => format!("mend-{first_record}"),
            Job::Peek => "peek".to_owned(),
        }
    }
}

/// A running job with its memory reservation.
pub(crate) struct Work<'s> {
    pub(crate) scratch: &'s Scratch,
    /// The job's name, as the [`WorkGuard`] knows it.
    job: String,
    reservation: Reservation,
    /// How many bytes the job may use. This exceeds the reservation if the job has reserved the whole pool.
    granted: usize,
    /// The total that the job needed when the pool could not grant it. If it is set, the job restarts.
    shortfall: Option<usize>,
    is_heavy: bool,
}

impl Scratch {
    /// Runs a job, and returns its result with its reservation. `run` is called again after each restart. To avoid a
    /// deadlock, the thread must hold no other reservation in the pool.
    pub(crate) fn work<T>(
        &self,
        job: Job,
        mut run: impl FnMut(&mut Work<'_>) -> Result<T, Error>,
    ) -> Result<(T, Reservation), Error> {
        let job = job.name();
        let must_run_alone = match self.guard() {
            Some(guard) => guard.admit(&job)?,
            None => false,
        };
        let mut work = Work {
            scratch: self,
            job,
            reservation: Reservation::default(),
            granted: 0,
            shortfall: None,
            is_heavy: false,
        };

        let mut bytes = if must_run_alone { usize::MAX } else { INITIAL_BYTES };
        loop {
            // Release the old reservation before waiting for the new one.
            work.reservation = Reservation::default();
            work.reservation = self.memory().reserve_blocking(bytes);
            work.grant(bytes);
            let result = run(&mut work);
            match work.shortfall.take() {
                Some(needed_bytes) => bytes = needed_bytes.saturating_mul(2).max(RESTART_BYTES_MIN),
                None => return Ok((result?, std::mem::take(&mut work.reservation))),
            }
        }
    }
}

impl Work<'_> {
    /// Reserves a total of `bytes` for the job. After an error, the job must return at once.
    #[inline]
    pub(crate) fn reserve(&mut self, bytes: usize) -> Result<(), Error> {
        if bytes <= self.granted { Ok(()) } else { self.grow(bytes) }
    }

    #[cold]
    fn grow(&mut self, bytes: usize) -> Result<(), Error> {
        let with_headroom = bytes.saturating_add(bytes / 8);
        if self.scratch.memory().try_grow(&mut self.reservation, with_headroom) {
            self.grant(with_headroom);
            return Ok(());
        }
        self.shortfall = Some(bytes);
        Err(Error::Store { what: "other tasks are using the memory".to_owned(), is_transient: true })
    }

    /// Lets the job use `bytes`, and notifies the guard if that makes it heavy.
    fn grant(&mut self, bytes: usize) {
        self.granted = bytes;
        if bytes >= HEAVY_BYTES && !self.is_heavy {
            self.is_heavy = true;
            if let Some(guard) = self.scratch.guard() {
                guard.note_heavy(&self.job);
            }
        }
    }
}

impl Drop for Work<'_> {
    fn drop(&mut self) {
        if self.is_heavy
            && let Some(guard) = self.scratch.guard()
        {
            guard.note_end(&self.job);
        }
    }
}

#[cfg(test)]
mod tests {
    use budget::MemoryPool;

    use super::*;

    #[test]
    fn a_job_that_lacks_memory_gives_its_own_back_and_begins_again() {
        let pool = MemoryPool::new(100 << 20, 4 << 20);
        let scratch = Scratch::in_memory(0).within(&pool);
        let other = pool.reserve_blocking(60 << 20);
        std::thread::scope(|scope| {
            let job = scope.spawn(|| {
                let mut tries = 0;
                let run = |work: &mut Work<'_>| {
                    tries += 1;
                    [10 << 20, 30 << 20].into_iter().try_for_each(|bytes| work.reserve(bytes)).map(|()| tries)
                };
                scratch.work(Job::Peek, run).map(|(tries, reservation)| (tries, reservation.bytes() >> 20))
            });
            while pool.waiters() == 0 {
                std::thread::yield_now();
            }
            drop(other);
            assert_eq!(job.join().unwrap().unwrap(), (2, 60));
        });
        assert_eq!(pool.reserved_bytes(), 0);
    }
}
