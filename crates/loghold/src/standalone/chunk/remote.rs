//! Reads listings and single objects for `loghold chunk import`, using the same data sources as chunk downloads.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use cli::args::settings::Settings;
use cli::process::exit::{CommandError, CommandResult};
use cli::process::header_file::HeaderWatcher;
use cli::process::runtime::current_thread_runtime;
use data_manager::data_source::{DataSource, FetchRequest, Listed, SourceError, SourceErrorKind, redacted};
use data_manager::sources::{FileSource, Sources};
use futures_util::StreamExt;
use url::Url;

/// The maximum number of attempts per request.
const ATTEMPTS_MAX: u32 = 4;

/// The delay before the first retry. It doubles with each further retry.
const INITIAL_BACKOFF: Duration = Duration::from_millis(500);

/// The read timeout: how long a source may send nothing. It also caps the retry delay.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// Lists everything below a URL.
pub(crate) fn list(settings: &Settings, url: &Url) -> CommandResult<Vec<Listed>> {
    with_retries(settings, url, &async |source| source.list(url.clone()).await)
}

/// Fetches one whole object.
pub(crate) fn fetch(settings: &Settings, url: &Url, bytes_max: usize) -> CommandResult<Vec<u8>> {
    with_retries(settings, url, &async |source| fetch_once(source, url, bytes_max).await)
}

/// Runs a request, and retries transient errors with exponential backoff.
fn with_retries<T>(
    settings: &Settings,
    url: &Url,
    request: &impl AsyncFn(&dyn DataSource) -> Result<T, SourceError>,
) -> CommandResult<T> {
    current_thread_runtime()?.block_on(async {
        let mut sources = Sources::new(settings.with_headers()?.source_options())?;
        // Allow `file://` URLs: `url` comes from the user's command line, and not from an untrusted chunk descriptor.
        sources.register("file", Arc::new(FileSource));
        let source = sources.get(url)?;
        let _watcher =
            HeaderWatcher::start(settings.header_file(), move |headers| sources.set_headers(headers))?;

        let mut attempts = 1;
        let mut backoff = INITIAL_BACKOFF;
        loop {
            match request(&*source).await {
                Err(error) if attempts < ATTEMPTS_MAX && is_retryable(error.kind) => {
                    tokio::time::sleep(error.retry_after.unwrap_or_default().clamp(backoff, READ_TIMEOUT))
                        .await;
                    backoff *= 2;
                    attempts += 1;
                }
                result => return Ok(result?),
            }
        }
    })
}

fn is_retryable(kind: SourceErrorKind) -> bool {
    matches!(kind, SourceErrorKind::Transient | SourceErrorKind::Internal | SourceErrorKind::Busy)
}

async fn fetch_once(source: &dyn DataSource, url: &Url, bytes_max: usize) -> Result<Vec<u8>, SourceError> {
    let shown = redacted(url);
    let request = FetchRequest { url: url.clone(), range: None, validator: None };
    let stalled = |_| {
        SourceError::new(SourceErrorKind::Transient, format!("{shown}: no response for {READ_TIMEOUT:?}"))
    };
    let response = tokio::time::timeout(READ_TIMEOUT, source.fetch(request)).await.map_err(stalled)??;
    let length = response.length;
    let mut body = response.body;
    let mut bytes = Vec::new();
    while let Some(part) = tokio::time::timeout(READ_TIMEOUT, body.next()).await.map_err(stalled)? {
        bytes.extend_from_slice(&part?);
        if bytes.len() > bytes_max {
            let message = format!("{shown} is larger than {} MiB", bytes_max >> 20);
            return Err(SourceError::new(SourceErrorKind::Refused, message));
        }
    }
    if length.is_some_and(|length| u64::try_from(bytes.len()) != Ok(length)) {
        let message = format!("{shown}: the response is truncated");
        return Err(SourceError::new(SourceErrorKind::Transient, message));
    }
    Ok(bytes)
}

/// Returns whether a local path is a directory. Fails if it does not exist.
pub(crate) fn is_directory(path: &Path) -> CommandResult<bool> {
    path.metadata()
        .map(|metadata| metadata.is_dir())
        .map_err(|error| CommandError::io(format!("reading the metadata of {}", path.display()), &error))
}
