//! `Planner`: reads the stores, the signs of the workers and the last plan, and writes the next plan if it
//! would be a different one. Several planners may run: one of them wins each number, and the others continue
//! with its plan.

mod placing;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::iter::repeat;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use chunk_store::{Error, ManifestChain, Origin, Store};
use host::Clock;

use crate::board::{Board, Sign, Want};
use crate::documents::{
    Beat, Changes, NewChunks, Plan, Planned, Rule, Seat, Share, ShareName, State, Survey, Wish,
};
use crate::judge::{Judge, Patience, Progress};

/// The most chunks of a store that a plan names as new.
const NEW_CHUNKS_MAX: u64 = 4096;

/// Makes plans for the workers of a fleet.
#[derive(Debug)]
pub struct Planner {
    board: Board,
    stores: Vec<ManifestChain>,
    /// The rules that the caller gave. Those in the store take precedence, except in a dry run.
    given: Vec<Rule>,
    rules: Vec<Rule>,
    patience: Patience,
    clock: Clock,
    judge: Judge,
    progress: Progress,
    /// Workers that have chunks to fetch, but receive nothing.
    stalled: BTreeSet<String>,
    /// How many copies are in the same rack as another copy of their chunk.
    sharing: u64,
    /// Workers in maintenance.
    paused: BTreeSet<String>,
    /// The last plan, and the share of each worker. Before the first plan, the number is 0.
    last: (Plan, Vec<Arc<Share>>),
    /// How many bytes may be moving only to balance the workers.
    moves_bytes_max: u64,
    /// Whether it only computes plans, and writes none.
    is_dry: bool,
    /// The time between two looks, if it looks repeatedly.
    every: Option<Duration>,
    /// How many manifests each store had at earlier looks, the oldest first. The chunks of the first look are
    /// no longer new.
    looks: VecDeque<(Duration, Vec<u64>)>,
}

/// The result of a round.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Round {
    /// The plan that is in effect now.
    pub plan: Option<Plan>,
    /// Whether this round made it.
    pub is_new: bool,
    /// Whether another planner was first. The next round continues with its plan.
    pub has_lost: bool,
    /// Whether so many workers are silent that nothing is decided.
    pub is_frozen: bool,
    /// How many bytes workers have to fetch that no earlier plan gave them.
    pub bytes_added: u64,
    /// How many copies no worker has room for.
    pub copies_short: u64,
    /// How many copies are out of reach, because no worker that gives signs has them.
    pub copies_missing: u64,
}

impl Planner {
    /// Creates a planner for the chunks of some stores. `rules` say how many copies are wanted. They are
    /// written to the store if it has none; otherwise those of the store count. Without any rules, the
    /// numbers of the last plan stay in effect, or else there is one copy.
    pub fn new(
        board: Board,
        stores: &[Store],
        rules: Vec<Rule>,
        (patience, clock): (Patience, Clock),
    ) -> Planner {
        Planner {
            board,
            stores: stores.iter().map(ManifestChain::of).collect(),
            given: rules,
            rules: Vec::new(),
            patience,
            clock,
            judge: Judge::default(),
            progress: Progress::default(),
            stalled: BTreeSet::new(),
            sharing: 0,
            paused: BTreeSet::new(),
            last: Default::default(),
            moves_bytes_max: u64::MAX,
            is_dry: false,
            every: None,
            looks: VecDeque::new(),
        }
    }

    /// Limits how many bytes may be moving only to balance the workers.
    #[must_use]
    pub fn with_moves(self, bytes_max: u64) -> Planner {
        Planner { moves_bytes_max: bytes_max, ..self }
    }

    /// Only computes plans, and writes none.
    #[must_use]
    pub fn dry(self) -> Planner {
        Planner { is_dry: true, ..self }
    }

    /// Reports each look to the fleet, with the time until the next one.
    #[must_use]
    pub fn every(self, pause: Duration) -> Planner {
        Planner { every: Some(pause), ..self }
    }

    /// Looks once, and writes a plan if it would be a different one. Waits for the store, and blocks the
    /// thread.
    ///
    /// # Errors
    /// Those of the store. The call can be repeated.
    pub fn round(&mut self) -> Result<Round, Error> {
        self.read_last()?;
        self.stores.iter_mut().try_for_each(ManifestChain::refresh)?;
        if self.looks.is_empty() {
            // A plan would take the chunks of lost manifests from the workers, who may have their last copies.
            self.stores.iter_mut().try_for_each(Origin::expect_all_manifests)?;
        }
        self.read_wishes()?;
        let signs = self.signs()?;
        let leaving = self.board.wanted(Want::Leaving)?;
        self.paused = self.board.wanted(Want::Paused)?;
        let now = self.clock.monotonic();
        let before = |name: &str| Some(seat_of(&self.last, name)?.0.state);
        let verdict = self.judge.judge(&signs, (&leaving, &self.paused), (now, self.patience), before);
        let is_first = self.last.0.number == 0;
        let mut round = Round {
            plan: (!is_first).then(|| self.last.0.clone()),
            is_frozen: verdict.is_frozen,
            ..Round::default()
        };
        if is_first && (verdict.is_frozen || signs.is_empty()) {
            return Ok(round);
        }
        let (stores, shares) = if verdict.is_frozen {
            // No chunk moves, but the plan shows which workers are silent.
            self.as_before(&signs)
        } else {
            let placement = self.place(&signs, &verdict.states);
            round.bytes_added = placement.bytes_added;
            self.sharing = placement.sharing;
            round.copies_short = placement.short.iter().map(|(_, missing)| u64::from(*missing)).sum();
            let stores = self.stores.iter().map(|chain| self.planned(chain)).collect();
            (stores, self.shares(&signs, &placement.replicas))
        };
        let seats = signs.iter().zip(verdict.states.iter().copied()).zip(&shares);
        if let Some(plan) = self.next_plan(stores, seats, round.copies_short)? {
            if self.is_dry || self.board.publish(&plan)? {
                round.plan = Some(plan.clone());
                round.is_new = true;
                self.last = (plan, shares);
            } else {
                round.has_lost = true;
                return Ok(round);
            }
        } else if !verdict.is_frozen && !self.is_dry {
            // Other workers have the chunks of a lost worker by now. If it was asked to leave as well, it is
            // forgotten.
            let away = signs.iter().zip(&verdict.states).filter(|(_, state)| **state == State::Lost);
            let mut given_up = away.map(|(sign, _)| &sign.beat.name).filter(|name| leaving.contains(*name));
            given_up.try_for_each(|name| self.board.forget_worker(name))?;
        }
        self.report(&signs, &verdict.states, &mut round)?;
        Ok(round)
    }

    /// Returns a store that has lost the manifests which this planner has read from it, as that of a removed stream has.
    ///
    /// # Errors
    /// Those of the store.
    pub fn lost_store(&mut self) -> Result<Option<String>, Error> {
        for chain in &mut self.stores {
            if !chain.is_intact()? {
                return Ok(Some(chain.store().url().to_owned()));
            }
        }
        Ok(None)
    }

    /// Returns the signs of all workers. Some stores cut a listing short, so a worker of the last plan is
    /// requested by its name before it counts as gone.
    fn signs(&self) -> Result<Vec<Sign>, Error> {
        let mut signs = self.board.signs(self.clock.wall())?;
        for seat in &self.last.0.workers {
            if signs.iter().all(|sign| sign.beat.name != seat.name) {
                let beat = self.board.beat_of(&seat.name)?;
                signs.extend(beat.map(|beat| Sign { beat, age: Duration::ZERO }));
            }
        }
        signs.sort_unstable_by(|one, other| one.beat.name.cmp(&other.beat.name));
        Ok(signs)
    }

    /// Reads how many copies are wanted. A dry run can try other numbers.
    fn read_wishes(&mut self) -> Result<(), Error> {
        if self.is_dry && !self.given.is_empty() {
            self.rules.clone_from(&self.given);
            return Ok(());
        }
        let mut wishes = self.board.wishes()?;
        if wishes.is_none() && !self.given.is_empty() {
            self.board.begin_wishes(&self.given)?;
            wishes = self.board.wishes()?;
        }
        self.rules = wishes.unwrap_or_default();
        Ok(())
    }

    /// Reads the newest plan, unless this planner wrote it.
    fn read_last(&mut self) -> Result<(), Error> {
        if let Some(plan) = self.board.newer_plan(self.last.0.number)? {
            let shares = self.board.shares(&plan)?;
            self.last = (plan, shares);
        }
        Ok(())
    }

    /// Returns the stores and shares of the last plan, for the present workers.
    fn as_before(&self, signs: &[Sign]) -> (Vec<Planned>, Vec<Arc<Share>>) {
        let stores = self.last.0.stores.clone();
        let share = |sign: &Sign| match seat_of(&self.last, &sign.beat.name) {
            Some((_, share)) => Arc::clone(share),
            None => Arc::new(Share::of_stores(stores.len())),
        };
        let shares = signs.iter().map(share).collect();
        (stores, shares)
    }

    fn planned(&self, chain: &ManifestChain) -> Planned {
        let dataset = chain.last().map(|manifest| &manifest.dataset);
        let rules = self.rules.iter();
        let rules = rules.filter(|rule| rule.dataset.is_none() || rule.dataset.as_ref() == dataset);
        let before = self.last.0.stores.iter().find(|store| store.url == chain.store().url());
        let as_before = before.map_or_else(|| vec![Wish::all(1)], |store| store.copies.clone());
        Planned {
            url: chain.store().url().to_owned(),
            manifests: chain.next_sequence() - 1,
            copies: if self.rules.is_empty() { as_before } else { rules.map(|rule| rule.wish).collect() },
        }
    }

    /// Writes the new shares, and returns the next plan; `None` if it would be the same as the last one.
    fn next_plan<'a>(
        &self,
        stores: Vec<Planned>,
        seats: impl Iterator<Item = ((&'a Sign, State), &'a Arc<Share>)>,
        short: u64,
    ) -> Result<Option<Plan>, Error> {
        let last = &self.last.0;
        let number = last.number + 1;
        let mut workers = Vec::new();
        let mut changes = Changes { version: 1, ..Changes::default() };
        for ((Sign { beat, .. }, state), share) in seats {
            let name = beat.name.clone();
            let address = beat.address.clone();
            let known = seat_of(&self.last, &name).filter(|(_, old)| *old == share);
            let share = match known {
                Some((seat, _)) => seat.share.clone(),
                None if share.is_empty() => None,
                None if self.is_dry => Some(ShareName { plan: number, digest: String::new() }),
                None => {
                    changes.shares.insert(name.clone(), Share::clone(share));
                    Some(self.board.write_share(number, &name, share)?)
                }
            };
            let is_paused = self.paused.contains(&name);
            workers.push(Seat { name, state, address, share, is_paused });
        }
        if last.stores == stores && last.workers == workers && last.short == short {
            return Ok(None);
        }
        changes.chunks = self.new_chunks(&stores);
        let changes = if self.is_dry { None } else { self.board.write_changes(number, &changes)? };
        Ok(Some(Plan { version: 1, number, stores, workers, short, changes }))
    }

    /// Returns the chunks that the last plan did not name. Those of a store that has very many are left out,
    /// because a checkpoint of its manifests is shorter.
    fn new_chunks(&self, stores: &[Planned]) -> BTreeMap<String, NewChunks> {
        let last = self.last.0.stores.iter();
        let placed: HashMap<&str, u64> = last.map(|store| (&*store.url, store.manifests)).collect();
        let new = stores.iter().filter_map(|store| {
            let after = placed.get(&*store.url).copied().unwrap_or_default();
            let chain = self.stores.iter().find(|chain| chain.store().url() == store.url)?;
            let numbers = after..store.manifests;
            // The beginning of an epoch has no chunk, and neither has a manifest that the chain has forgotten.
            let path = |before: u64| {
                chain.numbered(before + 1).map(|manifest| manifest.path.clone()).unwrap_or_default()
            };
            (1..=NEW_CHUNKS_MAX)
                .contains(&numbers.end.saturating_sub(after))
                .then(|| (store.url.clone(), NewChunks { after, paths: numbers.map(path).collect() }))
        });
        new.collect()
    }

    /// Counts the missing copies, and reports this look to the fleet.
    fn report(&mut self, signs: &[Sign], states: &[State], round: &mut Round) -> Result<(), Error> {
        let known = self.known_for_long();
        let (plan, shares) = &self.last;
        let with = |is_there: &dyn Fn(&Beat, State) -> bool| -> Vec<&Beat> {
            let workers = signs.iter().map(|sign| &sign.beat).zip(states);
            workers.filter(|(beat, state)| is_there(beat, **state)).map(|(beat, _)| beat).collect()
        };
        let gives_signs = |state| !matches!(state, State::Silent | State::Lost);
        let present = with(&|_, state| gives_signs(state));
        // The copies of a worker in maintenance are expected to be away.
        let expected = with(&|beat, state| gives_signs(state) || self.paused.contains(&beat.name));
        round.copies_missing = plan.short + copies_missing(&plan.stores, shares, &present);
        let Some(every) = self.every.filter(|_| !self.is_dry) else { return Ok(()) };
        let mut old = plan.stores.clone();
        for (planned, manifests) in old.iter_mut().zip(known) {
            planned.manifests = planned.manifests.min(manifests);
        }
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let count = |wanted| states.iter().filter(|state| **state == wanted).count() as u64;
        self.board.write_survey(&Survey {
            version: 1,
            // The time gives other numbers to a second planner, and to one that was restarted.
            look: self.clock.wall().duration_since(UNIX_EPOCH).map_or(0, millis),
            every_ms: millis(every),
            silent_after_ms: millis(self.patience.silent),
            lost_after_ms: millis(self.patience.lost),
            plan: plan.number,
            is_frozen: round.is_frozen,
            workers: signs.len() as u64,
            workers_silent: count(State::Silent),
            workers_lost: count(State::Lost),
            copies_missing: round.copies_missing,
            copies_overdue: plan.short + copies_missing(&old, shares, &expected),
            copies_sharing: self.sharing,
            stalled: self.stalled.iter().cloned().collect(),
        })
    }

    /// Returns how many manifests each store had so long ago that their chunks should be in place.
    fn known_for_long(&mut self) -> Vec<u64> {
        let now = self.clock.monotonic();
        let counts = self.stores.iter().map(|chain| chain.next_sequence() - 1).collect();
        self.looks.push_back((now, counts));
        while self.looks.get(1).is_some_and(|(at, _)| now.saturating_sub(*at) >= self.patience.lost) {
            self.looks.pop_front();
        }
        self.looks.front().map(|(_, counts)| counts.clone()).unwrap_or_default()
    }
}

/// Returns the seat of a worker in a plan, and its share.
fn seat_of<'a>(
    (plan, shares): &'a (Plan, Vec<Arc<Share>>),
    worker: &str,
) -> Option<(&'a Seat, &'a Arc<Share>)> {
    plan.workers.iter().zip(shares).find(|(seat, _)| seat.name == worker)
}

/// Returns how many copies that workers should have are at none of the present workers. A copy that is being
/// moved counts at its old place.
pub fn copies_missing(stores: &[Planned], shares: &[Arc<Share>], present: &[&Beat]) -> u64 {
    let missing = stores.iter().enumerate().map(|(place, planned)| {
        let wanted = shares.iter().filter_map(|share| share.keeps.get(place)).zip(repeat(1_i64));
        let there = present.iter().filter_map(|beat| beat.holds.get(&planned.url)).zip(repeat(-1));
        // How many more copies are lacking from each number on than before it.
        let (mut steps, end) = (Vec::new(), planned.manifests + 1);
        for (numbers, copies) in wanted.chain(there) {
            steps.extend(
                numbers.bounds().map(|bound| bound.min(end)).zip([copies, -copies].into_iter().cycle()),
            );
        }
        steps.sort_unstable();
        let lacking =
            steps.iter().zip(steps.iter().skip(1)).scan(0_i64, |lacking, ((from, step), (before, _))| {
                *lacking += step;
                Some(u64::try_from(*lacking).unwrap_or(0) * (before - from))
            });
        lacking.sum::<u64>()
    });
    missing.sum()
}

#[cfg(test)]
mod tests;
