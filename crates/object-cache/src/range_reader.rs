//! Reads a byte range of one version of an object, after [`CachedStore`](crate::CachedStore) has selected that
//! version. Cached bytes come from the local disk. Missing bytes are downloaded from the store, and written to the
//! cache on their way to the caller.
//!
//! The range is returned as a stream of *pieces*. The version's cache file is its *entry*, which is written in
//! *blocks* of 32 KiB. A download into an entry is registered as a *fetch*, so that other readers can wait for it
//! instead of requesting the same bytes.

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
    /// The local file with the version's bytes, if there is one.
    copy: VersionCopy,
    /// The offset of the next byte to return.
    position: u64,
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

/// Streams a range of a version. If the caller already has a `response` from the store that covers the range, it is
/// used instead of another request.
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
        position: range.start,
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

/// Returns true if the byte at offset `position` is on the local disk.
pub(crate) async fn is_cached(copy: VersionCopy, buffers: BufferPool, position: u64) -> bool {
    let byte = spawn_blocking(move || copy.read(File::read_exact_at, &buffers, position, position + 1));
    matches!(byte.await, Ok(Ok(Some(_))))
}

/// Returns the last `len` bytes of an object of this size, if all of them are on the local disk. Blocks the thread.
pub(crate) fn last_bytes(copy: &VersionCopy, buffers: &BufferPool, size: u64, len: u64) -> Option<Bytes> {
    let mut position = size.checked_sub(len)?;
    let mut bytes = BytesMut::with_capacity(usize::try_from(len).ok()?);
    while position < size {
        let piece = copy.read(File::read_exact_at, buffers, position, size).ok()??;
        position += piece.len() as u64;
        bytes.extend_from_slice(&piece);
    }
    Some(bytes.freeze())
}

impl RangeReader {
    /// Returns the next piece, from the running download or the local disk. Starts a download on a cache miss.
    async fn next(mut self) -> Result<Option<(Bytes, RangeReader)>> {
        while self.position < self.end {
            let ended_fetches = self.copy.entry().map(|entry| entry.fetches.ended());
            let piece = if let Some(download) = &mut self.download {
                match download.next().await {
                    Some(Ok(piece)) => download.requested_part(piece, self.position, self.end),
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
                Box::pin(self.start_download(ended_fetches)).await?;
                continue;
            };
            if piece.is_empty() {
                continue;
            }

            self.empty_requests = 0;
            self.position += piece.len() as u64;
            if self.position >= self.end {
                self.detach_download().await;
            }
            return Ok(Some((piece, self)));
        }
        Ok(None)
    }

    /// Returns the next bytes memory-mapped, if they qualify for a zero-copy send.
    fn mapped_bytes(&self) -> Option<Bytes> {
        let range = self.position..self.end.min(self.position + MAPPED_BYTES_MAX);
        let qualifies = self.read_options.allows_mmap && self.end - self.position >= MAPPED_BYTES_MIN;
        if qualifies { self.copy.mapped_bytes(self.version.meta.size, range) } else { None }
    }

    /// Reads the next piece locally: inline if it is in the page cache, and otherwise on a blocking thread.
    async fn read_local(&mut self) -> Option<Bytes> {
        let buffers = &self.cache.shared.buffers;
        let position = self.position;
        let end = self.end;
        let read_result = match self.mapped_bytes() {
            Some(piece) => Ok(Some(piece)),
            None => self.copy.read(File::read_cached_at, buffers, position, end),
        };
        let read_result = match read_result {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                let copy = self.copy.clone();
                let buffers = buffers.clone();
                let task = spawn_blocking(move || copy.read(File::read_exact_at, &buffers, position, end));
                task.await.unwrap_or(Ok(None))
            }
            read_result => read_result,
        };

        let piece = read_result.unwrap_or_else(|_| {
            // After a disk error, the entry is no longer used.
            if let Some(entry) = self.copy.entry() {
                entry.retire();
            }
            None
        })?;
        self.cache.count_local_bytes(piece.len());
        Some(piece)
    }

    /// Starts a download of the missing bytes at the current position, or waits for another reader that is fetching
    /// them. In that case no download is attached, and the caller checks the cache again. If the bytes will be
    /// cached, the request covers whole blocks.
    async fn start_download(&mut self, ended_fetches_before_miss: Option<u64>) -> Result<()> {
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

        let position = self.position;
        let end = self.end;
        let entry = self.copy.entry().cloned();
        let (fetch_start, fetch_end) = match entry.clone() {
            Some(_) if meta.size <= SMALL_OBJECT_BYTES_MAX => (0, meta.size),
            Some(entry) => {
                let fetch_end = spawn_blocking(move || entry.gap_end(position, end)).await?.unwrap_or(end);
                (position / BLOCK_BYTES * BLOCK_BYTES, fetch_end)
            }
            None => (position, end),
        };
        let options = GetOptions {
            // Azure lists ETags without quotes, which no store accepts in a condition. For such an ETag, only the
            // response is checked.
            if_match: meta.e_tag.clone().filter(|etag| etag.starts_with('"')),
            range: Some(GetRange::Bounded(fetch_start..fetch_end)),
            ..GetOptions::default()
        };

        // Another fetch may have started or finished while this reader was checking the disk.
        let may_be_cached_soon = |entry: &Arc<Entry>| {
            entry.fetches.will_deliver(&(position..end))
                || Some(entry.fetches.ended()) != ended_fetches_before_miss
        };
        if !self.has_stopped_waiting && entry.as_ref().is_some_and(may_be_cached_soon) {
            self.empty_requests -= 1;
            return Ok(());
        }

        let fetch = entry.map(|entry| entry.fetches.register(fetch_start..fetch_end));
        let response = self.source.fetch(&meta.location, options).await?;
        if !has_same_bytes(&response.meta, meta) || response.range.start != fetch_start {
            return Err(replaced(&meta.location));
        }
        self.attach_response(response, fetch);
        Ok(())
    }

    /// Waits if another reader is about to fetch the next bytes. Returns true if the caller should check the cache
    /// again.
    async fn wait_for_other_fetch(&mut self) -> bool {
        let Some(entry) = self.copy.entry() else { return false };
        let outcome = entry.fetches.wait_for(&(self.position..self.end)).await;
        // After one stalled reader this one stops waiting, so that it is delayed only once.
        self.has_stopped_waiting = outcome == WaitOutcome::ReaderStalled;
        outcome != WaitOutcome::NoFetch
    }

    /// Continues with the body of a response. Its complete blocks are cached if the fetch was registered.
    fn attach_response(&mut self, response: GetResult, fetch: Option<Fetch>) {
        let response_start = response.range.start;
        let response_end = response.range.end;
        if let Some(fetch) = &fetch {
            fetch.set_waiting_for_store(false);
        }
        let writer = fetch.zip(self.copy.entry().cloned()).map(|(fetch, entry)| BlockWriter {
            cache: self.cache.clone(),
            buffer: BytesMut::new(),
            buffer_start: response_start.next_multiple_of(BLOCK_BYTES),
            skip_bytes: usize::try_from(response_start.next_multiple_of(BLOCK_BYTES) - response_start)
                .unwrap_or_default(),
            size: response.meta.size,
            running_write: None,
            entry,
            fetch: Arc::new(fetch),
        });
        let body = response.into_stream();
        let cache = self.cache.clone();
        let immutable = self.read_options.immutable.clone();
        self.download =
            Some(Download { body, position: response_start, end: response_end, writer, cache, immutable });
    }

    /// Detaches the running download, and writes its buffered blocks to the cache for the next reader. The rest of an
    /// unfinished response is read in the background.
    async fn detach_download(&mut self) {
        match self.download.take().filter(|download| download.writer.is_some()) {
            Some(download) if download.position >= download.end => Box::pin(download.finish()).await,
            Some(download) => drop(tokio::spawn(download.finish())),
            None => {}
        }
    }
}

/// Returns the error for a read whose version the store has replaced.
pub(crate) fn replaced(location: &Path) -> Error {
    let source = "the object was replaced while it was read: run the query again".into();
    Error::Precondition { path: location.to_string(), source }
}

/// The body of a response that is being received.
struct Download {
    cache: Cache,
    body: BoxStream<'static, Result<Bytes>>,
    /// The offset of the next byte to arrive.
    position: u64,
    /// The end of the response's range.
    end: u64,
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
        self.position += piece.len() as u64;
        if let Some(writer) = &mut self.writer {
            writer.fetch.set_reached(self.position);
            writer.push(&piece).await;
        }
        Some(Ok(piece))
    }

    /// Returns the bytes of `piece` that lie within `start..end` of the object. `piece` must be the one that arrived
    /// last.
    fn requested_part(&self, mut piece: Bytes, start: u64, end: u64) -> Bytes {
        let piece_start = self.position - piece.len() as u64;
        let skip_bytes =
            usize::try_from(start.saturating_sub(piece_start)).unwrap_or(usize::MAX).min(piece.len());
        let mut requested_part = piece.split_off(skip_bytes);
        requested_part.truncate(usize::try_from(end - start).unwrap_or(usize::MAX));
        requested_part
    }

    /// Receives the rest of the body, and waits until it is written to the cache.
    async fn finish(mut self) {
        while self.position < self.end && matches!(self.next().await, Some(Ok(_))) {}
        if let Some(writer) = &mut self.writer {
            writer.write(true).await;
        }
    }
}

/// Collects the bytes of a download into blocks, and writes them to the cache entry.
struct BlockWriter {
    cache: Cache,
    /// The received bytes from offset `buffer_start` on that are not written yet.
    buffer: BytesMut,
    buffer_start: u64,
    /// How many bytes are still to be skipped before the first block boundary.
    skip_bytes: usize,
    /// The size of the object.
    size: u64,
    running_write: Option<JoinHandle<()>>,
    entry: Arc<Entry>,
    /// Other readers wait for this fetch until its last write has finished.
    fetch: Arc<Fetch>,
}

impl BlockWriter {
    async fn push(&mut self, piece: &[u8]) {
        let (skipped, piece) = piece.split_at(self.skip_bytes.min(piece.len()));
        self.skip_bytes -= skipped.len();
        if self.buffer.is_empty() {
            // Reserve a full piece, because each growth of the buffer would copy it.
            self.buffer.reserve(usize::try_from(PIECE_BYTES).unwrap_or_default() + piece.len());
        }
        self.buffer.extend_from_slice(piece);
        if self.buffer.len() as u64 >= PIECE_BYTES {
            self.write(false).await;
        }
    }

    /// Writes the complete blocks. Only one write runs at a time, so a slow disk applies backpressure to the reader,
    /// and memory stays limited.
    async fn write(&mut self, is_last: bool) {
        let reaches_end = self.buffer_start + self.buffer.len() as u64 == self.size;
        let complete_bytes = self.buffer.len() as u64 / BLOCK_BYTES * BLOCK_BYTES;
        let complete_bytes =
            if reaches_end { self.buffer.len() } else { usize::try_from(complete_bytes).unwrap_or_default() };
        let blocks = self.buffer.split_to(complete_bytes).freeze();
        let start = self.buffer_start;
        self.buffer_start += complete_bytes as u64;

        if let Some(running_write) = self.running_write.take() {
            // A write that panicked only leaves its blocks uncached.
            let _lost = running_write.await;
        }
        if !blocks.is_empty() {
            let cache = self.cache.clone();
            let entry = Arc::clone(&self.entry);
            let fetch = Arc::clone(&self.fetch);
            self.running_write =
                Some(spawn_blocking(move || fetch.report_write(cache.write_blocks(&entry, start, &blocks))));
        }
        if is_last && let Some(running_write) = self.running_write.take() {
            let _lost = running_write.await;
        }
    }
}
