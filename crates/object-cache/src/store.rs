//! `CachedStore`: an `ObjectStore` that reads through a cache, and writes directly to its store.

mod prefetch;
mod upload;

use std::collections::HashMap;
use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use async_trait::async_trait;
use buckets::{FromMemory, Outage, Reader};
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt};
use host::{locked, spare_handles};
use object_store::path::Path;
use object_store::{
    Attributes, CopyOptions, Error, Extensions, GetOptions, GetRange, GetResult, GetResultPayload,
    ListResult, MultipartUpload, ObjectMeta, ObjectStore, PutMultipartOptions, PutOptions, PutPayload,
    PutResult, RenameOptions, Result,
};
use tokio::sync::OwnedMutexGuard;
use tokio::task::spawn_blocking;

use crate::cache::Cache;
use crate::entry::Identity;
use crate::part_bounds::PartBounds;
use crate::reading::Copies;
use crate::reading::{VersionCopy, WHOLE_BYTES, has, is_lost, last_bytes, read};
use crate::store::upload::Upload;
use crate::versions::{Last, QUIET, Version, Versions, is_same, is_tag};

/// If the store needs longer to report the version of an object, a second request checks whether it answers
/// at all.
const PROBE_AFTER: Duration = Duration::from_secs(2);

/// How many objects of a listing are processed at the same time.
const LISTED_AT_ONCE: usize = 16;

/// How many new objects of a listing are fetched at once. If there are more, they are data that was written
/// together and does not change.
const LISTED_NEW_MAX: usize = 16;

/// How many versions are tried for a reader that begins, if each of them is replaced at that moment.
const VERSION_TRIES_MAX: usize = 4;

/// The objects that the store is being asked for.
type Turns = HashMap<Path, Weak<tokio::sync::Mutex<()>>>;

/// A store whose objects are read through a [`Cache`]. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct CachedStore {
    cache: Cache,
    name: Arc<str>,
    store: Arc<dyn ObjectStore>,
    copies: Option<Arc<dyn Copies>>,
    /// Whether only copies are read, and the store is never asked.
    is_copies_only: bool,
    versions: Arc<Mutex<Versions>>,
    turns: Arc<Mutex<Turns>>,
    outage: Arc<Outage>,
}

/// A request for an object.
struct Asked<'a> {
    location: &'a Path,
    options: &'a GetOptions,
    reader: Reader,
    /// The range, if the request belongs to a query that is running.
    running: Option<Range<u64>>,
}

/// The version that a request gets.
struct Picked {
    version: Arc<Version>,
    /// The response of the store, if it came with the version.
    answer: Option<GetResult>,
    /// Held until the response is being read, because other requests wait for its bytes.
    turn: Option<OwnedMutexGuard<()>>,
    from_memory: Option<FromMemory>,
}

impl From<Arc<Version>> for Picked {
    fn from(version: Arc<Version>) -> Picked {
        Picked { version, answer: None, turn: None, from_memory: None }
    }
}

impl CachedStore {
    /// Reads `store` through a cache. Stores with the same name count as the same store, so use its URL.
    pub fn new(cache: &Cache, name: &str, store: Arc<dyn ObjectStore>) -> CachedStore {
        CachedStore {
            cache: cache.clone(),
            name: name.into(),
            store,
            copies: None,
            is_copies_only: false,
            versions: Arc::new(Mutex::new(Versions::new(
                cache.recent_reads(name),
                cache.shared.clock.monotonic(),
            ))),
            turns: Arc::default(),
            outage: Arc::default(),
        }
    }

    /// Reads copies that are already on this machine, instead of the store's objects.
    #[must_use]
    pub fn with_copies(self, copies: Arc<dyn Copies>) -> CachedStore {
        CachedStore { copies: Some(copies), ..self }
    }

    /// Reads only copies of objects that never change. All other objects count as missing. This is for
    /// readers that can also ask the store themselves. It needs a name of its own.
    #[must_use]
    pub fn copies_only(self) -> CachedStore {
        CachedStore { is_copies_only: true, ..self }
    }

    /// Shares the knowledge whether the store answers.
    #[must_use]
    pub fn with_outage(self, outage: Arc<Outage>) -> CachedStore {
        CachedStore { outage, ..self }
    }

    /// Returns whether its store answers, for others that also send requests to it.
    pub fn outage(&self) -> Arc<Outage> {
        Arc::clone(&self.outage)
    }

    fn now(&self) -> Duration {
        self.cache.shared.clock.monotonic()
    }

    async fn version_here(&self, location: &Path) -> Result<Arc<Version>> {
        let (copies, wanted) = (self.copies.clone(), location.clone());
        let meta = spawn_blocking(move || copies?.meta(&wanted)).await?;
        let meta = meta.ok_or_else(|| not_here(location))?;
        Ok(self.record(meta, self.now()))
    }

    fn versions(&self) -> MutexGuard<'_, Versions> {
        locked(&self.versions)
    }

    fn record(&self, meta: ObjectMeta, asked: Duration) -> Arc<Version> {
        self.versions().record(meta, asked, self.now())
    }

    /// Lets one request at a time ask the store for an object. The others wait, and find its result.
    async fn turn(&self, location: &Path) -> OwnedMutexGuard<()> {
        const TURNS_MAX: usize = 1_000;
        let turn = {
            let mut turns = locked(&self.turns);
            if turns.len() >= TURNS_MAX {
                turns.retain(|_, turn| turn.strong_count() > 0);
            }
            let known = turns.get(location).and_then(Weak::upgrade);
            known.unwrap_or_else(|| {
                let turn = Arc::default();
                turns.insert(location.clone(), Arc::downgrade(&turn));
                turn
            })
        };
        turn.lock_owned().await
    }

    /// Chooses the version for this request.
    async fn pick(&self, asked: &Asked<'_>) -> Result<Picked> {
        let Asked { location, options, reader, running } = asked;
        let tags = options.if_match.as_deref().or(reader.if_match.as_deref());
        if let Some(tags) = tags.filter(|tags| tags.trim() != "*") {
            if let Some(version) = self.versions().named(location, tags) {
                return Ok(version.into());
            }
        } else if let Some(range) = running
            && let Some(version) = self.running(location, range, reader.kind).await
        {
            return Ok(version.into());
        }
        let known = || {
            let (versions, now) = (self.versions(), self.now());
            // A reader that only asks for the length will read with later requests, and they should find
            // their bytes.
            let is_good = |version: &Arc<Version>| {
                !options.head || !versions.is_to_prefetch(&version.meta, self.is_new(&version.meta), now)
            };
            versions.fresh(location, now).filter(is_good)
        };
        if let Some(version) = known() {
            return Ok(version.into());
        }
        let turn = self.turn(location).await;
        match known() {
            Some(version) => Ok(version.into()),
            None => Ok(Picked { turn: Some(turn), ..self.ask(location, options).await? }),
        }
    }

    /// Returns the range if the request belongs to a query that is running. A query that begins asks for the
    /// length of an object, for its end, or for bytes from its beginning.
    fn running_range(&self, location: &Path, options: &GetOptions) -> Option<Range<u64>> {
        match &options.range {
            _ if options.head => None,
            Some(GetRange::Bounded(range))
                if range.start > 0 || self.versions().is_size(location, range.end) =>
            {
                Some(range.clone())
            }
            Some(GetRange::Offset(start)) if *start > 0 => Some(*start..u64::MAX),
            _ => None,
        }
    }

    /// Returns the version that a running query reads with this range, if any is known.
    async fn running(&self, location: &Path, range: &Range<u64>, reader: u64) -> Option<Arc<Version>> {
        let (mut known, is_fresh) = self.versions().running(location, self.now());
        if known.is_empty() {
            return None;
        }
        if !is_fresh {
            let _turn = self.turn(location).await;
            if !self.versions().running(location, self.now()).1 {
                // If the store does not answer, or has no such object, there are no other versions than the
                // known ones.
                let _known_are_all =
                    self.ask(location, &GetOptions { head: true, ..GetOptions::default() }).await;
            }
            known = self.versions().running(location, self.now()).0;
        }
        if known.len() > 1 {
            for version in &known {
                self.find_part_bounds(version).await;
            }
        }
        self.versions().choose(location, range, reader, self.now())
    }

    /// Finds where the parts of a version begin and end, if its footer is here.
    async fn find_part_bounds(&self, version: &Arc<Version>) {
        if version.part_bounds.get().is_some() {
            return;
        }
        let copy = match version.copy.get() {
            Some(copy) => copy.clone(),
            // This copy is closed again at once, because a file that is removed while it is open still takes
            // room.
            None => self.find_copy(version).await,
        };
        let (buffers, size) = (self.cache.shared.buffers.clone(), version.meta.size);
        let read =
            spawn_blocking(move || PartBounds::read(size, |bytes| last_bytes(&copy, &buffers, size, bytes)));
        if let Ok(Some(part_bounds)) = read.await {
            // Another request may have been faster, with the same result.
            let _known = version.part_bounds.set(part_bounds);
        }
    }

    /// Notes that a reader was shown a version, which it may continue to read after a restart.
    fn note_shown(&self, version: &Version) {
        if self.versions().is_to_note(version, self.now()) {
            self.cache.note_read(&self.name, &version.meta);
        }
    }

    /// Asks the store for an object that a reader begins with. If the reader wants bytes, the response
    /// contains them.
    async fn ask(&self, location: &Path, options: &GetOptions) -> Result<Picked> {
        let (last, _) = self.versions().last(location, self.now());
        let request = match &last {
            Last::Version(version) if !options.head => self.request(version, options.range.as_ref()).await,
            _ => GetOptions { range: options.range.clone(), head: options.head, ..GetOptions::default() },
        };
        let asked = self.now();
        let call = self.store.get_opts(location, request);
        let probe = || self.store.get_opts(location, GetOptions { head: true, ..GetOptions::default() });
        let answer = match &last {
            Last::Nothing if !self.outage.is_away() => call.await,
            _ => match self.outage.ask(|| self.now(), PROBE_AFTER, call, probe).await {
                Some(answer) => answer,
                None => return self.remembered(location),
            },
        };
        match answer {
            Ok(answer) if options.head => {
                let is_new = self.is_new(&answer.meta);
                Ok(self.record_in_turn(self.prefetch(answer.meta, is_new).await, asked).await.into())
            }
            Ok(answer) => {
                let version = self.record_in_turn(answer.meta.clone(), asked).await;
                let is_of_it = is_same(&version.meta, &answer.meta);
                Ok(Picked { answer: is_of_it.then_some(answer), ..version.into() })
            }
            Err(Error::NotModified { .. }) if let Last::Version(version) = &last => {
                Ok(self.record(version.meta.clone(), asked).into())
            }
            // Azure does not support requests for the last bytes, and other stores fail for an empty object.
            Err(Error::NotSupported { .. } | Error::Generic { .. }) if !options.head => {
                Ok(self.record(probe().await?.meta, asked).into())
            }
            Err(error) => {
                if matches!(error, Error::NotFound { .. })
                    && self.versions().record_absence(location, asked, self.now())
                {
                    self.cache.note_absence(&self.name, location);
                }
                Err(error)
            }
        }
    }

    /// Returns the request for a part of an object. The response has no bytes if they are here already, and
    /// all bytes of a small object.
    async fn request(&self, known: &Arc<Version>, range: Option<&GetRange>) -> GetOptions {
        let size = known.meta.size;
        let Ok(wanted) = range.map_or(Ok(0..size), |range| range.as_range(size)) else {
            // The object may have grown.
            return GetOptions { head: true, ..GetOptions::default() };
        };
        let is_here = has(self.copy(known).await, self.cache.shared.buffers.clone(), wanted.start).await;
        GetOptions {
            if_none_match: known.meta.e_tag.clone().filter(|_| is_here),
            range: range.filter(|_| size > WHOLE_BYTES).cloned(),
            ..GetOptions::default()
        }
    }

    /// Answers a request with the version that was chosen.
    async fn answer(&self, asked: &Asked<'_>, picked: Picked) -> Result<GetResult> {
        let Asked { location, options, reader, running } = asked;
        let Picked { version, answer, turn, from_memory } = picked;
        let meta = version.meta.clone();
        check(options, &meta)?;
        let range = match &options.range {
            Some(range) => range.as_range(meta.size).map_err(|error| {
                let source = format!("{location}: {error}").into();
                Error::Generic { store: "object-cache", source }
            })?,
            None => 0..meta.size,
        };
        let body = if options.head {
            self.note_shown(&version);
            stream::empty().boxed()
        } else {
            if running.is_none() {
                let end = matches!(options.range, Some(GetRange::Bounded(_))).then_some(range.end);
                self.versions().note_reader(&version, reader.kind, end, self.now());
                self.note_shown(&version);
            }
            let copy = self.copy(&version).await;
            if self.is_copies_only && !matches!(copy, VersionCopy::File(_)) {
                return Err(not_here(location));
            }
            let pieces =
                read(&self.cache, &self.store, (&version, copy), range.clone(), answer, reader).await;
            let store = self.clone();
            let forget_lost = move |piece: &Result<Bytes>| {
                if piece.as_ref().is_err_and(is_lost) {
                    store.versions().forget(&version);
                }
            };
            pieces.inspect(forget_lost).boxed()
        };
        drop(turn);
        let mut extensions = Extensions::default();
        from_memory.map(|from_memory| extensions.insert(from_memory));
        Ok(GetResult {
            payload: GetResultPayload::Stream(body),
            meta,
            range,
            attributes: Attributes::default(),
            extensions,
        })
    }

    /// Returns what the store said last, for the time in which it does not answer.
    fn remembered(&self, location: &Path) -> Result<Picked> {
        let (last, age) = self.versions().last(location, self.now());
        let is_too_old = age.is_some_and(|age| !self.outage.remembers(age));
        match last {
            Last::Version(version) if !is_too_old => {
                self.outage.count_from_memory();
                Ok(Picked { from_memory: Some(FromMemory { age }), ..version.into() })
            }
            Last::Absent if !is_too_old => {
                let source = "there was no such object when the store answered last".into();
                Err(Error::NotFound { path: location.to_string(), source })
            }
            _ => Err(self.outage.error()),
        }
    }

    /// Returns where the bytes of a version are kept.
    async fn copy(&self, version: &Version) -> VersionCopy {
        if !version.copy.initialized() && self.versions().make_room(spare_handles()) {
            self.close_unread_later();
        }
        version.copy.get_or_init(|| self.find_copy(version)).await.clone()
    }

    async fn find_copy(&self, version: &Version) -> VersionCopy {
        let meta = version.meta.clone();
        let Some(etag) = meta.e_tag.clone() else { return VersionCopy::Nowhere };
        let (cache, copies) = (self.cache.clone(), self.copies.clone());
        let key = meta.location.to_string();
        let identity = Identity { store: self.name.to_string(), key, etag, size: meta.size };
        let found = spawn_blocking(move || {
            if let Some(copy) = copies.and_then(|copies| copies.find(&meta)) {
                return VersionCopy::File(Arc::new(copy));
            }
            cache.entry(&identity).map_or(VersionCopy::Nowhere, VersionCopy::Entry)
        });
        found.await.unwrap_or(VersionCopy::Nowhere)
    }

    /// Starts a task that closes copies when nobody reads them any more.
    fn close_unread_later(&self) {
        let store = self.clone();
        tokio::spawn(async move {
            tokio::time::sleep(QUIET).await;
            while store.versions().close_unread(store.now()) {
                tokio::time::sleep(QUIET).await;
            }
        });
    }

    /// Returns an object of a listing as its readers see it. `asked` is the time of the listing.
    async fn listed(&self, meta: ObjectMeta, asked: Duration, new: &AtomicUsize) -> ObjectMeta {
        if meta.e_tag.is_none() {
            return meta;
        }
        let is_new = self.is_new(&meta) && new.fetch_add(1, Ordering::Relaxed) < LISTED_NEW_MAX;
        let version = self.record_in_turn(self.prefetch(meta, is_new).await, asked).await;
        self.note_shown(&version);
        version.meta.clone()
    }

    fn all_listed(
        &self,
        found: BoxStream<'static, Result<ObjectMeta>>,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        let (store, asked, new) = (self.clone(), self.now(), Arc::new(AtomicUsize::new(0)));
        let listed = found.map(move |found| {
            let (store, new) = (store.clone(), Arc::clone(&new));
            async move { Ok(store.listed(found?, asked, &new).await) }
        });
        listed.buffered(LISTED_AT_ONCE).boxed()
    }

    pub(crate) fn note_write(&self, location: &Path) {
        self.versions().note_write(location, self.now());
    }
}

fn not_here(location: &Path) -> Error {
    Error::NotFound { path: location.to_string(), source: "there is no copy here".into() }
}

/// Checks the conditions of a request. Stores and their clients write tags with and without quotes.
fn check(options: &GetOptions, meta: &ObjectMeta) -> Result<()> {
    let spelled = |tags: &Option<String>| {
        let tags = tags.as_deref()?;
        let known = meta.e_tag.as_deref()?;
        let is_named = tags.split(',').any(|tag| is_tag(known, tag));
        Some(if is_named { known.to_owned() } else { tags.to_owned() })
    };
    let (if_match, if_none_match) = (spelled(&options.if_match), spelled(&options.if_none_match));
    GetOptions { if_match, if_none_match, ..options.clone() }.check_preconditions(meta)
}

impl fmt::Display for CachedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Cached({})", self.store)
    }
}

#[async_trait]
impl ObjectStore for CachedStore {
    async fn get_opts(&self, location: &Path, options: GetOptions) -> Result<GetResult> {
        if options.version.is_some() {
            return self.store.get_opts(location, options).await;
        }
        let reader = options.extensions.get::<Reader>().cloned().unwrap_or_default();
        let is_free = options.if_match.is_none() && reader.if_match.is_none();
        let running = self.running_range(location, &options).filter(|_| !self.is_copies_only);
        let asked = Asked { location, options: &options, reader, running };
        if self.is_copies_only {
            return self.answer(&asked, self.version_here(location).await?.into()).await;
        }
        let mut tries_left = VERSION_TRIES_MAX;
        loop {
            tries_left -= 1;
            let mut found = self.answer(&asked, self.pick(&asked).await?).await?;
            if options.head || asked.running.is_some() || !is_free || tries_left == 0 {
                return Ok(found);
            }
            // A reader that only begins need not notice that the version was just replaced: the next one is
            // tried.
            let GetResultPayload::Stream(mut pieces) = found.payload else { return Ok(found) };
            let first = pieces.next().await;
            if !matches!(&first, Some(Err(error)) if is_lost(error)) {
                found.payload = GetResultPayload::Stream(stream::iter(first).chain(pieces).boxed());
                return Ok(found);
            }
        }
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.all_listed(self.store.list(prefix))
    }

    fn list_with_offset(
        &self,
        prefix: Option<&Path>,
        offset: &Path,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        self.all_listed(self.store.list_with_offset(prefix, offset))
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        let (asked, new) = (self.now(), AtomicUsize::new(0));
        let mut found = self.store.list_with_delimiter(prefix).await?;
        let listed = found.objects.into_iter().map(|meta| self.listed(meta, asked, &new));
        found.objects = stream::iter(listed).buffered(LISTED_AT_ONCE).collect().await;
        Ok(found)
    }

    async fn put_opts(&self, location: &Path, payload: PutPayload, opts: PutOptions) -> Result<PutResult> {
        let put = self.store.put_opts(location, payload, opts).await;
        self.note_write(location);
        put
    }

    async fn put_multipart_opts(
        &self,
        location: &Path,
        opts: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        let inner = self.store.put_multipart_opts(location, opts).await?;
        Ok(Box::new(Upload { inner, store: self.clone(), location: location.clone() }))
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let store = self.clone();
        let deleted = self.store.delete_stream(locations).inspect(move |deleted| {
            if let Ok(location) = deleted {
                store.note_write(location);
            }
        });
        deleted.boxed()
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        let copied = self.store.copy_opts(from, to, options).await;
        self.note_write(to);
        copied
    }

    async fn rename_opts(&self, from: &Path, to: &Path, options: RenameOptions) -> Result<()> {
        let renamed = self.store.rename_opts(from, to, options).await;
        self.note_write(from);
        self.note_write(to);
        renamed
    }
}

#[cfg(test)]
#[path = "../tests/unit/store.rs"]
mod tests;
