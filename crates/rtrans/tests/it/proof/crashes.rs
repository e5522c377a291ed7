//! The power is cut at every disk call of every scene, and again while the log recovers.

mod outcomes;

use std::collections::BTreeMap;

use crate::proof::kit::{calls_to_try, seeds, small, small_1};
use crate::proof::oracle::Ended;
use crate::proof::scenes;
use crate::proof::world::{Op, World};
use host::sim::{Random, repetitions};
use rtrans::{Level, Options};

/// Returns the number of disk calls in a scene.
fn calls_of(scene: &[Op], options: &Options) -> u64 {
    let mut world = World::new(1, options.clone());
    world.open().unwrap();
    for op in scene {
        world.apply(op).unwrap();
    }
    world.end();
    world.sim.calls()
}

fn go_on(world: &mut World) {
    for op in [
        Op::Append { level: Level::Disk, bytes: 100 },
        Op::Commit { name: 0, back: 0 },
        Op::Append { level: Level::Os, bytes: 40 },
        Op::Scan,
    ] {
        world.apply(&op).unwrap();
    }
}

fn sweep(number: usize, need_compress: u16) {
    let (name, scene) = scenes::all().swap_remove(number);
    sweep_scene(name, &scene, &small(need_compress));
}

/// Runs a scene of format 1.
fn sweep_1(name: &str, need_compress: u16) {
    let scene = scenes::of_format_1().into_iter().find(|(found, _)| *found == name);
    sweep_scene(name, &scene.unwrap().1, &small_1(need_compress));
}

fn sweep_scene(name: &str, scene: &[Op], options: &Options) {
    let calls = calls_of(scene, options);
    println!("{name}: {calls} disk calls");
    for call in 1..=calls {
        for (run, seeds) in runs(repetitions(1, 16)) {
            let what = format!("scene {name:?}, power cut at call {call} of {calls}");
            let mut world = World::new(run * 1_000 + call, options.clone());
            world.watched(&what, |world| world.run_until_off(scene, call));
            world.end();
            for seed in seeds {
                let what = format!("{what}, seed {seed}");
                world
                    .fork(seed * 1_000 + call)
                    .watched(&what, |world| recover_twice(world, seed * 7_919 + call));
            }
        }
    }
}

/// Returns the seeds to try, in groups of eight for one run of a scene. A seed decides what its power cut
/// leaves.
fn runs(count: u64) -> BTreeMap<u64, Vec<u64>> {
    let mut runs = BTreeMap::<_, Vec<_>>::new();
    for seed in seeds(count) {
        runs.entry((seed - 1) / 8).or_default().push(seed);
    }
    runs
}

/// Cuts the power again during the recovery. Then lets the recovery finish, continues, and cuts once more.
fn recover_twice(world: &mut World, seed: u64) {
    world.sim.crash();
    world.end();
    let within = 1 + Random::new(seed).below(40);
    world.sim.crash_at(world.sim.calls() + within);
    drop(world.open());
    world.restart(Ended::Cut);
    go_on(world);
    world.restart(Ended::Cut);
    go_on(world);
    world.restart(Ended::Killed);
}

/// Kills the program at each call of its recovery from a power cut. The next start finishes the recovery and
/// continues, and then the power is cut.
fn kill_in_recoveries(name: &str, options: &Options, cuts: usize) {
    let (_, scene) = scenes::all().into_iter().find(|(found, _)| *found == name).unwrap();
    for call in calls_to_try(calls_of(&scene, options), cuts).step_by(cuts) {
        let mut cut = World::new(call, options.clone());
        cut.watched(&format!("scene {name:?}, cut at call {call}"), |cut| cut.run_until_off(&scene, call));
        cut.sim.crash();
        cut.end();

        for within in 1.. {
            let mut world = cut.fork(call);
            let what = format!("scene {name:?}, cut at call {call}, killed at call {within} of the start");
            let is_over = world.watched(&what, |world| {
                let killed_at = world.sim.calls() + within;
                world.sim.crash_at(killed_at);
                drop(world.open());
                let is_over = world.sim.calls() < killed_at;
                world.sim.kill();
                world.end();
                world.open().unwrap();
                // The kill changes nothing, so the rules of a power cut apply.
                let log = world.log.clone().unwrap();
                world.oracle.accept(&log, Ended::Cut);
                go_on(world);
                world.restart(Ended::Cut);
                is_over
            });
            if is_over {
                break;
            }
        }
    }
}

/// Kills the program at each call. The next one continues, and then the power is cut. Everything that the
/// second program acknowledged must be there, whatever the first one had left only in memory.
fn kill_and_cut(scenes: Vec<(&'static str, Vec<Op>)>, options: &Options) {
    for (name, scene) in scenes {
        for call in calls_to_try(calls_of(&scene, options), 7) {
            for (run, seeds) in runs(8) {
                let what = format!("scene {name:?}, killed at call {call}");
                let mut world = World::new(run * 1_000 + call, options.clone());
                world.watched(&what, |world| {
                    world.run_until_off(&scene, call);
                    world.restart(Ended::Killed);
                    go_on(world);
                    go_on(world);
                });
                for seed in seeds {
                    world.fork(seed * 1_000 + call).watched(&format!("{what}, seed {seed}"), |world| {
                        world.restart(Ended::Cut);
                        go_on(world);
                    });
                }
            }
        }
    }
}

#[test]
fn a_power_cut_after_a_kill_at_any_call_takes_nothing_that_the_next_writer_acknowledged() {
    kill_and_cut(scenes::all(), &small(0));
    kill_and_cut(scenes::of_format_1(), &small_1(0));
}

#[test]
fn a_kill_at_any_call_of_a_recovery_leaves_nothing_that_a_power_cut_brings_back() {
    kill_in_recoveries("a full file", &small(0), 1);
    kill_in_recoveries("rollbacks", &small(0), 11);
    kill_in_recoveries("a full file", &small_1(0), 3);
    kill_in_recoveries("rollbacks", &small_1(0), 3);
}

#[test]
fn a_power_cut_at_any_call_of_appends_leaves_all_that_was_acknowledged() {
    sweep(0, 0);
}

#[test]
fn a_power_cut_at_any_call_of_a_rotation_leaves_all_that_was_acknowledged() {
    sweep(1, 0);
}

#[test]
fn a_power_cut_at_any_call_of_a_large_record_leaves_all_that_was_acknowledged() {
    sweep(2, 0);
}

#[test]
fn a_power_cut_at_any_call_of_a_batch_leaves_all_of_it_or_nothing() {
    sweep(3, 0);
    sweep(3, 2);
}

#[test]
fn a_power_cut_at_any_call_of_a_trim_leaves_the_old_beginning_or_the_new_one() {
    sweep(4, 0);
}

#[test]
fn a_power_cut_at_any_call_of_a_rollback_leaves_the_old_end_or_the_new_one() {
    sweep(5, 0);
}

#[test]
fn a_power_cut_at_any_call_of_a_commit_leaves_the_old_position_or_the_new_one() {
    sweep(6, 0);
}

#[test]
fn a_power_cut_at_any_call_of_a_mark_or_a_fence_leaves_it_set_or_not() {
    sweep(7, 0);
}

#[test]
fn a_power_cut_at_any_call_of_a_close_or_an_open_loses_nothing() {
    sweep(8, 0);
}

#[test]
fn a_power_cut_at_any_call_of_positions_that_ride_together_leaves_none_after_what_was_told() {
    sweep(9, 0);
}

#[test]
fn a_power_cut_at_any_call_of_appends_of_format_1_leaves_all_that_was_acknowledged() {
    sweep_1("appends at each level", 0);
    sweep_1("large records", 0);
}

#[test]
fn a_power_cut_at_any_call_of_a_rotation_of_format_1_leaves_all_that_was_acknowledged() {
    sweep_1("a full file", 0);
}

#[test]
fn a_power_cut_at_any_call_of_a_batch_of_format_1_leaves_a_prefix_of_it() {
    sweep_1("batches and tickets", 0);
    sweep_1("batches and tickets", 1);
}

#[test]
fn a_power_cut_at_any_call_of_a_trim_of_format_1_leaves_whole_directories() {
    sweep_1("a trim", 0);
}

#[test]
fn a_power_cut_at_any_call_of_a_rollback_of_format_1_leaves_one_of_the_ends_or_one_between() {
    sweep_1("rollbacks", 0);
    sweep_1("a rollback over directories", 0);
}

#[test]
fn a_power_cut_at_any_call_of_a_commit_of_format_1_leaves_the_old_position_or_the_new_one() {
    sweep_1("positions", 0);
    sweep_1("positions on their way", 0);
}

#[test]
fn a_power_cut_at_any_call_of_a_close_or_an_open_of_format_1_loses_nothing() {
    sweep_1("closing", 0);
}
