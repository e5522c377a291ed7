//! Handlers that read, append to, trim and truncate a log, and manage its consumers. They serve both the single log at
//! `/v1/log` and named streams.

use std::sync::Arc;

use axum::body::Body;
use budget::Share;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::{once, unfold};
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::{Method, Response};
use rtrans::TransId;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use streams::{
    Append, Commit, Committed, Form, Join, Keep, KeepForNow, Leave, LogState, Read, RecordRef, Start, Stream,
    Streams, To, Trim, Truncate,
};
use tokio::sync::mpsc;

use crate::process::exit::Failure;
use crate::reports::path::PathReport;
use crate::reports::protocol::{Appended, FRAMES, Trimmed};
use crate::reports::served_log::RECORD_BYTES_MAX;
use crate::reports::table::ConsumerReport;
use crate::server::http::api::Api;
use crate::server::http::call::{Call, Client, blocking};
use crate::server::http::endless::endless;
use crate::server::http::headers::{IDEMPOTENCY_KEY, LAST_EVENT_ID, accepts, parsed, single};
use crate::server::http::intake::unpacked;
use crate::server::http::log_stream::{RUNS_BEHIND_MAX, RecordStream, Wanted};
use crate::server::http::parameters::{
    Age, Beginning, Count, Nothing, Record, Rule, Safety, Size, Switch, TypeNo, is_on,
};
use crate::server::http::reply::{Created, EVENTS, Json, LINES, Problem, break_off, streamed};
use crate::server::rights::{Rights, Scope};

/// Default record limit of a read without `follow`.
const RECORDS: u64 = 1000;

/// Per-record memory overhead until the record is written.
const RECORD_OVERHEAD: usize = 64;

/// The state of the log. Its fields are stable.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct LogReport {
    #[serde(flatten)]
    path: PathReport,
    first: Option<u64>,
    last: Option<u64>,
    /// The id of the next record. A log has one even if all its records were trimmed.
    next: u64,
    pub(super) consumers: Vec<ConsumerReport>,
    /// The rules of `--keep` that are in effect.
    keep: Vec<String>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Reading {
    /// The first record, given by its id or its `at`
    from: Option<Record>,
    /// Begin after the position of this consumer. A new consumer is created
    consumer: Option<String>,
    /// Where a new consumer begins, or a reader without one: `first`, `end`, or a time such as 15m ago
    start: Option<Beginning>,
    /// Only records of this type; repeatable
    #[serde(default, rename = "type")]
    types: Vec<TypeNo>,
    /// The most records to return
    limit: Option<Count>,
    /// Continue with new records as they arrive
    follow: Option<Switch>,
}

#[derive(Debug, Default, Deserialize, JsonSchema)]
pub(super) struct Appending {
    /// The type of the records
    #[serde(rename = "type")]
    pub(super) type_no: Option<TypeNo>,
    /// Answer when the records are safe: `disk` from a power cut (the default), `os` from the end of the program; `memory` means `os`
    pub(super) durability: Option<Safety>,
    /// Append only if this is the last record, given by its id or its `at`, even if it was trimmed; 0: if there has been none
    pub(super) behind: Option<Record>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Committing {
    /// The name of the consumer: 1 to 64 of a-z 0-9 . _ -
    name: String,
    /// The last record that the consumer no longer needs; 0: none. Give its `at`, which stays correct after a rollback, or its id
    position: Record,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Leaving {
    /// The name of the consumer
    name: String,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Trimming {
    /// The first record that stays
    before: Option<Count>,
    /// Remove records that are older than this, such as 7d
    older_than: Option<Age>,
    /// Keep this many of the last records
    keep_records: Option<Count>,
    /// Keep about this much of the last records, such as 10GiB, in whole data files
    keep_bytes: Option<Size>,
    /// Remove only records that all consumers have seen
    seen_by_all: Option<Switch>,
    /// Also remove records that a consumer has not seen
    force: Option<Switch>,
    /// Report what would remain, and remove nothing
    dry_run: Option<Switch>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Truncating {
    /// The last record that stays; 0 removes all
    last: Count,
    /// Also remove records that are sealed
    force: Option<Switch>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Keeping {
    /// Records to keep: an age such as 7d, a size such as 10GiB, `unseen` for those that a consumer has not seen, or `all`; repeatable
    keep: Vec<Rule>,
}

impl LogReport {
    pub(super) fn of(stream: &Stream, LogState { first, next, consumers, keep }: LogState) -> LogReport {
        LogReport {
            path: PathReport::new(stream.home().path()),
            first: first.map(TransId::get),
            last: first.and(next.previous()).map(TransId::get),
            next: next.get(),
            consumers: consumers.into_iter().map(ConsumerReport::from).collect(),
            keep: keep.iter().map(Keep::to_string).collect(),
        }
    }
}

fn stream_of(call: &Call) -> Result<Stream, Problem> {
    match &call.stream {
        Some(name) => Ok(call.api.streams().get(name)?),
        None => call.now.logs.offered.clone().ok_or_else(Problem::no_log),
    }
}

fn report(stream: &Stream) -> Result<Json<LogReport>, Problem> {
    Ok(Json(LogReport::of(stream, stream.state(usize::MAX)?)))
}

pub(super) fn state(call: &Call, _: Nothing) -> Result<Json<LogReport>, Problem> {
    report(&stream_of(call)?)
}

pub(super) async fn read(call: Call, params: Reading) -> Result<Response<Body>, Problem> {
    let start = match (params.from, params.start) {
        (Some(_), Some(_)) => return Err(Problem::contradiction("from", "start")),
        (Some(Record(from)), None) => Start::Record(from),
        (None, start) => start.map_or(Start::First, |start| start.0),
    };
    let read = Read {
        after: parsed(&call.headers, LAST_EVENT_ID, RecordRef::parse)?,
        consumer: params.consumer,
        start,
    };
    let follows = is_on(params.follow.as_ref());
    let options = Wanted {
        types: params.types.iter().map(|type_no| type_no.0).collect(),
        records_max: params.limit.map_or(if follows { u64::MAX } else { RECORDS }, |limit| limit.0),
        follows,
        as_events: accepts(&call.headers, EVENTS),
    };
    let stream = stream_of(&call)?;
    let server = &call.api.daemon;
    let permit = if follows { call.api.followers.take() } else { call.api.readers.take() }?;
    // A new consumer holds back log retention, so a `HEAD` request must not create one.
    if call.method == Method::GET
        && let Some(name) = read.consumer.clone()
    {
        ensure_not_of_others(call.api.streams(), &call.sender.rights, &name).await?;
        // An existing consumer bypasses the write path, so that it can still read from a fenced server.
        let exists = {
            let stream = stream.clone();
            let name = name.clone();
            blocking(move || Ok(stream.reader()?.consumer_status(&name)?.is_some())).await?
        };
        if !exists && server.streams.change(To::Stream(&stream), Join(name.clone(), start)).await? {
            say_joined(&call, &stream, &name);
        }
    }
    let media_type = if options.as_events { EVENTS } else { LINES };
    let running = server.running();
    let (sender, receiver) = mpsc::channel(RUNS_BEHIND_MAX);
    let is_named = call.stream.is_some();
    let opened = blocking(move || {
        let (follow, rollback) = stream.read(&read)?;
        // If the erased records cannot be determined, fail now with an error status rather than in mid-response.
        stream.erased_records()?;
        let named_log = if is_named { Some(stream.reader()?) } else { None };
        Ok((follow, rollback, named_log, stream))
    });
    let (follow, rollback, named_log, stream) = opened.await?;
    let pool = server.budget.answers.clone();
    let sending = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        RecordStream::new(stream, follow, named_log, options, sender, pool).send(rollback.as_ref(), &running)
    });
    // An incomplete read aborts the connection, so that it cannot look complete. A followed read just ends: it never
    // implies completeness, and its client reconnects.
    let end = once(async move {
        if follows || sending.await.unwrap_or(false) { None } else { Some(Err(break_off().await)) }
    });
    let batches = unfold(receiver, |mut receiver| async { Some((receiver.recv().await?, receiver)) });
    let body = Body::from_stream(batches.map(Ok).chain(end.filter_map(std::future::ready)));
    Ok(if follows { endless(media_type, body) } else { streamed(media_type, body) })
}

/// Authorization for Kafka consumer groups. A group's offsets are stored as log consumers, so without this check a
/// token could use the HTTP routes to hijack a group that belongs to streams it cannot read.
async fn ensure_not_of_others(
    streams: &Streams,
    permissions: &Arc<Rights>,
    consumer: &str,
) -> Result<(), Problem> {
    if !streams::is_of_group(consumer) {
        return Ok(());
    }
    let streams = streams.clone();
    let permissions = Arc::clone(permissions);
    let consumer = consumer.to_owned();
    blocking(move || {
        if permissions.is_group_of_others(&streams, &consumer) {
            return Err(Problem::new(
                "no_scope",
                format!(
                    "the Kafka group of {consumer} has offsets only in streams that this token may not read"
                ),
            ));
        }
        Ok(())
    })
    .await
}

fn say_joined(call: &Call, stream: &Stream, consumer: &str) {
    let message = format!(
        "{} has the new consumer {consumer}, and keeps its records for it, asked by {}",
        stream.home().called(),
        call.sender
    );
    call.api.daemon.notes().say(&message);
}

pub(super) async fn append(call: Call, params: Appending) -> Result<Created<Appended>, Problem> {
    let stream = stream_of(&call);
    let Call { api, headers, body, client, .. } = call;
    let form = form_of(&headers)?;
    let key = single(&headers, IDEMPOTENCY_KEY)?.map(str::to_owned);
    // Invalid headers are reported before a missing log.
    let stream = stream?;
    let (body, mut reservation) = unpacked(&api, &headers, body, bytes_max(client)).await?;
    let append = params.of(&api, form, body, &mut reservation, key).await?;
    Ok(Created(api.streams().change(To::Stream(&stream), append).await?.into()))
}

/// Returns the size limit of a request body. Bodies are buffered in memory, so network clients get a lower limit than
/// the Unix socket.
pub(super) fn bytes_max(client: Client) -> usize {
    match client {
        Client::OwnUser => 2 * RECORD_BYTES_MAX as usize,
        Client::Anybody => rtrans::Options::default().record_bytes_max as usize,
    }
}

impl Appending {
    /// Builds the append, and grows `reservation` to cover the records until they are written. Waits under
    /// backpressure.
    pub(super) async fn of(
        self,
        api: &Api,
        form: Form,
        body: Bytes,
        reservation: &mut Share,
        key: Option<String>,
    ) -> Result<Append, Problem> {
        let append = self.without_memory(form, body, key);
        api.bodies.grow(reservation, 2 * append.body.len() + RECORD_OVERHEAD * append.count()?).await?;
        Ok(append)
    }

    /// Builds the append for a caller that has already reserved its memory.
    pub(super) fn without_memory(self, form: Form, body: Bytes, key: Option<String>) -> Append {
        Append {
            type_no: self.type_no.map_or(0, |type_no| type_no.0),
            level: self.durability.map(|level| level.0).unwrap_or_default().into(),
            behind: self.behind.map(|behind| behind.0),
            form,
            key,
            sequence: None,
            partition: None,
            body,
        }
    }
}

pub(super) async fn commit(
    call: Call,
    Committing { name, position }: Committing,
) -> Result<Json<LogReport>, Problem> {
    let stream = stream_of(&call)?;
    ensure_not_of_others(call.api.streams(), &call.sender.rights, &name).await?;
    let admin_check = call.expect(Scope::Administer);
    let commit = Commit { consumer: name.clone(), position: position.0, may_administer: admin_check.is_ok() };
    let Committed { is_new, state } =
        match (call.api.streams().change(To::Stream(&stream), commit).await, admin_check) {
            (Err(streams::Error::OwnConsumer(_)), Err(rejection)) => return Err(rejection),
            (committed, _) => committed?,
        };
    if is_new {
        say_joined(&call, &stream, &name);
    }
    Ok(Json(LogReport::of(&stream, state)))
}

pub(super) async fn leave(call: Call, Leaving { name }: Leaving) -> Result<Json<LogReport>, Problem> {
    let stream = stream_of(&call)?;
    call.api.streams().change(To::Stream(&stream), Leave(name)).await?;
    blocking(move || report(&stream)).await
}

pub(super) async fn keep(call: Call, Keeping { keep }: Keeping) -> Result<Json<LogReport>, Problem> {
    let keep: Vec<Keep> = keep.into_iter().map(|rule| rule.0).collect();
    if keep.iter().any(Keep::is_all)
        && let Some(limit) = keep.iter().find(|rule| !rule.is_all())
    {
        return Err(Problem::contradiction("keep=all", &format!("keep={limit}")));
    }
    let stream = stream_of(&call)?;
    call.api.streams().change(To::Stream(&stream), KeepForNow(keep)).await?;
    blocking(move || report(&stream)).await
}

pub(super) async fn trim(call: Call, params: Trimming) -> Result<Json<Trimmed>, Problem> {
    let trim = Trim {
        before: params.before.map(|before| before.0),
        older_than: params.older_than.map(|age| age.0),
        keep_records: params.keep_records.map(|records| records.0),
        keep_bytes: params.keep_bytes.map(|bytes| bytes.0),
        seen_by_all: is_on(params.seen_by_all.as_ref()),
        force: is_on(params.force.as_ref()),
        dry_run: is_on(params.dry_run.as_ref()),
    };
    if !trim.is_bounded() && !trim.seen_by_all {
        let limits = "before, older-than, keep-records, keep-bytes, seen-by-all";
        return Err(Problem::invalid(format!("say what is to stay, by one of {limits}")));
    }
    if trim.seen_by_all && trim.force {
        return Err(Problem::contradiction("seen-by-all", "force"));
    }
    let stream = stream_of(&call)?;
    trimmed(call.api.streams().change(To::Stream(&stream), trim).await)
}

pub(super) async fn truncate(
    call: Call,
    Truncating { last, force }: Truncating,
) -> Result<Json<Trimmed>, Problem> {
    let stream = stream_of(&call)?;
    let truncate = Truncate { after: last.0, force: is_on(force.as_ref()) };
    trimmed(call.api.streams().change(To::Stream(&stream), truncate).await)
}

fn trimmed(changed: Result<streams::Trimmed, streams::Error>) -> Result<Json<Trimmed>, Problem> {
    match changed {
        Ok(trimmed) => Ok(Json(trimmed.into())),
        Err(streams::Error::Log(error @ rtrans::Error::Finalized { .. })) => {
            Err(Problem::new("conflict", error.to_string()))
        }
        // Use the same error codes as the `trim` and `truncate` CLI commands.
        Err(error @ streams::Error::Log(_)) => Err(Failure::of_truncate(error).into()),
        Err(error) => Err(error.into()),
    }
}

/// Returns how the body is split into records, based on `Content-Type`. Accepts the common aliases of NDJSON.
fn form_of(headers: &HeaderMap) -> Result<Form, Problem> {
    // Clients send an empty `Content-Type` to keep their HTTP library from adding a default.
    if headers.get_all(CONTENT_TYPE).iter().all(HeaderValue::is_empty) {
        return Ok(Form::Whole);
    }
    let content_type = single(headers, CONTENT_TYPE.as_str())?.unwrap_or_default().to_ascii_lowercase();
    let (media_type, parameters) = content_type.split_once(';').unwrap_or((&content_type, ""));
    let name =
        media_type.trim().strip_prefix("application/").map(|name| name.strip_prefix("x-").unwrap_or(name));
    match name {
        Some("ndjson" | "jsonl" | "jsonlines" | "json-lines") => {
            // A newline has several bytes in these encodings, so splitting at `\n` would cut a character in two.
            if ["utf-16", "utf-32"].iter().any(|wide| parameters.contains(wide)) {
                return Err(Problem::new("unsupported", format!("{content_type:?}: send lines in UTF-8")));
            }
            Ok(Form::Lines)
        }
        _ if media_type.trim() == FRAMES => Ok(Form::Frames),
        _ => Ok(Form::Whole),
    }
}
