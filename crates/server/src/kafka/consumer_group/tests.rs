//! Tests of the consumer protocol, with clients that follow KIP-848.

use host::sim::Random;

use super::*;

const TOPIC: &str = "t";

#[derive(Default)]
struct Client {
    id: String,
    instance_id: Option<String>,
    epoch: i32,
    /// What it reads, and what it was last told to read.
    holds: Partitions,
    told: Partitions,
}

#[derive(Default)]
struct Cluster {
    group: ConsumerGroup,
    partitions: i32,
    is_on_hold: bool,
    now: Duration,
}

impl Client {
    fn new(id: &str) -> Client {
        Client { id: id.to_owned(), ..Client::default() }
    }

    fn identity(&self) -> MemberIdentity {
        let Client { id, instance_id, epoch, .. } = self;
        MemberIdentity {
            id: id.clone(),
            instance_id: instance_id.clone(),
            generation: *epoch,
            ..MemberIdentity::default()
        }
    }
}

impl Cluster {
    fn with_partitions(partitions: i32) -> Cluster {
        Cluster { partitions, ..Cluster::default() }
    }

    fn send(&mut self, client: &Client) -> KafkaResult<ConsumerHeartbeatResponse> {
        let request = ConsumerHeartbeat {
            member: client.identity(),
            rebalance_timeout_ms: Some(300_000),
            topics: (client.epoch == JOIN_EPOCH).then(|| vec![TOPIC.to_owned()]),
            owned: Some(vec![(1, member::of_topic(&client.holds, 1).collect())]),
            ..ConsumerHeartbeat::default()
        };
        let context = HeartbeatContext {
            subscription: Subscription { topics: [TOPIC.to_owned()].into(), regex: None },
            topics: [(TOPIC.to_owned(), TopicInfo { id: 1, partitions: self.partitions })].into(),
            is_on_hold: self.is_on_hold,
            now: self.now,
            ..HeartbeatContext::default()
        };
        self.group.advance(self.now);
        self.group.heartbeat(&request, context)
    }

    /// The client takes new partitions at once, and gives others up only in `settle`.
    fn heartbeat(&mut self, client: &mut Client) {
        let response = self.send(client).unwrap();
        client.epoch = response.epoch;
        if let Some(topics) = response.assignment {
            client.told =
                topics.iter().flat_map(|topic| topic.partitions.iter().map(|index| (1, *index))).collect();
            client.holds.extend(&client.told);
        }
    }

    fn settle(&mut self, clients: &mut [Client]) -> Vec<usize> {
        for _ in 0..4 {
            for client in clients.iter_mut() {
                client.holds = client.told.clone();
                self.heartbeat(client);
            }
        }
        assert_eq!(self.group.state(), "Stable");
        clients.iter().map(|client| client.holds.len()).collect()
    }
}

#[test]
fn no_partition_has_two_holders_through_joins_leaves_lost_responses_and_restarts() {
    for seed in 0..1000 {
        println!("seed {seed}");
        let mut random = Random::new(seed);
        let mut cluster = Cluster::with_partitions(7);
        let mut stored = serde_json::to_vec(&cluster.group).unwrap();
        let mut clients = vec![Client::new("first")];
        for step in 0..200 {
            let index = usize::try_from(random.below(clients.len() as u64)).unwrap();
            match random.below(20) {
                0 if clients.len() < 9 => clients.push(Client::new(&step.to_string())),
                1 if clients.len() > 1 => {
                    drop(cluster.send(&Client { epoch: LEAVE_EPOCH, ..clients.remove(index) }));
                }
                2 => cluster.partitions += 1,
                3 => cluster.group = serde_json::from_slice(&stored).unwrap(),
                4..7 => drop(cluster.send(&clients[index]).unwrap()),
                7..12 => clients[index].holds = clients[index].told.clone(),
                _ => cluster.heartbeat(&mut clients[index]),
            }
            if cluster.group.take_dirty() {
                stored = serde_json::to_vec(&cluster.group).unwrap();
            }
            let held: Vec<_> = clients.iter().flat_map(|client| &client.holds).collect();
            assert_eq!(held.len(), held.iter().collect::<BTreeSet<_>>().len(), "step {step}: {held:?}");
        }

        let counts = cluster.settle(&mut clients);
        assert_eq!(counts.iter().sum::<usize>(), usize::try_from(cluster.partitions).unwrap());
        assert!(counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1, "{counts:?}");
    }
}

#[test]
fn a_new_member_takes_only_its_share_from_the_others() {
    let mut cluster = Cluster::with_partitions(12);
    let mut clients = vec![Client::new("a"), Client::new("b"), Client::new("c")];
    assert_eq!(cluster.settle(&mut clients), [4, 4, 4]);
    let before: Vec<_> = clients.iter().map(|client| client.holds.clone()).collect();

    clients.push(Client::new("d"));
    assert_eq!(cluster.settle(&mut clients), [3, 3, 3, 3]);
    assert!(clients.iter().zip(before).all(|(client, before)| client.holds.is_subset(&before)));
}

#[test]
fn the_partitions_of_a_silent_member_move_when_its_session_ends() {
    let mut cluster = Cluster::with_partitions(4);
    let mut clients = vec![Client::new("a"), Client::new("b")];
    cluster.settle(&mut clients);
    let silent = clients.remove(1);

    cluster.now = SESSION_TIMEOUT;
    assert_eq!(cluster.settle(&mut clients), [2]);
    cluster.now += Duration::from_secs(1);
    assert_eq!(cluster.settle(&mut clients), [4]);
    assert_eq!(cluster.send(&silent).unwrap_err().code, ErrorCode::UnknownMemberId);
    assert!(cluster.group.validate_commit(&silent.identity(), &[]).is_err());
}

#[test]
fn a_member_that_does_not_give_up_its_partitions_is_removed_after_its_rebalance_timeout() {
    let mut cluster = Cluster::with_partitions(2);
    let [mut stuck, mut waiting] = ["a", "b"].map(Client::new);
    for seconds in (0..=330).step_by(30) {
        cluster.now = Duration::from_secs(seconds);
        cluster.heartbeat(&mut stuck);
        cluster.heartbeat(&mut waiting);
        assert!(waiting.holds.is_empty());
    }
    cluster.now += Duration::from_secs(1);
    assert_eq!(cluster.settle(&mut [waiting]), [2]);
}

#[test]
fn a_static_member_gets_its_partitions_back_but_cannot_be_replaced_while_it_runs() {
    let mut cluster = Cluster::with_partitions(4);
    let fixed = |id| Client { instance_id: Some("one".to_owned()), ..Client::new(id) };
    let mut clients = vec![fixed("a"), Client::new("b")];
    cluster.settle(&mut clients);
    assert_eq!(cluster.send(&fixed("c")).unwrap_err().code, ErrorCode::UnreleasedInstanceId);

    let old = std::mem::replace(&mut clients[0], fixed("c"));
    cluster.send(&Client { epoch: AWAY_EPOCH, ..fixed("a") }).unwrap();
    cluster.heartbeat(&mut clients[1]);
    cluster.heartbeat(&mut clients[0]);
    assert_eq!(clients[0].holds, old.holds);
    assert_eq!(cluster.send(&old).unwrap_err().code, ErrorCode::FencedInstanceId);
}

#[test]
fn a_commit_with_an_earlier_epoch_is_accepted_only_for_partitions_that_the_member_still_holds() {
    let mut cluster = Cluster::with_partitions(2);
    let mut clients = vec![Client::new("a")];
    cluster.settle(&mut clients);
    let earlier = clients[0].identity();
    clients.push(Client::new("b"));
    cluster.settle(&mut clients);

    let commit = |client: &Client| {
        cluster.group.validate_commit(&earlier, &[(TOPIC, client.holds.first().unwrap().1)])
    };
    assert_eq!(commit(&clients[0]), Ok(()));
    assert_eq!(commit(&clients[1]).unwrap_err().code, ErrorCode::StaleMemberEpoch);
}

#[test]
fn no_partition_is_handed_out_while_forgotten_members_may_hold_it() {
    let mut cluster = Cluster { is_on_hold: true, ..Cluster::with_partitions(2) };
    let mut client = Client::new("a");
    cluster.heartbeat(&mut client);
    assert!(client.holds.is_empty() && client.epoch > 0);
    cluster.is_on_hold = false;
    assert_eq!(cluster.settle(&mut [client]), [2]);
}
