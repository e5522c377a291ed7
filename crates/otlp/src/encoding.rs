//! `Encoding`: protobuf or JSON. Requests are decoded one nested message at a time, because a decoded message can take
//! 80 times its encoded size.

use intake::{Error, raw_json};
use prost::Message;
use prost::bytes::Bytes;
use serde::de::DeserializeOwned;

use crate::protobuf;

/// The encoding of a request and its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// Binary protobuf.
    Protobuf,
    /// OTLP/JSON, with lower camel case keys and hexadecimal ids.
    Json,
}

/// Identifies a field that contains nested messages, in both encodings.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Field {
    number: u64,
    pub(crate) json_key: &'static str,
}

impl Field {
    pub(crate) const fn new(number: u64, json_key: &'static str) -> Field {
        Field { number, json_key }
    }

    /// Returns whether a member of a JSON object has this field's key, in lower camel case or in snake case.
    pub(crate) fn matches(self, entry: &raw_json::Entry<'_>) -> bool {
        entry.has_key(self.json_key) || (entry.key.contains(&b'_') && entry.has_key(&self.snake_case_key()))
    }

    fn snake_case_key(self) -> String {
        let mut key = String::new();
        for letter in self.json_key.chars() {
            if letter.is_ascii_uppercase() {
                key.push('_');
            }
            key.push(letter.to_ascii_lowercase());
        }
        key
    }
}

impl Encoding {
    /// Parses a `Content-Type` header.
    ///
    /// # Errors
    /// [`Error::Unsupported`].
    pub fn parse(content_type: &str) -> Result<Encoding, Error> {
        match content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase().as_str() {
            "application/x-protobuf" | "application/protobuf" => Ok(Encoding::Protobuf),
            "application/json" => Ok(Encoding::Json),
            other => Err(Error::Unsupported(format!(
                "OTLP requires the Content-Type application/x-protobuf or application/json, not {other:?}"
            ))),
        }
    }

    /// Returns the media type for the `Content-Type` header.
    pub fn media_type(self) -> &'static str {
        match self {
            Encoding::Protobuf => "application/x-protobuf",
            Encoding::Json => "application/json",
        }
    }

    /// Calls `visit` for each nested message in the given fields, with the field's index in `fields` and the encoded
    /// message.
    pub(crate) fn for_each_message(
        self,
        message: &Bytes,
        fields: &[Field],
        mut visit: impl FnMut(usize, Bytes) -> Result<(), Error>,
    ) -> Result<(), Error> {
        if self == Encoding::Protobuf {
            let mut rest = &message[..];
            while !rest.is_empty() {
                let malformed =
                    || Error::Malformed("the protobuf is malformed, or is not an OTLP request".to_owned());
                let (number, content) = protobuf::next_field(&mut rest).ok_or_else(malformed)?;
                if let Some(index) = fields.iter().position(|field| field.number == number) {
                    visit(index, message.slice_ref(content.ok_or_else(malformed)?))?;
                }
            }
            return Ok(());
        }
        if !message.starts_with(b"{") {
            return Err(Error::Malformed(
                "the JSON has a value of another type where OTLP requires an object".to_owned(),
            ));
        }
        for entry in raw_json::entries(message) {
            match (fields.iter().position(|field| field.matches(&entry)), entry.value) {
                (None, _) | (_, b"null") => {}
                (Some(index), [b'[', ..]) => {
                    raw_json::elements(entry.value)
                        .try_for_each(|nested| visit(index, message.slice_ref(nested)))?;
                }
                (Some(index), nested) => visit(index, message.slice_ref(nested))?,
            }
        }
        Ok(())
    }

    /// Decodes the fields that `T` declares, and skips all others.
    pub(crate) fn decode<T: Message + Default + DeserializeOwned>(self, message: Bytes) -> Result<T, String> {
        match self {
            Encoding::Protobuf => T::decode(message).map_err(|error| error.to_string()),
            Encoding::Json => serde_json::from_slice(&message).map_err(|error| error.to_string()),
        }
    }

    /// Returns an upper bound on the number of nested messages. Counting may stop early once it exceeds `count_max`.
    pub(crate) fn count_messages(self, message: &[u8], count_max: usize) -> usize {
        match self {
            Encoding::Protobuf => protobuf::count_nested_fields(message, count_max),
            Encoding::Json => message.iter().filter(|byte| matches!(byte, b'{' | b'[')).count(),
        }
    }
}
