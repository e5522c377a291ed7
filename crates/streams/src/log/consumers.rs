//! The consumers that read through this process: makes them, moves them and removes them.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::{Clock, locked};
use rtrans::{Moment, Reader, TransId};

use crate::error::Error;
use crate::log::read::Start;
use crate::log::record_ref::RecordRef;

/// For consumers that have not read from this process: a rollback within this time makes a plain id ambiguous.
const ROLLBACK_COUNTS: Duration = Duration::from_hours(1);

/// The state of one log when each consumer last began to read here. A consumer's entry is locked while its
/// position is changed, because several commits may arrive at the same time.
#[derive(Debug, Default)]
pub(crate) struct Readings(Mutex<HashMap<String, Arc<Mutex<Option<Moment>>>>>);

impl Readings {
    fn of(&self, name: &str) -> Arc<Mutex<Option<Moment>>> {
        Arc::clone(locked(&self.0).entry(name.to_owned()).or_default())
    }

    pub(crate) fn note(&self, name: &str, moment: Moment) {
        *locked(&self.of(name)) = Some(moment);
    }

    /// Makes a consumer, unless there is one. Returns whether it is new.
    pub(crate) fn join(&self, log: &Reader, name: &str, start: Start) -> Result<bool, Error> {
        if log.consumer_status(name)?.is_some() {
            return Ok(false);
        }
        // A position is never beyond the end of the log.
        let begin = start.find(log)?.0.min(log.next_id());
        let known = self.of(name);
        let _turn = locked(&known);
        match log.consumer(name) {
            Ok(mut consumer) if consumer.is_new() => consumer.reset(begin.previous())?,
            // Another request or another process was first.
            Ok(_) | Err(rtrans::Error::Locked { .. }) => return Ok(false),
            Err(error) => return Err(error.into()),
        }
        Ok(true)
    }

    /// Sets the position of a consumer. `is_foreign` says that somebody has put the log in the place of another.
    /// Returns whether the consumer is new.
    pub(crate) fn commit(
        &self,
        (log, is_foreign): (&Reader, bool),
        name: &str,
        record: RecordRef,
        clock: &Clock,
    ) -> Result<bool, Error> {
        let known = self.of(name);
        let read = locked(&known);
        let mut consumer = log.consumer(name).inspect_err(|error| {
            // A name that is none must not be remembered.
            if matches!(error, rtrans::Error::BadName { .. }) {
                locked(&self.0).remove(name);
            }
        })?;
        let (position, _) = record.find(log)?;
        if let (RecordRef::Id(_), Some(id)) = (record, position) {
            expect_unambiguous((log, is_foreign), id, *read, clock)?;
        }
        let is_new = consumer.is_new();
        consumer.reset(position)?;
        Ok(is_new)
    }

    /// Moves a consumer over the next records for which `is_skipped` holds.
    pub(crate) fn skip_while(
        &self,
        log: &Reader,
        name: &str,
        is_skipped: impl Fn(TransId) -> bool,
    ) -> Result<(), Error> {
        let known = self.of(name);
        let _turn = locked(&known);
        let Some(status) = log.consumer_status(name)? else { return Ok(()) };
        let unread = TransId::after(status.position).max(log.first_id()).get()..log.next_id().get();
        let Some(last) = unread.filter_map(TransId::new).take_while(|id| is_skipped(*id)).last() else {
            return Ok(());
        };
        match log.consumer(name) {
            // A process that has the consumer open commits by itself.
            Err(rtrans::Error::Locked { .. }) => Ok(()),
            consumer => Ok(consumer?.reset(Some(last))?),
        }
    }

    pub(crate) fn leave(&self, log: &Reader, name: &str) -> Result<(), Error> {
        if !log.remove_consumer(name)? {
            return Err(Error::NoConsumer(name.to_owned()));
        }
        locked(&self.0).remove(name);
        Ok(())
    }
}

/// Fails if an id may be that of a record which is gone. `read` is when its sender began to read, if that is known.
pub(crate) fn expect_unambiguous(
    (log, is_foreign): (&Reader, bool),
    id: TransId,
    read: Option<Moment>,
    clock: &Clock,
) -> Result<(), Error> {
    if read.is_none() && is_foreign {
        return Err(Error::OldId("another log is in the place of the one that this id is of".to_owned()));
    }
    let since = read.unwrap_or_else(|| Moment::at(clock.wall() - ROLLBACK_COUNTS));
    log.expect_kept(id, since).map_err(|error| Error::OldId(error.to_string()))
}
