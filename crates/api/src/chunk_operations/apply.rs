//! `loghold apply`: mirrors the sealed chunks of a store into the data manager.

use chunk_store::{Manifest, ManifestChain, missing_dir};
use chunk_worker::{
    Error, Follower, FollowerConfig, Lag, Listener, Notice, OverallProgress, RetentionGuard, StuckReason,
};
use cli::args::apply::ApplyArguments;
use cli::args::settings::Settings;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::runtime::{current_thread_runtime, run_until_stopped};
use cli::terminal::output::OutputWriter;
use cli::terminal::progress::DownloadProgress;
use cli::text::block_range::format_block_range;
use data_manager::ChunkRef;
use data_manager::data_chunk::hex_id;
use data_manager::status::ChunkProgress;
use quantity::counted;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::chunk_operations::get::is_in_bucket;
use crate::chunk_operations::operation::{Operation, OperationContext, RowSink};
use crate::chunk_operations::store_dir::ensure_store_exists;
use crate::reports::chunk::BlocksReport;
use crate::reports::path::PathReport;

const RESUME_HINT: &str = "run the same command again to continue";

/// A downloaded chunk. The JSON field names are a stable interface.
#[derive(Debug, Serialize, Deserialize)]
pub struct DownloadedChunk {
    id: String,
    dataset: String,
    block_range: BlocksReport,
    sequence: u64,
    #[serde(flatten)]
    path: PathReport,
}

/// Runs `apply` as a background job inside `serve`.
pub fn apply(
    arguments: &ApplyArguments,
    work: &OperationContext,
    out: &mut OutputWriter,
) -> CommandResult<Exit> {
    arguments.run(work, &mut |row| print(&row, out))
}

/// Prints the id and the block range of a downloaded chunk.
pub fn print(arrived: &DownloadedChunk, out: &mut OutputWriter) -> CommandResult<()> {
    let line = format!("{}  {}", arrived.id, format_block_range(&arrived.block_range.range()));
    out.print_line(arrived, &line)
}

impl Operation for ApplyArguments {
    const NAME: &'static str = "apply";
    type Row = DownloadedChunk;
    type Report = Exit;

    fn reads_bucket(&self) -> bool {
        is_in_bucket(self.from.as_str())
    }

    fn run(&self, work: &OperationContext, emit: &mut RowSink<'_, DownloadedChunk>) -> CommandResult<Exit> {
        let chain = open(self, &work.settings)?;
        let retention_guard = match &self.log {
            Some(log) => Some(
                RetentionGuard::open(log, &self.consumer)
                    .map_err(|error| consumer_error(&self.consumer, error))?,
            ),
            None => None,
        };
        let config = FollowerConfig {
            store: self.from.to_string(),
            blocks: self.blocks.clone(),
            retry_timeout: self.patience,
            is_continuous: self.follow,
        };
        let mut follower = Follower::new(&work.manager, config, chain, retention_guard);

        let progress = DownloadProgress::new(&work.notes);
        let mut printer = Printer { emit, progress, lag: &work.lag, emit_error: None };
        let result = run_until_stopped(current_thread_runtime()?, work.cancellation.clone(), async {
            match follower.run(&mut printer).await {
                Ok(0) => Ok(Exit::Done),
                Ok(failed) => {
                    let message = format!("{} could not be downloaded", counted(failed, "chunk"));
                    Err(CommandError::new(Exit::Incomplete, message).hint(RESUME_HINT))
                }
                Err(error) => Err(follower_error(error)),
            }
        });

        printer.progress.finish();
        work.close();
        match printer.emit_error {
            Some(error) => Err(error),
            None => result,
        }
    }
}

/// Opens the store's manifest chain. With `--follow`, returns `None` if the store's directory does not exist yet.
/// Without it, a missing directory is an error, because it is probably a typo.
pub fn open(arguments: &ApplyArguments, settings: &Settings) -> CommandResult<Option<ManifestChain>> {
    let store = arguments.from.as_str();
    if arguments.follow && missing_dir(store).is_some() {
        return Ok(None);
    }
    ensure_store_exists(store)?;
    Ok(Some(ManifestChain::of(&settings.open_store(store)?)))
}

/// Emits a row for each downloaded chunk, and shows all other events as messages and progress.
struct Printer<'a, 'b> {
    emit: &'a mut RowSink<'b, DownloadedChunk>,
    lag: &'a watch::Sender<Option<Lag>>,
    progress: DownloadProgress,
    /// An error that the `emit` callback returned. It ends the operation.
    emit_error: Option<CommandError>,
}

impl Listener for Printer<'_, '_> {
    fn notice(&mut self, notice: Notice) {
        self.progress.notice(notice);
    }

    fn progress(
        &mut self,
        elapsed: std::time::Duration,
        overall: &OverallProgress,
        in_flight: &[ChunkProgress],
    ) {
        self.progress.progress(elapsed, overall, in_flight);
    }

    fn lag(&mut self, lag: Lag) {
        self.lag.send_replace(Some(lag));
    }

    fn arrived(&mut self, chunk: &Manifest, pin: &ChunkRef) -> Result<(), Error> {
        let arrived = DownloadedChunk {
            id: hex_id(&pin.id()),
            dataset: chunk.dataset.clone(),
            block_range: BlocksReport::from(&pin.block_range()),
            sequence: chunk.sequence,
            path: PathReport::new(pin.path()),
        };
        let emit = &mut self.emit;
        let emitted = self.progress.suspend(|| emit(arrived));
        emitted.map_err(|error| {
            self.emit_error = Some(error);
            Error::ListenerStopped
        })
    }
}

fn follower_error(error: Error) -> CommandError {
    match error {
        Error::Stuck { stuck, chunks_left } => {
            let (exit, advice) = match stuck {
                StuckReason::DiskFull(_) => (Exit::DiskFull, "free some disk space"),
                StuckReason::DiskFailed(_) => (Exit::Error, "check the disk"),
            };
            let left = counted(chunks_left, "chunk");
            CommandError::new(exit, format!("{stuck}; {left} not downloaded"))
                .hint(format!("{advice}; {RESUME_HINT}"))
        }
        Error::LogMismatch(_) => CommandError::new(Exit::Error, error.to_string())
            .hint("set --log to the log that is sealed into this store"),
        Error::Dataset(_) => CommandError::usage(error.to_string()),
        other => other.into(),
    }
}

/// Converts an error from opening a log consumer, or from committing its position, and adds a hint.
pub fn consumer_error(name: &str, error: rtrans::Error) -> CommandError {
    match error {
        rtrans::Error::Locked { pid, .. } => {
            let holder = pid.map_or_else(|| "another process".to_string(), |pid| format!("process {pid}"));
            CommandError::new(
                Exit::Locked,
                format!("{holder} is using the consumer {name}, and only one process can use it at a time"),
            )
            .hint("stop the other process, or use a different consumer name")
        }
        rtrans::Error::Poisoned(_) => CommandError::new(Exit::Error, error.to_string()).hint(
            "nothing is lost: the consumer continues after its last saved position, and may receive \
             duplicates",
        ),
        error => error.into(),
    }
}
