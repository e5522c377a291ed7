//! `RequestContext`: a routed request without its typed parameters, and the authorization check for token scopes.

use std::sync::Arc;

use axum::body::Body;
use hyper::Method;
use hyper::header::HeaderMap;

use crate::auth::permissions::{Permissions, Scope};
use crate::http::response::Problem;
use crate::http::state::ApiState;
use crate::limits::rejections::ClientInfo;
use crate::state::Reloadable;

/// Who can connect to the socket on which a request arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClientKind {
    /// The HTTP API port: any network client, so requests must be authenticated.
    Network,
    /// The Unix socket: only the server's own user and root, who have all permissions.
    LocalUser,
}

#[derive(Debug)]
pub(crate) struct RequestContext {
    pub(crate) api: Arc<ApiState>,
    /// The server's reloadable state when the request arrived. A later reload does not affect this request.
    pub(crate) reloadable: Arc<Reloadable>,
    /// The stream name in the path.
    pub(crate) stream: Option<String>,
    pub(crate) method: Method,
    pub(crate) headers: HeaderMap,
    /// The request body. Empty unless the route takes one.
    pub(crate) body: Body,
    pub(crate) client: ClientKind,
    pub(crate) sender: ClientInfo,
}

impl RequestContext {
    /// Authorization: fails unless the caller has `scope` for the stream in the path, or for all streams if the path
    /// names none.
    pub(crate) fn ensure_scope(&self, scope: Scope) -> Result<(), Problem> {
        ensure_scope(&self.sender.permissions, scope, self.stream.as_deref())
    }
}

/// Authorization: fails with `no_scope` unless `permissions` grant `scope` for `stream`, or for all streams if it is
/// `None`.
pub(crate) fn ensure_scope(
    permissions: &Permissions,
    scope: Scope,
    stream: Option<&str>,
) -> Result<(), Problem> {
    if has_scope(permissions, scope, stream) {
        return Ok(());
    }
    let qualifier = match stream {
        _ if !permissions.allows_any(scope) => String::new(),
        Some(stream) => format!(" for the stream {stream}"),
        None => " for all streams".to_owned(),
    };
    Err(Problem::new("no_scope", format!("this needs a token with the scope {}{qualifier}", scope.name())))
}

pub(crate) fn has_scope(permissions: &Permissions, scope: Scope, stream: Option<&str>) -> bool {
    match stream {
        Some(stream) => permissions.allows(scope, stream),
        None => permissions.allows_all(scope),
    }
}
