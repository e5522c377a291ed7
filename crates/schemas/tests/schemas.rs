//! The JSON and the columns of values, the bounds on them, and which versions are compatible.
#![cfg(test)]

use schemas::{
    DecodeError, Entries, Format, Framed, Registration, Registry, RegistryError, Role, Schema, Source,
};
use serde_json::{Value, json};

const JSON_BYTES_MAX: usize = 10_000;

fn avro(field: &Value) -> String {
    json!({ "type": "record", "name": "R", "fields": [{ "name": "a", "type": field }] }).to_string()
}

fn protobuf(fields: &str) -> String {
    format!("syntax = \"proto3\"; import \"google/protobuf/wrappers.proto\"; message M {{ {fields} }}")
}

/// Returns the JSON of a payload, and the type of its first column.
fn decode(format: Format, text: &str, payload: &[u8]) -> Result<(String, String), DecodeError> {
    let schema = Schema::compile(&Source::new(format, text)).unwrap();
    let message_index: &[u8] = if format == Format::Protobuf { b"\0" } else { b"" };
    let value = [b"\0\0\0\0\x01", message_index, payload].concat();
    let mut json = Vec::new();
    let mut bytes_left = JSON_BYTES_MAX;
    let variant =
        schema.decode(Framed::find(&value, None).unwrap(), Role::Value, &mut json, &mut bytes_left)?;
    Ok((String::from_utf8(json).unwrap(), schema.columns(variant, &|_| true).remove(0).kind))
}

#[test]
fn logical_types_have_the_spelling_that_their_column_reads_exactly() {
    let named =
        |kind: &str, name: &str| json!({ "type": kind, "connect.name": format!("io.debezium.time.{name}") });
    let decimal = json!({ "type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 4 });
    for (field, payload, json, kind) in [
        (decimal, &b"\x02\xf6"[..], "-0.001", "decimal(9,4)"),
        (named("int", "Date"), b"\x01", r#""1969-12-31""#, "date"),
        (named("long", "MicroTimestamp"), b"\x01", r#""1969-12-31T23:59:59.999999""#, "local_time"),
        (named("long", "MicroTime"), b"\xd0\x0f", r#""00:00:00.001""#, "text"),
        (named("int", "Date"), b"\xfe\xff\xff\xff\x0f", r#""2147483647 days""#, "date"),
        (json!("double"), &f64::NAN.to_le_bytes(), r#""NaN""#, "double"),
        (json!(["string", "null"]), b"\0\x02\"", r#""\"""#, "text"),
    ] {
        assert_eq!(
            decode(Format::Avro, &avro(&field), payload),
            Ok((format!(r#"{{"a":{json}}}"#), kind.to_owned()))
        );
    }
}

#[test]
fn protobuf_fields_are_merged_as_its_specification_says() {
    for (fields, payload, json) in [
        ("int32 a = 1;", &b"\x08\x01\x08\x02"[..], r#"{"a":2}"#),
        ("int32 a = 1;", b"", r#"{"a":0}"#),
        ("optional int32 a = 1;", b"", "{}"),
        ("repeated int32 a = 1;", b"\x08\x01\x0a\x02\x02\x03", r#"{"a":[1,2,3]}"#),
        ("oneof o { int32 a = 1; int32 b = 2; }", b"\x10\x02\x08\x01", r#"{"a":1}"#),
        ("google.protobuf.Int32Value a = 1;", b"\x0a\0", r#"{"a":0}"#),
        (
            "N a = 1; message N { int32 x = 1; int32 y = 2; }",
            b"\x0a\x02\x08\x01\x0a\x02\x10\x02",
            r#"{"a":{"x":1,"y":2}}"#,
        ),
    ] {
        assert_eq!(decode(Format::Protobuf, &protobuf(fields), payload).unwrap().0, json, "{fields}");
    }
}

#[test]
fn depth_and_output_are_bounded() {
    let nulls = avro(&json!({ "type": "array", "items": "null" }));
    assert_eq!(decode(Format::Avro, &nulls, b"\xfe\xff\xff\xff\xff\x0f\0"), Err(DecodeError::TooLarge));
    let defaults = protobuf("repeated M a = 1; int64 a_long_name_that_each_empty_message_repeats = 2;");
    assert_eq!(decode(Format::Protobuf, &defaults, &b"\x0a\0".repeat(1000)), Err(DecodeError::TooLarge));
    for (field, payload) in [(json!(["null", "R"]), vec![2; 1000]), (json!("R"), Vec::new())] {
        let error = decode(Format::Avro, &avro(&field), &payload).unwrap_err();
        assert!(error.to_string().contains("levels deep"), "{error}");
    }
    let nested = format!("{}{}", "message M {".repeat(50_000), "}".repeat(50_000));
    assert!(Schema::compile(&Source::new(Format::Protobuf, &nested)).is_err());
}

#[test]
fn a_value_names_its_type_if_its_schema_has_several() {
    let record = |name| json!({ "type": "record", "name": name, "fields": [{ "name": "a", "type": "int" }] });
    let union = json!([record("bank.In"), record("bank.Out")]);
    let unrelated = "syntax = \"proto3\"; message In { int32 a = 1; } message Out { int32 a = 1; }";
    let helper = "syntax = \"proto3\"; message M { N a = 1; } message N {}";
    for (format, text, payload, json) in [
        (Format::Avro, union.to_string(), &b"\x02\x0a"[..], r#"{"@schema_type":"bank.Out","a":5}"#),
        (Format::Avro, avro(&union), b"\0\x0a", r#"{"a":{"@schema_type":"bank.In","a":5}}"#),
        (Format::Avro, avro(&json!(["null", record("In")])), b"\x02\x0a", r#"{"a":{"a":5}}"#),
        (Format::Protobuf, unrelated.to_owned(), b"\x08\x05", r#"{"@schema_type":"In","a":5}"#),
        (Format::Protobuf, helper.to_owned(), b"\x0a\0", r#"{"a":{}}"#),
    ] {
        assert_eq!(decode(format, &text, payload).unwrap().0, json);
    }
}

#[test]
fn a_key_has_the_same_json_in_compatible_versions() {
    let record = |fields: [(&str, &str); 2]| {
        let fields = fields.map(|(name, kind)| json!({ "name": name, "type": kind }));
        json!({ "type": "record", "name": "K", "fields": fields }).to_string()
    };
    let widened = [&b"\x04"[..], &1.0_f64.to_le_bytes()].concat();
    for (format, text, payload) in [
        (Format::Avro, record([("a", "int"), ("b", "int")]), &b"\x02\x04"[..]),
        (Format::Avro, record([("b", "long"), ("a", "double")]), &widened),
        (Format::Protobuf, protobuf("int32 a = 1; int32 b = 2;"), b"\0\x08\x01\x10\x02"),
        (Format::Protobuf, protobuf("int32 a = 1; int32 b = 2; string c = 3;"), b"\0\x08\x01\x10\x02"),
    ] {
        let key = [b"\0\0\0\0\x01", payload].concat();
        let mut json = Vec::new();
        let schema = Schema::compile(&Source::new(format, &text)).unwrap();
        schema.decode(Framed::find(&key, None).unwrap(), Role::Key, &mut json, &mut 100).unwrap();
        assert_eq!(String::from_utf8(json).unwrap(), r#"{"a":1,"b":2}"#, "{text}");
    }
}

#[test]
fn fields_that_are_left_out_take_room() {
    let fields: Vec<Value> = (0..400).map(|n| json!({ "name": format!("f{n}"), "type": "null" })).collect();
    let text = json!({ "type": "record", "name": "R", "fields": fields }).to_string();
    let schema = Schema::compile(&Source::new(Format::Avro, &text)).unwrap();
    let mut json = Vec::new();
    let mut bytes_left = 1000;
    schema
        .decode(Framed::find(b"\0\0\0\0\x01", None).unwrap(), Role::Value, &mut json, &mut bytes_left)
        .unwrap();
    assert_eq!((json.as_slice(), bytes_left), (&b"{}"[..], 898));
}

#[test]
fn a_schema_that_would_exhaust_the_stack_or_the_memory_is_refused() {
    let long = "a".repeat(200_000);
    let deep_option = format!(
        "import \"google/protobuf/descriptor.proto\"; message N {{ optional N n = 1; optional int32 v = 2; }} \
         extend google.protobuf.FileOptions {{ optional N o = 50000; }} option (o){}.v = 1;",
        ".n".repeat(20_000)
    );
    for (format, text, cause) in [
        (Format::Protobuf, deep_option, "an option has more than"),
        (Format::Protobuf, format!("package {}a;", "a.".repeat(60_000)), "a name has more than"),
        (Format::Protobuf, format!("message {long} {{}}"), "a name has more than"),
        (
            Format::Avro,
            avro(&json!({ "type": "fixed", "name": "F", "namespace": long, "size": 1 })),
            "a name has more than",
        ),
    ] {
        let error = Schema::compile(&Source::new(format, &text)).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
    let mut fields =
        vec![json!({ "name": "a", "type": { "type": "enum", "name": "E", "symbols": ["A"], "doc": long } })];
    fields.extend((0..10_000).map(|n| json!({ "name": format!("f{n}"), "type": "E" })));
    let copies = json!({ "type": "record", "name": "R", "fields": fields }).to_string();
    let error = second_version("AVRO", &avro(&json!("int")), "AVRO", &copies).unwrap();
    assert_eq!(error.code, 409, "{}", error.message);

    let symbols: Vec<String> = (0..20_001).map(|n| format!("S{n}")).collect();
    let messages: Vec<String> = (0..2001).map(|n| format!("message M{n} {{}}")).collect();
    for (format, old, new) in [
        (
            "AVRO",
            "\"int\"".to_owned(),
            json!({ "type": "enum", "name": "E", "symbols": symbols }).to_string(),
        ),
        ("PROTOBUF", protobuf(""), messages.concat()),
    ] {
        let error = second_version(format, &old, format, &new).unwrap();
        assert!(error.code == 42201 && error.message.starts_with("Invalid schema"), "{}", error.message);
    }
}

/// Returns why a subject does not take a second schema.
fn second_version(old_format: &str, old: &str, new_format: &str, new: &str) -> Option<RegistryError> {
    let request = |format: &str, text: &str| -> Registration {
        serde_json::from_value(json!({ "schemaType": format, "schema": text })).unwrap()
    };
    let (_, edits) = Registry(&Entries::new()).register("s", &request(old_format, old)).unwrap();
    let entries: Entries = edits.into_iter().map(|(key, value)| (key, value.unwrap())).collect();
    Registry(&entries).register("s", &request(new_format, new)).err()
}

#[test]
fn a_json_schema_does_not_switch_off_the_checks_of_a_subject() {
    assert_eq!(second_version("AVRO", "\"int\"", "JSON", "{}").unwrap().code, 409);
    assert!(second_version("JSON", "true", "JSON", "{}").is_none());
}

#[test]
fn a_new_version_must_read_the_data_of_the_last() {
    let with_field = |field: Value| json!({ "type": "record", "name": "R", "fields": [field] }).to_string();
    let enumeration = |symbols: &[&str]| avro(&json!({ "type": "enum", "name": "E", "symbols": symbols }));
    let [int, long, text] = ["int", "long", "string"].map(|kind| avro(&json!(kind)));
    for (format, old, new, is_compatible) in [
        ("AVRO", int.clone(), long.clone(), true),
        ("AVRO", long, int.clone(), false),
        ("AVRO", int.clone(), text, false),
        ("AVRO", int.clone(), avro(&json!(["null", "int"])), true),
        ("AVRO", avro(&json!(["null", "int"])), int.clone(), false),
        ("AVRO", int.clone(), with_field(json!({ "name": "b", "type": "int" })), false),
        ("AVRO", int.clone(), with_field(json!({ "name": "b", "type": "int", "default": 0 })), true),
        ("AVRO", int, with_field(json!({ "name": "b", "type": "int", "aliases": ["a"] })), true),
        ("AVRO", enumeration(&["A"]), enumeration(&["A", "B"]), true),
        ("AVRO", enumeration(&["A", "B"]), enumeration(&["A"]), false),
        ("PROTOBUF", protobuf("int32 a = 1;"), protobuf("int64 b = 1; string c = 2;"), true),
        ("PROTOBUF", protobuf("int32 a = 1;"), protobuf("string a = 1;"), false),
    ] {
        let code = second_version(format, &old, format, &new).map(|error| error.code);
        assert_eq!(code, (!is_compatible).then_some(409), "{old} then {new}");
    }
}

#[test]
fn avro_compatibility_ignores_logical_types_but_not_invalid_defaults() {
    let decimal = |precision| {
        avro(&json!({ "type": "bytes", "logicalType": "decimal", "precision": precision, "scale": 2 }))
    };
    let fixed = avro(
        &json!({ "type": "fixed", "name": "F", "size": 8, "logicalType": "decimal", "precision": 10, "scale": 2 }),
    );
    let null_default = json!({ "type": "record", "name": "R", "fields": [{ "name": "b", "type": "string", "default": null }] });
    for (new, code) in [(decimal(12), None), (fixed, Some(409)), (null_default.to_string(), Some(42201))] {
        assert_eq!(second_version("AVRO", &decimal(10), "AVRO", &new).map(|error| error.code), code, "{new}");
    }
}

#[test]
fn a_new_json_schema_must_allow_the_values_of_the_last() {
    let closed = |properties: Value| json!({ "type": "object", "properties": properties, "additionalProperties": false });
    let open = |properties: Value| json!({ "type": "object", "properties": properties });
    let [integer, number] = ["integer", "number"].map(|kind| json!({ "type": kind }));
    for (old, new, error) in [
        (closed(json!({ "a": integer })), closed(json!({ "a": number, "b": integer })), None),
        (closed(json!({ "a": number })), closed(json!({ "a": integer })), Some("TYPE_NARROWED")),
        (
            closed(json!({ "a": integer })),
            closed(json!({})),
            Some("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"),
        ),
        (open(json!({})), open(json!({ "a": integer })), Some("PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL")),
        (open(json!({ "a": integer })), open(json!({})), None),
        (json!({ "enum": [1, 2] }), json!({ "enum": [1, 2, 3] }), None),
        (json!({ "enum": [1, 2] }), json!({ "enum": [1] }), Some("ENUM_ARRAY_NARROWED")),
        (json!({ "type": "string" }), json!({ "type": ["string", "null"] }), None),
        (json!({ "type": "string" }), json!({ "type": "string", "maxLength": 3 }), Some("MAX_LENGTH_ADDED")),
    ] {
        let found =
            second_version("JSON", &old.to_string(), "JSON", &new.to_string()).map(|error| error.message);
        assert_eq!(found.is_some(), error.is_some(), "{old} then {new}: {found:?}");
        assert!(found.as_deref().unwrap_or_default().contains(error.unwrap_or_default()), "{found:?}");
    }
}

/// Registers each body under one subject, and returns the numbers of the versions with the registry's entries.
fn register_all(bodies: &[Value]) -> (Vec<i32>, Entries) {
    let mut entries = Entries::new();
    let mut numbers = Vec::new();
    for body in bodies {
        let request: Registration = serde_json::from_value(body.clone()).unwrap();
        let (version, edits) = Registry(&entries).register("s", &request).unwrap();
        entries.extend(edits.into_iter().map(|(key, value)| (key, value.unwrap())));
        assert_eq!(Registry(&entries).look_up("s", &request, false).unwrap().number, version.number);
        numbers.push(version.number);
    }
    (numbers, entries)
}

#[test]
fn two_spellings_are_one_version_but_each_attribute_makes_another() {
    let with_enum = |namespace: Option<&str>, doc: &str| {
        let mut kind = json!({ "type": "enum", "name": "E", "symbols": ["A"], "doc": doc });
        if let Some(namespace) = namespace {
            kind["namespace"] = json!(namespace);
        }
        let record = json!({ "type": "record", "name": "R", "namespace": "n", "fields": [{ "name": "a", "type": kind }] });
        json!({ "schema": record.to_string() })
    };
    assert_eq!(
        register_all(&[with_enum(Some("n"), "x"), with_enum(None, "x"), with_enum(None, "y")]).0,
        [1, 1, 2]
    );
    assert_eq!(
        register_all(&[json!({ "schema": r#"{"type":"string"}"# }), json!({ "schema": r#""string""# })]).0,
        [1, 1]
    );

    let bodies = [
        "int32 a = 1;",
        "int32  a=1; /* b */",
        "int32 a = 1; reserved 2;",
        r#"int32 a = 1 [json_name = "b"];"#,
    ]
    .map(|fields| json!({ "schemaType": "PROTOBUF", "schema": protobuf(fields) }));
    assert_eq!(register_all(&bodies).0, [1, 1, 2, 3]);
}

#[test]
fn a_version_inherits_the_rules_that_its_registration_leaves_out() {
    let rules = json!({ "domainRules": [{ "name": "encrypt" }] });
    let [int, long] = ["int", "long"].map(|kind| avro(&json!(kind)));
    let (numbers, entries) = register_all(&[
        json!({ "schema": int, "ruleSet": rules }),
        json!({ "schema": int }),
        json!({ "schema": long }),
    ]);
    assert_eq!(numbers, [1, 1, 2]);
    assert_eq!(entries.values().filter(|entry| entry.to_string().contains("encrypt")).count(), 2);
}

#[test]
fn bare_bytes_have_no_length_and_a_map_counts_among_nested_messages_only_in_a_descriptor() {
    let json_of = |schema: &Schema, payload: &[u8]| {
        let value = [b"\0\0\0\0\x01", payload].concat();
        let mut json = Vec::new();
        schema.decode(Framed::find(&value, None).unwrap(), Role::Value, &mut json, &mut 1000).unwrap();
        String::from_utf8(json).unwrap()
    };
    let bytes = Schema::compile(&Source::new(Format::Avro, r#""bytes""#)).unwrap();
    assert!(json_of(&bytes, b"\x04AB").contains("BEFC"));

    let text = protobuf(
        "map<string, int32> m = 1; message Line { int32 line = 1; } message Refund { int32 refund = 1; }",
    );
    let (_, entries) = register_all(&[json!({ "schemaType": "PROTOBUF", "schema": text })]);
    let registry = Registry(&entries);
    let stored = registry.schema(registry.versions("s", false).unwrap()[0].id).unwrap();
    let descriptor = registry.text(&stored, true).unwrap();
    for (text, field) in [(text, "refund"), (descriptor, "line")] {
        let schema = Schema::compile(&Source::new(Format::Protobuf, &text)).unwrap();
        assert!(json_of(&schema, b"\x04\0\x02\x08\x05").contains(&format!(r#""{field}":5"#)), "{field}");
    }
}

/// Returns why a JSON schema cannot follow another, or nothing.
fn json_refusal(old: &Value, new: &Value) -> String {
    second_version("JSON", &old.to_string(), "JSON", &new.to_string()).map_or_default(|error| error.message)
}

#[test]
fn a_changed_type_is_found_behind_each_kind_of_reference_and_pattern() {
    for template in [
        r##"{"$ref":"#/definitions/L%3Cx%3E","definitions":{"L<x>":{"type":"T"}}}"##,
        r##"{"$ref":"#x","definitions":{"x":{"$id":"#x","type":"T"}}}"##,
        r##"{"$ref":"#x","$defs":{"x":{"$anchor":"x","type":"T"}}}"##,
        r#"{"$ref":"urn:x:addr","$defs":{"x":{"$id":"urn:x:addr","type":"T"}}}"#,
        r#"{"$id":"http://h/a/b","$ref":"../c","$defs":{"x":{"$id":"http://h/c","type":"T"}}}"#,
        r##"{"$ref":"urn:x","$defs":{"y":{},"x":{"$id":"urn:x","$ref":"#/$defs/y","$defs":{"y":{"type":"T"}}}}}"##,
        r##"{"$ref":"#/$defs/x","type":"T","$defs":{"x":{}}}"##,
        r##"{"$ref":"#/$defs/x","unevaluatedProperties":false,"$defs":{"x":{"properties":{"a":{"type":"T"}}}}}"##,
        r#"{"patternProperties":{"^a":{"type":"T"}}}"#,
        r#"{"properties":{"a":{}},"patternProperties":{"^(?!b)":{"type":"T"}}}"#,
    ] {
        let [string, integer, number] = ["string", "integer", "number"]
            .map(|kind| serde_json::from_str::<Value>(&template.replace('T', kind)).unwrap());
        assert!(json_refusal(&string, &integer).contains("TYPE_CHANGED"), "{template}");
        assert_eq!(json_refusal(&integer, &number), "", "{template}");
    }
    let draft_7 = |kind: &str| json!({ "$schema": "http://json-schema.org/draft-07/schema#", "$ref": "#/x", "type": kind, "x": {} });
    assert_eq!(json_refusal(&draft_7("string"), &draft_7("integer")), "");
}

#[test]
fn a_pattern_is_compared_with_all_that_it_may_match() {
    let closed = |patterns: Value| json!({ "patternProperties": patterns, "additionalProperties": false });
    let [string, integer] = ["string", "integer"].map(|kind| json!({ "type": kind }));
    let old = closed(json!({ "^a": string }));
    assert_eq!(json_refusal(&old, &closed(json!({ "^a": string, "^b": integer }))), "");
    assert!(json_refusal(&old, &closed(json!({ "^a": string, "b$": integer }))).contains("may overlap"));
    assert!(json_refusal(&old, &closed(json!({}))).contains("REMOVED_FROM_CLOSED"));
}

#[test]
fn a_reference_without_one_target_is_compatible_only_in_the_same_document() {
    let twice = json!({ "x": { "$anchor": "x" }, "y": { "$anchor": "x", "type": "null" } });
    for reference in ["other.json", "#/missing", "#x", "#/items"] {
        let schema = |title: &str| json!({ "title": title, "items": { "$ref": reference }, "$defs": twice });
        assert!(json_refusal(&schema("a"), &schema("b")).contains("cannot be resolved"), "{reference}");
        let body = |owner: &str| json!({ "schemaType": "JSON", "schema": schema("a").to_string(), "metadata": { "owner": owner } });
        assert_eq!(register_all(&[body("a"), body("b")]).0, [1, 2]);
    }
}

#[test]
fn numbers_count_with_all_their_digits() {
    let field = r#"{"type":"record","name":"R","fields":[{"name":"a","type":"double","default":#}]}"#;
    for (format, template, numbers, is_same) in [
        ("JSON", r#"{"maximum":#}"#, ["99999999999999999999", "100000000000000000000"], false),
        ("JSON", r#"{"const":#}"#, ["0.1", "0.10000000000000000001"], false),
        ("JSON", r#"{"const":#}"#, ["0.10000000000000000001", r#""\u00000.10000000000000000001e0""#], false),
        ("JSON", r#"{"const":#}"#, ["0.10000000000000000001", "1.00000000000000000010e-1"], true),
        (
            "AVRO",
            r#"{"type":"int","x":#}"#,
            ["10000000000000000000000000", "10000000000000000000000001"],
            false,
        ),
        ("AVRO", field, ["0.0", "-0.0"], false),
        ("AVRO", field, ["3.14159265358979323846", "3.141592653589793"], true),
    ] {
        let mut entries = Entries::new();
        let ids = numbers.map(|number| {
            let body = json!({ "schemaType": format, "schema": template.replace('#', number) });
            let (version, edits) =
                Registry(&entries).register(number, &serde_json::from_value(body).unwrap()).unwrap();
            entries.extend(edits.into_iter().map(|(key, value)| (key, value.unwrap())));
            version.id
        });
        assert_eq!(ids[0] == ids[1], is_same, "{numbers:?}");
    }

    for (keyword, wide, narrow) in [
        ("maximum", "9007199254740993", "9007199254740992"),
        ("maximum", "100000000000000000000", "99999999999999999999"),
        ("minimum", "-0.10000000000000000001", "-0.1"),
        ("minimum", "0", "1e-999"),
        ("multipleOf", "0.1", "0.3"),
        ("multipleOf", "0.25", "1e30"),
    ] {
        let [wide, narrow] = [wide, narrow].map(|number| format!(r#"{{"{keyword}":{number}}}"#));
        assert_eq!(second_version("JSON", &narrow, "JSON", &wide), None);
        assert_eq!(second_version("JSON", &wide, "JSON", &narrow).unwrap().code, 409, "{narrow}");
    }
}

#[test]
fn the_work_of_a_json_check_is_bounded() {
    let any = |count: usize| json!({ "anyOf": vec![json!({}); count] });
    assert_eq!(json_refusal(&any(20_000), &any(20_001)), "");
    let mut nulls = vec![json!({ "type": "null" }); 20_000];
    let old = json!({ "anyOf": nulls });
    nulls.fill(json!(false));
    nulls.insert(0, json!({}));
    assert!(json_refusal(&old, &json!({ "anyOf": nulls })).contains("too large to be checked"));

    let wrapped = |kind: &str| (0..20).fold(json!({ "type": kind }), |inner, _| json!({ "allOf": [inner] }));
    assert!(json_refusal(&wrapped("string"), &wrapped("integer")).contains("too large to be checked"));

    let chain = |kind: &str| {
        let link = |n: usize| json!({ "properties": { "a": { "$ref": format!("#/links/{n}") } } });
        json!({ "$ref": "#/links/0", "links": (1..500).map(link).chain([json!({ "type": kind })]).collect::<Value>() })
    };
    assert!(json_refusal(&chain("string"), &chain("integer")).contains("too large to be checked"));

    let constants: Vec<Value> = (0..800).map(|n| json!({ "const": n })).collect();
    let reversed: Vec<&Value> = constants.iter().rev().collect();
    assert_eq!(json_refusal(&json!({ "oneOf": constants }), &json!({ "oneOf": reversed })), "");
}

#[test]
fn a_pattern_is_compiled_once_and_has_ascii_classes() {
    let words = json!({ "patternProperties": { r"^\w{1,20}$": {} }, "additionalProperties": false });
    let closed = |properties: Value| json!({ "properties": properties, "additionalProperties": false });
    assert_eq!(json_refusal(&closed((0..6000).map(|n| (format!("p{n}"), json!({}))).collect()), &words), "");
    assert!(json_refusal(&closed(json!({ "é": {} })), &words).contains("REMOVED_FROM_CLOSED"));
}

#[test]
fn a_schema_is_measured_before_it_is_parsed() {
    use base64::Engine;

    // Each text ends with a syntax error, which a parser would report instead.
    let descriptor = base64::prelude::BASE64_STANDARD.encode([b"\x22\0".repeat(2001), vec![0xff]].concat());
    for (format, old, new, cause) in [
        ("PROTOBUF", "", "message M { int32 a = 1; }".repeat(2001) + "}", "at most 2000 messages"),
        ("PROTOBUF", "", format!("enum E {{ {}", "V = 1;".repeat(20_001)), "20000 fields"),
        ("PROTOBUF", "", format!("message M {{ reserved {}", "1,".repeat(20_001)), "20000 fields"),
        ("PROTOBUF", "", "option a = 1;".repeat(60_000) + "}", "at most 300000 words"),
        ("PROTOBUF", "", descriptor, "at most 2000 messages"),
        ("JSON", "{}", format!("[{}", "{},".repeat(40_000)), "at most 40000 JSON objects"),
        ("AVRO", "\"int\"", format!("[{}", "{},".repeat(100_000)), "at most 100000 JSON objects"),
    ] {
        let error = second_version(format, old, format, &new).unwrap();
        assert!(error.code == 42201 && error.message.contains(cause), "{}", error.message);
    }

    let messages: Vec<String> = (0..2000)
        .map(|n| format!("message M{n} {{ /* enum A {{}} */ optional string message = 1 [default = ';enum B {{']; }} // enum C {{\n"))
        .collect();
    assert_eq!(second_version("PROTOBUF", "", "PROTOBUF", &messages.concat()), None);
}
