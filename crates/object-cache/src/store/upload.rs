//! `Upload`: a multipart upload through a `CachedStore`.

use async_trait::async_trait;
use object_store::path::Path;
use object_store::{MultipartUpload, PutPayload, PutResult, Result, UploadPart};

use crate::store::CachedStore;

/// Wraps an upload, and invalidates the cached version when the upload completes.
#[derive(Debug)]
pub(crate) struct Upload {
    pub(crate) inner: Box<dyn MultipartUpload>,
    pub(crate) store: CachedStore,
    pub(crate) location: Path,
}

#[async_trait]
impl MultipartUpload for Upload {
    fn put_part(&mut self, data: PutPayload) -> UploadPart {
        self.inner.put_part(data)
    }

    async fn complete(&mut self) -> Result<PutResult> {
        let completed = self.inner.complete().await;
        // Also after an error, because only the response may have been lost.
        self.store.record_write(&self.location);
        completed
    }

    async fn abort(&mut self) -> Result<()> {
        self.inner.abort().await
    }
}
