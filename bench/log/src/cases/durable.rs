//! Measures appends with a sync: by 1, 8 and 64 threads that wait, and by one thread that keeps 1,024 appends
//! in flight.
//!
//! A disk may become twice as fast within a second. So all contestants are open at once, and take short
//! turns.

use std::path::Path;
use std::time::{Duration, Instant};

use super::{fresh, put_aside};
use crate::Outcome;
use crate::args::Options;
use crate::machine::{percentile, seconds_since};
use crate::records::{RECORD_BYTES, Records};
use crate::report::{Bound, Sheet};
use crate::rivals::group::Group;
use crate::rivals::loghold::{FORMAT_1, FORMAT_2, Loghold};
use crate::rivals::lone::Lone;
use crate::rivals::{Ability, Peer, Purpose, Rival, all, durable, left_out, raft_engine};

/// The number of appends that the single thread keeps in flight.
const IN_FLIGHT: usize = 1_024;

/// The number of turns that each contestant has in a round.
const TURNS: usize = 12;

/// The contestant whose appends, one at a time, all others are compared with.
const BASE: &str = "raw pre-zeroed";

/// How the records arrive.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Load {
    Threads(usize),
    InFlight(usize),
}

pub(crate) fn run(options: &Options, sheet: &mut Sheet) -> Outcome<()> {
    let cases = [
        ("G3", "durable, 1 producer", Load::Threads(1), 1.0),
        ("G4", "durable, 8 producers", Load::Threads(8), 1.8),
        ("G5", "durable, 64 producers", Load::Threads(64), 2.2),
        ("G6", "durable, 1 producer, 1024 in flight", Load::InFlight(IN_FLIGHT), 250.0),
    ];
    for (goal, what, load, bound) in cases {
        compare(options, sheet, (what, load))?;
        sheet.beside(what, &base_of(what), BASE);
        // Waiting producers are judged beside the best other log, and appends in flight beside the raw loop.
        let judged = if matches!(load, Load::Threads(_)) {
            let ratio = format!("{what}, beside the best other log");
            sheet.beside_best_rival((what, FORMAT_2), &ratio);
            ratio
        } else {
            what.to_owned()
        };
        sheet.goal(goal, (&judged, FORMAT_2), Bound::AtLeast(bound));
        if matches!(load, Load::Threads(2..)) {
            let ratio = format!("{what}, format 1 beside raft-engine");
            sheet.beside_rival((what, FORMAT_1), raft_engine::NAME, &ratio);
            sheet.goal(goal, (&ratio, FORMAT_1), Bound::AtLeast(1.0));
        }
    }
    for reason in left_out(options) {
        sheet.remark(reason);
    }
    Ok(())
}

/// Returns the name of the line with the raw appends that took turns with this comparison.
fn base_of(what: &str) -> String {
    format!("{what}: pwrite + fdatasync")
}

fn compare(options: &Options, sheet: &mut Sheet, (what, load): (&str, Load)) -> Outcome<()> {
    let dir = fresh(options)?;
    let ability = if matches!(load, Load::Threads(_)) { Ability::Durable } else { Ability::Pipelined };
    let mut contestants: Vec<Box<dyn Rival>> =
        vec![Box::new(Group), Box::new(Loghold::format_2()), Box::new(Loghold::format_1())];
    if load == Load::Threads(1) {
        contestants.push(Box::new(Lone { is_zeroed: false }));
    }
    contestants.extend(all(options, ability));
    contestants.retain(|contestant| contestant.abilities().contains(&ability));
    let base = Lone { is_zeroed: true };
    let lone = Load::Threads(1);
    let mut peers = vec![Turns::open(&base, &dir, (base_of(what), lone))?];
    for contestant in &contestants {
        match Turns::open(contestant.as_ref(), &dir, (what.to_owned(), load)) {
            Ok(peer) => peers.push(peer),
            Err(error) => sheet.remark(format!("{}: {error}", contestant.name())),
        }
    }
    let records = Records::new(RECORD_BYTES);
    let span = options.span(600) / TURNS as u32;
    for round in 0..options.shared.rounds {
        for _ in 0..TURNS {
            for peer in &mut peers {
                peer.take(&records, span);
            }
        }
        for peer in &mut peers {
            peer.report(sheet, round);
        }
    }
    drop(peers);
    put_aside(options)
}

/// A contestant, and its results in the turns of a round.
struct Turns {
    name: &'static str,
    what: String,
    load: Load,
    peer: Box<dyn Peer>,
    count: u64,
    seconds: f64,
    latencies: Vec<u32>,
    failure: Option<String>,
}

impl Turns {
    fn open(rival: &dyn Rival, dir: &Path, (what, load): (String, Load)) -> Outcome<Turns> {
        let name = rival.name();
        let dir = dir.join(name.replace(' ', "-"));
        std::fs::create_dir_all(&dir)?;
        let peer = rival.open(&dir, Purpose::Durable)?;
        Ok(Turns { name, what, load, peer, count: 0, seconds: 0.0, latencies: Vec::new(), failure: None })
    }

    fn take(&mut self, records: &Records, span: Duration) {
        let begin = Instant::now();
        let taken = match self.load {
            Load::InFlight(count) => self.peer.append_pipelined(records, count, span),
            Load::Threads(threads) => durable(self.peer.as_ref(), records, threads, span).map(|mut done| {
                let count = done.latencies.len() as u64;
                self.latencies.append(&mut done.latencies);
                count
            }),
        };
        self.seconds += seconds_since(begin);
        match taken {
            Ok(count) => self.count += count,
            Err(error) => self.failure = Some(error.to_string()),
        }
    }

    fn report(&mut self, sheet: &mut Sheet, round: usize) {
        let count = std::mem::take(&mut self.count);
        let seconds = std::mem::take(&mut self.seconds);
        let mut latencies = std::mem::take(&mut self.latencies);
        sheet.attempt(round, (&self.what, self.name, "1/s"), || match self.failure.take() {
            Some(failure) => Err(failure.into()),
            None => Ok(count as f64 / seconds),
        });
        if self.load == Load::Threads(1) {
            let p50 = percentile(&mut latencies, 0.5) / 1e3;
            sheet.put(round, &format!("{}, p50", self.what), self.name, "us", p50);
        }
    }
}
