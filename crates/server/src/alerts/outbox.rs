//! `Outbox`: the alerts that a webhook or an Alertmanager has yet to hear about.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use api::reports::alerts::{Alert, Labels};
use chrono::{DateTime, SecondsFormat, Utc};
use host::Clock;

use crate::alerts::client::DeliveryError;

/// The pause before a retry doubles from the first of these to the second.
pub(super) const RETRY_DELAY_MIN: Duration = Duration::from_secs(1);
pub(super) const RETRY_DELAY_MAX: Duration = Duration::from_secs(30);

/// While a receiver is down, it misses the oldest resolved alerts of a rule beyond this number.
pub(super) const RESOLVED_MAX: usize = 1000;

/// Identifies an alert within its rule.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    /// The rule itself fails.
    Failure,
    /// A test message, which is in no outbox.
    Test,
    Row(Labels),
}

/// The alerts that are firing, and the resolved ones that a receiver has not acknowledged.
#[derive(Clone, Debug, Default)]
pub(super) struct Outbox {
    pub(super) entries: BTreeMap<Key, Entry>,
    /// Why the last delivery failed.
    pub(super) error: Option<DeliveryError>,
    failures: u32,
    /// Grows with each new URL, so that a response from the old one does not count.
    pub(super) generation: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) alert: Alert,
    pub(super) is_firing: bool,
    /// Whether the receiver knows that it fires.
    pub(super) is_announced: bool,
    /// How often a webhook has responded to it with an error.
    pub(super) rejections: u32,
}

impl Key {
    pub(super) fn alert_name<'a>(&self, rule: &'a str) -> &'a str {
        match self {
            Key::Failure => "LogholdAlertRuleFailed",
            Key::Test => "LogholdAlertTest",
            Key::Row(_) => rule,
        }
    }
}

impl Outbox {
    /// Takes the alerts that are firing now. One that ends before it is delivered stays until it is.
    pub(super) fn follow(&mut self, firing: &BTreeMap<Key, Alert>) {
        for entry in self.entries.values_mut() {
            entry.is_firing = false;
        }
        for (key, alert) in firing {
            let (is_announced, rejections) =
                self.entries.get(key).map_or((false, 0), |entry| (entry.is_announced, entry.rejections));
            self.entries.insert(
                key.clone(),
                Entry { alert: alert.clone(), is_firing: true, is_announced, rejections },
            );
        }
        while self.entries.len() > firing.len() + RESOLVED_MAX {
            let resolved = self.entries.iter().filter(|(_, entry)| !entry.is_firing);
            let oldest = resolved.min_by_key(|(_, entry)| (entry.is_announced, entry.alert.since_unix_ms));
            let Some(key) = oldest.map(|(key, _)| key.clone()) else { break };
            self.entries.remove(&key);
        }
    }

    /// Prepares for another URL, or for none. A corrected URL gets what the wrong one has missed.
    pub(super) fn start_again(&mut self, has_receiver: bool) {
        self.entries.retain(|_, entry| has_receiver && (entry.is_firing || !entry.is_announced));
        for entry in self.entries.values_mut() {
            entry.is_announced = false;
        }
        self.error = None;
        self.failures = 0;
        self.generation += 1;
    }

    /// Notes that the receiver has accepted an alert as firing or as resolved. It may have changed again meanwhile.
    pub(super) fn acknowledge(&mut self, key: &Key, as_firing: bool) {
        let Some(entry) = self.entries.get_mut(key) else { return };
        entry.is_announced = as_firing;
        if !as_firing && !entry.is_firing {
            self.entries.remove(key);
        }
        self.failures = 0;
    }

    /// Notes how a round of deliveries has ended, and returns the pause before its retry.
    pub(super) fn finish_round(&mut self, rule: &str, error: Option<DeliveryError>) -> Option<Duration> {
        if let Some(reason) = error.as_ref().filter(|_| self.error.is_none()).map(DeliveryError::description)
        {
            tracing::warn!("the alert rule {rule} cannot notify a receiver, and retries: {reason}");
        }
        self.error = error;
        self.error.as_ref()?;
        let delay = RETRY_DELAY_MIN.saturating_mul(2_u32.saturating_pow(self.failures));
        self.failures = self.failures.saturating_add(1);
        Some(delay.min(RETRY_DELAY_MAX))
    }
}

pub(super) fn now_unix_ms() -> u64 {
    host::unix_ms(Clock::system().wall())
}

pub(super) fn rfc3339(unix_ms: u64) -> String {
    DateTime::<Utc>::from(UNIX_EPOCH + Duration::from_millis(unix_ms))
        .to_rfc3339_opts(SecondsFormat::Millis, true)
}
