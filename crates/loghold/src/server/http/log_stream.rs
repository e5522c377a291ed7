//! Streams the records of a log to an HTTP client, as NDJSON or as server-sent events.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use budget::{Room, Share};
use bytes::Bytes;
use chunk_store::is_given_up;
use rtrans::{Error, Follow, Reader, Record, TransId};
use serde::Serialize;
use streams::Stream;
use tokio::sync::{mpsc, watch};

use crate::reports::record::{RecordReport, report};
use crate::server::held::holding;
use crate::server::http::reply::Problem;

/// Output is flushed when it reaches this size, or when no further record is available yet.
const RUN_BYTES: usize = 64 << 10;

/// Backpressure: how many flushed batches may queue for one client before the reading thread blocks.
pub(super) const RUNS_BEHIND_MAX: usize = 4;

/// How often an idle follower checks whether its client is still connected.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// A keep-alive is sent after this many consecutive polls without a record.
const LOOKS_IN_SILENCE: u32 = 15;

/// Which records to send, and in which format.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Wanted {
    pub(super) types: Vec<u32>,
    pub(super) records_max: u64,
    /// Whether to tail the log, and send new records as they arrive.
    pub(super) follows: bool,
    /// Whether to send server-sent events instead of NDJSON.
    pub(super) as_events: bool,
}

/// Sends records to one client.
#[derive(Debug)]
pub(super) struct RecordStream {
    stream: Stream,
    reading: Wanted,
    follow: Follow,
    /// The log, if it belongs to a named stream. Reads then skip corrupt records whose loss an operator has accepted.
    named: Option<Reader>,
    /// How many records may still be sent.
    left: u64,
    out: Outlet,
}

/// A buffered writer into the response body. Writes fail once the client has disconnected.
#[derive(Debug)]
struct Outlet {
    /// Buffered output that has not been flushed yet.
    run: Vec<u8>,
    to: mpsc::Sender<Bytes>,
    room: Room,
    /// The reservation for the most recently read records. Each batch built from them keeps it alive until the batch is
    /// sent.
    share: Option<Arc<Share>>,
}

/// The JSON form of a record.
#[derive(Debug, Serialize)]
struct Sent<'a> {
    #[serde(flatten)]
    record: RecordReport<'a>,
    /// The record id with its timeline. Stays unique even if the id is reused after a rollback.
    at: String,
}

impl RecordStream {
    pub(super) fn new(
        stream: Stream,
        follow: Follow,
        named_log: Option<Reader>,
        options: Wanted,
        sender: mpsc::Sender<Bytes>,
        pool: Room,
    ) -> RecordStream {
        RecordStream {
            left: options.records_max,
            stream,
            reading: options,
            follow,
            named: named_log,
            out: Outlet { run: Vec::new(), to: sender, room: pool, share: None },
        }
    }

    /// Sends records until the limit or the end of the log is reached, the client disconnects, or the server shuts
    /// down. If the client's start position was rolled back, `rollback` is reported first. Blocks the thread. Returns
    /// false if the response is incomplete.
    pub(super) fn send(mut self, rollback: Option<&Error>, running: &watch::Receiver<()>) -> bool {
        if let Some(rollback) = rollback
            && !self.tell(rollback)
        {
            return false;
        }
        let mut idle_polls = 0;
        while self.left > 0 {
            let first = self.follow.position();
            let next = match self.next(Duration::ZERO) {
                Ok(None) => {
                    let is_connected = self.out.flush().is_ok() && running.has_changed().is_ok();
                    self.out.share = None;
                    if !self.reading.follows || !is_connected {
                        return !self.reading.follows;
                    }
                    self.next(LOOK_EVERY)
                }
                next => next,
            };
            idle_polls = if matches!(next, Ok(None)) { idle_polls + 1 } else { 0 };
            let should_continue = match next {
                Ok(None) if idle_polls % LOOKS_IN_SILENCE == LOOKS_IN_SILENCE - 1 => self.ping(),
                Ok(None) => true,
                Ok(Some(record)) => self.add(&record),
                Err(Error::Corrupt(_)) if self.has_passed_given_up(first) => true,
                Err(error) => self.tell(&error) && self.can_continue(&error),
            };
            if !should_continue {
                return false;
            }
        }
        self.out.flush().is_ok()
    }

    fn next(&mut self, timeout: Duration) -> Result<Option<Record>, Error> {
        self.follow.next_announced(timeout, &mut |bytes| self.out.reserve(bytes))
    }

    /// Returns whether the corrupt records just skipped, from `first` on, are a loss that an operator has accepted.
    fn has_passed_given_up(&self, first: Option<TransId>) -> bool {
        let Some(log) = &self.named else { return false };
        let Some(first) = first else { return false };
        let Some(last) = self.follow.position().and_then(TransId::previous) else { return false };
        first <= last && is_given_up(log, first..=last)
    }

    /// Returns whether reading can continue after this error. In that case the error is reported only once.
    fn can_continue(&self, error: &Error) -> bool {
        let is_skippable =
            matches!(error, Error::RolledBack { .. } | Error::Trimmed { .. } | Error::Corrupt(_));
        is_skippable && self.follow.position().is_some()
    }

    /// Writes a record, unless it is erased or filtered out by type. Returns false if the response must end.
    fn add(&mut self, record: &Record) -> bool {
        if !self.reading.types.is_empty() && !self.reading.types.contains(&record.type_no.0) {
            return true;
        }
        // Checked for every record, because an erasure may begin while this response is open.
        match self.stream.erased_records() {
            Ok(erased) if erased.contains(record.id) => return true,
            Ok(_) => {}
            Err(error) => {
                self.send_problem(&error.into());
                return false;
            }
        }
        self.left -= 1;
        let json = Sent { record: report(record), at: self.follow.place(record.id).to_string() };
        let sse_fields = self.reading.as_events.then(|| format!("id: {}\nevent: record\n", json.at));
        self.out.put(sse_fields.as_deref(), &json).is_ok()
    }

    /// Sends an in-band error in place of the affected records. Returns whether the client is still connected.
    fn tell(&mut self, error: &Error) -> bool {
        self.send_problem(&error.clone().into())
    }

    fn send_problem(&mut self, problem: &Problem) -> bool {
        let written = if self.reading.as_events {
            self.out.put(Some("event: problem\n"), problem)
        } else {
            self.out.put(None, &serde_json::json!({ "problem": problem }))
        };
        written.is_ok() && self.out.flush().is_ok()
    }

    fn ping(&mut self) -> bool {
        let blank: &[u8] = if self.reading.as_events { b":\n\n" } else { b"\n" };
        self.out.write_all(blank).is_ok() && self.out.flush().is_ok()
    }
}

impl Outlet {
    /// Blocks until there is memory to read `bytes` of the log and to copy a record out of them (backpressure).
    /// Releases the previous reservation first, to avoid a deadlock.
    fn reserve(&mut self, bytes: usize) {
        // A flush error is ignored here, because the next write also detects a disconnected client.
        drop(self.flush());
        self.share = None;
        self.share = Some(Arc::new(self.room.wait_for(2 * bytes + RUN_BYTES)));
    }

    /// Writes an NDJSON line or, with `sse_fields`, a server-sent event that has those fields before its `data`.
    fn put(&mut self, sse_fields: Option<&str>, value: &impl Serialize) -> io::Result<()> {
        if let Some(fields) = sse_fields {
            write!(self, "{fields}data: ")?;
        }
        serde_json::to_writer(&mut *self, value)?;
        self.write_all(if sse_fields.is_some() { b"\n\n" } else { b"\n" })
    }
}

/// A large record is flushed in batches while it is serialized, because JSON escaping can make it six times as large.
impl Write for Outlet {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let (taken, _) = bytes.split_at(bytes.len().min(RUN_BYTES - self.run.len()));
        self.run.extend_from_slice(taken);
        if self.run.len() == RUN_BYTES {
            self.flush()?;
        }
        Ok(taken.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        let batch = std::mem::take(&mut self.run);
        let is_connected = if batch.is_empty() {
            !self.to.is_closed()
        } else {
            self.to.blocking_send(holding(batch.into(), self.share.clone())).is_ok()
        };
        if is_connected { Ok(()) } else { Err(io::ErrorKind::BrokenPipe.into()) }
    }
}
