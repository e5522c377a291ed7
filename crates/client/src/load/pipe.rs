//! Reads a pipe, whose records are sent as they arrive. It can be read only once, so only its beginning is validated first.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, Cursor, Read};
use std::sync::Mutex;
use std::time::Duration;

use cli::process::exit::CommandResult;
use cli::terminal::notes::Notes;
use host::{Clock, locked};
use intake::{ColumnTypes, Format};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::load::columns::Columns;
use crate::load::comparison::{Comparer, Extent};
use crate::load::header::{Header, HeaderKind, KeyCounter};
use crate::load::input::Input;
use crate::load::options::LoadOptions;
use crate::load::text::TextSurvey;

/// The beginning has at most this many bytes, or what arrives within this time after the first read.
const PREFIX_BYTES_MAX: usize = 8 << 20;
const PREFIX_TIMEOUT: Duration = Duration::from_millis(300);

/// With `--multiline`, a pause this long ends a record, so that the last event of `tail -f` does not wait for the next.
const IDLE_TIMEOUT: Timespec = Timespec { tv_sec: 1, tv_nsec: 0 };

/// What the first records of a pipe show.
#[derive(Debug, Default)]
struct Beginning {
    types: ColumnTypes,
    header: Header,
    remarks: Vec<String>,
}

/// A reader that adds the number of bytes it reads to a counter.
struct CountingReader<'a, R> {
    inner: R,
    bytes_read: &'a Cell<u64>,
}

/// A reader that always fails. It stands in for the rest of a pipe, so that a parser does not mistake the end of the
/// prefix for the end of the input.
struct PendingInput;

/// Calls `on_record` with each record, and adds the number of bytes read to `bytes_read`.
pub(super) fn read(
    input: &Input,
    options: &LoadOptions,
    columns: &Mutex<Columns>,
    notes: &Notes,
    bytes_read: &Cell<u64>,
    mut on_record: impl FnMut(&[u8]),
) -> CommandResult<()> {
    let mut pipe = input.open()?;
    let (prefix, has_ended) = read_prefix(&mut pipe).map_err(|error| input.read_error(&error))?;
    let Beginning { mut types, header, mut remarks } = survey_prefix(input, options, &prefix, has_ended)?;

    let watched = pipe.try_clone().map_err(|error| input.read_error(&error))?;
    let prefix_end = bytes_read.get() + prefix.len() as u64;
    let is_idle = move || {
        !has_ended
            && bytes_read.get() >= prefix_end
            && poll(&mut [PollFd::new(&watched, PollFlags::IN)], Some(&IDLE_TIMEOUT)) == Ok(0)
    };
    // Do not read again after EOF: a terminal would wait for a second Ctrl-D.
    let bytes = Cursor::new(prefix).chain(pipe.take(if has_ended { 0 } else { u64::MAX }));
    let records = input.records(CountingReader { inner: bytes, bytes_read }, options);
    let records = records.map_err(|error| input.parse_error(&error))?.with_idle_check(is_idle);

    let mut matched = Input::new(input.path.clone(), false, options);
    matched.path_values.clone_from(&input.path_values);
    if types.is_complete() && !types.has_values() {
        types = ColumnTypes::default();
    }
    compare(&mut locked(columns), &mut matched, &mut types, header, options, notes)?;
    let (group, mut additions) = locked(columns).prepare_pipe(&matched, records.format(), types)?;
    let mut records = records.with_column_types(locked(columns).csv_types(group));

    // The notes come first, because the pipe may never end. Those that arise later are printed at its end.
    if !has_ended {
        remarks = input.remarks(&records);
    }
    for remark in &remarks {
        notes.note(remark);
    }

    while let Some(record) = records.next_record().map_err(|error| input.parse_error(&error))? {
        on_record(additions.add_to(record).map_err(|reason| input.parse_error(&reason))?);
    }

    if records.format() == Format::Csv {
        locked(columns).print_late_notes(group, &records.column_types());
    }
    for remark in input.remarks(&records).iter().filter(|remark| !remarks.contains(remark)) {
        notes.note(remark);
    }
    Ok(())
}

/// Finds the table's columns for the beginning of a pipe, prints how they differ, and follows `--parse`.
fn compare(
    columns: &mut Columns,
    input: &mut Input,
    types: &mut ColumnTypes,
    mut header: Header,
    options: &LoadOptions,
    notes: &Notes,
) -> CommandResult<()> {
    columns.forget_lookups();
    columns.match_csv(input, types)?;
    if !types.is_empty() {
        header = Header::explicit(HeaderKind::Csv, types.names_of_columns());
    }

    let mut comparer = Comparer::default();
    if !header.keys.is_empty() {
        let extent = if header.kind == HeaderKind::Csv { Extent::WholeFile } else { Extent::Part };
        comparer.compare(columns, input, &header, extent, options)?;
        comparer.print_notes(notes);
    }

    let mut text = TextSurvey::default();
    text.add(input, &header.lines);
    match text.finish(comparer.text_column, options, notes) {
        Some(pin) => columns.pin_lines(&pin),
        None => Ok(()),
    }
}

/// Saves a pipe to a temporary file, so that all of it can be checked before its first record is sent.
pub(super) fn spool(input: &Input) -> CommandResult<File> {
    let mut pipe = input.open()?;
    let saved = tempfile::tempfile().and_then(|mut file| io::copy(&mut pipe, &mut file).map(|_| file));
    saved.map_err(|error| {
        input.read_error(&error).hint("a pipe is saved in TMPDIR for --strict and --dry-run")
    })
}

/// Validates the first bytes read from a pipe. If the pipe has not ended, the last record in them may be incomplete.
fn survey_prefix(
    input: &Input,
    options: &LoadOptions,
    prefix: &[u8],
    has_ended: bool,
) -> CommandResult<Beginning> {
    let bytes = prefix.chain(PendingInput.take(u64::from(!has_ended)));
    let mut survey = Beginning::default();
    let validate = || {
        let mut records = input.records(bytes, options)?;
        let format = records.format();
        let mut keys = KeyCounter::default();
        let result = loop {
            match records.check_record() {
                Ok(Some(_)) if format == Format::Csv => {}
                Ok(Some(record)) => keys.add(record, format),
                Ok(None) => break Ok(()),
                Err(error) => break Err(error),
            }
        };
        survey = Beginning {
            types: records.column_types(),
            header: keys.finish(),
            remarks: input.remarks(&records),
        };
        result
    };
    match validate() {
        Err(intake::Error::Unreadable(_)) if !has_ended => Ok(survey),
        Err(error) => Err(input.parse_error(&error)),
        Ok(()) => Ok(survey),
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
