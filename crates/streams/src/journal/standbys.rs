//! `Standbys`: the probes that an owner with `--ack bucket` gets from its standbys. Pure.
//!
//! A standby whose probes fail takes over after a short silence in the journal. So an owner that misses a standby's probes
//! writes heartbeats far more often, until that standby is back to the full failover timeout.

use std::collections::BTreeMap;
use std::time::Duration;

/// A standby is missed after this long without a probe. It sends ten a second.
const PROBE_GAP_MAX: Duration = Duration::from_millis(350);

/// How long after its last probe a standby is missed. It exceeds [`PROMISE_DURATION`] by more than a probe can take.
const MISSED_DURATION: Duration = Duration::from_secs(10);

/// How long after the last response a standby relies on the frequent heartbeats.
pub(crate) const PROMISE_DURATION: Duration = Duration::from_secs(7);

#[derive(Debug, Default)]
pub(super) struct Standbys {
    /// The last probe of each standby, by its id.
    probes: BTreeMap<u64, Probe>,
    /// When a standby that was missed has last returned.
    returned_at: Option<Duration>,
}

#[derive(Debug)]
struct Probe {
    at: Duration,
    spare_bytes: u64,
}

impl Standbys {
    pub(super) fn record_probe(&mut self, id: u64, spare_bytes: u64, now: Duration) {
        if self.is_one_missed(now) {
            self.returned_at = Some(now);
        }
        self.probes.retain(|_, probe| now.saturating_sub(probe.at) < MISSED_DURATION);
        self.probes.insert(id, Probe { at: now, spare_bytes });
    }

    pub(super) fn has_had_one(&self) -> bool {
        !self.probes.is_empty()
    }

    pub(super) fn is_one_missed(&self, now: Duration) -> bool {
        self.probes
            .values()
            .any(|probe| (PROBE_GAP_MAX..MISSED_DURATION).contains(&now.saturating_sub(probe.at)))
    }

    /// Returns whether a standby may have taken over after the short timeout. A probe proves nothing to the contrary,
    /// because it may have waited in a socket while this process was stalled.
    pub(super) fn was_one_missed(&self, now: Duration) -> bool {
        self.is_one_missed(now) || self.returned_at.is_some_and(|at| now.saturating_sub(at) < MISSED_DURATION)
    }

    /// Returns the least spare disk space of the standbys that can take over. Any of them may win the claim.
    pub(super) fn spare_bytes(&self, now: Duration) -> Option<u64> {
        let present = self.probes.values().filter(|probe| now.saturating_sub(probe.at) < PROBE_GAP_MAX);
        present.map(|probe| probe.spare_bytes).min()
    }
}
