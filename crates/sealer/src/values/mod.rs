//! The values of records: JSON, numbers and times, and the types of columns that take them.

pub(crate) mod cells;
pub(crate) mod column;
pub(crate) mod envelope;
pub(crate) mod json;
pub(crate) mod json_path;
pub(crate) mod time_text;
pub(crate) mod value;
