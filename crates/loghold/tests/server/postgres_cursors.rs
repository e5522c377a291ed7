//! Half-read results on the `PostgreSQL` port: they hold no engine, and take limited memory and disk space.

use crate::harness::postgres::PostgresClient;
use crate::harness::procfs::open_files;
use crate::harness::{TestServer, assert_contains, wait_until};
use crate::postgres::{ENDLESS, wait_for_running_queries};

/// Rows of about 1,000 bytes.
const ROWS: &str = "SELECT n, repeat('x', 1000)";

#[test]
fn half_read_results_free_their_engine_and_go_on_from_memory_or_disk() {
    host::needs_linux!("/proc");
    let server = TestServer::start("--postgres 0 --queries 1");
    let mut small = open_cursor(&server, 500);
    wait_for_running_queries(&server, 0);
    assert_eq!(spill_files(&server), 0);
    let mut large = open_cursor(&server, 9000);
    wait_for_running_queries(&server, 0);
    assert_eq!(spill_files(&server), 1);
    assert_eq!(server.list("data/query-spill"), [""; 0]);
    assert!(reserved(&server, "statements") < 3 << 20);
    wait_until("no query has memory", || reserved(&server, "answers") == 0);

    assert_eq!(large.rows("SELECT 1"), [["1"]]);
    assert_eq!(read_in_order(&mut small), (500, None));
    assert_eq!(read_in_order(&mut large), (9000, None));
    wait_until("the buffers are gone", || (spill_files(&server), reserved(&server, "statements")) == (0, 0));

    // This client reads while its result is being buffered.
    assert_eq!(read_in_order(&mut open_cursor(&server, 9000)), (9000, None));
}

#[test]
fn the_end_of_a_transaction_or_a_connection_frees_its_results() {
    host::needs_linux!("/proc");
    let server = TestServer::start("--postgres 0");
    let mut committed = open_cursor(&server, 3000);
    let disconnected = open_cursor(&server, 1_000_000_000);
    wait_until("both results spill", || spill_files(&server) == 2);
    drop(disconnected);
    committed.rows("COMMIT");
    wait_for_running_queries(&server, 0);
    wait_until("the buffers are gone", || (spill_files(&server), reserved(&server, "statements")) == (0, 0));
}

#[test]
fn a_result_that_exceeds_the_disk_limit_waits_for_its_client() {
    host::needs_linux!("/proc");
    for (limit, files) in [("0", 0), ("4MiB", 1)] {
        let server = TestServer::start(&format!("--postgres 0 --query-disk {limit}"));
        let mut client = open_cursor(&server, 15_000);
        wait_until("the buffer fills", || {
            reserved(&server, "statements") > 900 << 10 && spill_files(&server) == files
        });
        assert_eq!(read_in_order(&mut client), (15_000, None));
    }
}

#[test]
fn an_idle_client_gives_way_and_keeps_the_buffered_rows() {
    let full = (format!("{ROWS} FROM range(1000000000) t(n)"), 4900..5400);
    let slow =
        (format!("{ROWS} FROM range(2000) t(n) UNION ALL SELECT c, '' FROM ({ENDLESS}) t(c)"), 1000..2001);
    let server = TestServer::start("--postgres 0 --queries 2 --query-disk 4MiB");
    let clients = [full, slow].map(|(sql, rows)| (open_query(&server, &sql), rows));
    let mut waiting = [(); 2].map(|()| server.postgres(""));
    for client in &mut waiting {
        client.begin(ENDLESS);
    }
    wait_until("both have an engine", || {
        let ended = |outcome| server.metric(&format!(r#"loghold_queries_total{{outcome="{outcome}"}}"#));
        ended("left").unwrap() + ended("limited").unwrap() == 2
    });
    for (mut client, rows) in clients {
        let (count, error) = read_in_order(&mut client);
        assert!(rows.contains(&count), "{count} rows");
        assert_contains(error.unwrap(), "53000 the client read nothing for 5");
        assert_eq!(client.rows("ROLLBACK; SHOW TimeZone"), [["UTC"]]);
    }
}

#[test]
fn a_nearly_full_disk_is_left_to_appends() {
    host::needs_linux!("/proc");
    let mut server = TestServer::stopped();
    let disk = rustix::fs::statvfs(server.path("")).unwrap();
    let reserve = (disk.f_blocks * disk.f_frsize / 10).clamp(128 << 20, 1 << 30);
    server.restart(&format!("--postgres 0 --keep-free {}B", disk.f_bavail * disk.f_frsize - reserve));
    let mut client = open_cursor(&server, 5000);
    wait_until("the buffer fills", || reserved(&server, "statements") > 900 << 10);
    server.append_numbers("t", [1]);
    assert_eq!(spill_files(&server), 0);
    assert_eq!(read_in_order(&mut client), (5000, None));
}

fn open_cursor(server: &TestServer, rows: usize) -> PostgresClient {
    open_query(server, &format!("{ROWS} FROM range({rows}) t(n)"))
}

/// Reads row 0 of a result.
fn open_query(server: &TestServer, sql: &str) -> PostgresClient {
    let mut client = server.postgres("");
    client.rows("BEGIN");
    client.parse("", sql);
    client.bind("cursor", "");
    let first = client.fetch("cursor", 1);
    assert!(first.is_suspended, "{first:?}");
    assert_eq!(first.rows[0][0], "0");
    client
}

/// Reads the other rows in parts, and checks that none is lost. Returns the number of all rows, and the error.
fn read_in_order(client: &mut PostgresClient) -> (usize, Option<String>) {
    let mut count = 1;
    let text = "x".repeat(1000);
    loop {
        let part = client.fetch("cursor", 300);
        for row in &part.rows {
            assert_eq!((&row[0], &row[1]), (&count.to_string(), &text));
            count += 1;
        }
        if !part.is_suspended {
            return (count, part.error);
        }
    }
}

fn spill_files(server: &TestServer) -> usize {
    open_files(server.process().pid()).iter().filter(|file| file.contains("/query-spill/")).count()
}

fn reserved(server: &TestServer, pool: &str) -> u64 {
    server.metric(&format!(r#"loghold_memory_reserved_bytes{{use="{pool}"}}"#)).unwrap()
}
