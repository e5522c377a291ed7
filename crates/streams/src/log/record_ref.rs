//! `RecordRef`: how a caller names a record.

use rtrans::{Likeness, Place, Reader, TransId};

use crate::error::Error;

/// How a caller names a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordRef {
    /// By its id. 0 stands for no record.
    Id(u64),
    /// By its place, which is unique even if the id was given several times.
    Place(Place),
}

impl RecordRef {
    /// Reads an id, or a place as in a record's `at`.
    ///
    /// # Errors
    /// Says that it is neither.
    pub fn parse(text: &str) -> Result<RecordRef, String> {
        if let Ok(place) = text.trim().parse() {
            return Ok(RecordRef::Place(place));
        }
        let id = text.trim().parse().map(RecordRef::Id);
        id.map_err(|_| "it is no id of a record, and not what `at` says of one".to_owned())
    }

    /// Returns the record's id. If the record was rolled back, returns the last record that was kept, and the
    /// rollback.
    pub(crate) fn find(self, reader: &Reader) -> Result<(Option<TransId>, Option<rtrans::Error>), Error> {
        let place = match self {
            RecordRef::Id(id) => return Ok((TransId::new(id), None)),
            RecordRef::Place(place) => place,
        };
        match reader.look(place)? {
            Likeness::Same => Ok((Some(place.id), None)),
            Likeness::Until(after) => Ok((after, Some(rtrans::Error::RolledBack { after }))),
            Likeness::Other => Err(Error::OtherLog(format!(
                "{place} is a record of another log, or of a copy that was appended to by itself"
            ))),
        }
    }
}
