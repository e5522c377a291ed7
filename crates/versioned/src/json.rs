//! Decodes objects in JSON. Verify an object's checksum first, so that a flipped bit is not taken for a version.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use crate::{DecodeError, Format};

impl Format {
    /// Checks the version of an object, and parses it.
    pub fn decode<T: DeserializeOwned>(self, json: &[u8]) -> Result<T, DecodeError> {
        self.version_of(json)?;
        self.parse(json)
    }

    /// Returns the version of an object, whatever its other keys are. It is 1 for an object without the key, so that a
    /// format needs none until it changes.
    pub fn version_of(self, json: &[u8]) -> Result<u32, DecodeError> {
        // Bytes that are no JSON object have no key, and their parser says what is wrong with them.
        let keys: BTreeMap<String, &RawValue> = serde_json::from_slice(json).unwrap_or_default();
        let Some(value) = keys.get(self.key) else { return Ok(1) };
        let version = value.get().parse().ok().filter(|version| *version > 0);
        let version = version.ok_or_else(|| format!("its `{}` is not a positive integer", self.key))?;
        self.ensure_not_newer(version)?;
        Ok(version)
    }

    /// Parses an object whose type depends on the result of [`Format::version_of`].
    pub fn parse<T: DeserializeOwned>(self, json: &[u8]) -> Result<T, DecodeError> {
        serde_json::from_slice(json).map_err(|error| format!("not a valid {}: {error}", self.name).into())
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const FORMAT: Format = Format::new("list", 2);

    #[derive(Debug, serde::Deserialize)]
    struct List {
        items: Vec<u8>,
    }

    #[test]
    fn a_known_or_missing_version_is_decoded() {
        for json in [r#"{"items":[7]}"#, r#"{"version":1,"items":[7]}"#, r#"{"items":[7], "version": 2 }"#] {
            assert_eq!(FORMAT.decode::<List>(json.as_bytes()).unwrap().items, [7], "{json}");
        }
    }

    #[test]
    fn a_higher_version_is_newer_whatever_the_other_keys_are() {
        for json in [r#"{"version":3,"items":[7]}"#, r#"{"items":{"version":1},"version":3}"#] {
            assert_matches!(FORMAT.decode::<List>(json.as_bytes()), Err(DecodeError::Newer(_)), "{json}");
        }
    }

    #[test]
    fn anything_else_is_corrupt() {
        for json in
            ["", "[3]", r#"{"version":3"#, r#"{"version":0,"items":[]}"#, r#"{"version":"3","items":[]}"#]
        {
            assert_matches!(FORMAT.decode::<List>(json.as_bytes()), Err(DecodeError::Corrupt(_)), "{json}");
        }
    }
}
