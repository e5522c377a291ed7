//! A checksum that is embedded as the first key of a stored JSON object. Pure.
//!
//! An object needs one if its corruption could delete, skip or duplicate rows, and no other object has its digest. That
//! applies to epochs, and to the newest manifest.

use std::borrow::Cow;

use crate::decode_error::DecodeError;
use crate::error::Error;
use crate::manifest::digest_of;

const START: &[u8] = b"{\"checksum\":\"";
const END: &[u8] = b"\",";
const DIGITS: usize = 64;

/// Prepends a `checksum` key with the BLAKE3 of `object`.
pub fn add(object: &[u8]) -> Vec<u8> {
    [START, digest_of(object).as_bytes(), END, object.get(1..).unwrap_or_default()].concat()
}

/// Verifies the checksum of an object, if it has one, and returns the object without it. If the name of the key
/// itself is
/// corrupt, the key stays in the object.
///
/// # Errors
/// [`Error::Damaged`].
pub fn strip<'a>(name: &str, bytes: &'a [u8]) -> Result<Cow<'a, [u8]>, Error> {
    try_strip(bytes).map_err(|error| error.into_error(name))
}

/// Like [`strip`], with a typed cause.
pub(crate) fn try_strip(bytes: &[u8]) -> Result<Cow<'_, [u8]>, DecodeError> {
    let Some(rest) = bytes.strip_prefix(START) else { return Ok(Cow::Borrowed(bytes)) };
    let checked = rest.split_at_checked(DIGITS).and_then(|(digits, rest)| {
        let object = [b"{", rest.strip_prefix(END)?].concat();
        (digest_of(&object).as_bytes() == digits).then_some(Cow::Owned(object))
    });
    checked.ok_or_else(|| DecodeError::Corrupt("it does not match its checksum".to_owned()))
}
