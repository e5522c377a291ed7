//! The timers, limits and repairs of log compaction, on a manual clock.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use budget::MemoryPool;
use host::locked;
use host::sim::SimDisk;
use sealer::{Envelope, Stamp};

use super::bucket::Bucket;
use super::machine::{SEAL_AFTER, TASKS, World, run_task_step};
use super::server::{Command, SimServer, client_of};
use crate::{
    Append, BodyFormat, Change, ClientKey, ConditionKind, Confirmation, Create, CreateConsumer,
    DeleteRecords, Erase, Error, IfClaimed, NamedStream, RemoveConsumer, Setting, StartPosition, TopicRecord,
    Trim, UpdateSettings, check_base,
};

const NAME: &str = "state";
const LAG: Duration = Duration::from_secs(11);

/// Enough records of `PADDING` bytes for a merge to be due.
const DUE: u64 = 110;
const PADDING: usize = 10_000;

struct Test {
    world: World,
    bucket: Arc<Bucket>,
    server: SimServer,
}

fn parse(settings: &str) -> Vec<Setting> {
    let pairs = settings.split(' ').map(|setting| setting.split_once('=').unwrap());
    pairs.map(|(name, value)| Setting::parse(name, value).unwrap()).collect()
}

impl Test {
    fn new(settings: &str) -> Test {
        Test::with_memory(settings, 64 << 20)
    }

    fn with_memory(settings: &str, bytes: u64) -> Test {
        let world = World::new();
        let bucket = Arc::default();
        let memory = MemoryPool::new(bytes, 1024);
        let command = Command { ack: None, memory, ..Command::new(client_of(&bucket), &SimDisk::new(1)) };
        let test = Test { server: command.start(&world).unwrap(), world, bucket };
        test.change(Create(parse(settings))).unwrap();
        test
    }

    fn take_over(&mut self) {
        self.server.machine.disk.crash();
        let command = Command::new(client_of(&self.bucket), &SimDisk::new(2));
        self.server =
            Command { ack: None, if_claimed: IfClaimed::TakeOver, ..command }.start(&self.world).unwrap();
    }

    fn change<C: Change>(&self, change: C) -> Result<C::Response, Error> {
        self.world.change(&self.server.machine, NAME, change)
    }

    fn set(&self, settings: &str) -> Result<u64, Error> {
        self.change(UpdateSettings(parse(settings), Confirmation::Given))
    }

    fn stream(&self) -> NamedStream {
        self.server.machine.streams.find(NAME).unwrap()
    }

    /// Sends keys with values of this size, or tombstones, to the last partition.
    fn send(&self, keys: impl IntoIterator<Item = u64>, padding: Option<usize>) {
        let partition = Some(self.stream().partitions() - 1).filter(|partition| *partition > 0);
        let mut body = Vec::new();
        for key in keys {
            let key = key.to_string();
            let value = padding.map(|padding| format!(r#"{{"text":"{}"}}"#, "x".repeat(padding)));
            let mut envelope = Envelope::default();
            envelope.key = Some(key.as_bytes());
            envelope.value = value.as_ref().map(String::as_bytes);
            envelope.stamp = partition.map(|partition| Stamp { partition, count: 0 });
            let mut record = Vec::new();
            envelope.write(&mut record);
            body.extend(u32::try_from(record.len()).unwrap().to_le_bytes());
            body.extend(record);
        }
        let type_no = if partition.is_some() { Envelope::STAMPED_TYPE } else { Envelope::TYPE };
        self.change(Append {
            type_no: type_no.0,
            format: BodyFormat::Envelopes,
            partition,
            ..Append::new(body)
        })
        .unwrap();
        for _ in 0..2 {
            self.world.time.advance(SEAL_AFTER);
            run_task_step(&self.stream(), 0);
        }
    }

    /// Sends enough updates of the keys 0 and 1 for a merge.
    fn churn(&self) {
        self.send((0..DUE).map(|number| number % 2), Some(PADDING));
    }

    /// Corrupts the objects of the base whose names have this ending, and lets a reader notice it.
    fn damage(&self, ending: &str) {
        for (name, bytes) in locked(&self.bucket.objects).iter_mut() {
            if name.contains("/bases/") && name.ends_with(ending) {
                *bytes = bytes.slice(1..);
            }
        }
        self.stream().state.compaction.forget_base();
        assert_eq!(check_base(&self.stream().state.table_store()).unwrap().len(), 1);
        let base = self.stream().topic().map(|topic| topic.base.unwrap());
        assert!(
            base.and_then(|base| base.segments().iter().try_for_each(|it| base.read(it).map(drop))).is_err()
        );
    }

    fn wait(&self, time: Duration) {
        self.world.time.advance(time);
        (0..TASKS).for_each(|task| run_task_step(&self.stream(), task));
    }

    /// Returns the offset and the key of each record that a new Kafka consumer gets.
    fn read(&self) -> Vec<(u64, u64)> {
        let topic = self.stream().topic().unwrap();
        let unreadable = self.stream().unreadable_records().unwrap();
        let mut records = Vec::new();
        let mut add = |next: TopicRecord<'_>| {
            let key = Envelope::read(next.record.type_no, next.record.bytes).unwrap().key.unwrap();
            if topic.offsets(next.partition).contains(&next.offset) && !unreadable.is_erased(next.record.id) {
                records.push((next.offset, str::from_utf8(key).unwrap().parse().unwrap()));
            }
        };
        if let Some(base) = &topic.base {
            for segment in base.segments() {
                base.read(segment).unwrap().iter().for_each(&mut add);
            }
        }
        let mut visit = |next: TopicRecord<'_>| {
            add(next);
            Ok(ControlFlow::Continue(()))
        };
        topic.visit_log(&unreadable, topic.first_in_log()..topic.ids().end, &mut visit).unwrap();
        records
    }

    fn first_in_log(&self) -> u64 {
        self.stream().reader().unwrap().first_id().get()
    }

    fn segments(&self) -> BTreeSet<String> {
        locked(&self.bucket.objects)
            .keys()
            .filter(|name| name.contains("/bases/") && name.contains(".zst"))
            .cloned()
            .collect()
    }

    fn conditions(&self) -> Vec<ConditionKind> {
        self.stream().health().iter().map(|condition| condition.kind).collect()
    }
}

#[test]
fn a_tombstone_stays_for_its_retention_after_it_was_first_merged() {
    let test = Test::new("cleanup-policy=compact partitions=2 tombstone-retention=1h");
    test.send([7], Some(1));
    test.churn();
    test.send([7], None);
    test.wait(Duration::from_hours(2));
    assert_eq!(test.read(), [(DUE - 1, 0), (DUE, 1), (DUE + 1, 7)]);
    test.wait(Duration::from_mins(59));
    assert_eq!(test.read().len(), 3);

    test.wait(Duration::from_mins(2));
    assert_eq!(test.read(), [(DUE - 1, 0), (DUE, 1)]);
    assert_eq!(test.stream().topic().unwrap().offsets(1), 0..DUE + 2);
}

#[test]
fn records_wait_for_the_lag_and_for_a_connection_that_has_yet_to_fetch_them() {
    let test = Test::new("cleanup-policy=compact compaction-lag=2min");
    test.churn();
    test.wait(Duration::from_mins(1));
    assert_eq!(test.first_in_log(), 1);

    let connection = Arc::new(());
    test.stream().record_fetch_position(&connection, ClientKey::new("a", "b"), 0, 0, rtrans::TransId::FIRST);
    test.wait(Duration::from_mins(2));
    assert_eq!(test.first_in_log(), 1);
    test.wait(Duration::from_mins(2));
    assert_eq!(test.first_in_log(), DUE + 1);
}

#[test]
fn a_named_consumer_holds_the_log_but_a_group_reads_the_base() {
    let test = Test::new("cleanup-policy=compact");
    test.change(CreateConsumer("slow".to_owned(), StartPosition::First)).unwrap();
    test.churn();
    test.world.commit(&test.server.machine, NAME, "group", 3).unwrap();
    test.wait(LAG);
    assert_eq!((test.read().len(), test.first_in_log()), (2, 1));

    test.change(RemoveConsumer("slow".to_owned())).unwrap();
    test.wait(LAG);
    assert_eq!(test.first_in_log(), DUE + 1);
    assert_eq!(test.server.machine.position_of("group", NAME), Some(3));
    assert!(test.change(Trim { keep_records: Some(0), force: true, ..Trim::default() }).is_err());
}

#[test]
fn a_merge_waits_for_as_many_bytes_as_the_base_has_and_keeps_unchanged_segments() {
    let test = Test::new("cleanup-policy=compact");
    test.send(10..10 + 3 * DUE, Some(PADDING));
    test.wait(LAG);
    let before = test.segments();
    test.churn();
    test.churn();
    test.wait(LAG);
    assert_eq!(test.first_in_log(), 3 * DUE + 1);

    test.churn();
    test.churn();
    test.wait(LAG);
    assert_eq!(test.first_in_log(), 7 * DUE + 1);
    assert_eq!((test.segments().intersection(&before).count(), test.segments().len()), (3, 4));
}

#[test]
fn more_keys_than_fit_into_memory_take_several_merges() {
    let test = Test::with_memory("cleanup-policy=compact", 100_000);
    test.send((0..5000).chain(0..5000), Some(100));
    test.wait(LAG);
    assert_eq!(test.read(), (5000..).zip(0..5000).collect::<Vec<_>>());
    assert!(test.stream().load_base().unwrap().unwrap().number > 2);
}

#[test]
fn a_topic_that_keeps_its_whole_log_is_compacted_once_that_is_turned_on() {
    let test = Test::new("cleanup-policy=compact");
    test.set("log-compaction=default").unwrap();
    test.churn();
    test.set("cleanup-policy=compact").unwrap();
    test.wait(LAG);
    assert_eq!(test.first_in_log(), 1);

    test.set("log-compaction=on").unwrap();
    test.wait(LAG);
    assert_eq!(test.read().len(), 2);
    assert!(test.set("log-compaction=off").is_err());
}

#[test]
fn retention_removes_the_oldest_compacted_records_that_every_group_has_read() {
    let test = Test::new("cleanup-policy=compact,delete keep=1h");
    test.send([7, 8], Some(1));
    test.world.commit(&test.server.machine, NAME, "group", 1).unwrap();
    test.wait(Duration::from_mins(40));
    test.churn();
    test.wait(LAG);
    assert_eq!(test.read(), [(0, 7), (1, 8), (DUE, 0), (DUE + 1, 1)]);

    test.wait(Duration::from_mins(30));
    assert_eq!(test.read()[0], (1, 8));
    test.world.commit(&test.server.machine, NAME, "group", DUE + 2).unwrap();
    test.wait(LAG);
    assert_eq!(test.read(), [(DUE, 0), (DUE + 1, 1)]);
    assert_eq!(test.stream().topic().unwrap().offsets(0), 2..DUE + 2);

    test.change(DeleteRecords(vec![(0, Some(DUE + 1))])).unwrap();
    test.send([9], Some(1));
    test.wait(LAG);
    assert_eq!(test.read(), [(DUE + 1, 1), (DUE + 2, 9)]);
    test.world.commit(&test.server.machine, NAME, "group", DUE + 3).unwrap();
    test.wait(Duration::from_mins(70));
    assert_eq!((test.read(), test.segments().len()), (vec![], 0));
}

#[test]
fn a_size_limit_applies_to_what_compaction_leaves() {
    let test = Test::new("cleanup-policy=compact,delete keep=2MiB");
    test.send([7], Some(1));
    for _ in 0..4 {
        test.churn();
        test.wait(LAG);
    }
    assert_eq!(test.read()[0], (0, 7));
    test.send(10..10 + 3 * DUE, Some(PADDING));
    test.wait(LAG);
    assert!((200..210).contains(&test.read().len()), "{:?}", test.read());
}

#[test]
fn a_topic_with_both_policies_gets_its_unexpired_records_back_after_a_failover() {
    let mut test = Test::new("cleanup-policy=compact,delete keep=1h partitions=3");
    test.send([7], Some(1));
    test.world.time.advance(Duration::from_mins(61));
    test.send([8, 9], Some(1));
    test.take_over();
    assert_eq!(test.read(), [(1, 8), (2, 9)]);
}

#[test]
fn a_failover_refills_only_the_records_after_the_base() {
    let mut test = Test::new("cleanup-policy=compact partitions=3");
    test.churn();
    test.wait(LAG);
    test.send([7], Some(1));
    test.take_over();
    test.send([8], Some(1));
    assert_eq!(test.read(), [(DUE - 2, 0), (DUE - 1, 1), (DUE, 7), (DUE + 1, 8)]);
    assert_eq!(test.first_in_log(), DUE + 1);
}

#[test]
fn an_erasure_ends_only_when_no_base_has_the_record() {
    let test = Test::new("cleanup-policy=compact");
    test.send([7], Some(1));
    test.churn();
    test.wait(LAG);
    let before = test.segments();
    test.send([8, 9], Some(1));
    test.change(Erase(vec![1, DUE + 2], None)).unwrap();
    let in_log = || test.stream().erasure_progress_blocking().unwrap().in_log;
    for _ in 0..2 {
        run_task_step(&test.stream(), 1);
    }
    assert_eq!(in_log(), 2);

    test.wait(LAG);
    test.wait(LAG);
    assert_eq!((in_log(), test.first_in_log()), (0, DUE + 4));
    assert!(test.segments().is_disjoint(&before));
    let base = test.stream().load_base().unwrap().unwrap();
    let offsets: Vec<_> = base.read(&base.segments()[0]).unwrap().iter().map(|kept| kept.offset).collect();
    assert_eq!(offsets, [DUE - 1, DUE, DUE + 2]);
}

#[test]
fn a_lost_or_corrupt_base_is_rebuilt_from_a_table_with_all_rows() {
    for damaged in [".zst", ".json"] {
        let test = Test::new("cleanup-policy=compact partitions=2 expire=30d");
        test.send([7], Some(1));
        test.churn();
        test.wait(LAG);
        let expected = test.read();
        test.damage(damaged);
        test.wait(LAG);
        test.wait(LAG);
        assert_eq!((test.read(), test.conditions()), (expected, vec![]), "{damaged}");
    }
}

#[test]
fn a_rebuild_without_erased_rows_must_be_confirmed_and_keeps_the_offsets() {
    for damaged in [".zst", ".json"] {
        let test = Test::new("cleanup-policy=compact partitions=2");
        test.send([5, 6, 7], Some(1));
        test.change(Append::new(br#"{"n":1}"#.to_vec())).unwrap();
        test.churn();
        test.change(Erase(vec![1, 2, 3], None)).unwrap();
        test.wait(LAG);
        test.wait(LAG);
        let offsets = || {
            let base = test.stream().topic().unwrap().base.unwrap();
            let records = base.read(&base.segments()[0]).unwrap();
            records.iter().map(|kept| (kept.partition, kept.offset)).collect::<Vec<_>>()
        };
        assert_eq!(offsets(), [(0, 0), (1, DUE + 1), (1, DUE + 2)]);

        test.damage(damaged);
        test.wait(LAG);
        test.wait(LAG);
        assert_eq!(test.conditions(), [ConditionKind::MaintenanceFailing], "{damaged}");
        test.set("log-compaction=rebuild").unwrap();
        test.wait(LAG);
        test.wait(LAG);
        assert_eq!((offsets(), test.conditions()), (vec![(0, 0), (1, DUE + 1), (1, DUE + 2)], vec![]));
        assert_eq!(test.stream().state.metadata().setting("log-compaction"), Some("on"));
    }
}

#[test]
fn a_rebuild_keeps_the_intact_segments_whose_rows_have_expired() {
    let test = Test::new("cleanup-policy=compact");
    test.send(0..3 * DUE, Some(PADDING));
    test.wait(LAG);
    test.set("expire=1KiB").unwrap();
    test.send([3 * DUE], Some(1));
    for _ in 0..4 {
        test.wait(Duration::from_mins(40));
    }
    assert_eq!(test.stream().output.snapshot().unwrap().rows("records"), 1);
    test.set("expire=never").unwrap();
    let base = test.stream().load_base().unwrap().unwrap();
    let lost = base.segments()[1].offsets(0);
    test.damage("-1.zst");

    test.wait(LAG);
    assert_eq!(test.conditions(), [ConditionKind::MaintenanceFailing]);
    test.set("log-compaction=rebuild").unwrap();
    test.wait(LAG);
    let expected = (0..=3 * DUE).filter(|key| !lost.contains(key)).map(|key| (key, key));
    assert_eq!(test.read(), expected.collect::<Vec<_>>());
}

#[test]
fn a_size_limit_that_a_group_blocks_causes_no_further_merges() {
    let test = Test::new("cleanup-policy=compact,delete keep=100kB");
    test.send(0..DUE, Some(PADDING));
    test.world.commit(&test.server.machine, NAME, "group", 0).unwrap();
    test.wait(LAG);
    let number = || test.stream().load_base().unwrap().unwrap().number;
    let before = number();
    test.send([DUE], Some(1));
    test.wait(LAG);
    assert_eq!(number(), before);
    let mut consumers = test.stream().state(9).unwrap().consumers;
    consumers.retain(|consumer| consumer.status.name.contains("group"));
    assert_eq!(consumers[0].status.lag, DUE + 1);
}

#[test]
fn a_topic_that_is_no_longer_compacted_keeps_its_base_until_retention_removes_it() {
    let test = Test::new("cleanup-policy=compact");
    test.churn();
    test.wait(LAG);
    test.set("cleanup-policy=delete keep=1h").unwrap();
    test.wait(Duration::from_mins(30));
    test.churn();
    test.wait(LAG);
    assert_eq!(test.read().len() as u64, 2 + DUE);

    test.wait(Duration::from_mins(40));
    assert_eq!((test.read().len() as u64, test.segments().len()), (DUE, 0));
    test.set("cleanup-policy=compact").unwrap();
    test.wait(LAG);
    assert_eq!(test.read(), [(2 * DUE - 2, 0), (2 * DUE - 1, 1)]);
}
