//! Handles `JoinGroup` from a new member, from a current member, and from a restarted static member.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use kafka_wire::{ErrorCode, JoinGroupRequest, JoinGroupResponse, KafkaResult, MemberIdentity};
use tokio::sync::oneshot::{Receiver, Sender, channel};

use crate::kafka::membership::member::{ClientInfo, MemberState, PendingMember, duration_from_ms};
use crate::kafka::membership::{Group, GroupState, MEMBER_BYTES_MAX, fenced_instance, unknown_member};

/// The limit on the members of a group, and also on its pending members.
pub(super) const MEMBERS_MAX: usize = 1000;

/// The allowed range of `session.timeout.ms`.
const SESSION_TIMEOUT_RANGE_MS: RangeInclusive<i32> = 1000..=30 * 60 * 1000;

/// How long a new member may wait for its first generation. Before `JoinGroup` v4, each retry of a client adds a member,
/// and this removes the abandoned ones during a long rebalance.
const FIRST_JOIN_TIMEOUT: Duration = Duration::from_mins(5);

type JoinSender = Sender<KafkaResult<JoinGroupResponse>>;

impl Group {
    /// Handles `JoinGroup`. A client without a member id gets `new_id`, either in the response or with the error
    /// `MemberIdRequired`. The receiver yields the response once the member is part of a generation.
    pub(in crate::kafka) fn join(
        &mut self,
        mut request: JoinGroupRequest,
        new_id: String,
        client: ClientInfo,
        now: Duration,
    ) -> KafkaResult<Receiver<KafkaResult<JoinGroupResponse>>> {
        let existing = self.find_joining_member(&request.member);
        self.validate_join(&request, existing.as_ref().ok().copied().flatten())?;
        let existing = existing?;
        let has_id = !request.member.id.is_empty();
        if !has_id {
            if request.requires_member_id && request.member.instance_id.is_none() {
                self.add_pending_member(new_id, now + duration_from_ms(request.session_timeout_ms));
                return Err(ErrorCode::MemberIdRequired.with_message("join again with this member id"));
            }
            request.member.id = new_id;
        }
        let (sender, receiver) = channel();
        let joining = MemberState::new(request, client, now);
        match existing {
            None => self.add_member(joining, sender, now),
            Some(index) if has_id => self.rejoin(index, joining, sender, now)?,
            Some(index) => self.replace_static_member(index, joining, sender, now)?,
        }
        self.advance(now);
        Ok(receiver)
    }

    /// Returns the index of the member that rejoins or is replaced, or `None` for a new member.
    fn find_joining_member(&self, member: &MemberIdentity) -> KafkaResult<Option<usize>> {
        if member.id.is_empty() {
            return Ok(self.static_member_index(member));
        }
        if member.instance_id.is_none() && self.pending_members.iter().any(|pending| pending.id == member.id)
        {
            return Ok(None);
        }
        self.member_index(member).map(Some)
    }

    /// Checks the session timeout, the size limits and protocol compatibility. `index` is set for an existing member.
    fn validate_join(&self, request: &JoinGroupRequest, index: Option<usize>) -> KafkaResult<()> {
        if !SESSION_TIMEOUT_RANGE_MS.contains(&request.session_timeout_ms) {
            return Err(ErrorCode::InvalidSessionTimeout
                .with_message("session.timeout.ms must be between 1 second and 30 minutes"));
        }
        let bytes: usize = request.protocols.iter().map(|(name, metadata)| name.len() + metadata.len()).sum();
        if bytes > MEMBER_BYTES_MAX || (index.is_none() && self.members.len() >= MEMBERS_MAX) {
            let message = format!(
                "a group can have at most {MEMBERS_MAX} members, each with at most {MEMBER_BYTES_MAX} \
                 bytes of subscriptions"
            );
            return Err(ErrorCode::GroupMaxSizeReached.with_message(message));
        }
        if request.protocol_type.is_empty() {
            return Err(ErrorCode::InconsistentGroupProtocol.with_message("the protocol type is empty"));
        }

        // Unlike in Kafka, a member's own earlier protocols do not count, so a single member can change its assignor.
        let mut common: BTreeSet<_> = request.protocols.iter().map(|(name, _)| name.as_str()).collect();
        let mut is_same_type = true;
        for (other, state) in self.members.iter().enumerate() {
            if Some(other) != index {
                is_same_type &= state.join_request.protocol_type == request.protocol_type;
                common = state.protocols().filter(|name| common.contains(name)).collect();
            }
        }

        if is_same_type && !common.is_empty() {
            return Ok(());
        }
        Err(ErrorCode::InconsistentGroupProtocol
            .with_message("the consumer has no assignment strategy in common with the other group members"))
    }

    /// At the limit, the oldest pending member is dropped. If that client is still alive, it requests a new id.
    fn add_pending_member(&mut self, id: String, deadline: Duration) {
        if self.pending_members.len() >= MEMBERS_MAX {
            self.pending_members.remove(0);
        }
        self.pending_members.push(PendingMember { id, deadline });
    }

    fn add_member(&mut self, mut joining: MemberState, sender: JoinSender, now: Duration) {
        self.remove_pending_member(joining.id());
        self.protocol_type.clone_from(&joining.join_request.protocol_type);
        joining.pending_join = Some(sender);
        joining.first_join_deadline = Some(now + FIRST_JOIN_TIMEOUT);
        self.members.push(joining);
        if self.state == GroupState::Empty {
            // The first generation does not wait for pending members.
            self.start_generation(now);
        } else {
            self.prepare_rebalance(now);
        }
    }

    /// Handles a join from a current member. With unchanged protocols, it has only missed its response, and gets the
    /// current generation. The leader of a stable group always starts a rebalance: that is how it reacts to new
    /// partitions, which change nobody's metadata.
    fn rejoin(
        &mut self,
        index: usize,
        mut joining: MemberState,
        sender: JoinSender,
        now: Duration,
    ) -> KafkaResult<()> {
        let state = self.members.get_mut(index).ok_or_else(unknown_member)?;
        state.last_heartbeat = now;
        let is_unchanged = state.join_request.protocols == joining.join_request.protocols
            && state.join_request.protocol_type == joining.join_request.protocol_type;
        let keeps_generation = match self.state {
            GroupState::CompletingRebalance => is_unchanged,
            GroupState::Stable => is_unchanged && index != 0,
            GroupState::Empty | GroupState::PreparingRebalance { .. } => false,
        };
        if keeps_generation {
            let _receiver_dropped = sender.send(Ok(self.join_response(joining.id())));
            return Ok(());
        }
        // A member stays static even if this request's version has no instance id.
        joining.join_request.member.instance_id = state.join_request.member.instance_id.take();
        self.protocol_type.clone_from(&joining.join_request.protocol_type);
        state.join_request = joining.join_request;
        state.pending_join = Some(sender);
        self.prepare_rebalance(now);
        Ok(())
    }

    /// Replaces a static member by its new instance, and fences the old one. The new instance inherits the assignment
    /// without a rebalance if the group is stable and would still select the same protocol.
    fn replace_static_member(
        &mut self,
        index: usize,
        mut joining: MemberState,
        sender: JoinSender,
        now: Duration,
    ) -> KafkaResult<()> {
        // The response names the leader by its old member id, so that a returning leader computes no new assignments.
        let response = self.join_response(joining.id());
        let old = self.members.get(index).ok_or_else(unknown_member)?;
        // Kafka ignores changed topics here, and leaves the member with its old partitions until the next rebalance.
        let topics = |state: &MemberState| self.parse_subscription(state.metadata(&self.protocol)?);
        let is_unchanged =
            joining.join_request.protocol_type == self.protocol_type && topics(old) == topics(&joining);
        self.protocol_type.clone_from(&joining.join_request.protocol_type);
        let state = self.members.get_mut(index).ok_or_else(unknown_member)?;
        state.fail_requests(&fenced_instance());
        joining.assignment = std::mem::take(&mut state.assignment);
        joining.pending_join = Some(sender);
        *state = joining;
        self.is_dirty = true;
        if self.state == GroupState::Stable && is_unchanged && self.select_protocol() == self.protocol {
            self.members.get_mut(index).ok_or_else(unknown_member)?.complete_join(response);
        } else {
            // In `CompletingRebalance`, the leader may already be assigning partitions to the old member id.
            self.prepare_rebalance(now);
        }
        Ok(())
    }
}
