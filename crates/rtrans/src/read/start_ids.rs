//! The *start id* of each consumer that has committed nothing yet: the first record that it should read. It is stored
//! in `transid.first/NAME`, so that the consumer can tell after a restart whether a trim has made it miss records.
//!
//! Such a consumer's position is always 0. Only its start id shows whether a trim happened before the consumer was
//! created, or has removed records that it should have read. A missing or corrupt file means record 1, so losing the
//! file can cause a spurious [`Error::Trimmed`], but never hides one.

use std::path::{Path, PathBuf};

use host::{Disk, Kind, if_exists};

use crate::bytes::{has_crc, put, u64_at, with_crc};
use crate::consumer_name::ConsumerName;
use crate::error::Error;
use crate::ids::TransId;

const START_IDS_DIR: &str = "transid.first";

const MAGIC: &[u8; 8] = b"LOGHBEG1";

/// The magic, the id and the checksum.
const FILE_BYTES: usize = 20;

/// Returns the record at which a consumer began.
pub(crate) fn read(disk: &Disk, name: &ConsumerName) -> Result<TransId, Error> {
    let Some(file) = if_exists(disk.open_file(&path_of(name)))? else { return Ok(TransId::FIRST) };
    let bytes = file.read_all(FILE_BYTES as u64)?;
    let id = u64_at(&bytes, MAGIC.len()).filter(|_| bytes.starts_with(MAGIC) && has_crc(&bytes));
    Ok(id.and_then(TransId::new).unwrap_or(TransId::FIRST))
}

/// Stores the record at which a consumer begins, durably. A log that was never trimmed gets no file.
pub(crate) fn write(disk: &Disk, name: &ConsumerName, first: TransId) -> Result<(), Error> {
    if read(disk, name)? == first {
        return Ok(());
    }
    disk.ensure_dir(Path::new(START_IDS_DIR))?;
    disk.sync_dir(Path::new(""))?;
    let bytes: [u8; FILE_BYTES] =
        with_crc(MAGIC, |bytes| put(bytes, MAGIC.len(), &first.get().to_le_bytes()));
    Ok(disk.publish_file(&path_of(name), &bytes)?)
}

/// Copies the files of all consumers into a backup.
pub(crate) fn copy(from: &Disk, to: &Disk) -> Result<(), Error> {
    let entries = if_exists(from.list(Path::new(START_IDS_DIR)))?.unwrap_or_default();
    let files = entries.iter().filter(|entry| entry.kind == Kind::File && !host::is_unpublished(&entry.name));
    for name in files.filter_map(|entry| ConsumerName::new(entry.name.to_str()?).ok()) {
        write(to, &name, read(from, &name)?)?;
    }
    Ok(())
}

fn path_of(name: &ConsumerName) -> PathBuf {
    Path::new(START_IDS_DIR).join(name.as_str())
}
