//! Response encoding for a cluster with a single broker.

use std::sync::Arc;

use bytes::Bytes;

use crate::api::OFFERED;
use crate::write::Writer;
use crate::{Outcome, Resource, Topics};

/// The node id of the only broker, and the cluster id.
const BROKER: i32 = 1;
const CLUSTER: &str = "loghold";

/// The protocol's value for an unknown number, such as a leader epoch.
const NONE: i32 = -1;

/// The value of `authorized_operations` fields when the operations are not reported.
const NO_OPERATIONS: i32 = i32::MIN;

/// A response that can be encoded in any supported version.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the kinds and their fields are those of Kafka's protocol")]
pub enum Response {
    ApiVersions(Outcome<()>),
    SaslHandshake(Outcome<()>),
    SaslAuthenticate(Outcome<()>),
    Metadata {
        node: Node,
        topics: Vec<(String, Outcome<Listed>)>,
    },
    CreateTopics(Vec<(String, Outcome<()>)>),
    CreatePartitions(Vec<(String, Outcome<()>)>),
    DeleteTopics(Vec<(String, Outcome<()>)>),
    /// Each result comes with its resource type and resource name.
    DescribeConfigs(Vec<(i8, String, Outcome<Vec<Config>>)>),
    /// Also the response to `IncrementalAlterConfigs`. Each result comes with its resource type and resource name.
    AlterConfigs(Vec<(i8, String, Outcome<()>)>),
    OffsetForLeaderEpoch(Topics<Outcome<EpochEndOffset>>),
    OffsetDelete(Outcome<Topics<Outcome<()>>>),
    InitProducerId(Outcome<i64>),
    /// Each partition has the base offset of the appended batch.
    Produce(Topics<Outcome<i64>>),
    /// The topics are reference-counted, so that later responses can reuse those without new records.
    Fetch(Vec<Arc<FetchedTopic>>),
    ListOffsets(Topics<Outcome<ListedOffset>>),
    FindCoordinator(Outcome<Node>),
    JoinGroup(Outcome<Joined>),
    /// Contains the member's assignment.
    SyncGroup(Outcome<Bytes>),
    Heartbeat(Outcome<()>),
    /// Each result comes with the member id and the `group.instance.id`.
    LeaveGroup(Vec<(String, Option<String>, Outcome<()>)>),
    OffsetCommit(Topics<Outcome<()>>),
    /// `status` is the group-level error code.
    OffsetFetch {
        all: Outcome<()>,
        offsets: Topics<Outcome<CommittedOffset>>,
    },
    /// Pairs of group id and protocol type.
    ListGroups(Outcome<Vec<(String, String)>>),
    DescribeGroups(Vec<(String, Outcome<Described>)>),
    DeleteGroups(Vec<(String, Outcome<()>)>),
}

/// The address at which clients reach the broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// A host name, or an IP address without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

/// One topic of a `Metadata` response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The partition count.
    pub partitions: i32,
    /// The leader epoch, which all partitions share.
    pub epoch: i32,
}

/// One config of a `DescribeConfigs` response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The config name.
    pub name: &'static str,
    /// The effective value.
    pub value: String,
    /// Whether the value is a topic-level override rather than a default.
    pub is_own: bool,
}

/// One topic of a Fetch response: its name, and the result for each partition index.
pub type FetchedTopic = (String, Vec<(i32, Outcome<Fetched>)>);

/// One partition of a Fetch response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fetched {
    /// The log start offset.
    pub start: i64,
    /// The high watermark: the offset of the next record.
    pub end: i64,
    /// A record batch, encoded by [`BatchWriter`](crate::BatchWriter).
    pub records: Vec<u8>,
}

/// One partition of a `ListOffsets` response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedOffset {
    /// The timestamp of the record at the offset, or -1.
    pub timestamp: i64,
    /// The offset, or -1.
    pub offset: i64,
    /// The leader epoch, or -1.
    pub leader_epoch: i32,
}

impl ListedOffset {
    /// The result when no record matches.
    pub const NONE: ListedOffset = ListedOffset { timestamp: -1, offset: -1, leader_epoch: NONE };
}

/// One partition of an `OffsetForLeaderEpoch` response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEndOffset {
    /// The leader epoch, or -1.
    pub leader_epoch: i32,
    /// The offset at which the epoch ended, or -1.
    pub end_offset: i64,
}

impl EpochEndOffset {
    /// The result for an undefined epoch.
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
pub struct Joined {
    /// The generation id.
    pub generation: i32,
    /// The selected protocol (assignment strategy), which all members support.
    pub protocol: String,
    /// The member id of the group leader, which computes the assignments.
    pub leader: String,
    /// The member id of the recipient.
    pub member: String,
    /// All members of the group. Empty unless the recipient is the leader.
    pub members: Vec<JoinGroupMember>,
}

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

/// One group of a `DescribeGroups` response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Described {
    /// The group state, such as `Stable` or `PreparingRebalance`.
    pub state: &'static str,
    /// The protocol type, such as `consumer`.
    pub kind: String,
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
    pub instance: Option<String>,
    /// The client id.
    pub client: String,
    /// The client's address.
    pub host: String,
    /// The member's metadata (its subscription) for the selected protocol.
    pub metadata: Bytes,
    /// The assignment that the group leader computed for the member.
    pub assignment: Bytes,
}

impl Response {
    /// Encodes the response, including its length prefix.
    pub fn write(&self, correlation_id: i32, version: i16) -> Vec<u8> {
        let mut writer = Writer::new(correlation_id, version);
        let out = &mut writer;
        match self {
            Response::ApiVersions(result) => out
                .code(result)
                .list(&OFFERED, |out, (api, min, max)| out.i16(*api as i16).i16(*min).i16(*max))
                .unthrottled_since(1),
            Response::SaslHandshake(result) => out.code(result).list(&["PLAIN"], |out, name| out.text(name)),
            Response::SaslAuthenticate(result) => {
                out.code(result).why(result).bytes(b"").since(1, |out| out.i64(0))
            }
            Response::Metadata { node, topics } => metadata(out, node, topics),
            Response::CreateTopics(topics) => out.unthrottled_since(2).list(topics, |out, (name, result)| {
                out.text(name).code(result).since(1, |out| out.why(result))
            }),
            Response::CreatePartitions(topics) => out
                .unthrottled_since(0)
                .list(topics, |out, (name, result)| out.text(name).code(result).why(result)),
            Response::DeleteTopics(topics) => {
                out.unthrottled_since(1).list(topics, |out, (name, result)| out.text(name).code(result))
            }
            Response::DescribeConfigs(resources) => out.unthrottled_since(0).list(resources, configs),
            Response::AlterConfigs(resources) => {
                out.unthrottled_since(0).list(resources, |out, (kind, name, result)| {
                    out.code(result).why(result).i8(*kind).text(name)
                })
            }
            Response::OffsetForLeaderEpoch(topics) => ends_of_epochs(out.unthrottled_since(2), topics),
            Response::OffsetDelete(topics) => out
                .code(topics)
                .unthrottled_since(0)
                .topics(topics.as_ref().unwrap_or(&Vec::new()), Writer::code),
            Response::InitProducerId(id) => out
                .unthrottled_since(0)
                .code(id)
                .i64(*id.as_ref().unwrap_or(&-1))
                .i16(if id.is_ok() { 0 } else { -1 }),
            Response::Produce(topics) => out.topics(topics, produced).unthrottled_since(1),
            Response::Fetch(topics) => out
                .unthrottled_since(1)
                .since(7, |out| out.i16(0).i32(0))
                .list(topics, |out, topic| out.topic(topic, fetched)),
            Response::ListOffsets(topics) => out.unthrottled_since(2).topics(topics, listed),
            Response::FindCoordinator(result) => coordinator(out.unthrottled_since(1), result),
            Response::JoinGroup(result) => joined(out.unthrottled_since(2), result),
            Response::SyncGroup(assignment) => {
                out.unthrottled_since(1).code(assignment).bytes(assignment.as_deref().unwrap_or_default())
            }
            Response::Heartbeat(result) => out.unthrottled_since(1).code(result),
            Response::LeaveGroup(members) => left(out.unthrottled_since(1), members),
            Response::OffsetCommit(topics) => out.unthrottled_since(3).topics(topics, Writer::code),
            Response::OffsetFetch { all, offsets } => {
                out.unthrottled_since(3).topics(offsets, committed).since(2, |out| out.code(all))
            }
            Response::ListGroups(groups) => out
                .unthrottled_since(1)
                .code(groups)
                .list(groups.as_deref().unwrap_or_default(), |out, (name, kind)| out.text(name).text(kind)),
            Response::DescribeGroups(groups) => out.unthrottled_since(1).list(groups, described),
            Response::DeleteGroups(groups) => {
                out.unthrottled_since(0).list(groups, |out, (name, result)| out.text(name).code(result))
            }
        };
        writer.finish()
    }
}

fn coordinator<'w>(out: &'w mut Writer, result: &Outcome<Node>) -> &'w mut Writer {
    let (id, host, port) =
        result.as_ref().map_or((NONE, "", NONE), |node| (BROKER, &node.host, node.port.into()));
    out.code(result).since(1, |out| out.why(result)).i32(id).text(host).i32(port)
}

fn metadata<'w>(out: &'w mut Writer, node: &Node, topics: &[(String, Outcome<Listed>)]) -> &'w mut Writer {
    out.since(9, Writer::become_flexible).unthrottled_since(3);
    out.list(&[node], |out, node| {
        out.i32(BROKER)
            .text(&node.host)
            .i32(node.port.into())
            .since(1, |out| out.nullable_text(None))
            .no_tags()
    });
    out.since(2, |out| out.text(CLUSTER)).since(1, |out| out.i32(BROKER));
    out.list(topics, |out, (name, result)| {
        let Listed { partitions, epoch } = *result.as_ref().unwrap_or(&Listed { partitions: 0, epoch: NONE });
        out.code(result).text(name).since(1, |out| out.bool(false));
        out.list(&(0..partitions).collect::<Vec<_>>(), |out, index| {
            out.i16(0).i32(*index).i32(BROKER).since(7, |out| out.i32(epoch));
            // The replicas, the in-sync replicas, and the offline replicas.
            out.list(&[BROKER], |out, id| out.i32(*id))
                .list(&[BROKER], |out, id| out.i32(*id))
                .since(5, Writer::empty_list)
                .no_tags()
        });
        out.since(8, |out| out.i32(NO_OPERATIONS)).no_tags()
    });
    // librdkafka allocates four times the response size for its parsed metadata, which is too little when partitions
    // have only one replica. So pad the response.
    let partitions = |(_, listed): &(String, Outcome<Listed>)| {
        listed.as_ref().map_or(0, |listed| listed.partitions.unsigned_abs() as usize)
    };
    out.since(8, |out| out.i32(NO_OPERATIONS))
        .padded(topics.iter().map(|topic| 48 + 16 * partitions(topic)).sum())
}

fn configs<'w>(
    out: &'w mut Writer,
    (kind, name, result): &(i8, String, Outcome<Vec<Config>>),
) -> &'w mut Writer {
    /// Values of the `config_source` field.
    const OF_TOPIC: i8 = 1;
    const DEFAULT: i8 = 5;
    out.code(result).why(result).i8(*kind).text(name).list(
        result.as_deref().unwrap_or_default(),
        |out, config| {
            let is_read_only = *kind != Resource::TOPIC;
            let is_sensitive = false;
            out.text(config.name).text(&config.value).bool(is_read_only);
            if out.is_before(1) {
                out.bool(!config.is_own)
            } else {
                out.i8(if config.is_own { OF_TOPIC } else { DEFAULT })
            };
            out.bool(is_sensitive).since(1, Writer::empty_list)
        },
    )
}

fn listed<'w>(out: &'w mut Writer, result: &Outcome<ListedOffset>) -> &'w mut Writer {
    let ListedOffset { timestamp, offset, leader_epoch } = *result.as_ref().unwrap_or(&ListedOffset::NONE);
    out.code(result).i64(timestamp).i64(offset).since(4, |out| out.i32(leader_epoch))
}

fn committed<'w>(out: &'w mut Writer, result: &Outcome<CommittedOffset>) -> &'w mut Writer {
    let none = CommittedOffset { offset: -1, metadata: String::new() };
    let CommittedOffset { offset, metadata } = result.as_ref().unwrap_or(&none);
    // Committed offsets are rolled back together with their log, so clients need no leader epoch to validate them.
    out.i64(*offset).since(5, |out| out.i32(NONE)).text(metadata).code(result)
}

/// Unlike other responses, `OffsetForLeaderEpoch` puts the error code before the partition index.
fn ends_of_epochs<'w>(out: &'w mut Writer, topics: &Topics<Outcome<EpochEndOffset>>) -> &'w mut Writer {
    out.list(topics, |out, (name, partitions)| {
        out.text(name).list(partitions, |out, (index, result)| {
            let EpochEndOffset { leader_epoch, end_offset } =
                *result.as_ref().unwrap_or(&EpochEndOffset::NONE);
            out.code(result).i32(*index).since(1, |out| out.i32(leader_epoch)).i64(end_offset)
        })
    })
}

fn produced<'w>(out: &'w mut Writer, base_offset: &Outcome<i64>) -> &'w mut Writer {
    // `log_append_time_ms` is -1, because records keep the producer's timestamps. `log_start_offset` is not reported.
    out.code(base_offset)
        .i64(*base_offset.as_ref().unwrap_or(&-1))
        .since(2, |out| out.i64(-1))
        .since(5, |out| out.i64(-1));
    out.since(8, |out| out.empty_list().why(base_offset))
}

fn fetched<'w>(out: &'w mut Writer, result: &Outcome<Fetched>) -> &'w mut Writer {
    let none = Fetched { start: -1, end: -1, records: Vec::new() };
    let partition = result.as_ref().unwrap_or(&none);
    // Without transactions, the last stable offset equals the high watermark, and there are no aborted transactions.
    out.code(result)
        .i64(partition.end)
        .i64(partition.end)
        .since(5, |out| out.i64(partition.start))
        .empty_list()
        .since(11, |out| out.i32(NONE))
        .bytes(&partition.records)
}

fn joined<'w>(out: &'w mut Writer, result: &Outcome<Joined>) -> &'w mut Writer {
    let none = Joined { generation: NONE, ..Joined::default() };
    let Joined { generation, protocol, leader, member, members } = result.as_ref().unwrap_or(&none);
    out.code(result).i32(*generation).text(protocol).text(leader).text(member);
    out.list(members, |out, JoinGroupMember { id, instance_id, metadata }| {
        out.text(id).since(5, |out| out.nullable_text(instance_id.as_deref())).bytes(metadata)
    })
}

fn left<'w>(out: &'w mut Writer, members: &[(String, Option<String>, Outcome<()>)]) -> &'w mut Writer {
    match members {
        [(.., result)] if out.is_before(3) => out.code(result),
        _ => out.i16(0).list(members, |out, (id, instance, result)| {
            out.text(id).nullable_text(instance.as_deref()).code(result)
        }),
    }
}

fn described<'w>(out: &'w mut Writer, (name, result): &(String, Outcome<Described>)) -> &'w mut Writer {
    let none = Described::default();
    let Described { state, kind, protocol, members } = result.as_ref().unwrap_or(&none);
    out.code(result).text(name).text(state).text(kind).text(protocol).list(members, |out, member| {
        out.text(&member.id).since(4, |out| out.nullable_text(member.instance.as_deref()));
        out.text(&member.client).text(&member.host).bytes(&member.metadata).bytes(&member.assignment)
    });
    out.since(3, |out| out.i32(NO_OPERATIONS))
}
