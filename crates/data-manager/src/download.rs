//! Downloads one chunk from its sources into its staging directory, until it is complete and verified.
//!
//! A file is divided into *segments* of 1 MiB, the unit of hashing and resuming. A *run* is a range of consecutive
//! segments that one task fetches, usually with one range request. The runs of a chunk proceed in parallel. An
//! *attempt* is one try at the whole chunk; if it fails, the catalogue schedules the next one.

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

/// The maximum number of concurrent runs of one chunk, including those that wait for a permit. More would not start any
/// sooner.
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

async fn fetch_all(job: &Arc<Job>, runs: &mut JoinSet<RunEnd>) -> Result<()> {
    job.update_progress();
    verify_complete(job).await?;

    let mut restarts = 0;
    let mut interruptions = 0;
    let mut failed: Option<DownloadError> = None;
    loop {
        while failed.is_none()
            && runs.len() < RUNS_MAX
            && let Some((file, claim)) = claim(job)
        {
            let job = Arc::clone(job);
            runs.spawn(async move {
                let end = run(&job, &file, claim).await;
                (file, end)
            });
        }

        let ended = tokio::select! {
            biased;
            ended = runs.join_next() => ended,
            () = job.claim_freed.notified() => continue,
        };
        let Some(ended) = ended else { break };
        // A panic in a source ends only this attempt. The caller then aborts the other runs, which releases their
        // resources.
        let (file, end) = ended.map_err(|_| DownloadError::panicked())?;

        let Err(error) = end else { continue };
        match error.kind {
            // The other runs complete the segments that they have begun, and request no more.
            _ if failed.is_some() => {}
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
                verify_complete(job).await?;
                if restarts + 1 == RESTARTS_MAX && error.kind != DownloadErrorKind::Damaged {
                    // Each response may have another version of the object, so the file is requested in a
                    // single response.
                    file.plan(FilePlan::fetch_whole);
                }
            }
            // The file's plan has already been changed.
            DownloadErrorKind::WholeOnly => job.update_progress(),
            // An interrupted response that cannot be resumed is requested again from the beginning.
            DownloadErrorKind::Source(SourceErrorKind::Transient)
                if interruptions < RESTARTS_MAX && file.is_whole_only() =>
            {
                interruptions += 1;
                job.update_progress();
            }
            DownloadErrorKind::Source(
                SourceErrorKind::Transient | SourceErrorKind::Internal | SourceErrorKind::Busy,
            )
            | DownloadErrorKind::TooSlow
            | DownloadErrorKind::Backoff => {
                job.failing.cancel();
                failed = Some(error);
            }
            _ => return Err(error),
        }
    }

    match failed {
        Some(error) => Err(error),
        None if job.files.iter().all(|file| file.is_complete()) => Ok(()),
        None => {
            Err(DownloadError::new(DownloadErrorKind::Damaged, "a file is incomplete after its last request"))
        }
    }
}

/// Claims the next run to download, from the file with the most bytes left, so that the longest file does not finish
/// last.
fn claim(job: &Job) -> Option<(Arc<StagedFile>, Range<u64>)> {
    let mut files: Vec<&Arc<StagedFile>> = job.files.iter().collect();
    files.sort_by_cached_key(|file| {
        let left = file.plan(|plan| plan.total.map_or(u64::MAX, |total| total - plan.done_bytes()));
        std::cmp::Reverse(left)
    });
    files.into_iter().find_map(|file| Some((Arc::clone(file), file.plan(FilePlan::claim)?)))
}

async fn run(job: &Job, file: &StagedFile, claim: Range<u64>) -> Result<()> {
    fetch_run(job, file, claim).await?;
    if file.is_complete() { verify(job, file).await } else { Ok(()) }
}

/// Verifies the complete files that no run has verified. These are files that were complete before this attempt or
/// whose run was stopped, and empty files, which need no request. A corrupt file starts over.
async fn verify_complete(job: &Job) -> Result<()> {
    for file in &job.files {
        if file.is_complete()
            && let Err(error) = verify(job, file).await
        {
            restart(job, file);
            if file.is_complete() {
                // The descriptor says that the file is empty, so there is nothing to download again.
                return Err(error);
            }
        }
    }
    Ok(())
}

/// Verifies a complete file against the digests in the descriptor. The file is first truncated to the object's length,
/// because an interrupted response may have left more bytes. This also creates an empty file.
async fn verify(job: &Job, file: &StagedFile) -> Result<()> {
    let spec = &file.spec;
    if let Some(total) = file.total() {
        job.staging.truncate(file.number, total)?;
    }

    let damaged = |what: &str, found: String, wanted: String| {
        let encoding = file.plan(|plan| plan.encoding.clone());
        let sent =
            encoding.map_or(String::new(), |name| format!("; it was sent with Content-Encoding {name:?}"));
        let why = format!(
            "its {what} digest is {found}, but its descriptor or its first download has {wanted}{sent}"
        );
        Err(file.error(DownloadErrorKind::Damaged, why))
    };

    if let Some(wanted) = spec.sum {
        let algorithm = wanted.algorithm();
        let found = file.plan(|plan| plan.sum(algorithm));
        if found != Some(wanted) {
            let found = found.map_or("not known".to_string(), |found| found.to_string());
            return damaged(algorithm.name(), found, wanted.to_string());
        }
    }
    if let Some(wanted) = spec.sha256 {
        let found = sha256_of(job, file.number, file.total().unwrap_or_default()).await?;
        if found != wanted {
            return damaged("SHA-256", hex::encode(found), hex::encode(wanted));
        }
    }
    Ok(())
}

/// Discards the download progress of a file.
fn restart(job: &Job, file: &StagedFile) {
    file.plan(|plan| plan.restart(file.spec.size));
    // Older records in the part map are checked against the bytes before they are used, so they can stay.
    job.update_progress();
}

/// Hashes a complete file in pieces, so that the download can be cancelled in between.
async fn sha256_of(job: &Job, file: usize, total: u64) -> Result<[u8; 32]> {
    let mut hasher = Sha256::new();
    for index in 0..segment_count(total) {
        let piece = segment_range(index, total);
        let read = blocking(|| job.staging.read(file, piece, |bytes| hasher.update(bytes)));
        read.map_err(|error| DownloadError::disk("hashing", &error))?;
        tokio::task::yield_now().await;
    }
    Ok(hasher.finalize().into())
}
