//! `ObjectSource`: downloads and lists files in object stores, for the URLs `s3://bucket/key`, `gs://bucket/key`,
//! `az://container/key` and `abfs://container/key`.
//!
//! The crate `object_store` builds and signs each request, and sends it through our `ValidatingClient`. For a download,
//! that client returns the response through a channel, and `object_store` never sees it.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use buckets::{BucketConnector, BucketOptions, ClassifiedError, Settings};
use futures_util::TryStreamExt;
use host::Clock;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::path::Path;
use object_store::{ClientOptions, GetOptions, GetRange, ObjectStore, RetryConfig};
use reqwest::header::{ACCEPT_ENCODING, HeaderValue};
use reqwest::{Body, Response, StatusCode};
use tokio::sync::mpsc;
use url::Url;

use crate::data_source::{
    BoxFuture, DataSource, FetchRequest, FetchResponse, Listed, Sent, SourceError, SourceErrorKind,
};
use crate::error::Result;
use crate::options::Options;
use crate::sources::failure::{SourceResult, with_url};
use crate::sources::{client, http, listing, response};
use crate::sync::lock;

/// The maximum number of cached bucket clients. Descriptors may name any number of buckets.
const BUCKETS_MAX: usize = 64;
/// The size limit of a listing page, or of a credential service's response.
const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// How much of an error's body is read to find its code.
const ERROR_BYTES_MAX: usize = 16 << 10;
const ERROR_BODY_MAX: Duration = Duration::from_secs(5);
/// The time limit of a listing. A million entries take less, but a store could return one page after another
/// forever.
const LISTING_MAX: Duration = Duration::from_mins(10);

/// Amazon S3 and compatible stores, Google Cloud Storage and Azure Blob Storage as a source.
///
/// The crate `object_store` finds credentials, signs requests and parses listings. This source validates the responses
/// itself, by the same rules as for web servers, because `object_store` reports neither `Retry-After` nor which part of
/// a range has arrived.
#[derive(Clone)]
pub struct ObjectSource {
    connector: Arc<BucketConnector>,
    clock: Clock,
    settings: Settings,
    /// The cached bucket clients, by `scheme://bucket`. The lock is never held during I/O.
    stores: Arc<Mutex<HashMap<String, Arc<dyn ObjectStore>>>>,
}

impl ObjectSource {
    /// The URL schemes that this source serves.
    pub const SCHEMES: [&str; 4] = buckets::SCHEMES;

    /// Returns a source with the endpoints, regions and credentials in the environment, such as
    /// `AWS_ENDPOINT`, `AWS_REGION`, `AWS_ACCESS_KEY_ID`, `GOOGLE_SERVICE_ACCOUNT` and
    /// `AZURE_STORAGE_ACCOUNT_NAME`.
    ///
    /// # Errors
    /// Returns `Invalid` or `Io` if a certificate file or a proxy setting cannot be used.
    pub fn from_environment(options: &Options, clock: Clock) -> Result<ObjectSource> {
        ObjectSource::with_settings(options, clock, Settings::from_environment())
    }

    /// Returns a source with the given settings, which have the names of the environment variables.
    ///
    /// # Errors
    /// Same as [`ObjectSource::from_environment`].
    pub fn from_variables(
        options: &Options,
        clock: Clock,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Result<ObjectSource> {
        ObjectSource::with_settings(options, clock, Settings::from_variables(variables))
    }

    fn with_settings(options: &Options, clock: Clock, settings: Settings) -> Result<ObjectSource> {
        let connector = BucketConnector::from(client::read_authorities(&options.ca_files)?);
        // Each connection reads the proxy settings again. They are also read here, to report a wrong one
        // early.
        client::read_proxies()?;
        Ok(ObjectSource { connector: Arc::new(connector), clock, settings, stores: Arc::default() })
    }

    /// Requests an object or a range of it, and returns the validated response with its body undecoded.
    async fn get(&self, request: FetchRequest) -> SourceResult<Sent> {
        let url = request.url.clone();
        let get = async {
            let (store, path) = self.locate(&url)?;
            let (sender, mut receiver) = mpsc::channel(1);
            let mut options =
                GetOptions { range: request.range.clone().map(GetRange::Bounded), ..GetOptions::default() };
            options.if_match = request.validator.as_ref().map(|validator| validator.0.clone());
            options.extensions.insert(ResponseInterceptor { request: Arc::new(request), sender });

            // The response arrives through the channel. The result of this call matters only if no request
            // was sent, for instance because there are no credentials.
            let store_result = store.get_opts(&path, options).await;
            match (receiver.try_recv(), store_result) {
                (Ok(response), _) => response,
                (Err(_), Err(error)) => Err(to_source_error(&error)),
                (Err(_), Ok(_)) => Err(SourceError::transient("the store did not respond")),
            }
        };
        get.await.map_err(|error| with_url(&url, error))
    }

    async fn list_all(&self, root: &Url) -> SourceResult<Vec<Listed>> {
        let (store, prefix) = self.locate(root)?;
        if !root.path().ends_with('/') {
            return Err(SourceError::refused("only a URL that ends in / can be listed"));
        }
        let mut objects = store.list(Some(&prefix).filter(|prefix| !prefix.as_ref().is_empty()));
        let mut files = Vec::new();
        while let Some(object) = objects.try_next().await.map_err(|error| to_source_error(&error))? {
            let Some(parts) = object.location.prefix_match(&prefix) else { continue };
            let path = parts.map(|part| part.as_ref().to_owned()).collect::<Vec<_>>().join("/");
            if files.len() == listing::ENTRIES_MAX {
                return Err(listing::too_many());
            }
            let mut url = root.clone();
            url.set_path(&format!("/{}", listing::encoded(object.location.as_ref())));
            files.push(Listed { url, path, size: Some(object.size) });
        }
        Ok(files)
    }

    /// Returns the store of a URL's bucket, and the path in that store.
    fn locate(&self, url: &Url) -> SourceResult<(Arc<dyn ObjectStore>, Path)> {
        let bucket = url.host_str().unwrap_or_default();
        let is_name_byte = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
        let is_valid_bucket = (1..=255).contains(&bucket.len()) && bucket.bytes().all(is_name_byte);
        // The URL may have only a scheme, a bucket and a path. Azure would read a user name as `container@account`,
        // and send the credentials to an account that the URL chose.
        let bucket_url = format!("{}://{bucket}", url.scheme());
        if !is_valid_bucket || url.as_str() != format!("{bucket_url}{}", url.path()) {
            return Err(SourceError::refused(
                "not of the form SCHEME://BUCKET/KEY (the endpoint and account are set by the environment)",
            ));
        }

        let path = Path::from_url_path(url.path())
            .map_err(|_| SourceError::refused("the key is not a plain path"))?;
        if let Some(store) = lock(&self.stores).get(&bucket_url) {
            return Ok((Arc::clone(store), path));
        }

        let store = self.open(url.scheme(), bucket)?;
        let mut stores = lock(&self.stores);
        if stores.len() >= BUCKETS_MAX {
            stores.clear();
        }
        stores.insert(bucket_url, Arc::clone(&store));
        Ok((store, path))
    }

    /// Creates the client of a bucket. It never retries, because the download does.
    fn open(&self, scheme: &str, bucket: &str) -> SourceResult<Arc<dyn ObjectStore>> {
        let bucket_options = BucketOptions {
            read_timeout: None,
            endpoint: None,
            retry: RetryConfig { max_retries: 0, ..RetryConfig::default() },
            connector: ValidatingConnector {
                connector: Arc::clone(&self.connector),
                clock: self.clock.clone(),
            },
        };
        let opened = self.settings.open(scheme, bucket, bucket_options);
        opened.map_err(|error| SourceError::permanent(error.to_string()))
    }
}

impl fmt::Debug for ObjectSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ObjectSource").finish_non_exhaustive()
    }
}

impl DataSource for ObjectSource {
    fn fetch(&self, request: FetchRequest) -> BoxFuture<'_, SourceResult<FetchResponse>> {
        let url = request.url.clone();
        Box::pin(async move { self.get(request).await?.into_plain(&url) })
    }

    fn fetch_as_sent(&self, request: FetchRequest) -> BoxFuture<'_, SourceResult<Sent>> {
        Box::pin(self.get(request))
    }

    fn list(&self, url: Url) -> BoxFuture<'_, SourceResult<Vec<Listed>>> {
        Box::pin(async move {
            let timed_out = || SourceError::transient("the listing timed out");
            let listed = tokio::time::timeout(LISTING_MAX, self.list_all(&url)).await;
            listed.unwrap_or_else(|_| Err(timed_out())).map_err(|error| with_url(&url, error))
        })
    }
}

/// A request extension that passes through `object_store` to `ValidatingClient`, which sends the response back through
/// the channel. This bypasses `object_store`'s response handling, so the body is streamed directly and validated here.
#[derive(Clone)]
struct ResponseInterceptor {
    request: Arc<FetchRequest>,
    sender: mpsc::Sender<SourceResult<Sent>>,
}

/// Creates a `ValidatingClient` for a bucket.
#[derive(Debug)]
struct ValidatingConnector {
    connector: Arc<BucketConnector>,
    clock: Clock,
}

/// The HTTP client that `object_store` sends its signed requests through. It validates the responses.
#[derive(Debug)]
struct ValidatingClient {
    client: HttpClient,
    clock: Clock,
    is_http_allowed: bool,
}

impl HttpConnector for ValidatingConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = self.connector.connect(options)?;
        let clock = self.clock.clone();
        Ok(HttpClient::new(ValidatingClient {
            client,
            clock,
            is_http_allowed: buckets::is_http_allowed(options),
        }))
    }
}

#[async_trait]
impl HttpService for ValidatingClient {
    async fn call(&self, mut request: HttpRequest) -> std::result::Result<HttpResponse, HttpError> {
        let Some(interceptor) = request.extensions_mut().remove::<ResponseInterceptor>() else {
            return self.forward(request).await.map_err(to_http_error);
        };
        let fetched = self.fetch(&interceptor.request, request).await;
        // This fails only if the caller has gone, and then nothing needs the response.
        let _caller_is_gone = interceptor.sender.try_send(fetched);
        // `object_store` needs a result too. `ObjectSource::get` ignores this error.
        Err(to_http_error(SourceError::transient("the response was already consumed")))
    }
}

impl ValidatingClient {
    async fn send(&self, mut request: HttpRequest) -> SourceResult<Response> {
        if !self.is_http_allowed && request.uri().scheme_str() != Some("https") {
            let what = "the endpoint is not https; allow it with AWS_ALLOW_HTTP=true (or the equivalent for \
                 Google and Azure)";
            return Err(SourceError::refused(what));
        }
        request.headers_mut().insert(ACCEPT_ENCODING, HeaderValue::from_static("identity"));
        let sent = self.client.execute(request).await;
        let sent = sent.map(|response| Response::from(response.map(Body::wrap)));
        sent.map_err(|error| client::failure_of_connection(&error))
    }

    /// Sends `request`, the signed form of `requested`, and checks the response.
    async fn fetch(&self, requested: &FetchRequest, request: HttpRequest) -> SourceResult<Sent> {
        let response = self.send(request).await?;
        let status = response.status();
        match response::validate(requested, status, response.headers(), self.clock.wall()) {
            Ok(accepted) => http::with_body(&requested.url, &requested.url, accepted, response).await,
            Err(_) if status.is_redirection() => Err(SourceError::permanent(format!(
                "the store returned {status}: is the region or endpoint in the environment right?"
            ))),
            Err(error) if status.is_success() => Err(error),
            Err(error) => Err(with_error_code(error, response).await),
        }
    }

    /// Passes a listing, or the response of a credential service, to `object_store`. The body is read as a
    /// whole, up to a maximum length. Temporary failures are handled here, where their headers are available.
    /// `object_store` handles the others.
    async fn forward(&self, request: HttpRequest) -> SourceResult<HttpResponse> {
        let response = self.send(request).await?;
        let status = response.status();
        if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS {
            let error = response::failure_of_status(status, response.headers(), self.clock.wall());
            return Err(with_error_code(error, response).await);
        }

        let headers = response.headers().clone();
        let body = http::read_bounded(response, RESPONSE_BYTES_MAX).await?;
        if is_truncated_without_token(&body) {
            let what =
                "the store truncates its listing without a continuation token: it uses an older protocol";
            return Err(SourceError::permanent(what));
        }
        let mut forwarded = HttpResponse::new(body.into());
        *forwarded.status_mut() = status;
        *forwarded.headers_mut() = headers;
        Ok(forwarded)
    }
}

/// Adds the store's error code, such as `SlowDown`, to an error's message. The rest of the response body is left out,
/// because it may contain keys and signatures.
async fn with_error_code(error: SourceError, response: Response) -> SourceError {
    let body = tokio::time::timeout(ERROR_BODY_MAX, http::read_bounded(response, ERROR_BYTES_MAX)).await;
    let body = body.ok().and_then(SourceResult::ok).unwrap_or_default();
    match parse_error_code(&String::from_utf8_lossy(&body)) {
        Some(code) => SourceError { message: format!("{} ({code})", error.message), ..error },
        None => error,
    }
}

fn parse_error_code(body: &str) -> Option<&str> {
    let (_, rest) = body.split_once("<Code>")?;
    let (code, _) = rest.split_once("</Code>")?;
    (code.len() <= 64 && code.bytes().all(|byte| byte.is_ascii_alphanumeric())).then_some(code)
}

/// Returns whether other pages follow this page of a listing, although `object_store` would treat it as the
/// last one.
fn is_truncated_without_token(page: &[u8]) -> bool {
    let contains = |word: &[u8]| page.windows(word.len()).any(|part| part == word);
    page.starts_with(b"<") && contains(b"<IsTruncated>true<") && !contains(b"<NextContinuationToken>")
}

/// Wraps an error in a kind that `object_store` does not retry.
fn to_http_error(error: SourceError) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, error)
}

/// Converts an error of `object_store`. If a `SourceError` caused it, returns that one.
fn to_source_error(error: &object_store::Error) -> SourceError {
    if let Some(source_error) = client::cause::<SourceError>(error) {
        return source_error.clone();
    }
    let reason = ClassifiedError::classify(error);
    let kind = if reason.is_transient() { SourceErrorKind::Transient } else { SourceErrorKind::Permanent };
    SourceError::new(kind, reason.to_string())
}
