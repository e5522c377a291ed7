//! Gets the records of a compacted topic back from its table. Applications keep their state there, and restore it from the first offset on.

use std::ops::Range;
use std::time::Duration;

use chunk_store::{Manifest, ManifestChain, Store};
use rtrans::{Record, TransId};
use sealer::{Line, Reading};

use crate::error::Error;

/// Returns the first number from which a table has every record before `end`. A log cannot have a hole, so it begins no earlier.
pub(super) fn first_without_hole(store: &Store, end: TransId) -> Result<TransId, Error> {
    let (mut chain, mut first) = (ManifestChain::of(store), end.get());
    chain.refresh()?;
    for chunk in chain.live().into_iter().rev().filter(|chunk| chunk.first_transid < end.get()) {
        if chunk.last_transid + 1 < first {
            break;
        }
        if !is_whole(chunk) {
            let ids = records(store, chunk.first_transid..first).map(|record| Ok(record?.id.get()));
            let ids = ids.collect::<Result<Vec<_>, Error>>()?;
            first -= ids.iter().rev().zip((0..first).rev()).take_while(|(id, wanted)| *id == wanted).count()
                as u64;
            break;
        }
        first = chunk.first_transid;
    }
    Ok(TransId::new(first).unwrap_or(end))
}

pub(super) fn is_whole(chunk: &Manifest) -> bool {
    chunk.files.values().map(|file| file.rows).sum::<u64>() == chunk.last_transid - chunk.first_transid + 1
}

/// Returns the records with these numbers that a table has. In a stream, the block of a record is its number minus one.
pub(super) fn records(
    store: &Store,
    numbers: Range<u64>,
) -> impl Iterator<Item = Result<Record, Error>> + use<> {
    let mut reading = Reading::new(store, None, numbers.start - 1..numbers.end - 1);
    std::iter::from_fn(move || reading.next_within(Duration::ZERO).transpose()).filter_map(
        |line| match line {
            Ok(Line::Record { record, .. }) => Some(Ok(record)),
            Ok(_) => None,
            Err(error) => Some(Err(error.into())),
        },
    )
}
