//! `History`: the versions of one object, and the rules that select a version for a request. The caller passes the
//! time.
//!
//! A query reads an object with several range requests, usually without `If-Match`. If the object is replaced in
//! between, the query must not get a mix of two versions. The rules use only the request, and never who has sent it.
//!
//! 1. A request gets the version that the store had at most [`FRESH`] before it.
//! 2. It gets an earlier version only if it is unambiguous: it names that version's ETag, or it reads a range of a
//!    deleted object, or its range matches only the earlier Parquet footer. That ends after [`EARLIER_MAX`].
//! 3. A new version stays *pending* while a *conflicting* version is being read, one whose ranges also match the new
//!    version. Requests that start a query then wait, so that running queries can drain. These get [`DRAIN_TIME`]. For
//!    Parquet, they get up to [`STALE_MAX`] while no query waits. After that, ranges that match both versions are
//!    rejected. The new version becomes *visible* once the old one was not read for a [`PAUSE`].

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectMeta;

use crate::version::{Version, is_same};

/// The maximum staleness: a request gets the version that the store has, or had at most this long ago.
pub const FRESH: Duration = Duration::from_secs(2);

/// The maximum staleness for the start of a query on a version that is only partly cached. It is short, because the
/// missing bytes are lost if the version has been replaced.
const FRESH_IN_PART: Duration = Duration::from_millis(100);

/// The idle timeout. A Parquet file counts as being read for this long after a request, and its file is closed
/// afterwards.
pub const QUIET: Duration = Duration::from_secs(10);

/// The requests of one query are usually closer together than this. An object that is not Parquet counts as being read
/// for this long after a request.
const PAUSE: Duration = Duration::from_secs(1);

/// An ambiguous request gets the old version for at most this long after the store last had it.
pub(crate) const LATE_MAX: Duration = Duration::from_secs(10);

/// How long running queries get to finish while new queries wait.
const ENDING: Duration = Duration::from_secs(2);

/// A version is served for at most this long after the store last had it.
const EARLIER_MAX: Duration = Duration::from_mins(10);

/// How many earlier versions of an object are remembered.
const EARLIER_COUNT_MAX: usize = 8;

/// The sizes of the tail that `DuckDB` reads to get the footer. It omits these bytes from its request for the last
/// columns.
const DUCKDB_TAIL_BYTES: [u64; 5] = [16 << 10, 32 << 10, 64 << 10, 128 << 10, 256 << 10];

/// The kind of a read request, as far as it matters for selecting a version.
#[derive(Clone, Debug)]
pub(crate) enum Want<'a> {
    /// A read of the version with one of these comma-separated ETags.
    Named(&'a str),
    /// A read of the whole object in one response.
    Whole,
    /// A read of the size or the last bytes, with which queries start.
    Beginning,
    /// A read at absolute offsets.
    Part(Range<u64>),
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
    Unclear,
}

/// A version, with the times that the rules need.
#[derive(Debug)]
struct Kept {
    version: Arc<Version>,
    /// The send time of the last request for which the store reported this version.
    confirmed: Duration,
    /// When a query last read the version without naming its ETag, with a request that others may follow.
    read: Duration,
    /// Whether the version was restored from the journal and not read since. `last_read` is then only a guess.
    is_from_before: bool,
    /// Whether the version's headers are known. A listing does not include them.
    is_described: bool,
}

#[derive(Debug, Default)]
pub(crate) struct History {
    /// The version with which new queries start. `None` if the object does not exist, or its state is unknown.
    shown: Option<Kept>,
    /// The store's current version, while it waits to become visible.
    next: Option<Box<(Kept, Duration)>>,
    /// Since when a query has been waiting to start with the pending version.
    awaited: Option<Duration>,
    /// The replaced versions, newest first.
    earlier: Vec<Kept>,
    /// The send time of the request with the latest recorded response. `None` if the object was written since.
    told: Option<Duration>,
    /// The send time of the last request for the object that the store has authorized. A listing does not count,
    /// because it
    /// needs another permission.
    permitted: Option<Duration>,
    /// Responses to requests that were sent before this time are outdated.
    valid_from: Duration,
    /// When the store denied access. It is cleared when the store authorizes a request that was sent later.
    refused: Option<Duration>,
}

impl Kept {
    /// Scores how well a range matches this version: 0 if it starts beyond the end, otherwise 1, plus 1 for each of its
    /// two ends that lies on a part boundary.
    fn fit(&self, range: &Range<u64>) -> usize {
        let size = self.version.meta.size;
        let (starts, ends) = self.bounds_of(range).unwrap_or_default();
        if range.start < size { 1 + usize::from(starts) + usize::from(ends || range.end == size) } else { 0 }
    }

    /// Returns true if this version is Parquet, and the range consists of whole parts or ends exactly at the end of
    /// the file.
    fn has_exactly(&self, range: &Range<u64>) -> bool {
        self.bounds_of(range).is_some_and(|fit| range.end == self.version.meta.size || fit == (true, true))
    }

    /// Returns which ends of a range lie on part boundaries, or `None` if this version is not Parquet. If the range
    /// starts on
    /// a boundary, the start of `DuckDB`'s footer tail also counts as one for its end.
    fn bounds_of(&self, range: &Range<u64>) -> Option<(bool, bool)> {
        let (starts, ends) = self.version.parquet()?.fit(range);
        let rest = self.version.meta.size.saturating_sub(range.end);
        Some((starts, ends || (starts && DUCKDB_TAIL_BYTES.contains(&rest))))
    }

    fn is_read_within(&self, time: Duration, now: Duration) -> bool {
        now.saturating_sub(self.read) < time
    }
}

impl History {
    /// Returns the history of an object to which the store has denied access. An in-flight response or a listing may
    /// still
    /// add a version, but no other request gets that version until the store authorizes one.
    pub(crate) fn refused(now: Duration) -> History {
        History { refused: Some(now), ..History::default() }
    }

    fn all(&self) -> impl Iterator<Item = &Kept> {
        self.next.iter().map(|next| &next.0).chain(&self.shown).chain(&self.earlier)
    }

    /// Returns the version that the store reported last.
    pub(crate) fn newest(&self) -> Option<&Arc<Version>> {
        self.shown.as_ref().and(self.all().next()).map(|kept| &kept.version)
    }

    /// Returns the version with which new queries start, and when the store last had it.
    pub(crate) fn shown(&self) -> Option<(&Arc<Version>, Duration)> {
        self.shown.as_ref().map(|kept| (&kept.version, kept.confirmed))
    }

    /// Returns the time of the store's latest response, or `None` if that must not be served during an outage.
    pub(crate) fn told(&self) -> Option<Duration> {
        self.told.filter(|_| self.refused.is_none())
    }

    /// Returns when the bytes of any version were last requested.
    pub(crate) fn used(&self) -> Duration {
        self.all().map(|kept| kept.version.content.used()).max().unwrap_or_default()
    }

    /// Returns true if the newest version is visible, the store has authorized a request, and nothing has invalidated
    /// that
    /// response since. Its age does not matter.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.shown.is_some() && self.next.is_none() && self.is_fresh(&Want::Part(0..0), Duration::ZERO)
    }

    /// Returns true if a request that arrived at this time needs no revalidation.
    pub(crate) fn is_fresh(&self, want: &Want<'_>, arrived: Duration) -> bool {
        let is_valid = |asked: &Duration| *asked >= self.valid_from && self.refused.is_none();
        let Some(asked) = self.permitted.filter(is_valid) else { return false };

        let newest = self.shown.as_ref().and(self.all().next());
        let time = match (want, newest) {
            (_, Some(newest)) if !newest.is_described || newest.version.meta.e_tag.is_none() => return false,
            (Want::Named(tags), _) if self.all().any(|kept| kept.version.is_named(tags)) => FRESH,
            (Want::Part(_), _) if self.all().next().is_some() => FRESH,
            (Want::Whole | Want::Beginning, Some(newest)) if newest.version.content.is_whole() => FRESH,
            (Want::Whole | Want::Beginning, Some(_)) => FRESH_IN_PART,
            // The reader may know of an object or a version that has just been written.
            _ => Duration::ZERO,
        };
        arrived < asked + time
    }

    /// Records the version that the store reported for a request that was sent at `sent_at`.
    pub(crate) fn record(&mut self, found: Version, is_described: bool, asked: Duration, now: Duration) {
        if is_described {
            self.permit(asked);
        }

        if !self.takes(asked) {
            // The response is outdated. But if a later listing has shown the same version, it still supplies the
            // headers.
            let same = self.shown.as_mut().filter(|kept| !kept.is_described && is_described);
            if let Some(kept) = same.filter(|kept| is_alike(&kept.version.meta, &found.meta)) {
                kept.version = Arc::new(found.with_content_of(&kept.version));
                kept.is_described = true;
            }
            return;
        }

        if found.meta.e_tag.is_none() {
            // Versions without an ETag cannot be distinguished or cached, so each request gets its own response from
            // the store.
            self.shown = None;
        }

        // Take the version out of the history if it is already there. Any other pending version becomes an earlier one.
        let is_it = |kept: &Kept| is_same(&kept.version.meta, &found.meta);
        let since = self.next.as_ref().map_or(now, |next| next.1);
        self.awaited = self.awaited.filter(|_| self.next.is_some());
        self.earlier.splice(..0, self.next.take().map(|next| next.0));
        let known = match self.earlier.iter().position(is_it) {
            Some(place) => Some(self.earlier.remove(place)),
            None => self.shown.take_if(|shown| is_it(shown)),
        };
        self.earlier.truncate(EARLIER_COUNT_MAX);

        let kept = match known {
            Some(kept) if !is_described && is_alike(&kept.version.meta, &found.meta) => kept,
            Some(kept) => {
                let stored = if is_described { found.stored } else { kept.version.stored.clone() };
                let version = Arc::new(Version::new(found.meta, stored).with_content_of(&kept.version));
                Kept { version, is_described, ..kept }
            }
            None => {
                let version = Arc::new(found);
                let read = Duration::ZERO;
                Kept { version, confirmed: asked, read, is_from_before: false, is_described }
            }
        };

        let kept = Kept { confirmed: asked, ..kept };
        match &self.shown {
            Some(_) => self.next = Some(Box::new((kept, since))),
            None => self.shown = Some(kept),
        }
    }

    /// Records that the store had no such object for a request that was sent at `sent_at`.
    pub(crate) fn record_absence(&mut self, asked: Duration) {
        self.permit(asked);
        if self.takes(asked) {
            self.retire();
        }
    }

    /// Restores a version, or its absence, from the journal after a restart. It needs revalidation before it is served.
    /// `last_read` is `now` if the version may still have readers.
    pub(crate) fn recall(
        &mut self,
        found: Option<Version>,
        confirmed: Duration,
        read: Duration,
        now: Duration,
    ) {
        self.retire();
        self.shown = found.map(|version| {
            version.content.note_use(read);
            Kept { version: Arc::new(version), confirmed, read, is_from_before: true, is_described: false }
        });
        self.told = Some(confirmed);
        self.valid_from = now;
        self.refused = None;
        self.earlier.retain(|kept| now.saturating_sub(kept.confirmed) < EARLIER_MAX);
    }

    /// Marks the store's latest response as outdated, so that the next request revalidates.
    pub(crate) fn expire(&mut self, now: Duration) {
        self.valid_from = now.max(self.permitted.unwrap_or_default() + Duration::from_nanos(1));
    }

    /// Records a write through this cache. The writer gets the new version at once (read-your-writes).
    pub(crate) fn note_write(&mut self, now: Duration) {
        self.retire();
        self.told = None;
        self.permitted = None;
        self.valid_from = now;
    }

    /// Records that a version was served to a request which others of the same query may follow.
    pub(crate) fn note_read(&mut self, version: &Version, now: Duration) {
        if self.next.is_some() && now >= self.end(now) {
            return;
        }
        let mut older = self.shown.iter_mut().chain(&mut self.earlier);
        if let Some(kept) = older.find(|kept| Arc::ptr_eq(&kept.version.content, &version.content)) {
            kept.read = now;
            kept.is_from_before = false;
        }
    }

    /// Returns the older versions whose footers [`History::choose`] needs, newest first.
    pub(crate) fn compared(&self, want: &Want<'_>, now: Duration) -> Vec<Arc<Version>> {
        let is_part = matches!(want, Want::Part(_));
        let is_needed = |kept: &&Kept| {
            let is_rival = self.next.is_some() && kept.is_read_within(QUIET, now);
            is_rival || (is_part && now.saturating_sub(kept.confirmed) < EARLIER_MAX)
        };
        let older = self.all().skip(usize::from(self.shown.is_some())).filter(is_needed);
        older.map(|kept| Arc::clone(&kept.version)).collect()
    }

    /// Selects the version for a request. It relies on the store's latest response, however old that is.
    pub(crate) fn choose(&mut self, want: &Want<'_>, now: Duration) -> Choice {
        if self.rivals(now).next().is_none() {
            self.show_next();
        }
        self.earlier.retain(|kept| now.saturating_sub(kept.confirmed) < EARLIER_MAX);

        let version = match want {
            Want::Named(tags) => {
                self.all().map(|kept| &kept.version).find(|one| one.is_named(tags)).or(self.newest())
            }
            Want::Whole => self.newest(),
            Want::Beginning if self.next.is_some() => return self.after_pause(now),
            Want::Beginning => self.shown.as_ref().map(|kept| &kept.version),
            Want::Part(range) => return self.choose_part(range, now),
        };
        version.cloned().map_or(Choice::Absent, Choice::Version)
    }

    fn choose_part(&mut self, range: &Range<u64>, now: Duration) -> Choice {
        let Some(shown) = &self.shown else {
            // The object is deleted. Of equally good versions, this finds the newest. A range at offset 0 needs a
            // better
            // score, because it could also come from a new reader.
            let best = self.earlier.iter().rev().max_by_key(|kept| kept.fit(range));
            let best = best.filter(|kept| kept.fit(range) > usize::from(range.start == 0));
            return best.map_or(Choice::Absent, |kept| Choice::Version(Arc::clone(&kept.version)));
        };

        let earlier = self.earlier.iter().rev().filter(|kept| kept.has_exactly(range));
        let earlier = earlier.max_by_key(|kept| kept.fit(range));
        let best = earlier.filter(|kept| kept.fit(range) > shown.fit(range)).unwrap_or(shown);

        let Some((next, _)) = self.next.as_deref() else { return Choice::Version(Arc::clone(&best.version)) };
        let is_clear = best.has_exactly(range) && best.fit(range) > next.fit(range);
        if next.fit(range) > best.fit(range) {
            // This reader already knows the new version, so its next ranges must get that too.
            self.show_next();
            self.choose(&Want::Whole, now)
        } else if is_clear || now < self.end(now) {
            Choice::Version(Arc::clone(&best.version))
        } else if range.start == 0 {
            self.after_pause(now)
        } else {
            Choice::Unclear
        }
    }

    /// Makes the pending version visible once no conflicting version was read for a [`PAUSE`]. Until then, the
    /// request waits.
    fn after_pause(&mut self, now: Duration) -> Choice {
        let left = self.rivals(now).map(|(kept, _)| (kept.read + PAUSE).saturating_sub(now)).max();
        if let Some(left) = left.filter(|left| !left.is_zero()) {
            self.awaited.get_or_insert(now);
            return Choice::Wait(left);
        }
        self.show_next();
        self.choose(&Want::Whole, now)
    }

    /// Returns the versions that are being read and whose ranges also match the pending version, each with whether it
    /// is
    /// Parquet.
    fn rivals(&self, now: Duration) -> impl Iterator<Item = (&Kept, bool)> {
        let next = self.next.as_ref().map(|next| &next.0.version);
        self.shown.iter().chain(&self.earlier).enumerate().filter_map(move |(place, kept)| {
            let is_rival = match (kept.version.parquet(), next?.parquet()) {
                (Some(own), Some(other)) => kept.is_read_within(QUIET, now) && own.shares_a_range(other),
                (Some(_), None) => false,
                (None, _) => place == 0 && !kept.is_from_before && kept.is_read_within(PAUSE, now),
            };
            is_rival.then(|| (kept, kept.version.parquet().is_some()))
        })
    }

    /// Returns the deadline until which running queries may continue with the old version.
    fn end(&self, now: Duration) -> Duration {
        let latest = self.shown.as_ref().map(|kept| kept.confirmed).unwrap_or_default() + LATE_MAX;
        let is_parquet = self.rivals(now).any(|(_, is_parquet)| is_parquet);
        let since = if is_parquet { self.awaited } else { self.next.as_ref().map(|next| next.1) };
        since.map_or(latest, |since| latest.min(since + ENDING))
    }

    fn show_next(&mut self) {
        if let Some(next) = self.next.take() {
            self.retire();
            self.shown = Some(next.0);
        }
    }

    /// Records that the store has authorized a request that was sent at `sent_at`.
    fn permit(&mut self, asked: Duration) {
        self.permitted = self.permitted.max(Some(asked));
        self.refused.take_if(|refused| asked >= *refused);
    }

    /// Moves the pending and the visible version to the earlier ones.
    fn retire(&mut self) {
        self.awaited = None;
        self.earlier.splice(..0, self.next.take().map(|next| next.0).into_iter().chain(self.shown.take()));
        self.earlier.truncate(EARLIER_COUNT_MAX);
    }

    /// Returns false if a later request or write has superseded the response to a request that was sent at `sent_at`.
    /// Otherwise records that time.
    fn takes(&mut self, asked: Duration) -> bool {
        let is_newest = self.told.map_or(asked >= self.valid_from, |told| asked >= told);
        if is_newest {
            self.told = Some(asked);
        }
        is_newest
    }
}

/// Returns true if two versions have the same bytes and modification time. HTTP headers have only whole seconds.
fn is_alike(one: &ObjectMeta, other: &ObjectMeta) -> bool {
    is_same(one, other) && one.last_modified.timestamp() == other.last_modified.timestamp()
}

#[cfg(test)]
#[path = "../tests/unit/history.rs"]
mod tests;
