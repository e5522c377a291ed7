//! `Relay`: sends the records of a log to a stream.

use std::convert::Infallible;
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

use crate::relay::cluster::{Cluster, TAKEN_OVER, WINDOW, passing};
use crate::relay::error::Error;
use crate::relay::{PAUSE_MAX, PAUSE_MIN, message};

/// How many records are read ahead, and how long to wait for the next one before checking whether anybody
/// still wants it.
const AHEAD: usize = 512;
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// How soon the consumer's position is stored after the servers have acknowledged all records. While more are
/// under way, it is stored less often, after several such times: each time needs a sync, perhaps of a disk
/// that a server syncs too.
const COMMIT_EVERY: Duration = Duration::from_millis(100);
const COMMIT_TICKS_MAX: u32 = 20;

/// Sends the records of a log to a stream. It is a consumer of the log, and its position says which records
/// the servers have.
#[derive(Debug)]
pub(crate) struct Relay {
    log: Reader,
    consumer: Consumer,
    cluster: Cluster,
    /// The connection, once there is one.
    context: Option<Context>,
    window: Window,
    /// The last record that the servers have acknowledged. The consumer's position follows it later.
    acked: u64,
}

impl Relay {
    /// Opens the relay of an existing log, which another process may write. From now on the log keeps all
    /// records that the servers do not have yet, and sealers leave them alone.
    ///
    /// # Errors
    /// Those of [`Reader::open`] and [`Reader::consumer`].
    pub(crate) fn open(log: &Path, consumer: &str, cluster: Cluster) -> Result<Relay, rtrans::Error> {
        let log = Reader::open(log)?;
        let consumer = open_consumer(&log, consumer, Role::Relay)?;
        let acked = consumer.position().map_or(0, TransId::get);
        Ok(Relay { log, consumer, cluster, context: None, window: Window(WINDOW), acked })
    }

    /// Sends the records of the log, and then each new one. Only ends with an error.
    ///
    /// # Errors
    /// Those that are not temporary.
    pub(crate) async fn run(&mut self) -> Result<Infallible, Error> {
        let mut pause = PAUSE_MIN;
        loop {
            let before = self.consumer.position();
            let Err(error) = self.send().await;
            let Error::Passing(why) = error else { return Err(error) };
            self.cluster.say_it_waits(&why);
            pause = if self.consumer.position() > before { PAUSE_MIN } else { (pause * 2).min(PAUSE_MAX) };
            tokio::time::sleep(pause).await;
        }
    }

    /// Continues after the last record of the stream, until something fails.
    async fn send(&mut self) -> Result<Infallible, Error> {
        let context = match &self.context {
            Some(context) => context.clone(),
            None => self.context.insert(self.cluster.connect().await?).clone(),
        };
        self.log.refresh()?;
        let first = self.log.place(self.log.first_id());
        let stream = self.cluster.stream(&context, Some(first)).await?;
        let End { last, mut timeline, mut taken_by } = self.end_of(&stream).await?;
        self.cluster.say_connected(last);
        let mut records = follow(&self.log, last + 1);
        let mut acks = FuturesOrdered::new();
        let mut commits = tokio::time::interval(COMMIT_EVERY);
        let mut ticks = 0;
        loop {
            tokio::select! {
                biased;
                _ = commits.tick() => {
                    ticks += 1;
                    let news = TransId::new(self.acked).filter(|acked| Some(*acked) > self.consumer.position());
                    if let Some(acked) = news.filter(|_| acks.is_empty() || ticks >= COMMIT_TICKS_MAX) {
                        self.consumer.commit(acked)?;
                        ticks = 0;
                    }
                }
                Some(next) = acks.next(), if !acks.is_empty() => self.acked = self.window.answered(next)?,
                read = records.recv(), if acks.len() < self.window.0 => {
                    let (record, place) = read.ok_or_else(|| passing("the log is read again"))??;
                    let id = record.id.get();
                    let mut headers = message::headers(id, record.type_no, &record.bytes);
                    if place.timeline() != taken_by {
                        while let Some(next) = acks.next().await {
                            self.acked = self.window.answered(next)?;
                        }
                        taken_by = place.timeline();
                        if self.cluster.begin(&context, taken_by, None).await? != self.acked {
                            return Err(passing("another relay has sent records"));
                        }
                    }
                    if place.timeline() != timeline {
                        message::follow(&mut headers, timeline);
                        timeline = place.timeline();
                    }
                    let message = PublishMessage::build().payload(record.bytes.into()).headers(headers);
                    let message = message.expected_last_sequence(id - 1);
                    let sent = context.send_publish(self.cluster.subject(timeline), message).await;
                    let ack = sent.map_err(|error| of_publishing(id, &error))?;
                    acks.push_back(async move { ack.await.map(|_| id).map_err(|error| (id, error)) });
                }
            }
        }
    }

    /// Returns the end of the stream, after checking that its last record is ours.
    async fn end_of(&mut self, stream: &Stream) -> Result<End, Error> {
        let info = stream.get_info().await.map_err(passing)?;
        let last = info.state.last_sequence;
        self.log.refresh()?;
        let (first, end) = (self.log.first_id().get(), self.log.next_id().get() - 1);
        let taken_by = self.cluster.taken_by(&info.config);
        // The first id stands for no particular record. The question is whether this log ever had the
        // timeline that the stream accepts now.
        if taken_by > 0 && self.log.look(Place::new(TransId::FIRST, taken_by))? == Likeness::Other {
            return Err(self.taken_over(stream, &info.config).await);
        }
        let there = match stream.get_raw_message(last).await {
            Ok(there) => Some(there),
            // All messages were purged. The settings of the stream still name their timeline.
            Err(_) if info.state.messages == 0 => None,
            Err(error) => return Err(passing(error)),
        };
        let timeline = there.as_ref().map_or(taken_by, |there| self.cluster.timeline_of(&there.subject));
        if let Some(id) = TransId::new(last).filter(|_| timeline > 0) {
            match self.log.look(Place::new(id, timeline))? {
                Likeness::Same => {}
                Likeness::Until(after) => return Err(Error::Parted { after: after.map_or(0, TransId::get) }),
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
            let what = format!("the servers have lost records {} to {}", last + 1, self.acked);
            self.cluster
                .notes
                .say(&format!("{what}, which they had acknowledged: they are sent again from this log"));
        }
        if let (Some(id), Some(there)) = (TransId::new(last).filter(|id| id.get() >= first), there) {
            let type_no = message::read(last, Some(&there.headers), &there.payload);
            let type_no = type_no.map_err(|what| Error::OtherLog { id: last, what })?;
            let ours = self.log.read(id)?;
            if ours.is_none_or(|ours| ours.type_no != type_no || ours.bytes != there.payload) {
                return Err(Error::OtherLog { id: last, what: "its bytes differ".to_owned() });
            }
        }
        self.consumer.reset(TransId::new(last))?;
        self.acked = last;
        Ok(End { last, timeline, taken_by })
    }

    /// Returns the error if another machine sends to the stream. If that machine took the stream over on
    /// purpose, nobody may append to this log any more.
    async fn taken_over(&self, stream: &Stream, config: &Config) -> Error {
        let by = config.metadata.get(TAKEN_OVER).and_then(|timeline| timeline.parse().ok());
        let by = by.map(|timeline| self.log.look(Place::new(TransId::FIRST, timeline)));
        if matches!(by, Some(Ok(Likeness::Other)))
            && let Err(error) = self.log.hand_over()
        {
            return error.into();
        }
        match self.cluster.shared(stream, &self.log).await {
            Ok(0) => {
                Error::OtherLog { id: 1, what: "this log never had what the stream takes now".to_owned() }
            }
            Ok(after) => Error::TakenOver { after },
            Err(error) => error,
        }
    }
}

/// Where a stream ends.
struct End {
    last: u64,
    /// The timeline of the last record.
    timeline: u64,
    /// The timeline that the stream accepts.
    taken_by: u64,
}

/// How many records may be under way. Servers with slow disks answer late, and all records under way have to
/// be acknowledged in time.
#[derive(Debug)]
struct Window(usize);

impl Window {
    const MIN: usize = 16;

    fn answered(&mut self, answer: Result<u64, (u64, PublishError)>) -> Result<u64, Error> {
        match answer {
            Ok(id) => {
                // The window doubles after as many acknowledgements as it has records.
                self.0 = (self.0 + 1).min(WINDOW);
                Ok(id)
            }
            Err((id, error)) => {
                if error.kind() == PublishErrorKind::TimedOut {
                    self.0 = (self.0 / 4).max(Window::MIN);
                }
                Err(of_publishing(id, &error))
            }
        }
    }
}

/// Reads the log from a record on, in a thread that ends when nobody receives the records any more.
fn follow(log: &Reader, from: u64) -> mpsc::Receiver<Result<(Record, Place), Error>> {
    let (sender, receiver) = mpsc::channel(AHEAD);
    let mut follow = log.follow(TransId::new(from).unwrap_or(TransId::FIRST));
    tokio::task::spawn_blocking(move || {
        while !sender.is_closed() {
            let read = match follow.next_within(LOOK_EVERY) {
                Ok(None) => continue,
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

/// A record that is too large will always be refused. All other failures are temporary: an election, a full
/// stream, another relay of the same log.
fn of_publishing(id: u64, error: &PublishError) -> Error {
    let source = error.source().and_then(|source| source.downcast_ref::<jetstream::Error>());
    if source.is_some_and(|refusal| refusal.error_code() == ErrorCode::STREAM_MESSAGE_EXCEEDS_MAXIMUM) {
        return Error::Refused { id, what: format!("{error}: raise `max_msg_size` of the stream") };
    }
    match error.kind() {
        PublishErrorKind::MaxPayloadExceeded => {
            let what = format!("{error}: raise `max_payload` of the servers");
            Error::Refused { id, what }
        }
        _ => passing(error),
    }
}
