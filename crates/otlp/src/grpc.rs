//! What gRPC puts around a message: five bytes before it, and a code of its own.

use intake::Error;
use prost::bytes::Bytes;

/// Returns the one message of a request, and whether it is compressed.
///
/// # Errors
/// [`Error::Broken`] unless the body is exactly one message.
pub fn unframe(body: &Bytes) -> Result<(Bytes, bool), Error> {
    match body.split_first_chunk::<5>() {
        Some(([flag @ (0 | 1), len @ ..], rest))
            if usize::try_from(u32::from_be_bytes(*len)) == Ok(rest.len()) =>
        {
            Ok((body.slice_ref(rest), *flag == 1))
        }
        _ => Err(Error::Broken("the body is not one message of gRPC".to_owned())),
    }
}

/// Returns the body of an answer.
pub fn frame(message: &[u8]) -> Vec<u8> {
    [&[0][..], &u32::try_from(message.len()).unwrap_or(u32::MAX).to_be_bytes(), message].concat()
}

/// Returns the code for a status of HTTP. Exporters send a request again after 14, and after none of the others.
pub fn code_of(status: u16) -> u8 {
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
