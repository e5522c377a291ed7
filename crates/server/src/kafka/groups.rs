//! Handles the APIs of the classic group protocol (`JoinGroup`, `SyncGroup`, `Heartbeat`, `LeaveGroup`), and lists, describes and
//! deletes groups.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kafka_wire::{
    CONSUMER_PROTOCOL_TYPE, DescribedGroup, ErrorCode, JoinGroupError, JoinGroupRequest, JoinGroupResponse,
    KafkaResult, LeftMember, ListedGroup, MemberIdentity,
};
use streams::{RemoveGroup, Target};
use tokio::sync::oneshot::Receiver;
use tokio::time::timeout;

use crate::auth::permissions::Scope;
use crate::kafka::broker::{Caller, random};
use crate::kafka::coordinator::{
    self, ensure_group_capacity, persist_group, with_group, with_group_reserving,
};
use crate::kafka::group::AnyGroup;
use crate::kafka::membership::{ClientInfo, member_memory_usage, rebalance_in_progress};
use crate::kafka::offsets::{ensure_not_foreign_group, ensure_own_group, to_coordinator_error};

/// How often a pending `JoinGroup` or `SyncGroup` request checks the group's session and rebalance timeouts.
const TIMEOUT_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// How much of a client id or an instance id is kept in a member id.
const ID_PREFIX_CHARACTERS_MAX: usize = 255;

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

pub(super) fn client_info(caller: &Caller) -> ClientInfo {
    ClientInfo { id: caller.client_id.chars().take(100).collect(), host: format!("/{}", caller.peer) }
}

pub(super) async fn join(
    caller: &Caller,
    request: JoinGroupRequest,
) -> Result<JoinGroupResponse, JoinGroupError> {
    let sent_id = request.member.id.clone();
    // As in Kafka, a static member's id starts with its instance id. A restarted leader can recognize itself by that.
    let prefix = request.member.instance_id.as_ref().unwrap_or(&caller.client_id);
    let prefix: String = prefix.chars().take(ID_PREFIX_CHARACTERS_MAX).collect();
    let new_id = format!("{prefix}-{:016x}", random());
    try_join(caller, request, new_id.clone()).await.map_err(|error| JoinGroupError {
        code: error.code,
        member_id: if error.code == ErrorCode::MemberIdRequired { new_id } else { sent_id },
    })
}

async fn try_join(
    caller: &Caller,
    request: JoinGroupRequest,
    new_id: String,
) -> KafkaResult<JoinGroupResponse> {
    let name = request.member.group_id.clone();
    ensure_group_capacity(caller, &name)?;
    ensure_not_foreign_group(caller, &name).await?;
    ensure_own_group(caller, &name, None)?;
    let is_static = request.member.instance_id.is_some();
    let client = client_info(caller);
    let bytes = member_memory_usage(&request) + 2 * new_id.len();
    let joined = with_group_reserving(caller, &name, bytes, |group, now| {
        group.for_classic_member()?.join(request, new_id, client, now)
    });
    let receiver = joined.map_err(|error| match error.code {
        // These are steps of the protocol, after which the client joins again.
        ErrorCode::MemberIdRequired | ErrorCode::UnknownMemberId => error,
        _ => caller.log_error(error),
    })?;
    let response = await_response(caller, &name, receiver).await?;
    if is_static {
        // Persist a replaced member id before the client learns it. Otherwise a restart would restore the old id and
        // fence the new one, which is fatal to a consumer.
        persist_group(&caller.broker, &name).await;
    }
    Ok(response)
}

pub(super) async fn sync(
    caller: &Caller,
    member: &MemberIdentity,
    assignments: Vec<(String, Bytes)>,
) -> KafkaResult<Bytes> {
    let bytes = assignments.iter().map(|(_, assignment)| assignment.len()).sum();
    let receiver = with_group_reserving(caller, &member.group_id, bytes, |group, now| {
        group.classic.sync(member, assignments, now)
    })?;
    let assignment = await_response(caller, &member.group_id, receiver).await?;
    persist_group(&caller.broker, &member.group_id).await;
    Ok(assignment)
}

pub(super) fn heartbeat(caller: &Caller, member: &MemberIdentity) -> KafkaResult<()> {
    with_group(caller, &member.group_id, |group, now| group.classic.heartbeat(member, now))
}

pub(super) async fn leave(
    caller: &Caller,
    name: &str,
    members: Vec<(String, Option<String>)>,
) -> KafkaResult<Vec<LeftMember>> {
    let members: Vec<_> = members
        .into_iter()
        .map(|(id, instance_id)| MemberIdentity { id, instance_id, ..MemberIdentity::default() })
        .collect();
    ensure_own_group(caller, name, None)?;
    let results = with_group(caller, name, |group, now| Ok(group.leave(&members, now)))?;
    persist_group(&caller.broker, name).await;
    Ok(members
        .into_iter()
        .zip(results)
        .map(|(member, result)| (member.id, member.instance_id, result))
        .collect())
}

/// Returns the groups that the client is authorized to see, and that match its filters. Blocks the thread.
pub(super) fn list(caller: &Caller, states: &[String], types: &[String]) -> KafkaResult<Vec<ListedGroup>> {
    caller.authorize(Scope::Read, ErrorCode::GroupAuthorizationFailed)?;
    let mut groups: BTreeMap<_, _> =
        coordinator::list(caller).into_iter().map(|group| (group.name.clone(), group)).collect();
    for name in groups_with_offsets(caller) {
        let group = groups.entry(name).or_insert_with_key(|name| AnyGroup::default().list(name));
        if group.protocol_type.is_empty() {
            CONSUMER_PROTOCOL_TYPE.clone_into(&mut group.protocol_type);
        }
    }
    let matches = |filter: &[String], value: &str| {
        filter.is_empty() || filter.iter().any(|wanted| wanted.trim().eq_ignore_ascii_case(value))
    };
    Ok(groups
        .into_values()
        .filter(|group| matches(states, group.state) && matches(types, group.kind))
        .collect())
}

/// Handles `DescribeGroups`. Blocks the thread.
pub(super) fn describe(
    caller: &Caller,
    mut names: Vec<String>,
) -> Vec<(String, KafkaResult<DescribedGroup>)> {
    let stored = groups_with_offsets(caller);
    let describe = |name: String| {
        let has_offsets = stored.binary_search(&name).is_ok();
        let described = with_group(caller, &name, |group, _| {
            let mut described = group.describe();
            if has_offsets && described.protocol_type.is_empty() {
                CONSUMER_PROTOCOL_TYPE.clone_into(&mut described.protocol_type);
            }
            if !has_offsets && group.is_unused() {
                described.state = "Dead";
            }
            Ok(described)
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
                    .with_message("the group has offsets in streams that this token may not administer"),
            ));
        }
    }
    let had_pending_members = with_group(caller, name, |group, _| group.delete())?;
    let had_offsets = caller
        .change(Target::All, RemoveGroup(name.to_owned()))
        .await
        .map_err(|error| to_coordinator_error(caller, error))?;
    if !had_offsets && !had_pending_members {
        return Err(ErrorCode::GroupIdNotFound.with_message("there is no such group"));
    }
    caller.log_deletion(&format!("the group {name:?}"));
    Ok(())
}
