//! `ServerState`: the state that all request handlers share.

use std::net::SocketAddr;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use api::chunk_operations::operation::OperationContext;
use api::health::condition::{HealthCondition, STANDBY_FAILING};
use api::health::{Health, ServerComponents};
use api::reports::alerts::AlertRuleReport;
use api::reports::table::{PlannedTable, StreamRow, StreamsReport};
use arc_swap::ArcSwap;
use budget::{Budget, MemoryPool};
use cli::process::secrets::redact_urls;
use cli::process::stop_signal::Cancellation;
use cli::terminal::notes::Notes;
use host::locked;
use http_server::Server;
use query_wire::{Format, Query};
use streams::{Catalog, Streams, ensure_stream_name};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::alerts::{Alerts, Receivers, RunningQuery};
use crate::auth::certificate;
use crate::auth::permissions::{Permissions, Scope};
use crate::chunks::jobs::JobState;
use crate::chunks::worker::Worker;
use crate::config::ServerConfig;
use crate::config::single_logs::SingleLogs;
use crate::limits::rejections::{ClientInfo, RejectionStats};
use crate::listeners::{CERTIFICATE_POLL_INTERVAL, Credentials, PerPort};
use crate::query::{QueryPool, QueryTables};
use crate::s3::S3State;

/// The interval at which the server samples the progress of its jobs, stops idle query engines, and refreshes the
/// catalog.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// How long a standby's report of its failure counts. It repeats the report with every probe.
const STANDBY_REPORT_TTL: Duration = Duration::from_secs(5);

/// The limit of [`ServerState::read_requests`], and the size of a small reservation in it.
const READ_REQUESTS_BYTES_MAX: u64 = 160 << 20;
const SMALL_READ_REQUEST_BYTES: usize = 128 << 10;

/// The shared state that lives as long as the process.
#[derive(Debug)]
pub(crate) struct ServerState {
    pub(crate) streams: Streams,
    pub(crate) catalog: Catalog,
    pub(crate) credentials: Credentials,
    pub(crate) health: Health,
    pub(crate) budget: Budget,
    /// Pool for the text of queries, and for the requests of clients that cannot append. However slowly they arrive,
    /// they take nothing that appends need.
    pub(crate) read_requests: MemoryPool,
    pub(crate) rejections: RejectionStats,
    pub(crate) queries: Arc<QueryPool>,
    pub(crate) alerts: Alerts,
    /// The addresses of the ports. Set before the listeners start.
    pub(crate) addresses: OnceLock<PerPort<SocketAddr>>,
    /// How many clients are logged in on the `PostgreSQL` port.
    pub(crate) postgres_connections: AtomicU64,
    /// The HTTP server of the S3 port.
    pub(crate) s3_server: Server,
    /// Why the last configuration reload was rejected. `None` if it succeeded.
    pub(crate) reload_error: Mutex<Option<String>>,
    /// Why the server has no control socket.
    pub(crate) control_socket_warning: Mutex<Option<String>>,
    /// When a standby last reported that it cannot reach the bucket.
    pub(crate) standby_failed_at: Mutex<Option<Instant>>,
    current: ArcSwap<Reloadable>,
    jobs: Mutex<Vec<Arc<JobState>>>,
    /// Dropping this sender is the shutdown signal for all listeners.
    shutdown_sender: Mutex<Option<watch::Sender<()>>>,
    running: watch::Receiver<()>,
}

/// The state that a configuration reload replaces atomically. Unchanged parts are shared with the previous value.
#[derive(Debug)]
pub(crate) struct Reloadable {
    pub(crate) config: Arc<ServerConfig>,
    pub(crate) worker: Arc<Worker>,
    pub(crate) s3: S3State,
    pub(crate) logs: SingleLogs,
}

impl Reloadable {
    pub(crate) fn s3_url(&self) -> Option<String> {
        let address = self.s3.address?;
        Some(match &self.config.s3_advertised {
            Some(url) => url.as_str().trim_end_matches('/').to_owned(),
            None => format!("{}://{address}", self.config.scheme()),
        })
    }
}

impl ServerState {
    pub(crate) fn new(
        streams: Streams,
        catalog: Catalog,
        credentials: Credentials,
        s3_server: Server,
        budget: Budget,
        current: Reloadable,
    ) -> Arc<ServerState> {
        let (sender, running) = watch::channel(());
        Arc::new_cyclic(|weak: &Weak<ServerState>| ServerState {
            streams,
            catalog,
            credentials,
            health: Health::for_server(Weak::clone(weak) as _),
            rejections: RejectionStats::default(),
            alerts: Alerts::default(),
            queries: QueryPool::new(current.config.query_limits(), &budget.responses),
            read_requests: MemoryPool::new(
                (budget.bytes / 64 * 3).min(READ_REQUESTS_BYTES_MAX),
                SMALL_READ_REQUEST_BYTES,
            ),
            budget,
            addresses: OnceLock::new(),
            postgres_connections: AtomicU64::new(0),
            s3_server,
            reload_error: Mutex::default(),
            control_socket_warning: Mutex::default(),
            standby_failed_at: Mutex::default(),
            jobs: Mutex::default(),
            current: ArcSwap::from_pointee(current),
            shutdown_sender: Mutex::new(Some(sender)),
            running,
        })
    }

    pub(crate) fn current(&self) -> Arc<Reloadable> {
        self.current.load_full()
    }

    pub(crate) fn set_current(&self, current: Reloadable) {
        self.current.store(Arc::new(current));
    }

    pub(crate) fn jobs(&self) -> Vec<Arc<JobState>> {
        locked(&self.jobs).clone()
    }

    pub(crate) fn set_jobs(&self, jobs: Vec<Arc<JobState>>) {
        *locked(&self.jobs) = jobs;
    }

    pub(crate) fn notes(&self) -> Notes {
        Notes::new(&self.current().config.settings)
    }

    /// Counts a rejected append, and returns a rate-limited log message. `reason` is the error code and its message.
    ///
    /// The stream name is recorded only if the stream exists or the client may create it, because clients can invent
    /// any number of names.
    pub(crate) fn record_rejection(
        &self,
        stream: &str,
        client: &ClientInfo,
        reason: &str,
        message: &str,
    ) -> Option<String> {
        let may_create =
            || client.permissions.allows(Scope::Append, stream) && ensure_stream_name(stream).is_ok();
        let stream = if self.streams.find(stream).is_ok() || may_create() { stream } else { "" };
        self.rejections.record(stream, client, reason, message)
    }

    /// Returns the shutdown signal: a receiver whose sender is dropped when the server stops.
    pub(crate) fn shutdown_signal(&self) -> watch::Receiver<()> {
        self.running.clone()
    }

    pub(crate) fn stop(&self) {
        self.alerts.stop();
        locked(&self.shutdown_sender).take();
    }

    /// Runs the alert rules of the current configuration. There are `receivers` unless it has none.
    pub(crate) fn apply_alert_rules(
        self: &Arc<ServerState>,
        receivers: Option<&Receivers>,
        runtime: &Handle,
    ) {
        let server = Arc::downgrade(self);
        let run_query = move |sql: &str| Some(server.upgrade()?.start_alert_query(sql));
        self.alerts.apply(self.current().config.alert_rules(), receivers, run_query, runtime);
    }

    fn start_alert_query(&self, sql: &str) -> RunningQuery {
        let mut tables =
            QueryTables::new(&self.streams, &self.catalog, self.current().s3.files(), Permissions::all());
        let trace = Arc::clone(tables.trace.insert(Arc::default()));
        let read = Arc::clone(&tables.read);
        let query = Query::plain(sql.to_owned(), Format::Cells);
        let pieces = self.queries.start(query, tables, self.shutdown_signal());
        RunningQuery { pieces, tables: read, trace, streams: self.streams.clone() }
    }

    /// Runs the periodic checks of the components that have no background task of their own. Never returns.
    pub(crate) async fn run_periodic_checks(self: Arc<ServerState>) {
        loop {
            let fetched_bytes = self.current().worker.manager.totals().fetched_bytes;
            self.jobs().iter().for_each(|job| job.sample_progress(fetched_bytes));
            self.queries.stop_idle_engines();
            self.catalog.recheck().await;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Loads a renewed TLS certificate, and publishes each new one in the store, because other servers pin it.
    pub(crate) async fn follow_certificate(self: Arc<ServerState>) {
        if self.credentials.tls.is_none() {
            return;
        }
        let mut renewals = self.credentials.certificate.subscribe();
        loop {
            let is_renewed = timeout(CERTIFICATE_POLL_INTERVAL, renewals.changed()).await.is_ok();
            let server = Arc::clone(&self);
            let work = move || {
                let certificate = server.credentials.certificate.borrow().clone();
                match certificate {
                    Some(certificate) if is_renewed => server.streams.publish_certificate(certificate),
                    _ => server.credentials.load_renewed_certificate(&server.current().config.auth),
                }
            };
            drop(chunk_store::spawn_store_work(work).await);
        }
    }

    /// Periodically registers in the catalog each store that the newest placement plan names, so that this worker can
    /// serve its tables. A placement plan assigns chunks to workers. Never returns.
    pub(crate) async fn discover_fleet_tables(self: Arc<ServerState>) {
        loop {
            for store in self.health.fleet.newest_plan().iter().flat_map(|plan| &plan.stores) {
                self.catalog.preload(&store.url).await;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the statistics of the named streams, or `None` if the server runs without a directory for them. May
    /// block on disk I/O.
    pub(crate) fn streams_report(&self) -> Option<StreamsReport> {
        let current = self.current();
        let streams = &self.streams;
        let addresses = self.addresses.get();
        streams.node_config().map(|node| StreamsReport {
            namespace: node.namespace.clone(),
            store: redact_urls(node.store.url()),
            dir: std::path::absolute(&node.dir).unwrap_or_else(|_| node.dir.clone()).display().to_string(),
            free_bytes: streams.free_bytes(),
            engines: current.s3_url(),
            kafka: addresses.and_then(|ports| ports.kafka).map(|address| {
                match &current.config.kafka.advertised {
                    Some(advertised) => advertised.to_string(),
                    None => address.to_string(),
                }
            }),
            postgres: addresses.and_then(|ports| ports.postgres).map(|address| address.to_string()),
            is_partial: false,
            needs_key: current.config.needs_key(),
            warnings: current.config.warnings(),
            waits_for_bucket: streams.acks_from_bucket(),
            journal_behind_ms: streams.replication_lag().map(quantity::milliseconds),
            streams: streams.named().iter().map(|stream| StreamRow::new(stream, &node.namespace)).collect(),
            views: Vec::new(),
        })
    }

    /// Returns the context for running an operation on the data manager.
    pub(crate) fn operation_context(&self, notes: Notes, until: Cancellation) -> OperationContext {
        let current = self.current();
        current.worker.operation_context(&current.config.settings, &self.health, notes, until)
    }
}

impl ServerComponents for ServerState {
    fn conditions(&self) -> Vec<HealthCondition> {
        let current = self.current();
        let mut conditions = current.worker.health_conditions();
        conditions.extend(certificate::health_condition(*self.credentials.certificate_expiry.borrow()));
        conditions.extend(self.queries.health.condition());
        conditions.extend(self.alerts.conditions());
        conditions.extend(current.s3.health_conditions());
        conditions.extend(
            self.streams.health().into_iter().chain(self.catalog.health()).map(HealthCondition::from),
        );
        conditions.extend(self.jobs().iter().filter_map(|job| job.health_condition()));
        if locked(&self.standby_failed_at).is_some_and(|at| at.elapsed() < STANDBY_REPORT_TTL) {
            conditions.push(HealthCondition::new(
                STANDBY_FAILING,
                "a standby cannot reach the bucket, so it cannot take over".to_owned(),
                "Check that standby's credentials and its connection to the bucket. Its `/readyz` and its log name the cause.",
            ));
        }
        conditions.extend(locked(&self.reload_error).as_ref().map(|reason| {
            let message = format!("the server is still using its previous configuration: {reason}");
            HealthCondition::new("settings_refused", message, "Correct the file, and reload the service.")
        }));
        conditions
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = self.queries.health.warnings.clone();
        warnings.extend(locked(&self.control_socket_warning).clone());
        warnings.extend(crate::views::warnings(&self.streams));
        warnings
    }

    fn streams(&self) -> Option<StreamsReport> {
        self.streams_report()
    }

    fn alert_rules(&self) -> Vec<AlertRuleReport> {
        self.alerts.report(&Permissions::all(), &self.streams)
    }

    fn tables(&self) -> Vec<PlannedTable> {
        self.streams.logs().iter().flat_map(PlannedTable::list).collect()
    }
}
