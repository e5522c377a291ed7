//! `Router`: authenticates a request, and dispatches it to its route with axum. The route then performs authorization.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll};

use api::reports::served_log::{LOG_ID_HEADER, directory_id};
use axum::body::Body;
use axum::extract::Request;
use axum::routing::{MethodFilter, MethodRouter};
use futures_util::FutureExt;
use futures_util::future::{self, BoxFuture, ready};
use http_server::header;
use hyper::body::Incoming;
use hyper::header::{CACHE_CONTROL, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use hyper::{Method, Response};
use tower_service::Service;

use crate::auth::permissions::Permissions;
use crate::http::response::Problem;
use crate::http::response::protocol::{AppendTarget, Protocol};
use crate::http::routing::authentication::authenticate;
use crate::http::routing::client_version;
use crate::http::routing::context::ClientKind;
use crate::http::routing::headers::single_header;
use crate::http::routing::route::{Caller, HandlerResult, Route, reject};
use crate::http::state::ApiState;
use crate::http::ui;
use crate::limits::rejections::ClientInfo;

#[derive(Debug)]
pub(crate) struct Router {
    api: Arc<ApiState>,
    axum: axum::Router,
    /// The paths of the Schema Registry overlap with Elasticsearch's `/{index}`.
    registry: axum::Router,
    /// Fast path for routes without path parameters: an exact match skips axum, which would add a tenth to the latency
    /// of a small request. The axum router has these routes too, for `HEAD` and for 405 responses.
    static_routes: Vec<(&'static str, Arc<Route>)>,
}

impl Router {
    pub(crate) fn new(routes: Vec<Route>, registry: Vec<Route>, api: &Arc<ApiState>) -> Router {
        let routes: Vec<Arc<Route>> = routes.into_iter().map(Arc::new).collect();
        let fixed = routes.iter().filter(|route| route.path_params.is_empty());
        let fixed = fixed.map(|route| (route.path, Arc::clone(route))).collect();
        let registry = build_axum_router(registry.into_iter().map(Arc::new).collect(), api);
        Router { api: Arc::clone(api), registry, axum: build_axum_router(routes, api), static_routes: fixed }
    }

    /// Handles a request from the HTTP API port or the Unix socket.
    pub(crate) fn handle(
        &self,
        request: Request<Incoming>,
        client: ClientKind,
        address: Option<IpAddr>,
    ) -> impl Future<Output = Response<Body>> + use<> {
        let headers = request.headers();
        let protocol = Protocol::detect(&request);
        let version = request.version();
        let path = request.uri().path();
        let is_public = ui::is_static_file(path) || matches!(path, "/livez" | "/readyz");
        let file = if protocol == Protocol::Native { ui::static_file(path) } else { None };

        let permissions = match client {
            ClientKind::LocalUser => Ok(Permissions::all()),
            ClientKind::Network => {
                authenticate(headers, self.api.server.credentials.tokens.as_ref(), is_public)
            }
        };
        // Each proxy appends its client's address to `X-Forwarded-For`, so the last entry is the address that the
        // nearest proxy saw.
        let forwarded_for =
            header(headers, "x-forwarded-for").and_then(|list| list.rsplit(',').next()?.trim().parse().ok());
        let sender =
            ClientInfo { permissions: permissions.clone().unwrap_or_default(), address, forwarded_for };

        let is_append = protocol.append_target(request.method(), path).is_some();
        let append = is_append.then(|| (Arc::clone(&self.api), request.uri().clone(), sender.clone()));
        let admitted = match permissions {
            Ok(_) => admit(&self.api, &request, protocol, file),
            Err(problem) => Err(problem),
        };
        let handling = match admitted {
            Ok(None) => self.dispatch(request.map(Body::new), protocol, Caller { client, sender }),
            Ok(Some(file)) => Box::pin(ready(Ok(file))),
            Err(problem) => reject(problem),
        };

        handling.map(move |result| {
            let response = into_response(result);
            if let Some((api, uri, sender)) = append
                && let Some(problem) = response.extensions().get::<Problem>()
            {
                let stream = match protocol.append_target(&Method::POST, uri.path()) {
                    Some(AppendTarget::Stream(name)) => name,
                    Some(AppendTarget::Unknown) | None => "",
                };
                api.record_rejection(stream, &sender, problem);
            }
            let mut response = protocol.translate(response, version);
            let headers = response.headers_mut();
            headers.insert(CACHE_CONTROL, const { HeaderValue::from_static("no-store") });
            headers.insert(X_CONTENT_TYPE_OPTIONS, const { HeaderValue::from_static("nosniff") });
            response
        })
    }

    fn dispatch(
        &self,
        mut request: Request,
        protocol: Protocol,
        caller: Caller,
    ) -> BoxFuture<'static, HandlerResult> {
        let path = request.uri().path();
        let method = request.method();
        if let Some((_, route)) = self
            .static_routes
            .iter()
            .find(|(fixed_path, route)| *fixed_path == path && route.method == method)
        {
            return route.handle(Arc::clone(&self.api), caller, request);
        }
        request.extensions_mut().insert(caller);
        let router = if protocol == Protocol::Registry { &self.registry } else { &self.axum };
        Box::pin(router.clone().call(request).map(|Ok(response)| Ok(response)))
    }
}

fn into_response(result: HandlerResult) -> Response<Body> {
    result.unwrap_or_else(|problem| problem.to_response())
}

/// Adapts a route to a tower service. An axum handler would box the future a second time.
#[derive(Clone)]
struct RouteService(Arc<(Arc<Route>, Arc<ApiState>)>);

impl Service<Request> for RouteService {
    type Response = Response<Body>;
    type Error = !;
    type Future =
        future::Map<BoxFuture<'static, HandlerResult>, fn(HandlerResult) -> Result<Response<Body>, !>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request) -> Self::Future {
        let (route, api) = &*self.0;
        let caller = request
            .extensions_mut()
            .remove()
            .unwrap_or_else(|| Caller { client: ClientKind::Network, sender: ClientInfo::default() });
        route.handle(Arc::clone(api), caller, request).map(|result| Ok(into_response(result)))
    }
}

/// Builds the axum router, with fallbacks for unknown paths (404) and methods (405).
fn build_axum_router(routes: Vec<Arc<Route>>, api: &Arc<ApiState>) -> axum::Router {
    let mut by_path: BTreeMap<&str, Vec<Arc<Route>>> = BTreeMap::new();
    for route in routes {
        by_path.entry(route.path).or_default().push(route);
    }

    let native = by_path.iter().filter(|(_, routes)| routes.iter().any(|route| !route.is_emulated));
    let native_paths = native.map(|(path, _)| *path).collect::<Vec<_>>().join(" ");
    let not_found = move |request: Request| {
        let path = request.uri().path();
        let detail = match unsupported_protocol(path) {
            Some(cause) => cause.to_owned(),
            None => format!("{path} does not exist; the available paths are {native_paths}"),
        };
        ready(Problem::new("not_found", detail).to_response())
    };

    let mut axum_router = axum::Router::new().fallback(not_found.clone());
    for (path, routes) in by_path {
        let methods = routes.iter().map(|route| route.method.as_str()).collect::<Vec<_>>().join(", ");
        let not_allowed = move |request: Request| {
            ready(method_not_allowed(&methods, request.uri().path(), request.method()).to_response())
        };
        // Elasticsearch's `/{index}` patterns match almost anything. A mistyped path must get a 404, not a 405.
        let is_wildcard = routes.iter().all(|route| route.is_emulated) && path.starts_with("/{");
        let mut method_router = if is_wildcard {
            MethodRouter::new().fallback(not_found.clone())
        } else {
            MethodRouter::new().fallback(not_allowed)
        };
        for route in routes {
            let filter = MethodFilter::try_from(route.method.clone()).unwrap_or(MethodFilter::GET);
            method_router =
                method_router.on_service(filter, RouteService(Arc::new((route, Arc::clone(api)))));
        }
        axum_router = axum_router.route(path, method_router);
    }

    // Without `with_state`, axum rebuilds a route's service for every request.
    axum_router.with_state(())
}

/// Explains a path that the clients of another log server append to their address.
fn unsupported_protocol(path: &str) -> Option<&'static str> {
    if path.ends_with("/loki/api/v1/push") {
        return Some(
            "Loki's API is not supported: send its JSON to \
             /v1/streams/NAME/records?each=streams[].values&status=204, or use OpenTelemetry",
        );
    }
    path.ends_with("/upload").then_some(
        "the systemd-journal-upload protocol is not supported: pipe `journalctl -f -o json` into `loghold \
         append NAME`",
    )
}

fn method_not_allowed(methods: &str, path: &str, method: &Method) -> Problem {
    Problem::method_not_allowed(methods, format!("{path} does not support {method}, only {methods}"))
}

/// Checks the versions of HTTP and of the client. If it has `LOG_ID_HEADER`, also checks that the directory of the single
/// log (the log served besides named streams) still has that id, and so has not been replaced. Returns `file`, the
/// static UI file that the path names (if any), which is served without a route.
fn admit(
    api: &ApiState,
    request: &Request<Incoming>,
    protocol: Protocol,
    file: Option<Response<Body>>,
) -> Result<Option<Response<Body>>, Problem> {
    protocol.ensure_http_version(request.version())?;
    client_version::ensure_supported(request.headers())?;
    let path = request.uri().path();
    if let Some(expected) = single_header(request.headers(), LOG_ID_HEADER)? {
        let current = api.server.current();
        let dir = current.config.log.as_ref().ok_or_else(Problem::no_log)?;
        if !directory_id(dir).is_ok_and(|actual| actual == expected) {
            return Err(Problem::new("conflict", "this log was replaced by another one: open it again"));
        }
    }
    match file {
        Some(_) if !matches!(*request.method(), Method::GET | Method::HEAD) => {
            Err(method_not_allowed("GET", path, request.method()))
        }
        file => Ok(file),
    }
}
