//! Arguments of `loghold seal`, `loghold find`, `loghold read` and `loghold store`.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand, ValueHint};

use crate::args::dir::dir_parser;

/// The help of `seal`. Keep its lines within 78 characters: users copy the example plan, and wrapping would corrupt it.
pub(crate) const SEAL_HELP: &str = "\
A plan is a TOML file that maps records to tables. `loghold seal --example`
prints one that works for any log. It uses columns = \"auto\" (schema
inference): each record becomes a row, each key becomes a column, and values
that fit no column are kept in `_rest`. Such a table must be the only one in
its plan. pins = { price = \"decimal(18,2)\" } overrides a column's type, also
after sealing has started: text, json, bool, long, double, decimal(p,s), date,
time or local_time.

A plan with an explicit schema defines its blocks, tables and columns:

  dataset = \"ethereum-mainnet\"
  store = \"s3://bucket/prefix\"     # or file:///dir, gs://, az://
  numbering = \"one-per-block\"      # or { field = \"number\" } of a JSON record
  first_block = 0                  # default
  finality = { lag = 64 }          # blocks that must follow; or \"mark\"
  late = \"stop\"                    # default; \"reject\" sets late blocks aside
  zone = \"UTC\"                     # for timestamps without one; or \"+02:00\"
  retain = \"all\"                   # default; \"unsealed\" trims the log
  consumer = \"sealer\"              # default; each dataset needs its own
  layout = \"loghold\"               # default; or \"sqd\"
  parent = { hash = \"hash\", parent = \"parent_hash\" }    # checks links
  [cut]                            # the first limit reached ends a chunk
  records = 100000
  bytes = \"256MiB\"                 # default
  age = \"10m\"
  [upkeep]                         # enables compaction and file cleanup
  grace = \"1h\"                     # default; longest query duration
  expire = \"30d\"                   # or \"1TiB\", or both; default \"never\"
  [[table]]
  file = \"records.parquet\"
  columns = \"raw\"                  # the unmodified records
  [[table]]
  where = { kind = \"block\" }       # or type = 1, of `log append --type`
  file = \"blocks.parquet\"
  columns = [
    { name = \"hash\", type = \"binary\", required = true },
    { name = \"time\", type = \"timestamp_s\", from = \"header.time\" },
  ]

Column types:
  i64, u64, f64, decimal(p, s)     numbers, also as strings or 0x...
  bool                             true and false, 1 and 0, also as strings
  utf8                             strings; numbers keep their spelling
  json                             any value, as JSON text
  binary                           bytes as hex; encoding = \"base64\"
  date                             2024-05-01
  timestamp_s, timestamp_ms,       timestamp strings, or Unix times in
  timestamp_us, timestamp_ns       this unit; microsecond precision
  list(TYPE)                       a list of values of one type

`dataset`, `store` and one table are required. `numbering` and `finality` are
also required unless the columns are \"auto\". With retain = \"unsealed\" or
finality = \"mark\" the sealer is the log's writer, so run it inside
`loghold serve` if other processes append.

Columns are nullable unless they are `required`. A record that fits no table
is written to _rejected.parquet, with the reason. So is a record that has none
of the plan's fields: no block, no `where` value and no column key. Values
that map to no column are reported with each chunk and by --why, unless a raw
table stores their record.

Sealing can be interrupted at any time: the same command resumes it, and no
record is sealed twice. To seal a log again, or into a second dataset, change
both `store` and `consumer`. Without [upkeep], sealed chunks are never
deleted. With it, older Loghold versions cannot open the store.

If the log has a relay, only the records that it has confirmed are sealed.

Exit codes: 1 if manual action is needed (a block has an unexpected parent, or
the log has diverged from the store: see `loghold store continue`), 2 if the
plan does not match the log, 5 if the store is corrupt, 6 if the store fails
or overwrites existing objects.";

pub(crate) const READ_HELP: &str = "\
loghold read --plan plan.toml --log DIR 0..100     sealed chunks, then the log
loghold read s3://bucket/prefix 0..=99             sealed chunks only
A range is a..b (excluding b), a..=b, or a.. (open-ended). If a raw table contains all records, they are printed exactly as appended. \
Records from a table with columns = \"auto\" have the same values, but their key order may differ. \
Otherwise, the rows of the typed tables and of _rejected are printed. Local chunks are read from the data directory.
Exit codes: 1 if the log has diverged from the store, 3 if the store directory is missing, 4 if part of the range is missing, 5 if a chunk is corrupt.";

#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of the command line")]
pub struct SealArguments {
    /// The log directory
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath, value_parser = dir_parser(), env = "LOGHOLD_LOG")]
    #[arg(required_unless_present = "example")]
    pub log: Option<PathBuf>,
    /// The plan file, or - for stdin
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, required_unless_present = "example")]
    pub plan: Option<PathBuf>,
    /// Print an example plan that infers the schema: one row per record, one column per key
    #[arg(long)]
    pub example: bool,
    /// Seal the records that are final now, then exit; this is the default
    #[arg(long, conflicts_with = "follow")]
    pub(crate) once: bool,
    /// Keep running, and seal new records
    #[arg(long)]
    pub follow: bool,
    /// Treat the log as complete: also seal the last block and partial chunks
    #[arg(long, conflicts_with = "follow")]
    pub end: bool,
    /// Seal the first chunk even if most of its records are rejected
    #[arg(long)]
    pub force: bool,
    /// Show the sealing progress and what would happen to the next records, without sealing
    #[arg(long, conflicts_with_all = ["follow", "once", "end"])]
    pub why: bool,
}

// Options that make a command read the unsealed records as well. This is not a doc comment, because clap would use one
// as the command's help.
#[derive(Debug, Args)]
pub struct UnsealedArguments {
    /// The dataset's plan file, or - for stdin
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub plan: Option<PathBuf>,
    #[arg(help = LOG_HELP, long, value_name = "DIR", value_hint = ValueHint::DirPath, value_parser = dir_parser(), requires = "plan")]
    pub log: Option<PathBuf>,
}

const LOG_HELP: &str = "The log directory, for unsealed records [env: LOGHOLD_LOG, with --plan]";

#[derive(Debug, Args)]
pub struct ReadLineArguments {
    /// The store (omit with --plan) and the block range
    #[arg(value_names = ["URL", "RANGE"], num_args = 0..=2)]
    pub words: Vec<String>,
    #[command(flatten)]
    pub unsealed: UnsealedArguments,
    /// Keep running, and print new records
    #[arg(long, requires = "plan")]
    pub follow: bool,
}

pub(crate) const FIND_HELP: &str = "\
loghold find --plan plan.toml --log DIR 17         prints `chunk` and its path in the store, or `head` for the log
loghold find s3://bucket/prefix 17                 searches sealed chunks only
`loghold chunk find` searches local chunks. Exit code 3: the block has no records, or the store does not exist.";

#[derive(Debug, Args)]
pub struct FindArguments {
    /// The store (omit with --plan) and the block number
    #[arg(value_names = ["URL", "BLOCK"], num_args = 0..=2)]
    pub words: Vec<String>,
    #[command(flatten)]
    pub unsealed: UnsealedArguments,
}

#[derive(Debug, Subcommand)]
pub enum StoreCommand {
    /// Verify a store's manifests, schemas and files, and its support for conditional writes
    #[command(after_help = CHECK_HELP)]
    Check {
        #[arg(
            help = "The store: a directory, s3://bucket/prefix, gs://bucket/prefix or az://container/prefix"
        )]
        #[arg(value_name = "URL", value_parser = parse_store)]
        url: url::Url,
        /// Another endpoint of the same store, such as a second node; repeatable
        #[arg(long, value_name = "ENDPOINT")]
        endpoint: Vec<String>,
        /// Read only the footer of each file, and skip checksums
        #[arg(long)]
        quick: bool,
    },
    /// Repair a store that two concurrent compactions have made unreadable
    Repair {
        #[arg(help = "The store, as for `check`", value_name = "URL", value_parser = parse_store)]
        url: url::Url,
        /// Finish an interrupted repair; no other repair may be running
        #[arg(long)]
        force: bool,
    },
    /// Resume sealing into a store from a new, restored or rolled-back log, and keep the records of both
    #[command(after_help = CONTINUE_HELP)]
    Continue(ContinueArguments),
    /// Discard the chunks and manifests that are lost, so that the remaining data is readable
    #[command(after_help = LOSS_HELP)]
    AcceptLoss {
        #[arg(help = "The store, as for `check`", value_name = "URL", value_parser = parse_store)]
        url: url::Url,
        /// Skip the confirmation prompt
        #[arg(short, long)]
        yes: bool,
    },
    /// Accept a forward jump of the clock, so that retention uses the current time
    AcceptClock {
        #[arg(help = "The store, as for `check`", value_name = "URL", value_parser = parse_store)]
        url: url::Url,
    },
    /// Compact small chunks once; the replaced chunks are deleted only if the plan has an `[upkeep]` section
    Compact(CompactArguments),
    /// Turn on an Iceberg table in the store, which engines read without `loghold serve`
    Iceberg {
        #[arg(
            help = "The store, as for `check`. Its server keeps the table current; without one, run the command again"
        )]
        #[arg(value_name = "URL", value_parser = parse_store)]
        url: url::Url,
    },
}

const CHECK_HELP: &str = "\
URL is a server's store (--store, by default DIR/store), or the store of one table. The command lists each \
missing or corrupt object. Sealing and compaction can run concurrently. To test a new location, give an \
empty directory or bucket prefix.

The test of conditional writes runs RACES rounds, in each of which WRITERS writers try to create the same \
object. WINNERS is the most that succeeded in a round, and must be 1.

Exit codes: 3 if the directory does not exist or is a server's data directory, 5 if an object is missing or \
corrupt, 6 if the store fails, overwrites existing objects or does not delete them.

Example:
  loghold store check ./data/store";

const LOSS_HELP: &str = "\
A chunk is discarded as a whole, even if some of its files still exist. The command upgrades the store's format, \
so Loghold versions before 0.1.3 cannot open it. For a named stream, use `loghold stream accept-loss NAME`. Given \
the URL of a server's --store, the command accepts the journal gaps that prevent the server from starting.";

const CONTINUE_HELP: &str = "\
Sealed records are not changed. Records that exist only in this log are added after them in the tables, \
with the next numbers in the column `transid`. The log keeps its own ids. The command is idempotent, and \
can run while `serve` is running.";

#[derive(Debug, Args)]
pub struct ContinueArguments {
    /// The dataset's plan file, or - for stdin
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub plan: PathBuf,
    /// The log directory
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath, value_parser = dir_parser(), env = "LOGHOLD_LOG")]
    pub log: PathBuf,
    /// The first log record that is not in the store; needed only if the command requests it
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u64).range(1..))]
    pub from: Option<u64>,
    /// Continue even if unsealed records were trimmed, the newest manifests are missing, or the store contradicts
    /// --from
    #[arg(long)]
    pub force: bool,
}

#[derive(Debug, Args)]
pub struct CompactArguments {
    /// The dataset's plan file, or - for stdin
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub plan: PathBuf,
    /// The maximum size of a compacted chunk, up to 2 GiB
    #[arg(long, value_name = "BYTES", default_value_t = 256 << 20, value_parser = clap::value_parser!(u64).range(1..=2 << 30))]
    pub bytes_max: u64,
}

/// Parses a store URL or a directory path. Text that starts with neither `/` nor `.` counts as a path only if that
/// directory exists, because it might be a bucket name.
pub(crate) fn parse_store(text: &str) -> Result<url::Url, String> {
    match url::Url::parse(text) {
        Err(url::ParseError::RelativeUrlWithoutBase)
            if text.starts_with(['/', '.']) || Path::new(text).is_dir() =>
        {
            directory_url(text)
        }
        Err(url::ParseError::RelativeUrlWithoutBase) => {
            Err("no such directory; for a bucket, use s3://BUCKET/PREFIX".to_owned())
        }
        parsed => parsed.map_err(|error| error.to_string()),
    }
}

/// Converts a directory path into an absolute `file://` URL.
pub fn directory_url(path: &str) -> Result<url::Url, String> {
    let path = std::path::absolute(path).map_err(|error| error.to_string())?;
    url::Url::from_directory_path(path).map_err(|()| "expected a URL or a path".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_can_be_typed_as_the_path_of_its_directory() {
        let here = std::env::current_dir().unwrap();
        assert_eq!(parse_store("/dir").unwrap().as_str(), "file:///dir/");
        assert_eq!(parse_store("./new").unwrap().to_file_path().unwrap(), here.join("new"));
        assert_eq!(parse_store("src").unwrap().to_file_path().unwrap(), here.join("src"));
        assert_eq!(parse_store("file:///dir").unwrap().path(), "/dir");
        for bucket in ["my-bucket", "my-bucket/prefix", ""] {
            assert!(parse_store(bucket).unwrap_err().contains("s3://"), "{bucket}");
        }
    }
}
