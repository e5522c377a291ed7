//! The state that all Kafka connections share, the per-client request context with its authorization checks, and the
//! mapping from stream errors to Kafka error codes.

use std::net::IpAddr;
use std::sync::Arc;

use kafka_wire::{BrokerAddress, ErrorCode, KafkaError, KafkaResult, PerPartition};
use quantity::counted;
use rtrans::Error as Log;
use streams::{Change, Error, NamedStream, Streams, Target};
use tokio::sync::Semaphore;

use crate::auth::permissions::Scope;
use crate::kafka::coordinator::GroupCoordinator;
use crate::kafka::schema_cache::SchemaCache;
use crate::limits::rate_limited_log::RateLimitedLog;
use crate::limits::rejections::ClientInfo;
use crate::state::ServerState;

/// The maximum number of requests that use a blocking thread concurrently.
const BLOCKING_THREADS_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct Broker {
    pub(super) server: Arc<ServerState>,
    pub(super) streams: Streams,
    pub(super) coordinator: GroupCoordinator,
    pub(super) schemas: SchemaCache,
    log: RateLimitedLog,
    blocking_permits: Semaphore,
}

/// The client that sent a request: its identity, its permissions and its connection.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    pub(super) broker: Arc<Broker>,
    /// The client id from the request header.
    pub(super) client_id: String,
    pub(super) peer: IpAddr,
    /// The broker address to return to this client, unless an advertised address is configured.
    pub(super) broker_address: BrokerAddress,
    pub(super) sender: ClientInfo,
    /// A liveness token that is dropped with the connection. Streams hold weak references to it to track active
    /// readers.
    pub(super) alive: Arc<()>,
}

impl Broker {
    pub(super) fn new(server: &Arc<ServerState>) -> Broker {
        Broker {
            server: Arc::clone(server),
            streams: server.streams.clone(),
            coordinator: GroupCoordinator::default(),
            schemas: SchemaCache::default(),
            log: RateLimitedLog::default(),
            blocking_permits: Semaphore::new(BLOCKING_THREADS_MAX),
        }
    }

    /// Logs a message, unless it was logged recently or too many others were.
    pub(super) fn log_rate_limited(&self, message: String) {
        self.log.note(&self.server.notes(), message);
    }
}

impl Caller {
    /// Logs an error and returns it. Most clients show only the error code, so the server log is the only place for the
    /// message.
    pub(super) fn log_error(&self, error: KafkaError) -> KafkaError {
        self.broker.log_rate_limited(format!("{self} was rejected: {error}"));
        error
    }

    /// Counts a rejected produce request. Causes that also occur over HTTP use the same reason label.
    pub(super) fn count_rejection(&self, topic: &str, error: &KafkaError) {
        let reason = match error.code {
            ErrorCode::TopicAuthorizationFailed => "no_scope".to_owned(),
            ErrorCode::MessageTooLarge => "too_large".to_owned(),
            ErrorCode::KafkaStorageError => "busy".to_owned(),
            ErrorCode::UnknownTopicOrPartition => "no_stream".to_owned(),
            code => format!("{code:?}"),
        };
        let _logged_separately =
            self.broker.server.record_rejection(topic, &self.sender, &reason, &error.message);
    }

    /// Writes an audit line for something that the client deleted, even with `--quiet`.
    pub(super) fn log_deletion(&self, description: &str) {
        let line = format!("{self} has removed {description}");
        self.broker.server.notes().print_line(&line);
    }

    /// Fails unless the client's token has `scope` for the topic.
    pub(super) fn authorize_topic(&self, scope: Scope, topic: &str) -> KafkaResult<()> {
        self.authorize(scope, ErrorCode::TopicAuthorizationFailed)?;
        if !self.sender.permissions.allows(scope, topic) {
            let message = format!("the token lacks the scope {} for the stream {topic}", scope.name());
            return Err(self.log_error(ErrorCode::TopicAuthorizationFailed.with_message(message)));
        }
        Ok(())
    }

    /// Fails with `code` unless the client's token has `scope` for at least some streams.
    pub(super) fn authorize(&self, scope: Scope, code: ErrorCode) -> KafkaResult<()> {
        if self.sender.permissions.allows_any(scope) {
            Ok(())
        } else {
            Err(self.log_error(code.with_message(format!("the token lacks the scope {}", scope.name()))))
        }
    }

    pub(super) fn readable_stream(&self, topic: &str) -> KafkaResult<NamedStream> {
        self.authorize_topic(Scope::Read, topic)?;
        self.broker.streams.find(topic).map_err(to_kafka_error)
    }

    /// Validates a partition index from a request against the partition count.
    pub(super) fn validate_partition(
        &self,
        stream: &NamedStream,
        count: u32,
        index: i32,
    ) -> KafkaResult<u32> {
        u32::try_from(index).ok().filter(|index| *index < count).ok_or_else(|| {
            let message = format!(
                "partition {index} does not exist in {}, which has {}",
                stream.name(),
                counted(count, "partition")
            );
            self.log_error(ErrorCode::UnknownTopicOrPartition.with_message(message))
        })
    }

    /// Applies a change through the write path. Holds one of the permits that limit how many Kafka requests use
    /// blocking threads.
    pub(super) async fn change<C: Change>(
        &self,
        target: Target<'_>,
        change: C,
    ) -> Result<C::Response, Error> {
        self.broker
            .streams
            .change_with_guard(target, change, self.broker.blocking_permits.acquire().await)
            .await
    }

    /// Runs disk I/O or CPU-heavy work on a blocking thread.
    pub(super) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Caller) -> T + Send + 'static,
    ) -> T {
        let _permit = self.broker.blocking_permits.acquire().await;
        let caller = self.clone();
        match streams::blocking(move || Ok::<T, Error>(work(&caller))).await {
            Ok(output) => output,
            // `work` has panicked, or the runtime is shutting down. Unwinding closes the client's connection.
            Err(error) => std::panic::resume_unwind(Box::new(error)),
        }
    }
}

impl std::fmt::Display for Caller {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the Kafka client {:?} ", self.client_id)?;
        if let Some(name) = &self.sender.permissions.name {
            write!(f, "of {name} ")?;
        }
        write!(f, "at {}", self.peer)
    }
}

/// Maps an exhausted memory budget to a retriable Kafka error.
pub(super) fn busy_error(busy: budget::PoolExhaustedError) -> KafkaError {
    ErrorCode::KafkaStorageError.with_message(busy.to_string())
}

/// Maps a stream error to a Kafka error. The fallback, `KafkaStorageError`, is retriable.
#[expect(clippy::needless_pass_by_value, reason = "it is given to map_err")]
pub(super) fn to_kafka_error(error: Error) -> KafkaError {
    let code = match &error {
        Error::NoStream(_) => ErrorCode::UnknownTopicOrPartition,
        Error::Invalid(_) | Error::NameTaken { .. } => ErrorCode::InvalidTopic,
        Error::TooManyStreams(_) => ErrorCode::PolicyViolation,
        Error::TooLarge(_) | Error::Log(Log::TooLarge { .. }) => ErrorCode::MessageTooLarge,
        Error::OutOfSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
        Error::StaleEpoch(_) => ErrorCode::InvalidProducerEpoch,
        Error::AmbiguousId(_)
        | Error::Log(Log::Trimmed { .. } | Log::BeyondEnd { .. } | Log::RolledBack { .. }) => {
            ErrorCode::OffsetOutOfRange
        }
        Error::Log(Log::Corrupt(_)) => ErrorCode::CorruptMessage,
        _ => ErrorCode::KafkaStorageError,
    };
    code.with_message(error.to_string())
}

/// Maps each partition of a request to its result, and keeps the grouping by topic.
pub(super) fn map_partitions<T, U>(
    topics: &PerPartition<T>,
    mut handle: impl FnMut(&str, i32, &T) -> U,
) -> PerPartition<U> {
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
    getrandom::u64().expect("Linux provides random bytes")
}
