//! Background jobs inside `serve`: followers, which download a store's new chunks into the data manager, and the fleet
//! worker, which downloads the chunks assigned to this server. A job that exits is restarted with exponential backoff.

use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use api::chunk_operations::operation::OperationContext;
use api::health::Health;
use api::health::condition::HealthCondition;
use chunk_worker::Lag;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::runtime::spawn_detached;
use cli::process::secrets::redact_urls;
use cli::process::stop_signal::Cancellation;
use cli::terminal::notes::Notes;
use cli::terminal::output::OutputWriter;
use host::{Clock, locked};
use quantity::show_duration;
use schemars::JsonSchema;
use serde::Serialize;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::chunks::worker::Worker;
use crate::config::jobs::JobConfig;
use crate::config::{ServerConfig, Settings};

/// The initial and maximum backoff before a failed job restarts. The backoff doubles with each failure, and resets
/// after a run that lasts longer than the maximum.
const BACKOFF_MIN: Duration = Duration::from_secs(5);
const BACKOFF_MAX: Duration = Duration::from_mins(5);

/// A restarted job is reported as failing until it has run this long. Otherwise every retry would clear the job's
/// health condition.
const HEALTHY_AFTER: Duration = Duration::from_secs(5);

/// The timeout after which a store counts as unresponsive. A follower (a job that downloads the store's new chunks)
/// polls it at least every five seconds.
const STORE_TIMEOUT: Duration = Duration::from_secs(12);

/// The timeout after which a job that follows a store counts as stuck, if it lacks chunks and downloads nothing.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// A command that runs inside `serve`. Its fields are stable.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct JobReport {
    /// Its name in a sentence, such as "the sealer of weather".
    pub(crate) name: String,
    pub(crate) command: String,
    /// The exit code of the last run, while the command waits to be started again.
    pub(crate) failed_with: Option<u8>,
}

/// The URL of the store whose chunks a job downloads, and how far the job lags behind it.
pub(crate) type FollowerLag = (String, Lag);

/// A job's definition and progress.
#[derive(Debug)]
pub(crate) struct JobState {
    config: JobConfig,
    last_error: Mutex<Option<LastError>>,
    /// How far the job lags behind the store that it follows, if it is a follower.
    lag: watch::Sender<Option<Lag>>,
    progress: Mutex<FollowerProgress>,
}

/// The error with which a job's last run ended.
#[derive(Debug)]
struct LastError {
    error: CommandError,
    /// When the job was restarted, on the monotonic clock. `None` during the backoff.
    retried_at: Option<Duration>,
}

/// When a follower (a job that downloads a store's new chunks) last made progress, on the monotonic clock.
#[derive(Debug, Default)]
struct FollowerProgress {
    /// The lag behind its store that the job last published, and when the server first saw that value.
    reported: Option<(Option<Lag>, Duration)>,
    /// The job's download counters, and since when they have been unchanged. `None` if the job has all records of the
    /// store that it follows.
    stalled: Option<(DownloadCounters, Duration)>,
}

/// The counters that change while a job is catching up with the store that it follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct DownloadCounters {
    missing_records: u64,
    fetched_bytes: u64,
}

/// A running job.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) state: Arc<JobState>,
    /// Dropping this sender stops the job.
    running: watch::Sender<()>,
    /// Disconnects when the job's thread has finished.
    ended: Receiver<()>,
}

impl JobState {
    /// Returns the configured jobs. `address` is the S3 port, at which other fleet workers can read from this server.
    pub(crate) fn from_config(
        config: &ServerConfig,
        address: Option<SocketAddr>,
    ) -> CommandResult<Vec<JobState>> {
        let state = |config| JobState {
            config,
            last_error: Mutex::default(),
            lag: watch::Sender::default(),
            progress: Mutex::default(),
        };
        Ok(config.jobs(address)?.into_iter().map(state).collect())
    }

    pub(crate) fn is_same_job(&self, other: &JobState) -> bool {
        self.config.command_line == other.config.command_line
    }

    pub(crate) fn report(&self) -> JobReport {
        let failed_with = match &*locked(&self.last_error) {
            Some(LastError { error, retried_at: None }) => Some(error.exit as u8),
            _ => None,
        };
        JobReport { name: self.name(), command: redact_command_line(&self.config.command_line), failed_with }
    }

    fn name(&self) -> String {
        match self.config.followed_store() {
            Some(store) => format!("the follower of {}", redact_urls(store.as_str())),
            None => "the fleet worker".to_owned(),
        }
    }

    /// Returns how far this job lags behind the store that it follows, if any. The job publishes no new lag while the
    /// store hangs, so the age of the last value is added to the time since the store last responded.
    pub(crate) fn lag(&self) -> Option<FollowerLag> {
        let store = self.config.followed_store()?;
        let mut lag = (*self.lag.borrow())?;
        lag.since_last_response += self.report_age();
        Some((redact_urls(store.as_str()), lag))
    }

    fn report_age(&self) -> Duration {
        let lag = *self.lag.borrow();
        let now = Clock::system().monotonic();
        let reported = &mut locked(&self.progress).reported;
        reported.take_if(|(previous, _)| *previous != lag);
        now.saturating_sub(reported.get_or_insert((lag, now)).1)
    }

    /// Samples the download progress of a job that follows a store, to detect a stall. `fetched_bytes` is the total
    /// that the data manager has downloaded.
    pub(crate) fn sample_progress(&self, fetched_bytes: u64) {
        let missing_records = self.lag().map_or(0, |(_, lag)| lag.records);
        self.report_age();
        let counters = DownloadCounters { missing_records, fetched_bytes };
        let stalled = &mut locked(&self.progress).stalled;
        if missing_records == 0 {
            *stalled = None;
        } else if stalled.is_none_or(|(previous, _)| previous != counters) {
            *stalled = Some((counters, Clock::system().monotonic()));
        }
    }

    pub(crate) fn health_condition(&self) -> Option<HealthCondition> {
        if let Some(LastError { error, retried_at }) = &*locked(&self.last_error)
            && retried_at.is_none_or(|at| Clock::system().monotonic() < at + HEALTHY_AFTER)
        {
            let message =
                format!("no new chunks arrive, because {} has failed: {}", self.name(), error.message);
            return Some(HealthCondition::new(
                "job_failing",
                message,
                "Fix the cause. The server retries automatically.",
            ));
        }

        self.config.followed_store()?;
        let silent_for = self.lag().map_or_else(|| self.report_age(), |(_, lag)| lag.since_last_response);
        let stalled_for = locked(&self.progress)
            .stalled
            .map(|(_, since)| Clock::system().monotonic().saturating_sub(since));
        let reason = if silent_for > STORE_TIMEOUT {
            "its store does not respond"
        } else if stalled_for > Some(STALL_TIMEOUT) {
            "its downloads are stalled"
        } else {
            return None;
        };

        Some(HealthCondition::new(
            "follower_stuck",
            format!("{} receives no new chunks: {reason}", self.name()),
            "Check the store and the network. Until this is fixed, queries on this machine miss the newest \
             records.",
        ))
    }

    fn run(
        &self,
        worker: &Worker,
        health: &Health,
        settings: &Settings,
        until: &Cancellation,
        runtime: &Handle,
    ) {
        let name = self.config.command_line.split(' ').next().unwrap_or_default();
        let notes = Notes::for_job(name, settings);
        let clock = Clock::system();
        let mut last_backoff = None;

        loop {
            if let Some(last_error) = &mut *locked(&self.last_error) {
                last_error.retried_at = Some(clock.monotonic());
            }
            *locked(&self.progress) = FollowerProgress::default();
            self.lag.send_replace(None);
            let started_at = clock.monotonic();
            let mut out = OutputWriter::to_notes(&notes);
            let work = OperationContext {
                lag: self.lag.clone(),
                ..worker.operation_context(settings, health, notes.clone(), until.clone())
            };

            let result = self.config.run(&work, &mut out);
            let backoff = next_backoff(clock.monotonic().saturating_sub(started_at), last_backoff);
            worker.prune_pending_downloads();
            let error = match result {
                Ok(exit) => CommandError::new(exit, "it exited"),
                Err(error) => {
                    notes.print_error(&error);
                    error
                }
            };
            if matches!(error.exit, Exit::Interrupted | Exit::Terminated) {
                return;
            }

            notes.note(&format!(
                "`{name}` exited with status {}, and restarts in {}",
                error.exit as u8,
                show_duration(backoff)
            ));
            *locked(&self.last_error) = Some(LastError { error, retried_at: None });

            let mut until = until.clone();
            if runtime.block_on(async { timeout(backoff, until.cancelled()).await }).is_ok() {
                return;
            }
            last_backoff = Some(backoff);
        }
    }
}

impl Job {
    pub(crate) fn start(
        state: JobState,
        worker: &Arc<Worker>,
        health: &Health,
        server_settings: &Settings,
        runtime: &Handle,
    ) -> CommandResult<Job> {
        let (running, until) = watch::channel(());
        let (is_running, ended) = sync_channel(0);
        let settings = state.config.settings(server_settings);
        let state = Arc::new(state);
        let thread_state = Arc::clone(&state);
        let worker = Arc::clone(worker);
        let health = health.clone();
        let runtime = runtime.clone();
        spawn_detached("job", move || {
            thread_state.run(&worker, &health, &settings, &Cancellation::on_close([until]), &runtime);
            drop(is_running);
        })?;
        Ok(Job { state, running, ended })
    }

    /// Stops the jobs and waits for them, with a timeout, because a store can hang.
    pub(crate) fn stop_all(jobs: Vec<Job>, timeout: Duration) {
        let deadline = Clock::system().monotonic() + timeout;
        let stopping = jobs.into_iter().map(|Job { running, ended, .. }| {
            drop(running);
            ended
        });
        for ended in stopping.collect::<Vec<_>>() {
            let _ends_later = ended.recv_timeout(deadline.saturating_sub(Clock::system().monotonic()));
        }
    }
}

/// Removes the credentials from the URLs in a command line.
pub(crate) fn redact_command_line(command: &str) -> String {
    command.split(' ').map(redact_urls).collect::<Vec<_>>().join(" ")
}

/// Returns the backoff after a job has run for `run_time`.
fn next_backoff(run_time: Duration, last_backoff: Option<Duration>) -> Duration {
    match last_backoff {
        Some(last) if run_time <= BACKOFF_MAX => (last * 2).min(BACKOFF_MAX),
        _ => BACKOFF_MIN,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_that_has_run_for_long_is_soon_started_again() {
        let mut backoff = None;
        let mut backoffs = Vec::new();
        for _ in 0..8 {
            backoff = Some(next_backoff(Duration::ZERO, backoff));
            backoffs.extend(backoff.map(|backoff| backoff.as_secs()));
        }
        assert_eq!(backoffs, [5, 10, 20, 40, 80, 160, 300, 300]);
        assert_eq!(next_backoff(Duration::from_hours(1), backoff), BACKOFF_MIN);
    }
}
