//! Checks that the directory of a store exists, for commands that only read it.
//!
//! Opening a store would create the directory. A misspelt name would then look like a store without any
//! chunks.

use std::path::{Path, PathBuf};

use chunk_store::missing_dir;
use host::{Disk, Kind};

use crate::process::exit::{Exit, Failure, Outcome};
use data_manager::suggestion::nearest;

/// Fails if the store is a directory that does not exist.
pub(crate) fn expect_store(store: &str) -> Outcome<()> {
    let Some(path) = missing_dir(store) else { return Ok(()) };
    let failure = Failure::new(Exit::NotFound, format!("there is no directory {}", path.display()));
    Err(match meant(&path) {
        Some(meant) => failure.hint(format!("did you mean {}?", meant.display())),
        None => failure.hint("`loghold seal` makes it when it seals the first chunk"),
    })
}

/// Guesses what was meant: returns the path with its first missing name replaced by a similar one, if that
/// exists.
fn meant(path: &Path) -> Option<PathBuf> {
    let there = path.ancestors().find(|above| above.is_dir())?;
    let mut absent = path.strip_prefix(there).ok()?.components();
    let name = absent.next()?.as_os_str().to_str()?;
    let entries = Disk::open(there).ok()?.list(Path::new("")).ok()?;
    let dirs = entries.iter().filter(|entry| entry.kind == Kind::Dir);
    let known: Vec<&str> = dirs.filter_map(|entry| entry.name.to_str()).collect();
    let meant = there.join(nearest(name, &known)?).join(absent.as_path());
    meant.is_dir().then_some(meant)
}
