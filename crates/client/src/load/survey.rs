//! The first pass over a file: validates all its records, hashes them, and finds the columns that they need.

use std::cell::Cell;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use api::reports::column_plan::csv_header;
use cli::process::exit::{Cause, CommandError, CommandResult};
use cli::terminal::meter::ProgressMeter;
use cli::terminal::notes::Notes;
use intake::{ColumnTypes, FieldSplitter, Format};

use crate::load::blocks::BLOCK_BYTES;
use crate::load::cache::{FileCache, RECENT_DIGESTS_MAX};
use crate::load::cells::{RowSamples, layout_of};
use crate::load::columns::Columns;
use crate::load::comparison::{Comparer, Extent};
use crate::load::earlier::{EarlierFiles, Sightings};
use crate::load::files::is_named_parquet;
use crate::load::header::{Header, HeaderKind, KeyCounter};
use crate::load::identity::{RecordHasher, Split};
use crate::load::input::{Cursor, Input, Parsed, record_bytes_max};
use crate::load::known::Entry;
use crate::load::options::LoadOptions;
use crate::load::path_values::Additions;
use crate::load::text::TextSurvey;
use crate::parquet::{ParquetFile, ParquetLoad, WantedRows};

#[derive(Debug)]
pub(super) struct Survey {
    pub(super) split: Split,
    pub(super) records: u64,
    /// Of Parquet, it may have only a sample of the records.
    pub(super) hasher: RecordHasher,
    /// The digest of as many first records as the file's known version has.
    pub(super) known_digest: Option<u64>,
    /// What that digest would be if the last of those records had only its first lines.
    pub(super) shorter_digests: Vec<u64>,
    pub(super) rows: RowSamples,
    /// What a new file has of earlier ones.
    pub(super) sightings: Sightings,
    splitter: FieldSplitter,
    pub(super) header_bytes: u64,
    pub(super) splits_at_carriage_returns: bool,
}

pub(super) struct Surveyor<'a> {
    pub(super) options: &'a LoadOptions,
    pub(super) notes: &'a Notes,
    pub(super) columns: &'a mut Columns,
    pub(super) parquet: &'a mut ParquetLoad,
    /// Whether the command's directories have files whose names say that they are JSON, CSV or Parquet.
    pub(super) has_named_data: bool,
    /// The top-level keys of the new JSON records, in quotes.
    pub(super) keys: BTreeSet<Vec<u8>>,
    pub(super) cache: &'a mut FileCache,
    pub(super) earlier: EarlierFiles,
    /// Whether the stream has files. Any row of a new Parquet file may then be one of their samples.
    pub(super) has_known_files: bool,
    pub(super) comparer: Comparer,
    pub(super) text: TextSurvey,
    pub(super) last: LastFile,
}

/// What the last file has. It counts only if the file is sent.
#[derive(Debug, Default)]
pub(super) struct LastFile {
    csv_types: ColumnTypes,
    header: Header,
    is_plain_text: bool,
    /// With `--follow`, the digest of its records after each of the last ones.
    digests: VecDeque<u64>,
}

impl Survey {
    /// Adds the record at `position`, from 1. `known_records` is the length of the file's known version, if it has one.
    fn add(&mut self, record: &[u8], position: u64, earlier: &EarlierFiles, known_records: Option<u64>) {
        if position == 1 {
            self.hasher.layout = layout_of(&mut self.splitter, self.split.format_name(), record);
        }
        if known_records == Some(position) {
            self.shorter_digests = self.hasher.digests_of_beginnings(record);
        }
        let hash = self.hasher.add(record);
        self.records = position;
        if known_records == Some(position) {
            self.known_digest = Some(self.hasher.digest);
        } else if known_records < Some(position) {
            earlier.look_for((record, hash, position), &self.hasher, &mut self.splitter, &mut self.sightings);
        }
    }
}

impl Surveyor<'_> {
    /// Parses a file, and prints notes on how it is interpreted. `entry` is its known version.
    pub(super) fn survey(&mut self, input: &mut Input, entry: Option<&Entry>) -> CommandResult<Survey> {
        let mut survey = Survey {
            split: Split { format: None, is_multiline: false, has_open_record: false },
            records: 0,
            hasher: RecordHasher::default(),
            known_digest: entry
                .filter(|entry| entry.version.records == 0)
                .map(|_| RecordHasher::default().digest),
            shorter_digests: Vec::new(),
            rows: RowSamples::default(),
            sightings: Sightings::default(),
            splitter: FieldSplitter::default(),
            header_bytes: 0,
            splits_at_carriage_returns: false,
        };
        self.last = LastFile::default();

        let mut parquet = None;
        let mut start = None;
        if input.file.as_ref().is_some_and(|file| file.is_parquet) {
            let wanted =
                if entry.is_none() && self.has_known_files { WantedRows::All } else { WantedRows::Sample };
            parquet = Some(self.survey_parquet(input, wanted, &mut survey)?);
        } else {
            start = self.survey_text(input, entry, &mut survey)?;
        }

        survey.rows = survey.hasher.rows(&mut survey.splitter);
        input.has_open_record = survey.split.has_open_record;
        Surveyor::ensure_not_broken_parquet(input, &survey)?;
        if survey.records == 0 && !input.has_open_record && !self.options.follows {
            self.notes.note(&format!("{} has no records", input.name()));
        }
        let format_name = survey.split.format_name();
        input.parsed = Some(Parsed {
            records: survey.records,
            format_name,
            is_plain_text: self.last.is_plain_text,
            csv_group: None,
            parquet,
            start,
            sent_lines: 0,
        });
        Ok(survey)
    }

    /// Compares the columns of the file that was parsed last with the table's, and adds them. The file is sent.
    pub(super) fn add_columns(&mut self, input: &mut Input, extent: Extent) -> CommandResult<()> {
        let LastFile { mut csv_types, mut header, digests, .. } = std::mem::take(&mut self.last);
        if !csv_types.is_empty() {
            self.columns.match_csv(input, &mut csv_types)?;
            header = Header::explicit(HeaderKind::Csv, csv_types.names_of_columns());
        }

        let has_new_keys = self.cache.add_compared(header.paths());
        let needs_comparison = !self.options.follows || extent == Extent::WholeFile || has_new_keys;
        if needs_comparison && !header.keys.is_empty() {
            self.comparer.compare(self.columns, input, &header, extent, self.options)?;
        }
        if extent == Extent::WholeFile {
            self.text.add(input, &header.lines);
        }

        let group = self.columns.add_csv(input, csv_types)?;
        self.columns.add_path_values(&input.path_values);
        if let Some(parsed) = &mut input.parsed {
            parsed.csv_group = group;
            if let Some(parquet) = &mut parsed.parquet {
                self.parquet.add(parquet);
            }
        }
        self.cache.add_recent(digests);
        Ok(())
    }

    fn survey_parquet(
        &mut self,
        input: &mut Input,
        wanted: WantedRows,
        survey: &mut Survey,
    ) -> CommandResult<ParquetFile> {
        if self.options.each.is_some() {
            return Err(CommandError::usage(format!(
                "{} is a Parquet file, and --each needs JSON",
                input.name()
            )));
        }

        let mut meter = ProgressMeter::new(self.notes, "checked");
        let on_row = |record: &[u8], position, bytes_read| {
            survey.add(record, position, &self.earlier, None);
            meter.show(bytes_read, input.bytes(), String::new);
        };
        let match_header = &mut |paths| self.columns.match_header(paths);
        let file = input.open_unchanged()?;
        let validated =
            self.parquet.validate(&input.path, file, record_bytes_max(), match_header, wanted, on_row)?;

        let keys = validated.keys();
        self.columns.match_path_values(input, &keys)?;
        self.last.header = Header::explicit(HeaderKind::Parquet, keys.iter().map(String::as_str));
        survey.records = validated.records();
        Ok(validated)
    }

    /// Returns the last cursor before the last known record. That record is always read again, because it may have grown.
    fn survey_text(
        &mut self,
        input: &mut Input,
        entry: Option<&Entry>,
        survey: &mut Survey,
    ) -> CommandResult<Option<Arc<Cursor>>> {
        let known_records = entry.map(|entry| entry.version.records);
        let sent_records =
            entry.filter(|_| self.options.skips_known()).map_or(0, |entry| entry.progress.records);
        let precedes_known_end = |cursor: &Cursor| Some(cursor.hasher.records) < known_records;
        let is_read_alike =
            |cursor: &Cursor| cursor.format == input.format && cursor.is_multiline == input.is_multiline;
        let mut start =
            input.cursor.clone().filter(|cursor| precedes_known_end(cursor) && is_read_alike(cursor));

        let bytes_read = Cell::new(0);
        let mut records = input.hashed_records(start.as_deref(), &bytes_read, self.options)?;
        let format = records.format();
        let is_csv = format == Format::Csv;
        if let Some(cursor) = &start {
            survey.hasher.clone_from(&cursor.hasher);
            survey.records = cursor.hasher.records;
        }
        survey.header_bytes = records.offset();
        survey.split.format = Some(format);
        survey.splitter = records.field_splitter();
        let mut additions = Additions::default();
        if !is_csv {
            self.columns.match_path_values(input, &[])?;
            additions = self.columns.additions(input, Some(format));
        }

        let mut meter = ProgressMeter::new(self.notes, "checked");
        let mut keys = KeyCounter::default();
        let mut next_cursor_at = records.offset() + BLOCK_BYTES;
        loop {
            let mut checkpoint = None;
            if records.offset() >= next_cursor_at {
                next_cursor_at = records.offset() + BLOCK_BYTES;
                checkpoint = self.options.resumes.then(|| records.checkpoint()).flatten();
                meter.show(bytes_read.get(), input.bytes(), String::new);
            }
            let Some(record) = records.check_record().map_err(|error| input.parse_error(&error))? else {
                break;
            };
            if let Some(checkpoint) = checkpoint {
                let hasher = survey.hasher.clone();
                let cursor =
                    Arc::new(Cursor { checkpoint, hasher, format, is_multiline: input.is_multiline });
                if precedes_known_end(&cursor) {
                    start = Some(Arc::clone(&cursor));
                }
                input.cursor = Some(cursor);
            }

            survey.add(record, survey.records + 1, &self.earlier, known_records);
            additions.add_to(record).map_err(|error| input.parse_error(&error))?;
            if survey.records > sent_records {
                self.add_recent(survey.hasher.digest);
                if !is_csv {
                    keys.add(record, format);
                }
            }
        }
        if let Some(line) = records.cut_line().filter(|_| self.options.is_strict()) {
            let message = "the last row has too few cells and no line break, so the file seems to be cut off";
            return Err(CommandError::usage(format!("{}: line {line}: {message}", input.name()))
                .hint("write or download it again; if that row is complete, add --lenient"));
        }

        for remark in input.remarks(&records) {
            self.notes.note(&remark);
        }
        survey.splits_at_carriage_returns = records.splits_at_carriage_returns();
        self.last.csv_types = records.column_types();
        self.last.is_plain_text = format == Format::Lines && keys.has_only_text();
        self.keys.extend(keys.keys().cloned());
        self.last.header = keys.finish();
        let is_multiline = input.is_multiline && format == Format::Lines;
        survey.split =
            Split { format: Some(format), is_multiline, has_open_record: records.has_open_record() };
        Ok(start)
    }

    fn add_recent(&mut self, digest: u64) {
        if self.options.follows {
            if self.last.digests.len() == RECENT_DIGESTS_MAX {
                self.last.digests.pop_front();
            }
            self.last.digests.push_back(digest);
        }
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
        let found = self.columns.match_header(csv_header(&self.last.csv_types))?;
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
