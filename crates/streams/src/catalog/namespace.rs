//! `Namespace`: one dataset as engines get it, table by table.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::try_join_all;
use host::locked;
use sealer::{Dataset, IcebergManifests, IcebergTable, Objects, Store, TableFile};
use tokio::sync::{Mutex as Turn, Semaphore};

use crate::catalog::sealed::Sealed;
use crate::error::{Error, blocking};
use crate::output::Output;

/// How many footers are read before queries first use them, and by how many threads.
const FOOTERS_FIRST: usize = 256;
const FOOTER_READERS: usize = 8;

/// How many loads of one dataset have a thread at a time. The others wait, and then find the work done.
const LOADS_MAX: usize = 2;

/// One dataset in a bucket that engines can read.
#[derive(Debug)]
pub struct Namespace {
    /// The URL of the folder with all its objects, as engines know it.
    location: String,
    store: Store,
    pub(super) contents: Contents,
    objects: Objects,
    pub(super) stale_max: Duration,
    loads: Arc<Semaphore>,
    described: Mutex<HashMap<String, Arc<Described>>>,
}

#[derive(Debug)]
pub(super) enum Contents {
    Live(Arc<Output>),
    Sealed(Sealed),
}

/// What earlier descriptions of a table have left.
#[derive(Debug, Default)]
struct Described {
    manifests: Mutex<IcebergManifests>,
    /// Held while footers are read.
    reading: Arc<Turn<()>>,
}

/// A table at one moment. All its files can be read for [`Objects::KEPT_FOR`].
#[derive(Debug)]
pub struct OpenTable {
    /// The URL of the folder with all its objects.
    pub location: String,
    name: String,
    dataset: Dataset,
    described: Arc<Described>,
}

/// What is made of a table, in the thread that has opened it.
type Then<T> = fn(&Namespace, OpenTable) -> Result<Option<T>, Error>;

impl OpenTable {
    /// Returns its columns, as Iceberg describes them.
    pub fn schema(&self) -> serde_json::Value {
        self.dataset.schema_of(&self.name).unwrap_or_default()
    }

    /// Returns its files, with the ranges of the columns of some field ids. It may wait while manifests are made.
    pub fn files(&self, columns: &[u32]) -> Vec<TableFile> {
        self.dataset.files_of(&self.name, columns, &locked(&self.described.manifests).footers)
    }
}

impl Namespace {
    pub(super) fn new(
        (location, store): (String, Store),
        contents: Contents,
        objects: &Objects,
        stale_max: Duration,
    ) -> Namespace {
        let (objects, loads) = (objects.clone(), Arc::new(Semaphore::new(LOADS_MAX)));
        Namespace { location, store, contents, objects, stale_max, loads, described: Mutex::default() }
    }

    /// Returns the URL of the folder with all its objects, as engines know it.
    pub fn location(&self) -> &str {
        &self.location
    }

    /// Returns its tables, if their log is not here.
    pub(super) fn sealed(&self) -> Option<&Sealed> {
        if let Contents::Sealed(sealed) = &self.contents { Some(sealed) } else { None }
    }

    /// Returns the names of its tables. A plan names them before there is a record, and whatever its store does.
    ///
    /// # Errors
    /// Those of [`Namespace::load`].
    pub async fn tables(self: &Arc<Self>) -> Result<Vec<String>, Error> {
        let names = |dataset: &Dataset| dataset.all_tables().map(str::to_owned).collect();
        match &self.contents {
            Contents::Sealed(sealed) => Ok(names(&sealed.look(self.stale_max).await?)),
            Contents::Live(output) => {
                let output = Arc::clone(output);
                blocking(move || Ok(output.table_names()?)).await
            }
        }
    }

    /// Returns a table with every record that was acknowledged before this call. All its files can be read for
    /// [`Objects::KEPT_FOR`]. `None` if there is no such table.
    ///
    /// # Errors
    /// [`Error::Tables`] when the store is damaged or away, or the log does not continue it.
    pub async fn load(self: &Arc<Self>, name: &str) -> Result<Option<IcebergTable>, Error> {
        self.look(name, Namespace::describe).await
    }

    /// Like [`Namespace::load`], for an engine that needs no manifests.
    pub(super) async fn open(self: &Arc<Self>, name: &str) -> Result<Option<OpenTable>, Error> {
        self.look(name, |_, table| Ok(Some(table))).await
    }

    async fn look<T: Send + 'static>(
        self: &Arc<Self>,
        name: &str,
        then: Then<T>,
    ) -> Result<Option<T>, Error> {
        match &self.contents {
            Contents::Sealed(sealed) => self.look_at(sealed.look(self.stale_max).await?, name, then).await,
            Contents::Live(output) => {
                output.unless_silent(self.look_at(Dataset::default(), name, then)).await
            }
        }
    }

    /// `sealed` has the tables of a dataset whose log is not here.
    async fn look_at<T: Send + 'static>(
        self: &Arc<Self>,
        sealed: Dataset,
        name: &str,
        then: Then<T>,
    ) -> Result<Option<T>, Error> {
        let turn = Arc::clone(&self.loads).acquire_owned().await;
        let (own, name) = (Arc::clone(self), name.to_owned());
        blocking(move || {
            let dataset =
                if let Contents::Live(output) = &own.contents { output.snapshot()? } else { sealed };
            let table = own.keep(name, dataset).map_or(Ok(None), |table| then(&own, table));
            drop(turn);
            table
        })
        .await
    }

    /// Keeps the unsealed files of a table readable, and begins to read the footers that are missing.
    fn keep(&self, name: String, dataset: Dataset) -> Option<OpenTable> {
        if !dataset.all_tables().any(|table| table == name) {
            return None;
        }
        let described = Arc::clone(locked(&self.described).entry(name.clone()).or_default());
        self.objects.keep_head(&self.location, &dataset);
        // The search passes all chunks, so the loads that come while footers are read leave it out.
        if let Ok(reading) = Arc::clone(&described.reading).try_lock_owned() {
            let missing = locked(&described.manifests).footers.missing(&name, &dataset);
            if !missing.is_empty() {
                let (store, own, of) =
                    (self.store_of_footers(), Arc::clone(&described), (name.clone(), dataset.clone()));
                // Queries do not wait for the footers. After an error, the next query starts this again.
                tokio::spawn(async move {
                    let _reading = reading;
                    own.read_footers(&store, of, &missing).await
                });
            }
        }
        Some(OpenTable { location: self.location.clone(), name, dataset, described })
    }

    fn describe(
        &self,
        OpenTable { name, dataset, described, .. }: OpenTable,
    ) -> Result<Option<IcebergTable>, Error> {
        let table = dataset.iceberg(&name, &self.location, &mut locked(&described.manifests));
        table.iter().try_for_each(|table| self.objects.keep_table(&self.location, table))?;
        Ok(table)
    }

    /// An output reads its directory itself, while the bucket's client changes threads for each read.
    fn store_of_footers(&self) -> Store {
        match &self.contents {
            Contents::Live(output)
                if let Ok((_, own, _)) = output.parts()
                    && own.url().starts_with("file:") =>
            {
                own
            }
            _ => self.store.clone(),
        }
    }
}

impl Described {
    async fn read_footers(
        &self,
        store: &Store,
        of: (String, Dataset),
        missing: &[usize],
    ) -> Result<(), Error> {
        let (of, mut rest, mut len) = (Arc::new(of), missing, FOOTERS_FIRST);
        // A directory answers at once, so more threads would only take the cores from the queries.
        let threads = if store.url().starts_with("file:") { 1 } else { FOOTER_READERS };
        while !rest.is_empty() {
            let (part, after) = rest.split_at(len.min(rest.len()));
            let readers = part.chunks(part.len().div_ceil(threads)).map(|places| {
                let (of, store, places) = (Arc::clone(&of), store.clone(), places.to_vec());
                blocking(move || Ok(of.1.footers(&of.0, &store, &places)?))
            });
            for read in try_join_all(readers).await? {
                locked(&self.manifests).footers.add(read);
            }
            // The manifests are rebuilt after each part, so the parts grow.
            (rest, len) = (after, 2 * len);
        }
        locked(&self.manifests).footers.finish(&of.1);
        Ok(())
    }
}
