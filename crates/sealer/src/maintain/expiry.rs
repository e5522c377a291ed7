//! `Expirer`: finds the chunks whose rows are too old, or too many.

use std::time::Duration;

use chunk_store::{Error, Manifest, ManifestChain};
use host::Clock;

use crate::maintain::appended::Appended;
use crate::maintain::limits::Limits;
use crate::maintain::rewrite::rows_in;
use crate::maintain::steady_time::{SteadyTime, millis};
use crate::plan::upkeep::Upkeep;
use crate::seal::publishing::unix_ms;

/// Of a pause between two processes, a tenth of the age counts, and at least this much.
const PAUSE_MIN: Duration = Duration::from_hours(1);

/// How often the steady time is noted while nothing expires, so that a restart loses none of it.
const NOTE_EVERY: Duration = Duration::from_mins(30);

/// The clock of the machine that has appended a record may have been this far ahead, and still right.
const AHEAD_MAX: Duration = Duration::from_mins(1);

#[derive(Debug, Default)]
pub(crate) struct Expirer {
    time: SteadyTime,
    /// Whether the store is known to have no note of the time.
    has_no_note: bool,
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
        let live = chain.live();
        let by_size = beyond_size(&live, upkeep);
        let Some(age) = upkeep.age_max() else {
            return self.keep_time(chain, clock).map(|()| by_size);
        };
        let wall_ms = unix_ms(clock.wall());
        let now = clock.monotonic();
        let pause_max = (age / 10).max(PAUSE_MIN);
        // When each chunk expires, up to the first one that stays by the machine's clock.
        let (mut ends, mut in_future) = (Vec::new(), 0);
        for chunk in
            live.iter().take(live.len() - usize::from(live.last().is_some_and(|last| rows_in([*last]) == 0)))
        {
            let last = appended.of(chain, chunk)?.map(|[_, last]| last);
            // A time in the future is wrong. That chunk is no younger than the next one whose time can be right.
            if last.is_some_and(|last| last > wall_ms.saturating_add(millis(AHEAD_MAX))) {
                in_future += 1;
                continue;
            }
            let end = last.map_or(u64::MAX, |last| last.saturating_add(millis(age)));
            ends.extend(std::iter::repeat_n(end, 1 + std::mem::take(&mut in_future)));
            if end > wall_ms {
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
        self.has_no_note = false;
        self.look_at = Some(now + next.unwrap_or(NOTE_EVERY).min(NOTE_EVERY));
        Ok(by_size.max(by_age))
    }

    /// Lets the steady time of a table go on while it has no age. Without its note, a jump of the clock could empty the
    /// table when the age comes back. An old note would hold that expiry back.
    fn keep_time(&mut self, chain: &ManifestChain, clock: &Clock) -> Result<(), Error> {
        let now = clock.monotonic();
        if !self.has_no_note && self.time.advanced_at().is_none_or(|at| now.saturating_sub(at) >= NOTE_EVERY)
        {
            self.has_no_note = !SteadyTime::is_noted(chain.store())?;
            if !self.has_no_note {
                self.time.advance(chain.store(), clock, PAUSE_MIN)?;
            }
        }
        self.late_by = None;
        self.look_at = (!self.has_no_note).then(|| now + NOTE_EVERY);
        Ok(())
    }
}

/// Returns how many rows are in chunks that begin before the age, or that are beyond the size.
pub(crate) fn rows_beyond(
    chain: &ManifestChain,
    (upkeep, clock): (&Upkeep, &Clock),
    appended: &mut Appended,
) -> Result<u64, Error> {
    let live = chain.live();
    let mut count = beyond_size(&live, upkeep);
    let oldest = upkeep.age_max().map(|age| unix_ms(clock.wall()).saturating_sub(millis(age)));
    for (place, chunk) in live.iter().enumerate().filter(|_| oldest.is_some()) {
        if appended.of(chain, chunk)?.is_some_and(|[first, last]| Some(first.min(last)) <= oldest) {
            count = count.max(place + 1);
        }
    }
    Ok(rows_in(live.into_iter().take(count)))
}

/// Returns how many of the first chunks are beyond the size.
fn beyond_size(live: &[&Manifest], upkeep: &Upkeep) -> usize {
    let bytes_max = upkeep.bytes_max().unwrap_or(u64::MAX);
    let mut bytes: u64 = live.iter().map(|chunk| chunk.bytes()).sum();
    let is_beyond = |chunk: &&&Manifest| {
        let is_beyond = bytes > bytes_max;
        bytes -= chunk.bytes();
        // A chunk from before the bound was set may have most of the table.
        is_beyond && bytes >= bytes_max / 2
    };
    live.iter().take(live.len().saturating_sub(1)).take_while(is_beyond).count()
}
