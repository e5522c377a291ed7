//! Builds the HTTP clients with which the data manager downloads chunks: their certificates, proxies, timeouts and
//! allowed addresses. Also converts their errors into `SourceError`s, whose kind decides whether a download retries.

use std::error::Error as StdError;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use connections::{CertificateAuthorities, Proxies};
use reqwest::Client;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use url::Url;

use crate::data_source::{SourceError, SourceErrorKind};
use crate::error::{Error, ErrorKind, Result};
use crate::options::{Network, Options};
use crate::sources::address::{check_address, refusal};
use crate::sources::failure::SourceResult;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const IDLE_CONNECTIONS_MAX: usize = 256;
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);
/// The maximum number of header lines of an HTTP/1 response. The connection's read buffer of 408 KiB limits their
/// length.
const HEADERS_MAX: usize = 100;
const HTTP2_HEADER_BYTES_MAX: u32 = 64 << 10;
/// How much a server may send in advance, on one stream and on one connection. This is enough for 50 ms at
/// 640 Mbit/s, and for four such streams.
const HTTP2_STREAM_WINDOW_BYTES: u32 = 4 << 20;
const HTTP2_CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
/// If a ping gets no response within this time, the connection is closed and its requests fail.
const HTTP2_PING: Duration = Duration::from_secs(10);
/// How many addresses of one host name are tried.
const ADDRESSES_MAX: usize = 64;

/// The protocol versions that a client uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Versions {
    /// HTTP/1 without TLS. No certificates are loaded, because that takes longer than downloading a small chunk.
    Plain,
    /// HTTP/1, with one request at a time on each connection, so that parallel requests are not limited to
    /// the rate of a single connection.
    Http1,
    /// HTTP/2 if the server offers it, so that many small requests share a connection.
    Any,
}

/// The settings of a client, which is built when it is first needed.
///
/// The system's certificates are loaded on the first request. That takes many times longer than opening a data manager,
/// and one that only reads local files never needs them.
pub(super) struct Connector {
    /// Limits the addresses that may be called, because URLs may come from untrusted authors.
    network: Network,
    versions: Versions,
    authorities: CertificateAuthorities,
    proxies: Proxies,
    built: OnceLock<std::result::Result<Client, String>>,
}

impl Connector {
    /// Reads the operator's settings.
    pub(super) fn new(options: &Options, versions: Versions) -> Result<Arc<Connector>> {
        let authorities = read_authorities(&options.ca_files)?;
        let network = options.network;
        let proxies = read_proxies()?;
        Ok(Arc::new(Connector { network, versions, authorities, proxies, built: OnceLock::new() }))
    }

    /// Returns the client, which is built by the first call.
    pub(super) fn client(&self) -> SourceResult<&Client> {
        let built = self.built.get_or_init(|| self.build());
        built.as_ref().map_err(|error| SourceError::refused(format!("setting up HTTP: {error}")))
    }

    /// Returns an error if a proxy would see the configured headers of a request for this URL.
    pub(super) fn ensure_hidden_from_proxy(&self, url: &Url) -> SourceResult<()> {
        if self.proxies.can_read(url) {
            return Err(SourceError::refused(
                "the request headers are not sent over plain HTTP through a proxy, which could read them; use \
                 https://, or add the host to NO_PROXY",
            ));
        }
        Ok(())
    }

    /// If the servers do not use TLS, only a proxy can need certificates.
    fn needs_certificates(&self) -> bool {
        self.versions != Versions::Plain || !self.proxies.is_empty()
    }

    fn build(&self) -> std::result::Result<Client, String> {
        let protocols: &[&str] =
            if self.versions == Versions::Any { &["h2", "http/1.1"] } else { &["http/1.1"] };
        // The configuration is created here, because reqwest would use the cryptography provider of the whole
        // process, which the program may choose.
        let tls = if self.needs_certificates() {
            self.authorities.client_config(protocols)
        } else {
            connections::client_config_without_trust(protocols)
        };

        let mut builder = Client::builder()
            .user_agent(concat!("loghold/", env!("CARGO_PKG_VERSION")))
            .redirect(reqwest::redirect::Policy::none())
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_nodelay(true)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .http1_max_headers(HEADERS_MAX)
            .http2_max_header_list_size(HTTP2_HEADER_BYTES_MAX)
            .http2_initial_stream_window_size(HTTP2_STREAM_WINDOW_BYTES)
            .http2_initial_connection_window_size(HTTP2_CONNECTION_WINDOW_BYTES)
            .http2_keep_alive_interval(HTTP2_PING)
            .http2_keep_alive_timeout(HTTP2_PING)
            .tls_backend_preconfigured(tls.map_err(|error| chain(&error))?);

        if self.versions != Versions::Any {
            builder = builder.http1_only();
        }
        let resolver = FilteringResolver { network: self.network, proxy_hosts: self.proxies.hosts() };
        self.proxies.apply(builder.dns_resolver(resolver)).build().map_err(|error| chain(&error))
    }
}

pub(super) fn read_proxies() -> Result<Proxies> {
    Proxies::from_environment().map_err(|error| Error::new(ErrorKind::Invalid, error.to_string()))
}

pub(super) fn read_authorities(files: &[PathBuf]) -> Result<CertificateAuthorities> {
    CertificateAuthorities::read(files).map_err(|error| match error.kind() {
        std::io::ErrorKind::InvalidData => Error::new(ErrorKind::Invalid, error.to_string()),
        _ => Error::io("the certificates that are set", error),
    })
}

/// The system's DNS resolver, filtered to the allowed addresses. The operator's proxies may have any address.
///
/// Filtering here prevents DNS rebinding, which a separate check before the request would allow. A proxy resolves the
/// target's name itself, so its own policy applies.
struct FilteringResolver {
    network: Network,
    proxy_hosts: Arc<[String]>,
}

impl Resolve for FilteringResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let host = name.as_str().to_ascii_lowercase();
        let network = self.network;
        let is_proxy = self.proxy_hosts.contains(&host);
        Box::pin(async move {
            let mut allowed = Vec::new();
            let mut last_rejected = None;
            for address in tokio::net::lookup_host((host.as_str(), 0)).await?.take(ADDRESSES_MAX) {
                match check_address(address.ip(), network) {
                    Err(kind) if !is_proxy => last_rejected = Some((address.ip(), kind)),
                    _ => allowed.push(address),
                }
            }
            match last_rejected {
                Some((ip, kind)) if allowed.is_empty() => {
                    Err(SourceError::refused(refusal(&format!("{host} ({ip})"), kind, network)).into())
                }
                _ => Ok(Box::new(allowed.into_iter()) as Addrs),
            }
        })
    }
}

/// Converts the error of a failed request or body. If a `SourceError` caused it, returns that one. The URL is omitted,
/// because it may contain credentials.
pub(super) fn failure(error: reqwest::Error) -> SourceError {
    let error = error.without_url();
    if let Some(source_error) = cause::<SourceError>(&error) {
        return source_error.clone();
    }
    let failure = failure_of_connection(&error);
    if error.is_builder() { SourceError { kind: SourceErrorKind::Refused, ..failure } } else { failure }
}

/// Converts the error of a connection that was refused or broken. The error must not contain a URL.
pub(super) fn failure_of_connection(error: &(dyn StdError + 'static)) -> SourceError {
    let is_untrusted = matches!(cause(error), Some(rustls::Error::InvalidCertificate(_)));
    let kind = if is_untrusted { SourceErrorKind::Permanent } else { SourceErrorKind::Transient };
    SourceError::new(kind, chain(error))
}

/// Returns the first error of a type in a chain of errors.
pub(super) fn cause<'a, T: StdError + 'static>(error: &'a (dyn StdError + 'static)) -> Option<&'a T> {
    let next = |error: &&'a (dyn StdError + 'static)| -> Option<&'a (dyn StdError + 'static)> {
        // An `io::Error` that wraps another error returns the source of that error, but not the error itself.
        let wrapped = error.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref);
        wrapped.map_or_else(|| (**error).source(), |inner| Some(inner))
    };
    std::iter::successors(Some(error), next).find_map(|error| error.downcast_ref())
}

/// Returns an error with all its sources as text, without repetitions.
fn chain(error: &dyn StdError) -> String {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |error| (**error).source()) {
        let part = cause.to_string();
        if !text.contains(&part) {
            text.push_str(": ");
            text.push_str(&part);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    fn connector(versions: Versions, variables: &[(&str, &str)]) -> Connector {
        Connector {
            network: Network::Private,
            versions,
            authorities: CertificateAuthorities::default(),
            proxies: Proxies::from_lookup(|name| {
                variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
            })
            .expect("their settings"),
            built: OnceLock::new(),
        }
    }

    #[test]
    fn certificates_are_read_unless_nothing_can_speak_tls() {
        assert!(!connector(Versions::Plain, &[]).needs_certificates());
        assert!(connector(Versions::Plain, &[("HTTP_PROXY", "https://inner.example")]).needs_certificates());
        assert!(connector(Versions::Http1, &[]).needs_certificates());
        assert!(connector(Versions::Any, &[]).needs_certificates());
    }

    #[tokio::test]
    async fn names_are_asked_through_the_proxy_and_loopback_is_not() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let proxy = format!("http://{}", listener.local_addr().expect("it is bound"));
        let serving = tokio::spawn(async move {
            let (mut socket, _) = listener.accept().await.expect("a connection");
            let mut head = vec![0; 4_096];
            let count = socket.read(&mut head).await.expect("a request");
            socket.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await.expect("an answer");
            drop(listener);
            String::from_utf8_lossy(&head[..count]).into_owned()
        });
        let client = connector(Versions::Plain, &[("HTTP_PROXY", &proxy)]).build().expect("a client");
        client.get("http://data.example/a").send().await.expect("an answer");
        assert!(serving.await.expect("it serves").starts_with("GET http://data.example/a HTTP/1.1\r\n"));
        // Nothing listens on this port, so a direct connection fails.
        let error = client.get("http://127.0.0.1:1/a").send().await.expect_err("nobody is there");
        assert!(error.is_connect());
    }
}
