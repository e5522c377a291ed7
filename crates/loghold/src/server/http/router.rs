//! Finds the route of a request with axum, and checks what all routes have in common: the permission, the
//! parameters, the headers and the body.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::{FromRequestParts, RawPathParams, Request};
use axum::routing::{MethodFilter, MethodRouter};
use data_manager::suggestion::nearest;
use futures_util::future::{self, BoxFuture, Either};
use futures_util::{FutureExt, StreamExt, TryFutureExt};
use hyper::body::Incoming;
use hyper::header::{CACHE_CONTROL, HeaderMap, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use hyper::http::request::Parts;
use hyper::{Method, Response, StatusCode};
use percent_encoding::percent_decode_str;
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use tower_service::Service;
use url::form_urlencoded;

use crate::commands::log::served::{LOG, directory};
use crate::server::http::api::Api;
use crate::server::http::body::expect_empty;
use crate::server::http::call::{Call, Client, blocking};
use crate::server::http::headers::{IDEMPOTENCY_KEY, expect_none, expect_unconditional, single};
use crate::server::http::page;
use crate::server::http::permission::expect_permitted;
use crate::server::http::reply::{Problem, Reply};
use crate::server::token::{Scope, Scopes};

/// The parameter that all paths of a stream have. It is given to their functions in the [`Call`].
const STREAM: &str = "stream";

type Answer = Result<Response<Body>, Problem>;

/// Answers a call, given the texts of its parameters.
type Run = Box<dyn Fn(Call, Map<String, Value>) -> BoxFuture<'static, Answer> + Send + Sync>;

/// What can be done with a path. Its parameters and its answer follow from the types of its function.
pub(super) struct Route {
    pub(super) method: Method,
    /// Names in braces are parameters.
    pub(super) path: &'static str,
    /// Those names.
    in_path: Vec<&'static str>,
    pub(super) what: &'static str,
    /// `None` for a probe, which anybody may send.
    pub(super) scope: Option<Scope>,
    /// The schemas of its parameters by name, and the names of those that are required.
    pub(super) parameters: (Map<String, Value>, Vec<String>),
    /// The media type of the request's body, if it takes one.
    pub(super) body: Option<&'static str>,
    pub(super) status: StatusCode,
    pub(super) schema: fn(&mut SchemaGenerator) -> Option<Schema>,
    /// The media types of an answer that is not JSON.
    pub(super) texts: &'static [&'static str],
    /// Whether each call leaves a line in the daemon's output.
    is_destructive: bool,
    run: Run,
}

/// A route without its function.
pub(super) struct Path(
    pub(super) Method,
    pub(super) &'static str,
    pub(super) Option<Scope>,
    pub(super) &'static str,
);

/// Who has sent a request.
#[derive(Clone, Copy)]
struct Caller(Client, Scopes);

impl Path {
    /// Answers with a function that waits for nothing but futures.
    pub(super) fn at_once<P, R, F>(self, answer: fn(Call, P) -> F) -> Route
    where
        P: DeserializeOwned + JsonSchema + 'static,
        R: Reply,
        F: Future<Output = Result<R, Problem>> + Send + 'static,
    {
        self.route::<P, R>(Box::new(move |call, given| {
            // An async block around the answer would have room for it twice, and copy it.
            match read(given) {
                Ok(parameters) => Box::pin(answer(call, parameters).map_ok(R::response)),
                Err(problem) => refusal(problem),
            }
        }))
    }

    /// Answers with a function that may read directories, or go through a million chunks.
    pub(super) fn in_thread<P, R>(self, answer: fn(&Call, P) -> Result<R, Problem>) -> Route
    where
        P: DeserializeOwned + JsonSchema + 'static,
        R: Reply,
    {
        self.route::<P, R>(Box::new(move |call, given| {
            Box::pin(blocking(move || Ok(answer(&call, read(given)?)?.response())))
        }))
    }

    fn route<P: JsonSchema, R: Reply>(self, run: Run) -> Route {
        let Path(method, path, scope, what) = self;
        let schema = SchemaSettings::draft2020_12()
            .with(|own| own.inline_subschemas = true)
            .into_generator()
            .into_root_schema_for::<P>();
        let mut properties = schema.get("properties").and_then(Value::as_object).cloned().unwrap_or_default();
        let mut required: Vec<String> = schema
            .get("required")
            .and_then(|names| serde_json::from_value(names.clone()).ok())
            .unwrap_or_default();
        if path.contains("{stream}") {
            let meaning = "The name of the stream: 1 to 249 of A-Z a-z 0-9 . _ -";
            properties.insert(STREAM.to_owned(), json!({ "type": "string", "description": meaning }));
            required.push(STREAM.to_owned());
        }
        let is_destructive = method == Method::DELETE || scope == Some(Scope::Administer);
        let (parameters, texts) = ((properties, required), &["text/plain"]);
        Route {
            method,
            path,
            in_path: path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}')).collect(),
            what,
            scope,
            parameters,
            body: None,
            status: R::STATUS,
            schema: R::schema,
            texts,
            is_destructive,
            run,
        }
    }
}

impl Route {
    pub(super) fn taking(self, body: &'static str) -> Route {
        Route { body: Some(body), ..self }
    }

    pub(super) fn giving(self, texts: &'static [&'static str]) -> Route {
        Route { texts, ..self }
    }

    /// The checks come before the future, so that it has no room for the request. Each copy of a future costs time.
    fn answer(self: &Arc<Route>, api: Arc<Api>, request: Request) -> BoxFuture<'static, Answer> {
        let (head, body) = request.into_parts();
        if !self.is_destructive {
            return self.try_answer(api, head, body).unwrap_or_else(refusal);
        }
        let (route, said) = (Arc::clone(self), format!("{} {}", head.method, head.uri));
        // In a task of its own, so that the line is written even if the client goes away.
        let answer = tokio::spawn(async move {
            let notes = api.daemon.notes();
            let answer = route.try_answer(api, head, body).unwrap_or_else(refusal).await;
            let outcome = answer
                .as_ref()
                .map_or_else(|problem| format!("refused ({})", problem.code), |_| "done".to_owned());
            notes.tell(&format!("{said}: {outcome}"));
            answer
        });
        Box::pin(answer.unwrap_or_else(|_| Err(streams::Error::Interrupted.into())))
    }

    fn try_answer(
        self: &Arc<Route>,
        api: Arc<Api>,
        mut head: Parts,
        mut body: Body,
    ) -> Result<BoxFuture<'static, Answer>, Problem> {
        let Caller(client, scopes) =
            head.extensions.get().copied().unwrap_or(Caller(Client::Anybody, Scopes::default()));
        let mut given = head.uri.query().map_or_else(|| Ok(Map::new()), |query| self.given(query))?;
        if !self.in_path.is_empty() {
            // This extractor waits for nothing.
            let named = RawPathParams::from_request_parts(&mut head, &()).now_or_never();
            let named = named.and_then(Result::ok).ok_or_else(not_utf8)?;
            given.extend(named.iter().map(|(name, value)| (name.to_owned(), value.into())));
        }
        let mut call = Call {
            now: api.daemon.now(),
            stream: given.remove(STREAM).and_then(|name| serde_json::from_value(name).ok()),
            api,
            method: head.method,
            headers: head.headers,
            body: Body::empty(),
            client,
            scopes,
        };
        self.scope.map_or(Ok(()), |scope| call.expect(scope))?;
        self.expect_usable(&call.headers)?;
        if self.body.is_some() {
            std::mem::swap(&mut call.body, &mut body);
        }
        let tokens = call.api.daemon.credentials.token.as_ref().filter(|_| self.method == Method::GET);
        let is_allowed =
            tokens.zip(self.scope).and_then(|(tokens, scope)| tokens.watch(&call.headers, scope));
        if body.is_end_stream() && is_allowed.is_none() {
            return Ok((self.run)(call, given));
        }
        let route = Arc::clone(self);
        Ok(Box::pin(async move {
            expect_empty(body).await?;
            let answer = (route.run)(call, given).await?;
            Ok(match is_allowed.filter(|_| answer.body().size_hint().exact().is_none()) {
                Some(is_allowed) => answer.map(|body| while_allowed(body, is_allowed)),
                None => answer,
            })
        }))
    }

    /// Returns the texts of the parameters in a query. Those that may be repeated are arrays.
    fn given(&self, query: &str) -> Result<Map<String, Value>, Problem> {
        // Invalid bytes would be replaced below, and the value would be another one.
        if query.contains('%') {
            percent_decode_str(query).decode_utf8().map_err(|_| not_utf8())?;
        }
        // This is what `force=$FORCE` becomes if the variable is not set, and records would be lost by it.
        if query.as_bytes().split(|byte| *byte == b'&').any(|pair| pair == b"force=") {
            return Err(Problem::invalid("force has an empty value: it is true or false"));
        }
        let mut given = Map::new();
        for (name, value) in form_urlencoded::parse(query.as_bytes()) {
            let Some(schema) = self.parameters.0.get(&*name).filter(|_| !self.is_in_path(&name)) else {
                let known: Vec<&str> = self
                    .parameters
                    .0
                    .keys()
                    .map(String::as_str)
                    .filter(|name| !self.is_in_path(name))
                    .collect();
                let meant = nearest(&name, &known).map(|meant| format!(": did you mean {meant}?"));
                return Err(Problem::invalid(format!(
                    "there is no parameter {name:?} here{}",
                    meant.unwrap_or_default()
                )));
            };
            match given.get_mut(&*name) {
                Some(Value::Array(values)) => values.push(value.into()),
                Some(_) => return Err(Problem::invalid(format!("{name} is given twice"))),
                None => drop(given.insert(
                    name.into(),
                    if schema.get("items").is_some() { json!([value]) } else { value.into() },
                )),
            }
        }
        Ok(given)
    }

    pub(super) fn is_in_path(&self, parameter: &str) -> bool {
        self.in_path.contains(&parameter)
    }

    /// Fails if a header asks for something that this route does not do.
    fn expect_usable(&self, headers: &HeaderMap) -> Result<(), Problem> {
        // Only appends remember keys. `PUT` and `DELETE` need none, because they may be repeated anyway.
        if self.method == Method::POST && self.scope != Some(Scope::Append) {
            expect_none(headers, IDEMPOTENCY_KEY)?;
        }
        if self.method == Method::GET { Ok(()) } else { expect_unconditional(headers) }
    }
}

/// Breaks a streamed answer off before its next piece, once a reload has taken its token away.
fn while_allowed(body: Body, is_allowed: impl Fn() -> bool + Send + 'static) -> Body {
    let checked =
        move |piece| if is_allowed() { piece } else { Err(axum::Error::new("the token was removed")) };
    Body::from_stream(body.into_data_stream().map(checked))
}

fn refusal(problem: Problem) -> BoxFuture<'static, Answer> {
    Box::pin(std::future::ready(Err(problem)))
}

fn not_utf8() -> Problem {
    Problem::invalid("the address is not UTF-8")
}

fn read<P: DeserializeOwned>(given: Map<String, Value>) -> Result<P, Problem> {
    serde_path_to_error::deserialize(Value::Object(given)).map_err(|error| {
        let (said, name) = (error.inner().to_string(), error.path().iter().next().map(ToString::to_string));
        Problem::invalid(match said.strip_prefix("missing field ") {
            Some(missing) => format!("the parameter {} is missing", missing.trim_matches('`')),
            None => format!("{} is {said}", name.unwrap_or_default()),
        })
    })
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

    fn call(&mut self, request: Request) -> Self::Future {
        let (route, api) = &*self.0;
        route
            .answer(Arc::clone(api), request)
            .map(|answer| Ok(answer.unwrap_or_else(|problem| problem.response())))
    }
}

/// Returns the router for these routes.
pub(super) fn of(routes: Vec<Route>, api: &Arc<Api>) -> Router {
    let mut by_path: BTreeMap<&str, Vec<Route>> = BTreeMap::new();
    for route in routes {
        by_path.entry(route.path).or_default().push(route);
    }
    let known = by_path.keys().copied().collect::<Vec<_>>().join(" ");
    let unknown = move |request: Request| {
        std::future::ready(
            Problem::new("not_found", format!("there is no {}, but {known}", request.uri().path()))
                .response(),
        )
    };
    let all = by_path.into_iter().fold(Router::new().fallback(unknown), |router, (path, routes)| {
        let methods = routes.iter().map(|route| route.method.as_str()).collect::<Vec<_>>().join(" and ");
        let other = move |request: Request| {
            std::future::ready(no_method(&methods, request.uri().path(), request.method()).response())
        };
        let methods = routes.into_iter().fold(MethodRouter::new().fallback(other), |methods, route| {
            let filter = MethodFilter::try_from(route.method.clone()).unwrap_or(MethodFilter::GET);
            methods.on_service(filter, Endpoint(Arc::new((Arc::new(route), Arc::clone(api)))))
        });
        router.route(path, methods)
    });
    // Without this, axum makes the service of a route anew for each request.
    all.with_state(())
}

fn no_method(methods: &str, path: &str, method: &Method) -> Problem {
    Problem::no_method(methods, format!("{path} takes {methods}, and not {method}"))
}

/// Answers a request at one of the sockets.
pub(super) fn answer(
    mut router: Router,
    api: &Api,
    mut request: Request<Incoming>,
    client: Client,
) -> impl Future<Output = Response<Body>> + use<> {
    let answer = match admit(api, &request, client) {
        Ok(Ok(caller)) => {
            request.extensions_mut().insert(caller);
            Either::Left(router.call(request))
        }
        Ok(Err(file)) => Either::Right(future::ok(file)),
        Err(problem) => Either::Right(future::ok(problem.response())),
    };
    answer.map(|Ok(mut answer)| {
        answer.headers_mut().insert(CACHE_CONTROL, const { HeaderValue::from_static("no-store") });
        answer.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, const { HeaderValue::from_static("nosniff") });
        answer
    })
}

/// Finds out who sends a request. For a file of the page it returns the file, which needs no route.
fn admit(
    api: &Api,
    request: &Request<Incoming>,
    client: Client,
) -> Result<Result<Caller, Response<Body>>, Problem> {
    let (path, headers, file) = (request.uri().path(), request.headers(), page::file(request.uri().path()));
    let is_open = file.is_some() || matches!(path, "/livez" | "/readyz");
    let scopes = match client {
        Client::OwnUser => Scopes::ALL,
        Client::Anybody => expect_permitted(headers, api.daemon.credentials.token.as_ref(), is_open)?,
    };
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
        Some(file) => Ok(Err(file)),
        None => Ok(Ok(Caller(client, scopes))),
    }
}
