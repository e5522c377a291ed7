//! The web page for people: static files in the program. They contain no data. `page.js` requests that from
//! the API, as any program can.

use axum::body::Body;
use bytes::Bytes;
use hyper::Response;
use hyper::header::{CONTENT_SECURITY_POLICY, HeaderValue};

use crate::server::http::reply::text;

/// The page loads only its own files, and no other site can show it in a frame.
const POLICY: &str =
    "default-src 'self'; img-src 'self' data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

const JAVASCRIPT: &str = "text/javascript";

const FILES: [(&str, &str, &[u8]); 7] = [
    ("/", "text/html; charset=utf-8", include_bytes!("page/index.html")),
    ("/page.css", "text/css", include_bytes!("page/page.css")),
    ("/page.js", JAVASCRIPT, include_bytes!("page/page.js")),
    ("/api.js", JAVASCRIPT, include_bytes!("page/api.js")),
    ("/coverage.js", JAVASCRIPT, include_bytes!("page/coverage.js")),
    ("/elements.js", JAVASCRIPT, include_bytes!("page/elements.js")),
    ("/words.js", JAVASCRIPT, include_bytes!("page/words.js")),
];

/// Returns the page's file at this path, if there is one.
pub(super) fn file(path: &str) -> Option<Response<Body>> {
    let (_, kind, content) = FILES.into_iter().find(|(known, ..)| *known == path)?;
    let mut answer = text(kind, Bytes::from_static(content));
    answer.headers_mut().insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    Some(answer)
}
