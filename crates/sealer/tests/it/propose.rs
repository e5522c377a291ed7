//! Tests that a proposed plan can seal its log, and rejects none of the records that it was made from.

use std::collections::BTreeMap;

use host::sim::Random;
use rtrans::{Log, Record, TypeNo};
use sealer::{Plan, Proposal};
use serde_json::{Value, json};

use crate::world::World;

/// Returns the plan for these records, and the number of rows in each table.
fn sealed(records: &[(u32, Vec<u8>)]) -> (String, BTreeMap<String, u64>) {
    let world = World::new(1);
    let log = world.log();
    for (type_no, bytes) in records {
        log.append(TypeNo(*type_no), bytes).unwrap();
    }
    let text = proposed(&log);
    let plan = Plan::parse(&text).unwrap_or_else(|error| panic!("{error}:\n{text}"));
    let mut sealer = world.sealer(&plan, &log).questioning_first_chunk().to_end();
    let chunks = sealer.seal_all().unwrap_or_else(|error| panic!("{error}:\n{text}"));
    if let Some(misfits) = sealer.rejected() {
        panic!("{misfits:?}:\n{text}");
    }
    let mut rows = BTreeMap::new();
    for (name, file) in chunks.iter().flat_map(|chunk| &chunk.files) {
        *rows.entry(name.trim_end_matches(".parquet").to_owned()).or_default() += file.rows;
    }
    (text, rows)
}

fn proposed(log: &Log) -> String {
    let records: Vec<Record> = log.scan(..).collect::<Result<_, _>>().unwrap();
    Proposal::of(&records).to_toml("file:///nowhere")
}

fn records(documents: impl IntoIterator<Item = Value>) -> Vec<(u32, Vec<u8>)> {
    documents.into_iter().map(|document| (0, document.to_string().into_bytes())).collect()
}

fn lines(text: &str) -> Vec<(u32, Vec<u8>)> {
    text.lines().map(|line| (0, line.as_bytes().to_vec())).collect()
}

/// Returns the columns in a plan, each with its name, type and source.
fn columns(text: &str) -> Vec<&str> {
    text.lines().filter_map(|line| line.strip_prefix("  { name = ")?.split(" }").next()).collect()
}

#[test]
fn events_with_nulls_and_objects_become_one_table() {
    let (text, rows) = sealed(&lines(
        r#"{"at":"2026-12-01T08:00:00Z","user":{"id":1,"country":"DE"},"amount":12.5,"paid":true}
{"at":"2026-12-01T08:00:01Z","user":{"id":2,"country":null},"amount":null,"paid":0}
{"at":"2026-12-01T08:00:02Z","user":{"id":3},"amount":"3.20","tags":["a",null]}"#,
    ));
    assert_eq!(rows, [("records".to_owned(), 3)].into());
    assert_eq!(
        columns(&text),
        [
            r#""at", type = "timestamp_us""#,
            r#""user_id", type = "i64", from = "user.id""#,
            r#""user_country", type = "utf8", from = "user.country""#,
            r#""amount", type = "f64""#,
            r#""paid", type = "bool""#,
            r#""tags", type = "list(utf8)""#,
        ]
    );
    assert!(text.contains("numbering = \"one-per-block\""), "{text}");
}

/// Returns records as a program for a blockchain writes them: a block, its transactions, and the logs of
/// each.
fn chain(blocks: u64) -> Vec<Value> {
    let mut records = Vec::new();
    for number in 100..100 + blocks {
        records.push(json!({"kind": "block", "number": number, "hash": format!("0x{number:064x}"), "time": 1_700_000_000 + number}));
        for index in 0..3 {
            let value = (u128::from(number) * 10u128.pow(18)).to_string();
            records.push(json!({"kind": "transaction", "block_number": number, "index": index, "value": value, "to": "0x00ff"}));
            records.push(json!({"kind": "log", "block_number": number, "address": "0x00ff", "topics": ["0x0a", "0xb1"], "data": "0x"}));
        }
    }
    records
}

#[test]
fn kinds_of_records_get_a_table_each_and_the_blocks_that_they_name() {
    let (text, rows) = sealed(&records(chain(20)));
    let expected = [("blocks", 20), ("logs", 60), ("transactions", 60)];
    assert_eq!(rows, expected.map(|(name, rows)| (name.to_owned(), rows)).into());
    assert!(text.contains(r#"numbering = { field = ["block_number", "number"] }"#), "{text}");
    assert!(text.contains(r#"where = { kind = "log" }"#), "{text}");
    assert_eq!(
        columns(&text),
        [
            r#""hash", type = "binary""#,
            r#""time", type = "timestamp_s""#,
            r#""index", type = "i64""#,
            r#""to", type = "binary""#,
            r#""value", type = "decimal(38, 0)""#,
            r#""address", type = "binary""#,
            r#""data", type = "binary""#,
            r#""topics", type = "list(binary)""#,
        ]
    );
}

#[test]
fn records_that_say_nothing_but_their_block_are_rows_all_the_same() {
    let (text, rows) = sealed(&lines("{\"number\":7}\n{\"number\":7}\n{\"number\":8}"));
    assert!(rows == [("records".to_owned(), 3)].into() && columns(&text).is_empty(), "{text}");
}

#[test]
fn only_numbers_that_plainly_rise_name_blocks() {
    for (documents, numbering) in [
        (r#"{"slot":5}|{"slot":5}|{"slot":6}"#, "{ field = \"slot\" }"),
        (r#"{"block_height":5,"slot":90}|{"block_height":70,"slot":91}"#, "{ field = \"block_height\" }"),
        (r#"{"header":{"number":"0x0f"}}|{"header":{"number":"0x10"}}"#, "{ field = \"header.number\" }"),
        (r#"{"height":170}|{"height":180}"#, "\"one-per-block\""),
        (r#"{"number":5}|{"number":5}"#, "\"one-per-block\""),
        (r#"{"block_number":5}|{"a":1}"#, "\"one-per-block\""),
        (r#"{"block_number":-5}|{"block_number":1.5}"#, "\"one-per-block\""),
    ] {
        let (text, _) = sealed(&lines(&documents.replace('|', "\n")));
        assert!(text.contains(&format!("\nnumbering = {numbering} ")), "{documents}: {text}");
    }
}

#[test]
fn a_few_other_lines_take_no_columns_from_json() {
    let mut some = lines(&"{\"a\":1}\n".repeat(9));
    some.push((0, b"Killed".to_vec()));
    let world = World::new(1);
    let log = world.log();
    for (type_no, bytes) in &some {
        log.append(TypeNo(*type_no), bytes).unwrap();
    }
    let text = proposed(&log);
    assert_eq!(columns(&text), [r#""a", type = "i64""#]);
    assert!(text.contains("(1 of these) go to _rejected.parquet"), "{text}");
    let mut sealer = world.sealer(&Plan::parse(&text).unwrap(), &log).to_end();
    assert_eq!(sealer.seal_all().unwrap()[0].files["records.parquet"].rows, 9);
}

#[test]
fn blocks_that_fall_number_nothing() {
    let mut documents = chain(3);
    documents.push(documents[0].clone());
    let (text, rows) = sealed(&records(documents));
    assert!(text.contains("numbering = \"one-per-block\""), "{text}");
    assert!(columns(&text).contains(&r#""block_number_2", type = "i64", from = "block_number""#), "{text}");
    assert_eq!(rows["blocks"], 4);
}

#[test]
fn records_with_type_numbers_get_tables_by_these() {
    let mut records: Vec<(u32, Vec<u8>)> = Vec::new();
    for number in 0..10u8 {
        records.push((1, format!(r#"{{"kind":"user","email":"{number}"}}"#).into_bytes()));
        records.push((2, format!(r#"{{"kind":"order","total":{number},"user":{number}}}"#).into_bytes()));
        records.push((9, vec![number, 0xff]));
    }
    let (text, rows) = sealed(&records);
    assert_eq!(rows, ["orders", "type-9", "users"].map(|name| (name.to_owned(), 10)).into());
    assert!(text.contains("type = 9\nfile = \"type-9.parquet\""), "{text}");
    records.retain(|(type_no, _)| *type_no != 1);
    assert_eq!(sealed(&records).1, ["orders", "type-9"].map(|name| (name.to_owned(), 10)).into());
    // If records of different types look alike, they get one table.
    let alike = |type_no: u32| (type_no, br#"{"a":1,"b":2}"#.to_vec());
    assert_eq!(sealed(&[alike(1), alike(2)]).1, [("records".to_owned(), 2)].into());
}

#[test]
fn what_is_no_json_is_kept_as_it_is_with_a_word_on_csv() {
    let (text, rows) = sealed(&lines("id,name\n1,Anna\n2,\"Smith, J.\""));
    assert_eq!(rows, [("records".to_owned(), 3)].into());
    assert!(text.contains("columns = \"raw\"") && text.contains("# duckdb -c"), "{text}");
    for other in ["1\n2\n3", "hello\nworld, and all", "[1]\n[2]"] {
        let (text, rows) = sealed(&lines(other));
        assert!(rows["records"] > 1 && !text.contains("duckdb"), "{text}");
    }
}

#[test]
fn times_without_a_zone_are_in_one_that_the_plan_names() {
    let (text, _) = sealed(&records([
        json!({"t": "0x64b03553"}),
        json!({"t": 1_699_999_999.123_456}),
        json!({"t": "1534614057.321"}),
        json!({"t": "2024-05-01 10:00:00"}),
        json!({"t": "2024-05-01"}),
        json!({"t": 1_764_590_400}),
    ]));
    assert_eq!(columns(&text), [r#""t", type = "timestamp_s""#]);
    assert!(text.contains("\nzone = \"UTC\" "), "{text}");
    let (text, _) = sealed(&records([json!({"day": "2024-05-01", "id": "20240501"})]));
    assert_eq!(columns(&text), [r#""day", type = "date""#, r#""id", type = "utf8""#]);
    assert!(!text.contains("zone = "), "{text}");
}

#[test]
fn a_column_whose_times_would_all_lie_in_1970_is_a_text() {
    let (text, _) = sealed(&records([json!({"deleted_at": "1970-01-01T00:00:00Z"})]));
    assert_eq!(columns(&text), [r#""deleted_at", type = "utf8""#]);
}

/// Returns a random value. Some are common in real data, and some are very odd.
fn value(dice: &mut Random, depth: u64) -> Value {
    let texts = [
        "",
        " ",
        "a",
        "true",
        "0",
        "12",
        "-1.50",
        "007",
        "0x",
        "0x0",
        "0xab",
        "0xabc",
        "1e400",
        "2024-05-01",
        "2024-05-01 10:00:00",
        "2024-05-01T10:00:00.123456789+02:00",
        "20240501",
        "1970-01-01",
        "\"",
        "\u{0}\n\\",
        "é",
        "99999999999999999999999999999999999999999",
    ];
    let numbers = [
        "0",
        "1",
        "-5",
        "12.5",
        "1e3",
        "1764590400",
        "1764590400000",
        "18446744073709551616",
        "1e300",
        "-0.0",
    ];
    match dice.below(if depth == 0 { 5 } else { 8 }) {
        0 => Value::Null,
        1 => Value::from(dice.once_in(2)),
        2 => numbers[usize::try_from(dice.below(10)).unwrap()].parse().unwrap(),
        3 | 4 => Value::from(texts[usize::try_from(dice.below(22)).unwrap()]),
        5 => (0..dice.below(3)).map(|_| value(dice, depth - 1)).collect(),
        _ => document(dice, depth - 1),
    }
}

fn document(dice: &mut Random, depth: u64) -> Value {
    let keys = [
        "a",
        "A",
        "a.b",
        "b",
        "kind",
        "type",
        "time",
        "value",
        "number",
        "block_number",
        "chunk",
        "Transid",
        "",
        ".",
        "a..b",
        "\"",
        "\n",
        "é",
        "x y",
        "1",
        "0xab",
        "user_id",
        "user.id",
    ];
    let mut entries = serde_json::Map::new();
    for _ in 0..=dice.below(5) {
        let key = keys[usize::try_from(dice.below(23)).unwrap()];
        entries.insert(key.to_owned(), value(dice, depth));
    }
    entries.into()
}

/// `LOGHOLD_SEED` sets a single seed.
#[test]
fn whatever_is_in_the_records_none_is_rejected() {
    let one = std::env::var("LOGHOLD_SEED").ok().and_then(|seed| seed.parse::<u64>().ok());
    for seed in one.map_or(0..150, |seed| seed..seed + 1) {
        println!("LOGHOLD_SEED={seed}");
        let mut dice = Random::new(seed);
        // Some logs repeat a few documents, as programs do, and others never repeat one.
        let forms: Vec<Value> = (0..=dice.below(6)).map(|_| document(&mut dice, 3)).collect();
        let count = 1 + dice.below(30);
        let documents = (0..count).map(|_| match usize::try_from(dice.below(8)).unwrap() {
            index if index < forms.len() => forms[index].clone(),
            _ => document(&mut dice, 3),
        });
        let mut records = records(documents.collect::<Vec<Value>>());
        let types = 1 + dice.below(3);
        for (type_no, _) in &mut records {
            *type_no = u32::try_from(dice.below(types)).unwrap();
        }
        let (text, rows) = sealed(&records);
        assert_eq!(rows.values().sum::<u64>(), count, "{text}");
        assert_eq!(sealed(&records).0, text, "it changes");
    }
}
