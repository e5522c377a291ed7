//! `loghold log tail`: prints the last records and then new ones, for people, pipes and named consumers.
//!
//! A consumer that is killed gets the records again that it has not committed.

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

/// The most records that a consumer commits at once.
const BATCH_RECORDS_MAX: usize = 1000;

/// How many of the last records are printed by default.
const LINES: u64 = 10;

/// How long a wait may last before the command checks whether it has to stop.
const LOOK_EVERY: Duration = Duration::from_millis(250);

pub(crate) fn run(context: &Context, arguments: &TailArguments) -> Outcome<Exit> {
    let out = records_out(context.format, arguments.print)?;
    let (reader, trouble) = (context.reader()?, Trouble::new(context.notes.clone()));
    let mut tailing = Tailing { context, arguments, reader, out, trouble, count: 0 };
    let ended = match &arguments.consumer {
        Some(name) => {
            let mut consumer = tailing.reader.consumer(name).map_err(|error| of_consumer(name, error))?;
            tailing.start(&mut consumer)?;
            tailing.take_next(Source::Consumer(&mut consumer), &Stop::listen_beside_reader(|_| {})?)
        }
        None => tailing.print_last(),
    };
    tailing.out.end()?;
    match ended? {
        Exit::Done => tailing.trouble.outcome(),
        exit => Ok(exit),
    }
}

/// Where the next records come from.
enum Source<'a> {
    Log(&'a mut Follow),
    Consumer(&'a mut Consumer),
}

impl Source<'_> {
    /// Returns the next records, or none if none comes in time.
    fn next(&mut self, records_max: usize, wait: Duration) -> Result<Vec<Record>, Error> {
        match self {
            Source::Log(follow) => Ok(follow.next_within(wait)?.into_iter().collect()),
            Source::Consumer(consumer) => consumer.wait_batch(records_max, wait),
        }
    }
}

/// Returns the record after which a consumer continues.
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
    /// Lets a new consumer begin where the arguments say, and reports when a record will count as done.
    fn start(&self, consumer: &mut Consumer) -> Outcome<()> {
        let (notes, name) = (self.context.notes.clone(), consumer.name().to_owned());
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

    /// Prints records from the last ones or a given one on, and then new ones if requested.
    fn print_last(&mut self) -> Outcome<Exit> {
        let next = self.reader.next_id();
        let from = self.begin(next)?;
        if from > next {
            let what = if self.arguments.follow { "waiting for it" } else { "-f waits for it" };
            self.context
                .notes
                .say(&format!("record {from} is not there yet, the next one is {next}: {what}"));
        }
        if !self.arguments.follow {
            self.print_there(from..next, None)?;
            return Ok(Exit::Done);
        }
        // Created before anything is read, so that it reports rollbacks in the meantime.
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
        let last = last_of_types(&self.reader, 0..next.get(), (&arguments.types, count));
        Ok(TransId::new(last.start).unwrap_or(next))
    }

    /// Prints records that are already in the log. The index finds them by their types.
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

    /// Prints or processes the next records, until there are enough. A consumer commits them.
    fn take_next(&mut self, mut source: Source<'_>, stop: &Stop) -> Outcome<Exit> {
        let TailArguments { follow, timeout, exec, batch, .. } = self.arguments;
        let records_max = if exec.is_some() { usize::from(*batch) } else { BATCH_RECORDS_MAX };
        let clock = Clock::system();
        let (mut came, mut is_idle) = (clock.monotonic(), false);
        while !self.is_enough() {
            let silence = clock.monotonic().saturating_sub(came);
            let left = timeout.map_or(LOOK_EVERY, |timeout| timeout.saturating_sub(silence));
            let wait = if is_idle { left.min(LOOK_EVERY) } else { Duration::ZERO };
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
                // The last batch was not printed, so it is not committed.
                return Ok(exit);
            }
            is_idle = records.is_empty();
            if is_idle {
                if !follow {
                    return Ok(Exit::Done);
                }
                // If nobody reads stdout any more, `stop` reports it.
                drop(self.out.flush());
            }
            let before = self.count;
            let done = self.take(&records)?;
            if self.count > before {
                came = clock.monotonic();
            } else if let Some(timeout) = timeout.filter(|timeout| silence >= *timeout) {
                let message = format!("no record came for {}", show_duration(timeout));
                return Err(Failure::new(Exit::TimedOut, message));
            }
            if let (Source::Consumer(consumer), Some(done)) = (&mut source, done) {
                self.out.flush()?;
                match consumer.commit(done) {
                    // If these records were rolled back in the meantime, the next batch reports it.
                    Ok(()) | Err(Error::BeyondEnd { .. }) => {}
                    Err(error) => return Err(of_consumer(consumer.name(), error)),
                }
            }
        }
        Ok(Exit::Done)
    }

    /// Prints or processes records until there are enough. Returns the last one that the consumer is done
    /// with.
    fn take(&mut self, records: &[Record]) -> Outcome<Option<TransId>> {
        let (mut done, mut work) = (None, Vec::new());
        for record in records {
            if self.is_wanted(record.type_no) {
                if self.arguments.exec.is_some() {
                    work.push(record);
                    self.count += 1;
                } else {
                    self.write(record)?;
                }
            }
            done = Some(record.id);
            if self.is_enough() {
                break;
            }
        }
        if let Some(command) = &self.arguments.exec {
            exec(command, &work, self.context.format, self.arguments.print)?;
        }
        Ok(done)
    }

    /// Returns whether as many records were printed as requested.
    fn is_enough(&self) -> bool {
        self.arguments.max.is_some_and(|max| self.count >= max)
    }

    fn is_wanted(&self, type_no: TypeNo) -> bool {
        self.arguments.types.is_empty() || self.arguments.types.contains(&type_no)
    }
}

/// Runs a shell command with these records on its stdin, and waits until it ends. Its exit code says whether
/// they are done.
fn exec(command: &str, records: &[&Record], format: OutputFormat, print: PrintArguments) -> Outcome<()> {
    let (Some(first), Some(last)) = (records.first(), records.last()) else { return Ok(()) };
    let mut child = Command::new("sh")
        .args(["-c", command])
        .env("LOGHOLD_ID", first.id.to_string())
        .stdin(Stdio::piped())
        .spawn()
        .map_err(|error| Failure::io("running `sh`", &error))?;
    if let Some(stdin) = child.stdin.take() {
        // The table format is only for people.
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
    let ended = child.wait().map_err(|error| Failure::io("waiting for the command", &error))?;
    if ended.success() {
        return Ok(());
    }
    let which = if records.len() == 1 {
        format!("record {}", first.id)
    } else {
        format!("records {} to {}", first.id, last.id)
    };
    Err(Failure::new(Exit::Error, format!("the command failed on {which}: {ended}"))
        .hint("the consumer begins there when it is run again"))
}
