//! Reads the rows of a named stream's table as records.

use std::ops::Range;
use std::time::Duration;

use chunk_store::{Manifest, Store};
use rtrans::{Reader, Record, TransId};
use sealer::{Line, Reading};

use crate::error::Error;

pub(super) fn count(chunk: &Manifest) -> u64 {
    chunk.files.values().map(|file| file.rows).sum()
}

pub(super) fn ids_of(chunk: &Manifest) -> Range<u64> {
    chunk.first_transid..chunk.last_transid + 1
}

/// Reads the records with the given ids from the table, as far as it has them. Chunks are addressed by block number,
/// which in a named stream is the record id minus one.
pub(super) fn records(store: &Store, ids: Range<u64>) -> impl Iterator<Item = Result<Record, Error>> + use<> {
    let mut reading = (!ids.is_empty()).then(|| Reading::new(store, None, ids.start - 1..ids.end - 1));
    std::iter::from_fn(move || reading.as_mut()?.next_within(Duration::ZERO).transpose()).filter_map(|line| {
        match line {
            Ok(Line::Record { record, .. }) => Some(Ok(record)),
            Ok(_) => None,
            Err(error) => Some(Err(error.into())),
        }
    })
}

/// Reads the intact records with the given ids from the log, and the trimmed ones from the table.
pub(super) fn from_log_or_table(
    log: &Reader,
    store: &Store,
    ids: Range<TransId>,
) -> impl Iterator<Item = Result<Record, Error>> + use<> {
    let in_log = ids.start.max(log.first_id()).min(ids.end);
    let present = (in_log < ids.end).then(|| log.scan(in_log..ids.end)).into_iter().flatten();
    let intact = present.filter(|record| !matches!(record, Err(rtrans::Error::Corrupt(_))));
    records(store, ids.start.get()..in_log.get()).chain(intact.map(|record| Ok(record?)))
}
