//! An `ObjectStore` that reads table files through the server. It supports only range reads.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use object_store::path::Path;
use object_store::{
    Attributes, CopyOptions, Error, Extensions, GetOptions, GetRange, GetResult, GetResultPayload,
    ListResult, MultipartUpload, ObjectMeta, ObjectStore, ObjectStoreExt, PutMultipartOptions, PutOptions,
    PutPayload, PutResult, Result, coalesce_ranges,
};
use query_wire::{Ask, PIECE_BYTES_MAX};

use crate::link::Link;
use crate::table::pieces::{FileRange, Pieces};

pub(crate) const STORE: &str = "daemon://tables";

/// How many read requests for one range may be in flight.
const AHEAD: usize = 4;

/// Two ranges are coalesced if the gap between them is at most this size. A larger gap holds other columns, and reading
/// those costs more than another request.
const GAP_BYTES_MAX: u64 = 32 << 10;

#[derive(Debug)]
pub(crate) struct Store {
    pub(crate) link: Link,
    pub(crate) pieces: Arc<Pieces>,
}

fn refused<T>() -> Result<T> {
    Err(Error::NotSupported { source: "the engine only reads parts of the files of tables".into() })
}

impl Store {
    fn read_range(&self, name: &Path, range: Range<u64>) -> BoxStream<'static, Result<Bytes>> {
        let link = self.link.clone();
        let cache = Arc::clone(&self.pieces);
        let name = name.to_string();
        let end = range.end;
        let read = move |start: u64| {
            let link = link.clone();
            let cache = Arc::clone(&cache);
            let key = FileRange { file: name.clone(), range: start..end.min(start + PIECE_BYTES_MAX as u64) };
            async move {
                if let Some(data) = cache.get(&key) {
                    return Ok(data);
                }
                let data = link
                    .ask(Ask::Read(key.file.clone(), key.range.clone()))
                    .await
                    .map_err(|error| Error::Generic { store: "daemon", source: Box::new(error) })?;
                cache.keep(key, &data);
                Ok(data)
            }
        };
        stream::iter(range.step_by(PIECE_BYTES_MAX)).map(read).buffered(AHEAD).boxed()
    }
}

#[async_trait]
impl ObjectStore for Store {
    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        // The Parquet reader knows each file's size, so it only requests bounded ranges.
        let Some(GetRange::Bounded(range)) = options.range else { return refused() };
        let meta = ObjectMeta {
            location: location.clone(),
            last_modified: chrono::DateTime::UNIX_EPOCH,
            size: range.end,
            e_tag: None,
            version: None,
        };
        let payload = GetResultPayload::Stream(self.read_range(location, range.clone()));
        Ok(GetResult { payload, meta, range, attributes: Attributes::new(), extensions: Extensions::new() })
    }

    async fn get_ranges(&self, location: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        coalesce_ranges(ranges, |range| self.get_range(location, range), GAP_BYTES_MAX).await
    }

    async fn put_opts(&self, _: &Path, _: PutPayload, _: PutOptions) -> Result<PutResult> {
        refused()
    }

    async fn put_multipart_opts(&self, _: &Path, _: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        refused()
    }

    fn delete_stream(&self, _: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        stream::iter([refused()]).boxed()
    }

    fn list(&self, _: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        stream::iter([refused()]).boxed()
    }

    async fn list_with_delimiter(&self, _: Option<&Path>) -> Result<ListResult> {
        refused()
    }

    async fn copy_opts(&self, _: &Path, _: &Path, _: CopyOptions) -> Result<()> {
        refused()
    }
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(STORE)
    }
}
