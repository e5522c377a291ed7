//! Recognizes what `SELECT *` has exported from a table, and turns its rows back into records.
//!
//! The system columns are not user data. As ordinary columns, they would keep values that a later drop cannot reach.

use std::collections::BTreeSet;

use crate::error::Error;
use crate::raw_json::{Entry, entries};

/// The system columns of every table. None of a user's columns has such a name, although it may have such a key.
pub const SYSTEM_NAMES: [&str; 5] = ["_record", "_appended_at", "_rest", "_exact", "_raw"];

/// Returns whether columns with these names are an export. A query may omit any of the system columns, but a single one is
/// another program's data.
pub fn is_export<'a>(names: impl IntoIterator<Item = &'a str>) -> bool {
    names.into_iter().filter(|name| SYSTEM_NAMES.contains(name)).count() >= 2
}

/// Returns the columns that an export has besides [`SYSTEM_NAMES`] to say where a record was. `has` tells whether it has a
/// column.
pub fn kafka_positions(has: impl Fn(&str) -> bool) -> &'static [&'static str] {
    match (has("_partition"), has("kafka$offset")) {
        (false, _) => &[],
        // `_offset` is the user's column if the table had that first.
        (true, true) => &["_partition", "kafka$offset"],
        (true, false) => &["_partition", "_offset"],
    }
}

/// An export as CSV or JSON.
#[derive(Debug)]
pub(crate) struct Export {
    /// The names of the columns that are not copied, and of all others.
    system: Vec<&'static str>,
    columns: BTreeSet<String>,
    rows: u64,
    has_copied_misfits: bool,
    record: Vec<u8>,
}

impl Export {
    pub(crate) fn of_names(names: &[String]) -> Option<Export> {
        if !is_export(names.iter().map(String::as_str)) {
            return None;
        }
        let system = [&SYSTEM_NAMES, kafka_positions(|name| names.iter().any(|own| own == name))].concat();
        let columns = names.iter().filter(|name| !system.contains(&name.as_str())).cloned().collect();
        Some(Export { system, columns, rows: 0, has_copied_misfits: false, record: Vec::new() })
    }

    pub(crate) fn of_record(first: &[u8]) -> Option<Export> {
        // Another program's keys of these names have other values.
        let has_own_type = |entry: &Entry<'_>| match entry.key {
            br#""_record""# => entry.value.iter().all(u8::is_ascii_digit),
            br#""_appended_at""# | br#""_rest""# | br#""_exact""# | br#""_raw""# => {
                entry.value == b"null" || entry.value.starts_with(b"\"")
            }
            _ => true,
        };
        let names = entries(first).filter(has_own_type).filter_map(|entry| key_of(&entry));
        Export::of_names(&names.collect::<Vec<_>>())
    }

    pub(crate) fn is_system(&self, name: &str) -> bool {
        self.system.contains(&name)
    }

    /// Returns the record of a row: its cells, and the misfits of those that are NULL.
    pub(crate) fn restore(&mut self, row: &[u8]) -> Result<&[u8], Error> {
        self.rows += 1;
        self.record.clear();

        let mut rest = None;
        let mut has_raw = false;
        let mut filled = BTreeSet::new();
        for entry in entries(row).filter(|entry| entry.value != b"null") {
            match key_of(&entry).unwrap_or_default().as_str() {
                "_rest" => rest = Some(serde_json::from_slice::<String>(entry.value).unwrap_or_default()),
                "_raw" => has_raw = true,
                name if self.is_system(name) => {}
                name => {
                    filled.insert(name.to_owned());
                    self.push(&entry);
                }
            }
        }

        if let Some(rest) = rest.filter(|_| !filled.contains("_text")) {
            let is_of_null_cell = |entry: &Entry<'_>| {
                key_of(entry).is_some_and(|key| self.columns.contains(&key) && !filled.contains(&key))
            };
            let is_object =
                serde_json::from_str::<serde_json::Value>(&rest).is_ok_and(|json| json.is_object());
            if !is_object
                || rest.contains('\n')
                || !entries(rest.as_bytes()).all(|entry| is_of_null_cell(&entry))
            {
                return Err(self.refusal("its _rest has values that do not belong to an empty cell"));
            }
            entries(rest.as_bytes()).for_each(|entry| self.push(&entry));
            self.has_copied_misfits = true;
        } else if (has_raw || !row.starts_with(b"{")) && filled.is_empty() {
            return Err(self.refusal("it has no cell besides _raw"));
        }

        self.record.extend_from_slice(if self.record.is_empty() { b"{}" } else { b"}" });
        Ok(&self.record)
    }

    fn push(&mut self, entry: &Entry<'_>) {
        self.record.push(if self.record.is_empty() { b'{' } else { b',' });
        self.record.extend_from_slice(entry.key);
        self.record.push(b':');
        self.record.extend_from_slice(entry.value);
    }

    fn refusal(&self, reason: &str) -> Error {
        Error::Malformed(format!(
            "row {} of this export cannot be restored, because {reason}: export with -o parquet, or without these \
             values by `SELECT * EXCLUDE (_raw, _rest)`",
            self.rows
        ))
    }

    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings =
            vec!["this is an export of a table, so its system columns are not copied".to_owned()];
        warnings.extend(self.has_copied_misfits.then(|| {
            "misfits (type mismatches) in _rest are copied where the cell is NULL, so export without _rest if the \
             query masks one of these columns"
                .to_owned()
        }));
        warnings
    }
}

fn key_of(entry: &Entry<'_>) -> Option<String> {
    serde_json::from_slice(entry.key).ok()
}
