//! `HttpSource`: downloads the files of chunks over HTTP and HTTPS, whole or in *parts* (byte ranges), and lists
//! directories from a server's index pages.
//!
//! It follows redirects itself, so that each target's address is checked and gets only its own configured headers. A
//! *validator* is the `ETag` that ensures that all parts come from one version of a file.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt, TryStreamExt, future, stream};
use host::Clock;
use reqwest::header::{
    ACCEPT_ENCODING, CONTENT_TYPE, HeaderMap, HeaderValue, IF_MATCH, IF_RANGE, LOCATION, RANGE,
};
use reqwest::{Response, StatusCode};
use url::Url;

use crate::data_source::{
    BoxFuture, DataSource, FetchRequest, FetchResponse, Listed, Sent, SourceError, SourceErrorKind,
};
use crate::error::Result;
use crate::headers::RequestHeaders;
use crate::options::{Network, Options};
use crate::sources::client::{self, Connector, Versions};
use crate::sources::failure::{SourceResult, with_url};
use crate::sources::response::AcceptedResponse;
use crate::sources::{address, listing, response};

const REDIRECTS_MAX: u32 = 10;
/// Parts of at least this length are requested on connections of their own.
const BULK_BYTES_MIN: u64 = 1 << 20;
const LISTING_PAGE_BYTES_MAX: usize = 64 << 20;
/// The pages of a listing are small. One that takes longer than this has stalled.
const LISTING_PAGE_TIMEOUT: Duration = Duration::from_mins(1);
const LISTING_REQUESTS_MAX: usize = 8;

/// A web server as a source.
#[derive(Clone)]
pub struct HttpSource {
    /// For all requests without TLS. These only use HTTP/1, and share one pool of connections.
    plain: Arc<Connector>,
    /// For long bodies over TLS: HTTP/1, with one connection for each.
    bulk: Arc<Connector>,
    /// For all other requests over TLS: HTTP/2 if the server offers it.
    multiplexed: Arc<Connector>,
    /// Shared by all clones, and loaded anew for each fetch and each page of a listing.
    headers: Arc<ArcSwap<RequestHeaders>>,
    network: Network,
    clock: Clock,
}

impl HttpSource {
    /// Returns an HTTP source, which connects on demand.
    ///
    /// # Errors
    /// Returns `Invalid` or `Io` if a certificate file or a proxy setting cannot be used.
    pub fn new(options: &Options, clock: Clock) -> Result<HttpSource> {
        Ok(HttpSource {
            plain: Connector::new(options, Versions::Plain)?,
            bulk: Connector::new(options, Versions::Http1)?,
            multiplexed: Connector::new(options, Versions::Any)?,
            headers: Arc::new(ArcSwap::from_pointee(options.headers.clone())),
            network: options.network,
            clock,
        })
    }

    /// Replaces the request headers of this source and its clones, from the next request on.
    pub fn set_headers(&self, headers: RequestHeaders) {
        self.headers.store(Arc::new(headers));
    }

    pub(super) fn headers(&self) -> RequestHeaders {
        RequestHeaders::clone(&self.headers.load())
    }

    async fn get(&self, request: FetchRequest) -> SourceResult<Sent> {
        let mut url = request.url.clone();
        let get = async {
            let (accepted, response) = self.send_validated(&request, &mut url).await?;
            with_body(&request.url, &url, accepted, response).await
        };
        get.await.map_err(|error| with_url(&url, error))
    }

    /// Sends a request, and validates the response. If the response may be an undeclared part, or rejects only the
    /// range, fallback requests are sent. `url` is updated to the target of the last redirect.
    async fn send_validated(
        &self,
        request: &FetchRequest,
        url: &mut Url,
    ) -> SourceResult<(AcceptedResponse, Response)> {
        let is_bulk = response::requested_bytes(request) >= BULK_BYTES_MIN;
        // The fallback requests have the same headers. If one succeeded only because of a renewed token, the server
        // would seem to reject ranges, and the file would start over.
        let configured_headers = self.headers.load_full();
        let mut response =
            self.send_following_redirects(is_bulk, url, &configured_headers, conditions(request)?).await?;
        if response::may_be_part(request, response.status(), response.headers()) {
            drop(response);
            let whole_file_request = FetchRequest { range: None, ..request.clone() };
            response = self
                .send_following_redirects(is_bulk, url, &configured_headers, conditions(&whole_file_request)?)
                .await?;
        } else if response::may_reject_range(request, response.status()) {
            for fallback in response::fallback_requests(request) {
                let fallback_response = self
                    .send_following_redirects(is_bulk, url, &configured_headers, conditions(&fallback)?)
                    .await?;
                if response::replaces_rejection(
                    &fallback,
                    fallback_response.status(),
                    fallback_response.headers(),
                ) {
                    response = fallback_response;
                    break;
                }
            }
        }

        let status = response.status();
        let is_denied = matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);
        if is_denied && configured_headers.of(url).is_some() {
            // The token may have expired just before its renewal, so this is not permanent. Other prefixes of the
            // origin have other tokens, so it must not open the circuit breaker either.
            let message = format!("the source returned {status}; are its request headers outdated?");
            return Err(SourceError::new(SourceErrorKind::Internal, message));
        }

        let accepted = response::validate(request, response.status(), response.headers(), self.clock.wall())?;
        Ok((accepted, response))
    }

    /// Sends a request to `url`, and follows redirects, each of which changes it.
    ///
    /// The configured headers are selected for each URL separately, so a redirect cannot take them out of their prefix.
    async fn send_following_redirects(
        &self,
        is_bulk: bool,
        url: &mut Url,
        configured_headers: &RequestHeaders,
        conditions: HeaderMap,
    ) -> SourceResult<Response> {
        let mut visited = Vec::new();
        for _ in 0..=REDIRECTS_MAX {
            address::check_host(url, self.network)?;
            let connector = match url.scheme() {
                "http" => &self.plain,
                _ if is_bulk => &self.bulk,
                _ => &self.multiplexed,
            };

            let mut headers = conditions.clone();
            if let Some(selected) = configured_headers.of(url) {
                connector.ensure_hidden_from_proxy(url)?;
                headers.extend(selected.clone());
            }

            let sent = connector.client()?.get(url.clone()).headers(headers).send().await;
            let response = sent.map_err(client::failure)?;
            match redirect_target(url, response.status(), response.headers())? {
                None => return Ok(response),
                Some(next) if next == *url || visited.contains(&next) => {
                    return Err(SourceError::permanent("redirect loop"));
                }
                Some(next) => visited.push(std::mem::replace(url, next)),
            }
        }
        Err(SourceError::permanent(format!("redirected more than {REDIRECTS_MAX} times")))
    }

    async fn list_all(&self, root: Url) -> SourceResult<Vec<Listed>> {
        let mut tree = listing::Tree::new(root.clone()).map_err(|error| with_url(&root, error))?;
        loop {
            let directories = tree.take_unread();
            if directories.is_empty() {
                return Ok(tree.into_files());
            }
            let mut pages = stream::iter(directories)
                .map(|url| async move { self.fetch_listing_page(url.clone()).await.map(|page| (url, page)) })
                .buffer_unordered(LISTING_REQUESTS_MAX);
            while let Some((url, page)) = pages.try_next().await? {
                tree.add_page(&url, &page).map_err(|error| with_url(&url, error))?;
            }
        }
    }

    async fn fetch_listing_page(&self, mut url: Url) -> SourceResult<Bytes> {
        let request = FetchRequest { url: url.clone(), range: None, validator: None };
        let read = async {
            let (accepted, response) = self.send_validated(&request, &mut url).await?;
            if let Some(encoding) = accepted.sent.encoding {
                let what =
                    format!("the source sends Content-Encoding {encoding:?} although identity was requested");
                return Err(SourceError::permanent(what));
            }
            check_listing(&request.url, &url, response.headers())?;
            read_bounded(response, LISTING_PAGE_BYTES_MAX).await
        };

        let stalled = |_| Err(SourceError::transient("the listing timed out after one minute"));
        let page = tokio::time::timeout(LISTING_PAGE_TIMEOUT, read).await.unwrap_or_else(stalled);
        page.map_err(|error| with_url(&url, error))
    }
}

/// Omits the clients, because they contain the passwords of the proxies.
impl fmt::Debug for HttpSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpSource").field("network", &self.network).finish_non_exhaustive()
    }
}

impl DataSource for HttpSource {
    fn fetch(&self, request: FetchRequest) -> BoxFuture<'_, SourceResult<FetchResponse>> {
        let url = request.url.clone();
        Box::pin(async move { self.get(request).await?.into_plain(&url) })
    }

    fn fetch_as_sent(&self, request: FetchRequest) -> BoxFuture<'_, SourceResult<Sent>> {
        Box::pin(self.get(request))
    }

    fn list(&self, url: Url) -> BoxFuture<'_, SourceResult<Vec<Listed>>> {
        Box::pin(self.list_all(url))
    }
}

/// Returns the headers for the requested range and version.
///
/// A part of a known version is requested with `If-Match`, which fails if the object has changed. `If-Range`
/// is added for servers that only support that. If a server supports neither, the `ETag` of its response
/// shows the change.
fn conditions(request: &FetchRequest) -> SourceResult<HeaderMap> {
    let mut headers = HeaderMap::from_iter([(ACCEPT_ENCODING, HeaderValue::from_static("identity"))]);
    if let Some(validator) = &request.validator {
        let value = HeaderValue::from_str(&validator.0)
            .map_err(|_| SourceError::refused("the validator is not an ETag"))?;
        if request.range.is_some() {
            headers.insert(IF_RANGE, value.clone());
        }
        headers.insert(IF_MATCH, value);
    }
    if let Some(range) = &request.range {
        let last = range.end.checked_sub(1).filter(|&last| last >= range.start);
        let last = last.ok_or_else(|| SourceError::refused("an empty range was requested"))?;
        let value = HeaderValue::from_str(&format!("bytes={}-{last}", range.start));
        headers.insert(RANGE, value.map_err(|_| SourceError::refused("the range cannot be written"))?);
    }
    Ok(headers)
}

/// Returns the target of a redirect, if the response is one. The URL's user name and password are only sent
/// to the same origin.
fn redirect_target(from: &Url, status: StatusCode, headers: &HeaderMap) -> SourceResult<Option<Url>> {
    if !matches!(status.as_u16(), 301 | 302 | 303 | 307 | 308) {
        return Ok(None);
    }

    let location = headers.get(LOCATION).and_then(|value| std::str::from_utf8(value.as_bytes()).ok());
    let location = location.ok_or_else(|| SourceError::transient(format!("{status} without a Location")))?;
    let mut to =
        from.join(location).map_err(|_| SourceError::transient(format!("{status} to an invalid URL")))?;

    // A change from HTTP to HTTPS is safe. Any other change of the scheme is not.
    if to.scheme() != from.scheme() && (from.scheme(), to.scheme()) != ("http", "https") {
        let what = format!("redirected from {} to {}: not followed", from.scheme(), to.scheme());
        return Err(SourceError::refused(what));
    }

    let (name, password) =
        if to.origin() == from.origin() { (from.username(), from.password()) } else { ("", None) };
    to.set_username(name)
        .and_then(|()| to.set_password(password))
        .map_err(|()| SourceError::transient(format!("{status} to a URL without a host")))?;
    to.set_fragment(None);
    Ok(Some(to))
}

/// Checks that a response is a listing and was not redirected, because its names would then belong to another
/// directory.
fn check_listing(requested: &Url, final_url: &Url, headers: &HeaderMap) -> SourceResult<()> {
    let kind = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let kinds = ["text/html", "application/json", "application/xhtml+xml", "application/xml", "text/xml"];
    let is_listing = kinds.iter().any(|name| kind.starts_with(name));
    if requested == final_url && is_listing {
        return Ok(());
    }
    Err(SourceError::permanent(format!("no directory listing (Content-Type {kind:?})")))
}

/// Attaches the body to a validated response. If the body may be an HTML page instead of the requested file, its first
/// piece is checked.
pub(super) async fn with_body(
    requested: &Url,
    url: &Url,
    AcceptedResponse { mut sent, lead_bytes }: AcceptedResponse,
    response: Response,
) -> SourceResult<Sent> {
    let may_be_page =
        sent.response.offset == 0 && response::is_unexpected_html(requested, response.headers());
    let mut pieces = response.bytes_stream().map_err(client::failure);
    let first = if may_be_page { pieces.try_next().await? } else { None };
    if let Some(first) = &first {
        response::ensure_not_html(first)?;
    }

    let url = url.clone();
    let mut bytes_to_skip = usize::try_from(lead_bytes).unwrap_or(usize::MAX);
    let pieces = pieces.try_filter_map(move |mut piece| {
        bytes_to_skip -= piece.split_to(bytes_to_skip.min(piece.len())).len();
        future::ok((!piece.is_empty()).then_some(piece))
    });
    let body = stream::iter(first.map(Ok)).chain(pieces).map_err(move |error| with_url(&url, error));
    sent.response.body = Box::pin(body);
    Ok(sent)
}

/// Reads a whole body that is expected to be small.
pub(super) async fn read_bounded(response: Response, bytes_max: usize) -> SourceResult<Bytes> {
    let mut whole = BytesMut::new();
    let mut pieces = response.bytes_stream();
    while let Some(piece) = pieces.next().await {
        let piece = piece.map_err(client::failure)?;
        if whole.len().saturating_add(piece.len()) > bytes_max {
            let what = format!("the response is longer than {bytes_max} bytes");
            return Err(SourceError::permanent(what));
        }
        whole.extend_from_slice(&piece);
    }
    Ok(whole.freeze())
}
