//! `Log`: the requests, their responses, and how much of each response was written. It keeps only the first
//! million entries, so that a client in a loop does not fill the memory.

use std::time::Duration;

use tokio::sync::watch;

/// More than any test needs. Further requests are only counted.
const ENTRIES_MAX: usize = 1 << 20;

/// One request, and its response so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogEntry {
    /// `GET`, `HEAD` or whatever was sent.
    pub method: String,
    /// The path, percent-decoded, without the leading `/` and the query.
    pub path: String,
    /// The part after the `?`, as it was sent.
    pub query: Option<String>,
    /// The requested range, half-open: `(first, Some(end))`, or `(first, None)` for the rest of the file.
    pub range: Option<(u64, Option<u64>)>,
    /// The headers as they were sent, in order.
    pub headers: Vec<(String, String)>,
    /// When the request came in, since the start of the origin.
    pub at: Duration,
    /// The status of the response; 0 until it begins.
    pub status: u16,
    /// Body bytes handed to the kernel so far.
    pub bytes_sent: u64,
    /// The number of the connection. They are counted from 1, in the order in which they were accepted.
    pub connection: u64,
}

impl LogEntry {
    /// Returns the value of the first header with this name, in upper or lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(key, _)| key.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.as_str())
    }
}

/// What an origin has seen and done since its start.
#[derive(Debug, Default)]
pub(crate) struct Seen {
    pub(crate) entries: Vec<LogEntry>,
    pub(crate) requests: usize,
    pub(crate) bytes_sent: u64,
    pub(crate) connections: u64,
}

/// The log notifies its waiters of each change.
#[derive(Debug, Default)]
pub(crate) struct Log(watch::Sender<Seen>);

impl Log {
    pub(crate) fn seen(&self) -> watch::Ref<'_, Seen> {
        self.0.borrow()
    }

    /// Returns the number of a new connection.
    pub(crate) fn connect(&self) -> u64 {
        let mut number = 0;
        self.0.send_modify(|seen| {
            seen.connections += 1;
            number = seen.connections;
        });
        number
    }

    /// Adds a request, and returns its index in the log.
    pub(crate) fn push(&self, entry: LogEntry) -> usize {
        let mut index = 0;
        self.0.send_modify(|seen| {
            if seen.entries.len() < ENTRIES_MAX {
                seen.entries.push(entry);
            }
            index = seen.requests;
            seen.requests += 1;
        });
        index
    }

    pub(crate) fn set_status(&self, request: usize, status: u16) {
        self.0.send_modify(|seen| {
            if let Some(entry) = seen.entries.get_mut(request) {
                entry.status = status;
            }
        });
    }

    pub(crate) fn sent(&self, request: usize, bytes: u64) {
        self.0.send_modify(|seen| {
            seen.bytes_sent += bytes;
            if let Some(entry) = seen.entries.get_mut(request) {
                entry.bytes_sent += bytes;
            }
        });
    }

    /// Waits until `is_reached` returns true. It is called again after each change.
    pub(crate) async fn wait(&self, is_reached: impl Fn(&Seen) -> bool) {
        drop(self.0.subscribe().wait_for(is_reached).await);
    }
}
