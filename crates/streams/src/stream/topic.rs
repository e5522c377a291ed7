//! `Topic`: a stream as Kafka's clients see it, with partitions over its one log. Each partition counts its own offsets.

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

/// What a stream knows about its partitions.
#[derive(Debug, Default)]
pub(super) struct Partitions {
    /// The marks, with the first epoch of the log that they are of.
    known: Mutex<Option<(i32, Arc<Marks>)>>,
    /// Held while the log is read for them, or goes back. It has the records of the marks that were last stored.
    turn: Mutex<Option<Range<TransId>>>,
    stamper: Arc<tokio::sync::Mutex<Option<Stamping>>>,
}

/// A stamper, with the log and the first epoch that it is for.
pub(crate) type Stamping = (Weak<Opened>, i32, Stamper);

/// A stream at one moment, as Kafka's clients see it.
#[derive(Clone, Debug)]
pub struct Topic {
    /// Its log, which may have other records by now.
    pub log: Reader,
    /// The number of its partitions.
    pub partitions: u32,
    /// A reader who knows only an earlier epoch has to ask whether the log has gone back.
    pub first_epoch: i32,
    marks: Arc<Marks>,
}

impl Topic {
    /// Returns the offsets that a partition has.
    pub fn offsets(&self, partition: u32) -> Range<u64> {
        self.marks.start.offset(partition)..self.marks.end.offset(partition)
    }

    /// Returns the records that its log has.
    pub fn ids(&self) -> Range<TransId> {
        self.marks.ids()
    }

    /// Returns a mark from which a reader finds this offset of a partition. It reads nothing.
    pub fn before(&self, partition: u32, offset: u64) -> Arc<Mark> {
        self.marks.before(partition, offset)
    }

    /// Returns the mark before a record, or at the nearer end of the log.
    ///
    /// # Errors
    /// Those of the log.
    pub fn at(&self, id: TransId) -> Result<Mark, Error> {
        self.marks.at(&self.log, id.clamp(self.ids().start, self.ids().end)).map_err(passing)
    }

    /// Returns where the epochs of its records begin.
    pub fn epochs(&self) -> Epochs {
        Epochs::of(&self.log)
    }

    /// Returns the offset of a partition up to which its records have this epoch or an earlier one.
    ///
    /// # Errors
    /// Those of the log.
    pub fn end_of_epoch(&self, partition: u32, epoch: i32) -> Result<u64, Error> {
        Ok(self.at(self.epochs().end_of(epoch).unwrap_or(self.ids().end))?.offset(partition))
    }
}

/// A trim or a rollback during a search says nothing about the offset that somebody has asked for.
fn passing(error: rtrans::Error) -> Error {
    match error {
        rtrans::Error::Trimmed { .. }
        | rtrans::Error::RolledBack { .. }
        | rtrans::Error::BeyondEnd { .. } => Error::Later(error.to_string()),
        error => error.into(),
    }
}

impl Stream {
    /// Returns its settings, if it has a name. It waits for nothing.
    pub fn in_force(&self) -> Option<Arc<InForce>> {
        self.named().map(Named::in_force)
    }

    /// Returns the number of its partitions. It waits for nothing.
    pub fn partitions(&self) -> u32 {
        self.named().map_or(1, |named| named.in_force().partitions)
    }

    /// Returns the epoch that its partitions have now. It waits for nothing.
    pub fn epoch(&self) -> i32 {
        self.log().last_epoch()
    }

    /// Returns it as a topic, with every record that was acknowledged before this call.
    ///
    /// # Errors
    /// Those of the log, and of the table if only that knows the offsets.
    pub fn topic(&self) -> Result<Topic, Error> {
        self.expect_numbered()?;
        let log = self.reader()?;
        if let Some(topic) = self.known_topic(&log) {
            return Ok(topic);
        }
        let (own, _turn) = (&self.0.partitions, locked(&self.0.partitions.turn));
        let (first_epoch, log) = (self.log().first_epoch(), self.reader()?);
        let ids = log.first_id()..log.next_id();
        let known = locked(&own.known)
            .as_ref()
            .filter(|(epoch, _)| *epoch == first_epoch)
            .map(|(_, marks)| Marks::clone(marks));
        let stored = || Marks::restored(self.named()?.site.dir.marks(&self.named()?.table)?, &log);
        let usable = known
            .or_else(stored)
            .filter(|marks| marks.start.id() <= ids.start && ids.start <= marks.end.id());
        let mut marks = usable.map_or_else(|| self.find_start(&log, ids.clone()).map(Marks::from), Ok)?;
        marks.follow(&log, ids).map_err(passing)?;
        let marks = Arc::new(marks);
        *locked(&own.known) = Some((first_epoch, Arc::clone(&marks)));
        Ok(Topic { log, partitions: self.partitions(), first_epoch, marks })
    }

    /// Returns the same if this process writes the log, and need not read it. It waits for nothing.
    pub fn topic_at_once(&self) -> Option<Topic> {
        let opened = self
            .log()
            .last_opened()
            .filter(|opened| opened.is_written() && self.expect_numbered().is_ok())?;
        self.known_topic(&opened.reader)
    }

    fn known_topic(&self, log: &Reader) -> Option<Topic> {
        // The number is read last. If it is 1, none of these records has a stamp.
        let (first_epoch, ids) = (self.log().first_epoch(), log.first_id()..log.next_id());
        let marks = match (self.partitions(), &*locked(&self.0.partitions.known)) {
            (1, _) => Arc::new(Marks::of_one(ids)),
            (_, Some((epoch, marks))) if *epoch == first_epoch && marks.ids() == ids => Arc::clone(marks),
            _ => return None,
        };
        Some(Topic { log: log.clone(), partitions: self.partitions(), first_epoch, marks })
    }

    /// Without marks, the table knows the offsets of the partitions that have no record in the log.
    fn find_start(&self, log: &Reader, ids: Range<TransId>) -> Result<Mark, Error> {
        if ids.start == TransId::FIRST {
            return Ok(Mark::new(ids.start, Vec::new()));
        }
        let table = self.own()?.output.snapshot()?;
        let end =
            Mark::new(ids.end, table.shape().map(|shape| shape.next_offsets().to_vec()).unwrap_or_default());
        traced_back(log, ids, &end, None).map_err(passing)
    }

    /// Notes where readers of a topic have stopped, so that they go on there without a search. It waits for nothing.
    pub fn remember(&self, topic: &Topic, cursors: Vec<Mark>) {
        if let Some((_, marks)) =
            locked(&self.0.partitions.known).as_mut().filter(|(epoch, _)| *epoch == topic.first_epoch)
        {
            let marks = Arc::make_mut(marks);
            for cursor in cursors {
                marks.remember(cursor);
            }
        }
    }

    /// Stores its marks, so that neither a trim nor a restart makes it read the whole log. It can do without.
    pub(super) fn store_marks(&self) {
        let Some((named, Ok(topic))) =
            self.named().filter(|_| self.partitions() > 1).map(|named| (named, self.topic()))
        else {
            return;
        };
        let mut stored = locked(&self.0.partitions.turn);
        let is_new = topic.first_epoch == self.log().first_epoch() && *stored != Some(topic.ids());
        if is_new && named.site.dir.save_marks(&named.table, &topic.marks.stored(&topic.log)).is_ok() {
            *stored = Some(topic.ids());
        }
    }

    /// Notes that no record so far has a stamp, before a topic gets its second partition.
    pub(super) fn store_first_marks(&self, Own { named, .. }: &Own) -> Result<(), Error> {
        let topic = self.topic()?;
        if topic.partitions > 1 {
            Ok(())
        } else {
            named.site.dir.save_marks(&named.table, &topic.marks.stored(&topic.log))
        }
    }

    /// Keeps stamps from being given until the result is dropped.
    pub(crate) async fn stop_stamping(&self) -> OwnedMutexGuard<Option<Stamping>> {
        Arc::clone(&self.0.partitions.stamper).lock_owned().await
    }

    /// Lets the log go back while nobody reads it for its marks.
    pub(crate) fn without_marks<T>(&self, go_back: impl FnOnce() -> T) -> T {
        let mut stored = locked(&self.0.partitions.turn);
        *stored = None;
        go_back()
    }

    pub(crate) async fn begin_in_partition(
        &self,
        append: Append,
        partition: u32,
    ) -> Result<Answer<Appended>, Error> {
        let mut stamping = self.stop_stamping().await;
        let (opened, first_epoch) = (self.log().to_append().await?, self.log().first_epoch());
        stamping.take_if(|(of, epoch, _)| of.as_ptr() != Arc::as_ptr(&opened) || *epoch != first_epoch);
        let stamper = if let Some((.., stamper)) = &mut *stamping {
            stamper
        } else {
            let (own, writer) = (self.clone(), opened.writer.clone());
            let end = blocking(move || {
                // A record that is still on its way has its offset too.
                writer.iter().try_for_each(|writer| writer.sync().map(drop))?;
                Ok(Mark::clone(&own.topic()?.marks.end))
            });
            &mut stamping.insert((Arc::downgrade(&opened), first_epoch, Stamper::after(end.await?))).2
        };
        self.log().begin_stamped((append, partition), (stamper, &opened)).await
    }
}
