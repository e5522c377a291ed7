//! Parses and formats ranges of record ids: a single id, `a..b` (half-open), `a..=b`, `a..` or `..b`.
//!
//! Empty ranges are rejected, and so is anything but plain decimal numbers.

use std::ops::{Bound, Range};

use rtrans::TransId;

/// A half-open range of record ids from the command line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordRange {
    /// Ids start at 1. A start of 0 and an end of `u64::MAX` mean that the range is unbounded on that side.
    pub ids: Range<u64>,
    /// Whether the user gave a single id instead of a range.
    pub is_single: bool,
}

impl RecordRange {
    /// Returns the range of all records.
    pub fn all() -> RecordRange {
        RecordRange { ids: 0..u64::MAX, is_single: false }
    }

    /// Returns the bounds for a log scan. If the user gave a start, the scan reports any records in the range that were
    /// already trimmed from the log.
    pub fn bounds(&self) -> (Bound<TransId>, Bound<TransId>) {
        let end = TransId::new(self.ids.end).unwrap_or(TransId::FIRST);
        (TransId::new(self.ids.start).map_or(Bound::Unbounded, Bound::Included), Bound::Excluded(end))
    }

    /// Formats the range as a single id, `a..` or `a..b`.
    pub fn format(&self) -> String {
        match (self.is_single, self.ids.end) {
            (true, _) => self.ids.start.to_string(),
            (false, u64::MAX) => format!("{}..", self.ids.start),
            (false, end) => format!("{}..{end}", self.ids.start),
        }
    }
}

/// Parses an id, which has only decimal digits.
pub(crate) fn parse_record_id(text: &str) -> Result<u64, String> {
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(format!("{text:?} is not a record id (decimal digits)"));
    }
    text.parse().map_err(|_| too_high(text))
}

/// Returns the error message for an id that is too high. `u64::MAX` is not an id, because a half-open range needs the
/// id after it.
fn too_high(text: &str) -> String {
    format!("{text} is too high: ids end at {}", u64::MAX - 1)
}

/// Parses `7`, `a..b`, `a..=b`, `a..`, `..b`, `..=b`, `..`.
pub(crate) fn parse_record_range(text: &str) -> Result<RecordRange, String> {
    let Some((start, end)) = text.split_once("..") else {
        let id = parse_record_id(text)?;
        if id == 0 {
            return Err("ids start at 1".to_string());
        }
        let end = id.checked_add(1).ok_or_else(|| too_high(text))?;
        return Ok(RecordRange { ids: id..end, is_single: true });
    };
    let start = if start.is_empty() { 0 } else { parse_record_id(start)? };
    let end = match end.strip_prefix('=') {
        Some(last) => parse_record_id(last)?.checked_add(1).ok_or_else(|| too_high(last))?,
        None if end.is_empty() => u64::MAX,
        None => parse_record_id(end)?,
    };
    // Ids begin with 1, so a range with the end 0 or 1 is empty.
    if start.max(1) < end {
        Ok(RecordRange { ids: start..end, is_single: false })
    } else {
        Err(format!("the record range {text} is empty"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(text: &str) -> Range<u64> {
        parse_record_range(text).unwrap().ids
    }

    #[test]
    fn ranges_are_read_in_every_form() {
        assert_eq!((ids("7"), ids("3..5"), ids("3..=5")), (7..8, 3..5, 3..6));
        assert_eq!((ids("3.."), ids("..5"), ids("..=5"), ids("..")), (3..u64::MAX, 0..5, 0..6, 0..u64::MAX));
    }

    #[test]
    fn what_is_not_a_range_with_records_is_rejected() {
        for text in [
            "",
            "0",
            "x",
            "5..5",
            "6..5",
            "..0",
            "-1..5",
            "1..=",
            "1...5",
            "1..2..3",
            " 1",
            "18446744073709551616",
        ] {
            assert!(parse_record_range(text).is_err(), "{text:?} was taken");
        }
        for text in ["18446744073709551615", "1..=18446744073709551615", "99999999999999999999"] {
            let reason = parse_record_range(text).unwrap_err();
            assert!(reason.ends_with("is too high: ids end at 18446744073709551614"), "{reason}");
        }
    }
}
