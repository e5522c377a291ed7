//! `loghold append` reads tabular input for the table that exists.

use serde_json::{Value, json};

use crate::harness::{SEAL_AT_ONCE, TestServer, assert_contains, pluck};

/// Appends CSV from a file to `s`, and returns the notes.
#[track_caller]
fn load(server: &TestServer, csv: &str) -> String {
    server.write("a.csv", csv);
    server.run("append s a.csv --again --lenient").stderr
}

#[track_caller]
fn write_parquet(server: &TestServer, file: &str, sql: &str) {
    server.write(file, server.run(&format!("query -o parquet \"{sql}\"")).raw_stdout);
}

fn names(server: &TestServer, table: &str) -> Value {
    let mut names = pluck(&server.rows(&format!("DESCRIBE {table}")), "column_name");
    names.as_array_mut().unwrap().retain(|name| !name.as_str().unwrap().starts_with('_'));
    names
}

#[test]
fn a_header_finds_columns_as_sql_does_and_an_exact_match_wins() {
    let server = TestServer::start("");
    server.append("s", r#"{"Amount":1,"user-agent":"a","e":1,"E":2,"card":"x"}"#);
    server.run("stream drop-column s card --yes");
    load(&server, "amount,user_agent,E,e,Card\n2,b,4,3,secret\n");
    write_parquet(&server, "a.parquet", "SELECT 3 AS AMOUNT, 'c' AS User_Agent");
    server.run("append s a.parquet");
    server.post("s", "aMount,e\n4,5\n").header("Content-Type", "text/csv").expect(201);
    assert_eq!(names(&server, "s"), json!(["Amount", "user_agent", "e", "E_2"]));
    assert_eq!(server.column("s", "amount"), json!([1, 2, 3, 4]));
    assert_eq!(server.column("s", "user_agent"), json!(["a", "b", "c", null]));
    assert_eq!(server.column("s", "e_2"), json!([2, 4, null, null]));
    assert!(!server.rows("SELECT * FROM s").to_string().contains("secret"));
}

#[test]
fn one_bad_cell_spoils_no_other() {
    let server = TestServer::start("");
    load(&server, "v,ok,month,code\n\"1,200.50\",true,12,a\n");
    let notes = load(&server, "v,ok,month,code\n\"1,300.50\",false,01,1.10\npending,unknown,02,NA\n");
    assert_contains(notes, "pending");
    assert_eq!(server.column("s", "v"), json!([1200.5, 1300.5, null]));
    assert_eq!(server.column("s", "ok"), json!([true, false, null]));
    assert_eq!(server.column("s", "month"), json!([12, 1, 2]));
    assert_eq!(server.column("s", "code"), json!(["a", "1.10", "NA"]));
    assert_eq!(server.column("s", "_rest"), json!([null, null, r#"{"v":"pending","ok":"unknown"}"#]));
}

#[test]
fn the_table_decides_about_thousands_separators_or_the_file_is_refused() {
    let server = TestServer::start("");
    load(&server, "comma;whole\n5,5;950\n");
    load(&server, "comma;version\n1.200;2.5\n");
    load(&server, "whole;w\n19,99;\n2.5;\n");
    assert_eq!(server.column("s", "comma"), json!([5.5, 1200.0, null, null]));
    assert_eq!(server.column("s", "whole"), json!([950.0, null, 19.99, 2.5]));

    load(&server, "pieces;w\n950;\n");
    for csv in ["comma;w\n1.200;\n2.5;\n", "comma,w\n\"1,234\",\n", "pieces;w\n1.200;\n"] {
        server.write("a.csv", csv);
        assert_contains(server.fail(2, "append s a.csv --again"), "are ambiguous");
    }
    let error = server.fail(2, "append s a.csv --again");
    server.run(error.split('`').nth(1).unwrap().trim_start_matches("loghold"));
    server.run("append s a.csv --again");
    assert_eq!(server.column("s", "pieces"), json!([null, null, null, null, 950.0, 1200.0]));
}

#[test]
fn the_first_guess_holds_and_widens_only_in_large_steps() {
    let server = TestServer::start("");
    let request = |mode: &str, kind: &str| {
        let body = json!({"mode": mode, "columns": [{"path": "v", "type": kind}]});
        server.request("POST", "/v1/streams/s/columns").body(body.to_string())
    };
    for kind in ["decimal(2,1)", "text"] {
        assert_eq!(request("guess", kind).expect(200).json()["columns"][0]["type"], "decimal(2,1)");
    }
    request("widen", "decimal(3,1)").expect(400);
    load(&server, "v,w\n100.25,\n");
    assert_eq!(server.types("s"), json!({"v": "decimal(38,2)"}));
}

#[test]
fn strict_notices_rounding_a_code_in_a_path_and_a_full_table() {
    let server = TestServer::start("");
    let columns: serde_json::Map<_, _> = (0..1000).map(|n| (format!("c{n}"), json!(1))).collect();
    server.append("s", Value::from(columns).to_string());
    for (file, records) in [
        ("a.jsonl", "{\"c0\":0.5}\n{\"c0\":9007199254740993}\n"),
        ("c0=01067/a.jsonl", "{\"c1\":1}\n"),
        ("a.jsonl", "{\"other\":1}\n"),
    ] {
        server.write(file, records);
        server.fail(2, &format!("append s {file}"));
    }
    assert_eq!(server.records("s").len(), 1);
}

#[test]
fn a_guessed_type_widens_and_a_pinned_one_does_not() {
    let server = TestServer::start(SEAL_AT_ONCE);
    server.run("stream pin s fixed long");
    write_parquet(
        &server,
        "1.parquet",
        "SELECT 1 AS fixed, 1 AS n, 1.5::DECIMAL(2,1) AS price, DATE '2026-03-01' AS seen",
    );
    write_parquet(
        &server,
        "2.parquet",
        "SELECT 2.5::DOUBLE AS fixed, 2.5::DOUBLE AS n, 100.25::DECIMAL(5,2) AS price, TIMESTAMP '2026-03-02 09:30:00' AS seen",
    );
    server.run("append s 1.parquet");
    server.wait_sealed();
    assert_contains(server.fail(2, "append s 2.parquet"), "1 value would not fit the table: fixed is long");
    server.run("append s 2.parquet --lenient");
    assert_eq!(server.column("s", "fixed"), json!([1, null]));
    assert_eq!(server.column("s", "n"), json!([1.0, 2.5]));
    assert_eq!(server.column("s", "price::VARCHAR"), json!(["1.50", "100.25"]));
    assert_eq!(server.column("s", "seen"), json!(["2026-03-01T00:00:00", "2026-03-02T09:30:00"]));
    assert_eq!(server.pins("s"), json!({"fixed": "long"}));
}

#[test]
fn declared_columns_keep_their_order_and_formats_through_a_restore_and_a_failover() {
    let options = format!("--store ./store {SEAL_AT_ONCE}");
    let mut server = TestServer::start(&options);
    load(&server, "first;day;amount;unknown\n;31.03.2026;1.200,50;NA\n1;;;\n");
    server.run("backup data copy --without-tables");
    server.restore("copy");
    server.restart(&format!("{options} --take-over"));
    load(&server, "day;amount\n01.04.2026;1.300\n");
    server.wait_sealed();
    server.kill();
    server.remove("data");
    server.restart(&format!("{options} --take-over"));
    load(&server, "unknown;amount\n9;1.400\n");
    assert_eq!(names(&server, "s"), json!(["first", "day", "amount", "unknown"]));
    assert_eq!(server.column("s", "day"), json!(["2026-03-31", null, "2026-04-01", null]));
    assert_eq!(server.column("s", "amount"), json!([1200.5, null, 1300.0, 1400.0]));
    assert_eq!(server.column("s", "s.unknown"), json!([null, null, null, 9]));
}

#[test]
fn a_dry_run_prints_the_plan_and_changes_nothing() {
    let server = TestServer::start("");
    server.write("d/a.csv", "n,day\n1,31.03.2026\n");
    assert_contains(server.run("append s d --dry-run").stdout, "would append 1 record to s");
    assert_eq!(server.stream_names(), json!([]));

    server.run("append s d");
    server.write("d/b.csv", "N,city\n2.5,Oslo\nmany,Rome\n");
    let before = server.types("s");
    let plan = server.run("append s d --lenient --dry-run -o json").json();
    assert_eq!(pluck(&plan["files"], "action"), json!(["skip", "append"]));
    assert_eq!([&plan["records"], &plan["misfits"]], [2, 1]);
    let column = |path: &str| {
        plan["columns"].as_array().unwrap().iter().find(|column| column["path"] == path).unwrap()
    };
    assert_eq!(column("n")["first_misfit"], "record 2 of d/b.csv");
    assert_eq!(
        [&column("n")["type_before"], &column("n")["type"], &column("city")["type"]],
        ["long", "double", "text"]
    );
    assert_eq!((server.types("s"), server.records("s").len()), (before, 1));
}

#[test]
fn strict_sends_nothing_if_a_value_would_not_fit() {
    let server = TestServer::start("");
    load(&server, "n,w\n1,a\n");
    server.write("d/a.csv", "n,w,added\n2,b,c\n");
    server.write("d/b.jsonl", "{\"n\":3}\n{\"n\":\"many\"}\n");
    assert_contains(server.fail(2, "append s d"), "n is long (1 value, the first in record 2 of d/b.jsonl)");
    server.pipe("n,w\n2,b\nmany,c\n", "append s --strict --format csv").exit(2);
    assert_eq!((server.records("s").len(), names(&server, "s")), (1, json!(["n", "w"])));
    server.pipe("n,w\n2,b\n", "append s --strict --format csv").exit(0);
    server.run("append s d --lenient");
    assert_eq!(server.column("s", "n"), json!([1, 2, 2, 3, null]));
}

#[test]
fn an_export_in_any_format_leaves_no_copy_of_a_dropped_value() {
    let server = TestServer::start("");
    server.append("old", "{\"id\":1,\"card\":4111}\n{\"id\":2,\"card\":\"5500-0000\"}\n");
    let foreign = r#"{"_record":"r1","_raw":"a line"}"#;
    server.pipe(foreign, "append foreign").exit(0);
    assert_eq!(server.records("foreign"), [foreign.as_bytes()]);
    for format in ["csv", "json", "jsonl", "parquet"] {
        let file = format!("a.{format}");
        let stream = format!("from_{format}");
        server.write(
            &file,
            server.run(&format!("query -o {format} 'SELECT * FROM old ORDER BY id'")).raw_stdout,
        );
        server.run(&format!("append {stream} {file} --lenient"));
        assert_eq!(server.types(&stream), json!({"id": "long", "card": "long"}), "{format}");
        assert_eq!(server.column(&stream, "_rest"), json!([null, r#"{"card":"5500-0000"}"#]), "{format}");
        server.run(&format!("stream drop-column {stream} card --yes"));
        assert!(!server.rows(&format!("SELECT * FROM {stream}")).to_string().contains("5500-"), "{format}");
    }
}

#[test]
fn a_renamed_stream_reads_the_same_files_alike_and_only_once() {
    let server = TestServer::start("");
    server.write("d/1.csv", "day;amount\n31.03.2026;1.200,50\n");
    server.run("append old d --resume");
    write_parquet(&server, "old.parquet", "SELECT * FROM old");
    server.run("append s old.parquet --like old");
    server.write("d/2.csv", "day;amount\n01.04.2026;1.300\n");
    server.run("append s d --resume");
    assert_eq!(server.column("s", "day"), json!(["2026-03-31", "2026-04-01"]));
    assert_eq!(server.column("s", "amount"), json!([1200.5, 1300.0]));
}
