//! `Summary`: the statistics of a chunk's rows. They are stored in its manifest, so that using them opens no file.

use std::collections::BTreeMap;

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
