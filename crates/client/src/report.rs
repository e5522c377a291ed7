//! `WithJson`: a response that a command both reads and prints.

use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;

/// A parsed response together with its original JSON. It serializes as the original, so unknown fields are preserved.
#[derive(Debug)]
pub(crate) struct WithJson<T> {
    pub(crate) parsed: T,
    json: Value,
}

impl<'de, T: serde::de::DeserializeOwned> Deserialize<'de> for WithJson<T> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<WithJson<T>, D::Error> {
        let all = Value::deserialize(deserializer)?;
        Ok(WithJson { parsed: T::deserialize(&all).map_err(serde::de::Error::custom)?, json: all })
    }
}

impl<T> Serialize for WithJson<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.json.serialize(serializer)
    }
}
