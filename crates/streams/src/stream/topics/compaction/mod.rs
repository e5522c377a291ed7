//! Log compaction: merges the sealed records of a topic into its [`Base`], and trims them from the log.
//!
//! Base and log together have each key's last record. The steps are ordered so that a crash keeps that:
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

mod merging;
mod rebuild;
mod schedule;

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
use crate::stream::topics::compaction::schedule::Dirty;

const STEP_INTERVAL: Duration = Duration::from_secs(5);

/// The delay after a failure, which may have come at the end of a long merge.
const RETRY_INTERVAL: Duration = Duration::from_secs(20);

/// From this size on, a condition suggests compaction for a topic that has never chosen.
const SUGGESTED_FROM_BYTES: u64 = 128 << 20;

#[derive(Debug, Default)]
pub(crate) struct Compaction {
    /// The latest base, or `None` while it is unknown. It is replaced before the log is trimmed up to its end.
    base: Mutex<Option<Arc<Base>>>,
    progress: Mutex<Progress>,
    is_cancelled: AtomicBool,
}

#[derive(Debug, Default)]
struct Progress {
    /// A merge up to this record is due, however few records that are.
    wanted_end: Option<TransId>,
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
        // A manifest that ends earlier is left from an earlier time as a compacted topic.
        let manifest = latest.manifest.filter(|manifest| manifest.end > from.get());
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
    fn compact(&self) -> Result<bool, Error> {
        self.repair_base()?;
        let has_merged = self.merge_if_due()?;
        let Some(base) = self.load_base()? else { return Ok(has_merged) };
        self.trim_before_end_of(&base)?;
        self.sweep_before(&base)?;

        let is_over = base.segments().is_empty() || base.end() < self.reader()?.first_id();
        if is_over && !self.is_compacted() {
            self.end_compaction(&base)?;
        }
        Ok(has_merged)
    }

    /// Groups read the base, so only the other consumers hold the log.
    fn trim_before_end_of(&self, base: &Base) -> Result<(), Error> {
        let log = self.reader()?;
        if base.end() <= log.first_id() {
            return Ok(());
        }
        let holders = log.consumers()?.into_iter().filter(|consumer| !is_group_consumer(&consumer.name));
        let first = holders.map(|consumer| TransId::after(consumer.position)).fold(base.end(), TransId::min);
        if first > log.first_id() {
            trim(
                &self.writer_for_trim()?,
                &Trim { before: Some(first.get()), force: true, ..Trim::default() },
            )?;
            self.output.wake_keeper();
        }
        Ok(())
    }

    fn sweep_before(&self, base: &Base) -> Result<(), Error> {
        let progress = &self.state.compaction.progress;
        // Without a manifest, the segments in the store may be those of a base that can be restored.
        let is_lost = base.manifest.offsets.is_empty() && base.end() < self.reader()?.first_id();
        if locked(progress).swept != Some(base.number) && !is_lost {
            store::sweep(base)?;
            locked(progress).swept = Some(base.number);
            self.output.wake_keeper();
        }
        Ok(())
    }

    /// Deletes the base of a stream that is no longer a compacted topic. An empty manifest stays, so that the numbers
    /// never go back.
    fn end_compaction(&self, base: &Base) -> Result<(), Error> {
        let empty = self.publish_base(base, &Manifest::empty(base.end()))?;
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
