//! `FailureKind`: what a failed request to a bucket proves about its object. The bucket backend uses it to decide
//! whether to retry, and whether an object is really missing or already exists. Pure.
//!
//! The HTTP status alone proves little. A proxy without a backend responds 404 to everything, and S3 responds 409 to a
//! conditional put whose outcome is undecided. `object_store` reports these as "not found" and "already exists", so the
//! store's error code is checked too.

use std::error::Error as _;

use buckets::ClassifiedError;
use object_store::Error;
use object_store::client::{HttpError, HttpErrorKind};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureKind {
    /// The store has no object of this name.
    Absent,
    /// A 404 without an error code that says what is missing. It may come from a proxy.
    BareNotFound,
    /// The store has an object of this name, and has not replaced it.
    Exists,
    /// Another write of this name was in progress. Either of the two may have won, or neither.
    Conflict,
    /// The connection ended before the response. The request may have been applied.
    ConnectionLost,
    /// Any other failure.
    Other,
}

impl FailureKind {
    pub(crate) fn of(error: &Error) -> FailureKind {
        let classified = ClassifiedError::classify(error);
        match (error, classified.status(), classified.code()) {
            // A client without HTTP has no status.
            (Error::NotFound { .. }, None, None)
            | (Error::NotFound { .. }, _, Some("NoSuchKey" | "BlobNotFound")) => FailureKind::Absent,
            (_, Some(404), code) if !matches!(code, Some("NoSuchBucket" | "ContainerNotFound")) => {
                FailureKind::BareNotFound
            }
            (_, _, Some("BlobAlreadyExists")) => FailureKind::Exists,
            // Some stores accept one write per second to a name, and respond to a faster one with 429.
            (_, Some(409 | 429), _) => FailureKind::Conflict,
            (Error::AlreadyExists { .. } | Error::Precondition { .. }, ..) => FailureKind::Exists,
            _ if is_connection_lost(error) => FailureKind::ConnectionLost,
            _ => FailureKind::Other,
        }
    }
}

/// Returns whether a failure is transient, and says nothing about the object.
pub(crate) fn is_outage(error: &Error) -> bool {
    !matches!(FailureKind::of(error), FailureKind::Absent | FailureKind::BareNotFound | FailureKind::Exists)
        && ClassifiedError::classify(error).is_transient()
}

fn is_connection_lost(error: &Error) -> bool {
    let mut causes = std::iter::successors(error.source(), |cause| (*cause).source());
    // A wrapper with `#[error(transparent)]` can hide the `HttpError` from this chain, but not the I/O error below it.
    let is_closed_connection = |cause: &std::io::Error| {
        use std::io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
        matches!(cause.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof)
    };
    causes.any(|cause| {
        let kind = cause.downcast_ref::<HttpError>().map(HttpError::kind);
        matches!(kind, Some(HttpErrorKind::Request | HttpErrorKind::Interrupted))
            || cause.downcast_ref().is_some_and(is_closed_connection)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_counts_only_with_the_code_of_the_store() {
        let source = |status: u16, code: &str| format!("status code: {status} X: <Code>{code}</Code>").into();
        let not_found =
            |code| FailureKind::of(&Error::NotFound { path: String::new(), source: source(404, code) });
        assert_eq!(
            ["NoSuchKey", "BlobNotFound", "no route", "NoSuchBucket"].map(not_found),
            [FailureKind::Absent, FailureKind::Absent, FailureKind::BareNotFound, FailureKind::Other]
        );
        let exists = |(status, code)| {
            FailureKind::of(&Error::AlreadyExists { path: String::new(), source: source(status, code) })
        };
        assert_eq!(
            [(412, "PreconditionFailed"), (409, "BlobAlreadyExists"), (409, "ConditionalRequestConflict")]
                .map(exists),
            [FailureKind::Exists, FailureKind::Exists, FailureKind::Conflict]
        );
    }
}
