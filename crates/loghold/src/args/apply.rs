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
URL is the store of the sealed chunks: file:///directory, s3://bucket/prefix, gs://bucket/prefix or az://container/prefix. Each chunk is \
printed when it has arrived. Chunks from elsewhere stay as they are.

With --log, this machine is a consumer of the log that is sealed there: the log keeps each record until its chunk has arrived here.

After ^C, run the same command again to continue the downloads. An empty store is not an error. With --follow, the command waits while the directory is missing or the disk is full.
Exit codes: 3 when the directory of the store is missing, 4 when some chunks failed, 5 when a manifest is damaged or missing, 6 when the store \
fails, 7 when the disk is full.";

#[derive(Clone, Debug, PartialEq, Eq, Args, Serialize, Deserialize)]
pub(crate) struct ApplyArguments {
    /// The store of the sealed chunks
    #[arg(long, value_name = "URL", value_parser = parse_store)]
    pub(crate) from: url::Url,
    /// Only chunks with these blocks: a..b, a..=b, or a.. without an end
    #[arg(long, value_name = "RANGE", default_value = ALL_BLOCKS, value_parser = parse_open_block_range)]
    pub(crate) blocks: Blocks,
    /// Continue with chunks that are sealed later
    #[arg(long)]
    pub(crate) follow: bool,
    /// The directory of the log that is sealed there; the log keeps each record until its chunk is here
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath, value_parser = dir_parser())]
    pub(crate) log: Option<PathBuf>,
    /// The name of this machine among the log's consumers
    #[arg(long, value_name = "NAME", default_value = DEFAULT_CONSUMER, requires = "log")]
    pub(crate) consumer: String,
    /// Give up on a chunk if its source fails for longer than this
    #[arg(long, value_name = "TIME", default_value = DEFAULT_RETRY_TIMEOUT, value_parser = parse_duration)]
    pub(crate) patience: Duration,
}
