//! Response encoding for a cluster with a single broker.

use std::sync::Arc;

use bytes::Bytes;

use crate::api::{BROKER_ENDPOINT_TYPE, SUPPORTED_VERSIONS};
use crate::consumer_group::{self, ConsumerHeartbeatResponse, DescribedConsumerGroup, TopicId};
use crate::write::Writer;
use crate::{ConfigResource, ErrorCode, KafkaResult, PerPartition};

/// The node id of the only broker, and the cluster id.
const BROKER_ID: i32 = 1;
const CLUSTER_ID: &str = "loghold";

/// The protocol's value for an unknown number, such as a leader epoch.
const NONE: i32 = -1;

/// The value of `authorized_operations` fields when the operations are not reported.
pub(crate) const AUTHORIZED_OPERATIONS_OMITTED: i32 = i32::MIN;

/// A response that can be encoded in any supported version.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the kinds and their fields are those of Kafka's protocol")]
pub enum Response {
    ApiVersions(KafkaResult<()>),
    SaslHandshake(KafkaResult<()>),
    SaslAuthenticate(KafkaResult<()>),
    /// `unknown_ids` has the requested ids that belong to no topic.
    Metadata {
        node: BrokerAddress,
        topics: Vec<(String, KafkaResult<TopicMetadata>)>,
        unknown_ids: Vec<TopicId>,
    },
    DescribeCluster(KafkaResult<BrokerAddress>),
    CreateTopics(Vec<(String, KafkaResult<()>)>),
    CreatePartitions(Vec<(String, KafkaResult<()>)>),
    DeleteTopics(Vec<(String, KafkaResult<()>)>),
    /// The result for each partition is its new start offset.
    DeleteRecords(PerPartition<KafkaResult<i64>>),
    /// One result per resource, as `(resource type, resource name, configs)`.
    DescribeConfigs(Vec<(i8, String, KafkaResult<Vec<ConfigEntry>>)>),
    /// Also the response to `IncrementalAlterConfigs`. Each result comes with its resource type and resource name.
    AlterConfigs(Vec<(i8, String, KafkaResult<()>)>),
    OffsetForLeaderEpoch(PerPartition<KafkaResult<EpochEndOffset>>),
    OffsetDelete(KafkaResult<PerPartition<KafkaResult<()>>>),
    InitProducerId(KafkaResult<i64>),
    /// The result for each partition is the base offset of the appended batch.
    Produce(PerPartition<KafkaResult<i64>>),
    /// The fetched topics. They are reference-counted, so that a later Fetch response can reuse a topic that has no new
    /// records.
    Fetch(Vec<Arc<FetchedTopic>>),
    ListOffsets(PerPartition<KafkaResult<ListedOffset>>),
    FindCoordinator(KafkaResult<BrokerAddress>),
    JoinGroup(Result<JoinGroupResponse, JoinGroupError>),
    /// The partition assignment of the group member that sent the request.
    SyncGroup(KafkaResult<Bytes>),
    Heartbeat(KafkaResult<()>),
    /// The outer error concerns the whole group.
    LeaveGroup(KafkaResult<Vec<LeftMember>>),
    OffsetCommit(PerPartition<KafkaResult<()>>),
    /// `status` is the group-level error code.
    OffsetFetch {
        status: KafkaResult<()>,
        offsets: PerPartition<KafkaResult<CommittedOffset>>,
    },
    ListGroups(KafkaResult<Vec<ListedGroup>>),
    ConsumerGroupHeartbeat(KafkaResult<ConsumerHeartbeatResponse>),
    ConsumerGroupDescribe(Vec<(String, KafkaResult<DescribedConsumerGroup>)>),
    /// The size of each partition in bytes.
    DescribeLogDirs(PerPartition<i64>),
    DescribeGroups(Vec<(String, KafkaResult<DescribedGroup>)>),
    DeleteGroups(Vec<(String, KafkaResult<()>)>),
}

/// The address at which clients reach the broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerAddress {
    /// A host name, or an IP address without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

/// One topic of a `Metadata` response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicMetadata {
    /// The topic's id.
    pub id: TopicId,
    /// The partition count.
    pub partitions: i32,
    /// The leader epoch, which all partitions share.
    pub leader_epoch: i32,
}

/// One config of a `DescribeConfigs` response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigEntry {
    /// The config name.
    pub name: &'static str,
    /// The effective value.
    pub value: String,
    /// Whether the value is a topic-level override rather than a default.
    pub is_override: bool,
}

/// One topic of a Fetch response: its name, and the result for each partition index.
pub type FetchedTopic = (String, Vec<(i32, KafkaResult<FetchedPartition>)>);

/// One partition of a Fetch response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FetchedPartition {
    /// The log start offset.
    pub log_start_offset: i64,
    /// The high watermark: the offset of the next record.
    pub high_watermark: i64,
    /// A record batch, encoded by [`BatchWriter`](crate::BatchWriter).
    pub records: Vec<u8>,
}

/// One partition of a `ListOffsets` response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedOffset {
    /// The timestamp of the record at the offset, or -1.
    pub timestamp: i64,
    /// The offset that `ListOffsets` found, or -1 if no record matches.
    pub offset: i64,
    /// The leader epoch of the offset that `ListOffsets` found, or -1 if it is unknown.
    pub leader_epoch: i32,
}

impl ListedOffset {
    /// The result when no record matches.
    pub const NONE: ListedOffset = ListedOffset { timestamp: -1, offset: -1, leader_epoch: NONE };
}

/// One partition of an `OffsetForLeaderEpoch` response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEndOffset {
    /// The leader epoch that `end_offset` belongs to, or -1 if the requested epoch is undefined.
    pub leader_epoch: i32,
    /// The offset at which `leader_epoch` ended, or -1 if the requested epoch is undefined.
    pub end_offset: i64,
}

impl EpochEndOffset {
    /// The `OffsetForLeaderEpoch` result for an undefined leader epoch.
    pub const NONE: EpochEndOffset = EpochEndOffset { leader_epoch: NONE, end_offset: -1 };
}

/// One partition of an `OffsetFetch` response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    /// The committed offset, or -1 if there is none.
    pub offset: i64,
    /// The string that was committed with the offset.
    pub metadata: String,
}

/// A successful `JoinGroup` response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JoinGroupResponse {
    /// The generation id.
    pub generation: i32,
    /// The selected protocol (assignment strategy), which all members support.
    pub protocol: String,
    /// The member id of the group leader, which computes the assignments.
    pub leader: String,
    /// The member id of the recipient.
    pub member_id: String,
    /// All members of the group. Empty unless the recipient is the leader.
    pub members: Vec<JoinGroupMember>,
}

/// A failed `JoinGroup` response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinGroupError {
    /// The error code.
    pub code: ErrorCode,
    /// The member id of the request, or with [`ErrorCode::MemberIdRequired`] the id to join with.
    pub member_id: String,
}

/// One member of a `LeaveGroup` response: its member id, its `group.instance.id`, and its result.
pub type LeftMember = (String, Option<String>, KafkaResult<()>);

/// One member in the group leader's `JoinGroup` response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinGroupMember {
    /// The member id.
    pub id: String,
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// The member's metadata (its subscription) for the selected protocol.
    pub metadata: Bytes,
}

/// One group of a `ListGroups` response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedGroup {
    /// The group id.
    pub name: String,
    /// The protocol type, such as `consumer`.
    pub protocol_type: String,
    /// The group state, such as `Stable`.
    pub state: &'static str,
    /// The group protocol: `classic` or `consumer`.
    pub kind: &'static str,
}

/// One group of a `DescribeGroups` response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribedGroup {
    /// The group state, such as `Stable` or `PreparingRebalance`.
    pub state: &'static str,
    /// The protocol type, such as `consumer`.
    pub protocol_type: String,
    /// The selected protocol (assignment strategy).
    pub protocol: String,
    /// The group's members.
    pub members: Vec<DescribedMember>,
}

/// One member of a `DescribeGroups` response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedMember {
    /// The member id.
    pub id: String,
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// The client id.
    pub client_id: String,
    /// The client's address.
    pub client_host: String,
    /// The member's metadata (its subscription) for the selected protocol.
    pub metadata: Bytes,
    /// The assignment that the group leader computed for the member.
    pub assignment: Bytes,
}

impl Response {
    /// Encodes the response, including its length prefix.
    pub fn encode(&self, correlation_id: i32, version: i16) -> Vec<u8> {
        let mut writer = Writer::new(correlation_id, version);
        let out = &mut writer;
        match self {
            Response::ApiVersions(result) => out
                .error_code(result)
                .array(&SUPPORTED_VERSIONS, |out, (api, min, max)| out.i16(*api as i16).i16(*min).i16(*max))
                .throttle_time_since(1),
            Response::SaslHandshake(result) => {
                out.error_code(result).array(&["PLAIN"], |out, name| out.string(name))
            }
            Response::SaslAuthenticate(result) => {
                out.error_code(result).error_message(result).bytes(b"").since_version(1, |out| out.i64(0))
            }
            Response::Metadata { node, topics, unknown_ids } => {
                write_metadata(out, node, topics, unknown_ids)
            }
            Response::DescribeCluster(result) => write_describe_cluster(out, result),
            Response::CreateTopics(topics) => {
                out.throttle_time_since(2).array(topics, |out, (name, result)| {
                    out.string(name).error_code(result).since_version(1, |out| out.error_message(result))
                })
            }
            Response::CreatePartitions(topics) => {
                out.throttle_time_since(0).array(topics, |out, (name, result)| {
                    out.string(name).error_code(result).error_message(result)
                })
            }
            Response::DeleteTopics(topics) => out
                .throttle_time_since(1)
                .array(topics, |out, (name, result)| out.string(name).error_code(result)),
            Response::DeleteRecords(topics) => out.throttle_time_since(0).topics(topics, write_start_offset),
            Response::DescribeConfigs(resources) => {
                out.throttle_time_since(0).array(resources, |out, (kind, name, result)| {
                    write_resource_configs(out, *kind, name, result)
                })
            }
            Response::AlterConfigs(resources) => {
                out.throttle_time_since(0).array(resources, |out, (kind, name, result)| {
                    out.error_code(result).error_message(result).i8(*kind).string(name)
                })
            }
            Response::OffsetForLeaderEpoch(topics) => {
                write_epoch_end_offsets(out.throttle_time_since(2), topics)
            }
            Response::OffsetDelete(topics) => out
                .error_code(topics)
                .throttle_time_since(0)
                .topics(topics.as_ref().unwrap_or(&Vec::new()), Writer::error_code),
            Response::InitProducerId(id) => out
                .throttle_time_since(0)
                .error_code(id)
                .i64(*id.as_ref().unwrap_or(&-1))
                .i16(if id.is_ok() { 0 } else { -1 }),
            Response::Produce(topics) => out.topics(topics, write_produced_partition).throttle_time_since(1),
            Response::Fetch(topics) => out
                .throttle_time_since(1)
                .since_version(7, |out| out.i16(0).i32(0))
                .array(topics, |out, topic| {
                    let (name, partitions) = &**topic;
                    out.topic(name, partitions, write_fetched_partition)
                }),
            Response::ListOffsets(topics) => write_list_offsets(out, topics),
            Response::FindCoordinator(result) => write_find_coordinator(out.throttle_time_since(1), result),
            Response::JoinGroup(result) => write_join_group(out.throttle_time_since(2), result),
            Response::SyncGroup(assignment) => out
                .throttle_time_since(1)
                .error_code(assignment)
                .bytes(assignment.as_deref().unwrap_or_default()),
            Response::Heartbeat(result) => out.throttle_time_since(1).error_code(result),
            Response::LeaveGroup(members) => write_leave_group(out.throttle_time_since(1), members),
            Response::OffsetCommit(topics) => out.throttle_time_since(3).topics(topics, Writer::error_code),
            Response::OffsetFetch { status: all, offsets } => out
                .throttle_time_since(3)
                .topics(offsets, write_committed_offset)
                .since_version(2, |out| out.error_code(all)),
            Response::ListGroups(groups) => write_list_groups(out, groups),
            Response::ConsumerGroupHeartbeat(result) => consumer_group::write_heartbeat(out, result),
            Response::ConsumerGroupDescribe(groups) => consumer_group::write_groups(out, groups),
            Response::DescribeLogDirs(sizes) => write_log_dirs(out, sizes),
            Response::DescribeGroups(groups) => out
                .throttle_time_since(1)
                .array(groups, |out, (name, result)| write_described_group(out, name, result)),
            Response::DeleteGroups(groups) => out
                .throttle_time_since(0)
                .array(groups, |out, (name, result)| out.string(name).error_code(result)),
        };
        writer.finish()
    }
}

fn write_find_coordinator<'w>(out: &'w mut Writer, result: &KafkaResult<BrokerAddress>) -> &'w mut Writer {
    let (id, host, port) =
        result.as_ref().map_or((NONE, "", NONE), |node| (BROKER_ID, &node.host, node.port.into()));
    out.error_code(result).since_version(1, |out| out.error_message(result)).i32(id).string(host).i32(port)
}

fn write_metadata<'w>(
    out: &'w mut Writer,
    node: &BrokerAddress,
    topics: &[(String, KafkaResult<TopicMetadata>)],
    unknown_ids: &[TopicId],
) -> &'w mut Writer {
    out.since_version(9, Writer::enable_flexible).throttle_time_since(3);
    out.array(&[node], |out, node| {
        write_broker(out, node).since_version(1, |out| out.nullable_string(None)).empty_tags()
    });
    out.since_version(2, |out| out.string(CLUSTER_ID)).since_version(1, |out| out.i32(BROKER_ID));

    let unknown = Err(ErrorCode::UnknownTopicId.with_message(""));
    let named = topics.iter().map(|(name, result)| (Some(name.as_str()), 0, result));
    let all: Vec<_> = named.chain(unknown_ids.iter().map(|id| (None, *id, &unknown))).collect();
    out.array(&all, |out, &(name, requested_id, result)| {
        let TopicMetadata { id, partitions, leader_epoch: epoch } = *result
            .as_ref()
            .unwrap_or(&TopicMetadata { id: requested_id, partitions: 0, leader_epoch: NONE });
        let name = name.or(out.is_before_version(12).then_some(""));
        out.error_code(result).nullable_string(name).since_version(10, |out| out.uuid(id));
        out.since_version(1, |out| out.bool(false));
        out.array(&(0..partitions).collect::<Vec<_>>(), |out, index| {
            out.i16(0).i32(*index).i32(BROKER_ID).since_version(7, |out| out.i32(epoch));
            // The replicas, the in-sync replicas, and the offline replicas.
            out.array(&[BROKER_ID], |out, id| out.i32(*id))
                .array(&[BROKER_ID], |out, id| out.i32(*id))
                .since_version(5, Writer::empty_array)
                .empty_tags()
        });
        out.since_version(8, |out| out.i32(AUTHORIZED_OPERATIONS_OMITTED)).empty_tags()
    });
    // librdkafka allocates four times the response size for its parsed metadata, which is too little when partitions
    // have only one replica. So pad the response.
    let partitions = |(_, listed): &(String, KafkaResult<TopicMetadata>)| {
        listed.as_ref().map_or(0, |listed| listed.partitions.unsigned_abs() as usize)
    };
    if out.is_before_version(11) {
        out.since_version(8, |out| out.i32(AUTHORIZED_OPERATIONS_OMITTED));
    }
    out.padding_tag(48 * all.len() + 16 * topics.iter().map(partitions).sum::<usize>())
}

fn write_list_offsets<'w>(
    out: &'w mut Writer,
    topics: &PerPartition<KafkaResult<ListedOffset>>,
) -> &'w mut Writer {
    out.since_version(6, Writer::enable_flexible)
        .throttle_time_since(2)
        .topics(topics, write_listed_offset)
        .empty_tags()
}

fn write_list_groups<'w>(out: &'w mut Writer, groups: &KafkaResult<Vec<ListedGroup>>) -> &'w mut Writer {
    out.since_version(3, Writer::enable_flexible).throttle_time_since(1).error_code(groups);
    out.array(groups.as_deref().unwrap_or_default(), |out, group| {
        out.string(&group.name).string(&group.protocol_type).since_version(4, |out| out.string(group.state));
        out.since_version(5, |out| out.string(group.kind)).empty_tags()
    });
    out.empty_tags()
}

/// The broker has one log directory. Its path is not shown to clients.
fn write_log_dirs<'w>(out: &'w mut Writer, sizes: &PerPartition<i64>) -> &'w mut Writer {
    let offset_lag = 0;
    let is_future = false;
    out.throttle_time_since(0).array(&[sizes], |out, sizes| {
        out.i16(0)
            .string("/streams")
            .topics(sizes, |out, size| out.i64(*size).i64(offset_lag).bool(is_future))
    })
}

fn write_start_offset<'w>(out: &'w mut Writer, start: &KafkaResult<i64>) -> &'w mut Writer {
    out.i64(*start.as_ref().unwrap_or(&-1)).error_code(start)
}

fn write_describe_cluster<'w>(out: &'w mut Writer, result: &KafkaResult<BrokerAddress>) -> &'w mut Writer {
    out.enable_flexible().throttle_time_since(0).error_code(result).error_message(result);
    out.since_version(1, |out| out.i8(BROKER_ENDPOINT_TYPE));
    // The only broker is also the controller, and has no rack.
    out.string(CLUSTER_ID).i32(BROKER_ID).array(result.as_ref().ok().as_slice(), |out, node| {
        write_broker(out, node).nullable_string(None).empty_tags()
    });
    out.i32(AUTHORIZED_OPERATIONS_OMITTED).empty_tags()
}

fn write_broker<'w>(out: &'w mut Writer, node: &BrokerAddress) -> &'w mut Writer {
    out.i32(BROKER_ID).string(&node.host).i32(node.port.into())
}

fn write_resource_configs<'w>(
    out: &'w mut Writer,
    kind: i8,
    name: &str,
    result: &KafkaResult<Vec<ConfigEntry>>,
) -> &'w mut Writer {
    /// Values of the `config_source` field.
    const OF_TOPIC: i8 = 1;
    const DEFAULT: i8 = 5;
    /// The `config_type` that says nothing.
    const UNKNOWN_TYPE: i8 = 0;
    out.error_code(result).error_message(result).i8(kind).string(name).array(
        result.as_deref().unwrap_or_default(),
        |out, config| {
            let is_read_only = kind != ConfigResource::TOPIC;
            let is_sensitive = false;
            out.string(config.name).string(&config.value).bool(is_read_only);
            if out.is_before_version(1) {
                out.bool(!config.is_override)
            } else {
                out.i8(if config.is_override { OF_TOPIC } else { DEFAULT })
            };
            out.bool(is_sensitive).since_version(1, Writer::empty_array);
            out.since_version(3, |out| out.i8(UNKNOWN_TYPE).nullable_string(None))
        },
    )
}

fn write_listed_offset<'w>(out: &'w mut Writer, result: &KafkaResult<ListedOffset>) -> &'w mut Writer {
    let ListedOffset { timestamp, offset, leader_epoch } = *result.as_ref().unwrap_or(&ListedOffset::NONE);
    out.error_code(result).i64(timestamp).i64(offset).since_version(4, |out| out.i32(leader_epoch))
}

fn write_committed_offset<'w>(out: &'w mut Writer, result: &KafkaResult<CommittedOffset>) -> &'w mut Writer {
    let none = CommittedOffset { offset: -1, metadata: String::new() };
    let CommittedOffset { offset, metadata } = result.as_ref().unwrap_or(&none);
    // `committed_leader_epoch` is -1. Clients use it to detect log truncation, but this broker rolls committed offsets
    // back together with their log.
    out.i64(*offset).since_version(5, |out| out.i32(NONE)).string(metadata).error_code(result)
}

/// Unlike other responses, `OffsetForLeaderEpoch` puts the error code before the partition index.
fn write_epoch_end_offsets<'w>(
    out: &'w mut Writer,
    topics: &PerPartition<KafkaResult<EpochEndOffset>>,
) -> &'w mut Writer {
    out.array(topics, |out, (name, partitions)| {
        out.string(name).array(partitions, |out, (index, result)| {
            let EpochEndOffset { leader_epoch, end_offset } =
                *result.as_ref().unwrap_or(&EpochEndOffset::NONE);
            out.error_code(result).i32(*index).since_version(1, |out| out.i32(leader_epoch)).i64(end_offset)
        })
    })
}

fn write_produced_partition<'w>(out: &'w mut Writer, base_offset: &KafkaResult<i64>) -> &'w mut Writer {
    // `log_append_time_ms` is -1, because records keep the producer's timestamps. `log_start_offset` is not reported.
    out.error_code(base_offset)
        .i64(*base_offset.as_ref().unwrap_or(&-1))
        .since_version(2, |out| out.i64(-1))
        .since_version(5, |out| out.i64(-1));
    out.since_version(8, |out| out.empty_array().error_message(base_offset))
}

fn write_fetched_partition<'w>(
    out: &'w mut Writer,
    result: &KafkaResult<FetchedPartition>,
) -> &'w mut Writer {
    let none = FetchedPartition { log_start_offset: -1, high_watermark: -1, records: Vec::new() };
    let partition = result.as_ref().unwrap_or(&none);
    // Without transactions, the last stable offset equals the high watermark, and there are no aborted transactions.
    out.error_code(result)
        .i64(partition.high_watermark)
        .i64(partition.high_watermark)
        .since_version(5, |out| out.i64(partition.log_start_offset))
        .empty_array()
        .since_version(11, |out| out.i32(NONE))
        .bytes(&partition.records)
}

fn write_join_group<'w>(
    out: &'w mut Writer,
    result: &Result<JoinGroupResponse, JoinGroupError>,
) -> &'w mut Writer {
    let JoinGroupResponse { generation, protocol, leader, member_id, members } = match result {
        Ok(response) => response,
        Err(JoinGroupError { code, member_id }) => {
            return out.i16(*code as i16).i32(NONE).string("").string("").string(member_id).empty_array();
        }
    };
    out.i16(0).i32(*generation).string(protocol).string(leader).string(member_id);
    out.array(members, |out, JoinGroupMember { id, instance_id, metadata }| {
        out.string(id).since_version(5, |out| out.nullable_string(instance_id.as_deref())).bytes(metadata)
    })
}

fn write_leave_group<'w>(out: &'w mut Writer, result: &KafkaResult<Vec<LeftMember>>) -> &'w mut Writer {
    match result.as_deref().unwrap_or_default() {
        [(.., result)] if out.is_before_version(3) => out.error_code(result),
        members => out.error_code(result).since_version(3, |out| {
            out.array(members, |out, (id, instance, result)| {
                out.string(id).nullable_string(instance.as_deref()).error_code(result)
            })
        }),
    }
}

fn write_described_group<'w>(
    out: &'w mut Writer,
    name: &str,
    result: &KafkaResult<DescribedGroup>,
) -> &'w mut Writer {
    let none = DescribedGroup::default();
    let DescribedGroup { state, protocol_type: kind, protocol, members } = result.as_ref().unwrap_or(&none);
    out.error_code(result).string(name).string(state).string(kind).string(protocol).array(
        members,
        |out, member| {
            out.string(&member.id).since_version(4, |out| out.nullable_string(member.instance_id.as_deref()));
            out.string(&member.client_id)
                .string(&member.client_host)
                .bytes(&member.metadata)
                .bytes(&member.assignment)
        },
    );
    out.since_version(3, |out| out.i32(AUTHORIZED_OPERATIONS_OMITTED))
}
