//! `CatalogBucket`: a bucket, and the stores that were found in it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::locked;
use object_store::ObjectStore;
use object_store::path::Path;
use tokio::sync::Mutex as Turn;
use url::Url;

use crate::catalog::names::Named;
use crate::catalog::search::{FOLDERS_MAX, Search};

/// A bucket in which engines can read files.
#[derive(Debug)]
pub struct CatalogBucket {
    /// What the user calls it, and what engines call it in the locations of tables.
    pub(super) name: String,
    pub(super) alias: String,
    url: Url,
    /// Its objects without a cache, because the catalog needs the newest ones.
    pub(super) store: Arc<dyn ObjectStore>,
    pub(super) stale_max: Duration,
    /// When it was last searched. Locked during a search.
    pub(super) searched_at: Arc<Turn<Option<Duration>>>,
    pub(super) seen: Mutex<Searched>,
}

#[derive(Debug, Default)]
pub(super) struct Searched {
    /// The stores of the last search that succeeded; `None` before that.
    pub(super) stores: Option<Vec<Named>>,
    /// Why first manifests could not be read.
    pub(super) unreadable: Vec<String>,
    /// Whether a request has given up waiting for the present search, or the last one failed.
    pub(super) is_away: bool,
}

impl CatalogBucket {
    /// `alias` is its name in the locations of tables. While it does not answer, its last tables count for
    /// `stale_max`.
    pub fn new(
        [name, alias]: [String; 2],
        url: Url,
        store: Arc<dyn ObjectStore>,
        stale_max: Duration,
    ) -> CatalogBucket {
        CatalogBucket {
            name,
            alias,
            url,
            store,
            stale_max,
            searched_at: Arc::default(),
            seen: Mutex::default(),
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

    /// Returns whether its last search has shown that a store is not there.
    pub(super) fn lacks(&self, store: &Named) -> bool {
        let seen = locked(&self.seen);
        seen.unreadable.is_empty() && seen.stores.as_ref().is_some_and(|stores| !stores.contains(store))
    }

    pub(super) fn is_directory(&self) -> bool {
        self.url.scheme() == "file"
    }

    /// Returns whether the last search has found this store.
    pub(super) fn has(&self, store: &Named) -> bool {
        locked(&self.seen).stores.as_ref().is_some_and(|stores| stores.contains(store))
    }

    /// Takes the result of a search; `None` if the bucket has failed.
    pub(super) fn note(&self, search: Option<Search>, is_first: bool) {
        let mut seen = locked(&self.seen);
        seen.is_away = search.is_none();
        let Some(Search { stores, is_cut }) = search else { return };
        if is_cut && is_first {
            let advice = "serve the folder of a dataset as a bucket of its own";
            tracing::warn!(
                bucket = self.name,
                "only {FOLDERS_MAX} folders were searched for datasets: {advice}"
            );
        }
        seen.unreadable = stores.iter().filter_map(|(_, dataset)| dataset.clone().err()).collect();
        let named = |(path, dataset): (Path, Result<String, String>)| {
            Some(Named { url: self.url_of(&path), dataset: dataset.ok()? })
        };
        seen.stores = Some(stores.into_iter().filter_map(named).collect());
    }
}

/// Returns the path of a place in a bucket, if it lies there.
pub fn path_in(place: &Url, bucket: &Url) -> Option<Path> {
    if (place.scheme(), place.host_str()) != (bucket.scheme(), bucket.host_str()) {
        return None;
    }
    let (place, bucket) = (Path::from_url_path(place.path()).ok()?, Path::from_url_path(bucket.path()).ok()?);
    let parts = place.prefix_match(&bucket)?;
    Some(parts.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_is_found_in_the_bucket_that_holds_it() {
        let found = |place: &str, bucket: &str| {
            path_in(&Url::parse(place).unwrap(), &Url::parse(bucket).unwrap()).map(|path| path.to_string())
        };
        assert_eq!(found("s3://b/a/c", "s3://b"), Some("a/c".into()));
        assert_eq!(found("s3://b/a/c", "s3://b/a/"), Some("c".into()));
        assert_eq!(found("file:///x/store", "file:///x/store/"), Some(String::new()));
        assert_eq!(found("s3://b/ab", "s3://b/a"), None);
        assert_eq!(found("s3://b/a", "s3://c"), None);
    }
}
