//! Revalidation, the first step of a cached read: requests an object's current version from the store.
//!
//! The response is recorded in the object's *history* (its known versions, in memory) and in the cache's *journal* (a
//! file that restores the histories after a restart). During an *outage* of the store, recorded responses are served
//! up to a configured age, which `Outage` calls its `memory_max`. A *fetch* is a running download that other readers
//! can wait for.

use std::sync::Arc;
use std::time::Duration;

use buckets::{ClassifiedError, StaleResponse};
use futures_util::TryStreamExt;
use object_store::path::Path;
use object_store::{Error, GetOptions, GetRange, GetResult, ObjectMeta, Result};

use crate::copy::VersionCopy;
use crate::fetches::WaitOutcome;
use crate::history::{FRESH, QUIET, ReadKind};
use crate::immutable::Immutable;
use crate::journal::{JournalLine, ObjectState};
use crate::object_table::{JournaledState, Object};
use crate::range_reader::{ReadOptions, is_cached, is_denial, is_version_gone, read};
use crate::request_queues::{Lane, QueueGuard};
use crate::sizes::{BLOCK_BYTES, SMALL_OBJECT_BYTES_MAX};
use crate::source::without_empty_etag;
use crate::store::CachedStore;
use crate::version::{Version, has_same_bytes};

/// How long a request waits for the prefetch of a new version.
const PREFETCH_TIME_MAX: Duration = Duration::from_secs(2);

/// After a restart, a version may still have readers if the store had it within this time.
const RESTART_MAX: Duration = Duration::from_mins(1);

/// The limits for how far a journal line may lag behind the store's latest response: a fixed time, and 1/20 of the
/// age up to which responses are served during an outage.
const JOURNAL_LAG_MAX: Duration = Duration::from_mins(10);
const JOURNAL_LAG_DIVISOR: u32 = 20;

/// How long a request waits for another request's revalidation, before it sends its own.
const BYPASS_AFTER: Duration = Duration::from_secs(1);

/// What a revalidation passes on to the request that needed it.
#[derive(Default)]
pub(super) struct Revalidation {
    /// The store's response, if it has a body.
    pub(super) response: Option<GetResult>,
    /// Held until the response's fetch is registered, so that the queued requests can share its bytes.
    pub(super) queue_guard: Option<QueueGuard>,
    /// The version of the response, if it has no `ETag`. No other response can be matched to such a version.
    pub(super) untagged: Option<Arc<Version>>,
    /// Set if the store is unreachable, and an old response is served instead.
    pub(super) stale: Option<StaleResponse>,
}

impl CachedStore {
    /// Revalidates an object, unless its history is fresh enough for this request.
    pub(super) async fn refresh(
        &self,
        location: &Path,
        options: &GetOptions,
        kind: &ReadKind<'_>,
    ) -> Result<Revalidation> {
        let arrived_at = self.now();
        let is_immutable = options.extensions.get::<Immutable>().is_some();
        let is_fresh = || {
            self.objects().get(location).is_some_and(|Object { history, .. }| {
                history.is_fresh(kind, arrived_at) || (is_immutable && history.is_confirmed())
            })
        };
        if is_fresh() {
            return Ok(Revalidation::default());
        }
        // Boxed, so that the many requests without a revalidation need no memory for this future.
        Box::pin(self.revalidate_in_queue(location, options, is_fresh)).await
    }

    /// Revalidates an object with one request at a time. The others queue, and then usually find the history fresh.
    async fn revalidate_in_queue(
        &self,
        location: &Path,
        options: &GetOptions,
        is_fresh: impl Fn() -> bool,
    ) -> Result<Revalidation> {
        let mut queue_guard = if self.has_no_etag(location) {
            None
        } else {
            tokio::select! {
                biased;
                guard = self.queues.enter(location, Lane::Normal) => Some(guard).filter(QueueGuard::is_shareable),
                revalidation = self.bypass_queue(location, options.head, &is_fresh) => match revalidation? {
                    revalidation if revalidation.untagged.is_none() => return Ok(revalidation),
                    _ => None,
                },
            }
        };
        if is_fresh() {
            return Ok(Revalidation::default());
        }

        let request = self.build_request(location, options).await;
        let revalidation = self.send_and_record(location, request, options.head).await;
        let is_shareable = match &revalidation {
            Ok(revalidation) => revalidation.untagged.is_none(),
            // After a transient error the others stay queued, so that a struggling store gets no burst of requests.
            Err(error) => ClassifiedError::classify(error).is_transient(),
        };
        if let Some(queue_guard) = queue_guard.take_if(|_| !is_shareable) {
            queue_guard.release_all();
        }
        Ok(Revalidation { queue_guard, ..revalidation? })
    }

    /// Revalidates with a HEAD request after waiting too long in the queue. The store may be slow with a single
    /// response, and this request's bytes may already be cached.
    async fn bypass_queue(
        &self,
        location: &Path,
        is_head: bool,
        is_fresh: impl Fn() -> bool,
    ) -> Result<Revalidation> {
        tokio::time::sleep(BYPASS_AFTER).await;
        let _queue_guard = self.queues.enter(location, Lane::Bypass).await;
        if is_fresh() {
            return Ok(Revalidation::default());
        }
        self.send_and_record(location, GetOptions { head: true, ..GetOptions::default() }, is_head).await
    }

    /// Returns true if the object had no `ETag` when it was last seen. Each of its readers then needs its own response.
    fn has_no_etag(&self, location: &Path) -> bool {
        let newest = self.objects().get(location).and_then(|object| object.history.newest().cloned());
        newest.is_some_and(|newest| newest.meta.e_tag.is_none())
    }

    /// Builds the revalidation request. It is a HEAD if the bytes are cached or in flight, and a full GET for an object
    /// that is known to be small. Otherwise the range is widened to whole blocks, because only those are cached.
    async fn build_request(&self, location: &Path, options: &GetOptions) -> GetOptions {
        let newest = self.objects().get(location).and_then(|object| object.history.newest().cloned());
        let mut range = options.range.as_ref();
        let mut head = options.head;
        // Without an ETag, the bytes must come with this response, because no later response can be matched to it.
        if let Some(newest) = newest.filter(|newest| !head && newest.meta.e_tag.is_some()) {
            let size = newest.meta.size;
            head = match range.map_or(Ok(0..size), |range| range.as_range(size)) {
                Ok(wanted) if !wanted.is_empty() => {
                    let copy = self.open_copy(&newest).await;
                    copy.entry().is_some_and(|entry| entry.fetches.will_deliver(&wanted))
                        || is_cached(copy, self.cache.shared.buffers.clone(), wanted.start).await
                }
                // The object may have grown.
                _ => true,
            };
            range = range.filter(|_| size > SMALL_OBJECT_BYTES_MAX);
        }

        let block_start = |at: u64| at / BLOCK_BYTES * BLOCK_BYTES;
        let range = range.filter(|_| !head).map(|range| match range {
            GetRange::Bounded(range) => match range.end.checked_next_multiple_of(BLOCK_BYTES) {
                Some(end) => GetRange::Bounded(block_start(range.start)..end),
                None => GetRange::Offset(block_start(range.start)),
            },
            GetRange::Offset(start) => GetRange::Offset(block_start(*start)),
            GetRange::Suffix(len) => GetRange::Suffix(len.saturating_add(BLOCK_BYTES - 1)),
        });
        GetOptions { range, head, ..GetOptions::default() }
    }

    /// Sends a request to the store, and records the response. `is_head` says that the client only learns the size now,
    /// and will read with later requests.
    async fn send_and_record(
        &self,
        location: &Path,
        request: GetOptions,
        is_head: bool,
    ) -> Result<Revalidation> {
        let sent_at = self.now();
        let has_range = request.range.is_some();
        let mut has_bytes = !request.head;
        let mut response = self.source.request(location, request).await;

        // Azure does not support suffix ranges, and all stores reject a range beyond the end. Fall back to HEAD.
        if let Some(Err(error @ (Error::NotSupported { .. } | Error::Generic { .. }))) = &response
            && has_range
            && ClassifiedError::classify(error).status().is_none_or(|status| status < 500)
        {
            has_bytes = false;
            response =
                self.source.request(location, GetOptions { head: true, ..GetOptions::default() }).await;
        }

        match response {
            None => self.serve_stale(location),
            Some(Ok(response)) => {
                let mut reported_version = Version::of(&response);
                let mut response = has_bytes.then_some(response);
                let is_untagged = reported_version.meta.e_tag.is_none();
                let untagged = is_untagged.then(|| {
                    Arc::new(Version::new(reported_version.meta.clone(), reported_version.headers.clone()))
                });
                if self.should_prefetch(&reported_version.meta, is_head) {
                    reported_version = self
                        .prefetch(&reported_version.meta, response.take())
                        .await
                        .unwrap_or(reported_version);
                }

                let mut objects = self.objects();
                let now = self.now();
                objects.requested(location, now).history.record(reported_version, true, sent_at, now);
                Ok(Revalidation { response, untagged, ..Revalidation::default() })
            }
            Some(Err(Error::NotFound { source, .. })) if source.to_string().contains("NoSuchBucket") => {
                self.forget(location);
                Err(Error::NotFound { path: location.to_string(), source })
            }
            Some(Err(Error::NotFound { .. })) => {
                self.objects().requested(location, self.now()).history.record_absence(sent_at);
                self.journal(location);
                Ok(Revalidation::default())
            }
            Some(Err(error)) => {
                if is_denial(&error) {
                    self.forget(location);
                }
                Err(error)
            }
        }
    }

    /// Falls back to the store's latest response during an outage. Fails if there is none, or it is too old.
    fn serve_stale(&self, location: &Path) -> Result<Revalidation> {
        let outage = &self.source.outage;
        let responded_at = self.objects().get(location).and_then(|object| object.history.last_response_at());
        let age = responded_at.map(|at| self.now().saturating_sub(at)).filter(|age| outage.remembers(*age));
        let age = age.ok_or_else(|| outage.error())?;
        outage.count_from_memory();
        Ok(Revalidation { stale: Some(StaleResponse { age }), ..Revalidation::default() })
    }

    /// Returns true if a version must be fetched whole before readers see it, so that no query starts on a version
    /// whose bytes can be lost by the next overwrite. This applies to small objects with an `ETag` that are not fully
    /// cached:
    ///
    /// - For a HEAD, if the version was just written, or the object is being read.
    /// - Otherwise, if the version replaces one that is being read.
    fn should_prefetch(&self, meta: &ObjectMeta, is_head: bool) -> bool {
        // The store's clock may differ a little.
        let age = self.cache.shared.clock.wall().duration_since(meta.last_modified.into());
        let is_just_written = age.unwrap_or_else(|clock_skew| clock_skew.duration()) < QUIET;
        let mut objects = self.objects();
        let history = objects.get(&meta.location).map(|object| &object.history);
        let is_in_use = history.is_some_and(|history| self.now().saturating_sub(history.last_used()) < QUIET);
        let known_version =
            history.and_then(|history| history.newest()).filter(|newest| has_same_bytes(&newest.meta, meta));
        (1..=SMALL_OBJECT_BYTES_MAX).contains(&meta.size)
            && meta.e_tag.is_some()
            && !known_version.is_some_and(|known_version| known_version.content.is_complete())
            && if is_head { is_just_written || is_in_use } else { is_in_use && known_version.is_none() }
    }

    /// Downloads a whole version into the cache, and waits up to [`PREFETCH_TIME_MAX`] for it. Returns the fetched
    /// version, which is a newer one if the object was just replaced.
    async fn prefetch(&self, meta: &ObjectMeta, response: Option<GetResult>) -> Option<Version> {
        let store = self.clone();
        let meta = meta.clone();
        // The task continues after the timeout, because the next reader would otherwise repeat the download.
        let fetch = tokio::spawn(async move { store.fetch_whole(&meta, response).await });
        tokio::time::timeout(PREFETCH_TIME_MAX, fetch).await.ok()?.ok()?
    }

    /// Downloads a whole object into the cache, and returns the version that arrived. Returns `None` if it is already
    /// cached, cannot be cached, or the download fails.
    async fn fetch_whole(&self, meta: &ObjectMeta, response: Option<GetResult>) -> Option<Version> {
        let copy = self.find_copy(meta).await;
        let whole_range = 0..meta.size;
        let response = response.filter(|response| response.range == whole_range);
        if let Some(entry) = copy.entry().filter(|_| response.is_none()) {
            while entry.fetches.wait_for(&whole_range).await == WaitOutcome::Retry {}
        }
        if copy.is_complete() || matches!(copy, VersionCopy::Uncached) {
            return None;
        }

        let registration = copy.entry().map(|entry| entry.fetches.register(whole_range));
        let response = match response {
            Some(response) => response,
            None => self.source.fetch(&meta.location, GetOptions::default()).await.ok()?,
        };

        let version = Arc::new(Version::of(&response));
        let range = response.range.clone();
        if range.end <= SMALL_OBJECT_BYTES_MAX {
            let copy = self.open_copy(&version).await;
            let bytes = read(
                &self.cache,
                &self.source,
                &version,
                copy,
                range,
                Some(response),
                ReadOptions::default(),
            )
            .await;
            // `read` has registered its own fetch.
            drop(registration);
            bytes.try_for_each(async |_| Ok(())).await.ok()?;
        }
        Arc::into_inner(version)
    }

    /// Records an object of a listing that was requested at `sent_at`, and returns the version that readers get.
    pub(super) async fn record_listed(&self, meta: ObjectMeta, sent_at: Duration) -> ObjectMeta {
        let meta = without_empty_etag(meta);
        let location = &meta.location;
        let is_changed = self.objects().get(location).is_some_and(|object| {
            object.history.newest().is_none_or(|newest| !has_same_bytes(&newest.meta, &meta))
        });
        let should_prefetch = is_changed && self.should_prefetch(&meta, false);
        let fetched = if should_prefetch { Box::pin(self.prefetch(&meta, None)).await } else { None };

        let is_visible = {
            let mut objects = self.objects();
            let now = self.now();
            // Even an object that was only listed is remembered for an outage, because it may have a local copy.
            let is_remembered = self.source.outage.memory_max().is_some();
            let object = if is_remembered { objects.listed(location) } else { objects.get(location) };
            let Some(object) = object.filter(|_| meta.e_tag.is_some()) else { return meta };
            let has_headers = fetched.is_some();
            let listed_version =
                fetched.unwrap_or_else(|| Version::new(meta.clone(), buckets::ObjectHeaders::default()));
            object.history.record(listed_version, has_headers, sent_at, now);
            object.history.visible().is_some_and(|(visible, _)| has_same_bytes(&visible.meta, &meta))
        };

        let visible = if is_visible { None } else { Box::pin(self.choose_for_list(location)).await };
        self.journal(location);
        visible
            .filter(|visible| !has_same_bytes(&visible.meta, &meta))
            .map_or(meta, |visible| visible.meta.clone())
    }

    /// Records that a range of a version was served.
    pub(super) fn record_served(&self, version: &Version, kind: &ReadKind<'_>, range: &std::ops::Range<u64>) {
        let is_whole_object = *range == (0..version.meta.size);
        // A query that has read only the size or a part of the object may send more requests for this version.
        let may_be_followed =
            matches!(kind, ReadKind::QueryStart) || (matches!(kind, ReadKind::Range(_)) && !is_whole_object);
        if let Some(object) = self.objects().get(&version.meta.location) {
            object.requested_at = self.now();
            if may_be_followed {
                object.history.record_read(version, object.requested_at);
            }
            self.journal_object(&version.meta.location, object, may_be_followed.then_some(FRESH));
        }
    }

    /// Handles a failed read: forgets the object if access was denied, and revalidates it if the version is gone.
    pub(super) fn record_failure(&self, version: &Version, error: &Error) {
        if is_denial(error) {
            self.forget(&version.meta.location);
        } else if is_version_gone(error) {
            self.revalidate(&version.meta.location);
        }
    }

    /// Forgets all versions of an object, in memory and in the journal.
    fn forget(&self, location: &Path) {
        let forgotten = self.objects().deny(location, self.now());
        if forgotten.journaled.is_some() {
            let line = JournalLine::new(&self.name, location, ObjectState::Denied, self.cache.unix_s());
            self.cache.append_to_journal(&line);
        }
    }

    /// Like [`CachedStore::journal_object`], for a caller that does not hold the lock of the object table.
    fn journal(&self, location: &Path) {
        if let Some(object) = self.objects().get(location) {
            self.journal_object(location, object, None);
        }
    }

    /// Journals the state of an object, if the state has changed or the journaled time lags by more than `lag_max`.
    /// Nothing is journaled for an object that was only listed, or if responses are not served during outages.
    fn journal_object(&self, location: &Path, object: &mut Object, lag_max: Option<Duration>) {
        let Some(memory_max) = self.source.outage.memory_max() else { return };
        let lag_max = lag_max.unwrap_or(JOURNAL_LAG_MAX).min(memory_max / JOURNAL_LAG_DIVISOR);
        let Some(responded_at) = object.history.last_response_at().filter(|_| !object.requested_at.is_zero())
        else {
            return;
        };
        let visible = object.history.visible();
        let version = visible.map(|(version, _)| version);
        let confirmed_at = visible.map_or(responded_at, |(_, confirmed_at)| confirmed_at);
        let fingerprint = fingerprint_of(version.map(AsRef::as_ref));
        if let Some(journaled) = object.journaled
            && journaled.fingerprint == fingerprint
            && confirmed_at.saturating_sub(journaled.confirmed_at) <= lag_max
        {
            return;
        }

        object.journaled = Some(JournaledState { confirmed_at, fingerprint });
        let unix_s = self.cache.unix_s().saturating_sub(self.now().saturating_sub(confirmed_at).as_secs());
        let state = version.map_or(ObjectState::Absent, |version| ObjectState::Version(version));
        // The caller still holds the table's lock, so the lines of an object are written in order.
        self.cache.append_to_journal(&JournalLine::new(&self.name, location, state, unix_s));
    }

    /// Restores this store's object table from the journal.
    pub(super) fn restore(&self) {
        let mut objects = self.objects();
        let now = self.now();
        let now_s = self.cache.unix_s();
        for line in self.cache.journal_lines(&self.name) {
            let Some(location) = line.location() else { continue };
            let line_age = Duration::from_secs(now_s.abs_diff(line.read_unix));
            if line.is_denial() {
                objects.deny(&location, now.saturating_sub(line_age));
                continue;
            }

            let confirmed_at = now.saturating_sub(line_age);
            let last_read = if line_age < RESTART_MAX { now } else { Duration::ZERO };
            let version = line.version(location.clone());
            let object = objects.requested(&location, confirmed_at);
            object.journaled =
                Some(JournaledState { confirmed_at, fingerprint: fingerprint_of(version.as_ref()) });
            object.history.restore(version, confirmed_at, last_read, now);
        }
    }
}

/// Returns the fingerprint of a version, or 0 for an absent object.
fn fingerprint_of(version: Option<&Version>) -> u64 {
    version.map_or(0, Version::fingerprint)
}
