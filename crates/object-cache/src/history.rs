//! `History`: the versions of one object, and which of them a request gets. The caller passes the time.
//!
//! The rules look only at the request, and never at who has sent it.
//!
//! 1. A request gets the version that the store had at most [`FRESH`] before it.
//! 2. It gets an earlier version only if it can mean nothing else: it names that version, or it is a range of an
//!    object that is gone, or the range fits only the earlier Parquet footer. That ends after [`EARLIER_MAX`].
//! 3. While a version is being read whose ranges also fit the new one, requests that begin a query wait, so that
//!    running queries can end. They have [`ENDING`] for that. Those of Parquet have up to [`LATE_MAX`] while nobody
//!    waits. Then ranges that fit both are refused. The new version is shown once the old one was not read for a
//!    [`PAUSE`].

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectMeta;

use crate::version::{Version, is_same};

/// A request gets the version that the store has, or had at most this long ago.
pub const FRESH: Duration = Duration::from_secs(2);

/// The same for a query that begins with a version that is not completely cached: if that is replaced now, its
/// missing bytes are lost.
const FRESH_IN_PART: Duration = Duration::from_millis(100);

/// A Parquet file counts as being read for this long after a request. Files that nobody has read for this long
/// are closed.
pub const QUIET: Duration = Duration::from_secs(10);

/// The requests of one query are usually closer together than this. Other formats than Parquet count as being
/// read for this long after a request.
const PAUSE: Duration = Duration::from_secs(1);

/// A request that may also mean the new version gets the old one at most this long after the store last had it.
pub(crate) const LATE_MAX: Duration = Duration::from_secs(10);

/// How long running queries have to end, while no other may begin.
const ENDING: Duration = Duration::from_secs(2);

/// A version is served for at most this long after the store last had it.
const EARLIER_MAX: Duration = Duration::from_mins(10);

/// How many earlier versions of an object are known.
const EARLIER_COUNT_MAX: usize = 8;

/// `DuckDB` reads so many of a file's last bytes for the footer, and leaves them out of its request for the last
/// columns.
const DUCKDB_TAIL_BYTES: [u64; 5] = [16 << 10, 32 << 10, 64 << 10, 128 << 10, 256 << 10];

/// What a request wants.
#[derive(Clone, Debug)]
pub(crate) enum Want<'a> {
    /// The version with one of these tags.
    Named(&'a str),
    /// All bytes in one answer.
    Whole,
    /// The length or the last bytes. Queries begin like this.
    Beginning,
    /// The bytes at a known place.
    Part(Range<u64>),
}

/// What a request gets.
#[derive(Debug)]
pub(crate) enum Choice {
    Version(Arc<Version>),
    /// The request has to wait this long, and to choose again.
    Wait(Duration),
    /// There is no such object.
    Absent,
    /// The range may be one of the old version or of the new one.
    Unclear,
}

#[derive(Debug)]
struct Kept {
    version: Arc<Version>,
    /// When the store was last asked and had this version.
    confirmed: Duration,
    /// When it was last read by a request that does not name it, and that others may follow.
    read: Duration,
    /// Whether it is only known from before a restart, when it may have been read.
    is_from_before: bool,
    /// Whether its headers are known. A list does not have them.
    is_described: bool,
}

#[derive(Debug, Default)]
pub(crate) struct History {
    /// The version that queries begin with. `None` if there is no such object, or if that is not known.
    shown: Option<Kept>,
    /// The version of the store while it waits to be shown, and since when.
    next: Option<Box<(Kept, Duration)>>,
    /// Since when a query waits to begin with that version.
    awaited: Option<Duration>,
    /// The newest first.
    earlier: Vec<Kept>,
    /// When the store was asked for its last answer. `None` if the object was written since.
    told: Option<Duration>,
    /// When it was last asked for the object itself, and permitted that. A list does not show this right.
    permitted: Option<Duration>,
    /// Answers to requests that were sent before this time are known to be out of date.
    valid_from: Duration,
    /// When the store refused access, until it permits a request that was sent later.
    refused: Option<Duration>,
}

impl Kept {
    /// Measures how well a range fits: 0 beyond the end, else 1, and one more for each end at a bound.
    fn fit(&self, range: &Range<u64>) -> usize {
        let size = self.version.meta.size;
        let (starts, ends) = self.bounds_of(range).unwrap_or_default();
        if range.start < size { 1 + usize::from(starts) + usize::from(ends || range.end == size) } else { 0 }
    }

    /// Returns true if it is Parquet, and a range consists of whole parts of it or reaches exactly its last byte.
    fn has_exactly(&self, range: &Range<u64>) -> bool {
        self.bounds_of(range).is_some_and(|fit| range.end == self.version.meta.size || fit == (true, true))
    }

    /// Returns whether a range begins at a bound, and whether it ends at one, if this is Parquet. A range that begins
    /// at one may also end where the tail begins that was read for the footer.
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
    /// Returns the history of an object to which the store has refused access. An answer that was on its way may
    /// still bring a version, and so may a list. No other request gets that version without the store's permission.
    pub(crate) fn refused(now: Duration) -> History {
        History { refused: Some(now), ..History::default() }
    }

    fn all(&self) -> impl Iterator<Item = &Kept> {
        self.next.iter().map(|next| &next.0).chain(&self.shown).chain(&self.earlier)
    }

    /// Returns the version that the store had when it answered last.
    pub(crate) fn newest(&self) -> Option<&Arc<Version>> {
        self.shown.as_ref().and(self.all().next()).map(|kept| &kept.version)
    }

    /// Returns the version that queries begin with, and when the store last had it.
    pub(crate) fn shown(&self) -> Option<(&Arc<Version>, Duration)> {
        self.shown.as_ref().map(|kept| (&kept.version, kept.confirmed))
    }

    /// Returns when the store was asked for its last answer. `None` if that must not be repeated in an outage.
    pub(crate) fn told(&self) -> Option<Duration> {
        self.told.filter(|_| self.refused.is_none())
    }

    /// Returns when the bytes of any version were last asked for.
    pub(crate) fn used(&self) -> Duration {
        self.all().map(|kept| kept.version.content.used()).max().unwrap_or_default()
    }

    /// Returns true if the store has permitted a request for the newest version, and nothing has cast doubt on it since.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.shown.is_some() && self.next.is_none() && self.is_fresh(&Want::Part(0..0), Duration::ZERO)
    }

    /// Returns true if the store need not be asked for a request that has arrived at this time.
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

    /// Notes the answer to a request that was sent at `asked`: a version, and whether its headers came with it.
    pub(crate) fn record(&mut self, found: Version, is_described: bool, asked: Duration, now: Duration) {
        if is_described {
            self.permit(asked);
        }
        if !self.takes(asked) {
            // A later list has confirmed the version, and this answer has the headers for it.
            let same = self.shown.as_mut().filter(|kept| !kept.is_described && is_described);
            if let Some(kept) = same.filter(|kept| is_alike(&kept.version.meta, &found.meta)) {
                kept.version = Arc::new(found.with_content_of(&kept.version));
                kept.is_described = true;
            }
            return;
        }
        if found.meta.e_tag.is_none() {
            // Such versions cannot be told apart or kept, so each request gets the store's own answer.
            self.shown = None;
        }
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

    /// Notes that the store had no such object when it was asked.
    pub(crate) fn record_absence(&mut self, asked: Duration) {
        self.permit(asked);
        if self.takes(asked) {
            self.retire();
        }
    }

    /// Notes what the store had before a restart. It has to be asked again. `read` is now, if the version may
    /// still have readers.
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

    /// Notes that the last answer of the store is out of date.
    pub(crate) fn expire(&mut self, now: Duration) {
        self.valid_from = now.max(self.permitted.unwrap_or_default() + Duration::from_nanos(1));
    }

    /// Notes that the object was written through this store. Its writer gets the new version at once.
    pub(crate) fn note_write(&mut self, now: Duration) {
        self.retire();
        self.told = None;
        self.permitted = None;
        self.valid_from = now;
    }

    /// Notes that a request has got a version, and that other requests of its query may follow.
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

    /// Returns the versions whose footers [`History::choose`] needs, the newest first, if there are any.
    pub(crate) fn compared(&self, want: &Want<'_>, now: Duration) -> Vec<Arc<Version>> {
        let is_part = matches!(want, Want::Part(_));
        let is_needed = |kept: &&Kept| {
            let is_rival = self.next.is_some() && kept.is_read_within(QUIET, now);
            is_rival || (is_part && now.saturating_sub(kept.confirmed) < EARLIER_MAX)
        };
        let older = self.all().skip(usize::from(self.shown.is_some())).filter(is_needed);
        older.map(|kept| Arc::clone(&kept.version)).collect()
    }

    /// Returns what a request gets. The last answer of the store counts, however old it is.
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
            // Of equally good ones, this finds the newest. A new reader may ask for the first bytes too.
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
            // This reader knows the new version already, so its next ranges have to find it.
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

    /// Shows the next version, as soon as its rivals were not read for a moment.
    fn after_pause(&mut self, now: Duration) -> Choice {
        let left = self.rivals(now).map(|(kept, _)| (kept.read + PAUSE).saturating_sub(now)).max();
        if let Some(left) = left.filter(|left| !left.is_zero()) {
            self.awaited.get_or_insert(now);
            return Choice::Wait(left);
        }
        self.show_next();
        self.choose(&Want::Whole, now)
    }

    /// Returns the versions that are being read, and whose ranges also fit the next one, each with whether it
    /// is Parquet.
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

    /// Returns until when queries may continue with the old version.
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

    /// Notes that the store has permitted a request that was sent at `asked`.
    fn permit(&mut self, asked: Duration) {
        self.permitted = self.permitted.max(Some(asked));
        self.refused.take_if(|refused| asked >= *refused);
    }

    /// Makes all versions earlier ones.
    fn retire(&mut self) {
        self.awaited = None;
        self.earlier.splice(..0, self.next.take().map(|next| next.0).into_iter().chain(self.shown.take()));
        self.earlier.truncate(EARLIER_COUNT_MAX);
    }

    /// Returns true, and notes the time, unless a later request or write has a result that is at least as new.
    fn takes(&mut self, asked: Duration) -> bool {
        let is_newest = self.told.map_or(asked >= self.valid_from, |told| asked >= told);
        if is_newest {
            self.told = Some(asked);
        }
        is_newest
    }
}

/// Returns true if the bytes are the same, and were written at the same time. Headers have whole seconds.
fn is_alike(one: &ObjectMeta, other: &ObjectMeta) -> bool {
    is_same(one, other) && one.last_modified.timestamp() == other.last_modified.timestamp()
}

#[cfg(test)]
#[path = "../tests/unit/history.rs"]
mod tests;
