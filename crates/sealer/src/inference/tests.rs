//! Schema inference and its inverse, from records to rows and back.

mod drops;
mod parsing;

use arrow_array::RecordBatch;
use arrow_array::cast::AsArray;
use arrow_select::concat::concat_batches;
use host::sim::{Random, repetitions};
use rtrans::{RecordRef, TransId, TypeNo};

use super::*;
use crate::inference::document::parse;
use crate::values::envelope::{Envelope, Stamp};
use crate::values::json::{Json, Limits};

/// Folds records, and takes the rows out wherever `cuts` says so. Returns them with the last shape's columns.
fn fold(shape: Shape, records: &[String], cuts: &mut dyn FnMut() -> bool) -> (Shape, RecordBatch) {
    let mut rows = RowBuilder::new(shape);
    let mut batches = Vec::new();
    for (id, bytes) in (1..).zip(records) {
        let id = TransId::new(id).unwrap();
        rows.add(RecordRef { id, type_no: TypeNo(0), appended_at: None, bytes: bytes.as_bytes() });
        if cuts() {
            batches.push(rows.take().unwrap());
            rows = RowBuilder::new(Shape::decode(&rows.into_shape().encode()).unwrap());
        }
    }
    batches.push(rows.take().unwrap());
    let shape = rows.into_shape();
    let schema = shape.file_schema();
    let batches: Vec<_> = batches.iter().map(|batch| conform(batch, &schema).unwrap()).collect();
    (shape, concat_batches(&schema, &batches).unwrap())
}

fn table(records: &[&str]) -> (Shape, RecordBatch) {
    fold(Shape::new(&[]), &records.iter().map(|record| (*record).to_owned()).collect::<Vec<_>>(), &mut || {
        false
    })
}

fn rebuilt(shape: &Shape, rows: &RecordBatch) -> Vec<String> {
    let records = Rebuilder::new(shape, rows).unwrap().records().unwrap();
    records.into_iter().map(|record| String::from_utf8(record.bytes).unwrap()).collect()
}

fn types(shape: &Shape) -> String {
    shape
        .columns()
        .iter()
        .map(|column| format!("{}:{}", column.name, column.kind))
        .collect::<Vec<_>>()
        .join(" ")
}

fn texts<'a>(rows: &'a RecordBatch, name: &str) -> Vec<Option<&'a str>> {
    rows.column_by_name(name).unwrap().as_string::<i32>().iter().collect()
}

/// Returns one spelling for all records with the same values. It shares no arithmetic with the rule.
fn canonical(record: &str) -> String {
    fn of(value: &Json<'_>) -> String {
        match value {
            Json::Integer(_) | Json::Decimal(_) => {
                let text = value.to_string().to_lowercase();
                let (mantissa, power) = text.split_once('e').unwrap_or((&text, "0"));
                let (whole, fraction) =
                    mantissa.trim_start_matches('-').split_once('.').unwrap_or((mantissa, ""));
                let all = format!("{}{fraction}", whole.trim_start_matches('-'));
                let zeros = all.len() - all.trim_end_matches('0').len();
                let power =
                    power.parse::<isize>().unwrap() + zeros.cast_signed() - fraction.len().cast_signed();
                match all.trim_matches('0') {
                    "" => "0".to_owned(),
                    digits => format!("{}{digits}e{power}", if text.starts_with('-') { "-" } else { "" }),
                }
            }
            Json::List(items) => format!("[{}]", items.iter().map(of).collect::<Vec<_>>().join(",")),
            Json::Map(entries) => {
                let mut entries: Vec<_> =
                    entries.iter().map(|(key, item)| format!("{key:?}:{}", of(item))).collect();
                entries.sort();
                format!("{{{}}}", entries.join(","))
            }
            other => other.to_string(),
        }
    }
    parse(record.as_bytes(), Limits::NONE)
        .filter(|(_, is_odd)| !is_odd)
        .map_or(record.to_owned(), |(value, _)| of(&value))
}

const KEYS: [&str; 12] = ["a", "A", "b", "id", "at", "time_ms", "a.b", "_rest", "2024", "", "é", "[]"];
const VALUES: &str = r#"null [] {} [null] true 0 -0 1 -7 2.0 1.5 1.50 0.1 1e2 1E-7 1e400 1e-400 5e-324 NaN
    0.1234567890123456789 0.30000000000000004 9007199254740992 9007199254740993 -9223372036854775808
    18446744073709551616 100000000000000000000000000000000000000001 1714564800 1714564800.25 1714564800123
    1714564800123456789 "" "a" "2.5" "007" "1e3" "\"\n" "2024-05-01" "2024-02-30" "2024-05-01T12:00:00Z"
    "2024-05-01T12:00:00" "1969-12-31T23:59:59.5-00:00" "2024-05-01T14:00:00.123456789+02:00"
    "2024-05-01T14:00:00.123456000+0200" "0001-01-01T00:00:00+01:00" "9999-12-31T23:59:59.999999Z"
    "2024-05-01T14:00:00.1234567+02:00" 1714564800.123456789 1714564800.1234567891 "1714564800123" "1714564800.50"
    "01/May/2024:14:00:00+0200" "1/May/2024" "2024/05/01T12:00:00,123" "123" "\u0041" "\/""#;

fn pick<'a>(random: &mut Random, all: &[&'a str]) -> &'a str {
    all[usize::try_from(random.below(all.len() as u64)).unwrap()]
}

fn random_value(random: &mut Random, values: &[&str], depth: u64) -> String {
    let count = random.below(4);
    match random.below(4 + depth) {
        _ if depth == 0 && random.below(20) > 0 => random_object(random, values, 4, 1),
        0 => random_object(random, values, count, depth + 1),
        1 => {
            let items: Vec<_> = (0..count).map(|_| random_value(random, values, depth + 1)).collect();
            format!("[{}]", items.join(","))
        }
        _ => pick(random, values).to_owned(),
    }
}

fn random_object(random: &mut Random, values: &[&str], count: u64, depth: u64) -> String {
    let entry = |_| format!("\"{}\":{}", pick(random, &KEYS), random_value(random, values, depth));
    format!("{{{}}}", (0..count).map(entry).collect::<Vec<_>>().join(","))
}

#[test]
fn random_records_come_back_from_their_rows_whatever_the_cuts_and_the_pins() {
    let all: Vec<&str> = VALUES.split_whitespace().collect();
    let mut widenings: usize = 0;
    let seeds = repetitions(80, 400);
    for seed in 0..seeds {
        let mut random = Random::new(seed);
        // With few values, more of them meet a column that takes them.
        let values: Vec<&str> =
            (0..2 + seed % 12).map(|_| pick(&mut random, &all)).chain(["3", "0.5"]).collect();
        let records: Vec<_> = (0..30).map(|_| random_value(&mut random, &values, 0)).collect();
        let expect_all = |shape: &Shape, rows: &RecordBatch| {
            assert_eq!(rows.num_rows(), records.len(), "seed {seed}");
            for (back, record) in rebuilt(shape, rows).iter().zip(&records) {
                assert_eq!(canonical(back), canonical(record), "seed {seed}: {back} for {record}");
            }
        };
        let (shape, rows) = fold(Shape::new(&[]), &records, &mut || false);
        expect_all(&shape, &rows);
        let cut = fold(Shape::new(&[]), &records, &mut || random.below(4) == 0);
        assert!(cut == (shape.clone(), rows.clone()), "seed {seed}: the cuts matter");
        let columns = shape.columns();
        widenings += columns.iter().filter(|column| column.widened_at.is_some()).count();

        let paths: Vec<&str> = columns.iter().map(|column| column.path.as_str()).chain(["2024"]).collect();
        let kinds = ["text", "json", "bool", "long", "double", "decimal(20,2)", "date", "time", "local_time"];
        let mut pinned = shape.clone();
        pinned.pin(&Pin::new(pick(&mut random, &paths), pick(&mut random, &kinds)).unwrap());
        let (pinned, rows) = fold(pinned, &rebuilt(&shape, &rows), &mut || random.below(8) == 0);
        expect_all(&pinned, &rows);
    }
    assert!(8 * widenings as u64 > seeds, "only {widenings} columns were widened");
}

#[test]
fn the_first_real_value_chooses_the_type() {
    let (shape, _) = table(&[
        r#"{"n":null,"x":[],"s":{}}"#,
        r#"{"n":1,"x":1.0,"s":"1","b":true,"h":9007199254740993,"d":"2024-05-01","l":"2024-05-01 12:00:00"}"#,
        r#"{"t":"2024-05-01T12:00:00Z","createdAt":1714564800000,"time_us":1714564800000000,"uptime":1714564800}"#,
        r#"{"u":{"tags":["a"]},"stock":{"10442":3}}"#,
    ]);
    let expected = "n:long x:double s:text b:bool h:decimal(38,0) d:date l:local_time t:time createdAt:time \
                    time_us:time uptime:long u:struct u.tags:list u.tags[]:text stock:json";
    assert_eq!(types(&shape), expected);
}

#[test]
fn a_fraction_widens_a_long_unless_it_is_an_id_or_has_had_a_large_number() {
    let (shape, rows) = table(&[
        r#"{"p":1,"user_id":1,"h":1,"xs":[1],"w":1}"#,
        r#"{"h":9007199254740993,"w":2.0}"#,
        r#"{"p":0.5,"user_id":0.5,"h":0.5,"xs":[0.5]}"#,
    ]);
    assert_eq!(types(&shape), "p:double user_id:long h:long xs:list xs[]:double w:long");
    assert_eq!(texts(&rows, "_rest"), [None, None, Some(r#"{"user_id":0.5,"h":0.5}"#)]);
    assert_eq!(shape.columns()[0].widened_at, Some(3));
}

#[test]
fn a_misfit_costs_its_cell_and_is_counted_with_the_pin_that_mends_it() {
    let (shape, rows) =
        table(&[r#"{"p":1,"xs":[1]}"#, r#"{"p":"n/a","xs":[2,"x"]}"#, r#"{"p":"2"}"#, "7", "no"]);
    assert_eq!(texts(&rows, "_rest"), [None, Some(r#"{"p":"n/a","xs":{"1":"x"}}"#), None, Some("7"), None]);
    assert_eq!(texts(&rows, "_exact"), [None, None, Some(r#"{"p":"2"}"#), None, None]);
    let price = &shape.columns()[0];
    assert_eq!(
        (price.misfits, price.first_misfit, price.suggested_kind, price.conversions),
        (1, Some(2), Some(Kind::Text), 1)
    );
    assert_eq!((texts(&rows, "_text"), shape.misfits()), (vec![None, None, None, Some("7"), Some("no")], 2));
}

#[test]
fn a_time_that_a_cell_would_cut_or_shift_is_a_misfit_until_the_column_is_promoted() {
    let records = [
        r#"{"d":"2024-01-01","l":"2024-01-01 10:00:00"}"#,
        r#"{"d":"2024-01-02T23:00:00-05:00","l":"2024-01-01 10:00:00+05"}"#,
    ];
    let (mut shape, rows) = table(&records);
    assert_eq!(texts(&rows, "_rest"), [None, Some(records[1])]);
    for promotion in shape.promotions_for_values() {
        assert!(shape.pin(&promotion));
    }
    let (shape, rows) = fold(shape, &records.map(str::to_owned), &mut || false);
    assert_eq!((types(&shape).as_str(), texts(&rows, "_rest")), ("d:time l:time", vec![None, None]));
}

#[test]
fn the_first_key_keeps_a_name() {
    let (shape, _) = table(&[r#"{"e":1,"E":1,"a.b":1,"a b":1,"@type":1,"_rest":1,"_twin_21":1,"%":1}"#]);
    let names: Vec<_> = shape.columns().into_iter().map(|column| column.name).collect();
    assert_eq!(names, ["e", "E_2", "a_b", "a_b_2", "type", "_rest_2", "twin_21", "column"]);
    assert_eq!(shape.with_keys(Pin::new("a_b", "text").unwrap()).path(), r#""a.b""#);
}

#[test]
fn keys_without_end_stop_at_the_limits_and_a_key_at_the_top_still_gets_its_column() {
    let word =
        |number: usize| number.to_string().bytes().map(|digit| char::from(digit + 49)).collect::<String>();
    let mut records: Vec<_> =
        (0..3000).map(|n| format!(r#"{{"m{}":{{"{}":1}}}}"#, word(n % 10), word(n))).collect();
    records.push(r#"{"late":1}"#.to_owned());
    let (shape, _) = fold(Shape::new(&[]), &records, &mut || false);
    assert_eq!((shape.root.leaves(), shape.columns().last().unwrap().name.as_str()), (951, "late"));
    let records: Vec<_> = (0..1100).map(|n| format!(r#"{{"{}":1}}"#, word(n))).collect();
    let (shape, rows) = fold(Shape::new(&[]), &records, &mut || false);
    assert_eq!((shape.root.leaves(), rebuilt(&shape, &rows)), (1000, records));
}

#[test]
fn a_list_of_too_many_objects_stays_json() {
    let long = format!(r#"{{"xs":[{}{{"a":1}}]}}"#, "{},".repeat(1 << 16));
    assert_eq!(types(&table(&[&long]).0), "xs:json");
    let (shape, rows) = table(&[r#"{"xs":[{"a":1}]}"#, &long]);
    assert_eq!((shape.misfits(), &rebuilt(&shape, &rows)[1]), (1, &long));
}

#[test]
fn the_lists_of_a_record_share_a_bound_on_their_cells() {
    // Each item takes a cell in all 64 columns, although it has only one key.
    let list = |items: usize| {
        let item = |place: u8| {
            format!(r#"{{"{}{}":1}}"#, char::from(b'a' + place / 8), char::from(b'a' + place % 8))
        };
        format!("[{}]", (0..64).cycle().take(items).map(item).collect::<Vec<_>>().join(","))
    };
    let is_json = |record: &str| {
        let (shape, rows) = table(&[record]);
        assert_eq!(canonical(&rebuilt(&shape, &rows)[0]), canonical(record));
        ["xs", "ys"].map(|name| types(&shape).split(' ').any(|column| column == format!("{name}:json")))
    };
    let most = (1 << 20) / 64;
    let half = (1 << 19) / 64;
    assert_eq!(is_json(&format!(r#"{{"xs":{}}}"#, list(most))), [false, false]);
    assert_eq!(is_json(&format!(r#"{{"xs":{}}}"#, list(most + 1))), [true, false]);
    assert_eq!(is_json(&format!(r#"{{"xs":{},"ys":{}}}"#, list(half), list(half))), [false, false]);
    assert_eq!(is_json(&format!(r#"{{"xs":{},"ys":{}}}"#, list(half), list(half + 1))), [false, true]);
}

#[test]
fn the_items_of_lists_fill_a_batch_long_before_their_bytes_do() {
    let digits = vec!["1"; 500].join(",");
    let record = format!(r#"{{"flat":[{digits}],"deep":[[{digits}]]}}"#);
    let record = RecordRef {
        id: TransId::new(1).unwrap(),
        type_no: TypeNo(0),
        appended_at: None,
        bytes: record.as_bytes(),
    };
    for may_use_fast_path in [true, false] {
        let mut rows = RowBuilder::new(Shape::new(&[]));
        for _ in 0..2 {
            while !rows.is_full() {
                rows.add_with_path(record, may_use_fast_path);
            }
            assert_eq!(rows.take().unwrap().num_rows(), (1_usize << 17).div_ceil(1_001));
        }
    }
}

#[test]
fn a_path_reads_as_it_is_written() {
    for path in ["a", "a.b[][].c", r#""a.b".c"#, r#""""#, "a b"] {
        assert_eq!(Pin::new(path, "TEXT").unwrap().path(), path);
    }
    for (path, kind) in
        [("", "text"), ("a..b", "text"), ("a[0]", "text"), ("a", "list"), ("a", "decimal(39,0)")]
    {
        assert!(Pin::new(path, kind).is_err(), "{path} {kind}");
    }
}

#[test]
fn an_envelope_has_columns_of_its_own_and_comes_back_whole() {
    let headers = vec![(&b"h"[..], Some(&b"\"1"[..])), (b"\xff", None), (b"h", Some(b"\0"))];
    let envelopes = [
        Envelope {
            value: Some(br#"{"a":1}"#),
            key: Some(b"k"),
            headers,
            sent_at_ms: Some(5),
            ..Envelope::default()
        },
        Envelope { key: Some(b"\0\x07"), ..Envelope::default() },
        Envelope { value: Some(b""), key: Some(b""), ..Envelope::default() },
        Envelope { value: Some(b"\0\0\0\0\x01avro"), ..Envelope::default() },
    ];
    let mut records = vec![(TypeNo(0), br#"{"a":0}"#.to_vec()), (TypeNo(7), b"{}".to_vec())];
    for envelope in &envelopes {
        let mut bytes = Vec::new();
        envelope.write(&mut bytes);
        records.insert(records.len() - 1, (Envelope::TYPE, bytes));
    }
    let mut builder = RowBuilder::new(Shape::new(&[]));
    for (id, (type_no, bytes)) in (1..).zip(&records) {
        builder.add(RecordRef { id: TransId::new(id).unwrap(), type_no: *type_no, appended_at: None, bytes });
    }
    let rows = builder.take().unwrap();
    let shape = builder.into_shape();
    assert_eq!(texts(&rows, "_key"), [None, Some("k"), Some("\\x0007"), Some(""), None, None]);
    assert_eq!(texts(&rows, "_headers")[1], Some(r#"{"h":"\"1","\\xff":null,"h":"\\x00"}"#));
    assert_eq!((types(&shape).as_str(), shape.misfits()), ("a:long", 2));
    assert!(shape.notes()[1].starts_with("1 value had Schema Registry framing"), "{:?}", shape.notes());
    let again = Rebuilder::new(&shape, &rows).unwrap().records().unwrap();
    assert_eq!(again.into_iter().map(|record| (record.type_no, record.bytes)).collect::<Vec<_>>(), records);
}

/// Returns a record of the kind that `model` chooses, with other values, and now and then other keys.
fn similar_value(model: &mut Random, random: &mut Random, values: &[&str], depth: u64) -> String {
    let kind = model.below(if depth < 3 { 6 } else { 1 });
    let count = 1 + model.below(3);
    let usual = pick(model, values);
    let blank = if random.below(8) == 0 { " " } else { "" };
    let value = if depth == 0 || kind == 5 {
        let first = usize::try_from(model.below(9)).unwrap();
        let entries = KEYS.iter().skip(first).take(usize::try_from(count).unwrap()).map(|key| {
            let key = if random.below(40) == 0 { pick(random, &KEYS) } else { key };
            format!("{blank}\"{key}\"{blank}:{}", similar_value(model, random, values, depth + 1))
        });
        format!("{{{}}}", entries.collect::<Vec<_>>().join(","))
    } else if kind == 4 {
        let seed = model.below(u64::MAX);
        let items =
            (0..random.below(4)).map(|_| similar_value(&mut Random::new(seed), random, values, depth + 1));
        format!("[{}]", items.collect::<Vec<_>>().join(","))
    } else {
        usual.to_owned()
    };
    let other = pick(random, values);
    format!(
        "{blank}{}{blank}",
        [other, "null"].get(usize::try_from(random.below(25)).unwrap()).unwrap_or(&&*value)
    )
}

#[test]
fn the_fast_path_builds_the_same_row_as_the_general_path() {
    let more =
        "-0.0 123456789012345 1234567890123456 0.000001234 -12.50 01 1. - nul tru 1e \"\\ud800\" \"é\" false";
    let all: Vec<&str> = VALUES.split_whitespace().chain(more.split(' ')).collect();
    let mut usual: usize = 0;
    let seeds = repetitions(300, 1500);
    for seed in 0..seeds {
        let mut random = Random::new(seed);
        let values: Vec<&str> = (0..2 + seed % 5).map(|_| pick(&mut random, &all)).collect();
        let kinds = ["text", "json", "bool", "long", "double", "decimal(20,2)", "date", "time", "local_time"];
        let pin = Pin::new(pick(&mut random, &["a", "b", "id", "at"]), pick(&mut random, &kinds)).unwrap();
        let mut both = [(); 2].map(|()| RowBuilder::new(Shape::new(std::slice::from_ref(&pin))));
        for id in 1..=40 {
            let record = similar_value(&mut Random::new(seed), &mut random, &values, 0);
            let id = TransId::new(id).unwrap();
            let record = RecordRef { id, type_no: TypeNo(0), appended_at: None, bytes: record.as_bytes() };
            usual += usize::from(both[0].add_with_path(record, true));
            both[1].add_with_path(record, false);
            if id.get().is_multiple_of(20) {
                assert_eq!(both[0].take().unwrap(), both[1].take().unwrap(), "seed {seed}");
            }
        }
        let [one, other] = both.map(RowBuilder::into_shape);
        assert_eq!(one, other, "seed {seed}");
    }
    assert!(3 * usual as u64 > 20 * seeds, "only {usual} records were usual");
}

fn pinned(pins: &[(&str, &str)], records: &[&str]) -> (Shape, RecordBatch) {
    let pins: Vec<_> = pins.iter().map(|(path, kind)| Pin::new(path, kind).unwrap()).collect();
    fold(
        Shape::new(&pins),
        &records.iter().map(|record| (*record).to_owned()).collect::<Vec<_>>(),
        &mut || false,
    )
}

#[test]
fn a_bad_character_costs_one_character_and_a_line_is_text() {
    let records: [&[u8]; 7] = [
        b"{\"m\":\"caf\xe9\",\"n\":1}",
        br#"{"m":"cut \ud83d"}"#,
        b"2026-03-01",
        b"\x1b[31mcaf\xe9",
        br#"{"m":"#,
        b"\x08\x01\x12\x02",
        b"[1]",
    ];
    let mut builder = RowBuilder::new(Shape::new(&[]));
    for (id, bytes) in (1..).zip(records) {
        builder.add(RecordRef {
            id: TransId::new(id).unwrap(),
            type_no: TypeNo(0),
            appended_at: None,
            bytes,
        });
    }
    let rows = builder.take().unwrap();
    let shape = builder.into_shape();
    assert_eq!(texts(&rows, "m")[..3], [Some("caf\u{fffd}"), Some("cut \u{fffd}"), None]);
    assert_eq!(
        texts(&rows, "_text"),
        [None, None, Some("2026-03-01"), Some("\x1b[31mcaf\u{fffd}"), Some(r#"{"m":"#), None, None]
    );
    assert_eq!((shape.repaired.times, shape.unread.times, shape.misfits()), (3, 2, 3));
    let again = Rebuilder::new(&shape, &rows).unwrap().records().unwrap();
    assert_eq!(again.iter().map(|record| &record.bytes[..]).collect::<Vec<_>>(), records);
}

#[test]
fn nanoseconds_leave_only_their_digits_in_the_row() {
    let records = [
        r#"{"t":"2026-03-01T09:30:00.12345678Z","ts":1772357400000000001}"#,
        r#"{"t":"2026-03-01T09:30:00.123456789Z","ts":1772357400000000000}"#,
        r#"{"t":"2026-03-01T09:30:00.12345600Z","ts":1772357400000000120}"#,
    ];
    let (shape, rows) = table(&records);
    assert_eq!(
        texts(&rows, "_exact"),
        [Some(r#"{"t":"78","ts":"001"}"#), Some(r#"{"t":"789"}"#), Some(r#"{"ts":"120"}"#)]
    );
    assert_eq!(rebuilt(&shape, &rows), records);
}

#[test]
fn a_pinned_time_takes_other_forms_and_keeps_no_copy_of_its_usual_one() {
    let records = [
        r#"{"a":"01/Mar/2026:09:30:00 +0100","b":"1772357400000001"}"#,
        r#"{"a":"12/Mar/2026:09:30:00 +0100","b":"3 March 2026"}"#,
        r#"{"a":"01/03/2026"}"#,
    ];
    let (shape, rows) = pinned(&[("a", "time"), ("b", "time")], &records);
    assert_eq!(texts(&rows, "_exact"), [None, Some(r#"{"b":"3 March 2026"}"#), None]);
    assert_eq!(
        (texts(&rows, "_rest"), rebuilt(&shape, &rows)),
        (vec![None, None, Some(records[2])], records.map(str::to_owned).to_vec())
    );
}

#[test]
fn the_advised_pin_takes_every_misfit() {
    for (values, wanted) in [
        (&["1500000000", "12"][..], Kind::Long),
        (&["1500000000", "12", "0.5"], Kind::Double),
        (&["\"2026-03-01\"", "\"2 March 2026 09:30 +0100\""], Kind::Time),
        (&["1500000000", "12", "\"slow\""], Kind::Text),
    ] {
        let records: Vec<_> = values.iter().map(|value| format!(r#"{{"response_time":{value}}}"#)).collect();
        let (mut shape, _) = fold(Shape::new(&[]), &records, &mut || false);
        assert_eq!(shape.columns()[0].suggested_kind, Some(wanted), "{values:?}");
        shape.pin(&Pin::new("response_time", &wanted.to_string()).unwrap());
        shape.reset_counts();
        assert_eq!(fold(shape, &records, &mut || false).0.misfits(), 0, "{values:?}");
    }
}

#[test]
fn labels_are_json_whichever_key_comes_first_unless_one_of_them_is_pinned() {
    let records = [
        r#"{"m":{"labels":{"app":"a"},"matchLabels":{"app":"a"}},"labels":[{"name":"bug"}]}"#,
        r#"{"m":{"labels":{"k8s.io/name":"a"}}}"#,
    ];
    let (shape, _) = table(&records);
    assert_eq!(
        (types(&shape).as_str(), shape.misfits()),
        ("m:struct m.labels:json m.matchLabels:json labels:list labels[]:struct labels[].name:text", 0)
    );
    assert!(types(&pinned(&[("m.labels.app", "text")], &records).0).contains("m.labels.app:text"));
}

#[test]
fn a_note_names_the_cause_of_each_refused_key_and_its_pin() {
    let mut records: Vec<_> = (0..515).map(|n| format!(r#"{{"r":{{"k{n}":1}}}}"#)).collect();
    records.push(r#"{"r":{"a/b":1},"7":1}"#.to_owned());
    let (shape, _) = fold(Shape::new(&[]), &records, &mut || false);
    let data = "because the key looks like an id, a day or a path; the first is in record 516";
    let hint = "to give one of these keys a column: loghold stream pin s r.KEY text; \
         to have all its keys in one column: loghold stream pin s r json";
    let wanted = [
        format!(
            "1 value at the top level went into _rest, {data}; to give one of these keys a column: loghold stream pin s KEY text"
        ),
        format!("1 value of r went into _rest, {data}; {hint}"),
        format!(
            "3 values of r went into _rest, because the object has over 512 keys; the first is in record 513; {hint}"
        ),
    ];
    assert_eq!(shape.notes_on("s"), wanted);
}

#[test]
fn a_key_that_rule_1_has_refused_gets_no_column_later() {
    let records: Vec<_> = (0..130).map(|n| format!(r#"{{"r":{{"k{n}":1}}}}"#)).collect();
    let first = String::from_utf8(Shape::new(&[]).encode()).unwrap().replace(r#""rule":6"#, r#""rule":1"#);
    let (mut shape, _) = fold(Shape::decode(first.as_bytes()).unwrap(), &records, &mut || false);
    shape.upgrade_rule_at(1);
    let (shape, _) = fold(shape, &records, &mut || false);
    assert_eq!((shape.root.leaves(), shape.misfits()), (128, 4));
}

#[test]
fn a_column_of_json_takes_the_fast_path_only_for_what_it_would_show_unchanged() {
    let mut rows = RowBuilder::new(Shape::new(&[Pin::new("j", "json").unwrap()]));
    let mut is_fast = |value: &str| {
        let record = format!(r#"{{"j":{value}}}"#);
        let record = RecordRef {
            id: TransId::new(1).unwrap(),
            type_no: TypeNo(0),
            appended_at: None,
            bytes: record.as_bytes(),
        };
        // After a failure, some records are not tried.
        (0..200).fold(false, |any, _| rows.add_with_path(record, true) | any)
    };
    for value in [r#"{"a":{"a":[1.50,"\n",null]},"b":{}}"#, "[]", "[-0]"] {
        assert!(is_fast(value), "{value}");
    }
    for value in [r#"{"a":1,"a":2}"#, r#"{"a": 1}"#, r#"["\u0041"]"#, "[NaN]", "[01]", "[1,]", "[1}"] {
        assert!(!is_fast(value), "{value}");
    }
}

#[test]
fn a_stamp_and_the_frame_of_a_registry_get_columns_and_a_key_keeps_the_name_that_it_had_first() {
    let values: [&[u8]; 4] = [
        br#"{"_offset":7}"#,
        b"\0\0\0\x01\x02{\"a\":1,\"_schema_id\":2}",
        b"\0\0\0\0\x03{\"a\":NaN}",
        b"\0\0\0\0\x04{avro}",
    ];
    let stamps = [None, Some((2, 40)), Some((0, 1)), Some((2, 41))]
        .map(|own| own.map(|(partition, count)| Stamp { partition, count }));
    let mut builder = RowBuilder::new(Shape::new(&[]));
    let mut records = Vec::new();
    for ((id, value), stamp) in (1..).zip(values).zip(stamps) {
        let envelope = Envelope { value: Some(value), stamp, ..Envelope::default() };
        let mut bytes = Vec::new();
        envelope.write(&mut bytes);
        builder.add(RecordRef {
            id: TransId::new(id).unwrap(),
            type_no: envelope.type_no(),
            appended_at: None,
            bytes: &bytes,
        });
        records.push((envelope.type_no(), bytes));
    }
    let rows = builder.take().unwrap();
    let shape = builder.into_shape();
    let longs = |name| {
        rows.column_by_name(name)
            .unwrap()
            .as_primitive::<arrow_array::types::Int64Type>()
            .iter()
            .collect::<Vec<_>>()
    };
    assert_eq!(
        [longs("_partition"), longs("kafka$offset")],
        [[None, Some(2), Some(0), Some(2)], [None, Some(40), Some(1), Some(41)]]
    );
    assert_eq!(longs("_schema_id"), [None, Some(258), Some(3), Some(4)]);
    assert_eq!(
        (types(&shape).as_str(), shape.next_offsets(), shape.misfits()),
        ("_offset:long a:long _schema_id_2:long", &[0, 42][..], 1)
    );
    let again = Rebuilder::new(&shape, &rows).unwrap().records().unwrap();
    assert_eq!(again.into_iter().map(|record| (record.type_no, record.bytes)).collect::<Vec<_>>(), records);
}
