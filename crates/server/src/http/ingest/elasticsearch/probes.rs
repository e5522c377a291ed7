//! The requests with which Elasticsearch's clients check the server before they send documents.
//!
//! Each response has the fields that the API specification of Elasticsearch 8.17 requires, because typed clients fail
//! without them. Fields that mean nothing here have neutral values.

use axum::body::Body;
use http_server::{header, without_port};
use hyper::Response;
use hyper::header::HOST;
use intake::BulkRequest;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::http::ingest::elasticsearch::filter_path::FilterPath;
use crate::http::monitor::probes::{ProbeParams, ready};
use crate::http::response::protocol::is_elastic_client;
use crate::http::response::{Json, Problem, text};
use crate::http::routing::context::RequestContext;
use crate::http::routing::intake::{BATCH_BYTES_MAX, read_decompressed};
use crate::http::routing::parameters::NoParams;
use crate::http::streams::log::body_bytes_max;

/// The Elasticsearch version that the server reports. Shippers choose their request format by it.
const VERSION: &str = "8.17.0";

/// The name and id of the cluster, of its only node, and of its license.
const NAME: &str = "loghold";

const TAGLINE: &str = "You Know, for Search";
const EPOCH: &str = "1970-01-01T00:00:00.000Z";

/// The license expires in the year 2100.
const EXPIRY_MS: u64 = 4_102_444_800_000;

/// The features that `/_xpack` has to list. None is available, so shippers skip their setup.
const FEATURES: &str = "aggregate_metric analytics archive ccr data_streams data_tiers enrich enterprise_search eql esql \
                        frozen_indices graph ilm logsdb logstash ml monitoring rollup searchable_snapshots security slm \
                        spatial sql transform universal_profiling voting_only watcher";

#[derive(Debug, Deserialize, JsonSchema)]
pub(crate) struct Params {
    /// The index
    index: Option<String>,
    /// The template, policy or data stream
    name: Option<String>,
    /// The fields of the response
    filter_path: Option<String>,
}

type ProbeResult = Result<Json<Value>, Problem>;

impl Params {
    fn name(&self) -> &str {
        self.name.as_deref().unwrap_or_default()
    }

    fn respond(&self, response: &Value) -> ProbeResult {
        Ok(Json(FilterPath::parse(self.filter_path.as_deref().unwrap_or_default()).apply(response)))
    }
}

pub(crate) fn version(_: &RequestContext, params: Params) -> ProbeResult {
    params.respond(&json!({
        "name": NAME,
        "cluster_name": NAME,
        "cluster_uuid": NAME,
        "version": {
            "number": VERSION,
            "build_flavor": "default",
            "build_type": "unknown",
            "build_hash": "unknown",
            "build_date": EPOCH,
            "build_snapshot": false,
            "lucene_version": "9.12.0",
            "minimum_wire_compatibility_version": "7.17.0",
            "minimum_index_compatibility_version": "7.0.0",
        },
        "tagline": TAGLINE,
    }))
}

/// Serves both `/_license` and `/_xpack`, with the fields of both.
pub(crate) fn license(_: &RequestContext, params: Params) -> ProbeResult {
    let unavailable = |name: &str| (name.to_owned(), json!({ "available": false, "enabled": false }));
    params.respond(&json!({
        "license": {
            "uid": NAME,
            "type": "basic",
            "mode": "basic",
            "status": "active",
            "issuer": NAME,
            "issued_to": NAME,
            "issue_date": EPOCH,
            "issue_date_in_millis": 0,
            "start_date_in_millis": -1,
            "expiry_date_in_millis": EXPIRY_MS,
            "max_nodes": 1,
        },
        "features": FEATURES.split(' ').map(unavailable).collect::<Map<_, _>>(),
        "build": { "hash": "unknown", "date": EPOCH },
        "tagline": TAGLINE,
    }))
}

fn health_status(call: &RequestContext) -> Result<&'static str, Problem> {
    let is_ready = call.api.streams().node_config().is_some()
        && ready(call, ProbeParams::default())?.status().is_success();
    Ok(if is_ready { "green" } else { "red" })
}

pub(crate) fn health(call: &RequestContext, params: Params) -> ProbeResult {
    params.respond(&json!({
        "cluster_name": NAME,
        "status": health_status(call)?,
        "timed_out": false,
        "number_of_nodes": 1,
        "number_of_data_nodes": 1,
        "active_primary_shards": 1,
        "active_shards": 1,
        "active_shards_percent_as_number": 100.0,
        "relocating_shards": 0,
        "initializing_shards": 0,
        "unassigned_shards": 0,
        "unassigned_primary_shards": 0,
        "delayed_unassigned_shards": 0,
        "number_of_pending_tasks": 0,
        "number_of_in_flight_fetch": 0,
        "task_max_waiting_in_queue_millis": 0,
    }))
}

/// `/_cat/health`. After a failure, rsyslog resumes only once this request succeeds.
pub(crate) fn health_line(call: &RequestContext, _: NoParams) -> Result<Response<Body>, Problem> {
    Ok(text("text/plain", format!("0 00:00:00 {NAME} {} 1 1 1 1 0 0 0 0 0 - 100.0%\n", health_status(call)?)))
}

/// Node discovery ("sniffing"). Clients replace their address by the published one. So the response publishes the
/// address that the request was sent to, which also works through a proxy, a load balancer or a standby.
pub(crate) fn nodes(call: &RequestContext, params: Params) -> ProbeResult {
    let authority = header(&call.headers, HOST).unwrap_or("localhost");
    let host = without_port(authority);
    let scheme = header(&call.headers, "x-forwarded-proto").unwrap_or(call.reloadable.config.scheme());
    let address = match scheme {
        _ if host != authority => authority.to_owned(),
        "https" => format!("{authority}:443"),
        _ => format!("{authority}:80"),
    };
    params.respond(&json!({
        "_nodes": { "total": 1, "successful": 1, "failed": 0 },
        "cluster_name": NAME,
        "nodes": { NAME: {
            "name": NAME,
            "host": host,
            "ip": host,
            "transport_address": address,
            "version": VERSION,
            "build_flavor": "default",
            "build_type": "unknown",
            "build_hash": "unknown",
            "roles": ["master", "data", "ingest"],
            "attributes": {},
            "http": {
                "bound_address": [address],
                "publish_address": address,
                "max_content_length_in_bytes": BATCH_BYTES_MAX,
            },
        } },
    }))
}

/// `_refresh` is a no-op: a row is visible as soon as its document is acknowledged.
pub(crate) fn refresh(_: &RequestContext, params: Params) -> ProbeResult {
    params.respond(&json!({ "_shards": { "total": 1, "successful": 1, "failed": 0 } }))
}

// Any template, lifecycle policy or data stream seems to exist, because log shippers send no documents until their own
// are installed. None has an effect.

pub(crate) fn legacy_template(_: &RequestContext, params: Params) -> ProbeResult {
    let template = json!({ "order": 0, "index_patterns": [], "settings": {}, "mappings": {}, "aliases": {} });
    params.respond(&json!({ params.name(): template }))
}

pub(crate) fn index_template(_: &RequestContext, params: Params) -> ProbeResult {
    let template = json!({ "index_patterns": [], "composed_of": [] });
    params.respond(&json!({ "index_templates": [{ "name": params.name(), "index_template": template }] }))
}

pub(crate) fn component_template(_: &RequestContext, params: Params) -> ProbeResult {
    let template = json!({ "name": params.name(), "component_template": { "template": {} } });
    params.respond(&json!({ "component_templates": [template] }))
}

pub(crate) fn lifecycle_policy(_: &RequestContext, params: Params) -> ProbeResult {
    let policy = json!({ "version": 1, "modified_date": EPOCH, "policy": { "phases": {} } });
    params.respond(&json!({ params.name(): policy }))
}

pub(crate) fn data_stream(_: &RequestContext, params: Params) -> ProbeResult {
    params.respond(&json!({ "data_streams": [{
        "name": params.name(),
        "template": params.name(),
        "timestamp_field": { "name": "@timestamp" },
        "indices": [],
        "generation": 1,
        "status": "GREEN",
        "hidden": false,
        "prefer_ilm": false,
        "next_generation_managed_by": "Unmanaged",
        "rollover_on_write": false,
    }] }))
}

pub(crate) async fn put_template(call: RequestContext, params: Params) -> ProbeResult {
    ensure_no_pipeline(call).await?;
    params.respond(&json!({ "acknowledged": true }))
}

/// Pretends that any index exists or was created, because clients create one before they send to it. The first document
/// creates the stream.
pub(crate) async fn index(call: RequestContext, params: Params) -> ProbeResult {
    if !is_elastic_client(&call.headers) {
        return Err(Problem::new("not_found", "there is no such path: /openapi.json lists them"));
    }
    ensure_no_pipeline(call).await?;
    params.respond(&json!({ "acknowledged": true, "shards_acknowledged": true, "index": params.index }))
}

/// Reads the settings of a template or an index, and fails if they name an ingest pipeline.
async fn ensure_no_pipeline(
    RequestContext { api, headers, body, client, .. }: RequestContext,
) -> Result<(), Problem> {
    let (body, _reservation) =
        read_decompressed(&api.body_pool, &headers, body, body_bytes_max(client)).await?;
    if BulkRequest::sets_pipeline(&body) {
        return Err(Problem::invalid(BulkRequest::NO_PIPELINE));
    }
    Ok(())
}
