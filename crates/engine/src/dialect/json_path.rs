//! The functions behind `->` and `->>`, and `to_json`, and the parts of `PostgreSQL`'s JSON types that the common
//! dialect needs.

use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::functions::core::expr_fn::coalesce;
use datafusion::functions::string::expr_fn::concat;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ExprSchemable, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
    lit,
};
use engine_rows::postgres::{JsonKind, json};
use engine_rows::{ExtractMode, PathSyntax, json_extract, query_error, to_json};

use crate::dialect::udf::from_kernel;
use crate::error::invalid_query;

#[derive(Debug, PartialEq, Eq, Hash)]
struct JsonFunction {
    name: &'static str,
    signature: Signature,
}

const JSON_EXTRACT: &str = "json_extract";
const TO_JSON: &str = "to_json";
const JSON_EXTRACT_STRING: &str = "json_extract_string";
const JSON_MEMBER: &str = "json_member";
const JSONB_MEMBER: &str = "jsonb_member";

pub(super) fn functions() -> [ScalarUDF; 3] {
    [json_function(JSON_EXTRACT, 2), json_function(JSON_EXTRACT_STRING, 2), json_function(TO_JSON, 1)]
}

pub(super) fn as_json(value: Expr) -> Expr {
    json_function(TO_JSON, 1).call(vec![value])
}

/// Takes one step into a JSON text, as `PostgreSQL`'s `->` or `#>` does for this type.
pub(super) fn json_member(text: Expr, step: Expr, kind: JsonKind) -> Expr {
    json_function(if kind == JsonKind::Json { JSON_MEMBER } else { JSONB_MEMBER }, 2).call(vec![text, step])
}

/// Returns the text of a value of this type.
pub(super) fn unwrap_json(value: Expr, kind: JsonKind) -> Expr {
    from_kernel("unwrap_json", [kind.data_type()], DataType::Utf8, json::unwrap).call(vec![value])
}

/// Returns bytes that compare as the `jsonb` values of JSON texts do.
pub(super) fn json_sort_key(text: Expr) -> Expr {
    from_kernel("jsonb_key", [DataType::Utf8], DataType::Binary, json::sort_keys).call(vec![text])
}

/// Plans a call of one of the functions. `None` if it needs no change.
pub(super) fn plan_json_call(name: &str, arguments: &mut [Expr], schema: &DFSchema) -> Result<Option<Expr>> {
    match (name, arguments) {
        (TO_JSON, [value]) => return Ok(with_embedded_json(value)),
        (JSON_EXTRACT | JSON_EXTRACT_STRING, [value, path]) => {
            if path.get_type(schema).is_ok_and(|data_type| data_type.is_nested()) {
                return Err(query_error(
                    format!("{name} takes one path, and not a list"),
                    "extract each path by itself, as in [j->>'a', j->>'b']",
                ));
            }
            if let Some(json) = with_embedded_json(value) {
                *value = json;
            } else if let Some(kind) = value.get_type(schema).ok().as_ref().and_then(JsonKind::of) {
                *value = unwrap_json(value.clone(), kind);
            }
        }
        _ => {}
    }
    Ok(None)
}

/// Encodes a value that is JSON already, or a struct or list literal that contains such a value. `None` for any other.
/// JSON has no type of its own, so only its expression tells it from a string that needs quotes.
fn with_embedded_json(value: &Expr) -> Option<Expr> {
    let Expr::ScalarFunction(call) = value.clone().unalias() else { return None };
    let member = |pair: &[Expr]| {
        let [key, value] = pair else { return None };
        Some((format!("{}:", serde_json::Value::from(key.as_literal()?.try_as_str()??)), value.clone()))
    };
    let (open, close, members): (_, _, Vec<_>) = match call.name() {
        JSON_EXTRACT | TO_JSON => return Some(value.clone()),
        "named_struct" => ("{", "}", call.args.chunks(2).map(member).collect::<Option<_>>()?),
        "make_array" => ("[", "]", call.args.iter().map(|value| (String::new(), value.clone())).collect()),
        _ => return None,
    };
    let mut parts = vec![lit(open)];
    let mut has_json = false;
    for (index, (key, value)) in members.into_iter().enumerate() {
        let embedded = with_embedded_json(&value);
        has_json |= embedded.is_some();
        parts.push(lit(if index == 0 { key } else { format!(",{key}") }));
        parts.push(coalesce(vec![embedded.unwrap_or_else(|| as_json(value)), lit("null")]));
    }
    parts.push(lit(close));
    // Extracting the root marks the string as JSON for an enclosing call.
    has_json.then(|| json_function(JSON_EXTRACT, 2).call(vec![concat(parts), lit("$")]))
}

fn json_function(name: &'static str, arguments: usize) -> ScalarUDF {
    let signature = Signature::any(arguments, Volatility::Immutable);
    ScalarUDF::new_from_impl(JsonFunction { name, signature })
}

impl ScalarUDFImpl for JsonFunction {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(DataType::Utf8)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let mode = if self.name == JSON_EXTRACT_STRING { ExtractMode::Text } else { ExtractMode::Json };
        let syntax = match self.name {
            JSON_MEMBER => PathSyntax::Json,
            JSONB_MEMBER => PathSyntax::Jsonb,
            _ => PathSyntax::DuckDb,
        };
        let strings: ArrayRef = match call.args.as_slice() {
            [values, paths] => json_extract(&values.to_array(call.number_rows)?, paths, syntax, mode)?,
            [values] => Arc::new(to_json(&values.to_array(call.number_rows)?)?),
            _ => return Err(invalid_query(format!("{} needs a value", self.name))),
        };
        Ok(ColumnarValue::Array(strings))
    }
}
