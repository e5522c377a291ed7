//! The file of a lease: a JSON document that ends in its checksum. Each data directory with a chunk of the
//! lease has one.
//!
//! A damaged file is reported and never ignored, because it is unknown which chunks the lease protects.

use std::io;
use std::path::{Path, PathBuf};

use host::{Disk, Kind, if_there};
use serde::{Deserialize, Serialize};

use crate::catalogue::Loaded;
use crate::catalogue::leases::milliseconds;
use crate::data_chunk::{ChunkId, hex_id, parse_hex_id};
use crate::data_dir::faults::is_damage;
use crate::data_dir::{layout, manifest, read_uncached};
use crate::lease::{
    LEASE_CHUNKS_MAX, LEASED_CHUNKS_MAX, LEASES_MAX, LIFETIMES, LeaseRecord, check_name, check_owner,
};

const FORMAT: u32 = 1;

/// The longest file that is read. Each chunk takes a line of 75 bytes.
const BYTES_MAX: u64 = 8 << 20;

/// The end of a lease's file name, after the name of the lease.
const SUFFIX: &str = ".json";

/// The name of a file before it is renamed. One name is enough, because only the publisher writes here.
const UNPUBLISHED: &str = ".unpublished-0";

#[derive(Serialize, Deserialize)]
struct Document {
    format: u32,
    name: String,
    owner: String,
    taken_unix_ms: u64,
    expires_unix_ms: u64,
    lifetime_ms: u64,
    chunks: Vec<String>,
}

/// Why a lease's file was not written or removed.
#[derive(Debug)]
pub(crate) enum LeaseFault {
    /// Nothing was changed.
    Refused(io::Error),
    /// A sync failed, so it is unknown what is on the disk.
    Sync(io::Error),
}

/// Returns the contents of a lease's file.
pub(crate) fn encode(record: &LeaseRecord) -> Vec<u8> {
    manifest::encode_with_sum(&Document {
        format: FORMAT,
        name: record.name.to_string(),
        owner: record.owner.clone(),
        taken_unix_ms: record.taken_ms,
        expires_unix_ms: record.expires_ms,
        lifetime_ms: record.lifetime_ms,
        chunks: record.chunks.iter().map(hex_id).collect(),
    })
}

/// Parses a lease's file. The error says what is wrong with it.
pub(crate) fn decode(name: &str, bytes: &[u8]) -> Result<LeaseRecord, String> {
    manifest::check_sum(bytes)?;
    let document: Document =
        serde_json::from_slice(bytes).map_err(|error| format!("it is not a lease's document: {error}"))?;
    if document.format != FORMAT {
        return Err(format!("it has format {}, and this program reads format {FORMAT}", document.format));
    }
    check_name(&document.name)?;
    check_owner(&document.owner)?;
    if document.name != name {
        return Err("it is the file of another lease".to_string());
    }
    if document.lifetime_ms > milliseconds(*LIFETIMES.end()) {
        return Err("its lifetime is longer than any lease lives".to_string());
    }
    if !(1..=LEASE_CHUNKS_MAX).contains(&document.chunks.len()) {
        return Err(format!(
            "it names {} chunks, and a lease has 1 to {LEASE_CHUNKS_MAX}",
            document.chunks.len()
        ));
    }
    let chunks: Option<Vec<ChunkId>> = document.chunks.iter().map(|id| parse_hex_id(id)).collect();
    let chunks = chunks.ok_or("an id in it is not 64 hex digits")?;
    if !chunks.is_sorted_by(|left, right| left < right) {
        return Err("its chunks are not sorted, each once".to_string());
    }
    Ok(LeaseRecord {
        name: document.name.into(),
        owner: document.owner,
        taken_ms: document.taken_unix_ms,
        expires_ms: document.expires_unix_ms,
        lifetime_ms: document.lifetime_ms,
        chunks: chunks.into(),
    })
}

/// Reads all leases in a data directory, sorted by name. Once the limits of the whole hold are reached, the
/// remaining files are not read and count as damaged.
pub(crate) fn read_all(disk: &Disk, dir: u16) -> io::Result<Vec<Loaded>> {
    let mut names = Vec::new();
    // The directory of another program has no leases.
    let entries = if_there(disk.list(Path::new(layout::LEASES)))?;
    for entry in entries.unwrap_or_default() {
        let name = entry.name.to_str().and_then(|name| name.strip_suffix(SUFFIX));
        if let Some(name) = name.filter(|name| entry.kind == Kind::File && check_name(name).is_ok()) {
            names.push(name.to_string());
        }
    }
    names.sort_unstable();
    let mut found = Vec::with_capacity(names.len());
    let mut chunk_count = 0usize;
    for (position, name) in names.into_iter().enumerate() {
        let read = if position >= LEASES_MAX || chunk_count >= LEASED_CHUNKS_MAX {
            Err("there are more leases here than may stand at once".to_string())
        } else {
            match read_uncached(disk, &path_of(&name), BYTES_MAX) {
                Ok(bytes) => decode(&name, &bytes),
                Err(error) if is_damage(&error) => Err(error.to_string()),
                Err(error) => return Err(error),
            }
        };
        found.push(match read {
            Ok(record) => {
                chunk_count += record.chunks.len();
                Loaded { record, dir, damage: None }
            }
            Err(reason) => {
                tracing::warn!(data_dir = %disk.root().display(), lease = %name, %reason, "a lease cannot be read: nothing is removed here until it is broken");
                let record = LeaseRecord { name: name.into(), ..LeaseRecord::default() };
                Loaded { record, dir, damage: Some(reason) }
            }
        });
    }
    Ok(found)
}

/// Writes a lease's file durably. An existing file is replaced.
pub(crate) fn write(disk: &Disk, name: &str, bytes: &[u8]) -> Result<(), LeaseFault> {
    let unpublished = Path::new(layout::LEASES).join(UNPUBLISHED);
    let file = match disk.create_file(&unpublished) {
        // A crash or a full disk has left this file.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            disk.remove_file(&unpublished).and_then(|()| disk.create_file(&unpublished))
        }
        created => created,
    };
    let file = file.map_err(LeaseFault::Refused)?;
    file.write_all_at(bytes, 0).map_err(LeaseFault::Refused)?;
    file.sync().map_err(LeaseFault::Sync)?;
    drop(file);
    // COMMIT POINT of a lease, once the directory is synced: every later start knows the lease.
    disk.replace(&unpublished, &path_of(name)).map_err(LeaseFault::Refused)?;
    disk.sync_dir(Path::new(layout::LEASES)).map_err(LeaseFault::Sync)
}

/// Removes a lease's file durably. It is not an error if the file does not exist.
pub(crate) fn remove(disk: &Disk, name: &str) -> Result<(), LeaseFault> {
    if_there(disk.remove_file(&path_of(name))).map_err(LeaseFault::Refused)?;
    disk.sync_dir(Path::new(layout::LEASES)).map_err(LeaseFault::Sync)
}

fn path_of(name: &str) -> PathBuf {
    Path::new(layout::LEASES).join(format!("{name}{SUFFIX}"))
}

#[cfg(test)]
#[path = "../../tests/unit/lease_file.rs"]
mod tests;
