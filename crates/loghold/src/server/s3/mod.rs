//! The S3 port: serves buckets over the S3 protocol, and tables through an Iceberg REST catalog.

mod bucket;
mod bucket_state;
mod dead_copies;
mod directory;
mod directory_walk;
mod iceberg_rest;
mod lists;
mod others;
mod source;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use budget::Room;
use chunk_store::missing_dir;
use http_server::Server;
use object_cache::{Cache, CacheOptions};
use object_store::ObjectStore;
use object_store::path::Path;
use s3_endpoint::{Endpoint, Proxy};
use sealer::Objects;
use streams::{Catalog, Output, Streams, TableCopies};
use tokio::runtime::Handle;
use url::Position;

use crate::health::trouble::Trouble;
use crate::process::exit::{Failure, Outcome};
use crate::server::access::Credentials;
use crate::server::chosen::Chosen;
use crate::server::keys::EngineKeys;
use crate::server::named;
use crate::server::s3::bucket::{OpenBucket, SharedStorage};
use crate::server::s3::dead_copies::OwnCopies;
pub(super) use crate::server::s3::iceberg_rest::Rest;
use crate::server::s3::lists::room_for_lists;
pub(super) use crate::server::s3::others::Others;
use crate::server::s3::source::open_store;
use crate::server::worker::Worker;
use crate::terminal::notes::Notes;

/// The bucket cache's directory, inside the first data directory.
pub(super) const CACHE_DIR: &str = ".objects";

/// The parts of the S3 port that a reload never changes. Builds the reloadable parts.
#[derive(Debug)]
pub(super) struct Front {
    pub(super) rest: Arc<Rest>,
    objects: Objects,
    catalog: Catalog,
    keys: Option<EngineKeys>,
    streams: Streams,
    proxy: Option<Proxy>,
    server: Server,
    /// `None` if the S3 port is not open.
    address: Option<SocketAddr>,
}

/// The buckets of one configuration, opened but not yet served.
#[derive(Debug, Default)]
pub(super) struct Buckets {
    open: Vec<Arc<OpenBucket>>,
    /// Whether one bucket is the streams' store, which the catalog does not search for datasets.
    has_streams: bool,
    /// An error message for each configured bucket that could not be opened.
    left_out: Vec<String>,
    /// `None` if the S3 port is not open.
    cache: Option<BucketCache>,
    /// The worker that the buckets were opened with. A reload reuses them only if it keeps this worker.
    worker: Weak<Worker>,
    /// A fingerprint of the settings that apply to all buckets. A reload reuses them only if it is unchanged.
    shared_settings: String,
}

/// The bucket cache, with its configuration.
#[derive(Debug)]
struct BucketCache {
    cache: Cache,
    dir: PathBuf,
    /// The size limit, including the cached listings.
    bytes_max: u64,
}

/// The S3 endpoint and its buckets under the current configuration.
#[derive(Debug)]
pub(super) struct Engines {
    pub(super) endpoint: Arc<Endpoint>,
    /// `None` without buckets.
    pub(super) address: Option<SocketAddr>,
    buckets: Buckets,
}

/// Gives the built-in SQL engine access to table files, through the same bucket cache that external engines use.
#[derive(Debug)]
pub(super) struct Files(Vec<Arc<OpenBucket>>);

impl Front {
    pub(super) fn new(
        streams: &Streams,
        catalog: &Catalog,
        credentials: &Credentials,
        server: &Server,
        address: Option<SocketAddr>,
        config: &Chosen,
        response_memory: &Room,
    ) -> Front {
        let objects = streams.objects().clone();
        let keys = credentials.keys.clone();
        let rest = Arc::new(Rest::new(streams, catalog, keys.clone(), config, response_memory));
        let proxy = config.arguments.s3_advertised.as_ref().map(|url| Proxy {
            host: url[Position::BeforeHost..Position::AfterPort].to_owned(),
            prefix: url.path().trim_end_matches('/').to_owned(),
        });
        Front {
            rest,
            objects,
            catalog: catalog.clone(),
            keys,
            streams: streams.clone(),
            proxy,
            server: server.clone(),
            address,
        }
    }

    /// Opens the configured buckets, and reuses those of `previous` whose settings are unchanged.
    pub(super) fn open(
        &self,
        config: &Chosen,
        worker: &Arc<Worker>,
        previous: Option<&Engines>,
        runtime: &Handle,
    ) -> Outcome<Buckets> {
        let arguments = &config.arguments;
        let notes = Notes::new(&config.settings);
        let Some(address) = self.address else { return Ok(Buckets::default()) };
        let _inside = runtime.enter();
        let previous = previous.map(|previous| &previous.buckets);
        let dir = worker.first_dir.join(CACHE_DIR);
        let cache = match previous.and_then(|previous| previous.cache.as_ref()) {
            Some(existing) if existing.dir == dir => existing.cache.clone(),
            _ => open_cache(config, &dir)?,
        };
        let weak_worker = Arc::downgrade(worker);
        let shared_settings = format!("{:?}", (&arguments.source, arguments.stale_max));
        let reusable = previous.filter(|previous| {
            previous.worker.ptr_eq(&weak_worker) && previous.shared_settings == shared_settings
        });
        let mut open = Vec::new();
        let mut skipped = Vec::new();
        for bucket in &arguments.bucket {
            if let Some(reusable) = reusable
                && let Some(existing) = reusable.open.iter().find(|open| open.argument == *bucket)
            {
                open.push(Arc::clone(existing));
                continue;
            }
            match open_store(&bucket.url, address, config) {
                // A missing directory does not prevent the other buckets from being served.
                Err(error) if arguments.bucket.len() > 1 && missing_dir(bucket.url.as_str()).is_some() => {
                    skipped.push(format!("the bucket {} is not served: {}", bucket.name, error.message));
                }
                source => {
                    let shared = SharedStorage { cache: &cache, cache_dir: &dir, objects: &self.objects };
                    open.push(Arc::new(OpenBucket::new(bucket, source?, config, worker, shared, runtime)?));
                }
            }
        }
        for message in &skipped {
            notes.say(message);
        }
        if arguments.bucket.iter().any(|bucket| bucket.name == iceberg_rest::FIRST) {
            notes.say(&format!(
                "a bucket is called {}, so there are no tables for SQL here",
                iceberg_rest::FIRST
            ));
        }
        Ok(Buckets {
            open,
            has_streams: config.location.is_some(),
            left_out: skipped,
            cache: Some(BucketCache { cache, dir, bytes_max: arguments.cache_size }),
            worker: weak_worker,
            shared_settings,
        })
    }

    /// Returns the handle through which the streams evict cached copies of their table files.
    pub(super) fn copies(&self, buckets: &Buckets) -> Arc<dyn TableCopies> {
        let streams_bucket = buckets.open.iter().find(|bucket| bucket.argument.name == named::BUCKET);
        let cache = buckets.cache.as_ref().map(|bucket_cache| bucket_cache.cache.clone());
        Arc::new(OwnCopies {
            objects: self.objects.clone(),
            cache: cache.zip(streams_bucket.and_then(|bucket| bucket.cached_as.clone())),
            store: streams_bucket.map(|bucket| bucket.cached.clone()),
        })
    }

    /// Builds the S3 endpoint for the opened buckets, and registers them in the catalog. `served` is the dataset of
    /// `--plan`.
    pub(super) fn serve(
        &self,
        buckets: Buckets,
        served: Option<&Arc<Output>>,
        previous: Option<&Engines>,
    ) -> Engines {
        if let Some(BucketCache { cache, bytes_max, .. }) = &buckets.cache {
            let listing_bytes = room_for_lists(*bytes_max);
            cache.set_bytes_max(bytes_max - listing_bytes);
            let quotas: Vec<_> = buckets.open.iter().filter_map(|open| open.list_room.as_ref()).collect();
            for quota in &quotas {
                quota.set(listing_bytes / quotas.len() as u64);
            }
        }
        let searched = buckets
            .open
            .iter()
            .filter(|bucket| !(buckets.has_streams && bucket.argument.name == named::BUCKET));
        self.catalog.set_buckets(searched.map(|bucket| Arc::clone(&bucket.catalogued)).collect());
        let all = buckets.open.iter().flat_map(|bucket| bucket.served(served, &self.objects));
        let mut endpoint = Endpoint::new(all).with_server(self.server.clone()).refusing_own_requests();
        if let Some(keys) = &self.keys {
            endpoint = endpoint.with_keys(keys.secrets.clone()).with_gate(keys.gate(&self.streams));
        }
        if let Some(proxy) = &self.proxy {
            endpoint = endpoint.behind(proxy.clone());
        }
        if let Some(previous) = previous {
            endpoint = endpoint.counting_on(&previous.endpoint);
        }
        if buckets.open.iter().all(|bucket| bucket.argument.name != iceberg_rest::FIRST) {
            endpoint = endpoint.with_route(iceberg_rest::FIRST, self.rest.route());
        }
        // Under socket activation, the S3 socket exists even if no bucket is configured.
        let has_buckets = !buckets.open.is_empty() || !buckets.left_out.is_empty();
        let address = if has_buckets { self.address } else { None };
        Engines { endpoint: Arc::new(endpoint), address, buckets }
    }
}

impl Files {
    /// Resolves an `s3://` URL from the catalog to a store and a path.
    pub(super) fn object_at(&self, url: &str) -> Option<(&dyn ObjectStore, Path)> {
        let (alias, path) = url.strip_prefix("s3://")?.split_once('/')?;
        let bucket = self.0.iter().find(|bucket| bucket.alias == alias)?;
        Some((&*bucket.store, Path::parse(path).ok()?))
    }
}

impl Engines {
    /// Returns the bucket cache and its size limit in bytes.
    pub(super) fn cache(&self) -> Option<(&Cache, u64)> {
        self.buckets.cache.as_ref().map(|bucket_cache| (&bucket_cache.cache, bucket_cache.bytes_max))
    }

    pub(super) fn files(&self) -> Files {
        Files(self.buckets.open.clone())
    }

    pub(super) fn answers_from_memory(&self) -> u64 {
        self.buckets.open.iter().map(|bucket| bucket.state.outage.answers_from_memory()).sum()
    }

    pub(super) fn troubles(&self) -> Vec<Trouble> {
        let advice = "Mount its disk or make the directory, and reload the service.";
        let skipped = self
            .buckets
            .left_out
            .iter()
            .map(|message| Trouble::new("bucket_refuses", message.clone(), advice));
        skipped.chain(self.buckets.open.iter().filter_map(|bucket| bucket.state.trouble())).collect()
    }
}

fn open_cache(config: &Chosen, dir: &std::path::Path) -> Outcome<Cache> {
    let mut options = CacheOptions::default();
    options.bytes_max = config.arguments.cache_size - room_for_lists(config.arguments.cache_size);
    options.free_bytes_min = config.settings.hold_options()?.limits.free_bytes_min;
    Cache::open(dir, options).map_err(|error| Failure::io("opening the cache", &error))
}
