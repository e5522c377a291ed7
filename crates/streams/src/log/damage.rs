//! Recognizes a log whose damage has destroyed the start of a timeline.
//!
//! A timeline begins with a control in the first batch that a writer appends. If that batch is damaged, the log no longer
//! knows the timeline, and counts the writer's intact records to the one before it. A place that was saved earlier then
//! seems to belong to another log. One that is saved meanwhile seems rolled back once the damaged file is replaced by an
//! intact copy.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rtrans::{Error, Likeness, Moment, Place, Reader, TransId};

/// A log, and whether its writer found damage when it opened it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DamageCheck<'a> {
    pub(crate) log: &'a Reader,
    pub(crate) found_damage: bool,
}

impl DamageCheck<'_> {
    /// Returns whether the log is known to have damage, given up or not, and so may have lost controls. Does not scan it.
    pub(crate) fn is_damaged(self) -> Result<bool, Error> {
        Ok(self.found_damage || !self.log.gaps()?.is_empty())
    }

    /// Like [`Reader::look`], but also recognizes a record whose timeline was lost or has come back. `appended_at` is
    /// when the record at `place` was appended, if that is known.
    pub(crate) fn look(self, place: Place, appended_at: Option<SystemTime>) -> Result<Likeness, Error> {
        let likeness = self.log.look(place)?;
        if likeness == Likeness::Same || place.id >= self.log.next_id() {
            return Ok(likeness);
        }
        let has_same_time = appended_at.is_some() && append_time(self.log, place.id) == appended_at;
        // Times stand still after the clock was set back, so a known rollback overrules them.
        let since = Moment::at(UNIX_EPOCH + Duration::from_micros(place.timeline()));
        if has_same_time && self.log.expect_kept(place.id, since).is_ok() {
            return Ok(Likeness::Same);
        }
        // A record that has taken over the id is on a later timeline. Only a loss moves one to an earlier timeline.
        let is_on_earlier = self.log.place(place.id).timeline() < place.timeline();
        let is_lost = likeness == Likeness::Other
            && is_on_earlier
            && (self.is_damaged()? || matches!(self.log.read(place.id), Err(Error::Corrupt(_))));
        Ok(if is_lost { Likeness::Same } else { likeness })
    }
}

/// Returns when a record was appended, or `None` if it cannot be found.
pub(crate) fn append_time(log: &Reader, id: TransId) -> Option<SystemTime> {
    log.peek(id)?.appended_at
}

/// Returns whether a record that was damaged can be read again, because its file was replaced by an intact copy.
pub(crate) fn is_repaired(log: &Reader, id: TransId) -> bool {
    matches!(log.read(id), Ok(Some(_)))
}
