//! Keeps one core free of queries while streams change.
//!
//! The lowest priority is not enough. Linux lets a thread that it has once chosen run until its next tick, which may be 4 ms away.
//! And a quota of processor time stops the daemon too when its engines have used that up.

use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::time::Duration;

use rustix::thread::{CpuSet, sched_getaffinity};
use streams::Streams;
use tokio::time::{Instant, sleep};

/// A query that ends within this time has all cores.
const LOOK_EVERY: Duration = Duration::from_millis(25);

/// A query gets the last core back when no stream has changed for so long.
const QUIET_AFTER: Duration = Duration::from_secs(1);

/// Says which cores one query may use.
pub(super) struct Cores<'s> {
    fewer: Option<Range<usize>>,
    streams: &'s Streams,
    /// How many changes there were at the last look, and when that number last grew.
    changes: u64,
    changed_at: Option<Instant>,
    is_narrowed: bool,
}

/// Returns the numbers of the cores that all engines share while streams change. `None` if the daemon has only one.
pub(super) fn fewer() -> Option<Range<usize>> {
    let allowed = sched_getaffinity(None).ok()?;
    let allowed: Vec<usize> = (0..CpuSet::MAX_CPU).filter(|core| allowed.is_set(*core)).collect();
    let chance = usize::try_from(RandomState::new().hash_one(()) >> 32).unwrap_or(0);
    all_but_one(&allowed, std::thread::available_parallelism().ok()?.get(), chance)
}

/// Under a quota, fewer cores are `usable` than `allowed`. The daemons of one machine must not all choose the same ones then.
fn all_but_one(allowed: &[usize], usable: usize, chance: usize) -> Option<Range<usize>> {
    let first = chance % (allowed.len().checked_sub(usable)? + 1);
    let kept = allowed.get(first..first + usable - 1)?;
    Some(*kept.first()?..*kept.last()? + 1)
}

impl Cores<'_> {
    pub(super) fn new(fewer: Option<Range<usize>>, streams: &Streams) -> Cores<'_> {
        Cores { fewer, streams, changes: streams.change_count(), changed_at: None, is_narrowed: false }
    }

    /// Waits until the query has to give up a core or gets it back. `None` stands for all cores.
    pub(super) async fn next(&mut self) -> Option<Range<usize>> {
        loop {
            sleep(LOOK_EVERY).await;
            let changes = self.streams.change_count();
            if std::mem::replace(&mut self.changes, changes) != changes {
                self.changed_at = Some(Instant::now());
            }
            let is_busy = self.changed_at.is_some_and(|at| at.elapsed() < QUIET_AFTER);
            if std::mem::replace(&mut self.is_narrowed, is_busy) != is_busy {
                return self.fewer.clone().filter(|_| is_busy);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::all_but_one;

    #[test]
    fn the_last_core_stays_free_unless_it_is_the_only_one() {
        assert_eq!(all_but_one(&[0, 1], 2, 7), Some(0..1));
        assert_eq!(all_but_one(&[2, 4, 9, 11], 4, 7), Some(2..10));
        assert_eq!(all_but_one(&[3], 1, 7), None);
        assert_eq!(all_but_one(&[0, 1, 2], 1, 7), None);
    }

    #[test]
    fn under_a_quota_daemons_choose_different_cores_and_one_less_than_it_allows() {
        let chosen: Vec<_> = (0..4).map(|chance| all_but_one(&[0, 1, 2, 3, 4], 3, chance)).collect();
        assert_eq!(chosen, [Some(0..2), Some(1..3), Some(2..4), Some(0..2)]);
    }
}
