//! `ManualClock`: a clock that only a test advances. The monotonic time only goes forward, but the wall-clock time
//! can be set to any value.

use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use crate::clock::{Clock, TimeSource};
use crate::mutex::locked;

/// A clock that is moved by hand. Cloning is cheap, and all clones show the same time.
#[derive(Clone, Debug)]
pub struct ManualClock {
    times: Arc<Mutex<Times>>,
}

#[derive(Debug)]
struct Times {
    monotonic: Duration,
    wall: SystemTime,
}

impl ManualClock {
    /// Creates a clock with this wall-clock time. Its monotonic time starts at zero.
    pub fn new(wall: SystemTime) -> ManualClock {
        ManualClock { times: Arc::new(Mutex::new(Times { monotonic: Duration::ZERO, wall })) }
    }

    /// Returns the clock for the program under test.
    pub fn clock(&self) -> Clock {
        Clock::custom(Arc::new(self.clone()))
    }

    /// Advances both the monotonic and the wall-clock time.
    pub fn advance(&self, by: Duration) {
        let mut times = locked(&self.times);
        times.monotonic += by;
        times.wall = times.wall.checked_add(by).unwrap_or(times.wall);
    }

    /// Lets time pass until the monotonic time is `monotonic`. An earlier time changes nothing.
    pub fn set(&self, monotonic: Duration) {
        let by = monotonic.saturating_sub(locked(&self.times).monotonic);
        self.advance(by);
    }

    /// Sets only the wall-clock time, as an operator or NTP does.
    pub fn set_wall(&self, wall: SystemTime) {
        locked(&self.times).wall = wall;
    }
}

impl TimeSource for ManualClock {
    fn monotonic(&self) -> Duration {
        locked(&self.times).monotonic
    }

    fn wall(&self) -> SystemTime {
        locked(&self.times).wall
    }
}
