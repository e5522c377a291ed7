//! `Work`: the memory of one job that makes a file.
//!
//! Nobody knows beforehand how much a job needs, so it asks for more as it goes. If that is not free, it drops all that it has,
//! waits for a larger share, and begins again. So no job waits while it holds memory, and the budget changes no byte of a file.

use std::fmt;

use budget::Reservation;
use chunk_store::Error;

use crate::files::scratch::Scratch;

/// What a job begins with, and the least that it waits for when it begins again.
const FIRST_BYTES: usize = 1 << 20;
const AGAIN_BYTES_MIN: usize = 48 << 20;

/// A job that needs less is not what ends a process.
const HEAVY_BYTES: usize = 16 << 20;

/// Hears of the jobs that make the files of one table, and can stop them. A job has the same name when it is tried again,
/// also by the next process.
pub trait WorkGuard: fmt::Debug + Send + Sync {
    /// Is asked before each job. Returns whether the job is to count as heavy, and to run without other heavy ones.
    ///
    /// # Errors
    /// Says why the job must not run.
    fn admit(&self, job: &str) -> Result<bool, Error>;

    /// Is called before a job takes much memory.
    fn note_heavy(&self, job: &str);

    /// Is called when such a job has ended, in whatever way.
    fn note_end(&self, job: &str);
}

/// A kind of job, and the first record of its file.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Job {
    /// A part of the unsealed records.
    Part(u64),
    Seal(u64),
    /// Also a chunk without some of its rows.
    Merge(u64),
    Pin(u64),
    Mend(u64),
    /// The newest rows, for people.
    Peek,
}

impl Job {
    /// Returns whether its file goes to a store.
    pub(crate) fn is_stored(self) -> bool {
        !matches!(self, Job::Part(_) | Job::Peek)
    }

    fn name(self) -> String {
        match self {
            Job::Part(first) => format!("part-{first}"),
            Job::Seal(first) => format!("seal-{first}"),
            Job::Merge(first) => format!("merge-{first}"),
            Job::Pin(first) => format!("pin-{first}"),
            Job::Mend(first) => format!("mend-{first}"),
            Job::Peek => "peek".to_owned(),
        }
    }
}

/// One job while it runs.
pub(crate) struct Work<'s> {
    pub(crate) scratch: &'s Scratch,
    job: String,
    share: Reservation,
    /// How much it may take. That is more than its share if it has the whole room.
    granted: usize,
    /// What it has asked for in vain.
    lacks: Option<usize>,
    is_heavy: bool,
}

impl Scratch {
    /// Runs a job, and returns its result with its memory. The thread must have no
    /// other share of this room.
    pub(crate) fn work<T>(
        &self,
        job: Job,
        mut run: impl FnMut(&mut Work<'_>) -> Result<T, Error>,
    ) -> Result<(T, Reservation), Error> {
        let job = job.name();
        let is_alone = self.guard().map_or(Ok(false), |guard| guard.admit(&job))?;
        let mut work = Work {
            scratch: self,
            job,
            share: Reservation::default(),
            granted: 0,
            lacks: None,
            is_heavy: false,
        };
        let mut bytes = if is_alone { usize::MAX } else { FIRST_BYTES };
        loop {
            work.share = Reservation::default();
            work.share = self.memory().reserve_blocking(bytes);
            work.grant(bytes);
            let done = run(&mut work);
            match work.lacks.take() {
                Some(lacking) => bytes = lacking.saturating_mul(2).max(AGAIN_BYTES_MIN),
                None => return Ok((done?, std::mem::take(&mut work.share))),
            }
        }
    }
}

impl Work<'_> {
    /// Says how much the job is about to take in all. After an error it has to return at once.
    #[inline]
    pub(crate) fn need(&mut self, bytes: usize) -> Result<(), Error> {
        if bytes <= self.granted { Ok(()) } else { self.grow(bytes) }
    }

    #[cold]
    fn grow(&mut self, bytes: usize) -> Result<(), Error> {
        let more = bytes.saturating_add(bytes / 8);
        if self.scratch.memory().try_grow(&mut self.share, more) {
            self.grant(more);
            return Ok(());
        }
        self.lacks = Some(bytes);
        Err(Error::Store { what: "other tasks are using the memory".to_owned(), is_transient: true })
    }

    fn grant(&mut self, bytes: usize) {
        self.granted = bytes;
        if bytes >= HEAVY_BYTES && !std::mem::replace(&mut self.is_heavy, true) {
            self.scratch.guard().inspect(|guard| guard.note_heavy(&self.job));
        }
    }
}

impl Drop for Work<'_> {
    fn drop(&mut self) {
        self.scratch.guard().filter(|_| self.is_heavy).inspect(|guard| guard.note_end(&self.job));
    }
}

#[cfg(test)]
mod tests {
    use budget::MemoryPool;

    use super::*;

    #[test]
    fn a_job_that_lacks_memory_gives_its_own_back_and_begins_again() {
        let room = MemoryPool::new(100 << 20, 4 << 20);
        let scratch = Scratch::in_memory(0).within(&room);
        let other = room.reserve_blocking(60 << 20);
        std::thread::scope(|scope| {
            let job = scope.spawn(|| {
                let mut tries = 0;
                let run = |work: &mut Work<'_>| {
                    tries += 1;
                    [10 << 20, 30 << 20].into_iter().try_for_each(|bytes| work.need(bytes)).map(|()| tries)
                };
                scratch.work(Job::Peek, run).map(|(tries, share)| (tries, share.bytes() >> 20))
            });
            while room.waiters() == 0 {
                std::thread::yield_now();
            }
            drop(other);
            assert_eq!(job.join().unwrap().unwrap(), (2, 60));
        });
        assert_eq!(room.reserved_bytes(), 0);
    }
}
