//! Unbounded streaming responses (followed logs, event streams). The owner marks them with a header, so that a standby
//! that proxies one can end it cleanly at its own shutdown, as the owner would.

use axum::body::Body;
use cli::process::stop_signal::wait_closed;
use futures_util::StreamExt;
use futures_util::stream::unfold;
use http_server::header;
use hyper::Response;
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use tokio::sync::watch;

use crate::http::response::{EVENT_STREAM, streaming_response};

const UNBOUNDED_HEADER: HeaderName = HeaderName::from_static("loghold-endless");

/// Returns a streaming response of NDJSON or server-sent events, marked as unbounded.
pub(crate) fn unbounded_response(media_type: &'static str, body: Body) -> Response<Body> {
    let mut response = streaming_response(media_type, body);
    response.headers_mut().insert(UNBOUNDED_HEADER, HeaderValue::from_static("1"));
    response
}

/// Ends an unbounded response at the next line or event boundary once the sender of `running` is dropped. Other
/// responses pass unchanged, because truncating them cleanly would make them look complete.
pub(crate) fn end_on_shutdown(response: Response<Body>, running: watch::Receiver<()>) -> Response<Body> {
    if !response.headers().contains_key(UNBOUNDED_HEADER) {
        return response;
    }
    let is_sse = header(response.headers(), CONTENT_TYPE.as_str()) == Some(EVENT_STREAM);
    let boundary = ItemBoundary { newlines_needed: if is_sse { 2 } else { 1 }, newlines_seen: 2 };
    response.map(|body| {
        let frames = unfold(
            (body.into_data_stream(), boundary, running),
            |(mut frames, mut boundary, running)| async move {
                let mut frame = tokio::select! {
                    biased;
                    () = wait_closed(running.clone()), if boundary.is_at_boundary() => return None,
                    frame = frames.next() => frame?,
                };
                if let Ok(frame) = &mut frame {
                    frame.truncate(boundary.advance(frame, running.has_changed().is_err()));
                }
                Some((frame, (frames, boundary, running)))
            },
        );
        Body::from_stream(frames)
    })
}

/// Finds item boundaries in a byte stream by counting consecutive newlines: one ends an NDJSON line, two end a
/// server-sent event.
#[derive(Clone, Copy, Debug)]
struct ItemBoundary {
    newlines_needed: usize,
    newlines_seen: usize,
}

impl ItemBoundary {
    fn is_at_boundary(self) -> bool {
        self.newlines_seen >= self.newlines_needed
    }

    /// Returns how many bytes of `frame` to forward: all of them or, during shutdown, only the rest of the current
    /// NDJSON line or server-sent event.
    fn advance(&mut self, frame: &[u8], is_stopping: bool) -> usize {
        let first = if is_stopping { 0 } else { frame.len().saturating_sub(self.newlines_needed) };
        if first > 0 {
            self.newlines_seen = 0;
        }
        for (index, byte) in frame.iter().enumerate().skip(first) {
            self.newlines_seen = if *byte == b'\n' { self.newlines_seen + 1 } else { 0 };
            if is_stopping && self.is_at_boundary() {
                return index + 1;
            }
        }
        frame.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shutdown_ends_a_response_after_the_current_item_however_its_frames_are_split() {
        for (needed, text, ends) in
            [(1, &b"ab\nc\nde\n"[..], [3, 5, 8]), (2, b"a\nb\n\n:\n\nc\nd\n\n", [5, 8, 13])]
        {
            for (stop, len) in (0..text.len()).flat_map(|stop| (1..6).map(move |len| (stop, len))) {
                let mut boundary = ItemBoundary { newlines_needed: needed, newlines_seen: 2 };
                let (before, after) = text.split_at(stop);
                let mut passed: usize = before.chunks(len).map(|frame| boundary.advance(frame, false)).sum();
                for frame in after.chunks(len) {
                    passed += if boundary.is_at_boundary() { 0 } else { boundary.advance(frame, true) };
                }
                assert_eq!(
                    [0].into_iter().chain(ends).find(|end| *end >= stop),
                    Some(passed),
                    "{stop} {len}"
                );
            }
        }
    }
}
