//! `Lister` produces the pages of a bucket's listings. `Paginator` implements it for stores without native pagination.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use buckets::{Line, Page, Query};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use host::{Clock, locked};
use object_store::path::Path;
use object_store::{Error, ObjectStore, Result};

/// The prefix of the continuation tokens that a [`Walked`] issues.
const TOKEN: &str = "walk ";

/// The limits on read-ahead: buffered entries across all listings, and the number of buffered listings.
const WAITING_MAX: usize = 400_000;
const LISTS_MAX: usize = 64;

/// Produces the pages of a bucket's listings.
pub trait Lister: fmt::Debug + Send + Sync + 'static {
    /// Returns one page. If the query has a continuation token, its `after` is the last key of the previous page.
    fn page<'a>(&'a self, query: &'a Query) -> BoxFuture<'a, Result<Page>>;
}

/// Enumerates the entries of a listing in a store without native pagination.
pub trait Walk: fmt::Debug + Send + Sync + 'static {
    /// Returns up to `count` entries from the start of the listing, in key order.
    fn lines<'a>(&'a self, query: &'a Query, count: usize) -> BoxFuture<'a, Result<Vec<Line>>>;

    /// Returns how many entries to read ahead for later pages, and how long they may stay buffered.
    fn ahead(&self, query: &Query) -> (usize, Duration);
}

/// Splits the entries of a [`Walk`] into pages. Entries that were read ahead are buffered under the page's continuation
/// token, so no other listing gets them.
#[derive(Debug)]
pub struct Walked<W> {
    walk: W,
    /// The read-ahead buffers, oldest first, each with the query that continues it.
    rests: Mutex<VecDeque<(Query, Rest)>>,
    clock: Clock,
}

#[derive(Debug)]
struct Rest {
    lines: VecDeque<Line>,
    /// Whether these entries reach the end of the listing.
    is_all: bool,
    until: Duration,
}

/// Returns whether a continuation token was issued by a [`Walked`].
pub fn is_token_of_a_walk(token: &str) -> bool {
    token.starts_with(TOKEN)
}

impl<W: Walk> Walked<W> {
    /// Creates a paginator over the entries of `walk`.
    pub fn new(walk: W) -> Walked<W> {
        Walked { walk, rests: Mutex::default(), clock: Clock::system() }
    }

    fn take_rest(&self, query: &Query) -> Option<Rest> {
        let mut buffers = locked(&self.rests);
        buffers.retain(|(_, buffer)| self.clock.monotonic() < buffer.until);
        let index = buffers.iter().position(|(next, _)| *next == Query { lines_max: 0, ..query.clone() })?;
        buffers
            .remove(index)
            .map(|(_, buffer)| buffer)
            .filter(|buffer| buffer.is_all || buffer.lines.len() > query.lines_max)
    }

    fn keep_rest(&self, next: Query, buffer: Rest) {
        let mut buffers = locked(&self.rests);
        buffers.push_back((next, buffer));
        while buffers.len() > LISTS_MAX
            || buffers.iter().map(|(_, buffer)| buffer.lines.capacity()).sum::<usize>() > WAITING_MAX
        {
            buffers.pop_front();
        }
    }

    async fn cut(&self, query: &Query) -> Result<Page> {
        let mut buffer = if let Some(buffer) = self.take_rest(query) {
            buffer
        } else {
            let (ahead, lifetime) = self.walk.ahead(query);
            let started_at = self.clock.monotonic();
            let count = if query.needs_order { 0 } else { ahead }.max(query.lines_max + 1);
            let lines = self.walk.lines(query, count).await?;
            Rest { is_all: lines.len() < count, lines: lines.into(), until: started_at + lifetime }
        };
        let lines: Vec<Line> = buffer.lines.drain(..query.lines_max.min(buffer.lines.len())).collect();
        let last = lines.last().map(|line| line.key.clone());
        let token =
            (!buffer.lines.is_empty()).then(|| format!("{TOKEN}{:x}", RandomState::new().hash_one(())));
        if token.is_some()
            && !query.needs_order
            && let Some(after) = last.clone()
        {
            self.keep_rest(Query { after, token: token.clone(), lines_max: 0, ..query.clone() }, buffer);
        }
        Ok(Page { lines, token, last })
    }
}

impl<W: Walk> Lister for Walked<W> {
    fn page<'a>(&'a self, query: &'a Query) -> BoxFuture<'a, Result<Page>> {
        Box::pin(self.cut(query))
    }
}

/// Lists any object store by reading the whole folder that contains the prefix.
#[derive(Debug)]
pub struct WholeFolder(pub Arc<dyn ObjectStore>);

impl WholeFolder {
    async fn first(&self, query: &Query, count: usize) -> Result<Vec<Line>> {
        let folder = query.prefix.rsplit_once('/').map_or("", |(folder, _)| folder);
        let Ok(folder) = Path::parse(folder) else { return Ok(Vec::new()) };
        let folder = Some(&folder).filter(|folder| !folder.as_ref().is_empty());
        let mut entries = BTreeMap::new();
        let mut add = |entry: Line| {
            entries.extend(query.line_for(entry).map(|entry| (entry.key, entry.object)));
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
                    .map(|folder| Line { key: format!("{folder}/"), object: None });
                folders.chain(found.objects.into_iter().map(Line::from)).for_each(add);
            }
            // A key that is not a plain path must not hide the others.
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
        Ok(entries.into_iter().map(|(key, object)| Line { key, object }).collect())
    }
}

impl Walk for WholeFolder {
    fn lines<'a>(&'a self, query: &'a Query, count: usize) -> BoxFuture<'a, Result<Vec<Line>>> {
        Box::pin(self.first(query, count))
    }

    /// Reads far ahead, because the files of a live dataset are only consistent if all pages come from one listing.
    fn ahead(&self, _: &Query) -> (usize, Duration) {
        (WAITING_MAX / 2, Duration::from_mins(1))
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
        let paginator = Walked::new(WholeFolder(Arc::clone(&store) as Arc<dyn ObjectStore>));
        let query = Query { prefix: "a".into(), lines_max: 1, ..Query::default() };
        let token = paginator.page(&query).await.unwrap().token;
        store.delete(&"a/1".into()).await.unwrap();
        let new = Query { after: "a/0".into(), lines_max: 9, ..query };
        for (query, keys) in [(new.clone(), "a/2"), (Query { token, ..new }, "a/1 a/2")] {
            let page = paginator.page(&query).await.unwrap();
            let found: Vec<_> = page.lines.into_iter().map(|line| line.key).collect();
            assert_eq!((found.join(" ").as_str(), page.token), (keys, None));
        }
    }
}
