//! `Router`: authenticates a request, and dispatches it to its route with axum. The route then performs authorization.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll};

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

use crate::reports::served_log::{LOG, directory};
use crate::server::http::api::Api;
use crate::server::http::call::Client;
use crate::server::http::headers::single;
use crate::server::http::page;
use crate::server::http::permission::expect_permitted;
use crate::server::http::protocol::{AppendTarget, Protocol};
use crate::server::http::reply::Problem;
use crate::server::http::route::{Answer, Caller, Route, refusal};
use crate::server::refusals::Sender;
use crate::server::rights::Rights;

#[derive(Debug)]
pub(super) struct Router {
    api: Arc<Api>,
    all: axum::Router,
    /// Fast path for routes without path parameters: an exact match skips axum, which would add a tenth to the latency
    /// of a small request. The axum router has these routes too, for `HEAD` and for 405 responses.
    fixed: Vec<(&'static str, Arc<Route>)>,
}

impl Router {
    pub(super) fn new(routes: Vec<Route>, api: &Arc<Api>) -> Router {
        let routes: Vec<Arc<Route>> = routes.into_iter().map(Arc::new).collect();
        let fixed = routes.iter().filter(|route| route.in_path.is_empty());
        let fixed = fixed.map(|route| (route.path, Arc::clone(route))).collect();
        Router { api: Arc::clone(api), all: matching(routes, api), fixed }
    }

    /// Handles a request from the HTTP API port or the Unix socket.
    pub(super) fn answer(
        &self,
        request: Request<Incoming>,
        client: Client,
        address: Option<IpAddr>,
    ) -> impl Future<Output = Response<Body>> + use<> {
        let headers = request.headers();
        let protocol = Protocol::of(&request);
        let version = request.version();
        let path = request.uri().path();
        let is_public = page::has(path) || matches!(path, "/livez" | "/readyz");
        let file = if protocol == Protocol::Own { page::file(path) } else { None };
        let permissions = match client {
            Client::OwnUser => Ok(Rights::all()),
            Client::Anybody => {
                expect_permitted(headers, self.api.daemon.credentials.token.as_ref(), is_public)
            }
        };
        // Each proxy appends its client's address, so the last entry is the one that the nearest proxy saw.
        let forwarded_for =
            header(headers, "x-forwarded-for").and_then(|list| list.rsplit(',').next()?.trim().parse().ok());
        let sender = Sender { rights: permissions.clone().unwrap_or_default(), address, forwarded_for };
        let is_append = protocol.appended_to(request.method(), path).is_some();
        let append = is_append.then(|| (Arc::clone(&self.api), request.uri().clone(), sender.clone()));
        let admitted = match permissions {
            Ok(_) => admit(&self.api, &request, protocol, file),
            Err(problem) => Err(problem),
        };
        let handling = match admitted {
            Ok(None) => self.route(request.map(Body::new), Caller { client, sender }),
            Ok(Some(file)) => Box::pin(ready(Ok(file))),
            Err(problem) => refusal(problem),
        };
        handling.map(move |result| {
            let response = response(result);
            if let Some((api, uri, sender)) = append
                && let Some(problem) = response.extensions().get::<Problem>()
            {
                let stream = match protocol.appended_to(&Method::POST, uri.path()) {
                    Some(AppendTarget::Stream(name)) => name,
                    Some(AppendTarget::Unknown) | None => "",
                };
                api.note_refused(stream, &sender, problem);
            }
            let mut response = protocol.translate(response, version);
            let headers = response.headers_mut();
            headers.insert(CACHE_CONTROL, const { HeaderValue::from_static("no-store") });
            headers.insert(X_CONTENT_TYPE_OPTIONS, const { HeaderValue::from_static("nosniff") });
            response
        })
    }

    fn route(&self, mut request: Request, caller: Caller) -> BoxFuture<'static, Answer> {
        let path = request.uri().path();
        let method = request.method();
        if let Some((_, route)) =
            self.fixed.iter().find(|(fixed_path, route)| *fixed_path == path && route.method == method)
        {
            return route.answer(Arc::clone(&self.api), caller, request);
        }
        request.extensions_mut().insert(caller);
        Box::pin(self.all.clone().call(request).map(|Ok(response)| Ok(response)))
    }
}

fn response(result: Answer) -> Response<Body> {
    result.unwrap_or_else(|problem| problem.response())
}

/// Adapts a route to a tower service. An axum handler would box the future a second time.
#[derive(Clone)]
struct Endpoint(Arc<(Arc<Route>, Arc<Api>)>);

impl Service<Request> for Endpoint {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = future::Map<BoxFuture<'static, Answer>, fn(Answer) -> Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request) -> Self::Future {
        let (route, api) = &*self.0;
        let caller = request
            .extensions_mut()
            .remove()
            .unwrap_or_else(|| Caller { client: Client::Anybody, sender: Sender::default() });
        route.answer(Arc::clone(api), caller, request).map(|result| Ok(response(result)))
    }
}

/// Builds the axum router, with fallbacks for unknown paths (404) and methods (405).
fn matching(routes: Vec<Arc<Route>>, api: &Arc<Api>) -> axum::Router {
    let mut by_path: BTreeMap<&str, Vec<Arc<Route>>> = BTreeMap::new();
    for route in routes {
        by_path.entry(route.path).or_default().push(route);
    }
    let native = by_path.iter().filter(|(_, routes)| routes.iter().any(|route| !route.is_foreign));
    let native_paths = native.map(|(path, _)| *path).collect::<Vec<_>>().join(" ");
    let not_found = move |request: Request| {
        let detail = format!("there is no {}, but {native_paths}", request.uri().path());
        ready(Problem::new("not_found", detail).response())
    };
    let mut axum_router = axum::Router::new().fallback(not_found.clone());
    for (path, routes) in by_path {
        let methods = routes.iter().map(|route| route.method.as_str()).collect::<Vec<_>>().join(" and ");
        let not_allowed = move |request: Request| {
            ready(no_method(&methods, request.uri().path(), request.method()).response())
        };
        // Elasticsearch's `/{index}` patterns match almost anything. A mistyped path must get a 404, not a 405.
        let is_wildcard = routes.iter().all(|route| route.is_foreign) && path.starts_with("/{");
        let mut method_router = if is_wildcard {
            MethodRouter::new().fallback(not_found.clone())
        } else {
            MethodRouter::new().fallback(not_allowed)
        };
        for route in routes {
            let filter = MethodFilter::try_from(route.method.clone()).unwrap_or(MethodFilter::GET);
            method_router = method_router.on_service(filter, Endpoint(Arc::new((route, Arc::clone(api)))));
        }
        axum_router = axum_router.route(path, method_router);
    }
    // Without `with_state`, axum rebuilds a route's service for every request.
    axum_router.with_state(())
}

fn no_method(methods: &str, path: &str, method: &Method) -> Problem {
    Problem::no_method(methods, format!("{path} takes {methods}, and not {method}"))
}

/// Checks the HTTP version and, if a header identifies a single log, that this server still serves that log. Returns
/// the static UI file if the request is for one, which needs no route.
fn admit(
    api: &Api,
    request: &Request<Incoming>,
    protocol: Protocol,
    file: Option<Response<Body>>,
) -> Result<Option<Response<Body>>, Problem> {
    protocol.expect_spoken(request.version())?;
    let path = request.uri().path();
    if let Some(expected) = single(request.headers(), LOG)? {
        let current = api.daemon.now();
        let dir = current.chosen.arguments.log.as_ref().ok_or_else(Problem::no_log)?;
        if !directory(dir).is_ok_and(|actual| actual == expected) {
            return Err(Problem::new("conflict", "another log is in the place of this one: open it again"));
        }
    }
    match file {
        Some(_) if !matches!(*request.method(), Method::GET | Method::HEAD) => {
            Err(no_method("GET", path, request.method()))
        }
        file => Ok(file),
    }
}
