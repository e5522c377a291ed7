//! What particular clients need from responses: Elasticsearch's, winston, `PostHog`, and those of other log servers.

use serde_json::{Value, json};

use crate::harness::{TestServer, assert_contains, pluck, text};

/// For each probe and each object in its response: the fields that Elasticsearch's API specification (8.17) requires.
const REQUIRED_FIELDS: [(&str, &str, &str); 17] = [
    ("/", "", "cluster_name cluster_uuid name tagline"),
    (
        "/",
        "/version",
        "build_date build_flavor build_hash build_snapshot build_type lucene_version number \
         minimum_index_compatibility_version minimum_wire_compatibility_version",
    ),
    (
        "/_license",
        "/license",
        "issue_date issue_date_in_millis issued_to issuer max_nodes status type uid start_date_in_millis",
    ),
    ("/_xpack", "", "tagline"),
    ("/_xpack", "/build", "date hash"),
    ("/_xpack", "/license", "expiry_date_in_millis mode status type uid"),
    ("/_xpack", "/features", "aggregate_metric ilm logsdb monitoring watcher"),
    (
        "/_cluster/health",
        "",
        "active_primary_shards active_shards active_shards_percent_as_number cluster_name timed_out status \
         delayed_unassigned_shards initializing_shards number_of_data_nodes number_of_in_flight_fetch \
         number_of_nodes number_of_pending_tasks relocating_shards task_max_waiting_in_queue_millis \
         unassigned_primary_shards unassigned_shards",
    ),
    (
        "/_nodes/http",
        "/nodes/loghold",
        "attributes build_flavor build_hash build_type host ip name roles transport_address version",
    ),
    ("/_nodes/_all/http", "/nodes/loghold/http", "bound_address max_content_length_in_bytes publish_address"),
    ("/a/_refresh", "/_shards", "failed successful total"),
    ("/_template/a", "/a", "aliases index_patterns mappings order settings"),
    ("/_index_template/a", "/index_templates/0", "name"),
    ("/_index_template/a", "/index_templates/0/index_template", "index_patterns composed_of"),
    ("/_component_template/a", "/component_templates/0/component_template", "template"),
    ("/_ilm/policy/a", "/a", "modified_date policy version"),
    (
        "/_data_stream/a",
        "/data_streams/0",
        "generation hidden next_generation_managed_by prefer_ilm indices name rollover_on_write status template \
         timestamp_field",
    ),
];

fn bulk(server: &TestServer, path: &str, body: &str) -> Value {
    server.request("POST", path).body(body).expect(200).json()
}

#[test]
fn elasticsearch_probes_have_the_fields_that_the_specification_requires() {
    let server = TestServer::start("");
    for (path, object, fields) in REQUIRED_FIELDS {
        let response = server.get(path).header("Accept", "application/json").expect(200).json();
        for field in fields.split(' ') {
            assert!(
                response.pointer(&format!("{object}/{field}")).is_some(),
                "{path} lacks {object}/{field}"
            );
        }
    }
    let created = server.request("PUT", "/a").header("User-Agent", "elasticsearch-py").expect(200).json();
    assert_eq!(created, json!({ "acknowledged": true, "shards_acknowledged": true, "index": "a" }));
    assert_contains(server.get("/_cat/health").expect(200).text(), "green");
}

#[test]
fn a_sniffing_client_keeps_the_address_that_it_used() {
    let server = TestServer::start("");
    for (host, scheme, address) in [
        ("localhost:9", "http", "localhost:9"),
        ("[::1]", "http", "[::1]:80"),
        ("localhost", "https", "localhost:443"),
    ] {
        let request = server.get("/_nodes/http?filter_path=**.publish_address");
        let response = request.header("Host", host).header("X-Forwarded-Proto", scheme).expect(200).json();
        assert_eq!(response, json!({ "nodes": { "loghold": { "http": { "publish_address": address } } } }));
    }
}

#[test]
fn filter_path_shortens_a_bulk_response_and_fluent_bit_gets_a_short_one() {
    let server = TestServer::start("");
    let body = "{\"create\":{}}\n{}\n{\"delete\":{\"_id\":\"x\"}}\n";
    let error = json!({ "type": "illegal_argument_exception", "reason": "streams are append-only, so delete is not supported" });
    let created = json!({ "_index": "a", "_id": "1", "result": "created", "status": 201 });
    let rejected = json!({ "_index": "a", "_id": "x", "status": 400, "error": error });
    let short = json!({ "errors": true, "items": [{ "create": { "status": 201 } }, { "delete": { "status": 400, "error": error } }] });
    for (filter, expected) in [
        ("", json!({ "errors": true, "took": 0, "items": [{ "create": created }, { "delete": rejected }] })),
        ("errors,items.*.error,items.*.status", short.clone()),
        ("items.*.error.type", json!({ "items": [{ "delete": { "error": { "type": error["type"] } } }] })),
        ("-items", json!({ "errors": true, "took": 0 })),
        ("nothing", json!({})),
    ] {
        assert_eq!(bulk(&server, &format!("/a/_bulk?filter_path={filter}"), body), expected, "{filter}");
    }
    let fluent_bit = server.request("POST", "/a/_bulk").header("User-Agent", "Fluent-Bit").body(body);
    assert_eq!(fluent_bit.expect(200).json(), short);
    assert_eq!(bulk(&server, "/a/_bulk", ""), json!({ "errors": false, "took": 0, "items": [] }));
    let document = server.request("POST", "/a/_doc?filter_path=result").body("{}");
    assert_eq!(document.expect(201).json(), json!({ "result": "created" }));
}

#[test]
fn a_document_that_is_not_stored_never_gets_the_status_of_a_duplicate() {
    let server = TestServer::start("");
    server.append("my-app", "{}");
    assert_eq!(bulk(&server, "/my_app/_bulk", "{\"create\":{}}\n{}\n")["items"][0]["create"]["status"], 400);
    let error = server.request("PUT", "/my_app/_create/1").body("{}").expect(400).json();
    assert_contains(text(&error["error"]["reason"]), "another stream");
}

#[test]
fn an_index_with_date_math_goes_to_the_stream_without_the_date() {
    let server = TestServer::start("");
    let body = "{\"index\":{}}\n{}\n{\"index\":{\"_index\":\"<logs-{now/M{yyyy.MM}}>\"}}\n{}\n";
    let response = bulk(&server, "/%3Clogs-%7Bnow%2Fd%7D%3E/_bulk", body);
    let indexes = pluck(&pluck(&response["items"], "index"), "_index");
    assert_eq!(
        [0, 1].map(|item| text(&indexes[item]).len()),
        ["logs-2026.03.01".len(), "logs-2026.03".len()]
    );
    assert_eq!(server.column("logs", "_index"), indexes);
}

#[test]
fn a_client_can_get_the_response_that_it_takes_for_a_success() {
    let server = TestServer::start("");
    let post = |query| server.request("POST", &format!("/v1/streams/a/records{query}")).body("{}");
    assert_eq!(post("").expect(201).json(), json!({ "first": 1, "records": 1, "durability": "disk" }));
    assert_eq!(post("?status=200").expect(200).json()["first"], 2);
    assert_eq!(post("?status=204").expect(204).text(), "");
    assert_contains(post("?status=500").expect(400).detail(), "200, 201 or 204");
    let posthog = post("").header("PostHog-Request-Id", "1").expect(201).json();
    assert_eq!((&posthog["first"], &posthog["results"]), (&json!(4), &json!({})));
}

#[test]
fn the_hints_for_a_loki_client_lead_to_a_row_for_each_line() {
    let server = TestServer::start("");
    let push = r#"{"streams":[{"stream":{"app":"web"},"values":[["1","up"],["2","down"]]}]}"#;
    server.append("whole", push);
    assert_contains(server.show("whole")["notes"].to_string(), "?each=streams[].values");
    let detail = server.request("POST", "/loki/api/v1/push").body(push).expect(404).detail();
    let path = detail.split([' ', ',']).find(|word| word.starts_with("/v1/")).unwrap();
    server.request("POST", &path.replace("NAME", "lines")).body(push).expect(204);
    let rows = server.rows("SELECT _wrapper.stream.app AS app, value[2] AS line FROM lines ORDER BY _record");
    assert_eq!(rows, json!([{ "app": "web", "line": "up" }, { "app": "web", "line": "down" }]));
}

#[test]
fn the_rejection_of_a_form_or_a_journal_upload_names_the_cause() {
    let server = TestServer::start("");
    let form =
        server.post("a", "name=root&msg=up").header("Content-Type", "application/x-www-form-urlencoded");
    assert_contains(form.expect(400).detail(), "HTTPHandler");
    for (path, status) in
        [("/upload", 404), ("/v1/streams/a/records/upload", 404), ("/v1/streams/a/records", 415)]
    {
        let upload = server.request("POST", path).header("Content-Type", "application/vnd.fdo.journal");
        assert_contains(upload.body("MESSAGE=up\n\n").expect(status).detail(), "journalctl");
    }
}
