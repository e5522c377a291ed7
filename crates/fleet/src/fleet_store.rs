//! `FleetStore`: reads and writes the objects through which a fleet coordinates. Workers write heartbeats. A
//! *planner* reads them, and publishes numbered *plans*, which assign each worker its *share* of the chunks.
//!
//! | Object | Content | Written by |
//! |---|---|---|
//! | `fleet/workers/NAME.json` | a heartbeat | that worker, periodically |
//! | `fleet/planners/last.json` | the planner status | a planner, after each poll |
//! | `fleet/leaving/NAME` | a drain request | an operator |
//! | `fleet/paused/NAME` | a pause request | an operator |
//! | `fleet/wishes.json` | the replication rules | an operator, or the first planner |
//! | `fleet/shares/PLAN/NAME-DIGEST.json` | one worker's share | a planner, before the plan |
//! | `fleet/shares/PLAN/changes-DIGEST.json` | all changes of a plan | a planner, before the plan |
//! | `fleet/plans/PLAN.json` | a plan | a planner, with a conditional put: the first writer wins |

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, SystemTime};

use chunk_store::{Created, Dated, Error, Place, Store};
use host::locked;
use serde::de::DeserializeOwned;

use crate::documents::{
    Heartbeat, Plan, PlanChanges, PlannedWorker, PlannerStatus, ReplicationRule, ReplicationRules, Share,
    ShareId, decode, encode,
};

const WORKERS: &str = "fleet/workers";
const PLANNERS: &str = "fleet/planners";
const PLANNER_STATUS: &str = "last.json";
const LEAVING: &str = "fleet/leaving";
const PAUSED: &str = "fleet/paused";
const REPLICATION_RULES: &str = "fleet/wishes.json";
const PLANS: &str = "fleet/plans";
const SHARES: &str = "fleet/shares";

/// Replaces the worker name in the object name of a plan's changes. A worker with this name causes no conflict,
/// because the digests differ.
const CHANGES: &str = "changes";

/// The maximum size of a document. A share of a million chunks takes 8 MB.
const DOCUMENT_BYTES_MAX: u64 = 64 << 20;

/// A reader polls for the next plan with a GET, and lists the plans only once per this many misses, because a LIST
/// costs ten times as much. The listing helps a reader that is so far behind that its next plan was deleted.
const MISSES_PER_LISTING: u32 = 512;

/// How many plans are retained. This gives a reader hours to read the next plan before it is deleted.
const PLANS_KEPT: u64 = 256;

/// The newest object's modification time serves as the store's current time, unless it is older than this. Workers
/// write a heartbeat every 30 s by default.
const NEWEST_AGE_MAX: Duration = Duration::from_mins(1);

/// The maximum number of concurrent requests.
const REQUESTS_MAX: usize = 32;

/// The coordination objects of a fleet. Methods that access the store block the thread.
#[derive(Clone, Debug)]
pub struct FleetStore {
    store: Store,
    /// Counts the GETs that found no next plan.
    plan_misses: Arc<AtomicU32>,
    /// A cache of the shares of the last plan read, by object name. The next plan reuses most of them.
    shares: Arc<Mutex<HashMap<String, Arc<Share>>>>,
}

/// An operator's request concerning one worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperatorRequest {
    /// Move all of the worker's chunks to other workers.
    Drain,
    /// Let the worker go down for maintenance without moving its chunks.
    Pause,
}

impl OperatorRequest {
    fn directory(self) -> &'static str {
        match self {
            OperatorRequest::Drain => LEAVING,
            OperatorRequest::Pause => PAUSED,
        }
    }
}

/// A worker's last heartbeat, and its age.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkerStatus {
    /// The last heartbeat.
    pub heartbeat: Heartbeat,
    /// The time since the heartbeat was written, by the store's clock.
    pub age: Duration,
}

impl FleetStore {
    /// Returns a handle to the fleet objects in a store.
    pub fn new(store: &Store) -> FleetStore {
        FleetStore { store: store.clone(), plan_misses: Arc::default(), shares: Arc::default() }
    }

    /// Returns the URL of the store.
    pub fn url(&self) -> &str {
        self.store.url()
    }

    fn backend(&self) -> &dyn Place {
        self.store.place()
    }

    fn read<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, Error> {
        let bytes = self.backend().get(name, DOCUMENT_BYTES_MAX)?;
        bytes.map(|bytes| decode(name, &bytes)).transpose()
    }

    /// Returns the last heartbeat of every worker, sorted by name. Ages are relative to the newest heartbeat, or to
    /// `now` if all heartbeats are old.
    ///
    /// # Errors
    /// [`Error::Store`]; [`Error::Damaged`] if a heartbeat is invalid.
    pub fn worker_statuses(&self, now: SystemTime) -> Result<Vec<WorkerStatus>, Error> {
        let listing = self.backend().list_dated(WORKERS)?;
        let statuses = map_concurrently(&listing, |(object, written)| {
            let name = format!("{WORKERS}/{object}");
            // The worker may have been removed since the listing.
            let Some(heartbeat) = self.read::<Heartbeat>(&name)? else { return Ok(None) };
            if *object != format!("{}.json", heartbeat.name) {
                return Err(Error::damaged(
                    name,
                    format!("it belongs to another worker, {:?}", heartbeat.name),
                ));
            }
            Ok(Some(WorkerStatus { age: age(&listing, *written, now), heartbeat }))
        });
        Ok(statuses?.into_iter().flatten().collect())
    }

    /// Returns the age of every worker's heartbeat. This needs only a listing: one request per thousand workers.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub fn heartbeat_ages(&self, now: SystemTime) -> Result<Vec<Duration>, Error> {
        let listing = self.backend().list_dated(WORKERS)?;
        Ok(listing.iter().map(|(_, written)| age(&listing, *written, now)).collect())
    }

    /// Returns the last heartbeat of one worker.
    ///
    /// # Errors
    /// Those of [`FleetStore::worker_statuses`].
    pub fn heartbeat_of(&self, worker: &str) -> Result<Option<Heartbeat>, Error> {
        self.read(&format!("{WORKERS}/{worker}.json"))
    }

    /// Writes a worker's heartbeat.
    ///
    /// # Errors
    /// [`Error::Store`]; [`Error::Plan`] if the worker's name is invalid.
    pub fn write_heartbeat(&self, heartbeat: &Heartbeat) -> Result<(), Error> {
        ensure_valid_name(&heartbeat.name)?;
        self.backend().put(&format!("{WORKERS}/{}.json", heartbeat.name), encode(heartbeat).into())
    }

    /// Returns the last published planner status, or `None` if no planner has published one yet.
    ///
    /// # Errors
    /// Those of [`FleetStore::worker_statuses`].
    pub fn planner_status(&self) -> Result<Option<PlannerStatus>, Error> {
        self.read(&format!("{PLANNERS}/{PLANNER_STATUS}"))
    }

    /// Returns the age of the planner status, by the store's clock. `now` is used as in
    /// [`FleetStore::worker_statuses`].
    ///
    /// # Errors
    /// [`Error::Store`].
    pub fn planner_status_age(&self, now: SystemTime) -> Result<Duration, Error> {
        let mut listing = self.backend().list_dated(PLANNERS)?;
        let workers = self.backend().list_dated(WORKERS)?;
        let status_written_at =
            listing.iter().find(|(name, _)| name == PLANNER_STATUS).and_then(|(_, written)| *written);
        listing.extend(workers);
        Ok(age(&listing, status_written_at, now))
    }

    pub(crate) fn write_planner_status(&self, planner_status: &PlannerStatus) -> Result<(), Error> {
        self.backend().put(&format!("{PLANNERS}/{PLANNER_STATUS}"), encode(planner_status).into())
    }

    /// Returns the replication rules, or `None` if they were never set.
    ///
    /// # Errors
    /// Those of [`FleetStore::worker_statuses`].
    pub fn replication_rules(&self) -> Result<Option<Vec<ReplicationRule>>, Error> {
        Ok(self.read::<ReplicationRules>(REPLICATION_RULES)?.map(|rules| rules.copies))
    }

    /// Sets the replication rules for all planners.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub fn set_replication_rules(&self, copies: &[ReplicationRule]) -> Result<(), Error> {
        self.backend()
            .put(REPLICATION_RULES, encode(&ReplicationRules { version: 1, copies: copies.to_vec() }).into())
    }

    /// Sets the replication rules, unless the store already has some.
    pub(crate) fn init_replication_rules(&self, copies: &[ReplicationRule]) -> Result<(), Error> {
        let rules = ReplicationRules { version: 1, copies: copies.to_vec() };
        self.backend().put_new(REPLICATION_RULES, encode(&rules).into()).map(drop)
    }

    /// Returns the names of the workers for which an operator has set this request.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub fn workers_with_request(&self, request: OperatorRequest) -> Result<BTreeSet<String>, Error> {
        Ok(self.backend().list(request.directory(), "")?.into_iter().collect())
    }

    /// Sets or clears an operator's request for a worker.
    ///
    /// # Errors
    /// [`Error::Store`]; [`Error::Plan`] if the worker's name is invalid.
    pub fn set_request(&self, request: OperatorRequest, worker: &str, is_set: bool) -> Result<(), Error> {
        ensure_valid_name(worker)?;
        let name = format!("{}/{worker}", request.directory());
        if is_set { self.backend().put(&name, "\n".into()) } else { self.backend().remove(&name) }
    }

    /// Deletes the heartbeat and the operator requests of a worker that will not return.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub(crate) fn remove_worker(&self, worker: &str) -> Result<(), Error> {
        self.backend().remove(&format!("{WORKERS}/{worker}.json"))?;
        self.backend().remove(&format!("{PAUSED}/{worker}"))?;
        self.backend().remove(&format!("{LEAVING}/{worker}"))
    }

    /// Returns the newest plan if its number is higher than `after`. Pass 0 to get the newest plan in any case.
    ///
    /// # Errors
    /// [`Error::Store`]; [`Error::Damaged`].
    pub fn newer_plan(&self, after: u64) -> Result<Option<Plan>, Error> {
        let mut newest = self.next_plan(after)?;
        while let Some(plan) = &newest {
            let Some(next) = self.next_plan(plan.number)? else { break };
            newest = Some(next);
        }
        Ok(newest)
    }

    /// Returns the plan that follows number `after`, without checking for later ones. Returns the newest plan instead
    /// if `after` is 0, or if a listing shows that the following plan was deleted.
    ///
    /// # Errors
    /// Those of [`FleetStore::newer_plan`].
    pub fn next_plan(&self, after: u64) -> Result<Option<Plan>, Error> {
        let mut next_number = after + 1;
        if after == 0 {
            // Old plans are deleted, so the first numbers may be missing.
            let Some(newest_number) =
                self.backend().list(PLANS, "")?.iter().filter_map(|name| number_of(name)).max()
            else {
                return Ok(None);
            };
            next_number = newest_number;
        }

        let next_plan = self.read::<Plan>(&plan_name(next_number))?;
        if let Some(plan) = next_plan.as_ref().filter(|plan| plan.number != next_number) {
            return Err(Error::damaged(
                plan_name(next_number),
                format!("it identifies itself as plan {}", plan.number),
            ));
        }

        let is_listing_due = || {
            after > 0 && self.plan_misses.fetch_add(1, Ordering::Relaxed).is_multiple_of(MISSES_PER_LISTING)
        };
        if next_plan.is_none()
            && is_listing_due()
            && self.backend().list(PLANS, &format!("{after:020}.json"))?.len() > 1
        {
            // The next plan was already deleted, so skip to the newest one.
            return self.next_plan(0);
        }
        Ok(next_plan)
    }

    /// Returns the share of each worker in a plan, in the plan's order. Shares that are unchanged since the last call
    /// come from the cache.
    ///
    /// # Errors
    /// Those of [`FleetStore::share`].
    pub fn shares(&self, plan: &Plan) -> Result<Vec<Arc<Share>>, Error> {
        self.shares_of(plan, &plan.workers.iter().collect::<Vec<_>>(), &BTreeMap::new())
    }

    /// Returns the shares of some of a plan's workers. `shares_already_read` has shares that the caller has already read, by worker
    /// name.
    pub(crate) fn shares_of(
        &self,
        plan: &Plan,
        workers: &[&PlannedWorker],
        shares_already_read: &BTreeMap<String, Share>,
    ) -> Result<Vec<Arc<Share>>, Error> {
        let cached = locked(&self.shares).clone();
        let shares = map_concurrently(workers, |worker| {
            let name = worker.share.as_ref().map_or_default(|share| share_name(&worker.name, share));
            let share = match (cached.get(&name), shares_already_read.get(&worker.name)) {
                (Some(share), _) => Arc::clone(share),
                (None, Some(share)) => Arc::new(share.clone()),
                (None, None) => Arc::new(self.share(plan, worker)?),
            };
            Ok((name, share))
        })?;

        let named = shares.iter().filter(|(name, _)| !name.is_empty()).cloned();
        *locked(&self.shares) = named.collect();
        Ok(shares.into_iter().map(|(_, share)| share).collect())
    }

    /// Returns the share of a worker in a plan.
    ///
    /// # Errors
    /// [`Error::Store`]; [`Error::Damaged`] if the share is missing, or does not match the plan.
    pub fn share(&self, plan: &Plan, worker: &PlannedWorker) -> Result<Share, Error> {
        let Some(share_id) = &worker.share else { return Ok(Share::empty(plan.stores.len())) };
        let object = share_name(&worker.name, share_id);
        let bytes = self.backend().get(&object, DOCUMENT_BYTES_MAX)?;
        let bytes =
            bytes.ok_or_else(|| Error::damaged(&object, "it is missing, although a plan refers to it"))?;

        let is_intact = digest(&bytes) == share_id.digest;
        let share: Option<Share> = is_intact.then(|| decode(&object, &bytes)).transpose()?;
        share
            .filter(|share| {
                share.keeps.len() <= plan.stores.len() && share.hands_over.len() == share.keeps.len()
            })
            .ok_or_else(|| Error::damaged(object, "it differs from the object that the plan refers to"))
    }

    /// Writes a share. It has no effect until a plan that refers to it is published.
    pub(crate) fn write_share(&self, plan: u64, worker: &str, share: &Share) -> Result<ShareId, Error> {
        let bytes = encode(share);
        let share_id = ShareId { plan, digest: digest(&bytes) };
        self.backend().put(&share_name(worker, &share_id), bytes.into())?;
        Ok(share_id)
    }

    /// Writes the changes of a plan that is not published yet, and returns their digest. Writes nothing and returns
    /// `None` if the changes are empty, or too large for one object.
    pub(crate) fn write_changes(&self, plan: u64, changes: &PlanChanges) -> Result<Option<String>, Error> {
        let bytes = encode(changes);
        let is_empty = changes.shares.is_empty() && changes.chunks.is_empty();
        if is_empty || bytes.len() as u64 > DOCUMENT_BYTES_MAX {
            return Ok(None);
        }
        let share_id = ShareId { plan, digest: digest(&bytes) };
        self.backend().put(&share_name(CHANGES, &share_id), bytes.into())?;
        Ok(Some(share_id.digest))
    }

    /// Returns the changes of a plan, or `None` if they are not stored as one object.
    ///
    /// # Errors
    /// [`Error::Store`]; [`Error::Damaged`] if the object does not match the plan's digest.
    pub fn changes(&self, plan: &Plan) -> Result<Option<PlanChanges>, Error> {
        let Some(expected_digest) = &plan.changes else { return Ok(None) };
        let object = share_name(CHANGES, &ShareId { plan: plan.number, digest: expected_digest.clone() });
        let Some(bytes) = self.backend().get(&object, DOCUMENT_BYTES_MAX)? else { return Ok(None) };
        if digest(&bytes) != *expected_digest {
            return Err(Error::damaged(object, "it differs from the object that the plan refers to"));
        }
        decode(&object, &bytes).map(Some)
    }

    /// Writes a plan unless its number is taken. This conditional put is the commit point. Returns whether the store
    /// now has this plan.
    pub(crate) fn publish(&self, plan: &Plan) -> Result<bool, Error> {
        let name = plan_name(plan.number);
        let put = self.backend().put_new(&name, encode(plan).into());
        if let Ok(Created::Now) = put {
            self.remove_old_plan(plan.number);
            return Ok(true);
        }

        // Either another planner won, or the put succeeded and its response was lost. The stored plan tells which.
        match (self.read::<Plan>(&name)?, put) {
            (Some(stored), _) => Ok(stored == *plan),
            (None, Err(error)) => Err(error),
            (None, Ok(_)) => Ok(false),
        }
    }

    /// Deletes the plan that has just left the retention window, and the shares that no later plan refers to. Errors
    /// are ignored, because leftover objects are never read.
    fn remove_old_plan(&self, newest: u64) {
        let Some(expired_number) =
            newest.checked_sub(PLANS_KEPT).filter(|expired_number| *expired_number > 0)
        else {
            return;
        };
        let plans = [expired_number, expired_number + 1].map(|number| self.read::<Plan>(&plan_name(number)));
        let [Ok(Some(expired_plan)), Ok(Some(oldest_kept_plan))] = plans else { return };

        let share_names = |plan: &Plan| -> BTreeSet<String> {
            let workers = plan.workers.iter();
            workers.filter_map(|worker| Some(share_name(&worker.name, worker.share.as_ref()?))).collect()
        };
        let kept_names = share_names(&oldest_kept_plan);
        let directory = format!("{SHARES}/{:020}", expired_plan.number);
        // The directory also has the shares of planners that lost the race for this plan number.
        let listed = self.backend().list(&directory, "").unwrap_or_default();
        let candidates = listed
            .iter()
            .filter(|name| host::OwnNames(&["*-%.json"]).has_file(name))
            .map(|name| format!("{directory}/{name}"))
            .chain(share_names(&expired_plan));
        let unreferenced = candidates.filter(|name| !kept_names.contains(name));

        if unreferenced.map(|name| self.backend().remove(&name)).all(|removed| removed.is_ok()) {
            drop(self.backend().remove(&plan_name(expired_plan.number)));
        }
    }
}

/// Calls `request` for each item, on up to 32 threads, and returns the responses in order. A thousand sequential
/// requests would take a minute.
///
/// # Errors
/// The first error, in the order of the items.
pub fn map_concurrently<T: Sync, R: Send>(
    items: &[T],
    request: impl Fn(&T) -> Result<R, Error> + Sync,
) -> Result<Vec<R>, Error> {
    let batch_len = items.len().div_ceil(REQUESTS_MAX).max(1);
    let request = &request;
    thread::scope(|scope| {
        let threads: Vec<_> = items
            .chunks(batch_len)
            .map(|batch| scope.spawn(move || batch.iter().map(request).collect::<Result<Vec<R>, Error>>()))
            .collect();

        let mut responses = Vec::with_capacity(items.len());
        for handle in threads {
            responses.extend(handle.join().unwrap_or_else(|panic| resume_unwind(panic))?);
        }
        Ok(responses)
    })
}

/// Returns the age of an object that was last modified at `written`, by the store's clock. The newest modification
/// time in `listing` serves as the current time. If that is older than `NEWEST_AGE_MAX`, the caller's `now` does.
fn age(listing: &[Dated], written: Option<SystemTime>, now: SystemTime) -> Duration {
    let newest = listing.iter().filter_map(|(_, written)| *written).max();
    let Some((newest, written)) = newest.zip(written) else { return Duration::ZERO };
    let is_old = now.duration_since(newest).is_ok_and(|age| age > NEWEST_AGE_MAX);
    if is_old { now } else { newest }.duration_since(written).unwrap_or_default()
}

/// Checks that a worker's name can be part of an object's name.
fn ensure_valid_name(name: &str) -> Result<(), Error> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    let is_name = (1..=100).contains(&name.len()) && !name.starts_with('.') && name.bytes().all(is_plain);
    if is_name {
        return Ok(());
    }
    let what =
        format!("{name:?} is invalid: use up to 100 letters, digits, `-`, `.` and `_`, with no leading dot");
    Err(Error::plan("worker name", what))
}

fn plan_name(number: u64) -> String {
    format!("{PLANS}/{number:020}.json")
}

fn number_of(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(".json")?;
    (digits.len() == 20).then(|| digits.parse().ok())?
}

fn share_name(worker: &str, share: &ShareId) -> String {
    // A plan is untrusted input, so only the hexadecimal digits of the digest become part of the object name.
    let digest_prefix: String = share.digest.chars().filter(char::is_ascii_hexdigit).take(16).collect();
    format!("{SHARES}/{:020}/{worker}-{digest_prefix}.json", share.plan)
}

fn digest(bytes: &[u8]) -> String {
    blake3::hash(bytes).to_hex().to_string()
}
