//! Decompresses record batches, with a limit on the output size.

use std::io::Read;

use bytes::Buf;

use crate::{ErrorCode, KafkaError, KafkaResult};

/// The magic bytes of the xerial Snappy framing that Java clients use, followed by two version numbers. librdkafka
/// sends one raw Snappy block instead.
const XERIAL_SNAPPY_MAGIC: &[u8] = b"\x82SNAPPY\0";
const SNAPPY_VERSIONS_BYTES: usize = 8;

/// Returns the decompressed bytes, or `None` if they exceed `bytes_max`.
pub(crate) fn decompress(codec: i16, compressed: &[u8], bytes_max: usize) -> KafkaResult<Option<Vec<u8>>> {
    match codec {
        1 => read_limited(flate2::bufread::MultiGzDecoder::new(compressed), bytes_max),
        2 => decompress_snappy(compressed, bytes_max),
        3 => read_limited(lz4_flex::frame::FrameDecoder::new(compressed), bytes_max),
        // Decompress Zstandard in one call, because a streaming decoder would allocate whatever window size the
        // untrusted frame declares.
        4 => match zstd::bulk::decompress(compressed, bytes_max) {
            Err(error) if error.to_string().contains("buffer is too small") => Ok(None),
            decompressed => decompressed.map(Some).map_err(decompression_error),
        },
        _ => {
            Err(ErrorCode::UnsupportedCompressionType
                .with_message(format!("unknown compression codec {codec}")))
        }
    }
}

fn decompression_error(error: impl std::fmt::Display) -> KafkaError {
    ErrorCode::InvalidRecord.with_message(format!("the records of a batch cannot be decompressed: {error}"))
}

fn read_limited(decoder: impl Read, bytes_max: usize) -> KafkaResult<Option<Vec<u8>>> {
    let mut decompressed = Vec::new();
    decoder
        .take((bytes_max as u64).saturating_add(1))
        .read_to_end(&mut decompressed)
        .map_err(decompression_error)?;
    Ok((decompressed.len() <= bytes_max).then_some(decompressed))
}

fn decompress_snappy(compressed: &[u8], bytes_max: usize) -> KafkaResult<Option<Vec<u8>>> {
    let framed =
        compressed.strip_prefix(XERIAL_SNAPPY_MAGIC).and_then(|rest| rest.get(SNAPPY_VERSIONS_BYTES..));
    let mut rest = framed.unwrap_or(compressed);
    let mut decompressed = Vec::new();
    while !rest.is_empty() {
        let len = if framed.is_some() {
            rest.try_get_u32().map_err(decompression_error)? as usize
        } else {
            rest.len()
        };
        let block = rest.split_off(..len).ok_or_else(|| decompression_error("a block is truncated"))?;
        let start = decompressed.len();
        let len = snap::raw::decompress_len(block).map_err(decompression_error)?;
        if len > bytes_max - start {
            return Ok(None);
        }
        decompressed.resize(start + len, 0);
        snap::raw::Decoder::new()
            .decompress(block, decompressed.split_at_mut(start).1)
            .map_err(decompression_error)?;
    }
    Ok(Some(decompressed))
}
