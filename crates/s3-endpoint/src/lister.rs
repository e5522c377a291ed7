//! `Lister` produces the pages of a bucket's listings. `Paginator` implements it for stores without native pagination.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use buckets::{ListEntry, ListPage, ListQuery};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use host::{Clock, locked};
use object_store::path::Path;
use object_store::{Error, ObjectStore, Result};

/// The prefix of the continuation tokens that a [`Paginator`] issues.
const TOKEN_PREFIX: &str = "walk ";

/// The limits on read-ahead: buffered entries across all listings, and the number of buffered listings.
const BUFFERED_ENTRIES_MAX: usize = 400_000;
const BUFFERS_MAX: usize = 64;

/// Produces the pages of a bucket's listings.
pub trait Lister: fmt::Debug + Send + Sync + 'static {
    /// Returns one page. If the query has a continuation token, its `start_after` is the last key of the previous page.
    fn page<'a>(&'a self, query: &'a ListQuery) -> BoxFuture<'a, Result<ListPage>>;
}

/// Enumerates the entries of a listing in a store without native pagination.
pub trait Walk: fmt::Debug + Send + Sync + 'static {
    /// Returns up to `count` entries from the start of the listing, in key order.
    fn entries<'a>(&'a self, query: &'a ListQuery, count: usize) -> BoxFuture<'a, Result<Vec<ListEntry>>>;

    /// Returns how many entries to read ahead for later pages, and how long they may stay buffered.
    fn read_ahead(&self, query: &ListQuery) -> (usize, Duration);
}

/// Splits the entries of a [`Walk`] into pages. Entries that were read ahead are buffered under the page's continuation
/// token, so no other listing gets them.
#[derive(Debug)]
pub struct Paginator<W> {
    walk: W,
    /// The entries that were read ahead for unfinished listings, oldest first, each with the query for that listing's
    /// next page.
    buffers: Mutex<VecDeque<(ListQuery, ReadAhead)>>,
    clock: Clock,
}

#[derive(Debug)]
struct ReadAhead {
    entries: VecDeque<ListEntry>,
    /// Whether these entries reach the end of the listing.
    is_complete: bool,
    expires_at: Duration,
}

/// Returns whether a continuation token was issued by a [`Paginator`].
pub fn is_paginator_token(token: &str) -> bool {
    token.starts_with(TOKEN_PREFIX)
}

impl<W: Walk> Paginator<W> {
    /// Creates a paginator over the entries of `walk`.
    pub fn new(walk: W) -> Paginator<W> {
        Paginator { walk, buffers: Mutex::default(), clock: Clock::system() }
    }

    fn take_buffer(&self, query: &ListQuery) -> Option<ReadAhead> {
        let mut buffers = locked(&self.buffers);
        buffers.retain(|(_, buffer)| self.clock.monotonic() < buffer.expires_at);
        let index =
            buffers.iter().position(|(next, _)| *next == ListQuery { max_keys: 0, ..query.clone() })?;
        buffers
            .remove(index)
            .map(|(_, buffer)| buffer)
            .filter(|buffer| buffer.is_complete || buffer.entries.len() > query.max_keys)
    }

    fn store_buffer(&self, next: ListQuery, buffer: ReadAhead) {
        let mut buffers = locked(&self.buffers);
        buffers.push_back((next, buffer));
        while buffers.len() > BUFFERS_MAX
            || buffers.iter().map(|(_, buffer)| buffer.entries.capacity()).sum::<usize>()
                > BUFFERED_ENTRIES_MAX
        {
            buffers.pop_front();
        }
    }

    async fn next_page(&self, query: &ListQuery) -> Result<ListPage> {
        let mut buffer = if let Some(buffer) = self.take_buffer(query) {
            buffer
        } else {
            let (ahead, lifetime) = self.walk.read_ahead(query);
            let started_at = self.clock.monotonic();
            let count = if query.resumes_by_key { 0 } else { ahead }.max(query.max_keys + 1);
            let entries = self.walk.entries(query, count).await?;
            ReadAhead {
                is_complete: entries.len() < count,
                entries: entries.into(),
                expires_at: started_at + lifetime,
            }
        };

        let entries: Vec<ListEntry> =
            buffer.entries.drain(..query.max_keys.min(buffer.entries.len())).collect();
        let last = entries.last().map(|entry| entry.key.clone());
        let token = (!buffer.entries.is_empty())
            .then(|| format!("{TOKEN_PREFIX}{:x}", getrandom::u64().expect("Linux provides random bytes")));
        if token.is_some()
            && !query.resumes_by_key
            && let Some(after) = last.clone()
        {
            self.store_buffer(
                ListQuery { start_after: after, token: token.clone(), max_keys: 0, ..query.clone() },
                buffer,
            );
        }
        Ok(ListPage { entries, token, last_key: last })
    }
}

impl<W: Walk> Lister for Paginator<W> {
    fn page<'a>(&'a self, query: &'a ListQuery) -> BoxFuture<'a, Result<ListPage>> {
        Box::pin(self.next_page(query))
    }
}

/// Lists any object store by reading the whole folder that contains the prefix.
#[derive(Debug)]
pub struct WholeFolder(pub Arc<dyn ObjectStore>);

impl WholeFolder {
    async fn first_entries(&self, query: &ListQuery, count: usize) -> Result<Vec<ListEntry>> {
        let folder = query.prefix.rsplit_once('/').map_or("", |(folder, _)| folder);
        let Ok(folder) = Path::parse(folder) else { return Ok(Vec::new()) };
        let folder = Some(&folder).filter(|folder| !folder.as_ref().is_empty());
        let mut entries = BTreeMap::new();
        let mut add = |entry: ListEntry| {
            entries.extend(query.entry_for(entry).map(|entry| (entry.key, entry.object)));
            if entries.len() > count {
                entries.pop_last();
            }
        };

        let by_folder =
            if query.delimiter == "/" { Some(self.0.list_with_delimiter(folder).await) } else { None };
        match by_folder {
            Some(Ok(found)) => {
                let folders = found
                    .common_prefixes
                    .iter()
                    .map(|folder| ListEntry { key: format!("{folder}/"), object: None });
                folders.chain(found.objects.into_iter().map(ListEntry::from)).for_each(add);
            }
            // One key that is not a valid `object_store` path fails a whole delimited listing. List the objects one by
            // one instead, and skip such keys.
            None | Some(Err(Error::InvalidPath { .. } | Error::NotFound { .. })) => {
                let mut objects = self.0.list(folder);
                while let Some(found) = objects.next().await {
                    match found {
                        Err(Error::InvalidPath { .. } | Error::NotFound { .. }) => {}
                        found => add(found?.into()),
                    }
                }
            }
            Some(Err(error)) => return Err(error),
        }

        Ok(entries.into_iter().map(|(key, object)| ListEntry { key, object }).collect())
    }
}

impl Walk for WholeFolder {
    fn entries<'a>(&'a self, query: &'a ListQuery, count: usize) -> BoxFuture<'a, Result<Vec<ListEntry>>> {
        Box::pin(self.first_entries(query, count))
    }

    /// Reads far ahead, so that all pages come from one scan of the folder. Pages from separate scans could be
    /// inconsistent if a dataset is being written.
    fn read_ahead(&self, _: &ListQuery) -> (usize, Duration) {
        (BUFFERED_ENTRIES_MAX / 2, Duration::from_mins(1))
    }
}

#[cfg(test)]
mod tests {
    use object_store::ObjectStoreExt;
    use object_store::memory::InMemory;

    use super::*;

    #[tokio::test]
    async fn only_its_own_token_continues_a_list() {
        let store = Arc::new(InMemory::new());
        for key in ["a/0", "a/1", "a/2", "b"] {
            store.put(&key.into(), "".into()).await.unwrap();
        }
        let paginator = Paginator::new(WholeFolder(Arc::clone(&store) as Arc<dyn ObjectStore>));
        let query = ListQuery { prefix: "a".into(), max_keys: 1, ..ListQuery::default() };
        let token = paginator.page(&query).await.unwrap().token;
        store.delete(&"a/1".into()).await.unwrap();
        let new = ListQuery { start_after: "a/0".into(), max_keys: 9, ..query };
        for (query, keys) in [(new.clone(), "a/2"), (ListQuery { token, ..new }, "a/1 a/2")] {
            let page = paginator.page(&query).await.unwrap();
            let found: Vec<_> = page.entries.into_iter().map(|entry| entry.key).collect();
            assert_eq!((found.join(" ").as_str(), page.token), (keys, None));
        }
    }
}
