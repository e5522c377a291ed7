//! `Read`: where a reader wants to begin.

use std::time::SystemTime;

use rtrans::{Reader, TransId};

use crate::error::Error;
use crate::log::record_ref::RecordRef;

/// Where a reader begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Read {
    /// The last record that the reader already has. It counts before all else.
    pub after: Option<RecordRef>,
    /// Begins after the position of this consumer, unless `start` names a record.
    pub consumer: Option<String>,
    /// Where a reader without a position begins.
    pub start: Start,
}

/// Where a reader begins that has no position yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// With the first record that is left.
    First,
    /// With the next record that is appended.
    End,
    /// With the first record since a time.
    Time(SystemTime),
    /// With this record.
    Record(RecordRef),
}

/// The first record for a reader, and the rollback of the record that it has named, if there was one.
pub(crate) type Beginning = (TransId, Option<rtrans::Error>);

impl Read {
    pub(crate) fn find(&self, log: &Reader) -> Result<Beginning, Error> {
        let status = self.consumer.as_ref().map(|name| log.consumer_status(name)).transpose()?.flatten();
        if let Some(after) = self.after {
            let (id, rollback) = after.find(log)?;
            return Ok((TransId::after(id), rollback));
        }
        match status.filter(|_| !matches!(self.start, Start::Record(_))) {
            Some(status) => Ok((TransId::after(status.position).max(log.first_id()), None)),
            None => self.start.find(log),
        }
    }
}

impl Start {
    pub(crate) fn find(self, log: &Reader) -> Result<Beginning, Error> {
        // Read before a time is looked up, so that records that arrive in the meantime are not skipped.
        let next = log.next_id();
        Ok(match self {
            Start::First => (log.first_id(), None),
            Start::End => (next, None),
            Start::Time(time) => (log.seek_time(time)?.unwrap_or(next), None),
            Start::Record(record) => match record.find(log)? {
                (id, None) => (id.unwrap_or_else(|| log.first_id()), None),
                (kept, rollback) => (TransId::after(kept), rollback),
            },
        })
    }
}
