//! Decides where the pages of a bucket's lists come from, and makes them agree with what the cache shows.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use buckets::{Line, Listed, Lists, Page, Query};
use futures_util::future::BoxFuture;
use host::Clock;
use object_cache::{Cache, CachedStore, FRESH};
use object_store::Result;
use object_store::path::Path;
use s3_endpoint::{Lister, Room, Walked, WholeFolder, is_token_of_a_walk};
use url::Url;

use crate::server::peers::layered_store::AnyStore;

/// The remembered lists of all buckets together have this share of the cache.
const SHARE: u64 = 32;

/// Returns how many bytes of a cache of this size are for remembered lists.
pub(super) fn room_for_lists(cache_size: u64) -> u64 {
    cache_size / SHARE
}

/// The room for the lists of one bucket. Cloning is cheap, and all clones change together.
#[derive(Clone, Debug)]
pub(super) struct ListRoom {
    cache: Cache,
    bytes_max: Arc<AtomicU64>,
}

impl ListRoom {
    pub(super) fn new(cache: &Cache, bytes_max: u64) -> ListRoom {
        ListRoom { cache: cache.clone(), bytes_max: Arc::new(bytes_max.into()) }
    }

    pub(super) fn set(&self, bytes_max: u64) {
        self.bytes_max.store(bytes_max, Ordering::Relaxed);
    }
}

impl Room for ListRoom {
    fn bytes_max(&self) -> u64 {
        self.bytes_max.load(Ordering::Relaxed)
    }

    fn has_free(&self, bytes: u64) -> bool {
        self.cache.has_free(bytes)
    }
}

/// The pages of a bucket on another machine.
#[derive(Debug)]
pub(super) struct RemoteLists {
    lists: Lists,
    /// For a store that does not list its keys in order: the pages that it cannot make itself.
    unordered: Option<Walked<WholeFolder>>,
    /// Whether each prefix has to be a folder.
    needs_folders: bool,
}

impl RemoteLists {
    /// Directory buckets of S3 do not list in order. Nor do some Azure accounts, those with hierarchical
    /// namespaces, and there is no way to recognise them.
    pub(super) fn new(bucket: &Url, lists: Lists, store: &AnyStore) -> RemoteLists {
        let needs_folders = bucket.host_str().is_some_and(|name| name.ends_with("--x-s3"));
        let is_ordered = matches!(bucket.scheme(), "s3" | "gs") && !needs_folders;
        RemoteLists {
            lists,
            unordered: (!is_ordered).then(|| Walked::new(WholeFolder(Arc::clone(store)))),
            needs_folders,
        }
    }
}

impl Lister for RemoteLists {
    fn page<'a>(&'a self, query: &'a Query) -> BoxFuture<'a, Result<Page>> {
        let is_folder =
            (query.prefix.is_empty() || query.prefix.ends_with('/')) && matches!(&*query.delimiter, "" | "/");
        let is_beyond_it = match &query.token {
            Some(token) => is_token_of_a_walk(token),
            None => query.needs_order || !query.after.is_empty() || (self.needs_folders && !is_folder),
        };
        match self.unordered.as_ref().filter(|_| is_beyond_it) {
            Some(walked) => walked.page(query),
            None => Box::pin(self.lists.page(query)),
        }
    }
}

/// Shows each object of a page in the version that a request for it would get.
#[derive(Debug)]
pub(super) struct AsCached<L> {
    pub(super) lister: L,
    pub(super) cache: CachedStore,
    pub(super) locate: fn(&str) -> Option<Path>,
}

impl<L: Lister> Lister for AsCached<L> {
    fn page<'a>(&'a self, query: &'a Query) -> BoxFuture<'a, Result<Page>> {
        Box::pin(async move {
            let began = Clock::system().monotonic();
            let mut page = self.lister.page(query).await?;
            // The lines of a walk may have waited for their page.
            let waited =
                if query.token.as_deref().is_some_and(is_token_of_a_walk) { FRESH } else { Duration::ZERO };
            let (objects, metas): (Vec<&mut Listed>, _) = (page.lines.iter_mut())
                .filter_map(|Line { key, object }| {
                    let meta = object.as_ref()?.at((self.locate)(key)?);
                    Some((object.as_mut()?, meta))
                })
                .unzip();
            let shown =
                self.cache.shown(metas, waited + Clock::system().monotonic().saturating_sub(began)).await;
            for (object, meta) in objects.into_iter().zip(shown) {
                (object.size, object.modified, object.etag) = (meta.size, meta.last_modified, meta.e_tag);
            }
            Ok(page)
        })
    }
}

/// The lists of a bucket in which the served dataset lies. Those that may have its files come from a snapshot.
#[derive(Debug)]
pub(super) struct LiveLists {
    pub(super) live: Walked<WholeFolder>,
    /// The dataset's folder with a slash at its end, or empty.
    pub(super) folder: String,
    pub(super) others: Arc<dyn Lister>,
}

impl Lister for LiveLists {
    fn page<'a>(&'a self, query: &'a Query) -> BoxFuture<'a, Result<Page>> {
        let is_live = query.prefix.starts_with(&self.folder) || self.folder.starts_with(&query.prefix);
        if is_live { self.live.page(query) } else { self.others.page(query) }
    }
}
