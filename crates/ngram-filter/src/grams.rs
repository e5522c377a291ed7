//! The n-grams of a text, and their bits.
//!
//! At most one n-gram ends at each byte. It depends only on its own bytes, so a text has all n-grams of its substrings.
//! Short n-grams suit words. Numbers and ids need long ones, because a segment has all short ones of their small alphabet.
//!
//! | the last bytes | n-gram | bits |
//! |---|---|---|
//! | five without a digit | those five | 2 |
//! | else eight without a letter | those eight | 3 |
//! | else any eight | those eight, for half of the hashes | 1 |

use std::hint::select_unpredictable;

const LONG_BYTES: usize = 8;

/// The last five bytes of a window.
const SHORT_WINDOW: u64 = (1 << 40) - 1;

/// A window's classes have two bits for each byte.
const DIGIT: u8 = 0b01;
const LETTER: u8 = 0b10;
const SHORT_DIGITS: u32 = 0x155;
const LONG_LETTERS: u32 = 0xaaaa;

const SEED: u64 = 0x243f_6a88_85a3_08d3;
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// The highest bits of an n-gram's hash choose one of so many patterns of bits.
const PATTERN_BITS: u32 = 10;
const PATTERNS: usize = 1 << PATTERN_BITS;

/// The rows of the table above, as offsets in [`BITS`].
const SHORT: usize = 0;
const NUMBER: usize = PATTERNS;
const SAMPLED: usize = 2 * PATTERNS;

/// Each byte in lower case, and its class. Bytes beyond ASCII count as letters.
static BYTES: [[u8; 2]; 256] = byte_table();
static BITS: [u64; 3 * PATTERNS] = bit_table();

/// The bits of an n-gram. They are in one word of a bitmap, so that one read finds all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Gram {
    hash: u32,
    /// Zero for an n-gram that is not sampled.
    pub(crate) bits: u64,
}

impl Gram {
    /// Returns the index of its word in a bitmap of `words` words, which is a power of two. Halving a bitmap therefore
    /// only needs an OR of its halves.
    pub(crate) fn word(self, words: usize) -> usize {
        self.hash as usize & (words - 1)
    }
}

/// The last bytes of a text.
struct Window {
    bytes: u64,
    classes: u32,
}

/// Calls `take` for the n-grams of a text that has been through [`fold`](crate::case::fold) or is ASCII.
#[inline]
pub(crate) fn for_each_gram(text: &[u8], mut take: impl FnMut(Gram)) {
    let mut window = Window { bytes: 0, classes: u32::MAX };
    let (start, rest) = text.split_at(text.len().min(LONG_BYTES - 1));
    for byte in start {
        window.push(*byte);
        if window.is_short() {
            take(window.gram());
        }
    }
    for byte in rest {
        window.push(*byte);
        take(window.gram());
    }
}

/// These see every byte that is ingested, so they use tables instead of branches.
#[expect(clippy::indexing_slicing, reason = "the tables have an entry for each index")]
impl Window {
    #[inline]
    fn push(&mut self, byte: u8) {
        let [lower, class] = BYTES[usize::from(byte)];
        self.bytes = self.bytes << 8 | u64::from(lower);
        self.classes = self.classes << 2 | u32::from(class);
    }

    #[inline]
    fn is_short(&self) -> bool {
        self.classes & SHORT_DIGITS == 0
    }

    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "the lowest bits choose the word")]
    fn gram(&self) -> Gram {
        let long = select_unpredictable(self.classes & LONG_LETTERS == 0, NUMBER, SAMPLED);
        let kind = select_unpredictable(self.is_short(), SHORT, long);
        let hash = hash(select_unpredictable(self.is_short(), self.bytes & SHORT_WINDOW, self.bytes));
        Gram { hash: hash as u32, bits: BITS[kind + (hash >> (u64::BITS - PATTERN_BITS)) as usize] }
    }
}

#[inline]
#[expect(clippy::cast_possible_truncation, reason = "it mixes the halves of a product")]
const fn hash(key: u64) -> u64 {
    let product = (key ^ SEED) as u128 * MULTIPLIER as u128;
    (product >> 64) as u64 ^ product as u64
}

#[expect(clippy::indexing_slicing, reason = "it runs at compile time")]
const fn byte_table() -> [[u8; 2]; 256] {
    let mut table = [[0, 0]; 256];
    let mut byte = u8::MAX;
    while byte > 0 {
        let class = match byte {
            b'0'..=b'9' => DIGIT,
            b'A'..=b'Z' | b'a'..=b'z' | 0x80.. => LETTER,
            _ => 0,
        };
        table[byte as usize] = [byte.to_ascii_lowercase(), class];
        byte -= 1;
    }
    table
}

#[expect(clippy::indexing_slicing, clippy::large_stack_arrays, reason = "it runs at compile time")]
const fn bit_table() -> [u64; 3 * PATTERNS] {
    let mut table = [0; 3 * PATTERNS];
    let mut pattern = 0;
    while pattern < PATTERNS {
        // The distances keep the three bits apart.
        let random = hash(hash(pattern as u64));
        let first = 1_u64 << (pattern % 64);
        let second = first.rotate_left(1 + (random % 31) as u32);
        let third = first.rotate_left(32 + (random >> 59) as u32);
        table[SHORT + pattern] = first | second;
        table[NUMBER + pattern] = first | second | third;
        table[SAMPLED + pattern] = if pattern < PATTERNS / 2 { first } else { 0 };
        pattern += 1;
    }
    table
}
