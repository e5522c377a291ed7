//! Consumer position files. A *position* is the last record that a consumer has processed, like a committed offset in
//! Kafka. It is stored in the log itself, as a metadata entry, or in the file `transid/NAME`. Each write increments its
//! *generation* (a version number), and of two positions the one with the higher generation wins.
//!
//! The file has two *slots* of 32 bytes, which are written alternately, so that a torn write leaves the previous
//! position intact. A slot contains:
//!
//! - the record's id (`u64`, 0 for none)
//! - the generation (`u64`)
//! - the timeline on which the record was read (`u64`)
//! - 1 if the consumer was removed, else 0 (`u32`)
//! - the CRC-32 of those 28 bytes
//!
//! *The original program*, the Ruby implementation of format 1, stored only the id, in eight bytes. Zeros follow it up
//! to the second slot. That cannot be confused with a slot, because a slot of generation 0 has the id 0.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use host::{Disk, File, Kind, if_exists};

use crate::bytes::{has_crc, u64_at, with_crc};
use crate::consumer_name::ConsumerName;
use crate::control::{LogState, Position};
use crate::error::Error;
use crate::ids::TransId;
use crate::rewrite;

/// Returns the positions of all consumers, from the log and from their files.
pub(crate) fn all(disk: &Disk, state: &LogState) -> Result<BTreeMap<ConsumerName, Position>, Error> {
    let mut positions = state.positions.clone();
    for name in list(disk)? {
        if let Some(in_file) = read(disk, &name)? {
            let newest = later(Some(in_file), positions.get(&name).copied(), state);
            positions.insert(name, newest);
        }
    }
    positions.retain(|_, position| !position.is_removed);
    Ok(positions)
}

/// The consumer that holds back trims the most.
#[derive(Debug)]
pub(crate) struct Slowest {
    pub(crate) name: ConsumerName,
    /// The first record that it has not processed.
    pub(crate) next: TransId,
}

/// Returns the consumer with the lowest position, or `None` if the log has no consumer.
pub(crate) fn slowest(disk: &Disk, state: &LogState) -> Result<Option<Slowest>, Error> {
    let lowest = all(disk, state)?.into_iter().min_by_key(|(_, position)| position.transid);
    Ok(lowest.map(|(name, position)| Slowest { name, next: TransId::after(TransId::new(position.transid)) }))
}

/// Returns the position with the higher generation. If the record of `in_file` was rolled back since, that position is
/// first moved back to the last surviving record.
pub(crate) fn later(in_file: Option<Position>, in_log: Option<Position>, state: &LogState) -> Position {
    let in_file = in_file.map(|position| position.rebased(&state.timelines));
    let newest = [in_file, in_log].into_iter().flatten().max_by_key(|position| position.generation);
    newest.unwrap_or_default()
}

/// The directory of the positions.
pub(crate) const TRANSID: &str = "transid";

const SLOT_BYTES: usize = 32;
const FILE_BYTES: usize = 2 * SLOT_BYTES;

/// Opens a consumer's file and allocates both slots, so that a later write needs neither disk space nor a file
/// descriptor. A missing file is created durably, with the position before the first record.
///
/// # Errors
/// A retryable error leaves no file behind. A failed fsync is never retryable.
pub(crate) fn open(disk: &Disk, name: &ConsumerName) -> Result<File, Error> {
    let path = checked_path(disk, name)?;
    let file = if let Some(file) = if_exists(disk.edit_file(&path))? {
        file
    } else {
        write(disk, name, Position::default())?;
        disk.edit_file(&path)?
    };
    let len = file.len()?;
    // A file of eight bytes has a position of the original program. It is not extended before a new position is
    // written.
    if len != 8 && len < FILE_BYTES as u64 {
        let zeros = [0; FILE_BYTES];
        let padding = usize::try_from(len).ok().and_then(|len| zeros.get(len..)).unwrap_or_default();
        file.write_all_at(padding, len)?;
    }
    Ok(file)
}

/// Writes a position into the slot of its generation in an open file, and syncs it. The sync is the commit point.
pub(crate) fn write_to(file: &File, position: Position) -> Result<(), Error> {
    file.write_all_at(&encode(position), slot_offset(position))?;
    Ok(file.sync()?)
}

/// Writes a position into the slot of its generation, durably. The sync is the commit point.
///
/// # Errors
/// A failed fsync is not retryable: a second one would have nothing to write, and only the process that created the
/// file syncs its directory entry.
pub(crate) fn write(disk: &Disk, name: &ConsumerName, position: Position) -> Result<(), Error> {
    let path = checked_path(disk, name)?;
    let (file, is_new) = if let Some(file) = if_exists(disk.edit_file(&path))? {
        (file, false)
    } else {
        ensure_dir(disk)?;
        let file = disk.create_file(&path)?;
        file.overwrite_in_place();
        (file, true)
    };

    if let Err(error) = file.write_all_at(&encode(position), slot_offset(position)) {
        if is_new {
            // An empty file would look corrupt.
            drop(disk.remove_file(&path));
        }
        return Err(error.into());
    }

    let synced = file.sync().and_then(|()| if is_new { disk.sync_dir(Path::new(TRANSID)) } else { Ok(()) });
    synced.map_err(|error| Error::from(error).non_retryable())
}

/// Reads a position. Returns `None` if there is no file, or nothing valid in it.
pub(crate) fn read(disk: &Disk, name: &ConsumerName) -> Result<Option<Position>, Error> {
    let Some(file) = if_exists(disk.open_file(&checked_path(disk, name)?))? else { return Ok(None) };
    read_from(&file)
}

/// Reads the position at which a consumer resumes, and makes it durable, because a position must never go back once
/// it was observed. Its writer may have been killed before the fsync, or the fsync may have failed. No other process
/// may write the file during this call.
pub(crate) fn read_durably(disk: &Disk, name: &ConsumerName) -> Result<Option<Position>, Error> {
    let Some(file) = if_exists(disk.edit_file(&checked_path(disk, name)?))? else { return Ok(None) };
    rewrite::rewrite(&file, 0)?;
    read_from(&file)
}

fn read_from(file: &File) -> Result<Option<Position>, Error> {
    let mut bytes = [0; FILE_BYTES];
    let bytes_read = file.read_up_to_at(&mut bytes, 0)?;
    Ok(decode(bytes.get(..bytes_read).unwrap_or_default()))
}

/// Returns true if one of the two slots was written and is no longer valid.
pub(crate) fn is_half_damaged(disk: &Disk, name: &ConsumerName) -> Result<bool, Error> {
    let file = disk.open_file(&checked_path(disk, name)?)?;
    let bytes = file.read_all(FILE_BYTES as u64)?;
    let is_damaged = |slot: &[u8]| slot.iter().any(|byte| *byte != 0) && decode_slot(slot).is_none();
    let (first, second) = bytes.split_at_checked(SLOT_BYTES).unwrap_or((&bytes, &[]));
    Ok(decode_original(first).is_none() && is_damaged(first) || is_damaged(second))
}

/// Fsyncs the directory of the position files. Call this before the first write: a killed process may have left a
/// directory entry unsynced, and a write to an existing file syncs only its contents.
pub(crate) fn sync_all(disk: &Disk) -> Result<(), Error> {
    if_exists(disk.sync_dir(Path::new(TRANSID)))?;
    Ok(())
}

/// Removes a consumer's file durably. The position in the log then applies.
pub(crate) fn forget(disk: &Disk, name: &ConsumerName) -> Result<(), Error> {
    disk.remove_file(&checked_path(disk, name)?)?;
    Ok(disk.sync_dir(Path::new(TRANSID))?)
}

/// Returns the consumers that have a file, in order.
pub(crate) fn list(disk: &Disk) -> Result<Vec<ConsumerName>, Error> {
    let entries = if_exists(disk.list(Path::new(TRANSID)))?.unwrap_or_default();
    let files = entries.iter().filter(|entry| entry.kind == Kind::File);
    Ok(files.filter_map(|entry| ConsumerName::new(entry.name.to_str()?).ok()).collect())
}

/// Creates the directory of the positions durably.
pub(crate) fn ensure_dir(disk: &Disk) -> Result<(), Error> {
    disk.ensure_dir(Path::new(TRANSID))?;
    // This is necessary even if the directory exists: the process that created it may have been killed before
    // its name was durable.
    disk.sync_dir(Path::new("")).map_err(|error| Error::from(error).non_retryable())
}

pub(crate) fn path_of(name: &ConsumerName) -> PathBuf {
    Path::new(TRANSID).join(name.as_str())
}

/// Returns the path of a consumer's file. Fails if the file system would resolve it to another consumer's file.
fn checked_path(disk: &Disk, name: &ConsumerName) -> Result<PathBuf, Error> {
    let path = path_of(name);
    disk.ensure_exact_name(&path)?;
    Ok(path)
}

fn slot_offset(position: Position) -> u64 {
    position.generation % 2 * SLOT_BYTES as u64
}

fn encode(position: Position) -> [u8; SLOT_BYTES] {
    with_crc(b"", |bytes| position.put_into(bytes))
}

fn decode(bytes: &[u8]) -> Option<Position> {
    let slots = bytes.as_chunks::<SLOT_BYTES>().0.iter().filter_map(|slot| decode_slot(slot));
    slots.chain(decode_original(bytes)).max_by_key(|position| position.generation)
}

/// Decodes a position of the original program: eight bytes. Zeros may follow, where a later write was
/// interrupted.
fn decode_original(bytes: &[u8]) -> Option<Position> {
    let transid = u64_at(bytes, 0)?;
    let is_original =
        bytes.len() == 8 || transid != 0 && bytes.iter().take(SLOT_BYTES).skip(8).all(|byte| *byte == 0);
    is_original.then_some(Position { transid, ..Position::default() })
}

fn decode_slot(slot: &[u8]) -> Option<Position> {
    if has_crc(slot) { Position::read_from(slot) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(transid: u64, generation: u64) -> Position {
        Position { transid, generation, timeline: generation * 3, is_removed: false }
    }

    #[test]
    fn a_torn_write_leaves_the_position_before() {
        let older = of(4, 2);
        let newer = Position { is_removed: true, ..of(9, 3) };
        let mut bytes = [encode(older), encode(newer)].concat();
        assert_eq!(decode(&bytes), Some(newer));
        for bit in 0..SLOT_BYTES * 8 {
            bytes[SLOT_BYTES + bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&bytes), Some(older), "bit {bit}");
            bytes[SLOT_BYTES + bit / 8] ^= 1 << (bit % 8);
        }
        assert_eq!(decode(&bytes[..40]), Some(older));
        assert_eq!(decode(&bytes[..20]), None);
    }

    #[test]
    fn the_position_of_the_original_program_is_eight_bytes() {
        let original = of(7, 0);
        let later = of(9, 1);
        let mut bytes = 7u64.to_le_bytes().to_vec();
        assert_eq!(decode(&bytes), Some(original));
        // A start was interrupted while it rewrote the file, as a whole block.
        bytes.resize(4096, 0);
        assert_eq!(decode(&bytes), Some(original));
        for stopped in 0..SLOT_BYTES {
            let mut torn = bytes.clone();
            torn[SLOT_BYTES..][..stopped].copy_from_slice(&encode(later)[..stopped]);
            assert_eq!(decode(&torn), Some(original), "the next position stops at byte {stopped}");
        }
        bytes[SLOT_BYTES..][..SLOT_BYTES].copy_from_slice(&encode(later));
        assert_eq!(decode(&bytes), Some(later));
        assert_eq!(decode(&[0; 4096]), None);
    }
}
