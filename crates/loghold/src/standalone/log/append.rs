//! `loghold log append`: appends records from stdin or files, and prints each id once the record is as durable as
//! requested. Appends are pipelined: input is read while earlier records are being synced.
//!
//! The command can be killed at any time without losing a record whose id it has printed.

use std::io::{self, IsTerminal};
use std::ops::Range;
use std::sync::mpsc::{Receiver, sync_channel};

use cli::args::OutputFormat;
use cli::args::log::{AppendArguments, LimitAction};
use cli::process::exit::{Cause, CommandError, CommandResult, Exit};
use cli::process::runtime::spawn_detached;
use cli::process::stop::StopFlag;
use cli::terminal::meter::ProgressMeter;
use cli::terminal::notes::Notes;
use cli::terminal::output::OutputWriter;
use rtrans::{Batch, Log, Options, Ticket, TransId, TypeNo};
use serde::Serialize;

use crate::standalone::log::records_in::for_each_record;
use crate::standalone::log::retention::start_retention;
use crate::standalone::log::size_limit::SizeLimit;
use crate::standalone::log::{LogContext, append_remote, open_options};

/// The maximum number of appends in flight, whose ids are not printed yet. The log itself limits their total size.
const IN_FLIGHT_MAX: usize = 1 << 16;

/// A message to the thread that prints the ids. Events arrive in input order.
enum Event {
    /// A record of this many bytes was submitted to the log.
    Appended(Ticket, usize),
    /// The final line of the input, which has no line feed and is not appended yet, and the id of the previous record.
    UnterminatedLine(Vec<u8>, Option<TransId>),
    /// The input ended or failed, or a signal arrived.
    Ended(CommandResult<Exit>),
}

pub(crate) fn run(context: &LogContext, arguments: AppendArguments) -> CommandResult<Exit> {
    let options = open_options(arguments.create, &arguments.parameters)?;
    if let Some(served) = context.find_server()? {
        return append_remote::run(context, &served, arguments);
    }

    let scheduling = options.scheduling;
    scheduling.apply_here();
    let log = context.writer(&Options { level: arguments.durability.into(), ..options })?;
    let _retention = start_retention(&log, arguments.keep.clone(), context.notes.clone())?;
    let size_limit = SizeLimit::set(&log, &arguments, &context.notes)?;

    let (sender, events) = sync_channel(IN_FLIGHT_MAX);
    let on_stop = sender.clone();
    // A stop signal reaches the thread that prints the ids through the same bounded channel as the appends, so the ids
    // of earlier appends are printed first.
    let waiting_log = (arguments.at_limit == LimitAction::Wait).then(|| log.clone());
    let stop = StopFlag::listen(move |exit| {
        drop(on_stop.send(Event::Ended(Ok(exit))));
        // That thread may itself be waiting for space, which only closing the log ends. It reports the result.
        drop(waiting_log.map(Log::close));
    })?;

    let writer = log.clone();
    let notes = context.notes.clone();
    let type_no = TypeNo(arguments.type_no);
    // Group commit: records that are read during an fsync are committed by the next one.
    spawn_detached("input", move || {
        scheduling.apply_here();
        let mut previous = None;
        let read = for_each_record(&arguments, &notes, |bytes, is_terminated| {
            if !is_terminated {
                return Ok(sender.send(Event::UnterminatedLine(bytes.to_vec(), previous)).is_ok());
            }
            let ticket = writer.append_batch_async(&batch_after(previous, type_no, bytes))?;
            previous = ticket.id();
            // A failed send means that the thread that prints the ids has stopped, so stop reading the input.
            Ok(sender.send(Event::Appended(ticket, bytes.len())).is_ok())
        });
        drop(sender.send(Event::Ended(read.map(|()| Exit::Done))));
    })?;

    let mut printer = IdPrinter::new(context.format, &context.notes);
    // Append a last line without a line feed only if no stop signal has arrived: Ctrl-C usually also kills the program
    // that writes to stdin, in the middle of a line. The signal is sent before stdin closes, but the kernel delivers it
    // to the main thread, so the thread that reads stdin could not check for it reliably.
    let append_unterminated = |bytes: &[u8], previous| match stop.poll_exit() {
        Some(exit) => Ok(Err(exit)),
        None => match log.append_batch_async(&batch_after(previous, type_no, bytes)) {
            Ok(ticket) => Ok(Ok(ticket)),
            Err(error) => stop.poll_exit().map(Err).ok_or_else(|| error.into()),
        },
    };
    let result = printer.print_events(&events, append_unterminated);

    let finished = printer.finish();
    // Closing the log waits for all appends in flight. The reading thread may still be blocked on stdin, but it can no
    // longer append.
    let closed = log.close().map_err(CommandError::from);
    drop(size_limit);
    let exit = result.map_err(with_resume_hint)?;
    finished.and(closed).map_err(with_resume_hint)?;
    Ok(exit)
}

/// Adds a hint to a disk-full error: records may be in the log although their ids were not printed, so rerunning the
/// same command could duplicate them.
fn with_resume_hint(failure: CommandError) -> CommandError {
    match failure.exit {
        Exit::DiskFull if failure.cause != Cause::SizeLimit => failure.hint(
            "records whose ids were printed are stored, and some later ones may be: `loghold log ls` shows \
             the last record",
        ),
        _ => failure,
    }
}

/// Returns a conditional append that succeeds only directly after the record `previous`. If one append fails because
/// the disk is briefly full, the appends pipelined after it then fail too, instead of leaving a gap in the input.
fn batch_after(previous: Option<TransId>, type_no: TypeNo, bytes: &[u8]) -> Batch<'_> {
    let batch = Batch::new().push(type_no, bytes);
    if previous.is_some() { batch.expect_last(previous) } else { batch }
}

/// Prints the ids of appended records.
pub(super) struct IdPrinter {
    out: OutputWriter,
    meter: Option<ProgressMeter>,
    bytes: u64,
}

#[derive(Serialize)]
struct Appended {
    id: u64,
}

impl IdPrinter {
    pub(super) fn new(format: OutputFormat, notes: &Notes) -> IdPrinter {
        // Show no separate progress on a terminal, where the printed record ids already show it.
        let meter = (!io::stdout().is_terminal()).then(|| ProgressMeter::new(notes, "appended"));
        IdPrinter { out: OutputWriter::new(format), meter, bytes: 0 }
    }

    fn print_events(
        &mut self,
        events: &Receiver<Event>,
        append_unterminated: impl Fn(&[u8], Option<TransId>) -> CommandResult<Result<Ticket, Exit>>,
    ) -> CommandResult<Exit> {
        loop {
            let event = if let Ok(event) = events.try_recv() {
                event
            } else {
                self.flush()?;
                let message = "the thread that reads the input has exited";
                events.recv().map_err(|_| CommandError::new(Exit::Error, message))?
            };
            let (ticket, bytes) = match event {
                Event::Appended(ticket, bytes) => (ticket, bytes),
                Event::UnterminatedLine(rest, previous) => match append_unterminated(&rest, previous)? {
                    Ok(ticket) => (ticket, rest.len()),
                    Err(exit) => return Ok(exit),
                },
                Event::Ended(result) => return result,
            };
            if !ticket.is_done() {
                self.flush()?;
            }
            let ids = ticket.wait()?.first.map_or(0..0, |id| id.get()..id.get() + 1);
            self.print_ids(ids, bytes)?;
        }
    }

    /// Prints the ids of consecutive records.
    pub(super) fn print_ids(&mut self, ids: Range<u64>, bytes: usize) -> CommandResult<()> {
        for id in ids {
            let printed = self.out.write(|| Appended { id }, |out, _| writeln!(out, "{id}"));
            printed.map_err(|failure| self.with_append_notice(failure))?;
        }
        self.bytes += bytes as u64;
        if let Some(meter) = &mut self.meter {
            meter.show(self.bytes, None, || format!(", {} records", self.out.count));
        }
        Ok(())
    }

    pub(super) fn flush(&mut self) -> CommandResult<()> {
        self.out.flush().map_err(|failure| self.with_append_notice(failure))
    }

    pub(super) fn finish(mut self) -> CommandResult<()> {
        drop(self.meter.take());
        self.out.finish().map_err(|failure| self.with_append_notice(failure))
    }

    /// Extends an output error to say that records were appended even though their ids were not printed.
    fn with_append_notice(&self, failure: CommandError) -> CommandError {
        if self.out.count == 0 {
            return failure;
        }
        let message =
            format!("{}; records were appended, but not all of their ids were printed", failure.message);
        CommandError { message, ..failure }
    }
}
