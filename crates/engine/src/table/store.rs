//! `Store`: the files of tables, which the daemon reads for the engine. It can do nothing else.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{
    Attributes, CopyOptions, Error, Extensions, GetOptions, GetRange, GetResult, GetResultPayload,
    ListResult, MultipartUpload, ObjectMeta, ObjectStore, ObjectStoreExt, PutMultipartOptions, PutOptions,
    PutPayload, PutResult, Result, coalesce_ranges,
};
use query_wire::{Ask, PIECE_BYTES_MAX};

use crate::link::Link;
use crate::table::pieces::Pieces;

pub(crate) const STORE: &str = "daemon://tables";

/// How many pieces of one range are asked for at a time.
const AHEAD: usize = 4;

/// Two ranges are read as one if no more lies between them. A larger gap is other columns, which cost more than a request.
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
    fn pieces(&self, name: &Path, range: Range<u64>) -> BoxStream<'static, Result<Bytes>> {
        let (link, kept, name, end) =
            (self.link.clone(), Arc::clone(&self.pieces), name.to_string(), range.end);
        let read = move |start: u64| {
            let (link, kept) = (link.clone(), Arc::clone(&kept));
            let place = (name.clone(), start..end.min(start + PIECE_BYTES_MAX as u64));
            async move {
                if let Some(piece) = kept.get(&place) {
                    return Ok(piece);
                }
                link.ask(Ask::Read(place.0.clone(), place.1.clone()))
                    .await
                    .inspect(|piece| kept.keep(place, piece))
            }
        };
        let pieces = stream::iter(range.step_by(PIECE_BYTES_MAX)).map(read).buffered(AHEAD);
        pieces.map_err(|fault| Error::Generic { store: "daemon", source: Box::new(fault) }).boxed()
    }
}

#[async_trait]
impl ObjectStore for Store {
    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        // The reader knows the size of each file, so it names both ends.
        let Some(GetRange::Bounded(range)) = options.range else { return refused() };
        let meta = ObjectMeta {
            location: location.clone(),
            last_modified: chrono::DateTime::UNIX_EPOCH,
            size: range.end,
            e_tag: None,
            version: None,
        };
        let payload = GetResultPayload::Stream(self.pieces(location, range.clone()));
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
