//! The routes that Elasticsearch's clients and shippers need to send documents. They only decode, and call the door.

use std::io::Write;
use std::sync::Arc;

use axum::body::Body;
use budget::Share;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::iter;
use hyper::header::HeaderMap;
use hyper::{Response, StatusCode};
use intake::{Batch, Bulk, Item, push_text};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use streams::{Form, To, expect_stream_name};

use crate::server::held::holding;
use crate::server::http::api::Api;
use crate::server::http::call::{Call, expect};
use crate::server::http::headers::{IDEMPOTENCY_KEY, single};
use crate::server::http::intake::{CONVERTED_BYTES_MAX, convert, unpacked};
use crate::server::http::log::{Appending, bytes_max};
use crate::server::http::parameters::Nothing;
use crate::server::http::protocol::{elastic_error, is_of_client};
use crate::server::http::ready::{Probing, ready};
use crate::server::http::reply::{JSON, Json, Problem, text};
use crate::server::refusals::Sender;
use crate::server::rights::Scope;

/// The release whose requests are understood. Shippers choose their form by it.
const VERSION: &str = "8.17.0";

/// A request is expected to take so many times its bytes, and at least the second number.
const GROWTH: usize = 4;
const BYTES_MIN: usize = 16 << 10;

/// How many streams of one request are appended to at a time.
const APPENDS_MAX: usize = 16;

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Indexing {
    /// The stream, with or without a date
    index: Option<String>,
    /// The id of the document
    id: Option<String>,
    /// Any ingest pipeline is refused
    pipeline: Option<String>,
}

/// The first record of a batch, or why it has none.
type Stored = Result<u64, Problem>;

pub(super) async fn bulk(
    call: Call,
    Indexing { index, pipeline, .. }: Indexing,
) -> Result<Response<Body>, Problem> {
    let read = move |body: &Bytes, limit| Bulk::read(body, index.as_deref(), limit);
    let (api, sender) = (Arc::clone(&call.api), call.sender.clone());
    let (bulk, stored, mut share) = store(call, pipeline, read).await.map_err(Problem::passing)?;
    // Some shippers look only at the status, so it tells them if nothing was stored for a cause that all items share.
    if let Some(Err(problem)) =
        stored.first().filter(|_| stored.iter().all(|own| own.as_ref().is_err_and(|own| own.status == 503)))
    {
        return Err(problem.clone());
    }
    let (mut items, mut told) = (Vec::new(), vec![false; stored.len()]);
    let mut has_errors = false;
    for item in &bulk.items {
        let outcome = outcome_of(item, &stored);
        // A shipper may not say that it drops documents, so the daemon does.
        if let (Err(problem), Some((batch, told))) =
            (&outcome, bulk.batches.get(item.batch).zip(told.get_mut(item.batch)))
            && !std::mem::replace(told, true)
        {
            api.note_refused(&batch.stream, &sender, problem);
        }
        has_errors |= outcome.is_err();
        items.extend((!items.is_empty()).then_some(b','));
        write_item(&mut items, item, &outcome);
    }
    drop(bulk);
    let answer =
        [format!(r#"{{"errors":{has_errors},"took":0,"items":["#).as_bytes(), &items, b"]}"].concat();
    // The documents are stored, so the answer must not fail. It keeps the request's memory if there is no other.
    let mut own = Share::default();
    share.shrink(answer.len());
    let memory = if api.daemon.budget.answers.try_grow(&mut own, answer.len()) { own } else { share };
    Ok(text(JSON, holding(answer.into(), memory)))
}

pub(super) async fn document(
    call: Call,
    Indexing { index, id, pipeline }: Indexing,
) -> Result<Response<Body>, Problem> {
    let (index, own_id) = (index.unwrap_or_default(), id.clone());
    let read = move |body: &Bytes, _| Ok(Bulk::of_document(body, &index, own_id.as_deref()));
    let (bulk, stored, _share) = store(call, pipeline, read).await.map_err(Problem::passing)?;
    let item = bulk.items.first().expect("a document has an item");
    let id = outcome_of(item, &stored).map(|record| id.unwrap_or_else(|| record.to_string()))?;
    let shards = json!({ "total": 1, "successful": 1, "failed": 0 });
    let created =
        json!({ "_index": *item.index, "_id": id, "_version": 1, "result": "created", "_shards": shards });
    let mut answer = text(JSON, created.to_string());
    *answer.status_mut() = StatusCode::CREATED;
    Ok(answer)
}

/// Reads a request, and appends each of its batches on its own.
async fn store(
    Call { api, headers, body, client, sender, .. }: Call,
    pipeline: Option<String>,
    read: impl Fn(&Bytes, usize) -> Result<Bulk, intake::Error> + Clone + Send + 'static,
) -> Result<(Bulk, Vec<Stored>, Share), Problem> {
    api.streams().site().ok_or_else(Problem::no_streams)?;
    let (body, mut share) = unpacked(&api, &headers, body, bytes_max(client)).await?;
    if pipeline.is_some_and(|name| !["", "_none"].contains(&name.as_str())) {
        return Err(Problem::invalid(Bulk::NO_PIPELINE));
    }
    let sizes = BYTES_MIN.max(GROWTH * body.len())..CONVERTED_BYTES_MAX;
    let mut bulk = convert(&api, &mut share, body, sizes, read).await?;
    // The log takes a copy of the records. The memory of their items covers what else they need.
    api.bodies
        .grow(&mut share, bulk.bytes + bulk.batches.iter().map(|batch| batch.lines.len()).sum::<usize>())
        .await?;
    let appends: Vec<_> =
        bulk.batches.iter_mut().map(|batch| append(&api, (&headers, &sender), batch)).collect();
    let stored =
        iter(appends).buffered(APPENDS_MAX).map(|stored| stored.map_err(Problem::passing)).collect().await;
    Ok((bulk, stored, share))
}

async fn append(api: &Api, (headers, sender): (&HeaderMap, &Sender), batch: &mut Batch) -> Stored {
    expect(&sender.rights, Scope::Append, Some(&batch.stream))?;
    expect_stream_name(&batch.stream)?;
    if batch.lines.is_empty() {
        return Ok(0);
    }
    let key = single(headers, IDEMPOTENCY_KEY)?.map(str::to_owned);
    let append =
        Appending::default().without_memory((Form::Lines, std::mem::take(&mut batch.lines).into()), key);
    Ok(api.streams().change(To::Name(&batch.stream), append).await?.first.map_or(0, rtrans::TransId::get))
}

/// Returns the record of an item.
fn outcome_of(item: &Item, stored: &[Stored]) -> Stored {
    let place = item.record.as_ref().map_err(Problem::invalid)?;
    Ok(stored.get(item.batch).expect("each batch has an outcome").clone()? + place)
}

fn write_item(out: &mut Vec<u8>, item: &Item, outcome: &Stored) {
    let _cannot_fail = write!(out, r#"{{"{}":{{"_index":"#, item.action.name());
    push_text(out, item.index.as_bytes());
    // A client may fail on an id that is no UTF-8, and would then send all documents again.
    let id = item.id.as_deref().map(String::from_utf8_lossy);
    let _cannot_fail = match (outcome, id) {
        (Ok(record), None) => write!(out, r#","_id":"{record}","result":"created","status":201}}}}"#),
        (Ok(_), Some(id)) => write!(out, r#","_id":{id},"result":"created","status":201}}}}"#),
        (Err(problem), id) => {
            // Clients send an item again after 429.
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

pub(super) fn version(_: &Call, _: Nothing) -> Result<Json<Value>, Problem> {
    Ok(Json(json!({
        "name": "loghold",
        "cluster_name": "loghold",
        "cluster_uuid": "loghold",
        "version": { "number": VERSION, "build_flavor": "default" },
        "tagline": "You Know, for Search",
    })))
}

pub(super) fn licence(_: &Call, _: Nothing) -> Result<Json<Value>, Problem> {
    let licence = json!({ "uid": "loghold", "type": "basic", "mode": "basic", "status": "active" });
    Ok(Json(json!({ "license": licence, "features": { "ilm": { "available": false, "enabled": false } } })))
}

pub(super) fn health(call: &Call, _: Nothing) -> Result<Json<Value>, Problem> {
    let is_ready =
        call.api.streams().site().is_some() && ready(call, Probing::default())?.status().is_success();
    Ok(Json(json!({ "cluster_name": "loghold", "status": if is_ready { "green" } else { "red" } })))
}

/// A row is there as soon as its document is acknowledged.
pub(super) fn refresh(_: &Call, _: Nothing) -> Result<Json<Value>, Problem> {
    Ok(Json(json!({ "_shards": { "total": 1, "successful": 1, "failed": 0 } })))
}

/// Shippers send nothing until their template or policy seems to be there. It has no effect.
pub(super) fn template(_: &Call, _: Nothing) -> Result<Json<Value>, Problem> {
    Ok(Json(json!({})))
}

pub(super) async fn put_template(
    Call { api, headers, body, client, .. }: Call,
    _: Nothing,
) -> Result<Json<Value>, Problem> {
    let (body, _share) = unpacked(&api, &headers, body, bytes_max(client)).await?;
    if Bulk::sets_pipeline(&body) {
        return Err(Problem::invalid(Bulk::NO_PIPELINE));
    }
    Ok(Json(json!({ "acknowledged": true })))
}

/// Programs make an index before they send to it. Each seems to exist, and its first document makes the stream.
pub(super) async fn index(call: Call, nothing: Nothing) -> Result<Json<Value>, Problem> {
    if !is_of_client(&call.headers) {
        return Err(Problem::new("not_found", "there is no such path: /openapi.json lists them"));
    }
    put_template(call, nothing).await
}
