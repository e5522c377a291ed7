//! The HTTP connector for buckets, with support for additional certificate authorities.

use std::path::PathBuf;
use std::time::Duration;

use connections::{Authorities, Proxies};
use object_store::client::{HttpClient, HttpConnector, ReqwestConnector};
use object_store::{Certificate, ClientConfigKey, ClientOptions, Result};
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, NoProxy, Proxy};

use crate::verbatim::Verbatim;

/// An HTTP connector that applies a bucket's client options, and trusts additional certificate authorities besides the
/// system's.
///
/// Uses the process-wide `rustls::crypto::CryptoProvider` if there is one, and otherwise ring for these connections
/// only. Only settings that change certificate validation, such as `AWS_ALLOW_INVALID_CERTIFICATES`, install ring as
/// the process-wide provider if there is none.
#[derive(Debug, Default)]
pub struct Trust {
    authorities: Authorities,
    is_impatient: bool,
}

/// The `TCP_USER_TIMEOUT` of a fail-fast client. It limits the wait for TCP acknowledgements, not for the response.
const ACKNOWLEDGED_MAX: Duration = Duration::from_secs(1);

impl Trust {
    /// Creates a connector that also trusts the certificate authorities in these PEM files.
    ///
    /// # Errors
    /// Fails if a file cannot be read or contains no certificate. The message names the file.
    pub fn read(files: &[PathBuf]) -> std::result::Result<Trust, String> {
        let authorities = Authorities::read(files).map_err(|error| error.to_string())?;
        Ok(Trust::from(authorities))
    }

    /// Makes connections fail after a second if the host is powered off or partitioned. A slow host is not affected.
    #[must_use]
    pub fn impatient(self) -> Trust {
        Trust { is_impatient: true, ..self }
    }

    /// Builds `object_store`'s default client, which supports every setting but needs a process-wide crypto provider.
    fn connect_with_other_trust(&self, options: &ClientOptions) -> Result<HttpClient> {
        if rustls::crypto::CryptoProvider::get_default().is_none() {
            // Fails only if another thread installed a provider first, which is fine.
            let _already_installed = rustls::crypto::ring::default_provider().install_default();
        }
        let mut options = options.clone();
        for certificate in self.authorities.certificates() {
            options = options.with_root_certificate(Certificate::from_der(certificate)?);
        }
        Ok(HttpClient::new(Verbatim::new(ReqwestConnector::default().connect(&options)?)))
    }
}

impl From<Authorities> for Trust {
    fn from(authorities: Authorities) -> Trust {
        Trust { authorities, is_impatient: false }
    }
}

impl HttpConnector for Trust {
    fn connect(&self, options: &ClientOptions) -> Result<HttpClient> {
        let settings = Settings(options);
        if settings.change_trust() {
            return self.connect_with_other_trust(options);
        }
        let tls = self.authorities.client_config(settings.protocols()).map_err(wrong)?;
        let mut builder = settings.builder()?.tls_backend_preconfigured(tls);
        if self.is_impatient {
            builder = builder.tcp_user_timeout(ACKNOWLEDGED_MAX);
        }
        Ok(HttpClient::new(Verbatim::new(HttpClient::new(builder.build().map_err(wrong)?))))
    }
}

/// Returns whether the client options allow plain HTTP.
pub fn is_http_allowed(options: &ClientOptions) -> bool {
    Settings(options).is_on(ClientConfigKey::AllowHttp)
}

type SetDuration = fn(ClientBuilder, Duration) -> ClientBuilder;

/// Typed access to `ClientOptions`, which exposes its values only as strings.
struct Settings<'a>(&'a ClientOptions);

impl Settings<'_> {
    fn change_trust(&self) -> bool {
        self.is_on(ClientConfigKey::AllowInvalidCertificates)
            || self.is_on(ClientConfigKey::NoSystemCertificates)
            || self.text(ClientConfigKey::ProxyCaCertificate).is_some()
    }

    fn protocols(&self) -> &'static [&'static str] {
        if self.is_on(ClientConfigKey::Http1Only) {
            &["http/1.1"]
        } else if self.is_on(ClientConfigKey::Http2Only) {
            &["h2"]
        } else {
            &["h2", "http/1.1"]
        }
    }

    fn builder(&self) -> Result<ClientBuilder> {
        use ClientConfigKey as Key;
        // Do not follow redirects: a signature is valid for only one host, and a response must not send requests to an
        // unconfigured address.
        let mut builder = Client::builder()
            .redirect(Policy::none())
            .https_only(!self.is_on(Key::AllowHttp))
            .http2_keep_alive_while_idle(self.is_on(Key::Http2KeepAliveWhileIdle))
            .http2_max_frame_size(self.number(Key::Http2MaxFrameSize)?)
            .user_agent(self.text(Key::UserAgent).unwrap_or_else(|| "loghold".to_owned()));
        let durations: [(Key, SetDuration); 6] = [
            (Key::Timeout, ClientBuilder::timeout),
            (Key::ConnectTimeout, ClientBuilder::connect_timeout),
            (Key::ReadTimeout, ClientBuilder::read_timeout),
            (Key::PoolIdleTimeout, |builder, time| builder.pool_idle_timeout(time)),
            (Key::Http2KeepAliveInterval, |builder, time| builder.http2_keep_alive_interval(time)),
            (Key::Http2KeepAliveTimeout, ClientBuilder::http2_keep_alive_timeout),
        ];
        for (key, set) in durations {
            if let Some(text) = self.text(key) {
                builder = set(builder, humantime::parse_duration(&text).map_err(wrong)?);
            }
        }
        if let Some(max_idle) = self.number(Key::PoolMaxIdlePerHost)? {
            builder = builder.pool_max_idle_per_host(max_idle);
        }
        if self.is_on(Key::Http1Only) {
            builder = builder.http1_only();
        } else if self.is_on(Key::Http2Only) {
            builder = builder.http2_prior_knowledge();
        }
        let Some(url) = self.text(Key::ProxyUrl) else {
            return Ok(Proxies::from_environment().map_err(wrong)?.apply(builder));
        };
        let excluded = self.text(Key::ProxyExcludes).and_then(|hosts| NoProxy::from_string(&hosts));
        Ok(builder.proxy(Proxy::all(url).map_err(wrong)?.no_proxy(excluded)))
    }

    fn text(&self, key: ClientConfigKey) -> Option<String> {
        self.0.get_config_value(&key)
    }

    /// Parses a boolean option the same way as `object_store`.
    fn is_on(&self, key: ClientConfigKey) -> bool {
        let yes = ["1", "true", "on", "yes", "y"];
        self.text(key).is_some_and(|value| yes.contains(&&*value.to_ascii_lowercase()))
    }

    fn number<N: std::str::FromStr<Err = std::num::ParseIntError>>(
        &self,
        key: ClientConfigKey,
    ) -> Result<Option<N>> {
        self.text(key).map(|text| text.parse().map_err(wrong)).transpose()
    }
}

/// Wraps a configuration error. The setting's value is omitted, because a proxy URL may contain a password.
fn wrong(error: impl std::error::Error + Send + Sync + 'static) -> object_store::Error {
    object_store::Error::Generic { store: "HTTP client", source: Box::new(error) }
}

#[cfg(test)]
mod tests {
    use object_store::RetryConfig;
    use object_store::path::Path;

    use super::*;
    use crate::{Access, Settings};

    /// Relies on no other test in this process installing a crypto provider.
    #[test]
    fn a_bucket_is_asked_over_tls_without_a_choice_for_the_whole_process() {
        let set = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        // Nothing listens on the discard port. The test only needs the client to attempt a connection.
        let settings = Settings::from_variables([
            set("AWS_ENDPOINT", "https://127.0.0.1:9"),
            set("AWS_SKIP_SIGNATURE", "true"),
            set("AWS_CONNECT_TIMEOUT", "2 seconds"),
            set("AWS_PROXY_EXCLUDES", "127.0.0.1"),
        ]);
        let retry = RetryConfig { max_retries: 0, ..RetryConfig::default() };
        let store = settings.open("s3", "data", Access { retry, ..Access::default() }).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let error =
            runtime.block_on(object_store::ObjectStoreExt::head(&*store, &Path::from("a"))).unwrap_err();
        assert!(crate::Reason::of(&error).is_transient(), "{error}");
        assert!(rustls::crypto::CryptoProvider::get_default().is_none());
        assert!(settings.open("s3", "data", Access::default()).is_ok());
    }

    #[test]
    fn a_setting_that_is_no_duration_is_refused() {
        let options = ClientOptions::new().with_config(ClientConfigKey::Timeout, "soon");
        assert!(Trust::default().connect(&options).is_err());
    }
}
