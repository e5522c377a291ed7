//! `Response`: the answers of a cluster with one broker.

use std::sync::Arc;

use bytes::Bytes;

use crate::api::OFFERED;
use crate::write::Writer;
use crate::{Outcome, Resource, Topics};

/// The id of the only broker, and the name of its cluster.
const BROKER: i32 = 1;
const CLUSTER: &str = "loghold";

/// It stands for a number that is not known, such as the epoch of a leader.
const NONE: i32 = -1;

/// It stands for rights that are not reported.
const NO_OPERATIONS: i32 = i32::MIN;

/// A response, which can be written in any offered version.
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
    /// Each resource has its kind and its name.
    DescribeConfigs(Vec<(i8, String, Outcome<Vec<Config>>)>),
    /// The same, for both kinds of request.
    AlterConfigs(Vec<(i8, String, Outcome<()>)>),
    /// Each partition has an epoch, and the offset at which it ends.
    OffsetForLeaderEpoch(Topics<Outcome<(i32, i64)>>),
    OffsetDelete(Outcome<Topics<Outcome<()>>>),
    InitProducerId(Outcome<i64>),
    /// Each partition has the offset of the first record.
    Produce(Topics<Outcome<i64>>),
    /// The answers of topics without new records are shared with later responses.
    Fetch(Vec<Arc<FetchedTopic>>),
    /// Each partition has a time, an offset and an epoch, each of which is -1 if there is none.
    ListOffsets(Topics<Outcome<(i64, i64, i32)>>),
    FindCoordinator(Outcome<Node>),
    JoinGroup(Outcome<Joined>),
    /// It has the member's assignment.
    SyncGroup(Outcome<Bytes>),
    Heartbeat(Outcome<()>),
    /// Each member has its id and its instance.
    LeaveGroup(Vec<(String, Option<String>, Outcome<()>)>),
    OffsetCommit(Topics<Outcome<()>>),
    /// Each partition has its offset or -1, and its text.
    OffsetFetch {
        all: Outcome<()>,
        offsets: Topics<Outcome<(i64, String)>>,
    },
    /// Each group has its name and its kind.
    ListGroups(Outcome<Vec<(String, String)>>),
    DescribeGroups(Vec<(String, Outcome<Described>)>),
    DeleteGroups(Vec<(String, Outcome<()>)>),
}

/// The address at which clients reach the broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// A name, or an IP address without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

/// A topic that exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The number of its partitions.
    pub partitions: i32,
    /// The leader epoch of all of them.
    pub epoch: i32,
}

/// A setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Its name.
    pub name: &'static str,
    /// Its value.
    pub value: String,
    /// Whether the topic has that as its own.
    pub is_own: bool,
}

/// The name of a topic, and what a consumer gets of each partition.
pub type FetchedTopic = (String, Vec<(i32, Outcome<Fetched>)>);

/// The records of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fetched {
    /// The first offset that the partition has.
    pub start: i64,
    /// The offset of its next record.
    pub end: i64,
    /// The result of a [`BatchWriter`](crate::BatchWriter).
    pub records: Vec<u8>,
}

/// A new generation of a group, as one member gets it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Joined {
    /// Its number.
    pub generation: i32,
    /// The way of assigning that all members know.
    pub protocol: String,
    /// The id of the member that assigns.
    pub leader: String,
    /// The id of the member that gets this.
    pub member: String,
    /// Only the leader gets the members, each with its id, its instance and its wishes.
    pub members: Vec<(String, Option<String>, Bytes)>,
}

/// The state of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Described {
    /// One of Kafka's words for it, such as `Stable`.
    pub state: &'static str,
    /// Its kind, such as `consumer`.
    pub kind: String,
    /// Its way of assigning.
    pub protocol: String,
    /// Its members.
    pub members: Vec<DescribedMember>,
}

/// The state of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedMember {
    /// Its id.
    pub id: String,
    /// The name of its instance, if it is static.
    pub instance: Option<String>,
    /// The name of its client.
    pub client: String,
    /// The address that it connects from.
    pub host: String,
    /// Its wishes.
    pub metadata: Bytes,
    /// Its assignment.
    pub assignment: Bytes,
}

impl Response {
    /// Returns the bytes of the response, with its length in front.
    pub fn write(&self, correlation: i32, version: i16) -> Vec<u8> {
        let mut writer = Writer::new(correlation, version);
        let out = &mut writer;
        match self {
            Response::ApiVersions(outcome) => {
                let offered = out
                    .code(outcome)
                    .list(&OFFERED, |out, (api, low, high)| out.i16(*api as i16).i16(*low).i16(*high));
                offered.unthrottled_since(1)
            }
            Response::SaslHandshake(outcome) => {
                out.code(outcome).list(&["PLAIN"], |out, name| out.text(name))
            }
            Response::SaslAuthenticate(outcome) => {
                out.code(outcome).why(outcome).bytes(b"").since(1, |out| out.i64(0))
            }
            Response::Metadata { node, topics } => metadata(out, node, topics),
            Response::CreateTopics(topics) => {
                out.unthrottled_since(2).list(topics, |out, (name, outcome)| {
                    out.text(name).code(outcome).since(1, |out| out.why(outcome))
                })
            }
            Response::CreatePartitions(topics) => out
                .unthrottled_since(0)
                .list(topics, |out, (name, outcome)| out.text(name).code(outcome).why(outcome)),
            Response::DeleteTopics(topics) => {
                out.unthrottled_since(1).list(topics, |out, (name, outcome)| out.text(name).code(outcome))
            }
            Response::DescribeConfigs(resources) => out.unthrottled_since(0).list(resources, configs),
            Response::AlterConfigs(resources) => {
                out.unthrottled_since(0).list(resources, |out, (kind, name, outcome)| {
                    out.code(outcome).why(outcome).i8(*kind).text(name)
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
            Response::FindCoordinator(found) => coordinator(out.unthrottled_since(1), found),
            Response::JoinGroup(outcome) => joined(out.unthrottled_since(2), outcome),
            Response::SyncGroup(assignment) => {
                out.unthrottled_since(1).code(assignment).bytes(assignment.as_deref().unwrap_or_default())
            }
            Response::Heartbeat(outcome) => out.unthrottled_since(1).code(outcome),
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
                out.unthrottled_since(0).list(groups, |out, (name, outcome)| out.text(name).code(outcome))
            }
        };
        writer.finish()
    }
}

fn coordinator<'w>(out: &'w mut Writer, found: &Outcome<Node>) -> &'w mut Writer {
    let (id, host, port) =
        found.as_ref().map_or((NONE, "", NONE), |node| (BROKER, &node.host, node.port.into()));
    out.code(found).since(1, |out| out.why(found)).i32(id).text(host).i32(port)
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
    out.list(topics, |out, (name, outcome)| {
        let Listed { partitions, epoch } =
            *outcome.as_ref().unwrap_or(&Listed { partitions: 0, epoch: NONE });
        out.code(outcome).text(name).since(1, |out| out.bool(false));
        out.list(&(0..partitions).collect::<Vec<_>>(), |out, number| {
            out.i16(0).i32(*number).i32(BROKER).since(7, |out| out.i32(epoch));
            // These are the replicas, those that are in step, and those that are offline.
            out.list(&[BROKER], |out, id| out.i32(*id))
                .list(&[BROKER], |out, id| out.i32(*id))
                .since(5, Writer::empty_list)
                .no_tags()
        });
        out.since(8, |out| out.i32(NO_OPERATIONS)).no_tags()
    });
    // librdkafka takes four times the length of this response for its own structures, which is too little for one replica.
    let partitions = |(_, listed): &(String, Outcome<Listed>)| {
        listed.as_ref().map_or(0, |listed| listed.partitions.unsigned_abs() as usize)
    };
    out.since(8, |out| out.i32(NO_OPERATIONS))
        .padded(topics.iter().map(|topic| 48 + 16 * partitions(topic)).sum())
}

fn configs<'w>(
    out: &'w mut Writer,
    (kind, name, found): &(i8, String, Outcome<Vec<Config>>),
) -> &'w mut Writer {
    /// They say where a value comes from.
    const OF_TOPIC: i8 = 1;
    const DEFAULT: i8 = 5;
    out.code(found).why(found).i8(*kind).text(name).list(
        found.as_deref().unwrap_or_default(),
        |out, config| {
            let (is_read_only, is_secret) = (*kind != Resource::TOPIC, false);
            out.text(config.name).text(&config.value).bool(is_read_only);
            if out.is_before(1) {
                out.bool(!config.is_own)
            } else {
                out.i8(if config.is_own { OF_TOPIC } else { DEFAULT })
            };
            out.bool(is_secret).since(1, Writer::empty_list)
        },
    )
}

fn listed<'w>(out: &'w mut Writer, found: &Outcome<(i64, i64, i32)>) -> &'w mut Writer {
    let (time, offset, epoch) = *found.as_ref().unwrap_or(&(-1, -1, NONE));
    out.code(found).i64(time).i64(offset).since(4, |out| out.i32(epoch))
}

fn committed<'w>(out: &'w mut Writer, found: &Outcome<(i64, String)>) -> &'w mut Writer {
    let (offset, text) = found.as_ref().map_or((-1, ""), |(offset, text)| (*offset, text));
    // A committed offset goes back with its log, so a client need not check it against an epoch.
    out.i64(offset).since(5, |out| out.i32(NONE)).text(text).code(found)
}

/// Only here, the code of a partition comes before its number.
fn ends_of_epochs<'w>(out: &'w mut Writer, topics: &Topics<Outcome<(i32, i64)>>) -> &'w mut Writer {
    out.list(topics, |out, (name, parts)| {
        out.text(name).list(parts, |out, (number, found)| {
            let (epoch, end) = *found.as_ref().unwrap_or(&(NONE, -1));
            out.code(found).i32(*number).since(1, |out| out.i32(epoch)).i64(end)
        })
    })
}

fn produced<'w>(out: &'w mut Writer, first: &Outcome<i64>) -> &'w mut Writer {
    // Records keep the times that their producer has given them, and the first offset of the log is not reported.
    out.code(first)
        .i64(*first.as_ref().unwrap_or(&-1))
        .since(2, |out| out.i64(-1))
        .since(5, |out| out.i64(-1));
    out.since(8, |out| out.empty_list().why(first))
}

fn fetched<'w>(out: &'w mut Writer, found: &Outcome<Fetched>) -> &'w mut Writer {
    let (start, end, records) =
        found.as_ref().map_or((-1, -1, &[][..]), |found| (found.start, found.end, &found.records));
    // Without transactions, all records are stable, and none is aborted.
    out.code(found)
        .i64(end)
        .i64(end)
        .since(5, |out| out.i64(start))
        .empty_list()
        .since(11, |out| out.i32(NONE))
        .bytes(records)
}

fn joined<'w>(out: &'w mut Writer, outcome: &Outcome<Joined>) -> &'w mut Writer {
    let none = Joined { generation: NONE, ..Joined::default() };
    let Joined { generation, protocol, leader, member, members } = outcome.as_ref().unwrap_or(&none);
    out.code(outcome).i32(*generation).text(protocol).text(leader).text(member);
    out.list(members, |out, (id, instance, wishes)| {
        out.text(id).since(5, |out| out.nullable_text(instance.as_deref())).bytes(wishes)
    })
}

fn left<'w>(out: &'w mut Writer, members: &[(String, Option<String>, Outcome<()>)]) -> &'w mut Writer {
    match members {
        [(.., outcome)] if out.is_before(3) => out.code(outcome),
        _ => out.i16(0).list(members, |out, (id, instance, outcome)| {
            out.text(id).nullable_text(instance.as_deref()).code(outcome)
        }),
    }
}

fn described<'w>(out: &'w mut Writer, (name, outcome): &(String, Outcome<Described>)) -> &'w mut Writer {
    let none = Described::default();
    let Described { state, kind, protocol, members } = outcome.as_ref().unwrap_or(&none);
    out.code(outcome).text(name).text(state).text(kind).text(protocol).list(members, |out, member| {
        out.text(&member.id).since(4, |out| out.nullable_text(member.instance.as_deref()));
        out.text(&member.client).text(&member.host).bytes(&member.metadata).bytes(&member.assignment)
    });
    out.since(3, |out| out.i32(NO_OPERATIONS))
}
