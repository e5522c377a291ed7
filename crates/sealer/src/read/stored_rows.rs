//! `ChunkRows`: reads the rows of a chunk's files, merged into the order in which their records were appended. Only one
//! batch of each file is decoded at a time.
//!
//! A [`Reading`](crate::Reading) returns these rows as its lines. A *raw* file has whole records, and the other files
//! have typed columns. Each row names its record in the column `transid`, which gives the order.

use chunk_store::{Error, FileKind, Manifest, Store};
use std::iter;
use std::time::{Duration, UNIX_EPOCH};

use arrow_array::cast::AsArray;
use arrow_array::types::{
    ArrowTimestampType, Date32Type, Decimal128Type, Float64Type, Int64Type, TimestampMicrosecondType,
    TimestampMillisecondType, TimestampNanosecondType, UInt32Type, UInt64Type,
};
use arrow_array::{Array, RecordBatch};
use arrow_schema::{ArrowError, DataType, TimeUnit};
use rtrans::{Record, TransId, TypeNo};
use serde_json::{Map, Value};

use crate::files::parquet_file::{self, read_error};
use crate::files::stored_shape::StoredShape;
use crate::plan::{BLOCK_NUMBER, TRANSID};
use crate::read::reading::Line;
use crate::rows::tables::TableBatch;
use crate::values::column::Decimal;
use crate::values::time_text::rfc3339;

/// The rows of one chunk.
pub(crate) struct ChunkRows {
    files: Vec<FileRows>,
    /// For a table with an inferred schema, the records that are rebuilt from its rows. `files` is empty then.
    rebuilt_records: Option<Box<dyn Iterator<Item = Result<Line, Error>> + Send>>,
}

/// The rows of one table.
struct FileRows {
    name: String,
    kind: FileKind,
    batches: Box<dyn Iterator<Item = Batch> + Send>,
    batch: Option<RecordBatch>,
    /// The index of the next row in `batch`.
    row: usize,
}

impl ChunkRows {
    /// Opens a chunk. With an inferred schema, its records are rebuilt from its rows. Otherwise this opens its raw
    /// file if it has one, or else all its files.
    pub(crate) fn open(store: &Store, manifest: &Manifest) -> Result<ChunkRows, Error> {
        if let Some(stored_shape) = StoredShape::of(store, manifest)? {
            let first_block = manifest.first_block;
            let first_id = manifest.first_transid;
            // With an inferred schema, each record is a block of its own.
            let to_line = move |record: Record| {
                Ok(Line::Record {
                    block: first_block.saturating_add(record.id.get().saturating_sub(first_id)),
                    record,
                })
            };
            let lines = stored_shape.records(store.read_file(manifest, &stored_shape.file)?)?.flat_map(
                move |records| {
                    records.map_or_else(
                        |error| vec![Err(error)],
                        |records| records.into_iter().map(to_line).collect(),
                    )
                },
            );
            return Ok(ChunkRows { files: Vec::new(), rebuilt_records: Some(Box::new(lines)) });
        }

        let names: Vec<&str> = match manifest.raw_file() {
            Some((name, _)) => vec![name],
            None => manifest.files.keys().map(String::as_str).collect(),
        };
        let mut files = Vec::new();
        for name in names {
            let batches = parquet_file::reader(name, store.read_file(manifest, name)?)?;
            let kind = manifest.files.get(name).map_or(FileKind::Table, |file| file.kind);
            files.push(FileRows::new(name.to_owned(), kind, batches));
        }
        Ok(ChunkRows { files, rebuilt_records: None })
    }

    /// Reads rows that were just built in memory.
    pub(crate) fn of(tables: Vec<TableBatch>) -> ChunkRows {
        let to_file_rows =
            |TableBatch { file, kind, batch }| FileRows::new(file, kind, iter::once(Ok(batch)));
        ChunkRows { files: tables.into_iter().map(to_file_rows).collect(), rebuilt_records: None }
    }

    /// Returns the next row, which is that of the earliest record in any of the files.
    pub(crate) fn next(&mut self) -> Result<Option<Line>, Error> {
        if let Some(rebuilt_records) = &mut self.rebuilt_records {
            return rebuilt_records.next().transpose();
        }
        let mut earliest: Option<(u64, &mut FileRows)> = None;
        for file in &mut self.files {
            if let Some(transid) = file.peek_id()?
                && earliest.as_ref().is_none_or(|(earliest_id, _)| transid < *earliest_id)
            {
                earliest = Some((transid, file));
            }
        }
        earliest.map(|(_, file)| file.take()).transpose()
    }
}

/// The result of reading one batch of rows.
type Batch = Result<RecordBatch, ArrowError>;

impl FileRows {
    fn new(name: String, kind: FileKind, batches: impl Iterator<Item = Batch> + Send + 'static) -> FileRows {
        FileRows { name, kind, batches: Box::new(batches), batch: None, row: 0 }
    }

    /// Returns the record id of the next row without consuming the row; `None` after the last.
    fn peek_id(&mut self) -> Result<Option<u64>, Error> {
        loop {
            if let Some(batch) = self.batch.as_ref().filter(|batch| self.row < batch.num_rows()) {
                return read_u64(batch, TRANSID, self.row)
                    .map(Some)
                    .ok_or_else(|| self.invalid_column(TRANSID));
            }
            let Some(batch) = self.batches.next() else { return Ok(None) };
            self.batch = Some(batch.map_err(|error| read_error(&self.name, error))?);
            self.row = 0;
        }
    }

    /// Consumes the row that [`FileRows::peek_id`] has found.
    fn take(&mut self) -> Result<Line, Error> {
        let row = self.row;
        self.row = row.saturating_add(1);
        let Some(batch) = &self.batch else { return Err(self.invalid_column(TRANSID)) };
        let block = read_u64(batch, BLOCK_NUMBER, row).ok_or_else(|| self.invalid_column(BLOCK_NUMBER))?;
        let id = read_u64(batch, TRANSID, row)
            .and_then(TransId::new)
            .ok_or_else(|| self.invalid_column(TRANSID))?;
        if self.kind == FileKind::Raw {
            let record = read_record(batch, row, id).ok_or_else(|| self.invalid_column("bytes"))?;
            return Ok(Line::Record { block, record });
        }

        let mut values = Map::new();
        for (field, column) in batch.schema().fields().iter().zip(batch.columns()) {
            let value =
                cell_as_json(column.as_ref(), row).ok_or_else(|| self.invalid_column(field.name()))?;
            values.insert(field.name().clone(), value);
        }
        let table = self.name.strip_suffix(".parquet").unwrap_or(&self.name).to_owned();
        Ok(Line::Row { block, id, table, values })
    }

    fn invalid_column(&self, column: &str) -> Error {
        Error::damaged(&self.name, format!("its column {column} has changed since it was written"))
    }
}

fn read_u64(batch: &RecordBatch, name: &str, row: usize) -> Option<u64> {
    let column = batch.column_by_name(name)?;
    if column.is_null(row) {
        return None;
    }
    match column.as_primitive_opt::<Int64Type>() {
        Some(column) => u64::try_from(column.value(row)).ok(),
        // Stores of the first releases have unsigned numbers.
        None => Some(column.as_primitive_opt::<UInt64Type>()?.value(row)),
    }
}

/// Converts a row of a raw file into its record. Returns `None` if a column is missing or has another type.
fn read_record(batch: &RecordBatch, row: usize, id: TransId) -> Option<Record> {
    let type_no = batch.column_by_name("type")?.as_primitive_opt::<UInt32Type>()?;
    let times = batch.column_by_name("appended_at")?.as_primitive_opt::<TimestampMicrosecondType>()?;
    let bytes = batch.column_by_name("bytes")?.as_binary_opt::<i64>()?;
    let micros = times.is_valid(row).then(|| u64::try_from(times.value(row)).ok()).flatten();
    Some(Record {
        id,
        type_no: TypeNo(type_no.value(row)),
        appended_at: micros.and_then(|micros| UNIX_EPOCH.checked_add(Duration::from_micros(micros))),
        bytes: bytes.value(row).to_vec(),
    })
}

/// Returns a timestamp as RFC 3339 text. A value beyond the range of dates stays a number.
fn timestamp_as_json<T: ArrowTimestampType>(column: &dyn Array, row: usize) -> Option<Value> {
    let times = column.as_primitive_opt::<T>()?;
    let mut text = times.value_as_datetime(row).map(|time| rfc3339(time.and_utc()));
    // A timestamp without a time zone must not end in `Z`. Only a table with an inferred schema has such timestamps.
    if let Some(text) = text.as_mut().filter(|_| times.timezone().is_none()) {
        text.truncate(text.trim_end_matches('Z').len());
    }
    Some(text.map_or_else(|| times.value(row).into(), Value::from))
}

/// Returns a cell as JSON: bytes as hexadecimal with `0x`, and timestamps as RFC 3339. `None` for an unsupported type.
pub(super) fn cell_as_json(column: &dyn Array, row: usize) -> Option<Value> {
    if column.is_null(row) {
        return Some(Value::Null);
    }

    Some(match column.data_type() {
        DataType::Boolean => Value::from(column.as_boolean_opt()?.value(row)),
        DataType::UInt32 => Value::from(column.as_primitive_opt::<UInt32Type>()?.value(row)),
        DataType::UInt64 => Value::from(column.as_primitive_opt::<UInt64Type>()?.value(row)),
        DataType::Int64 => Value::from(column.as_primitive_opt::<Int64Type>()?.value(row)),
        DataType::Float64 => Value::from(column.as_primitive_opt::<Float64Type>()?.value(row)),
        DataType::Decimal128(..) => {
            let column = column.as_primitive_opt::<Decimal128Type>()?;
            match u64::try_from(column.value(row)) {
                // A plan's type `u64` is stored as a decimal, but shown as a number.
                Ok(value) if *column.data_type() == Decimal::U64.data_type() => Value::from(value),
                // As text, because most readers of JSON lose digits of a long number.
                _ => Value::from(column.value_as_string(row)),
            }
        }
        DataType::Date32 => {
            let days = column.as_primitive_opt::<Date32Type>()?;
            days.value_as_date(row).map_or_else(|| days.value(row).into(), |day| day.to_string().into())
        }

        DataType::List(_) => {
            let items = column.as_list_opt::<i32>()?.value(row);
            (0..items.len())
                .map(|item| cell_as_json(items.as_ref(), item))
                .collect::<Option<Vec<_>>>()?
                .into()
        }
        DataType::Struct(fields) => {
            let cells = fields.iter().zip(column.as_struct_opt()?.columns());
            let cells =
                cells.map(|(field, cells)| Some((field.name().clone(), cell_as_json(cells.as_ref(), row)?)));
            cells.collect::<Option<Map<_, _>>>()?.into()
        }

        DataType::Utf8 => Value::from(column.as_string_opt::<i32>()?.value(row)),
        DataType::Binary => {
            Value::from(format!("0x{}", hex::encode(column.as_binary_opt::<i32>()?.value(row))))
        }
        DataType::LargeBinary => {
            Value::from(format!("0x{}", hex::encode(column.as_binary_opt::<i64>()?.value(row))))
        }
        DataType::Timestamp(TimeUnit::Millisecond, _) => {
            timestamp_as_json::<TimestampMillisecondType>(column, row)?
        }
        DataType::Timestamp(TimeUnit::Microsecond, _) => {
            timestamp_as_json::<TimestampMicrosecondType>(column, row)?
        }
        DataType::Timestamp(TimeUnit::Nanosecond, _) => {
            timestamp_as_json::<TimestampNanosecondType>(column, row)?
        }
        _ => return None,
    })
}
