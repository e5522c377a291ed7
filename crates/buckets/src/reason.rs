//! `Reason`: why a store did not do what was requested, with its status and code, and what to do about it.

use std::error::Error;
use std::fmt;

use crate::reader::Away;

/// Why a request failed. The text of `object_store` is left out, because it quotes URLs and responses that
/// may contain credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reason {
    what: String,
    status: Option<u16>,
    code: Option<String>,
    is_transient: bool,
}

/// The meaning of codes of S3, Google and Azure, where the status alone says too little.
const CODES: [(&[&str], &str); 8] = [
    (&["InvalidObjectState"], "the object is archived: restore it first"),
    (&[ITSELF], "the endpoint of the buckets leads to this daemon itself: name their real one with --source"),
    (&["NoSuchBucket", "ContainerNotFound"], "there is no such bucket"),
    (
        &["PermanentRedirect", "AuthorizationHeaderMalformed", "IllegalLocationConstraintException"],
        ANOTHER_REGION,
    ),
    (
        &["ExpiredToken", "TokenRefreshRequired", "RequestExpired"],
        "the credentials have expired: get new ones",
    ),
    (&["RequestTimeTooSkewed"], "the clock of this machine is wrong"),
    (
        &["InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidToken", "AuthenticationFailed"],
        "the credentials are not accepted",
    ),
    (&["AccessDenied", "AuthorizationFailure"], FORBIDDEN),
];
/// The code with which the daemon refuses a request that it has sent itself.
pub const ITSELF: &str = "RequestLoop";
/// Words of the library for an answer that breaks the protocol. The next one would be the same.
const MISFORMED: [&str; 4] =
    ["non UTF-8", "non-ASCII", "Invalid last modified", "Header missing from response"];
const NOT_UNDERSTOOD: &str = "the headers of the store's answer are not understood";
const NO_RANGES: &str =
    "the store, or a proxy before it, ignores the header Range and sends all of an object for a part of it";
const ANOTHER_REGION: &str = "the bucket is in another region: set AWS_REGION";
const KEYS: &str =
    "S3 takes AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SKIP_SIGNATURE=true for a public bucket";
const PLAIN_HTTP: &str =
    "the endpoint is not https; allow it with AWS_ALLOW_HTTP=true (or its like for Google and Azure)";
const FORBIDDEN: &str = "the credentials do not permit it";

impl Reason {
    /// Returns the meaning of an error of `object_store`.
    pub fn of(error: &object_store::Error) -> Reason {
        use object_store::Error as Store;
        let text = error.to_string();
        // Only the text of the error contains the two.
        let status = between(&text, "status code: ", " ").and_then(|status| status.parse().ok());
        let is_code = |code: &&str| code.len() <= 64 && code.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let code = between(&text, "<Code>", "</Code>").filter(is_code);
        let known = code.and_then(|code| CODES.iter().find(|(codes, _)| codes.contains(&code)));
        let what = match (known, status, error) {
            (Some((_, what)), ..) => (*what).to_owned(),
            (None, Some(301 | 307 | 308), _) => ANOTHER_REGION.to_owned(),
            _ if let Some(what) = away(error) => what,
            _ if text.contains("redirect without LOCATION") => ANOTHER_REGION.to_owned(),
            (None, Some(401), _) | (.., Store::Unauthenticated { .. }) => {
                "the credentials are not accepted".to_owned()
            }
            (None, Some(403), _) | (.., Store::PermissionDenied { .. }) => FORBIDDEN.to_owned(),
            (None, Some(404), _) | (.., Store::NotFound { .. }) => {
                "there is no such bucket or object".to_owned()
            }
            (.., Store::NotImplemented { .. } | Store::NotSupported { .. }) => {
                "the store cannot do this".to_owned()
            }
            (.., Store::InvalidPath { .. }) => "the store names a key that is no plain path".to_owned(),
            (None, None, _) if text.contains("non-partial response") => NO_RANGES.to_owned(),
            (None, None, _) if MISFORMED.iter().any(|words| text.contains(words)) => {
                NOT_UNDERSTOOD.to_owned()
            }
            (None, Some(_), _) => "the store fails".to_owned(),
            (None, None, _) => match innermost(error) {
                // The text has the URL, and every service that gives credentials has one of these words in its own.
                Some(cause)
                    if ["token", "credential", "sts.", "169.254."]
                        .iter()
                        .any(|word| text.to_lowercase().contains(word)) =>
                {
                    format!("the store, or what gives credentials for it, is not reached: {cause}; {KEYS}")
                }
                Some(cause) => format!("the store is not reached: {cause}"),
                None if is_plain_http(error) => PLAIN_HTTP.to_owned(),
                None => format!("no answer that is understood, or no usable credentials: {KEYS}"),
            },
        };
        let is_transient = match status {
            // S3 gives the status 400 to an upload that was too slow, and 409 to one of two that came at once.
            Some(_) if matches!(code, Some("RequestTimeout" | "ConditionalRequestConflict")) => true,
            Some(status) => matches!(status, 408 | 425 | 429 | 500 | 502..=504 | 506..),
            // A response with a code but no status began with 200, and then reported a failure.
            None => {
                matches!(error, Store::Generic { .. })
                    && ![ANOTHER_REGION, PLAIN_HTTP, NOT_UNDERSTOOD, NO_RANGES].contains(&what.as_str())
            }
        };
        Reason { what, status, code: code.map(str::to_owned), is_transient }
    }

    /// Returns the status of the response, if there was one.
    pub fn status(&self) -> Option<u16> {
        self.status
    }

    /// Returns the store's code for the error, such as `NoSuchBucket`, if it has sent one.
    pub fn code(&self) -> Option<&str> {
        self.code.as_deref()
    }

    /// Returns true if the same request may succeed later, without any change by a person.
    pub fn is_transient(&self) -> bool {
        self.is_transient
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.what)?;
        match (self.status, &self.code) {
            (Some(status), Some(code)) => write!(f, " (status {status}, {code})"),
            (Some(status), None) => write!(f, " (status {status})"),
            (None, Some(code)) => write!(f, " ({code})"),
            (None, None) => Ok(()),
        }
    }
}

fn away(error: &object_store::Error) -> Option<String> {
    error.source()?.downcast_ref::<Away>().map(ToString::to_string)
}

/// Returns whether the client has refused to send a request without TLS. It has no type for that error.
fn is_plain_http(error: &object_store::Error) -> bool {
    std::iter::successors(error.source(), |cause| (*cause).source())
        .any(|cause| cause.to_string() == "URL scheme is not allowed")
}

fn between<'a>(text: &'a str, before: &str, after: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(before)?;
    rest.split_once(after).map(|(found, _)| found)
}

/// Returns the innermost cause, if it comes from the system or from TLS. Those contain no URLs.
fn innermost(error: &object_store::Error) -> Option<String> {
    let mut last: &(dyn Error + 'static) = error;
    let mut found = None;
    while let Some(next) = last.source() {
        if next.downcast_ref::<rustls::Error>().is_some() {
            found = Some(next.to_string());
        } else if let Some(error) = next.downcast_ref::<std::io::Error>() {
            let tls = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
            found = tls.map(ToString::to_string).or_else(|| error.raw_os_error().map(|_| error.to_string()));
        }
        last = next;
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reason(text: &str) -> Reason {
        Reason::of(&object_store::Error::Generic { store: "S3", source: text.to_owned().into() })
    }

    #[test]
    fn each_slip_of_the_settings_is_named_and_not_tried_for_ever() {
        for (status, code, what) in [
            ("404 Not Found", "NoSuchBucket", "there is no such bucket (status 404, NoSuchBucket)"),
            ("301 Moved Permanently", "PermanentRedirect", "the bucket is in another region: set AWS_REGION"),
            ("400 Bad Request", "ExpiredToken", "the credentials have expired"),
            ("403 Forbidden", "RequestTimeTooSkewed", "the clock of this machine is wrong"),
            ("403 Forbidden", "Odd", "the credentials do not permit it (status 403, Odd)"),
        ] {
            let found = reason(&format!(
                "Error performing GET https://b/?secret in 1ms - Server returned non-2xx status code: {status}: \
                 <Error><Code>{code}</Code><Message>secret</Message></Error>"
            ));
            assert!(found.to_string().starts_with(what), "{found}");
            assert!(!found.is_transient() && !found.to_string().contains("secret"), "{found}");
        }
    }

    #[test]
    fn a_store_that_ignores_ranges_is_named() {
        let found = reason("Received non-partial response when range requested");
        assert!(found.to_string().contains("ignores the header Range") && !found.is_transient(), "{found}");
    }

    #[test]
    fn what_may_pass_is_tried_again() {
        let busy = reason("Server returned non-2xx status code: 503 Slow Down: <Code>SlowDown</Code>");
        assert!(busy.is_transient() && busy.status() == Some(503), "{busy}");
        assert_eq!(busy.to_string(), "the store fails (status 503, SlowDown)");
        assert!(reason("Server returned error response: <Code>InternalError</Code>").is_transient());
        assert!(reason("status code: 400 Bad Request: <Code>RequestTimeout</Code>").is_transient());
        assert!(reason("who knows").is_transient());
    }
}
