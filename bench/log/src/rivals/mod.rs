//! The contestants, including Loghold's log, behind one small trait. A contestant is measured only for what
//! it can do.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::Outcome;
use crate::args::Options;
use crate::machine::{find_program, seconds_since};
use crate::records::Records;

mod commitlog;
mod fjall;
pub(crate) mod group;
pub(crate) mod loghold;
pub(crate) mod lone;
mod nats;
mod okaywal;
pub(crate) mod raft_engine;
mod redb;
mod redis;
mod walrus;

/// The variable with the directory that walrus uses.
pub(crate) const WALRUS_DIR: &str = "WALRUS_DATA_DIR";

/// The number of appends between two looks at the clock.
const SLICE: u64 = 512;

/// What a contestant can do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ability {
    /// Append without a sync.
    Buffered,
    /// Append with a sync, from any number of threads.
    Durable,
    /// Keep many durable appends of one thread in flight.
    Pipelined,
    /// Read by number.
    Read,
    /// Read everything in order.
    Scan,
    /// Open an existing log, and report how many records it has.
    Reopen,
}

/// The reason for opening a contestant. Some need different settings for each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Buffered,
    Durable,
}

pub(crate) trait Rival {
    /// Its name and version.
    fn name(&self) -> &'static str;
    /// What it can do.
    fn abilities(&self) -> &'static [Ability];
    /// Opens a log in a directory.
    fn open(&self, dir: &Path, purpose: Purpose) -> Outcome<Box<dyn Peer>>;
}

/// An open log of a contestant.
pub(crate) trait Peer: Sync {
    /// Appends `count` records from number `from`, one by one, without a sync.
    fn append_buffered(&mut self, _records: &Records, _from: u64, _count: u64) -> Outcome<()> {
        Err("can not append without a sync".into())
    }

    /// Passes all appended records to the operating system.
    fn flush(&mut self) -> Outcome<()> {
        Ok(())
    }

    /// Appends many records that will be read later, in the fastest way that it has.
    fn fill(&mut self, records: &Records, count: u64) -> Outcome<()> {
        self.append_buffered(records, 0, count)?;
        self.flush()
    }

    /// Appends one record, and returns once it is on disk. Each thread has a number.
    fn append_durable(&self, _thread: usize, _bytes: &[u8]) -> Outcome<()> {
        Err("can not append with a sync".into())
    }

    /// Appends from one thread for a while, with at most `in_flight` records that are not on disk yet.
    /// Returns the number of records.
    fn append_pipelined(&self, _records: &Records, _in_flight: usize, _span: Duration) -> Outcome<u64> {
        Err("can not keep appends in flight".into())
    }

    /// Reads the records with these numbers, counted from 0. Returns their size in bytes.
    fn read_random(&mut self, _numbers: &[u64]) -> Outcome<u64> {
        Err("can not read by number".into())
    }

    /// Reads all records. Returns their number.
    fn scan(&mut self) -> Outcome<u64> {
        Err("can not read in order".into())
    }

    /// Returns the number of records that were there when the log was opened.
    fn found(&self) -> Outcome<u64> {
        Err("can not count".into())
    }
}

/// The results of appending durably.
#[derive(Debug)]
pub(crate) struct Durable {
    pub(crate) per_second: f64,
    /// Nanoseconds of each append.
    pub(crate) latencies: Vec<u32>,
}

/// Returns the rivals that can do this, without our own log.
pub(crate) fn all(options: &Options, ability: Ability) -> Vec<Box<dyn Rival>> {
    if !options.shared.has_rivals {
        return Vec::new();
    }
    let mut rivals: Vec<Box<dyn Rival>> = vec![
        Box::new(raft_engine::RaftEngine),
        Box::new(okaywal::OkayWal),
        Box::new(fjall::Fjall),
        Box::new(walrus::Walrus),
        Box::new(commitlog::CommitLog),
        Box::new(redb::Redb),
    ];
    if let Some(program) = find_program("redis-server") {
        rivals.push(Box::new(redis::Redis { program }));
    }
    if let Some(program) = find_program("nats-server") {
        rivals.push(Box::new(nats::Nats::new(program)));
    }
    rivals.retain(|rival| {
        let is_wanted = options.who.as_ref().is_none_or(|who| rival.name().contains(who.as_str()));
        is_wanted && rival.abilities().contains(&ability)
    });
    rivals
}

/// Returns the reasons why rivals are left out.
pub(crate) fn left_out(options: &Options) -> Vec<&'static str> {
    let mut reasons = Vec::new();
    if !options.shared.has_rivals {
        return reasons;
    }
    if find_program("redis-server").is_none() {
        reasons.push("Redis Streams: left out, redis-server is not installed");
    }
    match find_program("nats-server") {
        None => reasons.push("NATS JetStream: left out, nats-server is not installed"),
        Some(program) => reasons.extend(nats::Nats::new(program).lacks()),
    }
    reasons
}

/// Appends one by one without a sync until all records are appended or the time is over. Returns how many
/// were appended in a second.
pub(crate) fn buffered(peer: &mut dyn Peer, records: &Records, count: u64, limit: Duration) -> Outcome<f64> {
    let begin = Instant::now();
    let mut done = 0;
    while done < count && begin.elapsed() < limit {
        let slice = SLICE.min(count - done);
        peer.append_buffered(records, done, slice)?;
        done += slice;
    }
    peer.flush()?;
    Ok(done as f64 / seconds_since(begin))
}

/// Appends durably with several threads for a while.
pub(crate) fn durable(
    peer: &dyn Peer,
    records: &Records,
    threads: usize,
    span: Duration,
) -> Outcome<Durable> {
    let barrier = std::sync::Barrier::new(threads);
    let work = |thread: usize| -> Outcome<(Vec<u32>, f64)> {
        let mut latencies = Vec::new();
        barrier.wait();
        let begin = Instant::now();
        let mut number = thread as u64 * 131;
        let mut before = begin;
        while before.duration_since(begin) < span {
            peer.append_durable(thread, records.get(number))?;
            let now = Instant::now();
            latencies.push(u32::try_from((now - before).as_nanos()).unwrap_or(u32::MAX));
            before = now;
            number += 1;
        }
        Ok((latencies, (before - begin).as_secs_f64()))
    };
    let results: Vec<Outcome<(Vec<u32>, f64)>> = std::thread::scope(|scope| {
        let handles: Vec<_> = (0..threads)
            .map(|thread| {
                let work = &work;
                scope.spawn(move || work(thread))
            })
            .collect();
        let ended = handles.into_iter().map(|handle| handle.join());
        ended.map(|result| result.unwrap_or_else(|_| Err("it panicked".into()))).collect()
    });
    let (mut latencies, mut longest) = (Vec::new(), 0.0_f64);
    for result in results {
        let (mut some, seconds) = result?;
        latencies.append(&mut some);
        longest = longest.max(seconds);
    }
    Ok(Durable { per_second: latencies.len() as f64 / longest, latencies })
}
