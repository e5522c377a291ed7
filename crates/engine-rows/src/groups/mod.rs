//! Hash aggregation of vectors.
//!
//! | module | job |
//! |---|---|
//! | `word_table`, `string_table` | hash tables that number fixed-width keys, and strings |
//! | `keys` | numbers the groups of any keys, and looks up each dictionary entry once |
//! | `integer_sums`, `distinct_counts` | accumulators that replace those of `DataFusion` |
//! | `functions` | evaluates the arguments of an aggregate function, and chooses its accumulator |
//! | `table` | the groups of one thread |

mod distinct_counts;
mod functions;
mod integer_sums;
mod keys;
mod string_table;
mod table;
mod word_table;

pub use crate::groups::table::{Aggregation, GroupTable};

/// Is no number of a group or a string.
const UNKNOWN: u32 = u32::MAX;

/// A table of more bytes than this misses the processor's cache, so its slots are loaded ahead.
const CACHED_TABLE_BYTES: usize = 256 << 10;

/// The slots of this many keys are loaded at once. A loop of independent loads overlaps their misses on any processor.
const PREFETCHED_KEYS: usize = 64;
