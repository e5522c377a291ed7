//! `Head`: the unsealed records of a log, encoded as a list of small Parquet *parts* that queries read like chunks.
//!
//! New records are added as a small part, so that a query pays only for what is new. Later, a *run* of consecutive
//! small parts is merged into one.
//!
//! The *record cursor* is the state that passes from one record to the next: the current block, and the inferred
//! schema. Each part continues with the cursor of the previous one.

use std::ops::Range;
use std::sync::Arc;

use chunk_store::{Error, Manifest};
use rtrans::{Place, Reader, TransId};

use crate::files::field_ids::FieldIds;
use crate::files::ranges::ranges_of;
use crate::files::scratch::Scratch;
use crate::files::work::Job;
use crate::iceberg::dataset::PartFiles;
use crate::iceberg::large_integers::wide_columns;
use crate::plan::Plan;
use crate::read::objects::scratch_error;
use crate::rows::cursor::RecordCursor;
use crate::rows::record_runs::record_runs;
use crate::rows::validation::Misfits;
use crate::seal::chunk_builder::{ChunkBase, ChunkBuilder, EncodedChunk, halt_if_trimmed, set_id_and_path};
use crate::seal::resume_point::ResumePoint;

/// A part ends when its records reach this size. The limit exists because parts are built in memory, and because a
/// part has to be rebuilt if a new chunk ends inside it.
const PART_BYTES_MAX: u64 = 16 << 20;

/// A last part below this size is *open*: it is rebuilt together with the next records, which costs no more than a new
/// part.
const OPEN_BYTES_MAX: u64 = 16 << 10;

/// Added to the size of each record's payload, so that many empty records fill a part too.
const RECORD_OVERHEAD_BYTES: u64 = 32;

/// The fewest parts in a merge. None of them may have more than a quarter of their total size, so each merge makes a
/// record's part at least four times as large.
const MERGE_PARTS_MIN: usize = 8;

/// With more parts than this, a query merges a run itself, if the run has at most [`INLINE_MERGE_BYTES_MAX`].
const PARTS_SOFT_MAX: usize = 64;
const INLINE_MERGE_BYTES_MAX: u64 = 1 << 20;

/// With more parts than this, a query merges a run of any size, because no background task seems to do so.
const PARTS_HARD_MAX: usize = 256;

/// The inputs that all parts of a head are built with. They change when the manifest chain does.
#[derive(Debug)]
pub(crate) struct HeadContext {
    pub(crate) plan: Arc<Plan>,
    /// The field ids, including those of the columns that sealing the records now would add.
    pub(crate) field_ids: FieldIds,
    /// The last sealed chunk.
    pub(crate) sealed: Option<Manifest>,
    /// See [`ChunkBase::top_block`].
    pub(crate) top_block: Option<u64>,
    pub(crate) resume: ResumePoint,
}

/// Consecutive unsealed records, encoded as the files that a chunk of them would have.
#[derive(Debug)]
pub(crate) struct Part {
    pub(crate) files: Arc<PartFiles>,
    pub(crate) first: TransId,
    pub(crate) last: Place,
    /// The size of the records, including [`RECORD_OVERHEAD_BYTES`] for each.
    bytes: u64,
    /// The record cursor before the first record. `None` for the first part, which begins after the last chunk.
    cursor_before: Option<RecordCursor>,
    /// The record cursor after the last record.
    pub(crate) cursor: RecordCursor,
    /// The records that fit no table.
    pub(crate) misfits: Option<Misfits>,
}

/// The unsealed records as parts, in order. The parts begin after the last sealed record, and have no gaps.
#[derive(Clone, Debug)]
pub(crate) struct Head {
    pub(crate) context: Arc<HeadContext>,
    pub(crate) parts: Vec<Arc<Part>>,
    /// Parts of the previous head whose records are still unsealed. They move to `parts` once the records before them
    /// are rebuilt, provided that the rebuilt part ends with the cursor that the first of them began with.
    carried_over: Vec<Arc<Part>>,
}

impl Head {
    /// Returns the head that follows the last chunk of `context`. Reuses the parts of the previous head where possible.
    pub(crate) fn new(context: Arc<HeadContext>, previous_head: Option<Head>) -> Head {
        let mut carried_over = Vec::new();
        // Parts can be reused if the record numbers and the plan's columns are the same. If no chunk was sealed in
        // between, the inferred schema must be the same too.
        let is_compatible = |previous: &Head| {
            let previous = &previous.context;
            (previous.resume.shift(), &previous.field_ids.tables)
                == (context.resume.shift(), &context.field_ids.tables)
                && (previous.resume != context.resume
                    || previous.field_ids.stored_shape == context.field_ids.stored_shape)
        };

        if let Some(previous) = previous_head.filter(is_compatible) {
            if previous.context.resume == context.resume {
                return Head { context, ..previous };
            }
            carried_over = [previous.parts, previous.carried_over].concat();
            carried_over.retain(|part| part.first > context.resume.in_log);
        }
        Head { context, parts: Vec::new(), carried_over }
    }

    /// A new chunk usually ends inside a part. This rebuilds the rest of that part as the first part of the next head,
    /// while queries continue with the current head. Returns `None` if there is nothing to rebuild, or on an error, in
    /// which case the next query builds the part.
    pub(crate) fn build_remainder(
        self,
        context: &Arc<HeadContext>,
        log: &Reader,
        scratch: &Scratch,
    ) -> Option<Arc<Part>> {
        let last_in_head = self.parts.last()?.last.id;
        let mut next_head = Head::new(Arc::clone(context), Some(self));
        if !next_head.parts.is_empty() || next_head.next() > last_in_head {
            return None;
        }
        next_head.grow(log, last_in_head, scratch).ok()?;
        next_head.parts.into_iter().next()
    }

    /// Adds the result of [`Head::build_remainder`] as the first part, unless this head already has parts.
    pub(crate) fn begin_with_remainder(&mut self, remainder: Arc<Part>) {
        if self.parts.is_empty() {
            self.carried_over.retain(|part| part.first > remainder.last.id);
            self.push(remainder);
        }
    }

    /// Returns the first record that is in no part.
    pub(crate) fn next(&self) -> TransId {
        self.parts.last().map_or(self.context.resume.in_log, |part| part.last.id.next())
    }

    /// Adds one part, or extends the open one, with records up to `last` at most.
    pub(crate) fn grow(&mut self, log: &Reader, last: TransId, scratch: &Scratch) -> Result<(), Error> {
        let is_open = |part: &&Arc<Part>| part.bytes < OPEN_BYTES_MAX && part.first >= log.first_id();
        let open_part = self.parts.last().filter(is_open);
        let (first, cursor) = match open_part {
            Some(open_part) => (open_part.first, open_part.cursor_before.clone()),
            None => (self.next(), self.parts.last().map(|part| part.cursor.clone())),
        };

        // Stop before the carried-over parts, so that they can follow the new part.
        let last = self
            .carried_over
            .first()
            .and_then(|part| part.first.previous())
            .map_or(last, |last_before_carried| last_before_carried.min(last));
        let (last, bytes) = find_part_end(&self.context.plan, log, first, last)?;
        let part = self.context.build_part(log, first, last, bytes, cursor, scratch)?;

        self.parts.truncate(self.parts.len() - usize::from(open_part.is_some()));
        self.push(Arc::new(part));
        Ok(())
    }

    /// Adds a part, followed by the carried-over parts if they continue it.
    fn push(&mut self, part: Arc<Part>) {
        let carried_part =
            self.carried_over.first().filter(|carried_part| carried_part.first == part.last.id.next());
        let has_same_cursor =
            carried_part.map(|carried_part| carried_part.cursor_before.as_ref() == Some(&part.cursor));
        self.parts.push(part);
        match has_same_cursor {
            Some(true) => self.parts.append(&mut self.carried_over),
            Some(false) => self.carried_over.clear(),
            None => {}
        }
    }

    /// Returns the newest parts that are worth merging.
    pub(crate) fn to_merge(&self) -> Option<Vec<Arc<Part>>> {
        let sizes: Vec<u64> = self.parts.iter().map(|part| part.bytes).collect();
        Some(self.parts.get(run_to_merge(&sizes)?)?.to_vec())
    }

    /// Like [`Head::to_merge`], but only if a query would soon be forced to merge the parts.
    pub(crate) fn to_merge_if_many(&self) -> Option<Vec<Arc<Part>>> {
        if self.parts.len() > PARTS_HARD_MAX / 4 * 3 { self.to_merge() } else { None }
    }

    /// Like [`Head::to_merge`], but only if a query should merge the parts itself.
    pub(crate) fn to_merge_inline(&self) -> Option<Vec<Arc<Part>>> {
        if self.parts.len() <= PARTS_SOFT_MAX {
            return None;
        }
        let run = self.to_merge()?;
        let is_quick = run.iter().map(|part| part.bytes).sum::<u64>() <= INLINE_MERGE_BYTES_MAX;
        (is_quick || self.parts.len() > PARTS_HARD_MAX).then_some(run)
    }

    /// Replaces a run of parts with their merged part, if the head still has that run.
    pub(crate) fn replace(&mut self, run: &[Arc<Part>], merged: Part) {
        let is_run =
            |parts: &[Arc<Part>]| parts.iter().zip(run).all(|(part, run_part)| Arc::ptr_eq(part, run_part));
        if let Some(start) = self.parts.windows(run.len()).position(is_run) {
            self.parts.splice(start..start + run.len(), [Arc::new(merged)]);
        }
    }
}

impl HeadContext {
    /// Returns the state after the last chunk.
    pub(crate) fn base(&self) -> ChunkBase<'_> {
        ChunkBase { head: self.sealed.as_ref(), top_block: self.top_block, resume: self.resume }
    }

    /// Builds one part from the log records of a run of parts. `None` if the result does not end in the same state as
    /// the run.
    pub(crate) fn merge(
        &self,
        log: &Reader,
        run: &[Arc<Part>],
        scratch: &Scratch,
    ) -> Result<Option<Part>, Error> {
        let Some((first_part, last_part)) = run.first().zip(run.last()) else { return Ok(None) };
        let bytes = run.iter().map(|part| part.bytes).sum();
        let merged = self.build_part(
            log,
            first_part.first,
            last_part.last.id,
            bytes,
            first_part.cursor_before.clone(),
            scratch,
        )?;
        // The next part was built from the run's final cursor, so the merged part must end with the same one.
        Ok(Some(merged).filter(|merged| (&merged.cursor, merged.last) == (&last_part.cursor, last_part.last)))
    }

    fn build_part(
        &self,
        log: &Reader,
        first: TransId,
        last: TransId,
        bytes: u64,
        cursor_before: Option<RecordCursor>,
        scratch: &Scratch,
    ) -> Result<Part, Error> {
        let base = ChunkBase { resume: self.resume.moved_to(first), ..self.base() };
        let cursor = match &cursor_before {
            Some(cursor) => cursor.clone(),
            None => base.cursor_to(&self.plan, log, last)?.lenient(),
        };
        let builder = ChunkBuilder { plan: &self.plan, field_ids: &self.field_ids, log, scratch };
        let EncodedChunk { mut manifest, last, files, validation, cursor, prefix: _memory, .. } =
            builder.build_from(&base, cursor, last, Job::Part)?;

        // SQD's layout (that of its blockchain archives) would name the part after its last block's hash, which does
        // not change with each record. Without the hash, the name depends on the content.
        manifest.last_hash = None;
        let top_block = self.top_block.unwrap_or(manifest.first_block);
        set_id_and_path(&self.plan, &mut manifest, top_block)?;
        manifest.path += "-head";

        let wide_columns = ranges_of(&files)?.values().flat_map(|ranges| wide_columns(ranges)).collect();
        // The schema file is not kept: the cursor has the schema, and no engine reads that file.
        let files = files.into_iter().filter(|(name, _)| name.ends_with(".parquet"));
        let files = files.map(|(name, bytes)| Ok((name, scratch.keep(&bytes)?)));
        let files = files.collect::<std::io::Result<_>>().map_err(|error| scratch_error(&error))?;
        let files = Arc::new(PartFiles { manifest, files, wide_columns });
        Ok(Part { files, first, last, bytes, cursor_before, cursor, misfits: validation.misfits })
    }
}

/// Returns the last record and the size of the part that begins with `first`, and ends with `last` at the latest.
fn find_part_end(plan: &Plan, log: &Reader, first: TransId, last: TransId) -> Result<(TransId, u64), Error> {
    let mut bytes = 0;
    for batch in record_runs(plan, log, log.batches(first..=last), last.next()) {
        for record in batch.map_err(|error| halt_if_trimmed(first, error))?.records() {
            bytes += record.bytes.len() as u64 + RECORD_OVERHEAD_BYTES;
            if bytes >= PART_BYTES_MAX {
                return Ok((record.id, bytes));
            }
        }
    }
    Ok((last, bytes))
}

/// Given the sizes of all parts, returns the indices of the newest run that is worth merging.
fn run_to_merge(sizes: &[u64]) -> Option<Range<usize>> {
    (MERGE_PARTS_MIN..=sizes.len()).rev().find_map(|end| {
        let mut total_size = 0;
        let mut largest = 0;
        let mut longest_run = None;
        for (start, size) in sizes.iter().enumerate().take(end).rev() {
            total_size += size;
            largest = largest.max(*size);
            if total_size > PART_BYTES_MAX {
                break;
            }
            if end - start >= MERGE_PARTS_MIN && 4 * largest <= total_size {
                longest_run = Some(start..end);
            }
        }
        longest_run
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_parts_stay_few_and_each_byte_is_merged_a_few_times() {
        let mut sizes = Vec::new();
        let mut merged = 0;
        let mut most = 0;
        let parts = (500 << 20) / OPEN_BYTES_MAX;
        for _ in 0..parts {
            sizes.push(OPEN_BYTES_MAX);
            while let Some(run) = run_to_merge(&sizes) {
                let bytes: u64 = sizes[run.clone()].iter().sum();
                merged += bytes;
                sizes.splice(run, [bytes]);
            }
            most = most.max(sizes.len());
        }
        assert!(most < 160, "{most} parts");
        assert!(merged <= 5 * parts * OPEN_BYTES_MAX, "{merged} bytes were merged");
    }
}
