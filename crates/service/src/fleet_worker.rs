//! `FleetWorker`: keeps the chunks that a fleet gives to a hold, and tells the fleet which chunks are there.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use chunk_store::Store;
use data_manager::Hold;
use data_manager::data_chunk::ChunkId;
use fleet::{Beat, Board, Outlook, Plan, Ranges, Seat, Share, State};
use host::Clock;
use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::known_chunks::KnownChunks;
use crate::sealed_chunk::descriptor;

/// How often a worker looks at its own disks between two signs of life. It reports new chunks at once.
/// Looking sends no request to the store.
const TURNS_PER_SIGN: u32 = 3;

/// How often a worker looks for a new plan between two signs, at most.
const LOOKS_PER_SIGN: u32 = 2;

/// A worker checks whether another one has its name: before its first sign, and then before one in this many
/// signs.
const NAME_EVERY: u64 = 4;

/// For how many signs a worker waits, so that another one can fetch a new chunk first.
const SIGNS_LATER: u32 = 4;

/// A chunk that has failed this often in a row is offered to other workers.
const ATTEMPTS_MAX: u32 = 4;

/// How a worker takes part in its fleet.
#[derive(Clone, Debug)]
pub struct Membership {
    /// What all of its signs of life have in common: its name, which no other worker may have; `home`, which
    /// identifies this hold in case another one was given the same name; its rack, address and capacity.
    pub sign: Beat,
    /// How often it gives a sign of life.
    pub sign_every: Duration,
    /// How long it keeps chunks that other workers have taken over. In the meantime, readers learn of the
    /// change.
    pub drain: Duration,
}

/// Opens a store by its URL.
type OpenStore = Box<dyn Fn(&str) -> Result<Store, chunk_store::Error> + Send>;

/// A hold that follows the plans of a fleet.
pub struct FleetWorker {
    hold: Hold,
    board: Board,
    membership: Membership,
    open: OpenStore,
    /// The newest plan. It may not name this worker yet.
    newest: Option<Arc<Plan>>,
    /// The plan that the worker follows, and its share. Before the first plan, the number is 0.
    plan: Arc<Plan>,
    share: Share,
    /// Chunks that other workers should fetch first, and since when this worker waits for them. The key has
    /// the position of the store in the plan, and the number of the manifest.
    later: HashMap<(usize, u64), Duration>,
    /// The stores of the plan and of the fleet, by URL.
    stores: BTreeMap<String, KnownChunks>,
    /// Chunks that are here, but in none of the stores.
    strangers: HashSet<ChunkId>,
    /// When it last looked for a new plan.
    looked: Option<Duration>,
    /// When it last asked the stores which chunks are dead.
    buried: Option<Duration>,
    /// Whether its share has changed since the last sign.
    has_new_share: bool,
    /// When the chunks that are no longer part of its share will be removed.
    leaving: HashMap<ChunkId, Duration>,
    clock: Clock,
    /// The last sign, and when it was given.
    signed: Option<(Beat, Duration)>,
    /// The sign of another hold under our name, and since when it has not changed.
    rival: Option<(Beat, Duration)>,
    outlook: Option<Outlook>,
}

/// How far a worker has followed its plan. Its fields are an interface.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareProgress {
    /// The plan that it follows, or 0 before the first.
    pub plan: u64,
    /// How many chunks it should hold.
    pub chunks: u64,
    /// How many of them are not here yet.
    pub chunks_missing: u64,
}

impl std::fmt::Debug for FleetWorker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FleetWorker").field("membership", &self.membership).finish_non_exhaustive()
    }
}

impl FleetWorker {
    /// Returns a worker that has not looked at its fleet yet. `open` opens the stores that plans name.
    pub fn new(
        hold: &Hold,
        board: Board,
        membership: Membership,
        open: impl Fn(&str) -> Result<Store, chunk_store::Error> + Send + 'static,
    ) -> FleetWorker {
        FleetWorker {
            hold: hold.clone(),
            board,
            membership,
            open: Box::new(open),
            newest: None,
            plan: Arc::default(),
            share: Share::default(),
            later: HashMap::new(),
            stores: BTreeMap::new(),
            strangers: HashSet::new(),
            looked: None,
            buried: None,
            has_new_share: false,
            leaving: HashMap::new(),
            clock: Clock::system(),
            signed: None,
            rival: None,
            outlook: None,
        }
    }

    /// Returns the worker with another clock.
    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn with_clock(self, clock: Clock) -> FleetWorker {
        FleetWorker { clock, ..self }
    }

    /// Returns how long to wait between two turns.
    pub fn pause(&self) -> Duration {
        self.membership.sign_every / TURNS_PER_SIGN
    }

    /// Returns what the worker knows of its fleet, or `None` if no planner reports on it.
    pub fn outlook(&self) -> Option<&Outlook> {
        self.outlook.as_ref()
    }

    /// Returns the newest plan that the worker has read.
    pub fn newest_plan(&self) -> Option<&Arc<Plan>> {
        self.newest.as_ref()
    }

    /// Looks for a new plan and follows it, and gives a sign of life when it is time. `conditions` has the
    /// codes of what needs care here.
    ///
    /// This blocks the thread while it waits for the store. After an error everything stays as it is, and the
    /// next turn continues.
    ///
    /// # Errors
    /// Those of the store and of the hold, and [`Error::NameTaken`] if another hold gives signs under the
    /// same name.
    pub fn turn(&mut self, conditions: Vec<String>) -> Result<ShareProgress, Error> {
        if self.is_time_to_look() {
            let now = self.clock.monotonic();
            self.look()?;
            self.looked = Some(now);
        }
        let buried = self.bury();
        // A replaced chunk goes before its successor comes, so that no reader gets a block twice.
        self.let_go();
        let (shared, failing) = self.fetch()?;
        self.sign(conditions, failing)?;
        buried.map(|()| shared)
    }

    /// Returns a store that has lost the manifests which this worker has read from it, as that of a removed stream has.
    pub fn lost_store(&self) -> Option<&str> {
        self.stores.values().find(|store| store.is_gone).map(KnownChunks::url)
    }

    /// Removes the chunks that their store calls dead, once for each sign. An erasure must not depend on a planner.
    fn bury(&mut self) -> Result<(), Error> {
        let now = self.clock.monotonic();
        if self.buried.is_none_or(|at| now.saturating_sub(at) >= self.membership.sign_every) {
            self.buried = Some(now);
            for store in self.stores.values_mut() {
                self.leaving.extend(store.take_dead()?.into_iter().map(|id| (id, now)));
            }
        }
        Ok(())
    }

    /// Returns whether it is time to look for a new plan. A worker without a plan looks each time.
    fn is_time_to_look(&self) -> bool {
        let since = self.looked.map(|at| self.clock.monotonic().saturating_sub(at));
        self.plan.number == 0
            || since.is_none_or(|since| since >= self.membership.sign_every / LOOKS_PER_SIGN)
    }

    /// Looks for a new plan, and follows it.
    fn look(&mut self) -> Result<(), Error> {
        if self.looked.is_none() {
            // Most fleets share the chunks of the store that they are in. So its chunks are already part of
            // the first sign.
            let url = self.board.url().to_owned();
            self.open_store(&url)?;
            self.find_strangers()?;
        }
        self.read_newest_plan()?;
        let is_new = |plan: &Arc<Plan>| plan.number > self.plan.number;
        let Some(plan) = self.newest.clone().filter(is_new) else { return Ok(()) };
        // If the plan does not name this worker, or calls it lost, then the plan is older than its return.
        // The worker waits for a plan that knows it, and keeps its chunks in the meantime.
        let Some(seat) = self.seat(&plan).filter(|seat| seat.state != State::Lost) else { return Ok(()) };
        let urls = |plan: &Plan| plan.stores.iter().map(|store| store.url.clone()).collect::<Vec<_>>();
        let is_same = self.seat(&self.plan).is_some_and(|before| before.share == seat.share)
            && urls(&self.plan) == urls(&plan);
        let share = if is_same { self.share.clone() } else { self.board.share(&plan, seat)? };
        for (place, planned) in plan.stores.iter().enumerate() {
            self.open_store(&planned.url)?;
            let lists = [share.keeps.get(place), share.hands_over.get(place)];
            let numbers = lists.into_iter().flatten().flat_map(Ranges::iter).filter(|number| *number > 0);
            self.stores.get_mut(&planned.url).map_or(Ok(()), |store| store.learn(numbers))?;
        }
        self.find_strangers()?;
        let now = self.clock.monotonic();
        let later = share.later.iter().enumerate();
        let later = later.flat_map(|(store, list)| list.iter().map(move |number| (store, number)));
        self.later = later.map(|one| (one, self.later.get(&one).copied().unwrap_or(now))).collect();
        self.has_new_share |= !is_same;
        self.plan = plan;
        self.share = share;
        self.sort_out();
        Ok(())
    }

    /// Reads the plans after the last one. The planner's last report says which plan is the newest. Without a
    /// report, the store is asked until it has no further one.
    fn read_newest_plan(&mut self) -> Result<(), Error> {
        loop {
            let known = self.newest.as_ref().map_or(0, |plan| plan.number);
            let Some(plan) = self.board.next_plan(known)? else { return Ok(()) };
            let is_newest = self.outlook.as_ref().is_some_and(|outlook| outlook.survey.plan <= plan.number);
            self.newest = Some(Arc::new(plan));
            if is_newest {
                return Ok(());
            }
        }
    }

    /// Returns this worker's entry in a plan.
    fn seat<'p>(&self, plan: &'p Plan) -> Option<&'p Seat> {
        plan.workers.iter().find(|seat| seat.name == self.membership.sign.name)
    }

    fn open_store(&mut self, url: &str) -> Result<(), Error> {
        if !self.stores.contains_key(url) {
            self.stores.insert(url.to_owned(), KnownChunks::of((self.open)(url)?));
            self.strangers.clear();
        }
        Ok(())
    }

    /// Searches the stores for chunks that are here although no share has named them. Without such chunks, it
    /// sends no request.
    fn find_strangers(&mut self) -> Result<(), Error> {
        let mut strangers: HashSet<ChunkId> =
            self.hold.statuses().into_iter().map(|status| status.id).collect();
        self.remove_known(&mut strangers);
        if !strangers.is_subset(&self.strangers) {
            self.stores.values_mut().try_for_each(|store| store.find(&strangers))?;
            self.remove_known(&mut strangers);
        }
        self.strangers = strangers;
        Ok(())
    }

    fn remove_known(&self, strangers: &mut HashSet<ChunkId>) {
        for (_, id) in self.stores.values().flat_map(KnownChunks::iter) {
            strangers.remove(&id);
        }
    }

    /// Has the hold fetch the missing chunks of the share. Also returns the manifests of chunks that fail
    /// again and again.
    fn fetch(&self) -> Result<(ShareProgress, BTreeMap<String, Ranges>), Error> {
        let mut failing: BTreeMap<String, Vec<u64>> = BTreeMap::new();
        let mut shared = ShareProgress { plan: self.plan.number, ..Default::default() };
        for (place, store, number) in self.wanted() {
            let Some((id, manifest)) = store.get(number) else { continue };
            let id = *id;
            shared.chunks += 1;
            if self.hold.get_chunk(id).is_none() {
                shared.chunks_missing += 1;
                let status = self.hold.status(id);
                if status.as_ref().is_some_and(|status| status.attempts >= ATTEMPTS_MAX) {
                    failing.entry(store.url().to_owned()).or_default().push(number);
                }
                // A chunk that is about to be removed comes back when it is requested.
                if status.is_none_or(|status| !status.is_wanted) && !self.is_later(place, number) {
                    self.hold.download_chunk(descriptor(store.url(), manifest)?)?;
                }
            }
        }
        Ok((shared, failing.into_iter().map(|(url, numbers)| (url, numbers.into_iter().collect())).collect()))
    }

    /// Returns whether another worker should still fetch the chunk first. This worker then gets it from
    /// there. `place` is the position of the store in the plan.
    fn is_later(&self, place: usize, number: u64) -> bool {
        let wait = self.membership.sign_every.saturating_mul(SIGNS_LATER);
        let since = self.later.get(&(place, number));
        since.is_some_and(|since| self.clock.monotonic().saturating_sub(*since) < wait)
    }

    /// Returns the chunks in the share: the position of the store in the plan, the store, and the number of the
    /// manifest.
    fn wanted(&self) -> impl Iterator<Item = (usize, &KnownChunks, u64)> {
        let lists = self.share.keeps.iter().zip(&self.share.hands_over);
        self.plan.stores.iter().zip(lists).enumerate().flat_map(|(place, (planned, (keeps, hands_over)))| {
            let numbers = keeps.iter().chain(hands_over.iter()).filter(|number| *number > 0);
            let store = self.stores.get(&planned.url);
            numbers.filter_map(move |number| Some((place, store?, number)))
        })
    }

    /// Decides when chunks go that are here, but not part of the share. Forgets the manifests of chunks that
    /// are neither.
    fn sort_out(&mut self) {
        let wanted: HashSet<ChunkId> =
            self.wanted().filter_map(|(_, store, number)| Some(store.get(number)?.0)).collect();
        let now = self.clock.monotonic();
        let replaced: HashSet<ChunkId> =
            self.stores.values().flat_map(|store| store.replaced_by_some(&wanted)).collect();
        let go_at = now.saturating_add(self.membership.drain);
        let mut leaving = HashMap::new();
        for store in self.stores.values_mut() {
            store.retain(|id| {
                let is_here = || self.hold.status(id).is_some();
                let is_wanted = wanted.contains(&id);
                let is_leaving = !is_wanted && is_here();
                if is_leaving {
                    leaving.insert(id, self.leaving.get(&id).copied().unwrap_or(go_at));
                }
                is_wanted || is_leaving
            });
        }
        let forgetful: Vec<_> = self.stores.values().filter_map(KnownChunks::forgetful_dataset).collect();
        let is_dead = |id: &&ChunkId| {
            self.hold.status(**id).is_some_and(|status| forgetful.contains(&status.dataset_id))
        };
        leaving.extend(self.strangers.iter().filter(is_dead).chain(&replaced).map(|id| (*id, now)));
        self.leaving = leaving;
    }

    fn let_go(&mut self) {
        let now = self.clock.monotonic();
        self.leaving.retain(|id, go_at| {
            let stays = *go_at > now;
            if !stays {
                self.hold.delete_chunk(*id);
            }
            stays
        });
    }

    /// Gives a sign if it is time for one, or if the last one is no longer true.
    fn sign(&mut self, conditions: Vec<String>, failing: BTreeMap<String, Ranges>) -> Result<(), Error> {
        let now = self.clock.monotonic();
        let holds = self.holds();
        let halted_by = self.halted_by().map(str::to_owned);
        if let Some((last, at)) = &self.signed {
            let is_same = last.holds == holds
                && !self.has_new_share
                && last.conditions == conditions
                && last.halted_by == halted_by
                && last.failing == failing;
            if now.saturating_sub(*at) < self.membership.sign_every && is_same {
                return Ok(());
            }
        }
        let is_checked = self.signed.as_ref().is_some_and(|(last, _)| !last.beat.is_multiple_of(NAME_EVERY));
        if !is_checked && !self.owns_name(now)? {
            return Ok(());
        }
        let since_1970 = self.clock.wall().duration_since(UNIX_EPOCH).unwrap_or_default();
        let time = u64::try_from(since_1970.as_millis()).unwrap_or_default();
        let beat = Beat {
            // After a restart, the number must not be the last one again, so it begins with the time.
            beat: self.signed.as_ref().map_or(time, |(last, _)| last.beat + 1),
            unix_time: since_1970.as_secs(),
            plan: self.plan.number,
            holds,
            stored: self.hold.data_dirs().iter().map(|dir| dir.ready_bytes + dir.staged_bytes).sum(),
            free: Some(self.free()),
            conditions,
            halted_by,
            failing,
            ..self.membership.sign.clone()
        };
        self.board.write_beat(&beat)?;
        self.signed = Some((beat, now));
        self.has_new_share = false;
        self.look_around(now)
    }

    /// Returns the code of the condition that stops all downloads, if every disk waits.
    fn halted_by(&self) -> Option<&'static str> {
        let dirs = self.hold.data_dirs();
        let is_halted = !dirs.is_empty() && dirs.iter().all(|dir| dir.paused.is_some());
        let has_failed = dirs.iter().any(|dir| dir.until_restart);
        is_halted.then_some(if has_failed { "disk_failed" } else { "disk_full" })
    }

    /// Returns how many more bytes the disks can take now.
    fn free(&self) -> u64 {
        let dirs = self.hold.data_dirs().into_iter().filter(|dir| dir.paused.is_none());
        dirs.fold(0, |sum, dir| sum.saturating_add(dir.free_bytes.saturating_sub(dir.kept_free_bytes)))
    }

    /// Reads the state of the fleet. If no planner reports it any more, it is counted from the signs of the
    /// other workers.
    fn look_around(&mut self, now: Duration) -> Result<(), Error> {
        let survey = self.board.survey()?;
        self.outlook = survey.map(|survey| Outlook::see(self.outlook.take(), survey, now));
        if let Some(outlook) = self.outlook.as_mut().filter(|outlook| outlook.is_stopped()) {
            outlook.count(&self.board.ages(self.clock.wall())?);
        }
        Ok(())
    }

    /// Returns whether no other hold gives signs under our name. If there is such a sign, the worker waits
    /// until the other hold should have given the next one.
    fn owns_name(&mut self, now: Duration) -> Result<bool, Error> {
        let name = &self.membership.sign.name;
        let Some(there) = self.board.beat_of(name)?.filter(|beat| beat.home != self.membership.sign.home)
        else {
            return Ok(true);
        };
        match &self.rival {
            _ if self.signed.is_some() => Err(Error::NameTaken(name.clone())),
            Some((before, _)) if before.beat != there.beat => Err(Error::NameTaken(name.clone())),
            Some((_, since)) => Ok(now.saturating_sub(*since) > self.membership.sign_every * 3 / 2),
            None => {
                self.rival = Some((there, now));
                Ok(false)
            }
        }
    }

    /// Returns which chunks of each store are here.
    fn holds(&self) -> BTreeMap<String, Ranges> {
        let here = |store: &KnownChunks| {
            store
                .iter()
                .filter(|(_, id)| self.hold.get_chunk(*id).is_some())
                .map(|(number, _)| number)
                .collect()
        };
        self.stores.iter().map(|(url, store)| (url.clone(), here(store))).collect()
    }
}

#[cfg(test)]
mod tests;
