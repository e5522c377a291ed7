//! Reads the log for a program, and sends it the records as lines of JSON or as server-sent events.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use host::locked;
use rtrans::{Error, Follow, Reader, Record, TransId};
use serde::Serialize;
use tokio::sync::{mpsc, watch};

use crate::commands::log::records_out::{RecordReport, report};
use crate::commands::serve::api::events::written;
use crate::commands::serve::api::log::{OfferedLog, RecordRef};
use crate::commands::serve::api::reply::Problem;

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
pub(super) struct ReadRequest {
    pub(super) from: Option<RecordRef>,
    /// The last record that the program already has.
    pub(super) after: Option<RecordRef>,
    /// Begins after the position of this consumer.
    pub(super) consumer: Option<String>,
    /// Where a new consumer begins, or a reader without one, if `from` does not say it.
    pub(super) start: Start,
    pub(super) types: Vec<u32>,
    pub(super) records_max: u64,
    /// Continues with new records as they arrive.
    pub(super) follows: bool,
    /// Sends server-sent events rather than lines.
    pub(super) as_events: bool,
}

/// Where a reader begins that has no position yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Start {
    First,
    End,
    Time(SystemTime),
}

/// Sends records to one reader.
#[derive(Debug)]
pub(super) struct RecordStream {
    reading: ReadRequest,
    follow: Follow,
    /// How many records may still be sent.
    left: u64,
    /// What was collected, and not sent yet.
    run: Vec<u8>,
    to: mpsc::Sender<Bytes>,
}

/// A record as it is sent.
#[derive(Debug, Serialize)]
struct Sent<'a> {
    #[serde(flatten)]
    record: RecordReport<'a>,
    /// The record's place. It stays unique even if the id is given again after a rollback.
    at: String,
}

impl ReadRequest {
    /// Returns the first record for a reader, and the rollback of the last record that it had, if there was one.
    fn first(&self, log: &OfferedLog, reader: &Reader) -> Result<(TransId, Option<Error>), Problem> {
        let position = self.consumer.as_ref().map(|name| self.next_of(name, log, reader)).transpose()?;
        if let Some(after) = self.after {
            let (id, rollback) = after.find(reader)?;
            return Ok((TransId::after(id), rollback));
        }
        match position {
            Some(next) if self.from.is_none() => Ok((next, None)),
            _ => self.asked(reader),
        }
    }

    /// Returns the record that `from` or `start` names, and its rollback, if there was one.
    fn asked(&self, reader: &Reader) -> Result<(TransId, Option<Error>), Problem> {
        // Read before a time is looked up, so that records that arrive in the meantime are not skipped.
        let next = reader.next_id();
        let Some(from) = self.from else {
            let begin = match self.start {
                Start::First => reader.first_id(),
                Start::End => next,
                Start::Time(time) => reader.seek_time(time)?.unwrap_or(next),
            };
            return Ok((begin, None));
        };
        Ok(match from.find(reader)? {
            (id, None) => (id.unwrap_or_else(|| reader.first_id()), None),
            (kept, rollback) => (TransId::after(kept), rollback),
        })
    }

    /// Returns the next record of a consumer. A new one is registered where the request asks to begin.
    fn next_of(&self, name: &str, log: &OfferedLog, reader: &Reader) -> Result<TransId, Problem> {
        if let Some(status) = reader.consumer_status(name)? {
            return Ok(TransId::after(status.position).max(reader.first_id()));
        }
        // A position is never beyond the end of the log.
        let begin = self.asked(reader)?.0.min(reader.next_id());
        let known = log.known(name);
        let _turn = locked(&known);
        match reader.consumer(name) {
            // Another process is registering the same consumer at this moment.
            Err(Error::Locked { .. }) => {}
            consumer => consumer?.reset(begin.previous())?,
        }
        Ok(begin)
    }
}

impl RecordStream {
    /// Finds where a reader begins. A new consumer is registered at that position, so that trims respect it.
    pub(super) fn begin(
        log: &OfferedLog,
        reading: ReadRequest,
        to: mpsc::Sender<Bytes>,
    ) -> Result<RecordStream, Problem> {
        let opened = log.opened()?;
        let reader = &opened.reader;
        loop {
            // Taken before anything is read, so that a rollback in the meantime is noticed.
            let moment = reader.moment();
            let (from, rollback) = reading.first(log, reader)?;
            let follow = reader.follow(from);
            let is_kept = from.previous().is_none_or(|last| reader.expect_kept(last, moment).is_ok());
            if is_kept || reading.consumer.is_none() {
                if let Some(name) = &reading.consumer {
                    *locked(&log.known(name)) = Some(moment);
                }
                let (left, run) = (reading.records_max, Vec::new());
                let mut stream = RecordStream { reading, follow, left, run, to };
                if let Some(error) = rollback {
                    stream.tell(&error);
                }
                return Ok(stream);
            }
        }
    }

    /// Sends records until there are no more, the reader disconnects, or the server ends. Blocks the thread.
    pub(super) fn send(mut self, running: &watch::Receiver<()>) {
        let mut looks = 0;
        while self.left > 0 {
            let next = match self.follow.next_within(Duration::ZERO) {
                Ok(None) => {
                    let is_listening = self.flush() && running.has_changed().is_ok();
                    if !self.reading.follows || !is_listening {
                        return;
                    }
                    self.follow.next_within(LOOK_EVERY)
                }
                next => next,
            };
            looks = if matches!(next, Ok(None)) { looks + 1 } else { 0 };
            let goes_on = match next {
                Ok(None) if looks % LOOKS_IN_SILENCE == LOOKS_IN_SILENCE - 1 => self.ping(),
                Ok(None) => true,
                Ok(Some(record)) => self.add(&record),
                Err(error) => self.tell(&error) && self.can_continue(&error),
            };
            if !goes_on {
                return;
            }
        }
        self.flush();
    }

    /// Returns whether the reader can continue after this error. If so, the error is reported only once.
    fn can_continue(&self, error: &Error) -> bool {
        let is_told = matches!(error, Error::RolledBack { .. } | Error::Trimmed { .. } | Error::Corrupt(_));
        is_told && self.follow.position().is_some()
    }

    /// Sends what was collected. Returns whether the reader is still connected, as the other methods do.
    fn flush(&mut self) -> bool {
        let run = std::mem::take(&mut self.run);
        if run.is_empty() { !self.to.is_closed() } else { self.to.blocking_send(run.into()).is_ok() }
    }

    fn add(&mut self, record: &Record) -> bool {
        if !self.reading.types.is_empty() && !self.reading.types.contains(&record.type_no.0) {
            return true;
        }
        self.left -= 1;
        let sent = Sent { record: report(record), at: self.follow.place(record.id).to_string() };
        if self.reading.as_events {
            self.run.extend(written(&format!("id: {}\n", sent.at), "record", &sent));
        } else {
            self.add_line(&sent);
        }
        self.run.len() < RUN_BYTES || self.flush()
    }

    /// Sends an error in place of the records that it concerns.
    fn tell(&mut self, error: &Error) -> bool {
        let problem = Problem::from(error.clone());
        if self.reading.as_events {
            self.run.extend(written("", "problem", &problem));
        } else {
            self.add_line(&serde_json::json!({ "problem": problem }));
        }
        self.flush()
    }

    fn add_line(&mut self, value: &impl Serialize) {
        // Writing to memory cannot fail.
        let _cannot_fail = serde_json::to_writer(&mut self.run, value);
        self.run.push(b'\n');
    }

    fn ping(&mut self) -> bool {
        let blank: &[u8] = if self.reading.as_events { b":\n\n" } else { b"\n" };
        self.run.extend_from_slice(blank);
        self.flush()
    }
}
