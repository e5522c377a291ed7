//! `RequestContext`: a routed request without its typed parameters, and the authorization check for token scopes.

use std::sync::Arc;

use axum::body::Body;
use hyper::Method;
use hyper::header::HeaderMap;

use crate::server::daemon::Now;
use crate::server::http::api::Api;
use crate::server::http::reply::Problem;
use crate::server::refusals::Sender;
use crate::server::rights::{Rights, Scope};

/// Who can connect to the socket on which a request arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Client {
    /// The HTTP API port: any network client, so requests must be authenticated.
    Anybody,
    /// The Unix socket: only the server's own user and root, who have all permissions.
    OwnUser,
}

#[derive(Debug)]
pub(super) struct Call {
    pub(super) api: Arc<Api>,
    /// The server's reloadable state when the request arrived. A later reload does not affect this request.
    pub(super) now: Arc<Now>,
    /// The stream name in the path.
    pub(super) stream: Option<String>,
    pub(super) method: Method,
    pub(super) headers: HeaderMap,
    /// Empty unless the route takes a body.
    pub(super) body: Body,
    pub(super) client: Client,
    pub(super) sender: Sender,
}

impl Call {
    /// Authorization: fails unless the caller has `scope` for the stream in the path, or for all streams if the path
    /// names none.
    pub(super) fn expect(&self, scope: Scope) -> Result<(), Problem> {
        expect(&self.sender.rights, scope, self.stream.as_deref())
    }
}

/// Authorization: fails with `no_scope` unless `permissions` grant `scope` for `stream`, or for all streams if it is
/// `None`.
pub(super) fn expect(permissions: &Rights, scope: Scope, stream: Option<&str>) -> Result<(), Problem> {
    if allows(permissions, scope, stream) {
        return Ok(());
    }
    let qualifier = match stream {
        _ if !permissions.has_for_some(scope) => String::new(),
        Some(stream) => format!(" for the stream {stream}"),
        None => " for all streams".to_owned(),
    };
    Err(Problem::new("no_scope", format!("this needs a token with the scope {}{qualifier}", scope.name())))
}

pub(super) fn allows(permissions: &Rights, scope: Scope, stream: Option<&str>) -> bool {
    match stream {
        Some(stream) => permissions.has_for(scope, stream),
        None => permissions.has(scope),
    }
}

/// Runs blocking work, such as disk I/O, on another thread, so that it does not stall the async runtime.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    let on_panic = |_| Err(Problem::new("error", "the program has a fault here: its log has more"));
    chunk_store::spawn_store_work(work).await.unwrap_or_else(on_panic)
}
