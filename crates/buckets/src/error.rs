//! Classifies `object_store` errors: HTTP status, error code, whether to retry, and an actionable message.

use std::error::Error;
use std::fmt;

use crate::extensions::UnreachableError;

/// A classified object store error. It omits `object_store`'s message, which quotes URLs and responses that may contain
/// credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassifiedError {
    message: String,
    status: Option<u16>,
    code: Option<String>,
    is_transient: bool,
}

/// Messages for the error codes of S3, Google and Azure where the HTTP status alone is too vague.
const CODE_MESSAGES: [(&[&str], &str); 8] = [
    (&["InvalidObjectState"], "the object is archived: restore it first"),
    (
        &[REQUEST_LOOP_CODE],
        "the bucket endpoint points to this server itself: set the real endpoint with --source",
    ),
    (&["NoSuchBucket", "ContainerNotFound"], "there is no such bucket"),
    (
        &["PermanentRedirect", "AuthorizationHeaderMalformed", "IllegalLocationConstraintException"],
        WRONG_REGION,
    ),
    (&["ExpiredToken", "ExpiredTokenException", "TokenRefreshRequired", "RequestExpired"], EXPIRED),
    (&["RequestTimeTooSkewed"], "the clock of this machine is wrong"),
    (
        &[
            "InvalidAccessKeyId",
            "SignatureDoesNotMatch",
            "InvalidToken",
            "InvalidIdentityToken",
            "AuthenticationFailed",
        ],
        NOT_ACCEPTED,
    ),
    (&["AccessDenied", "AuthorizationFailure"], FORBIDDEN),
];
/// The error code with which Loghold's S3 endpoint rejects a request that its own process sent.
pub const REQUEST_LOOP_CODE: &str = "RequestLoop";
/// Fragments of `object_store`'s messages for malformed responses. Retrying these would not help.
const MALFORMED_RESPONSE_FRAGMENTS: [&str; 4] =
    ["non UTF-8", "non-ASCII", "Invalid last modified", "Header missing from response"];
const MALFORMED_RESPONSE: &str = "the store's response has malformed headers";
const RANGE_IGNORED: &str =
    "the store, or a proxy in front of it, ignores the Range header and returns whole objects";
const WRONG_REGION: &str = "the bucket is in another region: set AWS_REGION";
const CREDENTIALS_HINT: &str =
    "S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SKIP_SIGNATURE=true for a public bucket";
const PLAIN_HTTP: &str =
    "the endpoint is not https; allow it with AWS_ALLOW_HTTP=true (or its equivalent for Google and Azure)";
const FORBIDDEN: &str = "the credentials do not permit it";
const NOT_ACCEPTED: &str = "the credentials are not accepted";
const EXPIRED: &str = "the credentials have expired: renew them";
/// The OAuth error codes with which the token services of Google and Azure reject a key, with status 400.
const OAUTH_REJECTIONS: [&str; 2] = ["invalid_grant", "invalid_client"];

impl ClassifiedError {
    /// Classifies an `object_store` error.
    pub fn classify(error: &object_store::Error) -> ClassifiedError {
        use object_store::Error as Store;
        let text = error.to_string();
        // `object_store` exposes the HTTP status and the error code only in its message.
        let key_code = code_of_key(&text).filter(|_| !matches!(error, Store::NotFound { .. }));
        let status = between(&text, "status code: ", " ").or(key_code).and_then(|status| status.parse().ok());
        let is_code = |code: &&str| code.len() <= 64 && code.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let code =
            between(&text, "<Code>", "</Code>").or(key_code.filter(|_| status.is_none())).filter(is_code);

        let known_code = code.and_then(|code| CODE_MESSAGES.iter().find(|(codes, _)| codes.contains(&code)));
        let message = match (known_code, status, error) {
            (Some((_, message)), ..) => (*message).to_owned(),
            (None, Some(301 | 307 | 308), _) => WRONG_REGION.to_owned(),
            _ if let Some(message) = outage_message(error) => message,
            _ if text.contains("redirect without LOCATION") => WRONG_REGION.to_owned(),
            (None, Some(401), _) | (.., Store::Unauthenticated { .. }) => NOT_ACCEPTED.to_owned(),
            (None, Some(400), _) if OAUTH_REJECTIONS.iter().any(|code| text.contains(code)) => {
                NOT_ACCEPTED.to_owned()
            }
            (None, Some(403), _) | (.., Store::PermissionDenied { .. }) => FORBIDDEN.to_owned(),
            (None, Some(404), _) | (.., Store::NotFound { .. }) => {
                "there is no such bucket or object".to_owned()
            }
            (.., Store::NotImplemented { .. } | Store::NotSupported { .. }) => {
                "the store does not support this operation".to_owned()
            }
            (.., Store::InvalidPath { .. }) => "the store returned a key that is not a plain path".to_owned(),
            (None, None, _) if text.contains("non-partial response") => RANGE_IGNORED.to_owned(),
            (None, None, _)
                if MALFORMED_RESPONSE_FRAGMENTS.iter().any(|fragment| text.contains(fragment)) =>
            {
                MALFORMED_RESPONSE.to_owned()
            }
            _ if status.is_some() || code.is_some() => "the store returned an error".to_owned(),
            _ => match root_cause(error) {
                // The failed request may have gone to a credential provider instead of the store. `object_store`'s
                // message contains the request's URL, and every provider's URL contains one of these strings.
                Some(cause)
                    if ["token", "credential", "sts.", "169.254."]
                        .iter()
                        .any(|word| text.to_lowercase().contains(word)) =>
                {
                    format!(
                        "the store or its credential provider is unreachable: {cause}; {CREDENTIALS_HINT}"
                    )
                }
                Some(cause) => format!("the store is unreachable: {cause}"),
                None if is_plain_http(error) => PLAIN_HTTP.to_owned(),
                None => format!("no valid response, or no usable credentials: {CREDENTIALS_HINT}"),
            },
        };

        let is_transient = match status {
            // S3 returns 400 for an upload that was too slow, and 409 for one of two concurrent conditional writes.
            // Both are worth a retry.
            Some(_) if matches!(code, Some("RequestTimeout" | "ConditionalRequestConflict")) => true,
            Some(status) => matches!(status, 408 | 425 | 429 | 500 | 502..=504 | 506..),
            // An error code without a status comes from a 200 response whose body reports a failure.
            None => {
                matches!(error, Store::Generic { .. })
                    && ![WRONG_REGION, PLAIN_HTTP, MALFORMED_RESPONSE, RANGE_IGNORED, FORBIDDEN]
                        .contains(&message.as_str())
            }
        };
        ClassifiedError { message, status, code: code.map(str::to_owned), is_transient }
    }

    /// Returns the HTTP status, if there was a response.
    pub fn status(&self) -> Option<u16> {
        self.status
    }

    /// Returns the store's error code, such as `NoSuchBucket`, if it sent one.
    pub fn code(&self) -> Option<&str> {
        self.code.as_deref()
    }

    /// Returns whether a retry may succeed without operator intervention.
    pub fn is_transient(&self) -> bool {
        self.is_transient
    }

    /// Returns whether the credentials are valid, and lack a permission.
    pub fn is_forbidden(&self) -> bool {
        self.message == FORBIDDEN
    }

    /// Returns whether the credentials are unknown, wrong or expired.
    pub fn is_unauthenticated(&self) -> bool {
        [NOT_ACCEPTED, EXPIRED].contains(&self.message.as_str())
    }

    /// Returns whether the store works, and limits the rate of requests: by status 429, or inside a successful response
    /// to a bulk delete.
    pub fn is_rate_limited(&self) -> bool {
        matches!((self.status, self.code()), (Some(429), _) | (None, Some("SlowDown")))
    }
}

impl fmt::Display for ClassifiedError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        match (self.status, &self.code) {
            (Some(status), Some(code)) => write!(f, " (status {status}, {code})"),
            (Some(status), None) => write!(f, " (status {status})"),
            (None, Some(code)) => write!(f, " ({code})"),
            (None, None) => Ok(()),
        }
    }
}

fn outage_message(error: &object_store::Error) -> Option<String> {
    error.source()?.downcast_ref::<UnreachableError>().map(ToString::to_string)
}

/// Returns whether the HTTP client rejected a URL without TLS. That error has no type of its own, so its message is
/// compared.
fn is_plain_http(error: &object_store::Error) -> bool {
    std::iter::successors(error.source(), |cause| (*cause).source())
        .any(|cause| cause.to_string() == "URL scheme is not allowed")
}

/// Returns the error for one key of a bulk delete, whose response is otherwise successful. S3 sends an error code, and
/// Azure an HTTP status.
fn code_of_key(text: &str) -> Option<&str> {
    let (_, rest) = text.split_once("request failed for key ")?;
    rest.rsplit_once("(code: ")?.1.strip_suffix(')')
}

fn between<'a>(text: &'a str, before: &str, after: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(before)?;
    rest.split_once(after).map(|(found, _)| found)
}

/// Returns the root cause if it is an OS or TLS error. Those are safe to show, because they contain no URLs.
fn root_cause(error: &object_store::Error) -> Option<String> {
    let mut last: &(dyn Error + 'static) = error;
    let mut root_cause = None;
    while let Some(next) = last.source() {
        if next.downcast_ref::<rustls::Error>().is_some() {
            root_cause = Some(next.to_string());
        } else if let Some(error) = next.downcast_ref::<std::io::Error>() {
            let tls = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
            root_cause =
                tls.map(ToString::to_string).or_else(|| error.raw_os_error().map(|_| error.to_string()));
        }
        last = next;
    }
    root_cause
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reason(text: &str) -> ClassifiedError {
        ClassifiedError::classify(&object_store::Error::Generic {
            store: "S3",
            source: text.to_owned().into(),
        })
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
    fn the_error_of_one_key_in_a_bulk_delete_is_understood() {
        let of_key =
            |code: &str| reason(&format!("DeleteObjects request failed for key a: no (code: {code})"));
        assert!(of_key("AccessDenied").is_forbidden() && !of_key("AccessDenied").is_transient());
        assert!(of_key("403").is_forbidden() && !of_key("403").is_transient());
        assert!(of_key("SlowDown").is_rate_limited() && of_key("503").is_transient());
        assert_eq!(of_key("InternalError").to_string(), "the store returned an error (InternalError)");
    }

    #[test]
    fn a_key_that_a_token_service_rejects_is_not_accepted() {
        assert!(reason(r#"status code: 400 Bad Request: {"error":"invalid_grant"}"#).is_unauthenticated());
        assert!(
            reason("status code: 400 Bad Request: <Code>ExpiredTokenException</Code>").is_unauthenticated()
        );
    }

    #[test]
    fn a_store_that_ignores_ranges_is_named() {
        let found = reason("Received non-partial response when range requested");
        assert!(found.to_string().contains("ignores the Range header") && !found.is_transient(), "{found}");
    }

    #[test]
    fn what_may_pass_is_tried_again() {
        let busy = reason("Server returned non-2xx status code: 503 Slow Down: <Code>SlowDown</Code>");
        assert!(busy.is_transient() && busy.status() == Some(503), "{busy}");
        assert_eq!(busy.to_string(), "the store returned an error (status 503, SlowDown)");
        assert!(reason("Server returned error response: <Code>InternalError</Code>").is_transient());
        assert!(reason("status code: 400 Bad Request: <Code>RequestTimeout</Code>").is_transient());
        assert!(reason("who knows").is_transient());
    }
}
