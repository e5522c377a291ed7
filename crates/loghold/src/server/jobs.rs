//! Background jobs inside `serve`: followers of a store, and the fleet worker. A job that exits is restarted with
//! exponential backoff.

use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::{Clock, locked};
use quantity::show_duration;
use schemars::JsonSchema;
use serde::Serialize;
use service::Lag;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::args::GlobalArguments;
use crate::args::apply::ApplyArguments;
use crate::args::fleet::JoinArguments;
use crate::args::settings::Settings;
use crate::health::Health;
use crate::health::trouble::Trouble;
use crate::operations::operation::Work;
use crate::operations::{apply, join};
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::runtime::start_thread;
use crate::process::secrets::without_secrets;
use crate::process::stop_signal::Until;
use crate::server::chosen::Chosen;
use crate::server::worker::Worker;
use crate::terminal::notes::Notes;
use crate::terminal::output::Stream;

/// The initial and maximum backoff before a failed job restarts. The backoff doubles with each failure, and resets
/// after a run that lasts longer than the maximum.
const PAUSE: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_mins(5);

/// A restarted job is reported as failing until it has run this long. Otherwise every retry would clear the alert.
const PROVEN_AFTER: Duration = Duration::from_secs(5);

/// The timeout after which a follower's store counts as unresponsive. A follower polls it at least every five seconds.
const SILENCE_MAX: Duration = Duration::from_secs(12);

/// The timeout after which a follower that lacks chunks and downloads nothing counts as stuck.
const STILL_MAX: Duration = Duration::from_secs(30);

/// A command that runs inside `serve`. Its fields are stable.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct JobReport {
    /// Its name in a sentence, such as "the sealer of weather".
    pub(super) name: String,
    pub(super) command: String,
    /// The exit code of the last run, while the command waits to be started again.
    pub(super) failed_with: Option<u8>,
}

/// The URL of a follower's store, and how far behind the follower is.
pub(super) type FollowerLag = (String, Lag);

/// The command that a job runs.
#[derive(Debug)]
enum Duty {
    Follow(ApplyArguments),
    Join(JoinArguments),
}

/// A job's definition and progress.
#[derive(Debug)]
pub(super) struct JobState {
    /// The equivalent command line. It identifies the job across reloads.
    shown: String,
    duty: Duty,
    global: GlobalArguments,
    last_error: Mutex<Option<LastError>>,
    /// How far behind a follower is.
    lag: watch::Sender<Option<Lag>>,
    moves: Mutex<Moves>,
}

/// The error with which a job's last run ended.
#[derive(Debug)]
struct LastError {
    error: Failure,
    /// When the job was restarted, on the monotonic clock. `None` during the backoff.
    retried_at: Option<Duration>,
}

/// When a follower last made progress, on the monotonic clock.
#[derive(Debug, Default)]
struct Moves {
    /// The follower's last lag report, and when it was first seen.
    reported: Option<(Option<Lag>, Duration)>,
    /// The download counters, and since when they have been unchanged. `None` if no records are missing.
    still: Option<(DownloadCounters, Duration)>,
}

/// The counters that change while a follower is catching up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct DownloadCounters {
    missing_records: u64,
    fetched_bytes: u64,
}

/// A running job.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) state: Arc<JobState>,
    /// Dropping this sender stops the job.
    running: watch::Sender<()>,
    /// Disconnects when the job's thread has finished.
    ended: Receiver<()>,
}

impl JobState {
    /// Returns the configured jobs. `address` is the S3 port, at which other fleet workers can read from this server.
    pub(super) fn all(config: &Chosen, address: Option<SocketAddr>) -> Outcome<Vec<JobState>> {
        let state = |command_line, command, global| JobState {
            shown: command_line,
            duty: command,
            global,
            last_error: Mutex::default(),
            lag: watch::Sender::default(),
            moves: Mutex::default(),
        };
        let followers = config.config.followers.iter().cloned();
        let mut jobs: Vec<_> =
            followers.map(|job| state(job.shown, Duty::Follow(job.arguments), job.global)).collect();
        if let Some(fleet) = &config.arguments.fleet {
            let mut arguments = JoinArguments::of_environment(fleet.clone()).map_err(Failure::usage)?;
            let mut command_line = format!("fleet join --fleet {fleet}");
            // Other workers cannot connect to an unspecified address, such as 0.0.0.0.
            if let Some(address) = address
                && !address.ip().is_unspecified()
                && arguments.address.is_none()
            {
                let url = format!("{}://{address}", config.scheme());
                arguments.address = url.parse().ok();
                command_line = format!("{command_line} --address {url}");
            }
            jobs.push(state(command_line, Duty::Join(arguments), GlobalArguments::default()));
        }
        Ok(jobs)
    }

    pub(super) fn is_like(&self, other: &JobState) -> bool {
        self.shown == other.shown
    }

    pub(super) fn report(&self) -> JobReport {
        let failed_with = match &*locked(&self.last_error) {
            Some(LastError { error, retried_at: None }) => Some(error.exit as u8),
            _ => None,
        };
        JobReport { name: self.name(), command: shown_without_secrets(&self.shown), failed_with }
    }

    fn name(&self) -> String {
        match &self.duty {
            Duty::Follow(arguments) => {
                format!("the follower of {}", without_secrets(arguments.from.as_str()))
            }
            Duty::Join(_) => "the worker of the fleet".to_owned(),
        }
    }

    /// Returns a follower's lag. A follower sends no report while its store hangs, so the age of the last report is
    /// added.
    pub(super) fn lag(&self) -> Option<FollowerLag> {
        let Duty::Follow(arguments) = &self.duty else { return None };
        let mut lag = (*self.lag.borrow())?;
        lag.answered_ago += self.unreported_for();
        Some((without_secrets(arguments.from.as_str()), lag))
    }

    fn unreported_for(&self) -> Duration {
        let lag = *self.lag.borrow();
        let now = Clock::system().monotonic();
        let reported = &mut locked(&self.moves).reported;
        reported.take_if(|(previous, _)| *previous != lag);
        now.saturating_sub(reported.get_or_insert((lag, now)).1)
    }

    /// Samples a follower's progress. `fetched_bytes` is the total that the hold (chunk cache) has downloaded.
    pub(super) fn look(&self, fetched_bytes: u64) {
        let missing_records = self.lag().map_or(0, |(_, lag)| lag.records);
        self.unreported_for();
        let counters = DownloadCounters { missing_records, fetched_bytes };
        let stalled = &mut locked(&self.moves).still;
        if missing_records == 0 {
            *stalled = None;
        } else if stalled.is_none_or(|(previous, _)| previous != counters) {
            *stalled = Some((counters, Clock::system().monotonic()));
        }
    }

    pub(super) fn trouble(&self) -> Option<Trouble> {
        if let Some(LastError { error, retried_at }) = &*locked(&self.last_error)
            && retried_at.is_none_or(|at| Clock::system().monotonic() < at + PROVEN_AFTER)
        {
            let message =
                format!("no new chunks arrive, because {} has failed: {}", self.name(), error.message);
            return Some(Trouble::new(
                "job_failing",
                message,
                "Remove the cause. The daemon tries again by itself.",
            ));
        }
        let Duty::Follow(_) = self.duty else { return None };
        let silent_for = self.lag().map_or_else(|| self.unreported_for(), |(_, lag)| lag.answered_ago);
        let stalled_for =
            locked(&self.moves).still.map(|(_, since)| Clock::system().monotonic().saturating_sub(since));
        let reason = if silent_for > SILENCE_MAX {
            "its store does not answer"
        } else if stalled_for > Some(STILL_MAX) {
            "its chunks do not arrive"
        } else {
            return None;
        };
        Some(Trouble::new(
            "follower_stuck",
            format!("{} gets no new chunks: {reason}", self.name()),
            "Check the store and the network. Until then, queries on this machine lack the newest records.",
        ))
    }

    fn run(&self, worker: &Worker, health: &Health, settings: &Settings, until: &Until, runtime: &Handle) {
        let name = self.shown.split(' ').next().unwrap_or_default();
        let notes = Notes::of_job(name, settings);
        let clock = Clock::system();
        let mut last_backoff = None;
        loop {
            if let Some(last_error) = &mut *locked(&self.last_error) {
                last_error.retried_at = Some(clock.monotonic());
            }
            *locked(&self.moves) = Moves::default();
            self.lag.send_replace(None);
            let started_at = clock.monotonic();
            let mut out = Stream::to_notes(&notes);
            let work =
                Work { lag: self.lag.clone(), ..worker.work(settings, health, notes.clone(), until.clone()) };
            let result = match &self.duty {
                Duty::Follow(arguments) => apply::apply(arguments, &work, &mut out),
                Duty::Join(arguments) => join::join(arguments, &work, &mut out),
            };
            let backoff = pause_after(clock.monotonic().saturating_sub(started_at), last_backoff);
            worker.settle();
            let error = match result {
                Ok(exit) => Failure::new(exit, "it has ended"),
                Err(error) => {
                    notes.fail(&error);
                    error
                }
            };
            if matches!(error.exit, Exit::Interrupted | Exit::Terminated) {
                return;
            }
            notes.say(&format!(
                "`{name}` has ended with {}, and is run again in {}",
                error.exit as u8,
                show_duration(backoff)
            ));
            *locked(&self.last_error) = Some(LastError { error, retried_at: None });
            let mut until = until.clone();
            if runtime.block_on(async { timeout(backoff, until.over()).await }).is_ok() {
                return;
            }
            last_backoff = Some(backoff);
        }
    }
}

impl Job {
    pub(super) fn start(
        state: JobState,
        worker: &Arc<Worker>,
        health: &Health,
        server_settings: &Settings,
        runtime: &Handle,
    ) -> Outcome<Job> {
        let (running, until) = watch::channel(());
        let (is_running, ended) = sync_channel(0);
        let settings =
            Settings::resolve(&state.global, |name| std::env::var_os(name)).in_dirs_of(server_settings);
        let state = Arc::new(state);
        let thread_state = Arc::clone(&state);
        let worker = Arc::clone(worker);
        let health = health.clone();
        let runtime = runtime.clone();
        start_thread("job", move || {
            thread_state.run(&worker, &health, &settings, &Until::gone([until]), &runtime);
            drop(is_running);
        })?;
        Ok(Job { state, running, ended })
    }

    /// Stops the jobs and waits for them, with a timeout, because a store can hang.
    pub(super) fn end(jobs: Vec<Job>, timeout: Duration) {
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
pub(super) fn shown_without_secrets(command: &str) -> String {
    command.split(' ').map(without_secrets).collect::<Vec<_>>().join(" ")
}

/// Returns the backoff after a job has run for `run_time`.
fn pause_after(run_time: Duration, last_backoff: Option<Duration>) -> Duration {
    match last_backoff {
        Some(last) if run_time <= PAUSE_MAX => (last * 2).min(PAUSE_MAX),
        _ => PAUSE,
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
            backoff = Some(pause_after(Duration::ZERO, backoff));
            backoffs.extend(backoff.map(|backoff| backoff.as_secs()));
        }
        assert_eq!(backoffs, [5, 10, 20, 40, 80, 160, 300, 300]);
        assert_eq!(pause_after(Duration::from_hours(1), backoff), PAUSE);
    }
}
