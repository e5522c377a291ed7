//! The methods of the data manager's handle that wait: for blocks, for a chunk, for the end of a removal, and for the
//! startup scan.
//!
//! Each passes a *wait condition* to the catalogue, which polls it after changes. A condition returns `None` to keep
//! waiting. A chunk is *given up* if its download has failed and is not retried automatically.

use std::time::Duration;

use crate::catalogue::chunk_ref::ChunkRef;
use crate::catalogue::snapshot::RangeView;
use crate::catalogue::{DataCatalogue, State, closed};
use crate::data_chunk::{BlockRange, ChunkId, DatasetId, hex_id};
use crate::data_manager::DataManagerImpl;
use crate::error::{Error, ErrorKind, Result};
use crate::status::{ChunkState, ChunkStatus};

impl DataManagerImpl {
    /// Waits until every block of a range is available. Blocks the thread.
    ///
    /// # Errors
    /// Returns `Source` as soon as a chunk that should fill a gap has failed and is not retried automatically, for
    /// instance because its address is not allowed. Returns `Io` as soon as every data directory rejects writes after a
    /// failed fsync, and `Closed` if the data manager is closed.
    ///
    /// Returns `TimedOut` with the missing blocks and, if known, the reason. The downloads continue.
    pub fn wait_ready(&self, dataset_id: DatasetId, range: BlockRange, time: Duration) -> Result<RangeView> {
        let poll = range_condition(dataset_id, range.clone());
        self.wait_for(time, poll).unwrap_or_else(|| {
            let gaps = self.find_range(dataset_id, range).gaps;
            let gap_texts: Vec<String> =
                gaps.iter().map(|gap| format!("{}..{}", gap.start, gap.end)).collect();
            let message = format!(
                "blocks {} are not available after {:.1} s{}",
                gap_texts.join(", "),
                time.as_secs_f64(),
                self.why_missing(&dataset_id, &gaps)
            );
            Err(Error::new(ErrorKind::TimedOut, message))
        })
    }

    /// Like [`DataManagerImpl::wait_ready`], but async and without a timeout. To stop waiting, drop the future.
    ///
    /// ```no_run
    /// # async fn wait(hold: data_manager::Hold) -> Result<(), Box<dyn std::error::Error>> {
    /// let dataset = data_manager::dataset_id("eth");
    /// let view = tokio::time::timeout(std::time::Duration::from_secs(60), hold.ready(dataset, 0..100)).await??;
    /// println!("{} chunks", view.chunks.len());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns `Source`, `Io` and `Closed` as [`DataManagerImpl::wait_ready`] does.
    pub async fn ready(&self, dataset_id: DatasetId, range: BlockRange) -> Result<RangeView> {
        self.wait_for_in_task(range_condition(dataset_id, range)).await
    }

    /// Blocks until the wait condition has a result. Returns `None` after the timeout.
    fn wait_for<R>(
        &self,
        time: Duration,
        poll: impl FnMut(&DataCatalogue) -> Option<Result<R>>,
    ) -> Option<Result<R>> {
        self.inner.catalogue.wait_for(time, while_open(poll))
    }

    async fn wait_for_in_task<R>(&self, poll: impl FnMut(&DataCatalogue) -> Option<Result<R>>) -> Result<R> {
        self.inner.catalogue.wait_for_in_task(while_open(poll)).await
    }

    /// Describes the chunks that should fill these gaps, as the end of an error message.
    fn why_missing(&self, dataset_id: &DatasetId, gaps: &[BlockRange]) -> String {
        let chunks = wanted_chunks_in_gaps(&self.inner.catalogue, dataset_id, gaps);
        let mut failures = chunks.iter().filter_map(|status| Some((status.id, status.last_error.as_ref()?)));
        match failures.next() {
            None if chunks.is_empty() => "; no chunk with these blocks was requested".to_string(),
            None => format!("; pending chunk downloads: {}", chunks.len()),
            Some((id, error)) => {
                let other_failures = match failures.count() {
                    0 => String::new(),
                    count => format!(", and {count} more failed"),
                };
                format!("; the last failure of chunk {}: {error}{other_failures}", hex_id(&id))
            }
        }
    }

    /// Waits until a chunk is available. Blocks the thread.
    ///
    /// # Errors
    /// Returns `Source` as soon as the download has failed and is not retried automatically, for instance because its
    /// address is not allowed. Returns `TimedOut` with the last failure, if there was one; the download continues.
    /// Returns `Io` and `Closed` as [`DataManagerImpl::wait_ready`] does.
    pub fn wait_chunk(&self, chunk_id: ChunkId, time: Duration) -> Result<ChunkRef> {
        self.wait_for(time, chunk_condition(chunk_id)).unwrap_or_else(|| {
            let last_failure = self.status(chunk_id).and_then(|status| status.last_error);
            let last_failure =
                last_failure.map_or(String::new(), |error| format!("; its last failure: {error}"));
            let message = format!(
                "chunk {} is not available after {:.1} s{last_failure}",
                hex_id(&chunk_id),
                time.as_secs_f64()
            );
            Err(Error::new(ErrorKind::TimedOut, message))
        })
    }

    /// Like [`DataManagerImpl::wait_chunk`], but async and without a timeout. To stop waiting, drop the future.
    ///
    /// # Errors
    /// Returns `Source`, `Io` and `Closed` as [`DataManagerImpl::wait_chunk`] does.
    pub async fn chunk_ready(&self, chunk_id: ChunkId) -> Result<ChunkRef> {
        self.wait_for_in_task(chunk_condition(chunk_id)).await
    }

    /// Waits until a chunk's files are removed. Blocks the thread. A chunk that is unavailable (`Away`) and no longer
    /// wanted counts as removed.
    ///
    /// # Errors
    /// Returns `Io` as soon as a deletion waits for a data directory that accepts no more writes after a failed fsync:
    /// the chunk may reappear after a restart. Returns `TimedOut` with the pins or leases that hold the chunk, if there
    /// are any, and `Closed` if the data manager is closed.
    pub fn wait_gone(&self, chunk_id: ChunkId, time: Duration) -> Result<()> {
        let gone = self.wait_for(time, |catalogue| poll_removal(catalogue, &chunk_id));
        gone.unwrap_or_else(|| Err(self.removal_timeout_error(&chunk_id, time)))
    }

    /// Like [`DataManagerImpl::wait_gone`], but async and without a timeout. To stop waiting, drop the future.
    ///
    /// # Errors
    /// Same as [`DataManagerImpl::wait_gone`].
    pub async fn gone(&self, chunk_id: ChunkId) -> Result<()> {
        self.wait_for_in_task(|catalogue| poll_removal(catalogue, &chunk_id)).await
    }

    fn removal_timeout_error(&self, chunk_id: &ChunkId, time: Duration) -> Error {
        let holders =
            self.status(*chunk_id).map_or(String::new(), |status| match (status.pins, status.leases) {
                (0, leases) if leases.is_empty() => String::new(),
                (0, leases) => format!("; leases hold it: {}", leases.join(", ")),
                (1, _) => "; a pin holds it".to_string(),
                (pins, _) => format!("; {pins} pins hold it"),
            });
        let message =
            format!("chunk {} is still here after {:.1} s{holders}", hex_id(chunk_id), time.as_secs_f64());
        Error::new(ErrorKind::TimedOut, message)
    }

    /// Waits until the background scan of the data directories is complete. The scan runs at every startup, and finds
    /// chunks that were added since the last run and are not in the index. Blocks the thread.
    ///
    /// Returns whether the scan is complete, and `false` if the data manager is closed. Short-lived programs call this
    /// before they report that something is missing.
    #[doc(alias("wait_scanned", "startup scan"))]
    pub fn wait_looked(&self, time: Duration) -> bool {
        let is_scanned = |catalogue: &DataCatalogue| {
            let scanned_dirs = catalogue.read(|state| state.scanned_dirs);
            (scanned_dirs >= self.inner.data_dirs.len()).then_some(Ok(()))
        };
        matches!(self.wait_for(time, is_scanned), Some(Ok(())))
    }
}

/// Wraps a wait condition, so that it fails once the data manager is closed.
fn while_open<R>(
    mut poll: impl FnMut(&DataCatalogue) -> Option<Result<R>>,
) -> impl FnMut(&DataCatalogue) -> Option<Result<R>> {
    move |catalogue| if catalogue.is_closed() { Some(Err(closed())) } else { poll(catalogue) }
}

/// Returns a wait condition that completes when all blocks of a range are available, or when they cannot arrive.
fn range_condition(
    dataset_id: DatasetId,
    range: BlockRange,
) -> impl FnMut(&DataCatalogue) -> Option<Result<RangeView>> {
    let mut checked_given_up_count = 0;
    move |catalogue| {
        // These are read before the view, so that a chunk that arrives in between fills its gap.
        let given_up_count = catalogue.read(|state| state.given_up);
        let unwritable = catalogue.read(State::unwritable);
        let view = catalogue.visible.find_range(&dataset_id, range.clone());
        if view.is_complete() {
            return Some(Ok(view));
        }
        if let Some(error) = unwritable {
            return Some(Err(error));
        }

        // There may be a million chunks to check, so the check runs only after another chunk was given up.
        if checked_given_up_count == given_up_count {
            return None;
        }
        let chunks = wanted_chunks_in_gaps(catalogue, &dataset_id, &view.gaps);
        let (given_up, pending): (Vec<_>, Vec<_>) = chunks.iter().partition(|status| is_given_up(status));
        // While a given-up chunk has blocks in a gap, the check is repeated on every change. A pending chunk that
        // overlaps it may fill only a part of the gap.
        if given_up.is_empty() {
            checked_given_up_count = given_up_count;
        }

        let is_filled_by_another = |status: &ChunkStatus| {
            pending.iter().any(|other| overlap(&other.block_range, &status.block_range))
        };
        given_up
            .into_iter()
            .find(|status| !is_filled_by_another(status))
            .map(|status| Err(given_up_error(status)))
    }
}

/// Returns a wait condition that completes when a chunk is available, or when it cannot arrive.
fn chunk_condition(chunk_id: ChunkId) -> impl FnMut(&DataCatalogue) -> Option<Result<ChunkRef>> {
    move |catalogue| {
        let unwritable = catalogue.read(State::unwritable);
        catalogue.get(&chunk_id).map(Ok).or(unwritable.map(Err)).or_else(|| {
            let status = catalogue.status(&chunk_id).filter(is_given_up)?;
            Some(Err(given_up_error(&status)))
        })
    }
}

/// The wait condition for a removal. It fails if the deletion cannot be completed before a restart.
fn poll_removal(catalogue: &DataCatalogue, chunk_id: &ChunkId) -> Option<Result<()>> {
    let Some(failed_dir) = catalogue.read(|state| state.dir_blocking_deletion(chunk_id)) else {
        return (!catalogue.is_present_or_pending(chunk_id)).then_some(Ok(()));
    };
    let reason = format!(
        "chunk {} is still here, and its deletion may not be durable: the data directory {} accepts no \
         more writes until restarted: {}",
        hex_id(chunk_id),
        failed_dir.path.display(),
        failed_dir.paused.unwrap_or_default()
    );
    Some(Err(Error::new(ErrorKind::Io, reason)))
}

/// Returns the chunks that are wanted and have blocks in these gaps.
fn wanted_chunks_in_gaps(
    catalogue: &DataCatalogue,
    dataset_id: &DatasetId,
    gaps: &[BlockRange],
) -> Vec<ChunkStatus> {
    let is_in_gap = |blocks: &BlockRange| gaps.iter().any(|gap| overlap(gap, blocks));
    let mut chunks = catalogue.statuses(|dataset, blocks| dataset == dataset_id && is_in_gap(blocks));
    chunks.retain(|status| status.is_wanted);
    chunks
}

/// Returns whether a chunk has failed and is not retried automatically.
fn is_given_up(status: &ChunkStatus) -> bool {
    status.is_wanted && status.state == ChunkState::Failed && status.next_try_in.is_none()
}

fn given_up_error(status: &ChunkStatus) -> Error {
    let reason = status.last_error.as_deref().unwrap_or("its download failed");
    let message =
        format!("chunk {} is not available until you request it again: {reason}", hex_id(&status.id));
    Error::new(ErrorKind::Source, message)
}

fn overlap(one: &BlockRange, other: &BlockRange) -> bool {
    one.start < other.end && other.start < one.end
}
