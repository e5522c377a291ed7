//! The web UI: static files embedded in the binary. They contain no data, so they need no authentication. `page.js`
//! fetches the data from the public API.

use axum::body::Body;
use bytes::Bytes;
use hyper::Response;
use hyper::header::{CONTENT_SECURITY_POLICY, HeaderValue};

use crate::server::http::response::text;

/// Content Security Policy: the UI loads only its own files, and no other site can frame it.
const POLICY: &str =
    "default-src 'self'; img-src 'self' data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

const JAVASCRIPT: &str = "text/javascript";

const FILES: [(&str, &str, &[u8]); 21] = [
    ("/", "text/html; charset=utf-8", include_bytes!("page/index.html")),
    ("/page.css", "text/css", include_bytes!("page/page.css")),
    ("/streams.css", "text/css", include_bytes!("page/streams.css")),
    ("/query.css", "text/css", include_bytes!("page/query.css")),
    ("/api.js", JAVASCRIPT, include_bytes!("page/api.js")),
    ("/buckets.js", JAVASCRIPT, include_bytes!("page/buckets.js")),
    ("/chart.js", JAVASCRIPT, include_bytes!("page/chart.js")),
    ("/coverage.js", JAVASCRIPT, include_bytes!("page/coverage.js")),
    ("/elements.js", JAVASCRIPT, include_bytes!("page/elements.js")),
    ("/fleet.js", JAVASCRIPT, include_bytes!("page/fleet.js")),
    ("/hold.js", JAVASCRIPT, include_bytes!("page/hold.js")),
    ("/log.js", JAVASCRIPT, include_bytes!("page/log.js")),
    ("/page.js", JAVASCRIPT, include_bytes!("page/page.js")),
    ("/plot.js", JAVASCRIPT, include_bytes!("page/plot.js")),
    ("/query.js", JAVASCRIPT, include_bytes!("page/query.js")),
    ("/snippets.js", JAVASCRIPT, include_bytes!("page/snippets.js")),
    ("/sql.js", JAVASCRIPT, include_bytes!("page/sql.js")),
    ("/stream.js", JAVASCRIPT, include_bytes!("page/stream.js")),
    ("/streams.js", JAVASCRIPT, include_bytes!("page/streams.js")),
    ("/verdict.js", JAVASCRIPT, include_bytes!("page/verdict.js")),
    ("/words.js", JAVASCRIPT, include_bytes!("page/words.js")),
];

pub(super) fn is_static_file(path: &str) -> bool {
    FILES.iter().any(|(file_path, ..)| *file_path == path)
}

/// Returns the static file at this path, if there is one.
pub(super) fn static_file(path: &str) -> Option<Response<Body>> {
    let (_, media_type, content) = *FILES.iter().find(|(file_path, ..)| *file_path == path)?;
    let mut response = text(media_type, Bytes::from_static(content));
    response.headers_mut().insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    Some(response)
}
