//! Enumerates all outcomes of a power failure where that is feasible: each sector, length and directory entry may
//! survive separately. Prints how many power failures were tested exhaustively, and how many only partly.

use host::sim::Random;
use rtrans::Options;

use super::{calls_of, go_on};
use crate::proof::kit::{calls_to_try, seeds, setting, small, small_1};
use crate::proof::oracle::Ended;
use crate::proof::scenes;
use crate::proof::world::{Op, World};

/// For each seed of a run, this many outcomes of one power cut are tested. If there are more, only some are
/// chosen.
const OUTCOMES_OF_SEED: u64 = 32;

/// A choice has a part of that number: one in this many.
const CHOICE: u64 = 32;

/// The tests so far.
#[derive(Debug, Default)]
struct Tried {
    /// Power cuts with all outcomes tested, and the number of these outcomes.
    whole_points: u64,
    whole_outcomes: u64,
    /// The other power cuts, and the number of chosen outcomes.
    part_points: u64,
    part_outcomes: u64,
}

/// Returns the number of calls that have changed the disk. Between two of them, a power cut has the same
/// outcomes.
fn changes(world: &World) -> usize {
    let is_change = |line: &&String| {
        let verb = line.split(' ').nth(1).unwrap_or_default();
        !["read", "open", "list", "stat", "len", "map", "evict", "begin_sync", "space"].contains(&verb)
            || line.contains(" open Create ")
    };
    world.sim.trace().iter().filter(is_change).filter(|line| !line.ends_with("the machine is off")).count()
}

/// Returns the outcomes to test: all, or a choice that includes the first and the last. If there are more than a
/// few, one in every `LOGHOLD_OUTCOME_STRIDE` is tested.
fn chosen(all: u64, most: u64, seed: u64) -> Vec<u64> {
    if all <= OUTCOMES_OF_SEED {
        return (0..all).collect();
    }
    let stride = usize::try_from(setting("LOGHOLD_OUTCOME_STRIDE", 3)).unwrap();
    if all <= most {
        return (0..all).step_by(stride).collect();
    }
    let mut random = Random::new(seed);
    [0, all - 1].into_iter().chain((0..most / CHOICE).step_by(stride).map(|_| random.below(all))).collect()
}

fn try_each(name: &str, scene: &[Op], options: &Options) -> Tried {
    let most = seeds(64).len() as u64 * OUTCOMES_OF_SEED;
    let mut tried = Tried::default();
    let mut before = None;
    for call in calls_to_try(calls_of(scene, options), 6) {
        let mut world = World::new(1, options.clone());
        world.run_until_off(scene, call);
        world.end();
        let now = Some((changes(&world), format!("{:?}", world.oracle)));
        if now == before {
            continue;
        }
        before = now;

        let all = world.sim.outcomes();
        let outcomes = chosen(all, most, call);
        let mut count = 0;
        for outcome in &outcomes {
            let Some(mut cut) = world.cut_as(*outcome) else { continue };
            count += 1;
            cut.watched(
                &format!("scene {name:?}, power cut at call {call}, outcome {outcome} of {all}"),
                |cut| {
                    // The power is already off.
                    cut.restart_after(Ended::Closed, Ended::Cut);
                    go_on(cut);
                    cut.restart(Ended::Cut);
                },
            );
        }

        if all <= most {
            tried.whole_points += 1;
            tried.whole_outcomes += count;
        } else {
            tried.part_points += 1;
            tried.part_outcomes += count;
        }
    }

    println!("{name}: {tried:?}");
    tried
}

/// Tests every second scene, so that two tests can share them.
fn sweep(scenes: Vec<(&'static str, Vec<Op>)>, from: usize, options: &Options) {
    let mut all = Tried::default();
    for (name, scene) in scenes.into_iter().skip(from).step_by(2) {
        let tried = try_each(name, &scene, options);
        all.whole_points += tried.whole_points;
        all.whole_outcomes += tried.whole_outcomes;
        all.part_points += tried.part_points;
        all.part_outcomes += tried.part_outcomes;
    }
    println!("{all:?}");
    assert!(all.whole_points > all.part_points, "most power cuts have few outcomes: {all:?}");
}

#[test]
#[ignore = "long sweep"]
fn every_outcome_of_a_power_cut_leaves_all_that_was_acknowledged() {
    sweep(scenes::all(), 0, &small(0));
}

#[test]
#[ignore = "long sweep"]
fn every_outcome_of_a_power_cut_in_the_other_scenes_leaves_all_that_was_acknowledged() {
    sweep(scenes::all(), 1, &small(0));
}

#[test]
#[ignore = "long sweep"]
fn every_outcome_of_a_power_cut_of_format_1_leaves_all_that_was_acknowledged() {
    sweep(scenes::of_format_1(), 0, &small_1(0));
}

#[test]
#[ignore = "long sweep"]
fn every_outcome_of_a_power_cut_of_format_1_in_the_other_scenes_leaves_all_that_was_acknowledged() {
    sweep(scenes::of_format_1(), 1, &small_1(0));
}
