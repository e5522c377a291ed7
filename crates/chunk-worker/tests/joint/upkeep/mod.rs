//! A seeded simulation of table maintenance (upkeep). Two each of sealers, keepers and followers run concurrently
//! with a manual compaction, erasures, pins and queries. Before any request, a process may stall for several grace
//! periods, lose the response, or be killed.
//!
//! An oracle (`Judge`) keeps the true manifest chain, which no process can see, and checks the store after each change.

mod actors;
mod cases;
mod judge;
mod stalls;
mod store;

use std::collections::BTreeMap;
use std::time::Duration;

use host::sim::Random;

use crate::sweep;
use crate::turns::{Fate, Gate, Turns};
use crate::upkeep::actors::{Site, compactor, eraser, follower, keeper, query, sealer};

const SEEDS: u64 = 20;

/// How many seconds the faults last, and how long the calm after them is.
const SECONDS: u64 = 700;
const CALM_SECONDS: u64 = 5 * GRACE.as_secs();
const GRACE: Duration = Duration::from_secs(30);

type Actor = fn(&Site, &Gate, usize);

/// Each with the seconds between two of its turns, on average.
const ACTORS: [(Actor, u64); 9] = [
    (sealer, 2),
    (sealer, 4),
    (keeper, 2),
    (keeper, 3),
    (follower, 8),
    (follower, 30),
    (compactor, 10),
    (eraser, 12),
    (query, 3),
];

/// Runs one seed, and returns how often each thing happened.
fn run(seed: u64) -> BTreeMap<&'static str, u64> {
    println!("LOGHOLD_SEED={seed}");
    let mut dice = Random::new(seed);
    let site = Site::new(seed, &mut dice);
    let stall_every = [6, 12, 30][usize::try_from(dice.below(3)).unwrap()];
    std::thread::scope(|scope| {
        let mut turns = Turns::default();
        let mut stalled_until = [0; ACTORS.len()];
        for (number, (actor, _)) in ACTORS.into_iter().enumerate() {
            let site = &site;
            turns.start(scope, move |gate| actor(site, gate, number % 2));
        }
        for second in 0..SECONDS {
            site.pass_second(&mut dice);
            for (actor, (_, every)) in ACTORS.into_iter().enumerate() {
                if stalled_until[actor] > second || dice.below(every) > 0 {
                    continue;
                }
                if take_turns(&mut turns, actor, &site, &mut dice, stall_every) {
                    stalled_until[actor] = second + dice.below(6 * GRACE.as_secs());
                }
            }
        }
        site.calm_down();
        (0..ACTORS.len()).for_each(|actor| turns.finish(actor));
        site.seal_last();
        for _ in (0..CALM_SECONDS).step_by(10) {
            site.time.advance(Duration::from_secs(10));
            for actor in 0..ACTORS.len() {
                turns.give(actor, Fate::Well);
                turns.finish(actor);
            }
        }
        site.expect_tidy();
    });
    site.bucket.judge().counts.clone()
}

/// Lets a process send some requests. Returns whether it then stalls, which is likeliest before a dangerous request.
fn take_turns(turns: &mut Turns, actor: usize, site: &Site, dice: &mut Random, stall_every: u64) -> bool {
    for _ in 0..=dice.below(24) {
        let faults = [Fate::Refused, Fate::AnswerLost, Fate::Killed];
        turns.give(
            actor,
            faults.get(usize::try_from(dice.below(500)).unwrap()).copied().unwrap_or(Fate::Well),
        );
        let danger = std::mem::take(&mut site.bucket.judge().danger);
        if dice.below(100 * stall_every) <= danger {
            return true;
        }
        if turns.is_between_work(actor) {
            break;
        }
    }
    false
}

#[test]
#[ignore = "long sweep"]
fn upkeep_loses_no_row_brings_none_back_and_leaves_no_dead_file() {
    let expected = [
        "chunks",
        "merges",
        "epochs",
        "expired chunks",
        "erasures",
        "removed orphans",
        "numbers won again",
        "queries",
        "long queries that failed",
        "equal holds",
    ];
    sweep(run, SEEDS, &expected, 3);
}
