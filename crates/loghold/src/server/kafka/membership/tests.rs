use super::*;

const AT: fn(u64) -> Duration = Duration::from_secs;

fn member(id: &str, generation: i32) -> MemberIdentity {
    MemberIdentity { id: id.to_owned(), generation, ..MemberIdentity::default() }
}

/// Builds a request with a session timeout of 10 s and a rebalance timeout of 60 s.
fn join_request(member: MemberIdentity, protocols: &[&str]) -> JoinGroupRequest {
    let protocols = protocols.iter().map(|name| ((*name).to_owned(), Bytes::new())).collect();
    JoinGroupRequest {
        member,
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: "consumer".to_owned(),
        protocols,
    }
}

fn join(
    group: &mut Group,
    member_id: &str,
    new_id: &str,
    second: u64,
) -> Receiver<KafkaResult<JoinGroupResponse>> {
    let request = join_request(member(member_id, -1), &["range"]);
    group.join(request, new_id.to_owned(), ClientInfo::default(), AT(second)).unwrap()
}

fn code<T>(result: KafkaResult<T>) -> Option<ErrorCode> {
    result.err().map(|error| error.code)
}

/// Returns a group of `a` and `b` in generation 2, before the leader `a` has sent the assignments.
fn group_of_two() -> Group {
    let mut group = Group::default();
    join(&mut group, "", "a", 0);
    let mut second = join(&mut group, "", "b", 0);
    assert!(second.try_recv().is_err(), "it waits for the first member");
    assert_eq!(code(group.heartbeat(&member("a", 1), AT(0))), Some(ErrorCode::RebalanceInProgress));
    assert_eq!(code(group.validate_commit(&member("a", 1), AT(0))), None);
    let first = join(&mut group, "a", "", 0).try_recv().unwrap().unwrap();
    let second = second.try_recv().unwrap().unwrap();
    assert_eq!(
        (first.members.len(), second.members.len(), second.leader.as_str(), second.generation),
        (2, 0, "a", 2)
    );
    group
}

#[test]
fn a_member_gets_what_the_leader_assigns_and_takes_over_when_that_is_silent() {
    let mut group = group_of_two();
    let mut waiting = group.sync(&member("b", 2), Vec::new(), AT(0)).unwrap();
    group.sync(&member("a", 2), vec![("b".to_owned(), "yours".into())], AT(0)).unwrap();
    assert_eq!(waiting.try_recv().unwrap(), Ok("yours".into()));
    assert_eq!(code(group.validate_commit(&member("a", 1), AT(0))), Some(ErrorCode::IllegalGeneration));
    assert_eq!(code(group.validate_commit(&member("", -1), AT(0))), Some(ErrorCode::UnknownMemberId));
    group.heartbeat(&member("b", 2), AT(9)).unwrap();
    group.advance(AT(11));
    assert_eq!(code(group.validate_commit(&member("a", 2), AT(11))), Some(ErrorCode::UnknownMemberId));
    assert_eq!(join(&mut group, "b", "", 11).try_recv().unwrap().unwrap().leader, "b");
}

#[test]
fn nobody_waits_for_ever_for_a_leader_that_dies_or_a_member_that_only_sends_heartbeats() {
    let mut group = group_of_two();
    let mut waiting = group.sync(&member("b", 2), Vec::new(), AT(0)).unwrap();
    group.advance(AT(11));
    assert_eq!(code(waiting.try_recv().unwrap()), Some(ErrorCode::RebalanceInProgress));
    let mut third = join(&mut group, "", "c", 12);
    for second in 13..=71 {
        assert!(group.heartbeat(&member("b", 2), AT(second)).is_err() && third.try_recv().is_err());
        group.advance(AT(second));
    }
    group.advance(AT(72));
    assert_eq!(third.try_recv().unwrap().unwrap().leader, "c");
}

#[test]
fn a_static_member_takes_the_place_of_its_earlier_self() {
    let mut group = Group::default();
    let instance = |id| MemberIdentity { instance_id: Some("one".to_owned()), ..member(id, 1) };
    for id in ["old", "new"] {
        let mut joined = group
            .join(join_request(instance(""), &["range"]), id.to_owned(), ClientInfo::default(), AT(0))
            .unwrap();
        assert_eq!(joined.try_recv().unwrap().unwrap().leader, id);
    }
    assert_eq!(code(group.heartbeat(&instance("old"), AT(0))), Some(ErrorCode::FencedInstanceId));
    let incompatible = group.join(
        join_request(member("", -1), &["sticky"]),
        "other".to_owned(),
        ClientInfo::default(),
        AT(0),
    );
    assert_eq!(code(incompatible), Some(ErrorCode::InconsistentGroupProtocol));
    group.leave(&instance(""), AT(0)).unwrap();
    assert!(group.is_empty());
}

/// Builds a request that subscribes to one topic with a one-letter name.
fn subscribe_request(member: MemberIdentity, topic: u8) -> JoinGroupRequest {
    let metadata = Bytes::from(vec![0, 0, 0, 0, 0, 1, 0, 1, topic, 0xff, 0xff, 0xff, 0xff]);
    JoinGroupRequest { protocols: vec![("range".to_owned(), metadata)], ..join_request(member, &[]) }
}

#[test]
fn a_static_member_gets_its_assignment_back_unless_it_wants_other_topics() {
    let mut group = Group::default();
    let instance = |id| MemberIdentity { instance_id: Some("one".to_owned()), ..member(id, 1) };
    let join = |group: &mut Group, id: &str, topic| {
        group
            .join(subscribe_request(instance(""), topic), id.to_owned(), ClientInfo::default(), AT(0))
            .unwrap()
            .try_recv()
            .unwrap()
            .unwrap()
    };
    join(&mut group, "old", b'a');
    group.sync(&instance("old"), vec![("old".to_owned(), "yours".into())], AT(0)).unwrap();
    let joined = join(&mut group, "new", b'a');
    assert_eq!((joined.generation, joined.leader.as_str(), joined.member_id.as_str()), (1, "old", "new"));
    assert_eq!(
        group.sync(&instance("new"), Vec::new(), AT(0)).unwrap().try_recv().unwrap(),
        Ok("yours".into())
    );
    assert_eq!(group.subscribed_topics(), Some(["a".to_owned()].into()));
    assert_eq!(join(&mut group, "third", b'b').generation, 2);
}

#[test]
fn a_restored_group_goes_on_where_it_was() {
    let restarted = |group: &mut Group| {
        assert!(group.take_dirty());
        Group::from_stored(
            "g",
            serde_json::from_str(&serde_json::to_string(&group.to_stored()).unwrap()).unwrap(),
            AT(100),
        )
    };
    let mut group = group_of_two();
    group.sync(&member("a", 2), vec![("b".to_owned(), "yours".into())], AT(0)).unwrap();
    let mut stable = restarted(&mut group);
    assert_eq!(stable.describe(), group.describe());
    assert_eq!(code(stable.heartbeat(&member("b", 2), AT(105))), None);
    stable.leave(&member("a", 2), AT(105)).unwrap();
    assert_eq!(
        code(restarted(&mut stable).heartbeat(&member("b", 2), AT(105))),
        Some(ErrorCode::RebalanceInProgress)
    );
}
