//! Sealers, compactors and the two kinds of live readers.

use std::sync::Arc;
use std::time::Duration;

use chunk_store::Error;
use chunk_store::object_store::path::Path;
use chunk_store::object_store::{self, ObjectStore, ObjectStoreExt};
use futures_util::TryStreamExt;
use host::sim::Random;
use sealer::{Compacted, Line, LiveStore, Objects, Reading, Step, compact};
use streams::{Output, SealingMode};

use crate::bucket::{FILE, number_in, rows};
use crate::stream::{output_of, stream_on};
use crate::turns::{Gate, Start};
use crate::world::World;

/// Seals step by step. The first sealer runs in the process that writes the log.
pub(crate) fn sealer(world: &World, gate: &Gate, number: usize) {
    let plan = &world.plans[number];
    let store = world.bucket.store_behind(gate);
    let mut running: Option<(u64, Arc<Output>)> = None;
    while let Some(start) = gate.begin() {
        let before = world.before();
        running = running.filter(|(starts, _)| start == Start::Warm && *starts == before.starts);
        let (_, output) = running.get_or_insert_with(|| {
            let mut state = world.state();
            state.image.has_sealer = true;
            let stream =
                if number == 0 { state.stream.clone() } else { stream_on(&state.image.sim, &world.time).0 };
            (before.starts, output_of(&stream, plan, &store, SealingMode::Forced))
        });
        match output.seal() {
            Ok(Some(Step::Overtaken)) => world.count("overtaken sealers", 1),
            Ok(_) => {}
            Err(error) => world.expect_cause(&before, gate, &error),
        }
    }
}

pub(crate) fn compactor(world: &World, gate: &Gate, number: usize) {
    let store = world.bucket.store_behind(gate);
    let mut dice = Random::new(world.seed + number as u64);
    while gate.begin().is_some() {
        if world.state().is_calm {
            continue;
        }
        let bytes_max = 4000 + dice.below(8000);
        let compacted = compact(&world.plans[0], &store, bytes_max, &mut |compacted| {
            world.count("overtaken compactions", matches!(compacted, Compacted::Overtaken(_)).into());
        });
        if let Err(error) = compacted {
            assert!(gate.is_hit(), "a compaction fails without a cause: {error}");
        }
    }
}

/// Reads all records as `loghold read` does.
pub(crate) fn reading(world: &World, gate: &Gate, _: usize) {
    let store = world.bucket.store_behind(gate);
    while gate.begin().is_some() {
        let before = world.before();
        let mut reading = Reading::new(&store, Some((world.plans[0].clone(), world.reader())), 0..u64::MAX);
        match all_lines(&mut reading) {
            Ok(rows) => {
                let is_same_machine = world.before().starts == before.starts;
                assert!(reading.covered().lost.is_empty() || !is_same_machine, "{:?}", reading.covered());
                world.expect_table(&before, &rows);
            }
            Err(error) => world.expect_cause(&before, gate, &error),
        }
    }
}

fn all_lines(reading: &mut Reading) -> Result<Vec<u64>, Error> {
    let mut rows = Vec::new();
    while let Some(line) = reading.next_within(Duration::ZERO)? {
        match line {
            Line::Record { record, .. } => rows.push((record.id, number_in(&record.bytes))),
            Line::RolledBack { after } => rows.retain(|(id, _)| Some(*id) <= after),
            Line::Row { .. } => panic!("the plan keeps whole records"),
        }
    }
    Ok(rows.into_iter().map(|(_, number)| number).collect())
}

/// Lists the files of the table and reads them, as an engine does through `loghold serve`. The first of these
/// reads a stream, which asks the store as rarely as it may. The second one uses the library without a stream.
pub(crate) fn live_tables(world: &World, gate: &Gate, number: usize) {
    let store = world.bucket.store_behind(gate);
    let mut dice = Random::new(world.seed);
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let mut running: Option<(u64, LiveStore, Option<Arc<Output>>)> = None;
    while let Some(start) = gate.begin() {
        let before = world.before();
        running = running.filter(|(starts, ..)| start == Start::Warm && *starts == before.starts);
        let (_, live, output) = running.get_or_insert_with(|| {
            let objects = Arc::clone(&world.bucket.listed);
            let plan = world.plans[0].clone();
            if number == 1 {
                return (
                    before.starts,
                    LiveStore::new(objects, Path::default(), plan, &store, world.reader()),
                    None,
                );
            }
            let (stream, scratch) = stream_on(&world.state().image.sim, &world.time);
            let output = output_of(&stream, &plan, &store, SealingMode::External);
            let kept = Objects::new(&scratch, &world.time.clock());
            let asked = Arc::clone(&output);
            let live = LiveStore::over(
                (objects, "s3://joint"),
                (Path::default(), plan.layout),
                kept,
                Arc::new(move || asked.snapshot()),
            );
            (before.starts, live, Some(output))
        });
        if let Some(output) = output.as_ref().filter(|_| dice.below(3) == 0) {
            output.poll();
        }
        match runtime.block_on(all_rows(live)) {
            Ok(rows) => world.expect_table(&before, &rows),
            Err(error) => {
                world.count("refused tables", (!gate.is_hit()).into());
                world.expect_cause(&before, gate, &error);
            }
        }
    }
}

async fn all_rows(live: &LiveStore) -> object_store::Result<Vec<u64>> {
    let mut all = Vec::new();
    let objects: Vec<_> = live.list(None).try_collect().await?;
    for object in objects.iter().filter(|object| object.location.filename() == Some(FILE)) {
        all.extend(rows(live.get(&object.location).await?.bytes().await?));
    }
    Ok(all)
}
