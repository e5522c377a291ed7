//! Arguments of `loghold serve` and `loghold config`, and the parsers of their values.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use budget::Budget;
use clap::{ArgGroup, Args, Subcommand, ValueHint};
use quantity::{parse_age, parse_bytes, parse_duration, show_bytes};
use url::Url;

use crate::args::GlobalArguments;
use crate::args::dir::dir_parser;
use crate::args::sealing::{directory_url, parse_store};
use streams::{Ack, LogRetention, StreamDefaults, TableRetentionRule, parse_namespace};

pub(crate) const SERVE_SHORT_HELP: &str = "\
The first record that is sent to a name makes a stream and its table:

  loghold serve ./data &
  curl -d '{\"id\":7,\"total\":19.99}' localhost:9700/v1/streams/orders/records
  loghold query 'SELECT count(*), sum(total) FROM orders'

`loghold serve --help` also has the options for single logs, local chunks and copies of buckets.";

pub(crate) const SERVE_HELP: &str = "\
With DIR, the first record that is sent to a name makes a stream and its table:

  loghold serve ./data &
  curl -d '{\"id\":7,\"total\":19.99}' localhost:9700/v1/streams/orders/records
  loghold query 'SELECT count(*), sum(total) FROM orders'

A bucket is NAME, for s3://NAME, or NAME=URL: s3://bucket/prefix, gs://bucket/prefix, az://container/prefix or file:///directory. Loghold \
reads it with the credentials of its environment. Engines need none:

  AWS_ENDPOINT_URL_S3=http://127.0.0.1:9000 AWS_ACCESS_KEY_ID=local AWS_SECRET_ACCESS_KEY=local
  AWS_REGION=us-east-1 AWS_ALLOW_HTTP=true

They continue to read s3://NAME/..., and `loghold sql-init --attach` prints how they read tables. Everything is read-only.

The file of --config takes the same settings, and can also run sealers and followers. The command line overrides the environment, and \
the environment overrides the file:

  bucket = [\"data\", \"other=gs://bucket/prefix\"]
  [[seal]]                            # runs `loghold seal --follow`; repeatable
  plan = \"/etc/loghold/plan.toml\"
  log = \"/srv/log\"
  [[apply]]                           # runs `loghold apply --follow`; repeatable
  from = \"s3://data/sealed\"

SIGTERM stops the server after the current requests are answered. SIGHUP makes it read its files again.";

pub(crate) const DEFAULT_NAMESPACE: &str = "default";

/// Defaults of the options for named streams. Clap does not fill them in, because these options are an error without
/// DIR, and an explicit value must be distinguishable from a default.
pub(crate) const STREAM_DEFAULTS: [(&str, &str); 10] = [
    ("ack", "disk"),
    ("put-every", "250ms"),
    ("seal-after", "1m"),
    ("expire", "never"),
    ("keep", "7d"),
    ("grace", "1h"),
    ("namespace", DEFAULT_NAMESPACE),
    ("kafka-partitions", "1"),
    ("group-expiry", "7d"),
    ("streams-max", "1000"),
];

/// The help heading of rarely needed options.
const ADVANCED_HEADING: &str = "Advanced options";
const ACCESS_HEADING: &str = "Access";

#[derive(Debug, Subcommand)]
pub(crate) enum ConfigCommand {
    /// Print the settings that `serve` would use with the same options
    Show {
        /// Show where each setting comes from
        #[arg(long)]
        origin: bool,
        #[command(flatten)]
        serve: ServeArguments,
    },
}

#[derive(Clone, Debug, Args)]
#[command(group(ArgGroup::new("logs").args(["dir", "log"]).multiple(true)))]
#[command(group(ArgGroup::new("operators").args(["dir", "http"]).multiple(true)))]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of the command")]
pub(crate) struct ServeArguments {
    /// Keep named streams in this directory, which is made if necessary
    #[arg(value_name = "DIR", value_hint = ValueHint::DirPath, value_parser = dir_parser())]
    pub(crate) dir: Option<PathBuf>,
    #[arg(
        help = "Put the tables of the streams here, such as s3://bucket/prefix [default: below DIR, or as at the first start]"
    )]
    #[arg(long, value_name = "URL", env = "LOGHOLD_STREAMS_STORE", value_parser = parse_store)]
    pub(crate) store: Option<Url>,
    #[arg(
        help = "Answer when a change is on this machine's `disk`, or in the `bucket` of --store too, so that a lost machine loses nothing [default: disk]"
    )]
    #[arg(long, value_name = "WHERE", env = "LOGHOLD_ACK", value_parser = parse_ack)]
    pub(crate) ack: Option<Ack>,

    /// Copy new changes to the bucket this often; each copy is a request that costs money [default: 250ms]
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "TIME", value_parser = parse_put_every)]
    pub(crate) put_every: Option<Duration>,

    /// Tell other daemons to reach this one at this name or address [default: the one that it listens at, or this machine's]
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "HOST", env = "LOGHOLD_ADVERTISE", value_parser = parse_host)]
    pub(crate) advertise: Option<String>,

    /// Seal a record of a stream into Parquet after this time at the latest [default: 1m]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) seal_after: Option<Duration>,
    #[arg(
        help = "Remove rows that are older, such as 30d, or beyond a size, such as 1TiB. NAME=30d or NAME=never is for one stream and this run, and `loghold stream set` stores it; repeatable [default: never]"
    )]
    #[arg(long, value_name = "[NAME=]BOUND", value_parser = TableRetentionRule::parse)]
    pub(crate) expire: Vec<TableRetentionRule>,
    #[arg(
        help = "Keep sealed records in the log for consumers: up to an age, up to a size such as 10GiB, while they are `unseen`, or `all`; repeatable. Rows stay, and so does what a consumer has not read [default: 7d, and all for --log]"
    )]
    #[arg(long, value_name = "BOUND", value_parser = LogRetention::parse, requires = "logs")]
    pub(crate) keep: Vec<LogRetention>,
    /// Keep replaced files for this long, for the queries that are running [default: 1h]
    #[arg(long, value_name = "TIME", value_parser = parse_age)]
    pub(crate) grace: Option<Duration>,
    /// The namespace of the tables; each daemon of a store has its own [default: default, or as at the first start]
    #[arg(long, value_name = "NAME", value_parser = parse_namespace)]
    pub(crate) namespace: Option<String>,
    /// Take the namespace from a machine that is lost, and continue its tables
    #[arg(long)]
    pub(crate) take_over: bool,
    #[arg(
        help = "The address for Kafka's clients, or off [default with DIR: 127.0.0.1:9092, if that is free]"
    )]
    #[arg(long, value_name = "ADDRESS", env = "LOGHOLD_KAFKA", value_parser = parse_kafka)]
    pub(crate) kafka: Option<ListenAddress>,
    #[arg(
        help = "Tell Kafka's clients to connect to this address [default: the address of their first connection]"
    )]
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "HOST:PORT", env = "LOGHOLD_KAFKA_ADVERTISED", value_parser = parse_advertised)]
    pub(crate) kafka_advertised: Option<AdvertisedAddress>,
    /// Give a topic so many partitions if the Kafka client that makes it names no number [default: 1]
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "COUNT", value_parser = streams::parse_partitions)]
    pub(crate) kafka_partitions: Option<u32>,
    /// Accept topics that ask for several replicas without --ack bucket, although only this disk has their newest records
    #[arg(help_heading = ADVANCED_HEADING, long)]
    pub(crate) kafka_accept_replicas: bool,
    #[arg(
        help = "The address for PostgreSQL's clients, which run read-only SQL, such as 5433 [default: off]"
    )]
    #[arg(long, value_name = "ADDRESS", env = "LOGHOLD_POSTGRES", value_parser = parse_postgres)]
    pub(crate) postgres: Option<ListenAddress>,
    /// Remove a group of Kafka's consumers when it has had no member for this long [default: 7d]
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "TIME", value_parser = parse_age)]
    pub(crate) group_expiry: Option<Duration>,
    /// Make at most this many streams [default: 1000]
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "COUNT")]
    pub(crate) streams_max: Option<usize>,
    #[arg(
        help = "Take at most this much memory, such as 2GiB; work beyond that waits [default: 3/4 of the container's or service's limit, or half of the machine's]"
    )]
    #[arg(long, value_name = "SIZE", env = "LOGHOLD_MEMORY", value_parser = parse_memory)]
    pub(crate) memory: Option<u64>,
    /// Keep an append over HTTP waiting this long while the server is busy, such as on a full disk, before its client is told to retry
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "TIME", default_value = "4s", env = "LOGHOLD_APPEND_WAIT", value_parser = parse_append_wait)]
    pub(crate) append_wait: Duration,
    /// Run at most this many SQL queries at a time, each in a process of its own, plus one short query; 0 answers no SQL
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "COUNT", default_value = "2", env = "LOGHOLD_QUERIES", value_parser = parse_queries)]
    pub(crate) queries: usize,
    #[arg(
        help = "Let one SQL query take this much memory, besides --memory [default: 1GiB, or its part of what --memory leaves]"
    )]
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "SIZE", env = "LOGHOLD_QUERY_MEMORY", value_parser = parse_query_memory)]
    pub(crate) query_memory: Option<u64>,
    /// Let one SQL query spill this much to the data directory's disk; 0 disables spilling
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "SIZE", default_value = "16GiB", env = "LOGHOLD_QUERY_DISK", value_parser = parse_query_disk)]
    pub(crate) query_disk: u64,
    /// End an SQL query after this time, which is 10m at most; unless it is set, a result that keeps flowing may take 10m
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "TIME", default_value = "30s", env = "LOGHOLD_QUERY_TIME", value_parser = parse_query_time)]
    pub(crate) query_time: Duration,
    /// Read more settings from this TOML file
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, env = "LOGHOLD_CONFIG")]
    pub(crate) config: Option<PathBuf>,
    /// Serve this bucket; repeatable
    #[arg(long, value_name = "NAME[=URL]", env = "LOGHOLD_BUCKET", value_parser = parse_bucket)]
    pub(crate) bucket: Vec<NamedBucket>,
    /// The address for engines; port 0 chooses a free port
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:9000", env = "LOGHOLD_S3", value_parser = parse_address)]
    pub(crate) s3: SocketAddr,
    /// Tell engines to read files at this URL, which a proxy passes on to --s3 [default: the address that they have asked]
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "URL", env = "LOGHOLD_S3_ADVERTISED", value_parser = parse_advertised_url)]
    pub(crate) s3_advertised: Option<Url>,
    /// The endpoint of the buckets, whatever the variables say [default: that of the environment]
    #[arg(help_heading = ADVANCED_HEADING)]
    #[arg(long, value_name = "URL", env = "LOGHOLD_SOURCE", value_parser = parse_endpoint)]
    pub(crate) source: Option<Url>,
    #[arg(help_heading = ACCESS_HEADING)]
    #[arg(
        help = "File of accepted credentials, one ACCESS_KEY:SECRET per line; name=NAME and read=STREAMS may follow [default: any client on this machine]"
    )]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, env = "LOGHOLD_KEYS")]
    pub(crate) keys: Option<PathBuf>,
    #[arg(
        help = "The address for producers and operators: the API, a page, metrics and probes [default with DIR: 127.0.0.1:9700]"
    )]
    #[arg(long, value_name = "ADDRESS", env = "LOGHOLD_HTTP", value_parser = parse_address)]
    pub(crate) http: Option<SocketAddr>,
    #[arg(help_heading = ACCESS_HEADING)]
    #[arg(
        help = "Require a token of this file at --http, --kafka and --postgres; name=NAME and scopes may follow it: append, read, administer, monitor, or one for some streams, such as append=orders* [default: any client on this machine may connect]"
    )]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, requires = "operators", env = "LOGHOLD_HTTP_TOKEN_FILE")]
    pub(crate) http_token: Option<PathBuf>,
    /// Print messages as JSON, one object per line
    #[arg(help_heading = ADVANCED_HEADING)]
    #[arg(long, env = "LOGHOLD_JSON_MESSAGES")]
    pub(crate) json_messages: bool,
    /// The released name of --json-messages
    #[arg(long, env = "LOGHOLD_JSON_LOG", hide = true)]
    pub(crate) json_log: bool,
    /// Serve TLS with the certificates in this PEM file
    #[arg(help_heading = ACCESS_HEADING)]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, requires = "tls_key", env = "LOGHOLD_TLS_CERT")]
    pub(crate) tls_cert: Option<PathBuf>,
    /// The PEM file with the key of the certificate
    #[arg(help_heading = ACCESS_HEADING)]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, requires = "tls_cert", env = "LOGHOLD_TLS_KEY")]
    pub(crate) tls_key: Option<PathBuf>,
    /// Serve the tables of this sealing plan, with records that are not sealed yet
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub(crate) plan: Option<PathBuf>,
    #[arg(
        help = "The directory of the log [env: LOGHOLD_LOG, with --plan]; programs append to it at --http"
    )]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath, value_parser = dir_parser())]
    pub(crate) log: Option<PathBuf>,
    /// Keep a share of the chunks of this store, as `fleet join` does
    #[arg(long, value_name = "URL", value_parser = parse_store, env = "LOGHOLD_FLEET")]
    pub(crate) fleet: Option<Url>,
    /// Cache at most this much of what engines read, such as 100GiB
    #[arg(long, value_name = "SIZE", default_value = "10GiB", env = "LOGHOLD_CACHE_SIZE", value_parser = parse_bytes)]
    pub(crate) cache_size: u64,
    /// Serve copies up to this age while a bucket does not answer
    #[arg(help_heading = ADVANCED_HEADING)]
    #[arg(long, value_name = "TIME", default_value = "1d", env = "LOGHOLD_STALE_MAX", value_parser = parse_duration)]
    pub(crate) stale_max: Duration,
}

fn stream_default<T, E: std::fmt::Debug>(name: &str, parse: fn(&str) -> Result<T, E>) -> T {
    let (_, text) =
        STREAM_DEFAULTS.iter().find(|(option, _)| *option == name).expect("the option has a default");
    parse(text).expect("the default is valid")
}

impl ServeArguments {
    pub(crate) fn ack_or_default(&self) -> Ack {
        self.ack.unwrap_or_else(|| stream_default("ack", parse_ack))
    }

    pub(crate) fn put_every_or_default(&self) -> Duration {
        self.put_every.unwrap_or_else(|| stream_default("put-every", parse_put_every))
    }

    /// Returns the defaults and limits that apply to all named streams.
    pub(crate) fn stream_defaults(&self, global: &GlobalArguments) -> StreamDefaults {
        StreamDefaults {
            seal_after: self.seal_after.unwrap_or_else(|| stream_default("seal-after", parse_duration)),
            log_retention: if self.keep.is_empty() {
                vec![stream_default("keep", LogRetention::parse)]
            } else {
                self.keep.clone()
            },
            grace: self.grace.unwrap_or_else(|| stream_default("grace", parse_age)),
            retention: self.expire.clone(),
            group_expiry: self.group_expiry.unwrap_or_else(|| stream_default("group-expiry", parse_age)),
            streams_max: self.streams_max.unwrap_or_else(|| stream_default("streams-max", str::parse)),
            keep_free: global.keep_free.unwrap_or(0),
        }
    }
}

/// The value of `--kafka` or `--postgres`: a listener's address, or `off`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ListenAddress {
    At(SocketAddr),
    Off,
}

/// The address that a listener advertises to other machines. An IPv6 host is in brackets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct AdvertisedAddress {
    pub(crate) host: String,
    pub(crate) port: u16,
}

impl std::fmt::Display for AdvertisedAddress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

pub(crate) fn parse_ack(text: &str) -> Result<Ack, String> {
    match text.trim() {
        "disk" => Ok(Ack::Disk),
        "bucket" => Ok(Ack::Bucket),
        _ => Err("it is disk or bucket".to_owned()),
    }
}

/// Parses `--put-every`. The maximum is 2 s, because a standby treats 3 s without a journal entry as a missed
/// heartbeat.
pub(crate) fn parse_put_every(text: &str) -> Result<Duration, String> {
    let allowed = Duration::from_millis(10)..=Duration::from_secs(2);
    let interval = parse_duration(text)?;
    if !allowed.contains(&interval) {
        return Err("it is between 10ms and 2s".to_owned());
    }
    Ok(interval)
}

/// Parses a host without a port. An IPv6 address gets brackets, so that `:PORT` can be appended.
pub(crate) fn parse_host(text: &str) -> Result<String, String> {
    let text = text.trim();
    let host = if text.parse::<std::net::Ipv6Addr>().is_ok() { format!("[{text}]") } else { text.to_owned() };
    let invalid =
        |_| "it is a name or an address that other daemons can connect to, without a port".to_owned();
    parse_advertised(&format!("{host}:1")).map(|advertised| advertised.host).map_err(invalid)
}

pub(crate) fn parse_kafka(text: &str) -> Result<ListenAddress, String> {
    parse_listen_address(text, 9092)
}

pub(crate) fn parse_postgres(text: &str) -> Result<ListenAddress, String> {
    parse_listen_address(text, 5433)
}

fn parse_listen_address(text: &str, example_port: u16) -> Result<ListenAddress, String> {
    match text.trim() {
        "off" => Ok(ListenAddress::Off),
        text => parse_address(text)
            .map(ListenAddress::At)
            .map_err(|_| format!("it is an address such as 127.0.0.1:{example_port}, or off")),
    }
}

pub(crate) fn parse_advertised(text: &str) -> Result<AdvertisedAddress, String> {
    let is_host = |host: &str| url::Host::parse(host).is_ok() && !["0.0.0.0", "[::]"].contains(&host);
    if let Some((host, port)) = text.trim().rsplit_once(':')
        && is_host(host)
        && let Ok(port) = port.parse::<u16>()
        && port > 0
    {
        return Ok(AdvertisedAddress { host: host.to_owned(), port });
    }
    Err("it is an address that clients can connect to, such as loghold.example.com:9092".to_owned())
}

pub(crate) fn parse_advertised_url(text: &str) -> Result<Url, String> {
    let is_plain = |url: &Url| {
        url.username().is_empty()
            && url.password().is_none()
            && url.query().is_none()
            && url.fragment().is_none()
    };
    let url = parse_endpoint(text).ok().filter(is_plain);
    url.ok_or_else(|| "it is a URL that engines can reach, such as https://example.com/lake".to_owned())
}

pub(crate) fn parse_memory(text: &str) -> Result<u64, String> {
    let bytes = parse_bytes(text)?;
    if bytes < Budget::BYTES_MIN {
        let minimum = show_bytes(Budget::BYTES_MIN);
        return Err(format!("that is {}, and the daemon needs {minimum} at least", show_bytes(bytes)));
    }
    Ok(bytes)
}

pub(crate) fn parse_query_disk(text: &str) -> Result<u64, String> {
    let bytes = parse_bytes(text)?;
    let bytes_min = query_wire::SPILL_GRANT_BYTES as u64;
    if (1..bytes_min).contains(&bytes) {
        let least = show_bytes(bytes_min);
        return Err(format!(
            "spilling needs {least} at least; write a unit, as in 10GiB, or 0 to disable it"
        ));
    }
    Ok(bytes)
}

/// The minimum memory of a query. With less, the engine cannot read a single Parquet row group.
pub(crate) const QUERY_BYTES_MIN: u64 = 128 << 20;

pub(crate) fn parse_query_memory(text: &str) -> Result<u64, String> {
    let bytes = parse_bytes(text)?;
    if bytes < QUERY_BYTES_MIN {
        return Err(format!("a query needs {} at least", show_bytes(QUERY_BYTES_MIN)));
    }
    Ok(bytes)
}

pub(crate) fn parse_queries(text: &str) -> Result<usize, String> {
    text.trim()
        .parse()
        .ok()
        .filter(|count| *count <= 256)
        .ok_or_else(|| "it is a number from 0 to 256".to_owned())
}

/// Parses how long an append waits under backpressure. Nearly all clients time out before the maximum.
pub(crate) fn parse_append_wait(text: &str) -> Result<Duration, String> {
    let wait = parse_duration(text)?;
    if wait > Duration::from_mins(10) {
        return Err("it is 10m at most".to_owned());
    }
    Ok(wait)
}

/// Parses the query timeout. The maximum is how long a table snapshot keeps the temporary Parquet files with its
/// unsealed records.
pub(crate) fn parse_query_time(text: &str) -> Result<Duration, String> {
    let allowed = Duration::from_millis(100)..=sealer::Objects::KEPT_FOR;
    let timeout = parse_duration(text)?;
    if !allowed.contains(&timeout) {
        return Err("it is between 100ms and 10m".to_owned());
    }
    Ok(timeout)
}

/// A value of `--bucket`: the name under which the S3 port serves a bucket, and the upstream URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NamedBucket {
    pub(crate) name: String,
    pub(crate) url: Url,
}

impl NamedBucket {
    /// Derives a valid bucket name from `name` by replacing invalid characters with `-`.
    pub(crate) fn sanitize_name(name: &str) -> String {
        name.replace(|letter: char| !(letter.is_ascii() && is_bucket_name_byte(letter as u8)), "-")
    }
}

fn is_bucket_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-._".contains(&byte)
}

pub(crate) fn parse_bucket(text: &str) -> Result<NamedBucket, String> {
    let text = text.trim();
    let (name, url) = match text.split_once('=') {
        Some((name, url)) => (name.trim().to_owned(), url.trim().to_owned()),
        // Accepts `s3://NAME`, the form that users copy from a SQL query.
        None => match text.strip_prefix("s3://") {
            Some(rest) => (rest.trim_end_matches('/').to_owned(), text.to_owned()),
            None => (text.to_owned(), format!("s3://{text}")),
        },
    };
    if name.is_empty() || name.len() > 255 || !name.bytes().all(is_bucket_name_byte) {
        return Err("a bucket's name has letters, digits, `-`, `.` and `_`: give NAME or NAME=URL".to_owned());
    }
    let url = match Url::parse(&url) {
        Ok(url) => url,
        Err(_) => directory_url(&url)?,
    };
    let has_location = if url.scheme() == "file" { url.to_file_path().is_ok() } else { url.has_host() };
    if !has_location || !(url.scheme() == "file" || buckets::SCHEMES.contains(&url.scheme())) {
        return Err(
            "the URL is none of s3://BUCKET, gs://BUCKET, az://CONTAINER and file:///DIRECTORY".to_owned()
        );
    }
    Ok(NamedBucket { name, url })
}

pub(crate) fn parse_address(text: &str) -> Result<SocketAddr, String> {
    let text = text.trim().trim_start_matches("http://").trim_end_matches('/');
    let text = text.replace("localhost", "127.0.0.1");
    // A port alone, such as `9000` or `:9000`, means the loopback address.
    match text.trim_start_matches(':').parse::<u16>() {
        Ok(port) => Ok(SocketAddr::from(([127, 0, 0, 1], port))),
        Err(_) => text.parse().map_err(|_| "an address is of the form 127.0.0.1:9000".to_owned()),
    }
}

pub(crate) fn parse_endpoint(text: &str) -> Result<Url, String> {
    let url = Url::parse(text.trim()).map_err(|error| error.to_string())?;
    let is_server = matches!(url.scheme(), "http" | "https") && url.has_host();
    if is_server { Ok(url) } else { Err("it is not of the form https://HOST".to_owned()) }
}

/// Parses the address of a server's S3 port: a URL, or any form that `--s3` accepts.
pub(crate) fn parse_s3_url(text: &str) -> Result<Url, String> {
    parse_endpoint(text).or_else(|url_error| {
        let address = parse_address(text).map_err(|_| url_error)?;
        parse_endpoint(&format!("http://{address}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_names_the_default_that_counts() {
        let all = crate::args::command();
        for (name, value) in STREAM_DEFAULTS {
            let option = all
                .find_subcommand("serve")
                .unwrap()
                .get_arguments()
                .find(|arg| arg.get_long() == Some(name));
            let help = option.unwrap().get_help().unwrap().to_string();
            assert!([']', ','].iter().any(|end| help.contains(&format!("[default: {value}{end}"))), "{help}");
        }
    }

    #[test]
    fn a_bucket_is_a_name_or_a_name_and_a_place() {
        let parsed = |text| parse_bucket(text).map(|bucket| (bucket.name, bucket.url.to_string()));
        let pair = |name: &str, url: &str| Ok((name.to_owned(), url.to_owned()));
        assert_eq!(parsed("data"), pair("data", "s3://data"));
        assert_eq!(parsed("s3://data/"), pair("data", "s3://data/"));
        assert_eq!(parsed(" x = gs://other/a "), pair("x", "gs://other/a"));
        assert_eq!(parsed("x=/srv/data"), pair("x", "file:///srv/data/"));
        for wrong in ["", "a/b", "x=ftp://host/a", "x=s3://", "s3://data/prefix"] {
            assert!(parse_bucket(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn an_address_is_read_as_people_type_it() {
        for text in ["127.0.0.1:9000", "localhost:9000", "9000", ":9000", "http://localhost:9000/"] {
            assert_eq!(parse_address(text).unwrap().to_string(), "127.0.0.1:9000", "{text}");
        }
        assert!(parse_address("[::1]:9000").is_ok());
        assert!(parse_address("here").is_err());
    }

    #[test]
    fn a_server_is_a_url_or_an_address() {
        for text in ["http://127.0.0.1:9000", ":9000", "localhost:9000"] {
            assert_eq!(parse_s3_url(text).unwrap().as_str(), "http://127.0.0.1:9000/", "{text}");
        }
        assert_eq!(parse_s3_url("https://host").unwrap().as_str(), "https://host/");
        assert!(parse_s3_url("here").is_err());
    }
}
