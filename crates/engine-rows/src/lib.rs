//! The parts of the engine that run for each row. A release build optimises them, and not the crate `engine`, which only
//! plans: its walks over SQL would take minutes to optimise.

mod answer;
mod json;
mod json_path;
mod kernels;
mod types;

pub use answer::Writer;
pub use json_path::{Extracted, json_at, to_json};
pub use kernels::{canonical_nans, compare_nested, regexp_extract};
pub use types::{is_text, sql_name};
