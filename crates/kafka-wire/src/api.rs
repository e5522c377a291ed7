//! API keys, their supported versions, and the request header.

use bytes::Bytes;

use crate::read::Reader;
use crate::{ErrorCode, KafkaResult};

/// A Kafka API. The discriminant is its API key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i16)]
#[expect(missing_docs, reason = "each has the name and the meaning that Kafka's protocol gives it")]
pub enum ApiKey {
    Produce = 0,
    Fetch = 1,
    ListOffsets = 2,
    Metadata = 3,
    OffsetCommit = 8,
    OffsetFetch = 9,
    FindCoordinator = 10,
    JoinGroup = 11,
    Heartbeat = 12,
    LeaveGroup = 13,
    SyncGroup = 14,
    DescribeGroups = 15,
    ListGroups = 16,
    SaslHandshake = 17,
    ApiVersions = 18,
    CreateTopics = 19,
    DeleteTopics = 20,
    DeleteRecords = 21,
    InitProducerId = 22,
    OffsetForLeaderEpoch = 23,
    DescribeConfigs = 32,
    AlterConfigs = 33,
    DescribeLogDirs = 35,
    SaslAuthenticate = 36,
    CreatePartitions = 37,
    DeleteGroups = 42,
    IncrementalAlterConfigs = 44,
    OffsetDelete = 47,
    DescribeCluster = 60,
    ConsumerGroupHeartbeat = 68,
    ConsumerGroupDescribe = 69,
}

/// Each supported API with its minimum and maximum version.
///
/// Clients infer features from these ranges. librdkafka sends an old message format unless Fetch v4 is supported. It
/// silently disables compression unless Produce v0, Fetch v10 and `FindCoordinator` v0 are. kafka-python fails
/// on a `DescribeCluster` response before v1. librdkafka cannot look topics up by their id before `Metadata` v12.
pub(crate) const SUPPORTED_VERSIONS: [(ApiKey, i16, i16); 31] = [
    (ApiKey::Produce, 0, 8),
    (ApiKey::Fetch, 4, 11),
    (ApiKey::ListOffsets, 1, 7),
    (ApiKey::Metadata, 0, 12),
    (ApiKey::OffsetCommit, 2, 7),
    (ApiKey::OffsetFetch, 1, 5),
    (ApiKey::FindCoordinator, 0, 2),
    (ApiKey::JoinGroup, 0, 5),
    (ApiKey::Heartbeat, 0, 3),
    (ApiKey::LeaveGroup, 0, 3),
    (ApiKey::SyncGroup, 0, 3),
    (ApiKey::DescribeGroups, 0, 4),
    (ApiKey::ListGroups, 0, 5),
    (ApiKey::SaslHandshake, 0, 1),
    (ApiKey::ApiVersions, 0, 2),
    (ApiKey::CreateTopics, 0, 4),
    (ApiKey::DeleteTopics, 0, 3),
    (ApiKey::DeleteRecords, 0, 1),
    (ApiKey::InitProducerId, 0, 1),
    (ApiKey::OffsetForLeaderEpoch, 0, 3),
    (ApiKey::DescribeConfigs, 0, 3),
    (ApiKey::AlterConfigs, 0, 1),
    (ApiKey::DescribeLogDirs, 0, 1),
    (ApiKey::SaslAuthenticate, 0, 1),
    (ApiKey::CreatePartitions, 0, 1),
    (ApiKey::DeleteGroups, 0, 1),
    (ApiKey::IncrementalAlterConfigs, 0, 0),
    (ApiKey::OffsetDelete, 0, 0),
    (ApiKey::DescribeCluster, 0, 1),
    (ApiKey::ConsumerGroupHeartbeat, 0, 1),
    (ApiKey::ConsumerGroupDescribe, 0, 1),
];

/// The `endpoint_type` of `DescribeCluster` that stands for brokers.
pub(crate) const BROKER_ENDPOINT_TYPE: i8 = 1;

/// A request header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHeader {
    /// The API key.
    pub key: i16,
    /// The API version.
    pub version: i16,
    /// The correlation id, which the response echoes.
    pub correlation_id: i32,
    /// The client id.
    pub client_id: String,
}

impl RequestHeader {
    /// Parses the header of a request without its length prefix. Returns the header and the request body.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidRequest`].
    pub fn decode(request: Bytes) -> KafkaResult<(RequestHeader, Bytes)> {
        let mut reader = Reader::new(request, 0);
        let key = reader.i16()?;
        let version = reader.i16()?;
        let correlation = reader.i32()?;
        let client = reader.nullable_string()?.unwrap_or_default();
        Ok((
            RequestHeader { key, version, correlation_id: correlation, client_id: client },
            reader.into_remaining(),
        ))
    }

    /// Returns the API of the request.
    ///
    /// # Errors
    /// [`ErrorCode::UnsupportedVersion`] if the API key or its version is not supported.
    pub fn api(&self) -> KafkaResult<ApiKey> {
        let RequestHeader { key, version, .. } = self;
        let message = match SUPPORTED_VERSIONS.into_iter().find(|(api, ..)| *api as i16 == *key) {
            Some((api, min, max)) if (min..=max).contains(version) => return Ok(api),
            Some((api, min, max)) => {
                format!("{api:?} supports versions {min} to {max}, not {version}")
            }
            None => format!("API key {key} is not supported"),
        };
        Err(ErrorCode::UnsupportedVersion.with_message(message))
    }
}
