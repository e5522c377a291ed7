//! What a drop removes, what it keeps, and how it reports both. Also the pins that are rejected as mistakes.

use super::parsing::{obstacle, repin};
use super::*;

fn effect(shape: &Shape, path: &str) -> DropEffect {
    shape.effect_of_drop(&Pin::dropped(path).unwrap())
}

#[test]
fn a_path_reaches_nested_objects_and_dotted_keys_in_any_mix() {
    let cases = [
        (r#"{"a.b.c":"S","k":1}"#, r#"{"k":1}"#),
        (r#"{"a.b":{"c":"S","k":1}}"#, r#"{"a.b":{"k":1}}"#),
        (r#"{"a":{"b.c":"S","b":{"c":"S","k":1}}}"#, r#"{"a":{"b":{"k":1}}}"#),
        (r#"{"a.b.c.d":1,"a.b.cd":1,"b.c":1}"#, r#"{"a.b.c.d":1,"a.b.cd":1,"b.c":1}"#),
        ("a.b.c=S k=1", "a.b.c= k=1"),
    ];
    let before = pinned(&[("_text", "fields(logfmt)"), (r#""a.b.c""#, "text")], &cases.map(|(sent, _)| sent));
    assert_eq!(obstacle(&before, "a.b.c", "dropped"), "");
    let said = effect(&before.0, "a.b.c");
    assert!(said.has_column && said.old_values.matches("the column").count() == 4, "{said:?}");
    assert_eq!(
        said.unreached,
        [
            r#"longer keys, each of which needs its own drop: "a.b.c.d""#,
            r#"possible copies, each of which needs its own drop: "b.c""#
        ]
    );

    let after = repin(before, "a.b.c", "dropped");
    let records = rebuilt(&after.0, &after.1);
    assert_eq!(
        records.iter().map(|record| canonical(record)).collect::<Vec<_>>(),
        cases.map(|(_, kept)| canonical(kept))
    );
    assert!(!effect(&after.0.with_unused_pins(), "a.b.c").has_column);
    assert!(obstacle(&after, r#""a.b".c"#, "text").starts_with("a.b.c is dropped"));
}

#[test]
fn a_drop_names_copies_that_have_no_value_yet() {
    let copies = |shape: &Shape, path| effect(shape, path).unreached.concat();
    let snapshot =
        pinned(&[("old.ssn", "text")], &[r#"{"op":"r","before":null,"after":{"id":1,"ssn":"S"}}"#]);
    assert!(copies(&snapshot.0, "after.ssn").ends_with("own drop: old.ssn, before.ssn"));
    assert!(copies(&snapshot.0, "after").ends_with("own drop: before"));
    let (shape, _) = repin(snapshot, "before.ssn", "dropped");
    assert!(copies(&shape, "after.ssn").ends_with("own drop: old.ssn"));
    assert_eq!(copies(&table(&[r#"{"after":{"ssn":"S"}}"#]).0, "after.ssn"), "");
}

#[test]
fn a_quoted_key_is_never_split() {
    let (shape, rows) = repin(table(&[r#"{"a.b":"S","a":{"b":1}}"#]), r#""a.b""#, "dropped");
    assert_eq!(rebuilt(&shape, &rows), [r#"{"a":{"b":1}}"#]);
}

#[test]
fn a_field_below_a_dotted_key_is_dropped_with_its_column() {
    let record = r#"{"k8s.log":"<13>Mar  1 09:30:00 S app: x"}"#;
    let before = pinned(&[(r#""k8s.log""#, "fields(syslog)")], &[record]);
    assert!(obstacle(&before, "k8s.log._text", "dropped").contains("is the source of the fields"));
    let after = repin(before, "k8s.log.host", "dropped");
    assert_eq!(rebuilt(&after.0, &after.1), [record.replace('S', "-")]);
    assert!(!types(&after.0).contains("host"));
    assert!(obstacle(&after, r#""k8s.log""#, "auto").contains("depends on how"));
}

#[test]
fn a_drop_that_would_leave_the_values_is_rejected() {
    let table = pinned(&[("x.y", "long")], &[r#"{"log":"pw=S","x.y":1,"o":{"e":1},"u.v":1}"#, "pw=S"]);
    for (path, expected) in [
        ("_headers.x-token", "_headers is a system column"),
        ("_Key", "_Key is a system column"),
        ("_offset", "_offset is a system column"),
        ("_schema_id", "_schema_id is a system column"),
        ("_rest.pw", "_rest is a system column"),
        ("_exact.pw", "_exact is a system column"),
        ("_raw.pw", "_raw is a system column"),
        ("log.pw", "log is text"),
        ("_text.pw", "drop its field as pw"),
        ("x.y", r#"but it has "x.y"; to remove only the pin"#),
        (r#""o.e""#, "but it has o.e"),
        ("U.v", r#"but it has "u.v""#),
    ] {
        let reason = obstacle(&table, path, "dropped");
        assert!(reason.contains(expected), "{path}: {reason}");
    }
    let system = table.0.system_fields();
    assert!(system.iter().all(|field| obstacle(&table, field.name(), "dropped").contains("system column")));
}

#[test]
fn the_effect_of_a_drop_claims_only_what_the_table_shows() {
    let pins = [("_text", "fields(access_log)"), ("attributes", "json"), ("totl", "long"), ("gone", "long")];
    let line = r#"::1 - - [01/Mar/2026:09:30:00 +0000] "get /a" 400 5"#;
    let records = [r#"{"attributes":{"user.email":"S"},"_key":1,"gone":1}"#, line, "::1 is no request"];
    let (shape, _) = repin(pinned(&pins, &records), "gone", "dropped");
    for (path, expected) in [
        ("ip", "removed with the column ip"),
        ("attributes.user.email", "no column has this path; removed from attributes if"),
        ("totl", "none found; only the pin of totl as long"),
        ("gone", "none, because gone was dropped before"),
        ("missing", "none found, because"),
    ] {
        assert!(effect(&shape, path).old_values.starts_with(expected), "{:?}", effect(&shape, path));
    }
    for (path, expected) in [
        ("ip", "the whole text of 1 line that did not match"),
        ("path", "the malformed requests in the column request"),
        ("_key", "the system column _key"),
    ] {
        assert!(effect(&shape, path).unreached.concat().contains(expected), "{:?}", effect(&shape, path));
    }
    assert!(effect(&shape, "missing").unreached.is_empty());
}

#[test]
fn a_drop_keeps_all_other_bytes_of_a_record() {
    // Each case has what comes before the removed bytes, those, and what follows.
    let cases: [(&[u8], &[u8], &[u8]); 8] = [
        (b"{", br#""pw":"S","#, br#""k":"a\ud83d"}"#),
        (b"{\"k\":\"caf\xe9 \xf0\x9f\"", b",\"pw\":\"S\xff\\udc00\"", b",\"\xfe\":\"\xef\xbf\xbd\"}"),
        (b"\xef\xbb\xbf {", br#" "pw":1 ,"pw":2 ,"#, b" \"k\":\"\xe9\" }\n"),
        (b"k=\xe9\xe9 pw=", b"S\xff", b" l=\xf0\x9f\x98"),
        (br#"{"log":"{\"k\":\"\u00e9\/\ud83d\ude00\ud83d\""#, br#",\"pw\":\"\u0053\""#, br#"}\n"}"#),
        (br#"{"log":"{\"k\":\"\\ud83d\""#, br#",\"pw\":1"#, b",\\\"l\\\":\\\"\xe9\\\"}\"}"),
        (b"k=\xe9 log=\"{\\\"k\\\":\\\"\xe9\\u00e9\\\"", br#",\"pw\":1"#, b"}\" l=\xe9"),
        (br#"{"log":"{\"msg\":\"k=\\\"\\u00e9\\\" pw="#, br#"\\\"S S\\\""#, br#" l=\ud800\"}"}"#),
    ];
    let parsing = [("_text", "fields(logfmt)"), ("log", "fields(json)"), ("log.msg", "fields(logfmt)")];
    let pins = parsing.into_iter().chain(["pw", "log.pw", "log.msg.pw"].map(|path| (path, "dropped")));
    let shape = Shape::new(&pins.map(|(path, kind)| Pin::parse(path, kind).unwrap()).collect::<Vec<_>>());
    let record = |bytes| rtrans::Record { id: TransId::FIRST, type_no: TypeNo(0), appended_at: None, bytes };
    for (before, removed, after) in cases {
        let sent = record([before, removed, after].concat());
        let kept = record([before, after].concat());
        let mut builder = RowBuilder::new(shape.clone());
        builder.add(RecordRef { id: sent.id, type_no: sent.type_no, appended_at: None, bytes: &sent.bytes });
        let rows = builder.take().unwrap();
        let shape = builder.into_shape();
        let back = Rebuilder::new(&shape, &rows).unwrap().records().unwrap();
        assert_eq!(back[0].bytes.escape_ascii().to_string(), kept.bytes.escape_ascii().to_string());
        assert_eq!(shape.without_dropped(&kept), None);
    }
}

#[test]
fn a_mistaken_format_is_refused_for_a_new_pin_and_read_from_a_stored_one() {
    for (kind, expected) in [
        ("timestamp(%d.%m.%Y %H:%m:%S)", "the month twice"),
        ("timestamp(%d %b %Y %H:%m)", "the month twice"),
        ("time(%F %H:%M:%M)", "the minute twice"),
        ("date(%Y-%m-%D)", "twice"),
        (r"fields((?P<a>\w+) (?P<b>.*))", "not a regular expression"),
        ("fields((?<a>[a-z]+))", "not a regular expression"),
        (r"fields(<a>\s+<b>)", "not a regular expression"),
        (r"fields(\[<a>\] <b>)", "not a regular expression"),
        ("fields(^<a> <b>$)", "not a regular expression"),
    ] {
        assert!(Pin::new("a", kind).unwrap_err().contains(expected), "{kind}");
        assert!(Pin::parse("a", kind).is_ok(), "{kind}");
    }
    for kind in ["time(%s)", "time(%a %F %T%.f %z)", r"fields(C:\data\<file> (?, ?) [<a>]$)"] {
        assert!(Pin::new("a", kind).is_ok(), "{kind}");
    }
}
