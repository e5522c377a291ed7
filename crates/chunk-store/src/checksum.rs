//! The checksum with which a JSON object begins. Pure.
//!
//! Each manifest vouches for the one before, but nothing vouches for the newest one, or for an epoch. Files are removed
//! and rows are skipped by what these say, so they vouch for themselves.

use std::borrow::Cow;

use crate::error::Error;
use crate::manifest::digest_of;

const START: &[u8] = b"{\"checksum\":\"";
const END: &[u8] = b"\",";
const DIGITS: usize = 64;

/// Returns an object with one more key at its start, which has the BLAKE3 of these bytes.
pub(crate) fn add(object: &[u8]) -> Vec<u8> {
    [START, digest_of(object).as_bytes(), END, object.get(1..).unwrap_or_default()].concat()
}

/// Checks the checksum of an object, if it has one, and returns the object without it. The caller must refuse unknown
/// keys, because a checksum whose key is damaged stays.
pub(crate) fn strip<'a>(name: &str, bytes: &'a [u8]) -> Result<Cow<'a, [u8]>, Error> {
    let Some(rest) = bytes.strip_prefix(START) else { return Ok(Cow::Borrowed(bytes)) };
    let checked = rest.split_at_checked(DIGITS).and_then(|(digits, rest)| {
        let object = [b"{", rest.strip_prefix(END)?].concat();
        (digest_of(&object).as_bytes() == digits).then_some(Cow::Owned(object))
    });
    checked.ok_or_else(|| Error::damaged(name, "it does not match its checksum"))
}
