//! Groups of readers, as Kafka's clients have them. The position of a group in a stream is a consumer of that stream's log.
//!
//! The directory only has the names of the groups, and how long each has been idle. That time is counted while the daemon
//! runs, so neither a clock that jumps nor a long pause lets a group expire.

use std::collections::{BTreeMap, HashSet};
use std::sync::Mutex;
use std::time::Duration;

use host::locked;

use crate::change::{Change, Changed};
use crate::error::Error;
use crate::log::group_name::consumer_of;
use crate::log::record_ref::RecordRef;
use crate::named::NamedStreams;

const GROUPS_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(crate) struct Groups {
    /// Each group with the milliseconds for which it has been idle. Locked while it is written, and while a group is removed.
    idle: Mutex<BTreeMap<String, u64>>,
    /// The groups that were used since the idle times were last counted.
    used: Mutex<HashSet<String>>,
}

impl Groups {
    pub(crate) fn new(idle: BTreeMap<String, u64>) -> Groups {
        Groups { idle: Mutex::new(idle), ..Groups::default() }
    }
}

/// These methods may wait for the disk, unless they say otherwise.
impl NamedStreams {
    /// Returns the names of the groups that have committed.
    pub fn groups(&self) -> Vec<String> {
        locked(&self.0.groups.idle).keys().cloned().collect()
    }

    /// Notes that a group is in use, so that it does not expire. It waits for nothing.
    pub fn keep_group(&self, group: &str) {
        let mut used = locked(&self.0.groups.used);
        if !used.contains(group) {
            used.insert(group.to_owned());
        }
    }

    /// Makes a record the position of a group in a stream, durably. 0 stands for the place before the first record.
    /// Returns whether it is the group's first position there.
    ///
    /// # Errors
    /// [`Error::TooLarge`] for one group too many; those of [`NamedStreams::get`], the disk and the log.
    pub fn commit_group(&self, group: &str, stream: &str, position: u64) -> Result<bool, Error> {
        let named = self.get(stream)?;
        let mut idle = locked(&self.0.groups.idle);
        // The group is written down first, so that no consumer is left that could never expire.
        if !idle.contains_key(group) {
            if idle.len() >= GROUPS_MAX {
                return Err(Error::TooLarge(format!(
                    "there are {GROUPS_MAX} groups, and the daemon makes no more"
                )));
            }
            idle.insert(group.to_owned(), 0);
            self.0.dir.save_groups(&idle).inspect_err(|_| {
                idle.remove(group);
            })?;
        }
        self.keep_group(group);
        drop(idle);
        let commit = Change::Commit(consumer_of(group), RecordRef::Id(position));
        Ok(named.stream().change_and_wait(commit)? == Changed::Joined)
    }

    /// Returns the position of a group in a stream, if it has one.
    ///
    /// # Errors
    /// Those of [`NamedStreams::find`] and of the log.
    pub fn position_of_group(&self, group: &str, stream: &str) -> Result<Option<u64>, Error> {
        let status = self.find(stream)?.stream().reader()?.consumer_status(&consumer_of(group))?;
        Ok(status.map(|status| status.position.map_or(0, rtrans::TransId::get)))
    }

    /// Removes the position of a group in one stream. Returns whether it had one.
    ///
    /// # Errors
    /// Those of [`NamedStreams::get`] and of the log.
    pub fn forget_position(&self, group: &str, stream: &str) -> Result<bool, Error> {
        let has_one = self.position_of_group(group, stream)?.is_some();
        if has_one {
            self.get(stream)?.stream().change_and_wait(Change::Leave(consumer_of(group)))?;
        }
        Ok(has_one)
    }

    /// Removes a group with its positions. Returns whether there was one.
    ///
    /// # Errors
    /// Those of the disk and the logs.
    pub fn remove_group(&self, group: &str) -> Result<bool, Error> {
        let mut idle = locked(&self.0.groups.idle);
        if !idle.contains_key(group) {
            return Ok(false);
        }
        self.remove_positions(&HashSet::from([consumer_of(group)]))?;
        idle.remove(group);
        self.0.dir.save_groups(&idle).map(|()| true)
    }

    /// Adds some time to that of each group that was not used, and removes the groups that have been idle for too long.
    pub(crate) fn age_groups(&self, passed: Duration, expiry: Duration) -> Result<(), Error> {
        let mut idle = locked(&self.0.groups.idle);
        let (before, used) = (idle.clone(), std::mem::take(&mut *locked(&self.0.groups.used)));
        for (group, time) in idle.iter_mut() {
            *time =
                if used.contains(group) { 0 } else { time.saturating_add(quantity::milliseconds(passed)) };
        }
        let is_expired = |time: &u64| Duration::from_millis(*time) > expiry;
        let expired: HashSet<String> =
            idle.iter().filter(|(_, time)| is_expired(time)).map(|(group, _)| consumer_of(group)).collect();
        if !expired.is_empty() {
            self.remove_positions(&expired)?;
            idle.retain(|_, time| !is_expired(time));
        }
        if *idle == before { Ok(()) } else { self.0.dir.save_groups(&idle) }
    }

    /// Returns the first failure, after all streams were tried.
    fn remove_positions(&self, consumers: &HashSet<String>) -> Result<(), Error> {
        let remove = |named: &crate::NamedStream| {
            let all = named.stream().reader()?.consumers()?.into_iter();
            all.filter(|one| consumers.contains(&one.name))
                .try_for_each(|one| named.stream().change_and_wait(Change::Leave(one.name)).map(drop))
        };
        let removed: Vec<_> = self.all().iter().filter_map(|named| named.step(remove)).collect();
        removed.into_iter().collect()
    }
}
