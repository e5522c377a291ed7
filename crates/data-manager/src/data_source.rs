//! Data sources: the trait for the storage that a chunk's files are downloaded from. A source returns one response body
//! for each request.
//!
//! This example registers a source for a URL scheme of its own. The module re-exports the crates whose types
//! a source needs: `bytes`, `futures_util` and `url`.
//!
//! ```
//! use std::collections::HashMap;
//! use std::sync::Arc;
//! use std::time::Duration;
//! use data_manager::data_chunk::DataChunk;
//! use data_manager::data_manager::{DataManagerImpl, Parts};
//! use data_manager::data_source::bytes::Bytes;
//! use data_manager::data_source::{
//!     BoxFuture, DataSource, FetchRequest, FetchResponse, SourceError, SourceErrorKind, redacted,
//! };
//! use data_manager::options::Options;
//!
//! /// Objects in memory, by the paths of their URLs.
//! #[derive(Debug)]
//! struct Memory(HashMap<String, Bytes>);
//!
//! impl DataSource for Memory {
//!     fn fetch(&self, request: FetchRequest) -> BoxFuture<'_, Result<FetchResponse, SourceError>> {
//!         Box::pin(async move {
//!             let object = self.0.get(request.url.path()).ok_or_else(|| {
//!                 let message = format!("{} is not in memory", redacted(&request.url));
//!                 SourceError::new(SourceErrorKind::Permanent, message)
//!             })?;
//!             Ok(FetchResponse::part_of(object, request.range))
//!         })
//!     }
//! }
//!
//! # let home = tempfile::tempdir().unwrap();
//! # let data_dir = home.path().join("data");
//! let object = ("/blocks.parquet".to_string(), Bytes::from_static(b"PAR1"));
//! let source: Arc<dyn DataSource> = Arc::new(Memory(HashMap::from([object])));
//! let parts = Parts { sources: vec![("memory".to_string(), source)], ..Parts::default() };
//! let hold = DataManagerImpl::open_with(Options::new(data_dir), parts)?;
//! let files = HashMap::from([("blocks.parquet".to_string(), "memory://here/blocks.parquet".to_string())]);
//! hold.download_chunk(DataChunk { id: [1; 32], dataset_id: [7; 32], block_range: 0..36, files })?;
//! let chunk = hold.wait_chunk([1; 32], Duration::from_secs(60))?;
//! assert_eq!(std::fs::read(chunk.path().join("blocks.parquet")).unwrap(), b"PAR1");
//! # Ok::<(), data_manager::error::Error>(())
//! ```

use std::fmt;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, stream};
use url::Url;

pub use {bytes, futures_util, url};

/// A boxed future, which keeps the trait object-safe.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The bytes of a response, in order.
pub type Body = Pin<Box<dyn Stream<Item = Result<Bytes, SourceError>> + Send>>;

/// Storage that files are downloaded from: a web server, an object store, a directory, or a custom implementation.
///
/// One call is one attempt. A source does not retry, resume or verify, because the caller does so for all sources.
/// Dropping the future or the body cancels the request.
pub trait DataSource: Send + Sync + fmt::Debug {
    /// Requests an object or a part of it.
    ///
    /// The response may begin at an offset other than the requested one, because a server may ignore a range. The
    /// caller checks [`FetchResponse::offset`].
    ///
    /// # Errors
    /// Returns a [`SourceError`]. Its kind says whether a retry can help.
    fn fetch(&self, request: FetchRequest) -> BoxFuture<'_, Result<FetchResponse, SourceError>>;

    /// Like [`DataSource::fetch`], but a body with a content encoding is returned as it was sent, instead of being
    /// rejected, because an object may be stored encoded. The caller must verify that these are the expected bytes. The
    /// data manager compares them with the digest or the size in the descriptor.
    ///
    /// # Errors
    /// Same as [`DataSource::fetch`], which the default implementation calls.
    fn fetch_as_sent(&self, request: FetchRequest) -> BoxFuture<'_, Result<Sent, SourceError>> {
        let response = self.fetch(request);
        Box::pin(async move { response.await.map(Sent::plain) })
    }

    /// Lists all objects below a URL that ends in `/`, recursively and in any order.
    ///
    /// # Errors
    /// Returns [`SourceErrorKind::Refused`] if the source cannot list. The default implementation does the
    /// same.
    fn list(&self, url: Url) -> BoxFuture<'_, Result<Vec<Listed>, SourceError>> {
        let error = SourceError::new(
            SourceErrorKind::Refused,
            format!("{} cannot be listed: this type of source does not support listing", redacted(&url)),
        );
        Box::pin(async move { Err(error) })
    }
}

/// One request to a [`DataSource`].
#[derive(Debug, Clone)]
pub struct FetchRequest {
    /// The object's URL, without a fragment.
    pub url: Url,
    /// The bytes to fetch, half-open. `None` means the whole object. If the object's length is not known yet,
    /// the range may end after the object does. The response then has the bytes that exist, and
    /// [`FetchResponse::total`]. The response for an empty object is empty.
    pub range: Option<Range<u64>>,
    /// The expected version of the object. If the object has changed, the source fails with
    /// [`SourceErrorKind::Changed`], or returns the whole object from offset 0.
    pub validator: Option<Validator>,
}

/// One response of a [`DataSource`].
pub struct FetchResponse {
    /// The offset in the object where the body begins.
    pub offset: u64,
    /// The length of the whole object in bytes, if known. If a range response omits the length, the data manager may
    /// retry without a range, because it cannot tell a part from the whole.
    pub total: Option<u64>,
    /// The length of the body in bytes, if known.
    pub length: Option<u64>,
    /// Identifies this version of the object. Only strong validators are allowed here, never weak ones.
    pub validator: Option<Validator>,
    /// The response body.
    pub body: Body,
}

impl FetchResponse {
    /// Returns the response of a source that has the whole object in memory: the part in `range`, or all of
    /// it.
    pub fn part_of(object: &Bytes, range: Option<Range<u64>>) -> FetchResponse {
        let clamp = |at: u64| usize::try_from(at).unwrap_or(usize::MAX).min(object.len());
        let range = range.map_or(0..object.len(), |range| clamp(range.start)..clamp(range.end));
        let start = range.start;
        let body = object.slice(start..range.end.max(start));
        FetchResponse {
            offset: start as u64,
            total: Some(object.len() as u64),
            length: Some(body.len() as u64),
            validator: None,
            body: Box::pin(stream::iter((!body.is_empty()).then_some(Ok(body)))),
        }
    }
}

impl fmt::Debug for FetchResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FetchResponse")
            .field("offset", &self.offset)
            .field("total", &self.total)
            .field("length", &self.length)
            .field("validator", &self.validator)
            .finish_non_exhaustive()
    }
}

/// A response whose body may have a content encoding.
#[derive(Debug)]
#[non_exhaustive]
pub struct Sent {
    /// The response. An encoded response has a [`FetchResponse::length`] only if the source has declared how many
    /// encoded bytes it sends.
    pub response: FetchResponse,
    /// The name of the encoding, such as `gzip`.
    pub encoding: Option<String>,
}

impl Sent {
    /// Returns a response without an encoding.
    pub fn plain(response: FetchResponse) -> Sent {
        Sent { response, encoding: None }
    }

    /// Returns the response, or an error if it is encoded, because lengths and ranges might then refer to other bytes.
    pub(crate) fn into_plain(self, url: &Url) -> Result<FetchResponse, SourceError> {
        let Some(encoding) = self.encoding else { return Ok(self.response) };
        Err(SourceError::permanent(format!(
            "{}: the source sends Content-Encoding {encoding:?} although identity was requested; if the \
             object is stored like that, put the digest of its stored bytes into the descriptor",
            redacted(url)
        )))
    }
}

/// Identifies one version of an object: a strong `ETag`, as the source sent it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Validator(pub String);

/// One object of a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// The object's URL.
    pub url: Url,
    /// The object's path relative to the listed URL, with `/` as the separator. Bytes that are not UTF-8 are replaced
    /// by U+FFFD.
    pub path: String,
    /// The object's size in bytes, if the listing includes it.
    pub size: Option<u64>,
}

/// The kind of a [`SourceError`], which says what the caller can do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum SourceErrorKind {
    /// A temporary failure: a reset, a timeout, a gateway error, a short body. Retry soon.
    Transient,
    /// The source failed on this object (500 and similar), or rejected the configured request headers (401, 403), which
    /// may be renewed. Retry soon; other objects may be fine.
    Internal,
    /// The source is overloaded (429, 503). Retry after [`SourceError::retry_after`], or later than for `Transient`.
    Busy,
    /// The object does not exist or may not be read (404, 410; 401 and 403 without configured headers). Retry rarely.
    Permanent,
    /// The object is not the requested version. Restart the download.
    Changed,
    /// Rejected by policy: the request was not sent, because the scheme, the address or the redirect is not allowed. A
    /// retry cannot help.
    Refused,
}

/// Why a request failed. The message never contains credentials: URLs in it have no query and no user
/// information.
#[derive(Debug, Clone)]
pub struct SourceError {
    /// The kind of failure, which says whether to retry.
    pub kind: SourceErrorKind,
    /// What failed, and why.
    pub message: String,
    /// The delay that the source requested before a retry.
    pub retry_after: Option<Duration>,
}

impl SourceError {
    /// Returns an error without a `retry_after`.
    pub fn new(kind: SourceErrorKind, message: impl Into<String>) -> SourceError {
        SourceError { kind, message: message.into(), retry_after: None }
    }

    pub(crate) fn permanent(message: impl Into<String>) -> SourceError {
        SourceError::new(SourceErrorKind::Permanent, message)
    }

    pub(crate) fn refused(message: impl Into<String>) -> SourceError {
        SourceError::new(SourceErrorKind::Refused, message)
    }

    pub(crate) fn transient(message: impl Into<String>) -> SourceError {
        SourceError::new(SourceErrorKind::Transient, message)
    }

    pub(crate) fn changed(message: impl Into<String>) -> SourceError {
        SourceError::new(SourceErrorKind::Changed, message)
    }
}

impl fmt::Display for SourceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for SourceError {}

/// Returns a URL for display, without the parts that may contain credentials: user information, query and
/// fragment.
pub fn redacted(url: &Url) -> String {
    let mut shown = url.clone();
    shown.set_query(None);
    shown.set_fragment(None);
    if !shown.username().is_empty() || shown.password().is_some() {
        // Both calls fail only for URLs that cannot have user information, and such URLs have none.
        let _cannot_fail = shown.set_username("").and_then(|()| shown.set_password(None));
    }
    shown.into()
}

#[cfg(test)]
mod tests {
    use futures_util::TryStreamExt;

    use super::*;

    /// Returns the offset, length and bytes of a response.
    fn answer(object: &'static [u8], range: Option<Range<u64>>) -> (u64, Option<u64>, Vec<u8>) {
        let response = FetchResponse::part_of(&Bytes::from_static(object), range);
        assert_eq!(response.total, Some(object.len() as u64));
        let body = response.body.try_collect::<Vec<Bytes>>();
        let pieces = futures_util::FutureExt::now_or_never(body).unwrap().unwrap();
        (response.offset, response.length, pieces.concat())
    }

    #[test]
    fn a_part_of_an_object_is_what_there_is_of_it() {
        assert_eq!(answer(b"chunk", None), (0, Some(5), b"chunk".to_vec()));
        assert_eq!(answer(b"chunk", Some(1..3)), (1, Some(2), b"hu".to_vec()));
        assert_eq!(answer(b"chunk", Some(0..1 << 40)), (0, Some(5), b"chunk".to_vec()));
        assert_eq!(answer(b"chunk", Some(7..u64::MAX)), (5, Some(0), Vec::new()));
        assert_eq!(answer(b"", Some(0..1 << 25)), (0, Some(0), Vec::new()));
    }
}
