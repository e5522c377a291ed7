//! Pins that parse strings, and dropped columns.

use arrow_array::types::{Date32Type, TimestampMicrosecondType};

use super::*;
use crate::inference::document::{quoted, text_of};
use crate::inference::record_limits::VALUES_MAX;

const ACCESS: &str = r#"10.0.0.1 - - [01/Mar/2026:10:30:00 +0100] "GET /a HTTP/1.1" 200 5 "-" "curl""#;

/// 2026-03-01T09:30:00Z
const MOMENT: i64 = 1_772_357_400_000_000;

type Table = (Shape, RecordBatch);

/// Applies a pin as the sealer does: the rows are rewritten only if the shape says so.
pub(super) fn repin(table: Table, path: &str, kind: &str) -> Table {
    let (mut shape, rows) = table;
    let pin = Pin::parse(path, kind).unwrap();
    let records = rebuilt(&shape, &rows);
    if shape.has_pin(&pin) || !shape.pin_after(&pin, records.len() as u64) {
        let rows = conform(&rows, &shape.file_schema()).unwrap();
        return (shape, rows);
    }
    shape.reset_counts();
    fold(shape, &records, &mut || false)
}

fn first_micros(rows: &RecordBatch, name: &str) -> i64 {
    rows.column_by_name(name).unwrap().as_primitive::<TimestampMicrosecondType>().value(0)
}

pub(super) fn obstacle(table: &Table, path: &str, kind: &str) -> String {
    let (shape, _) = table;
    shape.obstacle_to(&shape.with_keys(Pin::parse(path, kind).unwrap())).unwrap_or_default()
}

#[test]
fn the_fields_of_a_line_are_typed_columns_and_a_mismatch_stays_text() {
    let (shape, rows) = repin(table(&[ACCESS, "no request", r#"{"status":404}"#]), "_text", "fields(nginx)");
    let expected = "_text:text status:long ip:text remote_user:text time:time method:text path:text protocol:text \
                    bytes:long referer:text user_agent:text";
    assert_eq!((types(&shape).as_str(), first_micros(&rows, "time")), (expected, MOMENT));
    assert_eq!(texts(&rows, "_text"), [None, Some("no request"), None]);
    assert_eq!([texts(&rows, "referer"), texts(&rows, "_rest"), texts(&rows, "_exact")], [[None; 3]; 3]);
    let note = "1 value did not match the pin of _text as fields(access_log), and went into _text; the first is in record 2";
    assert_eq!(shape.notes(), [note]);

    let (shape, _) = repin((shape, rows), "_text", "auto");
    assert_eq!(types(&shape), "status:long _text:text");
}

#[test]
fn text_that_only_resembles_a_number_stays_text() {
    let line = r#"a=007 b=1234567890123456789 c="5" user_id=7 version=1.10 n=1 n=7 x=0.120 ok=true at=2026-03-01T09:30:00Z"#;
    let (shape, rows) = pinned(&[("_text", "fields(logfmt)")], &[line, "n=008 a=1.50"]);
    assert_eq!(
        types(&shape),
        "a:text b:text c:text user_id:text version:text n:long x:double ok:bool at:time"
    );
    assert_eq!(texts(&rows, "a"), [Some("007"), Some("1.50")]);
    assert_eq!(texts(&rows, "_rest"), [None, Some(r#"{"n":"008"}"#)]);
}

#[test]
fn the_fields_of_a_string_are_a_struct_and_can_be_parsed_further() {
    let records = [
        r#"{"log":"{\"level\": \"info\", \"msg\":\"took=5\"}\n"}"#,
        r#"{"log":"panic"}"#,
        r#"{"log":{"level":"warn"}}"#,
        r#"{"log":"{\"msg\":\"took=long\"}"}"#,
        r#"{"log":7}"#,
    ];
    let (shape, rows) = repin(repin(table(&records), "log", "fields(json)"), "log.msg", "fields(logfmt)");
    let expected =
        "log:struct log._text:text log.level:text log.msg:struct log.msg._text:text log.msg.took:long";
    assert_eq!(types(&shape), expected);
    let log = RecordBatch::from(rows.column_by_name("log").unwrap().as_struct().slice(0, 4));
    assert_eq!(texts(&log, "level"), [Some("info"), None, Some("warn"), None]);
    assert_eq!(texts(&log, "_text"), [None, Some("panic"), None, None]);
    assert_eq!(texts(&rows, "_rest")[3..], [Some(r#"{"log":{"msg":{"took":"long"}}}"#), Some(records[4])]);
    assert_eq!(rebuilt(&shape, &rows), records);
}

#[test]
fn a_date_with_a_format_needs_no_copy_unless_it_is_spelled_otherwise() {
    let records = [
        r#"{"d":"03/01/2026","t":"01.03.2026 10:30 +0100","n":2026030109}"#,
        r#"{"d":"3/1/2026","t":"01.03.2026 09:30 +0000"}"#,
        r#"{"d":"2026-03-01","n":2026030199}"#,
        r#"{"d":"13/01/2026"}"#,
    ];
    let pins = [("d", "date(%m/%d/%Y)"), ("t", "timestamp(%d.%m.%Y %H:%M %z)"), ("n", "timestamp(%Y%m%d%H)")];
    let (shape, rows) = pinned(&pins, &records);
    assert_eq!((types(&shape).as_str(), first_micros(&rows, "t")), ("d:date t:time n:local_time", MOMENT));
    let days: Vec<_> = rows.column_by_name("d").unwrap().as_primitive::<Date32Type>().iter().collect();
    assert_eq!(days, [Some(20_513), Some(20_513), Some(20_513), None]);
    let exact = [Some(r#"{"n":2026030109}"#), Some(records[1]), Some(r#"{"d":"2026-03-01"}"#), None];
    assert_eq!(texts(&rows, "_exact"), exact);
    assert_eq!(texts(&rows, "_rest"), [None, None, Some(r#"{"n":2026030199}"#), Some(records[3])]);
    assert_eq!(rebuilt(&shape, &rows), records);
}

const STRINGS: [&str; 16] = [
    ACCESS,
    "<34>Oct 11 22:14:15 host su[7]: a=1 b=x",
    "<165>1 2003-10-11T22:14:15.003Z host app - ID47 [id a=\"3\"] é",
    "a=1 b=\"x y\" a=2.50 time=2026-03-01T09:30:00.123456789+01:00\n",
    "a=007 log=03/01/2026 _text=x _rest=y 2026=z",
    r#"{"a": 1.0, "b":[{"c":null}], "a":{"x":NaN}}"#,
    r#"{"b":"a=1","log":"1 2"}"#,
    "{}",
    "404",
    "1 2",
    "- true",
    "03/01/2026",
    "3/1/2026",
    "2026-03-01T09:30:00Z",
    " ",
    "\"quoted\" line",
];

const KINDS: [&str; 13] = [
    "fields(logfmt)",
    "fields(access_log)",
    "fields(syslog)",
    "fields(<a> <b>)",
    "fields(<log>)",
    "date(%m/%d/%Y)",
    "timestamp(%d/%m/%Y)",
    "time(%s)",
    "text",
    "long",
    "auto",
    "json",
    "fields(json)",
];

const PATHS: [&str; 10] = ["_text", "_text", "_text", "log", "log", "log.b", "log.a", "a", "time", "message"];

#[test]
fn any_sequence_of_pins_keeps_each_string_byte_for_byte() {
    let mut parsed = 0;
    let seeds = repetitions(60, 600);
    for seed in 0..seeds {
        let mut random = Random::new(seed);
        let mut record = |_| {
            let mut string = pick(&mut random, &STRINGS).to_owned();
            let at = string.floor_char_boundary(usize::try_from(random.below(150)).unwrap());
            string.insert_str(at, pick(&mut random, &["", "", "", " ", "\"", "=", "0", "\\"]));
            match random.below(8) {
                0..=3 if !string.trim_start().starts_with('{') && !string.ends_with("404") => string,
                4 => r#"{"log":{"a":"a=1"}}"#.to_owned(),
                _ => format!(r#"{{"log":{}}}"#, quoted(&string)),
            }
        };
        let records: Vec<String> = (0..20).map(&mut record).collect();
        let mut table = fold(Shape::new(&[]), &records, &mut || false);
        // A line that is a JSON value comes back as that value, with or without pins.
        let is_json_line =
            |record: &str| !record.starts_with('{') && parse(record.as_bytes(), VALUES_MAX).is_some();
        let expected = rebuilt(&table.0, &table.1);
        assert!(
            records.iter().zip(&expected).all(|(sent, back)| sent == back || is_json_line(sent)),
            "seed {seed}"
        );
        for _ in 0..6 {
            let path = pick(&mut random, &PATHS);
            let kind = pick(&mut random, &KINDS);
            if Pin::new(path, kind).is_ok() {
                table = repin(table, path, kind);
            }
            assert_eq!(rebuilt(&table.0, &table.1), expected, "seed {seed}: {:?}", table.0.pins());
            parsed += u64::from(table.0.columns().len() > 5);
        }
        let pins = table.0.pins();
        let whole = fold(Shape::new(pins), &records, &mut || false);
        assert!(
            whole == fold(Shape::new(pins), &records, &mut || random.once_in(3)),
            "seed {seed}: the cuts matter"
        );
    }
    assert!(2 * parsed > seeds, "only {parsed} tables had fields");
}

/// Removes a path from a parsed value. It shares no code with the rule, which works on bytes.
fn remove(value: &mut Json<'_>, keys: &[&str]) {
    match value {
        Json::List(items) => items.iter_mut().for_each(|item| remove(item, keys)),
        Json::Map(entries) if !keys.is_empty() => {
            entries.retain(|(key, _)| *key != keys.join("."));
            for (key, value) in entries {
                if let Some(len) = (1..keys.len()).find(|len| *key == keys[..*len].join(".")) {
                    remove(value, &keys[len..]);
                }
            }
        }
        _ => {}
    }
}

#[test]
fn a_drop_removes_exactly_its_values_from_random_records() {
    let values: Vec<&str> = VALUES.split_whitespace().collect();
    let without = |record: &str, keys: &[&str]| {
        let (mut value, _) = parse(record.as_bytes(), VALUES_MAX).unwrap();
        if keys == ["_text"] && !matches!(value, Json::Map(_) | Json::List(_)) {
            return "{}".to_owned();
        }
        remove(&mut value, keys);
        canonical(&text_of(&value))
    };
    for seed in 0..repetitions(80, 400) {
        let mut random = Random::new(seed);
        let records: Vec<_> = (0..30).map(|_| random_value(&mut random, &values, 0)).collect();
        let before = fold(Shape::new(&[]), &records, &mut || false);
        let columns = before.0.columns();
        let paths: Vec<&str> =
            columns.iter().map(|column| column.path.as_str()).chain(["2024", "a.id", "a.b"]).collect();
        let path = pick(&mut random, &paths);
        // The key `[]` cannot be told from the items of a list.
        let Some(pin) =
            Pin::dropped(path).ok().filter(|_| !records.concat().contains(r#""[]""#) || !path.contains("[]"))
        else {
            continue;
        };
        let keys: Vec<&str> = pins::keys_of(&pin.path).collect();
        let expected: Vec<_> = records.iter().map(|record| without(record, &keys)).collect();
        let from_log = fold(Shape::new(std::slice::from_ref(&pin)), &records, &mut || random.once_in(4));
        for (shape, rows) in [repin(before, path, "dropped"), from_log] {
            let found: Vec<_> = rebuilt(&shape, &rows).iter().map(|record| without(record, &[])).collect();
            assert_eq!(found, expected, "seed {seed}: {path}");
            assert!(shape.columns().iter().all(|column| column.path != path), "seed {seed}: {path}");
        }
    }
}

#[test]
fn a_dropped_value_is_in_no_part_of_its_row() {
    let cases: [(&[u8], &str); 14] = [
        (br#"{"n":1,"u":{"pw":"S","k":1}}"#, r#"{"n":1,"u":{"k":1}}"#),
        (br#"{"u":[{"pw":"S"},[{"pw":"S","k":2}]]}"#, r#"{"u":[{},[{"k":2}]]}"#),
        (br#"{"u":{"pw":"S"},"u":{"p\u0077":"S"}}"#, r#"{"u":{},"u":{}}"#),
        (br#" { "u" : { "pw" : "S" , "k" : NaN } } "#, r#" { "u" : { "k" : NaN } } "#),
        (b"{\"u\":{\"pw\":\"S\xff\"}}", r#"{"u":{}}"#),
        (b"\xef\xbb\xbf{\"u\":{\"pw\":\"S\\ud800\"}}", r#"{"u":{}}"#),
        (br#"[{"u":{"pw":"S"}}]"#, r#"[{"u":{}}]"#),
        (br#"{"labels":{"a/b":1,"pw":"S"}}"#, r#"{"labels":{"a/b":1}}"#),
        (br#"{"2026":"S","items":[{"pw":"S","k":1}]}"#, r#"{"items":[{"k":1}]}"#),
        (br#"{"log":"{\"pw\":\"S\",\"k\":1}"}"#, r#"{"log":"{\"k\":1}"}"#),
        (b"<13>Mar  1 09:30:00 S app: k=1 pw=\"S S\" pw=S", "<13>Mar  1 09:30:00 - app: k=1 pw= pw="),
        (br#"{"host":"S","message":"pw=S"}"#, r#"{"message":"pw="}"#),
        (br#"{"pw":"kept","U":{"pw":"kept"}}"#, r#"{"pw":"kept","U":{"pw":"kept"}}"#),
        (b"pw=kept", "pw=kept"),
    ];
    let parsing = [("log", "fields(json)"), ("_text", "fields(syslog)"), ("message", "fields(logfmt)")];
    let dropped = ["u.pw", "labels.pw", "2026", "items[].pw", "log.pw", "host", "message.pw", "severity"];
    let pins = parsing.into_iter().chain(dropped.map(|path| (path, "dropped")));
    let pins: Vec<_> = pins.map(|(path, kind)| Pin::parse(path, kind).unwrap()).collect();
    let mut builder = RowBuilder::new(Shape::new(&pins));
    for (id, (bytes, _)) in (1..).zip(cases) {
        builder.add(RecordRef {
            id: TransId::new(id).unwrap(),
            type_no: TypeNo(0),
            appended_at: None,
            bytes,
        });
    }
    let rows = builder.take().unwrap();
    let shape = builder.into_shape();
    assert_eq!(rebuilt(&shape, &rows), cases.map(|(_, kept)| kept));
    let shown = shape.with_unused_pins().columns();
    assert!(shown.iter().all(|column| !dropped.contains(&column.path.as_str())), "{shown:?}");
}

#[test]
fn a_value_in_an_envelope_is_dropped_and_the_rest_of_the_envelope_stays() {
    let record = |value: &[u8]| {
        let envelope = Envelope { value: Some(value), key: Some(b"k"), ..Envelope::default() };
        let mut bytes = Vec::new();
        envelope.write(&mut bytes);
        rtrans::Record { id: TransId::FIRST, type_no: Envelope::TYPE, appended_at: None, bytes }
    };
    let shape = Shape::new(&["pw", "_text"].map(|path| Pin::dropped(path).unwrap()));
    let cases: [(&[u8], &[u8]); 3] = [
        (b"\0\0\0\0\x07{\"pw\":1,\"k\":2}", b"\0\0\0\0\x07{\"k\":2}"),
        (b"a line", b"{}"),
        (
            b"\0\x01\x41\x41\x41a long value of Avro that has few control characters",
            b"\0\x01\x41\x41\x41a long value of Avro that has few control characters",
        ),
    ];
    for (sent, kept) in cases.map(|(sent, kept)| (record(sent), record(kept))) {
        let mut builder = RowBuilder::new(shape.clone());
        builder.add(RecordRef { id: sent.id, type_no: sent.type_no, appended_at: None, bytes: &sent.bytes });
        let rows = builder.take().unwrap();
        let after = builder.into_shape();
        assert_eq!(Rebuilder::new(&after, &rows).unwrap().records().unwrap(), std::slice::from_ref(&kept));
        assert_eq!(shape.without_dropped(&sent).unwrap_or(sent), kept);
    }
}

#[test]
fn a_column_that_is_accepted_again_gets_no_value_of_an_earlier_record() {
    let records = ["pw=1 k=1", r#"{"pw":2}"#, "pw=3 k=3"].map(str::to_owned);
    let before = pinned(&[("_text", "fields(logfmt)")], &[&records[0], &records[1]]);
    let dropped = repin(before, "pw", "dropped");
    assert_eq!(dropped.0.last_incomplete_record(), u64::MAX);
    let (shape, _) = repin(repin(dropped, "pw", "auto"), "_text", "fields(<pw> <k>)");
    assert_eq!(shape.last_incomplete_record(), 2);
    let (shape, rows) = fold(shape, &records, &mut || false);
    assert_eq!(rebuilt(&shape, &rows), ["pw= k=1", "{}", "pw=3 k=3"]);
}

#[test]
fn a_shape_that_takes_back_a_half_made_drop_knows_which_rows_have_had_it() {
    let mut shape = Shape::new(&[]);
    let half_made = Shape::new(&[Pin::dropped("pw").unwrap()]);
    for last_record in [3, 5, 4] {
        shape.inherit_drops(&half_made, last_record);
    }
    assert_eq!((shape.last_incomplete_record(), shape.past_drops.len()), (5, 1));
}

#[test]
fn a_mistyped_pin_goes_without_a_rewrite() {
    let (shape, _) = pinned(&[("totl", "long"), ("Total", "long")], &[r#"{"total":1}"#]);
    for (path, kind) in [("totl", "dropped"), ("totl", "auto"), ("Total", "dropped")] {
        let pin = shape.with_keys(Pin::parse(path, kind).unwrap());
        assert!(
            pin.path() == path && shape.obstacle_to(&pin).is_none() && !shape.is_rewritten_by(&pin),
            "{pin}"
        );
    }
}

#[test]
fn a_drop_that_could_reach_other_values_than_meant_is_rejected() {
    let pins = [("_text", "fields(access_log)"), ("log", "fields(json)"), ("items.price", "long")];
    let before = pinned(&pins, &[ACCESS, r#"{"items":[{"price":1}],"e-mail":"a","E_Mail":"b","log":"{}"}"#]);
    let table = repin(repin(before, "ip", "dropped"), "e-mail", "dropped");
    for (path, kind, expected) in [
        ("_text", "dropped", "_text is the source of the fields"),
        ("log._text", "dropped", "log._text is the source of the fields"),
        ("_raw", "dropped", "_raw is a system column"),
        ("Status", "dropped", "the table has no column Status, but it has status"),
        (
            "items.price",
            "dropped",
            "the table has no column items.price, but it has items[].price; to remove",
        ),
        ("ip", "text", "ip is dropped"),
        ("ip.v4", "dropped", "ip is dropped"),
        ("_text", "auto", "the dropped column ip depends on"),
        ("_text", "fields(<ip> <_>)", "the dropped column ip depends on"),
    ] {
        assert!(
            obstacle(&table, path, kind).starts_with(expected),
            "{path} {kind}: {}",
            obstacle(&table, path, kind)
        );
    }
    for (path, kind) in
        [("ip", "dropped"), ("ip", "auto"), ("log", "dropped"), ("log", "auto"), ("future", "dropped")]
    {
        assert_eq!(obstacle(&table, path, kind), "", "{path} {kind}");
    }
    assert_eq!(table.0.with_keys(Pin::new("e_mail", "auto").unwrap()).path(), "e-mail");
    assert!(
        table.0.notes().contains(&"E_Mail is not dropped, because its key differs from e-mail".to_owned())
    );
    for (path, kind) in
        [("a", "dropped"), ("a[]", "fields(json)"), ("_text", "fields(json)"), ("a", "fields(<_text>)")]
    {
        assert!(Pin::new(path, kind).is_err(), "{path} {kind}");
    }
    assert!(Pin::dropped("a[]").is_err());
}

#[test]
fn a_table_of_rule_1_parses_its_lines_and_keeps_its_rule_for_old_records() {
    let first = String::from_utf8(Shape::new(&[]).encode()).unwrap().replace(r#""rule":6"#, r#""rule":1"#);
    let records = ["a=1", r#"{"labels":{"app":"x"}}"#].map(str::to_owned);
    let before = fold(Shape::decode(first.as_bytes()).unwrap(), &records, &mut || false);
    let (shape, rows) = repin(before, "_text", "fields(logfmt)");
    assert_eq!(
        (types(&shape).as_str(), rebuilt(&shape, &rows)),
        ("labels:struct labels.app:text a:long", records.to_vec())
    );
    assert!(shape.encode().starts_with(br#"{"rule":6,"rule_2_from":3"#));
}
