//! Reads the fields of a message from JSON. Any of them may be null, and any number may stand in quotes. Keys may also have
//! the underscores of the `.proto` files, as the libraries of protobuf allow.

use std::fmt;
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use prost::bytes::Bytes;
use serde::Deserialize;
use serde::de::{Deserializer, Error, Visitor};
use serde_json::value::RawValue;

/// The bytes of a text, which need not be UTF-8.
pub(crate) struct Text(pub(crate) Bytes);

/// A number of this type.
pub(crate) struct Number<T>(pub(crate) T);

/// A whole number. JavaScript also calls those whole that need more than 64 bits.
pub(crate) struct Whole(pub(crate) Result<i64, f64>);

/// The bytes that a text in Base64 stands for.
pub(crate) struct Binary(pub(crate) Bytes);

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Text, D::Error> {
        struct Any;
        impl Visitor<'_> for Any {
            type Value = Text;

            fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                out.write_str("a text")
            }

            fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Text, E> {
                Ok(Text(Bytes::copy_from_slice(bytes)))
            }
        }
        from.deserialize_bytes(Any)
    }
}

impl<'de, T: FromStr> Deserialize<'de> for Number<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Number<T>, D::Error> {
        parse(<&RawValue>::deserialize(from)?.get().trim_matches('"')).map(Number)
    }
}

impl<'de> Deserialize<'de> for Whole {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Whole, D::Error> {
        let text = <&RawValue>::deserialize(from)?.get().trim_matches('"');
        parse::<i64, D::Error>(text).map(Ok).or_else(|_| parse(text).map(Err)).map(Whole)
    }
}

impl<'de> Deserialize<'de> for Binary {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Binary, D::Error> {
        base64(&Text::deserialize(from)?.0)
            .map(Binary)
            .ok_or_else(|| D::Error::custom("bytes are not in Base64"))
    }
}

/// A whole number may be written as `5.0` or `1e3`.
fn parse<T: FromStr, E: Error>(text: &str) -> Result<T, E> {
    let whole = || text.parse::<f64>().ok()?.to_string().parse().ok();
    let wrong = || {
        E::custom(format!(
            "{:?} is no number of its field's type",
            text.split_at(text.floor_char_boundary(40)).0
        ))
    };
    text.parse().ok().or_else(whole).ok_or_else(wrong)
}

/// Reads both alphabets, with or without padding.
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

pub(crate) fn any<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(from: D) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

pub(crate) fn text<'de, D: Deserializer<'de>>(from: D) -> Result<Bytes, D::Error> {
    Ok(Option::<Text>::deserialize(from)?.map(|text| text.0).unwrap_or_default())
}

pub(crate) fn texts<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Bytes>, D::Error> {
    Ok(any::<_, Vec<Text>>(from)?.into_iter().map(|text| text.0).collect())
}

/// OTLP has hexadecimal digits here. The libraries of protobuf write Base64, which ends with `=` for both lengths of an id.
pub(crate) fn id<'de, D: Deserializer<'de>>(from: D) -> Result<Bytes, D::Error> {
    let text = text(from)?;
    let bytes = if text.ends_with(b"=") { base64(&text) } else { hex::decode(text).ok().map(Bytes::from) };
    bytes.ok_or_else(|| D::Error::custom("an id does not consist of hexadecimal digits"))
}

pub(crate) fn optional<'de, D: Deserializer<'de>, T: FromStr>(from: D) -> Result<Option<T>, D::Error> {
    Ok(Option::<Number<T>>::deserialize(from)?.map(|number| number.0))
}

pub(crate) fn number<'de, D: Deserializer<'de>, T: FromStr + Default>(from: D) -> Result<T, D::Error> {
    optional(from).map(Option::unwrap_or_default)
}

pub(crate) fn numbers<'de, D: Deserializer<'de>, T: FromStr>(from: D) -> Result<Vec<T>, D::Error> {
    Ok(any::<_, Vec<Number<T>>>(from)?.into_iter().map(|number| number.0).collect())
}

/// Reads the number of an enumeration. The libraries of protobuf write a name such as `SPAN_KIND_SERVER`, whose last word is
/// among `words`.
pub(crate) fn choice<'de, D: Deserializer<'de>>(from: D, words: &[&str]) -> Result<i32, D::Error> {
    let Some(given) = Option::<&RawValue>::deserialize(from)? else { return Ok(0) };
    let text = given.get().trim_matches('"');
    let last = text.rsplit('_').next().unwrap_or_default();
    (0..)
        .zip(words)
        .find(|(_, word)| word.eq_ignore_ascii_case(last))
        .map_or_else(|| parse(text), |(number, _)| Ok(number))
}
