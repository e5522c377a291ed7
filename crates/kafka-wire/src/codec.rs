//! Unpacks the records of a batch, and never to more than a given size.

use std::io::Read;

use bytes::Buf;

use crate::{Code, Outcome, Refusal};

/// Java's clients put this before blocks of Snappy, and then two numbers of versions. librdkafka sends one bare block.
const SNAPPY_FRAME: &[u8] = b"\x82SNAPPY\0";
const SNAPPY_VERSIONS_BYTES: usize = 8;

/// Returns the unpacked bytes, or `None` if there are more than `bytes_max`.
pub(crate) fn unpack(codec: i16, packed: &[u8], bytes_max: usize) -> Outcome<Option<Vec<u8>>> {
    match codec {
        1 => read_all(flate2::bufread::MultiGzDecoder::new(packed), bytes_max),
        2 => snappy(packed, bytes_max),
        3 => read_all(lz4_flex::frame::FrameDecoder::new(packed), bytes_max),
        // A decoder that streams would take as much memory as the frame asks for.
        4 => match zstd::bulk::decompress(packed, bytes_max) {
            Err(error) if error.to_string().contains("buffer is too small") => Ok(None),
            unpacked => unpacked.map(Some).map_err(broken),
        },
        _ => Err(Code::UnsupportedCompressionType
            .because(format!("there is no compression with the number {codec}"))),
    }
}

fn broken(error: impl std::fmt::Display) -> Refusal {
    Code::InvalidRecord.because(format!("the records of a batch cannot be unpacked: {error}"))
}

fn read_all(decoder: impl Read, bytes_max: usize) -> Outcome<Option<Vec<u8>>> {
    let mut unpacked = Vec::new();
    decoder.take((bytes_max as u64).saturating_add(1)).read_to_end(&mut unpacked).map_err(broken)?;
    Ok(Some(unpacked).filter(|unpacked| unpacked.len() <= bytes_max))
}

fn snappy(packed: &[u8], bytes_max: usize) -> Outcome<Option<Vec<u8>>> {
    let framed = packed.strip_prefix(SNAPPY_FRAME).and_then(|rest| rest.get(SNAPPY_VERSIONS_BYTES..));
    let (mut rest, mut unpacked) = (framed.unwrap_or(packed), Vec::new());
    while !rest.is_empty() {
        let len = if framed.is_some() { rest.try_get_u32().map_err(broken)? as usize } else { rest.len() };
        let block = rest.split_off(..len).ok_or_else(|| broken("a block is cut short"))?;
        let (start, len) = (unpacked.len(), snap::raw::decompress_len(block).map_err(broken)?);
        if len > bytes_max - start {
            return Ok(None);
        }
        unpacked.resize(start + len, 0);
        snap::raw::Decoder::new().decompress(block, unpacked.split_at_mut(start).1).map_err(broken)?;
    }
    Ok(Some(unpacked))
}
