//! Converts an export request in pieces, because its rows can be many times as large: each repeats its resource.
//!
//! The first pass converts the whole request, so an invalid one fails before any row is stored. It keeps only the rows
//! of the first piece, and the positions at which the others begin.

use std::ops::Range;

use intake::{Error, Format, raw_json};
use prost::bytes::Bytes;

use crate::decoder::{AddItemFn, Output, Position, RequestDecoder};
use crate::encoding::Encoding;
use crate::response::PartialSuccess;
use crate::signal::Signal;
use crate::{logs, metrics, traces};

/// The result of decoding an export request.
#[derive(Debug)]
pub struct Rows {
    /// The rows of the first piece, as newline-delimited JSON.
    pub lines: Vec<u8>,
    /// The pieces with the other rows, in order. They depend only on the body, so a retry has the same.
    pub later_pieces: Vec<Piece>,
    /// Describes the rejected items of all pieces, if there are any.
    pub rejected: Option<PartialSuccess>,
    /// Whether a row has the time of arrival, so that the rows of a retry differ.
    pub has_arrival_time: bool,
}

/// A part of a valid request, with about [`PIECE_BYTES`](crate::PIECE_BYTES) of rows.
#[derive(Clone, Debug)]
pub struct Piece {
    signal: Signal,
    encoding: Encoding,
    /// The whole request. JSON has one export request on each line.
    body: Bytes,
    arrival_ms: u64,
    items: Range<Position>,
}

/// Converts an export request to rows. A log record without any time gets `arrival_ms`, in milliseconds since 1970. The
/// rows and all temporary allocations together stay within `bytes_max`.
///
/// # Errors
/// [`Error::Malformed`] if the request is malformed or all of its items are rejected. [`Error::TooLarge`] if `bytes_max`
/// is exceeded, or the rows of all pieces are too large.
pub fn decode(
    signal: Signal,
    encoding: Encoding,
    body: &Bytes,
    arrival_ms: u64,
    mut bytes_max: usize,
) -> Result<Rows, Error> {
    let mut body = body.clone();
    if encoding == Encoding::Json {
        // A JSON body may hold several export requests, because the OpenTelemetry Collector's file exporter writes one
        // per line.
        body = intake::lines(&body, Format::Json.into(), bytes_max / 2)?.into_owned().into();
        bytes_max = bytes_max.saturating_sub(body.len());
    }
    let whole = Piece { signal, encoding, body, arrival_ms, items: Position::FIRST..Position::END };
    let Output { lines, piece_starts, rejected, has_arrival_time } = whole.convert(bytes_max)?;
    if let Some(rejected) = rejected.as_ref().filter(|_| lines.is_empty()) {
        return Err(Error::Malformed(rejected.why.clone()));
    }
    let ends = piece_starts.iter().skip(1).chain([&Position::END]);
    let later_pieces = piece_starts
        .iter()
        .zip(ends)
        .map(|(start, end)| Piece { items: *start..*end, ..whole.clone() })
        .collect();
    Ok(Rows { lines, later_pieces, rejected, has_arrival_time })
}

impl Piece {
    /// Returns the request, which stays in memory as long as any of its pieces.
    pub fn body(&self) -> &Bytes {
        &self.body
    }

    /// Returns the rows, as newline-delimited JSON.
    ///
    /// # Errors
    /// [`Error::TooLarge`] if the rows and the temporary allocations exceed `bytes_max`.
    pub fn lines(&self, bytes_max: usize) -> Result<Vec<u8>, Error> {
        Ok(self.convert(bytes_max)?.lines)
    }

    fn convert(&self, bytes_max: usize) -> Result<Output, Error> {
        let Piece { signal, encoding, ref body, arrival_ms, ref items } = *self;
        let add: AddItemFn = match signal {
            Signal::Logs => logs::add_log_record,
            Signal::Traces => traces::add_span,
            Signal::Metrics => |decoder, metric| metrics::add_metric(decoder, &metric),
        };
        let default_time = if signal == Signal::Logs { arrival_ms.saturating_mul(1_000_000) } else { 0 };
        let mut decoder = RequestDecoder::new(encoding, items.clone(), default_time, bytes_max);
        decoder.reserve_for(body.len());
        if encoding == Encoding::Protobuf {
            decoder.add_resources(signal, body, add)?;
        } else {
            for line in body.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
                ensure_signal(signal, line)?;
                decoder.add_resources(signal, &body.slice_ref(line), add)?;
            }
        }
        Ok(decoder.output)
    }
}

/// Rejects JSON that has keys, but not the signal's top-level key. OTLP requires ignoring unknown keys, but such a
/// request was probably sent to the wrong path.
fn ensure_signal(signal: Signal, request: &[u8]) -> Result<(), Error> {
    let has_key =
        |signal: &Signal| raw_json::entries(request).any(|entry| signal.fields()[0].matches(&entry));
    if has_key(&signal) || raw_json::entries(request).next().is_none() {
        return Ok(());
    }
    let suggested_path = Signal::ALL
        .iter()
        .find(|other| has_key(other))
        .map_or("/v1/streams/NAME/records", |other| other.path());
    Err(Error::Malformed(format!(
        "the JSON has no key {}, which this OTLP endpoint requires: it may be meant for {suggested_path}",
        signal.fields()[0].json_key
    )))
}
