//! Restores the records of a compacted topic from its table. Applications keep their state in such a topic, and rebuild
//! that state by reading from the first offset.

use std::ops::Range;
use std::time::Duration;

use chunk_store::{Manifest, ManifestChain, Store};
use rtrans::{Record, TransId};
use sealer::{Line, Reading};

use crate::error::Error;

/// Returns the lowest record id from which the table has every record before `end`. A log cannot have holes, so a log
/// that is rebuilt from the table cannot start earlier.
pub(super) fn first_without_hole(store: &Store, end: TransId) -> Result<TransId, Error> {
    let mut chain = ManifestChain::of(store);
    let mut first = end.get();
    chain.refresh()?;
    for chunk in chain.live().into_iter().rev().filter(|chunk| chunk.first_transid < end.get()) {
        if chunk.last_transid + 1 < first {
            break;
        }
        if !has_all_records(chunk) {
            let ids = records(store, chunk.first_transid..first).map(|record| Ok(record?.id.get()));
            let ids = ids.collect::<Result<Vec<_>, Error>>()?;
            let consecutive =
                ids.iter().rev().zip((0..first).rev()).take_while(|(id, expected)| *id == expected).count();
            first -= consecutive as u64;
            break;
        }
        first = chunk.first_transid;
    }
    Ok(TransId::new(first).unwrap_or(end))
}

pub(super) fn has_all_records(chunk: &Manifest) -> bool {
    chunk.files.values().map(|file| file.rows).sum::<u64>() == chunk.last_transid - chunk.first_transid + 1
}

/// Reads the records with the given ids from the table, as far as it has them. Chunks are addressed by block number,
/// which in a named stream is the record id minus one.
pub(super) fn records(store: &Store, ids: Range<u64>) -> impl Iterator<Item = Result<Record, Error>> + use<> {
    let mut reading = Reading::new(store, None, ids.start - 1..ids.end - 1);
    std::iter::from_fn(move || reading.next_within(Duration::ZERO).transpose()).filter_map(
        |line| match line {
            Ok(Line::Record { record, .. }) => Some(Ok(record)),
            Ok(_) => None,
            Err(error) => Some(Err(error.into())),
        },
    )
}
