//! Reads what a consumer says of itself when it joins its group.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::read::Reader;

/// The kind of a group whose members are consumers.
pub const CONSUMER: &str = "consumer";

/// Returns the topics in a consumer's wishes. All versions begin with them.
pub fn subscribed_topics(wishes: &Bytes) -> Option<BTreeSet<String>> {
    let mut from = Reader::new(wishes.clone(), 0);
    let _version = from.i16().ok()?;
    Some(from.list(Reader::text).ok()?.into_iter().collect())
}
