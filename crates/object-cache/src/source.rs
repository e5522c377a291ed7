//! `Source`: the store behind a cache. Its requests end when it is found to be away.

use std::sync::Arc;
use std::time::Duration;

use buckets::{Outage, probe};
use host::Clock;
use object_store::path::Path;
use object_store::{GetOptions, GetResult, ObjectMeta, ObjectStore, Result};

/// If the store needs longer for an answer, a second request checks whether it answers at all.
const PROBE_AFTER: Duration = Duration::from_secs(2);

/// Cloning is cheap.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) store: Arc<dyn ObjectStore>,
    pub(crate) outage: Arc<Outage>,
    pub(crate) clock: Clock,
}

impl Source {
    /// Asks for an object. Returns `None` while the store is away.
    pub(crate) async fn ask(&self, location: &Path, options: GetOptions) -> Option<Result<GetResult>> {
        let call = self.get(location, options);
        self.outage.ask(|| self.clock.monotonic(), PROBE_AFTER, call, || probe(&*self.store)).await
    }

    /// Asks for bytes of a known version. That is briefly tried during an outage too, because the store may be
    /// a layer that has them from elsewhere.
    pub(crate) async fn fetch(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        let answer = if self.outage.is_away() {
            tokio::time::timeout(PROBE_AFTER, self.get(location, options)).await.ok()
        } else {
            self.ask(location, options).await
        };
        answer.unwrap_or_else(|| Err(self.outage.error()))
    }

    async fn get(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        let answer = self.store.get_opts(location, options).await?;
        Ok(GetResult { meta: without_empty_tag(answer.meta), ..answer })
    }
}

/// Removes an empty tag, because it tells no versions apart.
pub(crate) fn without_empty_tag(mut meta: ObjectMeta) -> ObjectMeta {
    meta.e_tag.take_if(|tag| tag.trim_start_matches("W/").trim_matches(['"', ' ']).is_empty());
    meta
}
