//! `loghold append --follow`.

use std::fmt::Write;
use std::fs::File;
use std::time::UNIX_EPOCH;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::harness::procfs::bytes_read;
use crate::harness::samples::gzip;
use crate::harness::{Process, TestServer, assert_contains, wait_until};

/// A running `loghold append --follow`. It is killed when this is dropped.
pub(crate) struct Follower<'a> {
    server: &'a TestServer,
    process: Process,
}

impl Follower<'_> {
    pub(crate) fn start<'a>(server: &'a TestServer, arguments: &str) -> Follower<'a> {
        Follower { server, process: spawn(server, arguments) }
    }

    /// Returns what all followers of this server have printed to stderr.
    pub(crate) fn notes(&self) -> String {
        self.server.read("follow.log")
    }
}

fn spawn(server: &TestServer, arguments: &str) -> Process {
    let log = File::options().create(true).append(true).open(server.path("follow.log")).unwrap();
    Process::spawn(server.program(&format!("append {arguments} --follow")).stderr(log))
}

#[track_caller]
fn wait_for(server: &TestServer, sql: &str, rows: &Value) {
    wait_until(&format!("{sql} gives {rows}"), || {
        let response = server.query(sql).send();
        response.status == 200 && response.rows() == *rows
    });
}

#[track_caller]
fn wait_for_lines(server: &TestServer, lines: &str) {
    wait_for(server, "SELECT string_agg(_text, ' ' ORDER BY _text) AS l FROM s", &json!([{"l": lines}]));
}

fn numbered(template: &str, numbers: std::ops::Range<u64>) -> String {
    let mut lines = String::new();
    for n in numbers {
        writeln!(lines, "{}", template.replace('N', &n.to_string()).replace('X', &"x".repeat(500))).unwrap();
    }
    lines
}

#[test]
fn a_named_file_is_followed_through_its_rotations_and_a_signal_prints_the_total() {
    let server = TestServer::start("");
    server.write("d/app.log", "a\n");
    server.write("d/app.log-errors", "other\n");
    let follower = Follower::start(&server, "s d/app.log");
    wait_for_lines(&server, "a");

    server.rename("d/app.log", "d/app.log.1");
    server.grow("d/app.log.1", "b\n");
    wait_for_lines(&server, "a b");
    server.write("d/app.log.1.gz", gzip("a\nb\n"));
    server.remove("d/app.log.1");
    server.write("d/app.log", "c\n");
    wait_for_lines(&server, "a b c");

    assert_eq!(follower.notes(), "");
    follower.process.signal(Signal::TERM);
    assert_eq!(follower.process.exit(143).stdout, "appended 3 records to s\n");
}

#[test]
fn a_file_that_leaves_the_directory_is_read_to_its_end_also_during_an_outage() {
    let mut server = TestServer::start("");
    let address = server.address().to_owned();
    server.write("d/app.log", "a\n");
    let _follower = spawn(&server, "s d");
    wait_for_lines(&server, "a");
    server.rename("d/app.log", "old.log");
    server.grow("old.log", "b\n");
    server.write("d/app.log", "c\n");
    wait_for_lines(&server, "a b c");

    server.kill();
    server.grow("d/app.log", "d\n");
    server.remove("d/app.log");
    server.write("d/app.log", "e\n");
    server.restart_at(&address);
    wait_for_lines(&server, "a b c d e");
    server.grow("old.log", "f\n");
    server.grow("d/app.log", "g\n");
    wait_for_lines(&server, "a b c d e f g");
}

#[test]
fn text_in_a_json_log_and_the_late_lines_of_an_event_arrive_once() {
    let server = TestServer::start("");
    server.write("a.log", "{\"_text\":\"a\"}\n");
    server.write("b.log", "INFO d\n");
    let _followers = [Follower::start(&server, "s a.log"), Follower::start(&server, "s b.log --multiline")];
    wait_for_lines(&server, "INFO d a");
    server.grow("a.log", "b: panic\n\0\0\0{\"_text\":\"c\"}\n");
    server.grow("b.log", "e\n");
    wait_for_lines(&server, "INFO d a b: panic c e");
    server.grow("b.log", "f\nINFO g\n");
    wait_for_lines(&server, "INFO d INFO g a b: panic c e f");
}

#[test]
fn a_file_with_the_size_and_the_time_of_its_predecessor_is_loaded() {
    let server = TestServer::start("");
    let replace = |line: &str| {
        server.write("d/a.log", line);
        File::options().append(true).open(server.path("d/a.log")).unwrap().set_modified(UNIX_EPOCH).unwrap();
    };
    replace("a\n");
    server.write("d/b.log", "INFO\n");
    // The event waits until the files are quiet, and so until the follower trusts their metadata.
    let _follower = Follower::start(&server, "s d --multiline");
    wait_for_lines(&server, "INFO a");
    replace("b\n");
    wait_for_lines(&server, "INFO a b");
}

#[test]
fn a_refused_file_is_named_once_and_stops_no_other() {
    let server = TestServer::start("");
    server.write("d/a.log", "a\n");
    server.write("d/bad.json", "{]\n");
    server.write("d/delta/_delta_log/0.json", "{}");
    let follower = Follower::start(&server, "s d");
    wait_until("the refusals are printed", || follower.notes().matches("error: ").count() == 2);
    server.grow("d/a.log", "b\n");
    wait_for_lines(&server, "a b");
    server.write("d/bad.json", "{\"_text\":\"c\"}\n");
    wait_for_lines(&server, "a b c");
    assert_eq!(follower.notes().matches("error: ").count(), 2, "{}", follower.notes());
}

#[test]
fn lines_arrive_once_after_an_outage_also_if_it_outlasts_the_retries_of_a_request() {
    let mut server = TestServer::start("");
    let address = server.address().to_owned();
    server.write("d/a.log", "a\n");
    let _follower = spawn(&server, "s d --patience 1s");
    wait_for_lines(&server, "a");
    server.kill();
    server.grow("d/a.log", "b\n");
    wait_until("a load has failed", || server.read("follow.log").contains("error: cannot connect"));
    server.restart_at(&address);
    wait_for_lines(&server, "a b");
}

#[test]
fn only_the_end_of_a_large_growing_file_is_read_again_in_each_format() {
    host::needs_linux!("/proc");
    let server = TestServer::start("");
    for (file, header, line, options) in [
        ("a.jsonl", "", r#"{"n":N,"p":"X"}"#, ""),
        ("b.csv", "n;p\r\n", "N;\"X\"\r", ""),
        ("c.log", "", "n=N p=X", "--parse=logfmt"),
        ("d.log", "", "ERROR N X\n  more", "--multiline '--parse=ERROR <n> <p>'"),
    ] {
        let stream = &file[..1];
        let wait_for_rows = |count: u64| {
            let sql =
                format!("SELECT count(*) AS rows, count(DISTINCT n) AS n, max(n) + 1 AS next FROM {stream}");
            wait_for(&server, &sql, &json!([{"rows": count, "n": count, "next": count}]));
        };
        server.write(file, header.to_owned() + &numbered(line, 0..30_000));
        let follower = Follower::start(&server, &format!("{stream} {file} {options}"));
        wait_for_rows(30_000);

        let before = bytes_read(follower.process.pid());
        server.grow(file, numbered(line, 30_000..30_600));
        wait_for_rows(30_600);
        let bytes = bytes_read(follower.process.pid()) - before;
        assert!(bytes < 12_000_000, "{file} has 15 MB, and {bytes} were read");

        // The stored hashes are those that reading the whole file gives.
        drop(follower);
        server.grow(file, numbered(line, 30_600..30_601));
        server.run(&format!("append {stream} {file} --resume --complete {options}"));
        wait_for_rows(30_601);
    }
}

#[test]
fn a_copy_that_lacks_the_last_lines_before_the_truncation_is_skipped() {
    let server = TestServer::start("");
    server.write("d/app.log", "a\n");
    let follower = Follower::start(&server, "s d");
    wait_for_lines(&server, "a");
    server.write("d/app.log.1", "a\n");
    server.grow("d/app.log", "b\nc\nd\ne\nf\ng\nh\n");
    wait_for_lines(&server, "a b c d e f g h");
    server.write("d/app.log", "i\n");
    wait_for_lines(&server, "a b c d e f g h i");

    drop(follower);
    assert_contains(server.run("append s d --resume").stdout, "appended 0 records");
}

#[test]
fn parse_waits_for_the_first_lines_with_a_known_format() {
    let server = TestServer::start("");
    server.write("d/error.log", "started\n");
    let _follower = Follower::start(&server, "s d --parse");
    wait_for_lines(&server, "started");
    server.write("d/access.log", "path=/ status=200\n");
    wait_for(&server, "SELECT max(status) AS status FROM s", &json!([{"status": 200}]));
}

#[test]
fn wrong_arguments_fail_at_the_start() {
    let server = TestServer::start("");
    server.write("d/a.log", "a\n");
    assert_contains(server.fail(2, "append s --follow"), "--follow needs files or directories");
    assert_contains(server.fail(3, "append s missing --follow"), "missing");
    assert_contains(server.fail(2, "append s d --follow --parse=nginz"), "--parse");
}

#[test]
fn a_restarted_follower_finds_its_file_under_any_name_and_behind_a_link() {
    for (followed, file, rotated) in [
        ("d/app.log", "d/app.log", "d/app-2026-03-01.log"),
        ("d/app.log", "d/app.log", "d/archive/yesterday"),
        ("containers", "pods/web/0.log", "pods/web/0.log.20260301-101500"),
    ] {
        let server = TestServer::start("");
        server.write(file, "a\n");
        server.write("d/archive/other.log", "other\n");
        std::fs::create_dir(server.path("containers")).unwrap();
        std::os::unix::fs::symlink(server.path(file), server.path("containers/web.log")).unwrap();
        let follower = Follower::start(&server, &format!("s {followed}"));
        wait_for_lines(&server, "a");
        drop(follower);

        server.grow(file, "b\n");
        server.rename(file, rotated);
        server.write(file, "c\n");
        let follower = Follower::start(&server, &format!("s {followed}"));
        wait_for_lines(&server, "a b c");
        assert_eq!(follower.notes(), "", "{rotated}");
    }
}

#[test]
fn a_restarted_follower_says_once_that_its_file_is_gone() {
    let server = TestServer::start("");
    server.write("d/app.log", "a\n");
    let follower = Follower::start(&server, "s d/app.log");
    wait_for_lines(&server, "a");
    drop(follower);
    server.write("d/app-audit.log", "a\nother\n");
    server.remove("d/app.log");

    for (line, lines) in [("b\n", "a b"), ("c\n", "a b c")] {
        server.grow("d/app.log", line);
        let follower = Follower::start(&server, "s d/app.log");
        wait_for_lines(&server, lines);
        assert_eq!(follower.notes().matches("warning: ").count(), 1, "{}", follower.notes());
    }
}

#[test]
fn a_restarted_follower_reads_the_former_target_of_its_link_and_the_rotations_that_it_has_missed() {
    let server = TestServer::start("");
    let link_to = |file: &str| std::os::unix::fs::symlink(server.path(file), server.path("current")).unwrap();
    server.write("logs/0.log", "a\n");
    link_to("logs/0.log");
    server.write("d/app.log", "b\n");
    server.write("logs/7.log", "-\n");
    server.run("append s logs/7.log");
    let follower = Follower::start(&server, "s current d/app.log");
    wait_for_lines(&server, "- a b");
    drop(follower);
    server.grow("logs/7.log", "never followed\n");

    server.grow("logs/0.log", "c\n");
    server.write("logs/1.log", "d\n");
    server.remove("current");
    link_to("logs/1.log");
    server.grow("d/app.log", "e\n");
    server.write("d/old/app.log.1", "f\n");
    server.write("d/old/app.log.1.gz", gzip("f\n"));
    server.rename("d/app.log", "d/old/app.log.2");
    server.write("d/old/app.log.2.bak", "b\ne\n");
    server.write("d/app.log", "g\n");
    let _follower = Follower::start(&server, "s current d/app.log");
    wait_for_lines(&server, "- a b c d e f g");
}

#[test]
fn a_rotated_log_and_its_successor_may_have_the_same_long_banner() {
    let server = TestServer::start("");
    let banner = numbered("setting N is X", 0..60);
    server.write("app.log", banner.clone() + "a\nc\n");
    let _follower = Follower::start(&server, "s app.log");
    wait_for(&server, "SELECT count(*) AS n FROM s", &json!([{"n": 62}]));
    server.rename("app.log", "app.log.1");
    server.write("app.log", banner + "b\n");
    wait_for(&server, "SELECT count(*) AS n FROM s", &json!([{"n": 123}]));
}
