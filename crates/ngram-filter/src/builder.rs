//! `Builder`: makes the filter of a file while its rows are written.
//!
//! A segment ends when its bitmap is full enough, so the filter's size follows the variety of the strings. If that
//! is too large for its file, only the beginning of each bitmap is stored, which is a sample of the n-grams. That rules
//! out far more than smaller bitmaps with nearly all bits set would.

use std::mem;

use crate::case::fold;
use crate::escapes::unescape;
use crate::grams::for_each_gram;
use crate::layout::{Layout, SEGMENTS_MAX, STRIPE_WORDS, WORDS_MAX, stripe_bytes};

/// A segment ends when this percentage of its bits is set. The nineteen bits of a UUID then rule out all but one in
/// 30,000 segments.
const FULL_PERCENT: usize = 58;

/// A filter is not stored if the space allowed for it is less than this fraction of it.
const SAMPLE_FRACTION_MIN: usize = 16;

/// A segment also ends at this many rows, so that a match costs no more than about one row group.
const SEGMENT_ROWS_MAX: u64 = 128 << 10;

/// A filter takes at most this percentage of the size of the rows.
const SIZE_PERCENT_MAX: u64 = 12;

/// While a file grows, its filter may exceed twice its limit by this much.
const SLACK_BYTES: u64 = 4 << 20;

/// How many words of a bitmap are counted to estimate how full it is.
const SAMPLE_WORDS: usize = 1024;

/// How many recent values of a column are remembered, so that a repeated one is not hashed again.
const RECENT_VALUES: usize = 256;

/// The filter of a file that is being written.
#[derive(Debug)]
pub struct Builder {
    /// The finished segments. Each has the first `stripes` stripes of a bitmap with `words` words.
    segments: Vec<Segment>,
    words: usize,
    stripes: usize,
    /// Its bitmap has [`WORDS_MAX`] words.
    open: Segment,
    is_abandoned: bool,
}

#[derive(Debug)]
struct Segment {
    rows: u64,
    bitmap: Vec<u64>,
}

impl Default for Builder {
    fn default() -> Builder {
        Builder {
            segments: Vec::new(),
            words: WORDS_MAX,
            stripes: WORDS_MAX / STRIPE_WORDS,
            open: Segment::new(),
            is_abandoned: false,
        }
    }
}

impl Builder {
    /// Adds some values of a column, in Arrow's layout: each lies between two neighbouring offsets.
    pub fn add_values(&mut self, offsets: &[i32], data: &[u8]) {
        if self.is_abandoned || offsets.first() == offsets.last() {
            return;
        }
        let mut recent: [&[u8]; RECENT_VALUES] = [&[]; RECENT_VALUES];
        for [start, end] in offsets.array_windows() {
            let range = start.cast_unsigned() as usize..end.cast_unsigned() as usize;
            let value = data.get(range).unwrap_or_default();
            if let Some(slot) = recent.get_mut(slot_of(value))
                && mem::replace(slot, value) != value
            {
                self.add_value(value);
            }
        }
    }

    /// Says that all values of the next `rows` rows have been added, and how large the file is so far.
    pub fn end_rows(&mut self, rows: u64, file_bytes: u64) {
        self.open.rows += rows;
        let sample = self.open.bitmap.iter().take(SAMPLE_WORDS).copied();
        if self.open.rows >= SEGMENT_ROWS_MAX || percent_set(sample) >= FULL_PERCENT {
            self.end_segment();
            self.truncate_to(2 * file_bytes * SIZE_PERCENT_MAX / 100 + SLACK_BYTES);
        }
    }

    /// Gives up the filter, because some strings cannot be added.
    pub fn abandon(&mut self) {
        self.is_abandoned = true;
        self.segments = Vec::new();
        self.stripes = 0;
    }

    /// Estimates the most memory that it takes until it is finished, if no rows are added.
    pub fn memory_bytes(&self) -> usize {
        2 * (WORDS_MAX + self.segments.len() * self.stripes * STRIPE_WORDS) * size_of::<u64>()
    }

    /// Returns the filter, which must be written at `offset`, right after the rows. It is empty if it would not pay.
    pub fn finish(mut self, offset: u64) -> (Layout, Vec<u8>) {
        if self.open.rows > 0 {
            self.end_segment();
        }
        self.halve_while_sparse();
        self.truncate_to(offset * SIZE_PERCENT_MAX / 100);
        let rows = self.segments.iter().map(|segment| segment.rows).collect();
        let layout = Layout::new(offset, self.words, self.stripes, rows);
        let bytes = self.encode(&layout);
        (layout, bytes)
    }

    fn add_value(&mut self, value: &[u8]) {
        if value.is_ascii() {
            self.add_folded(value);
        } else {
            self.add_folded(fold(&String::from_utf8_lossy(value)).as_bytes());
        }
        if value.contains(&b'\\') {
            self.add_folded(fold(&unescape(&String::from_utf8_lossy(value))).as_bytes());
        }
    }

    #[expect(clippy::indexing_slicing, reason = "the bitmap has all words that an n-gram can choose")]
    fn add_folded(&mut self, text: &[u8]) {
        let bitmap = &mut self.open.bitmap[..WORDS_MAX];
        for_each_gram(text, |gram| bitmap[gram.word(WORDS_MAX)] |= gram.bits);
    }

    fn end_segment(&mut self) {
        let mut segment = mem::replace(&mut self.open, Segment::new());
        if self.is_abandoned || self.segments.len() == SEGMENTS_MAX {
            self.abandon();
            return;
        }
        segment.truncate(self.stripes);
        self.segments.push(segment);
    }

    fn halve_while_sparse(&mut self) {
        while self.stripes > 1 && self.stripes * STRIPE_WORDS == self.words {
            let halved = self.segments.iter().flat_map(|segment| segment.halved().take(SAMPLE_WORDS));
            if percent_set(halved) > FULL_PERCENT {
                return;
            }
            self.words /= 2;
            self.stripes /= 2;
            for segment in &mut self.segments {
                segment.bitmap = segment.halved().collect();
            }
        }
    }

    fn truncate_to(&mut self, bytes_max: u64) {
        let fitting = usize::try_from(bytes_max / stripe_bytes(self.segments.len())).unwrap_or(usize::MAX);
        self.stripes = self.stripes.min(fitting);
        if self.segments.is_empty() || self.stripes * STRIPE_WORDS * SAMPLE_FRACTION_MIN < self.words {
            self.abandon();
        }
        for segment in &mut self.segments {
            segment.truncate(self.stripes);
        }
    }

    fn encode(&self, layout: &Layout) -> Vec<u8> {
        let checksums = layout.checksums();
        let mut bytes = Vec::with_capacity(
            self.stripes * usize::try_from(stripe_bytes(self.segments.len())).unwrap_or(0),
        );
        let mut stripe = Vec::new();
        for number in 0..self.stripes {
            stripe.clear();
            for segment in &self.segments {
                for word in segment.bitmap.iter().skip(number * STRIPE_WORDS).take(STRIPE_WORDS) {
                    stripe.extend(word.to_le_bytes());
                }
            }
            bytes.extend_from_slice(&stripe);
            bytes.extend(checksums.of(number, &stripe));
        }
        bytes
    }
}

impl Segment {
    fn new() -> Segment {
        Segment { rows: 0, bitmap: vec![0; WORDS_MAX] }
    }

    fn halved(&self) -> impl Iterator<Item = u64> {
        let (low, high) = self.bitmap.split_at(self.bitmap.len() / 2);
        low.iter().zip(high).map(|(low, high)| low | high)
    }

    fn truncate(&mut self, stripes: usize) {
        self.bitmap.truncate(stripes * STRIPE_WORDS);
        self.bitmap.shrink_to_fit();
    }
}

fn percent_set(words: impl Iterator<Item = u64>) -> usize {
    let mut set = 0;
    let mut all = 0;
    for word in words {
        set += word.count_ones() as usize;
        all += u64::BITS as usize;
    }
    (100 * set).checked_div(all).unwrap_or(0)
}

/// Returns a value's slot among the recent ones. Values of one column often share their beginning.
fn slot_of(value: &[u8]) -> usize {
    let end = value.iter().rev().take(6);
    end.fold(value.len(), |slot, byte| slot.wrapping_mul(31).wrapping_add(usize::from(*byte))) % RECENT_VALUES
}
