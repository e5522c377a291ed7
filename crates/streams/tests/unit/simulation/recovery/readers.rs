//! A plain consumer and a Kafka group. Like real clients, they commit only after a record that they have received.

use std::collections::BTreeMap;

use rtrans::{ConsumerStatus, TransId};

use super::run::Run;
use super::view::{Record, in_order};
use crate::{
    Commit, CommitGroup, CreateConsumer, GroupPosition, OffsetCommit, RecordRef, StartPosition,
    consumer_for_group,
};

const CONSUMER: &str = "tail";
const GROUP: &str = "mailer";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reader {
    Consumer,
    Group,
}

impl Run {
    pub(super) fn readers(&self) -> Vec<Reader> {
        if self.setup.has_consumer { vec![Reader::Consumer, Reader::Group] } else { vec![Reader::Group] }
    }

    pub(super) fn create_readers(&mut self) {
        if self.setup.has_consumer {
            self.change(CreateConsumer(CONSUMER.to_owned(), StartPosition::First)).unwrap();
        }
        for partition in 0..self.setup.partitions {
            self.commit_group(partition, GroupPosition::Earliest);
        }
        let view = &self.model.current.view;
        self.model.current.before_readers =
            view.table.keys().copied().filter(|uid| !view.physical.contains_key(uid)).collect();
    }

    pub(super) fn read(&mut self, reader: Reader, records_max: usize) {
        let uids: Vec<_> = self.ahead_of(reader).into_iter().take(records_max).collect();
        println!("    the {reader:?} reads the uids {uids:?}");
        for uid in uids {
            self.received.insert((reader, uid));
            let Record { id, partition, .. } = self.model.current.view.table[&uid];
            if reader == Reader::Group {
                self.commit_group(
                    partition,
                    GroupPosition::Offset(self.model.current.view.offsets[&uid] + 1),
                );
            } else {
                let position =
                    RecordRef::Place(self.stream().reader().unwrap().place(TransId::new(id).unwrap()));
                self.change(Commit { consumer: CONSUMER.to_owned(), position, may_administer: false })
                    .unwrap();
            }
        }
    }

    pub(super) fn assert_nothing_skipped(&self) {
        let current = &self.model.current;
        for reader in self.readers() {
            let ahead = self.ahead_of(reader);
            for uid in current.view.table.keys().filter(|uid| !self.received.contains(&(reader, **uid))) {
                let is_in_base = reader == Reader::Group && current.view.log.contains_key(uid);
                let may_skip = self.model.erasable.contains(uid)
                    || self.model.deleted.contains(uid)
                    || (current.before_readers.contains(uid) && !is_in_base);
                let is_compacted =
                    reader == Reader::Group && self.model.may_be_superseded(*uid, &current.view);
                assert!(may_skip || is_compacted || ahead.contains(uid), "the {reader:?} skips uid {uid}");
            }
        }
        let offsets = self.group_offsets();
        for (partition, replicated) in &self.replicated_offsets {
            assert!(
                offsets[partition] >= *replicated,
                "the group has lost offset {replicated} of partition {partition}"
            );
        }
    }

    pub(super) fn assert_no_false_lag(&self) {
        // The view lacks the deleted records, which only Kafka clients skip.
        // A group's lag also counts superseded records until the log is trimmed.
        if !self.model.deleted.is_empty() || self.setup.has_base {
            return;
        }
        for reader in self.readers().into_iter().filter(|reader| self.ahead_of(*reader).is_empty()) {
            assert_eq!(self.status(reader).lag, 0, "the {reader:?} lags, but has nothing to read");
        }
    }

    pub(super) fn group_offsets(&self) -> BTreeMap<u32, u64> {
        let offsets = self.stream().committed_offsets(GROUP).unwrap();
        assert!(offsets.keys().copied().eq(0..self.setup.partitions), "the group has only {offsets:?}");
        offsets.into_iter().map(|(partition, (offset, _))| (partition, offset)).collect()
    }

    /// Returns the uids that a reader gets if it resumes at its committed position.
    fn ahead_of(&self, reader: Reader) -> Vec<u64> {
        let offsets = self.group_offsets();
        let position = self.status(reader).position.map_or(0, TransId::get);
        let view = &self.model.current.view;
        let mut tailed = view.table.clone();
        tailed.retain(|uid, record| view.tailed.contains(&record.id) && view.offsets.contains_key(uid));
        let mut records = in_order(if reader == Reader::Group { &view.log } else { &tailed });
        records.retain(|(uid, record)| match reader {
            Reader::Consumer => record.id > position,
            Reader::Group => view.offsets[uid] >= offsets[&record.partition],
        });
        records.into_iter().map(|(uid, _)| uid).collect()
    }

    fn status(&self, reader: Reader) -> ConsumerStatus {
        let name = if reader == Reader::Group { consumer_for_group(GROUP) } else { CONSUMER.to_owned() };
        let consumers = self.stream().state(usize::MAX).unwrap().consumers;
        consumers.into_iter().find(|consumer| consumer.status.name == name).expect("a reader is gone").status
    }

    fn commit_group(&self, partition: u32, position: GroupPosition) {
        let leader_epoch = Some(self.stream().leader_epoch());
        let offsets = vec![OffsetCommit { partition, position, leader_epoch, metadata: String::new() }];
        self.change(CommitGroup { group: GROUP.to_owned(), offsets }).unwrap().outcomes.remove(0).unwrap();
    }
}
