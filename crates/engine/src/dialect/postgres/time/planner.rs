//! The planner hook for operators, casts and aggregates of dates, times and intervals.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::planner::{
    ExprPlanner, PlannerResult, RawAggregateExpr, RawBinaryExpr, RawScalarExpr, RawWindowExpr,
};
use datafusion::logical_expr::{
    AggregateUDF, Expr, ExprSchemable, ScalarUDF, WindowFunctionDefinition, cast,
};
use datafusion::sql::sqlparser::ast::BinaryOperator;
use engine_rows::is_string;
use engine_rows::postgres::PgType;
use engine_rows::postgres::time::{FUNCTION_PREFIX, Kind, function, interval_aggregate};

use crate::dialect::comparisons::Operand;
use crate::dialect::postgres::time::casts::{convert, now};
use crate::dialect::postgres::time::series;

/// Marks the argument of `sum` or `avg` as an interval, because the hook for aggregates sees no types.
const INTERVAL_MARKER: &str = "cast_to_interval";

#[derive(Debug)]
pub(super) struct TimePlanner;

impl ExprPlanner for TimePlanner {
    fn plan_binary_op(&self, raw: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator::{Divide, Eq, Gt, GtEq, Lt, LtEq, Minus, Multiply, NotEq, Plus};
        let compares = matches!(raw.op, Eq | NotEq | Lt | LtEq | Gt | GtEq);
        if !compares && !matches!(raw.op, Plus | Minus | Multiply | Divide) {
            return Ok(PlannerResult::Original(raw));
        }
        let [left, right] = [raw.left, raw.right].map(|side| Operand::new(side, schema));
        let kinds = [&left, &right].map(|side| Kind::of(&side.data_type));
        let Some(common) = kinds.into_iter().flatten().max() else {
            return Ok(PlannerResult::Original(RawBinaryExpr {
                op: raw.op,
                left: left.expr,
                right: right.expr,
            }));
        };
        if !compares {
            return call(function(&raw.op.to_string())?, vec![left, right]).map(PlannerResult::Planned);
        }
        // The common dialect rejects what stays different.
        let coerce = |side: Operand| match Kind::of(&side.data_type) {
            Some(_) if common <= Kind::Instant => convert(side, common),
            None if is_string(&side.data_type) => convert(side, common),
            _ => Ok(side.expr),
        };
        Ok(PlannerResult::Original(RawBinaryExpr { op: raw.op, left: coerce(left)?, right: coerce(right)? }))
    }

    fn plan_scalar(&self, raw: RawScalarExpr, schema: &DFSchema) -> Result<PlannerResult<RawScalarExpr>> {
        let operands = || raw.args.iter().map(|argument| Operand::new(argument.clone(), schema)).collect();
        let is_interval =
            |value: &Expr| value.get_type(schema).is_ok_and(|it| Kind::of(&it) == Some(Kind::Interval));
        let planned = match (raw.func.name(), raw.args.as_slice()) {
            ("now", []) => now(),
            ("generate_series", _) => series::list(operands())?,
            ("distinct_summand" | "double_if_decimal" | "widened_if_whole", [value])
                if is_interval(value) =>
            {
                function(INTERVAL_MARKER)?.call(vec![value.clone()])
            }
            (name, [value]) if let Some((to, is_try_cast)) = cast_target(name) => {
                match Operand::new(value.clone(), schema) {
                    text if is_try_cast && is_string(&text.data_type) => raw.func.call(vec![text.expr]),
                    null if null.data_type.is_null() => {
                        cast(typed(null.expr, to.data_type()), to.data_type())
                    }
                    value => convert(value, to)?,
                }
            }
            (name, _) if name.starts_with(FUNCTION_PREFIX) => call(&raw.func, operands())?,
            _ => return Ok(PlannerResult::Original(raw)),
        };
        Ok(PlannerResult::Planned(planned))
    }

    fn plan_aggregate(&self, raw: RawAggregateExpr) -> Result<PlannerResult<RawAggregateExpr>> {
        let Some(func) = for_intervals(raw.func.name(), &raw.args) else {
            return Ok(PlannerResult::Original(raw));
        };
        let call = AggregateFunction::new_udf(func, raw.args, raw.distinct, raw.filter, Vec::new(), None);
        Ok(PlannerResult::Planned(Expr::AggregateFunction(call)))
    }

    fn plan_window(&self, mut raw: RawWindowExpr) -> Result<PlannerResult<RawWindowExpr>> {
        if let Some(function) = for_intervals(raw.func_def.name(), &raw.args) {
            raw.func_def = WindowFunctionDefinition::AggregateUDF(function);
        }
        Ok(PlannerResult::Original(raw))
    }
}

/// Calls a function with the signature that fits, and gives each parameter without a type the one that it has there.
pub(super) fn call(function: &ScalarUDF, arguments: Vec<Operand>) -> Result<Expr> {
    let types: Vec<_> = arguments.iter().map(|argument| argument.data_type.clone()).collect();
    function.return_type(&types)?;
    let wanted = function.coerce_types(&types)?;
    Ok(function
        .call(arguments.into_iter().zip(wanted).map(|(argument, to)| typed(argument.expr, to)).collect()))
}

fn typed(mut value: Expr, data_type: DataType) -> Expr {
    if let Expr::Placeholder(placeholder) = &mut value {
        placeholder.field.get_or_insert_with(|| Arc::new(Field::new("", data_type, true)));
    }
    value
}

/// Returns the type to which a function casts, and whether it stands for `TRY_CAST`.
fn cast_target(name: &str) -> Option<(Kind, bool)> {
    let (prefix, target) = name.strip_prefix(FUNCTION_PREFIX)?.split_once("cast_to_")?;
    let kinds = [Kind::Date, Kind::Timestamp, Kind::Instant, Kind::Time, Kind::Interval];
    let kind = kinds.into_iter().find(|kind| PgType::default_for(&kind.data_type()).name() == target)?;
    Some((kind, !prefix.is_empty()))
}

fn for_intervals(aggregate: &str, arguments: &[Expr]) -> Option<Arc<AggregateUDF>> {
    let [Expr::ScalarFunction(argument)] = arguments else { return None };
    let is_marked = argument.name().strip_prefix(FUNCTION_PREFIX) == Some(INTERVAL_MARKER);
    (is_marked && matches!(aggregate, "sum" | "avg"))
        .then(|| Arc::new(interval_aggregate(aggregate == "avg")))
}
