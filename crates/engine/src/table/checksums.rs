//! Verifies what a scan reads by the block checksums of its files, so that no corrupt byte reaches a decoder.

use std::collections::HashMap;
use std::ops::Range;

use block_checksums::{BLOCK_BYTES, Checksums, CorruptError};
use bytes::{Buf, Bytes};
use object_store::{Error, Result};
use query_wire::{DataFile, QueryError, QueryErrorKind};
use tokio::sync::OnceCell;

use crate::table::range_cache::FileRange;
use crate::table::store::ServerStore;

/// How much of a file's end is read at once, in the hope that it has the footer and the page index.
pub(crate) const FOOTER_PREFETCH_BYTES: usize = 64 << 10;

/// The size of each file of a scan, and its checksums once they are needed. Files of earlier versions have none.
#[derive(Debug)]
pub(super) struct FileChecksums(HashMap<String, (u64, OnceCell<Option<Checksums>>)>);

impl FileChecksums {
    pub(super) fn of(files: &[DataFile]) -> FileChecksums {
        FileChecksums(files.iter().map(|file| (file.name.clone(), (file.bytes, OnceCell::new()))).collect())
    }
}

impl ServerStore {
    pub(super) async fn read_verified(&self, file: &str, range: Range<u64>) -> Result<Bytes> {
        let Some(checksums) = self.checksums_of(file).await? else {
            return self.read_unverified(file, range).await;
        };
        let blocks = self.read_unverified(file, checksums.blocks_around(&range)).await?;
        checksums.verified(&range, &blocks).map_err(|error| corrupt(&error))
    }

    /// Also puts the end of the file into the cache of ranges, if it had to be read.
    pub(super) async fn checksums_of(&self, file: &str) -> Result<Option<&Checksums>> {
        let unknown =
            || Error::NotFound { path: file.to_owned(), source: "the scan has no such file".into() };
        let (len, checksums) = self.files.0.get(file).ok_or_else(unknown)?;
        Ok(checksums.get_or_try_init(|| self.load_checksums(file, *len)).await?.as_ref())
    }

    async fn load_checksums(&self, file: &str, len: u64) -> Result<Option<Checksums>> {
        let key = |range| FileRange { file: file.to_owned(), range };
        let parse = |bytes: &[u8], end| Checksums::parse(bytes, end, len).map_err(|error| corrupt(&error));
        // No read has the empty range, so that stands for the table's end and its bytes.
        if let Some(mut cached) = self.cache.get(&key(len..len)) {
            let end = cached.get_u64_le();
            return parse(&cached, end);
        }

        let prefetched = len.saturating_sub(FOOTER_PREFETCH_BYTES as u64)..len;
        let start = prefetched.start.saturating_sub(BLOCK_BYTES);
        let tail = self.read_unverified(file, start..len).await?;
        let in_tail = |range: &Range<u64>| {
            let position = |offset: u64| usize::try_from(offset.checked_sub(start)?).ok();
            tail.get(position(range.start)?..position(range.end)?).map(|part| tail.slice_ref(part))
        };
        let place = Checksums::locate(&tail, len).map_err(|error| corrupt(&error))?;
        let checksums = match in_tail(&place) {
            Some(table) => parse(&table, place.end)?,
            None => parse(&self.read_unverified(file, place.clone()).await?, place.end)?,
        };

        let end = match &checksums {
            Some(checksums) => in_tail(&checksums.blocks_around(&prefetched))
                .map(|blocks| checksums.verified(&prefetched, &blocks))
                .transpose()
                .map_err(|error| corrupt(&error))?,
            None => in_tail(&prefetched),
        };
        if let Some(end) = end {
            self.cache.insert(key(prefetched), &Bytes::copy_from_slice(&end));
        }
        let (table, table_end) = checksums.as_ref().map_or((&[][..], 0), Checksums::stored);
        self.cache.insert(key(len..len), &[&table_end.to_le_bytes(), table].concat().into());
        Ok(checksums)
    }
}

fn corrupt(error: &CorruptError) -> Error {
    let message =
        format!("a file of the table cannot be read: {error}; `loghold store check` names the file");
    Error::Generic { store: "daemon", source: Box::new(QueryError::new(QueryErrorKind::Table, message)) }
}
