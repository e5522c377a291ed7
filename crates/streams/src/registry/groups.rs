//! Groups of readers, as Kafka's clients have them. The position of a group in a stream is a consumer of that stream's log.
//!
//! The directory only has the names of the groups, and how long each has been idle. That time is counted while the daemon
//! runs, so neither a clock that jumps nor a long pause lets a group expire.

use std::collections::{BTreeMap, HashSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use host::locked;

use crate::error::Error;
use crate::log::group_name::{consumer_of, group_of};
use crate::registry::Streams;
use crate::site::dir::StreamsDir;
use crate::stream::Stream;

const GROUPS_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(super) struct Groups {
    /// Each group with the milliseconds for which it has been idle. Locked while it is written, and while a group is removed.
    idle: Mutex<BTreeMap<String, u64>>,
    /// The groups that were used since the idle times were last counted.
    used: Mutex<HashSet<String>>,
    /// Whether the directory had no list, so that the logs have to say which groups there are.
    is_in_doubt: AtomicBool,
}

impl Groups {
    pub(super) fn read(&self, dir: &StreamsDir) {
        let known = dir.groups();
        self.is_in_doubt.store(known.is_none(), Ordering::Relaxed);
        *locked(&self.idle) = known.unwrap_or_default();
    }
}

/// These methods may wait for the disk, unless they say otherwise.
impl Streams {
    /// Returns the names of the groups that have committed.
    pub fn groups(&self) -> Vec<String> {
        locked(&self.0.groups.idle).keys().cloned().collect()
    }

    /// Notes that a group is in use, so that it does not expire. It waits for nothing.
    pub fn keep_group(&self, group: &str) {
        let mut used = locked(&self.0.groups.used);
        // Groups without a position count too, and a client can make up any number of them.
        if used.len() < 2 * GROUPS_MAX && !used.contains(group) {
            used.insert(group.to_owned());
        }
    }

    /// Writes a group down before it gets a position, so that no consumer is left that could never expire.
    pub(crate) fn note_group(&self, group: &str) -> Result<(), Error> {
        let (site, mut idle) = (self.open_site()?, locked(&self.0.groups.idle));
        if !idle.contains_key(group) {
            if idle.len() >= GROUPS_MAX {
                return Err(Error::TooLarge(format!(
                    "there are {GROUPS_MAX} groups, and the daemon makes no more"
                )));
            }
            idle.insert(group.to_owned(), 0);
            site.dir.save_groups(&idle).inspect_err(|_| {
                idle.remove(group);
            })?;
        }
        self.keep_group(group);
        Ok(())
    }

    /// Returns whether a group has an offset in a stream.
    ///
    /// # Errors
    /// Those of [`Streams::find`] and of the log.
    pub fn has_position(&self, group: &str, stream: &str) -> Result<bool, Error> {
        Ok(self.find(stream)?.reader()?.consumer_status(&consumer_of(group))?.is_some())
    }

    /// Returns what [`StoreMembers`](crate::StoreMembers) has stored, as far as it can be read.
    pub fn stored_members(&self) -> Vec<Vec<u8>> {
        self.open_site().map(|site| site.dir.members()).unwrap_or_default()
    }

    /// Removes a group with its positions. Returns whether there was one.
    pub(crate) fn remove_group(&self, group: &str) -> Result<bool, Error> {
        let (site, mut idle) = (self.open_site()?, locked(&self.0.groups.idle));
        if !idle.contains_key(group) {
            return Ok(false);
        }
        self.remove_positions(&HashSet::from([consumer_of(group)]))?;
        idle.remove(group);
        site.dir.save_groups(&idle).map(|()| true)
    }

    /// Adds some time to that of each group that was not used, and removes the groups that have been idle for too long.
    pub(crate) fn age_groups(&self, passed: Duration) -> Result<(), Error> {
        let site = self.open_site()?;
        site.tenure.expect_not_lost()?;
        let found = if self.0.groups.is_in_doubt.swap(false, Ordering::Relaxed) {
            self.groups_in_logs()
        } else {
            Vec::new()
        };
        let mut idle = locked(&self.0.groups.idle);
        let (before, used) = (idle.clone(), std::mem::take(&mut *locked(&self.0.groups.used)));
        for (group, time) in idle.iter_mut() {
            *time =
                if used.contains(group) { 0 } else { time.saturating_add(quantity::milliseconds(passed)) };
        }
        for group in found {
            idle.entry(group).or_default();
        }
        let is_expired = |time: &u64| Duration::from_millis(*time) > site.rules().group_expiry;
        let expired: HashSet<String> =
            idle.iter().filter(|(_, time)| is_expired(time)).map(|(group, _)| consumer_of(group)).collect();
        if !expired.is_empty() {
            self.remove_positions(&expired)?;
            idle.retain(|group, _| !expired.contains(&consumer_of(group)));
        }
        if *idle == before { Ok(()) } else { site.dir.save_groups(&idle) }
    }

    fn groups_in_logs(&self) -> Vec<String> {
        let consumers = |stream: &Stream| stream.reader().ok()?.consumers().ok();
        let all = self.named().into_iter().filter_map(|stream| stream.step(consumers).flatten()).flatten();
        all.filter_map(|consumer| group_of(&consumer.name).map(str::to_owned)).collect()
    }

    /// Returns the first failure, after all streams were tried.
    fn remove_positions(&self, consumers: &HashSet<String>) -> Result<(), Error> {
        let remove = |stream: &Stream| {
            let opened = stream.log().opened()?;
            let all = opened.reader.consumers()?.into_iter();
            all.filter(|one| consumers.contains(&one.name)).try_for_each(|one| {
                let left = stream.remove_consumer(&one.name);
                stream.named().inspect(|named| named.site.dir.touch(&named.table));
                left
            })
        };
        let removed: Vec<_> = self.named().iter().filter_map(|stream| stream.step(remove)).collect();
        removed.into_iter().collect()
    }
}
