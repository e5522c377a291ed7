//! `ConsumerGroup`: the state machine of one group under Kafka's consumer protocol (KIP-848). Does no I/O, and the caller
//! supplies the time.
//!
//! Each change of members or topics starts a group epoch with a new target assignment. Members move towards it one by one,
//! in their heartbeats. A member first gives up what it is to lose, and gets a partition only once no other member holds
//! it. So a partition never has two holders.
//!
//! The rules are those of Kafka's coordinator. A comment marks each deliberate difference.

mod assignor;
mod member;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_wire::{
    AssignedTopic, ConsumerHeartbeat, ConsumerHeartbeatResponse, DescribedConsumer, DescribedConsumerGroup,
    ErrorCode, KafkaError, KafkaResult, MemberIdentity, TopicId,
};
use serde::{Deserialize, Serialize};

use crate::kafka::membership::{ClientInfo, fenced_instance, unknown_member};
use member::{Member, Partitions};
pub(super) use member::{PARTITION_BYTES, Subscription};

/// The default of Kafka's `group.consumer.session.timeout.ms`.
pub(super) const SESSION_TIMEOUT: Duration = Duration::from_secs(45);

/// Kafka's default is five seconds. A partition needs two heartbeats to move.
const HEARTBEAT_INTERVAL_MS: i32 = 1000;

/// Kafka's name for its sticky assignor.
const ASSIGNOR: &str = "uniform";

/// The member epochs with which a client joins, leaves, and leaves for a while as a static member.
pub(super) const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
const AWAY_EPOCH: i32 = -2;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct ConsumerGroup {
    epoch: i32,
    members: Vec<Member>,
    /// The existing topics that a member subscribes to, by name.
    topics: BTreeMap<String, TopicInfo>,
    /// Whether the group has changes that must be persisted.
    #[serde(skip)]
    is_dirty: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TopicInfo {
    pub(super) id: TopicId,
    pub(super) partitions: i32,
}

/// What the server knows at a heartbeat, besides the request.
#[derive(Debug, Default)]
pub(super) struct HeartbeatContext {
    pub(super) client: ClientInfo,
    pub(super) subscription: Subscription,
    /// The existing topics of that subscription.
    pub(super) topics: BTreeMap<String, TopicInfo>,
    /// Whether members that the server has forgotten may still hold partitions. No partition is handed out then.
    pub(super) is_on_hold: bool,
    pub(super) now: Duration,
}

fn fenced_member() -> KafkaError {
    ErrorCode::FencedMemberEpoch.with_message("the member must give up its partitions, and join again")
}

impl ConsumerGroup {
    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns whether the group has changes that must be persisted, and clears its dirty flag.
    pub(super) fn take_dirty(&mut self) -> bool {
        std::mem::take(&mut self.is_dirty)
    }

    pub(super) fn memory_usage(&self) -> usize {
        let topics = self.topics.keys().map(|name| 2 * size_of::<(String, TopicInfo)>() + name.len());
        self.members.iter().map(Member::memory_usage).chain(topics).sum()
    }

    pub(super) fn subscribed_topics(&self) -> BTreeSet<String> {
        self.members.iter().flat_map(Member::subscribed_topics).cloned().collect()
    }

    pub(super) fn subscription_of(&self, id: &str) -> Option<Subscription> {
        self.members.iter().find(|member| member.id == id).map(|member| member.subscription.clone())
    }

    /// Starts the timeouts of a group that was loaded from the disk.
    pub(super) fn resume(&mut self, now: Duration) {
        for member in &mut self.members {
            member.last_heartbeat = now;
            member.revoking_since = now;
        }
    }

    /// Removes the members that have sent no heartbeat, or have not given up partitions in time.
    pub(super) fn advance(&mut self, now: Duration) {
        let count = self.members.len();
        self.members.retain(|member| !member.is_expired(now));
        if self.members.len() < count {
            self.begin_epoch();
        }
    }

    /// Handles `ConsumerGroupHeartbeat`. The request must have a member id.
    pub(super) fn heartbeat(
        &mut self,
        request: &ConsumerHeartbeat,
        context: HeartbeatContext,
    ) -> KafkaResult<ConsumerHeartbeatResponse> {
        let identity = &request.member;
        if let Some(assignor) = request.assignor.as_ref().filter(|assignor| *assignor != ASSIGNOR) {
            let message = format!("the assignor {assignor:?} is not supported: use {ASSIGNOR}");
            return Err(ErrorCode::UnsupportedAssignor.with_message(message));
        }
        let mut response = ConsumerHeartbeatResponse {
            member_id: identity.id.clone(),
            epoch: identity.generation,
            interval_ms: HEARTBEAT_INTERVAL_MS,
            assignment: None,
        };
        let owned = request.owned.as_deref().map(member::to_partitions);
        let HeartbeatContext { client, subscription, topics, is_on_hold, now } = context;

        let index = match identity.generation {
            JOIN_EPOCH => self.join(request, client)?,
            LEAVE_EPOCH | AWAY_EPOCH => return self.leave(identity, now).map(|()| response),
            _ => self.validate_heartbeat(identity, owned.as_ref())?,
        };
        self.subscribe(index, subscription, &topics);

        let mut member = self.members.remove(index);
        member.last_heartbeat = now;
        member.rebalance_timeout_ms = request.rebalance_timeout_ms.unwrap_or(member.rebalance_timeout_ms);
        if let Some(owned) = &owned {
            self.is_dirty |= member.report(identity.generation, owned);
        }
        let is_free = |partition: &_| !is_on_hold && !self.members.iter().any(|other| other.holds(partition));
        self.is_dirty |= member.reconcile(self.epoch, is_free, now);

        // Unlike in Kafka, the assignment is repeated until the member confirms it, so no lost response matters.
        response.epoch = member.epoch;
        if !member.has_confirmed || request.topics.is_some() {
            response.assignment = Some(self.by_topic(&member.assigned));
        }
        self.members.insert(index, member);
        Ok(response)
    }

    /// Returns the index of the member, which holds no partition now.
    fn join(&mut self, request: &ConsumerHeartbeat, client: ClientInfo) -> KafkaResult<usize> {
        let MemberIdentity { id, instance_id, .. } = &request.member;
        if request.rebalance_timeout_ms.is_none() || (request.topics.is_none() && request.regex.is_none()) {
            let message = "a member must join with a rebalance timeout and a subscription";
            return Err(ErrorCode::InvalidRequest.with_message(message));
        }
        let by_id = self.members.iter().position(|member| member.id == *id);
        let by_instance = self.static_member_index(&request.member);
        let is_taken =
            |index: usize| self.members.get(index).is_some_and(|member| member.epoch != AWAY_EPOCH);
        if by_instance.is_some_and(|index| by_id != Some(index) && (by_id.is_some() || is_taken(index))) {
            let message = "another consumer with the same group.instance.id has not left the group";
            return Err(ErrorCode::UnreleasedInstanceId.with_message(message));
        }

        let index = by_id.or(by_instance).unwrap_or(self.members.len());
        if index == self.members.len() {
            self.members.push(Member::default());
        }
        let member = self.members.get_mut(index).ok_or_else(unknown_member)?;
        member.join(id.clone(), instance_id.clone(), client);
        if by_id.or(by_instance).is_none() {
            self.begin_epoch();
        }
        self.is_dirty = true;
        Ok(index)
    }

    /// Removes a member. A static one that will return keeps its partitions for the rest of its session.
    pub(super) fn leave(&mut self, identity: &MemberIdentity, now: Duration) -> KafkaResult<()> {
        // An admin client identifies a static member by its `group.instance.id` alone.
        let index = if identity.id.is_empty() {
            self.static_member_index(identity).ok_or_else(unknown_member)?
        } else {
            self.member_index(identity)?
        };
        match self.members.get_mut(index) {
            Some(member) if identity.generation == AWAY_EPOCH && member.instance_id.is_some() => {
                member.epoch = AWAY_EPOCH;
                member.revoking.clear();
                member.last_heartbeat = now;
                self.is_dirty = true;
            }
            _ => {
                self.members.remove(index);
                self.begin_epoch();
            }
        }
        Ok(())
    }

    /// An earlier epoch is that of a member whose response was lost. Kafka accepts only the previous one.
    fn validate_heartbeat(
        &self,
        identity: &MemberIdentity,
        owned: Option<&Partitions>,
    ) -> KafkaResult<usize> {
        let index = self.member_index(identity)?;
        let member = self.members.get(index).ok_or_else(unknown_member)?;
        let holds_all = owned.into_iter().flatten().all(|partition| member.holds(partition));
        let is_valid = identity.generation == member.epoch
            || ((1..member.epoch).contains(&identity.generation) && holds_all);
        if is_valid { Ok(index) } else { Err(fenced_member()) }
    }

    /// Notes what a member subscribes to, and which of those topics exist. Starts an epoch if either has changed.
    fn subscribe(&mut self, index: usize, subscription: Subscription, topics: &BTreeMap<String, TopicInfo>) {
        let Some(member) = self.members.get_mut(index) else { return };
        let matched = topics.keys().filter(|name| !subscription.topics.contains(*name)).cloned().collect();
        let mut has_changed = member.subscription != subscription || member.matched != matched;
        member.subscription = subscription;
        member.matched = matched;

        for name in member
            .subscribed_topics()
            .filter(|name| self.topics.get(*name) != topics.get(*name))
            .cloned()
            .collect::<Vec<_>>()
        {
            match topics.get(&name) {
                Some(topic) => self.topics.insert(name, *topic),
                None => self.topics.remove(&name),
            };
            has_changed = true;
        }
        if has_changed {
            self.begin_epoch();
        }
    }

    fn begin_epoch(&mut self) {
        self.epoch = self.epoch.saturating_add(1);
        self.topics.retain(|name, _| self.members.iter().any(|member| member.subscribes_to(name)));
        assignor::assign(&mut self.members, &self.topics);
        self.is_dirty = true;
    }

    /// Fails unless the sender may commit offsets for these partitions, which are given by topic name and index.
    ///
    /// A member's epoch can change while its commit is under way. That matters only for partitions that it has lost.
    pub(super) fn validate_commit(
        &self,
        identity: &MemberIdentity,
        partitions: &[(&str, i32)],
    ) -> KafkaResult<()> {
        let member = self.members.get(self.member_index(identity)?).ok_or_else(unknown_member)?;
        let holds = |(name, index): &(&str, i32)| {
            self.topics.get(*name).is_some_and(|topic| member.holds(&(topic.id, *index)))
        };
        let is_earlier = (1..member.epoch).contains(&identity.generation);
        if (identity.generation == member.epoch && member.epoch != AWAY_EPOCH)
            || (is_earlier && partitions.iter().all(holds))
        {
            return Ok(());
        }
        Err(ErrorCode::StaleMemberEpoch.with_message("the member epoch is not the member's current one"))
    }

    /// Looks a member up. If the request has an instance id, the member id must be that instance's current one.
    fn member_index(&self, identity: &MemberIdentity) -> KafkaResult<usize> {
        let by_id = self.members.iter().position(|member| member.id == identity.id);
        match self.static_member_index(identity) {
            Some(index) if by_id != Some(index) => Err(fenced_instance()),
            _ => by_id.ok_or_else(unknown_member),
        }
    }

    fn static_member_index(&self, identity: &MemberIdentity) -> Option<usize> {
        let instance_id = identity.instance_id.as_ref()?;
        self.members.iter().position(|member| member.instance_id.as_ref() == Some(instance_id))
    }

    pub(super) fn state(&self) -> &'static str {
        let is_stable = |member: &Member| member.epoch == self.epoch && member.assigned == member.target;
        if self.members.iter().all(is_stable) { "Stable" } else { "Reconciling" }
    }

    pub(super) fn describe(&self) -> DescribedConsumerGroup {
        let describe_member = |member: &Member| DescribedConsumer {
            id: member.id.clone(),
            instance_id: member.instance_id.clone(),
            epoch: member.epoch,
            client_id: member.client.id.clone(),
            client_host: member.client.host.clone(),
            topics: member.subscription.topics.iter().cloned().collect(),
            regex: member.subscription.regex.clone(),
            assignment: self.by_topic(&member.assigned),
            target: self.by_topic(&member.target),
        };
        let members = self.members.iter().map(describe_member).collect();
        DescribedConsumerGroup { state: self.state(), epoch: self.epoch, assignor: ASSIGNOR, members }
    }

    /// Leaves out the partitions of deleted topics.
    fn by_topic(&self, partitions: &Partitions) -> Vec<AssignedTopic> {
        let of_topic = |(name, topic): (&String, &TopicInfo)| AssignedTopic {
            id: topic.id,
            name: name.clone(),
            partitions: member::of_topic(partitions, topic.id).collect(),
        };
        self.topics.iter().map(of_topic).filter(|topic| !topic.partitions.is_empty()).collect()
    }
}

#[cfg(test)]
mod tests;
