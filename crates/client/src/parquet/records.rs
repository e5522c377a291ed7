//! Turns the rows of a Parquet file into JSON records. A null field is left out.

use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::{Array, ArrayRef, RecordBatch};
use sealer::{Envelope, Kind, Pin};

use crate::parquet::caveats::{Caveat, Caveats};
use crate::parquet::export::{Export, Originals, OriginalsByKey, RAW, WholeUse};
use crate::parquet::scalars::{Scalar, Value, write_string};
use crate::parquet::schema::{Column, Layout, SourceColumns, field_path, label_of};

/// What a note calls the keys that have no column.
const OTHER_KEYS: &str = "other keys";

#[derive(Debug)]
pub(super) struct RecordBuilder {
    columns: Vec<Column>,
    record_bytes_max: usize,
    export: Option<Export>,
    source: Option<Arc<SourceColumns>>,
    record: String,
}

/// Writes the values of one row.
struct RowWriter<'a> {
    out: &'a mut String,
    caveats: &'a mut Caveats,
    bytes_max: usize,
    is_export: bool,
    /// With it, the columns of an export have their records' keys, and not only SQL names.
    source: Option<&'a SourceColumns>,
}

/// What was written for a cell.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Written {
    Nothing,
    /// Null, or a list or an object without any value in it. That creates no column.
    Empty,
    Value,
}

impl RecordBuilder {
    pub(super) fn new(
        columns: Vec<Column>,
        export: Option<Export>,
        source: Option<Arc<SourceColumns>>,
        record_bytes_max: usize,
    ) -> RecordBuilder {
        RecordBuilder { columns, record_bytes_max, export, source, record: String::new() }
    }

    /// Returns the columns, unless the file is an export, whose cells depend on its system columns.
    pub(super) fn independent_columns(&self) -> Option<&[Column]> {
        self.export.is_none().then_some(&self.columns)
    }

    pub(super) fn build<'a>(
        &'a mut self,
        batch: &'a RecordBatch,
        row: usize,
        caveats: &mut Caveats,
    ) -> Result<&'a [u8], String> {
        let mut originals = Originals::default();
        let mut whole = None;
        if let Some(export) = &self.export {
            originals = export.originals(batch, row)?;
            let non_object = originals.rest.take_if(|rest| !rest.starts_with('{'));
            whole = export.raw(batch, row).or(non_object.map(str::as_bytes));
        }

        self.record.clear();
        let is_export = self.export.is_some();
        let source = self.source.as_deref();
        let mut writer =
            RowWriter { out: &mut self.record, caveats, bytes_max: self.record_bytes_max, is_export, source };
        let originals = OriginalsByKey::parse(originals).ok_or(
            "its _rest or _exact is not a JSON object; omit these columns, or give them other names",
        )?;
        writer.out.push('{');
        writer.entries(&self.columns, "", batch.columns(), row, originals)?;
        writer.out.push('}');

        if let Some((export, whole)) = self.export.as_ref().zip(whole) {
            ensure_size(whole.len(), self.record_bytes_max)?;
            match export.use_of(whole, writer.out, batch, row)? {
                WholeUse::Record => return Ok(whole),
                WholeUse::Key => writer.add_raw(whole),
                WholeUse::Redundant => {}
                WholeUse::Dropped => writer.caveats.count(Caveat::RawDropped, RAW),
            }
        }
        ensure_size(self.record.len(), self.record_bytes_max)?;
        Ok(self.record.as_bytes())
    }
}

impl RowWriter<'_> {
    /// Adds the key `_raw` to the finished record.
    fn add_raw(&mut self, bytes: &[u8]) {
        self.caveats.count(Caveat::CopiedAsData, RAW);
        self.out.pop();
        self.separate();
        self.out.push_str(&label_of(RAW));
        write_string(&Envelope::text_of(bytes), self.out);
        self.out.push('}');
    }

    fn cell(
        &mut self,
        column: &Column,
        array: &ArrayRef,
        row: usize,
        mut originals: Originals<'_>,
    ) -> Result<Written, String> {
        ensure_size(self.out.len(), self.bytes_max)?;
        if originals.rest.take_if(|rest| !may_be_unchanged(column, array.is_null(row), rest)).is_some() {
            self.caveats.count(Caveat::MisfitDropped, &column.path);
        }
        if array.is_null(row) {
            return Ok(self.originals(originals, &column.path));
        }

        let written = match &column.layout {
            Layout::Scalar(scalar) => self.scalar(column, *scalar, Value::at(array, row), originals)?,
            Layout::Struct(fields) => {
                let originals = self.nested_originals(column, originals)?;
                self.out.push('{');
                let written =
                    self.entries(fields, &column.path, array.as_struct().columns(), row, originals)?;
                self.out.push('}');
                written
            }
            Layout::List(items) => {
                let originals = self.nested_originals(column, originals)?;
                self.list(items, &array.as_list::<i32>().value(row), originals)?
            }
            Layout::Map { keys, values } => self.map(keys, values, array, row)?,
        };

        // A table shows `[]` and any JSON but null, if it knows their type.
        let is_shown = || match column.layout {
            Layout::Scalar(_) | Layout::Map { .. } => !self.out.ends_with("null"),
            Layout::List(_) => self.out.ends_with("[]") && column.layout.has_type(),
            Layout::Struct(_) => false,
        };
        if written != Written::Value && !self.is_export && !is_shown() {
            self.report(Caveat::Empty, column);
        }
        Ok(written)
    }

    fn scalar(
        &mut self,
        column: &Column,
        scalar: Scalar,
        value: Option<Value<'_>>,
        originals: Originals<'_>,
    ) -> Result<Written, String> {
        let start = self.out.len();
        let value = value.expect("the cell is not null");
        if let Value::Bytes(bytes) = value {
            ensure_size(bytes.len(), self.bytes_max)?;
        }
        let caveat = scalar
            .write(value, self.out)
            .map_err(|reason| format!("the column {} has {reason}", column.path))?;
        if let Some(caveat) = caveat {
            self.report(caveat, column);
        }
        if let Some(exact) = originals.exact {
            self.restore_spelling(column, scalar, start, exact);
        }
        let is_empty = scalar == Scalar::Json && self.out.get(start..).is_some_and(is_empty_json);
        Ok(if is_empty { Written::Empty } else { Written::Value })
    }

    /// Replaces the value that begins at `start` with its original from `_exact`, if that gives the same cell. It does
    /// not if the query has changed the cell, or if a pin has parsed it with a format.
    fn restore_spelling(&mut self, column: &Column, scalar: Scalar, start: usize, exact: &str) {
        let cell = self.out.split_off(start);
        let original = match (scalar, exact.strip_circumfix('"', '"')) {
            // Of a time with nanoseconds, `_exact` has only the digits after the sixth.
            (Scalar::Timestamp { digits: 6, is_utc }, Some(digits)) if digits.len() <= 3 => {
                format!("{}{digits}{}\"", cell.trim_end_matches(['"', 'Z']), if is_utc { "Z" } else { "" })
            }
            _ => exact.to_owned(),
        };
        // A query may have cut a time to its date, and a date column takes the whole time too.
        let may_be_cut = scalar == Scalar::Date && (self.source.is_none() || column.is_retyped);
        if !may_be_cut && scalar.kind().is_some_and(|kind| kind.gives_same_cell(&cell, &original)) {
            self.out.push_str(&original);
        } else {
            self.out.push_str(&cell);
            self.caveats.count(Caveat::OriginalDropped, &column.path);
        }
    }

    /// Writes the entries of the object at `path`, without its braces.
    fn entries(
        &mut self,
        fields: &[Column],
        path: &str,
        arrays: &[ArrayRef],
        row: usize,
        mut originals: OriginalsByKey<'_>,
    ) -> Result<Written, String> {
        if self.source.is_none() {
            originals.match_names(fields);
        }
        let mut all = Written::Empty;
        for field in fields {
            let array = arrays.get(field.index).expect("a batch has all columns of the schema");
            let own = originals.take(&field.key);
            all = all.max(self.entry(&field.label, |writer| writer.cell(field, array, row, own))?);
        }
        for (key, own) in originals.0 {
            all = all.max(self.entry_without_column(path, &key, own)?);
        }
        Ok(all)
    }

    /// Writes the originals of a key for which the file has no column, unless the query has omitted that column.
    fn entry_without_column(
        &mut self,
        parent: &str,
        key: &str,
        own: Originals<'_>,
    ) -> Result<Written, String> {
        let path = field_path(parent, key);
        match self.source {
            Some(source) if source.has_path(&path) => {
                let caveat = if own.rest.is_some() { Caveat::MisfitDropped } else { Caveat::OriginalDropped };
                self.caveats.count(caveat, &path);
                Ok(Written::Nothing)
            }
            // Such a key has a column, unless its table was full.
            None if own.rest.is_some() && !Pin::is_needed_for(key) => Err(format!(
                "its _rest has a value of {path}, which the query may have omitted; add `--like STREAM` with the \
                 exported stream, or export without _rest"
            )),
            _ => self.entry(&label_of(key), |writer| Ok(writer.originals(own, OTHER_KEYS))),
        }
    }

    /// Writes an entry of an object, unless it has no value.
    fn entry(
        &mut self,
        label: &str,
        write_value: impl FnOnce(&mut Self) -> Result<Written, String>,
    ) -> Result<Written, String> {
        let start = self.out.len();
        self.separate();
        self.out.push_str(label);
        let written = write_value(self)?;
        if written == Written::Nothing {
            self.out.truncate(start);
        }
        Ok(written)
    }

    fn list(
        &mut self,
        column: &Column,
        items: &ArrayRef,
        mut originals: OriginalsByKey<'_>,
    ) -> Result<Written, String> {
        let mut all = Written::Empty;
        self.out.push('[');
        for index in 0..items.len() {
            let own = if originals.0.is_empty() {
                Originals::default()
            } else {
                originals.take(&index.to_string())
            };
            self.separate();
            all = all.max(self.cell_or_null(column, items, index, own)?);
        }
        self.out.push(']');
        if originals.0.values().any(|own| own.rest.is_some()) {
            self.caveats.count(Caveat::MisfitDropped, &column.path);
        }
        Ok(all)
    }

    /// Writes a map as an object. A key that is not a string becomes its JSON text.
    fn map(
        &mut self,
        keys: &Column,
        values: &Column,
        array: &ArrayRef,
        row: usize,
    ) -> Result<Written, String> {
        let entries = array.as_map().value(row);
        let mut all = Written::Empty;
        self.out.push('{');
        for index in 0..entries.len() {
            self.separate();
            let start = self.out.len();
            self.cell_or_null(keys, entries.column(0), index, Originals::default())?;
            if self.out.as_bytes().get(start) != Some(&b'"') {
                let key = self.out.split_off(start);
                write_string(&key, self.out);
            }
            self.out.push(':');
            all = all.max(self.cell_or_null(values, entries.column(1), index, Originals::default())?);
        }
        self.out.push('}');
        Ok(all)
    }

    fn cell_or_null(
        &mut self,
        column: &Column,
        array: &ArrayRef,
        row: usize,
        originals: Originals<'_>,
    ) -> Result<Written, String> {
        let written = self.cell(column, array, row, originals)?;
        if written == Written::Nothing {
            self.out.push_str("null");
        }
        Ok(written)
    }

    /// Writes a value that has no cell.
    fn originals(&mut self, originals: Originals<'_>, path: &str) -> Written {
        let (json, written) = match originals {
            Originals { rest: Some(misfit), .. } => {
                self.caveats.count(Caveat::MisfitCopied, path);
                (misfit, Written::Value)
            }
            Originals { exact: Some(empty), .. } if is_empty_json(empty) => (empty, Written::Empty),
            // The value had a cell, which the query has removed.
            Originals { exact: Some(_), .. } => {
                self.caveats.count(Caveat::OriginalDropped, path);
                ("", Written::Nothing)
            }
            Originals { .. } => ("", Written::Nothing),
        };
        self.out.push_str(json);
        written
    }

    /// Splits the originals of a struct or a list that has a cell.
    fn nested_originals<'a>(
        &mut self,
        column: &Column,
        mut originals: Originals<'a>,
    ) -> Result<OriginalsByKey<'a>, String> {
        // This is an empty list, or a text from which a pin has parsed the fields.
        if originals.exact.take_if(|exact| !exact.starts_with('{')).is_some_and(|exact| exact != "[]") {
            self.caveats.count(Caveat::OriginalDropped, &column.path);
        }
        OriginalsByKey::parse(originals)
            .ok_or_else(|| format!("its _rest or _exact has invalid JSON for {}", column.path))
    }

    /// Writes a comma, unless a list or an object has just begun.
    fn separate(&mut self) {
        if !self.out.ends_with(['{', '[']) {
            self.out.push(',');
        }
    }

    fn report(&mut self, caveat: Caveat, column: &Column) {
        if !(column.is_in_map && caveat.needs_typed_column()) {
            self.caveats.count(caveat, &column.path);
        }
    }
}

/// Appends a comma and the entry of one cell, unless that is null. The file must not be an export.
pub(super) fn write_entry(
    column: &Column,
    array: &ArrayRef,
    row: usize,
    bytes_max: usize,
    caveats: &mut Caveats,
    out: &mut String,
) -> Result<(), String> {
    let mut writer = RowWriter { out, caveats, bytes_max, is_export: false, source: None };
    writer.entry(&column.label, |writer| writer.cell(column, array, row, Originals::default())).map(drop)
}

/// A row is checked while it is built, because a list can repeat one long string any number of times.
pub(super) fn ensure_size(bytes: usize, bytes_max: usize) -> Result<(), String> {
    if bytes <= bytes_max {
        return Ok(());
    }
    Err(format!("it has more than {bytes_max} bytes as JSON, which is the limit"))
}

/// Returns whether a table can have this cell beside this part of `_rest`. Otherwise the query has changed the cell.
fn may_be_unchanged(column: &Column, is_null: bool, rest: &str) -> bool {
    match column.layout.kind() {
        _ if column.is_retyped => false,
        // These take every value.
        None | Some(Kind::Text | Kind::Json) => false,
        // With a cell, `_rest` has an object with the misfits of its fields or items.
        Some(Kind::Struct | Kind::List) => is_null || rest.starts_with('{'),
        Some(_) => is_null,
    }
}

/// Returns whether valid JSON has only nulls, lists and objects.
fn is_empty_json(json: &str) -> bool {
    fn is_empty(value: &serde_json::Value) -> bool {
        match value {
            serde_json::Value::Array(items) => items.iter().all(is_empty),
            serde_json::Value::Object(entries) => entries.values().all(is_empty),
            other => other.is_null(),
        }
    }
    // Most JSON ends with a string or a number, and need not be parsed.
    let end = json.trim_end_matches([']', '}', ' ', '\t']);
    end.ends_with(['[', '{', 'l']) && serde_json::from_str(json).is_ok_and(|value| is_empty(&value))
}
