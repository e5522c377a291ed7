//! `loghold chunk get`: downloads the chunks that descriptors name, and waits until they are ready.

use std::time::Duration;

use chunk_worker::{DownloadTracker, RetryLimit, StuckReason, WantedChunks, verify_chunks};
use cli::process::exit::{CommandError, CommandResult, Exit};
use data_manager::DataManagerImpl;
use data_manager::assignment::Priority;
use data_manager::data_chunk::hex_id;
use data_manager::descriptor::Descriptor;
use data_manager::error::Error;
use quantity::{counted, show_bytes};
use serde::{Deserialize, Serialize};
use url::Url;

use crate::chunk_operations::download::{DownloadEnd, wait_for_downloads};
use crate::chunk_operations::operation::{Operation, OperationContext, RowSink};
use crate::reports::chunk::{ChunkReport, DISK_FULL_FAILURE};

/// The chunks to fetch, and how long to wait for them.
#[derive(Debug, Serialize, Deserialize)]
pub struct GetOperation {
    /// The chunks to download, with their sources.
    pub descriptors: Vec<Descriptor>,
    /// Whether descriptors may name local files. Checked only if the operation runs inside `serve`.
    pub allows_files: bool,
    /// How long to wait for all chunks. `None` means no limit.
    pub timeout: Option<Duration>,
    /// The retry timeout: a chunk fails if its source keeps failing or stalls for this long.
    pub patience: Duration,
    /// If set, a chunk fails after this many consecutive failed attempts, and `patience` is ignored.
    pub give_up_after: Option<u32>,
}

/// The result of a [`GetOperation`].
#[derive(Debug, Serialize, Deserialize)]
pub struct GetReport {
    /// The state of the requested chunks when the wait ended.
    pub chunks: Vec<ChunkReport>,
    /// The reason why some chunks are missing, if any are.
    pub failure: Option<CommandError>,
}

impl Operation for GetOperation {
    const NAME: &'static str = "get";
    type Row = ();
    type Report = GetReport;

    fn reads_bucket(&self) -> bool {
        self.descriptors
            .iter()
            .any(|descriptor| descriptor.chunk().files.values().any(|url| is_in_bucket(url)))
    }

    fn run(&self, work: &OperationContext, _: &mut RowSink<'_, ()>) -> CommandResult<GetReport> {
        let manager = &work.manager;
        let descriptors = &self.descriptors;
        if work.pending_downloads.is_some() && !self.allows_files {
            ensure_no_local_files(descriptors)?;
        }
        let wanted = WantedChunks {
            chunks: descriptors.iter().map(|descriptor| (descriptor.id, descriptor.bytes())).collect(),
            retry_limit: self.give_up_after.map_or(RetryLimit::Timeout(self.patience), RetryLimit::Attempts),
        };
        // Recheck the files of chunks that are already cached, so that only intact ones count as ready.
        verify_chunks(manager, descriptors.iter().map(|descriptor| descriptor.id).collect())?;
        if let Some(pending) = &work.pending_downloads {
            pending
                .add(descriptors)
                .map_err(|error| CommandError::io("recording the requested chunks", &error))?;
        }
        let (tracker, end) =
            wait_for_downloads(work, wanted, self.timeout, || request_downloads(manager, descriptors))?;
        // Closing the data manager stops the downloads, and keeps their partial files for the next run. Close it before
        // building the reports, so that the sizes of those files are final.
        work.close();
        let statuses = descriptors.iter().filter_map(|descriptor| manager.status(descriptor.id));
        let chunks: Vec<ChunkReport> = statuses.map(|status| ChunkReport::new(&status)).collect();
        let failure = ensure_all_ready(&tracker, end, &chunks, work.notes.is_quiet()).err();
        Ok(GetReport { chunks, failure })
    }
}

/// Returns whether a URL refers to an object store, so that its meaning depends on the endpoint and credentials in the
/// environment.
pub(crate) fn is_in_bucket(url: &str) -> bool {
    has_scheme(url, &["s3", "gs", "az", "abfs", "azure"])
}

/// Returns whether `url` has one of `schemes`. Parses it as the data manager does, which accepts leading whitespace and
/// uppercase.
fn has_scheme(url: &str, schemes: &[&str]) -> bool {
    Url::parse(url).is_ok_and(|url| schemes.contains(&url.scheme()))
}

/// Fails if a descriptor refers to a local file. The server's hold can read local files, and an untrusted descriptor
/// must not make it copy one.
pub fn ensure_no_local_files(descriptors: &[Descriptor]) -> CommandResult<()> {
    let is_file = |url: &str| url.starts_with('/') || has_scheme(url, &["file"]);
    for descriptor in descriptors {
        if descriptor.chunk().files.values().any(|url| is_file(url)) {
            let id = hex_id(&descriptor.id);
            return Err(CommandError::usage(format!(
                "chunk {id}: reading local files requires --allow-files"
            )));
        }
    }
    Ok(())
}

fn request_downloads(manager: &DataManagerImpl, descriptors: &[Descriptor]) -> CommandResult<()> {
    // Validate all descriptors first, so that no download begins if one of them is invalid.
    for descriptor in descriptors {
        manager.check_chunk(descriptor.chunk()).map_err(|error| chunk_error(descriptor, error))?;
    }
    for descriptor in descriptors {
        manager.note_dataset(descriptor.dataset.text());
        manager
            .download_with(descriptor.chunk(), Priority(descriptor.priority))
            .map_err(|error| chunk_error(descriptor, error))?;
    }
    Ok(())
}

fn chunk_error(descriptor: &Descriptor, error: Error) -> CommandError {
    let failure = CommandError::from(error);
    let id = hex_id(&descriptor.id);
    if failure.message.contains(&id) {
        return failure;
    }
    CommandError { message: format!("chunk {id}: {}", failure.message), ..failure }
}

/// Fails if chunks are missing, with an exit code and a message that say why.
fn ensure_all_ready(
    tracker: &DownloadTracker,
    end: DownloadEnd,
    reports: &[ChunkReport],
    is_quiet: bool,
) -> CommandResult<()> {
    // Count the ready chunks from `reports`, which are newer than `tracker`: downloads may have
    // finished after the last event that it saw.
    let ready = reports.iter().filter(|report| report.state == "ready").count();
    let total = tracker.wanted_len();
    let staged: u64 =
        reports.iter().filter(|report| report.state != "ready").map(|report| report.bytes).sum();
    let is = if total == 1 { "is" } else { "are" };
    let so_far = format!("{ready} of {} {is} ready", counted(total, "chunk"));
    let kept = format!(
        "{} of partial downloads are kept: run the same command again to continue",
        show_bytes(staged)
    );

    let (exit, message, hint) = match end {
        DownloadEnd::TimedOut if ready == total => return Ok(()),
        DownloadEnd::TimedOut => (Exit::TimedOut, format!("timed out: {so_far}"), kept),
        DownloadEnd::Stopped(exit) => (exit, format!("stopped: {so_far}"), kept),
        DownloadEnd::Finished(chunk_worker::WaitOutcome::Settled) => {
            let Some((id, reason)) = tracker.given_up().first_key_value() else { return Ok(()) };
            if !reports.iter().any(|report| report.last_failure.as_deref() == Some(DISK_FULL_FAILURE)) {
                let exit = if ready > 0 { Exit::Incomplete } else { Exit::SourceFails };
                let message = format!("{so_far}; {} could not be downloaded", tracker.given_up().len());
                // Name a failed chunk only if the command is quiet. Otherwise each download failure was printed when it
                // happened.
                let hint = is_quiet.then(|| format!("chunk {}: {reason}", hex_id(id)));
                return Err(CommandError { hint, ..CommandError::new(exit, message) });
            }
            (
                Exit::DiskFull,
                format!("not enough disk space: {so_far}"),
                format!("{reason}; free some disk space; {kept}"),
            )
        }
        DownloadEnd::Finished(chunk_worker::WaitOutcome::Stuck(StuckReason::DiskFull(reason))) => {
            let hint = format!("free some disk space, or lower --keep-free; {kept}");
            (Exit::DiskFull, format!("not enough disk space: {reason}; {so_far}"), hint)
        }
        DownloadEnd::Finished(chunk_worker::WaitOutcome::Stuck(StuckReason::DiskFailed(reason))) => {
            (Exit::Error, format!("{reason}; {so_far}"), format!("check the disk; {kept}"))
        }
        DownloadEnd::Finished(chunk_worker::WaitOutcome::Closed) => {
            (Exit::Error, format!("the data manager was closed: {so_far}"), kept)
        }
    };

    Err(CommandError::new(exit, message).hint(hint))
}

#[cfg(test)]
mod tests {
    use data_manager::descriptor::parse_descriptors;

    use super::*;

    #[test]
    fn a_local_file_is_rejected_however_its_url_is_written() {
        let check = |url: &str| {
            let id = "01".repeat(32);
            let text = serde_json::json!({
                "id": format!("0x{id}"),
                "dataset_id": "eth",
                "block_range": { "start": 0, "end": 1 },
                "files": { "blocks.parquet": url },
            });
            ensure_no_local_files(&parse_descriptors(text.to_string().as_bytes()).unwrap())
        };
        for url in ["/srv/a", "file:///srv/a", "FILE:///srv/a", " file:///srv/a", "\nfile:///srv/a#size=1"] {
            assert!(check(url).is_err(), "{url:?}");
        }
        assert_eq!(check("https://data.example/file:/a"), Ok(()));
    }
}
