//! The first pass over a file: validates all its records, hashes them, and finds the columns that they need.

use std::cell::Cell;
use std::collections::BTreeSet;

use api::reports::column_plan::csv_header;
use api::reports::columns::DECLARED_COLUMNS_MAX;
use cli::process::exit::{Cause, CommandError, CommandResult};
use cli::terminal::meter::ProgressMeter;
use cli::terminal::notes::Notes;
use intake::raw_json::entries;
use intake::{ColumnTypes, Format};

use crate::load::columns::Columns;
use crate::load::files::is_named_parquet;
use crate::load::identity::{RecordHasher, Split};
use crate::load::input::{Input, Parsed, record_bytes_max};
use crate::load::known::KnownFiles;
use crate::load::options::LoadOptions;
use crate::load::path_values::Additions;
use crate::parquet::ParquetLoad;

#[derive(Debug)]
pub(super) struct Survey {
    pub(super) split: Split,
    pub(super) records: u64,
    pub(super) hasher: RecordHasher,
    /// The digest of as many first records as the file's known version has.
    pub(super) known_digest: Option<u64>,
    /// What that digest would be if the last of those records had only its first lines.
    pub(super) shorter_digests: Vec<u64>,
    /// The hashes of its records that are samples of known files.
    pub(super) known_samples: BTreeSet<u64>,
    pub(super) header_bytes: u64,
}

pub(super) struct Surveyor<'a> {
    pub(super) options: &'a LoadOptions,
    pub(super) notes: &'a Notes,
    pub(super) columns: &'a mut Columns,
    pub(super) parquet: &'a mut ParquetLoad,
    /// Whether the command's directories have files whose names say that they are JSON, CSV or Parquet.
    pub(super) has_named_data: bool,
    /// The top-level keys of JSON records, if they are needed.
    pub(super) keys: BTreeSet<Vec<u8>>,
    /// The CSV columns of the last file. They count only if the file is sent.
    pub(super) csv_types: ColumnTypes,
}

impl Survey {
    fn add(&mut self, record: &[u8], known: &KnownFiles, known_records: Option<u64>) {
        if known_records == Some(self.records + 1) {
            self.shorter_digests = self.hasher.digests_of_beginnings(record);
        }
        let hash = self.hasher.add(record);
        self.records += 1;
        if known_records == Some(self.records) {
            self.known_digest = Some(self.hasher.digest);
        } else if known_records.is_none() && !known.with_sample(hash).is_empty() {
            self.known_samples.insert(hash);
        }
    }
}

impl Surveyor<'_> {
    /// Parses a whole file, and prints notes on how it is interpreted. `known_records` are those of its known version.
    pub(super) fn survey(
        &mut self,
        input: &mut Input,
        known: &KnownFiles,
        known_records: Option<u64>,
    ) -> CommandResult<Survey> {
        let mut survey = Survey {
            split: Split { format: None, is_multiline: false, has_open_record: false },
            records: 0,
            hasher: RecordHasher::default(),
            known_digest: None,
            shorter_digests: Vec::new(),
            known_samples: BTreeSet::new(),
            header_bytes: 0,
        };
        self.csv_types = ColumnTypes::default();

        let mut meter = ProgressMeter::new(self.notes, "checked");
        let bytes_total = input.bytes();
        let mut bytes_reported = 0;
        let mut on_record = |record: &[u8], bytes_read: u64| {
            survey.add(record, known, known_records);
            if std::mem::replace(&mut bytes_reported, bytes_read) != bytes_read {
                meter.show(bytes_read, bytes_total, String::new);
            }
        };

        let mut parquet = None;
        if input.file.as_ref().is_some_and(|file| file.is_parquet) {
            if self.options.each.is_some() {
                return Err(CommandError::usage(format!(
                    "{} is a Parquet file, and --each needs JSON",
                    input.name()
                )));
            }
            let match_header = &mut |paths| self.columns.match_header(paths);
            let file = input.open_unchanged()?;
            let validated =
                self.parquet.validate(&input.path, file, record_bytes_max(), match_header, on_record)?;
            self.columns.match_path_values(input, &validated.keys())?;
            parquet = Some(validated);
        } else {
            (survey.split, survey.header_bytes) = self.survey_text(input, &mut on_record)?;
        }

        input.has_open_record = survey.split.has_open_record;
        Surveyor::ensure_not_broken_parquet(input, &survey)?;
        if survey.records == 0 && !input.has_open_record {
            self.notes.note(&format!("{} has no records", input.name()));
        }
        let format_name = survey.split.format_name();
        input.parsed = Some(Parsed { records: survey.records, format_name, csv_group: None, parquet });
        Ok(survey)
    }

    /// Adds the columns of the file that was parsed last, if it is sent.
    pub(super) fn add_columns(&mut self, input: &mut Input, is_sent: bool) -> CommandResult<()> {
        let types = std::mem::take(&mut self.csv_types);
        if !is_sent {
            return Ok(());
        }
        let group = self.columns.add_csv(input, types)?;
        self.columns.add_path_values(&input.path_values);
        if let Some(parsed) = &mut input.parsed {
            parsed.csv_group = group;
            if let Some(parquet) = &mut parsed.parquet {
                self.parquet.add(parquet);
            }
        }
        Ok(())
    }

    /// Returns how the file is split, and the length of its header.
    fn survey_text(
        &mut self,
        input: &mut Input,
        mut on_record: impl FnMut(&[u8], u64),
    ) -> CommandResult<(Split, u64)> {
        let bytes_read = Cell::new(0);
        let records = input.records(input.hashed_bytes(&bytes_read)?, self.options);
        let mut records = records.map_err(|error| input.parse_error(&error))?;
        let format = records.format();
        let header_bytes = records.offset();
        let is_csv = format == Format::Csv;
        if !is_csv {
            self.columns.match_path_values(input, &[])?;
        }

        let mut additions =
            if is_csv { Additions::default() } else { self.columns.additions(input, Some(format))? };
        while let Some(record) = records.check_record().map_err(|error| input.parse_error(&error))? {
            on_record(record, bytes_read.get());
            additions.add_to(record).map_err(|error| input.parse_error(&error))?;
            if self.options.needs_trial() && !is_csv && self.keys.len() < DECLARED_COLUMNS_MAX {
                for entry in
                    entries(record).filter(|entry| !self.keys.contains(entry.key)).collect::<Vec<_>>()
                {
                    self.keys.insert(entry.key.to_vec());
                }
            }
        }

        for remark in input.remarks(&records) {
            self.notes.note(&remark);
        }
        self.csv_types = records.column_types();
        let is_multiline = input.is_multiline && format == Format::Lines;
        Ok((
            Split { format: Some(format), is_multiline, has_open_record: records.has_open_record() },
            header_bytes,
        ))
    }

    fn ensure_not_broken_parquet(input: &Input, survey: &Survey) -> CommandResult<()> {
        let has_structure =
            survey.split.format.is_none_or(|format| survey.records > 0 && format != Format::Lines);
        if has_structure || input.format != Format::Unknown || !is_named_parquet(&input.path) {
            return Ok(());
        }
        let problem = if input.bytes() == Some(0) { "is empty" } else { "has no Parquet header" };
        Err(CommandError::usage(format!("{} has a Parquet file name, but {problem}", input.name()))
            .hint("write or download it again; if it is text, add --format lines")
            .caused_by(Cause::UnfinishedFile))
    }

    /// Fails for a new file of plain text that lies beside structured data, such as notes on that data.
    pub(super) fn ensure_data(&self, input: &Input, survey: &Survey) -> CommandResult<()> {
        let is_plain_text = input.format == Format::Unknown && survey.split.format == Some(Format::Lines);
        if !(is_plain_text && input.is_from_directory && self.has_named_data) {
            return Ok(());
        }
        Err(CommandError::usage(format!(
            "{} is plain text, but other files of the load are not",
            input.name()
        ))
        .hint("if it is data, append it by its name; otherwise move it, or put _ before its name"))
    }

    /// Fails if the CSV that was parsed last names none of the table's columns. A program whose log was truncated does not
    /// write its header again.
    pub(super) fn ensure_known_header(&mut self, input: &Input) -> CommandResult<()> {
        let csv = &self.options.read.csv;
        if csv.has_header || !csv.columns.is_empty() {
            return Ok(());
        }
        let found = self.columns.match_header(csv_header(&self.csv_types))?;
        if found.is_empty() || found.iter().any(|column| column.kind.is_some() || column.is_declared) {
            return Ok(());
        }
        Err(CommandError::usage(format!(
            "{} replaces a known file, but its first row names no column of the table",
            input.name()
        ))
        .hint("if it has no header, append it with --columns NAMES; if this is one, with --header"))
    }
}
