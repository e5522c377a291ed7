//! One input of `loghold append`: a file or a pipe. A file is hashed and parsed before it is read again to be sent.

use std::cell::Cell;
use std::fs::{File, Metadata};
use std::io::{self, Read, Seek};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cli::process::exit::{Cause, CommandError, CommandResult, Exit};
use cli::process::input::{display_name, open};
use host::Clock;
use intake::{DecompressionError, Format, ReadOptions, RecordReader};
use streams::FileLabel;

use crate::batches::LENGTH_PREFIX_BYTES;
use crate::load::blocks::{BlockReader, SeenBytes};
use crate::load::columns::CsvGroup;
use crate::load::identity::{ContentHasher, Inode, Prefix, STATE_BYTES_MAX};
use crate::load::known::KnownFiles;
use crate::load::matching::Fingerprint;
use crate::load::options::LoadOptions;
use crate::load::path_values::PathValue;
use crate::parquet::{ParquetFile, column_names, is_parquet};

/// A file that has not changed for so long is complete. A buffered writer may pause within a line for minutes.
const SETTLED_AFTER: Duration = Duration::from_hours(1);

/// A logger writes the lines of one event within this time. The last event is often a crash, which must not wait for long.
const PAUSED_AFTER: Duration = Duration::from_secs(10);

/// The size limit of a JSON object that wraps a batch (`--each`). The whole object is buffered, because its other keys
/// may follow the batch.
const WRAPPER_BYTES_MAX: usize = 1 << 30;

/// A label has a longer path only in part.
const PATH_BYTES_MAX: usize = FileLabel::BYTES_MAX - STATE_BYTES_MAX;

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(super) struct Input {
    pub(super) path: PathBuf,
    pub(super) is_from_directory: bool,
    pub(super) format: Format,
    /// Whether the lines of a log event are joined.
    pub(super) is_multiline: bool,
    /// `None` for a pipe, which can be read only once.
    pub(super) file: Option<FileInfo>,
    /// Whether its last record may still be being written, and whether it is, so that it waits.
    pub(super) may_grow: bool,
    pub(super) has_open_record: bool,
    /// Whether it has not changed for [`PAUSED_AFTER`].
    pub(super) is_paused: bool,
    /// The values that its path adds to each record.
    pub(super) path_values: Vec<PathValue>,
    /// `None` until it is parsed.
    pub(super) parsed: Option<Parsed>,
    /// Whether it has changed between its plan and its turn.
    is_postponed: AtomicBool,
}

#[derive(Clone, Debug)]
pub(super) struct FileInfo {
    /// Redirected stdin may start in the middle of a file.
    start: u64,
    bytes: u64,
    /// The bytes that were hashed. Those that the file gains later are left for the next run.
    seen: SeenBytes,
    metadata: Metadata,
    /// The temporary file that has the bytes of a pipe.
    spool: Option<Arc<File>>,
    pub(super) is_parquet: bool,
}

/// What the first pass has prepared for the second.
#[derive(Debug)]
pub(super) struct Parsed {
    pub(super) records: u64,
    pub(super) format_name: &'static str,
    pub(super) csv_group: Option<CsvGroup>,
    pub(super) parquet: Option<ParquetFile>,
}

impl Input {
    pub(super) fn new(path: PathBuf, is_from_directory: bool, options: &LoadOptions) -> Input {
        let (file, may_grow, has_open_record, path_values, parsed, is_postponed) = Default::default();
        let format = options.format_of(&path);
        Input {
            path,
            is_from_directory,
            format,
            is_multiline: options.read.multiline.is_some(),
            file,
            may_grow,
            has_open_record,
            is_paused: false,
            path_values,
            parsed,
            is_postponed,
        }
    }

    /// Finds out whether it is a regular file. `spool` has the bytes of a pipe that was saved.
    pub(super) fn inspect(&mut self, spool: Option<Arc<File>>) -> CommandResult<()> {
        let read_error = |error| self.read_error(&error);
        let file = match &spool {
            Some(spool) => spool.try_clone().map_err(read_error)?,
            // Opening a named pipe would block until it has a writer, and closing it again would kill that writer.
            None if !self.is_stdin() && !self.path.metadata().map_err(read_error)?.is_file() => return Ok(()),
            None => self.open()?,
        };
        let metadata = file.metadata().map_err(read_error)?;
        if metadata.is_dir() {
            return Err(CommandError::usage(format!("{} is a directory", self.name()))
                .hint("pass the directory as an argument"));
        }
        if metadata.is_file() {
            let start = if spool.is_some() { 0 } else { (&file).stream_position().map_err(read_error)? };
            let is_parquet = start == 0 && is_parquet(&file).map_err(read_error)?;
            let bytes = metadata.len().saturating_sub(start);
            self.file =
                Some(FileInfo { start, bytes, seen: SeenBytes::default(), metadata, spool, is_parquet });
        }
        Ok(())
    }

    /// Hashes a file, and so fixes the bytes that this run reads. Returns `None` for a pipe.
    pub(super) fn fingerprint(
        &mut self,
        known: &KnownFiles,
        resumes: bool,
    ) -> CommandResult<Option<Fingerprint>> {
        let Some(info) = self.file.clone() else { return Ok(None) };
        let mut seen = SeenBytes::default();
        let file = seen.record(self.open_unchanged()?, info.start);
        let age =
            info.metadata.modified().ok().and_then(|time| Clock::system().wall().duration_since(time).ok());
        self.may_grow = resumes && age.is_none_or(|age| age < SETTLED_AFTER);

        let hash = || {
            let mut hasher = ContentHasher::new(file)?;
            let mut prefixes = Vec::new();
            for length in known.lengths(hasher.head()) {
                let prefix = hasher.prefix(length)?;
                if prefix.content.bytes < length {
                    break;
                }
                prefixes
                    .extend(Some(prefix).filter(|prefix| !known.with_content(&prefix.content).is_empty()));
            }
            Ok((hasher.prefix(u64::MAX)?.content, prefixes, hasher.is_compressed))
        };
        let (content, mut prefixes, is_compressed) = hash().map_err(|error| self.hash_error(&error))?;

        // A compressed file says itself where it ends.
        self.may_grow = resumes && !is_compressed && (self.may_grow || seen.len != info.bytes);
        self.is_paused = seen.len == info.bytes && age.is_some_and(|age| age >= PAUSED_AFTER);
        self.file = Some(FileInfo { bytes: seen.len, seen, ..info.clone() });

        if info.is_parquet && known.in_partitions(content).next().is_some() {
            let content = content.in_partition(&self.partition_of_parquet()?);
            prefixes.push(Prefix { content, splits_line: false });
        }
        let path = if self.is_stdin() || info.spool.is_some() { String::new() } else { self.label_path()? };
        Ok(Some(Fingerprint { path, inode: Inode::of(&info.metadata), content, prefixes }))
    }

    /// Returns the values that the directories of a Parquet file add, as version 0.1.5 has hashed them.
    fn partition_of_parquet(&self) -> CommandResult<String> {
        let own = column_names(self.open()?).unwrap_or_default();
        let added = self.path_values.iter().filter(|value| !value.is_file_name && !own.contains(&value.key));
        Ok(added.map(ToString::to_string).collect::<Vec<_>>().join("/"))
    }

    fn label_path(&self) -> CommandResult<String> {
        let path = self.path.canonicalize().map_err(|error| self.read_error(&error))?;
        let text = path.to_string_lossy();
        if text.len() <= PATH_BYTES_MAX && path.to_str().is_some() {
            return Ok(text.into_owned());
        }
        let digest = blake3::hash(path.as_os_str().as_encoded_bytes()).to_hex();
        let end = text.split_at(text.ceil_char_boundary(text.len().saturating_sub(PATH_BYTES_MAX / 2))).1;
        Ok(format!("{digest}…{end}"))
    }

    pub(super) fn name(&self) -> String {
        display_name(&self.path)
    }

    pub(super) fn is_stdin(&self) -> bool {
        self.path.as_os_str() == "-"
    }

    pub(super) fn is_spooled(&self) -> bool {
        self.file.as_ref().is_some_and(|file| file.spool.is_some())
    }

    pub(super) fn postpone(&self) {
        self.is_postponed.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_postponed(&self) -> bool {
        self.is_postponed.load(Ordering::Relaxed)
    }

    /// Returns whether a file was removed, replaced, truncated or overwritten since it was inspected.
    pub(super) fn has_changed(&self) -> bool {
        self.file.is_some()
            && self
                .open_unchanged()
                .is_err_and(|failure| failure.exit == Exit::NotFound || failure == self.changed_error())
    }

    /// Returns the size of a file, or `None` for a pipe.
    pub(super) fn bytes(&self) -> Option<u64> {
        self.file.as_ref().map(|file| file.bytes)
    }

    pub(super) fn open(&self) -> CommandResult<File> {
        let file = match self.file.as_ref().and_then(|file| file.spool.as_ref()) {
            Some(spool) => spool.try_clone(),
            None if self.is_stdin() => io::stdin().as_fd().try_clone_to_owned().map(File::from),
            None => open(&self.path),
        };
        file.map_err(|error| self.read_error(&error))
    }

    /// Fails if a file was replaced, truncated or overwritten since it was inspected. It may have grown.
    pub(super) fn open_unchanged(&self) -> CommandResult<File> {
        let file = self.open()?;
        let Some(FileInfo { metadata: before, seen, start, .. }) = &self.file else { return Ok(file) };
        let now = file.metadata().map_err(|error| self.read_error(&error))?;
        let is_untouched = now.len() == before.len() && now.modified().ok() == before.modified().ok();
        let begins_alike = || {
            file.try_clone().and_then(|file| seen.replay(file, *start, &Cell::new(0)).read(&mut [0])).is_ok()
        };
        if now.ino() == before.ino() && (is_untouched || (now.len() > before.len() && begins_alike())) {
            return Ok(file);
        }
        Err(self.changed_error())
    }

    /// Returns the hashed bytes of a file, and adds them to `bytes_read` as they are read.
    pub(super) fn hashed_bytes<'a>(&self, bytes_read: &'a Cell<u64>) -> CommandResult<BlockReader<'a>> {
        let info = self.file.as_ref().ok_or_else(|| self.changed_error())?;
        Ok(info.seen.replay(self.open_unchanged()?, info.start, bytes_read))
    }

    pub(super) fn records<'a>(
        &self,
        bytes: impl Read + 'a,
        options: &LoadOptions,
    ) -> Result<RecordReader<'a>, intake::Error> {
        let multiline = options.read.multiline.clone().filter(|_| self.is_multiline);
        let read = ReadOptions {
            may_grow: self.may_grow,
            is_paused: self.is_paused,
            multiline,
            ..options.read.clone()
        };
        let Some(each) = options.each.clone() else {
            return RecordReader::open_with(bytes, self.format.into(), &read, record_bytes_max());
        };
        RecordReader::open_with(bytes, self.format.into(), &read, WRAPPER_BYTES_MAX)?
            .with_batch_path(each, record_bytes_max())
    }

    /// Returns the notes on how the input was interpreted so far.
    pub(super) fn remarks(&self, records: &RecordReader<'_>) -> Vec<String> {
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
        let remarks = guess.map(str::to_owned).into_iter().chain(records.warnings());
        remarks.map(|remark| format!("{}: {remark}", self.name())).collect()
    }

    pub(super) fn changed_error(&self) -> CommandError {
        CommandError::new(Exit::Error, format!("{} has changed since it was checked", self.name()))
    }

    pub(super) fn read_error(&self, error: &io::Error) -> CommandError {
        CommandError::io(format!("reading {}", self.name()), error)
    }

    fn hash_error(&self, error: &io::Error) -> CommandError {
        if error.raw_os_error().is_some() {
            return self.read_error(error);
        }
        let failure = CommandError::usage(format!("{}: {error}", self.name()));
        match error.get_ref() {
            Some(cause) if cause.is::<DecompressionError>() => failure.caused_by(Cause::UnfinishedFile),
            _ => failure,
        }
    }

    pub(super) fn parse_error(&self, error: &intake::Error) -> CommandError {
        let failure = CommandError::usage(format!("{}: {error}", self.name()));
        if matches!(error, intake::Error::InvalidJson(_)) {
            return failure.hint(
                "if JSON and plain text are mixed, use --format lines to append each line as a record",
            );
        }
        failure
    }
}

/// Returns the size limit of a record, which has to fit into an append request together with its length prefix.
pub(super) fn record_bytes_max() -> usize {
    rtrans::Options::default().record_bytes_max as usize - LENGTH_PREFIX_BYTES
}
