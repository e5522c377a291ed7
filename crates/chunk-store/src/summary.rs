//! `Summary`: what a manifest says about the rows of its chunk, so that nobody has to open the files for it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The facts about the rows of a chunk. Only a store with epochs has summaries: they contain values of rows, so
/// they must not be in a manifest that stays for ever.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Summary {
    /// When its first and its last record were appended, in milliseconds since 1970.
    pub appended_ms: [u64; 2],
    /// The ranges of the columns in each Parquet file.
    pub ranges: BTreeMap<String, Vec<ColumnRange>>,
    /// None of its rows was merged more often than this.
    pub tier: u8,
}

/// The range of a column in a file. The values are encoded as Iceberg encodes single values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ColumnRange {
    /// The field id of the column.
    pub column: u32,
    /// No value is greater.
    #[serde(with = "hex")]
    pub greatest: Vec<u8>,
    /// No value is less.
    #[serde(with = "hex")]
    pub least: Vec<u8>,
    /// How many cells are null.
    pub nulls: u64,
}
