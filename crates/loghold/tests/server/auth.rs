//! Tokens: authentication, scopes, stream patterns and revocation.

use std::io::{BufRead, Read};

use base64::prelude::{BASE64_STANDARD, Engine};
use rustix::process::Signal;
use serde_json::json;

use crate::harness::samples::LINES;
use crate::harness::{Process, TestServer, assert_contains, pluck, wait_until};

const ADMIN: &str = "token-of-the-admin";
const READER: &str = "token-of-the-reader";
const WRITER: &str = "token-of-the-writer";

#[test]
fn basic_authentication_takes_the_token_as_password_or_user() {
    let server = with_tokens(ADMIN);
    for (user, password, status) in
        [("anybody", ADMIN, 201), (ADMIN, "", 201), (ADMIN, "wrong", 401), ("", "", 401)]
    {
        server.post("a", LINES).header("Authorization", &basic(user, password)).expect(status);
    }
}

#[test]
fn commands_take_the_token_from_a_file_or_the_environment() {
    let server = with_tokens(&format!("{WRITER} append\n{ADMIN}\n"));
    server.write("a.jsonl", LINES);
    assert_contains(server.fail(1, "append s a.jsonl"), "LOGHOLD_HTTP_TOKEN");
    Process::spawn(server.program("append s a.jsonl").env("LOGHOLD_HTTP_TOKEN", WRITER)).exit(0);
    assert_eq!(server.run("tail s --token-file tokens").stdout, LINES);
    Process::spawn(server.program("streams").env("LOGHOLD_HTTP_TOKEN_FILE", "tokens")).exit(0);
}

#[test]
fn a_token_allows_only_its_scopes_and_destructive_requests_are_logged() {
    let mut server = TestServer::stopped();
    server.write("tokens", format!("# producers\n{WRITER} append\n{READER} read\n{ADMIN}\n"));
    server.write_plan();
    server.restart("--http-token tokens --log log --plan plan.toml --quiet");
    for (method, path, expected) in [
        ("POST", "/v1/log/records", [201, 403, 201]),
        ("GET", "/metrics", [403, 200, 200]),
        ("PUT", "/v1/log/consumers/mine?position=1", [403, 200, 200]),
        ("PUT", "/v1/log/consumers/sealer?position=0", [403, 403, 200]),
        ("DELETE", "/v1/log/consumers/mine", [403, 403, 200]),
        ("POST", "/v1/log/truncate?last=0", [403, 403, 200]),
        ("POST", "/v1/streams/a/records", [201, 403, 201]),
        ("GET", "/v1/streams/a/records", [403, 200, 200]),
        ("PATCH", "/v1/streams/a?keep=1d", [403, 403, 200]),
        ("DELETE", "/v1/streams/a", [403, 403, 200]),
    ] {
        let body = if path.ends_with("records") { "{}" } else { "" };
        let status = |token| server.request(method, path).token(token).body(body).send().status;
        assert_eq!([WRITER, READER, ADMIN].map(status), expected, "{method} {path}");
    }
    server
        .request("POST", "/v1/log/records")
        .header("Authorization", &basic("shipper", WRITER))
        .body("{}")
        .expect(201);
    wait_until("the truncation is logged", || server.log().contains("POST /v1/log/truncate?last=0: done"));
    assert_contains(server.log(), "DELETE /v1/log/consumers/mine: rejected (no_scope)");
    let openapi = server.get("/openapi.json").token(READER).expect(200).json();
    assert_eq!(openapi["paths"]["/v1/log/trim"]["post"]["security"][1], json!({"token": ["administer"]}));
}

#[test]
fn a_pattern_limits_a_token_to_matching_streams() {
    let server = with_tokens(&format!("{ADMIN}\n{WRITER} append=orders* read=orders*\n"));
    server.post("people", "{}").token(ADMIN).expect(201);
    server.post("orders-eu", "{}").token(WRITER).expect(201);
    server.post("people", "{}").token(WRITER).expect(403);
    server.get("/v1/streams/people/records").token(WRITER).expect(403);
    let listed = server.get("/v1/streams").token(WRITER).expect(200).json();
    assert_eq!(pluck(&listed["streams"], "name"), json!(["orders-eu"]));
}

#[test]
fn a_revoked_token_gets_no_more_records_on_an_open_response() {
    for path in ["/v1/log/records", "/v1/streams/a/records"] {
        let mut server = TestServer::stopped();
        server.write("tokens", format!("{READER} read\n{ADMIN}\n"));
        server.run("log --log log init");
        server.restart("--http-token tokens --log log");
        let append = || server.request("POST", path).token(ADMIN).body("{}").expect(201);
        let follow = |token| server.get(&format!("{path}?follow&from=1")).token(token).stream();
        append();
        let mut revoked = follow(READER);
        let mut kept = follow(ADMIN);
        assert_eq!(next_line(&mut revoked), next_line(&mut kept));
        server.write("tokens", ADMIN);
        server.process().signal(Signal::HUP);
        wait_until("the tokens are reloaded", || server.log().contains("reloaded the"));
        append();
        assert_contains(next_line(&mut kept), r#""id":2"#);
        let mut rest = Vec::new();
        revoked.read_to_end(&mut rest).expect_err("the response is aborted");
        assert_eq!(rest.trim_ascii(), b"");
    }
}

#[test]
fn sql_sees_only_the_tables_of_its_token() {
    let server = with_tokens(&format!("{ADMIN}\n{READER} read=orders*\n{WRITER} append\n"));
    for stream in ["orders-eu", "people"] {
        server.post(stream, r#"{"n":1}"#).token(ADMIN).expect(201);
    }
    let rows = |token, sql| server.query(sql).token(token).expect(200).rows();
    assert_eq!(rows(ADMIN, "SHOW TABLES"), json!([{"name": "orders_eu"}, {"name": "people"}]));
    assert_eq!(rows(ADMIN, "SELECT n FROM people"), json!([{"n": 1}]));
    assert_eq!(rows(READER, r#"SELECT n FROM "orders-eu""#), json!([{"n": 1}]));
    assert_eq!(rows(READER, "SHOW TABLES"), json!([{"name": "orders_eu"}]));
    for sql in [
        "FROM people",
        "FROM PEOPLE",
        r#"FROM "default".people"#,
        "DESCRIBE people",
        "EXPLAIN FROM people",
        "SELECT (SELECT n FROM people)",
    ] {
        assert!(!server.query(sql).token(READER).expect(404).hint().contains("people"), "{sql}");
    }
    server.query("WITH people AS (FROM people) FROM people").token(READER).expect(400);
    server.query("SELECT 1").token(WRITER).expect(403);
    server.query("SELECT 1").expect(401);
    server.query("SELECT 1").token(ADMIN).header("Origin", "http://example.com").expect(403);
}

#[test]
fn no_error_names_a_stream_that_the_token_cannot_see() {
    let server = with_tokens(&format!("{ADMIN}\n{WRITER} administer=pay_*\n"));
    server.post("Pay-Roll", "{}").token(ADMIN).expect(201);
    for request in [
        server.post("pay_roll", "{}"),
        server.get("/v1/streams/pay_roll"),
        server.get("/v1/streams/pay_roll/records"),
        server.request("DELETE", "/v1/streams/pay_roll"),
        server.request("POST", "/pay_roll/_doc").body("{}"),
        server.query("FROM pay_roll"),
    ] {
        let response = request.token(WRITER).send();
        assert!(response.status >= 400 && !response.text().contains("Pay-Roll"), "{}", response.text());
    }
}

#[test]
fn an_http_consumer_cannot_capture_the_kafka_group_of_another_team() {
    let server = with_tokens(&format!("{ADMIN}\n{READER} read=orders\n"));
    for stream in ["orders", "payroll"] {
        server.post(stream, "{}").token(ADMIN).expect(201);
    }
    let commit = |stream, group| {
        server.request("PUT", &format!("/v1/streams/{stream}/consumers/kafka.{group}?position=1"))
    };
    commit("payroll", "etl").token(ADMIN).expect(200);
    commit("orders", "etl").token(READER).expect(403);
    server.get("/v1/streams/orders/records?consumer=kafka.etl").token(READER).expect(403);
    commit("orders", "reports").token(READER).expect(200);
}

#[test]
fn tokens_without_keys_close_the_catalog_and_the_files_and_the_server_says_how_to_open_them() {
    let mut server = with_tokens(ADMIN);
    server.post("people", "{}").token(ADMIN).expect(201);
    assert_contains(server.catalog_tables("").expect(401).json().to_string(), "--keys");
    server.catalog("GET", "/loghold?list-type=2").expect(403);
    let form = "grant_type=client_credentials&client_id=local&client_secret=local";
    server.catalog("POST", "/v1/oauth/tokens").body(form).expect(401);
    assert_contains(server.log(), "add --keys");
    assert_contains(server.run("status --check --token-file tokens").stdout, "add --keys");
    server.write("keys", "reader:a-secret-of-enough-letters");
    server.restart("--http-token tokens --keys keys");
    assert!(!server.run("status --token-file tokens").stdout.contains("--keys"));
    server.catalog_tables("").expect(401);
}

#[test]
fn the_token_of_a_request_is_not_stored_from_its_body() {
    let server = with_tokens(&format!("{ADMIN}\n{WRITER} append\n"));
    let escaped = format!("\\u{:04x}{}", WRITER.as_bytes()[0], &WRITER[1..]);
    for token in [WRITER, &escaped] {
        let body = format!(
            r#"{{"writeKey":"{token}","batch":[{{"n":1}}],"context":{{"os":"x","auth":["Bearer {token}"]}}}}"#
        );
        let post = |query: &str| {
            let path = format!("/v1/streams/clicks/records{query}");
            server.request("POST", &path).header("Authorization", &basic(WRITER, "")).body(body.as_str())
        };
        post("?each=batch").expect(201);
        assert_contains(post("").expect(400).json().to_string(), "writeKey");
        post("").header("Content-Type", "application/octet-stream").expect(400);
    }
    let records = server.get("/v1/streams/clicks/records").token(ADMIN).expect(200).text();
    let texts: Vec<_> = records
        .lines()
        .map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap()["text"].clone())
        .collect();
    assert_eq!(texts, [r#"{"n":1,"_wrapper":{"context":{"os":"x"}}}"#; 2]);
}

#[test]
fn a_rejected_catalog_login_has_an_oauth_error_body() {
    let mut server = TestServer::stopped();
    server.write("keys", "reader:a-secret-of-enough-letters");
    server.restart("--keys keys");
    let form = "grant_type=client_credentials&client_id=reader&client_secret=wrong";
    let error = server.catalog("POST", "/v1/oauth/tokens").body(form).expect(401).json();
    assert_eq!(error["error"], "invalid_client");
    assert!(error["error_description"].is_string());
}

#[test]
fn a_consumer_and_a_group_belong_to_the_name_of_their_token() {
    let tokens = format!(
        "{ADMIN}\n{READER} name=billing read\n{WRITER} name=analyst read\nthe-rotated-token name=billing read\n"
    );
    let mut server = with_tokens(&tokens);
    server.post("t", LINES).token(ADMIN).expect(201);
    let commit = |server: &TestServer, token: &str, consumer: &str| {
        server.request("PUT", &format!("/v1/streams/t/consumers/{consumer}?position=1")).token(token).send()
    };
    let commit_group =
        |server: &TestServer, token: &str| server.kafka().with_token(token).try_commit("g", &[(0, 1)], "");
    server.get("/v1/streams/t/records?consumer=mine").token(READER).expect(200);
    // An administrator's reset claims nothing.
    assert_eq!([ADMIN, READER, ADMIN].map(|token| commit_group(&server, token)[0]), [0; 3]);

    server.run("backup data copy");
    server.restore("copy");
    server.restart("--http-token tokens");
    server.get("/v1/streams/t/records?consumer=mine").token(WRITER).expect(403);
    assert_eq!(commit_group(&server, WRITER), [30]);
    assert_eq!(commit(&server, WRITER, "kafka.g").status, 403);
    assert_eq!(
        [ADMIN, "the-rotated-token", READER].map(|token| commit(&server, token, "mine").status),
        [200; 3]
    );

    let refusal = commit(&server, WRITER, "mine").detail();
    let (_, route) = refusal.split_once("DELETE ").unwrap();
    server.request("DELETE", route).token(WRITER).expect(403);
    server.request("DELETE", route).token(ADMIN).expect(200);
    assert_eq!([WRITER, READER].map(|token| commit(&server, token, "mine").status), [200, 403]);
    server.request("DELETE", "/v1/streams/t/consumers/mine").token(ADMIN).expect(200);
    assert_eq!(commit(&server, READER, "mine").status, 200);
}

fn with_tokens(tokens: &str) -> TestServer {
    let mut server = TestServer::stopped();
    server.write("tokens", tokens);
    server.restart("--http-token tokens");
    server
}

fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")))
}

/// Skips the empty keep-alive lines.
fn next_line(response: &mut impl BufRead) -> String {
    response.lines().map(Result::unwrap).find(|line| !line.trim().is_empty()).unwrap()
}

#[test]
fn the_tokens_may_be_an_option_while_the_directory_is_in_the_configuration_file() {
    let server = TestServer::stopped();
    server.write("loghold.toml", "dir = 'data'\n");
    assert_contains(server.run("config show --config loghold.toml").stdout, "data");
    assert_contains(server.fail(3, "serve --config loghold.toml --http-token ./missing"), "missing");
}
