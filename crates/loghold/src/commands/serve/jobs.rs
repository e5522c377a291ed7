//! Sealers, followers and fleet workers that run inside `serve`. If one ends, it is started again.

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use clap::FromArgMatches;
use host::Clock;
use quantity::show_duration;
use schemars::JsonSchema;
use serde::Serialize;
use service::Lag;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::args::fleet::FleetCommand;
use crate::args::sealing::SealArguments;
use crate::args::{self, Arguments, Command};
use crate::commands::debug::without_secrets;
use crate::commands::sealing::seal::{self, Beside};
use crate::commands::serve::operations::Daemon;
use crate::commands::serve::readers::Part;
use crate::commands::{apply, fleet};
use crate::exit::{Exit, Failure, Outcome};
use crate::health::parts;
use crate::health::trouble::Trouble;
use crate::notes::Notes;
use crate::operation::Work;
use crate::output::Stream;
use crate::settings::Settings;
use crate::stop_signal::Until;

/// The pause before a failed command is started again. It doubles with each further failure, until the command
/// has run for longer than the longest pause.
const PAUSE: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_mins(5);

/// The running commands. Dropping it ends them.
#[derive(Debug)]
pub(super) struct Jobs {
    /// Dropping the sender ends the commands.
    running: Option<watch::Sender<()>>,
    threads: Vec<JoinHandle<()>>,
}

/// The commands that run inside `serve`, for reports. Cloning is cheap.
#[derive(Debug, Clone, Default)]
pub(super) struct JobList(Arc<[Arc<Job>]>);

/// A command that runs inside `serve`. Its fields are stable.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct JobReport {
    command: String,
    /// The exit code of the last run, while the command waits to be started again.
    failed_with: Option<u8>,
}

#[derive(Debug)]
struct Job {
    words: Vec<OsString>,
    command: Command,
    settings: Settings,
    /// The exit code of the last run, while the command waits to be started again.
    failed_with: watch::Sender<Option<u8>>,
    /// How far behind a follower is.
    lag: watch::Sender<Option<Lag>>,
}

impl JobList {
    /// # Errors
    /// Fails if a command line is invalid.
    pub(super) fn new(jobs: Vec<Vec<OsString>>, settings: &Settings) -> Outcome<JobList> {
        let jobs = jobs.into_iter().map(|words| Ok(Arc::new(Job::new(words, settings)?)));
        jobs.collect::<Outcome<Vec<_>>>().map(|jobs| JobList(jobs.into()))
    }

    pub(super) fn reports(&self) -> Vec<JobReport> {
        let report =
            |job: &Arc<Job>| JobReport { command: job.shown(), failed_with: *job.failed_with.borrow() };
        self.0.iter().map(report).collect()
    }

    /// Returns a condition for each command that has ended. Its work stands still until it is started again.
    fn troubles(&self) -> Vec<Trouble> {
        let failing = self.reports().into_iter().filter_map(|job| {
            let what = format!("`{}` has ended with {}, and is run again", job.command, job.failed_with?);
            Some(Trouble::new("job_failing", what, "the log of the service says why"))
        });
        failing.collect()
    }

    /// Returns how far behind each follower is.
    pub(super) fn followers(&self) -> Vec<FollowerLag> {
        let lag = |job: &Arc<Job>| {
            let Command::Apply(arguments) = &job.command else { return None };
            let lag = *job.lag.borrow();
            Some((without_secrets(arguments.from.as_str()), lag?))
        };
        self.0.iter().filter_map(lag).collect()
    }

    /// Returns the commands that read a log, each with its directory.
    pub(super) fn readers(&self) -> impl Iterator<Item = (PathBuf, Part)> {
        self.0.iter().filter_map(|job| match &job.command {
            Command::Seal(seal) => Some((seal.log.clone()?, Part::Plan(seal.plan.clone()?))),
            Command::Apply(apply) => Some((apply.log.clone()?, Part::Follower(apply.consumer.clone()))),
            _ => None,
        })
    }

    /// Returns the sealers and their settings.
    pub(super) fn sealers(&self) -> impl Iterator<Item = (&SealArguments, &Settings)> {
        self.0.iter().filter_map(|job| match &job.command {
            Command::Seal(arguments) => Some((arguments, &job.settings)),
            _ => None,
        })
    }
}

/// The URL of a follower's store, and how far behind the follower is.
pub(super) type FollowerLag = (String, Lag);

impl Jobs {
    /// Starts the commands. Needs a tokio runtime around it.
    pub(super) fn start(daemon: &Daemon, list: &JobList) -> Outcome<Jobs> {
        let (running, until) = watch::channel(());
        let known = list.clone();
        parts::add(move || known.troubles());
        let mut all = Jobs { running: Some(running), threads: Vec::new() };
        for job in list.0.iter() {
            let (job, daemon, until) = (Arc::clone(job), daemon.clone(), Until::gone([until.clone()]));
            let runtime = Handle::current();
            let thread = std::thread::Builder::new().name("job".to_owned());
            let thread = thread.spawn(move || job.run(&daemon, &until, &runtime));
            all.threads.push(thread.map_err(|error| Failure::io("starting a thread", &error))?);
        }
        Ok(all)
    }
}

impl Drop for Jobs {
    fn drop(&mut self) {
        drop(self.running.take());
        for thread in self.threads.drain(..) {
            // A thread that panicked has ended too.
            let _panicked = thread.join();
        }
    }
}

impl Job {
    fn new(words: Vec<OsString>, of_serve: &Settings) -> Outcome<Job> {
        let all = [OsString::from("loghold")].into_iter().chain(words.iter().cloned());
        let given = args::command().try_get_matches_from(all);
        let Arguments { global, command } = given
            .and_then(|given| Arguments::from_arg_matches(&given))
            .map_err(|error| Failure::usage(error.to_string()))?;
        let settings = Settings::resolve(&global, |name| std::env::var_os(name)).in_dirs_of(of_serve);
        Ok(Job {
            words,
            command,
            settings,
            failed_with: watch::Sender::default(),
            lag: watch::Sender::default(),
        })
    }

    fn shown(&self) -> String {
        let words = self.words.iter().map(|word| without_secrets(&word.to_string_lossy()));
        words.collect::<Vec<_>>().join(" ")
    }

    fn run(&self, daemon: &Daemon, until: &Until, runtime: &Handle) {
        let name = self.words.first().map(|word| word.to_string_lossy()).unwrap_or_default();
        let notes = Notes::of_job(&name, &self.settings);
        let (clock, mut last_pause) = (Clock::system(), None);
        loop {
            self.failed_with.send_replace(None);
            let began = clock.monotonic();
            let ended = self.run_once(daemon, &notes, until);
            let pause = pause_after(clock.monotonic().saturating_sub(began), last_pause);
            daemon.settle();
            let exit = ended.unwrap_or_else(|failure| {
                notes.fail(&failure);
                failure.exit
            });
            if matches!(exit, Exit::Interrupted | Exit::Terminated) {
                return;
            }
            let (code, time) = (exit as u8, show_duration(pause));
            self.failed_with.send_replace(Some(code));
            notes.say(&format!("`{name}` has ended with {code}, and is run again in {time}"));
            let mut until = until.clone();
            if runtime.block_on(async { timeout(pause, until.over()).await }).is_ok() {
                return;
            }
            last_pause = Some(pause);
        }
    }

    fn run_once(&self, daemon: &Daemon, notes: &Notes, until: &Until) -> Outcome<Exit> {
        let mut out = Stream::to_notes(notes);
        let work = || {
            let work = daemon.work(notes.clone(), until.clone());
            Work { settings: self.settings.clone(), lag: self.lag.clone(), ..work }
        };
        match &self.command {
            Command::Seal(arguments) => {
                let log = daemon.log.as_ref().and_then(std::sync::Weak::upgrade);
                let beside = Beside { until: until.clone(), log };
                seal::seal(arguments, &self.settings, (&mut out, notes), &beside)
            }
            Command::Apply(arguments) => apply::apply(arguments, &work(), &mut out),
            Command::Fleet(FleetCommand::Join(arguments)) => fleet::join::join(arguments, &work(), &mut out),
            _ => Err(Failure::usage("this command cannot run beside `serve`")),
        }
    }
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
