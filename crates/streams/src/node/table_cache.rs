//! `TableCache`: lets the sealer fill the server's caches with table files, and erasures and removals evict them.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use chunk_store::ReadBack;
use host::locked;

use crate::error::Error;

/// The server's cached copies of table files.
pub trait TableCache: fmt::Debug + Send + Sync {
    /// Evicts the cached objects below a folder of the store. Snapshot files that exist only on this server, such as
    /// the Parquet parts of unsealed records, may stay if a query has obtained them within `age_max`. May block.
    ///
    /// # Errors
    /// Disk errors.
    fn evict(&self, folder: &str, age_max: Duration) -> std::io::Result<()>;

    /// Closes the store files that are kept open between queries. A deleted file uses disk space while it is open.
    fn close_files(&self) {}

    /// Reads a new object of the store into the cache, and returns its digest as [`ReadBack::digest`] does. May block.
    fn fill(&self, _key: &str, _bytes: u64) -> Option<String> {
        None
    }
}

#[derive(Debug)]
pub(crate) struct TableCacheHandle {
    namespace: String,
    /// `None` during startup, until the cache is open.
    cache: Arc<Mutex<Option<Arc<dyn TableCache>>>>,
}

#[derive(Debug)]
struct FillCache {
    folder: String,
    cache: Arc<Mutex<Option<Arc<dyn TableCache>>>>,
}

impl ReadBack for FillCache {
    fn digest(&self, name: &str, bytes: u64) -> Option<String> {
        let cache = locked(&self.cache).clone()?;
        cache.fill(&format!("{}/{name}", self.folder), bytes)
    }
}

impl TableCacheHandle {
    pub(crate) fn new(namespace: &str) -> TableCacheHandle {
        TableCacheHandle { namespace: namespace.to_owned(), cache: Arc::default() }
    }

    pub(crate) fn set(&self, cache: Arc<dyn TableCache>) {
        *locked(&self.cache) = Some(cache);
    }

    /// Returns what fills the cache with the new files in a table's folder.
    pub(crate) fn read_back(&self, folder: &str) -> Arc<dyn ReadBack> {
        Arc::new(FillCache { folder: format!("{}/{folder}", self.namespace), cache: Arc::clone(&self.cache) })
    }

    pub(crate) fn close_files(&self) {
        if let Some(cache) = &*locked(&self.cache) {
            cache.close_files();
        }
    }

    pub(crate) fn evict(&self, folder: &str, age_max: Duration) -> Result<(), Error> {
        let cache = locked(&self.cache).clone();
        let Some(cache) = cache else {
            return Err(Error::unavailable("the cache is not open yet"));
        };
        Ok(cache.evict(&format!("{}/{folder}", self.namespace), age_max)?)
    }
}
