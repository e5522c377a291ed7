//! `BackgroundJobs`: runs the file maintenance that no append waits for, such as indexing and preallocation.

use std::sync::Arc;

use host::Scheduling;

use super::pool::{BackgroundJob, SegmentPool};
use crate::options::{Options, Threads};
use crate::worker::Worker;

/// The limit on queued jobs. Further jobs are dropped, which is safe because missing work is detected later.
const JOBS_MAX: usize = 1024;

/// The executor of a log's background jobs.
#[derive(Clone, Debug)]
pub(crate) enum BackgroundJobs {
    /// Format 1 has no jobs.
    Nowhere,
    /// Jobs run on the thread that submits them.
    Inline(Arc<SegmentPool>),
    /// Jobs run on a worker thread, which exits when it is idle.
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

    /// Submits jobs. Failures are ignored: no acknowledged record depends on a job, and missing work is detected later.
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

    /// Waits for all submitted jobs.
    pub(crate) fn finish(&self) {
        if let BackgroundJobs::Thread(pool, worker) = self {
            pool.stop_zero_fill();
            worker.finish();
        }
    }
}
