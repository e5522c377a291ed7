//! Files of text lines: their fields beside the values of their paths, their line ends, and the notes on them.

use serde_json::json;

use crate::harness::{SEAL_AT_ONCE, TestServer, assert_contains, json_lines};
use crate::parsing::rebuilt;

const ACCESS: &str =
    r#"203.0.113.7 - - [01/Mar/2026:09:30:00 +0000] "GET /pay HTTP/1.1" 502 612 "-" "curl/8.5.0""#;

#[test]
fn the_printed_pin_parses_old_and_new_lines_that_have_the_values_of_their_path() {
    for options in ["--seal-after 1h", SEAL_AT_ONCE] {
        let server = TestServer::start(options);
        server.write("logs/host=web1/a.log", format!("{ACCESS}\n{ACCESS}\nworker exited\n"));
        let notes = server.run("append web logs --resume --filename file").stderr;
        server.run(notes.lines().find_map(|line| line.split_once("columns: loghold ")).expect(&notes).1);
        server.grow("logs/host=web1/a.log", format!("{ACCESS}\n"));
        server.run("append web logs --resume --filename file");

        let rows = server.rows(
            "SELECT host, file, status, _text, decode_lossy(_raw) AS line, count(*) AS n FROM web GROUP BY ALL ORDER BY n",
        );
        let file = "logs/host=web1/a.log";
        let expected = json!([
            {"host": "web1", "file": file, "status": null, "_text": "worker exited", "line": null, "n": 1},
            {"host": "web1", "file": file, "status": 502, "_text": null, "line": ACCESS, "n": 3},
        ]);
        assert_eq!(rows, expected);
    }
}

#[test]
fn a_parsed_line_is_rebuilt_with_its_object_and_loses_a_dropped_field() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    let records = r#"{"_text":"a=1 host=x card=SECRET","host":"web1","n":[1,{"b":null}]}
{"_text":"a=x card=SECRET"}
{"_text":"{\"a\":2}","host":5}
{"_text":"a=3 card=SECRET","n":1,"n":2}"#;
    server.run("stream pin s _text 'fields(logfmt)'");
    server.seal("s", records);
    server.trim("s", 5);
    server.restart(SEAL_AT_ONCE);
    assert_eq!(server.column("s", "a"), json!([1, null, null, 3]));
    assert_eq!(server.column("s", "host"), json!(["web1", null, "5", null]));
    assert_eq!(json_lines(&rebuilt(&server, "s")), json_lines(records));

    server.run("stream drop-column s card --yes");
    assert_eq!(json_lines(&rebuilt(&server, "s")), json_lines(&records.replace("SECRET", "")));
    server.run("stream pin s card auto");
    server.run("stream pin s _text auto");
    assert_eq!(server.column("s", "_text")[0], "a=1 host=x card=");
}

#[test]
fn parse_pins_only_a_new_stream_and_a_dry_run_changes_nothing() {
    let server = TestServer::start("");
    server.write("logs/access.log", format!("{ACCESS}\n"));
    server.write("logs/error.log", "2026/03/01 09:30:00 [notice] 7#7: started\n");
    assert_contains(server.run("append web logs --parse --dry-run").stdout, "user_agent");
    assert_eq!(server.stream_names(), json!([]));
    for _ in 0..2 {
        server.run("append web logs --parse --resume --strict");
        assert_eq!(server.column("web", "status"), json!([502, null]));
    }
    server.pipe(ACCESS, "append piped --parse").exit(0);
    assert_eq!(server.column("piped", "status"), json!([502]));

    assert_contains(server.run("append old logs/error.log --parse").stderr, "no known format");
    assert_contains(server.run("append old logs/access.log --parse").stderr, "loghold stream pin old _text");
    assert_eq!(server.pins("old").to_string().find("fields"), None);
}

#[test]
fn the_hole_that_copytruncate_leaves_is_skipped_in_each_generation() {
    let server = TestServer::start("");
    let mut size = 0;
    for generation in 0..3 {
        let line = format!("{generation}: {}\n", "x".repeat(2000));
        server.write("logs/app.log", "\0".repeat(size) + &line);
        server.run("append s logs --resume");
        size += line.len();
    }
    assert_eq!(server.column("s", "left(_text, 2)"), json!(["0:", "1:", "2:"]));
    server.write("crash.log", "\0a\n\0\0\0\0b\n");
    server.run("append crash crash.log");
    assert_eq!(server.column("crash", "_text"), json!(["a", "b"]));
    server.write("zeros.log", [0; 5000]);
    assert_contains(server.fail(2, "append s zeros.log"), "only NUL bytes");
}

#[test]
fn a_bare_carriage_return_ends_lines_unless_the_first_line_has_a_line_feed() {
    let server = TestServer::start("");
    server.write("mac.log", "a\rb\r\rc\r");
    server.run("append mac mac.log --resume --strict");
    server.grow("mac.log", "\nd\r");
    server.run("append mac mac.log --resume --strict");
    assert_eq!(server.column("mac", "_text"), json!(["a", "b", "c", "d"]));

    server.write("unix.log", "a\r\n10%\r20%\n");
    server.run("append unix unix.log");
    assert_eq!(server.column("unix", "_text"), json!(["a", "10%\r20%"]));
}

#[test]
fn only_text_that_looks_like_rows_gets_advice_about_csv() {
    let server = TestServer::start("");
    let python = "2026-03-01 09:30:00,123 INFO started\n2026-03-01 09:30:01,456 INFO done\n";
    server.write("app.log", python);
    server.write("app.txt", python);
    server.write("rows.txt", "1,2,3\n4,5,6\n");
    assert_eq!(server.run("append a app.log").stderr, "");
    assert!(!server.run("append b app.txt").stderr.contains("CSV"));
    assert_contains(server.run("append c rows.txt").stderr, "--columns");
}
