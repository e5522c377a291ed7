//! Uses CPU affinity to keep one core free of queries while streams are being written.
//!
//! The lowest scheduling priority is not enough: Linux before 6.12 lets a scheduled thread run until the next tick, up
//! to 4 ms later. Also, once the engines have used up a cgroup CPU quota, the server is throttled too.

use std::ops::Range;
use std::time::Duration;

use streams::Streams;
use tokio::time::{Instant, sleep};

/// The poll interval for write activity. A query that finishes within one interval uses all cores.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// A query may use all cores again after this long without a write to any stream.
const QUIET_AFTER: Duration = Duration::from_secs(1);

/// Decides which cores one query may use.
#[derive(Clone)]
pub(super) struct CpuAffinity<'s> {
    restricted: Option<Range<usize>>,
    streams: &'s Streams,
    /// The counter of writes to all streams as it was last polled, and when it last increased.
    changes: u64,
    changed_at: Option<Instant>,
    is_restricted: bool,
}

/// Returns the range of cores that all engines share while streams are being written. `None` if only one core is
/// usable.
pub(super) fn restricted_cores() -> Option<Range<usize>> {
    let allowed = host::process_calls().allowed_cores();
    let random = usize::try_from(getrandom::u64().expect("Linux provides random bytes") >> 32).unwrap_or(0);
    all_but_one(&allowed, std::thread::available_parallelism().ok()?.get(), random)
}

/// Picks `usable - 1` of the `allowed` cores. Under a CPU quota fewer cores are usable than allowed, and `random`
/// spreads the servers on one machine over different cores.
fn all_but_one(allowed: &[usize], usable: usize, random: usize) -> Option<Range<usize>> {
    let first = random % (allowed.len().checked_sub(usable)? + 1);
    let kept = allowed.get(first..first + usable - 1)?;
    Some(*kept.first()?..*kept.last()? + 1)
}

impl CpuAffinity<'_> {
    pub(super) fn new(restricted: Option<Range<usize>>, streams: &Streams) -> CpuAffinity<'_> {
        CpuAffinity {
            restricted,
            streams,
            changes: streams.change_count(),
            changed_at: None,
            is_restricted: false,
        }
    }

    /// Waits until the query must give up a core because streams are being written, or gets it back. Returns the cores
    /// that the query may now use, where `None` means all.
    pub(super) async fn next_change(&mut self) -> Option<Range<usize>> {
        loop {
            sleep(POLL_INTERVAL).await;
            let changes = self.streams.change_count();
            if std::mem::replace(&mut self.changes, changes) != changes {
                self.changed_at = Some(Instant::now());
            }
            let is_busy = self.changed_at.is_some_and(|at| at.elapsed() < QUIET_AFTER);
            if std::mem::replace(&mut self.is_restricted, is_busy) != is_busy {
                return if is_busy { self.restricted.clone() } else { None };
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
        let chosen: Vec<_> = (0..4).map(|random| all_but_one(&[0, 1, 2, 3, 4], 3, random)).collect();
        assert_eq!(chosen, [Some(0..2), Some(1..3), Some(2..4), Some(0..2)]);
    }
}
