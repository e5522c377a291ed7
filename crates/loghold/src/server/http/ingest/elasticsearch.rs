//! The subset of the Elasticsearch API that clients and log shippers need to index documents. Handlers decode the
//! request and call the write path.

use std::io::Write;
use std::sync::Arc;

use axum::body::Body;
use budget::Reservation;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::iter;
use hyper::header::HeaderMap;
use hyper::{Response, StatusCode};
use intake::{BulkBatch, BulkItem, BulkRequest, push_json_string};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use streams::{BodyFormat, Target, ensure_stream_name};

use crate::server::auth::permissions::Scope;
use crate::server::http::monitor::probes::{ProbeParams, ready};
use crate::server::http::response::protocol::{elastic_error, is_elastic_client};
use crate::server::http::response::{JSON, Json, Problem, text};
use crate::server::http::routing::context::{RequestContext, ensure_scope};
use crate::server::http::routing::headers::{IDEMPOTENCY_KEY, single_header};
use crate::server::http::routing::intake::{CONVERTED_BYTES_MAX, convert, read_decompressed};
use crate::server::http::routing::parameters::NoParams;
use crate::server::http::state::ApiState;
use crate::server::http::streams::log::{LogAppendParams, body_bytes_max};
use crate::server::limits::rejections::ClientInfo;
use crate::server::limits::reserved_bytes::with_reservation;

/// The Elasticsearch version that the server reports. Shippers choose their request format by it.
const VERSION: &str = "8.17.0";

/// Initial memory estimate for a decoded request, as a multiple of its body size.
const EXPANSION_FACTOR: usize = 4;
/// The least memory that is initially reserved for decoding a request, however small its body is.
const ESTIMATE_BYTES_MIN: usize = 16 << 10;

/// How many streams of one bulk request are appended to concurrently.
const CONCURRENT_APPENDS_MAX: usize = 16;

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct IndexParams {
    /// The stream, with or without a date
    index: Option<String>,
    /// The id of the document
    id: Option<String>,
    /// Any ingest pipeline is refused
    pipeline: Option<String>,
}

/// The id of the first record of an appended batch (a bulk request's documents for one stream), or the error that
/// prevented the append.
type AppendResult = Result<u64, Problem>;

pub(crate) async fn bulk(
    call: RequestContext,
    IndexParams { index, pipeline, .. }: IndexParams,
) -> Result<Response<Body>, Problem> {
    let parse = move |body: &Bytes, limit| BulkRequest::parse(body, index.as_deref(), limit);
    let api = Arc::clone(&call.api);
    let sender = call.sender.clone();
    let (bulk, results, mut reservation) =
        ingest(call, pipeline, parse).await.map_err(Problem::into_retryable)?;
    // Some log shippers check only the HTTP status, so the whole bulk request fails if the append to each of its
    // streams failed with 503.
    if let Some(Err(problem)) = results.first()
        && results.iter().all(|result| result.as_ref().is_err_and(|problem| problem.status == 503))
    {
        return Err(problem.clone());
    }
    let mut items = Vec::new();
    let mut reported_batches = vec![false; results.len()];
    let mut has_errors = false;
    for item in &bulk.items {
        let outcome = item_result(item, &results);
        // A log shipper may drop rejected documents silently, so the server reports the rejection itself, once for each
        // stream in the request.
        if let Err(problem) = &outcome
            && let Some(batch) = bulk.batches.get(item.batch)
            && let Some(is_reported) = reported_batches.get_mut(item.batch)
            && !*is_reported
        {
            *is_reported = true;
            api.record_rejection(&batch.stream, &sender, problem);
        }
        has_errors |= outcome.is_err();
        if !items.is_empty() {
            items.push(b',');
        }
        write_item(&mut items, item, &outcome);
    }
    drop(bulk);
    let response =
        [format!(r#"{{"errors":{has_errors},"took":0,"items":["#).as_bytes(), &items, b"]}"].concat();
    // The documents are already stored, so the response must not fail for lack of memory. If the memory pool for
    // responses is exhausted, the response is charged to the request's memory reservation instead.
    let mut response_reservation = Reservation::default();
    reservation.shrink(response.len());
    let is_reserved = api.server.budget.responses.try_grow(&mut response_reservation, response.len());
    let memory = if is_reserved { response_reservation } else { reservation };
    Ok(text(JSON, with_reservation(response.into(), memory)))
}

pub(crate) async fn document(
    call: RequestContext,
    IndexParams { index, id, pipeline }: IndexParams,
) -> Result<Response<Body>, Problem> {
    let index = index.unwrap_or_default();
    let document_id = id.clone();
    let parse = move |body: &Bytes, _| Ok(BulkRequest::from_document(body, &index, document_id.as_deref()));
    let (bulk, results, _reservation) =
        ingest(call, pipeline, parse).await.map_err(Problem::into_retryable)?;
    let item = bulk.items.first().expect("a document has an item");
    let record = item_result(item, &results)?;
    let id = id.unwrap_or_else(|| record.to_string());
    let shards = json!({ "total": 1, "successful": 1, "failed": 0 });
    let created =
        json!({ "_index": *item.index, "_id": id, "_version": 1, "result": "created", "_shards": shards });
    let mut response = text(JSON, created.to_string());
    *response.status_mut() = StatusCode::CREATED;
    Ok(response)
}

/// Reads and parses a request, and appends each batch (the documents of one stream) independently.
async fn ingest(
    RequestContext { api, headers, body, client, sender, .. }: RequestContext,
    pipeline: Option<String>,
    parse: impl Fn(&Bytes, usize) -> Result<BulkRequest, intake::Error> + Clone + Send + 'static,
) -> Result<(BulkRequest, Vec<AppendResult>, Reservation), Problem> {
    api.streams().node_config().ok_or_else(Problem::no_streams)?;
    let (body, mut reservation) = read_decompressed(&api, &headers, body, body_bytes_max(client)).await?;
    if pipeline.is_some_and(|name| !["", "_none"].contains(&name.as_str())) {
        return Err(Problem::invalid(BulkRequest::NO_PIPELINE));
    }
    let sizes = ESTIMATE_BYTES_MIN.max(EXPANSION_FACTOR * body.len())..CONVERTED_BYTES_MAX;
    let mut bulk = convert(&api, &mut reservation, body, sizes, parse).await?;
    // The log copies the records into its write buffer, so reserve their size a second time. The per-record overhead is
    // already covered by `bulk.memory_bytes`.
    let record_bytes: usize = bulk.batches.iter().map(|batch| batch.lines.len()).sum();
    api.body_pool.grow(&mut reservation, bulk.memory_bytes + record_bytes).await?;
    let appends: Vec<_> =
        bulk.batches.iter_mut().map(|batch| append_batch(&api, &headers, &sender, batch)).collect();
    let results = iter(appends)
        .buffered(CONCURRENT_APPENDS_MAX)
        .map(|result| result.map_err(Problem::into_retryable))
        .collect()
        .await;
    Ok((bulk, results, reservation))
}

/// Appends a bulk request's documents for one stream. Authorization is checked here, because one request can name
/// several streams.
async fn append_batch(
    api: &ApiState,
    headers: &HeaderMap,
    sender: &ClientInfo,
    batch: &mut BulkBatch,
) -> AppendResult {
    ensure_scope(&sender.permissions, Scope::Append, Some(&batch.stream))?;
    ensure_stream_name(&batch.stream)?;
    if batch.lines.is_empty() {
        return Ok(0);
    }
    let key = single_header(headers, IDEMPOTENCY_KEY)?.map(str::to_owned);
    let append =
        LogAppendParams::default().build(BodyFormat::Lines, std::mem::take(&mut batch.lines).into(), key);
    let appended = api.streams().change(Target::Name(&batch.stream), append).await?;
    Ok(appended.first.map_or(0, rtrans::TransId::get))
}

/// Returns the record id of a bulk item, or an error: the item's own, or that of the append to its stream.
fn item_result(item: &BulkItem, results: &[AppendResult]) -> AppendResult {
    let offset = item.record.as_ref().map_err(Problem::invalid)?;
    Ok(results.get(item.batch).expect("each batch has an outcome").clone()? + offset)
}

fn write_item(out: &mut Vec<u8>, item: &BulkItem, outcome: &AppendResult) {
    let _cannot_fail = write!(out, r#"{{"{}":{{"_index":"#, item.action.name());
    push_json_string(out, item.index.as_bytes());
    // Invalid UTF-8 in an id is replaced. A client could otherwise fail to parse the response, and resend all
    // documents.
    let id = item.id.as_deref().map(String::from_utf8_lossy);
    let _cannot_fail = match (outcome, id) {
        (Ok(record), None) => write!(out, r#","_id":"{record}","result":"created","status":201}}}}"#),
        (Ok(_), Some(id)) => write!(out, r#","_id":{id},"result":"created","status":201}}}}"#),
        (Err(problem), id) => {
            // Elasticsearch clients treat 429 as backpressure, and retry the item.
            let status = if problem.status == 503 { 429 } else { problem.status };
            write!(
                out,
                r#","_id":{},"status":{status},"error":{}}}}}"#,
                id.as_deref().unwrap_or("null"),
                elastic_error(problem)
            )
        }
    };
}

pub(crate) fn version(_: &RequestContext, _: NoParams) -> Result<Json<Value>, Problem> {
    Ok(Json(json!({
        "name": "loghold",
        "cluster_name": "loghold",
        "cluster_uuid": "loghold",
        "version": { "number": VERSION, "build_flavor": "default" },
        "tagline": "You Know, for Search",
    })))
}

pub(crate) fn license(_: &RequestContext, _: NoParams) -> Result<Json<Value>, Problem> {
    let license = json!({ "uid": "loghold", "type": "basic", "mode": "basic", "status": "active" });
    Ok(Json(json!({ "license": license, "features": { "ilm": { "available": false, "enabled": false } } })))
}

pub(crate) fn health(call: &RequestContext, _: NoParams) -> Result<Json<Value>, Problem> {
    let is_ready = call.api.streams().node_config().is_some()
        && ready(call, ProbeParams::default())?.status().is_success();
    Ok(Json(json!({ "cluster_name": "loghold", "status": if is_ready { "green" } else { "red" } })))
}

/// `_refresh` is a no-op: a row is visible as soon as its document is acknowledged.
pub(crate) fn refresh(_: &RequestContext, _: NoParams) -> Result<Json<Value>, Problem> {
    Ok(Json(json!({ "_shards": { "total": 1, "successful": 1, "failed": 0 } })))
}

/// Pretends that any index template or ILM policy exists, because log shippers send no documents until their own are
/// installed. Templates have no effect.
pub(crate) fn template(_: &RequestContext, _: NoParams) -> Result<Json<Value>, Problem> {
    Ok(Json(json!({})))
}

pub(crate) async fn put_template(
    RequestContext { api, headers, body, client, .. }: RequestContext,
    _: NoParams,
) -> Result<Json<Value>, Problem> {
    let (body, _reservation) = read_decompressed(&api, &headers, body, body_bytes_max(client)).await?;
    if BulkRequest::sets_pipeline(&body) {
        return Err(Problem::invalid(BulkRequest::NO_PIPELINE));
    }
    Ok(Json(json!({ "acknowledged": true })))
}

/// Pretends that any index exists or was created, because clients create one before they send to it. The first document
/// creates the stream.
pub(crate) async fn index(call: RequestContext, params: NoParams) -> Result<Json<Value>, Problem> {
    if !is_elastic_client(&call.headers) {
        return Err(Problem::new("not_found", "there is no such path: /openapi.json lists them"));
    }
    put_template(call, params).await
}
