//! `Summary`: the statistics of a chunk's rows. They are stored in its manifest, so that using them opens no file.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// The statistics of a chunk's rows. They contain row values, which an erasure must be able to remove. So only a
/// store with epochs has summaries, because only there are old manifests deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Summary {
    /// When the chunk's first and last record were appended, in Unix milliseconds.
    pub appended_ms: [u64; 2],
    /// The bounds of the columns in each Parquet file, by file name.
    pub ranges: BTreeMap<String, Vec<ColumnRange>>,
    /// The compaction level: none of the rows was compacted more often than this.
    pub tier: u8,
}

/// The bounds of a column in a file, in Iceberg's single-value encoding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ColumnRange {
    /// The field id of the column.
    pub column: u32,
    /// The upper bound.
    #[serde(with = "hex")]
    pub greatest: Vec<u8>,
    /// The lower bound.
    #[serde(with = "hex")]
    pub least: Vec<u8>,
    /// The number of nulls.
    pub nulls: u64,
}

/// A [`Summary`] as it is kept in memory. It is stored like one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Summary", into = "Summary")]
pub(crate) struct PackedSummary {
    pub(crate) appended_ms: [u64; 2],
    pub(crate) ranges: Vec<(String, PackedRanges)>,
    pub(crate) tier: u8,
}

/// The bounds of one file. Each column has its field id, its nulls and the lengths of its bounds in LEB128, then the bounds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PackedRanges {
    pub(crate) count: usize,
    bytes: Arc<[u8]>,
}

impl PackedSummary {
    pub(crate) fn of_file(&self, file: &str) -> Option<&PackedRanges> {
        self.ranges.iter().find(|(name, _)| name == file).map(|(_, ranges)| ranges)
    }
}

impl From<Summary> for PackedSummary {
    fn from(Summary { appended_ms, ranges, tier }: Summary) -> PackedSummary {
        let mut packed = Vec::with_capacity(ranges.len());
        packed.extend(ranges.into_iter().map(|(file, ranges)| (file, PackedRanges::pack(&ranges))));
        PackedSummary { appended_ms, ranges: packed, tier }
    }
}

impl From<PackedSummary> for Summary {
    fn from(PackedSummary { appended_ms, ranges, tier }: PackedSummary) -> Summary {
        let ranges = ranges.into_iter().map(|(file, ranges)| (file, ranges.unpack(|_| true))).collect();
        Summary { appended_ms, ranges, tier }
    }
}

impl PackedRanges {
    fn pack(ranges: &[ColumnRange]) -> PackedRanges {
        let mut bytes = Vec::new();
        for ColumnRange { column, greatest, least, nulls } in ranges {
            for mut number in [u64::from(*column), *nulls, least.len() as u64, greatest.len() as u64] {
                while number >= 0x80 {
                    bytes.push(number.to_le_bytes()[0] | 0x80);
                    number >>= 7;
                }
                bytes.push(number.to_le_bytes()[0]);
            }
            bytes.extend(least.iter().chain(greatest));
        }
        PackedRanges { count: ranges.len(), bytes: bytes.into() }
    }

    pub(crate) fn unpack(&self, is_wanted: impl Fn(u32) -> bool) -> Vec<ColumnRange> {
        let mut rest = &*self.bytes;
        let mut ranges = Vec::new();
        while let Some((column, nulls, least, greatest)) = take_range(&mut rest) {
            if is_wanted(column) {
                ranges.push(ColumnRange { column, greatest: greatest.into(), least: least.into(), nulls });
            }
        }
        ranges
    }
}

fn take_range<'a>(rest: &mut &'a [u8]) -> Option<(u32, u64, &'a [u8], &'a [u8])> {
    let column = u32::try_from(take_number(rest)?).ok()?;
    let nulls = take_number(rest)?;
    let least_len = usize::try_from(take_number(rest)?).ok()?;
    let greatest_len = usize::try_from(take_number(rest)?).ok()?;
    Some((column, nulls, rest.split_off(..least_len)?, rest.split_off(..greatest_len)?))
}

fn take_number(rest: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = *rest.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            break;
        }
    }
    Some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packed_bounds_are_exact_and_take_little_more_than_their_values() {
        let range = |column, len, nulls| ColumnRange {
            column,
            greatest: vec![0xff; len],
            least: vec![0x80; len / 2],
            nulls,
        };
        let ranges = vec![range(0, 0, 0), range(127, 300, 128), range(u32::MAX, 8, u64::MAX)];
        let files = BTreeMap::from([("a".to_owned(), ranges.clone()), ("b".to_owned(), Vec::new())]);
        let summary = Summary { appended_ms: [1, 2], ranges: files, tier: 3 };
        let packed = PackedSummary::from(summary.clone());
        assert_eq!(serde_json::to_string(&packed).unwrap(), serde_json::to_string(&summary).unwrap());
        assert_eq!(packed.of_file("a").unwrap().unpack(|column| column == 127), ranges[1..2]);
        assert_eq!(PackedRanges::pack(&[range(5, 8, 0)]).bytes.len(), 4 + 12);
    }
}
