//! Unparsed values of the config file. Each is later parsed by the same function as its command-line option.

use std::fmt::Display;

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer};
use toml::Value;

/// A TOML string, or a TOML integer converted to a string.
#[derive(Debug)]
pub(super) struct Text(pub(super) String);

/// A TOML array, or a single value treated as an array of one.
#[derive(Debug)]
pub(super) struct Several<T>(pub(super) Vec<T>);

impl Text {
    pub(super) fn parse<T, E: Display>(
        &self,
        key: &str,
        parse: fn(&str) -> Result<T, E>,
    ) -> Result<T, String> {
        parse(&self.0).map_err(|error| format!("invalid value '{}' for {key}: {error}", self.0))
    }
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Text, D::Error> {
        match Value::deserialize(deserializer)? {
            Value::String(text) => Ok(Text(text)),
            Value::Integer(number) => Ok(Text(number.to_string())),
            _ => Err(D::Error::custom("it is no text")),
        }
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Several<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Several<T>, D::Error> {
        let values = match Value::deserialize(deserializer)? {
            Value::Array(values) => values,
            value => vec![value],
        };
        values
            .into_iter()
            .map(T::deserialize)
            .collect::<Result<_, _>>()
            .map(Several)
            .map_err(D::Error::custom)
    }
}

impl<T> Default for Several<T> {
    fn default() -> Several<T> {
        Several(Vec::new())
    }
}
