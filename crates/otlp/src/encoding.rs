//! `Encoding`: protobuf or JSON. Both are read one message at a time, because a decoded message may take eighty times its bytes.

use intake::{Error, parts};
use prost::Message;
use prost::bytes::Bytes;
use serde::de::DeserializeOwned;

use crate::protobuf;

/// How a request and its answer are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// The binary form.
    Protobuf,
    /// The form with keys in lower camel case, and ids as hexadecimal digits.
    Json,
}

/// A field with messages: its number, and its key in JSON.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Field(pub(crate) u64, pub(crate) &'static str);

impl Field {
    /// Returns whether an entry has its key, in lower camel case or with underscores.
    pub(crate) fn is(self, entry: &parts::Entry<'_>) -> bool {
        let snake = |letter: char| {
            letter.is_ascii_uppercase().then_some('_').into_iter().chain([letter.to_ascii_lowercase()])
        };
        entry.is(self.1)
            || (entry.key.contains(&b'_') && entry.is(&self.1.chars().flat_map(snake).collect::<String>()))
    }
}

impl Encoding {
    /// Reads the value of `Content-Type`.
    ///
    /// # Errors
    /// [`Error::Unsupported`].
    pub fn parse(content_type: &str) -> Result<Encoding, Error> {
        match content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase().as_str() {
            "application/x-protobuf" | "application/protobuf" => Ok(Encoding::Protobuf),
            "application/json" => Ok(Encoding::Json),
            other => Err(Error::Unsupported(format!(
                "OTLP needs the Content-Type application/x-protobuf or application/json, and not {other:?}"
            ))),
        }
    }

    /// Returns its media type.
    pub fn media_type(self) -> &'static str {
        match self {
            Encoding::Protobuf => "application/x-protobuf",
            Encoding::Json => "application/json",
        }
    }

    /// Calls a function with the bytes of each message in some fields, and with the place of its field among them.
    pub(crate) fn each(
        self,
        message: &Bytes,
        fields: &[Field],
        mut take: impl FnMut(usize, Bytes) -> Result<(), Error>,
    ) -> Result<(), Error> {
        if self == Encoding::Protobuf {
            let mut rest = &message[..];
            while !rest.is_empty() {
                let broken = || Error::Broken("the protobuf is broken, or no request of OTLP".to_owned());
                let (number, content) = protobuf::next(&mut rest).ok_or_else(broken)?;
                if let Some(place) = fields.iter().position(|field| field.0 == number) {
                    take(place, message.slice_ref(content.ok_or_else(broken)?))?;
                }
            }
            return Ok(());
        }
        if !message.starts_with(b"{") {
            return Err(Error::Broken("the JSON has another value where OTLP has an object".to_owned()));
        }
        for entry in parts::entries(message) {
            match (fields.iter().position(|field| field.is(&entry)), entry.value) {
                (None, _) | (_, b"null") => {}
                (Some(place), [b'[', ..]) => {
                    parts::elements(entry.value).try_for_each(|one| take(place, message.slice_ref(one)))?;
                }
                (Some(place), one) => take(place, message.slice_ref(one))?,
            }
        }
        Ok(())
    }

    /// Decodes the fields that a type declares.
    pub(crate) fn decode<T: Message + Default + DeserializeOwned>(self, message: Bytes) -> Result<T, String> {
        match self {
            Encoding::Protobuf => T::decode(message).map_err(|error| error.to_string()),
            Encoding::Json => serde_json::from_slice(&message).map_err(|error| error.to_string()),
        }
    }

    /// Returns how many messages there are within one at the most. It stops counting soon after `count_max`.
    pub(crate) fn count(self, message: &[u8], count_max: usize) -> usize {
        match self {
            Encoding::Protobuf => protobuf::count(message, count_max),
            Encoding::Json => message.iter().filter(|byte| matches!(byte, b'{' | b'[')).count(),
        }
    }
}
