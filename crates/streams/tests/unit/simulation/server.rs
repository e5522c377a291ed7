//! `SimServer`: a simulated server whose store is a bucket. By default it has a journal and `--ack bucket`.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use budget::{Budget, MemoryPool};
use host::sim::SimDisk;
use sealer::{Scratch, Store};

use super::bucket::{Bucket, BucketClient};
use super::machine::{GRACE, Machine, NoCache, SEAL_AFTER, TASKS, World, run_task_step};
use crate::metadata::defaults::tests::test_defaults;
use crate::metadata::dir::StreamsDir;
use crate::{
    Ack, Error, IfClaimed, JournalSettings, NodeConfig, OwnerStatus, Standby, StartRole, StreamDefaults,
    Streams,
};

pub(super) struct SimServer {
    pub(super) machine: Machine,
    pub(super) client: Arc<BucketClient>,
}

/// The command line of a server.
pub(super) struct Command {
    pub(super) client: Arc<BucketClient>,
    pub(super) disk: SimDisk,
    /// The data directory, relative to the root of the disk.
    pub(super) folder: PathBuf,
    pub(super) if_claimed: IfClaimed,
    /// How the server starts after it has stood by.
    pub(super) after_failover: IfClaimed,
    /// `None` for a server without a journal.
    pub(super) ack: Option<Ack>,
    /// The memory pool for tables.
    pub(super) memory: MemoryPool,
}

pub(super) fn client_of(bucket: &Arc<Bucket>) -> Arc<BucketClient> {
    Arc::new(BucketClient { bucket: Arc::clone(bucket), fault: Mutex::default() })
}

pub(super) fn store_of(client: &Arc<BucketClient>) -> Store {
    Store::of("file:///no/such/bucket", Arc::<BucketClient>::clone(client))
}

impl Command {
    pub(super) fn new(client: Arc<BucketClient>, disk: &SimDisk) -> Command {
        let if_claimed = IfClaimed::Fail;
        let after_failover = IfClaimed::Fail;
        Command {
            client,
            disk: disk.clone(),
            folder: PathBuf::new(),
            if_claimed,
            after_failover,
            ack: Some(Ack::Bucket),
            memory: Budget::default().tables,
        }
    }

    pub(super) fn open_dir(&self) -> Result<StreamsDir, Error> {
        let open_folder = self.disk.folders();
        let folder = self.folder.clone();
        let root = if folder.as_os_str().is_empty() { self.disk.disk() } else { open_folder(&folder) };
        StreamsDir::open_on(root, Some(Arc::new(move |path: &Path| open_folder(&folder.join(path)))))
    }

    fn config(&self) -> NodeConfig {
        NodeConfig {
            dir: self.disk.disk().root().join(&self.folder),
            store: store_of(&self.client),
            is_store_in_dir: false,
            namespace: "shop".to_owned(),
            if_claimed: self.if_claimed,
            machine: "simulated".to_owned(),
            endpoints: None,
            journal: self.ack.map(|ack| JournalSettings {
                ack,
                round_interval: Duration::ZERO,
                transfers: 0,
            }),
        }
    }

    pub(super) fn choose_role(&self, world: &World) -> Result<StartRole, Error> {
        if self.if_claimed == IfClaimed::TakeOver {
            return Ok(StartRole::Standalone);
        }
        Standby::choose_role_in(self.open_dir()?, &self.config(), &world.time.clock())
    }

    /// Starts a server as the real program does: it stands by until it can claim the namespace.
    pub(super) fn start(&self, world: &World) -> Result<SimServer, Error> {
        let mut config = self.config();
        if let StartRole::Standby(mut standby) = self.choose_role(world)? {
            let mut seconds = 0;
            while standby.poll_for_handover()? != OwnerStatus::Claimed
                && standby.poll()? != OwnerStatus::Claimed
            {
                world.time.advance(Duration::from_secs(1));
                seconds += 1;
                if seconds == 12 {
                    return Err(standby.not_owner_error());
                }
            }
            config.if_claimed = self.after_failover;
        }
        world.time.advance(Duration::from_millis(1));
        let streams =
            Streams::without_tasks(&Scratch::in_memory(64 << 20).within(&self.memory), &world.time.clock());
        let defaults = StreamDefaults { seal_after: SEAL_AFTER, grace: GRACE, ..test_defaults(&[]) };
        streams.open_node_in(config, self.open_dir()?, defaults.clone())?;
        streams.configure(defaults, Arc::new(NoCache));
        Ok(SimServer {
            machine: Machine { disk: self.disk.clone(), streams },
            client: Arc::clone(&self.client),
        })
    }
}

/// Runs a replication round, a poll of the store, and one step of each of the given background tasks.
pub(super) fn run_background_tasks(world: &World, server: &SimServer, tasks: std::ops::Range<u64>) {
    let streams = &server.machine.streams;
    drop(streams.node().unwrap().journal.as_ref().unwrap().run_round());
    drop(world.block_on(streams.poll_store(true)));
    for stream in streams.named() {
        for task in tasks.clone() {
            run_task_step(&stream, task);
        }
    }
}

/// Lets this much time pass, and then runs every background task once.
pub(super) fn run_after(world: &World, server: &SimServer, time: Duration) {
    world.time.advance(time);
    run_background_tasks(world, server, 0..TASKS);
}
