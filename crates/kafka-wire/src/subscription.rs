//! The subscriptions and assignments of consumers, which the classic group protocol carries as opaque bytes.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::AssignedTopic;
use crate::read::Reader;
use crate::write::Writer;

/// The protocol type of consumer groups.
pub const CONSUMER_PROTOCOL_TYPE: &str = "consumer";

/// Returns the topics of a consumer's subscription, or `None` if it is malformed. All versions of the format start with
/// the topics.
pub fn subscribed_topics(metadata: &Bytes) -> Option<BTreeSet<String>> {
    let mut reader = Reader::new(metadata.clone(), 0);
    let _version = reader.i16().ok()?;
    Some(reader.array(Reader::string).ok()?.into_iter().collect())
}

/// Encodes a subscription in version 0, without user data.
pub fn encode_subscription(topics: &[String]) -> Bytes {
    Writer::embedded(|out| out.i16(0).array(topics, |out, name| out.string(name)).bytes(b"")).into()
}

/// Encodes an assignment in version 0, without user data.
pub fn encode_assignment(topics: &[AssignedTopic]) -> Bytes {
    Writer::embedded(|out| {
        out.i16(0).array(topics, |out, topic| {
            out.string(&topic.name).array(&topic.partitions, |out, index| out.i32(*index))
        });
        out.bytes(b"")
    })
    .into()
}
