//! The timers of a group, and the steps of a rebalance that they or a request trigger.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kafka_wire::{JoinGroupMember, JoinGroupResponse};

use crate::kafka::membership::member::{MemberState, duration_from_ms};
use crate::kafka::membership::{Group, GroupState, rebalance_in_progress, unknown_member};

impl Group {
    /// Applies all timeouts that have expired, and starts the next generation if it is due.
    pub(in crate::kafka) fn advance(&mut self, now: Duration) {
        let is_past = |deadline: Option<Duration>| deadline.is_some_and(|deadline| now > deadline);
        self.pending_members.retain(|pending| now <= pending.deadline);
        self.remove_members(now, |state| state.is_session_expired(now) || is_past(state.sync_deadline));
        self.try_complete_join(now);
        // This comes last, because the default rebalance timeout expires at the same moment, and admits the new member.
        self.remove_members(now, |state| is_past(state.first_join_deadline));
        self.try_complete_join(now);
    }

    /// Removes the matching members, and starts a rebalance if there were any.
    fn remove_members(&mut self, now: Duration, should_remove: impl Fn(&MemberState) -> bool) {
        let previous_len = self.members.len();
        for mut state in self.members.extract_if(.., |state| should_remove(state)) {
            state.fail_requests(&unknown_member());
        }
        if self.members.len() < previous_len {
            self.is_dirty = true;
            self.prepare_rebalance(now);
        }
    }

    /// Makes all members rejoin. A rebalance that is already being prepared keeps its deadline.
    pub(super) fn prepare_rebalance(&mut self, now: Duration) {
        if self.is_preparing_rebalance() {
            return;
        }
        for state in &mut self.members {
            if self.state == GroupState::CompletingRebalance {
                state.assignment = Bytes::new();
            }
            state.sync_deadline = None;
            state.complete_sync(Err(rebalance_in_progress()), now);
        }
        self.state = GroupState::PreparingRebalance { deadline: now + self.rebalance_timeout() };
    }

    fn rebalance_timeout(&self) -> Duration {
        duration_from_ms(
            self.members.iter().map(|state| state.join_request.rebalance_timeout_ms).max().unwrap_or(0),
        )
    }

    /// Ends `PreparingRebalance` once all members and pending members have joined, or at its deadline.
    fn try_complete_join(&mut self, now: Duration) {
        let GroupState::PreparingRebalance { deadline } = self.state else { return };
        let have_all_joined =
            self.pending_members.is_empty() && self.members.iter().all(MemberState::has_joined);
        if !have_all_joined && !self.is_empty() && now <= deadline {
            return;
        }
        // A static member that has not rejoined stays, and gets partitions in the new generation.
        self.remove_members(now, |state| !state.has_joined() && state.instance_id().is_none());
        if let Some(leader) = self.members.iter().position(MemberState::has_joined) {
            self.members.swap(0, leader);
            self.start_generation(now);
        } else if self.is_empty() {
            self.state = GroupState::Empty;
        } else {
            // Nobody can lead. Wait until a member rejoins, or until each session has expired.
            self.state = GroupState::PreparingRebalance { deadline: now + self.rebalance_timeout() };
        }
    }

    /// Selects the protocol, increments the generation, and responds to all pending `JoinGroup` requests.
    pub(super) fn start_generation(&mut self, now: Duration) {
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.protocol = self.select_protocol();
        self.state = GroupState::CompletingRebalance;
        let sync_deadline = now + self.rebalance_timeout();
        let responses: Vec<_> = self.members.iter().map(|state| self.join_response(state.id())).collect();
        for (state, response) in self.members.iter_mut().zip(responses) {
            state.last_heartbeat = now;
            state.first_join_deadline = None;
            state.sync_deadline = Some(sync_deadline);
            state.complete_join(response);
        }
    }

    /// Selects a protocol by vote: each member votes for its most preferred one among those that all members support.
    /// The leader's preference breaks a tie.
    pub(super) fn select_protocol(&self) -> String {
        let Some(leader) = self.members.first() else { return String::new() };
        let mut votes: BTreeMap<&str, usize> = leader.protocols().map(|name| (name, 0)).collect();
        for state in &self.members {
            votes = state.protocols().filter(|name| votes.contains_key(name)).map(|name| (name, 0)).collect();
        }
        for state in &self.members {
            if let Some(name) = state.protocols().find(|name| votes.contains_key(name)) {
                *votes.entry(name).or_default() += 1;
            }
        }
        leader.protocols().min_by_key(|name| Reverse(votes.get(name))).unwrap_or_default().to_owned()
    }

    /// Builds a member's `JoinGroup` response for the current generation. Only the leader gets the member list.
    pub(super) fn join_response(&self, member_id: &str) -> JoinGroupResponse {
        let leader = self.members.first().map_or_default(MemberState::id);
        let describe = |state: &MemberState| JoinGroupMember {
            id: state.id().to_owned(),
            instance_id: state.instance_id().map(str::to_owned),
            metadata: state.metadata(&self.protocol).cloned().unwrap_or_default(),
        };
        JoinGroupResponse {
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: leader.to_owned(),
            member_id: member_id.to_owned(),
            members: if member_id == leader {
                self.members.iter().map(describe).collect()
            } else {
                Vec::new()
            },
        }
    }
}
