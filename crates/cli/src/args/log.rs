//! Arguments of `loghold log`.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::TypedValueParser;
use clap::{ArgGroup, Args, Subcommand, ValueEnum, ValueHint};
use rtrans::{Level, Parameters, TypeNo};

use crate::args::dir::dir_parser;
#[cfg(feature = "nats")]
use crate::args::relay::{self, RelayArguments, StreamArguments};
use crate::text::record_range::{RecordRange, parse_record_id, parse_record_range};
use crate::text::timestamp::{TimeSpec, parse_time_spec};
use quantity::{parse_age, parse_bytes, parse_duration, parse_rate};
use streams::LogRetention;

#[derive(Debug, Args)]
pub struct LogArguments {
    /// The log directory
    #[arg(long, global = true, value_name = "DIR", value_hint = ValueHint::DirPath, value_parser = dir_parser(), env = "LOGHOLD_LOG")]
    #[arg(help_heading = "Log options")]
    pub log: Option<PathBuf>,
    #[command(subcommand)]
    pub command: LogCommand,
}

#[derive(Debug, Subcommand)]
pub enum LogCommand {
    /// Create an empty log
    Init(ParametersArguments),
    /// Append records from stdin or files, and print each id once its record is durable
    #[command(after_help = APPEND_HELP)]
    Append(AppendArguments),
    /// Print records by id, type or time
    #[command(after_help = format!("{READ_HELP}\n{TIME_HELP}"))]
    Read(ReadArguments),
    /// Print the last records, or a consumer's unread ones; -f waits for more
    #[command(after_help = format!("{TAIL_HELP}\n{TIME_HELP}"))]
    Tail(TailArguments),
    /// Show a log's parameters, size and id range
    Ls,
    /// List the consumers and their lag; `consumers rm` removes one
    Consumers {
        #[command(subcommand)]
        command: Option<ConsumersCommand>,
    },
    /// Set a consumer's position: the last record that it has processed, or 0
    Commit {
        /// The consumer name; created if it does not exist
        #[arg(value_name = "NAME")]
        consumer: String,
        /// The last record that the consumer has processed, or 0
        #[arg(value_name = "ID", value_parser = parse_record_id)]
        id: u64,
    },
    /// Delete all records after a given id (roll back)
    #[command(after_help = TRUNCATE_HELP)]
    Truncate(TruncateArguments),
    /// Delete old records from the start of the log
    #[command(after_help = TRIM_HELP, override_usage = "loghold log trim [OPTIONS] <BOUND>...")]
    Trim(TrimArguments),
    /// Verify all records without modifying the log
    Check {
        /// Limit the read rate, such as 100MiB/s
        #[arg(long, value_parser = parse_rate)]
        rate: Option<u64>,
    },
    /// Show the repair plan for a corrupt log, and apply it with --yes
    Repair(RepairArguments),
    /// Append all records of another log to this one
    Import(ImportLogArguments),
    /// Take an online backup of the log, and verify it
    Backup {
        /// The backup directory, which must be empty or not exist
        #[arg(value_name = "TO", value_hint = ValueHint::DirPath, value_parser = dir_parser())]
        to: PathBuf,
    },
    #[cfg(feature = "nats")]
    /// Replicate new records to a NATS JetStream stream, which stores them on several servers
    #[command(after_help = relay::HELP)]
    Relay(RelayArguments),
    #[cfg(feature = "nats")]
    /// Keep this log in sync with a NATS JetStream stream
    #[command(after_help = relay::HELP)]
    Replica(StreamArguments),
    #[cfg(feature = "nats")]
    /// Promote this replica to primary, and fence the previous primary from the stream
    #[command(after_help = relay::HELP)]
    TakeOver(StreamArguments),
    /// Measure the latency of durable appends in a directory, and check whether its disk can be trusted
    Doctor {
        /// The directory to test [default: the log directory]
        #[arg(value_name = "DIR", value_hint = ValueHint::DirPath, value_parser = dir_parser())]
        dir: Option<PathBuf>,
    },
}

const APPEND_HELP: &str = "\
Each line of stdin is one record, without its line feed. An id is printed only after its record has reached \
the --durability level.
While `loghold serve --log DIR` is running, any number of processes can append to that log.
Exit codes: 7 if the disk is full (records whose id was printed are kept), 8 if another process is writing \
the log.";

pub(crate) const KEEP_HELP: &str = "Log retention: delete records older than an age such as 7d, beyond a \
    size such as 10GiB, or with `unseen` as soon as every consumer has read them. Records that a consumer \
    has not read are always kept. Repeatable";

const READ_HELP: &str = "\
A range is FIRST..END (excluding END), FIRST..=LAST, FIRST.. or ..=LAST. A single number selects one record.
-o raw prints only the record bytes: a single record unchanged, or each record of a range followed by a \
line feed, unless --framed is given.
Exit codes: 3 if no record is found, 4 if part of the range was trimmed, 5 if a record is corrupt (the \
others are printed).";

const TAIL_HELP: &str = "\
With --consumer, each record is committed after it is written to stdout. `--max 2` commits exactly two \
records; `| head -2` may commit more. With --exec, a record is committed when the command exits with 0. Any \
other exit code stops the consumer, and the next run retries that record. LOGHOLD_ID contains the id of the \
first record passed to the command.
Exit codes: 1 if the --exec command failed, 4 if some records were trimmed, 5 if a record is corrupt, 8 if \
another process is using the consumer, 9 after --timeout.";

const TRUNCATE_HELP: &str = "\
Consumers that have read past that id are rewound. Without --force, the command fails if it would delete a \
sealed record. Sealed records remain in their store, and `loghold store continue --plan PLAN` resumes \
sealing.
Exit codes: 1 if records are sealed or final, 8 if another process is writing the log. `loghold serve DIR` \
is the writer of its named streams, so stop it first.";

const TRIM_HELP: &str = "\
Specify one or more limits: a record is kept only if it is within all of them. The command fails if it \
would delete a record that a consumer has not read, unless --seen-by-all or --force is given.
Exit codes: 1 if a consumer still needs the records, 8 if a process other than `loghold serve` is writing \
the log. That process can trim the log itself, as `append --keep` does.";

const TIME_HELP: &str = "\
TIME is an age (90s, 15m, 2h, 7d), a date or timestamp (2026-01-31, 2026-01-31T12:00:00Z, or the output of \
`date -Iseconds`), 14:30, today, yesterday, or Unix seconds. Without Z or an offset, it is local time. \
Format 1 logs have no timestamps.";

/// Parses the record count of `-n`. `tail(1)` accepts `+3` as a start position, so that form gets a hint to use
/// `--from`.
fn parse_lines(text: &str) -> Result<u64, String> {
    if let Some(begin) = text.strip_prefix('+') {
        return Err(format!("to start at record {begin}, use --from {begin}"));
    }
    text.parse().map_err(|_| format!("{text:?} is not a number of records"))
}

/// The parameters of a log that is created. They can never be changed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
#[command(next_help_heading = "Log parameters (fixed at creation)")]
pub struct ParametersArguments {
    /// The on-disk format: 1 is for logs that other programs also access; 2 adds record timestamps and atomic batches
    #[arg(long, value_name = "1|2", value_parser = clap::value_parser!(u16).range(1..=2))]
    pub(crate) format_version: Option<u16>,
    /// The index entry size [default: 36, format 2: 4]
    #[arg(long, value_name = "BYTES")]
    pub(crate) size_per_index: Option<u32>,
    /// Records per index file [default: 1000, format 2: 1048576]
    #[arg(long, value_name = "N")]
    pub(crate) index_num_per_file: Option<u32>,
    /// Index files per directory [default: 64]
    #[arg(long, value_name = "N")]
    pub(crate) index_file_num_per_dir: Option<u32>,
    /// The maximum data file size [default: 20971520, format 2: 16777216]
    #[arg(long, value_name = "BYTES")]
    pub(crate) max_size_data_file: Option<u64>,
    /// The data block size [default: 64, format 2: 8]
    #[arg(long, value_name = "BYTES")]
    pub(crate) data_blk_size: Option<u32>,
    /// Compression: 0 none, 1 zlib; in format 2 also 2 LZ4, 3 Zstandard [default: 0]
    #[arg(long, value_name = "0..3")]
    pub(crate) need_compress: Option<u16>,
}

impl ParametersArguments {
    /// Returns the log parameters, or `None` if no parameter was given.
    pub fn explicit(&self) -> Option<Parameters> {
        let is_given = *self != ParametersArguments::default();
        is_given.then(|| self.resolved())
    }

    /// Returns the log parameters, with the format's defaults filled in.
    pub fn resolved(&self) -> Parameters {
        let defaults = match self.format_version {
            Some(1) => Parameters::format_1(),
            _ => Parameters::format_2(),
        };
        Parameters {
            format_version: defaults.format_version,
            size_per_index: self.size_per_index.unwrap_or(defaults.size_per_index),
            index_num_per_file: self.index_num_per_file.unwrap_or(defaults.index_num_per_file),
            index_file_num_per_dir: self.index_file_num_per_dir.unwrap_or(defaults.index_file_num_per_dir),
            max_size_data_file: self.max_size_data_file.unwrap_or(defaults.max_size_data_file),
            data_blk_size: self.data_blk_size.unwrap_or(defaults.data_blk_size),
            need_compress: self.need_compress.unwrap_or(defaults.need_compress),
        }
    }
}

/// How safe a record is when its id is printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub enum Durability {
    /// The record survives a process crash, including kill -9
    Os,
    /// The record survives a power failure
    #[default]
    Disk,
}

impl From<Durability> for Level {
    fn from(durability: Durability) -> Level {
        match durability {
            Durability::Os => Level::Os,
            Durability::Disk => Level::Disk,
        }
    }
}

#[derive(Debug, Args)]
pub struct AppendArguments {
    /// Create the log if it does not exist
    #[arg(long)]
    pub create: bool,
    /// The type number of the records
    #[arg(long = "type", value_name = "N", default_value_t = 0)]
    pub type_no: u32,
    /// What a record survives once its id is printed: a process crash (os), or a power failure (disk, with fsync)
    #[arg(long, value_name = "LEVEL", value_enum, default_value_t, hide_possible_values = true)]
    pub durability: Durability,
    /// Read length-prefixed records from stdin (4-byte little-endian lengths)
    #[arg(long, conflicts_with = "file")]
    pub framed: bool,
    /// Skip blank lines instead of appending them as records
    #[arg(long, conflicts_with_all = ["file", "framed"])]
    pub skip_blank: bool,
    /// Append this file as one record instead of reading stdin; repeatable
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub file: Vec<PathBuf>,
    #[arg(help = KEEP_HELP)]
    #[arg(long, value_name = "BOUND", value_parser = LogRetention::parse)]
    pub keep: Vec<LogRetention>,
    /// Limit all files of the log to this size, such as 1GiB, and delete records once every consumer has read them.
    /// One record may take a quarter of it
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes)]
    pub size_max: Option<u64>,
    /// What to do at --size-max while a consumer has not read the oldest records
    #[arg(long, value_name = "ACTION", value_enum, default_value_t, requires = "size_max")]
    pub at_limit: LimitAction,
    #[command(flatten)]
    pub parameters: ParametersArguments,
}

/// The values of `--at-limit`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum LimitAction {
    /// Stop with exit code 7
    #[default]
    Refuse,
    /// Wait for the consumer
    Wait,
    /// Delete the oldest records, with a warning
    DropOldest,
}

impl From<LimitAction> for rtrans::AtLimit {
    fn from(action: LimitAction) -> rtrans::AtLimit {
        match action {
            LimitAction::Refuse => rtrans::AtLimit::Refuse,
            LimitAction::Wait => rtrans::AtLimit::Wait,
            LimitAction::DropOldest => rtrans::AtLimit::DropOldest,
        }
    }
}

/// How the bytes of records are printed.
#[derive(Debug, Clone, Copy, Args)]
pub struct PrintArguments {
    /// Print only ids, one per line
    #[arg(long)]
    pub ids: bool,
    /// With -o raw: print length-prefixed records, as `append --framed` reads them
    #[arg(long, conflicts_with = "ids")]
    pub framed: bool,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("which").args(["ranges", "last"]))]
pub struct ReadArguments {
    /// Record ids and ranges [default: all records]
    #[arg(value_name = "ID|RANGE", value_parser = parse_record_range)]
    pub ranges: Vec<RecordRange>,
    /// Only the last N records
    #[arg(long, value_name = "N")]
    pub last: Option<u64>,
    /// Only records appended at or after this time
    #[arg(long, value_name = "TIME", value_parser = parse_time_spec, conflicts_with = "ranges")]
    pub since: Option<TimeSpec>,
    /// Only records appended before this time
    #[arg(long, value_name = "TIME", value_parser = parse_time_spec, conflicts_with = "ranges")]
    pub until: Option<TimeSpec>,
    /// Only records of this type; repeatable
    #[arg(long = "type", value_name = "N", value_parser = clap::value_parser!(u32).map(TypeNo))]
    pub types: Vec<TypeNo>,
    /// Print the newest record first
    #[arg(long)]
    pub reverse: bool,
    #[command(flatten)]
    pub print: PrintArguments,
}

#[derive(Debug, Args)]
pub struct TailArguments {
    /// Wait for new records until ^C
    #[arg(short, long)]
    pub follow: bool,
    /// Start with the last N records [default: 10]
    #[arg(short = 'n', long, value_name = "N", value_parser = parse_lines, conflicts_with_all = ["from", "since"])]
    pub lines: Option<u64>,
    /// Start at this record
    #[arg(long, value_name = "ID", value_parser = parse_record_id)]
    pub from: Option<u64>,
    /// Start at the first record appended at or after this time
    #[arg(long, value_name = "TIME", value_parser = parse_time_spec, conflicts_with = "from")]
    pub since: Option<TimeSpec>,
    /// Exit after N records
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub max: Option<u64>,
    /// Resume from this consumer's position, and commit each printed record. A new consumer starts at the first record,
    /// or at -n, --from or --since
    #[arg(long, value_name = "NAME")]
    pub consumer: Option<String>,
    /// Run this command for each record, with the record on stdin, and commit the record when the command succeeds
    #[arg(long, value_name = "COMMAND", requires = "consumer", conflicts_with = "ids")]
    pub exec: Option<String>,
    /// With --exec: pass up to N records to each invocation
    #[arg(long, value_name = "N", default_value_t = 1, requires = "exec", value_parser = clap::value_parser!(u16).range(1..))]
    pub batch: u16,
    /// Only records of this type; repeatable. A consumer also commits the skipped records
    #[arg(long = "type", value_name = "N", value_parser = clap::value_parser!(u32).map(TypeNo))]
    pub types: Vec<TypeNo>,
    /// With --follow: exit if no record arrives within this time
    #[arg(long, value_name = "TIME", value_parser = parse_duration, requires = "follow")]
    pub timeout: Option<Duration>,
    #[command(flatten)]
    pub print: PrintArguments,
}

#[derive(Debug, Subcommand)]
pub enum ConsumersCommand {
    /// Remove a consumer, so that the log no longer retains records for it. A new consumer with the same name starts at
    /// the first record
    #[command(after_help = "Exit codes: 3 if the consumer does not exist, 8 if a process is using it.")]
    Rm {
        /// The consumer name
        #[arg(value_name = "NAME")]
        consumer: String,
    },
}

/// Each bound that is given holds; what is older goes.
#[derive(Debug, Args, PartialEq, Eq)]
#[command(group = ArgGroup::new("what").required(true).multiple(true)
    .args(["before", "older_than", "keep_records", "keep_bytes", "seen_by_all"]))]
pub struct TrimArguments {
    /// The first record to keep
    #[arg(long, value_name = "ID", value_parser = parse_record_id)]
    pub before: Option<u64>,
    /// Delete records older than this, such as 7d or 12h
    #[arg(long, value_name = "TIME", value_parser = parse_age)]
    pub older_than: Option<Duration>,
    /// Keep the last N records
    #[arg(long, value_name = "N")]
    pub keep_records: Option<u64>,
    /// Keep approximately this much of the newest data, such as 10GiB
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes)]
    pub keep_bytes: Option<u64>,
    /// Delete only records that all consumers have read
    #[arg(long, conflicts_with = "force")]
    pub seen_by_all: bool,
    /// Also delete records that a consumer has not read
    #[arg(long)]
    pub force: bool,
    /// Show which records would remain, without deleting any
    #[arg(long)]
    pub dry_run: bool,
}

impl From<&TrimArguments> for streams::Trim {
    fn from(arguments: &TrimArguments) -> streams::Trim {
        let TrimArguments { before, older_than, keep_records, keep_bytes, seen_by_all, force, dry_run } =
            *arguments;
        streams::Trim { before, older_than, keep_records, keep_bytes, seen_by_all, force, dry_run }
    }
}

#[derive(Debug, Clone, Copy, Args)]
pub struct TruncateArguments {
    /// The last record to keep, or 0 to delete all
    #[arg(long, value_name = "ID", value_parser = parse_record_id)]
    pub after: u64,
    /// Also delete sealed records
    #[arg(long)]
    pub force: bool,
}

#[derive(Debug, Args)]
pub struct RepairArguments {
    /// Apply the repair plan
    #[arg(long)]
    pub yes: bool,
    /// Also discard unreadable records
    #[arg(long)]
    pub give_up: bool,
}

#[derive(Debug, Args)]
pub struct ImportLogArguments {
    /// The directory of the source log
    #[arg(value_name = "FROM", value_hint = ValueHint::DirPath, value_parser = dir_parser())]
    pub from: PathBuf,
    /// Create this log if it does not exist; accepts the parameters of `init`
    #[arg(long)]
    pub create: bool,
    #[command(flatten)]
    pub parameters: ParametersArguments,
}
