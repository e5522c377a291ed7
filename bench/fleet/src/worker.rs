//! Counts the requests and the memory of one worker, whose share stays the same size while its fleet grows.

use bench_kit::args::Shared;
use bench_kit::report::{Bound, Sheet};
use bench_kit::{Outcome, machine};
use chunk_worker::SimulatedFleet;

use crate::MEMORY;

/// The workers of each fleet and the chunks of its store. Each chunk has three copies.
const FLEETS: [(u64, u64); 3] = [(10, 10_000), (100, 100_000), (1_000, 1_000_000)];

/// Rounds that are played first, so that each chunk has its place.
const ROUNDS_BEFORE: usize = 10;

/// The number of plans whose requests are counted. Each has one new chunk.
const PLANS: u64 = 10;

pub(crate) fn measure(options: &Shared, sheet: &mut Sheet) -> Outcome<()> {
    for (workers, chunks) in FLEETS {
        let chunks = options.scaled(chunks, workers * 10);
        let dir = options.dir.join("bench-fleet");
        machine::fresh_dir(&dir)?;
        let mut fleet = SimulatedFleet::new(&dir, workers, chunks)?;
        for _ in 0..ROUNDS_BEFORE {
            fleet.simulate_interval()?;
        }
        fleet.update_locator()?;
        let (mut idle, mut asked, mut asked_to_serve) = (0, 0, 0);
        for _ in 0..PLANS {
            idle += fleet.simulate_interval()?;
        }
        for _ in 0..PLANS {
            fleet.seal()?;
            asked += fleet.simulate_interval()?;
            asked_to_serve += fleet.update_locator()?;
        }
        let held = fleet.hold.list_chunks().len();
        let who = format!("{workers} workers, {chunks} chunks");
        sheet.put(0, "requests in 30 s without a new plan", &who, "", idle as f64 / PLANS as f64);
        sheet.put(0, "requests of a worker for a plan", &who, "", asked as f64 / PLANS as f64);
        let serving = (asked + asked_to_serve) as f64 / PLANS as f64;
        sheet.put(0, "requests of a worker that serves a bucket", &who, "", serving);
        sheet.put(0, "chunks of the worker", &who, "", held as f64);
        let with_holders = MEMORY.allocated();
        fleet.reset_locator();
        let before = MEMORY.allocated();
        let holders = with_holders.saturating_sub(before);
        sheet.put(0, "further memory if it serves a bucket", &who, "MB", holders as f64 / 1e6);
        let _others = fleet.without_worker();
        let bytes = before.saturating_sub(MEMORY.allocated());
        machine::remove_dir(&dir)?;
        sheet.put(0, "memory of the worker", &who, "MB", bytes as f64 / 1e6);
        if workers == 1_000 {
            sheet.goal("requests", ("requests of a worker that serves a bucket", &who), Bound::AtMost(5.0));
        }
    }
    Ok(())
}
