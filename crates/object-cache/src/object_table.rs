//! `ObjectTable`: what one [`CachedStore`](crate::CachedStore) keeps in memory about its objects: the known versions
//! of each, and the local files that stay open between requests. Both are limited in number.
//!
//! An object enters the table when it is *requested* by a reader, or merely *listed*. The *journal* is the cache's
//! file that restores the table after a restart.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use object_store::path::Path;

use crate::entry::Holder;
use crate::history::{History, QUIET};
use crate::version::Content;

/// The maximum number of objects. At the limit a tenth is evicted: first those that were only listed, and then the
/// least recently requested.
const OBJECTS_MAX: usize = 200_000;

/// A listing only adds objects while the table has fewer than this.
const LISTED_MAX: usize = 50_000;

#[derive(Debug, Default)]
pub(crate) struct Object {
    pub(crate) history: History,
    /// When the object was last requested. Zero if it was only listed.
    pub(crate) requested_at: Duration,
    /// The object's last line in the journal, if it has one.
    pub(crate) journaled: Option<JournaledState>,
}

/// What the journal's last line says about an object.
#[derive(Clone, Copy, Debug)]
pub(crate) struct JournaledState {
    /// When the store reported this state.
    pub(crate) confirmed_at: Duration,
    /// A hash of the version's metadata, or 0 for an absent object.
    pub(crate) fingerprint: u64,
}

#[derive(Debug, Default)]
pub(crate) struct ObjectTable {
    objects: HashMap<Path, Object>,
    /// The versions that have opened a file. Eviction may have closed some of them since.
    open_contents: Vec<Arc<Content>>,
    /// Whether a background task is closing idle files.
    has_idle_closer: bool,
}

impl ObjectTable {
    pub(crate) fn get(&mut self, location: &Path) -> Option<&mut Object> {
        self.objects.get_mut(location)
    }

    /// Returns an object, which is added if necessary, and marks it as requested.
    pub(crate) fn requested(&mut self, location: &Path, now: Duration) -> &mut Object {
        if self.objects.len() >= OBJECTS_MAX {
            self.evict_oldest(OBJECTS_MAX / 10);
        }
        let object = self.objects.entry(location.clone()).or_default();
        object.requested_at = now;
        object
    }

    /// Returns an object that a listing has shown. A new one is only added below [`LISTED_MAX`].
    pub(crate) fn listed(&mut self, location: &Path) -> Option<&mut Object> {
        if self.objects.len() < LISTED_MAX {
            return Some(self.objects.entry(location.clone()).or_default());
        }
        self.objects.get_mut(location)
    }

    /// Resets an object to the state "access denied", and returns its previous state.
    pub(crate) fn deny(&mut self, location: &Path, now: Duration) -> Object {
        let denied = Object { history: History::denied(now), requested_at: now, journaled: None };
        std::mem::replace(self.requested(location, now), denied)
    }

    /// Removes the `count` least recently requested objects.
    fn evict_oldest(&mut self, mut count: usize) {
        let mut times: Vec<Duration> = self.objects.values().map(|object| object.requested_at).collect();
        let cutoff = *times.select_nth_unstable(count - 1).1;
        // Many objects may have exactly the cutoff time. So the first pass removes all older ones, and the second
        // pass as many of those at the cutoff as are still needed.
        for is_older in [true, false] {
            self.objects.retain(|_, object| {
                let is_evicted = count > 0
                    && if is_older { object.requested_at < cutoff } else { object.requested_at == cutoff };
                count -= usize::from(is_evicted);
                !is_evicted
            });
        }
    }

    /// Registers an open file. If there are more than `open_files_max`, the least recently used half is closed. Returns
    /// true if the caller must start a task that calls [`ObjectTable::close_idle`] until that returns false.
    pub(crate) fn register_open(&mut self, content: &Arc<Content>, open_files_max: usize) -> bool {
        self.open_contents.push(Arc::clone(content));
        if self.open_contents.len() > open_files_max {
            self.open_contents.sort_by_cached_key(|content| content.last_used());
            self.open_contents.drain(..self.open_contents.len() / 2).for_each(|content| content.close());
        }
        !std::mem::replace(&mut self.has_idle_closer, true)
    }

    pub(crate) fn close_all(&mut self) {
        self.open_contents.drain(..).for_each(|content| content.close());
    }

    /// Closes the files that were not read for [`QUIET`], because their owner may want to delete them. Returns true if
    /// any stay open.
    pub(crate) fn close_idle(&mut self, now: Duration) -> bool {
        let idle =
            self.open_contents.extract_if(.., |content| now.saturating_sub(content.last_used()) >= QUIET);
        idle.for_each(|content| content.close());
        self.has_idle_closer = !self.open_contents.is_empty();
        self.has_idle_closer
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copy::VersionCopy;

    fn at(seconds: usize) -> Duration {
        Duration::from_secs(1_000 + seconds as u64)
    }

    #[test]
    fn listed_objects_are_forgotten_first_and_then_the_oldest() {
        let mut table = ObjectTable::default();
        let name = |kind: &str, number: usize| Path::from(format!("{kind}{number}"));
        table.requested(&name("read", 0), at(0));
        let listed = (0..OBJECTS_MAX).filter(|number| table.listed(&name("listed", *number)).is_some());
        assert_eq!(listed.count(), LISTED_MAX - 1);
        for number in 1..OBJECTS_MAX * 9 / 10 {
            table.requested(&name("read", number), at(number));
        }
        assert!(table.get(&name("read", 0)).is_some());
        for number in OBJECTS_MAX * 9 / 10..=OBJECTS_MAX {
            table.requested(&name("read", number), at(number));
        }
        let left = (0..=OBJECTS_MAX).filter(|number| table.get(&name("read", *number)).is_some());
        assert!(left.eq(OBJECTS_MAX / 20 + 1..=OBJECTS_MAX), "half of the last tenth were listed ones");
    }

    #[test]
    fn files_are_closed_when_there_are_too_many_and_when_nobody_reads_them() {
        let mut table = ObjectTable::default();
        let contents: Vec<Arc<Content>> = (0..10).map(|_| Arc::default()).collect();
        for (number, content) in contents.iter().enumerate() {
            content.record_use(at(number));
            content.open(VersionCopy::Uncached);
            assert_eq!(table.register_open(content, 9), number == 0);
        }
        let closed = || contents.iter().take_while(|content| content.copy().is_none()).count();
        assert_eq!(closed(), 5);
        assert!(table.close_idle(at(17)) && closed() == 8);
        assert!(!table.close_idle(at(19)) && closed() == 10);
    }
}
