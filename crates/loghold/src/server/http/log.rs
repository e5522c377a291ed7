//! `/v1/log`: translates requests into calls of a stream, for programs that do not use the library.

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

/// The default number of records in an answer that does not follow the log.
const RECORDS: u64 = 1000;

/// The memory that a record takes besides its bytes, until it is written.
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

pub(super) async fn read(call: Call, reading: Reading) -> Result<Response<Body>, Problem> {
    let start = match (reading.from, reading.start) {
        (Some(_), Some(_)) => return Err(Problem::contradiction("from", "start")),
        (Some(Record(from)), None) => Start::Record(from),
        (None, start) => start.map_or(Start::First, |start| start.0),
    };
    let read = Read {
        after: parsed(&call.headers, LAST_EVENT_ID, RecordRef::parse)?,
        consumer: reading.consumer,
        start,
    };
    let follows = is_on(reading.follow.as_ref());
    let wanted = Wanted {
        types: reading.types.iter().map(|kind| kind.0).collect(),
        records_max: reading.limit.map_or(if follows { u64::MAX } else { RECORDS }, |limit| limit.0),
        follows,
        as_events: accepts(&call.headers, EVENTS),
    };
    let (stream, daemon) = (stream_of(&call)?, &call.api.daemon);
    let place = if follows { call.api.followers.take() } else { call.api.readers.take() }?;
    // A new consumer keeps the log from being trimmed, which a request that only looks must not do.
    if let Some(name) = read.consumer.clone().filter(|_| call.method == Method::GET) {
        ensure_not_of_others(call.api.streams(), &call.sender.rights, &name).await?;
        // One that exists changes nothing, so it can also read at a daemon that was overtaken.
        let (own, own_name) = (stream.clone(), name.clone());
        let is_known = blocking(move || Ok(own.reader()?.consumer_status(&own_name)?.is_some())).await?;
        if !is_known && daemon.streams.change(To::Stream(&stream), Join(name.clone(), start)).await? {
            say_joined(&call, &stream, &name);
        }
    }
    let (kind, running) = (if wanted.as_events { EVENTS } else { LINES }, daemon.running());
    let (sender, receiver) = mpsc::channel(RUNS_BEHIND_MAX);
    let is_named = call.stream.is_some();
    let begun = blocking(move || {
        let begun = stream.read(&read)?;
        // It fails here with a status, rather than in the middle of the response.
        stream.erased_records()?;
        Ok((begun, is_named.then(|| stream.reader()).transpose()?, stream))
    });
    let ((follow, rollback), named, stream) = begun.await?;
    let memory = daemon.budget.answers.clone();
    let sending = tokio::task::spawn_blocking(move || {
        let _place = place;
        RecordStream::new(stream, follow, named, wanted, (sender, memory)).send(rollback.as_ref(), &running)
    });
    // The answer to a follower claims no end, and it asks again.
    let end = once(async move {
        if follows || sending.await.unwrap_or(false) { None } else { Some(Err(break_off().await)) }
    });
    let runs = unfold(receiver, |mut runs| async { Some((runs.recv().await?, runs)) });
    let body = Body::from_stream(runs.map(Ok).chain(end.filter_map(std::future::ready)));
    Ok(if follows { endless(kind, body) } else { streamed(kind, body) })
}

/// The position of a Kafka group is a consumer, so these routes could capture a group too.
async fn ensure_not_of_others(
    streams: &Streams,
    rights: &Arc<Rights>,
    consumer: &str,
) -> Result<(), Problem> {
    if !streams::is_of_group(consumer) {
        return Ok(());
    }
    let streams = streams.clone();
    let rights = Arc::clone(rights);
    let consumer = consumer.to_owned();
    blocking(move || {
        if rights.is_group_of_others(&streams, &consumer) {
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
    let said = format!(
        "{} has the new consumer {consumer}, and keeps its records for it, asked by {}",
        stream.home().called(),
        call.sender
    );
    call.api.daemon.notes().say(&said);
}

pub(super) async fn append(call: Call, appending: Appending) -> Result<Created<Appended>, Problem> {
    let (stream, Call { api, headers, body, client, .. }) = (stream_of(&call), call);
    let (form, key, stream) =
        (form_of(&headers)?, single(&headers, IDEMPOTENCY_KEY)?.map(str::to_owned), stream?);
    let (body, mut share) = unpacked(&api, &headers, body, bytes_max(client)).await?;
    let append = appending.of(&api, (form, body, &mut share), key).await?;
    Ok(Created(api.streams().change(To::Stream(&stream), append).await?.into()))
}

/// Returns the size of the largest body. Clients at the network address may send less, because it is kept in memory.
pub(super) fn bytes_max(client: Client) -> usize {
    match client {
        Client::OwnUser => 2 * RECORD_BYTES_MAX as usize,
        Client::Anybody => rtrans::Options::default().record_bytes_max as usize,
    }
}

impl Appending {
    /// Returns the append of a body, once its share has the memory that the records take until they are written.
    pub(super) async fn of(
        self,
        api: &Api,
        (form, body, share): (Form, Bytes, &mut Share),
        key: Option<String>,
    ) -> Result<Append, Problem> {
        let append = self.without_memory((form, body), key);
        api.bodies.grow(share, 2 * append.body.len() + RECORD_OVERHEAD * append.count()?).await?;
        Ok(append)
    }

    /// Returns the append of a body whose caller has that memory already.
    pub(super) fn without_memory(self, (form, body): (Form, Bytes), key: Option<String>) -> Append {
        Append {
            type_no: self.type_no.map_or(0, |kind| kind.0),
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
    let scope = call.expect(Scope::Administer);
    let commit = Commit { consumer: name.clone(), position: position.0, may_administer: scope.is_ok() };
    let Committed { is_new, state } =
        match (call.api.streams().change(To::Stream(&stream), commit).await, scope) {
            (Err(streams::Error::OwnConsumer(_)), Err(refusal)) => return Err(refusal),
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
    if let Some(bound) = keep.iter().find(|rule| !rule.is_all()).filter(|_| keep.iter().any(Keep::is_all)) {
        return Err(Problem::contradiction("keep=all", &format!("keep={bound}")));
    }
    let stream = stream_of(&call)?;
    call.api.streams().change(To::Stream(&stream), KeepForNow(keep)).await?;
    blocking(move || report(&stream)).await
}

pub(super) async fn trim(call: Call, trimming: Trimming) -> Result<Json<Trimmed>, Problem> {
    let trim = Trim {
        before: trimming.before.map(|before| before.0),
        older_than: trimming.older_than.map(|age| age.0),
        keep_records: trimming.keep_records.map(|records| records.0),
        keep_bytes: trimming.keep_bytes.map(|bytes| bytes.0),
        seen_by_all: is_on(trimming.seen_by_all.as_ref()),
        force: is_on(trimming.force.as_ref()),
        dry_run: is_on(trimming.dry_run.as_ref()),
    };
    if !trim.is_bounded() && !trim.seen_by_all {
        let bounds = "before, older-than, keep-records, keep-bytes, seen-by-all";
        return Err(Problem::invalid(format!("say what is to stay, by one of {bounds}")));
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
        // These calls have the codes of their commands.
        Err(error @ streams::Error::Log(_)) => Err(Failure::of_truncate(error).into()),
        Err(error) => Err(error.into()),
    }
}

/// Returns how the body is divided into records, by its media type. Several names for JSON lines are in use.
fn form_of(headers: &HeaderMap) -> Result<Form, Problem> {
    // Clients empty this header to keep their library from choosing a type.
    if headers.get_all(CONTENT_TYPE).iter().all(HeaderValue::is_empty) {
        return Ok(Form::Whole);
    }
    let given = single(headers, CONTENT_TYPE.as_str())?.unwrap_or_default().to_ascii_lowercase();
    let (kind, parameters) = given.split_once(';').unwrap_or((&given, ""));
    let name = kind.trim().strip_prefix("application/").map(|name| name.strip_prefix("x-").unwrap_or(name));
    match name {
        Some("ndjson" | "jsonl" | "jsonlines" | "json-lines") => {
            // A line feed has several bytes in these encodings, so records would be cut within a character.
            if ["utf-16", "utf-32"].iter().any(|wide| parameters.contains(wide)) {
                return Err(Problem::new("unsupported", format!("{given:?}: send lines in UTF-8")));
            }
            Ok(Form::Lines)
        }
        _ if kind.trim() == FRAMES => Ok(Form::Frames),
        _ => Ok(Form::Whole),
    }
}
