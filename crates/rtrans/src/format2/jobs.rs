//! `BackgroundJobs`: who does the work that no append has to wait for.

use std::sync::Arc;

use host::Scheduling;

use super::pool::{BackgroundJob, SegmentPool};
use crate::options::{Options, Threads};
use crate::worker::Worker;

/// The length of the queue. A job that finds it full is dropped: a later look finds the work undone.
const JOBS_MAX: usize = 1024;

/// Where jobs go.
#[derive(Clone, Debug)]
pub(crate) enum BackgroundJobs {
    /// Format 1 has no jobs.
    Nowhere,
    /// Done by the thread that puts them.
    Inline(Arc<SegmentPool>),
    /// Done by a thread, which ends when there are none.
    Thread(Arc<SegmentPool>, Worker),
}

impl BackgroundJobs {
    pub(crate) fn new(pool: Option<Arc<SegmentPool>>, options: &Options) -> BackgroundJobs {
        // Filling a file with zeros must not take a core from threads that append.
        let scheduling = options.scheduling.min(Scheduling::ShortSlice);
        match (pool, options.threads) {
            (None, _) => BackgroundJobs::Nowhere,
            (Some(pool), Threads::None) => BackgroundJobs::Inline(pool),
            (Some(pool), Threads::Own) => {
                BackgroundJobs::Thread(pool, Worker::new("rtrans-jobs", scheduling))
            }
        }
    }

    /// Has jobs done. No acknowledged record needs one, and a later look finds a failed one undone.
    pub(crate) fn put(&self, jobs: Vec<BackgroundJob>) {
        for job in jobs {
            match self {
                BackgroundJobs::Inline(pool) => drop(pool.run_job(job)),
                BackgroundJobs::Thread(pool, worker) if worker.waiting() < JOBS_MAX => {
                    let pool = Arc::clone(pool);
                    worker.put(move || drop(pool.run_job(job)));
                }
                _ => {}
            }
        }
    }

    /// Waits for all jobs that were put before.
    pub(crate) fn finish(&self) {
        if let BackgroundJobs::Thread(pool, worker) = self {
            pool.hurry();
            worker.finish();
        }
    }
}
