//! `ServerConfig`: the server's configuration as plain values. The rest of the server uses it, and never reads the
//! command line.

pub(crate) mod command_line;
pub(crate) mod jobs;
pub(crate) mod location;
pub(crate) mod single_logs;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use api::plans::file::read_plan;
use budget::Budget;
pub(crate) use cli::args::log::Durability;
use cli::args::serve::QUERY_BYTES_MIN;
pub(crate) use cli::args::serve::{AdvertisedAddress, NamedBucket};
pub(crate) use cli::args::settings::{HOLD_DIR, Settings};
use cli::config::Config;
use cli::config::alerts::AlertRule;
use cli::process::exit::{CommandError, CommandResult};
use cli::terminal::notes::Notes;
use host::MemoryLimits;
use quantity::show_bytes;
use sealer::Plan;
use streams::{Ack, JournalSettings, LogRetention, StreamDefaults};
use url::Url;

use crate::config::location::StreamsLocation;

/// The complete configuration, as read at startup or by one reload.
#[derive(Debug)]
pub(crate) struct ServerConfig {
    /// Where the named streams are stored. `None` for a server without named streams.
    pub(crate) location: Option<StreamsLocation>,
    pub(crate) stream_defaults: StreamDefaults,
    /// Whether to claim the namespace even if another server owns it.
    take_over: bool,
    pub(crate) ack: Ack,
    /// The minimum time between two replication rounds of the journal.
    round_interval: Duration,

    /// The address of the HTTP API port.
    pub(crate) http: Option<SocketAddr>,
    /// The address of the S3 port, which also serves the Iceberg catalog.
    pub(crate) s3: SocketAddr,
    /// The URL at which query engines reach the S3 port through a proxy.
    pub(crate) s3_advertised: Option<Url>,
    /// The host at which other servers reach this one.
    pub(crate) advertised_host: Option<String>,
    /// The URL at which people reach the HTTP port through a proxy.
    pub(crate) external_url: Option<Url>,
    pub(crate) kafka: KafkaConfig,
    /// The address of the `PostgreSQL` port.
    pub(crate) postgres: Option<SocketAddr>,
    pub(crate) auth: AuthConfig,

    /// The memory budget in bytes. `None` derives it from the machine or the cgroup.
    memory: Option<u64>,
    /// How long an append over HTTP waits for the end of backpressure.
    pub(crate) append_wait: Duration,
    query_concurrency: Option<usize>,
    query_memory: Option<u64>,
    query_disk: u64,
    query_timeout: Duration,
    /// Whether `query_timeout` was set, and so also limits a query whose result keeps flowing.
    is_query_timeout_explicit: bool,

    /// The buckets that the S3 port serves, including the store of the named streams.
    pub(crate) buckets: Vec<NamedBucket>,
    /// Overrides the object store endpoint of the environment.
    pub(crate) bucket_endpoint: Option<Url>,
    /// The size of the bucket cache in bytes.
    pub(crate) cache_size: u64,
    /// How old a cached object may be when it is served during an outage of its bucket.
    pub(crate) stale_max: Duration,

    /// The directory of the single log that accepts appends over HTTP.
    pub(crate) log: Option<PathBuf>,
    log_retention: Vec<LogRetention>,
    served_plan: Option<ServedPlan>,
    /// The store of the fleet in which this server is a worker.
    pub(crate) fleet: Option<Url>,
    /// The settings that the server shares with all commands: data directories, store clients and output format.
    pub(crate) settings: Settings,
    /// The sealers, followers and alert rules of the config file.
    file: Config,
}

#[derive(Debug)]
pub(crate) struct KafkaConfig {
    pub(crate) listener: KafkaListener,
    /// The broker address in metadata responses. `None` uses the address that the client connected to.
    pub(crate) advertised: Option<AdvertisedAddress>,
    /// The partition count of a topic whose creator names none.
    pub(crate) default_partitions: u32,
    /// Whether to accept a replication factor above 1 without `--ack bucket`.
    pub(crate) accepts_replicas: bool,
    /// Another Schema Registry, for the ids that the built-in one lacks.
    pub(crate) schema_registry: Option<Url>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KafkaListener {
    Off,
    /// Listen on Kafka's default port on loopback, unless another process already uses that port.
    DefaultIfFree,
    At(SocketAddr),
}

/// The files that hold the server's credentials.
#[derive(Debug)]
pub(crate) struct AuthConfig {
    /// Access keys for the S3 port.
    pub(crate) keys: Option<PathBuf>,
    /// Tokens for all ports but the S3 port.
    pub(crate) tokens: Option<PathBuf>,
    pub(crate) tls_cert: Option<PathBuf>,
    pub(crate) tls_key: Option<PathBuf>,
}

/// A sealing plan whose tables are served together with the unsealed records of its log.
#[derive(Debug)]
struct ServedPlan {
    plan: Plan,
    file: PathBuf,
    log: PathBuf,
}

/// The memory limit of the additional engine that runs short queries while the others are busy.
pub(crate) const SHORT_QUERY_BYTES: u64 = QUERY_BYTES_MIN;

/// An engine starts a thread for each so many bytes of its memory.
const QUERY_BYTES_PER_CORE: u64 = 128 << 20;

/// Each query uses all cores, but not while it is planned, waits for the bucket or sends its result.
const CORES_PER_QUERY: u64 = 8;

const QUEUED_QUERIES_MAX: usize = 1024;

/// The limits for SQL queries: concurrency, and the memory, spill space and timeouts of each query.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueryLimits {
    pub(crate) concurrency: usize,
    pub(crate) queue_length: usize,
    pub(crate) memory: u64,
    pub(crate) disk: u64,
    /// How long a query may run without producing more of its result.
    pub(crate) progress_timeout: Duration,
    /// How long a query may run in all, including the time to send its result.
    pub(crate) timeout: Duration,
}

impl ServerConfig {
    /// Fails if `newer` changes a setting that a reload cannot apply, such as an address or the memory budget.
    pub(crate) fn ensure_reloadable(&self, newer: &ServerConfig) -> CommandResult<()> {
        if newer.location != self.location {
            return Err(CommandError::usage(
                "changing the directory, store or namespace of the streams needs a restart",
            ));
        }

        let needs_restart = newer.memory != self.memory
            || newer.ack != self.ack
            || newer.round_interval != self.round_interval
            || newer.advertised_host != self.advertised_host
            || newer.s3_advertised != self.s3_advertised
            || newer.query_concurrency != self.query_concurrency
            || newer.query_memory != self.query_memory
            || newer.query_disk != self.query_disk
            || newer.query_timeout != self.query_timeout
            || newer.is_query_timeout_explicit != self.is_query_timeout_explicit;
        if needs_restart {
            return Err(CommandError::usage(
                "changing memory, ack, put-every, advertise, s3-advertised or a query limit needs a restart",
            ));
        }

        let has_same_ports = newer.s3 == self.s3
            && newer.http == self.http
            && newer.kafka.listener == self.kafka.listener
            && newer.postgres == self.postgres
            && newer.buckets.is_empty() == self.buckets.is_empty()
            && newer.auth.keys.is_some() == self.auth.keys.is_some()
            && newer.auth.tokens.is_some() == self.auth.tokens.is_some()
            && newer.auth.tls_cert.is_some() == self.auth.tls_cert.is_some();
        if has_same_ports {
            return Ok(());
        }
        Err(CommandError::usage(
            "changing an address needs a restart, and so does adding or removing the first bucket, keys, a \
             token or a certificate",
        ))
    }

    /// Fails if a sealer's plan file exists but is invalid. A missing file is allowed, because the sealer waits for it.
    pub(crate) fn ensure_plans_valid(&self) -> CommandResult<()> {
        let plans = self.file.sealers.iter().map(|job| &job.arguments.plan);
        plans.filter(|plan| plan.exists()).try_for_each(|plan| read_plan(plan).map(drop))
    }

    /// Returns the size of the memory budget. The default leaves memory for the page cache and other processes.
    pub(crate) fn memory(&self) -> u64 {
        let MemoryLimits { machine, group } = host::memory_limits();
        self.memory.unwrap_or(group.map_or(machine / 2, |limit| limit / 4 * 3).max(Budget::BYTES_MIN))
    }

    /// Returns the journal's settings. The number of concurrent bucket transfers scales with the memory budget, because
    /// each takes 16 MiB for entries and again for a checkpoint, plus up to half as much during compression.
    fn journal_settings(&self) -> JournalSettings {
        let transfers = usize::try_from(self.memory() / Budget::BYTES_MIN).unwrap_or(usize::MAX).clamp(1, 4);
        JournalSettings { ack: self.ack, round_interval: self.round_interval, transfers }
    }

    pub(crate) fn budget(&self, notes: &Notes) -> Budget {
        let MemoryLimits { machine, group } = host::memory_limits();
        let bytes = self.memory();
        let limit = group.unwrap_or(machine);
        if bytes > limit {
            let bytes = show_bytes(bytes);
            let limit = show_bytes(limit);
            notes.note(&format!(
                "the memory budget is {bytes}, but the system kills the server at {limit}: see --memory"
            ));
        }
        Budget::new(bytes)
    }

    /// Returns the query limits. By default, the engine processes divide the memory outside the server's budget.
    pub(crate) fn query_limits(&self) -> QueryLimits {
        let MemoryLimits { machine, group } = host::memory_limits();

        let available =
            group.unwrap_or(machine).saturating_sub(self.memory()).saturating_sub(SHORT_QUERY_BYTES);
        let cores = std::thread::available_parallelism().map_or(1, usize::from) as u64;
        let wanted = (cores * QUERY_BYTES_PER_CORE).max(1 << 30);
        let fitting = (cores / CORES_PER_QUERY).min(available / self.query_memory.unwrap_or(wanted));
        let concurrency = self.query_concurrency.unwrap_or(usize::try_from(fitting).unwrap_or(0).max(2));
        let per_query = available / concurrency.max(1) as u64;
        let memory = self.query_memory.unwrap_or(per_query.clamp(QUERY_BYTES_MIN, wanted));
        QueryLimits {
            concurrency,
            // Each queued query has a connection, and some must be left for appends.
            queue_length: QUEUED_QUERIES_MAX.min(Budget::new(self.memory()).connections / 2),
            memory,
            disk: self.query_disk,
            progress_timeout: self.query_timeout,
            // No query may outlast the files of its snapshots.
            timeout: if self.is_query_timeout_explicit {
                self.query_timeout
            } else {
                sealer::Objects::KEPT_FOR
            },
        }
    }

    /// Returns whether the S3 port admits only clients with an access key.
    pub(crate) fn needs_key(&self) -> bool {
        self.auth.keys.is_some() || self.auth.tokens.is_some()
    }

    /// Returns warnings about options that do more or less than their names suggest.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        let buckets = &self.buckets;
        if self.auth.tokens.is_some() && self.auth.keys.is_none() && !buckets.is_empty() {
            warnings.push(
                "the catalog and S3 address (--s3) admits nobody, because tokens are no access keys: for query \
                 engines and `loghold sql`, add --keys"
                    .to_owned(),
            );
        }
        if self.settings.global.limit_rate.is_some()
            && buckets.iter().any(|bucket| bucket.url.scheme() != "file")
        {
            warnings.push("--limit-rate limits chunk downloads, and not the bucket cache".to_owned());
        }
        warnings
    }

    pub(crate) fn alert_rules(&self) -> &[AlertRule] {
        &self.file.alerts
    }

    /// Returns the URL at which people reach the HTTP port that listens on `address`, as far as the server knows.
    pub(crate) fn page_url(&self, address: SocketAddr) -> String {
        if let Some(url) = &self.external_url {
            return url.as_str().trim_end_matches('/').to_owned();
        }
        let authority = match &self.advertised_host {
            Some(host) => format!("{host}:{}", address.port()),
            None if address.ip().is_unspecified() => format!("{}:{}", location::hostname(), address.port()),
            None => address.to_string(),
        };
        format!("{}://{authority}", self.scheme())
    }

    pub(crate) fn scheme(&self) -> &'static str {
        if self.auth.tls_cert.is_some() { "https" } else { "http" }
    }
}
