//! The `PostgreSQL` port's connections: options, tokens, limits, cancellation and shutdown.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use rustix::process::Signal;
use serde_json::json;

use crate::harness::procfs::{anonymous_memory_bytes, engines};
use crate::harness::{TestServer, assert_contains, wait_until};

const ADMIN: &str = "token-of-the-admin";
const READER: &str = "token-of-the-reader";
const WRITER: &str = "token-of-the-writer";

pub(crate) const ENDLESS: &str = "SELECT count(*) FROM range(1000000000000) t(n) WHERE n % 7 = 9";
const ENDLESS_EXPORT: &str = "SELECT repeat('x', 1000) FROM range(1000000000000)";

#[test]
fn the_port_is_off_by_default_and_needs_a_token_beyond_localhost() {
    let mut server = TestServer::start("");
    assert_eq!(server.get("/v1/streams").expect(200).json()["postgres"], json!(null));
    assert_contains(server.fail_to_start(2, "other --postgres 0.0.0.0:0"), "--http-token");

    server.write("postgres.toml", "postgres = 0");
    server.restart("--config postgres.toml");
    assert_eq!(server.get("/v1/streams").expect(200).json()["postgres"], server.postgres_address());
    let taken = format!("other --postgres {}", server.postgres_address());
    assert_contains(server.fail_to_start(1, &taken), "choose another port with --postgres");

    let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let twice = format!("serve other --s3 0 --kafka off --http {port} --postgres {port}");
    assert_contains(server.fail(1, &twice), "--http also uses this port");
}

#[test]
fn http_and_the_port_alternate_on_one_engine_with_their_own_meanings() {
    let server = TestServer::start("--postgres 0 --queries 1");
    let mut client = server.postgres("");
    for _ in 0..2 {
        assert_eq!(client.rows("SELECT 7 / 2"), [["3"]]);
        assert_eq!(server.rows("SELECT 7 / 2 AS n"), json!([{"n": 3.5}]));
    }
    assert_eq!(server.metric("loghold_query_engines_started_total"), Some(1));
    assert_eq!(server.metric(r#"loghold_queries_total{outcome="answered"}"#), Some(4));
}

#[test]
fn a_prepared_statement_sees_appends_and_erasures() {
    let server = TestServer::start("--postgres 0");
    server.append_numbers("t", [1, 2]);
    let mut client = server.postgres("");
    client.parse("numbers", "SELECT n FROM t ORDER BY n");
    client.bind("", "numbers");
    assert_eq!(client.fetch("", 0).expect_rows(), [["1"], ["2"]]);
    server.append_numbers("t", [3]);
    server.erase("t", 1);
    client.bind("", "numbers");
    assert_eq!(client.fetch("", 0).expect_rows(), [["2"], ["3"]]);
}

#[test]
fn a_token_reads_only_its_tables_and_a_reload_applies_to_open_connections() {
    let mut server = TestServer::stopped();
    server.write("tokens", format!("{ADMIN}\n{READER} read=a,b\n{WRITER} append\n"));
    server.restart("--postgres 0 --http-token tokens");
    for stream in ["a", "b", "c"] {
        server.post(stream, r#"[{"n":1},{"n":2},{"n":3}]"#).token(ADMIN).expect(201);
    }
    assert_contains(server.try_postgres("token-of-a-stranger").unwrap_err(), "28P01 ");
    assert_contains(server.try_postgres(WRITER).unwrap_err(), "42501 permission denied: SQL needs");
    assert_contains(server.log(), "a PostgreSQL client at 127.0.0.1 was rejected: password");

    let mut idle = server.postgres(READER);
    let mut cursor = server.postgres(READER);
    assert_contains(idle.error("SELECT * FROM c"), "42P01 ");
    cursor.rows("BEGIN");
    cursor.parse("", "SELECT n FROM b ORDER BY n");
    cursor.bind("p", "");
    assert_eq!(cursor.fetch("p", 1).expect_rows(), [["1"]]);

    reload_tokens(&server, &format!("{READER} read=a,b,c"));
    assert_eq!(idle.rows("SELECT max(n) FROM c"), [["3"]]);
    assert_eq!(cursor.fetch("p", 1).expect_rows(), [["2"]]);

    reload_tokens(&server, &format!("{READER} read=a"));
    assert_contains(idle.error("SELECT * FROM b"), "42P01 ");
    let narrowed = cursor.fetch("p", 1);
    assert!(narrowed.rows.is_empty() && narrowed.is_closed);
    assert_contains(narrowed.error.unwrap(), "42501 ");

    idle.begin(ENDLESS_EXPORT);
    while idle.read_message().unwrap().0 != b'D' {}
    reload_tokens(&server, ADMIN);
    let revoked = idle.response();
    assert!(revoked.is_closed);
    assert_contains(revoked.error.unwrap(), "28P01 ");
}

#[test]
fn a_cancellation_a_timeout_and_a_disconnect_end_the_query() {
    host::needs_linux!("/proc");
    let server = TestServer::start("--postgres 0");
    let mut client = server.postgres("");
    let key = client.cancel_key();
    let wrong_secret = [&key[..7], &[!key[7]]].concat();

    client.begin(ENDLESS);
    wait_for_running_queries(&server, 1);
    server.cancel_postgres(&wrong_secret);
    assert_eq!(server.metric(r#"loghold_queries_total{outcome="left"}"#), Some(0));
    server.cancel_postgres(&key);
    assert_contains(client.response().error.unwrap(), "57014 canceling statement due to user request");
    wait_for_running_queries(&server, 0);

    server.cancel_postgres(&key);
    assert_eq!(client.rows("SELECT 1"), [["1"]], "a late cancellation has no effect");

    client.rows("SET statement_timeout = '100ms'");
    assert_contains(client.error(ENDLESS), "57014 canceling statement due to statement timeout");
    wait_for_running_queries(&server, 0);

    client.rows("RESET statement_timeout");
    client.begin(ENDLESS);
    wait_for_running_queries(&server, 1);
    drop(client);
    wait_for_running_queries(&server, 0);

    let mut pipelining = server.postgres("");
    pipelining.begin(ENDLESS);
    wait_for_running_queries(&server, 1);
    pipelining.send_bytes(&b"Q\0\0\0\x0dSELECT 1\0".repeat(4000));
    drop(pipelining);
    wait_until("its query is cancelled", || {
        server.metric(r#"loghold_queries_total{outcome="left"}"#) == Some(4)
    });
    wait_until("the engines exit", || engines(&server).is_empty());
    assert_eq!(server.metric("loghold_postgres_connections"), Some(0));
}

#[test]
fn a_client_that_stops_reading_gives_way_and_can_be_cancelled() {
    let server = TestServer::start("--postgres 0 --queries 1");
    let mut stalled = server.postgres("");
    stalled.begin(ENDLESS_EXPORT);
    wait_for_running_queries(&server, 1);
    // This result is too large for the engine for short queries.
    assert_eq!(server.postgres("").rows("SELECT repeat('x', 1000) FROM range(2200)").len(), 2200);
    assert_contains(stalled.response().error.unwrap(), "the client read nothing for 5");

    stalled.begin(ENDLESS_EXPORT);
    while stalled.read_message().unwrap().0 != b'D' {}
    server.cancel_postgres(&stalled.cancel_key());
    wait_for_running_queries(&server, 0);
    assert_contains(stalled.response().error.unwrap(), "57014 ");
}

#[test]
fn idle_connections_take_little_memory_and_stay_at_the_limit() {
    host::needs_linux!("/proc");
    let server = TestServer::start("--postgres 0 --memory 256MiB");
    let pid = server.process().pid();
    let before = anonymous_memory_bytes(pid);
    let mut clients = Vec::new();
    let error = loop {
        match server.try_postgres("") {
            Ok(client) => clients.push(client),
            Err(error) => break error,
        }
    };
    assert_contains(error, "53300 too many clients");
    assert_eq!(server.metric("loghold_postgres_connections"), Some(clients.len() as u64));
    let bytes = anonymous_memory_bytes(pid).saturating_sub(before) / clients.len();
    assert!(bytes < 32 << 10, "each of {} connections takes {bytes} bytes", clients.len());

    // Connections that never log in evict none that has.
    let connect = |_| TcpStream::connect(server.postgres_address()).unwrap();
    let mut silent: Vec<_> = (0..20).map(connect).collect();
    assert_eq!(silent.last_mut().unwrap().read(&mut [0]).unwrap(), 0);
    for client in &mut clients {
        assert_eq!(client.rows("SHOW TimeZone"), [["UTC"]]);
    }
}

#[test]
fn large_messages_and_rows_are_limited_and_the_connection_goes_on() {
    let server = TestServer::start("--postgres 0 --memory 256MiB --query-memory 1GiB");
    let mut client = server.postgres("");
    assert_eq!(client.rows(&format!("SELECT length('{}')", "x".repeat(200_000))), [["200000"]]);
    assert_eq!(client.rows("SELECT repeat('x', 3000000)")[0][0].len(), 3_000_000);
    assert_contains(client.error("SELECT repeat('x', 30000000)"), "53200 a row of the result");
    assert_eq!(client.rows("SELECT 1"), [["1"]]);
}

#[test]
fn prepared_statements_cannot_starve_appends_or_queries() {
    let server = TestServer::start("--postgres 0 --memory 256MiB");
    let reserved = || server.metric(r#"loghold_memory_reserved_bytes{use="statements"}"#).unwrap();
    let sql = format!("SELECT '{}'", "x".repeat(1_000_000));
    let mut clients = Vec::new();
    let error = loop {
        let mut client = server.postgres("");
        client.parse("large", &sql);
        // The quota is checked when the connection waits for input, which can be before or after the first Sync.
        match client.sync().error.or_else(|| client.sync().error) {
            None => clients.push(client),
            Some(error) => break error,
        }
        assert!(clients.len() < 10, "the pool has 8 MiB");
    };
    assert_contains(error, "53200 prepared statements");
    assert!(reserved() > 2 << 20);
    server.append_numbers("t", 0..100_000);
    assert_eq!(server.postgres("").rows("SELECT count(*) FROM t"), [["100000"]]);
    let mut cursor = server.postgres("");
    cursor.rows("BEGIN");
    cursor.parse("", "SELECT n FROM t");
    cursor.bind("p", "");
    assert_eq!(cursor.fetch("p", 10).expect_rows().len() + cursor.fetch("p", 0).expect_rows().len(), 100_000);
    drop(cursor);
    clients.clear();
    wait_until("the memory is free", || reserved() == 0);
}

#[test]
fn half_sent_queries_take_no_memory_from_appends() {
    let server = TestServer::start("--postgres 0 --memory 256MiB");
    let metric = |name, pool| server.metric(&format!(r#"loghold_memory_{name}{{use="{pool}"}}"#)).unwrap();
    let text = vec![b' '; 40_000];
    let head = b"POST /v1/query HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000000\r\n\r\n";
    let stall = |_| {
        let mut postgres = server.postgres("");
        let mut http = server.connect();
        postgres.send_bytes(&[&b"Q"[..], &1_000_000_u32.to_be_bytes(), &text].concat());
        http.write_all(&[&head[..], &text].concat()).unwrap();
        (postgres, http)
    };
    let _stalled: Vec<_> = (0..20).map(stall).collect();
    wait_until("they wait for memory", || metric("waiting", "reads") > 20);
    assert_eq!([metric("reserved_bytes", "bodies"), metric("waiting", "bodies")], [0, 0]);
    server.append_numbers("t", 0..100_000);
    assert_eq!(server.postgres("").rows("SELECT count(*) FROM t"), [["100000"]]);
}

#[test]
fn shutdown_tells_idle_and_busy_clients() {
    let mut server = TestServer::start("--postgres 0");
    let idle = server.postgres("");
    let mut busy = server.postgres("");
    busy.begin(ENDLESS);
    wait_for_running_queries(&server, 1);
    server.terminate();
    for mut client in [idle, busy] {
        let response = client.response();
        assert!(response.is_closed);
        assert_contains(response.error.unwrap(), "57P01 ");
    }
}

fn reload_tokens(server: &TestServer, tokens: &str) {
    let reloads = || server.log().matches("reloaded the").count();
    let before = reloads();
    server.write("tokens", tokens);
    server.process().signal(Signal::HUP);
    wait_until("the tokens are reloaded", || reloads() > before);
}

#[track_caller]
pub(crate) fn wait_for_running_queries(server: &TestServer, count: u64) {
    wait_until(&format!("{count} queries run"), || {
        server.metric(r#"loghold_queries_in_progress{state="running"}"#) == Some(count)
    });
}
