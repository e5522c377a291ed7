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
use streams::blocking;

use crate::auth::permissions::{Permissions, Scope};
use crate::http::response::{HandlerResponse, Problem};
use crate::http::routing::body::ensure_empty;
use crate::http::routing::context::{ClientKind, RequestContext, has_scope};
use crate::http::routing::headers::{IDEMPOTENCY_KEY, ensure_absent, ensure_unconditional};
use crate::http::routing::parameters::parse_bool;
use crate::http::routing::raw_params::{RawParams, not_utf8};
use crate::http::state::ApiState;
use crate::limits::rejections::ClientInfo;
use crate::limits::reserved_bytes::{UNRESERVED_BYTES_MAX, reserve_for};

/// The path parameter with the stream name. Handlers get it in the [`RequestContext`], not in their parameter type.
const STREAM: &str = "stream";

pub(crate) type HandlerResult = Result<Response<Body>, Problem>;

/// A type-erased handler, which deserializes the raw parameters itself.
type BoxedHandler = Box<dyn Fn(RequestContext, RawParams) -> BoxFuture<'static, HandlerResult> + Send + Sync>;

/// A method and path with its handler. The parameter and response schemas are derived from the handler's types.
pub(crate) struct Route {
    pub(crate) method: Method,
    /// The path template. Names in braces are parameters.
    pub(crate) path: &'static str,
    /// The names of the path parameters.
    pub(crate) path_params: Vec<&'static str>,
    pub(crate) summary: &'static str,
    /// The token scope that authorization requires. `None` for public routes, such as health probes.
    pub(crate) scope: Option<Scope>,
    pub(crate) parameters: ParamSchemas,
    /// The media type of the request body, if the route takes one.
    pub(crate) request_type: Option<&'static str>,
    pub(crate) status: StatusCode,
    pub(crate) schema: fn(&mut SchemaGenerator) -> Option<Schema>,
    /// The possible media types of a response without a JSON schema.
    pub(crate) response_types: &'static [&'static str],
    /// Whether each request is written to the server's log, as an audit trail.
    is_audited: bool,
    /// Whether a token that has the scope for only some streams is admitted. The handler must then do per-stream
    /// authorization.
    allows_partial_access: bool,
    /// Whether the route emulates another product's API. Such a route is omitted from `OpenAPI`, and ignores unknown
    /// parameters.
    pub(crate) is_emulated: bool,
    handler: BoxedHandler,
}

/// The query and path parameters of a route.
pub(crate) struct ParamSchemas {
    /// The JSON schema of each parameter, by name.
    pub(crate) schemas: Map<String, Value>,
    /// The names of the required parameters.
    pub(crate) required: Vec<String>,
}

/// A route that has no handler yet.
pub(crate) struct RouteSpec {
    method: Method,
    path: &'static str,
    scope: Option<Scope>,
    summary: &'static str,
}

/// The origin and identity of an authenticated request.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(crate) client: ClientKind,
    pub(crate) sender: ClientInfo,
}

impl RouteSpec {
    /// `scope` is the token scope that authorization requires, and `summary` describes the route in `OpenAPI`.
    pub(crate) fn new(
        method: Method,
        path: &'static str,
        scope: Option<Scope>,
        summary: &'static str,
    ) -> RouteSpec {
        RouteSpec { method, path, scope, summary }
    }

    /// Attaches an async handler, which must not block.
    pub(crate) fn async_handler<P, R, F>(self, handler: fn(RequestContext, P) -> F) -> Route
    where
        P: DeserializeOwned + JsonSchema + 'static,
        R: HandlerResponse,
        F: Future<Output = Result<R, Problem>> + Send + 'static,
    {
        self.route::<P, R>(Box::new(move |call, raw_params| {
            // No async block here: it would store the handler's future twice, and copy it.
            match raw_params.deserialize() {
                Ok(parameters) => Box::pin(handler(call, parameters).map_ok(R::into_response)),
                Err(problem) => reject(problem),
            }
        }))
    }

    /// Attaches a handler that runs on a blocking thread, because it may read directories or scan millions of chunks.
    pub(crate) fn blocking_handler<P, R>(self, handler: fn(&RequestContext, P) -> Result<R, Problem>) -> Route
    where
        P: DeserializeOwned + JsonSchema + 'static,
        R: HandlerResponse,
    {
        self.route::<P, R>(Box::new(move |call, raw_params| {
            Box::pin(blocking(move || Ok(handler(&call, raw_params.deserialize()?)?.into_response())))
        }))
    }

    fn route<P: JsonSchema, R: HandlerResponse>(self, run: BoxedHandler) -> Route {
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
            path_params: path.split('/').filter_map(|part| part.strip_circumfix('{', '}')).collect(),
            summary,
            scope,
            parameters: ParamSchemas { schemas: properties, required },
            request_type: None,
            status: R::STATUS,
            schema: R::schema,
            response_types: &["text/plain"],
            is_audited: is_destructive,
            allows_partial_access: false,
            is_emulated: false,
            handler: run,
        }
    }
}

impl fmt::Debug for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.method, self.path)
    }
}

impl Route {
    pub(crate) fn consumes(self, body: &'static str) -> Route {
        Route { request_type: Some(body), ..self }
    }

    pub(crate) fn allow_partial_access(self) -> Route {
        Route { allows_partial_access: true, ..self }
    }

    pub(crate) fn emulated(self) -> Route {
        Route { allows_partial_access: true, is_emulated: true, ..self }
    }

    pub(crate) fn produces(self, media_types: &'static [&'static str]) -> Route {
        Route { response_types: media_types, ..self }
    }

    /// Handles a request, and writes an audit line for a destructive one.
    ///
    /// Authorization and validation run before the returned future is created, so that the future need not store the
    /// request. Futures are copied when they move, so a small one is faster.
    pub(crate) fn handle(
        self: &Arc<Route>,
        api: Arc<ApiState>,
        caller: Caller,
        request: Request,
    ) -> BoxFuture<'static, HandlerResult> {
        let (head, body) = request.into_parts();
        if !self.is_audited {
            return self.try_handle(api, caller, head, body).unwrap_or_else(reject);
        }
        let route = Arc::clone(self);
        let request_line = format!("{} {}", head.method, head.uri);
        let mut query = url::form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
        let is_dry_run = query.any(|(name, value)| name == "dry-run" && parse_bool(&value) == Ok(true));
        // Run the handler in its own task, so that the audit line is written even if the client disconnects.
        let task = tokio::spawn(async move {
            let logger = api.server.notes();
            let sender = caller.sender.clone();
            let result = route.try_handle(api, caller, head, body).unwrap_or_else(reject).await;
            let outcome = match &result {
                Err(problem) => format!("rejected ({})", problem.code),
                Ok(_) if is_dry_run => "dry run".to_owned(),
                Ok(_) => "done".to_owned(),
            };
            logger.print_line(&format!("{request_line}: {outcome}, requested by {sender}"));
            result
        });
        Box::pin(task.unwrap_or_else(|_| Err(streams::Error::Interrupted.into())))
    }

    /// Authorizes and validates a request, and returns the future of its handler.
    fn try_handle(
        self: &Arc<Route>,
        api: Arc<ApiState>,
        Caller { client, sender }: Caller,
        mut head: Parts,
        mut body: Body,
    ) -> Result<BoxFuture<'static, HandlerResult>, Problem> {
        let mut raw_params = match head.uri.query() {
            Some(query) => self.parse_query(query)?,
            None => RawParams::default(),
        };

        let mut stream = None;
        if !self.path_params.is_empty() {
            // The `RawPathParams` extractor is always ready at the first poll, so it needs no `await`.
            let path_params = RawPathParams::from_request_parts(&mut head, &()).now_or_never();
            let path_params = path_params.and_then(Result::ok).ok_or_else(not_utf8)?;
            for (name, text) in &path_params {
                if name == STREAM {
                    stream = Some(text.to_owned());
                } else {
                    raw_params.add_path_param(name, text);
                }
            }
        }

        let mut call = RequestContext {
            reloadable: api.server.current(),
            stream,
            api,
            method: head.method,
            headers: head.headers,
            body: Body::empty(),
            client,
            sender,
        };

        let partial = self.authorize(&call)?;
        self.ensure_supported_headers(&call.headers)?;
        if self.request_type.is_some() {
            std::mem::swap(&mut call.body, &mut body);
        }

        let is_allowed = self.reauthorizer(&call, partial);
        // Only `GET` routes with the `read` scope can have large responses, so only they reserve memory. Health probes
        // and metric scrapes are exempt from backpressure.
        let is_report = self.method == Method::GET && self.scope == Some(Scope::Read);
        if body.is_end_stream() && is_allowed.is_none() && !is_report {
            return Ok((self.handler)(call, raw_params));
        }

        let route = Arc::clone(self);
        let pool = call.api.server.budget.responses.clone();
        Ok(Box::pin(async move {
            ensure_empty(body).await?;
            let response = (route.handler)(call, raw_params).await;
            // A config reload may have revoked the token while the handler ran. Check it again even if the handler
            // failed, because error messages may quote data.
            if is_allowed.as_ref().is_some_and(|is_allowed| !is_allowed()) {
                return Err(Problem::new(
                    "no_scope",
                    "a reload has removed or changed the token while this request waited",
                ));
            }
            let response = response?;
            Ok(match (response.body().size_hint().exact(), is_allowed) {
                (None, Some(is_allowed)) => response.map(|body| abort_when_revoked(body, is_allowed)),
                (Some(len), _) if is_report && len > UNRESERVED_BYTES_MAX as u64 => {
                    let (head, body) = response.into_parts();
                    let bytes = axum::body::to_bytes(body, usize::MAX).await.unwrap_or_default();
                    Response::from_parts(head, reserve_for(&pool, bytes)?.into())
                }
                _ => response,
            })
        }))
    }

    fn parse_query(&self, query: &str) -> Result<RawParams, Problem> {
        let schemas = &self.parameters.schemas;
        if !self.is_emulated {
            return RawParams::parse(query, schemas, &self.path_params);
        }
        let is_supported = |name: &str| schemas.contains_key(name) && !self.is_path_param(name);
        let supported: Vec<_> =
            query.split('&').filter(|pair| pair.split('=').next().is_some_and(is_supported)).collect();
        RawParams::parse(&supported.join("&"), schemas, &self.path_params)
    }

    /// Authorization: fails unless the caller has the route's scope. Returns the caller's permissions if it was admitted
    /// with access to only some streams, which the handler must then check.
    fn authorize(&self, call: &RequestContext) -> Result<Option<Arc<Permissions>>, Problem> {
        let Some(scope) = self.scope else { return Ok(None) };
        let permissions = &call.sender.permissions;
        let stream_scope = if scope == Scope::Append { scope } else { Scope::Read };
        if self.allows_partial_access
            && !permissions.allows_all(scope)
            && permissions.allows_any(stream_scope)
        {
            return Ok(Some(Arc::clone(permissions)));
        }
        call.ensure_scope(scope)?;
        Ok(None)
    }

    /// Returns a closure that repeats the authorization of a read, because a reload may revoke the token while the
    /// response is streaming. `partial` holds the caller's permissions if they cover only some streams.
    fn reauthorizer(
        &self,
        call: &RequestContext,
        partial: Option<Arc<Permissions>>,
    ) -> Option<impl Fn() -> bool + Send + use<>> {
        // An SQL query is a `POST`, but only reads.
        let is_read =
            self.method == Method::GET || (self.method == Method::POST && self.scope == Some(Scope::Read));
        if !is_read {
            return None;
        }
        let tokens = call.api.server.credentials.tokens.as_ref()?;
        let scope = self.scope?;
        let stream = call.stream.clone();
        let is_still_allowed = move |current: &Permissions| match partial.as_deref() {
            // A response that was filtered down to the streams that the token may read is aborted on any change of the
            // token's permissions.
            Some(original) => original == current,
            None => has_scope(current, scope, stream.as_deref()),
        };
        tokens.authorization_check(&call.headers, is_still_allowed)
    }

    pub(crate) fn is_path_param(&self, parameter: &str) -> bool {
        self.path_params.contains(&parameter)
    }

    /// Fails if a header requests behaviour that this route does not support.
    fn ensure_supported_headers(&self, headers: &HeaderMap) -> Result<(), Problem> {
        // Only appends are deduplicated by `Idempotency-Key`. `PUT` and `DELETE` are idempotent anyway, so they
        // tolerate the header.
        if self.method == Method::POST && self.scope != Some(Scope::Append) {
            ensure_absent(headers, IDEMPOTENCY_KEY)?;
        }
        if self.method == Method::GET { Ok(()) } else { ensure_unconditional(headers) }
    }
}

/// Aborts a streaming response before its next frame once a reload has revoked its token.
fn abort_when_revoked(body: Body, is_allowed: impl Fn() -> bool + Send + 'static) -> Body {
    let checked =
        move |frame| if is_allowed() { frame } else { Err(axum::Error::new("the token was removed")) };
    Body::from_stream(body.into_data_stream().map(checked))
}

pub(crate) fn reject(problem: Problem) -> BoxFuture<'static, HandlerResult> {
    Box::pin(std::future::ready(Err(problem)))
}
