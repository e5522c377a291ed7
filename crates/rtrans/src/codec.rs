//! The compression of record payloads, in memory, for both log formats. Every decompression has a size limit, so that
//! corrupt input cannot cause large allocations.

use std::io::{Read, Write};

use flate2::Compression;
use flate2::read::ZlibDecoder;
use flate2::write::ZlibEncoder;

/// The default level of Zstandard. For zlib the default is used as well.
const ZSTD_LEVEL: i32 = 3;

/// Compresses bytes. Returns `None` for [`Codec::None`], or if the codec fails.
pub(crate) fn compress(codec: Codec, bytes: &[u8]) -> Option<Vec<u8>> {
    match codec {
        Codec::None => None,
        Codec::Zlib => deflate(bytes),
        Codec::Lz4 => Some(lz4_flex::block::compress(bytes)),
        Codec::Zstd => zstd::bulk::compress(bytes, ZSTD_LEVEL).ok(),
    }
}

/// Compresses with zlib. The encoder takes 64 KiB of stack, and a function probes every page of its stack frame on
/// entry. Inlining this would therefore slow down every commit, whatever its codec.
#[inline(never)]
fn deflate(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes).ok()?;
    encoder.finish().ok()
}

/// Decompresses to exactly `raw_len` bytes, and returns `None` for any other result. The caller must have
/// limited `raw_len`.
pub(crate) fn decompress(codec: Codec, compressed: &[u8], raw_len: usize) -> Option<Vec<u8>> {
    let raw = match codec {
        Codec::None => compressed.to_vec(),
        Codec::Zlib => inflate(compressed, raw_len)?,
        Codec::Lz4 => lz4_flex::block::decompress(compressed, raw_len).ok()?,
        Codec::Zstd => zstd::bulk::decompress(compressed, raw_len).ok()?,
    };
    (raw.len() == raw_len).then_some(raw)
}

/// Decompresses corrupt bytes as far as possible, to at most `bytes_max` bytes. The result may be wrong from any point
/// on.
pub(crate) fn decompress_leniently(codec: Codec, compressed: &[u8], bytes_max: usize) -> Vec<u8> {
    let mut raw = vec![0; bytes_max];
    let len = match codec {
        Codec::None => return compressed.to_vec(),
        Codec::Zlib => {
            raw.clear();
            // The output before the error is kept.
            drop(ZlibDecoder::new(compressed).take(bytes_max as u64).read_to_end(&mut raw));
            return raw;
        }
        Codec::Lz4 => lz4_flex::block::decompress_into(compressed, &mut raw).ok(),
        Codec::Zstd => zstd::bulk::decompress_to_buffer(compressed, &mut raw).ok(),
    };
    // After an error the codec does not report how much it wrote. Trailing zeros are dropped, because they cannot be a
    // record.
    let len = len.or_else(|| raw.iter().rposition(|byte| *byte != 0).map(|last| last.saturating_add(1)));
    raw.truncate(len.unwrap_or(0));
    raw
}

/// Inflates zlib data to at most `bytes_max` bytes. Returns `None` if there is more, or if the data is corrupt. Not
/// inlined, because its stack frame is nearly as large as that of [`deflate`].
#[inline(never)]
pub(crate) fn inflate(compressed: &[u8], bytes_max: usize) -> Option<Vec<u8>> {
    let mut raw = Vec::new();
    let limit = u64::try_from(bytes_max).ok()?.checked_add(1)?;
    ZlibDecoder::new(compressed).take(limit).read_to_end(&mut raw).ok()?;
    (raw.len() <= bytes_max).then_some(raw)
}

/// The compression codec for payloads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Codec {
    /// No compression.
    #[default]
    None = 0,
    /// zlib (RFC 1950).
    Zlib = 1,
    /// LZ4 blocks.
    Lz4 = 2,
    /// Zstandard.
    Zstd = 3,
}

impl Codec {
    /// Returns the codec with this number in the log parameter `need_compress`.
    pub fn from_number(number: u16) -> Option<Codec> {
        [Codec::None, Codec::Zlib, Codec::Lz4, Codec::Zstd].into_iter().find(|codec| codec.number() == number)
    }

    /// Returns the codec's number in the log parameter `need_compress`.
    pub fn number(self) -> u16 {
        self as u16
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_length_is_no_result() {
        for codec in [Codec::Zlib, Codec::Lz4, Codec::Zstd] {
            let packed = compress(codec, &[7; 5000]).unwrap();
            assert_eq!(decompress(codec, &packed, 5000).unwrap(), [7; 5000]);
            assert_eq!(decompress(codec, &packed, 4999), None, "{codec:?}");
            assert_eq!(decompress(codec, &packed, 5001), None, "{codec:?}");
        }
    }
}
