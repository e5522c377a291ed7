//! `Stream`: one log and the datasets produced from it. A named stream has exactly one table, whose schema is inferred.

pub(crate) mod background;
mod crash_loop;
pub(crate) mod declaring;
pub(crate) mod deletion;
mod health;
mod kind;
pub(crate) mod named;
mod owners;
mod pinning;
mod promotion;
pub(crate) mod reading;
pub(crate) mod recovery;
mod rows;
pub(crate) mod schema_health;
pub(crate) mod settings;
pub(crate) mod stats;
pub(crate) mod table;
mod table_only;
pub(crate) mod topics;

use std::cmp::Reverse;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use chunk_store::{Role, is_relay, is_sealer, register};
use host::{Clock, locked};
use rtrans::{ConsumerStatus, Log, Metrics, Reader};
use sealer::Scratch;

use crate::error::{Error, NoStream, Unconsumed};
use crate::log::idempotency::DedupPools;
use crate::log::location::LogLocation;
use crate::log::read::ReadSpec;
use crate::log::retention::LogRetention;
use crate::log::state::{ConsumerState, LogState};
use crate::log::stream_log::StreamLog;
use crate::metadata::name::RECORDS;

use crate::output::{Backlog, Output, OutputSettings, PlanSource, SealingMode};
use crate::stall_tracker::StallTracker;
use crate::stream::health::LogHealth;
use crate::stream::kind::Kind;
pub use crate::stream::kind::NamedStream;
use crate::stream::named::NamedState;
use crate::stream::reading::RecordReader;

/// How often a read retries finding its start position when concurrent rollbacks interfere.
const ROLLBACK_RETRIES_MAX: usize = 16;

/// The outputs and the log retention of a single log.
#[derive(Clone, Debug, Default)]
pub struct SingleLogConfig {
    /// The log retention rules. Without any rule, the log keeps all records.
    pub retention: Vec<LogRetention>,
    /// The settings of each dataset that is sealed from the log.
    pub outputs: Vec<OutputSettings>,
    /// The consumer names under which this process follows the log. They are registered in the log, so that retention
    /// keeps their unread records.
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
    kind: Kind,
    config: Mutex<ActiveConfig>,
    stalls: Mutex<StallTracker>,
    log_health: Mutex<LogHealth>,

    /// Whether the log may keep its files open between operations. The registry allows that for a limited number of
    /// named streams, to save file descriptors.
    is_active: AtomicBool,
    /// Whether the stream was removed or stopped. `run_step` holds the read lock, so no work is still running once this
    /// is true.
    is_ended: RwLock<bool>,
}

#[derive(Debug, Default)]
struct ActiveConfig {
    /// The log retention rules from the settings.
    configured_retention: Vec<LogRetention>,
    /// The log retention rules in effect. They differ from the settings after an `OverrideLogRetention`.
    retention: Vec<LogRetention>,
    outputs: Vec<Arc<Output>>,
    followers: Vec<String>,
}

impl ActiveConfig {
    /// Adopts the retention rules from the settings if they have changed, which ends any override.
    fn adopt_retention(&mut self, rules: &[LogRetention]) {
        if self.configured_retention != rules {
            self.configured_retention = rules.to_vec();
            self.retention = rules.to_vec();
        }
    }
}

impl Stream {
    /// Creates a stream for a single log, without outputs. The log is opened lazily, and need not exist yet.
    pub fn new(location: LogLocation, scratch: &Scratch, clock: &Clock) -> Stream {
        Stream::single_log(StreamLog::new(location, clock, &DedupPools::default()), scratch)
    }

    pub(crate) fn single_log(log: StreamLog, scratch: &Scratch) -> Stream {
        let stream = Stream::build(Arc::new(log), scratch.clone(), Kind::SingleLog, Vec::new());
        // A single log always keeps its files open. The limit on streams with open files applies only to named streams.
        stream.is_active().store(true, Ordering::Relaxed);
        stream
    }

    /// Creates a named stream without reading its log, so that a thousand streams can start at once.
    pub(crate) fn named(log: StreamLog, scratch: &Scratch, state: NamedState) -> NamedStream {
        let log = Arc::new(log);
        let state = Arc::new(state);
        let scratch = scratch.guarded_by(Arc::<crash_loop::CrashLoopGuard>::clone(&state.crash_guard));
        let source: Arc<dyn PlanSource> = Arc::<NamedState>::clone(&state);
        let settings = OutputSettings { name: RECORDS.to_owned(), source, sealing: SealingMode::Forced };
        let output = Arc::new(Output::new(&log, &scratch, settings.clone()));
        output.configure(settings);
        let kind = Kind::Named { state: Arc::clone(&state), output: Arc::clone(&output) };
        let stream = Stream::build(log, scratch, kind, vec![Arc::clone(&output)]);
        NamedStream::new(stream, state, output)
    }

    fn build(log: Arc<StreamLog>, scratch: Scratch, kind: Kind, outputs: Vec<Arc<Output>>) -> Stream {
        Stream(Arc::new(Shared {
            log,
            scratch,
            kind,
            config: Mutex::new(ActiveConfig { outputs, ..ActiveConfig::default() }),
            stalls: Mutex::default(),
            log_health: Mutex::default(),
            is_active: AtomicBool::new(false),
            is_ended: RwLock::new(false),
        }))
    }

    /// Applies new settings to a single log, and reloads the plans. Unchanged outputs are not interrupted.
    ///
    /// When this returns, every sealer and follower is registered as a consumer of the log, or else all trims fail
    /// until it is.
    pub fn configure(&self, settings: SingleLogConfig) {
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
            let mut config = locked(&self.0.config);
            config.adopt_retention(&settings.retention);
            config.outputs = outputs;
            config.followers = settings.followers;
        }
        if let Ok(opened) = self.0.log.opened() {
            let _retried_before_each_trim = self.register_consumers(&opened.reader);
        }
    }

    /// Returns whether this process has appended any record to the stream. Does not block.
    pub fn has_appended(&self) -> bool {
        locked(self.log().ingest_rate()).records > 0
    }

    /// Returns the location of the stream's log.
    pub fn location(&self) -> &LogLocation {
        &self.0.log.location
    }

    /// Returns the stream's outputs. Does not block.
    pub fn outputs(&self) -> Vec<Arc<Output>> {
        locked(&self.0.config).outputs.clone()
    }

    pub(crate) fn log(&self) -> &Arc<StreamLog> {
        &self.0.log
    }

    /// Returns the log retention rules in effect. Does not block.
    pub(crate) fn log_retention(&self) -> Vec<LogRetention> {
        let mut config = locked(&self.0.config);
        if let Some(settings) = self.stream_settings() {
            config.adopt_retention(&settings.log_retention);
        }
        config.retention.clone()
    }

    pub(crate) fn ensure_not_compacted(&self) -> Result<(), Error> {
        if self.is_compacted() {
            return Err(Unconsumed::CompactedTopic(self.name().to_owned()).into());
        }
        Ok(())
    }

    /// Overrides the log retention rules until the stream settings next change, and applies them immediately.
    pub(crate) fn override_log_retention(&self, rules: Vec<LogRetention>) -> Result<(), Error> {
        self.ensure_not_compacted()?;
        // `log_retention` adopts any pending change of the stream's retention settings. Call it first, because adopting
        // that change later would end the override.
        self.log_retention();
        LogRetention::apply(&rules, &self.writer_for_trim()?)?;
        locked(&self.0.config).retention = rules;
        locked(&self.0.log_health).retention_error = None;
        Ok(())
    }

    /// Returns the log's writer for a trim. First registers this process's sealers and followers as consumers, so that
    /// retention keeps their unread records. That is repeated before each trim, because the log may have been replaced.
    pub(crate) fn writer_for_trim(&self) -> Result<Log, Error> {
        let writer = self.0.log.writer()?;
        self.register_consumers(writer.reader())?;
        self.restore_groups()?;
        self.skip_unreadable();
        self.before_trim();
        Ok(writer)
    }

    /// Registers all sealers and followers as consumers. Tries all of them, and then returns the first error.
    fn register_consumers(&self, log: &Reader) -> Result<(), Error> {
        let followers = locked(&self.0.config).followers.clone();
        let followers = followers.iter().map(|name| Ok(register(log, name, Role::Follower)?));
        let registered: Vec<_> =
            self.outputs().iter().map(|output| output.register(log)).chain(followers).collect();
        registered.into_iter().collect()
    }

    /// Starts a read. Returns a cursor, and a rollback error if the client's start
    /// record was rolled back. Does not create a missing consumer: [`CreateConsumer`](crate::CreateConsumer) does that.
    ///
    /// # Errors
    /// [`Error::WrongLog`], and those of the log.
    pub fn read(&self, params: &ReadSpec) -> Result<(RecordReader, Option<rtrans::Error>), Error> {
        self.ensure_ids_final()?;
        let opened = self.0.log.opened()?;
        let log = &opened.reader;
        let mut tries = 0;
        loop {
            // The log's state is captured before anything is read, so that a concurrent rollback is detected.
            let moment = log.moment();
            let (from, rollback) = params.resolve(log, self)?;
            let follow = RecordReader::new(self.clone(), log.follow(from));
            let Some(name) = &params.consumer else { return Ok((follow, rollback)) };
            let unchanged = match from.previous() {
                Some(last) => log.expect_kept(last, moment),
                None => Ok(()),
            };
            match unchanged {
                Ok(()) => {
                    opened.consumers.record_read(name, moment);
                    return Ok((follow, rollback));
                }
                Err(error) if tries == ROLLBACK_RETRIES_MAX => return Err(error.into()),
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

    /// Returns whether the consumer `name` is a sealer or a relay (which replicates the log to NATS). The position of
    /// such a consumer records which data is sealed or replicated.
    pub fn is_internal_consumer(&self, name: &str) -> bool {
        self.reader().is_ok_and(|log| is_sealer(&log, name) || is_relay(&log, name))
    }

    /// Removes a consumer, and its partition offsets if it belongs to a Kafka group.
    pub(crate) fn remove_consumer(&self, consumer: &str) -> Result<(), Error> {
        let opened = self.log().opened()?;
        opened.consumers.remove(&opened.reader, consumer)?;
        // Removing a consumer must work on a full disk. Its name then stays reserved.
        let _kept = self.as_named().map(|named| named.set_owner(consumer.to_owned(), None));
        self.invalidate_group_offsets(consumer)
    }

    /// Returns the state of the log, with up to `consumers_max` consumers, chosen by largest lag.
    ///
    /// # Errors
    /// Those of the log.
    pub fn state(&self, consumers_max: usize) -> Result<LogState, Error> {
        // The state is reported even if that fails, as it may on a full disk.
        let _retried = self.restore_groups();
        let log = self.reader()?;
        let mut consumers = log.consumers()?;
        self.correct_lag(&mut consumers);
        if consumers.len() > consumers_max {
            consumers.sort_unstable_by_key(|status| Reverse(status.lag));
            consumers.truncate(consumers_max);
        }
        Ok(self.state_with(&log, consumers))
    }

    /// Returns the state of the log, in which `consumer` is the only consumer listed.
    ///
    /// # Errors
    /// Those of the log.
    pub fn state_for_consumer(&self, consumer: &str) -> Result<LogState, Error> {
        let log = self.reader()?;
        let mut status = log.consumer_status(consumer)?;
        self.correct_lag(status.as_mut_slice());
        Ok(self.state_with(&log, status))
    }

    pub(crate) fn state_with(
        &self,
        log: &Reader,
        consumers: impl IntoIterator<Item = ConsumerStatus>,
    ) -> LogState {
        let clock = &self.0.log.clock;
        let state = |status| {
            let stalled_for = locked(&self.0.stalls).stalled_for(&status, clock.monotonic());
            ConsumerState::new(log, status, clock.wall(), stalled_for)
        };
        // `next_id` refreshes the reader's cached state of the log. Call it before `first`, which would otherwise be
        // stale.
        let next = log.next_id();
        let in_base = self.known_first_id().ok().filter(|first| *first < log.first_id());
        let first = in_base.or(log.first()).filter(|first| *first < next);
        let retention = self.log_retention();
        LogState { first, next, consumers: consumers.into_iter().map(state).collect(), retention }
    }

    /// Returns the sealing backlog of each dataset.
    pub fn backlogs(&self) -> Vec<Backlog> {
        let backlog = |output: &Arc<Output>| {
            let plan = output.known_plan()?;
            let log = self.reader().ok()?;
            // A sealer that has not started yet is not a consumer, and its backlog is the whole log.
            let lag = log.count(log.first_id()..log.next_id());
            let not_started = || ConsumerStatus { name: plan.consumer.clone(), position: None, lag };
            let status = log.consumer_status(&plan.consumer).ok()?.unwrap_or_else(not_started);
            let sealer = self.state_with(&log, [status]).consumers.pop()?;
            Some(Backlog {
                dataset: plan.dataset.clone(),
                records: sealer.status.lag,
                age: sealer.lag_time.unwrap_or_default(),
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
    pub fn failed_appends(&self) -> u64 {
        self.0.log.failed_appends.load(Ordering::Relaxed)
    }

    /// Runs `work` on the stream, or returns `None` if `Stream::end` was called. Afterwards, closes the log's files
    /// unless `is_active` allows them to stay open.
    pub(crate) fn run_step<T>(&self, work: impl FnOnce(&Stream) -> T) -> Option<T> {
        let is_ended = self.0.is_ended.read().unwrap_or_else(PoisonError::into_inner);
        let result = (!*is_ended).then(|| work(self));
        if !self.is_active().load(Ordering::Relaxed) {
            self.0.log.release_files();
        }
        result
    }

    /// Like [`Stream::run_step`], but returns an error if the stream was removed.
    pub(crate) fn unless_removed<T>(
        &self,
        work: impl FnOnce(&Stream) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.run_step(work).ok_or_else(|| NoStream::Removed(self.name().to_owned()))?
    }

    pub(crate) fn is_active(&self) -> &AtomicBool {
        &self.0.is_active
    }

    /// Ends the stream: aborts any table rewrite for a type override, waits for running calls of `run_step`, and closes
    /// the log.
    pub(crate) fn end(&self) {
        self.before_end();
        *self.0.is_ended.write().unwrap_or_else(PoisonError::into_inner) = true;
        self.close_quietly();
    }

    pub(crate) fn close_quietly(&self) {
        if let Err(error) = self.close() {
            tracing::debug!(log = %self.location(), %error, "the log had failed before it was closed");
        }
    }

    /// Makes all records durable, and lets other processes write the log. Every later change fails.
    ///
    /// # Errors
    /// Those of [`Log::close`].
    pub fn close(&self) -> Result<(), Error> {
        self.before_close();
        Ok(self.0.log.close()?)
    }
}

#[cfg(test)]
#[path = "../../tests/unit/timers.rs"]
mod timers;
