//! `Stream`: one log, and the datasets that are made of it. A stream with a name has one table, which shapes itself.

mod dead_files;
mod deaths;
pub(crate) mod erased;
pub(crate) mod erasure;
pub(crate) mod figures;
mod health;
pub(crate) mod loss;
pub(crate) mod named;
mod numbers;
pub(crate) mod offsets;
mod pinning;
mod readers;
mod refill;
mod requests;
pub(crate) mod settings;
mod strays;
pub(crate) mod table;
pub(crate) mod tending;
pub(crate) mod topic;

use std::cmp::Reverse;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use chunk_store::{Role, is_relay, is_sealer, register};
use host::{Clock, locked};
use rtrans::{ConsumerStatus, Follow, Log, Metrics, Reader};
use sealer::Scratch;

use crate::error::Error;
use crate::log::home::Home;
use crate::log::idempotency::KeyRoom;
use crate::log::keep::Keep;
use crate::log::read::Read;
use crate::log::state::{ConsumerState, LogState};
use crate::log::stream_log::StreamLog;
use crate::output::{Backlog, Output, OutputSettings, PlanSource, Sealing};
use crate::progress::Progress;
use crate::site::name::RECORDS;
use crate::site::settings::Cleanup;
use crate::stream::health::Watched;
use crate::stream::named::Named;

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
/// It does nothing by itself: [`Streams`](crate::Streams) runs its tasks and lets changes in, and a simulation can run the
/// tasks step by step. Methods that are not async may block the thread, unless they say otherwise.
#[derive(Clone, Debug)]
pub struct Stream(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    log: Arc<StreamLog>,
    scratch: Scratch,
    /// `None` for a log that an option names.
    own: Option<Own>,
    parts: Mutex<Parts>,
    progress: Mutex<Progress>,
    watched: Mutex<Watched>,
    partitions: topic::Partitions,
    readers: Mutex<readers::Readers>,
    turns: offsets::Turns,
    /// Whether its log may keep its file handles.
    is_awake: AtomicBool,
    /// Each step holds this, so that none is still running when it is true.
    is_ended: RwLock<bool>,
}

/// What only a stream with a name has.
#[derive(Debug)]
pub(crate) struct Own {
    pub(crate) named: Arc<Named>,
    /// Its table.
    pub(crate) output: Arc<Output>,
}

#[derive(Debug, Default)]
struct Parts {
    /// The rules of the settings, and those in effect. They differ after [`KeepForNow`](crate::KeepForNow).
    configured: Vec<Keep>,
    keep: Vec<Keep>,
    outputs: Vec<Arc<Output>>,
    followers: Vec<String>,
}

impl Parts {
    fn take_keep(&mut self, keep: &[Keep]) {
        if self.configured != keep {
            (self.configured, self.keep) = (keep.to_vec(), keep.to_vec());
        }
    }
}

impl Stream {
    /// Returns the stream of a log, without datasets. The log is opened when it is needed, and need not exist yet.
    pub fn new(home: Home, scratch: &Scratch, clock: &Clock) -> Stream {
        Stream::of(StreamLog::new(home, clock, &KeyRoom::default()), scratch, None)
    }

    /// Its log is not read yet, so that a thousand streams can start at once.
    pub(crate) fn of(log: StreamLog, scratch: &Scratch, named: Option<Named>) -> Stream {
        let (log, (progress, watched, partitions, readers, turns, is_ended)) =
            (Arc::new(log), Default::default());
        let guarded = |named: &Named| scratch.guarded_by(Arc::<deaths::Deaths>::clone(&named.deaths));
        let scratch = &named.as_ref().map_or_else(|| scratch.clone(), guarded);
        let own = named.map(Arc::new).map(|named| {
            let source: Arc<dyn PlanSource> = Arc::<Named>::clone(&named);
            let settings = OutputSettings { name: RECORDS.to_owned(), source, sealing: Sealing::Forced };
            let output = Output::new(&log, scratch, settings.clone());
            output.configure(settings);
            Own { named, output: Arc::new(output) }
        });
        let outputs = own.iter().map(|own| Arc::clone(&own.output)).collect();
        let (parts, is_awake) = (Mutex::new(Parts { outputs, ..Parts::default() }), own.is_none().into());
        Stream(Arc::new(Shared {
            log,
            scratch: scratch.clone(),
            own,
            parts,
            progress,
            watched,
            partitions,
            readers,
            turns,
            is_awake,
            is_ended,
        }))
    }

    /// Takes other settings for a stream without a name, and reads the plans again. What has not changed goes on as it is.
    /// When this returns, each part that will read the log is a consumer of it, or no trim succeeds.
    pub fn configure(&self, settings: StreamSettings) {
        let known = self.outputs();
        let output = |settings: OutputSettings| {
            let same = known.iter().find(|output| output.settings().name == settings.name).cloned();
            let output =
                same.unwrap_or_else(|| Arc::new(Output::new(&self.0.log, &self.0.scratch, settings.clone())));
            output.configure(settings);
            output
        };
        let outputs = settings.outputs.into_iter().map(output).collect();
        {
            let mut parts = locked(&self.0.parts);
            parts.take_keep(&settings.keep);
            (parts.outputs, parts.followers) = (outputs, settings.followers);
        }
        let _tried_before_each_trim = self.0.log.opened().map(|opened| self.register(&opened.reader));
    }

    /// Returns its name. That is empty for a log that an option names.
    pub fn name(&self) -> &str {
        self.0.own.as_ref().map_or("", |own| &own.named.name)
    }

    /// Returns whether this process has appended a record to it. It waits for nothing.
    pub fn has_taken_records(&self) -> bool {
        locked(self.log().flow()).records > 0
    }

    pub(crate) fn named(&self) -> Option<&Named> {
        self.0.own.as_ref().map(|own| &*own.named)
    }

    pub(crate) fn own(&self) -> Result<&Own, Error> {
        let lacks = || Error::Invalid(format!("{} is no named stream", self.home().called()));
        self.0.own.as_ref().ok_or_else(lacks)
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

    /// Returns the rules for what its log keeps. It waits for nothing.
    pub(crate) fn keep(&self) -> Vec<Keep> {
        let mut parts = locked(&self.0.parts);
        self.named().iter().for_each(|named| parts.take_keep(&named.in_force().keep));
        parts.keep.clone()
    }

    /// Returns whether applications keep their state in its log, so that only its own rules remove records.
    pub(crate) fn is_compacted(&self) -> bool {
        self.named().is_some_and(|named| named.in_force().cleanup != Cleanup::Delete)
    }

    pub(crate) fn expect_not_compacted(&self) -> Result<(), Error> {
        if self.is_compacted() {
            return Err(Error::Unseen(format!(
                "the stream {} has the cleanup-policy compact, so applications keep their state in its log",
                self.name()
            )));
        }
        Ok(())
    }

    /// Applies other rules for what its log keeps. They count until its settings change.
    pub(crate) fn keep_for_now(&self, keep: Vec<Keep>) -> Result<(), Error> {
        self.expect_not_compacted()?;
        // This takes the present settings, so that they do not count as a change afterwards.
        self.keep();
        Keep::apply(&keep, &self.writer_to_trim()?)?;
        locked(&self.0.parts).keep = keep;
        locked(&self.0.watched).not_trimmed = None;
        Ok(())
    }

    /// Returns the writer, after each part that will read the log has become a consumer. That is repeated before
    /// each trim, because another log may have taken the place of the first.
    pub(crate) fn writer_to_trim(&self) -> Result<Log, Error> {
        let writer = self.0.log.writer()?;
        self.register(writer.reader())?;
        self.store_marks();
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
    /// there was one. A consumer that does not exist is not made: [`Join`](crate::Join) does that.
    ///
    /// # Errors
    /// [`Error::OtherLog`], and those of the log.
    pub fn read(&self, read: &Read) -> Result<(Follow, Option<rtrans::Error>), Error> {
        let opened = self.expect_numbered().and_then(|()| Ok(self.0.log.opened()?))?;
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
        let (first, keep) = (log.first().filter(|first| *first < next), self.keep());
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

    /// Does work on its log or its store, unless it has ended. Afterwards a quiet log has no file handles.
    pub(crate) fn step<T>(&self, work: impl FnOnce(&Stream) -> T) -> Option<T> {
        let is_ended = self.0.is_ended.read().unwrap_or_else(PoisonError::into_inner);
        let done = (!*is_ended).then(|| work(self));
        if !self.is_awake().load(Ordering::Relaxed) {
            self.0.log.rest();
        }
        done
    }

    /// Like [`Stream::step`], for a caller who has to hear that the stream is gone.
    pub(crate) fn unless_removed<T>(
        &self,
        work: impl FnOnce(&Stream) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.step(work).ok_or_else(|| Error::NoStream(format!("the stream {} was removed", self.name())))?
    }

    pub(crate) fn is_awake(&self) -> &AtomicBool {
        &self.0.is_awake
    }

    /// Waits for the steps that run, and closes the log.
    pub(crate) fn end(&self) {
        self.named().iter().for_each(|named| named.stop_pins("the stream is removed"));
        *self.0.is_ended.write().unwrap_or_else(PoisonError::into_inner) = true;
        self.close_quietly();
    }

    pub(crate) fn close_quietly(&self) {
        if let Err(error) = self.close() {
            tracing::debug!(log = %self.home(), %error, "it had failed before it was closed");
        }
    }

    /// Makes all records durable, and lets other processes write the log. Every later change fails.
    ///
    /// # Errors
    /// Those of [`Log::close`].
    pub fn close(&self) -> Result<(), Error> {
        self.named().inspect(|named| named.deaths.close());
        Ok(self.0.log.close()?)
    }
}

#[cfg(test)]
#[path = "../../tests/unit/timers.rs"]
mod timers;
