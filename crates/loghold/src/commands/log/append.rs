//! `loghold log append`: appends records from stdin or files, and prints each id once the record is as
//! durable as requested. It continues to read while earlier records are being synced.
//!
//! It may be killed at any moment. Every printed id is kept.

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

/// How many appended records may wait for their ids to be printed. The log itself limits their bytes.
const TICKETS_MAX: usize = 1 << 16;

/// What the printing thread receives, in order.
enum Event {
    /// A record of this many bytes was handed to the log.
    Appended(Ticket, usize),
    /// The bytes after the last line feed, which are not appended yet, and the id of the record before them.
    Rest(Vec<u8>, Option<TransId>),
    /// The input has ended or could not be read, or a signal came.
    Ended(Outcome<Exit>),
}

pub(crate) fn run(context: &Context, arguments: AppendArguments) -> Outcome<Exit> {
    let options = options_of(arguments.create, &arguments.parameters)?;
    if let Some(served) = context.served()? {
        return append_served::run(context, &served, arguments);
    }
    let scheduling = context.schedule(arguments.scheduling);
    let log = context.writer(&Options { level: arguments.durability.into(), scheduling, ..options })?;
    let _keeps_small = keep_small(&log, arguments.keep.clone(), context.notes.clone())?;
    let (sender, events) = sync_channel(TICKETS_MAX);
    let on_stop = sender.clone();
    // If the channel is full, the signal waits behind the events in it.
    let stop = Stop::listen(move |exit| drop(on_stop.send(Event::Ended(Ok(exit)))))?;
    let (to, notes, type_no) = (log.clone(), context.notes.clone(), TypeNo(arguments.type_no));
    // Records that arrive during a sync go into the next one.
    start_thread("input", move || {
        scheduling.apply_here();
        let mut before = None;
        let read = each_record(&arguments, &notes, |bytes, is_whole| {
            if !is_whole {
                return Ok(sender.send(Event::Rest(bytes.to_vec(), before)).is_ok());
            }
            let ticket = to.append_batch_async(&behind(before, type_no, bytes))?;
            before = ticket.id();
            // If the receiver is gone, the command is over.
            Ok(sender.send(Event::Appended(ticket, bytes.len())).is_ok())
        });
        drop(sender.send(Event::Ended(read.map(|()| Exit::Done))));
    })?;
    let mut printer = Printer::new(context.format, &context.notes);
    // ^C usually also ends the program that writes to stdin, in the middle of a line. Such a partial line is
    // not a record. The signal was sent before stdin was closed, so it is known here: the system interrupts
    // this thread, and not the one that reads.
    let take_rest = |bytes: &[u8], before| match stop.exit_by_now() {
        Some(exit) => Ok(Err(exit)),
        None => log.append_batch_async(&behind(before, type_no, bytes)).map(Ok).map_err(Failure::from),
    };
    let ended = printer.print(&events, take_rest);
    let finished = printer.finish();
    // Closing the log also waits for the appends that nobody waited for. The reading thread may still wait
    // for stdin, but can append nothing more.
    let closed = log.close().map_err(Failure::from);
    ended.and_then(|exit| finished.and(closed).map(|()| exit)).map_err(go_on_behind)
}

/// Adds a hint. Some records may be in the log although their ids were not printed, so it would be wrong to
/// run the same command again.
fn go_on_behind(failure: Failure) -> Failure {
    match failure.exit {
        Exit::DiskFull => failure.hint(
            "records with printed ids are kept, and maybe some after them: `loghold log ls` shows the last one",
        ),
        _ => failure,
    }
}

/// Returns a batch that is appended only directly after the previous record. If the disk is full for a
/// moment, later records must not take the place of one that found no room.
fn behind(before: Option<TransId>, type_no: TypeNo, bytes: &[u8]) -> Batch<'_> {
    let batch = Batch::new().push(type_no, bytes);
    if before.is_some() { batch.expect_last(before) } else { batch }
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
        // On a terminal the ids themselves are the progress.
        let meter = (!io::stdout().is_terminal()).then(|| Meter::new(notes, "appended"));
        Printer { out: Stream::new(format), meter, bytes: 0 }
    }

    fn print(
        &mut self,
        events: &Receiver<Event>,
        take_rest: impl Fn(&[u8], Option<TransId>) -> Outcome<Result<Ticket, Exit>>,
    ) -> Outcome<Exit> {
        loop {
            let event = events.try_recv().or_else(|_| {
                self.flush()?;
                let gone = "the thread that reads the input has ended";
                events.recv().map_err(|_| Failure::new(Exit::Error, gone))
            });
            let (ticket, bytes) = match event? {
                Event::Appended(ticket, bytes) => (ticket, bytes),
                Event::Rest(rest, before) => match take_rest(&rest, before)? {
                    Ok(ticket) => (ticket, rest.len()),
                    Err(exit) => return Ok(exit),
                },
                Event::Ended(ended) => return ended,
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

    /// Adds to the reason why ids could not be printed that their records are in the log all the same.
    fn unprinted(&self, failure: Failure) -> Failure {
        if self.out.count == 0 {
            return failure;
        }
        let message = format!("{}; records were appended, but not all of their ids printed", failure.message);
        Failure { message, ..failure }
    }
}
