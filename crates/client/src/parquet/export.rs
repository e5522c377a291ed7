//! Files that `SELECT *` has exported from a table. Their system columns are not user data, but complete it: `_rest`
//! has the misfits, `_exact` the original spellings, and `_raw` the records that were not valid JSON.
//! `docs/formats/shape.md` describes them.
//!
//! The query may have masked or omitted columns, whose values the system columns then still have. So the cells count, and
//! the system columns only add what agrees with them.

use std::collections::BTreeMap;

use arrow_array::{Array, RecordBatch};
use intake::export::{SYSTEM_NAMES, kafka_positions};
use sealer::{RecordCells, Shape, WholeRecord};
use serde_json::value::RawValue;

use crate::parquet::caveats::{Caveat, Caveats};
use crate::parquet::scalars::{Scalar, Value, as_text};
use crate::parquet::schema::{Column, Layout, SourceColumns};

pub(super) const RAW: &str = "_raw";
const TEXT: &str = "_text";
const REST: &str = "_rest";
const EXACT: &str = "_exact";

/// What a producer has sent along with a record. `append` cannot send these, so they become keys of the record.
const ENVELOPE: [&str; 5] = ["_key", "_headers", "_sent_at", "_tombstone", "_type"];

/// The positions of an export's system columns in its batches.
#[derive(Debug)]
pub(super) struct Export {
    rest: Option<usize>,
    exact: Option<usize>,
    raw: Option<usize>,
    envelope: Vec<usize>,
    text: Option<usize>,
    /// The other columns.
    cells: Vec<usize>,
    /// Whether the exported stream is known to make no cells of lines, as under rule 1.
    are_lines_only_raw: bool,
}

/// What is known about the origin of a file, apart from its columns.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origin<'a> {
    pub(super) source: Option<&'a SourceColumns>,
    pub(super) may_be_from_loghold: bool,
}

/// What becomes of a record that a row has as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WholeUse {
    /// It is sent as it is, because it gives the same row again.
    Record,
    /// It becomes the value of a key, because the row has further cells, such as a Kafka key.
    Key,
    /// The cell of `_text` already has its bytes.
    Redundant,
    /// It does not agree with the cells.
    Dropped,
}

/// A value's parts in `_rest` and in `_exact`, as JSON.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Originals<'a> {
    pub(super) rest: Option<&'a str>,
    pub(super) exact: Option<&'a str>,
}

/// The originals of an object's values by key, or of a list's items by index.
#[derive(Debug, Default)]
pub(super) struct OriginalsByKey<'a>(pub(super) BTreeMap<String, Originals<'a>>);

impl Export {
    /// Recognises an export, and removes the columns that must not become keys of its records.
    pub(super) fn extract(
        columns: &mut Vec<Column>,
        origin: Origin<'_>,
        caveats: &mut Caveats,
    ) -> Option<Export> {
        if !is_export(columns, origin) {
            return None;
        }

        let find = |name: &str| columns.iter().find(|column| column.name == name);
        let bytes = |name: &str| {
            let column = find(name)
                .filter(|column| matches!(column.layout, Layout::Scalar(Scalar::Text | Scalar::Binary)));
            column.map(|column| column.index)
        };
        let mut export = Export {
            rest: bytes(REST),
            exact: bytes(EXACT),
            raw: bytes(RAW),
            envelope: ENVELOPE.into_iter().filter_map(find).map(|column| column.index).collect(),
            text: bytes(TEXT),
            cells: Vec::new(),
            are_lines_only_raw: origin.source.is_some_and(|source| !source.has_path(TEXT)),
        };

        let positions = [&["_record", "_appended_at"], kafka_positions(|name| find(name).is_some())].concat();
        columns.retain(|column| {
            let is_position = positions.contains(&column.name.as_str());
            if is_position {
                caveats.mark(Caveat::NotCopied, &column.name);
            } else if export.envelope.contains(&column.index) {
                caveats.mark(Caveat::CopiedAsData, &column.key);
            }
            !is_position && !SYSTEM_NAMES.contains(&column.name.as_str())
        });
        remove_twins(columns);

        let is_other = |index: &usize| export.text != Some(*index) && !export.envelope.contains(index);
        export.cells = columns.iter().map(|column| column.index).filter(is_other).collect();
        Some(export)
    }

    /// Returns the originals of a whole row.
    pub(super) fn originals<'a>(
        &self,
        batch: &'a RecordBatch,
        row: usize,
    ) -> Result<Originals<'a>, &'static str> {
        let text = |index| bytes_at(batch, index, row).map(as_text).transpose();
        Ok(Originals { rest: text(self.rest)?, exact: text(self.exact)? })
    }

    pub(super) fn raw<'a>(&self, batch: &'a RecordBatch, row: usize) -> Option<&'a [u8]> {
        bytes_at(batch, self.raw, row)
    }

    /// Decides about the `whole` record of a row. `from_cells` is the record that the rest of the row gives.
    pub(super) fn use_of(
        &self,
        whole: &[u8],
        from_cells: &str,
        batch: &RecordBatch,
        row: usize,
    ) -> Result<WholeUse, &'static str> {
        let has_any = |columns: &[usize]| columns.iter().any(|index| batch.column(*index).is_valid(row));
        let has_cells = has_any(&self.cells);
        let has_envelope = has_any(&self.envelope);
        let record = WholeRecord(whole);
        let line = bytes_at(batch, self.text, row);
        let agrees = match (record.cells(has_envelope), line) {
            (RecordCells::Keys, _) if record.has_values_of(from_cells.as_bytes()) => {
                return Ok(WholeUse::Record);
            }
            (_, Some(line)) => record.is_line(line),
            (RecordCells::Keys, None) => false,
            (RecordCells::Line, None) => self.are_lines_only_raw,
            (RecordCells::Nothing, None) => true,
        };
        match agrees {
            true if !(has_cells || has_envelope) => Ok(WholeUse::Record),
            true if line == Some(whole) => Ok(WholeUse::Redundant),
            true => Ok(WholeUse::Key),
            false if has_cells || line.is_some() => Ok(WholeUse::Dropped),
            // Either the query has removed all cells, or a table of rule 1 has made none, and this is the only copy.
            false => {
                Err("all of its columns are NULL, so its _raw or _rest may contain data that the query \
                     removed; export without them: `SELECT * EXCLUDE (_raw, _rest)`, and add `, _raw AS \
                     raw, _rest AS rest` to keep them as text")
            }
        }
    }
}

impl<'a> OriginalsByKey<'a> {
    /// Returns `None` if the originals are not JSON objects.
    pub(super) fn parse(originals: Originals<'a>) -> Option<OriginalsByKey<'a>> {
        let entries = |json: Option<&'a str>| match json {
            Some(json) => serde_json::from_str::<BTreeMap<String, &RawValue>>(json).ok(),
            None => Some(BTreeMap::new()),
        };
        let mut by_key: BTreeMap<String, Originals<'a>> = BTreeMap::new();
        for (key, value) in entries(originals.rest)? {
            by_key.entry(key).or_default().rest = Some(value.get());
        }
        for (key, value) in entries(originals.exact)? {
            by_key.entry(key).or_default().exact = Some(value.get());
        }
        Some(OriginalsByKey(by_key))
    }

    /// `_rest` and `_exact` have the records' keys, such as `user-agent`, but the columns of an export have SQL names,
    /// such as `user_agent`. Moves the originals of a key to the column that it has most likely made.
    pub(super) fn match_names(&mut self, fields: &[Column]) {
        let is_field = |key: &str| fields.iter().any(|field| field.key == key);
        let unmatched: Vec<String> = self.0.keys().filter(|key| !is_field(key)).cloned().collect();
        for key in unmatched {
            // SQL ignores case, so `Id` after `id` is `Id_2`.
            let numbered = |name: String| {
                let is_taken = fields.iter().any(|field| field.key.eq_ignore_ascii_case(&name));
                if is_taken && !is_field(&name) { name + "_2" } else { name }
            };
            if let Some(name) = Shape::default_name(&key)
                .map(numbered)
                .filter(|name| is_field(name) && !self.0.contains_key(name))
                && let Some(originals) = self.0.remove(&key)
            {
                self.0.insert(name, originals);
            }
        }
    }

    pub(super) fn take(&mut self, key: &str) -> Originals<'a> {
        self.0.remove(key).unwrap_or_default()
    }
}

/// Parquet has types and names its writer, so a single system column may suffice.
fn is_export(columns: &[Column], origin: Origin<'_>) -> bool {
    let has_own_type = |column: &&Column| match column.name.as_str() {
        REST | EXACT => matches!(column.layout, Layout::Scalar(Scalar::Text)),
        RAW => matches!(column.layout, Layout::Scalar(Scalar::Binary)),
        _ => true,
    };
    let mut system = columns.iter().filter(|column| SYSTEM_NAMES.contains(&column.name.as_str()));
    if origin.source.is_some() {
        return system.next().is_some();
    }
    let names: Vec<&str> = system.filter(has_own_type).map(|column| column.name.as_str()).collect();
    (origin.may_be_from_loghold && !names.is_empty()) || intake::export::is_export(names)
}

fn bytes_at(batch: &RecordBatch, index: Option<usize>, row: usize) -> Option<&[u8]> {
    match Value::at(batch.column(index?), row)? {
        Value::Bytes(bytes) => Some(bytes),
        _ => None,
    }
}

/// The chunks in a table's store have a hidden copy of each integer column.
fn remove_twins(columns: &mut Vec<Column>) {
    fn remove_within(column: &mut Column) {
        match &mut column.layout {
            Layout::Struct(fields) => remove_twins(fields),
            Layout::List(items) => remove_within(items),
            Layout::Scalar(_) | Layout::Map { .. } => {}
        }
    }
    columns.retain(|column| column.key.strip_prefix("_twin_").is_none_or(|id| id.parse::<u32>().is_err()));
    columns.iter_mut().for_each(remove_within);
}
