//! `Splice`: a change to one part of a text, which leaves all other bytes as they are.
//!
//! Parsers read decoded text, without escapes and invalid UTF-8. Encoding that again would not give the original bytes, so a
//! splice is moved back through each decoding, and is then applied to the original.

use std::iter::from_fn;
use std::ops::Range;

/// The replacement of a range of bytes. The splices of one text are sorted, and do not overlap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Splice {
    /// The bytes to remove.
    pub range: Range<usize>,
    /// What takes their place. It needs no escapes.
    pub text: &'static str,
}

impl Splice {
    /// Returns `bytes` with the splices applied, or `None` if there are none.
    pub fn apply(splices: &[Splice], bytes: &[u8]) -> Option<Vec<u8>> {
        if splices.is_empty() {
            return None;
        }
        let mut edited = Vec::with_capacity(bytes.len());
        let mut copied = 0;
        for Splice { range, text } in splices {
            edited.extend_from_slice(bytes.get(copied..range.start)?);
            edited.extend_from_slice(text.as_bytes());
            copied = range.end;
        }
        edited.extend_from_slice(bytes.get(copied..)?);
        Some(edited)
    }

    /// Moves the splices of a decoded text to its source, which begins at `start`. Each of the `pieces` has the length of
    /// the next part in the decoded text and in the source. These may only differ for a single character.
    pub fn relocate(splices: &mut [Splice], start: usize, pieces: impl IntoIterator<Item = (usize, usize)>) {
        let mut pieces = pieces.into_iter().peekable();
        let mut decoded = 0;
        let mut source = start;
        for offset in splices.iter_mut().flat_map(|splice| [&mut splice.range.start, &mut splice.range.end]) {
            while let Some((decoded_len, source_len)) = pieces.next_if(|(len, _)| decoded + len <= *offset) {
                decoded += decoded_len;
                source += source_len;
            }
            *offset = source + (*offset - decoded);
        }
    }

    /// Like [`Splice::relocate`], for a source with backslash escapes. `escape` gets the source from a backslash on, and
    /// returns the piece for that escape.
    pub fn relocate_escaped(
        splices: &mut [Splice],
        start: usize,
        mut source: &str,
        escape: fn(&str) -> (usize, usize),
    ) {
        let pieces = from_fn(|| {
            let piece = match source.find('\\')? {
                0 => escape(source),
                len => (len, len),
            };
            source = source.get(piece.1..)?;
            Some(piece)
        });
        Splice::relocate(splices, start, pieces);
    }
}

/// Returns where `part` begins in `whole`, of which it must be a slice.
pub fn offset_in(whole: &str, part: &str) -> usize {
    part.as_ptr().addr() - whole.as_ptr().addr()
}
