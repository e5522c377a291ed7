//! Finds the sealed datasets in the buckets, and reads their tables.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Arc, Mutex};

use fleet::side_by_side;
use host::locked;
use object_store::path::Path;
use object_store::{Error, ObjectStore, Result};
use sealer::{Dataset, IcebergManifests, IcebergTable, LiveStore, SealedTables, Store};
use tokio::task::spawn_blocking;

use crate::commands::serve::catalog::files::Files;
use crate::commands::serve::layered_store::AnyStore;

/// How deep a store may be in a bucket, counted in folders below the root.
const DEPTH_MAX: usize = 3;
/// The most folders that are searched in a bucket.
const FOLDERS_MAX: usize = 1_000;

/// How many footers are read before queries first use them, and by how many threads.
const FOOTERS_FIRST: usize = 256;
const FOOTER_READERS: usize = 8;

/// A bucket, as engines read it and as the catalog does.
pub(in crate::commands::serve) struct Served {
    pub(in crate::commands::serve) name: String,
    pub(in crate::commands::serve) files: Files,
    /// The bucket's objects without the cache, because the catalog needs the newest versions.
    pub(in crate::commands::serve) store: AnyStore,
    /// The log that is sealed into the bucket, and the path that it is sealed to.
    pub(in crate::commands::serve) live: Option<(LiveStore, Path)>,
}

/// A sealed store in a bucket.
pub(super) struct Source {
    /// The URL of the folder that contains all its objects.
    pub(super) location: String,
    prefix: Path,
    files: Files,
    store: Store,
    contents: Contents,
    manifests: Mutex<HashMap<String, IcebergManifests>>,
    /// The tables whose footers are being read.
    with_readers: Mutex<HashSet<String>>,
}

enum Contents {
    Live(LiveStore),
    Sealed(Arc<Mutex<SealedTables>>),
}

impl Source {
    /// `live` is `None` if the store has only sealed records.
    fn new(served: &Served, prefix: Path, live: Option<LiveStore>) -> Result<Source> {
        let location = format!("s3://{}/{prefix}", served.name).trim_end_matches('/').to_owned();
        // The client is that of the bucket. The URL only adds the path.
        let store = Store::of_client(&location, Arc::clone(&served.store));
        let store = store.map_err(unread)?;
        let contents = match live {
            Some(live) => Contents::Live(live),
            None => Contents::Sealed(Arc::new(Mutex::new(SealedTables::of(&store)))),
        };
        Ok(Source {
            location,
            prefix,
            files: served.files.clone(),
            store,
            contents,
            manifests: Mutex::default(),
            with_readers: Mutex::default(),
        })
    }

    async fn look(&self) -> Result<Dataset> {
        match &self.contents {
            Contents::Live(live) => live.dataset().await,
            Contents::Sealed(tables) => {
                let tables = Arc::clone(tables);
                let looked = spawn_blocking(move || locked(&tables).look());
                looked.await?.map_err(unread)
            }
        }
    }

    /// Returns the names of its current tables.
    pub(super) async fn tables(&self) -> Result<Vec<String>> {
        Ok(self.look().await?.tables().map(str::to_owned).collect())
    }

    /// Returns a table with every record that was acknowledged before this call. The protocol does not say which
    /// requests belong to one query, so two tables of a query may show two moments.
    pub(super) async fn table(self: &Arc<Source>, name: &str) -> Result<Option<IcebergTable>> {
        let dataset = self.look().await?;
        let table = self.with_manifests(name, |known| dataset.iceberg(name, &self.location, known));
        if let Some(table) = &table {
            let objects = table.objects.iter().map(|(name, bytes)| (self.path(name), bytes.clone()));
            self.files.keep(objects.collect()).await?;
            self.read_footers(name, &dataset);
        }
        Ok(table)
    }

    /// Reads the footers of new files in a thread of its own. Queries do not wait for them.
    fn read_footers(self: &Arc<Source>, table: &str, dataset: &Dataset) {
        if !locked(&self.with_readers).insert(table.to_owned()) {
            return;
        }
        let (source, table, dataset) = (Arc::clone(self), table.to_owned(), dataset.clone());
        spawn_blocking(move || {
            // After an error, the next query starts this again.
            let _may_be_less = source.all_footers(&table, &dataset);
            locked(&source.with_readers).remove(&table);
        });
    }

    fn all_footers(&self, table: &str, dataset: &Dataset) -> std::result::Result<(), sealer::Error> {
        let missing = self.with_manifests(table, |known| known.footers.missing(table, dataset));
        let (mut rest, mut len) = (missing.as_slice(), FOOTERS_FIRST);
        while !rest.is_empty() {
            let (part, after) = rest.split_at(len.min(rest.len()));
            let parts: Vec<&[usize]> = part.chunks(part.len().div_ceil(FOOTER_READERS)).collect();
            for read in side_by_side(&parts, |places| dataset.footers(table, &self.store, places))? {
                self.with_manifests(table, |known| known.footers.add(read));
            }
            // The manifests are rebuilt after each part, so the parts grow.
            (rest, len) = (after, 2 * len);
        }
        self.with_manifests(table, |known| known.footers.finish(dataset));
        Ok(())
    }

    /// Calls `work` with what is known of a table's manifests.
    fn with_manifests<T>(&self, table: &str, work: impl FnOnce(&mut IcebergManifests) -> T) -> T {
        work(locked(&self.manifests).entry(table.to_owned()).or_default())
    }

    fn path(&self, name: &str) -> Path {
        name.split('/').fold(self.prefix.clone(), Path::join)
    }
}

fn unread(error: sealer::Error) -> Error {
    Error::Generic { store: "sealed", source: Box::new(error) }
}

/// Returns all datasets that are sealed into the buckets. If two have the same name, the second one is
/// prefixed with the name of its bucket.
pub(super) async fn find(served: &[Served]) -> Result<BTreeMap<String, Arc<Source>>> {
    let mut sources = BTreeMap::new();
    for bucket in served {
        let mut sealed = stores(&*bucket.store).await?;
        sealed.retain(|prefix| bucket.live.as_ref().is_none_or(|(_, known)| known != prefix));
        let live = bucket.live.iter().map(|(live, prefix)| (prefix.clone(), Some(live.clone())));
        let found: Vec<_> = live.chain(sealed.into_iter().map(|prefix| (prefix, None))).collect();
        for (prefix, live) in found {
            let planned = live.as_ref().map(|live| live.plan().dataset.clone());
            let source = Source::new(bucket, prefix, live)?;
            let name = match source.look().await {
                // Its own tables report the error. The other datasets are not affected.
                Err(_) if planned.is_some() => planned,
                looked => looked?.name().map(str::to_owned),
            };
            let Some(name) = name else { continue };
            let name = if sources.contains_key(&name) { format!("{}_{name}", bucket.name) } else { name };
            sources.insert(name, Arc::new(source));
        }
    }
    Ok(sources)
}

/// Returns the folders that contain a folder `manifests`.
async fn stores(bucket: &dyn ObjectStore) -> Result<Vec<Path>> {
    let (mut found, mut ahead, mut looked) = (Vec::new(), vec![(Path::default(), 0)], 0);
    while let Some((folder, depth)) = ahead.pop() {
        looked += 1;
        let below = Some(&folder).filter(|folder| !folder.as_ref().is_empty());
        let folders = match bucket.list_with_delimiter(below).await {
            Err(Error::NotFound { .. }) => continue,
            listed => listed?.common_prefixes,
        };
        if folders.iter().any(|folder| folder.filename() == Some("manifests")) {
            found.push(folder);
        } else if depth < DEPTH_MAX && looked + ahead.len() + folders.len() <= FOLDERS_MAX {
            ahead.extend(folders.into_iter().map(|folder| (folder, depth + 1)));
        }
    }
    Ok(found)
}
