//! The kinds of requests, the versions that are offered of each, and the header that names them.

use bytes::Bytes;

use crate::read::Reader;
use crate::{Code, Outcome};

/// A kind of request, with its key.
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

/// Each kind with its lowest and its highest version.
///
/// Clients infer features from the ranges. librdkafka sends records of an old format unless Fetch 4 is among them. It stops
/// compressing, without a word, unless Produce 0, Fetch 10 and `FindCoordinator` 0 are.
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

/// The beginning of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The key of its kind.
    pub key: i16,
    /// The version of that kind.
    pub version: i16,
    /// The response repeats this number.
    pub correlation: i32,
    /// The name that the client has given itself.
    pub client: String,
}

impl Header {
    /// Reads the header of a request, which is given without its length. Returns it with the rest of the request.
    ///
    /// # Errors
    /// [`Code::InvalidRequest`].
    pub fn read(request: Bytes) -> Outcome<(Header, Bytes)> {
        let mut reader = Reader::new(request, 0);
        let (key, version, correlation) = (reader.i16()?, reader.i16()?, reader.i32()?);
        let client = reader.nullable_text()?.unwrap_or_default();
        Ok((Header { key, version, correlation, client }, reader.rest()))
    }

    /// Returns the kind of the request.
    ///
    /// # Errors
    /// [`Code::UnsupportedVersion`] if the kind or its version is not offered.
    pub fn api(&self) -> Outcome<Api> {
        let Header { key, version, .. } = self;
        let why = match OFFERED.into_iter().find(|(api, ..)| *api as i16 == *key) {
            Some((api, lowest, highest)) if (lowest..=highest).contains(version) => return Ok(api),
            Some((api, lowest, highest)) => {
                format!("{api:?} is offered in the versions {lowest} to {highest}, and not in {version}")
            }
            None => format!("requests with the key {key} are not offered"),
        };
        Err(Code::UnsupportedVersion.because(why))
    }
}
