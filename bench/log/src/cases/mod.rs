//! The cases that can be measured, one file for each.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::Outcome;
use crate::args::Options;
use crate::machine;
use crate::records::{RECORD_BYTES, Records};
use crate::report::Sheet;
use crate::rivals::lone::Lone;
use crate::rivals::{Peer, Purpose, Rival, durable};

mod buffered;
mod cursors;
mod durable;
mod follow;
mod idle;
mod open;
mod pressure;
mod read;
mod recover;
mod rotation;
mod scan;
mod seed;
mod space;

pub(crate) use recover::one_file;

/// Runs the case with this name.
pub(crate) fn run(case: &str, options: &Options, sheet: &mut Sheet) -> Outcome<()> {
    let result = match case {
        "buffered" => buffered::run(options, sheet),
        "durable" => durable::run(options, sheet),
        "rotation" => rotation::run(options, sheet),
        "pressure" => pressure::run(options, sheet),
        "read" => read::run(options, sheet),
        "scan" => scan::run(options, sheet),
        "recover" => recover::run(options, sheet),
        "open" => open::run(options, sheet),
        "space" => space::run(options, sheet),
        "idle" => idle::run(options, sheet),
        "follow" => follow::run(options, sheet),
        "cursors" => cursors::run(options, sheet),
        "seed" => seed::run(options, sheet),
        "faults" => crate::faults::run(options, sheet),
        "clean" => machine::remove_dir(&options.shared.dir),
        other => Err(format!("there is no case {other}").into()),
    };
    if case != "clean" {
        put_aside(options)?;
    }
    result
}

/// Returns the directory of the contestant that is measured now.
fn place(options: &Options) -> PathBuf {
    options.shared.dir.join("now")
}

/// Returns the directory that keeps the files of measured contestants until all cases are over.
///
/// A file system that has just removed many files may take ten times as long to create new ones. That would
/// slow down the next contestant.
pub(crate) fn aside(options: &Options) -> PathBuf {
    options.shared.dir.join("aside")
}

/// Returns an empty directory for the next contestant.
fn fresh(options: &Options) -> Outcome<PathBuf> {
    put_aside(options)?;
    let dir = place(options);
    std::fs::create_dir_all(&dir)?;
    Ok(dir)
}

/// Moves a contestant's files aside. Large files are removed instead: they are few, and others need the disk
/// too.
fn put_aside(options: &Options) -> Outcome<()> {
    let dir = place(options);
    if dir.exists() {
        machine::remove_large(&dir)?;
        std::fs::create_dir_all(aside(options))?;
        std::fs::rename(dir, aside(options).join(machine::nanoseconds().to_string()))?;
    }
    Ok(())
}

/// Opens a contestant in an empty directory, measures it, and moves its files aside.
fn with<T>(
    options: &Options,
    rival: &dyn Rival,
    purpose: Purpose,
    measure: impl FnOnce(&mut dyn Peer, &Path) -> Outcome<T>,
) -> Outcome<T> {
    let dir = fresh(options)?;
    let mut peer = rival.open(&dir, purpose)?;
    let result = measure(peer.as_mut(), &dir);
    drop(peer);
    put_aside(options)?;
    result
}

/// Returns the nanoseconds of each raw append, one after the other in a zeroed file.
fn raw_latencies(options: &Options, span: Duration) -> Outcome<Vec<u32>> {
    with(options, &Lone { is_zeroed: true }, Purpose::Durable, |peer, _| {
        Ok(durable(peer, &Records::new(RECORD_BYTES), 1, span)?.latencies)
    })
}

/// Opens and fills every contestant in a directory of its own. A contestant that fails is named and left out.
fn filled(
    sheet: &mut Sheet,
    contestants: &[Box<dyn Rival>],
    dir: &Path,
    (records, count): (&Records, u64),
) -> Vec<(&'static str, Box<dyn Peer>)> {
    let mut peers = Vec::new();
    for (place, rival) in contestants.iter().enumerate() {
        let fill = || -> Outcome<Box<dyn Peer>> {
            let dir = dir.join(place.to_string());
            std::fs::create_dir_all(&dir)?;
            let mut peer = rival.open(&dir, Purpose::Buffered)?;
            peer.fill(records, count)?;
            Ok(peer)
        };
        match fill() {
            Ok(peer) => peers.push((rival.name(), peer)),
            Err(error) => sheet.remark(format!("{}: {error}", rival.name())),
        }
    }
    peers
}
