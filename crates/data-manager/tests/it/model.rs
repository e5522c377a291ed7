//! Compares the data manager with a plain map, on a simulated disk and a scripted source: random calls, faults, crashes
//! and restarts. Every seed is printed. `LOGHOLD_SEED` runs one seed, and `LOGHOLD_STEPS` sets the total number of
//! steps.

mod absence;
mod crowd;
mod leases;
mod look;
mod oracle;
mod race;
mod regressions;
mod source;
mod sweep;
mod walk;
mod world;

use host::sim::{Fault, repetitions};

use sweep::{SCENES, cut_power_at_every_call, fail_every_call};
use walk::Walk;

/// The steps of one walk.
const STEPS_PER_SEED: u64 = 2_000;

fn number_from(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|text| text.parse().expect("a number"))
}

#[test]
fn any_sequence_of_calls_faults_and_crashes_ends_in_what_the_last_calls_said() {
    let steps = number_from("LOGHOLD_STEPS").unwrap_or(repetitions(6_000, 100_000));
    let seeds = match number_from("LOGHOLD_SEED") {
        Some(seed) => seed..seed + 1,
        None => 1..1 + steps.div_ceil(STEPS_PER_SEED),
    };
    for seed in seeds {
        println!("LOGHOLD_SEED={seed}");
        Walk::new(seed).run(STEPS_PER_SEED.min(steps));
    }
}

#[test]
fn the_same_seed_tells_the_same_story() {
    let story = |seed: u64| {
        let mut walk = Walk::new(seed).telling_all();
        walk.run(1_000);
        walk.story
    };
    for seed in 1..=repetitions(1, 8) {
        println!("LOGHOLD_SEED={seed}");
        let one = story(seed);
        let other = story(seed);
        for (one, other) in one.iter().zip(&other) {
            assert_eq!(one, other);
        }
        assert_eq!(one.len(), other.len());
    }
}

#[test]
#[ignore = "long sweep"]
fn a_power_cut_at_any_disk_call_breaks_no_promise() {
    for scene in &SCENES {
        let calls = cut_power_at_every_call(scene, repetitions(1, 3));
        println!("{}: {calls} calls", scene.name);
    }
}

#[test]
#[ignore = "long sweep"]
fn a_disk_call_that_fails_breaks_no_promise() {
    for scene in &SCENES {
        for fault in [Fault::Eio, Fault::Enospc, Fault::Emfile] {
            fail_every_call(scene, fault);
        }
    }
}
