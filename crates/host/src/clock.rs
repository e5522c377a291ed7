//! `Clock`: the program's time source. It cannot sleep: code waits for events, with a timeout that it computes itself.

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
    /// `None` for the system clock.
    source: Option<Arc<dyn TimeSource>>,
}

/// A custom time source for [`Clock::custom`], such as a simulated clock.
pub trait TimeSource: fmt::Debug + Send + Sync {
    /// Returns the time since an arbitrary start. It never goes back.
    fn monotonic(&self) -> Duration;

    /// Returns the wall-clock time. It may jump forward and back.
    fn wall(&self) -> SystemTime;
}

impl Clock {
    /// Returns the system clock.
    pub fn system() -> Clock {
        Clock { source: None }
    }

    /// Returns a clock that shows the time of `source`.
    pub fn custom(source: Arc<dyn TimeSource>) -> Clock {
        Clock { source: Some(source) }
    }

    /// Returns the time since an arbitrary start. It never goes back, even if the wall-clock time does.
    pub fn monotonic(&self) -> Duration {
        match &self.source {
            None => read(ClockId::Monotonic),
            Some(source) => source.monotonic(),
        }
    }

    /// Returns the monotonic time in milliseconds, at most about 10 ms behind. It is several times cheaper than
    /// [`Clock::monotonic`], so that each read of a chunk can use it.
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

    /// Returns the wall-clock time, for display and for data that outlives the process. It may jump forward and back.
    #[expect(clippy::disallowed_methods, reason = "this is the one place where the time of day comes from")]
    pub fn wall(&self) -> SystemTime {
        match &self.source {
            None => SystemTime::now(),
            Some(source) => source.wall(),
        }
    }
}

/// Returns the time since 1970, or zero for an earlier time.
pub fn unix_time(time: SystemTime) -> Duration {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}

/// Returns [`unix_time`] in milliseconds.
pub fn unix_ms(time: SystemTime) -> u64 {
    u64::try_from(unix_time(time).as_millis()).unwrap_or(u64::MAX)
}

fn read(clock: ClockId) -> Duration {
    let time = clock_gettime(clock);
    // Neither part is ever negative on a monotonic clock.
    Duration::new(u64::try_from(time.tv_sec).unwrap_or(0), u32::try_from(time.tv_nsec).unwrap_or(0))
}
