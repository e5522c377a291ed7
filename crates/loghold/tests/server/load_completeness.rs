//! `loghold append` exits with 0 only if nothing was left behind, and says how a file's columns differ from the table's.

use serde_json::json;

use crate::harness::samples::gzip;
use crate::harness::{TestServer, assert_contains};

#[test]
fn a_row_without_its_line_break_fails_a_load_until_the_files_are_declared_complete() {
    let server = TestServer::start("");
    server.write("in/sales.csv", "item\ntea\nmilk");
    server.fail(4, "append s in --resume --dry-run");
    assert_contains(server.fail(4, "append s in --resume"), "add --complete");
    assert_eq!(server.column("s", "item"), json!(["tea"]));
    server.run("append s in --resume --lenient");

    for _ in 0..2 {
        server.run("append s in --resume --complete");
        assert_eq!(server.column("s", "item"), json!(["tea", "milk"]));
    }

    server.write("in/cut.csv.gz", &gzip("item\nrice\n")[..20]);
    server.run("append s in --resume --lenient");
    server.fail(4, "append s in --resume");
    server.fail(2, "append s in --resume --complete");
}

#[test]
fn a_waiting_row_whose_file_is_replaced_or_removed_fails_one_load() {
    let server = TestServer::start("");
    for (stream, first) in [("two", "item,n\ntea,1\nmilk,2"), ("one", "item,n\nmilk,2")] {
        let load = format!("append {stream} {stream} --resume --lenient");
        let file = format!("{stream}/sales.csv");
        server.write(&file, first);
        server.run(&load);
        server.write(&file, "item,n\nrice,3\nsalt,4");
        assert_contains(server.fail(4, &load), "sales.csv was replaced or removed before its last record");
        server.run(&load);

        server.rename(&file, "moved.csv");
        assert_contains(server.fail(4, &load), "sales.csv was not appended");
        server.run(&load);
        server.rename("moved.csv", &file);
        server.run(&format!("{load} --complete"));
        assert_eq!(
            server.rows(&format!("SELECT n FROM {stream} WHERE n > 2 ORDER BY n")),
            json!([{"n": 3}, {"n": 4}])
        );
    }
}

#[test]
fn a_loss_is_reported_by_its_own_job_also_beside_an_unfinished_file_and_for_an_emptied_one() {
    let server = TestServer::start("");
    server.write("other/a.log", "x\n");
    for (number, successor) in ["item\nrice\n", "item\n"].into_iter().enumerate() {
        let file = format!("in/{number}.csv");
        server.write(&file, format!("item\ntea{number}\nmilk"));
        server.run("append s in --resume --lenient");
        server.write("in/o.csv.gz", &gzip("item\nsalt\n")[..20]);
        server.remove(&file);
        server.run("append s other --resume");
        server.write(&file, successor);
        server.fail(4, "append s in --resume --lenient");
        server.run("append s in --resume --lenient");
    }
}

#[test]
fn the_only_row_of_an_export_is_loaded_once_when_it_is_complete() {
    let server = TestServer::start("");
    server.write("in/a.csv", "item,n\nmilk,2");
    server.run("append s in --resume --lenient");
    server.grow("in/a.csv", "5\n");
    server.run("append s in --resume --lenient");
    assert_eq!(server.column("s", "n"), json!([25]));
}

#[test]
fn a_waiting_row_in_a_directory_that_this_host_lacks_is_no_loss() {
    let server = TestServer::start("");
    server.write("in/a.log", "a\nb");
    server.run("append s in --resume --lenient");
    // Another host has another directory at the same path.
    server.rename("in", "elsewhere");
    server.write("in/b.log", "c\n");
    server.run("append s in --resume --lenient");
}

#[test]
fn a_renamed_column_is_noted_in_each_format_and_refused_by_a_strict_load() {
    let server = TestServer::start("");
    let parquet = server.run("query -o parquet \"SELECT 'Rome' AS city, 'Italy' AS nation\"").raw_stdout;
    for (format, content) in [
        ("csv", b"City,nation\nRome,Italy\n".to_vec()),
        ("jsonl", br#"{"city":"Rome","nation":"Italy"}"#.to_vec()),
        ("parquet", parquet),
    ] {
        let load = format!("append {format} {format} --resume --strict");
        server.write(&format!("{format}/1.csv"), "city,country\nOslo,Norway\n");
        assert_eq!(server.run(&load).stderr, "");
        server.write(&format!("{format}/2.{format}"), content);
        server.write(&format!("{format}/3.csv"), "country,city\nPeru,Lima\n");

        let difference = "adds 1 column (nation), lacks 1 column (country)";
        assert_contains(
            server.run(&format!("append {format} {format} --resume --lenient --dry-run")).stderr,
            difference,
        );
        let refusal = server.fail(2, &load);
        assert_contains(&refusal, &format!("2.{format} {difference}, which looks like a renaming"));
        assert_eq!(server.column(format, "city"), json!(["Oslo", "Lima"]));
        server.follow_hints(&refusal);
        server.run(&load);
        assert_eq!(server.column(format, "nation"), json!([null, null, "Italy"]));
    }
}

#[test]
fn the_files_of_one_load_are_compared_with_each_other_and_a_rare_key_is_no_renaming() {
    let server = TestServer::start("");
    server.write("1.jsonl", "{\"n\":1,\"rare\":1}\n");
    server.write("2.jsonl", "{\"n\":2,\"other\":1,\"none\":null,\"2026\":null}\n{\"n\":3}\n{\"n\":4}\n");
    let notes = server.run("append s 1.jsonl 2.jsonl --strict").stderr;
    assert_eq!(notes, "note: 2.jsonl: adds 1 column (other), lacks 1 column (rare)\n");
}

#[test]
fn a_file_that_shares_no_column_is_refused_by_a_strict_load_and_a_web_page_is_never_csv() {
    let server = TestServer::start("");
    server.write("1.csv", "city,country\nOslo,Norway\n");
    server.run("append s 1.csv --filename file");
    server.write("2.csv", "Rome,Italy\nLyon,France\n");
    assert_contains(server.fail(2, "append s 2.csv --filename file"), "shares no column");
    server.run("append s 2.csv --filename file --columns city,country");
    assert_contains(server.pipe("a,b\nc,d\n", "append s --format csv").exit(0).stderr, "shares no column");

    for page in [
        "<!DOCTYPE html>\n<html>\n<body>a,b</body>\n",
        "\n<HTML lang=en>,x\na,b\n",
        "<!--[if IE]>\n<p>\n",
        "<br />\na\n",
    ] {
        server.write("3.csv", page);
        for options in ["", "--header", "--skip 1"] {
            assert_contains(server.fail(2, &format!("append s 3.csv {options}")), "an HTML page");
        }
        assert_contains(
            server.post("s", page).header("Content-Type", "text/csv").send().text(),
            "an HTML page",
        );
    }
    server.write("4.csv", "<TITLE>,<DATE>\nx,y\n");
    server.run("append t 4.csv");
}

#[test]
fn a_token_that_may_not_read_learns_only_how_many_columns_are_absent() {
    let mut server = TestServer::start("");
    server.append("s", r#"{"n":1,"salary":2}"#);
    server.write("tokens", "0123456789abcdef0123456789abcdef append\n");
    server.restart("--http-token tokens");
    server.write("1.csv", "n,pay\n2,3\n");
    let refusal = server.fail(2, "append s 1.csv --token-file tokens");
    assert_contains(&refusal, "adds 1 column (pay), lacks 1 column, which");
    assert!(!refusal.contains("salary"));
}

#[test]
fn an_edited_parquet_file_is_recognized_by_rows_beyond_those_that_are_all_hashed() {
    let server = TestServer::start("");
    let export = |range: &str| {
        let sql = format!("query -o parquet 'SELECT value AS n FROM range({range}) ORDER BY 1'");
        server.write("in/a.parquet", server.run(&sql).raw_stdout);
    };
    export("0, 300000");
    server.run("append s in --resume");
    export("5001, 300000");
    assert_contains(server.fail(4, "append s in --resume"), "as an edited file");
}

#[test]
fn spaces_in_quotes_are_text() {
    let server = TestServer::start("");
    server.write("a.csv", "n,s\n1,\" \"\n\" \",x\n3, \n");
    server.run("append s a.csv --strict");
    assert_eq!(server.column("s", "s"), json!([" ", "x", null]));
    assert_eq!(server.column("s", "n"), json!([1, null, 3]));
}
