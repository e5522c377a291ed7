//! Answers the requests about groups. Their members are in the broker's memory, and their offsets are consumers of the logs.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use host::{Clock, locked};
use kafka_wire::{Code, Described, Joined, Joining, Member, Outcome, Refusal, Response, Topics};
use streams::{CommitGroup, Error, ForgetGroup, GroupPosition, To};
use tokio::sync::oneshot::Receiver;
use tokio::time::timeout;

use crate::server::kafka::broker::{Caller, each, random, refusal};
use crate::server::kafka::fetch::EARLIEST;
use crate::server::kafka::membership::{Group, rebalancing};
use crate::server::token::Scope;

/// The most groups with members.
const GROUPS_MAX: usize = 10_000;

const NAME_BYTES_MAX: usize = 1024;

/// How often a member that waits checks whether the others are still there.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// The kind of a group that has offsets and no members.
const CONSUMER: &str = "consumer";

/// Clients read this as the lack of an offset. They commit it, or [`EARLIEST`], to reset a group.
const NO_OFFSET: i64 = -1;

fn expect_welcome(caller: &Caller, group: &str) -> Outcome<()> {
    caller.expect(Scope::Read, Code::GroupAuthorizationFailed)?;
    if (1..=NAME_BYTES_MAX).contains(&group.len()) {
        return Ok(());
    }
    Err(caller
        .told(Code::InvalidGroupId.because(format!("the name of a group has 1 to {NAME_BYTES_MAX} bytes"))))
}

/// Does work on a group as it is now. A group without members is not kept.
fn with_group<T>(
    caller: &Caller,
    name: &str,
    work: impl FnOnce(&mut Group, Duration) -> Outcome<T>,
) -> Outcome<T> {
    expect_welcome(caller, name)?;
    let (now, mut groups) = (Clock::system().monotonic(), locked(&caller.broker.groups));
    let (name, mut group) = groups.remove_entry(name).unwrap_or_else(|| (name.to_owned(), Group::default()));
    group.advance(now);
    let done = work(&mut group, now);
    if !group.is_empty() {
        caller.broker.streams.keep_group(&name);
        groups.insert(name, group);
    }
    done
}

/// Forgets the groups whose members have all gone silent, and returns the others with their kinds.
fn with_members(caller: &Caller) -> BTreeMap<String, String> {
    let (now, mut groups) = (Clock::system().monotonic(), locked(&caller.broker.groups));
    groups.values_mut().for_each(|group| group.advance(now));
    groups.retain(|_, group| !group.is_empty());
    groups.iter().map(|(name, group)| (name.clone(), group.describe().kind)).collect()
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
    let (name, is_crowded) =
        (joining.member.group.clone(), locked(&caller.broker.groups).len() >= GROUPS_MAX);
    if is_crowded
        && Some(with_members(caller)).is_some_and(|all| all.len() >= GROUPS_MAX && !all.contains_key(&name))
    {
        return Err(caller
            .told(Code::GroupMaxSizeReached.because(format!("{GROUPS_MAX} groups have members already"))));
    }
    let client: String = caller.client.chars().take(100).collect();
    let (id, from) = (format!("{client}-{:016x}", random()), (client, format!("/{}", caller.peer)));
    let answer = with_group(caller, &name, |group, now| group.join(joining, id, from, now));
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
    let answer = with_group(caller, &member.group, |group, now| group.sync(member, assignments, now))?;
    wait(caller, &member.group, answer).await
}

pub(super) fn heartbeat(caller: &Caller, member: &Member) -> Outcome<()> {
    with_group(caller, &member.group, |group, now| group.heartbeat(member, now))
}

pub(super) fn leave(
    caller: &Caller,
    name: &str,
    members: Vec<(String, Option<String>)>,
) -> Vec<(String, Option<String>, Outcome<()>)> {
    let leave = |(id, instance)| {
        let member = Member { id, instance, ..Member::default() };
        let left = with_group(caller, name, |group, now| group.leave(&member, now));
        (member.id, member.instance, left)
    };
    members.into_iter().map(leave).collect()
}

/// Returns a failure of the disk as one that the clients of a group wait for.
fn of_storage(caller: &Caller, error: Error) -> Refusal {
    let refused = refusal(error);
    caller.told(match refused.code {
        Code::KafkaStorageError => Code::CoordinatorNotAvailable.because(refused.why),
        Code::MessageTooLarge => Code::PolicyViolation.because(refused.why),
        _ => refused,
    })
}

/// A committed offset is that of the next record to read, which is the id of the last one that was read.
pub(super) async fn commit(caller: &Caller, member: &Member, offsets: Topics<i64>) -> Topics<Outcome<()>> {
    let allowed = with_group(caller, &member.group, |group, now| group.expect_may_commit(member, now));
    let mut topics = Vec::new();
    for (topic, parts) in offsets {
        let mut outcomes = Vec::new();
        for (number, offset) in parts {
            let committed = async {
                allowed.clone().and_then(|()| caller.partition(&topic, number))?;
                commit_one(caller, &member.group, &topic, offset).await
            };
            outcomes.push((number, committed.await));
        }
        topics.push((topic, outcomes));
    }
    topics
}

async fn commit_one(caller: &Caller, group: &str, topic: &str, offset: i64) -> Outcome<()> {
    let position = match offset {
        NO_OFFSET => GroupPosition::Nowhere,
        EARLIEST => GroupPosition::First,
        ..EARLIEST => {
            return Err(caller.told(Code::OffsetOutOfRange.because(format!("{offset} is no offset"))));
        }
        offset => GroupPosition::After(offset.unsigned_abs()),
    };
    let committed = caller.change(To::Name(topic), CommitGroup { group: group.to_owned(), position }).await;
    match (committed.map_err(|error| of_storage(caller, error))?, position) {
        (true, GroupPosition::Nowhere) => {
            caller.tell_removed(&format!("the offset of the group {group:?} in the stream {topic}"));
        }
        (true, _) => caller
            .broker
            .daemon
            .notes()
            .say(&format!("the stream {topic} keeps its records for the new group {group:?}")),
        (false, _) => {}
    }
    Ok(())
}

/// Returns the offsets of a group in these topics, or in all in which it has one. It blocks the thread.
pub(super) fn committed(caller: &Caller, group: &str, topics: Option<Topics<()>>) -> Response {
    let (streams, mut all, wants_all) =
        (&caller.broker.streams, expect_welcome(caller, group), topics.is_none());
    let topics = topics.unwrap_or_else(|| {
        streams.named().iter().map(|stream| (stream.name().to_owned(), vec![(0, ())])).collect()
    });
    let mut offsets = each(&topics, |topic, number, ()| {
        all.clone()?;
        match streams.position_of_group(group, topic) {
            Ok(position) => Ok(position.filter(|_| number == 0).map_or(NO_OFFSET, u64::cast_signed)),
            Err(Error::NoStream(_) | Error::Invalid(_)) => Ok(NO_OFFSET),
            // If the client took this for no offset, it would skip records or repeat them.
            Err(error) => {
                all = Err(of_storage(caller, error));
                all.clone().map(|()| NO_OFFSET)
            }
        }
    });
    offsets.retain(|(_, parts)| {
        !wants_all || parts.iter().any(|(_, offset)| offset.as_ref().is_ok_and(|offset| *offset >= 0))
    });
    Response::OffsetFetch { all, offsets }
}

/// It blocks the thread.
pub(super) fn list(caller: &Caller) -> Outcome<Vec<(String, String)>> {
    caller.expect(Scope::Read, Code::GroupAuthorizationFailed)?;
    let mut all: BTreeMap<_, _> =
        caller.broker.streams.groups().into_iter().map(|name| (name, CONSUMER.to_owned())).collect();
    all.extend(with_members(caller));
    Ok(all.into_iter().collect())
}

/// It blocks the thread.
pub(super) fn describe(caller: &Caller, mut names: Vec<String>) -> Vec<(String, Outcome<Described>)> {
    let stored = caller.broker.streams.groups();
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
