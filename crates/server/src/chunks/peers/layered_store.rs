//! `LayeredStore`: an object store wrapper that passes GET requests to a `Layer`, which may serve them from elsewhere,
//! such as a peer. All other requests go to the inner store.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use futures_util::stream::BoxStream;
use object_store::path::Path;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};

/// A shared handle to any object store.
pub(crate) type AnyStore = Arc<dyn ObjectStore>;

pub(crate) trait Layer: fmt::Debug + Send + Sync + 'static {
    /// Serves a GET request, either by forwarding it to the wrapped `store` or from elsewhere, such as a peer.
    fn get(
        &self,
        store: &AnyStore,
        location: &Path,
        options: GetOptions,
    ) -> impl Future<Output = Result<GetResult>> + Send;
}

#[derive(Debug)]
pub(crate) struct LayeredStore<L> {
    pub(crate) layer: L,
    pub(crate) store: AnyStore,
}

impl<L> fmt::Display for LayeredStore<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Layered({})", self.store)
    }
}

#[async_trait]
impl<L: Layer> ObjectStore for LayeredStore<L> {
    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        self.layer.get(&self.store, location, options).await
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.store.list(prefix)
    }

    fn list_with_offset(
        &self,
        prefix: Option<&Path>,
        offset: &Path,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        self.store.list_with_offset(prefix, offset)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.store.list_with_delimiter(prefix).await
    }

    async fn put_opts(&self, location: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        self.store.put_opts(location, payload, options).await
    }

    async fn put_multipart_opts(
        &self,
        location: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.store.put_multipart_opts(location, options).await
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        self.store.delete_stream(locations)
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.store.copy_opts(from, to, options).await
    }
}
