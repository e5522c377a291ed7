//! The two files of a chunk whose table shapes itself: its rows, and the shape after its last record.
//!
//! The shape is a file of the chunk, so the manifest that commits the rows also commits their columns, and a copy of
//! the chunk can be read alone. The name of that file has the *generation*, which grows when a pin has all rows made
//! again. A field id keeps its meaning within a generation.

use std::collections::HashMap;

use arrow_schema::SchemaRef;
use bytes::Bytes;
use chunk_store::{Error, Manifest, ManifestChain, Store};
use rtrans::{Record, RecordRef};

use crate::files::front::Front;
use crate::files::parquet_file::{Encoder, is_wide, reader_of_shape, unread};
use crate::files::scratch::Scratch;
use crate::files::work::{Job, Work};
use crate::shape::{Rebuilder, Rows, Shape, conform};

/// The version of such a chunk's manifest.
pub(crate) const VERSION: u32 = 2;

/// The memory for a longer record is taken before it is read.
const LONG_RECORD_BYTES: usize = 16 << 10;

/// The first bytes of a file, and its rest with the number of its rows.
pub(crate) type Encoded = (Front, (Bytes, u64));

/// The shape of a store's table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Shaped {
    /// The name of the file with the rows.
    pub(crate) file: String,
    pub(crate) generation: u32,
    pub(crate) shape: std::sync::Arc<Shape>,
}

impl Shaped {
    /// Reads the shape of a chunk. `None` if its columns come from a plan.
    pub(crate) fn of(store: &Store, chunk: &Manifest) -> Result<Option<Shaped>, Error> {
        Shaped::read_with(chunk, |name| store.read_file(chunk, name))
    }

    /// Like [`Shaped::of`], with a function that returns a file of the chunk by its name.
    pub(crate) fn read_with(
        chunk: &Manifest,
        read_file: impl FnOnce(&str) -> Result<Bytes, Error>,
    ) -> Result<Option<Shaped>, Error> {
        if chunk.version < VERSION {
            return Ok(None);
        }
        let file = chunk.files.keys().find(|name| name.ends_with(".parquet")).cloned();
        let (file, generation) = file
            .zip(generation(chunk))
            .ok_or_else(|| Error::damaged(&chunk.path, "it lacks its Parquet file or its schema file"))?;
        let name = shape_file(generation);
        let shape = Shape::decode(&read_file(&name)?);
        let shape = shape.map_err(|what| Error::damaged(chunk.object_name(&name), what))?.into();
        Ok(Some(Shaped { file, generation, shape }))
    }

    /// Returns the file with the shape.
    pub(crate) fn shape_file(&self) -> (String, Bytes) {
        (shape_file(self.generation), self.shape.encode().into())
    }

    /// Returns the records of the chunk that this is the shape of, some thousand at a time.
    pub(crate) fn records(
        &self,
        rows: Bytes,
    ) -> Result<impl Iterator<Item = Result<Vec<Record>, Error>> + use<>, Error> {
        let own = self.clone();
        Ok(reader_of_shape(&self.file, rows)?.0.map(move |rows| {
            let records = rows.and_then(|rows| Rebuilder::new(&own.shape, &rows)?.records());
            records.map_err(|error| unread(&own.file, error))
        }))
    }

    /// Makes the file of the records that `feed` adds. Returns it with its number of rows, the shape after it, and
    /// what `feed` returns.
    ///
    /// A file has one schema. If a late record changes the shape, `feed` is called once more, so that the rows need
    /// not be kept in memory.
    pub(crate) fn encode<T>(
        &self,
        (scratch, job): (&Scratch, Job),
        mut feed: impl FnMut(&mut Filling<'_, '_>) -> Result<T, Error>,
    ) -> Result<(Encoded, Shaped, T), Error> {
        let (((mut front, rest), shaped, result), share) = scratch.work(job, |work| {
            let mut schema = None;
            for _ in 0..2 {
                let rows = Rows::new(Shape::clone(&self.shape));
                let is_final = schema.is_some();
                let file = &self.file;
                let (encoder, is_stale, encoder_bytes, read_bytes) = Default::default();
                let mut filling = Filling {
                    file,
                    work,
                    job,
                    rows,
                    schema,
                    is_final,
                    encoder,
                    is_stale,
                    encoder_bytes,
                    read_bytes,
                };
                let result = feed(&mut filling)?;
                filling.hand_over(true)?;
                let shape = filling.rows.into_shape();
                schema = Some(shape.file_schema());
                if let Some(encoder) = filling.encoder.filter(|_| filling.schema == schema) {
                    return Ok((
                        encoder.finish_after_front()?,
                        Shaped { shape: shape.into(), ..self.clone() },
                        result,
                    ));
                }
            }
            Err(Error::Store {
                what: "the records changed while they were read".to_owned(),
                is_transient: true,
            })
        })?;
        front.hold(share, rest.0.len());
        Ok(((front, rest), shaped, result))
    }
}

/// A file while records are added to it.
pub(crate) struct Filling<'a, 's> {
    file: &'a str,
    work: &'a mut Work<'s>,
    job: Job,
    rows: Rows,
    /// That of the first rows, unless an earlier try has found the final one.
    schema: Option<SchemaRef>,
    is_final: bool,
    encoder: Option<Encoder>,
    /// Whether rows had another schema than the file.
    is_stale: bool,
    /// The memory of the encoder, and of the chunk that is being read.
    encoder_bytes: usize,
    read_bytes: usize,
}

impl Filling<'_, '_> {
    pub(crate) fn add(&mut self, record: RecordRef<'_>) -> Result<(), Error> {
        if self.rows.is_full_for(record.bytes) {
            self.hand_over(false)?;
        }
        if record.bytes.len() > LONG_RECORD_BYTES {
            self.need(Rows::memory_bytes_for(record.bytes))?;
        }
        self.rows.add(record);
        self.need(0)?;
        if self.rows.is_full() { self.hand_over(false) } else { Ok(()) }
    }

    #[inline]
    fn need(&mut self, more: usize) -> Result<(), Error> {
        self.work.need(self.rows.memory_bytes() + self.encoder_bytes + self.read_bytes + more)
    }

    /// Adds the records of a chunk with this shape.
    pub(crate) fn add_chunk(&mut self, store: &Store, chunk: &Manifest, own: &Shaped) -> Result<(), Error> {
        self.need(usize::try_from(chunk.bytes()).unwrap_or(0))?;
        let (reader, memory) = reader_of_shape(&own.file, store.read_file(chunk, &own.file)?)?;
        self.need(memory)?;
        self.rows.rewrite_from(&own.shape);
        for rows in reader {
            let rows = rows.map_err(|error| unread(&own.file, error))?;
            // Its records are in memory too.
            self.read_bytes = memory + 3 * rows.get_array_memory_size();
            self.need(0)?;
            let records = Rebuilder::new(&own.shape, &rows).and_then(|rows| rows.records());
            for Record { id, type_no, appended_at, bytes } in
                records.map_err(|error| unread(&own.file, error))?
            {
                self.add(RecordRef { id, type_no, appended_at, bytes: &bytes })?;
            }
        }
        self.read_bytes = 0;
        Ok(())
    }

    fn hand_over(&mut self, is_last: bool) -> Result<(), Error> {
        let unmade = |error| Error::damaged(self.file, format!("the table could not be built: {error}"));
        let rows_bytes = self.rows.memory_bytes() + self.read_bytes;
        let rows = self.rows.take().map_err(unmade)?;
        let schema = self.schema.get_or_insert_with(|| rows.schema());
        self.is_stale |= !self.is_final && schema != rows.schema_ref();
        if self.is_stale {
            self.encoder = None;
            self.encoder_bytes = 0;
            return Ok(());
        }
        let encoder = self.encoder.get_or_insert_with(|| {
            let front = Front::new(Some(self.work.scratch.clone()).filter(|_| self.job.is_stored()));
            let encoder =
                Encoder::of_shape(self.file, SchemaRef::clone(schema)).short(is_last).with_front(front);
            // A file of one portion gets its filter when it is merged.
            if self.job.is_stored() && !is_last { encoder.with_filter() } else { encoder }
        });
        self.work.need(rows_bytes + encoder.memory_bytes())?;
        encoder.add(&if is_wide(schema) { rows } else { conform(&rows, schema).map_err(unmade)? })?;
        self.encoder_bytes = encoder.memory_bytes();
        self.work.need(self.encoder_bytes + self.read_bytes)
    }
}

fn shape_file(generation: u32) -> String {
    format!("_shape-{generation}.json")
}

/// Returns the generation of a chunk. `None` if its columns come from a plan.
pub(crate) fn generation(chunk: &Manifest) -> Option<u32> {
    chunk.files.keys().find_map(|name| name.strip_prefix("_shape-")?.strip_suffix(".json")?.parse().ok())
}

/// Returns the names of a chunk's Parquet files.
pub(crate) fn tables_of(chunk: &Manifest) -> impl Iterator<Item = &String> {
    chunk.files.keys().filter(|file| generation(chunk).is_none() || file.ends_with(".parquet"))
}

/// Returns whether a pin has replaced some chunks, and not the last one yet. No epoch may begin then, because the table
/// still needs the chunks that it has replaced.
pub(crate) fn is_pin_under_way(chain: &ManifestChain) -> bool {
    let present = chain.last_live().and_then(generation);
    present.is_some() && chain.live().into_iter().any(|chunk| generation(chunk) > present)
}

/// Returns the chunks that make up the table. They are the live ones, except while a pin is applied: that replaces
/// them from the first to the last, and until it has reached the last one, the table has the chunks that it replaced.
///
/// # Errors
/// If the table [is torn](is_torn).
pub(crate) fn shown_chunks(chain: &ManifestChain) -> Result<Vec<&Manifest>, Error> {
    let present = chain.last_live().and_then(generation);
    let shown =
        if is_pin_under_way(chain) { before_pin(chain).map(|(shown, _)| shown) } else { Some(chain.live()) };
    shown.filter(|shown| shown.iter().all(|chunk| generation(chunk) == present)).ok_or_else(|| {
        let what = "a data loss has left chunks from both before and after a pin, and the table's sealer must rebuild \
             their rows";
        Error::Store { what: what.to_owned(), is_transient: true }
    })
}

/// Returns whether no generation has all rows. That happens when a loss is accepted that has hit a pin's manifest, or
/// has interrupted a pin. An engine would then miss rows, or read a pinned column as null.
pub(crate) fn is_torn(chain: &ManifestChain) -> bool {
    shown_chunks(chain).is_err()
}

/// Returns the chunks that the pin under way has made, each before those that it has replaced.
pub(crate) fn made_by_pin(chain: &ManifestChain) -> Vec<&Manifest> {
    before_pin(chain).map(|(_, made)| made).unwrap_or_default()
}

/// Returns the chunks as they were before the pin that is under way, and those that it has made. `None` if the chain lacks
/// one of them.
fn before_pin(chain: &ManifestChain) -> Option<(Vec<&Manifest>, Vec<&Manifest>)> {
    let mut ahead = chain.live();
    let present = chain.last_live().and_then(generation);
    // If a chunk was published twice, the first counts, so that the search only leads back.
    let by_id: HashMap<&String, &Manifest> =
        chain.manifests().iter().rev().map(|chunk| (&chunk.chunk, chunk)).collect();
    let (mut shown, mut made) = (Vec::new(), Vec::new());
    while let Some(chunk) = ahead.pop() {
        if generation(chunk) > present && !chunk.replaces.is_empty() {
            made.push(chunk);
            for id in &chunk.replaces {
                ahead.push(by_id.get(id)?);
            }
        } else {
            shown.push(chunk);
        }
    }
    shown.sort_by_key(|chunk| chunk.first_transid);
    Some((shown, made))
}
