//! Finds the parts of a subquery that depend on the outer row.

use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::{Aggregate, BinaryExpr, Expr, LogicalPlan, Operator};

/// Returns whether a node or its inputs use the outer row. A nested `LATERAL` subquery has an outer row of its own.
pub(super) fn is_correlated(plan: &LogicalPlan) -> bool {
    !matches!(plan, LogicalPlan::Subquery(_))
        && (plan.contains_outer_reference() || plan.inputs().into_iter().any(is_correlated))
}

/// Rewrites the correlated nodes from the leaves up. `rewrite` may add columns.
pub(super) fn rewrite_correlated(
    plan: LogicalPlan,
    rewrite: &dyn Fn(LogicalPlan) -> Result<LogicalPlan>,
) -> Result<LogicalPlan> {
    // A union cannot be decorrelated, and its inputs must keep their columns.
    if !is_correlated(&plan) || matches!(plan, LogicalPlan::Union(_)) {
        return Ok(plan);
    }
    let plan = plan.map_children(|input| rewrite_correlated(input, rewrite).map(Transformed::yes))?.data;
    rewrite(plan.recompute_schema()?)
}

/// Returns the expression over inner columns that a condition fixes to one value for each outer row.
pub(super) fn equality_key(condition: &Expr) -> Option<&Expr> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq | Operator::IsNotDistinctFrom, right }) =
        condition
    else {
        return None;
    };
    let is_key = |inner: &Expr, outer: &Expr| {
        inner.any_column_refs() && !inner.contains_outer() && !outer.any_column_refs()
    };
    let (key, _) = [(left, right), (right, left)].into_iter().find(|(inner, outer)| is_key(inner, outer))?;
    (!condition.is_volatile()).then_some(key)
}

/// Returns the expression over its input that gives an output column of a projection, an alias or a plain aggregate.
pub(super) fn definition(column: &Column, plan: &LogicalPlan) -> Option<Expr> {
    let index = plan.schema().maybe_index_of_column(column)?;
    match plan {
        LogicalPlan::SubqueryAlias(alias) => Some(Expr::from(alias.input.schema().qualified_field(index))),
        LogicalPlan::Aggregate(aggregate) if has_grouping_sets(aggregate) => None,
        LogicalPlan::Projection(_) | LogicalPlan::Aggregate(_) => {
            plan.expressions().into_iter().nth(index).map(Expr::unalias)
        }
        _ => None,
    }
}

pub(super) fn has_grouping_sets(aggregate: &Aggregate) -> bool {
    matches!(aggregate.group_expr.first(), Some(Expr::GroupingSet(_)))
}
