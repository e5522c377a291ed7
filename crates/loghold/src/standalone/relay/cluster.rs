//! The connection to the NATS servers and their JetStream stream, with the checks that acknowledged records are durable
//! there.
//!
//! A *timeline* identifies the records that one writer appends between two rollbacks, like a leader epoch in Kafka.

use std::path::PathBuf;
use std::time::Duration;

use async_nats::jetstream::context::{CreateStreamError, CreateStreamErrorKind, PublishErrorKind};
use async_nats::jetstream::message::PublishMessage;
use async_nats::jetstream::stream::{
    Config, DiscardPolicy, PersistenceMode, RetentionPolicy, StorageType, Stream,
};
use async_nats::jetstream::{self, Context, ErrorCode};
use async_nats::{ConnectErrorKind, ConnectOptions, ServerAddr};
use cli::terminal::notes::Notes;
use rtrans::{Likeness, Place, Reader, TransId};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::standalone::relay::error::Error;

/// The oldest supported NATS server. Earlier versions can lose acknowledged records.
const VERSION_MIN: [u64; 3] = [2, 15, 1];

/// The key in the JetStream stream's metadata that records a failover. Its value is the timeline (writer epoch) of the
/// new primary log.
pub(crate) const FAILOVER_KEY: &str = "loghold-taken-over";

/// The maximum number of unacknowledged records in flight.
pub(crate) const IN_FLIGHT_MAX: usize = 1024;

/// The timeouts for NATS requests and for publish acknowledgements. They are short, so that a retry soon finds the new
/// JetStream leader if the old one has died. All records in flight must be stored within the acknowledgement timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const ACK_TIMEOUT: Duration = Duration::from_secs(3);
const PING_INTERVAL: Duration = Duration::from_secs(2);

/// A sequence number that no JetStream stream reaches. A publish that names it as the expected last sequence is always
/// rejected, and the error reveals the actual last sequence.
const UNREACHABLE_SEQUENCE: u64 = 1 << 62;
const BARRIER_ATTEMPTS_MAX: usize = 100;

/// The configuration of the NATS cluster and of the stream that replicates a log.
#[derive(Clone, Debug)]
pub(crate) struct Cluster {
    /// The seed servers, such as `nats://one.example:4222`. The other servers are discovered from them.
    pub(crate) servers: Vec<String>,
    /// The name of the stream, which is created if it is missing.
    pub(crate) stream: String,
    /// The replication factor of a newly created stream.
    pub(crate) replicas: usize,
    /// The monitoring addresses of the servers, such as `one.example:8222`, used to check that each server fsyncs
    /// before it acknowledges.
    pub(crate) monitors: Vec<String>,
    /// A file with credentials, as `nsc` writes it.
    pub(crate) credentials: Option<PathBuf>,
    /// PEM files of certificate authorities to trust, in addition to those of the system.
    pub(crate) ca_files: Vec<PathBuf>,
    pub(crate) notes: Notes,
}

impl Cluster {
    pub(crate) fn log_connected(&self, last: u64) {
        let end = if last == 0 { "is empty".to_owned() } else { format!("ends with record {last}") };
        self.notes.note(&format!("connected; the stream {end}"));
    }

    pub(crate) fn log_retry(&self, reason: &str) {
        self.notes.note(&format!("waiting to retry: {reason}"));
    }

    /// Returns the NATS subject of a timeline (writer epoch). The JetStream stream accepts only one subject at a time,
    /// so changing that subject fences the senders of all other timelines.
    pub(crate) fn subject(&self, timeline: u64) -> String {
        match timeline {
            0 => format!("loghold.{}", self.stream),
            timeline => format!("loghold.{}.{timeline}", self.stream),
        }
    }

    /// Parses the timeline (writer epoch) in a NATS subject. Returns 0 for subjects that earlier Loghold versions
    /// wrote, and for records that predate timelines.
    pub(crate) fn timeline_of(&self, subject: &str) -> u64 {
        let timeline = subject.strip_prefix(&self.subject(0)).and_then(|rest| rest.strip_prefix('.'));
        timeline.and_then(|timeline| timeline.parse().ok()).unwrap_or(0)
    }

    /// Returns the id of the last record that the stream and the log have in common. The common records form a prefix,
    /// so a binary search finds it.
    pub(crate) async fn last_common_record(&self, stream: &Stream, log: &Reader) -> Result<u64, Error> {
        let state = stream.get_info().await.map_err(transient)?.state;
        let end = (log.next_id().get() - 1).min(state.last_sequence);
        let mut common = state.first_sequence.saturating_sub(1);
        let mut diverged = end + 1;
        while common + 1 < diverged {
            let middle = common.midpoint(diverged);
            let remote = stream.get_raw_message(middle).await.map_err(transient)?;
            let Some(id) = TransId::new(middle) else { return Ok(0) };
            let is_same = match self.timeline_of(&remote.subject) {
                // The JetStream message's subject names no timeline (writer epoch), so only its payload can be compared
                // with the local record.
                0 => log.read(id)?.is_some_and(|local| local.bytes == remote.payload),
                timeline => log.look(Place::new(id, timeline))? == Likeness::Same,
            };
            *(if is_same { &mut common } else { &mut diverged }) = middle;
        }
        Ok(common)
    }

    /// Returns the timeline (writer epoch) whose subject the JetStream stream currently accepts.
    pub(crate) fn accepted_timeline(&self, config: &Config) -> u64 {
        config.subjects.first().map_or(0, |subject| self.timeline_of(subject))
    }

    /// Fences other senders by making the JetStream stream accept only `timeline` (a writer epoch), and returns the
    /// stream's last sequence at that moment. Messages that other senders have in flight are either stored up to that
    /// sequence, or rejected.
    pub(crate) async fn fence(
        &self,
        context: &Context,
        timeline: u64,
        metadata: Option<(&str, String)>,
    ) -> Result<u64, Error> {
        let mut config =
            context.get_stream(&self.stream).await.map_err(transient)?.cached_info().config.clone();
        config.subjects = vec![self.subject(timeline)];
        config.metadata.extend(metadata.map(|(name, value)| (name.to_owned(), value)));
        context.update_stream(&config).await.map_err(|error| stream_error(&error))?;
        let barrier =
            || PublishMessage::build().payload("".into()).expected_last_sequence(UNREACHABLE_SEQUENCE);
        for _ in 0..BARRIER_ATTEMPTS_MAX {
            let sent = context.send_publish(self.subject(timeline), barrier()).await.map_err(transient)?;
            match sent.await {
                Err(error) if error.kind() == PublishErrorKind::WrongLastSequence => {
                    let text = error.to_string();
                    let end = text.split("sequence: ").last().and_then(|rest| {
                        rest.split(|letter: char| !letter.is_ascii_digit()).next()?.parse().ok()
                    });
                    return end.ok_or_else(|| {
                        transient(format!("a NATS server did not report the end of the stream: {text}"))
                    });
                }
                // Retry, because the JetStream stream was just reconfigured to accept another subject, and that may not
                // have reached all NATS servers yet.
                Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
                Ok(_) => {
                    return Err(transient("a NATS server accepted a message that it should have rejected"));
                }
            }
        }
        Err(transient("the NATS servers do not accept records of this timeline yet"))
    }

    /// Connects to the cluster, and rejects servers that could lose an acknowledged record.
    pub(crate) async fn connect(&self) -> Result<Context, Error> {
        let mut options =
            ConnectOptions::new().name("loghold").ping_interval(PING_INTERVAL).reconnect_delay_callback(
                |tries| Duration::from_millis(20 * u64::try_from(tries).unwrap_or(12).clamp(1, 12)),
            );
        if let Some(file) = &self.credentials {
            let read = options.credentials_file(file).await;
            options = read.map_err(|error| Error::Unsafe(format!("{}: {error}", file.display())))?;
        }
        options =
            self.ca_files.iter().fold(options, |options, file| options.add_root_certificates(file.clone()));
        let servers: Vec<&str> = self.servers.iter().map(String::as_str).collect();
        let named = self.servers.iter().filter_map(|server| server.parse::<ServerAddr>().ok());
        if let Some(server) = named.into_iter().find(ServerAddr::has_user_pass) {
            let user = server.username().unwrap_or_default().to_owned();
            options = match server.password() {
                Some(password) => options.user_and_password(user, password.to_owned()),
                None => options.token(user),
            };
        }

        let client = options.connect(servers).await.map_err(|error| match error.kind() {
            ConnectErrorKind::AuthorizationViolation | ConnectErrorKind::Authentication => Error::Unsafe(format!(
                "NATS authentication failed ({error}): give --creds FILE, or put the user and password in \
                 the address, as in nats://user:password@one:4222"
            )),
            ConnectErrorKind::Configuration | ConnectErrorKind::ServerParse => Error::Unsafe(error.to_string()),
            _ => transient(error),
        })?;

        let version = client.server_info().version;
        if parse_version(&version) < VERSION_MIN.to_vec() {
            let [major, minor, patch] = VERSION_MIN;
            let message = format!(
                "a NATS server has version {version}, and versions before {major}.{minor}.{patch} can lose \
                 acknowledged records: upgrade it"
            );
            return Err(Error::Unsafe(message));
        }

        let mut unreachable = Vec::new();
        for monitor in &self.monitors {
            match ensure_sync_always(monitor).await {
                // The fsync check fails as transient only if all NATS servers are unreachable, because one may be down
                // for a long time while the others continue.
                Err(Error::Transient(reason)) => unreachable.push(reason),
                result => result?,
            }
        }
        if let Some(reason) = unreachable.first().filter(|_| unreachable.len() == self.monitors.len()) {
            return Err(transient(reason));
        }
        for reason in unreachable {
            self.notes.note(&format!(
                "{reason}: cannot verify that this NATS server calls fsync before it acknowledges"
            ));
        }
        if self.monitors.is_empty() {
            self.notes.note(
                "cannot verify that the NATS servers call fsync before they acknowledge: give their \
                 monitoring addresses with --monitor",
            );
        }

        let context = jetstream::ContextBuilder::new()
            .timeout(REQUEST_TIMEOUT)
            .ack_timeout(ACK_TIMEOUT)
            .max_ack_inflight(2 * IN_FLIGHT_MAX);
        Ok(context.build(client))
    }

    /// Returns the JetStream stream, after checking its configuration. If the stream is missing and `first` is given,
    /// creates it with `first` as its first record id.
    pub(crate) async fn stream(&self, context: &Context, first: Option<Place>) -> Result<Stream, Error> {
        let Some(first) = first else {
            let stream = context.get_stream(&self.stream).await.map_err(transient)?;
            ensure_durable_config(&stream.cached_info().config, 1)?;
            return Ok(stream);
        };
        let timeline = first.timeline();
        let first = first.id.get();
        let config = Config {
            name: self.stream.clone(),
            subjects: vec![self.subject(timeline)],
            storage: StorageType::File,
            num_replicas: self.replicas,
            // A full stream must reject new records instead of discarding old ones.
            discard: DiscardPolicy::New,
            deny_delete: true,
            first_sequence: (first > 1).then_some(first),
            ..Config::default()
        };
        let stream = context.get_or_create_stream(config).await.map_err(|error| stream_error(&error))?;
        ensure_durable_config(&stream.cached_info().config, self.replicas)?;
        Ok(stream)
    }
}

/// Rejects a stream whose configuration could lose acknowledged records, and lists all settings to change.
fn ensure_durable_config(config: &Config, replicas: usize) -> Result<(), Error> {
    let is_default_persistence = config.persist_mode.is_none_or(|mode| mode == PersistenceMode::Default);
    let more_replicas = format!("`num_replicas` to {replicas}, or lower --replicas");
    let requirements = [
        (config.storage == StorageType::File, "`storage` to file"),
        (config.retention == RetentionPolicy::Limits, "`retention` to limits"),
        (config.discard == DiscardPolicy::New, "`discard` to new"),
        (config.max_age.is_zero(), "`max_age` to 0"),
        (config.max_messages_per_subject <= 0, "`max_msgs_per_subject` to -1"),
        (config.deny_delete, "`deny_delete`"),
        (!config.no_ack, "`no_ack` to false"),
        (is_default_persistence, "`persist_mode` to default"),
        (config.num_replicas >= replicas, &more_replicas),
        (config.mirror.is_none() && config.sources.is_none(), "no mirror and no sources"),
    ];
    let violations: Vec<&str> =
        requirements.into_iter().filter(|(is_met, _)| !is_met).map(|(_, message)| message).collect();
    if violations.is_empty() {
        return Ok(());
    }
    let message = format!(
        "the stream {} could lose records that it has acknowledged: set {}",
        config.name,
        violations.join(", ")
    );
    Err(Error::Unsafe(message))
}

/// JetStream errors that persist until the configuration is changed. All others are treated as transient, such as those
/// of an unreachable server.
const PERMANENT_ERRORS: [ErrorCode; 3] = [
    ErrorCode::STREAM_REPLICAS_NOT_SUPPORTED,
    ErrorCode::STREAM_INVALID_CONFIG,
    ErrorCode::STREAM_SUBJECT_OVERLAP,
];

/// Classifies an error from creating or updating the stream as permanent or transient.
fn stream_error(error: &CreateStreamError) -> Error {
    match error.kind() {
        CreateStreamErrorKind::JetStream(rejection) if PERMANENT_ERRORS.contains(&rejection.error_code()) => {
            let is_single_server = rejection.error_code() == ErrorCode::STREAM_REPLICAS_NOT_SUPPORTED;
            let hint = if is_single_server { ": a single server needs --replicas 1" } else { "" };
            Error::Unsafe(format!("the NATS servers rejected the stream: {rejection}{hint}"))
        }
        _ => transient(error),
    }
}

/// Wraps an error as transient, so that the caller retries.
pub(crate) fn transient(error: impl std::fmt::Display) -> Error {
    Error::Transient(error.to_string())
}

/// Parses the numeric components of a version, and ignores a pre-release suffix.
fn parse_version(version: &str) -> Vec<u64> {
    let plain = version.split('-').next().unwrap_or_default();
    plain.split('.').map(|number| number.parse().unwrap_or_default()).collect()
}

/// Checks through a server's monitoring endpoint that it fsyncs before it acknowledges (`sync_always`).
async fn ensure_sync_always(monitor: &str) -> Result<(), Error> {
    let address = monitor.trim().trim_start_matches("http://").trim_end_matches('/');
    let exchange = async {
        let mut connection = TcpStream::connect(address).await?;
        let request = format!("GET /jsz?config=true HTTP/1.0\r\nHost: {address}\r\n\r\n");
        connection.write_all(request.as_bytes()).await?;
        let mut response = String::new();
        connection.take(1 << 20).read_to_string(&mut response).await?;
        Ok::<String, std::io::Error>(response)
    };
    let response = timeout(REQUEST_TIMEOUT, exchange)
        .await
        .map_err(|_| Error::Transient(format!("{address} does not respond")))?;
    let response = response.map_err(|error| Error::Transient(format!("{address}: {error}")))?;

    let body = response.split_once("\r\n\r\n").map_or_default(|(_, body)| body);
    let status: Value = serde_json::from_str(body).map_err(|_| {
        Error::Unsafe(format!("{address} is not the monitoring address of a NATS server with JetStream"))
    })?;

    if status.pointer("/config/sync_always") == Some(&Value::Bool(true)) {
        return Ok(());
    }
    if status.pointer("/disabled") == Some(&Value::Bool(true)) {
        return Err(Error::Transient(format!(
            "JetStream is disabled at {address}, possibly because its disk is full"
        )));
    }
    let problem = "acknowledges before fsync, so a power failure can lose acknowledged records";
    Err(Error::Unsafe(format!(
        "the server at {address} {problem}: set `jetstream {{ sync_interval: always }}`"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_by_their_numbers() {
        assert!(parse_version("2.9.25") < VERSION_MIN.to_vec());
        assert!(parse_version("2.15.1-RC.2") >= VERSION_MIN.to_vec());
        assert!(parse_version("2.100.0") > VERSION_MIN.to_vec());
    }
}
