//! `Protocol`: detects which API a request belongs to, and translates error responses into that API's format. No I/O.
//!
//! All routes fail with a [`Problem`], so authorization, limits and the write path are independent of the protocol.

use axum::body::Body;
use futures_util::StreamExt;
use futures_util::stream::{iter, once};
use http_body_util::BodyExt;
use http_server::header;
use hyper::header::{
    ACCEPT, CONTENT_LENGTH, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, USER_AGENT, WWW_AUTHENTICATE,
};
use hyper::{Method, Request, Response, StatusCode, Version};
use otlp::{Encoding, Signal};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::{Value, json};

use crate::http::response::elastic_client::ElasticClient;
use crate::http::response::{JSON, Problem, abort_error};

pub(crate) const MCP_PATH: &str = "/mcp";
pub(crate) const GRPC: &str = "application/grpc";
pub(crate) const REGISTRY_JSON: &str = "application/vnd.schemaregistry.v1+json";
pub(crate) const GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");

/// Length limit of `grpc-message`. gRPC clients limit the header size, and an error message may quote the request.
const MESSAGE_BYTES_MAX: usize = 500;
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

/// `User-Agent` substrings of Elasticsearch clients and shippers. They request `/` for the version, sometimes without
/// requesting JSON.
const ELASTIC_USER_AGENTS: [&str; 6] = ["elastic", "opensearch", "logstash", "vector", "fluent", "rsyslog"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Native,
    Otlp(Encoding),
    Grpc,
    Elastic(ElasticClient),
    /// The API of Confluent's Schema Registry.
    Registry,
}

/// The stream that an append is for, as far as the request path tells.
#[derive(Clone, Copy, Debug)]
pub(crate) enum AppendTarget<'p> {
    Stream(&'p str),
    /// The path names no stream of the native or OTLP API, as for the single log and for Elasticsearch requests.
    Unknown,
}

impl Protocol {
    pub(crate) fn detect<B>(request: &Request<B>) -> Protocol {
        let path = request.uri().path();
        let content_type = || header(request.headers(), CONTENT_TYPE).unwrap_or_default();
        if path.starts_with("/v1/") {
            if otlp_signal(path).is_none() {
                return Protocol::Native;
            }
            // An OTLP request with an unknown media type gets its error as JSON, so that someone who tries the path
            // with curl can read it.
            return Protocol::Otlp(Encoding::parse(content_type()).unwrap_or(Encoding::Json));
        }

        if content_type().starts_with(GRPC) {
            return Protocol::Grpc;
        }
        if is_for_registry(request) {
            return Protocol::Registry;
        }

        let is_elastic = match path.split('/').nth(2) {
            _ if path == "/" => wants_version(request.headers()),
            None if matches!(*request.method(), Method::HEAD | Method::PUT) && !path.starts_with("/_") => {
                is_elastic_client(request.headers())
            }
            second => {
                path.starts_with("/_")
                    || second.is_some_and(|second| second.starts_with('_') || second == "events")
            }
        };
        if is_elastic {
            Protocol::Elastic(ElasticClient::detect(request.headers()))
        } else {
            Protocol::Native
        }
    }

    /// Returns the target stream if the request is an append, for counting rejected appends.
    pub(crate) fn append_target<'p>(self, method: &Method, path: &'p str) -> Option<AppendTarget<'p>> {
        let is_append = match self {
            Protocol::Native => method == Method::POST && path.ends_with("/records"),
            Protocol::Otlp(_) | Protocol::Grpc => method == Method::POST,
            Protocol::Registry => false,
            Protocol::Elastic(_) => {
                matches!(*method, Method::POST | Method::PUT)
                    && path.split('/').any(|part| ["_bulk", "_doc", "_create", "events"].contains(&part))
            }
        };
        if !is_append {
            return None;
        }
        let named = path.strip_prefix("/v1/streams/").and_then(|rest| rest.split('/').next());
        let signal =
            Signal::ALL.into_iter().find(|signal| [signal.path(), signal.grpc_path()].contains(&path));
        Some(named.or(signal.map(Signal::default_stream)).map_or(AppendTarget::Unknown, AppendTarget::Stream))
    }

    /// Rejects HTTP/2 for everything but OTLP, whose responses are short. Over HTTP/2 the server cannot detect a client
    /// that has stopped reading, so a long response could hold its memory indefinitely.
    pub(crate) fn ensure_http_version(self, version: Version) -> Result<(), Problem> {
        if version == Version::HTTP_2 && !matches!(self, Protocol::Otlp(_) | Protocol::Grpc) {
            return Err(Problem::invalid("only OTLP is served over HTTP/2: use HTTP/1.1"));
        }
        Ok(())
    }

    /// Converts a response into the format that the protocol's clients expect. On a standby, a proxied response that
    /// the namespace's owner has already translated is not translated again.
    pub(crate) fn translate(self, mut response: Response<Body>, version: Version) -> Response<Body> {
        if self == Protocol::Native {
            return response;
        }

        let problem = response.extensions_mut().remove::<Problem>();
        let (mut head, mut body) = response.into_parts();
        if problem.is_some() {
            head.headers.remove(CONTENT_LENGTH);
        }
        let is_success = header(&head.headers, GRPC_STATUS) == Some("0");

        let mut set_header = |name, value| head.headers.insert(name, HeaderValue::from_static(value));
        match (self, problem) {
            (Protocol::Otlp(encoding), Some(problem)) => {
                set_header(CONTENT_TYPE, encoding.media_type());
                body = otlp::encode_error(encoding, problem.status, &problem.message()).into();
            }
            (Protocol::Grpc, Some(problem)) => {
                set_header(CONTENT_TYPE, GRPC);
                set_header(HeaderName::from_static("grpc-accept-encoding"), "identity,gzip,zstd,deflate");
                let message = if problem.status == 404 {
                    "only the three OTLP services are supported".to_owned()
                } else {
                    problem.message()
                };
                let (message, _) = message.split_at(message.floor_char_boundary(MESSAGE_BYTES_MAX));
                if let Ok(message) = utf8_percent_encode(message, ESCAPED).to_string().parse() {
                    head.headers.append(HeaderName::from_static("grpc-message"), message);
                }
                head.headers.insert(GRPC_STATUS, u16::from(otlp::grpc::status_code(problem.status)).into());
                head.status = StatusCode::OK;
                body = Body::empty();
            }
            // gRPC over HTTP/2 expects the success status in a trailer. A standby proxies to the namespace's owner over
            // HTTP/1.1, and on that hop the status stays a header.
            (Protocol::Grpc, None) if version == Version::HTTP_2 && is_success => {
                let mut trailers = HeaderMap::new();
                if let Some(status) = head.headers.remove(GRPC_STATUS) {
                    trailers.insert(GRPC_STATUS, status);
                }
                head.headers.remove(CONTENT_LENGTH);
                body = Body::new(body.with_trailers(std::future::ready(Some(Ok(trailers)))));
            }
            (Protocol::Elastic(client), problem) => {
                set_header(HeaderName::from_static("x-elastic-product"), "Elasticsearch");
                if let Some(problem) = problem {
                    set_header(CONTENT_TYPE, JSON);
                    // libcurl and Java clients send Basic credentials only after a 401 with a `WWW-Authenticate`
                    // challenge.
                    if problem.status == 401 {
                        set_header(WWW_AUTHENTICATE, "Basic realm=\"loghold\"");
                    }
                    // Elasticsearch clients display the reason of the first `root_cause`.
                    let cause = elastic_error(&problem);
                    let error = json!({ "type": cause.get("type"), "reason": cause.get("reason"), "root_cause": [cause] });
                    let json = json!({ "error": error, "status": problem.status }).to_string();
                    let needs_abort = client == ElasticClient::Rsyslog && problem.status == 503;
                    body = if needs_abort { aborted_body(json) } else { json.into() };
                }
            }
            (Protocol::Registry, Some(problem)) => {
                set_header(CONTENT_TYPE, REGISTRY_JSON);
                if problem.status == 401 {
                    set_header(WWW_AUTHENTICATE, "Basic realm=\"loghold\"");
                }
                body = registry_error(&problem).to_string().into();
            }
            _ => {}
        }

        Response::from_parts(head, body)
    }
}

/// Returns whether a request is for the Schema Registry, and not for an Elasticsearch index with the name of one of its
/// paths.
fn is_for_registry<B>(request: &Request<B>) -> bool {
    let mut segments = request.uri().path().split('/').skip(1);
    let roots = ["schemas", "subjects", "compatibility", "config", "mode", "contexts", "associations"];
    if !segments.next().is_some_and(|first| roots.contains(&first)) {
        return false;
    }
    let names_registry =
        |name| header(request.headers(), name).is_some_and(|types| types.contains("schemaregistry"));
    let is_for_index = match (segments.next(), segments.next()) {
        (None, _) => is_elastic_client(request.headers()),
        (Some("events"), None) => request.method() == Method::POST,
        (Some(action), _) => ["_bulk", "_doc", "_create", "_refresh"].contains(&action),
    };
    !is_for_index || names_registry(CONTENT_TYPE) || names_registry(ACCEPT)
}

fn registry_error(problem: &Problem) -> Value {
    let (code, message) = match (problem.registry_code, problem.status) {
        (Some(code), _) => (code, problem.message()),
        (None, 404) if problem.code == "not_found" => {
            (404, "Loghold's Schema Registry has no such path".to_owned())
        }
        (None, 403) => (40301, problem.message()),
        (None, 500..) => (50001, problem.message()),
        (None, status) => (status, problem.message()),
    };
    json!({ "error_code": code, "message": message })
}

/// Returns a body after which the connection is closed, without the end of the chunked encoding. The client sees a failed
/// transfer.
fn aborted_body(content: String) -> Body {
    Body::from_stream(iter([Ok(content)]).chain(once(async { Err(abort_error().await) })))
}

/// Returns the Elasticsearch error object for a rejected request or bulk item.
pub(crate) fn elastic_error(problem: &Problem) -> Value {
    let kind = match problem.status {
        401 | 403 => "security_exception",
        404 => "resource_not_found_exception",
        500.. => "es_rejected_execution_exception",
        _ => "illegal_argument_exception",
    };
    let reason = if problem.status == 404 {
        "Loghold supports only document ingestion from Elasticsearch clients".to_owned()
    } else {
        problem.message()
    };
    json!({ "type": kind, "reason": reason })
}

/// Returns the OTLP signal of an OTLP/HTTP path, which may be nested under `/v1/streams/{stream}`.
pub(crate) fn otlp_signal(path: &str) -> Option<Signal> {
    let below = path.strip_prefix("/v1/streams/").and_then(|rest| rest.get(rest.find('/')?..));
    Signal::ALL.into_iter().find(|signal| signal.path() == below.unwrap_or(path))
}

/// Returns whether `User-Agent` identifies an Elasticsearch client. Only for such a client is a single-segment path an
/// index name.
pub(crate) fn is_elastic_client(headers: &HeaderMap) -> bool {
    let agent = header(headers, USER_AGENT).unwrap_or_default().to_ascii_lowercase();
    ELASTIC_USER_AGENTS.iter().any(|name| agent.contains(name))
}

/// Returns whether a request for `/` wants the Elasticsearch version document. Browsers and curl get the web UI at the
/// same path.
fn wants_version(headers: &HeaderMap) -> bool {
    let lowercase = |name: HeaderName| header(headers, name).unwrap_or_default().to_ascii_lowercase();
    let accept = lowercase(ACCEPT);
    let content_type = lowercase(CONTENT_TYPE);
    !accept.contains("html")
        && (accept.contains("json") || content_type.contains("json") || is_elastic_client(headers))
}
