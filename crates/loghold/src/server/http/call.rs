//! `Call`: a request that has found its route, without its parameters.

use std::sync::Arc;

use axum::body::Body;
use hyper::Method;
use hyper::header::HeaderMap;

use crate::server::daemon::Now;
use crate::server::http::api::Api;
use crate::server::http::reply::Problem;
use crate::server::token::{Scope, Scopes};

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
    pub(super) scopes: Scopes,
}

impl Call {
    pub(super) fn expect(&self, scope: Scope) -> Result<(), Problem> {
        let what = || Problem::new("no_scope", format!("this needs a token with the scope {}", scope.name()));
        self.scopes.has(scope).then_some(()).ok_or_else(what)
    }
}

/// Runs work that may wait for disks in a thread of its own, so that it does not delay connections.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    let has_a_fault = |_| Err(Problem::new("error", "the program has a fault here: its log has more"));
    chunk_store::spawn_store_work(work).await.unwrap_or_else(has_a_fault)
}
