//! The per-row code of the `PostgreSQL` port: the formats of its values, and the functions that have its meaning.

pub mod arrays;
mod binary;
mod column;
mod conversions;
mod copy;
mod decimal;
mod identifiers;
pub mod json;
mod math;
mod parameters;
mod patterns;
mod regexes;
mod scalar;
mod strings;
mod text;
mod text_times;
pub mod time;
mod types;
mod writer;

use datafusion::error::DataFusionError;
use query_wire::{QueryError, QueryErrorKind};

pub use conversions::{numeric_type, parse_numeric};
pub use copy::{CopyFormat, CsvQuoting, LineFormat};
pub use decimal::VARIABLE_NUMERIC;
pub use identifiers::{KEYWORDS, parse_ident, quote_ident, quote_literal};
pub use json::{JsonKind, json_texts};
pub use math::{MATH_FUNCTIONS, SQUARE, VARIANCE};
pub use parameters::{binary_to_text, normalized_text};
pub use regexes::REGEX_FUNCTIONS;
pub use scalar::{Kind, RowFunction};
pub use strings::{FORMAT, STRING_FUNCTIONS, TRUNCATE_BYTES};
pub use text::{to_jsonb, to_text};
pub use types::{PgType, TYPE_KEY, type_modifier};
pub use writer::{MessageWriter, describe_statement, parameter_statuses};

/// Returns the error for an invalid query or value, with `PostgreSQL`'s code for it.
pub fn sql_error(code: &str, message: impl Into<String>) -> DataFusionError {
    DataFusionError::External(Box::new(QueryError::new(QueryErrorKind::Query, message).sql_state(code)))
}
