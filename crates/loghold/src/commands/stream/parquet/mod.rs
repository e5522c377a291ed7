//! Parquet input for `loghold append`. Each row becomes a JSON record, and the files' types are declared as pins.
//!
//! Like every file, a Parquet file is read twice: first to validate all its values, then to append them.

mod caveats;
mod decoder;
mod export;
mod partitions;
mod records;
mod scalars;
mod schema;
mod types;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::commands::stream::client::ApiClient;
use crate::commands::stream::declare::declare_columns;
use crate::commands::stream::parquet::caveats::{Caveat, Caveats};
use crate::commands::stream::parquet::decoder::Decoder;
use crate::commands::stream::parquet::export::{Export, Origin};
use crate::commands::stream::parquet::partitions::{PartitionTypes, PartitionValue};
use crate::commands::stream::parquet::records::RecordBuilder;
use crate::commands::stream::parquet::schema::{SourceColumns, file_columns};
use crate::commands::stream::parquet::types::{TableTypes, conflict_notes};
use crate::commands::stream::report::StreamDetails;
use crate::process::exit::{CommandError, CommandResult};
use crate::process::input::display_name;
use crate::terminal::notes::Notes;

pub(super) use decoder::is_parquet;

/// What the Parquet files of one command have in common.
#[derive(Debug, Default)]
pub(super) struct ParquetLoad {
    source: Option<Arc<SourceColumns>>,
    partition_types: PartitionTypes,
    types: TableTypes,
    caveats: Caveats,
    has_files: bool,
    has_export: bool,
}

/// A validated file. It keeps neither the footer nor a file descriptor, because a command may have thousands of files.
#[derive(Debug)]
pub(super) struct ParquetFile {
    path: PathBuf,
    source: Option<Arc<SourceColumns>>,
    partition: Vec<PartitionValue>,
    record_bytes_max: usize,
    pub(super) records: u64,
}

impl ParquetLoad {
    /// `source` names the stream from which the files were exported.
    pub(super) async fn new(
        client: &ApiClient,
        paths: &[PathBuf],
        source: Option<&str>,
    ) -> CommandResult<ParquetLoad> {
        let mut load = ParquetLoad { partition_types: PartitionTypes::of(paths), ..ParquetLoad::default() };
        if let Some(name) = source {
            let stream: StreamDetails = client.get(&[name]).await?;
            load.source = Some(Arc::new(SourceColumns::new(&stream)));
        }
        Ok(load)
    }

    /// Registers a file of another format. Its records are sent as they are, so they lack its partition's values.
    pub(super) fn add_other_file(&mut self, path: &Path) {
        for value in self.partition_types.values_of(path) {
            self.caveats.mark(Caveat::PartitionOfOtherFile, &value.key);
        }
    }

    /// Converts all rows of a file without keeping them. `on_progress` gets the number of bytes read so far.
    pub(super) fn validate(
        &mut self,
        path: &Path,
        file: File,
        record_bytes_max: usize,
        mut on_progress: impl FnMut(u64),
    ) -> CommandResult<ParquetFile> {
        let mut validated = ParquetFile {
            path: path.to_owned(),
            source: self.source.clone(),
            partition: self.partition_types.values_of(path),
            record_bytes_max,
            records: 0,
        };
        let (decoder, mut builder) = validated.open(file, &mut self.caveats)?;
        validated.partition = builder.partition().to_vec();
        self.types.add(builder.types(), &mut self.caveats);
        self.has_files = true;
        self.has_export |= builder.is_export();
        let mut bytes_reported = 0;
        validated.records = validated.convert(&decoder, &mut builder, &mut self.caveats, |_, bytes| {
            if std::mem::replace(&mut bytes_reported, bytes) != bytes {
                on_progress(bytes);
            }
        })?;
        Ok(validated)
    }

    /// Prints what the conversion of the validated files changes.
    pub(super) fn finish_validation(&mut self, notes: &Notes) -> CommandResult<()> {
        if self.source.is_some() && !self.has_files {
            return Err(CommandError::usage("--like needs a Parquet file"));
        }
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
        Ok(())
    }

    /// Gives the stream's new columns the types of the files, and names the columns that keep another type.
    pub(super) async fn declare(&self, client: &ApiClient, stream: &str) -> CommandResult<()> {
        let wanted = self.types.columns();
        let declared = declare_columns(client, stream, wanted.clone()).await?;
        for note in conflict_notes(&wanted, &declared) {
            client.notes.note(&note);
        }
        Ok(())
    }
}

impl ParquetFile {
    /// Calls `on_record` with each record, and with the number of bytes read so far.
    pub(super) fn read(&self, file: File, on_record: impl FnMut(&[u8], u64)) -> CommandResult<()> {
        // The validation has already reported them.
        let mut caveats = Caveats::default();
        let (decoder, mut builder) = self.open(file, &mut caveats)?;
        if decoder.rows() != self.records {
            return Err(self.error(CommandError::usage("the file has changed since it was validated")));
        }
        self.convert(&decoder, &mut builder, &mut caveats, on_record).map(drop)
    }

    /// Returns the values that the file's directories add to its records, as in `year=2026/month=3`. Equal files in
    /// different partitions have different records.
    pub(super) fn partition(&self) -> String {
        self.partition.iter().map(ToString::to_string).collect::<Vec<_>>().join("/")
    }

    fn open(&self, file: File, caveats: &mut Caveats) -> CommandResult<(Decoder, RecordBuilder)> {
        let decoder = Decoder::open(file).map_err(|failure| self.error(failure))?;
        let source = self.source.as_deref();
        let mut columns = file_columns(decoder.fields(), decoder.scalar_types(), source, caveats);
        let mut partition = Vec::new();
        for value in &self.partition {
            if columns.iter().any(|column| column.key == value.key) {
                caveats.mark(Caveat::PartitionInFile, &value.key);
            } else {
                caveats.mark(Caveat::Partition, &value.key);
                partition.push(value.clone());
            }
        }
        let origin = Origin { source, may_be_from_loghold: decoder.may_be_from_loghold() };
        let export = Export::extract(&mut columns, origin, caveats);
        Ok((decoder, RecordBuilder::new(columns, partition, export, self.source.clone())))
    }

    /// Returns the number of records.
    fn convert(
        &self,
        decoder: &Decoder,
        builder: &mut RecordBuilder,
        caveats: &mut Caveats,
        mut on_record: impl FnMut(&[u8], u64),
    ) -> CommandResult<u64> {
        let mut records = 0;
        let result = decoder.each_batch(|batch, bytes_read| {
            for row in 0..batch.num_rows() {
                records += 1;
                let row_error = |reason| CommandError::usage(format!("row {records}: {reason}"));
                let record = builder.build(batch, row, caveats).map_err(row_error)?;
                if record.len() > self.record_bytes_max {
                    let (bytes, limit) = (record.len(), self.record_bytes_max);
                    return Err(row_error(format!("it has {bytes} bytes as JSON, and the limit is {limit}")));
                }
                on_record(record, bytes_read);
            }
            Ok(())
        });
        result.map(|()| records).map_err(|failure| self.error(failure))
    }

    fn error(&self, failure: CommandError) -> CommandError {
        CommandError { message: format!("{}: {}", display_name(&self.path), failure.message), ..failure }
    }
}
