//! Handles the group membership APIs (`JoinGroup`, `SyncGroup`, `Heartbeat`, `LeaveGroup`), and lists, describes and
//! deletes groups.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kafka_wire::{
    CONSUMER_PROTOCOL_TYPE, DescribedGroup, ErrorCode, JoinGroupRequest, JoinGroupResponse, KafkaResult,
    MemberIdentity,
};
use streams::{RemoveGroup, Target};
use tokio::sync::oneshot::Receiver;
use tokio::time::timeout;

use crate::server::auth::permissions::Scope;
use crate::server::kafka::broker::{Caller, random};
use crate::server::kafka::coordinator::{
    self, ensure_group_capacity, persist_group, with_group, with_group_reserving,
};
use crate::server::kafka::membership::{ClientInfo, member_memory_usage, rebalance_in_progress};
use crate::server::kafka::offsets::{ensure_not_foreign_group, to_coordinator_error};

/// How often a pending `JoinGroup` or `SyncGroup` request checks the group's session and rebalance timeouts.
const TIMEOUT_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Returns the topics in which a group has committed offsets, including those where the lookup fails. Blocks the
/// thread.
fn topics_with_offsets(caller: &Caller, group: &str) -> Vec<String> {
    let streams = &caller.broker.streams;
    let names = streams.named().into_iter().map(|stream| stream.name().to_owned());
    names.filter(|name| !matches!(streams.has_position(group, name), Ok(false))).collect()
}

/// Returns the sorted ids of the groups with committed offsets that the client is authorized to see. Blocks the thread.
fn groups_with_offsets(caller: &Caller) -> Vec<String> {
    let streams = &caller.broker.streams;
    let permissions = &caller.sender.permissions;
    let readable: Vec<_> =
        streams.named().into_iter().filter(|stream| permissions.allows(Scope::Read, stream.name())).collect();
    let has_readable_offsets = |group: &str| {
        readable.iter().any(|stream| matches!(streams.has_position(group, stream.name()), Ok(true)))
    };
    streams
        .groups()
        .into_iter()
        .filter(|group| permissions.allows_all(Scope::Read) || has_readable_offsets(group))
        .collect()
}

/// Waits for a delayed `JoinGroup` or `SyncGroup` response. If the member retries meanwhile, the retry gets the
/// response, and this request fails with `RebalanceInProgress`.
async fn await_response<T>(
    caller: &Caller,
    group: &str,
    mut receiver: Receiver<KafkaResult<T>>,
) -> KafkaResult<T> {
    loop {
        match timeout(TIMEOUT_CHECK_INTERVAL, &mut receiver).await {
            Ok(response) => return response.unwrap_or_else(|_| Err(rebalance_in_progress())),
            Err(_) => with_group(caller, group, |_, _| Ok(()))?,
        }
    }
}

pub(super) async fn join(caller: &Caller, request: JoinGroupRequest) -> KafkaResult<JoinGroupResponse> {
    let name = request.member.group_id.clone();
    ensure_group_capacity(caller, &name)?;
    ensure_not_foreign_group(caller, &name).await?;
    let client_id: String = caller.client_id.chars().take(100).collect();
    let new_member_id = format!("{client_id}-{:016x}", random());
    let client = ClientInfo { id: client_id, host: format!("/{}", caller.peer) };
    let joined = with_group_reserving(caller, &name, member_memory_usage(&request), |group, now| {
        group.join(request, new_member_id, client, now)
    });
    match joined {
        Ok(receiver) => await_response(caller, &name, receiver).await,
        // `UnknownMemberId` is not logged, because the client recovers by rejoining without a member id.
        Err(error) if error.code == ErrorCode::UnknownMemberId => Err(error),
        Err(error) => Err(caller.log_error(error)),
    }
}

pub(super) async fn sync(
    caller: &Caller,
    member: &MemberIdentity,
    assignments: Vec<(String, Bytes)>,
) -> KafkaResult<Bytes> {
    let bytes = assignments.iter().map(|(_, assignment)| assignment.len()).sum();
    let receiver = with_group_reserving(caller, &member.group_id, bytes, |group, now| {
        group.sync(member, assignments, now)
    })?;
    let assignment = await_response(caller, &member.group_id, receiver).await?;
    persist_group(&caller.broker, &member.group_id).await;
    Ok(assignment)
}

pub(super) fn heartbeat(caller: &Caller, member: &MemberIdentity) -> KafkaResult<()> {
    with_group(caller, &member.group_id, |group, now| group.heartbeat(member, now))
}

pub(super) async fn leave(
    caller: &Caller,
    name: &str,
    members: Vec<(String, Option<String>)>,
) -> Vec<(String, Option<String>, KafkaResult<()>)> {
    let leave = |(id, instance)| {
        let member = MemberIdentity { id, instance_id: instance, ..MemberIdentity::default() };
        let result = with_group(caller, name, |group, now| group.leave(&member, now));
        (member.id, member.instance_id, result)
    };
    let results = members.into_iter().map(leave).collect();
    persist_group(&caller.broker, name).await;
    results
}

/// Returns the id and protocol type of each group that the client is authorized to see. Blocks the thread.
pub(super) fn list(caller: &Caller) -> KafkaResult<Vec<(String, String)>> {
    caller.authorize(Scope::Read, ErrorCode::GroupAuthorizationFailed)?;
    let mut groups: BTreeMap<_, _> = groups_with_offsets(caller)
        .into_iter()
        .map(|name| (name, CONSUMER_PROTOCOL_TYPE.to_owned()))
        .collect();
    groups.extend(coordinator::list(caller));
    Ok(groups.into_iter().collect())
}

/// Handles `DescribeGroups`. Blocks the thread.
pub(super) fn describe(
    caller: &Caller,
    mut names: Vec<String>,
) -> Vec<(String, KafkaResult<DescribedGroup>)> {
    let stored = groups_with_offsets(caller);
    let describe = |name: String| {
        let without_members = match stored.binary_search(&name) {
            Ok(_) => DescribedGroup {
                state: "Empty",
                protocol_type: CONSUMER_PROTOCOL_TYPE.to_owned(),
                ..DescribedGroup::default()
            },
            Err(_) => DescribedGroup { state: "Dead", ..DescribedGroup::default() },
        };
        let described = with_group(caller, &name, |group, _| {
            Ok(if group.is_empty() { without_members } else { group.describe() })
        });
        (name, described)
    };
    // Deduplicate the group ids, so that a small request cannot amplify into many copies of a large group.
    let mut seen = std::collections::HashSet::new();
    names.retain(|name| seen.insert(name.clone()));
    names.into_iter().map(describe).collect()
}

pub(super) async fn delete(caller: &Caller, names: Vec<String>) -> Vec<(String, KafkaResult<()>)> {
    let mut results = Vec::new();
    for name in names {
        let result = delete_group(caller, &name).await;
        results.push((name, result));
    }
    results
}

async fn delete_group(caller: &Caller, name: &str) -> KafkaResult<()> {
    caller.authorize(Scope::Administer, ErrorCode::GroupAuthorizationFailed)?;
    if !caller.sender.permissions.allows_all(Scope::Administer) {
        let group = name.to_owned();
        let topics = caller.run_blocking(move |caller| topics_with_offsets(caller, &group)).await;
        if !topics.iter().all(|topic| caller.sender.permissions.allows(Scope::Administer, topic)) {
            return Err(caller.log_error(
                ErrorCode::GroupAuthorizationFailed
                    .with_message("the group has offsets in streams that its token may not administer"),
            ));
        }
    }
    if !with_group(caller, name, |group, _| Ok(group.is_empty()))? {
        return Err(ErrorCode::NonEmptyGroup.with_message("the group has members"));
    }
    let existed = caller
        .change(Target::All, RemoveGroup(name.to_owned()))
        .await
        .map_err(|error| to_coordinator_error(caller, error))?;
    if !existed {
        return Err(ErrorCode::GroupIdNotFound.with_message("there is no such group"));
    }
    caller.log_deletion(&format!("the group {name:?}"));
    Ok(())
}
