//! `Output`: the dataset that one plan produces from a stream.
//!
//! An output owns the dataset's manifest chain and its head (the unsealed records). If the dataset is sealed in this
//! process, the output also owns the sealer and the keeper (the compactor, which also applies retention and erasure).

mod maintenance;
mod polling;
mod promotions;
mod sealing;
mod settings;
mod status;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use chunk_store::ManifestChain;
use chunk_store::{Role, register};
use host::locked;
use rtrans::{Reader, TransId};
use sealer::{Dataset, Halt, LiveTables, Plan, Scratch, SharedChain, Store, TableStatus, Upkeep};
use tokio::sync::Notify;

use crate::condition::Condition;
use crate::error::Error;
use crate::file_check::FileCheck;
use crate::id_set::IdSet;
use crate::log::stream_log::StreamLog;
use crate::output::maintenance::RunningKeeper;
pub(crate) use crate::output::sealing::NextStep;
use crate::output::sealing::SealerState;
pub use crate::output::settings::{OutputEvent, OutputSettings, PlanSource, SealingMode, StoreSpace};
use crate::output::status::OutputStatus;

/// Queries that need the store fail fast once it has been unresponsive for this long, because each waiting query would
/// occupy a thread.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// How often a waiting query checks whether the store has become unresponsive.
const STORE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The records that are waiting to be sealed into a dataset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    /// The name of the dataset.
    pub dataset: String,
    /// The number of unsealed records.
    pub records: u64,
    /// The age of the oldest unsealed record.
    pub age: Duration,
    /// The number of records that were rejected because they fit no table.
    pub rejected: u64,
    /// The number of misfits (type mismatches): values that fit no column of a table with an inferred schema.
    pub misfits: u64,
}

/// The dataset that one plan produces from a stream. Its methods block the thread.
#[derive(Debug)]
pub struct Output {
    log: Arc<StreamLog>,
    scratch: Scratch,
    settings: Mutex<OutputSettings>,
    /// The sealing plan that queries and the sealer share, with the revision number that its source (a plan file or the
    /// stream's metadata) had when it was read. `None` until the plan has been read.
    plan: Mutex<Option<(Arc<Plan>, u64)>>,
    /// The open tables, or `None` before their first use. Locked while the store is opened, which needs no network
    /// request.
    tables: Mutex<Option<Arc<Tables>>>,
    /// Locked for a whole step of the sealer.
    sealer: Mutex<SealerState>,
    /// The plan's maintenance settings (compaction and retention), if it has any.
    maintenance: Mutex<Option<Upkeep>>,
    /// Locked for a whole step of the keeper.
    keeper: Mutex<Option<RunningKeeper>>,
    maintenance_due: Notify,
    /// Wakes the sealer task after a settings change.
    pub(crate) configured: Notify,
    /// Notifies waiters that a chunk was sealed.
    pub(crate) sealed: Notify,
    /// The state of the periodic check that the chunks' data files exist in the store. Locked while a check runs.
    file_check: Mutex<FileCheck>,
    status: Mutex<OutputStatus>,
    /// Notified when a column was promoted.
    promoted: Condvar,
}

/// The queryable state (sealed chunks and unsealed records) of an `Output`. It is valid for one plan and one log.
#[derive(Debug)]
struct Tables {
    plan: Arc<Plan>,
    store: Store,
    /// How many times the log had been replaced when these tables were opened. They are reopened if that count changes.
    generation: u64,
    live: LiveTables,
    /// What the sealer, the keeper and `live` share. `None` unless this process owns the store.
    shared: Option<SharedChain>,
}

impl Output {
    pub(crate) fn new(log: &Arc<StreamLog>, scratch: &Scratch, settings: OutputSettings) -> Output {
        Output {
            log: Arc::clone(log),
            scratch: scratch.clone(),
            settings: Mutex::new(settings),
            plan: Mutex::default(),
            tables: Mutex::default(),
            sealer: Mutex::default(),
            maintenance: Mutex::default(),
            keeper: Mutex::default(),
            maintenance_due: Notify::new(),
            configured: Notify::new(),
            sealed: Notify::new(),
            file_check: Mutex::default(),
            status: Mutex::default(),
            promoted: Condvar::new(),
        }
    }

    /// Returns the output's settings.
    pub fn settings(&self) -> OutputSettings {
        locked(&self.settings).clone()
    }

    /// Applies new settings, and reloads the plan. An unchanged plan does not interrupt the sealer or the keeper.
    pub(crate) fn configure(&self, settings: OutputSettings) {
        *locked(&self.settings) = settings;
        // If the plan cannot be reloaded, the previous one stays in use. An output without any plan reports the error
        // as a health condition.
        let _reported = self.read_plan();
        self.wake();
    }

    /// Wakes the sealer task and the maintenance task.
    pub(crate) fn wake(&self) {
        self.configured.notify_one();
        self.wake_keeper();
    }

    fn source(&self) -> Arc<dyn PlanSource> {
        Arc::clone(&locked(&self.settings).source)
    }

    /// Validates a changed plan before it replaces a working one. Blocks on the store.
    ///
    /// # Errors
    /// Those that the tables or the sealer would have with the new plan.
    pub fn validate_plan(&self, source: &dyn PlanSource) -> Result<(), sealer::Error> {
        let (Ok((tables, log)), Ok(plan)) = (self.tables(), source.plan()) else { return Ok(()) };
        let Some(current) = tables.live.table_status(&log) else { return Ok(()) };
        let plan = Plan { upkeep: None, ..plan };
        if *tables.plan == plan {
            return Ok(());
        }
        let store = source.store(&plan)?;
        let is_same_sealer = plan.consumer == tables.plan.consumer;
        let newer = LiveTables::new(plan, &store, &self.scratch, &self.log.clock);
        newer.refresh(&log)?;
        let is_empty = |table_status: &TableStatus| table_status.dataset.shared_chunks().is_empty();
        // The tables of the old plan may not have seen a first chunk that was sealed a moment ago, so refresh them
        // before concluding that nothing has been sealed.
        let has_sealed = || {
            !is_empty(&current)
                || (tables.live.refresh(&log).is_ok()
                    && tables.live.table_status(&log).is_some_and(|now| !is_empty(&now)))
        };
        if is_same_sealer && newer.table_status(&log).as_ref().is_some_and(is_empty) && has_sealed() {
            let message = format!("{} has none of the chunks that were sealed so far", store.url());
            return Err(sealer::Error::plan("store", message));
        }
        Ok(())
    }

    fn read_plan(&self) -> Result<Arc<Plan>, sealer::Error> {
        let source = self.source();
        // Read the source's revision number before its plan. If the plan changes in between, the cached revision is
        // outdated, which causes another reload.
        let revision = source.revision();
        let mut loaded = source.plan()?;
        // Other maintenance settings need no other tables.
        let maintenance = loaded.upkeep.take();
        let mut cached = locked(&self.plan);
        if let Some((newer, cached_revision)) = &*cached
            && *cached_revision > revision
        {
            return Ok(Arc::clone(newer));
        }
        *locked(&self.maintenance) = maintenance;
        // An unchanged plan keeps its `Arc`, because the tables are reopened when the pointer changes.
        let plan = match cached.take() {
            Some((previous, _)) if *previous == loaded => previous,
            _ => Arc::new(loaded),
        };
        *cached = Some((Arc::clone(&plan), revision));
        Ok(plan)
    }

    /// Returns the plan in use.
    ///
    /// # Errors
    /// Fails if the plan has never been readable.
    pub fn plan(&self) -> Result<Arc<Plan>, sealer::Error> {
        match self.known_plan() {
            Some(plan) => Ok(plan),
            None => self.read_plan(),
        }
    }

    /// Returns the sealing plan in use, and reloads it if its source (a plan file or the stream's metadata) has
    /// changed. Returns `None`, without retrying, if the plan has never been readable.
    pub fn known_plan(&self) -> Option<Arc<Plan>> {
        let (plan, revision) = locked(&self.plan).clone()?;
        Some(if revision == self.source().revision() { plan } else { self.read_plan().unwrap_or(plan) })
    }

    /// Registers the plan's sealer as a consumer of the log, even if the sealer runs in another process.
    pub(crate) fn register(&self, log: &Reader) -> Result<(), Error> {
        let plan =
            self.plan().map_err(|cause| Error::PlanUnreadable { plan: self.settings().name, cause })?;
        Ok(register(log, &plan.consumer, Role::Sealer)?)
    }

    fn tables(&self) -> Result<(Arc<Tables>, Reader), sealer::Error> {
        let plan = self.plan()?;
        let opened = self.log.opened()?;
        let mut cached = locked(&self.tables);
        cached.take_if(|tables| !Arc::ptr_eq(&tables.plan, &plan) || tables.generation != opened.generation);
        let tables = if let Some(tables) = &*cached {
            Arc::clone(tables)
        } else {
            let store = self.source().store(&plan)?;
            let shared = self.source().owns_store().then(SharedChain::default);
            let mut live = LiveTables::new(Plan::clone(&plan), &store, &self.scratch, &self.log.clock);
            if let Some(shared) = &shared {
                live = live.sharing(shared);
            }
            let tables = Tables { plan, store, generation: opened.generation, live, shared };
            Arc::clone(cached.insert(Arc::new(tables)))
        };
        Ok((tables, opened.reader.clone()))
    }

    /// Returns the plan in use, its store, and a reader of the log.
    ///
    /// # Errors
    /// Fails if any of the three cannot be opened.
    pub fn plan_store_and_log(&self) -> Result<(Arc<Plan>, Store, Reader), sealer::Error> {
        let (tables, log) = self.tables()?;
        Ok((Arc::clone(&tables.plan), tables.store.clone(), log))
    }

    /// Returns the tables with every record that was acknowledged before this call.
    ///
    /// # Errors
    /// Those of [`LiveTables::snapshot`]. Also fails if erased rows have reappeared.
    pub fn snapshot(&self) -> Result<Dataset, sealer::Error> {
        let readable_before = self.source().ensure_readable();
        let snapshot = self.for_query(|| {
            let (tables, log) = self.tables()?;
            let first_in_log = log.first_id().get();
            // Read before the snapshot, so that an erasure that finishes meanwhile does not fail the query.
            let erased = self.source().erased_records();
            Ok((tables.live.snapshot(&log)?, first_in_log, erased))
        });
        locked(&self.status).record_query(self.now());
        readable_before?;
        self.source().ensure_readable()?;
        let (snapshot, first_in_log, erased) = snapshot?;
        // `ensure_readable` fails only while a request to remove reappeared rows is pending. A snapshot can have such
        // rows before that request is made, and can outlast it.
        if !ranges_with_erased_rows(&snapshot, first_in_log, &erased?).is_empty() {
            let reason = "the table has lost sealed records, and some of them are erased";
            return Err(Error::unavailable(reason).into_sealer_error());
        }
        Ok(snapshot)
    }

    /// Runs `work` for a query after confirming that the plan is current, and records a failure for the health report.
    pub(crate) fn for_query<T>(
        &self,
        work: impl FnOnce() -> Result<T, sealer::Error>,
    ) -> Result<T, sealer::Error> {
        let (tables, _) = self.tables()?;
        self.ensure_store_responsive()?;
        // Record when this query began to wait for the store, so that a hung store is detected. The background poll for
        // new manifests records its own wait too, but it may still be queued behind the concurrency limit for
        // background tasks.
        let starts_wait = tables.live.needs_store() && locked(&self.status).waiting_since.is_none();
        if starts_wait {
            locked(&self.status).waiting_since = Some(self.now());
        }
        let result = self.source().ensure_current().and_then(|()| work());
        let mut status = locked(&self.status);
        status.snapshot_failure = result.as_ref().err().cloned();
        if starts_wait {
            status.waiting_since = None;
        }
        result
    }

    /// Awaits `work`, which takes a snapshot, but fails early if the store is unresponsive.
    pub(crate) async fn fail_fast_if_unresponsive<T>(
        &self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let mut work = std::pin::pin!(work);
        loop {
            match tokio::time::timeout(STORE_CHECK_INTERVAL, &mut work).await {
                Ok(result) => return result,
                Err(_) => self.ensure_store_responsive()?,
            }
        }
    }

    /// Fails if a snapshot needs the store and the store has been unresponsive for too long. Does not block.
    fn ensure_store_responsive(&self) -> Result<(), sealer::Error> {
        let waiting_since = locked(&self.status).waiting_since;
        if waiting_since.is_some_and(|since| self.now().saturating_sub(since) > STORE_TIMEOUT)
            && self.needs_store()
        {
            let what =
                "the manifests have not been read yet: the store is slow, or does not respond".to_owned();
            return Err(sealer::Error::Store { what, is_transient: true });
        }
        Ok(())
    }

    fn needs_store(&self) -> bool {
        self.tables
            .try_lock()
            .is_ok_and(|tables| tables.as_ref().is_none_or(|tables| tables.live.needs_store()))
    }

    /// Returns the table names of the plan, plus those of earlier plans if the store has been read.
    pub(crate) fn table_names(&self) -> Result<Vec<String>, sealer::Error> {
        let plan = self.plan()?;
        let rejected = plan.auto_table().is_none().then_some("_rejected");
        let planned =
            plan.tables.iter().filter_map(|table| table.file.strip_suffix(".parquet")).chain(rejected);
        let mut names: BTreeSet<String> = planned.map(str::to_owned).collect();
        if let Some(table_status) = self.table_status() {
            names.extend(table_status.dataset.all_tables().map(str::to_owned));
        }
        Ok(names.into_iter().collect())
    }

    /// Returns each table's name and row count as of the last poll for new manifests. Does not contact the store.
    pub fn row_counts(&self) -> Vec<(String, Option<u64>)> {
        let cached = self.table_status().map(|table_status| table_status.dataset);
        let with_rows = |name: String| {
            let rows = cached.as_ref().map(|dataset| dataset.rows(&name));
            (name, rows)
        };
        self.table_names().unwrap_or_default().into_iter().map(with_rows).collect()
    }

    pub(crate) fn scratch(&self) -> &Scratch {
        &self.scratch
    }

    /// Returns the total size of the chunks as of the last poll for new manifests. Does not block.
    pub(crate) fn sealed_bytes(&self) -> u64 {
        locked(&self.status).sealed_bytes
    }

    /// Clears the failures recorded for the health report. The background tasks and queries record again any failure
    /// that persists.
    pub(crate) fn clear_failures(&self) {
        let mut status = locked(&self.status);
        status.poll_failure = None;
        status.snapshot_failure = None;
        status.sealer_failure = None;
        status.maintenance_failure = None;
    }

    /// Makes the tables and the keeper reread the store from scratch. Their cached state is invalid once the store has
    /// lost files.
    pub(crate) fn invalidate_tables(&self) {
        *locked(&self.tables) = None;
    }

    /// Reads new manifests from the store.
    pub(crate) fn refresh(&self) -> Result<(), sealer::Error> {
        self.source().ensure_current()?;
        let (tables, log) = self.tables()?;
        tables.live.refresh(&log)
    }

    /// Like [`Output::refresh`]. Returns the manifests if all of them were read just now, so that none can be outdated.
    pub(crate) fn refresh_and_share(&self) -> Result<Option<ManifestChain>, sealer::Error> {
        self.source().ensure_current()?;
        let (tables, log) = self.tables()?;
        let is_first_read = tables.live.chain().last().is_none();
        tables.live.refresh(&log)?;
        Ok(is_first_read.then(|| tables.live.chain()))
    }

    /// Returns what is cached about the dataset besides its rows, such as its chunks and its first unsealed record.
    /// Does not contact the store.
    pub(crate) fn table_status(&self) -> Option<TableStatus> {
        let (tables, log) = self.tables().ok()?;
        tables.live.table_status(&log)
    }

    /// Returns whether the last poll for new manifests and the last query snapshot succeeded, and no data file is known
    /// to be missing.
    pub(crate) fn is_healthy(&self) -> bool {
        let status = locked(&self.status);
        status.poll_failure.is_none() && status.snapshot_failure.is_none() && status.missing_files.is_empty()
    }

    /// Returns whether the sealer found that the log has diverged from the store. Does not block.
    pub(crate) fn has_diverged(&self) -> bool {
        matches!(self.sealer_failure(), Some(sealer::Error::Halted(Halt::LogDiffers { .. })))
    }

    pub(crate) fn misfits(&self) -> u64 {
        locked(&self.status).misfits
    }

    /// Returns the error that stopped this process's sealer, while the sealer waits to restart.
    pub fn sealer_failure(&self) -> Option<sealer::Error> {
        locked(&self.status).sealer_failure.clone()
    }

    pub(crate) fn rejected(&self) -> u64 {
        locked(&self.status).rejected.unwrap_or(0)
    }

    /// Returns the health conditions that the manifest poll, the sealer and the compactor last recorded. Does not
    /// block.
    pub(crate) fn conditions(&self) -> Vec<Condition> {
        let settings = self.settings();
        let plan = self.known_plan();
        let dataset = plan.as_ref().map_or(settings.name.as_str(), |plan| &plan.dataset);
        locked(&self.status).conditions(dataset, settings.sealing, self.needs_store(), self.now())
    }

    fn now(&self) -> Duration {
        self.log.clock.monotonic()
    }
}

/// Returns the id ranges in which `dataset` has rows of `erased` records: its chunks with more rows than records that are
/// not erased, and its unsealed records if one of them is erased. Reads no chunk.
pub(crate) fn ranges_with_erased_rows(
    dataset: &Dataset,
    first_in_log: u64,
    erased: &IdSet,
) -> Vec<Range<u64>> {
    let mut ranges = Vec::new();
    let Some(last_erased) = erased.last() else { return ranges };
    for chunk in dataset.shared_chunks().iter().filter(|chunk| chunk.first_transid <= last_erased) {
        let ids = chunk.first_transid..chunk.last_transid + 1;
        let rows: u64 = chunk.files.values().map(|file| file.rows).sum();
        if rows + erased.count_in(ids.clone()) > ids.end - ids.start {
            ranges.push(ids);
        }
    }
    let first_unsealed = first_in_log.max(dataset.last_sealed() + 1);
    if last_erased >= first_unsealed {
        ranges.push(first_unsealed..u64::MAX);
    }
    ranges
}

/// Estimates the size of the next chunk from its first record.
fn unsealed_bytes(plan: &Plan, log: &Reader, sealed: Option<TransId>) -> u64 {
    let first = TransId::after(sealed).max(log.first_id());
    let records = log.next_id().get().saturating_sub(first.get()).min(plan.cut.records.unwrap_or(u64::MAX));
    if records == 0 {
        return 0;
    }
    let record_bytes = log.peek(first).map_or(0, |record| record.len as u64);
    records.saturating_mul(record_bytes).min(plan.cut.bytes)
}
