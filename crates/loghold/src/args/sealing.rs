//! Arguments of `loghold seal`, `loghold find`, `loghold read` and `loghold store`.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand, ValueHint};

use crate::args::dir::dir_parser;

/// The help of `seal`. Keep its lines within 78 characters: users copy the example plan, and wrapping would corrupt it.
pub(crate) const SEAL_HELP: &str = "\
A plan is a TOML file. `loghold seal --example` prints one for any log. Its
table has columns = \"auto\": each record is one row, each key becomes a
column, and what fits no column stays in the row, in `_rest`. Such a table is
the only one of its plan. pins = { price = \"decimal(18,2)\" } in it chooses a
type, also later: text, json, bool, long, double, decimal(p,s), date, time or
local_time.

A plan that is written by hand names its blocks, tables and columns:

  dataset = \"ethereum-mainnet\"
  store = \"s3://bucket/prefix\"     # or file:///dir, gs://, az://
  numbering = \"one-per-block\"      # or { field = \"number\" } of a JSON record
  first_block = 0                  # default
  finality = { lag = 64 }          # blocks that must follow; or \"mark\"
  late = \"stop\"                    # default; \"reject\" sets late blocks aside
  zone = \"UTC\"                     # of times without a zone; or \"+02:00\"
  retain = \"all\"                   # default; \"unsealed\" trims the log
  consumer = \"sealer\"              # default; each dataset needs its own
  layout = \"loghold\"               # default; or \"sqd\"
  parent = { hash = \"hash\", parent = \"parent_hash\" }    # checks links
  [cut]                            # the first limit reached ends a chunk
  records = 100000
  bytes = \"256MiB\"                 # default
  age = \"10m\"
  [upkeep]                         # merges chunks, and removes dead files
  grace = \"1h\"                     # default; how long queries may take
  expire = \"30d\"                   # or \"1TiB\", or both; default \"never\"
  [[table]]
  file = \"records.parquet\"
  columns = \"raw\"                  # the records as they are
  [[table]]
  where = { kind = \"block\" }       # or type = 1, of `log append --type`
  file = \"blocks.parquet\"
  columns = [
    { name = \"hash\", type = \"binary\", required = true },
    { name = \"time\", type = \"timestamp_s\", from = \"header.time\" },
  ]

Types of columns:
  i64, u64, f64, decimal(p, s)     numbers, also as text or as 0x...
  bool                             true and false, 1 and 0, also as text
  utf8                             text; numbers as they are written
  json                             any value, as JSON text
  binary                           bytes as hex; encoding = \"base64\"
  date                             2024-05-01
  timestamp_s, timestamp_ms,       times as text, or numbers that count
  timestamp_us, timestamp_ns       this unit; kept to the microsecond
  list(TYPE)                       a list of values of one type

`dataset`, `store` and one table are required, and so are `numbering` and
`finality` unless the columns are \"auto\". With retain = \"unsealed\" or
finality = \"mark\" the sealer is the log's writer, so run it inside
`loghold serve` if others append.

A missing value and null fit each column that is not `required`. A record
that fits no table goes to _rejected.parquet, with the reason. So does one
with nothing that the plan names: no block, no value of a `where`, and no key
of a column. Values that no column takes are reported with each chunk and by
--why, unless a raw table keeps their record.

You can stop sealing at any moment: the same command continues, and no
record is sealed twice. To seal a log again, or into a second dataset, give
the plan another `store` and another `consumer`. Without [upkeep], sealed
chunks stay for ever. With it, earlier versions of Loghold refuse the store.

If the log has a relay, only the records that it has confirmed are sealed.

Exit codes: 1 when you have to decide (a block names another parent, or the
log has another history: see `loghold store continue`), 2 when the plan does
not fit the log, 5 when the store is damaged, 6 when it fails or overwrites
objects.";

pub(crate) const READ_HELP: &str = "\
loghold read --plan plan.toml --log DIR 0..100     sealed chunks, then the log
loghold read s3://bucket/prefix 0..=99             sealed chunks only
A range is a..b (without b), a..=b, or a.. without an end. If a raw table has all records, they are printed as they were appended. \
From a table with columns = \"auto\" they have the same values, but their keys may have another order. \
Otherwise the rows of the typed tables are printed, and those of _rejected. Local chunks are read from the data directory.
Exit codes: 1 when the log has another history than the store, 3 when the directory of the store is missing, 4 when a part of the range is missing, 5 when a chunk is damaged.";

#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of the command line")]
pub(crate) struct SealArguments {
    /// The directory of the log
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath, value_parser = dir_parser(), env = "LOGHOLD_LOG")]
    #[arg(required_unless_present = "example")]
    pub(crate) log: Option<PathBuf>,
    /// The plan, or - for stdin
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, required_unless_present = "example")]
    pub(crate) plan: Option<PathBuf>,
    /// Print a plan that makes one row of each record, with a column for each key
    #[arg(long)]
    pub(crate) example: bool,
    /// Seal the records that are finished now, and end; this is the default
    #[arg(long, conflicts_with = "follow")]
    pub(crate) once: bool,
    /// Continue with new records
    #[arg(long)]
    pub(crate) follow: bool,
    /// Treat the log as complete: also seal the last block, and chunks that are not full
    #[arg(long, conflicts_with = "follow")]
    pub(crate) end: bool,
    /// Seal the first chunk even if most of its records are rejected
    #[arg(long)]
    pub(crate) force: bool,
    /// Seal nothing; show the progress of sealing, and what would happen to the next records
    #[arg(long, conflicts_with_all = ["follow", "once", "end"])]
    pub(crate) why: bool,
}

// Options that make a command read the unsealed records as well. This is not a doc comment, because clap would use one
// as the command's help.
#[derive(Debug, Args)]
pub(crate) struct UnsealedArguments {
    /// The plan of the dataset, or - for stdin
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub(crate) plan: Option<PathBuf>,
    #[arg(help = LOG_HELP, long, value_name = "DIR", value_hint = ValueHint::DirPath, value_parser = dir_parser(), requires = "plan")]
    pub(crate) log: Option<PathBuf>,
}

const LOG_HELP: &str =
    "The directory of the log, for records that are not sealed yet [env: LOGHOLD_LOG, with --plan]";

#[derive(Debug, Args)]
pub(crate) struct ReadLineArguments {
    /// The store, unless --plan names it, and the blocks
    #[arg(value_names = ["URL", "RANGE"], num_args = 0..=2)]
    pub(crate) words: Vec<String>,
    #[command(flatten)]
    pub(crate) unsealed: UnsealedArguments,
    /// Continue with new records
    #[arg(long, requires = "plan")]
    pub(crate) follow: bool,
}

pub(crate) const FIND_HELP: &str = "\
loghold find --plan plan.toml --log DIR 17         prints `chunk` and its path in the store, or `head` for the log
loghold find s3://bucket/prefix 17                 looks at sealed chunks only
`loghold chunk find` looks at local chunks. Exit code 3: there is no record of the block, or no store.";

#[derive(Debug, Args)]
pub(crate) struct FindArguments {
    /// The store, unless --plan names it, and the block
    #[arg(value_names = ["URL", "BLOCK"], num_args = 0..=2)]
    pub(crate) words: Vec<String>,
    #[command(flatten)]
    pub(crate) unsealed: UnsealedArguments,
}

#[derive(Debug, Subcommand)]
pub(crate) enum StoreCommand {
    /// Verify the manifests, columns and files of a store, and that it refuses to overwrite an object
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
        /// Read only the end of each file, and compare no digests
        #[arg(long)]
        quick: bool,
    },
    /// Mend a store that two compactions at the same time have made unreadable
    Repair {
        #[arg(help = "The store, as for `check`", value_name = "URL", value_parser = parse_store)]
        url: url::Url,
        /// Finish a repair that was interrupted; no other repair may be running
        #[arg(long)]
        force: bool,
    },
    /// Continue a store with a new, restored or rolled back log, and keep the records of both
    #[command(after_help = CONTINUE_HELP)]
    Continue(ContinueArguments),
    /// Give up the chunks and manifests that somebody has removed, so that the rest can be read
    #[command(after_help = LOSS_HELP)]
    AcceptLoss {
        #[arg(help = "The store, as for `check`", value_name = "URL", value_parser = parse_store)]
        url: url::Url,
        /// Do not ask first
        #[arg(short, long)]
        yes: bool,
    },
    /// Let rows expire by the clock as it is now, although it has jumped ahead
    AcceptClock {
        #[arg(help = "The store, as for `check`", value_name = "URL", value_parser = parse_store)]
        url: url::Url,
    },
    /// Merge small chunks once; in a store without upkeep, the old ones stay
    Compact(CompactArguments),
    /// Write Iceberg metadata into the store, for engines that cannot reach `loghold serve`
    Iceberg {
        #[arg(help = "The store, as for `check`. Run the command again after new chunks were sealed")]
        #[arg(value_name = "URL", value_parser = parse_store)]
        url: url::Url,
    },
}

const CHECK_HELP: &str = "\
The check names each object that is missing or damaged. Sealers and compactions may run beside it.
Exit codes: 5 when an object is missing or damaged, 6 when the store fails, overwrites objects or does not delete them.";

const LOSS_HELP: &str = "\
A chunk goes whole, even if some of its files are there. The store has epochs afterwards, so earlier versions of Loghold \
refuse it. For a named stream, use `loghold stream accept-loss NAME`. With the URL of a server's --store, the command \
accepts the gaps in a journal that keep a server from starting.";

const CONTINUE_HELP: &str = "\
The sealed records stay as they are. The records that only this log has follow them in the tables, with the next \
numbers in the column `transid`. The log keeps its own ids. The command may run beside `serve`, and may be repeated.";

#[derive(Debug, Args)]
pub(crate) struct ContinueArguments {
    /// The plan of the dataset, or - for stdin
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub(crate) plan: PathBuf,
    /// The directory of the log
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath, value_parser = dir_parser(), env = "LOGHOLD_LOG")]
    pub(crate) log: PathBuf,
    /// The first record of the log that is not in the store; only needed if the command asks for it
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) from: Option<u64>,
    /// Continue although records were trimmed unsealed, the newest manifests are missing, or the store disagrees with --from
    #[arg(long)]
    pub(crate) force: bool,
}

#[derive(Debug, Args)]
pub(crate) struct CompactArguments {
    /// The plan of the dataset, or - for stdin
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub(crate) plan: PathBuf,
    /// Merge at most this many bytes into one chunk, up to 2 GiB
    #[arg(long, value_name = "BYTES", default_value_t = 256 << 20, value_parser = clap::value_parser!(u64).range(1..=2 << 30))]
    pub(crate) bytes_max: u64,
    /// Merge at least this many chunks into one
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u32).range(2..=100_000), hide = true)]
    pub(crate) chunks_min: u32,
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
            Err("there is no such directory, and a bucket is named as in s3://BUCKET/PREFIX".to_owned())
        }
        parsed => parsed.map_err(|error| error.to_string()),
    }
}

/// Converts a directory path into an absolute `file://` URL.
pub(crate) fn directory_url(path: &str) -> Result<url::Url, String> {
    let path = std::path::absolute(path).map_err(|error| error.to_string())?;
    url::Url::from_directory_path(path).map_err(|()| "it is neither a URL nor a path".to_owned())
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
