//! Compaction: merges small chunks into larger ones. The new manifest names the chunks that it replaces.

use std::collections::{BTreeMap, HashMap};
use std::ops::RangeInclusive;
use std::sync::Arc;

use arrow_array::{ArrayRef, RecordBatch, new_null_array};
use arrow_schema::{ArrowError, Field, Schema, SchemaRef};
use chunk_store::{Error, FileEntry, Manifest, ManifestChain, Origin, Store};

use crate::files::field_ids::FieldIds;
use crate::files::parquet_file::{self, Encoder};
use crate::files::shaped::{Shaped, generation};
use crate::plan::Plan;
use crate::rows::tables::Filled;
use crate::seal::replacing::{is_still_live, replace};
use crate::seal::resume_point::expect_dataset;
use crate::seal::sealing::{Encoding, Files, assert_has_all_records, set_id_and_path, with_shape};
use crate::shape::conform;

/// The limits of a compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compaction {
    /// The largest total size of the chunks that are merged into one, in bytes.
    pub bytes_max: u64,
    /// The smallest number of chunks that are merged into one, 2 or more.
    pub chunks_min: usize,
}

/// What became of one run of small chunks.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Compacted {
    /// This chunk has replaced them.
    Merged(Box<Manifest>),
    /// Another compaction had replaced some of the chunks with these blocks, so the run was skipped.
    Overtaken(RangeInclusive<u64>),
}

/// Merges small chunks that follow each other, and returns the manifests of the new ones.
///
/// Sealers and other compactions may run at the same time. Chunks are replaced at the moment when the new
/// manifest is written.
///
/// # Errors
/// [`Error::Damaged`] when a part of the store is missing or damaged; [`Error::Store`], also when other writers
/// were first so often that the compaction gave up.
pub fn compact(plan: &Plan, store: &Store, compaction: Compaction) -> Result<Vec<Manifest>, Error> {
    let mut written = Vec::new();
    compact_each(plan, store, compaction, &mut |compacted| {
        if let Compacted::Merged(manifest) = compacted {
            written.push(*manifest);
        }
    })?;
    Ok(written)
}

/// Like [`compact`], and reports each run of chunks as soon as it is merged or skipped.
///
/// # Errors
/// Those of [`compact`].
pub fn compact_each(
    plan: &Plan,
    store: &Store,
    compaction: Compaction,
    report: &mut dyn FnMut(Compacted),
) -> Result<(), Error> {
    let mut chain = ManifestChain::of(store);
    chain.refresh()?;
    expect_dataset(plan, &chain)?;
    Origin::of(&mut chain)?.expect_whole()?;
    let field_ids = FieldIds::of(&chain)?;
    for run in runs(&chain.live(), compaction) {
        for (run, columns) in by_types(store, &field_ids, run)? {
            let Some((first, last)) = run.first().zip(run.last()) else { continue };
            if run.len() >= compaction.chunks_min.max(2) {
                let merged = match generation(first) {
                    Some(_) => merge_shaped(plan, &mut chain, &run)?,
                    None => merge(plan, &mut chain, &run, &columns)?,
                };
                report(match merged {
                    Some(manifest) => Compacted::Merged(Box::new(manifest)),
                    None => Compacted::Overtaken(first.first_block..=last.last_block),
                });
            }
        }
    }
    Ok(())
}

/// Groups the chunks to merge: they keep their records in the same way, and are small enough together.
fn runs(live: &[&Manifest], compaction: Compaction) -> Vec<Vec<Manifest>> {
    let mut runs: Vec<Vec<Manifest>> = Vec::new();
    let mut bytes = 0_u64;
    for chunk in live {
        let fits = |run: &&mut Vec<Manifest>| {
            let is_like = |before: &Manifest| {
                before.raw_file().map(|(name, _)| name) == chunk.raw_file().map(|(name, _)| name)
                    && generation(before) == generation(chunk)
                    && have_kinds_in_common(before, chunk)
            };
            run.last().is_some_and(is_like) && bytes.saturating_add(chunk.bytes()) <= compaction.bytes_max
        };
        if let Some(run) = runs.last_mut().filter(fits) {
            run.push(Manifest::clone(chunk));
        } else {
            runs.push(vec![Manifest::clone(chunk)]);
            bytes = 0;
        }
        bytes = bytes.saturating_add(chunk.bytes());
    }
    runs.retain(|run| run.len() >= compaction.chunks_min.max(2));
    runs
}

/// Returns true if no file name stands for different kinds of rows in the two chunks. One chunk may lack a
/// file of the other, if the plan has changed between them.
fn have_kinds_in_common(one: &Manifest, other: &Manifest) -> bool {
    let mut files = one.files.iter();
    files.all(|(name, file)| other.files.get(name).is_none_or(|same| same.kind == file.kind))
}

/// Merges a run of chunks into one, and publishes it. `None` if another compaction was first.
fn merge(
    plan: &Plan,
    chain: &mut ManifestChain,
    run: &[Manifest],
    columns: &Columns,
) -> Result<Option<Manifest>, Error> {
    let (Some(first), Some(last)) = (run.first(), run.last()) else { return Ok(None) };
    if !is_still_live(chain, run)? {
        return Ok(None);
    }
    let (files, entries) = encode_run(chain, run, columns)?;
    let mut manifest = Manifest {
        files: entries,
        first_block: first.first_block,
        first_transid: first.first_transid,
        gaps: gaps(run),
        ..last.clone()
    };
    // In SQD's layout the new chunk gets the top directory of the first one.
    let top = first.path.split('/').next().and_then(|top| top.parse().ok()).unwrap_or(first.first_block);
    set_id_and_path(plan, &mut manifest, top)?;
    assert_has_all_rows(&manifest, run);
    replace(plan, chain, run, (manifest, files))
}

/// Merges chunks of a table that shapes itself. Their columns are matched by field id, and twins stay.
fn merge_shaped(plan: &Plan, chain: &mut ManifestChain, run: &[Manifest]) -> Result<Option<Manifest>, Error> {
    let (Some(first), Some(last), true) = (run.first(), run.last(), is_still_live(chain, run)?) else {
        return Ok(None);
    };
    let Some(shaped) = Shaped::of(chain.store(), last)? else { return Ok(None) };
    let (file, schema) = (&shaped.file, shaped.shape.file_schema());
    let mut encoder = Encoder::of_shape(file, SchemaRef::clone(&schema));
    for chunk in run {
        for rows in parquet_file::reader(file, chain.store().read_file(chunk, file)?)? {
            let rows = rows.and_then(|rows| conform(&rows, &schema));
            encoder.add(&rows.map_err(|error| parquet_file::unread(&chunk.object_name(file), error))?)?;
        }
    }
    let mut manifest =
        Manifest { first_block: first.first_block, first_transid: first.first_transid, ..last.clone() };
    let files = with_shape(&mut manifest, encoder.finish()?, &shaped);
    set_id_and_path(plan, &mut manifest, 0)?;
    replace(plan, chain, run, (manifest, files))
}

/// Checks that each file of a merged chunk has as many rows as the files that it replaces.
fn assert_has_all_rows(merged: &Manifest, run: &[Manifest]) {
    assert_has_all_records(merged);
    let mut rows: BTreeMap<&String, u64> = BTreeMap::new();
    for (name, file) in run.iter().flat_map(|chunk| &chunk.files) {
        *rows.entry(name).or_default() += file.rows;
    }
    let merged: BTreeMap<&String, u64> = merged.files.iter().map(|(name, file)| (name, file.rows)).collect();
    assert_eq!(merged, rows, "a compaction keeps every row");
}

/// Encodes the rows of all chunks by file. Each file has all columns that it has in any of the chunks.
fn encode_run(
    chain: &ManifestChain,
    run: &[Manifest],
    columns: &Columns,
) -> Result<(Files, BTreeMap<String, FileEntry>), Error> {
    let mut encoding = Encoding::default();
    let mut field_ids = FieldIds::of(chain)?;
    field_ids.add_columns(chain, |_| columns.clone().into_iter().collect())?;
    for chunk in run {
        for (name, entry) in &chunk.files {
            let Some(schema) = columns.get(name) else { continue };
            let mut add =
                |batch| encoding.add(&Filled { file: name.clone(), kind: entry.kind, batch }, &field_ids);
            // A file without rows still has its columns.
            add(RecordBatch::new_empty(SchemaRef::clone(schema)))?;
            for batch in parquet_file::reader(name, chain.store().read_file(chunk, name)?)? {
                let batch = batch.and_then(|batch| widened(&batch, schema));
                add(batch.map_err(|error| parquet_file::unread(name, error))?)?;
            }
        }
    }
    encoding.finish()
}

/// The columns of each file.
type Columns = BTreeMap<String, SchemaRef>;

/// Splits a run of chunks where a column changes its type, because a file cannot have both types.
fn by_types(
    store: &Store,
    field_ids: &FieldIds,
    run: Vec<Manifest>,
) -> Result<Vec<(Vec<Manifest>, Columns)>, Error> {
    // Within a generation, a field id keeps its type.
    if run.first().and_then(generation).is_some() {
        return Ok(vec![(run, Columns::new())]);
    }
    let mut parts: Vec<(Vec<Manifest>, Columns)> = Vec::new();
    for chunk in run {
        let mut own = Columns::new();
        for name in chunk.files.keys() {
            // Older files have no column numbers, and the new file gets its own.
            let schema = parquet_file::stored_schema(store, &chunk, name)?;
            field_ids.expect_known(&chunk, name, &schema)?;
            let fields =
                schema.fields().iter().map(|field| Field::clone(field).with_metadata(HashMap::new()));
            own.insert(name.clone(), Arc::new(Schema::new(fields.collect::<Vec<_>>())));
        }
        match parts.last_mut().and_then(|(run, known)| Some((run, joined(known, &own)?, known))) {
            Some((run, all, known)) => {
                run.push(chunk);
                *known = all;
            }
            None => parts.push((vec![chunk], own)),
        }
    }
    Ok(parts)
}

/// Returns the columns of both; `None` if a column has two types. Where a file lacks a column, it is null.
fn joined(one: &Columns, other: &Columns) -> Option<Columns> {
    let mut all = one.clone();
    for (name, schema) in other {
        let known = all.entry(name.clone()).or_insert_with(|| SchemaRef::clone(schema));
        let both = [Schema::clone(known), Schema::clone(schema)];
        let merged = Schema::try_merge(both.clone()).ok()?;
        let is_in_both = |field: &Field| both.iter().all(|one| one.field_with_name(field.name()).is_ok());
        let fields = merged
            .fields()
            .iter()
            .map(|field| Field::clone(field).with_nullable(field.is_nullable() || !is_in_both(field)));
        *known = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
    }
    Some(all)
}

fn widened(batch: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch, ArrowError> {
    let column = |field: &Arc<Field>| match batch.column_by_name(field.name()) {
        Some(column) => ArrayRef::clone(column),
        None => new_null_array(field.data_type(), batch.num_rows()),
    };
    RecordBatch::try_new(SchemaRef::clone(schema), schema.fields().iter().map(column).collect())
}

/// Returns the gaps within the chunks and between them.
fn gaps(run: &[Manifest]) -> Vec<[u64; 2]> {
    let mut gaps = Vec::new();
    let mut next = run.first().map_or(0, |chunk| chunk.first_block);
    for chunk in run {
        if next < chunk.first_block {
            gaps.push([next, chunk.first_block - 1]);
        }
        gaps.extend(&chunk.gaps);
        next = chunk.last_block.saturating_add(1);
    }
    gaps
}
