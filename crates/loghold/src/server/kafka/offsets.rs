//! Handles `OffsetCommit`, `OffsetFetch` and `OffsetDelete`.

use futures_util::future::join_all;
use kafka_wire::{Code, CommittedOffset, Committing, Member, Outcome, Refusal, Response, Topics};
use streams::{CommitGroup, Error, GroupCommitted, GroupPosition, Offset, Offsets, To};

use crate::server::kafka::broker::{Caller, refusal};
use crate::server::kafka::meetings::{expect_welcome, with_group};
use crate::server::kafka::positions::EARLIEST;
use crate::server::rights::Scope;

/// The maximum number of topics of one request that are committed concurrently.
const COMMITS_MAX: usize = 256;

/// The size limit for the metadata string of a commit, the same as Kafka's default.
const TEXT_BYTES_MAX: usize = 4096;

/// Means "no committed offset". Clients commit this value, or [`EARLIEST`], to reset a group.
const NO_OFFSET: i64 = -1;

/// Maps a stream error to an error of the group APIs, and logs it. Storage errors become `CoordinatorNotAvailable`,
/// which clients retry.
pub(super) fn of_storage(caller: &Caller, error: Error) -> Refusal {
    let error = refusal(error);
    caller.told(match error.code {
        Code::KafkaStorageError => Code::CoordinatorNotAvailable.because(error.why),
        Code::MessageTooLarge => Code::PolicyViolation.because(error.why),
        _ => error,
    })
}

/// Fails if the group has committed offsets only in topics that the client may not read, and so belongs to another tenant.
pub(super) async fn ensure_not_of_others(caller: &Caller, group: &str) -> Outcome<()> {
    if caller.sender.rights.has(Scope::Read) {
        return Ok(());
    }
    let consumer = streams::consumer_of(group);
    let is_foreign = caller
        .in_thread(move |caller| caller.sender.rights.is_group_of_others(&caller.broker.streams, &consumer))
        .await;
    if is_foreign {
        let message = format!(
            "the group {group:?} has offsets only in streams that this token may not read: choose another name"
        );
        return Err(caller.told(Code::GroupAuthorizationFailed.because(message)));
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
    let (has_members, subscribed) =
        with_group(caller, group, |group, _| Ok((!group.is_empty(), group.topics())))?;
    let subscribed = subscribed.ok_or_else(|| Code::NonEmptyGroup.because("the group has members"))?;
    if !has_members && !caller.broker.streams.groups().iter().any(|known| known == group) {
        return Err(Code::GroupIdNotFound.because("there is no such group"));
    }
    let to_reset = |(index, ())| (index, Committing { offset: NO_OFFSET, epoch: None, text: String::new() });
    let offsets = topics
        .into_iter()
        .map(|(topic, partitions)| (topic, partitions.into_iter().map(to_reset).collect()))
        .collect();
    let allowed = |topic: &str| {
        if subscribed.contains(topic) {
            Err(Code::GroupSubscribedToTopic.because("a member of the group reads this topic"))
        } else {
            Ok(())
        }
    };
    Ok(commit_all(caller, group, offsets, allowed).await)
}

/// Commits the topics concurrently, so that they share one wait for replication to the bucket.
async fn commit_all(
    caller: &Caller,
    group: &str,
    offsets: Topics<Committing>,
    allowed: impl Fn(&str) -> Outcome<()>,
) -> Topics<Outcome<()>> {
    let mut results = Vec::new();
    let mut remaining = offsets.into_iter().peekable();
    while remaining.peek().is_some() {
        let commits = remaining
            .by_ref()
            .take(COMMITS_MAX)
            .map(|(topic, partitions)| commit_topic(caller, group, allowed(&topic), topic, partitions));
        results.extend(join_all(commits.collect::<Vec<_>>()).await);
    }
    results
}

async fn commit_topic(
    caller: &Caller,
    group: &str,
    allowed: Outcome<()>,
    topic: String,
    partitions: Vec<(i32, Committing)>,
) -> (String, Vec<(i32, Outcome<()>)>) {
    let stream = allowed.and_then(|()| caller.stream_to_read(&topic));
    let validate = |index, commit| {
        let stream = stream.as_ref().map_err(Refusal::clone)?;
        let partition = caller.partition_among(stream, stream.partitions(), index)?;
        offset_of(partition, commit).map_err(|error| caller.told(error))
    };
    let mut offsets = Vec::new();
    let mut results = Vec::new();
    for (index, commit) in partitions {
        match validate(index, commit) {
            Ok(offset) => {
                offsets.push(offset);
                results.push((index, Ok(())));
            }
            Err(error) => results.push((index, Err(error))),
        }
    }
    if offsets.is_empty() {
        return (topic, results);
    }
    let submitted = results.iter_mut().map(|(_, result)| result).filter(|result| result.is_ok());
    match caller.change(To::Name(&topic), CommitGroup { group: group.to_owned(), offsets }).await {
        Ok(GroupCommitted { outcomes: stored, has_position }) => {
            for (result, stored) in submitted.zip(stored) {
                *result = stored.map_err(|error| of_storage(caller, error));
            }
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
            let error = of_storage(caller, error);
            for result in submitted {
                *result = Err(error.clone());
            }
        }
    }
    (topic, results)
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
    // No record has leader epoch 0, and some clients send 0 for "unknown".
    Ok(Offset { partition, position, epoch: epoch.filter(|epoch| *epoch > 0), text })
}

/// Handles `OffsetFetch` for the given topics, or for all topics in which the group has offsets. Blocks the thread.
pub(super) fn committed(caller: &Caller, group: &str, topics: Option<Topics<()>>) -> Response {
    let streams = &caller.broker.streams;
    let mut status = expect_welcome(caller, group);
    let mut read_offsets = |topic: &str| -> Outcome<Offsets> {
        status.clone()?;
        caller.expect_for(Scope::Read, topic)?;
        match streams.find(topic).and_then(|stream| stream.offsets_of(group)) {
            Ok(offsets) => Ok(offsets),
            Err(Error::NoStream(_) | Error::Invalid(_)) => Ok(Offsets::new()),
            // Fail the whole request. A client that mistook this for "no offset" would skip or reprocess records.
            Err(error) => {
                let error = of_storage(caller, error);
                status = Err(error.clone());
                Err(error)
            }
        }
    };
    let mut results = Vec::new();
    if let Some(topics) = topics {
        let mut seen = std::collections::HashSet::new();
        for (topic, mut partitions) in topics {
            // Deduplicate the partitions, so that a small request cannot amplify into many copies of long metadata.
            partitions.retain(|(index, ())| seen.insert((topic.clone(), *index)));
            let offsets = read_offsets(&topic);
            let lookup = |index: i32| -> Outcome<CommittedOffset> {
                let offsets = offsets.as_ref().map_err(Refusal::clone)?;
                Ok(match u32::try_from(index).ok().and_then(|partition| offsets.get(&partition)) {
                    Some((offset, metadata)) => {
                        CommittedOffset { offset: offset.cast_signed(), metadata: metadata.clone() }
                    }
                    None => CommittedOffset { offset: NO_OFFSET, metadata: String::new() },
                })
            };
            let partitions = partitions.into_iter().map(|(index, ())| (index, lookup(index))).collect();
            results.push((topic, partitions));
        }
    } else {
        for stream in streams.named() {
            if caller.sender.rights.has_for(Scope::Read, stream.name())
                && let Ok(offsets) = read_offsets(stream.name())
                && !offsets.is_empty()
            {
                let partitions = offsets.into_iter().map(|(partition, (offset, metadata))| {
                    (partition.cast_signed(), Ok(CommittedOffset { offset: offset.cast_signed(), metadata }))
                });
                results.push((stream.name().to_owned(), partitions.collect()));
            }
        }
    }
    Response::OffsetFetch { all: status, offsets: results }
}
