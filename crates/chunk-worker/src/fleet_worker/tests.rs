//! Counts the requests of a worker to its fleet's store, in simulated time.

use super::*;
use crate::simulated_fleet::SimulatedFleet;

fn fleet(workers: u64, chunks: u64) -> (SimulatedFleet, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    (SimulatedFleet::new(dir.path(), workers, chunks).unwrap(), dir)
}

#[test]
fn a_worker_asks_for_what_concerns_it_alone() {
    let (mut fleet, _dir) = fleet(100, 600);
    for _ in 0..10 {
        fleet.simulate_interval().unwrap();
    }
    let known = |fleet: &SimulatedFleet| fleet.worker.stores.values().flat_map(ManifestCache::iter).count();
    assert_eq!(fleet.manager.list_chunks().len(), known(&fleet));
    assert!((10..=30).contains(&known(&fleet)), "{} of 600 chunks in three copies", known(&fleet));

    let rounds = 50;
    let plan = |fleet: &SimulatedFleet| fleet.worker.plan.number;
    let first = plan(&fleet);
    let mut asked = 0;
    for _ in 0..rounds {
        fleet.seal().unwrap();
        asked += fleet.simulate_interval().unwrap();
    }
    let plans = plan(&fleet) - first;
    assert!(plans >= rounds - 2, "{plans} plans");
    println!("{} requests for 100 plans", asked * 100 / plans);
    assert!(asked <= 5 * plans, "{asked} requests for {plans} plans");
    assert_eq!(fleet.manager.list_chunks().len(), known(&fleet));
}

#[test]
fn a_worker_that_serves_a_bucket_learns_by_one_request_what_a_plan_changes() {
    let (mut fleet, _dir) = fleet(100, 600);
    for _ in 0..10 {
        fleet.simulate_interval().unwrap();
    }
    let at_first = fleet.update_locator().unwrap();
    assert!(at_first > 99, "{at_first} requests for the shares of all other workers");
    let mut asked = 0;
    let plans = 20;
    for _ in 0..plans {
        fleet.seal().unwrap();
        let for_itself = fleet.simulate_interval().unwrap();
        let for_others = fleet.update_locator().unwrap();
        assert!(for_others <= 1, "{for_others} requests");
        asked += for_itself + for_others;
    }
    println!("{asked} requests for {plans} plans");
    assert!(asked <= 5 * plans + plans / 2, "{asked} requests for {plans} plans");

    // It misses some plans, which change more than one share each.
    for _ in 0..5 {
        fleet.seal().unwrap();
        fleet.simulate_interval().unwrap();
    }
    let late = fleet.update_locator().unwrap();
    assert!((2..=20).contains(&late), "{late} requests after five plans");
    let plan = fleet.worker.newest_plan().unwrap();
    let shares = fleet.fleet_store().shares(plan).unwrap();
    for manifest in fleet.chain.manifests().iter().filter(|one| one.sequence <= plan.stores[0].manifests) {
        let has = |share: &Share| {
            let lists = [&share.keeps, &share.hands_over];
            lists.iter().any(|list| list.first().is_some_and(|chunks| chunks.contains(manifest.sequence)))
        };
        let others = plan.workers.iter().zip(&shares).filter(|(worker, _)| worker.name != "real");
        let wanted: Vec<&str> = others
            .filter(|(_, share)| has(share))
            .filter_map(|(worker, _)| worker.address.as_deref())
            .collect();
        let mut found =
            fleet.locator.holders_of(&format!("same://fleet/{}/records.parquet", manifest.path), |_| false);
        found.sort();
        assert_eq!(found.iter().map(|address| &**address).collect::<Vec<_>>(), wanted, "{}", manifest.path);
    }
    let path = &fleet.chain.manifests()[0].path;
    assert!(fleet.locator.holders_of(&format!("same://fleet/{path}/records.parquet"), |_| true).is_empty());
}

#[test]
fn chunks_that_were_here_before_the_fleet_count_and_leave() {
    let (mut fleet, _dir) = fleet(4, 40);
    for manifest in fleet.chain.manifests() {
        fleet.manager.download_chunk(descriptor("same://fleet", manifest).unwrap()).unwrap();
    }
    for status in fleet.manager.statuses_unready() {
        fleet.manager.wait_chunk(status.id, Duration::from_mins(1)).unwrap();
    }
    fleet.simulate_interval().unwrap();
    let heartbeat = fleet.fleet_store().heartbeat_of("real").unwrap().unwrap();
    assert_eq!(heartbeat.holds["same://fleet"].to_string(), "1-40");
    // A copy at each of four workers is one too many.
    for _ in 0..20 {
        fleet.simulate_interval().unwrap();
    }
    let here = fleet.manager.list_chunks().len();
    assert!((25..=35).contains(&here), "{here} of 40 chunks in three copies at four workers");
}
