//! `SteadyTime`: the time by which rows expire. It follows the machine's clock, but no jump of that clock empties a table.
//!
//! It advances at most twice as fast as the clock that never jumps, and never beyond the store's clock. A note in the
//! store carries it over a restart.

use std::time::Duration;

use chunk_store::{Error, Store};
use host::Clock;
use serde::{Deserialize, Serialize};

use crate::seal::publishing::unix_ms;

pub(crate) const FOLDER: &str = "upkeep";
const NOTE: &str = "upkeep/clock.json";
const NOTE_BYTES_MAX: u64 = 1024;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Note {
    steady_ms: u64,
    /// The machine's clock at that moment.
    wall_ms: u64,
}

#[derive(Debug, Default)]
pub(crate) struct SteadyTime {
    /// The last steady time, and when that was by the clock that never jumps.
    last: Option<(u64, Duration)>,
}

/// Takes the clocks as right. Rows that are old by them expire at the next epoch, however far the clocks have jumped.
///
/// # Errors
/// [`Error::Store`].
pub fn accept_clock(store: &Store) -> Result<(), Error> {
    store.place().remove(NOTE)
}

impl SteadyTime {
    pub(crate) fn is_noted(store: &Store) -> Result<bool, Error> {
        Ok(store.place().get(NOTE, NOTE_BYTES_MAX)?.is_some())
    }

    /// Advances the time, and returns it in milliseconds since 1970. Nobody can tell a jump from a pause between two
    /// processes, so `pause_max` is the most that counts of one.
    pub(crate) fn advance(
        &mut self,
        store: &Store,
        clock: &Clock,
        pause_max: Duration,
    ) -> Result<u64, Error> {
        let wall_ms = unix_ms(clock.wall());
        let now = clock.monotonic();
        let stored = store.place().get(NOTE, NOTE_BYTES_MAX)?;
        let steady_ms = match stored.and_then(|bytes| serde_json::from_slice::<Note>(&bytes).ok()) {
            None => wall_ms,
            Some(note) => {
                let most = match self.last {
                    Some((steady_ms, at)) => steady_ms.saturating_add(2 * millis(now.saturating_sub(at))),
                    // A process that is started again and again gains no more than one that runs.
                    None => note
                        .steady_ms
                        .saturating_add(millis(pause_max).min(wall_ms.saturating_sub(note.wall_ms) * 2)),
                };
                wall_ms.min(most).max(note.steady_ms)
            }
        };
        let note = serde_json::to_vec(&Note { steady_ms, wall_ms }).expect("numbers become JSON");
        store.place().put(NOTE, note.into())?;
        self.last = Some((steady_ms, now));
        let of_store = store.place().list_dated(FOLDER)?.into_iter().filter_map(|(_, time)| time).max();
        Ok(steady_ms.min(wall_ms).min(of_store.map_or(u64::MAX, unix_ms)))
    }

    /// Returns when it was last advanced, by the clock that never jumps.
    pub(crate) fn advanced_at(&self) -> Option<Duration> {
        self.last.map(|(_, at)| at)
    }
}

pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX).min(u64::MAX / 4)
}
