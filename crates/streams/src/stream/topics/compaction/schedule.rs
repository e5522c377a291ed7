//! Decides when a merge is due, how far it reaches, and what it removes.
//!
//! A merge reads the whole base, and is due once the new records are as large. So its cost is in proportion to them.

use std::ops::ControlFlow;
use std::time::Duration;

use host::locked;
use quantity::milliseconds;
use rtrans::TransId;
use sealer::Expiry;

use crate::base::Base;
use crate::base::merge::Removals;
use crate::error::Error;
use crate::log::retention::LogRetention;
use crate::metadata::name::SEALER;
use crate::stream::NamedStream;
use crate::stream::topics::offsets::group_consumers;

/// Fewer new bytes are not worth the requests to the store.
const DIRTY_BYTES_MIN: u64 = 1 << 20;

/// As in Kafka, a consumer that keeps up gets every record. So none is merged at a lower age.
const LAG_MIN: Duration = Duration::from_secs(10);

/// Under a shorter age limit, each record would be overdue as soon as it may be merged, and get a merge of its own.
const OVERDUE_MIN: Duration = Duration::from_secs(15);

/// Up to this age, a record is not merged while a connection has yet to fetch it.
const READERS_LAG_MAX: Duration = Duration::from_mins(5);

/// Retention starts a merge once a limit is exceeded by this fraction, and not for each record.
const RETENTION_SLACK: u64 = 10;

/// The records after the base that may be merged, as far as they have been counted.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Dirty {
    /// The first id, and the one after the last.
    ids: Option<(TransId, TransId)>,
    bytes: u64,
    /// The append time of the first one.
    first_ms: Option<u64>,
}

/// A merge that is due.
#[derive(Debug)]
pub(super) struct DueMerge {
    /// It takes the records from the base's end up to this one, which may be none.
    pub(super) end: TransId,
    pub(super) removals: Removals,
    /// Whether it may read the table's rows in the place of records that the log lacks.
    pub(super) is_rebuild: bool,
}

impl NamedStream {
    pub(super) fn due_merge(&self, base: &Base) -> Result<Option<DueMerge>, Error> {
        let first_in_log = self.reader()?.first_id();
        if base.end() < first_in_log && !self.is_compacted() {
            return Ok(None);
        }
        let (age_max, mut bytes_max) = self.retention_limits();
        let mut removals = self.removals(age_max);
        // Like the log, such a base is cut at a file, which needs no rewrite.
        if let Some(bytes) = bytes_max.take_if(|_| !self.is_compacted())
            && base.seek_size(bytes) > base.first_id()
        {
            removals.expired_before_id = removals.expired_before_id.max(base.seek_size(bytes).get());
        }
        let age_with_slack =
            age_max.map(|age| milliseconds(age).saturating_add(milliseconds(age) / RETENTION_SLACK));
        let overdue_before_ms = age_with_slack.map_or(0, |age_ms| removals.now_ms.saturating_sub(age_ms));
        let overdue_bytes = bytes_max.map_or(u64::MAX, |bytes| bytes.saturating_add(bytes / RETENTION_SLACK));

        let wanted = locked(&self.state.compaction.progress).wanted_end;
        let mut end = base.end();
        let is_rebuild = end < first_in_log;
        if is_rebuild {
            end = first_in_log;
        } else if !self.is_compacted() {
            let unsealed = self.first_unsealed()?;
            end = wanted.filter(|wanted| (end..=unsealed).contains(wanted)).unwrap_or(end);
        } else if self.settings().is_log_compacted {
            let mergeable = self.first_unmergeable(age_max)?.max(end);
            // A base stays above the size limit only while a group holds it, and then no merge helps.
            let room = overdue_bytes.checked_sub(base.bytes()).filter(|_| Some(base.bytes()) <= bytes_max);
            let bytes_due = base.bytes().max(DIRTY_BYTES_MIN).min(room.unwrap_or(u64::MAX)).max(1);
            let due_before_ms =
                overdue_before_ms.min(removals.now_ms.saturating_sub(milliseconds(OVERDUE_MIN)));
            let dirty = self.count_dirty(end, mergeable, bytes_due)?;
            if dirty.bytes >= bytes_due
                || dirty.first_ms.is_some_and(|first_ms| first_ms < due_before_ms)
                || wanted.is_some_and(|wanted| end < wanted && wanted <= mergeable)
            {
                end = mergeable;
            }
        }

        // A merge of new records may free enough space by itself.
        if end == base.end() {
            removals.excess_bytes = base.bytes().saturating_sub(bytes_max.unwrap_or(u64::MAX));
        }
        let is_overdue = base.segments().first().is_some_and(|first| {
            first.first_ms < overdue_before_ms || first.ids().start < removals.expired_before_id
        });
        if self.state.metadata().start_offsets.is_some() {
            let topic = self.topic_of_log()?;
            removals.deleted_before = (0..topic.partitions).map(|at| topic.deleted_before(at)).collect();
        }
        let has_removals = base.segments().iter().any(|segment| removals.concern(segment));
        if end == base.end() && removals.excess_bytes == 0 && !is_overdue && !has_removals {
            return Ok(None);
        }
        Ok(Some(DueMerge { end, removals: self.sparing_unread(removals)?, is_rebuild }))
    }

    /// Lets retention proceed as far as all consumers have read.
    pub(super) fn sparing_unread(&self, removals: Removals) -> Result<Removals, Error> {
        let first_unread_id = self.first_unread_by_others()?.map_or(u64::MAX, TransId::get);
        Ok(Removals { first_unread: self.first_unread_offsets()?, first_unread_id, ..removals })
    }

    /// Returns the age and the size at which records leave the topic.
    fn retention_limits(&self) -> (Option<Duration>, Option<u64>) {
        let (mut age_max, bytes_max) = LogRetention::limits(&self.log_retention());
        // Other topics lose their records with their rows.
        for limit in self.settings().maintenance.expire.iter().filter(|_| !self.is_compacted()) {
            if let Expiry::Age(age) = *limit {
                age_max = Some(age_max.unwrap_or(age).min(age));
            }
        }
        (age_max, bytes_max)
    }

    pub(super) fn removals(&self, age_max: Option<Duration>) -> Removals {
        let now_ms = self.state.node.now_ms();
        let before_ms = |age| now_ms.saturating_sub(milliseconds(age));
        let deletions = self.state.deletions();
        let released_before =
            if self.is_compacted() { 0 } else { locked(&self.state.compaction.progress).released_before };
        Removals {
            erased: deletions.erased,
            now_ms,
            tombstones_before_ms: before_ms(self.settings().tombstone_retention),
            expired_before_ms: age_max.map_or(0, before_ms),
            expired_before_id: released_before.max(deletions.purged_upto + 1),
            ..Removals::default()
        }
    }

    fn first_unsealed(&self) -> Result<TransId, Error> {
        Ok(TransId::after(self.reader()?.consumer_status(SEALER)?.and_then(|sealer| sealer.position)))
    }

    /// Returns the first record that is unsealed, too young, or still ahead of a connection.
    fn first_unmergeable(&self, age_max: Option<Duration>) -> Result<TransId, Error> {
        let log = self.reader()?;
        let unsealed = self.first_unsealed()?;
        let now = self.log().clock.wall();
        let first_younger_than = |age: Duration| match now.checked_sub(age) {
            Some(time) => Ok::<_, Error>(log.seek_time(time)?.unwrap_or(unsealed)),
            None => Ok(log.first_id()),
        };

        let lag = self.settings().compaction_lag.min(age_max.unwrap_or(Duration::MAX)).max(LAG_MIN);
        let mut first = unsealed.min(first_younger_than(lag)?);
        if let Some(unfetched) = self.first_unfetched() {
            first = first.min(unfetched.max(first_younger_than(READERS_LAG_MAX)?));
        }
        Ok(first)
    }

    /// Continues the count of the records from `first` to `end`, until they have `bytes_max`.
    fn count_dirty(&self, first: TransId, end: TransId, bytes_max: u64) -> Result<Dirty, Error> {
        let progress = &self.state.compaction.progress;
        let known = locked(progress).dirty;
        let (mut dirty, mut next) = match known.ids {
            Some((counted, next)) if counted == first && next <= end => (known, next),
            _ => (Dirty::default(), first),
        };
        if dirty.bytes < bytes_max && next < end {
            let unreadable = self.unreadable_records()?;
            let stop = self.topic_of_log()?.visit_log(&unreadable, next..end, &mut |record| {
                if dirty.bytes >= bytes_max {
                    return Ok(ControlFlow::Break(()));
                }
                dirty.bytes += record.bytes();
                dirty.first_ms.get_or_insert(record.appended_ms());
                Ok(ControlFlow::Continue(()))
            })?;
            next = stop.id();
        }
        dirty.ids = Some((first, next));
        locked(progress).dirty = dirty;
        Ok(dirty)
    }

    /// Returns the first offset of each partition that any group still needs.
    fn first_unread_offsets(&self) -> Result<Vec<u64>, Error> {
        let mut offsets = vec![u64::MAX; self.partitions() as usize];
        self.restore_group_consumers()?;
        for consumer in group_consumers(&self.reader()?)? {
            let stored = self.read_offsets_file(&consumer)?;
            for (partition, offset) in (0..).zip(&mut offsets) {
                let needed = stored.as_ref().and_then(|stored| stored.first_needed(partition));
                *offset = needed.unwrap_or(0).min(*offset);
            }
        }
        Ok(offsets)
    }
}
