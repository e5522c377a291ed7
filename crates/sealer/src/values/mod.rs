//! What a record contains (its envelope, and JSON with numbers and timestamps), and how those values are converted to
//! column types. `rows` and `inference` build their rows from these modules.

pub(crate) mod cells;
pub(crate) mod column;
pub(crate) mod envelope;
pub(crate) mod json;
pub(crate) mod json_path;
pub(crate) mod time_text;
pub(crate) mod value;
