//! The background tasks that the task loop spawns to download, remove and recheck chunks. Each reports its result to
//! the catalogue exactly once, even after a panic.
//!
//! A chunk is *hidden* once lookups no longer find it: it was deleted, is corrupt, or is *unavailable* because its
//! files
//! were missing or unreadable. A corrupt chunk goes to *quarantine*, a directory where its files are kept. A
//! `TargetDir`
//! is a data directory with the channel to its publisher, the one task that adds chunks to it and writes its journal.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_util::FutureExt;
use tokio::sync::oneshot;

use crate::cancel::CancelToken;
use crate::catalogue::{DownloadOrder, HiddenCopy, Removal};
use crate::data_chunk::ChunkId;
use crate::data_dir::publisher::{TargetDir, Work};
use crate::data_dir::read_back::read_back;
use crate::data_dir::recheck::recheck_away;
use crate::download::download;
use crate::download::fetch::retry_jitter;
use crate::download::job::Job;
use crate::download::shared::SharedContext;
use crate::download::staging::{self, Staging};
use crate::download_error::{DownloadError, DownloadErrorKind, Result};
use crate::on_disk::record::{HideReason, Record};
use crate::pool::blocking;

/// Runs a task, and returns whether it panicked. If so, the caller must report the task's end to the catalogue.
///
/// State that a panic left incomplete is not used again: the future is dropped, and locks ignore poisoning.
async fn catch_panic(what: &'static str, task: impl Future<Output = ()>) -> bool {
    let has_panicked = AssertUnwindSafe(task).catch_unwind().await.is_err();
    if has_panicked {
        tracing::error!(what, "an IO task panicked");
    }
    has_panicked
}

/// Downloads, verifies and publishes a chunk.
pub(crate) async fn download_chunk(shared: Arc<SharedContext>, target: TargetDir, order: DownloadOrder) {
    let id = order.wanted.chunk.id;
    let task = order.task;
    let progress = Arc::clone(&order.progress);
    if catch_panic("download", run_download(&shared, &target, order)).await {
        let staged_bytes = Some(progress.done_bytes());
        let error = DownloadError::panicked();
        shared
            .catalogue
            .change(|state, effects| state.not_published(id, task, staged_bytes, error, 0, effects));
    }
}

/// Removes a hidden chunk: moves it to the trash and deletes it, or moves it to quarantine.
pub(crate) async fn remove(shared: Arc<SharedContext>, targets: Vec<TargetDir>, removal: Removal) {
    let catalogue = &shared.catalogue;
    if catch_panic("removal", run_removal(&shared, &targets, &removal)).await {
        catalogue.panicked();
        catalogue.change(|state, effects| state.not_removed(&removal, effects.now));
    }
}

/// Deletes staged parts that are no longer wanted.
pub(crate) async fn discard(shared: Arc<SharedContext>, target: TargetDir, task: u64, id: ChunkId) {
    let discard = async {
        if let Err(error) = blocking(|| staging::discard(&target.data_dir.disk, &id)) {
            tracing::warn!(%error, "staged parts could not be removed; retrying at the next start");
        }
    };
    if catch_panic("discard", discard).await {
        shared.catalogue.panicked();
    }
    shared.catalogue.removed(id, task);
}

/// Checks whether unavailable chunks are back. Stops early if the data manager is closed.
pub(crate) async fn recheck(
    shared: Arc<SharedContext>,
    targets: Vec<TargetDir>,
    unavailable_copies: Vec<HiddenCopy>,
    stop: CancelToken,
) {
    let catalogue = Arc::clone(&shared.catalogue);
    let began = catalogue.now();
    let recheck = async {
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            () = recheck_away(shared, targets, unavailable_copies) => {}
        }
    };
    if catch_panic("look", recheck).await {
        catalogue.panicked();
        catalogue.change(|state, effects| state.recheck_done(began, effects));
    }
}

/// Runs one attempt. The publisher reports a success to the catalogue, and this function reports a failure.
async fn run_download(shared: &Arc<SharedContext>, target: &TargetDir, order: DownloadOrder) {
    let id = order.wanted.chunk.id;
    let task = order.task;
    let progress = Arc::clone(&order.progress);
    let is_local = shared.is_local(&order.wanted.chunk);

    let (error, jitter) = match stage(shared, target, order) {
        Ok(job) => {
            let Err(error) = fetch_and_publish(&job, target).await else { return };
            if let Err(error) = job.staging.flush_part_map() {
                tracing::debug!(%error, "small files that were staged will be fetched again");
            }
            (error, retry_jitter(&job))
        }
        Err(error) => (error, 0),
    };

    let mut staged_bytes = Some(progress.done_bytes());
    // If the object is missing or forbidden, no empty staging directory is left behind.
    let has_nothing_staged = error.is_permanent() && staged_bytes == Some(0);
    if has_nothing_staged || !error.keeps_staged() {
        // Some errors forbid resuming. After a failed fsync, for example, the page cache may have data that is not on
        // the disk.
        if let Err(error) = blocking(|| staging::discard(&target.data_dir.disk, &id)) {
            tracing::warn!(%error, "staged parts could not be removed");
        }
        staged_bytes = None;
    }

    let error = if is_local { error.of_local_files() } else { error };
    shared
        .catalogue
        .change(|state, effects| state.not_published(id, task, staged_bytes, error, jitter, effects));
}

/// Opens the staging directory. If all sources of a file are in backoff, returns an error without touching the disk.
fn stage(shared: &Arc<SharedContext>, target: &TargetDir, order: DownloadOrder) -> Result<Arc<Job>> {
    let chunk = &order.wanted.chunk;
    let is_all_staged = order.progress.total_bytes() == Some(order.progress.done_bytes());
    if let Some(remaining) = shared.remaining_backoff(chunk)
        && !is_all_staged
    {
        return Err(DownloadError::in_backoff("its source", remaining));
    }
    let opened = Staging::open(&target.data_dir.disk, chunk, &order.cancel);
    let (staging, plans) =
        opened.map_err(|error| DownloadError::disk("opening the staging directory", &error))?;
    if order.cancel.is_cancelled() {
        return Err(DownloadError::cancelled());
    }
    Ok(Arc::new(Job::new(Arc::clone(shared), order, staging, plans)))
}

async fn fetch_and_publish(job: &Arc<Job>, target: &TargetDir) -> Result<()> {
    download(job).await?;
    let (reply, published) = oneshot::channel();
    // From here on the download cannot be cancelled. If the chunk is deleted now, it is hidden after it was
    // published.
    drop(target.publisher.send(Work::Publish { job: Arc::clone(job), reply }).await);
    published.await.unwrap_or_else(|_| {
        // Publishers outlive all tasks, unless they panic.
        let reason = "its publisher has panicked";
        job.shared.catalogue.poison(target.data_dir.dir, reason);
        Err(DownloadError::new(DownloadErrorKind::Panicked, reason))
    })
}

/// Removes a chunk from its data directory and, if it was deleted, its copies from the other directories.
async fn run_removal(shared: &SharedContext, targets: &[TargetDir], removal: &Removal) {
    let Removal { task, record, why, elsewhere } = removal;
    let catalogue = &shared.catalogue;
    let Some(home_target) = targets.get(usize::from(record.dir)) else { return };
    if *why == HideReason::Damaged && read_back(&home_target.data_dir, record).await.is_ok() {
        // Someone has restored the correct files in the meantime.
        return catalogue.change(|state, effects| state.cancel_quarantine(*task, record.clone(), effects));
    }

    // The next startup would treat a copy in another directory as a new chunk. Copies are removed first, because
    // after a crash only the remaining original shows that the chunk is to be removed.
    if *why == HideReason::Unwanted {
        for target in targets.iter().filter(|target| elsewhere.contains(&target.data_dir.dir)) {
            let copy = Record { dir: target.data_dir.dir, ..record.clone() };
            if let Err(error) = remove_from(shared, target, &copy, *why, false).await {
                tracing::warn!(%error, "a copy of a removed chunk remains, and will reappear at the next start");
            }
        }
    }

    if let Err(error) = remove_from(shared, home_target, record, *why, true).await {
        tracing::warn!(%error, "a chunk could not be removed; it stays hidden, and the removal will be retried");
        return catalogue.change(|state, effects| state.not_removed(removal, effects.now));
    }
    catalogue.removed(record.id, *task);
}

/// Limits how many removals use a disk at once, to leave most of the disk's capacity to downloads.
async fn with_removal_permit<R>(shared: &SharedContext, work: impl FnOnce() -> R) -> R {
    // The semaphore is never closed.
    let permit = shared.removals.acquire().await;
    let result = blocking(work);
    drop(permit);
    result
}

/// Moves a chunk's directory to the trash or to quarantine, and waits until this is durable. Files in the trash are
/// then deleted.
///
/// `is_indexed` says that the catalogue has the chunk in this directory. Its record is then removed even if its files
/// no longer exist.
async fn remove_from(
    shared: &SharedContext,
    target: &TargetDir,
    record: &Record,
    why: HideReason,
    is_indexed: bool,
) -> std::io::Result<()> {
    let moved_path = with_removal_permit(shared, || target.data_dir.move_away(record, why)).await?;
    if !is_indexed {
        if moved_path.is_none() {
            return Ok(());
        }
        // No record says that this copy is to be removed. Without the sync, a crash could undo the move, and the next
        // startup would not repeat it.
        blocking(|| target.data_dir.sync_parent(record))?;
    }

    // The removal must be in the journal before the chunk can be downloaded again, so that the entry of the new
    // publication comes after it.
    let (reply, durable) = oneshot::channel();
    drop(target.publisher.send(Work::Gone { record: record.clone(), reply }).await);
    let is_durable = durable.await.unwrap_or(false);

    if let Some(moved_path) = moved_path
        && is_durable
        && why == HideReason::Unwanted
        && let Err(error) =
            with_removal_permit(shared, || target.data_dir.disk.remove_tree(&moved_path)).await
    {
        tracing::warn!(%error, "a removed chunk's files stay in the trash until the next start");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_that_panics_ends_and_is_reported_once() {
        let task = catch_panic("download", async { panic!("as the test wants") });
        assert_eq!(task.now_or_never(), Some(true));
        assert_eq!(catch_panic("download", async {}).now_or_never(), Some(false));
    }
}
