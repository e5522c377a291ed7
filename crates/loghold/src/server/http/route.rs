//! `Route`: what can be done with a path. It checks what all routes have in common: the scope, the parameters, the
//! headers and the body.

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

/// The parameter that all paths of a stream have. It is given to their functions in the [`Call`].
const STREAM: &str = "stream";

pub(super) type Answer = Result<Response<Body>, Problem>;

/// Answers a call, given the texts of its parameters.
type Run = Box<dyn Fn(Call, Given) -> BoxFuture<'static, Answer> + Send + Sync>;

/// What can be done with a path. Its parameters and its answer follow from the types of its function.
pub(super) struct Route {
    pub(super) method: Method,
    /// Names in braces are parameters.
    pub(super) path: &'static str,
    /// Those names.
    pub(super) in_path: Vec<&'static str>,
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
    /// Whether a caller gets through who has the scope only for some streams. Its function then sees to which.
    is_for_some: bool,
    /// Whether it belongs to the API of another product. It is then in no description, and passes over unknown parameters.
    pub(super) is_foreign: bool,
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
#[derive(Clone)]
pub(super) struct Caller(pub(super) Client, pub(super) Sender);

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
            match given.read() {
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
            Box::pin(blocking(move || Ok(answer(&call, given.read()?)?.response())))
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

    pub(super) fn giving(self, texts: &'static [&'static str]) -> Route {
        Route { texts, ..self }
    }

    /// The checks come before the future, so that it has no room for the request. Each copy of a future costs time.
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
        let (route, said) = (Arc::clone(self), format!("{} {}", head.method, head.uri));
        let mut query = url::form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
        let is_dry_run = query.any(|(name, value)| name == "dry-run" && switch(&value) == Ok(true));
        // In a task of its own, so that the line is written even if the client goes away.
        let answer = tokio::spawn(async move {
            let (notes, sender) = (api.daemon.notes(), caller.1.clone());
            let answer = route.try_answer(api, caller, head, body).unwrap_or_else(refusal).await;
            let outcome = match &answer {
                Err(problem) => format!("refused ({})", problem.code),
                Ok(_) if is_dry_run => "only tried".to_owned(),
                Ok(_) => "done".to_owned(),
            };
            notes.tell(&format!("{said}: {outcome}, asked by {sender}"));
            answer
        });
        Box::pin(answer.unwrap_or_else(|_| Err(streams::Error::Interrupted.into())))
    }

    fn try_answer(
        self: &Arc<Route>,
        api: Arc<Api>,
        Caller(client, sender): Caller,
        mut head: Parts,
        mut body: Body,
    ) -> Result<BoxFuture<'static, Answer>, Problem> {
        let of_query = |query: &str| {
            if !self.is_foreign {
                return Given::of(query, &self.parameters.0, &self.in_path);
            }
            let is_known = |name: &str| self.parameters.0.contains_key(name) && !self.is_in_path(name);
            let known: Vec<_> =
                query.split('&').filter(|pair| pair.split('=').next().is_some_and(is_known)).collect();
            Given::of(&known.join("&"), &self.parameters.0, &self.in_path)
        };
        let (mut given, mut stream) = (head.uri.query().map(of_query).transpose()?.unwrap_or_default(), None);
        if !self.in_path.is_empty() {
            // This extractor waits for nothing.
            let named = RawPathParams::from_request_parts(&mut head, &()).now_or_never();
            let named = named.and_then(Result::ok).ok_or_else(not_utf8)?;
            for (name, text) in &named {
                if name == STREAM {
                    stream = Some(text.to_owned());
                } else {
                    given.add(name, text);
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
        let is_partial = |scope| {
            let for_some = if scope == Scope::Append { scope } else { Scope::Read };
            self.is_for_some && !call.sender.rights.has(scope) && call.sender.rights.has_for_some(for_some)
        };
        let partial = self.scope.is_some_and(is_partial).then(|| Arc::clone(&call.sender.rights));
        self.scope.filter(|_| partial.is_none()).map_or(Ok(()), |scope| call.expect(scope))?;
        self.expect_usable(&call.headers)?;
        if self.body.is_some() {
            std::mem::swap(&mut call.body, &mut body);
        }
        let is_allowed = self.watch_token(&call, partial);
        // Only reports can be long, and a probe or a scraper has to get its answer whatever others do.
        let is_report = self.method == Method::GET && self.scope == Some(Scope::Read);
        if body.is_end_stream() && is_allowed.is_none() && !is_report {
            return Ok((self.run)(call, given));
        }
        let (route, memory) = (Arc::clone(self), call.api.daemon.budget.answers.clone());
        Ok(Box::pin(async move {
            expect_empty(body).await?;
            let answer = (route.run)(call, given).await;
            // A refusal may quote values too.
            if is_allowed.as_ref().is_some_and(|is_allowed| !is_allowed()) {
                return Err(Problem::new(
                    "no_scope",
                    "a reload has removed or changed the token while this request waited",
                ));
            }
            let answer = answer?;
            Ok(match (answer.body().size_hint().exact(), is_allowed) {
                (None, Some(is_allowed)) => answer.map(|body| while_allowed(body, is_allowed)),
                (Some(len), _) if is_report && len > SHORT_BYTES_MAX as u64 => {
                    let (head, body) = answer.into_parts();
                    let bytes = axum::body::to_bytes(body, usize::MAX).await.unwrap_or_default();
                    Response::from_parts(head, within(&memory, bytes)?.into())
                }
                _ => answer,
            })
        }))
    }

    /// Returns a check of whether the token of a call that reads still allows it. `partial` has its rights if they are for some streams.
    fn watch_token(
        &self,
        call: &Call,
        partial: Option<Arc<Rights>>,
    ) -> Option<impl Fn() -> bool + Send + use<>> {
        // A query is a `POST` that reads.
        let reads =
            self.method == Method::GET || (self.method == Method::POST && self.scope == Some(Scope::Read));
        let tokens = call.api.daemon.credentials.token.as_ref().filter(|_| reads)?;
        let (scope, stream) = (self.scope?, call.stream.clone());
        // An answer about some streams ends when they are others.
        let still = move |now: &Rights| {
            partial.as_deref().map_or_else(|| allows(now, scope, stream.as_deref()), |then| then == now)
        };
        tokens.watch(&call.headers, still)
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

pub(super) fn refusal(problem: Problem) -> BoxFuture<'static, Answer> {
    Box::pin(std::future::ready(Err(problem)))
}
