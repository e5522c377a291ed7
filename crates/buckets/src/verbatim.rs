//! `Verbatim`: an HTTP client that keeps the parts of answers that `object_store` would change or refuse.
//!
//! The library refuses a whole page of a list for one key that is not a plain path, and a whole object for one
//! header that is not ASCII. It gets answers without those. What the store has sent is in their extensions.

use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use object_store::client::{HttpClient, HttpError, HttpRequest, HttpResponse, HttpService};
use reqwest::header::{HeaderValue, VIA};

use crate::page::{Line, split_page};
use crate::stored::Stored;

/// The header `Via` of all requests of this process. By it, an endpoint recognises a request of its own.
pub static OWN_VIA: LazyLock<String> =
    LazyLock::new(|| format!("1.1 loghold-{:016x}", RandomState::new().hash_one(())));

/// In a request for a list, this asks for all lines of the page. In the answer, it has them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lines(pub(crate) Vec<Line>);

#[derive(Debug)]
pub(crate) struct Verbatim {
    client: HttpClient,
    /// Whether a key that is left out was logged. One line is enough.
    has_warned: AtomicBool,
}

impl Verbatim {
    pub(crate) fn new(client: HttpClient) -> Verbatim {
        Verbatim { client, has_warned: AtomicBool::new(false) }
    }

    /// Returns a page with only those lines that the library has to read, and all of its lines.
    fn divided(&self, page: Bytes, wants_lines: bool) -> (Bytes, Lines) {
        // A page that is not text is left for the library to refuse.
        let Ok(text) = str::from_utf8(&page) else { return (page, Lines::default()) };
        let (rest, lines) = split_page(text, |line| !wants_lines && line.is_plain() && !line.is_marker());
        if let Some(odd) = lines.iter().find(|line| line.object.is_some() && !line.is_plain())
            && !self.has_warned.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(
                key = odd.key.escape_debug().to_string(),
                "a bucket has keys that are not plain paths, such as this one, and they are left out of lists"
            );
        }
        (rest.into(), Lines(lines))
    }
}

#[async_trait]
impl HttpService for Verbatim {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let query = request.uri().query().unwrap_or_default();
        let is_list = query.split('&').any(|pair| pair.starts_with("list-type=") || pair == "comp=list");
        let wants_lines = request.extensions().get::<Lines>().is_some();
        request.headers_mut().extend(HeaderValue::from_str(&OWN_VIA).map(|via| (VIA, via)));
        let answer = self.client.execute(request).await?;
        if !answer.status().is_success() {
            return Ok(answer);
        }
        let (mut parts, body) = answer.into_parts();
        if !is_list {
            parts.extensions.insert(Stored::take(&mut parts.headers));
            return Ok(HttpResponse::from_parts(parts, body));
        }
        let (page, lines) = self.divided(body.bytes().await?, wants_lines);
        if wants_lines {
            parts.extensions.insert(lines);
        }
        Ok(HttpResponse::from_parts(parts, page.into()))
    }
}
