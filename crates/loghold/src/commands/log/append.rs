//! `loghold log append`: appends records from stdin or files, and prints each id once the record is as durable as
//! requested. Appends are pipelined: input is read while earlier records are being synced.
//!
//! The command can be killed at any time without losing a record whose id it has printed.

use std::io::{self, IsTerminal};
use std::ops::Range;
use std::sync::mpsc::{Receiver, sync_channel};

use rtrans::{Batch, Options, Ticket, TransId, TypeNo};
use serde::Serialize;

use crate::args::OutputFormat;
use crate::args::log::AppendArguments;
use crate::commands::log::keeping::keep_small;
use crate::commands::log::meter::Meter;
use crate::commands::log::records_in::each_record;
use crate::commands::log::{Context, append_served, options_of};
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::runtime::start_thread;
use crate::process::stop::Stop;
use crate::terminal::notes::Notes;
use crate::terminal::output::Stream;

/// The maximum number of appends in flight, whose ids are not printed yet. The log itself limits their total size.
const TICKETS_MAX: usize = 1 << 16;

/// A message to the thread that prints the ids. Events arrive in input order.
enum Event {
    /// A record of this many bytes was submitted to the log.
    Appended(Ticket, usize),
    /// The final line of the input, which has no line feed and is not appended yet, and the id of the previous record.
    Rest(Vec<u8>, Option<TransId>),
    /// The input ended or failed, or a signal arrived.
    Ended(Outcome<Exit>),
}

pub(crate) fn run(context: &Context, arguments: AppendArguments) -> Outcome<Exit> {
    let options = options_of(arguments.create, &arguments.parameters)?;
    if let Some(served) = context.served()? {
        return append_served::run(context, &served, arguments);
    }
    let scheduling = context.schedule(arguments.scheduling);
    let log = context.writer(&Options { level: arguments.durability.into(), scheduling, ..options })?;
    let _retention = keep_small(&log, arguments.keep.clone(), context.notes.clone())?;
    let (sender, events) = sync_channel(TICKETS_MAX);
    let on_stop = sender.clone();
    // If the channel is full, the signal is queued behind the pending events.
    let stop = Stop::listen(move |exit| drop(on_stop.send(Event::Ended(Ok(exit)))))?;
    let writer = log.clone();
    let notes = context.notes.clone();
    let type_no = TypeNo(arguments.type_no);
    // Group commit: records that are read during an fsync are committed by the next one.
    start_thread("input", move || {
        scheduling.apply_here();
        let mut previous = None;
        let read = each_record(&arguments, &notes, |bytes, is_terminated| {
            if !is_terminated {
                return Ok(sender.send(Event::Rest(bytes.to_vec(), previous)).is_ok());
            }
            let ticket = writer.append_batch_async(&behind(previous, type_no, bytes))?;
            previous = ticket.id();
            // If the receiver is gone, the command is over.
            Ok(sender.send(Event::Appended(ticket, bytes.len())).is_ok())
        });
        drop(sender.send(Event::Ended(read.map(|()| Exit::Done))));
    })?;
    let mut printer = Printer::new(context.format, &context.notes);
    // Ctrl-C usually also kills the program that writes to stdin, in the middle of a line, and that partial line must
    // not become a record. The signal is sent before stdin closes, and the kernel delivers it to this thread rather
    // than to the reading thread. So the check is reliable only here.
    let append_unterminated = |bytes: &[u8], previous| match stop.exit_by_now() {
        Some(exit) => Ok(Err(exit)),
        None => log.append_batch_async(&behind(previous, type_no, bytes)).map(Ok).map_err(Failure::from),
    };
    let result = printer.print(&events, append_unterminated);
    let finished = printer.finish();
    // Closing the log waits for all appends in flight. The reading thread may still be blocked on stdin, but it can no
    // longer append.
    let closed = log.close().map_err(Failure::from);
    let exit = result.map_err(go_on_behind)?;
    finished.and(closed).map_err(go_on_behind)?;
    Ok(exit)
}

/// Adds a hint to a disk-full error: records may be in the log although their ids were not printed, so rerunning the
/// same command could duplicate them.
fn go_on_behind(failure: Failure) -> Failure {
    match failure.exit {
        Exit::DiskFull => failure.hint(
            "records with printed ids are kept, and maybe some after them: `loghold log ls` shows the last one",
        ),
        _ => failure,
    }
}

/// Returns a conditional append that succeeds only directly after the record `previous`. If one append fails because
/// the disk is briefly full, the appends pipelined after it then fail too, instead of leaving a gap in the input.
fn behind(previous: Option<TransId>, type_no: TypeNo, bytes: &[u8]) -> Batch<'_> {
    let batch = Batch::new().push(type_no, bytes);
    if previous.is_some() { batch.expect_last(previous) } else { batch }
}

/// Prints the ids of appended records.
pub(super) struct Printer {
    out: Stream,
    meter: Option<Meter>,
    bytes: u64,
}

#[derive(Serialize)]
struct Appended {
    id: u64,
}

impl Printer {
    pub(super) fn new(format: OutputFormat, notes: &Notes) -> Printer {
        // On a terminal, the printed ids already show the progress.
        let meter = (!io::stdout().is_terminal()).then(|| Meter::new(notes, "appended"));
        Printer { out: Stream::new(format), meter, bytes: 0 }
    }

    fn print(
        &mut self,
        events: &Receiver<Event>,
        append_unterminated: impl Fn(&[u8], Option<TransId>) -> Outcome<Result<Ticket, Exit>>,
    ) -> Outcome<Exit> {
        loop {
            let event = if let Ok(event) = events.try_recv() {
                event
            } else {
                self.flush()?;
                let message = "the thread that reads the input has ended";
                events.recv().map_err(|_| Failure::new(Exit::Error, message))?
            };
            let (ticket, bytes) = match event {
                Event::Appended(ticket, bytes) => (ticket, bytes),
                Event::Rest(rest, previous) => match append_unterminated(&rest, previous)? {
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
    pub(super) fn print_ids(&mut self, ids: Range<u64>, bytes: usize) -> Outcome<()> {
        for id in ids {
            let printed = self.out.write(|| Appended { id }, |out, _| writeln!(out, "{id}"));
            printed.map_err(|failure| self.unprinted(failure))?;
        }
        self.bytes += bytes as u64;
        if let Some(meter) = &mut self.meter {
            meter.show(self.bytes, None, || format!(", {} records", self.out.count));
        }
        Ok(())
    }

    pub(super) fn flush(&mut self) -> Outcome<()> {
        self.out.flush().map_err(|failure| self.unprinted(failure))
    }

    pub(super) fn finish(mut self) -> Outcome<()> {
        drop(self.meter.take());
        self.out.end().map_err(|failure| self.unprinted(failure))
    }

    /// Extends an output error to say that records were appended even though their ids were not printed.
    fn unprinted(&self, failure: Failure) -> Failure {
        if self.out.count == 0 {
            return failure;
        }
        let message = format!("{}; records were appended, but not all of their ids printed", failure.message);
        Failure { message, ..failure }
    }
}
