//! Reads the server's TLS certificate, and raises a health condition before it expires.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use api::health::condition::HealthCondition;
use host::Clock;
use http_server::rustls::client::verify_server_cert_signed_by_trust_anchor;
use http_server::rustls::pki_types::UnixTime;
use http_server::rustls::server::ParsedCertificate;
use http_server::rustls::{CertificateError, Error, RootCertStore};
use quantity::show_duration;

/// How long before the certificate expires the health condition is raised.
const WARNING_PERIOD: Duration = Duration::from_hours(14 * 24);

/// Returns the first certificate in a PEM file in hexadecimal, or `None` if it cannot be read.
pub(crate) fn read_hex(file: &Path) -> Option<String> {
    connections::read_certificates(file).ok()?.first().map(hex::encode)
}

/// Returns when the first certificate in a PEM file expires, or `None` if it cannot be read.
pub(crate) fn read_expiry(file: &Path) -> Option<SystemTime> {
    let certificates = connections::read_certificates(file).ok()?;
    let certificate = ParsedCertificate::try_from(certificates.first()?).ok()?;
    // Get the expiry time from the TLS verifier: verifying the certificate at the latest possible time always fails,
    // with an error that contains it.
    let far_future = UnixTime::since_unix_epoch(Duration::MAX);
    let checked = verify_server_cert_signed_by_trust_anchor(
        &certificate,
        &RootCertStore::empty(),
        &[],
        far_future,
        &[],
    );
    match checked {
        Err(Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) => {
            Some(UNIX_EPOCH + Duration::from_secs(not_after.as_secs()))
        }
        _ => None,
    }
}

/// Returns a health condition if the certificate has expired or expires soon.
pub(crate) fn health_condition(expiry: Option<SystemTime>) -> Option<HealthCondition> {
    let (code, message) = match expiry?.duration_since(Clock::system().wall()) {
        Ok(left) if left <= WARNING_PERIOD => (
            "certificate_ends",
            format!("the TLS certificate of this server expires in {}", show_duration(left)),
        ),
        Ok(_) => return None,
        Err(_) => ("certificate_ended", "the TLS certificate of this server has expired".to_owned()),
    };
    Some(HealthCondition::new(
        code,
        message,
        "Renew the certificate; the server loads the new files automatically. Clients cannot connect once \
         it has expired.",
    ))
}
