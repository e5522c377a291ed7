//! `History`: the versions of one object that the cache has seen, and the rules that select a version for a request.
//! It does no I/O, and the caller passes the time.
//!
//! A query reads an object with several range requests, usually without `If-Match`. If the object is replaced in
//! between, the query must not get a mix of two versions. The rules use only the request, and never who has sent it.
//! For Parquet they compare the range with the file's *parts* (column chunks, pages, indexes and footer), because
//! engines read whole parts. To *revalidate* is to request the current version from the store.
//!
//! 1. A request gets the version that the store had at most [`FRESH`] before it.
//! 2. It gets an earlier version only if it is unambiguous: it names that version's `ETag`, or it reads a range of a
//!    deleted object, or its range matches only the earlier Parquet footer. That ends after [`EARLIER_MAX`].
//! 3. A new version stays *pending* while a *conflicting* version is being read, one whose ranges also match the new
//!    version. Requests that start a query then wait, so that running queries can drain. These get [`DRAIN_TIME`]. For
//!    Parquet, they get up to [`STALE_MAX`] while no query waits. After that, ranges that match both versions are
//!    rejected. The new version becomes *visible* once the old one was not read for a [`PAUSE`].

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectMeta;

use crate::part_bounds::Alignment;
use crate::version::{Version, has_same_bytes};

/// The maximum staleness: a request gets the version that the store has, or had at most this long ago.
pub const FRESH: Duration = Duration::from_secs(2);

/// The maximum staleness for the start of a query on a version that is only partly cached. It is short, because the
/// missing bytes are lost if the version has been replaced.
const FRESH_IF_PARTIAL: Duration = Duration::from_millis(100);

/// The idle timeout. A Parquet file counts as being read for this long after a request, and its file is closed
/// afterwards.
pub const QUIET: Duration = Duration::from_secs(10);

/// The requests of one query are usually closer together than this. An object that is not Parquet counts as being read
/// for this long after a request.
const PAUSE: Duration = Duration::from_secs(1);

/// An ambiguous request gets the old version for at most this long after the store last had it.
pub(crate) const STALE_MAX: Duration = Duration::from_secs(10);

/// How long running queries get to finish while new queries wait.
const DRAIN_TIME: Duration = Duration::from_secs(2);

/// A version is served for at most this long after the store last had it.
const EARLIER_MAX: Duration = Duration::from_mins(10);

/// How many earlier versions of an object are remembered.
const EARLIER_COUNT_MAX: usize = 8;

/// The sizes of the tail that `DuckDB` reads to get the footer. It omits these bytes from its request for the last
/// columns.
const DUCKDB_TAIL_BYTES: [u64; 5] = [16 << 10, 32 << 10, 64 << 10, 128 << 10, 256 << 10];

/// The kind of a read request, as far as it matters for selecting a version.
#[derive(Clone, Debug)]
pub(crate) enum ReadKind<'a> {
    /// A read of the version with one of these comma-separated `ETag`s.
    Tagged(&'a str),
    /// A read of the whole object in one response.
    Whole,
    /// A read of the size or the last bytes, with which queries start.
    QueryStart,
    /// A read at absolute offsets.
    Range(Range<u64>),
}

/// The result of selecting a version.
#[derive(Debug)]
pub(crate) enum Choice {
    Version(Arc<Version>),
    /// The request must wait this long, and then select again.
    Wait(Duration),
    /// There is no such object.
    Absent,
    /// The range could belong to the old or the new version.
    Ambiguous,
}

/// A version, with the times that the rules need.
#[derive(Debug)]
struct TrackedVersion {
    version: Arc<Version>,
    /// The send time of the last request for which the store reported this version.
    confirmed_at: Duration,
    /// When a query last read the version without naming its `ETag`, and may have had more requests to send.
    last_read: Duration,
    /// Whether the version was restored from the journal and not read since. `last_read` is then only a guess.
    is_restored: bool,
    /// Whether the version's headers are known. A listing does not include them.
    has_headers: bool,
}

#[derive(Debug)]
struct PendingVersion {
    tracked: TrackedVersion,
    /// Since when a version has been pending. It is kept if an even newer version replaces this one.
    since: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct History {
    /// The version with which new queries start. `None` if the object does not exist, or its state is unknown.
    visible: Option<TrackedVersion>,
    /// The store's current version, while it waits to become visible.
    pending: Option<Box<PendingVersion>>,
    /// Since when a query has been waiting to start with the pending version.
    query_waiting_since: Option<Duration>,
    /// The replaced versions, newest first.
    earlier: Vec<TrackedVersion>,
    /// When the request was sent whose response was recorded last. `None` if the object was written since.
    last_response_at: Option<Duration>,
    /// The send time of the last request for the object that the store has authorized. A listing does not count,
    /// because it needs another permission.
    authorized_at: Option<Duration>,
    /// Responses to requests that were sent before this time are outdated.
    valid_from: Duration,
    /// When the store denied access. It is cleared when the store authorizes a request that was sent later.
    denied_at: Option<Duration>,
}

impl TrackedVersion {
    /// Scores how well a range matches this version: 0 if it starts beyond the end, otherwise 1, plus 1 for each of its
    /// two ends that lies on a part boundary.
    fn score(&self, range: &Range<u64>) -> usize {
        let size = self.version.meta.size;
        if range.start >= size {
            return 0;
        }
        let aligned = self.alignment(range).unwrap_or_default();
        1 + usize::from(aligned.start) + usize::from(aligned.end || range.end == size)
    }

    /// Returns true if this version is Parquet, and the range consists of whole parts or ends exactly at the end of
    /// the file.
    fn matches_exactly(&self, range: &Range<u64>) -> bool {
        self.alignment(range)
            .is_some_and(|aligned| range.end == self.version.meta.size || (aligned.start && aligned.end))
    }

    /// Returns which ends of a range lie on part boundaries, or `None` if this version is not Parquet. If the range
    /// starts on a boundary, the start of `DuckDB`'s footer tail also counts as one for its end.
    fn alignment(&self, range: &Range<u64>) -> Option<Alignment> {
        let Alignment { start, end } = self.version.parquet()?.alignment(range);
        let bytes_after_range = self.version.meta.size.saturating_sub(range.end);
        Some(Alignment { start, end: end || (start && DUCKDB_TAIL_BYTES.contains(&bytes_after_range)) })
    }

    fn is_read_within(&self, period: Duration, now: Duration) -> bool {
        now.saturating_sub(self.last_read) < period
    }
}

impl History {
    /// Returns the history of an object to which the store has denied access. An in-flight response or a listing may
    /// still add a version, but no other request gets that version until the store authorizes one.
    pub(crate) fn denied(now: Duration) -> History {
        History { denied_at: Some(now), ..History::default() }
    }

    /// Returns all versions, newest first.
    fn all(&self) -> impl Iterator<Item = &TrackedVersion> {
        self.pending.iter().map(|pending| &pending.tracked).chain(&self.visible).chain(&self.earlier)
    }

    /// Returns the version that the store reported last, or `None` if no version is visible.
    pub(crate) fn newest(&self) -> Option<&Arc<Version>> {
        self.visible.as_ref().and(self.all().next()).map(|tracked| &tracked.version)
    }

    /// Returns the version with which new queries start, and when the store last had it.
    pub(crate) fn visible(&self) -> Option<(&Arc<Version>, Duration)> {
        self.visible.as_ref().map(|tracked| (&tracked.version, tracked.confirmed_at))
    }

    /// Returns the time of the store's latest response, or `None` if that must not be served during an outage.
    pub(crate) fn last_response_at(&self) -> Option<Duration> {
        self.last_response_at.filter(|_| self.denied_at.is_none())
    }

    /// Returns when the bytes of any version were last requested.
    pub(crate) fn last_used(&self) -> Duration {
        self.all().map(|tracked| tracked.version.content.last_used()).max().unwrap_or_default()
    }

    /// Returns true if the newest version is visible, the store has authorized a request, and nothing has invalidated
    /// that response since. Its age does not matter.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.visible.is_some()
            && self.pending.is_none()
            // A request that arrived at time zero is older than every response, so only the age check is skipped.
            && self.is_fresh(&ReadKind::Range(0..0), Duration::ZERO)
    }

    /// Returns true if a request that arrived at this time needs no revalidation.
    pub(crate) fn is_fresh(&self, kind: &ReadKind<'_>, arrived_at: Duration) -> bool {
        let is_valid = |sent_at: &Duration| *sent_at >= self.valid_from && self.denied_at.is_none();
        let Some(sent_at) = self.authorized_at.filter(is_valid) else { return false };

        let newest = self.visible.as_ref().and(self.all().next());
        let staleness_max = match (kind, newest) {
            (_, Some(newest)) if !newest.has_headers || newest.version.meta.e_tag.is_none() => return false,
            (ReadKind::Tagged(tags), _) if self.all().any(|tracked| tracked.version.matches_etag(tags)) => {
                FRESH
            }
            (ReadKind::Range(_), _) if self.all().next().is_some() => FRESH,
            (ReadKind::Whole | ReadKind::QueryStart, Some(newest))
                if newest.version.content.is_complete() =>
            {
                FRESH
            }
            (ReadKind::Whole | ReadKind::QueryStart, Some(_)) => FRESH_IF_PARTIAL,
            // The reader may know of an object or a version that has just been written.
            _ => Duration::ZERO,
        };
        arrived_at < sent_at + staleness_max
    }

    /// Records the version that the store reported for a request that was sent at `sent_at`. `has_headers` is false
    /// if the version comes from a listing.
    pub(crate) fn record(&mut self, reported: Version, has_headers: bool, sent_at: Duration, now: Duration) {
        if has_headers {
            self.record_authorization(sent_at);
        }

        if !self.accept_response(sent_at) {
            // The response is outdated. But if a later listing has shown the same version, it still supplies the
            // headers.
            let without_headers = self.visible.as_mut().filter(|tracked| !tracked.has_headers && has_headers);
            if let Some(tracked) = without_headers
                .filter(|tracked| has_same_bytes_and_time(&tracked.version.meta, &reported.meta))
            {
                tracked.version = Arc::new(reported.with_content_of(&tracked.version));
                tracked.has_headers = true;
            }
            return;
        }

        if reported.meta.e_tag.is_none() {
            // Versions without an ETag cannot be distinguished or cached, so each request gets its own response from
            // the store.
            self.visible = None;
        }

        // Take the version out of the history if it is already there. Any other pending version becomes an earlier one.
        let is_reported = |tracked: &TrackedVersion| has_same_bytes(&tracked.version.meta, &reported.meta);
        let since = self.pending.as_ref().map_or(now, |pending| pending.since);
        self.query_waiting_since = self.query_waiting_since.filter(|_| self.pending.is_some());
        self.earlier.splice(..0, self.pending.take().map(|pending| pending.tracked));
        let existing = match self.earlier.iter().position(is_reported) {
            Some(index) => Some(self.earlier.remove(index)),
            None => self.visible.take_if(|visible| is_reported(visible)),
        };
        self.earlier.truncate(EARLIER_COUNT_MAX);

        let tracked = match existing {
            Some(tracked)
                if !has_headers && has_same_bytes_and_time(&tracked.version.meta, &reported.meta) =>
            {
                tracked
            }
            Some(tracked) => {
                let headers = if has_headers { reported.headers } else { tracked.version.headers.clone() };
                let version =
                    Arc::new(Version::new(reported.meta, headers).with_content_of(&tracked.version));
                TrackedVersion { version, has_headers, ..tracked }
            }
            None => {
                let version = Arc::new(reported);
                let last_read = Duration::ZERO;
                TrackedVersion { version, confirmed_at: sent_at, last_read, is_restored: false, has_headers }
            }
        };

        let tracked = TrackedVersion { confirmed_at: sent_at, ..tracked };
        match &self.visible {
            Some(_) => self.pending = Some(Box::new(PendingVersion { tracked, since })),
            None => self.visible = Some(tracked),
        }
    }

    /// Records that the store had no such object for a request that was sent at `sent_at`.
    pub(crate) fn record_absence(&mut self, sent_at: Duration) {
        self.record_authorization(sent_at);
        if self.accept_response(sent_at) {
            self.demote_all();
        }
    }

    /// Restores a version, or its absence, from the journal after a restart. It needs revalidation before it is served.
    /// `last_read` is `now` if the version may still have readers.
    pub(crate) fn restore(
        &mut self,
        version: Option<Version>,
        confirmed_at: Duration,
        last_read: Duration,
        now: Duration,
    ) {
        self.demote_all();
        self.visible = version.map(|version| {
            version.content.record_use(last_read);
            TrackedVersion {
                version: Arc::new(version),
                confirmed_at,
                last_read,
                is_restored: true,
                has_headers: false,
            }
        });
        self.last_response_at = Some(confirmed_at);
        self.valid_from = now;
        self.denied_at = None;
        self.earlier.retain(|tracked| now.saturating_sub(tracked.confirmed_at) < EARLIER_MAX);
    }

    /// Marks the store's latest response as outdated, so that the next request revalidates.
    pub(crate) fn expire(&mut self, now: Duration) {
        self.valid_from = now.max(self.authorized_at.unwrap_or_default() + Duration::from_nanos(1));
    }

    /// Records a write through this cache. The writer gets the new version at once (read-your-writes).
    pub(crate) fn record_write(&mut self, now: Duration) {
        self.demote_all();
        self.last_response_at = None;
        self.authorized_at = None;
        self.valid_from = now;
    }

    /// Records that a version was served to a query which may send more requests. After the drain deadline this has
    /// no effect, so that readers cannot keep a new version pending forever.
    pub(crate) fn record_read(&mut self, version: &Version, now: Duration) {
        if self.pending.is_some() && now >= self.drain_deadline(now) {
            return;
        }
        let mut servable_versions = self.visible.iter_mut().chain(&mut self.earlier);
        if let Some(tracked) =
            servable_versions.find(|tracked| Arc::ptr_eq(&tracked.version.content, &version.content))
        {
            tracked.last_read = now;
            tracked.is_restored = false;
        }
    }

    /// Returns the older versions whose footers [`History::choose`] needs, newest first.
    pub(crate) fn versions_to_compare(&self, kind: &ReadKind<'_>, now: Duration) -> Vec<Arc<Version>> {
        let is_range = matches!(kind, ReadKind::Range(_));
        let is_needed = |tracked: &&TrackedVersion| {
            let is_conflicting = self.pending.is_some() && tracked.is_read_within(QUIET, now);
            is_conflicting || (is_range && now.saturating_sub(tracked.confirmed_at) < EARLIER_MAX)
        };
        let older_versions = self.all().skip(usize::from(self.visible.is_some())).filter(is_needed);
        older_versions.map(|tracked| Arc::clone(&tracked.version)).collect()
    }

    /// Selects the version for a request. It relies on the store's latest response, however old that is.
    pub(crate) fn choose(&mut self, kind: &ReadKind<'_>, now: Duration) -> Choice {
        if self.conflicting(now).next().is_none() {
            self.publish_pending();
        }
        self.earlier.retain(|tracked| now.saturating_sub(tracked.confirmed_at) < EARLIER_MAX);

        let version = match kind {
            ReadKind::Tagged(tags) => self
                .all()
                .map(|tracked| &tracked.version)
                .find(|version| version.matches_etag(tags))
                .or(self.newest()),
            ReadKind::Whole => self.newest(),
            ReadKind::QueryStart if self.pending.is_some() => return self.publish_after_pause(now),
            ReadKind::QueryStart => self.visible.as_ref().map(|tracked| &tracked.version),
            ReadKind::Range(range) => return self.choose_for_range(range, now),
        };
        version.cloned().map_or(Choice::Absent, Choice::Version)
    }

    fn choose_for_range(&mut self, range: &Range<u64>, now: Duration) -> Choice {
        let Some(visible) = &self.visible else {
            // The object is deleted. Of equally good versions, this finds the newest. A range at offset 0 could also
            // come from a new reader, so it must match a part boundary or the end of the file too.
            let best = self.earlier.iter().rev().max_by_key(|tracked| tracked.score(range));
            let best = best.filter(|tracked| tracked.score(range) > usize::from(range.start == 0));
            return best.map_or(Choice::Absent, |tracked| Choice::Version(Arc::clone(&tracked.version)));
        };

        let exact_matches = self.earlier.iter().rev().filter(|tracked| tracked.matches_exactly(range));
        let best_earlier = exact_matches.max_by_key(|tracked| tracked.score(range));
        let best =
            best_earlier.filter(|tracked| tracked.score(range) > visible.score(range)).unwrap_or(visible);

        let Some(PendingVersion { tracked: pending, .. }) = self.pending.as_deref() else {
            return Choice::Version(Arc::clone(&best.version));
        };
        let is_unambiguous = best.matches_exactly(range) && best.score(range) > pending.score(range);
        if pending.score(range) > best.score(range) {
            // This reader already knows the new version, so its next ranges must get that too.
            self.publish_pending();
            self.choose(&ReadKind::Whole, now)
        } else if is_unambiguous || now < self.drain_deadline(now) {
            Choice::Version(Arc::clone(&best.version))
        } else if range.start == 0 {
            self.publish_after_pause(now)
        } else {
            Choice::Ambiguous
        }
    }

    /// Makes the pending version visible once no conflicting version was read for a [`PAUSE`]. Until then, the
    /// request waits.
    fn publish_after_pause(&mut self, now: Duration) -> Choice {
        let pause_left =
            self.conflicting(now).map(|tracked| (tracked.last_read + PAUSE).saturating_sub(now)).max();
        if let Some(pause_left) = pause_left.filter(|pause_left| !pause_left.is_zero()) {
            self.query_waiting_since.get_or_insert(now);
            return Choice::Wait(pause_left);
        }
        self.publish_pending();
        self.choose(&ReadKind::Whole, now)
    }

    /// Returns the versions that are being read and whose ranges also match the pending version.
    fn conflicting(&self, now: Duration) -> impl Iterator<Item = &TrackedVersion> {
        let pending = self.pending.as_ref().map(|pending| &pending.tracked.version);
        // Index 0 is the visible version. Without a footer to compare, only that one can conflict.
        self.visible.iter().chain(&self.earlier).enumerate().filter_map(move |(index, tracked)| {
            let is_conflicting = match (tracked.version.parquet(), pending?.parquet()) {
                (Some(old_bounds), Some(new_bounds)) => {
                    tracked.is_read_within(QUIET, now) && old_bounds.shares_a_range(new_bounds)
                }
                (Some(_), None) => false,
                (None, _) => index == 0 && !tracked.is_restored && tracked.is_read_within(PAUSE, now),
            };
            is_conflicting.then_some(tracked)
        })
    }

    /// Returns the deadline until which running queries may continue with the old version.
    fn drain_deadline(&self, now: Duration) -> Duration {
        let staleness_deadline =
            self.visible.as_ref().map_or_default(|tracked| tracked.confirmed_at) + STALE_MAX;
        let is_parquet = self.conflicting(now).any(|tracked| tracked.version.parquet().is_some());
        let drain_start = if is_parquet {
            self.query_waiting_since
        } else {
            self.pending.as_ref().map(|pending| pending.since)
        };
        drain_start.map_or(staleness_deadline, |drain_start| staleness_deadline.min(drain_start + DRAIN_TIME))
    }

    fn publish_pending(&mut self) {
        if let Some(pending) = self.pending.take() {
            self.demote_all();
            self.visible = Some(pending.tracked);
        }
    }

    /// Records that the store has authorized a request that was sent at `sent_at`.
    fn record_authorization(&mut self, sent_at: Duration) {
        self.authorized_at = self.authorized_at.max(Some(sent_at));
        self.denied_at.take_if(|denied_at| sent_at >= *denied_at);
    }

    /// Moves the pending and the visible version to the earlier ones.
    fn demote_all(&mut self) {
        self.query_waiting_since = None;
        self.earlier.splice(
            ..0,
            self.pending.take().map(|pending| pending.tracked).into_iter().chain(self.visible.take()),
        );
        self.earlier.truncate(EARLIER_COUNT_MAX);
    }

    /// Records `sent_at` as the send time of the latest response, and returns true. Returns false instead if a later
    /// request or write has superseded that response.
    fn accept_response(&mut self, sent_at: Duration) -> bool {
        let is_newest = self
            .last_response_at
            .map_or(sent_at >= self.valid_from, |last_response_at| sent_at >= last_response_at);
        if is_newest {
            self.last_response_at = Some(sent_at);
        }
        is_newest
    }
}

/// Returns true if two versions have the same bytes and modification time. HTTP headers have only whole seconds.
fn has_same_bytes_and_time(one: &ObjectMeta, other: &ObjectMeta) -> bool {
    has_same_bytes(one, other) && one.last_modified.timestamp() == other.last_modified.timestamp()
}

#[cfg(test)]
#[path = "../tests/unit/history.rs"]
mod tests;
