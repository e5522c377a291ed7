//! Appends over HTTP: formats, compression, limits and stream names.

use std::io::{Read, Write};

use serde_json::json;

use crate::harness::samples::{ARRAY, INDENTED, LINES, RECORDS, gzip, zstd};
use crate::harness::{TestServer, assert_contains, pluck, procfs};

const TYPE: &str = "Content-Type";
const ENCODING: &str = "Content-Encoding";
const JSON: &str = "application/json";
const NDJSON: &str = "application/x-ndjson";
const FORM: &str = "application/x-www-form-urlencoded";
const BINARY: &str = "application/octet-stream";
const BODY_BYTES_MAX: usize = 16 << 20;

#[test]
fn every_json_layout_gives_the_same_records_under_every_usual_content_type() {
    let server = TestServer::start("");
    let bodies: [Vec<u8>; 6] = [
        LINES.into(),
        ARRAY.into(),
        INDENTED.into(),
        RECORDS.concat(),
        format!("\u{feff}{}", LINES.replace('\n', "\r\n\r\n")).into(),
        gzip(ARRAY),
    ];
    let types = [JSON, NDJSON, "text/plain; charset=utf-8", FORM, ""];
    for body in &bodies {
        for content_type in types {
            assert_eq!(server.post("all", body).header(TYPE, content_type).expect(201).json()["records"], 2);
        }
    }
    assert_eq!(server.records("all"), RECORDS.repeat(bodies.len() * types.len()));
}

#[test]
fn gzip_and_zstd_are_decompressed_at_any_ratio() {
    let server = TestServer::start("");
    let two_members = [gzip(&LINES[..9]), gzip(&LINES[9..])].concat();
    server.post("small", two_members).header(ENCODING, "x-gzip").expect(201);
    server.post("small", zstd(ARRAY)).header(ENCODING, "ZSTD").header(TYPE, JSON).expect(201);
    server.post("small", gzip(b"\x00\n\xff")).header(ENCODING, "gzip").header(TYPE, BINARY).expect(201);
    assert_eq!(server.records("small"), [RECORDS[0], RECORDS[1], RECORDS[0], RECORDS[1], b"\x00\n\xff"]);
    let large = server.post("large", zstd(LINES.repeat(50_000))).header(ENCODING, "zstd").expect(201);
    assert_eq!(large.json()["records"], 100_000);
}

#[test]
fn deflate_is_decompressed() {
    let server = TestServer::start("");
    let mut encoder = flate2::write::ZlibEncoder::new(Vec::new(), flate2::Compression::default());
    encoder.write_all(LINES.as_bytes()).unwrap();
    server.post("s", encoder.finish().unwrap()).header(ENCODING, "deflate").expect(201);
    assert_eq!(server.records("s"), RECORDS);
}

#[test]
fn text_csv_and_bytes_are_split_by_their_content_type() {
    let server = TestServer::start("");
    server.post("mixed", "[INFO] up\r\n\nsecond\n").header(TYPE, "text/plain").expect(201);
    server.post("mixed", "{\"a\":1}\npanic\n").header(TYPE, "text/x-log").expect(201);
    server.post("mixed", "zip;total\r\n10115;19,99\r\n01067;\r\n").header(TYPE, "text/csv").expect(201);
    server.post("mixed", gzip(ARRAY)).header(TYPE, BINARY).expect(201);
    let expected: [&[u8]; 7] = [
        b"[INFO] up",
        b"second",
        br#"{"a":1}"#,
        b"panic",
        br#"{"zip":"10115","total":19.99}"#,
        br#"{"zip":"01067"}"#,
        &gzip(ARRAY),
    ];
    assert_eq!(server.records("mixed"), expected);
}

#[test]
fn a_malformed_body_is_rejected_and_appends_nothing() {
    let server = TestServer::start("");
    let mut truncated = gzip(LINES);
    truncated.truncate(truncated.len() - 3);
    for (body, header, value, status, cause) in [
        (truncated, ENCODING, "gzip", 400, "gzip"),
        (format!("{LINES}{{\"id\":").into(), TYPE, NDJSON, 400, "line 3, column 7"),
        (format!("{ARRAY} x").into(), TYPE, "text/plain", 400, "found `x`"),
        ("id=7&total=1".into(), TYPE, FORM, 400, "line 1, column 1"),
        (LINES.into(), ENCODING, "zstd", 400, "zstd"),
        (LINES.into(), ENCODING, "br", 415, "gzip, zstd"),
        ("\x0a\x01x".into(), TYPE, "application/x-protobuf", 415, JSON),
        ("--x\r\n".into(), TYPE, "multipart/form-data; boundary=x", 415, JSON),
    ] {
        assert_contains(server.post("rejected", body).header(header, value).expect(status).detail(), cause);
    }
    assert!(server.records("rejected").is_empty());
}

#[test]
fn a_body_that_decompresses_beyond_the_limit_is_rejected_in_bounded_memory() {
    host::needs_linux!("/proc");
    let server = TestServer::start("");
    let gigabyte = gzip(" ".repeat(BODY_BYTES_MAX)).repeat(64);
    for (header, value) in [(ENCODING, "gzip"), (TYPE, JSON)] {
        assert_contains(server.post("a", &gigabyte).header(header, value).expect(413).detail(), "16 MiB");
    }
    assert!(procfs::peak_memory_bytes(server.process().pid()) < 16 * BODY_BYTES_MAX);
    let largest = gzip(format!("{{}}{}", " ".repeat(BODY_BYTES_MAX - 2)));
    assert_eq!(server.post("a", largest).header(ENCODING, "gzip").expect(201).json()["records"], 1);
}

#[test]
fn an_oversized_body_is_rejected_before_it_is_sent() {
    let server = with_single_log();
    for path in ["/v1/log/records", "/v1/streams/a/records"] {
        let mut connection = server.connect();
        let headers = "Host: localhost\r\nContent-Length: 1000000000\r\nExpect: 100-continue";
        write!(connection, "POST {path} HTTP/1.1\r\n{headers}\r\n\r\n").unwrap();
        let mut status = [0; 12];
        connection.read_exact(&mut status).unwrap();
        assert_eq!(&status, b"HTTP/1.1 413");
    }
}

#[test]
fn the_single_log_route_decompresses_but_does_not_parse_json() {
    let server = with_single_log();
    let post = |body: Vec<u8>| server.request("POST", "/v1/log/records").body(body);
    post(gzip("a\n\n{b")).header(TYPE, NDJSON).header(ENCODING, "gzip").expect(201);
    post(zstd(INDENTED)).header(TYPE, JSON).header(ENCODING, "zstd").expect(201);
    post(gzip(" ".repeat(BODY_BYTES_MAX + 1))).header(ENCODING, "gzip").expect(413);
    let records = server.get("/v1/log/records?from=1").expect(200).rows();
    assert_eq!(pluck(&records, "text"), json!(["a", "", "{b", INDENTED]));
}

#[test]
fn the_single_log_splits_lines_under_each_content_type_and_rejects_what_it_cannot_obey() {
    let server = with_single_log();
    let post = |path| server.request("POST", path);
    for kind in ["Application/X-NDJSON; charset=utf-8", "application/jsonl", NDJSON] {
        post("/v1/log/records").body("a\r\nb\n").header(TYPE, kind).expect(201);
    }
    let detail = post("/v1/log/records?durability=wrong").expect(400).detail();
    for words in ["durability", "expected one of", "disk"] {
        assert_contains(&detail, words);
    }
    post("/v1/log/truncate?last=1").header("Idempotency-Key", "once").expect(400);
    for path in ["/v1/log/records", "/v1/events"] {
        server.get(path).header("Last-Event-ID", "seven").expect(400);
    }
    let records = server.get("/v1/log/records?from=1").expect(200).rows();
    assert_eq!(pluck(&records, "text"), json!(["a", "b", "a", "b", "a", "b"]));
}

#[test]
fn a_stream_name_is_rejected_if_it_is_invalid_or_maps_to_an_existing_table() {
    let server = TestServer::start("");
    assert_eq!(server.table_names(), json!([]));
    server.append_numbers("Web-Logs.v2", [1]);
    assert_eq!(server.table_names(), json!(["web_logs_v2"]));
    assert_eq!(server.post("web_logs-V2", "{}").expect(409).json()["code"], "name_taken");
    assert_contains(server.get("/v1/streams/web_logs_v2").expect(404).detail(), "Web-Logs.v2");
    for name in ["a%20b", "a%2Fb", "%2E%2E", &"x".repeat(250)] {
        server.post(name, "{}").expect(400);
    }
    server.append_numbers(&"x".repeat(249), [1]);
    server.post("broken", r#"{"n":"#).expect(400);
    assert_eq!(server.stream_names(), json!(["Web-Logs.v2", "x".repeat(249)]));
    assert_eq!(server.column("web_logs_v2", "n"), json!([1]));
}

#[test]
fn an_elasticsearch_handshake_names_the_product_and_creates_no_stream() {
    let server = TestServer::start("");
    for path in [
        "/",
        "/_license",
        "/_xpack",
        "/_cluster/health",
        "/_index_template/a",
        "/_ilm/policy/a",
        "/a/_refresh?pretty",
    ] {
        for method in ["HEAD", "GET"] {
            let response = server.request(method, path).header("Accept", JSON).expect(200);
            assert_eq!(response.headers["X-Elastic-Product"], "Elasticsearch");
            assert!(method == "HEAD" || response.json().is_object());
        }
    }
    assert_eq!(server.streams(), json!([]));
}

#[test]
fn a_truncation_forgets_only_the_idempotency_keys_of_its_records() {
    let server = TestServer::start("--seal-after 1h");
    let append = |key: u64| {
        let request = server.request("POST", "/v1/streams/a/records?durability=os").body("{}");
        request.header("Idempotency-Key", &key.to_string()).expect(201).json()["first"].take()
    };
    for key in 1..=1100 {
        append(key);
    }
    server.request("POST", "/v1/streams/a/truncate?last=1099").expect(200);
    assert_eq!([1, 1099, 2000, 1100].map(append), [1, 1099, 1100, 1101]);
}

#[test]
fn the_retry_of_a_partly_truncated_append_is_stored_also_after_a_restart() {
    let mut server = TestServer::start("");
    let append = |server: &TestServer| {
        let request = server.request("POST", "/v1/streams/a/records").body("[{}, {}]");
        request.header("Idempotency-Key", "k").expect(201).json()["first"].take()
    };
    assert_eq!(append(&server), 1);
    server.request("POST", "/v1/streams/a/truncate?last=1").expect(200);
    assert_eq!(append(&server), 2);
    server.request("POST", "/v1/streams/a/truncate?last=2").expect(200);
    server.kill();
    server.restart("");
    assert_eq!([append(&server), append(&server)], [3, 3]);
}

fn with_single_log() -> TestServer {
    let mut server = TestServer::stopped();
    server.run("log --log log init");
    server.restart("--log log");
    server
}
