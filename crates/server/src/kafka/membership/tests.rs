use kafka_wire::{JoinGroupRequest, JoinGroupResponse};

use super::join::MEMBERS_MAX;
use super::*;

const AT: fn(u64) -> Duration = Duration::from_secs;

type Joining = Receiver<KafkaResult<JoinGroupResponse>>;

fn member(id: &str, generation: i32) -> MemberIdentity {
    MemberIdentity { id: id.to_owned(), generation, ..MemberIdentity::default() }
}

fn instance(instance_id: &str, id: &str, generation: i32) -> MemberIdentity {
    MemberIdentity { instance_id: Some(instance_id.to_owned()), ..member(id, generation) }
}

/// Builds a request before v4, with a session timeout of 10 s and a rebalance timeout of 60 s.
fn join_request(member: MemberIdentity, protocols: &[&str]) -> JoinGroupRequest {
    let protocols = protocols.iter().map(|name| ((*name).to_owned(), Bytes::new())).collect();
    JoinGroupRequest {
        member,
        requires_member_id: false,
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: "consumer".to_owned(),
        protocols,
    }
}

/// Builds a request that subscribes to one topic with a one-letter name.
fn subscribe_request(member: MemberIdentity, topic: u8) -> JoinGroupRequest {
    let metadata = Bytes::from(vec![0, 0, 0, 0, 0, 1, 0, 1, topic, 0xff, 0xff, 0xff, 0xff]);
    JoinGroupRequest { protocols: vec![("range".to_owned(), metadata)], ..join_request(member, &[]) }
}

/// Builds a static member's request. Its session timeout of 300 s outlasts the rebalance timeout.
fn static_request(instance_id: &str, id: &str) -> JoinGroupRequest {
    JoinGroupRequest {
        requires_member_id: true,
        session_timeout_ms: 300_000,
        ..join_request(instance(instance_id, id, -1), &["range"])
    }
}

fn send(group: &mut Group, request: JoinGroupRequest, new_id: &str, second: u64) -> KafkaResult<Joining> {
    group.join(request, new_id.to_owned(), ClientInfo::default(), AT(second))
}

fn join(group: &mut Group, member_id: &str, new_id: &str, second: u64) -> Joining {
    send(group, join_request(member(member_id, -1), &["range"]), new_id, second).unwrap()
}

/// Sends a first join of v4, which makes `new_id` a pending member.
fn request_id(group: &mut Group, new_id: &str, second: u64) {
    let request = JoinGroupRequest { requires_member_id: true, ..join_request(member("", -1), &["range"]) };
    assert_eq!(code(send(group, request, new_id, second)), Some(ErrorCode::MemberIdRequired));
}

fn response<T>(mut receiver: Receiver<KafkaResult<T>>) -> T {
    receiver.try_recv().unwrap().unwrap()
}

fn failure<T>(mut receiver: Receiver<KafkaResult<T>>) -> Option<ErrorCode> {
    code(receiver.try_recv().unwrap())
}

fn code<T>(result: KafkaResult<T>) -> Option<ErrorCode> {
    result.err().map(|error| error.code)
}

fn ids(group: &Group) -> Vec<&str> {
    group.members.iter().map(MemberState::id).collect()
}

/// Returns a group of `a` and `b` in generation 2, before the leader `a` has sent the assignments.
fn group_of_two() -> Group {
    let mut group = Group::default();
    join(&mut group, "", "a", 0);
    let mut second = join(&mut group, "", "b", 0);
    assert!(second.try_recv().is_err(), "it waits for the first member");
    assert_eq!(code(group.heartbeat(&member("a", 1), AT(0))), Some(ErrorCode::RebalanceInProgress));
    assert_eq!(code(group.validate_commit(&member("a", 1), AT(0))), None);
    let first = response(join(&mut group, "a", "", 0));
    let second = response(second);
    assert_eq!(
        (first.members.len(), second.members.len(), second.leader.as_str(), second.generation),
        (2, 0, "a", 2)
    );
    group
}

/// Returns the same group after both members have synced. `b` has the assignment "yours".
fn stable_group() -> Group {
    let mut group = group_of_two();
    group.sync(&member("a", 2), vec![("b".to_owned(), "yours".into())], AT(0)).unwrap();
    assert_eq!(response(group.sync(&member("b", 2), Vec::new(), AT(0)).unwrap()), "yours");
    group
}

/// Returns a stable group in generation 1, whose only member `a` has the instance id `one`.
fn static_group() -> Group {
    let mut group = Group::default();
    response(send(&mut group, static_request("one", ""), "a", 0).unwrap());
    group.sync(&member("a", 1), vec![("a".to_owned(), "yours".into())], AT(0)).unwrap();
    group
}

#[test]
fn a_member_gets_what_the_leader_assigns_and_takes_over_when_that_is_silent() {
    let mut group = group_of_two();
    let waiting = group.sync(&member("b", 2), Vec::new(), AT(0)).unwrap();
    group.sync(&member("a", 2), vec![("b".to_owned(), "yours".into())], AT(0)).unwrap();
    assert_eq!(response(waiting), "yours");
    assert_eq!(code(group.validate_commit(&member("a", 1), AT(0))), Some(ErrorCode::IllegalGeneration));
    assert_eq!(code(group.validate_commit(&member("", -1), AT(0))), Some(ErrorCode::UnknownMemberId));
    group.heartbeat(&member("b", 2), AT(9)).unwrap();
    group.advance(AT(11));
    assert_eq!(code(group.validate_commit(&member("a", 2), AT(11))), Some(ErrorCode::UnknownMemberId));
    assert_eq!(response(join(&mut group, "b", "", 11)).leader, "b");
}

#[test]
fn nobody_waits_for_ever_for_a_leader_that_dies_or_a_member_that_only_sends_heartbeats() {
    let mut group = group_of_two();
    let waiting = group.sync(&member("b", 2), Vec::new(), AT(0)).unwrap();
    group.advance(AT(11));
    assert_eq!(failure(waiting), Some(ErrorCode::RebalanceInProgress));
    let mut third = join(&mut group, "", "c", 12);
    for second in 13..=71 {
        assert!(group.heartbeat(&member("b", 2), AT(second)).is_err() && third.try_recv().is_err());
        group.advance(AT(second));
    }
    group.advance(AT(72));
    assert_eq!(response(third).leader, "c");
}

#[test]
fn each_state_gives_kafkas_errors_for_heartbeat_commit_and_sync() {
    let unknown = Some(ErrorCode::UnknownMemberId);
    let rebalancing = Some(ErrorCode::RebalanceInProgress);
    let mut preparing = stable_group();
    join(&mut preparing, "", "c", 0);
    for (mut group, expected) in [
        (Group::default(), [unknown; 3]),
        (preparing, [rebalancing, None, rebalancing]),
        (group_of_two(), [None, rebalancing, None]),
        (stable_group(), [None; 3]),
    ] {
        let stale = if group.is_empty() { unknown } else { Some(ErrorCode::IllegalGeneration) };
        let mut codes = |member: MemberIdentity| {
            [
                code(group.heartbeat(&member, AT(0))),
                code(group.validate_commit(&member, AT(0))),
                code(group.sync(&member, Vec::new(), AT(0))),
            ]
        };
        assert_eq!(codes(member("b", 2)), expected);
        assert_eq!(codes(member("b", 1)), [stale; 3]);
        assert_eq!(codes(member("stranger", 1)), [unknown; 3]);
    }
}

#[test]
fn a_client_that_retries_its_join_with_the_required_id_is_one_member() {
    let mut group = stable_group();
    request_id(&mut group, "c", 0);
    assert_eq!(code(group.heartbeat(&member("a", 2), AT(0))), None, "a pending member starts no rebalance");
    assert_eq!(code(group.heartbeat(&member("c", 2), AT(0))), Some(ErrorCode::UnknownMemberId));
    join(&mut group, "c", "", 1);
    let retry = join(&mut group, "c", "", 2);
    join(&mut group, "a", "", 2);
    join(&mut group, "b", "", 2);
    assert_eq!(response(retry).generation, 3);
    assert_eq!(ids(&group), ["a", "b", "c"]);
}

#[test]
fn a_rebalance_waits_for_a_pending_member_until_its_session_timeout() {
    let mut group = stable_group();
    request_id(&mut group, "c", 0);
    let mut leader = join(&mut group, "a", "", 0);
    join(&mut group, "b", "", 0);
    group.advance(AT(10));
    assert!(leader.try_recv().is_err());
    group.advance(AT(11));
    assert_eq!(response(leader).members.len(), 2);
    let late = send(&mut group, join_request(member("c", -1), &["range"]), "", 11);
    assert_eq!(code(late), Some(ErrorCode::UnknownMemberId));
}

#[test]
fn a_pending_member_can_leave_and_does_not_delay_the_first_generation() {
    let mut group = Group::default();
    request_id(&mut group, "a", 0);
    request_id(&mut group, "b", 0);
    assert_eq!(response(join(&mut group, "a", "", 0)).generation, 1);
    group.sync(&member("a", 1), Vec::new(), AT(0)).unwrap();
    let rejoining = join(&mut group, "a", "", 0);
    assert_eq!(group.describe().state, "PreparingRebalance");
    assert_eq!(group.leave(&[member("b", -1)], AT(0)), [Ok(())]);
    assert_eq!(response(rejoining).generation, 2);
}

#[test]
fn a_group_of_pending_members_is_empty_and_can_be_deleted() {
    let mut group = Group::default();
    request_id(&mut group, "a", 0);
    assert!(!group.is_unused() && group.memory_usage() > 0 && group.to_stored().is_none());
    assert_eq!(group.describe().state, "Empty");
    assert_eq!(code(group.validate_commit(&member("", -1), AT(0))), None);
    assert_eq!(group.delete(), Ok(true));
    assert!(group.is_unused());
    assert_eq!(code(stable_group().delete()), Some(ErrorCode::NonEmptyGroup));
}

#[test]
fn pending_members_beyond_the_limit_displace_the_oldest() {
    let mut group = Group::default();
    for number in 0..=MEMBERS_MAX {
        request_id(&mut group, &number.to_string(), 0);
    }
    let oldest = send(&mut group, join_request(member("0", -1), &["range"]), "", 0);
    assert_eq!(code(oldest), Some(ErrorCode::UnknownMemberId));
    assert_eq!(response(join(&mut group, "1", "", 0)).leader, "1");
}

#[test]
fn an_invalid_join_gets_no_member_id() {
    let valid = || JoinGroupRequest { requires_member_id: true, ..join_request(member("", -1), &["range"]) };
    let inconsistent = Some(ErrorCode::InconsistentGroupProtocol);
    let rejection = |mut group: Group, request| code(send(&mut group, request, "c", 0));
    for request in [
        JoinGroupRequest { protocol_type: String::new(), ..valid() },
        JoinGroupRequest { protocols: Vec::new(), ..valid() },
    ] {
        assert_eq!(rejection(Group::default(), request), inconsistent);
    }
    for request in [
        JoinGroupRequest { protocol_type: "connect".to_owned(), ..valid() },
        JoinGroupRequest { protocols: vec![("sticky".to_owned(), Bytes::new())], ..valid() },
    ] {
        assert_eq!(rejection(stable_group(), request), inconsistent);
    }
    let short = JoinGroupRequest { session_timeout_ms: 999, ..valid() };
    assert_eq!(rejection(Group::default(), short), Some(ErrorCode::InvalidSessionTimeout));
}

#[test]
fn a_new_member_waits_for_five_minutes_at_most() {
    for (rebalance_timeout_ms, expected) in [(600_000, Some(ErrorCode::UnknownMemberId)), (300_000, None)] {
        let mut group = Group::default();
        let request = || JoinGroupRequest {
            session_timeout_ms: 900_000,
            rebalance_timeout_ms,
            ..join_request(member("", -1), &["range"])
        };
        send(&mut group, request(), "a", 0).unwrap();
        let mut newcomer = send(&mut group, request(), "b", 0).unwrap();
        group.advance(AT(300));
        assert!(newcomer.try_recv().is_err());
        group.advance(AT(301));
        assert_eq!(failure(newcomer), expected);
    }
}

#[test]
fn an_unchanged_join_gets_the_current_generation_unless_a_stable_groups_leader_sends_it() {
    let mut group = group_of_two();
    for (id, listed) in [("a", 2), ("b", 0)] {
        let joined = response(join(&mut group, id, "", 0));
        assert_eq!((joined.generation, joined.members.len()), (2, listed));
    }
    let mut group = stable_group();
    assert_eq!(response(join(&mut group, "b", "", 0)).generation, 2);
    assert_eq!(response(group.sync(&member("b", 2), Vec::new(), AT(0)).unwrap()), "yours");
    assert!(join(&mut group, "a", "", 0).try_recv().is_err());
    assert_eq!(group.describe().state, "PreparingRebalance");
}

#[test]
fn a_join_with_changed_metadata_starts_a_rebalance() {
    for mut group in [group_of_two(), stable_group()] {
        let changed = send(&mut group, subscribe_request(member("b", -1), b't'), "", 0).unwrap();
        assert_eq!(code(group.heartbeat(&member("a", 2), AT(0))), Some(ErrorCode::RebalanceInProgress));
        join(&mut group, "a", "", 0);
        assert_eq!(response(changed).generation, 3);
    }
}

#[test]
fn the_protocol_with_the_most_votes_wins_and_the_leader_breaks_a_tie() {
    let selected = |preferences: &[&[&str]]| {
        let mut group = Group::default();
        for (number, protocols) in preferences.iter().enumerate() {
            send(&mut group, join_request(member("", -1), protocols), &number.to_string(), 0).unwrap();
        }
        response(send(&mut group, join_request(member("0", -1), preferences[0]), "", 0).unwrap()).protocol
    };
    assert_eq!(selected(&[&["x", "y"], &["y", "x"], &["y", "x"]]), "y");
    assert_eq!(selected(&[&["x", "y"], &["y", "x"]]), "x");
    assert_eq!(selected(&[&["y", "x"], &["x", "y"]]), "y");
    assert_eq!(selected(&[&["z", "x", "y"], &["z", "y", "x"], &["y", "x"]]), "y");
}

#[test]
fn a_member_that_never_syncs_is_removed_at_the_rebalance_timeout() {
    for (syncing, silent) in [("a", "b"), ("b", "a")] {
        let mut group = group_of_two();
        group.sync(&member(syncing, 2), Vec::new(), AT(0)).unwrap();
        for second in 1..=60 {
            group.advance(AT(second));
            group.heartbeat(&member(syncing, 2), AT(second)).unwrap();
            group.heartbeat(&member(silent, 2), AT(second)).unwrap();
        }
        group.advance(AT(61));
        assert_eq!((ids(&group), group.describe().state), (vec![syncing], "PreparingRebalance"));
    }
}

#[test]
fn a_member_that_the_leader_omits_loses_its_assignment() {
    let mut group = stable_group();
    join(&mut group, "a", "", 0);
    join(&mut group, "b", "", 0);
    group.sync(&member("a", 3), Vec::new(), AT(0)).unwrap();
    assert!(response(group.sync(&member("b", 3), Vec::new(), AT(0)).unwrap()).is_empty());
}

#[test]
fn members_that_leave_together_cause_one_rebalance_and_their_joins_fail() {
    let mut group = stable_group();
    let staying = join(&mut group, "", "c", 0);
    let leaving = join(&mut group, "b", "", 0);
    let results = group.leave(&[member("a", -1), member("b", -1), member("stranger", -1)], AT(0));
    let codes: Vec<_> = results.into_iter().map(code).collect();
    assert_eq!(codes, [None, None, Some(ErrorCode::UnknownMemberId)]);
    assert_eq!(failure(leaving), Some(ErrorCode::UnknownMemberId));
    let joined = response(staying);
    assert_eq!((joined.generation, joined.members.len()), (3, 1));
}

#[test]
fn only_a_stable_group_reports_its_protocol_and_metadata() {
    let mut group = Group::default();
    send(&mut group, subscribe_request(member("", -1), b't'), "a", 0).unwrap();
    let summary = |group: &Group| {
        let described = group.describe();
        (described.state, described.protocol, described.members[0].metadata.len())
    };
    assert_eq!(summary(&group), ("CompletingRebalance", String::new(), 0));
    group.sync(&member("a", 1), Vec::new(), AT(0)).unwrap();
    assert_eq!(summary(&group), ("Stable", "range".to_owned(), 13));
    join(&mut group, "", "b", 0);
    assert_eq!(summary(&group), ("PreparingRebalance", String::new(), 0));
}

#[test]
fn a_static_member_that_misses_a_rebalance_stays_but_does_not_lead() {
    let mut group = static_group();
    let newcomer = join(&mut group, "", "b", 0);
    group.advance(AT(61));
    let joined = response(newcomer);
    assert_eq!((joined.generation, joined.leader.as_str(), joined.members.len()), (2, "b", 2));
    group.sync(&member("b", 2), vec![("a".to_owned(), "kept".into())], AT(61)).unwrap();
    assert_eq!(code(group.heartbeat(&instance("one", "a", 1), AT(62))), Some(ErrorCode::IllegalGeneration));
    assert_eq!(response(send(&mut group, static_request("one", "a"), "", 62).unwrap()).generation, 2);
    assert_eq!(response(group.sync(&instance("one", "a", 2), Vec::new(), AT(62)).unwrap()), "kept");
}

#[test]
fn a_static_member_that_stays_away_is_removed_at_the_next_rebalance_timeout() {
    let mut group = static_group();
    send(&mut group, static_request("two", ""), "b", 0).unwrap();
    group.advance(AT(61));
    group.sync(&member("b", 2), Vec::new(), AT(61)).unwrap();
    group.advance(AT(121));
    assert_eq!(ids(&group), ["b", "a"]);
    group.advance(AT(122));
    assert_eq!(ids(&group), ["b"]);
}

#[test]
fn a_rebalance_that_no_static_member_joins_lasts_until_their_sessions_expire() {
    let mut group = static_group();
    join(&mut group, "", "b", 0);
    assert_eq!(group.leave(&[member("b", -1)], AT(0)), [Ok(())]);
    for second in [61, 122, 300] {
        group.advance(AT(second));
        assert_eq!((ids(&group), group.describe().state), (vec!["a"], "PreparingRebalance"));
    }
    group.advance(AT(301));
    assert!(group.is_unused());
}

#[test]
fn a_static_member_takes_the_place_of_its_earlier_self() {
    let mut group = Group::default();
    for id in ["old", "new"] {
        assert_eq!(response(send(&mut group, static_request("one", ""), id, 0).unwrap()).leader, id);
    }
    assert_eq!(ids(&group), ["new"]);
    assert_eq!(group.leave(&[instance("one", "", -1)], AT(0)), [Ok(())]);
    assert!(group.is_empty());
}

#[test]
fn every_request_checks_the_member_id_against_the_instance_id() {
    let mut group = static_group();
    send(&mut group, static_request("two", ""), "b", 0).unwrap();
    for (sender, expected) in [
        (instance("one", "old", 1), ErrorCode::FencedInstanceId),
        (instance("one", "b", 1), ErrorCode::FencedInstanceId),
        (instance("three", "a", 1), ErrorCode::UnknownMemberId),
    ] {
        let codes = [
            code(group.heartbeat(&sender, AT(0))),
            code(group.validate_commit(&sender, AT(0))),
            code(group.sync(&sender, Vec::new(), AT(0))),
            code(send(&mut group, join_request(sender.clone(), &["range"]), "", 0)),
            code(group.leave(&[sender], AT(0)).remove(0)),
        ];
        assert_eq!(codes, [Some(expected); 5]);
    }
}

#[test]
fn a_new_instance_fences_the_waiting_requests_of_the_old_one() {
    let mut group = static_group();
    let first = send(&mut group, static_request("two", ""), "b", 0).unwrap();
    send(&mut group, static_request("two", ""), "c", 0).unwrap();
    assert_eq!(failure(first), Some(ErrorCode::FencedInstanceId));
    send(&mut group, static_request("one", "a"), "", 0).unwrap();
    let syncing = group.sync(&instance("two", "c", 2), Vec::new(), AT(0)).unwrap();
    send(&mut group, static_request("two", ""), "d", 0).unwrap();
    assert_eq!(failure(syncing), Some(ErrorCode::FencedInstanceId));
    assert_eq!(group.describe().state, "PreparingRebalance");
}

#[test]
fn a_static_member_gets_its_assignment_back_unless_it_wants_other_topics() {
    let mut group = Group::default();
    let restart = |group: &mut Group, id: &str, topic| {
        response(send(group, subscribe_request(instance("one", "", -1), topic), id, 0).unwrap())
    };
    restart(&mut group, "old", b'a');
    group.sync(&instance("one", "old", 1), vec![("old".to_owned(), "yours".into())], AT(0)).unwrap();
    let joined = restart(&mut group, "new", b'a');
    assert_eq!((joined.generation, joined.leader.as_str(), joined.member_id.as_str()), (1, "old", "new"));
    assert!(joined.members.is_empty());
    assert_eq!(response(group.sync(&instance("one", "new", 1), Vec::new(), AT(0)).unwrap()), "yours");
    assert_eq!(group.subscribed_topics(), Some(["a".to_owned()].into()));
    assert_eq!(restart(&mut group, "third", b'b').generation, 2);
}

#[test]
fn a_static_member_that_changes_the_vote_starts_a_rebalance() {
    for (protocols, generation) in [(["range", "sticky"], 1), (["sticky", "range"], 2)] {
        let request = join_request(instance("one", "", -1), &protocols);
        let joined = response(send(&mut static_group(), request, "new", 0).unwrap());
        assert_eq!((joined.generation, joined.protocol.as_str()), (generation, protocols[0]));
    }
}

/// Saves a group that has unsaved changes, and loads it at second 100.
fn restarted(group: &mut Group) -> Group {
    assert!(group.take_dirty());
    let json = serde_json::to_string(&group.to_stored()).unwrap();
    Group::from_stored("g", serde_json::from_str(&json).unwrap(), AT(100))
}

#[test]
fn a_restored_group_goes_on_where_it_was() {
    let mut group = stable_group();
    let mut stable = restarted(&mut group);
    assert_eq!(stable.describe(), group.describe());
    assert_eq!(code(stable.heartbeat(&member("b", 2), AT(105))), None);
    assert_eq!(stable.leave(&[member("a", 2)], AT(105)), [Ok(())]);
    assert_eq!(
        code(restarted(&mut stable).heartbeat(&member("b", 2), AT(105))),
        Some(ErrorCode::RebalanceInProgress)
    );
}

#[test]
fn a_restart_does_not_fence_a_static_member_that_was_replaced_during_a_rebalance() {
    let mut group = static_group();
    join(&mut group, "", "b", 0);
    group.take_dirty();
    response(send(&mut group, static_request("one", ""), "new", 0).unwrap());
    let synced = restarted(&mut group).sync(&instance("one", "new", 2), Vec::new(), AT(100));
    assert_eq!(code(synced), Some(ErrorCode::RebalanceInProgress));
}

#[test]
fn a_group_that_a_released_version_stored_still_loads() {
    let file = include_str!("../../../../loghold/tests/fixtures/partitions-1/members/kafka.g.json");
    let mut file: serde_json::Value = serde_json::from_str(file).unwrap();
    let mut group = Group::from_stored("g", serde_json::from_value(file["group"].take()).unwrap(), AT(0));
    group.advance(AT(45));
    assert_eq!(code(group.heartbeat(&member("reader-b3283cd0e453ab7b", 1), AT(45))), None);
    assert_eq!(group.subscribed_topics(), Some(["orders".to_owned()].into()));
}
