//! The web UI: static files embedded in the binary. They contain no data, so they need no authentication. `page.js`
//! fetches the data from the public API.

use axum::body::Body;
use bytes::Bytes;
use hyper::Response;
use hyper::header::{CONTENT_SECURITY_POLICY, HeaderValue};

use crate::http::response::text;

/// Content Security Policy: the UI loads only its own files, and no other site can frame it.
const POLICY: &str =
    "default-src 'self'; img-src 'self' data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// Pairs the path of each file in `ui/` with its content.
macro_rules! embedded {
    ($($name:literal,)*) => {
        &[("/", include_bytes!("../../ui/index.html")), $((concat!("/", $name), include_bytes!(concat!("../../ui/", $name))),)*]
    };
}

const FILES: &[(&str, &[u8])] = embedded![
    "address.js",
    "alerts.js",
    "api.js",
    "buckets.js",
    "coverage.js",
    "elements.js",
    "fleet.js",
    "hold.js",
    "log.js",
    "page.css",
    "page.js",
    "plot.js",
    "save_view.js",
    "snippets.js",
    "sql.js",
    "storage.js",
    "stream.js",
    "streams.css",
    "streams.js",
    "verdict.js",
    "words.js",
    "dashboard/address.js",
    "dashboard/controls.js",
    "dashboard/dashboard.css",
    "dashboard/dashboard.js",
    "dashboard/panel.js",
    "dashboard/query.js",
    "dashboard/refresh.js",
    "dashboard/sources.js",
    "explore/as_of.js",
    "explore/canvas.js",
    "explore/chart.js",
    "explore/comparisons.js",
    "explore/completion.js",
    "explore/controls.js",
    "explore/editor.js",
    "explore/explore.css",
    "explore/explorer.js",
    "explore/field_list.js",
    "explore/fields.css",
    "explore/fields.js",
    "explore/filter_buttons.js",
    "explore/highlights.js",
    "explore/histogram.js",
    "explore/json_keys.js",
    "explore/leaves.js",
    "explore/levels.js",
    "explore/live.js",
    "explore/offers.js",
    "explore/other_streams.js",
    "explore/range.js",
    "explore/recent.js",
    "explore/record.css",
    "explore/record.js",
    "explore/results.js",
    "explore/roles.js",
    "explore/rows.js",
    "explore/search.js",
    "explore/series.js",
    "explore/span_tree.js",
    "explore/summary.js",
    "explore/terms.js",
    "explore/text_search.js",
    "explore/times.js",
    "explore/tokens.js",
    "explore/top_values.js",
    "explore/trace.js",
    "explore/trace_data.js",
    "vendor/uPlot.LICENSE",
    "vendor/uPlot.iife.min.js",
    "vendor/uPlot.min.css",
];

pub(super) fn is_static_file(path: &str) -> bool {
    find(path).is_some()
}

/// Returns the static file at this path, if there is one.
pub(super) fn static_file(path: &str) -> Option<Response<Body>> {
    let content = find(path)?;
    let media_type = match path.rsplit_once('.') {
        None => "text/html; charset=utf-8",
        Some((_, "css")) => "text/css",
        Some((_, "js")) => "text/javascript",
        Some(_) => "text/plain",
    };
    let mut response = text(media_type, Bytes::from_static(content));
    response.headers_mut().insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    Some(response)
}

fn find(path: &str) -> Option<&'static [u8]> {
    FILES.iter().find(|(file_path, _)| *file_path == path).map(|(_, content)| *content)
}
