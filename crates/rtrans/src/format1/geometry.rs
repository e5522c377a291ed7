//! The address arithmetic of format 1, and the encodings of its index entries and record headers.
//!
//! A log consists of numbered directories, each with index files and data files. An index file is an array of *slots*
//! of `stride` bytes, so a record's id (`transid` on disk) determines its directory, index file and slot. The entry in
//! the slot names the data file and the *block* at which the record begins. A block here is the unit of alignment in a
//! data file. "The original program" is the Ruby implementation that defined the format.

use std::path::PathBuf;

use crate::bytes::{on_disk, u32_at, u64_at};
use crate::error::Error;
use crate::parameters::{Parameters, RUBY_ENTRY_BYTES};

/// The sizes from which addresses are computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Geometry {
    /// Index entries in a file, at least 1.
    pub(crate) per_file: u64,
    /// Index entries in a directory, at least 1.
    pub(crate) per_dir: u64,
    /// Bytes of a block, at least 1.
    pub(crate) block: u64,
    /// The largest size of a data file, unless a single record is larger.
    pub(crate) file_bytes_max: u64,
}

/// The location of an index entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Slot {
    pub(crate) dir: u32,
    pub(crate) file: u32,
    /// The number of the entry in its file, from 0.
    pub(crate) number: u32,
}

/// Identifies an index file or a data file of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FileKey {
    pub(crate) dir: u32,
    pub(crate) kind: FileKind,
    /// The number of the file among those of its kind in the directory.
    pub(crate) file: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FileKind {
    Index,
    Data,
}

impl Geometry {
    /// Derives the sizes from the parameters. Checks only the limits that it depends on, because logs of the original
    /// program violate others.
    pub(crate) fn new(parameters: &Parameters) -> Result<Geometry, Error> {
        let at_least_1 = |name, given: u32| match given {
            0 => Err(Error::BadParameters { name, given: 0, wanted: "it must be at least 1".to_owned() }),
            _ => Ok(u64::from(given)),
        };
        let per_file = at_least_1("index_num_per_file", parameters.index_num_per_file)?;
        let files_per_dir = at_least_1("index_file_num_per_dir", parameters.index_file_num_per_dir)?;
        let block = at_least_1("data_blk_size", parameters.data_blk_size)?;
        // Both factors have 32 bits.
        let per_dir = per_file.saturating_mul(files_per_dir);
        Ok(Geometry { per_file, per_dir, block, file_bytes_max: parameters.max_size_data_file })
    }

    /// Returns the slot of a record. Returns `None` for 0, which is no record, and for ids after the last
    /// possible directory.
    pub(crate) fn slot_of(&self, id: u64) -> Option<Slot> {
        let index_in_log = id.checked_sub(1)?;
        let index_in_dir = index_in_log.checked_rem(self.per_dir)?;
        Some(Slot {
            dir: u32::try_from(index_in_log.checked_div(self.per_dir)?).ok()?,
            file: u32::try_from(index_in_dir.checked_div(self.per_file)?).ok()?,
            number: u32::try_from(index_in_dir.checked_rem(self.per_file)?).ok()?,
        })
    }

    /// Returns the record whose entry is in a slot.
    pub(crate) fn id_of(&self, slot: Slot) -> Option<u64> {
        let index_in_dir =
            u64::from(slot.file).checked_mul(self.per_file)?.checked_add(u64::from(slot.number))?;
        self.first_of(slot.dir)?.checked_add(index_in_dir)
    }

    /// Returns the first record of a directory.
    pub(crate) fn first_of(&self, dir: u32) -> Option<u64> {
        u64::from(dir).checked_mul(self.per_dir)?.checked_add(1)
    }

    /// Returns how many index files a directory has.
    pub(crate) fn files_per_dir(&self) -> u64 {
        self.per_dir.checked_div(self.per_file).unwrap_or(1)
    }
}

impl Slot {
    /// Returns true if this is the first slot of its directory.
    pub(crate) fn is_first_of_dir(&self) -> bool {
        self.file == 0 && self.number == 0
    }

    /// Returns the file that contains the slot.
    pub(crate) fn key(&self) -> FileKey {
        FileKey { dir: self.dir, kind: FileKind::Index, file: self.file }
    }

    /// Returns the offset of the slot in its file.
    pub(crate) fn offset(&self, stride: u32) -> u64 {
        u64::from(self.number).saturating_mul(u64::from(stride))
    }
}

impl FileKey {
    /// Returns the path, relative to the log's directory.
    pub(crate) fn path(&self) -> PathBuf {
        PathBuf::from(format!("{}/{}{}", self.dir, self.kind.prefix(), self.file))
    }
}

impl FileKind {
    /// Returns how the names of these files begin.
    pub(crate) fn prefix(self) -> &'static str {
        match self {
            FileKind::Index => "index.",
            FileKind::Data => "data.",
        }
    }
}

/// Returns the path of a directory, relative to the log's directory.
pub(crate) fn dir_path(dir: u32) -> PathBuf {
    PathBuf::from(dir.to_string())
}

#[cfg(test)]
#[path = "../../tests/format1/geometry.rs"]
mod slot_tests;

/// Bytes before each payload: transid and checksum.
pub(crate) const DATA_HEADER_BYTES: usize = 12;

/// The largest file offset, because the system calls use signed offsets.
const OFFSET_MAX: u64 = i64::MAX.unsigned_abs();

on_disk! {
    /// The header of a payload in a data file.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) struct DataHeader {
        pub(crate) transid: u64 at 0,
        pub(crate) checksum: u32 at 8,
    }
}

/// A block of a data file in some directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BlockAddress {
    pub(crate) file: u32,
    pub(crate) blk: u64,
}

impl Geometry {
    /// Returns how many blocks a record takes if its stored payload has this length.
    pub(crate) fn blocks_of(&self, len: u32) -> u64 {
        (DATA_HEADER_BYTES as u64).saturating_add(u64::from(len)).div_ceil(self.block.max(1))
    }

    /// Returns where a record with a payload of `len` bytes goes: to the block `first_free`, or to the start of the
    /// next file if this one would become too large. A record that is larger than a file gets a file of its own.
    pub(crate) fn place(&self, first_free: BlockAddress, len: u32) -> Option<BlockAddress> {
        let end = first_free.blk.checked_add(self.blocks_of(len))?.checked_mul(self.block)?;
        if first_free.blk == 0 || end <= self.file_bytes_max {
            return Some(first_free);
        }
        Some(BlockAddress { file: first_free.file.checked_add(1)?, blk: 0 })
    }

    /// Returns the first free block after a record.
    pub(crate) fn after(&self, address: BlockAddress, len: u32) -> Option<BlockAddress> {
        Some(BlockAddress { file: address.file, blk: address.blk.checked_add(self.blocks_of(len))? })
    }

    /// Returns the offset of a block in its file, or `None` if the record would end after the largest
    /// possible offset.
    pub(crate) fn offset_of(&self, address: BlockAddress, len: u32) -> Option<u64> {
        let offset = address.blk.checked_mul(self.block)?;
        let end = offset.checked_add(DATA_HEADER_BYTES as u64)?.checked_add(u64::from(len))?;
        (end <= OFFSET_MAX).then_some(offset)
    }
}

#[cfg(test)]
#[path = "../../tests/format1/placement.rs"]
mod placement_tests;

/// The length of an index entry as Loghold writes it, without padding.
pub(crate) const ENTRY_BYTES: u32 = 36;

on_disk! {
    /// An index entry: the type, location and checksum of a record.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub(crate) struct Entry {
        pub(crate) transid: u64 at 0,
        pub(crate) type_no: u32 at 8,
        /// The directory of the data file, which is always that of the index.
        pub(crate) dir_no: u32 at 12,
        pub(crate) file_no: u32 at 16,
        /// The block of the data file at which the record begins.
        pub(crate) blk_no: u64 at 20,
        /// The length of the stored payload, without its header.
        pub(crate) len: u32 at 28,
        pub(crate) checksum: u32 at 32,
    }
}

/// How entries are stored in an index file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    /// 36 bytes, followed by zeros up to the stride.
    Plain { stride: u32 },
    /// 40 bytes, as the original program writes them: a 64-bit file number, a 32-bit block number and a 64-bit
    /// checksum.
    Ruby,
    /// 40 bytes, from before records had types.
    RubyUntyped,
}

impl Layout {
    /// Returns the distance between two entries, in bytes.
    pub(crate) fn stride(self) -> u32 {
        match self {
            Layout::Plain { stride } => stride,
            Layout::Ruby | Layout::RubyUntyped => RUBY_ENTRY_BYTES,
        }
    }

    /// Decodes an entry. Returns `None` if there are too few bytes, or if a 64-bit file number or checksum does not fit
    /// into 32 bits.
    pub(crate) fn decode(self, bytes: &[u8]) -> Option<Entry> {
        let transid = u64_at(bytes, 0)?;
        Some(match self {
            Layout::Plain { .. } => Entry::read_from(bytes)?,
            Layout::Ruby => Entry {
                transid,
                type_no: u32_at(bytes, 8)?,
                dir_no: u32_at(bytes, 12)?,
                file_no: u32::try_from(u64_at(bytes, 16)?).ok()?,
                blk_no: u64::from(u32_at(bytes, 24)?),
                len: u32_at(bytes, 28)?,
                checksum: u32::try_from(u64_at(bytes, 32)?).ok()?,
            },
            Layout::RubyUntyped => Entry {
                transid,
                type_no: 0,
                dir_no: u32_at(bytes, 8)?,
                file_no: u32_at(bytes, 12)?,
                blk_no: u64_at(bytes, 16)?,
                len: u32_at(bytes, 24)?,
                checksum: u32_at(bytes, 28)?,
            },
        })
    }
}

impl Entry {
    /// Returns where the record begins.
    pub(crate) fn address(&self) -> BlockAddress {
        BlockAddress { file: self.file_no, blk: self.blk_no }
    }

    /// Appends the entry to `buffer` in [`Layout::Plain`], with zeros up to the stride.
    pub(crate) fn encode(&self, stride: u32, buffer: &mut Vec<u8>) {
        let start = buffer.len();
        buffer.resize(start.saturating_add(stride.max(ENTRY_BYTES) as usize), 0);
        let bytes = buffer.get_mut(start..).unwrap_or_default();
        self.put_into(bytes);
    }
}

/// Returns true if a slot was never written, so that all of it is zeros. A transid of 0 alone may be a
/// flipped bit.
pub(crate) fn is_blank(slot: &[u8]) -> bool {
    slot.iter().all(|byte| *byte == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENTRY: Entry = Entry {
        transid: 0x0102_0304_0506_0708,
        type_no: 9,
        dir_no: 10,
        file_no: 11,
        blk_no: 12,
        len: 13,
        checksum: 14,
    };

    #[test]
    fn an_entry_is_read_back_and_padded_to_its_stride() {
        for stride in [36, 37, 40, 4096] {
            let mut bytes = Vec::new();
            ENTRY.encode(stride, &mut bytes);
            assert_eq!(bytes.len(), stride as usize);
            assert_eq!(Layout::Plain { stride }.decode(&bytes), Some(ENTRY));
            assert!(is_blank(&bytes[36..]));
        }
    }

    #[test]
    fn the_entry_of_the_original_program_has_other_widths() {
        let mut bytes = Vec::new();
        bytes.extend(ENTRY.transid.to_le_bytes());
        bytes.extend(ENTRY.type_no.to_le_bytes());
        bytes.extend(ENTRY.dir_no.to_le_bytes());
        bytes.extend(u64::from(ENTRY.file_no).to_le_bytes());
        bytes.extend(12u32.to_le_bytes());
        bytes.extend(ENTRY.len.to_le_bytes());
        bytes.extend(u64::from(ENTRY.checksum).to_le_bytes());
        assert_eq!(bytes.len(), 40);
        assert_eq!(Layout::Ruby.decode(&bytes), Some(ENTRY));
        assert_eq!(Layout::Ruby.decode(&bytes[..39]), None);
        bytes[23] = 1;
        assert_eq!(Layout::Ruby.decode(&bytes), None, "a file number of more than 32 bits");
    }
}
