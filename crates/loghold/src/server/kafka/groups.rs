//! Answers the requests about groups. Their members are in the broker's memory, and their offsets are consumers of the logs.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use budget::Share;
use bytes::Bytes;
use futures_util::future::join_all;
use host::{Clock, locked};
use kafka_wire::{Code, Described, Joined, Joining, Member, Outcome, Refusal, Response, Topics};
use streams::{CommitGroup, Error, ForgetGroup, GroupPosition, To};
use tokio::sync::oneshot::Receiver;
use tokio::time::timeout;

use crate::server::kafka::broker::{Caller, each, random, refusal};
use crate::server::kafka::fetch::EARLIEST;
use crate::server::kafka::membership::{Group, bytes_of, rebalancing};
use crate::server::rights::{Rights, Scope};

/// How many topics of one request are committed at a time.
const COMMITS_MAX: usize = 256;

/// The most groups with members.
const GROUPS_MAX: usize = 10_000;

const NAME_BYTES_MAX: usize = 1024;

/// How often a member that waits checks whether the others are still there.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// The kind of a group that has offsets and no members.
const CONSUMER: &str = "consumer";

/// Clients read this as the lack of an offset. They commit it, or [`EARLIEST`], to reset a group.
const NO_OFFSET: i64 = -1;

/// A group while it has members.
#[derive(Debug)]
pub(super) struct Meeting {
    group: Group,
    /// Those of its first member. Members see each other's topics and assign them, so another one has to read the same streams, or all.
    rights: Arc<Rights>,
    memory: Share,
}

impl Meeting {
    fn is_open_to(&self, rights: &Rights) -> bool {
        let patterns = |rights| Rights::patterns(rights, Scope::Read).collect::<BTreeSet<_>>();
        rights.has(Scope::Read) || patterns(rights) == patterns(&self.rights)
    }
}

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
    with_larger_group(caller, name, 0, work)
}

/// The same for work that may add so many bytes to the group.
fn with_larger_group<T>(
    caller: &Caller,
    name: &str,
    bytes: usize,
    work: impl FnOnce(&mut Group, Duration) -> Outcome<T>,
) -> Outcome<T> {
    expect_welcome(caller, name)?;
    let (room, rights) = (&caller.broker.daemon.budget.clients, &caller.sender.rights);
    let (now, mut groups) = (Clock::system().monotonic(), locked(&caller.broker.groups));
    let mut known = groups.remove(name);
    if let Some(meeting) = &mut known {
        meeting.group.advance(now);
    }
    let new = || Meeting { group: Group::default(), rights: Arc::clone(rights), memory: Share::default() };
    let mut meeting = known.filter(|meeting| !meeting.group.is_empty()).unwrap_or_else(new);
    let mut has_room = || bytes == 0 || room.try_grow(&mut meeting.memory, meeting.group.bytes() + bytes);
    let has_room = has_room() || {
        forget_silent(&mut groups, now);
        has_room()
    };
    let done = if !meeting.is_open_to(rights) {
        Err(caller.told(
            Code::GroupAuthorizationFailed
                .because(format!("the members of the group {name:?} may read other streams")),
        ))
    } else if has_room {
        work(&mut meeting.group, now)
    } else {
        Err(caller.told(
            Code::CoordinatorNotAvailable
                .because("the members of groups take all memory that there is for them"),
        ))
    };
    if !meeting.group.is_empty() {
        meeting.memory.shrink(meeting.group.bytes());
        caller.broker.streams.keep_group(name);
        groups.insert(name.to_owned(), meeting);
    }
    done
}

/// Forgets the groups whose members have all gone silent.
fn forget_silent(groups: &mut HashMap<String, Meeting>, now: Duration) {
    groups.retain(|_, meeting| {
        meeting.group.advance(now);
        !meeting.group.is_empty()
    });
}

/// Returns the streams in which a group has an offset. It blocks the thread.
fn topics_of(caller: &Caller, group: &str) -> Vec<String> {
    let streams = &caller.broker.streams;
    let names = streams.named().into_iter().map(|stream| stream.name().to_owned());
    names.filter(|name| !matches!(streams.position_of_group(group, name), Ok(None))).collect()
}

/// Returns the groups with offsets that the caller may know of, in order. It blocks the thread.
fn stored(caller: &Caller) -> Vec<String> {
    let (streams, rights) = (&caller.broker.streams, &caller.sender.rights);
    let own: Vec<_> =
        streams.named().into_iter().filter(|stream| rights.has_for(Scope::Read, stream.name())).collect();
    let has_own = |group: &str| {
        own.iter().any(|stream| matches!(streams.position_of_group(group, stream.name()), Ok(Some(_))))
    };
    streams.groups().into_iter().filter(|group| rights.has(Scope::Read) || has_own(group)).collect()
}

/// Returns whether a group has offsets, and none that the caller may read. As a member, it would keep the group's own clients out.
/// It blocks the thread.
fn is_of_others(caller: &Caller, group: &str) -> bool {
    let (streams, rights) = (&caller.broker.streams, &caller.sender.rights);
    let mut read = streams.named();
    read.retain(|stream| matches!(streams.position_of_group(group, stream.name()), Ok(Some(_))));
    !read.is_empty() && !read.iter().any(|stream| rights.has_for(Scope::Read, stream.name()))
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
    let is_crowded = |groups: &mut HashMap<String, Meeting>| {
        if groups.len() >= GROUPS_MAX {
            forget_silent(groups, Clock::system().monotonic());
        }
        groups.len() >= GROUPS_MAX && !groups.contains_key(&name)
    };
    if is_crowded(&mut locked(&caller.broker.groups)) {
        return Err(caller
            .told(Code::GroupMaxSizeReached.because(format!("{GROUPS_MAX} groups have members already"))));
    }
    let group = name.clone();
    if !caller.sender.rights.has(Scope::Read)
        && caller.in_thread(move |caller| is_of_others(caller, &group)).await
    {
        let why = format!(
            "the group {name:?} has offsets only in streams that this token may not read: choose another name"
        );
        return Err(caller.told(Code::GroupAuthorizationFailed.because(why)));
    }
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
    let of_topic = async |(topic, parts): (String, Vec<(i32, i64)>)| {
        let mut outcomes = Vec::new();
        for (number, offset) in parts {
            let committed = async {
                allowed.clone().and_then(|()| caller.expect_for(Scope::Read, &topic))?;
                caller.partition(&topic, number)?;
                commit_one(caller, &member.group, &topic, offset).await
            };
            outcomes.push((number, committed.await));
        }
        (topic, outcomes)
    };
    // Side by side, so that all of them share one wait for the bucket.
    let mut topics = Vec::new();
    let mut left = offsets.into_iter().peekable();
    while left.peek().is_some() {
        topics.extend(join_all(left.by_ref().take(COMMITS_MAX).map(&of_topic).collect::<Vec<_>>()).await);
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
        (true, _) => caller.broker.daemon.notes().say(&format!(
            "the stream {topic} keeps its records for the new group {group:?}, asked by {}",
            caller.sender
        )),
        (false, _) => {}
    }
    Ok(())
}

/// Returns the offsets of a group in these topics, or in all in which it has one. It blocks the thread.
pub(super) fn committed(caller: &Caller, group: &str, topics: Option<Topics<()>>) -> Response {
    let (streams, mut all, wants_all) =
        (&caller.broker.streams, expect_welcome(caller, group), topics.is_none());
    let topics = topics.unwrap_or_else(|| {
        let own = streams
            .named()
            .into_iter()
            .filter(|stream| caller.sender.rights.has_for(Scope::Read, stream.name()));
        own.map(|stream| (stream.name().to_owned(), vec![(0, ())])).collect()
    });
    let mut offsets = each(&topics, |topic, number, ()| {
        all.clone().and_then(|()| caller.expect_for(Scope::Read, topic))?;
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
        stored(caller).into_iter().map(|name| (name, CONSUMER.to_owned())).collect();
    let mut groups = locked(&caller.broker.groups);
    forget_silent(&mut groups, Clock::system().monotonic());
    let open = groups.iter().filter(|(_, meeting)| meeting.is_open_to(&caller.sender.rights));
    all.extend(open.map(|(name, meeting)| (name.clone(), meeting.group.describe().kind)));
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
