//! `ChunkBuilder`: encodes a range of log records into the files of one chunk, and creates the chunk's manifest.
//! Nothing here uploads these files.
//!
//! The columns are either *planned* (the plan defines them) or *inferred* from the records. A *record cursor* assigns
//! each record to its *block*, a group of consecutive records with the same block number. *SQD's layout* is an
//! optional naming scheme for chunk directories, as in the blockchain archives of SQD. It groups the chunks in
//! *top-level directories*.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use chunk_store::{ChunkId, Created, Error, FileKind, Halt, Manifest, ManifestChain, Store, record_digest};
use rtrans::{Place, Reader, RecordRef, TransId};

use crate::files::field_ids::FieldIds;
use crate::files::parquet_file::EncodedFile;
use crate::files::scratch::Scratch;
use crate::files::spilled_prefix::SpilledPrefix;
use crate::files::stored_shape::{self, StoredShape};
use crate::files::work::Job;
use crate::plan::{Layout, Numbering, Plan};
use crate::rows::cursor::{RecordCursor, cursor_document, cursor_keys, document, keys};
use crate::rows::record_runs::{RecordRun, record_runs};
use crate::rows::tables::{Row, TableBatch, TableBuilders};
use crate::rows::unmapped_values::{MappedPaths, UnmappedValues};
use crate::rows::validation::{EarlyTimestamps, Validation};
use crate::seal::encoding::{ChunkFiles, encode_concurrently};
use crate::seal::resume_point::ResumePoint;
use crate::values::column::TypeSet;

/// The size limit of a claim: the object that reserves a directory for one chunk.
const CLAIM_BYTES_MAX: u64 = 1024;

/// The memory to reserve for each byte of the records, if the plan defines the columns.
const MEMORY_PER_RECORD_BYTE: u64 = 3;

/// The number of chunks in one top-level directory of SQD's layout.
const CHUNKS_PER_TOP: usize = 1000;

/// A chunk whose files are encoded, but not uploaded yet.
#[derive(Clone, Debug)]
pub(crate) struct EncodedChunk {
    pub(crate) manifest: Manifest,
    /// The id and timeline that the chunk's last record had when the chunk was built.
    pub(crate) last: Place,
    /// The files, in the order in which they have to be uploaded.
    pub(crate) files: ChunkFiles,
    /// The start of the last file, if that was spilled to disk. `files` has the rest.
    pub(crate) prefix: SpilledPrefix,
    /// How well the records matched the plan.
    pub(crate) validation: Validation,
    /// The record cursor after the last record.
    pub(crate) cursor: RecordCursor,
}

/// The state of the store and the log from which the next chunk starts.
#[derive(Clone, Debug)]
pub(crate) struct ChunkBase<'a> {
    /// The last sealed chunk.
    pub(crate) head: Option<&'a Manifest>,
    /// In SQD's layout, the first block of the top-level directory for the next chunk. `None` if the chunk starts a new
    /// directory.
    pub(crate) top_block: Option<u64>,
    /// Where the log continues.
    pub(crate) resume: ResumePoint,
}

impl ChunkBase<'_> {
    /// Returns the state after all sealed chunks.
    pub(crate) fn of(chain: &ManifestChain, resume: ResumePoint) -> ChunkBase<'_> {
        // If the last top-level directory is full, the index is past the last chunk, and `top_block` is `None`.
        let chunks_in_top = chain.sealed_len() % CHUNKS_PER_TOP;
        let top_block = chain.sealed(chain.sealed_len() - chunks_in_top).map(|chunk| chunk.first_block);
        ChunkBase { head: chain.head(), top_block, resume }
    }

    /// Returns the id of the chunk's first record in the log.
    pub(crate) fn next(&self) -> TransId {
        self.resume.in_log
    }

    /// Returns a record cursor that continues after the last sealed block.
    pub(crate) fn cursor(&self, plan: &Plan) -> RecordCursor {
        let next_block = self.head.map_or(plan.first_block, |head| head.last_block.saturating_add(1));
        RecordCursor::new(next_block, self.head.and_then(|head| head.last_hash.clone()))
            .shifted(self.resume.shift())
    }

    /// Like [`ChunkBase::cursor`], but advanced to the first block number among the records up to `last`. Leading
    /// records without a block number then belong to that block.
    pub(crate) fn cursor_to(&self, plan: &Plan, log: &Reader, last: TransId) -> Result<RecordCursor, Error> {
        let mut cursor = self.cursor(plan);
        let first = self.next();
        let keys = cursor_keys(plan);
        if plan.numbering == Numbering::OnePerBlock {
            return Ok(cursor);
        }

        for batch in log.batches(first..=last).reporting_skips() {
            for record in batch.map_err(|error| halt_if_trimmed(first, error))?.records() {
                let document = cursor_document(plan, &keys, record.type_no.0, record.bytes);
                if let Some(block) = cursor.names(plan, &document) {
                    cursor.reach(block);
                    return Ok(cursor);
                }
            }
        }
        Ok(cursor)
    }
}

/// Builds chunks from the records of one log.
#[derive(Clone, Copy)]
pub(crate) struct ChunkBuilder<'a> {
    pub(crate) plan: &'a Plan,
    pub(crate) field_ids: &'a FieldIds,
    pub(crate) log: &'a Reader,
    pub(crate) scratch: &'a Scratch,
}

impl ChunkBuilder<'_> {
    /// Builds the chunk that starts at `base` and ends with record `last`.
    ///
    /// # Errors
    /// [`Error::Halted`] when the records do not continue the sealed chunks; [`Error::Log`] when a record cannot be
    /// read.
    pub(crate) fn build(self, base: &ChunkBase<'_>, last: TransId) -> Result<EncodedChunk, Error> {
        self.build_from(base, base.cursor_to(self.plan, self.log, last)?, last, Job::Seal)
    }

    /// Like [`ChunkBuilder::build`], but continues an existing record cursor. `job` gets the number of the first
    /// record, and names the work for the memory budget.
    pub(crate) fn build_from(
        self,
        base: &ChunkBase<'_>,
        cursor: RecordCursor,
        last: TransId,
        job: fn(u64) -> Job,
    ) -> Result<EncodedChunk, Error> {
        let job = job(base.resume.to_store(base.next()).get());
        match &self.field_ids.stored_shape {
            Some(stored_shape) => self.build_inferred(stored_shape, base, cursor, last, job),
            None => self.build_planned(base, cursor, last, job),
        }
    }

    /// Builds the chunk of a table with an inferred schema. Inference continues from the cursor's schema, or else from
    /// `stored_shape`, the schema after the last sealed chunk.
    fn build_inferred(
        self,
        stored_shape: &StoredShape,
        base: &ChunkBase<'_>,
        mut cursor: RecordCursor,
        last: TransId,
        job: Job,
    ) -> Result<EncodedChunk, Error> {
        let ChunkBuilder { plan, log, scratch, .. } = self;
        let last_place = log.place(last);
        let mut shape = cursor.shape.take().unwrap_or_else(|| Arc::clone(&stored_shape.shape));
        // A schema from an earlier version switches to the current inference rules at this chunk.
        if !shape.has_newest_rule() {
            Arc::make_mut(&mut shape).upgrade_rule_at(base.resume.to_store(base.next()).get());
        }
        let stored_shape = StoredShape { shape, ..stored_shape.clone() };

        // The closure runs a second time if a late record changes the schema, so it works on a copy of the cursor.
        let (EncodedFile { prefix, rest: bytes, rows }, stored_shape, (mut manifest, mut cursor)) =
            stored_shape.encode(scratch, job, |file_builder| {
                let mut cursor = cursor.clone();
                let manifest = for_each_row(plan, log, base, &mut cursor, last, &mut |row| {
                    file_builder.add(row.record)
                })?;
                Ok((manifest, cursor))
            })?;
        let validation = clean_validation(&manifest);
        assert!(
            rows == validation.records || !log.gaps()?.is_empty(),
            "a table that shapes itself has one row for each record"
        );

        let files = add_inferred_files(&mut manifest, &prefix, bytes, rows, &stored_shape);
        cursor.shape = Some(stored_shape.shape);
        set_id_and_path(plan, &mut manifest, 0)?;
        Ok(EncodedChunk { manifest, last: last_place, files, prefix, validation, cursor })
    }

    /// Builds the chunk of tables whose columns the plan defines.
    fn build_planned(
        self,
        base: &ChunkBase<'_>,
        mut cursor: RecordCursor,
        last: TransId,
        job: Job,
    ) -> Result<EncodedChunk, Error> {
        let ChunkBuilder { plan, field_ids, log, scratch } = self;
        let last_place = log.place(last);
        let (((mut manifest, validation), (files, entries)), _) = scratch.work(job, |work| {
            // These files are built in memory. Their size is estimated from the first record.
            let first_record_bytes = log.peek(base.next()).map_or(0, |record| record.len as u64);
            let estimated_bytes = first_record_bytes
                .saturating_mul(last.next().get().saturating_sub(base.next().get()))
                .min(plan.cut.bytes)
                .max(first_record_bytes);
            work.reserve(
                usize::try_from(estimated_bytes.saturating_mul(MEMORY_PER_RECORD_BYTE)).unwrap_or(usize::MAX),
            )?;

            let (filled, encoder) = encode_concurrently(field_ids, |emit| {
                fill_tables(plan, field_ids.types, log, base, &mut cursor, last, emit)
            })?;
            Ok((filled, encoder.finish()?))
        })?;

        manifest.files = entries;
        assert_has_all_records(&manifest);
        let top_block = base.top_block.unwrap_or(manifest.first_block);
        set_id_and_path(plan, &mut manifest, top_block)?;
        Ok(EncodedChunk {
            manifest,
            last: last_place,
            files,
            prefix: SpilledPrefix::default(),
            validation,
            cursor,
        })
    }
}

/// Converts all records up to `last` into rows, and passes them to `emit` in batches. The returned manifest has only
/// what follows from the records: no files, id, path or position in the chain.
pub(crate) fn fill_tables(
    plan: &Plan,
    types: TypeSet,
    log: &Reader,
    base: &ChunkBase<'_>,
    cursor: &mut RecordCursor,
    last: TransId,
    emit: &mut dyn FnMut(TableBatch),
) -> Result<(Manifest, Validation), Error> {
    if plan.auto_table().is_some() {
        // A table with an inferred schema accepts every record, so there is nothing to report.
        return for_each_row(plan, log, base, cursor, last, &mut |_| Ok(()))
            .map(|manifest| (manifest.clone(), clean_validation(&manifest)));
    }

    let keys = keys(plan);
    let mut tables = TableBuilders::new(plan, types, &keys);
    let mapped_paths = MappedPaths::new(plan, &keys);
    let mut unmapped = UnmappedValues::default();
    let mut early_timestamps = EarlyTimestamps::default();
    let mut emit = |batch: TableBatch| {
        early_timestamps.add(&batch);
        emit(batch);
    };

    let manifest = for_each_row(plan, log, base, cursor, last, &mut |row| {
        let fitted_tables = tables.push(row);
        if let (false, Ok(document)) = (fitted_tables.is_empty(), row.document) {
            mapped_paths.count(&mut unmapped, row.record.id, document, fitted_tables);
        }
        tables.take_full_batches(&mut emit)
    })?;

    let misfits = tables.misfits.take();
    tables.finish()?.into_iter().for_each(&mut emit);
    let validation =
        Validation { misfits, early: early_timestamps.early(), unmapped, ..clean_validation(&manifest) };
    Ok((manifest, validation))
}

/// Returns the report for a chunk whose records all matched the plan.
fn clean_validation(manifest: &Manifest) -> Validation {
    Validation {
        records: manifest.last_transid - manifest.first_transid + 1,
        misfits: None,
        early: Vec::new(),
        unmapped: UnmappedValues::default(),
    }
}

/// Calls `visit` for every readable record up to `last`, and returns the partial manifest that [`fill_tables`]
/// describes.
fn for_each_row(
    plan: &Plan,
    log: &Reader,
    base: &ChunkBase<'_>,
    cursor: &mut RecordCursor,
    last: TransId,
    visit: &mut dyn FnMut(Row<'_>) -> Result<(), Error>,
) -> Result<Manifest, Error> {
    let first = base.next();
    let keys = keys(plan);
    // The first and the latest block so far.
    let mut blocks: Option<(u64, u64)> = None;
    let mut gaps = Vec::new();
    let mut last_digest = None;
    let mut expected_id = first;

    for record_run in record_runs(plan, log, log.batches(first..=last).in_passing(), last.next()) {
        let record_run = record_run.map_err(|error| halt_if_trimmed(first, error))?;
        for record in record_run.records() {
            // A manifest stores only the first and the last id, and the log is trimmed up to the last one.
            assert_eq!(record.id, expected_id, "the records of a chunk have ids without holes");
            expected_id = expected_id.next();

            let document = document(plan, &keys, record.type_no.0, record.bytes);
            let assigned = cursor.step(plan, record.id, record.type_no.0, &document)?;
            let (first_block, previous_block) = blocks.unwrap_or((assigned.block, assigned.block));
            if assigned.block.saturating_sub(previous_block) > 1 {
                gaps.push([previous_block.saturating_add(1), assigned.block.saturating_sub(1)]);
            }
            blocks = Some((first_block, assigned.block));

            let renumbered = RecordRef { id: base.resume.to_store(record.id), ..record };
            // A record whose loss an operator has accepted keeps its id, but gets no row.
            if let RecordRun::Read(_) = record_run {
                visit(Row { assigned: &assigned, record: renumbered, document: &document })?;
            }
            if record.id == last {
                last_digest = Some(record_digest(renumbered.id, renumbered.type_no, renumbered.bytes));
            }
        }
    }

    let Some(((first_block, last_block), last_digest)) = blocks.zip(last_digest) else {
        return Err(Halt::LogDiffers { sealed: last, last: log.last() }.into());
    };
    Ok(Manifest {
        chunk: String::new(),
        dataset: plan.dataset.clone(),
        files: BTreeMap::new(),
        first_block,
        first_transid: base.resume.to_store(first).get(),
        gaps,
        last_block,
        last_hash: cursor.last_hash.clone(),
        last_record: last_digest,
        last_transid: base.resume.to_store(last).get(),
        path: String::new(),
        previous: None,
        replaces: Vec::new(),
        sequence: 1,
        version: 1,
    })
}

/// Lists the two files of a chunk with an inferred schema in its manifest, and returns them: the schema file and the
/// Parquet file. The Parquet file consists of `prefix`, which was spilled to disk, followed by `bytes`.
pub(crate) fn add_inferred_files(
    manifest: &mut Manifest,
    prefix: &SpilledPrefix,
    bytes: Bytes,
    rows: u64,
    stored_shape: &StoredShape,
) -> ChunkFiles {
    let (schema_name, schema_bytes) = stored_shape.shape_file();
    manifest.files = BTreeMap::from([
        (schema_name.clone(), SpilledPrefix::default().entry(&schema_bytes, FileKind::Table, 0)),
        (stored_shape.file.clone(), prefix.entry(&bytes, FileKind::Table, rows)),
    ]);
    manifest.version = stored_shape::VERSION;
    vec![(schema_name, schema_bytes), (stored_shape.file.clone(), bytes)]
}

/// Asserts that the chunk's file of raw records, if it has one, has a row for each id.
fn assert_has_all_records(manifest: &Manifest) {
    if let Some((name, raw)) = manifest.raw_file() {
        let ids = manifest.last_transid - manifest.first_transid + 1;
        assert_eq!(raw.rows, ids, "{name} has one row for each id of its chunk");
    }
}

/// Sets the id and the directory of a chunk.
pub(crate) fn set_id_and_path(plan: &Plan, manifest: &mut Manifest, top_block: u64) -> Result<(), Error> {
    let id = manifest.computed_id().ok_or_else(|| Error::damaged("manifest", "a digest is malformed"))?;
    manifest.chunk = id.to_hex();
    let blocks = manifest.first_block..=manifest.last_block;
    manifest.path = chunk_path(plan, id, blocks, top_block, manifest.last_hash.as_deref());
    Ok(())
}

/// Reserves the directory of a chunk. In SQD's layout the directory is named after the blocks, so two machines can
/// need the same name for chunks with different bytes. The second machine then changes the path in its manifest.
pub(crate) fn reserve_directory(store: &Store, plan: &Plan, manifest: &mut Manifest) -> Result<(), Error> {
    if plan.layout != Layout::Sqd {
        return Ok(());
    }

    let claim = format!("claims/{}", manifest.path);
    let id = Bytes::from(manifest.chunk.clone());
    // A sealer claims a directory before it writes there, so files without a claim are those of another archive.
    let is_foreign = !store.place().list(&manifest.path, "")?.is_empty()
        && store.place().get(&claim, CLAIM_BYTES_MAX)?.is_none();
    let is_taken = is_foreign
        || (store.place().put_new(&claim, id.clone())? == Created::Before
            && store.place().get(&claim, CLAIM_BYTES_MAX)?.is_some_and(|claimant_id| claimant_id != id));
    if is_taken && let Some((blocks, _)) = manifest.path.rsplit_once('-') {
        let short_id = manifest.chunk.get(..8).unwrap_or(&manifest.chunk);
        manifest.path = format!("{blocks}-{short_id}");
    }
    Ok(())
}

/// Converts a log error. A trimmed record becomes a [`Halt`], because it was deleted before it was sealed.
pub(crate) fn halt_if_trimmed(next: TransId, error: rtrans::Error) -> Error {
    match error {
        rtrans::Error::Trimmed { first } => Halt::TrimmedUnsealed { next, first }.into(),
        other => other.into(),
    }
}

/// Returns the directory of a chunk, named after its content or as in SQD's archives.
///
/// `top_block` is the first block of the top-level directory, which only SQD's layout has.
fn chunk_path(
    plan: &Plan,
    id: ChunkId,
    blocks: RangeInclusive<u64>,
    top_block: u64,
    last_hash: Option<&str>,
) -> String {
    let (first, last) = blocks.into_inner();
    match plan.layout {
        Layout::Loghold => format!("chunks/{first}-{last}-{}", id.short()),
        Layout::Sqd => {
            let id = id.to_hex();
            let hash = last_hash
                .filter(|hash| hash.len() >= 8 && hash.bytes().all(|byte| byte.is_ascii_alphanumeric()));
            let hash = hash.unwrap_or(&id);
            let short = hash.get(hash.len().saturating_sub(8)..).unwrap_or(hash);
            format!("{top_block:010}/{first:010}-{last:010}-{short}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_lie_where_their_layout_says() {
        let id = ChunkId([0xab; 32]);
        let text = "dataset='a'\nstore='file:///a'\nnumbering='one-per-block'\nfinality={lag=0}\n";
        let table = "[[table]]\nfile='blocks.parquet'\ncolumns='raw'\n";
        let native = Plan::parse(&format!("{text}{table}")).unwrap();
        assert_eq!(chunk_path(&native, id, 1..=20, 0, None), "chunks/1-20-abababababababab");
        let sqd = Plan::parse(&format!("{text}layout='sqd'\n{table}")).unwrap();
        let hash = Some("0x1234567890abcdef");
        assert_eq!(chunk_path(&sqd, id, 1..=20, 0, hash), "0000000000/0000000001-0000000020-90abcdef");
        assert_eq!(chunk_path(&sqd, id, 1..=20, 1, None), "0000000001/0000000001-0000000020-abababab");
    }
}
