//! Searches that skip rows by the n-gram filters of files.

use std::fs;

use serde_json::{Value, json};

use crate::harness::{SEAL_AT_ONCE, TestServer, assert_contains, pluck, wait_until};

/// More than the rows of a file that gets no filter.
const FILE_ROWS: u64 = 8300;

/// Returns the same 32 hexadecimal digits for the same number.
fn id(number: u64) -> String {
    blake3::hash(&number.to_le_bytes()).to_hex()[..32].to_owned()
}

/// Seals one file of `s`, which ends with `special`. Its random numbers make the file large enough for a full-size
/// filter.
fn seal_file(server: &TestServer, special: &[Value]) {
    let ordinary =
        |n: u64| json!({"message": "all is well", "noise": u64::from_str_radix(&id(n)[..15], 16).unwrap()});
    let records: Value = (0..FILE_ROWS).map(ordinary).chain(special.iter().cloned()).collect();
    server.seal("s", records.to_string());
}

/// Returns the records that match, and how many rows the filters have ruled out.
#[track_caller]
fn search(server: &TestServer, condition: &str) -> (Value, u64) {
    let before = server.query_rows("skipped_by_ngrams");
    let found = server.rows(&format!("SELECT _record FROM s WHERE {condition}"));
    (pluck(&found, "_record"), server.query_rows("skipped_by_ngrams") - before)
}

#[test]
fn a_search_finds_what_a_scan_finds_and_skips_the_other_files() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    let nested = json!({"user": {"email": "nobody"}, "tags": ["x"], "items": [{"sku": "x", "weight": 1}], "attributes": "{}"});
    seal_file(&server, &[nested]);
    seal_file(
        &server,
        &[
            json!({"message": "273 \u{212a}elvin reached in İstanbul, ÜBERGRÖSSE, ОШИБКА соединения, 连接数据库超时了"}),
            json!({"message": r"C:\\share\50%_done by 10.20.30.40", "user": {"email": "ada@example.com"}}),
            json!({"tags": ["first\nsecondary", "\u{1f}separator"], "items": [{"sku": "KEYBOARD-77", "weight": 123_456_789}]}),
            json!({"attributes": r#"{"http.route":"/caf\u00e9/\u0041rchive","in":{"quote":"say \"goodbye\""}}"#}),
        ],
    );
    server.restart_on_chunks("--postgres 0");
    let indexed = [
        "message ILIKE '%kelvin reach%'",
        "message ILIKE '%übergrösse%'",
        "message ILIKE '%ошибка СОЕД%'",
        "message LIKE '%数据库超时%'",
        "lower(message) LIKE '%stanbul%'",
        "lower(message) LIKE '%kelvin rea%'",
        r"message LIKE '%share\50!%!_done%' ESCAPE '!'",
        r"message LIKE '%\\share\50%'",
        "message LIKE '%10.20.30.40'",
        "message LIKE '%K_lvin%reached%' OR message LIKE '%reached in%'",
        "contains(message, 'reached in')",
        "starts_with(user.email, 'ada@exam')",
        "user.email = 'ada@example.com'",
        "user.email IN ('ada@example.com', 'bob@example.com', 'eve@example.com', 'joe@example.com')",
        "list_contains(tags, 'first' || chr(10) || 'secondary')",
        r"to_json(tags) LIKE '%nsecondary%'",
        r"to_json(tags) ILIKE '%001Fseparator%'",
        "to_json(items) ILIKE '%\"sku\":\"keyboard-77%'",
        "attributes->>'http.route' ILIKE '%/CAFÉ/archive%'",
        "coalesce(attributes->>'in.quote', attributes->>'/in/quote') = 'say \"goodbye\"'",
        "concat_ws(chr(10), message, user.email) ILIKE '%30.40' || chr(10) || 'ada@example%'",
        "noise IS NULL AND (message ILIKE '%nowhere at all%' OR user.email ILIKE '%@example.com%')",
    ];
    let others = [
        "message NOT LIKE '%all is well%'",
        "message LIKE '%nowhere at all%' OR user.email IS NOT NULL",
        "(message LIKE '%all is well%') IS NOT TRUE",
        "replace(message, 'reached', 'exceeded') LIKE '%exceeded%'",
        "coalesce(message, 'no message') LIKE '%no message%'",
        "concat_ws('', message, user.email) LIKE '%30.40ada@example%'",
        "upper(message) LIKE '%İSTANBUL%'",
        "to_json(items) LIKE '%weight%'",
        "to_json(items) LIKE '%123456789%'",
        "user.email NOT IN ('ada@example.com', 'bob@example.com', 'eve@example.com', 'joe@example.com')",
    ];
    let all: Vec<_> = indexed.iter().chain(&others).collect();
    let scans = all.iter().enumerate().map(|(index, condition)| {
        format!("list(_record ORDER BY _record) FILTER (WHERE {condition}) AS \"{index}\"")
    });
    let scanned = server.rows(&format!("SELECT {} FROM s", scans.collect::<Vec<_>>().join(", ")));
    for (index, condition) in all.into_iter().enumerate() {
        let before = server.query_rows("skipped_by_bounds");
        let (found, skipped) = search(&server, condition);
        assert_eq!(found, scanned[0][index.to_string()], "{condition}");
        let skipped = skipped + server.query_rows("skipped_by_bounds") - before;
        assert!(index >= indexed.len() || skipped > FILE_ROWS, "{condition}");
    }
    let on_port = server.postgres("").rows("SELECT count(*) FROM s WHERE message ILIKE '%KELVIN reach%'");
    assert_eq!(on_port, [["1"]]);
    let plan =
        server.rows("EXPLAIN ANALYZE SELECT _record FROM s WHERE message LIKE '%reached in%'").to_string();
    assert_contains(plan, "rows_skipped_by_ngrams=8.30 K");
}

#[test]
fn a_search_reads_only_its_part_of_a_row_group() {
    let mut server = TestServer::start(SEAL_AT_ONCE);
    let line = |row: u64| (0..6).map(|part| id(6 * row + part)).collect::<String>();
    let records: Value = (0..40_000).map(|row| json!({"message": line(row), "n": row})).collect();
    server.seal("s", records.to_string());
    server.restart_on_chunks("");
    for row in [0, 13_000, 26_000, 39_999] {
        let (found, skipped) =
            search(&server, &format!("message LIKE '%{}%' AND n = {row} + 0 * n", &line(row)[5..150]));
        assert_eq!(found, json!([row + 1]));
        assert!(skipped > 20_000, "{skipped}");
    }
}

#[test]
fn the_filter_follows_its_rows_through_an_erasure_a_pin_a_restore_and_a_failover() {
    let options = format!("--store ./store {SEAL_AT_ONCE}");
    let mut server = TestServer::start(&options);
    seal_file(
        &server,
        &[json!({"message": "classified", "code": 1_234_567_890}), json!({"message": "published"})],
    );
    let finds = |server: &TestServer, condition: &str, record: Option<u64>| {
        let skipped = if record.is_some() { 0 } else { FILE_ROWS };
        let (found, rows) = search(server, condition);
        found == json!(Vec::from_iter(record)) && rows >= skipped
    };
    assert!(finds(&server, "message LIKE '%classified%'", Some(FILE_ROWS + 1)));
    server.run("stream pin s code text");
    wait_until("the pin applies", || server.types("s")["code"] == "text");
    assert!(finds(&server, "code LIKE '%234567890%'", Some(FILE_ROWS + 1)));
    server.erase("s", FILE_ROWS + 1);
    wait_until("the filter has lost the erased text", || finds(&server, "message LIKE '%classified%'", None));

    server.run("backup data copy --without-tables");
    server.restore("copy");
    server.restart(&format!("{options} --take-over"));
    server.kill();
    server.remove("data");
    server.restart(&format!("{options} --take-over"));
    assert!(finds(&server, "message LIKE '%classified%'", None));
    assert!(finds(&server, "message LIKE '%published%'", Some(FILE_ROWS + 2)));
}

#[test]
fn a_search_for_a_word_uses_the_filter_unless_a_number_could_match() {
    let server = TestServer::start(SEAL_AT_ONCE);
    seal_file(&server, &[json!({"message": r#"{"to":"Ann\u0040example.com"}"#, "noise": 1_234_567_890})]);
    let last = json!([FILE_ROWS + 1]);
    assert_eq!(search(&server, "has_word('ann@example.com', message, noise, _raw)"), (last.clone(), 0));
    assert_eq!(
        search(&server, "has_word('nobody@nowhere.org', message, noise, _raw)"),
        (json!([]), FILE_ROWS + 1)
    );
    assert_eq!(search(&server, "has_word('1234567890', message, noise)"), (last, 0));
}

#[test]
fn a_stored_filter_is_read_and_a_damaged_one_means_a_scan() {
    let mut server = TestServer::from_fixture("ngrams-1");
    server.restart("--take-over");
    assert_eq!(search(&server, "message ILIKE '%ÜBERGRÖSSE 10.20.30.40 9f86d081884c%'"), (json!([9000]), 0));
    assert_eq!(search(&server, "message ILIKE '%segmentation fault%'"), (json!([]), 9000));

    server.kill();
    let file =
        server.files("data/store/default/s").into_iter().find(|file| file.ends_with(".parquet")).unwrap();
    let mut bytes = fs::read(server.path(&file)).unwrap();
    let footer = String::from_utf8_lossy(&bytes);
    let layout = &footer[footer.rfind(r#"{"version":1,"#).unwrap()..];
    let layout: Value = serde_json::from_str(&layout[..=layout.find('}').unwrap()]).unwrap();
    let [offset, length] =
        ["offset", "bytes"].map(|key| usize::try_from(layout[key].as_u64().unwrap()).unwrap());
    bytes[offset..offset + length].fill(0);
    server.write(&file, bytes);
    server.restart("");
    assert_eq!(search(&server, "message ILIKE '%übergrösse%'"), (json!([9000]), 0));
    let plan = server.rows("EXPLAIN ANALYZE SELECT * FROM s WHERE message LIKE '%segmentation fault%'");
    assert_contains(plan.to_string(), "ngram_filters_damaged=1");
}

#[test]
fn one_command_gives_an_old_table_its_filters() {
    let mut server = TestServer::from_fixture("before-ngrams");
    server.write("full.toml", "keep-free = '900TiB'");
    server.restart("--take-over --config full.toml");
    let all = "SELECT * FROM s";
    let before = server.rows(all);
    server.spawn("stream index s").exit(6);
    server.restart("");
    assert_eq!(search(&server, "message ILIKE '%segmentation fault%'"), (json!([]), 0));
    assert_eq!(server.run("stream index s -o json").json(), json!({"chunks": 1, "rows": 9000}));
    assert_eq!(search(&server, "message ILIKE '%segmentation fault%'"), (json!([]), 9000));
    assert_eq!(search(&server, "message ILIKE '%übergrösse%'"), (json!([9000]), 0));
    assert_eq!(server.rows(all), before);
    assert_eq!(server.run("stream index s -o json").json(), json!({"chunks": 0, "rows": 0}));
    server.assert_healthy();
}
