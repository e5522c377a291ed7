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

/// The records of a stream that precede its log.
pub(crate) trait EarlierRecords {
    /// Returns the first of them, or the first one that was appended at or after `since`.
    fn first_earlier(&self, since: Option<SystemTime>) -> Result<Option<TransId>, Error>;
}

/// The first record to read, and the rollback error if the record that the client named was rolled back.
pub(crate) type ResolvedStart = (TransId, Option<rtrans::Error>);

impl ReadSpec {
    pub(crate) fn resolve(
        &self,
        log: &Reader,
        earlier: &impl EarlierRecords,
    ) -> Result<ResolvedStart, Error> {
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
            let next = TransId::after(status.position);
            return Ok((
                if next < log.first_id() { next.max(first_record(log, earlier)?) } else { next },
                None,
            ));
        }
        self.start.resolve(log, earlier)
    }
}

impl StartPosition {
    pub(crate) fn resolve(self, log: &Reader, earlier: &impl EarlierRecords) -> Result<ResolvedStart, Error> {
        // The log's end is the fallback if no record has the requested time. It is read before that lookup, so that
        // records appended in between are not skipped.
        let next = log.next_id();
        Ok(match self {
            StartPosition::First => (first_record(log, earlier)?, None),
            StartPosition::End => (next, None),
            StartPosition::Time(time) => {
                let found = log.seek_time(time)?.unwrap_or(next);
                let is_first = log.count(log.first_id()..found) == 0;
                (if is_first { earlier.first_earlier(Some(time))?.unwrap_or(found) } else { found }, None)
            }
            StartPosition::Record(record) => match record.resolve(log)? {
                (Some(id), None) => (id, None),
                (None, None) => (first_record(log, earlier)?, None),
                (kept, rollback) => (TransId::after(kept), rollback),
            },
        })
    }
}

fn first_record(log: &Reader, earlier: &impl EarlierRecords) -> Result<TransId, Error> {
    // Read first, because records may leave the log in between.
    let first = log.first_id();
    Ok(earlier.first_earlier(None)?.unwrap_or(first))
}
