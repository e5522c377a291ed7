//! Tests `loghold log tail` by type and by number: its output, and which records count as done. Followers end
//! when they have what they wait for.

use std::io::{BufRead, BufReader};

use crate::logs::{filled, log};
use crate::program::{Program, ended, send_signal};

/// Returns a log with three records of type 7, followed by 3,000 of type 1.
fn with_rare_type() -> Program {
    let program = filled();
    assert_eq!(log(&program, &["append", "--type", "1"], &"x\n".repeat(3_000)).code, 0);
    program
}

fn ids(program: &Program, words: &[&str]) -> String {
    log(program, &[words, &["--ids"]].concat(), "").stdout
}

#[test]
fn the_last_records_of_a_type_are_found_behind_any_number_of_others() {
    let program = with_rare_type();
    assert_eq!(ids(&program, &["tail", "-n", "2", "--type", "7"]), "2\n3\n");
    assert_eq!(ids(&program, &["tail", "-f", "-n", "2", "--type", "7", "--max", "2"]), "2\n3\n");
    assert_eq!(ids(&program, &["tail", "-n", "9", "--type", "7"]), "1\n2\n3\n");
    assert_eq!(ids(&program, &["tail", "-n", "2", "--type", "9"]), "");
    assert_eq!(ids(&program, &["tail", "-n", "2", "--type", "7", "--type", "1"]), "3002\n3003\n");
    assert_eq!(ids(&program, &["read", "--last", "2", "--type", "7"]), "2\n3\n");
    assert_eq!(ids(&program, &["read", "--last", "2", "--type", "7", "--reverse"]), "3\n2\n");
    assert_eq!(log(&program, &["read", "--last", "2", "--type", "9"], "").code, 3);
}

#[test]
fn damage_before_the_last_records_of_a_type_is_not_complained_of() {
    let program = filled();
    let path = program.path("log/0/data.0");
    let mut bytes = crate::program::read(&path);
    let at = bytes.windows(3).position(|window| window == b"one").unwrap();
    bytes[at] ^= 1;
    program.write("log/0/data.0", bytes);
    assert_eq!(log(&program, &["append", "--type", "7"], "four\n").code, 0);
    let last = log(&program, &["read", "--last", "1", "--type", "7", "--ids"], "");
    assert_eq!((last.code, last.stdout.as_str(), last.stderr.as_str()), (0, "4\n", ""));
    let all = log(&program, &["read", "--last", "9", "--type", "7", "--ids"], "");
    assert!(all.code == 5 && all.stderr.contains("corrupt in 1 region"), "{all:?}");
    let tail = log(&program, &["tail", "-n", "9", "--type", "7", "--ids"], "");
    assert_eq!(
        (tail.code, tail.stdout.as_str(), tail.stderr.as_str()),
        (5, all.stdout.as_str(), all.stderr.as_str())
    );
}

#[test]
fn a_consumer_takes_as_many_records_as_it_asks_for_and_is_done_with_no_more() {
    let program = with_rare_type();
    let take = |words: &[&str]| ids(&program, &[&["tail", "--consumer", "sealer"], words].concat());
    assert_eq!(take(&["--max", "2"]), "1\n2\n");
    assert_eq!(take(&["--max", "1"]), "3\n");
    assert_eq!(take(&["--max", "2", "--type", "1"]), "4\n5\n");
    assert_eq!(take(&["-f", "--max", "1"]), "6\n");
    let consumers = log(&program, &["consumers", "-o", "json"], "").json();
    assert_eq!(consumers[0]["position"].as_u64(), Some(6), "{consumers}");
    // If there are fewer records than requested, all of them are printed.
    assert_eq!(take(&["--max", "9000"]).lines().count(), 2_997);
}

#[test]
fn a_consumer_that_follows_waits_until_as_many_came_as_it_asked_for() {
    let program = filled();
    let words = ["log", "--log", "log", "tail", "-f", "--consumer", "sealer", "--max", "4", "--ids"];
    let consumer = program.start(&words);
    assert_eq!(log(&program, &["append"], "four\nfive\n").code, 0);
    let run = ended(consumer);
    assert_eq!((run.code, run.stdout.as_str()), (0, "1\n2\n3\n4\n"), "{run:?}");
    let consumers = log(&program, &["consumers", "-o", "json"], "").json();
    assert_eq!(consumers[0]["lag"].as_u64(), Some(1), "{consumers}");
}

#[test]
fn a_consumer_that_is_moved_is_printed_without_the_others() {
    let program = filled();
    for (name, id) in [("sealer", "1"), ("search", "2")] {
        let moved = log(&program, &["commit", name, id, "-o", "json"], "");
        assert!(moved.stderr.contains("is a new consumer"), "{moved:?}");
    }
    let moved = log(&program, &["commit", "search", "3", "-o", "json"], "");
    assert_eq!(moved.json(), serde_json::json!([{"name": "search", "position": 3, "lag": 0}]));
    assert_eq!(moved.stderr, "");
    let none = log(&program, &["commit", "search", "0", "-o", "json"], "").json();
    assert_eq!(none, serde_json::json!([{"name": "search", "position": null, "lag": 3}]));
    // The consumer is known, although it has no position.
    assert_eq!(log(&program, &["commit", "search", "0"], "").stderr, "");
}

#[test]
fn blank_lines_are_records_unless_they_are_skipped() {
    let program = Program::new();
    let text = "a\n\n \t\r\nb\n\n  ";
    assert_eq!(log(&program, &["append", "--create"], text).stdout, "1\n2\n3\n4\n5\n6\n");
    assert_eq!(log(&program, &["append", "--skip-blank"], text).stdout, "7\n8\n");
    assert_eq!(log(&program, &["read", "7..", "-o", "raw"], "").stdout, "a\nb\n");
}

#[test]
fn ids_that_find_no_room_on_stdout_are_told_apart_from_records_that_find_none() {
    host::needs_linux!("/dev/full");
    let program = filled();
    let script = format!("echo a | {} log --log log append > /dev/full", env!("CARGO_BIN_EXE_loghold"));
    let run = std::process::Command::new("sh")
        .args(["-c", &script])
        .current_dir(program.path(""))
        .output()
        .unwrap();
    let stderr = String::from_utf8(run.stderr).unwrap();
    assert_eq!(run.status.code(), Some(7), "{stderr}");
    assert!(stderr.contains("records were appended") && stderr.contains("`loghold log ls`"), "{stderr}");
    assert_eq!(ids(&program, &["read", "4.."]), "4\n");
}

#[test]
fn a_consumer_whose_reader_goes_away_is_not_done_with_what_was_not_written() {
    let program = Program::new();
    let line = format!("{}\n", "x".repeat(1_000));
    assert_eq!(log(&program, &["append", "--create"], &line.repeat(900)).code, 0);
    // More bytes than fit into a pipe, so the pipe is closed while the first records are written.
    let words = ["log", "--log", "log", "tail", "--consumer", "sealer", "-o", "raw"];
    let mut child = program.start(&words);
    let mut lines = BufReader::new(child.stdout.take().unwrap());
    lines.read_line(&mut String::new()).unwrap();
    drop(lines);
    assert_eq!(ended(child).code, 141);
    assert_eq!(
        log(&program, &["consumers"], "").stdout,
        "CONSUMER  POSITION  LAG\nsealer    none      900\n"
    );
    assert_eq!(ids(&program, &["tail", "--consumer", "sealer"]).lines().count(), 900);
}

#[test]
fn a_consumer_that_is_removed_holds_back_no_trim_and_begins_anew() {
    let program = filled();
    for (name, id) in [("sealer", "3"), ("dead", "1")] {
        assert_eq!(log(&program, &["commit", name, id], "").code, 0);
    }
    let blocked = log(&program, &["trim", "--before", "3"], "");
    assert!(blocked.code == 1 && blocked.stderr.contains("consumers rm"), "{blocked:?}");
    let unknown = log(&program, &["consumers", "rm", "daed"], "");
    assert!(unknown.code == 3 && unknown.stderr.contains("did you mean dead?"), "{unknown:?}");
    let removed = log(&program, &["consumers", "rm", "dead", "-o", "json"], "");
    assert_eq!(removed.json(), serde_json::json!([{"name": "dead", "position": 1, "lag": 2}]));
    assert_eq!(log(&program, &["consumers", "rm", "dead"], "").code, 3);
    assert_eq!(log(&program, &["consumers", "-o", "json"], "").json().as_array().map(Vec::len), Some(1));
    assert_eq!(ids(&program, &["tail", "--consumer", "dead"]), "1\n2\n3\n");
    assert_eq!(log(&program, &["trim", "--before", "3"], "").code, 0);
}

#[test]
fn a_consumer_that_somebody_is_cannot_be_removed() {
    let program = filled();
    let mut holder = program.start(&["log", "--log", "log", "tail", "-f", "--consumer", "sealer", "--ids"]);
    let mut lines = BufReader::new(holder.stdout.take().unwrap());
    for _ in 0..3 {
        lines.read_line(&mut String::new()).unwrap();
    }
    // A consumer is known once it has committed, which happens after it has printed. When the second record
    // is printed, the first one is committed.
    assert_eq!(log(&program, &["append"], "four\n").code, 0);
    lines.read_line(&mut String::new()).unwrap();
    let refused = log(&program, &["consumers", "rm", "sealer"], "");
    let told = format!("process {} is using the consumer sealer", holder.id());
    assert!(refused.code == 8 && refused.stderr.contains(&told), "{refused:?}");
    send_signal(&holder, "INT");
    assert_eq!(ended(holder).code, 130);
}

#[test]
fn a_consumer_is_told_when_records_that_it_had_seen_were_rolled_back() {
    let program = filled();
    assert_eq!(ids(&program, &["tail", "--consumer", "search"]), "1\n2\n3\n");
    assert_eq!(log(&program, &["truncate", "--after", "1"], "").code, 0);
    assert_eq!(log(&program, &["append"], "new\n").stdout, "2\n");
    let again = log(&program, &["tail", "--consumer", "search", "-o", "raw"], "");
    assert_eq!((again.code, again.stdout.as_str()), (0, "new\n"), "{again:?}");
    assert!(again.stderr.contains("search was at 3 and continues after 1"), "{again:?}");
}
