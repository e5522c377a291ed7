//! Determines the record at which a read starts.

use std::time::SystemTime;

use rtrans::{Reader, TransId};

use crate::error::Error;
use crate::log::record_ref::RecordRef;

/// Specifies where a read starts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadSpec {
    /// The last record that the client already has. Takes precedence over the other fields.
    pub after: Option<RecordRef>,
    /// Starts after this consumer's committed position, unless `start` names a record.
    pub consumer: Option<String>,
    /// Where to start if there is no committed position.
    pub start: StartPosition,
}

/// The start position for a reader that has no committed position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartPosition {
    /// The oldest retained record.
    First,
    /// The next record to be appended.
    End,
    /// The first record appended at or after this time.
    Time(SystemTime),
    /// A specific record.
    Record(RecordRef),
}

/// The first record to read, and the rollback error if the record that the client named was rolled back.
pub(crate) type ResolvedStart = (TransId, Option<rtrans::Error>);

impl ReadSpec {
    pub(crate) fn resolve(&self, log: &Reader) -> Result<ResolvedStart, Error> {
        let status = match &self.consumer {
            Some(name) => log.consumer_status(name)?,
            None => None,
        };
        if let Some(after) = self.after {
            let (id, rollback) = after.resolve(log)?;
            return Ok((TransId::after(id), rollback));
        }
        if let Some(status) = status
            && !matches!(self.start, StartPosition::Record(_))
        {
            return Ok((TransId::after(status.position).max(log.first_id()), None));
        }
        self.start.resolve(log)
    }
}

impl StartPosition {
    pub(crate) fn resolve(self, log: &Reader) -> Result<ResolvedStart, Error> {
        // The log's end is the fallback if no record has the requested time. It is read before that lookup, so that
        // records appended in between are not skipped.
        let next = log.next_id();
        Ok(match self {
            StartPosition::First => (log.first_id(), None),
            StartPosition::End => (next, None),
            StartPosition::Time(time) => (log.seek_time(time)?.unwrap_or(next), None),
            StartPosition::Record(record) => match record.resolve(log)? {
                (id, None) => (id.unwrap_or_else(|| log.first_id()), None),
                (kept, rollback) => (TransId::after(kept), rollback),
            },
        })
    }
}
