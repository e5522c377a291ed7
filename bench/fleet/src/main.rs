//! Measures a fleet: `cargo xtask bench fleet [OPTION...]`.
//!
//! `placement` puts a million chunks on 2,000 uneven workers in 50 racks, which are then 90 % full. Then 20
//! workers are lost, 100 join, and there are 2 % more chunks. The bytes that move are compared with the least
//! that have to move.
//!
//! `worker` counts the requests and the memory of one worker in fleets of growing size.

mod hashing;
mod worker;

use std::alloc::System;
use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Instant;

use bench_kit::args::Shared;
use bench_kit::report::{Bound, Sheet};
use bench_kit::{Outcome, machine};
use fleet::placement::{Chunk, Fleet, Replica, Replicas, WorkerSpec, Availability};

use cap::Cap;

use crate::hashing::{Hashing, Way, mix};

const USAGE: &str =
    "usage: cargo xtask bench fleet [placement] [worker] [--json] [--rounds N] [--scale X] [--no-rivals]";
const OURS: &str = "loghold";

/// Counts bytes, and lets the system grow a buffer in its place. A copy would add to the peak of the process.
#[global_allocator]
static MEMORY: Cap<System> = Cap::new(System, usize::MAX);

/// A way to place chunks on workers, given where they are now.
trait Placer {
    fn name(&self) -> &'static str;
    fn place(&self, chunks: &[Chunk], sites: &[WorkerSpec], now: Replicas) -> Replicas;
}

struct Ours;

impl Placer for Ours {
    fn name(&self) -> &'static str {
        OURS
    }

    fn place(&self, chunks: &[Chunk], sites: &[WorkerSpec], now: Replicas) -> Replicas {
        let successors = BTreeMap::new();
        let fleet = Fleet { chunks, successors: &successors, workers: sites, moves_bytes_max: u64::MAX };
        fleet::placement::place(fleet, now).replicas
    }
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words = arguments.split_first().filter(|(name, _)| *name == "fleet").map(|(_, rest)| rest);
    let options = words.ok_or_else(|| USAGE.to_owned()).and_then(|words| {
        Shared::new(3, "/tmp").parse(words, &["placement", "worker"], &[], |_, _| Ok(false))
    });
    bench_kit::end(match options {
        Ok(options) => bench_kit::measure(&options, |case, sheet| match case {
            "worker" => worker::measure(&options, sheet),
            _ => measure(&options, sheet),
        }),
        Err(reason) => Err(format!("{reason}\n\n{USAGE}").into()),
    })
}

fn measure(options: &Shared, sheet: &mut Sheet) -> Outcome<()> {
    let rivals: [Box<dyn Placer>; 3] =
        [Box::new(Hashing(Way::Ring)), Box::new(Hashing(Way::Rendezvous)), Box::new(Hashing(Way::Bounded))];
    for round in 0..options.rounds {
        story(options, &Ours, round, sheet);
        // The rivals run once: they are slow, and only their time would differ between rounds.
        for rival in rivals.iter().filter(|_| options.has_rivals && round == 0) {
            story(options, rival.as_ref(), round, sheet);
        }
    }
    for what in ["a loss", "a join", "growth"] {
        sheet.goal("moved", (&format!("moved after {what}, beside the least"), OURS), Bound::AtMost(1.005));
        sheet.goal("even", (&format!("fullest beside the mean after {what}"), OURS), Bound::AtMost(1.02));
        sheet.goal("time", (&format!("time for {what}"), OURS), Bound::AtMost(2.0));
    }
    sheet.goal("memory", ("memory at most", OURS), Bound::AtMost(120.0));
    Ok(())
}

/// Plays the events in order. Each one starts from the result of the one before.
fn story(options: &Shared, placer: &dyn Placer, round: usize, sheet: &mut Sheet) {
    // Resets the peak memory of the process. Where this fails, the figure is too high.
    std::fs::write("/proc/self/clear_refs", "5").unwrap_or_default();
    let mut chunks: Vec<Chunk> = (0..options.scaled(1_000_000, 1_000)).map(chunk).collect();
    let workers = options.scaled(2_000, 20);
    let all = bytes(&chunks);
    let mut sites: Vec<WorkerSpec> = (0..workers).map(|number| site(number, all * 10 / 9 / workers)).collect();
    let mut now = held(placer.place(&chunks, &sites, Replicas::gather(chunks.len(), |_| {})));
    for what in ["a loss", "a join", "growth"] {
        let before = stored(&chunks, &sites, &now);
        let least = match what {
            "a loss" => {
                let lost = workers / 100;
                sites.iter_mut().take(lost as usize).for_each(|site| site.availability = Availability::Lost);
                before.iter().take(lost as usize).sum()
            }
            "a join" => {
                let joined = workers / 20;
                sites.extend((workers..workers + joined).map(|number| site(number, all * 10 / 9 / workers)));
                let share = capacity(&sites[workers as usize..]) as f64 / capacity(&sites) as f64;
                (before.iter().sum::<u64>() as f64 * share) as u64
            }
            _ => {
                let old = chunks.len() as u64;
                let new: Vec<Chunk> = (old..old + old / 50).map(chunk).collect();
                chunks.extend(&new);
                now = again(chunks.len(), &now, |replica| replica);
                bytes(&new)
            }
        };
        let old = again(chunks.len(), &now, |replica| replica);
        let began = Instant::now();
        let planned = placer.place(&chunks, &sites, now);
        sheet.put(round, &format!("time for {what}"), placer.name(), "s", machine::seconds_since(began));
        // Our plan removes a copy only after the new one is in place, so a second plan has to follow.
        now = held(placer_end(placer, &chunks, &sites, planned));
        let beside = moved(&chunks, &old, &now) as f64 / least as f64;
        drop(old);
        sheet.put(round, &format!("moved after {what}, beside the least"), placer.name(), "x", beside);
        let after = stored(&chunks, &sites, &now);
        let mean = after.iter().sum::<u64>() as f64 / capacity(&sites) as f64;
        let here = sites.iter().zip(&after).filter(|(site, _)| site.availability == Availability::Available);
        let fullest = here.map(|(site, stored)| *stored as f64 / site.capacity as f64).fold(0.0, f64::max);
        sheet.put(
            round,
            &format!("fullest beside the mean after {what}"),
            placer.name(),
            "x",
            fullest / mean,
        );
    }
    sheet.put(round, "memory at most", placer.name(), "MB", memory_max());
}

fn placer_end(placer: &dyn Placer, chunks: &[Chunk], sites: &[WorkerSpec], planned: Replicas) -> Replicas {
    if placer.name() == OURS { placer.place(chunks, sites, held(planned)) } else { planned }
}

fn chunk(number: u64) -> Chunk {
    // Around 200 MB, and as uneven as real chunks: the product of four random factors.
    let chance = |salt: u64| (mix(number << 8 | salt) >> 40) as f64 / (1 << 24) as f64;
    let factor = (0..4).map(|salt| 0.6 + chance(salt)).product::<f64>();
    let dataset = number * 40 / 1_000_000;
    Chunk { bytes: (140e6 * factor) as u64, copies: 3 + (mix(dataset) % 8) as u32 }
}

fn site(number: u64, mean: u64) -> WorkerSpec {
    let capacity = mean / 1000 * (500 + mix(number ^ 0xca9a) % 1000);
    WorkerSpec { capacity, rack: (number % 50) as u32, availability: Availability::Available }
}

fn bytes(chunks: &[Chunk]) -> u64 {
    chunks.iter().map(|chunk| chunk.bytes * u64::from(chunk.copies)).sum()
}

fn capacity(sites: &[WorkerSpec]) -> u64 {
    sites.iter().filter(|site| site.availability == Availability::Available).map(|site| site.capacity).sum()
}

fn again(chunks: usize, replicas: &Replicas, change: impl Fn(Replica) -> Replica) -> Replicas {
    Replicas::gather(chunks, |tell| {
        for chunk in 0..replicas.chunks() {
            replicas.of(chunk).iter().for_each(|replica| tell(chunk, change(*replica)));
        }
    })
}

/// Returns the copies after the workers have carried out the plan.
fn held(planned: Replicas) -> Replicas {
    again(planned.chunks(), &planned, Replica::held)
}

fn stored(chunks: &[Chunk], sites: &[WorkerSpec], replicas: &Replicas) -> Vec<u64> {
    let mut stored = vec![0; sites.len()];
    for (number, chunk) in chunks.iter().enumerate() {
        replicas.of(number).iter().for_each(|replica| stored[replica.worker()] += chunk.bytes);
    }
    stored
}

fn moved(chunks: &[Chunk], old: &Replicas, new: &Replicas) -> u64 {
    let is_new = |chunk: usize, replica: &Replica| {
        !old.of(chunk).iter().any(|before| before.worker() == replica.worker())
    };
    let count = |(number, chunk): (usize, &Chunk)| {
        new.of(number).iter().filter(|replica| is_new(number, replica)).count() as u64 * chunk.bytes
    };
    chunks.iter().enumerate().map(count).sum()
}

/// Returns the peak memory of the process in MB, including the chunks and workers of this benchmark.
fn memory_max() -> f64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap_or_default();
    line.split_whitespace().next().and_then(|kib| kib.parse::<f64>().ok()).unwrap_or_default() * 1024.0 / 1e6
}
