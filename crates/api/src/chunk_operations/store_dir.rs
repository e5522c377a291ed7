//! Checks the path of a local store, for commands that inspect or repair a store and never create one.
//!
//! Any directory opens as a store, and opening creates a missing one, so a wrong path would look like an empty store.

use std::path::{Path, PathBuf};

use chunk_store::missing_dir;
use cli::args::settings::STREAMS_MARKER_FILE;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::secrets::redact_urls;
use data_manager::suggestion::nearest;
use host::{Disk, Kind};
use streams::{Identity, NodeConfig};
use url::Url;

/// Fails if the store is a directory that does not exist, or is a server's data directory.
pub fn ensure_store_exists(store: &str) -> CommandResult<()> {
    ensure_not_data_dir(store)?;
    let Some(path) = missing_dir(store) else { return Ok(()) };
    let failure = CommandError::new(Exit::NotFound, format!("there is no directory {}", path.display()));
    Err(match suggest_path(&path) {
        Some(similar) => failure.hint(format!("did you mean {}?", similar.display())),
        None => failure.hint("`loghold seal` creates the directory when it seals the first chunk"),
    })
}

/// Fails if the store is the data directory of `loghold serve DIR`. The hint names that server's store.
pub fn ensure_not_data_dir(store: &str) -> CommandResult<()> {
    let Some(dir) = local_path(store).filter(|dir| dir.join(STREAMS_MARKER_FILE).is_file()) else {
        return Ok(());
    };
    let claim = Identity::read(&dir).ok().flatten().and_then(|identity| identity.claim);
    let actual = match claim.map(|claim| claim.store) {
        Some(Some(url)) if local_path(&url).as_ref() == Some(&dir) => return Ok(()),
        Some(Some(url)) => redact_urls(&url),
        Some(None) => dir.join(NodeConfig::STORE).display().to_string(),
        None => format!("the server's --store, by default {}", dir.join(NodeConfig::STORE).display()),
    };
    let message = format!("{} is a server's data directory, not a store", dir.display());
    Err(CommandError::new(Exit::NotFound, message).hint(format!(
        "its store is {actual}; `loghold stream show NAME` prints the store of a single table"
    )))
}

fn local_path(store: &str) -> Option<PathBuf> {
    Url::parse(store).ok().filter(|url| url.scheme() == "file")?.to_file_path().ok()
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
