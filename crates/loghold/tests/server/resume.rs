//! `loghold append` with directories and `--resume`.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::Builder;

use host::sim::Random;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::harness::{SEAL_AT_ONCE, SHORT_GRACE, TestServer, assert_contains, wait_until};

/// A TCP proxy that passes on a number of request bytes, and no response from then on.
struct Proxy {
    address: String,
    state: Arc<ProxyState>,
}

struct ProxyState {
    bytes_left: AtomicU64,
    /// Whether the request that exceeds the limit still reaches the server whole.
    completes_request: bool,
    is_closed: AtomicBool,
}

impl Proxy {
    fn start(server: &TestServer, bytes: u64, completes_request: bool) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let state = ProxyState { bytes_left: bytes.into(), completes_request, is_closed: false.into() };
        let proxy = Proxy { address: listener.local_addr().unwrap().to_string(), state: Arc::new(state) };
        let (state, target) = (Arc::clone(&proxy.state), server.address().to_owned());
        let accept = move || {
            for client in listener.incoming().flatten() {
                // The port of a killed server may belong to another test by now.
                if state.is_closed.load(Ordering::SeqCst) || state.bytes_left.load(Ordering::SeqCst) == 0 {
                    return;
                }
                let server = TcpStream::connect(&target).unwrap();
                for (from, to, is_request) in [(&client, &server, true), (&server, &client, false)] {
                    let (from, to, state) =
                        (from.try_clone().unwrap(), to.try_clone().unwrap(), Arc::clone(&state));
                    Builder::new().spawn(move || state.forward(from, to, is_request)).unwrap();
                }
            }
        };
        Builder::new().spawn(accept).unwrap();
        proxy
    }

    fn is_stalled(&self) -> bool {
        self.state.bytes_left.load(Ordering::SeqCst) == 0
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.state.is_closed.store(true, Ordering::SeqCst);
        let _wakes_the_listener = TcpStream::connect(&self.address);
    }
}

impl ProxyState {
    fn forward(&self, mut from: TcpStream, mut to: TcpStream, is_request: bool) {
        let mut buffer = vec![0; 16 << 10];
        while let Ok(len @ 1..) = from.read(&mut buffer) {
            let used = if is_request { len as u64 } else { 0 };
            let take = |left: u64| Some(left.saturating_sub(used));
            let left = self.bytes_left.fetch_update(Ordering::SeqCst, Ordering::SeqCst, take).unwrap();
            if (left > 0 || (is_request && self.completes_request)) && to.write_all(&buffer[..len]).is_err() {
                break;
            }
        }
        let _may_be_closed = to.shutdown(Shutdown::Write);
    }
}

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
fn a_file_is_recognised_by_its_content() {
    let server = TestServer::start("");
    server.write("a.jsonl", padded_lines(0..3, 600));
    server.run("append s a.jsonl");
    server.write("renamed.zst", zstd::encode_all(padded_lines(0..3, 600).as_bytes(), 1).unwrap());
    assert_eq!(resume(&server, "renamed.zst"), [0, 3]);
    assert_eq!(server.redirect("a.jsonl", "append s --resume -o json").exit(0).json()["skipped"], 3);
    assert_contains(server.pipe(lines(0..3), "append s --resume").exit(2).stderr, "is a pipe");
    assert_contains(server.fail(4, "append s a.jsonl --resume --format lines"), "another format");

    server.write("a.jsonl", padded_lines(0..5, 600));
    assert_eq!(resume(&server, "a.jsonl"), [2, 3]);
    assert_eq!(resume(&server, "a.jsonl renamed.zst"), [0, 8]);
    assert_eq!(logged(&server), [0, 1, 2, 3, 4]);

    server.write("a.jsonl", padded_lines(0..2, 600) + &lines(9..10));
    assert_contains(server.run("append s a.jsonl --resume").stderr, "but with different content");
    assert_contains(server.run("append s a.jsonl").stderr, "--resume sends only what is missing");
    assert_eq!(logged(&server), [0, 1, 2, 3, 4, 0, 1, 9, 0, 1, 9]);
}

#[test]
fn a_file_that_is_short_or_edited_at_its_start_is_named_as_new() {
    let server = TestServer::start("");
    for (file, padding) in [("short.jsonl", 0), ("long.jsonl", 2000)] {
        server.write(file, padded_lines(0..2, padding));
        server.run(&format!("append s {file}"));
        server.write(file, padded_lines(1..3, padding));
        let notes = server.run(&format!("append s {file} --resume")).stderr;
        assert_contains(
            notes,
            &format!("treated as new (as an edited file would be), and appended in full: {file}"),
        );
    }
}

#[test]
fn equal_files_and_prefixes_in_one_command_are_different_files() {
    let server = TestServer::start("");
    server.write("d/a.jsonl", lines(0..1));
    server.write("d/b.jsonl", lines(0..1));
    server.write("d/c.jsonl", lines(0..2));
    server.run("append s d/a.jsonl");
    assert_contains(server.run("append s d --resume").stderr, "identical to an earlier file");
    assert_eq!(resume(&server, "d"), [0, 4]);
    assert_eq!(logged(&server), [0, 0, 0, 1]);
}

#[test]
fn a_line_that_was_cut_follows_whole() {
    let server = TestServer::start("");
    server.write("app.log", "started\nrea");
    server.run("append s app.log");
    server.write("app.log", "started\nready\nstopped");
    assert_contains(server.run("append s app.log --resume").stderr, "the middle of a line");
    server.write("app.log", "started\nready\nstopped\nagain\n");
    assert_eq!(resume(&server, "app.log"), [1, 3]);
    assert_eq!(server.records("s"), ["started", "rea", "ready", "stopped", "again"].map(str::as_bytes));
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
    assert_contains(server.fail(4, "append s d --resume"), "which records of d/a.jsonl are missing,");
    server.run("append s d/a.jsonl");
    assert_eq!(resume(&server, "d"), [0, 3]);
    assert_eq!(server.column("s", "n"), json!([1, 2, 0]));
}

#[test]
fn a_log_that_is_older_than_its_table_keeps_its_files_and_warns_of_others() {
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
    assert_contains(server.run("append s b.jsonl --resume").stderr, "files that it no longer tracks");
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
