//! Wraps a `RowFunction`, or the text output of values, as a scalar function of `DataFusion`.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::utils::take_function_args;
use datafusion::config::ConfigTimeZone;
use datafusion::error::Result;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use engine_rows::is_string;
use engine_rows::postgres::{PgType, RowFunction, to_text};

use crate::dialect::comparisons::Operand;

pub(super) fn call_kernel(function: &RowFunction, arguments: Vec<Expr>, output: DataType) -> Operand {
    call(function.name, Body::Rows(*function), arguments, output)
}

/// Returns the text in which a client gets a value, in the session's time zone.
pub(super) fn call_text_output(value: Expr) -> Operand {
    call("output", Body::TextOutput, vec![value], DataType::Utf8)
}

fn call(name: &str, body: Body, arguments: Vec<Expr>, output: DataType) -> Operand {
    let kernel = Kernel {
        name: format!("{name} as {output}"),
        signature: Signature::user_defined(Volatility::Immutable),
        output: output.clone(),
        body,
    };
    Operand { expr: ScalarUDF::new_from_impl(kernel).call(arguments), data_type: output }
}

/// Returns the arguments if `expr` calls the kernel of this name.
pub(super) fn is_call_of<'e>(expr: &'e Expr, name: &str) -> Option<&'e [Expr]> {
    let Expr::ScalarFunction(call) = expr else { return None };
    call.name().strip_prefix(name)?.starts_with(" as ").then_some(&call.args)
}

/// Returns the type in which a kernel reads a value.
pub(super) fn readable_type(data_type: &DataType) -> DataType {
    match data_type {
        DataType::Int8 | DataType::UInt8 => DataType::Int16,
        DataType::UInt16 => DataType::Int32,
        DataType::UInt32 => DataType::Int64,
        DataType::Dictionary(_, values) => readable_type(values),
        _ if data_type.is_binary() => DataType::Binary,
        _ if is_string(data_type) || data_type.is_null() => DataType::Utf8,
        _ => data_type.clone(),
    }
}

#[derive(Debug)]
struct Kernel {
    /// A plan refers to an expression by its name, so calls with different types need different names.
    name: String,
    signature: Signature,
    output: DataType,
    body: Body,
}

#[derive(Debug)]
enum Body {
    Rows(RowFunction),
    TextOutput,
}

impl ScalarUDFImpl for Kernel {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        Ok(types.iter().map(readable_type).collect())
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.output.clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays: Vec<_> =
            call.args.iter().map(|value| value.to_array(call.number_rows)).collect::<Result<_>>()?;
        Ok(ColumnarValue::Array(match &self.body {
            Body::Rows(function) => function.evaluate(&arrays, &self.output)?,
            Body::TextOutput => {
                let [values] = take_function_args(&self.name, &arrays)?;
                let zone =
                    call.config_options.execution.time_zone.as_ref().map_or("UTC", ConfigTimeZone::as_str);
                Arc::new(to_text(values, PgType::default_for(values.data_type()), zone)?)
            }
        }))
    }
}

/// Overloads can be equal, because the same arguments never choose different ones.
impl PartialEq for Kernel {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Kernel {}

impl Hash for Kernel {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}
