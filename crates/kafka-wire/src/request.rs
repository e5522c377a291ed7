//! Request decoding. Only the fields that this broker uses are kept.

use bytes::Bytes;

use crate::api::BROKER_ENDPOINT_TYPE;
use crate::consumer_group::{ConsumerHeartbeat, TopicId, read_heartbeat};
use crate::fetch::{FetchRequest, read_fetch_request};
use crate::read::{Reader, required};
use crate::{ApiKey, ErrorCode, KafkaResult, PerPartition};

/// A decoded request of any supported version.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the kinds and their fields are those of Kafka's protocol")]
pub enum Request {
    ApiVersions,
    SaslHandshake {
        mechanism: String,
    },
    SaslAuthenticate {
        message: Bytes,
    },
    /// `topics: None` requests all topics. `ids` has those that are requested by their id.
    Metadata {
        topics: Option<Vec<String>>,
        ids: Vec<TopicId>,
        allow_auto_create: bool,
    },
    /// `is_for_brokers` is false if the client requests another endpoint type, such as the controllers.
    DescribeCluster {
        is_for_brokers: bool,
    },
    CreateTopics {
        topics: Vec<NewTopic>,
        is_dry_run: bool,
    },
    /// `topics` has pairs of a topic name and its new total partition count.
    CreatePartitions {
        topics: Vec<(String, i32)>,
        is_dry_run: bool,
    },
    DeleteTopics {
        topics: Vec<String>,
    },
    /// `offsets` has, for each partition, the first offset to keep, or -1 for its end.
    DeleteRecords {
        offsets: PerPartition<i64>,
    },
    DescribeConfigs {
        resources: Vec<ConfigResource>,
    },
    /// Also represents `IncrementalAlterConfigs`. A non-incremental request resets all configs that it does not list to
    /// their defaults.
    AlterConfigs {
        resources: Vec<AlterConfigsResource>,
        is_incremental: bool,
        is_dry_run: bool,
    },
    /// `epochs` has, for each partition, the leader epoch whose end offset is requested.
    OffsetForLeaderEpoch {
        epochs: PerPartition<i32>,
    },
    OffsetDelete {
        group: String,
        topics: PerPartition<()>,
    },
    InitProducerId {
        is_transactional: bool,
    },
    /// `batches` has one encoded [`Batch`](crate::Batch) for each partition.
    Produce {
        acks: i16,
        batches: PerPartition<Bytes>,
    },
    Fetch(FetchRequest),
    /// `timestamps` has, for each partition, the time in milliseconds whose offset is requested, -1 for the latest
    /// offset, -2 for the earliest, or -3 for that of the greatest timestamp.
    ListOffsets {
        timestamps: PerPartition<i64>,
    },
    FindCoordinator {
        is_for_transaction: bool,
    },
    JoinGroup(JoinGroupRequest),
    /// Only the group leader sends assignments, as pairs of member id and assignment.
    SyncGroup {
        member: MemberIdentity,
        assignments: Vec<(String, Bytes)>,
    },
    Heartbeat(MemberIdentity),
    /// Each member that leaves the group is given by its member id and, if it is static, its `group.instance.id`.
    LeaveGroup {
        group: String,
        members: Vec<(String, Option<String>)>,
    },
    OffsetCommit {
        member: MemberIdentity,
        offsets: PerPartition<OffsetCommitPartition>,
    },
    /// `topics: None` requests all topics.
    OffsetFetch {
        group: String,
        topics: Option<PerPartition<()>>,
    },
    /// An empty filter matches all groups.
    ListGroups {
        states: Vec<String>,
        types: Vec<String>,
    },
    ConsumerGroupHeartbeat(ConsumerHeartbeat),
    ConsumerGroupDescribe {
        groups: Vec<String>,
    },
    /// `topics: None` requests all topics.
    DescribeLogDirs {
        topics: Option<PerPartition<()>>,
    },
    DescribeGroups {
        groups: Vec<String>,
    },
    DeleteGroups {
        groups: Vec<String>,
    },
}

/// One topic of a `CreateTopics` request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic {
    /// The topic name.
    pub name: String,
    /// The partition count, or -1 for the broker's default.
    pub partitions: i32,
    /// The replication factor, or -1 for the broker's default.
    pub replication_factor: i16,
    /// The topic configs, as pairs of name and value.
    pub configs: Vec<(String, Option<String>)>,
}

/// One resource of a `DescribeConfigs` request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigResource {
    /// The resource type, such as [`ConfigResource::TOPIC`].
    pub resource_type: i8,
    /// The resource name.
    pub name: String,
    /// The requested config names, or `None` for all.
    pub keys: Option<Vec<String>>,
}

impl ConfigResource {
    /// The resource type of a broker.
    pub const BROKER: i8 = 4;

    /// The resource type of a topic.
    pub const TOPIC: i8 = 2;
}

/// One partition of an `OffsetCommit` request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetCommitPartition {
    /// The offset that the group will read next.
    pub offset: i64,
    /// The leader epoch of the last consumed record, if known.
    pub leader_epoch: Option<i32>,
    /// An arbitrary string that is stored with the offset.
    pub metadata: String,
}

/// One resource of an `AlterConfigs` or `IncrementalAlterConfigs` request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterConfigsResource {
    /// The resource type, such as [`ConfigResource::TOPIC`].
    pub resource_type: i8,
    /// The resource name.
    pub name: String,
    /// The changes, each with a config name, an operation and a value.
    pub configs: Vec<(String, ConfigOperation, Option<String>)>,
}

/// An operation on a config.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigOperation {
    /// Sets the value. A null value restores the default.
    Set,
    /// Restores the default.
    Delete,
    /// Adds the value to a list config.
    Append,
    /// Removes the value from a list config.
    Subtract,
}

/// Identifies the group member that sent a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberIdentity {
    /// The group id.
    pub group_id: String,
    /// The generation that the member belongs to, or -1.
    pub generation: i32,
    /// The member id, which is empty before the first join.
    pub id: String,
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<String>,
}

/// A `JoinGroup` request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JoinGroupRequest {
    /// The joining member.
    pub member: MemberIdentity,
    /// Whether the client handles [`ErrorCode::MemberIdRequired`], which it does from version 4 on.
    pub requires_member_id: bool,
    /// The session timeout: the member is removed after this long without a heartbeat.
    pub session_timeout_ms: i32,
    /// The rebalance timeout: how long the coordinator waits for the member to rejoin.
    pub rebalance_timeout_ms: i32,
    /// The protocol type, such as `consumer`.
    pub protocol_type: String,
    /// The supported protocols (assignment strategies) in order of preference, each with its metadata (the
    /// subscription).
    pub protocols: Vec<(String, Bytes)>,
}

impl Request {
    /// Decodes a request body.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidRequest`].
    pub fn decode(api: ApiKey, version: i16, body: Bytes) -> KafkaResult<Request> {
        let reader = &mut Reader::new(body, version);
        Ok(match api {
            ApiKey::ApiVersions => Request::ApiVersions,
            ApiKey::SaslHandshake => Request::SaslHandshake { mechanism: reader.string()? },
            ApiKey::SaslAuthenticate => Request::SaslAuthenticate { message: reader.bytes()? },
            ApiKey::Metadata => read_metadata(reader)?,
            ApiKey::DescribeCluster => read_describe_cluster(reader)?,
            ApiKey::CreateTopics => {
                let topics = reader.array(read_new_topic)?;
                let _timeout_ms = reader.i32()?;
                Request::CreateTopics {
                    topics,
                    is_dry_run: reader.since_version(1, Reader::bool)?.unwrap_or(false),
                }
            }
            ApiKey::CreatePartitions => read_create_partitions(reader)?,
            ApiKey::DeleteTopics => Request::DeleteTopics { topics: reader.array(Reader::string)? },
            ApiKey::DeleteRecords => Request::DeleteRecords { offsets: reader.topics(Reader::i64)? },
            ApiKey::DescribeConfigs => {
                Request::DescribeConfigs { resources: reader.array(read_config_resource)? }
            }
            ApiKey::AlterConfigs | ApiKey::IncrementalAlterConfigs => {
                read_alter_configs(reader, api == ApiKey::IncrementalAlterConfigs)?
            }
            ApiKey::OffsetForLeaderEpoch => {
                let _replica_id = reader.since_version(3, Reader::i32)?;
                let epochs = reader.topics(|reader| {
                    let _current_leader_epoch = reader.since_version(2, Reader::i32)?;
                    reader.i32()
                })?;
                Request::OffsetForLeaderEpoch { epochs }
            }
            ApiKey::OffsetDelete => {
                Request::OffsetDelete { group: reader.string()?, topics: reader.topics(|_| Ok(()))? }
            }
            ApiKey::InitProducerId => {
                Request::InitProducerId { is_transactional: reader.nullable_string()?.is_some() }
            }
            ApiKey::Produce => {
                let _transactional_id = reader.since_version(3, Reader::nullable_string)?;
                let acks = reader.i16()?;
                let _timeout_ms = reader.i32()?;
                Request::Produce { acks, batches: reader.topics(Reader::shared_bytes)? }
            }
            ApiKey::Fetch => Request::Fetch(read_fetch_request(reader)?),
            ApiKey::ListOffsets => read_list_offsets(reader)?,
            ApiKey::FindCoordinator => {
                let _key = reader.nullable_string()?;
                Request::FindCoordinator {
                    is_for_transaction: reader.since_version(1, Reader::bool)?.unwrap_or(false),
                }
            }
            ApiKey::JoinGroup => Request::JoinGroup(read_join_group(reader)?),
            ApiKey::SyncGroup => Request::SyncGroup {
                member: read_member(reader, 3)?,
                assignments: reader.array(read_named_bytes)?,
            },
            ApiKey::Heartbeat => Request::Heartbeat(read_member(reader, 3)?),
            ApiKey::LeaveGroup if version < 3 => {
                Request::LeaveGroup { group: reader.string()?, members: vec![(reader.string()?, None)] }
            }
            ApiKey::LeaveGroup => {
                Request::LeaveGroup { group: reader.string()?, members: reader.array(read_named_string)? }
            }
            ApiKey::OffsetCommit => {
                let member = read_member(reader, 7)?;
                if version < 5 {
                    let _retention_time_ms = reader.i64()?;
                }
                Request::OffsetCommit { member, offsets: reader.topics(read_commit_partition)? }
            }
            ApiKey::OffsetFetch => {
                Request::OffsetFetch { group: reader.string()?, topics: reader.nullable_topics(|_| Ok(()))? }
            }
            ApiKey::ListGroups => read_list_groups(reader)?,
            ApiKey::ConsumerGroupHeartbeat => Request::ConsumerGroupHeartbeat(read_heartbeat(reader)?),
            ApiKey::ConsumerGroupDescribe => {
                reader.enable_flexible()?;
                Request::ConsumerGroupDescribe { groups: reader.array(Reader::string)? }
            }
            ApiKey::DescribeLogDirs => {
                Request::DescribeLogDirs { topics: reader.nullable_topics(|_| Ok(()))? }
            }
            ApiKey::DescribeGroups => Request::DescribeGroups { groups: reader.array(Reader::string)? },
            ApiKey::DeleteGroups => Request::DeleteGroups { groups: reader.array(Reader::string)? },
        })
    }
}

fn read_metadata(reader: &mut Reader) -> KafkaResult<Request> {
    reader.since_version(9, Reader::enable_flexible)?;
    let mut ids = Vec::new();
    let names = reader.nullable_array(|reader| {
        let id = reader.since_version(10, Reader::uuid)?.filter(|id| *id != 0);
        // Beside an id, clients send a name that is null or empty.
        let name = reader.nullable_string()?.filter(|name| id.is_none() || !name.is_empty());
        reader.skip_tags()?;
        if name.is_none() {
            ids.push(required(id)?);
        }
        Ok(name)
    })?;
    let mut topics: Option<Vec<String>> = names.map(|names| names.into_iter().flatten().collect());
    // In version 0, an empty array requests all topics.
    if reader.version() <= 0 && topics.as_ref().is_some_and(Vec::is_empty) {
        topics = None;
    }
    Ok(Request::Metadata {
        topics,
        ids,
        allow_auto_create: reader.since_version(4, Reader::bool)?.unwrap_or(true),
    })
}

fn read_list_offsets(reader: &mut Reader) -> KafkaResult<Request> {
    reader.since_version(6, Reader::enable_flexible)?;
    let _replica_id = reader.i32()?;
    let _isolation_level = reader.since_version(2, Reader::i8)?;
    let timestamps = reader.topics(|reader| {
        let _current_leader_epoch = reader.since_version(4, Reader::i32)?;
        reader.i64()
    })?;
    Ok(Request::ListOffsets { timestamps })
}

fn read_list_groups(reader: &mut Reader) -> KafkaResult<Request> {
    reader.since_version(3, Reader::enable_flexible)?;
    let states = reader.since_version(4, |reader| reader.array(Reader::string))?.unwrap_or_default();
    let types = reader.since_version(5, |reader| reader.array(Reader::string))?.unwrap_or_default();
    Ok(Request::ListGroups { states, types })
}

fn read_describe_cluster(reader: &mut Reader) -> KafkaResult<Request> {
    reader.enable_flexible()?;
    let _include_authorized_operations = reader.bool()?;
    let endpoint_type = reader.since_version(1, Reader::i8)?.unwrap_or(BROKER_ENDPOINT_TYPE);
    Ok(Request::DescribeCluster { is_for_brokers: endpoint_type == BROKER_ENDPOINT_TYPE })
}

fn read_create_partitions(reader: &mut Reader) -> KafkaResult<Request> {
    let topics = reader.array(|reader| {
        let name = reader.string()?;
        let count = reader.i32()?;
        let _assignments = reader.array(|reader| reader.array(Reader::i32))?;
        Ok((name, count))
    })?;
    let _timeout_ms = reader.i32()?;
    Ok(Request::CreatePartitions { topics, is_dry_run: reader.bool()? })
}

pub(crate) fn read_leader_epoch(reader: &mut Reader, since: i16) -> KafkaResult<Option<i32>> {
    Ok(reader.since_version(since, Reader::i32)?.filter(|epoch| *epoch >= 0))
}

fn read_commit_partition(reader: &mut Reader) -> KafkaResult<OffsetCommitPartition> {
    Ok(OffsetCommitPartition {
        offset: reader.i64()?,
        leader_epoch: read_leader_epoch(reader, 6)?,
        metadata: reader.nullable_string()?.unwrap_or_default(),
    })
}

fn read_alter_configs(reader: &mut Reader, is_incremental: bool) -> KafkaResult<Request> {
    let config = |reader: &mut Reader| {
        let name = reader.string()?;
        let code = if is_incremental { reader.i8()? } else { 0 };
        let operation = match code {
            0 => ConfigOperation::Set,
            1 => ConfigOperation::Delete,
            2 => ConfigOperation::Append,
            3 => ConfigOperation::Subtract,
            other => {
                return Err(ErrorCode::InvalidRequest
                    .with_message(format!("{other} is not a valid config operation")));
            }
        };
        Ok((name, operation, reader.nullable_string()?))
    };
    let resources = reader.array(|reader| {
        Ok(AlterConfigsResource {
            resource_type: reader.i8()?,
            name: reader.string()?,
            configs: reader.array(config)?,
        })
    })?;
    Ok(Request::AlterConfigs { resources, is_incremental, is_dry_run: reader.bool()? })
}

fn read_config_resource(reader: &mut Reader) -> KafkaResult<ConfigResource> {
    Ok(ConfigResource {
        resource_type: reader.i8()?,
        name: reader.string()?,
        keys: reader.nullable_array(Reader::string)?,
    })
}

fn read_named_bytes(reader: &mut Reader) -> KafkaResult<(String, Bytes)> {
    Ok((reader.string()?, reader.bytes()?))
}

fn read_named_string(reader: &mut Reader) -> KafkaResult<(String, Option<String>)> {
    Ok((reader.string()?, reader.nullable_string()?))
}

fn read_new_topic(reader: &mut Reader) -> KafkaResult<NewTopic> {
    let name = reader.string()?;
    let mut partitions = reader.i32()?;
    let mut replicas = reader.i16()?;
    // A client may send a manual replica assignment instead of the partition count and the replication factor.
    let replica_counts = reader.array(|reader| {
        let _partition_index = reader.i32()?;
        Ok(reader.array(Reader::i32)?.len())
    })?;
    if let Some(max_replicas) = replica_counts.iter().max() {
        partitions = i32::try_from(replica_counts.len()).unwrap_or(i32::MAX);
        replicas = i16::try_from(*max_replicas).unwrap_or(i16::MAX);
    }
    Ok(NewTopic { name, partitions, replication_factor: replicas, configs: reader.array(read_named_string)? })
}

fn read_member(reader: &mut Reader, instance_id_version: i16) -> KafkaResult<MemberIdentity> {
    let group = reader.string()?;
    let generation = reader.i32()?;
    let id = reader.string()?;
    Ok(MemberIdentity {
        group_id: group,
        generation,
        id,
        instance_id: reader.since_version(instance_id_version, Reader::nullable_string)?.flatten(),
    })
}

fn read_join_group(reader: &mut Reader) -> KafkaResult<JoinGroupRequest> {
    let group = reader.string()?;
    let session_ms = reader.i32()?;
    let rebalance_ms = if reader.version() > 0 { reader.i32()? } else { session_ms };
    let id = reader.string()?;
    let instance = reader.since_version(5, Reader::nullable_string)?.flatten();
    let member = MemberIdentity { group_id: group, generation: -1, id, instance_id: instance };
    Ok(JoinGroupRequest {
        member,
        requires_member_id: reader.version() >= 4,
        session_timeout_ms: session_ms,
        rebalance_timeout_ms: rebalance_ms,
        protocol_type: reader.string()?,
        protocols: reader.array(read_named_bytes)?,
    })
}
