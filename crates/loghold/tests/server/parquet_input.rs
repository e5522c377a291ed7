//! `loghold append` with Parquet files, and `POST /columns`, which declares their types.

use serde_json::{Value, json};

use crate::harness::{Process, TestServer, assert_contains, pluck, text};
use crate::views::create;

/// Records with every kind of value that a cell alone does not show.
const RECORDS: &str = r#"{"n":1,"@timestamp":"2026-03-01T09:30:00.123456789Z","user-agent":7,"labels":{"app":"a"},"ratio":0.5}
{"n":2,"@timestamp":"2026-03-01T10:30:00+01:00","user-agent":"curl","labels":{},"ratio":9007199254740993,"none":null}
{"n":"three","day":"2026-03-01","zip":"01234","price":19.9,"km/h":5,"items":[{"qty":1},{"qty":"many"},null],"e":1}
{"n":"4","day":"soon","zip":69001,"customer":{"city":"Oslo","zip":1,"geo":null},"items":[],"E":true}
{"n":5,"customer":"unknown","items":[{"qty":2,"tags":["x",3]}],"E":"no","price":"0.10"}
{"n":6,"customer":{"zip":"SW1A"}}
{"n":7,"ratio":NaN}
a line of text
[1,2]
404
"#;

const ROWS: &str = "SELECT * EXCLUDE (_record, _appended_at)";

fn export(server: &TestServer, file: &str, sql: &str) {
    let output = server.run(&format!("query -o parquet {}", shlex::try_quote(sql).unwrap()));
    std::fs::create_dir_all(server.path(file).parent().unwrap()).unwrap();
    server.write(file, output.raw_stdout);
}

/// Returns all rows, with `_rest` and `_exact` parsed, because the order of their keys is not kept.
fn rows(server: &TestServer, table: &str) -> Value {
    let mut rows = server.rows(&format!("{ROWS} FROM {table} ORDER BY _record"));
    for row in rows.as_array_mut().unwrap() {
        for column in ["_rest", "_exact"] {
            row[column] = serde_json::from_str(row[column].as_str().unwrap_or("null")).unwrap();
        }
    }
    rows
}

fn with_export() -> TestServer {
    let server = TestServer::start("");
    server.run("stream pin old price decimal(18,2)");
    server.run("stream pin old unused json");
    server.pipe(RECORDS, "append old --format lines").exit(0);
    export(&server, "old.parquet", "SELECT * FROM old ORDER BY _record");
    server
}

#[test]
fn an_export_copies_a_stream_with_its_keys_types_and_misfits() {
    let server = with_export();
    let notes = server.run("append new old.parquet --like old --lenient").stderr;
    assert_contains(notes, "not copied: _appended_at, _record");
    assert_eq!(server.types("new"), server.types("old"));
    assert_eq!(rows(&server, "new"), rows(&server, "old"));

    // The producers of the old stream fill the same columns of the new one.
    for stream in ["old", "new"] {
        server.append(stream, r#"{"@timestamp":"2026-03-02T00:00:00Z","user-agent":8,"unused":{"b":"c"}}"#);
    }
    assert_eq!(server.types("new"), server.types("old"));
}

#[test]
fn an_export_without_its_stream_has_the_same_cells_and_misfits() {
    let server = with_export();
    assert_contains(server.run("append new old.parquet --lenient").stderr, "--like");
    let cells = |table| {
        server.rows(&format!("SELECT * EXCLUDE (_appended_at, _rest, _exact) FROM {table} ORDER BY _record"))
    };
    assert_eq!(cells("new"), cells("old"));
    let copied = rows(&server, "new");
    assert_eq!(copied[0]["_exact"], json!({"timestamp": "789"}));
    assert_eq!(copied[1]["_rest"], json!({"user_agent": "curl"}));
    assert_eq!(copied[4]["_rest"]["E_2"], "no");
    assert_eq!(copied[2]["_rest"], json!({"n": "three", "km/h": 5, "items": {"1": {"qty": "many"}}}));
}

#[test]
fn the_cells_of_a_changed_export_win_over_its_original_spellings() {
    let server = TestServer::start("");
    server.append("old", "{\"n\":1,\"secret\":1}\n{\"n\":\"2\",\"secret\":\"2\"}\n{\"n\":\"x\"}\n");
    export(&server, "a.parquet", "SELECT n * 10 AS n, _record, _rest, _exact FROM old ORDER BY _record");
    assert_contains(
        server.run("append new a.parquet --lenient").stderr,
        "original spellings in _exact are not copied",
    );
    assert_eq!(server.run("tail new").stdout, "{\"n\":10}\n{\"n\":20}\n{\"n\":\"x\"}\n");
    export(&server, "b.parquet", "SELECT coalesce(n, 0) AS n, _record, _rest FROM old ORDER BY _record");
    for (stream, option) in [("b", ""), ("c", "--like old")] {
        let notes = server.run(&format!("append {stream} b.parquet {option}")).stderr;
        assert_contains(notes, "has changed or omitted their column: n (1 value)");
        assert_eq!(server.column(stream, "n"), json!([1, 2, 0]));
    }
}

/// Each `4111` is in a cell, or in `_raw`, `_rest` or `_exact`.
const SECRETS: &str = r#"{"id":1,"card":4111,"pw":"4111","o":{"a":1,"card":4111},"l":[1],"at":"2026-03-01T09:30:00Z"}
{"id":2,"card":"4111","pw":4111,"at":"2026-03-01T09:30:00.4111+01:00"}
{"id":3,"card":"4111 x","o":{"card":"4111 x"},"l":[1,"4111 x"]}
{"id":4,"pw":"4111","cut":"\ud83d"}
{"id":5,"card":4111,"ratio":NaN}
{"id":6,"card":4111,"card":null}
"#;

/// Returns the records of a stream as text.
fn logged(server: &TestServer, stream: &str) -> String {
    String::from_utf8(server.records(stream).join(&b'\n')).unwrap()
}

#[test]
fn exclude_and_replace_leave_no_value_in_system_columns() {
    let server = TestServer::start("");
    server.pipe(SECRETS, "append old --format lines").exit(0);
    create(&server, "masked", "SELECT * EXCLUDE (pw, o, l, at) REPLACE (0 AS card) FROM old");
    for sql in [
        "FROM masked",
        "SELECT * EXCLUDE (card, pw, o, l, at) FROM old",
        "SELECT * REPLACE (0 AS card, 0 AS pw, 0 AS o, 0 AS l, 0 AS at) FROM (FROM old)",
        "SELECT b.* EXCLUDE (card, pw, o, l, at) FROM old a JOIN old b USING (id)",
    ] {
        let rows = server.rows(&format!("SELECT * EXCLUDE (_appended_at) FROM ({sql})")).to_string();
        assert!(rows.contains(r#""id":6"#) && !rows.contains("4111"), "{sql}: {rows}");
    }
    let both = "SELECT count(*) AS n, count(_raw) AS raw FROM (SELECT * REPLACE (0 AS card) FROM old UNION ALL FROM old)";
    assert_eq!(server.rows(both), server.rows("SELECT 2 * count(*) AS n, count(_raw) AS raw FROM old"));
    let rest = "SELECT count(_rest) AS n FROM (SELECT * EXCLUDE (_record, _raw) FROM old)";
    assert_eq!(server.rows(rest), server.rows("SELECT count(_rest) AS n FROM old"));
}

#[test]
fn masked_and_omitted_values_do_not_come_back_through_system_columns() {
    let server = TestServer::start("");
    server.pipe(SECRETS, "append old --format lines").exit(0);
    let masks = [
        "* REPLACE (0 AS card, 'x' AS pw, 'x' AS o, [1] AS l, CAST(old.at AS DATE) AS at, _rest AS _rest, _exact AS _exact, _raw AS _raw)",
        "* EXCLUDE (at) REPLACE (NULL AS card, NULL AS pw, NULL AS o, NULL AS l), _rest, _exact, _raw",
        "* EXCLUDE (at, o, l) REPLACE (substr(CAST(card AS VARCHAR), 1, 1) AS card, length(pw) AS pw), _rest, _exact, _raw",
        "* EXCLUDE (card, pw, o, l, at), _exact, _raw",
        "* EXCLUDE (card, pw, o, l, at), _exact",
        "id, _exact",
        "id, _raw",
    ];
    for (number, mask) in masks.into_iter().enumerate() {
        export(&server, "a", &format!("SELECT {mask} FROM old ORDER BY _record"));
        for (stream, option) in [(format!("a{number}"), ""), (format!("b{number}"), "--like old")] {
            let command = format!("append {stream} a {option}");
            if number == 2 && option.is_empty() {
                assert_contains(
                    server.fail(2, &command),
                    "row 3: its _rest has a value of l, which the query may have omitted; add `--like",
                );
                continue;
            }
            server.run(&command);
            let records = logged(&server, &stream);
            assert!(!records.contains("4111") && !records.contains("\"_"), "{mask} {option}: {records}");
            assert_eq!(server.column(&stream, "id"), json!([1, 2, 3, 4, 5, 6]));
        }
    }

    // The misfits of a column that looks unchanged are copied, and named.
    export(&server, "a", "SELECT id, card, named_struct('a', o.a) AS o, _rest FROM old");
    let notes = server.run("append c a --like old --lenient").stderr;
    assert_contains(&notes, "masks one of these columns: card (1 value)");
    assert_contains(&notes, "omitted their column: l (1 value), o.card (1 value)");
}

#[test]
fn a_line_is_copied_from_raw_only_if_its_text_is_unchanged() {
    let server = TestServer::start("");
    server.pipe(b"card 4111 \xff\n4111\n[1]\n\x01\x02\n", "append old --format lines").exit(0);
    export(&server, "a", "SELECT * FROM old ORDER BY _record");
    server.run("append same a --lenient");
    assert_eq!(server.records("same"), server.records("old"));

    export(
        &server,
        "a",
        "SELECT * REPLACE (replace(_text, '4111', 'x') AS _text, _rest AS _rest, _exact AS _exact, _raw AS _raw) FROM old ORDER BY _record",
    );
    assert_contains(server.run("append masked a --lenient").stderr, "not from its original record");
    assert_eq!(
        logged(&server, "masked"),
        "{\"_text\":\"card x \u{fffd}\"}\n{\"_text\":\"x\"}\n[1]\n\x01\x02"
    );

    export(&server, "a", "SELECT * EXCLUDE (_text), _rest, _exact, _raw FROM old ORDER BY _record");
    let error = server.fail(2, "append kept a --like old");
    let quoted: Vec<&str> = error.split('`').skip(1).step_by(2).collect();
    export(&server, "a", &format!("{} FROM old ORDER BY _record", quoted.concat()));
    server.run("append kept a --like old --lenient");
    assert_eq!(server.column("kept", "rest"), json!([null, "4111", "[1]", null]));
}

#[test]
fn a_parsed_line_does_not_come_back_beside_its_masked_fields() {
    let server = TestServer::start("");
    server.run("stream pin old _text fields(logfmt)");
    server.pipe("id=a card=4111\n", "append old --format lines").exit(0);
    export(&server, "a", "SELECT * EXCLUDE (card), _rest, _exact, _raw FROM old");
    server.run("append new a --like old");
    assert_eq!(logged(&server, "new"), r#"{"id":"a"}"#);
}

#[test]
fn a_key_with_the_name_of_a_system_column_is_data() {
    let server = TestServer::start("");
    server.append("old", r#"{"_raw":"a","_exact":"b","_record":7,"n":1}"#);
    server.append("old", r#"{"n":"4111"}"#);
    export(&server, "a", "SELECT * EXCLUDE (n), _rest, _exact, _raw FROM old ORDER BY _record");
    server.run("append new a --like old");
    assert_eq!(logged(&server, "new"), "{\"_raw\":\"a\",\"_exact\":\"b\",\"_record\":7}\n{}");
}

#[test]
fn the_headers_of_an_export_become_ordinary_columns() {
    let server = TestServer::start("");
    server.post("old", r#"{"n":1}"#).header("X-GitHub-Event", "star").expect(201);
    export(&server, "old.parquet", "SELECT * FROM old");
    assert_contains(server.run("append new old.parquet --like old").stderr, "become ordinary columns");
    assert_eq!(server.column("new", "_headers_2"), server.column("old", "_headers"));
    assert_eq!(server.column("new", "n"), json!([1]));
}

#[test]
fn new_columns_get_the_common_types_of_the_files_and_existing_ones_stay() {
    let server = TestServer::start("--seal-after 1ms");
    server.seal("s", r#"{"id":"a"}"#);
    export(
        &server,
        "a",
        r#"SELECT 1 AS id, 1700000000 AS created, '2026-03-01' AS code, 1 AS "km/h", 1 AS n"#,
    );
    export(&server, "b", "SELECT 2 AS id, CAST('0.10' AS DECIMAL(4,2)) AS n, CAST(NULL AS DATE) AS day");
    let notes = server.run("append s a b --lenient").stderr;
    assert_contains(&notes, "id (text instead of long)");
    assert_contains(&notes, "the files have different types");
    let expected =
        json!({"id": "text", "created": "long", "code": "text", "km/h": "long", "n": "decimal(21,2)"});
    assert_eq!(server.types("s"), expected);
    assert_eq!(server.column("s", "id"), json!(["a", "1", "2"]));
    assert_eq!(server.column("s", "CAST(n AS VARCHAR)"), json!([null, "1.00", "0.10"]));
    assert_eq!(server.column("s", "year(day)"), json!([null, null, null]));
}

#[test]
fn partition_directories_become_columns_even_of_identical_files() {
    let server = TestServer::start("");
    for directory in
        ["year=2025/month=12/city=S%C3%A3o%2FPaulo", "year=2026/month=01/city=__HIVE_DEFAULT_PARTITION__"]
    {
        export(&server, &format!("lake/{directory}/part.parquet"), "SELECT 1 AS n");
    }
    server.run("append s lake/year=2025");
    server.run("append s lake --resume");
    server.run("append s lake --resume");
    assert_eq!(server.column("s", "year"), json!([2025, 2026]));
    assert_eq!(server.column("s", "city"), json!(["São/Paulo", null]));

    assert_contains(server.run("append t lake").stderr, "directories become columns: city, month, year");
    assert_eq!(server.column("t", "month"), json!(["12", "01"]));
}

#[test]
fn a_known_file_that_has_moved_to_another_partition_is_refused() {
    let server = TestServer::start("");
    export(&server, "lake/day=1/part.parquet", "SELECT 1 AS n");
    server.run("append s lake");
    server.remove("lake/day=1");
    for moved in ["lake/day=2/part.parquet", "part.parquet"] {
        export(&server, moved, "SELECT 1 AS n");
        let error = server.fail(4, &format!("append s {moved} --resume"));
        assert_contains(error, &format!("{moved}: its content was appended before with other key=value"));
    }
    server.run("append s lake/day=2 --again");
    server.run("append s lake --resume");
    assert_eq!(server.column("s", "day"), json!([1, 2]));

    // A directory adds nothing to a file that has the column itself.
    export(&server, "own/day=4/part.parquet", "SELECT 3 AS day");
    server.run("append s own");
    assert_eq!(server.column("s", "day"), json!([1, 2, 3]));
}

#[test]
fn the_directories_of_table_formats_are_rejected() {
    let server = TestServer::start("");
    for (format, marker) in [
        ("Delta", "_delta_log/00000000000000000000.json"),
        ("Iceberg", "metadata/00001-6f1c.metadata.json"),
        ("Hudi", ".hoodie/hoodie.properties"),
    ] {
        server.write(&format!("{format}/t/{marker}"), "{}");
        export(&server, &format!("{format}/t/data/a.parquet"), "SELECT 1 AS n");
        let problem = format!("{format}/t is a table in the {format} format");
        for below in ["", "/t", "/t/data"] {
            assert_contains(server.fail(2, &format!("append s {format}{below}")), &problem);
        }
        assert_contains(server.run(&format!("append s {format}/t/data/a.parquet --again")).stderr, &problem);
    }
    server.write("plain/metadata/book.metadata.json", r#"{"n":2}"#);
    server.run("append s plain");
    assert_eq!(server.column("s", "n"), json!([1, 1, 1, 2]));
}

#[test]
fn a_damaged_file_appends_nothing() {
    let server = TestServer::start("");
    export(&server, "good", "SELECT n, 'row ' || n AS label FROM range(3000) t(n)");
    let good = std::fs::read(server.path("good")).unwrap();
    server.write("truncated", &good[..good.len() - 1]);
    assert_contains(server.fail(2, "append s good truncated"), "truncated: the Parquet file has no footer");
    server.write(
        "overwritten",
        [&good[..200], &vec![0; good.len() / 2], &good[200 + good.len() / 2..]].concat(),
    );
    assert_contains(server.fail(2, "append s good overwritten"), "overwritten: the Parquet file is corrupt");
    for content in ["", "PAR1", "<html>Not Found</html>"] {
        server.write("bad.parquet", content);
        assert_contains(server.fail(2, "append s good bad.parquet"), "bad.parquet has a Parquet file name");
    }
    assert_eq!(server.stream_names(), json!([]));
    server.run("append s bad.parquet --format lines");
}

#[test]
fn parquet_is_read_only_from_files() {
    let server = TestServer::start("");
    export(&server, "a", "SELECT 1 AS n");
    let bytes = std::fs::read(server.path("a")).unwrap();
    assert_contains(server.post("s", &bytes).expect(415).detail(), "`loghold append NAME FILE`");
    assert_contains(server.pipe(&bytes, "append s").exit(2).stderr, "`loghold append NAME FILE`");
    assert_contains(server.fail(2, "append s a --each rows"), "--each");
    server.redirect("a", "append s").exit(0);
    assert_eq!(server.column("s", "n"), json!([1]));

    server.write("text", "PAR1 is followed by PAR1");
    server.run("append t text");
    assert_eq!(server.column("t", "_text"), json!(["PAR1 is followed by PAR1"]));
    assert_contains(server.fail(2, "append t text --like s"), "--like needs a Parquet file");
}

#[test]
fn a_token_that_may_only_append_declares_new_columns_and_changes_no_others() {
    const WRITER: &str = "token-of-the-writer";
    let mut server = TestServer::start("");
    export(&server, "a", "SELECT 1700000000 AS created");
    server.append("s", r#"{"id":1,"tags":["a"]}"#);
    server.write("tokens", format!("{WRITER} append=s,new\n"));
    server.restart("--http-token tokens");
    Process::spawn(server.program("append new a").env("LOGHOLD_HTTP_TOKEN", WRITER)).exit(0);
    let declare = |stream: &str, columns: Value| {
        let request = server.request("POST", &format!("/v1/streams/{stream}/columns"));
        request.token(WRITER).body(json!({ "columns": columns }).to_string())
    };
    let wanted = ["id", "tags.a", "day", "day.a"].map(|path| json!({"path": path, "type": "date"}));
    let declared = declare("s", json!(wanted)).expect(200).json();
    assert_eq!(pluck(&declared["columns"], "type"), json!(["long", null, "date", null]));
    assert_eq!(declared["columns"][1]["obstacle"], "the column tags is list");
    let declared = declare("s", json!([{"path": "log", "type": "fields(json)"}])).expect(200).json();
    assert_contains(text(&declared["columns"][0]["obstacle"]), "only `loghold stream pin`");
    declare("other", json!(wanted)).expect(403);
    declare("s", json!([{"path": "a", "type": "struct"}])).expect(400);

    let many: Vec<Value> = (0..1000).map(|n| json!({"path": format!("c{n}"), "type": "long"})).collect();
    let declared = declare("new", json!(many)).expect(200).json();
    assert_eq!(declared["columns"][998]["type"], "long");
    assert_contains(text(&declared["columns"][999]["obstacle"]), "at most 1000 columns");

    server.restart("");
    assert_eq!(server.column("new", "created"), json!([1_700_000_000]));
    assert_eq!(server.types("s"), json!({"id": "long", "tags": "list", "tags[]": "text"}));
    assert_eq!(server.column("s", "year(day)"), json!([null]));
}

#[test]
fn an_export_of_intervals_is_refused_with_a_hint_that_works() {
    let server = TestServer::start("");
    for value in ["INTERVAL 1 DAY", "[INTERVAL 1 DAY]"] {
        let error = server.fail(2, &format!("query -o parquet 'SELECT 1 AS n, {value} AS pause'"));
        assert_contains(error, "the intervals of the column pause");
        export(&server, "empty.parquet", &format!("SELECT {value} AS pause WHERE false"));
    }
    export(&server, "a.parquet", "SELECT epoch(x) AS s, x::VARCHAR AS t FROM (SELECT INTERVAL 1 DAY AS x)");
    server.run("append a a.parquet");
    assert_eq!(
        server.rows("SELECT s::BIGINT AS s, t::INTERVAL = INTERVAL 1 DAY AS t FROM a"),
        json!([{"s": 86400, "t": true}])
    );
}
