//! Runs one merge.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use chunk_store::Created;
use host::locked;
use rtrans::TransId;

use crate::base::key_map::KeyMap;
use crate::base::merge::Merge;
use crate::base::segment::TopicRecord;
use crate::base::{Base, Manifest, store};
use crate::error::Error;
use crate::log::index_entry::IndexEntry;
use crate::metadata::settings::BASE_FROM;
use crate::stream::NamedStream;
use crate::stream::topics::compaction::schedule::DueMerge;
use crate::stream::topics::topic::{Topic, Visit};

/// The keys of a merge may take this fraction of the memory pool for tables. More keys need several merges.
const POOL_DIVISOR: usize = 3;

/// The memory for the segments that are being read and written.
const BUFFER_BYTES: usize = 8 << 20;

impl NamedStream {
    /// Returns whether it has published a base.
    pub(super) fn merge_if_due(&self) -> Result<bool, Error> {
        let Some(base) = self.load_base()? else { return self.begin_compaction_if_due() };
        let Some(due) = self.due_merge(&base)? else { return Ok(false) };
        self.merge_and_publish(&base, &due)
    }

    /// Returns whether the merge has changed `base`.
    pub(super) fn merge_and_publish(&self, base: &Base, due: &DueMerge) -> Result<bool, Error> {
        let generation = self.prepare_merge(due.end)?;
        let manifest = self.merge(base, due)?;
        if manifest == base.manifest {
            return Ok(false);
        }

        let _aligned = self.lock_aligned()?;
        if self.log().opened()?.generation != generation {
            return Err(Error::unavailable("the log was replaced during a merge"));
        }
        // The key map was full if the merge has ended early.
        self.request_merge(due.end);
        self.publish_base(base, &manifest)?;
        Ok(true)
    }

    /// Stores the record at which compaction begins, once the first merge is due.
    fn begin_compaction_if_due(&self) -> Result<bool, Error> {
        let empty = Base::new(&self.state.table_store(), 0, Manifest::empty(self.reader()?.first_id()));
        let Some(due) = self.due_merge(&empty)? else { return Ok(false) };
        self.prepare_merge(due.end)?;
        let from = self.reader()?.first_id().to_string();
        self.state.update_metadata(|metadata, now_ms| metadata.set(BASE_FROM, Some(from), now_ms))?;
        self.merge_if_due()
    }

    /// Makes the records before `end` final. Returns the generation of the log, whose ids are those of the table.
    fn prepare_merge(&self, end: TransId) -> Result<u64, Error> {
        self.state.node.ownership.ensure_owner()?;
        let _aligned = self.lock_aligned()?;
        self.state.publish_metadata()?;
        let (log, generation) = self.log().writer_and_generation()?;
        if let Some(last) = end.previous().filter(|last| *last >= log.first_id()) {
            log.finalize(last)?;
        }
        Ok(generation)
    }

    /// Writes the segments of the next base. A compacted topic's new records are read twice: for their keys, and to copy the
    /// last ones.
    pub(super) fn merge(&self, base: &Base, due: &DueMerge) -> Result<Manifest, Error> {
        let topic = self.topic_of_log()?;
        if base.end() < topic.ids().start && !due.is_rebuild {
            return Err(Error::unavailable("the log was trimmed during a merge"));
        }
        let is_keyed = self.is_compacted();
        let keyed_end = if is_keyed { due.end } else { base.end() };
        let pool = self.0.scratch.memory();
        let map_bytes =
            KeyMap::bytes_for(keyed_end.get() - base.end().get(), pool.capacity_bytes() / POOL_DIVISOR);
        let _reservation = pool.reserve_blocking(map_bytes + BUFFER_BYTES);

        let mut keys = KeyMap::new(base.end(), map_bytes);
        let after_keys = self.visit_after(base, &topic, keyed_end, &mut |next| {
            // An erased record replaces no value, just as for the readers of the log.
            let is_added = due.removals.erased.contains(next.record.id.get()) || keys.add(&next);
            Ok(if is_added { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
        })?;

        // The merge ends early if the key map is full.
        let end = if is_keyed { after_keys.id() } else { due.end };
        let is_first = base.manifest.offsets.is_empty() && base.end() >= topic.ids().start;
        let first = if is_first { Some(topic.entry_at(base.end())?) } else { None };
        let start =
            |partition| first.as_ref().map_or(base.offsets(partition).start, |at| at.offset(partition));
        let starts = (0..topic.partitions).map(start).collect();
        let checkpoint = |bytes| self.ensure_merge_may_write(bytes);
        let mut merge = Merge::new(base, starts, &keys, due.removals.clone(), &checkpoint);

        let mut copy = || {
            merge.add_old_segments()?;
            let copied =
                self.visit_after(base, &topic, end, &mut |next| merge.add(next).map(ControlFlow::Continue))?;
            merge.finish(if is_keyed { &after_keys } else { &copied })
        };
        copy().inspect_err(|_| merge.discard())
    }

    /// Visits the records from the end of `base` to `end`, and returns the position at which it has stopped.
    fn visit_after(
        &self,
        base: &Base,
        topic: &Topic,
        end: TransId,
        visit: Visit<'_>,
    ) -> Result<IndexEntry, Error> {
        let mut visit = |next: TopicRecord<'_>| {
            self.ensure_merge_may_write(0)?;
            visit(next)
        };
        if end == base.end() {
            return Ok(base.end_entry());
        }
        if base.end() >= topic.ids().start {
            return topic.visit_log(&*self.unreadable_records()?, base.end()..end, &mut visit);
        }

        self.visit_rows(base, topic, end, &mut visit)
    }

    fn ensure_merge_may_write(&self, bytes: u64) -> Result<(), Error> {
        if self.state.compaction.is_cancelled.load(Ordering::Relaxed) {
            return Err(Error::Interrupted);
        }
        // A merge frees space, so it may use some of what appends must leave free.
        if bytes > 0 && self.state.node.store_space().is_some_and(|space| space.usable < bytes) {
            return Err(Error::unavailable(
                "the disk of the store lacks the space for a copy of the records that its log has to keep",
            ));
        }
        Ok(())
    }

    /// Publishes the successor of `old`, and returns the latest base. That may be another server's.
    pub(super) fn publish_base(&self, old: &Base, manifest: &Manifest) -> Result<Arc<Base>, Error> {
        self.state.node.ownership.ensure_owner()?;
        let table_store = self.state.table_store();
        // If a put that has failed was applied, `old` stays readable, and the next attempt finds the number taken.
        match store::publish(&table_store, old.number + 1, manifest)? {
            Created::Now => {
                let base = Base::new(&table_store, old.number + 1, manifest.clone());
                let mut cached = locked(&self.state.compaction.base);
                if cached.as_ref().is_some_and(|cached| cached.number < base.number) {
                    *cached = Some(Arc::new(base));
                }
            }
            Created::Before => self.state.compaction.forget_base(),
        }
        self.load_base()?.ok_or(Error::Interrupted)
    }
}
