//! Arguments of the commands that replicate a single log through NATS JetStream.

use std::path::PathBuf;

use clap::{Args, ValueHint};

/// The default consumer name of a relay.
pub const DEFAULT_RELAY_CONSUMER: &str = "relay";

pub(super) const HELP: &str = "\
`relay` publishes each new record to a JetStream stream, and `replica` copies that stream into a log on \
another machine, with the same ids. Replication is asynchronous: appends wait only for the local disk. The \
relay is a consumer of the log, so `loghold log consumers` shows the replication lag, and trimming keeps \
records that are not replicated yet.
Both commands retry while NATS is unreachable. Exit code 1 means that the NATS servers could lose \
acknowledged records, or that the stream belongs to another log; the message says what to change.";

/// The servers and the stream.
#[derive(Debug, Args)]
pub struct StreamArguments {
    /// The JetStream stream name
    #[arg(long, value_name = "NAME", value_parser = parse_stream)]
    pub stream: String,
    /// A NATS server, such as `nats://one:4222`; repeatable
    #[arg(
        long,
        value_name = "URL",
        default_value = "nats://127.0.0.1:4222",
        env = "NATS_URL",
        value_delimiter = ','
    )]
    pub nats: Vec<String>,
    /// A NATS server's monitoring address, such as `one:8222`, used to check that it calls fsync; repeatable
    #[arg(long, value_name = "ADDRESS")]
    pub monitor: Vec<String>,
    /// A NATS credentials file, as created by nsc
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, env = "NATS_CREDS")]
    pub creds: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct RelayArguments {
    #[command(flatten)]
    pub stream: StreamArguments,
    /// The replication factor of a new stream
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub replicas: u8,
    /// The consumer name under which the relay registers with the log
    #[arg(long, value_name = "NAME", default_value = DEFAULT_RELAY_CONSUMER)]
    pub consumer: String,
}

fn parse_stream(text: &str) -> Result<String, String> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let is_name = !text.is_empty() && text.len() <= 100 && text.bytes().all(is_plain);
    let message = "a stream name may contain only letters, digits, `-` and `_`";
    if is_name { Ok(text.to_owned()) } else { Err(message.to_owned()) }
}
