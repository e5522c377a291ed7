//! Answers that go on until somebody stops. An owner marks them, so that a standby can end them at its own stop as the owner would.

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

/// Returns such an answer of lines or of events.
pub(super) fn endless(kind: &'static str, body: Body) -> Response<Body> {
    let mut answer = streamed(kind, body);
    answer.headers_mut().insert(ENDLESS, HeaderValue::from_static("1"));
    answer
}

/// Lets such an answer end after a whole line or event, once the sender of `running` is dropped. Any other answer would
/// look complete then, and stays as it is.
pub(super) fn until_stop(answer: Response<Body>, running: watch::Receiver<()>) -> Response<Body> {
    if !answer.headers().contains_key(ENDLESS) {
        return answer;
    }
    let of_events = header(answer.headers(), CONTENT_TYPE.as_str()) == Some(EVENTS);
    let ends = Ends { needed: if of_events { 2 } else { 1 }, seen: 2 };
    answer.map(|body| {
        let pieces =
            unfold((body.into_data_stream(), ends, running), |(mut pieces, mut ends, running)| async move {
                let mut piece = tokio::select! {
                    biased;
                    () = end_of(running.clone()), if ends.is_whole() => return None,
                    piece = pieces.next() => piece?,
                };
                if let Ok(piece) = &mut piece {
                    piece.truncate(ends.pass(piece, running.has_changed().is_err()));
                }
                Some((piece, (pieces, ends, running)))
            });
        Body::from_stream(pieces)
    })
}

/// How many ends of lines in a row finish an item, and how many have just passed.
#[derive(Clone, Copy, Debug)]
struct Ends {
    needed: usize,
    seen: usize,
}

impl Ends {
    fn is_whole(self) -> bool {
        self.seen >= self.needed
    }

    /// Returns how many bytes of a piece pass. During a stop, those are the rest of the present item.
    fn pass(&mut self, piece: &[u8], is_stopping: bool) -> usize {
        let first = if is_stopping { 0 } else { piece.len().saturating_sub(self.needed) };
        self.seen = if first > 0 { 0 } else { self.seen };
        for (place, byte) in piece.iter().enumerate().skip(first) {
            self.seen = if *byte == b'\n' { self.seen + 1 } else { 0 };
            if is_stopping && self.is_whole() {
                return place + 1;
            }
        }
        piece.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stop_ends_an_answer_after_the_present_item_however_its_pieces_are_cut() {
        for (needed, text, ends) in
            [(1, &b"ab\nc\nde\n"[..], [3, 5, 8]), (2, b"a\nb\n\n:\n\nc\nd\n\n", [5, 8, 13])]
        {
            for (stop, len) in (0..text.len()).flat_map(|stop| (1..6).map(move |len| (stop, len))) {
                let (mut own, (before, after)) = (Ends { needed, seen: 2 }, text.split_at(stop));
                let mut passed: usize = before.chunks(len).map(|piece| own.pass(piece, false)).sum();
                for piece in after.chunks(len) {
                    passed += if own.is_whole() { 0 } else { own.pass(piece, true) };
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
