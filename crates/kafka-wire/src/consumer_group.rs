//! The messages of the consumer group protocol of KIP-848: `ConsumerGroupHeartbeat` and `ConsumerGroupDescribe`.

use crate::read::Reader;
use crate::response::AUTHORIZED_OPERATIONS_OMITTED;
use crate::write::Writer;
use crate::{KafkaResult, MemberIdentity};

/// A topic's UUID. Zero means none.
pub type TopicId = u128;

/// The `member_type` of a member that uses this protocol.
const CONSUMER_MEMBER_TYPE: i8 = 1;

/// A `ConsumerGroupHeartbeat` request. `None` means that a field is the same as in the member's last one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerHeartbeat {
    /// Its generation is the member epoch: 0 to join, -1 to leave, and -2 for a static member that will return.
    pub member: MemberIdentity,
    /// How long the member may take to give up partitions.
    pub rebalance_timeout_ms: Option<i32>,
    /// The topics that it subscribes to by name.
    pub topics: Option<Vec<String>>,
    /// A pattern for further topics, in the syntax of RE2. An empty one removes the pattern.
    pub regex: Option<String>,
    /// The assignor that it asks for.
    pub assignor: Option<String>,
    /// The partitions that it holds.
    pub owned: Option<Vec<(TopicId, Vec<i32>)>>,
}

/// A successful `ConsumerGroupHeartbeat` response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerHeartbeatResponse {
    /// The member id.
    pub member_id: String,
    /// The member epoch.
    pub epoch: i32,
    /// When the next heartbeat is due.
    pub interval_ms: i32,
    /// All partitions that the member may hold, unless it knows them.
    pub assignment: Option<Vec<AssignedTopic>>,
}

/// The partitions of one topic in an assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AssignedTopic {
    /// The topic's id.
    pub id: TopicId,
    /// The topic's name.
    pub name: String,
    /// The partition indexes.
    pub partitions: Vec<i32>,
}

/// One group of a `ConsumerGroupDescribe` response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribedConsumerGroup {
    /// `Stable` or `Reconciling`.
    pub state: &'static str,
    /// The group epoch, which is also that of its target assignment.
    pub epoch: i32,
    /// The name of the assignor.
    pub assignor: &'static str,
    /// The members.
    pub members: Vec<DescribedConsumer>,
}

/// One member of a `ConsumerGroupDescribe` response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedConsumer {
    /// The member id.
    pub id: String,
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// The member epoch.
    pub epoch: i32,
    /// The client id.
    pub client_id: String,
    /// The client's address.
    pub client_host: String,
    /// The topics that it subscribes to by name.
    pub topics: Vec<String>,
    /// Its pattern for further topics.
    pub regex: Option<String>,
    /// The partitions that it may hold now.
    pub assignment: Vec<AssignedTopic>,
    /// The partitions that it is to get.
    pub target: Vec<AssignedTopic>,
}

pub(crate) fn read_heartbeat(reader: &mut Reader) -> KafkaResult<ConsumerHeartbeat> {
    reader.enable_flexible()?;
    let member = MemberIdentity {
        group_id: reader.string()?,
        id: reader.string()?,
        generation: reader.i32()?,
        instance_id: reader.nullable_string()?,
    };
    let _rack_id = reader.nullable_string()?;
    Ok(ConsumerHeartbeat {
        member,
        rebalance_timeout_ms: Some(reader.i32()?).filter(|timeout| *timeout >= 0),
        topics: reader.nullable_array(Reader::string)?,
        regex: reader.since_version(1, Reader::nullable_string)?.flatten(),
        assignor: reader.nullable_string()?,
        owned: reader.nullable_array(|reader| {
            let topic = (reader.uuid()?, reader.array(Reader::i32)?);
            reader.skip_tags()?;
            Ok(topic)
        })?,
    })
}

pub(crate) fn write_heartbeat<'w>(
    out: &'w mut Writer,
    result: &KafkaResult<ConsumerHeartbeatResponse>,
) -> &'w mut Writer {
    let none = ConsumerHeartbeatResponse::default();
    let response = result.as_ref().unwrap_or(&none);
    out.enable_flexible().throttle_time_since(0).error_code(result).error_message(result);
    out.nullable_string(result.is_ok().then_some(&response.member_id))
        .i32(response.epoch)
        .i32(response.interval_ms);

    // A nullable struct begins with a byte that says whether it is present.
    let Some(topics) = &response.assignment else { return out.i8(-1).empty_tags() };
    out.i8(1).array(topics, |out, topic| {
        out.uuid(topic.id).array(&topic.partitions, |out, index| out.i32(*index)).empty_tags()
    });
    out.empty_tags().empty_tags()
}

pub(crate) fn write_groups<'w>(
    out: &'w mut Writer,
    groups: &[(String, KafkaResult<DescribedConsumerGroup>)],
) -> &'w mut Writer {
    let none = DescribedConsumerGroup::default();
    out.enable_flexible().throttle_time_since(0).array(groups, |out, (name, result)| {
        let group = result.as_ref().unwrap_or(&none);
        out.error_code(result).error_message(result).string(name).string(group.state);
        out.i32(group.epoch).i32(group.epoch).string(group.assignor).array(&group.members, write_member);
        out.i32(AUTHORIZED_OPERATIONS_OMITTED).empty_tags()
    });
    out.empty_tags()
}

fn write_member<'w>(out: &'w mut Writer, member: &DescribedConsumer) -> &'w mut Writer {
    let rack_id = None;
    out.string(&member.id).nullable_string(member.instance_id.as_deref()).nullable_string(rack_id);
    out.i32(member.epoch).string(&member.client_id).string(&member.client_host);
    out.array(&member.topics, |out, name| out.string(name)).nullable_string(member.regex.as_deref());
    for topics in [&member.assignment, &member.target] {
        out.array(topics, |out, topic| {
            out.uuid(topic.id)
                .string(&topic.name)
                .array(&topic.partitions, |out, index| out.i32(*index))
                .empty_tags()
        });
        out.empty_tags();
    }
    out.since_version(1, |out| out.i8(CONSUMER_MEMBER_TYPE)).empty_tags()
}
