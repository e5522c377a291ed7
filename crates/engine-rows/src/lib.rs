//! The per-row code of the query engine. Release builds optimise this crate for speed, and `engine`, which only plans
//! queries, for size: its syntax tree visitors would take minutes more.

mod arg_extreme;
mod candidates;
mod encoded_batches;
mod first_last;
mod groups;
mod intervals;
mod json;
mod json_path;
mod json_scan;
mod kernels;
mod operator;
mod pages;
mod percentiles;
mod positions;
pub mod postgres;
mod rounding;
mod row_keys;
mod sheet;
mod sliding;
mod sorted_lists;
mod strings;
mod timestamps;
mod top_rows;
mod totals;
mod types;
mod vectors;
mod windows;
mod writer;

pub use arg_extreme::arg_extreme_functions;
pub use candidates::RowLimit;
pub use encoded_batches::{decode_batches, encode_batches};
pub use first_last::grouped_first_last;
pub use groups::{Aggregation, GroupTable};
pub use intervals::{
    divide_intervals, multiply_intervals, normalize_intervals, parse_interval, with_interval_types,
    with_intervals,
};
pub use json_path::{ExtractMode, PathSyntax, json_extract, to_json};
pub use kernels::{canonical_nans, compare_nested, divide_integers, query_error};
pub use operator::BatchOperator;
pub use pages::{
    ChunkKey, ColumnReader, ColumnSource, GroupReader, PageCache, PageDecoder, Selection, stored_type,
};
pub use percentiles::{PercentileKind, distinct_percentile_function, percentile_function};
pub use positions::{PositionWindow, RankKind, have_same_stable_keys};
pub use rounding::{round_doubles, round_timestamps};
pub use row_keys::{row_key, row_key_value};
pub use sliding::window_aggregate;
pub use sorted_lists::sorted_values_function;
pub use strings::{
    backslash_patterns, json_array_lengths, json_keys, parse_lists, regexp_extract, regexp_split,
    regexp_templates, substring,
};
pub use timestamps::{at_time_zones, date_diff};
pub use top_rows::{Ranking, TopRows};
pub use totals::{distinct_mean_function, total_function_for};
pub use types::{is_string, sql_type_name};
pub use vectors::{Vector, VectorBatch, VectorExpr};
pub use windows::WindowPartitions;
pub use writer::ResultWriter;
