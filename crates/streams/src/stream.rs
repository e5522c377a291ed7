//! `Stream`: one log, and the datasets that are made of it.

use std::cmp::Reverse;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use chunk_store::{Role, is_relay, is_sealer, register};
use host::{Clock, locked};
use rtrans::{ConsumerStatus, Follow, Log, Metrics, Reader};
use sealer::Scratch;

use crate::change::{Change, Changed};
use crate::condition::{Concern, Condition};
use crate::crash::crash_of;
use crate::error::{Error, blocking};
use crate::log::group_name::expect_no_topic;
use crate::log::home::Home;
use crate::log::keep::Keep;
use crate::log::read::Read;
use crate::log::state::{ConsumerState, LogState};
use crate::log::stream_log::StreamLog;
use crate::log::trim::{trim, truncate};
use crate::log::watch;
use crate::output::{Backlog, Output, OutputSettings};
use crate::progress::Progress;

/// If a look at the log takes longer than this, its disk hangs.
const LOOK_MAX: Duration = Duration::from_secs(10);

/// How often a reader looks for its beginning while the log is rolled back.
const ROLLBACKS_MAX: usize = 16;

/// What is made of a stream, and what its log keeps.
#[derive(Clone, Debug, Default)]
pub struct StreamSettings {
    /// The rules for what the log keeps. Without any, it keeps all records.
    pub keep: Vec<Keep>,
    /// The datasets.
    pub outputs: Vec<OutputSettings>,
    /// The names of the followers in this process that keep the log from being trimmed.
    pub followers: Vec<String>,
}

/// One log, and the datasets that are made of it. Cloning is cheap.
///
/// It does nothing by itself: [`Streams`](crate::Streams) runs its tasks, and a simulation can run them step by
/// step. Methods that are not async may block the thread, unless they say otherwise.
#[derive(Clone, Debug)]
pub struct Stream(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    log: Arc<StreamLog>,
    scratch: Scratch,
    parts: Mutex<Parts>,
    progress: Mutex<Progress>,
    watched: Mutex<Watched>,
}

#[derive(Debug, Default)]
struct Parts {
    /// The rules of the settings, and those in effect. They differ after [`Change::Keep`].
    configured: Vec<Keep>,
    keep: Vec<Keep>,
    outputs: Vec<Arc<Output>>,
    followers: Vec<String>,
}

#[derive(Debug, Default)]
struct Watched {
    conditions: Vec<Condition>,
    /// Set while a look at the log runs.
    since: Option<Duration>,
    /// Why the rules could not be applied the last time.
    not_trimmed: Option<Error>,
}

impl Stream {
    /// Returns the stream of a log, without datasets. The log is opened when it is needed, and need not exist yet.
    pub fn new(home: Home, scratch: &Scratch, clock: &Clock) -> Stream {
        let (log, (parts, progress, watched)) = (Arc::new(StreamLog::new(home, clock)), Default::default());
        Stream(Arc::new(Shared { log, scratch: scratch.clone(), parts, progress, watched }))
    }

    /// Takes other settings, and reads the plans again. What has not changed goes on as it is. When this returns,
    /// each part that will read the log is a consumer of it, or no trim succeeds.
    pub fn configure(&self, settings: StreamSettings) {
        self.take_settings(settings);
        let _tried_before_each_trim = self.0.log.opened().map(|opened| self.register(&opened.reader));
    }

    /// Like [`Stream::configure`], but leaves the log alone until the next trim.
    pub(crate) fn take_settings(&self, settings: StreamSettings) {
        let known = self.outputs();
        let output = |settings: OutputSettings| {
            let same = known.iter().find(|output| output.settings().name == settings.name).cloned();
            let output =
                same.unwrap_or_else(|| Arc::new(Output::new(&self.0.log, &self.0.scratch, settings.clone())));
            output.configure(settings);
            output
        };
        let outputs = settings.outputs.into_iter().map(output).collect();
        let mut parts = locked(&self.0.parts);
        if parts.configured != settings.keep {
            (parts.configured, parts.keep) = (settings.keep.clone(), settings.keep);
        }
        (parts.outputs, parts.followers) = (outputs, settings.followers);
    }

    /// Returns where its log is.
    pub fn home(&self) -> &Home {
        &self.0.log.home
    }

    /// Returns its datasets. It waits for nothing.
    pub fn outputs(&self) -> Vec<Arc<Output>> {
        locked(&self.0.parts).outputs.clone()
    }

    pub(crate) fn log(&self) -> &Arc<StreamLog> {
        &self.0.log
    }

    /// Changes the stream. Every change that a caller or a timer asks for passes through here, except for the appends of
    /// [`NamedStreams::enqueue`](crate::NamedStreams::enqueue).
    ///
    /// # Errors
    /// Each kind of [`Error`] says when.
    pub async fn change(&self, change: Change) -> Result<Changed, Error> {
        match change {
            Change::Append(append) => self.0.log.append(append).await.map(Changed::Appended),
            Change::Retain if locked(&self.0.parts).keep.is_empty() => {
                locked(&self.0.watched).not_trimmed = None;
                Ok(Changed::Nothing)
            }
            change => {
                let stream = self.clone();
                blocking(move || stream.change_and_wait(change)).await
            }
        }
    }

    /// Makes any change but an append, for a caller that is in a thread of its own already.
    ///
    /// # Errors
    /// Those of [`Stream::change`].
    pub fn change_and_wait(&self, change: Change) -> Result<Changed, Error> {
        let log = &self.0.log;
        match change {
            Change::Append(_) => return Err(Error::Interrupted),
            Change::Join(name, start) => {
                let opened = log.opened()?;
                let is_new = opened.readings.join(&opened.reader, &name, start)?;
                return Ok(if is_new { Changed::Joined } else { Changed::Nothing });
            }
            Change::Commit(name, record) => {
                let opened = log.opened()?;
                if opened.readings.commit((&opened.reader, opened.generation), &name, record, &log.clock)? {
                    return Ok(Changed::Joined);
                }
            }
            Change::Leave(name) => {
                let opened = log.opened()?;
                opened.readings.leave(&opened.reader, &name)?;
            }
            Change::Trim(arguments) => {
                return trim(&self.writer_to_trim()?, &arguments).map(Changed::Trimmed);
            }
            Change::Truncate(arguments) => {
                let writer = log.writer()?;
                if matches!(log.home, Home::Own { .. }) && !arguments.force {
                    expect_no_topic(writer.reader())?;
                }
                let trimmed = truncate(&writer, arguments)?;
                log.note_rollback(&writer)?;
                return Ok(Changed::Trimmed(trimmed));
            }
            Change::Keep(keep) => {
                Keep::apply(&keep, &self.writer_to_trim()?)?;
                locked(&self.0.parts).keep = keep;
                locked(&self.0.watched).not_trimmed = None;
            }
            Change::Retain => {
                let keep = locked(&self.0.parts).keep.clone();
                let kept = self.writer_to_trim().and_then(|writer| Ok(Keep::apply(&keep, &writer)?));
                locked(&self.0.watched).not_trimmed = kept.clone().err();
                kept?;
            }
        }
        Ok(Changed::Done)
    }

    /// Returns the writer, after each part that will read the log has become a consumer. That is repeated before
    /// each trim, because another log may have taken the place of the first.
    fn writer_to_trim(&self) -> Result<Log, Error> {
        let writer = self.0.log.writer()?;
        self.register(writer.reader())?;
        Ok(writer)
    }

    /// Returns the first failure, after all parts were tried.
    fn register(&self, log: &Reader) -> Result<(), Error> {
        let followers = locked(&self.0.parts).followers.clone();
        let followers = followers.iter().map(|name| Ok(register(log, name, Role::Follower)?));
        let registered: Vec<_> =
            self.outputs().iter().map(|output| output.register(log)).chain(followers).collect();
        registered.into_iter().collect()
    }

    /// Returns the records from where a reader wants to begin, and the rollback of the record that it has named, if
    /// there was one. A consumer that does not exist is not made: [`Change::Join`] does that.
    ///
    /// # Errors
    /// [`Error::OtherLog`], and those of the log.
    pub fn read(&self, read: &Read) -> Result<(Follow, Option<rtrans::Error>), Error> {
        let opened = self.0.log.opened()?;
        let (log, mut tries) = (&opened.reader, 0);
        loop {
            // Taken before anything is read, so that a rollback in the meantime is noticed.
            let moment = log.moment();
            let (from, rollback) = read.find(log)?;
            let follow = log.follow(from);
            let Some(name) = &read.consumer else { return Ok((follow, rollback)) };
            match from.previous().map_or(Ok(()), |last| log.expect_kept(last, moment)) {
                Ok(()) => {
                    opened.readings.note(name, moment);
                    return Ok((follow, rollback));
                }
                Err(error) if tries == ROLLBACKS_MAX => return Err(error.into()),
                Err(_) => tries += 1,
            }
        }
    }

    /// Returns a reader of the log that is in the stream's home now.
    ///
    /// # Errors
    /// Those of [`Reader::open`].
    pub fn reader(&self) -> Result<Reader, Error> {
        Ok(self.0.log.opened()?.reader.clone())
    }

    /// Returns a receiver that is told of each append and each rollback of this process.
    pub fn changes(&self) -> tokio::sync::watch::Receiver<()> {
        self.0.log.changes.subscribe()
    }

    /// Returns whether other records depend on a consumer's position, because it is a sealer or a relay.
    pub fn is_own_consumer(&self, name: &str) -> bool {
        self.reader().is_ok_and(|log| is_sealer(&log, name) || is_relay(&log, name))
    }

    /// Returns the state of the log, with at most so many consumers: those with the most waiting records.
    ///
    /// # Errors
    /// Those of the log.
    pub fn state(&self, consumers_max: usize) -> Result<LogState, Error> {
        let log = self.reader()?;
        let mut consumers = log.consumers()?;
        if consumers.len() > consumers_max {
            consumers.sort_unstable_by_key(|status| Reverse(status.lag));
            consumers.truncate(consumers_max);
        }
        Ok(self.state_with(&log, consumers))
    }

    /// Returns the state of the log, with one consumer.
    ///
    /// # Errors
    /// Those of the log.
    pub fn state_of(&self, consumer: &str) -> Result<LogState, Error> {
        let log = self.reader()?;
        Ok(self.state_with(&log, log.consumer_status(consumer)?))
    }

    pub(crate) fn state_with(
        &self,
        log: &Reader,
        consumers: impl IntoIterator<Item = ConsumerStatus>,
    ) -> LogState {
        let clock = &self.0.log.clock;
        let state = |status| {
            let still_for = locked(&self.0.progress).still_for(&status, clock.monotonic());
            ConsumerState::of(log, status, clock.wall(), still_for)
        };
        // This refreshes the reader, so it comes before the first record.
        let next = log.next_id();
        let (first, keep) = (log.first().filter(|first| *first < next), locked(&self.0.parts).keep.clone());
        LogState { first, next, consumers: consumers.into_iter().map(state).collect(), keep }
    }

    /// Returns how many records wait for the sealer of each dataset.
    pub fn backlogs(&self) -> Vec<Backlog> {
        let backlog = |output: &Arc<Output>| {
            let plan = output.known_plan()?;
            let log = self.reader().ok()?;
            // A sealer that has not begun yet is no consumer, and all records wait for it.
            let lag = log.next_id().get().saturating_sub(log.first_id().get());
            let unbegun = || ConsumerStatus { name: plan.consumer.clone(), position: None, lag };
            let status = log.consumer_status(&plan.consumer).ok()?.unwrap_or_else(unbegun);
            let sealer = self.state_with(&log, [status]).consumers.pop()?;
            let (records, waits) = (sealer.status.lag, sealer.waits.unwrap_or_default());
            Some(Backlog {
                dataset: plan.dataset.clone(),
                records,
                waits,
                rejected: output.rejected(),
                misfits: output.misfits(),
            })
        };
        self.outputs().iter().filter_map(backlog).collect()
    }

    /// Returns the writer's metrics, if this process writes the log. It waits for nothing.
    pub fn metrics(&self) -> Option<Metrics> {
        self.0.log.last_opened()?.writer.as_ref().map(Log::metrics)
    }

    /// Returns how many appends have failed. It waits for nothing.
    pub fn appends_refused(&self) -> u64 {
        self.0.log.refused.load(Ordering::Relaxed)
    }

    /// Looks at the log and its consumers, and notes what needs care.
    pub fn look(&self) {
        locked(&self.0.watched).since = Some(self.0.log.clock.monotonic());
        let keep = locked(&self.0.parts).keep.clone();
        let conditions = watch::look(&self.0.log, &keep, &self.0.progress);
        let mut watched = locked(&self.0.watched);
        (watched.conditions, watched.since) = (conditions, None);
    }

    /// Like [`Stream::look`], and notes a crash as a condition.
    pub(crate) fn take_look(&self) {
        if let Some(crash) = crash_of(|| self.look()) {
            let what = format!("{} cannot be checked: {crash}", self.home().called());
            let mut watched = locked(&self.0.watched);
            (watched.conditions, watched.since) = (vec![Concern::LogFailed.because(what)], None);
        }
    }

    /// Removes old records for a timer. The stream's health reports a crash, and rules that cannot be applied.
    pub(crate) fn take_trim(&self, trim: Change) {
        if let Some(crash) = crash_of(|| drop(self.change_and_wait(trim))) {
            self.note_not_trimmed(crash);
        }
    }

    pub(crate) fn note_not_trimmed(&self, why: Error) {
        locked(&self.0.watched).not_trimmed = Some(why);
    }

    /// Returns what needs care, as far as the last looks have shown it. It waits for nothing, so it also answers
    /// while a disk or a store hangs.
    pub fn health(&self) -> Vec<Condition> {
        let (home, is_silent) = (self.home().called(), self.is_disk_silent());
        let watched = locked(&self.0.watched);
        let mut conditions = watched.conditions.clone();
        if is_silent {
            conditions = vec![
                Concern::LogAway
                    .because(format!("{home} takes no records, because its disk does not answer")),
            ];
        }
        let is_away = conditions.iter().any(|condition| condition.concern == Concern::LogAway);
        if let Some(why) = watched.not_trimmed.as_ref().filter(|_| !is_away) {
            conditions.push(
                Concern::LogNotTrimmed.because(format!("old records cannot be removed from {home}: {why}")),
            );
        }
        drop(watched);
        conditions.extend(self.outputs().iter().flat_map(|output| output.conditions()));
        conditions
    }

    /// Returns whether a look at the log has been waiting for the disk for a long time. It waits for nothing.
    pub(crate) fn is_disk_silent(&self) -> bool {
        let now = self.0.log.clock.monotonic();
        locked(&self.0.watched).since.is_some_and(|since| now.saturating_sub(since) > LOOK_MAX)
    }

    /// Makes all records durable, and lets other processes write the log. Every later change fails.
    ///
    /// # Errors
    /// Those of [`Log::close`].
    pub fn close(&self) -> Result<(), Error> {
        Ok(self.0.log.close()?)
    }
}

#[cfg(test)]
#[path = "../tests/unit/timers.rs"]
mod timers;
