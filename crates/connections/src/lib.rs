//! TLS and proxies for clients and servers: which certificate authorities clients trust, which proxies they
//! use, and which certificates servers have.
//!
//! The program chooses the cryptography for the whole process. This crate uses that choice, and never makes
//! it.
//!
//! ```
//! let authorities = connections::Authorities::read::<&str>(&[])?;
//! let config = authorities.client_config(&["http/1.1"])?;
//! assert_eq!(config.alpn_protocols, [b"http/1.1"]);
//! assert!(rustls::crypto::CryptoProvider::get_default().is_none());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

use std::fmt;
use std::io::{Error, ErrorKind, Read, Result};
use std::path::Path;
use std::sync::Arc;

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

/// No certificate file is longer, so no more is read.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The certificate authorities in an operator's files. They are trusted in addition to those of the system.
#[derive(Clone, Debug, Default)]
pub struct Authorities {
    certificates: Vec<CertificateDer<'static>>,
}

impl Authorities {
    /// Reads PEM files.
    ///
    /// # Errors
    /// Names the file that cannot be read. `InvalidData` if a file has no certificate.
    pub fn read<P: AsRef<Path>>(files: &[P]) -> Result<Authorities> {
        let mut certificates = Vec::new();
        for path in files {
            certificates.extend(read_certificates(path.as_ref())?);
        }
        Ok(Authorities { certificates })
    }

    /// Returns the certificates of the files.
    pub fn certificates(&self) -> &[CertificateDer<'static>] {
        &self.certificates
    }

    /// Returns the TLS configuration of a client that trusts these authorities and those of the system. It
    /// offers `protocols`, the best one first.
    ///
    /// If there are no files, and the machine has no certificates either, the client trusts no server. Plain
    /// HTTP still works.
    ///
    /// # Errors
    /// Fails if the system's verifier does not accept the files.
    pub fn client_config(&self, protocols: &[&str]) -> std::result::Result<ClientConfig, rustls::Error> {
        let provider = provider();
        let verifier =
            Verifier::new_with_extra_roots(self.certificates.iter().cloned(), Arc::clone(&provider));
        let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        let config = match verifier {
            Ok(verifier) => config.dangerous().with_custom_certificate_verifier(Arc::new(verifier)),
            Err(error) if !self.certificates.is_empty() => return Err(error),
            Err(_) => config.with_root_certificates(RootCertStore::empty()),
        };
        Ok(offering(config.with_no_client_auth(), protocols))
    }
}

/// Returns the configuration of a client that never uses TLS. It does not read the system's certificates,
/// which takes longer than a small download.
///
/// # Errors
/// Fails if the cryptography that the process has chosen supports no version of TLS.
pub fn client_config_without_trust(protocols: &[&str]) -> std::result::Result<ClientConfig, rustls::Error> {
    let config = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    Ok(offering(config.with_root_certificates(RootCertStore::empty()).with_no_client_auth(), protocols))
}

/// Returns the configuration of a client that knows the certificate of its server beforehand, and takes no other one.
///
/// # Errors
/// Those of [`client_config_without_trust`].
pub fn client_config_for(
    known: Vec<CertificateDer<'static>>,
) -> std::result::Result<ClientConfig, rustls::Error> {
    let config = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    let verifier = Arc::new(Known { certificates: known, provider: provider() });
    Ok(config.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

/// Accepts a server that proves to have the key of one of these certificates, whatever name it is asked by.
#[derive(Debug)]
struct Known {
    certificates: Vec<CertificateDer<'static>>,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for Known {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> std::result::Result<ServerCertVerified, rustls::Error> {
        let is_known = self.certificates.iter().any(|known| known[..] == shown[..]);
        is_known.then(ServerCertVerified::assertion).ok_or_else(|| CertificateError::UnknownIssuer.into())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, shown, signed, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> std::result::Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, shown, signed, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// Returns the TLS configuration of a server. `certificates` is a PEM file in which the server's own
/// certificate comes first. `key` is a PEM file with its key. Both may be the same file.
///
/// # Errors
/// Names the file that cannot be read. `InvalidData` if a file lacks the certificate or the key, or if these
/// do not belong together.
pub fn server_config(certificates: &Path, key: &Path) -> Result<ServerConfig> {
    let chain = read_certificates(certificates)?;
    let key_of = PrivateKeyDer::from_pem_slice(&read_named(key)?);
    let key_of = key_of.map_err(|_| invalid(key, "holds no PEM key without a password"))?;
    let config = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let config = config.and_then(|config| config.with_no_client_auth().with_single_cert(chain, key_of));
    let mut config =
        config.map_err(|error| invalid(key, &format!("does not fit the certificate: {error}")))?;
    // The first that a client offers is chosen, so only those get HTTP/2 that know nothing else, such as gRPC's.
    config.alpn_protocols = ["http/1.1", "http/1.0", "h2"].map(Vec::from).into();
    Ok(config)
}

/// Reads the certificates in a PEM file. There is at least one.
///
/// # Errors
/// Names the file if it cannot be read. `InvalidData` if it has no certificate, or a damaged one.
pub fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>> {
    let found: std::result::Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&read_named(path)?).collect();
    let found = found.ok().filter(|found| !found.is_empty());
    found.ok_or_else(|| invalid(path, "holds no PEM certificate (or a damaged one)"))
}

fn invalid(path: &Path, what: &str) -> Error {
    Error::new(ErrorKind::InvalidData, format!("{} {what}", path.display()))
}

/// Returns the cryptography that the process has chosen, or else that of `ring`.
fn provider() -> Arc<CryptoProvider> {
    CryptoProvider::get_default().cloned().unwrap_or_else(|| Arc::new(ring::default_provider()))
}

fn offering(mut config: ClientConfig, protocols: &[&str]) -> ClientConfig {
    config.alpn_protocols = protocols.iter().map(|protocol| protocol.as_bytes().to_vec()).collect();
    config
}

fn read_named(path: &Path) -> Result<Vec<u8>> {
    #[expect(
        clippy::disallowed_methods,
        reason = "an operator's file anywhere on the system, often behind symlinks"
    )]
    let file = std::fs::File::open(path);
    let mut pem = Vec::new();
    match file.and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut pem)) {
        Ok(_) => Ok(pem),
        Err(error) => {
            let what = format!("reading the certificate file {}: {error}", path.display());
            Err(Error::new(error.kind(), what))
        }
    }
}

type MakeProxy = fn(Url) -> reqwest::Result<Proxy>;

/// The proxies that the environment names, in the variables that curl and others read. Connections to this
/// machine never use a proxy.
#[derive(Clone, Default)]
pub struct Proxies {
    proxies: Vec<Proxy>,
    /// Their host names. The operator has chosen them, so they may be in a private network.
    hosts: Arc<[String]>,
}

/// Leaves out the proxies, because their URLs may contain passwords.
impl fmt::Debug for Proxies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proxies").finish_non_exhaustive()
    }
}

impl Proxies {
    /// Reads the current environment.
    ///
    /// # Errors
    /// `InvalidData` names the variable that is not a proxy's URL.
    pub fn from_environment() -> Result<Proxies> {
        Proxies::read(|name| std::env::var(name).ok())
    }

    /// Reads the variables through a function, instead of from the environment.
    ///
    /// # Errors
    /// Those of [`Proxies::from_environment`].
    pub fn read(variable: impl Fn(&str) -> Option<String>) -> Result<Proxies> {
        let variable = |name: &str| {
            let value = variable(name).or_else(|| variable(&name.to_ascii_lowercase()));
            value.filter(|value| !value.trim().is_empty())
        };
        let mut hosts = Vec::new();
        let mut proxies = Vec::new();
        let excluded = variable("NO_PROXY").unwrap_or_default() + ",localhost,127.0.0.0/8,::1";
        // When a web server runs this program as a CGI program, `HTTP_PROXY` comes from the header `Proxy` of
        // the request. So the client chooses its value, and it is ignored.
        let is_cgi = variable("REQUEST_METHOD").is_some();
        let makes: [(&str, MakeProxy); 3] =
            [("HTTP_PROXY", Proxy::http), ("HTTPS_PROXY", Proxy::https), ("ALL_PROXY", Proxy::all)];
        for (name, make) in makes {
            let Some(text) = variable(name).filter(|_| !(is_cgi && name == "HTTP_PROXY")) else { continue };
            // The value may contain a password, so the message does not repeat it.
            let wrong =
                || Error::new(ErrorKind::InvalidData, format!("the variable {name} is not a proxy's URL"));
            let url = parse_proxy(&text).ok_or_else(wrong)?;
            hosts.extend(url.host_str().map(str::to_ascii_lowercase));
            proxies.push(make(url).map_err(|_| wrong())?.no_proxy(NoProxy::from_string(&excluded)));
        }
        Ok(Proxies { proxies, hosts: hosts.into() })
    }

    /// Returns whether there are no proxies.
    pub fn is_empty(&self) -> bool {
        self.proxies.is_empty()
    }

    /// Returns the host names of the proxies, in lower case.
    pub fn hosts(&self) -> Arc<[String]> {
        Arc::clone(&self.hosts)
    }

    /// Makes a client use these proxies, and no others.
    pub fn apply(&self, builder: ClientBuilder) -> ClientBuilder {
        self.proxies.iter().cloned().fold(builder.no_proxy(), ClientBuilder::proxy)
    }
}

/// Parses the URL of a proxy. It may lack the scheme.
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
    fn a_file_without_a_certificate_and_one_that_is_away_are_named() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("ca.pem");
        let error = Authorities::read(&[&path]).unwrap_err();
        assert!(error.kind() == ErrorKind::NotFound && error.to_string().contains("ca.pem"), "{error}");
        std::fs::write(&path, "-----BEGIN NOTHING-----").unwrap();
        let error = Authorities::read(&[&path]).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidData, "{error}");
    }

    fn proxies(variables: &[(&str, &str)]) -> Result<Proxies> {
        let find = |name: &str| variables.iter().find(|(known, _)| *known == name);
        Proxies::read(|name| find(name).map(|(_, value)| (*value).to_owned()))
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
    fn a_wrong_proxy_is_named_by_its_variable_and_not_shown() {
        let error = proxies(&[("HTTPS_PROXY", "http://user:hidden@:x")]).expect_err("it is no URL");
        assert!(
            error.to_string().contains("HTTPS_PROXY") && !error.to_string().contains("hidden"),
            "{error}"
        );
    }
}
