//! `loghold log append` while `loghold serve` writes the log. Records that were read while the previous
//! request was answered go into the next one.

use std::mem::take;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use clap::ValueEnum;
use clap::builder::PossibleValue;
use host::{Clock, locked};

use crate::args::log::AppendArguments;
use crate::commands::log::Context;
use crate::commands::log::append::Printer;
use crate::commands::log::records_in::each_record;
use crate::commands::log::served::ServedLog;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::runtime::start_thread;
use crate::process::stop::Stop;

/// When this many bytes wait, no more input is read.
const WAITING_BYTES_MAX: usize = 4 << 20;

/// Input that was read and not sent yet.
#[derive(Default)]
struct Inbox {
    waiting: Mutex<Waiting>,
    changed: Condvar,
}

#[derive(Default)]
struct Waiting {
    /// Records, each after its length.
    frames: Vec<u8>,
    /// The last record, if the input has ended within its line.
    rest: Vec<u8>,
    /// Set when the input has ended or a signal has arrived.
    ended: Option<Outcome<Exit>>,
}

impl Inbox {
    fn wait_while(&self, is_early: impl FnMut(&mut Waiting) -> bool) -> MutexGuard<'_, Waiting> {
        let waiting = locked(&self.waiting);
        self.changed.wait_while(waiting, is_early).unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a record, as soon as there is room for it. Returns whether more records are wanted.
    fn put(&self, bytes: &[u8], is_whole: bool) -> Outcome<bool> {
        let len =
            u32::try_from(bytes.len()).map_err(|_| Failure::usage("a record is longer than a log takes"))?;
        let mut waiting =
            self.wait_while(|waiting| waiting.ended.is_none() && waiting.frames.len() >= WAITING_BYTES_MAX);
        if waiting.ended.is_some() {
            return Ok(false);
        }
        let Waiting { frames, rest, .. } = &mut *waiting;
        let to = if is_whole { frames } else { rest };
        to.extend(len.to_le_bytes());
        to.extend(bytes);
        self.changed.notify_all();
        Ok(true)
    }

    /// Ends the input. Only the first end counts.
    fn end(&self, ended: Outcome<Exit>) {
        self.wait_while(|_| false).ended.get_or_insert(ended);
        self.changed.notify_all();
    }

    /// Returns the records that wait and whether they are whole, or how the input has ended.
    fn next(&self) -> Result<(Vec<u8>, bool), Outcome<Exit>> {
        let mut waiting = self.wait_while(|waiting| waiting.frames.is_empty() && waiting.ended.is_none());
        self.changed.notify_all();
        match &waiting.ended {
            Some(ended) if waiting.frames.is_empty() && waiting.rest.is_empty() => Err(ended.clone()),
            _ if waiting.frames.is_empty() => Ok((take(&mut waiting.rest), false)),
            _ => Ok((take(&mut waiting.frames), true)),
        }
    }
}

pub(super) fn run(context: &Context, served: &ServedLog, arguments: AppendArguments) -> Outcome<Exit> {
    if !arguments.keep.is_empty() {
        return Err(Failure::usage("--keep has no effect here, as `loghold serve` writes this log")
            .hint("give --keep to `loghold serve`"));
    }
    expect_parameters(context, &arguments)?;
    let durability = arguments.durability.to_possible_value();
    let durability = durability.as_ref().map(PossibleValue::get_name).unwrap_or_default();
    let query = format!("type={}&durability={durability}", arguments.type_no);
    let inbox = Arc::new(Inbox::default());
    let (read_to, on_stop) = (Arc::clone(&inbox), Arc::clone(&inbox));
    let stop = Stop::listen(move |exit| on_stop.end(Ok(exit)))?;
    let notes = context.notes.clone();
    start_thread("input", move || {
        let read = each_record(&arguments, &notes, |bytes, is_whole| read_to.put(bytes, is_whole));
        read_to.end(read.map(|()| Exit::Done));
    })?;
    let mut printer = Printer::new(context.format, &context.notes);
    let begun = Clock::system().wall().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
    let mut sent = 0_u64;
    let mut append = |frames: Vec<u8>| {
        sent += 1;
        let (bytes, frames) = (frames.len(), Bytes::from(frames));
        let key = format!("{}-{begun}-{sent}", std::process::id());
        let appended = served.append(&query, &key, &frames)?;
        let first = appended.first.unwrap_or_default();
        printer.print_ids(first..first + appended.records, bytes)?;
        printer.flush()
    };
    let ended = loop {
        let (frames, is_whole) = match inbox.next() {
            Ok(next) => next,
            Err(ended) => break ended,
        };
        // As when this process writes the log itself: ^C has usually cut this line off.
        let stopped = if is_whole { None } else { stop.exit_by_now() };
        if let Some(exit) = stopped {
            break Ok(exit);
        }
        if let Err(failure) = append(frames) {
            break Err(failure);
        }
    };
    let finished = printer.finish();
    ended.and_then(|exit| finished.map(|()| exit))
}

/// Fails if parameters are given that are not those of the existing log.
fn expect_parameters(context: &Context, arguments: &AppendArguments) -> Outcome<()> {
    let own = context.reader()?.parameters();
    match arguments.parameters.given() {
        Some(given) if given != own => Err(Failure::usage("the log is there, with other parameters")
            .hint("leave them out: they never change")),
        _ => Ok(()),
    }
}
