//! `Group`: the members of one group of consumers, and how they come to agree. Pure: the caller brings the time.
//!
//! Whenever a member comes or goes, all join again. That makes a new generation. Its leader, which is one of the clients, then
//! says who reads what, and the broker only passes that on.

mod stored;

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use kafka_wire::{
    CONSUMER, Code, Described, DescribedMember, Joined, Joining, Member, Outcome, Refusal, subscribed_topics,
};
use tokio::sync::oneshot::{Receiver, Sender, channel};

pub(super) use stored::Stored;

const MEMBERS_MAX: usize = 1000;

/// The wishes of a member, and its assignment, have at most so many bytes. They stay in memory for as long as it does.
const MEMBER_BYTES_MAX: usize = 256 << 10;

/// A member may ask to be waited for this long.
const SESSION_MS: std::ops::RangeInclusive<i32> = 1000..=30 * 60 * 1000;

#[derive(Debug, Default)]
pub(super) struct Group {
    phase: Phase,
    generation: i32,
    kind: String,
    protocol: String,
    /// The first one leads.
    members: Vec<Seat>,
    /// Whether something has changed that a restart must not undo.
    has_changed: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// Every member has its assignment.
    #[default]
    Stable,
    /// The members join again. Those that have not done so by this time are left out.
    Joining(Duration),
    /// The members wait for the assignments of their leader, until this time at most.
    Syncing(Duration),
}

#[derive(Debug)]
struct Seat {
    asked: Joining,
    /// The name of its client, and the address that it connects from.
    from: (String, String),
    heard_at: Duration,
    assignment: Bytes,
    /// Set while it waits for a response. It cannot send heartbeats meanwhile.
    joining: Option<Sender<Outcome<Joined>>>,
    syncing: Option<Sender<Outcome<Bytes>>>,
}

pub(super) fn unknown_member() -> Refusal {
    Code::UnknownMemberId.because("the group has no such member")
}

pub(super) fn rebalancing() -> Refusal {
    Code::RebalanceInProgress.because("the members of the group are joining again")
}

/// Estimates the memory of a member without its assignment.
pub(super) fn bytes_of(Joining { member, kind, protocols, .. }: &Joining) -> usize {
    let texts = [&member.group, &member.id, kind].into_iter().chain(&member.instance).map(String::len);
    let wishes =
        protocols.iter().map(|(name, wishes)| size_of::<(String, Bytes)>() + name.len() + wishes.len());
    2 * size_of::<Seat>() + 2 * texts.sum::<usize>() + wishes.sum::<usize>()
}

fn time(milliseconds: i32) -> Duration {
    Duration::from_millis(milliseconds.try_into().unwrap_or(0))
}

impl Group {
    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns whether it has to be stored again since the last call.
    pub(super) fn take_change(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    /// Returns the topics that its members read, unless they are no consumers.
    pub(super) fn topics(&self) -> Option<BTreeSet<String>> {
        let wishes = self.members.iter().flat_map(|seat| &seat.asked.protocols);
        let topics = wishes.map(|(_, wishes)| subscribed_topics(wishes).filter(|_| self.kind == CONSUMER));
        Some(topics.collect::<Option<Vec<_>>>()?.into_iter().flatten().collect())
    }

    /// Estimates the memory of its members.
    pub(super) fn bytes(&self) -> usize {
        self.members.iter().map(|seat| bytes_of(&seat.asked) + seat.assignment.len()).sum()
    }

    /// Lets a member join, and begins a new generation. A member without an id gets `new_id`.
    pub(super) fn join(
        &mut self,
        mut asked: Joining,
        new_id: String,
        from: (String, String),
        now: Duration,
    ) -> Outcome<Receiver<Outcome<Joined>>> {
        let is_new = asked.member.id.is_empty();
        let place =
            if is_new { self.place_of_instance(&asked.member) } else { Some(self.place_of(&asked.member)?) };
        self.expect_fit(&asked, place)?;
        if is_new {
            asked.member.id = new_id;
        }
        let (sender, receiver) = channel();
        if let Some(place) = place.filter(|place| is_new && self.may_return(&asked, *place)) {
            let _is_received = sender.send(self.take_back(place, (asked, from), now));
            return Ok(receiver);
        }
        self.kind.clone_from(&asked.kind);
        let seat = Seat {
            asked,
            from,
            heard_at: now,
            assignment: Bytes::new(),
            joining: Some(sender),
            syncing: None,
        };
        match place.and_then(|place| self.members.get_mut(place)) {
            Some(known) => *known = seat,
            None => self.members.push(seat),
        }
        self.rebalance(now);
        self.advance(now);
        Ok(receiver)
    }

    /// Returns whether a static member that has started anew wants what its earlier self has got.
    fn may_return(&self, asked: &Joining, place: usize) -> bool {
        let topics = |wishes: &Bytes| subscribed_topics(wishes).filter(|_| self.kind == CONSUMER);
        let before = self.members.get(place).and_then(|seat| seat.wishes(&self.protocol));
        let now = asked.protocols.iter().find(|(name, _)| *name == self.protocol);
        self.phase == Phase::Stable
            && asked.kind == self.kind
            && before.zip(now).is_some_and(|(before, (_, now))| topics(&before) == topics(now))
    }

    /// The member hears of the leader under its earlier id, so it does not assign anew even if it leads.
    fn take_back(
        &mut self,
        place: usize,
        (asked, from): (Joining, (String, String)),
        now: Duration,
    ) -> Outcome<Joined> {
        let leader = self.members.first().ok_or_else(unknown_member)?.asked.member.id.clone();
        let (seat, member) =
            (self.members.get_mut(place).ok_or_else(unknown_member)?, asked.member.id.clone());
        (seat.asked, seat.from, seat.heard_at, self.has_changed) = (asked, from, now, true);
        Ok(Joined {
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader,
            member,
            members: Vec::new(),
        })
    }

    fn expect_fit(&self, asked: &Joining, place: Option<usize>) -> Outcome<()> {
        if !SESSION_MS.contains(&asked.session_ms) {
            return Err(
                Code::InvalidSessionTimeout.because("session.timeout.ms is between a second and 30 minutes")
            );
        }
        let bytes: usize = asked.protocols.iter().map(|(name, wishes)| name.len() + wishes.len()).sum();
        if bytes > MEMBER_BYTES_MAX || (place.is_none() && self.members.len() >= MEMBERS_MAX) {
            let why = format!(
                "a group has at most {MEMBERS_MAX} members, each with {MEMBER_BYTES_MAX} bytes of subscriptions"
            );
            return Err(Code::GroupMaxSizeReached.because(why));
        }
        let others =
            || self.members.iter().enumerate().filter(|(own, _)| Some(*own) != place).map(|(_, seat)| seat);
        let is_shared = |(name, _): &(String, Bytes)| {
            others().all(|seat| seat.asked.kind == asked.kind && seat.wishes(name).is_some())
        };
        if asked.protocols.iter().any(is_shared) {
            return Ok(());
        }
        Err(Code::InconsistentGroupProtocol
            .because("it has no strategy of assigning in common with the other members of its group"))
    }

    /// Takes the assignments if they come from the leader. The receiver gets the member's own.
    pub(super) fn sync(
        &mut self,
        member: &Member,
        assignments: Vec<(String, Bytes)>,
        now: Duration,
    ) -> Outcome<Receiver<Outcome<Bytes>>> {
        let (place, (sender, receiver)) = (self.hear(member, now)?, channel());
        if matches!(self.phase, Phase::Joining(_)) {
            return Err(rebalancing());
        }
        if matches!(self.phase, Phase::Syncing(_)) && place == 0 {
            if assignments.iter().any(|(_, assignment)| assignment.len() > MEMBER_BYTES_MAX) {
                return Err(Code::GroupMaxSizeReached
                    .because(format!("an assignment has at most {MEMBER_BYTES_MAX} bytes")));
            }
            for (id, assignment) in assignments {
                self.members
                    .iter_mut()
                    .filter(|seat| seat.asked.member.id == id)
                    .for_each(|seat| seat.assignment = assignment.clone());
            }
            (self.phase, self.has_changed) = (Phase::Stable, true);
        }
        self.members.get_mut(place).ok_or_else(unknown_member)?.syncing = Some(sender);
        if self.phase == Phase::Stable {
            self.members.iter_mut().for_each(|seat| seat.end_sync(Ok(seat.assignment.clone()), now));
        }
        Ok(receiver)
    }

    /// Fails if the member has to join again.
    pub(super) fn heartbeat(&mut self, member: &Member, now: Duration) -> Outcome<()> {
        self.hear(member, now)?;
        if matches!(self.phase, Phase::Joining(_)) { Err(rebalancing()) } else { Ok(()) }
    }

    /// Fails unless the sender may commit. A member does so before it joins again. A client that is no member may only
    /// commit for a group that has none.
    pub(super) fn expect_may_commit(&mut self, member: &Member, now: Duration) -> Outcome<()> {
        if member.generation < 0 && self.is_empty() {
            return Ok(());
        }
        self.hear(member, now)?;
        if matches!(self.phase, Phase::Syncing(_)) { Err(rebalancing()) } else { Ok(()) }
    }

    /// Removes a member. An administrator names a static one by its instance alone.
    pub(super) fn leave(&mut self, member: &Member, now: Duration) -> Outcome<()> {
        let place = if member.id.is_empty() {
            self.place_of_instance(member).ok_or_else(unknown_member)
        } else {
            self.place_of(member)
        };
        self.members.remove(place?);
        self.has_changed = true;
        self.rebalance(now);
        self.advance(now);
        Ok(())
    }

    /// Removes the members that are silent or late, and begins the next generation once all others have joined.
    pub(super) fn advance(&mut self, now: Duration) {
        let (before, phase) = (self.members.len(), self.phase);
        let is_late = matches!(phase, Phase::Joining(until) | Phase::Syncing(until) if now > until);
        self.members.retain(|seat| {
            let is_waiting = seat.joining.is_some() || seat.syncing.is_some();
            is_waiting || (!is_late && now.saturating_sub(seat.heard_at) <= time(seat.asked.session_ms))
        });
        if self.members.len() < before {
            self.has_changed = true;
            self.rebalance(now);
        }
        if matches!(self.phase, Phase::Joining(_)) && self.members.iter().all(|seat| seat.joining.is_some()) {
            self.begin_generation(now);
        }
    }

    fn rebalance(&mut self, now: Duration) {
        if !matches!(self.phase, Phase::Joining(_)) {
            self.phase = Phase::Joining(now + self.patience());
            self.members.iter_mut().for_each(|seat| seat.end_sync(Err(rebalancing()), now));
        }
    }

    fn patience(&self) -> Duration {
        time(self.members.iter().map(|seat| seat.asked.rebalance_ms).max().unwrap_or(0))
    }

    fn begin_generation(&mut self, now: Duration) {
        let Some(leader) = self.members.first() else { return self.phase = Phase::Stable };
        let is_shared = |name: &&String| self.members.iter().all(|seat| seat.wishes(name).is_some());
        let protocol =
            leader.asked.protocols.iter().map(|(name, _)| name).find(is_shared).cloned().unwrap_or_default();
        let described = |seat: &Seat| {
            (
                seat.asked.member.id.clone(),
                seat.asked.member.instance.clone(),
                seat.wishes(&protocol).unwrap_or_default(),
            )
        };
        let (leader, mut members) =
            (leader.asked.member.id.clone(), self.members.iter().map(described).collect());
        (self.generation, self.phase) =
            (self.generation.checked_add(1).unwrap_or(1), Phase::Syncing(now + self.patience()));
        for seat in &mut self.members {
            let (member, members) = (seat.asked.member.id.clone(), std::mem::take(&mut members));
            let joined = Joined {
                generation: self.generation,
                protocol: protocol.clone(),
                leader: leader.clone(),
                member,
                members,
            };
            seat.heard_at = now;
            let _has_gone_away = seat.joining.take().map(|sender| sender.send(Ok(joined)));
        }
        self.protocol = protocol;
    }

    /// Notes a sign of life of a member of the present generation, and returns its place.
    fn hear(&mut self, member: &Member, now: Duration) -> Outcome<usize> {
        let place = self.place_of(member)?;
        if member.generation != self.generation {
            return Err(Code::IllegalGeneration.because("the group has another generation by now"));
        }
        self.members.get_mut(place).ok_or_else(unknown_member)?.heard_at = now;
        Ok(place)
    }

    fn place_of(&self, member: &Member) -> Outcome<usize> {
        let replaced =
            || Code::FencedInstanceId.because("another consumer has joined with the same group.instance.id");
        let place = self.members.iter().position(|seat| seat.asked.member.id == member.id);
        place.ok_or_else(|| self.place_of_instance(member).map_or_else(unknown_member, |_| replaced()))
    }

    fn place_of_instance(&self, member: &Member) -> Option<usize> {
        self.members
            .iter()
            .position(|seat| member.instance.is_some() && seat.asked.member.instance == member.instance)
    }

    pub(super) fn describe(&self) -> Described {
        let state = match self.phase {
            Phase::Stable => "Stable",
            Phase::Joining(_) => "PreparingRebalance",
            Phase::Syncing(_) => "CompletingRebalance",
        };
        let member = |seat: &Seat| DescribedMember {
            id: seat.asked.member.id.clone(),
            instance: seat.asked.member.instance.clone(),
            client: seat.from.0.clone(),
            host: seat.from.1.clone(),
            metadata: seat.wishes(&self.protocol).unwrap_or_default(),
            assignment: seat.assignment.clone(),
        };
        Described {
            state,
            kind: self.kind.clone(),
            protocol: self.protocol.clone(),
            members: self.members.iter().map(member).collect(),
        }
    }
}

impl Seat {
    fn wishes(&self, protocol: &str) -> Option<Bytes> {
        self.asked.protocols.iter().find(|(name, _)| name == protocol).map(|(_, wishes)| wishes.clone())
    }

    fn end_sync(&mut self, outcome: Outcome<Bytes>, now: Duration) {
        if let Some(sender) = self.syncing.take() {
            self.heard_at = now;
            let _has_gone_away = sender.send(outcome);
        }
    }
}

#[cfg(test)]
mod tests;
