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
use intake::{Checkpoint, DecompressionError, Format, ReadOptions, RecordReader};
use streams::FileLabel;

use crate::batches::LENGTH_PREFIX_BYTES;
use crate::load::blocks::{BLOCK_BYTES, SeenBytes};
use crate::load::file_id::{FileId, REMOVED_AFTER, changed_at, stamp_of, time_since_change};
use crate::load::hashing::{Fingerprint, HashedFile};
use crate::load::identity::{Inode, Prefix, RecordHasher, STATE_BYTES_MAX};
use crate::load::known::KnownFiles;
use crate::load::options::LoadOptions;
use crate::load::path_values::PathValue;
use crate::parquet::{ParquetFile, column_names, is_parquet};

/// A file that has not changed for so long is complete. A buffered writer may pause within a line for minutes.
const SETTLED_AFTER: Duration = Duration::from_hours(1);

/// A logger writes the lines of one event within this time. The last event is often a crash, which must not wait for long.
const PAUSED_AFTER: Duration = Duration::from_secs(10);

/// The same with `--follow`, and the time after which a file's size and modification time are sure to show a change.
const QUIET_AFTER: Duration = Duration::from_millis(700);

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
    /// Whether it is read as the version did that has begun to load it, for which a bare CR ended no line.
    pub(super) keeps_carriage_returns: bool,
    /// Whether it has looked like JSON, but also has lines of text.
    pub(super) has_mixed_lines: bool,
    /// Whether the directory has lost it, so that only an open handle reaches it.
    pub(super) is_removed: bool,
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
    /// With `--follow`, what was hashed.
    read_state: Option<ReadState>,
    /// The last point from which the file can be parsed.
    pub(super) cursor: Option<Arc<Cursor>>,
    /// How long it has taken to hash and to validate it.
    pub(super) read_time: Duration,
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

/// Identifies the CSV files that have one header.
#[derive(Clone, Copy, Debug)]
pub(super) struct CsvGroup(pub(super) usize);

/// How far a file was hashed and parsed.
#[derive(Clone, Debug)]
pub(super) struct ReadState {
    hashed: Arc<HashedFile>,
    metadata: Metadata,
    /// Whether the file was not being written, so that any later change shows in its metadata.
    was_quiet: bool,
    cursor: Option<Arc<Cursor>>,
}

/// A point before a record of a file, with all that the first pass knows of the records before it.
#[derive(Debug)]
pub(super) struct Cursor {
    pub(super) checkpoint: Checkpoint,
    pub(super) hasher: RecordHasher,
    pub(super) format: Format,
    pub(super) is_multiline: bool,
}

/// What the first pass has prepared for the second.
#[derive(Debug)]
pub(super) struct Parsed {
    pub(super) records: u64,
    pub(super) format_name: &'static str,
    /// Whether all its new records are lines of text, and none is JSON.
    pub(super) is_plain_text: bool,
    pub(super) csv_group: Option<CsvGroup>,
    pub(super) parquet: Option<ParquetFile>,
    /// The last point before the records that are new.
    pub(super) start: Option<Arc<Cursor>>,
    /// How many lines of the first record to send the stream has as a record of their own.
    pub(super) sent_lines: usize,
}

impl ReadState {
    pub(super) fn is_known(&self, known: &KnownFiles) -> bool {
        self.hashed.is_known(known)
    }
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
            keeps_carriage_returns: false,
            has_mixed_lines: false,
            is_removed: false,
            path_values,
            parsed,
            read_state: None,
            cursor: None,
            read_time: Duration::ZERO,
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

    /// Hashes a file, and so fixes the bytes that this run reads. Returns `None` for a pipe. `earlier` is from the last
    /// load of `--follow`.
    pub(super) fn fingerprint(
        &mut self,
        known: &KnownFiles,
        options: &LoadOptions,
        earlier: Option<&ReadState>,
    ) -> CommandResult<Option<Fingerprint>> {
        let Some(info) = self.file.clone() else { return Ok(None) };
        let modified = info.metadata.modified().ok();
        let age = modified.and_then(|time| Clock::system().wall().duration_since(time).ok());
        let may_be_written = options.resumes && !options.is_complete;
        let unchanged_for = time_since_change(&info.metadata);
        let is_settled = age.is_some_and(|age| age >= SETTLED_AFTER)
            || (self.is_removed && unchanged_for >= REMOVED_AFTER);
        self.may_grow = may_be_written && !is_settled;

        let continued = match earlier {
            Some(earlier) if earlier.was_quiet && stamp_of(&earlier.metadata) == stamp_of(&info.metadata) => {
                Some(Arc::clone(&earlier.hashed))
            }
            // It was written, but not at its end.
            Some(earlier)
                if earlier.hashed.seen.len == info.bytes && earlier.metadata.modified().ok() != modified =>
            {
                None
            }
            Some(earlier) => earlier.hashed.extended(self.open_unchanged()?, info.start, known).map(Arc::new),
            None => None,
        };
        self.cursor = earlier.filter(|_| continued.is_some()).and_then(|earlier| earlier.cursor.clone());
        let hashed = match continued {
            Some(hashed) => hashed,
            None => HashedFile::read(self.open_unchanged()?, info.start, known)
                .map(Arc::new)
                .map_err(|error| self.hash_error(&error))?,
        };

        let has_grown = hashed.seen.len != info.bytes;
        let is_quiet = !has_grown && unchanged_for >= QUIET_AFTER;
        // A compressed file says itself where it ends.
        self.may_grow = may_be_written && !hashed.state.is_compressed && (self.may_grow || has_grown);
        self.is_paused =
            (is_quiet && options.follows) || (!has_grown && age.is_some_and(|age| age >= PAUSED_AFTER));
        self.file = Some(FileInfo { bytes: hashed.seen.len, seen: hashed.seen.clone(), ..info.clone() });

        let content = hashed.content;
        let mut prefixes = hashed.prefixes(known);
        if options.follows {
            let metadata = info.metadata.clone();
            self.read_state = Some(ReadState { hashed, metadata, was_quiet: is_quiet, cursor: None });
        }
        if info.is_parquet && known.in_partitions(content).next().is_some() {
            let content = content.in_partition(&self.partition_of_parquet()?);
            prefixes.push(Prefix { content, splits_line: false });
        }
        let path = if self.is_stdin() || info.spool.is_some() { String::new() } else { self.label_path()? };
        let changed_at = changed_at(&info.metadata);
        Ok(Some(Fingerprint { path, inode: Inode::of(&info.metadata), changed_at, content, prefixes }))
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

    /// Returns what the next load of `--follow` needs.
    pub(super) fn read_state(&self) -> Option<ReadState> {
        Some(ReadState { cursor: self.cursor.clone(), ..self.read_state.clone()? })
    }

    pub(super) fn file_id(&self) -> Option<FileId> {
        self.file.as_ref().map(|file| FileId::of(&file.metadata))
    }

    pub(super) fn name(&self) -> String {
        display_name(&self.path)
    }

    pub(super) fn is_stdin(&self) -> bool {
        self.path.as_os_str() == "-"
    }

    /// Returns whether it cannot be given again: it is a pipe, also a saved one, or a shell's here-document.
    pub(super) fn is_transient(&self, options: &LoadOptions) -> bool {
        self.file.as_ref().is_none_or(|file| {
            (file.spool.is_some() && !self.is_removed)
                || (self.is_stdin() && file.metadata.nlink() == 0 && !options.resumes)
        })
    }

    pub(super) fn inode(&self) -> Option<Inode> {
        self.file.as_ref().map(|file| Inode::of(&file.metadata))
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

    /// Returns the records in the hashed bytes of a file, from `start` on. Adds the bytes to `bytes_read` as they are read.
    pub(super) fn hashed_records<'a>(
        &self,
        start: Option<&Cursor>,
        bytes_read: &'a Cell<u64>,
        options: &LoadOptions,
    ) -> CommandResult<RecordReader<'a>> {
        let info = self.file.as_ref().ok_or_else(|| self.changed_error())?;
        let bytes = info.seen.replay(self.open_unchanged()?, info.start, bytes_read);
        let Some(Cursor { checkpoint, .. }) = start else {
            return self.records(bytes, options).map_err(|error| self.parse_error(&error));
        };
        bytes_read.set(bytes_read.get() + checkpoint.offset() / BLOCK_BYTES * BLOCK_BYTES);
        let bytes = bytes.skip_to(checkpoint.offset()).map_err(|error| self.read_error(&error))?;
        Ok(RecordReader::resume(bytes, checkpoint, &self.read_options(options), self.own_bytes_max()))
    }

    pub(super) fn records<'a>(
        &self,
        bytes: impl Read + 'a,
        options: &LoadOptions,
    ) -> Result<RecordReader<'a>, intake::Error> {
        let read = self.read_options(options);
        let Some(each) = options.each.clone() else {
            return RecordReader::open_with(bytes, self.format.into(), &read, self.own_bytes_max());
        };
        RecordReader::open_with(bytes, self.format.into(), &read, WRAPPER_BYTES_MAX)?
            .with_batch_path(each, record_bytes_max())
    }

    /// Returns the size limit of a record without the values of its path, which JSON may spell with six bytes for one.
    fn own_bytes_max(&self) -> usize {
        let value_bytes = |value: &PathValue| 6 * value.to_string().len() + ",\"\":\"\"".len();
        record_bytes_max().saturating_sub(self.path_values.iter().map(value_bytes).sum())
    }

    fn read_options(&self, options: &LoadOptions) -> ReadOptions {
        let multiline = options.read.multiline.clone().filter(|_| self.is_multiline);
        ReadOptions {
            may_grow: self.may_grow,
            is_paused: self.is_paused,
            keeps_carriage_returns: self.keeps_carriage_returns,
            multiline,
            ..options.read.clone()
        }
    }

    /// Returns the notes on how the input was interpreted so far.
    pub(super) fn remarks(&self, records: &RecordReader<'_>) -> Vec<String> {
        let is_guessed = records.format() == Format::Csv && self.format == Format::Unknown;
        let guess =
            is_guessed.then_some("the input is read as CSV; use --format lines to keep each line as text");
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
        match error {
            intake::Error::InvalidJson(_) => failure
                .caused_by(Cause::InvalidJson)
                .hint("if JSON and plain text are mixed, use --format lines to append each line as a record"),
            intake::Error::InvalidEncoding(_) if self.format == Format::Csv => failure,
            intake::Error::InvalidEncoding(_) => failure
                .caused_by(Cause::InvalidJson)
                .hint("if it is a log, --format lines keeps the bytes of such a line in _raw"),
            _ => failure,
        }
    }
}

/// Returns the size limit of a record, which has to fit into an append request together with its length prefix.
pub(super) fn record_bytes_max() -> usize {
    rtrans::Options::default().record_bytes_max as usize - LENGTH_PREFIX_BYTES
}
