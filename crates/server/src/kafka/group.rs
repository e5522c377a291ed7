//! `AnyGroup`: a group whose members use either the classic protocol or the consumer protocol. Does no I/O.
//!
//! Kafka converts a group between the two while it has members. Here it changes its protocol only while it is empty. Its
//! offsets are stored with its topics, so they stay.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_wire::{
    CONSUMER_PROTOCOL_TYPE, DescribedConsumer, DescribedGroup, DescribedMember, ErrorCode, KafkaError,
    KafkaResult, ListedGroup, MemberIdentity, encode_assignment, encode_subscription,
};

use crate::kafka::consumer_group::ConsumerGroup;
use crate::kafka::membership::Group;

/// At most one of the two has members.
#[derive(Debug, Default)]
pub(super) struct AnyGroup {
    pub(super) classic: Group,
    pub(super) consumer: ConsumerGroup,
}

fn mixed_protocols(code: ErrorCode, protocol: &str) -> KafkaError {
    code.with_message(format!(
        "the group has members with group.protocol={protocol}: stop them all before the first one changes its protocol"
    ))
}

impl AnyGroup {
    /// Returns the group for a member that joins by the classic protocol.
    pub(super) fn for_classic_member(&mut self) -> KafkaResult<&mut Group> {
        if !self.consumer.is_empty() {
            return Err(mixed_protocols(ErrorCode::InconsistentGroupProtocol, "consumer"));
        }
        Ok(&mut self.classic)
    }

    /// Returns the group for a member of the consumer protocol. Kafka has the same error code for this.
    pub(super) fn for_consumer_member(&mut self) -> KafkaResult<&mut ConsumerGroup> {
        if !self.classic.is_empty() {
            return Err(mixed_protocols(ErrorCode::GroupIdNotFound, "classic"));
        }
        Ok(&mut self.consumer)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.classic.is_empty() && self.consumer.is_empty()
    }

    /// Returns whether the group has neither members nor pending members, so that the coordinator can drop it.
    pub(super) fn is_unused(&self) -> bool {
        self.classic.is_unused() && self.consumer.is_empty()
    }

    /// Removes timed-out members.
    pub(super) fn advance(&mut self, now: Duration) {
        self.classic.advance(now);
        self.consumer.advance(now);
    }

    /// Returns whether the group has changes that must be persisted, and clears its dirty flag.
    pub(super) fn take_dirty(&mut self) -> bool {
        self.classic.take_dirty() | self.consumer.take_dirty()
    }

    pub(super) fn memory_usage(&self) -> usize {
        self.classic.memory_usage() + self.consumer.memory_usage()
    }

    /// Returns the topics that the members subscribe to, or `None` if that is unknown.
    pub(super) fn subscribed_topics(&self) -> Option<BTreeSet<String>> {
        if self.consumer.is_empty() {
            self.classic.subscribed_topics()
        } else {
            Some(self.consumer.subscribed_topics())
        }
    }

    /// Fails unless the sender may commit offsets for these partitions, which are given by topic name and index.
    pub(super) fn validate_commit(
        &mut self,
        member: &MemberIdentity,
        partitions: &[(&str, i32)],
        now: Duration,
    ) -> KafkaResult<()> {
        if self.consumer.is_empty() {
            return self.classic.validate_commit(member, now);
        }
        self.consumer.validate_commit(member, partitions)
    }

    /// Handles `LeaveGroup`, with which an admin client also removes members of the consumer protocol.
    pub(super) fn leave(&mut self, members: &[MemberIdentity], now: Duration) -> Vec<KafkaResult<()>> {
        if self.consumer.is_empty() {
            return self.classic.leave(members, now);
        }
        members.iter().map(|member| self.consumer.leave(member, now)).collect()
    }

    /// Handles the membership part of `DeleteGroups`. Returns whether the group had pending members.
    pub(super) fn delete(&mut self) -> KafkaResult<bool> {
        if !self.is_empty() {
            return Err(ErrorCode::NonEmptyGroup.with_message("the group has members"));
        }
        self.classic.delete()
    }

    pub(super) fn list(&self, name: &str) -> ListedGroup {
        let (protocol_type, state, kind) = if self.consumer.is_empty() {
            (self.classic.protocol_type(), self.classic.state_name(), "classic")
        } else {
            (CONSUMER_PROTOCOL_TYPE, self.consumer.state(), "consumer")
        };
        ListedGroup { name: name.to_owned(), protocol_type: protocol_type.to_owned(), state, kind }
    }

    /// Handles `DescribeGroups`. Unlike in Kafka, older tools see the members of the consumer protocol too.
    pub(super) fn describe(&self) -> DescribedGroup {
        if self.consumer.is_empty() {
            return self.classic.describe();
        }
        let group = self.consumer.describe();
        let describe_member = |member: DescribedConsumer| DescribedMember {
            metadata: encode_subscription(&member.topics),
            assignment: encode_assignment(&member.assignment),
            id: member.id,
            instance_id: member.instance_id,
            client_id: member.client_id,
            client_host: member.client_host,
        };
        DescribedGroup {
            state: if group.state == "Stable" { group.state } else { "CompletingRebalance" },
            protocol_type: CONSUMER_PROTOCOL_TYPE.to_owned(),
            protocol: group.assignor.to_owned(),
            members: group.members.into_iter().map(describe_member).collect(),
        }
    }
}
