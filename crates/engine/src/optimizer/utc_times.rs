//! Turns calendar operations on timestamps in UTC into integer arithmetic. Arrow builds a date and looks up the zone's
//! offset for each row, unless a timestamp has no zone or the other operand is a duration.

use std::str::FromStr;

use datafusion::arrow::compute::DatePart;
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator, cast, lit};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

const DAY_MICROSECONDS: i64 = 86_400_000_000;

#[derive(Debug)]
pub(super) struct UtcArithmetic;

impl OptimizerRule for UtcArithmetic {
    fn name(&self) -> &'static str {
        "utc_arithmetic"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        let is_eligible = match &plan {
            // A scan's filter keeps the form by which it prunes files and pages.
            LogicalPlan::Filter(filter) => !matches!(*filter.input, LogicalPlan::TableScan(_)),
            LogicalPlan::Aggregate(aggregate) => {
                !aggregate.group_expr.iter().any(|key| matches!(key, Expr::GroupingSet(_)))
            }
            LogicalPlan::Projection(_) | LogicalPlan::Join(_) => true,
            _ => false,
        };
        if !is_eligible {
            return Ok(Transformed::no(plan));
        }

        let schema = merge_schema(&plan.inputs());
        if !schema
            .fields()
            .iter()
            .any(|field| field.data_type().is_temporal() || field.data_type().is_nested())
        {
            return Ok(Transformed::no(plan));
        }

        let names = NamePreserver::new(&plan);
        plan.map_expressions(|expr| {
            let name = names.save(&expr);
            let rewritten = expr.transform_up(|mut expr| {
                let has_changed = rewrite_operand(&mut expr, &schema).is_some();
                Ok(Transformed::new_transformed(expr, has_changed))
            })?;
            Ok(rewritten.update_data(|expr| name.restore(expr)))
        })
    }
}

/// Returns `None` if the expression stays as it is.
fn rewrite_operand(expr: &mut Expr, schema: &DFSchema) -> Option<()> {
    match expr {
        Expr::Cast(to_date) if *to_date.field.data_type() == DataType::Date32 => {
            *to_date.expr = without_zone(&to_date.expr, schema)?;
        }
        Expr::ScalarFunction(call) if call.func.name() == "date_part" => {
            let [part, time] = call.args.as_mut_slice() else { return None };
            // The parts that Arrow does not know, such as `timezone`, may need the zone.
            DatePart::from_str(part.as_literal()?.try_as_str()??).ok()?;
            *time = without_zone(time, schema)?;
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Plus | Operator::Minus, right }) => {
            let duration = fixed_length(right.as_literal()?)?;
            let DataType::Timestamp(TimeUnit::Microsecond, zone) = left.get_type(schema).ok()? else {
                return None;
            };
            if !matches!(zone.as_deref(), None | Some("UTC")) {
                return None;
            }
            **right = lit(duration);
        }
        _ => return None,
    }
    Some(())
}

/// Drops the zone of a timestamp in UTC, which copies no values.
fn without_zone(time: &Expr, schema: &DFSchema) -> Option<Expr> {
    let DataType::Timestamp(unit, Some(zone)) = time.get_type(schema).ok()? else { return None };
    (&*zone == "UTC").then(|| cast(time.clone(), DataType::Timestamp(unit, None)))
}

/// Converts an interval to a duration, if it has neither months nor a fraction of a microsecond.
fn fixed_length(interval: &ScalarValue) -> Option<ScalarValue> {
    let ScalarValue::IntervalMonthDayNano(Some(interval)) = interval else { return None };
    if interval.months != 0 || interval.nanoseconds % 1000 != 0 {
        return None;
    }
    let days = i64::from(interval.days).checked_mul(DAY_MICROSECONDS)?;
    Some(ScalarValue::DurationMicrosecond(Some(days.checked_add(interval.nanoseconds / 1000)?)))
}
