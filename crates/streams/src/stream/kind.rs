//! The two kinds of stream, and every behaviour that differs between them.
//!
//! A *single log* comes from the configuration, and has any number of outputs. A *named stream* belongs to the node,
//! and has one table, metadata, partitions and erasures. What only a named stream can do is a method of
//! [`NamedStream`]. Code that serves both kinds calls the methods of this file.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use rtrans::{ConsumerStatus, TransId};

use crate::base::Base;
use crate::condition::Condition;
use crate::error::Error;
use crate::log::group_name::is_group_consumer;
use crate::metadata::settings::{CleanupPolicy, EffectiveSettings};
use crate::output::{NextStep, Output};
use crate::stream::Stream;
use crate::stream::deletion::unreadable::UnreadableRecords;
use crate::stream::named::NamedState;

#[derive(Debug)]
pub(super) enum Kind {
    SingleLog,
    Named { state: Arc<NamedState>, output: Arc<Output> },
}

/// A stream with a name and a table. It dereferences to [`Stream`] for everything that a single log can do too. Cloning
/// is cheap.
#[derive(Clone, Debug)]
pub struct NamedStream {
    stream: Stream,
    pub(crate) state: Arc<NamedState>,
    /// The output that produces the stream's table.
    pub(crate) output: Arc<Output>,
}

impl Deref for NamedStream {
    type Target = Stream;

    fn deref(&self) -> &Stream {
        &self.stream
    }
}

impl From<NamedStream> for Stream {
    fn from(named: NamedStream) -> Stream {
        named.stream
    }
}

impl NamedStream {
    pub(super) fn new(stream: Stream, state: Arc<NamedState>, output: Arc<Output>) -> NamedStream {
        NamedStream { stream, state, output }
    }

    /// Like [`Stream::run_step`]: runs `work`, or returns `None` if the stream has ended.
    pub(crate) fn run_step<T>(&self, work: impl FnOnce(&NamedStream) -> T) -> Option<T> {
        self.stream.run_step(|_| work(self))
    }

    /// Like [`Stream::unless_removed`]: runs `work`, or fails if the stream was removed.
    pub(crate) fn unless_removed<T>(
        &self,
        work: impl FnOnce(&NamedStream) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.stream.unless_removed(|_| work(self))
    }
}

impl Stream {
    /// Returns this stream as a named stream, or `None` for a single log.
    pub(crate) fn as_named(&self) -> Option<NamedStream> {
        match &self.0.kind {
            Kind::SingleLog => None,
            Kind::Named { state, output } => {
                Some(NamedStream::new(self.clone(), Arc::clone(state), Arc::clone(output)))
            }
        }
    }

    /// Like [`Stream::as_named`], for a change that a single log does not support.
    pub(crate) fn to_named(&self) -> Result<NamedStream, Error> {
        self.as_named()
            .ok_or_else(|| Error::Invalid(format!("{} is not a named stream", self.location().description())))
    }

    fn named_state(&self) -> Option<&NamedState> {
        match &self.0.kind {
            Kind::SingleLog => None,
            Kind::Named { state, .. } => Some(state),
        }
    }

    pub(crate) fn is_single_log(&self) -> bool {
        self.named_state().is_none()
    }

    /// Returns the stream name, or an empty string for a single log.
    pub fn name(&self) -> &str {
        self.named_state().map_or("", |state| &state.name)
    }

    /// Returns the name of the stream's table, or `None` for a single log.
    pub(crate) fn table(&self) -> Option<&str> {
        self.named_state().map(|state| state.table.as_str())
    }

    /// Returns the stream settings, or `None` for a single log, which only [`Stream::configure`] configures.
    pub(super) fn stream_settings(&self) -> Option<Arc<EffectiveSettings>> {
        self.named_state().map(NamedState::settings)
    }

    /// Returns the seal interval, or `None` for a single log, whose plans each have their own.
    pub(super) fn seal_after(&self) -> Option<Duration> {
        self.stream_settings().map(|settings| settings.seal_after)
    }

    /// Returns whether the cleanup policy includes `compact`. Applications keep their state in such a log, so only
    /// compaction and its own retention rules may remove records.
    pub(crate) fn is_compacted(&self) -> bool {
        self.stream_settings().is_some_and(|settings| settings.cleanup != CleanupPolicy::Delete)
    }

    /// Returns whether low disk space calls for trimming the log before its retention ends. Never true of a single log.
    pub(super) fn needs_early_trim(&self) -> bool {
        self.named_state()
            .is_some_and(|state| state.node.disk_space.is_low() && !state.settings().keeps_all_records)
    }

    /// Returns the size of a named stream's log, which the error message for a full disk cites. Returns 0 while there
    /// is enough disk space.
    pub(super) fn log_bytes_if_disk_is_low(&self) -> u64 {
        match self.named_state() {
            Some(state) if state.node.disk_space.is_low() => state.node.dir.log_bytes(&state.table),
            _ => 0,
        }
    }

    /// Fails while the log has yet to be joined with its table, so that no client sees ids that will
    /// change. Does not block.
    ///
    /// # Errors
    /// [`Error::Unavailable`].
    pub fn ensure_ids_final(&self) -> Result<(), Error> {
        match self.as_named() {
            Some(named) => named.ensure_not_joining(),
            None => Ok(()),
        }
    }

    /// Returns the records that are erased or lost. Readers skip them, and neither lag nor retention counts them. The first
    /// call after a change may block on the disk.
    ///
    /// # Errors
    /// Those of the disk. The caller must not serve any record after an error.
    pub fn unreadable_records(&self) -> Result<Arc<UnreadableRecords>, Error> {
        match self.as_named() {
            Some(named) => named.load_unreadable(),
            None => Ok(Arc::default()),
        }
    }

    /// Moves consumers past the unreadable records directly ahead of them. After a failure they only hold back trims.
    pub(super) fn skip_unreadable(&self) {
        if let Some(named) = self.as_named() {
            let _retried = named.move_consumers_past_unreadable();
        }
    }

    /// Runs one sealer step for `output`, and returns when to run the next step.
    pub(crate) fn run_sealer_step(&self, output: &Output) -> NextStep {
        match self.as_named() {
            Some(named) => named.seal_step(),
            None => output.run_sealer_step(|| Ok(())),
        }
    }

    /// Runs one maintenance step for `output`, and returns when to run the next step.
    pub(crate) fn run_maintenance_step(&self, output: &Output) -> NextStep {
        match self.as_named() {
            Some(named) => named.maintenance_step(),
            None => output.run_maintenance_step(),
        }
    }

    /// Runs one step of log compaction, and returns when to run the next step.
    pub(crate) fn run_compaction_step(&self) -> NextStep {
        self.as_named().map_or(NextStep::WhenWoken, |named| named.compaction_step())
    }

    /// Returns the base, if it has records that precede the log. Blocks on the store unless the base is cached.
    pub(crate) fn earlier_records(&self) -> Result<Option<Arc<Base>>, Error> {
        self.as_named().map_or(Ok(None), |named| named.base_before_log(NamedStream::load_base))
    }

    /// Returns the first id of base and log together. Fails instead of contacting the store.
    pub(super) fn known_first_id(&self) -> Result<TransId, Error> {
        let first = self.reader()?.first_id();
        let base =
            self.as_named().map_or(Ok(None), |named| named.base_before_log(NamedStream::cached_base))?;
        Ok(base.map_or(first, |base| base.first_id()))
    }

    /// Returns whether only compaction may trim the log, because it continues a base. Does not block.
    pub(crate) fn is_trimmed_by_compaction(&self) -> bool {
        self.is_compacted() && self.stream_settings().is_some_and(|settings| settings.base_from.is_some())
    }

    /// Adds the health conditions that only a named stream has.
    pub(super) fn with_table_conditions(&self, conditions: Vec<Condition>) -> Vec<Condition> {
        match self.as_named() {
            Some(named) => named.stream_conditions(conditions),
            None => conditions,
        }
    }

    /// Makes each lag count only the records that its consumer can still read. After an error it stays an upper bound.
    pub(super) fn correct_lag(&self, consumers: &mut [ConsumerStatus]) {
        if let Some(named) = self.as_named() {
            let has_base = named.settings().base_from.is_some();
            for status in consumers {
                if has_base && is_group_consumer(&status.name) {
                    // The log knows nothing of the records in the base.
                    status.lag = named.count_unread_of_group(&status.name).unwrap_or(status.lag);
                    continue;
                }
                if status.lag > 0 {
                    status.lag = status.lag.min(named.count_unread(status).unwrap_or(u64::MAX));
                }
                if has_base {
                    status.lag += named.count_unread_in_base(status).unwrap_or(0);
                }
            }
        }
    }

    /// Restores the consumers of Kafka groups that damage has removed from the log. A single log has no groups.
    pub(crate) fn restore_groups(&self) -> Result<(), Error> {
        self.as_named().map_or(Ok(()), |named| named.restore_group_consumers())
    }

    /// Drops the partition offsets of a Kafka group whose consumer was moved or removed by something other than a group
    /// commit. A single log has no groups.
    pub(crate) fn invalidate_group_offsets(&self, consumer: &str) -> Result<(), Error> {
        match self.as_named() {
            Some(named) => named.delete_offsets_file(consumer),
            None => Ok(()),
        }
    }

    /// Saves a named stream's index of Kafka partition offsets, which could not be rebuilt from a trimmed log alone.
    pub(super) fn before_trim(&self) {
        if let Some(named) = self.as_named() {
            named.save_offset_index();
        }
    }

    /// Aborts any merge, and any table rewrite for a pin, which could delay the stream's removal for hours.
    pub(super) fn before_end(&self) {
        if let Some(state) = self.named_state() {
            state.abort_pins("the stream was removed");
            state.compaction.cancel();
        }
    }

    /// Marks the shutdown as orderly, so that it does not count as a crash. `CrashLoopGuard` pauses a table after
    /// repeated crashes.
    pub(super) fn before_close(&self) {
        if let Some(state) = self.named_state() {
            state.crash_guard.close();
            state.compaction.cancel();
        }
    }
}
