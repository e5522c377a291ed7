//! `Dataset`: a sealed dataset at one moment, as tables.

use std::sync::Arc;

use chunk_store::{Error, Manifest, ManifestChain, Origin, Store};

use crate::field_ids::{FieldIds, TableColumns};

/// The tables of a dataset at one moment: their files and columns. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct Dataset {
    pub(crate) tables: Arc<TableColumns>,
    /// Ordered by their blocks.
    pub(crate) chunks: Arc<Vec<Manifest>>,
    /// The unsealed records, as if they were a chunk.
    pub(crate) head: Option<Arc<Manifest>>,
    /// The number of the first manifest that was not read.
    pub(crate) sequence: u64,
}

impl Dataset {
    /// Returns the name of the dataset; `None` if it has no records.
    pub fn name(&self) -> Option<&str> {
        self.head.as_deref().or(self.chunks.last()).map(|chunk| chunk.dataset.as_str())
    }

    /// Returns the names of its tables, without the one for rejected records.
    pub fn tables(&self) -> impl Iterator<Item = &str> {
        let names = self.tables.keys().filter_map(|file| file.strip_suffix(".parquet"));
        names.filter(|name| !name.starts_with('_'))
    }
}

/// The tables of a sealed store. What was read stays, so that the next look only reads what is new.
#[derive(Debug)]
pub struct SealedTables {
    pub(crate) chain: ManifestChain,
    field_ids: Option<FieldIds>,
    /// The tables at the last look.
    known: Dataset,
}

impl SealedTables {
    /// Opens the tables of a store. Nothing is read yet.
    pub fn of(store: &Store) -> SealedTables {
        SealedTables { chain: ManifestChain::of(store), field_ids: None, known: Dataset::default() }
    }

    /// Returns the tables as they are now. Waits for the store, and blocks the thread.
    ///
    /// # Errors
    /// [`Error::Store`], [`Error::Damaged`].
    pub fn look(&mut self) -> Result<Dataset, Error> {
        self.chain.refresh()?;
        if self.field_ids.is_none() {
            Origin::expect_all_manifests(&mut self.chain)?;
        }
        self.dataset()
    }

    /// Returns the chunks that the chain has, after it was read to its end.
    pub(crate) fn dataset(&mut self) -> Result<Dataset, Error> {
        let chain = &self.chain;
        if self.known.sequence != chain.next_sequence() {
            let known = self.field_ids.take().map_or_else(|| FieldIds::checked(chain), Ok)?;
            let field_ids = self.field_ids.insert(known.refreshed(chain)?);
            self.known = Dataset {
                tables: Arc::new(field_ids.tables.clone()),
                chunks: Arc::new(chain.live().into_iter().cloned().collect()),
                head: None,
                sequence: chain.next_sequence(),
            };
        }
        Ok(self.known.clone())
    }
}
