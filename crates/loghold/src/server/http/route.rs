//! `Route`: a method and path with its handler. Performs the checks that all routes share: authorization by token
//! scope, and validation of parameters, headers and body.

use std::fmt;
use std::sync::Arc;

use axum::body::{Body, HttpBody};
use axum::extract::{FromRequestParts, RawPathParams, Request};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, TryFutureExt};
use hyper::header::HeaderMap;
use hyper::http::request::Parts;
use hyper::{Method, Response, StatusCode};
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use crate::server::held::{SHORT_BYTES_MAX, within};
use crate::server::http::api::Api;
use crate::server::http::body::expect_empty;
use crate::server::http::call::{Call, Client, allows, blocking};
use crate::server::http::given::{Given, not_utf8};
use crate::server::http::headers::{IDEMPOTENCY_KEY, expect_none, expect_unconditional};
use crate::server::http::parameters::switch;
use crate::server::http::reply::{Problem, Reply};
use crate::server::refusals::Sender;
use crate::server::rights::{Rights, Scope};

/// The path parameter with the stream name. Handlers get it in the [`Call`], not in their parameter type.
const STREAM: &str = "stream";

pub(super) type Answer = Result<Response<Body>, Problem>;

/// A type-erased handler, which deserializes the raw parameters itself.
type Run = Box<dyn Fn(Call, Given) -> BoxFuture<'static, Answer> + Send + Sync>;

/// A method and path with its handler. The parameter and response schemas are derived from the handler's types.
pub(super) struct Route {
    pub(super) method: Method,
    /// The path template. Names in braces are parameters.
    pub(super) path: &'static str,
    /// The names of the path parameters.
    pub(super) in_path: Vec<&'static str>,
    pub(super) what: &'static str,
    /// The token scope that authorization requires. `None` for public routes, such as health probes.
    pub(super) scope: Option<Scope>,
    pub(super) parameters: ParamSchemas,
    /// The media type of the request body, if the route takes one.
    pub(super) body: Option<&'static str>,
    pub(super) status: StatusCode,
    pub(super) schema: fn(&mut SchemaGenerator) -> Option<Schema>,
    /// The possible media types of a response without a JSON schema.
    pub(super) texts: &'static [&'static str],
    /// Whether each request is written to the server's log, as an audit trail.
    is_destructive: bool,
    /// Whether a token that has the scope for only some streams is admitted. The handler must then do per-stream
    /// authorization.
    is_for_some: bool,
    /// Whether the route emulates another product's API. Such a route is omitted from `OpenAPI`, and ignores unknown
    /// parameters.
    pub(super) is_foreign: bool,
    run: Run,
}

/// The query and path parameters of a route.
pub(super) struct ParamSchemas {
    /// The JSON schema of each parameter, by name.
    pub(super) schemas: Map<String, Value>,
    /// The names of the required parameters.
    pub(super) required: Vec<String>,
}

/// A route that has no handler yet.
pub(super) struct RouteSpec {
    method: Method,
    path: &'static str,
    scope: Option<Scope>,
    summary: &'static str,
}

/// The origin and identity of an authenticated request.
#[derive(Clone)]
pub(super) struct Caller {
    pub(super) client: Client,
    pub(super) sender: Sender,
}

impl RouteSpec {
    /// `scope` is the token scope that authorization requires, and `summary` describes the route in `OpenAPI`.
    pub(super) fn new(
        method: Method,
        path: &'static str,
        scope: Option<Scope>,
        summary: &'static str,
    ) -> RouteSpec {
        RouteSpec { method, path, scope, summary }
    }

    /// Attaches an async handler, which must not block.
    pub(super) fn at_once<P, R, F>(self, handler: fn(Call, P) -> F) -> Route
    where
        P: DeserializeOwned + JsonSchema + 'static,
        R: Reply,
        F: Future<Output = Result<R, Problem>> + Send + 'static,
    {
        self.route::<P, R>(Box::new(move |call, raw_params| {
            // No async block here: it would store the handler's future twice, and copy it.
            match raw_params.read() {
                Ok(parameters) => Box::pin(handler(call, parameters).map_ok(R::response)),
                Err(problem) => refusal(problem),
            }
        }))
    }

    /// Attaches a handler that runs on a blocking thread, because it may read directories or scan millions of chunks.
    pub(super) fn in_thread<P, R>(self, handler: fn(&Call, P) -> Result<R, Problem>) -> Route
    where
        P: DeserializeOwned + JsonSchema + 'static,
        R: Reply,
    {
        self.route::<P, R>(Box::new(move |call, raw_params| {
            Box::pin(blocking(move || Ok(handler(&call, raw_params.read()?)?.response())))
        }))
    }

    fn route<P: JsonSchema, R: Reply>(self, run: Run) -> Route {
        let RouteSpec { method, path, scope, summary } = self;
        let schema = SchemaSettings::draft2020_12()
            .with(|settings| settings.inline_subschemas = true)
            .into_generator()
            .into_root_schema_for::<P>();
        let mut properties = schema.get("properties").and_then(Value::as_object).cloned().unwrap_or_default();
        let mut required: Vec<String> = schema
            .get("required")
            .and_then(|names| serde_json::from_value(names.clone()).ok())
            .unwrap_or_default();
        if path.contains("{stream}") {
            let description = "The name of the stream: 1 to 249 of A-Z a-z 0-9 . _ -";
            properties.insert(STREAM.to_owned(), json!({ "type": "string", "description": description }));
            required.push(STREAM.to_owned());
        }
        let is_destructive = method == Method::DELETE || scope == Some(Scope::Administer);
        Route {
            method,
            path,
            in_path: path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}')).collect(),
            what: summary,
            scope,
            parameters: ParamSchemas { schemas: properties, required },
            body: None,
            status: R::STATUS,
            schema: R::schema,
            texts: &["text/plain"],
            is_destructive,
            is_for_some: false,
            is_foreign: false,
            run,
        }
    }
}

impl fmt::Debug for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.method, self.path)
    }
}

impl Route {
    pub(super) fn taking(self, body: &'static str) -> Route {
        Route { body: Some(body), ..self }
    }

    pub(super) fn for_some(self) -> Route {
        Route { is_for_some: true, ..self }
    }

    pub(super) fn foreign(self) -> Route {
        Route { is_for_some: true, is_foreign: true, ..self }
    }

    pub(super) fn giving(self, media_types: &'static [&'static str]) -> Route {
        Route { texts: media_types, ..self }
    }

    /// Handles a request, and writes an audit line for a destructive one.
    ///
    /// The checks run before the future is created, so that it need not store the request. Futures are copied when they
    /// move, so a small one is faster.
    pub(super) fn answer(
        self: &Arc<Route>,
        api: Arc<Api>,
        caller: Caller,
        request: Request,
    ) -> BoxFuture<'static, Answer> {
        let (head, body) = request.into_parts();
        if !self.is_destructive {
            return self.try_answer(api, caller, head, body).unwrap_or_else(refusal);
        }
        let route = Arc::clone(self);
        let request_line = format!("{} {}", head.method, head.uri);
        let mut query = url::form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
        let is_dry_run = query.any(|(name, value)| name == "dry-run" && switch(&value) == Ok(true));
        // Spawned, so that the audit line is written even if the client disconnects.
        let task = tokio::spawn(async move {
            let logger = api.daemon.notes();
            let sender = caller.sender.clone();
            let result = route.try_answer(api, caller, head, body).unwrap_or_else(refusal).await;
            let outcome = match &result {
                Err(problem) => format!("refused ({})", problem.code),
                Ok(_) if is_dry_run => "only tried".to_owned(),
                Ok(_) => "done".to_owned(),
            };
            logger.tell(&format!("{request_line}: {outcome}, asked by {sender}"));
            result
        });
        Box::pin(task.unwrap_or_else(|_| Err(streams::Error::Interrupted.into())))
    }

    /// Authorizes and validates a request, and returns the future of its handler.
    fn try_answer(
        self: &Arc<Route>,
        api: Arc<Api>,
        Caller { client, sender }: Caller,
        mut head: Parts,
        mut body: Body,
    ) -> Result<BoxFuture<'static, Answer>, Problem> {
        let mut raw_params = match head.uri.query() {
            Some(query) => self.parse_query(query)?,
            None => Given::default(),
        };
        let mut stream = None;
        if !self.in_path.is_empty() {
            // This extractor is always ready at the first poll.
            let path_params = RawPathParams::from_request_parts(&mut head, &()).now_or_never();
            let path_params = path_params.and_then(Result::ok).ok_or_else(not_utf8)?;
            for (name, text) in &path_params {
                if name == STREAM {
                    stream = Some(text.to_owned());
                } else {
                    raw_params.add(name, text);
                }
            }
        }
        let mut call = Call {
            now: api.daemon.now(),
            stream,
            api,
            method: head.method,
            headers: head.headers,
            body: Body::empty(),
            client,
            sender,
        };
        let partial = self.authorize(&call)?;
        self.expect_usable(&call.headers)?;
        if self.body.is_some() {
            std::mem::swap(&mut call.body, &mut body);
        }
        let is_allowed = self.watch_token(&call, partial);
        // Only `read` responses can be large, so only they reserve memory. Probes and metric scrapes are exempt from
        // backpressure.
        let is_report = self.method == Method::GET && self.scope == Some(Scope::Read);
        if body.is_end_stream() && is_allowed.is_none() && !is_report {
            return Ok((self.run)(call, raw_params));
        }
        let route = Arc::clone(self);
        let pool = call.api.daemon.budget.answers.clone();
        Ok(Box::pin(async move {
            expect_empty(body).await?;
            let response = (route.run)(call, raw_params).await;
            // Re-check authorization even if the handler failed, because error messages may quote data.
            if is_allowed.as_ref().is_some_and(|is_allowed| !is_allowed()) {
                return Err(Problem::new(
                    "no_scope",
                    "a reload has removed or changed the token while this request waited",
                ));
            }
            let response = response?;
            Ok(match (response.body().size_hint().exact(), is_allowed) {
                (None, Some(is_allowed)) => response.map(|body| while_allowed(body, is_allowed)),
                (Some(len), _) if is_report && len > SHORT_BYTES_MAX as u64 => {
                    let (head, body) = response.into_parts();
                    let bytes = axum::body::to_bytes(body, usize::MAX).await.unwrap_or_default();
                    Response::from_parts(head, within(&pool, bytes)?.into())
                }
                _ => response,
            })
        }))
    }

    fn parse_query(&self, query: &str) -> Result<Given, Problem> {
        let schemas = &self.parameters.schemas;
        if !self.is_foreign {
            return Given::of(query, schemas, &self.in_path);
        }
        let is_supported = |name: &str| schemas.contains_key(name) && !self.is_in_path(name);
        let supported: Vec<_> =
            query.split('&').filter(|pair| pair.split('=').next().is_some_and(is_supported)).collect();
        Given::of(&supported.join("&"), schemas, &self.in_path)
    }

    /// Authorization: fails unless the caller has the route's scope. Returns the caller's permissions if it was admitted
    /// with access to only some streams, which the handler must then check.
    fn authorize(&self, call: &Call) -> Result<Option<Arc<Rights>>, Problem> {
        let Some(scope) = self.scope else { return Ok(None) };
        let permissions = &call.sender.rights;
        let stream_scope = if scope == Scope::Append { scope } else { Scope::Read };
        if self.is_for_some && !permissions.has(scope) && permissions.has_for_some(stream_scope) {
            return Ok(Some(Arc::clone(permissions)));
        }
        call.expect(scope)?;
        Ok(None)
    }

    /// Returns a closure that repeats the authorization of a read, because a reload may revoke the token while the
    /// response is streaming. `partial` holds the caller's permissions if they cover only some streams.
    fn watch_token(
        &self,
        call: &Call,
        partial: Option<Arc<Rights>>,
    ) -> Option<impl Fn() -> bool + Send + use<>> {
        // An SQL query is a `POST`, but only reads.
        let is_read =
            self.method == Method::GET || (self.method == Method::POST && self.scope == Some(Scope::Read));
        if !is_read {
            return None;
        }
        let tokens = call.api.daemon.credentials.token.as_ref()?;
        let scope = self.scope?;
        let stream = call.stream.clone();
        let is_still_allowed = move |current: &Rights| match partial.as_deref() {
            // A response that was filtered for some streams ends on any change of the permissions.
            Some(original) => original == current,
            None => allows(current, scope, stream.as_deref()),
        };
        tokens.watch(&call.headers, is_still_allowed)
    }

    pub(super) fn is_in_path(&self, parameter: &str) -> bool {
        self.in_path.contains(&parameter)
    }

    /// Fails if a header requests behaviour that this route does not support.
    fn expect_usable(&self, headers: &HeaderMap) -> Result<(), Problem> {
        // Only appends are deduplicated by `Idempotency-Key`. `PUT` and `DELETE` are idempotent anyway, so they
        // tolerate the header.
        if self.method == Method::POST && self.scope != Some(Scope::Append) {
            expect_none(headers, IDEMPOTENCY_KEY)?;
        }
        if self.method == Method::GET { Ok(()) } else { expect_unconditional(headers) }
    }
}

/// Aborts a streaming response before its next frame once a reload has revoked its token.
fn while_allowed(body: Body, is_allowed: impl Fn() -> bool + Send + 'static) -> Body {
    let checked =
        move |frame| if is_allowed() { frame } else { Err(axum::Error::new("the token was removed")) };
    Body::from_stream(body.into_data_stream().map(checked))
}

pub(super) fn refusal(problem: Problem) -> BoxFuture<'static, Answer> {
    Box::pin(std::future::ready(Err(problem)))
}
