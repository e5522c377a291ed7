//! `Broker`: what all connections share. `Caller`: the sender of one request, and what it may do.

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

/// Clients repeat what was refused many times a second. So a message is printed only once within this time, and only so
/// many different ones are.
const SAID_FOR: Duration = Duration::from_mins(10);
const SAID_MAX: usize = 100;

/// A message is cut after so many characters, because it may quote a client.
const MESSAGE_CHARACTERS_MAX: usize = 600;

/// The most requests that use a thread at the same time.
const THREADS_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct Broker {
    pub(super) daemon: Arc<Daemon>,
    pub(super) streams: Streams,
    pub(super) meetings: Meetings,
    said: Mutex<HashMap<String, Duration>>,
    threads: Semaphore,
}

#[derive(Clone, Debug)]
pub(super) struct Caller {
    pub(super) broker: Arc<Broker>,
    /// The name that the client has given itself.
    pub(super) client: String,
    pub(super) peer: IpAddr,
    /// The address at which it is to find this broker.
    pub(super) node: Node,
    pub(super) sender: Sender,
    /// It ends with the connection.
    pub(super) alive: Arc<()>,
}

impl Broker {
    pub(super) fn new(daemon: &Arc<Daemon>) -> Broker {
        let (streams, (meetings, said)) = (daemon.streams.clone(), Default::default());
        Broker { daemon: Arc::clone(daemon), streams, meetings, said, threads: Semaphore::new(THREADS_MAX) }
    }

    /// Prints a message, unless the same one was printed a short while ago.
    pub(super) fn say(&self, mut message: String) {
        message.truncate(message.floor_char_boundary(MESSAGE_CHARACTERS_MAX));
        let (now, mut said) = (Clock::system().monotonic(), locked(&self.said));
        said.retain(|_, at| now.saturating_sub(*at) < SAID_FOR);
        if said.len() < SAID_MAX && !said.contains_key(&message) {
            said.insert(message.clone(), now);
            drop(said);
            self.daemon.notes().say(&message);
        }
    }
}

impl Caller {
    /// Names a refusal in the daemon's output, because most clients show only its code.
    pub(super) fn told(&self, refusal: Refusal) -> Refusal {
        self.broker.say(format!("{self} was refused: {refusal}"));
        refusal
    }

    /// Counts a refusal of records. A cause that HTTP has too gets the same name there and here.
    pub(super) fn count_refused(&self, topic: &str, refusal: &Refusal) {
        let reason = match refusal.code {
            Code::TopicAuthorizationFailed => "no_scope".to_owned(),
            Code::MessageTooLarge => "too_large".to_owned(),
            Code::KafkaStorageError => "busy".to_owned(),
            Code::UnknownTopicOrPartition => "no_stream".to_owned(),
            code => format!("{code:?}"),
        };
        let _printed_when_told =
            self.broker.daemon.note_refused(topic, &self.sender, (&reason, &refusal.why));
    }

    /// Leaves a line in the daemon's output for something that the caller has removed, even with `--quiet`.
    pub(super) fn tell_removed(&self, what: &str) {
        let line = format!("{self} has removed {what}");
        self.broker.daemon.notes().tell(&line);
    }

    /// Fails unless the caller's token has a scope for a topic.
    pub(super) fn expect_for(&self, scope: Scope, topic: &str) -> Outcome<()> {
        self.expect(scope, Code::TopicAuthorizationFailed)?;
        let why = || format!("its token lacks the scope {} for the stream {topic}", scope.name());
        self.sender
            .rights
            .has_for(scope, topic)
            .then_some(())
            .ok_or_else(|| self.told(Code::TopicAuthorizationFailed.because(why())))
    }

    /// Fails with this code unless the caller's token has a scope for some streams.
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

    /// Fails unless this is the number of one of so many partitions.
    pub(super) fn partition_among(&self, stream: &Stream, count: u32, number: i32) -> Outcome<u32> {
        u32::try_from(number).ok().filter(|number| *number < count).ok_or_else(|| {
            let why = format!(
                "it asks for partition {number} of {}, which has {}",
                stream.name(),
                counted(count, "partition")
            );
            self.told(Code::UnknownTopicOrPartition.because(why))
        })
    }

    /// Waits for a change that needs a thread.
    pub(super) async fn change<C: Change>(&self, to: To<'_>, change: C) -> Result<C::Done, Error> {
        self.broker.streams.change_holding(to, change, self.broker.threads.acquire().await).await
    }

    /// Does work that may wait for the disk, or that takes long, in a thread.
    pub(super) async fn in_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Caller) -> T + Send + 'static,
    ) -> T {
        let (_turn, caller) = (self.broker.threads.acquire().await, self.clone());
        match tokio::task::spawn_blocking(move || work(&caller)).await {
            Ok(done) => done,
            // The connection ends with the panic of its work, or with the runtime.
            Err(error) => std::panic::resume_unwind(error.try_into_panic().unwrap_or_else(|_| Box::new(()))),
        }
    }
}

impl std::fmt::Display for Caller {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the Kafka client {:?} ", self.client)?;
        self.sender.rights.name.iter().try_for_each(|name| write!(f, "of {name} "))?;
        write!(f, "at {}", self.peer)
    }
}

/// Clients try again after this refusal.
pub(super) fn busy(busy: budget::Busy) -> Refusal {
    Code::KafkaStorageError.because(busy.to_string())
}

/// Returns the error of a stream in Kafka's terms. Clients try again after a failure of the storage.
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

/// Answers each partition of some topics.
pub(super) fn each<T, U>(topics: &Topics<T>, mut answer: impl FnMut(&str, i32, &T) -> U) -> Topics<U> {
    let topic = |(name, parts): &(String, Vec<(i32, T)>)| {
        (name.clone(), parts.iter().map(|(number, part)| (*number, answer(name, *number, part))).collect())
    };
    topics.iter().map(topic).collect()
}

/// Returns a number that no other call returns, also after a restart.
pub(super) fn random() -> u64 {
    RandomState::new().hash_one(Clock::system().wall())
}
