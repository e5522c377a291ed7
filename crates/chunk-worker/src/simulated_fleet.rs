//! `SimulatedFleet`: lets tests and benchmarks measure what one worker costs in a large fleet, in requests and memory.
//!
//! It runs one real `FleetWorker` and a real planner, which assigns the chunks to workers in numbered *plans*. The
//! other workers exist only as heartbeats. Time is simulated, and the store is in memory and counts requests.

use std::collections::{BTreeMap, HashMap};
use std::error::Error;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use chunk_store::{Created, Dated, FileEntry, FileKind, Manifest, ManifestChain, Place, Store};
use data_manager::data_source::{BoxFuture, DataSource, FetchRequest, FetchResponse, SourceError};
use data_manager::options::Options;
use data_manager::{DataManagerImpl, Parts};
use fleet::{ChunkLocator, FleetStore, Heartbeat, Planner, Ranges, ReplicaRange, ReplicationRule, Timeouts};
use host::sim::ManualClock;
use host::{Clock, locked};

use crate::fleet_worker::{FleetWorker, WorkerConfig};

const URL: &str = "same://fleet";
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(30);
const COPIES: u32 = 3;

/// Every file of the store has this content.
const FILE: &[u8] = b"0123456789";
const SHA256: &str = "84d89877f0d4041efb6bf91a16f0248f2fd573e6af05c19f96bedb9f882f7882";

type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// A fleet with one real worker. The simulated workers report the chunks of a new plan as downloaded at once.
#[derive(Debug)]
pub struct SimulatedFleet {
    memory: Arc<MemoryStore>,
    /// The chunk locations that the real worker would track if it served a bucket.
    pub(crate) locator: ChunkLocator,
    locator_store: FleetStore,
    clock: ManualClock,
    /// The chunks of the store.
    pub chain: ManifestChain,
    planner: Planner,
    /// The last heartbeat of each simulated worker.
    simulated_workers: Vec<Heartbeat>,
    /// The data manager of the real worker.
    pub manager: DataManagerImpl,
    /// The real worker.
    pub worker: FleetWorker,
}

impl SimulatedFleet {
    /// Returns a fleet without a plan, with the given numbers of workers and chunks. The real worker keeps its chunks
    /// in the directory `manager`.
    ///
    /// # Errors
    /// Those of the store and of the data manager.
    pub fn new(manager: &std::path::Path, workers: u64, chunks: u64) -> Outcome<SimulatedFleet> {
        let manual_clock = ManualClock::new(UNIX_EPOCH);
        let clock = manual_clock.clock();
        let memory = Arc::new(MemoryStore {
            objects: Mutex::default(),
            clock: clock.clone(),
            requests: AtomicU64::default(),
        });
        let store = Store::of(URL, Arc::clone(&memory) as Arc<dyn Place>);

        let capacity = 10 * (chunks + 1000);
        let parts =
            Parts { sources: vec![("same".to_owned(), Arc::new(ConstantSource))], ..Parts::default() };
        let manager = DataManagerImpl::open_with(Options::new(manager), parts)?;
        let heartbeat = |name: String| Heartbeat {
            version: 1,
            name,
            home: "here".to_owned(),
            capacity,
            ..Heartbeat::default()
        };
        let simulated_worker = |number: u64| {
            let name = format!("other-{number:05}");
            Heartbeat { address: Some(format!("http://{name}")), ..heartbeat(name) }
        };
        let heartbeat_template = heartbeat("real".to_owned());
        let config = WorkerConfig {
            heartbeat_template,
            heartbeat_interval: HEARTBEAT_INTERVAL,
            drain_delay: HEARTBEAT_INTERVAL * 4,
        };
        let worker_store = store.clone();
        let worker =
            FleetWorker::new(&manager, FleetStore::new(&store), config, move |_| Ok(worker_store.clone()));

        let rules = vec![ReplicationRule { dataset: None, range: ReplicaRange::all(COPIES) }];
        let stores = std::slice::from_ref(&store);
        let planner =
            Planner::new(FleetStore::new(&store), stores, rules, Timeouts::default(), clock.clone());

        let mut fleet = SimulatedFleet {
            memory,
            locator: ChunkLocator::new("real".to_owned()),
            locator_store: FleetStore::new(&store),
            clock: manual_clock,
            chain: ManifestChain::of(&store),
            planner: planner.with_poll_interval(HEARTBEAT_INTERVAL),
            simulated_workers: (1..workers).map(simulated_worker).collect(),
            manager,
            worker: worker.with_clock(clock),
        };
        (0..chunks).try_for_each(|_| fleet.seal())?;
        Ok(fleet)
    }

    /// Adds a chunk to the store.
    ///
    /// # Errors
    /// Those of the store.
    pub fn seal(&mut self) -> Outcome<()> {
        let chunk_index = self.chain.manifests().len() as u64;
        let digest = "01".repeat(32);
        let file = FileEntry {
            blake3: digest.clone(),
            bytes: FILE.len() as u64,
            kind: FileKind::Raw,
            rows: 1,
            sha256: SHA256.to_owned(),
        };

        let mut manifest = Manifest {
            chunk: String::new(),
            dataset: "d".to_owned(),
            files: BTreeMap::from([("records.parquet".to_owned(), file)]),
            first_block: chunk_index,
            first_transid: chunk_index + 1,
            gaps: Vec::new(),
            last_block: chunk_index,
            last_hash: None,
            last_record: digest,
            last_transid: chunk_index + 1,
            path: format!("chunks/{chunk_index}"),
            previous: self.chain.last().map(Manifest::digest),
            replaces: Vec::new(),
            sequence: chunk_index + 1,
            version: 1,
        };
        manifest.chunk = manifest.computed_id().ok_or("the manifest has no id")?.to_hex();

        let is_published = self.chain.publish(&manifest)?;
        if is_published { Ok(()) } else { Err("nobody else writes this store".into()) }
    }

    /// Simulates one heartbeat interval, which ends with one planning round. Returns how many requests the real
    /// worker sent.
    ///
    /// # Errors
    /// Those of the store and of the data manager.
    pub fn simulate_interval(&mut self) -> Outcome<u64> {
        let requests_before = self.memory.requests.load(Ordering::Relaxed);
        let interval = self.worker.step_interval();
        for _ in 0..HEARTBEAT_INTERVAL.as_secs() / interval.as_secs() {
            self.worker.step(Vec::new())?;
            for status in self.manager.statuses_unready().into_iter().filter(|status| status.is_wanted) {
                self.manager.wait_chunk(status.id, Duration::from_mins(1))?;
            }
            self.clock.advance(interval);
        }
        let requests = self.memory.requests.load(Ordering::Relaxed) - requests_before;
        self.run_planner()?;
        Ok(requests)
    }

    /// Discards the chunk locations, so that a benchmark can measure their memory.
    pub fn reset_locator(&mut self) {
        self.locator = ChunkLocator::new("real".to_owned());
        self.locator_store = FleetStore::new(self.chain.store());
    }

    /// Updates the chunk locations to the newest plan, as a worker that serves a bucket does. Returns how many
    /// requests that took.
    ///
    /// # Errors
    /// Those of the store.
    pub fn update_locator(&self) -> Outcome<u64> {
        let requests_before = self.memory.requests.load(Ordering::Relaxed);
        if let Some(plan) = self.worker.newest_plan() {
            self.locator.update(&self.locator_store, plan, |_| Ok(self.chain.store().clone()))?;
        }
        Ok(self.memory.requests.load(Ordering::Relaxed) - requests_before)
    }

    /// Writes the heartbeats of the simulated workers, and runs one planning round.
    fn run_planner(&mut self) -> Outcome<()> {
        let fleet_store = self.fleet_store();
        let plan = fleet_store.newer_plan(0)?.unwrap_or_default();
        let shares = fleet_store.shares(&plan)?;
        let workers = plan.workers.iter().zip(&shares);
        let chunks_by_worker: HashMap<&str, Ranges> = workers
            .map(|(worker, share)| (&*worker.name, share.keeps.first().cloned().unwrap_or_default()))
            .collect();

        for heartbeat in &mut self.simulated_workers {
            heartbeat.sequence += 1;
            let held = chunks_by_worker.get(&*heartbeat.name).cloned().unwrap_or_default();
            heartbeat.holds = BTreeMap::from([(URL.to_owned(), held)]);
            fleet_store.write_heartbeat(heartbeat)?;
        }
        self.planner.round()?;
        Ok(())
    }

    /// Drops the real worker, and returns the rest of the fleet, so that a benchmark can measure the worker's memory.
    pub fn without_worker(self) -> impl Sized {
        (self.chain, self.planner, self.simulated_workers)
    }

    /// Returns a new handle to the fleet's coordination objects.
    pub fn fleet_store(&self) -> FleetStore {
        FleetStore::new(self.chain.store())
    }
}

/// A store in memory that counts requests.
#[derive(Debug)]
struct MemoryStore {
    objects: Mutex<BTreeMap<String, (Bytes, SystemTime)>>,
    clock: Clock,
    requests: AtomicU64,
}

impl MemoryStore {
    /// Counts one request, and locks the objects for it.
    fn count_request(&self) -> MutexGuard<'_, BTreeMap<String, (Bytes, SystemTime)>> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        locked(&self.objects)
    }
}

impl Place for MemoryStore {
    fn put(&self, name: &str, bytes: Bytes) -> Result<(), chunk_store::Error> {
        self.count_request().insert(name.to_owned(), (bytes, self.clock.wall()));
        Ok(())
    }

    fn put_new(&self, name: &str, bytes: Bytes) -> Result<Created, chunk_store::Error> {
        let mut objects = self.count_request();
        if objects.contains_key(name) {
            return Ok(Created::Before);
        }
        objects.insert(name.to_owned(), (bytes, self.clock.wall()));
        Ok(Created::Now)
    }

    fn get(&self, name: &str, _: u64) -> Result<Option<Bytes>, chunk_store::Error> {
        Ok(self.count_request().get(name).map(|(bytes, _)| bytes.clone()))
    }

    fn list(&self, directory: &str, after: &str) -> Result<Vec<String>, chunk_store::Error> {
        let dated = self.list_dated(directory)?;
        Ok(dated.into_iter().map(|(name, _)| name).filter(|name| name.as_str() > after).collect())
    }

    fn list_dated(&self, directory: &str) -> Result<Vec<Dated>, chunk_store::Error> {
        let prefix = format!("{}/", directory.trim_end_matches('/'));
        let objects = self.count_request();
        let descendants = objects.range(prefix.clone()..).map_while(|(name, (_, written))| {
            name.strip_prefix(&prefix).map(|name| (name.to_owned(), Some(*written)))
        });
        Ok(descendants.filter(|(name, _)| !name.contains('/')).collect())
    }

    fn remove(&self, name: &str) -> Result<(), chunk_store::Error> {
        self.count_request().remove(name);
        Ok(())
    }
}

/// A data source that returns the same content for every file.
#[derive(Debug)]
struct ConstantSource;

impl DataSource for ConstantSource {
    fn fetch(&self, request: FetchRequest) -> BoxFuture<'_, Result<FetchResponse, SourceError>> {
        Box::pin(async move { Ok(FetchResponse::part_of(&Bytes::from_static(FILE), request.range)) })
    }
}
