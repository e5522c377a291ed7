//! Arguments of `loghold lease`, `loghold with` and `loghold sql-init`.

use std::ffi::OsString;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum, ValueHint};

use crate::args::Blocks;
use crate::args::serve::parse_s3_url;
use crate::text::block_range::parse_block_range;
use data_manager::dataset::Dataset;
use quantity::parse_duration;
use serde::{Deserialize, Serialize};
use url::Url;

#[derive(Debug, Clone, Subcommand, Serialize, Deserialize)]
pub enum LeaseCommand {
    /// List active leases
    Ls,
    /// Create a lease on the chunks that contain a block range
    New(LeaseNewArguments),
    /// Extend a lease
    Renew(LeaseRenewArguments),
    /// Revoke leases; their files can then be deleted even while programs are reading them
    Break(LeaseBreakArguments),
}

pub(crate) const WITH_HELP: &str = "\
The command gets these environment variables:
  LOGHOLD_FILES       the file paths, one per line; unset if the list exceeds 96 KiB
  LOGHOLD_FILES_JSON  a file with the output of `loghold files -o json`; no size limit
  LOGHOLD_LEASE       the lease name
  LOGHOLD_DATA_DIR    the data directories
The lease is renewed while the command runs, and released when it exits. Other commands can use the data directory concurrently.

The exit code is that of the command, or 128 plus the number of the signal that killed it; 126 if the command cannot be run, 127 if it \
does not exist. SIGTERM, SIGHUP, SIGINT and SIGQUIT are forwarded to the command.";

#[derive(Debug, Clone, Args, Serialize, Deserialize)]
pub struct LeaseNewArguments {
    /// The dataset name or id
    #[arg(value_parser = Dataset::parse)]
    pub dataset: Dataset,
    /// The block range: a..b or a..=b
    #[arg(value_parser = parse_block_range)]
    pub blocks: Blocks,
    /// A name of 1 to 64 characters: a-z 0-9 . _ - [default: generated]
    #[arg(long)]
    pub name: Option<String>,
    /// A free-form note that identifies the lease holder
    #[arg(long, default_value = "")]
    pub owner: String,
    /// The lease duration, unless it is renewed: 1s to 30d
    #[arg(long = "for", value_name = "TIME", default_value = "10m", value_parser = parse_duration)]
    pub lifetime: Duration,
    /// Create the lease even if some blocks are not available locally
    #[arg(long)]
    pub allow_gaps: bool,
}

#[derive(Debug, Clone, Args, Serialize, Deserialize)]
pub struct LeaseRenewArguments {
    /// The lease name
    pub name: String,
    /// The new lease duration, counted from now: 1s to 30d
    #[arg(long = "for", value_name = "TIME", default_value = "10m", value_parser = parse_duration)]
    pub lifetime: Duration,
}

#[derive(Debug, Clone, Args, Serialize, Deserialize)]
pub struct LeaseBreakArguments {
    /// The lease names
    #[arg(value_name = "NAME", required = true)]
    pub names: Vec<String>,
}

#[derive(Debug, Args)]
pub struct WithArguments {
    /// The dataset name or id
    #[arg(value_parser = Dataset::parse)]
    pub dataset: Dataset,
    /// The block range: a..b or a..=b
    #[arg(value_parser = parse_block_range)]
    pub blocks: Blocks,
    /// Only files of this table: NAME or NAME.parquet; repeatable
    #[arg(long, value_name = "NAME")]
    pub table: Vec<String>,
    /// Run the command even if some blocks are not available locally
    #[arg(long)]
    pub allow_gaps: bool,
    /// How long the lease lasts if this process is killed: 3s to 30d
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = parse_duration)]
    pub lease: Duration,
    /// How long to wait if another process has locked the data directory
    #[arg(long, value_name = "TIME", default_value = "0s", value_parser = parse_duration)]
    pub wait: Duration,
    /// The command and its arguments
    #[arg(last = true, required = true, value_name = "COMMAND", value_hint = ValueHint::CommandWithArguments)]
    pub command: Vec<OsString>,
}

#[derive(Debug, Args)]
pub struct SqlInitArguments {
    /// The SQL engine
    #[arg(value_enum)]
    pub engine: SqlEngine,
    /// Print the code that attaches the tables of a running `loghold serve`
    #[arg(long, value_name = "URL", num_args = 0..=1, require_equals = true, default_missing_value = "http://127.0.0.1:9000", value_parser = parse_s3_url)]
    pub attach: Option<Url>,
}

/// The supported engines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum SqlEngine {
    /// SQL for `duckdb -init` and `connection.sql`.
    Duckdb,
    /// A Python module.
    Polars,
    /// A Python module.
    Datafusion,
}
