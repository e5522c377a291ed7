//! Answers the requests about the members of groups, and lists, describes and deletes groups.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kafka_wire::{CONSUMER, Code, Described, Joined, Joining, Member, Outcome, Refusal};
use streams::{ForgetGroup, To};
use tokio::sync::oneshot::Receiver;
use tokio::time::timeout;

use crate::server::kafka::broker::{Caller, random};
use crate::server::kafka::meetings::{self, expect_place, store, with_group, with_larger_group};
use crate::server::kafka::membership::{bytes_of, rebalancing};
use crate::server::kafka::offsets::{ensure_not_of_others, of_storage};
use crate::server::rights::Scope;

/// How often a member that waits checks whether the others are still there.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Returns the streams in which a group has an offset. It blocks the thread.
fn topics_of(caller: &Caller, group: &str) -> Vec<String> {
    let streams = &caller.broker.streams;
    let names = streams.named().into_iter().map(|stream| stream.name().to_owned());
    names.filter(|name| !matches!(streams.has_position(group, name), Ok(false))).collect()
}

/// Returns the groups with offsets that the caller may know of, in order. It blocks the thread.
fn stored(caller: &Caller) -> Vec<String> {
    let (streams, rights) = (&caller.broker.streams, &caller.sender.rights);
    let own: Vec<_> =
        streams.named().into_iter().filter(|stream| rights.has_for(Scope::Read, stream.name())).collect();
    let has_own =
        |group: &str| own.iter().any(|stream| matches!(streams.has_position(group, stream.name()), Ok(true)));
    streams.groups().into_iter().filter(|group| rights.has(Scope::Read) || has_own(group)).collect()
}

/// Waits for the other members. If the same member asks again meanwhile, only that request gets the answer.
async fn wait<T>(caller: &Caller, group: &str, mut answer: Receiver<Outcome<T>>) -> Outcome<T> {
    loop {
        match timeout(LOOK_EVERY, &mut answer).await {
            Ok(answer) => return answer.unwrap_or_else(|_| Err(rebalancing())),
            Err(_) => with_group(caller, group, |_, _| Ok(()))?,
        }
    }
}

pub(super) async fn join(caller: &Caller, joining: Joining) -> Outcome<Joined> {
    let name = joining.member.group.clone();
    expect_place(caller, &name)?;
    ensure_not_of_others(caller, &name).await?;
    let client: String = caller.client.chars().take(100).collect();
    let (id, from) = (format!("{client}-{:016x}", random()), (client, format!("/{}", caller.peer)));
    let answer =
        with_larger_group(caller, &name, bytes_of(&joining), |group, now| group.join(joining, id, from, now));
    // A member that is not known joins anew by itself.
    let told =
        |refused: Refusal| if refused.code == Code::UnknownMemberId { refused } else { caller.told(refused) };
    wait(caller, &name, answer.map_err(told)?).await
}

pub(super) async fn sync(
    caller: &Caller,
    member: &Member,
    assignments: Vec<(String, Bytes)>,
) -> Outcome<Bytes> {
    let bytes = assignments.iter().map(|(_, assignment)| assignment.len()).sum();
    let answer =
        with_larger_group(caller, &member.group, bytes, |group, now| group.sync(member, assignments, now))?;
    let assignment = wait(caller, &member.group, answer).await?;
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
        let left = with_group(caller, name, |group, now| group.leave(&member, now));
        (member.id, member.instance, left)
    };
    let left = members.into_iter().map(leave).collect();
    store(&caller.broker, name).await;
    left
}

/// It blocks the thread.
pub(super) fn list(caller: &Caller) -> Outcome<Vec<(String, String)>> {
    caller.expect(Scope::Read, Code::GroupAuthorizationFailed)?;
    let mut all: BTreeMap<_, _> =
        stored(caller).into_iter().map(|name| (name, CONSUMER.to_owned())).collect();
    all.extend(meetings::list(caller));
    Ok(all.into_iter().collect())
}

/// It blocks the thread.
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
    // A short request must not make the response repeat a large group.
    let mut seen = std::collections::HashSet::new();
    names.retain(|name| seen.insert(name.clone()));
    names.into_iter().map(describe).collect()
}

pub(super) async fn delete(caller: &Caller, names: Vec<String>) -> Vec<(String, Outcome<()>)> {
    let mut outcomes = Vec::new();
    for name in names {
        let removed = delete_one(caller, &name).await;
        outcomes.push((name, removed));
    }
    outcomes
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
    if !caller
        .change(To::All, ForgetGroup(name.to_owned()))
        .await
        .map_err(|error| of_storage(caller, error))?
    {
        return Err(Code::GroupIdNotFound.because("there is no such group"));
    }
    caller.tell_removed(&format!("the group {name:?}"));
    Ok(())
}
