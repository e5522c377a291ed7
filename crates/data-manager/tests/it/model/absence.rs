//! Moves parts of the data manager's tree away and back, as happens with mounts, moves and backups.

use std::io;
use std::path::{Path, PathBuf};

use host::Disk;
use host::sim::SimDisk;

use crate::model::look::patient;
use crate::model::source::{files, place};

/// The most parts that are away at once.
const ABSENT_MAX: usize = 4;

/// The part that is moved away.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Part {
    Dataset,
    Chunk,
    File,
    Record,
}

/// Everything that is away now.
#[derive(Debug, Default)]
pub(crate) struct Absence {
    /// A dataset is still in its place, but cannot be read.
    is_out_of_reach: bool,
    absent: Vec<Absent>,
    last: u64,
}

#[derive(Debug)]
struct Absent {
    /// Where it belongs. `elsewhere` is where it is now.
    home: PathBuf,
    elsewhere: PathBuf,
}

impl Absence {
    /// Moves a part of the tree away durably, if it is there. Returns whether it has.
    pub(crate) fn take(&mut self, sim: &SimDisk, number: u8, part: Part) -> bool {
        let chunk = place(number);
        let home = match part {
            Part::Dataset => chunk.iter().next().map(PathBuf::from).unwrap(),
            Part::Chunk => chunk,
            Part::File => chunk.join(files(number)[0].0),
            Part::Record => chunk.join("_chunk.json"),
        };
        let elsewhere = PathBuf::from(format!(".elsewhere-{}", self.last + 1));
        if self.is_out_of_reach
            || self.absent.len() >= ABSENT_MAX
            || shift(&sim.disk(), &home, &elsewhere).is_err()
        {
            return false;
        }
        self.last += 1;
        self.absent.push(Absent { home, elsewhere });
        true
    }

    /// Makes every access to a chunk's dataset fail.
    pub(crate) fn put_out_of_reach(&mut self, sim: &SimDisk, number: u8) -> bool {
        if self.absent.is_empty() && !self.is_out_of_reach {
            sim.put_out_of_reach(place(number).iter().next().map(Path::new));
            self.is_out_of_reach = true;
            return true;
        }
        false
    }

    /// Brings back the part that was moved last, except for files that were replaced meanwhile. Returns
    /// `None` if nothing is away.
    pub(crate) fn bring_one_back(&mut self, sim: &SimDisk) -> Option<()> {
        if std::mem::take(&mut self.is_out_of_reach) {
            sim.put_out_of_reach(None);
            return Some(());
        }
        let Absent { home, elsewhere } = self.absent.pop()?;
        let disk = sim.disk();
        merge(&disk, &elsewhere, &home).unwrap();
        patient(|| disk.remove_tree(&elsewhere)).or_else(is_absent).unwrap();
        Some(())
    }
}

fn is_absent(error: io::Error) -> io::Result<()> {
    if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) }
}

/// Moves a directory or file durably.
fn shift(disk: &Disk, from: &Path, to: &Path) -> io::Result<()> {
    disk.rename(from, to)?;
    for parent in [from.parent(), to.parent()].into_iter().flatten() {
        disk.sync_dir(parent)?;
    }
    Ok(())
}

/// Puts a tree back. A chunk that was fetched again stays as it is, and a file whose chunk is gone is
/// dropped.
fn merge(disk: &Disk, from: &Path, to: &Path) -> io::Result<()> {
    let is_in_chunk = |path: &Path| path.iter().count() > 4;
    if disk.stat(to).is_err() {
        let parent = to.parent().unwrap();
        if disk.stat(parent).is_err() {
            if is_in_chunk(to) {
                return Ok(());
            }
            disk.create_dir_all(parent)?;
            for made in parent.ancestors() {
                disk.sync_dir(made)?;
            }
        }
        return shift(disk, from, to);
    }
    if to.iter().count() >= 4 {
        return Ok(());
    }
    for entry in disk.list(from)? {
        merge(disk, &from.join(&entry.name), &to.join(&entry.name))?;
    }
    Ok(())
}
