//! `FleetStore`: the objects of a store by which workers and planners inform each other.
//!
//! | Object | Written by |
//! |---|---|
//! | `fleet/workers/NAME.json` | the worker of that name, again and again |
//! | `fleet/planners/last.json` | a planner, after each look |
//! | `fleet/leaving/NAME` | an operator who wants a worker to give all its chunks away |
//! | `fleet/paused/NAME` | an operator who takes a worker into maintenance |
//! | `fleet/wishes.json` | an operator, or the first planner: how many copies are wanted |
//! | `fleet/shares/PLAN/NAME-DIGEST.json` | a planner, before the plan |
//! | `fleet/shares/PLAN/changes-DIGEST.json` | a planner, before the plan: all that the plan changes |
//! | `fleet/plans/PLAN.json` | a planner, once: the first plan with a number stays |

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

/// Stands in place of a worker in the name of an object. A worker may have this name too, because the digests
/// differ.
const CHANGES: &str = "changes";

/// The largest size of a document. A share of a million chunks takes 8 MB.
const DOCUMENT_BYTES_MAX: u64 = 64 << 20;

/// How often the next plan is requested by its name before the names are listed once. Only a reader that was
/// away for very long misses the next plan by its name, and a listing costs ten times as much.
const MISSES_PER_LISTING: u32 = 512;

/// How many plans are kept, so that a reader has hours before the next one is removed.
const PLANS_KEPT: u64 = 256;

/// Workers write a sign every 30 s by default. If the newest sign is older than this, its time cannot stand
/// for the present.
const NEWEST_AGE_MAX: Duration = Duration::from_mins(1);

/// How many requests run at the same time.
const REQUESTS_MAX: usize = 32;

/// The objects of a fleet. The methods wait for the store, and block the thread.
#[derive(Clone, Debug)]
pub struct FleetStore {
    store: Store,
    /// How often there was no newer plan.
    plan_misses: Arc<AtomicU32>,
    /// The shares of the plan that was last read, by their names. Most of them are also part of the next
    /// plan.
    shares: Arc<Mutex<HashMap<String, Arc<Share>>>>,
}

/// What an operator can ask of a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperatorRequest {
    /// To give all its chunks away.
    Drain,
    /// To be off for a while, without any chunk being moved.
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

/// A worker's last sign of life.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkerStatus {
    /// Its content.
    pub heartbeat: Heartbeat,
    /// How long ago it was written, by the clock of the store.
    pub age: Duration,
}

impl FleetStore {
    /// Returns the board of a store.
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

    /// Returns the signs of life of all workers, in the order of their names. Ages are measured from the
    /// newest sign; `now` is only used if all signs are old.
    ///
    /// # Errors
    /// [`Error::Store`]; [`Error::Damaged`] when one of them cannot be read.
    pub fn worker_statuses(&self, now: SystemTime) -> Result<Vec<WorkerStatus>, Error> {
        let listed = self.backend().list_dated(WORKERS)?;
        let statuses = map_concurrently(&listed, |(object, written)| {
            let name = format!("{WORKERS}/{object}");
            // A worker may be removed in the meantime.
            let Some(heartbeat) = self.read::<Heartbeat>(&name)? else { return Ok(None) };
            if *object != format!("{}.json", heartbeat.name) {
                return Err(Error::damaged(
                    name,
                    format!("it belongs to another worker, {:?}", heartbeat.name),
                ));
            }
            Ok(Some(WorkerStatus { age: age(&listed, *written, now), heartbeat }))
        });
        Ok(statuses?.into_iter().flatten().collect())
    }

    /// Returns the age of each worker's sign. A thousand workers need one request.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub fn heartbeat_ages(&self, now: SystemTime) -> Result<Vec<Duration>, Error> {
        let listed = self.backend().list_dated(WORKERS)?;
        Ok(listed.iter().map(|(_, written)| age(&listed, *written, now)).collect())
    }

    /// Returns the sign of life of one worker.
    ///
    /// # Errors
    /// Those of [`FleetStore::worker_statuses`].
    pub fn heartbeat_of(&self, worker: &str) -> Result<Option<Heartbeat>, Error> {
        self.read(&format!("{WORKERS}/{worker}.json"))
    }

    /// Writes a worker's sign of life.
    ///
    /// # Errors
    /// [`Error::Store`]; [`Error::Plan`] when its name is not valid for an object.
    pub fn write_heartbeat(&self, heartbeat: &Heartbeat) -> Result<(), Error> {
        ensure_valid_name(&heartbeat.name)?;
        self.backend().put(&format!("{WORKERS}/{}.json", heartbeat.name), encode(heartbeat).into())
    }

    /// Returns what a planner saw when it last looked; `None` if none has reported yet.
    ///
    /// # Errors
    /// Those of [`FleetStore::worker_statuses`].
    pub fn planner_status(&self) -> Result<Option<PlannerStatus>, Error> {
        self.read(&format!("{PLANNERS}/{PLANNER_STATUS}"))
    }

    /// Returns how long ago that was, by the clock of the store. `now` is used as in [`FleetStore::worker_statuses`].
    ///
    /// # Errors
    /// [`Error::Store`].
    pub fn planner_status_age(&self, now: SystemTime) -> Result<Duration, Error> {
        let mut listed = self.backend().list_dated(PLANNERS)?;
        let workers = self.backend().list_dated(WORKERS)?;
        let planner_status =
            listed.iter().find(|(name, _)| name == PLANNER_STATUS).and_then(|(_, written)| *written);
        listed.extend(workers);
        Ok(age(&listed, planner_status, now))
    }

    pub(crate) fn write_planner_status(&self, planner_status: &PlannerStatus) -> Result<(), Error> {
        self.backend().put(&format!("{PLANNERS}/{PLANNER_STATUS}"), encode(planner_status).into())
    }

    /// Returns how many copies are wanted; `None` if that was never set.
    ///
    /// # Errors
    /// Those of [`FleetStore::worker_statuses`].
    pub fn replication_rules(&self) -> Result<Option<Vec<ReplicationRule>>, Error> {
        Ok(self.read::<ReplicationRules>(REPLICATION_RULES)?.map(|rules| rules.copies))
    }

    /// Sets how many copies are wanted, for all planners.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub fn set_replication_rules(&self, copies: &[ReplicationRule]) -> Result<(), Error> {
        self.backend()
            .put(REPLICATION_RULES, encode(&ReplicationRules { version: 1, copies: copies.to_vec() }).into())
    }

    /// Sets how many copies are wanted, unless that was set before.
    pub(crate) fn init_replication_rules(&self, copies: &[ReplicationRule]) -> Result<(), Error> {
        let rules = ReplicationRules { version: 1, copies: copies.to_vec() };
        self.backend().put_new(REPLICATION_RULES, encode(&rules).into()).map(drop)
    }

    /// Returns the workers that were asked for this.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub fn workers_with_request(&self, request: OperatorRequest) -> Result<BTreeSet<String>, Error> {
        Ok(self.backend().list(request.directory(), "")?.into_iter().collect())
    }

    /// Asks a worker for this, or withdraws the request.
    ///
    /// # Errors
    /// [`Error::Store`]; [`Error::Plan`] when the name is not valid for a worker.
    pub fn set_request(&self, request: OperatorRequest, worker: &str, is_set: bool) -> Result<(), Error> {
        ensure_valid_name(worker)?;
        let name = format!("{}/{worker}", request.directory());
        if is_set { self.backend().put(&name, "\n".into()) } else { self.backend().remove(&name) }
    }

    /// Forgets a worker that will not come back.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub(crate) fn remove_worker(&self, worker: &str) -> Result<(), Error> {
        self.backend().remove(&format!("{WORKERS}/{worker}.json"))?;
        self.backend().remove(&format!("{PAUSED}/{worker}"))?;
        self.backend().remove(&format!("{LEAVING}/{worker}"))
    }

    /// Returns the newest plan if its number is higher than `known`. With 0 it returns any plan.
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

    /// Returns the plan after `known`, without asking whether there are more. With 0 it returns the newest
    /// one.
    ///
    /// # Errors
    /// Those of [`FleetStore::newer_plan`].
    pub fn next_plan(&self, after: u64) -> Result<Option<Plan>, Error> {
        let mut next = after + 1;
        if after == 0 {
            // Old plans are removed, so the first numbers may be missing.
            let Some(last) = self.backend().list(PLANS, "")?.iter().filter_map(|name| number_of(name)).max()
            else {
                return Ok(None);
            };
            next = last;
        }
        let found = self.read::<Plan>(&plan_name(next))?;
        if let Some(plan) = found.as_ref().filter(|plan| plan.number != next) {
            return Err(Error::damaged(
                plan_name(next),
                format!("it identifies itself as plan {}", plan.number),
            ));
        }
        let is_listing_due = || {
            after > 0 && self.plan_misses.fetch_add(1, Ordering::Relaxed).is_multiple_of(MISSES_PER_LISTING)
        };
        if found.is_none()
            && is_listing_due()
            && self.backend().list(PLANS, &format!("{after:020}.json"))?.len() > 1
        {
            // The next plan was removed already, so this continues with the newest one.
            return self.next_plan(0);
        }
        Ok(found)
    }

    /// Returns the share of each worker in a plan, in the plan's order. Shares that have not changed since
    /// the last call are not read again.
    ///
    /// # Errors
    /// Those of [`FleetStore::share`].
    pub fn shares(&self, plan: &Plan) -> Result<Vec<Arc<Share>>, Error> {
        self.shares_of(plan, &plan.workers.iter().collect::<Vec<_>>(), &BTreeMap::new())
    }

    /// Returns the shares of some workers in a plan. `new` has shares that the plan has changed, by the names of
    /// their workers.
    pub(crate) fn shares_of(
        &self,
        plan: &Plan,
        workers: &[&PlannedWorker],
        new: &BTreeMap<String, Share>,
    ) -> Result<Vec<Arc<Share>>, Error> {
        let cached = locked(&self.shares).clone();
        let shares = map_concurrently(workers, |worker| {
            let name = worker.share.as_ref().map(|share| share_name(&worker.name, share)).unwrap_or_default();
            let share = match (cached.get(&name), new.get(&worker.name)) {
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
    /// [`Error::Store`]; [`Error::Damaged`] when it is missing, or is not the one that the plan names.
    pub fn share(&self, plan: &Plan, worker: &PlannedWorker) -> Result<Share, Error> {
        let Some(name) = &worker.share else { return Ok(Share::empty(plan.stores.len())) };
        let object = share_name(&worker.name, name);
        let bytes = self.backend().get(&object, DOCUMENT_BYTES_MAX)?;
        let bytes =
            bytes.ok_or_else(|| Error::damaged(&object, "it is missing, although a plan refers to it"))?;
        let share: Share = decode(&object, &bytes)?;
        let is_intact = digest(&bytes) == name.digest;
        if !is_intact || share.keeps.len() > plan.stores.len() || share.hands_over.len() != share.keeps.len()
        {
            return Err(Error::damaged(object, "it differs from the object that the plan refers to"));
        }
        Ok(share)
    }

    /// Writes a share. The plan that names it is written later.
    pub(crate) fn write_share(&self, plan: u64, worker: &str, share: &Share) -> Result<ShareId, Error> {
        let bytes = encode(share);
        let name = ShareId { plan, digest: digest(&bytes) };
        self.backend().put(&share_name(worker, &name), bytes.into())?;
        Ok(name)
    }

    /// Writes what a plan changes, and returns its digest. The plan that names it is written later. Returns
    /// `None` if nothing has changed, or too much for one object.
    pub(crate) fn write_changes(&self, plan: u64, changes: &PlanChanges) -> Result<Option<String>, Error> {
        let bytes = encode(changes);
        let is_empty = changes.shares.is_empty() && changes.chunks.is_empty();
        if is_empty || bytes.len() as u64 > DOCUMENT_BYTES_MAX {
            return Ok(None);
        }
        let name = ShareId { plan, digest: digest(&bytes) };
        self.backend().put(&share_name(CHANGES, &name), bytes.into())?;
        Ok(Some(name.digest))
    }

    /// Returns what a plan changes, if that is in one object.
    ///
    /// # Errors
    /// [`Error::Store`]; [`Error::Damaged`] when the object is not the one that the plan names.
    pub fn changes(&self, plan: &Plan) -> Result<Option<PlanChanges>, Error> {
        let Some(expected_digest) = &plan.changes else { return Ok(None) };
        let object = share_name(CHANGES, &ShareId { plan: plan.number, digest: expected_digest.clone() });
        let Some(bytes) = self.backend().get(&object, DOCUMENT_BYTES_MAX)? else { return Ok(None) };
        if digest(&bytes) != *expected_digest {
            return Err(Error::damaged(object, "it differs from the object that the plan refers to"));
        }
        decode(&object, &bytes).map(Some)
    }

    /// Writes a plan, unless its number is taken: the commit point. Returns true if the store has this plan
    /// now.
    pub(crate) fn publish(&self, plan: &Plan) -> Result<bool, Error> {
        let name = plan_name(plan.number);
        let put = self.backend().put_new(&name, encode(plan).into());
        if let Ok(Created::Now) = put {
            self.remove_old_plan(plan.number);
            return Ok(true);
        }
        // A response may have been lost, or another planner was first: the stored plan decides.
        match (self.read::<Plan>(&name)?, put) {
            (Some(stored), _) => Ok(stored == *plan),
            (None, Err(error)) => Err(error),
            (None, Ok(_)) => Ok(false),
        }
    }

    /// Removes an old plan, and the shares that no later plan names. What cannot be removed stays, and nobody
    /// reads it.
    fn remove_old_plan(&self, newest: u64) {
        let Some(old) = newest.checked_sub(PLANS_KEPT).filter(|old| *old > 0) else { return };
        let plans = [old, old + 1].map(|number| self.read::<Plan>(&plan_name(number)));
        let [Ok(Some(old)), Ok(Some(next))] = plans else { return };
        let names = |plan: &Plan| -> BTreeSet<String> {
            let workers = plan.workers.iter();
            workers.filter_map(|worker| Some(share_name(&worker.name, worker.share.as_ref()?))).collect()
        };
        let kept = names(&next);
        let directory = format!("{SHARES}/{:020}", old.number);
        // The shares of planners that lost the race are there as well.
        let listed = self.backend().list(&directory, "").unwrap_or_default();
        let all = listed
            .iter()
            .filter(|name| host::OwnNames(&["*-%.json"]).has_file(name))
            .map(|name| format!("{directory}/{name}"))
            .chain(names(&old));
        let unreferenced = all.filter(|name| !kept.contains(name));
        if unreferenced.map(|name| self.backend().remove(&name)).all(|removed| removed.is_ok()) {
            drop(self.backend().remove(&plan_name(old.number)));
        }
    }
}

/// Calls `ask` for each item, up to 32 at the same time, because a thousand requests one after the other
/// would take a minute. Returns the answers in order.
///
/// # Errors
/// The first error among the answers.
pub fn map_concurrently<T: Sync, R: Send>(
    all: &[T],
    request: impl Fn(&T) -> Result<R, Error> + Sync,
) -> Result<Vec<R>, Error> {
    let part = all.len().div_ceil(REQUESTS_MAX).max(1);
    let request = &request;
    thread::scope(|scope| {
        let parts: Vec<_> = all
            .chunks(part)
            .map(|part| scope.spawn(move || part.iter().map(request).collect::<Result<Vec<R>, Error>>()))
            .collect();
        let mut responses = Vec::with_capacity(all.len());
        for part in parts {
            responses.extend(part.join().unwrap_or_else(|panic| resume_unwind(panic))?);
        }
        Ok(responses)
    })
}

/// Returns the age of an object. The store's clock says when each object was written, and the newest one
/// shows the present time of that clock. Only if that is old, `now` is used.
fn age(listed: &[Dated], written: Option<SystemTime>, now: SystemTime) -> Duration {
    let newest = listed.iter().filter_map(|(_, written)| *written).max();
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
    // A plan can come from anywhere. Only the hexadecimal digits of its digest become part of the name.
    let short: String = share.digest.chars().filter(char::is_ascii_hexdigit).take(16).collect();
    format!("{SHARES}/{:020}/{worker}-{short}.json", share.plan)
}

fn digest(bytes: &[u8]) -> String {
    blake3::hash(bytes).to_hex().to_string()
}
