//! `DiskUsage`: the total length of a log's files. It is measured once, and then follows the writer's changes.

use std::collections::BTreeMap;
use std::path::Path;

use host::{Disk, Kind, if_exists};

use crate::error::Error;
use crate::names::number_of;
use crate::parameters::Parameters;
use crate::positions::TRANSID;

/// The lengths of all files of a log, except for the prepared one.
#[derive(Debug, Default)]
pub(super) struct DiskUsage {
    /// The length of each data file plus that of its index, by the file's number.
    numbered: BTreeMap<u64, u64>,
    /// The sum of `numbered`, and of the lengths of all other files.
    total: u64,
}

impl DiskUsage {
    /// Measures the log's directory. No background job may be running.
    pub(super) fn measure(disk: &Disk, parameters: &Parameters) -> Result<DiskUsage, Error> {
        let mut usage = DiskUsage::default();
        let mut dirs = vec![Path::new("").to_owned()];
        while let Some(dir) = dirs.pop() {
            // Consumers in other processes may remove their files meanwhile.
            for entry in if_exists(disk.list(&dir))?.unwrap_or_default() {
                let path = dir.join(&entry.name);
                if entry.kind == Kind::Dir {
                    if is_own_dir(&path) {
                        dirs.push(path);
                    }
                } else if let Some(stat) = if_exists(disk.stat(&path))? {
                    match file_number(&path, parameters) {
                        Some(number) => usage.add(number, stat.len),
                        None => usage.total += stat.len,
                    }
                }
            }
        }
        Ok(usage)
    }

    pub(super) fn total(&self) -> u64 {
        self.total
    }

    /// Counts a new data file, or its index.
    pub(super) fn add(&mut self, number: u64, bytes: u64) {
        *self.numbered.entry(number).or_default() += bytes;
        self.total += bytes;
    }

    /// Stops counting a part of a data file.
    pub(super) fn subtract(&mut self, number: u64, bytes: u64) {
        let counted = self.numbered.entry(number).or_default();
        let bytes = bytes.min(*counted);
        *counted -= bytes;
        self.total -= bytes;
    }

    /// Returns what deleting the files with these numbers would free.
    pub(super) fn bytes_of(&self, numbers: std::ops::Range<u64>) -> u64 {
        self.numbered.range(numbers).map(|(_, bytes)| bytes).sum()
    }

    /// Stops counting the files before `kept`, which were deleted.
    pub(super) fn remove_before(&mut self, kept: u64) {
        self.total -= self.bytes_of(0..kept);
        self.numbered = self.numbered.split_off(&kept);
    }
}

/// Returns false for a directory such as `lost+found`, which may not even be readable.
fn is_own_dir(path: &Path) -> bool {
    path.to_str().is_some_and(|path| path.starts_with(TRANSID) || number_of::<u64>(path).is_some())
}

/// Returns the number of a data file or an index, or `None` for any other file.
fn file_number(path: &Path, parameters: &Parameters) -> Option<u64> {
    let (dir, name) = path.to_str()?.split_once('/')?;
    let in_dir = name.strip_prefix("data.").or_else(|| name.strip_prefix("index."))?;
    number_of::<u64>(dir)?
        .checked_mul(parameters.index_file_num_per_dir.into())?
        .checked_add(number_of(in_dir)?)
}
