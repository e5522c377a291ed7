//! Request decoding. Only the fields that this broker uses are kept.

use bytes::Bytes;

use crate::fetch::{Fetching, fetching};
use crate::read::Reader;
use crate::{Api, Code, Outcome, Topics};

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
    /// `topics: None` requests all topics.
    Metadata {
        topics: Option<Vec<String>>,
        may_create: bool,
    },
    CreateTopics {
        topics: Vec<NewTopic>,
        is_dry_run: bool,
    },
    /// Each topic comes with its new total partition count.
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
    /// Also represents `IncrementalAlterConfigs`. A non-incremental request resets all configs that it does not list to
    /// their defaults.
    AlterConfigs {
        resources: Vec<Alteration>,
        is_incremental: bool,
        is_dry_run: bool,
    },
    /// Each partition has the leader epoch whose end offset is requested.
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
    /// Each partition has one encoded [`Batch`](crate::Batch).
    Produce {
        acks: i16,
        batches: Topics<Bytes>,
    },
    Fetch(Fetching),
    /// Each partition has a timestamp in milliseconds, -1 for the latest offset, or -2 for the earliest.
    ListOffsets {
        times: Topics<i64>,
    },
    FindCoordinator {
        is_for_transaction: bool,
    },
    JoinGroup(Joining),
    /// Only the group leader sends assignments, as pairs of member id and assignment.
    SyncGroup {
        member: Member,
        assignments: Vec<(String, Bytes)>,
    },
    Heartbeat(Member),
    /// Each member has its member id and, if it is static, its `group.instance.id`.
    LeaveGroup {
        group: String,
        members: Vec<(String, Option<String>)>,
    },
    OffsetCommit {
        member: Member,
        offsets: Topics<Committing>,
    },
    /// `topics: None` requests all topics.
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

/// One topic of a `CreateTopics` request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic {
    /// The topic name.
    pub name: String,
    /// The partition count, or -1 for the broker's default.
    pub partitions: i32,
    /// The replication factor, or -1 for the broker's default.
    pub replicas: i16,
    /// The topic configs, as pairs of name and value.
    pub configs: Vec<(String, Option<String>)>,
}

/// One resource of a `DescribeConfigs` request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resource {
    /// The resource type, such as [`Resource::TOPIC`].
    pub kind: i8,
    /// The resource name.
    pub name: String,
    /// The requested config names, or `None` for all.
    pub keys: Option<Vec<String>>,
}

impl Resource {
    /// The resource type of a broker.
    pub const BROKER: i8 = 4;

    /// The resource type of a topic.
    pub const TOPIC: i8 = 2;
}

/// One partition of an `OffsetCommit` request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committing {
    /// The offset that the group will read next.
    pub offset: i64,
    /// The leader epoch of the last consumed record, if known.
    pub epoch: Option<i32>,
    /// An arbitrary string that is stored with the offset.
    pub text: String,
}

/// One resource of an `AlterConfigs` or `IncrementalAlterConfigs` request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alteration {
    /// The resource type, such as [`Resource::TOPIC`].
    pub kind: i8,
    /// The resource name.
    pub name: String,
    /// The changes, each with a config name, an operation and a value.
    pub configs: Vec<(String, Operation, Option<String>)>,
}

/// An operation on a config.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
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
pub struct Member {
    /// The group id.
    pub group: String,
    /// The generation that the member belongs to, or -1.
    pub generation: i32,
    /// The member id, which is empty before the first join.
    pub id: String,
    /// The `group.instance.id` of a static member.
    pub instance: Option<String>,
}

/// A `JoinGroup` request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Joining {
    /// The joining member.
    pub member: Member,
    /// The session timeout: the member is removed after this long without a heartbeat.
    pub session_ms: i32,
    /// The rebalance timeout: how long the coordinator waits for the member to rejoin.
    pub rebalance_ms: i32,
    /// The protocol type, such as `consumer`.
    pub kind: String,
    /// The supported protocols (assignment strategies) in order of preference, each with its metadata (the
    /// subscription).
    pub protocols: Vec<(String, Bytes)>,
}

impl Request {
    /// Decodes a request body.
    ///
    /// # Errors
    /// [`Code::InvalidRequest`].
    pub fn read(api: Api, version: i16, body: Bytes) -> Outcome<Request> {
        let reader = &mut Reader::new(body, version);
        Ok(match api {
            Api::ApiVersions => Request::ApiVersions,
            Api::SaslHandshake => Request::SaslHandshake { mechanism: reader.text()? },
            Api::SaslAuthenticate => Request::SaslAuthenticate { message: reader.bytes()? },
            Api::Metadata => metadata(reader)?,
            Api::CreateTopics => {
                let topics = reader.list(new_topic)?;
                let _timeout_ms = reader.i32()?;
                Request::CreateTopics { topics, is_dry_run: reader.since(1, Reader::bool)?.unwrap_or(false) }
            }
            Api::CreatePartitions => more_partitions(reader)?,
            Api::DeleteTopics => Request::DeleteTopics { topics: reader.list(Reader::text)? },
            Api::DescribeConfigs => Request::DescribeConfigs { resources: reader.list(resource)? },
            Api::AlterConfigs | Api::IncrementalAlterConfigs => {
                altering(reader, api == Api::IncrementalAlterConfigs)?
            }
            Api::OffsetForLeaderEpoch => {
                let _replica_id = reader.since(3, Reader::i32)?;
                let epochs = reader.topics(|reader| {
                    let _current_leader_epoch = reader.since(2, Reader::i32)?;
                    reader.i32()
                })?;
                Request::OffsetForLeaderEpoch { epochs }
            }
            Api::OffsetDelete => {
                Request::OffsetDelete { group: reader.text()?, topics: reader.topics(|_| Ok(()))? }
            }
            Api::InitProducerId => {
                Request::InitProducerId { is_transactional: reader.nullable_text()?.is_some() }
            }
            Api::Produce => {
                let _transactional_id = reader.since(3, Reader::nullable_text)?;
                let acks = reader.i16()?;
                let _timeout_ms = reader.i32()?;
                Request::Produce { acks, batches: reader.topics(Reader::shared_bytes)? }
            }
            Api::Fetch => Request::Fetch(fetching(reader)?),
            Api::ListOffsets => {
                let _replica_id = reader.i32()?;
                let _isolation_level = reader.since(2, Reader::i8)?;
                let times = reader.topics(|reader| {
                    let _current_leader_epoch = reader.since(4, Reader::i32)?;
                    reader.i64()
                })?;
                Request::ListOffsets { times }
            }
            Api::FindCoordinator => {
                let _key = reader.nullable_text()?;
                Request::FindCoordinator {
                    is_for_transaction: reader.since(1, Reader::bool)?.unwrap_or(false),
                }
            }
            Api::JoinGroup => Request::JoinGroup(joining(reader)?),
            Api::SyncGroup => {
                Request::SyncGroup { member: member(reader, 3)?, assignments: reader.list(named_bytes)? }
            }
            Api::Heartbeat => Request::Heartbeat(member(reader, 3)?),
            Api::LeaveGroup if version < 3 => {
                Request::LeaveGroup { group: reader.text()?, members: vec![(reader.text()?, None)] }
            }
            Api::LeaveGroup => {
                Request::LeaveGroup { group: reader.text()?, members: reader.list(named_text)? }
            }
            Api::OffsetCommit => {
                let member = member(reader, 7)?;
                if version < 5 {
                    let _retention_time_ms = reader.i64()?;
                }
                Request::OffsetCommit { member, offsets: reader.topics(committing)? }
            }
            Api::OffsetFetch => {
                Request::OffsetFetch { group: reader.text()?, topics: reader.nullable_topics(|_| Ok(()))? }
            }
            Api::ListGroups => Request::ListGroups,
            Api::DescribeGroups => Request::DescribeGroups { groups: reader.list(Reader::text)? },
            Api::DeleteGroups => Request::DeleteGroups { groups: reader.list(Reader::text)? },
        })
    }
}

fn metadata(reader: &mut Reader) -> Outcome<Request> {
    reader.since(9, Reader::become_flexible)?;
    let mut topics = reader.nullable_list(|reader| {
        let name = reader.text()?;
        reader.skip_tags()?;
        Ok(name)
    })?;
    // In version 0, an empty array requests all topics.
    if reader.version() <= 0 && topics.as_ref().is_some_and(Vec::is_empty) {
        topics = None;
    }
    Ok(Request::Metadata { topics, may_create: reader.since(4, Reader::bool)?.unwrap_or(true) })
}

fn more_partitions(reader: &mut Reader) -> Outcome<Request> {
    let topics = reader.list(|reader| {
        let name = reader.text()?;
        let count = reader.i32()?;
        let _assignments = reader.list(|reader| reader.list(Reader::i32))?;
        Ok((name, count))
    })?;
    let _timeout_ms = reader.i32()?;
    Ok(Request::CreatePartitions { topics, is_dry_run: reader.bool()? })
}

pub(crate) fn epoch(reader: &mut Reader, since: i16) -> Outcome<Option<i32>> {
    Ok(reader.since(since, Reader::i32)?.filter(|epoch| *epoch >= 0))
}

fn committing(reader: &mut Reader) -> Outcome<Committing> {
    Ok(Committing {
        offset: reader.i64()?,
        epoch: epoch(reader, 6)?,
        text: reader.nullable_text()?.unwrap_or_default(),
    })
}

fn altering(reader: &mut Reader, is_incremental: bool) -> Outcome<Request> {
    let config = |reader: &mut Reader| {
        let name = reader.text()?;
        let code = if is_incremental { reader.i8()? } else { 0 };
        let operation = match code {
            0 => Operation::Set,
            1 => Operation::Delete,
            2 => Operation::Append,
            3 => Operation::Subtract,
            other => {
                return Err(Code::InvalidRequest.because(format!("{other} is no operation on a setting")));
            }
        };
        Ok((name, operation, reader.nullable_text()?))
    };
    let resources = reader.list(|reader| {
        Ok(Alteration { kind: reader.i8()?, name: reader.text()?, configs: reader.list(config)? })
    })?;
    Ok(Request::AlterConfigs { resources, is_incremental, is_dry_run: reader.bool()? })
}

fn resource(reader: &mut Reader) -> Outcome<Resource> {
    Ok(Resource { kind: reader.i8()?, name: reader.text()?, keys: reader.nullable_list(Reader::text)? })
}

fn named_bytes(reader: &mut Reader) -> Outcome<(String, Bytes)> {
    Ok((reader.text()?, reader.bytes()?))
}

fn named_text(reader: &mut Reader) -> Outcome<(String, Option<String>)> {
    Ok((reader.text()?, reader.nullable_text()?))
}

fn new_topic(reader: &mut Reader) -> Outcome<NewTopic> {
    let name = reader.text()?;
    let mut partitions = reader.i32()?;
    let mut replicas = reader.i16()?;
    // A client may send a manual replica assignment instead of the partition count and the replication factor.
    let replica_counts = reader.list(|reader| {
        let _partition_index = reader.i32()?;
        Ok(reader.list(Reader::i32)?.len())
    })?;
    if let Some(max_replicas) = replica_counts.iter().max() {
        partitions = i32::try_from(replica_counts.len()).unwrap_or(i32::MAX);
        replicas = i16::try_from(*max_replicas).unwrap_or(i16::MAX);
    }
    Ok(NewTopic { name, partitions, replicas, configs: reader.list(named_text)? })
}

fn member(reader: &mut Reader, instance_id_version: i16) -> Outcome<Member> {
    let group = reader.text()?;
    let generation = reader.i32()?;
    let id = reader.text()?;
    Ok(Member {
        group,
        generation,
        id,
        instance: reader.since(instance_id_version, Reader::nullable_text)?.flatten(),
    })
}

fn joining(reader: &mut Reader) -> Outcome<Joining> {
    let group = reader.text()?;
    let session_ms = reader.i32()?;
    let rebalance_ms = if reader.version() > 0 { reader.i32()? } else { session_ms };
    let id = reader.text()?;
    let instance = reader.since(5, Reader::nullable_text)?.flatten();
    let member = Member { group, generation: -1, id, instance };
    Ok(Joining {
        member,
        session_ms,
        rebalance_ms,
        kind: reader.text()?,
        protocols: reader.list(named_bytes)?,
    })
}
