//! The correlated subqueries that are left to `DataFusion`'s rules, which need no domain and are right for these.
//!
//! They have filters, projections and inner joins, and at most one aggregate, without `GROUP BY` and above equalities.

use datafusion::common::tree_node::TreeNode;
use datafusion::error::Result;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Distinct, Expr, FetchType, Join, JoinType, LogicalPlan};

use crate::optimizer::{RowOrder, depends_on_input_order, equality_key};
use crate::outer_references::{is_correlated, lateral_subquery, subquery_of, values_past};
use crate::plans::{has_expr, is_volatile};

/// Returns whether an expression holds a subquery that needs a domain.
pub(super) fn needs_domain(expr: &Expr) -> Result<bool> {
    let Some(subquery) = subquery_of(expr) else { return Ok(false) };
    let plan = &subquery.subquery;
    if !is_correlated(plan)? {
        return Ok(false);
    }

    let is_simple = match expr {
        Expr::ScalarSubquery(_) => is_simple_aggregate(plan)?,
        _ => selects_rows(as_set(plan, matches!(expr, Expr::Exists(_))), false)?,
    };
    Ok(!is_simple || is_volatile(plan)?)
}

pub(super) fn lateral_needs_domain(join: &Join, subquery: &LogicalPlan) -> Result<bool> {
    let is_simple = matches!(join.join_type, JoinType::Inner | JoinType::Left)
        && (selects_rows(subquery, false)? || is_simple_aggregate(subquery)?);
    // `DataFusion` would take such a column of the condition for one of the subquery.
    let is_ambiguous = join.filter.iter().flat_map(Expr::column_refs).any(|column| {
        join.left.schema().has_column(column) && subquery.schema().is_column_from_schema(column)
    });
    Ok(!is_simple || is_ambiguous || is_volatile(subquery)?)
}

/// Skips the operators that do not change the result of `IN` or `EXISTS`, and that `DataFusion` knows to drop.
fn as_set(plan: &LogicalPlan, is_exists: bool) -> &LogicalPlan {
    match plan {
        LogicalPlan::Distinct(Distinct::All(input)) => input,
        LogicalPlan::Limit(limit)
            if is_exists
                && limit.skip.is_none()
                && matches!(limit.get_fetch_type(), Ok(FetchType::Literal(Some(1..)))) =>
        {
            &limit.input
        }
        other => other,
    }
}

fn is_simple_aggregate(plan: &LogicalPlan) -> Result<bool> {
    if plan.contains_outer_reference() || has_expr(plan, &|expr| Ok(subquery_of(expr).is_some()))? {
        return Ok(false);
    }
    match plan {
        LogicalPlan::Projection(projection) => is_simple_aggregate(&projection.input),
        LogicalPlan::Aggregate(aggregate) if aggregate.group_expr.is_empty() => {
            let needs_order = aggregate.aggr_expr.iter().any(depends_on_input_order)
                && RowOrder::Known.of(&aggregate.input)?.is_some_and(|input| input.is_explicit);
            Ok(!needs_order && selects_rows(&aggregate.input, true)?)
        }
        _ => Ok(false),
    }
}

/// Returns whether only conditions use the outer row, and each of them can move to the top of `plan`.
fn selects_rows(plan: &LogicalPlan, needs_equalities: bool) -> Result<bool> {
    if !is_correlated(plan)? {
        return Ok(true);
    }

    let condition = match plan {
        LogicalPlan::Filter(filter) => Some(&filter.predicate),
        LogicalPlan::Join(join) if join.join_type == JoinType::Inner && lateral_subquery(plan).is_none() => {
            join.filter.as_ref()
        }
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) if !plan.contains_outer_reference() => {
            None
        }
        _ => return Ok(false),
    };
    for part in condition.into_iter().flat_map(split_conjunction).filter(|part| part.contains_outer()) {
        let has_subquery = part.exists(|it| Ok(subquery_of(it).is_some()))?;
        if has_subquery || (needs_equalities && equality_key(part).is_none()) {
            return Ok(false);
        }
    }
    if !values_past(plan)?.is_empty() || has_expr(plan, &needs_domain)? {
        return Ok(false);
    }

    for input in plan.inputs() {
        if !selects_rows(input, needs_equalities)? {
            return Ok(false);
        }
    }
    Ok(true)
}
