//! The listers of served buckets: where listing pages come from, and how they are kept consistent with the bucket
//! cache.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use buckets::{BucketLister, ListEntry, ListPage, ListQuery, ListedObject};
use futures_util::future::BoxFuture;
use host::Clock;
use object_cache::{Cache, CachedStore, FRESH};
use object_store::Result;
use object_store::path::Path;
use s3_endpoint::{DiskQuota, Lister, Paginator, WholeFolder, is_paginator_token};
use url::Url;

use crate::chunks::peers::layered_store::AnyStore;

/// The cached listings of all buckets together get the cache size divided by this number.
const LISTING_CACHE_DIVISOR: u64 = 32;

/// Returns how many bytes of the bucket cache are set aside for listings.
pub(super) fn listing_cache_bytes(cache_size: u64) -> u64 {
    cache_size / LISTING_CACHE_DIVISOR
}

/// The disk quota for one bucket's cached listings. Clones share the limit.
#[derive(Clone, Debug)]
pub(super) struct ListingQuota {
    cache: Cache,
    bytes_max: Arc<AtomicU64>,
}

impl ListingQuota {
    pub(super) fn new(cache: &Cache, bytes_max: u64) -> ListingQuota {
        ListingQuota { cache: cache.clone(), bytes_max: Arc::new(bytes_max.into()) }
    }

    pub(super) fn set(&self, bytes_max: u64) {
        self.bytes_max.store(bytes_max, Ordering::Relaxed);
    }
}

impl DiskQuota for ListingQuota {
    fn bytes_max(&self) -> u64 {
        self.bytes_max.load(Ordering::Relaxed)
    }

    fn has_free(&self, bytes: u64) -> bool {
        self.cache.has_free(bytes)
    }
}

/// Lists a remote bucket.
#[derive(Debug)]
pub(super) struct RemoteLister {
    lists: BucketLister,
    /// The fallback lister for a store that lists keys unordered. If the store cannot serve a listing request directly,
    /// this lists the whole folder.
    unordered: Option<Paginator<WholeFolder>>,
    /// Whether the store only accepts prefixes that end with a slash.
    needs_folders: bool,
}

impl RemoteLister {
    /// Creates the lister. S3 directory buckets list keys unordered. So do Azure accounts with a hierarchical
    /// namespace, which cannot be detected, so all of Azure is treated as unordered.
    pub(super) fn new(bucket: &Url, lists: BucketLister, store: &AnyStore) -> RemoteLister {
        let needs_folders = bucket.host_str().is_some_and(|name| name.ends_with("--x-s3"));
        let is_ordered = matches!(bucket.scheme(), "s3" | "gs") && !needs_folders;
        RemoteLister {
            lists,
            unordered: (!is_ordered).then(|| Paginator::new(WholeFolder(Arc::clone(store)))),
            needs_folders,
        }
    }
}

impl Lister for RemoteLister {
    fn page<'a>(&'a self, query: &'a ListQuery) -> BoxFuture<'a, Result<ListPage>> {
        let is_folder =
            (query.prefix.is_empty() || query.prefix.ends_with('/')) && matches!(&*query.delimiter, "" | "/");
        let needs_fallback = match &query.token {
            Some(token) => is_paginator_token(token),
            None => {
                query.resumes_by_key || !query.start_after.is_empty() || (self.needs_folders && !is_folder)
            }
        };
        match &self.unordered {
            Some(fallback) if needs_fallback => fallback.page(query),
            _ => Box::pin(self.lists.list_page(query)),
        }
    }
}

/// Rewrites listing entries to the version that a GET through the bucket cache would return.
#[derive(Debug)]
pub(super) struct CacheConsistentLister<L> {
    pub(super) lister: L,
    pub(super) cache: CachedStore,
    pub(super) locate: fn(&str) -> Option<Path>,
}

impl<L: Lister> Lister for CacheConsistentLister<L> {
    fn page<'a>(&'a self, query: &'a ListQuery) -> BoxFuture<'a, Result<ListPage>> {
        Box::pin(async move {
            let started_at = Clock::system().monotonic();
            let mut page = self.lister.page(query).await?;
            // The bucket cache needs to know how old the object versions in a listing may be. A continuation page of a
            // listing may consist of objects that were read ahead for an earlier page, up to `FRESH` ago.
            let buffered_for =
                if query.token.as_deref().is_some_and(is_paginator_token) { FRESH } else { Duration::ZERO };
            let (objects, metas): (Vec<&mut ListedObject>, _) = (page.entries.iter_mut())
                .filter_map(|ListEntry { key, object }| {
                    let meta = object.as_ref()?.to_object_meta((self.locate)(key)?);
                    Some((object.as_mut()?, meta))
                })
                .unzip();
            let visible = self
                .cache
                .shown(metas, buffered_for + Clock::system().monotonic().saturating_sub(started_at))
                .await;
            for (object, meta) in objects.into_iter().zip(visible) {
                object.size = meta.size;
                object.modified = meta.last_modified;
                object.etag = meta.e_tag;
            }
            Ok(page)
        })
    }
}

/// Lists the bucket that contains the dataset of `--plan`. A listing that overlaps the dataset's folder is served from
/// a snapshot of the dataset, which includes its unsealed records.
#[derive(Debug)]
pub(super) struct LiveLister {
    pub(super) live: Paginator<WholeFolder>,
    /// The dataset's folder with a trailing slash, or empty for the bucket's root.
    pub(super) folder: String,
    pub(super) fallback: Arc<dyn Lister>,
}

impl Lister for LiveLister {
    fn page<'a>(&'a self, query: &'a ListQuery) -> BoxFuture<'a, Result<ListPage>> {
        let is_live = query.prefix.starts_with(&self.folder) || self.folder.starts_with(&query.prefix);
        if is_live { self.live.page(query) } else { self.fallback.page(query) }
    }
}
