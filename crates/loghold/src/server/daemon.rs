//! `Daemon`: everything that requests are answered from.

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

/// How often followers and failed datasets are looked at.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// What stays for as long as the process does.
#[derive(Debug)]
pub(super) struct Daemon {
    pub(super) streams: Streams,
    pub(super) catalog: Catalog,
    pub(super) credentials: Credentials,
    pub(super) health: Health,
    pub(super) budget: Budget,
    pub(super) refusals: Refusals,
    pub(super) queries: Arc<Queries>,
    /// The address for Kafka's clients, once it is served.
    pub(super) kafka: OnceLock<SocketAddr>,
    /// What engines connect to.
    pub(super) engines_server: Server,
    /// Why the last settings were not applied.
    pub(super) refused: Mutex<Option<String>>,
    now: ArcSwap<Now>,
    jobs: Mutex<Vec<Arc<JobState>>>,
    /// Dropping the sender ends everything that serves.
    running: (Mutex<Option<watch::Sender<()>>>, watch::Receiver<()>),
}

/// What a reload may replace. The parts that it leaves alone are shared with the one before.
#[derive(Debug)]
pub(super) struct Now {
    pub(super) chosen: Arc<Chosen>,
    pub(super) worker: Arc<Worker>,
    pub(super) engines: Engines,
    pub(super) logs: Logs,
}

impl Now {
    pub(super) fn engines_url(&self) -> Option<String> {
        let advertised =
            self.chosen.arguments.s3_advertised.as_ref().map(|url| url.as_str().trim_end_matches('/'));
        let own = |address| format!("{}://{address}", self.chosen.scheme());
        self.engines.address.map(|address| advertised.map_or_else(|| own(address), str::to_owned))
    }
}

impl Daemon {
    pub(super) fn new(
        streams: Streams,
        catalog: Catalog,
        (credentials, engines_server): (Credentials, Server),
        budget: Budget,
        now: Now,
    ) -> Arc<Daemon> {
        let (sender, running) = watch::channel(());
        Arc::new_cyclic(|own: &Weak<Daemon>| Daemon {
            streams,
            catalog,
            credentials,
            health: Health::of(Weak::clone(own) as _),
            refusals: Refusals::default(),
            queries: Queries::new(now.chosen.limits_of_queries(), &budget.answers),
            budget,
            kafka: OnceLock::new(),
            engines_server,
            refused: Mutex::default(),
            jobs: Mutex::default(),
            now: ArcSwap::from_pointee(now),
            running: (Mutex::new(Some(sender)), running),
        })
    }

    pub(super) fn now(&self) -> Arc<Now> {
        self.now.load_full()
    }

    pub(super) fn replace(&self, now: Now) {
        self.now.store(Arc::new(now));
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

    /// Counts an append that was refused for a reason, and returns a message now and then. A client can make up any name, so that of a
    /// stream counts only if it exists, or if the client may make it.
    pub(super) fn note_refused(&self, stream: &str, sender: &Sender, reason: (&str, &str)) -> Option<String> {
        let may_make = || sender.rights.has_for(Scope::Append, stream) && expect_stream_name(stream).is_ok();
        let stream = if self.streams.find(stream).is_ok() || may_make() { stream } else { "" };
        self.refusals.note(stream, sender, reason)
    }

    /// Returns a receiver whose sender is dropped when the daemon stops.
    pub(super) fn running(&self) -> watch::Receiver<()> {
        self.running.1.clone()
    }

    pub(super) fn stop(&self) {
        locked(&self.running.0).take();
    }

    /// Looks at the parts that have no task of their own for that. It never ends.
    pub(super) async fn keep_looking(self: Arc<Daemon>) {
        loop {
            let fetched_bytes = self.now().worker.hold.totals().fetched_bytes;
            self.jobs().iter().for_each(|job| job.look(fetched_bytes));
            self.queries.end_idle_engines();
            self.catalog.look_again().await;
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Lets a worker of a fleet know the tables of its chunks. It never ends.
    pub(super) async fn keep_learning(self: Arc<Daemon>) {
        loop {
            for store in self.health.fleet.newest_plan().iter().flat_map(|plan| &plan.stores) {
                self.catalog.learn(&store.url).await;
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Returns the figures of the named streams. It may wait for the disk. `None` without DIR.
    pub(super) fn report_on_streams(&self) -> Option<StreamsReport> {
        let (now, all) = (self.now(), &self.streams);
        all.site().map(|site| StreamsReport {
            namespace: site.namespace.clone(),
            store: without_secrets(site.store.url()),
            dir: std::path::absolute(&site.dir).unwrap_or_else(|_| site.dir.clone()).display().to_string(),
            free_bytes: all.free_bytes(),
            engines: now.engines_url(),
            kafka: self.kafka.get().map(|own| {
                now.chosen
                    .arguments
                    .kafka_advertised
                    .clone()
                    .map_or_else(|| own.to_string(), |named| named.to_string())
            }),
            needs_key: now.chosen.arguments.keys.is_some(),
            warnings: now.chosen.warnings(),
            waits_for_bucket: all.holds_answers(),
            journal_behind_ms: all.journal_behind().map(quantity::milliseconds),
            streams: all.named().iter().map(|stream| StreamRow::of(stream, &site.namespace)).collect(),
        })
    }

    /// Returns what an operation on the hold needs.
    pub(super) fn work(&self, notes: Notes, until: Until) -> Work {
        let now = self.now();
        now.worker.work(&now.chosen.settings, &self.health, notes, until)
    }
}

impl Parts for Daemon {
    fn troubles(&self) -> Vec<Trouble> {
        let now = self.now();
        let mut troubles = now.worker.troubles();
        troubles.extend(certificate::trouble(*self.credentials.certificate_ends.borrow()));
        troubles.extend(now.engines.troubles());
        troubles.extend(self.streams.health().into_iter().chain(self.catalog.health()).map(Trouble::from));
        troubles.extend(self.jobs().iter().filter_map(|job| job.trouble()));
        troubles.extend(locked(&self.refused).as_ref().map(|why| {
            let what = format!("the daemon runs with its earlier settings: {why}");
            Trouble::new("settings_refused", what, "Correct the file, and reload the service.")
        }));
        troubles
    }

    fn streams(&self) -> Option<StreamsReport> {
        self.report_on_streams()
    }

    fn tables(&self) -> Vec<PlannedTable> {
        self.streams.logs().iter().flat_map(PlannedTable::all_of).collect()
    }
}
