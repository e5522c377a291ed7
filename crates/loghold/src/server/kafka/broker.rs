//! The state that all Kafka connections share, the per-client request context with its authorization checks, and the
//! mapping from stream errors to Kafka error codes.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::{Clock, locked};
use kafka_wire::{Code, Node, Outcome, Refusal, Topics};
use quantity::counted;
use rtrans::Error as Log;
use streams::{Change, Error, Stream, Streams, To};
use tokio::sync::Semaphore;

use crate::server::daemon::Daemon;
use crate::server::kafka::meetings::Meetings;
use crate::server::refusals::Sender;
use crate::server::rights::Scope;

/// Log rate limiting. Clients retry rejected requests many times a second, so each message is logged once per window,
/// and the number of distinct messages per window is limited.
const SAID_FOR: Duration = Duration::from_mins(10);
const SAID_MAX: usize = 100;

/// Log messages are truncated to this length, because they may quote client input.
const MESSAGE_CHARACTERS_MAX: usize = 600;

/// The maximum number of requests that use a blocking thread concurrently.
const THREADS_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct Broker {
    pub(super) daemon: Arc<Daemon>,
    pub(super) streams: Streams,
    pub(super) meetings: Meetings,
    said: Mutex<HashMap<String, Duration>>,
    threads: Semaphore,
}

/// The client that sent a request: its identity, its permissions and its connection.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    pub(super) broker: Arc<Broker>,
    /// The client id from the request header.
    pub(super) client: String,
    pub(super) peer: IpAddr,
    /// The broker address to return to this client, unless an advertised address is configured.
    pub(super) node: Node,
    pub(super) sender: Sender,
    /// A liveness token that is dropped with the connection. Streams hold weak references to it to track active
    /// readers.
    pub(super) alive: Arc<()>,
}

impl Broker {
    pub(super) fn new(server: &Arc<Daemon>) -> Broker {
        Broker {
            daemon: Arc::clone(server),
            streams: server.streams.clone(),
            meetings: Meetings::default(),
            said: Mutex::default(),
            threads: Semaphore::new(THREADS_MAX),
        }
    }

    /// Logs a message, unless it was logged recently or too many others were.
    pub(super) fn say(&self, mut message: String) {
        message.truncate(message.floor_char_boundary(MESSAGE_CHARACTERS_MAX));
        let now = Clock::system().monotonic();
        let mut recent = locked(&self.said);
        recent.retain(|_, logged_at| now.saturating_sub(*logged_at) < SAID_FOR);
        if recent.len() < SAID_MAX && !recent.contains_key(&message) {
            recent.insert(message.clone(), now);
            drop(recent);
            self.daemon.notes().say(&message);
        }
    }
}

impl Caller {
    /// Logs an error and returns it. Most clients show only the error code, so the server log is the only place for the
    /// message.
    pub(super) fn told(&self, error: Refusal) -> Refusal {
        self.broker.say(format!("{self} was refused: {error}"));
        error
    }

    /// Counts a rejected produce request. Causes that also occur over HTTP use the same reason label.
    pub(super) fn count_refused(&self, topic: &str, error: &Refusal) {
        let reason = match error.code {
            Code::TopicAuthorizationFailed => "no_scope".to_owned(),
            Code::MessageTooLarge => "too_large".to_owned(),
            Code::KafkaStorageError => "busy".to_owned(),
            Code::UnknownTopicOrPartition => "no_stream".to_owned(),
            code => format!("{code:?}"),
        };
        let _logged_separately = self.broker.daemon.note_refused(topic, &self.sender, (&reason, &error.why));
    }

    /// Writes an audit line for something that the client deleted, even with `--quiet`.
    pub(super) fn tell_removed(&self, description: &str) {
        let line = format!("{self} has removed {description}");
        self.broker.daemon.notes().tell(&line);
    }

    /// Fails unless the client's token has `scope` for the topic.
    pub(super) fn expect_for(&self, scope: Scope, topic: &str) -> Outcome<()> {
        self.expect(scope, Code::TopicAuthorizationFailed)?;
        if !self.sender.rights.has_for(scope, topic) {
            let message = format!("its token lacks the scope {} for the stream {topic}", scope.name());
            return Err(self.told(Code::TopicAuthorizationFailed.because(message)));
        }
        Ok(())
    }

    /// Fails with `code` unless the client's token has `scope` for at least some streams.
    pub(super) fn expect(&self, scope: Scope, code: Code) -> Outcome<()> {
        if self.sender.rights.has_for_some(scope) {
            Ok(())
        } else {
            Err(self.told(code.because(format!("its token lacks the scope {}", scope.name()))))
        }
    }

    pub(super) fn stream_to_read(&self, topic: &str) -> Outcome<Stream> {
        self.expect_for(Scope::Read, topic)?;
        self.broker.streams.find(topic).map_err(refusal)
    }

    /// Validates a partition index from a request against the partition count.
    pub(super) fn partition_among(&self, stream: &Stream, count: u32, index: i32) -> Outcome<u32> {
        u32::try_from(index).ok().filter(|index| *index < count).ok_or_else(|| {
            let message = format!(
                "it asks for partition {index} of {}, which has {}",
                stream.name(),
                counted(count, "partition")
            );
            self.told(Code::UnknownTopicOrPartition.because(message))
        })
    }

    /// Applies a change through the write path, while holding a permit for a blocking thread.
    pub(super) async fn change<C: Change>(&self, target: To<'_>, change: C) -> Result<C::Done, Error> {
        self.broker.streams.change_holding(target, change, self.broker.threads.acquire().await).await
    }

    /// Runs disk I/O or CPU-heavy work on a blocking thread.
    pub(super) async fn in_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Caller) -> T + Send + 'static,
    ) -> T {
        let _permit = self.broker.threads.acquire().await;
        let caller = self.clone();
        match tokio::task::spawn_blocking(move || work(&caller)).await {
            Ok(output) => output,
            // Propagate the panic, which closes the connection. The only other cause is a runtime shutdown.
            Err(error) => std::panic::resume_unwind(error.try_into_panic().unwrap_or_else(|_| Box::new(()))),
        }
    }
}

impl std::fmt::Display for Caller {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the Kafka client {:?} ", self.client)?;
        if let Some(name) = &self.sender.rights.name {
            write!(f, "of {name} ")?;
        }
        write!(f, "at {}", self.peer)
    }
}

/// Maps an exhausted memory budget to a retriable Kafka error.
pub(super) fn busy(busy: budget::Busy) -> Refusal {
    Code::KafkaStorageError.because(busy.to_string())
}

/// Maps a stream error to a Kafka error. The fallback, `KafkaStorageError`, is retriable.
#[expect(clippy::needless_pass_by_value, reason = "it is given to map_err")]
pub(super) fn refusal(error: Error) -> Refusal {
    let code = match &error {
        Error::NoStream(_) => Code::UnknownTopicOrPartition,
        Error::Invalid(_) | Error::NameTaken(_) => Code::InvalidTopic,
        Error::TooManyStreams(_) => Code::PolicyViolation,
        Error::TooLarge(_) | Error::Log(Log::TooLarge { .. }) => Code::MessageTooLarge,
        Error::OutOfSequence { .. } => Code::OutOfOrderSequenceNumber,
        Error::OldEpoch(_) => Code::InvalidProducerEpoch,
        Error::OldId(_)
        | Error::Log(Log::Trimmed { .. } | Log::BeyondEnd { .. } | Log::RolledBack { .. }) => {
            Code::OffsetOutOfRange
        }
        Error::Log(Log::Corrupt(_)) => Code::CorruptMessage,
        _ => Code::KafkaStorageError,
    };
    code.because(error.to_string())
}

/// Maps each partition of a request to its result, and keeps the grouping by topic.
pub(super) fn each<T, U>(topics: &Topics<T>, mut handle: impl FnMut(&str, i32, &T) -> U) -> Topics<U> {
    let map_topic = |(name, partitions): &(String, Vec<(i32, T)>)| {
        (
            name.clone(),
            partitions.iter().map(|(index, value)| (*index, handle(name, *index, value))).collect(),
        )
    };
    topics.iter().map(map_topic).collect()
}

/// Returns a random id that is unique in practice, even across restarts.
pub(super) fn random() -> u64 {
    RandomState::new().hash_one(Clock::system().wall())
}
