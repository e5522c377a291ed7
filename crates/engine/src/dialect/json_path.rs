//! The functions behind `->` and `->>`, and `to_json`.

use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::DataType;
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use engine_rows::{ExtractMode, json_extract, to_json};

use crate::error::invalid_query;

#[derive(Debug, PartialEq, Eq, Hash)]
struct JsonFunction {
    name: &'static str,
    signature: Signature,
}

const JSON_EXTRACT: &str = "json_extract";
const TO_JSON: &str = "to_json";
const JSON_EXTRACT_STRING: &str = "json_extract_string";

pub(super) fn functions() -> [ScalarUDF; 3] {
    [json_function(JSON_EXTRACT, 2), json_function(JSON_EXTRACT_STRING, 2), json_function(TO_JSON, 1)]
}

pub(super) fn as_json(value: Expr) -> Expr {
    json_function(TO_JSON, 1).call(vec![value])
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
        let strings: ArrayRef = match call.args.as_slice() {
            [values, paths] => json_extract(&values.to_array(call.number_rows)?, paths, mode)?,
            [values] => Arc::new(to_json(&values.to_array(call.number_rows)?)?),
            _ => return Err(invalid_query(format!("{} needs a value", self.name))),
        };
        Ok(ColumnarValue::Array(strings))
    }
}
