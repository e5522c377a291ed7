//! API keys, their supported versions, and the request header.

use bytes::Bytes;

use crate::read::Reader;
use crate::{Code, Outcome};

/// A Kafka API. The discriminant is its API key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i16)]
#[expect(missing_docs, reason = "each has the name and the meaning that Kafka's protocol gives it")]
pub enum Api {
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
    InitProducerId = 22,
    OffsetForLeaderEpoch = 23,
    DescribeConfigs = 32,
    AlterConfigs = 33,
    SaslAuthenticate = 36,
    CreatePartitions = 37,
    DeleteGroups = 42,
    IncrementalAlterConfigs = 44,
    OffsetDelete = 47,
}

/// Each supported API with its minimum and maximum version.
///
/// Clients infer features from these ranges. librdkafka sends an old message format unless Fetch v4 is supported. It
/// silently disables compression unless Produce v0, Fetch v10 and `FindCoordinator` v0 are.
pub(crate) const OFFERED: [(Api, i16, i16); 26] = [
    (Api::Produce, 0, 8),
    (Api::Fetch, 4, 11),
    (Api::ListOffsets, 1, 5),
    (Api::Metadata, 0, 9),
    (Api::OffsetCommit, 2, 7),
    (Api::OffsetFetch, 1, 5),
    (Api::FindCoordinator, 0, 2),
    (Api::JoinGroup, 0, 5),
    (Api::Heartbeat, 0, 3),
    (Api::LeaveGroup, 0, 3),
    (Api::SyncGroup, 0, 3),
    (Api::DescribeGroups, 0, 4),
    (Api::ListGroups, 0, 2),
    (Api::SaslHandshake, 0, 1),
    (Api::ApiVersions, 0, 2),
    (Api::CreateTopics, 0, 4),
    (Api::DeleteTopics, 0, 3),
    (Api::InitProducerId, 0, 1),
    (Api::OffsetForLeaderEpoch, 0, 3),
    (Api::DescribeConfigs, 0, 2),
    (Api::AlterConfigs, 0, 1),
    (Api::SaslAuthenticate, 0, 1),
    (Api::CreatePartitions, 0, 1),
    (Api::DeleteGroups, 0, 1),
    (Api::IncrementalAlterConfigs, 0, 0),
    (Api::OffsetDelete, 0, 0),
];

/// A request header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The API key.
    pub key: i16,
    /// The API version.
    pub version: i16,
    /// The correlation id, which the response echoes.
    pub correlation: i32,
    /// The client id.
    pub client: String,
}

impl Header {
    /// Parses the header of a request without its length prefix. Returns the header and the request body.
    ///
    /// # Errors
    /// [`Code::InvalidRequest`].
    pub fn read(request: Bytes) -> Outcome<(Header, Bytes)> {
        let mut reader = Reader::new(request, 0);
        let key = reader.i16()?;
        let version = reader.i16()?;
        let correlation = reader.i32()?;
        let client = reader.nullable_text()?.unwrap_or_default();
        Ok((Header { key, version, correlation, client }, reader.rest()))
    }

    /// Returns the API of the request.
    ///
    /// # Errors
    /// [`Code::UnsupportedVersion`] if the API key or its version is not supported.
    pub fn api(&self) -> Outcome<Api> {
        let Header { key, version, .. } = self;
        let message = match OFFERED.into_iter().find(|(api, ..)| *api as i16 == *key) {
            Some((api, min, max)) if (min..=max).contains(version) => return Ok(api),
            Some((api, min, max)) => {
                format!("{api:?} is offered in the versions {min} to {max}, and not in {version}")
            }
            None => format!("requests with the key {key} are not offered"),
        };
        Err(Code::UnsupportedVersion.because(message))
    }
}
