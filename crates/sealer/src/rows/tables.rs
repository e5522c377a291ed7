//! Converts records to Arrow batches for the tables whose columns a plan defines. `files` then encodes the batches as
//! Parquet.
//!
//! A *raw* table stores records unchanged, and a *typed* table stores values from their JSON payloads. A table
//! *selects* the records that have its type and pass its `where` filter. A record that fits no table (a *misfit*) goes
//! into the table of rejected records, with the reason.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use arrow_array::{RecordBatch, make_array};
use arrow_schema::{DataType, Field, Schema, SchemaRef, TimeUnit};
use chunk_store::{Error, FileKind};
use rtrans::RecordRef;

use crate::plan::{BLOCK_NUMBER, Columns, Numbering, Plan, REJECTED, TRANSID, Table};
use crate::rows::cursor::{AssignedBlock, Document};
use crate::rows::unmapped_values::TableSet;
use crate::rows::validation::Misfits;
use crate::values::cells::Cells;
use crate::values::column::{Column, TypeSet, timestamp};
use crate::values::envelope::Envelope;
use crate::values::json::Json;
use crate::values::json_path::Keys;
use crate::values::value::{Cell, preview};

/// The input for one row: a record, its block and its parsed payload. The record has its id in the store, which may
/// differ from its id in the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Row<'a> {
    pub(crate) assigned: &'a AssignedBlock,
    pub(crate) record: RecordRef<'a>,
    pub(crate) document: &'a Document<'a>,
}

impl Row<'_> {
    /// Returns the block and the id of the record, with which each row begins.
    fn ids(self) -> [Cell<'static>; 2] {
        [self.assigned.block, self.record.id.get()].map(|number| Cell::Integer(number.into()))
    }
}

/// A finished batch of one table's rows, ready to be encoded.
#[derive(Clone, Debug)]
pub(crate) struct TableBatch {
    pub(crate) file: String,
    pub(crate) kind: FileKind,
    pub(crate) batch: RecordBatch,
}

/// A table's batch is full at this many rows, or bytes of payloads. Only that table's rows count, because a file must
/// not depend on when its records arrived. The row count is a multiple of 1,024, the step at which the Parquet writer
/// checks its limits.
const BATCH_ROWS: usize = 8 << 10;
const BATCH_BYTES: usize = 8 << 20;

const NOT_AUTO: &str = "schema inference builds the rows of a plan with an inferred schema";

/// The builders for all tables of one chunk.
pub(crate) struct TableBuilders<'a> {
    builders: Vec<(&'a Table, TableBuilder<'a>)>,
    rejected: TableBuilder<'a>,
    /// Whether block numbers come from fields of the records.
    has_named_blocks: bool,
    /// The records that were rejected so far.
    pub(crate) misfits: Option<Misfits>,
}

impl<'a> TableBuilders<'a> {
    /// Returns empty tables. Documents must be parsed with these `keys`.
    pub(crate) fn new(plan: &'a Plan, types: TypeSet, keys: &Keys) -> TableBuilders<'a> {
        let raw_file = plan.raw_table().map(|table| table.file.as_str());
        let tables = plan.tables.iter().map(|table| {
            let kind = if raw_file == Some(&table.file) { FileKind::Raw } else { FileKind::Table };
            let (fields, keys) = match &table.columns {
                Columns::Auto { .. } => unreachable!("{NOT_AUTO}"),
                Columns::Raw => (raw_fields().into(), Vec::new()),
                Columns::Typed(columns) => {
                    columns.iter().map(|column| (column.field(types), keys.find(&column.from))).unzip()
                }
            };
            (table, TableBuilder { keys, ..TableBuilder::new(&table.file, kind, types, fields) })
        });
        let rejected_fields = [&raw_fields()[..], &[Field::new("reason", DataType::Utf8, false)]].concat();
        TableBuilders {
            builders: tables.collect(),
            rejected: TableBuilder::new(REJECTED, FileKind::Rejected, types, rejected_fields),
            has_named_blocks: plan.numbering != Numbering::OnePerBlock,
            misfits: None,
        }
    }

    /// Adds a record to each table that selects it. If there is a problem with the record, and no typed table got a
    /// row, it is added to the rejected records.
    ///
    /// Returns the tables to check for values that no column stores: the typed tables that got a row. The set is empty
    /// if a raw table has the record, because no value is lost then.
    pub(crate) fn push(&mut self, row: Row<'_>) -> TableSet {
        let mut reasons: Vec<String> = row.assigned.misfit.iter().cloned().collect();
        let mut is_selected = false;
        let mut is_in_raw_table = false;
        let mut tables_with_row = TableSet::default();
        let unrelated_reason = self.why_unrelated(row);

        for (table_index, (table, builder)) in self.builders.iter_mut().enumerate() {
            if !table.selects(row) {
                continue;
            }
            is_selected = true;
            match &table.columns {
                Columns::Auto { .. } => unreachable!("{NOT_AUTO}"),
                Columns::Raw => {
                    builder.push_raw(row, None);
                    is_in_raw_table = true;
                }
                // Without a block of its own, the record would seem to belong to the previous block.
                Columns::Typed(_) if row.assigned.misfit.is_some() => {}
                // Even an unrelated record is tried first, because a missing required column gives a better error
                // message.
                Columns::Typed(columns) => match (builder.push(columns, row), &unrelated_reason) {
                    (Ok(()), None) => tables_with_row = tables_with_row.with(table_index),
                    (Ok(()), Some(reason)) => {
                        builder.roll_back(row);
                        reasons.push(format!("{}: {reason}", table.file));
                    }
                    (Err(reason), _) => reasons.push(format!("{}: {reason}", table.file)),
                },
            }
        }

        if !is_selected {
            reasons.push(self.why_unselected(row));
        }
        if !reasons.is_empty() && tables_with_row.is_empty() {
            let reason = reasons.join("; ");
            self.rejected.push_raw(row, Some(&reason));
            Misfits::count(&mut self.misfits, row.record.id, reason, row.document);
        }

        if is_in_raw_table { TableSet::default() } else { tables_with_row }
    }

    /// Returns the reason to reject an *unrelated* record, which would give typed rows with nothing but nulls.
    ///
    /// A record is related to the plan if it names its block, matches a `where` filter, or has the key of a column,
    /// even with a null value. A table without columns only counts records, so every record is related to it.
    fn why_unrelated(&self, row: Row<'_>) -> Option<String> {
        let document = row.document.as_ref().ok().filter(|_| !self.has_named_blocks)?;
        let typed_tables =
            || self.builders.iter().filter(|(table, _)| table.columns != Columns::Raw && table.selects(row));
        let is_related = |(table, builder): &(&Table, TableBuilder<'_>)| {
            let mut paths = table.column_paths().zip(&builder.keys);
            !table.filter.is_empty()
                || builder.keys.is_empty()
                || paths.any(|(path, key)| path.find_at(document, *key).is_some())
        };
        if typed_tables().any(is_related) || typed_tables().next().is_none() {
            return None;
        }

        // `document` has null for a missing key too, so parse the whole record to tell them apart. This case is rare.
        let full_document = Json::parse(Envelope::value_of(row.record.type_no, row.record.bytes)).ok()?;
        if typed_tables().flat_map(|(table, _)| table.column_paths()).any(|path| path.is_in(&full_document)) {
            return None;
        }
        Some(format!("it has no key of a column: {}", preview(&full_document)))
    }

    /// Explains why no table selects a record.
    fn why_unselected(&self, row: Row<'_>) -> String {
        match row.document {
            Err(reason) => reason.clone(),
            Ok(_) if self.builders.iter().any(|(table, _)| table.takes(row.record.type_no.0)) => {
                "it is not what `where` asks for in any table".to_owned()
            }
            Ok(_) => format!("no table takes type {}", row.record.type_no.0),
        }
    }

    /// Returns the builders of the plan's tables, and that of the rejected records.
    fn all_builders(&mut self) -> impl Iterator<Item = &mut TableBuilder<'a>> {
        self.builders.iter_mut().map(|(_, builder)| builder).chain([&mut self.rejected])
    }

    /// Finishes each full batch, and passes it to `hand_over`.
    pub(crate) fn take_full_batches(&mut self, hand_over: &mut dyn FnMut(TableBatch)) -> Result<(), Error> {
        let mut full_builders =
            self.all_builders().filter(|builder| builder.rows >= BATCH_ROWS || builder.bytes >= BATCH_BYTES);
        full_builders.try_for_each(|builder| builder.take().map(&mut *hand_over))
    }

    /// Returns the remaining rows of all tables of the plan, also of empty ones, and the rejected records if
    /// there are any.
    pub(crate) fn finish(mut self) -> Result<Vec<TableBatch>, Error> {
        let is_returned =
            |builder: &&mut TableBuilder<'_>| builder.kind != FileKind::Rejected || builder.rows > 0;
        self.all_builders().filter(is_returned).map(TableBuilder::take).collect()
    }
}

impl Table {
    /// Returns whether the record has the table's type and passes its filter.
    fn selects(&self, row: Row<'_>) -> bool {
        self.takes(row.record.type_no.0)
            && (self.filter.is_empty() || matches!(row.document, Ok(document) if self.filter.takes(document)))
    }
}

/// Returns the schema of each table, including that of rejected records. Returns none if the schema is inferred.
pub(crate) fn schemas(plan: &Plan, types: TypeSet) -> Vec<(String, SchemaRef)> {
    if plan.auto_table().is_some() {
        return Vec::new();
    }
    let mut tables = TableBuilders::new(plan, types, &Keys::All);
    tables
        .all_builders()
        .map(|builder| (builder.file.to_owned(), SchemaRef::clone(&builder.schema)))
        .collect()
}

/// The columns for unchanged records.
fn raw_fields() -> [Field; 3] {
    [
        Field::new("type", DataType::UInt32, false),
        Field::new("appended_at", timestamp(TimeUnit::Microsecond), true),
        Field::new("bytes", DataType::LargeBinary, false),
    ]
}

/// Builds the current batch of one table.
struct TableBuilder<'a> {
    file: &'a str,
    kind: FileKind,
    types: TypeSet,
    schema: SchemaRef,
    columns: Vec<Cells>,
    /// For each typed column, the index of its top-level key in a parsed payload, or `None` if its path has dots.
    keys: Vec<Option<usize>>,
    /// The number of rows in the current batch.
    rows: usize,
    /// The total size of their records.
    bytes: usize,
}

impl<'a> TableBuilder<'a> {
    /// Creates an empty table. Its columns are the block number, the record's id, and then `fields`.
    fn new(file: &'a str, kind: FileKind, types: TypeSet, fields: Vec<Field>) -> TableBuilder<'a> {
        let id_type = if types == TypeSet::First { DataType::UInt64 } else { DataType::Int64 };
        let ids = [BLOCK_NUMBER, TRANSID].map(|name| Field::new(name, id_type.clone(), false));
        let schema = Schema::new(ids.into_iter().chain(fields).collect::<Vec<_>>());
        let columns = schema.fields().iter().map(|_| Cells::default()).collect();
        let schema = Arc::new(schema);
        TableBuilder { file, kind, types, schema, columns, keys: Vec::new(), rows: 0, bytes: 0 }
    }

    /// Adds an unchanged record. Only the table of rejected records has a column for the reason.
    fn push_raw(&mut self, row: Row<'_>, reason: Option<&str>) {
        let [block, id] = row.ids();
        let cells = [
            block,
            id,
            Cell::Integer(row.record.type_no.0.into()),
            row.record.appended_at.and_then(micros).map_or(Cell::Null, Cell::Integer),
            Cell::Bytes(Cow::Borrowed(row.record.bytes)),
            reason.map_or(Cell::Null, |reason| Cell::Text(Cow::Borrowed(reason))),
        ];
        self.columns.iter_mut().zip(cells).for_each(|(column, cell)| column.push(cell));
        self.count_row(row);
    }

    /// Adds all values of a record, or none if one does not fit.
    fn push(&mut self, columns: &[Column], row: Row<'_>) -> Result<(), String> {
        let document = row.document.as_ref().map_err(String::clone)?;
        let (id_columns, value_columns) = self.columns.split_at_mut(2);
        for (column_index, ((column, key), cells)) in
            columns.iter().zip(&self.keys).zip(&mut *value_columns).enumerate()
        {
            let mut cell = Cell::Null;
            if let Err(reason) = column.fill(&mut cell, document, *key, self.types) {
                value_columns.iter_mut().take(column_index).for_each(|cells| cells.truncate(self.rows));
                return Err(reason);
            }
            cells.push(cell);
        }
        id_columns.iter_mut().zip(row.ids()).for_each(|(column, cell)| column.push(cell));
        self.count_row(row);
        Ok(())
    }

    /// Removes the last row, which was built from this record.
    fn roll_back(&mut self, row: Row<'_>) {
        self.rows -= 1;
        self.bytes -= row.record.bytes.len();
        self.columns.iter_mut().for_each(|cells| cells.truncate(self.rows));
    }

    fn count_row(&mut self, row: Row<'_>) {
        self.rows += 1;
        self.bytes += row.record.bytes.len();
    }

    /// Finishes the current batch.
    fn take(&mut self) -> Result<TableBatch, Error> {
        self.rows = 0;
        self.bytes = 0;
        let columns = self.columns.iter_mut().zip(self.schema.fields());
        let columns: Result<_, _> =
            columns.map(|(cells, field)| cells.take(field.data_type()).map(make_array)).collect();
        let batch = columns.and_then(|columns| RecordBatch::try_new(SchemaRef::clone(&self.schema), columns));
        // All columns have the same length, so this does not fail.
        let build_error = |error| Error::damaged(self.file, format!("the table could not be built: {error}"));
        Ok(TableBatch { file: self.file.to_owned(), kind: self.kind, batch: batch.map_err(build_error)? })
    }
}

fn micros(time: SystemTime) -> Option<i128> {
    i128::try_from(time.duration_since(UNIX_EPOCH).ok()?.as_micros()).ok()
}
