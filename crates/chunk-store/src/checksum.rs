//! A checksum that is embedded as the first key of a stored JSON object. Pure.
//!
//! An object needs one if its corruption could delete, skip or duplicate rows, and no other object has its digest.
//! That applies to epochs, to timeline notes, and to a manifest until the next one links to it.

use std::borrow::Cow;

use serde::de::DeserializeOwned;
use versioned::{DecodeError, Format};

use crate::manifest::digest_of;

const KEY_START: &[u8] = b"{\"checksum\":\"";
const KEY_END: &[u8] = b"\",";
const CHECKSUM_DIGITS: usize = 64;

/// Returns the JSON `object` with a new first key, `checksum`, whose value is the BLAKE3 of the original bytes.
pub fn add(object: &[u8]) -> Vec<u8> {
    // `KEY_START` replaces the object's opening brace.
    [KEY_START, digest_of(object).as_bytes(), KEY_END, object.get(1..).unwrap_or_default()].concat()
}

/// Verifies the checksum of an object, checks its version, and parses it.
pub fn decode<T: DeserializeOwned>(format: Format, bytes: &[u8]) -> Result<T, DecodeError> {
    format.decode(&strip(bytes)?)
}

/// Verifies the checksum of an object, and returns the object without it. An object that does not start with the
/// `checksum` key is returned unchanged, also if that key's name is corrupt.
pub fn strip(bytes: &[u8]) -> Result<Cow<'_, [u8]>, DecodeError> {
    let Some(rest) = bytes.strip_prefix(KEY_START) else { return Ok(Cow::Borrowed(bytes)) };
    let verified_object = rest.split_at_checked(CHECKSUM_DIGITS).and_then(|(digits, rest)| {
        let object = [b"{", rest.strip_prefix(KEY_END)?].concat();
        (digest_of(&object).as_bytes() == digits).then_some(Cow::Owned(object))
    });
    verified_object.ok_or_else(|| DecodeError::Corrupt("it does not match its checksum".to_owned()))
}
