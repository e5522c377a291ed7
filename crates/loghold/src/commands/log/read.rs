//! `loghold log read`: prints records by id, range, type or time, forwards or backwards.
//!
//! It continues after damaged records, and reports them by its exit code.

use std::ops::Range;

use host::Clock;
use rtrans::{Error, Reader, Record, TransId, TypeNo};

use crate::args::log::ReadArguments;
use crate::commands::log::Context;
use crate::commands::log::records_out::{print_record, records_out};
use crate::process::exit::{Exit, Failure, Outcome};
use crate::terminal::notes::Notes;
use crate::terminal::output::Stream;
use crate::text::record_range::RecordRange;
use crate::text::timestamp::{Moment, show_time};
use quantity::counted;

pub(crate) fn run(context: &Context, arguments: &ReadArguments) -> Outcome<Exit> {
    let out = records_out(context.format, arguments.print)?;
    let reader = context.reader()?;
    let mut printer = RecordPrinter { reader, arguments, out, trouble: Trouble::new(context.notes.clone()) };
    printer.read()?;
    printer.end()
}

/// Problems that did not end the reading.
#[derive(Debug)]
pub(crate) struct Trouble {
    notes: Notes,
    damaged: u64,
    trimmed: Option<TransId>,
    gaps: Vec<(TransId, TransId)>,
}

impl Trouble {
    pub(crate) fn new(notes: Notes) -> Trouble {
        Trouble { notes, damaged: 0, trimmed: None, gaps: Vec::new() }
    }

    /// Reports an error if the reading can continue after it, and returns it otherwise. What a repair has
    /// given up does not count as damage.
    pub(crate) fn pass(&mut self, reader: &Reader, error: Error) -> Outcome<()> {
        match error {
            Error::Corrupt(corruption) => {
                if self.gaps.is_empty() {
                    self.gaps = reader.gaps()?;
                }
                let is_known = corruption.ids.is_some_and(|(first, last)| {
                    self.gaps.iter().any(|(from, upto)| *from <= first && last <= *upto)
                });
                if is_known {
                    self.notes.say(&format!("passed over what a repair has given up: {corruption}"));
                } else {
                    self.damaged += 1;
                    self.notes.say(&format!("damaged: {corruption}"));
                }
                Ok(())
            }
            Error::Trimmed { first } => {
                self.trimmed = Some(first);
                self.notes.say(&format!("records before {first} were trimmed"));
                Ok(())
            }
            other => Err(other.into()),
        }
    }

    /// Returns the exit code or the failure that these problems lead to.
    pub(crate) fn outcome(&self) -> Outcome<Exit> {
        if self.damaged > 0 {
            let places = counted(self.damaged, "place");
            return Err(Failure::new(Exit::Corrupt, format!("records are damaged in {places}"))
                .hint("`loghold log check` says what else is"));
        }
        Ok(if self.trimmed.is_some() { Exit::Incomplete } else { Exit::Done })
    }
}

struct RecordPrinter<'a> {
    reader: Reader,
    arguments: &'a ReadArguments,
    out: Stream,
    trouble: Trouble,
}

impl RecordPrinter<'_> {
    fn read(&mut self) -> Outcome<()> {
        let arguments = self.arguments;
        if !arguments.ranges.is_empty() {
            return arguments.ranges.iter().try_for_each(|range| self.read_range(range));
        }
        let mut range = self.of_times()?;
        if let Some(count) = arguments.last {
            range.ids = last_of_types(&self.reader, range.ids, (&arguments.types, count));
        }
        self.read_range(&range)
    }

    /// Returns the records from `--since` on and before `--until`. Without either, these are all records.
    fn of_times(&self) -> Outcome<RecordRange> {
        let mut range = RecordRange::all();
        let now = Clock::system().wall();
        let time = |moment: Option<Moment>| moment.map(|moment| moment.at(now));
        let (since, until) = (time(self.arguments.since), time(self.arguments.until));
        if let (Some(since), Some(until)) = (since, until)
            && since >= until
        {
            let (since, until) = (show_time(since), show_time(until));
            return Err(Failure::usage(format!("there is no time from {since} to before {until}")));
        }
        // Read before the times are looked up, because records that are appended from now on may be later
        // than `now`.
        let next = self.reader.next_id().get();
        let first_at = |time| Outcome::Ok(self.reader.seek_time(time)?.map_or(next, TransId::get));
        if let Some(since) = since {
            range.ids.start = first_at(since)?;
        }
        if let Some(until) = until {
            range.ids.end = first_at(until)?;
        }
        Ok(range)
    }

    fn read_range(&mut self, range: &RecordRange) -> Outcome<()> {
        let ReadArguments { types, last, reverse, .. } = self.arguments;
        let mut records = self.reader.scan(range.bounds()).types(types.iter().copied());
        if !reverse {
            return records.try_for_each(|record| self.take(record));
        }
        if last.is_none() || types.is_empty() {
            return self.reader.scan_rev(range.bounds()).try_for_each(|record| self.take(record));
        }
        // The index finds types only forwards. These records are few enough to remember their ids.
        let ids: Vec<Result<TransId, Error>> = records.map(|record| record.map(|record| record.id)).collect();
        for id in ids.into_iter().rev() {
            if let Some(record) = id.and_then(|id| self.reader.read(id)).transpose() {
                self.take(record)?;
            }
        }
        Ok(())
    }

    fn take(&mut self, record: Result<Record, Error>) -> Outcome<()> {
        match record {
            Ok(record) if self.is_wanted(&record) => {
                let is_single = matches!(self.arguments.ranges.as_slice(), [range] if range.is_single);
                print_record(&mut self.out, &record, self.arguments.print, is_single)
            }
            Ok(_) => Ok(()),
            Err(error) => self.trouble.pass(&self.reader, error),
        }
    }

    fn is_wanted(&self, record: &Record) -> bool {
        self.arguments.types.is_empty() || self.arguments.types.contains(&record.type_no)
    }

    fn end(mut self) -> Outcome<Exit> {
        self.out.end()?;
        let times = self.arguments.since.or(self.arguments.until);
        let asked = !self.arguments.ranges.is_empty() || times.is_some() || !self.arguments.types.is_empty();
        let exit = self.trouble.outcome()?;
        if self.out.count > 0 || !asked {
            return Ok(exit);
        }
        let what = match self.arguments.ranges.as_slice() {
            [] if times.is_some() => of_times_asked(self.arguments),
            [] => "no record of that kind is there".to_string(),
            ranges => {
                let ranges: Vec<String> = ranges.iter().map(RecordRange::show).collect();
                format!("no record of {} is there", ranges.join(", "))
            }
        };
        let (last, first) = (self.reader.next_id().previous(), self.reader.first_id());
        let hint = match last {
            Some(last) if first <= last => format!("the log holds {first} to {last}"),
            Some(_) => format!("the log is empty: the records before {first} were trimmed"),
            None => "the log is empty".to_string(),
        };
        Err(Failure::new(Exit::NotFound, what).hint(hint))
    }
}

/// Describes the times without records. A time without a zone may not be the one that the user meant.
fn of_times_asked(arguments: &ReadArguments) -> String {
    let now = Clock::system().wall();
    let told = |word, moment: Option<Moment>| {
        moment.map_or_else(String::new, |moment| format!(" {word} {}", show_time(moment.at(now))))
    };
    let kind = if arguments.types.is_empty() { "" } else { " of that kind" };
    let (since, until) = (told("since", arguments.since), told("before", arguments.until));
    format!("no record{kind} was appended{since}{until}")
}

/// Returns the part of `ids` that begins with the first of the last `count` records of these types. If there are
/// fewer, damage before them is part of it too, and is reported when it is read.
///
/// The index finds types only forwards, so the search begins near the end, and goes back in ever larger steps.
pub(crate) fn last_of_types(
    reader: &Reader,
    ids: Range<u64>,
    (types, count): (&[TypeNo], u64),
) -> Range<u64> {
    let end = ids.end.min(reader.next_id().get());
    let start = reader.first_id().get().max(ids.start).min(end);
    if types.is_empty() || count == 0 {
        return end.saturating_sub(count).max(start)..end;
    }
    // The first step has as few records as possible, because records may be large. Each further step has
    // twice as many.
    let (mut begin, mut first, mut run, mut left) = (end, end, count, count);
    while begin > start {
        let step = begin.saturating_sub(run).max(start)..begin;
        let records = reader.scan(id_of(step.start)..id_of(step.end)).types(types.iter().copied());
        let found: Vec<Result<u64, Error>> = records.map(|record| Ok(record?.id.get())).collect();
        for id in found.iter().rev().flatten() {
            left -= 1;
            if left == 0 {
                return *id..end;
            }
        }
        first = found.first().map_or(first, |id| *id.as_ref().unwrap_or(&step.start));
        (begin, run) = (step.start, run.saturating_mul(2));
    }
    first..end
}

fn id_of(number: u64) -> TransId {
    TransId::new(number).unwrap_or(TransId::FIRST)
}
