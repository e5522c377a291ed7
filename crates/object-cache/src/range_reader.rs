//! Reads a byte range of one version of an object. Cached bytes come from the local disk. Missing bytes are downloaded
//! from the store, and written to the cache on their way to the caller.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::stream::{BoxStream, StreamExt, try_unfold};
use host::File;
use object_store::path::Path;
use object_store::{Error, GetOptions, GetRange, GetResult, Result};
use tokio::task::{JoinHandle, spawn_blocking};

use crate::buffers::BufferPool;
use crate::cache::Cache;
use crate::copy::VersionCopy;
use crate::entry::Entry;
use crate::fetches::{Fetch, WaitOutcome};
use crate::immutable::Immutable;
use crate::sizes::{BLOCK_BYTES, PIECE_BYTES, SMALL_OBJECT_BYTES_MAX};
use crate::source::Source;
use crate::version::{Version, has_same_bytes};

/// How many requests in a row may return no bytes. The store's client has already retried each of them.
const EMPTY_REQUESTS_MAX: u32 = 4;

/// The smallest range for a zero-copy send. Fewer bytes are faster to copy.
const MAPPED_BYTES_MIN: u64 = 64 << 10;
/// The largest piece of a zero-copy send. Each piece is checked separately.
const MAPPED_BYTES_MAX: u64 = 2 << 20;

/// The state of the stream that [`read`] returns.
struct RangeReader {
    cache: Cache,
    source: Source,
    version: Arc<Version>,
    copy: VersionCopy,
    /// The offset of the next byte to return.
    at: u64,
    end: u64,
    download: Option<Download>,
    /// The number of requests to the store since bytes were last returned.
    empty_requests: u32,
    /// Whether this reader has stopped waiting for the fetches of other readers.
    has_stopped_waiting: bool,
    read_options: ReadOptions,
}

/// The options of one read.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadOptions {
    /// Whether the caller passes the bytes straight to a socket, so that they may be memory-mapped.
    pub(crate) allows_mmap: bool,
    /// Whether the object's writer is reading it back. That does not count as a use for eviction.
    pub(crate) is_read_back: bool,
    /// The request's marker, which counts the downloaded bytes.
    pub(crate) immutable: Option<Immutable>,
}

/// Returns true if the error means that the store no longer has the version: it was replaced or deleted.
pub(crate) fn is_version_gone(error: &Error) -> bool {
    matches!(error, Error::Precondition { .. } | Error::NotFound { .. } | Error::NotModified { .. })
}

/// Returns true if the store does not permit the request.
pub(crate) fn is_denial(error: &Error) -> bool {
    matches!(error, Error::PermissionDenied { .. } | Error::Unauthenticated { .. })
}

/// Streams a range of a version. `response` is a response that the caller already has, and may save a request.
pub(crate) async fn read(
    cache: &Cache,
    source: &Source,
    version: &Arc<Version>,
    copy: VersionCopy,
    range: Range<u64>,
    response: Option<GetResult>,
    read_options: ReadOptions,
) -> BoxStream<'static, Result<Bytes>> {
    let mut reader = RangeReader {
        cache: cache.clone(),
        source: source.clone(),
        version: Arc::clone(version),
        copy,
        at: range.start,
        end: range.end,
        download: None,
        empty_requests: 0,
        has_stopped_waiting: false,
        read_options,
    };

    match reader.copy.entry() {
        Some(entry) if reader.read_options.is_read_back => cache.record_written(entry),
        Some(entry) => cache.record_use(entry, &range),
        None => {}
    }

    let covers_range =
        |response: &GetResult| response.range.start <= range.start && range.end <= response.range.end;
    // A miss in a small object would download the whole object, so a response that has all of it is worth caching.
    let size = version.meta.size;
    let fills_cache = |response: &GetResult| {
        size <= SMALL_OBJECT_BYTES_MAX && response.range == (0..size) && !reader.copy.is_complete()
    };
    if let Some(response) = response.filter(covers_range)
        && (fills_cache(&response)
            || !is_cached(reader.copy.clone(), cache.shared.buffers.clone(), range.start).await)
    {
        let fetch = reader.copy.entry().map(|entry| entry.fetches.register(response.range.clone()));
        reader.attach_response(response, fetch);
    }
    try_unfold(reader, RangeReader::next).boxed()
}

/// Returns true if the byte at offset `at` is on the local disk.
pub(crate) async fn is_cached(copy: VersionCopy, buffers: BufferPool, at: u64) -> bool {
    let byte = spawn_blocking(move || copy.read(File::read_exact_at, &buffers, at, at + 1));
    matches!(byte.await, Ok(Ok(Some(_))))
}

/// Returns the last `len` bytes of an object of this size, if all of them are on the local disk. Blocks the thread.
pub(crate) fn last_bytes(copy: &VersionCopy, buffers: &BufferPool, size: u64, len: u64) -> Option<Bytes> {
    let mut at = size.checked_sub(len)?;
    let mut bytes = BytesMut::with_capacity(usize::try_from(len).ok()?);
    while at < size {
        let piece = copy.read(File::read_exact_at, buffers, at, size).ok()??;
        at += piece.len() as u64;
        bytes.extend_from_slice(&piece);
    }
    Some(bytes.freeze())
}

impl RangeReader {
    /// Returns the next piece, from the running download or the local disk. Starts a download on a cache miss.
    async fn next(mut self) -> Result<Option<(Bytes, RangeReader)>> {
        while self.at < self.end {
            let ended = self.copy.entry().map(|entry| entry.fetches.ended());
            let piece = if let Some(download) = &mut self.download {
                match download.next().await {
                    Some(Ok(piece)) => download.requested_part(piece, self.at, self.end),
                    Some(Err(error)) if is_version_gone(&error) => return Err(error),
                    // The bytes that have arrived are cached, and the rest is requested again.
                    Some(Err(_)) | None => {
                        self.detach_download().await;
                        continue;
                    }
                }
            } else if let Some(piece) = self.read_local().await {
                piece
            } else {
                // Boxed, so that the many readers without a miss need no memory for this future.
                Box::pin(self.start_download(ended)).await?;
                continue;
            };
            if piece.is_empty() {
                continue;
            }

            self.empty_requests = 0;
            self.at += piece.len() as u64;
            if self.at >= self.end {
                self.detach_download().await;
            }
            return Ok(Some((piece, self)));
        }
        Ok(None)
    }

    /// Returns the next bytes memory-mapped, if they qualify for a zero-copy send.
    fn mapped_bytes(&self) -> Option<Bytes> {
        let range = self.at..self.end.min(self.at + MAPPED_BYTES_MAX);
        let qualifies = self.read_options.allows_mmap && self.end - self.at >= MAPPED_BYTES_MIN;
        if qualifies { self.copy.mapped_bytes(self.version.meta.size, range) } else { None }
    }

    /// Reads the next piece locally: inline if it is in the page cache, and otherwise on a blocking thread.
    async fn read_local(&mut self) -> Option<Bytes> {
        let buffers = &self.cache.shared.buffers;
        let at = self.at;
        let end = self.end;
        let read = match self.mapped_bytes() {
            Some(piece) => Ok(Some(piece)),
            None => self.copy.read(File::read_cached_at, buffers, at, end),
        };
        let read = match read {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                let copy = self.copy.clone();
                let buffers = buffers.clone();
                let task = spawn_blocking(move || copy.read(File::read_exact_at, &buffers, at, end));
                task.await.unwrap_or(Ok(None))
            }
            read => read,
        };

        let piece = read.unwrap_or_else(|_| {
            // After a disk error, the entry is no longer used.
            if let Some(entry) = self.copy.entry() {
                entry.retire();
            }
            None
        })?;
        self.cache.count_local_bytes(piece.len());
        Some(piece)
    }

    /// Starts a download of the missing bytes at the current offset, or waits for another reader that is fetching them.
    /// If the bytes will be cached, the request covers whole blocks. `ended` is the count of finished fetches from
    /// before
    /// the cache miss.
    async fn start_download(&mut self, ended: Option<u64>) -> Result<()> {
        if matches!(&self.copy, VersionCopy::File(file) if file.is_changed()) {
            return Err(replaced(&self.version.meta.location));
        }
        if !self.has_stopped_waiting && self.wait_for_other_fetch().await {
            return Ok(());
        }

        self.empty_requests += 1;
        let meta = &self.version.meta;
        if self.empty_requests > EMPTY_REQUESTS_MAX {
            let source = format!("{}: responses keep ending early", meta.location).into();
            return Err(Error::Generic { store: "object-cache", source });
        }

        let at = self.at;
        let end = self.end;
        let entry = self.copy.entry().cloned();
        let (from, to) = match entry.clone() {
            Some(_) if meta.size <= SMALL_OBJECT_BYTES_MAX => (0, meta.size),
            Some(entry) => {
                let to = spawn_blocking(move || entry.gap_end(at, end)).await?.unwrap_or(end);
                (at / BLOCK_BYTES * BLOCK_BYTES, to)
            }
            None => (at, end),
        };
        let options = GetOptions {
            // Azure lists ETags without quotes, which no store accepts in a condition. For such an ETag, only the
            // response is checked.
            if_match: meta.e_tag.clone().filter(|etag| etag.starts_with('"')),
            range: Some(GetRange::Bounded(from..to)),
            ..GetOptions::default()
        };

        // Another fetch may have started or finished while this reader was checking the disk.
        let may_be_cached_soon = |entry: &Arc<Entry>| {
            entry.fetches.will_deliver(&(at..end)) || Some(entry.fetches.ended()) != ended
        };
        if !self.has_stopped_waiting && entry.as_ref().is_some_and(may_be_cached_soon) {
            self.empty_requests -= 1;
            return Ok(());
        }

        let fetch = entry.map(|entry| entry.fetches.register(from..to));
        let response = self.source.fetch(&meta.location, options).await?;
        if !has_same_bytes(&response.meta, meta) || response.range.start != from {
            return Err(replaced(&meta.location));
        }
        self.attach_response(response, fetch);
        Ok(())
    }

    /// Waits if another reader is about to fetch the next bytes. Returns true if the caller should check the cache
    /// again.
    async fn wait_for_other_fetch(&mut self) -> bool {
        let Some(entry) = self.copy.entry() else { return false };
        let waited = entry.fetches.wait_for(&(self.at..self.end)).await;
        // A slow reader delays this one only once.
        self.has_stopped_waiting = waited == WaitOutcome::ReaderStalled;
        waited != WaitOutcome::NoFetch
    }

    /// Continues with the body of a response. Its complete blocks are cached if the fetch was registered.
    fn attach_response(&mut self, response: GetResult, fetch: Option<Fetch>) {
        let from = response.range.start;
        let to = response.range.end;
        if let Some(fetch) = &fetch {
            fetch.set_waiting_for_store(false);
        }
        let writer = fetch.zip(self.copy.entry().cloned()).map(|(fetch, entry)| BlockWriter {
            cache: self.cache.clone(),
            blocks: BytesMut::new(),
            at: from.next_multiple_of(BLOCK_BYTES),
            skip_bytes: usize::try_from(from.next_multiple_of(BLOCK_BYTES) - from).unwrap_or_default(),
            size: response.meta.size,
            writing: None,
            entry,
            fetch: Arc::new(fetch),
        });
        let body = response.into_stream();
        let cache = self.cache.clone();
        let immutable = self.read_options.immutable.clone();
        self.download = Some(Download { body, at: from, to, writer, cache, immutable });
    }

    /// Detaches the running download, and writes its buffered blocks to the cache for the next reader. The rest of an
    /// unfinished response is read in the background.
    async fn detach_download(&mut self) {
        match self.download.take().filter(|download| download.writer.is_some()) {
            Some(download) if download.at >= download.to => Box::pin(download.finish()).await,
            Some(download) => drop(tokio::spawn(download.finish())),
            None => {}
        }
    }
}

pub(crate) fn replaced(location: &Path) -> Error {
    let source = "the object was replaced while it was read: run the query again".into();
    Error::Precondition { path: location.to_string(), source }
}

/// The body of a response that is being received.
struct Download {
    cache: Cache,
    body: BoxStream<'static, Result<Bytes>>,
    /// The offset of the next byte to arrive.
    at: u64,
    /// The end of the response's range.
    to: u64,
    /// `None` if the bytes are not cached.
    writer: Option<BlockWriter>,
    immutable: Option<Immutable>,
}

impl Download {
    async fn next(&mut self) -> Option<Result<Bytes>> {
        let set_waiting_for_store = |is_waiting| {
            if let Some(writer) = &self.writer {
                writer.fetch.set_waiting_for_store(is_waiting);
            }
        };
        set_waiting_for_store(true);
        let piece = self.body.next().await;
        set_waiting_for_store(false);
        let piece = match piece? {
            Ok(piece) => piece,
            Err(error) => return Some(Err(error)),
        };

        self.cache.count_source_bytes(piece.len());
        if let Some(immutable) = &self.immutable {
            immutable.count_download(piece.len());
        }
        self.at += piece.len() as u64;
        if let Some(writer) = &mut self.writer {
            writer.fetch.set_reached(self.at);
            writer.push(&piece).await;
        }
        Some(Ok(piece))
    }

    /// Returns the part of `piece`, the piece that arrived last, that lies within `at..end`.
    fn requested_part(&self, mut piece: Bytes, at: u64, end: u64) -> Bytes {
        let piece_start = self.at - piece.len() as u64;
        let skip_bytes =
            usize::try_from(at.saturating_sub(piece_start)).unwrap_or(usize::MAX).min(piece.len());
        let mut requested_part = piece.split_off(skip_bytes);
        requested_part.truncate(usize::try_from(end - at).unwrap_or(usize::MAX));
        requested_part
    }

    /// Receives the rest of the body, and waits until it is written to the cache.
    async fn finish(mut self) {
        while self.at < self.to && matches!(self.next().await, Some(Ok(_))) {}
        if let Some(writer) = &mut self.writer {
            writer.write(true).await;
        }
    }
}

/// Collects the bytes of a download into blocks, and writes them to the cache entry.
struct BlockWriter {
    cache: Cache,
    /// The received bytes from offset `at` on that are not written yet.
    blocks: BytesMut,
    at: u64,
    /// How many bytes are still to be skipped before the first block boundary.
    skip_bytes: usize,
    /// The size of the object.
    size: u64,
    writing: Option<JoinHandle<()>>,
    entry: Arc<Entry>,
    /// Other readers wait for this fetch until its last write has finished.
    fetch: Arc<Fetch>,
}

impl BlockWriter {
    async fn push(&mut self, piece: &[u8]) {
        let (before, piece) = piece.split_at(self.skip_bytes.min(piece.len()));
        self.skip_bytes -= before.len();
        if self.blocks.is_empty() {
            // Reserve a full piece, because each growth of the buffer would copy it.
            self.blocks.reserve(usize::try_from(PIECE_BYTES).unwrap_or_default() + piece.len());
        }
        self.blocks.extend_from_slice(piece);
        if self.blocks.len() as u64 >= PIECE_BYTES {
            self.write(false).await;
        }
    }

    /// Writes the complete blocks. Only one write runs at a time, so a slow disk applies backpressure to the reader,
    /// and
    /// memory stays limited.
    async fn write(&mut self, is_last: bool) {
        let reaches_end = self.at + self.blocks.len() as u64 == self.size;
        let complete_bytes = self.blocks.len() as u64 / BLOCK_BYTES * BLOCK_BYTES;
        let complete_bytes =
            if reaches_end { self.blocks.len() } else { usize::try_from(complete_bytes).unwrap_or_default() };
        let blocks = self.blocks.split_to(complete_bytes).freeze();
        let at = self.at;
        self.at += complete_bytes as u64;

        if let Some(writing) = self.writing.take() {
            // A write that panicked only leaves its blocks uncached.
            let _lost = writing.await;
        }
        if !blocks.is_empty() {
            let cache = self.cache.clone();
            let entry = Arc::clone(&self.entry);
            let fetch = Arc::clone(&self.fetch);
            self.writing =
                Some(spawn_blocking(move || fetch.report_write(cache.write_blocks(&entry, at, &blocks))));
        }
        if is_last && let Some(writing) = self.writing.take() {
            let _lost = writing.await;
        }
    }
}
