//! `CatalogBucket`: a bucket that the catalog serves, and the sealed stores that were discovered in it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::locked;
use object_store::ObjectStore;
use object_store::path::Path;
use tokio::sync::Mutex as AsyncMutex;
use url::Url;

use crate::catalog::names::StoreRef;
use crate::catalog::search::{FOLDERS_MAX, SearchResult};

/// A bucket in which engines can read files.
#[derive(Debug)]
pub struct CatalogBucket {
    /// The bucket name as the user configured it.
    pub(super) name: String,
    /// The bucket name that engines see in table locations.
    pub(super) alias: String,
    url: Url,
    /// An uncached client, because the catalog must see the newest objects.
    pub(super) store: Arc<dyn ObjectStore>,
    pub(super) max_staleness: Duration,
    /// When the catalog last searched the bucket's folders for sealed stores. Locked during such a search.
    pub(super) searched_at: Arc<AsyncMutex<Option<Duration>>>,
    pub(super) last_search: Mutex<SearchState>,
}

#[derive(Debug, Default)]
pub(super) struct SearchState {
    /// The sealed stores that the last successful search of the bucket found, or `None` if no search has succeeded yet.
    pub(super) stores: Option<Vec<StoreRef>>,
    /// One error message for each store whose first manifest could not be read.
    pub(super) unreadable: Vec<String>,
    /// Whether the last search of the bucket for sealed stores failed, or a catalog request timed out while it waited
    /// for a search in progress.
    pub(super) is_unreachable: bool,
}

impl CatalogBucket {
    /// Creates a catalog bucket. `alias` is the bucket name in table locations. While the bucket is unreachable, cached
    /// table metadata is served for up to `stale_max`.
    pub fn new(
        name: String,
        alias: String,
        url: Url,
        store: Arc<dyn ObjectStore>,
        stale_max: Duration,
    ) -> CatalogBucket {
        CatalogBucket {
            name,
            alias,
            url,
            store,
            max_staleness: stale_max,
            searched_at: Arc::default(),
            last_search: Mutex::default(),
        }
    }

    pub(super) fn path_of(&self, url: &str) -> Option<Path> {
        path_in(&Url::parse(url).ok()?, &self.url)
    }

    pub(super) fn url_of(&self, path: &Path) -> String {
        let mut url = self.url.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().extend(path.parts());
        }
        url.as_str().trim_end_matches('/').to_owned()
    }

    /// Returns whether `store` is certainly not in this bucket: the last successful search for sealed stores did not
    /// find it, and met no unreadable store.
    pub(super) fn is_known_to_lack(&self, store: &StoreRef) -> bool {
        let last_search = locked(&self.last_search);
        last_search.unreadable.is_empty()
            && last_search.stores.as_ref().is_some_and(|stores| !stores.contains(store))
    }

    pub(super) fn is_directory(&self) -> bool {
        self.url.scheme() == "file"
    }

    /// Returns whether the last successful search of this bucket's folders found `store`.
    pub(super) fn contains(&self, store: &StoreRef) -> bool {
        locked(&self.last_search).stores.as_ref().is_some_and(|stores| stores.contains(store))
    }

    /// Records the outcome of searching this bucket for sealed stores. `None` means that the search failed.
    pub(super) fn record_search(&self, search: Option<SearchResult>, is_first: bool) {
        let mut last_search = locked(&self.last_search);
        last_search.is_unreachable = search.is_none();
        let Some(SearchResult { stores, is_truncated: is_cut }) = search else { return };
        if is_cut && is_first {
            let advice = "serve a dataset's directory as a separate bucket";
            tracing::warn!(
                bucket = self.name,
                "only {FOLDERS_MAX} directories were searched for datasets: {advice}"
            );
        }
        last_search.unreadable = stores.iter().filter_map(|(_, dataset)| dataset.clone().err()).collect();
        let to_store_ref = |(path, dataset): (Path, Result<String, String>)| {
            Some(StoreRef { url: self.url_of(&path), dataset: dataset.ok()? })
        };
        last_search.stores = Some(stores.into_iter().filter_map(to_store_ref).collect());
    }
}

/// Returns the path of `url` relative to `bucket`, or `None` if the URL is outside the bucket.
pub fn path_in(url: &Url, bucket: &Url) -> Option<Path> {
    if (url.scheme(), url.host_str()) != (bucket.scheme(), bucket.host_str()) {
        return None;
    }
    let path = Path::from_url_path(url.path()).ok()?;
    let prefix = Path::from_url_path(bucket.path()).ok()?;
    let parts = path.prefix_match(&prefix)?;
    Some(parts.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_is_found_in_the_bucket_that_holds_it() {
        let found = |url: &str, bucket: &str| {
            path_in(&Url::parse(url).unwrap(), &Url::parse(bucket).unwrap()).map(|path| path.to_string())
        };
        assert_eq!(found("s3://b/a/c", "s3://b"), Some("a/c".into()));
        assert_eq!(found("s3://b/a/c", "s3://b/a/"), Some("c".into()));
        assert_eq!(found("file:///x/store", "file:///x/store/"), Some(String::new()));
        assert_eq!(found("s3://b/ab", "s3://b/a"), None);
        assert_eq!(found("s3://b/a", "s3://c"), None);
    }
}
