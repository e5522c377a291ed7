//! The clap definition of the command line, used for parsing, help, completions and man pages.

pub mod alert;
pub mod apply;
pub(crate) mod dir;
pub mod fleet;
mod help;
pub mod lease;
pub mod log;
#[cfg(feature = "nats")]
pub mod relay;
pub mod sealing;
pub mod serve;
pub mod settings;
pub mod stream;
mod suggestions;
pub mod view;

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args, ColorChoice, Parser, Subcommand, ValueEnum, ValueHint};
use clap_complete::Shell;
use serde::{Deserialize, Serialize};

use crate::args::dir::dir_parser;
use crate::process::exit::EXIT_CODES;
use crate::text::block_range::{parse_block, parse_block_range};
use crate::text::id_prefix::IdPrefix;
use crate::text::mirror::parse_mirror;
use crate::text::peer_id::PeerId;
use data_manager::dataset::Dataset;
use data_manager::options::Mirror;
use quantity::{parse_bytes, parse_duration, parse_rate};

/// A half-open block range.
pub type Blocks = std::ops::Range<u64>;

const ABOUT: &str = "Stores event streams, and serves them at once in SQL and as Iceberg tables.";

/// The whole command line.
#[derive(Debug, Parser)]
#[command(name = "loghold", version, about = ABOUT, after_help = EXIT_CODES, max_term_width = 100)]
#[command(propagate_version = true, subcommand_required = true, arg_required_else_help = true)]
pub struct Arguments {
    #[command(flatten)]
    pub global: GlobalArguments,
    #[command(subcommand)]
    pub command: Command,
}

/// The help heading of the download options.
const DOWNLOAD_HEADING: &str = "Download options";

pub use self::help::command;
pub use self::suggestions::parse;

/// What every command takes. Where an option has no effect, [`command`] leaves it out of the help.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Global options")]
#[expect(clippy::struct_excessive_bools, reason = "each is a switch of the command line")]
pub struct GlobalArguments {
    #[arg(help = "The data directory for local chunks; repeat for multiple disks [env: LOGHOLD_DATA_DIR, \
            separated by :]")]
    #[arg(long, global = true, value_name = "DIR", value_hint = ValueHint::DirPath, value_parser = dir_parser())]
    pub data_dir: Vec<PathBuf>,
    /// The output format: table, json, jsonl (one document per line) or raw (record bytes only); `query` also supports
    /// csv, sheet, parquet and vertical
    #[arg(
        short,
        long,
        global = true,
        value_name = "FORMAT",
        value_enum,
        default_value_t,
        hide_possible_values = true
    )]
    pub output: Output,
    #[arg(help = "When to use color; auto means on a terminal, unless NO_COLOR is set")]
    #[arg(long, global = true, value_name = "WHEN", value_enum, default_value_t)]
    pub color: ColorChoice,
    /// Print only errors on stderr
    #[arg(short, long, global = true, conflicts_with = "verbose")]
    pub(crate) quiet: bool,
    /// Print details on stderr, such as the progress of each chunk
    #[arg(short, long, global = true)]
    pub(crate) verbose: bool,
    /// Allow downloads from loopback and private addresses (never from link-local ones)
    #[arg(long, global = true)]
    #[arg(help_heading = DOWNLOAD_HEADING)]
    pub allow_private: bool,
    /// Allow file:// URLs and local paths; use only with trusted descriptors
    #[arg(long, global = true)]
    #[arg(help_heading = DOWNLOAD_HEADING)]
    pub(crate) allow_files: bool,
    /// Limit the total download rate, such as 10MiB/s
    #[arg(long, global = true, value_name = "RATE", value_parser = parse_rate)]
    #[arg(help_heading = DOWNLOAD_HEADING)]
    pub limit_rate: Option<u64>,
    /// The disk space that downloads and stream appends leave free on each disk, such as 10GiB [default: 1GiB, at most
    /// a tenth of the disk]
    #[arg(long, global = true, value_name = "SIZE", value_parser = parse_bytes)]
    pub(crate) keep_free: Option<u64>,
    /// The maximum number of concurrent requests, 1 to 1024 [default: 256]
    #[arg(long, global = true, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1024))]
    #[arg(help_heading = DOWNLOAD_HEADING)]
    pub(crate) connections: Option<u32>,
    /// Also trust the certificate authorities in this PEM file; repeatable
    #[arg(long, global = true, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub ca_file: Vec<PathBuf>,
    /// If a URL that starts with PREFIX fails, retry it with the prefix OTHER; repeatable
    #[arg(long, global = true, value_name = "PREFIX=OTHER", value_parser = parse_mirror)]
    #[arg(help_heading = DOWNLOAD_HEADING)]
    pub mirror: Vec<Mirror>,
    #[arg(
        help = "Send the request headers in this file to HTTP sources: a line [URL_PREFIX], then one NAME: VALUE \
            per line. The file is reread when it changes"
    )]
    #[arg(long, global = true, value_name = "FILE", value_hint = ValueHint::FilePath)]
    #[arg(env = "LOGHOLD_HEADER_FILE", hide_env_values = true, help_heading = DOWNLOAD_HEADING)]
    pub header_file: Option<PathBuf>,
}

/// The values of `-o`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub enum Output {
    /// Aligned columns.
    #[default]
    Table,
    /// One JSON document.
    Json,
    /// One JSON document per line.
    Jsonl,
    /// Only the bytes of records, or the values of a query.
    Raw,
    /// The rows of `query` as CSV.
    Csv,
    /// The rows of `query` as CSV for spreadsheets, in which text stays text.
    Sheet,
    /// The rows of `query` as a Parquet file.
    Parquet,
    /// The rows of `query` with one field on each line.
    Vertical,
}

/// The formats in which the CLI itself renders results. The other values of [`Output`] are only for `query`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutputFormat {
    Table,
    Json,
    Jsonl,
    Raw,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Append JSON, CSV, Parquet or text lines to a stream
    #[command(after_help = stream::APPEND_HELP)]
    Append(stream::AppendArguments),
    /// Run SQL on the server's built-in engine, or open a SQL prompt
    #[command(after_help = stream::QUERY_HELP)]
    Query(stream::QueryArguments),
    #[command(after_help = stream::SQL_HELP, about = "Run SQL in a locally installed DuckDB, with all tables attached")]
    Sql(stream::SqlArguments),
    /// Print the last records of a stream; -f follows it
    Tail(stream::TailArguments),
    /// List the streams with their rows, rate, lag, size and consumers
    Streams(stream::ServerArguments),
    /// Manage a stream: schema, retention, erasure, repair and removal
    #[command(subcommand, arg_required_else_help = true)]
    Stream(stream::StreamCommand),
    /// Find a person's value in all streams, and erase every record that has it
    #[command(after_help = stream::ERASE_EVERYWHERE_HELP)]
    Erase(stream::EraseEverywhereArguments),
    /// Manage views: stored queries, such as the current rows of change events
    #[command(subcommand, arg_required_else_help = true)]
    View(view::ViewCommand),
    /// Test the receivers of alert rules
    #[command(subcommand, arg_required_else_help = true)]
    Alert(alert::AlertCommand),
    /// Take an online backup of a server's streams
    #[command(after_help = stream::BACKUP_HELP)]
    Backup(stream::BackupArguments),
    /// Manage local chunks
    #[command(subcommand, arg_required_else_help = true)]
    Chunk(ChunkCommand),
    /// Append to, read and maintain a single log, without a server
    #[command(arg_required_else_help = true)]
    Log(log::LogArguments),
    /// Print the paths of the files that contain a block range
    Files(FilesArguments),
    /// Manage leases, which temporarily protect local files from deletion
    #[command(subcommand, arg_required_else_help = true)]
    Lease(lease::LeaseCommand),
    /// Run a command while a lease protects the files that it reads
    #[command(after_help = lease::WITH_HELP)]
    With(lease::WithArguments),
    /// Print the setup code with which a SQL engine reads tables and local chunks
    SqlInit(lease::SqlInitArguments),
    /// Seal (flush) the final records of a log to Parquet files in a store, exactly once
    #[command(after_help = sealing::SEAL_HELP)]
    Seal(sealing::SealArguments),
    /// Print a dataset's records, from its sealed chunks and then from the log
    #[command(after_help = sealing::READ_HELP)]
    Read(sealing::ReadLineArguments),
    /// Show whether a block is in a sealed chunk or still in the log
    #[command(after_help = sealing::FIND_HELP)]
    Find(sealing::FindArguments),
    /// Verify, repair or compact a store, or write its Iceberg metadata
    #[command(subcommand, arg_required_else_help = true)]
    Store(sealing::StoreCommand),
    /// Download the sealed chunks of a store, and keep them up to date
    #[command(after_help = apply::APPLY_HELP)]
    Apply(apply::ApplyArguments),
    /// Distribute the chunks of a store across workers
    #[command(subcommand, arg_required_else_help = true, after_help = fleet::FLEET_HELP)]
    Fleet(fleet::FleetCommand),
    /// Show the health status, with advice for each problem
    Status {
        /// Exit with code 1 if any condition (health problem) is active
        #[arg(long)]
        check: bool,
        #[command(flatten)]
        watched: stream::WatchedArguments,
    },
    /// Show the live status, with the last hour's rates
    Top {
        /// The refresh interval
        #[arg(long, value_name = "TIME", default_value = "2s", value_parser = parse_duration)]
        interval: Duration,
        #[command(flatten)]
        watched: stream::WatchedArguments,
    },
    /// Run the server, which ingests records and serves them as SQL tables
    #[command(after_help = serve::SERVE_SHORT_HELP, after_long_help = serve::SERVE_HELP)]
    Serve(serve::ServeArguments),
    /// Show the effective server configuration
    #[command(subcommand, arg_required_else_help = true)]
    Config(serve::ConfigCommand),
    /// Collect information for a bug report
    #[command(subcommand, arg_required_else_help = true)]
    Debug(DebugCommand),
    /// Demonstrate the download, lookup and deletion of local chunks, offline
    #[command(after_help = DEMO_HELP)]
    Demo(DemoArguments),
    /// Print a completion script for a shell
    Completions {
        /// The shell
        #[arg(value_enum)]
        shell: Shell,
    },
    /// Print the man page for loghold, or for a command such as `chunk get`
    Man {
        /// The command [default: the whole program]
        #[arg(value_name = "COMMAND")]
        command: Vec<String>,
    },
}

#[derive(Debug, Subcommand)]
pub enum DebugCommand {
    /// Print the configuration, state and machine details as one JSON document, without secrets
    Bundle(stream::WatchedArguments),
}

#[derive(Debug, Args)]
pub struct DemoArguments {
    /// Use these records: JSON Lines with `kind` and an increasing `number` or `block_number`
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub input: Option<PathBuf>,
    /// Generate N chunks, 2 to 1000
    #[arg(long, value_name = "N", default_value_t = 24, value_parser = clap::value_parser!(u64).range(2..=1000))]
    #[arg(conflicts_with = "input")]
    pub chunks: u64,
    /// Keep the temporary data directory
    #[arg(long)]
    pub keep: bool,
}

#[derive(Debug, Subcommand)]
pub enum ChunkCommand {
    /// Download the chunks listed in descriptor files, and wait until they are ready
    #[command(after_help = DESCRIPTOR_HELP)]
    Get(GetArguments),
    /// Delete chunks by id, or by dataset and block range
    Rm(RemoveArguments),
    /// List local chunks
    Ls(ListArguments),
    /// Print the path and id of the chunk that contains a block
    Find(FindArguments),
    /// Explain the state of a block or a chunk
    Why(WhyArguments),
    /// Wait until all blocks in a range are available locally
    Wait(WaitArguments),
    /// Print the paths of the files that contain a block range
    Files(FilesArguments),
    /// Verify chunk checksums, and download corrupt chunks again
    Verify(VerifyArguments),
    /// Create descriptors from a listing, an assignment or a manifest
    #[command(after_help = IMPORT_HELP)]
    Import(ImportArguments),
}

const DESCRIPTOR_HELP: &str = r#"A descriptor is a JSON object. The input contains one or more, as an array or concatenated:
  {"id": "0x<64 hex digits>", "dataset_id": "0x<64 hex digits>" or "<name>",
   "block_range": {"start": 0, "end": 36},
   "files": {"blocks.parquet": "https://...#sha256=<hex>&size=<bytes>"}, "priority": 0}
The range excludes its end. A dataset name is converted to an id with SHA-256.
The URL fragment after # is optional, and lists values to verify: sha256, blake3, size.
priority is optional; chunks with a higher priority are downloaded first.

After ^C, run the same command again to resume the downloads.
Exit codes: 4 if some chunks failed, 6 if all failed."#;

const DEMO_HELP: &str = "\
Some steps verify a chunk's files against its descriptor. They print the first digits of each SHA-256, and \
the path relative to the data directory.

In JSON output, each step has the fields number, what, proof, files and seconds. files lists the full path \
and sha256 of each verified file, and is empty if the step verifies none. If a path is not UTF-8, path is \
null and path_url contains its exact bytes.";

const IMPORT_HELP: &str = "\
SOURCE is a directory, a file, or an s3://, gs://, az:// or http(s):// URL:
  a listing in SQD's layout  <top>/<first block>-<last block>-<hash>/<table>.parquet.
                             A chunk is listed once its blocks.parquet exists.
                             The dataset name is the bucket URL, or --dataset.
  an SQD assignment          FlatBuffer, version 1, plain or gzipped.
                             --worker selects the chunks of one worker.
  a manifest                 JSON with files[{name, n_bytes}] whose names end in
                             __<first>_to_<last>.parquet.
SQD (Subsquid) is a network that publishes blockchain data as Parquet chunks.
The chunk id is the SHA-256 of the dataset name, a zero byte, and the chunk's path.";

#[derive(Debug, Args)]
pub struct GetArguments {
    /// Descriptor files, or - for stdin
    #[arg(value_name = "FILE|-", required = true, value_hint = ValueHint::FilePath)]
    pub inputs: Vec<PathBuf>,
    /// The overall timeout, such as 90s, 5m or 1h
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub timeout: Option<Duration>,
    /// Retry timeout: fail a chunk if its source keeps failing or stalls for this long
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = parse_duration)]
    pub patience: Duration,
    /// Fail a chunk after N consecutive failed attempts, instead of using --patience
    #[arg(long, value_name = "N", conflicts_with = "patience", value_parser = clap::value_parser!(u32).range(1..))]
    pub give_up_after: Option<u32>,
}

#[derive(Debug, Args, Serialize, Deserialize)]
#[command(group = ArgGroup::new("what").required(true).args(["ids", "dataset"]))]
pub struct RemoveArguments {
    /// Chunk ids or id prefixes
    #[arg(value_name = "ID", value_parser = IdPrefix::parse)]
    pub ids: Vec<IdPrefix>,
    /// All chunks of this dataset
    #[arg(long, value_parser = Dataset::parse)]
    pub dataset: Option<Dataset>,
    /// Only chunks within this block range: a..b or a..=b
    #[arg(long, value_name = "RANGE", conflicts_with = "ids", value_parser = parse_block_range)]
    pub blocks: Option<Blocks>,
}

#[derive(Debug, Args, Serialize, Deserialize)]
pub struct ListArguments {
    /// Only chunks of this dataset
    #[arg(long, value_parser = Dataset::parse)]
    pub dataset: Option<Dataset>,
    /// Only chunks in this state; repeatable
    #[arg(long, value_enum)]
    pub state: Vec<StateName>,
}

/// The formats that descriptors are made from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ImportFormat {
    /// Detect it from the URL and the first bytes.
    Auto,
    /// A listing in SQD's layout: `<top>/<first>-<last>-<hash>/<table>.parquet`.
    Sqd,
    /// SQD's network assignment: a flat buffer, version 1, plain or gzipped.
    Assignment,
    /// A data portal manifest: JSON with `files`.
    Manifest,
}

/// The states of a chunk, as they are typed and shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
pub enum StateName {
    Queued,
    Failed,
    Staging,
    Ready,
    Retired,
    Removing,
    Away,
    Partial,
}

#[derive(Debug, Args, Serialize, Deserialize)]
pub struct FindArguments {
    /// The dataset name or id
    #[arg(value_parser = Dataset::parse)]
    pub dataset: Dataset,
    /// The block number
    #[arg(value_parser = parse_block)]
    pub block: u64,
}

#[derive(Debug, Args, Serialize, Deserialize)]
pub struct WhyArguments {
    /// A dataset (followed by a block number), or a chunk id or id prefix
    #[arg(value_name = "DATASET|ID")]
    pub subject: String,
    /// The block number
    #[arg(value_parser = parse_block)]
    pub block: Option<u64>,
}

#[derive(Debug, Args, Serialize, Deserialize)]
pub struct WaitArguments {
    /// The dataset name or id
    #[arg(value_parser = Dataset::parse)]
    pub dataset: Dataset,
    /// The block range: a..b or a..=b
    #[arg(value_parser = parse_block_range)]
    pub blocks: Blocks,
    /// The overall timeout, such as 90s, 5m or 1h
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub timeout: Option<Duration>,
}

#[derive(Debug, Args, Serialize, Deserialize)]
pub struct FilesArguments {
    /// The dataset name or id
    #[arg(value_parser = Dataset::parse)]
    pub dataset: Dataset,
    /// The block range: a..b or a..=b [default: all blocks]
    #[arg(long, value_name = "RANGE", value_parser = parse_block_range)]
    pub blocks: Option<Blocks>,
    /// Only files of this table: NAME or NAME.parquet; repeatable
    #[arg(long, value_name = "NAME")]
    pub table: Vec<String>,
    /// Create a lease that protects these files from deletion for this long, 1s to 30d
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub lease: Option<Duration>,
}

#[derive(Debug, Args, Serialize, Deserialize)]
pub struct VerifyArguments {
    /// Chunk ids or id prefixes [default: all chunks]
    #[arg(value_name = "ID", value_parser = IdPrefix::parse)]
    pub ids: Vec<IdPrefix>,
    /// Limit the read rate, such as 100MiB/s
    #[arg(long, value_parser = parse_rate)]
    pub rate: Option<u64>,
}

#[derive(Debug, Args)]
pub struct ImportArguments {
    /// A directory, a file or a URL; a URL that ends in / is listed
    #[arg(value_name = "SOURCE", value_hint = ValueHint::AnyPath)]
    pub source: String,
    /// The dataset name or id; for an assignment, import only this dataset's chunks
    #[arg(long, value_parser = Dataset::parse)]
    pub dataset: Option<Dataset>,
    /// The format of SOURCE
    #[arg(long, value_enum, default_value = "auto")]
    pub format: ImportFormat,
    /// For an assignment: only the chunks of the worker with this peer id
    #[arg(long, value_name = "PEERID", value_parser = PeerId::parse)]
    pub worker: Option<PeerId>,
    /// The base URL of a manifest's files [default: the manifest's directory]
    #[arg(long, value_name = "URL")]
    pub base_url: Option<url::Url>,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Collects the lines of `after_help` texts that are hard-wrapped in the middle of a sentence.
    fn collect_hard_wrapped_lines(command: &clap::Command, found: &mut Vec<String>) {
        let text = command.get_after_help().map_or_default(ToString::to_string);
        let lines: Vec<&str> = text.lines().collect();
        for pair in lines.windows(2) {
            let is_cut = pair[0].len() > 80 && !pair[0].ends_with(['.', ':', ';', ')']);
            let is_prose = !pair[0].starts_with(' ') && !pair[0].starts_with("loghold ");
            if is_cut && is_prose && !pair[1].is_empty() {
                found.push(format!("{}: {}", command.get_name(), pair[0]));
            }
        }
        for subcommand in command.get_subcommands() {
            collect_hard_wrapped_lines(subcommand, found);
        }
    }

    #[test]
    fn help_is_broken_into_lines_by_the_width_of_the_terminal_alone() {
        let mut found = Vec::new();
        collect_hard_wrapped_lines(&command(), &mut found);
        assert!(found.is_empty(), "{found:#?}");
    }
}
