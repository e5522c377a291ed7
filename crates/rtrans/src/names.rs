//! Lists numbered files and directories, such as `0/data.3`, which both formats use.

use std::io;
use std::path::Path;
use std::str::FromStr;

use host::{Disk, Kind};

/// Parses a number as this program writes it: without a sign and without leading zeros.
pub(crate) fn number_of<T: FromStr + ToString>(text: &str) -> Option<T> {
    text.parse().ok().filter(|number: &T| number.to_string() == text)
}

/// Returns the sorted numbers of the entries of this kind that are named `prefix` plus a number. Other entries do not
/// belong to the log.
pub(crate) fn numbered<T: FromStr + ToString + Ord>(
    disk: &Disk,
    dir: &Path,
    kind: Kind,
    prefix: &str,
) -> io::Result<Vec<T>> {
    let entries = disk.list(dir)?.into_iter().filter(|entry| entry.kind == kind);
    let mut numbers: Vec<T> =
        entries.filter_map(|entry| number_of(entry.name.to_str()?.strip_prefix(prefix)?)).collect();
    numbers.sort_unstable();
    Ok(numbers)
}
