//! `TransId`, `Place` and `TypeNo`: a record's id, its id with its timeline, and its type. 0 is not a valid id, because
//! it means "none" on disk.

use std::fmt;
use std::num::NonZeroU64;
use std::str::FromStr;

use crate::names::number_of;

/// The sequence number of a record, like an offset in Kafka: 1, 2, 3 and so on, in append order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[doc(alias("offset", "LSN", "record id"))]
pub struct TransId(NonZeroU64);

impl TransId {
    /// The id of the first record of a log.
    pub const FIRST: TransId = TransId(NonZeroU64::MIN);

    /// Returns the id with this number, or `None` for 0.
    pub fn new(number: u64) -> Option<TransId> {
        NonZeroU64::new(number).map(TransId)
    }

    /// Returns the number, which is at least 1.
    pub fn get(self) -> u64 {
        self.0.get()
    }

    /// Returns the next id. Saturates at the largest number, which no log reaches.
    #[must_use]
    pub fn next(self) -> TransId {
        TransId(self.0.saturating_add(1))
    }

    /// Returns the previous id, or `None` for the first.
    pub fn previous(self) -> Option<TransId> {
        TransId::new(self.get().wrapping_sub(1))
    }

    /// Returns the id after `last`, or the first id if `last` is `None`.
    pub fn after(last: Option<TransId>) -> TransId {
        last.map_or(TransId::FIRST, TransId::next)
    }
}

impl fmt::Display for TransId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A record's id together with its timeline. Identifies the record even if the id is reused: after a rollback, and in
/// copies of a log, other records get the same ids.
///
/// The text form is `10.1797897430123456`: the id, and the number of the record's timeline. See
/// [`Reader::look`](crate::Reader::look).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[doc(alias("record position", "timeline"))]
pub struct Place {
    /// The record's id.
    pub id: TransId,
    pub(crate) timeline: u64,
}

impl Place {
    /// Returns the place of the record with this id on a timeline, which is a number from
    /// [`Place::timeline`].
    pub fn new(id: TransId, timeline: u64) -> Place {
        Place { id, timeline }
    }

    /// Returns the number that distinguishes records with the same id. It is 0 for records that were written
    /// before logs had timelines.
    pub fn timeline(self) -> u64 {
        self.timeline
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.id, self.timeline)
    }
}

/// The error from parsing a string that is not a valid place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a record id with its timeline, such as 10.1797897430123456")]
pub struct NoPlace;

impl FromStr for Place {
    type Err = NoPlace;

    fn from_str(text: &str) -> Result<Place, NoPlace> {
        let (id, timeline) = text.split_once('.').ok_or(NoPlace)?;
        let id = number_of(id).and_then(TransId::new).ok_or(NoPlace)?;
        Ok(Place { id, timeline: number_of(timeline).ok_or(NoPlace)? })
    }
}

/// Returns a pseudo-random number that is never 0 and is very unlikely to repeat. `salt` must differ between callers
/// that may have the same timestamp.
pub(crate) fn unique_number(micros: u64, salt: u64) -> u64 {
    let mixed =
        micros.wrapping_mul(0x9E37_79B9_7F4A_7C15) ^ salt.wrapping_add(1).wrapping_mul(0xD1B5_4A32_D192_ED03);
    (mixed ^ (mixed >> 29)).wrapping_mul(0xBF58_476D_1CE4_E5B9) | 1
}

/// The type of a record: a number whose meaning the user defines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct TypeNo(pub u32);

impl fmt::Display for TypeNo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_read_as_it_was_written_and_nothing_else_is_one() {
        let place = Place { id: TransId::FIRST, timeline: 1_797_897_430_123_456 };
        assert_eq!(place.to_string().parse(), Ok(place));
        for text in
            ["", "1", "1.", ".1", "0.1", "1.2.3", "1.-2", "01.2", "1.+2", " 1.2", "1.99999999999999999999"]
        {
            assert_eq!(text.parse::<Place>(), Err(NoPlace), "{text:?}");
        }
    }
}
