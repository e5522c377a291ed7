//! Kafka consumer groups and their expiry. A group's position in a stream is stored as a consumer of that stream's log.
//!
//! A list in the data directory records only each group's name and idle time. Idle time accrues only while the server
//! runs, so neither a clock jump nor a long downtime expires a group.

use std::collections::{BTreeMap, HashSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use host::locked;
use versioned::Format;

use crate::error::{Error, Limit};
use crate::log::group_name::{consumer_for_group, group_for_consumer};
use crate::metadata::dir::{ChangeScope, StreamsDir};
use crate::registry::Streams;
use crate::stream::NamedStream;

const GROUPS_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(super) struct Groups {
    /// The idle time of each consumer group in milliseconds. Locked while this map is saved to disk, and while a group
    /// is removed.
    idle_ms: Mutex<BTreeMap<String, u64>>,
    /// The groups that were used since the idle times were last updated.
    used: Mutex<HashSet<String>>,
    /// Whether the data directory had no list of consumer groups at startup, so that the list must be rebuilt from the
    /// consumers of the logs.
    needs_rebuild: AtomicBool,
}

impl Groups {
    pub(super) fn load(&self, dir: &StreamsDir) {
        let stored = dir.groups();
        self.needs_rebuild.store(stored.is_none(), Ordering::Relaxed);
        *locked(&self.idle_ms) = stored.unwrap_or_default();
    }
}

/// The methods for Kafka consumer groups. They may block on the disk, unless they say otherwise.
impl Streams {
    /// Returns the names of the groups that have committed offsets.
    pub fn groups(&self) -> Vec<String> {
        locked(&self.0.groups.idle_ms).keys().cloned().collect()
    }

    /// Marks a group as in use, so that it does not expire. Does not block.
    pub fn mark_group_used(&self, group: &str) {
        let mut used = locked(&self.0.groups.used);
        // Bound the set of used groups: it includes groups without offsets, and a client can invent any number of
        // those.
        if used.len() < 2 * GROUPS_MAX && !used.contains(group) {
            used.insert(group.to_owned());
        }
    }

    /// Adds a consumer group to the persisted list before its first offset commit. Only listed groups expire, so in the
    /// other order a crash could leave offsets that are never removed.
    pub(crate) fn register_group(&self, group: &str) -> Result<(), Error> {
        let node = self.node()?;
        let mut idle = locked(&self.0.groups.idle_ms);
        if !idle.contains_key(group) {
            if idle.len() >= GROUPS_MAX {
                return Err(Limit::Groups(GROUPS_MAX).into());
            }
            idle.insert(group.to_owned(), 0);
            if let Err(error) = node.dir.save_groups(&idle) {
                idle.remove(group);
                return Err(error);
            }
        }
        self.mark_group_used(group);
        Ok(())
    }

    /// Returns whether a group has an offset in a stream.
    ///
    /// # Errors
    /// Those of [`Streams::find`], and log errors.
    pub fn has_position(&self, group: &str, stream: &str) -> Result<bool, Error> {
        let stream = self.find(stream)?;
        stream.restore_group_consumers()?;
        Ok(stream.reader()?.consumer_status(&consumer_for_group(group))?.is_some())
    }

    /// Returns the membership states that [`StoreMembers`](crate::StoreMembers) has stored, skipping unreadable ones.
    pub fn stored_members(&self) -> Vec<Vec<u8>> {
        let mut stored = self.node().map_or_default(|node| node.dir.members());
        // Clients rebuild a group by joining it again.
        stored.retain(|json| Format::new("members file", 1).version_of(json).is_ok());
        stored
    }

    /// Removes a group and its offsets. Returns whether the group existed.
    pub(crate) fn remove_group(&self, group: &str) -> Result<bool, Error> {
        let node = self.node()?;
        let mut idle = locked(&self.0.groups.idle_ms);
        if !idle.contains_key(group) {
            return Ok(false);
        }
        self.remove_positions(&HashSet::from([consumer_for_group(group)]))?;
        idle.remove(group);
        node.dir.save_groups(&idle)?;
        Ok(true)
    }

    /// Adds `elapsed` to the idle time of each unused group, and removes the groups that have expired.
    pub(crate) fn expire_groups(&self, elapsed: Duration) -> Result<(), Error> {
        let node = self.node()?;
        node.ownership.ensure_not_fenced()?;
        let discovered = if self.0.groups.needs_rebuild.swap(false, Ordering::Relaxed) {
            self.groups_in_logs()
        } else {
            Vec::new()
        };

        let mut idle = locked(&self.0.groups.idle_ms);
        let before = idle.clone();
        let used = std::mem::take(&mut *locked(&self.0.groups.used));
        for (group, idle_ms) in idle.iter_mut() {
            *idle_ms = if used.contains(group) {
                0
            } else {
                idle_ms.saturating_add(quantity::milliseconds(elapsed))
            };
        }
        for group in discovered {
            idle.entry(group).or_default();
        }

        let is_expired = |idle_ms: &u64| Duration::from_millis(*idle_ms) > node.defaults().group_expiry;
        let expired: HashSet<String> = idle
            .iter()
            .filter(|(_, idle_ms)| is_expired(idle_ms))
            .map(|(group, _)| consumer_for_group(group))
            .collect();
        if !expired.is_empty() {
            self.remove_positions(&expired)?;
            idle.retain(|group, _| !expired.contains(&consumer_for_group(group)));
        }

        if *idle != before {
            node.dir.save_groups(&idle)?;
        }
        Ok(())
    }

    fn groups_in_logs(&self) -> Vec<String> {
        let mut groups = Vec::new();
        for stream in self.named() {
            let consumers = stream.run_step(|stream| stream.reader().ok()?.consumers().ok());
            for consumer in consumers.flatten().unwrap_or_default() {
                if let Some(group) = group_for_consumer(&consumer.name) {
                    groups.push(group.to_owned());
                }
            }
        }
        groups
    }

    /// Removes these consumers from all streams. Tries every stream, and then returns the first error.
    fn remove_positions(&self, consumers: &HashSet<String>) -> Result<(), Error> {
        let remove_from = |stream: &NamedStream| {
            stream.restore_group_consumers()?;
            let opened = stream.log().opened()?;
            for consumer in opened.reader.consumers()? {
                if consumers.contains(&consumer.name) {
                    let result = stream.remove_consumer(&consumer.name);
                    // Mark the stream's files for replication before checking the result: even a failed removal of the
                    // consumer may have changed them.
                    stream.state.node.dir.mark_dirty(ChangeScope::Table(&stream.state.table));
                    result?;
                }
            }
            Ok(())
        };
        let results: Vec<_> = self.named().iter().filter_map(|stream| stream.run_step(remove_from)).collect();
        results.into_iter().collect()
    }
}
