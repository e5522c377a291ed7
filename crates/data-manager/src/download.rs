//! Downloads one chunk from its sources into its staging directory, until it is complete and verified. The task in
//! `tasks/io_task.rs` calls `download`, and then hands the chunk to the publisher.
//!
//! A file is divided into *segments* of 1 MiB, the unit of hashing and resuming. A *run* is a range of consecutive
//! segments that one task fetches, usually with one range request. The runs of a chunk proceed in parallel. Each file's
//! *plan* says which segments are done, and which are *claimed* (reserved) by a run. An *attempt* is one try at the
//! whole chunk, and `Job` is its state. If it fails, the catalogue schedules the next one.

pub(crate) mod bandwidth;
pub(crate) mod fetch;
pub(crate) mod job;
pub(crate) mod part_map;
pub(crate) mod plan;
pub(crate) mod range_writer;
pub(crate) mod scheduler;
pub(crate) mod shared;
pub(crate) mod staging;
pub(crate) mod throughput;

use std::ops::Range;
use std::sync::Arc;

use sha2::{Digest, Sha256};
use tokio::task::JoinSet;

use crate::data_source::SourceErrorKind;
use crate::digest::{segment_count, segment_range};
use crate::download::fetch::fetch_run;
use crate::download::job::{Job, StagedFile};
use crate::download::plan::FilePlan;
use crate::download_error::{DownloadError, DownloadErrorKind, Result};
use crate::pool::blocking;

/// The maximum number of concurrent runs of one chunk, including those that wait for the scheduler's permit to send a
/// request. Further runs would only wait too.
const RUNS_MAX: usize = 64;

/// An attempt fails after this many restarts of files that were corrupt or changed at the source. The same limit
/// applies to interrupted responses that cannot be resumed.
const RESTARTS_MAX: u32 = 3;

/// The file of a finished run, and the run's result.
type RunEnd = (Arc<StagedFile>, Result<()>);

/// Downloads all parts of the chunk that are not staged yet. After `Ok`, every file is complete and verified.
pub(crate) async fn download(job: &Arc<Job>) -> Result<()> {
    let mut runs = JoinSet::new();
    let result = tokio::select! {
        biased;
        () = job.order.cancel.cancelled() => Err(DownloadError::cancelled()),
        result = fetch_all(job, &mut runs) => result,
    };
    // Waits until no run writes any more, because the staged files may be continued or removed after this.
    runs.shutdown().await;
    job.update_progress();
    result
}

/// Starts runs and handles their results, until every file is complete or the attempt has failed.
async fn fetch_all(job: &Arc<Job>, runs: &mut JoinSet<RunEnd>) -> Result<()> {
    job.update_progress();
    verify_complete_files(job).await?;

    let mut restarts = 0;
    let mut interruptions = 0;
    let mut first_error: Option<DownloadError> = None;
    loop {
        while first_error.is_none()
            && runs.len() < RUNS_MAX
            && let Some((file, claim)) = claim_next_run(job)
        {
            let job = Arc::clone(job);
            runs.spawn(async move {
                let run_result = run(&job, &file, claim).await;
                (file, run_result)
            });
        }

        let joined_run = tokio::select! {
            biased;
            joined_run = runs.join_next() => joined_run,
            () = job.claim_freed.notified() => continue,
        };
        let Some(joined_run) = joined_run else { break };
        // A panic in a source ends only this attempt. The caller then aborts the other runs, which releases their
        // resources.
        let (file, run_result) = joined_run.map_err(|_| DownloadError::panicked())?;

        let Err(error) = run_result else { continue };
        match error.kind {
            // The attempt has already failed. The loop only waits for the other runs to complete their current
            // segments.
            _ if first_error.is_some() => {}
            DownloadErrorKind::Damaged | DownloadErrorKind::Source(SourceErrorKind::Changed) => {
                // Other runs of this file may be reading the same bad object. They must stop writing before the file
                // restarts.
                runs.shutdown().await;
                job.files.iter().for_each(|file| file.plan(FilePlan::release_all));
                restart(job, &file);

                restarts += 1;
                if restarts >= RESTARTS_MAX {
                    return Err(error);
                }

                // A run that was stopped may have completed a file that nothing has verified yet.
                verify_complete_files(job).await?;
                if restarts + 1 == RESTARTS_MAX && error.kind != DownloadErrorKind::Damaged {
                    // One try is left, and the object keeps changing between responses. A single response for the
                    // whole file cannot mix versions.
                    file.plan(FilePlan::fetch_whole);
                }
            }
            // The source's ranges cannot be combined. The run has already switched the plan to a single request.
            DownloadErrorKind::WholeOnly => job.update_progress(),
            // An interrupted response that cannot be resumed is requested again from the beginning.
            DownloadErrorKind::Source(SourceErrorKind::Transient)
                if interruptions < RESTARTS_MAX && file.is_whole_only() =>
            {
                interruptions += 1;
                job.update_progress();
            }
            // The attempt fails, but the other runs may first complete their current segments, which a retry keeps.
            DownloadErrorKind::Source(
                SourceErrorKind::Transient | SourceErrorKind::Internal | SourceErrorKind::Busy,
            )
            | DownloadErrorKind::TooSlow
            | DownloadErrorKind::Backoff => {
                job.failing.cancel();
                first_error = Some(error);
            }
            _ => return Err(error),
        }
    }

    match first_error {
        Some(error) => Err(error),
        None if job.files.iter().all(|file| file.is_complete()) => Ok(()),
        None => {
            Err(DownloadError::new(DownloadErrorKind::Damaged, "a file is incomplete after its last request"))
        }
    }
}

/// Claims the next run to download, from the file with the most bytes left, so that the longest file does not finish
/// last.
fn claim_next_run(job: &Job) -> Option<(Arc<StagedFile>, Range<u64>)> {
    let mut files: Vec<&Arc<StagedFile>> = job.files.iter().collect();
    files.sort_by_cached_key(|file| {
        let bytes_left = file.plan(|plan| plan.total.map_or(u64::MAX, |total| total - plan.done_bytes()));
        std::cmp::Reverse(bytes_left)
    });
    files.into_iter().find_map(|file| Some((Arc::clone(file), file.plan(FilePlan::claim)?)))
}

/// Downloads one run, and verifies the file if it is complete afterwards.
async fn run(job: &Job, file: &StagedFile, claim: Range<u64>) -> Result<()> {
    fetch_run(job, file, claim).await?;
    if file.is_complete() { verify(job, file).await } else { Ok(()) }
}

/// Verifies the complete files that no run has verified. These are files that were complete before this attempt or
/// whose run was stopped, and empty files, which need no request. A corrupt file starts over.
async fn verify_complete_files(job: &Job) -> Result<()> {
    for file in &job.files {
        if file.is_complete()
            && let Err(error) = verify(job, file).await
        {
            restart(job, file);
            if file.is_complete() {
                // Only an empty file is complete right after a restart, and downloading it again cannot fix it.
                return Err(error);
            }
        }
    }
    Ok(())
}

/// Verifies a complete file against the digests in the descriptor. The file is first truncated to the object's length,
/// because an interrupted response may have left more bytes. That step also creates the file if its length is 0.
async fn verify(job: &Job, file: &StagedFile) -> Result<()> {
    let spec = &file.spec;
    if let Some(total) = file.total() {
        job.staging.truncate(file.number, total)?;
    }

    let damaged = |algorithm: &str, actual: String, expected: String| {
        let encoding = file.plan(|plan| plan.encoding.clone());
        let note =
            encoding.map_or(String::new(), |name| format!("; it was sent with Content-Encoding {name:?}"));
        let why = format!(
            "its {algorithm} digest is {actual}, but its descriptor or its first download has {expected}{note}"
        );
        Err(file.error(DownloadErrorKind::Damaged, why))
    };

    if let Some(expected) = spec.sum {
        let algorithm = expected.algorithm();
        let actual = file.plan(|plan| plan.sum(algorithm));
        if actual != Some(expected) {
            let actual = actual.map_or("not known".to_string(), |actual| actual.to_string());
            return damaged(algorithm.name(), actual, expected.to_string());
        }
    }
    if let Some(expected) = spec.sha256 {
        let actual = sha256_of(job, file.number, file.total().unwrap_or_default()).await?;
        if actual != expected {
            return damaged("SHA-256", hex::encode(actual), hex::encode(expected));
        }
    }
    Ok(())
}

/// Discards the download progress of a file.
fn restart(job: &Job, file: &StagedFile) {
    file.plan(|plan| plan.restart(file.spec.size));
    // The part map (the list of staged segments on disk) can stay, because a resumed download verifies its entries.
    job.update_progress();
}

/// Hashes a complete file in pieces, so that the download can be cancelled in between.
async fn sha256_of(job: &Job, file: usize, total: u64) -> Result<[u8; 32]> {
    let mut hasher = Sha256::new();
    for index in 0..segment_count(total) {
        let segment = segment_range(index, total);
        let read_result = blocking(|| job.staging.read(file, segment, |bytes| hasher.update(bytes)));
        read_result.map_err(|error| DownloadError::disk("hashing", &error))?;
        tokio::task::yield_now().await;
    }
    Ok(hasher.finalize().into())
}
