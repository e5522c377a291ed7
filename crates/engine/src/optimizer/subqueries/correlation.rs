//! Finds the parts of a subquery that depend on the outer row.

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator};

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
    if !is_correlated(&plan) {
        return Ok(plan);
    }
    let plan = plan.map_children(|input| rewrite_correlated(input, rewrite).map(Transformed::yes))?.data;
    rewrite(plan.recompute_schema()?)
}

/// Returns the expression over inner columns that a condition fixes to one value for each outer row.
pub(crate) fn equality_key(condition: &Expr) -> Option<&Expr> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else {
        return None;
    };
    let is_key = |inner: &Expr, outer: &Expr| {
        inner.any_column_refs() && !inner.contains_outer() && !outer.any_column_refs()
    };
    let (key, _) = [(left, right), (right, left)].into_iter().find(|(inner, outer)| is_key(inner, outer))?;
    (!condition.is_volatile()).then_some(key)
}
