//! `Supervisor`: starts the parts of the daemon, and replaces those whose settings have changed. All others go on
//! without noticing.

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

/// A directory in the first data directory, for the names of datasets. The files of snapshots are below it.
pub(super) const TABLES_DIR: &str = ".tables";
const SCRATCH_DIR: &str = "scratch";

/// How long jobs may take to end before the daemon goes on without them.
const JOBS_END_MAX: Duration = Duration::from_millis(700);

/// Its methods block the thread, and must not be called within a task.
#[derive(Debug)]
pub(super) struct Supervisor {
    pub(super) daemon: Arc<Daemon>,
    pub(super) http: Http,
    pub(super) others: Arc<Others>,
    front: Front,
    runtime: Handle,
    jobs: Vec<Job>,
    /// What serves the present hold. Dropping the sender ends the operations of other commands.
    of_worker: Option<(watch::Sender<()>, Vec<Task>)>,
    /// The log that shells can reach. Dropping the sender closes their socket.
    shells: Option<(PathBuf, watch::Sender<()>)>,
}

impl Supervisor {
    /// `sockets` are those of a standby. Without them it opens its own.
    pub(super) fn start(
        chosen: Arc<Chosen>,
        sockets: Option<Sockets>,
        runtime: &Handle,
    ) -> Outcome<(Supervisor, Sockets)> {
        let credentials = Credentials::read(&chosen.arguments)?;
        // Otherwise it would be made as the parent of the hold, which others may enter. The streams report a failure.
        chosen.location.iter().for_each(|own| drop(Disk::open(&own.dir)));
        let worker = Arc::new(Worker::open(&chosen, away_dirs(&chosen.settings.hold_options()?), runtime)?);
        let hold = worker.hold.clone();
        Supervisor::start_with(chosen, (credentials, sockets), worker, runtime).inspect_err(|_| hold.close())
    }

    fn start_with(
        chosen: Arc<Chosen>,
        (credentials, sockets): (Credentials, Option<Sockets>),
        worker: Arc<Worker>,
        runtime: &Handle,
    ) -> Outcome<(Supervisor, Sockets)> {
        // Opened after the hold. If another process has the hold, that is the more useful error.
        let sockets = sockets.map_or_else(
            || Sockets::open(&chosen.arguments, &credentials, &Notes::new(&chosen.settings)),
            Ok,
        )?;
        Logs::check(&chosen)?;
        let wanted =
            JobState::all(&chosen, sockets.of_engines().filter(|_| !chosen.arguments.bucket.is_empty()))?;
        let budget = chosen.budget(&Notes::new(&chosen.settings));
        let (scratch, catalog_dir) = room_for_tables(&worker.first_dir, &budget);
        let streams = Streams::new(runtime, &scratch, &budget, &Clock::system());
        chosen
            .location
            .iter()
            .try_for_each(|own| own.enter(&chosen, door_of(&chosen, &sockets), &streams))?;
        let catalog = Catalog::new(&streams, catalog_dir, named::BUCKET, chosen.arguments.stale_max);
        let server = credentials.server(&budget);
        let front = Front::new(
            (&streams, &catalog),
            (&credentials, &server),
            (sockets.of_engines(), &chosen),
            &budget.answers,
            runtime,
        );
        let buckets = front.open(&chosen, &worker, None)?;
        named::configure(&streams, &chosen, front.copies(&buckets));
        let logs = Logs::open(&chosen, &streams, &Logs::default());
        let engines = front.serve(buckets, logs.served.as_ref(), None);
        let others = Arc::new(Others::new((&streams, &catalog), &front.rest, &chosen));
        let now = Now { chosen, worker, engines, logs };
        let daemon = Daemon::new(streams, catalog, (credentials, server), budget, now);
        let http = Http::new(&daemon, &front.rest);
        let mut supervisor = Supervisor {
            daemon,
            http,
            others,
            front,
            runtime: runtime.clone(),
            jobs: Vec::new(),
            of_worker: None,
            shells: None,
        };
        supervisor.run_beside(wanted)?;
        Ok((supervisor, sockets))
    }

    /// Reads the files of settings, plans and credentials again. If one of them is wrong, nothing changes.
    pub(super) fn reload(&mut self) {
        let before = Arc::clone(&self.daemon.now().chosen);
        let applied = Chosen::read().and_then(|newer| {
            before.expect_same_door(&newer)?;
            let credentials = Credentials::read(&newer.arguments)?;
            newer.expect_plans()?;
            Logs::check(&newer)?;
            let newer = Arc::new(newer);
            Logs::expect_fit(&newer, &self.daemon.streams)?;
            self.apply(newer, &before)?;
            self.daemon.credentials.replace(credentials);
            Ok(())
        });
        self.daemon.notes().say(&match &applied {
            Ok(()) => "settings, plans, keys, token and certificate were read again".to_owned(),
            Err(failure) => {
                format!("settings, plans, keys, token and certificate stay as they were: {}", failure.message)
            }
        });
        *locked(&self.daemon.refused) = applied.err().map(|failure| failure.message);
    }

    /// Opens the hold again, with the disks that are mounted now.
    pub(super) fn follow_mounts(&mut self) {
        let chosen = Arc::clone(&self.daemon.now().chosen);
        if let Err(failure) = self.apply(Arc::clone(&chosen), &chosen) {
            self.daemon
                .notes()
                .say(&format!("the data directories could not be opened again: {}", failure.message));
        }
    }

    /// Applies settings. If that fails after the hold was closed, it is opened again as it was.
    fn apply(&mut self, chosen: Arc<Chosen>, before: &Arc<Chosen>) -> Outcome<()> {
        self.try_apply(chosen).inspect_err(|_| {
            if self.of_worker.is_none()
                && let Err(failure) = self.try_apply(Arc::clone(before))
            {
                self.daemon.notes().fail(&failure);
                self.daemon.stop();
            }
        })
    }

    fn try_apply(&mut self, chosen: Arc<Chosen>) -> Outcome<()> {
        let (before, options) = (self.daemon.now(), chosen.settings.hold_options()?);
        let (wanted, away) = (JobState::all(&chosen, before.engines.address)?, away_dirs(&options));
        let has_same_disks =
            away.iter().map(|one| &one.dir).eq(before.worker.away.iter().map(|one| &one.dir));
        let is_kept = self.of_worker.is_some() && has_same_disks && Worker::suits(&before.chosen, &chosen);
        let worker = if is_kept {
            Arc::clone(&before.worker)
        } else {
            self.close_worker();
            Arc::new(Worker::open(&chosen, away, &self.runtime)?)
        };
        let buckets = self.front.open(&chosen, &worker, Some(&before.engines));
        let buckets = buckets.inspect_err(|_| {
            if !is_kept {
                worker.hold.close();
            }
        })?;
        // Limits that were changed over HTTP stay until the file changes them.
        if is_kept && options.limits != before.chosen.settings.source_options().limits {
            worker.hold.set_limits(options.limits)?;
        }
        named::configure(&self.daemon.streams, &chosen, self.front.copies(&buckets));
        let logs = Logs::open(&chosen, &self.daemon.streams, &before.logs);
        let engines = self.front.serve(buckets, logs.served.as_ref(), Some(&before.engines));
        self.daemon.replace(Now { chosen, worker, engines, logs });
        self.run_beside(wanted)
    }

    /// Starts what needs the daemon itself: the sockets for other commands, and the jobs.
    fn run_beside(&mut self, mut wanted: Vec<JobState>) -> Outcome<()> {
        let (now, runtime) = (self.daemon.now(), self.runtime.clone());
        let (Now { chosen, worker, .. }, health) = (&*now, &self.daemon.health);
        let _inside = runtime.enter();
        if self.of_worker.is_none() {
            let ((running, until), listener) = (watch::channel(()), Operations::listen(&worker.first_dir)?);
            runtime.spawn(Operations::serve(listener, Arc::clone(&self.daemon), until));
            let peers = worker.neighbours.clone().zip(worker.fleet.clone());
            let peers = peers.map(|(neighbours, board)| {
                Task::start(&runtime, neighbours.follow(board, health.fleet.clone()))
            });
            let events = Task::start(&runtime, self.http.follow(&worker.hold));
            self.of_worker = Some((running, peers.into_iter().chain([events]).collect()));
        }
        if self.shells.as_ref().map(|(dir, _)| dir) != chosen.arguments.log.as_ref() {
            self.shells = chosen.arguments.log.clone().and_then(|dir| {
                let ((running, until), listener) =
                    (watch::channel(()), listen_to_shells(&dir, &self.daemon.notes())?);
                runtime.spawn(self.http.clone().serve_shells(listener, until));
                Some((dir, running))
            });
        }
        // Chunks on a missing disk must not be fetched again.
        wanted.retain(|_| worker.away.is_empty());
        let unwanted =
            self.jobs.extract_if(.., |job| !wanted.iter().any(|state| state.is_like(&job.state))).collect();
        Job::end(unwanted, JOBS_END_MAX);
        wanted.retain(|state| !self.jobs.iter().any(|job| state.is_like(&job.state)));
        for state in wanted {
            self.jobs.push(Job::start(state, (worker, health), &chosen.settings, &runtime)?);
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

    /// Closes the logs first, because that makes their last records durable.
    pub(super) fn close(&mut self) {
        self.shells = None;
        self.daemon.streams.close();
        self.close_worker();
    }
}

/// Returns the room for the files of snapshots, and the directory for the names of datasets. If the disk cannot
/// be written, both are in memory alone.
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
