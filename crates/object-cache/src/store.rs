//! `CachedStore`: an `ObjectStore` that reads through a cache, and writes directly to its store.
//!
//! A read has three steps:
//!
//! 1. *Revalidation* requests the object's current version from the store, unless the last response is recent enough.
//! 2. *Selection* picks one of the versions in the object's *history*, so that a running query gets no mix of two.
//! 3. This file serves that version's bytes: from a *local copy* (a file that the application already has), or from
//!    its *entry* (the cache's own file), whose missing bytes are downloaded.

mod revalidation;
mod selection;
mod upload;

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use buckets::{Outage, ReadHints};
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use host::{locked, spare_handles};
use object_store::path::Path;
use object_store::{
    Attributes, CopyOptions, Error, Extensions, GetOptions, GetRange, GetResult, GetResultPayload,
    ListResult, MultipartUpload, ObjectMeta, ObjectStore, PutMultipartOptions, PutOptions, PutPayload,
    PutResult, RenameOptions, Result,
};
use tokio::task::spawn_blocking;

use crate::cache::Cache;
use crate::copy::{Copies, VersionCopy};
use crate::entry::Identity;
use crate::history::{QUIET, ReadKind};
use crate::object_table::ObjectTable;
use crate::range_reader::{ReadOptions, is_version_gone, read};
use crate::request_queues::RequestQueues;
use crate::source::Source;
use crate::store::revalidation::Revalidation;
use crate::store::upload::Upload;
use crate::version::{Version, etags_match};

/// How many objects of a listing are processed concurrently.
const LISTING_CONCURRENCY: usize = 16;

/// How many versions a request tries, if each is replaced just as it is read.
const VERSION_TRIES_MAX: usize = 4;

/// Added to the monotonic clock, so that times from before the start of this process can be represented.
const CLOCK_OFFSET: Duration = Duration::from_hours(24 * 365 * 100);

/// A store whose objects are read through a [`Cache`]. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct CachedStore {
    cache: Cache,
    name: Arc<str>,
    source: Source,
    copies: Option<Arc<dyn Copies>>,
    /// Whether only local copies are read, and reads never go to the store.
    is_copies_only: bool,
    objects: Arc<Mutex<ObjectTable>>,
    queues: Arc<RequestQueues>,
}

impl CachedStore {
    /// Reads `store` through a cache. Stores with the same name count as the same store, so use its URL.
    pub fn new(cache: &Cache, name: &str, store: Arc<dyn ObjectStore>) -> CachedStore {
        let source = Source { store, outage: Arc::default(), clock: cache.shared.clock.clone() };
        let store = CachedStore {
            cache: cache.clone(),
            name: name.into(),
            source,
            copies: None,
            is_copies_only: false,
            objects: Arc::default(),
            queues: Arc::default(),
        };
        store.restore();
        store
    }

    /// Reads from existing local copies where there are any, instead of downloading the objects.
    #[must_use]
    pub fn with_copies(self, copies: Arc<dyn Copies>) -> CachedStore {
        CachedStore { copies: Some(copies), ..self }
    }

    /// Reads only local copies of immutable objects, and reports all other objects as missing. This is for readers that
    /// can fall back to the store themselves. Such a `CachedStore` needs a name of its own.
    #[must_use]
    pub fn copies_only(self) -> CachedStore {
        CachedStore { is_copies_only: true, ..self }
    }

    /// Uses a shared circuit breaker, which tracks whether the store is reachable.
    #[must_use]
    pub fn with_outage(self, outage: Arc<Outage>) -> CachedStore {
        CachedStore { source: Source { outage, ..self.source }, ..self }
    }

    /// Returns the circuit breaker, for other clients of the same store.
    pub fn outage(&self) -> Arc<Outage> {
        Arc::clone(&self.source.outage)
    }

    /// Maps the objects of a listing to the versions that readers of this `CachedStore` get. This is for a caller that
    /// has listed the underlying store itself, `age` ago.
    pub async fn shown(&self, objects: Vec<ObjectMeta>, age: Duration) -> Vec<ObjectMeta> {
        let sent_at = self.now().saturating_sub(age);
        stream::iter(objects)
            .map(|meta| self.record_listed(meta, sent_at))
            .buffered(LISTING_CONCURRENCY)
            .collect()
            .await
    }

    /// Reads an object that another client has just written to the store, which warms the cache. That does not count as
    /// a use, so it only evicts what is rarely read.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn read_back(&self, location: &Path) -> Result<GetResult> {
        self.record_write(location);
        let mut options = GetOptions::default();
        options.extensions.insert(ReadBack);
        self.get_opts(location, options).await
    }

    /// Forces the next request for an object to check with the store, even if it is marked as
    /// [`Immutable`](crate::Immutable).
    pub fn revalidate(&self, location: &Path) {
        if let Some(object) = self.objects().get(location) {
            object.history.expire(self.now());
        }
    }

    /// Closes the files that stay open between reads, so that deleted ones free their disk space.
    pub fn close_files(&self) {
        self.objects().close_all();
    }

    /// Returns the monotonic time that all histories of this store use.
    fn now(&self) -> Duration {
        CLOCK_OFFSET + self.cache.shared.clock.monotonic()
    }

    fn objects(&self) -> MutexGuard<'_, ObjectTable> {
        locked(&self.objects)
    }

    /// Serves a request from the version that the history selects. If the store no longer has bytes that are needed,
    /// the request is retried, because it may also be valid for the new version.
    async fn get_cached(&self, location: &Path, options: &GetOptions) -> Result<GetResult> {
        let kind = read_kind(options);
        let mut tried_etags = Vec::new();
        loop {
            let mut revalidation = self.refresh(location, options, &kind).await?;
            let version = match revalidation.untagged.take() {
                Some(untagged) => untagged,
                None => self.choose(location, &kind, &mut revalidation).await?,
            };

            // If the same version is selected again, another retry would not help.
            let is_last_try =
                tried_etags.len() + 1 >= VERSION_TRIES_MAX || tried_etags.contains(&version.meta.e_tag);
            tried_etags.push(version.meta.e_tag.clone());
            match self.serve(&version, options, revalidation).await {
                Err(ServeError::Bytes(error)) if is_version_gone(&error) && !is_last_try => {}
                Err(ServeError::Bytes(error) | ServeError::Request(error)) => return Err(error),
                Ok(response) => {
                    self.record_served(&version, &kind, &response.range);
                    return Ok(response);
                }
            }
        }
    }

    /// Serves a request from the local copy of an immutable object.
    async fn get_copy(&self, location: &Path, options: &GetOptions) -> Result<GetResult> {
        let copies = self.copies.clone();
        let owned_location = location.clone();
        let meta = spawn_blocking(move || copies?.meta(&owned_location))
            .await?
            .ok_or_else(|| not_cached(location))?;
        let version = {
            let mut objects = self.objects();
            let now = self.now();
            let history = &mut objects.requested(location, now).history;
            history.record(Version::new(meta, buckets::ObjectHeaders::default()), true, now, now);
            history.newest().cloned().ok_or_else(|| not_cached(location))?
        };
        let response = self.serve(&version, options, Revalidation::default()).await;
        response.map_err(|(ServeError::Bytes(error) | ServeError::Request(error))| error)
    }

    /// Builds the response for a version. The first piece is read eagerly, so that its failure fails the request and
    /// not the body stream.
    async fn serve(
        &self,
        version: &Arc<Version>,
        options: &GetOptions,
        revalidation: Revalidation,
    ) -> Result<GetResult, ServeError> {
        let meta = version.meta.clone();
        check_preconditions(options, &meta).map_err(ServeError::Request)?;
        let range = options.range.as_ref().map_or(Ok(0..meta.size), |range| range.as_range(meta.size));
        let range = range.map_err(|error| {
            let source = format!("{}: {error}", meta.location).into();
            ServeError::Request(Error::Generic { store: "object-cache", source })
        })?;

        let hints = options.extensions.get::<ReadHints>();
        let Revalidation { response, queue_guard, stale, .. } = revalidation;
        let body = if options.head || range.is_empty() {
            stream::empty().boxed()
        } else {
            let copy = self.open_copy(version).await;
            if self.is_copies_only && !matches!(copy, VersionCopy::File(_)) {
                return Err(ServeError::Request(not_cached(&meta.location)));
            }
            let read_options = ReadOptions {
                allows_mmap: hints.is_some_and(|hints| hints.allows_mmap),
                is_read_back: options.extensions.get::<ReadBack>().is_some(),
                immutable: options.extensions.get().cloned(),
            };
            let pieces =
                read(&self.cache, &self.source, version, copy, range.clone(), response, read_options).await;
            // `read` has registered its download, so the requests that queue for this object can now share it.
            drop(queue_guard);

            let store = self.clone();
            let served_version = Arc::clone(version);
            let record_failure = move |piece: &Result<Bytes>| {
                if let Err(error) = piece {
                    store.record_failure(&served_version, error);
                }
            };
            let mut pieces = pieces.inspect(record_failure);
            let first = pieces.try_next().await.map_err(ServeError::Bytes)?;
            stream::iter(first.map(Ok)).chain(pieces).boxed()
        };

        let mut extensions = Extensions::default();
        extensions.insert(version.headers.clone());
        if let Some(stale) = stale {
            extensions.insert(stale);
        }
        // A caller that sends `ReadHints` takes the headers from the extensions instead.
        let attributes = if hints.is_some() { Attributes::default() } else { version.headers.attributes() };
        Ok(GetResult { payload: GetResultPayload::Stream(body), meta, range, attributes, extensions })
    }

    /// Returns the local file of a version, and keeps it open for later requests.
    async fn open_copy(&self, version: &Version) -> VersionCopy {
        version.content.record_use(self.now());
        if let Some(copy) = version.content.copy() {
            return copy;
        }
        let copy = self.find_copy(&version.meta).await;
        if !matches!(copy, VersionCopy::Uncached)
            && version.content.open(copy.clone())
            && self.objects().register_open(&version.content, spare_handles())
        {
            self.spawn_idle_closer();
        }
        copy
    }

    /// Finds a local copy of a version, or else opens or creates its cache entry.
    async fn find_copy(&self, meta: &ObjectMeta) -> VersionCopy {
        let Some(etag) = meta.e_tag.clone() else { return VersionCopy::Uncached };
        let cache = self.cache.clone();
        let copies = self.copies.clone();
        let meta = meta.clone();
        let key = meta.location.to_string();
        let identity = Identity { store: self.name.to_string(), key, etag, size: meta.size };
        let lookup = spawn_blocking(move || {
            if let Some(copy) = copies.and_then(|copies| copies.find(&meta)) {
                return VersionCopy::File(Arc::new(copy));
            }
            cache.entry(&identity).map_or(VersionCopy::Uncached, VersionCopy::Entry)
        });
        lookup.await.unwrap_or(VersionCopy::Uncached)
    }

    /// Starts the task that closes idle files.
    fn spawn_idle_closer(&self) {
        let store = self.clone();
        tokio::spawn(async move {
            tokio::time::sleep(QUIET).await;
            while store.objects().close_idle(store.now()) {
                tokio::time::sleep(QUIET).await;
            }
        });
    }

    /// Records each object of a listing in its history, and replaces it with the version that readers get.
    fn record_listing(
        &self,
        listing: BoxStream<'static, Result<ObjectMeta>>,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        let store = self.clone();
        let sent_at = self.now();
        let listed = listing.map(move |object| {
            let store = store.clone();
            async move { Ok(store.record_listed(object?, sent_at).await) }
        });
        listed.buffered(LISTING_CONCURRENCY).boxed()
    }

    /// Records that an object was written or deleted, so that the next read revalidates it.
    pub(crate) fn record_write(&self, location: &Path) {
        if let Some(object) = self.objects().get(location) {
            object.history.record_write(self.now());
        }
    }
}

/// Marks the request of [`CachedStore::read_back`].
#[derive(Clone, Copy)]
struct ReadBack;

/// Why a version could not be served.
enum ServeError {
    /// The request's precondition or range does not match the version.
    Request(Error),
    /// The bytes of the version cannot be read.
    Bytes(Error),
}

/// Classifies a request for the selection of a version.
fn read_kind(options: &GetOptions) -> ReadKind<'_> {
    let hints = options.extensions.get::<ReadHints>();
    let tags = options.if_match.as_deref().or_else(|| hints?.if_match.as_deref());
    match (tags.filter(|tags| tags.trim() != "*"), &options.range) {
        (Some(tags), _) => ReadKind::Tagged(tags),
        _ if options.head => ReadKind::QueryStart,
        (None, None | Some(GetRange::Offset(0))) => ReadKind::Whole,
        (None, Some(GetRange::Suffix(_))) => ReadKind::QueryStart,
        (None, Some(GetRange::Offset(start))) => ReadKind::Range(*start..u64::MAX),
        (None, Some(GetRange::Bounded(range))) => ReadKind::Range(range.clone()),
    }
}

fn not_cached(location: &Path) -> Error {
    Error::NotFound { path: location.to_string(), source: "the object is not in the cache".into() }
}

/// Checks the preconditions of a request. Stores and clients write `ETag`s with and without quotes, so both match.
fn check_preconditions(options: &GetOptions, meta: &ObjectMeta) -> Result<()> {
    let normalize = |tags: &Option<String>| {
        let tags = tags.as_deref()?;
        let etag = meta.e_tag.as_deref()?;
        let matches_etag = tags.split(',').any(|tag| etags_match(etag, tag));
        Some(if matches_etag { etag.to_owned() } else { tags.to_owned() })
    };
    let if_match = normalize(&options.if_match);
    let if_none_match = normalize(&options.if_none_match);
    let GetOptions { if_modified_since, if_unmodified_since, .. } = *options;
    GetOptions { if_match, if_none_match, if_modified_since, if_unmodified_since, ..GetOptions::default() }
        .check_preconditions(meta)
}

impl fmt::Display for CachedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Cached({})", self.source.store)
    }
}

#[async_trait]
impl ObjectStore for CachedStore {
    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        // A request with a version id bypasses the cache, which identifies versions by their `ETag`.
        if options.version.is_some() {
            self.source.fetch(location, options).await
        } else if self.is_copies_only {
            self.get_copy(location, &options).await
        } else {
            self.get_cached(location, &options).await
        }
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.record_listing(self.source.store.list(prefix))
    }

    fn list_with_offset(
        &self,
        prefix: Option<&Path>,
        offset: &Path,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        self.record_listing(self.source.store.list_with_offset(prefix, offset))
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        let sent_at = self.now();
        let mut listing = self.source.store.list_with_delimiter(prefix).await?;
        listing.objects = self.shown(listing.objects, self.now().saturating_sub(sent_at)).await;
        Ok(listing)
    }

    async fn put_opts(&self, location: &Path, payload: PutPayload, opts: PutOptions) -> Result<PutResult> {
        let put = self.source.store.put_opts(location, payload, opts).await;
        self.record_write(location);
        put
    }

    async fn put_multipart_opts(
        &self,
        location: &Path,
        opts: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        let inner = self.source.store.put_multipart_opts(location, opts).await?;
        Ok(Box::new(Upload { inner, store: self.clone(), location: location.clone() }))
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let store = self.clone();
        let deleted = self.source.store.delete_stream(locations).inspect(move |deleted| {
            if let Ok(location) = deleted {
                store.record_write(location);
            }
        });
        deleted.boxed()
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        let copied = self.source.store.copy_opts(from, to, options).await;
        self.record_write(to);
        copied
    }

    async fn rename_opts(&self, from: &Path, to: &Path, options: RenameOptions) -> Result<()> {
        let renamed = self.source.store.rename_opts(from, to, options).await;
        self.record_write(from);
        self.record_write(to);
        renamed
    }
}

#[cfg(test)]
#[path = "../tests/unit/store.rs"]
mod tests;
