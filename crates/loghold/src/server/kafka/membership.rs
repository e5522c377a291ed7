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
    CONSUMER, Code, Described, DescribedMember, JoinGroupMember, Joined, Joining, Member, Outcome, Refusal,
    subscribed_topics,
};
use tokio::sync::oneshot::{Receiver, Sender, channel};

pub(super) use stored::Stored;

const MEMBERS_MAX: usize = 1000;

/// The size limit for a member's subscription metadata, and for its assignment. Both stay in memory until the member
/// leaves.
const MEMBER_BYTES_MAX: usize = 256 << 10;

/// The allowed range of `session.timeout.ms`.
const SESSION_MS: std::ops::RangeInclusive<i32> = 1000..=30 * 60 * 1000;

#[derive(Debug, Default)]
pub(super) struct Group {
    phase: Phase,
    generation: i32,
    kind: String,
    protocol: String,
    /// The first member is the group leader.
    members: Vec<Seat>,
    /// Whether the group has changes that must be persisted.
    has_changed: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// Every member has its assignment.
    #[default]
    Stable,
    /// Waiting for all members to rejoin. Members that miss this deadline are removed.
    Joining(Duration),
    /// Waiting for the leader's assignments, until this deadline.
    Syncing(Duration),
}

/// The client behind a member, as `DescribeGroups` reports it.
#[derive(Debug, Default)]
pub(super) struct ClientInfo {
    pub(super) id: String,
    pub(super) host: String,
}

/// The coordinator's state for one group member.
#[derive(Debug)]
struct Seat {
    asked: Joining,
    from: ClientInfo,
    heard_at: Duration,
    assignment: Bytes,
    /// Set while the member waits for a `JoinGroup` or `SyncGroup` response. It cannot send heartbeats meanwhile, so
    /// its session does not expire.
    joining: Option<Sender<Outcome<Joined>>>,
    syncing: Option<Sender<Outcome<Bytes>>>,
}

pub(super) fn unknown_member() -> Refusal {
    Code::UnknownMemberId.because("the group has no such member")
}

pub(super) fn rebalancing() -> Refusal {
    Code::RebalanceInProgress.because("the members of the group are joining again")
}

/// Estimates the memory usage of a member, excluding its assignment.
pub(super) fn bytes_of(Joining { member, kind, protocols, .. }: &Joining) -> usize {
    let strings = [&member.group, &member.id, kind].into_iter().chain(&member.instance).map(String::len);
    let metadata =
        protocols.iter().map(|(name, metadata)| size_of::<(String, Bytes)>() + name.len() + metadata.len());
    2 * size_of::<Seat>() + 2 * strings.sum::<usize>() + metadata.sum::<usize>()
}

fn time(milliseconds: i32) -> Duration {
    Duration::from_millis(milliseconds.try_into().unwrap_or(0))
}

impl Group {
    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns whether the group must be persisted, and clears that flag.
    pub(super) fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    /// Returns the topics that the members subscribe to, or `None` if a member is not a consumer or has a malformed
    /// subscription.
    pub(super) fn topics(&self) -> Option<BTreeSet<String>> {
        let mut topics = BTreeSet::new();
        for (_, metadata) in self.members.iter().flat_map(|state| &state.asked.protocols) {
            topics.extend(self.parse_subscription(metadata)?);
        }
        Some(topics)
    }

    /// Returns the topics in a member's metadata, or `None` if it is malformed or this is not a consumer group.
    fn parse_subscription(&self, metadata: &Bytes) -> Option<BTreeSet<String>> {
        if self.kind == CONSUMER { subscribed_topics(metadata) } else { None }
    }

    /// Estimates the memory usage of all members.
    pub(super) fn bytes(&self) -> usize {
        self.members.iter().map(|state| bytes_of(&state.asked) + state.assignment.len()).sum()
    }

    /// Handles `JoinGroup`, and starts a rebalance unless a static member returns with the same subscription. A member
    /// without an id gets `new_id`. The receiver yields the response once all members have joined.
    pub(super) fn join(
        &mut self,
        mut request: Joining,
        new_id: String,
        client: ClientInfo,
        now: Duration,
    ) -> Outcome<Receiver<Outcome<Joined>>> {
        let is_new = request.member.id.is_empty();
        let index = if is_new {
            self.place_of_instance(&request.member)
        } else {
            Some(self.place_of(&request.member)?)
        };
        self.expect_fit(&request, index)?;
        if is_new {
            request.member.id = new_id;
        }
        let (sender, receiver) = channel();
        if is_new
            && let Some(index) = index
            && self.may_return(&request, index)
        {
            let _receiver_dropped = sender.send(self.take_back(index, request, client, now));
            return Ok(receiver);
        }
        self.kind.clone_from(&request.kind);
        let state = Seat {
            asked: request,
            from: client,
            heard_at: now,
            assignment: Bytes::new(),
            joining: Some(sender),
            syncing: None,
        };
        match index.and_then(|index| self.members.get_mut(index)) {
            Some(existing) => *existing = state,
            None => self.members.push(state),
        }
        self.rebalance(now);
        self.advance(now);
        Ok(receiver)
    }

    /// Returns whether a restarted static member can keep its assignment without a rebalance: the group is stable, and
    /// the member subscribes to the same topics.
    fn may_return(&self, request: &Joining, index: usize) -> bool {
        if self.phase != Phase::Stable || request.kind != self.kind {
            return false;
        }
        let Some(old_metadata) = self.members.get(index).and_then(|state| state.wishes(&self.protocol))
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
    fn take_back(
        &mut self,
        index: usize,
        request: Joining,
        client: ClientInfo,
        now: Duration,
    ) -> Outcome<Joined> {
        let leader = self.members.first().ok_or_else(unknown_member)?.asked.member.id.clone();
        let state = self.members.get_mut(index).ok_or_else(unknown_member)?;
        let member = request.member.id.clone();
        state.asked = request;
        state.from = client;
        state.heard_at = now;
        self.has_changed = true;
        Ok(Joined {
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader,
            member,
            members: Vec::new(),
        })
    }

    /// Checks the session timeout, the size limits and protocol compatibility. `index` is set for an existing member.
    fn expect_fit(&self, request: &Joining, index: Option<usize>) -> Outcome<()> {
        if !SESSION_MS.contains(&request.session_ms) {
            return Err(
                Code::InvalidSessionTimeout.because("session.timeout.ms is between a second and 30 minutes")
            );
        }
        let bytes: usize = request.protocols.iter().map(|(name, metadata)| name.len() + metadata.len()).sum();
        if bytes > MEMBER_BYTES_MAX || (index.is_none() && self.members.len() >= MEMBERS_MAX) {
            let message = format!(
                "a group has at most {MEMBERS_MAX} members, each with {MEMBER_BYTES_MAX} bytes of subscriptions"
            );
            return Err(Code::GroupMaxSizeReached.because(message));
        }
        let others = || {
            self.members.iter().enumerate().filter(|(other, _)| Some(*other) != index).map(|(_, state)| state)
        };
        let is_supported_by_all = |(name, _): &(String, Bytes)| {
            others().all(|state| state.asked.kind == request.kind && state.wishes(name).is_some())
        };
        if request.protocols.iter().any(is_supported_by_all) {
            return Ok(());
        }
        Err(Code::InconsistentGroupProtocol
            .because("it has no strategy of assigning in common with the other members of its group"))
    }

    /// Handles `SyncGroup`. Stores the assignments if the sender is the leader. The receiver yields the sender's
    /// assignment once the group is stable.
    pub(super) fn sync(
        &mut self,
        member: &Member,
        assignments: Vec<(String, Bytes)>,
        now: Duration,
    ) -> Outcome<Receiver<Outcome<Bytes>>> {
        let index = self.hear(member, now)?;
        let (sender, receiver) = channel();
        if matches!(self.phase, Phase::Joining(_)) {
            return Err(rebalancing());
        }
        if matches!(self.phase, Phase::Syncing(_)) && index == 0 {
            if assignments.iter().any(|(_, assignment)| assignment.len() > MEMBER_BYTES_MAX) {
                return Err(Code::GroupMaxSizeReached
                    .because(format!("an assignment has at most {MEMBER_BYTES_MAX} bytes")));
            }
            for (id, assignment) in assignments {
                for state in &mut self.members {
                    if state.asked.member.id == id {
                        state.assignment = assignment.clone();
                    }
                }
            }
            self.phase = Phase::Stable;
            self.has_changed = true;
        }
        self.members.get_mut(index).ok_or_else(unknown_member)?.syncing = Some(sender);
        if self.phase == Phase::Stable {
            for state in &mut self.members {
                state.end_sync(Ok(state.assignment.clone()), now);
            }
        }
        Ok(receiver)
    }

    /// Handles `Heartbeat`. Fails if the member must rejoin.
    pub(super) fn heartbeat(&mut self, member: &Member, now: Duration) -> Outcome<()> {
        self.hear(member, now)?;
        if matches!(self.phase, Phase::Joining(_)) { Err(rebalancing()) } else { Ok(()) }
    }

    /// Fails unless the sender may commit offsets. Members may commit during `PreparingRebalance`, because they do so
    /// before they rejoin. A client outside the group may commit only while the group is empty.
    pub(super) fn expect_may_commit(&mut self, member: &Member, now: Duration) -> Outcome<()> {
        if member.generation < 0 && self.is_empty() {
            return Ok(());
        }
        self.hear(member, now)?;
        if matches!(self.phase, Phase::Syncing(_)) { Err(rebalancing()) } else { Ok(()) }
    }

    /// Handles `LeaveGroup`. An admin client identifies a static member by its `group.instance.id` alone.
    pub(super) fn leave(&mut self, member: &Member, now: Duration) -> Outcome<()> {
        let index = if member.id.is_empty() {
            self.place_of_instance(member).ok_or_else(unknown_member)?
        } else {
            self.place_of(member)?
        };
        self.members.remove(index);
        self.has_changed = true;
        self.rebalance(now);
        self.advance(now);
        Ok(())
    }

    /// Removes the members whose session or rebalance timeout has expired, and starts the next generation once all
    /// remaining members have rejoined.
    pub(super) fn advance(&mut self, now: Duration) {
        let previous_len = self.members.len();
        let is_late =
            matches!(self.phase, Phase::Joining(deadline) | Phase::Syncing(deadline) if now > deadline);
        self.members.retain(|state| {
            let is_waiting = state.joining.is_some() || state.syncing.is_some();
            is_waiting || (!is_late && now.saturating_sub(state.heard_at) <= time(state.asked.session_ms))
        });
        if self.members.len() < previous_len {
            self.has_changed = true;
            self.rebalance(now);
        }
        if matches!(self.phase, Phase::Joining(_)) && self.members.iter().all(|state| state.joining.is_some())
        {
            self.begin_generation(now);
        }
    }

    fn rebalance(&mut self, now: Duration) {
        if !matches!(self.phase, Phase::Joining(_)) {
            self.phase = Phase::Joining(now + self.patience());
            for state in &mut self.members {
                state.end_sync(Err(rebalancing()), now);
            }
        }
    }

    fn patience(&self) -> Duration {
        time(self.members.iter().map(|state| state.asked.rebalance_ms).max().unwrap_or(0))
    }

    /// Selects the protocol, increments the generation, and responds to all pending `JoinGroup` requests.
    fn begin_generation(&mut self, now: Duration) {
        let Some(leader) = self.members.first() else {
            self.phase = Phase::Stable;
            return;
        };
        let is_supported_by_all =
            |name: &&String| self.members.iter().all(|state| state.wishes(name).is_some());
        let protocol = leader
            .asked
            .protocols
            .iter()
            .map(|(name, _)| name)
            .find(is_supported_by_all)
            .cloned()
            .unwrap_or_default();
        let describe = |state: &Seat| JoinGroupMember {
            id: state.asked.member.id.clone(),
            instance_id: state.asked.member.instance.clone(),
            metadata: state.wishes(&protocol).unwrap_or_default(),
        };
        let leader = leader.asked.member.id.clone();
        let mut members: Vec<_> = self.members.iter().map(describe).collect();
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.phase = Phase::Syncing(now + self.patience());
        for state in &mut self.members {
            let response = Joined {
                generation: self.generation,
                protocol: protocol.clone(),
                leader: leader.clone(),
                member: state.asked.member.id.clone(),
                // Only the first member, the leader, gets the member list.
                members: std::mem::take(&mut members),
            };
            state.heard_at = now;
            if let Some(sender) = state.joining.take() {
                let _receiver_dropped = sender.send(Ok(response));
            }
        }
        self.protocol = protocol;
    }

    /// Validates a member's id and generation, and renews its session. Returns its index in `members`.
    fn hear(&mut self, member: &Member, now: Duration) -> Outcome<usize> {
        let index = self.place_of(member)?;
        if member.generation != self.generation {
            return Err(Code::IllegalGeneration.because("the group has another generation by now"));
        }
        self.members.get_mut(index).ok_or_else(unknown_member)?.heard_at = now;
        Ok(index)
    }

    fn place_of(&self, member: &Member) -> Outcome<usize> {
        if let Some(index) = self.members.iter().position(|state| state.asked.member.id == member.id) {
            return Ok(index);
        }
        if self.place_of_instance(member).is_some() {
            return Err(
                Code::FencedInstanceId.because("another consumer has joined with the same group.instance.id")
            );
        }
        Err(unknown_member())
    }

    fn place_of_instance(&self, member: &Member) -> Option<usize> {
        self.members
            .iter()
            .position(|state| member.instance.is_some() && state.asked.member.instance == member.instance)
    }

    pub(super) fn describe(&self) -> Described {
        let state = match self.phase {
            Phase::Stable => "Stable",
            Phase::Joining(_) => "PreparingRebalance",
            Phase::Syncing(_) => "CompletingRebalance",
        };
        let describe_member = |member: &Seat| DescribedMember {
            id: member.asked.member.id.clone(),
            instance: member.asked.member.instance.clone(),
            client: member.from.id.clone(),
            host: member.from.host.clone(),
            metadata: member.wishes(&self.protocol).unwrap_or_default(),
            assignment: member.assignment.clone(),
        };
        Described {
            state,
            kind: self.kind.clone(),
            protocol: self.protocol.clone(),
            members: self.members.iter().map(describe_member).collect(),
        }
    }
}

impl Seat {
    fn wishes(&self, protocol: &str) -> Option<Bytes> {
        self.asked.protocols.iter().find(|(name, _)| name == protocol).map(|(_, metadata)| metadata.clone())
    }

    fn end_sync(&mut self, result: Outcome<Bytes>, now: Duration) {
        if let Some(sender) = self.syncing.take() {
            self.heard_at = now;
            let _receiver_dropped = sender.send(result);
        }
    }
}

#[cfg(test)]
mod tests;
