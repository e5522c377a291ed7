//! Applies the pins of a plan to a table that has chunks already.
//!
//! All rows are made again in a new generation, chunk by chunk from the first. The commit point is the manifest that
//! replaces the last chunk. Until then tables show the replaced chunks and sealers go on in the old generation, so a
//! crash changes nothing, and the next try begins anew.

use std::slice;
use std::sync::Arc;

use chunk_store::{Error, Manifest, ManifestChain, Summary};
use rtrans::RecordRef;

use crate::files::front::Front;
use crate::files::shaped::{Shaped, generation, is_torn};
use crate::plan::Plan;
use crate::seal::publishing::{Draft, RACES_MAX};
use crate::seal::sealing::{set_id_and_path, with_shape};

/// Gives the table each pin of the plan that it lacks. Pins that only the table has stay. A [torn](is_torn) table
/// is made whole first.
pub(crate) fn apply_pins(plan: &Plan, chain: &mut ManifestChain) -> Result<(), Error> {
    if is_torn(chain) {
        take_back_pin(plan, chain)?;
    }
    let pins = plan.pins();
    for _ in 0..RACES_MAX {
        let Some(last) = chain.last_live().filter(|_| !pins.is_empty()).cloned() else { return Ok(()) };
        let Some(mut shaped) = Shaped::of(chain.store(), &last)? else { return Ok(()) };
        let lacking: Vec<_> = pins.iter().filter(|pin| !shaped.shape.pins().contains(pin)).collect();
        if lacking.is_empty() {
            return Ok(());
        }
        let shape = Arc::make_mut(&mut shaped.shape);
        if lacking.into_iter().fold(false, |concerns_rows, pin| shape.pin(pin) | concerns_rows) {
            rewrite(plan, chain, shaped)?;
        } else {
            let rows = (chain.store().read_file(&last, &shaped.file)?, rows_in(&last, &shaped));
            publish(plan, chain, &last, (rows, &shaped))?;
        }
    }
    Err(overtaken())
}

/// Takes back a pin that somebody has begun to apply, and that nobody finishes. The table keeps the shape that it shows.
pub(crate) fn take_back_pin(plan: &Plan, chain: &mut ManifestChain) -> Result<(), Error> {
    let shown = chain.last_live().map(|last| Shaped::of(chain.store(), last)).transpose()?.flatten();
    shown.map_or(Ok(()), |shaped| rewrite(plan, chain, shaped))
}

/// Makes all rows again in a new generation, beginning with this shape. Returns early if another process applies pins too.
fn rewrite(plan: &Plan, chain: &mut ManifestChain, mut shaped: Shaped) -> Result<(), Error> {
    Arc::make_mut(&mut shaped.shape).forget_counts();
    shaped.generation = chain.live().into_iter().filter_map(generation).max().unwrap_or(0) + 1;
    let (mut next, mut races) = (0, 0);
    while let Some(chunk) =
        chain.live_from(next, 0).filter(|chunk| generation(chunk) < Some(shaped.generation))
    {
        let (chunk, store) = (chunk.clone(), chain.store());
        let Some(own) = Shaped::of(store, &chunk)? else { break };
        let bytes = store.read_file(&chunk, &own.file)?;
        let (rows, after, ()) = shaped.encode(|filling| {
            for records in own.records(bytes.clone())? {
                for record in &records? {
                    let (id, type_no, appended_at) = (record.id, record.type_no, record.appended_at);
                    filling.add(RecordRef { id, type_no, appended_at, bytes: &record.bytes })?;
                }
            }
            Ok(())
        })?;
        if publish(plan, chain, &chunk, (rows, &after))? {
            (next, shaped) = (chunk.last_transid + 1, after);
        } else if races == RACES_MAX {
            return Err(overtaken());
        } else {
            // A compaction has merged the chunk with later ones.
            races += 1;
        }
    }
    Ok(())
}

/// Returns false if another writer has replaced the chunk first.
fn publish(
    plan: &Plan,
    chain: &mut ManifestChain,
    chunk: &Manifest,
    (rows, shaped): ((bytes::Bytes, u64), &Shaped),
) -> Result<bool, Error> {
    assert_eq!(rows.1, rows_in(chunk, shaped), "a pin keeps every row");
    let (mut manifest, summary) =
        (chunk.clone(), chain.summary(chunk).map(|summary| Summary::clone(summary)));
    let files = with_shape(&mut manifest, &Front::default(), rows, shaped);
    set_id_and_path(plan, &mut manifest, 0)?;
    Ok(Draft::new(manifest, files, summary).replace(plan, chain, slice::from_ref(chunk))?.is_some())
}

fn rows_in(chunk: &Manifest, shaped: &Shaped) -> u64 {
    chunk.files.get(&shaped.file).map_or(0, |file| file.rows)
}

fn overtaken() -> Error {
    let what = format!("pinning a column was given up: other writers were first {RACES_MAX} times");
    Error::Store { what, is_transient: true }
}
