//! Parses and formats block ranges: `a..b` (half-open) or `a..=b` (inclusive).
//!
//! Empty ranges are rejected, and so is anything but plain decimal numbers.

use std::ops::Range;

/// Parses `a..b` or `a..=b` into a half-open range.
pub fn parse_block_range(text: &str) -> Result<Range<u64>, String> {
    const SYNTAX_HINT: &str =
        "write the range as FIRST..END (END is exclusive) or FIRST..=LAST, such as 0..36";
    let (start, end) = text.split_once("..").ok_or(SYNTAX_HINT)?;
    let last = end.strip_prefix('=');
    if start.is_empty() || last.unwrap_or(end).is_empty() {
        return Err(format!("{text} needs both a start and an end: {SYNTAX_HINT}"));
    }
    let start = parse_block(start)?;
    let end = match last {
        Some(last) => parse_block(last)?
            .checked_add(1)
            .ok_or_else(|| format!("{last} is too high: the highest last block is {}", u64::MAX - 1))?,
        None => parse_block(end)?,
    };
    if start < end { Ok(start..end) } else { Err(format!("the block range {start}..{end} is empty")) }
}

/// Like [`parse_block_range`], and also parses `a..`, which stands for all blocks from `a` on.
pub fn parse_open_block_range(text: &str) -> Result<Range<u64>, String> {
    match text.strip_suffix("..") {
        Some(start) => parse_block(start).map(|start| start..u64::MAX),
        None => parse_block_range(text),
    }
}

/// Parses a block number, which has only decimal digits.
pub fn parse_block(text: &str) -> Result<u64, String> {
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(format!("{text:?} is not a block number (decimal digits)"));
    }
    text.parse().map_err(|_| format!("{text} is too high: block numbers end at {}", u64::MAX))
}

/// Formats a half-open range in the syntax of [`parse_block_range`].
pub fn format_block_range(range: &Range<u64>) -> String {
    format!("{}..{}", range.start, range.end)
}

/// Formats a list of ranges, truncated to the first few so that a message stays short.
pub fn format_block_ranges(ranges: &[Range<u64>]) -> String {
    const SHOWN_MAX: usize = 5;
    let text = ranges.iter().take(SHOWN_MAX).map(format_block_range).collect::<Vec<_>>().join(", ");
    if ranges.len() > SHOWN_MAX {
        return format!("{text} and {} more", ranges.len() - SHOWN_MAX);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_ways_of_writing_a_range_give_the_same_half_open_range() {
        assert_eq!(parse_block_range("0..36"), Ok(0..36));
        assert_eq!(parse_block_range("0..=35"), Ok(0..36));
        assert_eq!(parse_block_range("0..18446744073709551615"), Ok(0..u64::MAX));
        assert_eq!(parse_block_range(&format_block_range(&(7..9))), Ok(7..9));
        assert_eq!(parse_open_block_range("7.."), Ok(7..u64::MAX));
        assert_eq!(parse_open_block_range("7..9"), Ok(7..9));
        assert!(parse_open_block_range("..").is_err());
    }

    #[test]
    fn what_is_not_a_range_with_blocks_is_rejected() {
        for text in [
            "",
            "5",
            "..",
            "5..",
            "..5",
            "5..5",
            "6..5",
            "-1..5",
            "+1..5",
            "1..=",
            "0x1..5",
            "1...5",
            "1..5..6",
            " 1..2",
            "0..=18446744073709551615",
            "0..18446744073709551616",
        ] {
            assert!(parse_block_range(text).is_err(), "{text:?} was taken");
        }
        assert_eq!(parse_block_range("5..=5"), Ok(5..6));
        for text in ["5..", "..5", "..", "5..="] {
            assert!(parse_block_range(text).unwrap_err().contains("such as 0..36"), "{text}");
        }
    }

    #[test]
    fn a_long_list_of_ranges_is_cut_and_says_so() {
        let ranges: Vec<_> = (0..8).map(|block| block..block + 1).collect();
        assert!(format_block_ranges(&ranges).ends_with("4..5 and 3 more"));
    }
}
