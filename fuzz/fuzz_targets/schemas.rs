//! Reads the bytes before the first zero as a schema of each format, and the others as a value of it, or of fixed schemas.

#![no_main]

use std::sync::LazyLock;

use schemas::{Format, Framed, Role, Schema, Source};

const JSON_BYTES_MAX: usize = 1 << 14;

const AVRO: &str = r#"{"type":"record","name":"R","fields":[
    {"name":"a","type":["null","R","string","double",{"type":"map","values":"R"},{"type":"array","items":"null"}]},
    {"name":"b","type":{"type":"array","items":["float",{"type":"bytes","logicalType":"decimal","precision":50,"scale":3},
        {"type":"int","logicalType":"date"},{"type":"long","logicalType":"timestamp-nanos"},
        {"type":"enum","name":"E","symbols":["A"]},{"type":"fixed","name":"F","size":12,"logicalType":"duration"}]}},
    {"name":"c","type":{"type":"bytes","logicalType":"big-decimal"}},{"name":"d","type":{"type":"long","logicalType":"time-micros"}}]}"#;

const PROTOBUF: &str = r#"syntax = "proto3"; import "google/protobuf/timestamp.proto"; import "google/protobuf/struct.proto";
    import "google/protobuf/wrappers.proto"; import "confluent/type/decimal.proto"; import "google/type/date.proto";
    enum E { A = 0; }
    message M { M a = 1; repeated sint64 b = 2; map<int32, M> c = 3; oneof o { string d = 4; E e = 5; } repeated M f = 6;
        google.protobuf.Timestamp g = 7; google.protobuf.Value h = 8; confluent.type.Decimal i = 9; google.type.Date j = 10;
        google.protobuf.DoubleValue k = 11; bytes l = 12; repeated float m = 13; }"#;

static FIXED: LazyLock<[Schema; 2]> = LazyLock::new(|| {
    [(Format::Avro, AVRO), (Format::Protobuf, PROTOBUF)]
        .map(|(format, text)| Schema::compile(&Source::new(format, text)).unwrap())
});

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let (text, payload) = input.split_at(input.iter().position(|byte| *byte == 0).unwrap_or(input.len()));
    let payload = payload.get(1..).unwrap_or_default();
    FIXED.iter().for_each(|schema| decode(schema, payload));
    let Some(text) = str::from_utf8(text).ok().filter(|text| !text.is_empty()) else { return };
    for format in [Format::Avro, Format::Protobuf, Format::Json] {
        if let Ok(schema) = Schema::compile(&Source::new(format, text)) {
            decode(&schema, payload);
        }
    }
});

fn decode(schema: &Schema, payload: &[u8]) {
    let value = [b"\0\0\0\0\x01", payload].concat();
    for role in [Role::Key, Role::Value] {
        let mut json = Vec::new();
        let mut room = JSON_BYTES_MAX;
        let Ok(variant) = schema.decode(Framed::find(&value, None).unwrap(), role, &mut json, &mut room)
        else {
            continue;
        };
        assert!(json.len() + room <= JSON_BYTES_MAX);
        if role == Role::Key {
            schema.add_type_name(variant, &mut json);
        } else {
            assert!(schema.is_json() || json.starts_with(b"{"));
            schema.columns(variant, &|_| true);
        }
        serde_json::from_slice::<serde::de::IgnoredAny>(&json).expect("the output is JSON");
    }
}
