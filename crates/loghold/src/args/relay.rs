//! Arguments of the commands that replicate a single log through NATS JetStream.

use std::path::PathBuf;

use clap::{Args, ValueHint};

/// The default consumer name of a relay.
pub(crate) const DEFAULT_RELAY_CONSUMER: &str = "relay";

pub(super) const HELP: &str = "\
`relay` sends each new record to a stream, and `replica` copies the stream into a log on another machine, with the same ids. Appends wait \
only for the local disk. The relay is a consumer of the log: `loghold log consumers` shows how far the servers are, and a trim keeps the records \
that they do not have.
Both wait for a server that does not answer. Exit code 1: the servers could lose acknowledged records, or the stream belongs to another log. The \
message says what to change.";

/// The servers and the stream.
#[derive(Debug, Args)]
pub(crate) struct StreamArguments {
    /// The name of the stream
    #[arg(long, value_name = "NAME", value_parser = parse_stream)]
    pub(crate) stream: String,
    /// A server, such as `nats://one:4222`; repeatable
    #[arg(
        long,
        value_name = "URL",
        default_value = "nats://127.0.0.1:4222",
        env = "NATS_URL",
        value_delimiter = ','
    )]
    pub(crate) nats: Vec<String>,
    /// The monitoring address of a server, such as `one:8222`, to check that it syncs; repeatable
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) monitor: Vec<String>,
    /// A file with credentials, as created by nsc
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, env = "NATS_CREDS")]
    pub(crate) creds: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct RelayArguments {
    #[command(flatten)]
    pub(crate) stream: StreamArguments,
    /// Keep each record of a new stream on N servers
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub(crate) replicas: u8,
    /// The name of the relay among the log's consumers
    #[arg(long, value_name = "NAME", default_value = DEFAULT_RELAY_CONSUMER)]
    pub(crate) consumer: String,
}

fn parse_stream(text: &str) -> Result<String, String> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let is_name = !text.is_empty() && text.len() <= 100 && text.bytes().all(is_plain);
    let message = "a stream's name has letters, digits, `-` and `_`";
    if is_name { Ok(text.to_owned()) } else { Err(message.to_owned()) }
}
