//! Parses the subscription that a consumer sends in its `JoinGroup` metadata.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::read::Reader;

/// The protocol type of consumer groups.
pub const CONSUMER_PROTOCOL_TYPE: &str = "consumer";

/// Returns the topics of a consumer's subscription, or `None` if it is malformed. All versions of the format start with
/// the topics.
pub fn subscribed_topics(metadata: &Bytes) -> Option<BTreeSet<String>> {
    let mut reader = Reader::new(metadata.clone(), 0);
    let _version = reader.i16().ok()?;
    Some(reader.array(Reader::string).ok()?.into_iter().collect())
}
