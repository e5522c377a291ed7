//! Arguments of `loghold log`.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{ArgGroup, Args, Subcommand, ValueEnum, ValueHint};
use rtrans::{Level, Parameters, Scheduling, TypeNo};

use crate::args::dir::dir_parser;
#[cfg(feature = "nats")]
use crate::args::relay::{self, RelayArguments, StreamArguments};
use crate::text::record_range::{RecordRange, parse_record_id, parse_record_range};
use crate::text::timestamp::{TimeSpec, parse_time_spec};
use quantity::{parse_age, parse_bytes, parse_duration, parse_rate};
use streams::LogRetention;

#[derive(Debug, Args)]
pub(crate) struct LogArguments {
    /// The directory of the log
    #[arg(long, global = true, value_name = "DIR", value_hint = ValueHint::DirPath, value_parser = dir_parser(), env = "LOGHOLD_LOG")]
    #[arg(help_heading = "Log options")]
    pub(crate) log: Option<PathBuf>,
    #[command(subcommand)]
    pub(crate) command: LogCommand,
}

#[derive(Debug, Subcommand)]
pub(crate) enum LogCommand {
    /// Create an empty log
    Init(ParametersArguments),
    /// Append records from stdin or files, and print each id when its record is safe
    #[command(after_help = APPEND_HELP)]
    Append(AppendArguments),
    /// Print records by id, type or time
    #[command(after_help = format!("{READ_HELP}\n{TIME_HELP}"))]
    Read(ReadArguments),
    /// Print the last records, or the next ones of a consumer; -f waits for more
    #[command(after_help = format!("{TAIL_HELP}\n{TIME_HELP}"))]
    Tail(TailArguments),
    /// Show the parameters, the size and the ids of a log
    Ls,
    /// List the consumers and how many records wait for each; `consumers rm` removes one
    Consumers {
        #[command(subcommand)]
        command: Option<ConsumersCommand>,
    },
    /// Set the position of a consumer: the last record that it no longer needs, or 0
    Commit {
        /// The consumer; a new one is created
        #[arg(value_name = "NAME")]
        consumer: String,
        /// The last record that it no longer needs, or 0
        #[arg(value_name = "ID", value_parser = parse_record_id)]
        id: u64,
    },
    /// Remove all records after a given one
    #[command(after_help = TRUNCATE_HELP)]
    Truncate(TruncateArguments),
    /// Remove old records
    #[command(after_help = TRIM_HELP, override_usage = "loghold log trim [OPTIONS] <BOUND>...")]
    Trim(TrimArguments),
    /// Verify all records, and change nothing
    Check {
        /// Read at most this much a second, such as 100MiB/s
        #[arg(long, value_parser = parse_rate)]
        rate: Option<u64>,
    },
    /// Show how a damaged log can be repaired, and repair it with --yes
    Repair(RepairArguments),
    /// Copy all records of another log to the end of this one
    Import(ImportLogArguments),
    /// Copy the log into an empty directory while it is written, and verify the copy
    Backup {
        /// The directory for the copy, which must be empty or missing
        #[arg(value_name = "TO", value_hint = ValueHint::DirPath, value_parser = dir_parser())]
        to: PathBuf,
    },
    #[cfg(feature = "nats")]
    /// Send new records to a stream of NATS JetStream, which keeps them on several servers
    #[command(after_help = relay::HELP)]
    Relay(RelayArguments),
    #[cfg(feature = "nats")]
    /// Keep this log equal to a stream of NATS JetStream
    #[command(after_help = relay::HELP)]
    Replica(StreamArguments),
    #[cfg(feature = "nats")]
    /// Make this replica the main log, and stop the previous one from adding records to the stream
    #[command(after_help = relay::HELP)]
    TakeOver(StreamArguments),
    /// Measure a durable append in a directory, and check whether its disk can be trusted
    Doctor {
        /// The directory [default: that of the log]
        #[arg(value_name = "DIR", value_hint = ValueHint::DirPath, value_parser = dir_parser())]
        dir: Option<PathBuf>,
    },
}

const APPEND_HELP: &str = "\
Each line of stdin is a record, without its line feed. An id is printed only after its record is as safe as --durability says.
While `loghold serve --log DIR` runs, any number of shells can append to that log.
Exit codes: 7 when the disk is full (records with a printed id are kept), 8 when another process writes the log.";

pub(crate) const KEEP_HELP: &str = "Remove old records while the log is written: after an age such as 7d, beyond a size such as 10GiB, or with \
`unseen` as soon as every consumer has read them. A record that a consumer has not read always stays. Repeatable";

const READ_HELP: &str = "\
A range is FIRST..END (without END), FIRST..=LAST, FIRST.. or ..=LAST; a single number is one record.
-o raw prints only bytes: one record as it is, and a line feed after each record of a range, unless --framed is given.
Exit codes: 3 when nothing is found, 4 when some of it was trimmed, 5 when a record is damaged (others are printed).";

const TAIL_HELP: &str = "\
A consumer commits each record after it was written to stdout. `--max 2` commits two records; `| head -2` may commit more. With --exec it \
commits a record when the command ends with 0. After another code it stops, and the next run begins with that record. LOGHOLD_ID has the id \
of the first record.
Exit codes: 1 when the command of --exec failed, 4 when some of it was trimmed, 5 when a record is damaged, 8 when another process uses the consumer, 9 after \
--timeout.";

const TRUNCATE_HELP: &str = "\
Consumers that have read further are set back. The command is refused when a record that would go is sealed, unless --force is given. Sealed \
records stay in their store, and `loghold store continue --plan PLAN` lets sealing go on.
Exit codes: 1 when records are sealed or final, 8 when another process writes the log. `loghold serve DIR` is the writer of its named \
streams, so stop it first.";

const TRIM_HELP: &str = "\
Give one bound or several: a record stays only if all of them keep it. The trim is refused when a consumer has not seen a record that would go, \
unless --seen-by-all or --force is given.
Exit codes: 1 when a consumer still needs records, 8 when a process other than `loghold serve` writes the log. That process can trim it, as \
`append --keep` does.";

const TIME_HELP: &str = "\
A TIME is an age (90s, 15m, 2h, 7d), a date (2026-01-31, 2026-01-31T12:00:00Z, or what `date -Iseconds` prints), \
14:30, today, yesterday, or seconds since 1970. Without Z or an offset it is local time. Logs of format 1 have no times.";

/// Parses the record count of `-n`. `tail(1)` accepts `+3` as a start position, so that form gets a hint to use
/// `--from`.
fn parse_lines(text: &str) -> Result<u64, String> {
    if let Some(begin) = text.strip_prefix('+') {
        return Err(format!("to begin with record {begin}, write --from {begin}"));
    }
    text.parse().map_err(|_| format!("{text:?} is no number of records"))
}

/// The parameters of a log that is created. They can never be changed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
#[command(next_help_heading = "Parameters, which never change")]
pub(crate) struct ParametersArguments {
    /// 1: the format of the original program; 2: Loghold's own
    #[arg(long, value_name = "1|2", value_parser = clap::value_parser!(u16).range(1..=2))]
    pub(crate) format_version: Option<u16>,
    /// Bytes of an index entry [default: 36, format 2: 4]
    #[arg(long, value_name = "BYTES")]
    pub(crate) size_per_index: Option<u32>,
    /// Records in an index file [default: 1000, format 2: 1048576]
    #[arg(long, value_name = "N")]
    pub(crate) index_num_per_file: Option<u32>,
    /// Index files in a directory [default: 64]
    #[arg(long, value_name = "N")]
    pub(crate) index_file_num_per_dir: Option<u32>,
    /// Bytes of a data file [default: 20971520, format 2: 16777216]
    #[arg(long, value_name = "BYTES")]
    pub(crate) max_size_data_file: Option<u64>,
    /// Bytes of a block [default: 64, format 2: 8]
    #[arg(long, value_name = "BYTES")]
    pub(crate) data_blk_size: Option<u32>,
    /// 0 none, 1 zlib; format 2 also 2 LZ4, 3 Zstandard [default: 0]
    #[arg(long, value_name = "0..3")]
    pub(crate) need_compress: Option<u16>,
}

impl ParametersArguments {
    /// Returns the log parameters, or `None` if no parameter was given.
    pub(crate) fn explicit(&self) -> Option<Parameters> {
        let is_given = *self != ParametersArguments::default();
        is_given.then(|| self.resolved())
    }

    /// Returns the log parameters, with the format's defaults filled in.
    pub(crate) fn resolved(&self) -> Parameters {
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
pub(crate) enum Durability {
    /// The same as `os`
    Memory,
    /// It survives the end of the program, even by kill -9
    Os,
    /// It survives a power cut
    #[default]
    Disk,
}

impl From<Durability> for Level {
    fn from(durability: Durability) -> Level {
        match durability {
            Durability::Memory => Level::Memory,
            Durability::Os => Level::Os,
            Durability::Disk => Level::Disk,
        }
    }
}

/// Returns a clap parser for the scheduling class of the appending threads.
fn scheduling_parser() -> impl TypedValueParser<Value = Scheduling> {
    let all = [Scheduling::Inherited, Scheduling::ShortSlice, Scheduling::Favoured, Scheduling::RealTime];
    PossibleValuesParser::new(all.map(Scheduling::name))
        .map(move |name| all.into_iter().find(|class| class.name() == name).unwrap_or_default())
}

#[derive(Debug, Args)]
pub(crate) struct AppendArguments {
    /// Create the log if there is none
    #[arg(long)]
    pub(crate) create: bool,
    /// The type number of the records
    #[arg(long = "type", value_name = "N", default_value_t = 0)]
    pub(crate) type_no: u32,
    /// When to print the id of a record: once it is safe from kill -9 (os), or from a power cut (disk)
    #[arg(long, value_name = "LEVEL", value_enum, default_value_t, hide_possible_values = true)]
    pub(crate) durability: Durability,
    /// Each record on stdin follows its length, in 4 bytes, little-endian
    #[arg(long, conflicts_with = "file")]
    pub(crate) framed: bool,
    /// Skip blank lines, which are records otherwise
    #[arg(long, conflicts_with_all = ["file", "framed"])]
    pub(crate) skip_blank: bool,
    /// Append this file as one record, instead of stdin; repeatable
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub(crate) file: Vec<PathBuf>,
    #[arg(help = KEEP_HELP)]
    #[arg(long, value_name = "BOUND", value_parser = LogRetention::parse)]
    pub(crate) keep: Vec<LogRetention>,
    /// Priority of appends on busy cores; if it is not permitted, the next lower one is used
    #[arg(long, value_name = "CLASS", default_value = "short-slice", value_parser = scheduling_parser(), hide = true)]
    pub(crate) scheduling: Scheduling,
    #[command(flatten)]
    pub(crate) parameters: ParametersArguments,
}

/// How the bytes of records are printed.
#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct PrintArguments {
    /// Print only ids, one on each line
    #[arg(long)]
    pub(crate) ids: bool,
    /// With -o raw: print each record after its length, as `append --framed` reads it
    #[arg(long, conflicts_with = "ids")]
    pub(crate) framed: bool,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("which").args(["ranges", "last"]))]
pub(crate) struct ReadArguments {
    /// Ids and ranges; all records if left out
    #[arg(value_name = "ID|RANGE", value_parser = parse_record_range)]
    pub(crate) ranges: Vec<RecordRange>,
    /// Only the last N records
    #[arg(long, value_name = "N")]
    pub(crate) last: Option<u64>,
    /// Only records that were appended at this time or later
    #[arg(long, value_name = "TIME", value_parser = parse_time_spec, conflicts_with = "ranges")]
    pub(crate) since: Option<TimeSpec>,
    /// Only records that were appended before this time
    #[arg(long, value_name = "TIME", value_parser = parse_time_spec, conflicts_with = "ranges")]
    pub(crate) until: Option<TimeSpec>,
    /// Only records of this type; repeatable
    #[arg(long = "type", value_name = "N", value_parser = clap::value_parser!(u32).map(TypeNo))]
    pub(crate) types: Vec<TypeNo>,
    /// Print the last record first
    #[arg(long)]
    pub(crate) reverse: bool,
    #[command(flatten)]
    pub(crate) print: PrintArguments,
}

#[derive(Debug, Args)]
pub(crate) struct TailArguments {
    /// Wait for new records, until ^C
    #[arg(short, long)]
    pub(crate) follow: bool,
    /// Begin with the last N records [default: 10]
    #[arg(short = 'n', long, value_name = "N", value_parser = parse_lines, conflicts_with_all = ["from", "since"])]
    pub(crate) lines: Option<u64>,
    /// Begin with this record
    #[arg(long, value_name = "ID", value_parser = parse_record_id)]
    pub(crate) from: Option<u64>,
    /// Begin with the first record that was appended at this time or later
    #[arg(long, value_name = "TIME", value_parser = parse_time_spec, conflicts_with = "from")]
    pub(crate) since: Option<TimeSpec>,
    /// End after N records
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) max: Option<u64>,
    /// Continue after the position of this consumer, and commit each printed record. A new consumer begins with the first record,
    /// or where -n, --from or --since say
    #[arg(long, value_name = "NAME")]
    pub(crate) consumer: Option<String>,
    /// Run this command for each record, with the record on stdin, and commit the record when the command succeeds
    #[arg(long, value_name = "COMMAND", requires = "consumer", conflicts_with = "ids")]
    pub(crate) exec: Option<String>,
    /// With --exec: pass up to N records to each run
    #[arg(long, value_name = "N", default_value_t = 1, requires = "exec", value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) batch: u16,
    /// Only records of this type; repeatable. A consumer commits the others, too
    #[arg(long = "type", value_name = "N", value_parser = clap::value_parser!(u32).map(TypeNo))]
    pub(crate) types: Vec<TypeNo>,
    /// With --follow: end when no record has arrived for this time
    #[arg(long, value_name = "TIME", value_parser = parse_duration, requires = "follow")]
    pub(crate) timeout: Option<Duration>,
    #[command(flatten)]
    pub(crate) print: PrintArguments,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ConsumersCommand {
    /// Remove a consumer, so that trims no longer wait for it. A new one with the same name begins with the
    /// first record
    #[command(after_help = "Exit codes: 3 when there is no such consumer, 8 when a process uses it.")]
    Rm {
        /// The consumer
        #[arg(value_name = "NAME")]
        consumer: String,
    },
}

/// Each bound that is given holds; what is older goes.
#[derive(Debug, Args, PartialEq, Eq)]
#[command(group = ArgGroup::new("what").required(true).multiple(true)
    .args(["before", "older_than", "keep_records", "keep_bytes", "seen_by_all"]))]
pub(crate) struct TrimArguments {
    /// The first record that stays
    #[arg(long, value_name = "ID", value_parser = parse_record_id)]
    pub(crate) before: Option<u64>,
    /// Remove records that are older than this, such as 7d or 12h
    #[arg(long, value_name = "TIME", value_parser = parse_age)]
    pub(crate) older_than: Option<Duration>,
    /// Keep the last N records
    #[arg(long, value_name = "N")]
    pub(crate) keep_records: Option<u64>,
    /// Keep about this much of the last records, such as 10GiB
    #[arg(long, value_name = "SIZE", value_parser = parse_bytes)]
    pub(crate) keep_bytes: Option<u64>,
    /// Remove only records that all consumers have seen
    #[arg(long, conflicts_with = "force")]
    pub(crate) seen_by_all: bool,
    /// Also remove records that a consumer has not seen
    #[arg(long)]
    pub(crate) force: bool,
    /// Show what would stay, and remove nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
}

impl From<&TrimArguments> for streams::Trim {
    fn from(arguments: &TrimArguments) -> streams::Trim {
        let TrimArguments { before, older_than, keep_records, keep_bytes, seen_by_all, force, dry_run } =
            *arguments;
        streams::Trim { before, older_than, keep_records, keep_bytes, seen_by_all, force, dry_run }
    }
}

#[derive(Debug, Clone, Copy, Args)]
pub(crate) struct TruncateArguments {
    /// The last record that stays, or 0 to remove all
    #[arg(long, value_name = "ID", value_parser = parse_record_id)]
    pub(crate) after: u64,
    /// Also remove records that are sealed
    #[arg(long)]
    pub(crate) force: bool,
}

#[derive(Debug, Args)]
pub(crate) struct RepairArguments {
    /// Repair the log as shown
    #[arg(long)]
    pub(crate) yes: bool,
    /// Also give up records that cannot be read
    #[arg(long)]
    pub(crate) give_up: bool,
}

#[derive(Debug, Args)]
pub(crate) struct ImportLogArguments {
    /// The other log's directory
    #[arg(value_name = "FROM", value_hint = ValueHint::DirPath, value_parser = dir_parser())]
    pub(crate) from: PathBuf,
    /// Create this log if it is missing; it takes the parameters of `init`
    #[arg(long)]
    pub(crate) create: bool,
    /// Priority of appends on busy cores; if it is not permitted, the next lower one is used
    #[arg(long, value_name = "CLASS", default_value = "short-slice", value_parser = scheduling_parser(), hide = true)]
    pub(crate) scheduling: Scheduling,
    #[command(flatten)]
    pub(crate) parameters: ParametersArguments,
}
