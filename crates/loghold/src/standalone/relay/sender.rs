//! Publishes the records of a log to a JetStream stream.

use std::error::Error as _;
use std::path::Path;
use std::time::Duration;

use async_nats::jetstream::context::{PublishError, PublishErrorKind};
use async_nats::jetstream::message::PublishMessage;
use async_nats::jetstream::stream::{Config, Stream};
use async_nats::jetstream::{self, Context, ErrorCode};
use chunk_store::{Role, open_consumer};
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use rtrans::{Consumer, Likeness, Place, Reader, Record, TransId};
use tokio::sync::mpsc;

use crate::standalone::relay::cluster::{Cluster, FAILOVER_KEY, IN_FLIGHT_MAX, transient};
use crate::standalone::relay::error::Error;
use crate::standalone::relay::{BACKOFF_MAX, BACKOFF_MIN, message};

/// How many records the log reader thread reads ahead of publishing, and how often it checks, while idle, whether its
/// channel is closed.
const READ_AHEAD: usize = 512;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How soon the relay commits its consumer position in the log, once NATS has acknowledged all records. While records
/// are in flight, it commits only every `COMMIT_TICKS_MAX` intervals, because each commit is an fsync, possibly on a
/// disk shared with a NATS server.
const COMMIT_INTERVAL: Duration = Duration::from_millis(100);
const COMMIT_TICKS_MAX: u32 = 20;

/// Publishes the records of a log to a JetStream stream. The relay is a consumer of the log, and its committed position
/// says which records the NATS servers have.
#[derive(Debug)]
pub(crate) struct Relay {
    log: Reader,
    consumer: Consumer,
    cluster: Cluster,
    /// The JetStream connection, opened on first use.
    context: Option<Context>,
    window: Window,
    /// The last record that the NATS servers have acknowledged. The relay's committed consumer position lags behind it.
    acked: u64,
}

impl Relay {
    /// Opens the relay of an existing log, which another process may write. From now on, records that the NATS servers
    /// do not have yet are neither trimmed nor sealed.
    ///
    /// # Errors
    /// The errors of [`Reader::open`] and [`Reader::consumer`].
    pub(crate) fn open(log: &Path, consumer: &str, cluster: Cluster) -> Result<Relay, rtrans::Error> {
        let log = Reader::open(log)?;
        let consumer = open_consumer(&log, consumer, Role::Relay)?;
        let acked = consumer.position().map_or(0, TransId::get);
        Ok(Relay { log, consumer, cluster, context: None, window: Window(IN_FLIGHT_MAX), acked })
    }

    /// Publishes the log's existing records, and then follows it. Returns only on an error.
    ///
    /// # Errors
    /// Any permanent error. Transient errors are retried with exponential backoff.
    pub(crate) async fn run(&mut self) -> Result<!, Error> {
        let mut backoff = BACKOFF_MIN;
        loop {
            let before = self.consumer.position();
            let Err(error) = self.send().await;
            let Error::Transient(reason) = error else { return Err(error) };
            self.cluster.log_retry(&reason);
            backoff =
                if self.consumer.position() > before { BACKOFF_MIN } else { (backoff * 2).min(BACKOFF_MAX) };
            tokio::time::sleep(backoff).await;
        }
    }

    /// Publishes records from the current end of the stream, until an error occurs.
    async fn send(&mut self) -> Result<!, Error> {
        let context = match &self.context {
            Some(context) => context.clone(),
            None => self.context.insert(self.cluster.connect().await?).clone(),
        };

        self.log.refresh()?;
        let first = self.log.place(self.log.first_id());
        let stream = self.cluster.stream(&context, Some(first)).await?;
        let StreamEnd { last, mut timeline, accepted_timeline: mut taken_by } =
            self.resume_position(&stream).await?;
        self.cluster.log_connected(last);

        let mut records = follow(&self.log, last + 1);
        let mut acks = FuturesOrdered::new();
        let mut commits = tokio::time::interval(COMMIT_INTERVAL);
        let mut ticks = 0;
        loop {
            tokio::select! {
                biased;
                _ = commits.tick() => {
                    ticks += 1;
                    let uncommitted = TransId::new(self.acked).filter(|acked| Some(*acked) > self.consumer.position());
                    if let Some(acked) = uncommitted.filter(|_| acks.is_empty() || ticks >= COMMIT_TICKS_MAX) {
                        self.consumer.commit(acked)?;
                        ticks = 0;
                    }
                }
                Some(next) = acks.next(), if !acks.is_empty() => self.acked = self.window.on_ack(next)?,
                read = records.recv(), if acks.len() < self.window.0 => {
                    let (record, place) = read.ok_or_else(|| transient("reopening the log reader"))??;
                    let id = record.id.get();
                    let mut headers = message::headers(id, record.type_no, &record.bytes);

                    if place.timeline() != taken_by {
                        while let Some(next) = acks.next().await {
                            self.acked = self.window.on_ack(next)?;
                        }
                        taken_by = place.timeline();
                        if self.cluster.fence(&context, taken_by, None).await? != self.acked {
                            return Err(transient("another relay has sent records"));
                        }
                    }
                    if place.timeline() != timeline {
                        message::set_previous_timeline(&mut headers, timeline);
                        timeline = place.timeline();
                    }

                    let message = PublishMessage::build().payload(record.bytes.into()).headers(headers);
                    let message = message.expected_last_sequence(id - 1);
                    let sent = context.send_publish(self.cluster.subject(timeline), message).await;
                    let ack = sent.map_err(|error| publish_error(id, &error))?;
                    acks.push_back(async move { ack.await.map(|_| id).map_err(|error| (id, error)) });
                }
            }
        }
    }

    /// Finds the last record of the JetStream stream, checks that it matches the local log, and resets the relay's
    /// consumer position to it.
    async fn resume_position(&mut self, stream: &Stream) -> Result<StreamEnd, Error> {
        let info = stream.get_info().await.map_err(transient)?;
        let last = info.state.last_sequence;
        self.log.refresh()?;
        let first = self.log.first_id().get();
        let end = self.log.next_id().get() - 1;

        let taken_by = self.cluster.accepted_timeline(&info.config);
        // This relay is fenced if the local log never had the timeline (writer epoch) that the JetStream stream now
        // accepts. The record id does not matter for that lookup, so `TransId::FIRST` is a placeholder.
        if taken_by > 0 && self.log.look(Place::new(TransId::FIRST, taken_by))? == Likeness::Other {
            return Err(self.fenced_error(stream, &info.config).await);
        }

        let remote = match stream.get_raw_message(last).await {
            Ok(remote) => Some(remote),
            // The JetStream stream was purged, so it has no last message from which to read the timeline (writer
            // epoch). The subject that the stream is configured to accept names the timeline instead.
            Err(_) if info.state.messages == 0 => None,
            Err(error) => return Err(transient(error)),
        };
        let timeline = remote.as_ref().map_or(taken_by, |remote| self.cluster.timeline_of(&remote.subject));

        if let Some(id) = TransId::new(last).filter(|_| timeline > 0) {
            match self.log.look(Place::new(id, timeline))? {
                Likeness::Same => {}
                Likeness::Until(after) => {
                    return Err(Error::Diverged { after: after.map_or(0, TransId::get) });
                }
                Likeness::Other => {
                    return Err(Error::OtherLog { id: last, what: "this log never had it".to_owned() });
                }
            }
        }
        if last > end {
            let what = format!("the stream has records up to {last}, and the log ends with {end}");
            return Err(Error::OtherLog { id: end + 1, what });
        }
        if last + 1 < first {
            return Err(Error::Gone { first: last + 1, last: first - 1 });
        }
        if last < self.acked {
            let what = format!("the NATS servers have lost records {} to {}", last + 1, self.acked);
            self.cluster
                .notes
                .note(&format!("{what}, which they had acknowledged: resending them from this log"));
        }

        if let (Some(id), Some(remote)) = (TransId::new(last).filter(|id| id.get() >= first), remote) {
            let type_no = message::verify(last, Some(&remote.headers), &remote.payload);
            let type_no = type_no.map_err(|what| Error::OtherLog { id: last, what })?;
            let local = self.log.read(id)?;
            if local.is_none_or(|local| local.type_no != type_no || local.bytes != remote.payload) {
                return Err(Error::OtherLog { id: last, what: "its bytes differ".to_owned() });
            }
        }

        self.consumer.reset(TransId::new(last))?;
        self.acked = last;
        Ok(StreamEnd { last, timeline, accepted_timeline: taken_by })
    }

    /// Builds the error for a JetStream stream that accepts another machine's timeline (writer epoch). After a
    /// deliberate failover, also fences the local log against further appends.
    async fn fenced_error(&self, stream: &Stream, config: &Config) -> Error {
        let new_primary = config.metadata.get(FAILOVER_KEY).and_then(|timeline| timeline.parse().ok());
        let new_primary = new_primary.map(|timeline| self.log.look(Place::new(TransId::FIRST, timeline)));
        if matches!(new_primary, Some(Ok(Likeness::Other)))
            && let Err(error) = self.log.hand_over()
        {
            return error.into();
        }
        match self.cluster.last_common_record(stream, &self.log).await {
            Ok(0) => {
                Error::OtherLog { id: 1, what: "this log never had the stream's current timeline".to_owned() }
            }
            Ok(after) => Error::Fenced { after },
            Err(error) => error,
        }
    }
}

/// The state at the end of a JetStream stream.
struct StreamEnd {
    last: u64,
    /// The timeline (writer epoch) of the stream's last record.
    timeline: u64,
    /// The only timeline whose records the stream currently accepts.
    accepted_timeline: u64,
}

/// An adaptive limit on the records in flight, like TCP's congestion window. It shrinks after a timeout, because
/// servers with slow disks cannot acknowledge a full window in time.
#[derive(Debug)]
struct Window(usize);

impl Window {
    const MIN: usize = 16;

    fn on_ack(&mut self, ack: Result<u64, (u64, PublishError)>) -> Result<u64, Error> {
        match ack {
            Ok(id) => {
                // As in TCP's slow start, each acknowledgement allows one more record in flight, so the limit doubles
                // with each round trip.
                self.0 = (self.0 + 1).min(IN_FLIGHT_MAX);
                Ok(id)
            }
            Err((id, error)) => {
                if error.kind() == PublishErrorKind::TimedOut {
                    self.0 = (self.0 / 4).max(Window::MIN);
                }
                Err(publish_error(id, &error))
            }
        }
    }
}

/// Follows the log from record `from` on a blocking thread, which exits when the receiver is dropped.
fn follow(log: &Reader, from: u64) -> mpsc::Receiver<Result<(Record, Place), Error>> {
    let (sender, receiver) = mpsc::channel(READ_AHEAD);
    let mut follow = log.follow(TransId::new(from).unwrap_or(TransId::FIRST));
    tokio::task::spawn_blocking(move || {
        while !sender.is_closed() {
            let expected = follow.position().map_or(from, TransId::get);
            let read = match follow.next_within(POLL_INTERVAL) {
                Ok(None) => continue,
                Ok(Some(record)) if record.id.get() != expected => {
                    let what =
                        "the log has skipped this id, and a JetStream stream cannot skip a sequence number";
                    Err(Error::Rejected { id: expected, what: what.to_owned() })
                }
                Ok(Some(record)) => {
                    let place = follow.place(record.id);
                    Ok((record, place))
                }
                Err(error) => Err(error.into()),
            };
            let has_failed = read.is_err();
            if sender.blocking_send(read).is_err() || has_failed {
                return;
            }
        }
    });
    receiver
}

/// Classifies a publish error. An oversized record is a permanent error. All others are transient: a leader election, a
/// full stream, or a second relay of the same log.
fn publish_error(id: u64, error: &PublishError) -> Error {
    let source = error.source().and_then(|source| source.downcast_ref::<jetstream::Error>());
    if source.is_some_and(|rejection| rejection.error_code() == ErrorCode::STREAM_MESSAGE_EXCEEDS_MAXIMUM) {
        return Error::Rejected { id, what: format!("{error}: raise `max_msg_size` of the stream") };
    }
    match error.kind() {
        PublishErrorKind::MaxPayloadExceeded => {
            let what = format!("{error}: raise `max_payload` of the servers");
            Error::Rejected { id, what }
        }
        _ => transient(error),
    }
}
