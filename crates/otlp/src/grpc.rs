//! gRPC message framing (a five-byte prefix) and status codes.

use intake::Error;
use prost::bytes::Bytes;

/// Returns the single message of a request body, and whether it is compressed.
///
/// # Errors
/// [`Error::Malformed`] unless the body is exactly one message.
pub fn unframe(body: &Bytes) -> Result<(Bytes, bool), Error> {
    match body.split_first_chunk::<5>() {
        Some(([flag @ (0 | 1), len @ ..], rest))
            if usize::try_from(u32::from_be_bytes(*len)) == Ok(rest.len()) =>
        {
            Ok((body.slice_ref(rest), *flag == 1))
        }
        _ => Err(Error::Malformed("the body is not a single gRPC message".to_owned())),
    }
}

/// Frames an uncompressed message as a response body.
pub fn frame(message: &[u8]) -> Vec<u8> {
    [&[0][..], &u32::try_from(message.len()).unwrap_or(u32::MAX).to_be_bytes(), message].concat()
}

/// Maps an HTTP status to a gRPC status code. Of these codes, exporters retry only 14 (`UNAVAILABLE`).
pub fn status_code(status: u16) -> u8 {
    match status {
        401 => 16,
        403 => 7,
        404 | 405 | 415 => 12,
        409 | 422 => 9,
        413 => 8,
        408 | 429 | 500.. => 14,
        _ => 3,
    }
}
