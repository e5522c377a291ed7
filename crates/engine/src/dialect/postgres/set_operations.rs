//! Plans `UNION`, `INTERSECT`, `EXCEPT` and `VALUES`, so that their columns have their final types at once.

use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::logical_expr::planner::RelationPlannerContext;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use datafusion::sql::sqlparser::ast::{SetExpr, SetOperator, SetQuantifier};
use engine_rows::is_string;
use engine_rows::postgres::sql_error;

use crate::dialect::comparisons::Operand;
use crate::dialect::postgres::casts::{converted, operand, to_numeric};
use crate::dialect::postgres::common_types::{common_type, merged};
use crate::dialect::syntax::{derived_table, query_of};
use crate::dialect::values::plan_values;

pub(in crate::dialect) fn plan_set_operation(
    mut body: SetExpr,
    context: &mut dyn RelationPlannerContext,
) -> Result<LogicalPlan> {
    // A long chain of operations is a tree that is deep on its left side.
    let mut operations = Vec::new();
    while let SetExpr::SetOperation { left, op, set_quantifier, right } = body {
        operations.push((op, set_quantifier, right));
        body = *left;
    }
    let mut plan = match body {
        SetExpr::Values(values) => plan_values(values.rows, context, merged_column)?,
        other => context.plan(derived_table(query_of(other), None))?,
    };
    while let Some((op, quantifier, right)) = operations.pop() {
        let [left, right] = with_common_types([plan, plan_set_operation(*right, context)?], op)?;
        let is_all = quantifier == SetQuantifier::All;
        plan = match op {
            SetOperator::Union if is_all => LogicalPlanBuilder::from(left).union(right)?.build()?,
            SetOperator::Union => LogicalPlanBuilder::from(left).union_distinct(right)?.build()?,
            SetOperator::Intersect => LogicalPlanBuilder::intersect(left, right, is_all)?,
            SetOperator::Except | SetOperator::Minus => LogicalPlanBuilder::except(left, right, is_all)?,
        };
    }
    Ok(plan)
}

fn with_common_types([left, right]: [LogicalPlan; 2], op: SetOperator) -> Result<[LogicalPlan; 2]> {
    let columns = |plan: &LogicalPlan| -> Vec<Operand> {
        plan.schema()
            .columns()
            .into_iter()
            .map(|column| Operand::new(Expr::Column(column), plan.schema()))
            .collect()
    };
    let left_columns = columns(&left);
    let right_columns = columns(&right);
    if left_columns.len() != right_columns.len() {
        return Err(sql_error("42601", format!("each {op} query must have the same number of columns")));
    }
    let mut sides = [Vec::new(), Vec::new()];
    for (first, second) in left_columns.into_iter().zip(right_columns) {
        let pair = vec![like(first.clone(), &second)?, like(second, &first)?];
        for (side, value) in sides.iter_mut().zip(merged(pair, &op.to_string())?) {
            side.push(value.expr);
        }
    }
    let [left_values, right_values] = sides;
    Ok([with_columns(left, left_values)?, with_columns(right, right_values)?])
}

/// A column of strings may come from an untyped literal, so it takes the type of the other side.
fn like(column: Operand, other: &Operand) -> Result<Operand> {
    match common_type([&other.data_type].into_iter()) {
        Some(to) if is_string(&column.data_type) && to.is_decimal() => to_numeric(column),
        Some(to) if is_string(&column.data_type) && !is_string(&to) && !to.is_nested() => {
            converted(column, &to)
        }
        _ => Ok(column),
    }
}

fn with_columns(plan: LogicalPlan, values: Vec<Expr>) -> Result<LogicalPlan> {
    if values.iter().all(|value| matches!(value, Expr::Column(_))) {
        return Ok(plan);
    }
    let named = values.into_iter().zip(plan.schema().columns()).map(|(value, column)| match value {
        Expr::Column(_) => value,
        _ => value.alias_qualified(column.relation, column.name),
    });
    LogicalPlanBuilder::from(plan).project(named)?.build()
}

fn merged_column(values: Vec<Expr>) -> Result<Vec<Expr>> {
    let schema = DFSchema::empty();
    let operands = values.into_iter().map(|value| operand(value, &schema)).collect();
    Ok(merged(operands, "VALUES")?.into_iter().map(|value| value.expr).collect())
}
