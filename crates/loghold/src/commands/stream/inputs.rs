//! The inputs of `loghold append`: files and pipes. A file is validated before it is read again to be appended.

use std::cell::Cell;
use std::fs::{File, Metadata};
use std::io::{self, Cursor, Read, Seek, SeekFrom};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::{Clock, locked};
use intake::{BatchPath, ColumnTypes, Format, RecordReader};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::commands::stream::batches::LENGTH_PREFIX_BYTES;
use crate::commands::stream::csv::{CsvColumns, GroupId};
use crate::commands::stream::input_files::is_named_parquet;
use crate::commands::stream::parquet::{ParquetFile, ParquetLoad, is_parquet};
use crate::process::exit::{CommandError, CommandResult, Exit};
use crate::process::input::{display_name, open};
use crate::terminal::notes::Notes;

/// A pipe can be read only once, so only a prefix is validated up front: at most this many bytes, or what arrives
/// within this time after the first read.
const PREFIX_BYTES_MAX: usize = 8 << 20;
const PREFIX_TIMEOUT: Duration = Duration::from_millis(300);

/// The size limit of a JSON object that wraps a batch (`--each`). The whole object is buffered, because its other keys
/// may follow the batch.
const WRAPPER_BYTES_MAX: usize = 1 << 30;

#[derive(Debug)]
pub(super) struct Input {
    path: PathBuf,
    format: Format,
    each: Option<BatchPath>,
    /// Shared by all inputs of the command.
    csv: Arc<Mutex<CsvColumns>>,
    /// The result of validating the whole file up front. `None` for a pipe, which can be read only once.
    validated: Option<ValidatedFile>,
}

/// The result of the validation pass over a file.
#[derive(Debug)]
struct ValidatedFile {
    /// The validated byte range. Redirected stdin may start in the middle of a file. Bytes that are appended to the
    /// file after validation are not read.
    start: u64,
    bytes: u64,
    records: u64,
    /// The format that was declared or detected.
    format_name: &'static str,
    /// The file's metadata before it was validated.
    metadata: Metadata,
    csv_group: Option<GroupId>,
    parquet: Option<ParquetFile>,
}

/// A reader that adds the number of bytes it reads to a counter.
struct CountingReader<'a, R> {
    inner: R,
    bytes_read: &'a Cell<u64>,
}

/// A reader that always fails. It stands in for the rest of a pipe, so that a parser does not mistake the end of the
/// prefix for the end of the input.
struct PendingInput;

impl Input {
    /// Validates a whole file, and prints notes on how it is interpreted. A pipe is not read.
    pub(super) fn validate(
        path: &Path,
        format: Format,
        each: Option<BatchPath>,
        csv: &Arc<Mutex<CsvColumns>>,
        parquet: &mut ParquetLoad,
        notes: &Notes,
        mut on_progress: impl FnMut(u64, u64),
    ) -> CommandResult<Input> {
        let mut input = Input { path: path.to_owned(), format, each, csv: Arc::clone(csv), validated: None };
        // Use `stat`: opening a named pipe would block until it has a writer, and closing it again would kill that
        // writer.
        let metadata = if input.is_stdin() { input.open()?.metadata() } else { path.metadata() };
        let metadata = metadata.map_err(|error| input.read_error(&error))?;
        if metadata.is_dir() {
            return Err(CommandError::usage(format!("{} is a directory", display_name(path)))
                .hint("pass the directory as an argument"));
        }
        if !metadata.is_file() {
            return Ok(input);
        }
        let mut file = input.open()?;
        let bytes_read = Cell::new(0);
        let start = file.stream_position().map_err(|error| input.read_error(&error))?;
        if start == 0 && is_parquet(&file).map_err(|error| input.read_error(&error))? {
            input.validated = Some(input.validate_parquet(file, metadata, parquet, on_progress)?);
            return Ok(input);
        }
        parquet.add_other_file(path);
        let mut records = input.records(CountingReader { inner: file, bytes_read: &bytes_read })?;
        let mut bytes_reported = 0;
        let mut count = 0;
        while records.next_record().map_err(|error| input.parse_error(&error))?.is_some() {
            count += 1;
            if bytes_read.get() != bytes_reported {
                bytes_reported = bytes_read.get();
                on_progress(bytes_reported, metadata.len());
            }
        }
        let has_structure = count > 0 && matches!(records.format(), Format::Json | Format::Csv);
        if format == Format::Unknown && is_named_parquet(path) && !has_structure {
            let problem = if metadata.len() == 0 { "is empty" } else { "has no Parquet header" };
            return Err(CommandError::usage(format!(
                "{} has a Parquet file name, but {problem}",
                input.name()
            ))
            .hint("write or download it again; if it is text, add --format lines"));
        }
        input.print_remarks(&records, notes);
        if count == 0 {
            notes.note(&format!("{} has no records", display_name(path)));
        }
        let format_name = match records.format() {
            Format::Json => "Json",
            Format::Csv => "Csv",
            Format::Lines | Format::JsonOrLines | Format::Unknown => "Lines",
        };
        let (bytes, csv_group) = (bytes_read.get(), locked(csv).add(&input.name(), records.column_types()));
        input.validated = Some(ValidatedFile {
            start,
            bytes,
            records: count,
            format_name,
            metadata,
            csv_group,
            parquet: None,
        });
        Ok(input)
    }

    fn validate_parquet(
        &self,
        file: File,
        metadata: Metadata,
        load: &mut ParquetLoad,
        mut on_progress: impl FnMut(u64, u64),
    ) -> CommandResult<ValidatedFile> {
        if self.each.is_some() {
            return Err(CommandError::usage(format!(
                "{} is a Parquet file, and --each needs JSON",
                self.name()
            )));
        }
        let bytes = metadata.len();
        let file = load.validate(&self.path, file, record_bytes_max(), |done| on_progress(done, bytes))?;
        let (records, csv_group, parquet) = (file.records, None, Some(file));
        Ok(ValidatedFile { start: 0, bytes, records, format_name: "Parquet", metadata, csv_group, parquet })
    }

    /// Returns the values that a file's directories add to its records. They are part of the file's identity.
    pub(super) fn partition(&self) -> String {
        self.validated
            .as_ref()
            .and_then(|checked| checked.parquet.as_ref())
            .map(ParquetFile::partition)
            .unwrap_or_default()
    }

    /// Returns the size of a file, or `None` for a pipe.
    pub(super) fn bytes(&self) -> Option<u64> {
        self.validated.as_ref().map(|checked| checked.bytes)
    }

    pub(super) fn name(&self) -> String {
        display_name(&self.path)
    }

    /// Returns the validated bytes of a file and its number of records, or `None` for a pipe.
    pub(super) fn open_validated(&self) -> CommandResult<Option<(impl Read + use<>, u64)>> {
        let Some(checked) = &self.validated else { return Ok(None) };
        let mut file = self.open()?;
        file.seek(SeekFrom::Start(checked.start)).map_err(|error| self.read_error(&error))?;
        Ok(Some((file.take(checked.bytes), checked.records)))
    }

    /// Describes how the content is split into records. Streams store a digest of this text, so it must stay the same.
    pub(super) fn split_options(&self) -> String {
        let format = self.validated.as_ref().map_or("", |checked| checked.format_name);
        self.each.as_ref().map_or_else(|| format.to_owned(), |each| format!("{format} {each}"))
    }

    /// Returns whether a file that ends within a line yields that part of the line as a record.
    pub(super) fn splits_lines(&self) -> bool {
        self.validated.as_ref().is_some_and(|checked| checked.format_name != "Json")
    }

    /// Fails if a file was replaced, truncated or overwritten since its validation. It may have grown.
    pub(super) fn ensure_unchanged(&self) -> CommandResult<()> {
        let Some(ValidatedFile { metadata: before, .. }) = &self.validated else { return Ok(()) };
        let now = self.open()?.metadata().map_err(|error| self.read_error(&error))?;
        let is_untouched = now.len() == before.len() && now.modified().ok() == before.modified().ok();
        if now.ino() == before.ino() && (is_untouched || now.len() > before.len()) {
            return Ok(());
        }
        Err(self.changed_error())
    }

    pub(super) fn changed_error(&self) -> CommandError {
        CommandError::new(Exit::Error, format!("{} has changed since it was checked", self.name()))
    }

    pub(super) fn is_unwrapped(&self) -> bool {
        self.each.is_some()
    }

    /// Calls `on_record` with each record, and adds the number of bytes read to `bytes_read`.
    pub(super) fn read(
        &self,
        notes: &Notes,
        bytes_read: &Cell<u64>,
        mut on_record: impl FnMut(&[u8]),
    ) -> CommandResult<()> {
        let mut file = self.open()?;
        if let Some(ValidatedFile { parquet: Some(parquet), .. }) = &self.validated {
            let bytes_before = bytes_read.get();
            return parquet.read(file, |record, bytes| {
                bytes_read.set(bytes_before + bytes);
                on_record(record);
            });
        }
        let (bytes, csv_group): (Box<dyn Read>, _) = if let Some(checked) = &self.validated {
            file.seek(SeekFrom::Start(checked.start)).map_err(|error| self.read_error(&error))?;
            (Box::new(file.take(checked.bytes)), checked.csv_group)
        } else {
            let (prefix, has_ended) = read_prefix(&mut file).map_err(|error| self.read_error(&error))?;
            let csv_group = locked(&self.csv).add(&self.name(), self.validate_prefix(&prefix, has_ended)?);
            // Do not read again after EOF: a terminal would wait for a second Ctrl-D.
            (Box::new(Cursor::new(prefix).chain(file.take(if has_ended { 0 } else { u64::MAX }))), csv_group)
        };
        let types = locked(&self.csv).declared_types(csv_group)?;
        let mut records = self.records(CountingReader { inner: bytes, bytes_read })?.with_column_types(types);
        // Print the notes on how a pipe's input is interpreted before reading its records, because it may never end.
        // Notes that arise later are printed at its end.
        let printed = if self.validated.is_some() { None } else { Some(self.print_remarks(&records, notes)) };
        while let Some(record) = records.next_record().map_err(|error| self.parse_error(&error))? {
            on_record(record);
        }
        if let Some(printed) = printed {
            locked(&self.csv).print_late_notes(csv_group, &records.column_types());
            for remark in self.remarks(&records) {
                if !printed.contains(&remark) {
                    notes.note(&remark);
                }
            }
        }
        Ok(())
    }

    /// Validates the first bytes read from a pipe. If the pipe has not ended, the last record in them may be
    /// incomplete.
    fn validate_prefix(&self, prefix: &[u8], has_ended: bool) -> CommandResult<ColumnTypes> {
        let bytes = prefix.chain(PendingInput.take(u64::from(!has_ended)));
        let mut survey = ColumnTypes::default();
        let validate = || {
            let mut records = self.open_records(bytes)?;
            let result = loop {
                match records.next_record() {
                    Ok(Some(_)) => {}
                    Ok(None) => break Ok(()),
                    Err(error) => break Err(error),
                }
            };
            survey = records.column_types();
            result
        };
        match validate() {
            Err(intake::Error::Unreadable(_)) if !has_ended => Ok(survey),
            Err(error) => Err(self.parse_error(&error)),
            Ok(()) => Ok(survey),
        }
    }

    fn records<'a>(&self, bytes: impl Read + 'a) -> CommandResult<RecordReader<'a>> {
        self.open_records(bytes).map_err(|error| self.parse_error(&error))
    }

    fn open_records<'a>(&self, bytes: impl Read + 'a) -> Result<RecordReader<'a>, intake::Error> {
        let Some(each) = self.each.clone() else {
            return RecordReader::open(bytes, self.format.into(), record_bytes_max());
        };
        RecordReader::open(bytes, self.format.into(), WRAPPER_BYTES_MAX)?
            .with_batch_path(each, record_bytes_max())
    }

    fn print_remarks(&self, records: &RecordReader<'_>, notes: &Notes) -> Vec<String> {
        let remarks = self.remarks(records);
        for remark in &remarks {
            notes.note(remark);
        }
        remarks
    }

    fn remarks(&self, records: &RecordReader<'_>) -> Vec<String> {
        let guess = match records.format() {
            Format::Csv if self.format == Format::Unknown => {
                Some("the input is read as CSV; use --format lines to keep each line as text")
            }
            Format::Lines if self.format != Format::Lines => Some(
                "the input is not JSON, so each line becomes a text record in the column _text; for CSV, \
                 add --format csv",
            ),
            _ => None,
        };
        let mut remarks = Vec::new();
        if let Some(guess) = guess {
            remarks.push(guess.to_owned());
        }
        remarks.extend(records.warnings());
        remarks.iter().map(|remark| format!("{}: {remark}", display_name(&self.path))).collect()
    }

    pub(super) fn is_stdin(&self) -> bool {
        self.path.as_os_str() == "-"
    }

    fn open(&self) -> CommandResult<File> {
        let file = if self.is_stdin() {
            io::stdin().as_fd().try_clone_to_owned().map(File::from)
        } else {
            open(&self.path)
        };
        file.map_err(|error| self.read_error(&error))
    }

    pub(super) fn read_error(&self, error: &io::Error) -> CommandError {
        CommandError::io(format!("reading {}", display_name(&self.path)), error)
    }

    fn parse_error(&self, error: &intake::Error) -> CommandError {
        let failure = CommandError::new(Exit::Usage, format!("{}: {error}", display_name(&self.path)));
        if self.is_stdin() && failure.message.contains("the JSON is broken") {
            return failure.hint(
                "if JSON and plain text are mixed, use --format lines to append each line as a record",
            );
        }
        failure
    }
}

impl<R: Read> Read for CountingReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.inner.read(buffer)?;
        self.bytes_read.set(self.bytes_read.get() + len as u64);
        Ok(len)
    }
}

impl Read for PendingInput {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::Error::other("more input is pending"))
    }
}

/// Returns the size limit of a record, which has to fit into an append request together with its length prefix.
fn record_bytes_max() -> usize {
    rtrans::Options::default().record_bytes_max as usize - LENGTH_PREFIX_BYTES
}

/// Reads the first bytes of a pipe, so that they can be validated before anything is appended. Also returns whether the
/// pipe has ended.
fn read_prefix(pipe: &mut File) -> io::Result<(Vec<u8>, bool)> {
    let clock = Clock::system();
    let mut prefix = Vec::new();
    let mut buffer = vec![0; 64 << 10];
    let mut deadline = None;
    while prefix.len() < PREFIX_BYTES_MAX {
        let read = match pipe.read(&mut buffer) {
            Ok(0) => return Ok((prefix, true)),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => 0,
            read => read?,
        };
        prefix.extend(buffer.iter().take(read));
        let remaining =
            deadline.get_or_insert(clock.monotonic() + PREFIX_TIMEOUT).saturating_sub(clock.monotonic());
        let wait = Timespec::try_from(remaining).map_err(io::Error::other)?;
        if remaining.is_zero() || poll(&mut [PollFd::new(pipe, PollFlags::IN)], Some(&wait)) != Ok(1) {
            break;
        }
    }
    Ok((prefix, false))
}
