//! `Topic`: a stream as Kafka clients see it. All partitions share the stream's one log, and each has its own offsets.

use std::ops::Range;
use std::sync::{Arc, Mutex, Weak};

use host::locked;
use rtrans::{Reader, TransId};
use tokio::sync::OwnedMutexGuard;

use crate::error::{Answer, Error, blocking};
use crate::log::append::{Append, Appended};
use crate::log::epochs::Epochs;
use crate::log::mark::Mark;
use crate::log::marks::{Marks, traced_back};
use crate::log::stamping::Stamper;
use crate::log::stream_log::Opened;
use crate::site::settings::InForce;
use crate::stream::named::Named;
use crate::stream::{Own, Stream};

/// A stream's offset index and offset assigner.
#[derive(Debug, Default)]
pub(super) struct Partitions {
    /// The cached offset index, with the log's first leader epoch for which it is valid.
    known: Mutex<Option<(i32, Arc<Marks>)>>,
    /// Held while the log is scanned for the index, or is rolled back. Guards the id range of the index that was last
    /// saved.
    turn: Mutex<Option<Range<TransId>>>,
    stamper: Arc<tokio::sync::Mutex<Option<Stamping>>>,
}

/// An offset assigner, with the log and the first leader epoch for which it is valid.
#[derive(Debug)]
pub(crate) struct Stamping {
    opened: Weak<Opened>,
    first_epoch: i32,
    assigner: Stamper,
}

/// A snapshot of a stream as Kafka clients see it.
#[derive(Clone, Debug)]
pub struct Topic {
    /// A reader of the log, which may have changed since the snapshot.
    pub log: Reader,
    /// The number of partitions.
    pub partitions: u32,
    /// A client with an earlier leader epoch than this must check whether the log was truncated.
    pub first_epoch: i32,
    marks: Arc<Marks>,
}

impl Topic {
    /// Returns the range of offsets in a partition.
    pub fn offsets(&self, partition: u32) -> Range<u64> {
        self.marks.start.offset(partition)..self.marks.end.offset(partition)
    }

    /// Returns the range of record ids in the log.
    pub fn ids(&self) -> Range<TransId> {
        self.marks.ids()
    }

    /// Returns an index entry from which a forward scan reaches `offset` of `partition`. Does no I/O.
    pub fn before(&self, partition: u32, offset: u64) -> Arc<Mark> {
        self.marks.before(partition, offset)
    }

    /// Returns the exact index entry before the record `id`, clamped to the range of the log.
    ///
    /// # Errors
    /// Those of the log.
    pub fn at(&self, id: TransId) -> Result<Mark, Error> {
        self.marks.at(&self.log, id.clamp(self.ids().start, self.ids().end)).map_err(passing)
    }

    /// Returns the first record of each leader epoch.
    pub fn epochs(&self) -> Epochs {
        Epochs::of(&self.log)
    }

    /// Returns the end offset of the leader epoch `epoch` in `partition`, as in Kafka's `OffsetForLeaderEpoch`.
    ///
    /// # Errors
    /// Those of the log.
    pub fn end_of_epoch(&self, partition: u32, epoch: i32) -> Result<u64, Error> {
        Ok(self.at(self.epochs().end_of(epoch).unwrap_or(self.ids().end))?.offset(partition))
    }
}

/// Makes the errors of a concurrent trim or rollback retryable, because they say nothing about the requested offset.
fn passing(error: rtrans::Error) -> Error {
    match error {
        rtrans::Error::Trimmed { .. }
        | rtrans::Error::RolledBack { .. }
        | rtrans::Error::BeyondEnd { .. } => Error::Later(error.to_string()),
        error => error.into(),
    }
}

impl Stream {
    /// Returns the effective settings, or `None` for a single log. Does not block.
    pub fn in_force(&self) -> Option<Arc<InForce>> {
        self.named().map(Named::in_force)
    }

    /// Returns the number of partitions. Does not block.
    pub fn partitions(&self) -> u32 {
        self.named().map_or(1, |named| named.in_force().partitions)
    }

    /// Returns the current leader epoch, which all partitions share. Does not block.
    pub fn epoch(&self) -> i32 {
        self.log().last_epoch()
    }

    /// Returns the stream as a topic, with every record that was acknowledged before this call.
    ///
    /// # Errors
    /// Those of the log, and those of the table if the offsets can only be recovered from there.
    pub fn topic(&self) -> Result<Topic, Error> {
        self.expect_numbered()?;
        let log = self.reader()?;
        if let Some(topic) = self.known_topic(&log) {
            return Ok(topic);
        }
        let state = &self.0.partitions;
        let _guard = locked(&state.turn);
        let first_epoch = self.log().first_epoch();
        let log = self.reader()?;
        let ids = log.first_id()..log.next_id();
        let cached = locked(&state.known)
            .as_ref()
            .filter(|(epoch, _)| *epoch == first_epoch)
            .map(|(_, index)| Marks::clone(index));
        let from_disk = || {
            let named = self.named()?;
            Marks::restored(named.site.dir.marks(&named.table)?, &log)
        };
        let mut index = match cached.or_else(from_disk) {
            Some(index) if index.start.id() <= ids.start && ids.start <= index.end.id() => index,
            _ => Marks::from(self.find_start(&log, ids.clone())?),
        };
        index.follow(&log, ids).map_err(passing)?;
        let index = Arc::new(index);
        *locked(&state.known) = Some((first_epoch, Arc::clone(&index)));
        Ok(Topic { log, partitions: self.partitions(), first_epoch, marks: index })
    }

    /// The non-blocking fast path of [`Stream::topic`]. Returns `None` unless this process writes the log and the
    /// offset index is up to date.
    pub fn topic_at_once(&self) -> Option<Topic> {
        let opened = self.log().last_opened()?;
        if !opened.is_written() || self.expect_numbered().is_err() {
            return None;
        }
        self.known_topic(&opened.reader)
    }

    fn known_topic(&self, log: &Reader) -> Option<Topic> {
        // The partition count is read after the ids. If it is still 1, none of these records has a stamp.
        let first_epoch = self.log().first_epoch();
        let ids = log.first_id()..log.next_id();
        let index = match (self.partitions(), &*locked(&self.0.partitions.known)) {
            (1, _) => Arc::new(Marks::of_one(ids)),
            (_, Some((epoch, index))) if *epoch == first_epoch && index.ids() == ids => Arc::clone(index),
            _ => return None,
        };
        Some(Topic { log: log.clone(), partitions: self.partitions(), first_epoch, marks: index })
    }

    /// Computes the index entry at the start of the log when there is no usable index. The table supplies the offsets
    /// of partitions that have no record left in the log.
    fn find_start(&self, log: &Reader, ids: Range<TransId>) -> Result<Mark, Error> {
        if ids.start == TransId::FIRST {
            return Ok(Mark::new(ids.start, Vec::new()));
        }
        let table = self.own()?.output.snapshot()?;
        let end = Mark::new(
            ids.end,
            table.shape().map(|schema| schema.next_offsets().to_vec()).unwrap_or_default(),
        );
        traced_back(log, ids, &end, None).map_err(passing)
    }

    /// Caches the positions at which readers of `topic` stopped, so that their next fetch needs no scan. Does not
    /// block.
    pub fn remember(&self, topic: &Topic, cursors: Vec<Mark>) {
        if let Some((epoch, index)) = &mut *locked(&self.0.partitions.known)
            && *epoch == topic.first_epoch
        {
            let index = Arc::make_mut(index);
            for cursor in cursors {
                index.remember(cursor);
            }
        }
    }

    /// Saves the offset index, so that neither a trim nor a restart forces a scan of the whole log. Errors are ignored,
    /// because the index can be rebuilt.
    pub(super) fn store_marks(&self) {
        let Some(named) = self.named() else { return };
        if self.partitions() <= 1 {
            return;
        }
        let Ok(topic) = self.topic() else { return };
        let mut stored = locked(&self.0.partitions.turn);
        let is_new = topic.first_epoch == self.log().first_epoch() && *stored != Some(topic.ids());
        if is_new && named.site.dir.save_marks(&named.table, &topic.marks.stored(&topic.log)).is_ok() {
            *stored = Some(topic.ids());
        }
    }

    /// Saves the initial offset index before a topic gets its second partition. The index records that all records so
    /// far are in partition 0.
    pub(super) fn store_first_marks(&self, Own { named, .. }: &Own) -> Result<(), Error> {
        let topic = self.topic()?;
        if topic.partitions > 1 {
            Ok(())
        } else {
            named.site.dir.save_marks(&named.table, &topic.marks.stored(&topic.log))
        }
    }

    /// Blocks the assignment of offsets until the returned guard is dropped.
    pub(crate) async fn stop_stamping(&self) -> OwnedMutexGuard<Option<Stamping>> {
        Arc::clone(&self.0.partitions.stamper).lock_owned().await
    }

    /// Runs `roll_back` while no scan for the offset index is in progress, and marks the saved index as outdated.
    pub(crate) fn without_marks<T>(&self, roll_back: impl FnOnce() -> T) -> T {
        let mut stored = locked(&self.0.partitions.turn);
        *stored = None;
        roll_back()
    }

    pub(crate) async fn begin_in_partition(
        &self,
        append: Append,
        partition: u32,
    ) -> Result<Answer<Appended>, Error> {
        let mut state = self.stop_stamping().await;
        let opened = self.log().to_append().await?;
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
                // Appends in flight already have offsets, so they must be in the log before its end is read.
                if let Some(writer) = &writer {
                    writer.sync()?;
                }
                Ok(Mark::clone(&stream.topic()?.marks.end))
            });
            let assigner = Stamper::after(end.await?);
            state.insert(Stamping { opened: Arc::downgrade(&opened), first_epoch, assigner })
        };
        self.log().begin_stamped(append, partition, &mut current.assigner, &opened).await
    }
}
