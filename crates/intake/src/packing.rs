//! Detects and decompresses gzip, Zstandard and deflate input.

use std::io::{self, Read};

use flate2::read::{MultiGzDecoder, ZlibDecoder};

use crate::error::{Error, size};

/// How input is compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Packing {
    /// One or more gzip members.
    Gzip,
    /// One or more Zstandard frames.
    Zstd,
    /// The zlib format, which HTTP and gRPC call `deflate`.
    Deflate,
}

/// Wraps a decoder, and adds the codec's name to its errors.
struct Unpacking<R> {
    decoder: R,
    codec: &'static str,
}

impl Packing {
    /// Parses the lowercase items of `Content-Encoding`. `None` means that the body is not compressed.
    ///
    /// # Errors
    /// [`Error::Unsupported`] for an unknown coding, or for more than one.
    pub fn parse(codings: &[String]) -> Result<Option<Packing>, Error> {
        let codings: Vec<&str> =
            codings.iter().map(String::as_str).filter(|name| *name != "identity").collect();
        match codings[..] {
            [] => Ok(None),
            ["gzip" | "x-gzip"] => Ok(Some(Packing::Gzip)),
            ["zstd"] => Ok(Some(Packing::Zstd)),
            ["deflate"] => Ok(Some(Packing::Deflate)),
            _ => Err(Error::Unsupported(format!(
                "a body with the content-encoding {} cannot be read: send gzip, zstd, deflate, or no compression",
                codings.join(", ")
            ))),
        }
    }

    /// Detects gzip or Zstandard from the magic bytes, with which no text starts.
    pub fn of(head: &[u8]) -> Option<Packing> {
        match head {
            [0x1f, 0x8b, ..] => Some(Packing::Gzip),
            // The second pattern is a skippable frame, which pzstd writes first.
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Some(Packing::Zstd),
            _ => None,
        }
    }

    /// Decompresses a body. Stops as soon as the output exceeds `bytes_max`, which defuses decompression bombs.
    ///
    /// # Errors
    /// [`Error::TooLarge`] beyond `bytes_max`; [`Error::Unreadable`] if the body is corrupt, or uses another codec.
    pub fn unpack(self, body: &[u8], bytes_max: usize) -> Result<Vec<u8>, Error> {
        let mut output = Vec::new();
        if !body.is_empty() {
            let mut reader = self.reader(body)?.take((bytes_max as u64).saturating_add(1));
            reader.read_to_end(&mut output).map_err(|error| Error::Unreadable(error.to_string()))?;
        }
        if output.len() > bytes_max {
            return Err(Error::TooLarge(format!("the body unpacks to more than {}", size(bytes_max))));
        }
        Ok(output)
    }

    pub(crate) fn reader<'a>(self, compressed: impl Read + 'a) -> Result<Box<dyn Read + 'a>, Error> {
        Ok(match self {
            Packing::Gzip => Box::new(Unpacking { decoder: MultiGzDecoder::new(compressed), codec: "gzip" }),
            Packing::Deflate => {
                Box::new(Unpacking { decoder: ZlibDecoder::new(compressed), codec: "deflate" })
            }
            Packing::Zstd => {
                let decoder =
                    zstd::Decoder::new(compressed).map_err(|error| Error::Unreadable(error.to_string()))?;
                Box::new(Unpacking { decoder, codec: "zstd" })
            }
        })
    }
}

impl<R: Read> Read for Unpacking<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.decoder.read(buffer).map_err(|error| {
            io::Error::new(error.kind(), format!("the {} data cannot be unpacked: {error}", self.codec))
        })
    }
}
