//! The S3 port: serves buckets over the S3 protocol, and tables through an Iceberg REST catalog.

mod bucket;
mod bucket_health;
mod cache_eviction;
mod directory;
mod directory_walk;
mod iceberg_rest;
mod listers;
mod namespace_proxy;
mod source;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use api::health::condition::HealthCondition;
use budget::Budget;
use chunk_store::{chunk_folder, missing_dir};
use cli::process::exit::{CommandError, CommandResult};
use http_server::Server;
use object_cache::{Cache, CacheOptions, CachedStore};
use object_store::ObjectStore;
use object_store::path::Path;
use s3_endpoint::{Endpoint, Proxy};
use sealer::Objects;
use streams::{Catalog, Output, Streams, TableCache};
use tokio::runtime::Handle;
use url::Position;

use crate::aggregate_cache::AggregateCache;
use crate::auth::access_keys::AccessKeys;
use crate::chunks::worker::Worker;
use crate::config::ServerConfig;
use crate::config::location;
use crate::listeners::Credentials;
use crate::s3::bucket::{OpenBucket, SharedStorage};
use crate::s3::cache_eviction::CachedTableFiles;
pub(crate) use crate::s3::iceberg_rest::IcebergRest;
use crate::s3::listers::listing_cache_bytes;
pub(crate) use crate::s3::namespace_proxy::NamespaceProxy;
use cli::terminal::notes::Notes;

use crate::s3::source::open_store;

/// The bucket cache's directory, inside the first data directory.
pub(crate) const CACHE_DIR: &str = ".objects";

/// The parts of the S3 port that a reload never changes. Builds the reloadable parts.
#[derive(Debug)]
pub(crate) struct S3Service {
    pub(crate) rest: Arc<IcebergRest>,
    objects: Objects,
    aggregates: AggregateCache,
    catalog: Catalog,
    keys: Option<AccessKeys>,
    streams: Streams,
    proxy: Option<Proxy>,
    server: Server,
    /// The address of the S3 port. `None` if the port is not open.
    address: Option<SocketAddr>,
}

/// The buckets of one configuration, opened but not yet served.
#[derive(Debug, Default)]
pub(crate) struct OpenBuckets {
    open: Vec<Arc<OpenBucket>>,
    /// Whether one of the buckets is the store of the named streams. The catalog does not search that bucket for
    /// datasets.
    has_streams: bool,
    /// An error message for each configured bucket that could not be opened.
    skipped: Vec<String>,
    /// The bucket cache. `None` if the S3 port is not open.
    cache: Option<BucketCache>,
    /// The `Worker` (the open data manager) that the buckets were opened with. A reload reuses the buckets only if it
    /// keeps that `Worker`.
    worker: Weak<Worker>,
    /// A fingerprint of the settings that apply to all buckets. A reload reuses the buckets only if it is unchanged.
    shared_settings: String,
}

/// The bucket cache, with its configuration.
#[derive(Debug)]
struct BucketCache {
    cache: Cache,
    dir: PathBuf,
    /// The size limit of the bucket cache, including the cached listings.
    bytes_max: u64,
}

/// The S3 endpoint and its buckets under the current configuration.
#[derive(Debug)]
pub(crate) struct S3State {
    pub(crate) endpoint: Arc<Endpoint>,
    /// The address of the S3 port. `None` if no bucket is served.
    pub(crate) address: Option<SocketAddr>,
    buckets: OpenBuckets,
    pub(crate) aggregates: AggregateCache,
}

/// Gives the built-in SQL engine access to table files, through the same bucket cache that external engines use.
#[derive(Debug)]
pub(crate) struct TableFiles {
    buckets: Vec<Arc<OpenBucket>>,
    pub(crate) aggregates: AggregateCache,
}

/// Where a file of a table is read.
pub(crate) struct FileLocation<'a> {
    pub(crate) store: &'a dyn ObjectStore,
    pub(crate) path: Path,
    /// The cache below `store`, if the file is in a remote bucket and its name depends on its content.
    pub(crate) immutable_in: Option<&'a CachedStore>,
}

impl S3Service {
    pub(crate) fn new(
        streams: &Streams,
        catalog: &Catalog,
        credentials: &Credentials,
        server: &Server,
        address: Option<SocketAddr>,
        config: &ServerConfig,
        budget: &Budget,
    ) -> S3Service {
        let objects = streams.objects().clone();
        let keys = credentials.keys.clone();
        let rest = Arc::new(IcebergRest::new(streams, catalog, keys.clone(), config, &budget.responses));
        let proxy = config.s3_advertised.as_ref().map(|url| Proxy {
            host: url[Position::BeforeHost..Position::AfterPort].to_owned(),
            prefix: url.path().trim_end_matches('/').to_owned(),
        });
        S3Service {
            rest,
            objects,
            aggregates: AggregateCache::new(budget.aggregates_bytes),
            catalog: catalog.clone(),
            keys,
            streams: streams.clone(),
            proxy,
            server: server.clone(),
            address,
        }
    }

    /// Opens the configured buckets, and reuses those of `previous` whose settings are unchanged.
    pub(crate) fn open_buckets(
        &self,
        config: &ServerConfig,
        worker: &Arc<Worker>,
        previous: Option<&S3State>,
        runtime: &Handle,
    ) -> CommandResult<OpenBuckets> {
        let notes = Notes::new(&config.settings);
        let Some(address) = self.address else { return Ok(OpenBuckets::default()) };
        let _inside = runtime.enter();

        let previous = previous.map(|previous| &previous.buckets);
        let dir = worker.first_dir.join(CACHE_DIR);
        let cache = match previous.and_then(|previous| previous.cache.as_ref()) {
            Some(existing) if existing.dir == dir => existing.cache.clone(),
            _ => open_cache(config, &dir)?,
        };

        let weak_worker = Arc::downgrade(worker);
        let shared_settings = format!("{:?}", (&config.bucket_endpoint, config.stale_max));
        let reusable = previous.filter(|previous| {
            previous.worker.ptr_eq(&weak_worker) && previous.shared_settings == shared_settings
        });

        let mut open = Vec::new();
        let mut skipped = Vec::new();
        for bucket in &config.buckets {
            if let Some(reusable) = reusable
                && let Some(existing) = reusable.open.iter().find(|open| open.argument == *bucket)
            {
                open.push(Arc::clone(existing));
                continue;
            }
            match open_store(&bucket.url, address, config) {
                // Skip a bucket whose local directory is missing, so that the other buckets are still served.
                Err(error) if config.buckets.len() > 1 && missing_dir(bucket.url.as_str()).is_some() => {
                    skipped.push(format!("the bucket {} is not served: {}", bucket.name, error.message));
                }
                source => {
                    let shared = SharedStorage { cache: &cache, cache_dir: &dir, objects: &self.objects };
                    open.push(Arc::new(OpenBucket::new(bucket, source?, config, worker, shared, runtime)?));
                }
            }
        }

        for message in &skipped {
            notes.note(message);
        }
        if config.buckets.iter().any(|bucket| bucket.name == iceberg_rest::CATALOG_PREFIX) {
            notes.note(&format!(
                "a bucket is named {}, which is the path of the Iceberg catalog, so the catalog is not \
                 served",
                iceberg_rest::CATALOG_PREFIX
            ));
        }

        Ok(OpenBuckets {
            open,
            has_streams: config.location.is_some(),
            skipped,
            cache: Some(BucketCache { cache, dir, bytes_max: config.cache_size }),
            worker: weak_worker,
            shared_settings,
        })
    }

    /// Returns the handle through which the streams cache and evict copies of their table files.
    pub(crate) fn table_copies(&self, buckets: &OpenBuckets, runtime: &Handle) -> Arc<dyn TableCache> {
        let streams_bucket =
            buckets.open.iter().find(|bucket| bucket.argument.name == location::STREAMS_BUCKET);
        let cache = buckets.cache.as_ref().map(|bucket_cache| bucket_cache.cache.clone());
        Arc::new(CachedTableFiles {
            objects: self.objects.clone(),
            cache: cache.zip(streams_bucket.and_then(|bucket| bucket.cache_name.clone())),
            store: streams_bucket.map(|bucket| bucket.cached.clone()),
            aggregates: self.aggregates.clone(),
            runtime: runtime.clone(),
        })
    }

    /// Builds the S3 endpoint for the opened buckets, and registers them in the catalog. `served` is the dataset of
    /// `--plan`.
    pub(crate) fn build_state(
        &self,
        buckets: OpenBuckets,
        served: Option<&Arc<Output>>,
        previous: Option<&S3State>,
    ) -> S3State {
        if let Some(BucketCache { cache, bytes_max, .. }) = &buckets.cache {
            let listing_bytes = listing_cache_bytes(*bytes_max);
            cache.set_bytes_max(bytes_max - listing_bytes);
            let quotas: Vec<_> = buckets.open.iter().filter_map(|open| open.listing_quota.as_ref()).collect();
            for quota in &quotas {
                quota.set(listing_bytes / quotas.len() as u64);
            }
        }

        let searched = buckets
            .open
            .iter()
            .filter(|bucket| !(buckets.has_streams && bucket.argument.name == location::STREAMS_BUCKET));
        self.catalog.set_buckets(searched.map(|bucket| Arc::clone(&bucket.catalog_bucket)).collect());

        let all = buckets.open.iter().flat_map(|bucket| bucket.s3_buckets(served, &self.objects));
        let mut endpoint = Endpoint::new(all).with_server(self.server.clone()).rejecting_own_requests();
        if let Some(keys) = &self.keys {
            endpoint =
                endpoint.with_keys(keys.secrets.clone()).with_authorizer(keys.authorizer(&self.streams));
        }
        if let Some(proxy) = &self.proxy {
            endpoint = endpoint.behind_proxy(proxy.clone());
        }
        if let Some(previous) = previous {
            endpoint = endpoint.with_counters_from(&previous.endpoint);
        }
        if buckets.open.iter().all(|bucket| bucket.argument.name != iceberg_rest::CATALOG_PREFIX) {
            endpoint = endpoint.with_route(iceberg_rest::CATALOG_PREFIX, self.rest.route());
        }

        // Under socket activation, the S3 socket exists even if no bucket is configured.
        let has_buckets = !buckets.open.is_empty() || !buckets.skipped.is_empty();
        let address = if has_buckets { self.address } else { None };
        S3State { endpoint: Arc::new(endpoint), address, buckets, aggregates: self.aggregates.clone() }
    }
}

impl TableFiles {
    /// Resolves an `s3://` URL from the catalog.
    pub(crate) fn resolve(&self, url: &str) -> Option<FileLocation<'_>> {
        let (alias, key) = url.strip_prefix("s3://")?.split_once('/')?;
        let bucket = self.buckets.iter().find(|bucket| bucket.alias == alias)?;
        let is_immutable = bucket.cache_name.is_some() && chunk_folder(key).is_some();
        Some(FileLocation {
            store: &*bucket.store,
            path: Path::parse(key).ok()?,
            immutable_in: is_immutable.then_some(&bucket.cached),
        })
    }
}

impl S3State {
    /// Returns the bucket cache and its size limit in bytes.
    pub(crate) fn cache(&self) -> Option<(&Cache, u64)> {
        self.buckets.cache.as_ref().map(|bucket_cache| (&bucket_cache.cache, bucket_cache.bytes_max))
    }

    pub(crate) fn files(&self) -> TableFiles {
        TableFiles { buckets: self.buckets.open.clone(), aggregates: self.aggregates.clone() }
    }

    pub(crate) fn stale_responses(&self) -> u64 {
        self.buckets.open.iter().map(|bucket| bucket.health.outage.answers_from_memory()).sum()
    }

    pub(crate) fn health_conditions(&self) -> Vec<HealthCondition> {
        let advice = "Mount its disk or create the directory, and reload the service.";
        let skipped = self
            .buckets
            .skipped
            .iter()
            .map(|message| HealthCondition::new("bucket_refuses", message.clone(), advice));
        skipped
            .chain(self.buckets.open.iter().filter_map(|bucket| bucket.health.health_condition()))
            .collect()
    }
}

fn open_cache(config: &ServerConfig, dir: &std::path::Path) -> CommandResult<Cache> {
    let mut options = CacheOptions::default();
    options.bytes_max = config.cache_size - listing_cache_bytes(config.cache_size);
    options.free_bytes_min = config.settings.manager_options()?.limits.free_bytes_min;
    Cache::open(dir, options).map_err(|error| CommandError::io("opening the bucket cache", &error))
}
