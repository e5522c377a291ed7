//! Detects and decompresses gzip, Zstandard and deflate input.

use std::fmt;
use std::io::{self, Read};

use flate2::read::{MultiGzDecoder, ZlibDecoder};

use crate::error::{Error, format_limit};

/// How input is compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// One or more gzip members.
    Gzip,
    /// One or more Zstandard frames.
    Zstd,
    /// The zlib format, which HTTP and gRPC call `deflate`.
    Deflate,
}

/// The cause of a read error of [`Compression::reader`]: the compressed data is truncated or corrupt.
#[derive(Debug)]
pub struct DecompressionError {
    codec: &'static str,
    cause: io::Error,
}

impl fmt::Display for DecompressionError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "cannot decompress the {} data: {}", self.codec, self.cause)
    }
}

impl std::error::Error for DecompressionError {}

/// Wraps a decoder, and adds the codec's name to its errors.
struct NamedDecoder<R> {
    decoder: R,
    codec: &'static str,
}

impl Compression {
    /// The extensions of compressed files.
    pub const EXTENSIONS: [&str; 4] = ["gz", "gzip", "zst", "zstd"];

    /// Parses the lowercase items of `Content-Encoding`. `None` means that the body is not compressed.
    ///
    /// # Errors
    /// [`Error::Unsupported`] for an unknown coding, or for more than one.
    pub fn parse(codings: &[String]) -> Result<Option<Compression>, Error> {
        let codings: Vec<&str> =
            codings.iter().map(String::as_str).filter(|name| *name != "identity").collect();
        match codings[..] {
            [] => Ok(None),
            ["gzip" | "x-gzip"] => Ok(Some(Compression::Gzip)),
            ["zstd"] => Ok(Some(Compression::Zstd)),
            ["deflate"] => Ok(Some(Compression::Deflate)),
            _ => Err(Error::Unsupported(format!(
                "unsupported content-encoding {}: send gzip, zstd, deflate, or no compression",
                codings.join(", ")
            ))),
        }
    }

    /// Detects gzip or Zstandard from the magic bytes, with which no text starts.
    pub fn detect(head: &[u8]) -> Option<Compression> {
        match head {
            [0x1f, 0x8b, ..] => Some(Compression::Gzip),
            // Zstandard input starts with a data frame or, if pzstd wrote it, with a skippable frame.
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Some(Compression::Zstd),
            _ => None,
        }
    }

    /// Decompresses a body. Stops as soon as the output exceeds `bytes_max`, which defuses decompression bombs.
    ///
    /// # Errors
    /// [`Error::TooLarge`] beyond `bytes_max`; [`Error::Unreadable`] if the body is corrupt, or uses another codec.
    pub fn decompress(self, body: &[u8], bytes_max: usize) -> Result<Vec<u8>, Error> {
        let mut output = Vec::new();
        if !body.is_empty() {
            let mut reader = self.reader(body)?.take((bytes_max as u64).saturating_add(1));
            reader.read_to_end(&mut output).map_err(|error| Error::Unreadable(error.to_string()))?;
        }
        if output.len() > bytes_max {
            return Err(Error::TooLarge(format!(
                "the body decompresses to more than {}",
                format_limit(bytes_max)
            )));
        }
        Ok(output)
    }

    /// Returns a reader of the decompressed bytes.
    ///
    /// # Errors
    /// [`Error::Unreadable`] if the decoder cannot be created.
    pub fn reader<'a>(self, compressed: impl Read + 'a) -> Result<Box<dyn Read + 'a>, Error> {
        Ok(match self {
            Compression::Gzip => {
                Box::new(NamedDecoder { decoder: MultiGzDecoder::new(compressed), codec: "gzip" })
            }
            Compression::Deflate => {
                Box::new(NamedDecoder { decoder: ZlibDecoder::new(compressed), codec: "deflate" })
            }
            Compression::Zstd => {
                let decoder =
                    zstd::Decoder::new(compressed).map_err(|error| Error::Unreadable(error.to_string()))?;
                Box::new(NamedDecoder { decoder, codec: "zstd" })
            }
        })
    }
}

impl<R: Read> Read for NamedDecoder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.decoder
            .read(buffer)
            .map_err(|cause| io::Error::new(cause.kind(), DecompressionError { codec: self.codec, cause }))
    }
}
