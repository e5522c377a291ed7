//! Opens the hold (chunk cache) for a command, or finds the server that has it open.

use std::collections::HashSet;
use std::error::Error as _;
use std::path::Path;

use data_manager::error::{Error, ErrorKind};
use data_manager::options::Options;
use data_manager::{Hold, Parts};
use host::{Disk, Entry, Kind};
use tokio::sync::watch;
use url::Url;

use crate::args::settings::Settings;
use crate::health::Health;
use crate::operations::file_list::sweep;
use crate::operations::operation::{Access, Work};
use crate::operations::owner::Owner;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::stop_signal::Until;
use crate::terminal::notes::Notes;

/// The entry that exists in every data directory that a hold has opened.
const CATALOGUE: &str = ".catalogue";

/// The settings and the message sink that all commands on the hold need.
#[derive(Debug, Clone)]
pub(crate) struct Context {
    pub(crate) settings: Settings,
    pub(crate) notes: Notes,
}

impl Context {
    pub(crate) fn new(settings: Settings) -> Context {
        Context { notes: Notes::new(&settings), settings }
    }

    /// Returns access to the hold through the server that has it open. If there is no such server, opens the hold in
    /// this process with `open`.
    pub(crate) fn access(&self, open: impl FnOnce(&Context) -> Outcome<Hold>) -> Outcome<Access> {
        if let Some(owner) = Owner::find(self.settings.data_dirs()) {
            return Ok(Access::Served(owner, Box::new(self.clone())));
        }
        let Context { settings, notes } = self.clone();
        let work = Work {
            hold: open(self)?,
            settings,
            notes,
            wishes: None,
            until: Until::default(),
            health: Health::default(),
            lag: watch::Sender::default(),
        };
        Ok(Access::Own(Box::new(work)))
    }

    /// Opens the hold: locks the data directories and loads the catalogue.
    pub(crate) fn hold(&self) -> Outcome<Hold> {
        expect_data_dirs(&self.settings)?;
        self.hold_or_new()
    }

    /// Opens the hold for a read-only command. Falls back to a view without a lock if another process has the lock, if
    /// the disk is not writable, or if another program created the directory.
    pub(crate) fn look(&self) -> Outcome<Hold> {
        expect_data_dirs(&self.settings)?;
        let options = self.settings.hold_options()?;
        expect_one_of_each(&self.settings)?;
        if self.settings.data_dirs().iter().all(|dir| dir.join(CATALOGUE).exists()) {
            match Hold::open_with(options.clone(), self.settings.hold_parts()) {
                Err(error) if is_out_of_hand(&error) => {}
                opened => {
                    let hold = opened.map_err(|error| of_open(&self.settings, error))?;
                    sweep(&hold, self.settings.data_dirs());
                    return Ok(hold);
                }
            }
        }
        Ok(Hold::look(options)?)
    }

    /// Opens a read-only view of the published chunks, for a command that polls. Takes no lock, so other commands can
    /// use the data directories meanwhile.
    pub(crate) fn glance(&self) -> Outcome<Hold> {
        expect_data_dirs(&self.settings)?;
        Ok(Hold::look(self.settings.hold_options()?)?)
    }

    /// Like [`Context::hold_or_new`], for downloads from a store that the user names. A local store enables the
    /// `file://` source, which is safe because manifests name only plain files inside the store.
    pub(crate) fn hold_for(&self, store: &Url) -> Outcome<Hold> {
        let is_local = store.scheme() == "file";
        let parts = if is_local { Settings::hold_parts_with_files() } else { self.settings.hold_parts() };
        open_or_make(&self.settings, self.settings.hold_options()?, parts)
    }

    /// Like [`Context::hold`], but creates data directories that do not exist.
    pub(crate) fn hold_or_new(&self) -> Outcome<Hold> {
        open_or_make(&self.settings, self.settings.hold_options()?, self.settings.hold_parts())
    }
}

/// Opens a hold, creates missing data directories, and removes the file lists that killed processes have left.
pub(crate) fn open_or_make(settings: &Settings, options: Options, parts: Parts) -> Outcome<Hold> {
    expect_one_of_each(settings)?;
    let hold = Hold::open_with(options, parts).map_err(|error| of_open(settings, error))?;
    sweep(&hold, settings.data_dirs());
    Ok(hold)
}

/// Returns whether opening failed because the data directory is locked by another process or is not writable. A
/// read-only view may still work.
fn is_out_of_hand(error: &Error) -> bool {
    use std::io::ErrorKind::{PermissionDenied, ReadOnlyFilesystem};
    let cause = error.source().and_then(|cause| cause.downcast_ref::<std::io::Error>());
    error.kind() == ErrorKind::Locked
        || cause.is_some_and(|cause| matches!(cause.kind(), PermissionDenied | ReadOnlyFilesystem))
}

/// Converts an error from opening the hold. If a data directory could not be created, the usual hint about its owner
/// would mislead, so it is replaced.
fn of_open(settings: &Settings, error: Error) -> Failure {
    let error = Failure::from(error);
    let missing = settings.data_dirs().iter().find(|dir| matches!(dir.try_exists(), Ok(false)));
    match missing {
        Some(dir) if error.exit == Exit::Error && error.hint.is_some() => error.hint(format!(
            "{} is not there yet and could not be made: make it, or name another with --data-dir",
            dir.display()
        )),
        _ => error,
    }
}

/// Fails if a data directory is missing or contains only unrelated files. The path may be a typo or an unmounted disk,
/// and a read-only command must not initialize a hold there.
pub(crate) fn expect_data_dirs(settings: &Settings) -> Outcome<()> {
    settings.hold_options()?;
    for dir in settings.data_dirs() {
        let shown = dir.display();
        let message = if !dir.exists() {
            format!("there is no data directory {shown}")
        } else if is_something_else(dir) {
            format!("{shown} is not a data directory: it holds other things, and no chunks")
        } else {
            continue;
        };
        let hint = "--data-dir names the directory that `loghold chunk get` fetches into, and makes";
        return Err(Failure::new(Exit::NotFound, message).hint(hint));
    }
    Ok(())
}

/// Returns whether a directory is not empty, but contains nothing that belongs to a hold. Returns `false` if it cannot
/// be listed, so that opening it reports the real error.
fn is_something_else(dir: &Path) -> bool {
    let Ok(disk) = Disk::open(dir) else { return false };
    let Ok(entries) = disk.list(Path::new("")) else { return false };
    let is_number = |name: &str| name.len() >= 10 && name.bytes().all(|byte| byte.is_ascii_digit());
    let has_numbers = |name: &str| {
        let children = disk.list(Path::new(name)).unwrap_or_default();
        children.iter().any(|entry| entry.name.to_str().is_some_and(is_number))
    };
    // Recognizes a hold's lock file and index, and chunks that were copied without them. An SQD worker keeps its chunks
    // one level deeper, in directories whose names have ten or more digits.
    let belongs_to_hold = |entry: &Entry| {
        let name = entry.name.to_str().unwrap_or_default();
        ["LOCK", ".catalogue"].contains(&name)
            || name.starts_with("dataset_id=")
            || (entry.kind == Kind::Dir && has_numbers(name))
    };
    // A fresh file system contains `lost+found`, and still counts as empty.
    let mut relevant = entries.iter().filter(|entry| entry.name != "lost+found").peekable();
    relevant.peek().is_some() && !relevant.any(belongs_to_hold)
}

/// Fails if a data directory is named twice, even by different paths. The hold would otherwise wait for its own lock.
fn expect_one_of_each(settings: &Settings) -> Outcome<()> {
    let mut seen = HashSet::new();
    // Paths that cannot be resolved are skipped: they do not exist yet, or will fail when they are opened.
    let resolved = settings.data_dirs().iter().filter_map(|dir| Some((dir, dir.canonicalize().ok()?)));
    for (dir, canonical) in resolved {
        if !seen.insert(canonical) {
            return Err(Failure::usage(format!("the data directory {} is named twice", dir.display())));
        }
    }
    Ok(())
}
