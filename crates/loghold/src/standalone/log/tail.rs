//! `loghold log tail`: prints the last records of a log and follows new ones, optionally as a named consumer.
//!
//! Delivery to a consumer is at least once: after a crash, it receives its uncommitted records again.

use std::io::{IsTerminal, stdout};
use std::ops::Range;
use std::process::{Command, Stdio};
use std::time::Duration;

use api::chunk_operations::apply::consumer_error;
use cli::args::OutputFormat;
use cli::args::log::{PrintArguments, TailArguments};
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::stop::StopFlag;
use cli::terminal::output::OutputWriter;
use host::Clock;
use quantity::show_duration;
use rtrans::{Consumer, Error, Follow, Reader, Record, TransId, TypeNo};

use crate::standalone::log::LogContext;
use crate::standalone::log::read::{SkippedRecords, last_records_range};
use crate::standalone::log::records_out::{print_record, record_writer};

/// The maximum number of records that a consumer commits at once.
const BATCH_RECORDS_MAX: usize = 1000;

/// How many of the last records are printed by default.
const DEFAULT_LINES: u64 = 10;

/// The longest that a read blocks before the command checks for a stop signal.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) fn run(context: &LogContext, arguments: &TailArguments) -> CommandResult<Exit> {
    let out = record_writer(context.format, arguments.print)?;
    let reader = context.reader()?;
    let trouble = SkippedRecords::new(context.notes.clone());
    let mut tail = LogTail { context, arguments, reader, out, skipped: trouble, count: 0 };
    let result = match &arguments.consumer {
        Some(name) => {
            let mut consumer = tail.reader.consumer(name).map_err(|error| consumer_error(name, error))?;
            tail.init_consumer(&mut consumer)?;
            tail.consume(RecordSource::Consumer(&mut consumer), &StopFlag::listen_with_stdout(|_| {})?)
        }
        None => tail.print_last(),
    };
    tail.out.finish()?;
    match result? {
        Exit::Done => tail.skipped.exit_status(),
        exit => Ok(exit),
    }
}

/// Where the next records come from.
enum RecordSource<'a> {
    Log(&'a mut Follow),
    Consumer(&'a mut Consumer),
}

impl RecordSource<'_> {
    /// Returns the next records, or an empty list if none arrives within `wait`.
    fn next(&mut self, records_max: usize, wait: Duration) -> Result<Vec<Record>, Error> {
        match self {
            RecordSource::Log(follow) => Ok(follow.next_within(wait)?.into_iter().collect()),
            RecordSource::Consumer(consumer) => consumer.wait_batch(records_max, wait),
        }
    }
}

/// Formats a consumer's committed position for a message.
fn format_position(consumer: &Consumer) -> String {
    consumer.position().map_or_else(|| "the beginning".to_owned(), |id| id.to_string())
}

struct LogTail<'a> {
    context: &'a LogContext,
    arguments: &'a TailArguments,
    reader: Reader,
    out: OutputWriter,
    skipped: SkippedRecords,
    /// How many records were printed or processed.
    count: u64,
}

impl LogTail<'_> {
    /// Positions a new consumer as the arguments say. Also prints notes on the commit semantics, and on a position that
    /// was reset.
    fn init_consumer(&self, consumer: &mut Consumer) -> CommandResult<()> {
        let notes = self.context.notes.clone();
        let name = consumer.name().to_owned();
        let TailArguments { lines, from, since, exec, .. } = self.arguments;
        let has_start = lines.is_some() || from.is_some() || since.is_some();
        if has_start && consumer.is_new() {
            let begin = self.start_id(self.reader.next_id())?;
            consumer.reset(begin.previous()).map_err(|error| consumer_error(&name, error))?;
        } else if has_start {
            let position = format_position(consumer);
            notes.note(&format!("the consumer {name} already exists, and continues after {position}"));
        }
        if exec.is_none() && !stdout().is_terminal() {
            notes.note(&format!(
                "the consumer {name} commits a record once it is written to stdout; with --exec COMMAND, \
                 once the command has succeeded"
            ));
        }
        if let Some(was) = consumer.set_back_from() {
            let now = format_position(consumer);
            notes.note(&format!(
                "{name} was at {was} and continues after {now}: later records were rolled back, or a backup was restored"
            ));
        }
        Ok(())
    }

    /// Prints the existing records from the start position on, and then follows the log if requested.
    fn print_last(&mut self) -> CommandResult<Exit> {
        let next = self.reader.next_id();
        let from = self.start_id(next)?;
        if from > next {
            let advice = if self.arguments.follow { "waiting for it" } else { "-f waits for it" };
            self.context
                .notes
                .note(&format!("record {from} does not exist yet, and the next record is {next}: {advice}"));
        }
        if !self.arguments.follow {
            self.print_existing(from..next, None)?;
            return Ok(Exit::Done);
        }
        // Start following the log before printing its existing records, so that a rollback during the printing is
        // reported too.
        let mut follow = self.reader.follow(from.max(next));
        let stop = StopFlag::listen_with_stdout(|_| {})?;
        self.print_existing(from..next, Some(&stop))?;
        self.consume(RecordSource::Log(&mut follow), &stop)
    }

    /// Returns the first record to print. `next` is the record that will be appended next.
    fn start_id(&self, next: TransId) -> CommandResult<TransId> {
        let arguments = self.arguments;
        if let Some(from) = arguments.from {
            return Ok(TransId::new(from).unwrap_or_else(|| self.reader.first_id()));
        }
        if let Some(since) = arguments.since {
            let first = self.reader.seek_time(since.resolve(Clock::system().wall()))?;
            return Ok(first.map_or(next, |first| first.min(next)));
        }
        let count = arguments.lines.unwrap_or(DEFAULT_LINES);
        let last = last_records_range(&self.reader, 0..next.get(), &arguments.types, count);
        Ok(TransId::new(last.start).unwrap_or(next))
    }

    /// Prints records that are already in the log, using the index to filter them by type.
    fn print_existing(&mut self, ids: Range<TransId>, stop: Option<&StopFlag>) -> CommandResult<()> {
        for record in self.reader.scan(ids).types(self.arguments.types.iter().copied()) {
            if self.reached_max() || stop.is_some_and(|stop| stop.exit().is_some()) {
                break;
            }
            match record {
                Ok(record) => self.write(&record)?,
                Err(error) => self.skipped.skip_or_fail(&self.reader, error)?,
            }
        }
        Ok(())
    }

    fn write(&mut self, record: &Record) -> CommandResult<()> {
        self.count += 1;
        print_record(&mut self.out, record, self.arguments.print, false)
    }

    /// Prints or processes new records until `--max`, the timeout or a signal ends the loop. A consumer commits its
    /// position after each batch.
    fn consume(&mut self, mut source: RecordSource<'_>, stop: &StopFlag) -> CommandResult<Exit> {
        let TailArguments { follow, timeout, exec, batch, .. } = self.arguments;
        let records_max = if exec.is_some() { usize::from(*batch) } else { BATCH_RECORDS_MAX };
        let clock = Clock::system();
        let mut last_record_at = clock.monotonic();
        let mut is_idle = false;

        while !self.reached_max() {
            let idle_for = clock.monotonic().saturating_sub(last_record_at);
            let remaining = timeout.map_or(POLL_INTERVAL, |timeout| timeout.saturating_sub(idle_for));
            let wait = if is_idle { remaining.min(POLL_INTERVAL) } else { Duration::ZERO };
            let records = match source.next(records_max, wait) {
                Ok(records) => records,
                Err(error @ Error::RolledBack { .. }) => {
                    self.context.notes.note(&error.to_string());
                    continue;
                }
                Err(error) => {
                    self.skipped.skip_or_fail(&self.reader, error)?;
                    continue;
                }
            };
            if let Some(exit) = stop.exit() {
                // A stop signal arrived before the fetched records were printed, so exit without committing the
                // consumer's position.
                return Ok(exit);
            }

            is_idle = records.is_empty();
            if is_idle {
                if !follow {
                    return Ok(Exit::Done);
                }
                // Ignore a failure to flush stdout: `StopFlag` also detects a closed stdout, and ends the loop.
                drop(self.out.flush());
            }

            let count_before = self.count;
            let last_processed = self.process_batch(&records)?;
            if self.count > count_before {
                last_record_at = clock.monotonic();
            } else if let Some(timeout) = timeout.filter(|timeout| idle_for >= *timeout) {
                let message = format!("no record arrived for {}", show_duration(timeout));
                return Err(CommandError::new(Exit::TimedOut, message));
            }
            if let (RecordSource::Consumer(consumer), Some(last_processed)) = (&mut source, last_processed) {
                self.out.flush()?;
                match consumer.commit(last_processed) {
                    // `BeyondEnd` means that the log has rolled back the records being committed. The next read reports
                    // the rollback.
                    Ok(()) | Err(Error::BeyondEnd { .. }) => {}
                    Err(error) => return Err(consumer_error(consumer.name(), error)),
                }
            }
        }
        Ok(Exit::Done)
    }

    /// Prints or processes a batch, up to `--max` records in total. Returns the id that a consumer can commit.
    fn process_batch(&mut self, records: &[Record]) -> CommandResult<Option<TransId>> {
        let mut last_processed = None;
        let mut exec_batch = Vec::new();
        for record in records {
            if self.matches_type_filter(record.type_no) {
                if self.arguments.exec.is_some() {
                    exec_batch.push(record);
                    self.count += 1;
                } else {
                    self.write(record)?;
                }
            }
            last_processed = Some(record.id);
            if self.reached_max() {
                break;
            }
        }
        if let Some(command) = &self.arguments.exec {
            exec(command, &exec_batch, self.context.format, self.arguments.print)?;
        }
        Ok(last_processed)
    }

    /// Returns whether `--max` records have been printed or processed.
    fn reached_max(&self) -> bool {
        self.arguments.max.is_some_and(|max| self.count >= max)
    }

    fn matches_type_filter(&self, type_no: TypeNo) -> bool {
        self.arguments.types.is_empty() || self.arguments.types.contains(&type_no)
    }
}

/// Runs the `--exec` shell command with these records on its stdin, and waits for it. The records count as processed
/// only if it succeeds.
fn exec(
    command: &str,
    records: &[&Record],
    format: OutputFormat,
    print: PrintArguments,
) -> CommandResult<()> {
    let Some(first) = records.first() else { return Ok(()) };
    let last = records.last().unwrap_or(first);
    let mut child = Command::new("sh")
        .args(["-c", command])
        .env("LOGHOLD_ID", first.id.to_string())
        .stdin(Stdio::piped())
        .spawn()
        .map_err(|error| CommandError::io("running `sh`", &error))?;

    if let Some(stdin) = child.stdin.take() {
        // The table format is meant for humans, so the `--exec` command gets raw records instead.
        let format = if format == OutputFormat::Table { OutputFormat::Raw } else { format };
        let mut out = OutputWriter::with_writer(stdin, format);
        let mut records = records.iter();
        let written = records.try_for_each(|record| print_record(&mut out, record, print, false));
        let written = written.and_then(|()| out.finish());
        // A closed pipe is no error: the `--exec` command need not read all records, and only its exit code counts.
        if let Err(failure) = written
            && failure.exit != Exit::PipeClosed
        {
            return Err(failure);
        }
    }

    let status = child.wait().map_err(|error| CommandError::io("waiting for the command", &error))?;
    if status.success() {
        return Ok(());
    }
    let ids = if records.len() == 1 {
        format!("record {}", first.id)
    } else {
        format!("records {} to {}", first.id, last.id)
    };
    Err(CommandError::new(Exit::Error, format!("the command failed on {ids}: {status}"))
        .hint("the consumer resumes there on the next run"))
}
