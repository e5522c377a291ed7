//! TLS and proxy configuration: the certificate authorities that clients trust, the proxies that they use, and server
//! certificates.
//!
//! This crate uses the process-wide rustls `CryptoProvider` if the program has installed one, and never installs one
//! itself.
//!
//! ```
//! let authorities = connections::CertificateAuthorities::read::<&str>(&[])?;
//! let config = authorities.client_config(&["http/1.1"])?;
//! assert_eq!(config.alpn_protocols, [b"http/1.1"]);
//! assert!(rustls::crypto::CryptoProvider::get_default().is_none());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

use std::fmt;
use std::io::{Error, ErrorKind, Read, Result};
use std::path::Path;
use std::sync::Arc;

use hyper_util::client::proxy::matcher::Matcher;
use reqwest::{ClientBuilder, NoProxy, Proxy};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, ring, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, ServerConfig, SignatureScheme,
};
use rustls_platform_verifier::Verifier;
use url::Url;

/// Read limit for a PEM file, far above the size of any real certificate bundle.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// CA certificates from operator-supplied files, trusted in addition to the system roots.
#[derive(Clone, Debug, Default)]
pub struct CertificateAuthorities {
    certificates: Vec<CertificateDer<'static>>,
}

impl CertificateAuthorities {
    /// Reads CA certificates from PEM files.
    ///
    /// # Errors
    /// The error names the file that cannot be read. `InvalidData` if a file has no certificate.
    pub fn read<P: AsRef<Path>>(files: &[P]) -> Result<CertificateAuthorities> {
        let mut certificates = Vec::new();
        for path in files {
            certificates.extend(read_certificates(path.as_ref())?);
        }
        Ok(CertificateAuthorities { certificates })
    }

    /// Returns the CA certificates read from the files.
    pub fn certificates(&self) -> &[CertificateDer<'static>] {
        &self.certificates
    }

    /// Returns a TLS client configuration that trusts these CAs and the system roots. `protocols` is the ALPN list, in
    /// order of preference.
    ///
    /// Without files and without system roots, the client trusts no server. Plain HTTP still works.
    ///
    /// # Errors
    /// Fails if the platform verifier rejects the certificates.
    pub fn client_config(&self, protocols: &[&str]) -> std::result::Result<ClientConfig, rustls::Error> {
        let provider = crypto_provider();
        let verifier =
            Verifier::new_with_extra_roots(self.certificates.iter().cloned(), Arc::clone(&provider));
        let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        let config = match verifier {
            Ok(verifier) => config.dangerous().with_custom_certificate_verifier(Arc::new(verifier)),
            Err(error) if !self.certificates.is_empty() => return Err(error),
            Err(_) => config.with_root_certificates(RootCertStore::empty()),
        };
        Ok(with_alpn(config.with_no_client_auth(), protocols))
    }
}

/// Returns a client configuration with an empty trust store, for a client that only uses plain HTTP. Skips loading the
/// system roots, which takes longer than a small download.
///
/// # Errors
/// Fails if the process's crypto provider supports no TLS version.
pub fn client_config_without_trust(protocols: &[&str]) -> std::result::Result<ClientConfig, rustls::Error> {
    let config =
        ClientConfig::builder_with_provider(crypto_provider()).with_safe_default_protocol_versions()?;
    Ok(with_alpn(config.with_root_certificates(RootCertStore::empty()).with_no_client_auth(), protocols))
}

/// Returns a client configuration with certificate pinning: the server must present one of the `pinned` certificates.
///
/// # Errors
/// Same as [`client_config_without_trust`].
pub fn pinned_client_config(
    pinned: Vec<CertificateDer<'static>>,
) -> std::result::Result<ClientConfig, rustls::Error> {
    let config =
        ClientConfig::builder_with_provider(crypto_provider()).with_safe_default_protocol_versions()?;
    let verifier = Arc::new(PinnedCertVerifier { certificates: pinned, provider: crypto_provider() });
    Ok(config.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

/// Certificate pinning: accepts a server that proves possession of the key of one of these certificates. The host name
/// is not checked.
#[derive(Debug)]
struct PinnedCertVerifier {
    certificates: Vec<CertificateDer<'static>>,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for PinnedCertVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> std::result::Result<ServerCertVerified, rustls::Error> {
        if self.certificates.iter().any(|pinned| pinned[..] == certificate[..]) {
            Ok(ServerCertVerified::assertion())
        } else {
            Err(CertificateError::UnknownIssuer.into())
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(
            message,
            certificate,
            signature,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(
            message,
            certificate,
            signature,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// Returns a TLS server configuration. `certificates` is a PEM chain with the leaf certificate first, and `key` is a
/// PEM file with its private key. Both may be the same file.
///
/// # Errors
/// The error names the file that cannot be read. `InvalidData` if the certificate or the key is missing, or if they do
/// not match.
pub fn server_config(certificates: &Path, key: &Path) -> Result<ServerConfig> {
    let chain = read_certificates(certificates)?;
    let private_key = PrivateKeyDer::from_pem_slice(&read_pem_file(key)?)
        .map_err(|_| invalid_file(key, "contains no unencrypted PEM key"))?;
    let mismatch =
        |error: rustls::Error| invalid_file(key, &format!("does not match the certificate: {error}"));
    let builder = ServerConfig::builder_with_provider(crypto_provider())
        .with_safe_default_protocol_versions()
        .map_err(mismatch)?;
    let mut config = builder.with_no_client_auth().with_single_cert(chain, private_key).map_err(mismatch)?;
    // ALPN selects the first protocol in this list that the client offers, so only clients without HTTP/1 (such as gRPC
    // clients) get HTTP/2.
    config.alpn_protocols = ["http/1.1", "http/1.0", "h2"].map(Vec::from).into();
    Ok(config)
}

/// Reads the certificates of a PEM file. The result is never empty.
///
/// # Errors
/// The error names the file if it cannot be read. `InvalidData` if it has no certificate, or a malformed one.
pub fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let parsed: std::result::Result<Vec<_>, _> =
        CertificateDer::pem_slice_iter(&read_pem_file(path)?).collect();
    match parsed {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        _ => Err(invalid_file(path, "contains no valid PEM certificate")),
    }
}

fn invalid_file(path: &Path, reason: &str) -> Error {
    Error::new(ErrorKind::InvalidData, format!("{} {reason}", path.display()))
}

/// Returns the process-wide crypto provider, or `ring` if none is installed.
#[expect(deprecated, reason = "`ring` lacks post-quantum key exchange, but `aws-lc` is a far larger build")]
fn crypto_provider() -> Arc<CryptoProvider> {
    CryptoProvider::get_default().cloned().unwrap_or_else(|| Arc::new(ring::default_provider()))
}

fn with_alpn(mut config: ClientConfig, protocols: &[&str]) -> ClientConfig {
    config.alpn_protocols = protocols.iter().map(|protocol| protocol.as_bytes().to_vec()).collect();
    config
}

fn read_pem_file(path: &Path) -> Result<Vec<u8>> {
    #[expect(
        clippy::disallowed_methods,
        reason = "an operator's file anywhere on the system, often behind symlinks"
    )]
    let file = std::fs::File::open(path);
    let mut pem = Vec::new();
    match file.and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut pem)) {
        Ok(_) => Ok(pem),
        Err(error) => {
            let message = format!("reading the certificate file {}: {error}", path.display());
            Err(Error::new(error.kind(), message))
        }
    }
}

type ProxyConstructor = fn(Url) -> reqwest::Result<Proxy>;

/// Proxies from the environment variables that curl reads (`HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY`, `NO_PROXY`).
/// Loopback connections never use a proxy.
#[derive(Clone, Default)]
pub struct Proxies {
    configured: Vec<Proxy>,
    /// Host names of the proxies. The operator configured them, so private addresses are allowed.
    hosts: Arc<[String]>,
    /// Matches the `http://` URLs that are requested through a proxy. `None` if no proxy is set for them.
    plain_http: Option<Arc<Matcher>>,
}

/// The debug output omits the proxy URLs, because they may contain passwords.
impl fmt::Debug for Proxies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proxies").finish_non_exhaustive()
    }
}

impl Proxies {
    /// Reads the proxy variables of the current environment.
    ///
    /// # Errors
    /// `InvalidData`, naming the variable that is not a valid proxy URL.
    pub fn from_environment() -> Result<Proxies> {
        Proxies::from_lookup(|name| std::env::var(name).ok())
    }

    /// Reads the proxy variables through a lookup function, instead of from the environment.
    ///
    /// # Errors
    /// Same as [`Proxies::from_environment`].
    pub fn from_lookup(variable: impl Fn(&str) -> Option<String>) -> Result<Proxies> {
        let variable = |name: &str| {
            let value = variable(name).or_else(|| variable(&name.to_ascii_lowercase()));
            value.filter(|value| !value.trim().is_empty())
        };
        let mut hosts = Vec::new();
        let mut proxies = Vec::new();
        let mut plain_http = None;
        let excluded = variable("NO_PROXY").unwrap_or_default() + ",localhost,127.0.0.0/8,::1";
        // Under CGI, `HTTP_PROXY` is set from the request's `Proxy` header, so a remote client controls it (httpoxy).
        // The variable is ignored in that case.
        let is_cgi = variable("REQUEST_METHOD").is_some();
        let constructors: [(&str, ProxyConstructor); 3] =
            [("HTTP_PROXY", Proxy::http), ("HTTPS_PROXY", Proxy::https), ("ALL_PROXY", Proxy::all)];
        for (name, new_proxy) in constructors {
            let Some(text) = variable(name) else { continue };
            if is_cgi && name == "HTTP_PROXY" {
                continue;
            }
            // A proxy variable's value may contain a password, so the error message omits it.
            let invalid_url = || {
                Error::new(ErrorKind::InvalidData, format!("the variable {name} is not a valid proxy URL"))
            };
            let url = parse_proxy(&text).ok_or_else(invalid_url)?;
            if name != "HTTPS_PROXY" && plain_http.is_none() {
                let matcher = Matcher::builder().http(url.as_str()).no(&excluded);
                plain_http = Some(Arc::new(matcher.build_lossy()));
            }
            hosts.extend(url.host_str().map(str::to_ascii_lowercase));
            proxies
                .push(new_proxy(url).map_err(|_| invalid_url())?.no_proxy(NoProxy::from_string(&excluded)));
        }
        Ok(Proxies { configured: proxies, hosts: hosts.into(), plain_http })
    }

    /// Returns whether there are no proxies.
    pub fn is_empty(&self) -> bool {
        self.configured.is_empty()
    }

    /// Returns whether a proxy could read a request for this URL. It cannot read HTTPS, which it only tunnels.
    pub fn can_read(&self, url: &Url) -> bool {
        let Some(matcher) = &self.plain_http else { return false };
        url.as_str().parse().is_ok_and(|uri| matcher.intercept(&uri).is_some())
    }

    /// Returns the host names of the proxies, in lower case.
    pub fn hosts(&self) -> Arc<[String]> {
        Arc::clone(&self.hosts)
    }

    /// Configures a client to use these proxies and no others.
    pub fn apply(&self, builder: ClientBuilder) -> ClientBuilder {
        self.configured.iter().cloned().fold(builder.no_proxy(), ClientBuilder::proxy)
    }
}

/// Parses a proxy URL. The scheme defaults to `http`.
fn parse_proxy(text: &str) -> Option<Url> {
    let text = text.trim();
    let url = if text.contains("://") { Url::parse(text) } else { Url::parse(&format!("http://{text}")) };
    url.ok().filter(Url::has_host)
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "the tests make the files of an operator")]
mod tests {
    use super::*;

    #[test]
    fn errors_name_a_missing_file_and_a_file_without_a_certificate() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ca.pem");
        let error = CertificateAuthorities::read(&[&path]).unwrap_err();
        assert!(error.kind() == ErrorKind::NotFound && error.to_string().contains("ca.pem"), "{error}");
        std::fs::write(&path, "-----BEGIN NOTHING-----").unwrap();
        let error = CertificateAuthorities::read(&[&path]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidData, "{error}");
    }

    fn proxies(variables: &[(&str, &str)]) -> Result<Proxies> {
        let find = |name: &str| variables.iter().find(|(key, _)| *key == name);
        Proxies::from_lookup(|name| find(name).map(|(_, value)| (*value).to_owned()))
    }

    #[test]
    fn proxies_are_read_in_either_case_and_without_a_scheme() {
        let read =
            proxies(&[("http_proxy", "Inner.Example:3128"), ("ALL_PROXY", "http://user:word@10.0.0.1")]);
        assert_eq!(*read.expect("two proxies").hosts, ["inner.example", "10.0.0.1"]);
        assert!(proxies(&[("HTTP_PROXY", " ")]).expect("none").hosts.is_empty());
        let as_cgi = proxies(&[("HTTP_PROXY", "http://evil.example"), ("REQUEST_METHOD", "GET")]);
        assert!(as_cgi.expect("none").hosts.is_empty());
    }

    #[test]
    fn a_proxy_can_read_only_the_plain_http_requests_that_it_gets() {
        for (variable, url, expected) in [
            ("HTTP_PROXY", "http://data.example/a", true),
            ("ALL_PROXY", "http://data.example/a", true),
            ("HTTPS_PROXY", "http://data.example/a", false),
            ("ALL_PROXY", "https://data.example/a", false),
            ("HTTP_PROXY", "http://a.inner.example/a", false),
            ("HTTP_PROXY", "http://127.0.0.1:8080/a", false),
        ] {
            let proxies =
                proxies(&[(variable, "proxy.example:3128"), ("NO_PROXY", "inner.example")]).unwrap();
            assert_eq!(proxies.can_read(&Url::parse(url).unwrap()), expected, "{variable}: {url}");
        }
    }

    #[test]
    fn a_wrong_proxy_is_named_by_its_variable_and_not_shown() {
        let error = proxies(&[("HTTPS_PROXY", "http://user:hidden@:x")]).expect_err("it is no URL");
        assert!(
            error.to_string().contains("HTTPS_PROXY") && !error.to_string().contains("hidden"),
            "{error}"
        );
    }
}
