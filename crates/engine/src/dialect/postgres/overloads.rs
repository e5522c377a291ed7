//! Chooses the overload of an operator or a function for the types of its arguments, and the type of its result.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::Expr;
use engine_rows::is_string;
use engine_rows::postgres::{
    Kind, MATH_FUNCTIONS, REGEX_FUNCTIONS, RowFunction, STRING_FUNCTIONS, VARIABLE_NUMERIC, numeric_type,
};

use crate::dialect::comparisons::Operand;
use crate::dialect::postgres::casts::{converted, is_untyped, scale, to_numeric, type_name};
use crate::dialect::postgres::common_types::operator_type;
use crate::dialect::postgres::kernel::{call_kernel, is_call_of};
use crate::error::rejected;

pub(super) fn overloads() -> impl Iterator<Item = &'static RowFunction> + Clone {
    MATH_FUNCTIONS.iter().chain(STRING_FUNCTIONS).chain(REGEX_FUNCTIONS)
}

/// Plans a call. Like `PostgreSQL`, it prefers `numeric` to `float8` only if an argument is a numeric.
pub(super) fn call(name: &str, arguments: Vec<Operand>) -> Result<Operand> {
    if let ("floor", [quotient]) = (name, arguments.as_slice())
        && let Some(operands) = is_call_of(&quotient.expr, "/").filter(|_| quotient.data_type.is_decimal())
        && let Some(floor_div) = overloads().find(|function| function.name == "floor_div")
    {
        // Dashboards group by this form. It needs none of the quotient's places.
        return Ok(call_kernel(floor_div, operands.to_vec(), numeric_type(0)));
    }
    let mut candidates = overloads().filter(|function| {
        function.name == name
            && function.parameters.len() == arguments.len()
            && function.parameters.iter().zip(&arguments).all(|(kind, argument)| accepts(*kind, argument))
    });
    let has_numeric = arguments.iter().any(|argument| argument.data_type.is_decimal());
    let exact =
        candidates.clone().find(|function| has_numeric && function.parameters.contains(&Kind::Numeric));
    let Some(function) = exact.or_else(|| candidates.next()) else {
        let types: Vec<_> = arguments.iter().map(type_name).collect();
        let form = if name.starts_with(char::is_alphabetic) { "function" } else { "operator" };
        let message = format!("{form} {name}({}) does not exist, or is not supported", types.join(", "));
        return Err(rejected("42883", message, "you might need to add explicit type casts"));
    };
    let arguments =
        function.parameters.iter().zip(arguments).map(|(kind, argument)| as_parameter(*kind, argument));
    let arguments = arguments.collect::<Result<Vec<_>>>()?;
    let output = result_type(function.result, &arguments);
    Ok(call_kernel(function, arguments.into_iter().map(|argument| argument.expr).collect(), output))
}

fn accepts(kind: Kind, argument: &Operand) -> bool {
    let data_type = &argument.data_type;
    is_untyped(argument)
        || match kind {
            Kind::Text => is_string(data_type),
            Kind::Bytes => data_type.is_binary(),
            Kind::Int => data_type.is_integer(),
            Kind::Numeric => data_type.is_integer() || data_type.is_decimal(),
            _ => data_type.is_numeric(),
        }
}

/// Converts an untyped argument, and a constant that would otherwise be converted for each row.
fn as_parameter(kind: Kind, argument: Operand) -> Result<Operand> {
    match kind {
        Kind::Float if argument.data_type.is_decimal() => converted(argument, &DataType::Float64),
        _ if !is_untyped(&argument) => Ok(argument),
        Kind::Numeric => to_numeric(argument),
        _ => converted(argument, &result_type(kind, &[])),
    }
}

fn result_type(kind: Kind, arguments: &[Operand]) -> DataType {
    let types = || arguments.iter().map(|argument| &argument.data_type);
    let texts = || DataType::new_list(DataType::Utf8, true);
    match kind {
        Kind::Text => DataType::Utf8,
        Kind::Bytes => DataType::Binary,
        Kind::Bool => DataType::Boolean,
        Kind::Int => DataType::Int32,
        Kind::Float => DataType::Float64,
        Kind::Numeric => VARIABLE_NUMERIC,
        Kind::Integral => numeric_type(0),
        Kind::Rounded => arguments
            .get(1)
            .map_or(Some(0), |places| constant(&places.expr))
            .map_or(VARIABLE_NUMERIC, numeric_type),
        Kind::Product => numeric_type(types().map(scale).sum()),
        Kind::Common => operator_type(types()).unwrap_or(DataType::Null),
        Kind::First => operator_type(types().take(1)).unwrap_or(DataType::Null),
        Kind::Texts => texts(),
        Kind::Matches => DataType::new_list(texts(), true),
    }
}

fn constant(integer: &Expr) -> Option<i64> {
    match integer {
        Expr::Cast(cast) => constant(&cast.expr),
        other => match other.as_literal()?.cast_to(&DataType::Int64) {
            Ok(ScalarValue::Int64(value)) => value,
            _ => None,
        },
    }
}
