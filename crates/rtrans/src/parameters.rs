//! `Parameters`: the seven fixed settings of a log, and their 28-byte encoding in the file `metadata`.
//!
//! "The original program" is the Ruby implementation that defined format 1.

use std::path::Path;

use crate::bytes::{crc32, on_disk, put};
use crate::codec::Codec;
use crate::error::{Corruption, Error};

/// The size of an index entry of the original program, whatever its metadata says.
pub(crate) const RUBY_ENTRY_BYTES: u32 = 40;

/// The name of the file with the parameters.
pub(crate) const METADATA: &str = "metadata";

/// The length of the file `metadata`.
pub(crate) const METADATA_BYTES: usize = 28;

/// The length of the file in old logs, which have no `need_compress`.
const METADATA_BYTES_OLD: usize = 26;

/// The largest size of a data file in format 2, because offsets in it have 32 bits. A file with one large
/// record may exceed it.
const FORMAT_2_FILE_BYTES_MAX: u64 = 1 << 30;

/// The smallest size of a data file in format 2: a header and some records.
const FORMAT_2_FILE_BYTES_MIN: u64 = 4096;

/// The largest size of an index entry in format 1. Everything in it after the first 36 bytes is padding.
pub(crate) const SIZE_PER_INDEX_MAX: u32 = 4096;

on_disk! {
    /// The parameters of a log, which are set at its creation and cannot be changed.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    #[cfg_attr(feature = "serde", derive(serde::Serialize))]
    pub struct Parameters {
        /// The on-disk format: 1 is the format of the original program; 2 is Loghold's own.
        pub format_version: u16 at 0,
        /// The size of an index entry, in bytes. Format 1: 36, or more for padding after each entry. Format 2: 4.
        pub size_per_index: u32 at 2,
        /// The number of entries per index file, at least 1.
        pub index_num_per_file: u32 at 6,
        /// The number of index files per directory, at least 1.
        pub index_file_num_per_dir: u32 at 10,
        /// The size of a data file (segment), in bytes. A larger record gets a file of its own.
        pub max_size_data_file: u64 at 14,
        /// The block size, in bytes. Format 1 aligns each record to a block. Format 2 aligns each batch, and requires a
        /// multiple of 8.
        pub data_blk_size: u32 at 22,
        /// The compression codec: 0 for none, 1 for zlib. Format 2 also accepts 2 for LZ4 and 3 for Zstandard.
        pub need_compress: u16 at 26,
    }
}

impl Parameters {
    /// Returns the usual parameters of the original program: 36 bytes per index entry, 1000 entries per file, and 64
    /// files per directory.
    pub fn format_1() -> Parameters {
        Parameters {
            format_version: 1,
            size_per_index: 36,
            index_num_per_file: 1000,
            index_file_num_per_dir: 64,
            max_size_data_file: 20 << 20,
            data_blk_size: 64,
            need_compress: 0,
        }
    }

    /// Returns the default parameters of a new log: files of 16 MiB with at most 2^20 records, and 64 files per
    /// directory.
    pub fn format_2() -> Parameters {
        Parameters {
            format_version: 2,
            size_per_index: 4,
            index_num_per_file: 1 << 20,
            index_file_num_per_dir: 64,
            max_size_data_file: 16 << 20,
            data_blk_size: 8,
            need_compress: 0,
        }
    }

    /// Returns the codec that `need_compress` names. An unknown number, which [`Parameters::validate`] rejects, returns
    /// [`Codec::None`].
    pub fn codec(&self) -> Codec {
        Codec::from_number(self.need_compress).unwrap_or_default()
    }

    /// Checks that every parameter is in range.
    ///
    /// # Errors
    /// [`Error::BadParameters`] names the first parameter that is out of range.
    pub fn validate(&self) -> Result<(), Error> {
        let is_format_2 = match self.format_version {
            1 => false,
            2 => true,
            // A big-endian program would have written 1 as 256.
            0x0100 => {
                return Err(parameter_error(
                    "format_version",
                    0x0100,
                    "big-endian logs are not read: convert it where it was written",
                ));
            }
            other => {
                return Err(parameter_error("format_version", u64::from(other), "only 1 and 2 are known"));
            }
        };
        let ensure = |is_valid: bool, name, given: u64, wanted: &str| {
            if is_valid { Ok(()) } else { Err(parameter_error(name, given, wanted)) }
        };

        let size_per_index = u64::from(self.size_per_index);
        if is_format_2 {
            ensure(
                size_per_index == 4,
                "size_per_index",
                size_per_index,
                "it must be 4 in format 2, and other sizes need format 1 (--format-version 1)",
            )?;
        } else {
            let is_valid = (36..=u64::from(SIZE_PER_INDEX_MAX)).contains(&size_per_index);
            ensure(is_valid, "size_per_index", size_per_index, "it must be 36 to 4096 in format 1")?;
        }

        let per_file = u64::from(self.index_num_per_file);
        let wanted = "it must be at least 1, and at most 2^28 in format 2";
        ensure(
            per_file > 0 && (!is_format_2 || per_file <= 1 << 28),
            "index_num_per_file",
            per_file,
            wanted,
        )?;
        ensure(self.index_file_num_per_dir > 0, "index_file_num_per_dir", 0, "it must be at least 1")?;

        let block_size = u64::from(self.data_blk_size);
        let is_valid =
            block_size > 0 && block_size <= 1 << 20 && (!is_format_2 || block_size.is_multiple_of(8));
        ensure(is_valid, "data_blk_size", block_size, "it must be 1 to 2^20, in format 2 a multiple of 8")?;
        let max_size = self.max_size_data_file;
        ensure(max_size >= block_size, "max_size_data_file", max_size, "it must be at least data_blk_size")?;
        let format_2_sizes =
            FORMAT_2_FILE_BYTES_MIN.max(block_size.saturating_mul(2))..=FORMAT_2_FILE_BYTES_MAX;
        let wanted = "format 2 requires 4096 bytes (and two blocks) to 2^30";
        ensure(!is_format_2 || format_2_sizes.contains(&max_size), "max_size_data_file", max_size, wanted)?;

        let codec_max = if is_format_2 { 3 } else { 1 };
        let wanted = "format 1 supports 0 and 1 (zlib), format 2 also 2 (LZ4) and 3 (zstd)";
        ensure(self.need_compress <= codec_max, "need_compress", u64::from(self.need_compress), wanted)
    }

    /// Validates the parameters of a new log.
    ///
    /// # Errors
    /// Those of [`Parameters::validate`], and one for parameters that only logs of the original program have.
    pub(crate) fn validate_new(&self) -> Result<(), Error> {
        if self.format_version == 1 && self.size_per_index == RUBY_ENTRY_BYTES {
            let wanted =
                "entries of 40 bytes are those of the original program, whose logs are only read: use 36";
            return Err(parameter_error("size_per_index", u64::from(RUBY_ENTRY_BYTES), wanted));
        }
        self.validate()
    }

    /// Returns [`Error::BadParameters`] for the first of the log's parameters that differs from what the caller
    /// `wanted`.
    pub(crate) fn ensure_matches(&self, wanted: &Parameters) -> Result<(), Error> {
        let named_values = |parameters: &Parameters| {
            [
                ("format_version", u64::from(parameters.format_version)),
                ("size_per_index", u64::from(parameters.size_per_index)),
                ("index_num_per_file", u64::from(parameters.index_num_per_file)),
                ("index_file_num_per_dir", u64::from(parameters.index_file_num_per_dir)),
                ("max_size_data_file", parameters.max_size_data_file),
                ("data_blk_size", u64::from(parameters.data_blk_size)),
                ("need_compress", u64::from(parameters.need_compress)),
            ]
        };
        for ((name, found), (_, given)) in named_values(self).into_iter().zip(named_values(wanted)) {
            if found != given {
                let wanted = format!("the log was created with {found}, and parameters never change");
                return Err(Error::BadParameters { name, given, wanted });
            }
        }
        Ok(())
    }

    /// Returns the 28 bytes of the file `metadata`.
    pub(crate) fn encode(&self) -> [u8; METADATA_BYTES] {
        let mut bytes = [0; METADATA_BYTES];
        self.put_into(&mut bytes);
        bytes
    }

    /// Decodes the file `metadata`. It has only 26 bytes in logs from before there was compression.
    ///
    /// Does not validate the parameters, because logs of the original program violate some limits and must still be
    /// readable.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Parameters, Error> {
        let found = bytes.len();
        let mut padded_bytes = [0; METADATA_BYTES];
        if found != METADATA_BYTES && found != METADATA_BYTES_OLD {
            let what = format!("it has {found} bytes, and a log's parameters take {METADATA_BYTES}");
            return Err(Corruption::of(Path::new(METADATA), what).into());
        }
        put(&mut padded_bytes, 0, bytes);
        Parameters::read_from(&padded_bytes)
            .ok_or_else(|| Corruption::of(Path::new(METADATA), "it is too short").into())
    }

    /// Returns the checksum of the parameters. Every data file of format 2 contains it, because the file
    /// `metadata` has none.
    pub(crate) fn checksum(&self) -> u32 {
        crc32(&self.encode())
    }
}

fn parameter_error(name: &'static str, given: u64, wanted: &str) -> Error {
    Error::BadParameters { name, given, wanted: wanted.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_metadata_of_the_original_program_is_28_bytes_in_its_order() {
        let bytes = Parameters::format_1().encode();
        assert_eq!(bytes[..6], [1, 0, 36, 0, 0, 0]);
        assert_eq!(bytes[14..22], (20u64 << 20).to_le_bytes());
        assert_eq!(Parameters::decode(&bytes).unwrap(), Parameters::format_1());
        assert_eq!(Parameters::decode(&bytes[..26]).unwrap(), Parameters::format_1());
        assert!(Parameters::decode(&bytes[..27]).is_err());
    }

    #[test]
    fn a_big_endian_log_is_refused_by_name() {
        let parameters = Parameters { format_version: 0x0100, ..Parameters::format_1() };
        assert!(parameters.validate().unwrap_err().to_string().contains("big-endian"));
    }
}
