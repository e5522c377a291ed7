//! `CheckedFile`: reads parts of a stored Parquet file, and verifies them by its block checksums. A file that is read whole
//! is verified by the digest in its manifest instead.

use std::ops::Range;

use arrow_schema::Schema;
use block_checksums::{Checksums, CorruptError};
use bytes::Bytes;
use chunk_store::{Error, Manifest, Store};
use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};

use crate::files::parquet_file::{read_error, schema_of};

/// Most footers are shorter than this, and are read with one request.
const FOOTER_READ_BYTES: u64 = 16 << 10;

pub(crate) struct CheckedFile<'a> {
    store: &'a Store,
    pub(crate) name: String,
    /// `None` for a file of an earlier version.
    checksums: Option<Checksums>,
}

impl<'a> CheckedFile<'a> {
    /// Opens a file of a chunk, and returns its footer too.
    pub(crate) fn open(
        store: &'a Store,
        chunk: &Manifest,
        file: &str,
    ) -> Result<(CheckedFile<'a>, ParquetMetaData), Error> {
        let len = chunk.files.get(file).map_or(0, |entry| entry.bytes);
        let mut file = CheckedFile { store, name: chunk.object_name(file), checksums: None };
        let mut start = len.saturating_sub(FOOTER_READ_BYTES + Checksums::bytes_max(len));
        let mut tail = file.read(start..len)?;
        let table = Checksums::locate(&tail, len).map_err(|error| file.corrupt(&error))?;
        if table.start < start {
            start = table.start;
            tail = file.read(start..len)?;
        }

        let mut footer =
            tail.split_off(usize::try_from(table.end - start).unwrap_or(usize::MAX).min(tail.len()));
        file.checksums = Checksums::parse(&tail, table.end, len).map_err(|error| file.corrupt(&error))?;
        if let Some(checksums) = &file.checksums {
            footer = checksums.verified(&(table.end..len), &footer).map_err(|error| file.corrupt(&error))?;
        }
        let footer = ParquetMetaDataReader::new()
            .parse_and_finish(&footer)
            .map_err(|error| read_error(&file.name, error))?;
        Ok((file, footer))
    }

    pub(crate) fn has_checksums(&self) -> bool {
        self.checksums.is_some()
    }

    pub(crate) fn read(&self, range: Range<u64>) -> Result<Bytes, Error> {
        let get = |range| {
            self.store
                .place()
                .get_part(&self.name, range)?
                .ok_or_else(|| Error::damaged(&self.name, "it is missing"))
        };
        let Some(checksums) = &self.checksums else { return get(range) };
        checksums
            .verified(&range, &get(checksums.blocks_around(&range))?)
            .map_err(|error| self.corrupt(&error))
    }

    fn corrupt(&self, error: &CorruptError) -> Error {
        Error::damaged(&self.name, error.to_string())
    }
}

/// Returns the footer of a chunk's file.
pub(crate) fn footer(store: &Store, chunk: &Manifest, file: &str) -> Result<ParquetMetaData, Error> {
    Ok(CheckedFile::open(store, chunk, file)?.1)
}

/// Reads the schema from the footer of a chunk's file.
pub(crate) fn stored_schema(store: &Store, chunk: &Manifest, file: &str) -> Result<Schema, Error> {
    schema_of(&chunk.object_name(file), &footer(store, chunk, file)?)
}
