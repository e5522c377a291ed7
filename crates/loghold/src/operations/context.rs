//! `Context`: opens the hold for a command, or finds the daemon that has it open.

use std::collections::HashSet;
use std::error::Error as _;
use std::path::Path;

use data_manager::error::{Error, ErrorKind};
use data_manager::options::Options;
use data_manager::{Hold, Parts};
use host::{Disk, Entry, Kind};
use url::Url;

use crate::args::settings::Settings;
use crate::operations::file_list::sweep;
use crate::operations::operation::{Access, Work};
use crate::operations::owner::Owner;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::terminal::notes::Notes;

/// A data directory contains this once a hold has opened it.
const CATALOGUE: &str = ".catalogue";

/// What all commands of the hold need.
#[derive(Debug, Clone)]
pub(crate) struct Context {
    pub(crate) settings: Settings,
    pub(crate) notes: Notes,
}

impl Context {
    pub(crate) fn new(settings: Settings) -> Context {
        Context { notes: Notes::new(&settings), settings }
    }

    /// Returns the hold that `serve` has open. If there is none, opens it here.
    pub(crate) fn access(&self, open: impl FnOnce(&Context) -> Outcome<Hold>) -> Outcome<Access> {
        if let Some(owner) = Owner::find(self.settings.data_dirs()) {
            return Ok(Access::Served(owner, Box::new(self.clone())));
        }
        let Context { settings, notes } = self.clone();
        let (until, health, lag) = Default::default();
        let work = Work { hold: open(self)?, settings, notes, wishes: None, until, health, lag };
        Ok(Access::Own(Box::new(work)))
    }

    /// Opens the hold: locks the data directories and loads the catalogue.
    pub(crate) fn hold(&self) -> Outcome<Hold> {
        expect_data_dirs(&self.settings)?;
        self.hold_or_new()
    }

    /// Opens the hold for a command that changes nothing. This also works if another process has the hold, if
    /// the disk cannot be written, and in the directory of another program.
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

    /// Reads the published chunks, for a command that does so repeatedly. The data directories are not
    /// locked, so other commands can use them.
    pub(crate) fn glance(&self) -> Outcome<Hold> {
        expect_data_dirs(&self.settings)?;
        Ok(Hold::look(self.settings.hold_options()?)?)
    }

    /// Like [`Context::hold_or_new`], for chunks of a store that the user names. If it is a directory, files of
    /// this machine are safe to read, because manifests only name plain files below it.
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

/// Opens a hold with these parts. Creates missing data directories, and removes what killed runs have left.
pub(crate) fn open_or_make(settings: &Settings, options: Options, parts: Parts) -> Outcome<Hold> {
    expect_one_of_each(settings)?;
    let hold = Hold::open_with(options, parts).map_err(|error| of_open(settings, error))?;
    sweep(&hold, settings.data_dirs());
    Ok(hold)
}

/// Returns whether a data directory belongs to another process, or cannot be written. It can still be read
/// then.
fn is_out_of_hand(error: &Error) -> bool {
    use std::io::ErrorKind::{PermissionDenied, ReadOnlyFilesystem};
    let cause = error.source().and_then(|cause| cause.downcast_ref::<std::io::Error>());
    error.kind() == ErrorKind::Locked
        || cause.is_some_and(|cause| matches!(cause.kind(), PermissionDenied | ReadOnlyFilesystem))
}

/// Returns why a hold could not be opened. A directory that could not be created has no owner, so it gets
/// another hint.
fn of_open(settings: &Settings, error: Error) -> Failure {
    let failure = Failure::from(error);
    let absent = settings.data_dirs().iter().find(|dir| matches!(dir.try_exists(), Ok(false)));
    match absent.filter(|_| failure.exit == Exit::Error && failure.hint.is_some()) {
        Some(dir) => failure.hint(format!(
            "{} is not there yet and could not be made: make it, or name another with --data-dir",
            dir.display()
        )),
        None => failure,
    }
}

/// Fails if a data directory does not exist, or has only other things in it. It may be misspelt, or its disk
/// may not be mounted. A command that only reads must not make a hold of it.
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

/// Returns whether a directory has things in it, but none that belong to a hold. If it cannot be listed,
/// opening it will report the reason.
fn is_something_else(dir: &Path) -> bool {
    let Ok(disk) = Disk::open(dir) else { return false };
    let Ok(entries) = disk.list(Path::new("")) else { return false };
    let is_number = |name: &str| name.len() >= 10 && name.bytes().all(|byte| byte.is_ascii_digit());
    let has_numbers = |name: &str| {
        let below = disk.list(Path::new(name)).unwrap_or_default();
        below.iter().any(|entry| entry.name.to_str().is_some_and(is_number))
    };
    // The lock and the index of a hold, and chunks that were copied without them. An SQD worker has its
    // chunks one level lower, in directories that are named by ten or more digits.
    let is_ours = |entry: &Entry| {
        let name = entry.name.to_str().unwrap_or_default();
        ["LOCK", ".catalogue"].contains(&name)
            || name.starts_with("dataset_id=")
            || (entry.kind == Kind::Dir && has_numbers(name))
    };
    // Every new file system has this directory.
    let mut things = entries.iter().filter(|entry| entry.name != "lost+found").peekable();
    things.peek().is_some() && !things.any(is_ours)
}

/// Fails if a directory is named twice, even by different paths. Opening it would wait for its own lock.
fn expect_one_of_each(settings: &Settings) -> Outcome<()> {
    let mut seen = HashSet::new();
    // A path that cannot be resolved does not exist yet, or fails when it is opened.
    let resolved = settings.data_dirs().iter().filter_map(|dir| Some((dir, dir.canonicalize().ok()?)));
    for (dir, place) in resolved {
        if !seen.insert(place) {
            return Err(Failure::usage(format!("the data directory {} is named twice", dir.display())));
        }
    }
    Ok(())
}
