//! The functions behind `->` and `->>`, and `to_json`.

use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::DataType;
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use engine_rows::{Extracted, json_at, to_json};

use crate::fault::wrong;

#[derive(Debug, PartialEq, Eq, Hash)]
struct JsonFunction {
    name: &'static str,
    signature: Signature,
}

const AS_JSON: &str = "json_extract";
const TO_JSON: &str = "to_json";
const AS_TEXT: &str = "json_extract_string";

pub(super) fn functions() -> [ScalarUDF; 3] {
    [function(AS_JSON, 2), function(AS_TEXT, 2), function(TO_JSON, 1)]
}

pub(super) fn as_json(value: Expr) -> Expr {
    function(TO_JSON, 1).call(vec![value])
}

fn function(name: &'static str, arguments: usize) -> ScalarUDF {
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
        let arrays = call
            .args
            .iter()
            .map(|value| value.to_array(call.number_rows))
            .collect::<Result<Vec<ArrayRef>>>()?;
        let strings = match arrays.as_slice() {
            [values, paths] if self.name == AS_TEXT => json_at(values, paths, Extracted::Text)?,
            [values, paths] => json_at(values, paths, Extracted::Json)?,
            [values] => to_json(values)?,
            _ => return Err(wrong(format!("{} needs a value", self.name))),
        };
        Ok(ColumnarValue::Array(Arc::new(strings)))
    }
}
