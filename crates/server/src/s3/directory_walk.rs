//! Lists a [`Directory`] in key order. Memory use does not depend on the size of a folder.

use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::Once;
use std::time::Duration;

use buckets::{ListEntry, ListQuery, ListedObject};
use futures_util::future::BoxFuture;
use object_cache::FRESH;
use s3_endpoint::Walk;
use tokio::task::spawn_blocking;

use crate::s3::directory::{Directory, is_missing, is_safe_key, listing_metadata, store_error};

/// How many entries a paginated listing reads ahead. Every scan of a folder reads all its names, so one scan should
/// serve many pages.
const READ_AHEAD_ENTRIES: usize = 32_000;

/// The minimum number of file names that a listing keeps in memory from one read of a folder.
const NAMES_MIN: usize = 1_000;

impl Walk for Directory {
    fn entries<'a>(
        &'a self,
        query: &'a ListQuery,
        count: usize,
    ) -> BoxFuture<'a, object_store::Result<Vec<ListEntry>>> {
        let directory = self.clone();
        let query = query.clone();
        let walk = move || {
            let walker = DirectoryWalker {
                directory: directory.clone(),
                query: query.clone(),
                count,
                entries: Vec::new(),
                ancestors: Vec::new(),
            };
            let entries = walker.run().map_err(|error| store_error(&query.prefix, error));
            directory.ensure_exists().and(entries)
        };
        Box::pin(async { spawn_blocking(walk).await? })
    }

    fn read_ahead(&self, query: &ListQuery) -> (usize, Duration) {
        (if query.token.is_some() { READ_AHEAD_ENTRIES } else { 0 }, FRESH)
    }
}

struct DirectoryWalker {
    directory: Directory,
    query: ListQuery,
    count: usize,
    entries: Vec<ListEntry>,
    /// The folders on the path to the current one, for detecting symlink cycles.
    ancestors: Vec<FolderId>,
}

#[derive(PartialEq, Eq)]
struct FolderId {
    device: u64,
    inode: u64,
}

impl DirectoryWalker {
    fn run(mut self) -> io::Result<Vec<ListEntry>> {
        let prefix = self.query.prefix.clone();
        let mut folders = prefix.match_indices('/').filter_map(|(at, _)| prefix.get(..=at));
        let last = folders.next_back().unwrap_or_default();
        if !last.is_empty() {
            if !last.strip_suffix('/').is_some_and(is_safe_key) {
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
        Ok(self.entries)
    }

    /// Pushes `folder` onto the ancestor stack. Returns false if it does not exist, or if it would form a symlink
    /// cycle.
    fn enter(&mut self, folder: &str) -> io::Result<bool> {
        let Some(metadata) = ignore_missing(self.directory.root.join(folder).metadata())? else {
            return Ok(false);
        };
        let id = FolderId { device: metadata.dev(), inode: metadata.ino() };
        if !metadata.is_dir() || self.ancestors.contains(&id) {
            return Ok(false);
        }
        self.ancestors.push(id);
        Ok(true)
    }

    /// Lists an empty folder as a zero-byte object whose key is the folder's (an S3 folder marker). The parent's
    /// listing shows that folder, so clients expect it to exist.
    fn mark_if_empty(&mut self, folder: &str) -> io::Result<()> {
        if self.entries.is_empty()
            && self.query.start_after.is_empty()
            && self.query.prefix == folder
            && !folder.is_empty()
            && self.query.delimiter == "/"
        {
            let object =
                ListedObject { size: 0, ..listing_metadata(&self.directory.root.join(folder).metadata()?) };
            self.entries.push(ListEntry { key: folder.to_owned(), object: Some(object) });
        }
        Ok(())
    }

    fn visit(&mut self, folder: &str) -> io::Result<()> {
        let mut from = String::new();
        loop {
            let limit = (self.count - self.entries.len()).max(NAMES_MIN);
            let keys = self.next_keys(folder, &from, limit)?;
            let is_complete = keys.len() < limit;
            for key in keys {
                if self.entries.len() >= self.count {
                    return Ok(());
                }
                self.add(&key)?;
                from = key;
            }
            if is_complete || self.entries.len() >= self.count {
                return Ok(());
            }
        }
    }

    fn add(&mut self, key: &str) -> io::Result<()> {
        let object = if !key.ends_with('/') {
            let Some(file) = ignore_missing(self.directory.root.join(key).metadata())? else { return Ok(()) };
            Some(listing_metadata(&file))
        } else if self.query.delimiter == "/" {
            None
        } else {
            if self.enter(key)? {
                self.visit(key)?;
                self.ancestors.pop();
            }
            return Ok(());
        };
        if let Some(entry) = self.query.entry_for(ListEntry { key: key.to_owned(), object })
            && self.entries.last().is_none_or(|last| last.key != entry.key)
        {
            self.entries.push(entry);
        }
        Ok(())
    }

    /// Returns a folder's first `limit` keys after `from` that are relevant to the S3 list request. Keys of subfolders
    /// end with a slash.
    #[expect(
        clippy::disallowed_methods,
        reason = "`host::Disk` does not follow symlinks, and returns all names at once"
    )]
    fn next_keys(&self, folder: &str, from: &str, limit: usize) -> io::Result<BTreeSet<String>> {
        static HAS_WARNED: Once = Once::new();
        let ListQuery { prefix, start_after: after, .. } = &self.query;
        let mut keys = BTreeSet::<String>::new();
        let Some(entries) = ignore_missing(std::fs::read_dir(self.directory.root.join(folder)))? else {
            return Ok(keys);
        };

        for entry in entries {
            let entry = entry?;
            let Some(mut key) = entry.file_name().to_str().map(|name| [folder, name].concat()) else {
                let message = "a directory contains names that are not UTF-8, such as this one, which are \
                               omitted from listings";
                HAS_WARNED.call_once(|| tracing::warn!(name = ?entry.path(), "{message}"));
                continue;
            };
            if !key.starts_with(prefix)
                || (keys.len() >= limit && keys.last().is_some_and(|last| key >= *last))
            {
                continue;
            }

            let kind = match ignore_missing(entry.file_type())? {
                Some(kind) if kind.is_symlink() => {
                    ignore_missing(entry.path().metadata())?.map(|found| found.file_type())
                }
                kind => kind,
            };
            let Some(kind) = kind.filter(|kind| kind.is_dir() || kind.is_file()) else { continue };

            if kind.is_dir() {
                key.push('/');
            }
            if key.as_str() > from && (key > *after || (kind.is_dir() && after.starts_with(&key))) {
                keys.insert(key);
            }
            if keys.len() > limit {
                keys.pop_last();
            }
        }
        Ok(keys)
    }
}

/// Turns "not found" into `None`: files can disappear during a listing, and symlinks can dangle.
fn ignore_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if is_missing(&error) => Ok(None),
        Err(error) => Err(error),
    }
}
