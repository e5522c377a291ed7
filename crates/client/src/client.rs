//! The client for the server's HTTP API. It retries transient errors.

use std::cell::Cell;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use api::reports::protocol::ProblemResponse;
use api::reports::table::StreamsReport;
use cli::args::settings::Settings;
use cli::args::stream::ServerArguments;
use cli::process::exit::{Cause, CommandError, CommandResult, Exit, root_cause};
use cli::process::input::read_secrets;
use cli::terminal::notes::Notes;
use connections::{CertificateAuthorities, Proxies, client_config_without_trust};
use data_manager::suggestion::nearest;
use host::Clock;
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue, RETRY_AFTER};
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use serde::de::DeserializeOwned;
use url::{Host, Url};

/// How long to retry if the server has never responded. A script may have started it a moment ago.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(2);

/// How long to retry by default if the server has responded before, and is now unreachable or overloaded.
const DEFAULT_RETRY_TIMEOUT: Duration = Duration::from_mins(1);

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout for requests that start no long-running work.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_mins(2);

/// The delay between retries. `Retry-After` can raise it, up to `RETRY_DELAY_MAX`.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(200);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(30);

/// The size limit of a token file.
const TOKEN_FILE_BYTES_MAX: usize = 1 << 20;

/// Whether the server has responded to this process. A command talks to one server, but may create a client for each of
/// its steps, and a restart or failover between two steps must not look like a server that was never there.
static HAS_RESPONDED: AtomicBool = AtomicBool::new(false);

/// A client for the HTTP API of one server. Clones share the connection pool.
#[derive(Clone, Debug)]
pub struct ApiClient {
    http: reqwest::Client,
    pub(crate) server: Url,
    pub(crate) notes: Notes,
    /// How long a request is retried after transient errors.
    pub retry_timeout: Duration,
    /// Whether queries bypass the server's cache of partial aggregates.
    pub(crate) bypasses_cache: bool,
    /// Whether an attempt of the last request may have taken effect without being acknowledged.
    pub(crate) is_in_doubt: Cell<bool>,
    /// Whether the last request was retried after an attempt that may have reached the server.
    was_retried: Cell<bool>,
}

/// Why one attempt of a request failed.
enum AttemptError {
    /// The server rejected the request, or the response came from another program. Retrying cannot help.
    Permanent(CommandError),
    /// The server is overloaded or unreachable. A retry after this delay may succeed.
    Transient(CommandError, Duration),
}

impl ApiClient {
    /// Sets up TLS, the proxy and the token for the server that `arguments` names. Sends no request.
    pub fn new(arguments: &ServerArguments, settings: &Settings) -> CommandResult<ApiClient> {
        let setup_error = |error: &dyn Error| {
            CommandError::new(Exit::Error, format!("preparing requests: {}", root_cause(error)))
        };

        let server = arguments.server.clone();
        let tls = if server.scheme() == "https" {
            let authorities = CertificateAuthorities::read(&settings.global.ca_file);
            authorities
                .map_err(|error| CommandError::io("reading --ca-file", &error))?
                .client_config(&["http/1.1"])
        } else {
            client_config_without_trust(&["http/1.1"])
        };

        let builder = reqwest::Client::builder()
            .user_agent(concat!("loghold/", env!("CARGO_PKG_VERSION")))
            .redirect(reqwest::redirect::Policy::none())
            .connect_timeout(CONNECT_TIMEOUT)
            .default_headers(authorization_headers(arguments.token_file.as_deref())?)
            .tls_backend_preconfigured(tls.map_err(|error| setup_error(&error))?);
        let builder = if is_loopback(&server) {
            builder.no_proxy()
        } else {
            Proxies::from_environment().map_err(|error| setup_error(&error))?.apply(builder)
        };
        let http = builder.build().map_err(|error| setup_error(&error))?;

        Ok(ApiClient {
            http,
            server,
            notes: Notes::new(settings),
            retry_timeout: DEFAULT_RETRY_TIMEOUT,
            bypasses_cache: false,
            is_in_doubt: Cell::new(false),
            was_retried: Cell::new(false),
        })
    }

    /// Builds a request for a path below `/v1/streams`.
    pub(crate) fn stream_request(
        &self,
        method: Method,
        path: &[&str],
        query: &[(&str, &str)],
    ) -> RequestBuilder {
        self.api_request(method, &[&["streams"], path].concat(), query)
    }

    /// Builds a request for a path below `/v1`.
    pub fn api_request(&self, method: Method, path: &[&str], query: &[(&str, &str)]) -> RequestBuilder {
        let mut url = self.server.clone();
        if let Ok(mut parts) = url.path_segments_mut() {
            parts.pop_if_empty().push("v1").extend(path);
        }
        if !query.is_empty() {
            url.query_pairs_mut().extend_pairs(query);
        }
        self.http.request(method, url)
    }

    /// Returns the JSON at a path below `/v1/streams`.
    pub(crate) async fn get<T: DeserializeOwned>(&self, path: &[&str]) -> CommandResult<T> {
        self.fetch_json(|| self.stream_request(Method::GET, path, &[]).timeout(RESPONSE_TIMEOUT)).await
    }

    /// Returns a stream's details. The error for a missing stream suggests a similar name, so commands that delete data
    /// must use [`ApiClient::get`] instead.
    pub(crate) async fn get_stream<T: DeserializeOwned>(&self, name: &str) -> CommandResult<T> {
        let failure = match self.get(&[name]).await {
            Err(failure) if failure.exit == Exit::NotFound => failure,
            response => return response,
        };
        let Ok(StreamsReport { streams, views, .. }) = self.get(&[]).await else { return Err(failure) };
        if views.iter().any(|view| view.name == name) {
            return Err(failure.hint(format!("{name} is a view: `loghold view show {name}` shows it")));
        }
        let names: Vec<&str> = streams.iter().map(|stream| stream.name.as_str()).collect();
        Err(match nearest(name, &names).filter(|similar| *similar != name) {
            Some(similar) => {
                failure.hint(format!("did you mean {similar}? `loghold streams` lists the streams"))
            }
            None => failure,
        })
    }

    /// Sends a request with retries, and parses its JSON response. The request must be idempotent.
    pub async fn fetch_json<T: DeserializeOwned>(
        &self,
        request: impl Fn() -> RequestBuilder,
    ) -> CommandResult<T> {
        let attempt = async || {
            self.send_once(request())
                .await?
                .bytes()
                .await
                .map_err(|error| self.classify_transport_error(&error))
        };
        serde_json::from_slice(&self.with_retries(attempt).await?)
            .map_err(|error| self.unexpected_response(&error.to_string()))
    }

    /// Sends a request with retries, and returns the response with its body unread, for streaming.
    pub(crate) async fn fetch_streaming(
        &self,
        request: impl Fn() -> RequestBuilder,
    ) -> CommandResult<Response> {
        self.with_retries(async || self.send_once(request()).await).await
    }

    /// Preflight check: fails if the server is unreachable, or rejects the token or the stream name.
    pub(crate) async fn preflight(&self, stream: &str) -> CommandResult<()> {
        let attempt = async || {
            let sent = self
                .stream_request(Method::GET, &[stream, "records"], &[("start", "end")])
                .timeout(RESPONSE_TIMEOUT)
                .send()
                .await;
            let response = sent.map_err(|error| self.classify_transport_error(&error))?;
            HAS_RESPONDED.store(true, Ordering::Relaxed);
            match response.status() {
                StatusCode::BAD_REQUEST | StatusCode::UNAUTHORIZED => {
                    Err(self.classify_response(response).await)
                }
                _ => Ok(()),
            }
        };
        self.with_retries(attempt).await
    }

    /// Returns whether any connection to the server's address has succeeded so far.
    pub fn has_connected(&self) -> bool {
        HAS_RESPONDED.load(Ordering::Relaxed) || self.is_in_doubt.get()
    }

    /// Call this when the server reports that the last request changed nothing. If the request was retried, warns that
    /// its first attempt may have made the change, which `effect` describes.
    pub(crate) fn warn_if_retried(&self, effect: &str) {
        if self.was_retried.get() {
            self.notes.note(&format!("the request was retried, so the first attempt may have {effect}"));
        }
    }

    /// Returns the error for a response that a server of this version would not send.
    pub(crate) fn unexpected_response(&self, detail: &str) -> CommandError {
        CommandError::new(
            Exit::Error,
            format!("{} does not respond like a Loghold server with streams: {detail}", self.server),
        )
        .hint("--server must be the --http address of `loghold serve DIR`")
        .caused_by(Cause::Request)
    }

    async fn with_retries<T>(&self, attempt: impl AsyncFn() -> Result<T, AttemptError>) -> CommandResult<T> {
        let clock = Clock::system();
        self.is_in_doubt.set(false);
        self.was_retried.set(false);
        let started_at = clock.monotonic();
        let mut has_warned = false;
        loop {
            let (failure, delay) = match attempt().await {
                Ok(response) => return Ok(response),
                Err(AttemptError::Permanent(failure)) => return Err(failure),
                Err(AttemptError::Transient(failure, delay)) => (failure, delay),
            };
            let waited = clock.monotonic().saturating_sub(started_at);
            let has_responded = HAS_RESPONDED.load(Ordering::Relaxed);
            let timeout = if has_responded { self.retry_timeout } else { STARTUP_TIMEOUT };
            if waited >= timeout {
                return Err(failure);
            }
            if has_responded && !has_warned {
                has_warned = true;
                self.notes.with_duplicates().note(&format!("{}; retrying", failure.message));
            }
            self.was_retried.set(self.has_connected());
            tokio::time::sleep(delay).await;
        }
    }

    async fn send_once(&self, request: RequestBuilder) -> Result<Response, AttemptError> {
        let response = request.send().await.map_err(|error| self.classify_transport_error(&error))?;
        HAS_RESPONDED.store(true, Ordering::Relaxed);
        if response.status().is_success() {
            Ok(response)
        } else {
            Err(self.classify_response(response).await)
        }
    }

    async fn classify_response(&self, response: Response) -> AttemptError {
        let status = response.status();
        let retry_after_seconds =
            response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
        let rejection = response
            .bytes()
            .await
            .ok()
            .and_then(|body| serde_json::from_slice::<ProblemResponse>(&body).ok());
        let is_from_proxy = rejection.is_none() && matches!(status.as_u16(), 429 | 502 | 504);
        if status.is_server_error() && (rejection.is_none() || status != StatusCode::SERVICE_UNAVAILABLE) {
            self.is_in_doubt.set(true);
        }
        let mut failure =
            rejection.map_or_else(|| self.unexpected_response(&status.to_string()), CommandError::from);
        if status == StatusCode::UNAUTHORIZED {
            failure = CommandError::new(Exit::Error, format!("{} needs a valid token", self.server))
                .hint("pass the token with --token-file FILE, or set LOGHOLD_HTTP_TOKEN")
                .caused_by(Cause::InvalidToken);
        }
        if is_from_proxy || matches!(status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::REQUEST_TIMEOUT) {
            return AttemptError::Transient(
                failure,
                Duration::from_secs(retry_after_seconds.unwrap_or(0)).clamp(RETRY_DELAY, RETRY_DELAY_MAX),
            );
        }
        AttemptError::Permanent(failure)
    }

    fn classify_transport_error(&self, error: &reqwest::Error) -> AttemptError {
        let server = &self.server;
        let cause = root_cause(error);
        if error.is_connect() {
            let failure =
                CommandError::new(Exit::Error, format!("cannot connect to a server at {server}: {cause}"));
            return AttemptError::Transient(
                failure
                    .hint("start one with `loghold serve DIR`, or give its address with --server")
                    .caused_by(Cause::Request),
                RETRY_DELAY,
            );
        }
        self.is_in_doubt.set(true);
        let message = if error.is_timeout() {
            format!("the request to the server at {server} timed out")
        } else {
            format!("the connection to {server} was lost: {cause}")
        };
        AttemptError::Transient(
            CommandError::new(Exit::Error, message).caused_by(Cause::Request),
            RETRY_DELAY,
        )
    }
}

/// Returns whether a URL has a loopback host. Requests to such hosts bypass any proxy.
fn is_loopback(url: &Url) -> bool {
    match url.host() {
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        Some(Host::Domain(name)) => name == "localhost",
        None => false,
    }
}

fn authorization_headers(file: Option<&Path>) -> CommandResult<HeaderMap> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    let read_token = |file: &Path| {
        let text = read_secrets(file, TOKEN_FILE_BYTES_MAX)?;
        let token = most_privileged_token(&String::from_utf8_lossy(&text)).map(str::to_owned);
        token.ok_or_else(|| CommandError::usage(format!("{} contains no token", file.display())))
    };
    let token = match (file, variable("LOGHOLD_HTTP_TOKEN"), variable("LOGHOLD_HTTP_TOKEN_FILE")) {
        (Some(file), ..) => read_token(file)?,
        (None, Some(token), _) => token.to_string_lossy().trim().to_owned(),
        (None, None, Some(file)) => read_token(&PathBuf::from(file))?,
        (None, None, None) => return Ok(HeaderMap::new()),
    };
    let invalid_token =
        |_| CommandError::usage("the token contains characters that are not valid in an HTTP header");
    let mut value = HeaderValue::try_from(format!("Bearer {token}")).map_err(invalid_token)?;
    value.set_sensitive(true);
    Ok(HeaderMap::from_iter([(AUTHORIZATION, value)]))
}

/// Picks a token from a token file, which may be the server's own file with several tokens. Returns the first with the
/// `administer` scope, or else the first.
fn most_privileged_token(text: &str) -> Option<&str> {
    let has_comments = text.trim().contains(char::is_whitespace);
    let lines = text
        .lines()
        .map(str::trim)
        .filter(|line| !(line.is_empty() || has_comments && line.starts_with('#')));
    let tokens = lines.map(|line| line.split_once(char::is_whitespace).unwrap_or((line, "administer")));
    tokens.min_by_key(|(_, scopes)| !scopes.contains("administer")).map(|(token, _)| token)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_that_allows_most_is_sent() {
        assert_eq!(most_privileged_token("# shippers\na append\r\nb\nc administer"), Some("b"));
        assert_eq!(most_privileged_token("a append\nb read"), Some("a"));
        assert_eq!(most_privileged_token("#a\n"), Some("#a"));
        assert_eq!(most_privileged_token("\n"), None);
    }
}
