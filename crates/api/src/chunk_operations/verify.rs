//! `loghold chunk verify`: checks chunks against their digests, and downloads damaged ones again.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use chunk_worker::{DownloadTracker, OverallProgress, RETRY_TIMEOUT, RetryLimit, WantedChunks};
use cli::args::VerifyArguments;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::runtime::current_thread_runtime;
use cli::terminal::notes::Notes;
use cli::terminal::progress::DownloadProgress;
use data_manager::DataManagerImpl;
use data_manager::data_chunk::{ChunkId, hex_id, parse_hex_id};
use data_manager::status::ChunkState;
use data_manager::verify::{Verification, Verify, VerifyProgress, VerifyReport};
use host::{Clock, Disk};
use quantity::{counted, show_bytes};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::chunk_operations::download::{DownloadEnd, wait_for_downloads};
use crate::chunk_operations::operation::{Operation, OperationContext, RowSink};
use crate::chunk_operations::scan::{wait_for_scan, warn_unreachable_chunks};

/// A chunk that was found damaged. Its fields are stable.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Damage")]
#[expect(missing_docs, reason = "doc comments are part of the OpenAPI document")]
pub struct DamagedChunk {
    pub id: String,
    pub reason: String,
    pub is_healed: bool,
    /// Why it was not repaired, if it was not.
    pub error: Option<String>,
}

/// The interval between progress updates.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// The maximum number of quarantined chunks listed in a message.
const QUARANTINED_SHOWN_MAX: usize = 5;

/// The hint after a failed download of a damaged chunk from a remote source. The data manager stores a presigned URL
/// without its signature, and cannot tell later that it had one, so every such failure gets the hint.
const PRESIGNED_URL_HINT: &str = "if its URL was presigned, request it again with `chunk get`: query \
                                  strings and credentials in URLs are not stored";

/// The result of `loghold chunk verify`.
#[derive(Debug, Serialize, Deserialize)]
pub struct VerifyOutcome {
    /// The chunks that failed verification, including those that were then repaired.
    pub damaged: Vec<DamagedChunk>,
    /// The exit code of the signal that stopped the command before all chunks were repaired.
    pub stopped: Option<Exit>,
}

impl Operation for VerifyArguments {
    const NAME: &'static str = "verify";
    type Row = ();
    type Report = VerifyOutcome;

    fn run(&self, work: &OperationContext, _: &mut RowSink<'_, ()>) -> CommandResult<VerifyOutcome> {
        let manager = &work.manager;
        let notes = &work.notes;
        if manager.list_chunks().is_empty() {
            wait_for_scan(work);
        }
        let all_ids = manager.list_chunks().into_iter().collect();
        let chunks = self
            .ids
            .iter()
            .map(|prefix| prefix.resolve(&all_ids))
            .collect::<CommandResult<Vec<ChunkId>>>()?;
        let options = Verify { chunks, bytes_per_second_max: self.rate, ..Verify::default() };
        let report = wait_for_verification(work, manager.verify(options)?)?;
        let (tracker, end) = wait_for_repairs(work, &report)?;
        warn_unreachable_chunks(&manager.statuses(), notes);
        print_summary(notes, &report);
        let damaged = damaged_chunks(manager, &report, &tracker);
        work.close();
        warn_quarantined_chunks(work);
        let stopped = if let DownloadEnd::Stopped(exit) = end { Some(exit) } else { None };
        Ok(VerifyOutcome { damaged, stopped })
    }
}

/// Waits until the verification has read all chunks, and shows its progress.
fn wait_for_verification(
    work: &OperationContext,
    mut verification: Verification,
) -> CommandResult<VerifyReport> {
    current_thread_runtime()?.block_on(async {
        let mut stop = work.stop_signal()?;
        let mut progress = DownloadProgress::new(&work.notes);
        let mut ticks = tokio::time::interval(PROGRESS_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let clock = Clock::system();
        let began = clock.monotonic();
        let result = loop {
            let verified = verification.progress();
            tokio::select! {
                report = verification.finished() => break report.ok_or_else(|| {
                    CommandError::new(Exit::Error, "the data manager was closed before verification finished")
                }),
                exit = stop.received() => {
                    break Err(CommandError::new(exit, "stopped before verification finished"));
                }
                _ = ticks.tick() => {
                    progress.show(clock.monotonic().saturating_sub(began), &overall_progress(verified), &[]);
                }
            }
        };
        progress.finish();
        result
    })
}

fn overall_progress(verified: VerifyProgress) -> OverallProgress {
    let count = |number| usize::try_from(number).unwrap_or(usize::MAX);
    OverallProgress {
        chunks_ready: count(verified.chunks_done),
        chunks_given_up: 0,
        chunks_all: count(verified.chunks_total),
        bytes_done: verified.bytes_done,
        bytes_all: Some(verified.bytes_total),
        bytes_fetched: verified.bytes_done,
    }
}

/// Waits until the damaged chunks are downloaded again. Skips chunks without a known source, for which the data manager
/// schedules no download.
fn wait_for_repairs(
    work: &OperationContext,
    report: &VerifyReport,
) -> CommandResult<(DownloadTracker, DownloadEnd)> {
    let manager = &work.manager;
    let is_fetched = |id: &ChunkId| manager.status(*id).is_some_and(|status| status.is_wanted);
    let ids: Vec<ChunkId> = report.damaged.iter().map(|&(id, _)| id).filter(is_fetched).collect();
    loop {
        let wanted = WantedChunks {
            chunks: ids.iter().map(|id| (*id, None)).collect(),
            retry_limit: RetryLimit::Timeout(RETRY_TIMEOUT),
        };
        let fetched_bytes = manager.totals().fetched_bytes;
        let (tracker, end) = wait_for_downloads(work, wanted, Some(RETRY_TIMEOUT), || Ok(()))?;
        // On a disk that accepts no more writes, downloads neither fail nor finish. So stop waiting for them once a
        // whole timeout has passed without any downloaded bytes.
        if end != DownloadEnd::TimedOut || manager.totals().fetched_bytes == fetched_bytes {
            return Ok((tracker, end));
        }
    }
}

fn print_summary(notes: &Notes, report: &VerifyReport) {
    let sound = counted(report.sound, "chunk");
    let damaged = report.damaged.len();
    let are = if report.sound == 1 { "is" } else { "are" };
    let were = if damaged == 1 { "was" } else { "were" };
    let bytes = show_bytes(report.bytes);
    notes.note(&format!("{sound} {are} intact, {damaged} {were} corrupt; {bytes} were read"));
    if report.without_digest > 0 {
        let count = report.without_digest;
        notes.note(&format!(
            "{count} chunks from other programs have no digests: only their sizes were checked"
        ));
    }
}

/// Reports the chunks that were quarantined, now or earlier, and are still missing. The request to download such a
/// chunk again does not survive a restart.
fn warn_quarantined_chunks(OperationContext { manager, settings, notes, .. }: &OperationContext) {
    let ids: BTreeSet<ChunkId> = settings.data_dirs().iter().flat_map(|dir| quarantined_ids(dir)).collect();
    let is_here = |id: &ChunkId| manager.status(*id).is_some_and(|status| status.state == ChunkState::Ready);
    let absent: Vec<String> = ids.iter().filter(|id| !is_here(id)).map(hex_id).collect();
    if absent.is_empty() {
        return;
    }
    let shown = absent.iter().take(QUARANTINED_SHOWN_MAX).map(String::as_str).collect::<Vec<_>>().join(", ");
    let more = if absent.len() > QUARANTINED_SHOWN_MAX { " and others" } else { "" };
    notes.note(&format!(
        "found corrupt earlier, and not replaced since: {shown}{more}; the remaining files are in \
         .quarantine, which you can empty"
    ));
}

/// Returns the ids of the chunks in a data directory's `.quarantine`. An unreadable quarantine counts as empty.
fn quarantined_ids(data_dir: &Path) -> Vec<ChunkId> {
    let listed = Disk::open(data_dir).and_then(|disk| disk.list(Path::new(".quarantine")));
    let names = listed.unwrap_or_default().into_iter().filter_map(|entry| entry.name.into_string().ok());
    names.filter_map(|name| parse_hex_id(name.rsplit_once('-')?.0)).collect()
}

pub(crate) fn damaged_chunks(
    manager: &DataManagerImpl,
    report: &VerifyReport,
    tracker: &DownloadTracker,
) -> Vec<DamagedChunk> {
    let is_remote = |id: &ChunkId| {
        let source = manager.status(*id).and_then(|status| status.source);
        source.is_some_and(|source| !source.starts_with("file:"))
    };
    let repair_error = |id: &ChunkId| match tracker.given_up().get(id) {
        _ if tracker.is_ready(id) => None,
        Some(error) if is_remote(id) => Some(format!("{error}; {PRESIGNED_URL_HINT}")),
        Some(error) => Some(error.clone()),
        None if tracker.is_wanted(id) => Some("its download has not finished".to_owned()),
        None => Some("its source is unknown, so it cannot be downloaded again".to_owned()),
    };
    report
        .damaged
        .iter()
        .map(|(id, reason)| DamagedChunk {
            id: hex_id(id),
            reason: reason.clone(),
            is_healed: tracker.is_ready(id),
            error: repair_error(id),
        })
        .collect()
}
