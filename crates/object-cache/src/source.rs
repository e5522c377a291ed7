//! `Source`: the object store behind a cache. Requests go through a circuit breaker (`Outage`), which fails them at
//! once while the store is unreachable (*away*). A *probe* is a cheap request that tests whether the store responds.

use std::sync::Arc;
use std::time::Duration;

use buckets::{Outage, probe};
use host::Clock;
use object_store::path::Path;
use object_store::{GetOptions, GetResult, ObjectMeta, ObjectStore, Result};

/// If a response takes longer than this, a probe checks whether the store is reachable.
const PROBE_AFTER: Duration = Duration::from_secs(2);

/// Cloning is cheap.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) store: Arc<dyn ObjectStore>,
    pub(crate) outage: Arc<Outage>,
    pub(crate) clock: Clock,
}

impl Source {
    /// Sends a request through the circuit breaker. Returns `None` if the store is unreachable.
    pub(crate) async fn request(&self, location: &Path, options: GetOptions) -> Option<Result<GetResult>> {
        let call = self.get(location, options);
        self.outage.ask(|| self.clock.monotonic(), PROBE_AFTER, call, || probe(&*self.store)).await
    }

    /// Requests bytes of a known version. This is briefly tried even during an outage, because the store may be a layer
    /// that can get the bytes from elsewhere.
    pub(crate) async fn fetch(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        let response = if self.outage.is_away() {
            tokio::time::timeout(PROBE_AFTER, self.get(location, options)).await.ok()
        } else {
            self.request(location, options).await
        };
        response.unwrap_or_else(|| Err(self.outage.error()))
    }

    async fn get(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        let response = self.store.get_opts(location, options).await?;
        Ok(GetResult { meta: without_empty_etag(response.meta), ..response })
    }
}

/// Removes an empty `ETag`, because it cannot distinguish versions.
pub(crate) fn without_empty_etag(mut meta: ObjectMeta) -> ObjectMeta {
    meta.e_tag.take_if(|tag| tag.trim_start_matches("W/").trim_matches(['"', ' ']).is_empty());
    meta
}
