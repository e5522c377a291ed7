//! The route table of the HTTP API. Each entry names the token scope that authorization requires.

use ::otlp::Signal::{Logs, Metrics, Traces};
use api::reports::query::{ARROW, CSV, PARQUET};
use hyper::Method;

use crate::auth::permissions::Scope::{Administer, Append, Monitor, Read};
use crate::http::chunks::manager;
use crate::http::ingest::elasticsearch::{documents, probes as elastic};
use crate::http::ingest::{append, otlp, sources};
use crate::http::monitor::{metrics, overview, probes};
use crate::http::response::protocol::{GRPC, MCP_PATH};
use crate::http::response::{EVENT_STREAM, JSON, NDJSON, OPEN_METRICS, PROMETHEUS_TEXT};
use crate::http::routing::parameters::NoParams;
use crate::http::routing::route::{Route, RouteSpec};
use crate::http::streams::{columns, drop_column, erasure, index, log, settings};
use crate::http::{alerts, mcp, query, streams, views};

const LOG_APPEND_SUMMARY: &str = "Append the body as one record. With `application/x-ndjson`, each line is \
    a record; with `application/x-loghold-records`, records are length-prefixed (4 bytes, little-endian). \
    The append is atomic";

const STREAM_APPEND_SUMMARY: &str = "Append records: a JSON object, an array or JSON Lines, optionally \
    compressed with gzip or zstd. The first append creates the stream and its table. The append is atomic";

const EXPORT_SUMMARY: &str =
    "Ingest an OTLP request in protobuf or JSON, and append one row per log record, span or data point";

const PROTOBUF: &str = "application/x-protobuf";

const QUERY_SUMMARY: &str = "Run a SQL query. The body is the SQL, or a JSON object with `sql` and \
    `parameters`. `Accept` selects the result format";

const MCP_SUMMARY: &str = "The Model Context Protocol over Streamable HTTP, with read-only tools that list \
    tables, describe them and run SQL. The body is a JSON-RPC message";

const DECLARE_SUMMARY: &str = "Look up columns, declare new ones, or widen those that are not pinned";

const DROP_SUMMARY: &str =
    "Remove a column's existing and future values from the table. Requires `yes`; the log retains the values";

const PIN_SUMMARY: &str = "Override a column's type. The response is sent once all rows have the new type";

const SETTINGS_SUMMARY: &str = "Change stream settings, passed as parameters or as a JSON object. A change \
    that would delete rows requires `yes`";

const ERASE_SUMMARY: &str = "Erase the records in a JSON array of `_record` values. The response is sent \
    once the erasure is recorded, and lists the pending deletions";

const TRUNCATE_SUMMARY: &str = "Delete all records after a given id, if none of them is sealed";

const LOG_RETENTION_SUMMARY: &str = "Change the log retention, as with `--keep`, until the server exits";

const READ_SUMMARY: &str =
    "Read records as JSON Lines, or as server-sent events if the client accepts only those";

pub(super) fn all() -> Vec<Route> {
    [
        server_routes(),
        stream_routes(),
        query_routes(),
        view_routes(),
        otlp_routes(),
        elasticsearch_routes(),
        manager_routes(),
        single_log_routes(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

fn get(path: &'static str, summary: &'static str) -> RouteSpec {
    RouteSpec::new(Method::GET, path, Some(Read), summary)
}

fn server_routes() -> Vec<Route> {
    vec![
        // The liveness probe runs inline, so it needs no thread or memory that other requests could exhaust.
        RouteSpec::new(Method::GET, "/livez", None, "Liveness probe").async_handler(probes::live),
        RouteSpec::new(
            Method::GET,
            "/readyz",
            None,
            "Readiness probe: whether the server can serve queries, and why not",
        )
        .blocking_handler(probes::ready),
        RouteSpec::new(Method::GET, "/metrics", Some(Monitor), "Prometheus metrics")
            .blocking_handler(metrics::metrics)
            .produces(&[OPEN_METRICS, PROMETHEUS_TEXT]),
        get("/openapi.json", "This OpenAPI document")
            .blocking_handler(overview::openapi)
            .allow_partial_access(),
        RouteSpec::new(
            Method::GET,
            "/v1/status",
            Some(Monitor),
            "The state of the chunks, disks and sources",
        )
        .blocking_handler(overview::status)
        .allow_partial_access(),
        get("/v1/overview", "The data that the web UI shows")
            .blocking_handler(overview::get_overview)
            .allow_partial_access(),
        get("/v1/bundle", "A diagnostic bundle for bug reports, without secrets")
            .blocking_handler(overview::bundle),
        get("/v1/history", "Transferred bytes and free space in the last hour")
            .blocking_handler(overview::history),
        get("/v1/sealing", "The progress of each sealer, and what it waits for")
            .blocking_handler(overview::sealing),
        get("/v1/events", "Changes as they happen, as server-sent events")
            .blocking_handler(overview::events)
            .produces(&[EVENT_STREAM])
            .allow_partial_access(),
    ]
}

fn manager_routes() -> Vec<Route> {
    vec![
        get("/v1/fleet", "The workers in this server's fleet").blocking_handler(manager::fleet),
        get("/v1/datasets", "The locally available blocks").blocking_handler(manager::datasets),
        get("/v1/coverage", "The state of a dataset's blocks, by range").blocking_handler(manager::coverage),
        get("/v1/chunks", "List chunks, with pagination").blocking_handler(manager::chunks),
        get("/v1/chunks/{id}", "One chunk").blocking_handler(manager::chunk),
        get("/v1/find", "The chunk that contains a block").async_handler(manager::find),
        get("/v1/why", "The state of the chunks that contain a block").blocking_handler(manager::why),
        get("/v1/files", "The files that contain a range of blocks").blocking_handler(manager::files),
        get("/v1/assignment", "The progress of the last assignment").blocking_handler(manager::assignment),
        RouteSpec::new(
            Method::PUT,
            "/v1/assignment",
            Some(Administer),
            "Set the assignment: keep exactly the chunks in these descriptors",
        )
        .async_handler(manager::assign)
        .consumes(JSON),
        RouteSpec::new(
            Method::POST,
            "/v1/verify",
            Some(Administer),
            "Verify chunk checksums, and download corrupt chunks again",
        )
        .blocking_handler(manager::verify),
        get("/v1/limits", "The download limits").blocking_handler(manager::limits),
        RouteSpec::new(
            Method::PUT,
            "/v1/limits",
            Some(Administer),
            "Change the download limits until the server exits",
        )
        .blocking_handler(manager::set_limits),
        get("/v1/leases", "Active leases").blocking_handler(manager::leases),
        RouteSpec::new(
            Method::POST,
            "/v1/leases",
            Some(Read),
            "Create a lease on the files that contain a block range",
        )
        .blocking_handler(manager::create_lease),
        RouteSpec::new(Method::PUT, "/v1/leases/{name}", Some(Read), "Renew a lease")
            .blocking_handler(manager::renew_lease),
        RouteSpec::new(
            Method::DELETE,
            "/v1/leases/{name}",
            Some(Read),
            "Revoke a lease, even one held by another program",
        )
        .blocking_handler(manager::end_lease),
    ]
}

fn query_routes() -> Vec<Route> {
    vec![
        RouteSpec::new(Method::POST, "/v1/query", Some(Read), QUERY_SUMMARY)
            .async_handler(query::run_query)
            .consumes("text/plain")
            .produces(&[NDJSON, JSON, CSV, ARROW, PARQUET])
            .allow_partial_access(),
        RouteSpec::new(
            Method::POST,
            "/v1/alerts/{name}/test",
            Some(Administer),
            "Send a test message for an alert rule",
        )
        .async_handler(alerts::test),
        RouteSpec::new(Method::POST, MCP_PATH, Some(Read), MCP_SUMMARY)
            .async_handler(mcp::handle)
            .consumes(JSON)
            .produces(&[JSON])
            .allow_partial_access(),
    ]
}

fn stream_routes() -> Vec<Route> {
    let administer = |method, path, summary| RouteSpec::new(method, path, Some(Administer), summary);
    let consumer = "/v1/streams/{stream}/consumers/{name}";
    vec![
        get("/v1/streams", "The streams, with their rows, rates, lags and sizes")
            .blocking_handler(streams::list)
            .allow_partial_access(),
        get("/v1/streams/{stream}", "One stream, with its columns and its consumers")
            .async_handler(streams::show),
        administer(Method::DELETE, "/v1/streams/{stream}", "Delete a stream with its log and its table")
            .async_handler(streams::remove),
        administer(Method::PATCH, "/v1/streams/{stream}", SETTINGS_SUMMARY)
            .async_handler(settings::update)
            .consumes(JSON),
        get("/v1/streams/{stream}/rows", "The newest rows of the stream's table, formatted for display")
            .async_handler(streams::rows),
        get("/v1/streams/{stream}/records", READ_SUMMARY).async_handler(log::read).produces(&[NDJSON]),
        RouteSpec::new(Method::POST, "/v1/streams/{stream}/records", Some(Append), STREAM_APPEND_SUMMARY)
            .async_handler(append::append)
            .consumes(JSON),
        RouteSpec::new(Method::POST, "/v1/streams/{stream}/columns", Some(Append), DECLARE_SUMMARY)
            .async_handler(columns::declare)
            .consumes(JSON),
        RouteSpec::new(
            Method::GET,
            "/v1/streams/{stream}/sources",
            Some(Append),
            "The load progress of each appended file",
        )
        .async_handler(sources::list),
        RouteSpec::new(
            Method::POST,
            "/v1/streams/{stream}/sources",
            Some(Append),
            "Store the paths and hashes of files",
        )
        .async_handler(sources::label)
        .consumes(JSON),
        administer(Method::DELETE, "/v1/streams/{stream}/columns", DROP_SUMMARY)
            .async_handler(drop_column::drop_column),
        administer(Method::PUT, "/v1/streams/{stream}/pins", PIN_SUMMARY).async_handler(streams::pin),
        administer(
            Method::DELETE,
            "/v1/streams/{stream}/pins",
            "Cancel unfinished pins, and delete their files",
        )
        .async_handler(streams::cancel_pins),
        administer(
            Method::DELETE,
            "/v1/streams/{stream}/pause",
            "Resume a table that was paused after two server crashes",
        )
        .async_handler(streams::resume),
        administer(
            Method::POST,
            "/v1/streams/{stream}/index",
            "Rewrite the next chunk that lacks checksums or the index for searches; repeat until `last_record` is null",
        )
        .async_handler(index::index_next),
        administer(Method::POST, "/v1/streams/{stream}/erasures", ERASE_SUMMARY)
            .async_handler(erasure::erase)
            .consumes(JSON),
        get("/v1/streams/{stream}/erasures", "The progress of erasures: where erased values still exist")
            .async_handler(erasure::erasures),
        get("/v1/streams/{stream}/loss", "Check the log and the store, and list corrupt or lost data")
            .async_handler(erasure::loss),
        administer(
            Method::DELETE,
            "/v1/streams/{stream}/loss",
            "Rebuild lost rows from the log and discard the rest, so that the table is readable",
        )
        .async_handler(erasure::accept_loss),
        RouteSpec::new(Method::PUT, consumer, Some(Read), "Set the position of a consumer")
            .async_handler(log::commit),
        administer(Method::DELETE, consumer, "Remove a consumer").async_handler(log::remove_consumer),
        administer(
            Method::DELETE,
            "/v1/streams/{stream}/consumers/{name}/owner",
            "Hand a consumer over to the next token that uses it",
        )
        .async_handler(log::remove_owner),
        administer(
            Method::POST,
            "/v1/streams/{stream}/trim",
            "Delete sealed records from the log, and keep their rows",
        )
        .async_handler(log::trim),
        administer(Method::POST, "/v1/streams/{stream}/truncate", TRUNCATE_SUMMARY)
            .async_handler(log::truncate),
        administer(Method::PUT, "/v1/streams/{stream}/keep", LOG_RETENTION_SUMMARY)
            .async_handler(log::override_retention),
    ]
}

fn view_routes() -> Vec<Route> {
    let administer = |method, summary| RouteSpec::new(method, "/v1/views/{name}", Some(Administer), summary);
    let routes = [
        get("/v1/views", "The views, with their SQL").blocking_handler(views::list),
        get("/v1/views/{name}", "One view").blocking_handler(views::show),
        administer(Method::PUT, "Create a view. The body is its SQL")
            .async_handler(views::create)
            .consumes("text/plain"),
        administer(Method::DELETE, "Remove a view").async_handler(views::remove),
    ];
    routes.map(Route::allow_partial_access).into()
}

fn otlp_routes() -> Vec<Route> {
    let export = |path| RouteSpec::new(Method::POST, path, Some(Append), EXPORT_SUMMARY);
    let over_http = |[logs, traces, metrics]: [&'static str; 3]| {
        [
            export(logs).async_handler(|call, _: NoParams| otlp::export_http(call, Logs)),
            export(traces).async_handler(|call, _: NoParams| otlp::export_http(call, Traces)),
            export(metrics).async_handler(|call, _: NoParams| otlp::export_http(call, Metrics)),
        ]
        .map(|route| route.consumes(PROTOBUF).produces(&[PROTOBUF, JSON]).allow_partial_access())
    };
    let over_grpc = [
        export(Logs.grpc_path()).async_handler(|call, _: NoParams| otlp::export_grpc(call, Logs)),
        export(Traces.grpc_path()).async_handler(|call, _: NoParams| otlp::export_grpc(call, Traces)),
        export(Metrics.grpc_path()).async_handler(|call, _: NoParams| otlp::export_grpc(call, Metrics)),
    ];
    let below_stream =
        ["/v1/streams/{stream}/v1/logs", "/v1/streams/{stream}/v1/traces", "/v1/streams/{stream}/v1/metrics"];
    let all = [
        over_http([Logs.path(), Traces.path(), Metrics.path()]),
        over_http(below_stream),
        over_grpc.map(|route| route.consumes(GRPC).emulated()),
    ];
    all.into_iter().flatten().collect()
}

fn elasticsearch_routes() -> Vec<Route> {
    let shipper_route = |method: &Method, path| RouteSpec::new(method.clone(), path, Some(Append), "");
    let mut routes = vec![
        RouteSpec::new(Method::GET, "/", None, "").blocking_handler(elastic::version),
        shipper_route(&Method::GET, "/_license").blocking_handler(elastic::license),
        shipper_route(&Method::GET, "/_xpack").blocking_handler(elastic::license),
        shipper_route(&Method::GET, "/_cluster/health").blocking_handler(elastic::health),
        shipper_route(&Method::GET, "/_cat/health").blocking_handler(elastic::health_line),
    ];

    for method in &[Method::POST, Method::PUT] {
        routes.extend(
            ["/_bulk", "/{index}/_bulk"]
                .map(|path| shipper_route(method, path).async_handler(documents::bulk).consumes(NDJSON)),
        );
        // rsyslog posts to `/{index}/events`, because `events` is its default Elasticsearch document type.
        let document_paths =
            ["/{index}/_doc", "/{index}/_doc/{id}", "/{index}/_create/{id}", "/{index}/events"];
        routes.extend(
            document_paths
                .map(|path| shipper_route(method, path).async_handler(documents::document).consumes(JSON)),
        );
    }

    for method in &[Method::GET, Method::POST] {
        routes.extend(
            ["/_refresh", "/{index}/_refresh"]
                .map(|path| shipper_route(method, path).blocking_handler(elastic::refresh)),
        );
    }
    routes.extend(
        ["/_nodes", "/_nodes/http", "/_nodes/_all/http"]
            .map(|path| shipper_route(&Method::GET, path).blocking_handler(elastic::nodes)),
    );

    let templates: [(_, fn(&_, _) -> _); 5] = [
        ("/_template/{name}", elastic::legacy_template),
        ("/_index_template/{name}", elastic::index_template),
        ("/_component_template/{name}", elastic::component_template),
        ("/_ilm/policy/{name}", elastic::lifecycle_policy),
        ("/_data_stream/{name}", elastic::data_stream),
    ];
    for (path, handler) in templates {
        routes.push(shipper_route(&Method::GET, path).blocking_handler(handler));
        routes.push(shipper_route(&Method::PUT, path).async_handler(elastic::put_template).consumes(JSON));
    }
    routes.extend(
        [Method::HEAD, Method::PUT]
            .map(|method| shipper_route(&method, "/{index}").async_handler(elastic::index).consumes(JSON)),
    );

    routes.into_iter().map(Route::emulated).collect()
}

fn single_log_routes() -> Vec<Route> {
    vec![
        get("/v1/log", "The log and its consumers").blocking_handler(log::state),
        get("/v1/log/records", READ_SUMMARY).async_handler(log::read).produces(&[NDJSON]),
        RouteSpec::new(Method::POST, "/v1/log/records", Some(Append), LOG_APPEND_SUMMARY)
            .async_handler(log::append)
            .consumes("application/octet-stream"),
        RouteSpec::new(Method::PUT, "/v1/log/consumers/{name}", Some(Read), "Set the position of a consumer")
            .async_handler(log::commit),
        RouteSpec::new(Method::DELETE, "/v1/log/consumers/{name}", Some(Administer), "Remove a consumer")
            .async_handler(log::remove_consumer),
        RouteSpec::new(
            Method::POST,
            "/v1/log/trim",
            Some(Administer),
            "Delete old records that all consumers have read",
        )
        .async_handler(log::trim),
        RouteSpec::new(Method::POST, "/v1/log/truncate", Some(Administer), TRUNCATE_SUMMARY)
            .async_handler(log::truncate),
        RouteSpec::new(Method::PUT, "/v1/log/keep", Some(Administer), LOG_RETENTION_SUMMARY)
            .async_handler(log::override_retention),
    ]
}
