//! `SharedStore`: the namespaces in the store of the named streams.
//!
//! This server's own namespace includes the unsealed records. For other namespaces, it looks up the owner and serves
//! only what the owner has sealed.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use host::locked;
use sealer::{has_iceberg, latest_iceberg_metadata};
use tokio::sync::Mutex as AsyncMutex;
use tokio::time::timeout;

use crate::catalog::namespace::{Contents, Namespace};
use crate::catalog::sealed::SealedDataset;
use crate::error::Error;
use crate::metadata::claim::{Claims, namespaces};
use crate::metadata::name::{RECORDS, table_of};
use crate::metadata::owner::Owner;
use crate::node::Node;
use crate::registry::Streams;
use crate::task::blocking;

/// How long a cached listing of tables or namespaces, or the cached owner of a namespace, stays fresh.
const CACHE_TTL: Duration = Duration::from_secs(1);
/// How long a request waits for the store before it falls back to the cached list of tables or namespaces, or to the
/// cached owner of a namespace.
const STORE_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a request waits for the Iceberg metadata in the store.
const LOAD_TIMEOUT: Duration = Duration::from_secs(15);
/// How many tables are asked at once whether they have Iceberg metadata.
const LOOKUPS_MAX: usize = 16;

#[derive(Debug)]
pub(super) struct SharedStore {
    node: Arc<Node>,
    streams: Streams,
    /// The bucket name under which Iceberg engines see the store.
    bucket: String,
    max_staleness: Duration,
    /// Cached table listings by namespace. The key `None` holds the listing of namespaces.
    listings: Mutex<HashMap<Option<String>, Arc<ListingCache>>>,
    /// The cached owners of other namespaces, each with the time of the lookup.
    owners: Mutex<HashMap<String, (Option<Owner>, Duration)>>,
    /// A cache of the tables requested so far, keyed by `namespace.table`.
    opened: Mutex<HashMap<String, Arc<Namespace>>>,
}

/// Maps each table or namespace name to its folder.
type FolderMap = Arc<BTreeMap<String, String>>;

#[derive(Debug, Default)]
struct ListingCache {
    /// The last listing of tables or namespaces, and the time at which it was requested from the store.
    cached: Mutex<Option<(FolderMap, Duration)>>,
    /// Held while tables or namespaces are listed in the store, so that concurrent requests share one result.
    refresh_lock: Arc<AsyncMutex<()>>,
}

impl SharedStore {
    /// Creates the catalog's access to the store of the named streams. Returns `None` if the server has no named
    /// streams.
    pub(super) fn new(streams: &Streams, bucket: &str, stale_max: Duration) -> Option<SharedStore> {
        let node = Arc::clone(streams.node().ok()?);
        Some(SharedStore {
            node,
            streams: streams.clone(),
            bucket: bucket.to_owned(),
            max_staleness: stale_max,
            listings: Mutex::default(),
            owners: Mutex::default(),
            opened: Mutex::default(),
        })
    }

    /// Lists the namespaces. This server's own namespace is included even if the store is unreachable.
    pub(super) async fn namespaces(&self) -> Vec<String> {
        self.list(None)
            .await
            .unwrap_or_default()
            .keys()
            .chain([&self.node.config.namespace])
            .cloned()
            .collect()
    }

    pub(super) async fn has_namespace(&self, namespace: &str) -> bool {
        namespace == self.node.config.namespace
            || self.namespaces().await.iter().any(|name| name == namespace)
    }

    /// Returns the owner of another server's namespace. Falls back to the last known owner while the store is
    /// unreachable.
    pub(super) async fn owner_of(&self, namespace: &str) -> Result<Option<Owner>, Error> {
        if namespace == self.node.config.namespace || !self.has_namespace(namespace).await {
            return Ok(None);
        }

        let now = self.streams.clock().monotonic();
        let cached = locked(&self.owners).get(namespace).cloned();
        if let Some((owner, cached_at)) = &cached
            && now.saturating_sub(*cached_at) < CACHE_TTL
        {
            return Ok(owner.clone());
        }

        let claims = Claims::new(&self.node.config.store, namespace);
        let last_owner = cached.and_then(|(owner, _)| owner);
        let previous = last_owner.clone();
        let lookup = blocking(move || match previous {
            // A restore of the store removes or replaces claims, and then only a listing finds the owner.
            Some(previous) if claims.get(previous.stored.number)?.as_ref() == Some(&previous.stored) => {
                Ok(previous.successor()?.or(Some(previous)))
            }
            _ => Owner::current(&claims),
        });
        let result = timeout(STORE_TIMEOUT, lookup)
            .await
            .unwrap_or_else(|_| Err(Error::unavailable("the store does not respond")));

        let owner = match result {
            Ok(owner) => owner,
            Err(_) if last_owner.is_some() => last_owner,
            Err(error) => return Err(error),
        };
        locked(&self.owners).insert(namespace.to_owned(), (owner.clone(), self.streams.clock().monotonic()));
        Ok(owner)
    }

    fn is_owned(&self, namespace: &str) -> bool {
        namespace == self.node.config.namespace && self.node.ownership.ensure_not_fenced().is_ok()
    }

    pub(super) async fn tables(&self, namespace: &str) -> Result<Vec<String>, Error> {
        if self.is_owned(namespace) {
            return Ok(self.streams.tables());
        }
        Ok(self.list(Some(namespace)).await?.keys().cloned().collect())
    }

    /// Returns whether a table exists. `name` may be the table name or the stream name.
    pub(super) async fn has_table(&self, namespace: &str, name: &str) -> Result<bool, Error> {
        if self.is_owned(namespace) {
            return Ok(self.streams.by_table(&table_of(name))?.is_some());
        }
        Ok(self.list(Some(namespace)).await?.contains_key(&table_of(name)))
    }

    /// Returns the dataset of a table.
    pub(super) async fn dataset(&self, namespace: &str, name: &str) -> Result<Option<Arc<Namespace>>, Error> {
        let table = table_of(name);
        if namespace == self.node.config.namespace {
            self.node.ensure_current().await?;
        }

        let mut id = None;
        let (folder, live) = if self.is_owned(namespace) {
            let Some(stream) = self.streams.by_table(&table)? else { return Ok(None) };
            let folder = stream.folder().await?;
            id = stream.id();
            (folder, Some(Arc::clone(&stream.output)))
        } else {
            let Some(folder) = self.list(Some(namespace)).await?.get(&table).cloned() else {
                return Ok(None);
            };
            (folder, None)
        };

        let key = format!("{namespace}.{table}");
        let location = format!("s3://{}/{namespace}/{folder}", self.bucket);
        let is_same = |cached: &&Arc<Namespace>| match (&cached.contents, &live) {
            _ if cached.location() != location => false,
            (Contents::Live(cached), Some(output)) => Arc::ptr_eq(cached, output),
            (contents, live) => matches!(contents, Contents::Sealed(_)) && live.is_none(),
        };
        let mut opened = locked(&self.opened);
        if let Some(cached) = opened.get(&key).filter(is_same) {
            return Ok(Some(Arc::clone(cached)));
        }

        let store = self.node.config.metadata_store(namespace).store_in(&folder);
        let contents = match live {
            Some(output) => Contents::Live(output),
            None => Contents::Sealed(SealedDataset::new(
                &store,
                store.url().starts_with("file:"),
                self.streams.clock(),
            )),
        };
        let identity = format!("{} {}", store.url(), id.unwrap_or_default());
        let dataset = Namespace::new(location, store, contents, self.streams.objects(), self.max_staleness);
        let dataset = Arc::new(dataset.with_alias(&identity));
        opened.insert(key, Arc::clone(&dataset));
        Ok(Some(dataset))
    }

    pub(super) async fn published_tables(&self, namespace: &str) -> Result<Vec<String>, Error> {
        let metadata_store = self.node.config.metadata_store(namespace);
        let look_up = |(table, folder): (String, String)| {
            let store = metadata_store.store_in(&folder);
            blocking(move || Ok::<_, Error>(has_iceberg(&store, RECORDS)?.then_some(table)))
        };
        let folders = BTreeMap::clone(&*self.list(Some(namespace)).await?);
        let found: Vec<_> = stream::iter(folders).map(look_up).buffered(LOOKUPS_MAX).try_collect().await?;
        Ok(found.into_iter().flatten().collect())
    }

    pub(super) async fn published_metadata(
        &self,
        namespace: &str,
        name: &str,
    ) -> Result<Option<(String, Bytes)>, Error> {
        let metadata_store = self.node.config.metadata_store(namespace);
        let table = table_of(name);
        let load = blocking(move || {
            let Some(stream) = metadata_store.read(&table)?.metadata.filter(|stream| !stream.is_removed)
            else {
                return Ok(None);
            };
            Ok(latest_iceberg_metadata(&metadata_store.store_in(&stream.folder()), RECORDS)?)
        });
        timeout(LOAD_TIMEOUT, load)
            .await
            .unwrap_or_else(|_| Err(Error::unavailable("the store does not respond")))
    }

    /// Returns the tables of other servers that an engine has requested but that cannot be loaded, each with its error.
    pub(super) fn failures(&self) -> Vec<(String, sealer::Error)> {
        let opened = locked(&self.opened);
        opened
            .iter()
            .filter_map(|(name, dataset)| Some((name.clone(), dataset.sealed()?.failure()?)))
            .collect()
    }

    /// Evicts the tables of removed streams from the cache, and checks in the background whether other servers' tables
    /// that failed to load have recovered.
    pub(super) fn recheck(&self) {
        let mut opened = locked(&self.opened);
        opened.retain(|key, dataset| match (&dataset.contents, key.split_once('.')) {
            (Contents::Live(_), Some((_, table))) => matches!(self.streams.by_table(table), Ok(Some(_))),
            _ => true,
        });
        let sealed = opened.values().filter_map(|dataset| dataset.sealed());
        sealed.filter(|sealed| sealed.failure().is_some()).for_each(SealedDataset::check_in_background);
    }

    /// Lists the tables of `namespace`, or the namespaces for `None`. Falls back to the last listing while the store is
    /// unreachable.
    async fn list(&self, namespace: Option<&str>) -> Result<FolderMap, Error> {
        let namespace = namespace.map(str::to_owned);
        let clock = self.streams.clock().clone();
        let cache = Arc::clone(locked(&self.listings).entry(namespace.clone()).or_default());
        let task_cache = Arc::clone(&cache);
        let node = Arc::clone(&self.node);
        let began = clock.monotonic();

        let refresh = timeout(STORE_TIMEOUT, async move {
            let guard = Arc::clone(&task_cache.refresh_lock).lock_owned().await;
            if locked(&task_cache.cached)
                .as_ref()
                .is_some_and(|(_, at)| began.saturating_sub(*at) < CACHE_TTL)
            {
                return Ok(());
            }
            blocking(move || {
                let requested_at = clock.monotonic();
                // The blocking thread keeps `refresh_lock`, so that no second listing starts if this request times out
                // first.
                let _guard = guard;
                let names = list_names(&node, namespace.as_deref())?;
                *locked(&task_cache.cached) = Some((Arc::new(names), requested_at));
                Ok(())
            })
            .await
        });

        let refreshed =
            refresh.await.unwrap_or_else(|_| Err(Error::unavailable("the store does not respond")));
        if let Some((names, _)) = &*locked(&cache.cached) {
            return Ok(Arc::clone(names));
        }
        refreshed?;
        Ok(FolderMap::default())
    }
}

fn list_names(
    Node { config, .. }: &Node,
    namespace: Option<&str>,
) -> Result<BTreeMap<String, String>, Error> {
    match namespace {
        Some(namespace) => config.metadata_store(namespace).folders(),
        None => Ok(namespaces(&config.store)?.into_iter().map(|name| (name.clone(), name)).collect()),
    }
}
