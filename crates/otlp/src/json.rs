//! Lenient serde deserializers for OTLP/JSON. Any field may be null, and any number may be quoted. Keys may also be in
//! the snake case of the `.proto` files, as protobuf libraries allow.

use std::fmt;
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use prost::bytes::Bytes;
use serde::Deserialize;
use serde::de::{Deserializer, Error, Visitor};
use serde_json::value::RawValue;

/// The bytes of a JSON string, which need not be valid UTF-8.
pub(crate) struct RawString(pub(crate) Bytes);

/// A number that may be quoted.
pub(crate) struct Number<T>(pub(crate) T);

/// The `intValue` of an OTLP `AnyValue`. JavaScript exporters also send integers beyond 64 bits, which are kept as
/// `Err(f64)`.
pub(crate) struct IntValue(pub(crate) Result<i64, f64>);

/// The decoded bytes of a Base64 string.
pub(crate) struct Base64Bytes(pub(crate) Bytes);

impl<'de> Deserialize<'de> for RawString {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<RawString, D::Error> {
        struct Any;
        impl Visitor<'_> for Any {
            type Value = RawString;

            fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                out.write_str("a string")
            }

            fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<RawString, E> {
                Ok(RawString(Bytes::copy_from_slice(bytes)))
            }
        }
        deserializer.deserialize_bytes(Any)
    }
}

impl<'de, T: FromStr> Deserialize<'de> for Number<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Number<T>, D::Error> {
        parse_number(<&RawValue>::deserialize(deserializer)?.get().trim_matches('"')).map(Number)
    }
}

impl<'de> Deserialize<'de> for IntValue {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<IntValue, D::Error> {
        let text = <&RawValue>::deserialize(from)?.get().trim_matches('"');
        if let Ok(integer) = parse_number::<i64, D::Error>(text) {
            return Ok(IntValue(Ok(integer)));
        }
        let float = parse_number::<f64, D::Error>(text)?;
        Ok(IntValue(Err(float)))
    }
}

impl<'de> Deserialize<'de> for Base64Bytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Base64Bytes, D::Error> {
        base64(&RawString::deserialize(deserializer)?.0)
            .map(Base64Bytes)
            .ok_or_else(|| D::Error::custom("a bytes value is not valid Base64"))
    }
}

/// Parses a number. Integers may also be written as floats, such as `5.0` or `1e3`.
fn parse_number<T: FromStr, E: Error>(text: &str) -> Result<T, E> {
    let via_float = || text.parse::<f64>().ok()?.to_string().parse().ok();
    let invalid = || {
        E::custom(format!(
            "{:?} is not a valid number for its field's type",
            text.split_at(text.floor_char_boundary(40)).0
        ))
    };
    text.parse().ok().or_else(via_float).ok_or_else(invalid)
}

/// Decodes standard or URL-safe Base64, with or without padding.
fn base64(text: &[u8]) -> Option<Bytes> {
    let standard = |byte: &u8| match byte {
        b'-' => b'+',
        b'_' => b'/',
        other => *other,
    };
    STANDARD_NO_PAD
        .decode(text.iter().filter(|byte| **byte != b'=').map(standard).collect::<Vec<_>>())
        .ok()
        .map(Bytes::from)
}

/// Deserializes any type, and reads null as its default.
pub(crate) fn any<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    deserializer: D,
) -> Result<T, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

pub(crate) fn text<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    Ok(Option::<RawString>::deserialize(deserializer)?.map_or_default(|text| text.0))
}

pub(crate) fn texts<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Bytes>, D::Error> {
    Ok(any::<_, Vec<RawString>>(deserializer)?.into_iter().map(|text| text.0).collect())
}

/// Deserializes a trace or span id. OTLP specifies hexadecimal, but generic protobuf libraries write Base64, which ends
/// with `=` for both id lengths.
pub(crate) fn id<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    decode_id(&text(deserializer)?)
        .ok_or_else(|| D::Error::custom("an id does not consist of hexadecimal digits"))
}

/// Like [`id`], but reads any value that is no id as absent.
pub(crate) fn optional_id<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    let raw = <&RawValue>::deserialize(deserializer)?;
    let text = serde_json::from_str::<RawString>(raw.get()).ok();
    Ok(text.and_then(|text| decode_id(&text.0)).unwrap_or_default())
}

fn decode_id(text: &[u8]) -> Option<Bytes> {
    if text.ends_with(b"=") { base64(text) } else { hex::decode(text).ok().map(Bytes::from) }
}

pub(crate) fn optional<'de, D: Deserializer<'de>, T: FromStr>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    Ok(Option::<Number<T>>::deserialize(deserializer)?.map(|number| number.0))
}

pub(crate) fn number<'de, D: Deserializer<'de>, T: FromStr + Default>(
    deserializer: D,
) -> Result<T, D::Error> {
    optional(deserializer).map(Option::unwrap_or_default)
}

pub(crate) fn numbers<'de, D: Deserializer<'de>, T: FromStr>(deserializer: D) -> Result<Vec<T>, D::Error> {
    Ok(any::<_, Vec<Number<T>>>(deserializer)?.into_iter().map(|number| number.0).collect())
}

/// Deserializes an enum value. Besides its number, accepts a name such as `SPAN_KIND_SERVER`, as protobuf libraries
/// write it. The name's last word is looked up in `names`.
pub(crate) fn enum_value<'de, D: Deserializer<'de>>(
    deserializer: D,
    names: &[&str],
) -> Result<i32, D::Error> {
    let Some(raw) = Option::<&RawValue>::deserialize(deserializer)? else { return Ok(0) };
    let text = raw.get().trim_matches('"');
    let last = text.rsplit('_').next().unwrap_or_default();
    match (0..).zip(names).find(|(_, name)| name.eq_ignore_ascii_case(last)) {
        Some((number, _)) => Ok(number),
        None => parse_number(text),
    }
}
