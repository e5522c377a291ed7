//! `RateLimitedLog`: the log of a port's rejections. Clients retry many times a second, so each message is logged once
//! per window, and the number of distinct messages per window is limited.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use cli::terminal::notes::Notes;
use host::{Clock, locked};

const WINDOW: Duration = Duration::from_mins(10);
const MESSAGES_MAX: usize = 100;

/// Messages are truncated to this length, because they may quote client input.
const MESSAGE_BYTES_MAX: usize = 600;

#[derive(Debug, Default)]
pub(crate) struct RateLimitedLog(Mutex<HashMap<String, Duration>>);

impl RateLimitedLog {
    /// Logs a message, unless it was logged recently or too many others were.
    pub(crate) fn note(&self, notes: &Notes, mut message: String) {
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        let now = Clock::system().monotonic();
        let mut recent = locked(&self.0);
        recent.retain(|_, logged_at| now.saturating_sub(*logged_at) < WINDOW);
        if recent.len() < MESSAGES_MAX && !recent.contains_key(&message) {
            recent.insert(message.clone(), now);
            drop(recent);
            notes.note(&message);
        }
    }
}
