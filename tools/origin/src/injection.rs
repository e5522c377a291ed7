//! Fault injection: turns a request, a file and a fault into the script of a response. `rules` decides which requests
//! get a fault.

use std::io::Write;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;

use crate::content::Content;
use crate::fault::{Fault, RetryAfter};
use crate::request::{Request, RequestedRange};
use crate::response::{self, File, correct_response, part};
use crate::script::{End, Framing, Response, Script, Step};

/// By how much [`Fault::Short`] declares too many bytes.
const SHORT_BY: u64 = 4096;

const HUGE_LENGTH: u64 = 1 << 62;

/// The pause after each byte of [`Fault::SlowHeaders`].
const SLOW_HEAD_PAUSE: Duration = Duration::from_millis(100);

const ERROR_PAGE: &str = "<!DOCTYPE html>\n<html><head><title>Sign in</title></head>\n\
    <body><h1>Welcome to the guest network</h1><p>Please sign in to go on.</p></body></html>\n";

/// Returns the script for a request. `nonce` is a number that was not used before. `file` is `None` if there
/// is no such file.
pub(crate) fn script(request: &Request, file: Option<&File>, fault: Option<&Fault>, nonce: u64) -> Script {
    let mut script = fault
        .and_then(|fault| without_file(request, fault))
        .or_else(|| Some(of_file(request, file?.clone(), fault, nonce)))
        .unwrap_or_else(|| Response::text(404, "no such file\n").script(request.keeps_alive));
    if request.entry.method == "HEAD" {
        // The response is only a head, so nothing can go wrong in its body.
        script.body.clear();
    }
    script
}

/// Returns the script for a fault that does not need the file.
fn without_file(request: &Request, fault: &Fault) -> Option<Script> {
    let bare = |step| Script { head: vec![step], ..Response::text(0, "").script(false) };
    let response = match fault {
        Fault::Hang => return Some(bare(Step::End(End::Hang))),
        Fault::ResetBeforeAnswer => return Some(bare(Step::End(End::Reset))),
        Fault::BadStatusLine => return Some(bare(Step::Frame(Bytes::from_static(b"HTP/9 banana\r\n\r\n")))),
        Fault::Status(status) => Response::text(*status, "this answer is a fault\n"),
        Fault::StatusRetryAfter(status, when) => {
            let when = match when {
                RetryAfter::Seconds(seconds) => seconds.to_string(),
                RetryAfter::Date(date) => httpdate::fmt_http_date(*date),
                RetryAfter::Raw(text) => text.clone(),
            };
            Response::text(*status, "come again\n").with("Retry-After", &when)
        }
        Fault::RefuseLongRange { status, bytes_max } => {
            let (first, end) = request.range.logged(None)?;
            let is_long = end.is_none_or(|end| end.saturating_sub(first) > *bytes_max);
            is_long.then(|| Response::text(*status, "the range is too long\n"))?
        }
        Fault::NotFound => Response::text(404, "no such file\n"),
        Fault::ErrorPage => Response::text(200, ERROR_PAGE).with("Content-Type", "text/html"),
        Fault::RedirectLoop => Response::text(302, "").with("Location", &request.target),
        Fault::RedirectTo(url) => Response::text(302, "").with("Location", url),
        _ => return None,
    };
    Some(response.script(request.keeps_alive))
}

fn of_file(request: &Request, mut file: File, fault: Option<&Fault>, nonce: u64) -> Script {
    let mut range = request.range;
    match fault {
        Some(Fault::Truncate { by }) => file.len = file.len.saturating_sub(*by),
        Some(Fault::ETagEachTime) => file.etag = Some(format!("\"each-{nonce:x}\"")),
        Some(Fault::WeakEtag) => file.etag = file.etag.map(|etag| format!("W/{etag}")),
        Some(Fault::NoEtag) => file.etag = None,
        Some(Fault::IgnoreRange) => range = RequestedRange::Whole,
        _ => {}
    }
    let response = correct_response(request, &file, range);
    match fault {
        Some(fault) if matches!(response.status, 200 | 206) => {
            inject_into_transfer(inject_into_head(response, &file, fault), request, fault)
        }
        _ => response.script(request.keeps_alive),
    }
}

/// Injects the faults that change the status or the headers, but leave them consistent with the body.
fn inject_into_head(response: Response, file: &File, fault: &Fault) -> Response {
    let range = response.range.clone();
    match fault {
        Fault::WrongOffset => match shifted(&range, file.len) {
            Some(shifted) => part(file, shifted, file.len),
            None => response,
        },
        Fault::ShortRange { bytes_max } if response.status == 206 => {
            part(file, range.start..cut(&range, *bytes_max), file.len)
        }
        Fault::WrongTotal if response.status == 206 => part(file, range, file.len + 1),
        Fault::WideRange { block_bytes } => {
            let block = (*block_bytes).max(1);
            let end = range.end.checked_next_multiple_of(block).unwrap_or(u64::MAX).min(file.len);
            part(file, range.start - range.start % block..end, file.len)
        }
        Fault::OpenRange if response.status == 206 => part(file, range.start..file.len, file.len),
        Fault::UnknownTotal if response.status == 206 => part(file, range, "*"),
        Fault::PartAsOk => Response { status: 200, ..response },
        Fault::BarePart { bytes_max } | Fault::ChunkedPart { bytes_max } if response.status == 206 => {
            response::of_file(200, file, range.start..cut(&range, *bytes_max))
        }
        Fault::PartAsTotal if response.status == 206 => part(file, range.clone(), range.end),
        Fault::RefuseLongBody { bytes_max } if range.end - range.start > *bytes_max => {
            Response::text(403, "the body would be too long\n")
        }
        Fault::GzipEncoding | Fault::StoredEncoding => response.with("Content-Encoding", "gzip"),
        _ => response,
    }
}

/// Returns another range, of the same length if the file allows it.
fn shifted(range: &Range<u64>, len: u64) -> Option<Range<u64>> {
    let shifted = match range.start.checked_sub(1) {
        Some(start) => start..range.end - 1,
        None => 1..(range.end + 1).min(len),
    };
    (!shifted.is_empty()).then_some(shifted)
}

/// Injects the faults that happen while the response is sent, or that make its headers declare a wrong length.
fn inject_into_transfer(mut response: Response, request: &Request, fault: &Fault) -> Script {
    let range = response.range.clone();
    response.framing = match fault {
        Fault::Short => Framing::Length((range.end - range.start).saturating_add(SHORT_BY)),
        Fault::HugeLength => Framing::Length(HUGE_LENGTH),
        Fault::Long { .. } | Fault::Endless | Fault::GzipEncoding | Fault::ChunkedPart { .. } => {
            Framing::Chunked
        }
        _ => response.framing,
    };
    let head = response.head(request.keeps_alive);
    let mut script = response.script(request.keeps_alive);
    match *fault {
        Fault::HugeHeaders { bytes } => {
            let line = Bytes::from(format!("X-Padding: {}\r\n", "a".repeat(1000)));
            let padding = (0..bytes.div_ceil(line.len() as u64)).map(|_| Step::Frame(line.clone()));
            script.head.splice(1..1, padding);
        }
        Fault::SlowHeaders => {
            let bytes = head.into_iter().flatten();
            let slowly = |byte| [Step::Frame(vec![byte].into()), Step::Wait(SLOW_HEAD_PAUSE)];
            script.head = bytes.flat_map(slowly).collect();
        }
        Fault::Delay { for_ms } => script.head.insert(0, Step::Wait(Duration::from_millis(for_ms))),
        Fault::Drip { bytes_per_second } => script.body_bytes_per_second = Some(bytes_per_second),
        _ => script.body = body(&script.source, range, request, fault),
    }
    script
}

/// Returns the steps of a body with a fault.
fn body(source: &Content, range: Range<u64>, request: &Request, fault: &Fault) -> Vec<Step> {
    let last_chunk = || Step::Frame(Bytes::from_static(b"0\r\n\r\n"));
    // The range lies within the source.
    let bytes_of = |range| source.part(range).unwrap_or_default();

    let (after, step) = match *fault {
        Fault::Long { extra } => {
            let filler = vec![b'x'; usize::try_from(extra).unwrap_or_default()];
            let mut steps = chunk(range.end - range.start, Step::Body(range));
            steps.extend(chunk(extra, Step::Other(filler)));
            steps.push(last_chunk());
            return steps;
        }
        Fault::ChunkedPart { .. } => {
            let mut steps = chunk(range.end - range.start, Step::Body(range));
            steps.push(last_chunk());
            return steps;
        }
        Fault::Endless => {
            let mut steps = chunk(range.end - range.start, Step::Body(range));
            steps.push(Step::Endless);
            return steps;
        }
        Fault::GzipEncoding => {
            let mut stream = GzEncoder::new(Vec::new(), Compression::none());
            let stream =
                stream.write_all(&bytes_of(range)).and_then(|()| stream.finish()).unwrap_or_default();
            let mut steps = chunk(stream.len() as u64, Step::Other(stream));
            steps.push(last_chunk());
            return steps;
        }
        Fault::FlipByte { at } if range.contains(&at) => {
            let flipped = bytes_of(at..at + 1).iter().map(|byte| byte ^ 1).collect();
            return vec![Step::Body(range.start..at), Step::Other(flipped), Step::Body(at + 1..range.end)];
        }
        // The connection is closed, although the head does not say so: that would be too obvious.
        Fault::Short | Fault::HugeLength => (u64::MAX, Step::End(End::Close)),
        Fault::Close { after } => (after, Step::End(End::Close)),
        // After a complete body this would silence the connection, and with it a request for another file.
        Fault::HangBody { after } if after < range.end - range.start => (after, Step::End(End::Hang)),
        Fault::Reset { after } => (after, Step::End(End::Reset)),
        Fault::Stall { after, for_ms } => (after, Step::Wait(Duration::from_millis(for_ms))),
        Fault::ChangeAfter { bytes } => (bytes, Step::Change(request.entry.path.clone())),
        _ => return vec![Step::Body(range)],
    };

    let cut = cut(&range, after);
    vec![Step::Body(range.start..cut), step, Step::Body(cut..range.end)]
}

/// Returns a step of this length as a chunk. An empty chunk would end the body.
fn chunk(len: u64, step: Step) -> Vec<Step> {
    if len == 0 {
        return Vec::new();
    }
    vec![Step::Frame(format!("{len:x}\r\n").into()), step, Step::Frame(Bytes::from_static(b"\r\n"))]
}

fn cut(range: &Range<u64>, after: u64) -> u64 {
    range.start.saturating_add(after).min(range.end)
}
