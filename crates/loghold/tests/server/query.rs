//! `POST /v1/query` and `loghold query`: output formats, parameters and pruning. The SQL itself is tested in `sql/`.

use serde_json::{Value, json};

use crate::harness::{TestServer, assert_contains, json_lines, pluck, text};

#[test]
fn each_text_format_has_the_same_rows() {
    let server = TestServer::start("");
    let first = json!({"id": i64::MAX, "text": "a \"b\",\n=c; é🚚", "user": {"tags": ["a", null]}, "at": "2026-03-01T09:30:00Z"});
    server.append("t", json!([first, {"id": 2, "text": ""}, {"id": 3}]).to_string());
    let sql = r#"SELECT id, text, "user", "at" FROM t"#;
    let expected = json!([
        first,
        {"id": 2, "text": "", "user": null, "at": null},
        {"id": 3, "text": null, "user": null, "at": null},
    ]);
    assert_eq!(server.rows(sql), expected);
    assert_eq!(server.query(sql).header("Accept", "application/json").expect(200).json(), expected);
    assert_eq!(server.pipe(sql, "query -o json").exit(0).json(), expected);
    assert_eq!(json_lines(&server.run(&format!("query -o jsonl '{sql}'")).stdout), expected);

    let csv = r#"id,text,user,at
9223372036854775807,"a ""b"",
=c; é🚚","{""tags"":[""a"",null]}",2026-03-01T09:30:00Z
2,"",,
3,,,
"#;
    assert_eq!(server.run(&format!("query -o csv '{sql}'")).stdout, csv);
    let preferences = "text/html, application/json;q=0.5, text/csv";
    assert_eq!(server.query(sql).header("Accept", preferences).expect(200).text(), csv);
    assert_eq!(server.run("query -o raw 'SELECT id, text FROM t WHERE id < 9'").stdout, "2\t\n3\t\n");
    let table = server.run("query 'SELECT id, text FROM t WHERE id = 3'").stdout;
    assert_eq!(table.split_whitespace().collect::<Vec<_>>(), ["id", "text", "3", "NULL"]);
    assert_eq!(server.query(sql).header("Accept", "text/html").expect(406).json()["code"], "not_acceptable");
    server.fail(2, "streams -o csv");
}

#[test]
fn empty_results_repeated_names_and_special_values_are_valid_output() {
    let server = TestServer::start("");
    server.append("t", r#"{"id":2}{"id":3}"#);
    let empty = |format| server.query("SELECT id FROM t WHERE id < 0").header("Accept", format).expect(200);
    assert_eq!(empty("*/*").text(), "");
    assert_eq!(empty("text/csv").text(), "id\n");
    assert_eq!(empty("application/json").json(), json!([]));
    let joined = server.rows("SELECT a.id, b.id, 1/0 AS far FROM t a, t b WHERE a.id = 2 AND b.id = 3");
    assert_eq!(joined, json!([{"id": 2, "id_1": 3, "far": "Infinity"}]));
    assert_eq!(server.rows("SELECT max(ID) AS Id FROM t ORDER BY iD"), json!([{"Id": 3}]));
    server.post("lines", b"caf\xc3\xa9 \xff").header("Content-Type", "application/octet-stream").expect(201);
    assert_eq!(server.rows("SELECT _raw FROM lines"), json!([{"_raw": "café \\xFF"}]));
}

#[test]
fn csv_quotes_each_type_and_escapes_formulas_only_for_spreadsheets() {
    let server = TestServer::start("");
    let sql = r#"SELECT -1 AS "=n", -1.5::DECIMAL(4, 2) AS d, -1/0 AS f, true AS b, DATE '2026-03-01' AS day, 'null' AS s,
                 ' =1' AS formula, '-"a";' AS quoted, chr(9) AS tab, ['a'] AS list, NULL AS nothing"#;
    let body = |format| server.query(sql).header("Accept", format).expect(200).text();
    let names = "d,f,b,day,s,formula,quoted,tab,list,nothing";
    let plain = "-1,-1.50,-Infinity,true,2026-03-01,null";
    let csv = format!("=n,{names}\n{plain}, =1,\"-\"\"a\"\";\",\"\t\",\"[\"\"a\"\"]\",\n");
    assert_eq!(body("text/csv"), csv);
    let sheet = format!("\u{feff}'=n,{names}\n{plain},' =1,\"'-\"\"a\"\";\",\"'\t\",\"[\"\"a\"\"]\",\n");
    assert_eq!(body("text/x-loghold-sheet"), sheet);
    let cells =
        r#"["-1","-1.50","-Infinity","true","2026-03-01","null"," =1","-\"a\";","\t","[\"a\"]",null]"#;
    assert_eq!(body("application/x-loghold-cells").lines().nth(1), Some(cells));
}

#[test]
fn parameters_are_values_and_never_sql() {
    let server = TestServer::start("");
    let quoted = "x' OR '1'='1";
    server.append("t", json!([{"n": 1, "text": quoted}, {"n": 2, "text": "x"}]).to_string());
    let query = |sql: &str, parameters: Value| {
        server.query(&json!({"sql": sql, "parameters": parameters}).to_string())
    };
    for (sql, parameters, n) in [
        ("SELECT n FROM t WHERE text = ?", json!([quoted]), 1),
        ("SELECT n FROM t WHERE text = $text", json!({"text": "x"}), 2),
        ("SELECT n FROM t WHERE n = ANY($1) LIMIT $2", json!([[2, 5], 1]), 2),
    ] {
        assert_eq!(query(sql, parameters).expect(200).rows(), json!([{"n": n}]));
    }
    assert_contains(query("SELECT $1, $2", json!([1])).expect(400).detail(), "$2 has no value");
    assert_contains(query("SELECT $1", json!([1, 2])).expect(400).detail(), "no parameter $2");
    let mistyped = server.query(r#"{"sql": "SELECT 1", "paramters": []}"#).expect(400);
    assert_contains(mistyped.detail(), "unknown field `paramters`");
}

#[test]
fn the_command_prints_an_error_with_its_position_and_hint() {
    let server = TestServer::start("");
    server.append("orders", r#"{"total":1}"#);
    let error = server.fail(2, "query 'SELECT totl FROM orders'");
    assert_eq!(error, "error: there is no column totl (line 1, column 8)\nhint: did you mean total?\n");
}

#[test]
fn the_tables_of_a_plan_have_sealed_and_unsealed_rows() {
    let mut server = TestServer::stopped();
    server.write_plan();
    let records: Vec<_> = (1..=100).map(|n| json!({"n": n}).to_string()).collect();
    server.pipe(records[..90].join("\n"), "log --log log append").exit(0);
    server.run("seal --plan plan.toml --log log");
    server.pipe(records[90..].join("\n"), "log --log log append").exit(0);
    server.restart("--plan plan.toml --log log");
    assert!(server.rows("SHOW TABLES").as_array().unwrap().contains(&json!({"name": "d.t"})));
    let totals = server.rows("SELECT count(*) AS count, sum(t.n) AS total FROM d.t WHERE transid > 30");
    assert_eq!(totals, json!([{"count": 70, "total": 4585}]));
}

#[test]
fn an_id_lookup_and_the_newest_rows_read_little_of_a_table() {
    let server = TestServer::start("--seal-after 1s");
    // A longer id has n-grams, so the text index might rule a file out before its Bloom filter does.
    let ids: Vec<_> =
        (0..40_000_u32).map(|n| blake3::hash(&n.to_le_bytes()).to_hex()[..7].to_owned()).collect();
    for half in ids.chunks(20_000) {
        server.seal("t", half.iter().map(|id| json!({"trace_id": id})).collect::<Value>().to_string());
    }
    let scan = |sql: &str| {
        let plan = server.rows(&format!("EXPLAIN ANALYZE {sql}"));
        text(&plan[0]["plan"]).lines().find(|line| line.contains("DataSourceExec")).unwrap().to_owned()
    };
    let lookup = format!("SELECT _record FROM t WHERE trace_id = '{}'", ids[7]);
    assert_eq!(server.rows(&lookup), json!([{"_record": 8}]));
    assert_contains(scan(&lookup), "rows_skipped_by_bloom_filters=20.00 K");
    let cached = format!("SELECT count(*) FROM t WHERE trace_id IN ('{}', '{}')", ids[7], ids[8]);
    assert_contains(scan(&cached), "rows_skipped_by_bloom_filters=20.00 K");
    let newest = "SELECT trace_id FROM t ORDER BY _record DESC LIMIT 3";
    assert_eq!(pluck(&server.rows(newest), "trace_id"), json!([ids[39_999], ids[39_998], ids[39_997]]));
    assert_contains(scan(newest), "output_rows=3,");
    assert_contains(scan(newest), "files_opened=1,");
}
