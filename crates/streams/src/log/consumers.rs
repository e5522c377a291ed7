//! Creates and removes the consumers of a log, and commits their positions.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::{Clock, locked};
use rtrans::{Moment, Reader, TransId};

use crate::error::{AmbiguousId, Error};
use crate::id_set::IdSet;
use crate::log::read::{EarlierRecords, StartPosition};
use crate::log::record_ref::RecordRef;

/// A commit of a record id without a timeline is rejected as ambiguous if a rollback within this window may have reused
/// the id. Applies to consumers that have not read from this process, so that the time of their read is unknown.
const ROLLBACK_WINDOW: Duration = Duration::from_hours(1);

/// For each consumer of one log, the log's state when the consumer last started reading from this process. Commits use
/// it to detect rollbacks since that read.
///
/// A consumer's entry is locked while its position changes, which serializes concurrent commits.
#[derive(Debug, Default)]
pub(crate) struct ConsumerSessions {
    read_at: Mutex<HashMap<String, Arc<Mutex<Option<Moment>>>>>,
    /// Whether the consumers of Kafka groups have been checked for positions that damage has destroyed.
    pub(crate) are_groups_restored: Mutex<bool>,
}

impl ConsumerSessions {
    fn entry(&self, name: &str) -> Arc<Mutex<Option<Moment>>> {
        Arc::clone(locked(&self.read_at).entry(name.to_owned()).or_default())
    }

    pub(crate) fn record_read(&self, name: &str, moment: Moment) {
        *locked(&self.entry(name)) = Some(moment);
    }

    /// Creates a consumer unless it exists. Returns whether it was created.
    pub(crate) fn create(
        &self,
        log: &Reader,
        earlier: &impl EarlierRecords,
        name: &str,
        start: StartPosition,
    ) -> Result<bool, Error> {
        if log.consumer_status(name)?.is_some() {
            return Ok(false);
        }
        // A consumer position must not be beyond the end of the log.
        let begin = start.resolve(log, earlier)?.0.min(log.next_id());
        let entry = self.entry(name);
        let _guard = locked(&entry);
        match log.consumer(name) {
            Ok(mut consumer) if consumer.is_new() => consumer.reset(begin.previous())?,
            // Another request or process created the consumer first.
            Ok(_) | Err(rtrans::Error::Locked { .. }) => return Ok(false),
            Err(error) => return Err(error.into()),
        }
        Ok(true)
    }

    /// Sets the position of a consumer, and returns whether the consumer is new. `is_foreign` means that the log
    /// directory was replaced externally.
    pub(crate) fn commit(
        &self,
        log: &Reader,
        is_foreign: bool,
        name: &str,
        record: RecordRef,
        clock: &Clock,
    ) -> Result<bool, Error> {
        let entry = self.entry(name);
        let read_at = locked(&entry);
        let mut consumer = match log.consumer(name) {
            Ok(consumer) => consumer,
            Err(error) => {
                // Remove the in-memory state that `self.entry` has just created for this consumer, so that invalid
                // consumer names do not accumulate.
                if matches!(error, rtrans::Error::BadName { .. }) {
                    locked(&self.read_at).remove(name);
                }
                return Err(error.into());
            }
        };
        let (position, _) = record.resolve(log)?;
        if let (RecordRef::Id(_), Some(id)) = (record, position) {
            ensure_unambiguous(log, is_foreign, id, *read_at, clock)?;
        }
        let is_new = consumer.is_new();
        consumer.reset(position)?;
        Ok(is_new)
    }

    /// Moves a consumer past the records directly ahead of it that nobody can read. `first` is the stream's first record.
    pub(crate) fn skip(
        &self,
        log: &Reader,
        first: TransId,
        name: &str,
        unreadable: &IdSet,
    ) -> Result<(), Error> {
        let entry = self.entry(name);
        let _guard = locked(&entry);
        let Some(status) = log.consumer_status(name)? else { return Ok(()) };
        let next = TransId::after(status.position).max(first).get();
        let readable = unreadable.first_absent(next).min(log.next_id().get());
        if readable <= next {
            return Ok(());
        }
        match log.consumer(name) {
            // Another process has the consumer open and commits its position itself, so leave the position unchanged.
            Err(rtrans::Error::Locked { .. }) => Ok(()),
            consumer => Ok(consumer?.reset(TransId::new(readable - 1))?),
        }
    }

    pub(crate) fn remove(&self, log: &Reader, name: &str) -> Result<(), Error> {
        if !log.remove_consumer(name)? {
            return Err(Error::NoConsumer(name.to_owned()));
        }
        locked(&self.read_at).remove(name);
        Ok(())
    }
}

/// Fails if `id` may refer to a record that was rolled back or belonged to a replaced log. `read_at` is the log's state
/// when the client started reading, if known.
pub(crate) fn ensure_unambiguous(
    log: &Reader,
    is_foreign: bool,
    id: TransId,
    read_at: Option<Moment>,
    clock: &Clock,
) -> Result<(), Error> {
    if read_at.is_none() && is_foreign {
        return Err(AmbiguousId::LogReplaced.into());
    }
    let since = read_at.unwrap_or_else(|| Moment::at(clock.wall() - ROLLBACK_WINDOW));
    log.expect_kept(id, since).map_err(|error| AmbiguousId::RolledBack(error).into())
}
