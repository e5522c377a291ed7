//! Recognizes a row by its values, in a file with another format, other quoting, or more or fewer columns.

use std::borrow::Cow;

use intake::FieldSplitter;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// How many cells of a row are stored.
const CELLS_MAX: usize = 24;

/// A hash of each name and value of a row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Cells(pub(super) Vec<u32>);

/// The rows by which a stream remembers a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RowSamples {
    /// A digest of the format and the columns. Files that differ in it have no record with the same bytes.
    pub(super) layout: u32,
    /// Any row. It is empty if the file repeats rows, because another file may then have the same ones by chance.
    pub(super) inner: Cells,
    pub(super) last: Cells,
}

impl Cells {
    pub(super) fn of(splitter: &mut FieldSplitter, record: &[u8]) -> Cells {
        let mut cells = Cells::default();
        cells.replace(splitter, record);
        cells
    }

    pub(super) fn replace(&mut self, splitter: &mut FieldSplitter, record: &[u8]) {
        self.0.clear();
        splitter.split(record, |name, value| {
            let value = without_locale(value.trim_ascii());
            let value = without_trailing_zeros(&value);
            if !value.is_empty() {
                self.0.push(upper_half(xxh3_64_with_seed(value, name_hash(0, name))));
            }
        });
    }

    /// Returns whether `row` has all of these cells, or at least half of them and no other.
    pub(super) fn may_be(&self, row: &Cells) -> bool {
        let is_within = |some: &Cells, all: &Cells| some.0.iter().all(|cell| all.0.contains(cell));
        !self.0.is_empty()
            && (is_within(self, row)
                || (row.0.len() >= self.0.len().div_ceil(2).max(2) && is_within(row, self)))
    }

    /// Keeps first the cells that `other` lacks, because a constant column tells no rows apart.
    fn shortened(&self, other: &Cells) -> Cells {
        let mut cells = self.0.clone();
        cells.sort_by_cached_key(|cell| other.0.iter().take(1024).any(|own| own == cell));
        cells.truncate(CELLS_MAX);
        Cells(cells)
    }
}

impl RowSamples {
    pub(super) fn new(
        splitter: &mut FieldSplitter,
        layout: u32,
        inner: Option<&[u8]>,
        last: &[u8],
    ) -> RowSamples {
        let inner = inner.map_or_default(|record| Cells::of(splitter, record));
        let last = Cells::of(splitter, last);
        RowSamples { layout, inner: inner.shortened(&last), last: last.shortened(&inner) }
    }
}

/// Returns [`RowSamples::layout`] from the first record of a file.
pub(super) fn layout_of(splitter: &mut FieldSplitter, format_name: &str, first: &[u8]) -> u32 {
    let mut digest = name_hash(0, format_name.as_bytes());
    splitter.split(first, |name, _| digest = name_hash(digest.rotate_left(1), name));
    upper_half(digest)
}

/// FNV-1a of the letters and digits, without their case, because an export changes the rest of a name.
fn name_hash(seed: u64, name: &[u8]) -> u64 {
    let letters = name.iter().filter(|byte| byte.is_ascii_alphanumeric() || !byte.is_ascii());
    letters.fold(seed ^ 0xcbf2_9ce4_8422_2325, |hash, letter| {
        (hash ^ u64::from(letter.to_ascii_lowercase())).wrapping_mul(0x0100_0000_01b3)
    })
}

/// Makes `1.5` of `1,5`, and `2026-03-31` of `31.03.2026`, which a spreadsheet writes for them.
fn without_locale(value: &[u8]) -> Cow<'_, [u8]> {
    let is_numeric = || value.iter().all(|byte| byte.is_ascii_digit() || b",.-".contains(byte));
    match *value {
        [d0, d1, b'.', m0, m1, b'.', y0, y1, y2, y3] => {
            vec![y0, y1, y2, y3, b'-', m0, m1, b'-', d0, d1].into()
        }
        _ if value.contains(&b',') && is_numeric() => {
            value.iter().map(|byte| if *byte == b',' { b'.' } else { *byte }).collect()
        }
        _ => value.into(),
    }
}

/// Makes `5` of `5.00`.
fn without_trailing_zeros(value: &[u8]) -> &[u8] {
    let is_decimal =
        || value.contains(&b'.') && value.iter().all(|byte| byte.is_ascii_digit() || b".-".contains(byte));
    if !(value.ends_with(b"0") && is_decimal()) {
        return value;
    }
    let digits = value.split_at(value.iter().rposition(|byte| *byte != b'0').map_or(0, |last| last + 1)).0;
    digits.strip_suffix(b".").unwrap_or(digits)
}

fn upper_half(hash: u64) -> u32 {
    (hash >> u32::BITS) as u32
}
