//! The coordinator's state for one member of a group under the consumer protocol.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_wire::TopicId;
use serde::{Deserialize, Serialize};

use crate::kafka::consumer_group::{JOIN_EPOCH, SESSION_TIMEOUT};
use crate::kafka::membership::{ClientInfo, duration_from_ms};

pub(super) type Partition = (TopicId, i32);
pub(super) type Partitions = BTreeSet<Partition>;

/// The memory of a partition in a set, whose nodes are at least half full.
pub(in crate::kafka) const PARTITION_BYTES: usize = 2 * size_of::<Partition>();

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::kafka) struct Subscription {
    pub(in crate::kafka) topics: BTreeSet<String>,
    pub(in crate::kafka) regex: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Member {
    pub(super) id: String,
    pub(super) instance_id: Option<String>,
    pub(super) client: ClientInfo,
    /// The last group epoch for which it has given up all that it was to lose.
    pub(super) epoch: i32,
    pub(super) rebalance_timeout_ms: i32,
    pub(super) subscription: Subscription,
    /// The further topics that its pattern matched at its last heartbeat.
    pub(super) matched: BTreeSet<String>,
    pub(super) target: Partitions,
    /// It holds these two sets, and has been told to give up the second one.
    pub(super) assigned: Partitions,
    pub(super) revoking: Partitions,
    /// Whether the client has reported `assigned` as its own since that last changed.
    #[serde(skip)]
    pub(super) has_confirmed: bool,
    #[serde(skip)]
    pub(super) last_heartbeat: Duration,
    #[serde(skip)]
    pub(super) revoking_since: Duration,
}

pub(super) fn to_partitions(topics: &[(TopicId, Vec<i32>)]) -> Partitions {
    topics.iter().flat_map(|(id, indexes)| indexes.iter().map(|index| (*id, *index))).collect()
}

pub(super) fn of_topic(partitions: &Partitions, id: TopicId) -> impl DoubleEndedIterator<Item = i32> {
    partitions.range((id, 0)..=(id, i32::MAX)).map(|(_, index)| *index)
}

impl Subscription {
    /// Estimates the memory of a member with this subscription, without its partitions.
    pub(in crate::kafka) fn member_memory_usage(&self) -> usize {
        let texts = self.topics.iter().chain(&self.regex);
        2 * size_of::<Member>() + texts.map(|text| 2 * size_of::<String>() + text.len()).sum::<usize>()
    }
}

impl Member {
    /// Lets a client join that holds no partition. What was assigned to this member stays reserved for it.
    pub(super) fn join(&mut self, id: String, instance_id: Option<String>, client: ClientInfo) {
        self.id = id;
        self.instance_id = instance_id;
        self.client = client;
        self.epoch = JOIN_EPOCH;
        self.revoking.clear();
        self.has_confirmed = false;
    }

    pub(super) fn subscribed_topics(&self) -> impl Iterator<Item = &String> {
        self.subscription.topics.iter().chain(&self.matched)
    }

    pub(super) fn subscribes_to(&self, topic: &str) -> bool {
        self.subscription.topics.contains(topic) || self.matched.contains(topic)
    }

    pub(super) fn holds(&self, partition: &Partition) -> bool {
        self.assigned.contains(partition) || self.revoking.contains(partition)
    }

    pub(super) fn is_expired(&self, now: Duration) -> bool {
        let is_late = now > self.revoking_since + duration_from_ms(self.rebalance_timeout_ms);
        now > self.last_heartbeat + SESSION_TIMEOUT || (is_late && !self.revoking.is_empty())
    }

    pub(super) fn memory_usage(&self) -> usize {
        let texts = [&self.id, &self.client.id, &self.client.host]
            .into_iter()
            .chain(&self.instance_id)
            .chain(&self.matched);
        self.subscription.member_memory_usage()
            + texts.map(|text| size_of::<String>() + text.len()).sum::<usize>()
            + PARTITION_BYTES * (self.target.len() + self.assigned.len() + self.revoking.len())
    }

    /// Notes what the client holds at its `epoch`. Returns whether that releases partitions.
    pub(super) fn report(&mut self, epoch: i32, owned: &Partitions) -> bool {
        self.has_confirmed = epoch == self.epoch && *owned == self.assigned;
        let has_released =
            epoch == self.epoch && !self.revoking.is_empty() && owned.is_disjoint(&self.revoking);
        if has_released {
            self.revoking.clear();
        }
        has_released
    }

    /// Takes the next step towards the target of the group epoch `epoch`. Returns whether anything has changed.
    pub(super) fn reconcile(
        &mut self,
        epoch: i32,
        is_free: impl Fn(&Partition) -> bool,
        now: Duration,
    ) -> bool {
        if !self.revoking.is_empty() {
            return false;
        }
        self.revoking = &self.assigned - &self.target;
        // A client that joins holds nothing, and must get an epoch.
        if self.epoch == JOIN_EPOCH {
            self.assigned = &self.assigned - &std::mem::take(&mut self.revoking);
        }
        if !self.revoking.is_empty() {
            self.assigned = &self.assigned - &self.revoking;
            self.revoking_since = now;
            self.has_confirmed = false;
            return true;
        }

        let granted: Vec<Partition> =
            self.target.difference(&self.assigned).copied().filter(is_free).collect();
        let has_changed = self.epoch != epoch || !granted.is_empty();
        self.has_confirmed &= granted.is_empty();
        self.assigned.extend(granted);
        self.epoch = epoch;
        has_changed
    }
}
