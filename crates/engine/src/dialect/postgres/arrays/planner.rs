//! Plans the functions, operators and subscripts of arrays.

use datafusion::arrow::datatypes::DECIMAL256_MAX_PRECISION;
use datafusion::arrow::datatypes::DataType::{self, Boolean, Int32, Int64, Utf8};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::functions::core::expr_fn::{greatest, nullif};
use datafusion::functions_nested::expr_fn::{array_concat, array_element, array_length, make_array};
use datafusion::logical_expr::planner::{
    ExprPlanner, PlannerResult, RawBinaryExpr, RawFieldAccessExpr, RawScalarExpr,
};
use datafusion::logical_expr::{Expr, ExprSchemable, GetFieldAccess, cast, lit, when};
use datafusion::sql::sqlparser::ast::BinaryOperator;
use engine_rows::postgres::{JsonKind, arrays};

use crate::dialect::comparisons::Operand;
use crate::dialect::postgres::arrays::PLACEHOLDER;
use crate::dialect::postgres::arrays::syntax::ONE_DIMENSION;
use crate::dialect::postgres::arrays::types::{
    as_array, as_element, common_type, element_type, list_of, printed_elements,
};
use crate::dialect::postgres::casts::{converted, is_untyped, operand, scale, to_numeric};
use crate::dialect::temporal::is_interval;
use crate::dialect::udf::from_kernel;
use crate::error::{invalid_query, rejected};

#[derive(Debug)]
pub(super) struct ArrayPlanner;

impl ExprPlanner for ArrayPlanner {
    fn plan_scalar(&self, raw: RawScalarExpr, schema: &DFSchema) -> Result<PlannerResult<RawScalarExpr>> {
        if raw.func.name() != PLACEHOLDER {
            return Ok(PlannerResult::Original(raw));
        }
        let operands: Vec<_> = raw.args.into_iter().map(|argument| operand(argument, schema)).collect();
        let [operation, array, others @ ..] = &operands[..] else {
            return Err(invalid_query(format!("{PLACEHOLDER} takes other arguments")));
        };
        plan_call(operation.as_string_literal().unwrap_or_default(), array.clone(), others)
            .map(PlannerResult::Planned)
    }

    fn plan_binary_op(&self, raw: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator::{ArrowAt, AtArrow, PGOverlap, StringConcat};
        let is_list = |side: &Expr| matches!(side.get_type(schema), Ok(DataType::List(_)));
        match raw.op {
            AtArrow | ArrowAt | PGOverlap => {}
            StringConcat if is_list(&raw.left) || is_list(&raw.right) => {}
            _ => return Ok(PlannerResult::Original(raw)),
        }
        let left = operand(raw.left, schema);
        let right = operand(raw.right, schema);
        let is_element = |side: &Operand| !is_untyped(side) && !matches!(side.data_type, DataType::List(_));
        Ok(PlannerResult::Planned(match raw.op {
            AtArrow => search(left, right, true)?,
            ArrowAt => search(right, left, true)?,
            PGOverlap => search(left, right, false)?,
            _ if is_element(&left) => plan_call("array_prepend", left, &[right])?,
            _ if is_element(&right) => plan_call("array_append", left, &[right])?,
            _ => plan_call("array_cat", left, &[right])?,
        }))
    }

    fn plan_field_access(
        &self,
        raw: RawFieldAccessExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawFieldAccessExpr>> {
        let data_type = raw.expr.get_type(schema)?;
        let position = |position: &Expr| cast(position.clone(), Int64);
        Ok(PlannerResult::Planned(match (&data_type, &raw.field_access) {
            _ if JsonKind::of(&data_type).is_some() => {
                return Err(rejected(
                    "0A000",
                    "a subscript or field of a JSON value is not supported",
                    "write ->",
                ));
            }
            // `DataFusion` counts a negative index from the end, and returns NULL for 0.
            (DataType::List(_), GetFieldAccess::ListIndex { key }) => {
                element_type(&Operand { expr: Expr::default(), data_type: data_type.clone() })?;
                array_element(raw.expr, greatest(vec![position(key), lit(0_i64)]))
            }
            (DataType::List(_), GetFieldAccess::ListRange { start, stop, stride })
                if **stride == lit(1_i64) =>
            {
                let (array, element) = with_own_type(Operand { expr: raw.expr, data_type })?;
                from_kernel("slice", [list_of(&element), Int64, Int64], list_of(&element), arrays::slice)
                    .call(vec![array, position(start), position(stop)])
            }
            _ => return Ok(PlannerResult::Original(raw)),
        }))
    }
}

fn plan_call(operation: &str, first: Operand, others: &[Operand]) -> Result<Expr> {
    let length = |array| -> Result<Expr> { Ok(cast(array_length(with_own_type(array)?.0), Int32)) };
    let is_first = |dimension: &Operand| cast(dimension.expr.clone(), Int64).eq(lit(1_i64));
    let empty = |element: &DataType| lit(ScalarValue::List(ScalarValue::new_list_nullable(&[], element)));

    Ok(match (operation, others) {
        ("empty", []) => empty(&first.data_type),
        (ONE_DIMENSION, []) => element_type(&first).map(|_| first.expr)?,
        ("text", []) => cast(first.expr, Utf8),
        ("cast", [example]) => as_array(first, &example.data_type)?,
        ("or_empty", []) => {
            let (array, element) = with_own_type(first)?;
            array_concat(vec![array, empty(&element)])
        }
        // Loghold's `unnest` also takes a struct.
        ("unnest", [])
            if matches!(first.data_type, DataType::Struct(_)) && JsonKind::of(&first.data_type).is_none() =>
        {
            first.expr
        }
        ("unnest", []) => with_own_type(first)?.0,
        ("candidates", [value]) => quantified_operands(first, value.clone())?.0,
        ("sought", [value]) => quantified_operands(first, value.clone())?.1,
        ("cardinality", []) => length(first)?,
        ("array_length" | "array_upper", [dimension]) => {
            when(is_first(dimension), nullif(length(first)?, lit(0_i32))).end()?
        }
        ("array_lower", [dimension]) => {
            when(is_first(dimension).and(length(first)?.gt(lit(0_i32))), lit(1_i32)).end()?
        }
        ("array_cat", [second]) => array_concat(with_array(first, second.clone())?.0.into()),
        ("array_append", [value]) => {
            let ([array, value], _) = with_element(first, value.clone())?;
            array_concat(vec![array, make_array(vec![value])])
        }
        ("array_prepend", [array]) => {
            let ([array, value], _) = with_element(array.clone(), first)?;
            array_concat(vec![make_array(vec![value]), array])
        }
        ("array_remove", [value]) => {
            let (arguments, element) = with_element(first, value.clone())?;
            let list = list_of(comparable(&element)?);
            from_kernel("remove_element", [list.clone(), element], list, arrays::remove)
                .call(arguments.into())
        }
        ("array_position", [value, start @ ..]) => {
            let ([array, value], element) = with_element(first, value.clone())?;
            let start = start.first().map_or(lit(1_i64), |start| cast(start.expr.clone(), Int64));
            from_kernel(
                "find_element",
                [list_of(comparable(&element)?), element, Int64],
                Int32,
                arrays::position,
            )
            .call(vec![array, value, start])
        }
        ("array_to_string", [separator, replacement @ ..]) => {
            let text = |text: &Operand| cast(text.expr.clone(), Utf8);
            let replacement = replacement.first().map_or(lit(ScalarValue::Utf8(None)), text);
            from_kernel("join_elements", [list_of(&Utf8), Utf8, Utf8], Utf8, arrays::join).call(vec![
                printed_elements(with_own_type(first)?.0),
                text(separator),
                replacement,
            ])
        }
        _ => return Err(invalid_query(format!("{PLACEHOLDER} takes other arguments"))),
    })
}

/// Prepares the array and the value of `value operator ANY (array)` or `ALL`.
fn quantified_operands(array: Operand, mut value: Operand) -> Result<(Expr, Expr)> {
    let mut element = element_type(&array)?;
    if element.is_null() {
        element = common_type(&element, &value.data_type)?;
    } else if value.as_string_literal().is_some() && (element.is_numeric() || element == Boolean) {
        value = if element.is_decimal() { to_numeric(value)? } else { converted(value, &element)? };
    }
    // `DataFusion` finds no common type for a decimal and a list of floats, or of another kind of decimals.
    if element.is_floating() && value.data_type.is_decimal() {
        return Ok((as_array(array, &DataType::Float64)?, converted(value, &DataType::Float64)?.expr));
    }
    let types = [&element, &value.data_type];
    if types.iter().any(|it| it.is_decimal()) && types.iter().all(|it| it.is_decimal() || it.is_integer()) {
        let places = i8::try_from(scale(&element).max(scale(&value.data_type))).unwrap_or(i8::MAX);
        let common = DataType::Decimal256(DECIMAL256_MAX_PRECISION, places);
        return Ok((as_array(array, &common)?, as_element(value, &common)?));
    }
    Ok((as_array(array, comparable(&element)?)?, value.expr))
}

/// Plans `array @> wanted` if `needs_all`, and otherwise `array && wanted`.
fn search(array: Operand, wanted: Operand, needs_all: bool) -> Result<Expr> {
    let (arguments, element) = with_array(array, wanted)?;
    let inputs = [list_of(comparable(&element)?), list_of(&element)];
    let function = if needs_all {
        from_kernel("contains_all", inputs, Boolean, |lists| arrays::search(lists, true))
    } else {
        from_kernel("contains_any", inputs, Boolean, |lists| arrays::search(lists, false))
    };
    Ok(function.call(arguments.into()))
}

/// Fails for the types whose equal values may differ in their bytes, which the kernels compare.
fn comparable(element: &DataType) -> Result<&DataType> {
    if element.is_nested() || is_interval(element) {
        let hint = "unnest the array, and compare its elements";
        return Err(rejected(
            "0A000",
            "searching an array of JSON values or intervals is not supported",
            hint,
        ));
    }
    Ok(element)
}

/// Returns an operand as an array, and the type of its elements.
fn with_own_type(array: Operand) -> Result<(Expr, DataType)> {
    let element = common_type(&element_type(&array)?, &DataType::Null)?;
    Ok((as_array(array, &element)?, element))
}

/// Converts two arrays to one element type, and returns that too.
fn with_array(left: Operand, right: Operand) -> Result<([Expr; 2], DataType)> {
    let element = common_type(&element_type(&left)?, &element_type(&right)?)?;
    Ok(([as_array(left, &element)?, as_array(right, &element)?], element))
}

/// Converts an array and a value to one element type, and returns that too.
fn with_element(array: Operand, value: Operand) -> Result<([Expr; 2], DataType)> {
    let value_type = if is_untyped(&value) { &DataType::Null } else { &value.data_type };
    let element = common_type(&element_type(&array)?, value_type)?;
    Ok(([as_array(array, &element)?, as_element(value, &element)?], element))
}
