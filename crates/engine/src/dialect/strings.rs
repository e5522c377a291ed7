//! The string and JSON functions that `DataFusion` lacks, and the cast from a string to a list.

use std::sync::Arc;

use datafusion::arrow::array::{AsArray, StringArray};
use datafusion::arrow::datatypes::DataType::{self, Binary, Int64, UInt64, Utf8};
use datafusion::logical_expr::{Expr, ScalarUDF};

use crate::dialect::udf::from_kernel;

fn string_list() -> DataType {
    DataType::new_list(Utf8, true)
}

pub(super) fn functions() -> [ScalarUDF; 6] {
    [
        from_kernel("decode_lossy", [Binary], Utf8, |[blobs]| {
            let texts = blobs.as_binary::<i32>().iter().map(|bytes| bytes.map(String::from_utf8_lossy));
            Ok(Arc::new(texts.collect::<StringArray>()))
        }),
        from_kernel("regexp_split_to_array", [Utf8, Utf8], string_list(), |[texts, patterns]| {
            Ok(Arc::new(engine_rows::regexp_split(texts.as_string(), patterns.as_string())?))
        }),
        from_kernel("json_keys", [Utf8], string_list(), |[texts]| {
            Ok(Arc::new(engine_rows::json_keys(texts.as_string())))
        }),
        from_kernel("json_array_length", [Utf8], UInt64, |[texts]| {
            Ok(Arc::new(engine_rows::json_array_lengths(texts.as_string())))
        }),
        from_kernel("backslash_pattern", [Utf8, Utf8], Utf8, |[patterns, escapes]| {
            Ok(Arc::new(engine_rows::backslash_patterns(patterns.as_string(), escapes.as_string())?))
        }),
        from_kernel("substring_once", [Utf8, Int64, Int64], Utf8, |[texts, starts, lengths]| {
            Ok(Arc::new(engine_rows::substring(
                texts.as_string(),
                starts.as_primitive(),
                lengths.as_primitive(),
            )?))
        }),
    ]
}

/// Parses a string as a list of strings. Arrow's cast would return a list with the whole string as its one element.
pub(super) fn parse_list(text: Expr, is_try_cast: bool) -> Expr {
    let function = if is_try_cast {
        from_kernel("try_parse_list", [Utf8], string_list(), |[texts]| {
            Ok(Arc::new(engine_rows::parse_lists(texts.as_string(), true)?))
        })
    } else {
        from_kernel("parse_list", [Utf8], string_list(), |[texts]| {
            Ok(Arc::new(engine_rows::parse_lists(texts.as_string(), false)?))
        })
    };
    function.call(vec![text])
}
