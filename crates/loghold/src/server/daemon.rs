//! `ServerState`: the state that all request handlers share.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use budget::Budget;
use host::locked;
use http_server::Server;
use streams::{Catalog, Streams, expect_stream_name};
use tokio::sync::watch;

use crate::health::trouble::Trouble;
use crate::health::{Health, Parts};
use crate::operations::operation::Work;
use crate::process::secrets::without_secrets;
use crate::process::stop_signal::Until;
use crate::reports::table::{PlannedTable, StreamRow, StreamsReport};
use crate::server::access::Credentials;
use crate::server::certificate;
use crate::server::chosen::Chosen;
use crate::server::jobs::JobState;
use crate::server::plans::Logs;
use crate::server::query::Queries;
use crate::server::refusals::{Refusals, Sender};
use crate::server::rights::Scope;
use crate::server::s3::Engines;
use crate::server::worker::Worker;
use crate::terminal::notes::Notes;

/// The interval of the periodic checks of followers, idle query engines and the catalog.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// The shared state that lives as long as the process.
#[derive(Debug)]
pub(super) struct Daemon {
    pub(super) streams: Streams,
    pub(super) catalog: Catalog,
    pub(super) credentials: Credentials,
    pub(super) health: Health,
    pub(super) budget: Budget,
    pub(super) refusals: Refusals,
    pub(super) queries: Arc<Queries>,
    /// The address of the Kafka port. Set before the listener starts.
    pub(super) kafka: OnceLock<SocketAddr>,
    /// The HTTP server of the S3 port.
    pub(super) engines_server: Server,
    /// Why the last reload was rejected. `None` if it succeeded.
    pub(super) refused: Mutex<Option<String>>,
    now: ArcSwap<Now>,
    jobs: Mutex<Vec<Arc<JobState>>>,
    /// Dropping this sender is the shutdown signal for all listeners.
    shutdown_sender: Mutex<Option<watch::Sender<()>>>,
    running: watch::Receiver<()>,
}

/// The state that a reload replaces atomically. Unchanged parts are shared with the previous value.
#[derive(Debug)]
pub(super) struct Now {
    pub(super) chosen: Arc<Chosen>,
    pub(super) worker: Arc<Worker>,
    pub(super) engines: Engines,
    pub(super) logs: Logs,
}

impl Now {
    pub(super) fn engines_url(&self) -> Option<String> {
        let address = self.engines.address?;
        Some(match &self.chosen.arguments.s3_advertised {
            Some(url) => url.as_str().trim_end_matches('/').to_owned(),
            None => format!("{}://{address}", self.chosen.scheme()),
        })
    }
}

impl Daemon {
    pub(super) fn new(
        streams: Streams,
        catalog: Catalog,
        credentials: Credentials,
        s3_server: Server,
        budget: Budget,
        current: Now,
    ) -> Arc<Daemon> {
        let (sender, running) = watch::channel(());
        Arc::new_cyclic(|weak: &Weak<Daemon>| Daemon {
            streams,
            catalog,
            credentials,
            health: Health::of(Weak::clone(weak) as _),
            refusals: Refusals::default(),
            queries: Queries::new(current.chosen.limits_of_queries(), &budget.answers),
            budget,
            kafka: OnceLock::new(),
            engines_server: s3_server,
            refused: Mutex::default(),
            jobs: Mutex::default(),
            now: ArcSwap::from_pointee(current),
            shutdown_sender: Mutex::new(Some(sender)),
            running,
        })
    }

    pub(super) fn now(&self) -> Arc<Now> {
        self.now.load_full()
    }

    pub(super) fn replace(&self, current: Now) {
        self.now.store(Arc::new(current));
    }

    pub(super) fn jobs(&self) -> Vec<Arc<JobState>> {
        locked(&self.jobs).clone()
    }

    pub(super) fn set_jobs(&self, jobs: Vec<Arc<JobState>>) {
        *locked(&self.jobs) = jobs;
    }

    pub(super) fn notes(&self) -> Notes {
        Notes::new(&self.now().chosen.settings)
    }

    /// Counts a rejected append, and returns a rate-limited log message. `reason` is the error code and its message.
    ///
    /// The stream name is recorded only if the stream exists or the client may create it, because clients can invent
    /// any number of names.
    pub(super) fn note_refused(&self, stream: &str, client: &Sender, reason: (&str, &str)) -> Option<String> {
        let may_create =
            || client.rights.has_for(Scope::Append, stream) && expect_stream_name(stream).is_ok();
        let stream = if self.streams.find(stream).is_ok() || may_create() { stream } else { "" };
        self.refusals.note(stream, client, reason)
    }

    /// Returns the shutdown signal: a receiver whose sender is dropped when the server stops.
    pub(super) fn running(&self) -> watch::Receiver<()> {
        self.running.clone()
    }

    pub(super) fn stop(&self) {
        locked(&self.shutdown_sender).take();
    }

    /// Runs the periodic checks of the components that have no background task of their own. Never returns.
    pub(super) async fn keep_looking(self: Arc<Daemon>) {
        loop {
            let fetched_bytes = self.now().worker.hold.totals().fetched_bytes;
            self.jobs().iter().for_each(|job| job.look(fetched_bytes));
            self.queries.end_idle_engines();
            self.catalog.look_again().await;
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Periodically registers the stores of the fleet's placement plan in the catalog, so that a worker can serve their
    /// tables. Never returns.
    pub(super) async fn keep_learning(self: Arc<Daemon>) {
        loop {
            for store in self.health.fleet.newest_plan().iter().flat_map(|plan| &plan.stores) {
                self.catalog.learn(&store.url).await;
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Returns the statistics of the named streams, or `None` without DIR. May block on disk I/O.
    pub(super) fn report_on_streams(&self) -> Option<StreamsReport> {
        let current = self.now();
        let streams = &self.streams;
        streams.site().map(|node| StreamsReport {
            namespace: node.namespace.clone(),
            store: without_secrets(node.store.url()),
            dir: std::path::absolute(&node.dir).unwrap_or_else(|_| node.dir.clone()).display().to_string(),
            free_bytes: streams.free_bytes(),
            engines: current.engines_url(),
            kafka: self.kafka.get().map(|address| match &current.chosen.arguments.kafka_advertised {
                Some(advertised) => advertised.to_string(),
                None => address.to_string(),
            }),
            needs_key: current.chosen.arguments.keys.is_some(),
            warnings: current.chosen.warnings(),
            waits_for_bucket: streams.holds_answers(),
            journal_behind_ms: streams.journal_behind().map(quantity::milliseconds),
            streams: streams.named().iter().map(|stream| StreamRow::of(stream, &node.namespace)).collect(),
        })
    }

    /// Returns the context for running an operation on the hold (chunk cache).
    pub(super) fn work(&self, notes: Notes, until: Until) -> Work {
        let current = self.now();
        current.worker.work(&current.chosen.settings, &self.health, notes, until)
    }
}

impl Parts for Daemon {
    fn troubles(&self) -> Vec<Trouble> {
        let current = self.now();
        let mut conditions = current.worker.troubles();
        conditions.extend(certificate::trouble(*self.credentials.certificate_ends.borrow()));
        conditions.extend(current.engines.troubles());
        conditions.extend(self.streams.health().into_iter().chain(self.catalog.health()).map(Trouble::from));
        conditions.extend(self.jobs().iter().filter_map(|job| job.trouble()));
        conditions.extend(locked(&self.refused).as_ref().map(|reason| {
            let message = format!("the daemon runs with its earlier settings: {reason}");
            Trouble::new("settings_refused", message, "Correct the file, and reload the service.")
        }));
        conditions
    }

    fn streams(&self) -> Option<StreamsReport> {
        self.report_on_streams()
    }

    fn tables(&self) -> Vec<PlannedTable> {
        self.streams.logs().iter().flat_map(PlannedTable::all_of).collect()
    }
}
