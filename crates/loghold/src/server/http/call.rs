//! `Call`: a request that has found its route, without its parameters.

use std::sync::Arc;

use axum::body::Body;
use hyper::Method;
use hyper::header::HeaderMap;

use crate::server::daemon::Now;
use crate::server::http::api::Api;
use crate::server::http::reply::Problem;
use crate::server::refusals::Sender;
use crate::server::rights::{Rights, Scope};

/// Who can send requests through a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Client {
    Anybody,
    /// Only the user of this program can open the socket.
    OwnUser,
}

#[derive(Debug)]
pub(super) struct Call {
    pub(super) api: Arc<Api>,
    /// The parts of the daemon when the request came. A reload does not change them.
    pub(super) now: Arc<Now>,
    /// The stream that the path names.
    pub(super) stream: Option<String>,
    pub(super) method: Method,
    pub(super) headers: HeaderMap,
    /// Empty unless the route takes a body.
    pub(super) body: Body,
    pub(super) client: Client,
    pub(super) sender: Sender,
}

impl Call {
    /// Fails unless the caller has a scope for the stream of the path, or else for everything.
    pub(super) fn expect(&self, scope: Scope) -> Result<(), Problem> {
        expect(&self.sender.rights, scope, self.stream.as_deref())
    }
}

/// Fails unless some rights have a scope for a stream, or else for everything.
pub(super) fn expect(rights: &Rights, scope: Scope, stream: Option<&str>) -> Result<(), Problem> {
    if allows(rights, scope, stream) {
        return Ok(());
    }
    let which = match stream {
        _ if !rights.has_for_some(scope) => String::new(),
        Some(stream) => format!(" for the stream {stream}"),
        None => " for all streams".to_owned(),
    };
    Err(Problem::new("no_scope", format!("this needs a token with the scope {}{which}", scope.name())))
}

pub(super) fn allows(rights: &Rights, scope: Scope, stream: Option<&str>) -> bool {
    stream.map_or_else(|| rights.has(scope), |stream| rights.has_for(scope, stream))
}

/// Runs work that may wait for disks in a thread of its own, so that it does not delay connections.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    let has_a_fault = |_| Err(Problem::new("error", "the program has a fault here: its log has more"));
    chunk_store::spawn_store_work(work).await.unwrap_or_else(has_a_fault)
}
