//! Reads, writes and removes lease files. A *lease* is a durable pin: it keeps chunks on disk, across restarts, until
//! it expires or is released. It has a file in each data directory that contains one of its chunks.
//!
//! A corrupt file is reported and never ignored, because it is unknown which chunks the lease protects.

use std::io;
use std::path::{Path, PathBuf};

use host::{Disk, Kind, if_exists};

use crate::catalogue::LoadedLease;
use crate::data_dir::reading::read_uncached;
use crate::io_errors::is_path_error;
use crate::lease::{LEASED_CHUNKS_MAX, LEASES_MAX, LeaseRecord, check_name};
use crate::on_disk::layout;
use crate::on_disk::lease_document::decode;

/// The longest file that is read. Each chunk takes a line of 75 bytes.
const BYTES_MAX: u64 = 8 << 20;

/// The end of a lease's file name, after the name of the lease.
const SUFFIX: &str = ".json";

/// The temporary name of a lease file before its rename. One name is enough, because only the publisher writes here.
const UNPUBLISHED: &str = ".unpublished-0";

/// Why a lease's file was not written or removed.
#[derive(Debug)]
pub(crate) enum LeaseFileError {
    /// Nothing was changed.
    Refused(io::Error),
    /// An fsync failed, so it is unknown what is on the disk.
    Sync(io::Error),
}

/// Reads all leases in a data directory, sorted by name. Once they reach the limit on leases or on leased chunks, the
/// remaining files are not read and count as corrupt.
pub(crate) fn read_all(disk: &Disk, dir: u16) -> io::Result<Vec<LoadedLease>> {
    let mut names = Vec::new();
    // The directory of another program has no leases.
    let entries = if_exists(disk.list(Path::new(layout::LEASES)))?;
    for entry in entries.unwrap_or_default() {
        let name = entry.name.to_str().and_then(|name| name.strip_suffix(SUFFIX));
        if let Some(name) = name.filter(|name| entry.kind == Kind::File && check_name(name).is_ok()) {
            names.push(name.to_string());
        }
    }
    names.sort_unstable();

    let mut leases = Vec::with_capacity(names.len());
    let mut chunk_count = 0usize;
    for (position, name) in names.into_iter().enumerate() {
        let decoded = if position >= LEASES_MAX || chunk_count >= LEASED_CHUNKS_MAX {
            Err("the data directory has more leases than the limit allows".to_string())
        } else {
            match read_uncached(disk, &path_of(&name), BYTES_MAX) {
                Ok(bytes) => decode(&name, &bytes),
                Err(error) if is_path_error(&error) => Err(error.to_string()),
                Err(error) => return Err(error),
            }
        };

        leases.push(match decoded {
            Ok(record) => {
                chunk_count += record.chunks.len();
                LoadedLease { record, dir, damage: None }
            }
            Err(reason) => {
                tracing::warn!(data_dir = %disk.root().display(), lease = %name, %reason, "cannot read a lease: no chunk in this directory is removed until the lease is broken");
                let record = LeaseRecord { name: name.into(), ..LeaseRecord::default() };
                LoadedLease { record, dir, damage: Some(reason) }
            }
        });
    }
    Ok(leases)
}

/// Writes a lease's file durably. An existing file is replaced.
pub(crate) fn write(disk: &Disk, name: &str, bytes: &[u8]) -> Result<(), LeaseFileError> {
    let temporary_path = Path::new(layout::LEASES).join(UNPUBLISHED);
    let file = match disk.create_file(&temporary_path) {
        // A crash or a full disk has left this file.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            disk.remove_file(&temporary_path).and_then(|()| disk.create_file(&temporary_path))
        }
        created => created,
    };

    let file = file.map_err(LeaseFileError::Refused)?;
    file.write_all_at(bytes, 0).map_err(LeaseFileError::Refused)?;
    file.sync().map_err(LeaseFileError::Sync)?;
    drop(file);

    // COMMIT POINT of a lease, once the directory is synced: every later startup knows the lease.
    disk.replace(&temporary_path, &path_of(name)).map_err(LeaseFileError::Refused)?;
    disk.sync_dir(Path::new(layout::LEASES)).map_err(LeaseFileError::Sync)
}

/// Removes a lease's file durably. It is not an error if the file does not exist.
pub(crate) fn remove(disk: &Disk, name: &str) -> Result<(), LeaseFileError> {
    if_exists(disk.remove_file(&path_of(name))).map_err(LeaseFileError::Refused)?;
    disk.sync_dir(Path::new(layout::LEASES)).map_err(LeaseFileError::Sync)
}

fn path_of(name: &str) -> PathBuf {
    Path::new(layout::LEASES).join(format!("{name}{SUFFIX}"))
}

#[cfg(test)]
#[path = "../../tests/unit/lease_file.rs"]
mod tests;
