//! The sticky assignor: gives each partition to one subscriber of its topic, as evenly and with as few moves as it can.

use std::collections::BTreeMap;

use kafka_wire::TopicId;

use crate::kafka::consumer_group::TopicInfo;
use crate::kafka::consumer_group::member::{Member, Partitions, of_topic};

/// Updates each member's target. Afterwards, no member has a partition whose topic has a subscriber with two fewer.
pub(super) fn assign(members: &mut [Member], topics: &BTreeMap<String, TopicInfo>) {
    let previous: Vec<Partitions> =
        members.iter_mut().map(|member| std::mem::take(&mut member.target)).collect();
    let mut unassigned = Vec::new();
    for (name, topic) in topics {
        let mut is_free = vec![true; topic.partitions.try_into().unwrap_or(0)];
        for (member, previous) in
            members.iter_mut().zip(&previous).filter(|(member, _)| member.subscribes_to(name))
        {
            for index in of_topic(previous, topic.id) {
                if let Some(is_free) = usize::try_from(index).ok().and_then(|index| is_free.get_mut(index)) {
                    *is_free = false;
                    member.target.insert((topic.id, index));
                }
            }
        }
        unassigned.extend(
            (0..).zip(is_free).filter(|(_, is_free)| *is_free).map(|(index, _)| (name, topic.id, index)),
        );
    }

    for (name, id, index) in unassigned {
        if let Some(member) = least_loaded(members, name) {
            member.target.insert((id, index));
        }
    }

    // Each pass moves one partition of each topic, so that a new member gets a share of all topics.
    let mut has_moved = true;
    while has_moved {
        has_moved = false;
        for (name, topic) in topics {
            has_moved |= move_one(members, name, topic.id).is_some();
        }
    }
}

/// Moves a partition of a topic from its most loaded holder to its least loaded subscriber, if that evens them out.
fn move_one(members: &mut [Member], name: &str, id: TopicId) -> Option<()> {
    let least = least_loaded(members, name)?.target.len();
    let holders = members.iter_mut().filter(|member| of_topic(&member.target, id).next().is_some());
    let most =
        holders.max_by_key(|member| member.target.len()).filter(|member| member.target.len() > least + 1)?;
    // A partition that it does not hold yet moves for free.
    let is_pending = |index: &i32| !most.assigned.contains(&(id, *index));
    let index =
        of_topic(&most.target, id).find(is_pending).or_else(|| of_topic(&most.target, id).next_back())?;
    most.target.remove(&(id, index));
    least_loaded(members, name)?.target.insert((id, index));
    Some(())
}

fn least_loaded<'a>(members: &'a mut [Member], topic: &str) -> Option<&'a mut Member> {
    members.iter_mut().filter(|member| member.subscribes_to(topic)).min_by_key(|member| member.target.len())
}
