//! A busy server: appends wait, are then rejected in a form that their client retries, and are stored exactly once.

use std::io::Write;
use std::net::TcpStream;
use std::thread;

use serde_json::{Value, json};

use crate::harness::samples::gzip;
use crate::harness::{TestServer, assert_contains, pluck, read_response, wait_until};

const JSON: &str = "application/json";
const BODY_MEMORY: &str = r#"loghold_memory_reserved_bytes{use="bodies"}"#;
const OTLP: &str = r#"{"resourceLogs":[{"scopeLogs":[{"logRecords":[{"body":{"stringValue":"a"}}]}]}]}"#;
const JAVASCRIPT_HELPER: (&str, &str) =
    ("x-elastic-client-meta", "es=8.19.2,js=22.0.0,t=8.10.1,hc=22.0.0,h=bp");

/// Starts a server whose stream `orders` takes no records until [`release_orders`], while other streams do.
fn with_blocked_orders(options: &str) -> TestServer {
    let mut server = TestServer::from_fixture("streams-1-continued");
    server.write("data/store/_streams", "not a directory");
    server.restart(&format!("--keep all {options}"));
    server
}

fn release_orders(server: &TestServer) {
    server.remove("data/store/_streams");
    wait_until("orders takes records", || server.post("orders", "{}").send().status == 201);
}

/// Sends a request, and returns once the server has its body in memory.
fn begin(server: &TestServer, path: &str, body: &str) -> TcpStream {
    let reserved = server.metric(BODY_MEMORY).unwrap();
    let mut connection = server.connect();
    let headers = format!("Host: localhost\r\nConnection: close\r\nContent-Type: {JSON}");
    write!(connection, "POST {path} HTTP/1.1\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len())
        .unwrap();
    wait_until("the request waits", || server.metric(BODY_MEMORY).unwrap() > reserved);
    connection
}

fn item(index: &str, document: &Value) -> String {
    format!("{}\n{document}\n", json!({ "index": { "_index": index } }))
}

fn statuses(response: &Value) -> Value {
    pluck(&pluck(&response["items"], "index"), "status")
}

fn records_in(server: &TestServer, stream: &str) -> u64 {
    server.get(&format!("/v1/streams/{stream}")).expect(200).json()["next"].as_u64().unwrap() - 1
}

#[test]
fn appends_wait_for_disk_space_and_one_whose_client_left_is_not_stored() {
    let server = TestServer::with_full_disk("--append-wait 2m");
    let abandoned = begin(&server, "/v1/streams/a/records", r#"{"abandoned":true}"#);
    drop(abandoned);
    wait_until("the abandoned request is dropped", || server.metric(BODY_MEMORY) == Some(0));
    let waiting = [
        (begin(&server, "/v1/streams/a/records", "{}"), "201"),
        (begin(&server, "/a/_doc", "{}"), "201"),
        (begin(&server, "/_bulk", &item("a", &json!({}))), "200"),
        (begin(&server, "/v1/logs", OTLP), "200"),
    ];
    server.get("/livez").expect(200);
    assert!(server.records("a").is_empty());
    server.set_disk_full(false);
    for (connection, status) in waiting {
        assert_contains(read_response(connection), &format!("HTTP/1.1 {status}"));
    }
    assert_eq!(server.records("a"), [b"{}"; 3]);
    assert_eq!(server.records("otel_logs").len(), 1);
}

#[test]
fn a_wait_ends_with_its_time_or_a_shutdown_and_stores_nothing() {
    let mut server = TestServer::with_full_disk("--append-wait 100ms");
    assert_eq!(server.post("a", "{}").expect(503).headers["Retry-After"], "1");
    server.restart("--config full.toml --append-wait 10m");
    let waiting = begin(&server, "/v1/streams/a/records", "{}");
    server.terminate();
    assert_contains(read_response(waiting), "HTTP/1.1 503");
    server.restart("");
    assert_eq!(server.stream_names(), json!([]));
}

#[test]
fn a_waiting_append_gives_its_memory_to_other_streams() {
    let server = with_blocked_orders("--append-wait 10m --memory 256MiB");
    let large = json!({ "text": "x".repeat(8 << 20) }).to_string();
    let waiting = begin(&server, "/v1/streams/orders/records", &large);
    server.append("other", "{}");
    server.append("other", &large);
    assert_contains(read_response(waiting), "is waiting for its store");
}

#[test]
fn each_elasticsearch_client_gets_the_rejection_that_it_retries() {
    let server = TestServer::with_full_disk("");
    let bulk =
        |(name, value)| server.request("POST", "/_bulk").header(name, value).body(item("a", &json!({})));
    for agent in ["Vector/0.50.0", "elastic-t-ruby/8.4.0", "Fluent-Bit", "elasticsearch-py/9.6.2", "curl/8"] {
        assert_eq!(bulk(("User-Agent", agent)).expect(503).json()["status"], 503, "{agent}");
    }
    for client in [JAVASCRIPT_HELPER, ("User-Agent", "Logstash/9.1.0")] {
        assert_eq!(statuses(&bulk(client).expect(200).json()), json!([429]));
    }
    // rsyslog ignores the status, so its transfer has to fail.
    let mut rsyslog = server.connect();
    let headers = "Host: localhost\r\nContent-Type: application/json; charset=utf-8\r\nContent-Length: 2";
    write!(rsyslog, "POST /a/events HTTP/1.1\r\n{headers}\r\n\r\n{{}}").unwrap();
    let response = read_response(rsyslog);
    assert!(response.contains("503") && response.contains("chunked"), "{response}");
    assert!(!response.ends_with("0\r\n\r\n"), "{response}");
}

#[test]
fn the_retry_of_a_partly_stored_bulk_request_adds_only_the_rest() {
    let server = with_blocked_orders("");
    let blocked = item("orders", &json!({ "retried": true }));
    let two_streams = item("small", &json!({})) + &blocked;
    let large = item("large", &json!({ "text": "x".repeat(3 << 20) })).repeat(3);
    let in_pieces = [&*large, &blocked, &large].concat();
    let bulk = |agent, body: &str| server.request("POST", "/_bulk").header("User-Agent", agent).body(body);
    for _ in 0..2 {
        bulk("Vector/0.50.0", &two_streams).expect(503);
        bulk("curl/8", &in_pieces).expect(503);
    }
    assert_eq!(["small", "large"].map(|stream| records_in(&server, stream)), [1, 4]);
    let mixed = item("mixed", &json!({})) + &blocked;
    assert_eq!(statuses(&bulk("curl/8", &mixed).expect(200).json()), json!([201, 429]));

    release_orders(&server);
    let orders = records_in(&server, "orders");
    // The second round is no retry, because the first has succeeded.
    for round in 1..=2 {
        for (agent, body) in [("Vector/0.50.0", &two_streams), ("curl/8", &in_pieces)] {
            assert_eq!(bulk(agent, body).expect(200).json()["errors"], false);
        }
        let counts = ["small", "large", "orders"].map(|stream| records_in(&server, stream));
        assert_eq!(counts, [round, 6 * round, orders + 2 * round]);
    }
}

#[test]
fn an_otlp_request_with_a_key_is_completed_after_a_restart_though_its_rows_have_their_arrival_time() {
    let mut server = TestServer::start("--seal-after 1h");
    let resource = json!({ "attributes": [{ "key": "k", "value": { "stringValue": "x".repeat(1 << 20) } }] });
    let scopes = json!([{ "logRecords": vec![json!({}); 18] }]);
    let in_pieces = json!({ "resourceLogs": [{ "resource": resource, "scopeLogs": scopes }] }).to_string();
    let export = |server: &TestServer, key, body: &str| {
        server
            .request("POST", "/v1/logs")
            .header("Content-Type", JSON)
            .header("Idempotency-Key", key)
            .body(body)
    };
    export(&server, "small", OTLP).expect(200);
    export(&server, "large", &in_pieces).expect(200);
    server.request("POST", "/v1/streams/otel_logs/truncate?last=9").expect(200);
    server.restart("--seal-after 1h");
    export(&server, "small", OTLP).expect(200);
    export(&server, "large", &in_pieces).expect(200);
    assert_eq!(records_in(&server, "otel_logs"), 19);
    export(&server, "small", &OTLP.replace("\"a\"", "\"b\"")).expect(422);
}

#[test]
fn requests_that_do_not_fit_together_take_turns() {
    let server = TestServer::start("--memory 256MiB --seal-after 1h");
    let body = gzip(item("a", &json!({ "message": "GET /cart took 12 ms for a user" })).repeat(25_000));
    let requests = [(); 8].map(|()| {
        server.request("POST", "/_bulk?filter_path=errors").header("Content-Encoding", "gzip").body(&body)
    });
    thread::scope(|scope| {
        for request in requests {
            scope.spawn(|| assert_eq!(request.expect(200).json(), json!({ "errors": false })));
        }
    });
    assert_eq!(records_in(&server, "a"), 200_000);
}
