//! `loghold append` without options loads each file once and whole, or refuses it.

use std::ops::Range;

use serde_json::{Value, json};

use crate::harness::{SEAL_AT_ONCE, TestServer, assert_contains};

/// Returns CSV with the row `template` for each number, which replaces `N`.
fn export(header: &str, template: &str, numbers: impl IntoIterator<Item = u64>) -> String {
    let rows: String = numbers.into_iter().map(|n| template.replace('N', &n.to_string()) + "\n").collect();
    format!("{header}\n{rows}")
}

fn orders(numbers: impl IntoIterator<Item = u64>) -> String {
    export("n,customer,total", "N,customer N,N.5", numbers)
}

fn numbers(range: Range<u64>) -> Value {
    range.collect()
}

#[test]
fn a_repeated_load_sends_nothing_and_revives_no_row_unless_it_is_told_to() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    server.write("orders.csv", orders(0..3));
    server.run("append s orders.csv");
    server.erase("s", 2);
    server.run("backup data copy");
    server.restore("copy");
    server.restart("");

    assert_contains(server.run("append s orders.csv").stderr, "--again sends all");
    assert_eq!(server.column("s", "n"), json!([0, 2]));
    server.run("append s orders.csv --again");
    server.run("append s orders.csv");
    assert_eq!(server.column("s", "n"), json!([0, 2, 0, 1, 2]));
}

#[test]
fn a_second_export_is_refused_and_its_hint_sends_only_the_new_rows() {
    let server = TestServer::start("");
    let as_json = |numbers| export("", r#"{"n":N,"customer":"customer N","total":N.5}"#, numbers);
    for (stream, file, content, rows) in [
        ("copy", "orders (1).csv", orders(0..100), 100),
        ("cumulative", "march.csv", orders(0..150), 150),
        ("wider", "orders.csv", export("n,vat,customer,total", "N,19,customer N,N.5", 0..150), 150),
        ("narrower", "new.csv", export("n,customer", "N,customer N", 0..150), 150),
        ("quoted", "new.csv", export("n;customer;total", "N;\"customer N\";N,50", 0..100), 100),
        ("json", "new.jsonl", as_json(0..150), 150),
    ] {
        server.write(&format!("{stream}/orders.csv"), orders(0..100));
        server.run(&format!("append {stream} {stream}/orders.csv"));
        server.write(&format!("{stream}/{file}"), content);
        let load = format!("append {stream} '{stream}/{file}'");
        let refusal = server.fail(4, &load);
        assert_eq!(server.column(stream, "n"), numbers(0..100), "{stream}");
        if ["copy", "cumulative"].contains(&stream) {
            server.follow_hints(&refusal);
        } else {
            assert_contains(&refusal, "only if they differ in nothing but columns or spelling");
            server.run(&format!("{load} --as-known"));
        }
        server.run(&load);
        assert_eq!(server.column(stream, "n"), numbers(0..rows), "{stream}");
    }
}

#[test]
fn known_rows_that_have_moved_are_never_skipped_by_their_number() {
    let server = TestServer::start("");
    server.write("monday.csv", orders(0..100));
    server.run("append s monday.csv");
    for content in
        [orders((0..150).rev()), orders(20..150), orders(20..110), orders((0..150).filter(|n| *n != 7))]
    {
        server.write("tuesday.csv", content);
        for options in ["", "--as-known"] {
            let refusal = server.fail(4, &format!("append s tuesday.csv {options}"));
            assert!(!refusal.contains('`'), "{refusal}");
        }
    }
    server.write(
        "tuesday.csv",
        export("n,vat,customer,total", "N,19,customer N,N.5", 0..150).replace("99.5", "0"),
    );
    server.fail(4, "append s tuesday.csv");
    server.fail(2, "append s . --as-known");
    server.write("tuesday.csv", orders((0..150).map(|n| if n == 20 { 300 } else { n })));
    assert!(!server.fail(4, "append s tuesday.csv").contains('`'), "skipping would lose row 300");

    server.write("tuesday.csv", orders(100..150));
    server.run("append s tuesday.csv");
    server.write("monday.csv", orders(0..200));
    assert_contains(server.fail(4, "append s monday.csv"), "tuesday.csv");
    assert_eq!(server.column("s", "n"), numbers(0..150));
    server.run("append s monday.csv --as-known");
    assert_eq!(server.records("s").len(), 250, "the user has declared all further rows new");
}

#[test]
fn the_files_of_one_command_do_not_repeat_each_other() {
    let server = TestServer::start("");
    server.write("d/1.csv", orders(0..100));
    server.write("d/2.csv", orders(0..150));
    let refusal = server.fail(4, "append s d");
    assert_eq!(server.column("s", "n"), numbers(0..100));
    server.follow_hints(&refusal);
    server.run("append s d");
    assert_eq!(server.column("s", "n"), numbers(0..150));
}

#[test]
fn a_last_row_that_has_grown_is_refused_and_its_hint_replaces_it() {
    let server = TestServer::start("");
    server.append("s", r#"{"n":0,"amount":7}"#);
    server.write("a.csv", "n,amount\n1,100\n2,12");
    server.run("append s a.csv");
    server.grow("a.csv", "34\n3,5");
    for options in ["", "--resume", "--lenient"] {
        assert_contains(server.fail(4, &format!("append s a.csv {options}")), "its record 2 was appended");
    }
    assert_eq!(server.column("s", "amount"), json!([7, 100, 12]));

    server.follow_hints(&server.fail(4, "append s a.csv"));
    server.grow("a.csv", "\n4,6\n");
    server.run("append s a.csv");
    assert_eq!(server.column("s", "amount"), json!([7, 100, 1234, 5, 6]));

    server.write("monday.csv", "n,amount\n7,1\n8,2");
    server.run("append t monday.csv");
    server.write("tuesday.csv", "n,amount\n7,1\n8,20\n9,3\n");
    server.follow_hints(&server.fail(4, "append t tuesday.csv"));
    assert_eq!(server.column("t", "amount"), json!([1, 20, 3]));
}

#[test]
fn a_doubtful_file_sends_nothing_unless_the_load_is_lenient() {
    let server = TestServer::start("");
    for (stream, file, content, reason) in [
        ("misfit", "b.csv", "n,customer,total\n7,a,1\nmany,b,2\n", "would not fit"),
        ("json", "b.jsonl", "{\"n\":7}\n{\"n\":\"many\"}\n", "would not fit"),
        ("headless", "b.csv", "seven,Oslo,high\neight,Rome,low\nnine,Lima,low\n", "shares no column"),
        ("cut", "b.csv", "n,customer,total\n7,a,1\n8,b", "cut"),
    ] {
        server.pipe(orders(0..1), &format!("append {stream} --format csv")).exit(0);
        server.write(&format!("{stream}/a.csv"), orders(1..2));
        server.write(&format!("{stream}/{file}"), content);
        let refusal = server.fail(2, &format!("append {stream} {stream}"));
        assert_contains(&refusal, reason);
        assert_contains(&refusal, "--lenient");
        assert_eq!(server.records(stream).len(), 1, "{stream}");
        server.run(&format!("append {stream} {stream} --lenient"));
        assert_eq!(server.records(stream).len(), 4, "{stream}");
    }

    server.write("short.csv", "n,customer,total\n7\n8,b,1\n9,c");
    server.run("append misfit short.csv");
    server.write("quote.csv", "10,\"Bob\" Smith,1\n11,Ann,2\n");
    assert_contains(server.fail(2, "append misfit quote.csv --columns n,customer,total"), "line 1");
    server.write("word.csv", "n,customer,total\n12,a,1\n13,b,free\n");
    server.follow_hints(&server.fail(2, "append misfit word.csv"));
    server.run("append misfit word.csv");
    server.pipe("{\"n\":\"many\"}", "append misfit").exit(0);
}

#[test]
fn a_misfit_is_refused_also_among_values_that_look_like_it() {
    let server = TestServer::start("");
    let seconds = r#"{"ts":1772359200}"#.repeat(300);
    server.append("known", &seconds);
    server.run("stream pin thousands ts decimal(6,3)");
    server.run("stream pin format ts 'date(%Y/%m/%d)'");
    for (stream, cells) in [
        ("known", "12345".to_owned()),
        ("sentinel", "2026-01-01T00:00:00Z\n9999-12-31T23:59:59-05:00".to_owned()),
        ("units", "1700000000\n".repeat(300) + "50000000000\n1700000000000"),
        ("thousands", "1.5\n\"1,200\"".to_owned()),
        ("format", "2026/01/13\n13 Jan 2026".to_owned()),
    ] {
        server.write("a.csv", format!("ts\n{cells}\n"));
        assert_contains(server.fail(2, &format!("append {stream} a.csv")), "would not fit");
    }
}

#[test]
#[ignore = "long sweep"]
fn more_files_than_a_stream_remembers_load_once() {
    let server = TestServer::start("");
    let count = rtrans::Sources::REMEMBERED + 100;
    for n in 0..count {
        server.write(&format!("d/{n:05}.json"), format!("{{\"n\":{n}}}\n"));
    }
    server.run("append s d");
    assert_contains(server.fail(4, "append s d/00007.json"), "it may have been loaded");
    server.write("new.json", "{\"n\":-1}\n");
    server.run("append s new.json");
    assert_eq!(server.show("s")["next"], count + 2);
}
