//! Pins that parse text.

use serde_json::json;

use crate::harness::kafka::batch;
use crate::harness::{SEAL_AT_ONCE, TestServer, assert_contains, pluck, text};

const ACCESS_LOG: &str = r#"10.0.0.1 - - [01/Mar/2026:10:30:00 +0100] "GET / HTTP/1.1" 200 612 "-" "curl/8.5.0"
10.0.0.2 - ann [01/Mar/2026:10:59:59 +0100] "GET /a?b=007 HTTP/2.0" 200 - "https://example.com/" "Mozilla/5.0 (X11)"
10.0.0.3 - - [01/Mar/2026:11:00:00 +0100] "\x16\x03\x01" 400 157 "-" "-"
nginx: worker process 7 exited
"#;

/// Returns the records that the table's rows give, one on each line.
pub(crate) fn rebuilt(server: &TestServer, stream: &str) -> String {
    server.run(&format!("read {} 0.. -o raw", text(&server.show(stream)["store"]))).stdout
}

#[test]
fn the_suggested_pin_makes_an_access_log_groupable_by_status_and_hour() {
    for options in ["--seal-after 1h", SEAL_AT_ONCE] {
        let server = TestServer::start(options);
        server.write("access.log", ACCESS_LOG);
        server.run("append web access.log");
        let shown = server.run("stream show web").stdout;
        let hint = shown.lines().find_map(|line| line.split_once("columns: loghold "));
        let pinned = server.run(hint.expect(&shown).1).stdout;
        assert_contains(&pinned, "_text as fields(access_log)");
        assert_contains(&pinned, "1 value did not match");
        assert!(!pinned.contains("known format"), "{pinned}");
        let rows = server
            .rows("SELECT status, hour(time) AS hour, count(*) AS n FROM web GROUP BY ALL ORDER BY status");
        let expected = json!([
            {"status": 200, "hour": 9, "n": 2},
            {"status": 400, "hour": 10, "n": 1},
            {"status": null, "hour": null, "n": 1},
        ]);
        assert_eq!(rows, expected);
        assert_eq!(
            server.column("web", "_text"),
            json!([null, null, null, "nginx: worker process 7 exited"])
        );
    }
}

#[test]
fn another_pin_undoes_a_wrong_one_after_the_log_was_trimmed() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    let nested = r#"{"log":"level=info  n=007\n","day":"03/01/2026"}"#;
    server.write("access.log", ACCESS_LOG);
    server.run("append s access.log");
    server.seal("s", nested);
    server.trim("s", 6);
    assert_eq!(server.records("s").len(), 0);
    for pin in ["_text 'fields(<a> <b>)'", "log 'fields(syslog)'", "day 'date(%d/%m/%Y)'"] {
        server.run(&format!("stream pin s {pin}"));
    }
    server.restart(SEAL_AT_ONCE);
    for pin in ["_text 'fields(nginx)'", "log 'fields(logfmt)'", "day 'date(%m/%d/%Y)'"] {
        server.run(&format!("stream pin s {pin}"));
    }
    let last = server.rows("SELECT log.level, log.n, day FROM s WHERE _record = 5");
    assert_eq!(last, json!([{"level": "info", "n": "007", "day": "2026-03-01"}]));
    assert_eq!(server.column("s", "bytes"), json!([612, null, 157, null, null]));
    server.query("SELECT a FROM s").expect(400);
    for path in ["_text", "log", "day"] {
        server.run(&format!("stream pin s {path} auto"));
    }
    assert_eq!(server.show("s")["pins"], json!([]));
    assert_eq!(rebuilt(&server, "s"), format!("{ACCESS_LOG}{nested}\n"));
    assert_contains(server.fail(2, "stream pin s typo auto"), "no pin of typo");
}

#[test]
fn a_pin_before_the_first_record_parses_syslog_and_takes_the_year_from_its_arrival() {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.run("stream pin s _text 'fields(syslog)'");
    server.run("stream pin s message 'fields(logfmt)'");
    server.write("syslog", "<38>Jan  1 00:00:00 web sshd[12]: user=ann port=22\n");
    server.run("append s syslog");
    let sql = "SELECT severity, pid, message.port, year(time) = year(_appended_at + INTERVAL '1 day') AS is_recent FROM s";
    assert_eq!(server.rows(sql), json!([{"severity": "info", "pid": 12, "port": 22, "is_recent": true}]));
}

#[test]
fn a_compacted_topic_is_refilled_with_the_bytes_of_its_parsed_values() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    let mut kafka = server.kafka();
    kafka.create_topic(1, "compact");
    let values: [&[u8]; 4] =
        [b"a=1.50  b=\"x\"\r\n", b"a=caf\xe9", b"no pairs", br#"{"log":"{ \"a\": 1.0 }"}"#];
    kafka.produce(&[(0, batch(values, 0))]);
    server.wait_sealed();
    server.run("stream pin t _text 'fields(logfmt)'");
    server.run("stream pin t log 'fields(json)'");
    assert_eq!(server.column("t", "b"), json!(["x", null, null, null]));
    server.kill();
    server.remove("data/streams/t/log");
    server.restart("--take-over");
    assert_eq!(server.kafka().read(0, 0).into_iter().map(|(_, value)| value).collect::<Vec<_>>(), values);
}

#[test]
fn parsed_rows_survive_erasure_repair_and_a_restored_backup() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    server.run("stream pin s log 'fields(logfmt)'");
    server.seal("s", r#"{"log":"n=1"}{"log":"n=2"}"#);
    server.erase("s", 1);
    server.seal("s", r#"{"log":"n=3"}"#);
    server.run("backup data copy");
    server.restore("copy");
    server.restart(SEAL_AT_ONCE);
    server.corrupt_chunk(server.chunks("s").last().unwrap());
    server.run("stream accept-loss s --yes");
    server.seal("s", r#"{"log":"n=4"}"#);
    assert_eq!(server.column("s", "log.n"), json!([2, 3, 4]));
}

#[test]
fn a_new_pattern_ignores_padding_and_shows_its_rows_and_a_stored_one_keeps_its_meaning() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    let lines = "2026-03-01 09:30:00,123  INFO main: up\n2026-03-01 09:30:01,000 ERROR db: down\nValueError: no such db: x\n";
    server.write("app.log", lines);
    server.run("append s app.log");
    let pin = |server: &TestServer, name: &str| {
        server.run(&format!("stream pin s _text '{name}(<time> <level> <logger>: <message>)'")).stdout
    };
    pin(&server, "fields_v1");
    server.restart(SEAL_AT_ONCE);
    assert_contains(pin(&server, "fields"), "<message>) (version 1)");
    assert_eq!(server.column("s", "level"), json!(["09:30:00,123", "09:30:01,000", "no"]));
    server.run("stream pin s _text auto");
    let shown = pin(&server, "fields");
    let rows = shown.split_once("The last parsed rows:\n").expect(&shown).1;
    assert!(rows.lines().count() == 3 && rows.contains("ERROR  db      down"), "{rows}");
    server.restart(SEAL_AT_ONCE);
    assert_eq!(server.column("s", "level"), json!(["INFO", "ERROR", null]));
    assert_eq!(server.types("s")["time"], "local_time");
    server.run("stream drop-column s logger --yes");
    assert_eq!(rebuilt(&server, "s"), lines.replace("main:", "-:").replace("ERROR db", "ERROR -"));
}

#[test]
fn a_zone_converts_only_local_times_and_another_pin_undoes_it() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    let times = [
        ("2026-01-15T09:30:00", json!("2026-01-15 08:30")),
        ("2026-07-15 09:30:00,5", json!("2026-07-15 07:30")),
        ("2026-07-15T09:30:00Z", json!("2026-07-15 09:30")),
        ("15 Jul 2026 09:30 +0000", json!("2026-07-15 09:30")),
        ("2026-10-25T02:30:00", json!("2026-10-25 00:30")),
        ("2026-03-29T02:30:00", json!(null)),
    ];
    let records: String = times.iter().map(|(time, _)| json!({"t": time}).to_string() + "\n").collect();
    server.seal("s", &records);
    assert_contains(server.run("stream pin s t 'time in europe/berlin'").stdout, "2026-10-25T00:30:00Z");
    server.restart(SEAL_AT_ONCE);
    server.seal("s", &records);
    let expected = times.map(|(_, expected)| expected);
    let shown = server.rows("SELECT strftime(t, '%F %R') AS t FROM s ORDER BY _record");
    assert_eq!(pluck(&shown, "t"), json!([expected.clone(), expected].concat()));
    server.run("stream pin s t text");
    assert_eq!(rebuilt(&server, "s"), records.repeat(2));

    server.run("stream pin counts t 'time in Asia/Tokyo'");
    server.seal("counts", r#"{"t":2e9}"#);
    assert_eq!(rebuilt(&server, "counts"), "{\"t\":2e9}\n");

    server.write("a.log", "Jan  1 00:30:00 web app: a\n2026-01-01T00:30:00Z web app: b\n");
    server.run("stream pin lines _text 'fields(syslog)'");
    server.run("stream pin lines time 'time in Asia/Tokyo'");
    server.run("append lines a.log");
    assert_eq!(
        pluck(&server.rows("SELECT hour(time) AS h FROM lines ORDER BY _record"), "h"),
        json!([15, 0])
    );
    assert_contains(server.fail(2, "stream pin s t 'time in CEST'"), "such as Europe/Berlin");
    assert_contains(server.fail(2, "stream pin s t 'time(%s) in UTC'"), "without an offset");
}

#[test]
fn the_suggested_pins_read_the_logs_of_containers_and_journald() {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.write(
        "pod.log",
        "2026-03-01T09:30:00.123456789Z stderr F {\"level\":\"error\",\"msg\":\"panic\"}\n",
    );
    server.run("append pod pod.log");
    server.append("journal", r#"{"__REALTIME_TIMESTAMP":"1772357400000000","MESSAGE":"up"}"#);
    for stream in ["pod", "pod", "journal"] {
        let shown = server.run(&format!("stream show {stream}")).stdout;
        server.run(shown.lines().find_map(|line| line.split_once(": loghold ")).expect(&shown).1);
    }
    assert_eq!(
        server.rows("SELECT stream, message.level FROM pod"),
        json!([{"stream": "stderr", "level": "error"}])
    );
    assert_eq!(server.types("journal")["__REALTIME_TIMESTAMP"], "time");
}
