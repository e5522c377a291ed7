//! `Router`: admits a request, and finds its route with axum.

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
use crate::server::http::protocol::Protocol;
use crate::server::http::reply::Problem;
use crate::server::http::route::{Answer, Caller, Route, refusal};
use crate::server::refusals::Sender;
use crate::server::rights::Rights;

#[derive(Debug)]
pub(super) struct Router {
    api: Arc<Api>,
    all: axum::Router,
    /// The routes without a parameter in their path. A request that equals one of them needs no matching, which would
    /// add a tenth to the time of a small answer. `all` has them too, for `HEAD` and for methods that they lack.
    fixed: Vec<(&'static str, Arc<Route>)>,
}

impl Router {
    pub(super) fn new(routes: Vec<Route>, api: &Arc<Api>) -> Router {
        let routes: Vec<Arc<Route>> = routes.into_iter().map(Arc::new).collect();
        let fixed = routes.iter().filter(|route| route.in_path.is_empty());
        let fixed = fixed.map(|route| (route.path, Arc::clone(route))).collect();
        Router { api: Arc::clone(api), all: matching(routes, api), fixed }
    }

    /// Answers a request at one of the sockets.
    pub(super) fn answer(
        &self,
        request: Request<Incoming>,
        (client, address): (Client, Option<IpAddr>),
    ) -> impl Future<Output = Response<Body>> + use<> {
        let (headers, protocol, version) = (request.headers(), Protocol::of(&request), request.version());
        let is_open = page::has(request.uri().path()) || matches!(request.uri().path(), "/livez" | "/readyz");
        let file = if protocol == Protocol::Own { page::file(request.uri().path()) } else { None };
        let rights = match client {
            Client::OwnUser => Ok(Rights::all()),
            Client::Anybody => expect_permitted(headers, self.api.daemon.credentials.token.as_ref(), is_open),
        };
        // A proxy adds the address of its own client at the end.
        let forwarded_for =
            header(headers, "x-forwarded-for").and_then(|all| all.rsplit(',').next()?.trim().parse().ok());
        let sender = Sender { rights: rights.clone().unwrap_or_default(), address, forwarded_for };
        let is_append = protocol.appended_to(request.method(), request.uri().path()).is_some();
        let append = is_append.then(|| (Arc::clone(&self.api), request.uri().clone(), sender.clone()));
        let answer = match rights
            .and_then(|_| protocol.expect_spoken(version))
            .and_then(|()| admit(&self.api, &request, file))
        {
            Ok(None) => self.route(request.map(Body::new), Caller(client, sender)),
            Ok(Some(file)) => Box::pin(ready(Ok(file))),
            Err(problem) => refusal(problem),
        };
        answer.map(move |answer| {
            let answer = response(answer);
            if let Some(((api, uri, sender), problem)) = append.zip(answer.extensions().get::<Problem>()) {
                let stream = protocol.appended_to(&Method::POST, uri.path()).unwrap_or_default();
                api.note_refused(stream, &sender, problem);
            }
            let mut answer = protocol.translate(answer, version);
            answer.headers_mut().insert(CACHE_CONTROL, const { HeaderValue::from_static("no-store") });
            answer
                .headers_mut()
                .insert(X_CONTENT_TYPE_OPTIONS, const { HeaderValue::from_static("nosniff") });
            answer
        })
    }

    fn route(&self, mut request: Request, caller: Caller) -> BoxFuture<'static, Answer> {
        let (path, method) = (request.uri().path(), request.method());
        if let Some((_, route)) =
            self.fixed.iter().find(|(own, route)| *own == path && route.method == method)
        {
            return route.answer(Arc::clone(&self.api), caller, request);
        }
        request.extensions_mut().insert(caller);
        Box::pin(self.all.clone().call(request).map(|Ok(answer)| Ok(answer)))
    }
}

fn response(answer: Answer) -> Response<Body> {
    answer.unwrap_or_else(|problem| problem.response())
}

/// A route as axum calls it. A handler would put its future into one more box.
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
        let caller =
            request.extensions_mut().remove().unwrap_or_else(|| Caller(Client::Anybody, Sender::default()));
        route.answer(Arc::clone(api), caller, request).map(|answer| Ok(response(answer)))
    }
}

/// Returns axum's router for these routes.
fn matching(routes: Vec<Arc<Route>>, api: &Arc<Api>) -> axum::Router {
    let mut by_path: BTreeMap<&str, Vec<Arc<Route>>> = BTreeMap::new();
    for route in routes {
        by_path.entry(route.path).or_default().push(route);
    }
    let own = by_path.iter().filter(|(_, routes)| routes.iter().any(|route| !route.is_foreign));
    let known = own.map(|(path, _)| *path).collect::<Vec<_>>().join(" ");
    let unknown = move |request: Request| {
        ready(
            Problem::new("not_found", format!("there is no {}, but {known}", request.uri().path()))
                .response(),
        )
    };
    let all =
        by_path.into_iter().fold(axum::Router::new().fallback(unknown.clone()), |router, (path, routes)| {
            let methods = routes.iter().map(|route| route.method.as_str()).collect::<Vec<_>>().join(" and ");
            let other = move |request: Request| {
                ready(no_method(&methods, request.uri().path(), request.method()).response())
            };
            // The paths of other products must not make a mistyped one look as if it were there.
            let is_foreign = routes.iter().all(|route| route.is_foreign) && path.starts_with("/{");
            let none = if is_foreign {
                MethodRouter::new().fallback(unknown.clone())
            } else {
                MethodRouter::new().fallback(other)
            };
            let methods = routes.into_iter().fold(none, |methods, route| {
                let filter = MethodFilter::try_from(route.method.clone()).unwrap_or(MethodFilter::GET);
                methods.on_service(filter, Endpoint(Arc::new((route, Arc::clone(api)))))
            });
            router.route(path, methods)
        });
    // Without this, axum makes the service of a route anew for each request.
    all.with_state(())
}

fn no_method(methods: &str, path: &str, method: &Method) -> Problem {
    Problem::no_method(methods, format!("{path} takes {methods}, and not {method}"))
}

/// Checks that a request is meant for this log. Returns the file of the page if it asks for one, which needs no route.
fn admit(
    api: &Api,
    request: &Request<Incoming>,
    file: Option<Response<Body>>,
) -> Result<Option<Response<Body>>, Problem> {
    let (path, headers) = (request.uri().path(), request.headers());
    if let Some(meant) = single(headers, LOG)? {
        let now = api.daemon.now();
        let dir = now.chosen.arguments.log.as_ref().ok_or_else(Problem::no_log)?;
        if !directory(dir).is_ok_and(|own| own == meant) {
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
