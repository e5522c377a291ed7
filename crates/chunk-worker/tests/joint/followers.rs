//! Data managers that follow the store. Some chunks cannot be downloaded until fault injection ends.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use chunk_store::ManifestChain;
use chunk_worker::{Error, Follower, FollowerConfig, Listener, Notice, RetentionGuard};
use data_manager::data_chunk::{ChunkId, dataset_id, hex_id};
use data_manager::data_source::{
    BoxFuture, DataSource, FetchRequest, FetchResponse, SourceError, SourceErrorKind,
};
use data_manager::{DataManagerImpl, Options, Parts};
use host::sim::SimDisk;
use tokio::runtime::Runtime;

use crate::bucket::{Objects, URL};
use crate::turns::{Gate, Start};
use crate::world::World;

pub(crate) const CONSUMER: &str = "hold";

/// The files of the store, for a hold.
#[derive(Debug)]
pub(crate) struct Files {
    pub(crate) objects: Objects,
    pub(crate) is_calm: bool,
}

impl Files {
    /// Whether the chunk is one of those that cannot be downloaded, by the last of the 16 digits in its name.
    fn withholds(&self, digits: &str) -> bool {
        !self.is_calm && digits.ends_with(['0', '1'])
    }
}

impl DataSource for Files {
    fn fetch(&self, request: FetchRequest) -> BoxFuture<'_, Result<FetchResponse, SourceError>> {
        let name = request.url.path().trim_start_matches('/');
        let response = if self.withholds(name.rsplit_once('/').unwrap().0) {
            Err(SourceError::new(SourceErrorKind::Permanent, "it is withheld"))
        } else {
            let found = self
                .objects
                .lock()
                .unwrap()
                .get(name)
                .map(|bytes| FetchResponse::part_of(bytes, request.range));
            found.ok_or_else(|| SourceError::new(SourceErrorKind::Permanent, "it is not there"))
        };
        Box::pin(std::future::ready(response))
    }
}

pub(crate) struct Deaf;

impl Listener for Deaf {
    fn notice(&mut self, _: Notice) {}
}

pub(crate) fn follower(world: &World, gate: &Gate, number: usize) {
    let sim = SimDisk::new(world.seed);
    let mut start = gate.begin();
    while start.is_some() {
        start = follow(world, gate, &sim, world.has_retention_guard && number == 0);
        sim.kill();
    }
}

/// Runs one follower until it is killed or fails. Returns how the next one begins.
fn follow(world: &World, gate: &Gate, sim: &SimDisk, has_log: bool) -> Option<Start> {
    let files =
        Arc::new(Files { objects: Arc::clone(&world.bucket.objects), is_calm: world.state().is_calm });
    let (runtime, manager) = open_manager(sim, &files);
    let chain = ManifestChain::of(&world.bucket.store_behind(gate));
    let retention_guard = has_log.then(|| RetentionGuard::with_reader(world.reader(), CONSUMER).unwrap());
    let mut follower = Follower::new(&manager, following(), Some(chain), retention_guard);
    let starts = world.before().starts;
    loop {
        let before = world.before();
        let dead = world.bucket.sealed().dead.clone();
        if before.starts != starts {
            return Some(Start::Cold);
        }
        match runtime.block_on(catch_up(&mut follower, &manager, &files)) {
            Ok(_) if gate.is_hit() => {}
            Ok(waiting) => {
                assert!(
                    !waiting.iter().any(|id| dead.contains(&hex(id))),
                    "a hold waits for a replaced chunk"
                );
                expect_no_overlap(&manager);
                world.count("whole holds", waiting.is_empty().into());
                if files.is_calm {
                    expect_live_chunks(world, &manager);
                }
            }
            Err(error) => {
                world.expect_cause(&before, gate, &error);
                return gate.begin();
            }
        }
        if gate.begin()? == Start::Cold {
            return Some(Start::Cold);
        }
    }
}

pub(crate) fn open_manager(sim: &SimDisk, files: &Arc<Files>) -> (Runtime, DataManagerImpl) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let sources = vec![("memory".to_owned(), Arc::clone(files) as Arc<dyn DataSource>)];
    let parts =
        Parts { disks: vec![sim.disk()], sources, runtime: Some(runtime.handle().clone()), clock: None };
    (runtime, DataManagerImpl::open_with(Options::new("/sim"), parts).unwrap())
}

pub(crate) fn following() -> FollowerConfig {
    FollowerConfig {
        store: URL.to_owned(),
        blocks: 0..u64::MAX,
        retry_timeout: Duration::MAX,
        is_continuous: true,
    }
}

/// Repeats rounds until only withheld chunks are missing, and returns these.
async fn catch_up(
    follower: &mut Follower<'_>,
    manager: &DataManagerImpl,
    files: &Files,
) -> Result<Vec<ChunkId>, Error> {
    loop {
        let waiting = follower.round(&mut Deaf).await?;
        let coming: Vec<&ChunkId> = waiting.iter().filter(|id| !files.withholds(&hex(id)[..16])).collect();
        if coming.is_empty() {
            return Ok(waiting);
        }
        for id in coming {
            manager.chunk_ready(*id).await?;
        }
    }
}

pub(crate) fn expect_no_overlap(manager: &DataManagerImpl) {
    let chunks = manager.list_chunks().into_iter().filter_map(|id| manager.get_chunk(id));
    let mut ranges: Vec<_> = chunks.map(|chunk| chunk.block_range()).collect();
    ranges.sort_by_key(|range| range.start);
    assert!(ranges.windows(2).all(|two| two[0].end <= two[1].start), "a hold has rows twice: {ranges:?}");
}

fn expect_live_chunks(world: &World, manager: &DataManagerImpl) {
    let live: BTreeSet<String> =
        world.bucket.chain().live().iter().map(|chunk| chunk.chunk.clone()).collect();
    assert_eq!(
        manager.list_chunks().iter().map(hex).collect::<BTreeSet<_>>(),
        live,
        "a hold equals the live chunks"
    );
    assert!(live.is_empty() || manager.datasets() == [dataset_id("joint")]);
}

/// Returns an id as manifests write it.
pub(crate) fn hex(id: &ChunkId) -> String {
    hex_id(id).trim_start_matches("0x").to_owned()
}
