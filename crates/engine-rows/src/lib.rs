//! The per-row code of the query engine. Release builds optimise this crate, but not `engine`, which only plans
//! queries: its syntax tree visitors would take minutes to optimise.

mod answer;
mod json;
mod json_path;
mod kernels;
mod types;

pub use answer::Writer;
pub use json_path::{Extracted, json_at, to_json};
pub use kernels::{canonical_nans, compare_nested, regexp_extract};
pub use types::{is_text, sql_name};
