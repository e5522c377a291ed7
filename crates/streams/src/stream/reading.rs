//! `RecordReader`: tails a stream, and takes the records that have left its log from its base.

use std::ops::Range;
use std::time::{Duration, SystemTime};
use std::vec;

use rtrans::{Follow, Place, Record, TransId};

use crate::error::Error;
use crate::log::read::EarlierRecords;
use crate::stream::Stream;

/// A cursor over a stream's records, including future ones. It also returns those that
/// [`UnreadableRecords::hides`](crate::UnreadableRecords::hides).
#[derive(Debug)]
pub struct RecordReader {
    stream: Stream,
    follow: Follow,
    /// The ids that `follow` has passed because they were trimmed, and that are still to be looked up in the base.
    trimmed: Range<TransId>,
    /// The rest of the last segment that was read.
    buffered: vec::IntoIter<Record>,
}

impl RecordReader {
    pub(super) fn new(stream: Stream, follow: Follow) -> RecordReader {
        RecordReader {
            stream,
            follow,
            trimmed: TransId::FIRST..TransId::FIRST,
            buffered: vec::IntoIter::default(),
        }
    }

    /// Returns the id at which reading the log continues.
    pub fn position_in_log(&self) -> Option<TransId> {
        self.follow.position()
    }

    /// Returns the place of a record that was read.
    pub fn place(&self, id: TransId) -> Place {
        self.follow.place(id)
    }

    /// Waits for the next record, as [`Follow::next_announced`] does.
    ///
    /// # Errors
    /// Those of that method, as [`Error::Log`], and those of the store.
    pub fn next_announced(
        &mut self,
        timeout: Duration,
        announce: &mut dyn FnMut(usize),
    ) -> Result<Option<Record>, Error> {
        loop {
            if let Some(record) = self.buffered.next() {
                return Ok(Some(record));
            }
            if !self.trimmed.is_empty() {
                self.read_segment(announce)?;
                continue;
            }
            let position = self.follow.position();
            match (self.follow.next_announced(timeout, announce), position) {
                (Err(rtrans::Error::Trimmed { first }), Some(from)) if from < first => {
                    self.trimmed = from..first;
                }
                (next, _) => return next.map_err(Error::Log),
            }
        }
    }

    /// Passes the first of the trimmed ids, and buffers the records that the base has of them.
    fn read_segment(&mut self, announce: &mut dyn FnMut(usize)) -> Result<(), Error> {
        let Range { start, end } = self.trimmed;
        let Some(base) = self.stream.earlier_records()? else { return self.skip_to(end) };
        if start < base.first_id() {
            return self.skip_to(base.first_id().min(end));
        }
        let Some(segment) = base.segments().iter().find(|segment| segment.ids().end > start.get()) else {
            self.trimmed.start = end;
            return Ok(());
        };

        self.buffered = vec::IntoIter::default();
        announce(usize::try_from(2 * segment.bytes).unwrap_or(usize::MAX / 4));
        let records = match base.read(segment) {
            // A merge deletes the segments that it has replaced.
            Err(_) if self.stream.earlier_records()?.is_none_or(|latest| latest.number > base.number) => {
                return Ok(());
            }
            records => records?,
        };
        let wanted = records.iter().filter(|kept| self.trimmed.contains(&kept.record.id));
        self.buffered = wanted.map(|kept| kept.record.to_record()).collect::<Vec<_>>().into_iter();
        self.trimmed.start = TransId::new(segment.ids().end).map_or(end, |next| next.min(end));
        Ok(())
    }

    /// Passes ids that neither base nor log has. That is an error, unless nobody could have read them.
    fn skip_to(&mut self, first: TransId) -> Result<(), Error> {
        let skipped = std::mem::replace(&mut self.trimmed.start, first);
        let unreadable = self.stream.unreadable_records()?;
        if first.previous().is_some_and(|last| unreadable.covers(skipped..=last)) {
            return Ok(());
        }
        Err(Error::Log(rtrans::Error::Trimmed { first }))
    }
}

impl EarlierRecords for Stream {
    fn first_earlier(&self, since: Option<SystemTime>) -> Result<Option<TransId>, Error> {
        let Some(base) = self.earlier_records()? else { return Ok(None) };
        let first = since.map_or(Ok(base.first_id()), |time| base.seek_time(time))?;
        Ok(Some(first).filter(|first| *first < base.end()))
    }
}
