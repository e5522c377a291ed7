//! `Packing`: the compressions that are undone.

use std::io::{self, Read};

use flate2::read::{MultiGzDecoder, ZlibDecoder};

use crate::error::{Error, size};

/// How input is compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Packing {
    /// One or more members of gzip.
    Gzip,
    /// One or more frames of Zstandard.
    Zstd,
    /// The format of zlib, which HTTP and gRPC call `deflate`.
    Deflate,
}

/// Names the compression in the errors of a decoder.
struct Unpacking<R>(R, &'static str);

impl Packing {
    /// Reads the items of `Content-Encoding`, in lower case. `None` means that the body is not compressed.
    ///
    /// # Errors
    /// [`Error::Unsupported`] for another compression, or for several.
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

    /// Recognises a compression by its first bytes. No text begins with them.
    pub fn of(head: &[u8]) -> Option<Packing> {
        match head {
            [0x1f, 0x8b, ..] => Some(Packing::Gzip),
            // The second pattern is a frame that decoders skip, which pzstd writes first.
            [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => Some(Packing::Zstd),
            _ => None,
        }
    }

    /// Unpacks a body, and stops as soon as it is beyond `bytes_max`.
    ///
    /// # Errors
    /// [`Error::TooLarge`]; [`Error::Unreadable`] if the body is damaged, or not compressed in this way.
    pub fn unpack(self, body: &[u8], bytes_max: usize) -> Result<Vec<u8>, Error> {
        let mut plain = Vec::new();
        if !body.is_empty() {
            let mut reader = self.reader(body)?.take((bytes_max as u64).saturating_add(1));
            reader.read_to_end(&mut plain).map_err(|error| Error::Unreadable(error.to_string()))?;
        }
        if plain.len() > bytes_max {
            return Err(Error::TooLarge(format!("the body unpacks to more than {}", size(bytes_max))));
        }
        Ok(plain)
    }

    pub(crate) fn reader<'a>(self, packed: impl Read + 'a) -> Result<Box<dyn Read + 'a>, Error> {
        Ok(match self {
            Packing::Gzip => Box::new(Unpacking(MultiGzDecoder::new(packed), "gzip")),
            Packing::Deflate => Box::new(Unpacking(ZlibDecoder::new(packed), "deflate")),
            Packing::Zstd => {
                let decoder =
                    zstd::Decoder::new(packed).map_err(|error| Error::Unreadable(error.to_string()))?;
                Box::new(Unpacking(decoder, "zstd"))
            }
        })
    }
}

impl<R: Read> Read for Unpacking<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let named = |error: io::Error| {
            io::Error::new(error.kind(), format!("the {} data cannot be unpacked: {error}", self.1))
        };
        self.0.read(into).map_err(named)
    }
}
