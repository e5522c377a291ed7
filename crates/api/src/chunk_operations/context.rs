//! Opens the data manager for a command, or finds the server that has it open.

use std::collections::HashSet;
use std::error::Error as _;
use std::path::Path;

use cli::args::settings::Settings;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::header_file::HeaderWatcher;
use cli::process::stop_signal::Cancellation;
use cli::terminal::notes::Notes;
use data_manager::error::{Error, ErrorKind};
use data_manager::options::Options;
use data_manager::{DataManagerImpl, Parts};
use host::{Disk, Entry, Kind};
use tokio::sync::watch;
use url::Url;

use crate::chunk_operations::client::OperationClient;
use crate::chunk_operations::file_list::remove_stale_lists;
use crate::chunk_operations::operation::{HoldAccess, OperationContext};
use crate::health::Health;

/// The subdirectory of a data directory that holds the chunk index. It exists once a data manager has opened the data
/// directory.
const CATALOGUE: &str = ".catalogue";

/// The settings and the message sink that all commands on the hold need.
#[derive(Debug, Clone)]
pub struct Context {
    /// The resolved global options.
    pub settings: Settings,
    /// Where messages for the user go.
    pub notes: Notes,
}

impl Context {
    /// Creates a context whose messages go to stderr.
    pub fn new(settings: Settings) -> Context {
        Context { notes: Notes::new(&settings), settings }
    }

    /// Returns access to the hold through the server that has it open. If there is no such server, opens the hold in
    /// this process with `open`.
    pub fn access(
        &self,
        open: impl FnOnce(&Context) -> CommandResult<DataManagerImpl>,
    ) -> CommandResult<HoldAccess> {
        if let Some(owner) = OperationClient::find(self.settings.data_dirs()) {
            return Ok(HoldAccess::Remote(owner, Box::new(self.clone())));
        }
        let Context { settings, notes } = self.clone();
        let work = OperationContext {
            manager: open(self)?,
            settings,
            notes,
            pending_downloads: None,
            cancellation: Cancellation::default(),
            health: Health::default(),
            lag: watch::Sender::default(),
        };

        let manager = work.manager.clone();
        let watcher =
            HeaderWatcher::start(self.settings.header_file(), move |headers| manager.set_headers(headers))?;
        Ok(HoldAccess::Local(Box::new(work), watcher))
    }

    /// Opens the hold: locks the data directories and loads the catalogue.
    pub fn open_manager(&self) -> CommandResult<DataManagerImpl> {
        ensure_data_dirs(&self.settings)?;
        self.open_or_create()
    }

    /// Opens the hold for a read-only command. Falls back to reading the data directories without locking them if
    /// another process has the lock, if the disk is not writable, or if another program created the directory.
    pub fn open_for_reading(&self) -> CommandResult<DataManagerImpl> {
        ensure_data_dirs(&self.settings)?;
        let options = self.settings.manager_options()?;
        ensure_distinct_data_dirs(&self.settings)?;
        if self.settings.data_dirs().iter().all(|dir| dir.join(CATALOGUE).exists()) {
            match DataManagerImpl::open_with(options.clone(), self.settings.manager_parts()) {
                Err(error) if is_locked_or_read_only(&error) => {}
                opened => {
                    let manager = opened.map_err(|error| open_error(&self.settings, error))?;
                    remove_stale_lists(&manager, self.settings.data_dirs());
                    return Ok(manager);
                }
            }
        }
        Ok(DataManagerImpl::look(options)?)
    }

    /// Opens a read-only view of the published chunks, for a command that polls. Takes no lock, so other commands can
    /// use the data directories meanwhile.
    pub fn open_unlocked(&self) -> CommandResult<DataManagerImpl> {
        ensure_data_dirs(&self.settings)?;
        Ok(DataManagerImpl::look(self.settings.manager_options()?)?)
    }

    /// Like [`Context::open_or_create`], for downloads from a store that the user names. A local store enables the
    /// `file://` source, which is safe because manifests name only plain files inside the store.
    pub fn open_for_store(&self, store: &Url) -> CommandResult<DataManagerImpl> {
        let is_local = store.scheme() == "file";
        let parts =
            if is_local { Settings::manager_parts_with_files() } else { self.settings.manager_parts() };
        open_or_create_manager(&self.settings, self.settings.with_headers()?.manager_options()?, parts)
    }

    /// Like [`Context::open_manager`], but creates data directories that do not exist.
    pub fn open_or_create(&self) -> CommandResult<DataManagerImpl> {
        let options = self.settings.with_headers()?.manager_options()?;
        open_or_create_manager(&self.settings, options, self.settings.manager_parts())
    }
}

/// Opens a hold, and creates missing data directories. Also removes the temporary lists of chunk files that killed
/// `loghold with` processes have left.
pub fn open_or_create_manager(
    settings: &Settings,
    options: Options,
    parts: Parts,
) -> CommandResult<DataManagerImpl> {
    ensure_distinct_data_dirs(settings)?;
    let manager = DataManagerImpl::open_with(options, parts).map_err(|error| open_error(settings, error))?;
    remove_stale_lists(&manager, settings.data_dirs());
    Ok(manager)
}

/// Returns whether opening the hold failed because the data directory is locked by another process or is not writable.
/// Reading it without a lock may still work.
fn is_locked_or_read_only(error: &Error) -> bool {
    use std::io::ErrorKind::{PermissionDenied, ReadOnlyFilesystem};
    let cause = error.source().and_then(|cause| cause.downcast_ref::<std::io::Error>());
    error.kind() == ErrorKind::Locked
        || cause.is_some_and(|cause| matches!(cause.kind(), PermissionDenied | ReadOnlyFilesystem))
}

/// Converts an error from opening the hold. If a data directory could not be created, the usual hint about its owner
/// would mislead, so it is replaced.
fn open_error(settings: &Settings, error: Error) -> CommandError {
    let error = CommandError::from(error);
    let missing = settings.data_dirs().iter().find(|dir| matches!(dir.try_exists(), Ok(false)));
    match missing {
        Some(dir) if error.exit == Exit::Error && error.hint.is_some() => error.hint(format!(
            "{} does not exist and could not be created: create it, or name another directory with \
             --data-dir",
            dir.display()
        )),
        _ => error,
    }
}

/// Fails if a data directory is missing or contains only unrelated files. The path may be a typo or an unmounted disk,
/// and a read-only command must not initialize a hold there.
pub fn ensure_data_dirs(settings: &Settings) -> CommandResult<()> {
    settings.manager_options()?;
    for dir in settings.data_dirs() {
        let shown = dir.display();
        let message = if !dir.exists() {
            format!("there is no data directory {shown}")
        } else if is_unrelated_dir(dir) {
            format!("{shown} is not a data directory: it contains other files, and no chunks")
        } else {
            continue;
        };
        let hint = "--data-dir is the directory that `loghold chunk get` creates and downloads into";
        return Err(CommandError::new(Exit::NotFound, message).hint(hint));
    }
    Ok(())
}

/// Returns whether a directory is not empty, but contains nothing that belongs to a hold. Returns `false` if it cannot
/// be listed, so that opening it reports the real error.
fn is_unrelated_dir(dir: &Path) -> bool {
    let Ok(disk) = Disk::open(dir) else { return false };
    let Ok(entries) = disk.list(Path::new("")) else { return false };
    let is_number = |name: &str| name.len() >= 10 && name.bytes().all(|byte| byte.is_ascii_digit());
    let has_numbers = |name: &str| {
        let children = disk.list(Path::new(name)).unwrap_or_default();
        children.iter().any(|entry| entry.name.to_str().is_some_and(is_number))
    };
    // Recognizes a hold's lock file and index, and chunks that were copied without them. An SQD worker keeps its chunks
    // one level deeper, in directories whose names have ten or more digits.
    let belongs_to_manager = |entry: &Entry| {
        let name = entry.name.to_str().unwrap_or_default();
        ["LOCK", ".catalogue"].contains(&name)
            || name.starts_with("dataset_id=")
            || (entry.kind == Kind::Dir && has_numbers(name))
    };
    // A fresh file system contains `lost+found`, and still counts as empty.
    let mut relevant = entries.iter().filter(|entry| entry.name != "lost+found").peekable();
    relevant.peek().is_some() && !relevant.any(belongs_to_manager)
}

/// Fails if a data directory is named twice, even by different paths. The hold would otherwise wait for its own lock.
fn ensure_distinct_data_dirs(settings: &Settings) -> CommandResult<()> {
    let mut seen = HashSet::new();
    // Paths that cannot be resolved are skipped: they do not exist yet, or will fail when they are opened.
    let resolved = settings.data_dirs().iter().filter_map(|dir| Some((dir, dir.canonicalize().ok()?)));
    for (dir, canonical) in resolved {
        if !seen.insert(canonical) {
            return Err(CommandError::usage(format!("the data directory {} is named twice", dir.display())));
        }
    }
    Ok(())
}
