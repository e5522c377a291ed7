//! Handles the group membership APIs (`JoinGroup`, `SyncGroup`, `Heartbeat`, `LeaveGroup`), and lists, describes and
//! deletes groups.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kafka_wire::{CONSUMER, Code, Described, Joined, Joining, Member, Outcome};
use streams::{ForgetGroup, To};
use tokio::sync::oneshot::Receiver;
use tokio::time::timeout;

use crate::server::kafka::broker::{Caller, random};
use crate::server::kafka::meetings::{self, expect_place, store, with_group, with_larger_group};
use crate::server::kafka::membership::{ClientInfo, bytes_of, rebalancing};
use crate::server::kafka::offsets::{ensure_not_of_others, of_storage};
use crate::server::rights::Scope;

/// How often a pending `JoinGroup` or `SyncGroup` request checks the group's session and rebalance timeouts.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Returns the topics in which a group has committed offsets, including those where the lookup fails. Blocks the
/// thread.
fn topics_of(caller: &Caller, group: &str) -> Vec<String> {
    let streams = &caller.broker.streams;
    let names = streams.named().into_iter().map(|stream| stream.name().to_owned());
    names.filter(|name| !matches!(streams.has_position(group, name), Ok(false))).collect()
}

/// Returns the sorted ids of the groups with committed offsets that the client is authorized to see. Blocks the thread.
fn stored(caller: &Caller) -> Vec<String> {
    let streams = &caller.broker.streams;
    let permissions = &caller.sender.rights;
    let readable: Vec<_> = streams
        .named()
        .into_iter()
        .filter(|stream| permissions.has_for(Scope::Read, stream.name()))
        .collect();
    let has_readable_offsets = |group: &str| {
        readable.iter().any(|stream| matches!(streams.has_position(group, stream.name()), Ok(true)))
    };
    streams
        .groups()
        .into_iter()
        .filter(|group| permissions.has(Scope::Read) || has_readable_offsets(group))
        .collect()
}

/// Waits for a delayed `JoinGroup` or `SyncGroup` response. If the member retries meanwhile, the retry gets the
/// response, and this request fails with `RebalanceInProgress`.
async fn wait<T>(caller: &Caller, group: &str, mut receiver: Receiver<Outcome<T>>) -> Outcome<T> {
    loop {
        match timeout(LOOK_EVERY, &mut receiver).await {
            Ok(response) => return response.unwrap_or_else(|_| Err(rebalancing())),
            Err(_) => with_group(caller, group, |_, _| Ok(()))?,
        }
    }
}

pub(super) async fn join(caller: &Caller, request: Joining) -> Outcome<Joined> {
    let name = request.member.group.clone();
    expect_place(caller, &name)?;
    ensure_not_of_others(caller, &name).await?;
    let client_id: String = caller.client.chars().take(100).collect();
    let new_member_id = format!("{client_id}-{:016x}", random());
    let client = ClientInfo { id: client_id, host: format!("/{}", caller.peer) };
    let joined = with_larger_group(caller, &name, bytes_of(&request), |group, now| {
        group.join(request, new_member_id, client, now)
    });
    match joined {
        Ok(receiver) => wait(caller, &name, receiver).await,
        // Not logged, because the client recovers by rejoining without a member id.
        Err(error) if error.code == Code::UnknownMemberId => Err(error),
        Err(error) => Err(caller.told(error)),
    }
}

pub(super) async fn sync(
    caller: &Caller,
    member: &Member,
    assignments: Vec<(String, Bytes)>,
) -> Outcome<Bytes> {
    let bytes = assignments.iter().map(|(_, assignment)| assignment.len()).sum();
    let receiver =
        with_larger_group(caller, &member.group, bytes, |group, now| group.sync(member, assignments, now))?;
    let assignment = wait(caller, &member.group, receiver).await?;
    store(&caller.broker, &member.group).await;
    Ok(assignment)
}

pub(super) fn heartbeat(caller: &Caller, member: &Member) -> Outcome<()> {
    with_group(caller, &member.group, |group, now| group.heartbeat(member, now))
}

pub(super) async fn leave(
    caller: &Caller,
    name: &str,
    members: Vec<(String, Option<String>)>,
) -> Vec<(String, Option<String>, Outcome<()>)> {
    let leave = |(id, instance)| {
        let member = Member { id, instance, ..Member::default() };
        let result = with_group(caller, name, |group, now| group.leave(&member, now));
        (member.id, member.instance, result)
    };
    let results = members.into_iter().map(leave).collect();
    store(&caller.broker, name).await;
    results
}

/// Returns the id and protocol type of each group that the client is authorized to see. Blocks the thread.
pub(super) fn list(caller: &Caller) -> Outcome<Vec<(String, String)>> {
    caller.expect(Scope::Read, Code::GroupAuthorizationFailed)?;
    let mut groups: BTreeMap<_, _> =
        stored(caller).into_iter().map(|name| (name, CONSUMER.to_owned())).collect();
    groups.extend(meetings::list(caller));
    Ok(groups.into_iter().collect())
}

/// Handles `DescribeGroups`. Blocks the thread.
pub(super) fn describe(caller: &Caller, mut names: Vec<String>) -> Vec<(String, Outcome<Described>)> {
    let stored = stored(caller);
    let describe = |name: String| {
        let without_members = match stored.binary_search(&name) {
            Ok(_) => Described { state: "Empty", kind: CONSUMER.to_owned(), ..Described::default() },
            Err(_) => Described { state: "Dead", ..Described::default() },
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

pub(super) async fn delete(caller: &Caller, names: Vec<String>) -> Vec<(String, Outcome<()>)> {
    let mut results = Vec::new();
    for name in names {
        let result = delete_one(caller, &name).await;
        results.push((name, result));
    }
    results
}

async fn delete_one(caller: &Caller, name: &str) -> Outcome<()> {
    caller.expect(Scope::Administer, Code::GroupAuthorizationFailed)?;
    if !caller.sender.rights.has(Scope::Administer) {
        let group = name.to_owned();
        let topics = caller.in_thread(move |caller| topics_of(caller, &group)).await;
        if !topics.iter().all(|topic| caller.sender.rights.has_for(Scope::Administer, topic)) {
            return Err(caller.told(
                Code::GroupAuthorizationFailed
                    .because("the group has offsets in streams that its token may not administer"),
            ));
        }
    }
    if !with_group(caller, name, |group, _| Ok(group.is_empty()))? {
        return Err(Code::NonEmptyGroup.because("the group has members"));
    }
    let existed = caller
        .change(To::All, ForgetGroup(name.to_owned()))
        .await
        .map_err(|error| of_storage(caller, error))?;
    if !existed {
        return Err(Code::GroupIdNotFound.because("there is no such group"));
    }
    caller.tell_removed(&format!("the group {name:?}"));
    Ok(())
}
