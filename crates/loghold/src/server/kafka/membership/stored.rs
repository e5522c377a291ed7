//! The persisted form of a consumer group. Does no I/O.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use kafka_wire::{Joining, Member};
use serde::{Deserialize, Serialize};

use crate::server::kafka::membership::{ClientInfo, Group, Phase, Seat};

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::server::kafka) struct Stored {
    generation: i32,
    /// If false, the restored group starts with a rebalance.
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
    pub(in crate::server::kafka) fn stored(&self) -> Option<Stored> {
        let member = |Seat { asked: request, from: client, assignment, .. }: &Seat| StoredMember {
            id: request.member.id.clone(),
            instance: request.member.instance.clone(),
            client: client.id.clone(),
            host: client.host.clone(),
            session_ms: request.session_ms,
            rebalance_ms: request.rebalance_ms,
            protocols: request
                .protocols
                .iter()
                .map(|(name, metadata)| (name.clone(), BASE64.encode(metadata)))
                .collect(),
            assignment: BASE64.encode(assignment),
        };
        (!self.is_empty()).then(|| Stored {
            generation: self.generation,
            is_stable: self.phase == Phase::Stable,
            kind: self.kind.clone(),
            protocol: self.protocol.clone(),
            members: self.members.iter().map(member).collect(),
        })
    }

    pub(in crate::server::kafka) fn restored(name: &str, stored: Stored, now: Duration) -> Group {
        let Stored { generation, is_stable, kind, protocol, members } = stored;
        let decode = |text: String| Bytes::from(BASE64.decode(text).unwrap_or_default());
        let restore_member = |member: StoredMember| Seat {
            asked: Joining {
                member: Member {
                    group: name.to_owned(),
                    generation,
                    id: member.id,
                    instance: member.instance,
                },
                session_ms: member.session_ms,
                rebalance_ms: member.rebalance_ms,
                kind: kind.clone(),
                protocols: member
                    .protocols
                    .into_iter()
                    .map(|(name, metadata)| (name, decode(metadata)))
                    .collect(),
            },
            from: ClientInfo { id: member.client, host: member.host },
            heard_at: now,
            assignment: decode(member.assignment),
            joining: None,
            syncing: None,
        };
        let members = members.into_iter().map(restore_member).collect();
        let mut group =
            Group { phase: Phase::Stable, generation, kind, protocol, members, has_changed: false };
        if !is_stable {
            group.rebalance(now);
        }
        group
    }
}
