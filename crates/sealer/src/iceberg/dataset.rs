//! `Dataset`: a snapshot of a dataset's tables. `SealedTables`: takes such snapshots of a store, without its log.
//!
//! A *dataset* is all the tables that one plan makes from one log. Queries and the Iceberg metadata are derived from
//! its snapshots. A column's *range* is its minimum and maximum in one file.

use std::borrow::Cow;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use chunk_store::{Error, Manifest, ManifestChain, Origin, SharedChunk, Store};
use host::Clock;

use crate::files::field_ids::{FieldIds, TableColumn, TableColumns};
use crate::files::removed::unless_removed;
use crate::files::scratch::Blob;
use crate::files::stored_shape::{StoredShape, visible_chunks};
use crate::inference::Shape;
use crate::plan::REJECTED;

/// A snapshot of a dataset's tables: their files and columns at one moment. Cloning is cheap.
#[derive(Clone, Debug, Default)]
#[doc(alias("snapshot"))]
pub struct Dataset {
    pub(crate) name: Option<Arc<str>>,
    /// The columns of the tables that the plan defines, by file name.
    pub(crate) tables: Arc<TableColumns>,
    /// The inferred schema after the last record, if the table has one. Such a dataset has no other table.
    pub(crate) stored_shape: Option<StoredShape>,
    /// The sealed chunks, ordered by their blocks.
    pub(crate) chunks: Arc<Vec<SharedChunk>>,
    /// Their manifests as one slice, once a caller has asked for that.
    pub(crate) copies: Arc<OnceLock<Vec<Manifest>>>,
    /// The unsealed records in order, as if they were chunks.
    pub(crate) head: Vec<Arc<PartFiles>>,
    /// The number of the last sealed record, or 0. Its row may have expired, or be erased.
    pub(crate) sealed: u64,
    /// The sequence number of the first manifest that was not read.
    pub(crate) sequence: u64,
    /// A time at which the tables had exactly these rows.
    pub(crate) seen_at: Option<SystemTime>,
}

// A dataset is immutable. The compiler cannot infer that, because the files of unsealed records refer to a disk.
impl UnwindSafe for Dataset {}
impl RefUnwindSafe for Dataset {}

/// The files of some unsealed records, and the manifest that a chunk of them would have.
#[derive(Debug)]
pub(crate) struct PartFiles {
    pub(crate) manifest: Manifest,
    pub(crate) files: Vec<(String, Blob)>,
    /// The field ids of the columns whose minimum or maximum takes more than 64 bits.
    pub(crate) wide_columns: Vec<u32>,
}

impl Dataset {
    /// Returns the name of the dataset; `None` if it has neither records nor a plan.
    pub fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// Returns the names of its tables, without the one for rejected records.
    pub fn tables(&self) -> impl Iterator<Item = &str> {
        self.all_tables().filter(|name| !name.starts_with('_'))
    }

    /// Returns the names of its tables, including `_rejected`, which has the records that fit no other table.
    pub fn all_tables(&self) -> impl Iterator<Item = &str> {
        self.files().filter_map(|file| file.strip_suffix(".parquet"))
    }

    /// Returns the table's inferred schema (its *shape*) after the last record, if it has one.
    pub fn shape(&self) -> Option<&Shape> {
        self.stored_shape.as_ref().map(|stored_shape| &*stored_shape.shape)
    }

    /// Returns the size of the files of its chunks.
    pub fn sealed_bytes(&self) -> u64 {
        self.chunks.iter().map(SharedChunk::bytes).sum()
    }

    /// Returns the name of each table's file.
    pub(crate) fn files(&self) -> impl Iterator<Item = &str> {
        self.tables
            .keys()
            .chain(self.stored_shape.iter().map(|stored_shape| &stored_shape.file))
            .map(String::as_str)
    }

    /// Returns the columns of a table. With an inferred schema, these are only the columns that can have ranges.
    pub(crate) fn columns(&self, file: &str) -> Option<Cow<'_, [TableColumn]>> {
        let Some(stored_shape) = self.stored_shape.as_ref().filter(|stored_shape| stored_shape.file == file)
        else {
            return self.tables.get(file).map(Cow::from);
        };
        Some(TableColumn::scalars_of(&stored_shape.shape.table_fields()).into())
    }

    /// Returns a chunk with its statistics, if it is one of the dataset's sealed ones.
    pub(crate) fn shared(&self, chunk: &Manifest) -> Option<&SharedChunk> {
        let index = self.chunks.partition_point(|earlier| earlier.first_transid < chunk.first_transid);
        self.chunks.get(index).filter(|known| known.path == chunk.path)
    }

    /// Returns the number of its last record, or 0. The row may have expired, or be erased.
    pub fn last_record(&self) -> u64 {
        self.head.last().map_or(self.sealed, |part| part.manifest.last_transid)
    }

    /// Returns the number of its last sealed record, or 0. The row may have expired, or be erased.
    pub fn last_sealed(&self) -> u64 {
        self.sealed
    }

    /// Returns a number that changes with each manifest of the store.
    pub fn version(&self) -> u64 {
        self.sequence
    }

    /// Returns the sealed chunks in order.
    pub fn chunks(&self) -> &[Manifest] {
        self.copies.get_or_init(|| self.sealed_manifests().cloned().collect())
    }

    /// Like [`Dataset::chunks`], which has to copy them at its first call.
    pub fn shared_chunks(&self) -> &[SharedChunk] {
        &self.chunks
    }

    pub(crate) fn sealed_manifests(&self) -> impl DoubleEndedIterator<Item = &Manifest> {
        self.chunks.iter().map(SharedChunk::manifest)
    }

    /// Returns the number of rows in a table.
    pub fn rows(&self, table: &str) -> u64 {
        self.rows_in(&format!("{table}.parquet"))
    }

    /// Returns the number of records that fit no table.
    pub fn rejected(&self) -> u64 {
        self.rows_in(REJECTED)
    }

    fn rows_in(&self, file: &str) -> u64 {
        self.manifests().filter_map(|chunk| chunk.files.get(file)).map(|file| file.rows).sum()
    }

    /// Returns the chunks, and then the parts of the head.
    pub(crate) fn manifests(&self) -> impl DoubleEndedIterator<Item = &Manifest> {
        self.sealed_manifests().chain(self.head.iter().map(|part| &part.manifest))
    }
}

/// The tables of a store, without its log. Manifests are cached, so that each [`SealedTables::look`] reads only new
/// ones.
#[derive(Debug)]
pub struct SealedTables {
    pub(crate) chain: ManifestChain,
    field_ids: Option<FieldIds>,
    /// The last snapshot.
    last_snapshot: Dataset,
}

impl SealedTables {
    /// Opens the tables of a store. Nothing is read yet.
    pub fn of(store: &Store) -> SealedTables {
        SealedTables { chain: ManifestChain::of(store), field_ids: None, last_snapshot: Dataset::default() }
    }

    /// Returns a current snapshot of the tables. Waits for the store, and blocks the thread.
    ///
    /// # Errors
    /// [`Error::Store`], [`Error::Damaged`].
    pub fn look(&mut self) -> Result<Dataset, Error> {
        self.refresh()?;
        // Before the first snapshot, check that the store has not lost its newest manifests.
        if self.field_ids.is_none() {
            Origin::ensure_all_manifests(&mut self.chain)?;
        }
        Ok(Dataset { seen_at: Some(Clock::system().wall()), ..self.dataset()? })
    }

    /// Reads the new manifests. Returns true if it had to start over, because the store was removed or restored and no
    /// longer has the last cached manifest.
    pub(crate) fn refresh(&mut self) -> Result<bool, Error> {
        let is_reset = !self.chain.is_intact()?;
        if is_reset {
            *self = SealedTables::of(&self.chain.store().clone());
        }
        self.chain.refresh().map(|()| is_reset)
    }

    /// Caches the inferred schema of the chunk with this id, so that [`SealedTables::dataset`] need not read it.
    pub(crate) fn remember_shape(&mut self, chunk: &str, stored_shape: Option<&StoredShape>) {
        if let Some(field_ids) = &mut self.field_ids {
            field_ids.remember_shape(&self.chain, chunk, stored_shape);
        }
    }

    /// Returns the field ids and column types that the last call of [`SealedTables::dataset`] has read.
    pub(crate) fn field_ids(&self) -> FieldIds {
        self.field_ids.clone().unwrap_or_default()
    }

    /// Returns a snapshot of the chain, which the caller must have read to its end.
    pub(crate) fn dataset(&mut self) -> Result<Dataset, Error> {
        let chain = &self.chain;
        if self.last_snapshot.sequence != chain.next_sequence() {
            // The first chunk decides which column types the store uses, so field ids that were read from an empty
            // store are not reused.
            let known_ids = match self.field_ids.take() {
                Some(known_ids) if self.last_snapshot.sequence > 1 => known_ids,
                _ => FieldIds::checked(chain)?,
            };
            let field_ids = self
                .field_ids
                .insert(known_ids.refreshed(chain).map_err(|error| unless_removed(chain, error))?);

            let chunks = visible_chunks(chain)?;
            self.last_snapshot = Dataset {
                name: chain.last().map(|last| last.dataset.as_str().into()),
                tables: Arc::new(field_ids.tables.clone()),
                stored_shape: field_ids.stored_shape.clone(),
                chunks: Arc::new(chunks.into_iter().cloned().collect()),
                sealed: chain.head().map_or(0, |head| head.last_transid),
                sequence: chain.next_sequence(),
                ..Dataset::default()
            };
        }
        Ok(self.last_snapshot.clone())
    }
}
