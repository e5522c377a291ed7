//! `RejectionStats`: counts rejected appends, so that a producer that loses all its events is noticed.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::{Clock, locked};
use quantity::counted;

use crate::auth::permissions::Permissions;

/// The cardinality limit of the rejection counters. Beyond this many combinations of stream, token and reason, new
/// rejections are counted without their stream.
const KEYS_MAX: usize = 1000;

/// The minimum interval between log messages for the same stream, token and reason.
const LOG_INTERVAL: Duration = Duration::from_mins(10);

/// Error messages are truncated to this length, because they may quote client input.
const MESSAGE_BYTES_MAX: usize = 300;

/// The client that sent a request: its permissions after authentication, and its address.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientInfo {
    pub(crate) permissions: Arc<Permissions>,
    /// `None` for a local command of the server's own user, over the Unix socket.
    pub(crate) address: Option<IpAddr>,
    /// The original client's address, as reported by a proxy.
    pub(crate) forwarded_for: Option<IpAddr>,
}

/// The labels by which rejections are counted. `stream` or `token` is empty if it is unknown.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RejectionKey {
    pub(crate) stream: String,
    pub(crate) token: String,
    pub(crate) reason: String,
}

#[derive(Debug, Default)]
struct RejectionCounter {
    count: u64,
    /// The client and the error message of the latest rejection.
    last: String,
    logged_at: Option<Duration>,
}

#[derive(Debug, Default)]
pub(crate) struct RejectionStats(Mutex<BTreeMap<RejectionKey, RejectionCounter>>);

impl RejectionStats {
    /// Counts a rejected append. Returns a log message, unless one was returned recently for the same stream, token and
    /// reason.
    pub(crate) fn record(
        &self,
        stream: &str,
        client: &ClientInfo,
        reason: &str,
        message: &str,
    ) -> Option<String> {
        let token = client.permissions.name.clone().unwrap_or_default();
        let mut key = RejectionKey { stream: stream.to_owned(), token, reason: reason.to_owned() };
        let mut counters = locked(&self.0);
        if counters.len() >= KEYS_MAX && !counters.contains_key(&key) {
            key.stream.clear();
        }
        let counter = counters.entry(key).or_default();
        let now = Clock::system().monotonic();
        counter.count += 1;
        counter.last =
            format!("from {client}: {}", message.split_at(message.floor_char_boundary(MESSAGE_BYTES_MAX)).0);
        if counter.logged_at.is_some_and(|at| now.saturating_sub(at) < LOG_INTERVAL) {
            return None;
        }
        counter.logged_at = Some(now);
        Some(if stream.is_empty() { counter.to_string() } else { format!("{stream}: {counter}") })
    }

    /// Removes the counters of a deleted stream, because a new stream may reuse its name.
    pub(crate) fn remove_stream(&self, stream: &str) {
        locked(&self.0).retain(|key, _| key.stream != stream);
    }

    pub(crate) fn counts(&self) -> Vec<(RejectionKey, u64)> {
        locked(&self.0).iter().map(|(key, counter)| (key.clone(), counter.count)).collect()
    }

    /// Returns one message for each of a stream's rejection counters.
    pub(crate) fn messages(&self, stream: &str) -> Vec<String> {
        let counters = locked(&self.0);
        counters
            .iter()
            .filter(|(key, _)| key.stream == stream)
            .map(|(_, counter)| counter.to_string())
            .collect()
    }
}

impl fmt::Display for RejectionCounter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.count == 1 { "was" } else { "were" };
        write!(
            f,
            "{} {verb} rejected since the server started, the last {}",
            counted(self.count, "append"),
            self.last
        )
    }
}

impl fmt::Display for ClientInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.address, &self.permissions.name) {
            (None, _) => f.write_str("a local command"),
            (Some(address), Some(name)) => write!(f, "{name} at {address}"),
            (Some(address), None) => write!(f, "{address}"),
        }?;
        if let Some(client) = self.forwarded_for {
            write!(f, " (forwarded for {client})")?;
        }
        Ok(())
    }
}
