//! The offsets that a group has committed in a topic.
//!
//! The group's consumer says which records it no longer needs, and that is all for one partition without a text. Otherwise a file
//! has the offset and the text of each partition. It counts only while the consumer is where the file has put it, so a rollback, a
//! backup and a person who moves the consumer need not know of the file. The offsets then follow from the consumer.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Mutex;

use host::locked;
use rtrans::TransId;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::log::consumers::expect_unambiguous;
use crate::log::group_name::{consumer_of, is_of_group};
use crate::log::record_ref::RecordRef;
use crate::stream::Stream;
use crate::stream::topic::Topic;

/// The commits of one group take turns. Groups share these few locks.
pub(super) type Turns = [Mutex<()>; 8];

/// The offset and the text of each partition.
pub type Offsets = BTreeMap<u32, (u64, String)>;

/// What a group commits for one partition.
#[derive(Clone, Debug)]
pub struct Offset {
    /// The partition.
    pub partition: u32,
    /// Where the group is in it.
    pub position: GroupPosition,
    /// The epoch of the last record that it has read, if its client says so.
    pub epoch: Option<i32>,
    /// What its client wants to get back with the offset.
    pub text: String,
}

/// Where a group is in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupPosition {
    /// It reads this offset next.
    Before(u64),
    /// It is before the first record that the partition has now.
    First,
    /// It has no position.
    Nowhere,
}

/// What a commit has done.
#[derive(Debug)]
pub struct GroupCommitted {
    /// The outcome of each offset.
    pub outcomes: Vec<Result<(), Error>>,
    /// Whether the group had a position in the stream before, and whether it has one now.
    pub has_position: [bool; 2],
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Stored {
    /// The consumer's position before this file was written, and after that. A crash may come between the two.
    positions: [Option<u64>; 2],
    offsets: Offsets,
}

impl Stream {
    /// Returns the offsets of a group.
    ///
    /// # Errors
    /// Those of [`Stream::topic`].
    pub fn offsets_of(&self, group: &str) -> Result<Offsets, Error> {
        let consumer = consumer_of(group);
        let _turn = self.turn_of(&consumer);
        Ok(self.read_offsets(&self.topic()?, &consumer)?.map(|(_, offsets)| offsets).unwrap_or_default())
    }

    /// Returns the position of a consumer with its offsets, if there is one.
    fn read_offsets(&self, topic: &Topic, consumer: &str) -> Result<Option<(u64, Offsets)>, Error> {
        let named = &self.own()?.named;
        let Some(status) = topic.log.consumer_status(consumer)? else { return Ok(None) };
        let position = status.position.map_or(0, TransId::get);
        let stored: Option<Stored> = named.site.dir.offsets(&named.table, consumer)?;
        let offsets = match stored.filter(|stored| stored.positions.contains(&Some(position))) {
            Some(stored) => stored.offsets,
            None if topic.partitions == 1 => [(0, (position, String::new()))].into(),
            None => {
                let mark = topic.at(TransId::after(status.position))?;
                // A group that has fallen behind a trim has to hear of it from its next fetch.
                let missed = (mark.id().get() - 1).saturating_sub(position);
                (0..topic.partitions)
                    .map(|own| (own, (mark.offset(own).saturating_sub(missed), String::new())))
                    .collect()
            }
        };
        Ok(Some((position, offsets)))
    }

    pub(crate) fn commit_offsets(&self, group: &str, commits: Vec<Offset>) -> Result<GroupCommitted, Error> {
        let consumer = consumer_of(group);
        let (_turn, topic) = (self.turn_of(&consumer), self.topic()?);
        let known = self.read_offsets(&topic, &consumer)?;
        let mut offsets = known.as_ref().map(|(_, offsets)| offsets.clone()).unwrap_or_default();
        let mut take = |commit: Offset| {
            match self.checked(&topic, &commit)? {
                Some(offset) => offsets.insert(commit.partition, (offset, commit.text)),
                None => offsets.remove(&commit.partition),
            };
            Ok(())
        };
        let outcomes = commits.into_iter().map(&mut take).collect();
        let has_position = [known.is_some(), !offsets.is_empty()];
        self.write_offsets(&topic, &consumer, known, offsets)
            .map(|()| GroupCommitted { outcomes, has_position })
    }

    /// Returns the offset of a commit, unless it may be that of a record which is gone.
    fn checked(&self, topic: &Topic, commit: &Offset) -> Result<Option<u64>, Error> {
        let offsets = topic.offsets(commit.partition);
        let offset = match commit.position {
            GroupPosition::Before(offset) => offset,
            GroupPosition::First => return Ok(Some(offsets.start)),
            GroupPosition::Nowhere => return Ok(None),
        };
        let end =
            commit.epoch.map_or(Ok(offsets.end), |epoch| topic.end_of_epoch(commit.partition, epoch))?;
        if offset > end {
            return Err(Error::OldId(format!(
                "the offset {offset} is beyond the end of its partition, or of its epoch, at {end}"
            )));
        }
        let next = topic.before(commit.partition, offset).id();
        // Without an epoch, the client may have read this offset before a rollback.
        if commit.epoch.is_none() && offset > offsets.start && !self.was_got(next) {
            let opened = self.log().opened()?;
            next.previous().map_or(Ok(()), |last| {
                expect_unambiguous((&opened.reader, opened.is_foreign), last, None, &self.log().clock)
            })?;
        }
        Ok(Some(offset))
    }

    fn write_offsets(
        &self,
        topic: &Topic,
        consumer: &str,
        known: Option<(u64, Offsets)>,
        offsets: Offsets,
    ) -> Result<(), Error> {
        let (named, opened) = (&self.own()?.named, self.log().opened()?);
        let needed = |(partition, (offset, _)): (&u32, &(u64, String))| {
            if topic.partitions == 1 { *offset } else { topic.before(*partition, *offset).id().get() - 1 }
        };
        let Some(position) = offsets.iter().map(needed).min() else {
            return known.map_or(Ok(()), |_| self.remove_consumer(consumer));
        };
        // The group may not have got to its other partitions yet.
        let unread = (0..topic.partitions).filter(|partition| !offsets.contains_key(partition));
        let position = unread
            .map(|own| topic.before(own, topic.offsets(own).start).id().get() - 1)
            .fold(position, u64::min);
        let before = known.as_ref().map(|(position, _)| *position);
        if known.is_some_and(|known| (known.0, &known.1) == (position, &offsets)) {
            return Ok(());
        }
        let is_plain = topic.partitions == 1 && offsets.values().all(|(_, text)| text.is_empty());
        let stored = (!is_plain).then_some(Stored { positions: [before, Some(position)], offsets });
        named.site.dir.save_offsets(&named.table, consumer, stored.as_ref())?;
        if before != Some(position) {
            opened.readings.note(consumer, opened.reader.moment());
            opened.readings.commit(
                (&opened.reader, opened.is_foreign),
                consumer,
                RecordRef::Id(position),
                &self.log().clock,
            )?;
        }
        Ok(())
    }

    /// Removes a consumer, with its offsets if it is that of a group.
    pub(crate) fn remove_consumer(&self, consumer: &str) -> Result<(), Error> {
        let opened = self.log().opened()?;
        opened.readings.leave(&opened.reader, consumer).and_then(|()| self.forget_offsets(consumer))
    }

    /// Lets the offsets of a group follow from its consumer, which somebody else is about to move.
    pub(crate) fn forget_offsets(&self, consumer: &str) -> Result<(), Error> {
        let named = self.named().filter(|_| is_of_group(consumer));
        named.map_or(Ok(()), |named| named.site.dir.save_offsets(&named.table, consumer, None::<&Stored>))
    }

    fn turn_of(&self, consumer: &str) -> impl Sized + use<'_> {
        let (turns, hash) =
            (&self.0.turns, BuildHasherDefault::<DefaultHasher>::default().hash_one(consumer));
        turns.get(usize::from(hash.to_le_bytes()[0]) % turns.len()).map(locked)
    }
}
