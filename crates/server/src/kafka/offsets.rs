//! Handles `OffsetCommit`, `OffsetFetch` and `OffsetDelete`.

use std::collections::HashSet;

use futures_util::future::join_all;
use kafka_wire::{
    CommittedOffset, ErrorCode, KafkaError, KafkaResult, MemberIdentity, OffsetCommitPartition, PerPartition,
    Response,
};
use streams::{
    ClientKey, CommitGroup, Error, GroupCommitted, GroupOffsets, GroupPosition, NamedStream, OffsetCommit,
    Target,
};

use crate::auth::consumer_owners::{claim, ensure_not_owned};
use crate::auth::permissions::Scope;
use crate::kafka::broker::{Caller, to_kafka_error};
use crate::kafka::coordinator::{ensure_group_access, has_members_of_others, with_group};
use crate::kafka::fetch::client_key;
use crate::kafka::list_offsets::EARLIEST;

/// The maximum number of topics of one request that are committed concurrently.
const CONCURRENT_COMMITS_MAX: usize = 256;

/// The size limit for the metadata string of a commit, the same as Kafka's default.
const METADATA_BYTES_MAX: usize = 4096;

/// Means "no committed offset". Clients commit this value, or [`EARLIEST`], to reset a group.
const NO_OFFSET: i64 = -1;

/// Maps a stream error to an error of the group APIs, and logs it. Storage errors become `CoordinatorNotAvailable`,
/// which clients retry.
pub(super) fn to_coordinator_error(caller: &Caller, error: Error) -> KafkaError {
    if error.is_name_collision() {
        return caller.log_error(ErrorCode::InvalidGroupId.with_message(error.to_string()));
    }
    let error = to_kafka_error(error);
    caller.log_error(match error.code {
        ErrorCode::KafkaStorageError => ErrorCode::CoordinatorNotAvailable.with_message(error.message),
        ErrorCode::MessageTooLarge => ErrorCode::PolicyViolation.with_message(error.message),
        _ => error,
    })
}

/// Fails if the group has committed offsets only in topics that the client may not read, and so belongs to another tenant.
pub(super) async fn ensure_not_foreign_group(caller: &Caller, group: &str) -> KafkaResult<()> {
    if caller.sender.permissions.allows_all(Scope::Read) {
        return Ok(());
    }
    let consumer = streams::consumer_for_group(group);
    let is_foreign = caller
        .run_blocking(move |caller| {
            caller.sender.permissions.is_foreign_group(&caller.broker.streams, &consumer)
        })
        .await;
    if is_foreign {
        let message = format!(
            "the group {group:?} has offsets only in streams that this token may not read: choose another name"
        );
        return Err(caller.log_error(ErrorCode::GroupAuthorizationFailed.with_message(message)));
    }
    Ok(())
}

/// Fails if a token of another name uses the group. `stream` is `None` for a member that joins or leaves it.
pub(super) fn ensure_own_group(
    caller: &Caller,
    group: &str,
    stream: Option<&NamedStream>,
) -> KafkaResult<()> {
    let refuse = |message| caller.log_error(ErrorCode::GroupAuthorizationFailed.with_message(message));
    let permissions = &caller.sender.permissions;
    ensure_not_owned(permissions, &caller.broker.streams, stream, &streams::consumer_for_group(group))
        .map_err(refuse)?;
    let may_administer = stream.map_or(permissions.allows_all(Scope::Administer), |it| {
        permissions.allows(Scope::Administer, it.name())
    });
    if !may_administer && has_members_of_others(caller, group) {
        return Err(refuse(format!(
            "the members of the group {group:?} have a token of another name: choose another group"
        )));
    }
    Ok(())
}

pub(super) async fn commit(
    caller: &Caller,
    member: &MemberIdentity,
    offsets: PerPartition<OffsetCommitPartition>,
) -> PerPartition<KafkaResult<()>> {
    let partitions: Vec<(&str, i32)> = offsets
        .iter()
        .flat_map(|(topic, commits)| commits.iter().map(|(index, _)| (topic.as_str(), *index)))
        .collect();
    let allowed =
        with_group(caller, &member.group_id, |group, now| group.validate_commit(member, &partitions, now));
    let allowed = ensure_not_foreign_group(caller, &member.group_id).await.and(allowed);
    let results = commit_all(caller, &member.group_id, offsets, |_| allowed.clone()).await;

    let Caller { sender, broker, .. } = caller;
    let consumer = streams::consumer_for_group(&member.group_id);
    for (topic, _) in results.iter().filter(|(_, results)| results.iter().any(|(_, result)| result.is_ok())) {
        if let Ok(stream) = broker.streams.get(topic) {
            claim(&sender.permissions, &broker.streams, &stream, &consumer, !member.id.is_empty()).await;
        }
    }
    results
}

pub(super) async fn delete(
    caller: &Caller,
    group: &str,
    topics: PerPartition<()>,
) -> KafkaResult<PerPartition<KafkaResult<()>>> {
    let (has_members, subscribed) =
        with_group(caller, group, |group, _| Ok((!group.is_empty(), group.subscribed_topics())))?;
    let subscribed =
        subscribed.ok_or_else(|| ErrorCode::NonEmptyGroup.with_message("the group has members"))?;
    if !has_members && !caller.broker.streams.groups().iter().any(|known| known == group) {
        return Err(ErrorCode::GroupIdNotFound.with_message("there is no such group"));
    }
    let to_reset = |(index, ())| {
        (index, OffsetCommitPartition { offset: NO_OFFSET, leader_epoch: None, metadata: String::new() })
    };
    let offsets = topics
        .into_iter()
        .map(|(topic, partitions)| (topic, partitions.into_iter().map(to_reset).collect()))
        .collect();
    let allowed = |topic: &str| {
        if subscribed.contains(topic) {
            Err(ErrorCode::GroupSubscribedToTopic
                .with_message("a member of the group is subscribed to this topic"))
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
    offsets: PerPartition<OffsetCommitPartition>,
    allowed: impl Fn(&str) -> KafkaResult<()>,
) -> PerPartition<KafkaResult<()>> {
    let mut results = Vec::new();
    let mut remaining = offsets.into_iter().peekable();
    while remaining.peek().is_some() {
        let commits = remaining
            .by_ref()
            .take(CONCURRENT_COMMITS_MAX)
            .map(|(topic, partitions)| commit_topic(caller, group, allowed(&topic), topic, partitions));
        results.extend(join_all(commits.collect::<Vec<_>>()).await);
    }
    results
}

async fn commit_topic(
    caller: &Caller,
    group: &str,
    allowed: KafkaResult<()>,
    topic: String,
    partitions: Vec<(i32, OffsetCommitPartition)>,
) -> (String, Vec<(i32, KafkaResult<()>)>) {
    let stream = allowed.and_then(|()| caller.readable_stream(&topic));
    let stream = stream.and_then(|stream| ensure_own_group(caller, group, Some(&stream)).map(|()| stream));
    let validate = |index, commit| {
        let stream = stream.as_ref().map_err(KafkaError::clone)?;
        let partition = caller.validate_partition(stream, stream.partitions(), index)?;
        parse_commit(partition, commit).map_err(|error| caller.log_error(error))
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

    if let Ok(stream) = &stream {
        offsets.extend(fetch_starts(caller, group, stream, &offsets));
    }

    let submitted = results.iter_mut().map(|(_, result)| result).filter(|result| result.is_ok());
    match caller.change(Target::Name(&topic), CommitGroup { group: group.to_owned(), offsets }).await {
        Ok(GroupCommitted { outcomes: stored, had_position, has_position }) => {
            for (result, stored) in submitted.zip(stored) {
                *result = stored.map_err(|error| to_coordinator_error(caller, error));
            }
            match (had_position, has_position) {
                (true, false) => {
                    caller.log_deletion(&format!("the offset of the group {group:?} in the stream {topic}"));
                }
                (false, true) => caller.broker.server.notes().note(&format!(
                    "the stream {topic} retains its records for the new group {group:?}, as requested by {}",
                    caller.sender
                )),
                _ => {}
            }
        }
        Err(error) => {
            let error = to_coordinator_error(caller, error);
            for result in submitted {
                *result = Err(error.clone());
            }
        }
    }
    (topic, results)
}

/// Returns where the group's members began to fetch the partitions that `commits` leaves out. A consumer that starts at
/// the end commits nothing for a quiet partition, and the log would otherwise keep that partition's old records forever.
fn fetch_starts(
    caller: &Caller,
    group: &str,
    stream: &NamedStream,
    commits: &[OffsetCommit],
) -> Vec<OffsetCommit> {
    let is_deletion = commits.iter().any(|commit| commit.position == GroupPosition::Unset);
    if is_deletion || commits.len() >= stream.partitions() as usize {
        return Vec::new();
    }
    let members = with_group(caller, group, |group, _| Ok(group.describe().members)).unwrap_or_default();
    let members = members.iter().map(|member| ClientKey::new(&member.client_id, &member.client_host));
    let clients: HashSet<ClientKey> = members.chain([client_key(caller)]).collect();
    let to_commit = |(partition, offset)| OffsetCommit {
        partition,
        position: GroupPosition::FetchedFrom(offset),
        leader_epoch: None,
        metadata: String::new(),
    };
    stream.fetch_starts(&clients).into_iter().map(to_commit).collect()
}

fn parse_commit(
    partition: u32,
    OffsetCommitPartition { offset, leader_epoch: epoch, metadata: text }: OffsetCommitPartition,
) -> KafkaResult<OffsetCommit> {
    if text.len() > METADATA_BYTES_MAX {
        return Err(ErrorCode::OffsetMetadataTooLarge
            .with_message(format!("commit metadata must not exceed {METADATA_BYTES_MAX} bytes")));
    }
    let position = match offset {
        NO_OFFSET => GroupPosition::Unset,
        EARLIEST => GroupPosition::Earliest,
        ..EARLIEST => {
            return Err(ErrorCode::OffsetOutOfRange.with_message(format!("{offset} is not a valid offset")));
        }
        offset => GroupPosition::Offset(offset.unsigned_abs()),
    };
    // Treat a committed leader epoch of 0 as absent: no record in Loghold has that epoch, and some clients send 0 for
    // "unknown".
    Ok(OffsetCommit { partition, position, leader_epoch: epoch.filter(|epoch| *epoch > 0), metadata: text })
}

/// Handles `OffsetFetch` for the given topics, or for all topics in which the group has offsets. Blocks the thread.
pub(super) fn fetch_committed(caller: &Caller, group: &str, topics: Option<PerPartition<()>>) -> Response {
    let streams = &caller.broker.streams;
    let mut status = ensure_group_access(caller, group);
    let mut read_offsets = |topic: &str| -> KafkaResult<GroupOffsets> {
        status.clone()?;
        caller.authorize_topic(Scope::Read, topic)?;
        match streams.find(topic).and_then(|stream| stream.committed_offsets(group)) {
            Ok(offsets) => Ok(offsets),
            Err(Error::NoStream(_) | Error::Invalid(_)) => Ok(GroupOffsets::new()),
            // A storage error fails the whole request. A client that mistook it for "no committed offset" would skip or
            // reprocess records.
            Err(error) => {
                let error = to_coordinator_error(caller, error);
                status = Err(error.clone());
                Err(error)
            }
        }
    };

    let mut results = Vec::new();
    if let Some(topics) = topics {
        let mut seen = HashSet::new();
        for (topic, mut partitions) in topics {
            // Deduplicate the partitions, so that a small request cannot amplify into many copies of long metadata.
            partitions.retain(|(index, ())| seen.insert((topic.clone(), *index)));
            let offsets = read_offsets(&topic);

            let lookup = |index: i32| -> KafkaResult<CommittedOffset> {
                let offsets = offsets.as_ref().map_err(KafkaError::clone)?;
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
            if caller.sender.permissions.allows(Scope::Read, stream.name())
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

    Response::OffsetFetch { status, offsets: results }
}
