//! The persisted form of a consumer group. Does no I/O.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use kafka_wire::{JoinGroupRequest, MemberIdentity};
use serde::{Deserialize, Serialize};

use crate::kafka::membership::member::{ClientInfo, MemberState};
use crate::kafka::membership::{Group, GroupState};

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::kafka) struct StoredGroup {
    generation: i32,
    /// Whether the group was in Kafka's `Stable` state when it was saved. If not, it starts with a rebalance when it is
    /// restored.
    is_stable: bool,
    kind: String,
    protocol: String,
    members: Vec<StoredMember>,
}

/// A persisted member. Its protocol metadata and its assignment are Base64-encoded.
#[derive(Debug, Serialize, Deserialize)]
struct StoredMember {
    id: String,
    instance: Option<String>,
    client: String,
    host: String,
    session_ms: i32,
    rebalance_ms: i32,
    protocols: Vec<(String, String)>,
    assignment: String,
}

impl Group {
    /// Returns the state to persist, or `None` if the group is empty.
    pub(in crate::kafka) fn to_stored(&self) -> Option<StoredGroup> {
        let member =
            |MemberState { join_request: request, client, assignment, .. }: &MemberState| StoredMember {
                id: request.member.id.clone(),
                instance: request.member.instance_id.clone(),
                client: client.id.clone(),
                host: client.host.clone(),
                session_ms: request.session_timeout_ms,
                rebalance_ms: request.rebalance_timeout_ms,
                protocols: request
                    .protocols
                    .iter()
                    .map(|(name, metadata)| (name.clone(), BASE64.encode(metadata)))
                    .collect(),
                assignment: BASE64.encode(assignment),
            };
        (!self.is_empty()).then(|| StoredGroup {
            generation: self.generation,
            is_stable: self.state == GroupState::Stable,
            kind: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            members: self.members.iter().map(member).collect(),
        })
    }

    pub(in crate::kafka) fn from_stored(name: &str, stored: StoredGroup, now: Duration) -> Group {
        let StoredGroup { generation, is_stable, kind, protocol, members } = stored;
        let decode = |text: String| Bytes::from(BASE64.decode(text).unwrap_or_default());
        let restore_member = |member: StoredMember| {
            let request = JoinGroupRequest {
                member: MemberIdentity {
                    group_id: name.to_owned(),
                    generation,
                    id: member.id,
                    instance_id: member.instance,
                },
                requires_member_id: false,
                session_timeout_ms: member.session_ms,
                rebalance_timeout_ms: member.rebalance_ms,
                protocol_type: kind.clone(),
                protocols: member
                    .protocols
                    .into_iter()
                    .map(|(name, metadata)| (name, decode(metadata)))
                    .collect(),
            };
            let client = ClientInfo { id: member.client, host: member.host };
            MemberState { assignment: decode(member.assignment), ..MemberState::new(request, client, now) }
        };

        let members = members.into_iter().map(restore_member).collect();
        let mut group = Group {
            state: GroupState::Stable,
            generation,
            protocol_type: kind,
            protocol,
            members,
            ..Group::default()
        };

        if !is_stable {
            group.prepare_rebalance(now);
        }
        group
    }
}
