//! An `ObjectStore` that reads table files through the server. It supports only range reads.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use datafusion::physical_plan::metrics::Count;
use futures_util::StreamExt;
use futures_util::future::try_join_all;
use futures_util::stream::{self, BoxStream};
use object_store::path::Path;
use object_store::{
    Attributes, CopyOptions, Error, Extensions, GetOptions, GetRange, GetResult, GetResultPayload,
    ListResult, MultipartUpload, ObjectMeta, ObjectStore, ObjectStoreExt, PutMultipartOptions, PutOptions,
    PutPayload, PutResult, Result, coalesce_ranges, collect_bytes,
};
use query_wire::{EngineRequest, PAYLOAD_BYTES_MAX, READ_RANGES_MAX};

use crate::ipc::ServerLink;
use crate::table::checksums::FileChecksums;
use crate::table::range_cache::{FileRange, RangeCache};

pub(super) const STORE_URL: &str = "daemon://tables";

/// A large range is split into several read requests to the server. This many of them may be in flight.
const READS_IN_FLIGHT: usize = 32;

/// A cached part of a range leaves room in its request for the rest of its first and last block.
const PART_BYTES: usize = PAYLOAD_BYTES_MAX - (32 << 10);

/// Two ranges are coalesced if the gap between them is at most this size. A larger gap holds other columns, and reading
/// those costs more than another request.
const COALESCE_GAP_BYTES_MAX: u64 = 32 << 10;

/// Each scan has its own.
#[derive(Clone, Debug)]
pub(crate) struct ServerStore {
    pub(crate) link: ServerLink,
    pub(super) cache: Arc<RangeCache>,
    pub(super) files: Arc<FileChecksums>,
    /// What the server has downloaded from a bucket for the scan.
    pub(crate) downloaded_bytes: Count,
}

fn not_supported<T>() -> Result<T> {
    Err(Error::NotSupported { source: "the engine can only read byte ranges of table files".into() })
}

impl ServerStore {
    /// Returns the bytes of many small ranges of the same length, one after the other. The caller must verify them.
    pub(crate) async fn read_small_ranges(&self, name: &Path, ranges: &[Range<u64>]) -> Result<Vec<u8>> {
        let range_bytes = ranges.first().map_or(1, |range| range.end - range.start);
        let fitting =
            usize::try_from(PAYLOAD_BYTES_MAX as u64 / range_bytes).unwrap_or(0).clamp(1, READ_RANGES_MAX);
        let requests = ranges.chunks(fitting).map(|ranges| self.request(name.to_string(), ranges.to_vec()));
        Ok(try_join_all(requests).await?.concat())
    }

    /// Like `get_ranges`, but bypasses the cache of ranges, because decoded pages have their own.
    pub(crate) async fn read_pages(&self, name: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        coalesce_ranges(ranges, |range| self.read_verified(name.as_ref(), range), COALESCE_GAP_BYTES_MAX)
            .await
    }

    pub(super) async fn read_unverified(&self, file: &str, range: Range<u64>) -> Result<Bytes> {
        let end = range.end;
        let part = |start: u64| {
            let range = start..end.min(start + PAYLOAD_BYTES_MAX as u64);
            self.request(file.to_owned(), vec![range])
        };
        let parts = stream::iter(range.step_by(PAYLOAD_BYTES_MAX)).map(part).buffered(READS_IN_FLIGHT);
        collect_bytes(parts, None).await
    }

    fn read_range(&self, name: &Path, range: Range<u64>) -> BoxStream<'static, Result<Bytes>> {
        let store = self.clone();
        let name = name.to_string();
        let end = range.end;
        let read = move |start: u64| {
            let store = store.clone();
            let key = FileRange { file: name.clone(), range: start..end.min(start + PART_BYTES as u64) };
            async move {
                store.checksums_of(&key.file).await?;
                if let Some(data) = store.cache.get(&key) {
                    return Ok(data);
                }
                // A slice would keep the rest of its blocks in the cache.
                let data = Bytes::copy_from_slice(&store.read_verified(&key.file, key.range.clone()).await?);
                store.cache.insert(key, &data);
                Ok(data)
            }
        };
        stream::iter(range.step_by(PART_BYTES)).map(read).buffered(READS_IN_FLIGHT).boxed()
    }

    async fn request(&self, file: String, ranges: Vec<Range<u64>>) -> Result<Bytes> {
        let reply = self.link.reply_to(EngineRequest::Read(file, ranges)).await;
        let reply = reply.map_err(|error| Error::Generic { store: "daemon", source: Box::new(error) })?;
        self.downloaded_bytes.add(usize::try_from(reply.downloaded_bytes).unwrap_or(0));
        Ok(reply.bytes)
    }
}

#[async_trait]
impl ObjectStore for ServerStore {
    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        // The Parquet reader knows each file's size, so it only requests bounded ranges.
        let Some(GetRange::Bounded(range)) = options.range else { return not_supported() };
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
        coalesce_ranges(ranges, |range| self.get_range(location, range), COALESCE_GAP_BYTES_MAX).await
    }

    async fn put_opts(&self, _: &Path, _: PutPayload, _: PutOptions) -> Result<PutResult> {
        not_supported()
    }

    async fn put_multipart_opts(&self, _: &Path, _: PutMultipartOptions) -> Result<Box<dyn MultipartUpload>> {
        not_supported()
    }

    fn delete_stream(&self, _: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        stream::iter([not_supported()]).boxed()
    }

    fn list(&self, _: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        stream::iter([not_supported()]).boxed()
    }

    async fn list_with_delimiter(&self, _: Option<&Path>) -> Result<ListResult> {
        not_supported()
    }

    async fn copy_opts(&self, _: &Path, _: &Path, _: CopyOptions) -> Result<()> {
        not_supported()
    }
}

impl fmt::Display for ServerStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(STORE_URL)
    }
}
