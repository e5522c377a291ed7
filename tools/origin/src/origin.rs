//! `Origin`: the handle of a running server. It starts the server, changes it while it runs, and reports what
//! it has seen.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::task::{AbortHandle, JoinSet};

use crate::connection;
use crate::content::Content;
use crate::fault::Plan;
use crate::log::LogEntry;
use crate::site::Site;
use crate::state::State;

/// How many connections are served at once. Others wait in the kernel's queue.
const CONNECTIONS_MAX: usize = 4096;

/// The pause after a connection could not be accepted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(10);

/// A running server. It stops, and all its connections end, when this is dropped.
#[derive(Debug)]
pub struct Origin {
    state: Arc<State>,
    addr: SocketAddr,
    accepting: AbortHandle,
}

impl Origin {
    /// Serves a site on a free loopback port, on the current tokio runtime.
    pub async fn start(site: Site) -> io::Result<Origin> {
        Origin::start_at(site, SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).await
    }

    /// Serves a site on a given loopback address, such as that of an origin that has stopped.
    pub async fn start_at(site: Site, addr: SocketAddr) -> io::Result<Origin> {
        if !addr.ip().is_loopback() {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "an origin listens on loopback only"));
        }
        let listener = TcpListener::bind(addr).await?;
        let addr = listener.local_addr()?;
        let state = Arc::new(State::new(site));
        let accepting = tokio::spawn(accept(listener, Arc::clone(&state))).abort_handle();
        Ok(Origin { state, addr, accepting })
    }

    /// Returns the address on which it listens.
    pub fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Returns the URL of a path. The path is used unchanged, so a query may follow it.
    pub fn url(&self, path: &str) -> String {
        format!("http://{}/{}", self.addr, path.trim_start_matches('/'))
    }

    /// Returns all requests so far, in the order in which they came in; at most the first 2^20.
    pub fn log(&self) -> Vec<LogEntry> {
        self.state.log.seen().entries.clone()
    }

    /// Returns how many body bytes the kernel has taken, in all responses.
    pub fn bytes_sent(&self) -> u64 {
        self.state.log.seen().bytes_sent
    }

    /// Returns how many connections were accepted so far.
    pub fn connections(&self) -> u64 {
        self.state.log.seen().connections
    }

    /// Waits until this many requests have come in since the start.
    pub async fn wait_for_requests(&self, count: u64) {
        self.state.log.wait(|seen| seen.requests as u64 >= count).await;
    }

    /// Waits until a request has come in for which `is_it` returns true.
    pub async fn wait_for_request(&self, is_it: impl Fn(&LogEntry) -> bool) {
        self.state.log.wait(|seen| seen.entries.iter().any(&is_it)).await;
    }

    /// Waits until the kernel has taken this many body bytes since the start.
    pub async fn wait_for_bytes(&self, bytes: u64) {
        self.state.log.wait(|seen| seen.bytes_sent >= bytes).await;
    }

    /// Sets the plan for all paths that begin with `path_prefix`, and removes the earlier plans of this
    /// prefix.
    ///
    /// If several prefixes match, the longest one whose plan affects the request decides. Requests are
    /// counted from now on.
    pub fn set_fault(&self, path_prefix: &str, plan: Plan) {
        let prefix = path_prefix.trim_start_matches('/');
        let mut rules = self.state.rules();
        rules.remove(prefix);
        rules.add(prefix, plan);
    }

    /// Adds a plan to those of a prefix. It only gets the requests that those let pass: `first(1, Hang)` and
    /// then `first(1, Short)` affect the first and the second request.
    pub fn add_fault(&self, path_prefix: &str, plan: Plan) {
        self.state.rules().add(path_prefix.trim_start_matches('/'), plan);
    }

    /// Removes all plans, so that new responses are correct. Responses that are being written stay as they
    /// are.
    pub fn clear_faults(&self) {
        self.state.rules().clear();
    }

    /// Responds with 401 to every request that lacks this value of `Authorization`, before any plan applies. Responses
    /// that are being written continue.
    pub fn require_authorization(&self, value: &str) {
        self.state.rules().authorization = Some(value.to_owned());
    }

    /// Replaces the content of a file, under a new `ETag`, or adds a file. Responses that are being written
    /// keep the old content.
    pub fn replace(&self, path: &str, content: Content) {
        self.state.replace(path.trim_start_matches('/'), content);
    }

    /// Removes a file.
    pub fn remove(&self, path: &str) {
        self.state.files().remove(path.trim_start_matches('/'));
    }

    /// Returns the content that a path serves now. After [`Fault::ChangeAfter`](crate::Fault::ChangeAfter) it
    /// is not the one that was given.
    pub fn content(&self, path: &str) -> Option<Content> {
        self.state.files().get(path.trim_start_matches('/')).map(|(_, file)| file.content.clone())
    }
}

impl Drop for Origin {
    fn drop(&mut self) {
        // The task owns the listener and the connections, so all of them end with it.
        self.accepting.abort();
    }
}

async fn accept(listener: TcpListener, state: Arc<State>) {
    let mut connections = JoinSet::new();
    loop {
        let has_capacity = connections.len() < CONNECTIONS_MAX;
        tokio::select! {
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if has_capacity => match accepted {
                Ok((stream, _)) => drop(connections.spawn(connection::serve(stream, Arc::clone(&state)))),
                // There are no descriptors left. One becomes free when a connection ends, here or elsewhere
                // in the process.
                Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
            },
        }
    }
}
