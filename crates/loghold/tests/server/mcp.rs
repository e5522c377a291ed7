//! The MCP endpoint: both eras of the protocol, the tools, their limits, and the rights of a token.

use std::io::Write;

use serde_json::{Value, json};

use crate::harness::{Request, TestServer, assert_contains, pluck, text, wait_until};
use crate::postgres::ENDLESS;
use crate::views::create;

const MODERN: &str = "2026-07-28";
const VERSION: &str = "MCP-Protocol-Version";
const READER: &str = "token-of-the-reader";
const WRITER: &str = "token-of-the-writer";
const CANCELLED: &str = r#"loghold_queries_total{outcome="left"}"#;

fn message(method: &str, params: &Value) -> Value {
    json!({"jsonrpc": "2.0", "id": 7, "method": method, "params": params})
}

fn post(server: &TestServer, body: &Value) -> Request {
    server.request("POST", "/mcp").body(body.to_string())
}

fn with_meta(method: &str, version: &str, mut params: Value) -> Value {
    params["_meta"] = json!({"io.modelcontextprotocol/protocolVersion": version, "io.modelcontextprotocol/clientCapabilities": {}});
    message(method, &params)
}

fn modern(server: &TestServer, method: &str, params: Value) -> Request {
    post(server, &with_meta(method, MODERN, params)).header(VERSION, MODERN).header("Mcp-Method", method)
}

/// Returns the output of a tool, or its error.
#[track_caller]
fn call(server: &TestServer, tool: &str, arguments: &Value) -> Result<Value, String> {
    let request = modern(server, "tools/call", json!({"name": tool, "arguments": arguments}));
    let result = request.header("Mcp-Name", tool).token(READER).expect(200).json()["result"].take();
    let output = text(&result["content"][0]["text"]);
    if result["isError"] == true { Err(output.to_owned()) } else { Ok(serde_json::from_str(output).unwrap()) }
}

#[track_caller]
fn query(server: &TestServer, sql: &str) -> Result<Value, String> {
    call(server, "query", &json!({"sql": sql}))
}

#[track_caller]
fn describe(server: &TestServer, table: &str) -> Result<Value, String> {
    call(server, "describe_table", &json!({"table": table}))
}

#[track_caller]
fn error_code(request: Request, status: u16) -> Value {
    request.expect(status).json()["error"]["code"].take()
}

#[test]
fn a_legacy_client_negotiates_a_version_and_gets_no_session() {
    let server = TestServer::start("");
    for (offered, chosen) in [
        ("2025-03-26", "2025-03-26"),
        ("2025-06-18", "2025-06-18"),
        ("2025-11-25", "2025-11-25"),
        ("2024-11-05", "2025-11-25"),
        (MODERN, "2025-11-25"),
    ] {
        let response =
            post(&server, &message("initialize", &json!({"protocolVersion": offered}))).expect(200);
        assert_eq!(response.json()["result"]["protocolVersion"], chosen);
        assert!(!response.headers.contains_key("mcp-session-id"));
        let pong = post(&server, &message("ping", &json!({}))).header(VERSION, chosen).expect(200).json();
        assert_eq!(pong, json!({"jsonrpc": "2.0", "id": 7, "result": {}}));
    }
    assert_eq!(error_code(post(&server, &message("resources/list", &json!({}))), 200), -32601);
}

#[test]
fn a_modern_client_discovers_read_only_tools_without_a_handshake() {
    let server = TestServer::start("");
    let discovery = modern(&server, "server/discover", json!({})).expect(200).json()["result"].take();
    assert_eq!(discovery["supportedVersions"][0], MODERN);
    let list = modern(&server, "tools/list", json!({})).expect(200).json()["result"].take();
    assert_eq!(pluck(&list["tools"], "name"), json!(["list_tables", "describe_table", "query"]));
    assert_eq!(pluck(&pluck(&list["tools"], "annotations"), "readOnlyHint"), json!([true, true, true]));
    for result in [discovery, list] {
        assert!(result["resultType"] == "complete" && result["ttlMs"].is_u64(), "{result}");
    }
    for method in ["ping", "initialize", "resources/list"] {
        assert_eq!(error_code(modern(&server, method, json!({})), 404), -32601);
    }
}

#[test]
fn headers_must_match_the_body_and_name_a_supported_version() {
    let server = TestServer::start("");
    let list = |version| post(&server, &with_meta("tools/list", version, json!({})));
    let list_tables = || modern(&server, "tools/call", json!({"name": "list_tables"}));
    for request in [
        list(MODERN).header("Mcp-Method", "tools/list"),
        list(MODERN).header("Mcp-Method", "tools/list").header(VERSION, "2025-11-25"),
        list(MODERN).header(VERSION, MODERN),
        list(MODERN).header(VERSION, MODERN).header("Mcp-Method", "tools/call"),
        list_tables(),
        list_tables().header("Mcp-Name", "query"),
    ] {
        assert_eq!(error_code(request, 400), -32020);
    }
    list_tables().header("Mcp-Name", "=?base64?bGlzdF90YWJsZXM=?=").expect(200);

    let without_meta = || post(&server, &message("tools/list", &json!({})));
    assert_eq!(error_code(without_meta().header(VERSION, MODERN), 400), -32602);
    for request in [list("2099-01-01"), without_meta()] {
        let error = request.header(VERSION, "2099-01-01").expect(400).json()["error"].take();
        assert_eq!((&error["code"], &error["data"]["supported"][0]), (&json!(-32022), &json!(MODERN)));
    }
}

#[test]
fn only_a_posted_request_gets_a_result() {
    let server = TestServer::start("");
    let notification = json!({"jsonrpc": "2.0", "method": "notifications/initialized"});
    for version in ["2025-11-25", MODERN] {
        assert_eq!(post(&server, &notification).header(VERSION, version).expect(202).text(), "");
    }
    for method in ["GET", "DELETE"] {
        assert_eq!(server.request(method, "/mcp").expect(405).headers["allow"], "POST");
    }
    assert_eq!(error_code(server.request("POST", "/mcp").body("{"), 400), -32700);
    for invalid in [
        json!(7),
        json!([]),
        json!({"id": 1, "method": "ping"}),
        json!({"jsonrpc": "2.0", "id": null, "method": "ping"}),
        json!({"jsonrpc": "2.0", "id": 1, "result": {}}),
        message("ping", &json!([])),
    ] {
        assert_eq!(error_code(post(&server, &invalid), 400), -32600, "{invalid}");
    }
    post(&server, &message("ping", &json!({"padding": "x".repeat(128 << 10)}))).expect(413);
}

#[test]
fn only_the_oldest_version_has_batches() {
    let server = TestServer::start("");
    let notification = json!({"jsonrpc": "2.0", "method": "notifications/initialized"});
    let ping = message("ping", &json!({}));
    let batch = json!([notification, ping]);
    assert_eq!(post(&server, &batch).expect(200).json(), json!([{"jsonrpc": "2.0", "id": 7, "result": {}}]));
    post(&server, &json!([notification])).expect(202);
    assert_eq!(error_code(post(&server, &batch).header(VERSION, "2025-06-18"), 400), -32600);
    assert_eq!(error_code(post(&server, &vec![ping; 11].into()), 400), -32600);
}

#[test]
fn a_foreign_origin_and_a_rebound_host_are_rejected() {
    let server = TestServer::start("");
    let ping = || post(&server, &message("ping", &json!({})));
    ping().header("Origin", &format!("http://{}", server.address())).expect(200);
    ping().header("Origin", "http://other.example").expect(403);
    ping().header("Origin", "null").expect(403);
    ping().header("Origin", "http://other.example").header("Host", "other.example").expect(403);
}

#[test]
fn large_integers_stay_exact() {
    let server = TestServer::start("");
    server.append_numbers("t", [u64::MAX]);
    let result = query(&server, "SELECT n, 9007199254740993 AS odd, NULL AS nothing FROM t").unwrap();
    assert_eq!(result["rows"], json!([["18446744073709551615", "9007199254740993", null]]));
    assert_eq!(result["columns"][1], json!({"name": "odd", "type": "BIGINT"}));
}

#[test]
fn a_mistake_is_a_tool_error_with_a_hint() {
    let server = TestServer::start("");
    server.append("orders", r#"{"city":"Oslo"}"#);
    assert_contains(
        query(&server, "SELECT cty FROM orders").unwrap_err(),
        "column 8)\nhint: did you mean city?",
    );
    assert_contains(query(&server, "DROP TABLE orders").unwrap_err(), "SQL is read-only");
    assert_eq!(
        describe(&server, "order").unwrap_err(),
        "there is no table order\nhint: did you mean orders?"
    );
    assert_contains(describe(&server, r#"orders" --"#).unwrap_err(), "there is no table");
    assert_contains(call(&server, "query", &json!({"sql": "SELECT 1", "limit": 1})).unwrap_err(), "`sql`");
    assert!(query(&server, "SELECT repeat('x', 100000)::BIGINT").unwrap_err().len() < 5000);
    assert_eq!(error_code(post(&server, &message("tools/call", &json!({"name": "drop"}))), 200), -32602);
}

#[test]
fn a_description_has_the_newest_distinct_values_of_a_table_or_view() {
    let server = TestServer::start("");
    server.append_numbers("t", (0..200).chain([199]));
    server.append("t", json!({"long": "é".repeat(300)}).to_string());
    for table in ["t", "default.t"] {
        let columns = describe(&server, table).unwrap()["columns"].take();
        assert_eq!(columns[0], json!({"name": "n", "type": "BIGINT", "samples": ["199", "198", "197"]}));
        assert!(pluck(&columns, "samples").as_array().unwrap().contains(&json!(["é".repeat(200) + "…"])));
    }
    create(&server, "total", "SELECT count(*) AS records FROM t");
    assert_eq!(describe(&server, "total").unwrap()["columns"][0]["samples"], json!(["202"]));
}

#[test]
fn a_description_says_what_it_lacks() {
    let server = TestServer::start("");
    server.append_numbers("t", [0]);
    create(&server, "failing", "SELECT 1 // n AS inverse FROM t");
    create(&server, "huge", "SELECT repeat('x', 1000000) AS line");
    let columns: Vec<_> = (0..300).map(|n| format!("repeat('x', 200) AS c{n}")).collect();
    create(&server, "wide", &format!("SELECT {}", columns.join(", ")));
    for (view, reason) in [("failing", "zero"), ("huge", "too large"), ("wide", "of 300 columns")] {
        let description = describe(&server, view).unwrap();
        assert_contains(text(&description["truncated"]), reason);
        assert!(description["columns"][0]["name"].is_string() && description.to_string().len() < 49 << 10);
    }
}

#[test]
fn a_result_is_truncated_at_its_limits_and_says_so() {
    let server = TestServer::start("");
    for (sql, rows, is_truncated) in [
        ("FROM range(0)", 0, false),
        ("FROM range(500)", 500, false),
        ("FROM range(501)", 500, true),
        ("SELECT repeat('x', 10000) FROM range(5)", 4, true),
        ("SELECT repeat('x', 1000000)", 0, true),
    ] {
        let result = query(&server, sql).unwrap();
        assert_eq!(result["rows"].as_array().unwrap().len(), rows, "{sql}");
        assert_eq!(result["truncated"].is_string(), is_truncated, "{sql}");
    }
    let long_name = format!("SELECT 1 AS {}", "x".repeat(50_000));
    assert_contains(query(&server, &long_name).unwrap_err(), "select fewer columns");
}

#[test]
fn truncation_cancels_the_query() {
    let server = TestServer::start("");
    assert!(query(&server, "FROM range(1000000000000)").unwrap()["truncated"].is_string());
    wait_until("the query is cancelled", || server.metric(CANCELLED) == Some(1));
}

#[test]
fn a_disconnect_cancels_the_query() {
    let server = TestServer::start("");
    let body = message("tools/call", &json!({"name": "query", "arguments": {"sql": ENDLESS}})).to_string();
    let mut connection = server.connect();
    write!(
        connection,
        "POST /mcp HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
    .unwrap();
    wait_until("the query runs", || {
        server.metric(r#"loghold_queries_in_progress{state="running"}"#) == Some(1)
    });
    drop(connection);
    wait_until("the query is cancelled", || server.metric(CANCELLED) == Some(1));
}

#[test]
fn a_token_sees_only_its_streams_and_their_views() {
    let mut server = TestServer::start("");
    server.append_numbers("shop", [1]);
    server.append_numbers("salaries", [2]);
    create(&server, "sales", "SELECT n FROM shop");
    create(&server, "payroll", "SELECT n FROM salaries");
    server.write("tokens", format!("{READER} read=shop\n{WRITER} append\n"));
    server.restart("--http-token tokens");

    let ping = || post(&server, &message("ping", &json!({})));
    ping().expect(401);
    ping().token(WRITER).expect(403);
    assert_eq!(call(&server, "list_tables", &json!({})), Ok(json!({"tables": ["sales", "shop"]})));
    assert_eq!(query(&server, "FROM sales").unwrap()["rows"], json!([["1"]]));
    for (hidden, typo) in [("salaries", "salarie"), ("payroll", "payrol")] {
        assert_contains(describe(&server, hidden).unwrap_err(), "there is no table");
        assert_contains(query(&server, &format!("FROM {hidden}")).unwrap_err(), "there is no table");
        assert!(!describe(&server, typo).unwrap_err().contains(hidden));
    }
}
