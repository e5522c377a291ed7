//! `loghold append --multiline`.

use std::fs::File;
use std::time::Duration;

use serde_json::json;

use crate::harness::{TestServer, assert_contains, pluck, wait_until};

const EVENTS: [&str; 4] = [
    "2026-03-01 09:30:00,123 ERROR charge failed\njava.sql.SQLException: no lock since 09:29:00\n\tat a.B.c(B.java:7)\nCaused by: x\n\t... 3 more",
    "ERROR:root:job failed\nTraceback (most recent call last):\n  File \"a.py\", line 1\nKeyError: 1\n\nDuring handling, another occurred:",
    "[Sun Mar 01 09:30:01 2026] [notice] resumed",
    "Mar  1 09:30:02 web app[7]: last",
];

#[test]
fn a_growing_file_gives_each_event_once_and_whole() {
    let server = TestServer::start("");
    let log = format!("\tat the.End(of an earlier trace)\n{}\n", EVENTS.join("\n"));
    for piece in log.as_bytes().chunks(23) {
        server.grow("app.log", piece);
        server.run("append s app.log --resume --lenient --multiline");
    }
    let mut expected = vec!["\tat the.End(of an earlier trace)"];
    expected.extend(&EVENTS[..3]);
    assert_eq!(server.column("s", "_text"), json!(expected));

    server.grow("app.log", "  continued\r\n\r\nINFO next\n");
    assert_contains(server.fail(2, "append s app.log --resume"), "give the same --multiline");
    server.run("append s app.log --resume --lenient --multiline");
    assert_eq!(server.column("s", "_text")[4], format!("{}\n  continued", EVENTS[3]));
    assert_eq!(server.records("s").len(), 5);
}

#[test]
fn a_file_that_was_begun_line_by_line_is_finished_so() {
    let server = TestServer::start("");
    server.write("logs/a.log", "INFO a\n  1\n");
    server.run("append s logs --resume");
    server.grow("logs/a.log", "INFO b\n  2\n");
    server.write("logs/b.log", "INFO c\n  3\nINFO d\n");
    assert_contains(
        server.run("append s logs --resume --lenient --multiline").stderr,
        "a.log was begun without --multiline",
    );
    assert_eq!(server.column("s", "_text"), json!(["INFO a", "  1", "INFO b", "  2", "INFO c\n  3"]));
}

#[test]
fn another_layout_needs_a_regular_expression_and_a_note_says_so() {
    let server = TestServer::start("");
    server.write("a.txt", "#1 a,b\nc,d\n#2 e,f\n");
    assert_contains(server.run("append plain a.txt --multiline").stderr, "give --multiline=REGEX");
    assert_eq!(server.records("plain").len(), 3);
    server.run("append s a.txt --multiline=^#");
    assert_eq!(server.column("s", "_text"), json!(["#1 a,b\nc,d", "#2 e,f"]));
}

#[test]
fn the_last_event_of_an_idle_pipe_does_not_wait_for_the_next() {
    let server = TestServer::start("");
    server.append("s", r#"{"n":1}"#);
    let mut append = server.spawn("append s --multiline");
    append.write(format!("{}\n", EVENTS[0]));
    wait_until("the event is appended", || server.records("s").len() == 2);
    assert_eq!(server.column("s", "_text")[1], EVENTS[0]);
}

#[test]
fn a_trace_that_follows_an_appended_event_is_not_lost_and_json_stays_json() {
    let server = TestServer::start("");
    server.write("a.log", "{\"n\":1}\npanic: a\n  at b\nINFO idle\n");
    server.run("append s a.log --multiline");
    for more in ["Traceback:\n", "  crash\n", "INFO restarted\nINFO up\n"] {
        server.grow("a.log", more);
        server.run("append s a.log --multiline --resume --lenient");
    }
    let expected = json!([null, "panic: a\n  at b", "INFO idle", "Traceback:\n  crash", "INFO restarted"]);
    assert_eq!(server.column("s", "_text"), expected);
    server.replace("a.log", "panic: a", "panic: A");
    assert_contains(server.fail(2, "append s a.log --resume --as-known --format lines"), "with --multiline");
}

#[test]
fn the_last_event_waits_only_for_seconds_and_a_rotation_does_not_lose_it_silently() {
    let server = TestServer::start("");
    let resume = |files: &str| server.run(&format!("append s {files} --multiline --resume --lenient")).stderr;
    let pause = |name: &str| {
        let file = File::options().append(true).open(server.path(name)).unwrap();
        file.set_modified(file.metadata().unwrap().modified().unwrap() - Duration::from_mins(1)).unwrap();
    };
    server.write("app.log", "INFO a\nFATAL b\n  at");
    pause("app.log");
    resume("app.log");
    server.grow("app.log", " c\n");
    assert_contains(resume("app.log"), "the last event waits");
    server.rename("app.log", "app.log.1");
    server.write("app.log", "INFO d\nINFO e\n");
    let notes = server.fail(4, "append s app.log --multiline --resume --lenient");
    assert_contains(notes, "app.log was replaced or removed before its last record was appended");
    pause("app.log.1");
    pause("app.log");
    resume("app.log.1 app.log");
    resume("app.log.1 app.log");
    assert_eq!(server.column("s", "_text"), json!(["INFO a", "INFO d", "FATAL b\n  at c", "INFO e"]));
}

#[test]
fn an_event_of_java_util_logging_has_two_lines() {
    let server = TestServer::start("");
    let header = "Mar 01, 2026 9:30:00 AM shop.Orders place";
    server.write("a.log", format!("{header}\nSEVERE: failed\n\tat a.B.c\n{header}\nINFO: done\n"));
    server.run("append s a.log --multiline");
    server.run("stream pin s _text 'fields(<time> <class> <method>\n<level>: <message>)'");
    assert_eq!(server.column("s", "message"), json!(["failed\n\tat a.B.c", "done"]));
    assert_eq!(server.column("s", "level"), json!(["SEVERE", "INFO"]));
}

#[test]
fn joined_lines_and_their_zone_survive_an_erasure_and_a_restored_backup() {
    let mut server = TestServer::start("");
    let event = |n: u8| format!("2026-01-15 09:3{n}:00,000  INFO event {n}\n  at {n}\n");
    server.write("a.log", event(1) + &event(2));
    server.run("append s a.log --multiline");
    server.run("stream pin s _text 'fields(<time> <level> <message>)'");
    server.run("stream pin s time 'time in Europe/Berlin'");
    server.erase("s", 1);
    server.run("backup data copy");
    server.restore("copy");
    server.restart("");
    server.grow("a.log", event(3) + &event(4));
    server.run("append s a.log --multiline --resume --lenient");
    let rows = server.rows("SELECT strftime(time, '%R ') || message AS line FROM s ORDER BY _record");
    assert_eq!(pluck(&rows, "line"), json!(["08:32 event 2\n  at 2", "08:33 event 3\n  at 3"]));
}
