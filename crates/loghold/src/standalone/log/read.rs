//! `loghold log read`: prints records by id, range, type or timestamp, forwards or backwards.
//!
//! It skips corrupt records, and reports them in its exit code.

use std::ops::Range;

use cli::args::log::ReadArguments;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::notes::Notes;
use cli::terminal::output::OutputWriter;
use cli::text::record_range::RecordRange;
use cli::text::timestamp::{TimeSpec, format_timestamp};
use host::Clock;
use quantity::counted;
use rtrans::{Error, Reader, Record, TransId, TypeNo};

use crate::standalone::log::LogContext;
use crate::standalone::log::records_out::{print_record, record_writer};

pub(crate) fn run(context: &LogContext, arguments: &ReadArguments) -> CommandResult<Exit> {
    let out = record_writer(context.format, arguments.print)?;
    let reader = context.reader()?;
    let mut printer =
        RecordPrinter { reader, arguments, out, skipped: SkippedRecords::new(context.notes.clone()) };
    printer.read()?;
    printer.finish()
}

/// Tracks the non-fatal errors of a read, which are corrupt and trimmed records, and derives the exit code from them.
#[derive(Debug)]
pub(crate) struct SkippedRecords {
    notes: Notes,
    damaged: u64,
    trimmed: Option<TransId>,
    gaps: Vec<(TransId, TransId)>,
}

impl SkippedRecords {
    pub(crate) fn new(notes: Notes) -> SkippedRecords {
        SkippedRecords { notes, damaged: 0, trimmed: None, gaps: Vec::new() }
    }

    /// Reports a non-fatal error, so that the caller can continue reading. Returns any other error. Records that a
    /// repair has discarded do not count as corruption.
    pub(crate) fn skip_or_fail(&mut self, reader: &Reader, error: Error) -> CommandResult<()> {
        match error {
            Error::Corrupt(corruption) => {
                if self.gaps.is_empty() {
                    self.gaps = reader.gaps()?;
                }
                let is_repaired_gap = corruption.ids.is_some_and(|(first, last)| {
                    self.gaps.iter().any(|(from, upto)| *from <= first && last <= *upto)
                });
                if is_repaired_gap {
                    self.notes.note(&format!("skipped records that a repair has given up: {corruption}"));
                } else {
                    self.damaged += 1;
                    self.notes.note(&format!("corrupt: {corruption}"));
                }
                Ok(())
            }
            Error::Trimmed { first } => {
                self.trimmed = Some(first);
                self.notes.note(&format!("records before {first} were trimmed"));
                Ok(())
            }
            other => Err(other.into()),
        }
    }

    /// Returns the command's result: an error after corruption, or [`Exit::Incomplete`] if records were trimmed.
    pub(crate) fn exit_status(&self) -> CommandResult<Exit> {
        if self.damaged > 0 {
            let places = counted(self.damaged, "region");
            return Err(CommandError::new(Exit::Corrupt, format!("records are corrupt in {places}"))
                .hint("run `loghold log check` to check the whole log"));
        }
        Ok(if self.trimmed.is_some() { Exit::Incomplete } else { Exit::Done })
    }
}

struct RecordPrinter<'a> {
    reader: Reader,
    arguments: &'a ReadArguments,
    out: OutputWriter,
    skipped: SkippedRecords,
}

impl RecordPrinter<'_> {
    fn read(&mut self) -> CommandResult<()> {
        let arguments = self.arguments;
        if !arguments.ranges.is_empty() {
            return arguments.ranges.iter().try_for_each(|range| self.read_range(range));
        }
        let mut range = self.range_for_timestamps()?;
        if let Some(count) = arguments.last {
            range.ids = last_records_range(&self.reader, range.ids, &arguments.types, count);
        }
        self.read_range(&range)
    }

    /// Converts `--since` (inclusive) and `--until` (exclusive) into an id range. Without either, the range has all
    /// records.
    fn range_for_timestamps(&self) -> CommandResult<RecordRange> {
        let mut range = RecordRange::all();
        let now = Clock::system().wall();
        let since = self.arguments.since.map(|moment| moment.resolve(now));
        let until = self.arguments.until.map(|moment| moment.resolve(now));
        if let (Some(since), Some(until)) = (since, until)
            && since >= until
        {
            let since = format_timestamp(since);
            let until = format_timestamp(until);
            return Err(CommandError::usage(format!(
                "the time range from {since} to {until} (exclusive) is empty"
            )));
        }
        // A `--since` or `--until` time that no record has reached maps to the log's next id. Read that id before the
        // time lookups, because records that are appended concurrently may be later than `now`.
        let next = self.reader.next_id().get();
        let first_at = |time| CommandResult::Ok(self.reader.seek_time(time)?.map_or(next, TransId::get));
        if let Some(since) = since {
            range.ids.start = first_at(since)?;
        }
        if let Some(until) = until {
            range.ids.end = first_at(until)?;
        }
        Ok(range)
    }

    fn read_range(&mut self, range: &RecordRange) -> CommandResult<()> {
        let ReadArguments { types, last, reverse, .. } = self.arguments;
        let mut records = self.reader.scan(range.bounds()).types(types.iter().copied());
        if !reverse {
            return records.try_for_each(|record| self.handle_record(record));
        }
        if last.is_none() || types.is_empty() {
            return self.reader.scan_rev(range.bounds()).try_for_each(|record| self.handle_record(record));
        }
        // The log's index can filter by type only in forward scans. To print in reverse, collect the matching ids with
        // a forward scan, and read them backwards. `--last` bounds their number.
        let ids: Vec<Result<TransId, Error>> = records.map(|record| record.map(|record| record.id)).collect();
        for id in ids.into_iter().rev() {
            match id.and_then(|id| self.reader.read(id)) {
                Ok(Some(record)) => self.handle_record(Ok(record))?,
                Ok(None) => {}
                Err(error) => self.handle_record(Err(error))?,
            }
        }
        Ok(())
    }

    fn handle_record(&mut self, record: Result<Record, Error>) -> CommandResult<()> {
        match record {
            Ok(record) if self.matches_type_filter(&record) => {
                let is_single = matches!(self.arguments.ranges.as_slice(), [range] if range.is_single);
                print_record(&mut self.out, &record, self.arguments.print, is_single)
            }
            Ok(_) => Ok(()),
            Err(error) => self.skipped.skip_or_fail(&self.reader, error),
        }
    }

    fn matches_type_filter(&self, record: &Record) -> bool {
        self.arguments.types.is_empty() || self.arguments.types.contains(&record.type_no)
    }

    fn finish(mut self) -> CommandResult<Exit> {
        self.out.finish()?;
        let times = self.arguments.since.or(self.arguments.until);
        let has_filter =
            !self.arguments.ranges.is_empty() || times.is_some() || !self.arguments.types.is_empty();
        let exit = self.skipped.exit_status()?;
        if self.out.count > 0 || !has_filter {
            return Ok(exit);
        }
        let message = match self.arguments.ranges.as_slice() {
            [] if times.is_some() => empty_time_range_message(self.arguments),
            [] => "no matching record exists".to_string(),
            ranges => {
                let ranges: Vec<String> = ranges.iter().map(RecordRange::format).collect();
                format!("no record exists in {}", ranges.join(", "))
            }
        };
        let last = self.reader.last().or(self.reader.next_id().previous());
        let first = self.reader.first_from(self.reader.first_id());
        let hint = match last {
            Some(last) if first <= last => format!("the log contains records {first} to {last}"),
            Some(_) => format!("the log is empty: the records before {first} were trimmed"),
            None => "the log is empty".to_string(),
        };
        Err(CommandError::new(Exit::NotFound, message).hint(hint))
    }
}

/// Returns the message for a time range without records. It shows the resolved timestamps in UTC, because a timestamp
/// without a zone may not be what the user meant.
fn empty_time_range_message(arguments: &ReadArguments) -> String {
    let now = Clock::system().wall();
    let describe = |word, moment: Option<TimeSpec>| {
        moment.map_or_else(String::new, |moment| format!(" {word} {}", format_timestamp(moment.resolve(now))))
    };
    let kind = if arguments.types.is_empty() { "" } else { " matching the filter" };
    let since = describe("since", arguments.since);
    let until = describe("before", arguments.until);
    format!("no record{kind} was appended{since}{until}")
}

/// Returns the suffix of `ids` that contains the last `count` records of the given types. If there are fewer, the range
/// also covers corrupt records before them, so that the read reports the corruption.
///
/// The index can filter by type only in forward scans, so this scans windows of doubling size, moving back from the
/// end.
pub(crate) fn last_records_range(
    reader: &Reader,
    ids: Range<u64>,
    types: &[TypeNo],
    count: u64,
) -> Range<u64> {
    let end = ids.end.min(reader.next_id().get());
    let start = reader.first_id().get().max(ids.start).min(end);
    if types.is_empty() || count == 0 {
        return reader.start_of_last(id_or_first(start)..id_or_first(end), count).get()..end;
    }

    // Scan id ranges of doubling size, moving back from the end of the log. The first range has only `count` ids,
    // because records may be large.
    let mut window_end = end;
    let mut window_len = count;
    let mut first = end;
    let mut remaining = count;
    while window_end > start {
        let window = window_end.saturating_sub(window_len).max(start)..window_end;
        let records =
            reader.scan(id_or_first(window.start)..id_or_first(window.end)).types(types.iter().copied());
        let found: Vec<Result<u64, Error>> = records.map(|record| Ok(record?.id.get())).collect();
        for id in found.iter().rev().flatten() {
            remaining -= 1;
            if remaining == 0 {
                return *id..end;
            }
        }
        match found.first() {
            Some(Ok(id)) => first = *id,
            Some(Err(_)) => first = window.start,
            None => {}
        }
        window_end = window.start;
        window_len = window_len.saturating_mul(2);
    }
    first..end
}

fn id_or_first(number: u64) -> TransId {
    TransId::new(number).unwrap_or(TransId::FIRST)
}
