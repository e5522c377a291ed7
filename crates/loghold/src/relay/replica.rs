//! `Replica`: a log that is kept equal to a stream.

use std::convert::Infallible;
use std::time::Duration;

use async_nats::jetstream::Message;
use async_nats::jetstream::consumer::DeliverPolicy;
use async_nats::jetstream::consumer::pull::OrderedConfig;
use async_nats::jetstream::stream::Stream;
use futures_util::StreamExt;
use rtrans::{Batch, Likeness, Log, Place, TransId, TypeNo};

use crate::relay::cluster::{Cluster, TAKEN_OVER, passing};
use crate::relay::error::Error;
use crate::relay::{PAUSE_MAX, PAUSE_MIN, message};

/// The highest number of records that are appended with one sync.
const BATCH: usize = 1024;

/// After this time without a record, the servers are asked whether they have more.
const SILENCE: Duration = Duration::from_secs(3);

/// Keeps a log equal to a stream. No other program may write to this log.
#[derive(Debug)]
pub(crate) struct Replica {
    /// Opened with [`Log::open_follower`].
    pub(crate) log: Log,
    pub(crate) cluster: Cluster,
}

impl Replica {
    /// Appends the records of the stream, and then each new one. Only ends with an error.
    ///
    /// # Errors
    /// Those that are not temporary.
    pub(crate) async fn run(&mut self) -> Result<Infallible, Error> {
        loop {
            // The stream has no last record, so this only returns errors.
            self.receive_up_to(u64::MAX).await?;
        }
    }

    /// Makes this log the one that others follow, and returns the last record that it took over. From then
    /// on, the machine that had the stream before cannot add records to it. That machine stops appending to
    /// its own log as soon as its relay notices.
    ///
    /// # Errors
    /// Those that are not temporary. The call can be repeated.
    pub(crate) async fn take_over(&mut self) -> Result<u64, Error> {
        let timeline = self.log.new_timeline()?;
        let mark = || Some((TAKEN_OVER, timeline.to_string()));
        let last = loop {
            let begun = async { self.cluster.begin(&self.cluster.connect().await?, timeline, mark()).await };
            match begun.await {
                Err(Error::Passing(why)) => self.cluster.say_it_waits(&why),
                ended => break ended?,
            }
            tokio::time::sleep(PAUSE_MAX / 10).await;
        };
        self.receive_up_to(last).await?;
        self.log.append_batch(&Batch::new().timeline(timeline))?;
        self.log.take_back()?;
        Ok(last)
    }

    async fn receive_up_to(&mut self, end: u64) -> Result<(), Error> {
        let mut pause = PAUSE_MIN;
        loop {
            let before = self.log.next_id();
            let Err(error) = self.receive(end).await else { return Ok(()) };
            let Error::Passing(why) = error else { return Err(error) };
            self.cluster.say_it_waits(&why);
            pause = if self.log.next_id() > before { PAUSE_MIN } else { (pause * 2).min(PAUSE_MAX) };
            tokio::time::sleep(pause).await;
        }
    }

    async fn receive(&mut self, end: u64) -> Result<(), Error> {
        let context = self.cluster.connect().await?;
        let stream = self.cluster.stream(&context, None).await?;
        let state = stream.get_info().await.map_err(passing)?.state;
        let mut last = self.log.next_id().get() - 1;
        if state.last_sequence < last {
            return Err(passing(format!(
                "the stream ends with record {}, and this log with {last}: its relay sends the others again",
                state.last_sequence
            )));
        }
        if state.first_sequence > last + 1 {
            return Err(Error::Gone { first: last + 1, last: state.first_sequence - 1 });
        }
        // Begins one record early, to check that this log has the same one.
        let start_sequence = last.max(state.first_sequence).max(1);
        let config = OrderedConfig {
            deliver_policy: DeliverPolicy::ByStartSequence { start_sequence },
            ..OrderedConfig::default()
        };
        let consumer = stream.create_consumer(config).await.map_err(passing)?;
        self.cluster.say_connected(state.last_sequence);
        // The timeline of the last record. The next record is on the same one, or names it.
        let mut timeline = TransId::new(last).map_or(0, |last| self.log.reader().place(last).timeline());
        if last >= end {
            return Ok(());
        }
        let mut batches = consumer.messages().await.map_err(passing)?.ready_chunks(BATCH);
        loop {
            let Ok(next) = tokio::time::timeout(SILENCE, batches.next()).await else {
                // The server that sends the records may have died, which its client notices late.
                if stream.get_info().await.map_err(passing)?.state.last_sequence > last {
                    return Err(passing("the servers send nothing, though they have more records"));
                }
                continue;
            };
            let messages = next.ok_or_else(|| passing("the servers have ended the stream of records"))?;
            let mut records: Vec<(TypeNo, Message)> = Vec::new();
            for message in messages {
                let message = message.map_err(passing)?;
                let id = message.info().map_err(passing)?.stream_sequence;
                let type_no = message::read(id, message.headers.as_ref(), &message.payload)
                    .map_err(|what| Error::OtherLog { id, what })?;
                let its = self.cluster.timeline_of(&message.subject);
                if id <= last {
                    if !self.is_same(id, its, type_no, &message)? {
                        return Err(self.parted(&stream, id).await?);
                    }
                    timeline = its;
                } else if id == last + 1 + records.len() as u64 {
                    if its != timeline {
                        let before = message::followed(message.headers.as_ref());
                        if id > 1 && before != Some(timeline) {
                            return Err(self.parted(&stream, id - 1).await?);
                        }
                        last = self.append(last, timeline, &records)?;
                        records.clear();
                        timeline = its;
                    }
                    records.push((type_no, message));
                } else {
                    return Err(passing(format!("record {id} came where another one was to come")));
                }
            }
            last = self.append(last, timeline, &records)?;
            if last >= end {
                return Ok(());
            }
        }
    }

    /// Returns the error for a stream with another history.
    async fn parted(&self, stream: &Stream, id: u64) -> Result<Error, Error> {
        Ok(match self.cluster.shared(stream, self.log.reader()).await? {
            0 => Error::OtherLog { id, what: "this log never had it".to_owned() },
            after => Error::Parted { after },
        })
    }

    /// Whether this log has the same record as the stream. A record from before timelines were kept is only
    /// compared by its bytes.
    fn is_same(&self, id: u64, timeline: u64, type_no: TypeNo, message: &Message) -> Result<bool, Error> {
        let Some(id) = TransId::new(id) else { return Ok(true) };
        let reader = self.log.reader();
        if timeline > 0
            && reader.place(id).timeline() > 0
            && reader.look(Place::new(id, timeline))? != Likeness::Same
        {
            return Ok(false);
        }
        let ours = match self.log.read(id) {
            Err(rtrans::Error::Trimmed { .. }) => None,
            ours => ours?,
        };
        Ok(ours.is_none_or(|ours| ours.type_no == type_no && ours.bytes == message.payload))
    }

    /// Appends records of one timeline after the record `last`, either all or none. Returns the new last
    /// record.
    fn append(&self, last: u64, timeline: u64, records: &[(TypeNo, Message)]) -> Result<u64, Error> {
        if records.is_empty() {
            return Ok(last);
        }
        let empty = Batch::new().expect_last(TransId::new(last));
        let empty = if timeline > 0 { empty.timeline(timeline) } else { empty };
        let batch =
            records.iter().fold(empty, |batch, (type_no, message)| batch.push(*type_no, &message.payload));
        self.log.append_batch(&batch)?;
        Ok(last + records.len() as u64)
    }
}
