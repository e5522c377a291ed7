//! `Lister`: makes the pages of a bucket's lists. `Walked` makes them for a store that has no pages of its own.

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

/// How the tokens of a [`Walked`] begin.
const TOKEN: &str = "walk ";

/// The highest number of lines that wait for their page, in all lists together, and the highest number of lists.
const WAITING_MAX: usize = 400_000;
const LISTS_MAX: usize = 64;

/// Makes the pages of a bucket's lists.
pub trait Lister: fmt::Debug + Send + Sync + 'static {
    /// Returns one page. With a token, `after` is the last key of the page before.
    fn page<'a>(&'a self, query: &'a Query) -> BoxFuture<'a, Result<Page>>;
}

/// Finds the lines of a list in a store that has no pages.
pub trait Walk: fmt::Debug + Send + Sync + 'static {
    /// Returns the first `count` lines of a list in the order of their keys, or all if there are fewer.
    fn lines<'a>(&'a self, query: &'a Query, count: usize) -> BoxFuture<'a, Result<Vec<Line>>>;

    /// Returns how many lines to find for a page and those that follow it, and how long they may wait.
    fn ahead(&self, query: &Query) -> (usize, Duration);
}

/// Cuts the lines of a [`Walk`] into pages. The lines after a page wait for the token of that page, so no other
/// list gets them.
#[derive(Debug)]
pub struct Walked<W> {
    walk: W,
    /// The oldest first.
    rests: Mutex<VecDeque<(Query, Rest)>>,
    clock: Clock,
}

#[derive(Debug)]
struct Rest {
    lines: VecDeque<Line>,
    /// Whether the list ends with them.
    is_all: bool,
    until: Duration,
}

/// Returns true for a token that a [`Walked`] has made.
pub fn is_token_of_a_walk(token: &str) -> bool {
    token.starts_with(TOKEN)
}

impl<W: Walk> Walked<W> {
    /// Makes pages of the lines of this walk.
    pub fn new(walk: W) -> Walked<W> {
        Walked { walk, rests: Mutex::default(), clock: Clock::system() }
    }

    fn take_rest(&self, query: &Query) -> Option<Rest> {
        let mut rests = locked(&self.rests);
        rests.retain(|(_, rest)| self.clock.monotonic() < rest.until);
        let place = rests.iter().position(|(next, _)| *next == Query { lines_max: 0, ..query.clone() })?;
        rests
            .remove(place)
            .map(|(_, rest)| rest)
            .filter(|rest| rest.is_all || rest.lines.len() > query.lines_max)
    }

    fn keep_rest(&self, next: Query, rest: Rest) {
        let mut rests = locked(&self.rests);
        rests.push_back((next, rest));
        while rests.len() > LISTS_MAX
            || rests.iter().map(|(_, rest)| rest.lines.capacity()).sum::<usize>() > WAITING_MAX
        {
            rests.pop_front();
        }
    }

    async fn cut(&self, query: &Query) -> Result<Page> {
        let mut rest = if let Some(rest) = self.take_rest(query) {
            rest
        } else {
            let ((ahead, time), began) = (self.walk.ahead(query), self.clock.monotonic());
            let count = if query.needs_order { 0 } else { ahead }.max(query.lines_max + 1);
            let lines = self.walk.lines(query, count).await?;
            Rest { is_all: lines.len() < count, lines: lines.into(), until: began + time }
        };
        let lines: Vec<Line> = rest.lines.drain(..query.lines_max.min(rest.lines.len())).collect();
        let last = lines.last().map(|line| line.key.clone());
        let token = (!rest.lines.is_empty()).then(|| format!("{TOKEN}{:x}", RandomState::new().hash_one(())));
        if let Some(after) = last.clone().filter(|_| token.is_some() && !query.needs_order) {
            self.keep_rest(Query { after, token: token.clone(), lines_max: 0, ..query.clone() }, rest);
        }
        Ok(Page { lines, token, last })
    }
}

impl<W: Walk> Lister for Walked<W> {
    fn page<'a>(&'a self, query: &'a Query) -> BoxFuture<'a, Result<Page>> {
        Box::pin(self.cut(query))
    }
}

/// Walks any store by reading the whole folder in which a prefix ends.
#[derive(Debug)]
pub struct WholeFolder(pub Arc<dyn ObjectStore>);

impl WholeFolder {
    async fn first(&self, query: &Query, count: usize) -> Result<Vec<Line>> {
        let folder = query.prefix.rsplit_once('/').map_or("", |(folder, _)| folder);
        let Ok(folder) = Path::parse(folder) else { return Ok(Vec::new()) };
        let folder = Some(&folder).filter(|folder| !folder.as_ref().is_empty());
        let mut first = BTreeMap::new();
        let mut add = |line: Line| {
            first.extend(query.line_for(line).map(|line| (line.key, line.object)));
            if first.len() > count {
                first.pop_last();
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
        Ok(first.into_iter().map(|(key, object)| Line { key, object }).collect())
    }
}

impl Walk for WholeFolder {
    fn lines<'a>(&'a self, query: &'a Query, count: usize) -> BoxFuture<'a, Result<Vec<Line>>> {
        Box::pin(self.first(query, count))
    }

    /// All pages come from one look at the store, because the files of a live dataset only fit together then.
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
        let walked = Walked::new(WholeFolder(Arc::clone(&store) as Arc<dyn ObjectStore>));
        let query = Query { prefix: "a".into(), lines_max: 1, ..Query::default() };
        let token = walked.page(&query).await.unwrap().token;
        store.delete(&"a/1".into()).await.unwrap();
        let new = Query { after: "a/0".into(), lines_max: 9, ..query };
        for (query, keys) in [(new.clone(), "a/2"), (Query { token, ..new }, "a/1 a/2")] {
            let page = walked.page(&query).await.unwrap();
            let found: Vec<_> = page.lines.into_iter().map(|line| line.key).collect();
            assert_eq!((found.join(" ").as_str(), page.token), (keys, None));
        }
    }
}
