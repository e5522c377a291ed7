//! The result type of the sources, and a helper that adds the redacted URL to their errors.

use url::Url;

use crate::data_source::{SourceError, redacted};

pub(super) type SourceResult<T> = Result<T, SourceError>;

/// Puts the URL in front of an error's message.
pub(super) fn with_url(url: &Url, mut error: SourceError) -> SourceError {
    error.message = format!("{}: {}", redacted(url), error.message);
    error
}
