//! Reads a range of an object: from this machine if it is here, or else from the store. What comes from the
//! store is kept.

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

/// How many requests in a row may bring no bytes. The store's own client has already repeated each of them.
const FRUITLESS_MAX: u32 = 4;

/// Fewer bytes are copied faster than they are sent from their file.
const SENT_BYTES_MIN: u64 = 64 << 10;
/// How much is sent from a file at a time. The next part is examined anew.
const SENT_BYTES_MAX: u64 = 2 << 20;

/// A range that is being read.
struct Reading {
    cache: Cache,
    source: Source,
    version: Arc<Version>,
    copy: VersionCopy,
    at: u64,
    end: u64,
    incoming: Option<Incoming>,
    fruitless: u32,
    /// Whether it no longer waits for bytes that another reader fetches.
    is_impatient: bool,
    purpose: Purpose,
}

/// What a range is read for.
#[derive(Clone, Debug, Default)]
pub(crate) struct Purpose {
    /// Whether its bytes go to a socket unread.
    pub(crate) sends_files: bool,
    /// Whether the object's writer reads it back, which does not count as a use.
    pub(crate) is_read_back: bool,
    /// It counts the downloaded bytes.
    pub(crate) immutable: Option<Immutable>,
}

/// Returns true if a version's bytes are lost, because the store has another version now, or none.
pub(crate) fn is_lost(error: &Error) -> bool {
    matches!(error, Error::Precondition { .. } | Error::NotFound { .. } | Error::NotModified { .. })
}

/// Returns true if the store does not permit the request.
pub(crate) fn is_refusal(error: &Error) -> bool {
    matches!(error, Error::PermissionDenied { .. } | Error::Unauthenticated { .. })
}

/// Returns the bytes of a range. `answer` is a response of the store, if there already is one.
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
    // Any missing byte of a small object would be fetched with all others, as this answer has them.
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

/// Returns true if the byte at `at` is on this machine.
pub(crate) async fn has(copy: VersionCopy, buffers: Buffers, at: u64) -> bool {
    let byte = spawn_blocking(move || copy.read(File::read_exact_at, &buffers, at, at + 1));
    matches!(byte.await, Ok(Ok(Some(_))))
}

/// Returns the last `len` bytes of an object with this size, if all of them are on this machine. Waits for
/// the disk.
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
    async fn next(mut self) -> Result<Option<(Bytes, Reading)>> {
        while self.at < self.end {
            let ended = self.copy.entry().map(|entry| entry.fetches.ended());
            let piece = if let Some(incoming) = &mut self.incoming {
                match incoming.next().await {
                    Some(Ok(piece)) => incoming.wanted(piece, self.at, self.end),
                    Some(Err(error)) if is_lost(&error) => return Err(error),
                    // The bytes that have arrived are kept, and the rest is requested again.
                    Some(Err(_)) | None => {
                        self.end_incoming().await;
                        continue;
                    }
                }
            } else if let Some(piece) = self.read_copy().await {
                piece
            } else {
                // Most readings never get here, and each would have room for this future.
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

    /// Returns the next bytes without reading them, if a socket can take them from their file.
    fn sendable(&self) -> Option<Bytes> {
        let range = self.at..self.end.min(self.at + SENT_BYTES_MAX);
        let is_worth_it = self.purpose.sends_files && self.end - self.at >= SENT_BYTES_MIN;
        is_worth_it.then(|| self.copy.sendable(self.version.meta.size, range))?
    }

    /// Reads from this machine: directly what is in memory, and on another thread what is on the disk.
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
            // The disk fails.
            self.copy.entry().inspect(|entry| entry.give_up());
            None
        })?;
        self.cache.count_local(piece.len());
        Some(piece)
    }

    /// Requests all missing bytes from here on. If they will be kept, the request covers whole blocks. `ended` is
    /// the number of ended fetches from before the look at the disk.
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
            // Listings of Azure have tags without quotes, which no store accepts in a condition. Then only
            // the response is checked.
            if_match: meta.e_tag.clone().filter(|etag| etag.starts_with('"')),
            range: Some(GetRange::Bounded(from..to)),
            ..GetOptions::default()
        };
        // Another fetch may have begun or ended while this reader looked at the disk.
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

    /// If another reader will soon bring the next bytes, waits for them. Returns true if the caller should look
    /// for them again.
    async fn wait_for_another(&mut self) -> bool {
        let Some(entry) = self.copy.entry() else { return false };
        let waited = entry.fetches.wait_for(&(self.at..self.end)).await;
        // A slow reader holds up this one only once.
        self.is_impatient = waited == Waited::InVain;
        waited != Waited::NotAtAll
    }

    /// Continues with a response of the store, and keeps its whole blocks if they were announced.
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

    /// Keeps what has arrived, so that the next reader finds it. If the response has not ended, its rest is
    /// read in the background.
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

/// A response of the store.
struct Incoming {
    cache: Cache,
    body: BoxStream<'static, Result<Bytes>>,
    /// The offset of its next bytes, and its end.
    at: u64,
    to: u64,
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

    /// Returns the part of the last piece that lies within `at..end`.
    fn wanted(&self, mut piece: Bytes, at: u64, end: u64) -> Bytes {
        let begins_at = self.at - piece.len() as u64;
        let skipped = usize::try_from(at.saturating_sub(begins_at)).unwrap_or(usize::MAX).min(piece.len());
        let mut wanted = piece.split_off(skipped);
        wanted.truncate(usize::try_from(end - at).unwrap_or(usize::MAX));
        wanted
    }

    async fn finish(mut self) {
        while self.at < self.to && matches!(self.next().await, Some(Ok(_))) {}
        if let Some(keeping) = &mut self.keeping {
            keeping.write(true).await;
        }
    }
}

/// Blocks on their way to the disk.
struct Keeping {
    cache: Cache,
    /// The bytes that have arrived but were not written, from `at` on.
    blocks: BytesMut,
    at: u64,
    /// How many bytes come before the first whole block.
    skipped: usize,
    size: u64,
    writing: Option<JoinHandle<()>>,
    entry: Arc<Entry>,
    /// Other readers wait for it.
    fetch: Arc<Fetch>,
}

impl Keeping {
    async fn take(&mut self, piece: &[u8]) {
        let (before, piece) = piece.split_at(self.skipped.min(piece.len()));
        self.skipped -= before.len();
        if self.blocks.is_empty() {
            // All of it at once, because a growing buffer is copied each time.
            self.blocks.reserve(usize::try_from(PIECE_BYTES).unwrap_or_default() + piece.len());
        }
        self.blocks.extend_from_slice(piece);
        if self.blocks.len() as u64 >= PIECE_BYTES {
            self.write(false).await;
        }
    }

    /// Writes the complete blocks. There is one write at a time, so a slow disk slows the reader down, and
    /// the memory does not fill up.
    async fn write(&mut self, is_last: bool) {
        let reaches_end = self.at + self.blocks.len() as u64 == self.size;
        let whole = self.blocks.len() as u64 / BLOCK_BYTES * BLOCK_BYTES;
        let whole = if reaches_end { self.blocks.len() } else { usize::try_from(whole).unwrap_or_default() };
        let blocks = self.blocks.split_to(whole).freeze();
        let at = self.at;
        self.at += whole as u64;
        if let Some(writing) = self.writing.take() {
            // A write that panicked has kept nothing.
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
