//! `RecordRef`: a client's reference to a record.

use rtrans::{Likeness, Place, Reader, TransId};

use crate::error::{Error, WrongLog};

/// A client's reference to a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordRef {
    /// A plain record id. 0 means no record.
    Id(u64),
    /// A place (record id and timeline), which stays unique even if a rollback reuses the id.
    Place(Place),
}

impl RecordRef {
    /// Parses a record id, or a place in the format of a record's `at` field.
    ///
    /// # Errors
    /// Returns a message if the string is neither.
    pub fn parse(text: &str) -> Result<RecordRef, String> {
        if let Ok(place) = text.trim().parse() {
            return Ok(RecordRef::Place(place));
        }
        let id = text.trim().parse().map(RecordRef::Id);
        id.map_err(|_| "expected a record id, or a record's `at` value".to_owned())
    }

    /// Resolves the reference to a record id. If the record was rolled back, returns the last surviving record and the
    /// rollback error.
    pub(crate) fn resolve(self, reader: &Reader) -> Result<(Option<TransId>, Option<rtrans::Error>), Error> {
        let place = match self {
            RecordRef::Id(id) => return Ok((TransId::new(id), None)),
            RecordRef::Place(place) => place,
        };
        match reader.look(place)? {
            Likeness::Same => Ok((Some(place.id), None)),
            Likeness::Until(after) => Ok((after, Some(rtrans::Error::RolledBack { after }))),
            Likeness::Other => Err(WrongLog::Record(place).into()),
        }
    }
}
