//! `RetentionClock`: the clock that decides which rows have expired. It follows the wall clock, but is rate-limited, so
//! that a forward jump of the wall clock cannot empty a table.
//!
//! It advances at most twice as fast as the monotonic clock, and never beyond the object store's own clock. A file in
//! the store preserves it across restarts. In that file and in the code, its time is called `steady_ms`.

use std::time::Duration;

use chunk_store::{Error, Store};
use host::{Clock, unix_ms};
use serde::{Deserialize, Serialize};
use versioned::Format;

pub(crate) const FOLDER: &str = "upkeep";
const CLOCK_FILE: &str = "upkeep/clock.json";
const CLOCK_FILE_BYTES_MAX: u64 = 1024;

/// The content of [`CLOCK_FILE`], in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct StoredClock {
    /// The retention time.
    steady_ms: u64,
    /// The wall clock when the file was written.
    wall_ms: u64,
}

#[derive(Debug, Default)]
pub(crate) struct RetentionClock {
    last: Option<LastAdvance>,
}

/// The last time that this process advanced the clock.
#[derive(Clone, Copy, Debug)]
struct LastAdvance {
    /// The retention time that it reached.
    steady_ms: u64,
    /// When that was, on the monotonic clock.
    at: Duration,
}

/// Accepts a jump of the wall clock. Retention normally ignores a sudden jump; after this call, the rows that are too
/// old by the current time expire at the next epoch.
///
/// # Errors
/// [`Error::Store`].
pub fn accept_clock(store: &Store) -> Result<(), Error> {
    store.place().remove(CLOCK_FILE)
}

impl RetentionClock {
    /// Returns whether the store has a clock file.
    pub(crate) fn is_stored(store: &Store) -> Result<bool, Error> {
        Ok(store.place().get(CLOCK_FILE, CLOCK_FILE_BYTES_MAX)?.is_some())
    }

    /// Advances the clock, stores it, and returns it in milliseconds since the Unix epoch. After a restart, downtime
    /// cannot be told from a clock jump, so at most `downtime_max` of it counts.
    pub(crate) fn advance(
        &mut self,
        store: &Store,
        clock: &Clock,
        downtime_max: Duration,
    ) -> Result<u64, Error> {
        let wall_ms = unix_ms(clock.wall());
        let now = clock.monotonic();
        let stored_bytes = store.place().get(CLOCK_FILE, CLOCK_FILE_BYTES_MAX)?.unwrap_or_default();
        let decoded = Format::new("clock file", 1).decode::<StoredClock>(&stored_bytes);
        let steady_ms = match Error::skip_corrupt(CLOCK_FILE, decoded)? {
            None => wall_ms,
            Some(stored_clock) => {
                let limit_ms = match self.last {
                    Some(last) => last.steady_ms.saturating_add(2 * millis(now.saturating_sub(last.at))),
                    // A process that restarts repeatedly must not advance faster than one that keeps running.
                    None => stored_clock.steady_ms.saturating_add(
                        millis(downtime_max).min(wall_ms.saturating_sub(stored_clock.wall_ms) * 2),
                    ),
                };
                wall_ms.min(limit_ms).max(stored_clock.steady_ms)
            }
        };

        let json = serde_json::to_vec(&StoredClock { steady_ms, wall_ms }).expect("numbers become JSON");
        store.place().put(CLOCK_FILE, json.into())?;
        self.last = Some(LastAdvance { steady_ms, at: now });
        // The modification time of the file just written shows the store's own clock.
        let store_time = store.place().list_dated(FOLDER)?.into_iter().filter_map(|(_, time)| time).max();
        Ok(steady_ms.min(wall_ms).min(store_time.map_or(u64::MAX, unix_ms)))
    }

    /// Returns when this process last advanced the clock, in monotonic time.
    pub(crate) fn advanced_at(&self) -> Option<Duration> {
        self.last.map(|last| last.at)
    }
}

/// Returns a duration in milliseconds, capped so that doubling it cannot overflow.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX).min(u64::MAX / 4)
}
