//! `Summary`: the statistics of a chunk's rows. They are stored in its manifest, so that using them opens no file.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The statistics of a chunk's rows. Only a store with epochs has summaries, because they contain row values, which
/// must
/// not be in a manifest that is never deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Summary {
    /// When the chunk's first and last record were appended, in Unix milliseconds.
    pub appended_ms: [u64; 2],
    /// The ranges of the columns in each Parquet file.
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
