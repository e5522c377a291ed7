//! Writes and reads the two files of a chunk with an inferred schema (a *shape*): its rows, and the schema as of its
//! last record. The schema is a file of the chunk, so the manifest that commits the rows also commits their columns,
//! and a copy of the chunk is self-contained.
//!
//! The schema file's name contains the generation, which increases whenever a pin (a type override) rewrites all rows.
//! A field id keeps its meaning within a generation. A rewrite replaces the chunks one by one, so the functions at the
//! end of this file decide which chunks readers see meanwhile.

use std::collections::HashMap;

use arrow_schema::SchemaRef;
use bytes::Bytes;
use chunk_store::{Error, Manifest, ManifestChain, SharedChunk, Store};
use rtrans::{Record, RecordRef};

use crate::files::parquet_file::{EncodedFile, Encoder, is_wide, read_error, reader_of_shape};
use crate::files::scratch::Scratch;
use crate::files::spilled_prefix::SpilledPrefix;
use crate::files::work::{Job, Work};
use crate::inference::{Rebuilder, RowBuilder, Shape, conform};

/// The manifest version of a chunk with an inferred schema.
pub(crate) const VERSION: u32 = 2;

/// For a longer record, memory is reserved before it is parsed.
const LONG_RECORD_BYTES: usize = 16 << 10;

/// A table's inferred schema as a chunk stores it, with its generation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredShape {
    /// The name of the file with the rows.
    pub(crate) file: String,
    pub(crate) generation: u32,
    pub(crate) shape: std::sync::Arc<Shape>,
}

impl StoredShape {
    /// Reads the inferred schema of a chunk. Returns `None` if a plan defines its columns.
    pub(crate) fn of(store: &Store, chunk: &Manifest) -> Result<Option<StoredShape>, Error> {
        StoredShape::read_with(chunk, |name| store.read_file(chunk, name))
    }

    /// Like [`StoredShape::of`], with a function that returns a file of the chunk by its name.
    pub(crate) fn read_with(
        chunk: &Manifest,
        read_file: impl FnOnce(&str) -> Result<Bytes, Error>,
    ) -> Result<Option<StoredShape>, Error> {
        if chunk.version < VERSION {
            return Ok(None);
        }

        let file = chunk.files.keys().find(|name| name.ends_with(".parquet")).cloned();
        let (file, generation) = file
            .zip(generation(chunk))
            .ok_or_else(|| Error::damaged(&chunk.path, "it lacks its Parquet file or its schema file"))?;
        let name = shape_file(generation);
        let shape = Shape::decode(&read_file(&name)?);
        let shape = shape.map_err(|error| Error::undecodable(chunk.object_name(&name), error))?.into();
        Ok(Some(StoredShape { file, generation, shape }))
    }

    /// Returns the name and the content of the schema file.
    pub(crate) fn shape_file(&self) -> (String, Bytes) {
        (shape_file(self.generation), self.shape.encode().into())
    }

    /// Rebuilds the records from a Parquet file with this schema, in batches.
    pub(crate) fn records(
        &self,
        rows: Bytes,
    ) -> Result<impl Iterator<Item = Result<Vec<Record>, Error>> + use<>, Error> {
        let stored_shape = self.clone();
        Ok(reader_of_shape(&self.file, rows)?.0.map(move |rows| {
            let records = rows.and_then(|rows| Rebuilder::new(&stored_shape.shape, &rows)?.records());
            records.map_err(|error| read_error(&stored_shape.file, error))
        }))
    }

    /// Encodes the records that `feed` adds as a Parquet file. Returns the file, the schema after its last record,
    /// and the result of `feed`.
    ///
    /// A file has one schema. If a record after the first batch changes the schema, `feed` is called again with the
    /// final one, so that the rows need not be kept in memory. It is also called again if the job restarts for lack
    /// of memory.
    pub(crate) fn encode<T>(
        &self,
        scratch: &Scratch,
        job: Job,
        mut feed: impl FnMut(&mut FileBuilder<'_, '_>) -> Result<T, Error>,
    ) -> Result<(EncodedFile, StoredShape, T), Error> {
        let ((mut file, stored_shape, result), reservation) = scratch.work(job, |work| {
            // The first attempt uses the schema of its first batch. If that changes, the second uses the final one.
            let mut schema = None;
            for _ in 0..2 {
                let rows = RowBuilder::new(Shape::clone(&self.shape));
                let is_schema_final = schema.is_some();
                let file = &self.file;

                let mut file_builder = FileBuilder {
                    file,
                    work,
                    job,
                    rows,
                    schema,
                    is_schema_final,
                    encoder: None,
                    is_stale: false,
                    encoder_bytes: 0,
                    input_bytes: 0,
                };

                let result = feed(&mut file_builder)?;
                file_builder.flush_batch(true)?;
                let shape = file_builder.rows.into_shape();
                schema = Some(shape.file_schema());
                if let Some(encoder) = file_builder.encoder.filter(|_| file_builder.schema == schema) {
                    return Ok((
                        encoder.finish_with_prefix()?,
                        StoredShape { shape: shape.into(), ..self.clone() },
                        result,
                    ));
                }
            }
            Err(Error::Store {
                what: "the records changed while they were read".to_owned(),
                is_transient: true,
            })
        })?;
        file.prefix.keep_reservation(reservation, file.rest.len());
        Ok((file, stored_shape, result))
    }
}

/// One attempt to encode a file: converts records to rows, and passes full batches to the encoder.
pub(crate) struct FileBuilder<'a, 's> {
    file: &'a str,
    work: &'a mut Work<'s>,
    job: Job,
    rows: RowBuilder,
    /// The file's schema: that of the first batch, or the final one if an earlier attempt has found it.
    schema: Option<SchemaRef>,
    /// Whether `schema` comes from an earlier attempt.
    is_schema_final: bool,
    encoder: Option<Encoder>,
    /// Whether the schema has changed since the first batch. This attempt then only determines the final schema.
    is_stale: bool,
    /// The estimated memory of the encoder.
    encoder_bytes: usize,
    /// The estimated memory for the chunk that `add_chunk` is reading.
    input_bytes: usize,
}

impl FileBuilder<'_, '_> {
    pub(crate) fn add(&mut self, record: RecordRef<'_>) -> Result<(), Error> {
        if self.rows.is_full_for(record.bytes) {
            self.flush_batch(false)?;
        }
        if record.bytes.len() > LONG_RECORD_BYTES {
            self.reserve(RowBuilder::memory_bytes_for(record.bytes))?;
        }
        self.rows.add(record);
        self.reserve(0)?;
        if self.rows.is_full() { self.flush_batch(false) } else { Ok(()) }
    }

    /// Grows the job's memory reservation to what the builder uses now, plus `extra_bytes`.
    #[inline]
    fn reserve(&mut self, extra_bytes: usize) -> Result<(), Error> {
        self.work.reserve(self.rows.memory_bytes() + self.encoder_bytes + self.input_bytes + extra_bytes)
    }

    /// Adds the records of a chunk, which are rebuilt from its rows with its schema, `chunk_shape`.
    pub(crate) fn add_chunk(
        &mut self,
        store: &Store,
        chunk: &Manifest,
        chunk_shape: &StoredShape,
    ) -> Result<(), Error> {
        self.reserve(usize::try_from(chunk.bytes()).unwrap_or(0))?;
        let (reader, memory) =
            reader_of_shape(&chunk_shape.file, store.read_file(chunk, &chunk_shape.file)?)?;
        self.reserve(memory)?;
        self.rows.rewrite_from(&chunk_shape.shape);

        for rows in reader {
            let rows = rows.map_err(|error| read_error(&chunk_shape.file, error))?;
            // The rebuilt records need memory too.
            self.input_bytes = memory + 3 * rows.get_array_memory_size();
            self.reserve(0)?;
            let records = Rebuilder::new(&chunk_shape.shape, &rows).and_then(|rows| rows.records());
            for Record { id, type_no, appended_at, bytes } in
                records.map_err(|error| read_error(&chunk_shape.file, error))?
            {
                self.add(RecordRef { id, type_no, appended_at, bytes: &bytes })?;
            }
        }
        self.input_bytes = 0;
        Ok(())
    }

    /// Passes the current batch to the encoder.
    fn flush_batch(&mut self, is_last: bool) -> Result<(), Error> {
        let build_error = |error| Error::damaged(self.file, format!("the table could not be built: {error}"));
        let rows_bytes = self.rows.memory_bytes() + self.input_bytes;
        let rows = self.rows.take().map_err(build_error)?;
        let schema = self.schema.get_or_insert_with(|| rows.schema());
        self.is_stale |= !self.is_schema_final && schema != rows.schema_ref();
        if self.is_stale {
            self.encoder = None;
            self.encoder_bytes = 0;
            return Ok(());
        }

        let encoder = self.encoder.get_or_insert_with(|| {
            let prefix = SpilledPrefix::new(self.job.is_stored().then_some(self.work.scratch.clone()));
            let encoder =
                Encoder::of_shape(self.file, SchemaRef::clone(schema)).short(is_last).with_prefix(prefix);
            // Only stored files get an n-gram filter. A file with a single batch gets one later, when it is compacted.
            if self.job.is_stored() && !is_last { encoder.with_filter() } else { encoder }
        });

        self.work.reserve(rows_bytes + encoder.memory_bytes())?;
        // The writer of a wide table accepts rows of an earlier schema. Any other needs them converted.
        encoder.add(&if is_wide(schema) { rows } else { conform(&rows, schema).map_err(build_error)? })?;
        self.encoder_bytes = encoder.memory_bytes();
        self.work.reserve(self.encoder_bytes + self.input_bytes)
    }
}

fn shape_file(generation: u32) -> String {
    format!("_shape-{generation}.json")
}

/// Returns the generation of a chunk. `None` if its columns come from a plan.
pub(crate) fn generation(chunk: &Manifest) -> Option<u32> {
    chunk.generation()
}

/// Returns the names of a chunk's Parquet files.
pub(crate) fn tables_of(chunk: &Manifest) -> impl Iterator<Item = &String> {
    chunk.files.keys().filter(|file| generation(chunk).is_none() || file.ends_with(".parquet"))
}

/// Returns whether a pin's rewrite has replaced some chunks, but not yet the last one. No epoch may begin then,
/// because readers still need the replaced chunks.
pub(crate) fn is_pin_under_way(chain: &ManifestChain) -> bool {
    let visible_generation = chain.last_live().and_then(generation);
    visible_generation.is_some() && chain.live_chunks().any(|chunk| chunk.generation() > visible_generation)
}

/// Returns the chunks that readers see. These are the live chunks, except during a pin's rewrite. That replaces the
/// chunks from first to last, and until it has replaced the last one, readers see the original chunks.
///
/// # Errors
/// If the table [is torn](is_torn).
pub(crate) fn visible_chunks(chain: &ManifestChain) -> Result<Vec<&SharedChunk>, Error> {
    let visible_generation = chain.last_live().and_then(generation);
    let visible = if is_pin_under_way(chain) {
        trace_rewrite(chain)
            .and_then(|chunks| chunks.visible.into_iter().map(|chunk| chain.shared(chunk)).collect())
    } else {
        Some(chain.live_chunks().collect::<Vec<_>>())
    };
    visible.filter(|visible| visible.iter().all(|chunk| chunk.generation() == visible_generation)).ok_or_else(|| {
        let what = "a data loss has left chunks from both before and after a pin, and the table's sealer must rebuild \
             their rows";
        Error::Store { what: what.to_owned(), is_transient: true }
    })
}

/// Returns whether the table is *torn*: no generation has all rows, so an engine would miss rows, or read a pinned
/// column as null. That happens if an accepted data loss has destroyed a manifest of a pin's rewrite, or has
/// interrupted it.
pub(crate) fn is_torn(chain: &ManifestChain) -> bool {
    visible_chunks(chain).is_err()
}

/// Returns the chunks that a pin's unfinished rewrite has created. If one of them replaces another, it comes first.
pub(crate) fn made_by_pin(chain: &ManifestChain) -> Vec<&Manifest> {
    trace_rewrite(chain).map_or_default(|chunks| chunks.created)
}

/// The chunks that take part in a pin's unfinished rewrite.
struct RewriteChunks<'c> {
    /// The table as it was before the rewrite, in record order.
    visible: Vec<&'c Manifest>,
    /// The chunks that the rewrite has created so far.
    created: Vec<&'c Manifest>,
}

/// Traces the unfinished rewrite back to the original chunks. Returns `None` if the chain lacks one of them.
fn trace_rewrite(chain: &ManifestChain) -> Option<RewriteChunks<'_>> {
    let mut unvisited = chain.live();
    let visible_generation = chain.last_live().and_then(generation);
    // If a chunk was published twice, its first manifest counts, so that the search only moves backwards and ends.
    let by_id: HashMap<&String, &Manifest> =
        chain.chunks().iter().rev().map(|chunk| (&chunk.chunk, chunk.manifest())).collect();

    let mut visible = Vec::new();
    let mut created = Vec::new();
    while let Some(chunk) = unvisited.pop() {
        if generation(chunk) > visible_generation && !chunk.replaces.is_empty() {
            created.push(chunk);
            for id in &chunk.replaces {
                unvisited.push(by_id.get(id)?);
            }
        } else {
            visible.push(chunk);
        }
    }

    visible.sort_by_key(|chunk| chunk.first_transid);
    Some(RewriteChunks { visible, created })
}
