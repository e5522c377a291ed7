//! `loghold append` with directories and `--resume`.

use std::ops::Range;

use host::sim::Random;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::harness::{Proxy, SEAL_AT_ONCE, SHORT_GRACE, TestServer, assert_contains, wait_until};

fn lines(numbers: Range<u64>) -> String {
    padded_lines(numbers, 0)
}

fn padded_lines(numbers: Range<u64>, padding: usize) -> String {
    let padding = "x".repeat(padding);
    numbers.map(|n| json!({"n": n, "p": padding}).to_string() + "\n").collect()
}

/// Returns the field `n` of each record in the log of `s`.
fn logged(server: &TestServer) -> Vec<u64> {
    let number = |record: &Vec<u8>| serde_json::from_slice::<Value>(record).unwrap()["n"].as_u64().unwrap();
    server.records("s").iter().map(number).collect()
}

/// Resumes a load into `s`, and returns how many records were appended and skipped.
#[track_caller]
fn resume(server: &TestServer, arguments: &str) -> [u64; 2] {
    let report = server.run(&format!("append s {arguments} --resume -o json")).json();
    ["records", "skipped"].map(|field| report[field].as_u64().unwrap())
}

#[test]
fn a_load_of_twelve_files_has_each_record_once_after_kills_of_client_and_server() {
    let seed = std::env::var("LOGHOLD_SEED").map_or(1, |seed| seed.parse().unwrap());
    println!("LOGHOLD_SEED={seed}");
    let mut random = Random::new(seed);
    let mut server = TestServer::start("");
    let mut total = 0;
    for month in 1..=12 {
        let count = 100 + random.below(400);
        server.write(&format!("year/{month:02}.jsonl"), padded_lines(total..total + count, 6000));
        total += count;
    }
    let mut interruptions = 0;
    loop {
        let proxy = Proxy::start(&server, 1 + random.below(4 << 20), random.below(3) > 0);
        let option = if interruptions == 0 { "" } else { "--resume" };
        let mut client = server.spawn(&format!("append s year --server {} {option}", proxy.address));
        wait_until("the load stalls or ends", || proxy.is_stalled() || !client.is_running());
        if !client.is_running() {
            client.exit(0);
            break;
        }
        interruptions += 1;
        if random.below(2) == 0 {
            server.restart("");
        }
        drop(client);
    }
    assert!(interruptions >= 3, "{interruptions}");
    assert_eq!(logged(&server), (0..total).collect::<Vec<_>>());
    assert_eq!(resume(&server, "year"), [0, total]);
}

#[test]
fn an_interruption_names_the_file_and_the_command_that_continues() {
    let server = TestServer::start("");
    server.write("it's $1.jsonl", padded_lines(0..1000, 6000));
    for (stream, signal, code) in [("s", Signal::INT, 130), ("t", Signal::TERM, 143)] {
        let proxy = Proxy::start(&server, 3 << 20, true);
        let client = server.spawn(&format!("append {stream} \"it's $1.jsonl\" --server {}", proxy.address));
        wait_until("the load stalls", || proxy.is_stalled());
        client.signal(signal);
        let error = client.exit(code).stderr;
        assert_contains(&error, "the load stopped in it's $1.jsonl");
        let command = error.split_once("to continue, run: ").unwrap().1;
        let arguments = &command[command.find(" append ").unwrap()..];
        server.run(&arguments.replace(&proxy.address, server.address()));
        assert_eq!(server.records(stream).len(), 1000);
    }
}

#[test]
fn a_directory_is_loaded_in_order_and_what_is_skipped_is_named() {
    let server = TestServer::start("");
    for (n, file) in
        ["d/_day=1/a.json", "d/a.json", "d/b/a.json", "d/b/b.json", "d/c.json"].iter().enumerate()
    {
        server.write(file, json!({"n": n}).to_string());
    }
    for file in ["d/_SUCCESS", "d/.git/config", "d/b/.a.json.crc", "empty/_SUCCESS"] {
        server.write(file, "\0");
    }
    std::os::unix::fs::symlink("..", server.path("d/b/loop")).unwrap();
    let notes = server.run("append s d").stderr;
    assert_contains(notes, "d/.git, d/_SUCCESS, d/b/.a.json.crc, d/b/loop");
    assert_eq!(logged(&server), [0, 1, 2, 3, 4]);
    assert_contains(server.fail(2, "append s empty"), "has no files");
    assert_contains(server.fail(3, "append s 'd/*.json'"), "the pattern was quoted");
    assert_contains(server.fail(3, "append s s3://bucket/a.json"), "only local files");
}

#[test]
fn a_file_is_followed_through_growth_renaming_and_compression() {
    let server = TestServer::start("");
    server.write("a.jsonl", padded_lines(0..3, 600));
    server.run("append s a.jsonl");
    assert_eq!(server.redirect("a.jsonl", "append s --resume -o json").exit(0).json()["skipped"], 3);
    assert_contains(server.pipe(lines(0..3), "append s --resume").exit(2).stderr, "is a pipe");

    server.grow("a.jsonl", padded_lines(3..5, 600));
    assert_eq!(resume(&server, "a.jsonl"), [2, 3]);
    server.write("a.jsonl.zst", zstd::encode_all(padded_lines(0..5, 600).as_bytes(), 1).unwrap());
    assert_eq!(resume(&server, "a.jsonl a.jsonl.zst"), [0, 5]);
    server.remove("a.jsonl");
    assert_eq!(resume(&server, "a.jsonl.zst"), [0, 5]);
    server.rename("a.jsonl.zst", "renamed.zst");
    assert_eq!(resume(&server, "renamed.zst"), [0, 5]);
    assert_eq!(logged(&server), [0, 1, 2, 3, 4]);
    let sources = server.get("/v1/streams/s/sources").expect(200).json();
    assert_eq!(sources["sources"].as_array().unwrap().len(), 1);

    assert_contains(server.run("append s renamed.zst --again").stderr, "appended again");
    assert_eq!(logged(&server).len(), 10);
}

#[test]
fn a_command_that_could_double_rows_is_refused() {
    let server = TestServer::start("");
    let send = |agent: &str| {
        server.request("POST", "/v1/streams/s/records").header("user-agent", agent).body(lines(0..1))
    };
    for agent in ["loghold/0.1.0", "loghold/0.1.6"] {
        assert_contains(send(agent).expect(400).hint(), "update loghold");
    }
    for agent in ["loghold/0.1.7", "loghold/0.1.10", "loghold/1.0.0", "loghold/mine", "curl/0.1.0"] {
        send(agent).expect(201);
    }
    assert_eq!(logged(&server).len(), 5);
}

#[test]
fn an_edited_file_is_refused_by_name_and_the_others_load() {
    for (padding, is_known, expected) in
        [(0, true, &[0, 1, 2, 3, 20, 4][..]), (2000, false, &[0, 1, 2, 3, 20, 9, 1, 2, 3, 4])]
    {
        let server = TestServer::start("");
        server.write("d/a.jsonl", padded_lines(0..4, padding));
        server.run("append s d");
        server.write("d/a.jsonl", lines(9..10) + &padded_lines(1..5, padding));
        server.write("d/b.jsonl", lines(20..21));
        let error = server.fail(4, "append s d --resume");
        assert_contains(&error, "1 file refused: d/a.jsonl");
        if is_known {
            server.run("append s d/a.jsonl --as-known");
        } else {
            server.run("append s d/a.jsonl --again");
        }
        assert_eq!(resume(&server, "d"), [0, 6]);
        assert_eq!(logged(&server), expected);
    }
}

#[test]
fn a_new_file_that_begins_like_a_known_one_is_not_taken_for_it() {
    let server = TestServer::start("");
    server.write("stock-0301.jsonl", lines(0..2));
    resume(&server, "stock-0301.jsonl");
    server.write("stock-0302.jsonl", lines(0..3));
    assert_contains(server.fail(4, "append s stock-0302.jsonl --resume"), "--again");
    server.run("append s stock-0302.jsonl --again");
    server.write("stock-0303.jsonl", lines(0..4));
    server.follow_hints(&server.fail(4, "append s stock-0301.jsonl stock-0302.jsonl stock-0303.jsonl"));
    assert_eq!(resume(&server, "stock-0301.jsonl stock-0302.jsonl stock-0303.jsonl"), [0, 9]);
    assert_eq!(logged(&server), [0, 1, 0, 1, 2, 3]);
}

#[test]
fn a_file_that_may_repeat_known_records_is_refused() {
    let server = TestServer::start("");
    let changes: [(&str, Option<&str>, &str, String); 6] = [
        // Copies that are still being written.
        ("a.jsonl", None, "a.jsonl", lines(0..20)),
        ("a.jsonl", None, "old/a.jsonl.1", lines(0..20)),
        // Tomorrow's export with the same content, and moved files.
        ("0301.jsonl", Some("0301.jsonl"), "0302.jsonl", lines(0..1000)),
        ("old/a.jsonl", Some("old"), "new/a.jsonl", lines(1..1000)),
        ("day=1/a.jsonl", Some("day=1"), "day=2/a.jsonl", lines(0..1000)),
        ("a.jsonl", Some("a.jsonl"), "b.jsonl", lines(0..1000) + "\n"),
    ];
    for (number, (known, removed, file, content)) in changes.into_iter().enumerate() {
        let command = format!("append s{number} {number} --resume");
        server.write(&format!("{number}/{known}"), lines(0..1000));
        server.run(&command);
        server.write(&format!("{number}/{file}"), content);
        if let Some(removed) = removed {
            server.remove(&format!("{number}/{removed}"));
        }
        assert_contains(server.fail(4, &command), &format!("1 file refused: {number}/{file}"));
    }
}

#[test]
fn a_link_is_another_file_only_in_another_partition() {
    let server = TestServer::start("");
    server.write("d/day=1/a.jsonl", lines(0..1));
    server.write("d/day=2/_SUCCESS", "");
    for link in ["d/day=1/b.jsonl", "d/day=2/a.jsonl"] {
        std::fs::hard_link(server.path("d/day=1/a.jsonl"), server.path(link)).unwrap();
    }
    server.run("append s d --resume");
    assert_eq!(resume(&server, "d")[0], 0);
    let days = server.rows("SELECT DISTINCT day FROM s ORDER BY day");
    assert_eq!(days, json!([{"day": 1}, {"day": 2}]));
}

#[test]
fn a_truncated_csv_log_does_not_lose_its_first_row_to_the_header() {
    let server = TestServer::start("");
    server.write("a.csv", "user,action\nann,login\n");
    resume(&server, "a.csv");
    server.write("a.csv", "bob,login\ncy,logout\n");
    assert_contains(server.fail(2, "append s a.csv --resume"), "--columns");
    assert_eq!(resume(&server, "a.csv --columns user,action"), [2, 0]);
}

#[test]
fn an_invalid_file_does_not_stop_the_others_and_loads_once_it_is_repaired() {
    let server = TestServer::start("");
    server.write("d/a.jsonl", lines(0..1) + "{\n}}\n");
    server.write("d/b.jsonl", lines(1..2));
    assert_contains(server.fail(2, "append s d"), "d/a.jsonl");
    assert_eq!(logged(&server), [0; 0]);
    assert_contains(server.fail(2, "append s d --resume"), "1 file refused: d/a.jsonl");
    server.write("d/a.jsonl", lines(0..1));
    assert_eq!(resume(&server, "d"), [1, 1]);
    assert_eq!(logged(&server), [1, 0]);
}

#[test]
fn a_half_written_line_waits_until_it_is_complete_or_old() {
    let server = TestServer::start("");
    server.write("a.csv", "n,amount\n1,100\n2,12");
    let report = server.spawn("append s a.csv --resume -o json").exit(4).json();
    assert_eq!([&report["records"], &report["waiting"]], [&json!(1), &json!(["a.csv"])]);
    server.grow("a.csv", "34\n3,5");
    assert_eq!(resume(&server, "a.csv --lenient"), [1, 1]);
    let file = std::fs::File::options().append(true).open(server.path("a.csv")).unwrap();
    file.set_modified(std::time::UNIX_EPOCH).unwrap();
    assert_eq!(resume(&server, "a.csv"), [1, 2]);
    assert_eq!(server.column("s", "amount"), json!([100, 1234, 5]));
}

#[test]
fn paths_outlive_a_truncation_a_trim_and_a_restore() {
    let mut server = TestServer::start("");
    server.write("a.jsonl", lines(0..2));
    server.write("b.jsonl", lines(0..3));
    resume(&server, "a.jsonl");
    server.append_numbers("s", [7]);
    server.request("POST", "/v1/streams/s/truncate?last=2").expect(200);
    server.run("stream set s seal-after=1ms");
    server.wait_sealed();
    server.trim("s", 3);
    server.run("backup data copy");
    server.restore("copy");
    server.restart(SEAL_AT_ONCE);
    assert_contains(server.fail(4, "append s b.jsonl --resume"), "/a.jsonl");
    assert_eq!(resume(&server, "a.jsonl"), [0, 2]);
}

#[test]
fn equal_files_and_prefixes_that_are_sent_again_are_different_files() {
    let server = TestServer::start("");
    server.write("d/a.jsonl", lines(0..1));
    server.write("d/b.jsonl", lines(0..1));
    server.write("d/c.jsonl", lines(0..2));
    server.run("append s d/a.jsonl");
    assert_contains(server.fail(4, "append s d"), "2 files refused");
    assert_contains(
        server.run("append s d/b.jsonl d/c.jsonl --again").stderr,
        "identical to an earlier file",
    );
    assert_eq!(resume(&server, "d"), [0, 4]);
    assert_eq!(logged(&server), [0, 0, 0, 1]);
}

#[test]
fn a_line_that_was_cut_follows_whole() {
    let server = TestServer::start("");
    server.write("app.log", "started\nrea");
    server.run("append s app.log");
    server.write("app.log", "started\nready\nstopped");
    let refusal = server.fail(4, "append s app.log --resume");
    server.follow_hints(&refusal.replace("--as-known", "--as-known --lenient"));
    server.write("app.log", "started\nready\nstopped\nagain\n");
    assert_eq!(resume(&server, "app.log"), [2, 2]);
    assert_eq!(server.column("s", "_text"), json!(["started", "ready", "stopped", "again"]));
}

#[test]
fn concurrent_resumes_of_one_file_append_it_once() {
    let server = TestServer::start("");
    server.write("a.jsonl", padded_lines(0..1500, 6000));
    let clients = [0; 3].map(|_| server.spawn("append s a.jsonl --resume -o json"));
    let appended = clients.map(|client| client.exit(0).json()["records"].as_u64().unwrap());
    assert_eq!(appended.iter().sum::<u64>(), 1500);
    assert_eq!(logged(&server), (0..1500).collect::<Vec<_>>());
}

#[test]
fn thousands_of_files_outlive_an_erasure_a_trim_and_a_backup_but_not_their_stream() {
    let mut server = TestServer::start(SHORT_GRACE);
    for n in 0..3000 {
        server.write(&format!("d/{n:04}.json"), lines(n..n + 1));
    }
    server.run("append s d");
    // The erasure also deletes the data files in which the progress was written.
    server.erase("s", 3000);
    server.trim("s", 3001);
    assert_eq!(server.records("s").len(), 0);
    server.run("backup data copy");
    server.restore("copy");
    server.restart(SHORT_GRACE);
    assert_eq!(resume(&server, "d"), [0, 3000]);
    assert_eq!(server.rows("SELECT count(*) AS c FROM s"), json!([{"c": 2999}]));
    server.run("stream rm s --yes");
    assert_eq!(resume(&server, "d/0001.json"), [1, 0]);
}

#[test]
fn a_truncation_takes_progress_back_with_the_records() {
    let mut server = TestServer::start("");
    server.write("d/a.jsonl", lines(0..4));
    server.write("d/b.jsonl", lines(4..6));
    server.run("append s d");
    server.request("POST", "/v1/streams/s/truncate?last=3").expect(200);
    server.restart("");
    assert_eq!(resume(&server, "d"), [3, 3]);
    assert_eq!(logged(&server), [0, 1, 2, 3, 4, 5]);
}

#[test]
fn a_file_whose_rows_were_given_up_is_neither_skipped_silently_nor_sent() {
    let server = TestServer::start(SEAL_AT_ONCE);
    for (file, numbers) in [("d/a.jsonl", 0..1), ("d/b.jsonl", 1..2)] {
        server.write(file, lines(numbers));
        server.run(&format!("append s {file}"));
        server.wait_sealed();
    }
    server.corrupt_chunk(&server.chunks("s")[0]);
    server.trim("s", 2);
    server.run("stream accept-loss s --yes");
    server.write("d/c.jsonl", lines(2..3));
    let error = server.fail(4, "append s d --resume");
    assert_contains(&error, "d/a.jsonl: the stream may have lost some of its records");
    server.run("append s d/a.jsonl --again");
    assert_eq!(resume(&server, "d"), [0, 3]);
    assert_eq!(server.column("s", "n"), json!([1, 2, 0]));
}

#[test]
fn a_log_that_is_older_than_its_table_keeps_its_files_and_refuses_to_resume_others() {
    let mut server = TestServer::start(&format!("--store ./store {SEAL_AT_ONCE}"));
    server.write("a.jsonl", lines(0..2));
    server.write("b.jsonl", lines(2..3));
    server.run("append s a.jsonl");
    server.wait_sealed();
    server.run("backup data copy --without-tables");
    server.run("append s b.jsonl");
    server.wait_sealed();
    server.restore("copy");
    server.restart(&format!("{SEAL_AT_ONCE} --take-over"));
    assert_eq!(resume(&server, "a.jsonl"), [0, 2]);
    server.write("c.jsonl", lines(3..4));
    for file in ["b.jsonl", "c.jsonl"] {
        assert_contains(
            server.fail(4, &format!("append s {file} --resume")),
            "has lost which files were loaded",
        );
    }

    server.run("append --resume --as-known s b.jsonl");
    server.write("b.jsonl", lines(2..3) + &lines(7..8));
    assert_contains(server.fail(4, "append s b.jsonl --resume"), "to skip its first 1 record");
    server.run("append --resume --as-known s b.jsonl");
    server.run("stream set s load-progress=default");
    assert_eq!(resume(&server, "a.jsonl b.jsonl c.jsonl"), [1, 4]);
    assert_eq!(server.column("s", "n"), json!([0, 1, 2, 7, 3]));
}

#[test]
fn expiry_by_age_names_the_command_that_erases_by_event_time() {
    let server = TestServer::start("");
    server.append("s", r#"[{"n":1,"ts":"2020-01-01T00:00:00Z"},{"n":2,"ts":"2026-01-01T00:00:00Z"}]"#);
    assert_eq!(server.run("stream set s expire=1GiB").stderr, "");
    let note = server.run("stream set s expire=30d").stderr;
    assert_contains(&note, "counts from a record's arrival");
    let command = note.split('`').nth(1).unwrap().trim_start_matches("loghold");
    server.run(&(command.replace("COLUMN", "ts").replace("DATE", "2025-01-01") + " --yes"));
    assert_eq!(server.column("s", "n"), json!([2]));
}
