//! Tests that the files of the first format version can be read exactly.

use fleet::{FleetStore, OperatorRequest, WorkerState};

#[test]
fn a_fleet_of_the_first_version_is_read() {
    let fixture = concat!("file://", env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/fleet-1");
    let fleet_store = FleetStore::new(&chunk_store::Store::open(fixture).unwrap());
    let plan = fleet_store.newer_plan(0).unwrap().unwrap();
    assert_eq!((plan.number, plan.stores[0].manifests, plan.stores[0].copies_of(5, 9)), (8, 30, 2));
    let states: Vec<WorkerState> = plan.workers.iter().map(|worker| worker.state).collect();
    assert_eq!(states, [WorkerState::Lost, WorkerState::Here, WorkerState::Here, WorkerState::Here]);
    let shares = plan.workers.iter().map(|worker| fleet_store.share(&plan, worker).unwrap());
    let counts: Vec<u64> = shares.map(|share| share.keeps[0].len()).collect();
    assert_eq!(counts, [0, 20, 20, 20]);

    let statuses = fleet_store.worker_statuses(host::Clock::system().wall()).unwrap();
    let heartbeat = &statuses[0].heartbeat;
    let holds = &heartbeat.holds["s3://bucket/data"];
    assert_eq!(
        (statuses.len(), heartbeat.name.as_str(), heartbeat.capacity, holds.len()),
        (1, "b", 1 << 30, 20)
    );
    assert!(holds.contains(13) && !holds.contains(14));
    assert!(fleet_store.workers_with_request(OperatorRequest::Drain).unwrap().contains("c"));
    assert_eq!(fleet_store.newer_plan(8).unwrap(), None);
}
