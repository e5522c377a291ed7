//! Response bodies, S3 error responses, and response counters.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use buckets::ClassifiedError;
use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use hyper::ext::ReasonPhrase;
use hyper::header::{CONTENT_RANGE, CONTENT_TYPE, HeaderValue};
use hyper::{Response, StatusCode};
use quick_xml::escape::escape;

/// The body of a response.
pub type Body = UnsyncBoxBody<Bytes, object_store::Error>;
pub(crate) type S3Result = Result<Response<Body>, S3Error>;

/// An S3 error response: the HTTP status, the S3 error code, and a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct S3Error {
    pub(crate) status: u16,
    pub(crate) code: &'static str,
    message: Cow<'static, str>,
    /// The object's size, for the `Content-Range` header of a 416 response.
    size: Option<u64>,
}

impl S3Error {
    pub(crate) const READ_ONLY: S3Error =
        S3Error::new(403, "AccessDenied", "this endpoint is read-only: send writes to the bucket itself");
    /// An unknown bucket gets 403, because clients treat 404 as an empty bucket.
    pub(crate) const NOT_SERVED: S3Error = S3Error::new(
        403,
        "AccessDenied",
        "no bucket of this name is served here: add it with --bucket, or read it from its own endpoint",
    );
    pub(crate) const NO_BUCKET: S3Error = S3Error::new(404, "NoSuchBucket", "there is no such bucket");
    pub(crate) const NO_VERSION: S3Error = S3Error::new(404, "NoSuchVersion", "there is no such version");
    pub(crate) const REQUEST_LOOP: S3Error = S3Error::new(
        400,
        buckets::REQUEST_LOOP_CODE,
        "request loop: this endpoint sent the request to itself",
    );
    pub(crate) const UNSUPPORTED_KEY: S3Error = S3Error::new(
        400,
        "InvalidURI",
        "the key is not a plain path, so it can only be read from the bucket itself",
    );
    pub(crate) const CUSTOMER_KEY: S3Error = S3Error::new(
        400,
        "InvalidRequest",
        "an object that is encrypted with the client's own key can only be read from the bucket itself",
    );
    pub(crate) const HAS_VERSIONS: S3Error = S3Error::new(
        501,
        "NotImplemented",
        "objects here are versioned: request the versioning configuration from the bucket itself",
    );
    pub(crate) const NO_OBJECT: S3Error = S3Error::new(404, "NoSuchKey", "there is no such object");
    pub(crate) const NO_HOST: S3Error = S3Error::new(400, "InvalidRequest", "the request has no Host header");
    pub(crate) const FORBIDDEN_HOST: S3Error = S3Error::new(
        403,
        "AccessDenied",
        "only requests to localhost, 127.0.0.1, [::1] and BUCKET.localhost are accepted",
    );
    pub(crate) const NO_SIGNATURE: S3Error = S3Error::new(
        403,
        "AccessDenied",
        "the request is not signed, and only clients with a key from the server's --keys may read",
    );
    pub(crate) const MALFORMED_SIGNATURE: S3Error = S3Error::new(
        400,
        "AuthorizationHeaderMalformed",
        "the request is not signed with AWS Signature Version 4",
    );
    pub(crate) const EXPIRED_SIGNATURE: S3Error = S3Error::new(
        403,
        "RequestTimeTooSkewed",
        "the request was signed too long ago, or one of the two clocks is wrong",
    );
    pub(crate) const NOT_AUTHORIZED: S3Error =
        S3Error::new(403, "AccessDenied", "this access key can read only the directories of certain tables");
    pub(crate) const UNKNOWN_ACCESS_KEY: S3Error =
        S3Error::new(403, "InvalidAccessKeyId", "there is no such access key here");
    pub(crate) const SIGNATURE_MISMATCH: S3Error = S3Error::new(
        403,
        "SignatureDoesNotMatch",
        "the signature does not match: it was computed with a different secret key, or for a different request",
    );
    pub(crate) const INVALID_UTF8: S3Error = S3Error::new(400, "InvalidURI", "the URL is not valid UTF-8");
    pub(crate) const BAD_ARGUMENT: S3Error =
        S3Error::new(400, "InvalidArgument", "an argument has an invalid value");
    pub(crate) const NOT_IMPLEMENTED: S3Error =
        S3Error::new(501, "NotImplemented", "only objects and object listings can be read");
    pub(crate) const NO_PART: S3Error =
        S3Error::new(416, "InvalidPartNumber", "every object is served here as one part, whose number is 1");
    pub(crate) const PRECONDITION_FAILED: S3Error = S3Error::new(
        412,
        "PreconditionFailed",
        "the object is not the requested version: if it was replaced while it was read, run the query again",
    );

    const fn new(status: u16, code: &'static str, message: &'static str) -> S3Error {
        S3Error { status, code, message: Cow::Borrowed(message), size: None }
    }

    /// Returns the 416 error for a range outside an object of this size.
    pub(crate) fn range_not_satisfiable(size: u64) -> S3Error {
        let error = S3Error::new(416, "InvalidRange", "the range is not satisfiable");
        S3Error { size: Some(size), ..error }
    }

    /// Maps an object store error to an S3 error. Query engines retry only after a 503, and treat 404 as final.
    pub(crate) fn from_store_error(error: &object_store::Error) -> S3Error {
        use object_store::Error as Store;
        match error {
            Store::NotFound { .. } => match ClassifiedError::classify(error).code() {
                Some("NoSuchBucket" | "ContainerNotFound") => S3Error::NO_BUCKET,
                Some("NoSuchVersion") => S3Error::NO_VERSION,
                _ => S3Error::NO_OBJECT,
            },
            Store::Precondition { .. } => S3Error::PRECONDITION_FAILED,
            _ => {
                let reason = ClassifiedError::classify(error);
                let (status, code) = match reason.status() {
                    Some(401 | 403) => (403, "AccessDenied"),
                    None if matches!(error, Store::PermissionDenied { .. }) => (403, "AccessDenied"),
                    Some(404) => (404, "NoSuchBucket"),
                    _ if reason.is_transient() => (503, "SlowDown"),
                    // Any other store error is permanent and needs an operator's attention. Respond with 400, so that
                    // clients do not retry.
                    _ => (400, "InvalidRequest"),
                };
                S3Error { status, code, message: reason.to_string().into(), size: None }
            }
        }
    }

    /// Builds the HTTP response. The message is also put into the status line, because `DuckDB` shows only that.
    pub(crate) fn to_response(&self, is_head: bool, resource: &str, request_id: &str) -> Response<Body> {
        let text = format!(
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<Error><Code>{}</Code><Message>{}</Message><Resource>{}</Resource>\
             <RequestId>{request_id}</RequestId></Error>",
            self.code,
            escape(&*self.message),
            escape(resource)
        );
        let mut response = xml_response(if is_head { String::new() } else { text });
        *response.status_mut() = StatusCode::from_u16(self.status).unwrap_or(StatusCode::BAD_REQUEST);
        if let Ok(phrase) = ReasonPhrase::try_from(format!("{}: {}", self.code, self.message).as_bytes()) {
            response.extensions_mut().insert(phrase);
        }
        if let Some(Ok(range)) = self.size.map(|size| HeaderValue::from_str(&format!("bytes */{size}"))) {
            response.headers_mut().insert(CONTENT_RANGE, range);
        }
        response
    }
}

pub(crate) fn xml_response(text: String) -> Response<Body> {
    let mut response = Response::new(full_body(text.into()));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    response
}

/// Returns a body with these bytes.
pub fn full_body(bytes: Bytes) -> Body {
    Full::new(bytes).map_err(|never| match never {}).boxed_unsync()
}

/// Response counters by bucket and status class. Clones share the counters.
#[derive(Clone, Debug)]
pub struct ResponseCounters(Arc<BTreeMap<String, Arc<[AtomicU64; 4]>>>);

impl ResponseCounters {
    pub(crate) fn new<'a>(buckets: impl Iterator<Item = &'a String>) -> ResponseCounters {
        ResponseCounters(Arc::new(buckets.map(|name| (name.clone(), Arc::default())).collect()))
    }

    /// Returns counters for the same buckets, reusing those of `previous` where it has the bucket.
    pub(crate) fn continuing(&self, previous: &ResponseCounters) -> ResponseCounters {
        let counters = self
            .0
            .iter()
            .map(|(name, fresh)| (name.clone(), Arc::clone(previous.0.get(name).unwrap_or(fresh))));
        ResponseCounters(Arc::new(counters.collect()))
    }

    pub(crate) fn record(&self, bucket: &str, status: u16) {
        if let Some(counters) = self.0.get(bucket)
            && let Some(class) = usize::from(status / 100).checked_sub(2)
            && let Some(counter) = counters.get(class)
        {
            counter.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the number of responses for each bucket, by the class of their status: 2xx, 3xx, 4xx and 5xx.
    pub fn read(&self) -> impl Iterator<Item = (&str, [u64; 4])> {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        self.0.iter().map(move |(name, counters)| (name.as_str(), counters.each_ref().map(read)))
    }
}
