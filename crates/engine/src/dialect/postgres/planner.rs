//! The planner hook for what depends on types: operators, and the calls that `rewrites` has put into the syntax tree.

use std::mem;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::functions::core::expr_fn::nullif;
use datafusion::functions::math::expr_fn::{round, trunc};
use datafusion::functions::string::expr_fn::{concat, concat_ws};
use datafusion::functions_nested::expr_fn::array_length;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr, RawScalarExpr};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, binary_expr, cast};
use datafusion::sql::sqlparser::ast::BinaryOperator;
use engine_rows::postgres::{FORMAT, VARIABLE_NUMERIC};

use crate::dialect::comparisons::Operand;
use crate::dialect::postgres::aggregates::{of_population, square, statistic, summand};
use crate::dialect::postgres::casts::{cast_to_text, converted, is_untyped, operand, output_text, plan_cast};
use crate::dialect::postgres::common_types::{comparable, merged, with_typed_literals};
use crate::dialect::postgres::kernel::call_kernel;
use crate::dialect::postgres::overloads::call;

/// `pg_call('name', arguments…)` stands for a function or an operator.
pub(super) const CALL: &str = "pg_call";

/// `pg_cast(value, 'type', modifiers…)` stands for a cast.
pub(super) const CAST: &str = "pg_cast";

#[derive(Debug)]
pub(super) struct PostgresPlanner;

impl ExprPlanner for PostgresPlanner {
    fn plan_binary_op(
        &self,
        mut raw: RawBinaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator as Op;
        let name = match raw.op {
            Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq => {
                convert_all(vec![&mut raw.left, &mut raw.right], schema, comparable)?;
                return Ok(PlannerResult::Original(raw));
            }
            Op::StringConcat => return plan_concatenation(raw, schema),
            Op::Modulo => "mod".to_owned(),
            Op::Plus
            | Op::Minus
            | Op::Multiply
            | Op::Divide
            | Op::BitwiseAnd
            | Op::BitwiseOr
            | Op::PGBitwiseXor
            | Op::PGBitwiseShiftLeft
            | Op::PGBitwiseShiftRight => raw.op.to_string(),
            _ => return Ok(PlannerResult::Original(raw)),
        };
        let operands = with_typed_literals(operands(vec![raw.left, raw.right], schema))?;
        Ok(PlannerResult::Planned(call(&name, operands)?.expr))
    }

    fn plan_array_literal(
        &self,
        mut elements: Vec<Expr>,
        schema: &DFSchema,
    ) -> Result<PlannerResult<Vec<Expr>>> {
        convert_all(elements.iter_mut().collect(), schema, |values| merged(values, "ARRAY"))?;
        Ok(PlannerResult::Original(elements))
    }

    fn plan_scalar(&self, mut raw: RawScalarExpr, schema: &DFSchema) -> Result<PlannerResult<RawScalarExpr>> {
        let planned = match (raw.func.name(), raw.args.as_mut_slice()) {
            (CALL, [name, arguments @ ..]) => {
                plan_call(constant_text(name), arguments.iter_mut().map(mem::take).collect(), schema)?
            }
            (CAST, [value, target, modifiers @ ..]) => {
                let modifiers =
                    modifiers.iter().filter_map(|modifier| modifier.as_literal()?.clone().try_into().ok());
                plan_cast(mem::take(value), constant_text(target), &modifiers.collect::<Vec<i64>>(), schema)?
            }
            ("widened_if_whole", [value]) if let Some(widened) = summand(operand(value.clone(), schema))? => {
                widened.expr
            }
            ("nullif", [value, other]) if let Some(planned) = nullif_of_integers(value, other, schema)? => {
                planned
            }
            ("make_array", elements) => {
                convert_all(elements.iter_mut().collect(), schema, |values| merged(values, "ARRAY"))?;
                return Ok(PlannerResult::Original(raw));
            }
            (name @ ("coalesce" | "greatest" | "least" | "nullif" | "nvl"), arguments) => {
                convert_all(arguments.iter_mut().collect(), schema, |values| {
                    merged(values, &name.to_uppercase())
                })?;
                return Ok(PlannerResult::Original(raw));
            }
            _ => return Ok(PlannerResult::Original(raw)),
        };
        Ok(PlannerResult::Planned(planned))
    }
}

/// Plans `NULLIF` of a narrow integer and another integer. Unlike `COALESCE`, it has the type of its first argument.
fn nullif_of_integers(value: &Expr, other: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
    let value = operand(value.clone(), schema);
    let other = operand(other.clone(), schema);
    let result_type = value.data_type.clone();
    if !matches!(result_type, DataType::Int16 | DataType::Int32) || !other.data_type.is_signed_integer() {
        return Ok(None);
    }
    let widened = |side| converted(side, &DataType::Int64).map(|side| side.expr);
    Ok(Some(cast(nullif(widened(value)?, widened(other)?), result_type)))
}

fn constant_text(expr: &Expr) -> &str {
    expr.as_literal().and_then(|literal| literal.try_as_str()?).unwrap_or_default()
}

fn operands(values: Vec<Expr>, schema: &DFSchema) -> Vec<Operand> {
    values.into_iter().map(|value| operand(value, schema)).collect()
}

/// Converts several values together, in place.
fn convert_all(
    mut values: Vec<&mut Expr>,
    schema: &DFSchema,
    convert: impl FnOnce(Vec<Operand>) -> Result<Vec<Operand>>,
) -> Result<()> {
    let converted = convert(values.iter_mut().map(|value| operand(mem::take(*value), schema)).collect())?;
    for (value, new) in values.into_iter().zip(converted) {
        *value = new.expr;
    }
    Ok(())
}

fn plan_concatenation(raw: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
    let sides = operands(vec![raw.left.clone(), raw.right.clone()], schema);
    if sides.iter().all(|side| side.data_type.is_nested()) {
        return Ok(PlannerResult::Original(raw));
    }
    let is_bytea = |side: &Operand| side.data_type.is_binary();
    let convert = |side: Expr| {
        if sides.iter().any(is_bytea) && sides.iter().all(|side| is_bytea(side) || is_untyped(side)) {
            converted(operand(side, schema), &DataType::Binary)
        } else {
            cast_to_text(side, schema)
        }
    };
    Ok(PlannerResult::Planned(binary_expr(
        convert(raw.left)?.expr,
        Operator::StringConcat,
        convert(raw.right)?.expr,
    )))
}

fn plan_call(name: &str, arguments: Vec<Expr>, schema: &DFSchema) -> Result<Expr> {
    if let "concat" | "concat_ws" | "format" = name {
        let texts = arguments.into_iter().map(|argument| Ok(output_text(argument, schema)?.expr));
        let texts = texts.collect::<Result<Vec<_>>>()?;
        return Ok(match (name, texts.split_first()) {
            ("format", Some(_)) => call_kernel(&FORMAT, texts, DataType::Utf8).expr,
            ("concat_ws", Some((separator, others))) => concat_ws(separator.clone(), others.to_vec()),
            _ => concat(texts),
        });
    }
    let arguments = operands(arguments, schema);
    let planned = match (name, arguments.as_slice()) {
        ("typed", [value]) => return with_common_types(value.expr.clone(), schema),
        // It gives the first value the type that both have together.
        ("with_common_type", [_, _]) => merged(arguments, "the")?.swap_remove(0),
        ("float_if_number", [value]) if value.data_type.is_numeric() => {
            converted(value.clone(), &DataType::Float64)?
        }

        ("of_population", [statistic, sum]) => of_population(statistic.clone(), sum.clone())?,
        ("square", [value]) => square(value.clone()),
        ("any_scale", [value]) if value.data_type.is_decimal() => {
            converted(value.clone(), &VARIABLE_NUMERIC)?
        }
        ("any_scale" | "float_if_number", [value]) => value.clone(),
        (
            "avg" | "stddev_pop" | "stddev_samp" | "var_pop" | "var_samp",
            [approximate, count, sum, squares],
        ) => statistic(name, [approximate, count, sum, squares].map(Operand::clone))?,
        ("-", [value]) if matches!(value.data_type, DataType::Interval(_)) => {
            return Ok(Expr::Negative(Box::new(value.expr.clone())));
        }
        ("substring", [_, start]) if start.data_type.is_numeric() => call("substr", arguments)?,
        ("substring", [_, start, _]) if !is_untyped(start) => call("substr", arguments)?,
        // These three are forms of Loghold.
        ("length", [list]) if matches!(list.data_type, DataType::List(_)) => {
            return Ok(cast(array_length(list.expr.clone()), DataType::Int64));
        }
        ("round" | "trunc", [value, places]) if value.data_type.is_floating() => {
            let places = converted(places.clone(), &DataType::Int64)?.expr;
            return Ok(if name == "round" { round } else { trunc }(vec![value.expr.clone(), places]));
        }
        _ => call(name, arguments)?,
    };
    Ok(planned.expr)
}

/// Converts the parts of an expression for which `DataFusion` has no hook.
fn with_common_types(mut expr: Expr, schema: &DFSchema) -> Result<Expr> {
    match &mut expr {
        Expr::Case(case) => {
            let (keys, results): (Vec<_>, Vec<_>) =
                case.when_then_expr.iter_mut().map(|(key, result)| (&mut **key, &mut **result)).unzip();
            if let Some(value) = case.expr.as_deref_mut() {
                convert_all(keys.into_iter().chain([value]).collect(), schema, comparable)?;
            }
            let results = results.into_iter().chain(case.else_expr.as_deref_mut()).collect();
            convert_all(results, schema, |values| merged(values, "CASE"))?;
        }
        Expr::InList(list) => {
            convert_all(list.list.iter_mut().chain([&mut *list.expr]).collect(), schema, comparable)?;
        }
        Expr::BinaryExpr(BinaryExpr { left, right, .. }) => {
            convert_all(vec![&mut **left, &mut **right], schema, comparable)?;
        }
        _ => {}
    }
    Ok(expr)
}
