//! `Expirer`: finds the chunks whose rows are too old, or too many.

use std::time::Duration;

use chunk_store::{Error, Manifest, ManifestChain};
use host::Clock;

use crate::maintain::appended::Appended;
use crate::maintain::limits::Limits;
use crate::maintain::rewrite::rows_in;
use crate::maintain::steady_time::{SteadyTime, accept_clock, millis};
use crate::plan::upkeep::Upkeep;
use crate::seal::publishing::unix_ms;

/// Of a pause between two processes, a tenth of the age counts, and at least this much.
const PAUSE_MIN: Duration = Duration::from_hours(1);

/// How often the steady time is noted while nothing expires, so that a restart loses none of it.
const NOTE_EVERY: Duration = Duration::from_mins(30);

#[derive(Debug, Default)]
pub(crate) struct Expirer {
    time: SteadyTime,
    /// Whether the store is known to have no note of the time.
    is_cleared: bool,
    /// The limits that this process has noted in the store.
    noted: Option<Limits>,
    /// How far the machine's clock is ahead of the steady time, if that keeps old rows.
    pub(crate) late_by: Option<Duration>,
    /// When to look again if no chunk is added, by the clock that never jumps.
    pub(crate) look_at: Option<Duration>,
}

impl Expirer {
    /// Returns how many of the first live chunks have expired. The size never takes the newest one, nor
    /// one without which the table would have less than half of its bound.
    pub(crate) fn count(
        &mut self,
        chain: &ManifestChain,
        (upkeep, clock): (&Upkeep, &Clock),
        appended: &mut Appended,
    ) -> Result<usize, Error> {
        let limits = Limits::of(upkeep);
        if self.noted != Some(limits) {
            limits.write(chain.store())?;
            self.noted = Some(limits);
        }
        let (live, bytes_max) = (chain.live(), upkeep.bytes_max().unwrap_or(u64::MAX));
        let mut bytes: u64 = live.iter().map(|chunk| chunk.bytes()).sum();
        let is_beyond = |chunk: &&&Manifest| {
            let is_beyond = bytes > bytes_max;
            bytes -= chunk.bytes();
            // A chunk from before the bound was set may have most of the table.
            is_beyond && bytes >= bytes_max / 2
        };
        let by_size = live.iter().take(live.len().saturating_sub(1)).take_while(is_beyond).count();
        let Some(age) = upkeep.age_max() else {
            // An old note would hold back an expiry that is set later.
            if !self.is_cleared {
                accept_clock(chain.store())?;
            }
            *self = Expirer { is_cleared: true, noted: self.noted, ..Expirer::default() };
            return Ok(by_size);
        };
        let (wall_ms, now, pause_max) = (unix_ms(clock.wall()), clock.monotonic(), (age / 10).max(PAUSE_MIN));
        // When each chunk expires, up to the first one that stays by the machine's clock.
        let mut ends = Vec::new();
        for chunk in
            live.iter().take(live.len() - usize::from(live.last().is_some_and(|last| rows_in([*last]) == 0)))
        {
            ends.push(
                appended.of(chain, chunk)?.map_or(u64::MAX, |[_, last]| last.saturating_add(millis(age))),
            );
            if ends.last() > Some(&wall_ms) {
                break;
            }
        }
        let is_noted = self.time.advanced_at().is_some_and(|at| now.saturating_sub(at) < NOTE_EVERY);
        let is_needed = !is_noted || ends.first().is_some_and(|end| *end <= wall_ms);
        let steady_ms = if is_needed { self.time.advance(chain.store(), clock, pause_max)? } else { 0 };
        let by_age = ends.iter().take_while(|end| **end <= steady_ms).count();
        let next = ends.get(by_age).map(|end| Duration::from_millis(end.saturating_sub(wall_ms)));
        let late_by = Duration::from_millis(wall_ms.saturating_sub(steady_ms));
        self.late_by = (next == Some(Duration::ZERO) && late_by > PAUSE_MIN).then_some(late_by);
        (self.is_cleared, self.look_at) = (false, Some(now + next.unwrap_or(NOTE_EVERY).min(NOTE_EVERY)));
        Ok(by_size.max(by_age))
    }
}
