//! The values in records (JSON, numbers and timestamps), and their conversion to column types.

pub(crate) mod cells;
pub(crate) mod column;
pub(crate) mod envelope;
pub(crate) mod json;
pub(crate) mod json_path;
pub(crate) mod time_text;
pub(crate) mod value;
