//! Chooses `PostgreSQL`'s error code for an error that was raised without one.

use datafusion::arrow::error::ArrowError;
use datafusion::common::SchemaError;
use datafusion::error::DataFusionError;

/// Each code, with parts of the messages that get it, in lower case. The first match counts. `DataFusion` has one variant
/// for nearly all errors of planning, and one for those of execution, so only the text tells them apart.
const MESSAGES: [(&str, &[&str]); 15] = [
    // invalid_datetime_format
    (
        "22007",
        &[
            "error parsing timestamp",
            "is not a valid interval",
            "is not a valid timestamp",
            "is not a valid date",
        ],
    ),
    // invalid_text_representation
    ("22P02", &["cannot cast string", "cannot cast '", "is not a valid "]),
    // undefined_column
    ("42703", &["there is no column", " has no field", "no field named"]),
    // ambiguous_column
    ("42702", &["several tables have a column", "several outputs have the alias", "ambiguous"]),
    // grouping_error
    (
        "42803",
        &["is neither in group by", "aggregate functions are not allowed", "aggregate function calls cannot"],
    ),
    // windowing_error
    ("42P20", &["window functions are not allowed", "window function calls c"]),
    // invalid_column_reference
    ("42P10", &["there is no output", "must appear in select list", "given as column alias"]),
    // cardinality_violation
    ("21000", &["more than one row"]),
    // invalid_regular_expression
    ("2201B", &["regex parse error", "regular expression did not compile"]),
    // division_by_zero
    ("22012", &["divide by zero", "divided by 0"]),
    // numeric_value_out_of_range
    ("22003", &["overflow", "out of range", "can't cast value", "too large to store", "too small to store"]),
    // undefined_function
    (
        "42883",
        &[
            "there is no function",
            "takes other arguments",
            "does not take ",
            "no function matches",
            "table function '",
            "cannot compare ",
            "cannot use ",
            "cannot coerce",
            "cannot infer common",
            "cannot get result type",
        ],
    ),
    // cannot_coerce
    ("42846", &["cannot cast ", "unsupported cast"]),
    // datatype_mismatch
    (
        "42804",
        &[
            "non-boolean predicate",
            "takes conditions",
            "failed to coerce",
            "incompatible inputs",
            "non-recursive term but",
        ],
    ),
    // feature_not_supported
    ("0A000", &["not supported", "unsupported", "loghold supports only", "works here only", " takes no "]),
];

/// `message` is what the client is told about `root`.
pub(super) fn sql_state(root: &DataFusionError, message: &str) -> Option<&'static str> {
    match root {
        DataFusionError::SQL(..) => Some("42601"),
        DataFusionError::NotImplemented(_) => Some("0A000"),
        DataFusionError::SchemaError(error, _) if matches!(**error, SchemaError::FieldNotFound { .. }) => {
            Some("42703")
        }
        DataFusionError::ArrowError(error, _) if matches!(**error, ArrowError::DivideByZero) => Some("22012"),
        _ => {
            let message = message.to_lowercase();
            let entry = MESSAGES.iter().find(|(_, parts)| parts.iter().any(|part| message.contains(part)));
            entry.map(|(code, _)| *code)
        }
    }
}
