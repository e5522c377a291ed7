//! `Group`: the state machine of one consumer group under Kafka's classic rebalance protocol. Does no I/O, and the
//! caller supplies the time.
//!
//! When a member joins or leaves, all members rejoin (`PreparingRebalance`), which starts a new generation. The group
//! leader, one of the clients, then computes the assignments (`CompletingRebalance`), and the broker only relays them.
//!
//! The rules are those of Kafka's coordinator with `group.initial.rebalance.delay.ms=0`. A comment marks each
//! deliberate difference.

mod join;
mod member;
mod rebalance;
mod stored;

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use bytes::Bytes;
use kafka_wire::{
    CONSUMER_PROTOCOL_TYPE, DescribedGroup, DescribedMember, ErrorCode, KafkaError, KafkaResult,
    MemberIdentity, subscribed_topics,
};
use tokio::sync::oneshot::{Receiver, channel};

pub(super) use member::{ClientInfo, duration_from_ms, member_memory_usage};
use member::{MemberState, PendingMember};
pub(super) use stored::StoredGroup;

/// The size limit for a member's subscription metadata, and for its assignment. Both stay in memory until the member
/// leaves.
const MEMBER_BYTES_MAX: usize = 256 << 10;

#[derive(Debug, Default)]
pub(super) struct Group {
    state: GroupState,
    generation: i32,
    protocol_type: String,
    protocol: String,
    /// The first member is the group leader. There are none exactly if the state is `Empty`.
    members: Vec<MemberState>,
    /// The oldest comes first. They are not persisted: after a restart, such a client requests a new id.
    pending_members: Vec<PendingMember>,
    /// Whether the group has changes that must be persisted.
    is_dirty: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum GroupState {
    #[default]
    Empty,
    /// Waiting for all members to rejoin. Dynamic members that miss the deadline are removed.
    PreparingRebalance { deadline: Duration },
    /// Waiting for the leader's assignments.
    CompletingRebalance,
    /// The leader has sent the assignments.
    Stable,
}

pub(super) fn unknown_member() -> KafkaError {
    ErrorCode::UnknownMemberId.with_message("the group has no such member")
}

pub(super) fn fenced_instance() -> KafkaError {
    ErrorCode::FencedInstanceId.with_message("another consumer has joined with the same group.instance.id")
}

pub(super) fn rebalance_in_progress() -> KafkaError {
    ErrorCode::RebalanceInProgress.with_message("the group is rebalancing")
}

impl Group {
    /// Returns whether the group has no members. Pending members do not count.
    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns whether the group has neither members nor pending members, so that the coordinator can drop it.
    pub(super) fn is_unused(&self) -> bool {
        self.members.is_empty() && self.pending_members.is_empty()
    }

    pub(super) fn protocol_type(&self) -> &str {
        &self.protocol_type
    }

    /// Returns whether the group has changes that must be persisted, and clears its dirty flag.
    pub(super) fn take_dirty(&mut self) -> bool {
        std::mem::take(&mut self.is_dirty)
    }

    /// Returns the topics that the members subscribe to, or `None` if a member is not a consumer or has a malformed
    /// subscription.
    pub(super) fn subscribed_topics(&self) -> Option<BTreeSet<String>> {
        let mut topics = BTreeSet::new();
        for (_, metadata) in self.members.iter().flat_map(|state| &state.join_request.protocols) {
            topics.extend(self.parse_subscription(metadata)?);
        }
        Some(topics)
    }

    /// Returns the topics in a member's metadata, or `None` if it is malformed or this is not a consumer group.
    fn parse_subscription(&self, metadata: &Bytes) -> Option<BTreeSet<String>> {
        if self.protocol_type == CONSUMER_PROTOCOL_TYPE { subscribed_topics(metadata) } else { None }
    }

    /// Estimates the memory usage of all members, including the pending ones.
    pub(super) fn memory_usage(&self) -> usize {
        let members = self.members.iter().map(MemberState::memory_usage);
        members.chain(self.pending_members.iter().map(PendingMember::memory_usage)).sum()
    }

    /// Handles `SyncGroup`. Stores the assignments if the sender is the leader. The receiver yields the sender's
    /// assignment once the group is stable.
    pub(super) fn sync(
        &mut self,
        member: &MemberIdentity,
        assignments: Vec<(String, Bytes)>,
        now: Duration,
    ) -> KafkaResult<Receiver<KafkaResult<Bytes>>> {
        let index = self.renew_session(member, now)?;
        if self.is_preparing_rebalance() {
            return Err(rebalance_in_progress());
        }
        if self.state == GroupState::CompletingRebalance && index == 0 {
            self.assign(assignments)?;
        }
        let (sender, receiver) = channel();
        let state = self.members.get_mut(index).ok_or_else(unknown_member)?;
        state.sync_deadline = None;
        state.pending_sync = Some(sender);
        if self.state == GroupState::Stable {
            for state in &mut self.members {
                state.complete_sync(Ok(state.assignment.clone()), now);
            }
        }
        Ok(receiver)
    }

    /// Stores the leader's assignments, and makes the group stable. A member that they omit gets an empty one.
    fn assign(&mut self, assignments: Vec<(String, Bytes)>) -> KafkaResult<()> {
        if assignments.iter().any(|(_, assignment)| assignment.len() > MEMBER_BYTES_MAX) {
            return Err(ErrorCode::GroupMaxSizeReached
                .with_message(format!("an assignment must not exceed {MEMBER_BYTES_MAX} bytes")));
        }
        let mut assignments: HashMap<_, _> = assignments.into_iter().collect();
        for state in &mut self.members {
            state.assignment = assignments.remove(state.id()).unwrap_or_default();
        }
        self.state = GroupState::Stable;
        self.is_dirty = true;
        Ok(())
    }

    /// Handles `Heartbeat`. Fails if the member must rejoin.
    pub(super) fn heartbeat(&mut self, member: &MemberIdentity, now: Duration) -> KafkaResult<()> {
        self.renew_session(member, now)?;
        if self.is_preparing_rebalance() { Err(rebalance_in_progress()) } else { Ok(()) }
    }

    /// Fails unless the sender may commit offsets. Members may commit during `PreparingRebalance`, because they do so
    /// before they rejoin. A client outside the group may commit only while the group is empty.
    pub(super) fn validate_commit(&mut self, member: &MemberIdentity, now: Duration) -> KafkaResult<()> {
        if member.generation < 0 && self.is_empty() {
            return Ok(());
        }
        self.renew_session(member, now)?;
        if self.state == GroupState::CompletingRebalance { Err(rebalance_in_progress()) } else { Ok(()) }
    }

    /// Handles `LeaveGroup`, and returns a result for each member. All of them leave before the rebalance can complete.
    pub(super) fn leave(&mut self, members: &[MemberIdentity], now: Duration) -> Vec<KafkaResult<()>> {
        let results = members.iter().map(|member| self.remove_leaving_member(member, now)).collect();
        self.advance(now);
        results
    }

    fn remove_leaving_member(&mut self, member: &MemberIdentity, now: Duration) -> KafkaResult<()> {
        // Unlike in Kafka, this starts no rebalance: a pending member has no partitions to hand over.
        if self.remove_pending_member(&member.id) {
            return Ok(());
        }
        // An admin client identifies a static member by its `group.instance.id` alone.
        let index = if member.id.is_empty() {
            self.static_member_index(member).ok_or_else(unknown_member)?
        } else {
            self.member_index(member)?
        };
        self.members.remove(index).fail_requests(&unknown_member());
        self.is_dirty = true;
        self.prepare_rebalance(now);
        Ok(())
    }

    /// Returns whether the id was that of a pending member.
    fn remove_pending_member(&mut self, id: &str) -> bool {
        let previous_len = self.pending_members.len();
        self.pending_members.retain(|pending| pending.id != id);
        self.pending_members.len() < previous_len
    }

    /// Handles the membership part of `DeleteGroups`. Returns whether the group had pending members.
    pub(super) fn delete(&mut self) -> KafkaResult<bool> {
        if !self.is_empty() {
            return Err(ErrorCode::NonEmptyGroup.with_message("the group has members"));
        }
        Ok(!std::mem::take(&mut self.pending_members).is_empty())
    }

    fn is_preparing_rebalance(&self) -> bool {
        matches!(self.state, GroupState::PreparingRebalance { .. })
    }

    /// Validates a member's id and generation, and renews its session. Returns its index in `members`.
    fn renew_session(&mut self, member: &MemberIdentity, now: Duration) -> KafkaResult<usize> {
        let index = self.member_index(member)?;
        if member.generation != self.generation {
            return Err(ErrorCode::IllegalGeneration
                .with_message("the generation id is not the group's current generation"));
        }
        self.members.get_mut(index).ok_or_else(unknown_member)?.last_heartbeat = now;
        Ok(index)
    }

    /// Looks a member up. If the request has an instance id, the member id must be that instance's current one.
    fn member_index(&self, member: &MemberIdentity) -> KafkaResult<usize> {
        let by_id = self.members.iter().position(|state| state.id() == member.id);
        if member.instance_id.is_none() {
            return by_id.ok_or_else(unknown_member);
        }
        let by_instance = self.static_member_index(member).ok_or_else(unknown_member)?;
        if by_id == Some(by_instance) { Ok(by_instance) } else { Err(fenced_instance()) }
    }

    fn static_member_index(&self, member: &MemberIdentity) -> Option<usize> {
        let instance_id = member.instance_id.as_deref()?;
        self.members.iter().position(|state| state.instance_id() == Some(instance_id))
    }

    pub(super) fn state_name(&self) -> &'static str {
        match self.state {
            GroupState::Empty => "Empty",
            GroupState::PreparingRebalance { .. } => "PreparingRebalance",
            GroupState::CompletingRebalance => "CompletingRebalance",
            GroupState::Stable => "Stable",
        }
    }

    /// Handles `DescribeGroups`. Only a stable group reports its protocol and the members' metadata for it.
    pub(super) fn describe(&self) -> DescribedGroup {
        let protocol = (self.state == GroupState::Stable).then_some(&self.protocol);
        let describe_member = |member: &MemberState| DescribedMember {
            id: member.id().to_owned(),
            instance_id: member.instance_id().map(str::to_owned),
            client_id: member.client.id.clone(),
            client_host: member.client.host.clone(),
            metadata: protocol.and_then(|protocol| member.metadata(protocol)).cloned().unwrap_or_default(),
            assignment: member.assignment.clone(),
        };
        DescribedGroup {
            state: self.state_name(),
            protocol_type: self.protocol_type.clone(),
            protocol: protocol.cloned().unwrap_or_default(),
            members: self.members.iter().map(describe_member).collect(),
        }
    }
}

#[cfg(test)]
mod tests;
