//! `loghold apply`: mirrors the sealed chunks of a store into the hold (chunk cache).

use crate::args::apply::ApplyArguments;
use crate::args::settings::Settings;
use crate::operations::get::is_in_bucket;
use crate::operations::operation::{Operation, Rows, Work};
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::runtime::{run_until_stopped, runtime};
use crate::process::store_dir::expect_store;
use crate::reports::chunk::BlocksReport;
use crate::reports::path::PathReport;
use crate::terminal::output::Stream;
use crate::terminal::progress::Progress;
use crate::text::block_range::show_block_range;
use chunk_store::{Manifest, ManifestChain, missing_dir};
use data_manager::ChunkRef;
use data_manager::data_chunk::hex_id;
use data_manager::status::ChunkProgress;
use quantity::counted;
use serde::{Deserialize, Serialize};
use service::{Error, Follower, Following, HotCopy, Lag, Listener, Notice, Overall, Stuck};
use tokio::sync::watch;

const GO_ON: &str = "run the same command again to continue";

/// A downloaded chunk. The JSON field names are a stable interface.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Arrived {
    id: String,
    dataset: String,
    block_range: BlocksReport,
    sequence: u64,
    #[serde(flatten)]
    path: PathReport,
}

/// Runs `apply` as a background job inside `serve`.
pub(crate) fn apply(arguments: &ApplyArguments, work: &Work, out: &mut Stream) -> Outcome<Exit> {
    arguments.run(work, &mut |row| print(&row, out))
}

pub(crate) fn print(arrived: &Arrived, out: &mut Stream) -> Outcome<()> {
    let line = format!("{}  {}", arrived.id, show_block_range(&arrived.block_range.range()));
    out.print_line(arrived, &line)
}

impl Operation for ApplyArguments {
    const NAME: &'static str = "apply";
    type Row = Arrived;
    type Report = Exit;

    fn reads_bucket(&self) -> bool {
        is_in_bucket(self.from.as_str())
    }

    fn run(&self, work: &Work, emit: &mut Rows<'_, Arrived>) -> Outcome<Exit> {
        let chain = open(self, &work.settings)?;
        let hot_copy = match &self.log {
            Some(log) => {
                Some(HotCopy::open(log, &self.consumer).map_err(|error| of_consumer(&self.consumer, error))?)
            }
            None => None,
        };
        let following = Following {
            store: self.from.to_string(),
            blocks: self.blocks.clone(),
            patience: self.patience,
            is_endless: self.follow,
        };
        let mut follower = Follower::new(&work.hold, following, chain, hot_copy);
        let progress = Progress::new(&work.notes);
        let mut printer = Printer { row: emit, progress, lag: &work.lag, failure: None };
        let result = run_until_stopped(runtime()?, work.until.clone(), async {
            match follower.run(&mut printer).await {
                Ok(0) => Ok(Exit::Done),
                Ok(failed) => {
                    let message = format!("{} could not be had", counted(failed, "chunk"));
                    Err(Failure::new(Exit::Incomplete, message).hint(GO_ON))
                }
                Err(error) => Err(failure(error)),
            }
        });
        printer.progress.finish();
        work.close();
        match printer.failure {
            Some(error) => Err(error),
            None => result,
        }
    }
}

/// Opens the store's manifest chain. With `--follow`, returns `None` if the store's directory does not exist yet.
/// Without it, a missing directory is an error, because it is probably a typo.
pub(crate) fn open(arguments: &ApplyArguments, settings: &Settings) -> Outcome<Option<ManifestChain>> {
    let store = arguments.from.as_str();
    if arguments.follow && missing_dir(store).is_some() {
        return Ok(None);
    }
    expect_store(store)?;
    Ok(Some(ManifestChain::of(&settings.store(store)?)))
}

/// Emits a row for each downloaded chunk, and shows all other events as messages and progress.
struct Printer<'a, 'b> {
    row: &'a mut Rows<'b, Arrived>,
    lag: &'a watch::Sender<Option<Lag>>,
    progress: Progress,
    /// The error that occurred when a row was emitted. It ends the operation.
    failure: Option<Failure>,
}

impl Listener for Printer<'_, '_> {
    fn notice(&mut self, notice: Notice) {
        self.progress.notice(notice);
    }

    fn progress(&mut self, elapsed: std::time::Duration, overall: &Overall, in_flight: &[ChunkProgress]) {
        self.progress.progress(elapsed, overall, in_flight);
    }

    fn lag(&mut self, lag: Lag) {
        self.lag.send_replace(Some(lag));
    }

    fn arrived(&mut self, chunk: &Manifest, pin: &ChunkRef) -> Result<(), Error> {
        let arrived = Arrived {
            id: hex_id(&pin.id()),
            dataset: chunk.dataset.clone(),
            block_range: BlocksReport::from(&pin.block_range()),
            sequence: chunk.sequence,
            path: PathReport::new(pin.path()),
        };
        let emit = &mut self.row;
        let emitted = self.progress.aside(|| emit(arrived));
        emitted.map_err(|error| {
            self.failure = Some(error);
            Error::Unheard
        })
    }
}

fn failure(error: Error) -> Failure {
    match error {
        Error::Stuck { stuck, chunks_left } => {
            let (exit, advice) = match stuck {
                Stuck::NoRoom(_) => (Exit::DiskFull, "free some space"),
                Stuck::DiskFailed(_) => (Exit::Error, "see to the disk"),
            };
            let left = counted(chunks_left, "chunk");
            Failure::new(exit, format!("{stuck}; {left} not fetched")).hint(format!("{advice}; {GO_ON}"))
        }
        Error::OtherLog(_) => Failure::new(Exit::Error, error.to_string())
            .hint("name with --log the log that is sealed into this store"),
        Error::Dataset(_) => Failure::usage(error.to_string()),
        other => other.into(),
    }
}

/// Converts an error from opening a log consumer, or from committing its position, and adds a hint.
pub(crate) fn of_consumer(name: &str, error: rtrans::Error) -> Failure {
    match error {
        rtrans::Error::Locked { pid, .. } => {
            let holder = pid.map_or_else(|| "another process".to_string(), |pid| format!("process {pid}"));
            Failure::new(Exit::Locked, format!("{holder} uses the consumer {name}, and only one process can"))
                .hint("end the other process, or be a consumer of another name")
        }
        rtrans::Error::Poisoned(_) => Failure::new(Exit::Error, error.to_string())
            .hint("nothing is lost: the consumer continues after its last saved position, and may see records twice"),
        error => error.into(),
    }
}
