//! `Refusals`: counts the appends that were refused, so that a producer which loses all its events does not go unnoticed.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::{Clock, locked};
use quantity::counted;

use crate::server::rights::Rights;

/// With so many kinds of refusals, further ones are counted without their stream.
const KINDS_MAX: usize = 1000;

/// One kind is printed again after this time.
const SAID_FOR: Duration = Duration::from_mins(10);

/// A reason is cut after so many bytes, because it may quote a client.
const WHY_BYTES_MAX: usize = 300;

/// Who has sent a request.
#[derive(Clone, Debug, Default)]
pub(super) struct Sender {
    pub(super) rights: Arc<Rights>,
    /// `None` for a shell of the daemon's own user.
    pub(super) address: Option<IpAddr>,
    /// The client for which a proxy says that it asks.
    pub(super) forwarded_for: Option<IpAddr>,
}

/// The refusals that are counted together. A text is empty if there is no such stream or name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Kind {
    pub(super) stream: String,
    pub(super) token: String,
    pub(super) reason: String,
}

#[derive(Debug, Default)]
struct Counted {
    count: u64,
    /// Who has sent the last one, and why it was refused.
    last: String,
    said_at: Option<Duration>,
}

#[derive(Debug, Default)]
pub(super) struct Refusals(Mutex<BTreeMap<Kind, Counted>>);

impl Refusals {
    /// Counts an append. Returns a message, unless one of its kind was returned a short while ago.
    pub(super) fn note(&self, stream: &str, sender: &Sender, (reason, why): (&str, &str)) -> Option<String> {
        let token = sender.rights.name.clone().unwrap_or_default();
        let (mut kind, mut all) =
            (Kind { stream: stream.to_owned(), token, reason: reason.to_owned() }, locked(&self.0));
        if all.len() >= KINDS_MAX && !all.contains_key(&kind) {
            kind.stream.clear();
        }
        let (known, now) = (all.entry(kind).or_default(), Clock::system().monotonic());
        known.count += 1;
        known.last = format!("from {sender}: {}", why.split_at(why.floor_char_boundary(WHY_BYTES_MAX)).0);
        if known.said_at.is_some_and(|at| now.saturating_sub(at) < SAID_FOR) {
            return None;
        }
        known.said_at = Some(now);
        Some(if stream.is_empty() { known.to_string() } else { format!("{stream}: {known}") })
    }

    /// Forgets those of a stream that was removed, because another one may get its name.
    pub(super) fn forget(&self, stream: &str) {
        locked(&self.0).retain(|kind, _| kind.stream != stream);
    }

    pub(super) fn counts(&self) -> Vec<(Kind, u64)> {
        locked(&self.0).iter().map(|(kind, known)| (kind.clone(), known.count)).collect()
    }

    /// Returns a sentence for each kind of refusals of a stream.
    pub(super) fn notes(&self, stream: &str) -> Vec<String> {
        let all = locked(&self.0);
        all.iter().filter(|(kind, _)| kind.stream == stream).map(|(_, known)| known.to_string()).collect()
    }
}

impl fmt::Display for Counted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = if self.count == 1 { "was" } else { "were" };
        write!(
            f,
            "{} {verb} refused since the daemon's start, the last {}",
            counted(self.count, "append"),
            self.last
        )
    }
}

impl fmt::Display for Sender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.address, &self.rights.name) {
            (None, _) => f.write_str("a shell of this user"),
            (Some(address), Some(name)) => write!(f, "{name} at {address}"),
            (Some(address), None) => write!(f, "{address}"),
        }?;
        self.forwarded_for.map_or(Ok(()), |client| write!(f, " (forwarded for {client})"))
    }
}
