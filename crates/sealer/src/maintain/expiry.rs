//! `Expirer`: retention. It finds the oldest chunks that exceed a table's age limit or size limit, and the keeper
//! then drops them.
//!
//! Ages are measured by the [`RetentionClock`], which follows the wall clock but ignores sudden jumps. The *live*
//! chunks are those that have been neither replaced nor dropped.

use std::time::Duration;

use chunk_store::{Error, Manifest, ManifestChain};
use host::{Clock, unix_ms};

use crate::maintain::append_times::AppendTimes;
use crate::maintain::limits::Limits;
use crate::maintain::retention_clock::{RetentionClock, millis};
use crate::maintain::rewrite::rows_in;
use crate::plan::upkeep::Upkeep;

/// After a restart, the retention clock advances by the downtime, but by a tenth of the age limit at most. If that
/// tenth is shorter than this constant, the constant applies.
const DOWNTIME_ALLOWANCE_MIN: Duration = Duration::from_hours(1);

/// How often the retention clock is stored while nothing expires, so that a restart does not set it back.
const CLOCK_STORE_INTERVAL: Duration = Duration::from_mins(30);

/// The tolerated clock skew. An append time further in the future than this is treated as wrong.
const CLOCK_SKEW_MAX: Duration = Duration::from_mins(1);

#[derive(Debug, Default)]
pub(crate) struct Expirer {
    retention_clock: RetentionClock,
    /// Whether the store is known to have no file for the retention clock.
    has_no_clock_file: bool,
    /// The limits for merged chunks that this process has written to the store.
    stored_limits: Option<Limits>,
    /// How far the wall clock is ahead of the retention clock, if that delays the expiry of rows.
    pub(crate) late_by: Option<Duration>,
    /// When to check again if no chunk is added, on the monotonic clock.
    pub(crate) next_check_at: Option<Duration>,
}

impl Expirer {
    /// Returns how many of the oldest live chunks have expired. The size limit never drops the newest chunk, and
    /// never shrinks the table below half of the limit. Also stores the limits for merged chunks, if they have
    /// changed.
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
        let expired_by_size = count_beyond_size(&live, upkeep);
        let Some(age_max) = upkeep.age_max() else {
            return self.keep_clock_running(chain, clock).map(|()| expired_by_size);
        };
        let wall_ms = unix_ms(clock.wall());
        let now = clock.monotonic();
        let downtime_max = (age_max / 10).max(DOWNTIME_ALLOWANCE_MIN);

        // Collect the expiry time of each chunk, up to the first one that has not expired by the wall clock.
        let mut expiry_times = Vec::new();
        let mut future_chunks = 0;
        // An empty last chunk only carries the table's schema, and never expires.
        let is_last_empty = live.last().is_some_and(|last| rows_in([*last]) == 0);
        for chunk in live.iter().take(live.len() - usize::from(is_last_empty)) {
            let last_append_ms = append_times.of(chain, chunk)?.map(|[_, last_append_ms]| last_append_ms);
            // An append time in the future is wrong. Such a chunk expires with the next one that has a plausible time.
            if last_append_ms
                .is_some_and(|last_append_ms| last_append_ms > wall_ms.saturating_add(millis(CLOCK_SKEW_MAX)))
            {
                future_chunks += 1;
                continue;
            }
            let expires_ms = last_append_ms
                .map_or(u64::MAX, |last_append_ms| last_append_ms.saturating_add(millis(age_max)));
            expiry_times.extend(std::iter::repeat_n(expires_ms, 1 + std::mem::take(&mut future_chunks)));
            if expires_ms > wall_ms {
                break;
            }
        }

        // The retention clock decides which of them expire. Advancing it costs requests, so that is done only if a
        // chunk has expired by the wall clock, or the stored time is old.
        let is_recently_stored = self
            .retention_clock
            .advanced_at()
            .is_some_and(|advanced_at| now.saturating_sub(advanced_at) < CLOCK_STORE_INTERVAL);
        let must_advance =
            !is_recently_stored || expiry_times.first().is_some_and(|expires_ms| *expires_ms <= wall_ms);
        let retention_ms =
            if must_advance { self.retention_clock.advance(chain.store(), clock, downtime_max)? } else { 0 };
        let expired_by_age =
            expiry_times.iter().take_while(|expires_ms| **expires_ms <= retention_ms).count();

        let next_expiry_in = expiry_times
            .get(expired_by_age)
            .map(|expires_ms| Duration::from_millis(expires_ms.saturating_sub(wall_ms)));
        let late_by = Duration::from_millis(wall_ms.saturating_sub(retention_ms));
        self.late_by =
            (next_expiry_in == Some(Duration::ZERO) && late_by > DOWNTIME_ALLOWANCE_MIN).then_some(late_by);
        self.has_no_clock_file = false;
        self.next_check_at =
            Some(now + next_expiry_in.unwrap_or(CLOCK_STORE_INTERVAL).min(CLOCK_STORE_INTERVAL));
        Ok(expired_by_size.max(expired_by_age))
    }

    /// Keeps an existing retention clock running while the table has no age limit. If a limit is set again later, a
    /// missing clock file would let a clock jump empty the table, and an outdated one would delay retention.
    fn keep_clock_running(&mut self, chain: &ManifestChain, clock: &Clock) -> Result<(), Error> {
        let now = clock.monotonic();
        if !self.has_no_clock_file
            && self
                .retention_clock
                .advanced_at()
                .is_none_or(|advanced_at| now.saturating_sub(advanced_at) >= CLOCK_STORE_INTERVAL)
        {
            self.has_no_clock_file = !RetentionClock::is_stored(chain.store())?;
            if !self.has_no_clock_file {
                self.retention_clock.advance(chain.store(), clock, DOWNTIME_ALLOWANCE_MIN)?;
            }
        }
        self.late_by = None;
        self.next_check_at = (!self.has_no_clock_file).then(|| now + CLOCK_STORE_INTERVAL);
        Ok(())
    }
}

/// Returns the number of rows in the chunks that exceed the size limit, or whose first row exceeds the age limit. It
/// changes nothing, and uses the wall clock.
pub(crate) fn rows_beyond(
    chain: &ManifestChain,
    upkeep: &Upkeep,
    clock: &Clock,
    append_times: &mut AppendTimes,
) -> Result<u64, Error> {
    let live = chain.live();
    let mut count = count_beyond_size(&live, upkeep);
    if let Some(age_max) = upkeep.age_max() {
        let cutoff_ms = unix_ms(clock.wall()).saturating_sub(millis(age_max));
        for (index, chunk) in live.iter().enumerate() {
            if append_times.of(chain, chunk)?.is_some_and(|[first, last]| first.min(last) <= cutoff_ms) {
                count = count.max(index + 1);
            }
        }
    }
    Ok(rows_in(live.into_iter().take(count)))
}

/// Returns how many of the oldest chunks the size limit drops.
fn count_beyond_size(live: &[&Manifest], upkeep: &Upkeep) -> usize {
    let bytes_max = upkeep.bytes_max().unwrap_or(u64::MAX);
    let mut remaining_bytes: u64 = live.iter().map(|chunk| chunk.bytes()).sum();
    let is_dropped = |chunk: &&&Manifest| {
        let is_over_limit = remaining_bytes > bytes_max;
        remaining_bytes -= chunk.bytes();
        // A chunk from before the limit was set may hold most of the table, and then has to stay.
        is_over_limit && remaining_bytes >= bytes_max / 2
    };
    live.iter().take(live.len().saturating_sub(1)).take_while(is_dropped).count()
}
