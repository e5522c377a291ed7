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

use crate::buffers::Buffers;
use crate::cache::Cache;
use crate::copy::VersionCopy;
use crate::entry::Entry;
use crate::fetches::{Fetch, Waited};
use crate::immutable::Immutable;
use crate::sizes::{BLOCK_BYTES, PIECE_BYTES, WHOLE_BYTES};
use crate::source::Source;
use crate::version::{Version, is_same};

/// How many requests in a row may return no bytes. The store's client has already retried each of them.
const FRUITLESS_MAX: u32 = 4;

/// The smallest range for a zero-copy send. Fewer bytes are faster to copy.
const SENT_BYTES_MIN: u64 = 64 << 10;
/// The largest piece of a zero-copy send. Each piece is checked separately.
const SENT_BYTES_MAX: u64 = 2 << 20;

/// The state of the stream that [`read`] returns.
struct Reading {
    cache: Cache,
    source: Source,
    version: Arc<Version>,
    copy: VersionCopy,
    /// The offset of the next byte to return.
    at: u64,
    end: u64,
    incoming: Option<Incoming>,
    /// The number of requests to the store since bytes were last returned.
    fruitless: u32,
    /// Whether this reader has stopped waiting for the fetches of other readers.
    is_impatient: bool,
    purpose: Purpose,
}

/// The options of one read.
#[derive(Clone, Debug, Default)]
pub(crate) struct Purpose {
    /// Whether the caller passes the bytes straight to a socket, so that they may be memory-mapped.
    pub(crate) sends_files: bool,
    /// Whether the object's writer is reading it back. That does not count as a use for eviction.
    pub(crate) is_read_back: bool,
    /// The request's marker, which counts the downloaded bytes.
    pub(crate) immutable: Option<Immutable>,
}

/// Returns true if the error means that the store no longer has the version: it was replaced or deleted.
pub(crate) fn is_lost(error: &Error) -> bool {
    matches!(error, Error::Precondition { .. } | Error::NotFound { .. } | Error::NotModified { .. })
}

/// Returns true if the store does not permit the request.
pub(crate) fn is_refusal(error: &Error) -> bool {
    matches!(error, Error::PermissionDenied { .. } | Error::Unauthenticated { .. })
}

/// Streams a range of a version. `response` is a response that the caller already has, and may save a request.
pub(crate) async fn read(
    cache: &Cache,
    source: &Source,
    (version, copy): (&Arc<Version>, VersionCopy),
    range: Range<u64>,
    answer: Option<GetResult>,
    purpose: Purpose,
) -> BoxStream<'static, Result<Bytes>> {
    let mut reading = Reading {
        cache: cache.clone(),
        source: source.clone(),
        version: Arc::clone(version),
        copy,
        at: range.start,
        end: range.end,
        incoming: None,
        fruitless: 0,
        is_impatient: false,
        purpose,
    };

    match reading.copy.entry() {
        Some(entry) if reading.purpose.is_read_back => cache.note_written(entry),
        Some(entry) => cache.note_use(entry, &range),
        None => {}
    }

    let has_all = |answer: &GetResult| answer.range.start <= range.start && range.end <= answer.range.end;
    // A miss in a small object would download the whole object, so a response that has all of it is worth caching.
    let size = version.meta.size;
    let fills =
        |answer: &GetResult| size <= WHOLE_BYTES && answer.range == (0..size) && !reading.copy.is_whole();
    if let Some(answer) = answer.filter(has_all)
        && (fills(&answer) || !has(reading.copy.clone(), cache.shared.buffers.clone(), range.start).await)
    {
        let fetch = reading.copy.entry().map(|entry| entry.fetches.begin(answer.range.clone()));
        reading.take(answer, fetch);
    }
    try_unfold(reading, Reading::next).boxed()
}

/// Returns true if the byte at offset `at` is on the local disk.
pub(crate) async fn has(copy: VersionCopy, buffers: Buffers, at: u64) -> bool {
    let byte = spawn_blocking(move || copy.read(File::read_exact_at, &buffers, at, at + 1));
    matches!(byte.await, Ok(Ok(Some(_))))
}

/// Returns the last `len` bytes of an object of this size, if all of them are on the local disk. Blocks the thread.
pub(crate) fn last_bytes(copy: &VersionCopy, buffers: &Buffers, size: u64, len: u64) -> Option<Bytes> {
    let mut at = size.checked_sub(len)?;
    let mut bytes = BytesMut::with_capacity(usize::try_from(len).ok()?);
    while at < size {
        let piece = copy.read(File::read_exact_at, buffers, at, size).ok()??;
        at += piece.len() as u64;
        bytes.extend_from_slice(&piece);
    }
    Some(bytes.freeze())
}

impl Reading {
    /// Returns the next piece, from the running download or the local disk. Starts a download on a cache miss.
    async fn next(mut self) -> Result<Option<(Bytes, Reading)>> {
        while self.at < self.end {
            let ended = self.copy.entry().map(|entry| entry.fetches.ended());
            let piece = if let Some(incoming) = &mut self.incoming {
                match incoming.next().await {
                    Some(Ok(piece)) => incoming.wanted(piece, self.at, self.end),
                    Some(Err(error)) if is_lost(&error) => return Err(error),
                    // The bytes that have arrived are cached, and the rest is requested again.
                    Some(Err(_)) | None => {
                        self.end_incoming().await;
                        continue;
                    }
                }
            } else if let Some(piece) = self.read_copy().await {
                piece
            } else {
                // Boxed, so that the many readers without a miss need no memory for this future.
                Box::pin(self.ask(ended)).await?;
                continue;
            };
            if piece.is_empty() {
                continue;
            }

            self.fruitless = 0;
            self.at += piece.len() as u64;
            if self.at >= self.end {
                self.end_incoming().await;
            }
            return Ok(Some((piece, self)));
        }
        Ok(None)
    }

    /// Returns the next bytes memory-mapped, if they qualify for a zero-copy send.
    fn sendable(&self) -> Option<Bytes> {
        let range = self.at..self.end.min(self.at + SENT_BYTES_MAX);
        let is_worth_it = self.purpose.sends_files && self.end - self.at >= SENT_BYTES_MIN;
        is_worth_it.then(|| self.copy.sendable(self.version.meta.size, range))?
    }

    /// Reads the next piece locally: inline if it is in the page cache, and otherwise on a blocking thread.
    async fn read_copy(&mut self) -> Option<Bytes> {
        let buffers = &self.cache.shared.buffers;
        let at = self.at;
        let end = self.end;
        let read = self
            .sendable()
            .map_or_else(|| self.copy.read(File::read_cached_at, buffers, at, end), |piece| Ok(Some(piece)));
        let read = match read {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                let copy = self.copy.clone();
                let buffers = buffers.clone();
                let reading = spawn_blocking(move || copy.read(File::read_exact_at, &buffers, at, end));
                reading.await.unwrap_or(Ok(None))
            }
            read => read,
        };

        let piece = read.unwrap_or_else(|_| {
            // After a disk error, the entry is no longer used.
            self.copy.entry().inspect(|entry| entry.give_up());
            None
        })?;
        self.cache.count_local(piece.len());
        Some(piece)
    }

    /// Starts a download of the missing bytes at the current offset, or waits for another reader that is fetching them.
    /// If the bytes will be cached, the request covers whole blocks. `ended` is the count of finished fetches from
    /// before
    /// the cache miss.
    async fn ask(&mut self, ended: Option<u64>) -> Result<()> {
        if matches!(&self.copy, VersionCopy::File(file) if file.is_changed()) {
            return Err(replaced(&self.version.meta.location));
        }
        if !self.is_impatient && self.wait_for_another().await {
            return Ok(());
        }

        self.fruitless += 1;
        let meta = &self.version.meta;
        if self.fruitless > FRUITLESS_MAX {
            let source = format!("{}: responses keep ending early", meta.location).into();
            return Err(Error::Generic { store: "object-cache", source });
        }

        let at = self.at;
        let end = self.end;
        let entry = self.copy.entry().cloned();
        let (from, to) = match entry.clone() {
            Some(_) if meta.size <= WHOLE_BYTES => (0, meta.size),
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
        let has_news =
            |entry: &Arc<Entry>| entry.fetches.bring(&(at..end)) || Some(entry.fetches.ended()) != ended;
        if !self.is_impatient && entry.as_ref().is_some_and(has_news) {
            self.fruitless -= 1;
            return Ok(());
        }

        let fetch = entry.map(|entry| entry.fetches.begin(from..to));
        let answer = self.source.fetch(&meta.location, options).await?;
        if !is_same(&answer.meta, meta) || answer.range.start != from {
            return Err(replaced(&meta.location));
        }
        self.take(answer, fetch);
        Ok(())
    }

    /// Waits if another reader is about to fetch the next bytes. Returns true if the caller should check the cache
    /// again.
    async fn wait_for_another(&mut self) -> bool {
        let Some(entry) = self.copy.entry() else { return false };
        let waited = entry.fetches.wait_for(&(self.at..self.end)).await;
        // A slow reader delays this one only once.
        self.is_impatient = waited == Waited::InVain;
        waited != Waited::NotAtAll
    }

    /// Continues with the body of a response. Its complete blocks are cached if the fetch was registered.
    fn take(&mut self, answer: GetResult, fetch: Option<Fetch>) {
        let from = answer.range.start;
        let to = answer.range.end;
        if let Some(fetch) = &fetch {
            fetch.set_awaited(false);
        }
        let keeping = fetch.zip(self.copy.entry().cloned()).map(|(fetch, entry)| Keeping {
            cache: self.cache.clone(),
            blocks: BytesMut::new(),
            at: from.next_multiple_of(BLOCK_BYTES),
            skipped: usize::try_from(from.next_multiple_of(BLOCK_BYTES) - from).unwrap_or_default(),
            size: answer.meta.size,
            writing: None,
            entry,
            fetch: Arc::new(fetch),
        });
        let body = answer.into_stream();
        let cache = self.cache.clone();
        let immutable = self.purpose.immutable.clone();
        self.incoming = Some(Incoming { body, at: from, to, keeping, cache, immutable });
    }

    /// Detaches the running download, and writes its buffered blocks to the cache for the next reader. The rest of an
    /// unfinished response is read in the background.
    async fn end_incoming(&mut self) {
        match self.incoming.take().filter(|incoming| incoming.keeping.is_some()) {
            Some(incoming) if incoming.at >= incoming.to => Box::pin(incoming.finish()).await,
            Some(incoming) => drop(tokio::spawn(incoming.finish())),
            None => {}
        }
    }
}

pub(crate) fn replaced(location: &Path) -> Error {
    let source = "the object was replaced while it was read: run the query again".into();
    Error::Precondition { path: location.to_string(), source }
}

/// The body of a response that is being received.
struct Incoming {
    cache: Cache,
    body: BoxStream<'static, Result<Bytes>>,
    /// The offset of the next byte to arrive.
    at: u64,
    /// The end of the response's range.
    to: u64,
    /// `None` if the bytes are not cached.
    keeping: Option<Keeping>,
    immutable: Option<Immutable>,
}

impl Incoming {
    async fn next(&mut self) -> Option<Result<Bytes>> {
        let set_awaited =
            |is_awaited| self.keeping.iter().for_each(|keeping| keeping.fetch.set_awaited(is_awaited));
        set_awaited(true);
        let piece = self.body.next().await;
        set_awaited(false);
        let piece = match piece? {
            Ok(piece) => piece,
            Err(error) => return Some(Err(error)),
        };

        self.cache.count_source(piece.len());
        if let Some(immutable) = &self.immutable {
            immutable.count_download(piece.len());
        }
        self.at += piece.len() as u64;
        if let Some(keeping) = &mut self.keeping {
            keeping.fetch.set_reached(self.at);
            keeping.take(&piece).await;
        }
        Some(Ok(piece))
    }

    /// Returns the part of `piece`, the piece that arrived last, that lies within `at..end`.
    fn wanted(&self, mut piece: Bytes, at: u64, end: u64) -> Bytes {
        let begins_at = self.at - piece.len() as u64;
        let skipped = usize::try_from(at.saturating_sub(begins_at)).unwrap_or(usize::MAX).min(piece.len());
        let mut wanted = piece.split_off(skipped);
        wanted.truncate(usize::try_from(end - at).unwrap_or(usize::MAX));
        wanted
    }

    /// Receives the rest of the body, and waits until it is written to the cache.
    async fn finish(mut self) {
        while self.at < self.to && matches!(self.next().await, Some(Ok(_))) {}
        if let Some(keeping) = &mut self.keeping {
            keeping.write(true).await;
        }
    }
}

/// Collects the bytes of a download into blocks, and writes them to the cache entry.
struct Keeping {
    cache: Cache,
    /// The received bytes from offset `at` on that are not written yet.
    blocks: BytesMut,
    at: u64,
    /// How many bytes are still to be skipped before the first block boundary.
    skipped: usize,
    /// The size of the object.
    size: u64,
    writing: Option<JoinHandle<()>>,
    entry: Arc<Entry>,
    /// Other readers wait for this fetch until its last write has finished.
    fetch: Arc<Fetch>,
}

impl Keeping {
    async fn take(&mut self, piece: &[u8]) {
        let (before, piece) = piece.split_at(self.skipped.min(piece.len()));
        self.skipped -= before.len();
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
        let whole = self.blocks.len() as u64 / BLOCK_BYTES * BLOCK_BYTES;
        let whole = if reaches_end { self.blocks.len() } else { usize::try_from(whole).unwrap_or_default() };
        let blocks = self.blocks.split_to(whole).freeze();
        let at = self.at;
        self.at += whole as u64;

        if let Some(writing) = self.writing.take() {
            // A write that panicked only leaves its blocks uncached.
            let _lost = writing.await;
        }
        if !blocks.is_empty() {
            let cache = self.cache.clone();
            let entry = Arc::clone(&self.entry);
            let fetch = Arc::clone(&self.fetch);
            self.writing = Some(spawn_blocking(move || fetch.note(cache.keep(&entry, at, &blocks))));
        }
        if is_last && let Some(writing) = self.writing.take() {
            let _lost = writing.await;
        }
    }
}
