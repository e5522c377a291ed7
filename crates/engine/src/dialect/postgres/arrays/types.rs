//! The element types of arrays, the casts between them, and the printing of elements.

use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::utils::take_function_args;
use datafusion::config::ConfigTimeZone;
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::type_coercion::binary::comparison_coercion;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, cast,
};
use engine_rows::is_string;
use engine_rows::postgres::{PgType, arrays, sql_error, to_jsonb, to_text};

use crate::dialect::comparisons::Operand;
use crate::dialect::postgres::casts::is_untyped;
use crate::dialect::udf::from_kernel;
use crate::error::{rejected, unsupported};

/// Returns whether a type is a list that a query computes. A table's list is `jsonb`, and an array only where `jsonb`
/// has no meaning. The name of the element field tells them apart.
pub(in crate::dialect::postgres) fn is_array(data_type: &DataType) -> bool {
    matches!(data_type, DataType::List(element) if element.name() != "element")
}

pub(super) fn list_of(element: &DataType) -> DataType {
    DataType::new_list(element.clone(), true)
}

pub(super) fn several_dimensions() -> DataFusionError {
    unsupported("an array with several dimensions is not supported")
}

fn type_name(data_type: &DataType) -> String {
    PgType::default_for(data_type).sql_name()
}

/// Returns the type of an array's elements, or `Null` if they take it from their context.
pub(super) fn element_type(array: &Operand) -> Result<DataType> {
    match &array.data_type {
        DataType::List(element) if is_array(element.data_type()) => Err(several_dimensions()),
        DataType::List(element) => Ok(element.data_type().clone()),
        other if other.is_null() || is_string(other) => Ok(DataType::Null),
        other => Err(rejected(
            "42804",
            format!("a value of type {} is not an array", type_name(other)),
            "write ARRAY[…], or read a JSON array with jsonb_array_elements_text",
        )),
    }
}

/// Returns the type in which the elements of two arrays meet. Either may be `Null`.
pub(super) fn common_type(left: &DataType, right: &DataType) -> Result<DataType> {
    match (left, right) {
        (DataType::Null, DataType::Null) => Ok(DataType::Utf8),
        (DataType::Null, known) | (known, DataType::Null) => Ok(known.clone()),
        _ => comparison_coercion(left, right).filter(|_| is_string(left) == is_string(right)).ok_or_else(
            || {
                sql_error(
                    "42883",
                    format!("an array of {} cannot take {}", type_name(left), type_name(right)),
                )
            },
        ),
    }
}

/// Converts a list, or the text form of an array, to an array of `element`.
pub(in crate::dialect::postgres) fn as_array(array: Operand, element: &DataType) -> Result<Expr> {
    let (list, from) = if is_string(&array.data_type) {
        let parse = from_kernel("parse_array", [DataType::Utf8], list_of(&DataType::Utf8), arrays::parse);
        (parse.call(vec![array.expr]), DataType::Utf8)
    } else {
        let from = element_type(&array)?;
        (array.expr, from)
    };
    ensure_castable(&from, element)?;
    Ok(cast(list, list_of(element)))
}

/// Converts each literal such as `'{1,2}'` to the type of an array among the other values.
pub(in crate::dialect::postgres) fn with_array_literals(values: Vec<Operand>) -> Result<Vec<Operand>> {
    let Some(array) = values.iter().find(|value| is_array(&value.data_type)) else { return Ok(values) };
    let element = element_type(array)?;
    let convert = |value: Operand| {
        if !is_untyped(&value) {
            return Ok(value);
        }
        Ok(Operand { expr: as_array(value, &element)?, data_type: list_of(&element) })
    };
    values.into_iter().map(convert).collect()
}

pub(super) fn as_element(value: Operand, element: &DataType) -> Result<Expr> {
    ensure_castable(&value.data_type, element)?;
    Ok(cast(value.expr, element.clone()))
}

/// Allows only the casts of elements whose results are those of `PostgreSQL`.
fn ensure_castable(from: &DataType, to: &DataType) -> Result<()> {
    let is_exact = match from {
        _ if from == to || from.is_null() => true,
        _ if is_string(from) => !to.is_nested() && !to.is_decimal() && !to.is_binary(),
        _ if from.is_integer() => to.is_numeric() || is_string(to),
        _ if from.is_decimal() => to.is_decimal() || to.is_floating(),
        _ if from.is_temporal() => to.is_temporal() || is_string(to),
        _ => from.is_floating() && *to == DataType::Float64,
    };
    if is_exact {
        return Ok(());
    }
    let message =
        format!("converting array elements from {} to {} is not supported", type_name(from), type_name(to));
    Err(rejected("0A000", message, "write ARRAY[…], and cast each element"))
}

/// Returns the `jsonb` text of any value.
pub(in crate::dialect::postgres) fn printed_as_jsonb(value: Expr) -> Expr {
    print(Form::Jsonb, value)
}

/// Returns an array with the text output of each element.
pub(super) fn printed_elements(array: Expr) -> Expr {
    print(Form::Elements, array)
}

fn print(form: Form, value: Expr) -> Expr {
    ScalarUDF::new_from_impl(Print { form, signature: Signature::any(1, Volatility::Stable) })
        .call(vec![value])
}

#[derive(Debug, PartialEq, Eq, Hash)]
enum Form {
    Jsonb,
    Elements,
}

/// A function that prints values, and so depends on the connection's time zone.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Print {
    form: Form,
    signature: Signature,
}

impl ScalarUDFImpl for Print {
    fn name(&self) -> &'static str {
        if self.form == Form::Jsonb { "print_jsonb" } else { "print_elements" }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(if self.form == Form::Jsonb { DataType::Utf8 } else { list_of(&DataType::Utf8) })
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [values] = take_function_args(self.name(), &call.args)?;
        let values = values.to_array(call.number_rows)?;
        let zone = call.config_options.execution.time_zone.as_ref().map_or("UTC", ConfigTimeZone::as_str);
        let printed: ArrayRef = match self.form {
            Form::Jsonb => Arc::new(to_jsonb(&values, PgType::default_for(values.data_type()), zone)?),
            Form::Elements => arrays::map_elements(&values, |elements| {
                Ok(Arc::new(to_text(elements, PgType::default_for(elements.data_type()), zone)?))
            })?,
        };
        Ok(ColumnarValue::Array(printed))
    }
}
