//! Rewrites one or more consecutive chunks as a single chunk, and publishes that as their replacement. Compaction keeps
//! all rows, while erasure and retention exclude some.
//!
//! The columns are either *planned* (the plan defines them) or *inferred* from the records. Only a chunk with an
//! inferred schema has a generation, which is how the code tells the two apart.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::mem;
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::{Int64Type, UInt64Type};
use arrow_array::{ArrayRef, BooleanArray, RecordBatch, new_null_array};
use arrow_schema::{ArrowError, Field, Schema, SchemaRef};
use arrow_select::filter::filter_record_batch;
use bytes::Bytes;
use chunk_store::{Error, Manifest, ManifestChain, Summary};

use crate::files::field_ids::FieldIds;
use crate::files::joining::join_batches;
use crate::files::ngrams::is_worth_a_filter;
use crate::files::parquet_file::{
    self, EncodedFile, Encoder, PORTION_BYTES, PORTION_ROWS, is_wide, read_error, reader_of_shape, rows_of,
};
use crate::files::removed::unless_removed;
use crate::files::scratch::Scratch;
use crate::files::spilled_prefix::SpilledPrefix;
use crate::files::stored_shape::{StoredShape, generation, tables_of};
use crate::files::work::{Job, Work};
use crate::inference::{RECORD, conform};
use crate::plan::{Plan, TRANSID};
use crate::rows::tables::TableBatch;
use crate::seal::chunk_builder::{add_inferred_files, set_id_and_path};
use crate::seal::encoding::{ChunkEncoder, ChunkFiles};
use crate::seal::publishing::{Draft, is_still_live};

/// Consecutive live chunks with compatible columns, which can be rewritten as one chunk.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) chunks: Vec<Manifest>,
    /// The union of the chunks' columns. Empty for a table with an inferred schema.
    columns: Columns,
    /// The store's field ids. They were read after the chunks were published, so they cover all their columns.
    field_ids: FieldIds,
    /// Whether the rewrite stops with [`RewriteOutcome::FooterFull`] at [`COLUMN_CHUNKS_MAX`].
    pub(crate) limits_footer_size: bool,
}

/// A merged file takes no further chunk once its Parquet footer lists this many column chunks, because the writer and
/// every reader keep the whole footer in memory.
const COLUMN_CHUNKS_MAX: usize = 24 << 10;

/// Small chunks are downloaded together, up to this number and total size. Large chunks would gain little, because
/// merging one takes longer than its request.
const DOWNLOADS_MAX: usize = 16;
const DOWNLOAD_BYTES_MAX: u64 = 4 << 20;

/// The schema of each file, by file name.
type Columns = BTreeMap<String, SchemaRef>;

/// The rows that a rewrite excludes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Exclude<'a> {
    Nothing,
    /// The rows of these records, which must be sorted.
    Records(&'a [u64]),
    /// All rows. The files keep their columns.
    Everything,
}

#[derive(Debug)]
pub(crate) enum RewriteOutcome {
    /// The new chunk is published.
    Published(Box<Manifest>),
    /// Nothing was published, because the run is a single chunk that has none of the rows to exclude.
    Unchanged,
    /// Nothing was published, because this many of the chunks already fill the Parquet footer.
    FooterFull(usize),
    /// Another writer has replaced or dropped one of the chunks first.
    Conflict,
}

/// The result of encoding a run, before anything is published.
#[expect(clippy::large_enum_variant, reason = "a rewrite returns one, and none is stored")]
enum EncodeOutcome {
    /// The new chunk's files. The start of the last file may have been spilled to disk, and is then in the prefix.
    Files(SpilledPrefix, ChunkFiles),
    /// This many of the chunks already fill the Parquet footer.
    FooterFull(usize),
}

/// Returns whether two chunks have the same generation and the same kinds of files. One chunk may lack a file of the
/// other, if the plan has changed between them.
pub(crate) fn are_mergeable(one: &Manifest, other: &Manifest) -> bool {
    one.raw_file().map(|(name, _)| name) == other.raw_file().map(|(name, _)| name)
        && generation(one) == generation(other)
        && one
            .files
            .iter()
            .all(|(name, file)| other.files.get(name).is_none_or(|other_file| other_file.kind == file.kind))
}

/// Returns the number of rows in all files of some chunks.
pub(crate) fn rows_in<'a>(chunks: impl IntoIterator<Item = &'a Manifest>) -> u64 {
    chunks.into_iter().flat_map(|chunk| chunk.files.values()).map(|file| file.rows).sum()
}

impl Run {
    /// Splits [mergeable](are_mergeable) chunks into runs wherever a column changes its type, because one file cannot
    /// have both types.
    pub(crate) fn split(chain: &ManifestChain, chunks: Vec<Manifest>) -> Result<Vec<Run>, Error> {
        // An inferred schema needs no split, because a field id keeps its type within a generation.
        if chunks.first().and_then(generation).is_some() {
            return Ok(vec![Run {
                chunks,
                columns: Columns::new(),
                field_ids: FieldIds::default(),
                limits_footer_size: false,
            }]);
        }

        let field_ids = FieldIds::of(chain)?;
        let mut runs = Vec::<Run>::new();
        for chunk in chunks {
            let mut chunk_columns = Columns::new();
            for name in chunk.files.keys() {
                let schema = crate::files::checked_file::stored_schema(chain.store(), &chunk, name);
                let schema = schema.map_err(|error| unless_removed(chain, error))?;
                field_ids.ensure_listed(chain.store(), &chunk, name, &schema)?;
                // Drop the field ids: older files have none, and the new file gets its own.
                let fields =
                    schema.fields().iter().map(|field| Field::clone(field).with_metadata(HashMap::new()));
                chunk_columns.insert(name.clone(), Arc::new(Schema::new(fields.collect::<Vec<_>>())));
            }

            match runs.last_mut().and_then(|run| Some((union_columns(&run.columns, &chunk_columns)?, run))) {
                Some((merged_columns, run)) => {
                    run.chunks.push(chunk);
                    run.columns = merged_columns;
                }
                None => runs.push(Run {
                    chunks: vec![chunk],
                    columns: chunk_columns,
                    field_ids: field_ids.clone(),
                    limits_footer_size: false,
                }),
            }
        }
        Ok(runs)
    }

    /// Builds the new chunk, and publishes it. Column ranges are added to `summary` when it is published.
    pub(crate) fn rewrite(
        &self,
        plan: &Plan,
        scratch: &Scratch,
        chain: &mut ManifestChain,
        exclude: Exclude<'_>,
        summary: Option<Summary>,
    ) -> Result<RewriteOutcome, Error> {
        let is_live = is_still_live(chain, &self.chunks)?;
        let (Some(first), Some(last), true) = (self.chunks.first(), self.chunks.last(), is_live) else {
            return Ok(RewriteOutcome::Conflict);
        };
        let first_block = first.first_block;
        let first_transid = first.first_transid;
        let mut manifest = Manifest { first_block, first_transid, gaps: gaps(&self.chunks), ..last.clone() };

        let mut filter = RowFilter { exclude, excluded_rows: 0 };
        let encoded = scratch.work(Job::Merge(first_transid), |work| {
            // A job that has to wait for memory is restarted, so the count starts again.
            filter.excluded_rows = 0;
            if generation(last).is_some() {
                return self.encode_inferred(chain, &mut filter, &mut manifest, work);
            }
            // If the plan defines the columns, files are read whole, and built in memory.
            let bytes: u64 = self.chunks.iter().map(Manifest::bytes).sum();
            work.reserve(usize::try_from(2 * bytes).unwrap_or(usize::MAX).saturating_add(4 * PORTION_BYTES))?;
            let files = self.encode_planned(chain, &mut filter, &mut manifest)?;
            Ok(EncodeOutcome::Files(SpilledPrefix::default(), files))
        });
        let (mut prefix, files, reservation) = match encoded {
            Err(Error::Damaged { .. }) if !is_still_live(chain, &self.chunks)? => {
                return Ok(RewriteOutcome::Conflict);
            }
            Err(error) => return Err(error),
            Ok((EncodeOutcome::FooterFull(fitting_chunks), _)) => {
                return Ok(RewriteOutcome::FooterFull(fitting_chunks));
            }
            Ok((EncodeOutcome::Files(prefix, files), reservation)) => (prefix, files, reservation),
        };
        prefix.keep_reservation(reservation, files.iter().map(|(_, bytes)| bytes.len()).sum());

        let rows = rows_in([&manifest]) + filter.excluded_rows;
        if rows != rows_in(&self.chunks) {
            // A manifest's row count may be corrupt. The files have matched their digests, so their footers decide.
            assert_eq!(rows, self.rows_in_files(chain)?, "every other row is kept");
        }
        if self.chunks.len() == 1 && filter.excluded_rows == 0 && !matches!(exclude, Exclude::Nothing) {
            return Ok(RewriteOutcome::Unchanged);
        }

        // In SQD's layout (that of its blockchain archives), chunks are grouped in numbered top-level directories.
        // The new chunk goes into that of the first chunk.
        let top_block =
            first.path.split('/').next().and_then(|folder| folder.parse().ok()).unwrap_or(first_block);
        set_id_and_path(plan, &mut manifest, top_block)?;
        let published =
            Draft::new(manifest, files, summary).with_prefix(prefix).replace(plan, chain, &self.chunks)?;
        Ok(published
            .map_or(RewriteOutcome::Conflict, |manifest| RewriteOutcome::Published(Box::new(manifest))))
    }

    /// Returns the number of rows in the run, according to the Parquet footers.
    fn rows_in_files(&self, chain: &ManifestChain) -> Result<u64, Error> {
        let files = self.chunks.iter().flat_map(|chunk| tables_of(chunk).map(move |file| (chunk, file)));
        files
            .map(|(chunk, file)| {
                Ok(rows_of(&crate::files::checked_file::footer(chain.store(), chunk, file)?))
            })
            .sum()
    }

    /// Encodes the rows of a table with an inferred schema. Columns are matched by field id, and twins (the hidden
    /// double columns) are kept.
    fn encode_inferred(
        &self,
        chain: &ManifestChain,
        filter: &mut RowFilter<'_>,
        manifest: &mut Manifest,
        work: &mut Work<'_>,
    ) -> Result<EncodeOutcome, Error> {
        let stored_shape = StoredShape::of(chain.store(), manifest)?;
        let stored_shape = stored_shape.ok_or_else(|| {
            Error::damaged(&manifest.path, "it has an inferred schema, but a manifest of version 1")
        })?;
        let file = &stored_shape.file;
        let schema = stored_shape.shape.file_schema();
        let is_wide = is_wide(&schema);
        let prefix = SpilledPrefix::new(Some(work.scratch.clone()));
        let mut encoder = Encoder::of_shape(file, SchemaRef::clone(&schema)).with_prefix(prefix);
        if is_worth_a_filter(rows_in(&self.chunks), self.chunks.iter().map(Manifest::bytes).sum()) {
            encoder = encoder.with_filter();
        }

        // The encoder chooses column encodings from its first batch, so the rows of small chunks are buffered and
        // joined.
        let mut buffer = Vec::<RecordBatch>::new();
        let mut buffered_rows = 0;
        let mut buffered_bytes = 0;
        let flush = |encoder: &mut Encoder, buffer: Vec<RecordBatch>| {
            let buffer_schema = buffer.first().map_or(&schema, RecordBatch::schema_ref);
            encoder.add(&join_batches(buffer_schema, &buffer).map_err(|error| read_error(file, error))?)
        };

        let mut downloaded = VecDeque::new();
        for (chunks_added, chunk) in self.chunks.iter().enumerate() {
            if self.limits_footer_size && chunks_added >= 2 && encoder.column_chunks() >= COLUMN_CHUNKS_MAX {
                return Ok(EncodeOutcome::FooterFull(chunks_added));
            }
            if downloaded.is_empty() {
                let download_batch = next_download_batch(self.chunks.get(chunks_added..).unwrap_or_default());
                let bytes: u64 = download_batch.iter().map(Manifest::bytes).sum();
                work.reserve(encoder.memory_bytes() + buffered_bytes + usize::try_from(bytes).unwrap_or(0))?;
                downloaded = chain.store().read_files(download_batch, file)?.into();
            }

            let (reader, reader_bytes) = reader_of_shape(file, downloaded.pop_front().unwrap_or_default())?;
            let reader_bytes = reader_bytes + downloaded.iter().map(Bytes::len).sum::<usize>();
            work.reserve(encoder.memory_bytes() + buffered_bytes + reader_bytes)?;
            for rows in reader {
                let rows = rows.and_then(|rows| {
                    filter.apply(if is_wide { rows } else { conform(&rows, &schema)? }, RECORD)
                });
                let rows = rows.map_err(|error| read_error(&chunk.object_name(file), error))?;
                work.reserve(
                    encoder.memory_bytes()
                        + reader_bytes
                        + 3 * (buffered_bytes + rows.get_array_memory_size()),
                )?;

                if buffer.first().is_some_and(|first| first.schema_ref() != rows.schema_ref()) {
                    buffered_rows = 0;
                    buffered_bytes = 0;
                    flush(&mut encoder, mem::take(&mut buffer))?;
                }
                buffered_rows += rows.num_rows();
                buffered_bytes += rows.get_array_memory_size();
                buffer.push(rows);
                if buffered_rows >= PORTION_ROWS || buffered_bytes >= PORTION_BYTES {
                    buffered_rows = 0;
                    buffered_bytes = 0;
                    flush(&mut encoder, mem::take(&mut buffer))?;
                }
            }
        }

        flush(&mut encoder, buffer)?;
        work.reserve(encoder.memory_bytes())?;
        let EncodedFile { prefix, rest: bytes, rows } = encoder.finish_with_prefix()?;
        let files = add_inferred_files(manifest, &prefix, bytes, rows, &stored_shape);
        Ok(EncodeOutcome::Files(prefix, files))
    }

    /// Encodes the rows of tables whose columns the plan defines. Each file gets the union of its columns in all
    /// chunks.
    fn encode_planned(
        &self,
        chain: &ManifestChain,
        filter: &mut RowFilter<'_>,
        manifest: &mut Manifest,
    ) -> Result<ChunkFiles, Error> {
        let mut encoder = ChunkEncoder::default();
        let mut field_ids = self.field_ids.clone();
        field_ids.add_columns(chain, |_| self.columns.clone().into_iter().collect())?;

        for chunk in &self.chunks {
            for (name, entry) in &chunk.files {
                let Some(schema) = self.columns.get(name) else { continue };
                let mut add = |batch| {
                    encoder.add(&TableBatch { file: name.clone(), kind: entry.kind, batch }, &field_ids)
                };
                let mut batches =
                    parquet_file::reader(name, chain.store().read_file(chunk, name)?)?.peekable();
                // A file without rows still has its columns.
                if batches.peek().is_none() {
                    add(RecordBatch::new_empty(SchemaRef::clone(schema)))?;
                }
                for batch in batches {
                    let batch =
                        batch.and_then(|batch| filter.apply(with_missing_columns(&batch, schema)?, TRANSID));
                    add(batch.map_err(|error| read_error(name, error))?)?;
                }
            }
        }

        let (files, entries) = encoder.finish()?;
        manifest.files = entries;
        Ok(files)
    }
}

/// Returns the first chunk, and the following ones that are downloaded with it.
fn next_download_batch(chunks: &[Manifest]) -> &[Manifest] {
    let mut bytes = 0;
    let fitting_chunks = chunks.iter().take(DOWNLOADS_MAX).take_while(|chunk| {
        bytes += chunk.bytes();
        bytes <= DOWNLOAD_BYTES_MAX
    });
    chunks.get(..fitting_chunks.count().max(1)).unwrap_or_default()
}

/// Removes the excluded rows from batches, and counts them.
struct RowFilter<'a> {
    exclude: Exclude<'a>,
    excluded_rows: u64,
}

impl RowFilter<'_> {
    /// Returns the remaining rows. `column` is the name of the column with the record numbers.
    fn apply(&mut self, rows: RecordBatch, column: &str) -> Result<RecordBatch, ArrowError> {
        let rows_before = rows.num_rows();
        let kept_rows = match self.exclude {
            Exclude::Nothing => rows,
            Exclude::Everything => RecordBatch::new_empty(rows.schema()),
            Exclude::Records(records) => {
                let is_kept = |record: u64| records.binary_search(&record).is_err();
                let ids = rows.column(rows.schema().index_of(column)?);
                let mask = match ids.as_primitive_opt::<Int64Type>() {
                    Some(ids) => BooleanArray::from_unary(ids, |id| is_kept(id.cast_unsigned())),
                    // Stores of the first releases have unsigned numbers.
                    None => BooleanArray::from_unary(ids.as_primitive::<UInt64Type>(), is_kept),
                };
                filter_record_batch(&rows, &mask)?
            }
        };
        self.excluded_rows += (rows_before - kept_rows.num_rows()) as u64;
        Ok(kept_rows)
    }
}

/// Returns the union of two sets of columns, or `None` if a column has two types. A column that only one side has
/// becomes nullable.
fn union_columns(one: &Columns, other: &Columns) -> Option<Columns> {
    let mut merged_columns = one.clone();
    for (name, schema) in other {
        let existing_schema = merged_columns.entry(name.clone()).or_insert_with(|| SchemaRef::clone(schema));
        if existing_schema == schema {
            continue;
        }

        let both_schemas = [Schema::clone(existing_schema), Schema::clone(schema)];
        let merged = Schema::try_merge(both_schemas.clone()).ok()?;
        let is_in_both =
            |field: &Field| both_schemas.iter().all(|side| side.field_with_name(field.name()).is_ok());
        let fields = merged
            .fields()
            .iter()
            .map(|field| Field::clone(field).with_nullable(field.is_nullable() || !is_in_both(field)));
        *existing_schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
    }
    Some(merged_columns)
}

/// Converts a batch to `schema`, and fills the columns that it lacks with nulls.
fn with_missing_columns(batch: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch, ArrowError> {
    let column = |field: &Arc<Field>| match batch.column_by_name(field.name()) {
        Some(column) => ArrayRef::clone(column),
        None => new_null_array(field.data_type(), batch.num_rows()),
    };
    RecordBatch::try_new(SchemaRef::clone(schema), schema.fields().iter().map(column).collect())
}

/// Returns the ranges of missing block numbers within the chunks and between them.
fn gaps(run: &[Manifest]) -> Vec<[u64; 2]> {
    let mut gaps = Vec::new();
    let mut expected_block = run.first().map_or(0, |chunk| chunk.first_block);
    for chunk in run {
        if expected_block < chunk.first_block {
            gaps.push([expected_block, chunk.first_block - 1]);
        }
        gaps.extend(&chunk.gaps);
        expected_block = chunk.last_block.saturating_add(1);
    }
    gaps
}
