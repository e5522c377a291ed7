//! Reads the log for a program, and sends it the records as lines of JSON or as server-sent events.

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

/// Records are sent together when they reach this size, or when no further record is available yet.
const RUN_BYTES: usize = 64 << 10;

/// How many sends may wait for one reader.
pub(super) const RUNS_BEHIND_MAX: usize = 4;

/// How often the server checks whether a waiting reader is still connected.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// After this many checks without a record, a blank line is sent.
const LOOKS_IN_SILENCE: u32 = 15;

/// Which records are wanted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Wanted {
    pub(super) types: Vec<u32>,
    pub(super) records_max: u64,
    /// Continues with new records as they arrive.
    pub(super) follows: bool,
    /// Sends server-sent events rather than lines.
    pub(super) as_events: bool,
}

/// Sends records to one reader.
#[derive(Debug)]
pub(super) struct RecordStream {
    stream: Stream,
    reading: Wanted,
    follow: Follow,
    /// The log of a named stream. Its readers pass over the damaged records that a person has given up.
    named: Option<Reader>,
    /// How many records may still be sent.
    left: u64,
    out: Outlet,
}

/// The way to a reader. A write fails once that has gone away.
#[derive(Debug)]
struct Outlet {
    /// What was collected, and not sent yet.
    run: Vec<u8>,
    to: mpsc::Sender<Bytes>,
    room: Room,
    /// The memory for the records that were read last. The runs that are made of them keep it until they are sent.
    share: Option<Arc<Share>>,
}

/// A record as it is sent.
#[derive(Debug, Serialize)]
struct Sent<'a> {
    #[serde(flatten)]
    record: RecordReport<'a>,
    /// The record's place. It stays unique even if the id is given again after a rollback.
    at: String,
}

impl RecordStream {
    pub(super) fn new(
        stream: Stream,
        follow: Follow,
        named: Option<Reader>,
        reading: Wanted,
        (to, room): (mpsc::Sender<Bytes>, Room),
    ) -> RecordStream {
        RecordStream {
            left: reading.records_max,
            stream,
            reading,
            follow,
            named,
            out: Outlet { run: Vec::new(), to, room, share: None },
        }
    }

    /// Sends records until there are no more, the reader disconnects, or the server ends. A rollback of the record
    /// that the reader has named comes first. Blocks the thread. Returns false if it could not send all that was asked for.
    pub(super) fn send(mut self, rollback: Option<&Error>, running: &watch::Receiver<()>) -> bool {
        if rollback.is_some_and(|rollback| !self.tell(rollback)) {
            return false;
        }
        let mut looks = 0;
        while self.left > 0 {
            let first = self.follow.position();
            let next = match self.next(Duration::ZERO) {
                Ok(None) => {
                    let is_listening = self.out.flush().is_ok() && running.has_changed().is_ok();
                    self.out.share = None;
                    if !self.reading.follows || !is_listening {
                        return !self.reading.follows;
                    }
                    self.next(LOOK_EVERY)
                }
                next => next,
            };
            looks = if matches!(next, Ok(None)) { looks + 1 } else { 0 };
            let goes_on = match next {
                Ok(None) if looks % LOOKS_IN_SILENCE == LOOKS_IN_SILENCE - 1 => self.ping(),
                Ok(None) => true,
                Ok(Some(record)) => self.add(&record),
                Err(Error::Corrupt(_)) if self.has_passed_given_up(first) => true,
                Err(error) => self.tell(&error) && self.can_continue(&error),
            };
            if !goes_on {
                return false;
            }
        }
        self.out.flush().is_ok()
    }

    fn next(&mut self, timeout: Duration) -> Result<Option<Record>, Error> {
        self.follow.next_announced(timeout, &mut |bytes| self.out.reserve(bytes))
    }

    fn has_passed_given_up(&self, first: Option<TransId>) -> bool {
        let ids = first
            .zip(self.follow.position().and_then(TransId::previous))
            .filter(|(first, last)| first <= last);
        self.named.as_ref().zip(ids).is_some_and(|(log, (first, last))| is_given_up(log, first..=last))
    }

    /// Returns whether the reader can continue after this error. If so, the error is reported only once.
    fn can_continue(&self, error: &Error) -> bool {
        let is_told = matches!(error, Error::RolledBack { .. } | Error::Trimmed { .. } | Error::Corrupt(_));
        is_told && self.follow.position().is_some()
    }

    /// Returns whether the reader is still connected, as the next methods do.
    fn add(&mut self, record: &Record) -> bool {
        if !self.reading.types.is_empty() && !self.reading.types.contains(&record.type_no.0) {
            return true;
        }
        // An erasure may begin while this response is open.
        match self.stream.erased_records() {
            Ok(erased) if erased.contains(record.id) => return true,
            Ok(_) => {}
            Err(error) => {
                self.send_problem(&error.into());
                return false;
            }
        }
        self.left -= 1;
        let sent = Sent { record: report(record), at: self.follow.place(record.id).to_string() };
        let head = self.reading.as_events.then(|| format!("id: {}\nevent: record\n", sent.at));
        self.out.put(head.as_deref(), &sent).is_ok()
    }

    /// Sends an error in place of the records that it concerns.
    fn tell(&mut self, error: &Error) -> bool {
        self.send_problem(&error.clone().into())
    }

    fn send_problem(&mut self, problem: &Problem) -> bool {
        let put = if self.reading.as_events {
            self.out.put(Some("event: problem\n"), problem)
        } else {
            self.out.put(None, &serde_json::json!({ "problem": problem }))
        };
        put.and_then(|()| self.out.flush()).is_ok()
    }

    fn ping(&mut self) -> bool {
        let blank: &[u8] = if self.reading.as_events { b":\n\n" } else { b"\n" };
        self.out.write_all(blank).and_then(|()| self.out.flush()).is_ok()
    }
}

impl Outlet {
    /// Waits for the memory to read so many bytes of the log, and to copy a record out of them. It gives its share up first.
    fn reserve(&mut self, bytes: usize) {
        // The next write notices a reader that has gone away.
        drop(self.flush());
        self.share = None;
        self.share = Some(Arc::new(self.room.wait_for(2 * bytes + RUN_BYTES)));
    }

    /// Writes a line of JSON, or an event with the lines that come before its data.
    fn put(&mut self, head: Option<&str>, value: &impl Serialize) -> io::Result<()> {
        head.map_or(Ok(()), |head| write!(self, "{head}data: "))?;
        serde_json::to_writer(&mut *self, value)?;
        self.write_all(if head.is_some() { b"\n\n" } else { b"\n" })
    }
}

/// The JSON of a long record is sent in runs while it is made, because it can have six times the record's bytes.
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
        let run = std::mem::take(&mut self.run);
        let is_there = if run.is_empty() {
            !self.to.is_closed()
        } else {
            self.to.blocking_send(holding(run.into(), self.share.clone())).is_ok()
        };
        if is_there { Ok(()) } else { Err(io::ErrorKind::BrokenPipe.into()) }
    }
}
