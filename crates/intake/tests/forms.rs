//! Tests for the input formats that clients send, and the records or errors that they produce.

#![cfg(test)]

use std::assert_matches;
use std::io::{self, Read, Write};

use intake::{Compression, Error, Format, MediaType, RecordReader, lines};
use proptest::prelude::*;
use serde_json::{Value, json};

const LIMIT: usize = 1 << 20;

/// Simulates a pipe that returns at most `step` bytes per read. If `is_open`, a read that would block panics instead.
struct Pipe<'a> {
    bytes: &'a [u8],
    step: usize,
    is_open: bool,
}

impl Read for Pipe<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        assert!(!(self.is_open && self.bytes.is_empty()), "the reader waits for more input");
        let len = into.len().min(self.step);
        self.bytes.read(&mut into[..len])
    }
}

fn read(format: Format, body: impl AsRef<[u8]>) -> Vec<String> {
    let lines = lines(body.as_ref(), format.into(), LIMIT).unwrap();
    str::from_utf8(&lines).unwrap().lines().map(str::to_owned).collect()
}

fn error_message(format: Format, body: impl AsRef<[u8]>) -> String {
    lines(body.as_ref(), format.into(), LIMIT).unwrap_err().to_string()
}

fn read_all(input: impl Read, format: Format) -> Result<Vec<Vec<u8>>, Error> {
    let mut reader = RecordReader::open(input, format.into(), LIMIT)?;
    let mut records = Vec::new();
    while let Some(record) = reader.next_record()? {
        records.push(record.to_vec());
    }
    Ok(records)
}

fn gzip(plain: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(plain).unwrap();
    encoder.finish().unwrap()
}

fn utf16(text: &str, bytes_of: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes_of).collect()
}

#[test]
fn every_form_of_json_gives_the_same_records() {
    let plain = "{\"a\":1.50}\n{\"b\":\"é \\\" x\"}\n";
    let forms = [
        plain.into(),
        "[{\"a\":1.50},{\"b\":\"é \\\" x\"}]".into(),
        "[{\"a\":1.50}]\n[]\n[{\"b\":\"é \\\" x\"}]".into(),
        "{\"a\":1.50}{\"b\":\"é \\\" x\"}".into(),
        "\u{feff}\r\n{\"a\":1.50}\r\n\r\n\u{feff}{\"b\":\"é \\\" x\"}\r\n \r\n".into(),
        "[\r\n {\r\n  \"a\": 1.50\r\n },\n {\n\t\"b\" : \"é \\\" x\"\n }\n]\n".into(),
        "\x1e{\"a\":1.50}\n\x1e{\"b\":\"é \\\" x\"}\n".into(),
        utf16(&format!("\u{feff}{plain}"), u16::to_le_bytes),
        utf16(&format!("\u{feff}{plain}"), u16::to_be_bytes),
        [gzip(&plain.as_bytes()[..5]), gzip(&plain.as_bytes()[5..])].concat(),
        zstd::encode_all(plain.as_bytes(), 1).unwrap(),
    ];
    for form in &forms {
        for format in [Format::Json, Format::JsonOrLines, Format::Unknown] {
            assert_eq!(read(format, form), plain.lines().collect::<Vec<_>>(), "{form:?}");
            let piped = read_all(Pipe { bytes: form, step: 1, is_open: false }, format).unwrap();
            assert_eq!(piped, plain.lines().map(str::as_bytes).collect::<Vec<_>>(), "{form:?}");
        }
    }
}

#[test]
fn values_keep_their_spelling() {
    let input = "{\n\"a\": [NaN, -Infinity, Infinity, 1E+400, -0.0, 123456789012345678901234567890], \"\\\\\": \"\\u00e9 \"}";
    let expected =
        r#"{"a":[NaN,-Infinity,Infinity,1E+400,-0.0,123456789012345678901234567890],"\\":"\u00e9 "}"#;
    assert_eq!(read(Format::Json, input), [expected]);
    assert_eq!(read(Format::JsonOrLines, "[1, [2], \"x\"]"), ["1", "[2]", "\"x\""]);
}

#[test]
fn malformed_json_is_rejected_with_its_position() {
    let cases: [(&[u8], &str); 9] = [
        (b"{\"a\":1}\n{\"a\":", "line 2, column 6"),
        (b"[{\"a\":1}", "line 1, column 9"),
        (b"[{\"a\":1},]", "line 1, column 10"),
        (b"{\"a\":1} x", "line 1, column 9"),
        (b"{\"a\":1}2", "line 1, column 8"),
        (b"{\"a\":1},\n{\"a\":2}", "line 1, column 8"),
        (b"{\"a\":01}", "line 1, column 7"),
        (b"{\"a\":\"x\n{\"a\":1}", "line 1, column 8"),
        (b"[1,\"a\"]\n[2,\"b\"]", "line 2: one of several"),
    ];
    for (body, position) in cases {
        for format in [Format::Json, Format::JsonOrLines] {
            assert!(
                error_message(format, body).starts_with(position),
                "{position}: {}",
                error_message(format, body)
            );
        }
    }
    assert!(error_message(Format::Json, "007").contains("column 2"));
    assert!(error_message(Format::Unknown, "{'a': 1}").contains("double quotes"));
}

#[test]
fn text_that_is_no_json_is_a_record_on_each_line() {
    for first in [
        "[INFO] ready, set",
        "[2024-01-01 10:00] a, b",
        "[1] 4711",
        "2024-01-01 10:00:00,123 up",
        "cpu,host=a v=1",
    ] {
        for format in [Format::JsonOrLines, Format::Unknown] {
            assert_eq!(read(format, format!("{first}\r\n\n  b, c\n{{")), [first, "  b, c", "{"]);
        }
    }
    assert_eq!(&*lines(b"a\xff\r\r\n", Format::Lines.into(), LIMIT).unwrap(), b"a\xff\r\r\n");
}

#[test]
fn binary_input_is_rejected_with_the_name_of_its_format() {
    assert!(error_message(Format::Csv, b"PK\x03\x04abc").contains("Excel"));
    assert!(error_message(Format::JsonOrLines, b"\x08\x01\x00\x00\x12").contains("binary"));
    assert!(error_message(Format::Json, gzip(&gzip(b"{}"))).contains("twice"));
}

#[test]
fn corrupt_compressed_input_is_rejected() {
    for compressed in [gzip(b"a\nb\n"), zstd::encode_all(&b"a\nb\n"[..], 1).unwrap()] {
        let cut = &compressed[..compressed.len() - 1];
        assert!(error_message(Format::Lines, cut).contains("cannot decompress"));
        for format in [Format::Lines, Format::Csv] {
            assert_matches!(read_all(cut, format), Err(Error::Unreadable(_)));
        }
    }
    assert_matches!(Compression::Gzip.decompress(b"{\"a\":1234567890}", LIMIT), Err(Error::Unreadable(_)));
}

#[test]
fn limits_hold_for_bodies_and_for_endless_records() {
    assert_eq!(Compression::Gzip.decompress(&gzip(&[b' '; 100]), 100).unwrap().len(), 100);
    assert_matches!(Compression::Gzip.decompress(&gzip(&[b' '; 101]), 100), Err(Error::TooLarge(_)));
    let wide = format!("{}\n{}", "n".repeat(50), "x\n".repeat(10));
    assert_matches!(lines(wide.as_bytes(), Format::Csv.into(), 100), Err(Error::TooLarge(_)));
    for (start, filler, format) in [
        ("{\"a\":\"", b'x', Format::Json),
        ("", b'[', Format::Json),
        ("", b'x', Format::Lines),
        ("a,b\n\"", b'\n', Format::Csv),
    ] {
        let endless = start.as_bytes().chain(io::repeat(filler));
        assert_matches!(read_all(endless, format), Err(Error::TooLarge(_)), "{format:?}");
    }
    let long = format!("[{}{{}}]", "{\"a\":1},\n".repeat(LIMIT / 4));
    assert_eq!(read_all(long.as_bytes(), Format::Json).unwrap().len(), LIMIT / 4 + 1);
}

#[test]
fn a_record_is_returned_before_more_input_comes() {
    for (bytes, first) in
        [("{\"a\":1}\n", "{\"a\":1}"), ("x\n", "x"), ("[{}\n", "{}"), ("a,b\n1,2\n", "{\"a\":1,\"b\":2}")]
    {
        let pipe = Pipe { bytes: bytes.as_bytes(), step: 100, is_open: true };
        let mut records = RecordReader::open(pipe, Format::Unknown.into(), LIMIT).unwrap();
        assert_eq!(records.next_record().unwrap(), Some(first.as_bytes()));
    }
}

#[test]
fn a_media_type_chooses_the_format_or_is_rejected() {
    let format = |kind| match MediaType::parse(kind).unwrap() {
        MediaType::Text(declared) => declared.format,
        other => panic!("{other:?}"),
    };
    for kind in [
        "",
        "application/x-www-form-urlencoded",
        "Application/JSON; charset=UTF-8",
        "application/cloudevents+json",
    ] {
        assert_eq!(format(kind), Format::Json);
    }
    assert_eq!(
        [format("text/plain"), format("text/csv"), format("text/x-log")],
        [Format::JsonOrLines, Format::Csv, Format::Lines]
    );
    assert_eq!(MediaType::parse("application/octet-stream"), Ok(MediaType::SingleRecord));
    assert_eq!(MediaType::parse("application/x-loghold-records"), Ok(MediaType::LengthPrefixed));
    for kind in [
        "application/x-protobuf",
        "multipart/form-data; boundary=x",
        "text/xml",
        "text/plain; charset=utf-32",
    ] {
        assert_matches!(MediaType::parse(kind), Err(Error::Unsupported(_)), "{kind}");
    }
    let Ok(MediaType::Text(latin)) = MediaType::parse("application/json; charset=\"ISO-8859-1\"") else {
        panic!()
    };
    assert_eq!(lines(b"\"\xe9\"", latin, LIMIT).unwrap(), "\"é\"\n".as_bytes());
    assert_eq!(
        ["a.b.JSON.gz", "a.tsv", "json", "a.log"].map(Format::from_file_name),
        [Format::Json, Format::Csv, Format::Unknown, Format::JsonOrLines]
    );
}

#[test]
fn every_form_of_csv_gives_the_same_records() {
    let expected =
        [r#"{"name":"Zoë, \"Z\"\nB","total":19.99}"#, r#"{"name":"Al"}"#, r#"{"name":"Bo","total":3}"#];
    let plain = "name,total\n\"Zoë, \"\"Z\"\"\nB\",19.99\nAl,\nBo,3\n";
    let forms = [
        plain.into(),
        "\u{feff}name;total\r\n\"Zoë, \"\"Z\"\"\nB\";19,99\r\nAl\r\n;\r\nBo;3;;".into(),
        "sep=;\r\nname;total\r\n\"Zoë, \"\"Z\"\"\nB\";19.99\r\nAl;NA\r\nBo; 3\r\n".into(),
        "Sales,\n,\n name , total\r\"Zoë, \"\"Z\"\"\nB\",19.99\rAl,\rname,total\rBo,3\r".into(),
        utf16("\u{feff}name\ttotal\r\n\"Zoë, \"\"Z\"\"\nB\"\t19.99\r\nAl\t\r\nBo\t3\r\n", u16::to_le_bytes),
        gzip(plain.as_bytes()),
    ];
    for form in forms {
        assert_eq!(read(Format::Csv, &form), expected, "{}", String::from_utf8_lossy(&form));
    }
    assert_eq!(read(Format::Unknown, plain), expected);
}

#[test]
fn a_column_has_numbers_only_if_all_its_cells_are_numbers() {
    assert_eq!(
        read(Format::Csv, "zip,phone,n,ok,land\n10115,30,1e3,TRUE,DE\n01067,+1,-2,false,NA\n"),
        [
            r#"{"zip":"10115","phone":"30","n":1e3,"ok":true,"land":"DE"}"#,
            r#"{"zip":"01067","phone":"+1","n":-2,"ok":false,"land":"NA"}"#
        ]
    );
}

#[test]
fn a_formatted_number_is_read_only_if_its_file_shows_what_it_means() {
    for (input, expected) in [
        ("a;b\n1,234;1", r#"{"a":"1,234","b":1}"#),
        ("a,b\n\"1,5\",1.234", r#"{"a":"1,5","b":1.234}"#),
        ("a;b;c\n1.234;1,234;2,5", r#"{"a":1234,"b":1.234,"c":2.5}"#),
        ("a;b;c\n1.234;1,234;2.5", r#"{"a":1.234,"b":1234,"c":2.5}"#),
        ("a;b;c\n1.234;2,5;2.5", r#"{"a":"1.234","b":2.5,"c":2.5}"#),
        ("a;b;c;d\n1,234.50;(7.25);1 000.5-;\u{2212}3", r#"{"a":1234.50,"b":-7.25,"c":-1000.5,"d":-3}"#),
        (
            "a;b;c;d\n1.234,5;10.100.100.100;601 234 567;(5)",
            r#"{"a":1234.5,"b":"10.100.100.100","c":"601 234 567","d":"(5)"}"#,
        ),
    ] {
        assert_eq!(read(Format::Csv, input), [expected]);
    }
}

#[test]
fn what_could_surprise_the_sender_of_csv_is_noted() {
    let input = b"Report\na;b;c\n1,234;1;e\n1,235;kg\nTotal;3;x\n";
    let mut records = RecordReader::open(&input[..], Format::Csv.into(), LIMIT).unwrap();
    while records.next_record().unwrap().is_some() {}
    let notes = [records.warnings(), records.column_types().notes(|_, _| String::new())].concat().join("\n");
    for note in
        ["titles: 1", "line 5 looks like a total", "line 4 is the first with fewer", "\"kg\" in line 4"]
    {
        assert!(notes.contains(note), "{note}: {notes}");
    }
}

#[test]
fn padding_and_names_of_groups_are_no_part_of_a_table() {
    for input in ["Who,,What,\na,b,c,d\nx,y,1,2\n", "a, b, c, d\nx, y, 1, 2\n"] {
        assert_eq!(read(Format::Csv, input), [r#"{"a":"x","b":"y","c":1,"d":2}"#]);
    }
}

#[test]
fn every_column_gets_a_name_of_its_own() {
    assert_eq!(
        read(Format::Csv, "a,,a,a_2,2024\n1,2,3,4,5\n"),
        [r#"{"a":1,"column_2":2,"a_3":3,"a_2":4,"2024":5}"#]
    );
    assert_eq!(read(Format::Csv, "name\nAl\nBo; Cy\n"), [r#"{"name":"Al"}"#, r#"{"name":"Bo; Cy"}"#]);
}

#[test]
fn csv_that_would_be_misread_is_rejected_with_its_line() {
    let cases: [(&[u8], &str); 5] = [
        (b"a,b\r\n\"x\r\ny\",2\r\n\r\n1,2,3\r\n", "line 5: the row has 3 cells"),
        (b"a,b\n1,2\n\"x,2\n3,4\n", "line 3: a quote is not closed"),
        (b"a,b\n\"x,2\n\"y\",4\n", "line 2: a cell continues"),
        (b"Al,30\nBo,31\n", "line 1: the first row must name"),
        (b"{\"a\":1,\"b\":2}\n", "line 1: the input is JSON"),
    ];
    for (body, message) in cases {
        assert!(
            error_message(Format::Csv, body).starts_with(message),
            "{message}: {}",
            error_message(Format::Csv, body)
        );
    }
}

fn values() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        "[ \"\\\\\n\té{}\\[\\],a]{0,8}".prop_map(Value::from),
    ];
    leaf.prop_recursive(3, 20, 4, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            prop::collection::vec((".{0,4}", inner), 0..4).prop_map(Value::from_iter),
        ]
    })
}

proptest! {
    #[test]
    fn cells_that_look_like_numbers_give_sound_json(cells in prop::collection::vec("[-(]?[01]{1,3}([., ][01]{1,3}){0,2}(e-?1)?[-)]?", 4)) {
        for record in read(Format::Csv, format!("a\tb\n{}\t{}\n{}\t{}", cells[0], cells[1], cells[2], cells[3])) {
            prop_assert!(serde_json::from_str::<Value>(&record).is_ok(), "{}", record);
        }
    }

    #[test]
    fn an_indented_array_gives_its_elements_however_it_is_cut(values in prop::collection::vec(values(), 0..40), step in 1..3000_usize) {
        let text = serde_json::to_vec_pretty(&values).unwrap();
        let expected: Vec<Vec<u8>> = values.iter().map(|value| value.to_string().into_bytes()).collect();
        prop_assert_eq!(read_all(Pipe { bytes: &text, step, is_open: false }, Format::Json).unwrap(), expected);
    }

    #[test]
    fn a_damaged_array_is_refused_exactly_if_another_parser_refuses_it(value in values(), at: prop::sample::Index, byte in prop::sample::select(&b"{}[]\",:\\ 0-.eu\t\xff"[..])) {
        let mut text = json!([[value]]).to_string().into_bytes();
        let at = 2 + at.index(text.len() - 2);
        text[at] = byte;
        let is_valid = str::from_utf8(&text).is_ok_and(|text| serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok());
        prop_assert_eq!(read_all(&text[..], Format::Json).is_ok(), is_valid);
    }

    #[test]
    fn quoted_cells_come_back(rows in prop::collection::vec(("x[a,;\"\r\n é]{0,9}", any::<i32>()), 1..40), delimiter in "[,;\t]") {
        let row = |(text, number): &(String, i32)| format!("\"{}\"{delimiter}{number}\r\n", text.replace('"', "\"\""));
        let text = format!("a{delimiter}b\r\n{}", rows.iter().map(row).collect::<String>());
        let expected: Vec<String> = rows.iter().map(|(a, b)| json!({"a": a, "b": b}).to_string()).collect();
        prop_assert_eq!(read(Format::Csv, text), expected);
    }

    #[test]
    fn any_bytes_give_records_without_line_feeds_or_a_refusal(bytes in prop::collection::vec(prop::sample::select(&b"{}[]\",;:\\ \r\n01.ea\xef\xbb\xbf\xff\xfe"[..]), 0..40)) {
        for format in [Format::Json, Format::Csv, Format::Unknown] {
            for record in read_all(&bytes[..], format).unwrap_or_default() {
                prop_assert!(!record.contains(&b'\n'));
                prop_assert!(format != Format::Csv || serde_json::from_slice::<serde::de::IgnoredAny>(&record).is_ok());
            }
        }
    }
}

#[test]
fn a_first_row_that_could_be_a_title_or_the_header_is_rejected() {
    for input in ["name\nSmith, John\nDoe, Jane\n", "name,,\nAnn,Oslo,NO\nBob,Rome,IT\n"] {
        let error = lines(input.as_bytes(), Format::Csv.into(), LIMIT).unwrap_err();
        assert!(error.to_string().contains("if it is a title"), "{error}");
    }
}
