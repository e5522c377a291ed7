//! The messages that all signals share: values, attributes, resources and scopes.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use intake::push_json_string;
use prost::bytes::Bytes;
use prost::{Message, Oneof};
use serde::Deserialize;

use crate::json::{self, Base64Bytes, IntValue, Number, RawString};
use crate::object_writer::{ObjectWriter, close, write_array, write_double, write_scalar};

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "an object")]
pub(crate) struct Resource {
    #[prost(message, repeated, tag = "1")]
    #[serde(deserialize_with = "json::any")]
    attributes: Vec<KeyValue>,
    #[prost(uint32, tag = "2")]
    #[serde(deserialize_with = "json::number", alias = "dropped_attributes_count")]
    dropped_attributes_count: u32,
    #[prost(message, repeated, tag = "3")]
    #[serde(deserialize_with = "json::any", alias = "entity_refs")]
    entity_refs: Vec<Entity>,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "an object")]
struct Entity {
    #[prost(bytes = "bytes", tag = "1")]
    #[serde(deserialize_with = "json::text", alias = "schema_url")]
    schema_url: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    #[serde(deserialize_with = "json::text")]
    r#type: Bytes,
    #[prost(bytes = "bytes", repeated, tag = "3")]
    #[serde(deserialize_with = "json::texts", alias = "id_keys")]
    id_keys: Vec<Bytes>,
    #[prost(bytes = "bytes", repeated, tag = "4")]
    #[serde(deserialize_with = "json::texts", alias = "description_keys")]
    description_keys: Vec<Bytes>,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "an object")]
pub(crate) struct Scope {
    #[prost(bytes = "bytes", tag = "1")]
    #[serde(deserialize_with = "json::text")]
    name: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    #[serde(deserialize_with = "json::text")]
    version: Bytes,
    #[prost(message, repeated, tag = "3")]
    #[serde(deserialize_with = "json::any")]
    attributes: Vec<KeyValue>,
    #[prost(uint32, tag = "4")]
    #[serde(deserialize_with = "json::number", alias = "dropped_attributes_count")]
    dropped_attributes_count: u32,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "an object")]
pub(crate) struct KeyValue {
    #[prost(bytes = "bytes", tag = "1")]
    #[serde(deserialize_with = "json::text")]
    key: Bytes,
    #[prost(message, optional, tag = "2")]
    value: Option<AnyValue>,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(from = "AnyValueJson")]
pub(crate) struct AnyValue {
    #[prost(oneof = "Value", tags = "1, 2, 3, 4, 5, 6, 7")]
    value: Option<Value>,
}

#[derive(Clone, PartialEq, Oneof)]
enum Value {
    #[prost(bytes = "bytes", tag = "1")]
    Text(Bytes),
    #[prost(bool, tag = "2")]
    Bool(bool),
    #[prost(int64, tag = "3")]
    Int(i64),
    #[prost(double, tag = "4")]
    Double(f64),
    #[prost(message, tag = "5")]
    Array(Values),
    #[prost(message, tag = "6")]
    Map(KeyValues),
    #[prost(bytes = "bytes", tag = "7")]
    Bytes(Bytes),
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "an object")]
struct Values {
    #[prost(message, repeated, tag = "1")]
    #[serde(deserialize_with = "json::any")]
    values: Vec<AnyValue>,
}

#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "an object")]
struct KeyValues {
    #[prost(message, repeated, tag = "1")]
    #[serde(deserialize_with = "json::any")]
    values: Vec<KeyValue>,
}

/// The JSON form of `AnyValue`, with one optional field per variant.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", expecting = "an object")]
#[expect(clippy::struct_field_names, reason = "these are the keys of the protocol")]
struct AnyValueJson {
    #[serde(alias = "string_value")]
    string_value: Option<RawString>,
    #[serde(alias = "bool_value")]
    bool_value: Option<bool>,
    #[serde(alias = "int_value")]
    int_value: Option<IntValue>,
    #[serde(alias = "double_value")]
    double_value: Option<Number<f64>>,
    #[serde(alias = "array_value")]
    array_value: Option<Values>,
    #[serde(alias = "kvlist_value")]
    kvlist_value: Option<KeyValues>,
    #[serde(alias = "bytes_value")]
    bytes_value: Option<Base64Bytes>,
}

impl From<AnyValueJson> for AnyValue {
    fn from(json: AnyValueJson) -> AnyValue {
        let variants = [
            json.string_value.map(|text| Value::Text(text.0)),
            json.bool_value.map(Value::Bool),
            json.int_value.map(|number| number.0.map_or_else(Value::Double, Value::Int)),
            json.double_value.map(|number| Value::Double(number.0)),
            json.array_value.map(Value::Array),
            json.kvlist_value.map(Value::Map),
            json.bytes_value.map(|bytes| Value::Bytes(bytes.0)),
        ];
        AnyValue { value: variants.into_iter().flatten().next() }
    }
}

impl Resource {
    /// Writes the `service_name` column. Queries usually filter on it, so it comes near the start of the row.
    pub(crate) fn write_service(&self, row: &mut ObjectWriter<'_>) {
        let service = self.attributes.iter().rfind(|pair| pair.key == "service.name");
        if let Some(AnyValue { value: Some(Value::Text(name)) }) =
            service.and_then(|pair| pair.value.as_ref())
        {
            row.string("service_name", name);
        }
    }

    pub(crate) fn write(&self, row: &mut ObjectWriter<'_>) {
        row.attributes("resource", &self.attributes);
        row.nonzero_integer("resource_dropped_attributes_count", self.dropped_attributes_count);
        row.objects("resource_entities", &self.entity_refs, |entity, object| {
            object.string("type", &entity.r#type);
            object.string("schema_url", &entity.schema_url);
            object.array("id_keys", &entity.id_keys, |out, key| push_json_string(out, key));
            object.array("description_keys", &entity.description_keys, |out, key| push_json_string(out, key));
        });
    }
}

impl Scope {
    pub(crate) fn write(&self, row: &mut ObjectWriter<'_>) {
        row.string("scope_name", &self.name);
        row.string("scope_version", &self.version);
        row.attributes("scope_attributes", &self.attributes);
        row.nonzero_integer("scope_dropped_attributes_count", self.dropped_attributes_count);
    }
}

impl ObjectWriter<'_> {
    pub(crate) fn attributes(&mut self, key: &str, attributes: &[KeyValue]) {
        if !attributes.is_empty() {
            self.entry(key, |out| write_map(out, attributes));
        }
    }
}

impl AnyValue {
    /// Writes the value as a log record's body. `body` is a string column, so `body_type` records the original type of
    /// other values.
    pub(crate) fn write_as_body(&self, row: &mut ObjectWriter<'_>) {
        let kind = match &self.value {
            None => return,
            Some(Value::Text(text)) => return row.entry("body", |out| push_json_string(out, text)),
            Some(Value::Bool(_)) => "bool",
            Some(Value::Int(_)) => "int",
            Some(Value::Double(_)) => "double",
            Some(Value::Array(_)) => "array",
            Some(Value::Map(_)) => "map",
            Some(Value::Bytes(_)) => "bytes",
        };
        let mut json = Vec::new();
        self.write(&mut json);
        if json.starts_with(b"\"") {
            row.entry("body", |out| out.extend_from_slice(&json));
        } else {
            row.string("body", &unescape_lone_surrogates(&json));
        }
        row.string("body_type", kind.as_bytes());
    }

    fn write(&self, out: &mut Vec<u8>) {
        match &self.value {
            None => out.extend_from_slice(b"null"),
            Some(Value::Text(text)) => push_json_string(out, text),
            Some(Value::Bool(value)) => write_scalar(out, value),
            Some(Value::Int(number)) => write_scalar(out, number),
            Some(Value::Double(number)) if number.is_finite() => write_scalar(out, number),
            Some(Value::Double(number)) => {
                out.push(b'"');
                write_double(out, *number);
                out.push(b'"');
            }
            Some(Value::Array(array)) => write_array(out, &array.values, |out, value| value.write(out)),
            Some(Value::Map(map)) => write_map(out, &map.values),
            Some(Value::Bytes(bytes)) => push_json_string(out, BASE64.encode(bytes).as_bytes()),
        }
    }
}

/// Replaces the `\u` escapes of lone surrogates in `json` by their raw bytes. When `json` is then written as a JSON
/// string, they remain invalid characters, instead of becoming a literal backslash and digits.
fn unescape_lone_surrogates(json: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(json.len());
    let mut rest = json;
    loop {
        let surrogate = rest
            .strip_prefix(br"\ud")
            .and_then(|digits| u16::from_str_radix(str::from_utf8(digits.get(..3)?).ok()?, 16).ok());
        let len = match surrogate {
            Some(surrogate) => {
                out.extend([
                    0xed,
                    0x80 | (surrogate >> 6).to_le_bytes()[0],
                    0x80 | (surrogate & 0x3f).to_le_bytes()[0],
                ]);
                rest = rest.get(6..).unwrap_or_default();
                continue;
            }
            None if rest.starts_with(b"\\") => 2,
            None => 1,
        };
        let Some(verbatim) = rest.split_off(..len) else { return out };
        out.extend_from_slice(verbatim);
    }
}

fn write_map(out: &mut Vec<u8>, attributes: &[KeyValue]) {
    out.push(b'{');
    for KeyValue { key, value } in attributes {
        push_json_string(out, key);
        out.push(b':');
        value.as_ref().unwrap_or(&AnyValue::default()).write(out);
        out.push(b',');
    }
    close(out, b'}');
}
