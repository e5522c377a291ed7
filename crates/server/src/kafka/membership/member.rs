//! The coordinator's state for one member of a group.

use std::time::Duration;

use bytes::Bytes;
use kafka_wire::{JoinGroupRequest, JoinGroupResponse, KafkaError, KafkaResult};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot::Sender;

/// The client behind a member, as `DescribeGroups` reports it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::kafka) struct ClientInfo {
    pub(in crate::kafka) id: String,
    pub(in crate::kafka) host: String,
}

#[derive(Debug)]
pub(super) struct MemberState {
    pub(super) join_request: JoinGroupRequest,
    pub(super) client: ClientInfo,
    pub(super) last_heartbeat: Duration,
    pub(super) assignment: Bytes,
    /// Set while the member waits for a `JoinGroup` or `SyncGroup` response. It cannot send heartbeats meanwhile, so
    /// its session does not expire.
    pub(super) pending_join: Option<Sender<KafkaResult<JoinGroupResponse>>>,
    pub(super) pending_sync: Option<Sender<KafkaResult<Bytes>>>,
    /// Set until the member's first generation starts. The member is removed at this time, even while it waits.
    pub(super) first_join_deadline: Option<Duration>,
    /// Set from the start of a generation until the member sends `SyncGroup`. The member is removed at this time, even
    /// if it sends heartbeats.
    pub(super) sync_deadline: Option<Duration>,
}

/// A client that got its member id with `MEMBER_ID_REQUIRED`, and has not joined with it yet.
#[derive(Debug)]
pub(super) struct PendingMember {
    pub(super) id: String,
    pub(super) deadline: Duration,
}

/// Estimates the memory usage of a member, excluding its assignment.
pub(in crate::kafka) fn member_memory_usage(request: &JoinGroupRequest) -> usize {
    let JoinGroupRequest { member, protocol_type, protocols, .. } = request;
    let strings =
        [&member.group_id, &member.id, protocol_type].into_iter().chain(&member.instance_id).map(String::len);
    let metadata =
        protocols.iter().map(|(name, metadata)| size_of::<(String, Bytes)>() + name.len() + metadata.len());
    2 * size_of::<MemberState>() + 2 * strings.sum::<usize>() + metadata.sum::<usize>()
}

pub(in crate::kafka) fn duration_from_ms(milliseconds: i32) -> Duration {
    Duration::from_millis(milliseconds.try_into().unwrap_or(0))
}

impl MemberState {
    pub(super) fn new(join_request: JoinGroupRequest, client: ClientInfo, now: Duration) -> MemberState {
        MemberState {
            join_request,
            client,
            last_heartbeat: now,
            assignment: Bytes::new(),
            pending_join: None,
            pending_sync: None,
            first_join_deadline: None,
            sync_deadline: None,
        }
    }

    pub(super) fn id(&self) -> &str {
        &self.join_request.member.id
    }

    pub(super) fn instance_id(&self) -> Option<&str> {
        self.join_request.member.instance_id.as_deref()
    }

    /// Returns the names of the member's protocols, in order of preference.
    pub(super) fn protocols(&self) -> impl Iterator<Item = &str> {
        self.join_request.protocols.iter().map(|(name, _)| name.as_str())
    }

    pub(super) fn metadata(&self, protocol: &str) -> Option<&Bytes> {
        self.join_request.protocols.iter().find(|(name, _)| name == protocol).map(|(_, metadata)| metadata)
    }

    pub(super) fn memory_usage(&self) -> usize {
        member_memory_usage(&self.join_request) + self.assignment.len()
    }

    /// Returns whether the member has joined the rebalance that is being prepared.
    pub(super) fn has_joined(&self) -> bool {
        self.pending_join.is_some()
    }

    pub(super) fn is_session_expired(&self, now: Duration) -> bool {
        let is_waiting = self.pending_join.is_some() || self.pending_sync.is_some();
        !is_waiting && now > self.last_heartbeat + duration_from_ms(self.join_request.session_timeout_ms)
    }

    pub(super) fn complete_join(&mut self, response: JoinGroupResponse) {
        if let Some(sender) = self.pending_join.take() {
            let _receiver_dropped = sender.send(Ok(response));
        }
    }

    pub(super) fn complete_sync(&mut self, result: KafkaResult<Bytes>, now: Duration) {
        if let Some(sender) = self.pending_sync.take() {
            self.last_heartbeat = now;
            let _receiver_dropped = sender.send(result);
        }
    }

    /// Fails the requests that wait for a response, because the member is removed or replaced.
    pub(super) fn fail_requests(&mut self, error: &KafkaError) {
        if let Some(sender) = self.pending_join.take() {
            let _receiver_dropped = sender.send(Err(error.clone()));
        }
        if let Some(sender) = self.pending_sync.take() {
            let _receiver_dropped = sender.send(Err(error.clone()));
        }
    }
}

impl PendingMember {
    pub(super) fn memory_usage(&self) -> usize {
        2 * (size_of::<PendingMember>() + self.id.len())
    }
}
