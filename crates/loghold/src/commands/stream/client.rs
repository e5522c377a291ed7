//! The client for the server's HTTP API. It retries transient errors.

use std::cell::Cell;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;

use connections::{Authorities, Proxies, client_config_without_trust};
use host::Clock;
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue, RETRY_AFTER};
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use serde::de::DeserializeOwned;
use url::{Host, Url};

use crate::args::settings::Settings;
use crate::args::stream::ServerArguments;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::input::read_secrets;
use crate::reports::protocol::Refusal;
use crate::terminal::notes::Notes;

/// How long to retry if the server has never responded. A script may have started it a moment ago.
const START_MAX: Duration = Duration::from_secs(2);

/// How long to retry by default if the server has responded before, and is now unreachable or overloaded.
const PATIENCE: Duration = Duration::from_mins(1);

const CONNECT_MAX: Duration = Duration::from_secs(10);

/// The timeout for requests that start no long-running work.
pub(super) const ANSWER_MAX: Duration = Duration::from_mins(2);

/// The delay between retries. `Retry-After` can raise it, up to `RETRY_DELAY_MAX`.
pub(super) const PAUSE: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The size limit of a token file.
const TOKENS_BYTES_MAX: usize = 1 << 20;

#[derive(Debug)]
pub(crate) struct Client {
    http: reqwest::Client,
    pub(crate) server: Url,
    pub(crate) notes: Notes,
    pub(crate) patience: Duration,
    has_answered: Cell<bool>,
    /// Whether an attempt of the last request may have taken effect without being acknowledged.
    pub(super) is_in_doubt: Cell<bool>,
    /// Whether the last request was retried after an attempt that may have reached the server.
    is_repeated: Cell<bool>,
}

/// Why one attempt of a request failed.
enum Miss {
    /// The server rejected the request, or the response came from another program. Retrying cannot help.
    Refused(Failure),
    /// The server is overloaded or unreachable. A retry after this delay may succeed.
    Later(Failure, Duration),
}

impl Client {
    pub(crate) fn new(arguments: &ServerArguments, settings: &Settings) -> Outcome<Client> {
        let setup_error =
            |error: &dyn Error| Failure::new(Exit::Error, format!("preparing requests: {}", cause(error)));
        let server = arguments.server.clone();
        let tls = if server.scheme() == "https" {
            let authorities = Authorities::read(&settings.given.ca_file);
            authorities
                .map_err(|error| Failure::io("reading --ca-file", &error))?
                .client_config(&["http/1.1"])
        } else {
            client_config_without_trust(&["http/1.1"])
        };
        let builder = reqwest::Client::builder()
            .user_agent(concat!("loghold/", env!("CARGO_PKG_VERSION")))
            .redirect(reqwest::redirect::Policy::none())
            .connect_timeout(CONNECT_MAX)
            .default_headers(authorization(arguments.token_file.as_deref())?)
            .tls_backend_preconfigured(tls.map_err(|error| setup_error(&error))?);
        let builder = if is_this_machine(&server) {
            builder.no_proxy()
        } else {
            Proxies::from_environment().map_err(|error| setup_error(&error))?.apply(builder)
        };
        let http = builder.build().map_err(|error| setup_error(&error))?;
        Ok(Client {
            http,
            server,
            notes: Notes::new(settings),
            patience: PATIENCE,
            has_answered: Cell::new(false),
            is_in_doubt: Cell::new(false),
            is_repeated: Cell::new(false),
        })
    }

    /// Builds a request for a path below `/v1/streams`.
    pub(super) fn request(&self, method: Method, path: &[&str], query: &[(&str, &str)]) -> RequestBuilder {
        self.request_in_api(method, &[&["streams"], path].concat(), query)
    }

    /// Builds a request for a path below `/v1`.
    pub(crate) fn request_in_api(
        &self,
        method: Method,
        path: &[&str],
        query: &[(&str, &str)],
    ) -> RequestBuilder {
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
    pub(super) async fn get<T: DeserializeOwned>(&self, path: &[&str]) -> Outcome<T> {
        self.ask(|| self.request(Method::GET, path, &[]).timeout(ANSWER_MAX)).await
    }

    /// Sends a request with retries, and parses its JSON response. The request must be idempotent.
    pub(crate) async fn ask<T: DeserializeOwned>(&self, request: impl Fn() -> RequestBuilder) -> Outcome<T> {
        let attempt = async || self.send(request()).await?.bytes().await.map_err(|error| self.miss(&error));
        serde_json::from_slice(&self.repeat(attempt).await?).map_err(|error| self.foreign(&error.to_string()))
    }

    /// Sends a request with retries, and returns the response with its body unread, for streaming.
    pub(super) async fn open(&self, request: impl Fn() -> RequestBuilder) -> Outcome<Response> {
        self.repeat(async || self.send(request()).await).await
    }

    /// Preflight check: fails if the server is unreachable, or rejects the token or the stream name.
    pub(super) async fn expect_welcome(&self, stream: &str) -> Outcome<()> {
        let attempt = async || {
            let sent = self
                .request(Method::GET, &[stream, "records"], &[("start", "end")])
                .timeout(ANSWER_MAX)
                .send()
                .await;
            let response = sent.map_err(|error| self.miss(&error))?;
            self.has_answered.set(true);
            match response.status() {
                StatusCode::BAD_REQUEST | StatusCode::UNAUTHORIZED => Err(self.refusal(response).await),
                _ => Ok(()),
            }
        };
        self.repeat(attempt).await
    }

    /// Returns whether any connection to the server's address has succeeded so far.
    pub(crate) fn has_connected(&self) -> bool {
        self.has_answered.get() || self.is_in_doubt.get()
    }

    /// Call this when the server reports that the last request changed nothing. If the request was retried, warns that
    /// its first attempt may have made the change, which `effect` describes.
    pub(super) fn doubt_nothing_done(&self, effect: &str) {
        if self.is_repeated.get() {
            self.notes.say(&format!("the request was sent again, so its first try may have {effect}"));
        }
    }

    /// Returns the error for a response that a server of this version would not send.
    pub(super) fn foreign(&self, detail: &str) -> Failure {
        Failure::new(
            Exit::Error,
            format!("{} does not answer like a daemon with streams: {detail}", self.server),
        )
        .hint("--server names the --http address of `loghold serve DIR`")
    }

    async fn repeat<T>(&self, attempt: impl AsyncFn() -> Result<T, Miss>) -> Outcome<T> {
        let clock = Clock::system();
        self.is_in_doubt.set(false);
        self.is_repeated.set(false);
        let started_at = clock.monotonic();
        let mut has_warned = false;
        loop {
            let (failure, delay) = match attempt().await {
                Ok(response) => return Ok(response),
                Err(Miss::Refused(failure)) => return Err(failure),
                Err(Miss::Later(failure, delay)) => (failure, delay),
            };
            let waited = clock.monotonic().saturating_sub(started_at);
            let timeout = if self.has_answered.get() { self.patience } else { START_MAX };
            if waited >= timeout {
                return Err(failure);
            }
            if self.has_answered.get() && !has_warned {
                has_warned = true;
                self.notes.say(&format!("{}; trying again", failure.message));
            }
            self.is_repeated.set(self.has_connected());
            tokio::time::sleep(delay).await;
        }
    }

    async fn send(&self, request: RequestBuilder) -> Result<Response, Miss> {
        let response = request.send().await.map_err(|error| self.miss(&error))?;
        self.has_answered.set(true);
        if response.status().is_success() { Ok(response) } else { Err(self.refusal(response).await) }
    }

    async fn refusal(&self, response: Response) -> Miss {
        let status = response.status();
        let retry_after_seconds =
            response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
        let rejection =
            response.bytes().await.ok().and_then(|body| serde_json::from_slice::<Refusal>(&body).ok());
        let is_from_proxy = rejection.is_none() && matches!(status.as_u16(), 429 | 502 | 504);
        if status.is_server_error() && (rejection.is_none() || status != StatusCode::SERVICE_UNAVAILABLE) {
            self.is_in_doubt.set(true);
        }
        let mut failure = rejection.map_or_else(|| self.foreign(&status.to_string()), Failure::from);
        if status == StatusCode::UNAUTHORIZED {
            failure = Failure::new(Exit::Error, format!("{} needs a valid token", self.server))
                .hint("give it with --token-file FILE, or in LOGHOLD_HTTP_TOKEN");
        }
        if is_from_proxy || matches!(status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::REQUEST_TIMEOUT) {
            return Miss::Later(
                failure,
                Duration::from_secs(retry_after_seconds.unwrap_or(0)).clamp(PAUSE, PAUSE_MAX),
            );
        }
        Miss::Refused(failure)
    }

    fn miss(&self, error: &reqwest::Error) -> Miss {
        let server = &self.server;
        let cause = cause(error);
        if error.is_connect() {
            let failure = Failure::new(Exit::Error, format!("no daemon answers at {server}: {cause}"));
            return Miss::Later(
                failure.hint("start one with `loghold serve DIR`, or name its address with --server"),
                PAUSE,
            );
        }
        self.is_in_doubt.set(true);
        let message = if error.is_timeout() {
            format!("the daemon at {server} does not answer in time")
        } else {
            format!("the connection to {server} broke: {cause}")
        };
        Miss::Later(Failure::new(Exit::Error, message), PAUSE)
    }
}

/// Returns whether a URL has a loopback host. Requests to such hosts bypass any proxy.
fn is_this_machine(url: &Url) -> bool {
    match url.host() {
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        Some(Host::Domain(name)) => name == "localhost",
        None => false,
    }
}

/// Returns the innermost cause. The outer ones only say that a request has failed.
fn cause(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), cause)
}

fn authorization(file: Option<&Path>) -> Outcome<HeaderMap> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    let read_token = |file: &Path| {
        let text = read_secrets(file, TOKENS_BYTES_MAX)?;
        let token = widest_token(&String::from_utf8_lossy(&text)).map(str::to_owned);
        token.ok_or_else(|| Failure::usage(format!("{} has no token", file.display())))
    };
    let token = match (file, variable("LOGHOLD_HTTP_TOKEN"), variable("LOGHOLD_HTTP_TOKEN_FILE")) {
        (Some(file), ..) => read_token(file)?,
        (None, Some(token), _) => token.to_string_lossy().trim().to_owned(),
        (None, None, Some(file)) => read_token(&PathBuf::from(file))?,
        (None, None, None) => return Ok(HeaderMap::new()),
    };
    let invalid_token = |_| Failure::usage("the token has characters that cannot be sent");
    let mut value = HeaderValue::try_from(format!("Bearer {token}")).map_err(invalid_token)?;
    value.set_sensitive(true);
    Ok(HeaderMap::from_iter([(AUTHORIZATION, value)]))
}

/// Picks a token from a token file, which may be the server's own file with several tokens. Returns the first with the
/// `administer` scope, or else the first.
fn widest_token(text: &str) -> Option<&str> {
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
        assert_eq!(widest_token("# shippers\na append\r\nb\nc administer"), Some("b"));
        assert_eq!(widest_token("a append\nb read"), Some("a"));
        assert_eq!(widest_token("#a\n"), Some("#a"));
        assert_eq!(widest_token("\n"), None);
    }
}
