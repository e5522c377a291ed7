//! `Copies`: the way to a daemon's copies of the files of its tables, such as those in its cache.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::locked;

use crate::error::Error;

/// The copies that a daemon has of a table's files.
pub trait TableCopies: fmt::Debug + Send + Sync {
    /// Removes those of the objects in a folder of the store. Files that a query has got within `age_max` may stay if
    /// the store does not have them. It may block the thread.
    ///
    /// # Errors
    /// Those of the disk.
    fn forget(&self, folder: &str, age_max: Duration) -> std::io::Result<()>;

    /// Closes the files of the store that stay open between queries. A deleted file takes space while it is open.
    fn close_files(&self) {}
}

#[derive(Debug)]
pub(crate) struct Copies {
    namespace: String,
    /// `None` while the daemon starts.
    known: Mutex<Option<Arc<dyn TableCopies>>>,
}

impl Copies {
    pub(crate) fn new(namespace: &str) -> Copies {
        Copies { namespace: namespace.to_owned(), known: Mutex::default() }
    }

    pub(crate) fn set(&self, copies: Arc<dyn TableCopies>) {
        *locked(&self.known) = Some(copies);
    }

    pub(crate) fn close_files(&self) {
        if let Some(known) = &*locked(&self.known) {
            known.close_files();
        }
    }

    pub(crate) fn forget(&self, folder: &str, age_max: Duration) -> Result<(), Error> {
        let known = locked(&self.known)
            .clone()
            .ok_or_else(|| Error::Later("the cache is not open yet".to_owned()))?;
        Ok(known.forget(&format!("{}/{folder}", self.namespace), age_max)?)
    }
}
