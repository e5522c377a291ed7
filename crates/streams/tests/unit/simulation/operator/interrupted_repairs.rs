//! A table has lost a manifest between two others, and a request of `accept-loss` fails.

use host::locked;
use host::sim::repetitions;
use sealer::{Loss, compact};

use super::Operator;
use crate::AcceptLoss;
use crate::simulation::bucket::Fault;
use crate::simulation::machine::SEAL_AFTER;
use crate::simulation::server::{run_background_tasks, store_of};

impl Operator {
    fn with_lost_manifest() -> Operator {
        let mut operator = Operator::new(1);
        operator.append(0, 0);
        operator.seal();
        operator.add_chunks(2);
        let manifest = operator.objects().into_keys().rfind(|name| name.contains("/manifests/")).unwrap();
        operator.add_chunks(2);
        locked(&operator.bucket.objects).remove(&manifest);
        operator
    }

    /// Seals chunks of one record each, without maintenance.
    fn add_chunks(&mut self, count: usize) {
        for _ in 0..count {
            self.append(0, 0);
            self.world.time.advance(SEAL_AFTER);
            run_background_tasks(&self.world, &self.owner, 0..1);
        }
    }

    /// Lets one request of `accept-loss` fail. Returns false if the command has sent fewer.
    fn interrupt_repair(&self, requests: u64) -> bool {
        *locked(&self.owner.client.fault) = Some((requests, Fault::Dropped));
        let result = self.world.change(&self.owner.machine, "orders", AcceptLoss);
        println!("after {requests} requests: {:?}", result.map(drop));
        locked(&self.owner.client.fault).take().is_none()
    }

    fn has_repair_marker(&self) -> bool {
        self.objects().keys().any(|name| name.ends_with("upkeep/repair.json"))
    }
}

#[test]
#[ignore = "long sweep"]
fn a_repeated_repair_seals_the_records_of_a_lost_manifest_whichever_request_has_failed() {
    for requests in (0..).step_by(repetitions(4, 1)) {
        let mut operator = Operator::with_lost_manifest();
        if !operator.interrupt_repair(requests) {
            break;
        }
        operator.hand_over();
        assert!(!operator.has_repair_marker());
    }
}

#[test]
fn compaction_does_not_hide_the_gap_of_an_interrupted_repair() {
    let with_unfilled_gap = |requests| {
        let operator = Operator::with_lost_manifest();
        assert!(operator.interrupt_repair(requests));
        let table = store_of(&operator.owner.client).below("shop/orders");
        (operator.has_repair_marker() && Loss::of(&table).unwrap().is_empty()).then_some(operator)
    };
    let mut operator = (0..1000).step_by(4).find_map(with_unfilled_gap).unwrap();

    for chunks in [0, 16] {
        operator.add_chunks(chunks);
        operator.seal();
        let health = operator.owner.machine.streams.health();
        assert!(
            health.iter().any(|condition| condition.message.contains("accept-loss orders")),
            "{health:?}"
        );
    }

    let (plan, table, _) =
        operator.owner.machine.streams.find("orders").unwrap().output.plan_store_and_log().unwrap();
    let refusal = compact(&plan, &table, u64::MAX, &mut drop).unwrap_err();
    assert!(refusal.to_string().contains("accept-loss"), "{refusal}");

    assert!(operator.follow_conditions());
    operator.check();
    assert!(!operator.has_repair_marker());
}
