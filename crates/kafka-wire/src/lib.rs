//! The broker side of the Kafka wire protocol. The crate is pure: it only encodes and decodes.
//!
//! | Types | Purpose |
//! |---|---|
//! | [`ApiKey`], [`RequestHeader`] | API keys, their supported versions, and the request header |
//! | [`Request`], [`Response`] | the fields of each API that a single broker needs |
//! | [`Batch`], [`BatchWriter`] | decoding produced record batches, and encoding fetched ones |
//! | [`ErrorCode`], [`KafkaError`] | error codes and messages |
//!
//! Flexible versions (with tagged fields) are supported only where a feature needs them, because all current clients accept
//! the others. Lengths and counts from the wire are checked against the remaining input before any memory is allocated for
//! them.

mod api;
mod batch;
mod compression;
mod consumer_group;
mod error;
mod fetch;
mod read;
mod request;
mod response;
mod subscription;
#[cfg(test)]
mod tests;
mod write;

pub use api::{ApiKey, RequestHeader};
pub use batch::{Batch, BatchWriter, ProducerSequence, Record, Records};
pub use consumer_group::{
    AssignedTopic, ConsumerHeartbeat, ConsumerHeartbeatResponse, DescribedConsumer, DescribedConsumerGroup,
    TopicId,
};
pub use error::{ErrorCode, KafkaError};
pub use fetch::{FetchPartition, FetchRequest, FetchTopic};
pub use request::{
    AlterConfigsResource, ConfigOperation, ConfigResource, JoinGroupRequest, MemberIdentity, NewTopic,
    OffsetCommitPartition, Request,
};
pub use response::{
    BrokerAddress, CommittedOffset, ConfigEntry, DescribedGroup, DescribedMember, EpochEndOffset,
    FetchedPartition, FetchedTopic, JoinGroupError, JoinGroupMember, JoinGroupResponse, LeftMember,
    ListedGroup, ListedOffset, Response, TopicMetadata,
};
pub use subscription::{CONSUMER_PROTOCOL_TYPE, encode_assignment, encode_subscription, subscribed_topics};

/// A value per partition, grouped by topic: `(topic name, [(partition index, value)])`.
pub type PerPartition<T> = Vec<(String, Vec<(i32, T)>)>;

/// A result whose error is a Kafka error code with a message.
pub type KafkaResult<T> = Result<T, KafkaError>;
