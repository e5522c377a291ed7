//! `Stream`: one log and the datasets produced from it. A named stream has exactly one table, whose schema is inferred.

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

/// How often a read retries finding its start position when concurrent rollbacks interfere.
const ROLLBACKS_MAX: usize = 16;

/// The outputs and the log retention of a single log.
#[derive(Clone, Debug, Default)]
pub struct StreamSettings {
    /// The log retention rules. Without any rule, the log keeps all records.
    pub keep: Vec<Keep>,
    /// The datasets.
    pub outputs: Vec<OutputSettings>,
    /// The names of this process's followers. They are registered as consumers, so that retention keeps their unread
    /// records.
    pub followers: Vec<String>,
}

/// One log and the datasets produced from it. Cloning is cheap.
///
/// A stream is passive: [`Streams`](crate::Streams) runs its background tasks and applies changes, and a simulation can
/// run the tasks step by step. Synchronous methods may block the thread, unless documented otherwise.
#[derive(Clone, Debug)]
pub struct Stream(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    log: Arc<StreamLog>,
    scratch: Scratch,
    /// `None` for a single log, as opposed to a named stream.
    own: Option<Own>,
    parts: Mutex<Parts>,
    progress: Mutex<Progress>,
    watched: Mutex<Watched>,
    partitions: topic::Partitions,
    readers: Mutex<readers::Readers>,
    turns: offsets::Turns,
    /// Whether the log is active, and so may keep its file handles between steps.
    is_awake: AtomicBool,
    /// Whether the stream has ended. Each step holds the read lock, so no step is still running once this is true.
    is_ended: RwLock<bool>,
}

/// The parts that only a named stream has.
#[derive(Debug)]
pub(crate) struct Own {
    pub(crate) named: Arc<Named>,
    /// The output that produces the stream's table.
    pub(crate) output: Arc<Output>,
}

#[derive(Debug, Default)]
struct Parts {
    /// The log retention rules from the settings.
    configured: Vec<Keep>,
    /// The log retention rules in effect. They differ from the settings after an `OverrideLogRetention`.
    keep: Vec<Keep>,
    outputs: Vec<Arc<Output>>,
    followers: Vec<String>,
}

impl Parts {
    /// Adopts the retention rules from the settings if they have changed, which ends any override.
    fn take_keep(&mut self, rules: &[Keep]) {
        if self.configured != rules {
            self.configured = rules.to_vec();
            self.keep = rules.to_vec();
        }
    }
}

impl Stream {
    /// Creates a stream for a single log, without outputs. The log is opened lazily, and need not exist yet.
    pub fn new(location: Home, scratch: &Scratch, clock: &Clock) -> Stream {
        Stream::of(StreamLog::new(location, clock, &KeyRoom::default()), scratch, None)
    }

    /// Creates a stream without reading its log, so that a thousand streams can start at once.
    pub(crate) fn of(log: StreamLog, scratch: &Scratch, named: Option<Named>) -> Stream {
        let log = Arc::new(log);
        let scratch = match &named {
            Some(named) => scratch.guarded_by(Arc::<deaths::Deaths>::clone(&named.deaths)),
            None => scratch.clone(),
        };
        let mut outputs = Vec::new();
        let mut named_parts = None;
        if let Some(named) = named {
            let named = Arc::new(named);
            let source: Arc<dyn PlanSource> = Arc::<Named>::clone(&named);
            let settings = OutputSettings { name: RECORDS.to_owned(), source, sealing: Sealing::Forced };
            let output = Arc::new(Output::new(&log, &scratch, settings.clone()));
            output.configure(settings);
            outputs.push(Arc::clone(&output));
            named_parts = Some(Own { named, output });
        }
        let is_single_log = named_parts.is_none();
        Stream(Arc::new(Shared {
            log,
            scratch,
            own: named_parts,
            parts: Mutex::new(Parts { outputs, ..Parts::default() }),
            progress: Mutex::default(),
            watched: Mutex::default(),
            partitions: topic::Partitions::default(),
            readers: Mutex::default(),
            turns: offsets::Turns::default(),
            is_awake: AtomicBool::new(is_single_log),
            is_ended: RwLock::new(false),
        }))
    }

    /// Applies new settings to a single log, and reloads the plans. Unchanged outputs are not interrupted.
    ///
    /// When this returns, every sealer and follower is registered as a consumer of the log, or else all trims fail
    /// until it is.
    pub fn configure(&self, settings: StreamSettings) {
        let existing = self.outputs();
        let output = |settings: OutputSettings| {
            let same = existing.iter().find(|output| output.settings().name == settings.name).cloned();
            let output =
                same.unwrap_or_else(|| Arc::new(Output::new(&self.0.log, &self.0.scratch, settings.clone())));
            output.configure(settings);
            output
        };
        let outputs = settings.outputs.into_iter().map(output).collect();
        {
            let mut config = locked(&self.0.parts);
            config.take_keep(&settings.keep);
            config.outputs = outputs;
            config.followers = settings.followers;
        }
        if let Ok(opened) = self.0.log.opened() {
            let _retried_before_each_trim = self.register(&opened.reader);
        }
    }

    /// Returns the stream name, or an empty string for a single log.
    pub fn name(&self) -> &str {
        self.0.own.as_ref().map_or("", |parts| &parts.named.name)
    }

    /// Returns whether this process has appended any record to the stream. Does not block.
    pub fn has_taken_records(&self) -> bool {
        locked(self.log().flow()).records > 0
    }

    pub(crate) fn named(&self) -> Option<&Named> {
        self.0.own.as_ref().map(|parts| &*parts.named)
    }

    pub(crate) fn own(&self) -> Result<&Own, Error> {
        let not_named = || Error::Invalid(format!("{} is no named stream", self.home().called()));
        self.0.own.as_ref().ok_or_else(not_named)
    }

    /// Returns the location of the stream's log.
    pub fn home(&self) -> &Home {
        &self.0.log.home
    }

    /// Returns the stream's outputs. Does not block.
    pub fn outputs(&self) -> Vec<Arc<Output>> {
        locked(&self.0.parts).outputs.clone()
    }

    pub(crate) fn log(&self) -> &Arc<StreamLog> {
        &self.0.log
    }

    /// Returns the log retention rules in effect. Does not block.
    pub(crate) fn keep(&self) -> Vec<Keep> {
        let mut config = locked(&self.0.parts);
        if let Some(named) = self.named() {
            config.take_keep(&named.in_force().keep);
        }
        config.keep.clone()
    }

    /// Returns whether the cleanup policy includes `compact`. Applications keep their state in such a log, so only its
    /// own retention rules may remove records. Loghold performs no log compaction by key.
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

    /// Overrides the log retention rules until the stream settings next change, and applies them immediately.
    pub(crate) fn keep_for_now(&self, rules: Vec<Keep>) -> Result<(), Error> {
        self.expect_not_compacted()?;
        // Adopts the current settings first, so that they are not later mistaken for a change that ends the override.
        self.keep();
        Keep::apply(&rules, &self.writer_to_trim()?)?;
        locked(&self.0.parts).keep = rules;
        locked(&self.0.watched).not_trimmed = None;
        Ok(())
    }

    /// Returns the writer for a trim, after registering all sealers and followers as consumers. Registration is
    /// repeated before each trim, because the log may have been replaced.
    pub(crate) fn writer_to_trim(&self) -> Result<Log, Error> {
        let writer = self.0.log.writer()?;
        self.register(writer.reader())?;
        self.store_marks();
        Ok(writer)
    }

    /// Registers all sealers and followers as consumers. Tries all of them, and then returns the first error.
    fn register(&self, log: &Reader) -> Result<(), Error> {
        let followers = locked(&self.0.parts).followers.clone();
        let followers = followers.iter().map(|name| Ok(register(log, name, Role::Follower)?));
        let registered: Vec<_> =
            self.outputs().iter().map(|output| output.register(log)).chain(followers).collect();
        registered.into_iter().collect()
    }

    /// Starts a read. Returns a follower of the log, and the rollback error if the record that the client named was
    /// rolled back. Does not create a missing consumer: [`Join`](crate::Join) does that.
    ///
    /// # Errors
    /// [`Error::OtherLog`], and those of the log.
    pub fn read(&self, params: &Read) -> Result<(Follow, Option<rtrans::Error>), Error> {
        self.expect_numbered()?;
        let opened = self.0.log.opened()?;
        let log = &opened.reader;
        let mut tries = 0;
        loop {
            // The log's state is captured before anything is read, so that a concurrent rollback is detected.
            let moment = log.moment();
            let (from, rollback) = params.find(log)?;
            let follow = log.follow(from);
            let Some(name) = &params.consumer else { return Ok((follow, rollback)) };
            let unchanged = match from.previous() {
                Some(last) => log.expect_kept(last, moment),
                None => Ok(()),
            };
            match unchanged {
                Ok(()) => {
                    opened.readings.note(name, moment);
                    return Ok((follow, rollback));
                }
                Err(error) if tries == ROLLBACKS_MAX => return Err(error.into()),
                Err(_) => tries += 1,
            }
        }
    }

    /// Returns a reader of the log that is currently at the stream's location.
    ///
    /// # Errors
    /// Those of [`Reader::open`].
    pub fn reader(&self) -> Result<Reader, Error> {
        Ok(self.0.log.opened()?.reader.clone())
    }

    /// Returns a receiver that is notified of each append and each rollback by this process.
    pub fn changes(&self) -> tokio::sync::watch::Receiver<()> {
        self.0.log.changes.subscribe()
    }

    /// Returns whether the consumer `name` is a sealer or a relay, whose position records which data is sealed or
    /// replicated.
    pub fn is_own_consumer(&self, name: &str) -> bool {
        self.reader().is_ok_and(|log| is_sealer(&log, name) || is_relay(&log, name))
    }

    /// Returns the state of the log, with up to `consumers_max` consumers, chosen by largest lag.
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
            let stalled_for = locked(&self.0.progress).still_for(&status, clock.monotonic());
            ConsumerState::of(log, status, clock.wall(), stalled_for)
        };
        // `next_id` refreshes the reader, so it must be called before `first`.
        let next = log.next_id();
        let first = log.first().filter(|first| *first < next);
        let keep = self.keep();
        LogState { first, next, consumers: consumers.into_iter().map(state).collect(), keep }
    }

    /// Returns the sealing backlog of each dataset.
    pub fn backlogs(&self) -> Vec<Backlog> {
        let backlog = |output: &Arc<Output>| {
            let plan = output.known_plan()?;
            let log = self.reader().ok()?;
            // A sealer that has not started yet is not a consumer, and its backlog is the whole log.
            let lag = log.next_id().get().saturating_sub(log.first_id().get());
            let not_started = || ConsumerStatus { name: plan.consumer.clone(), position: None, lag };
            let status = log.consumer_status(&plan.consumer).ok()?.unwrap_or_else(not_started);
            let sealer = self.state_with(&log, [status]).consumers.pop()?;
            Some(Backlog {
                dataset: plan.dataset.clone(),
                records: sealer.status.lag,
                waits: sealer.waits.unwrap_or_default(),
                rejected: output.rejected(),
                misfits: output.misfits(),
            })
        };
        self.outputs().iter().filter_map(backlog).collect()
    }

    /// Returns the writer's metrics, if this process writes the log. Does not block.
    pub fn metrics(&self) -> Option<Metrics> {
        self.0.log.last_opened()?.writer.as_ref().map(Log::metrics)
    }

    /// Returns how many appends have failed. Does not block.
    pub fn appends_refused(&self) -> u64 {
        self.0.log.refused.load(Ordering::Relaxed)
    }

    /// Runs `work` on the stream, or returns `None` if the stream has ended. Afterwards, an idle log releases its file
    /// handles.
    pub(crate) fn step<T>(&self, work: impl FnOnce(&Stream) -> T) -> Option<T> {
        let is_ended = self.0.is_ended.read().unwrap_or_else(PoisonError::into_inner);
        let result = (!*is_ended).then(|| work(self));
        if !self.is_awake().load(Ordering::Relaxed) {
            self.0.log.rest();
        }
        result
    }

    /// Like [`Stream::step`], but returns an error if the stream was removed.
    pub(crate) fn unless_removed<T>(
        &self,
        work: impl FnOnce(&Stream) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.step(work).ok_or_else(|| Error::NoStream(format!("the stream {} was removed", self.name())))?
    }

    pub(crate) fn is_awake(&self) -> &AtomicBool {
        &self.0.is_awake
    }

    /// Ends the stream: aborts any rewrite for a pin, waits for the running steps, and closes the log.
    pub(crate) fn end(&self) {
        if let Some(named) = self.named() {
            named.stop_pins("the stream is removed");
        }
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
        if let Some(named) = self.named() {
            named.deaths.close();
        }
        Ok(self.0.log.close()?)
    }
}

#[cfg(test)]
#[path = "../../tests/unit/timers.rs"]
mod timers;
