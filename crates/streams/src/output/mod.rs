//! `Output`: the dataset that one plan makes of a stream: its chain of manifests, its unsealed head, and its sealer
//! if that runs here.

mod sealing;
mod seen;
mod settings;
mod upkeep;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use chunk_store::{Role, register};
use host::locked;
use rtrans::{Reader, TransId};
use sealer::{Dataset, Halt, LiveTables, Outlook, Plan, Scratch, Store, Upkeep};
use tokio::sync::Notify;

use crate::condition::Condition;
use crate::crash::unless_crashed;
use crate::error::Error;
use crate::file_check::FileCheck;
use crate::log::stream_log::StreamLog;
use crate::output::sealing::Running;
pub(crate) use crate::output::sealing::Turn;
use crate::output::seen::Seen;
pub use crate::output::settings::{Event, OutputSettings, PlanSource, Sealing, StoreSpace};
use crate::output::upkeep::Keeping;

/// How often a bucket is asked for new manifests if nothing here suggests that there are some: while the tables are
/// queried, and while they are not. Asking takes up to seven requests. A directory is asked at each look.
const REFRESH_EVERY: [Duration; 2] = [Duration::from_mins(1), Duration::from_mins(10)];

/// If the tables need the store, and it has been silent for so long, queries fail at once. Each would take a
/// thread while it waits.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// How often a query that waits checks whether it waits for a silent store.
const ASK_EVERY: Duration = Duration::from_secs(1);

/// The records that wait for a sealer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    /// The name of the dataset.
    pub dataset: String,
    /// How many records wait.
    pub records: u64,
    /// How long the first of them has waited.
    pub waits: Duration,
    /// How many records of the dataset fit no table.
    pub rejected: u64,
    /// How many values of a table that shapes itself are in no column.
    pub misfits: u64,
}

/// The dataset that one plan makes of a stream. Its methods block the thread.
#[derive(Debug)]
pub struct Output {
    log: Arc<StreamLog>,
    scratch: Scratch,
    settings: Mutex<OutputSettings>,
    /// The plan that the tables and the sealer both use. `None` until it could be read. With the revision of its source.
    plan: Mutex<Option<(Arc<Plan>, u64)>>,
    /// Locked while the store is opened, which takes no request.
    tables: Mutex<Option<Arc<Tables>>>,
    /// Locked for a whole step of the sealer.
    sealer: Mutex<Running>,
    /// How the plan in use wants its store to be looked after.
    upkeep: Mutex<Option<Upkeep>>,
    /// Locked for a whole step of the keeper.
    keeper: Mutex<Option<Keeping>>,
    has_upkeep: Notify,
    /// Tells its sealer of new settings, and those who wait of a new chunk.
    pub(crate) configured: Notify,
    pub(crate) sealed: Notify,
    /// Locked while the store is asked for files.
    files: Mutex<FileCheck>,
    seen: Mutex<Seen>,
}

/// The tables of one plan and one log.
#[derive(Debug)]
struct Tables {
    plan: Arc<Plan>,
    store: Store,
    /// Says which of the logs that were in the stream's home they belong to.
    generation: u64,
    live: LiveTables,
}

impl Output {
    pub(crate) fn new(log: &Arc<StreamLog>, scratch: &Scratch, settings: OutputSettings) -> Output {
        let (plan, tables, sealer, upkeep, keeper, has_upkeep, files, seen) = Default::default();
        Output {
            log: Arc::clone(log),
            scratch: scratch.clone(),
            settings: Mutex::new(settings),
            plan,
            tables,
            sealer,
            upkeep,
            keeper,
            has_upkeep,
            configured: Notify::new(),
            sealed: Notify::new(),
            files,
            seen,
        }
    }

    /// Returns its settings.
    pub fn settings(&self) -> OutputSettings {
        locked(&self.settings).clone()
    }

    /// Takes other settings, and reads the plan again. A plan that has not changed interrupts nothing.
    pub(crate) fn configure(&self, settings: OutputSettings) {
        *locked(&self.settings) = settings;
        // The plan before stays, and an output without one reports that.
        let _reported = self.read_plan();
        self.wake();
    }

    /// Lets its sealer and its keeper take a turn.
    pub(crate) fn wake(&self) {
        self.configured.notify_one();
        self.wake_keeper();
    }

    fn source(&self) -> Arc<dyn PlanSource> {
        Arc::clone(&locked(&self.settings).source)
    }

    /// Checks a changed plan before it takes the place of one whose tables work. Waits for the store.
    ///
    /// # Errors
    /// Those that the tables or the sealer would have with the new plan.
    pub fn expect_fit(&self, source: &dyn PlanSource) -> Result<(), sealer::Error> {
        let (Ok((tables, log)), Ok(plan)) = (self.tables(), source.plan()) else { return Ok(()) };
        let Some(known) = tables.live.outlook(&log).filter(|_| *tables.plan != plan) else { return Ok(()) };
        let (store, is_same_sealer) = (source.store(&plan)?, plan.consumer == tables.plan.consumer);
        let newer = LiveTables::new(plan, &store, &self.scratch, &self.log.clock);
        newer.refresh(&log)?;
        let is_empty = |outlook: &Outlook| outlook.dataset.chunks().is_empty();
        // The tables may not have seen a first chunk that was sealed a moment ago.
        let has_sealed = || {
            !is_empty(&known)
                || (tables.live.refresh(&log).is_ok()
                    && tables.live.outlook(&log).is_some_and(|now| !is_empty(&now)))
        };
        if is_same_sealer && newer.outlook(&log).as_ref().is_some_and(is_empty) && has_sealed() {
            let what = format!("{} has none of the chunks that were sealed so far", store.url());
            return Err(sealer::Error::plan("store", what));
        }
        Ok(())
    }

    fn read_plan(&self) -> Result<Arc<Plan>, sealer::Error> {
        let source = self.source();
        // The revision comes first, so that a change in between is read the next time.
        let (revision, read, upkeep) = (source.revision(), source.plan()?, source.upkeep()?);
        let mut plan = locked(&self.plan);
        if let Some((newer, _)) = plan.as_ref().filter(|(_, known)| *known > revision) {
            return Ok(Arc::clone(newer));
        }
        *locked(&self.upkeep) = upkeep;
        let same = plan.take().map(|(known, _)| known).filter(|known| **known == read);
        Ok(Arc::clone(&plan.insert((same.unwrap_or_else(|| Arc::new(read)), revision)).0))
    }

    /// Returns the plan in use.
    ///
    /// # Errors
    /// If it has never been readable.
    pub fn plan(&self) -> Result<Arc<Plan>, sealer::Error> {
        self.known_plan().map_or_else(|| self.read_plan(), Ok)
    }

    /// Returns the plan in use, without an attempt to read one that has never been readable.
    pub fn known_plan(&self) -> Option<Arc<Plan>> {
        let (plan, revision) = locked(&self.plan).clone()?;
        Some(if revision == self.source().revision() { plan } else { self.read_plan().unwrap_or(plan) })
    }

    /// Makes the plan's sealer a consumer of the log, wherever it runs.
    pub(crate) fn register(&self, log: &Reader) -> Result<(), Error> {
        let plan = self.plan().map_err(|cause| Error::Unplanned { plan: self.settings().name, cause })?;
        Ok(register(log, &plan.consumer, Role::Sealer)?)
    }

    fn tables(&self) -> Result<(Arc<Tables>, Reader), sealer::Error> {
        let (plan, opened) = (self.plan()?, self.log.opened()?);
        let mut known = locked(&self.tables);
        known.take_if(|tables| !Arc::ptr_eq(&tables.plan, &plan) || tables.generation != opened.generation);
        let tables = if let Some(tables) = &*known {
            Arc::clone(tables)
        } else {
            let store = self.source().store(&plan)?;
            let live = LiveTables::new(Plan::clone(&plan), &store, &self.scratch, &self.log.clock);
            Arc::clone(known.insert(Arc::new(Tables { plan, store, generation: opened.generation, live })))
        };
        Ok((tables, opened.reader.clone()))
    }

    /// Returns the plan in use, its store, and the log.
    ///
    /// # Errors
    /// If one of them cannot be opened.
    pub fn parts(&self) -> Result<(Arc<Plan>, Store, Reader), sealer::Error> {
        self.tables().map(|(tables, log)| (Arc::clone(&tables.plan), tables.store.clone(), log))
    }

    /// Returns the tables with every record that was acknowledged before this call.
    ///
    /// # Errors
    /// Those of [`LiveTables::snapshot`].
    pub fn snapshot(&self) -> Result<Dataset, sealer::Error> {
        let may_show = self.source().expect_may_show();
        let snapshot = self.for_query(|| self.tables().and_then(|(tables, log)| tables.live.snapshot(&log)));
        locked(&self.seen).is_queried = true;
        may_show.and_then(|()| self.source().expect_may_show()).and(snapshot)
    }

    /// Does work for a query once the plan is known to be current, and notes its failure.
    pub(crate) fn for_query<T>(
        &self,
        work: impl FnOnce() -> Result<T, sealer::Error>,
    ) -> Result<T, sealer::Error> {
        let (tables, _) = self.tables()?;
        self.expect_answer()?;
        // A look notes this too, but it may have to wait for its turn.
        let is_first = tables.live.needs_store() && locked(&self.seen).asked_since.is_none();
        if is_first {
            locked(&self.seen).asked_since = Some(self.now());
        }
        let done = self.source().expect_current().and_then(|()| work());
        let mut seen = locked(&self.seen);
        seen.load_failure = done.as_ref().err().cloned();
        seen.asked_since.take_if(|_| is_first);
        done
    }

    /// Waits for work that takes a snapshot, but not for a store that is silent.
    pub(crate) async fn unless_silent<T>(
        &self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let mut work = std::pin::pin!(work);
        loop {
            match tokio::time::timeout(ASK_EVERY, &mut work).await {
                Ok(done) => return done,
                Err(_) => self.expect_answer()?,
            }
        }
    }

    /// Fails if a snapshot needs the store, and the store has been silent for a while. It waits for nothing.
    fn expect_answer(&self) -> Result<(), sealer::Error> {
        let asked_since = locked(&self.seen).asked_since;
        if asked_since.is_some_and(|since| self.now().saturating_sub(since) > SILENCE_MAX)
            && self.needs_store()
        {
            let what = "the manifests are not read yet: the store is slow, or does not answer".to_owned();
            return Err(sealer::Error::Store { what, is_transient: true });
        }
        Ok(())
    }

    fn needs_store(&self) -> bool {
        self.tables
            .try_lock()
            .is_ok_and(|tables| tables.as_ref().is_none_or(|tables| tables.live.needs_store()))
    }

    /// Returns the names of the tables: those of the plan, and those of earlier plans if the store was read.
    pub(crate) fn table_names(&self) -> Result<Vec<String>, sealer::Error> {
        let plan = self.plan()?;
        let rejected = plan.auto_table().is_none().then_some("_rejected");
        let planned =
            plan.tables.iter().filter_map(|table| table.file.strip_suffix(".parquet")).chain(rejected);
        let mut names: BTreeSet<String> = planned.map(str::to_owned).collect();
        if let Some(outlook) = self.outlook() {
            names.extend(outlook.dataset.all_tables().map(str::to_owned));
        }
        Ok(names.into_iter().collect())
    }

    /// Returns its tables with their rows, as far as the last look has read them. It does not ask the store.
    pub fn rows(&self) -> Vec<(String, Option<u64>)> {
        let known = self.outlook().map(|outlook| outlook.dataset);
        let with_rows = |name: String| {
            let rows = known.as_ref().map(|dataset| dataset.rows(&name));
            (name, rows)
        };
        self.table_names().unwrap_or_default().into_iter().map(with_rows).collect()
    }

    /// Reads what is new in the store if there is a reason to, prepares the head, and notes what needs care.
    pub fn look(&self) {
        let looked = self.try_look();
        locked(&self.seen).failure = looked.err();
    }

    /// Like [`Output::look`], and notes a crash as a failure.
    pub(crate) fn take_look(&self) {
        let looked = unless_crashed(|| self.try_look());
        locked(&self.seen).failure = looked.err();
    }

    fn try_look(&self) -> Result<(), sealer::Error> {
        let is_first = self.needs_store();
        if is_first {
            locked(&self.seen).asked_since.get_or_insert(self.now());
        }
        let current = self.source().expect_current();
        locked(&self.seen).asked_since.take_if(|_| is_first);
        current.and_then(|()| self.tables()).and_then(|(tables, log)| self.look_at(&tables, &log))
    }

    fn look_at(&self, tables: &Tables, log: &Reader) -> Result<(), sealer::Error> {
        let Tables { plan, store, live, .. } = tables;
        let sealed = log.consumer_status(&plan.consumer)?.and_then(|sealer| sealer.position);
        let is_known = live
            .outlook(log)
            .is_some_and(|outlook| outlook.first_unsealed.is_none_or(|first| Some(first) > sealed));
        let (is_well, is_recent, is_sealing) = {
            let seen = locked(&self.seen);
            let every = if seen.is_queried { REFRESH_EVERY[0] } else { REFRESH_EVERY[1] };
            (
                seen.failure.is_none() && seen.missing.is_empty(),
                seen.refreshed_at.is_some_and(|at| self.now().saturating_sub(at) < every),
                seen.is_sealing(self.now()),
            )
        };
        let mut refreshed = Ok(());
        if !(is_known && is_well && is_recent) || store.url().starts_with("file:") {
            locked(&self.seen).asked_since = Some(self.now());
            refreshed = live.refresh(log).and_then(|()| self.check_files(tables, log));
            let mut seen = locked(&self.seen);
            (seen.asked_since, seen.refreshed_at, seen.is_queried) = (None, Some(self.now()), false);
        }
        // New chunks show what is rejected, so the records need not be read twice. A sealer may trim the records
        // meanwhile, and a failure that lasts also fails the next snapshot.
        let _left_to_snapshots = if is_sealing { live.tend_between_chunks(log) } else { live.tend(log) };
        if locked(&self.seen).load_failure.is_some() {
            drop(self.snapshot());
        }
        let is_elsewhere = self.settings().sealing == Sealing::Elsewhere;
        let due = is_elsewhere.then(|| (live.is_due(log), unsealed_bytes(plan, log, sealed)));
        let outlook = live.outlook(log);
        locked(&self.seen).note(outlook.as_ref(), due, self.now());
        // Another process may have sealed or merged chunks, or accepted a loss.
        let version = outlook.map(|outlook| outlook.dataset.version());
        if std::mem::replace(&mut locked(&self.seen).version, version) != version {
            self.wake_keeper();
        }
        refreshed
    }

    fn check_files(&self, tables: &Tables, log: &Reader) -> Result<(), sealer::Error> {
        let Some(outlook) = tables.live.outlook(log) else { return Ok(()) };
        let is_directory = tables.store.url().starts_with("file:");
        let missing = locked(&self.files).check(&tables.store, is_directory, outlook.dataset.chunks())?;
        locked(&self.seen).missing = missing;
        Ok(())
    }

    pub(crate) fn scratch(&self) -> &Scratch {
        &self.scratch
    }

    /// Returns the size of its chunks at the last look. It waits for nothing.
    pub(crate) fn sealed_bytes(&self) -> u64 {
        locked(&self.seen).sealed_bytes
    }

    /// Forgets the failures whose cause is gone. The next steps find those again that last.
    pub(crate) fn forget_failures(&self) {
        let mut seen = locked(&self.seen);
        (seen.failure, seen.load_failure, seen.sealer_failure, seen.upkeep_failure) =
            (None, None, None, None);
    }

    /// Lets the tables and the keeper read the store from its start. What they knew of a store that has lost files is wrong.
    pub(crate) fn forget_store(&self) {
        *locked(&self.tables) = None;
    }

    /// Reads what is new in the store.
    pub(crate) fn refresh(&self) -> Result<(), sealer::Error> {
        self.source().expect_current()?;
        self.tables().and_then(|(tables, log)| tables.live.refresh(&log))
    }

    /// Returns what was read of the tables so far. It does not ask the store.
    pub(crate) fn outlook(&self) -> Option<Outlook> {
        self.tables().ok().and_then(|(tables, log)| tables.live.outlook(&log))
    }

    /// Returns whether the last look found nothing wrong.
    pub(crate) fn is_well(&self) -> bool {
        let seen = locked(&self.seen);
        seen.failure.is_none() && seen.load_failure.is_none() && seen.missing.is_empty()
    }

    /// Returns whether the sealer has found that the log does not continue the store. It waits for nothing.
    pub(crate) fn has_other_history(&self) -> bool {
        matches!(self.sealer_failure(), Some(sealer::Error::Halted(Halt::LogDiffers { .. })))
    }

    pub(crate) fn misfits(&self) -> u64 {
        locked(&self.seen).misfits
    }

    /// Returns why the sealer in this process has failed, while it waits to begin again.
    pub fn sealer_failure(&self) -> Option<sealer::Error> {
        locked(&self.seen).sealer_failure.clone()
    }

    pub(crate) fn rejected(&self) -> u64 {
        locked(&self.seen).rejected.unwrap_or(0)
    }

    /// Returns what needs care, as far as the last looks and steps have shown it. It waits for nothing.
    pub(crate) fn conditions(&self) -> Vec<Condition> {
        let (settings, plan) = (self.settings(), self.known_plan());
        let dataset = plan.as_ref().map_or(settings.name.as_str(), |plan| &plan.dataset);
        locked(&self.seen).conditions(dataset, settings.sealing, self.needs_store(), self.now())
    }

    fn now(&self) -> Duration {
        self.log.clock.monotonic()
    }
}

/// Estimates the size of the next chunk from its first record.
fn unsealed_bytes(plan: &Plan, log: &Reader, sealed: Option<TransId>) -> u64 {
    let first = TransId::after(sealed).max(log.first_id());
    let records = log.next_id().get().saturating_sub(first.get()).min(plan.cut.records.unwrap_or(u64::MAX));
    let each = (records > 0).then(|| log.peek(first)).flatten().map_or(0, |record| record.len as u64);
    records.saturating_mul(each).min(plan.cut.bytes)
}
