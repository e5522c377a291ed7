//! Followers and the fleet's worker, which run inside `serve`. If one ends, it is started again.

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

/// The pause before a failed command is started again. It doubles with each further failure, until the command
/// has run for longer than the longest pause.
const PAUSE: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_mins(5);

/// A job that has failed counts as failing until a run has lasted this long. A gap at each try would reset an alert.
const PROVEN_AFTER: Duration = Duration::from_secs(5);

/// How long a follower's store may be silent. A follower asks it every five seconds at least.
const SILENCE_MAX: Duration = Duration::from_secs(12);

/// How long chunks may be missing while no byte arrives.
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

/// What a job is to do.
#[derive(Debug)]
enum Duty {
    Follow(ApplyArguments),
    Join(JoinArguments),
}

/// A job, and how it is getting on.
#[derive(Debug)]
pub(super) struct JobState {
    /// The command that would do the same in a process of its own. Jobs with the same one are the same.
    shown: String,
    duty: Duty,
    global: GlobalArguments,
    /// The last failure, and when the job was started again, if it was.
    failure: Mutex<Option<(Failure, Option<Duration>)>>,
    /// How far behind a follower is.
    lag: watch::Sender<Option<Lag>>,
    moves: Mutex<Moves>,
}

/// When a follower last showed that it gets on, by the clock that never jumps.
#[derive(Debug, Default)]
struct Moves {
    /// The last report, and when it was first seen.
    reported: Option<(Option<Lag>, Duration)>,
    /// The missing records and the fetched bytes, and since when they have been the same.
    still: Option<((u64, u64), Duration)>,
}

/// A running job.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) state: Arc<JobState>,
    /// Dropping it tells the job to end.
    running: watch::Sender<()>,
    /// Its sender is dropped when the job has ended.
    ended: Receiver<()>,
}

impl JobState {
    /// Returns the jobs that the settings ask for. `address` is where other workers can read from this one.
    pub(super) fn all(chosen: &Chosen, address: Option<SocketAddr>) -> Outcome<Vec<JobState>> {
        let state = |shown, duty, global| {
            let (failure, lag, moves) = Default::default();
            JobState { shown, duty, global, failure, lag, moves }
        };
        let followers = chosen.config.followers.iter().cloned();
        let mut all: Vec<_> =
            followers.map(|job| state(job.shown, Duty::Follow(job.arguments), job.global)).collect();
        if let Some(fleet) = &chosen.arguments.fleet {
            let mut arguments = JoinArguments::of_environment(fleet.clone()).map_err(Failure::usage)?;
            let mut shown = format!("fleet join --fleet {fleet}");
            // Other workers cannot connect to an unspecified address, such as 0.0.0.0.
            if let Some(address) =
                address.filter(|address| !address.ip().is_unspecified() && arguments.address.is_none())
            {
                let url = format!("{}://{address}", chosen.scheme());
                (arguments.address, shown) = (url.parse().ok(), format!("{shown} --address {url}"));
            }
            all.push(state(shown, Duty::Join(arguments), GlobalArguments::default()));
        }
        Ok(all)
    }

    pub(super) fn is_like(&self, other: &JobState) -> bool {
        self.shown == other.shown
    }

    pub(super) fn report(&self) -> JobReport {
        let failed_with = match &*locked(&self.failure) {
            Some((failure, None)) => Some(failure.exit as u8),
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

    /// Returns how far behind a follower is. While its store hangs it reports nothing, so that time is added.
    pub(super) fn lag(&self) -> Option<FollowerLag> {
        let Duty::Follow(arguments) = &self.duty else { return None };
        let mut lag = (*self.lag.borrow())?;
        lag.answered_ago += self.unreported_for();
        Some((without_secrets(arguments.from.as_str()), lag))
    }

    fn unreported_for(&self) -> Duration {
        let (lag, now) = (*self.lag.borrow(), Clock::system().monotonic());
        let reported = &mut locked(&self.moves).reported;
        reported.take_if(|(known, _)| *known != lag);
        now.saturating_sub(reported.get_or_insert((lag, now)).1)
    }

    /// Notes whether a follower gets on. The hold has fetched so many bytes so far.
    pub(super) fn look(&self, fetched_bytes: u64) {
        let lag = self.lag().map(|(_, lag)| (lag.records, fetched_bytes)).filter(|(records, _)| *records > 0);
        self.unreported_for();
        let still = &mut locked(&self.moves).still;
        *still = still
            .filter(|(known, _)| Some(*known) == lag)
            .or(lag.map(|lag| (lag, Clock::system().monotonic())));
    }

    pub(super) fn trouble(&self) -> Option<Trouble> {
        if let Some((failure, retried_at)) = &*locked(&self.failure)
            && retried_at.is_none_or(|at| Clock::system().monotonic() < at + PROVEN_AFTER)
        {
            let what =
                format!("no new chunks arrive, because {} has failed: {}", self.name(), failure.message);
            return Some(Trouble::new(
                "job_failing",
                what,
                "Remove the cause. The daemon tries again by itself.",
            ));
        }
        let Duty::Follow(_) = self.duty else { return None };
        let silent_for = self.lag().map_or_else(|| self.unreported_for(), |(_, lag)| lag.answered_ago);
        let still_for =
            locked(&self.moves).still.map(|(_, since)| Clock::system().monotonic().saturating_sub(since));
        let why = if silent_for > SILENCE_MAX {
            "its store does not answer"
        } else if still_for > Some(STILL_MAX) {
            "its chunks do not arrive"
        } else {
            return None;
        };
        Some(Trouble::new(
            "follower_stuck",
            format!("{} gets no new chunks: {why}", self.name()),
            "Check the store and the network. Until then, queries on this machine lack the newest records.",
        ))
    }

    fn run(
        &self,
        (worker, health): (&Worker, &Health),
        settings: &Settings,
        until: &Until,
        runtime: &Handle,
    ) {
        let name = self.shown.split(' ').next().unwrap_or_default();
        let notes = Notes::of_job(name, settings);
        let (clock, mut last_pause) = (Clock::system(), None);
        loop {
            if let Some((_, retried_at)) = &mut *locked(&self.failure) {
                *retried_at = Some(clock.monotonic());
            }
            *locked(&self.moves) = Moves::default();
            self.lag.send_replace(None);
            let (began, mut out) = (clock.monotonic(), Stream::to_notes(&notes));
            let work =
                Work { lag: self.lag.clone(), ..worker.work(settings, health, notes.clone(), until.clone()) };
            let ended = match &self.duty {
                Duty::Follow(arguments) => apply::apply(arguments, &work, &mut out),
                Duty::Join(arguments) => join::join(arguments, &work, &mut out),
            };
            let pause = pause_after(clock.monotonic().saturating_sub(began), last_pause);
            worker.settle();
            let failure = ended.inspect_err(|failure| notes.fail(failure));
            let failure = failure.map_or_else(|failure| failure, |exit| Failure::new(exit, "it has ended"));
            if matches!(failure.exit, Exit::Interrupted | Exit::Terminated) {
                return;
            }
            notes.say(&format!(
                "`{name}` has ended with {}, and is run again in {}",
                failure.exit as u8,
                show_duration(pause)
            ));
            *locked(&self.failure) = Some((failure, None));
            let mut until = until.clone();
            if runtime.block_on(async { timeout(pause, until.over()).await }).is_ok() {
                return;
            }
            last_pause = Some(pause);
        }
    }
}

impl Job {
    pub(super) fn start(
        state: JobState,
        (worker, health): (&Arc<Worker>, &Health),
        of_serve: &Settings,
        runtime: &Handle,
    ) -> Outcome<Job> {
        let ((running, until), (is_running, ended)) = (watch::channel(()), sync_channel(0));
        let settings = Settings::resolve(&state.global, |name| std::env::var_os(name)).in_dirs_of(of_serve);
        let state = Arc::new(state);
        let (own, worker, health, runtime) =
            (Arc::clone(&state), Arc::clone(worker), health.clone(), runtime.clone());
        start_thread("job", move || {
            own.run((&worker, &health), &settings, &Until::gone([until]), &runtime);
            drop(is_running);
        })?;
        Ok(Job { state, running, ended })
    }

    /// Ends jobs. Waits for them for a limited time, because a store may hang.
    pub(super) fn end(jobs: Vec<Job>, time_max: Duration) {
        let end = Clock::system().monotonic() + time_max;
        let told = jobs.into_iter().map(|Job { running, ended, .. }| {
            drop(running);
            ended
        });
        for ended in told.collect::<Vec<_>>() {
            let _ends_later = ended.recv_timeout(end.saturating_sub(Clock::system().monotonic()));
        }
    }
}

/// Returns a command whose URLs have no credentials.
pub(super) fn shown_without_secrets(command: &str) -> String {
    command.split(' ').map(without_secrets).collect::<Vec<_>>().join(" ")
}

/// Returns the pause after a run of this length.
fn pause_after(run: Duration, last_pause: Option<Duration>) -> Duration {
    last_pause.filter(|_| run <= PAUSE_MAX).map_or(PAUSE, |last| (last * 2).min(PAUSE_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_that_has_run_for_long_is_soon_started_again() {
        let (mut pause, mut pauses) = (None, Vec::new());
        for _ in 0..8 {
            pause = Some(pause_after(Duration::ZERO, pause));
            pauses.extend(pause.map(|pause| pause.as_secs()));
        }
        assert_eq!(pauses, [5, 10, 20, 40, 80, 160, 300, 300]);
        assert_eq!(pause_after(Duration::from_hours(1), pause), PAUSE);
    }
}
