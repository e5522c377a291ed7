//! The requests that index documents. Handlers decode the request and call the write path.

use std::sync::Arc;

use axum::body::Body;
use budget::Reservation;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::iter;
use host::Clock;
use hyper::{Response, StatusCode};
use intake::{BulkItem, BulkRequest};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;
use streams::{Target, blocking, ensure_stream_name};

use crate::auth::permissions::Scope;
use crate::http::ingest::append_keys::AppendKeys;
use crate::http::ingest::append_wait::AppendWait;
use crate::http::ingest::elasticsearch::bulk_response::BulkResponse;
use crate::http::ingest::elasticsearch::filter_path::FilterPath;
use crate::http::response::elastic_client::ElasticClient;
use crate::http::response::{JSON, Problem, text};
use crate::http::routing::body::SMALL_BYTES_MAX;
use crate::http::routing::context::{RequestContext, ensure_scope};
use crate::http::routing::intake::{
    BATCH_BYTES_MAX, CONVERTED_BYTES_MAX, convert, read_decompressed, reserve,
};
use crate::http::state::ApiState;
use crate::http::streams::log::body_bytes_max;
use crate::limits::rejections::ClientInfo;
use crate::limits::reserved_bytes::with_reservation;

/// Initial memory estimate for the items of a request, as a multiple of its body size, and within these limits.
const EXPANSION_FACTOR: usize = 4;
const ESTIMATE_BYTES_MIN: usize = 16 << 10;
const ESTIMATE_BYTES_MAX: usize = 8 << 20;

/// How many streams of one bulk request are appended to concurrently.
const CONCURRENT_APPENDS_MAX: usize = 16;

/// The fields that Fluent Bit reads. With all fields, 6,400 items would exceed its default buffer of 512,000 bytes.
const FLUENT_BIT_FILTER: &str = "errors,items.*.status,items.*.error";

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct IndexParams {
    /// The stream, with or without a date
    index: Option<String>,
    /// The id of the document
    id: Option<String>,
    /// Any ingest pipeline is refused
    pipeline: Option<String>,
    /// The fields of the response
    filter_path: Option<String>,
}

/// The id of the first record of an appended batch (a bulk request's documents for one stream), or the error that
/// prevented the append.
type AppendResult = Result<u64, Problem>;

/// A parsed request, and the body that holds its documents.
#[derive(Clone, Debug)]
struct Documents {
    bulk: Arc<BulkRequest>,
    body: Bytes,
}

/// What the appends of one request share.
#[derive(Debug)]
struct Appender<'a> {
    api: &'a ApiState,
    sender: &'a ClientInfo,
    keys: AppendKeys<'a>,
    wait: AppendWait<'a>,
}

pub(crate) async fn bulk(
    mut call: RequestContext,
    IndexParams { index, pipeline, filter_path, .. }: IndexParams,
) -> Result<Response<Body>, Problem> {
    let client = ElasticClient::detect(&call.headers);
    let target = index.clone().unwrap_or_default();
    let now = Clock::system().wall();
    let parse = move |body: &Bytes, limit| BulkRequest::parse(body, index.as_deref(), now, limit);
    let bytes_max = body_bytes_max(call.client).max(BATCH_BYTES_MAX);
    let (documents, mut reservation) =
        read(&mut call, pipeline, bytes_max, parse).await.map_err(for_elasticsearch)?;
    // `{ call }` drops the unused fields now, so that a waiting request does not outlive a reload with the old state.
    let RequestContext { api, headers, sender, .. } = { call };

    let mut keys = AppendKeys::from_headers(&headers)?;
    let is_divided = documents.bulk.pieces.len() > 1;
    let has_item_outcomes = match client {
        ElasticClient::RetriesItems => true,
        ElasticClient::Unknown => !is_divided,
        ElasticClient::RetriesRequests | ElasticClient::FluentBit | ElasticClient::Rsyslog => false,
    };
    if is_divided || (!has_item_outcomes && documents.bulk.batches.len() > 1) {
        let body = documents.body.clone();
        keys.recognise_retries(&api.unfinished_requests, &target, body).await.map_err(for_elasticsearch)?;
    }
    let appender = Appender { api: &api, sender: &sender, keys, wait: AppendWait::new(&api) };
    let results = appender.append_all(&documents).await;
    if let Some(problem) = results.iter().find_map(backpressure) {
        // An unknown client may check only the status, so it gets 503 whenever repeating everything is harmless.
        let is_nothing_stored = results.iter().all(|result| backpressure(result).is_some());
        if !has_item_outcomes || (client == ElasticClient::Unknown && is_nothing_stored) {
            return Err(problem.clone());
        }
    }
    appender.keys.finish();

    let default_filter = if client == ElasticClient::FluentBit { FLUENT_BIT_FILTER } else { "" };
    let filter = FilterPath::parse(filter_path.as_deref().unwrap_or(default_filter));
    let Documents { bulk, .. } = { documents };
    let response = write_response(&api, &sender, &bulk, &results, filter);
    drop(bulk);
    // The documents are already stored, so the response must not fail for lack of memory. If the memory pool for
    // responses is exhausted, the response is charged to the request's memory reservation instead.
    let mut response_reservation = Reservation::default();
    reservation.shrink(response.len());
    let is_reserved = api.server.budget.responses.try_grow(&mut response_reservation, response.len());
    let memory = if is_reserved { response_reservation } else { reservation };
    Ok(text(JSON, with_reservation(response.into(), memory)))
}

pub(crate) async fn document(
    mut call: RequestContext,
    IndexParams { index, id, pipeline, filter_path }: IndexParams,
) -> Result<Response<Body>, Problem> {
    let index = index.unwrap_or_default();
    let document_id = id.clone();
    let now = Clock::system().wall();
    let parse =
        move |body: &Bytes, _| Ok(BulkRequest::from_document(body, &index, document_id.as_deref(), now));
    let bytes_max = body_bytes_max(call.client);
    let (documents, _reservation) =
        read(&mut call, pipeline, bytes_max, parse).await.map_err(for_elasticsearch)?;
    let RequestContext { api, headers, sender, .. } = { call };
    let keys = AppendKeys::from_headers(&headers)?;
    let appender = Appender { api: &api, sender: &sender, keys, wait: AppendWait::new(&api) };
    let results = appender.append_all(&documents).await;
    let item = documents.bulk.items.first().expect("a document has an item");
    let record = item_result(item, &results)?;
    let id = id.unwrap_or_else(|| record.to_string());
    let shards = json!({ "total": 1, "successful": 1, "failed": 0 });
    let created =
        json!({ "_index": *item.index, "_id": id, "_version": 1, "result": "created", "_shards": shards });
    let filter = FilterPath::parse(filter_path.as_deref().unwrap_or_default());
    let mut response = text(JSON, filter.apply(&created).to_string());
    *response.status_mut() = StatusCode::CREATED;
    Ok(response)
}

/// Reads and parses a request. Reserves all memory for its appends, so that none of them can fail for lack of it.
async fn read(
    call: &mut RequestContext,
    pipeline: Option<String>,
    bytes_max: usize,
    parse: impl Fn(&Bytes, usize) -> Result<BulkRequest, intake::Error> + Clone + Send + 'static,
) -> Result<(Documents, Reservation), Problem> {
    let api = &call.api;
    api.streams().node_config().ok_or_else(Problem::no_streams)?;
    let body = std::mem::take(&mut call.body);
    let (body, mut reservation) = read_decompressed(&api.body_pool, &call.headers, body, bytes_max).await?;
    if pipeline.is_some_and(|name| !["", "_none"].contains(&name.as_str())) {
        return Err(Problem::invalid(BulkRequest::NO_PIPELINE));
    }
    let estimate = (EXPANSION_FACTOR * body.len()).clamp(ESTIMATE_BYTES_MIN, ESTIMATE_BYTES_MAX);
    let bulk =
        convert(&api.body_pool, &mut reservation, body.clone(), estimate..CONVERTED_BYTES_MAX, parse).await?;
    let used = body.len() + bulk.memory_bytes;
    // The records of a piece are in memory twice: as lines, and in the log's write buffer.
    let needed = used + 2 * bulk.piece_bytes_max();
    reserve(&api.body_pool, &mut reservation, used, needed).await?;
    reservation.shrink(needed);
    Ok((Documents { bulk: Arc::new(bulk), body }, reservation))
}

impl Appender<'_> {
    /// Appends one piece after the other, and returns the result of each batch.
    async fn append_all(&self, documents: &Documents) -> Vec<AppendResult> {
        let mut results = Vec::new();
        for (piece, batches) in documents.bulk.pieces.iter().enumerate() {
            let appends: Vec<_> = batches.clone().map(|batch| self.append(documents, piece, batch)).collect();
            let appended: Vec<_> = iter(appends).buffered(CONCURRENT_APPENDS_MAX).collect().await;
            results.extend(appended.into_iter().map(|result| result.map_err(for_elasticsearch)));
            // Later pieces must not overtake documents that the client will send again.
            if let Some(problem) = results.iter().find_map(backpressure).cloned() {
                results.resize(documents.bulk.batches.len(), Err(problem));
                break;
            }
        }
        results
    }

    /// Appends a piece's documents for one stream. Authorization is checked here, because one request can name several
    /// streams.
    async fn append(&self, documents: &Documents, piece: usize, batch_index: usize) -> AppendResult {
        let batch = documents.bulk.batches.get(batch_index).expect("a piece consists of batches");
        ensure_scope(&self.sender.permissions, Scope::Append, Some(&batch.stream))?;
        ensure_stream_name(&batch.stream)?;
        if batch.bytes == 0 {
            return Ok(0);
        }
        let Documents { bulk, body } = documents.clone();
        let build = move || Ok::<_, Problem>(bulk.lines(&body, batch_index));
        let lines = if batch.bytes <= SMALL_BYTES_MAX { build()? } else { blocking(build).await? };
        let append = self.keys.append(piece, lines);
        let target = Target::Name(&batch.stream);
        let appended = self.api.streams().change_with_backoff(target, append, (), &self.wait).await?;
        Ok(appended.first.map_or(0, rtrans::TransId::get))
    }
}

/// Gives an error the status that Elasticsearch's clients handle correctly. They take 409 for a document that is
/// already stored, and drop it without a message.
fn for_elasticsearch(problem: Problem) -> Problem {
    let mut problem = problem.into_retryable();
    if problem.status == 409 {
        problem.status = 400;
    }
    problem
}

fn backpressure(result: &AppendResult) -> Option<&Problem> {
    result.as_ref().err().filter(|problem| problem.status == 503)
}

/// Returns the record id of a bulk item, or an error: the item's own, or that of the append to its stream.
fn item_result(item: &BulkItem, results: &[AppendResult]) -> AppendResult {
    let offset = item.record.as_ref().map_err(Problem::invalid)?;
    Ok(results.get(item.batch).expect("each batch has an outcome").clone()? + offset)
}

fn write_response(
    api: &ApiState,
    sender: &ClientInfo,
    bulk: &BulkRequest,
    results: &[AppendResult],
    filter: FilterPath,
) -> Vec<u8> {
    let mut response = BulkResponse::new(filter);
    let mut reported_batches = vec![false; results.len()];
    for item in &bulk.items {
        let outcome = item_result(item, results);
        // A log shipper may drop rejected documents silently, so the server reports the rejection itself, once for each
        // batch.
        if let Err(problem) = &outcome
            && let Some(batch) = bulk.batches.get(item.batch)
            && let Some(is_reported) = reported_batches.get_mut(item.batch)
            && !*is_reported
        {
            *is_reported = true;
            api.record_rejection(&batch.stream, sender, problem);
        }
        response.push(item, &outcome);
    }
    response.finish()
}
