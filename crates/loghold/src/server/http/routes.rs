//! The route table of the HTTP API. Each entry names the token scope that authorization requires.

use ::otlp::Signal::{Logs, Metrics, Traces};
use hyper::Method;

use crate::reports::query::{ARROW, CSV, PARQUET};
use crate::server::http::parameters::Nothing;
use crate::server::http::protocol::GRPC;
use crate::server::http::reply::{EVENTS, JSON, LINES, OPEN_METRICS, PLAIN_METRICS};
use crate::server::http::route::{Route, RouteSpec};
use crate::server::http::{
    append, elastic, hold, log, metrics, otlp, overview, query, ready, settings, streams, upkeep,
};
use crate::server::rights::Scope::{Administer, Append, Monitor, Read};

const APPEND: &str = "Append the body as one record. With `application/x-ndjson`, each line is a record; with `application/x-loghold-records`, each record follows its length (4 bytes, little-endian). Either all records are appended or none";

const SEND: &str = "Append records: an object, an array or lines of JSON, which may be packed with gzip or zstd. The first append makes the stream and its table. Either all records are appended or none";

const EXPORT: &str = "Take a request of OpenTelemetry's protocol, as protobuf or JSON, and append a row for each log record, span or data point";

const PROTOBUF: &str = "application/x-protobuf";

const QUERY: &str = "Answer SQL, which is the body, or `sql` in a JSON object beside `parameters`. `Accept` chooses the format";

const PIN: &str = "Choose the type of a column. The answer comes when all rows have it";

const SET: &str = "Store settings of a stream, given as parameters or as a JSON object. One that would remove rows needs `yes`";

const ERASE: &str = "Erase the records in a JSON array of values of `_record`. The answer comes when the erasure is noted, and says what is waiting";

const TRUNCATE: &str = "Remove all records after a given one, if none of them is sealed";

const KEEP: &str = "Change what the log keeps until the program ends, as with `--keep`";

const RECORDS: &str =
    "Records, one JSON object per line, or as server-sent events for clients that accept only those";

pub(super) fn all() -> Vec<Route> {
    [of_daemon(), of_streams(), of_otlp(), of_elastic(), of_hold(), of_log()].into_iter().flatten().collect()
}

fn get(path: &'static str, summary: &'static str) -> RouteSpec {
    RouteSpec::new(Method::GET, path, Some(Read), summary)
}

fn of_daemon() -> Vec<Route> {
    vec![
        // The liveness probe runs inline, so it needs no thread or memory that other requests could exhaust.
        RouteSpec::new(Method::GET, "/livez", None, "Check that the program answers").at_once(ready::live),
        RouteSpec::new(
            Method::GET,
            "/readyz",
            None,
            "Check that queries can be sent here, and show why if not",
        )
        .in_thread(ready::ready),
        RouteSpec::new(Method::GET, "/metrics", Some(Monitor), "Metrics for Prometheus")
            .in_thread(metrics::metrics)
            .giving(&[OPEN_METRICS, PLAIN_METRICS]),
        get("/openapi.json", "This description").in_thread(overview::description).for_some(),
        RouteSpec::new(
            Method::GET,
            "/v1/status",
            Some(Monitor),
            "The state of the chunks, disks and sources",
        )
        .in_thread(overview::status)
        .for_some(),
        get("/v1/overview", "The data of the status page").in_thread(overview::whole).for_some(),
        get("/v1/bundle", "One document for a bug report, without secrets").in_thread(overview::bundle),
        get("/v1/history", "Transferred bytes and free space in the last hour").in_thread(overview::history),
        get("/v1/sealing", "The progress of each sealer, and what it waits for").in_thread(overview::sealing),
        get("/v1/events", "Changes as they happen, as server-sent events")
            .in_thread(overview::events)
            .giving(&[EVENTS])
            .for_some(),
    ]
}

fn of_hold() -> Vec<Route> {
    vec![
        get("/v1/fleet", "The workers that share chunks with this one").in_thread(hold::fleet),
        get("/v1/datasets", "The blocks that can be read").in_thread(hold::datasets),
        get("/v1/coverage", "The state of a dataset's blocks, part by part").in_thread(hold::coverage),
        get("/v1/chunks", "Chunks, page by page").in_thread(hold::chunks),
        get("/v1/chunks/{id}", "One chunk").in_thread(hold::chunk),
        get("/v1/find", "The chunk that contains a block").at_once(hold::find),
        get("/v1/why", "The state of the chunks that contain a block").in_thread(hold::why),
        get("/v1/files", "The files that contain a range of blocks").in_thread(hold::files),
        get("/v1/assignment", "The progress of the last assignment").in_thread(hold::assignment),
        RouteSpec::new(
            Method::PUT,
            "/v1/assignment",
            Some(Administer),
            "Keep exactly the chunks that these descriptors name",
        )
        .at_once(hold::assign)
        .taking(JSON),
        RouteSpec::new(
            Method::POST,
            "/v1/verify",
            Some(Administer),
            "Compare chunks with their digests, and download damaged ones again",
        )
        .in_thread(hold::verify),
        get("/v1/limits", "The limits of downloads").in_thread(hold::limits),
        RouteSpec::new(
            Method::PUT,
            "/v1/limits",
            Some(Administer),
            "Change the limits of downloads until the program ends",
        )
        .in_thread(hold::set_limits),
        get("/v1/leases", "Active leases").in_thread(hold::leases),
        RouteSpec::new(
            Method::POST,
            "/v1/leases",
            Some(Read),
            "Take a lease on the files that contain a range of blocks",
        )
        .in_thread(hold::lease),
        RouteSpec::new(Method::PUT, "/v1/leases/{name}", Some(Read), "Renew a lease").in_thread(hold::renew),
        RouteSpec::new(
            Method::DELETE,
            "/v1/leases/{name}",
            Some(Read),
            "End a lease, even that of another program",
        )
        .in_thread(hold::end_lease),
    ]
}

fn of_streams() -> Vec<Route> {
    let administer = |method, path, summary| RouteSpec::new(method, path, Some(Administer), summary);
    let consumer = "/v1/streams/{stream}/consumers/{name}";
    vec![
        get("/v1/streams", "The streams, with their rows, rates, lags and sizes")
            .in_thread(streams::list)
            .for_some(),
        RouteSpec::new(Method::POST, "/v1/query", Some(Read), QUERY)
            .at_once(query::answer)
            .taking("text/plain")
            .giving(&[LINES, JSON, CSV, ARROW, PARQUET])
            .for_some(),
        get("/v1/streams/{stream}", "One stream, with its columns and its consumers").at_once(streams::show),
        administer(Method::DELETE, "/v1/streams/{stream}", "Remove a stream with its log and its table")
            .at_once(streams::remove),
        administer(Method::PATCH, "/v1/streams/{stream}", SET).at_once(settings::set).taking(JSON),
        get("/v1/streams/{stream}/rows", "The newest rows of its table, as text for people")
            .at_once(streams::rows),
        get("/v1/streams/{stream}/records", RECORDS).at_once(log::read).giving(&[LINES]),
        RouteSpec::new(Method::POST, "/v1/streams/{stream}/records", Some(Append), SEND)
            .at_once(append::append)
            .taking(JSON),
        administer(Method::PUT, "/v1/streams/{stream}/pins", PIN).at_once(streams::pin),
        administer(
            Method::DELETE,
            "/v1/streams/{stream}/pins",
            "Stop the pins that are not finished, and remove their files",
        )
        .at_once(streams::cancel_pins),
        administer(
            Method::DELETE,
            "/v1/streams/{stream}/pause",
            "Let a table work again that was paused after two deaths of the daemon",
        )
        .at_once(streams::resume),
        administer(Method::POST, "/v1/streams/{stream}/erasures", ERASE).at_once(upkeep::erase).taking(JSON),
        get("/v1/streams/{stream}/erasures", "Where values of erased records are still waiting")
            .at_once(upkeep::erasures),
        get("/v1/streams/{stream}/loss", "Examine the log and the store, and name what is damaged or lost")
            .at_once(upkeep::loss),
        administer(
            Method::DELETE,
            "/v1/streams/{stream}/loss",
            "Seal lost rows again from the log, and give up the rest, so that the table answers",
        )
        .at_once(upkeep::accept_loss),
        RouteSpec::new(Method::PUT, consumer, Some(Read), "Set the position of a consumer")
            .at_once(log::commit),
        administer(Method::DELETE, consumer, "Remove a consumer").at_once(log::leave),
        administer(
            Method::POST,
            "/v1/streams/{stream}/trim",
            "Remove sealed records from the log, and keep their rows",
        )
        .at_once(log::trim),
        administer(Method::POST, "/v1/streams/{stream}/truncate", TRUNCATE).at_once(log::truncate),
        administer(Method::PUT, "/v1/streams/{stream}/keep", KEEP).at_once(log::keep),
    ]
}

fn of_otlp() -> Vec<Route> {
    let export = |path| RouteSpec::new(Method::POST, path, Some(Append), EXPORT);
    let over_http = |[logs, traces, metrics]: [&'static str; 3]| {
        [
            export(logs).at_once(|call, _: Nothing| otlp::over_http(call, Logs)),
            export(traces).at_once(|call, _: Nothing| otlp::over_http(call, Traces)),
            export(metrics).at_once(|call, _: Nothing| otlp::over_http(call, Metrics)),
        ]
        .map(|route| route.taking(PROTOBUF).giving(&[PROTOBUF, JSON]).for_some())
    };
    let over_grpc = [
        export(Logs.grpc_path()).at_once(|call, _: Nothing| otlp::over_grpc(call, Logs)),
        export(Traces.grpc_path()).at_once(|call, _: Nothing| otlp::over_grpc(call, Traces)),
        export(Metrics.grpc_path()).at_once(|call, _: Nothing| otlp::over_grpc(call, Metrics)),
    ];
    let below_stream =
        ["/v1/streams/{stream}/v1/logs", "/v1/streams/{stream}/v1/traces", "/v1/streams/{stream}/v1/metrics"];
    let all = [
        over_http([Logs.path(), Traces.path(), Metrics.path()]),
        over_http(below_stream),
        over_grpc.map(|route| route.taking(GRPC).foreign()),
    ];
    all.into_iter().flatten().collect()
}

fn of_elastic() -> Vec<Route> {
    let shipper_route = |method: &Method, path| RouteSpec::new(method.clone(), path, Some(Append), "");
    let mut routes = vec![
        RouteSpec::new(Method::GET, "/", None, "").in_thread(elastic::version),
        shipper_route(&Method::GET, "/_license").in_thread(elastic::licence),
        shipper_route(&Method::GET, "/_xpack").in_thread(elastic::licence),
        shipper_route(&Method::GET, "/_cluster/health").in_thread(elastic::health),
    ];
    for method in &[Method::POST, Method::PUT] {
        routes.extend(
            ["/_bulk", "/{index}/_bulk"]
                .map(|path| shipper_route(method, path).at_once(elastic::bulk).taking(LINES)),
        );
        // `events` is the document type that rsyslog sends by default.
        let document_paths =
            ["/{index}/_doc", "/{index}/_doc/{id}", "/{index}/_create/{id}", "/{index}/events"];
        routes.extend(
            document_paths.map(|path| shipper_route(method, path).at_once(elastic::document).taking(JSON)),
        );
    }
    for method in &[Method::GET, Method::POST] {
        routes.extend(
            ["/_refresh", "/{index}/_refresh"]
                .map(|path| shipper_route(method, path).in_thread(elastic::refresh)),
        );
    }
    for path in [
        "/_template/{name}",
        "/_index_template/{name}",
        "/_component_template/{name}",
        "/_ilm/policy/{name}",
        "/_data_stream/{name}",
    ] {
        routes.push(shipper_route(&Method::GET, path).in_thread(elastic::template));
        routes.push(shipper_route(&Method::PUT, path).at_once(elastic::put_template).taking(JSON));
    }
    routes.extend(
        [Method::HEAD, Method::PUT]
            .map(|method| shipper_route(&method, "/{index}").at_once(elastic::index).taking(JSON)),
    );
    routes.into_iter().map(Route::foreign).collect()
}

fn of_log() -> Vec<Route> {
    vec![
        get("/v1/log", "The log and its consumers").in_thread(log::state),
        get("/v1/log/records", RECORDS).at_once(log::read).giving(&[LINES]),
        RouteSpec::new(Method::POST, "/v1/log/records", Some(Append), APPEND)
            .at_once(log::append)
            .taking("application/octet-stream"),
        RouteSpec::new(Method::PUT, "/v1/log/consumers/{name}", Some(Read), "Set the position of a consumer")
            .at_once(log::commit),
        RouteSpec::new(Method::DELETE, "/v1/log/consumers/{name}", Some(Administer), "Remove a consumer")
            .at_once(log::leave),
        RouteSpec::new(
            Method::POST,
            "/v1/log/trim",
            Some(Administer),
            "Remove old records, if all consumers have seen them",
        )
        .at_once(log::trim),
        RouteSpec::new(Method::POST, "/v1/log/truncate", Some(Administer), TRUNCATE).at_once(log::truncate),
        RouteSpec::new(Method::PUT, "/v1/log/keep", Some(Administer), KEEP).at_once(log::keep),
    ]
}
