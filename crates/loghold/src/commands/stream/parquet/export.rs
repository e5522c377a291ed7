//! Files that `SELECT *` has exported from a table. Their system columns are not user data, but complete it: `_rest`
//! has the misfits, `_exact` the original spellings, and `_raw` the records that were not valid JSON.
//! `docs/formats/shape.md` describes them.

use std::collections::BTreeMap;

use arrow_array::{Array, RecordBatch};
use sealer::Shape;
use serde_json::value::RawValue;

use crate::commands::stream::parquet::caveats::{Caveat, Caveats};
use crate::commands::stream::parquet::scalars::{Scalar, Value, as_text};
use crate::commands::stream::parquet::schema::{Column, Layout};

pub(super) const RAW: &str = "_raw";
pub(super) const TEXT: &str = "_text";
const REST: &str = "_rest";
const EXACT: &str = "_exact";

/// What a producer has sent along with a record. `append` cannot send these, so they become keys of the record.
const ENVELOPE: [&str; 5] = ["_key", "_headers", "_sent_at", "_tombstone", "_type"];

/// The positions of an export's system columns in its batches.
#[derive(Debug)]
pub(super) struct Export {
    rest: usize,
    exact: Option<usize>,
    raw: Option<usize>,
    envelope: Vec<usize>,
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
    pub(super) fn extract(columns: &mut Vec<Column>, caveats: &mut Caveats) -> Option<Export> {
        let find = |key: &str| columns.iter().find(|column| column.key == key);
        let typed = |key: &str, wanted: Scalar| {
            let column =
                find(key).filter(|column| matches!(column.layout, Layout::Scalar(own) if own == wanted));
            column.map(|column| column.index)
        };
        let export = Export {
            rest: typed(REST, Scalar::Text)?,
            exact: typed(EXACT, Scalar::Text),
            raw: typed(RAW, Scalar::Binary),
            envelope: ENVELOPE.into_iter().filter_map(find).map(|column| column.index).collect(),
        };
        if export.exact.is_none() && find("_record").is_none() && find("_appended_at").is_none() {
            return None;
        }
        let mut positions = vec!["_record", "_appended_at"];
        if find("_partition").is_some() {
            // `_offset` is the user's column if the table had that first.
            positions.extend([
                "_partition",
                if find("kafka$offset").is_some() { "kafka$offset" } else { "_offset" },
            ]);
        }
        columns.retain(|column| {
            let is_position = positions.contains(&column.key.as_str());
            if is_position {
                caveats.mark(Caveat::NotCopied, &column.key);
            } else if export.envelope.contains(&column.index) {
                caveats.mark(Caveat::CopiedAsData, &column.key);
            }
            !is_position && ![Some(export.rest), export.exact, export.raw].contains(&Some(column.index))
        });
        remove_twins(columns);
        Some(export)
    }

    /// Returns the originals of a whole row.
    pub(super) fn originals<'a>(
        &self,
        batch: &'a RecordBatch,
        row: usize,
    ) -> Result<Originals<'a>, &'static str> {
        let text = |index| bytes_at(batch, index, row).map(as_text).transpose();
        Ok(Originals { rest: text(Some(self.rest))?, exact: text(self.exact)? })
    }

    pub(super) fn raw<'a>(&self, batch: &'a RecordBatch, row: usize) -> Option<&'a [u8]> {
        bytes_at(batch, self.raw, row)
    }

    pub(super) fn has_envelope(&self, batch: &RecordBatch, row: usize) -> bool {
        self.envelope.iter().any(|index| batch.column(*index).is_valid(row))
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
            if let Some(name) =
                Shape::default_name(&key).filter(|name| is_field(name) && !self.0.contains_key(name))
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
