//! Trims of a stream whose oldest records are in its base.

use host::locked;
use rtrans::{Log, TransId};

use crate::base::Base;
use crate::error::Error;
use crate::log::trim::{Trim, Trimmed, ensure_consumed, first_retained, trim};
use crate::stream::NamedStream;
use crate::stream::topics::compaction::schedule::DueMerge;

impl NamedStream {
    /// Lets the next merge drop the base's records before `end`, as far as all consumers have read them. Does not block.
    pub(crate) fn release_base_before(&self, end: u64) {
        if self.settings().base_from.is_some() {
            let mut progress = locked(&self.state.compaction.progress);
            progress.released_before = progress.released_before.max(end);
        }
    }

    /// Removes the oldest records of base and log together.
    pub(crate) fn trim_with_base(&self, params: &Trim) -> Result<Trimmed, Error> {
        let _merging = locked(&self.state.compaction.merge_lock);
        let log = self.writer_for_trim()?;
        let Some(base) = self.base_before_log(NamedStream::load_base)? else { return trim(&log, params) };
        let log_start = log.first_id();
        let mut first = first_retained(&log, params)?;
        let mut trimmed = trim(&log, params)?;
        if first <= log_start {
            first = self.first_retained_in(&base, &log, params)?.clamp(base.first_id(), log_start);
            let mut behind = log.consumers()?;
            behind.retain(|consumer| TransId::after(consumer.position).max(base.first_id()) < first);
            trimmed.notes.extend(ensure_consumed(&behind, first, params.force)?);
        }

        let mut removals = self.removals(None);
        trimmed.records_removed += base.count(base.first_id()..first.min(log_start), &removals.erased);
        if base.count(first..log_start, &removals.erased) > 0 {
            trimmed.first = Some(removals.erased.first_absent(first.get()));
            trimmed.last = trimmed.last.or(base.segments().last().map(|last| last.ids().end - 1));
        }
        // A base that the log no longer continues is not read any more.
        if !params.dry_run && base.first_id() < first && first <= base.end() {
            removals.deleted_before = base.offsets_from(first)?;
            self.merge_and_publish(&base, &DueMerge { end: base.end(), removals, is_rebuild: false })?;
        }
        Ok(trimmed)
    }

    /// Returns the first record that is within all the given limits, if those spare the whole log.
    fn first_retained_in(&self, base: &Base, log: &Log, params: &Trim) -> Result<TransId, Error> {
        let oldest = params.older_than.and_then(|age| self.log().clock.wall().checked_sub(age));
        let log_bytes = self.state.node.dir.log_bytes(&self.state.table);
        let limits = [
            params.before.and_then(TransId::new),
            params.keep_records.and_then(|count| TransId::new(log.next_id().get().saturating_sub(count))),
            params.keep_bytes.map(|bytes| base.seek_size(bytes.saturating_sub(log_bytes))),
            oldest.map(|time| base.seek_time(time)).transpose()?,
            (!params.has_limit()).then(|| base.end()),
        ];
        let first = limits.into_iter().flatten().fold(TransId::FIRST, TransId::max);
        let consumers = if params.seen_by_all { log.consumers()? } else { Vec::new() };
        Ok(consumers.iter().map(|consumer| TransId::after(consumer.position)).fold(first, TransId::min))
    }
}
