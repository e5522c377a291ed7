//! `Input`: a file or a pipe with records. A file is read twice: first to find its faults, then to append it.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, Cursor, Read, Seek, SeekFrom};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use host::Clock;
use intake::{Each, Format, Records, Survey};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::commands::stream::batches::LENGTH_BYTES;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::input::{open, shown};
use crate::terminal::notes::Notes;

/// The beginning of a pipe is checked like a file: so many bytes, or what comes in this time after the first.
const HEAD_BYTES_MAX: usize = 8 << 20;
const HEAD_TIME_MAX: Duration = Duration::from_millis(300);

/// An object that wraps a batch is in memory as a whole, because its other keys may follow the batch.
const WRAPPER_BYTES_MAX: usize = 1 << 30;

#[derive(Debug)]
pub(super) struct Input {
    path: PathBuf,
    format: Format,
    each: Option<Each>,
    /// `None` for a pipe, which can be read only once.
    checked: Option<Checked>,
}

/// What the first reading of a file has found.
#[derive(Debug)]
struct Checked {
    /// Stdin may stand in the middle of its file. What a file gains after its check is not read.
    start: u64,
    bytes: u64,
    survey: Survey,
}

/// Counts the bytes that are read.
struct Counted<'a, R>(R, &'a Cell<u64>);

/// Stands for the part of a pipe that has not come yet.
struct Unfinished;

impl Input {
    /// Reads a file to its end, and says what its owner should know. A pipe is left as it is.
    pub(super) fn check(
        path: &Path,
        (format, each): (Format, Option<Each>),
        notes: &Notes,
        mut show: impl FnMut(u64, u64),
    ) -> Outcome<Input> {
        let mut input = Input { path: path.to_owned(), format, each, checked: None };
        // Opening a named pipe would wait for its writer, and closing it again would end that writer.
        let found = if input.is_stdin() { input.open()?.metadata() } else { path.metadata() };
        let found = found.map_err(|error| input.unreadable(&error))?;
        if found.is_dir() {
            return Err(
                Failure::usage(format!("{} is a directory", shown(path))).hint("name the files in it")
            );
        }
        if !found.is_file() {
            return Ok(input);
        }
        let (mut file, read) = (input.open()?, Cell::new(0));
        let start = file.stream_position().map_err(|error| input.unreadable(&error))?;
        let mut records = input.records(Counted(file, &read))?;
        let (mut last, mut is_empty) = (0, true);
        while records.next_record().map_err(|error| input.faulty(&error))?.is_some() {
            is_empty = false;
            if std::mem::replace(&mut last, read.get()) != last {
                show(last, found.len());
            }
        }
        input.tell(&records, notes);
        if is_empty {
            notes.say(&format!("{} has no records", shown(path)));
        }
        input.checked = Some(Checked { start, bytes: read.get(), survey: records.survey() });
        Ok(input)
    }

    /// Returns the size of a file, or `None` for a pipe.
    pub(super) fn bytes(&self) -> Option<u64> {
        self.checked.as_ref().map(|checked| checked.bytes)
    }

    pub(super) fn is_unwrapped(&self) -> bool {
        self.each.is_some()
    }

    /// Passes each record on, and adds the bytes that it reads to `read`.
    pub(super) fn read(&self, notes: &Notes, read: &Cell<u64>, mut take: impl FnMut(&[u8])) -> Outcome<()> {
        let mut file = self.open()?;
        let (bytes, survey): (Box<dyn Read>, _) = if let Some(checked) = &self.checked {
            file.seek(SeekFrom::Start(checked.start)).map_err(|error| self.unreadable(&error))?;
            (Box::new(file.take(checked.bytes)), checked.survey.clone())
        } else {
            let (head, has_ended) = head_of(&mut file).map_err(|error| self.unreadable(&error))?;
            let survey = self.check_head(&head, has_ended)?;
            // A terminal would wait for a second ^D.
            (Box::new(Cursor::new(head).chain(file.take(if has_ended { 0 } else { u64::MAX }))), survey)
        };
        let mut records = self.records(Counted(bytes, read))?.knowing(survey);
        // A pipe may never end, so it is described at its beginning, and what is new at its end.
        let told = if self.checked.is_some() { None } else { Some(self.tell(&records, notes)) };
        while let Some(record) = records.next_record().map_err(|error| self.faulty(&error))? {
            take(record);
        }
        if let Some(told) = told {
            self.remarks(&records)
                .iter()
                .filter(|remark| !told.contains(remark))
                .for_each(|remark| notes.say(remark));
        }
        Ok(())
    }

    fn check_head(&self, head: &[u8], has_ended: bool) -> Outcome<Survey> {
        let bytes = head.chain(Unfinished.take(u64::from(!has_ended)));
        let mut survey = Survey::default();
        let read = self.open_records(bytes).and_then(|mut records| {
            let end = std::iter::from_fn(|| records.next_record().map(|record| record.map(drop)).transpose())
                .collect();
            survey = records.survey();
            end
        });
        match read {
            Err(intake::Error::Unreadable(_)) if !has_ended => Ok(survey),
            Err(error) => Err(self.faulty(&error)),
            Ok(()) => Ok(survey),
        }
    }

    fn records<'a>(&self, bytes: impl Read + 'a) -> Outcome<Records<'a>> {
        self.open_records(bytes).map_err(|error| self.faulty(&error))
    }

    fn open_records<'a>(&self, bytes: impl Read + 'a) -> Result<Records<'a>, intake::Error> {
        let Some(each) = self.each.clone() else {
            return Records::open(bytes, self.format.into(), record_bytes_max());
        };
        Records::open(bytes, self.format.into(), WRAPPER_BYTES_MAX)?.unwrapping(each, record_bytes_max())
    }

    fn tell(&self, records: &Records<'_>, notes: &Notes) -> Vec<String> {
        let remarks = self.remarks(records);
        for remark in &remarks {
            notes.say(remark);
        }
        remarks
    }

    fn remarks(&self, records: &Records<'_>) -> Vec<String> {
        let guess = match records.format() {
            Format::Csv if self.format == Format::Unknown => {
                Some("it is read as CSV; --format lines would keep each line as text")
            }
            Format::Lines if self.format != Format::Lines => Some(
                "it is no JSON, so each line is a record of text, in the column _text; for CSV, add --format csv",
            ),
            _ => None,
        };
        let remarks = guess.map(str::to_owned).into_iter().chain(records.notes());
        remarks.map(|remark| format!("{}: {remark}", shown(&self.path))).collect()
    }

    fn is_stdin(&self) -> bool {
        self.path.as_os_str() == "-"
    }

    fn open(&self) -> Outcome<File> {
        let file = if self.is_stdin() {
            io::stdin().as_fd().try_clone_to_owned().map(File::from)
        } else {
            open(&self.path)
        };
        file.map_err(|error| self.unreadable(&error))
    }

    fn unreadable(&self, error: &io::Error) -> Failure {
        Failure::io(format!("reading {}", shown(&self.path)), error)
    }

    fn faulty(&self, error: &intake::Error) -> Failure {
        let failure = Failure::new(Exit::Usage, format!("{}: {error}", shown(&self.path)));
        if self.is_stdin() && failure.message.contains("the JSON is broken") {
            return failure
                .hint("if JSON and plain text are mixed, --format lines makes a record of each line");
        }
        failure
    }
}

impl<R: Read> Read for Counted<'_, R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.0.read(into).inspect(|read| self.1.set(self.1.get() + *read as u64))
    }
}

impl Read for Unfinished {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::Error::other("the rest has not come yet"))
    }
}

/// A record has to fit into a request together with its length.
fn record_bytes_max() -> usize {
    rtrans::Options::default().record_bytes_max as usize - LENGTH_BYTES
}

/// Returns the beginning of a pipe, and whether that is all of it.
fn head_of(pipe: &mut File) -> io::Result<(Vec<u8>, bool)> {
    let (clock, mut head, mut chunk, mut due) = (Clock::system(), Vec::new(), vec![0; 64 << 10], None);
    while head.len() < HEAD_BYTES_MAX {
        let read = match pipe.read(&mut chunk) {
            Ok(0) => return Ok((head, true)),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => 0,
            read => read?,
        };
        head.extend(chunk.iter().take(read));
        let left = due.get_or_insert(clock.monotonic() + HEAD_TIME_MAX).saturating_sub(clock.monotonic());
        let wait = Timespec::try_from(left).map_err(io::Error::other)?;
        if left.is_zero() || poll(&mut [PollFd::new(pipe, PollFlags::IN)], Some(&wait)) != Ok(1) {
            break;
        }
    }
    Ok((head, false))
}
