//! Streams the records of a log to an HTTP client, as NDJSON or as server-sent events.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use api::reports::record::{RecordReport, report};
use budget::{MemoryPool, Reservation};
use bytes::Bytes;
use rtrans::{Error, Record, TransId};
use serde::Serialize;
use streams::{RecordReader, Stream};
use tokio::sync::{mpsc, watch};

use crate::http::response::Problem;
use crate::limits::reserved_bytes::with_reservation;

/// Output is flushed when it reaches this size, or when no further record is available yet.
const BATCH_BYTES: usize = 64 << 10;

/// Backpressure: how many buffers of response bytes may queue for one client before the thread that reads the log
/// blocks.
pub(crate) const QUEUED_BATCHES_MAX: usize = 4;

/// How often a response that tails an idle log checks whether its client is still connected.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A response that tails the log sends a keep-alive after this many consecutive waits of `POLL_INTERVAL` without a
/// record.
const POLLS_PER_KEEP_ALIVE: u32 = 15;

/// Which records to send, and in which format.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReadOptions {
    pub(crate) types: Vec<u32>,
    pub(crate) records_max: u64,
    /// Whether to tail the log, and send new records as they arrive.
    pub(crate) follows: bool,
    /// Whether to send server-sent events instead of NDJSON.
    pub(crate) is_sse: bool,
}

/// Sends records to one client.
#[derive(Debug)]
pub(crate) struct RecordStream {
    stream: Stream,
    options: ReadOptions,
    follow: RecordReader,
    /// How many records may still be sent.
    remaining: u64,
    out: BodyWriter,
}

/// A buffered writer into the response body. Writes fail once the client has disconnected.
#[derive(Debug)]
struct BodyWriter {
    /// Buffered output that has not been flushed yet.
    buffer: Vec<u8>,
    sender: mpsc::Sender<Bytes>,
    pool: MemoryPool,
    /// The memory reservation for the most recently read records. Each output batch built from them keeps it alive
    /// until the batch is sent.
    reservation: Option<Arc<Reservation>>,
}

/// The JSON form of a record.
#[derive(Debug, Serialize)]
struct RecordJson<'a> {
    #[serde(flatten)]
    record: RecordReport<'a>,
    /// The record id with its timeline. Stays unique even if the id is reused after a rollback.
    at: String,
}

impl RecordStream {
    pub(crate) fn new(
        stream: Stream,
        follow: RecordReader,
        options: ReadOptions,
        sender: mpsc::Sender<Bytes>,
        pool: MemoryPool,
    ) -> RecordStream {
        RecordStream {
            remaining: options.records_max,
            stream,
            options,
            follow,
            out: BodyWriter { buffer: Vec::new(), sender, pool, reservation: None },
        }
    }

    /// Sends records until the limit or the end of the log is reached, the client disconnects, or the server shuts
    /// down. If the client's start position was rolled back, `rollback` is reported first. Blocks the thread. Returns
    /// false if the response is incomplete.
    pub(crate) fn send(mut self, rollback: Option<&Error>, running: &watch::Receiver<()>) -> bool {
        if let Some(rollback) = rollback
            && !self.send_error(rollback)
        {
            return false;
        }

        let mut idle_polls = 0;
        while self.remaining > 0 {
            let first = self.follow.position_in_log();
            let next = match self.next(Duration::ZERO) {
                Ok(None) => {
                    let is_connected = self.out.flush().is_ok() && running.has_changed().is_ok();
                    self.out.reservation = None;
                    if !self.options.follows || !is_connected {
                        return !self.options.follows;
                    }
                    self.next(POLL_INTERVAL)
                }
                next => next,
            };

            idle_polls = if matches!(next, Ok(None)) { idle_polls + 1 } else { 0 };
            let should_continue = match next {
                Ok(None) if idle_polls % POLLS_PER_KEEP_ALIVE == POLLS_PER_KEEP_ALIVE - 1 => {
                    self.send_keep_alive()
                }
                Ok(None) => true,
                Ok(Some(record)) => self.write_record(&record),
                Err(streams::Error::Log(Error::Corrupt(_))) if self.skipped_accepted_loss(first) => true,
                Err(streams::Error::Log(error)) => self.send_error(&error) && self.can_continue(&error),
                Err(error) => {
                    self.send_problem(&error.into());
                    false
                }
            };
            if !should_continue {
                return false;
            }
        }

        self.out.flush().is_ok()
    }

    fn next(&mut self, timeout: Duration) -> Result<Option<Record>, streams::Error> {
        self.follow.next_announced(timeout, &mut |bytes| self.out.reserve(bytes))
    }

    /// Returns whether the corrupt records just skipped, from `first` on, are a loss that an operator has accepted.
    fn skipped_accepted_loss(&self, first: Option<TransId>) -> bool {
        let Some(first) = first else { return false };
        let Some(last) = self.follow.position_in_log().and_then(TransId::previous) else { return false };
        self.stream.unreadable_records().is_ok_and(|unreadable| unreadable.covers(first..=last))
    }

    /// Returns whether the reader has skipped the records that `error` concerns (rolled back, trimmed or corrupt) and
    /// can continue. It then does not return that error again.
    fn can_continue(&self, error: &Error) -> bool {
        let is_skippable =
            matches!(error, Error::RolledBack { .. } | Error::Trimmed { .. } | Error::Corrupt(_));
        is_skippable && self.follow.position_in_log().is_some()
    }

    /// Writes a record, unless it is hidden from readers, or filtered out by type. Returns false if the response must end.
    fn write_record(&mut self, record: &Record) -> bool {
        if !self.options.types.is_empty() && !self.options.types.contains(&record.type_no.0) {
            return true;
        }
        // Look up the erased records anew for every record, because an erasure may begin while this response is open.
        match self.stream.unreadable_records() {
            Ok(unreadable) if unreadable.hides(record.id, record.type_no) => return true,
            Ok(_) => {}
            Err(error) => {
                self.send_problem(&error.into());
                return false;
            }
        }
        self.remaining -= 1;
        let json = RecordJson { record: report(record), at: self.follow.place(record.id).to_string() };
        let sse_fields = self.options.is_sse.then(|| format!("id: {}\nevent: record\n", json.at));
        self.out.write_json(sse_fields.as_deref(), &json).is_ok()
    }

    /// Writes an error into the response body, in place of the records that could not be read. Returns whether the
    /// client is still connected.
    fn send_error(&mut self, error: &Error) -> bool {
        self.send_problem(&error.clone().into())
    }

    fn send_problem(&mut self, problem: &Problem) -> bool {
        let written = if self.options.is_sse {
            self.out.write_json(Some("event: problem\n"), problem)
        } else {
            self.out.write_json(None, &serde_json::json!({ "problem": problem }))
        };
        written.is_ok() && self.out.flush().is_ok()
    }

    fn send_keep_alive(&mut self) -> bool {
        let blank: &[u8] = if self.options.is_sse { b":\n\n" } else { b"\n" };
        self.out.write_all(blank).is_ok() && self.out.flush().is_ok()
    }
}

impl BodyWriter {
    /// Blocks until there is memory to read `bytes` of the log and to copy a record out of them (backpressure).
    /// Releases the previous reservation first, to avoid a deadlock.
    fn reserve(&mut self, bytes: usize) {
        // A flush error is ignored here, because the next write also detects a disconnected client.
        drop(self.flush());
        self.reservation = None;
        self.reservation = Some(Arc::new(self.pool.reserve_blocking(2 * bytes + BATCH_BYTES)));
    }

    /// Writes an NDJSON line or, with `sse_fields`, a server-sent event that has those fields before its `data`.
    fn write_json(&mut self, sse_fields: Option<&str>, value: &impl Serialize) -> io::Result<()> {
        if let Some(fields) = sse_fields {
            write!(self, "{fields}data: ")?;
        }
        serde_json::to_writer(&mut *self, value)?;
        self.write_all(if sse_fields.is_some() { b"\n\n" } else { b"\n" })
    }
}

/// A large record is flushed in batches while it is serialized, because JSON escaping can make it six times as large.
impl Write for BodyWriter {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let (taken, _) = bytes.split_at(bytes.len().min(BATCH_BYTES - self.buffer.len()));
        self.buffer.extend_from_slice(taken);
        if self.buffer.len() == BATCH_BYTES {
            self.flush()?;
        }
        Ok(taken.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        let batch = std::mem::take(&mut self.buffer);
        let is_connected = if batch.is_empty() {
            !self.sender.is_closed()
        } else {
            self.sender.blocking_send(with_reservation(batch.into(), self.reservation.clone())).is_ok()
        };
        if is_connected { Ok(()) } else { Err(io::ErrorKind::BrokenPipe.into()) }
    }
}
