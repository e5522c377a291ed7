//! `Store`: the files of tables, which the daemon reads for the engine. It can do nothing else.

use std::fmt;
use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{
    Attributes, CopyOptions, Error, Extensions, GetOptions, GetRange, GetResult, GetResultPayload,
    ListResult, MultipartUpload, ObjectMeta, ObjectStore, PutMultipartOptions, PutOptions, PutPayload,
    PutResult, Result,
};
use query_wire::{Ask, PIECE_BYTES_MAX};

use crate::link::Link;

pub(crate) const STORE: &str = "daemon://tables";

/// How many pieces of one range are asked for at a time.
const AHEAD: usize = 4;

#[derive(Debug)]
pub(crate) struct Store(pub(crate) Link);

fn refused<T>() -> Result<T> {
    Err(Error::NotSupported { source: "the engine only reads parts of the files of tables".into() })
}

impl Store {
    fn pieces(&self, name: &Path, range: Range<u64>) -> BoxStream<'static, Result<Bytes>> {
        let (link, name, end) = (self.0.clone(), name.to_string(), range.end);
        let read = move |start: u64| {
            let (link, ask) =
                (link.clone(), Ask::Read(name.clone(), start..end.min(start + PIECE_BYTES_MAX as u64)));
            async move { link.ask(ask).await }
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
