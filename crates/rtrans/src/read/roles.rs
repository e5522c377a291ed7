//! Consumer roles. A user chooses the name of a consumer, so the name does not say what its position means. A role is a
//! label that does, such as "sealed", and other programs can query it.
//!
//! A role is an empty file, `transid.role/ROLE/NAME`.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use host::{Disk, Kind, if_exists};

use crate::consumer_name::ConsumerName;
use crate::error::Error;

const ROLES: &str = "transid.role";

/// Gives a consumer a role, durably.
pub(crate) fn give(disk: &Disk, name: &ConsumerName, role: &ConsumerName) -> Result<(), Error> {
    let dir = dir_of(role);
    let path = dir.join(name.as_str());
    disk.ensure_exact_name(&dir)?;
    disk.ensure_exact_name(&path)?;
    if if_exists(disk.stat(&path))?.is_some() {
        return Ok(());
    }
    disk.create_dir_all(&dir)?;
    match disk.create_file(&path) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error.into()),
        _ => Ok(disk.sync_dir(&dir)?),
    }
}

/// Returns the names of the consumers that have this role.
pub(crate) fn names(disk: &Disk, role: &ConsumerName) -> Result<Vec<ConsumerName>, Error> {
    let dir = dir_of(role);
    disk.ensure_exact_name(&dir)?;
    list(disk, &dir, Kind::File)
}

/// Removes all roles of a name, so that a later consumer of this name does not inherit them.
pub(crate) fn forget(disk: &Disk, name: &ConsumerName) -> Result<(), Error> {
    for role in list(disk, Path::new(ROLES), Kind::Dir)? {
        if if_exists(disk.remove_file(&dir_of(&role).join(name.as_str())))?.is_some() {
            disk.sync_dir(&dir_of(&role))?;
        }
    }
    Ok(())
}

/// Gives the consumers of a backup the roles that they have in the log.
pub(crate) fn copy(from: &Disk, to: &Disk) -> Result<(), Error> {
    for role in list(from, Path::new(ROLES), Kind::Dir)? {
        names(from, &role)?.iter().try_for_each(|name| give(to, name, &role))?;
    }
    Ok(())
}

fn dir_of(role: &ConsumerName) -> PathBuf {
    Path::new(ROLES).join(role.as_str())
}

fn list(disk: &Disk, dir: &Path, kind: Kind) -> Result<Vec<ConsumerName>, Error> {
    let entries = if_exists(disk.list(dir))?.unwrap_or_default();
    let entries = entries.iter().filter(|entry| entry.kind == kind);
    Ok(entries.filter_map(|entry| ConsumerName::new(entry.name.to_str()?).ok()).collect())
}
