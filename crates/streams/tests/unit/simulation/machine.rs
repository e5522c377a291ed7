//! `Machine`: the named streams of one simulated server, whose background tasks the test runs step by step.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use host::sim::{ManualClock, SimDisk};
use sealer::{Scratch, Store};
use tokio::runtime::{Builder, Runtime};

use super::warnings;
use crate::metadata::defaults::tests::test_defaults;
use crate::metadata::dir::StreamsDir;
use crate::{
    Change, Error, IfClaimed, NamedStream, NodeConfig, Stream, StreamDefaults, Streams, TableCache, Target,
};

pub(super) const SEAL_AFTER: Duration = Duration::from_secs(10);
pub(super) const GRACE: Duration = Duration::from_secs(20);

/// What all machines share.
pub(super) struct World {
    pub(super) time: ManualClock,
    pub(super) bucket: SimDisk,
    runtime: Runtime,
}

pub(super) struct Machine {
    pub(super) disk: SimDisk,
    pub(super) streams: Streams,
}

#[derive(Debug)]
pub(super) struct NoCache;

impl TableCache for NoCache {
    fn evict(&self, _: &str, _: Duration) -> std::io::Result<()> {
        Ok(())
    }
}

impl World {
    pub(super) fn new() -> World {
        let time = ManualClock::new(UNIX_EPOCH + Duration::from_hours(500_000));
        World {
            time,
            bucket: SimDisk::new(0),
            runtime: Builder::new_current_thread()
                .enable_time()
                .on_thread_start(warnings::share())
                .build()
                .unwrap(),
        }
    }

    /// Returns a handle to the same clock and bucket, with its own runtime for another thread.
    pub(super) fn for_thread(&self) -> World {
        World { time: self.time.clone(), bucket: self.bucket.clone(), ..World::new() }
    }

    pub(super) fn start(&self, disk: &SimDisk, if_claimed: IfClaimed) -> Result<Machine, Error> {
        // Two logs that are created in the same microsecond would be indistinguishable.
        self.time.advance(Duration::from_millis(1));
        let streams = Streams::without_tasks(&Scratch::in_memory(64 << 20), &self.time.clock());
        let config = NodeConfig {
            dir: disk.disk().root().to_owned(),
            store: Store::on_disk("file:///no/such/bucket", &self.bucket.disk())?,
            is_store_in_dir: false,
            namespace: "shop".to_owned(),
            if_claimed,
            machine: "simulated".to_owned(),
            endpoints: None,
            journal: None,
        };
        let defaults = StreamDefaults { seal_after: SEAL_AFTER, grace: GRACE, ..test_defaults(&[]) };
        let dir = StreamsDir::open_on(disk.disk(), Some(Arc::new(disk.folders())))?;
        streams.open_node_in(config, dir, defaults.clone())?;
        streams.configure(defaults, Arc::new(NoCache));
        Ok(Machine { disk: disk.clone(), streams })
    }

    pub(super) fn block_on<T>(&self, work: impl Future<Output = T>) -> T {
        self.runtime.block_on(work)
    }

    pub(super) fn change<C: Change>(
        &self,
        machine: &Machine,
        name: &str,
        change: C,
    ) -> Result<C::Response, Error> {
        self.time.advance(Duration::from_millis(1));
        self.block_on(machine.streams.change(Target::Name(name), change))
    }

    /// Runs all background tasks until all records are sealed and all dead files are deleted.
    pub(super) fn settle(&self, machine: &Machine) {
        for _ in 0..4 {
            drop(self.block_on(machine.streams.poll_store(false)));
            for stream in machine.streams.named() {
                (0..TASKS).for_each(|task| run_task_step(&stream, task));
            }
            self.time.advance(GRACE);
        }
    }

    /// Returns the record id of each row by `uid`, and checks that the log has the same record under that id.
    pub(super) fn rows(&self, stream: &NamedStream) -> BTreeMap<u64, u64> {
        let table = self.block_on(stream.newest_rows(usize::MAX)).unwrap();
        let log = stream.reader().unwrap();
        let mut rows = BTreeMap::new();
        for row in &table.rows {
            let cell = |name| {
                let index = table.columns.iter().position(|column| column == name).unwrap();
                row[index].as_ref().unwrap().parse::<u64>().unwrap()
            };
            let uid = cell("uid");
            let number = cell("_record");
            assert_eq!(rows.insert(uid, number), None, "{uid} has two rows");
            if let Some(id) = rtrans::TransId::new(number).filter(|id| *id >= log.first_id()) {
                assert_eq!(
                    log.read(id).unwrap().unwrap().bytes,
                    record(uid).as_bytes(),
                    "the log has another record {id}"
                );
            }
        }
        rows
    }
}

pub(super) fn record(uid: u64) -> String {
    format!(r#"{{"uid":{uid},"zip":{uid},"who":"<{uid}>"}}"#)
}

pub(super) const TASKS: u64 = 5;

pub(super) fn run_task_step(stream: &Stream, task: u64) {
    let output = stream.outputs().pop().unwrap();
    stream.run_step(|stream| match task {
        0 => _ = stream.run_sealer_step(&output),
        1 => _ = stream.run_maintenance_step(&output),
        2 => {
            stream.apply_log_retention();
            while stream.run_compaction_step() == crate::output::NextStep::Now {}
        }
        3 => output.poll_catching_panic(),
        _ => stream.check_log_catching_panic(),
    });
}

impl World {
    /// Commits a group's offset, so that `last` is the last record that the group has read.
    pub(super) fn commit(&self, machine: &Machine, name: &str, group: &str, last: u64) -> Result<(), Error> {
        let offset = crate::OffsetCommit {
            partition: 0,
            position: crate::GroupPosition::Offset(last),
            leader_epoch: None,
            metadata: String::new(),
        };
        let commit = crate::CommitGroup { group: group.to_owned(), offsets: vec![offset] };
        self.change(machine, name, commit)?.outcomes.into_iter().collect()
    }
}

impl Machine {
    pub(super) fn position_of(&self, group: &str, name: &str) -> Option<u64> {
        self.streams.find(name).unwrap().committed_offsets(group).unwrap().get(&0).map(|(offset, _)| *offset)
    }
}
