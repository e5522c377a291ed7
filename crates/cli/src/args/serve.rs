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
The first record sent to a new name creates a stream and its table:

  loghold serve ./data &
  curl -d '{\"id\":7,\"total\":19.99}' localhost:9700/v1/streams/orders/records
  loghold query 'SELECT count(*), sum(total) FROM orders'

`loghold serve --help` also lists the options for single logs, local chunks and the bucket cache.";

pub(crate) const SERVE_HELP: &str = "\
With DIR, the first record sent to a new name creates a stream and its table:

  loghold serve ./data &
  curl -d '{\"id\":7,\"total\":19.99}' localhost:9700/v1/streams/orders/records
  loghold query 'SELECT count(*), sum(total) FROM orders'

Retention has two settings. --expire is the TTL of table rows: expired rows disappear from queries. --keep is the \
retention of the write-ahead log: it limits how far back consumers can read, and never removes rows. Compaction of \
small Parquet files is automatic.

For high availability, run the same command with --store and --ack bucket on two machines. One server becomes the \
owner (primary), and the other a standby that proxies requests to it. Failover is automatic.

--bucket serves a read-only cache of a bucket. Its value is NAME, for s3://NAME, or NAME=URL with s3://bucket/prefix, \
gs://bucket/prefix, az://container/prefix or file:///directory. The server reads the bucket with the credentials in \
its environment, so engines need only placeholders:

  AWS_ENDPOINT_URL_S3=http://127.0.0.1:9000 AWS_ACCESS_KEY_ID=local AWS_SECRET_ACCESS_KEY=local
  AWS_REGION=us-east-1 AWS_ALLOW_HTTP=true

Engines keep using s3://NAME/... paths. `loghold sql-init --attach` prints the code that attaches the tables.

The --config file accepts the same settings, and can also run sealers and followers. The command line overrides the environment, and \
the environment overrides the file:

  bucket = [\"data\", \"other=gs://bucket/prefix\"]
  [[seal]]                            # runs `loghold seal --follow`; repeatable
  plan = \"/etc/loghold/plan.toml\"
  log = \"/srv/log\"
  [[apply]]                           # runs `loghold apply --follow`; repeatable
  from = \"s3://data/sealed\"

SIGTERM stops the server after in-flight requests complete. SIGHUP reloads the configuration, tokens, keys and certificate.";

pub const DEFAULT_NAMESPACE: &str = "default";

/// Defaults of the options for named streams. Clap does not fill them in, because these options are an error without
/// DIR, and an explicit value must be distinguishable from a default.
pub const STREAM_DEFAULTS: [(&str, &str); 10] = [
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
const ACCESS_HEADING: &str = "Authentication and TLS";

#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Print the configuration that `serve` would use with the same options
    Show {
        /// Show the source of each setting
        #[arg(long)]
        origin: bool,
        #[command(flatten)]
        serve: ServeArguments,
    },
}

#[derive(Clone, Debug, Args)]
#[command(group(ArgGroup::new("logs").args(["dir", "log", "config"]).multiple(true)))]
#[command(group(ArgGroup::new("operators").args(["dir", "http", "config"]).multiple(true)))]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of the command")]
pub struct ServeArguments {
    /// The data directory for named streams; created if it does not exist
    #[arg(value_name = "DIR", value_hint = ValueHint::DirPath, value_parser = dir_parser())]
    pub dir: Option<PathBuf>,
    #[arg(
        help = "The store for the streams' tables, such as s3://bucket/prefix [default: inside DIR, or as \
            at the first start]"
    )]
    #[arg(long, value_name = "URL", env = "LOGHOLD_STREAMS_STORE", value_parser = parse_store)]
    pub store: Option<Url>,
    #[arg(help = "When to acknowledge a write: after fsync to the local `disk`, or once it is also in the \
            `bucket` of --store. With `bucket`, losing the machine loses no acknowledged record, and a \
            standby fails over automatically [default: disk]")]
    #[arg(long, value_name = "WHERE", env = "LOGHOLD_ACK", value_parser = parse_ack)]
    pub ack: Option<Ack>,

    /// The interval for replicating changes to the bucket; each upload is a billed request [default: 250ms]
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "TIME", value_parser = parse_put_every)]
    pub put_every: Option<Duration>,

    /// The hostname or IP address at which a standby and other servers reach this server [default: the listen address,
    /// or this machine's address]
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "HOST", env = "LOGHOLD_ADVERTISE", value_parser = parse_host)]
    pub advertise: Option<String>,

    /// The URL at which people reach the HTTP port through a reverse proxy, for the links in alerts
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "URL", value_parser = parse_external_url)]
    pub external_url: Option<Url>,

    /// Seal interval: the maximum time until a record is flushed to Parquet; queries see it before that [default: 1m]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub seal_after: Option<Duration>,
    #[arg(
        help = "Table retention (TTL): delete rows older than an age such as 30d, or beyond a size such as \
            1TiB. NAME=30d or NAME=never overrides it for one stream in this run only; `loghold stream set` \
            is persistent. Repeatable [default: never]"
    )]
    #[arg(long, value_name = "[NAME=]BOUND", value_parser = TableRetentionRule::parse)]
    pub expire: Vec<TableRetentionRule>,
    #[arg(
        help = "Log retention: how long sealed records remain readable by consumers. An age, a size such as \
            10GiB, `unseen` (until all consumers have read them) or `all`; repeatable. Never deletes table \
            rows (see --expire) or records that a consumer has not read [default: 7d, and all for --log]"
    )]
    #[arg(long, value_name = "BOUND", value_parser = LogRetention::parse, requires = "logs")]
    pub keep: Vec<LogRetention>,
    /// Grace period: how long files replaced by compaction, retention or erasure are kept for running queries [default:
    /// 1h]
    #[arg(long, value_name = "TIME", value_parser = parse_age)]
    pub grace: Option<Duration>,
    /// The Iceberg namespace of the tables; servers that share a store own separate namespaces [default: default, or as
    /// at the first start]
    #[arg(long, value_name = "NAME", value_parser = parse_namespace)]
    pub namespace: Option<String>,
    /// Force a failover: take over the namespace from a lost machine, and continue its tables
    #[arg(long)]
    pub take_over: bool,
    #[arg(help = "The Kafka listen address, or off [default with DIR: 127.0.0.1:9092, if that is free]")]
    #[arg(long, value_name = "ADDRESS", env = "LOGHOLD_KAFKA", value_parser = parse_kafka)]
    pub kafka: Option<ListenAddress>,
    #[arg(help = "The address advertised to Kafka clients [default: the address of their first connection]")]
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "HOST:PORT", env = "LOGHOLD_KAFKA_ADVERTISED", value_parser = parse_advertised)]
    pub kafka_advertised: Option<AdvertisedAddress>,
    /// The partition count of a new topic, if the Kafka client specifies none [default: 1]
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "COUNT", value_parser = streams::parse_partitions)]
    pub kafka_partitions: Option<u32>,
    /// Accept topics with a replication factor above 1 without --ack bucket, although their newest records are only on
    /// this disk
    #[arg(help_heading = ADVANCED_HEADING, long)]
    pub kafka_accept_replicas: bool,
    /// An existing Schema Registry that has the schemas of Kafka values; it may contain user:password@ [default: only the
    /// built-in one, on the HTTP port]
    #[arg(long, value_name = "URL", env = "LOGHOLD_SCHEMA_REGISTRY", hide_env_values = true, value_parser = parse_endpoint)]
    #[arg(help_heading = ADVANCED_HEADING)]
    pub schema_registry: Option<Url>,
    #[arg(help = "The PostgreSQL listen address for read-only SQL, such as 5433 [default: off]")]
    #[arg(long, value_name = "ADDRESS", env = "LOGHOLD_POSTGRES", value_parser = parse_postgres)]
    pub postgres: Option<ListenAddress>,
    /// Keep every table in the store as an Iceberg table, which engines read without the server
    #[arg(help_heading = ADVANCED_HEADING, long)]
    pub store_iceberg: bool,
    /// Delete a Kafka consumer group after it has been empty for this long [default: 7d]
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "TIME", value_parser = parse_age)]
    pub group_expiry: Option<Duration>,
    /// The maximum number of streams [default: 1000]
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "COUNT")]
    pub streams_max: Option<usize>,
    #[arg(help = "The server's memory budget, such as 2GiB, excluding SQL queries. When it is exhausted, \
            background work waits, and requests wait up to 10s before they fail with a retryable error \
            [default: 3/4 of the container's or service's limit, or half of the machine's memory]")]
    #[arg(long, value_name = "SIZE", env = "LOGHOLD_MEMORY", value_parser = parse_memory)]
    pub memory: Option<u64>,
    /// Backpressure timeout: how long an HTTP append waits while the server is busy, such as on a full disk, before the
    /// client is told to retry
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "TIME", default_value = "4s", env = "LOGHOLD_APPEND_WAIT", value_parser = parse_append_wait)]
    pub append_wait: Duration,
    /// The maximum number of concurrent SQL queries, plus one short query; each runs in its own process. 0 disables SQL
    /// [default: 2, or one for each 8 cores if the memory allows]
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "COUNT", env = "LOGHOLD_QUERIES", value_parser = parse_queries)]
    pub queries: Option<usize>,
    #[arg(
        help = "The memory limit per SQL query, in addition to --memory [default: 128MiB for each core and at \
            least 1GiB, or its share of the memory outside --memory]"
    )]
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "SIZE", env = "LOGHOLD_QUERY_MEMORY", value_parser = parse_query_memory)]
    pub query_memory: Option<u64>,
    /// The disk space that each SQL query may spill to in the data directory; 0 disables spilling
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "SIZE", default_value = "16GiB", env = "LOGHOLD_QUERY_DISK", value_parser = parse_query_disk)]
    pub query_disk: u64,
    /// The SQL query timeout, at most 10m. If it is not set, a query that keeps streaming results may run for 10m
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "TIME", default_value = "30s", env = "LOGHOLD_QUERY_TIME", value_parser = parse_query_time)]
    pub query_time: Duration,
    /// The configuration file (TOML)
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, env = "LOGHOLD_CONFIG")]
    pub(crate) config: Option<PathBuf>,
    /// Serve this bucket through the read-only bucket cache; repeatable
    #[arg(long, value_name = "NAME[=URL]", env = "LOGHOLD_BUCKET", value_parser = parse_bucket)]
    pub bucket: Vec<NamedBucket>,
    /// The listen address of the Iceberg catalog and the S3 API; port 0 selects a free port
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:9000", env = "LOGHOLD_S3", value_parser = parse_address)]
    pub s3: SocketAddr,
    /// The S3 URL advertised to engines, if a proxy forwards it to --s3 [default: the address in their request]
    #[arg(help_heading = ADVANCED_HEADING, long, value_name = "URL", env = "LOGHOLD_S3_ADVERTISED", value_parser = parse_advertised_url)]
    pub s3_advertised: Option<Url>,
    /// The endpoint of the cached buckets; overrides the environment variables [default: from the environment]
    #[arg(help_heading = ADVANCED_HEADING)]
    #[arg(long, value_name = "URL", env = "LOGHOLD_SOURCE", value_parser = parse_endpoint)]
    pub source: Option<Url>,
    #[arg(help_heading = ACCESS_HEADING)]
    #[arg(
        help = "Require an access key from this file at --s3: one ACCESS_KEY:SECRET per line, optionally \
            followed by name=NAME and read=STREAMS [default: any client on this machine may connect]"
    )]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, env = "LOGHOLD_KEYS")]
    pub keys: Option<PathBuf>,
    #[arg(
        help = "The HTTP listen address for the API, the web UI, metrics and health probes [default with \
            DIR: 127.0.0.1:9700]"
    )]
    #[arg(long, value_name = "ADDRESS", env = "LOGHOLD_HTTP", value_parser = parse_address)]
    pub http: Option<SocketAddr>,
    #[arg(help_heading = ACCESS_HEADING)]
    #[arg(
        help = "Require a token from this file at --http, --kafka and --postgres. A token may be followed \
            by name=NAME and by scopes: append, read, administer, monitor, or a per-stream scope such as \
            append=orders* [default: any client on this machine may connect]"
    )]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, requires = "operators", env = "LOGHOLD_HTTP_TOKEN_FILE")]
    pub http_token: Option<PathBuf>,
    /// Print the server's log messages as JSON, one object per line
    #[arg(help_heading = ADVANCED_HEADING)]
    #[arg(long, env = "LOGHOLD_JSON_MESSAGES")]
    pub json_messages: bool,
    /// Enable TLS with the certificate chain in this PEM file
    #[arg(help_heading = ACCESS_HEADING)]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, requires = "tls_key", env = "LOGHOLD_TLS_CERT")]
    pub tls_cert: Option<PathBuf>,
    /// The PEM file with the certificate's private key
    #[arg(help_heading = ACCESS_HEADING)]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, requires = "tls_cert", env = "LOGHOLD_TLS_KEY")]
    pub tls_key: Option<PathBuf>,
    /// Serve the tables of this sealing plan, including unsealed records
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub plan: Option<PathBuf>,
    #[arg(
        help = "The directory of a single log, to which clients append at --http [env: LOGHOLD_LOG, with \
            --plan]"
    )]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath, value_parser = dir_parser())]
    pub log: Option<PathBuf>,
    /// Join the fleet of this store as a worker, like `fleet join`
    #[arg(long, value_name = "URL", value_parser = parse_store, env = "LOGHOLD_FLEET")]
    pub fleet: Option<Url>,
    /// The maximum size of the bucket cache, such as 100GiB
    #[arg(long, value_name = "SIZE", default_value = "10GiB", env = "LOGHOLD_CACHE_SIZE", value_parser = parse_bytes)]
    pub cache_size: u64,
    /// The maximum age of cached data that is served while a bucket is unreachable
    #[arg(help_heading = ADVANCED_HEADING)]
    #[arg(long, value_name = "TIME", default_value = "1d", env = "LOGHOLD_STALE_MAX", value_parser = parse_duration)]
    pub stale_max: Duration,
}

fn stream_default<T, E: std::fmt::Debug>(name: &str, parse: fn(&str) -> Result<T, E>) -> T {
    let (_, text) =
        STREAM_DEFAULTS.iter().find(|(option, _)| *option == name).expect("the option has a default");
    parse(text).expect("the default is valid")
}

impl ServeArguments {
    pub fn ack_or_default(&self) -> Ack {
        self.ack.unwrap_or_else(|| stream_default("ack", parse_ack))
    }

    pub fn put_every_or_default(&self) -> Duration {
        self.put_every.unwrap_or_else(|| stream_default("put-every", parse_put_every))
    }

    /// Returns the defaults and limits that apply to all named streams.
    pub fn stream_defaults(&self, global: &GlobalArguments) -> StreamDefaults {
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
            publishes_iceberg: self.store_iceberg,
        }
    }
}

/// The value of `--kafka` or `--postgres`: a listener's address, or `off`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListenAddress {
    At(SocketAddr),
    Off,
}

/// The address that a listener advertises to other machines. An IPv6 host is in brackets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdvertisedAddress {
    pub host: String,
    pub port: u16,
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
        _ => Err("expected disk or bucket".to_owned()),
    }
}

/// Parses `--put-every`. The maximum is 2 s, because a standby treats 3 s without a journal entry as a missed
/// heartbeat.
pub(crate) fn parse_put_every(text: &str) -> Result<Duration, String> {
    let allowed = Duration::from_millis(10)..=Duration::from_secs(2);
    let interval = parse_duration(text)?;
    if !allowed.contains(&interval) {
        return Err("must be between 10ms and 2s".to_owned());
    }
    Ok(interval)
}

/// Parses a host without a port. An IPv6 address gets brackets, so that `:PORT` can be appended.
pub(crate) fn parse_host(text: &str) -> Result<String, String> {
    let text = text.trim();
    let host = if text.parse::<std::net::Ipv6Addr>().is_ok() { format!("[{text}]") } else { text.to_owned() };
    let invalid =
        |_| "expected a hostname or IP address that other servers can connect to, without a port".to_owned();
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
            .map_err(|_| format!("expected an address such as 127.0.0.1:{example_port}, or off")),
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
    Err("expected an address that clients can connect to, such as loghold.example.com:9092".to_owned())
}

pub(crate) fn parse_advertised_url(text: &str) -> Result<Url, String> {
    let is_plain = |url: &Url| {
        url.username().is_empty()
            && url.password().is_none()
            && url.query().is_none()
            && url.fragment().is_none()
    };
    let url = parse_endpoint(text).ok().filter(is_plain);
    url.ok_or_else(|| "expected a URL that engines can reach, such as https://example.com/lake".to_owned())
}

pub(crate) fn parse_external_url(text: &str) -> Result<Url, String> {
    parse_advertised_url(text)
        .map_err(|_| "expected the URL of the web UI, such as https://example.com/loghold".to_owned())
}

pub(crate) fn parse_memory(text: &str) -> Result<u64, String> {
    let bytes = parse_bytes(text)?;
    if bytes < Budget::BYTES_MIN {
        let minimum = show_bytes(Budget::BYTES_MIN);
        return Err(format!("{} is too small: the server needs at least {minimum}", show_bytes(bytes)));
    }
    Ok(bytes)
}

pub(crate) fn parse_query_disk(text: &str) -> Result<u64, String> {
    let bytes = parse_bytes(text)?;
    let bytes_min = query_wire::SPILL_GRANT_BYTES as u64;
    if (1..bytes_min).contains(&bytes) {
        let least = show_bytes(bytes_min);
        return Err(format!(
            "spilling needs at least {least}; add a unit, as in 10GiB, or use 0 to disable it"
        ));
    }
    Ok(bytes)
}

/// The minimum memory of a query. With less, the engine cannot read a single Parquet row group.
pub const QUERY_BYTES_MIN: u64 = 128 << 20;

pub(crate) fn parse_query_memory(text: &str) -> Result<u64, String> {
    let bytes = parse_bytes(text)?;
    if bytes < QUERY_BYTES_MIN {
        return Err(format!("a query needs at least {}", show_bytes(QUERY_BYTES_MIN)));
    }
    Ok(bytes)
}

pub(crate) fn parse_queries(text: &str) -> Result<usize, String> {
    text.trim()
        .parse()
        .ok()
        .filter(|count| *count <= 256)
        .ok_or_else(|| "expected a number from 0 to 256".to_owned())
}

/// Parses how long an append waits under backpressure. Nearly all clients time out before the maximum.
pub(crate) fn parse_append_wait(text: &str) -> Result<Duration, String> {
    let wait = parse_duration(text)?;
    if wait > Duration::from_mins(10) {
        return Err("must be at most 10m".to_owned());
    }
    Ok(wait)
}

/// Parses the query timeout. The maximum is how long a table snapshot keeps the temporary Parquet files with its
/// unsealed records.
pub(crate) fn parse_query_time(text: &str) -> Result<Duration, String> {
    let allowed = Duration::from_millis(100)..=sealer::Objects::KEPT_FOR;
    let timeout = parse_duration(text)?;
    if !allowed.contains(&timeout) {
        return Err("must be between 100ms and 10m".to_owned());
    }
    Ok(timeout)
}

/// A value of `--bucket`: the name under which the S3 port serves a bucket, and the upstream URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedBucket {
    pub name: String,
    pub url: Url,
}

impl NamedBucket {
    /// Derives a valid bucket name from `name` by replacing invalid characters with `-`.
    pub fn sanitize_name(name: &str) -> String {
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
        return Err("expected NAME or NAME=URL, where NAME contains only letters, digits, `-`, `.` and `_`"
            .to_owned());
    }
    let url = match Url::parse(&url) {
        Ok(url) => url,
        Err(_) => directory_url(&url)?,
    };
    let has_location = if url.scheme() == "file" { url.to_file_path().is_ok() } else { url.has_host() };
    if !has_location || !(url.scheme() == "file" || buckets::SCHEMES.contains(&url.scheme())) {
        return Err("expected s3://BUCKET, gs://BUCKET, az://CONTAINER or file:///DIRECTORY".to_owned());
    }
    Ok(NamedBucket { name, url })
}

pub(crate) fn parse_address(text: &str) -> Result<SocketAddr, String> {
    let text = text.trim().trim_start_matches("http://").trim_end_matches('/');
    let text = text.replace("localhost", "127.0.0.1");
    // A port alone, such as `9000` or `:9000`, means the loopback address.
    match text.trim_start_matches(':').parse::<u16>() {
        Ok(port) => Ok(SocketAddr::from(([127, 0, 0, 1], port))),
        Err(_) => text.parse().map_err(|_| "expected an address such as 127.0.0.1:9000".to_owned()),
    }
}

pub(crate) fn parse_endpoint(text: &str) -> Result<Url, String> {
    let url = Url::parse(text.trim()).map_err(|error| error.to_string())?;
    let is_server = matches!(url.scheme(), "http" | "https") && url.has_host();
    if is_server { Ok(url) } else { Err("expected a URL of the form https://HOST".to_owned()) }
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
