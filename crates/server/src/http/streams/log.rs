//! Handlers that read, append to, trim and truncate a log, and manage its consumers. They serve both the single log at
//! `/v1/log` and named streams.

use std::sync::Arc;

use api::reports::protocol::{Appended, FRAMES, Trimmed};
use api::reports::served_log::RECORD_BYTES_MAX;
use api::reports::stream::LogReport;
use axum::body::Body;
use budget::Reservation;
use bytes::Bytes;
use cli::process::exit::CommandError;
use futures_util::StreamExt;
use futures_util::stream::{once, unfold};
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::{Method, Response};
use schemars::JsonSchema;
use serde::Deserialize;
use streams::{
    Append, BodyFormat, Commit, Committed, CreateConsumer, LogRetention, NamedStream, OverrideLogRetention,
    ReadSpec, RecordRef, RemoveConsumer, SetOwner, StartPosition, Stream, Streams, Target, Trim, Truncate,
    blocking,
};
use tokio::sync::mpsc;

use crate::auth::consumer_owners::{claim, ensure_not_owned};
use crate::auth::permissions::{Permissions, Scope};
use crate::http::response::unbounded::unbounded_response;
use crate::http::response::{Created, EVENT_STREAM, Json, NDJSON, Problem, abort_error, streaming_response};
use crate::http::routing::context::{ClientKind, RequestContext};
use crate::http::routing::headers::{IDEMPOTENCY_KEY, LAST_EVENT_ID, accepts, parse_header, single_header};
use crate::http::routing::intake::{read_decompressed, reserve};
use crate::http::routing::parameters::{
    AgeParam, BoolParam, CountParam, DurabilityParam, LogRetentionParam, NoParams, RecordParam,
    RecordTypeParam, SizeParam, StartParam, is_on,
};
use crate::http::state::ApiState;
use crate::http::streams::record_stream::{QUEUED_BATCHES_MAX, ReadOptions, RecordStream};

/// Default record limit of a read without `follow`.
const DEFAULT_RECORD_LIMIT: u64 = 1000;

/// The memory that an append reserves for each record, in addition to its bytes, until the record is written.
const RECORD_OVERHEAD: usize = 64;

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct ReadParams {
    /// The first record, by id or `at`
    from: Option<RecordParam>,
    /// Start after this consumer's position. The consumer is created if it does not exist
    consumer: Option<String>,
    /// Where a new consumer or an anonymous reader starts: `first`, `end`, or a time such as 15m (ago)
    start: Option<StartParam>,
    /// Only records of this type; repeatable
    #[serde(default, rename = "type")]
    types: Vec<RecordTypeParam>,
    /// The maximum number of records to return
    limit: Option<CountParam>,
    /// Keep the response open, and stream new records
    follow: Option<BoolParam>,
}

#[derive(Debug, Default, Deserialize, JsonSchema)]
pub(crate) struct LogAppendParams {
    /// The type of the records
    #[serde(rename = "type")]
    pub(crate) type_no: Option<RecordTypeParam>,
    /// What the records survive once acknowledged: a power failure with `disk` (the default), a process crash with
    /// `os`; `memory` is an alias of `os`
    pub(crate) durability: Option<DurabilityParam>,
    /// Append only if this is the last record, even a trimmed one, by id or `at`; 0 means that the log has never had a
    /// record
    pub(crate) behind: Option<RecordParam>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct CommitParams {
    /// The name of the consumer: 1 to 64 of a-z 0-9 . _ -
    name: String,
    /// The last record that the consumer has processed, or 0 for none. Pass its `at`, which remains valid after a
    /// rollback, or its id
    position: RecordParam,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct RemoveConsumerParams {
    /// The name of the consumer
    name: String,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct TrimParams {
    /// The first record to keep
    before: Option<CountParam>,
    /// Delete records older than this, such as 7d
    older_than: Option<AgeParam>,
    /// Keep this many of the last records
    keep_records: Option<CountParam>,
    /// Keep approximately this much of the newest data, such as 10GiB, in whole data files
    keep_bytes: Option<SizeParam>,
    /// Delete only records that all consumers have read
    seen_by_all: Option<BoolParam>,
    /// Also delete records that a consumer has not read
    force: Option<BoolParam>,
    /// Report what would remain, without deleting anything
    dry_run: Option<BoolParam>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct TruncateParams {
    /// The last record to keep; 0 deletes all
    last: CountParam,
    /// Also delete sealed records
    force: Option<BoolParam>,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct LogRetentionParams {
    /// Log retention: an age such as 7d, a size such as 10GiB, `unseen` for records that a consumer has not read, or
    /// `all`; repeatable
    keep: Vec<LogRetentionParam>,
}

fn target_stream(call: &RequestContext) -> Result<Stream, Problem> {
    match &call.stream {
        Some(name) => Ok(call.api.streams().get(name)?.into()),
        None => call.reloadable.logs.appendable.clone().ok_or_else(Problem::no_log),
    }
}

fn report(stream: &Stream) -> Result<Json<LogReport>, Problem> {
    Ok(Json(LogReport::of(stream, stream.state(usize::MAX)?)))
}

pub(crate) fn state(call: &RequestContext, _: NoParams) -> Result<Json<LogReport>, Problem> {
    report(&target_stream(call)?)
}

pub(crate) async fn read(call: RequestContext, params: ReadParams) -> Result<Response<Body>, Problem> {
    let start = match (params.from, params.start) {
        (Some(_), Some(_)) => return Err(Problem::conflicting_parameters("from", "start")),
        (Some(RecordParam(from)), None) => StartPosition::Record(from),
        (None, start) => start.map_or(StartPosition::First, |start| start.0),
    };
    let read = ReadSpec {
        after: parse_header(&call.headers, LAST_EVENT_ID, RecordRef::parse)?,
        consumer: params.consumer,
        start,
    };

    let follows = is_on(params.follow.as_ref());
    let options = ReadOptions {
        types: params.types.iter().map(|type_no| type_no.0).collect(),
        records_max: params
            .limit
            .map_or(if follows { u64::MAX } else { DEFAULT_RECORD_LIMIT }, |limit| limit.0),
        follows,
        is_sse: accepts(&call.headers, EVENT_STREAM),
    };

    let stream = target_stream(&call)?;
    let server = &call.api.server;
    let permit = if follows { call.api.followers.try_acquire() } else { call.api.readers.try_acquire() }?;

    // A new consumer holds back log retention, so a `HEAD` request must not create one.
    if call.method == Method::GET
        && let Some(name) = read.consumer.clone()
    {
        let named =
            authorize_consumer(call.api.streams(), &call.sender.permissions, call.stream.as_deref(), &name)
                .await?;
        // Only the creation of a consumer goes through the write path, which a fenced server rejects. So an existing
        // consumer can still read from a fenced server.
        let exists = {
            let stream = stream.clone();
            let name = name.clone();
            blocking(move || Ok::<_, Problem>(stream.reader()?.consumer_status(&name)?.is_some())).await?
        };
        if !exists
            && server.streams.change(Target::Stream(&stream), CreateConsumer(name.clone(), start)).await?
        {
            log_new_consumer(&call, &stream, &name);
        }
        if let Some(named) = named {
            claim(&call.sender.permissions, call.api.streams(), &named, &name, true).await;
        }
    }

    let media_type = if options.is_sse { EVENT_STREAM } else { NDJSON };
    let running = server.shutdown_signal();
    let (sender, receiver) = mpsc::channel(QUEUED_BATCHES_MAX);
    let opened = blocking(move || {
        let (follow, rollback) = stream.read(&read)?;
        // The response must skip erased records. If their ids cannot be loaded, fail now with an error status rather
        // than in mid-response.
        stream.unreadable_records()?;
        Ok::<_, Problem>((follow, rollback, stream))
    });
    let (follow, rollback, stream) = opened.await?;

    let pool = server.budget.responses.clone();
    let sending = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        RecordStream::new(stream, follow, options, sender, pool).send(rollback.as_ref(), &running)
    });

    // If a read without `follow` stops early, abort the connection, so that the truncated response cannot look
    // complete. A read with `follow` just ends: it never implies completeness, and its client reconnects.
    let end = once(async move {
        if follows || sending.await.unwrap_or(false) { None } else { Some(Err(abort_error().await)) }
    });
    let batches = unfold(receiver, |mut receiver| async { Some((receiver.recv().await?, receiver)) });
    let body = Body::from_stream(batches.map(Ok).chain(end.filter_map(std::future::ready)));
    Ok(if follows { unbounded_response(media_type, body) } else { streaming_response(media_type, body) })
}

/// Fails if the client may not use a consumer. Returns its stream, unless that is the single log.
async fn authorize_consumer(
    streams: &Streams,
    permissions: &Arc<Permissions>,
    stream: Option<&str>,
    consumer: &str,
) -> Result<Option<NamedStream>, Problem> {
    authorize_group(streams, permissions, consumer).await?;
    let named = stream.map(|name| streams.get(name)).transpose()?;
    ensure_not_owned(permissions, streams, named.as_ref(), consumer)
        .map_err(|detail| Problem::new("no_scope", detail))?;
    Ok(named)
}

/// Authorization for Kafka consumer groups. A group's offsets are stored as log consumers, so without this check a
/// token could use the HTTP routes to hijack a group that belongs to streams it cannot read.
async fn authorize_group(
    streams: &Streams,
    permissions: &Arc<Permissions>,
    consumer: &str,
) -> Result<(), Problem> {
    if !streams::is_group_consumer(consumer) {
        return Ok(());
    }
    let streams = streams.clone();
    let permissions = Arc::clone(permissions);
    let consumer = consumer.to_owned();
    blocking(move || {
        if permissions.is_foreign_group(&streams, &consumer) {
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

fn log_new_consumer(call: &RequestContext, stream: &Stream, consumer: &str) {
    let message = format!(
        "{} has the new consumer {consumer}, and retains records for it, requested by {}",
        stream.location().description(),
        call.sender
    );
    call.api.server.notes().note(&message);
}

pub(crate) async fn append(
    call: RequestContext,
    params: LogAppendParams,
) -> Result<Created<Appended>, Problem> {
    let stream = target_stream(&call);
    // `{ call }` moves the whole `RequestContext`, and so drops its unused fields now. Otherwise they would keep the
    // server state from before a config reload alive during a slow upload.
    let RequestContext { api, headers, body, client, .. } = { call };
    let form = body_form(&headers)?;
    let key = single_header(&headers, IDEMPOTENCY_KEY)?.map(str::to_owned);
    // Unwrap the stream lookup only now, so that invalid headers are reported before a missing log.
    let stream = stream?;
    let (body, mut reservation) =
        read_decompressed(&api.body_pool, &headers, body, body_bytes_max(client)).await?;
    let append = params.reserve_and_build(&api, form, body, &mut reservation, key).await?;
    Ok(Created(api.streams().change(Target::Stream(&stream), append).await?.into()))
}

/// Returns the size limit of a request body. Bodies are buffered in memory, so network clients get a lower limit than
/// the Unix socket.
pub(crate) fn body_bytes_max(client: ClientKind) -> usize {
    match client {
        ClientKind::LocalUser => 2 * RECORD_BYTES_MAX as usize,
        ClientKind::Network => rtrans::Options::default().record_bytes_max as usize,
    }
}

/// Returns the memory that an append needs: its body, the log's write buffer, and the bookkeeping for each record.
pub(crate) fn memory_until_written(append: &Append) -> Result<usize, Problem> {
    Ok(2 * append.body.len() + RECORD_OVERHEAD * append.record_count()?)
}

impl LogAppendParams {
    /// Builds the append, and grows `reservation` to cover the records until they are written. Waits under
    /// backpressure.
    pub(crate) async fn reserve_and_build(
        self,
        api: &ApiState,
        form: BodyFormat,
        body: Bytes,
        reservation: &mut Reservation,
        key: Option<String>,
    ) -> Result<Append, Problem> {
        let append = self.build(form, body, key);
        reserve(&api.body_pool, reservation, append.body.len(), memory_until_written(&append)?).await?;
        Ok(append)
    }

    fn build(self, form: BodyFormat, body: Bytes, key: Option<String>) -> Append {
        Append {
            type_no: self.type_no.map_or(0, |type_no| type_no.0),
            level: self.durability.map_or_default(|level| level.0).into(),
            expected_last: self.behind.map(|behind| behind.0),
            format: form,
            key,
            request_digest: None,
            sequence: None,
            partition: None,
            sources: Vec::new(),
            body,
        }
    }
}

pub(crate) async fn commit(
    call: RequestContext,
    CommitParams { name, position }: CommitParams,
) -> Result<Json<LogReport>, Problem> {
    let stream = target_stream(&call)?;
    let named =
        authorize_consumer(call.api.streams(), &call.sender.permissions, call.stream.as_deref(), &name)
            .await?;
    let admin_check = call.ensure_scope(Scope::Administer);
    let commit = Commit { consumer: name.clone(), position: position.0, may_administer: admin_check.is_ok() };
    let Committed { is_new, state } =
        match (call.api.streams().change(Target::Stream(&stream), commit).await, admin_check) {
            (Err(streams::Error::InternalConsumer(_)), Err(rejection)) => return Err(rejection),
            (committed, _) => committed?,
        };
    if is_new {
        log_new_consumer(&call, &stream, &name);
    }
    if let Some(named) = named {
        claim(&call.sender.permissions, call.api.streams(), &named, &name, false).await;
    }
    Ok(Json(LogReport::of(&stream, state)))
}

pub(crate) async fn remove_owner(
    call: RequestContext,
    RemoveConsumerParams { name }: RemoveConsumerParams,
) -> Result<Json<LogReport>, Problem> {
    let stream = target_stream(&call)?;
    call.api.streams().change(Target::Stream(&stream), SetOwner(name, None)).await?;
    blocking(move || report(&stream)).await
}

pub(crate) async fn remove_consumer(
    call: RequestContext,
    RemoveConsumerParams { name }: RemoveConsumerParams,
) -> Result<Json<LogReport>, Problem> {
    let stream = target_stream(&call)?;
    call.api.streams().change(Target::Stream(&stream), RemoveConsumer(name)).await?;
    blocking(move || report(&stream)).await
}

pub(crate) async fn override_retention(
    call: RequestContext,
    LogRetentionParams { keep }: LogRetentionParams,
) -> Result<Json<LogReport>, Problem> {
    let keep: Vec<LogRetention> = keep.into_iter().map(|rule| rule.0).collect();
    if keep.iter().any(LogRetention::keeps_all)
        && let Some(limit) = keep.iter().find(|rule| !rule.keeps_all())
    {
        return Err(Problem::conflicting_parameters("keep=all", &format!("keep={limit}")));
    }
    let stream = target_stream(&call)?;
    call.api.streams().change(Target::Stream(&stream), OverrideLogRetention(keep)).await?;
    blocking(move || report(&stream)).await
}

pub(crate) async fn trim(call: RequestContext, params: TrimParams) -> Result<Json<Trimmed>, Problem> {
    let trim = Trim {
        before: params.before.map(|before| before.0),
        older_than: params.older_than.map(|age| age.0),
        keep_records: params.keep_records.map(|records| records.0),
        keep_bytes: params.keep_bytes.map(|bytes| bytes.0),
        seen_by_all: is_on(params.seen_by_all.as_ref()),
        force: is_on(params.force.as_ref()),
        dry_run: is_on(params.dry_run.as_ref()),
    };
    if !trim.has_limit() && !trim.seen_by_all {
        let limits = "before, older-than, keep-records, keep-bytes, seen-by-all";
        return Err(Problem::invalid(format!("specify which records to keep, with one of {limits}")));
    }
    if trim.seen_by_all && trim.force {
        return Err(Problem::conflicting_parameters("seen-by-all", "force"));
    }
    let stream = target_stream(&call)?;
    trim_response(call.api.streams().change(Target::Stream(&stream), trim).await)
}

pub(crate) async fn truncate(
    call: RequestContext,
    TruncateParams { last, force }: TruncateParams,
) -> Result<Json<Trimmed>, Problem> {
    let stream = target_stream(&call)?;
    let truncate = Truncate { after: last.0, force: is_on(force.as_ref()) };
    trim_response(call.api.streams().change(Target::Stream(&stream), truncate).await)
}

fn trim_response(changed: Result<streams::Trimmed, streams::Error>) -> Result<Json<Trimmed>, Problem> {
    match changed {
        Ok(trimmed) => Ok(Json(trimmed.into())),
        Err(streams::Error::Log(error @ rtrans::Error::Finalized { .. })) => {
            Err(Problem::new("conflict", error.to_string()))
        }
        // Use the same error codes as the `trim` and `truncate` CLI commands.
        Err(error @ streams::Error::Log(_)) => Err(CommandError::from_truncate(error).into()),
        Err(error) => Err(error.into()),
    }
}

/// Returns how the body is split into records, based on `Content-Type`. Accepts the common aliases of NDJSON.
fn body_form(headers: &HeaderMap) -> Result<BodyFormat, Problem> {
    // Clients send an empty `Content-Type` to keep their HTTP library from adding a default.
    if headers.get_all(CONTENT_TYPE).iter().all(HeaderValue::is_empty) {
        return Ok(BodyFormat::Whole);
    }
    let content_type =
        single_header(headers, CONTENT_TYPE.as_str())?.unwrap_or_default().to_ascii_lowercase();
    let (media_type, parameters) = content_type.split_once(';').unwrap_or((&content_type, ""));
    let name =
        media_type.trim().strip_prefix("application/").map(|name| name.strip_prefix("x-").unwrap_or(name));
    match name {
        Some("ndjson" | "jsonl" | "jsonlines" | "json-lines") => {
            // A newline has several bytes in UTF-16 and UTF-32, so splitting at the byte `\n` would cut a character in
            // two.
            if ["utf-16", "utf-32"].iter().any(|wide| parameters.contains(wide)) {
                return Err(Problem::new("unsupported", format!("{content_type:?}: send lines in UTF-8")));
            }
            Ok(BodyFormat::Lines)
        }
        _ if media_type.trim() == FRAMES => Ok(BodyFormat::Frames),
        _ => Ok(BodyFormat::Whole),
    }
}
