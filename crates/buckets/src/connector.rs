//! The HTTP connector for buckets, with support for additional certificate authorities.

use std::path::PathBuf;
use std::time::Duration;

use connections::{CertificateAuthorities, Proxies};
use object_store::client::{HttpClient, HttpConnector, ReqwestConnector};
use object_store::{Certificate, ClientConfigKey, ClientOptions, Result};
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, NoProxy, Proxy};

use crate::progress::ProgressClient;
use crate::verbatim::VerbatimClient;

/// An HTTP connector that applies a bucket's client options, and trusts additional certificate authorities besides the
/// system's.
///
/// Uses the process-wide `rustls::crypto::CryptoProvider` if there is one, and otherwise ring for these connections
/// only. Only settings that change certificate validation, such as `AWS_ALLOW_INVALID_CERTIFICATES`, install ring as
/// the process-wide provider if there is none.
#[derive(Debug, Default)]
pub struct BucketConnector {
    authorities: CertificateAuthorities,
    is_fail_fast: bool,
}

/// The `TCP_USER_TIMEOUT` of a client from `BucketConnector::fail_fast`. It limits the wait for TCP acknowledgements,
/// not for the response.
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(1);

impl BucketConnector {
    /// Creates a connector that also trusts the certificate authorities in these PEM files.
    ///
    /// # Errors
    /// Fails if a file cannot be read or contains no certificate. The message names the file.
    pub fn from_pem_files(files: &[PathBuf]) -> std::result::Result<BucketConnector, String> {
        let authorities = CertificateAuthorities::read(files).map_err(|error| error.to_string())?;
        Ok(BucketConnector::from(authorities))
    }

    /// On Linux, makes connections fail after a second if the host is powered off or partitioned. A slow host is not affected.
    #[must_use]
    pub fn fail_fast(self) -> BucketConnector {
        BucketConnector { is_fail_fast: true, ..self }
    }

    /// Builds `object_store`'s default client, which supports every setting but needs a process-wide crypto provider.
    fn connect_with_default_client(&self, options: &ClientOptions) -> Result<HttpClient> {
        if rustls::crypto::CryptoProvider::get_default().is_none() {
            // Fails only if another thread installed a provider first, which is fine.
            #[expect(
                deprecated,
                reason = "`ring` lacks post-quantum key exchange, but `aws-lc` is a far larger build"
            )]
            let _already_installed = rustls::crypto::ring::default_provider().install_default();
        }
        let mut options = options.clone();
        for certificate in self.authorities.certificates() {
            options = options.with_root_certificate(Certificate::from_der(certificate)?);
        }
        Ok(HttpClient::new(VerbatimClient::new(ReqwestConnector::default().connect(&options)?)))
    }
}

impl From<CertificateAuthorities> for BucketConnector {
    fn from(authorities: CertificateAuthorities) -> BucketConnector {
        BucketConnector { authorities, is_fail_fast: false }
    }
}

impl HttpConnector for BucketConnector {
    fn connect(&self, options: &ClientOptions) -> Result<HttpClient> {
        let settings = Settings(options);
        if settings.changes_certificate_validation() {
            return self.connect_with_default_client(options);
        }
        let tls = self.authorities.client_config(settings.alpn_protocols()).map_err(config_error)?;
        let builder = settings.builder()?.tls_backend_preconfigured(tls);
        let builder = match self.is_fail_fast.then_some(TCP_USER_TIMEOUT) {
            #[cfg(target_os = "linux")]
            Some(timeout) => builder.tcp_user_timeout(timeout),
            _ => builder,
        };
        let client = ProgressClient(builder.build().map_err(config_error)?);
        Ok(HttpClient::new(VerbatimClient::new(HttpClient::new(client))))
    }
}

/// Returns whether the client options allow plain HTTP.
pub fn is_http_allowed(options: &ClientOptions) -> bool {
    Settings(options).is_enabled(ClientConfigKey::AllowHttp)
}

type SetDuration = fn(ClientBuilder, Duration) -> ClientBuilder;

/// Typed access to `ClientOptions`, which exposes its values only as strings.
struct Settings<'a>(&'a ClientOptions);

impl Settings<'_> {
    fn changes_certificate_validation(&self) -> bool {
        self.is_enabled(ClientConfigKey::AllowInvalidCertificates)
            || self.is_enabled(ClientConfigKey::NoSystemCertificates)
            || self.string(ClientConfigKey::ProxyCaCertificate).is_some()
    }

    fn alpn_protocols(&self) -> &'static [&'static str] {
        if self.is_enabled(ClientConfigKey::Http1Only) {
            &["http/1.1"]
        } else if self.is_enabled(ClientConfigKey::Http2Only) {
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
            .https_only(!self.is_enabled(Key::AllowHttp))
            .http2_keep_alive_while_idle(self.is_enabled(Key::Http2KeepAliveWhileIdle))
            .http2_max_frame_size(self.number(Key::Http2MaxFrameSize)?)
            .user_agent(self.string(Key::UserAgent).unwrap_or_else(|| "loghold".to_owned()));

        let durations: [(Key, SetDuration); 6] = [
            (Key::Timeout, ClientBuilder::timeout),
            (Key::ConnectTimeout, ClientBuilder::connect_timeout),
            (Key::ReadTimeout, ClientBuilder::read_timeout),
            (Key::PoolIdleTimeout, |builder, time| builder.pool_idle_timeout(time)),
            (Key::Http2KeepAliveInterval, |builder, time| builder.http2_keep_alive_interval(time)),
            (Key::Http2KeepAliveTimeout, ClientBuilder::http2_keep_alive_timeout),
        ];
        for (key, set) in durations {
            if let Some(text) = self.string(key) {
                builder = set(builder, humantime::parse_duration(&text).map_err(config_error)?);
            }
        }

        if let Some(max_idle) = self.number(Key::PoolMaxIdlePerHost)? {
            builder = builder.pool_max_idle_per_host(max_idle);
        }
        if self.is_enabled(Key::Http1Only) {
            builder = builder.http1_only();
        } else if self.is_enabled(Key::Http2Only) {
            builder = builder.http2_prior_knowledge();
        }

        let Some(url) = self.string(Key::ProxyUrl) else {
            return Ok(Proxies::from_environment().map_err(config_error)?.apply(builder));
        };
        let excluded = self.string(Key::ProxyExcludes).and_then(|hosts| NoProxy::from_string(&hosts));
        Ok(builder.proxy(Proxy::all(url).map_err(config_error)?.no_proxy(excluded)))
    }

    fn string(&self, key: ClientConfigKey) -> Option<String> {
        self.0.get_config_value(&key)
    }

    /// Parses a boolean option the same way as `object_store`.
    fn is_enabled(&self, key: ClientConfigKey) -> bool {
        let yes = ["1", "true", "on", "yes", "y"];
        self.string(key).is_some_and(|value| yes.contains(&&*value.to_ascii_lowercase()))
    }

    fn number<N: std::str::FromStr<Err = std::num::ParseIntError>>(
        &self,
        key: ClientConfigKey,
    ) -> Result<Option<N>> {
        self.string(key).map(|text| text.parse().map_err(config_error)).transpose()
    }
}

/// Wraps a configuration error. The setting's value is omitted, because a proxy URL may contain a password.
fn config_error(error: impl std::error::Error + Send + Sync + 'static) -> object_store::Error {
    object_store::Error::Generic { store: "HTTP client", source: Box::new(error) }
}

#[cfg(test)]
mod tests {
    use object_store::RetryConfig;
    use object_store::path::Path;

    use super::*;
    use crate::{BucketOptions, Settings};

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
        let store = settings.open("s3", "data", BucketOptions { retry, ..BucketOptions::default() }).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let error =
            runtime.block_on(object_store::ObjectStoreExt::head(&*store, &Path::from("a"))).unwrap_err();
        assert!(crate::ClassifiedError::classify(&error).is_transient(), "{error}");
        assert!(rustls::crypto::CryptoProvider::get_default().is_none());
        assert!(settings.open("s3", "data", BucketOptions::default()).is_ok());
    }

    #[test]
    fn a_setting_that_is_no_duration_is_refused() {
        let options = ClientOptions::new().with_config(ClientConfigKey::Timeout, "soon");
        assert!(BucketConnector::default().connect(&options).is_err());
    }
}
