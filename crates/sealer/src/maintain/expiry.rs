//! `Expirer`: retention. It finds the oldest chunks that exceed a table's age limit or size limit.

use std::time::Duration;

use chunk_store::{Error, Manifest, ManifestChain};
use host::{Clock, unix_ms};

use crate::maintain::append_times::AppendTimes;
use crate::maintain::limits::Limits;
use crate::maintain::retention_clock::{RetentionClock, millis};
use crate::maintain::rewrite::rows_in;
use crate::plan::upkeep::Upkeep;

/// After a restart, the retention clock credits downtime up to a tenth of the age limit, or up to this if it is more.
const PAUSE_MIN: Duration = Duration::from_hours(1);

/// How often the retention clock is stored while nothing expires, so that a restart does not set it back.
const CLOCK_STORE_INTERVAL: Duration = Duration::from_mins(30);

/// The tolerated clock skew. An append time further in the future than this is treated as wrong.
const CLOCK_SKEW_MAX: Duration = Duration::from_mins(1);

#[derive(Debug, Default)]
pub(crate) struct Expirer {
    retention_clock: RetentionClock,
    /// Whether the store is known to have no file for the retention clock.
    has_no_clock_file: bool,
    /// The merge limits that this process has written to the store.
    stored_limits: Option<Limits>,
    /// How far the wall clock is ahead of the retention clock, if that delays the expiry of rows.
    pub(crate) late_by: Option<Duration>,
    /// When to check again if no chunk is added, on the monotonic clock.
    pub(crate) next_check_at: Option<Duration>,
}

impl Expirer {
    /// Returns how many of the oldest live chunks have expired. The size limit never drops the newest chunk, nor a
    /// chunk without which the table would shrink below half of the limit.
    pub(crate) fn count(
        &mut self,
        chain: &ManifestChain,
        upkeep: &Upkeep,
        clock: &Clock,
        append_times: &mut AppendTimes,
    ) -> Result<usize, Error> {
        let limits = Limits::of(upkeep);
        if self.stored_limits != Some(limits) {
            limits.write(chain.store())?;
            self.stored_limits = Some(limits);
        }

        let live = chain.live();
        let by_size = beyond_size(&live, upkeep);
        let Some(age) = upkeep.age_max() else {
            return self.keep_clock_running(chain, clock).map(|()| by_size);
        };
        let wall_ms = unix_ms(clock.wall());
        let now = clock.monotonic();
        let pause_max = (age / 10).max(PAUSE_MIN);

        // Collect the expiry time of each chunk, up to the first one that has not expired by the wall clock.
        let mut expiry_times = Vec::new();
        let mut in_future = 0;
        let is_last_empty = live.last().is_some_and(|last| rows_in([*last]) == 0);
        for chunk in live.iter().take(live.len() - usize::from(is_last_empty)) {
            let last = append_times.of(chain, chunk)?.map(|[_, last]| last);
            // An append time in the future is wrong. Such a chunk expires with the next one that has a plausible time.
            if last.is_some_and(|last| last > wall_ms.saturating_add(millis(CLOCK_SKEW_MAX))) {
                in_future += 1;
                continue;
            }
            let expires_ms = last.map_or(u64::MAX, |last| last.saturating_add(millis(age)));
            expiry_times.extend(std::iter::repeat_n(expires_ms, 1 + std::mem::take(&mut in_future)));
            if expires_ms > wall_ms {
                break;
            }
        }

        // The retention clock decides. Advancing it costs requests, so that is done only when needed.
        let is_recently_stored = self
            .retention_clock
            .advanced_at()
            .is_some_and(|at| now.saturating_sub(at) < CLOCK_STORE_INTERVAL);
        let is_needed = !is_recently_stored || expiry_times.first().is_some_and(|at| *at <= wall_ms);
        let steady_ms =
            if is_needed { self.retention_clock.advance(chain.store(), clock, pause_max)? } else { 0 };
        let by_age = expiry_times.iter().take_while(|at| **at <= steady_ms).count();

        let next = expiry_times.get(by_age).map(|at| Duration::from_millis(at.saturating_sub(wall_ms)));
        let late_by = Duration::from_millis(wall_ms.saturating_sub(steady_ms));
        self.late_by = (next == Some(Duration::ZERO) && late_by > PAUSE_MIN).then_some(late_by);
        self.has_no_clock_file = false;
        self.next_check_at = Some(now + next.unwrap_or(CLOCK_STORE_INTERVAL).min(CLOCK_STORE_INTERVAL));
        Ok(by_size.max(by_age))
    }

    /// Keeps an existing retention clock running while the table has no age limit. If a limit is set again later, a
    /// missing clock file would let a clock jump empty the table, and an outdated one would delay retention.
    fn keep_clock_running(&mut self, chain: &ManifestChain, clock: &Clock) -> Result<(), Error> {
        let now = clock.monotonic();
        if !self.has_no_clock_file
            && self
                .retention_clock
                .advanced_at()
                .is_none_or(|at| now.saturating_sub(at) >= CLOCK_STORE_INTERVAL)
        {
            self.has_no_clock_file = !RetentionClock::is_stored(chain.store())?;
            if !self.has_no_clock_file {
                self.retention_clock.advance(chain.store(), clock, PAUSE_MIN)?;
            }
        }
        self.late_by = None;
        self.next_check_at = (!self.has_no_clock_file).then(|| now + CLOCK_STORE_INTERVAL);
        Ok(())
    }
}

/// Returns the number of rows in the chunks that exceed the size limit, or whose first row exceeds the age limit.
pub(crate) fn rows_beyond(
    chain: &ManifestChain,
    upkeep: &Upkeep,
    clock: &Clock,
    append_times: &mut AppendTimes,
) -> Result<u64, Error> {
    let live = chain.live();
    let mut count = beyond_size(&live, upkeep);
    if let Some(age) = upkeep.age_max() {
        let oldest = unix_ms(clock.wall()).saturating_sub(millis(age));
        for (index, chunk) in live.iter().enumerate() {
            if append_times.of(chain, chunk)?.is_some_and(|[first, last]| first.min(last) <= oldest) {
                count = count.max(index + 1);
            }
        }
    }
    Ok(rows_in(live.into_iter().take(count)))
}

/// Returns how many of the oldest chunks the size limit drops.
fn beyond_size(live: &[&Manifest], upkeep: &Upkeep) -> usize {
    let bytes_max = upkeep.bytes_max().unwrap_or(u64::MAX);
    let mut bytes: u64 = live.iter().map(|chunk| chunk.bytes()).sum();
    let is_beyond = |chunk: &&&Manifest| {
        let is_beyond = bytes > bytes_max;
        bytes -= chunk.bytes();
        // A chunk from before the limit was set may hold most of the table, and then has to stay.
        is_beyond && bytes >= bytes_max / 2
    };
    live.iter().take(live.len().saturating_sub(1)).take_while(is_beyond).count()
}
