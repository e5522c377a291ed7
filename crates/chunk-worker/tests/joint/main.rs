//! A seeded simulation of the whole path from an append to a table. A `Stream` takes the writes, while two each of
//! sealers, compactors, followers and live readers run concurrently. The seed injects trims, rollbacks, restores from
//! backups, lost logs, failovers, lost responses, kills and power cuts.
//!
//! The invariant: every acknowledged record is in the table exactly once, or an error names the reason.
//! `LOGHOLD_SEED` repeats one run, and `LOGHOLD_SEEDS` sets how many there are.

#![cfg(test)]

mod actors;
mod bucket;
mod followers;
mod operator;
mod stream;
mod turns;
mod upkeep;
mod world;

use std::collections::BTreeMap;

use host::sim::{Random, repetitions};

use crate::actors::{compactor, live_tables, reading, sealer};
use crate::followers::follower;
use crate::operator::Operator;
use crate::turns::{Fate, Gate, Turns};
use crate::world::World;

const SEEDS: u64 = 24;
const STEPS: usize = 150;

/// The work of a process. The number tells the two of a kind apart.
type Actor = fn(&World, &Gate, usize);

const ACTORS: [Actor; 9] =
    [sealer, sealer, compactor, compactor, follower, follower, reading, live_tables, live_tables];

/// Runs one seed, and returns how often each thing happened.
fn run(seed: u64) -> BTreeMap<&'static str, u64> {
    println!("LOGHOLD_SEED={seed}");
    let mut dice = Random::new(seed);
    let world = World::new(seed, &mut dice);
    std::thread::scope(|scope| {
        let mut turns = Turns::default();
        for (number, actor) in ACTORS.into_iter().enumerate() {
            let world = &world;
            turns.start(scope, move |gate| actor(world, gate, number % 2));
        }
        let mut operator = Operator::new(&world);
        // Each run has fast and slow processes, so that some miss much of what the others do.
        let weights: Vec<u64> =
            (0..ACTORS.len()).map(|number| if number < 2 { 4 } else { 1 } + dice.below(4)).collect();
        let tickets: Vec<usize> =
            (0..).zip(weights).flat_map(|(actor, weight)| (0..weight).map(move |_| actor)).collect();
        for _ in 0..STEPS {
            operator.act(&mut dice);
            for _ in 0..2 {
                let actor = tickets[usize::try_from(dice.below(tickets.len() as u64)).unwrap()];
                for _ in 0..=dice.below(16) {
                    let fates = [Fate::Refused, Fate::AnswerLost, Fate::Killed];
                    let fate = fates.get(usize::try_from(dice.below(200)).unwrap());
                    turns.give(actor, fate.copied().unwrap_or(Fate::Well));
                }
            }
        }
        // When the faults end, nothing may be left of them.
        (0..ACTORS.len()).for_each(|actor| turns.finish(actor));
        operator.calm_down();
        for actor in 0..ACTORS.len() {
            turns.give(actor, Fate::Killed);
            turns.finish(actor);
        }
        operator.expect_all_sealed();
    });
    world.counts()
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap())
}

/// Runs seeds, and asserts that each `expected` event has happened. The suite stops when it has seen each once. `prove`
/// runs all `seeds`, and needs each event `times_min` times.
fn sweep(run: fn(u64) -> BTreeMap<&'static str, u64>, seeds: u64, expected: &[&str], times_min: u64) {
    if let Some(seed) = number("LOGHOLD_SEED") {
        println!("{:?}", run(seed));
        return;
    }
    let wanted = number("LOGHOLD_SEEDS");
    let may_stop_early = repetitions(wanted.is_none(), false);
    let times_min = repetitions(1, times_min);
    let mut all: BTreeMap<&str, u64> = BTreeMap::new();
    let mut rare = expected.to_vec();
    for seed in 0..wanted.unwrap_or(seeds) {
        for (what, count) in run(seed) {
            *all.entry(what).or_default() += count;
        }
        println!("after seed {seed}: {all:?}");
        rare.retain(|what| all.get(what).is_none_or(|count| *count < times_min));
        if may_stop_early && rare.is_empty() {
            break;
        }
    }
    assert!(rare.is_empty(), "the runs had too few of {rare:?}: {all:?}");
}

#[test]
#[ignore = "long sweep"]
fn every_acknowledged_record_is_in_the_table_once_or_an_error_names_the_reason() {
    let expected = [
        "chunks",
        "compactions",
        "overtaken compactions",
        "overtaken sealers",
        "tables",
        "refused tables",
        "whole holds",
        "trimmed records",
        "rollbacks",
        "forced rollbacks",
        "restored backups",
        "lost logs",
        "take-overs",
        "continuations",
        "kills",
        "power cuts",
    ];
    sweep(run, SEEDS, &expected, 5);
}

#[test]
#[ignore = "long sweep"]
fn the_same_seed_gives_the_same_run() {
    assert_eq!(run(1), run(1));
}
