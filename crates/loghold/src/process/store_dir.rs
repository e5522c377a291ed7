//! Checks that the directory of a local store exists, for commands that only read it.
//!
//! Opening a store would create the directory, so a mistyped path would look like an empty store.

use std::path::{Path, PathBuf};

use chunk_store::missing_dir;
use host::{Disk, Kind};

use crate::process::exit::{CommandError, CommandResult, Exit};
use data_manager::suggestion::nearest;

/// Fails if the store is a directory that does not exist.
pub(crate) fn ensure_store_exists(store: &str) -> CommandResult<()> {
    let Some(path) = missing_dir(store) else { return Ok(()) };
    let failure = CommandError::new(Exit::NotFound, format!("there is no directory {}", path.display()));
    Err(match suggest_path(&path) {
        Some(similar) => failure.hint(format!("did you mean {}?", similar.display())),
        None => failure.hint("`loghold seal` creates the directory when it seals the first chunk"),
    })
}

/// Suggests a correction for a mistyped path: replaces its first missing component with a similar name, if the result
/// exists.
fn suggest_path(path: &Path) -> Option<PathBuf> {
    let existing = path.ancestors().find(|ancestor| ancestor.is_dir())?;
    let mut missing = path.strip_prefix(existing).ok()?.components();
    let name = missing.next()?.as_os_str().to_str()?;
    let entries = Disk::open(existing).ok()?.list(Path::new("")).ok()?;
    let dirs = entries.iter().filter(|entry| entry.kind == Kind::Dir);
    let names: Vec<&str> = dirs.filter_map(|entry| entry.name.to_str()).collect();
    let suggestion = existing.join(nearest(name, &names)?).join(missing.as_path());
    suggestion.is_dir().then_some(suggestion)
}
