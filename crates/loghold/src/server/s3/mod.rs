//! The address for engines: buckets by the protocol of S3, and tables by that of an Iceberg catalog.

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
use crate::server::s3::bucket::OpenBucket;
use crate::server::s3::dead_copies::OwnCopies;
pub(super) use crate::server::s3::iceberg_rest::Rest;
use crate::server::s3::lists::room_for_lists;
pub(super) use crate::server::s3::others::Others;
use crate::server::s3::source::open_store;
use crate::server::worker::Worker;
use crate::terminal::notes::Notes;

/// The cache's directory, in the first data directory.
pub(super) const CACHE_DIR: &str = ".objects";

/// What stays the same for engines whatever the settings become.
#[derive(Debug)]
pub(super) struct Front {
    pub(super) rest: Arc<Rest>,
    objects: Objects,
    catalog: Catalog,
    keys: Option<EngineKeys>,
    streams: Streams,
    proxy: Option<Proxy>,
    server: Server,
    /// `None` if no socket is open.
    address: Option<SocketAddr>,
    runtime: Handle,
}

/// The buckets of some settings. They are open, but not served yet.
#[derive(Debug, Default)]
pub(super) struct Buckets {
    open: Vec<Arc<OpenBucket>>,
    /// Whether one of them is the store of the named streams, which is not searched for datasets.
    has_streams: bool,
    /// Why others are not served.
    left_out: Vec<String>,
    /// With its directory, and the most bytes that it may have. `None` if no socket is open.
    cache: Option<(Cache, PathBuf, u64)>,
    /// What they were opened with besides their own arguments.
    ground: (Weak<Worker>, String),
}

/// What engines get at the moment.
#[derive(Debug)]
pub(super) struct Engines {
    pub(super) endpoint: Arc<Endpoint>,
    /// `None` without buckets.
    pub(super) address: Option<SocketAddr>,
    buckets: Buckets,
}

/// The files of tables, for the daemon's own engine. It reads them through the same cache as other engines.
#[derive(Debug)]
pub(super) struct Files(Vec<Arc<OpenBucket>>);

impl Front {
    pub(super) fn new(
        (streams, catalog): (&Streams, &Catalog),
        (credentials, server): (&Credentials, &Server),
        (address, chosen): (Option<SocketAddr>, &Chosen),
        answers: &Room,
        runtime: &Handle,
    ) -> Front {
        let (objects, keys) = (streams.objects().clone(), credentials.keys.clone());
        let rest = Arc::new(Rest::new((streams, catalog), keys.clone(), chosen, answers));
        let proxy = chosen.arguments.s3_advertised.as_ref().map(|url| Proxy {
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
            runtime: runtime.clone(),
        }
    }

    /// Opens the buckets. Those that `before` has with the same settings are used as they are.
    pub(super) fn open(
        &self,
        chosen: &Chosen,
        worker: &Arc<Worker>,
        before: Option<&Engines>,
    ) -> Outcome<Buckets> {
        let (arguments, notes) = (&chosen.arguments, Notes::new(&chosen.settings));
        let Some(address) = self.address else { return Ok(Buckets::default()) };
        let _inside = self.runtime.enter();
        let (before, dir) = (before.map(|before| &before.buckets), worker.first_dir.join(CACHE_DIR));
        let known = before.and_then(|before| before.cache.clone()).filter(|(_, known, _)| *known == dir);
        let cache = known.map_or_else(|| open_cache(chosen, &dir), |(cache, ..)| Ok(cache))?;
        let ground = (Arc::downgrade(worker), format!("{:?}", (&arguments.source, arguments.stale_max)));
        let known = before.filter(|before| before.ground.0.ptr_eq(&ground.0) && before.ground.1 == ground.1);
        let (mut open, mut left_out) = (Vec::new(), Vec::new());
        for bucket in &arguments.bucket {
            if let Some(known) =
                known.and_then(|known| known.open.iter().find(|open| open.argument == *bucket))
            {
                open.push(Arc::clone(known));
                continue;
            }
            match open_store(&bucket.url, address, chosen) {
                // The other buckets are still served.
                Err(failure) if arguments.bucket.len() > 1 && missing_dir(bucket.url.as_str()).is_some() => {
                    left_out.push(format!("the bucket {} is not served: {}", bucket.name, failure.message));
                }
                source => {
                    let shared = (&cache, dir.as_path(), &self.objects);
                    open.push(Arc::new(OpenBucket::new(
                        bucket,
                        source?,
                        (chosen, worker),
                        shared,
                        &self.runtime,
                    )?));
                }
            }
        }
        for what in &left_out {
            notes.say(what);
        }
        if arguments.bucket.iter().any(|bucket| bucket.name == iceberg_rest::FIRST) {
            notes.say(&format!(
                "a bucket is called {}, so there are no tables for SQL here",
                iceberg_rest::FIRST
            ));
        }
        Ok(Buckets {
            open,
            has_streams: chosen.location.is_some(),
            left_out,
            cache: Some((cache, dir, arguments.cache_size)),
            ground,
        })
    }

    /// Returns the copies of the tables of the named streams.
    pub(super) fn copies(&self, buckets: &Buckets) -> Arc<dyn TableCopies> {
        let own = buckets.open.iter().find(|bucket| bucket.argument.name == named::BUCKET);
        let cache = buckets.cache.as_ref().map(|(cache, ..)| cache.clone());
        Arc::new(OwnCopies {
            objects: self.objects.clone(),
            cache: cache.zip(own.and_then(|own| own.cached_as.clone())),
            store: own.map(|own| own.cached.clone()),
        })
    }

    /// Returns the endpoint for open buckets, and tells the catalog of them. `served` is the dataset of `--plan`.
    pub(super) fn serve(
        &self,
        buckets: Buckets,
        served: Option<&Arc<Output>>,
        before: Option<&Engines>,
    ) -> Engines {
        if let Some((cache, _, bytes_max)) = &buckets.cache {
            let (for_lists, rooms) =
                (room_for_lists(*bytes_max), buckets.open.iter().filter_map(|open| open.list_room.as_ref()));
            cache.set_bytes_max(bytes_max - for_lists);
            rooms.clone().for_each(|room| room.set(for_lists / rooms.clone().count() as u64));
        }
        let searched = buckets
            .open
            .iter()
            .filter(|bucket| !(buckets.has_streams && bucket.argument.name == named::BUCKET));
        self.catalog.set_buckets(searched.map(|bucket| Arc::clone(&bucket.catalogued)).collect());
        let all = buckets.open.iter().flat_map(|bucket| bucket.served(served, &self.objects));
        let mut endpoint = Endpoint::new(all).with_server(self.server.clone()).refusing_own_requests();
        endpoint = self.keys.iter().fold(endpoint, |endpoint, keys| {
            endpoint.with_keys(keys.secrets.clone()).with_gate(keys.gate(&self.streams))
        });
        endpoint = self.proxy.iter().cloned().fold(endpoint, Endpoint::behind);
        endpoint = before.iter().map(|before| &*before.endpoint).fold(endpoint, Endpoint::counting_on);
        if buckets.open.iter().all(|bucket| bucket.argument.name != iceberg_rest::FIRST) {
            endpoint = endpoint.with_route(iceberg_rest::FIRST, self.rest.route());
        }
        // A socket from systemd is there without buckets too.
        let address = self.address.filter(|_| !buckets.open.is_empty() || !buckets.left_out.is_empty());
        Engines { endpoint: Arc::new(endpoint), address, buckets }
    }
}

impl Files {
    /// Returns where an object is that the catalog names by its URL.
    pub(super) fn object_at(&self, url: &str) -> Option<(&dyn ObjectStore, Path)> {
        let (alias, path) = url.strip_prefix("s3://")?.split_once('/')?;
        let bucket = self.0.iter().find(|bucket| bucket.alias == alias)?;
        Some((&*bucket.store, Path::parse(path).ok()?))
    }
}

impl Engines {
    /// Returns the cache, and the most bytes that it may have.
    pub(super) fn cache(&self) -> Option<(&Cache, u64)> {
        self.buckets.cache.as_ref().map(|(cache, _, bytes_max)| (cache, *bytes_max))
    }

    pub(super) fn files(&self) -> Files {
        Files(self.buckets.open.clone())
    }

    pub(super) fn answers_from_memory(&self) -> u64 {
        self.buckets.open.iter().map(|bucket| bucket.state.outage.answers_from_memory()).sum()
    }

    pub(super) fn troubles(&self) -> Vec<Trouble> {
        let advice = "Mount its disk or make the directory, and reload the service.";
        let left_out =
            self.buckets.left_out.iter().map(|what| Trouble::new("bucket_refuses", what.clone(), advice));
        left_out.chain(self.buckets.open.iter().filter_map(|bucket| bucket.state.trouble())).collect()
    }
}

fn open_cache(chosen: &Chosen, dir: &std::path::Path) -> Outcome<Cache> {
    let mut options = CacheOptions::default();
    options.bytes_max = chosen.arguments.cache_size - room_for_lists(chosen.arguments.cache_size);
    options.free_bytes_min = chosen.settings.hold_options()?.limits.free_bytes_min;
    Cache::open(dir, options).map_err(|error| Failure::io("opening the cache", &error))
}
