//! Commits, returns and removes the offsets of a group.

use futures_util::future::join_all;
use kafka_wire::{Code, Committing, Member, Outcome, Refusal, Response, Topics};
use streams::{CommitGroup, Error, GroupCommitted, GroupPosition, Offset, Offsets, To};

use crate::server::kafka::broker::{Caller, refusal};
use crate::server::kafka::meetings::{expect_welcome, with_group};
use crate::server::kafka::positions::EARLIEST;
use crate::server::rights::Scope;

/// How many topics of one request are committed at a time.
const COMMITS_MAX: usize = 256;

/// The text of a commit has at most so many bytes, as in Kafka.
const TEXT_BYTES_MAX: usize = 4096;

/// Clients read this as the lack of an offset. They commit it, or [`EARLIEST`], to reset a group.
const NO_OFFSET: i64 = -1;

/// Returns a failure of the disk as one that the clients of a group wait for.
pub(super) fn of_storage(caller: &Caller, error: Error) -> Refusal {
    let refused = refusal(error);
    caller.told(match refused.code {
        Code::KafkaStorageError => Code::CoordinatorNotAvailable.because(refused.why),
        Code::MessageTooLarge => Code::PolicyViolation.because(refused.why),
        _ => refused,
    })
}

pub(super) async fn ensure_not_of_others(caller: &Caller, group: &str) -> Outcome<()> {
    if caller.sender.rights.has(Scope::Read) {
        return Ok(());
    }
    let consumer = streams::consumer_of(group);
    if caller
        .in_thread(move |caller| caller.sender.rights.is_group_of_others(&caller.broker.streams, &consumer))
        .await
    {
        let why = format!(
            "the group {group:?} has offsets only in streams that this token may not read: choose another name"
        );
        return Err(caller.told(Code::GroupAuthorizationFailed.because(why)));
    }
    Ok(())
}

pub(super) async fn commit(
    caller: &Caller,
    member: &Member,
    offsets: Topics<Committing>,
) -> Topics<Outcome<()>> {
    let allowed = with_group(caller, &member.group, |group, now| group.expect_may_commit(member, now));
    let allowed = ensure_not_of_others(caller, &member.group).await.and(allowed);
    commit_all(caller, &member.group, offsets, |_| allowed.clone()).await
}

pub(super) async fn delete(caller: &Caller, group: &str, topics: Topics<()>) -> Outcome<Topics<Outcome<()>>> {
    let (has_members, read) = with_group(caller, group, |group, _| Ok((!group.is_empty(), group.topics())))?;
    let read = read.ok_or_else(|| Code::NonEmptyGroup.because("the group has members"))?;
    if !has_members && !caller.broker.streams.groups().iter().any(|known| known == group) {
        return Err(Code::GroupIdNotFound.because("there is no such group"));
    }
    let none = |(number, ())| (number, Committing { offset: NO_OFFSET, epoch: None, text: String::new() });
    let offsets =
        topics.into_iter().map(|(topic, parts)| (topic, parts.into_iter().map(none).collect())).collect();
    let allowed = |topic: &str| {
        if read.contains(topic) {
            Err(Code::GroupSubscribedToTopic.because("a member of the group reads this topic"))
        } else {
            Ok(())
        }
    };
    Ok(commit_all(caller, group, offsets, allowed).await)
}

/// The topics are committed side by side, so that all of them share one wait for the bucket.
async fn commit_all(
    caller: &Caller,
    group: &str,
    offsets: Topics<Committing>,
    allowed: impl Fn(&str) -> Outcome<()>,
) -> Topics<Outcome<()>> {
    let (mut topics, mut left) = (Vec::new(), offsets.into_iter().peekable());
    while left.peek().is_some() {
        let some = left
            .by_ref()
            .take(COMMITS_MAX)
            .map(|(topic, parts)| commit_topic(caller, group, allowed(&topic), topic, parts));
        topics.extend(join_all(some.collect::<Vec<_>>()).await);
    }
    topics
}

async fn commit_topic(
    caller: &Caller,
    group: &str,
    allowed: Outcome<()>,
    topic: String,
    parts: Vec<(i32, Committing)>,
) -> (String, Vec<(i32, Outcome<()>)>) {
    let (stream, mut offsets) = (allowed.and_then(|()| caller.stream_to_read(&topic)), Vec::new());
    let mut check = |number, commit| {
        let stream = stream.as_ref().map_err(Refusal::clone)?;
        let partition = caller.partition_among(stream, stream.partitions(), number)?;
        offset_of(partition, commit)
            .map(|offset| offsets.push(offset))
            .map_err(|refused| caller.told(refused))
    };
    let mut outcomes: Vec<_> =
        parts.into_iter().map(|(number, commit)| (number, check(number, commit))).collect();
    if offsets.is_empty() {
        return (topic, outcomes);
    }
    let sent = outcomes.iter_mut().map(|(_, outcome)| outcome).filter(|outcome| outcome.is_ok());
    match caller.change(To::Name(&topic), CommitGroup { group: group.to_owned(), offsets }).await {
        Ok(GroupCommitted { outcomes: stored, has_position }) => {
            sent.zip(stored)
                .for_each(|(outcome, stored)| *outcome = stored.map_err(|error| of_storage(caller, error)));
            match has_position {
                [true, false] => {
                    caller.tell_removed(&format!("the offset of the group {group:?} in the stream {topic}"));
                }
                [false, true] => caller.broker.daemon.notes().say(&format!(
                    "the stream {topic} keeps its records for the new group {group:?}, asked by {}",
                    caller.sender
                )),
                _ => {}
            }
        }
        Err(error) => {
            let refused = of_storage(caller, error);
            sent.for_each(|outcome| *outcome = Err(refused.clone()));
        }
    }
    (topic, outcomes)
}

fn offset_of(partition: u32, Committing { offset, epoch, text }: Committing) -> Outcome<Offset> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(Code::OffsetMetadataTooLarge
            .because(format!("the text of a commit has at most {TEXT_BYTES_MAX} bytes")));
    }
    let position = match offset {
        NO_OFFSET => GroupPosition::Nowhere,
        EARLIEST => GroupPosition::First,
        ..EARLIEST => return Err(Code::OffsetOutOfRange.because(format!("{offset} is no offset"))),
        offset => GroupPosition::Before(offset.unsigned_abs()),
    };
    // No record has the epoch 0, and some clients send it when they know none.
    Ok(Offset { partition, position, epoch: epoch.filter(|epoch| *epoch > 0), text })
}

/// Returns the offsets of a group in these topics, or in all in which it has one. It blocks the thread.
pub(super) fn committed(caller: &Caller, group: &str, topics: Option<Topics<()>>) -> Response {
    let (streams, mut all) = (&caller.broker.streams, expect_welcome(caller, group));
    let mut read = |topic: &str| {
        all.clone().and_then(|()| caller.expect_for(Scope::Read, topic))?;
        match streams.find(topic).and_then(|stream| stream.offsets_of(group)) {
            Ok(offsets) => Ok(offsets),
            Err(Error::NoStream(_) | Error::Invalid(_)) => Ok(Offsets::new()),
            // If the client took this for no offset, it would skip records or repeat them.
            Err(error) => {
                all = Err(of_storage(caller, error));
                all.clone().map(|()| Offsets::new())
            }
        }
    };
    let found = |(offset, text): (u64, String)| (offset.cast_signed(), text);
    let offsets = if let Some(topics) = topics {
        let mut seen = std::collections::HashSet::new();
        let of_topic = |(topic, mut parts): (String, Vec<(i32, ())>)| {
            // A short request must not make the response repeat long texts.
            parts.retain(|(number, ())| seen.insert((topic.clone(), *number)));
            let offsets = read(&topic);
            let one = |number: i32| {
                let own = u32::try_from(number)
                    .ok()
                    .and_then(|number| offsets.as_ref().ok()?.get(&number).cloned());
                offsets
                    .as_ref()
                    .map(|_| own.map_or((NO_OFFSET, String::new()), found))
                    .map_err(Refusal::clone)
            };
            let parts = parts.into_iter().map(|(number, ())| (number, one(number))).collect();
            (topic, parts)
        };
        topics.into_iter().map(of_topic).collect()
    } else {
        let own = streams
            .named()
            .into_iter()
            .filter(|stream| caller.sender.rights.has_for(Scope::Read, stream.name()));
        let of_stream = |stream: streams::Stream| {
            let offsets = read(stream.name()).ok().filter(|offsets| !offsets.is_empty())?;
            Some((
                stream.name().to_owned(),
                offsets.into_iter().map(|(number, own)| (number.cast_signed(), Ok(found(own)))).collect(),
            ))
        };
        own.filter_map(of_stream).collect()
    };
    Response::OffsetFetch { all, offsets }
}
