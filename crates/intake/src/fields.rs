//! `FieldSplitter`: splits a record, as its input has it, into names and values. They do not depend on the format, so
//! rows of CSV and JSON objects can be compared.

use std::borrow::Cow;

use crate::csv::CellSplitter;
use crate::raw_json::entries;

/// Splits the records that [`RecordReader::check_record`](crate::RecordReader::check_record) returns. The default
/// splits JSON and text.
#[derive(Debug, Default)]
pub struct FieldSplitter(pub(crate) Option<CellSplitter>);

impl FieldSplitter {
    /// Calls `visit` with each top-level name and its value, without quotes. A null is empty. A record that is no object
    /// is one value without a name.
    pub fn split(&mut self, record: &[u8], mut visit: impl FnMut(&[u8], &[u8])) {
        match &mut self.0 {
            Some(cells) => cells.split(record, visit),
            None if record.starts_with(b"{") && record.ends_with(b"}") => {
                for entry in entries(record) {
                    visit(&unquoted(entry.key), &unquoted(entry.value));
                }
            }
            None => visit(b"", record),
        }
    }
}

fn unquoted(json: &[u8]) -> Cow<'_, [u8]> {
    match json {
        b"null" => Cow::default(),
        [b'"', text @ .., b'"'] if !text.contains(&b'\\') => text.into(),
        [b'"', ..] if let Ok(text) = serde_json::from_slice::<String>(json) => text.into_bytes().into(),
        _ => json.into(),
    }
}
