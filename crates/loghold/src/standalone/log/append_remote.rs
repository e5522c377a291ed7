//! `loghold log append` for a log that a running server has open for writing. Records are sent to the server, and those
//! that are read while a request is in flight are batched into the next request.

use std::mem::take;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use clap::ValueEnum;
use clap::builder::PossibleValue;
use cli::args::log::AppendArguments;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::runtime::spawn_detached;
use cli::process::stop::StopFlag;
use host::{Clock, locked};

use crate::standalone::log::LogContext;
use crate::standalone::log::append::IdPrinter;
use crate::standalone::log::client::LogClient;
use crate::standalone::log::records_in::for_each_record;

/// Backpressure limit: reading pauses while this many bytes are buffered.
const BUFFER_BYTES_MAX: usize = 4 << 20;

/// The buffer between the thread that reads the input and the thread that sends it.
#[derive(Default)]
struct InputBuffer {
    state: Mutex<BufferState>,
    changed: Condvar,
}

#[derive(Default)]
struct BufferState {
    /// The records that were read from the input and not sent yet, each with a length prefix.
    frames: Vec<u8>,
    /// The last record, length-prefixed, if the input ended without a line feed.
    unterminated_line: Vec<u8>,
    /// Set when the input has ended or a signal has arrived.
    result: Option<CommandResult<Exit>>,
}

/// The next item that the sending thread takes from the buffer.
enum NextInput {
    /// Complete length-prefixed records.
    Records(Vec<u8>),
    /// A final line without a line feed, as one length-prefixed record.
    UnterminatedLine(Vec<u8>),
    /// The input has ended with this result, and no records are left to send.
    End(CommandResult<Exit>),
}

impl InputBuffer {
    fn wait_while(&self, condition: impl FnMut(&mut BufferState) -> bool) -> MutexGuard<'_, BufferState> {
        let state = locked(&self.state);
        self.changed.wait_while(state, condition).unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a record, blocking while the buffer is full. Returns `false` if the input has been closed.
    fn push(&self, bytes: &[u8], is_terminated: bool) -> CommandResult<bool> {
        let len = u32::try_from(bytes.len())
            .map_err(|_| CommandError::usage("a record exceeds the maximum record size"))?;
        let mut state =
            self.wait_while(|state| state.result.is_none() && state.frames.len() >= BUFFER_BYTES_MAX);
        if state.result.is_some() {
            return Ok(false);
        }
        let BufferState { frames, unterminated_line: rest, .. } = &mut *state;
        let buffer = if is_terminated { frames } else { rest };
        buffer.extend(len.to_le_bytes());
        buffer.extend(bytes);
        self.changed.notify_all();
        Ok(true)
    }

    /// Closes the input. If it is closed more than once, the first result wins.
    fn close(&self, result: CommandResult<Exit>) {
        self.wait_while(|_| false).result.get_or_insert(result);
        self.changed.notify_all();
    }

    /// Blocks until there are buffered records or the input has ended.
    fn next(&self) -> NextInput {
        let mut state = self.wait_while(|state| state.frames.is_empty() && state.result.is_none());
        self.changed.notify_all();
        match &state.result {
            Some(result) if state.frames.is_empty() && state.unterminated_line.is_empty() => {
                NextInput::End(result.clone())
            }
            _ if state.frames.is_empty() => NextInput::UnterminatedLine(take(&mut state.unterminated_line)),
            _ => NextInput::Records(take(&mut state.frames)),
        }
    }
}

pub(super) fn run(
    context: &LogContext,
    served: &LogClient,
    arguments: AppendArguments,
) -> CommandResult<Exit> {
    if !arguments.keep.is_empty() {
        return Err(CommandError::usage(
            "--keep has no effect here, because `loghold serve` writes this log",
        )
        .hint("give --keep to `loghold serve`"));
    }
    if arguments.size_max.is_some() {
        return Err(CommandError::usage(
            "--size-max has no effect here, because `loghold serve` writes this log",
        )
        .hint("give --keep to `loghold serve`, or stop that server"));
    }
    ensure_same_parameters(context, &arguments)?;

    let durability = arguments.durability.to_possible_value();
    let durability = durability.as_ref().map_or_default(PossibleValue::get_name);
    let query = format!("type={}&durability={durability}", arguments.type_no);

    let buffer = Arc::new(InputBuffer::default());
    let reader_buffer = Arc::clone(&buffer);
    let on_stop = Arc::clone(&buffer);
    let stop = StopFlag::listen(move |exit| on_stop.close(Ok(exit)))?;
    let notes = context.notes.clone();
    spawn_detached("input", move || {
        let read = for_each_record(&arguments, &notes, |bytes, is_terminated| {
            reader_buffer.push(bytes, is_terminated)
        });
        reader_buffer.close(read.map(|()| Exit::Done));
    })?;

    let mut printer = IdPrinter::new(context.format, &context.notes);
    let started_at = host::unix_time(Clock::system().wall()).as_nanos();
    let mut requests = 0_u64;
    let mut append = |frames: Vec<u8>| {
        requests += 1;
        let bytes = frames.len();
        let frames = Bytes::from(frames);
        let key = format!("{}-{started_at}-{requests}", std::process::id());
        let appended = served.append(&query, &key, &frames)?;
        let first = appended.first.unwrap_or_default();
        printer.print_ids(first..first + appended.records, bytes)?;
        printer.flush()
    };

    let result = loop {
        let frames = match buffer.next() {
            NextInput::Records(frames) => frames,
            // After Ctrl-C, an unterminated last line is probably truncated, so it is discarded.
            NextInput::UnterminatedLine(frame) => match stop.poll_exit() {
                Some(exit) => break Ok(exit),
                None => frame,
            },
            NextInput::End(result) => break result,
        };
        if let Err(failure) = append(frames) {
            break Err(failure);
        }
    };

    let finished = printer.finish();
    let exit = result?;
    finished?;
    Ok(exit)
}

/// Fails if the command line gives log parameters that differ from those of the existing log.
fn ensure_same_parameters(context: &LogContext, arguments: &AppendArguments) -> CommandResult<()> {
    let existing = context.reader()?.parameters();
    match arguments.parameters.explicit() {
        Some(given) if given != existing => {
            Err(CommandError::usage("the log already exists with different parameters")
                .hint("omit the parameters: they cannot be changed after a log is created"))
        }
        _ => Ok(()),
    }
}
