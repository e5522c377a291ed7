//! Reads all records in order, and then only those of one type of 100.

use std::time::Instant;

use rtrans::{Level, Log, TypeNo};

use super::{filled, fresh};
use crate::Outcome;
use crate::args::Options;
use crate::machine::{remove_dir, seconds_since};
use crate::raw::Laid;
use crate::records::{RECORD_BYTES, Records};
use crate::report::{Bound, Sheet};
use crate::rivals::loghold::{FORMAT_2, Loghold, fill_typed, scan_batches};
use crate::rivals::{Ability, Rival, all};

const FULL: &str = "scan";
const BASE: &str = "raw memcpy + CRC";
const TYPES: u64 = 100;

/// The best of this many turns counts. Other users of the memory bus can only slow a scan down, for about a
/// second.
const TURNS: usize = 5;

/// Scans once. Returns how many records were read in a second.
type Measure<'a> = Box<dyn FnMut() -> Outcome<f64> + 'a>;

/// The number of records of one type in a row, in the log that has them in runs.
const RUN: u64 = 4_096;

const TYPED_RUNS: &str = "1 type of 100, runs of 4,096";
const TYPED_MIXED: &str = "1 type of 100, one by one";
const TYPED_NONE: &str = "a type that is not there";

pub(crate) fn run(options: &Options, sheet: &mut Sheet) -> Outcome<()> {
    let records = Records::new(RECORD_BYTES);
    let count = options.scaled(1_000_000);
    let dir = fresh(options)?;
    full(options, sheet, (&records, count))?;
    typed(options, sheet, (&records, count))?;
    remove_dir(&dir)
}

fn full(options: &Options, sheet: &mut Sheet, (records, count): (&Records, u64)) -> Outcome<()> {
    let dir = super::place(options);
    let laid = Laid::new(records, count);
    let raw = dir.join("raw");
    laid.write(&raw)?;
    let mut contestants: Vec<Box<dyn Rival>> =
        vec![Box::new(Loghold::format_2()), Box::new(Loghold::format_1())];
    contestants.extend(all(options, Ability::Scan));
    let mut measures: Vec<(&str, Measure<'_>)> = vec![
        ("raw memcpy", Box::new(|| Ok(laid.copy()))),
        (BASE, Box::new(|| Ok(laid.copy_and_check()))),
        ("raw validating, memory", Box::new(|| laid.validate())),
        ("raw validating, file", Box::new(|| Laid::validate_file(&raw))),
    ];
    for (name, mut peer) in filled(sheet, &contestants, &dir, (records, count)) {
        measures.push((
            name,
            Box::new(move || {
                let begin = Instant::now();
                let found = peer.scan()?;
                let rate = found as f64 / seconds_since(begin);
                if found == count { Ok(rate) } else { Err(format!("returned {found} of {count}").into()) }
            }),
        ));
    }
    for round in 0..options.shared.rounds {
        let mut best = vec![Ok(0.0_f64); measures.len()];
        for _ in 0..TURNS {
            for (best, (_, measure)) in best.iter_mut().zip(&mut measures) {
                let rate = measure().map_err(|error| error.to_string());
                *best = best.clone().and_then(|best| rate.map(|rate| best.max(rate)));
            }
        }
        for (best, (name, _)) in best.into_iter().zip(&measures) {
            sheet.attempt(round, (FULL, name, "1/s"), || best.map_err(Into::into));
        }
    }
    sheet.beside(FULL, FULL, BASE);
    sheet.remark("walrus is left out: it reads each record once");
    sheet.goal("G10", (FULL, FORMAT_2), Bound::AtLeast(0.95));
    Ok(())
}

/// Opens a log whose records have 100 types, in runs of this length.
fn typed_log(options: &Options, name: &str, run: u64, (records, count): (&Records, u64)) -> Outcome<Log> {
    let log = Loghold::format_2().log(&super::place(options).join(name))?;
    let types = 0..u32::try_from(TYPES)?;
    let typed = types.cycle().flat_map(|type_no| std::iter::repeat_n(TypeNo(type_no), run as usize));
    fill_typed(&log, typed.zip((0..count).map(|number| records.get(number))))?;
    // With this append the last file is unsealed, as in a running log.
    log.append_at(Level::Os, TypeNo(0), b"the last one")?;
    Ok(log)
}

fn typed(options: &Options, sheet: &mut Sheet, (records, count): (&Records, u64)) -> Outcome<()> {
    let runs = typed_log(options, "runs", RUN, (records, count))?;
    let mixed = typed_log(options, "mixed", 1, (records, count))?;
    for round in 0..options.shared.rounds {
        for (what, log, type_no) in
            [(TYPED_RUNS, &runs, 7), (TYPED_MIXED, &mixed, 7), (TYPED_NONE, &mixed, 4_711)]
        {
            sheet.attempt(round, (&format!("all before: {what}"), FORMAT_2, "ms"), || {
                let begin = Instant::now();
                scan_batches(log)?;
                Ok(seconds_since(begin) * 1e3)
            });
            sheet.attempt(round, (what, FORMAT_2, "ms"), || {
                let begin = Instant::now();
                let mut found = 0;
                for record in log.reader().scan(..).types([TypeNo(type_no)]) {
                    std::hint::black_box(record?);
                    found += 1;
                }
                let milliseconds = seconds_since(begin) * 1e3;
                let expected = if type_no < 100 { count / TYPES * 9 / 10 } else { 0 };
                if found < expected || (expected == 0 && found > 0) {
                    return Err(format!("returned {found} records").into());
                }
                Ok(milliseconds)
            });
        }
    }
    for what in [TYPED_RUNS, TYPED_MIXED, TYPED_NONE] {
        sheet.beside(what, &format!("all before: {what}"), FORMAT_2);
    }
    sheet.goal("G11", (TYPED_RUNS, FORMAT_2), Bound::AtMost(0.05));
    sheet.goal("G11", (TYPED_MIXED, FORMAT_2), Bound::AtMost(0.05));
    Ok(())
}
