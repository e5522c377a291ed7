//! Arguments of `loghold fleet`.

use std::fmt::Display;
use std::time::Duration;

use clap::{Args, Subcommand};
use data_manager::dataset::Dataset;
use fleet::{ReplicaRange, ReplicationRule};
use quantity::{parse_bytes, parse_duration};
use serde::{Deserialize, Serialize};
use url::Url;

use crate::args::ImportArguments;
use crate::args::sealing::parse_store;
use crate::text::block_range::{parse_block, parse_open_block_range};

pub(crate) const FLEET_HELP: &str = "\
A fleet is a set of workers that share the chunks of a store. It needs no coordination service: each worker \
reports its chunks to the store, and a planner writes the placement (the chunks that each worker should \
have) to the store. Run on each worker:
  loghold serve --fleet s3://bucket/prefix ...
and on one or two machines:
  loghold fleet run --fleet s3://bucket/prefix --copies 2
The replication factor is saved in the store, so `loghold fleet copies 3` changes it for all planners. \
Workers keep their chunks while the planner or the store is down.";

pub(crate) const FOLLOW_HELP: &str = "\
SOURCE is a file or a URL, as for `loghold chunk import`: an assignment, a manifest, a listing, or SQD's \
network state, which points to the latest assignment. The local chunk store is kept in sync with exactly \
the chunks that SOURCE lists. Nothing changes while SOURCE is unreadable or lists no chunks:
  loghold --data-dir /srv/chunks fleet follow https://metadata.sqd-datasets.io/network-state-mainnet.json --worker PEERID";

pub(crate) const COPIES_HELP: &str = "\
Each rule sets the number of copies for all chunks, a block range or a dataset: 2, 1000000..=3, eth=3, \
eth:1000000..=3. If several rules match a chunk, the last one wins. The new rules replace all previous ones:
  loghold fleet copies 2 eth=3";

pub(crate) const RUN_HELP: &str = "\
--copies accepts the same rules as `loghold fleet copies`.

Readers avoid a worker that has sent no heartbeat for --silent-after. After --lost-after, other workers \
download its chunks. If several workers, and more than a fifth of the fleet, are silent, the planner \
freezes the placement until they return or `loghold fleet drain` removes them.

Several planners can run concurrently: one of them wins each placement, and the others continue from it.";

/// The place where a fleet meets.
#[derive(Debug, Clone, Args, Serialize, Deserialize)]
pub struct Meeting {
    /// The store whose chunks the fleet shares; workers also coordinate through it
    #[arg(long, value_name = "URL", value_parser = parse_store, env = "LOGHOLD_FLEET")]
    pub fleet: Url,
}

#[derive(Debug, Subcommand)]
pub enum FleetCommand {
    /// Join a fleet as a worker, and keep the assigned chunks locally; same as `serve --fleet`
    Join(JoinArguments),
    /// Keep local chunks in sync with a published list, such as an SQD assignment
    #[command(after_help = FOLLOW_HELP)]
    Follow(FollowArguments),
    /// Run the planner, which continuously assigns chunks to workers
    #[command(after_help = RUN_HELP)]
    Run(RunArguments),
    /// Assign chunks to workers once
    #[command(after_help = RUN_HELP)]
    Place(PlanArguments),
    /// Show the workers, with their stored and missing chunks
    Status(Meeting),
    /// List the reachable workers that have a block
    Route(BlockArguments),
    /// Show whether a block is assigned to each worker, and whether the worker has it
    Why(BlockArguments),
    /// Set or show the replication factor: the number of workers that store each chunk
    #[command(after_help = COPIES_HELP)]
    Copies {
        #[command(flatten)]
        meeting: Meeting,
        /// The number of copies; if omitted, the current rules are printed
        #[arg(value_name = "[WHAT=]N", value_parser = parse_copies)]
        copies: Vec<ReplicationRule>,
    },
    /// Move all chunks off a worker, so that it can be decommissioned
    Drain(DrainArguments),
    /// Put a worker into maintenance mode, so that it can be offline without its chunks being moved
    Pause(PauseArguments),
}

#[derive(Debug, Args, Serialize, Deserialize)]
pub struct JoinArguments {
    #[command(flatten)]
    pub meeting: Meeting,
    /// This worker's name, which must be stable across restarts [default: the hostname]
    #[arg(long, value_name = "NAME", env = "LOGHOLD_WORKER")]
    pub name: Option<String>,
    /// This worker's rack; copies of a chunk are placed in different racks
    #[arg(long, value_name = "NAME", env = "LOGHOLD_RACK")]
    pub rack: Option<String>,
    /// The maximum total size of this worker's chunks, such as 900GiB [default: all free space except --keep-free]
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes, env = "LOGHOLD_CAPACITY")]
    pub capacity: Option<u64>,
    /// The URL at which other machines read from this worker, such as `http://10.0.0.5:9000`
    #[arg(long, value_name = "URL", env = "LOGHOLD_ADDRESS")]
    pub address: Option<Url>,
    /// The heartbeat interval
    #[arg(long, value_name = "TIME", default_value = DEFAULT_HEARTBEAT_INTERVAL, value_parser = parse_duration, env = "LOGHOLD_SIGN_EVERY")]
    pub every: Duration,
    /// How long to keep chunks after they have moved to other workers
    #[arg(long, value_name = "TIME", default_value = DEFAULT_DRAIN, value_parser = parse_duration, env = "LOGHOLD_DRAIN")]
    pub drain: Duration,
}

const DEFAULT_HEARTBEAT_INTERVAL: &str = "30s";
const DEFAULT_DRAIN: &str = "2m";

impl JoinArguments {
    /// Builds the arguments of the fleet worker inside `serve`. That command has no flags for them, so they come from
    /// environment variables.
    pub fn from_env(fleet: Url) -> Result<JoinArguments, String> {
        fn variable<T, E: Display>(name: &str, parse: fn(&str) -> Result<T, E>) -> Result<Option<T>, String> {
            let Ok(text) = std::env::var(name) else { return Ok(None) };
            parse(&text).map(Some).map_err(|error| format!("{name} is {text:?}: {error}"))
        }
        Ok(JoinArguments {
            meeting: Meeting { fleet },
            name: variable("LOGHOLD_WORKER", str::parse)?,
            rack: variable("LOGHOLD_RACK", str::parse)?,
            capacity: variable("LOGHOLD_CAPACITY", parse_bytes)?,
            address: variable("LOGHOLD_ADDRESS", Url::parse)?,
            every: variable("LOGHOLD_SIGN_EVERY", parse_duration)?
                .map_or_else(|| parse_duration(DEFAULT_HEARTBEAT_INTERVAL), Ok)?,
            drain: variable("LOGHOLD_DRAIN", parse_duration)?
                .map_or_else(|| parse_duration(DEFAULT_DRAIN), Ok)?,
        })
    }
}

#[derive(Debug, Args)]
pub struct FollowArguments {
    #[command(flatten)]
    pub import: ImportArguments,
    /// The polling interval for the list
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = parse_duration)]
    pub every: Duration,
    /// How long to keep chunks that have left the list, after all listed chunks are downloaded
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = parse_duration)]
    pub drain: Duration,
}

/// What is planned, and how.
#[derive(Debug, Args)]
pub struct PlanningArguments {
    #[command(flatten)]
    pub meeting: Meeting,
    /// Also distribute the chunks of this store; repeatable [default: as in the last placement]
    #[arg(long, value_name = "URL", value_parser = parse_store)]
    pub store: Vec<Url>,
    /// The replication factor, unless `fleet copies` has set it; repeatable [default: as in the last placement, or 1]
    #[arg(long, value_name = "[WHAT=]N", value_parser = parse_copies)]
    pub copies: Vec<ReplicationRule>,
    /// The maximum data in transit during rebalancing, such as 1TiB [default: no limit]
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes)]
    pub moves_max: Option<u64>,
}

#[derive(Debug, Args)]
pub struct RunArguments {
    #[command(flatten)]
    pub planning: PlanningArguments,
    /// The interval between checks for changes
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = parse_duration)]
    pub every: Duration,
    /// The heartbeat timeout after which readers avoid a worker
    #[arg(long, value_name = "TIME", default_value = "90s", value_parser = parse_duration)]
    pub silent_after: Duration,
    /// The heartbeat timeout after which a worker's chunks are reassigned
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = parse_duration)]
    pub lost_after: Duration,
}

#[derive(Debug, Args)]
pub struct PlanArguments {
    #[command(flatten)]
    pub planning: PlanningArguments,
    /// Show which chunks would move and which do not fit, without writing a placement
    #[arg(long)]
    pub dry_run: bool,
}

#[derive(Debug, Args)]
pub struct BlockArguments {
    #[command(flatten)]
    pub meeting: Meeting,
    /// The dataset name or id
    #[arg(value_parser = Dataset::parse)]
    pub dataset: Dataset,
    /// The block number
    #[arg(value_parser = parse_block)]
    pub block: u64,
}

#[derive(Debug, Args)]
pub struct DrainArguments {
    #[command(flatten)]
    pub meeting: Meeting,
    /// The worker name
    pub name: String,
    /// Cancel the drain, so that the worker receives chunks again
    #[arg(long)]
    pub undo: bool,
    /// Wait until other workers have all of its chunks, so that it can be shut down
    #[arg(long, conflicts_with = "undo")]
    pub wait: bool,
}

#[derive(Debug, Args)]
pub struct PauseArguments {
    #[command(flatten)]
    pub meeting: Meeting,
    /// The worker name
    pub name: String,
    /// End maintenance mode
    #[arg(long)]
    pub undo: bool,
}

/// Parses `N`, `RANGE=N`, `DATASET=N` or `DATASET:RANGE=N`. A range may end in `=LAST`.
fn parse_copies(text: &str) -> Result<ReplicationRule, String> {
    let text = text.trim();
    let (scope, copies) = text.rsplit_once('=').unwrap_or(("", text));
    let copies = copies.trim().parse().ok().filter(|copies| (0..=100).contains(copies));
    let copies: u32 = copies.ok_or("expected 0 to 100 copies, such as 2 or eth=3")?;
    let scope = scope.trim();
    let all = 0..u64::MAX;
    let (dataset, blocks) = match (scope, parse_open_block_range(scope)) {
        ("", _) => (None, all),
        (_, Ok(blocks)) => (None, blocks),
        _ => match scope.rsplit_once(':') {
            Some((dataset, blocks)) => (Some(dataset), parse_open_block_range(blocks)?),
            None => (Some(scope), all),
        },
    };
    let before = (blocks.end < u64::MAX).then_some(blocks.end);
    Ok(ReplicationRule {
        dataset: dataset.map(str::to_owned),
        range: ReplicaRange { from: blocks.start, before, copies },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_are_a_number_for_all_or_for_some() {
        for (text, dataset, from, before, copies) in [
            ("2", None, 0, None, 2),
            (" 0 ", None, 0, None, 0),
            ("eth=3", Some("eth"), 0, None, 3),
            ("5..9=4", None, 5, Some(9), 4),
            ("5..=9=4", None, 5, Some(10), 4),
            ("eth:7..=3", Some("eth"), 7, None, 3),
        ] {
            let range = ReplicaRange { from, before, copies };
            let rule = ReplicationRule { dataset: dataset.map(str::to_owned), range };
            assert_eq!(parse_copies(text).unwrap(), rule, "{text}");
        }
        for text in ["", "x", "eth=", "eth=-1", "101", "eth:9..5=2"] {
            assert!(parse_copies(text).is_err(), "{text}");
        }
    }
}
