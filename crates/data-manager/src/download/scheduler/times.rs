//! `Times`: a histogram of recent times, from which percentiles are read. Pure.

use std::time::Duration;

/// A histogram of times from 1 ms to about a minute.
#[derive(Debug, Default)]
pub(super) struct Times {
    /// Each octave has four steps.
    counts: [[u16; 4]; STEPS / 4],
    total: u16,
}

const STEPS: usize = 64;

/// When this many times are counted, all counts are halved, so that recent times weigh more.
const COUNT_MAX: u16 = 512;

pub(super) const COUNT_MIN: u16 = 20;

impl Times {
    pub(super) fn add(&mut self, time: Duration) {
        if self.total >= COUNT_MAX {
            self.counts.as_flattened_mut().iter_mut().for_each(|count| *count /= 2);
            self.total = self.counts.as_flattened().iter().sum();
        }
        if let Some(count) = self.counts.as_flattened_mut().get_mut(step_of(time)) {
            *count += 1;
            self.total += 1;
        }
    }

    pub(super) fn percentile(&self, percent: u32, count_min: u16) -> Option<Duration> {
        if self.total < count_min {
            return None;
        }
        let wanted = u32::from(self.total) * percent / 100;
        let mut seen = 0;
        let step = self.counts.as_flattened().iter().position(|count| {
            seen += u32::from(*count);
            seen > wanted
        });
        step.map(step_end)
    }
}

/// From 4 ms on each octave has four steps. Shorter times use only the first step of their octave.
fn step_of(time: Duration) -> usize {
    let ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX).max(1);
    let octave = ms.ilog2();
    let quarter = if octave < 2 { 0 } else { (ms >> (octave - 2)) & 3 };
    let step = u64::from(octave) * 4 + quarter;
    usize::try_from(step).map_or(STEPS - 1, |step| step.min(STEPS - 1))
}

fn step_end(step: usize) -> Duration {
    let octave = step / 4;
    let quarter = step % 4;
    let quarters = if octave < 2 { 8 } else { 5 + quarter as u64 };
    Duration::from_millis((quarters << octave) / 4)
}
