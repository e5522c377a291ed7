//! `Content`: the bytes of a file, either literal or generated from their offset. Generated content is never in
//! memory as a whole, unless a caller reads all of it.

use std::io;
use std::ops::Range;

use bytes::Bytes;

/// The content at one path.
#[derive(Clone, Debug)]
pub enum Content {
    /// These bytes.
    Bytes(Bytes),
    /// `len` pseudo-random bytes of the stream `seed`; see [`generate`].
    Generated {
        /// Which stream.
        seed: u64,
        /// How many bytes of it, from offset 0.
        len: u64,
    },
}

impl Content {
    /// Returns the whole content, to compute digests of small files in tests.
    pub fn read(&self) -> io::Result<Vec<u8>> {
        self.part(0..self.len())
    }

    pub(crate) fn part(&self, range: Range<u64>) -> io::Result<Vec<u8>> {
        let len = usize::try_from(range.end - range.start).map_err(|_| io::ErrorKind::FileTooLarge)?;
        let mut bytes = vec![0; len];
        self.read_at(range.start, &mut bytes)?;
        Ok(bytes)
    }

    /// Returns a number that identifies the bytes, so that equal version numbers of different contents still
    /// have different `ETag`s. Computed once for each version, because it reads all bytes.
    pub(crate) fn fingerprint(&self) -> u64 {
        match self {
            Content::Bytes(bytes) => u64::from(crc32fast::hash(bytes)),
            Content::Generated { seed, .. } => *seed,
        }
    }

    pub(crate) fn len(&self) -> u64 {
        match self {
            Content::Bytes(bytes) => bytes.len() as u64,
            Content::Generated { len, .. } => *len,
        }
    }

    /// Fills `buffer` from `offset`. The range has to be within the content.
    pub(crate) fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        match self {
            Content::Bytes(bytes) => {
                buffer.copy_from_slice(piece(bytes, offset..offset + buffer.len() as u64)?);
            }
            Content::Generated { seed, .. } => generate(*seed, offset, buffer),
        }
        Ok(())
    }
}

/// Returns a range of given bytes, without copying them.
pub(crate) fn piece(bytes: &[u8], range: Range<u64>) -> io::Result<&[u8]> {
    let bounds = usize::try_from(range.start).ok().zip(usize::try_from(range.end).ok());
    let piece = bounds.and_then(|(start, end)| bytes.get(start..end));
    piece.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

/// Fills `buffer` with the bytes of the stream `seed` that start at `offset`.
///
/// Every range costs the same, and nothing is stored: each eight bytes are computed from their offset.
pub fn generate(seed: u64, offset: u64, buffer: &mut [u8]) {
    let base = mix(seed);
    let mut word = offset / 8;
    let skipped = usize::try_from(offset % 8).unwrap_or(0);
    let mut rest = buffer;
    if skipped > 0 {
        let first = word_at(base, word);
        let tail = first.get(skipped..).unwrap_or_default();
        let (head, others) = rest.split_at_mut(tail.len().min(rest.len()));
        head.iter_mut().zip(tail).for_each(|(to, from)| *to = *from);
        rest = others;
        word += 1;
    }
    let (words, end) = rest.as_chunks_mut::<8>();
    for (index, slot) in (word..).zip(words.iter_mut()) {
        *slot = word_at(base, index);
    }
    let last = word_at(base, word.wrapping_add(words.len() as u64));
    end.iter_mut().zip(last).for_each(|(to, from)| *to = from);
}

fn word_at(base: u64, index: u64) -> [u8; 8] {
    mix(base.wrapping_add(index)).to_le_bytes()
}

/// The finalizer of `SplitMix64`: every bit of the input moves every bit of the output.
pub(crate) fn mix(value: u64) -> u64 {
    let value = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fails when a range depends on where the reader started.
    #[test]
    fn any_range_of_a_stream_equals_the_same_range_of_the_whole() {
        let mut whole = vec![0; 1000];
        generate(3, 0, &mut whole);
        for start in 0..40 {
            for len in [0, 1, 3, 7, 8, 9, 64, 333] {
                let mut part = vec![0; len];
                generate(3, start as u64, &mut part);
                assert_eq!(part, whole[start..start + len], "start {start}, len {len}");
            }
        }
    }

    /// Fails when two seeds give shifted or equal streams.
    #[test]
    fn neighbouring_seeds_share_no_words() {
        let words = |seed| {
            let mut bytes = vec![0; 8 * 4096];
            generate(seed, 0, &mut bytes);
            bytes.chunks(8).map(<[u8]>::to_vec).collect::<std::collections::HashSet<_>>()
        };
        assert_eq!(words(1).intersection(&words(2)).count(), 0);
    }
}
