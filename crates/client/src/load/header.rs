//! `Header`: the top-level keys that the new records of one input have, in any format.

use std::collections::HashMap;

use api::reports::columns::DECLARED_COLUMNS_MAX;
use intake::export::SYSTEM_NAMES;
use intake::raw_json::entries;
use intake::{Format, is_json_object};
use sealer::Pin;

use crate::load::options::TEXT;

/// How many lines of text are kept to recognize their format, and the length of the longest.
const SAMPLE_LINES_MAX: usize = 100;
const SAMPLE_LINE_BYTES_MAX: usize = 16 << 10;

#[derive(Debug, Default)]
pub(super) struct Header {
    pub(super) keys: Vec<HeaderKey>,
    pub(super) kind: HeaderKind,
    /// The first lines of text.
    pub(super) lines: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum HeaderKind {
    Csv,
    Parquet,
    /// JSON and text name no columns, and a key may just be rare.
    #[default]
    Records,
}

#[derive(Debug)]
pub(super) struct HeaderKey {
    pub(super) path: String,
    /// Whether it would get a column. A JSON key needs a value for that, and must not look like data.
    pub(super) makes_column: bool,
    /// Whether at least half of the records have it.
    pub(super) is_usual: bool,
}

/// Finds the header of JSON or text.
#[derive(Debug, Default)]
pub(super) struct KeyCounter {
    /// Each key in quotes, with the number of its values that are not null.
    counts: Vec<(Vec<u8>, u64)>,
    positions: HashMap<Vec<u8>, usize>,
    records: u64,
    text_lines: u64,
    lines: Vec<String>,
}

impl Header {
    pub(super) fn explicit<'a>(kind: HeaderKind, keys: impl Iterator<Item = &'a str>) -> Header {
        let key = |key| HeaderKey { path: Pin::path_of_key(key), makes_column: true, is_usual: true };
        Header { keys: keys.map(key).collect(), kind, lines: Vec::new() }
    }

    pub(super) fn paths(&self) -> impl Iterator<Item = &String> {
        self.keys.iter().map(|key| &key.path)
    }

    pub(super) fn has_text(&self) -> bool {
        !self.lines.is_empty()
    }
}

impl KeyCounter {
    pub(super) fn add(&mut self, record: &[u8], format: Format) {
        self.records += 1;
        if format == Format::Lines && !(record.starts_with(b"{") && is_json_object(record)) {
            self.text_lines += 1;
            if self.lines.len() < SAMPLE_LINES_MAX {
                let line = record.get(..SAMPLE_LINE_BYTES_MAX).unwrap_or(record);
                self.lines.push(String::from_utf8_lossy(line).into_owned());
            }
            return;
        }

        // Most records have their keys in the order of the first one.
        let mut expected = 0;
        for entry in entries(record) {
            let is_expected = self.counts.get(expected).is_some_and(|(key, _)| key == entry.key);
            let position = if is_expected { expected } else { self.position_of(entry.key) };
            if let Some((_, count)) = self.counts.get_mut(position) {
                *count += u64::from(!matches!(entry.value, b"null" | b"[]" | b"{}"));
            }
            expected = position + 1;
        }
    }

    /// Beyond the limit, a new key gets a position that has no count.
    fn position_of(&mut self, key: &[u8]) -> usize {
        if let Some(position) = self.positions.get(key) {
            return *position;
        }
        let position = self.counts.len();
        if position < DECLARED_COLUMNS_MAX {
            self.positions.insert(key.to_vec(), position);
            self.counts.push((key.to_vec(), 0));
        }
        position
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.counts.iter().map(|(key, _)| key)
    }

    pub(super) fn has_only_text(&self) -> bool {
        self.text_lines == self.records
    }

    pub(super) fn finish(self) -> Header {
        let counts =
            self.counts.iter().filter_map(|(key, count)| Some((serde_json::from_slice(key).ok()?, *count)));
        let mut counts: Vec<(String, u64)> = counts.collect();
        counts.retain(|(key, _)| !SYSTEM_NAMES.contains(&key.as_str()));
        if self.text_lines > 0 {
            counts.retain(|(key, _)| key != TEXT);
            counts.push((TEXT.to_owned(), self.text_lines));
        }

        let to_key = |(key, count): (String, u64)| HeaderKey {
            path: Pin::path_of_key(&key),
            makes_column: count > 0 && !Pin::is_needed_for(&key),
            is_usual: 2 * count >= self.records,
        };
        Header {
            keys: counts.into_iter().map(to_key).collect(),
            kind: HeaderKind::Records,
            lines: self.lines,
        }
    }
}
