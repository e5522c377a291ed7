//! `Request`: the fields of a request that this broker acts on. The others are passed over.

use bytes::Bytes;

use crate::fetch::{Fetching, fetching};
use crate::read::Reader;
use crate::{Api, Code, Outcome, Topics};

/// A request of any offered version.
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
    /// Without topics, it asks for all.
    Metadata {
        topics: Option<Vec<String>>,
        may_create: bool,
    },
    CreateTopics {
        topics: Vec<NewTopic>,
        is_dry_run: bool,
    },
    /// Each topic has the number that it is to have.
    CreatePartitions {
        topics: Vec<(String, i32)>,
        is_dry_run: bool,
    },
    DeleteTopics {
        topics: Vec<String>,
    },
    DescribeConfigs {
        resources: Vec<Resource>,
    },
    /// Unless it is incremental, the settings that a resource does not name go back to their defaults.
    AlterConfigs {
        resources: Vec<Alteration>,
        is_incremental: bool,
        is_dry_run: bool,
    },
    /// Each partition has the epoch whose end is wanted.
    OffsetForLeaderEpoch {
        epochs: Topics<i32>,
    },
    OffsetDelete {
        group: String,
        topics: Topics<()>,
    },
    InitProducerId {
        is_transactional: bool,
    },
    /// Each partition has the bytes of a [`Batch`](crate::Batch).
    Produce {
        acks: i16,
        batches: Topics<Bytes>,
    },
    Fetch(Fetching),
    /// Each partition has a time in milliseconds, or -1 for its end, or -2 for its beginning.
    ListOffsets {
        times: Topics<i64>,
    },
    FindCoordinator {
        is_for_transaction: bool,
    },
    JoinGroup(Joining),
    /// The leader of a group sends the assignment of each member.
    SyncGroup {
        member: Member,
        assignments: Vec<(String, Bytes)>,
    },
    Heartbeat(Member),
    /// Each member has its id, and the name of its instance if it is static.
    LeaveGroup {
        group: String,
        members: Vec<(String, Option<String>)>,
    },
    OffsetCommit {
        member: Member,
        offsets: Topics<Committing>,
    },
    /// Without topics, it asks for all.
    OffsetFetch {
        group: String,
        topics: Option<Topics<()>>,
    },
    ListGroups,
    DescribeGroups {
        groups: Vec<String>,
    },
    DeleteGroups {
        groups: Vec<String>,
    },
}

/// A topic that is to be created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic {
    /// Its name.
    pub name: String,
    /// The number of its partitions, or -1 for the broker's choice.
    pub partitions: i32,
    /// The number of copies of each, or -1 for the broker's choice.
    pub replicas: i16,
    /// Its settings.
    pub configs: Vec<(String, Option<String>)>,
}

/// Something whose settings are asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resource {
    /// It is [`Resource::TOPIC`] for a topic.
    pub kind: i8,
    /// Its name.
    pub name: String,
    /// The names of the settings that are wanted. `None` stands for all.
    pub keys: Option<Vec<String>>,
}

impl Resource {
    /// The kind of a broker.
    pub const BROKER: i8 = 4;

    /// The kind of a topic.
    pub const TOPIC: i8 = 2;
}

/// The offset of a group in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committing {
    /// The offset that it reads next.
    pub offset: i64,
    /// The leader epoch of the last record that it has read, if it knows that.
    pub epoch: Option<i32>,
    /// Any text.
    pub text: String,
}

/// Changes of the settings of one resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alteration {
    /// It is [`Resource::TOPIC`] for a topic.
    pub kind: i8,
    /// Its name.
    pub name: String,
    /// The name of each setting, with what is done to it, and the value for that.
    pub configs: Vec<(String, Operation, Option<String>)>,
}

/// What is done to a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// It gets the value, or else its default.
    Set,
    /// It gets its default.
    Delete,
    /// Its list gains the value.
    Append,
    /// Its list loses the value.
    Subtract,
}

/// The sender of a request, as a member of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// The name of the group.
    pub group: String,
    /// The generation of the group that it knows, or -1.
    pub generation: i32,
    /// Its id, which is empty until it has joined.
    pub id: String,
    /// The name of its instance, if it is a static member.
    pub instance: Option<String>,
}

/// A request to join a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Joining {
    /// Who joins.
    pub member: Member,
    /// How long it may be silent.
    pub session_ms: i32,
    /// How long it may take to join again.
    pub rebalance_ms: i32,
    /// The kind of the group, such as `consumer`.
    pub kind: String,
    /// The ways of assigning that it knows, in the order of its preference, each with its wishes.
    pub protocols: Vec<(String, Bytes)>,
}

impl Request {
    /// Reads what follows the header.
    ///
    /// # Errors
    /// [`Code::InvalidRequest`].
    pub fn read(api: Api, version: i16, body: Bytes) -> Outcome<Request> {
        let from = &mut Reader::new(body, version);
        Ok(match api {
            Api::ApiVersions => Request::ApiVersions,
            Api::SaslHandshake => Request::SaslHandshake { mechanism: from.text()? },
            Api::SaslAuthenticate => Request::SaslAuthenticate { message: from.bytes()? },
            Api::Metadata => metadata(from)?,
            Api::CreateTopics => {
                let (topics, _timeout) = (from.list(new_topic)?, from.i32()?);
                Request::CreateTopics { topics, is_dry_run: from.since(1, Reader::bool)?.unwrap_or(false) }
            }
            Api::CreatePartitions => more_partitions(from)?,
            Api::DeleteTopics => Request::DeleteTopics { topics: from.list(Reader::text)? },
            Api::DescribeConfigs => Request::DescribeConfigs { resources: from.list(resource)? },
            Api::AlterConfigs | Api::IncrementalAlterConfigs => {
                altering(from, api == Api::IncrementalAlterConfigs)?
            }
            Api::OffsetForLeaderEpoch => {
                let _replica = from.since(3, Reader::i32)?;
                Request::OffsetForLeaderEpoch {
                    epochs: from.topics(|from| from.since(2, Reader::i32).and_then(|_present| from.i32()))?,
                }
            }
            Api::OffsetDelete => {
                Request::OffsetDelete { group: from.text()?, topics: from.topics(|_| Ok(()))? }
            }
            Api::InitProducerId => {
                Request::InitProducerId { is_transactional: from.nullable_text()?.is_some() }
            }
            Api::Produce => {
                let (_transaction, acks, _timeout) =
                    (from.since(3, Reader::nullable_text)?, from.i16()?, from.i32()?);
                Request::Produce { acks, batches: from.topics(Reader::shared_bytes)? }
            }
            Api::Fetch => Request::Fetch(fetching(from)?),
            Api::ListOffsets => {
                let (_replica, _isolation) = (from.i32()?, from.since(2, Reader::i8)?);
                Request::ListOffsets {
                    times: from.topics(|from| from.since(4, Reader::i32).and_then(|_epoch| from.i64()))?,
                }
            }
            Api::FindCoordinator => {
                let _key = from.nullable_text()?;
                Request::FindCoordinator { is_for_transaction: from.since(1, Reader::bool)?.unwrap_or(false) }
            }
            Api::JoinGroup => Request::JoinGroup(joining(from)?),
            Api::SyncGroup => {
                Request::SyncGroup { member: member(from, 3)?, assignments: from.list(named_bytes)? }
            }
            Api::Heartbeat => Request::Heartbeat(member(from, 3)?),
            Api::LeaveGroup if version < 3 => {
                Request::LeaveGroup { group: from.text()?, members: vec![(from.text()?, None)] }
            }
            Api::LeaveGroup => Request::LeaveGroup { group: from.text()?, members: from.list(named_text)? },
            Api::OffsetCommit => {
                let (member, _retention) = (member(from, 7)?, (version < 5).then(|| from.i64()).transpose()?);
                Request::OffsetCommit { member, offsets: from.topics(committing)? }
            }
            Api::OffsetFetch => {
                Request::OffsetFetch { group: from.text()?, topics: from.nullable_topics(|_| Ok(()))? }
            }
            Api::ListGroups => Request::ListGroups,
            Api::DescribeGroups => Request::DescribeGroups { groups: from.list(Reader::text)? },
            Api::DeleteGroups => Request::DeleteGroups { groups: from.list(Reader::text)? },
        })
    }
}

fn metadata(from: &mut Reader) -> Outcome<Request> {
    from.since(9, Reader::become_flexible)?;
    let topic = |from: &mut Reader| Ok((from.text()?, from.skip_tags()?).0);
    let topics = from.nullable_list(topic)?.filter(|topics| from.version() > 0 || !topics.is_empty());
    Ok(Request::Metadata { topics, may_create: from.since(4, Reader::bool)?.unwrap_or(true) })
}

fn more_partitions(from: &mut Reader) -> Outcome<Request> {
    let topic =
        |from: &mut Reader| Ok(((from.text()?, from.i32()?), from.list(|from| from.list(Reader::i32))?).0);
    let (topics, _timeout) = (from.list(topic)?, from.i32()?);
    Ok(Request::CreatePartitions { topics, is_dry_run: from.bool()? })
}

pub(crate) fn epoch(from: &mut Reader, since: i16) -> Outcome<Option<i32>> {
    Ok(from.since(since, Reader::i32)?.filter(|epoch| *epoch >= 0))
}

fn committing(from: &mut Reader) -> Outcome<Committing> {
    Ok(Committing {
        offset: from.i64()?,
        epoch: epoch(from, 6)?,
        text: from.nullable_text()?.unwrap_or_default(),
    })
}

fn altering(from: &mut Reader, is_incremental: bool) -> Outcome<Request> {
    let config = |from: &mut Reader| {
        let name = from.text()?;
        let operation = match if is_incremental { from.i8()? } else { 0 } {
            0 => Operation::Set,
            1 => Operation::Delete,
            2 => Operation::Append,
            3 => Operation::Subtract,
            other => {
                return Err(Code::InvalidRequest.because(format!("{other} is no operation on a setting")));
            }
        };
        Ok((name, operation, from.nullable_text()?))
    };
    let resources = from
        .list(|from| Ok(Alteration { kind: from.i8()?, name: from.text()?, configs: from.list(config)? }))?;
    Ok(Request::AlterConfigs { resources, is_incremental, is_dry_run: from.bool()? })
}

fn resource(from: &mut Reader) -> Outcome<Resource> {
    Ok(Resource { kind: from.i8()?, name: from.text()?, keys: from.nullable_list(Reader::text)? })
}

fn named_bytes(from: &mut Reader) -> Outcome<(String, Bytes)> {
    Ok((from.text()?, from.bytes()?))
}

fn named_text(from: &mut Reader) -> Outcome<(String, Option<String>)> {
    Ok((from.text()?, from.nullable_text()?))
}

fn new_topic(from: &mut Reader) -> Outcome<NewTopic> {
    let (name, mut partitions, mut replicas) = (from.text()?, from.i32()?, from.i16()?);
    // A client may name the brokers of each partition in place of the two numbers.
    let brokers = from.list(|from| Ok((from.i32()?, from.list(Reader::i32)?.len()).1))?;
    if let Some(most) = brokers.iter().max() {
        partitions = i32::try_from(brokers.len()).unwrap_or(i32::MAX);
        replicas = i16::try_from(*most).unwrap_or(i16::MAX);
    }
    Ok(NewTopic { name, partitions, replicas, configs: from.list(named_text)? })
}

fn member(from: &mut Reader, instance_since: i16) -> Outcome<Member> {
    let (group, generation, id) = (from.text()?, from.i32()?, from.text()?);
    Ok(Member {
        group,
        generation,
        id,
        instance: from.since(instance_since, Reader::nullable_text)?.flatten(),
    })
}

fn joining(from: &mut Reader) -> Outcome<Joining> {
    let (group, session_ms) = (from.text()?, from.i32()?);
    let rebalance_ms = if from.version() > 0 { from.i32()? } else { session_ms };
    let (id, instance) = (from.text()?, from.since(5, Reader::nullable_text)?.flatten());
    let member = Member { group, generation: -1, id, instance };
    Ok(Joining { member, session_ms, rebalance_ms, kind: from.text()?, protocols: from.list(named_bytes)? })
}
