//! Parquet input for `loghold append`. Each row becomes a JSON record, and the files' types are declared as guesses.
//!
//! Like every file, a Parquet file is read twice: first to validate all its values, then to append them. The first pass
//! converts only a sample of the rows, by which a later load recognizes an edited version of the file.

mod annotations;
mod caveats;
mod decoder;
mod export;
mod header;
mod records;
mod scalars;
mod schema;
mod types;
mod whole_columns;

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use api::reports::columns::ColumnType;
use api::reports::stream::StreamReport;
use arrow_array::RecordBatch;
use cli::process::exit::{CommandError, CommandResult};
use cli::process::input::display_name;
use cli::terminal::notes::Notes;

use crate::client::ApiClient;
use crate::parquet::caveats::Caveats;
use crate::parquet::decoder::Decoder;
use crate::parquet::export::{Export, Origin};
use crate::parquet::header::Targets;
use crate::parquet::records::RecordBuilder;
use crate::parquet::schema::{Column, SourceColumns, file_columns};
use crate::parquet::types::{Fields, TableTypes, fields_of};
use crate::parquet::whole_columns::Records;

pub(crate) use caveats::listed;
pub(crate) use decoder::is_parquet;
pub(crate) use types::conflict_notes;

/// The sample has the first so many rows, then one in [`SAMPLE_STEP`], and the last.
const SAMPLED_FIRST_ROWS: u64 = 1024;
const SAMPLE_STEP: u64 = 64;

/// The rows whose records a validation passes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WantedRows {
    Sample,
    All,
}

/// Why a row cannot become a record. `row` counts within its batch.
#[derive(Debug)]
struct RowError {
    row: usize,
    reason: String,
}

/// Returns the table's column for each path of a header.
type MatchHeader<'a> = &'a mut dyn FnMut(Vec<String>) -> CommandResult<Vec<ColumnType>>;

/// What the Parquet files of one command have in common.
#[derive(Debug, Default)]
pub(crate) struct ParquetLoad {
    source: Option<Arc<SourceColumns>>,
    types: TableTypes,
    /// The unit of each column of durations, as the digits after the second.
    units: BTreeMap<String, u32>,
    caveats: Caveats,
    has_export: bool,
}

/// A validated file. It keeps neither the footer nor a file descriptor, because a command may have thousands of files.
#[derive(Debug)]
pub(crate) struct ParquetFile {
    path: PathBuf,
    source: Option<Arc<SourceColumns>>,
    targets: Targets,
    /// The keys of its records with their types, until the load takes them.
    fields: Fields,
    record_bytes_max: usize,
    records: u64,
}

/// Returns the names of a file's top-level columns.
pub(crate) fn column_names(file: File) -> CommandResult<Vec<String>> {
    Ok(Decoder::open(file)?.fields().iter().map(|field| field.name().clone()).collect())
}

impl ParquetLoad {
    /// `source` names the stream from which the files were exported.
    pub(crate) async fn new(client: &ApiClient, source: Option<&str>) -> CommandResult<ParquetLoad> {
        let mut load = ParquetLoad::default();
        if let Some(name) = source {
            let stream: StreamReport = client.get(&[name]).await?;
            load.source = Some(Arc::new(SourceColumns::new(&stream)));
        }
        Ok(load)
    }

    /// Validates all values of a file, and calls `on_record` with each `wanted` row, its position from 1, and the bytes read
    /// so far.
    pub(crate) fn validate(
        &mut self,
        path: &Path,
        file: File,
        record_bytes_max: usize,
        match_header: MatchHeader<'_>,
        wanted: WantedRows,
        mut on_record: impl FnMut(&[u8], u64, u64),
    ) -> CommandResult<ParquetFile> {
        let (targets, fields, records) = Default::default();
        let source = self.source.clone();
        let mut validated =
            ParquetFile { path: path.to_owned(), source, targets, fields, record_bytes_max, records };
        let (decoder, mut columns, export) = validated.open(file, &mut self.caveats)?;
        validated.targets = Targets::find(&columns, &mut self.units, match_header)?;
        validated.targets.apply(&mut columns, &mut self.caveats);
        validated.fields = fields_of(&columns);
        self.has_export |= export.is_some();

        let mut builder = RecordBuilder::new(columns, export, self.source.clone(), record_bytes_max);
        let caveats = &mut self.caveats;
        validated.records = validated.each_batch(&decoder, |batch, rows_before, bytes_read| {
            let is_in_sample = |row: usize| {
                let number = rows_before + row as u64;
                number < SAMPLED_FIRST_ROWS
                    || number.is_multiple_of(SAMPLE_STEP)
                    || number + 1 == decoder.rows()
            };
            let mut on_row = |row: usize, record: &[u8]| {
                if wanted == WantedRows::All || is_in_sample(row) {
                    on_record(record, rows_before + row as u64 + 1, bytes_read);
                }
                Ok(())
            };
            let Some(columns) = builder.independent_columns() else {
                return convert(&mut builder, batch, record_bytes_max, caveats, on_row);
            };

            // The conversion finds the first row with an error.
            let record_bytes = whole_columns::validate(columns, batch, record_bytes_max, caveats);
            let may_be_invalid = record_bytes.is_none_or(|bytes| bytes > record_bytes_max);
            if wanted == WantedRows::All || may_be_invalid {
                return convert(&mut builder, batch, record_bytes_max, caveats, on_row);
            }
            for row in (0..batch.num_rows()).filter(|row| is_in_sample(*row)) {
                let record = builder.build(batch, row, &mut Caveats::default());
                on_row(row, record.map_err(|reason| RowError { row, reason })?)?;
            }
            Ok(())
        })?;
        Ok(validated)
    }

    /// Adds the columns of a file that is sent.
    pub(crate) fn add(&mut self, file: &mut ParquetFile) {
        self.types.add(std::mem::take(&mut file.fields), &mut self.caveats);
    }

    /// Prints what the conversion of the validated files changes.
    pub(crate) fn finish_validation(&mut self, notes: &Notes) {
        if self.has_export && self.source.is_none() {
            notes.note(
                "an export does not include the stream's original keys or JSON types, so keys such as \
                 @timestamp become their SQL names, and JSON becomes text; `--like STREAM` restores both",
            );
        }
        self.types.settle(&mut self.caveats);
        for note in self.caveats.notes() {
            notes.note(&note);
        }
    }

    /// Returns whether the [columns](ParquetLoad::columns) hold all values of the files.
    pub(crate) fn fits_own_types(&self) -> bool {
        !self.has_export && !self.caveats.may_cause_misfits()
    }

    /// Returns the columns that the files need, in order.
    pub(crate) fn columns(&self) -> Vec<ColumnType> {
        let mut columns = self.types.columns();
        for column in &mut columns {
            column.unit = self.units.get(&column.path).and_then(|digits| header::unit_name(*digits));
            if let Some(source) = &self.source {
                source.restore_format(column);
            }
        }
        columns
    }
}

impl ParquetFile {
    pub(crate) fn records(&self) -> u64 {
        self.records
    }

    /// Returns the top-level keys of its records.
    pub(crate) fn keys(&self) -> Vec<String> {
        self.fields.iter().map(|(key, _)| key.clone()).collect()
    }

    /// Calls `on_record` with each record, and with the number of bytes read so far.
    pub(crate) fn read(
        &self,
        file: File,
        mut on_record: impl FnMut(&[u8], u64) -> Result<(), String>,
    ) -> CommandResult<()> {
        // The validation has already reported them.
        let mut caveats = Caveats::default();
        let (decoder, mut columns, export) = self.open(file, &mut caveats)?;
        if decoder.rows() != self.records {
            return Err(self.error(CommandError::usage("the file has changed since it was validated")));
        }
        self.targets.apply(&mut columns, &mut caveats);
        let mut builder = RecordBuilder::new(columns, export, self.source.clone(), self.record_bytes_max);
        self.each_batch(&decoder, |batch, _, bytes_read| {
            let on_record =
                |row, record: &[u8]| on_record(record, bytes_read).map_err(|reason| RowError { row, reason });
            convert(&mut builder, batch, self.record_bytes_max, &mut caveats, on_record)
        })?;
        Ok(())
    }

    fn open(
        &self,
        file: File,
        caveats: &mut Caveats,
    ) -> CommandResult<(Decoder, Vec<Column>, Option<Export>)> {
        let decoder = Decoder::open(file).map_err(|failure| self.error(failure))?;
        decoder.ensure_rows_may_fit(self.record_bytes_max).map_err(|failure| self.error(failure))?;
        let source = self.source.as_deref();
        let mut columns = file_columns(decoder.fields(), decoder.scalar_types(), source, caveats);
        let origin = Origin { source, may_be_from_loghold: decoder.may_be_from_loghold() };
        let export = Export::extract(&mut columns, origin, caveats);
        Ok((decoder, columns, export))
    }

    /// Calls `on_batch` with each batch, the number of rows before it, and the bytes read. Returns the number of rows.
    fn each_batch(
        &self,
        decoder: &Decoder,
        mut on_batch: impl FnMut(&RecordBatch, u64, u64) -> Result<(), RowError>,
    ) -> CommandResult<u64> {
        let mut rows = 0;
        let result = decoder.each_batch(|batch, bytes_read| {
            on_batch(batch, rows, bytes_read).map_err(|RowError { row, reason }| {
                CommandError::usage(format!("row {}: {reason}", rows + row as u64 + 1))
            })?;
            rows += batch.num_rows() as u64;
            Ok(())
        });
        result.map(|()| rows).map_err(|failure| self.error(failure))
    }

    fn error(&self, failure: CommandError) -> CommandError {
        CommandError { message: format!("{}: {}", display_name(&self.path), failure.message), ..failure }
    }
}

/// Calls `on_record` with each row of a batch and its record. Counts `caveats` only for an export.
fn convert(
    builder: &mut RecordBuilder,
    batch: &RecordBatch,
    record_bytes_max: usize,
    caveats: &mut Caveats,
    mut on_record: impl FnMut(usize, &[u8]) -> Result<(), RowError>,
) -> Result<(), RowError> {
    if let Some(columns) = builder.independent_columns() {
        let mut records = Records::new(columns, batch, record_bytes_max);
        for row in 0..batch.num_rows() {
            on_record(row, records.get(row).map_err(|reason| RowError { row, reason })?)?;
        }
        return Ok(());
    }
    for row in 0..batch.num_rows() {
        on_record(row, builder.build(batch, row, caveats).map_err(|reason| RowError { row, reason })?)?;
    }
    Ok(())
}
