//! Changes to consumers and consumer groups.

use std::future::ready;

use futures_util::FutureExt;

use crate::error::{Completion, Error};
use crate::log::group_name::{consumer_for_group, is_group_consumer};
use crate::log::read::StartPosition;
use crate::log::record_ref::RecordRef;
use crate::log::state::LogState;
use crate::stream::Stream;
use crate::stream::topics::offsets::{GroupCommitted, GroupPosition, OffsetCommit};
use crate::task::blocking;
use crate::write::{Change, WritePermit};

/// Creates a consumer with this name and start position, unless it exists. The response says whether it is new.
#[derive(Clone, Debug)]
pub struct CreateConsumer(pub String, pub StartPosition);

/// Moves the position of a consumer, forwards or backwards.
#[derive(Clone, Debug)]
pub struct Commit {
    /// The name of the consumer.
    pub consumer: String,
    /// The last record that the consumer has processed. If it was rolled back since it was read, the position becomes
    /// the last record that the rollback kept.
    pub position: RecordRef,
    /// Whether the caller may move the consumer of a sealer or a relay. That can lose data: a trim would delete the
    /// skipped records before they are sealed or replicated.
    pub may_administer: bool,
}

/// The response to a [`Commit`].
#[derive(Clone, Debug)]
pub struct Committed {
    /// Whether the commit created the consumer.
    pub is_new: bool,
    /// The state of the log, including this consumer.
    pub state: LogState,
}

/// Removes a consumer.
#[derive(Clone, Debug)]
pub struct RemoveConsumer(pub String);

/// Names the token that uses a consumer of a named stream, unless it has one. `None` removes that name.
#[derive(Clone, Debug)]
pub struct SetOwner(pub String, pub Option<String>);

/// Commits the offsets of a consumer group for some partitions of a stream.
#[derive(Clone, Debug)]
pub struct CommitGroup {
    /// The name of the group.
    pub group: String,
    /// The new offsets.
    pub offsets: Vec<OffsetCommit>,
}

/// Stores the membership state of a consumer group, or deletes it with `None`. The bytes are opaque to this crate.
#[derive(Clone, Debug)]
pub struct StoreMembers(pub String, pub Option<Vec<u8>>);

/// Deletes a consumer group and its offsets in all streams. The response says whether the group existed.
#[derive(Clone, Debug)]
pub struct RemoveGroup(pub String);

impl Change for CreateConsumer {
    type Response = bool;

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        permit.run_blocking(move |stream| {
            let CreateConsumer(name, start) = self;
            let opened = stream.log().opened()?;
            opened.consumers.create(&opened.reader, stream, &name, start)
        })
    }
}

impl Change for Commit {
    type Response = Committed;

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        // The commit and the read of the resulting state share one blocking task, because every thread switch adds
        // latency.
        permit.run_blocking(move |stream| {
            if !self.may_administer && stream.is_internal_consumer(&self.consumer) {
                return Err(Error::InternalConsumer(self.consumer));
            }
            let is_new = commit(stream, &self.consumer, self.position)?;
            Ok(Committed { is_new, state: stream.state_for_consumer(&self.consumer)? })
        })
    }
}

impl Change for RemoveConsumer {
    type Response = ();

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        permit.run_blocking(move |stream| {
            stream.restore_groups()?;
            stream.remove_consumer(&self.0)
        })
    }
}

impl Change for SetOwner {
    type Response = ();

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        permit.run_on_named(move |stream| stream.set_owner(self.0, self.1))
    }
}

impl Change for CommitGroup {
    type Response = GroupCommitted;

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        let streams = permit.streams.clone();
        permit.run_on_named(move |stream| {
            if self.offsets.iter().any(|offset| offset.position != GroupPosition::Unset) {
                streams.register_group(&self.group)?;
            }
            stream.commit_offsets(&self.group, self.offsets)
        })
    }
}

impl Change for StoreMembers {
    type Response = ();

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        let StoreMembers(group, members) = self;
        let save =
            move || permit.streams.node()?.dir.save_members(&consumer_for_group(&group), members.as_deref());
        ready(Ok(blocking(save).boxed()))
    }
}

impl Change for RemoveGroup {
    type Response = bool;

    fn begin(
        self,
        permit: WritePermit,
    ) -> impl Future<Output = Result<Completion<Self::Response>, Error>> + Send {
        ready(Ok(blocking(move || permit.streams.remove_group(&self.0)).boxed()))
    }
}

fn commit(stream: &Stream, consumer: &str, position: RecordRef) -> Result<bool, Error> {
    // For the consumer of a Kafka group, this position replaces the offsets, so no group commit may come in between.
    let named = stream.as_named().filter(|_| is_group_consumer(consumer));
    let _guard = named.as_ref().map(|named| named.lock_commits(consumer));
    let opened = stream.log().opened()?;
    let is_new = opened.consumers.commit(
        &opened.reader,
        opened.was_replaced_externally,
        consumer,
        position,
        &stream.log().clock,
    )?;
    stream.invalidate_group_offsets(consumer)?;
    Ok(is_new)
}
