//! Unbounded streaming responses (followed logs, event streams). The owner marks them with a header, so that a standby
//! that proxies one can end it cleanly at its own shutdown, as the owner would.

use axum::body::Body;
use futures_util::StreamExt;
use futures_util::stream::unfold;
use http_server::header;
use hyper::Response;
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use tokio::sync::watch;

use crate::process::stop_signal::end_of;
use crate::server::http::reply::{EVENTS, streamed};

const ENDLESS: HeaderName = HeaderName::from_static("loghold-endless");

/// Returns a streaming response of NDJSON or server-sent events, marked as unbounded.
pub(super) fn endless(media_type: &'static str, body: Body) -> Response<Body> {
    let mut response = streamed(media_type, body);
    response.headers_mut().insert(ENDLESS, HeaderValue::from_static("1"));
    response
}

/// Ends an unbounded response at the next line or event boundary once the sender of `running` is dropped. Other
/// responses pass unchanged, because truncating them cleanly would make them look complete.
pub(super) fn until_stop(response: Response<Body>, running: watch::Receiver<()>) -> Response<Body> {
    if !response.headers().contains_key(ENDLESS) {
        return response;
    }
    let is_sse = header(response.headers(), CONTENT_TYPE.as_str()) == Some(EVENTS);
    let boundary = Ends { needed: if is_sse { 2 } else { 1 }, seen: 2 };
    response.map(|body| {
        let frames = unfold(
            (body.into_data_stream(), boundary, running),
            |(mut frames, mut boundary, running)| async move {
                let mut frame = tokio::select! {
                    biased;
                    () = end_of(running.clone()), if boundary.is_whole() => return None,
                    frame = frames.next() => frame?,
                };
                if let Ok(frame) = &mut frame {
                    frame.truncate(boundary.pass(frame, running.has_changed().is_err()));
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
struct Ends {
    needed: usize,
    seen: usize,
}

impl Ends {
    fn is_whole(self) -> bool {
        self.seen >= self.needed
    }

    /// Returns how many bytes of `frame` to forward: all of them or, during shutdown, only the rest of the current
    /// item.
    fn pass(&mut self, frame: &[u8], is_stopping: bool) -> usize {
        let first = if is_stopping { 0 } else { frame.len().saturating_sub(self.needed) };
        if first > 0 {
            self.seen = 0;
        }
        for (index, byte) in frame.iter().enumerate().skip(first) {
            self.seen = if *byte == b'\n' { self.seen + 1 } else { 0 };
            if is_stopping && self.is_whole() {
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
                let mut boundary = Ends { needed, seen: 2 };
                let (before, after) = text.split_at(stop);
                let mut passed: usize = before.chunks(len).map(|frame| boundary.pass(frame, false)).sum();
                for frame in after.chunks(len) {
                    passed += if boundary.is_whole() { 0 } else { boundary.pass(frame, true) };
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
