//! `Cluster`: the servers and the stream, and the checks that an acknowledged record is safe there.

use std::path::PathBuf;
use std::time::Duration;

use async_nats::jetstream::context::{CreateStreamError, CreateStreamErrorKind, PublishErrorKind};
use async_nats::jetstream::message::PublishMessage;
use async_nats::jetstream::stream::{
    Config, DiscardPolicy, PersistenceMode, RetentionPolicy, StorageType, Stream,
};
use async_nats::jetstream::{self, Context, ErrorCode};
use async_nats::{ConnectErrorKind, ConnectOptions, ServerAddr};
use rtrans::{Likeness, Place, Reader, TransId};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::relay::error::Error;
use crate::terminal::notes::Notes;

/// Earlier servers can lose acknowledged records.
const VERSION_MIN: [u64; 3] = [2, 15, 1];

/// An entry in the stream's metadata: a machine has taken the stream over, with this timeline.
pub(crate) const TAKEN_OVER: &str = "loghold-taken-over";

/// How many records may wait for an acknowledgement.
pub(crate) const WINDOW: usize = 1024;

/// How long to wait for the servers. Their leader may have died, so it is better to ask again soon. All
/// records that are under way have to be stored within this time.
const ANSWER_MAX: Duration = Duration::from_secs(2);
const ACK_MAX: Duration = Duration::from_secs(3);
const PING_EVERY: Duration = Duration::from_secs(2);

/// A number that no stream reaches. The refusal of it says where the stream ends.
const NO_SEQUENCE: u64 = 1 << 62;
const BARRIERS_MAX: usize = 100;

/// The servers and the stream that keep a log.
#[derive(Clone, Debug)]
pub(crate) struct Cluster {
    /// The addresses of the servers, such as `nats://one.example:4222`. A server that answers names the
    /// others.
    pub(crate) servers: Vec<String>,
    /// The name of the stream, which is created if it is missing.
    pub(crate) stream: String,
    /// How many servers keep each record of a new stream.
    pub(crate) replicas: usize,
    /// The monitoring addresses of the servers, such as `one.example:8222`. They show whether a server syncs
    /// before it answers.
    pub(crate) monitors: Vec<String>,
    /// A file with credentials, as `nsc` writes it.
    pub(crate) credentials: Option<PathBuf>,
    /// PEM files of certificate authorities to trust, in addition to those of the system.
    pub(crate) ca_files: Vec<PathBuf>,
    pub(crate) notes: Notes,
}

impl Cluster {
    pub(crate) fn say_connected(&self, last: u64) {
        let end = if last == 0 { "is empty".to_owned() } else { format!("ends with record {last}") };
        self.notes.say(&format!("connected; the stream {end}"));
    }

    pub(crate) fn say_it_waits(&self, why: &str) {
        self.notes.say(&format!("waits, and tries again: {why}"));
    }

    /// Returns the subject for the messages of a timeline. The stream accepts one timeline at a time, so
    /// changing it shuts out all other senders.
    pub(crate) fn subject(&self, timeline: u64) -> String {
        match timeline {
            0 => format!("loghold.{}", self.stream),
            timeline => format!("loghold.{}.{timeline}", self.stream),
        }
    }

    /// Returns the timeline in a subject. 0 for subjects of earlier versions, and for records from before
    /// timelines were kept.
    pub(crate) fn timeline_of(&self, subject: &str) -> u64 {
        let timeline = subject.strip_prefix(&self.subject(0)).and_then(|rest| rest.strip_prefix('.'));
        timeline.and_then(|timeline| timeline.parse().ok()).unwrap_or(0)
    }

    /// Returns the last record that the stream and the log both have. All records up to there are the same,
    /// so a binary search finds it.
    pub(crate) async fn shared(&self, stream: &Stream, log: &Reader) -> Result<u64, Error> {
        let state = stream.get_info().await.map_err(passing)?.state;
        let end = (log.next_id().get() - 1).min(state.last_sequence);
        let (mut shared, mut other) = (state.first_sequence.saturating_sub(1), end + 1);
        while shared + 1 < other {
            let middle = shared.midpoint(other);
            let there = stream.get_raw_message(middle).await.map_err(passing)?;
            let Some(id) = TransId::new(middle) else { return Ok(0) };
            let is_ours = match self.timeline_of(&there.subject) {
                // The message does not name its timeline.
                0 => log.read(id)?.is_some_and(|ours| ours.bytes == there.payload),
                timeline => log.look(Place::new(id, timeline))? == Likeness::Same,
            };
            *(if is_ours { &mut shared } else { &mut other }) = middle;
        }
        Ok(shared)
    }

    /// Returns the timeline that a stream accepts now.
    pub(crate) fn taken_by(&self, config: &Config) -> u64 {
        config.subjects.first().map_or(0, |subject| self.timeline_of(subject))
    }

    /// Makes the stream accept records of this timeline only, and returns its last record at that moment.
    /// Messages that other senders have under way are either before it, or refused.
    pub(crate) async fn begin(
        &self,
        context: &Context,
        timeline: u64,
        mark: Option<(&str, String)>,
    ) -> Result<u64, Error> {
        let mut config =
            context.get_stream(&self.stream).await.map_err(passing)?.cached_info().config.clone();
        config.subjects = vec![self.subject(timeline)];
        config.metadata.extend(mark.map(|(name, value)| (name.to_owned(), value)));
        context.update_stream(&config).await.map_err(|error| of_stream(&error))?;
        let barrier = || PublishMessage::build().payload("".into()).expected_last_sequence(NO_SEQUENCE);
        for _ in 0..BARRIERS_MAX {
            let sent = context.send_publish(self.subject(timeline), barrier()).await.map_err(passing)?;
            match sent.await {
                Err(error) if error.kind() == PublishErrorKind::WrongLastSequence => {
                    let text = error.to_string();
                    let end = text.split("sequence: ").last().and_then(|rest| {
                        rest.split(|letter: char| !letter.is_ascii_digit()).next()?.parse().ok()
                    });
                    return end.ok_or_else(|| {
                        passing(format!("a server does not say where the stream ends: {text}"))
                    });
                }
                // Some servers do not know the new subject yet.
                Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
                Ok(_) => return Err(passing("a server took a message that it had to refuse")),
            }
        }
        Err(passing("the servers take no records of this timeline yet"))
    }

    /// Connects, and refuses servers that could lose an acknowledged record.
    pub(crate) async fn connect(&self) -> Result<Context, Error> {
        let mut options =
            ConnectOptions::new().name("loghold").ping_interval(PING_EVERY).reconnect_delay_callback(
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
                "the servers refuse the login ({error}): give --creds FILE, or user and password in the address, as in \
                 nats://user:password@one:4222"
            )),
            ConnectErrorKind::Configuration | ConnectErrorKind::ServerParse => Error::Unsafe(error.to_string()),
            _ => passing(error),
        })?;
        let version = client.server_info().version;
        if numbers(&version) < VERSION_MIN.to_vec() {
            let [major, minor, patch] = VERSION_MIN;
            let what = format!(
                "a server has version {version}, and earlier ones than {major}.{minor}.{patch} can lose acknowledged records: upgrade it"
            );
            return Err(Error::Unsafe(what));
        }
        let mut unseen = Vec::new();
        for monitor in &self.monitors {
            match expect_syncs(monitor).await {
                // One of them may be away for long while the others continue.
                Err(Error::Passing(why)) => unseen.push(why),
                seen => seen?,
            }
        }
        if let Some(why) = unseen.first().filter(|_| unseen.len() == self.monitors.len()) {
            return Err(passing(why));
        }
        for why in unseen {
            self.notes.say(&format!("{why}: it is not known whether this server syncs before it answers"));
        }
        if self.monitors.is_empty() {
            self.notes.say("it is not known whether the servers sync before they answer: name their monitoring addresses with --monitor");
        }
        let context = jetstream::ContextBuilder::new()
            .timeout(ANSWER_MAX)
            .ack_timeout(ACK_MAX)
            .max_ack_inflight(2 * WINDOW);
        Ok(context.build(client))
    }

    /// Returns the stream. If it has to be created, it begins with the record `first`.
    pub(crate) async fn stream(&self, context: &Context, first: Option<Place>) -> Result<Stream, Error> {
        let Some(first) = first else {
            let stream = context.get_stream(&self.stream).await.map_err(passing)?;
            expect_safe(&stream.cached_info().config, 1)?;
            return Ok(stream);
        };
        let (first, timeline) = (first.id.get(), first.timeline());
        let config = Config {
            name: self.stream.clone(),
            subjects: vec![self.subject(timeline)],
            storage: StorageType::File,
            num_replicas: self.replicas,
            // A full stream refuses new records, instead of forgetting old ones.
            discard: DiscardPolicy::New,
            deny_delete: true,
            first_sequence: (first > 1).then_some(first),
            ..Config::default()
        };
        let stream = context.get_or_create_stream(config).await.map_err(|error| of_stream(&error))?;
        expect_safe(&stream.cached_info().config, self.replicas)?;
        Ok(stream)
    }
}

/// Refuses a stream that could lose acknowledged records. It needs all of these properties.
fn expect_safe(found: &Config, replicas: usize) -> Result<(), Error> {
    let is_usual = found.persist_mode.is_none_or(|mode| mode == PersistenceMode::Default);
    let more_replicas = format!("`num_replicas` to {replicas}, or name fewer with --replicas");
    let needed = [
        (found.storage == StorageType::File, "`storage` to file"),
        (found.retention == RetentionPolicy::Limits, "`retention` to limits"),
        (found.discard == DiscardPolicy::New, "`discard` to new"),
        (found.max_age.is_zero(), "`max_age` to 0"),
        (found.max_messages_per_subject <= 0, "`max_msgs_per_subject` to -1"),
        (found.deny_delete, "`deny_delete`"),
        (!found.no_ack, "`no_ack` to false"),
        (is_usual, "`persist_mode` to default"),
        (found.num_replicas >= replicas, &more_replicas),
        (found.mirror.is_none() && found.sources.is_none(), "no mirror and no sources"),
    ];
    let wrong: Vec<&str> = needed.into_iter().filter(|(is_so, _)| !is_so).map(|(_, what)| what).collect();
    if wrong.is_empty() {
        return Ok(());
    }
    let what = format!(
        "the stream {} could lose records that it has acknowledged: set {}",
        found.name,
        wrong.join(", ")
    );
    Err(Error::Unsafe(what))
}

/// Refusals that are repeated until somebody changes something. Others are temporary, as when a server is
/// away.
const LASTING: [ErrorCode; 3] = [
    ErrorCode::STREAM_REPLICAS_NOT_SUPPORTED,
    ErrorCode::STREAM_INVALID_CONFIG,
    ErrorCode::STREAM_SUBJECT_OVERLAP,
];

/// Returns why a stream could not be created or changed.
fn of_stream(error: &CreateStreamError) -> Error {
    match error.kind() {
        CreateStreamErrorKind::JetStream(refusal) if LASTING.contains(&refusal.error_code()) => {
            let is_alone = refusal.error_code() == ErrorCode::STREAM_REPLICAS_NOT_SUPPORTED;
            let hint = if is_alone { ": a single server takes --replicas 1" } else { "" };
            Error::Unsafe(format!("the servers refuse the stream: {refusal}{hint}"))
        }
        _ => passing(error),
    }
}

/// Returns a temporary error.
pub(crate) fn passing(error: impl std::fmt::Display) -> Error {
    Error::Passing(error.to_string())
}

/// Returns the numbers of a version, without anything after a hyphen.
fn numbers(version: &str) -> Vec<u64> {
    let plain = version.split('-').next().unwrap_or_default();
    plain.split('.').map(|number| number.parse().unwrap_or_default()).collect()
}

/// Checks in the settings of a server that it syncs before it answers.
async fn expect_syncs(monitor: &str) -> Result<(), Error> {
    let address = monitor.trim().trim_start_matches("http://").trim_end_matches('/');
    let asked = async {
        let mut connection = TcpStream::connect(address).await?;
        let request = format!("GET /jsz?config=true HTTP/1.0\r\nHost: {address}\r\n\r\n");
        connection.write_all(request.as_bytes()).await?;
        let mut answer = String::new();
        connection.take(1 << 20).read_to_string(&mut answer).await?;
        Ok::<String, std::io::Error>(answer)
    };
    let answer =
        timeout(ANSWER_MAX, asked).await.map_err(|_| Error::Passing(format!("{address} does not answer")))?;
    let answer = answer.map_err(|error| Error::Passing(format!("{address}: {error}")))?;
    let body = answer.split_once("\r\n\r\n").map(|(_, body)| body).unwrap_or_default();
    let told: Value = serde_json::from_str(body).map_err(|_| {
        Error::Unsafe(format!("{address} is no monitoring address of a server with JetStream"))
    })?;
    if told.pointer("/config/sync_always") == Some(&Value::Bool(true)) {
        return Ok(());
    }
    if told.pointer("/disabled") == Some(&Value::Bool(true)) {
        return Err(Error::Passing(format!("JetStream is off at {address}, as when its disk is full")));
    }
    let what = "answers before it syncs, so that a power cut takes acknowledged records";
    Err(Error::Unsafe(format!("the server at {address} {what}: set `jetstream {{ sync_interval: always }}`")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_by_their_numbers() {
        assert!(numbers("2.9.25") < VERSION_MIN.to_vec());
        assert!(numbers("2.15.1-RC.2") >= VERSION_MIN.to_vec());
        assert!(numbers("2.100.0") > VERSION_MIN.to_vec());
    }
}
