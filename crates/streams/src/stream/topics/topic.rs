//! `Topic`: a stream as Kafka clients see it. All partitions share the stream's one log, and each has its own offsets.

use std::ops::{ControlFlow, Range};
use std::sync::{Arc, Mutex, Weak};

use host::locked;
use rtrans::{Reader, TransId};
use sealer::SealedTables;
use tokio::sync::OwnedMutexGuard;

use crate::base::Base;
use crate::base::segment::TopicRecord;
use crate::error::{Completion, Error};
use crate::log::append::{Append, Appended};
use crate::log::index_entry::IndexEntry;
use crate::log::leader_epochs::LeaderEpochs;
use crate::log::offset_assigner::OffsetAssigner;
use crate::log::offset_index::OffsetIndex;
use crate::log::offset_scan::{ScanLimit, log_start};
use crate::log::stream_log::OpenLog;
use crate::log::time_index::TimeIndex;
use crate::metadata::settings::EffectiveSettings;
use crate::metadata::start_offsets::StartOffsets;
use crate::task::blocking;

use crate::stream::NamedStream;

/// Receives records in order. After `Break`, the record counts as not visited.
pub type Visit<'a> = &'a mut dyn FnMut(TopicRecord<'_>) -> Result<ControlFlow<()>, Error>;

/// The Kafka partition state of a stream: the index that maps partition offsets to record ids, and the assigner of
/// offsets to new records.
#[derive(Debug, Default)]
pub(crate) struct PartitionState {
    /// The cached offset index, with the log's `first_epoch` when it was built. A rollback changes that epoch, and so
    /// invalidates the index.
    index: Mutex<Option<(i32, Arc<OffsetIndex>)>>,
    /// Held while the log is scanned to build the offset index, or is rolled back. Contains the range of record ids
    /// that the last saved index covers.
    index_lock: Mutex<Option<Range<TransId>>>,
    assigner: Arc<tokio::sync::Mutex<Option<AssignerState>>>,
    pub(super) times: Mutex<TimeIndex>,
}

/// An offset assigner, with the open log and its `first_epoch` at creation. Reopening or rolling back the log
/// invalidates the assigner.
#[derive(Debug)]
pub(crate) struct AssignerState {
    opened: Weak<OpenLog>,
    first_epoch: i32,
    assigner: OffsetAssigner,
}

/// A snapshot of a stream as Kafka clients see it.
#[derive(Clone, Debug)]
pub struct Topic {
    /// A reader of the live log, which may have grown or been trimmed since this `Topic` was created.
    pub log: Reader,
    /// The number of partitions.
    pub partitions: u32,
    /// A client with an earlier leader epoch than this must check whether the log was truncated.
    pub first_epoch: i32,
    /// The oldest records. Readers take them from here, even if the log still has them.
    pub base: Option<Arc<Base>>,
    index: Arc<OffsetIndex>,
    pub(super) start_offsets: Option<StartOffsets>,
}

impl Topic {
    /// Returns the range of offsets in a partition.
    pub fn offsets(&self, partition: u32) -> Range<u64> {
        let start = match &self.base {
            Some(base) => base.offsets(partition).start,
            None => self.index.start.offset(partition),
        };
        let end = self.index.end.offset(partition);
        start.max(self.deleted_before(partition)).min(end)..end
    }

    /// Returns the offset before which a client has deleted the records of a partition.
    pub(crate) fn deleted_before(&self, partition: u32) -> u64 {
        self.start_offsets.as_ref().and_then(|starts| starts.offsets.get(&partition)).copied().unwrap_or(0)
    }

    /// Returns whether a partition begins where the log does, and not in the base or after deleted records.
    pub fn starts_with_log(&self, partition: u32) -> bool {
        self.offsets(partition).start == self.index.start.offset(partition)
    }

    /// Returns whether the log has all records of `base`, and earlier ones. The topic must have no base yet.
    pub(super) fn begins_before(&self, base: &Base) -> bool {
        let is_earlier = |partition| self.offsets(partition).start < base.offsets(partition).start;
        self.ids().start <= base.first_id()
            && base.end() <= self.ids().end
            && (0..self.partitions).any(is_earlier)
    }

    /// Returns the first record that readers take from the log.
    pub fn first_in_log(&self) -> TransId {
        self.base.as_ref().map_or(self.ids().start, |base| base.end().min(self.ids().end))
    }

    /// Returns the offset of each partition from which a reader gets the records from `id` on.
    ///
    /// # Errors
    /// Those of the log, and of the store if that record is compacted.
    pub(crate) fn offsets_from(&self, id: TransId) -> Result<Vec<u64>, Error> {
        let Some(base) = self.base.as_ref().filter(|_| id < self.ids().start) else {
            let entry = self.entry_at(id)?;
            return Ok((0..self.partitions).map(|partition| entry.offset(partition)).collect());
        };
        let mut offsets = if self.partitions == 1 { vec![id.get() - 1] } else { base.offsets_from(id)? };
        offsets.resize(self.partitions as usize, 0);
        Ok(offsets)
    }

    /// Returns the range of record ids in the log.
    pub fn ids(&self) -> Range<TransId> {
        self.index.ids()
    }

    /// Returns an entry of the offset index (a record id with each partition's next offset there) from which a forward
    /// scan of the log reaches `offset` of `partition`. Does no I/O.
    pub fn floor_entry(&self, partition: u32, offset: u64) -> Arc<IndexEntry> {
        self.index.floor_entry(partition, offset)
    }

    /// Returns the next offset of every partition at the position just before the record `id`, which is clamped to the
    /// range of the log.
    ///
    /// # Errors
    /// Those of the log.
    pub fn entry_at(&self, id: TransId) -> Result<IndexEntry, Error> {
        self.index.entry_at(&self.log, id.clamp(self.ids().start, self.ids().end)).map_err(into_retryable)
    }

    /// Moves the position of a scan to the record `id`, if the scan has skipped lost records before it. Returns whether it
    /// has.
    ///
    /// # Errors
    /// Those of the log.
    pub fn skip_lost(&self, position: &mut IndexEntry, id: TransId) -> Result<bool, rtrans::Error> {
        let has_skipped = id > position.id();
        if has_skipped {
            *position = self.index.entry_at(&self.log, id)?;
        }
        Ok(has_skipped)
    }

    /// Returns the last damaged record after which the offsets may be estimates.
    pub(crate) fn estimated_from(&self) -> Option<TransId> {
        self.index.damaged.last().copied()
    }

    /// Returns the first record of each leader epoch.
    pub fn epochs(&self) -> LeaderEpochs {
        LeaderEpochs::from_log(&self.log)
    }

    /// Returns the end offset of the leader epoch `epoch` in `partition`, as in Kafka's `OffsetForLeaderEpoch`.
    ///
    /// # Errors
    /// Those of the log.
    pub fn end_of_epoch(&self, partition: u32, epoch: i32) -> Result<u64, Error> {
        let offsets = self.offsets_from(self.epochs().end_of(epoch).unwrap_or(self.ids().end))?;
        Ok(offsets.get(partition as usize).copied().unwrap_or(0))
    }
}

/// Makes a log read error retryable if a concurrent trim or rollback caused it. Such an error does not mean that the
/// client's offset is invalid.
pub(crate) fn into_retryable(error: rtrans::Error) -> Error {
    match error {
        rtrans::Error::Trimmed { .. }
        | rtrans::Error::RolledBack { .. }
        | rtrans::Error::BeyondEnd { .. } => Error::unavailable_because(error.to_string(), error),
        error => error.into(),
    }
}

impl NamedStream {
    /// Returns the effective settings. Does not block.
    pub fn settings(&self) -> Arc<EffectiveSettings> {
        self.state.settings()
    }

    /// Returns the number of partitions. Does not block.
    pub fn partitions(&self) -> u32 {
        self.settings().partitions
    }

    /// Returns the current leader epoch, which all partitions share. Does not block.
    pub fn leader_epoch(&self) -> i32 {
        self.log().last_epoch()
    }

    /// Returns the stream as a topic, with every record that was acknowledged before this call.
    ///
    /// # Errors
    /// Those of [`NamedStream::topic_of_log`], and those of the store if the base has not been read yet.
    pub fn topic(&self) -> Result<Topic, Error> {
        let topic = self.topic_of_log()?;
        self.with_base(topic, self.load_base()?)
    }

    /// Like [`NamedStream::topic`], without the compacted records. That is enough for the offsets of new ones.
    ///
    /// # Errors
    /// Those of the log, and those of the table if the offsets can only be recovered from there.
    pub fn topic_of_log(&self) -> Result<Topic, Error> {
        self.ensure_ids_final()?;
        self.load_topic(|| self.table_end())
    }

    /// `base` must have been taken after `topic`, because the log is trimmed only after a new base is in use.
    pub(super) fn with_base(&self, mut topic: Topic, base: Option<Arc<Base>>) -> Result<Topic, Error> {
        match base {
            Some(base) if !self.is_compacted() && topic.begins_before(&base) => {}
            Some(base) if base.end() >= topic.ids().start => {
                topic.base = Some(base).filter(|base| !base.manifest.offsets.is_empty());
            }
            // Applications would restore only a part of their state.
            Some(_) if self.is_compacted() => {
                let name = self.name();
                return Err(Error::unavailable(format!(
                    "the compacted records of {name} have to be rebuilt"
                )));
            }
            _ => {}
        }
        Ok(topic)
    }

    /// Like [`NamedStream::topic`], but fails instead of contacting the store.
    pub(crate) fn topic_without_store(&self) -> Result<Topic, Error> {
        let topic =
            self.load_topic(|| Err(Error::unavailable("the offset index has not been rebuilt yet")))?;
        self.with_base(topic, self.cached_base()?)
    }

    /// Like [`NamedStream::topic_of_log`], even if the log is being joined with its table. Calls `table_end` if a trimmed log has no
    /// offset index.
    pub(crate) fn load_topic(
        &self,
        table_end: impl FnOnce() -> Result<IndexEntry, Error>,
    ) -> Result<Topic, Error> {
        let log = self.reader()?;
        if let Some(topic) = self.topic_from_cache(&log) {
            return Ok(topic);
        }
        let partitions = &self.state.partitions;
        let _guard = locked(&partitions.index_lock);
        let first_epoch = self.log().first_epoch();
        let log = self.reader()?;
        let cached = locked(&partitions.index)
            .as_ref()
            .filter(|(epoch, _)| *epoch == first_epoch)
            .map(|(_, index)| OffsetIndex::clone(index));
        let index = self.build_index(&log, cached, None, table_end)?;
        let index = Arc::new(index);
        *locked(&partitions.index) = Some((first_epoch, Arc::clone(&index)));
        Ok(self.topic_with(log, first_epoch, index))
    }

    fn topic_with(&self, log: Reader, first_epoch: i32, index: Arc<OffsetIndex>) -> Topic {
        let start_offsets = self.state.metadata().start_offsets.clone();
        let start_offsets = start_offsets.filter(|starts| starts.apply_to(&log, index.ids().end));
        Topic { log, partitions: self.partitions(), first_epoch, base: None, index, start_offsets }
    }

    /// Returns each partition's next offset after the last record of `log`, which this stream need not have open.
    pub(crate) fn end_offsets(&self, log: &Reader) -> Result<IndexEntry, Error> {
        if self.partitions() == 1 {
            return Ok(IndexEntry::new(log.next_id(), Vec::new()));
        }
        Ok(IndexEntry::clone(&self.build_index(log, None, None, || self.table_end())?.end))
    }

    /// Like `end_offsets`, for a log that is behind its table, whose offsets do not apply to it. Such a log has an index
    /// unless it is older than the second partition.
    pub(crate) fn end_offsets_behind_table(&self, log: &Reader) -> Result<IndexEntry, Error> {
        let index = self.build_index(log, None, None, || Ok(IndexEntry::new(log.first_id(), Vec::new())))?;
        Ok(IndexEntry::clone(&index.end))
    }

    /// Saves the offset index of a log that ends where the table does. The table has the exact offsets after skipped ids,
    /// which the log alone could only estimate.
    pub(crate) fn index_by_table(&self, log: &Reader) -> Result<(), Error> {
        if self.partitions() == 1 {
            return Ok(());
        }
        let end = self.table_end()?;
        let index = self.build_index(log, None, Some(&end), || Ok(end.clone()))?;
        self.state.node.dir.save_offset_index(&self.state.table, &index.to_stored(log))
    }

    fn build_index(
        &self,
        log: &Reader,
        cached: Option<OffsetIndex>,
        known_end: Option<&IndexEntry>,
        table_end: impl FnOnce() -> Result<IndexEntry, Error>,
    ) -> Result<OffsetIndex, Error> {
        let ids = log.first_id()..log.next_id();
        let from_disk = || {
            OffsetIndex::from_stored(
                self.state.node.dir.offset_index(&self.state.table)?,
                self.log().damage_check(log),
            )
        };
        let mut index = match cached.or_else(from_disk) {
            Some(index) if index.start.id() <= ids.start && ids.start <= index.end.id() => index,
            _ if ids.start == TransId::FIRST => {
                OffsetIndex::starting_at(IndexEntry::new(ids.start, Vec::new()))
            }
            _ => {
                let start = log_start(log, ids.clone(), &table_end()?, self.partitions());
                OffsetIndex::starting_at(start.map_err(into_retryable)?)
            }
        };
        let limit = known_end
            .map_or(ScanLimit::LogEnd { id: ids.end, partitions: self.partitions() }, ScanLimit::Known);
        index.catch_up(log, ids, limit).map_err(into_retryable)?;
        Ok(index)
    }

    /// The non-blocking fast path of [`NamedStream::topic`]. Returns `None` unless this process writes the log and the
    /// offset index is up to date.
    pub fn cached_topic(&self) -> Option<Topic> {
        let opened = self.log().last_opened()?;
        if !opened.is_writable() || self.ensure_ids_final().is_err() {
            return None;
        }
        let topic = self.topic_from_cache(&opened.reader)?;
        self.with_base(topic, self.cached_base().ok()?).ok()
    }

    fn topic_from_cache(&self, log: &Reader) -> Option<Topic> {
        // The partition count is read after the log's id range. If the count is still 1, every record in that range is
        // in partition 0, so the offsets follow from the ids without a scan.
        let first_epoch = self.log().first_epoch();
        let ids = log.first_id()..log.next_id();
        let index = match (self.partitions(), &*locked(&self.state.partitions.index)) {
            (1, _) => Arc::new(OffsetIndex::single_partition(ids)),
            (_, Some((epoch, index))) if *epoch == first_epoch && index.ids() == ids => Arc::clone(index),
            _ => return None,
        };
        Some(self.topic_with(log.clone(), first_epoch, index))
    }

    /// Returns each partition's next offset after the last sealed record. Contacts the store.
    pub(crate) fn table_end(&self) -> Result<IndexEntry, Error> {
        self.state.merge_with_store()?;
        let table = SealedTables::of(&self.state.table_store()).look()?;
        let id = TransId::after(TransId::new(table.last_sealed()));
        Ok(match table.shape() {
            Some(shape) => {
                IndexEntry::new(id, shape.next_offsets().to_vec()).with_other_records(shape.other_records())
            }
            None => IndexEntry::new(id, Vec::new()),
        })
    }

    /// Estimates the size of each partition. They share the log and the base, whose bytes are divided by their offsets.
    ///
    /// # Errors
    /// Those of [`NamedStream::topic`].
    pub fn partition_bytes(&self) -> Result<Vec<u64>, Error> {
        let topic = self.topic()?;
        let bytes = self.state.node.dir.log_bytes(&self.state.table)
            + topic.base.as_ref().map_or(0, |base| base.bytes());
        let count = |partition| u128::from(topic.offsets(partition).end - topic.offsets(partition).start);
        let total = (0..topic.partitions).map(count).sum::<u128>().max(1);
        let share = |partition| u64::try_from(u128::from(bytes) * count(partition) / total).unwrap_or(bytes);
        Ok((0..topic.partitions).map(share).collect())
    }

    /// Caches the positions at which readers of `topic` stopped, so that their next fetch needs no scan. Does not
    /// block.
    pub fn cache_cursors(&self, topic: &Topic, cursors: Vec<IndexEntry>) {
        if let Some((epoch, index)) = &mut *locked(&self.state.partitions.index)
            && *epoch == topic.first_epoch
        {
            let index = Arc::make_mut(index);
            for cursor in cursors {
                index.add_cursor(cursor);
            }
        }
    }

    /// Saves the offset index, so that neither a trim nor a restart forces a scan of the whole log. Errors are ignored,
    /// because the index can be rebuilt.
    pub(crate) fn save_offset_index(&self) {
        let state = &self.state;
        if self.partitions() <= 1 {
            return;
        }
        let Ok(topic) = self.topic_of_log() else { return };
        let mut stored = locked(&self.state.partitions.index_lock);
        let is_new = topic.first_epoch == self.log().first_epoch() && *stored != Some(topic.ids());
        if is_new
            && state.node.dir.save_offset_index(&state.table, &topic.index.to_stored(&topic.log)).is_ok()
        {
            *stored = Some(topic.ids());
        }
    }

    /// Saves the initial offset index before a topic gets its second partition. The index records that all records so
    /// far are in partition 0.
    pub(crate) fn save_initial_offset_index(&self) -> Result<(), Error> {
        let state = &self.state;
        let topic = self.topic_of_log()?;
        if topic.partitions > 1 {
            Ok(())
        } else {
            state.node.dir.save_offset_index(&state.table, &topic.index.to_stored(&topic.log))
        }
    }

    /// Blocks the assignment of offsets until the returned guard is dropped.
    pub(crate) async fn lock_offset_assigner(&self) -> OwnedMutexGuard<Option<AssignerState>> {
        Arc::clone(&self.state.partitions.assigner).lock_owned().await
    }

    /// Runs `roll_back`, a rollback of the log, while no thread scans the log to build the offset index. Marks the
    /// index that is saved on disk as outdated.
    pub(crate) fn with_index_locked<T>(&self, roll_back: impl FnOnce() -> T) -> T {
        let mut stored = locked(&self.state.partitions.index_lock);
        *stored = None;
        roll_back()
    }

    pub(crate) async fn begin_in_partition(
        &self,
        append: Append,
        partition: u32,
    ) -> Result<Completion<Appended>, Error> {
        let mut state = self.lock_offset_assigner().await;
        let opened = self.log().opened_for_append().await?;
        let first_epoch = self.log().first_epoch();
        state.take_if(|state| {
            state.opened.as_ptr() != Arc::as_ptr(&opened) || state.first_epoch != first_epoch
        });
        let current = if let Some(current) = &mut *state {
            current
        } else {
            let stream = self.clone();
            let writer = opened.writer.clone();
            let end = blocking(move || {
                // A new `OffsetAssigner` starts from the partition offsets at the end of the log. Appends in flight
                // already have offsets, so they must be written before that end is read.
                if let Some(writer) = &writer {
                    writer.sync()?;
                }
                Ok::<_, Error>(IndexEntry::clone(&stream.topic_of_log()?.index.end))
            });
            let assigner = OffsetAssigner::new(end.await?);
            state.insert(AssignerState { opened: Arc::downgrade(&opened), first_epoch, assigner })
        };
        self.log().begin_partition_append(append, partition, &mut current.assigner, &opened).await
    }
}
