//! The objects that the catalog's answers refer to. They exist only in memory, for as long as a query may
//! read them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use host::Clock;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{GetOptions, GetResult, ObjectStore, ObjectStoreExt, Result};
use tokio::sync::Mutex;

use crate::commands::serve::layered_store::{AnyStore, Layer};

/// How long an object is kept after an answer last named it. Queries end before that, because they cannot
/// read unsealed records for longer either.
const KEPT_FOR: Duration = Duration::from_mins(15);

/// The objects that the catalog made for a bucket. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(in crate::commands::serve) struct Files {
    made: Arc<InMemory>,
    /// When an answer last named each of the made objects.
    named: Arc<Mutex<HashMap<Path, Duration>>>,
}

impl Files {
    /// Keeps the objects that an answer is about to name, and removes those that no answer has named for
    /// [`KEPT_FOR`].
    pub(super) async fn keep(&self, objects: Vec<(Path, Bytes)>) -> Result<()> {
        let now = Clock::system().monotonic();
        // Locked to the end, because two answers may name the same object.
        let mut named = self.named.lock().await;
        for (path, bytes) in objects {
            if !named.contains_key(&path) {
                self.made.put(&path, bytes.into()).await?;
            }
            named.insert(path, now);
        }
        for (path, _) in named.extract_if(|_, at| now.saturating_sub(*at) > KEPT_FOR) {
            self.made.delete(&path).await?;
        }
        Ok(())
    }
}

impl Layer for Files {
    async fn get(&self, store: &AnyStore, location: &Path, options: GetOptions) -> Result<GetResult> {
        match self.made.get_opts(location, options.clone()).await {
            Err(object_store::Error::NotFound { .. }) => store.get_opts(location, options).await,
            found => found,
        }
    }
}
