//! Arguments of `loghold apply`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueHint};
use serde::{Deserialize, Serialize};

use crate::args::dir::dir_parser;
use crate::args::sealing::parse_store;
use crate::text::block_range::parse_open_block_range;
use quantity::parse_duration;

use super::Blocks;

/// Defaults shared by the command line and the `[[apply]]` tables of the config file.
pub(crate) const ALL_BLOCKS: &str = "0..";
pub(crate) const DEFAULT_CONSUMER: &str = "hold";
pub(crate) const DEFAULT_RETRY_TIMEOUT: &str = "30s";

pub(crate) const APPLY_HELP: &str = "\
URL is the store that contains the sealed chunks: file:///directory, s3://bucket/prefix, gs://bucket/prefix \
or az://container/prefix. The command prints each chunk once it is downloaded. Chunks from other sources \
are not affected.

With --log, this machine registers as a consumer of the log that is sealed into the store. The log then \
retains each record until its chunk has been downloaded here.

After ^C, run the same command again to resume the downloads. An empty store is not an error. With \
--follow, the command waits while the directory is missing or the disk is full.
Exit codes: 3 if the store directory is missing, 4 if some chunks failed, 5 if a manifest is corrupt or \
missing, 6 if the store fails, 7 if the disk is full.";

#[derive(Clone, Debug, PartialEq, Eq, Args, Serialize, Deserialize)]
pub struct ApplyArguments {
    /// The store that contains the sealed chunks
    #[arg(long, value_name = "URL", value_parser = parse_store)]
    pub from: url::Url,
    /// Only chunks with blocks in this range: a..b, a..=b, or a.. (open-ended)
    #[arg(long, value_name = "RANGE", default_value = ALL_BLOCKS, value_parser = parse_open_block_range)]
    pub blocks: Blocks,
    /// Keep running, and download new chunks as they are sealed
    #[arg(long)]
    pub follow: bool,
    /// The directory of the log that is sealed into the store; it retains each record until its chunk is downloaded
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath, value_parser = dir_parser())]
    pub log: Option<PathBuf>,
    /// The consumer name under which this machine registers with the log
    #[arg(long, value_name = "NAME", default_value = DEFAULT_CONSUMER, requires = "log")]
    pub consumer: String,
    /// Retry timeout: fail a chunk if its source keeps failing for this long
    #[arg(long, value_name = "TIME", default_value = DEFAULT_RETRY_TIMEOUT, value_parser = parse_duration)]
    pub patience: Duration,
}
