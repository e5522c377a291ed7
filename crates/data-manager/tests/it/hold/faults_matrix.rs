//! Tests every fault of the origin on each file of a chunk, once and always. Within a time limit, each chunk
//! must be complete or have failed with a reason. Wrong bytes must never get a final name.

use std::collections::HashMap;
use std::sync::Mutex;

use crate::hold::fixture::faults::{Case, Fate, damages, refusals};
use crate::hold::fixture::{PATIENCE, Said, Stock, World, assert_nothing_wrong, first_outcomes, stocked};
use data_manager::data_chunk::ChunkId;
use data_manager::event::Event;
use origin::Plan;

const ITEMS: [(&str, u64); 3] = [("a.parquet", 3_000), ("b.parquet", 60_000), ("c.parquet", 30_000)];

/// The number of holds at a time. They mostly wait.
const APART_MAX: usize = 8;

/// One chunk with the fault that is caused, and the expected result.
struct Trial {
    stock: Stock,
    said: Said,
    what: String,
    fate: Fate,
}

/// Returns every fault on every file. The kinds of descriptors take turns.
fn trials(cases: &[Case], is_always: bool) -> Vec<(Trial, String, Plan)> {
    let mut trials = Vec::new();
    for case in cases {
        for (place, (name, _)) in ITEMS.iter().enumerate() {
            let number = u32::try_from(trials.len()).unwrap() + 1;
            let stock = Stock::new(number, &ITEMS);
            let said = case.seen_with[(place + trials.len() / 3) % case.seen_with.len()];
            let what = format!("{:?} on {} ({said:?}), always: {is_always}", case.fault, name);
            let path = stock.path(place);
            let (plan, fate) = if is_always {
                (Plan::always(case.fault.clone()), case.always)
            } else {
                (Plan::first(1, case.fault.clone()), case.once)
            };
            trials.push((Trial { stock, said, what, fate }, path, plan));
        }
    }
    trials
}

/// Runs each trial with a hold and a source of its own. A permanent fault makes the hold leave the source
/// alone, and then only one chunk at a time tests whether the source works again.
fn run_apart(cases: &[Case]) {
    let planned = Mutex::new(trials(cases, true));
    std::thread::scope(|scope| {
        for _ in 0..APART_MAX {
            scope.spawn(|| {
                while let Some(trial) = take(&planned) {
                    run(vec![trial]);
                }
            });
        }
    });
}

fn take<T>(planned: &Mutex<Vec<T>>) -> Option<T> {
    planned.lock().unwrap().pop()
}

/// Runs all trials at once on one hold. The fault of one chunk must not affect another chunk.
fn run(planned: Vec<(Trial, String, Plan)>) {
    let stock: Vec<Stock> = planned.iter().map(|(trial, _, _)| trial.stock.clone()).collect();
    let world: World = stocked(&stock);
    let hold = world.open();
    let mut watch = hold.watch();
    let mut trials = Vec::new();
    for (trial, path, plan) in planned {
        world.origin.set_fault(&path, plan);
        hold.download_chunk(trial.stock.chunk(&world.origin, trial.said)).unwrap();
        trials.push(trial);
    }
    let ids: Vec<ChunkId> = trials.iter().map(|trial| trial.stock.id()).collect();
    let mut outcomes: HashMap<ChunkId, Event> = HashMap::new();
    for event in first_outcomes(&mut watch, &ids) {
        if let Event::Ready(id) | Event::Failed { id, .. } = event {
            outcomes.entry(id).or_insert(event);
        }
    }
    let mut wrong = Vec::new();
    for trial in &trials {
        let outcome = &outcomes[&trial.stock.id()];
        match (trial.fate, outcome) {
            (Fate::Either | Fate::Whole, Event::Ready(_)) => {}
            // It may fail first, but only once.
            (Fate::Whole, Event::Failed { .. }) => {
                if let Err(error) = hold.wait_chunk(trial.stock.id(), PATIENCE) {
                    wrong.push(format!("{}: {error}", trial.what));
                }
            }
            (Fate::Either, Event::Failed { reason, .. }) if reason.contains("http://") => {}
            (Fate::Failed(text), Event::Failed { reason, .. })
                if reason.contains(text)
                    && (reason.contains("http://") || reason.contains("temporarily skipped")) => {}
            (_, outcome) => wrong.push(format!("{}: {outcome:?}", trial.what)),
        }
    }
    assert!(wrong.is_empty(), "{} of {}:\n{}", wrong.len(), trials.len(), wrong.join("\n"));
    assert_nothing_wrong(&hold, &stock);
}

#[test]
#[ignore = "long sweep"]
fn a_refusal_that_strikes_once_costs_a_try_and_no_wrong_byte() {
    run(trials(&refusals(), false));
}

#[test]
#[ignore = "long sweep"]
fn a_refusal_that_strikes_always_ends_with_its_reason() {
    run_apart(&refusals());
}

#[test]
#[ignore = "long sweep"]
fn a_damage_that_strikes_once_costs_a_try_and_no_wrong_byte() {
    run(trials(&damages(), false));
}

#[test]
#[ignore = "long sweep"]
fn a_damage_that_strikes_always_ends_whole_or_with_its_reason() {
    run_apart(&damages());
}
