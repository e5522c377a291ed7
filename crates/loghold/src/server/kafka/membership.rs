//! `Group`: the state machine of one consumer group under Kafka's classic rebalance protocol. Does no I/O, and the
//! caller supplies the time.
//!
//! When a member joins or leaves, all members rejoin (`PreparingRebalance`), which starts a new generation. The group
//! leader, one of the clients, then computes the assignments (`CompletingRebalance`), and the broker only relays them.

mod stored;

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use kafka_wire::{
    CONSUMER_PROTOCOL_TYPE, DescribedGroup, DescribedMember, ErrorCode, JoinGroupMember, JoinGroupRequest,
    JoinGroupResponse, KafkaError, KafkaResult, MemberIdentity, subscribed_topics,
};
use tokio::sync::oneshot::{Receiver, Sender, channel};

pub(super) use stored::StoredGroup;

const MEMBERS_MAX: usize = 1000;

/// The size limit for a member's subscription metadata, and for its assignment. Both stay in memory until the member
/// leaves.
const MEMBER_BYTES_MAX: usize = 256 << 10;

/// The allowed range of `session.timeout.ms`.
const SESSION_TIMEOUT_RANGE_MS: std::ops::RangeInclusive<i32> = 1000..=30 * 60 * 1000;

#[derive(Debug, Default)]
pub(super) struct Group {
    state: GroupState,
    generation: i32,
    protocol_type: String,
    protocol: String,
    /// The first member is the group leader.
    members: Vec<MemberState>,
    /// Whether the group has changes that must be persisted.
    is_dirty: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum GroupState {
    /// Every member has its assignment.
    #[default]
    Stable,
    /// Waiting for all members to rejoin. Members that miss this deadline are removed.
    PreparingRebalance(Duration),
    /// Waiting for the leader's assignments, until this deadline.
    CompletingRebalance(Duration),
}

/// The client behind a member, as `DescribeGroups` reports it.
#[derive(Debug, Default)]
pub(super) struct ClientInfo {
    pub(super) id: String,
    pub(super) host: String,
}

/// The coordinator's state for one group member.
#[derive(Debug)]
struct MemberState {
    join_request: JoinGroupRequest,
    client: ClientInfo,
    last_heartbeat: Duration,
    assignment: Bytes,
    /// Set while the member waits for a `JoinGroup` or `SyncGroup` response. It cannot send heartbeats meanwhile, so
    /// its session does not expire.
    pending_join: Option<Sender<KafkaResult<JoinGroupResponse>>>,
    pending_sync: Option<Sender<KafkaResult<Bytes>>>,
}

pub(super) fn unknown_member() -> KafkaError {
    ErrorCode::UnknownMemberId.with_message("the group has no such member")
}

pub(super) fn rebalance_in_progress() -> KafkaError {
    ErrorCode::RebalanceInProgress.with_message("the members of the group are joining again")
}

/// Estimates the memory usage of a member, excluding its assignment.
pub(super) fn member_memory_usage(
    JoinGroupRequest { member, protocol_type: kind, protocols, .. }: &JoinGroupRequest,
) -> usize {
    let strings =
        [&member.group_id, &member.id, kind].into_iter().chain(&member.instance_id).map(String::len);
    let metadata =
        protocols.iter().map(|(name, metadata)| size_of::<(String, Bytes)>() + name.len() + metadata.len());
    2 * size_of::<MemberState>() + 2 * strings.sum::<usize>() + metadata.sum::<usize>()
}

fn duration_from_ms(milliseconds: i32) -> Duration {
    Duration::from_millis(milliseconds.try_into().unwrap_or(0))
}

impl Group {
    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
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

    /// Estimates the memory usage of all members.
    pub(super) fn memory_usage(&self) -> usize {
        self.members
            .iter()
            .map(|state| member_memory_usage(&state.join_request) + state.assignment.len())
            .sum()
    }

    /// Handles `JoinGroup`, and starts a rebalance unless a static member returns with the same subscription. A member
    /// without an id gets `new_id`. The receiver yields the response once all members have joined.
    pub(super) fn join(
        &mut self,
        mut request: JoinGroupRequest,
        new_id: String,
        client: ClientInfo,
        now: Duration,
    ) -> KafkaResult<Receiver<KafkaResult<JoinGroupResponse>>> {
        let is_new = request.member.id.is_empty();
        let index = if is_new {
            self.static_member_index(&request.member)
        } else {
            Some(self.member_index(&request.member)?)
        };
        self.validate_join(&request, index)?;
        if is_new {
            request.member.id = new_id;
        }
        let (sender, receiver) = channel();
        if is_new
            && let Some(index) = index
            && self.can_skip_rebalance(&request, index)
        {
            let _receiver_dropped = sender.send(self.replace_static_member(index, request, client, now));
            return Ok(receiver);
        }
        self.protocol_type.clone_from(&request.protocol_type);
        let state = MemberState {
            join_request: request,
            client,
            last_heartbeat: now,
            assignment: Bytes::new(),
            pending_join: Some(sender),
            pending_sync: None,
        };
        match index.and_then(|index| self.members.get_mut(index)) {
            Some(existing) => *existing = state,
            None => self.members.push(state),
        }
        self.prepare_rebalance(now);
        self.advance(now);
        Ok(receiver)
    }

    /// Returns whether a restarted static member can keep its assignment without a rebalance: the group is stable, and
    /// the member subscribes to the same topics.
    fn can_skip_rebalance(&self, request: &JoinGroupRequest, index: usize) -> bool {
        if self.state != GroupState::Stable || request.protocol_type != self.protocol_type {
            return false;
        }
        let Some(old_metadata) = self.members.get(index).and_then(|state| state.metadata(&self.protocol))
        else {
            return false;
        };
        let Some((_, new_metadata)) = request.protocols.iter().find(|(name, _)| *name == self.protocol)
        else {
            return false;
        };
        self.parse_subscription(&old_metadata) == self.parse_subscription(new_metadata)
    }

    /// Replaces a static member by its new instance, without a rebalance. The response names the leader by its old
    /// member id, so that a returning leader does not compute new assignments.
    fn replace_static_member(
        &mut self,
        index: usize,
        request: JoinGroupRequest,
        client: ClientInfo,
        now: Duration,
    ) -> KafkaResult<JoinGroupResponse> {
        let leader = self.members.first().ok_or_else(unknown_member)?.join_request.member.id.clone();
        let state = self.members.get_mut(index).ok_or_else(unknown_member)?;
        let member = request.member.id.clone();
        state.join_request = request;
        state.client = client;
        state.last_heartbeat = now;
        self.is_dirty = true;
        Ok(JoinGroupResponse {
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader,
            member_id: member,
            members: Vec::new(),
        })
    }

    /// Checks the session timeout, the size limits and protocol compatibility. `index` is set for an existing member.
    fn validate_join(&self, request: &JoinGroupRequest, index: Option<usize>) -> KafkaResult<()> {
        if !SESSION_TIMEOUT_RANGE_MS.contains(&request.session_timeout_ms) {
            return Err(ErrorCode::InvalidSessionTimeout
                .with_message("session.timeout.ms is between a second and 30 minutes"));
        }
        let bytes: usize = request.protocols.iter().map(|(name, metadata)| name.len() + metadata.len()).sum();
        if bytes > MEMBER_BYTES_MAX || (index.is_none() && self.members.len() >= MEMBERS_MAX) {
            let message = format!(
                "a group has at most {MEMBERS_MAX} members, each with {MEMBER_BYTES_MAX} bytes of subscriptions"
            );
            return Err(ErrorCode::GroupMaxSizeReached.with_message(message));
        }
        let others = || {
            self.members.iter().enumerate().filter(|(other, _)| Some(*other) != index).map(|(_, state)| state)
        };
        let is_supported_by_all = |(name, _): &(String, Bytes)| {
            others().all(|state| {
                state.join_request.protocol_type == request.protocol_type && state.metadata(name).is_some()
            })
        };
        if request.protocols.iter().any(is_supported_by_all) {
            return Ok(());
        }
        Err(ErrorCode::InconsistentGroupProtocol
            .with_message("it has no strategy of assigning in common with the other members of its group"))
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
        let (sender, receiver) = channel();
        if matches!(self.state, GroupState::PreparingRebalance(_)) {
            return Err(rebalance_in_progress());
        }
        if matches!(self.state, GroupState::CompletingRebalance(_)) && index == 0 {
            if assignments.iter().any(|(_, assignment)| assignment.len() > MEMBER_BYTES_MAX) {
                return Err(ErrorCode::GroupMaxSizeReached
                    .with_message(format!("an assignment has at most {MEMBER_BYTES_MAX} bytes")));
            }
            for (id, assignment) in assignments {
                for state in &mut self.members {
                    if state.join_request.member.id == id {
                        state.assignment = assignment.clone();
                    }
                }
            }
            self.state = GroupState::Stable;
            self.is_dirty = true;
        }
        self.members.get_mut(index).ok_or_else(unknown_member)?.pending_sync = Some(sender);
        if self.state == GroupState::Stable {
            for state in &mut self.members {
                state.complete_sync(Ok(state.assignment.clone()), now);
            }
        }
        Ok(receiver)
    }

    /// Handles `Heartbeat`. Fails if the member must rejoin.
    pub(super) fn heartbeat(&mut self, member: &MemberIdentity, now: Duration) -> KafkaResult<()> {
        self.renew_session(member, now)?;
        if matches!(self.state, GroupState::PreparingRebalance(_)) {
            Err(rebalance_in_progress())
        } else {
            Ok(())
        }
    }

    /// Fails unless the sender may commit offsets. Members may commit during `PreparingRebalance`, because they do so
    /// before they rejoin. A client outside the group may commit only while the group is empty.
    pub(super) fn validate_commit(&mut self, member: &MemberIdentity, now: Duration) -> KafkaResult<()> {
        if member.generation < 0 && self.is_empty() {
            return Ok(());
        }
        self.renew_session(member, now)?;
        if matches!(self.state, GroupState::CompletingRebalance(_)) {
            Err(rebalance_in_progress())
        } else {
            Ok(())
        }
    }

    /// Handles `LeaveGroup`. An admin client identifies a static member by its `group.instance.id` alone.
    pub(super) fn leave(&mut self, member: &MemberIdentity, now: Duration) -> KafkaResult<()> {
        let index = if member.id.is_empty() {
            self.static_member_index(member).ok_or_else(unknown_member)?
        } else {
            self.member_index(member)?
        };
        self.members.remove(index);
        self.is_dirty = true;
        self.prepare_rebalance(now);
        self.advance(now);
        Ok(())
    }

    /// Removes the members whose session or rebalance timeout has expired, and starts the next generation once all
    /// remaining members have rejoined.
    pub(super) fn advance(&mut self, now: Duration) {
        let previous_len = self.members.len();
        let is_late = matches!(self.state, GroupState::PreparingRebalance(deadline) | GroupState::CompletingRebalance(deadline) if now > deadline);
        self.members.retain(|state| {
            let is_waiting = state.pending_join.is_some() || state.pending_sync.is_some();
            is_waiting
                || (!is_late
                    && now.saturating_sub(state.last_heartbeat)
                        <= duration_from_ms(state.join_request.session_timeout_ms))
        });
        if self.members.len() < previous_len {
            self.is_dirty = true;
            self.prepare_rebalance(now);
        }
        if matches!(self.state, GroupState::PreparingRebalance(_))
            && self.members.iter().all(|state| state.pending_join.is_some())
        {
            self.complete_join(now);
        }
    }

    fn prepare_rebalance(&mut self, now: Duration) {
        if !matches!(self.state, GroupState::PreparingRebalance(_)) {
            self.state = GroupState::PreparingRebalance(now + self.rebalance_timeout());
            for state in &mut self.members {
                state.complete_sync(Err(rebalance_in_progress()), now);
            }
        }
    }

    fn rebalance_timeout(&self) -> Duration {
        duration_from_ms(
            self.members.iter().map(|state| state.join_request.rebalance_timeout_ms).max().unwrap_or(0),
        )
    }

    /// Selects the protocol, increments the generation, and responds to all pending `JoinGroup` requests.
    fn complete_join(&mut self, now: Duration) {
        let Some(leader) = self.members.first() else {
            self.state = GroupState::Stable;
            return;
        };
        let is_supported_by_all =
            |name: &&String| self.members.iter().all(|state| state.metadata(name).is_some());
        let protocol = leader
            .join_request
            .protocols
            .iter()
            .map(|(name, _)| name)
            .find(is_supported_by_all)
            .cloned()
            .unwrap_or_default();
        let describe = |state: &MemberState| JoinGroupMember {
            id: state.join_request.member.id.clone(),
            instance_id: state.join_request.member.instance_id.clone(),
            metadata: state.metadata(&protocol).unwrap_or_default(),
        };
        let leader = leader.join_request.member.id.clone();
        let mut members: Vec<_> = self.members.iter().map(describe).collect();
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.state = GroupState::CompletingRebalance(now + self.rebalance_timeout());
        for state in &mut self.members {
            let response = JoinGroupResponse {
                generation: self.generation,
                protocol: protocol.clone(),
                leader: leader.clone(),
                member_id: state.join_request.member.id.clone(),
                // Only the first member, the leader, gets the member list.
                members: std::mem::take(&mut members),
            };
            state.last_heartbeat = now;
            if let Some(sender) = state.pending_join.take() {
                let _receiver_dropped = sender.send(Ok(response));
            }
        }
        self.protocol = protocol;
    }

    /// Validates a member's id and generation, and renews its session. Returns its index in `members`.
    fn renew_session(&mut self, member: &MemberIdentity, now: Duration) -> KafkaResult<usize> {
        let index = self.member_index(member)?;
        if member.generation != self.generation {
            return Err(ErrorCode::IllegalGeneration.with_message("the group has another generation by now"));
        }
        self.members.get_mut(index).ok_or_else(unknown_member)?.last_heartbeat = now;
        Ok(index)
    }

    fn member_index(&self, member: &MemberIdentity) -> KafkaResult<usize> {
        if let Some(index) = self.members.iter().position(|state| state.join_request.member.id == member.id) {
            return Ok(index);
        }
        if self.static_member_index(member).is_some() {
            return Err(ErrorCode::FencedInstanceId
                .with_message("another consumer has joined with the same group.instance.id"));
        }
        Err(unknown_member())
    }

    fn static_member_index(&self, member: &MemberIdentity) -> Option<usize> {
        self.members.iter().position(|state| {
            member.instance_id.is_some() && state.join_request.member.instance_id == member.instance_id
        })
    }

    pub(super) fn describe(&self) -> DescribedGroup {
        let state = match self.state {
            GroupState::Stable => "Stable",
            GroupState::PreparingRebalance(_) => "PreparingRebalance",
            GroupState::CompletingRebalance(_) => "CompletingRebalance",
        };
        let describe_member = |member: &MemberState| DescribedMember {
            id: member.join_request.member.id.clone(),
            instance_id: member.join_request.member.instance_id.clone(),
            client_id: member.client.id.clone(),
            client_host: member.client.host.clone(),
            metadata: member.metadata(&self.protocol).unwrap_or_default(),
            assignment: member.assignment.clone(),
        };
        DescribedGroup {
            state,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            members: self.members.iter().map(describe_member).collect(),
        }
    }
}

impl MemberState {
    fn metadata(&self, protocol: &str) -> Option<Bytes> {
        self.join_request
            .protocols
            .iter()
            .find(|(name, _)| name == protocol)
            .map(|(_, metadata)| metadata.clone())
    }

    fn complete_sync(&mut self, result: KafkaResult<Bytes>, now: Duration) {
        if let Some(sender) = self.pending_sync.take() {
            self.last_heartbeat = now;
            let _receiver_dropped = sender.send(result);
        }
    }
}

#[cfg(test)]
mod tests;
