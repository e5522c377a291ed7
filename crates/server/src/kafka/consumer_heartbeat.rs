//! Handles `ConsumerGroupHeartbeat` and `ConsumerGroupDescribe`, the APIs of the consumer protocol (KIP-848).

use std::collections::{BTreeMap, HashSet};

use kafka_wire::{
    ConsumerHeartbeat, ConsumerHeartbeatResponse, DescribedConsumerGroup, ErrorCode, KafkaResult,
};
use regex::bytes::{Regex, RegexBuilder};
use streams::NamedStream;

use crate::auth::permissions::Scope;
use crate::kafka::broker::{Caller, random};
use crate::kafka::consumer_group::{HeartbeatContext, JOIN_EPOCH, PARTITION_BYTES, Subscription, TopicInfo};
use crate::kafka::coordinator::{ensure_group_capacity, persist_group, with_group, with_group_reserving};
use crate::kafka::groups::client_info;
use crate::kafka::offsets::{ensure_not_foreign_group, ensure_own_group};
use crate::kafka::topics::topic_id;

/// The limit on a member id, an instance id and a pattern. Each stays in memory until the member leaves.
const TEXT_BYTES_MAX: usize = 4096;

/// The limit on a compiled pattern.
const REGEX_BYTES_MAX: usize = 256 << 10;

pub(super) async fn heartbeat(
    caller: &Caller,
    mut request: ConsumerHeartbeat,
) -> KafkaResult<ConsumerHeartbeatResponse> {
    let name = request.member.group_id.clone();
    let texts = [&request.member.id].into_iter().chain(&request.member.instance_id).chain(&request.regex);
    if texts.map(String::len).any(|len| len > TEXT_BYTES_MAX) {
        let message = format!("an id or a pattern must not exceed {TEXT_BYTES_MAX} bytes");
        return Err(caller.log_error(ErrorCode::InvalidRequest.with_message(message)));
    }
    if request.member.generation == JOIN_EPOCH {
        ensure_group_capacity(caller, &name)?;
        ensure_not_foreign_group(caller, &name).await?;
        ensure_own_group(caller, &name, None)?;
        // Before version 1, the coordinator chooses the id.
        if request.member.id.is_empty() {
            request.member.id = format!("{:016x}{:016x}", random(), random());
        }
    }

    let subscription = subscription_after(caller, &request)?;
    let topics = find_topics(caller, &subscription)?;
    let partitions: usize = topics.values().map(|topic| topic.partitions.unsigned_abs() as usize).sum();
    let is_new = request.topics.is_some() || request.regex.is_some();
    let bytes =
        if is_new { subscription.member_memory_usage() + 2 * PARTITION_BYTES * partitions } else { 0 };

    let coordinator = &caller.broker.coordinator;
    let result = with_group_reserving(caller, &name, bytes, |group, now| {
        let is_on_hold = coordinator.is_on_hold(now);
        let context = HeartbeatContext { client: client_info(caller), subscription, topics, is_on_hold, now };
        group.for_consumer_member()?.heartbeat(&request, context)
    });
    let response = result.map_err(|error| match error.code {
        // These are steps of the protocol, after which the client joins again.
        ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch => {
            if request.member.generation > JOIN_EPOCH {
                coordinator.note_forgotten_member();
            }
            error
        }
        _ => caller.log_error(error),
    })?;

    // After a restart, the coordinator must know of every partition that a member may hold.
    persist_group(&caller.broker, &name).await;
    Ok(response)
}

/// Returns the member's subscription with the changes of a heartbeat. A member that leaves has none.
fn subscription_after(caller: &Caller, request: &ConsumerHeartbeat) -> KafkaResult<Subscription> {
    let member = &request.member;
    let mut subscription = match member.generation {
        ..JOIN_EPOCH => return Ok(Subscription::default()),
        JOIN_EPOCH => Subscription::default(),
        _ => with_group(caller, &member.group_id, |group, _| Ok(group.consumer.subscription_of(&member.id)))?
            .unwrap_or_default(),
    };
    if let Some(topics) = &request.topics {
        subscription.topics = topics.iter().cloned().collect();
    }
    if let Some(regex) = &request.regex {
        subscription.regex = (!regex.is_empty()).then(|| regex.clone());
    }
    Ok(subscription)
}

/// Returns the existing topics of a subscription. A pattern matches only those that the client may read.
fn find_topics(caller: &Caller, subscription: &Subscription) -> KafkaResult<BTreeMap<String, TopicInfo>> {
    let streams = &caller.broker.streams;
    let mut found = Vec::new();
    for name in &subscription.topics {
        caller.authorize_topic(Scope::Read, name)?;
        found.extend(streams.find(name).ok().map(|stream| (name.clone(), stream)));
    }
    if let Some(pattern) = &subscription.regex {
        let regex = compile(pattern).map_err(|error| {
            caller.log_error(ErrorCode::InvalidRegularExpression.with_message(error.to_string()))
        })?;
        let is_match = |stream: &NamedStream| {
            regex.is_match(stream.name().as_bytes())
                && caller.sender.permissions.allows(Scope::Read, stream.name())
        };
        found.extend(
            streams.named().into_iter().filter(is_match).map(|stream| (stream.name().to_owned(), stream)),
        );
    }
    let info = |stream: &NamedStream| TopicInfo {
        id: topic_id(stream),
        partitions: stream.partitions().cast_signed(),
    };
    Ok(found.into_iter().map(|(name, stream)| (name, info(&stream))).collect())
}

/// As in Kafka, a pattern must match the whole name. Names are ASCII, and so are the classes of RE2.
fn compile(pattern: &str) -> Result<Regex, regex::Error> {
    RegexBuilder::new(&format!("^(?:{pattern})$")).unicode(false).size_limit(REGEX_BYTES_MAX).build()
}

/// Handles `ConsumerGroupDescribe`. For any other group, the error makes clients send `DescribeGroups`.
pub(super) fn describe(
    caller: &Caller,
    mut names: Vec<String>,
) -> Vec<(String, KafkaResult<DescribedConsumerGroup>)> {
    // Deduplicate the group ids, so that a small request cannot amplify into many copies of a large group.
    let mut seen = HashSet::new();
    names.retain(|name| seen.insert(name.clone()));
    let describe = |name: String| {
        let described = with_group(caller, &name, |group, _| {
            if group.consumer.is_empty() {
                return Err(ErrorCode::GroupIdNotFound
                    .with_message("no member of the group uses the consumer protocol"));
            }
            Ok(group.consumer.describe())
        });
        (name, described)
    };
    names.into_iter().map(describe).collect()
}
