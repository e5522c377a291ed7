//! `Supervisor`: starts the server's components, and on a reload replaces only those whose configuration has changed.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use api::chunk_operations::client::SOCKET;
use budget::Budget;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::header_file::HeaderWatcher;
use cli::terminal::notes::Notes;
use data_manager::away_dirs;
use host::{Clock, Disk, locked};
use sealer::Scratch;
use streams::{Catalog, IfClaimed, Streams, Task};
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::alerts::Receivers;
use crate::chunks::jobs::{Job, JobState};
use crate::chunks::worker::Worker;
use crate::config::location;
use crate::config::single_logs::SingleLogs;
use crate::config::{HOLD_DIR, ServerConfig, command_line};
use crate::control_socket::ControlSocket;
use crate::http::HttpApi;
use crate::listeners::{Credentials, Sockets, listen_log_socket};
use crate::proxy::endpoints::advertised_endpoints;
use crate::s3::{NamespaceProxy, S3Service};
use crate::state::{Reloadable, ServerState};

/// The catalog's directory, inside the first data directory. It has the dataset names and the files of snapshots.
pub(crate) const TABLES_DIR: &str = ".tables";
const SCRATCH_DIR: &str = "scratch";

/// How long the server waits for its jobs (commands that run inside it) to stop, before it continues without them.
const JOB_STOP_TIMEOUT: Duration = Duration::from_millis(700);

/// Owns the server's components. Its methods block, so they must not be called from an async task.
#[derive(Debug)]
pub(crate) struct Supervisor {
    pub(crate) server: Arc<ServerState>,
    pub(crate) http: HttpApi,
    pub(crate) namespace_proxy: Arc<NamespaceProxy>,
    s3_service: S3Service,
    runtime: Handle,
    jobs: Vec<Job>,
    /// The background tasks that use the data manager. `None` while it is closed.
    worker_tasks: Option<WorkerTasks>,
    header_watcher: Option<HeaderWatcher>,
    log_socket: Option<LogSocket>,
}

/// The background tasks that run while the data manager is open. Dropping this stops them.
#[derive(Debug)]
struct WorkerTasks {
    /// Dropping this sender closes the Unix socket on which CLI commands request operations on the hold, and cancels
    /// those operations.
    _running: watch::Sender<()>,
    _tasks: Vec<Task>,
}

/// The Unix socket through which local commands write to the log of `--log`.
#[derive(Debug)]
struct LogSocket {
    log_dir: PathBuf,
    /// Dropping this sender closes the Unix socket through which local commands write to the log.
    _running: watch::Sender<()>,
}

impl Supervisor {
    /// Starts the server. A standby that takes over passes its listening sockets, and how it has won the namespace.
    /// Otherwise new sockets are opened.
    pub(crate) fn start(
        config: Arc<ServerConfig>,
        promoted: Option<(Sockets, IfClaimed)>,
        runtime: &Handle,
    ) -> CommandResult<(Supervisor, Sockets)> {
        let credentials = Credentials::read(&config.auth)?;
        // Create the data directory first, with private permissions. If opening the data manager created it as a parent
        // directory, other users could access it. A failure here is reported later, when the streams open the
        // directory.
        if let Some(location) = &config.location {
            drop(Disk::open(&location.dir));
        }
        let worker = Worker::open(&config, away_dirs(&config.settings.manager_options()?), runtime);
        let worker = Arc::new(worker.map_err(|failure| with_streams_dir(failure, &config))?);
        let manager = worker.manager.clone();
        Supervisor::start_with(config, credentials, promoted, worker, runtime)
            .inspect_err(|_| manager.close())
    }

    fn start_with(
        config: Arc<ServerConfig>,
        credentials: Credentials,
        promoted: Option<(Sockets, IfClaimed)>,
        worker: Arc<Worker>,
        runtime: &Handle,
    ) -> CommandResult<(Supervisor, Sockets)> {
        // Bind the ports after opening the data manager: if another server is running, the data manager's lock gives a
        // clearer error than "address in use".
        let (sockets, after_failover) = match promoted {
            Some((sockets, if_claimed)) => (sockets, Some(if_claimed)),
            None => (Sockets::open(&config, &credentials, &Notes::new(&config.settings))?, None),
        };

        SingleLogs::check(&config)?;
        let s3_address = if config.buckets.is_empty() { None } else { sockets.s3_address() };
        let jobs = JobState::from_config(&config, s3_address)?;

        let budget = config.budget(&Notes::new(&config.settings));
        let (scratch, catalog_dir) = open_table_storage(&worker.first_dir, &budget);
        let streams = Streams::new(runtime, &scratch, &budget, &Clock::system());
        if let Some(location) = &config.location {
            location.open_streams(
                &config,
                advertised_endpoints(&config, &sockets),
                after_failover,
                &streams,
            )?;
        }

        let catalog = Catalog::new(&streams, catalog_dir, location::STREAMS_BUCKET, config.stale_max);
        let s3_server = credentials.http_server(&budget);
        let s3_service = S3Service::new(
            &streams,
            &catalog,
            &credentials,
            &s3_server,
            sockets.s3_address(),
            &config,
            &budget,
        );

        let buckets = s3_service.open_buckets(&config, &worker, None, runtime)?;
        location::configure_streams(&streams, &config, s3_service.table_copies(&buckets, runtime));
        let logs = SingleLogs::open(&config, &streams, &SingleLogs::default());
        let s3 = s3_service.build_state(buckets, logs.served.as_ref(), None);
        let proxy = Arc::new(NamespaceProxy::new(&streams, &catalog, &s3_service.rest, &config));

        let current = Reloadable { config, worker, s3, logs };
        let server = ServerState::new(streams, catalog, credentials, s3_server, budget, current);
        let http = HttpApi::new(&server, &s3_service.rest);
        let mut supervisor = Supervisor {
            server,
            http,
            namespace_proxy: proxy,
            s3_service,
            runtime: runtime.clone(),
            jobs: Vec::new(),
            worker_tasks: None,
            header_watcher: None,
            log_socket: None,
        };

        supervisor.start_background_tasks(jobs)?;
        Ok((supervisor, sockets))
    }

    /// Reloads the config file, the plan files that define tables, and the credentials. If any of them is invalid,
    /// nothing changes.
    pub(crate) fn reload(&mut self) {
        let applied = self.try_reload();
        self.server.notes().note(&match &applied {
            Ok(()) => "reloaded the configuration, plans, keys, tokens and certificate".to_owned(),
            Err(error) => {
                format!(
                    "reload failed; the configuration, plans, keys, tokens and certificate are unchanged: {}",
                    error.message
                )
            }
        });
        *locked(&self.server.reload_error) = applied.err().map(|error| error.message);
    }

    fn try_reload(&mut self) -> CommandResult<()> {
        let previous = Arc::clone(&self.server.current().config);
        let newer = command_line::read()?;
        previous.ensure_reloadable(&newer)?;
        let credentials = Credentials::read(&newer.auth)?;
        newer.ensure_plans_valid()?;
        SingleLogs::check(&newer)?;
        let newer = Arc::new(newer);
        SingleLogs::ensure_plans_compatible(&newer, &self.server.streams)?;
        let receivers = self.receivers_for(&newer)?;
        self.apply(newer, &previous)?;
        self.server.credentials.replace(credentials);
        self.server.apply_alert_rules(receivers.as_ref(), &self.runtime);
        Ok(())
    }

    /// Starts the alert rules. Their links need the address of the HTTP port.
    pub(crate) fn start_alerts(&self) -> CommandResult<()> {
        let receivers = self.receivers_for(&self.server.current().config)?;
        self.server.apply_alert_rules(receivers.as_ref(), &self.runtime);
        Ok(())
    }

    /// Returns `None` without rules, because loading the certificate authorities takes a while.
    fn receivers_for(&self, config: &ServerConfig) -> CommandResult<Option<Receivers>> {
        if config.alert_rules().is_empty() {
            return Ok(None);
        }
        let address = self.server.addresses.get().and_then(|ports| ports.http);
        Receivers::new(config, address.map(|address| config.page_url(address))).map(Some)
    }

    /// Reopens the data manager with the disks that are currently mounted.
    pub(crate) fn apply_mount_changes(&mut self) {
        let config = Arc::clone(&self.server.current().config);
        if let Err(error) = self.apply(Arc::clone(&config), &config) {
            self.server.notes().note(&format!("cannot reopen the data directories: {}", error.message));
        }
    }

    /// Applies a configuration. If that fails after the data manager was closed for the change, rolls back to
    /// `previous`. If the rollback fails too, stops the server.
    fn apply(&mut self, config: Arc<ServerConfig>, previous: &Arc<ServerConfig>) -> CommandResult<()> {
        let result = self.try_apply(config);
        if result.is_err()
            && self.worker_tasks.is_none()
            && let Err(error) = self.try_apply(Arc::clone(previous))
        {
            self.server.notes().print_error(&error);
            self.server.stop();
        }
        result
    }

    fn try_apply(&mut self, config: Arc<ServerConfig>) -> CommandResult<()> {
        let previous = self.server.current();
        let options = config.settings.manager_options()?;
        let jobs = JobState::from_config(&config, previous.s3.address)?;
        let unmounted = away_dirs(&options);
        let has_same_disks = unmounted.iter().map(|entry| &entry.dir).eq(previous
            .worker
            .unmounted
            .iter()
            .map(|entry| &entry.dir));

        // Only a reload has just read the header file. Otherwise the data manager has newer headers than `config`.
        let is_reload = !Arc::ptr_eq(&config, &previous.config);
        let headers = if is_reload { options.headers } else { previous.worker.manager.headers() };

        let keeps_worker =
            self.worker_tasks.is_some() && has_same_disks && Worker::is_reusable(&previous.config, &config);
        let worker = if keeps_worker {
            Arc::clone(&previous.worker)
        } else {
            self.close_worker();
            Arc::new(Worker::open(&config, unmounted, &self.runtime)?)
        };

        let buckets = self.s3_service.open_buckets(&config, &worker, Some(&previous.s3), &self.runtime);
        if buckets.is_err() && !keeps_worker {
            worker.manager.close();
        }
        let buckets = buckets?;

        // Download limits that were set through the HTTP API stay in effect until the config file changes them.
        if keeps_worker && options.limits != previous.config.settings.source_options().limits {
            worker.manager.set_limits(options.limits)?;
        }

        // The old watcher stops first, because it may read another file.
        self.header_watcher = None;
        worker.manager.set_headers(headers);

        location::configure_streams(
            &self.server.streams,
            &config,
            self.s3_service.table_copies(&buckets, &self.runtime),
        );

        let logs = SingleLogs::open(&config, &self.server.streams, &previous.logs);
        let s3 = self.s3_service.build_state(buckets, logs.served.as_ref(), Some(&previous.s3));
        self.server.set_current(Reloadable { config, worker, s3, logs });
        self.start_background_tasks(jobs)
    }

    /// Starts or updates the components that need the `ServerState`: the Unix sockets for local commands, and the
    /// background jobs (`[[seal]]` and `[[apply]]` in the config file).
    fn start_background_tasks(&mut self, mut jobs: Vec<JobState>) -> CommandResult<()> {
        let current = self.server.current();
        let runtime = self.runtime.clone();
        let Reloadable { config, worker, .. } = &*current;
        let health = &self.server.health;
        let _inside = runtime.enter();

        if self.worker_tasks.is_none() {
            let (running, until) = watch::channel(());
            let mut warning = None;
            match ControlSocket::listen(&worker.first_dir) {
                Ok(listener) => {
                    runtime.spawn(ControlSocket::serve(listener, Arc::clone(&self.server), until));
                }
                Err(error) => {
                    let message = format!(
                        "commands for local chunks cannot reach this server, because it cannot create the socket {}: {error}",
                        worker.first_dir.join(SOCKET).display()
                    );
                    tracing::warn!("{message}");
                    warning = Some(message);
                }
            }
            *locked(&self.server.control_socket_warning) = warning;
            let mut tasks = Vec::new();
            if let (Some(peers), Some(fleet_store)) = (&worker.peers, &worker.fleet) {
                tasks.push(Task::spawn(
                    &runtime,
                    Arc::clone(peers).track_placements(fleet_store.clone(), health.fleet.clone()),
                ));
            }
            tasks.push(Task::spawn(&runtime, self.http.publish_manager_events(&worker.manager)));
            self.worker_tasks = Some(WorkerTasks { _running: running, _tasks: tasks });
        }

        let manager = worker.manager.clone();
        self.header_watcher =
            HeaderWatcher::start(config.settings.header_file(), move |headers| manager.set_headers(headers))?;

        if self.log_socket.as_ref().map(|socket| &socket.log_dir) != config.log.as_ref() {
            self.log_socket = config.log.clone().and_then(|log_dir| {
                let (running, until) = watch::channel(());
                let listener = listen_log_socket(&log_dir, &self.server.notes())?;
                runtime.spawn(self.http.clone().serve_unix_socket(listener, until));
                Some(LogSocket { log_dir, _running: running })
            });
        }

        // Run no `[[seal]]` or `[[apply]]` job while a disk of the data manager is unmounted, because a job would
        // download that disk's chunks again.
        if !worker.unmounted.is_empty() {
            jobs.clear();
        }
        let obsolete =
            self.jobs.extract_if(.., |job| !jobs.iter().any(|state| state.is_same_job(&job.state))).collect();
        Job::stop_all(obsolete, JOB_STOP_TIMEOUT);
        jobs.retain(|state| !self.jobs.iter().any(|job| state.is_same_job(&job.state)));
        for state in jobs {
            self.jobs.push(Job::start(state, worker, health, &config.settings, &runtime)?);
        }
        self.server.set_jobs(self.jobs.iter().map(|job| Arc::clone(&job.state)).collect());
        Ok(())
    }

    fn close_worker(&mut self) {
        let worker = Arc::clone(&self.server.current().worker);
        if self.worker_tasks.take().is_some() {
            ControlSocket::remove(&worker.first_dir);
        }
        Job::stop_all(std::mem::take(&mut self.jobs), JOB_STOP_TIMEOUT);
        worker.manager.close();
    }

    /// Shuts the server down. The write-ahead logs are closed first, because closing makes their last records durable.
    pub(crate) fn close(&mut self) {
        self.log_socket = None;
        self.server.streams.close();
        self.close_worker();
    }
}

/// Restates a lock conflict on `DIR/manager` in terms of `DIR`, which is the path that the user gave. Another `--data-dir`
/// would not help, because `DIR` is locked too.
fn with_streams_dir(failure: CommandError, config: &ServerConfig) -> CommandError {
    let Some(location) = &config.location else { return failure };
    if failure.exit != Exit::Locked || config.settings.data_dirs() != [location.dir.join(HOLD_DIR)] {
        return failure;
    }
    CommandError::new(Exit::Locked, failure.message.replace(&format!("/{HOLD_DIR} is "), " is ")).hint(format!(
        "only one server can use {}: stop the other process, or run `loghold serve OTHER_DIR` on other ports",
        location.dir.display()
    ))
}

/// Returns the scratch space for the files of table snapshots, and the catalog's directory. If `data_dir` is not
/// writable, those files and the catalog's state are kept in memory only.
fn open_table_storage(data_dir: &Path, budget: &Budget) -> (Scratch, Option<Disk>) {
    let dir = data_dir.join(TABLES_DIR);
    let scratch =
        Disk::open(&dir.join(SCRATCH_DIR)).and_then(|disk| Scratch::on_disk(disk, budget.unsealed_bytes));
    let scratch = scratch.unwrap_or_else(|error| {
        tracing::warn!(%error, "snapshot files are kept in memory only");
        Scratch::in_memory(budget.unsealed_bytes)
    });
    (scratch.within(&budget.tables), Disk::open_existing(&dir).ok())
}
