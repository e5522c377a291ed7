//! `Stored`: a group as its file has it. Pure.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use kafka_wire::{Joining, Member};
use serde::{Deserialize, Serialize};

use crate::server::kafka::membership::{Group, Phase, Seat};

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::server::kafka) struct Stored {
    generation: i32,
    /// Otherwise all members have to join again.
    is_stable: bool,
    kind: String,
    protocol: String,
    members: Vec<StoredMember>,
}

/// Wishes and assignments are in Base64.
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
    /// Returns `None` if it has no members.
    pub(in crate::server::kafka) fn stored(&self) -> Option<Stored> {
        let member = |Seat { asked, from, assignment, .. }: &Seat| StoredMember {
            id: asked.member.id.clone(),
            instance: asked.member.instance.clone(),
            client: from.0.clone(),
            host: from.1.clone(),
            session_ms: asked.session_ms,
            rebalance_ms: asked.rebalance_ms,
            protocols: asked
                .protocols
                .iter()
                .map(|(name, wishes)| (name.clone(), BASE64.encode(wishes)))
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
        let bytes = |text: String| Bytes::from(BASE64.decode(text).unwrap_or_default());
        let seat = |own: StoredMember| Seat {
            asked: Joining {
                member: Member { group: name.to_owned(), generation, id: own.id, instance: own.instance },
                session_ms: own.session_ms,
                rebalance_ms: own.rebalance_ms,
                kind: kind.clone(),
                protocols: own.protocols.into_iter().map(|(name, wishes)| (name, bytes(wishes))).collect(),
            },
            from: (own.client, own.host),
            heard_at: now,
            assignment: bytes(own.assignment),
            joining: None,
            syncing: None,
        };
        let members = members.into_iter().map(seat).collect();
        let mut group =
            Group { phase: Phase::Stable, generation, kind, protocol, members, has_changed: false };
        if !is_stable {
            group.rebalance(now);
        }
        group
    }
}
