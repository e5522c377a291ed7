//! Applies the *pins* (type overrides) of a plan to a table that already has chunks.
//!
//! A pin that affects existing rows rewrites every chunk, oldest first, into a new *generation*. The commit point is
//! the manifest that replaces the last chunk. Until then queries see the replaced chunks, and sealers continue in the
//! old generation, so a crash changes nothing. A retry resumes after the chunks that are already rewritten, because a
//! long rewrite would otherwise never finish on a store that fails now and then.
//!
//! A pin can also be a *drop*, which removes a column. A *past drop* has ended: the column accepts values again, but
//! earlier records still lose theirs. A chunk is *live* until a manifest replaces it or lets it expire.

use std::sync::Arc;
use std::{fmt, slice};

use chunk_store::{Error, Manifest, ManifestChain, SharedChunk, Store};
use host::Clock;

use crate::files::parquet_file::EncodedFile;
use crate::files::scratch::Scratch;
use crate::files::spilled_prefix::SpilledPrefix;
use crate::files::stored_shape::{StoredShape, generation, is_pin_under_way, is_torn, made_by_pin};
use crate::files::work::Job;
use crate::inference::{Pin, Shape};
use crate::plan::Plan;
use crate::seal::chunk_builder::{add_inferred_files, set_id_and_path};
use crate::seal::publishing::{Draft, RACES_MAX};

/// A hook that can stop a pin (a type override) while it rewrites the table.
pub trait PinGuard: fmt::Debug + Send + Sync {
    /// Called before a rewritten chunk of `bytes` bytes is uploaded.
    ///
    /// # Errors
    /// The reason why the pin has to stop. The sealer's step fails with this error.
    fn expect_may_write(&self, bytes: u64) -> Result<(), Error>;
}

/// Cancels an unfinished pin (a type override), and deletes the files that it has written. The table keeps its visible
/// chunks, so no disk space is needed. Returns false if no pin is in progress. It also returns false if the original
/// chunks cannot be restored, because one of them is lost, or a new epoch has begun since they were replaced.
///
/// A sealer whose plan still has the pin starts it again.
///
/// # Errors
/// [`Error::Store`], [`Error::Damaged`]. The call can be repeated.
pub fn abandon_pin(store: &Store, clock: &Clock) -> Result<bool, Error> {
    abandon(&mut ManifestChain::of(store), clock)
}

/// Like [`abandon_pin`], on an open chain.
pub(crate) fn abandon(chain: &mut ManifestChain, clock: &Clock) -> Result<bool, Error> {
    for _ in 0..RACES_MAX {
        chain.refresh()?;
        if !is_pin_under_way(chain) || is_torn(chain) {
            return Ok(false);
        }
        let rewritten: Vec<Manifest> = made_by_pin(chain).into_iter().cloned().collect();
        // The mark is the manifest that began the current epoch. Only replacements after it can be taken back.
        if rewritten.iter().any(|chunk| chunk.sequence < chain.mark()) {
            return Ok(false);
        }

        if chain.take_back(rewritten.iter().map(|chunk| chunk.chunk.clone()).collect(), clock)? {
            // No query has seen these chunks, so they need no grace period. Their directories belong to a past epoch.
            for chunk in &rewritten {
                chain.store().place().remove_folder(&chunk.path)?;
            }
            return Ok(true);
        }
    }
    Err(too_many_conflicts())
}

/// Applies each pin of the plan that the table lacks. Pins that only the table has are kept. A [torn](is_torn) table,
/// whose chunks are from different generations, is repaired first.
pub(crate) fn apply_pins(
    plan: &Plan,
    chain: &mut ManifestChain,
    scratch: &Scratch,
    clock: &Clock,
    guard: Option<&dyn PinGuard>,
) -> Result<(), Error> {
    if is_torn(chain) {
        revert_pin(plan, chain, scratch)?;
    }

    let pins = plan.pins();
    let past_drops = plan.past_drops();
    // Each iteration changes the table at most once. The next one checks whether anything is left to do.
    for _ in 0..RACES_MAX {
        if pins.is_empty() && past_drops.is_empty() {
            return Ok(());
        }
        let Some(last) = chain.last_live().cloned() else { return Ok(()) };
        let Some(mut stored_shape) = StoredShape::of(chain.store(), &last)? else { return Ok(()) };

        // Cancel an unfinished drop that the plan has withdrawn. Otherwise the next rewrite would read the chunks
        // that the drop has already rewritten, and these lack values that queries still see.
        let is_withdrawn =
            |pin: &Pin| pin.is_dropped() && !pins.contains(pin) && !stored_shape.shape.has_pin(pin);
        if schema_in_progress(chain)?.is_some_and(|schema| schema.pins().iter().any(is_withdrawn))
            && abandon(chain, clock)?
        {
            continue;
        }

        let missing_pins: Vec<_> = pins.iter().filter(|pin| !stored_shape.shape.has_pin(pin)).collect();
        if missing_pins.is_empty() && past_drops.iter().all(|past| stored_shape.shape.has_past_drop(past)) {
            // The table has all that the plan wants. If a rewrite with other pins is in progress, undo it: no sealer
            // would finish it, and it blocks epochs, compaction and erasure.
            let is_replaced = |schema: Arc<Shape>| pins.iter().any(|pin| !schema.has_pin(pin));
            if schema_in_progress(chain)?.is_some_and(is_replaced) && !abandon(chain, clock)? {
                revert_pin(plan, chain, scratch)?;
            }
            return Ok(());
        }

        let shape = Arc::make_mut(&mut stored_shape.shape);
        let mut affects_rows = shape.add_past_drops(past_drops, last.last_transid);
        for pin in missing_pins {
            affects_rows |= shape.pin_after(pin, last.last_transid);
        }
        if affects_rows {
            rewrite_table(plan, chain, stored_shape, scratch, guard)?;
        } else {
            // Only the schema changes, so the last chunk is published again with the same Parquet file.
            let (bytes, _memory) = scratch.work(Job::Pin(last.first_transid), |work| {
                work.reserve(usize::try_from(last.bytes()).unwrap_or(0))?;
                chain.store().read_file(&last, &stored_shape.file)
            })?;
            let encoded = EncodedFile {
                prefix: SpilledPrefix::default(),
                rest: bytes,
                rows: rows_in(&last, &stored_shape),
            };
            let draft = replacement_draft(plan, chain, &last, encoded, &stored_shape)?;
            draft.replace(plan, chain, slice::from_ref(&last))?;
        }
    }
    Err(too_many_conflicts())
}

/// Returns the schema of the last chunk that an unfinished pin has rewritten.
fn schema_in_progress(chain: &ManifestChain) -> Result<Option<Arc<Shape>>, Error> {
    let rewritten = if is_pin_under_way(chain) { made_by_pin(chain) } else { Vec::new() };
    let newest = rewritten.into_iter().max_by_key(|chunk| chunk.sequence);
    let stored_shape = newest.map(|chunk| StoredShape::of(chain.store(), chunk)).transpose()?.flatten();
    Ok(stored_shape.map(|stored_shape| stored_shape.shape))
}

/// Undoes a pin that cannot be [abandoned](abandon_pin), by rewriting all rows with the schema that queries see.
pub(crate) fn revert_pin(plan: &Plan, chain: &mut ManifestChain, scratch: &Scratch) -> Result<(), Error> {
    let Some(last) = chain.last_live() else { return Ok(()) };
    let Some(stored_shape) = StoredShape::of(chain.store(), last)? else { return Ok(()) };
    rewrite_table(plan, chain, stored_shape, scratch, None)
}

/// Rewrites all rows into a new generation, with the pins of the given schema. Returns early if another process is
/// applying pins too, or has abandoned this rewrite.
fn rewrite_table(
    plan: &Plan,
    chain: &mut ManifestChain,
    mut stored_shape: StoredShape,
    scratch: &Scratch,
    guard: Option<&dyn PinGuard>,
) -> Result<(), Error> {
    Arc::make_mut(&mut stored_shape.shape).reset_counts();
    stored_shape.generation = chain.live().into_iter().filter_map(generation).max().unwrap_or(0) + 1;

    let mut next_record = 0;
    let mut races = 0;
    // The epoch in which the first chunk was rewritten. `None` until then.
    let mut rewrite_epoch = None;
    // Resume an interrupted rewrite with the same pins.
    if let Some(rewritten) = last_rewritten(chain)
        && let Some(resumed_schema) = StoredShape::of(chain.store(), rewritten)?
        && resumed_schema.shape.pins() == stored_shape.shape.pins()
    {
        next_record = rewritten.last_transid + 1;
        stored_shape = resumed_schema;
        rewrite_epoch = Some(chain.epoch());
    }

    while let Some(chunk) =
        chain.live_from(next_record, 0).filter(|chunk| generation(chunk) < Some(stored_shape.generation))
    {
        let chunk = chunk.clone();
        let store = chain.store();
        let Some(chunk_schema) = StoredShape::of(store, &chunk)? else { break };
        Arc::make_mut(&mut stored_shape.shape).inherit_drops(&chunk_schema.shape, chunk.last_transid);
        let job = Job::Pin(chunk.first_transid);
        let (encoded, updated_schema, ()) = stored_shape
            .encode(scratch, job, |file_builder| file_builder.add_chunk(store, &chunk, &chunk_schema))?;
        if let Some(guard) = guard {
            let EncodedFile { prefix, rest, .. } = &encoded;
            guard.expect_may_write(prefix.len() + rest.len() as u64)?;
        }

        let mut draft = replacement_draft(plan, chain, &chunk, encoded, &updated_schema)?;
        // A new epoch may mean that the chunks rewritten so far were abandoned.
        draft.only_in_epoch = rewrite_epoch;
        if draft.replace(plan, chain, slice::from_ref(&chunk))?.is_some() {
            next_record = chunk.last_transid + 1;
            stored_shape = updated_schema;
            rewrite_epoch = rewrite_epoch.or(Some(chain.epoch()));
        } else if rewrite_epoch.is_some_and(|epoch| epoch != chain.epoch()) {
            break;
        } else if races == RACES_MAX {
            return Err(too_many_conflicts());
        } else {
            // A compaction has merged the chunk with later ones.
            races += 1;
        }
    }
    Ok(())
}

/// Returns the last chunk that an interrupted pin has rewritten. `None` if an epoch has begun since the pin's first
/// chunk, because chunks of its generation may then be missing, or belong to another attempt.
fn last_rewritten(chain: &ManifestChain) -> Option<&Manifest> {
    let live = chain.live();
    let newest_generation = live.iter().copied().filter_map(generation).max();
    let rewritten_count = live.iter().take_while(|chunk| generation(chunk) == newest_generation).count();
    let (rewritten, remaining) = live.split_at(rewritten_count);
    let is_interrupted =
        !remaining.is_empty() && remaining.iter().all(|chunk| generation(chunk) < newest_generation);
    rewritten
        .last()
        .copied()
        .filter(|_| is_interrupted && rewritten.iter().all(|chunk| chunk.sequence > chain.mark()))
}

/// Returns the draft that replaces `chunk`, with a new schema and the Parquet file `encoded`.
fn replacement_draft(
    plan: &Plan,
    chain: &ManifestChain,
    chunk: &Manifest,
    encoded: EncodedFile,
    stored_shape: &StoredShape,
) -> Result<Draft, Error> {
    let EncodedFile { prefix, rest: bytes, rows } = encoded;
    assert_eq!(rows, rows_in(chunk, stored_shape), "a pin keeps every row");

    let mut manifest = chunk.clone();
    let summary = chain.shared(chunk).and_then(SharedChunk::to_summary);
    let files = add_inferred_files(&mut manifest, &prefix, bytes, rows, stored_shape);
    set_id_and_path(plan, &mut manifest, 0)?;
    Ok(Draft::new(manifest, files, summary).with_prefix(prefix))
}

fn rows_in(chunk: &Manifest, stored_shape: &StoredShape) -> u64 {
    chunk.files.get(&stored_shape.file).map_or(0, |file| file.rows)
}

fn too_many_conflicts() -> Error {
    let what = format!("pinning a column failed after {RACES_MAX} conflicts with other writers");
    Error::Store { what, is_transient: true }
}
