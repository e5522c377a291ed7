//! The per-row code of the query engine. Release builds optimise this crate, but not `engine`, which only plans
//! queries: its syntax tree visitors would take minutes to optimise.

mod json;
mod json_path;
mod kernels;
mod types;
mod writer;

pub use json_path::{ExtractMode, json_extract, to_json};
pub use kernels::{canonical_nans, compare_nested, regexp_extract};
pub use types::{is_string, sql_type_name};
pub use writer::ResultWriter;
