//! Builds filters, stores them, and searches them as a reader of a file would.
#![cfg(test)]

use std::ops::Range;

use ngram_filter::{Builder, Case, DamagedError, Layout, Probe, Search, like_literals};
use proptest::prelude::*;
use regex::RegexBuilder;

/// The size of the rows of a file that is large enough for any filter.
const LARGE_FILE: u64 = 1 << 30;

/// Letters with unusual case variants, other scripts, digits, and what `LIKE` and JSON escape.
const TEXT: &str = "[a-dA-DkKsSiI\u{212a}\u{17f}İıßẞåÅ\u{212b}éÉÿŸµΜσςΣвВ\u{1c80}тТ\u{1c84}ёЁłŁ数据😀0-3 ._%\\\\\"\n-]{0,60}";

struct Stored {
    layout: String,
    offset: u64,
    bytes: Vec<u8>,
    rows: u64,
}

impl Stored {
    fn new(rows: &[String], file_bytes: u64) -> Stored {
        let mut builder = Builder::default();
        for row in rows {
            builder.add_values(&[0, row.len().try_into().unwrap()], row.as_bytes());
            builder.end_rows(1, file_bytes);
        }
        let (layout, bytes) = builder.finish(file_bytes);
        Stored { layout: layout.to_json(), offset: file_bytes, bytes, rows: rows.len() as u64 }
    }

    /// Returns `None` if the file has no usable filter.
    fn probe(&self, search: &Search) -> Option<Result<Vec<Range<u64>>, DamagedError>> {
        let layout = Layout::parse(&self.layout, self.rows, self.offset + self.bytes.len() as u64)?;
        let position = |at: u64| usize::try_from(at.saturating_sub(self.offset)).unwrap();
        let mut probe = Probe::new(&layout, search);
        while let Some(ranges) = probe.next_ranges() {
            let read = ranges.iter().map(|range| &self.bytes[position(range.start)..position(range.end)]);
            if let Err(error) = probe.test(&read.collect::<Vec<_>>().concat()) {
                return Some(Err(error));
            }
        }
        Some(Ok(probe.rows()))
    }

    fn rows_with(&self, text: &str, case: Case) -> Vec<Range<u64>> {
        self.probe(&Search::containing([text], case)).unwrap().unwrap()
    }
}

/// Returns the same 32 hexadecimal digits for the same number.
fn id(number: u64) -> String {
    let mixed = u128::from(number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    format!("{:032x}", (mixed ^ mixed >> 61).wrapping_mul(0xd6e8_feb8_6659_fd93_2545_f491_4f6c_dd1d))
}

fn substring(text: &str, start: usize, length: usize) -> String {
    text.chars().skip(start).take(length).collect()
}

/// Replaces each character with one that `ILIKE` takes for equal.
fn with_other_case(text: &str, choice: usize) -> String {
    let letters = "aAbBcCdDkK\u{212a}sS\u{17f}iIİıßẞåÅ\u{212b}éÉÿŸµΜμσςΣвВ\u{1c80}тТ\u{1c84}\u{1c85}ёЁłŁ";
    let other = |(index, character): (usize, char)| {
        let pattern =
            RegexBuilder::new(&regex::escape(&character.to_string())).case_insensitive(true).build();
        let equal: Vec<_> = pattern.unwrap().find_iter(letters).flat_map(|it| it.as_str().chars()).collect();
        if equal.is_empty() { character } else { equal[(choice + index) % equal.len()] }
    };
    text.chars().enumerate().map(other).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn a_filter_never_skips_a_match(text in TEXT, start in 0..20_usize, length in 0..50_usize, choice in 0..6_usize) {
        let found = substring(&text, start, length);
        let stored = Stored::new(std::slice::from_ref(&text), LARGE_FILE);
        prop_assert_eq!(stored.rows_with(&found, Case::Sensitive).len(), 1);
        prop_assert_eq!(stored.rows_with(&with_other_case(&found, choice), Case::Insensitive).len(), 1);
        prop_assert_eq!(stored.rows_with(&substring(&text.to_lowercase(), start, length), Case::Lowered).len(), 1);

        let mut pattern = "%".to_owned();
        for (index, character) in found.chars().enumerate() {
            match character {
                _ if index == 9 + choice => pattern.push('_'),
                '%' | '_' | '\\' | 'a' => pattern.extend(['\\', character]),
                _ => pattern.push(character),
            }
        }
        let literals = like_literals(&pattern);
        let search = Search::containing(literals.iter().map(String::as_str), Case::Sensitive);
        prop_assert_eq!(stored.probe(&search).unwrap().unwrap().len(), 1);
    }

    #[test]
    fn a_filter_has_the_values_of_json_strings(text in TEXT, start in 0..20_usize, escapes_all: bool) {
        let json = if escapes_all {
            format!("\"{}\"", text.encode_utf16().map(|unit| format!("\\u{unit:04X}")).collect::<Vec<_>>().concat())
        } else {
            serde_json::to_string(&text).unwrap()
        };
        let stored = Stored::new(&[format!(r#"{{"a":"\ud83d\\","b":{json}}}"#)], LARGE_FILE);
        prop_assert_eq!(stored.rows_with(&substring(&text, start, 60), Case::Sensitive).len(), 1);
    }
}

#[test]
fn an_id_is_found_in_its_segment_and_few_others_even_if_only_a_sample_fits() {
    let rows: Vec<String> =
        (0..200_000).map(|number| format!("{} {}", id(number), id(!number - 1))).collect();
    for file_bytes in [LARGE_FILE, 8 << 20] {
        let stored = Stored::new(&rows, file_bytes);
        assert!(stored.bytes.len() as u64 * 100 <= file_bytes * 12);
        let mut candidates = 0;
        for number in (0..200_000).step_by(1000) {
            let found = stored.rows_with(&rows[usize::try_from(number).unwrap()], Case::Sensitive);
            assert!(found.iter().any(|rows| rows.contains(&number)), "row {number}");
            candidates += found.iter().map(|rows| rows.end - rows.start).sum::<u64>();
        }
        assert!(candidates / 200 < 200_000 / 3, "{candidates}");
    }
}

#[test]
fn alternatives_and_conjunctions_are_ruled_out_like_their_parts() {
    let stored = Stored::new(&["connection refused".to_owned(), "out of memory".to_owned()], LARGE_FILE);
    let word = |text| Search::containing([text], Case::Insensitive);
    let may_match = |search: Search| !stored.probe(&search).unwrap().unwrap().is_empty();
    assert!(may_match(Search::any([word("segmentation fault"), word("REFUSED")])));
    assert!(may_match(Search::any([word("segmentation fault"), word("oom")])), "a short word has no n-gram");
    assert!(!may_match(Search::any([word("segmentation fault"), word("quorum lost")])));
    assert!(may_match(Search::all([word("memory"), word("refused"), Search::Unknown])));
    assert!(!may_match(Search::all([word("memory"), word("segmentation fault")])));
}

#[test]
fn no_damage_to_a_filter_or_its_layout_skips_a_match() {
    let text = "connection refused by 10.1.2.3";
    let search = Search::containing([text], Case::Sensitive);
    let whole = || Stored::new(&[text.to_owned()], 4000);
    let is_harmless = |stored: Stored| !matches!(stored.probe(&search), Some(Ok(rows)) if rows.is_empty());
    for index in 0..whole().bytes.len() {
        let mut stored = whole();
        stored.bytes[index] = !stored.bytes[index];
        assert_eq!(stored.probe(&search), Some(Err(DamagedError)));
    }
    for index in 0..whole().layout.len() {
        for digit in ["0", "1", "2", "8"] {
            let mut stored = whole();
            stored.layout.replace_range(index..=index, digit);
            assert!(is_harmless(stored));
        }
    }
    let mut zeroed = whole();
    zeroed.bytes.fill(0);
    assert!(is_harmless(zeroed));
}

#[test]
fn a_file_that_has_no_room_for_a_useful_filter_gets_none() {
    let stored = Stored::new(&(0..50_000).map(id).collect::<Vec<_>>(), 20_000);
    assert!(stored.bytes.is_empty() && stored.probe(&Search::Unknown).is_none());
}
