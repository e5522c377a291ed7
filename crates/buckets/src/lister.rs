//! Paginated bucket listing that passes prefixes and continuation tokens through to the store.

use std::fmt;
use std::sync::Arc;

use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{Extensions, Result};

use crate::listing::{ListEntry, ListPage, ListQuery};
use crate::verbatim::ListEntries;

/// Lists a bucket, or a folder in it, one page at a time. Cloning is cheap.
#[derive(Clone)]
pub struct BucketLister {
    store: Arc<dyn PaginatedListStore>,
    /// The folder's key prefix with a trailing slash, or empty for the whole bucket.
    root: Arc<str>,
}

impl BucketLister {
    pub(crate) fn new(store: Arc<dyn PaginatedListStore>) -> BucketLister {
        BucketLister { store, root: "".into() }
    }

    /// Restricts listing to a folder. Keys in queries and results are relative to that folder.
    #[must_use]
    pub fn with_root(self, folder: &Path) -> BucketLister {
        if folder.as_ref().is_empty() {
            self
        } else {
            BucketLister { root: format!("{folder}/").into(), ..self }
        }
    }

    /// Fetches one page with a single request. Keys that are not valid `object_store` paths are omitted, because their
    /// objects cannot be read.
    pub async fn list_page(&self, query: &ListQuery) -> Result<ListPage> {
        let prefix = format!("{}{}", self.root, query.prefix);
        let has_start_after = query.token.is_none() && !query.start_after.is_empty();
        // To resume after a common prefix, append the highest code point, which sorts after all keys under that prefix.
        let is_after_common_prefix =
            query.resumes_by_key && query.common_prefix_of(&query.start_after) == Some(&query.start_after);
        let suffix = if is_after_common_prefix { "\u{10ffff}" } else { "" };
        let mut extensions = Extensions::new();
        extensions.insert(ListEntries::default());
        let options = PaginatedListOptions {
            offset: has_start_after.then(|| format!("{}{}{suffix}", self.root, query.start_after)),
            delimiter: (!query.delimiter.is_empty()).then(|| query.delimiter.clone().into()),
            max_keys: Some(query.max_keys),
            page_token: query.token.clone(),
            extensions,
        };
        let prefix = if prefix.is_empty() { None } else { Some(prefix.as_str()) };
        let mut response = self.store.list_paginated(prefix, options).await?;

        let ListEntries(mut entries) = response.result.extensions.remove().unwrap_or_default();
        // Our HTTP client wrapper, `VerbatimClient`, has moved every entry that it could parse from the response's XML
        // into `ListEntries`. Add the remaining ones, which `object_store` has parsed.
        entries.extend(response.result.objects.into_iter().map(ListEntry::from));
        let strip_root = |entry: ListEntry| {
            Some(ListEntry { key: entry.key.strip_prefix(&*self.root)?.to_owned(), ..entry })
        };
        let mut entries: Vec<ListEntry> = entries.into_iter().filter_map(strip_root).collect();
        let last = entries.iter().map(|entry| &entry.key).max().cloned();

        let is_readable =
            |entry: &ListEntry| entry.is_valid_path() || (entry.object.is_none() && query.delimiter != "/");
        // Azure also lists the key that the listing should start after, so that entry must be dropped.
        let is_start_key = |entry: &ListEntry| {
            has_start_after
                && entry.key == query.start_after
                && (entry.object.is_some() || is_after_common_prefix)
        };
        entries.retain(|entry| is_readable(entry) && !is_start_key(entry));
        Ok(ListPage { entries, token: response.page_token.filter(|token| !token.is_empty()), last_key: last })
    }
}

impl fmt::Debug for BucketLister {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BucketLister").field("root", &self.root).finish_non_exhaustive()
    }
}
