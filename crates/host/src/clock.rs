//! `Clock`: the source of the time for the whole program. It cannot sleep: code waits for events, with a time
//! limit that it computes itself.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustix::time::{ClockId, clock_gettime};

#[cfg(target_os = "linux")]
const COARSE: ClockId = ClockId::MonotonicCoarse;
#[cfg(not(target_os = "linux"))]
const COARSE: ClockId = ClockId::Monotonic;

/// The system clock, or a simulated one for tests. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Clock {
    /// `None` is the machine itself.
    source: Option<Arc<dyn TimeSource>>,
}

/// Another source of the time for [`Clock::custom`], such as a simulation or a test.
pub trait TimeSource: fmt::Debug + Send + Sync {
    /// Returns the time since an arbitrary start. It never goes back.
    fn monotonic(&self) -> Duration;

    /// Returns the time of day. It may jump forward and back.
    fn wall(&self) -> SystemTime;
}

impl Clock {
    /// Returns the machine's own clock.
    pub fn system() -> Clock {
        Clock { source: None }
    }

    /// Returns a clock that shows the time of `source`.
    pub fn custom(source: Arc<dyn TimeSource>) -> Clock {
        Clock { source: Some(source) }
    }

    /// Returns the time since an arbitrary start. It never goes back, even if the time of day does.
    pub fn monotonic(&self) -> Duration {
        match &self.source {
            None => read(ClockId::Monotonic),
            Some(source) => source.monotonic(),
        }
    }

    /// Returns the monotonic time in milliseconds, about 10 ms late at most. It costs several times less, so
    /// that each read of a chunk can use it.
    ///
    /// It has the same start as [`Clock::monotonic`], and is never ahead of it.
    pub fn monotonic_coarse_ms(&self) -> u64 {
        let time = match &self.source {
            None => read(COARSE),
            Some(source) => source.monotonic(),
        };
        // `as_millis` would cost more than reading the clock, because it divides 128 bits.
        time.as_secs().saturating_mul(1000).saturating_add(u64::from(time.subsec_millis()))
    }

    /// Returns the time of day, to show it, and for data that outlives the process. It may jump forward and
    /// back.
    #[expect(clippy::disallowed_methods, reason = "this is the one place where the time of day comes from")]
    pub fn wall(&self) -> SystemTime {
        match &self.source {
            None => SystemTime::now(),
            Some(source) => source.wall(),
        }
    }
}

fn read(clock: ClockId) -> Duration {
    let time = clock_gettime(clock);
    // Neither part is ever negative on a monotonic clock.
    Duration::new(u64::try_from(time.tv_sec).unwrap_or(0), u32::try_from(time.tv_nsec).unwrap_or(0))
}
