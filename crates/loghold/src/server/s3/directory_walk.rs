//! Lists a [`Directory`] in the order of its keys. The memory for that does not grow with a folder.

use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::Once;
use std::time::Duration;

use buckets::{Line, Listed, Query};
use futures_util::future::BoxFuture;
use object_cache::FRESH;
use s3_endpoint::Walk;
use tokio::task::spawn_blocking;

use crate::server::s3::directory::{Directory, described, is_below, is_missing, store_error};

/// Each look at a folder reads all of its names. So a list that is continued gets this many lines at once.
const AHEAD: usize = 32_000;

/// The fewest names that one look at a folder keeps.
const NAMES_MIN: usize = 1_000;

impl Walk for Directory {
    fn lines<'a>(&'a self, query: &'a Query, count: usize) -> BoxFuture<'a, object_store::Result<Vec<Line>>> {
        let (directory, own) = (self.clone(), query.clone());
        let walk = move || {
            let walking = Walking {
                directory: directory.clone(),
                query: own.clone(),
                count,
                lines: Vec::new(),
                above: Vec::new(),
            };
            let lines = walking.all().map_err(|error| store_error(&own.prefix, error));
            directory.expect_there().and(lines)
        };
        Box::pin(async { spawn_blocking(walk).await? })
    }

    fn ahead(&self, query: &Query) -> (usize, Duration) {
        (if query.token.is_some() { AHEAD } else { 0 }, FRESH)
    }
}

struct Walking {
    directory: Directory,
    query: Query,
    count: usize,
    lines: Vec<Line>,
    /// The device and inode of each folder that leads here. A link to one of them would never end.
    above: Vec<(u64, u64)>,
}

impl Walking {
    fn all(mut self) -> io::Result<Vec<Line>> {
        let prefix = self.query.prefix.clone();
        let mut folders = prefix.match_indices('/').filter_map(|(at, _)| prefix.get(..=at));
        let last = folders.next_back().unwrap_or_default();
        if !last.is_empty() {
            if !last.strip_suffix('/').is_some_and(is_below) {
                return Ok(Vec::new());
            }
            for folder in [""].into_iter().chain(folders) {
                if !self.enter(folder)? {
                    return Ok(Vec::new());
                }
            }
        }
        if self.enter(last)? {
            self.visit(last)?;
            self.mark_if_empty(last)?;
        }
        Ok(self.lines)
    }

    /// Returns true if there is such a folder, and it does not lead back to one above it.
    fn enter(&mut self, folder: &str) -> io::Result<bool> {
        let found = if_there(self.directory.root.join(folder).metadata())?.filter(std::fs::Metadata::is_dir);
        let new = found.map(|found| (found.dev(), found.ino())).filter(|own| !self.above.contains(own));
        self.above.extend(new);
        Ok(new.is_some())
    }

    /// An empty folder is a line in the list of its parent. Its own list has a marker, so that clients find it.
    fn mark_if_empty(&mut self, folder: &str) -> io::Result<()> {
        if self.lines.is_empty()
            && self.query.after.is_empty()
            && self.query.prefix == folder
            && !folder.is_empty()
            && self.query.delimiter == "/"
        {
            let object = Listed { size: 0, ..described(&self.directory.root.join(folder).metadata()?) };
            self.lines.push(Line { key: folder.to_owned(), object: Some(object) });
        }
        Ok(())
    }

    fn visit(&mut self, folder: &str) -> io::Result<()> {
        let mut from = String::new();
        loop {
            let most = (self.count - self.lines.len()).max(NAMES_MIN);
            let keys = self.next_keys(folder, &from, most)?;
            let is_all = keys.len() < most;
            for key in keys {
                if self.lines.len() >= self.count {
                    return Ok(());
                }
                self.add(&key)?;
                from = key;
            }
            if is_all || self.lines.len() >= self.count {
                return Ok(());
            }
        }
    }

    fn add(&mut self, key: &str) -> io::Result<()> {
        let object = if !key.ends_with('/') {
            let Some(file) = if_there(self.directory.root.join(key).metadata())? else { return Ok(()) };
            Some(described(&file))
        } else if self.query.delimiter == "/" {
            None
        } else {
            if self.enter(key)? {
                self.visit(key)?;
                self.above.pop();
            }
            return Ok(());
        };
        let line = self.query.line_for(Line { key: key.to_owned(), object });
        self.lines.extend(line.filter(|line| self.lines.last().is_none_or(|last| last.key != line.key)));
        Ok(())
    }

    /// Returns the first keys of a folder after `from` that matter to the list. Those of folders end with a slash.
    #[expect(
        clippy::disallowed_methods,
        reason = "a disk of ours follows no links, and returns all names at once"
    )]
    fn next_keys(&self, folder: &str, from: &str, most: usize) -> io::Result<BTreeSet<String>> {
        static HAS_WARNED: Once = Once::new();
        let (mut keys, Query { prefix, after, .. }) = (BTreeSet::<String>::new(), &self.query);
        for entry in if_there(std::fs::read_dir(self.directory.root.join(folder)))?.into_iter().flatten() {
            let entry = entry?;
            let Some(mut key) = entry.file_name().to_str().map(|name| [folder, name].concat()) else {
                let what = "a directory has names that are not UTF-8, such as this one, and they are left out of lists";
                HAS_WARNED.call_once(|| tracing::warn!(name = ?entry.path(), "{what}"));
                continue;
            };
            if !key.starts_with(prefix)
                || (keys.len() >= most && keys.last().is_some_and(|last| key >= *last))
            {
                continue;
            }
            let kind = match if_there(entry.file_type())? {
                Some(kind) if kind.is_symlink() => {
                    if_there(entry.path().metadata())?.map(|found| found.file_type())
                }
                kind => kind,
            };
            let Some(kind) = kind.filter(|kind| kind.is_dir() || kind.is_file()) else { continue };
            key.extend(kind.is_dir().then_some('/'));
            if key.as_str() > from && (key > *after || (kind.is_dir() && after.starts_with(&key))) {
                keys.insert(key);
            }
            if keys.len() > most {
                keys.pop_last();
            }
        }
        Ok(keys)
    }
}

/// Files come and go while they are listed, and links may lead nowhere.
fn if_there<T>(found: io::Result<T>) -> io::Result<Option<T>> {
    found.map(Some).or_else(|error| if is_missing(&error) { Ok(None) } else { Err(error) })
}
