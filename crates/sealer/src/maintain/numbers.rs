//! Keeps the record numbers of a table with an inferred schema aligned with the ids in its log.
//!
//! A record has an *id* in the log and a *number* in the table. The two are normally equal, but can drift apart if
//! the table loses its newest chunks, or if another log continues it.

use chunk_store::{Error, Manifest, ManifestChain, Origin, Store, Summary};
use host::{Clock, unix_ms};
use rtrans::{Reader, TransId};

use crate::files::field_ids::FieldIds;
use crate::files::parquet_file::EncodedFile;
use crate::files::scratch::Scratch;
use crate::files::stored_shape::{StoredShape, visible_chunks};
use crate::files::work::Job;
use crate::plan::Plan;
use crate::seal::chunk_builder::{add_inferred_files, set_id_and_path};
use crate::seal::publishing::{Draft, RACES_MAX};

/// Publishes an empty chunk in place of the records that the log has trimmed and the table has lost. The log's first
/// remaining record then gets its id as its number. Call this only for a log whose ids have so far equalled the
/// table's record numbers.
///
/// # Errors
/// Those of the store and the log. The call can be repeated.
pub fn skip_lost_numbers(plan: &Plan, log: &Reader, store: &Store, clock: &Clock) -> Result<(), Error> {
    let mut chain = ManifestChain::of(store);
    for _ in 0..RACES_MAX {
        chain.refresh()?;
        let origin = Origin::of(&mut chain)?;
        let head_and_last_trimmed = chain
            .head()
            .zip(log.first_id().previous())
            .filter(|(head, last_trimmed)| head.last_transid < last_trimmed.get());
        let Some((head, last_trimmed)) = head_and_last_trimmed else { return Ok(()) };
        let mut field_ids = FieldIds::default();
        field_ids.begin_shape(&chain, plan)?;
        let Some(stored_shape) = field_ids.stored_shape else { return Ok(()) };

        let mut manifest = Manifest {
            first_block: head.last_block + 1,
            first_transid: head.last_transid + 1,
            last_block: head.last_block + (last_trimmed.get() - head.last_transid),
            // The record is gone, so a digest of its id stands in for the digest of its content.
            last_record: blake3::hash(&last_trimmed.get().to_le_bytes()).to_string(),
            last_transid: last_trimmed.get(),
            replaces: Vec::new(),
            ..head.clone()
        };
        let job = Job::Repair(manifest.first_transid);
        let (EncodedFile { prefix, rest: bytes, rows }, stored_shape, ()) =
            stored_shape.encode(&Scratch::default(), job, |_| Ok(()))?;
        let files = add_inferred_files(&mut manifest, &prefix, bytes, rows, &stored_shape);
        set_id_and_path(plan, &mut manifest, 0)?;

        let summary = Summary { appended_ms: [unix_ms(clock.wall()); 2], ..Summary::default() };
        let mut draft = Draft::new(manifest, files, Some(summary));
        if draft.write_files(plan, &mut chain)? {
            // Record which log continues the new chunk. Once the chunk is published, the previous note is obsolete.
            origin.note(store, &draft.manifest, log, log.place(last_trimmed))?;
            if draft.publish(&mut chain)? {
                return origin.forget(store);
            }
        }
    }
    let what = format!("skipping lost record numbers failed after {RACES_MAX} conflicts with other writers");
    Err(Error::Store { what, is_transient: true })
}

/// Returns the earliest id from which the offset between the log's ids and the table's record numbers is constant.
/// `in_log` and `in_store` are the id and the number of the first unsealed record, which define that offset. A row
/// and a record count as the same if their append times are equal.
///
/// # Errors
/// Those of the store and the log.
pub fn first_in_step(
    log: &Reader,
    store: &Store,
    [in_log, in_store]: [TransId; 2],
) -> Result<TransId, Error> {
    let mut chain = ManifestChain::of(store);
    let mut first_aligned = in_log;
    chain.refresh()?;
    let id_of = |number: TransId| {
        let id = TransId::new((number.get() + in_log.get()).checked_sub(in_store.get())?);
        id.filter(|id| *id >= log.first_id())
    };

    // Go backwards through the chunks, until one has a row that does not match.
    for chunk in visible_chunks(&chain)?.into_iter().rev() {
        let Some(stored_shape) = StoredShape::of(store, chunk)? else { break };
        // The start of the unbroken sequence of matches that reaches the current row. A mismatch resets it.
        let mut aligned_from = None;
        let mut are_all_matched = true;
        for rows in stored_shape.records(store.read_file(chunk, &stored_shape.file)?)? {
            for row in rows?.iter().filter(|row| row.id < in_store) {
                let record = id_of(row.id).and_then(|id| log.read(id).ok()?);
                let matching_record = record.filter(|record| record.appended_at == row.appended_at);
                are_all_matched &= matching_record.is_some();
                aligned_from = matching_record.map(|record| aligned_from.unwrap_or(record.id));
            }
        }
        first_aligned = aligned_from.unwrap_or(first_aligned);
        if !are_all_matched {
            break;
        }
    }
    Ok(first_aligned)
}
