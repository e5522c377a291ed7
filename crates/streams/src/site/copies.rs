//! `TableCache`: lets erasures and removals evict table files from the server's caches.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::locked;

use crate::error::Error;

/// The server's cached copies of table files.
pub trait TableCopies: fmt::Debug + Send + Sync {
    /// Evicts the objects below a folder of the store. Files that are not in the store may stay if a query has obtained
    /// them within `age_max`. May block.
    ///
    /// # Errors
    /// Disk errors.
    fn forget(&self, folder: &str, age_max: Duration) -> std::io::Result<()>;

    /// Closes the store files that are kept open between queries. A deleted file uses disk space while it is open.
    fn close_files(&self) {}
}

#[derive(Debug)]
pub(crate) struct Copies {
    namespace: String,
    /// `None` during startup, until the cache is open.
    known: Mutex<Option<Arc<dyn TableCopies>>>,
}

impl Copies {
    pub(crate) fn new(namespace: &str) -> Copies {
        Copies { namespace: namespace.to_owned(), known: Mutex::default() }
    }

    pub(crate) fn set(&self, cache: Arc<dyn TableCopies>) {
        *locked(&self.known) = Some(cache);
    }

    pub(crate) fn close_files(&self) {
        if let Some(cache) = &*locked(&self.known) {
            cache.close_files();
        }
    }

    pub(crate) fn forget(&self, folder: &str, age_max: Duration) -> Result<(), Error> {
        let cache = locked(&self.known).clone();
        let Some(cache) = cache else { return Err(Error::Later("the cache is not open yet".to_owned())) };
        Ok(cache.forget(&format!("{}/{folder}", self.namespace), age_max)?)
    }
}
