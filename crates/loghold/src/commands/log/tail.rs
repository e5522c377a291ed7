//! `loghold log tail`: prints the last records of a log and follows new ones, optionally as a named consumer.
//!
//! Delivery to a consumer is at least once: after a crash, it receives its uncommitted records again.

use std::io::{IsTerminal, stdout};
use std::ops::Range;
use std::process::{Command, Stdio};
use std::time::Duration;

use host::Clock;
use quantity::show_duration;
use rtrans::{Consumer, Error, Follow, Reader, Record, TransId, TypeNo};

use crate::args::OutputFormat;
use crate::args::log::{PrintArguments, TailArguments};
use crate::commands::log::Context;
use crate::commands::log::read::{Trouble, last_of_types};
use crate::commands::log::records_out::{print_record, records_out};
use crate::operations::apply::of_consumer;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::stop::Stop;
use crate::terminal::output::Stream;

/// The maximum number of records that a consumer commits at once.
const BATCH_RECORDS_MAX: usize = 1000;

/// How many of the last records are printed by default.
const LINES: u64 = 10;

/// The longest that a read blocks before the command checks for a stop signal.
const LOOK_EVERY: Duration = Duration::from_millis(250);

pub(crate) fn run(context: &Context, arguments: &TailArguments) -> Outcome<Exit> {
    let out = records_out(context.format, arguments.print)?;
    let reader = context.reader()?;
    let trouble = Trouble::new(context.notes.clone());
    let mut tail = Tailing { context, arguments, reader, out, trouble, count: 0 };
    let result = match &arguments.consumer {
        Some(name) => {
            let mut consumer = tail.reader.consumer(name).map_err(|error| of_consumer(name, error))?;
            tail.start(&mut consumer)?;
            tail.take_next(Source::Consumer(&mut consumer), &Stop::listen_beside_reader(|_| {})?)
        }
        None => tail.print_last(),
    };
    tail.out.end()?;
    match result? {
        Exit::Done => tail.trouble.outcome(),
        exit => Ok(exit),
    }
}

/// Where the next records come from.
enum Source<'a> {
    Log(&'a mut Follow),
    Consumer(&'a mut Consumer),
}

impl Source<'_> {
    /// Returns the next records, or an empty list if none arrives within `wait`.
    fn next(&mut self, records_max: usize, wait: Duration) -> Result<Vec<Record>, Error> {
        match self {
            Source::Log(follow) => Ok(follow.next_within(wait)?.into_iter().collect()),
            Source::Consumer(consumer) => consumer.wait_batch(records_max, wait),
        }
    }
}

/// Formats a consumer's committed position for a message.
fn position_of(consumer: &Consumer) -> String {
    consumer.position().map_or_else(|| "the beginning".to_owned(), |id| id.to_string())
}

struct Tailing<'a> {
    context: &'a Context,
    arguments: &'a TailArguments,
    reader: Reader,
    out: Stream,
    trouble: Trouble,
    /// How many records were printed or processed.
    count: u64,
}

impl Tailing<'_> {
    /// Positions a new consumer as the arguments say. Also prints notes on the commit semantics, and on a position that
    /// was reset.
    fn start(&self, consumer: &mut Consumer) -> Outcome<()> {
        let notes = self.context.notes.clone();
        let name = consumer.name().to_owned();
        let TailArguments { lines, from, since, exec, .. } = self.arguments;
        let has_start = lines.is_some() || from.is_some() || since.is_some();
        if has_start && consumer.is_new() {
            let begin = self.begin(self.reader.next_id())?;
            consumer.reset(begin.previous()).map_err(|error| of_consumer(&name, error))?;
        } else if has_start {
            let position = position_of(consumer);
            notes.say(&format!("{name} is there already, and continues after {position}"));
        }
        if exec.is_none() && !stdout().is_terminal() {
            notes.say(&format!(
                "{name} is done with a record once it is written to stdout; with --exec COMMAND, once the command has succeeded"
            ));
        }
        if let Some(was) = consumer.set_back_from() {
            let now = position_of(consumer);
            notes.say(&format!(
                "{name} was at {was} and continues after {now}: later records were rolled back, or a backup was restored"
            ));
        }
        Ok(())
    }

    /// Prints the existing records from the start position on, and then follows the log if requested.
    fn print_last(&mut self) -> Outcome<Exit> {
        let next = self.reader.next_id();
        let from = self.begin(next)?;
        if from > next {
            let advice = if self.arguments.follow { "waiting for it" } else { "-f waits for it" };
            self.context
                .notes
                .say(&format!("record {from} is not there yet, the next one is {next}: {advice}"));
        }
        if !self.arguments.follow {
            self.print_there(from..next, None)?;
            return Ok(Exit::Done);
        }
        // Create the follower before reading anything, so that it also reports rollbacks that happen during the scan.
        let mut follow = self.reader.follow(from.max(next));
        let stop = Stop::listen_beside_reader(|_| {})?;
        self.print_there(from..next, Some(&stop))?;
        self.take_next(Source::Log(&mut follow), &stop)
    }

    /// Returns the first record to print. `next` is the record that will be appended next.
    fn begin(&self, next: TransId) -> Outcome<TransId> {
        let arguments = self.arguments;
        if let Some(from) = arguments.from {
            return Ok(TransId::new(from).unwrap_or_else(|| self.reader.first_id()));
        }
        if let Some(since) = arguments.since {
            let first = self.reader.seek_time(since.at(Clock::system().wall()))?;
            return Ok(first.map_or(next, |first| first.min(next)));
        }
        let count = arguments.lines.unwrap_or(LINES);
        let last = last_of_types(&self.reader, 0..next.get(), &arguments.types, count);
        Ok(TransId::new(last.start).unwrap_or(next))
    }

    /// Prints records that are already in the log, using the index to filter them by type.
    fn print_there(&mut self, ids: Range<TransId>, stop: Option<&Stop>) -> Outcome<()> {
        for record in self.reader.scan(ids).types(self.arguments.types.iter().copied()) {
            if self.is_enough() || stop.is_some_and(|stop| stop.exit().is_some()) {
                break;
            }
            match record {
                Ok(record) => self.write(&record)?,
                Err(error) => self.trouble.pass(&self.reader, error)?,
            }
        }
        Ok(())
    }

    fn write(&mut self, record: &Record) -> Outcome<()> {
        self.count += 1;
        print_record(&mut self.out, record, self.arguments.print, false)
    }

    /// Prints or processes new records until `--max`, the timeout or a signal ends the loop. A consumer commits its
    /// position after each batch.
    fn take_next(&mut self, mut source: Source<'_>, stop: &Stop) -> Outcome<Exit> {
        let TailArguments { follow, timeout, exec, batch, .. } = self.arguments;
        let records_max = if exec.is_some() { usize::from(*batch) } else { BATCH_RECORDS_MAX };
        let clock = Clock::system();
        let mut last_record_at = clock.monotonic();
        let mut is_idle = false;
        while !self.is_enough() {
            let idle_for = clock.monotonic().saturating_sub(last_record_at);
            let remaining = timeout.map_or(LOOK_EVERY, |timeout| timeout.saturating_sub(idle_for));
            let wait = if is_idle { remaining.min(LOOK_EVERY) } else { Duration::ZERO };
            let records = match source.next(records_max, wait) {
                Ok(records) => records,
                Err(error @ Error::RolledBack { .. }) => {
                    self.context.notes.say(&error.to_string());
                    continue;
                }
                Err(error) => {
                    self.trouble.pass(&self.reader, error)?;
                    continue;
                }
            };
            if let Some(exit) = stop.exit() {
                // This batch was not printed, so it must not be committed.
                return Ok(exit);
            }
            is_idle = records.is_empty();
            if is_idle {
                if !follow {
                    return Ok(Exit::Done);
                }
                // Ignore the error: `stop` reports a closed stdout.
                drop(self.out.flush());
            }
            let count_before = self.count;
            let last_processed = self.take(&records)?;
            if self.count > count_before {
                last_record_at = clock.monotonic();
            } else if let Some(timeout) = timeout.filter(|timeout| idle_for >= *timeout) {
                let message = format!("no record came for {}", show_duration(timeout));
                return Err(Failure::new(Exit::TimedOut, message));
            }
            if let (Source::Consumer(consumer), Some(last_processed)) = (&mut source, last_processed) {
                self.out.flush()?;
                match consumer.commit(last_processed) {
                    // If these records were rolled back in the meantime, the next batch reports it.
                    Ok(()) | Err(Error::BeyondEnd { .. }) => {}
                    Err(error) => return Err(of_consumer(consumer.name(), error)),
                }
            }
        }
        Ok(Exit::Done)
    }

    /// Prints or processes a batch, up to `--max` records in total. Returns the id that a consumer can commit.
    fn take(&mut self, records: &[Record]) -> Outcome<Option<TransId>> {
        let mut last_processed = None;
        let mut exec_batch = Vec::new();
        for record in records {
            if self.is_wanted(record.type_no) {
                if self.arguments.exec.is_some() {
                    exec_batch.push(record);
                    self.count += 1;
                } else {
                    self.write(record)?;
                }
            }
            last_processed = Some(record.id);
            if self.is_enough() {
                break;
            }
        }
        if let Some(command) = &self.arguments.exec {
            exec(command, &exec_batch, self.context.format, self.arguments.print)?;
        }
        Ok(last_processed)
    }

    /// Returns whether `--max` records have been printed or processed.
    fn is_enough(&self) -> bool {
        self.arguments.max.is_some_and(|max| self.count >= max)
    }

    fn is_wanted(&self, type_no: TypeNo) -> bool {
        self.arguments.types.is_empty() || self.arguments.types.contains(&type_no)
    }
}

/// Runs the `--exec` shell command with these records on its stdin, and waits for it. The records count as processed
/// only if it succeeds.
fn exec(command: &str, records: &[&Record], format: OutputFormat, print: PrintArguments) -> Outcome<()> {
    let Some(first) = records.first() else { return Ok(()) };
    let last = records.last().unwrap_or(first);
    let mut child = Command::new("sh")
        .args(["-c", command])
        .env("LOGHOLD_ID", first.id.to_string())
        .stdin(Stdio::piped())
        .spawn()
        .map_err(|error| Failure::io("running `sh`", &error))?;
    if let Some(stdin) = child.stdin.take() {
        // The table format is meant for humans, so the command gets raw records instead.
        let format = if format == OutputFormat::Table { OutputFormat::Raw } else { format };
        let mut out = Stream::to(stdin, format);
        let mut records = records.iter();
        let written = records.try_for_each(|record| print_record(&mut out, record, print, false));
        let written = written.and_then(|()| out.end());
        // The command need not read all records. Only its exit code counts.
        if let Err(failure) = written
            && failure.exit != Exit::PipeClosed
        {
            return Err(failure);
        }
    }
    let status = child.wait().map_err(|error| Failure::io("waiting for the command", &error))?;
    if status.success() {
        return Ok(());
    }
    let ids = if records.len() == 1 {
        format!("record {}", first.id)
    } else {
        format!("records {} to {}", first.id, last.id)
    };
    Err(Failure::new(Exit::Error, format!("the command failed on {ids}: {status}"))
        .hint("the consumer begins there when it is run again"))
}
