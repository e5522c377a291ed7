//! Log compaction: merges the sealed records of a stream into its [`Base`], and trims them from the log. Only a compacted
//! topic loses superseded records on the way. Any other stream is merged only for an erasure, and its base is deleted once
//! retention trims the log further.
//!
//! Base and log together have every record that readers are due. The steps are ordered so that a crash keeps that:
//!
//! 1. The stream's metadata says, in the store too, at which record compaction begins. So a lost base is noticed.
//! 2. The log finalizes the records, so that no rollback passes the base's end.
//! 3. The base is published.
//! 4. The log is trimmed up to its end.
//!
//! | Module | Purpose |
//! |---|---|
//! | this one | the current base, and the background step |
//! | [`schedule`] | when a merge is due, and what it removes |
//! | [`merging`] | one merge |
//! | [`rebuild`] | the repair of a lost or damaged base |
//! | [`trimming`] | trims that reach into the base |

mod merging;
mod rebuild;
mod schedule;
mod trimming;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::locked;
use quantity::show_bytes;
use rtrans::TransId;

use crate::base::{Base, Manifest, store};
use crate::condition::{Condition, ConditionKind};
use crate::error::Error;
use crate::log::group_name::is_group_consumer;
use crate::log::trim::{Trim, trim};
use crate::metadata::settings::{BASE_FROM, LOG_COMPACTION};
use crate::output::NextStep;
use crate::panic_guard::catch_panic;
use crate::stream::NamedStream;
use crate::stream::topics::compaction::schedule::{Dirty, DueMerge};

const STEP_INTERVAL: Duration = Duration::from_secs(5);

/// The delay after a failure, which may have come at the end of a long merge.
const RETRY_INTERVAL: Duration = Duration::from_secs(20);

/// From this size on, a condition suggests compaction for a topic that has never chosen.
const SUGGESTED_FROM_BYTES: u64 = 128 << 20;

#[derive(Debug, Default)]
pub(crate) struct Compaction {
    /// The latest base, or `None` while it is unknown. It is replaced before the log is trimmed up to its end.
    base: Mutex<Option<Arc<Base>>>,
    /// Held while the base is being replaced. Taken before the lock of the alignment.
    merge_lock: Mutex<()>,
    progress: Mutex<Progress>,
    is_cancelled: AtomicBool,
}

#[derive(Debug, Default)]
struct Progress {
    /// A merge up to this record is due, however few records that are.
    wanted_end: Option<TransId>,
    /// The base may drop the records before this one, as far as all consumers have read them.
    released_before: u64,
    dirty: Dirty,
    /// The number of the base whose predecessors are known to be deleted.
    swept: Option<u64>,
    failure: Option<String>,
    /// The size of a log that would be compacted if the topic were new.
    uncompacted_bytes: u64,
}

impl Compaction {
    /// Ends a running merge soon, because the stream is being removed or closed.
    pub(crate) fn cancel(&self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }

    /// Makes the next use read the latest base from the store.
    pub(crate) fn forget_base(&self) {
        *locked(&self.base) = None;
        locked(&self.progress).dirty = Dirty::default();
    }
}

impl NamedStream {
    /// Returns the latest base, or `None` if the stream has none. Blocks on the store unless the base is cached.
    pub(crate) fn load_base(&self) -> Result<Option<Arc<Base>>, Error> {
        if let Ok(cached) = self.cached_base() {
            return Ok(cached);
        }
        self.state.merge_with_store()?;
        let Some(from) = self.settings().base_from else { return Ok(None) };
        let table_store = self.state.table_store();
        let latest = store::latest(&table_store)?;
        // Any other manifest is left from an earlier base.
        let manifest =
            latest.manifest.filter(|manifest| manifest.end > from.get() && !manifest.offsets.is_empty());
        let loaded = Base::new(&table_store, latest.number, manifest.unwrap_or(Manifest::empty(from)));

        let mut cached = locked(&self.state.compaction.base);
        cached.take_if(|cached| cached.number < loaded.number || cached.end() < from);
        Ok(Some(Arc::clone(cached.get_or_insert_with(|| Arc::new(loaded)))))
    }

    /// Like [`NamedStream::load_base`], but fails instead of blocking.
    pub(crate) fn cached_base(&self) -> Result<Option<Arc<Base>>, Error> {
        let Some(from) = self.settings().base_from else { return Ok(None) };
        match locked(&self.state.compaction.base).as_ref().filter(|base| base.end() >= from) {
            Some(base) => Ok(Some(Arc::clone(base))),
            None => Err(Error::unavailable("the compacted records have not been read from the store yet")),
        }
    }

    /// Returns the base if it has records that precede the log. `load` is one of the two methods above.
    pub(crate) fn base_before_log(
        &self,
        load: fn(&NamedStream) -> Result<Option<Arc<Base>>, Error>,
    ) -> Result<Option<Arc<Base>>, Error> {
        // Read first, because the log is trimmed only after a new base is in use.
        let first = self.reader()?.first_id();
        Ok(load(self)?.filter(|base| base.first_id() < first && first <= base.end()))
    }

    /// Asks for a merge up to the record `end`, however few records that are. Does not block.
    pub(crate) fn request_merge(&self, end: TransId) {
        let mut progress = locked(&self.state.compaction.progress);
        progress.wanted_end = progress.wanted_end.max(Some(end));
    }

    /// Returns whether the store may still have a base with erased or purged records.
    pub(crate) fn has_deletions_in_base(&self) -> Result<bool, Error> {
        let Some(base) = self.load_base()? else { return Ok(false) };
        let deletions = self.state.deletions();
        let is_purged =
            base.segments().first().is_some_and(|first| first.ids().start <= deletions.purged_upto);
        let is_swept = locked(&self.state.compaction.progress).swept == Some(base.number);
        Ok(is_purged || !is_swept || base.may_have(&deletions.erased.union(&self.state.erasures.pending()?)))
    }

    /// Runs at most one merge, and returns when to run again.
    pub(crate) fn compaction_step(&self) -> NextStep {
        let compaction = &self.state.compaction;
        let settings = self.settings();
        let is_undecided = self.is_compacted()
            && !settings.is_log_compacted
            && self.state.metadata().setting(LOG_COMPACTION).is_none();
        let uncompacted_bytes =
            if is_undecided { self.state.node.dir.log_bytes(&self.state.table) } else { 0 };

        let has_work = settings.is_log_compacted || settings.base_from.is_some();
        let is_paused = self.state.crash_guard.pause_reason().is_some() || self.ensure_ids_final().is_err();
        let result = if has_work && !is_paused { catch_panic(|| self.compact()) } else { Ok(false) };

        let mut progress = locked(&compaction.progress);
        progress.uncompacted_bytes = uncompacted_bytes;
        let previous_failure = std::mem::take(&mut progress.failure);
        match result {
            Ok(true) => NextStep::Now,
            Err(error) if !compaction.is_cancelled.load(Ordering::Relaxed) => {
                progress.failure = Some(error.to_string());
                if progress.failure != previous_failure {
                    tracing::warn!(stream = self.name(), %error, "log compaction failed, and will be retried");
                }
                NextStep::After(RETRY_INTERVAL)
            }
            _ => NextStep::After(STEP_INTERVAL),
        }
    }

    /// Returns whether the base has changed.
    pub(crate) fn compact(&self) -> Result<bool, Error> {
        let _merging = locked(&self.state.compaction.merge_lock);
        self.repair_base()?;
        if !self.is_compacted() && self.settings().base_from.is_some() {
            drop(self.lock_aligned()?);
            self.delete_base_if_over()?;
            self.extend_base_to_log()?;
        }
        let has_merged = self.merge_if_due()?;
        if let Some(base) = self.load_base()? {
            self.trim_before_end_of(&base)?;
            self.sweep_before(&base)?;
        }
        Ok(has_merged)
    }

    /// Groups read the base. The other consumers hold the log, because they may be reading its files.
    fn trim_before_end_of(&self, base: &Base) -> Result<(), Error> {
        let log = self.reader()?;
        if base.end() <= log.first_id() {
            return Ok(());
        }
        let first = self.first_unread_by_others()?.map_or(base.end(), |unread| unread.min(base.end()));
        if first > log.first_id() {
            trim(
                &self.writer_for_trim()?,
                &Trim { before: Some(first.get()), force: true, ..Trim::default() },
            )?;
            self.output.wake_keeper();
        }
        Ok(())
    }

    /// Returns the first record that a consumer has not read which is no Kafka group.
    fn first_unread_by_others(&self) -> Result<Option<TransId>, Error> {
        let others =
            self.reader()?.consumers()?.into_iter().filter(|consumer| !is_group_consumer(&consumer.name));
        Ok(others.map(|consumer| TransId::after(consumer.position)).min())
    }

    fn sweep_before(&self, base: &Base) -> Result<(), Error> {
        let progress = &self.state.compaction.progress;
        // Without a manifest, the segments in the store may be those of a base that can be restored.
        let is_lost = base.is_lost_before(self.reader()?.first_id());
        if locked(progress).swept != Some(base.number) && !is_lost {
            store::sweep(base)?;
            locked(progress).swept = Some(base.number);
            self.output.wake_keeper();
        }
        Ok(())
    }

    /// Merges the log again if it begins before the base, which then comes from a server with a shorter log. A trim would
    /// otherwise take records that this server's groups have not read.
    fn extend_base_to_log(&self) -> Result<(), Error> {
        let first = self.reader()?.first_id();
        let Some(base) = self.load_base()?.filter(|base| first < base.end()) else { return Ok(()) };
        if self.topic_of_log()?.begins_before(&base) {
            let empty = Base::new(&self.state.table_store(), base.number, Manifest::empty(first));
            let removals = self.sparing_unread(self.removals(None))?;
            self.merge_and_publish(&empty, &DueMerge { end: base.end(), removals, is_rebuild: false })?;
        }
        Ok(())
    }

    /// Deletes a base that is empty, or that the log no longer continues. An empty manifest stays, so that the numbers never
    /// go back.
    fn delete_base_if_over(&self) -> Result<(), Error> {
        let first = self.reader()?.first_id();
        let is_over =
            |base: &Arc<Base>| base.end() < first || (base.end() == first && base.segments().is_empty());
        let Some(base) = self.load_base()?.filter(is_over) else { return Ok(()) };
        if base.is_lost_before(first) {
            let message = "the store lacks its base, so the records before its log are only in its table";
            tracing::warn!(stream = self.name(), "{message}");
        }
        let empty = self.publish_base(&base, &Manifest::empty(TransId::FIRST))?;
        store::sweep(&empty)?;
        self.state.update_metadata(|metadata, now_ms| metadata.set(BASE_FROM, None, now_ms))?;
        self.state.compaction.forget_base();
        self.output.wake_keeper();
        self.state.publish_metadata()
    }

    pub(crate) fn compaction_conditions(&self) -> Vec<Condition> {
        let name = self.name();
        let progress = locked(&self.state.compaction.progress);
        let mut conditions = Vec::new();
        if let Some(reason) = &progress.failure {
            let message = format!("the log of {name} cannot be compacted: {reason}");
            conditions.push(ConditionKind::MaintenanceFailing.with_message(message));
        }
        if progress.uncompacted_bytes >= SUGGESTED_FROM_BYTES {
            conditions.push(ConditionKind::CompactionOff.with_message(format!(
                "the topic {name} has the cleanup-policy compact, but keeps its whole log of {}",
                show_bytes(progress.uncompacted_bytes)
            )));
        }
        conditions
    }
}
