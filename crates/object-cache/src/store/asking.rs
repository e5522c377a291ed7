//! Revalidation: requests an object's current version from the store, and records the response in the object's history
//! and in the journal. The recorded responses are served during an outage, also after a restart.

use std::sync::Arc;
use std::time::Duration;

use buckets::{ClassifiedError, StaleResponse};
use futures_util::TryStreamExt;
use object_store::path::Path;
use object_store::{Error, GetOptions, GetRange, GetResult, ObjectMeta, Result};

use crate::copy::VersionCopy;
use crate::fetches::Waited;
use crate::history::{FRESH, QUIET, Want};
use crate::immutable::Immutable;
use crate::journal::{Noted, State};
use crate::known::Object;
use crate::reading::{Purpose, has, is_lost, is_refusal, read};
use crate::sizes::{BLOCK_BYTES, WHOLE_BYTES};
use crate::source::without_empty_tag;
use crate::store::CachedStore;
use crate::turns::{Lane, Turn};
use crate::version::{Version, is_same};

/// How long a request waits for the prefetch of a new version.
const PREFETCH_TIME_MAX: Duration = Duration::from_secs(2);

/// After a restart, a version may still have readers if the store had it within this time.
const RESTART_MAX: Duration = Duration::from_mins(1);

/// How far a journal line may lag behind the store's latest response: at most this long, and at most 1/20 of the age
/// up to
/// which responses are served during an outage.
const NOTE_AFTER_MAX: Duration = Duration::from_mins(10);
const NOTE_AFTER_SHARE: u32 = 20;

/// How long a request waits for another request's revalidation, before it sends its own.
const OVERTAKE_AFTER: Duration = Duration::from_secs(1);

/// What a revalidation passes on to the request that needed it.
#[derive(Default)]
pub(super) struct Told {
    /// The store's response, if it has a body.
    pub(super) answer: Option<GetResult>,
    /// Held until the response's fetch is registered, so that the queued requests can share its bytes.
    pub(super) turn: Option<Turn>,
    /// The version of the response, if it has no ETag. No other response can be matched to such a version.
    pub(super) own: Option<Arc<Version>>,
    /// Set if the store is unreachable, and an old response is served instead.
    pub(super) from_memory: Option<StaleResponse>,
}

impl CachedStore {
    /// Revalidates an object, unless its history is fresh enough for this request.
    pub(super) async fn refresh(
        &self,
        location: &Path,
        options: &GetOptions,
        want: &Want<'_>,
    ) -> Result<Told> {
        let arrived = self.now();
        let is_immutable = options.extensions.get::<Immutable>().is_some();
        let is_fresh = || {
            self.known().get(location).is_some_and(|Object { history, .. }| {
                history.is_fresh(want, arrived) || (is_immutable && history.is_confirmed())
            })
        };
        if is_fresh() {
            return Ok(Told::default());
        }
        // Boxed, so that the many requests without a revalidation need no memory for this future.
        Box::pin(self.ask_in_turn(location, options, is_fresh)).await
    }

    /// Revalidates an object with one request at a time. The others queue, and then usually find the history fresh.
    async fn ask_in_turn(
        &self,
        location: &Path,
        options: &GetOptions,
        is_fresh: impl Fn() -> bool,
    ) -> Result<Told> {
        let mut turn = if self.has_no_tag(location) {
            None
        } else {
            tokio::select! {
                biased;
                turn = self.turns.take(location, Lane::Usual) => Some(turn).filter(Turn::is_worth_it),
                told = self.overtake(location, options.head, &is_fresh) => match told? {
                    told if told.own.is_none() => return Ok(told),
                    _ => None,
                },
            }
        };
        if is_fresh() {
            return Ok(Told::default());
        }

        let request = self.request(location, options).await;
        let told = self.ask(location, request, options.head).await;
        let is_for_others = match &told {
            Ok(told) => told.own.is_none(),
            // After a transient error the others stay queued, so that a struggling store gets no burst of requests.
            Err(error) => ClassifiedError::classify(error).is_transient(),
        };
        if let Some(turn) = turn.take_if(|_| !is_for_others) {
            turn.release_all();
        }
        Ok(Told { turn, ..told? })
    }

    /// Revalidates with a HEAD request after waiting too long in the queue. The store may be slow with a single
    /// response,
    /// and this request's bytes may already be cached.
    async fn overtake(&self, location: &Path, is_shown: bool, is_fresh: impl Fn() -> bool) -> Result<Told> {
        tokio::time::sleep(OVERTAKE_AFTER).await;
        let _turn = self.turns.take(location, Lane::Overtaking).await;
        if is_fresh() {
            return Ok(Told::default());
        }
        self.ask(location, GetOptions { head: true, ..GetOptions::default() }, is_shown).await
    }

    /// Returns true if the object had no ETag when it was last seen. Each of its readers then needs its own response.
    fn has_no_tag(&self, location: &Path) -> bool {
        let newest = self.known().get(location).and_then(|object| object.history.newest().cloned());
        newest.is_some_and(|newest| newest.meta.e_tag.is_none())
    }

    /// Builds the revalidation request. It is a HEAD if the bytes are cached or in flight, and a full GET for an
    /// object that is
    /// known to be small. Otherwise the range is widened to whole blocks, because only those are cached.
    async fn request(&self, location: &Path, options: &GetOptions) -> GetOptions {
        let known = self.known().get(location).and_then(|object| object.history.newest().cloned());
        let mut range = options.range.as_ref();
        let mut head = options.head;
        // Without an ETag, the bytes must come with this response, because no later response can be matched to it.
        if let Some(known) = known.filter(|known| !head && known.meta.e_tag.is_some()) {
            let size = known.meta.size;
            head = match range.map_or(Ok(0..size), |range| range.as_range(size)) {
                Ok(wanted) if !wanted.is_empty() => {
                    let copy = self.copy(&known).await;
                    copy.entry().is_some_and(|entry| entry.fetches.bring(&wanted))
                        || has(copy, self.cache.shared.buffers.clone(), wanted.start).await
                }
                // The object may have grown.
                _ => true,
            };
            range = range.filter(|_| size > WHOLE_BYTES);
        }

        let down = |at: u64| at / BLOCK_BYTES * BLOCK_BYTES;
        let range = range.filter(|_| !head).map(|range| match range {
            GetRange::Bounded(range) => match range.end.checked_next_multiple_of(BLOCK_BYTES) {
                Some(end) => GetRange::Bounded(down(range.start)..end),
                None => GetRange::Offset(down(range.start)),
            },
            GetRange::Offset(start) => GetRange::Offset(down(*start)),
            GetRange::Suffix(len) => GetRange::Suffix(len.saturating_add(BLOCK_BYTES - 1)),
        });
        GetOptions { range, head, ..GetOptions::default() }
    }

    /// Sends a request to the store, and records the response. `is_head` says that the client only learns the size
    /// now, and
    /// will read with later requests.
    async fn ask(&self, location: &Path, request: GetOptions, is_shown: bool) -> Result<Told> {
        let asked = self.now();
        let has_range = request.range.is_some();
        let mut has_bytes = !request.head;
        let mut answer = self.source.ask(location, request).await;

        // Azure does not support suffix ranges, and all stores reject a range beyond the end. Fall back to HEAD.
        if let Some(Err(error @ (Error::NotSupported { .. } | Error::Generic { .. }))) = &answer
            && has_range
            && ClassifiedError::classify(error).status().is_none_or(|status| status < 500)
        {
            has_bytes = false;
            answer = self.source.ask(location, GetOptions { head: true, ..GetOptions::default() }).await;
        }

        match answer {
            None => self.remembered(location),
            Some(Ok(answer)) => {
                let (mut found, mut answer) = (Version::of(&answer), has_bytes.then_some(answer));
                let is_untagged = found.meta.e_tag.is_none();
                let own =
                    is_untagged.then(|| Arc::new(Version::new(found.meta.clone(), found.stored.clone())));
                if self.is_to_prefetch(&found.meta, is_shown) {
                    found = self.prefetched(&found.meta, answer.take()).await.unwrap_or(found);
                }
                let (mut known, now) = (self.known(), self.now());
                known.wanted(location, now).history.record(found, true, asked, now);
                Ok(Told { answer, own, ..Told::default() })
            }
            Some(Err(Error::NotFound { source, .. })) if source.to_string().contains("NoSuchBucket") => {
                self.forget(location);
                Err(Error::NotFound { path: location.to_string(), source })
            }
            Some(Err(Error::NotFound { .. })) => {
                self.known().wanted(location, self.now()).history.record_absence(asked);
                self.note(location);
                Ok(Told::default())
            }
            Some(Err(error)) => {
                if is_refusal(&error) {
                    self.forget(location);
                }
                Err(error)
            }
        }
    }

    /// Falls back to the store's latest response during an outage. Fails if there is none, or it is too old.
    fn remembered(&self, location: &Path) -> Result<Told> {
        let outage = &self.source.outage;
        let told = self.known().get(location).and_then(|object| object.history.told());
        let age = told.map(|told| self.now().saturating_sub(told)).filter(|age| outage.remembers(*age));
        let age = age.ok_or_else(|| outage.error())?;
        outage.count_from_memory();
        Ok(Told { from_memory: Some(StaleResponse { age }), ..Told::default() })
    }

    /// Returns true if a version must be fetched whole before readers see it, so that no query starts on a version
    /// whose bytes
    /// can be lost. This applies to small objects that change: the version was just written, or it replaces one that
    /// is being
    /// read. A version without an ETag cannot be cached.
    fn is_to_prefetch(&self, meta: &ObjectMeta, is_shown: bool) -> bool {
        // The store's clock may differ a little.
        let age = self.cache.shared.clock.wall().duration_since(meta.last_modified.into());
        let is_new = age.unwrap_or_else(|ahead| ahead.duration()) < QUIET;
        let mut known = self.known();
        let history = known.get(&meta.location).map(|object| &object.history);
        let is_in_use = history.is_some_and(|history| self.now().saturating_sub(history.used()) < QUIET);
        let same = history.and_then(|history| history.newest()).filter(|newest| is_same(&newest.meta, meta));
        (1..=WHOLE_BYTES).contains(&meta.size)
            && meta.e_tag.is_some()
            && !same.is_some_and(|same| same.content.is_whole())
            && if is_shown { is_new || is_in_use } else { is_in_use && same.is_none() }
    }

    /// Downloads a whole version into the cache, and waits up to [`PREFETCH_TIME_MAX`] for it. Returns the fetched
    /// version,
    /// which is a newer one if the object was just replaced.
    async fn prefetched(&self, meta: &ObjectMeta, answer: Option<GetResult>) -> Option<Version> {
        let store = self.clone();
        let meta = meta.clone();
        // The task continues after the timeout, because the next reader would otherwise repeat the download.
        let fetch = tokio::spawn(async move { store.fetch_whole(&meta, answer).await });
        tokio::time::timeout(PREFETCH_TIME_MAX, fetch).await.ok()?.ok()?
    }

    async fn fetch_whole(&self, meta: &ObjectMeta, answer: Option<GetResult>) -> Option<Version> {
        let copy = self.find_copy(meta).await;
        let all = 0..meta.size;
        let answer = answer.filter(|answer| answer.range == all);
        if let Some(entry) = copy.entry().filter(|_| answer.is_none()) {
            while entry.fetches.wait_for(&all).await == Waited::AWhile {}
        }
        if copy.is_whole() || matches!(copy, VersionCopy::Nowhere) {
            return None;
        }

        let announced = copy.entry().map(|entry| entry.fetches.begin(all));
        let answer = match answer {
            Some(answer) => answer,
            None => self.source.fetch(&meta.location, GetOptions::default()).await.ok()?,
        };

        let (version, range) = (Arc::new(Version::of(&answer)), answer.range.clone());
        if range.end <= WHOLE_BYTES {
            let copy = self.copy(&version).await;
            let bytes =
                read(&self.cache, &self.source, (&version, copy), range, Some(answer), Purpose::default())
                    .await;
            // `read` has registered its own fetch.
            drop(announced);
            bytes.try_for_each(async |_| Ok(())).await.ok()?;
        }
        Arc::into_inner(version)
    }

    /// Records an object of a listing that was requested at `sent_at`, and returns the version that readers get.
    pub(super) async fn listed(&self, meta: ObjectMeta, asked: Duration) -> ObjectMeta {
        let meta = without_empty_tag(meta);
        let location = &meta.location;
        let is_changed = self
            .known()
            .get(location)
            .is_some_and(|object| object.history.newest().is_none_or(|newest| !is_same(&newest.meta, &meta)));
        let is_to_prefetch = is_changed && self.is_to_prefetch(&meta, false);
        let fetched = if is_to_prefetch { Box::pin(self.prefetched(&meta, None)).await } else { None };

        let is_settled = {
            let (mut known, now) = (self.known(), self.now());
            // Even an object that was only listed is remembered for an outage, because it may have a local copy.
            let is_remembered = self.source.outage.memory_max().is_some();
            let object = if is_remembered { known.listed(location) } else { known.get(location) };
            let Some(object) = object.filter(|_| meta.e_tag.is_some()) else { return meta };
            let is_described = fetched.is_some();
            let found =
                fetched.unwrap_or_else(|| Version::new(meta.clone(), buckets::ObjectHeaders::default()));
            object.history.record(found, is_described, asked, now);
            object.history.shown().is_some_and(|(shown, _)| is_same(&shown.meta, &meta))
        };

        let shown = if is_settled { None } else { Box::pin(self.choose_for_list(location)).await };
        self.note(location);
        shown.filter(|shown| !is_same(&shown.meta, &meta)).map_or(meta, |shown| shown.meta.clone())
    }

    /// Records that a range of a version was served.
    pub(super) fn note_answer(&self, version: &Version, want: &Want<'_>, range: &std::ops::Range<u64>) {
        let is_all = *range == (0..version.meta.size);
        let is_followed = matches!(want, Want::Beginning) || (matches!(want, Want::Part(_)) && !is_all);
        if let Some(object) = self.known().get(&version.meta.location) {
            object.wanted = self.now();
            if is_followed {
                object.history.note_read(version, object.wanted);
            }
            self.note_object(&version.meta.location, object, is_followed.then_some(FRESH));
        }
    }

    /// Handles a failed read: forgets the object if access was denied, and revalidates it if the version is gone.
    pub(super) fn note_failure(&self, version: &Version, error: &Error) {
        if is_refusal(error) {
            self.forget(&version.meta.location);
        } else if is_lost(error) {
            self.revalidate(&version.meta.location);
        }
    }

    /// Forgets all versions of an object, in memory and in the journal.
    fn forget(&self, location: &Path) {
        let forgotten = self.known().refuse(location, self.now());
        if forgotten.noted.is_some() {
            self.cache.note(&Noted::new(&self.name, location, State::Refused, self.cache.unix_s()));
        }
    }

    fn note(&self, location: &Path) {
        if let Some(object) = self.known().get(location) {
            self.note_object(location, object, None);
        }
    }

    /// Journals the state of a requested object, if the state has changed or the journaled time lags too far behind.
    fn note_object(&self, location: &Path, object: &mut Object, behind_max: Option<Duration>) {
        let Some(memory_max) = self.source.outage.memory_max() else { return };
        let behind_max = behind_max.unwrap_or(NOTE_AFTER_MAX).min(memory_max / NOTE_AFTER_SHARE);
        let Some(told) = object.history.told().filter(|_| !object.wanted.is_zero()) else { return };
        let (version, at) = object.history.shown().map_or((None, told), |(version, at)| (Some(version), at));
        let state = state_of(version.map(AsRef::as_ref));
        if object.noted.is_some_and(|noted| noted.1 == state && at.saturating_sub(noted.0) <= behind_max) {
            return;
        }

        object.noted = Some((at, state));
        let unix_s = self.cache.unix_s().saturating_sub(self.now().saturating_sub(at).as_secs());
        let state = version.map_or(State::Absent, |version| State::Version(version));
        // The caller still holds the table's lock, so the lines of an object are written in order.
        self.cache.note(&Noted::new(&self.name, location, state, unix_s));
    }

    /// Restores this store's object table from the journal.
    pub(super) fn recall(&self) {
        let (mut known, now, now_s) = (self.known(), self.now(), self.cache.unix_s());
        for noted in self.cache.noted(&self.name) {
            let Some(location) = noted.location() else { continue };
            let ago = Duration::from_secs(now_s.abs_diff(noted.read_unix));
            if noted.is_refusal() {
                known.refuse(&location, now.saturating_sub(ago));
                continue;
            }

            let confirmed = now.saturating_sub(ago);
            let version = noted.version(location.clone());
            let object = known.wanted(&location, confirmed);
            object.noted = Some((confirmed, state_of(version.as_ref())));
            object.history.recall(
                version,
                confirmed,
                if ago < RESTART_MAX { now } else { Duration::ZERO },
                now,
            );
        }
    }
}

/// Returns the fingerprint of a version, or 0 for an absent object.
fn state_of(version: Option<&Version>) -> u64 {
    version.map_or(0, Version::state)
}
