//! Measures what a thousand idle logs with an open consumer each cost their program, and how long one takes to rest
//! and to continue.

use std::fs;
use std::time::{Duration, Instant};

use rtrans::{Log, TypeNo};

use super::fresh;
use crate::Outcome;
use crate::args::Options;
use crate::machine::{percentile, space};
use crate::report::{Bound, Sheet};

const LOGS: u64 = 1_000;

/// Each log gets this many records of this length, by tickets, so that it has needed its own thread.
const RECORDS: usize = 100;
const RECORD: [u8; 128] = [7; 128];

/// Longer than the threads of a log wait for work.
const PAUSE: Duration = Duration::from_millis(500);

const WHO: &str = "loghold, at rest";

pub(crate) fn run(options: &Options, sheet: &mut Sheet) -> Outcome<()> {
    let dir = fresh(options)?;
    let count = options.shared.scaled(LOGS, 10);
    let before = costs()?;
    let (mut logs, mut consumers) = (Vec::new(), Vec::new());
    for number in 0..count {
        let log = Log::open(dir.join(number.to_string()), rtrans::Options::default())?;
        for _ in 0..RECORDS {
            drop(log.append_async(TypeNo(1), &RECORD)?);
        }
        log.sync()?;
        let mut consumer = log.consumer("reader")?;
        let last = consumer.next_batch(RECORDS)?.pop().ok_or("the consumer finds no record")?;
        consumer.commit(last.id)?;
        log.rest()?;
        logs.push(log);
        consumers.push(consumer);
    }
    std::thread::sleep(PAUSE);
    let names = [
        ("memory", "MiB"),
        ("memory without mapped files", "MiB"),
        ("threads", "threads"),
        ("file handles", "handles"),
    ];
    for ((what, unit), (after, before)) in names.into_iter().zip(costs()?.into_iter().zip(before)) {
        sheet.put(0, &format!("{what} of {count} idle logs"), WHO, unit, after - before);
    }
    let disk = format!("disk of {count} idle logs");
    sheet.put(0, &disk, WHO, "MiB", space(&dir)?.1 as f64 / f64::from(1 << 20));
    sheet.goal("G19", (&disk, WHO), Bound::AtMost(count as f64));
    let (mut appends, mut rests) = (Vec::new(), Vec::new());
    for log in &logs {
        appends.push(micros(|| log.append(TypeNo(1), &RECORD).map(drop))?);
        rests.push(micros(|| log.rest())?);
    }
    sheet.put(0, "the first durable append after a rest, median", WHO, "us", percentile(&mut appends, 0.5));
    sheet.put(0, "the next rest, median", WHO, "us", percentile(&mut rests, 0.5));
    Ok(())
}

/// Returns the resident memory of this process in MiB with and without mapped files, its threads, and its file handles.
fn costs() -> Outcome<[f64; 4]> {
    let status = fs::read_to_string("/proc/self/status")?;
    let number = |name: &str| -> Outcome<f64> {
        let value = status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
        Ok(value.ok_or(format!("the system does not report {name}"))?.parse()?)
    };
    let handles = fs::read_dir("/proc/self/fd")?.count() as f64;
    Ok([number("VmRSS:")? / 1024.0, number("RssAnon:")? / 1024.0, number("Threads:")?, handles])
}

fn micros(call: impl FnOnce() -> Result<(), rtrans::Error>) -> Outcome<u32> {
    let began = Instant::now();
    call()?;
    Ok(u32::try_from(began.elapsed().as_micros())?)
}
