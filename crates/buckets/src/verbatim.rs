//! HTTP middleware that preserves the parts of responses that `object_store` would alter or reject.
//!
//! `object_store` rejects a whole listing page if one key is not a normalized path, and a whole object if one header is
//! not ASCII. The middleware removes those from the response, and passes the originals in response extensions.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use object_store::client::{HttpClient, HttpError, HttpRequest, HttpResponse, HttpService};
use reqwest::header::{HeaderValue, VIA};

use crate::listing::{ListEntry, filter_listing};
use crate::object_headers::ObjectHeaders;

/// The `Via` header on all requests of this process. The S3 endpoint uses it to detect request loops.
pub static VIA_HEADER: LazyLock<String> =
    LazyLock::new(|| format!("1.1 loghold-{:016x}", getrandom::u64().expect("Linux provides random bytes")));

/// All entries of one page of a bucket listing, including those whose keys `object_store` would reject. As a request
/// extension it requests them, and as a response extension it contains them.
#[derive(Clone, Debug, Default)]
pub(crate) struct ListEntries(pub(crate) Vec<ListEntry>);

#[derive(Debug)]
pub(crate) struct VerbatimClient {
    client: HttpClient,
    /// Whether the warning about a listed key that is not a valid `object_store` path has been logged. It is logged
    /// only once.
    has_warned: AtomicBool,
}

impl VerbatimClient {
    pub(crate) fn new(client: HttpClient) -> VerbatimClient {
        VerbatimClient { client, has_warned: AtomicBool::new(false) }
    }

    /// Takes one page of a bucket listing, and returns its XML without the keys that `object_store` would reject,
    /// together with all of its entries, parsed.
    fn split_listing(&self, page: Bytes, wants_entries: bool) -> (Bytes, ListEntries) {
        // Pass invalid UTF-8 through, so that `object_store` reports the error.
        let Ok(text) = str::from_utf8(&page) else { return (page, ListEntries::default()) };
        let (rest, entries) = filter_listing(text, |entry| {
            !wants_entries && entry.is_valid_path() && !entry.is_directory_marker()
        });
        if let Some(invalid) = entries.iter().find(|entry| entry.object.is_some() && !entry.is_valid_path())
            && !self.has_warned.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(
                key = invalid.key.escape_debug().to_string(),
                "a bucket has keys that are not plain paths, such as this one; listings omit them"
            );
        }
        (rest.into(), ListEntries(entries))
    }
}

#[async_trait]
impl HttpService for VerbatimClient {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let query = request.uri().query().unwrap_or_default();
        let is_list = query.split('&').any(|pair| pair.starts_with("list-type=") || pair == "comp=list");
        let wants_entries = request.extensions().get::<ListEntries>().is_some();
        if let Ok(via) = HeaderValue::from_str(&VIA_HEADER) {
            request.headers_mut().append(VIA, via);
        }
        let response = self.client.execute(request).await?;
        if !response.status().is_success() {
            return Ok(response);
        }
        let (mut parts, body) = response.into_parts();
        if !is_list {
            parts.extensions.insert(ObjectHeaders::extract(&mut parts.headers));
            return Ok(HttpResponse::from_parts(parts, body));
        }
        let (page, entries) = self.split_listing(body.bytes().await?, wants_entries);
        if wants_entries {
            parts.extensions.insert(entries);
        }
        Ok(HttpResponse::from_parts(parts, page.into()))
    }
}
