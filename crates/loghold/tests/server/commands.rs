//! The commands `append`, `tail` and `streams`.

use std::ops::Range;

use serde_json::json;

use crate::harness::samples::{ARRAY, INDENTED, LINES, RECORDS, gzip, zstd};
use crate::harness::{TestServer, assert_contains, pluck, wait_until};

#[test]
fn append_reads_every_format_from_files_and_stdin() {
    let server = TestServer::start("");
    let files = [
        ("a.jsonl", LINES.into()),
        ("a.json", INDENTED.into()),
        ("a.json.gz", gzip(ARRAY)),
        ("a.zst", zstd(LINES)),
        ("wide.json", utf16(ARRAY)),
        ("a.csv", "id;total;name\r\n7;19,90;\r\n8;;Zoë\r\n".into()),
        ("a.txt", utf16("id\ttotal\tname\r\n7\t19,90\t\r\n8\t\tZoë\r\n")),
    ];
    for (index, (name, content)) in files.iter().enumerate() {
        server.write(name, content);
        let report = server.pipe(content, "append piped -o json").exit(0).json();
        assert_eq!(
            report,
            json!({"stream": "piped", "records": 2, "first": 2 * index + 1, "last": 2 * index + 2})
        );
    }
    let names = files.map(|(name, _)| name).join(" ");
    assert_eq!(server.run(&format!("append files {names} --again")).stdout, "appended 14 records to files\n");
    assert_eq!(server.records("files"), RECORDS.repeat(7));
    assert_eq!(server.records("piped"), RECORDS.repeat(7));
}

#[test]
fn append_says_which_format_it_detected() {
    let server = TestServer::start("");
    assert_contains(
        server.pipe("12:00 up, at last\n", "append s").exit(0).stderr,
        "each line becomes a text record",
    );
    assert_contains(server.pipe("zip,n\n10115,1\n01067,2\n", "append s").exit(0).stderr, "read as CSV");
    let note = server.pipe("a,b\n{\"\n", "append s --format lines").exit(0).stderr;
    assert_eq!(note, "note: the table has 1 value in _rest or _raw: `loghold stream show s` explains why\n");
    let expected =
        ["12:00 up, at last", r#"{"zip":"10115","n":1}"#, r#"{"zip":"01067","n":2}"#, "a,b", "{\""];
    assert_eq!(server.records("s"), expected.map(str::as_bytes));
}

#[test]
fn an_error_in_any_file_appends_nothing() {
    let server = TestServer::start("");
    server.write("good.json", LINES);
    server.write("late.jsonl", numbered(0..1_000_000) + "{\"n\":");
    let error = server.fail(2, "append s good.json late.jsonl");
    assert_contains(&error, "late.jsonl: line 1000001, column 6");
    assert_contains(&error, "nothing was appended");
    assert_contains(server.redirect("late.jsonl", "append s").exit(2).stderr, "nothing was appended");
    assert_contains(server.fail(3, "append s good.json absent.json"), "absent.json");
    assert!(server.records("s").is_empty());
}

#[test]
fn a_slow_pipe_is_appended_at_once_and_an_error_says_how_far_it_got() {
    let server = TestServer::start("");
    let mut append = server.spawn("append slow");
    for count in 1..=3 {
        append.write("{\"n\":1}\n");
        wait_until("the record arrives", || server.records("slow").len() == count);
    }
    append.write("{\"n\":4}\n{\"n\" 5}\n");
    let error = append.exit(2).stderr;
    assert_contains(&error, "stdin: line 5, column 6");
    assert_contains(&error, "the first 4 records were appended");
    assert_eq!(server.records("slow").len(), 4);
}

#[test]
fn mixed_json_and_text_gets_a_hint_that_works() {
    let server = TestServer::start("");
    let mixed = "{\"a\":1}\npanic: x\n{\"a\":2}\n";
    assert_contains(server.pipe(mixed, "append first").exit(2).stderr, "--format lines");
    server.pipe(mixed, "append second --format lines").exit(0);
    assert_eq!(server.records("second"), mixed.lines().map(str::as_bytes).collect::<Vec<_>>());
}

#[test]
fn tail_prints_the_last_records_or_those_that_a_consumer_has_not_read() {
    let server = TestServer::start("");
    assert_contains(server.fail(3, "tail s"), "no stream");
    server.append_numbers("s", 0..3000);
    for (options, expected) in [
        ("", 2990..3000),
        ("-n 0", 0..0),
        ("-n 9999", 0..3000),
        ("--consumer all", 0..3000),
        ("--consumer late -n 1", 2999..3000),
    ] {
        assert_eq!(server.run(&format!("tail s {options}")).stdout, numbered(expected), "{options}");
    }
    assert_eq!(pluck(&server.run("tail s -n 2 -o json").json(), "id"), json!([2999, 3000]));
    server.post("s", b"\xff\x00").header("Content-Type", "application/octet-stream").expect(201);
    assert_eq!(server.run("tail s --consumer all").raw_stdout, b"\xff\x00\n");
    assert_eq!(server.run("tail s --consumer all").raw_stdout, b"");
    assert_eq!(server.run("tail s --consumer late -n 0").raw_stdout, b"\xff\x00\n");
}

#[test]
fn streams_lists_each_stream_with_its_rows() {
    let server = TestServer::start("");
    assert_contains(server.run("streams").stderr, "no streams yet");
    server.append("web-logs", LINES);
    wait_until("the rows are counted", || server.run("streams -o json").json()[0]["rows"] == 2);
    let table = server.run("streams").stdout;
    let lines: Vec<Vec<_>> = table.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(lines.len(), 2);
    assert_eq!(lines[0].join(" "), "STREAM TABLE ROWS RATE UNSEALED LAG SIZE MISFITS CONSUMERS");
    assert_eq!(lines[1][..3], ["web-logs", "default.web_logs", "2"]);
}

fn numbered(numbers: Range<u32>) -> String {
    numbers.map(|n| format!("{{\"n\":{n}}}\n")).collect::<Vec<_>>().concat()
}

fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}
