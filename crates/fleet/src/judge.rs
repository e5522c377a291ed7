//! `Judge`: decides which workers are silent or lost. It compares no clocks: the age of a sign of life
//! counts from the moment when it was seen. Only at the first look it comes from the store's clock.
//! `Progress`: finds workers that give signs, but receive nothing.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use crate::board::Sign;
use crate::documents::{Beat, State};
use crate::ranges::Ranges;

/// How long workers may be silent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Patience {
    /// After this time readers use other workers.
    pub silent: Duration,
    /// After this time other workers fetch its chunks. Long enough for a restart or an upgrade.
    pub lost: Duration,
}

impl Default for Patience {
    fn default() -> Patience {
        Patience { silent: Duration::from_secs(90), lost: Duration::from_mins(10) }
    }
}

/// If more than one worker and more than a fifth of them are silent, the network or the store is the more
/// likely cause.
const SILENT_PART: usize = 5;

/// The signs of life that a planner has seen.
#[derive(Debug, Default)]
pub struct Judge {
    seen: HashMap<String, Seen>,
    /// The last time at which too many workers were silent.
    frozen_at: Option<Duration>,
}

#[derive(Debug)]
struct Seen {
    sign: (String, u64),
    since: Duration,
    /// How old the sign was at that time.
    age: Duration,
    /// Whether a new sign came after the first look, or the last plan did not know the worker.
    is_fresh: bool,
}

/// The judgement of all workers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// The state of each worker, in the order in which they were given.
    pub states: Vec<State>,
    /// Whether so many workers are silent that none is declared lost, and no chunk moves.
    pub is_frozen: bool,
}

impl Judge {
    /// Judges all workers of a fleet. `now` is the time of the caller's clock, and `before` returns the state
    /// of a worker in the last plan, if it was there.
    pub fn judge(
        &mut self,
        signs: &[Sign],
        (leaving, paused): (&BTreeSet<String>, &BTreeSet<String>),
        (now, patience): (Duration, Patience),
        before: impl Fn(&str) -> Option<State>,
    ) -> Verdict {
        self.seen.retain(|name, _| signs.iter().any(|sign| sign.beat.name == *name));
        let silence = |Sign { beat, age }: &Sign| {
            let sign = (beat.home.clone(), beat.beat);
            let before = before(&beat.name);
            // No worker counts as lost at the first look, because the whole fleet may be starting.
            let age = (*age).min(patience.silent);
            let first = Seen { sign: sign.clone(), since: now, age, is_fresh: before.is_none() };
            let seen = self.seen.entry(beat.name.clone()).or_insert(first);
            if seen.sign != sign {
                *seen = Seen { sign, since: now, age: Duration::ZERO, is_fresh: true };
            }
            let silent_for = now.saturating_sub(seen.since).saturating_add(seen.age);
            // Until a new sign comes, a worker that was silent in the last plan still counts as silent.
            let is_silent = silent_for >= patience.silent
                || (!seen.is_fresh && matches!(before, Some(State::Silent | State::Lost)));
            match before {
                Some(State::Lost) if is_silent => Silence::Lost,
                _ if silent_for >= patience.lost => Silence::Long,
                _ if is_silent => Silence::Short,
                _ => Silence::None,
            }
        };
        let silences: Vec<Silence> = signs.iter().map(silence).collect();
        // For workers that are leaving or in maintenance, an operator has already decided.
        let is_decided = |name: &String| leaving.contains(name) || paused.contains(name);
        let staying = signs.iter().zip(&silences).filter(|(sign, _)| !is_decided(&sign.beat.name));
        let counted: Vec<&Silence> =
            staying.map(|(_, silence)| silence).filter(|silence| **silence != Silence::Lost).collect();
        let silent = counted.iter().filter(|silence| ***silence != Silence::None).count();
        let is_frozen = silent > 1 && silent * SILENT_PART > counted.len();
        if is_frozen {
            self.frozen_at = Some(now);
        }
        // After an outage of the store, the workers return one by one. The last ones are late, and not lost.
        let may_lose =
            !is_frozen && self.frozen_at.is_none_or(|at| now.saturating_sub(at) >= patience.silent);
        let state = |(sign, silence): (&Sign, &Silence)| match silence {
            Silence::Lost => State::Lost,
            Silence::Long if may_lose && !paused.contains(&sign.beat.name) => State::Lost,
            _ if leaving.contains(&sign.beat.name) => State::Leaving,
            Silence::Long | Silence::Short => State::Silent,
            Silence::None => State::Here,
        };
        Verdict { states: signs.iter().zip(&silences).map(state).collect(), is_frozen }
    }
}

/// For how long a worker has been silent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Silence {
    None,
    Short,
    /// Long enough to be declared lost.
    Long,
    /// It was declared lost before.
    Lost,
}

/// A stalled worker gets no chunks for this many times the time that it was waited for. Then it is tried
/// again.
const REST: u32 = 6;

/// Finds workers that do not receive the chunks that they should fetch. Such a worker may not know the
/// reason, or may be unable to report it.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    seen: HashMap<String, Received>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Received {
    bytes: u64,
    chunks: u64,
    /// Since when nothing has arrived that should have.
    since: Duration,
    /// When the worker was declared stalled.
    stalled_at: Option<Duration>,
}

impl Progress {
    /// Returns true if a worker has chunks to fetch, but has received nothing for too long.
    pub(crate) fn is_stalled(
        &mut self,
        beat: &Beat,
        has_to_fetch: bool,
        (now, wait): (Duration, Duration),
    ) -> bool {
        let chunks = beat.holds.values().map(Ranges::len).sum();
        let first = Received { since: now, ..Received::default() };
        let seen = self.seen.entry(beat.name.clone()).or_insert(first);
        let has_come = beat.stored > seen.bytes || chunks > seen.chunks;
        seen.bytes = beat.stored;
        seen.chunks = chunks;
        let has_rested =
            seen.stalled_at.is_some_and(|at| now.saturating_sub(at) >= wait.saturating_mul(REST));
        if has_come || has_rested || (!has_to_fetch && seen.stalled_at.is_none()) {
            seen.since = now;
            seen.stalled_at = None;
        } else if now.saturating_sub(seen.since) >= wait {
            seen.stalled_at.get_or_insert(now);
        }
        seen.stalled_at.is_some()
    }

    /// Forgets all other workers.
    pub(crate) fn retain(&mut self, is_known: impl Fn(&str) -> bool) {
        self.seen.retain(|name, _| is_known(name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sign(name: &str, beat: u64) -> Sign {
        Sign { beat: Beat { name: name.to_owned(), beat, ..Beat::default() }, age: Duration::ZERO }
    }

    /// Returns the states of workers that gave these signs at these seconds.
    fn states(rounds: &[(u64, &[u64])], before: Option<State>) -> (Vec<State>, bool) {
        let mut judge = Judge::default();
        let mut verdict = Verdict::default();
        for (seconds, signs) in rounds {
            let signs: Vec<Sign> = (b'a'..)
                .zip(*signs)
                .map(|(name, number)| sign(&char::from(name).to_string(), *number))
                .collect();
            let now = (Duration::from_secs(*seconds), Patience::default());
            verdict = judge.judge(&signs, (&BTreeSet::new(), &BTreeSet::new()), now, |_| before);
        }
        (verdict.states, verdict.is_frozen)
    }

    #[test]
    fn silence_counts_from_the_last_new_sign() {
        use State::{Here, Lost, Silent};
        let six = [1; 6];
        for (seconds, state) in [(89, Here), (90, Silent), (599, Silent), (600, Lost)] {
            let (states, is_frozen) = states(&[(0, &six), (seconds, &[1, 2, 2, 2, 2, 2])], Some(Here));
            assert_eq!((states[0], states[1], is_frozen), (state, Here, false), "after {seconds} s");
        }
    }

    #[test]
    fn many_that_are_silent_at_once_are_not_lost() {
        let (states, is_frozen) = states(&[(0, &[1, 1, 1, 1]), (9_999, &[1, 1, 2, 2])], Some(State::Here));
        assert_eq!((states[0], is_frozen), (State::Silent, true));
    }

    #[test]
    fn the_last_one_to_return_after_an_outage_gets_time_for_it() {
        for (seconds, state) in [(9_089, State::Silent), (9_090, State::Lost)] {
            let rounds: [(u64, &[u64]); 3] = [(0, &[1, 1, 1]), (9_000, &[1, 1, 1]), (seconds, &[1, 2, 2])];
            assert_eq!(states(&rounds, Some(State::Here)), (vec![state, State::Here, State::Here], false));
        }
    }

    #[test]
    fn a_lost_worker_is_back_with_its_next_sign_and_not_when_another_planner_begins() {
        assert_eq!(states(&[(0, &[7])], Some(State::Lost)).0, [State::Lost]);
        assert_eq!(states(&[(0, &[7]), (5, &[7])], Some(State::Lost)).0, [State::Lost]);
        assert_eq!(states(&[(0, &[7]), (5, &[8])], Some(State::Lost)).0, [State::Here]);
    }
    #[test]
    fn who_looks_once_knows_who_is_silent_and_calls_nobody_lost() {
        let mut signs: Vec<Sign> = ["a", "b", "c", "d", "e", "f"].map(|name| sign(name, 1)).into();
        signs[2].age = Duration::from_hours(1);
        let judged = |signs: &[Sign]| {
            let now = (Duration::from_secs(5), Patience::default());
            Judge::default().judge(signs, (&BTreeSet::new(), &BTreeSet::new()), now, |_| Some(State::Here))
        };
        let verdict = judged(&signs);
        assert_eq!(
            (verdict.states[2], verdict.states[0], verdict.is_frozen),
            (State::Silent, State::Here, false)
        );
        signs[3].age = Duration::from_hours(1);
        assert!(judged(&signs).is_frozen);
    }
    #[test]
    fn one_in_maintenance_is_not_lost_and_does_not_freeze_the_others() {
        let signs: Vec<Sign> = ["a", "b", "c", "d"].map(|name| sign(name, 1)).into();
        let paused = BTreeSet::from(["a".to_owned(), "b".to_owned()]);
        let mut judge = Judge::default();
        let mut judged = |seconds, signs: &[Sign]| {
            let now = (Duration::from_secs(seconds), Patience::default());
            judge.judge(signs, (&BTreeSet::new(), &paused), now, |_| Some(State::Here))
        };
        judged(0, &signs);
        let later = [sign("a", 1), sign("b", 1), sign("c", 2), sign("d", 2)];
        let verdict = judged(9_999, &later);
        assert_eq!(
            (verdict.states[0], verdict.states[2], verdict.is_frozen),
            (State::Silent, State::Here, false)
        );
    }

    #[test]
    fn a_worker_to_which_nothing_comes_rests_and_is_tried_again() {
        let mut progress = Progress::default();
        let mut stalled = |minutes: u64, stored: u64, has_to_fetch: bool| {
            let beat = Beat { name: "w".to_owned(), stored, ..Beat::default() };
            progress.is_stalled(&beat, has_to_fetch, (Duration::from_mins(minutes), Duration::from_mins(10)))
        };
        assert!(!stalled(0, 5, true) && !stalled(9, 5, true));
        assert!(!stalled(10, 6, true), "something came");
        assert!(!stalled(19, 6, true) && stalled(20, 6, true));
        assert!(stalled(70, 6, false), "others have its chunks, and it gets no new ones");
        assert!(!stalled(80, 6, false), "it is tried again");
        assert!(!stalled(100, 6, false) && !stalled(109, 6, true) && stalled(110, 6, true));
        assert!(!stalled(111, 7, true));
    }
}
