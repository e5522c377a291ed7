//! Unparsed values of the config file. Each is later parsed by the same function as its command-line option.

use std::fmt::Display;

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer};
use toml::Value;

/// A TOML string, or a TOML integer converted to a string.
#[derive(Debug)]
pub(super) struct RawSetting(pub(super) String);

/// A TOML array, or a single value treated as an array of one.
#[derive(Debug)]
pub(super) struct OneOrMany<T>(pub(super) Vec<T>);

impl RawSetting {
    pub(super) fn parse<T, E: Display>(
        &self,
        key: &str,
        parse: fn(&str) -> Result<T, E>,
    ) -> Result<T, String> {
        parse(&self.0).map_err(|error| format!("invalid value '{}' for {key}: {error}", self.0))
    }
}

impl<'de> Deserialize<'de> for RawSetting {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<RawSetting, D::Error> {
        match Value::deserialize(deserializer)? {
            Value::String(text) => Ok(RawSetting(text)),
            Value::Integer(number) => Ok(RawSetting(number.to_string())),
            _ => Err(D::Error::custom("expected a string")),
        }
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for OneOrMany<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<OneOrMany<T>, D::Error> {
        let values = match Value::deserialize(deserializer)? {
            Value::Array(values) => values,
            value => vec![value],
        };
        values
            .into_iter()
            .map(T::deserialize)
            .collect::<Result<_, _>>()
            .map(OneOrMany)
            .map_err(D::Error::custom)
    }
}

impl<T> Default for OneOrMany<T> {
    fn default() -> OneOrMany<T> {
        OneOrMany(Vec::new())
    }
}
