//! Copies a JetStream stream into a follower log, and promotes that log in a failover.

use std::time::Duration;

use async_nats::jetstream::Message;
use async_nats::jetstream::consumer::DeliverPolicy;
use async_nats::jetstream::consumer::pull::OrderedConfig;
use async_nats::jetstream::stream::Stream;
use futures_util::StreamExt;
use rtrans::{Batch, Likeness, Log, Place, TransId, TypeNo};

use crate::standalone::relay::cluster::{Cluster, FAILOVER_KEY, transient};
use crate::standalone::relay::error::Error;
use crate::standalone::relay::{BACKOFF_MAX, BACKOFF_MIN, message};

/// The maximum number of records appended with one fsync.
const BATCH_RECORDS_MAX: usize = 1024;

/// After this long without a record, the replica checks whether the stream has records that were not delivered.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);

/// Keeps a follower log identical to a JetStream stream. No other program may write to the log.
#[derive(Debug)]
pub(crate) struct Replica {
    /// The local copy of the JetStream stream. Must be opened with [`Log::open_follower`].
    pub(crate) log: Log,
    pub(crate) cluster: Cluster,
}

impl Replica {
    /// Appends the stream's existing records, and then follows it. Returns only on an error.
    ///
    /// # Errors
    /// Any permanent error. Transient errors are retried.
    pub(crate) async fn run(&mut self) -> Result<!, Error> {
        loop {
            // No JetStream stream reaches sequence `u64::MAX`, so `receive_up_to` returns only on an error.
            self.receive_up_to(u64::MAX).await?;
        }
    }

    /// Promotes this log to primary, and returns the last record inherited from the stream. The previous primary is
    /// fenced: it can no longer publish, and its log rejects appends as soon as its relay notices.
    ///
    /// # Errors
    /// Any permanent error. The call is safe to retry.
    pub(crate) async fn take_over(&mut self) -> Result<u64, Error> {
        let timeline = self.log.new_timeline()?;
        let metadata = || Some((FAILOVER_KEY, timeline.to_string()));
        let last = loop {
            let fence =
                async { self.cluster.fence(&self.cluster.connect().await?, timeline, metadata()).await };
            match fence.await {
                Err(Error::Transient(reason)) => self.cluster.log_retry(&reason),
                result => break result?,
            }
            tokio::time::sleep(BACKOFF_MAX / 10).await;
        };
        self.receive_up_to(last).await?;
        self.log.append_batch(&Batch::new().timeline(timeline))?;
        self.log.take_back()?;
        Ok(last)
    }

    async fn receive_up_to(&mut self, end: u64) -> Result<(), Error> {
        let mut backoff = BACKOFF_MIN;
        loop {
            let before = self.log.next_id();
            let Err(error) = self.receive(end).await else { return Ok(()) };
            let Error::Transient(reason) = error else { return Err(error) };
            self.cluster.log_retry(&reason);
            backoff = if self.log.next_id() > before { BACKOFF_MIN } else { (backoff * 2).min(BACKOFF_MAX) };
            tokio::time::sleep(backoff).await;
        }
    }

    async fn receive(&mut self, end: u64) -> Result<(), Error> {
        let context = self.cluster.connect().await?;
        let stream = self.cluster.stream(&context, None).await?;
        let state = stream.get_info().await.map_err(transient)?.state;

        let mut last = self.log.next_id().get() - 1;
        if state.last_sequence < last {
            return Err(transient(format!(
                "the stream ends with record {}, and this log with {last}: waiting for the relay to resend \
                 the missing records",
                state.last_sequence
            )));
        }
        if state.first_sequence > last + 1 {
            return Err(Error::Gone { first: last + 1, last: state.first_sequence - 1 });
        }

        // Start delivery at the local log's last record instead of the next one, to check that the JetStream stream has
        // the same record there.
        let start_sequence = last.max(state.first_sequence).max(1);
        let config = OrderedConfig {
            deliver_policy: DeliverPolicy::ByStartSequence { start_sequence },
            ..OrderedConfig::default()
        };
        let consumer = stream.create_consumer(config).await.map_err(transient)?;
        self.cluster.log_connected(state.last_sequence);

        // The timeline (writer epoch) of the last local record. The next record must be on the same timeline, or name
        // it as its predecessor.
        let mut timeline = TransId::new(last).map_or(0, |last| self.log.reader().place(last).timeline());
        if last >= end {
            return Ok(());
        }

        let mut batches = consumer.messages().await.map_err(transient)?.ready_chunks(BATCH_RECORDS_MAX);
        loop {
            let Ok(next) = tokio::time::timeout(IDLE_TIMEOUT, batches.next()).await else {
                // No message arrived in time. Ask whether the stream has newer records, because the NATS client is slow
                // to notice that the delivering server has died.
                if stream.get_info().await.map_err(transient)?.state.last_sequence > last {
                    return Err(transient("the NATS servers have more records, but are not sending them"));
                }
                continue;
            };
            let messages = next.ok_or_else(|| transient("the NATS servers closed the subscription"))?;

            let mut records: Vec<(TypeNo, Message)> = Vec::new();
            for message in messages {
                let message = message.map_err(transient)?;
                let id = message.info().map_err(transient)?.stream_sequence;
                let type_no = message::verify(id, message.headers.as_ref(), &message.payload)
                    .map_err(|what| Error::OtherLog { id, what })?;
                let message_timeline = self.cluster.timeline_of(&message.subject);
                if id <= last {
                    if !self.is_same(id, message_timeline, type_no, &message)? {
                        return Err(self.divergence_error(&stream, id).await?);
                    }
                    timeline = message_timeline;
                } else if id == last + 1 + records.len() as u64 {
                    if message_timeline != timeline {
                        let previous_timeline = message::previous_timeline(message.headers.as_ref());
                        if id > 1 && previous_timeline != Some(timeline) {
                            return Err(self.divergence_error(&stream, id - 1).await?);
                        }
                        last = self.append(last, timeline, &records)?;
                        records.clear();
                        timeline = message_timeline;
                    }
                    records.push((type_no, message));
                } else {
                    return Err(transient(format!("record {id} arrived out of order")));
                }
            }

            last = self.append(last, timeline, &records)?;
            if last >= end {
                return Ok(());
            }
        }
    }

    /// Builds the error for a stream whose history has diverged from the log's.
    async fn divergence_error(&self, stream: &Stream, id: u64) -> Result<Error, Error> {
        Ok(match self.cluster.last_common_record(stream, self.log.reader()).await? {
            0 => Error::OtherLog { id, what: "this log never had it".to_owned() },
            after => Error::Diverged { after },
        })
    }

    /// Returns whether the local log has the same record as the JetStream stream. A record that carries no timeline
    /// (writer epoch) is compared only by type and payload.
    fn is_same(&self, id: u64, timeline: u64, type_no: TypeNo, message: &Message) -> Result<bool, Error> {
        let Some(id) = TransId::new(id) else { return Ok(true) };
        let reader = self.log.reader();
        if timeline > 0
            && reader.place(id).timeline() > 0
            && reader.look(Place::new(id, timeline))? != Likeness::Same
        {
            return Ok(false);
        }
        if reader.first_from(id) != id {
            return Ok(false);
        }
        let local = match self.log.read(id) {
            Err(rtrans::Error::Trimmed { .. }) => None,
            local => local?,
        };
        Ok(local.is_none_or(|local| local.type_no == type_no && local.bytes == message.payload))
    }

    /// Atomically appends records of one timeline (writer epoch) after the record `last`. Returns the id of the new
    /// last record.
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
