//! `Layout`: where the bits of a filter are stored.
//!
//! The bitmaps of all segments are interleaved in *stripes*. A stripe has the same few words of each bitmap, so one
//! small read tests an n-gram for the whole file.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::grams::Gram;

/// The key of the layout in the key-value metadata of a Parquet footer.
pub const FOOTER_KEY: &str = "loghold.ngrams";

const VERSION: u32 = 1;

/// The words of a bitmap before it is halved: 256 KiB, which stay in the processor's cache.
pub(crate) const WORDS_MAX: usize = 1 << 15;

/// The words of each bitmap in a stripe.
pub(crate) const STRIPE_WORDS: usize = 8;

/// It limits a stripe to 256 KiB.
pub(crate) const SEGMENTS_MAX: usize = 4096;

const CHECKSUM_BYTES: usize = 4;

/// The place and the dimensions of a file's filter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    version: u32,
    /// Where the filter begins in its file.
    offset: u64,
    bytes: u64,
    /// The words of each bitmap.
    pub(crate) words: usize,
    /// How many stripes are stored. If they do not have all words, the n-grams in the others cannot be tested.
    pub(crate) stripes: usize,
    /// The rows of each segment. It is empty if a filter did not pay for the file.
    pub(crate) rows: Vec<u64>,
}

impl Layout {
    pub(crate) fn new(offset: u64, words: usize, stripes: usize, rows: Vec<u64>) -> Layout {
        let bytes = stripes as u64 * stripe_bytes(rows.len());
        Layout { version: VERSION, offset, bytes, words, stripes, rows }
    }

    /// Reads the layout of a file with `file_rows` rows and `file_bytes` bytes. Returns `None` if it has no usable filter.
    pub fn parse(text: &str, file_rows: u64, file_bytes: u64) -> Option<Layout> {
        let layout: Layout = serde_json::from_str(text).ok()?;
        let rows = layout.rows.iter().try_fold(0_u64, |sum, rows| sum.checked_add(*rows))?;
        let is_valid = layout.version == VERSION
            && layout.words.is_power_of_two()
            && (STRIPE_WORDS..=WORDS_MAX).contains(&layout.words)
            && (1..=SEGMENTS_MAX).contains(&layout.rows.len())
            && (1..=layout.words / STRIPE_WORDS).contains(&layout.stripes)
            && rows == file_rows
            && layout.bytes == layout.stripes as u64 * stripe_bytes(layout.rows.len())
            && layout.offset.checked_add(layout.bytes)? <= file_bytes;
        is_valid.then_some(layout)
    }

    /// Returns the value for [`FOOTER_KEY`].
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Returns the stripe with an n-gram's word, if it is stored.
    pub(crate) fn stripe_of(&self, gram: Gram) -> Option<usize> {
        Some(gram.word(self.words) / STRIPE_WORDS).filter(|stripe| *stripe < self.stripes)
    }

    /// Returns where a stripe is in the file.
    pub(crate) fn stripe_range(&self, stripe: usize) -> Range<u64> {
        let bytes = stripe_bytes(self.rows.len());
        let start = self.offset + stripe as u64 * bytes;
        start..start + bytes
    }

    pub(crate) fn checksums(&self) -> Checksums {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(self.to_json().as_bytes());
        Checksums(hasher)
    }
}

pub(crate) fn stripe_bytes(segments: usize) -> u64 {
    (segments * STRIPE_WORDS * size_of::<u64>() + CHECKSUM_BYTES) as u64
}

/// The checksum of a stripe also covers its number and the layout, so that a damaged footer cannot skip the wrong rows.
#[derive(Debug)]
pub(crate) struct Checksums(crc32fast::Hasher);

impl Checksums {
    pub(crate) fn of(&self, stripe: usize, words: &[u8]) -> [u8; CHECKSUM_BYTES] {
        let mut hasher = self.0.clone();
        hasher.update(&(stripe as u64).to_le_bytes());
        hasher.update(words);
        hasher.finalize().to_le_bytes()
    }
}
