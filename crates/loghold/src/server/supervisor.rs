//! `Supervisor`: starts the server's components, and on a reload replaces only those whose configuration has changed.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use budget::Budget;
use data_manager::away_dirs;
use host::{Clock, Disk, locked};
use sealer::Scratch;
use streams::{Catalog, Streams, Task};
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::process::exit::Outcome;
use crate::server::access::{Credentials, Sockets, listen_to_shells};
use crate::server::chosen::Chosen;
use crate::server::daemon::{Daemon, Now};
use crate::server::door::door_of;
use crate::server::http::Http;
use crate::server::jobs::{Job, JobState};
use crate::server::named;
use crate::server::operations::Operations;
use crate::server::plans::Logs;
use crate::server::s3::{Front, Others};
use crate::server::worker::Worker;
use crate::terminal::notes::Notes;

/// The catalog's directory, inside the first data directory. It has the dataset names and the files of snapshots.
pub(super) const TABLES_DIR: &str = ".tables";
const SCRATCH_DIR: &str = "scratch";

/// The timeout for stopping jobs. After it, the server continues without waiting for them.
const JOBS_END_MAX: Duration = Duration::from_millis(700);

/// Owns the server's components. Its methods block, so they must not be called from an async task.
#[derive(Debug)]
pub(super) struct Supervisor {
    pub(super) daemon: Arc<Daemon>,
    pub(super) http: Http,
    pub(super) others: Arc<Others>,
    front: Front,
    runtime: Handle,
    jobs: Vec<Job>,
    /// `None` while the hold (chunk cache) is closed.
    of_worker: Option<WorkerTasks>,
    shells: Option<LogSocket>,
}

/// The tasks that serve the open hold. Dropping this stops them.
#[derive(Debug)]
struct WorkerTasks {
    /// Dropping this sender closes the control socket and cancels its operations.
    _running: watch::Sender<()>,
    _tasks: Vec<Task>,
}

/// The Unix socket through which local commands write to the log of `--log`.
#[derive(Debug)]
struct LogSocket {
    log_dir: PathBuf,
    /// Dropping this sender closes the socket.
    _running: watch::Sender<()>,
}

impl Supervisor {
    /// Starts the server. After a failover, `sockets` are the standby's sockets. Otherwise new ones are opened.
    pub(super) fn start(
        config: Arc<Chosen>,
        sockets: Option<Sockets>,
        runtime: &Handle,
    ) -> Outcome<(Supervisor, Sockets)> {
        let credentials = Credentials::read(&config.arguments)?;
        // Create the data directory first, with private permissions. As an implicit parent of the hold's directory, it
        // would be accessible to other users. An error is reported later, when the streams open it.
        if let Some(location) = &config.location {
            drop(Disk::open(&location.dir));
        }
        let worker = Arc::new(Worker::open(&config, away_dirs(&config.settings.hold_options()?), runtime)?);
        let hold = worker.hold.clone();
        Supervisor::start_with(config, credentials, sockets, worker, runtime).inspect_err(|_| hold.close())
    }

    fn start_with(
        config: Arc<Chosen>,
        credentials: Credentials,
        sockets: Option<Sockets>,
        worker: Arc<Worker>,
        runtime: &Handle,
    ) -> Outcome<(Supervisor, Sockets)> {
        // Bind after opening the hold: if another server is running, its lock gives a clearer error than its port.
        let sockets = match sockets {
            Some(sockets) => sockets,
            None => Sockets::open(&config.arguments, &credentials, &Notes::new(&config.settings))?,
        };
        Logs::check(&config)?;
        let s3_address = if config.arguments.bucket.is_empty() { None } else { sockets.of_engines() };
        let jobs = JobState::all(&config, s3_address)?;
        let budget = config.budget(&Notes::new(&config.settings));
        let (scratch, catalog_dir) = room_for_tables(&worker.first_dir, &budget);
        let streams = Streams::new(runtime, &scratch, &budget, &Clock::system());
        if let Some(location) = &config.location {
            location.enter(&config, door_of(&config, &sockets), &streams)?;
        }
        let catalog = Catalog::new(&streams, catalog_dir, named::BUCKET, config.arguments.stale_max);
        let s3_server = credentials.server(&budget);
        let s3_service = Front::new(
            &streams,
            &catalog,
            &credentials,
            &s3_server,
            sockets.of_engines(),
            &config,
            &budget.answers,
        );
        let buckets = s3_service.open(&config, &worker, None, runtime)?;
        named::configure(&streams, &config, s3_service.copies(&buckets));
        let logs = Logs::open(&config, &streams, &Logs::default());
        let s3 = s3_service.serve(buckets, logs.served.as_ref(), None);
        let proxy = Arc::new(Others::new(&streams, &catalog, &s3_service.rest, &config));
        let current = Now { chosen: config, worker, engines: s3, logs };
        let server = Daemon::new(streams, catalog, credentials, s3_server, budget, current);
        let http = Http::new(&server, &s3_service.rest);
        let mut supervisor = Supervisor {
            daemon: server,
            http,
            others: proxy,
            front: s3_service,
            runtime: runtime.clone(),
            jobs: Vec::new(),
            of_worker: None,
            shells: None,
        };
        supervisor.run_beside(jobs)?;
        Ok((supervisor, sockets))
    }

    /// Reloads the config file, the plans and the credentials. If any of them is invalid, nothing changes.
    pub(super) fn reload(&mut self) {
        let applied = self.try_reload();
        self.daemon.notes().say(&match &applied {
            Ok(()) => "settings, plans, keys, token and certificate were read again".to_owned(),
            Err(error) => {
                format!("settings, plans, keys, token and certificate stay as they were: {}", error.message)
            }
        });
        *locked(&self.daemon.refused) = applied.err().map(|error| error.message);
    }

    fn try_reload(&mut self) -> Outcome<()> {
        let previous = Arc::clone(&self.daemon.now().chosen);
        let newer = Chosen::read()?;
        previous.expect_same_door(&newer)?;
        let credentials = Credentials::read(&newer.arguments)?;
        newer.expect_plans()?;
        Logs::check(&newer)?;
        let newer = Arc::new(newer);
        Logs::expect_fit(&newer, &self.daemon.streams)?;
        self.apply(newer, &previous)?;
        self.daemon.credentials.replace(credentials);
        Ok(())
    }

    /// Reopens the hold with the disks that are currently mounted.
    pub(super) fn follow_mounts(&mut self) {
        let config = Arc::clone(&self.daemon.now().chosen);
        if let Err(error) = self.apply(Arc::clone(&config), &config) {
            self.daemon
                .notes()
                .say(&format!("the data directories could not be opened again: {}", error.message));
        }
    }

    /// Applies a configuration. If that fails after the hold was closed, rolls back to `previous`. If the rollback
    /// fails too, stops the server.
    fn apply(&mut self, config: Arc<Chosen>, previous: &Arc<Chosen>) -> Outcome<()> {
        let result = self.try_apply(config);
        if result.is_err()
            && self.of_worker.is_none()
            && let Err(error) = self.try_apply(Arc::clone(previous))
        {
            self.daemon.notes().fail(&error);
            self.daemon.stop();
        }
        result
    }

    fn try_apply(&mut self, config: Arc<Chosen>) -> Outcome<()> {
        let previous = self.daemon.now();
        let options = config.settings.hold_options()?;
        let jobs = JobState::all(&config, previous.engines.address)?;
        let unmounted = away_dirs(&options);
        let has_same_disks =
            unmounted.iter().map(|entry| &entry.dir).eq(previous.worker.away.iter().map(|entry| &entry.dir));
        let keeps_worker =
            self.of_worker.is_some() && has_same_disks && Worker::suits(&previous.chosen, &config);
        let worker = if keeps_worker {
            Arc::clone(&previous.worker)
        } else {
            self.close_worker();
            Arc::new(Worker::open(&config, unmounted, &self.runtime)?)
        };
        let buckets = self.front.open(&config, &worker, Some(&previous.engines), &self.runtime);
        if buckets.is_err() && !keeps_worker {
            worker.hold.close();
        }
        let buckets = buckets?;
        // Limits that were set through the HTTP API stay in effect until the config file changes them.
        if keeps_worker && options.limits != previous.chosen.settings.source_options().limits {
            worker.hold.set_limits(options.limits)?;
        }
        named::configure(&self.daemon.streams, &config, self.front.copies(&buckets));
        let logs = Logs::open(&config, &self.daemon.streams, &previous.logs);
        let s3 = self.front.serve(buckets, logs.served.as_ref(), Some(&previous.engines));
        self.daemon.replace(Now { chosen: config, worker, engines: s3, logs });
        self.run_beside(jobs)
    }

    /// Starts or updates the components that need the `ServerState`: the Unix sockets for local commands, and the jobs.
    fn run_beside(&mut self, mut jobs: Vec<JobState>) -> Outcome<()> {
        let current = self.daemon.now();
        let runtime = self.runtime.clone();
        let Now { chosen: config, worker, .. } = &*current;
        let health = &self.daemon.health;
        let _inside = runtime.enter();
        if self.of_worker.is_none() {
            let (running, until) = watch::channel(());
            let listener = Operations::listen(&worker.first_dir)?;
            runtime.spawn(Operations::serve(listener, Arc::clone(&self.daemon), until));
            let mut tasks = Vec::new();
            if let (Some(peers), Some(board)) = (&worker.neighbours, &worker.fleet) {
                tasks.push(Task::start(
                    &runtime,
                    Arc::clone(peers).follow(board.clone(), health.fleet.clone()),
                ));
            }
            tasks.push(Task::start(&runtime, self.http.follow(&worker.hold)));
            self.of_worker = Some(WorkerTasks { _running: running, _tasks: tasks });
        }
        if self.shells.as_ref().map(|socket| &socket.log_dir) != config.arguments.log.as_ref() {
            self.shells = config.arguments.log.clone().and_then(|log_dir| {
                let (running, until) = watch::channel(());
                let listener = listen_to_shells(&log_dir, &self.daemon.notes())?;
                runtime.spawn(self.http.clone().serve_shells(listener, until));
                Some(LogSocket { log_dir, _running: running })
            });
        }
        // No job runs while a disk is unmounted, because it would download that disk's chunks again.
        if !worker.away.is_empty() {
            jobs.clear();
        }
        let obsolete =
            self.jobs.extract_if(.., |job| !jobs.iter().any(|state| state.is_like(&job.state))).collect();
        Job::end(obsolete, JOBS_END_MAX);
        jobs.retain(|state| !self.jobs.iter().any(|job| state.is_like(&job.state)));
        for state in jobs {
            self.jobs.push(Job::start(state, worker, health, &config.settings, &runtime)?);
        }
        self.daemon.set_jobs(self.jobs.iter().map(|job| Arc::clone(&job.state)).collect());
        Ok(())
    }

    fn close_worker(&mut self) {
        let worker = Arc::clone(&self.daemon.now().worker);
        if self.of_worker.take().is_some() {
            Operations::forget(&worker.first_dir);
        }
        Job::end(std::mem::take(&mut self.jobs), JOBS_END_MAX);
        worker.hold.close();
    }

    /// Shuts down. The logs are closed first, because that makes their last records durable.
    pub(super) fn close(&mut self) {
        self.shells = None;
        self.daemon.streams.close();
        self.close_worker();
    }
}

/// Returns the scratch space for the files of snapshots, and the catalog's directory. If the disk is not writable, both
/// are kept in memory only.
fn room_for_tables(data_dir: &Path, budget: &Budget) -> (Scratch, Option<Disk>) {
    let dir = data_dir.join(TABLES_DIR);
    let scratch =
        Disk::open(&dir.join(SCRATCH_DIR)).and_then(|disk| Scratch::on_disk(disk, budget.unsealed_bytes));
    let scratch = scratch.unwrap_or_else(|error| {
        tracing::warn!(%error, "the files of snapshots are kept in memory alone");
        Scratch::in_memory(budget.unsealed_bytes)
    });
    (scratch.within(&budget.tables), Disk::open_existing(&dir).ok())
}
